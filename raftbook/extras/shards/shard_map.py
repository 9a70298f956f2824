"""Maps instruments to shards, and routes commands.

A command goes to the shard of its symbol. Commands without a symbol are routed like this:

| command | goes to |
|---|---|
| `cancel`, `replace` with `symbol` or `shard` | that shard |
| `cancel`, `replace` without either | the only shard that has the order, found by asking all shards |
| `cancel_all` without a symbol, `tick`, the status of accounts, `cancel_after` | every shard, but not atomically |
| keys, nodes, feature level, assets, transfers, credit | nowhere: each shard has its own |

Pure.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Any, Final, NamedTuple, cast

from msgspec import Meta, Struct

from raftbook.basics.near_names import nearest
from raftbook.client.values.arguments import ID_FIELDS, named_order_ids
from raftbook.cluster.config.cluster import ClusterName
from raftbook.errors import InvalidCommandError, OutcomeUnknownError, ProblemError, RaftbookError
from raftbook.formats.json import DEFAULT_ACCOUNT, OPERATIONS, Json, value_of_field
from raftbook.formats.json.fields import expected_of
from raftbook.formats.json.views import refused_report
from raftbook.serving.forwarding.upstream import ReportsOrError
from raftbook.vocabulary.commands import TABLE, Route
from raftbook.vocabulary.types import CLIENT_ORDER_ID_PATTERN, IDENTIFIER_PATTERN, MAX_INTEGER, SYMBOL_PATTERN

SHARD_NAME_PATTERN: Final = re.compile(r"[a-z0-9][a-z0-9-]{0,23}", re.ASCII)
"""A shard's name is short and has no colon, since it is a prefix in ids such as `shard-1:17`."""

NAMING_AN_ORDER: Final = tuple(row.op for row in TABLE if row.route is Route.ORDER)
OF_EVERY_SHARD: Final = tuple(row.op for row in TABLE if row.route is Route.ALL)
OF_ONE_CLUSTER: Final = tuple(row.op for row in TABLE if row.route is Route.CLUSTER)
ASK_A_NODE: Final = (
    "each shard is a cluster with its own keys, nodes and balances; manage them, and its questions, corrections and "
    "dividends, at a node of the shard"
)


Name = Annotated[
    str,
    Meta(
        pattern=rf"^(?:{SHARD_NAME_PATTERN.pattern})\Z",
        description="1 to 24 of a-z 0-9 -, starting with a letter or digit",
        examples=["shard-1"],
    ),
]


class Shard(Struct, frozen=True):
    """A shard's entry in the map. `nodes` has the URLs of some of its nodes; the client discovers the rest."""

    name: Name
    nodes: Annotated[
        tuple[Annotated[str, Meta(max_length=256)], ...],
        Meta(min_length=1, description="a list of at least one URL", examples=[["http://127.0.0.1:8101"]]),
    ]
    symbols: Annotated[
        tuple[Annotated[str, Meta(pattern=rf"^(?:{SYMBOL_PATTERN.pattern})\Z")], ...],
        Meta(
            min_length=1,
            description="a list of at least one symbol, each 1 to 24 of A-Z a-z 0-9 . _ -",
            examples=[["ACME"]],
        ),
    ]
    ca_file: Annotated[str | None, Meta(description="a path", examples=["certs/ca.pem"])] = None
    cluster: ClusterName | None = None
    """The name of the shard's cluster, if it is not `name`. No other cluster gets the shard's requests."""


class OrderName(NamedTuple):
    """Identifies an order by account and order id or client order id. It is unique only within one shard.

    `account` is None for a lookup by order id in any account.
    """

    account: str | None
    name: int | str

    def __str__(self) -> str:
        return f"order {self.name}" if self.account is None else f"order {self.name} of {self.account}"


class Routed(NamedTuple):
    """A command and the shards to send it to. `document` is the command without the gateway's own fields.

    `shards` is empty if the shard of `order` must be looked up first. `new_orders` are the orders that it creates.
    """

    document: dict[str, object]
    shards: tuple[str, ...]
    order: OrderName | None = None
    new_orders: tuple[OrderName, ...] = ()


