"""The table [security]: which files, whose paths, and that nothing listens beyond this machine without TLS and keys."""

from pathlib import Path

import pytest

from raftbook.cluster.config.cluster import Config, SecurityConfig
from raftbook.cluster.config.cluster_file import dumps, load_config, parse_config
from raftbook.errors import ConfigError
from raftbook.security.tls import TlsFiles

TLS = '[security]\nca_file = "certs/ca.pem"\ncertificate_file = "certs/{id}.pem"\nkey_file = "certs/{id}.key"\n'
KEYS = "require_keys = true\n"
REMOTE_HOSTS = ["10.0.0.7", "example.com", "[2001:db8::1]", "128.0.0.1", "n1"]


def document(security: str = "", *, host: str = "127.0.0.1", nodes: int = 2) -> str:
    tables = "".join(
        f'[[nodes]]\nid = "n{number}"\npeer_address = "{host}:{7100 + number}"\n'
        f'api_address = "{host}:{8100 + number}"\n'
        for number in range(1, nodes + 1)
    )
    return f'[cluster]\nname = "tiny"\n{tables}{security}'


def parse(text: str, **variables: str) -> Config:
    return parse_config(text, file="tiny.toml", environ=variables, folder=Path("/etc/raftbook"))


def error_of(text: str, **variables: str) -> str:
    with pytest.raises(ConfigError) as caught:
        parse(text, **variables)
    return str(caught.value)


def test_tls_and_keys_are_off_without_a_security_table():
    config = parse(document())
    assert config.security == SecurityConfig()
    assert (config.security.has_tls, config.security.require_keys) == (False, False)
    assert config.security.tls_files("n1") is None
    assert config.url("n2") == "http://127.0.0.1:8102"


def test_tls_file_paths_are_expanded_with_the_node_id():
    config = parse(document(TLS))
    assert config.security.tls_files("n2") == TlsFiles(
        Path("/etc/raftbook/certs/ca.pem"), Path("/etc/raftbook/certs/n2.pem"), Path("/etc/raftbook/certs/n2.key")
    )
    assert config.url("n2") == "https://127.0.0.1:8102"
    assert parse(dumps(config)) == config


def test_absolute_paths_and_paths_from_the_environment_are_used_unchanged():
    text = document(TLS.replace('"certs/ca.pem"', '"/run/secrets/ca.pem"'))
    files = parse(text, RAFTBOOK_SECURITY_KEY_FILE="here.key").security.tls_files("n1")
    assert files is not None
    assert (files.ca_file, files.key_file) == (Path("/run/secrets/ca.pem"), Path("here.key"))


def test_paths_in_a_user_config_file_are_relative_to_that_file(tmp_path: Path):
    (tmp_path / "cluster.toml").write_text(document(TLS))
    files = load_config(tmp_path / "cluster.toml", {}).security.tls_files("n1")
    assert files is not None
    assert files.key_file == tmp_path / "certs" / "n1.key"
    shipped = load_config("tls-3", {})
    assert shipped.security.tls_files("n3") == TlsFiles(
        Path("certs/ca.pem"), Path("certs/n3.pem"), Path("certs/n3.key")
    )
    assert shipped.security.require_keys


@pytest.mark.parametrize("missing", ["ca_file", "certificate_file", "key_file"])
def test_tls_needs_the_ca_certificate_and_key_files_together(missing: str):
    lines = [line for line in TLS.splitlines(keepends=True) if not line.startswith(missing)]
    message = error_of(document("".join(lines)))
    assert message.startswith(f"tiny.toml: [security] {missing}: missing; TLS needs all three files. ")
    assert f'write {missing} = "certs/' in message
    assert "`raftbook certs init`" in message


def test_client_certificates_need_tls():
    message = error_of(document("[security]\nrequire_client_certificates = true\n"))
    assert message.startswith("tiny.toml: [security] ca_file: missing; client certificates need TLS. ")
    assert parse(document(TLS + "require_client_certificates = true\n")).security.require_client_certificates


def test_the_ca_key_file_needs_tls_and_is_relative_to_the_config_folder():
    message = error_of(document('[security]\nca_key_file = "certs/ca.key"\n'))
    assert message.startswith("tiny.toml: [security] ca_file: missing; TLS needs all three files. ")
    config = parse(document(TLS + 'ca_key_file = "certs/ca.key"\n'))
    assert config.security.ca_key_file == "/etc/raftbook/certs/ca.key"


@pytest.mark.parametrize("key", ["certificate_file", "key_file"])
def test_two_nodes_do_not_share_a_certificate(key: str):
    line = next(line for line in TLS.splitlines() if line.startswith(key))
    text = TLS.replace(line, line.replace("{id}", "node"))
    assert f"[security] {key}: '/" not in error_of(document(text))
    assert "is the same file for all 2 nodes; write {id} in place of the node's id" in error_of(document(text))
    parse(document(text, nodes=1))


