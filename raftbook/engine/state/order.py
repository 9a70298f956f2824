# Compiled with mypyc.
"""An order, its form in events and in snapshots, its list, the queue in which it waits, its group, and its account.

Prices and quantities are integers in the instrument's units. NONE stands where there is no value.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, final

from librt.strings import BytesWriter, write_i16_be, write_i32_be
from mypy_extensions import mypyc_attr

from raftbook.engine.instrument.amounts import Balance, product_fits
from raftbook.engine.instrument.contract import NO_EXPOSURE
from raftbook.engine.instrument.listing import Fees, Leg
from raftbook.engine.state.level_tree import Node
from raftbook.engine.state.steady_dict import SteadyDict
from raftbook.vocabulary.codes import ABOVE, BELOW, BUY, INACTIVE, NONE, OCO, OPEN, SELL, UNTRIGGERED, or_none
from raftbook.vocabulary.commands import TAIL
from raftbook.vocabulary.event_bytes import (
    FALSE,
    NIL,
    TRUE,
    array_head,
    decode_order,
    decode_plain,
    encode_plain,
    without_unset,
    write_integer,
    write_text_bytes,
)
from raftbook.vocabulary.events import SET_BY_ENGINE
from raftbook.vocabulary.snapshot_rows import TermsRow
from raftbook.vocabulary.types import PERCENT_DECIMALS, Number, row_of, with_lowest_terms

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.instrument.contract import Exposure
    from raftbook.engine.instrument.listing import Listing, Settlement
    from raftbook.engine.state.recorder import ChangeRecorder
    from raftbook.vocabulary.events import OrderState
    from raftbook.vocabulary.snapshot_rows import OrderRow, PlainValue
    from raftbook.vocabulary.types import Reason


_FIELDS_BEFORE_TAIL: Final = 19
"""The fields that every OrderState has."""
_HEAD: Final = array_head(_FIELDS_BEFORE_TAIL)
_TAIL_NAMES: Final = [*SET_BY_ENGINE, *[field.name for field in TAIL]]
_AFTER_NIL: Final = (NIL - 0x100) << 8
"""Two bytes as an integer with a sign: nil, and the byte that is added to this. Compiled, this is faster than bytes."""
_TWO_NILS: Final = _AFTER_NIL + NIL


@final
class Tail:
    """The later fields of an order: those that the engine sets, then commands.TAIL as entered, in lowest terms.

    `fields` has those that are set, by name. `plain` has all up to the last of those, and `text` their bytes in events.
    `head` begins an order with this tail. It is as long as that of any other order. A tail never changes.

    `trailing_percent` is in hundredths of a percent, 0 if it has more decimals, and NONE without one.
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


def tail_with(tail: Tail | None, changes: dict[str, object]) -> Tail:
    return Tail(changes if tail is None else {**tail.fields, **changes})


def number_in(tail: Tail | None, name: str) -> int:
    """A field that is an integer or a word, NONE if it is not set."""
    value = None if tail is None else tail.fields.get(name)
    return int(value) if isinstance(value, int) else NONE


def entered_in(tail: Tail | None) -> list[PlainValue]:
    """The part of `plain` that was entered."""
    return [] if tail is None else tail.plain[len(SET_BY_ENGINE) :]


@final
@mypyc_attr(acyclic=True)
class Terms:
    """What an order asks for. `expire_time` is log time, ns.

    If the order was entered with `spend` (in units of the quote asset), `quantity` follows from that. If the engine
    has worked out a term of a new order, `entered` has the terms as they were entered. Those say in `cut_short` why an
    order for an amount cannot use all of it.
    """

    __slots__ = ("cut_short", "display_quantity", "entered", "expire_time", "price", "quantity", "spend", "stop_price")

    def __init__(self, price: i64, quantity: i64, stop_price: i64, display_quantity: i64, expire_time: i64) -> None:
        self.price = price
        self.quantity = quantity
        self.stop_price = stop_price
        self.display_quantity = display_quantity
        self.expire_time = expire_time
        self.spend: i64 = NONE
        self.entered: Terms | None = None
        self.cut_short: Reason | None = None

    def keep_as_entered(self) -> Terms:
        """Call this before the engine sets a term."""
        if self.entered is None:
            self.entered = Terms(self.price, self.quantity, self.stop_price, self.display_quantity, self.expire_time)
            self.entered.spend = self.spend
        return self.entered

    def row(self) -> list[PlainValue]:
        """The terms in a snapshot."""
        values: list[PlainValue] = [
            or_none(self.price),
            or_none(self.quantity),
            or_none(self.stop_price),
            or_none(self.display_quantity),
            or_none(self.expire_time),
        ]
        return values if self.spend == NONE else [*values, self.spend]

    def differs_in_quantity_alone(self, other: Terms) -> bool:
        """Whether all but the quantity is the same."""
        return (
            self.price == other.price
            and self.stop_price == other.stop_price
            and self.display_quantity == other.display_quantity
            and self.expire_time == other.expire_time
        )


