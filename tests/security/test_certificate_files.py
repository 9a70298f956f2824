"""The folder of certificates, the command that keeps it, and what a node says to files that are unfit."""

import contextlib
import json
import os
import shutil
import ssl
import stat
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ed25519
from typer.testing import CliRunner

from cli.main import app
from raftbook.errors import CertificateError, ConfigError
from raftbook.security import certificates
from raftbook.security.certificate_files import CertificateFolder, read_certificates, read_key
from raftbook.security.tls import NodeTls, TlsFiles, client_context
from tests.support.certificates import expire, files_of, make_certificates

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

NOW = datetime.now(UTC)


def run(*arguments: str) -> list[dict]:
    """What `raftbook certs …` printed."""
    result = CliRunner().invoke(app, ["certs", *arguments, "-o", "json"])
    assert result.exit_code == 0, result.stderr
    return json.loads(result.stdout)


def refusal(*arguments: str) -> str:
    """The one sentence with which it refused."""
    result = CliRunner().invoke(app, ["certs", *arguments])
    assert result.exit_code == 1, result.stderr
    assert result.stdout == ""
    (sentence,) = result.stderr.splitlines()
    return sentence


# ---------------------------------------------------------------- the command


def test_the_certs_commands_create_files_that_a_node_and_a_client_can_load(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.chdir(tmp_path)
    (authority,) = run("init")
    assert (authority["file"], authority["kind"], authority["days_left"]) == ("certs/ca.pem", "ca", 3649)
    nodes = run("node", "n1", "n2", "--host", "10.0.0.7", "--host", "exchange.example.com")
    assert [(node["name"], node["kind"], node["hosts"]) for node in nodes] == [
        (name, "node", ["exchange.example.com", "10.0.0.7"]) for name in ("n1", "n2")
    ]
    (client,) = run("client", "alice", "--days", "30")
    assert (client["name"], client["kind"], client["days_left"], client["hosts"]) == ("alice", "client", 29, [])
    shown = run("show")
    assert [(row["name"], row["signed_by_ca"]) for row in shown] == [
        ("raftbook cluster CA", True), ("alice", True), ("n1", True), ("n2", True)
    ]  # fmt: skip
    files = TlsFiles(tmp_path / "certs/ca.pem", tmp_path / "certs/n1.pem", tmp_path / "certs/n1.key")
    tls = NodeTls.load(files, "n1", hosts=["10.0.0.7"], now=datetime.now(UTC))
    assert tls.expires_at.isoformat() == nodes[0]["expires"]
    client_context(tmp_path / "certs/ca.pem", tmp_path / "certs/alice.pem", tmp_path / "certs/alice.key")


def test_a_node_certificate_defaults_to_the_loopback_hosts(tmp_path: Path):
    run("init", "--folder", str(tmp_path))
    (node,) = run("node", "n1", "--folder", str(tmp_path))
    assert node["hosts"] == ["localhost", "127.0.0.1", "::1"]


def test_private_keys_are_readable_only_by_their_owner(tmp_path: Path):
    previous = os.umask(0)
    try:
        make_certificates(tmp_path / "certs", ["n1"], clients=["alice"])
    finally:
        os.umask(previous)
    modes = {file.name: stat.S_IMODE(file.stat().st_mode) for file in (tmp_path / "certs").iterdir()}
    assert modes == {
        "ca.key": 0o600, "ca.pem": 0o644, "n1.key": 0o600, "n1.pem": 0o644, "alice.key": 0o600, "alice.pem": 0o644
    }  # fmt: skip


def test_existing_keys_and_certificates_are_never_overwritten(tmp_path: Path):
    folder = str(tmp_path)
    make_certificates(tmp_path, ["n1"], clients=["alice"])
    before = {file.name: file.read_bytes() for file in tmp_path.iterdir()}
    assert "ca.key already exists and is not overwritten; it is the CA of a cluster" in refusal(
        "init", "--folder", folder
    )
    for name, arguments in (("n1", ("node", "n1")), ("alice", ("client", "alice")), ("ca", ("node", "ca"))):
        sentence = refusal(*arguments, "--folder", folder)
        assert f"{name}.key already exists and is not overwritten; to renew its certificate, run" in sentence
        assert f"`raftbook certs renew {name} --folder {folder}`" in sentence
    (tmp_path / "ca.key").unlink()
    assert "ca.pem already exists and is not overwritten" in refusal("init", "--folder", folder)
    del before["ca.key"]
    assert {file.name: file.read_bytes() for file in tmp_path.iterdir()} == before


def test_a_new_certificate_cannot_use_the_name_of_another_node_as_a_host(tmp_path: Path):
    make_certificates(tmp_path, ["n1"])
    assert "n1 is the name of another certificate" in refusal("node", "n2", "--host", "n1", "--folder", str(tmp_path))
    run("node", "n2", "--host", "n2", "--folder", str(tmp_path))


def test_a_host_name_clash_is_refused_on_renewal_and_in_either_creation_order(tmp_path: Path):
    folder = ("--folder", str(tmp_path))
    run("init", *folder)
    run("node", "n1", "--host", "n3", *folder)
    run("node", "n2", *folder)
    assert "n1 is the name of another certificate" in refusal("renew", "n2", "--host", "n1", *folder)
    assert "n1.pem contains the name n3" in refusal("node", "n3", *folder)


def test_a_machine_without_the_key_of_the_ca_is_not_told_to_create_another_ca(tmp_path: Path):
    make_certificates(tmp_path, ["n1"]).key_file("ca").unlink()
    for arguments, folder in (
        (("renew", "n1"), tmp_path),
        (("node", "n2"), tmp_path),
        (("renew", "n1"), tmp_path / "x"),
    ):
        sentence = refusal(*arguments, "--folder", str(folder))
        assert "run this on the machine that has the cluster's ca.key" in sentence
        assert "certs init" not in sentence


def test_creating_certificates_fails_without_a_usable_ca(tmp_path: Path):
    for arguments in (("node", "n1"), ("client", "alice")):
        sentence = refusal(*arguments, "--folder", str(tmp_path))
        assert (
            "ca.pem: cannot be read (no such file or directory); create a CA with `raftbook certs init --folder "
            in sentence
        )
    assert "no certificates in" in refusal("show", "--folder", str(tmp_path))
    make_certificates(tmp_path / "a", [])
    make_certificates(tmp_path / "b", [])
    shutil.copy(tmp_path / "b/ca.key", tmp_path / "a/ca.key")
    assert "put both files of the same CA there" in refusal("node", "n1", "--folder", str(tmp_path / "a"))


def test_an_unwritable_folder_is_reported_with_its_path(tmp_path: Path):
    (tmp_path / "file").write_text("")
    assert "cannot be written (not a directory); give another --folder" in refusal(
        "init", "--folder", str(tmp_path / "file" / "certs")
    )
    authority = certificates.new_authority(now=datetime.now(UTC))
    with pytest.raises(CertificateError, match="file/certs: cannot be written"):
        CertificateFolder(tmp_path / "file" / "certs").keep("n4", authority, authority.certificate)


@pytest.mark.parametrize(("name", "is_reloaded"), [("n1", True), ("ca", False)])
def test_renewal_suggests_sighup_for_a_node_certificate_but_not_for_the_ca(
    tmp_path: Path, name: str, is_reloaded: bool
):
    make_certificates(tmp_path, ["n1"])
    said = CliRunner().invoke(app, ["certs", "renew", name, "--folder", str(tmp_path), "-o", "table"]).stdout
    assert ("SIGHUP" in said, "restart" in said) == (is_reloaded, True)


def test_renewals_keep_the_keys(tmp_path: Path):
    folder = str(tmp_path)
    make_certificates(tmp_path, ["n1"], clients=["alice"])
    keys = {file.name: file.read_bytes() for file in tmp_path.glob("*.key")}
    serials = {row["file"]: row["fingerprint"] for row in run("show", "--folder", folder)}
    renewed = run("renew", "n1", "alice", "ca", "--days", "500", "--folder", folder)
    assert [(row["kind"], row["days_left"]) for row in renewed] == [("node", 499), ("client", 499), ("ca", 499)]
    assert {file.name: file.read_bytes() for file in tmp_path.glob("*.key")} == keys
    shown = run("show", "--folder", folder)
    assert all(row["signed_by_ca"] for row in shown)
    assert all(serials[row["file"]] != row["fingerprint"] for row in shown)
    (moved,) = run("renew", "n1", "--host", "10.0.0.8", "--folder", folder)
    assert moved["hosts"] == ["10.0.0.8"]
    assert sorted(file.name for file in tmp_path.iterdir()) == sorted(
        f"{name}.{kind}" for name in ("ca", "n1", "alice") for kind in ("key", "pem")
    )


def test_a_certificate_signed_by_another_ca_is_not_renewed(tmp_path: Path):
    make_certificates(tmp_path / "ours", ["n1"])
    make_certificates(tmp_path / "theirs", ["n2"])
    shutil.copy(tmp_path / "theirs/n2.pem", tmp_path / "ours/n2.pem")
    assert "was not created by the CA" in refusal("renew", "n2", "--folder", str(tmp_path / "ours"))
    rows = {row["name"]: row["signed_by_ca"] for row in run("show", "--folder", str(tmp_path / "ours"))}
    assert rows == {"raftbook cluster CA": True, "n1": True, "n2": False}


# ---------------------------------------------------------------- what a node says


def break_by(change: Callable[[CertificateFolder], object], *words: str) -> object:
    return pytest.param(change, words, id=words[0])


def write(name: str, content: bytes) -> Callable[[CertificateFolder], object]:
    return lambda folder: (folder.path / name).write_bytes(content)


def remove(name: str) -> Callable[[CertificateFolder], object]:
    return lambda folder: (folder.path / name).unlink()


def take_from_another_cluster(*names: str) -> Callable[[CertificateFolder], object]:
    def change(folder: CertificateFolder) -> None:
        make_certificates(folder.path / "theirs", ["n1"])
        for name in names:
            shutil.copy(folder.path / "theirs" / name, folder.path / name)

    return change


def encrypt_the_key(folder: CertificateFolder) -> None:
    key = read_key(folder.key_file("n1"), remedy="")
    encryption = serialization.BestAvailableEncryption(b"secret")
    folder.key_file("n1").write_bytes(
        key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption)
    )


