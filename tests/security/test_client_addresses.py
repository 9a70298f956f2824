"""Whose address a request comes from, and which addresses are counted as one client."""

import pytest

from raftbook.security.client_addresses import TrustedProxies, source_of


@pytest.mark.parametrize(
    ("address", "source"),
    [
        ("127.0.0.1", "127.0.0.1"),
        ("192.0.2.7", "192.0.2.7"),
        ("::ffff:10.0.0.7", "10.0.0.7"),
        ("2001:db8:1:2ff:3:4:5:6", "2001:db8:1:200::/56"),
        ("2001:db8:1:200::", "2001:db8:1:200::/56"),
        ("2001:db8:1:300::", "2001:db8:1:300::/56"),
        ("fe80::1%eth0", "fe80::/56"),
        ("::1", "::1"),
        ("unknown", "unknown"),
    ],
)
def test_ipv6_addresses_with_the_same_56_bit_prefix_count_as_one_client(address: str, source: str):
    assert source_of(address) == source


PROXIES = TrustedProxies(["127.0.0.1", "10.0.0.0/8", "2001:db8:ffff::/48"])


@pytest.mark.parametrize(
    ("peer", "forwarded_for", "client"),
    [
        ("127.0.0.1", "", "127.0.0.1"),
        ("127.0.0.1", "203.0.113.9", "203.0.113.9"),
        ("127.0.0.1", "198.51.100.1, 203.0.113.9", "203.0.113.9"),  # The client made up what stands before it.
        ("127.0.0.1", "198.51.100.1, 203.0.113.9, 10.0.0.2,10.0.0.1", "203.0.113.9"),
        ("127.0.0.1", "10.0.0.3, 10.0.0.2", "10.0.0.3"),  # A client beside the proxies.
        ("2001:db8:ffff::1", "2001:db8:1::9", "2001:db8:1::9"),
        ("2001:DB8:FFFF:0::1", "2001:db8:1::9, 2001:db8:ffff:7::2", "2001:db8:1::9"),
        ("::ffff:10.0.0.1", "::ffff:203.0.113.9", "203.0.113.9"),
        ("10.0.0.1", "203.0.113.9:5000", "203.0.113.9"),
        ("10.0.0.1", "[2001:db8:1::9]:5000", "2001:db8:1::9"),
        ("10.0.0.1", "203.0.113.9, unknown", "10.0.0.1"),
        ("10.0.0.1", "203.0.113.9, rubbish, 10.0.0.2", "10.0.0.2"),
        ("203.0.113.9", "198.51.100.1", "203.0.113.9"),  # Nobody trusts it.
        ("::1", "198.51.100.1", "::1"),
        ("a socket", "198.51.100.1", "a socket"),
    ],
)
def test_the_client_address_is_the_last_one_reported_by_a_trusted_proxy(peer: str, forwarded_for: str, client: str):
    assert PROXIES.client_of(peer, forwarded_for) == client


def test_no_proxy_is_trusted_by_default():
    assert not TrustedProxies([])
    assert TrustedProxies([]).client_of("127.0.0.1", "203.0.113.9") == "127.0.0.1"
