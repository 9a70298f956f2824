"""What a cluster's certificates say, and which of them OpenSSL lets in where: handshakes between two ends in memory."""

import ssl
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from raftbook.errors import CertificateError
from raftbook.security import certificates
from raftbook.security.certificate_files import CertificateFolder
from raftbook.security.certificates import Kind
from raftbook.security.tls import NodeTls, client_context
from tests.support.certificates import expire, files_of, make_certificates

if TYPE_CHECKING:
    from pathlib import Path

NOW = datetime(2026, 11, 22, 12, tzinfo=UTC)


# ---------------------------------------------------------------- what they say


def test_a_node_certificate_names_the_node_and_its_hosts():
    authority = certificates.new_authority(now=NOW)
    issued = certificates.new_node_certificate(authority, "n1", ["n1.Example.com", "10.0.0.7", "[::1]"], now=NOW)
    certificate = issued.certificate
    assert certificates.kind_of(certificate) is Kind.NODE
    assert certificates.common_name(certificate) == "n1"
    assert certificates.dns_names(certificate) == ["n1", "n1.example.com"]
    assert certificates.hosts_of(certificate) == ["n1.example.com", "10.0.0.7", "::1"]
    for host in ("n1", "N1", "n1.example.com", "N1.EXAMPLE.COM", "10.0.0.7", "::1", "0:0:0:0:0:0:0:1"):
        assert certificates.names_host(certificate, host), host
    for host in ("n2", "example.com", "x.n1.example.com", "10.0.0.70", "127.0.0.1", "::2"):
        assert not certificates.names_host(certificate, host), host
    assert certificates.serves_as_node(certificate)
    assert certificates.key_fits(certificate, issued.key)
    assert isinstance(certificate.public_key(), ec.EllipticCurvePublicKey)


def test_a_node_certificate_meets_the_requirements_of_ios_and_android():
    """Apple's rules: support.apple.com/en-us/103769. Android installs only a certificate that says it is a CA."""
    authority = certificates.new_authority(now=NOW)
    certificate = certificates.new_node_certificate(authority, "n1", ["192.168.1.20"], now=NOW).certificate
    extensions = certificate.extensions
    names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert [str(address) for address in names.get_values_for_type(x509.IPAddress)] == ["192.168.1.20"]
    assert x509.ExtendedKeyUsageOID.SERVER_AUTH in extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert certificate.not_valid_after_utc - certificate.not_valid_before_utc < timedelta(days=825)
    assert {one.signature_hash_algorithm.name for one in (certificate, authority.certificate)} == {"sha256"}
    assert authority.certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca


def test_a_signing_request_supplies_only_the_key_and_the_ca_sets_the_names():
    authority = certificates.new_authority(now=NOW)
    key = certificates.new_key()
    request = certificates.new_request(key)
    certificate = certificates.requested_node_certificate(authority, request, "n4", ["10.0.0.4"], now=NOW)
    assert certificates.key_fits(certificate, key)
    assert (certificates.common_name(certificate), certificates.hosts_of(certificate)) == ("n4", ["10.0.0.4"])
    assert certificates.is_signed_by(certificate, [authority.certificate])
    signed = x509.load_pem_x509_csr(request).public_bytes(serialization.Encoding.DER)
    changed = signed[:-1] + bytes([signed[-1] ^ 1])
    weak = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    for unfit, reason in (
        (b"rubbish", "not a PKCS #10 request"),
        (x509.load_der_x509_csr(changed).public_bytes(serialization.Encoding.PEM), "signed with that key"),
        (
            weak.sign(ec.generate_private_key(ec.SECP192R1()), hashes.SHA256()).public_bytes(
                serialization.Encoding.PEM
            ),
            "ECDSA key on P-256",
        ),
    ):
        with pytest.raises(CertificateError, match=reason):
            certificates.requested_node_certificate(authority, unfit, "n4", [], now=NOW)


def test_a_client_certificate_has_no_hosts_and_cannot_be_used_by_a_server():
    authority = certificates.new_authority(now=NOW)
    certificate = certificates.new_client_certificate(authority, "Alice.2", now=NOW).certificate
    assert certificates.kind_of(certificate) is Kind.CLIENT
    assert (certificates.common_name(certificate), certificates.dns_names(certificate)) == ("Alice.2", [])
    assert not certificates.serves_as_node(certificate)
    with pytest.raises(CertificateError, match="is not a valid name for a client"):
        certificates.new_client_certificate(authority, "../alice", now=NOW)