def take_the_place_of_n1(name: str) -> Callable[[CertificateFolder], object]:
    def change(folder: CertificateFolder) -> None:
        shutil.copy(folder.certificate_file(name), folder.certificate_file("n1"))
        shutil.copy(folder.key_file(name), folder.key_file("n1"))

    return change


@pytest.mark.parametrize(
    ("change", "words"),
    [
        break_by(remove("ca.pem"), "ca.pem: cannot be read (no such file", "certs init"),
        break_by(remove("n1.pem"), "n1.pem: cannot be read (no such file", "certs node n1"),
        break_by(remove("n1.key"), "n1.key: cannot be read (no such file", "certs node n1"),
        break_by(write("n1.pem", b"hello"), "n1.pem: it is not a certificate in PEM format", "certs node n1"),
        break_by(write("ca.pem", b""), "ca.pem: it is not a certificate in PEM format", "certs init"),
        break_by(write("n1.key", b"\xff" * 100), "n1.key: it is not a private key in PEM format", "certs node n1"),
        break_by(write("n1.pem", b"x" * (2 << 20)), "n1.pem: it is not a certificate", "certs node n1"),
        break_by(lambda folder: folder.key_file("n1").chmod(0o604), "every user of this machine can read", "chmod 600"),
        break_by(encrypt_the_key, "n1.key: the key is encrypted", "decrypt the key"),
        break_by(take_from_another_cluster("n1.key"), "is not the key of this certificate", "certs node n1"),
        break_by(take_from_another_cluster("n1.key", "n1.pem"), "it is not signed by the CA in", "certs node n1"),
        break_by(take_the_place_of_n1("n2"), "it is for n2, localhost, not for node n1", "certs node n1"),
        break_by(take_the_place_of_n1("alice"), "it is for no node, not for node n1", "certs node n1"),
        break_by(lambda folder: expire(folder, "n1"), "n1.pem: it expired on ", "certs renew n1 --folder"),
        break_by(
            lambda folder: folder.renew("n1", hosts=None, now=NOW + timedelta(days=2), days=5),
            "n1.pem: it is not valid before", "correct the clock",
        ),
        break_by(
            lambda folder: folder.renew("n1", hosts=["10.0.0.9"], now=NOW, days=5),
            "it does not contain 127.0.0.1, the address at which clients reach node n1",
            "certs renew n1 --host 10.0.0.9 --host 127.0.0.1 --folder",
        ),
    ],
)  # fmt: skip
def test_an_invalid_tls_file_gets_an_error_that_names_the_file_and_the_fix(
    tmp_path: Path, change, words: tuple[str, ...]
):
    folder = make_certificates(tmp_path, ["n1", "n2"], clients=["alice"])
    load = lambda: NodeTls.load(files_of(folder, "n1"), "n1", hosts=["127.0.0.1"], now=NOW)  # noqa: E731 (twice)
    load()
    change(folder)
    with pytest.raises(CertificateError) as caught:
        load()
    message = str(caught.value)
    assert isinstance(caught.value, ConfigError)
    assert "\n" not in message
    for part in words:
        assert part in message