class OrderRequest:
    """What a new order says besides its account and its terms. request.py reads it from the log."""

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


@final
class Order:
    """quantity = filled + leaves + canceled, always.

    `client_order_id` is in UTF-8. `notional` is the sum of price times quantity over the order's trades.
    `hidden_quantity` is the part of the leaves that an iceberg in the book does not show. `arrival` counts the stops of
    a book in the order in which they came. `entered` holds the terms of the first submission once they have changed.
    `text` has the fields up to `quantity`, as events have them; call `renew_text` when one of them has changed.
    `closed` is what `write` writes, once the order has ended.

    If money backs the order, it has the `fees` that its account had when it was accepted or last replaced. `held` is
    what it holds while it waits (settlement.py). In a contract, it has an `exposure` instead, and its position
    holds. The orders of a list have neither, since their `order_list` does. Where an instrument limits positions, an
    order has both.
    """

    __slots__ = (
        "account",
        "arrival",
        "client_order_id",
        "closed",
        "display_quantity",
        "earlier",
        "entered",
        "expire_time",
        "exposure",
        "fees",
        "filled_quantity",
        "group",
        "held",
        "hidden_quantity",
        "later",
        "leaves_quantity",
        "level",
        "listing",
        "names_end",
        "next",
        "notional",
        "order_id",
        "order_list",
        "order_type",
        "post_only",
        "previous",
        "price",
        "quantity",
        "self_trade_prevention",
        "side",
        "status",
        "stop_price",
        "tail",
        "text",
        "time_in_force",
    )

    def __init__(self, order_id: i64, account: Account, request: OrderRequest, listing: Listing, terms: Terms) -> None:
        """The order that `request` enters."""
        self.order_id = order_id
        self.client_order_id = request.client_order_id
        self.account = account
        self.listing = listing
        self.side = request.side
        self.order_type = request.order_type
        self.time_in_force = request.time_in_force
        self.post_only = request.post_only
        self.price = terms.price
        self.quantity = terms.quantity
        self.stop_price = terms.stop_price
        self.display_quantity = terms.display_quantity
        self.expire_time = terms.expire_time
        prevention = request.self_trade_prevention
        if prevention == NONE:
            prevention = listing.self_trade_prevention
        self.self_trade_prevention = prevention
        self.tail = request.tail
        self.text = b""
        self.names_end: i64 = 0
        self.entered = terms.entered
        self.closed: bytes | None = None
        self.fees = None if listing.settlement is None else listing.settlement.fees_of(account.name)
        self.held: i64 = 0
        self.exposure: Exposure | None = None
        self.filled_quantity: i64 = 0
        self.leaves_quantity = terms.quantity
        self.hidden_quantity: i64 = 0
        self.notional: i64 = 0
        self.status: i64 = OPEN if terms.stop_price == NONE else UNTRIGGERED
        if request.tail is not None and request.tail.trailing_percent != NONE:
            self.status = UNTRIGGERED
        self.order_list: OrderList | None = None
        self.arrival: i64 = 0
        # Its place in the book; None for all three while it has none.
        self.level: PriceLevel | None = None
        self.previous: Order | None = None
        self.next: Order | None = None
        # The same for its group, while it is live.
        self.group: OrderGroup | None = None
        self.earlier: Order | None = None
        self.later: Order | None = None
        # Compiled, attributes that are set after the first call of a method would be checked at each use.
        self.renew_text()

    @property
    def symbol(self) -> str:
        return self.listing.symbol

    @property
    def is_live(self) -> bool:
        """Whether it has not ended yet."""
        return self.status in (OPEN, UNTRIGGERED, INACTIVE)

    @property
    def trigger(self) -> i64:
        """Of a stop: whether it waits for a last trade ABOVE or BELOW its stop price."""
        return trigger_of(self.order_type, self.side, self.tail)

    @property
    def is_trailing(self) -> bool:
        """Whether it has started to trail."""
        return self.tail is not None and "trailing_since" in self.tail.fields

    def set_trailing_since(self, time: int | None) -> None:
        self.tail = tail_with(self.tail, {"trailing_since": time})
        self.renew_text()

    def resize(self, quantity: i64, display_quantity: i64) -> None:
        """The only way in which these two terms of a live order change."""
        before = later_tips(self.quantity, self.display_quantity)
        self.account.later_tips += later_tips(quantity, display_quantity) - before
        self.quantity = quantity
        self.display_quantity = display_quantity
        self.renew_text()

    def leg(self) -> Leg:
        assert self.fees is not None, "the order is not backed by money"
        return Leg(self.side, self.price, self.leaves_quantity, self.fees)

    def fill(self, price: i64, quantity: i64) -> None:
        self.filled_quantity += quantity
        self.leaves_quantity -= quantity
        self.notional += price * quantity

    def hold(self) -> None:
        """Let a waiting order hold what it needs now. O(1)."""
        if self.order_list is not None:
            self.order_list.hold()
            return
        settlement, fees = self.listing.settlement, self.fees
        assert settlement is not None, "the order is not backed by money"
        assert fees is not None, "an order that is backed by money has fees"
        if settlement.contract is not None:
            exposure = settlement.contract.exposure(self.side, self.price, self.leaves_quantity, fees.highest)
            self.account.expose(settlement, self.exposure, exposure)
            self.exposure = exposure
            return
        held = settlement.needed(self.side, self.price, self.leaves_quantity, fees)
        self.account.balance(settlement.asset_of(self.side)).held += held - self.held
        self.held = held
        if settlement.exposures is not None:
            exposure = settlement.exposure_of(self.leg())
            self.account.expose(settlement, self.exposure, exposure)
            self.exposure = exposure

    def release(self) -> None:
        """The order waits no more. O(1)."""
        settlement = self.listing.settlement
        assert settlement is not None, "the order is not backed by money"
        if self.exposure is not None:
            self.account.expose(settlement, self.exposure, NO_EXPOSURE)
            self.exposure = None
        if self.held != 0:
            self.account.balance(settlement.asset_of(self.side)).held -= self.held
            self.held = 0

    def notional_fits(self) -> bool:
        """Whether the notional fits 64 bits if all that is left trades at the order's own price."""
        return product_fits(self.price, self.leaves_quantity, self.notional)

    def matches(self, request: OrderRequest) -> bool:
        """Whether `request` has the same values in all fields that a replace cannot change."""
        listing, prevention = self.listing, request.self_trade_prevention
        return (
            request.symbol == listing.symbol
            and request.side == self.side
            and request.order_type == self.order_type
            and request.time_in_force == self.time_in_force
            and request.post_only == self.post_only
            and (listing.self_trade_prevention if prevention == NONE else prevention) == self.self_trade_prevention
            and entered_in(request.tail) == entered_in(self.tail)
        )

    def terms(self) -> Terms:
        return Terms(self.price, self.quantity, self.stop_price, self.display_quantity, self.expire_time)

    def entered_terms(self) -> Terms:
        """The terms of the first submission. A repeated submission is recognized by them."""
        return self.terms() if self.entered is None else self.entered

    def keep_entered_terms(self) -> None:
        """Call this before any of the terms changes."""
        if self.entered is None:
            self.entered = self.terms()

    def renew_text(self) -> None:
        """Write `text` from the fields."""
        out = self.listing.scratch
        words: int = (
            self.side << 24 | self.order_type << 16 | self.time_in_force << 8 | (TRUE if self.post_only else FALSE)
        )
        out.truncate(0)
        if self.tail is None:
            out.write(_HEAD)
        else:
            out.write(self.tail.head)
        write_integer(out, self.order_id)
        write_text_bytes(out, self.client_order_id)
        out.write(self.account.text)
        self.names_end = len(out)
        out.write(self.listing.text)
        write_i32_be(out, words)
        write_integer(out, self.price)
        write_integer(out, self.quantity)
        self.text = out.getvalue()

    @property
    def names(self) -> bytes:
        """Order id, client order id and account, as a trade has them."""
        return self.text[len(_HEAD) : self.names_end]

    def write(self, out: BytesWriter) -> None:
        """The fields of an OrderState, in its order."""
        if self.closed is not None:
            out.write(self.closed)
            return
        out.write(self.text)
        if self.filled_quantity == 0:
            out.append(0)
            write_integer(out, self.leaves_quantity)
            out.append(0)
        else:
            write_integer(out, self.filled_quantity)
            write_integer(out, self.leaves_quantity)
            write_integer(out, self.notional)
        if self.stop_price == self.display_quantity == self.expire_time == NONE:
            status: int = self.status
            nil_and_mode: int = _AFTER_NIL + self.self_trade_prevention
            out.append(status)
            write_i16_be(out, _TWO_NILS)
            write_integer(out, self.leaves_quantity)
            write_i16_be(out, nil_and_mode)
        else:
            write_integer(out, self.status)
            write_integer(out, self.stop_price)
            write_integer(out, self.display_quantity)
            write_integer(out, self.leaves_quantity - self.hidden_quantity)
            write_integer(out, self.expire_time)
            write_integer(out, self.self_trade_prevention)
        if self.tail is not None:
            out.write(self.tail.text)

    def row(self) -> list[PlainValue]:
        """The order in a snapshot."""
        entered = self.entered
        values: list[PlainValue] = [
            self.order_id,
            self.client_order_id.decode(),
            self.account.name,
            self.listing.symbol,
            self.side,
            self.order_type,
            self.time_in_force,
            self.post_only,
            or_none(self.price),
            self.quantity,
            self.filled_quantity,
            self.leaves_quantity,
            self.notional,
            self.status,
            or_none(self.stop_price),
            or_none(self.display_quantity),
            self.hidden_quantity,
            or_none(self.expire_time),
            self.self_trade_prevention,
            None if entered is None else entered.row(),
        ]
        fees, tail = self.fees, self.tail
        if fees is not None and self.is_live:
            values += [fees.maker, fees.taker]
        elif tail is not None:
            values += [None, None]
        return values if tail is None else values + tail.plain

    def state(self) -> OrderState:
        """The order as it stands, for whoever reads it."""
        out = BytesWriter()
        self.write(out)
        return decode_order(out.getvalue())


