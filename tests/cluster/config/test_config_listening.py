"""Where a node listens, if that is not the address that it announces."""

import errno
import socket

import pytest

from raftbook.basics.listening import ListenAddress
from raftbook.cluster.config.own_names import loopback_warning
from tests.support.config_texts import MINIMAL, error_of, parse

pytestmark = pytest.mark.quick

SECURITY = """
[security]
ca_file = "ca.pem"
certificate_file = "{id}.pem"
key_file = "{id}.key"
require_keys = true
"""


def test_a_non_loopback_listen_host_requires_tls_and_api_keys_and_enables_rate_limits():
    text = f'{MINIMAL}listen_host = "0.0.0.0"\n'
    assert "listen_host: '0.0.0.0' is not a loopback address" in error_of(text)
    assert parse(text + SECURITY).key_requests_per_s > 0
    assert parse(f'{MINIMAL}listen_host = "127.0.0.2"\n').key_requests_per_s == 0


@pytest.mark.parametrize("host", ["", "n1.example.com", "10.0.0.1:7101", "224.0.0.1", "::1%eth0"])
def test_a_listen_host_that_is_not_a_valid_machine_ip_address_is_refused(host):
    assert "is not an IP address of a machine" in error_of(f'{MINIMAL}listen_host = "{host}"\n{SECURITY}')


def test_two_listeners_on_one_host_cannot_share_a_port():
    text = MINIMAL.replace("127.0.0.1:8101", "127.0.0.2:7101")
    parse(text)
    assert "have the same port" in error_of(f'{text}listen_host = "127.0.0.1"\n')


def test_listen_host_is_bound_instead_of_the_announced_address():
    announced, foreign = ("127.0.0.2", 0), OSError(errno.EADDRNOTAVAIL, "not available")
    with ListenAddress.for_peers("n1", announced, "127.0.0.1").bind() as listener:
        assert listener.getsockname()[0] == "127.0.0.1"
    assert "through NAT, set listen_host of node n1" in str(ListenAddress.for_peers("n1", announced).failure(foreign))
    wrong = str(ListenAddress.for_peers("n1", announced, "127.0.0.3").failure(foreign))
    assert wrong.endswith("on 127.0.0.3:0: not available. Set listen_host of node n1 to an address of this machine")


def test_a_node_warns_if_peers_cannot_reach_its_listen_address(monkeypatch):
    def warning(host: str, address: str, more: str = "") -> str | None:
        found = {"one": [(socket.AF_INET, (address, 0))]}
        monkeypatch.setattr("raftbook.cluster.config.own_names.addresses_to_listen_on", found.__getitem__)
        other = '[[nodes]]\nid = "n2"\npeer_address = "two:7101"\napi_address = "two:8101"\n'
        config = parse(MINIMAL.replace("127.0.0.1", host) + more + other + SECURITY)
        return loopback_warning(config.node("n1"), "a setting")

    assert warning("one", "127.0.1.1").startswith("one means the loopback address 127.0.1.1 on this machine")
    assert warning("one", "10.0.0.1") is None
    assert warning("one", "127.0.1.1", 'listen_host = "0.0.0.0"\n') is None
    on_loopback = 'listen_host = "127.0.0.1"\n'
    assert "announces one, but listens on the loopback address 127.0.0.1" in warning("one", "10.0.0.1", on_loopback)
    assert warning("127.0.0.2", "", on_loopback) is None


@pytest.mark.parametrize(
    ("name", "hosts", "bound"),
    [
        pytest.param("six.test", ["::1"], "::1", marks=pytest.mark.system),
        ("both.test", ["::1", "127.0.0.1"], "127.0.0.1"),
    ],
)
def test_resolving_a_listen_host_name_prefers_ipv4(monkeypatch, name, hosts, bound):
    answers = [[socket.getaddrinfo(host, 0)[0] for host in hosts]]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: answers.pop())
    for _ in range(2):
        with ListenAddress.for_fix("n1", (name, 0)).bind() as listener:
            assert listener.getsockname()[0] == bound