def test_certificates_are_signed_by_their_ca_and_by_no_other():
    authority, other = certificates.new_authority(now=NOW), certificates.new_authority(now=NOW)
    certificate = certificates.new_node_certificate(authority, "n1", [], now=NOW).certificate
    assert certificates.is_signed_by(certificate, [other.certificate, authority.certificate])
    assert not certificates.is_signed_by(certificate, [other.certificate])
    assert not certificates.is_signed_by(certificate, [])
    assert not certificates.key_fits(certificate, authority.key)


def test_a_chain_is_valid_only_if_every_link_leads_to_the_ca():
    authority, other = certificates.new_authority(now=NOW), certificates.new_authority(now=NOW)
    leaf = certificates.new_node_certificate(authority, "n1", [], now=NOW).certificate
    assert certificates.leads_to([leaf], [authority.certificate])
    assert certificates.leads_to([leaf, authority.certificate], [authority.certificate])
    assert not certificates.leads_to([leaf, authority.certificate], [other.certificate])
    assert not certificates.leads_to([leaf, other.certificate], [other.certificate])


def whole_validity(certificate: x509.Certificate) -> timedelta:
    """As browsers and Apple's systems count it: the first and the last second are both part of it."""
    return certificate.not_valid_after_utc - certificate.not_valid_before_utc + timedelta(seconds=1)


@pytest.mark.parametrize("days", [1, 7, 397, 825])
def test_a_certificate_lasts_the_requested_days_including_an_hour_of_backdating(days: int):
    authority = certificates.new_authority(now=NOW)
    certificate = certificates.new_node_certificate(authority, "n1", [], now=NOW, days=days).certificate
    assert whole_validity(certificate) == timedelta(days=days)
    assert certificate.not_valid_before_utc == NOW - timedelta(hours=1), "clocks of other machines may be behind"
    renewed = certificates.renewed_certificate(authority, certificate, now=NOW + timedelta(days=1), days=days)
    assert whole_validity(renewed) == timedelta(days=days)
    assert whole_validity(certificates.new_authority(now=NOW, days=days).certificate) == timedelta(days=days)


@pytest.mark.parametrize("days", [0, -1, 826, 10**9])
def test_a_validity_outside_1_to_825_days_is_refused(days: int):
    authority = certificates.new_authority(now=NOW)
    with pytest.raises(CertificateError, match="valid for 1 to 825 days"):
        certificates.new_node_certificate(authority, "n1", [], now=NOW, days=days)
    with pytest.raises(CertificateError, match="valid for 1 to 825 days"):
        certificates.new_client_certificate(authority, "alice", now=NOW, days=days)


def test_a_certificate_cannot_outlive_its_ca():
    authority = certificates.new_authority(now=NOW, days=10)
    with pytest.raises(CertificateError, match=r"the CA expires on 2026-12-02.*certs renew ca"):
        certificates.new_node_certificate(authority, "n1", [], now=NOW, days=11)
    certificates.new_node_certificate(authority, "n1", [], now=NOW, days=10)


@pytest.mark.parametrize(
    "host", ["", "a b", "host:8101", "*.example.com", "-x", "x" * 64, "é.example", "a..b", "1.2.3.4/8"]
)
def test_an_invalid_host_is_refused(host: str):
    with pytest.raises(CertificateError, match="is not a valid host; give a name"):
        certificates.new_node_certificate(certificates.new_authority(now=NOW), "n1", [host], now=NOW)


@pytest.mark.parametrize("node_id", ["", "N1", "n 1", "n" * 33, "../n1", "-n"])
def test_an_invalid_node_id_is_refused(node_id: str):
    with pytest.raises(CertificateError, match="is not a valid node id"):
        certificates.new_node_certificate(certificates.new_authority(now=NOW), node_id, [], now=NOW)


def test_a_renewed_certificate_keeps_its_key_names_and_purpose():
    authority = certificates.new_authority(now=NOW)
    for issued in (
        certificates.new_node_certificate(authority, "n1", ["n1.example.com", "10.0.0.7"], now=NOW, days=5),
        certificates.new_client_certificate(authority, "alice", now=NOW, days=5),
    ):
        old = issued.certificate
        renewed = certificates.renewed_certificate(authority, old, now=NOW + timedelta(days=4), days=30)
        assert renewed.not_valid_after_utc.date() == (NOW + timedelta(days=34)).date()
        assert certificates.key_fits(renewed, issued.key)
        assert certificates.is_signed_by(renewed, [authority.certificate])
        assert (renewed.subject, certificates.kind_of(renewed)) == (old.subject, certificates.kind_of(old))
        assert certificates.dns_names(renewed) == certificates.dns_names(old)
        assert certificates.hosts_of(renewed) == certificates.hosts_of(old)
        assert renewed.serial_number != old.serial_number