def later_tips(quantity: i64, display_quantity: i64) -> i64:
    """How many tips an order has after its first."""
    if display_quantity == NONE:
        return 0
    return (quantity - 1) // display_quantity


def trigger_of(order_type: i64, side: i64, tail: Tail | None) -> i64:
    named: i64 = number_in(tail, "trigger")
    if named != NONE:
        return named
    of_buy = row_of(order_type).trigger
    if side == BUY:
        return of_buy
    return ABOVE + BELOW - of_buy


@final
class OrderList:
    """The live `orders` of a list, by order id, and what they hold together.

    An order that has ended still knows its list, but the list forgets it. So no cycle of references remains.
    """

    __slots__ = ("account", "entry_id", "exposure", "held_base", "held_quote", "list_id", "listing", "orders")

    def __init__(self, member: Order) -> None:
        """The list of this order, still empty."""
        self.account = member.account
        self.listing = member.listing
        self.list_id = number_in(member.tail, "list_id")
        self.entry_id = NONE if number_in(member.tail, "list_type") == OCO else self.list_id
        self.orders: list[Order] = []
        self.held_base: i64 = 0
        self.held_quote: i64 = 0
        self.exposure: Exposure = NO_EXPOSURE

    def add(self, order: Order) -> None:
        order.order_list = self
        self.orders.append(order)

    def others(self, order: Order) -> list[Order]:
        return [other for other in self.orders if other is not order]

    def partner(self, order: Order) -> Order | None:
        """The other order of its pair, if that is live."""
        for other in self.orders:
            if other is not order and self.entry_id not in (order.order_id, other.order_id):
                return other
        return None

    def needed(self, side: i64, changed: dict[int, Leg]) -> int:
        """What it would hold of the asset of this side if some of its orders, by order id, had other terms."""
        assert self.listing.settlement is not None, "the list is not backed by money"
        entry, others = self.legs(changed)
        return self.listing.settlement.needed_by_list(side, entry, others)

    def legs(self, changed: dict[int, Leg]) -> tuple[Leg | None, list[Leg]]:
        """Its entry if that is live, and its other orders. `changed` replaces some of them, by order id."""
        legs = {order.order_id: order.leg() for order in self.orders} | changed
        entry = legs.pop(self.entry_id, None)
        return entry, [*legs.values()]

    def hold(self) -> None:
        """Hold what its orders need now. O(1)."""
        settlement = self.listing.settlement
        if settlement is None:
            return
        if settlement.contract is not None or settlement.exposures is not None:
            entry, others = self.legs({})
            exposure = settlement.exposure(entry, others)
            self.account.expose(settlement, self.exposure, exposure)
            self.exposure = exposure
        if settlement.contract is None:
            base: i64 = self.needed(SELL, {})
            quote: i64 = self.needed(BUY, {})
            if base != self.held_base:
                self.account.balance(settlement.base_asset).held += base - self.held_base
            if quote != self.held_quote:
                self.account.balance(settlement.quote_asset).held += quote - self.held_quote
            self.held_base = base
            self.held_quote = quote


