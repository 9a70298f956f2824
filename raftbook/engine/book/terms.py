# Compiled with mypyc.
"""The terms of an order, such as price and quantity, and its optional later fields (its tail).

Prices and quantities are integers in the instrument's units. NONE marks a missing value.
"""

from operator import attrgetter
from typing import TYPE_CHECKING, Final, final

from mypy_extensions import mypyc_attr

from raftbook.vocabulary.codes import NONE, or_none
from raftbook.vocabulary.commands import TAIL
from raftbook.vocabulary.event_bytes import (
    array_head,
    decode_plain,
    encode_plain,
    without_unset,
)
from raftbook.vocabulary.events import SET_BY_ENGINE
from raftbook.vocabulary.snapshot_rows import TermsRow
from raftbook.vocabulary.types import PERCENT_DECIMALS, Number, with_lowest_terms

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.vocabulary.snapshot_rows import OrderRow, PlainValue
    from raftbook.vocabulary.types import Reason


_FIELDS_BEFORE_TAIL: Final = 19
"""The number of fields that every OrderState has."""
HEAD: Final = array_head(_FIELDS_BEFORE_TAIL)
_TAIL_NAMES: Final = [*SET_BY_ENGINE, *[field.name for field in TAIL]]
_tail_of_row: Final = attrgetter(*_TAIL_NAMES)
_NO_TAIL: Final = tuple([None for _ in _TAIL_NAMES])


@final
class Tail:
    """An order's optional later fields. Immutable.

    First come the fields that the engine sets, then those of commands.TAIL, with trailing decimal zeros removed from
    numbers. `fields` has the fields that are set, by name. `plain` lists all values up to the last one set, and `text`
    is their encoding for events. `head` is the array header of an order with this tail; it has the same length for
    every order. `trailing_percent` is in hundredths of a percent. It is NONE if unset, and 0 if it has too many
    decimals.
    """

    __slots__ = ("fields", "head", "plain", "text", "trailing_percent")

    def __init__(self, fields: dict[str, object]) -> None:
        self.fields = {name: value for name, value in fields.items() if value is not None}
        values = without_unset([fields.get(name) for name in _TAIL_NAMES], 0)
        array = encode_plain(values)
        self.plain: list[PlainValue] = decode_plain(array)
        self.text = array[len(array_head(len(values))) :]
        self.head = array_head(_FIELDS_BEFORE_TAIL + len(values))
        percent = fields.get("trailing_percent")
        self.trailing_percent: int = (percent.to_units(PERCENT_DECIMALS) or 0) if isinstance(percent, Number) else NONE


def tail_of(order: object) -> Tail | None:
    """The tail of a NewOrder or an OrderRow. None if none of its fields is set."""
    values = without_unset([getattr(order, name, None) for name in _TAIL_NAMES], 0)
    return Tail(dict(zip(_TAIL_NAMES, with_lowest_terms(values), strict=False))) if values else None


def has_tail(row: OrderRow) -> bool:
    """Whether any tail field of the row is set. Most orders have none, and this is faster than `tail_of`."""
    is_empty: bool = _tail_of_row(row) == _NO_TAIL
    return not is_empty


def tail_with(tail: Tail | None, changes: dict[str, object]) -> Tail:
    return Tail(changes if tail is None else {**tail.fields, **changes})


def number_in(tail: Tail | None, name: str) -> int:
    """The value of an integer or enum field of the tail, or NONE if it is not set."""
    value = None if tail is None else tail.fields.get(name)
    return int(value) if isinstance(value, int) else NONE


def entered_in(tail: Tail | None) -> list[PlainValue]:
    """The values of the tail that the client entered, without those that the engine sets."""
    return [] if tail is None else tail.plain[len(SET_BY_ENGINE) :]


@final
@mypyc_attr(acyclic=True)
class OrderTerms:
    """An order's prices, quantities and expiry. `expire_time` is log time in ns.

    If the order was entered with `spend` (in units of the quote asset), `quantity` is computed from that. If the engine
    has computed any term of a new order, `entered` keeps the terms as the client sent them. `entered.cut_short` is the
    reason why an order with `spend` or `proceeds` cannot trade that whole amount.

    The terms in `entered` also keep an order's past. `lowered_from` is NONE until the venue lowers the order. Then it
    is the quantity that the order's owner last gave it. `replaces` identifies its last replaces (replace_commands.py).
    """

    __slots__ = (
        "cut_short",
        "display_quantity",
        "entered",
        "expire_time",
        "lowered_from",
        "price",
        "quantity",
        "replaces",
        "spend",
        "stop_price",
    )

    def __init__(self, price: i64, quantity: i64, stop_price: i64, display_quantity: i64, expire_time: i64) -> None:
        self.price = price
        self.quantity = quantity
        self.stop_price = stop_price
        self.display_quantity = display_quantity
        self.expire_time = expire_time
        self.spend: i64 = NONE
        self.entered: OrderTerms | None = None
        self.cut_short: Reason | None = None
        self.lowered_from: i64 = NONE
        self.replaces: bytes | None = None

    def keep_as_entered(self) -> OrderTerms:
        """Save a copy of these terms as `entered`, once, and return it. Call it before the engine sets a term."""
        if self.entered is None:
            self.entered = OrderTerms(
                self.price, self.quantity, self.stop_price, self.display_quantity, self.expire_time
            )
            self.entered.spend = self.spend
        return self.entered

    def row(self) -> list[PlainValue]:
        """The fields of a TermsRow in a snapshot."""
        values: list[PlainValue] = [
            or_none(self.price),
            or_none(self.quantity),
            or_none(self.stop_price),
            or_none(self.display_quantity),
            or_none(self.expire_time),
        ]
        return values + without_unset([or_none(self.spend), or_none(self.lowered_from), self.replaces], 0)

    def differs_in_quantity_alone(self, other: OrderTerms) -> bool:
        """Whether the terms are equal, ignoring the quantity."""
        return (
            self.price == other.price
            and self.stop_price == other.stop_price
            and self.display_quantity == other.display_quantity
            and self.expire_time == other.expire_time
        )


class OrderRequest:
    """The fields of a new order other than its account and its terms. request.py reads them from the log."""

    __slots__ = (
        "client_order_id",
        "order_type",
        "post_only",
        "self_trade_prevention",
        "side",
        "symbol",
        "tail",
        "time_in_force",
    )

    def __init__(self) -> None:
        self.symbol = ""
        self.client_order_id = b""
        self.side: i64 = NONE
        self.order_type: i64 = NONE
        self.time_in_force: i64 = NONE
        self.post_only = False
        self.self_trade_prevention: i64 = NONE
        self.tail: Tail | None = None


def terms_of(row: OrderRow | TermsRow) -> OrderTerms:
    terms = OrderTerms(
        _or_missing(row.price),
        _or_missing(row.quantity),
        _or_missing(row.stop_price),
        _or_missing(row.display_quantity),
        _or_missing(row.expire_time),
    )
    if isinstance(row, TermsRow):
        terms.spend, terms.lowered_from = _or_missing(row.spend), _or_missing(row.lowered_from)
        terms.replaces = row.replaces
    return terms


def _or_missing(value: int | None) -> int:
    return NONE if value is None else value