class ShardMap:
    """The shards, in the order of the file. Every look-up is O(1)."""

    def __init__(self, name: str, shards: Iterable[Shard]) -> None:
        self.name = name
        self.shards = tuple(shards)
        self.names = tuple(shard.name for shard in self.shards)
        self._by_symbol = {symbol: shard.name for shard in self.shards for symbol in shard.symbols}
        assert len(self._by_symbol) == sum(len(shard.symbols) for shard in self.shards), "each symbol has one shard"

    def shard_of(self, symbol: str) -> str:
        """Returns the name of the symbol's shard. Raises a 404 ProblemError for an unknown symbol."""
        shard = self._by_symbol.get(symbol)
        if shard is not None:
            return shard
        near = nearest(symbol, self._by_symbol)
        hint = (
            f"did you mean {' or '.join(near)}?"
            if near
            else "to trade a new instrument, first add it to the shard map of the gateway"
        )
        detail = f"no shard has {symbol}; {hint}"
        raise ProblemError(404, "unknown_symbol", detail, members={"near": near})

    def checked_name(self, shard: str) -> str:
        """Returns `shard` unchanged. Raises a 404 ProblemError if there is no such shard."""
        if shard in self.names:
            return shard
        near = nearest(shard, self.names)
        detail = f"there is no shard {shard[:40]!a}; the shards are {', '.join(self.names)}"
        raise ProblemError(404, "unknown_shard", detail, members={"near": near})

    def has_symbol(self, shard: str, symbol: str) -> bool:
        return self._by_symbol.get(symbol) == shard

    def route(self, fields: Mapping[str, object]) -> Routed:
        """Decides which shards get the command with these fields. Values may be Raw JSON.

        It checks only the fields needed for routing. Raises InvalidCommandError or ProblemError.
        """
        document = dict(fields)
        op = document["op"] = value_of_field(document.get("op"))
        if op not in OPERATIONS:
            raise InvalidCommandError(f"op: must be one of {', '.join(OPERATIONS)}", "op")
        if op in OF_ONE_CLUSTER:
            raise ProblemError(403, "not_across_shards", ASK_A_NODE)
        names_an_order = op in NAMING_AN_ORDER
        symbol = _text(document, "symbol")
        shard = None
        if names_an_order or op in OF_EVERY_SHARD:
            shard = _text(document, "shard")
            document.pop("shard", None)
        order = _order_name(document) if names_an_order else None
        if symbol is not None:
            if not SYMBOL_PATTERN.fullmatch(symbol):
                raise InvalidCommandError(f"symbol: expected {expected_of('symbol')}", "symbol")
            place = self.shard_of(symbol)
            if shard is not None and shard != place:
                raise InvalidCommandError(f"shard: {symbol} is in {place}; leave one of them out", "shard")
            return Routed(document, (place,), order, _new_orders(document, ID_FIELDS[op]) if op in ID_FIELDS else ())
        if shard is not None:
            return Routed(document, (self.checked_name(shard),), order)
        if op in OF_EVERY_SHARD:
            return Routed(document, self.names)
        if not names_an_order:
            raise InvalidCommandError(f"symbol: missing; expected {expected_of('symbol')}", "symbol")
        if order is None:
            detail = "neither is given; give exactly one of them"
            raise InvalidCommandError(f"order_id, client_order_id: {detail}", "client_order_id")
        # Check the account and the client order id here, since they go into the URL that looks the order up.
        for name, value, pattern in (
            ("account", order.account, IDENTIFIER_PATTERN),
            ("client_order_id", order.name, CLIENT_ORDER_ID_PATTERN),
        ):
            if isinstance(value, str) and not pattern.fullmatch(value):
                raise InvalidCommandError(f"{name}: expected {expected_of(name)}", name)
        return Routed(document, (), order)


def _new_orders(document: dict[str, object], id_field: str) -> tuple[OrderName, ...]:
    """Returns the orders that a `new` or `new_list` command creates, if their client order ids are known."""
    account = _text(document, "account") or DEFAULT_ACCOUNT
    _text(document, id_field)
    return tuple(OrderName(account, name) for name in named_order_ids([document]))


def _order_name(document: dict[str, object]) -> OrderName | None:
    account = _text(document, "account") or DEFAULT_ACCOUNT
    client_order_id = _text(document, "client_order_id")
    if client_order_id is not None:
        return OrderName(account, client_order_id)
    order_id = value_of_field(document.get("order_id"))
    if order_id is None:
        return None
    if type(order_id) is not int or not 1 <= order_id <= MAX_INTEGER:
        raise InvalidCommandError(f"order_id: expected {expected_of('order_id')}", "order_id")
    return OrderName(account, order_id)


def _text(document: dict[str, object], name: str) -> str | None:
    """Returns a string field, or None. Also replaces the field's Raw JSON in `document` with the decoded string."""
    value = value_of_field(document.get(name))
    if value is None:
        document.pop(name, None)
        return None
    if not isinstance(value, str):
        raise InvalidCommandError(f"{name}: expected a string", name)
    document[name] = value
    return value


