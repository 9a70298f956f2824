"""Finds a client's address, even behind a reverse proxy, and decides which addresses count as one client.

A reverse proxy connects in place of its clients, and appends each client's address to the header X-Forwarded-For:

    client 203.0.113.9 ──▶ proxy 10.0.0.1 ──▶ proxy 10.0.0.2 ──▶ node        X-Forwarded-For: 203.0.113.9, 10.0.0.1

Anybody can send such a header, so an entry counts only if a trusted proxy from the configuration has written it.
"""

import ipaddress
from collections.abc import Iterable
from functools import lru_cache
from typing import Final

type _Ip = ipaddress.IPv4Address | ipaddress.IPv6Address

IPV6_SITE_BITS: Final = 56
"""The length of the prefix that a provider assigns to one site (RIPE-690). The site can use every address in it."""


def is_loopback(host: str) -> bool:
    """Whether only this machine can reach `host`. Of all names, only localhost counts."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


@lru_cache(maxsize=4096)
def source_of(address: str) -> str:
    """The name under which requests are counted: an IPv4 address, or the network of an IPv6 site.

    Cached, since each request needs it several times.
    """
    ip = _ip_of(address)
    if ip is None:
        return address
    if ip.version == 4 or ip.is_loopback:
        return str(ip)
    return str(ipaddress.ip_network((ip, IPV6_SITE_BITS), strict=False))


class TrustedProxies:
    """The set of trusted reverse proxies. `networks` are IP addresses and networks."""

    def __init__(self, networks: Iterable[str]) -> None:
        self._networks = tuple(ipaddress.ip_network(network) for network in networks)

    def __bool__(self) -> bool:
        return bool(self._networks)

    def __contains__(self, address: object) -> bool:
        ip = _ip_of(str(address)) if self else None
        return ip is not None and any(ip in network for network in self._networks)

    def may_check(self, address: str) -> bool:
        """Whether a proxy's health check is accepted from this address. With no proxies configured, any address is."""
        return not self or address in self

    def client_of(self, peer: str, forwarded_for: str) -> str:
        """Returns the client's address. `peer` is the connected address, and `forwarded_for` is X-Forwarded-For.

        It reads the header from right to left, skipping trusted proxies. It stops at an entry that is not an address.
        """
        client = _ip_of(peer)
        for entry in reversed(forwarded_for.split(",")):
            if client is None or not any(client in network for network in self._networks):
                break
            before = _ip_of(_without_port(entry.strip()))
            if before is None:
                break
            client = before
        return peer if client is None else str(client)


def _ip_of(address: str) -> _Ip | None:
    """Parses an IP address, or returns None. An IPv4-mapped IPv6 address (::ffff:10.0.0.7) becomes IPv4."""
    try:
        ip = ipaddress.ip_address(address.partition("%")[0])
    except ValueError:
        return None
    return (ip.ipv4_mapped or ip) if isinstance(ip, ipaddress.IPv6Address) else ip


def _without_port(entry: str) -> str:
    """Strips the port that some proxies add, as in 203.0.113.9:5000 or [2001:db8::7]:5000."""
    if entry.startswith("["):
        return entry[1:].partition("]")[0]
    return entry.partition(":")[0] if entry.count(":") == 1 else entry
