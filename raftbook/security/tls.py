"""TLS contexts of nodes and clients, and checks of the files from which they are made.

    tls = NodeTls.load(config.security.tls_files("n1"), "n1", hosts=["127.0.0.1"], now=datetime.now(UTC))
    tls.for_clients, tls.accepting_peers, tls.dialling_peers        # ssl.SSLContext

Peers use TLS 1.3 and show their certificates to each other. Clients use TLS 1.2 or later. For a faulty file,
CertificateError names the file and the command that repairs it. OpenSSL's errors do not.
"""

import ssl
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final, NamedTuple, NoReturn
from weakref import WeakKeyDictionary

lazy from cryptography import x509

from raftbook.errors import CertificateError
lazy from raftbook.security import certificates
lazy from raftbook.security.certificate_files import CertificateFolder, read_certificates, read_key

_HTTP: Final = "http/1.1"


class TlsFiles(NamedTuple):
    """PEM files: the cluster's CA, a certificate (followed by intermediate ones, if any) and its private key."""

    ca_file: Path
    certificate_file: Path
    key_file: Path


class Expiry(NamedTuple):
    """The expiry times of a node's certificate and of its CA."""

    certificate: datetime
    authority: datetime


class ClientFiles(NamedTuple):
    """The files of a client's TLS context. A `ca_file` of None means the system's CAs. The certificate is optional."""

    ca_file: Path | str | None = None
    certificate_file: Path | str | None = None


_files_of_clients: Final[WeakKeyDictionary[ssl.SSLContext, ClientFiles]] = WeakKeyDictionary()
"""The files of each client context, for the message about a failed handshake. An SSLContext does not expose them."""


class NodeTls:
    """The TLS contexts of one node. The files are checked each time they are read."""

    def __init__(self, files: TlsFiles, node_id: str, hosts: Sequence[str], expiry: Expiry) -> None:
        self.files = files
        self._node_id = node_id
        self._hosts = hosts
        self._certificate = files.certificate_file.read_bytes()
        self._authority = files.ca_file.read_bytes()
        self.expires_at, self.ca_expires_at = expiry
        self.for_clients = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.for_clients.set_alpn_protocols([_HTTP])
        self.accepting_peers = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.accepting_peers.verify_mode = ssl.CERT_REQUIRED
        # Disable session resumption, which would keep an old certificate. Peers connect too rarely to need it.
        self.accepting_peers.num_tickets = 0
        self.dialling_peers = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.for_clients.minimum_version = ssl.TLSVersion.TLSv1_2
        for context in (self.accepting_peers, self.dialling_peers):
            context.minimum_version = ssl.TLSVersion.TLSv1_3
        for context in self._contexts:
            context.load_verify_locations(files.ca_file)
            context.load_cert_chain(files.certificate_file, files.key_file)

    @classmethod
    def load(
        cls,
        files: TlsFiles,
        node_id: str,
        *,
        hosts: Sequence[str],
        require_client_certificates: bool = False,
        now: datetime,
    ) -> NodeTls:
        """Checks and loads a node's files. The certificate must name `hosts` and `node_id`. Raises CertificateError."""
        tls = cls(files, node_id, hosts, check_node_files(files, node_id, hosts, now=now))
        if require_client_certificates:
            tls.for_clients.verify_mode = ssl.CERT_REQUIRED
            tls.for_clients.num_tickets = 0
        return tls

    def reload(self, *, now: datetime) -> bool:
        """Uses a renewed certificate for new connections. Returns whether the certificate has changed.

        If it raises CertificateError, nothing has changed.
        """
        expiry = check_node_files(self.files, self._node_id, self._hosts, now=now)
        if self.files.ca_file.read_bytes() != self._authority:  # An SSLContext cannot forget a CA.
            raise CertificateError(f"{self.files.ca_file} has changed; restart {self._node_id}, which then reads it")
        self.expires_at = expiry.certificate
        for context in self._contexts:
            context.load_cert_chain(self.files.certificate_file, self.files.key_file)
        before, self._certificate = self._certificate, self.files.certificate_file.read_bytes()
        return self._certificate != before

    @property
    def _contexts(self) -> tuple[ssl.SSLContext, ...]:
        return self.for_clients, self.accepting_peers, self.dialling_peers


def client_context(
    ca_file: Path | str | None, certificate_file: Path | str | None = None, key_file: Path | str | None = None
) -> ssl.SSLContext:
    """The context of a client. It trusts only the CA in `ca_file`, or the system's CAs if that is None.

    Raises CertificateError if a file cannot be read or is of another kind, or the key does not fit the certificate.
    """
    if (certificate_file is None) != (key_file is None):
        raise CertificateError("a client certificate needs its key; give both files, or neither")
    try:
        context = ssl.create_default_context(cafile=ca_file)
    except OSError as error:
        _raise_unreadable("CA", ca_file, error, "give the ca.pem that `raftbook certs init` created")
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols([_HTTP])
    if certificate_file is not None and key_file is not None:
        try:
            context.load_cert_chain(certificate_file, key_file, password=_refuse_password)
        except OSError as error:
            _raise_unreadable(
                "client certificate",
                f"{certificate_file}, with the key {key_file},",
                error,
                "give the two files that `raftbook certs client NAME` created",
            )
    _files_of_clients[context] = ClientFiles(ca_file, certificate_file)
    return context


