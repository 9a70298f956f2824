"""Finds a node whose host name means a loopback address on its own machine.

Debian's installer writes `127.0.1.1 HOSTNAME` into /etc/hosts. A node that listens on that name is out of reach.
"""

from __future__ import annotations

import socket

from raftbook.cluster.config.cluster import Config, is_loopback
from raftbook.errors import ConfigError


def check_own_names(config: Config, node_id: str, setting: str) -> str | None:
    """Returns a warning if other machines cannot reach the node. `setting` says how to give it a `listen_host`.

    Raises ConfigError if its peers are on other machines, and cannot reach it. It may wait for DNS.
    """
    node = config.node(node_id)
    if node.listen_host is not None:
        return None
    for host in (node.peer.host, *node.client_hosts):
        if not is_loopback(host) and is_loopback(address := _address_of(host) or ""):
            fault = (
                f"{host} means the loopback address {address} on this machine, so no other machine can reach "
                f"{node_id}; correct that name in /etc/hosts, or listen on all addresses with {setting}"
            )
            peers = (_address_of(other.peer.host) for other in config.nodes if other is not node)
            if host == node.peer.host and any(peer is not None and not is_loopback(peer) for peer in peers):
                raise ConfigError(fault)
            return fault
    return None


def _address_of(host: str) -> str | None:
    """The address to which a node binds for this host. None if the name is unknown."""
    try:
        return host if ":" in host else socket.gethostbyname(host)
    except OSError:
        return None
