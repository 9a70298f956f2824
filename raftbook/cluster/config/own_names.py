"""Detects a node that announces a network address, but listens on a loopback address.

Debian's installer writes `127.0.1.1 HOSTNAME` into /etc/hosts. A node that listens on that name cannot be reached from
other machines. It may still work, since it also dials its peers. So this is a warning, not an error.
"""

import os

from raftbook.basics.listening import addresses_to_listen_on
from raftbook.cluster.config.cluster import NodeConfig
from raftbook.security.client_addresses import is_loopback


def loopback_warning(node: NodeConfig, setting: str) -> str | None:
    """Returns a warning if the node announces a host for other machines, but listens on loopback. It may wait for DNS.

    `setting` says how to let the node listen on all addresses.
    """
    for host in (node.peer.host, *node.client_hosts):
        if is_loopback(host):
            continue
        if node.listen_host is not None:
            if is_loopback(node.listen_host):
                return (
                    f"{node.id} announces {host}, but listens on the loopback address {node.listen_host}, so no other "
                    "machine can reach it; unless this machine forwards its ports, listen on all addresses with "
                    f"{setting}"
                )
        elif is_loopback(address := _address_of(host) or ""):
            return (
                f"{host} means the loopback address {address} on this machine, so no other machine can reach "
                f"{node.id}; correct that name in /etc/hosts, or listen on all addresses with {setting}"
            )
    if os.environ.get("RAFTBOOK_IN_CONTAINER") and is_loopback(node.listen_host or node.api.host):
        return (
            f"a container's published ports do not reach its loopback address; to try {node.id}, use `docker run "
            "--network host`. For a venue with keys, see deploy/README.md"
        )
    return None


def _address_of(host: str) -> str | None:
    """The address to which a node binds for this host. None if the name is unknown."""
    try:
        _, address = addresses_to_listen_on(host)[0]
        return str(address[0])
    except OSError:
        return None
