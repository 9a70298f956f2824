"""Keeps a client's list of nodes current, and spreads a crowd of clients over them."""

import asyncio
import random
from functools import partial
from typing import Final

from raftbook.client.policy.loops import PerLoop
from raftbook.client.policy.nodes import Nodes, urls_of_members
from raftbook.client.policy.slots import LaterRequest
from raftbook.client.transport.health import leave_throttling_proxy
from raftbook.client.transport.http import HttpExchange
from raftbook.client.values.answers import Answer
from raftbook.security.signing import MEMBERS_HEADER

LEARN_AGAIN_S: Final = (10.0, 30.0)
"""The range of the random delay before a client in a crowd, or one whose stream has reconnected, asks for the nodes."""
_TIMEOUT_S: Final = 5.0


class Membership:
    """Changes `nodes` in the background: when the cluster's members change, and when a proxy answers 429."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._seed = random.SystemRandom().random()
        self._version: str | None = None
        """The version of the cluster's members that the client has learnt."""
        self._leaving, self._asking = PerLoop(LaterRequest), PerLoop(LaterRequest)

    async def close(self) -> None:
        try:
            await self._asking.close(LaterRequest.close)
        finally:
            await self._leaving.close(LaterRequest.close)

    def shuffled(self, urls: list[str]) -> list[str]:
        """Returns `urls` in this client's own order, so that the clients of a failed node spread over the others."""
        return random.Random(self._seed).sample(urls, len(urls))  # noqa: S311 (no secret)

    def learn(self, http: HttpExchange, nodes: Nodes, cluster: Answer) -> None:
        """Updates `nodes`, which may be those of `client.at(url)`, from an answer to GET /v1/cluster."""
        nodes.learn(self.shuffled(urls := urls_of_members(cluster)))
        if not nodes.is_fixed:
            http.hidden.learn(nodes.given, urls)
            self._version = cluster.headers.get(MEMBERS_HEADER, "")

    def throttled(self, http: HttpExchange) -> None:
        self._leaving.get().plan(0.0, partial(leave_throttling_proxy, http, self._nodes))

    def heard_members(self, http: HttpExchange, url: str, version: str) -> None:
        if self._version not in (None, version):
            self._asking.get().plan(0.0, partial(self._ask, http, url))

    async def _ask(self, http: HttpExchange, url: str) -> None:
        """Asks the node at `url` for its members, unless it is only a feed address. A crowd spreads these requests."""
        await asyncio.sleep(random.SystemRandom().uniform(*LEARN_AGAIN_S) if url in http.crowded else 0)
        if url in self._nodes.round():
            self.learn(http, self._nodes, await http.request(url, "GET", "/v1/cluster", {}, timeout_s=_TIMEOUT_S))
