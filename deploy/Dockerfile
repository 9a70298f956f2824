# syntax=docker/dockerfile:1
# docker build -f deploy/Dockerfile -t raftbook .          (from the root of the project; .dockerignore says what goes in)

# This image has a C compiler. The final one has none.
FROM python:3.15.1-bookworm AS build
ARG RAFTBOOK_COMPILED=1
ENV PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1
RUN python -m venv /opt/raftbook
WORKDIR /src
# Dependencies come first, since they rarely change. The file has all of them, with version and hash.
COPY requirements.lock .
RUN /opt/raftbook/bin/pip install --no-deps --require-hashes --requirement requirements.lock
COPY pyproject.toml hatch_build.py README.md LICENSE CHANGELOG.md ./
COPY raftbook raftbook
COPY cli cli
COPY cluster_configs cluster_configs
RUN /opt/raftbook/bin/pip wheel --no-deps --wheel-dir dist .
RUN /opt/raftbook/bin/pip install --no-deps dist/*.whl && /opt/raftbook/bin/python -m compileall -q /opt/raftbook/lib

FROM python:3.15.1-slim-bookworm
LABEL org.opencontainers.image.title="raftbook" \
      org.opencontainers.image.description="A highly available exchange for small venues" \
      org.opencontainers.image.licenses="MIT"
RUN useradd --system --uid 10001 --home-dir /var/lib/raftbook --create-home raftbook
# The base image has no bytecode, so each health check would compile the standard library again.
RUN python -m compileall -q -x '/(tests?|site-packages)/' "$(python -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')"
COPY --from=build /opt/raftbook /opt/raftbook
COPY deploy/healthcheck.py deploy/supervise.py /usr/local/lib/raftbook/
ENV PATH=/opt/raftbook/bin:$PATH PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
# A node then warns if it listens only on loopback.
ENV RAFTBOOK_IN_CONTAINER=1
# Kubernetes' runAsNonRoot needs a number.
USER 10001
WORKDIR /var/lib/raftbook
VOLUME /var/lib/raftbook
EXPOSE 7101 8101
# SIGTERM drains: leadership is handed over, clients are told, exit code 0.
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=4s --start-period=30s --retries=3 \
    CMD ["python", "/usr/local/lib/raftbook/healthcheck.py"]
ENTRYPOINT ["raftbook"]
CMD ["--help"]