def test_a_renewal_can_change_the_hosts_of_a_node():
    authority = certificates.new_authority(now=NOW)
    old = certificates.new_node_certificate(authority, "n1", ["10.0.0.7"], now=NOW).certificate
    renewed = certificates.renewed_certificate(authority, old, hosts=["10.0.0.8"], now=NOW)
    assert certificates.hosts_of(renewed) == ["10.0.0.8"]
    assert certificates.dns_names(renewed) == ["n1"]
    client = certificates.new_client_certificate(authority, "alice", now=NOW).certificate
    with pytest.raises(CertificateError, match="only the certificate of a node has host names"):
        certificates.renewed_certificate(authority, client, hosts=["10.0.0.8"], now=NOW)


def test_certificates_stay_valid_when_their_ca_is_renewed():
    authority = certificates.new_authority(now=NOW, days=10)
    leaf = certificates.new_node_certificate(authority, "n1", [], now=NOW, days=5).certificate
    renewed = certificates.renewed_certificate(authority, authority.certificate, now=NOW + timedelta(days=9), days=100)
    assert certificates.is_signed_by(leaf, [renewed])
    assert renewed.not_valid_after_utc.date() == (NOW + timedelta(days=109)).date()
    assert certificates.kind_of(renewed) is Kind.AUTHORITY
    identifiers = [
        one.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
        for one in (authority.certificate, renewed)
    ]
    assert identifiers[0] == identifiers[1]


# ---------------------------------------------------------------- who gets in


@pytest.fixture(scope="module")
def folders(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path]:
    """`ours` with n1, n2, alice, and `late` expired; `theirs` is another cluster's, of the same names."""
    path = tmp_path_factory.mktemp("certificates")
    ours = make_certificates(path / "ours", ["n1", "n2", "late"], clients=["alice"])
    make_certificates(path / "theirs", ["n1", "n2"], clients=["alice"])
    expire(ours, "late")
    return {"ours": path / "ours", "theirs": path / "theirs"}


