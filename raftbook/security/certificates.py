"""X.509 certificates of a cluster: its own authority (CA), one certificate for each node, and some for clients.

A node's certificate has the node's id, for its peers, and the hosts at which clients reach it, as alternative names
(RFC 6125 .6.4). A client's certificate has no host and is not valid for servers, so a client can never answer in place
of a node. Keys are ECDSA on P-256, which OpenSSL, browsers and curl support.
"""

import ipaddress
import re
from collections.abc import Collection, Iterable, Sequence
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.types import CertificateIssuerPrivateKeyTypes, CertificatePublicKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from raftbook.basics.host_names import HOST_NAME_PATTERN
from raftbook.errors import CertificateError

AUTHORITY_NAME: Final = "ca"
AUTHORITY_SUBJECT: Final = "raftbook cluster CA"
AUTHORITY_DAYS: Final = 3650
LEAF_DAYS: Final = 397
MAX_AUTHORITY_DAYS: Final = 7300
MAX_LEAF_DAYS: Final = 825
"""Apple's systems accept no server certificate that is valid for longer (support.apple.com/en-us/103769)."""

LOOPBACK_HOSTS: Final = ("localhost", "127.0.0.1", "::1")

NAME_PATTERN: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}", re.ASCII)
NODE_ID_PATTERN: Final = re.compile(r"[a-z0-9][a-z0-9-]{0,31}", re.ASCII)