@final
class PriceLevel(Node):
    """The queue of the orders at one price, longest waiting first.

    `quantity` is what the orders show together, and `total` includes what they hide. Both may be beyond 64 bits: of
    stops, and of the orders without a price in an auction. While an order is in the queue, it holds the money that it
    needs (settlement.py). `better` and `worse` are the neighbours of the level on its side.

    Only `append`, `remove`, `trade` and `reduce` change the queue, and each tells the `recorder`. The feeds and the
    tape are made of these records, so they need no rule about any type of order. They name the queue by its `key`
    (vocabulary/execution.py). `sign` is -1 for bids.
    """

    __slots__ = ("better", "head", "key", "order_count", "price", "quantity", "recorder", "tail", "worse")

    def __init__(self, price: i64, sign: i64, recorder: ChangeRecorder) -> None:
        self.price = price
        self.rank = price * sign
        self.total = 0
        self.parent = None
        self.better: PriceLevel | None = None
        self.worse: PriceLevel | None = None
        self.key: i64 = price
        if sign < 0:
            self.key = -1 - price
        self.recorder = recorder
        self.quantity: int = 0
        self.order_count: i64 = 0
        self.head: Order | None = None
        self.tail: Order | None = None

    def append(self, order: Order) -> None:
        """Join the back of the queue. O(1)."""
        last = self.tail
        if last is None:
            self.head = order
        else:
            last.next = order
        order.previous = last
        order.level = self
        self.tail = order
        # As variables of type int, which has no bounds, also where this is compiled.
        shown: int = order.leaves_quantity - order.hidden_quantity
        self.quantity += shown
        self.add_to_total(order.leaves_quantity)
        self.order_count += 1
        if self.recorder.is_on:
            self.recorder.record(order.order_id, self.key, shown, shown, self.quantity, self.order_count)
        if order.fees is not None:
            order.hold()

    def remove(self, order: Order) -> None:
        """Leave the queue from any place in it. O(1)."""
        before, after = order.previous, order.next
        if before is None:
            self.head = after
        else:
            before.next = after
        if after is None:
            self.tail = before
        else:
            after.previous = before
        order.level = None
        order.previous = None
        order.next = None
        shown: int = order.leaves_quantity - order.hidden_quantity
        if order.leaves_quantity != 0:
            self.quantity -= shown
            self.add_to_total(-order.leaves_quantity)
        self.order_count -= 1
        if self.recorder.is_on:
            self.recorder.record(order.order_id, self.key, NONE, -shown, self.quantity, self.order_count)
        if order.held != 0 or order.exposure is not None:
            order.release()

    def has_room_for(self, quantity: int) -> bool:
        """Whether all quantities at this price still fit 64 bits if this one is added."""
        # Compiled, a comparison with MAX_INTEGER takes longer.
        return (self.total + quantity) >> 63 == 0

    def trade(self, order: Order, quantity: int) -> None:
        """An order of the queue has traded so much of what it showed. Call this after `Order.fill`."""
        self.quantity -= quantity
        self.add_to_total(-quantity)
        if self.recorder.is_on:
            shown = order.leaves_quantity - order.hidden_quantity
            self.recorder.record_trade(order.order_id, self.key, shown, -quantity, self.quantity, self.order_count)

    def reduce(self, order: Order, quantity: i64) -> None:
        """Take this quantity, which is less than its leaves, off an order of the queue, the hidden part first.

        The order keeps its place, and something to show. O(1).
        """
        assert order.level is self, "the order waits at another level"
        assert 0 <= quantity < order.leaves_quantity, "an order in the queue must keep something"
        hidden: int = min(order.hidden_quantity, quantity)
        shown: int = quantity - hidden
        order.leaves_quantity -= quantity
        order.hidden_quantity -= hidden
        self.quantity -= shown
        self.add_to_total(-quantity)
        if shown != 0 and self.recorder.is_on:
            left = order.leaves_quantity - order.hidden_quantity
            self.recorder.record(order.order_id, self.key, left, -shown, self.quantity, self.order_count)
        if order.fees is not None:
            order.hold()

    def refresh(self, order: Order) -> None:
        """The tip of this iceberg is gone: the next one joins the back of the queue. O(1)."""
        self.remove(order)
        order.hidden_quantity = max(0, order.leaves_quantity - order.display_quantity)
        self.append(order)

    def __iter__(self) -> Iterator[Order]:
        """Every order, longest waiting first."""
        order = self.head
        while order is not None:
            yield order
            order = order.next