def handshake(accepting: ssl.SSLContext, dialling: ssl.SSLContext, server_hostname: str) -> ssl.SSLObject:
    """Runs it to its end in memory, and sends a byte either way; the accepting end's side. ssl.SSLError if it fails."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = accepting.wrap_bio(to_server, to_client, server_side=True)
    client = dialling.wrap_bio(to_client, to_server, server_hostname=server_hostname)
    steps = [client.do_handshake, server.do_handshake, lambda: client.write(b"1"), lambda: server.write(b"2")]
    steps += [lambda: server.read(1), lambda: client.read(1)]
    rounds = 0
    while steps:
        rounds += 1
        assert rounds < 50, "the handshake does not end"
        for step in tuple(steps):
            try:
                step()
            except ssl.SSLWantReadError:
                continue
            steps.remove(step)
    return server


def node_tls(path: Path, name: str, *, require_client_certificates: bool = False) -> NodeTls:
    folder = CertificateFolder(path)
    return NodeTls.load(
        files_of(folder, name),
        name,
        hosts=["127.0.0.1"],
        require_client_certificates=require_client_certificates,
        now=datetime.now(UTC),
    )


def client(folder: Path | None, name: str | None = None, *, ca: Path | None = None) -> ssl.SSLContext:
    files = (None, None) if name is None or folder is None else (folder / f"{name}.pem", folder / f"{name}.key")
    trusted = ca or folder
    return client_context(None if trusted is None else trusted / "ca.pem", *files)


def test_peers_verify_each_others_names_and_use_tls_1_3(folders):
    n1, n2 = node_tls(folders["ours"], "n1"), node_tls(folders["ours"], "n2")
    server = handshake(n2.accepting_peers, n1.dialling_peers, "n2")
    assert server.version() == "TLSv1.3"
    assert ("DNS", "n1") in server.getpeercert()["subjectAltName"]
    with pytest.raises(ssl.SSLCertVerificationError, match="Hostname mismatch"):
        handshake(n1.accepting_peers, n2.dialling_peers, "n2")


def test_no_peer_gets_in_without_a_certificate_of_the_cluster(folders):
    ours, theirs = folders["ours"], folders["theirs"]
    n2 = node_tls(ours, "n2")
    for stranger in (client(ours), client(theirs, "n1", ca=ours), client(ours, "late")):
        with pytest.raises(ssl.SSLError):
            handshake(n2.accepting_peers, stranger, "n2")
    # Of the cluster, but a client's: what lets it in no further is that it names no node (handshake.py).
    server = handshake(n2.accepting_peers, client(ours, "alice"), "n2")
    assert "subjectAltName" not in server.getpeercert()


def test_a_node_refuses_to_connect_to_an_impostor(folders):
    ours, theirs = folders["ours"], folders["theirs"]
    n1 = node_tls(ours, "n1")
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(node_tls(theirs, "n2").accepting_peers, n1.dialling_peers, "n2")
    impostor = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    impostor.load_cert_chain(ours / "alice.pem", ours / "alice.key")
    with pytest.raises(ssl.SSLCertVerificationError, match="unsuitable certificate purpose"):
        handshake(impostor, n1.dialling_peers, "alice")


def test_peers_refuse_tls_older_than_1_3(folders):
    n1, n2 = node_tls(folders["ours"], "n1"), node_tls(folders["ours"], "n2")
    n1.dialling_peers.minimum_version = ssl.TLSVersion.TLSv1_2
    n1.dialling_peers.maximum_version = ssl.TLSVersion.TLSv1_2
    with pytest.raises(ssl.SSLError, match="UNSUPPORTED_PROTOCOL"):
        handshake(n2.accepting_peers, n1.dialling_peers, "n2")


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.parametrize("host", ["127.0.0.1", "::1", "localhost", "n1"])
def test_clients_reach_a_node_by_its_hosts_with_tls_1_2_or_later(folders, host: str, version: ssl.TLSVersion):
    context = client(folders["ours"])
    context.minimum_version = context.maximum_version = version
    server = handshake(node_tls(folders["ours"], "n1").for_clients, context, host)
    assert server.selected_alpn_protocol() == "http/1.1"
    assert server.getpeercert() is None


def test_clients_reject_a_node_of_another_cluster_or_with_the_wrong_host_name(folders):
    n1 = node_tls(folders["ours"], "n1")
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(n1.for_clients, client(folders["theirs"]), "127.0.0.1")
    with pytest.raises(ssl.SSLCertVerificationError, match=r"self-signed|unable to get local issuer"):
        handshake(n1.for_clients, client(None), "127.0.0.1")
    with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"):
        handshake(n1.for_clients, client(folders["ours"]), "127.0.0.2")


def test_a_node_that_requires_client_certificates_accepts_only_valid_ones(folders):
    ours, theirs = folders["ours"], folders["theirs"]
    n1 = node_tls(ours, "n1", require_client_certificates=True)
    server = handshake(n1.for_clients, client(ours, "alice"), "n1")
    assert server.getpeercert()["subject"] == ((("commonName", "alice"),),)
    for stranger in (client(ours), client(theirs, "alice", ca=ours), client(ours, "late")):
        with pytest.raises(ssl.SSLError):
            handshake(n1.for_clients, stranger, "n1")


def test_a_renewed_certificate_is_used_for_handshakes_after_a_reload(tmp_path: Path):
    folder = make_certificates(tmp_path, ["n1"])
    tls = node_tls(tmp_path, "n1")
    before = handshake(tls.accepting_peers, tls.dialling_peers, "n1").getpeercert()["serialNumber"]
    folder.renew("n1", hosts=None, now=datetime.now(UTC), days=50)
    assert handshake(tls.accepting_peers, tls.dialling_peers, "n1").getpeercert()["serialNumber"] == before
    assert tls.reload(now=datetime.now(UTC))
    assert not tls.reload(now=datetime.now(UTC)), "the same file is no renewal"
    assert abs(tls.expires_at - datetime.now(UTC) - timedelta(days=50)) < timedelta(days=1)
    assert handshake(tls.accepting_peers, tls.dialling_peers, "n1").getpeercert()["serialNumber"] != before

    authority = (tmp_path / "ca.pem").read_bytes()
    make_certificates(tmp_path / "next", [])
    (tmp_path / "ca.pem").write_bytes(authority + (tmp_path / "next" / "ca.pem").read_bytes())
    with pytest.raises(CertificateError, match=r"ca\.pem has changed; restart n1"):
        tls.reload(now=datetime.now(UTC))

    expire(folder, "n1")
    with pytest.raises(CertificateError, match="it expired on"):
        tls.reload(now=datetime.now(UTC))
    handshake(tls.accepting_peers, tls.dialling_peers, "n1")
