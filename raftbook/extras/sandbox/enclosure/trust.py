"""A temporary CA for Binance's host names, and the environment and the files through which programs trust it."""

import contextlib
import glob
import os
import shutil
import ssl
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12

from raftbook.extras.sandbox.enclosure.namespace import replace_file
from raftbook.security.certificates import new_authority, new_node_certificate

_NAMING_THE_CA: Final = (
    "SSL_CERT_FILE",  # OpenSSL, Go, .NET, Ruby and others.
    "REQUESTS_CA_BUNDLE",
    "CURL_CA_BUNDLE",
    "NODE_EXTRA_CA_CERTS",
    "DENO_CERT",
    "WEBSOCKET_CLIENT_CA_BUNDLE",
)
_SYSTEM_LISTS: Final = (
    "/etc/ssl/certs/ca-certificates.crt",  # Debian, Ubuntu, Alpine and Arch.
    "/etc/pki/tls/certs/ca-bundle.crt",  # Fedora and Red Hat.
    "/etc/ssl/ca-bundle.pem",  # SUSE.
    "/etc/ssl/cert.pem",
    ssl.get_default_verify_paths().openssl_cafile,  # A Python may bring its own.
)
_USUAL_ENVIRONMENTS: Final = (
    *(".", "*", "*/*", "../*", "/opt/*", "/opt/*/*", "~/*", "~/*/envs/*", "~/.virtualenvs/*", "~/.pyenv/versions/*"),
    *("~/.cache/pypoetry/virtualenvs/*", "~/.local/share/virtualenvs/*"),
    *("~/.local/share/pipx/venvs/*", "~/.local/share/uv/tools/*"),
)
"""Glob patterns for the usual locations of Python environments."""
_LIST_OF_CERTIFI: Final = "lib*/python3*/*-packages/certifi/cacert.pem"


def write_certificates(hosts: Iterable[str], folder: Path) -> None:
    """Writes the CA's files, and `server.pem` with the hosts' certificate and key. The CA's key is never written."""
    now = datetime.now(UTC)
    authority = new_authority(now=now)
    server = new_node_certificate(authority, "sandbox", hosts, now=now)
    (folder / "ca.pem").write_bytes(authority.certificate.public_bytes(Encoding.PEM))
    trusted = [pkcs12.PKCS12Certificate(authority.certificate, b"sandbox")]
    (folder / "ca.p12").write_bytes(pkcs12.serialize_java_truststore(trusted, NoEncryption()))
    shutil.copyfile(Path(__file__).with_name("trust_hook.py"), folder / "sitecustomize.py")
    key = server.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (folder / "server.pem").write_bytes(server.certificate.public_bytes(Encoding.PEM) + key)
    # A command run as root may switch to another user, who must be able to read all files but the key.
    for file in folder.iterdir():
        file.chmod(0o600 if file.name == "server.pem" else 0o644)
    folder.chmod(0o755)


def add_to_lists(command: Sequence[str], folder: Path) -> None:
    """Adds the CA to the CA bundles of the system and of certifi, for programs that ignore environment variables.

    Call it inside the namespaces. The real files stay as they are.
    """
    authority = (folder / "ca.pem").read_bytes()
    patterns = (*_SYSTEM_LISTS, *(f"{place}/{_LIST_OF_CERTIFI}" for place in {*_environments(command)}))
    found = (file for pattern in patterns for file in glob.iglob(pattern, include_hidden=True))  # noqa: PTH207
    for file in map(Path, {*map(os.path.realpath, found)}):
        with contextlib.suppress(OSError):  # If the command needs this bundle, the relay prints advice later.
            replace_file(file, file.read_bytes() + b"\n" + authority, folder)


def _environments(command: Sequence[str]) -> Iterator[str]:
    """Yields glob patterns for the folders of the Python environments that the command may use."""
    programs = [shutil.which(word) for word in command]
    folders = [Path(path).parent for one in filter(None, programs) for path in (one, os.path.realpath(one))]
    for folder in (*folders, *map(Path, os.get_exec_path()), Path(sys.prefix, "bin")):
        yield glob.escape(str(folder.absolute().parent))
    yield from map(os.path.expanduser, _USUAL_ENVIRONMENTS)


def trusting(environment: Mapping[str, str], folder: Path) -> dict[str, str]:
    """Returns `environment` with variables that trust the CA, and without the unreachable proxy and feed URLs."""

    def joined(name: str, first: str, separator: str) -> str:
        return separator.join(filter(None, (first, environment.get(name))))

    return {
        **{name: value for name, value in environment.items() if not _leads_outside(name)},
        **dict.fromkeys(_NAMING_THE_CA, str(folder / "ca.pem")),
        "PYTHONPATH": joined("PYTHONPATH", str(folder), os.pathsep),
        "JAVA_TOOL_OPTIONS": joined("JAVA_TOOL_OPTIONS", f'-Djavax.net.ssl.trustStore="{folder}/ca.p12"', " "),
    }


def _leads_outside(name: str) -> bool:
    proxies = ("http_proxy", "https_proxy", "ws_proxy", "wss_proxy", "all_proxy")
    return name.lower() in proxies or name in ("RAFTBOOK_PROXY", "RAFTBOOK_FEED_URL")