@final
class OrderGroup:
    """The live orders of one account in one instrument that have the same side and session, linked by order id.

    A mass cancel takes whole groups, so it never looks at an order that stays. Only level5.py sets a `reason`.
    """

    __slots__ = ("count", "first", "in_book", "last", "reason", "session_id", "side")

    def __init__(self, in_book: OrdersInBook, side: i64, session_id: i64) -> None:
        self.in_book = in_book
        self.side = side
        self.session_id = session_id
        self.reason: Reason | None = None
        self.count: i64 = 0
        self.first: Order | None = None
        self.last: Order | None = None

    def append(self, order: Order) -> None:
        last = self.last
        if last is None:
            self.first = order
        else:
            last.later = order
            order.earlier = last
        self.last = order
        order.group = self
        self._count(order, 1)

    def remove(self, order: Order) -> None:
        earlier, later = order.earlier, order.later
        if earlier is None:
            self.first = later
        else:
            earlier.later = later
            order.earlier = None
        if later is None:
            self.last = earlier
        else:
            later.earlier = earlier
            order.later = None
        order.group = None
        self._count(order, -1)

    def _count(self, order: Order, change: i64) -> None:
        self.count += change
        self.in_book.count += change
        if order.tail is not None and order.tail.trailing_percent != NONE:
            self.in_book.trailing_count += change

    def __iter__(self) -> Iterator[Order]:
        order = self.first
        while order is not None:
            yield order
            order = order.later


