"""A temporary CA for Binance's host names, and the environment in which programs trust it."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12

from raftbook.security.certificates import new_authority, new_node_certificate

_NAMING_THE_CA: Final = (
    "SSL_CERT_FILE",  # OpenSSL, Go, .NET, Ruby and others.
    "REQUESTS_CA_BUNDLE",
    "CURL_CA_BUNDLE",
    "NODE_EXTRA_CA_CERTS",
    "DENO_CERT",
    "WEBSOCKET_CLIENT_CA_BUNDLE",
)


def write_certificates(hosts: Iterable[str], folder: Path) -> None:
    """`server.pem` gets the certificate and the key for the hosts. The key of the CA is never written."""
    now = datetime.now(UTC)
    authority = new_authority(now=now)
    server = new_node_certificate(authority, "sandbox", hosts, now=now)
    (folder / "ca.pem").write_bytes(authority.certificate.public_bytes(Encoding.PEM))
    trusted = [pkcs12.PKCS12Certificate(authority.certificate, b"sandbox")]
    (folder / "ca.p12").write_bytes(pkcs12.serialize_java_truststore(trusted, NoEncryption()))
    shutil.copyfile(Path(__file__).with_name("trust_hook.py"), folder / "sitecustomize.py")
    key = server.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (folder / "server.pem").write_bytes(server.certificate.public_bytes(Encoding.PEM) + key)


def trusting(environment: Mapping[str, str], folder: Path) -> dict[str, str]:
    """The environment with trust in the CA, and without proxies, which the command could not reach."""

    def joined(name: str, first: str, separator: str) -> str:
        return separator.join(filter(None, (first, environment.get(name))))

    return {
        **{name: value for name, value in environment.items() if not _names_a_proxy(name)},
        **dict.fromkeys(_NAMING_THE_CA, str(folder / "ca.pem")),
        "PYTHONPATH": joined("PYTHONPATH", str(folder), os.pathsep),
        "JAVA_TOOL_OPTIONS": joined("JAVA_TOOL_OPTIONS", f'-Djavax.net.ssl.trustStore="{folder}/ca.p12"', " "),
    }


def _names_a_proxy(name: str) -> bool:
    return name.lower() in ("http_proxy", "https_proxy", "ws_proxy", "wss_proxy", "all_proxy")
