"""GET /v1/stream of the gateway: subscriptions and order entry, each passed on to the shard that they concern.

A subscription is a feed of raftbook.client, which continues at another node of the shard when it loses its own. Order
entry is a session of raftbook.client for each connection and shard. Sequences count in each symbol, so `from_sequence`
means here what it means at a node. The messages `stale` and `fresh` name their symbol: other shards go on.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import AsyncExitStack
from functools import partial
from typing import Any, Literal, cast

from starlette.websockets import WebSocket

from raftbook.client import Feed, Session
from raftbook.config.cluster import LimitsConfig
from raftbook.desk.entry import unexpected
from raftbook.desk.feeds.outlet import FrameSocket
from raftbook.doors.v1.reading.body import json_from_cbor
from raftbook.doors.v1.reading.query import SUBMISSION_WAIT_S, malformed
from raftbook.doors.v1.stream.requests import Request, command_fields, shown_request_id
from raftbook.doors.v1.stream.session import StreamServer, StreamSession
from raftbook.errors import OutcomeUnknownError, ProblemError, RaftbookError
from raftbook.feed import AccountBalances, AccountOrders, Channel
from raftbook.json_format import Json, command_to_json, fields_from_json
from raftbook.server.formats.frames import Encoding
from raftbook.server.formats.problems import problem_json
from raftbook.sharding.shard_map import OrderName, Outcome, Routed, join
from raftbook.sharding.shards import Shards, problem_from
from raftbook.vocabulary.commands import CancelAll

Place = tuple[str, ...]
"""Of a subscription: its channel, and what it is of."""


class ShardStream(StreamServer):
    def __init__(self, shards: Shards, limits: LimitsConfig) -> None:
        self._begin = partial(_Session, shards, limits)

    async def serve(self, websocket: WebSocket) -> None:
        await self._converse(websocket, self._begin)


class _Session(StreamSession):
    def __init__(self, shards: Shards, limits: LimitsConfig, socket: FrameSocket) -> None:
        super().__init__(socket, limits)
        self._shards = shards
        self._sessions: dict[str, Session] = {}
        self._open = AsyncExitStack()
        self._waiting = 0
        self._new_orders: dict[OrderName, str] = {}
        """Those without an answer, so that no shard can be asked for them."""
        self._feeds: dict[Place, tuple[Feed, asyncio.Task[None]]] = {}
        self._stale_symbols: set[str] = set()
        """Those of which the client was told so."""

    async def _close(self) -> None:
        for place in list(self._feeds):
            await self._stop(place)
        await self._open.aclose()

    def _authenticate(self, _: Mapping[str, object]) -> Json:
        raise ProblemError(400, "no_keys", "the gateway requires no keys; continue without `authenticate`")

    def _check_authenticated(self) -> None:
        """Whoever reaches the gateway may use it."""

    # ---------------------------------------------------------------- order entry

    @property
    def _outstanding(self) -> int:
        return self._waiting

    async def _submit(self, request: Request) -> None:
        fields, wait_s = command_fields(request)
        if request.encoding is Encoding.CBOR:
            fields = {**fields_from_json(json_from_cbor(fields))}
        routed = await self._shards.placed(self._shards.map.route({**fields, "op": request.op}), self._new_orders)
        sessions = [await self._session(shard) for shard in routed.shards]
        # A client that asks for "pending" gets its answer as soon as there is one, at the latest when others do.
        answers = [session.send(routed.document, wait_s=wait_s or SUBMISSION_WAIT_S) for session in sessions]
        self._waiting += 1
        if routed.is_new and routed.order is not None:
            self._new_orders[routed.order] = routed.shards[0]
        answer = answers[0] if len(answers) == 1 else asyncio.gather(*answers, return_exceptions=True)
        answer.add_done_callback(partial(self._tell, request, routed))

    async def _session(self, shard: str) -> Session:
        """The session with that shard. Opens one if there is none, or if it has ended."""
        session = self._sessions.get(shard)
        if session is None or session.has_ended:
            opening = self._shards.upstreams[shard].client.session(
                max_outstanding=self._limits.max_outstanding_per_connection
            )
            try:
                session = self._sessions[shard] = await self._open.enter_async_context(opening)
            except RaftbookError as error:
                raise problem_from(shard, error) from error
        return session

    def _tell(self, request: Request, routed: Routed, answer: asyncio.Future[Any]) -> None:
        """Answers with the result of the command in each of its shards."""
        self._waiting -= 1
        if routed.order is not None:
            self._new_orders.pop(routed.order, None)
        if answer.cancelled():
            return
        results = answer.result() if len(routed.shards) > 1 else [answer.exception() or answer.result()]
        outcomes: dict[str, Outcome] = {}
        for shard, result in zip(routed.shards, results, strict=True):
            if isinstance(result, OutcomeUnknownError):
                outcomes[shard] = result
            elif isinstance(result, RaftbookError):
                outcomes[shard] = problem_from(shard, result)
            elif isinstance(result, BaseException):
                outcomes[shard] = unexpected(result)
            else:
                self._shards.upstreams[shard].told(result)
                outcomes[shard] = [result]
        told: Json
        try:
            (report,) = join([routed], outcomes)
            told = {"report": report}
        except RaftbookError as error:
            told = {"error": problem_json(problem_from(routed.shards[0], error))}
        self._say_soon({"request_id": shown_request_id(request.request_id), **told}, request.encoding)

    def _check_submit(self, _: CancelAll) -> None:
        """As above."""

    async def _cancel_all(self, command: CancelAll) -> None:
        (report,) = await self._shards.submit([command_to_json(command)], SUBMISSION_WAIT_S)
        if report["status"] != "accepted":
            raise OutcomeUnknownError(str(report.get("detail", "a shard has not answered yet")))

    # ---------------------------------------------------------------- subscriptions

    async def _subscribe(
        self, request: Request, channel: Channel, from_sequence: int | None, interval_s: float
    ) -> None:
        if isinstance(channel, AccountBalances):
            detail = "each shard has balances of its own; subscribe at a node of the shard, or read GET /v1/balances"
            raise ProblemError(403, "not_across_shards", detail)
        place, symbol = channel.key, channel.symbol
        if symbol is None:
            malformed("symbol", "missing; each shard reports its own orders and counts its own log; name an instrument")
        upstream = self._shards.upstreams[self._shards.map.shard_of(symbol)]
        if place not in self._feeds:
            self._check_room(len(self._feeds))
        await self._stop(place)
        if isinstance(channel, AccountOrders):
            feed = upstream.client.own_orders(channel.account, symbol=symbol, from_sequence=from_sequence)
        else:
            feed = upstream.client.feed(
                cast("Literal['book', 'l3', 'trades']", channel.names()["channel"]),
                symbol,
                from_sequence=from_sequence,
                interval_ms=round(1000 * interval_s) or None,
            )
        feed.notify_staleness(partial(self._tell_staleness, symbol))
        self._feeds[place] = feed, asyncio.create_task(self._follow(request, place, upstream.name, feed), name="feed")

    async def _follow(self, request: Request, place: Place, shard: str, feed: Feed) -> None:
        try:
            async for message in feed:
                if self._stale_symbols:
                    self._tell_staleness(place[-1])
                self._say_soon({**message}, request.encoding)
        except Exception as error:  # noqa: BLE001 (told by `_refuse`)
            del self._feeds[place]
            problem = problem_from(shard, error) if isinstance(error, RaftbookError) else error
            self._refuse(problem, request)

    def _tell_staleness(self, symbol: str) -> None:
        """Tells the client when a feed of the symbol goes stale, and when all are fresh again."""
        stale_since = [
            feed.stale_since
            for place, (feed, _) in self._feeds.items()
            if place[-1] == symbol and feed.stale_since is not None
        ]
        if bool(stale_since) == (symbol in self._stale_symbols):
            return
        if stale_since:
            self._stale_symbols.add(symbol)
            self._connection.say({"type": "stale", "since": min(stale_since), "symbol": symbol})
        else:
            self._stale_symbols.discard(symbol)
            self._connection.say({"type": "fresh", "symbol": symbol})

    async def _unsubscribe(self, channel: Channel) -> int | None:
        feed = await self._stop(channel.key)
        return None if feed is None else feed.position

    async def _stop(self, place: Place) -> Feed | None:
        """Ends the subscription. Returns its feed, if there was one."""
        if place not in self._feeds:
            return None
        feed, task = self._feeds.pop(place)
        task.cancel()
        await feed.aclose()
        return feed

    def _say_soon(self, message: Json, encoding: Encoding) -> None:
        """Writes the message at the end of this turn of the loop, together with others."""
        if self._connection.queue(encoding.frame(message)):
            asyncio.get_running_loop().call_soon(self._connection.flush)