@final
class OrdersInBook:
    """Counts the live orders of one account in one instrument. `groups` has those of its groups that have no reason."""

    __slots__ = ("by_price", "count", "groups", "symbol", "trailing_count")

    def __init__(self, symbol: str) -> None:
        self.symbol = symbol
        self.count: i64 = 0
        self.trailing_count: i64 = 0
        """Those with a `trailing_percent`."""
        self.groups: list[OrderGroup] = []
        self.by_price: dict[int, list[tuple[int, int]]] | None = None
        """A heap for each side, which self_trade.py keeps during an auction. It is not part of the state."""

    def group(self, side: i64, session_id: i64) -> OrderGroup:
        """O(sessions of the account)."""
        for group in self.groups:
            if group.side == side and group.session_id == session_id:
                return group
        new = OrderGroup(self, side, session_id)
        self.groups = [group for group in self.groups if group.count > 0 or group.session_id == session_id] + [new]
        return new


@final
class Account:
    """One account's live orders by client order id, in order-id order, with the untriggered stops.

    `in_books` has them by symbol. One of these may be empty, `emptied`, since most accounts come back to the same book.
    `balances` has what the account owns and holds, by asset. `order_count` and `later_tips` count for its limits.
    """

    __slots__ = (
        "balances",
        "closed_orders",
        "emptied",
        "in_books",
        "later_tips",
        "name",
        "open_orders",
        "order_count",
        "text",
    )

    def __init__(self, name: str, closed_orders: SteadyDict[bytes, bytes]) -> None:
        self.name = name
        self.closed_orders = closed_orders
        """Those that are remembered, by client order id (closed_orders.py)."""
        self.open_orders: SteadyDict[bytes, Order] = SteadyDict()
        self.in_books: dict[str, OrdersInBook] = {}
        self.emptied: OrdersInBook | None = None
        self.order_count: i64 = 0
        self.later_tips: i64 = 0
        self.balances: dict[str, Balance] = {}
        out = BytesWriter()
        write_text_bytes(out, name.encode())
        self.text = out.getvalue()
        """The name as events have it."""

    def balance(self, asset: str) -> Balance:
        """What it has of this asset. O(1)."""
        balance = self.balances.get(asset)
        if balance is None:
            balance = self.balances[asset] = Balance()
        return balance

    def expose(self, settlement: Settlement, before: Exposure | None, after: Exposure) -> None:
        """One of its orders or lists has another exposure. O(1)."""
        contract, exposures = settlement.contract, settlement.exposures
        if contract is not None:
            contract.expose(contract.position(self.name, self.balance(settlement.quote_asset)), before, after)
            return
        assert exposures is not None, "the instrument counts exposures"
        total = exposures.pop(self.name, NO_EXPOSURE).plus(before or NO_EXPOSURE, -1).plus(after, 1)
        if not total.is_empty:
            exposures[self.name] = total


