"""Lists everything that needs an operator's attention.

This file gathers the facts; queries/attention.py judges them.
"""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Final

import msgspec
from starlette.requests import Request
from starlette.responses import Response

from raftbook.cluster.replication.network.messages import SigningQuestion
from raftbook.cluster.replication.storage.storage_space import low_disk_bytes
from raftbook.errors import BusyError, NoQuorumError, NotReadyError
from raftbook.formats.json.documents import OperatorNeed
from raftbook.queries.accounts import debt_needs
from raftbook.queries.attention import Condition, cluster_needs, need, node_needs
from raftbook.queries.caps import cap_needs
from raftbook.queries.listings import live_symbols
from raftbook.records.history.extent import Extent
from raftbook.records.history.lookups import FindExtent, FindRoom, Room
from raftbook.records.history.search.room import filling_of
from raftbook.serving.api.http.cluster import cluster_document
from raftbook.serving.api.http.endpoint import Handlers, Reading, read_endpoint
from raftbook.serving.api.http.market import needs_of_markets, with_needs_of_markets
from raftbook.serving.api.reading.query import Query, settle_read
from raftbook.serving.server.figures import ServerFigures
from raftbook.serving.server.formats.media_types import JSON
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.http_callers import caller_of
from raftbook.serving.service.node import Node
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.serving.service.reference_search import obstacle_to_payments

CONDITION_PATH: Final = "/condition"
"""A path that only peers request, through signed/relay.py. The answer is a Condition as a JSON object."""

_LATER_S: Final = 1.0
"""How much longer than the request's `wait_s` a node waits for a peer."""
_SCRAPE_WAIT_S: Final = 0.5
"""How long a metrics scrape waits for the history."""
_MARKETS_PER_S: Final = 100
"""Limits how many instruments per second, on average, are checked for alerts on behalf of metrics scrapes.

With many instruments, a full check therefore runs less often. A scrape between two checks reuses the last result.
"""