def test_an_expired_ca_gets_an_error_with_the_command_to_renew_it(tmp_path: Path):
    folder = make_certificates(tmp_path, ["n1"])
    folder.renew("ca", hosts=None, now=NOW - timedelta(days=20), days=10)
    with pytest.raises(
        CertificateError, match=r"ca\.pem: it expired on .*; renew it: `raftbook certs renew ca --folder"
    ):
        NodeTls.load(files_of(folder, "n1"), "n1", hosts=[], now=NOW)


def test_two_cas_may_be_trusted_while_one_replaces_the_other(tmp_path: Path):
    ours, next_one = make_certificates(tmp_path / "a", ["n1"]), make_certificates(tmp_path / "b", ["n1"])
    both = tmp_path / "both.pem"
    both.write_bytes(ours.certificate_file("ca").read_bytes() + next_one.certificate_file("ca").read_bytes())
    for folder in (ours, next_one):
        files = TlsFiles(both, folder.certificate_file("n1"), folder.key_file("n1"))
        NodeTls.load(files, "n1", hosts=["localhost"], now=NOW)
    assert len(read_certificates(both, remedy="")) == 2


def test_a_certificate_file_may_include_a_chain_after_the_certificate(tmp_path: Path):
    """As organisations with a CA of their own do it; the files of `raftbook certs` have no such link."""
    folder = make_certificates(tmp_path, ["n1"])
    chain = folder.certificate_file("n1").read_bytes() + folder.certificate_file("ca").read_bytes()
    folder.certificate_file("n1").write_bytes(chain)
    NodeTls.load(files_of(folder, "n1"), "n1", hosts=["localhost"], now=NOW)
    assert certificates.common_name(read_certificates(folder.certificate_file("n1"), remedy="")[0]) == "n1"