def order_of(row: OrderRow, request: OrderRequest, listing: Listing, account: Account) -> Order:
    """An order from a snapshot: `request` enters it again. The invariants check its terms when all is restored."""
    request.client_order_id = row.client_order_id.encode()
    request.side = int(row.side)
    request.order_type = int(row.order_type)
    request.time_in_force = int(row.time_in_force)
    request.post_only = row.post_only
    request.self_trade_prevention = int(row.self_trade_prevention)
    request.tail = tail_of(row)
    order = Order(row.order_id, account, request, listing, terms_of(row))
    order.status = int(row.status)
    order.filled_quantity = row.filled_quantity
    order.leaves_quantity = row.leaves_quantity
    order.notional = row.notional
    order.hidden_quantity = row.hidden_quantity
    if row.entered is not None:
        order.entered = terms_of(row.entered)
    if isinstance(row.maker_fee, int) and isinstance(row.taker_fee, int):
        order.fees = _fees_of(row.maker_fee, row.taker_fee, order.fees)
    return order


def _fees_of(maker_fee: int, taker_fee: int, current: Fees | None) -> Fees:
    """`current` are those of the account now. Most orders have them."""
    if current is not None and (current.maker, current.taker) == (maker_fee, taker_fee):
        return current
    return Fees(maker_fee, taker_fee)


def terms_of(row: OrderRow | TermsRow) -> Terms:
    terms = Terms(
        _or_missing(row.price),
        _or_missing(row.quantity),
        _or_missing(row.stop_price),
        _or_missing(row.display_quantity),
        _or_missing(row.expire_time),
    )
    if isinstance(row, TermsRow) and row.spend is not None:
        terms.spend = row.spend
    return terms


def _or_missing(value: int | None) -> int:
    return NONE if value is None else value