class NeedHandlers(Handlers):
    def __init__(self, service: NodeExchangeService, node_service: Node, server: Callable[[], ServerFigures]) -> None:
        super().__init__(service)
        self._node_service = node_service
        self._server = server
        self._of_markets: list[dict[str, str]] = []
        self._markets_due_at = float("-inf")

    @read_endpoint("/v1/needs", list[OperatorNeed], tag="Cluster")
    async def list_all_needs(self, request: Request, query: Query) -> Reading:
        """All that needs an operator: in the cluster, at each node, and in the markets. It is empty if all is well.

        A node answers without a majority too. It asks the other nodes about their disks, certificates and histories.
        A node that has not answered a second after `wait_s` is listed as `unchecked`.
        Only a key for all accounts sees `debts`.
        """
        await settle_read(self._service, query)
        caller, cluster = caller_of(request.scope), cluster_document(self._node_service, sees_all=False)
        reachable = [node["id"] for node in cluster["nodes"] if node["reachable"]]
        found = await asyncio.gather(*(self._needs_at(one, cluster, caller, query["wait_s"]) for one in reachable))
        caller.check_current()  # The key may have been revoked meanwhile.
        found.append([*cap_needs(self._reads.state, self._reads.log_time_now)])
        found.append([*debt_needs(self._reads.state)] if caller.sees_all else [])
        return with_needs_of_markets(self._service, [*cluster_needs(cluster, {}), *(one for of in found for one in of)])

    async def own_needs(self) -> list[dict[str, str]]:
        """Returns the operator's alerts for the metrics. It queries no peers, since each node is scraped separately."""
        reads, now = self._reads, self._node_service.clock()
        if now >= self._markets_due_at:
            self._markets_due_at = now + len(live_symbols(reads.state)) // _MARKETS_PER_S
            self._of_markets = await needs_of_markets(self._service, lambda: asyncio.sleep(0))
        condition, cluster = await self._condition(_SCRAPE_WAIT_S), cluster_document(self._node_service, sees_all=False)
        return [
            *cluster_needs(cluster, {}),
            *node_needs(condition, cluster, reads.log_time_now),
            *cap_needs(reads.state, reads.log_time_now),
            *debt_needs(reads.state),
            *self._of_markets,
        ]

    async def tell_condition(self, _: Request, query: Query) -> Response:
        return Response(msgspec.json.encode((await self._condition(query["wait_s"]))._asdict()), media_type=JSON)

    async def _needs_at(
        self, node_id: str, cluster: Mapping[str, Any], caller: Caller, wait_s: float
    ) -> list[dict[str, str]]:
        is_own = node_id == self._node_service.node_id
        condition = await (self._condition(wait_s) if is_own else self._ask(node_id, caller, wait_s))
        if condition is None:
            detail = f"{node_id} has not told about its disk, certificates and history; ask again, and read its log"
            return [need("unchecked", detail, node_id)]
        return list(node_needs(condition, cluster, self._reads.log_time_now))

    async def _ask(self, peer: str, caller: Caller, wait_s: float) -> Condition | None:
        """Fetches a peer's condition. Returns None if the peer does not answer, or refuses."""
        key_id = caller.record.key_id if caller.record else ""
        question = SigningQuestion(CONDITION_PATH, f"wait_s={wait_s:.3f}", caller.address[:64], key_id)
        try:
            answer = await self._node_service.peer_signatures.ask(peer, question, timeout_s=wait_s + _LATER_S)
            # Decode it as a plain dict, since a peer with a later release may send fields that we do not know.
            told = msgspec.json.decode(answer.body, type=dict[str, Any])
            return msgspec.convert([told.get(name) for name in Condition._fields], Condition)
        except NoQuorumError, BusyError, msgspec.DecodeError:
            return None

    async def _condition(self, wait_s: float) -> Condition:
        node_service, gaps, filling, fills_disk, payment_refusal = self._node_service, None, None, None, None
        if node_service.status().history_fault is None:
            # If the history is not ready, `gaps` stays None, which /v1/needs reports as unknown.
            obstacle = asyncio.create_task(obstacle_to_payments(node_service, wait_s))
            with suppress(NotReadyError, BusyError):
                extent = await self._reads.history.ask(FindExtent(), Extent, timeout_s=wait_s)
                filling, fills_disk = await self._history_filling(wait_s)
                # /v1/needs shows only the first gap. A second one only signals that there are more.
                gaps = [(gap.after + 1, gap.up_to) for gap in extent.gaps[:2]]
            payment_refusal = await obstacle
        status, tls = node_service.status(), node_service.tls
        reserve_bytes, prefers_trading = (
            node_service.config.limits.storage_reserve_bytes,
            node_service.config.history.prefer_trading,
        )
        keeps_only_copy = len(node_service.cluster.nodes.members) == 1 and not prefers_trading
        config = node_service.config
        is_pinned = config.cluster.id or config.cluster.require_data_dir or config.node(status.node_id).joins
        may_found = config.security.require_keys and len(config.nodes) > 1 and not is_pinned
        return Condition(
            node_id=status.node_id,
            is_ready=status.ready,
            missing_peers=[peer for peer in node_service.cluster.nodes.peers if peer not in status.connected_peers],
            free_bytes=None if status.storage_full else status.storage_free_bytes or None,
            reserve_bytes=reserve_bytes,
            certificate_expires_at=None if tls is None else tls.expires_at,
            ca_expires_at=None if tls is None else tls.ca_expires_at,
            history_fault=status.history_fault,
            history_gaps=gaps,
            history_filling=filling,
            history_fills_disk=fills_disk,
            failing_jobs=node_service.jobs.failing(),
            log_time_ahead_s=status.log_time_ahead_s,
            connections_used=self._server().connections_used,
            low_disk_bytes=low_disk_bytes(reserve_bytes) if keeps_only_copy else None,
            order_refusal=node_service.submissions.order_refusal or None,
            prefers_trading=prefers_trading,
            disk_advice=node_service.disk_advice or None,
            payment_refusal=payment_refusal,
            sync_s=node_service.cluster.sync_s,
            unset_cluster_id=node_service.cluster_id if may_found else None,
        )

    async def _history_filling(self, wait_s: float) -> tuple[str | None, bool]:
        """Returns how full the history is, if that needs an operator, and whether its disk is what limits it."""
        config, status = self._node_service.config, self._node_service.status()
        if not config.history.warn_when_filling:
            return None, False
        # A node without a disk reports no free space. A disk that is nearly full has an alert of its own.
        free_bytes = status.storage_free_bytes - low_disk_bytes(config.limits.storage_reserve_bytes)
        question = FindRoom(config.history.most_bytes, self._reads.log_time_now, free_bytes if free_bytes > 0 else None)
        room = await self._reads.history.ask(question, Room, timeout_s=wait_s)
        return filling_of(room, config.history.keep_days), room.max_bytes == room.size_bytes + free_bytes
