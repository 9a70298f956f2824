"""A folder of certificates: ca.pem and ca.key, and NAME.pem and NAME.key for every node and client.

A private key's file is readable only by its owner, and is never overwritten. A certificate is replaced atomically.
"""

import os
import shlex
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import Final, NamedTuple, cast

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.types import CertificateIssuerPrivateKeyTypes

from raftbook.basics.durable_files import make_folder, write_whole
from raftbook.basics.systems import sync_bytes
from raftbook.errors import CertificateError
from raftbook.security import certificates
from raftbook.security.certificates import AUTHORITY_NAME, Issued, Kind

PHONES_NAME: Final = "phones.crt"
MAX_FILE_BYTES: Final = 1 << 20
_KEY_MODE: Final = 0o600
_CERTIFICATE_MODE: Final = 0o644
_FOLDER_MODE: Final = 0o755
_OTHERS: Final = 0o007


class Written(NamedTuple):
    """A new certificate, with the paths of its file and of its key."""

    certificate: x509.Certificate
    certificate_file: Path
    key_file: Path


class CertificateFolder:
    """Creates, reads and renews the certificates in `path`. The folder need not exist before `init`."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def certificate_file(self, name: str) -> Path:
        return self.path / f"{name}.pem"

    def key_file(self, name: str) -> Path:
        return self.path / f"{name}.key"

    def command(self, *words: str) -> str:
        """Returns a `raftbook certs` command for this folder, formatted for an error message."""
        return f"`raftbook certs {shlex.join([*words, '--folder', str(self.path)])}`"

    def signing_command(self, verb: str, name: str, hosts: Sequence[str] = ()) -> str:
        """Like `command`, for a command that needs the CA's key.

        If this folder lacks that key, the text tells the user to run the command in the folder that has it.
        """
        words = [verb, name, *(word for host in dict.fromkeys(hosts) for word in ("--host", host))]
        if os.path.exists(self.key_file(AUTHORITY_NAME)):  # noqa: PTH110 (it never raises)
            return self.command(*words)
        return f"`raftbook certs {shlex.join(words)}` in the folder that has certs/ca.key, and copy its result here"

    def init(self, *, now: datetime, days: int) -> Written:
        """Makes the CA. Raises CertificateError if there is one already, or the folder cannot be written."""
        self._check_new(
            AUTHORITY_NAME, "it is the CA of a cluster; keep it, or create another CA with another --folder"
        )
        return self._write_new(AUTHORITY_NAME, certificates.new_authority(now=now, days=days))

    def new_node(self, node_id: str, hosts: Sequence[str], *, now: datetime, days: int) -> Written:
        self._check_new(node_id)
        self._check_hosts(node_id, hosts)
        return self._write_new(
            node_id, certificates.new_node_certificate(self.authority(), node_id, hosts, now=now, days=days)
        )

    def new_client(self, name: str, *, now: datetime, days: int) -> Written:
        issued = certificates.new_client_certificate(self.authority(), name, now=now, days=days)
        self._check_new(name)
        return self._write_new(name, issued)

    def for_phones(self) -> Written:
        """Writes the CA's certificate for people to install, which is valid only for the nodes in this folder."""
        authority, file = self.authority(), self.path / PHONES_NAME
        found = [read_certificates(one, remedy="move it out of the folder")[0] for one in self.certificate_files()]
        nodes = [one for one in found if certificates.kind_of(one) is Kind.NODE]
        nodes = [one for one in nodes if certificates.is_signed_by(one, [authority.certificate])]
        if not nodes:
            raise CertificateError(f"{self.path} has no certificate of a node; run {self.command('node', 'ID')} first")
        _replace(file, limited := certificates.limited_authority(authority, nodes))
        return Written(limited, file, self.key_file(AUTHORITY_NAME))

    def keep(self, name: str, issued: Issued, authority: x509.Certificate) -> None:
        """Writes a certificate that another machine has signed, with its key and the CA's certificate."""
        if not self.certificate_file(AUTHORITY_NAME).exists():
            self._create()
            _replace(self.certificate_file(AUTHORITY_NAME), authority)
        self._write_new(name, issued)

    def renew(self, name: str, *, hosts: Sequence[str] | None, now: datetime, days: int | None) -> Written:
        """Writes a new certificate for the same key. It is valid from now for `days`, or for the default period."""
        authority, file = self.authority(is_known=True), self.certificate_file(name)
        (old, *_) = read_certificates(file, remedy=f"create it with {self.signing_command('node', name, hosts or ())}")
        if name != AUTHORITY_NAME:
            if not certificates.is_signed_by(old, [authority.certificate]):
                raise CertificateError(f"{file}: it was not created by the CA in {self.path}")
            self._check_hosts(name, hosts or ())
        renewed = certificates.renewed_certificate(authority, old, hosts=hosts, now=now, days=days)
        _replace(file, renewed)
        return Written(renewed, file, self.key_file(name))

    def _check_hosts(self, node_id: str, hosts: Sequence[str]) -> None:
        """Refuses names with which one node could impersonate another.

        Peers identify a node by its certificate's names.
        """
        for host in hosts:
            if host != node_id and self.certificate_file(host).exists():
                raise CertificateError(
                    f"{host} is the name of another certificate in {self.path}, so {node_id} could pretend "
                    f"to be {host}; give only the host names at which clients reach this node"
                )
        for file in sorted({*self.path.glob("*.pem")} - {self.certificate_file(node_id)}):
            (other, *_) = read_certificates(file, remedy="if it is not a certificate, move it out of the folder")
            if node_id in certificates.dns_names(other):
                raise CertificateError(
                    f"{file} contains the name {node_id}, so its owner could pretend to be {node_id}; create "
                    "that certificate again without this host"
                )

    def authority(self, *, is_known: bool = False) -> Issued:
        """Reads the CA's certificate and key.

        `is_known` means that the cluster is known to have a CA. An error message then does not suggest creating one.
        """
        remedy = f"create a CA with {self.command('init')}, or give the folder of an existing one"
        if is_known or os.path.exists(self.certificate_file(AUTHORITY_NAME)):  # noqa: PTH110 (it never raises)
            remedy = "run this on the machine that has the cluster's ca.key, and give its folder with --folder"
        return read_authority(self.certificate_file(AUTHORITY_NAME), self.key_file(AUTHORITY_NAME), remedy=remedy)

    def certificate_files(self) -> list[Path]:
        """The certificates in the folder, the CA first."""
        files = sorted(self.path.glob("*.pem"))
        if not files:
            raise CertificateError(f"there are no certificates in {self.path}; create a CA with {self.command('init')}")
        return sorted(files, key=lambda file: file.stem != AUTHORITY_NAME)

    def _check_new(self, name: str, remedy: str | None = None) -> None:
        for file in (self.key_file(name), self.certificate_file(name)):
            if file.exists():
                remedy = remedy or (
                    f"to renew its certificate, run {self.signing_command('renew', name)}; for a new "
                    f"key, first move {name}.key and {name}.pem away"
                )
                raise CertificateError(f"{file} already exists and is not overwritten; {remedy}")

    def _create(self) -> None:
        try:
            make_folder(self.path, mode=_FOLDER_MODE)
        except OSError as error:
            raise _unwritable(self.path, error) from error

    def _write_new(self, name: str, issued: Issued) -> Written:
        key_pem = issued.key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        self._create()
        try:
            _write(self.key_file(name), key_pem, _KEY_MODE)
        except OSError as error:
            raise _unwritable(self.key_file(name), error) from error
        _replace(self.certificate_file(name), issued.certificate)
        return Written(issued.certificate, self.certificate_file(name), self.key_file(name))