_PRIVATE_NETWORKS: Final = (
    *("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "127.0.0.0/8"),
    *("fc00::/7", "::1/128"),
)

_CLOCK_SKEW: Final = timedelta(hours=1)
"""Certificates are backdated by this much, because the clocks of some machines are slow."""


class Kind(StrEnum):
    """What a certificate is for."""

    AUTHORITY = "ca"
    NODE = "node"
    CLIENT = "client"


class Issued(NamedTuple):
    """A certificate and its private key."""

    certificate: x509.Certificate
    key: CertificateIssuerPrivateKeyTypes


# Creating certificates.


def new_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def new_authority(*, now: datetime, days: int = AUTHORITY_DAYS) -> Issued:
    """A new CA for one cluster, with a key of its own."""
    key = new_key()
    subject = _subject(AUTHORITY_SUBJECT)
    return Issued(_certificate(Kind.AUTHORITY, subject, key.public_key(), None, key, now=now, days=days), key)


def limited_authority(authority: Issued, nodes: Iterable[x509.Certificate]) -> x509.Certificate:
    """Returns a second certificate of the CA, for people to install. It has the same key and the same validity.

    It vouches only for servers, and only for the names of `nodes` and for private addresses (RFC 5280, 4.2.1.10).
    """
    own, permitted = authority.certificate, [x509.IPAddress(ipaddress.ip_network(one)) for one in _PRIVATE_NETWORKS]
    names = dict.fromkeys(name for node in nodes for name in node_names(common_name(node), hosts_of(node)))
    assert names, "without a permitted name, all names would be permitted"
    of_nodes = [
        x509.IPAddress(ipaddress.ip_network(name.value)) if isinstance(name, x509.IPAddress) else name for name in names
    ]
    validity = own.not_valid_before_utc, own.not_valid_after_utc
    serial = x509.random_serial_number()
    return (
        x509.CertificateBuilder(own.subject, own.subject, own.public_key(), serial, *validity, [*own.extensions])
        .add_extension(x509.NameConstraints([*of_nodes, *permitted], None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .sign(authority.key, hashes.SHA256())
    )


def new_node_certificate(
    authority: Issued, node_id: str, hosts: Iterable[str], *, now: datetime, days: int = LEAF_DAYS
) -> Issued:
    """A certificate for a node. `hosts` are names and IP addresses. Raises CertificateError if one is neither."""
    key, names = new_key(), node_names(node_id, hosts)
    return Issued(
        _certificate(Kind.NODE, _subject(node_id), key.public_key(), *authority, now=now, days=days, names=names), key
    )


def new_request(key: ec.EllipticCurvePrivateKey) -> bytes:
    """Returns a certificate signing request for this key, as PEM. It has no names, since the CA chooses them."""
    request = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([])).sign(key, hashes.SHA256())
    return request.public_bytes(serialization.Encoding.PEM)


def requested_node_certificate(
    authority: Issued, request: bytes, node_id: str, hosts: Iterable[str], *, now: datetime
) -> x509.Certificate:
    """Like `new_node_certificate`, for the key in `request`. Everything else in the request is ignored."""
    try:
        asked = x509.load_pem_x509_csr(request)
        is_valid = asked.is_signature_valid
    except (ValueError, UnsupportedAlgorithm) as error:
        raise CertificateError("the certificate request is not a PKCS #10 request in PEM format") from error
    key = asked.public_key()
    if not is_valid or not isinstance(key, ec.EllipticCurvePublicKey) or not isinstance(key.curve, ec.SECP256R1):
        raise CertificateError("the certificate request must be for an ECDSA key on P-256, and signed with that key")
    names = node_names(node_id, hosts)
    return _certificate(Kind.NODE, _subject(node_id), key, *authority, now=now, days=LEAF_DAYS, names=names)


def new_client_certificate(authority: Issued, name: str, *, now: datetime, days: int = LEAF_DAYS) -> Issued:
    if not NAME_PATTERN.fullmatch(name):
        raise CertificateError(f"{name!r} is not a valid name for a client; use 1 to 64 of A-Z a-z 0-9 . _ -")
    key = new_key()
    return Issued(_certificate(Kind.CLIENT, _subject(name), key.public_key(), *authority, now=now, days=days), key)


def renewed_certificate(
    authority: Issued,
    certificate: x509.Certificate,
    *,
    hosts: Sequence[str] | None = None,
    now: datetime,
    days: int | None = None,
) -> x509.Certificate:
    """Returns a renewed certificate with the same key, name and usage. `hosts` replaces the hosts of a node.

    If the CA's own certificate is renewed, the certificates that it signed stay valid.
    """
    kind, name = kind_of(certificate), common_name(certificate)
    if hosts is not None and kind is not Kind.NODE:
        raise CertificateError(
            f"only the certificate of a node has host names, but {name} is a {kind.value}; leave --host out"
        )
    names = node_names(name, hosts_of(certificate) if hosts is None else hosts) if kind is Kind.NODE else []
    issuer, usual_days = (None, AUTHORITY_DAYS) if kind is Kind.AUTHORITY else (authority.certificate, LEAF_DAYS)
    days = usual_days if days is None else days
    subject, key = certificate.subject, certificate.public_key()
    return _certificate(kind, subject, key, issuer, authority.key, now=now, days=days, names=names)


# Reading and checking certificates.


def kind_of(certificate: x509.Certificate) -> Kind:
    constraints = _extension(certificate, x509.BasicConstraints)
    if constraints is not None and constraints.ca:
        return Kind.AUTHORITY
    return Kind.NODE if dns_names(certificate) else Kind.CLIENT


def common_name(certificate: x509.Certificate) -> str:
    """Returns the subject's common name, or ""."""
    found = certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    return str(found[0].value) if found else ""


def dns_names(certificate: x509.Certificate) -> list[str]:
    names = _extension(certificate, x509.SubjectAlternativeName)
    return [] if names is None else names.get_values_for_type(x509.DNSName)


def hosts_of(certificate: x509.Certificate) -> list[str]:
    """The names and addresses at which clients reach the node, besides its id."""
    names = _extension(certificate, x509.SubjectAlternativeName)
    addresses = [] if names is None else [str(ip) for ip in names.get_values_for_type(x509.IPAddress)]
    return [name for name in dns_names(certificate) if name != common_name(certificate)] + addresses


def names_host(certificate: x509.Certificate, host: str) -> bool:
    """Whether the certificate is valid for clients that connect to `host`, a name or an IP address."""
    try:
        address = str(ipaddress.ip_address(host))
    except ValueError:
        wildcard = "*." + host.lower().partition(".")[2]
        return any(name.lower() in (host.lower(), wildcard) for name in dns_names(certificate))
    return address in hosts_of(certificate)


def can_issue(authority: Issued) -> bool:
    """Whether this module can sign with the CA. It needs an ECDSA or RSA key, and a key identifier."""
    has_identifier = _extension(authority.certificate, x509.SubjectKeyIdentifier) is not None
    return has_identifier and isinstance(authority.key, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey)


def serves_as_node(certificate: x509.Certificate) -> bool:
    """Whether the certificate is valid both for servers and for clients."""
    usage = _extension(certificate, x509.ExtendedKeyUsage)
    return usage is None or {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH} <= set(usage)


def is_signed_by(certificate: x509.Certificate, authorities: Collection[x509.Certificate]) -> bool:
    return any(_is_issued_by(certificate, authority) for authority in authorities)


def leads_to(chain: Sequence[x509.Certificate], authorities: Collection[x509.Certificate]) -> bool:
    """Whether the first certificate of `chain` is signed by one of `authorities`, directly or through the others."""
    for certificate, issuer in zip(chain, [*chain[1:], None], strict=True):
        if is_signed_by(certificate, authorities):
            return True
        if issuer is None or not _is_issued_by(certificate, issuer):
            return False
    return False


def key_fits(certificate: x509.Certificate, key: CertificateIssuerPrivateKeyTypes) -> bool:
    return _public_bytes(certificate.public_key()) == _public_bytes(key.public_key())


def fingerprint(certificate: x509.Certificate) -> str:
    """SHA-256 of the certificate, in hexadecimal with colons, as browsers and openssl show it."""
    return certificate.fingerprint(hashes.SHA256()).hex(":").upper()


def _subject(name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])


def node_names(node_id: str, hosts: Iterable[str]) -> list[x509.GeneralName]:
    """The names in a node's certificate. Raises CertificateError if the id or a host is not valid."""
    if not NODE_ID_PATTERN.fullmatch(node_id):
        raise CertificateError(f"{node_id!r} is not a valid node id; use 1 to 32 of a-z 0-9 -, as in the configuration")
    names: list[x509.GeneralName] = [x509.DNSName(node_id)]
    for host in hosts:
        try:
            name: x509.GeneralName = x509.IPAddress(ipaddress.ip_address(host.strip("[]")))
        except ValueError:
            if not HOST_NAME_PATTERN.fullmatch(host):
                raise CertificateError(
                    f"{host!r} is not a valid host; give a name such as n1.example.com or an IP address, without a port"
                ) from None
            name = x509.DNSName(host.lower())
        if name not in names:
            names.append(name)
    return names


def _certificate(
    kind: Kind,
    subject: x509.Name,
    public_key: CertificatePublicKeyTypes,
    authority: x509.Certificate | None,
    authority_key: CertificateIssuerPrivateKeyTypes,
    *,
    now: datetime,
    days: int,
    names: Sequence[x509.GeneralName] = (),
) -> x509.Certificate:
    """Builds and signs a certificate. Without `authority`, it is a self-signed CA."""
    most = MAX_LEAF_DAYS if authority else MAX_AUTHORITY_DAYS
    if not 1 <= days <= most:
        raise CertificateError(
            f"a certificate of this kind can be valid for 1 to {most} days, not {days}; change --days"
        )
    begins = now.replace(microsecond=0) - _CLOCK_SKEW
    # The validity includes its first and last second (RFC 5280, 4.1.2.5). So it is exactly `days`, counted from the
    # backdated start.
    ends = begins + timedelta(days=days, seconds=-1)
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(authority.subject if authority else subject)
        .public_key(public_key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(begins)
        .not_valid_after(ends)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(public_key), critical=False)
        .add_extension(x509.BasicConstraints(ca=not authority, path_length=None if authority else 0), critical=True)
        .add_extension(_key_usage(signs_certificates=not authority), critical=True)
    )
    if authority:
        if ends > authority.not_valid_after_utc:
            raise CertificateError(
                f"the CA expires on {authority.not_valid_after_utc:%Y-%m-%d}, before the new certificate would; give "
                "fewer --days, or first renew the CA with `raftbook certs renew ca`"
            )
        servers = [ExtendedKeyUsageOID.SERVER_AUTH] if kind is Kind.NODE else []
        identifier = authority.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
        builder = builder.add_extension(
            x509.ExtendedKeyUsage([*servers, ExtendedKeyUsageOID.CLIENT_AUTH]), critical=False
        ).add_extension(x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(identifier), critical=False)
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    return builder.sign(authority_key, hashes.SHA256())


def _key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        encipher_only=False,
        decipher_only=False,
    )


def _is_issued_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature:
        return False
    return True


def _public_bytes(key: CertificatePublicKeyTypes) -> bytes:
    return key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)


def _extension[ExtensionT: x509.ExtensionType](
    certificate: x509.Certificate, kind: type[ExtensionT]
) -> ExtensionT | None:
    try:
        return certificate.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return None