@pytest.mark.parametrize(
    ("files", "words"),
    [
        (("absent.pem", None, None), "the CA absent.pem cannot be used (no such file or directory)"),
        (("n1.key", None, None), "the CA n1.key cannot be used"),
        (("ca.pem", "alice.pem", None), "a client certificate needs its key"),
        (("ca.pem", None, "alice.key"), "a client certificate needs its key"),
        (("ca.pem", "alice.pem", "n1.key"), "the client certificate alice.pem, with the key n1.key, cannot be used"),
        (("ca.pem", "absent.pem", "n1.key"), "no such file or directory"),
    ],
)
def test_a_client_error_names_the_invalid_tls_file(tmp_path: Path, monkeypatch, files, words: str):
    monkeypatch.chdir(tmp_path)
    make_certificates(tmp_path, ["n1"], clients=["alice"])
    with pytest.raises(CertificateError) as caught:
        client_context(*files)
    assert words in str(caught.value)


def test_an_encrypted_client_key_is_refused_without_a_password_prompt(tmp_path: Path):
    folder = make_certificates(tmp_path, ["n1"])
    encrypt_the_key(folder)
    with pytest.raises(CertificateError, match="is encrypted"):
        client_context(folder.certificate_file("ca"), folder.certificate_file("n1"), folder.key_file("n1"))


def is_trusted(ca_file: Path, folder: CertificateFolder, node_id: str, host: str) -> bool:
    """Whether OpenSSL accepts the node's certificate for `host`."""
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.load_cert_chain(folder.certificate_file(node_id), folder.key_file(node_id))
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = serving.wrap_bio(there, back, server_side=True)
    client = ssl.create_default_context(cafile=ca_file).wrap_bio(back, there, server_hostname=host)
    for side in client, server:
        with contextlib.suppress(ssl.SSLWantReadError):
            side.do_handshake()
    try:
        client.do_handshake()
    except ssl.SSLCertVerificationError:
        return False
    return True


@pytest.mark.parametrize(
    ("host", "is_valid"),
    [
        *(("game.example.edu", True), ("203.0.113.7", True), ("192.168.7.7", True), ("fd00::7", True)),
        *(("bank.example.edu", False), ("203.0.113.8", False), ("2001:db8::7", False)),
    ],
)
def test_the_file_for_phones_vouches_only_for_the_venues_names_and_private_addresses(tmp_path, host, is_valid):
    folder, where = CertificateFolder(tmp_path), ("--folder", str(tmp_path))
    run("init", *where)
    assert "has no certificate of a node" in refusal("phones", *where)
    run("node", "n1", "--host", "game.example.edu", "--host", "203.0.113.7", *where)
    (made,) = run("phones", *where)
    run("renew", "n1", "--host", host, *where)
    assert is_trusted(folder.certificate_file("ca"), folder, "n1", host)
    assert is_trusted(made["file"], folder, "n1", host) == is_valid


@pytest.mark.parametrize("lacks", ["a known kind of key", "a key identifier"])
def test_a_ca_that_we_cannot_sign_with_gets_a_plain_refusal(tmp_path, lacks):
    is_ours = lacks == "a key identifier"
    key, name = (
        certificates.new_key() if is_ours else ed25519.Ed25519PrivateKey.generate(),
        x509.Name.from_rfc4514_string("CN=firm"),
    )
    made = x509.CertificateBuilder(name, name, key.public_key(), 1, NOW, NOW + timedelta(3000))
    made = made.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    if not is_ours:
        made = made.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    CertificateFolder(tmp_path)._write_new(
        "ca", certificates.Issued(made.sign(key, hashes.SHA256() if is_ours else None), key)
    )
    assert "with that CA's own tools" in refusal("node", "n1", "--folder", str(tmp_path))