def read_authority(certificate_file: Path, key_file: Path, *, remedy: str) -> Issued:
    """Reads a CA's certificate and key.

    Raises CertificateError, with `remedy`, if a file cannot be read, or if the two do not belong together.
    """
    (certificate, *_) = read_certificates(certificate_file, remedy=remedy)
    key = read_key(key_file, remedy=remedy)
    if certificates.kind_of(certificate) is not Kind.AUTHORITY or not certificates.key_fits(certificate, key):
        raise CertificateError(
            f"{certificate_file}: it is not a CA, or {key_file} is not its key; put both files of the same CA there"
        )
    if not certificates.can_issue(authority := Issued(certificate, key)):
        raise CertificateError(
            f"{certificate_file}: raftbook signs only with a CA that has an ECDSA or RSA key, and a subject key "
            "identifier; make the certificates with that CA's own tools, or create a CA with `raftbook certs init`"
        )
    return authority


def read_certificates(file: Path, *, remedy: str) -> list[x509.Certificate]:
    """All certificates in a PEM file, at least one. Raises CertificateError, with `remedy`, if it cannot be read."""
    try:
        return x509.load_pem_x509_certificates(_read(file))
    except OSError as error:
        raise _unreadable(file, error, remedy) from error
    except ValueError as error:
        raise CertificateError(f"{file}: it is not a certificate in PEM format; {remedy}") from error


def read_key(file: Path, *, remedy: str) -> CertificateIssuerPrivateKeyTypes:
    """Reads the private key in a PEM file. Refuses a file that users other than its owner and group can access."""
    try:
        if file.stat().st_mode & _OTHERS:
            raise CertificateError(
                f"{file}: every user of this machine can read this key; run `chmod 600 {file}`. If a container mounts "
                "it, do that on the host; in Kubernetes, set defaultMode: 0440 and fsGroup"
            )
        raw = _read(file)
    except OSError as error:
        raise _unreadable(file, error, remedy) from error
    try:
        key = serialization.load_pem_private_key(raw, password=None)
    except TypeError as error:
        raise CertificateError(
            f"{file}: the key is encrypted, but a node starts without anyone to enter a password; decrypt the key"
        ) from error
    except ValueError as error:
        raise CertificateError(f"{file}: it is not a private key in PEM format; {remedy}") from error
    return cast("CertificateIssuerPrivateKeyTypes", key)


def _read(file: Path) -> bytes:
    with file.open("rb") as stream:
        raw = stream.read(MAX_FILE_BYTES + 1)
    if len(raw) > MAX_FILE_BYTES:
        raise ValueError(f"more than {MAX_FILE_BYTES} bytes")
    return raw


def _write(file: Path, content: bytes, mode: int) -> None:
    """Creates a key file that has `mode` from the start.

    The folder is synced later, when the certificate is written.
    """
    descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    with os.fdopen(descriptor, "wb") as stream:
        stream.write(content)
        stream.flush()
        sync_bytes(stream.fileno())


def _replace(file: Path, certificate: x509.Certificate) -> None:
    try:
        write_whole(file, certificate.public_bytes(serialization.Encoding.PEM), mode=_CERTIFICATE_MODE)
    except OSError as error:
        raise _unwritable(file, error) from error


def _unreadable(file: Path, error: OSError, remedy: str) -> CertificateError:
    return CertificateError(f"{file}: cannot be read ({(error.strerror or str(error)).lower()}); {remedy}")


def _unwritable(file: Path, error: OSError) -> CertificateError:
    reason = (error.strerror or str(error)).lower()
    return CertificateError(f"{file}: cannot be written ({reason}); give another --folder")
