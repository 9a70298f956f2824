"""The HTTP endpoints of a shard gateway: the endpoints of a node that make sense across shards.

They reuse the node's declarations of paths, parameters, answers and errors. A request about one symbol goes to its
shard, and lists are merged from all shards. `Raftbook-Log-Index` refers to the log of the shard in `Raftbook-Shard`. A
merged answer has no log index, and its request cannot use `at_least`.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final, cast

from starlette.requests import Request

from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.errors import NotEnabledError, NotHeldError, ProblemError, RaftbookError
from raftbook.extras.shards.shard_map import (
    ASK_A_NODE,
    NAMING_AN_ORDER,
    OF_EVERY_SHARD,
    OF_ONE_CLUSTER,
    OrderName,
    qualified,
)
from raftbook.extras.shards.shards import Shards
from raftbook.formats.json import Json
from raftbook.queries.attention import need
from raftbook.serving.api.http.accounts import AccountHandlers
from raftbook.serving.api.http.cluster import ClusterHandlers
from raftbook.serving.api.http.commands import COMMAND_ENDPOINTS
from raftbook.serving.api.http.endpoint import (
    MANY,
    Endpoint,
    EndpointRoute,
    Handler,
    HttpAnswer,
    declarations_of,
    routes_of,
)
from raftbook.serving.api.http.fix_sessions import FixSessionHandlers
from raftbook.serving.api.http.forwarding import ForwardingHandlers, answer_with, as_on_nodes
from raftbook.serving.api.http.history import CURSOR_HEADER, HEADERS, HistoryHandlers
from raftbook.serving.api.http.market import MarketHandlers
from raftbook.serving.api.http.order_reads import NEXT_HEADER, OrderReadHandlers, is_about_ended
from raftbook.serving.api.reading.query import SYMBOL, Parameter, Query
from raftbook.serving.api.venue.adjustments import AdjustmentHandlers
from raftbook.serving.api.venue.holdings import HoldingHandlers
from raftbook.serving.api.venue.holds import HoldHandlers
from raftbook.serving.api.venue.instruments import InstrumentHandlers
from raftbook.serving.api.venue.needs import NeedHandlers
from raftbook.serving.api.venue.pages import joined_pages
from raftbook.serving.api.venue.past_balances import PastBalanceHandlers
from raftbook.serving.api.venue.payments import PaymentHandlers
from raftbook.serving.server.formats.problems import STALE_HEADER, malformed

SHARD_HEADER: Final = "Raftbook-Shard"
_SHARD: Final = Parameter("shard", {"type": "string"}, "The shard, if no symbol determines it.")
_FROM_ORDER: Final = Parameter("from_order_id", {"type": "string"}, f"From the {NEXT_HEADER} of the last answer.")
_TAG: Final = "Shards"
_ORIGIN: Final = re.compile(r"([a-z0-9-]{1,24}):([A-Za-z0-9._:\-]{1,64})", re.ASCII)
_CURSOR: Final = re.compile(r"([a-z0-9-]{1,24}):([0-9]{1,19})", re.ASCII)
_ADDED_UP: Final = ("submissions_executed", "orders_accepted", "trades_executed")


class ShardHandlers(ForwardingHandlers):
    def __init__(
        self, shards: Shards, limits: LimitsConfig, own_needs: Callable[[], Awaitable[list[dict[str, str]]]]
    ) -> None:
        super().__init__(shards, limits)
        self._shards = shards
        self._map = shards.map
        self._own_needs = own_needs

    def routes(self) -> list[EndpointRoute]:
        routes = []
        query: tuple[Parameter, ...]
        for declared in COMMAND_ENDPOINTS:
            op = str(declared.command)
            if op == MANY:
                routes.append(as_on_nodes(declared, self._commands))
            elif op in OF_ONE_CLUSTER:
                routes.append(as_on_nodes(declared, self._ask_a_node))
            else:
                query = (_SHARD,) if op in (*NAMING_AN_ORDER, *OF_EVERY_SHARD) else ()
                routes.append(as_on_nodes(declared, partial(self._command, op), *query))
        market, history, orders = MarketHandlers, HistoryHandlers, OrderReadHandlers
        reads: list[tuple[Handler, tuple[Parameter, ...], tuple[Callable[..., Any], ...]]] = [
            (self._of_symbol, (), (market.book, market.trades, market.candles, market.list_candles)),
            (self._of_shard, (_SHARD,), (history.list_fills, history.list_trades, history.list_transfers)),
            (self._of_shard, (_SHARD,), (history.list_ledger, history.list_settlements, PaymentHandlers.get_payment)),
            (self._list, (), (PastBalanceHandlers.list_past_balances,)),
            (self._list, (), (market.list_instruments, AccountHandlers.list_assets, AccountHandlers.list_balances)),
            (self._of_symbol, (), (InstrumentHandlers.get_schedule, InstrumentHandlers.payout)),
            (self._list, (), (HoldingHandlers.money, market.list_needs, AccountHandlers.list_fee_accounts)),
            (self._value, (_SHARD,), (AccountHandlers.get_value,)),
            (self._page, (), (HoldingHandlers.list_positions, HoldingHandlers.list_accounts)),
            (self._page, (), (HoldingHandlers.list_usage,)),
            (self._needs, (), (NeedHandlers.list_all_needs,)),
            (self._tickers, (), (market.tickers,)),
            (self._orders, (_FROM_ORDER, _SHARD), (orders.list_orders,)),
            (self._order, (SYMBOL, _SHARD), (orders.get_order,)),
            (self._submission, (), (orders.submission,)),
            (self._list, (), (AdjustmentHandlers.list_questions,)),
            (self._dry_run, (), (AdjustmentHandlers.dry_run,)),
            (self._ask_a_node, (), (AdjustmentHandlers.list_adjustments, AdjustmentHandlers.dry_run_many)),
            (
                self._ask_a_node,
                (),
                (HoldHandlers.list_holds, HoldHandlers.list_ended_holds, PaymentHandlers.list_repeats),
            ),
            (self._alive, (), (ClusterHandlers.alive,)),
            (self._no_fix, (), tuple(vars(FixSessionHandlers).values())),
        ]
        for handler, query, originals in reads:
            for original in originals:
                routes += [as_on_nodes(declared, handler, *query) for declared in declarations_of(original)]
        return [*routes, *routes_of(self)]

    # ---------------------------------------------------------------- reads of one shard

    async def _of_symbol(self, request: Request, query: Query) -> HttpAnswer:
        return await self._read(self._map.shard_of(query["symbol"]), request, query)

    async def _of_shard(self, request: Request, query: Query) -> HttpAnswer:
        """Forwards a read of past data to the shard that the query names, since each shard has its own database."""
        shard = self._named_shard(query)
        if shard is None:
            symbol = "name a symbol, or " if "symbol" in query.values else ""
            malformed("shard", f"each shard has its own history; {symbol}{self._how_to_name_a_shard()}")
        return await self._read(shard, request, query)

    async def _value(self, request: Request, query: Query) -> HttpAnswer:
        """Forwards the read to the shard that the query names, since each shard has its own balances and prices."""
        if query["shard"] is None:
            malformed("shard", f"each shard has its own balances; {self._how_to_name_a_shard()}")
        return await self._read(self._map.checked_name(query["shard"]), request, query)

    def _how_to_name_a_shard(self) -> str:
        return f"connect to a node of that shard; over HTTP, `shard` can also name one of {', '.join(self._map.names)}"

    async def _read(self, shard: str, request: Request, query: Query, **changes: str | None) -> HttpAnswer:
        """Forwards the read to a shard, with `changes` applied to its query. A None removes that parameter."""
        # Only these parameters make the node wait, for its state or for its history database.
        waits = any(name in query for name in ("at_least", "consistency", "cursor", "wait_s"))
        wait_s = query["wait_s"] if waits else 0.0
        asked = {**request.query_params, "shard": None, **changes}
        parameters = {name: value for name, value in asked.items() if value is not None}
        answer = await self._shards.upstreams[shard].read(request.scope["raw_path"].decode(), parameters, wait_s=wait_s)
        headers = {SHARD_HEADER: shard}
        if answer.stale_since is not None:
            headers[STALE_HEADER] = str(answer.stale_since)
        if (following := answer.headers.get(NEXT_HEADER)) is not None:
            headers[NEXT_HEADER] = f"{shard}:{following}"
        headers |= {name: answer.headers[name] for name in HEADERS if name in answer.headers}
        return HttpAnswer(answer.document, answer.log_index or None, headers=headers)

    async def _order(self, request: Request, query: Query) -> HttpAnswer:
        shard = self._named_shard(query)
        shard = shard or await self._shards.shard_with(OrderName(*query.named_order()))
        answer = await self._read(shard, request, query, symbol=None)
        order = cast("Json", answer.document)
        if query["symbol"] not in (None, order["symbol"]):
            detail = f"there is no such order in {query['symbol']}; the order with this id is in {order['symbol']}"
            raise ProblemError(404, "unknown_order", detail, members={"near": []})
        return answer._replace(document={**order, "shard": shard})

    def _named_shard(self, query: Query) -> str | None:
        """The shard that `symbol` or `shard` in the query names, or None."""
        symbol, name = query.values.get("symbol"), query["shard"]
        if symbol is not None and name is not None:
            malformed("shard", "cannot be combined with symbol; leave one of them out")
        if symbol is not None:
            return self._map.shard_of(symbol)
        return None if name is None else self._map.checked_name(name)

    async def _submission(self, request: Request, query: Query) -> HttpAnswer:
        match = _ORIGIN.fullmatch(query["origin"])
        if match is None or match[1] not in self._shards.upstreams:
            raise NotHeldError("the origin must begin with its shard (shard-1:n1.3); copy it from the report")
        shard, origin = match.groups()
        upstream = self._shards.upstreams[shard]
        answer = await upstream.read(
            f"/v1/submissions/{origin}/{query['sequence']}", request.query_params, wait_s=query["wait_s"]
        )
        found: list[Any] = answer.document if isinstance(answer.document, list) else [answer.document]
        reports = [qualified(shard, report) for report in found]
        for report in reports:
            upstream.told(report)
        told = answer_with(reports, answer.log_index or None)
        return told if isinstance(answer.document, list) else told._replace(document=reports[0])

    # ---------------------------------------------------------------- reads of all shards

    async def _orders(self, request: Request, query: Query) -> HttpAnswer:
        """Lists orders shard by shard, each by rising order id. The paging cursor names the shard, as in `a:17`."""
        if is_about_ended(query):
            return await self._of_shard(request, query)
        shard = self._named_shard(query)
        if shard is None and "sort" in query:
            malformed("sort", f"each shard has its own order ids; name a symbol, or {self._how_to_name_a_shard()}")
        first, order_id = _read_cursor(query["from_order_id"], shard)
        if first is not None:
            self._map.checked_name(first)
        if shard is None:
            _check_of_all(query)
        left = query["limit"]
        orders: list[Json] = []
        answers: list[HttpAnswer] = []
        headers: dict[str, str] = {}
        remaining = [shard] if shard is not None else list(self._map.names)
        if first is not None:
            remaining = remaining[remaining.index(first) :]
        for name in remaining:
            if not left:
                headers[NEXT_HEADER] = f"{name}:0"
                break
            start = order_id if name == first else "0"
            answer = await self._read(name, request, query, limit=str(left), from_order_id=start)
            answers.append(answer)
            found = cast("list[Json]", answer.document)
            orders += [{**order, "shard": name} for order in found]
            left -= len(found)
            if NEXT_HEADER in answer.headers:
                headers[NEXT_HEADER] = answer.headers[NEXT_HEADER]
                break
        return HttpAnswer(orders, None, headers={**headers, **_staleness(answers)})

    async def _list(self, request: Request, query: Query) -> HttpAnswer:
        """Joins the lists of all shards. The gateway filters by asset itself, since a shard may not know the asset."""
        found, headers = await self._of_all(request, query, asset=None)
        return HttpAnswer(self._own(found, query.values.get("asset")), None, headers=headers)

    async def _needs(self, request: Request, query: Query) -> HttpAnswer:
        """Lists the alerts of the gateway and of all shards. A shard that does not answer is an alert too."""
        _check_of_all(query)

        async def of_shard(shard: str) -> Any:
            try:
                return (await self._read(shard, request, query)).document
            except ProblemError as error:
                return [need("unchecked", str(error))]

        found = await asyncio.gather(*map(of_shard, self._map.names))
        return HttpAnswer([*await self._own_needs(), *self._own(dict(zip(self._map.names, found, strict=True)))], None)

    async def _page(self, request: Request, query: Query) -> HttpAnswer:
        """Merges one page from all shards. The cursor is a name, not an offset, so it is valid in every shard."""
        if (shard := self._map.shard_of(query["symbol"]) if "symbol" in query else None) is not None:
            answer = await self._read(shard, request, query)
            return answer._replace(document=self._own({shard: cast("list[Json]", answer.document)}))
        _check_of_all(query)
        answers = await asyncio.gather(*(self._read(shard, request, query) for shard in self._map.names))
        found = {name: cast("list[Json]", one.document) for name, one in zip(self._map.names, answers, strict=True)}
        cursors = [answer.headers[CURSOR_HEADER] for answer in answers if CURSOR_HEADER in answer.headers]
        rows, headers = joined_pages(self._own(found), cursors, query["limit"])
        return HttpAnswer(rows, None, headers={**headers, **_staleness(answers)})

    async def _tickers(self, request: Request, query: Query) -> HttpAnswer:
        """Joins the tickers of all shards. The totals are sums, and the time is the latest log time."""
        found, headers = await self._of_all(request, query)
        document = {
            "log_index": None,
            "timestamp": max(tickers["timestamp"] for tickers in found.values()),
            **{name: sum(tickers[name] for tickers in found.values()) for name in _ADDED_UP},
            "log_indexes": {shard: tickers["log_index"] for shard, tickers in found.items()},
            "tickers": self._own({shard: tickers["tickers"] for shard, tickers in found.items()}),
        }
        return HttpAnswer(document, None, headers=headers)

    def _own(self, found: Mapping[str, list[Json]], asset: str | None = None) -> list[Json]:
        """Joins the shards' rows, filtered by `asset` if given. From each shard, keeps only its symbols in the map."""
        return [
            {**listed, "shard": shard}
            for shard, of_shard in found.items()
            for listed in of_shard
            if asset in (None, listed.get("asset"))
            and ("symbol" not in listed or self._map.has_symbol(shard, str(listed["symbol"])))
            and all(self._map.has_symbol(shard, one["symbol"]) for one in cast("Any", listed.get("answers", ())))
        ]

    async def _of_all(
        self, request: Request, query: Query, **changes: str | None
    ) -> tuple[dict[str, Any], dict[str, str]]:
        """Reads from all shards, or only from the shard of `symbol`. Returns ({shard: document}, staleness header).

        Raises a ProblemError if a shard does not answer, since a partial answer would look complete.
        """
        shards = [self._map.shard_of(query["symbol"])] if "symbol" in query else self._map.names
        if "symbol" not in query:
            _check_of_all(query)
        answers = await asyncio.gather(*(self._read(shard, request, query, **changes) for shard in shards))
        found = {shard: answer.document for shard, answer in zip(shards, answers, strict=True)}
        return found, _staleness(answers)

    # ---------------------------------------------------------------- the gateway itself

    @Endpoint("GET", "/v1/cluster", (dict,), _TAG)
    async def cluster(self, _: Request, __: Query) -> HttpAnswer:
        """Every shard with its symbols, and the cluster status from one of its nodes, or the reason why none answers.

        `nodes` is empty, so that a client that looks for other nodes to connect to stays with the gateway.
        """
        found = await self._told_by_all("/v1/cluster")
        shards: list[dict[str, Any]] = []
        for shard in self._map.shards:
            told = found[shard.name]
            problem = {"problem": str(told)} if isinstance(told, RaftbookError) else {}
            cluster = None if isinstance(told, RaftbookError) else told
            shards.append({"shard": shard.name, "symbols": shard.symbols, "cluster": cluster, **problem})
        clusters = [one["cluster"] for one in shards]
        quorum = all(cluster and cluster["quorum"] and cluster["leader"] for cluster in clusters)
        document = {"name": self._map.name, "leader": None, "quorum": quorum, "nodes": [], "shards": shards}
        return HttpAnswer(document, None)

    async def _dry_run(self, request: Request, query: Query) -> HttpAnswer:
        return await (self._of_symbol if "symbol" in query else self._ask_a_node)(request, query)

    async def _ask_a_node(self, _: Request, __: Query) -> HttpAnswer:
        raise ProblemError(403, "not_across_shards", ASK_A_NODE)

    async def _no_fix(self, _: Request, __: Query) -> HttpAnswer:
        raise NotEnabledError("a gateway has no FIX sessions, since each shard has its own; ask a node of the shard")

    async def _alive(self, _: Request, __: Query) -> HttpAnswer:
        return HttpAnswer({"status": "alive"}, None)

    @Endpoint("GET", "/readyz", (dict,), _TAG, problems=({503: ("shards_not_ready",)},), role=None)
    async def ready(self, _: Request, __: Query) -> HttpAnswer:
        """Succeeds if every shard has a ready node. If a shard has none, the other shards are still served."""
        found = await self._told_by_all("/readyz")
        missing = [shard for shard, told in found.items() if isinstance(told, RaftbookError)]
        if missing:
            detail = f"no node of {', '.join(missing)} is ready; GET /v1/cluster has the reason. The other shards work"
            raise ProblemError(503, "shards_not_ready", detail, members={"shards": missing}, retry_after_s=1.0)
        return HttpAnswer({"status": "ready", "shards": self._map.names}, None)

    async def _told_by_all(self, path: str) -> dict[str, Any]:
        """Reads `path` at every shard. Returns each shard's document, or its RaftbookError."""

        async def ask(shard: str) -> object:
            try:
                return (await self._shards.upstreams[shard].read(path)).document
            except RaftbookError as error:
                return error

        return dict(zip(self._map.names, await asyncio.gather(*map(ask, self._map.names)), strict=True))


def _staleness(answers: Iterable[HttpAnswer]) -> dict[str, str]:
    """Returns the stale header with the earliest time among these answers, or {} if none is stale."""
    since = [answer.headers[STALE_HEADER] for answer in answers if STALE_HEADER in answer.headers]
    return {STALE_HEADER: min(since, key=int)} if since else {}


def _check_of_all(query: Query) -> None:
    if "at_least" in query:
        malformed("at_least", "each shard counts its own log indexes; ask for one symbol, or leave this out")


def _read_cursor(cursor: str | None, shard: str | None) -> tuple[str | None, str]:
    """Parses a cursor such as `shard-1:17` into (shard, order id). If `shard` is given, a bare id is valid too."""
    if cursor is None:
        return None, "0"
    if shard is not None and ":" not in cursor:
        return shard, cursor  # The shard validates it.
    match = _CURSOR.fullmatch(cursor)
    if match is None or shard not in (None, match[1]):
        malformed("from_order_id", f"copy it from the {NEXT_HEADER} header of the previous answer, such as shard-1:17")
    return match[1], match[2]
