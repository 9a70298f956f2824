"""The links between the nodes of a local cluster. They run through proxies, so cutting them needs no root."""

import itertools
from collections.abc import Callable, Sequence

from raftbook.basics.listening import free_ports
from raftbook.cluster.config.cluster import NodeConfig
from raftbook.extras.local_cluster import peer_routes
from raftbook.extras.local_cluster.tcp_proxy import TcpProxy


class PeerNetwork:
    """A proxy for each link between nodes. Each node must get `environment(id)` and call `peer_routes.install`."""

    def __init__(self, nodes: Sequence[NodeConfig], new_proxy: Callable[..., TcpProxy] = TcpProxy) -> None:
        self.proxies: dict[tuple[str, str], TcpProxy] = {}
        """Maps (connecting node's id, target node's id) to that link's proxy."""
        pairs = list(itertools.permutations(nodes, 2))
        addresses = (one for node in nodes for one in (node.peer_address, node.api_address, node.fix_address) if one)
        taken = {int(address.rpartition(":")[2]) for address in addresses}
        for (source, target), port in zip(pairs, free_ports(len(pairs), besides=taken), strict=True):
            proxy = new_proxy(listen_port=port, target_port=target.peer.port)
            proxy.start()
            self.proxies[source.id, target.id] = proxy

    def environment(self, node_id: str) -> dict[str, str]:
        own = (proxy for (source, _), proxy in self.proxies.items() if source == node_id)
        return peer_routes.environment_for({proxy.target_port: proxy.listen_port for proxy in own})

    def cut(self, node_id: str) -> None:
        """Stops all bytes between this node and the others, like a pulled cable. Clients still reach it."""
        links = [proxy for pair, proxy in self.proxies.items() if node_id in pair]
        assert links, f"{node_id} has no links in this network"
        for proxy in links:
            proxy.cut()

    def heal(self) -> None:
        for proxy in self.proxies.values():
            proxy.heal()

    def close(self) -> None:
        while self.proxies:
            self.proxies.popitem()[1].stop()
