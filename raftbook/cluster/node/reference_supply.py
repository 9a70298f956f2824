"""Asks the peers' indexes of references, answers their queries, and fills this node's holes from them."""

import asyncio
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, Protocol

import msgspec
from structlog import get_logger

from raftbook.basics.tasks import lasting
from raftbook.cluster.node.peer_requests import PeerRequests
from raftbook.cluster.replication.network.messages import ReferencesReply, ReferencesRequest
from raftbook.errors import NotReadyError
from raftbook.queries.references import last_paid_at, waived_index_of
from raftbook.records.history.extent import Span
from raftbook.records.history.lookups import (
    ConfirmReferences,
    ExportReferences,
    FindCoverage,
    FindReferences,
    ImportReferences,
    Query,
    ReferencePage,
    WaiveHoles,
)
from raftbook.records.history.references.coverage import Coverage
from raftbook.state_machine import StateMachine

_log = get_logger()

type PeerQuery = FindReferences | FindCoverage | ExportReferences | WaiveHoles

_REVIEW_S: Final = 1.0
_COVERAGE_S: Final = 2.0
_PAGE_S: Final = 30.0
"""The time limit for a page of an index. Before the first one, its node writes the references that wait in memory."""
_MOST_BYTES: Final = 4 << 20
"""The size limit of a query or an answer between peers. A larger one fails."""
_MOST_AT_ONCE: Final = 1_024
"""The limit on the peers' queries that are being answered. Further ones are refused."""
_decode_query: Final = msgspec.msgpack.Decoder(PeerQuery).decode


class History(Protocol):
    async def ask[AnswerT](self, query: Query, kind: type[AnswerT], /, *, timeout_s: float) -> AnswerT: ...


@dataclass(eq=False)
class ReferenceSupply:
    """Use it only on the node's event loop."""

    _history: Callable[[], History]
    _state: Callable[[], StateMachine]
    now: Callable[[], int]
    """The time by which a reference is young. It is the agreed clock: one wrong reading moves log time for good."""
    peers: Callable[[], Collection[str]] = tuple
    """The other members of the cluster."""
    _requests: PeerRequests = field(default_factory=PeerRequests)
    _is_ready: Callable[[], bool] = lambda: True
    is_failing: bool = False
    """Whether a peer had to answer the last search. The next one then asks the peers at once."""
    _answering: set[asyncio.Task[None]] = field(default_factory=set)
    _settling: asyncio.Task[None] | None = None
    was_whole: bool = False
    """Whether the index is unsettled, but lacked nothing that payments need when it was last asked."""

    def stop(self) -> None:
        for task in (*self._answering, *filter(None, [self._settling])):
            task.cancel()

    # Queries between nodes.

    async def ask[AnswerT](self, peer: str | None, query: PeerQuery, kind: type[AnswerT], timeout_s: float) -> AnswerT:
        """Asks the index of a peer, or this node's own if `peer` is None. Raises NotReadyError."""
        if peer is None:
            return await self._history().ask(query, kind, timeout_s=timeout_s)
        timeout_ms, encoded = round(1_000 * timeout_s), msgspec.msgpack.encode(query)
        if len(encoded) <= _MOST_BYTES:
            with suppress(ConnectionError, TimeoutError, msgspec.DecodeError):
                reply = await self._requests.ask(
                    peer, lambda number: ReferencesRequest(number, timeout_ms, encoded), ReferencesReply, timeout_s
                )
                return msgspec.msgpack.decode(reply.answer or b"", type=kind)
        raise NotReadyError(f"the history of {peer} does not answer")

    def requested(self, peer: str, request: ReferencesRequest) -> None:
        if len(self._answering) >= _MOST_AT_ONCE:
            self._requests.send(peer, ReferencesReply(request.request_id, None))
            return
        task = lasting(self._reply(peer, request), "references for a peer")
        self._answering.add(task)
        task.add_done_callback(self._answering.discard)

    async def _reply(self, peer: str, request: ReferencesRequest) -> None:
        answer = b""
        with suppress(NotReadyError, msgspec.DecodeError):
            query, timeout_s = _decode_query(request.query), min(_PAGE_S, request.timeout_ms / 1_000)
            answer = bytes(await self._history().ask(query, msgspec.Raw, timeout_s=timeout_s))
        fits = 0 < len(answer) <= _MOST_BYTES
        self._requests.send(peer, ReferencesReply(request.request_id, answer if fits else None))

    # What an index lacks.

    async def coverage(self, peer: str | None, timeout_s: float) -> Coverage:
        """What the index of a peer, or this node's own, has of the log so far. Raises NotReadyError."""
        state = self._state()
        index, paid_at = state.index, last_paid_at(state)
        return (await self.ask(peer, FindCoverage(index), Coverage, timeout_s)).dated(index, paid_at)

    async def missing(self, peer: str | None, timeout_s: float) -> tuple[Span, ...]:
        """The log indexes whose payments a peer, or this node, should know and does not. Raises NotReadyError."""
        return (await self.coverage(peer, timeout_s)).missing(self.now(), waived_index_of(self._state()))

    # Filling the holes of this node's index.

    def review(self, *, is_unsettled: bool) -> None:
        """Looks after the index every second, for as long as it `is_unsettled`. Call it periodically."""
        if is_unsettled and (self._settling is None or self._settling.done()):
            self._settling = lasting(self._settle(), "references")
        self.was_whole &= is_unsettled

    async def _settle(self) -> None:
        state = self._state()
        log = state.index, self._is_ready(), {**state.watermarks}, last_paid_at(state), self.now()
        with suppress(NotReadyError):
            own = await self._history().ask(ConfirmReferences(*log), Coverage, timeout_s=_COVERAGE_S)
            self.was_whole = not own.missing(self.now(), waived_index_of(state))
            if own.lost(self.now()) and await self._fill(own):
                return
        await asyncio.sleep(_REVIEW_S)

    async def _fill(self, own: Coverage) -> bool:
        """Merges the index of the first peer that has something to add. Returns whether there was one."""

        async def helps(peer: str) -> str | None:
            with suppress(NotReadyError):
                theirs = await self.coverage(peer, _COVERAGE_S)
                if own.gains_from(theirs, self.now(), waived_index_of(self._state())):
                    return peer
            return None

        for peer in await asyncio.gather(*map(helps, self.peers())):
            with suppress(NotReadyError):
                if peer is not None and await self._copy_from(peer):
                    _log.info("the node has got references of payments from a peer", peer=peer)
                    return True
        return False

    async def _copy_from(self, peer: str) -> bool:
        first, index = 0, self._state().index
        while True:
            page = await self.ask(peer, ExportReferences(index, first), ReferencePage, _PAGE_S)
            is_taken = await self._history().ask(ImportReferences(page), bool, timeout_s=_PAGE_S)
            if not (is_taken and (first := page.following)):
                return is_taken