@pytest.mark.parametrize("host", REMOTE_HOSTS)
@pytest.mark.parametrize(
    ("security", "lacking"),
    [
        (
            "",
            (
                "add ca_file, certificate_file and key_file "
                "(created by `raftbook certs init` and `raftbook certs node ID`) and require_keys = true to"
            ),
        ),
        (TLS, "add require_keys = true to"),
        (
            "[security]\n" + KEYS,
            (
                "add ca_file, certificate_file and key_file "
                "(created by `raftbook certs init` and `raftbook certs node ID`) to"
            ),
        ),
    ],
)
def test_a_non_loopback_address_requires_tls_and_api_keys(host: str, security: str, lacking: str):
    message = error_of(document(security, host=host))
    assert message.startswith("tiny.toml: [[nodes]] no. 1: peer_address: ")
    assert "is not a loopback address; to listen on a network, a node needs TLS and keys: " in message
    assert message.endswith(f'{lacking} [security], or write "127.0.0.1:7101"')


@pytest.mark.parametrize("host", REMOTE_HOSTS)
def test_with_tls_and_keys_a_node_may_listen_anywhere(host: str):
    assert parse(document(TLS + KEYS, host=host)).node("n1").api.host == host.strip("[]")


@pytest.mark.parametrize(
    "host", ["0.0.0.0", "[::]", "224.0.0.1", "a b", "-n1", "n1-", "x" * 64, "n1..example", "n\u00e9"]
)
def test_an_address_that_peers_cannot_dial_is_refused(host: str):
    message = error_of(document(TLS + KEYS, host=host))
    assert "is not the address of one machine" in message or "is not a valid host name; write one" in message


def test_duplicate_addresses_are_detected_regardless_of_case():
    assert "is also the" in error_of(
        document(TLS + KEYS, host="N1.example").replace("N1.example:8101", "n1.EXAMPLE:7101")
    )


PROXIED = (
    '[security]\ntrusted_proxies = ["10.0.0.7", "2001:db8::/48"]\nallowed_origins = ["https://exchange.example"]\n'
)


def test_a_reverse_proxy_is_trusted_only_if_configured():
    config = parse(document(PROXIED))
    assert config.security.trusted_proxies == ("10.0.0.7", "2001:db8::/48")
    assert config.security.allowed_origins == ("https://exchange.example",)
    assert parse(dumps(config)) == config
    assert parse(document()).security.trusted_proxies == parse(document()).security.allowed_origins == ()


def test_a_list_in_an_environment_variable_is_comma_separated():
    security = parse(document(PROXIED), RAFTBOOK_SECURITY_TRUSTED_PROXIES="10.0.0.8, 10.1.0.0/24").security
    assert security.trusted_proxies == ("10.0.0.8", "10.1.0.0/24")
    assert parse(document(PROXIED), RAFTBOOK_SECURITY_TRUSTED_PROXIES="").security.trusted_proxies == ()
    message = error_of(document(), RAFTBOOK_SECURITY_ALLOWED_ORIGINS="exchange.example")
    assert message.startswith("variable RAFTBOOK_SECURITY_ALLOWED_ORIGINS: expected a list of SCHEME://HOST")
    assert message.endswith("for example, set it to https://exchange.example.com")


@pytest.mark.parametrize(
    ("proxy", "says"),
    [
        ("proxy.example", "'proxy.example' is not an IP address or network"),
        ("10.0.0.7/8", "has host bits set"),
        ("10.0.0.7:80", "is not an IP address or network"),
        ("0.0.0.0/0", "includes every address, so any client could pretend"),
        ("::/0", "includes every address"),
        ("*", "is not an IP address or network"),
    ],
)
def test_a_trusted_proxy_setting_that_is_malformed_or_covers_all_addresses_is_refused(proxy: str, says: str):
    message = error_of(document(f'[security]\ntrusted_proxies = ["{proxy}"]\n'))
    assert message.startswith("tiny.toml: [security] trusted_proxies: ")
    assert says in message


@pytest.mark.parametrize(
    "origin",
    [
        *("exchange.example", "https://exchange.example/", "https://Exchange.example", "https://exchange.example/page"),
        *("https://exchange.example:443", "http://exchange.example:80", "*", "https://*.example", "null", "wss://a"),
    ],
)
def test_an_allowed_origin_that_is_not_a_canonical_browser_origin_is_refused(origin: str):
    message = error_of(document(f'[security]\nallowed_origins = ["{origin}"]\n'))
    assert "expected a list of SCHEME://HOST or SCHEME://HOST:PORT" in message
    assert message.endswith('for example, write allowed_origins = ["https://exchange.example.com"]')


@pytest.mark.parametrize("origin", ["https://exchange.example:8443", "http://exchange.example:443", "https://[::1]:80"])
def test_an_allowed_origin_may_have_a_port(origin: str):
    assert parse(document(f'[security]\nallowed_origins = ["{origin}"]\n')).security.allowed_origins == (origin,)


@pytest.mark.parametrize(
    ("settings", "is_open"),
    [
        ('trusted_proxies = ["127.0.0.1"]', True),
        ('allowed_origins = ["http://localhost", "https://game.example.edu"]', True),
        ('allowed_origins = ["http://localhost:3000", "http://[::1]", "http://[::1]:3000"]', False),
        ('trusted_proxies = ["127.0.0.1"]\nproxy_has_login = true', False),
    ],
)
def test_a_proxy_or_a_public_origin_opens_a_node_unless_the_proxy_has_a_login(settings, is_open):
    assert parse(document(f"[security]\n{settings}\n")).security.is_open_to_proxy == is_open