type Element = Routed | InvalidCommandError | ProblemError
"""A routed command, or the error that prevents its routing."""
type ShardReport = Mapping[str, Any]


def split(elements: Sequence[Element]) -> dict[str, list[dict[str, object]]]:
    """Groups the commands by shard, keeping their order. Commands that could not be routed are left out."""
    documents: dict[str, list[dict[str, object]]] = {}
    for element in elements:
        if isinstance(element, Routed):
            for shard in element.shards:
                documents.setdefault(shard, []).append(element.document)
    return documents


def join(elements: Sequence[Element], outcomes: Mapping[str, ReportsOrError]) -> list[Json]:
    """Merges the shards' `outcomes` into one report per command, in the order of `elements`.

    If a shard refused the whole batch, each of its commands gets a rejection. Raises:
        OutcomeUnknownError: some commands have no definite answer. The error carries the known reports.
        RaftbookError: the shard's own error, if all commands were for one shard and it refused the batch.
    """
    documents = split(elements)
    if len(outcomes) == 1 and sum(map(len, documents.values())) == len(elements):
        (outcome,) = outcomes.values()
        if isinstance(outcome, RaftbookError) and not isinstance(outcome, OutcomeUnknownError):
            raise outcome
    of_shard = {shard: iter(_reports(shard, outcomes[shard], len(given))) for shard, given in documents.items()}
    joined: list[Json | None] = []
    for element in elements:
        if not isinstance(element, Routed):
            joined.append(refused_report(element))
            continue
        told = [next(of_shard[shard]) for shard in element.shards]
        known = [report for report in told if report is not None]
        joined.append(None if len(known) < len(told) else known[0] if len(known) == 1 else _of_all_shards(known))
    if None not in joined:
        return cast("list[Json]", joined)
    unknown = [place for place, report in enumerate(joined) if report is None]
    causes = [f"{shard}: {outcome}" for shard, outcome in outcomes.items() if isinstance(outcome, OutcomeUnknownError)]
    routed = [element for place in unknown if isinstance(element := elements[place], Routed)]
    orders = [order for element in routed for order in (element.order, *element.new_orders)]
    raise OutcomeUnknownError(
        f"{len(unknown)} of {len(elements)} commands have no definite answer ({'; '.join(causes)})",
        positions=unknown,
        client_order_ids=[order.name for order in orders if order is not None and isinstance(order.name, str)],
        reports=joined,
    )


def qualified(shard: str, report: ShardReport) -> Json:
    """Adds `shard` to a report, and prefixes its `origin` with that name, since node ids repeat between shards."""
    told = {**report, "shard": shard}
    origin, sequence = report.get("origin"), report.get("origin_sequence")
    if origin is not None:
        told["origin"] = qualified_origin = f"{shard}:{origin}"
        if "next" in report:
            told["next"] = f"/v1/submissions/{qualified_origin}/{sequence}"
    if "omitted" in report:
        told["omitted"] = {what: f"{path}&shard={shard}" for what, path in report["omitted"].items()}
    return told


def _reports(shard: str, outcome: ReportsOrError, count: int) -> list[Json | None]:
    """Returns the `count` reports of one shard, with None for each command whose result is unknown."""
    if isinstance(outcome, OutcomeUnknownError):
        known = outcome.reports or [None] * count
        return [None if report is None else qualified(shard, report) for report in known]
    if isinstance(outcome, RaftbookError):
        refusal = outcome if isinstance(outcome, ProblemError) else ProblemError(503, outcome.code, str(outcome))
        return [qualified(shard, refused_report(refusal)) for _ in range(count)]
    return [qualified(shard, report) for report in outcome]


def _of_all_shards(reports: Sequence[dict[str, Any]]) -> Json:
    """Merges the reports of a command that went to several shards.

    The status is "pending" if any shard's is. Otherwise one rejection makes it "rejected". There is no log index or
    origin, since several logs are involved. `reason` and similar fields come from the first shard that has them.
    """
    statuses = [report["status"] for report in reports]
    status = next((status for status in ("pending", "rejected") if status in statuses), "accepted")
    joined: Json = {
        "status": status,
        "origin": None,
        "origin_sequence": None,
        "log_index": None,
        "order": None,
        "events": [event for report in reports for event in report["events"]],
    }
    for name in ("reason", "detail", "next", "omitted"):
        value = next((report[name] for report in reports if report.get(name) is not None), None)
        if value is not None:
            joined[name] = value
    if all("warning" in report for report in reports):  # Another shard may know the account, so all must warn.
        joined["warning"] = reports[0]["warning"]
    return {**joined, "shards": list(reports)}
