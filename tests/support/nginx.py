"""nginx before a node, set up as the documentation says."""

import asyncio
import contextlib
import os
import re
import shutil
import socket
from typing import TYPE_CHECKING, Final

import pytest

from raftbook.basics.listening import free_ports
from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence
    from pathlib import Path

    from raftbook.security.certificate_files import CertificateFolder

PAGE: Final = PROJECT_FOLDER / "docs" / "operating" / "reverse-proxy.md"
PATIENCE_S: Final = 20

_AROUND: Final = """
daemon off;
pid {folder}/nginx.pid;
error_log {folder}/error.log;
worker_processes 1;
{user}
events {{}}
http {{
    access_log off;
    client_body_temp_path {folder}/body;
    proxy_temp_path {folder}/proxy;
    fastcgi_temp_path {folder}/fastcgi;
    uwsgi_temp_path {folder}/uwsgi;
    scgi_temp_path {folder}/scgi;
{documented}
}}
"""


def documented_settings(nodes: Sequence[str], port: int, certificates: CertificateFolder, *, tls: bool) -> str:
    """What the page tells to write, with our addresses and files; `tls` with the part for nodes on other machines."""
    whole, for_tls = re.findall(r"^```nginx\n(.*?)^```$", PAGE.read_text(), re.DOTALL | re.MULTILINE)
    if tls:
        whole = re.sub(r"^ *proxy_pass .*\n", lambda _: for_tls, whole, flags=re.MULTILINE)
    servers = iter(nodes)

    def our_server(line: re.Match[str]) -> str:
        address = next(servers, None)
        return "" if address is None else f"    server {address}{line[1]};\n"

    whole = re.sub(r"^ *server [0-9.:]+(.*);\n", our_server, whole, flags=re.MULTILINE)
    for documented, ours in (
        ("listen 443 ssl", f"listen 127.0.0.1:{port} ssl"),
        ("/etc/nginx/exchange.pem", str(certificates.certificate_file("proxy"))),
        ("/etc/nginx/exchange.key", str(certificates.key_file("proxy"))),
        *([("/etc/nginx/ca.pem", str(certificates.certificate_file("ca")))] if tls else []),
    ):
        assert documented in whole, f"the page has no {documented}"
        whole = whole.replace(documented, ours)
    return whole


@contextlib.asynccontextmanager
async def behind_nginx(
    nodes: Sequence[str],
    folder: Path,
    certificates: CertificateFolder,
    *,
    tls: bool = False,
    location: str = "",
    port: int = 0,
) -> AsyncIterator[int]:
    """The port of loopback on which nginx serves these nodes (HOST:PORT) over TLS, with the certificate `proxy`.

    `location` is what else the settings say of where requests go.
    """
    program = shutil.which("nginx", path=f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin")
    if program is None:
        pytest.skip("nginx is not installed: run .ci/install-test-tools (Debian: apt-get install nginx-light)")
    port = port or free_ports(1)[0]
    documented = documented_settings(nodes, port, certificates, tls=tls).replace(
        "location / {", f"location / {{{location}"
    )
    user = "user root;" if os.geteuid() == 0 else ""  # Its workers are to read our folder.
    settings = folder / "nginx.conf"
    settings.write_text(_AROUND.format(folder=folder, user=user, documented=documented))
    process = await asyncio.create_subprocess_exec(program, "-e", f"{folder}/error.log", "-c", str(settings))
    try:
        async with asyncio.timeout(PATIENCE_S):
            while not _listens(port):
                assert process.returncode is None, (folder / "error.log").read_text()
                await asyncio.sleep(0.02)
        yield port
    finally:
        if process.returncode is None:
            process.terminate()
        await process.wait()


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
