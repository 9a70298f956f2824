"""Forwards the commands and subscriptions of a gateway's client connections to the right shards.

It uses raftbook.client: one order session per connection and shard, and one feed per subscription, which fails over
between the shard's nodes. Sequence numbers are per symbol, so they mean the same here as at a node. The gateway has no
API keys: whoever can reach it may use it.
"""

import asyncio
from collections.abc import Mapping
from functools import partial
from typing import Any, Literal, cast

from raftbook.basics.jobs import Jobs
from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.errors import OutcomeUnknownError, ProblemError, RaftbookError
from raftbook.extras.shards.shard_map import OrderName, Routed, join
from raftbook.extras.shards.shards import Shards, problem_from
from raftbook.records.feed import AccountBalances, AccountOrders, AccountPositions, Channel, TapeChannel
from raftbook.serving.forwarding.channel import ForwardingChannel
from raftbook.serving.forwarding.upstream import ReportsOrError
from raftbook.serving.server.formats.problems import malformed, stamp_refused, unexpected
from raftbook.serving.service.caller import Caller, Rules
from raftbook.serving.service.exchange_service import (
    Client,
    CommandChannel,
    ExchangeService,
    SubscriptionId,
    SubscriptionOptions,
)
from raftbook.serving.service.request import CommandRequest


class ShardService(ExchangeService):
    def __init__(self, shards: Shards, limits: LimitsConfig, rules: Rules, jobs: Jobs | None = None) -> None:
        super().__init__(limits, rules, None, jobs)
        self.shards = shards

    def open_channel(self, caller: Caller, client: Client) -> CommandChannel:
        """Starts a connection. The gateway does not rate-limit its messages; the shards do that."""
        return ShardChannel(self, Caller(Rules(), caller.address), client)


class ShardChannel(ForwardingChannel):
    SILENCE = "a shard", "shard_unreachable"

    def __init__(self, service: ShardService, caller: Caller, client: Client) -> None:
        super().__init__(service, caller, client, service.shards)
        self._shards = service.shards
        self._new_orders: dict[OrderName, str] = {}
        """Maps each unanswered new order to its shard, to route a cancel that comes before the shard has the order."""
        self._stale_symbols: set[str] = set()

    def _command_of(self, fields: Mapping[str, object]) -> Routed:
        return self._shards.map.route(fields)

    async def _send(self, request: CommandRequest, came_ns: int) -> None:
        if request.stamp is not None:
            raise stamp_refused()
        self._check_wait(came_ns)
        routed = await self._shards.placed(request.command, self._new_orders)
        upstreams = [self._shards.upstreams[shard] for shard in routed.shards]
        answers = await self._send_to(upstreams, routed.document, request, came_ns)
        self._new_orders |= dict.fromkeys(routed.new_orders, routed.shards[0])
        answer = answers[0] if len(answers) == 1 else asyncio.gather(*answers, return_exceptions=True)
        answer.add_done_callback(partial(self._tell, request, routed))

    def _tell(self, request: CommandRequest, routed: Routed, answer: asyncio.Future[Any]) -> None:
        """Merges the results from the command's shards, and answers the client."""
        for order in routed.new_orders:
            self._new_orders.pop(order, None)
        if answer.cancelled():
            return  # The client is gone.
        results = answer.result() if len(routed.shards) > 1 else [answer.exception() or answer.result()]
        outcomes: dict[str, ReportsOrError] = {}
        for shard, result in zip(routed.shards, results, strict=True):
            if isinstance(result, RaftbookError):
                problem = self._shards.upstreams[shard].failed(result, "session")
                outcomes[shard] = result if isinstance(result, OutcomeUnknownError) else problem
            elif isinstance(result, BaseException):
                outcomes[shard] = unexpected(result)
            else:
                self._shards.upstreams[shard].told(result)
                outcomes[shard] = [result]
        try:
            (request.report,) = join([routed], outcomes)
        except RaftbookError as error:
            request.problem = problem_from(routed.shards[0], error)
        self._answer_soon(request)

    def place_of(self, channel: Channel) -> SubscriptionId:
        return channel.key

    def _subscribe(self, place: SubscriptionId, channel: Channel, options: SubscriptionOptions) -> None:
        if isinstance(channel, AccountBalances | AccountPositions):
            name = channel.names()["channel"]
            detail = f"each shard has {name} of its own; subscribe at a node of the shard, or read GET /v1/{name}"
            raise ProblemError(403, "not_across_shards", detail)
        if isinstance(channel, TapeChannel):
            raise ProblemError(
                403, "not_across_shards", "each shard has a tape of its own; subscribe at one of its nodes"
            )
        symbol = channel.symbol
        if symbol is None:
            malformed("symbol", "missing; each shard reports its own orders and counts its own log; name an instrument")
        upstream = self._shards.upstreams[self._shards.map.shard_of(symbol)]
        self.unsubscribe(place)
        if isinstance(channel, AccountOrders):
            feed = upstream.client.own_orders(channel.account, symbol=symbol, from_sequence=options.after)
        else:
            feed = upstream.client.feed(
                cast("Literal['book', 'l3', 'trades']", channel.name),
                symbol,
                from_sequence=options.after,
                interval_ms=round(1000 * options.interval_s) or None,
            )
        feed.notify_staleness(partial(self._tell_staleness, symbol))
        self.forward(place, upstream, feed, options)

    def _before_message(self, place: SubscriptionId) -> None:
        if self._stale_symbols:
            self._tell_staleness(place[-1])

    def _tell_staleness(self, symbol: str) -> None:
        """Tells the client when any feed of this symbol goes stale, and when all of them are fresh again."""
        stale_since = [
            feed.stale_since
            for place, (feed, _) in self._feeds.items()
            if place[-1] == symbol and feed.stale_since is not None
        ]
        if bool(stale_since) != (symbol in self._stale_symbols):
            self._stale_symbols ^= {symbol}
            self.client.tell_stale(min(stale_since, default=None), symbol)