def certified_names(certificate: Mapping[str, Any] | None) -> list[str]:
    """The DNS names in the certificate of a connection's other end, which its transport gives as `peercert`."""
    return [name for kind, name in (certificate or {}).get("subjectAltName", ()) if kind == "DNS"]


def files_of_client(context: ssl.SSLContext) -> ClientFiles:
    """Returns the files from which `client_context` built this context."""
    return _files_of_clients.get(context, ClientFiles())


def cure_of_refusal(files: ClientFiles) -> str:
    """Returns advice for a client that was refused by a node that requires a client certificate."""
    if files.certificate_file is None:
        return "give yours with --cert-file and --cert-key-file (`raftbook certs client NAME` creates one)"
    file = Path(files.certificate_file)
    make_another = "use one that `raftbook certs client NAME` created with the CA of this cluster"
    try:
        certificate = read_certificates(file, remedy=make_another)[0]
        renew = CertificateFolder(file.parent).signing_command("renew", certificates.common_name(certificate))
        _check_time(file, certificate, renew, datetime.now(UTC))
    except CertificateError as error:
        return f"your client certificate is not accepted: {error}"
    removed = ", or its node was removed" if certificates.kind_of(certificate) is certificates.Kind.NODE else ""
    return f"{file} was not created by its CA{removed}: {make_another}"


def check_node_files(files: TlsFiles, node_id: str, hosts: Sequence[str], *, now: datetime) -> Expiry:
    """Returns when the certificate and its CA expire.

    Raises CertificateError if a file is not suitable for a node with this id on these hosts.
    """
    # Imported here, so that clients and nodes without TLS do not load cryptography.
    folder, ca_folder = CertificateFolder(files.certificate_file.parent), CertificateFolder(files.ca_file.parent)
    authorities = read_certificates(
        files.ca_file, remedy=f"copy the ca.pem of the cluster there, or create a CA with {ca_folder.command('init')}"
    )
    # Omit --host if all hosts are loopback names, since a certificate covers those by default.
    create = folder.signing_command("node", node_id, () if {*hosts} <= {*certificates.LOOPBACK_HOSTS} else hosts)
    make = f"move any old {node_id}.pem and {node_id}.key away, then run {create}"
    chain = read_certificates(files.certificate_file, remedy=make)
    certificate = chain[0]
    key = read_key(files.key_file, remedy=make)

    def fault(what: str, remedy: str) -> NoReturn:
        raise CertificateError(f"{files.certificate_file}: {what}; {remedy}")

    if not certificates.key_fits(certificate, key):
        fault(
            f"the key in {files.key_file} is not the key of this certificate",
            f"put a certificate and its own key there, or {make}",
        )
    names = certificates.dns_names(certificate)
    if node_id not in names:
        fault(
            f"it is for {', '.join(names) or 'no node'}, not for node {node_id}, so no peer would accept it",
            f"use the certificate of {node_id}, or {make}",
        )
    missing = [host for host in hosts if not certificates.names_host(certificate, host)]
    if missing:
        renew = folder.signing_command("renew", node_id, [*certificates.hosts_of(certificate), *missing])
        fault(
            f"it does not contain {missing[0]}, the address at which clients reach node {node_id}",
            f"renew it with {renew}",
        )
    if not certificates.serves_as_node(certificate):
        fault("it must be valid both for servers and for clients, because a node is both", make)
    if not certificates.leads_to(chain, authorities):
        fault(f"it is not signed by the CA in {files.ca_file}", make)
    _check_time(files.certificate_file, certificate, folder.signing_command("renew", node_id), now)
    authority = next((one for one in authorities if certificates.is_signed_by(chain[-1], [one])), authorities[0])
    _check_time(files.ca_file, authority, ca_folder.signing_command("renew", "ca"), now)
    return Expiry(certificate.not_valid_after_utc, authority.not_valid_after_utc)


def _check_time(file: Path, certificate: x509.Certificate, command: str, now: datetime) -> None:
    if now > certificate.not_valid_after_utc:
        raise CertificateError(f"{file}: it expired on {certificate.not_valid_after_utc:%Y-%m-%d}; renew it: {command}")
    if now < certificate.not_valid_before_utc:
        raise CertificateError(
            f"{file}: it is not valid before {certificate.not_valid_before_utc:%Y-%m-%d %H:%M} UTC, and the "
            f"clock of this machine says {now:%Y-%m-%d %H:%M}; correct the clock"
        )


def _refuse_password() -> str:
    raise CertificateError("the key of the client certificate is encrypted; use one without a password")


def _raise_unreadable(what: str, file: object, error: OSError, remedy: str) -> NoReturn:
    reason = (
        "it is not a PEM file of that kind, or does not match"
        if isinstance(error, ssl.SSLError)
        else str(error.strerror)
    )
    raise CertificateError(f"the {what} {file} cannot be used ({reason.lower()}); {remedy}") from error
