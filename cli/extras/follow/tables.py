"""The schema of the copy, and the rows to insert for a stretch (a node's response for a range of log entries). Pure.

The columns match the exports. Each time also has a `_ns` column, since databases keep only microseconds.
"""

from collections.abc import Iterable, Mapping, MutableMapping
from datetime import UTC, datetime, timedelta
from decimal import Context, Decimal
from functools import lru_cache
from typing import Any, Final, NamedTuple

from cli.display.spreadsheet import COLUMNS, Kind, kinds_of_columns
from cli.display.tables import Json

VERSION: Final = 5
"""The schema version. A release that changes the tables increases it, and upgrades older tables."""
ADDED: Final = {
    "trades": {"corrected": 2},
    "fills": {"corrected": 2, "refunded": 3},
    "transfers": {"list_account": 4, "leg": 4, "captured": 4, "hold_reference": 5},
    "holds": {"held_amount": 5, "expires_at": 5, "captured_in_parts": 5, "expires_at_ns": 5},
    "settlements": {"corrected_price": 2, "refunded": 3},
    "ledger": {"adjustment_id": 2, "explanation": 2, "dividend_asset": 2, "owner": 5},
}
"""Columns added after version 1, as {table: {column: schema version}}. Version 2 also added SQLite's views."""
LEVELS: Final = {1: 8, 2: 8, 3: 8, 4: 9, 5: 10}
"""For each version, the highest feature level whose rows its tables hold in full."""
ADDED_TABLES: Final = {"holds": 4}
POSITION: Final = "raftbook_position"
GAPS: Final = "raftbook_gaps"
BALANCES: Final = "balances"
_NUMBERED: Final = ("transfers", "settlements", "ledger")
"""The tables whose rows have no natural key. They get an `id`, which rises in log order."""
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
EXACT: Final = Context(prec=100)

Row = list[Any]
Holding = tuple[str, str]
"""An account and an asset."""


class Table(NamedTuple):
    """A table's schema. `key` and each of the `indexes` are column names, separated by spaces."""

    columns: Mapping[str, Kind]
    key: str
    indexes: tuple[str, ...] = ()


class Position(NamedTuple):
    """The copy's progress, stored as the only row of POSITION. All log entries before `log_index` are copied.

    `cursor` requests the next rows. `accounts` lists the API key's accounts, or is `*`. Each `_id` field is its table's
    highest `id`. `balance_count` is the expected number of rows in BALANCES, to detect deletions.
    """

    version: int
    cluster: str
    accounts: str
    log_index: int = 1
    cursor: str = "1-0-0-0"
    transfers_id: int = 0
    settlements_id: int = 0
    ledger_id: int = 0
    balance_count: int = 0
    has_gaps: bool = False


class Missed(NamedTuple):
    """What the copier of an older release has left out, because the cluster had a higher feature level than it knew.

    `transfers` maps a log index to all its transfers. `gaps` are the log indexes that no node has any more.
    """

    holds: list[Json]
    transfers: dict[int, list[Json]]
    gaps: list[Row]


_KINDS: Final = {what: kinds_of_columns(what) for what in COLUMNS}
del _KINDS["ledger"]["hold_reference"]  # `transfers` has it, and a new column would stop logical subscribers.


def _exported(what: str, key: str, *indexes: str) -> Table:
    columns: dict[str, Kind] = {"id": "integer"} if what in _NUMBERED else {}
    columns |= _KINDS[what]
    columns |= {f"{name}_ns": "integer" for name, kind in _KINDS[what].items() if kind == "time"}
    return Table(columns, key, indexes)


_OF_TYPES: Final[Mapping[type, Kind]] = {int: "integer", str: "text", bool: "flag"}
TABLES: Final = {
    "trades": _exported("trades", "trade_id", "timestamp", "symbol timestamp"),
    "fills": _exported("fills", "trade_id liquidity", "account timestamp", "order_id"),
    "orders": _exported("orders", "order_id", "account ended_at", "client_order_id"),
    "transfers": _exported("transfers", "id", "account timestamp", "to_account timestamp"),
    "holds": _exported("holds", "account reference ended_at_ns", "ended_at"),
    "settlements": _exported("settlements", "id", "account timestamp", "symbol"),
    "ledger": _exported("ledger", "id", "account asset id", "trade_id"),
    BALANCES: Table({"account": "text", "asset": "text", "balance": "decimal"}, "account asset"),
    GAPS: Table({"first_index": "integer", "last_index": "integer"}, "first_index"),
    POSITION: Table({name: _OF_TYPES[type(value)] for name, value in Position(0, "", "")._asdict().items()}, "version"),
}


@lru_cache(maxsize=4_096)
def _time_text(time_ns: int) -> str:
    """Formats a time, truncated to microseconds. Rounding could move a trade into the next day."""
    return f"{_EPOCH + timedelta(microseconds=time_ns // 1_000):%Y-%m-%dT%H:%M:%S.%fZ}"


def rows_in(what: str, documents: Iterable[Json]) -> list[Row]:
    kinds = _KINDS[what]
    times = [place for place, kind in enumerate(kinds.values()) if kind == "time"]
    flags = [place for place, kind in enumerate(kinds.values()) if kind == "flag"]
    rows = [[*map(document.get, kinds)] for document in documents]
    for row in rows:
        for place in times:
            row.append(time_ns := row[place])
            row[place] = None if time_ns is None else _time_text(time_ns)
        for place in flags:
            row[place] = bool(row[place])
    return rows


def holdings_in(stretch: Json) -> dict[Holding, Json]:
    """Returns the first ledger line of each account and asset."""
    return {(line["account"], line["asset"]): line for line in reversed(stretch["ledger"])}


def rows_of(
    stretch: Json, position: Position, balances: MutableMapping[Holding, Decimal | None]
) -> tuple[dict[str, list[Row]], Position]:
    """Returns the new rows of each table, and the position after them.

    It updates `balances`, which must have every key of `holdings_in(stretch)`. None means an unknown balance.
    """
    position = position._replace(cursor=stretch["cursor"], log_index=int(stretch["cursor"].partition("-")[0]))
    changed: dict[Holding, str | None] = {}
    for line in stretch["ledger"]:
        holding = line["account"], line["asset"]
        if (balance := balances[holding]) is not None:
            balance = balances[holding] = EXACT.add(balance, Decimal(line["amount"]))
        changed[holding] = line["balance"] = None if balance is None else f"{balance:f}"
    rows, values = {what: rows_in(what, stretch[what]) for what in COLUMNS}, position._asdict()
    for what in _NUMBERED:
        rows[what] = [[number, *row] for number, row in enumerate(rows[what], values[f"{what}_id"] + 1)]
        values[f"{what}_id"] += len(rows[what])
    rows[BALANCES] = [[*holding, balance] for holding, balance in changed.items()]
    return rows, Position(**values)
