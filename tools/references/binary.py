"""The tables of binary order entry: the fields of commands and events in their order, and the numbers of words."""

from itertools import pairwise
from typing import Final

from raftbook.vocabulary import types
from raftbook.vocabulary.commands import OF_TRADERS, TABLE, field_counts
from raftbook.vocabulary.events import EVENT_CLASSES, OrderState
from raftbook.vocabulary.records import AccountRecord, Instrument

WORDS: Final = {
    "`side`": types.Side,
    "`order_type`": types.OrderType,
    "`time_in_force`": types.TimeInForce,
    "`self_trade_prevention`": types.SelfTradePrevention,
    "`peg`": types.Peg,
    "`trigger`": types.Trigger,
    "`if_reached`": types.IfReached,
    "`list_type`": types.ListType,
    "`fee_asset`": types.FeeAsset,
    "`status` of an order": types.OrderStatus,
    "`status` of an instrument": types.TradingStatus,
    "`status` of an account": types.AccountStatus,
}


def render_commands() -> str:
    lines = ["| type | command | fields | a longer form also has |", "|---|---|---|---|"]
    for row in TABLE:
        if row.kind in OF_TRADERS:
            shortest, *later = (_names(row.kind._fields[a:b]) for a, b in pairwise((0, *field_counts(row.kind))))
            lines.append(f"| {row.number} | `{row.op}` | {shortest} | {'; then '.join(later)} |")
    return "\n".join(lines)


def render_events() -> str:
    kinds: dict[tuple[str, ...], list[str]] = {}
    for kind in types.EventKind:
        kinds.setdefault(EVENT_CLASSES[kind].__struct_fields__[1:], []).append(f"{kind.value} `{kind.label}`")
    rows = {", ".join(names): fields for fields, names in kinds.items()}
    rows |= {
        "an `order`": OrderState.__struct_fields__,
        "an `instrument`": Instrument._fields,
        "the `account` of `account_changed`": AccountRecord._fields,
    }
    return "\n".join(["| kind | fields |", "|---|---|", *(f"| {what} | {_names(of)} |" for what, of in rows.items())])


def render_words() -> str:
    rows = [f"| {name} | {', '.join(f'{one.value} `{one.label}`' for one in enum)} |" for name, enum in WORDS.items()]
    return "\n".join(["| field | numbers |", "|---|---|", *rows])


def _names(names: tuple[str, ...]) -> str:
    return ", ".join(f"`{name}`" for name in names)
