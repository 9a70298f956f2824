"""`raftbook certs …`: a cluster's certificate authority, and the certificates that it makes and renews."""

import shlex
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, Any, Final

import typer
lazy from cryptography import x509

from cli.common import options
from cli.display.output import OutputFormat, print_result, wants_table
from cli.display.tables import Column, FittingTable, Json
lazy from raftbook.security import certificates
lazy from raftbook.security.certificate_files import CertificateFolder, Written, read_certificates
lazy from raftbook.security.certificates import AUTHORITY_DAYS, LEAF_DAYS, LOOPBACK_HOSTS, is_signed_by

app = typer.Typer(help="Create and renew the TLS certificates of a cluster.", no_args_is_help=True)

Folder = Annotated[
    Path, options.text("--folder", "DIR", "The folder with the certificates and private keys.", default=...)
]
Hosts = Annotated[
    list[str] | None,
    options.text(
        "--host",
        "HOST",
        "A name or IP address that clients use for the node. Can be repeated. Default: localhost.",
        default=...,
    ),
]
Days = Annotated[
    int | None, options.number("--days", "Days of validity. Default: 397, or 3650 for the CA.", default=...)
]
DEFAULT_FOLDER = Path("certs")


@app.command()
def init(folder: Folder = DEFAULT_FOLDER, days: Days = None, output: options.Output = None) -> None:
    """Creates the CA of the cluster: ca.pem, which is public, and ca.key, which is secret."""
    written = CertificateFolder(folder).init(now=datetime.now(UTC), days=days or AUTHORITY_DAYS)
    _tell([written], output, f"next: raftbook certs node ID --host HOST --folder {shlex.quote(str(folder))}")


@app.command()
def node(
    ids: list[str] = typer.Argument(metavar="ID…", help="The ids of the nodes in the configuration."),
    folder: Folder = DEFAULT_FOLDER,
    hosts: Hosts = None,
    days: Days = None,
    output: options.Output = None,
) -> None:
    """Creates a certificate and a private key for each node."""
    made = CertificateFolder(folder)
    now = datetime.now(UTC)
    written = [made.new_node(one, hosts or LOOPBACK_HOSTS, now=now, days=days or LEAF_DAYS) for one in ids]
    _tell(
        written, output, "next: copy ca.pem and the two files of each node to its machine, and start or join the node"
    )


@app.command()
def client(
    name: str = typer.Argument(metavar="NAME", help="The name of the client."),
    folder: Folder = DEFAULT_FOLDER,
    days: Days = None,
    output: options.Output = None,
) -> None:
    """Creates a client's certificate and private key, for clusters that require client certificates."""
    written = CertificateFolder(folder).new_client(name, now=datetime.now(UTC), days=days or LEAF_DAYS)
    files = "--ca-file", folder / "ca.pem", "--cert-file", written.certificate_file, "--cert-key-file", written.key_file
    _tell([written], output, f"next: raftbook cluster status {shlex.join(map(str, files))}")


@app.command()
def phones(folder: Folder = DEFAULT_FOLDER, output: options.Output = None) -> None:
    """Writes phones.crt, which people install instead of ca.pem.

    It is valid only for private addresses, and for the names of the nodes' certificates in the folder.
    """
    _tell([CertificateFolder(folder).for_phones()], output, "next: let people install this file, and no other")


@app.command()
def renew(
    names: list[str] = typer.Argument(metavar="NAME…", help="What to renew: node ids, client names, or `ca`."),
    folder: Folder = DEFAULT_FOLDER,
    hosts: Hosts = None,
    days: Days = None,
    output: options.Output = None,
) -> None:
    """Renews certificates and keeps their private keys. --host replaces the host names of a node's certificate.

    A running node loads its new certificate on SIGHUP. If you renew the CA, the certificates it signed stay valid, but
    all nodes and clients need the new ca.pem before the old one expires. A node reads ca.pem only when it starts.
    """
    kept = CertificateFolder(folder)
    now = datetime.now(UTC)
    written = [kept.renew(name, hosts=hosts or None, now=now, days=days) for name in names]
    following = (
        "next: copy each certificate to its machine, and send SIGHUP to the node; under systemd or Compose, restart it"
    )
    if "ca" in names:
        others = ", copy each other certificate to its machine" if len(names) > 1 else ""
        following = f"next: copy ca.pem to every node, gateway and client{others}, and restart them one by one"
    _tell(written, output, following)


@app.command()
def show(folder: Folder = DEFAULT_FOLDER, output: options.Output = None) -> None:
    """Lists the certificates in the folder, with their hosts and when they expire."""
    kept = CertificateFolder(folder)
    remedy = "move it out of the folder"
    found = [(file, read_certificates(file, remedy=remedy)[0]) for file in kept.certificate_files()]
    authorities = [certificate for file, certificate in found if file == kept.certificate_file("ca")]
    documents = [
        {**_document(file, certificate), "signed_by_ca": is_signed_by(certificate, authorities)}
        for file, certificate in found
    ]
    print_result(documents, output, _table)


def _tell(written: Sequence[Written], output: OutputFormat | None, following: str) -> None:
    documents = [{**_document(one.certificate_file, one.certificate), "key_file": str(one.key_file)} for one in written]
    print_result(documents, output, _table)
    if wants_table(output):
        typer.echo(following)


def _document(file: Path, certificate: x509.Certificate) -> dict[str, Any]:
    return {
        "file": str(file),
        "kind": certificates.kind_of(certificate).value,
        "name": certificates.common_name(certificate),
        "hosts": certificates.hosts_of(certificate),
        "expires": certificate.not_valid_after_utc.isoformat(),
        "days_left": (certificate.not_valid_after_utc - datetime.now(UTC)).days,
        "fingerprint": certificates.fingerprint(certificate),
    }


CERTIFICATES: Final = (
    Column("file", "file"),
    Column("kind", "kind", rank=4),
    Column("name", "name", rank=5),
    Column("hosts", lambda row: " ".join(row["hosts"]), rank=3, wrapped=True),
    Column("expires", lambda row: row["expires"][:10], rank=1),
    Column("days left", "days_left", right=True, rank=2),
)


def _table(documents: Sequence[Json]) -> FittingTable:
    def style(row: Json) -> str:
        return "red" if row["days_left"] < 0 else "yellow" if row["days_left"] < 30 else ""

    return FittingTable("certificates", CERTIFICATES, documents, style)
