# Compiled with mypyc.
"""The engine's orders and order lists, and their encoding in events and snapshots.

Prices and quantities are integers in the instrument's units. NONE marks a missing value.
"""

from typing import TYPE_CHECKING, Final, final

from librt.strings import BytesWriter, write_i16_be, write_i32_be

from raftbook.engine.book.terms import (
    HEAD,
    OrderRequest,
    OrderTerms,
    Tail,
    entered_in,
    has_tail,
    number_in,
    tail_of,
    tail_with,
    terms_of,
)
from raftbook.engine.instrument.amounts import product_fits
from raftbook.engine.instrument.contract import NO_EXPOSURE
from raftbook.engine.instrument.listing import Fees, OrderLeg
from raftbook.vocabulary.codes import ABOVE, BELOW, BUY, INACTIVE, NONE, OCO, OPEN, SELL, UNTRIGGERED, or_none
from raftbook.vocabulary.event_bytes import (
    FALSE,
    NIL,
    TRUE,
    decode_order,
    write_integer,
    write_text_bytes,
)
from raftbook.vocabulary.types import row_of

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.book.account import Account, OrderGroup
    from raftbook.engine.book.price_level import PriceLevel
    from raftbook.engine.instrument.contract import Exposure
    from raftbook.engine.instrument.listing import Listing
    from raftbook.vocabulary.events import OrderState
    from raftbook.vocabulary.snapshot_rows import OrderRow, PlainValue


_AFTER_NIL: Final = (NIL - 0x100) << 8
"""Add a byte to this to get a signed 16-bit integer that encodes nil and then that byte.

Compiled code writes such an integer faster than bytes.
"""
_TWO_NILS: Final = _AFTER_NIL + NIL


@final
class Order:
    """An order in the engine. Its quantity is always filled + leaves (still open) + canceled.

    `client_order_id` is in UTF-8. `notional` is the sum of price times quantity over the order's trades.
    `hidden_quantity` is the part of the leaves that a resting iceberg does not display. `arrival` numbers a book's
    stops in the order in which they were queued. `entered` holds the original terms once they have changed. `encoded`
    caches the CBOR of the fields up to `quantity`; call `encode_again` after changing one. `closed` caches the whole
    encoding once the order has ended. `tail` has the optional later fields, such as a trailing stop's, or is None.

    If money backs the order, `fees` are its account's rates when it was accepted or last replaced. `held` is the amount
    reserved for it while it waits (settlement.py). In a contract it has an `exposure` instead, and its position holds
    the funds. In a spot instrument that limits positions, it has both. The orders of a list have neither, since their
    `order_list` holds for all of them.
    """

    __slots__ = (
        "account",
        "arrival",
        "client_order_id",
        "closed",
        "display_quantity",
        "earlier",
        "encoded",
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
        "time_in_force",
    )

    def __init__(
        self, order_id: i64, account: Account, request: OrderRequest, listing: Listing, terms: OrderTerms
    ) -> None:
        """Create a new order from a request and its validated terms."""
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
        self.encoded = b""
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
        # The order's price level and its neighbours there. All three are None while it is in no queue.
        self.level: PriceLevel | None = None
        self.previous: Order | None = None
        self.next: Order | None = None
        # The order's OrderGroup and its neighbours there, while it is live.
        self.group: OrderGroup | None = None
        self.earlier: Order | None = None
        self.later: Order | None = None
        # Keep this call last. Compiled, an attribute that is first set after a method call is checked at each use.
        self.encode_again()

    @property
    def symbol(self) -> str:
        return self.listing.symbol

    @property
    def is_live(self) -> bool:
        """Whether the order has not ended yet."""
        return self.status in (OPEN, UNTRIGGERED, INACTIVE)

    @property
    def trigger(self) -> i64:
        """ABOVE if a trade at or above the stop price triggers this stop, BELOW if a trade at or below it does."""
        return trigger_of(self.order_type, self.side, self.tail)

    @property
    def is_trailing(self) -> bool:
        """Whether this stop has started to trail."""
        return self.tail is not None and "trailing_since" in self.tail.fields

    @property
    def is_lowered(self) -> bool:
        """Whether the venue has lowered the order's quantity, from STOPS_LEVEL on."""
        return self.entered is not None and self.entered.lowered_from != NONE

    def note_lowered(self) -> None:
        """Call this before the venue lowers the quantity."""
        if not self.is_lowered:
            self.keep_entered_terms().lowered_from = self.quantity

    def set_trailing_since(self, time: int | None) -> None:
        self.tail = tail_with(self.tail, {"trailing_since": time})
        self.encode_again()

    def resize(self, quantity: i64, display_quantity: i64) -> None:
        """Change a live order's quantity and displayed quantity.

        Always use this: it updates `later_peaks` and `encoded`.
        """
        before = later_peaks(self.quantity, self.display_quantity)
        self.account.later_peaks += later_peaks(quantity, display_quantity) - before
        self.quantity = quantity
        self.display_quantity = display_quantity
        self.encode_again()

    def leg(self) -> OrderLeg:
        assert self.fees is not None, "the order is not backed by money"
        return OrderLeg(self.side, self.price, self.leaves_quantity, self.fees)

    def fill(self, price: i64, quantity: i64) -> None:
        self.filled_quantity += quantity
        self.leaves_quantity -= quantity
        self.notional += price * quantity

    def hold(self) -> None:
        """Update the funds and the exposure that a waiting order holds, to match its open quantity. O(1)."""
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
        """Release the funds and the exposure that the order holds. O(1)."""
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

    def terms(self) -> OrderTerms:
        return OrderTerms(self.price, self.quantity, self.stop_price, self.display_quantity, self.expire_time)

    def entered_terms(self) -> OrderTerms:
        """The order's terms as first submitted, before any change.

        They are used to recognize a duplicate submission.
        """
        return self.terms() if self.entered is None else self.entered

    def keep_entered_terms(self) -> OrderTerms:
        """Save the original terms, unless they are saved already, and return them. Call it before any term changes."""
        if self.entered is None:
            self.entered = self.terms()
        return self.entered

    def encode_again(self) -> None:
        """Rebuild the cached encoding `encoded` from the fields."""
        out = self.listing.scratch
        words: int = (
            self.side << 24 | self.order_type << 16 | self.time_in_force << 8 | (TRUE if self.post_only else FALSE)
        )
        out.truncate(0)
        if self.tail is None:
            out.write(HEAD)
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
        self.encoded = out.getvalue()

    @property
    def names(self) -> bytes:
        """Order id, client order id and account, encoded for a trade event."""
        return self.encoded[len(HEAD) : self.names_end]

    def write(self, out: BytesWriter) -> None:
        """Write the order to `out`, encoded as an OrderState."""
        if self.closed is not None:
            out.write(self.closed)
            return
        out.write(self.encoded)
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
        """The fields of the order's OrderRow in a snapshot."""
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
        """A copy of the order's current state, as events show it."""
        out = BytesWriter()
        self.write(out)
        return decode_order(out.getvalue())


def later_peaks(quantity: i64, display_quantity: i64) -> i64:
    """The number of peaks that an iceberg displays after its first. 0 for any other order."""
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
    """A list of linked orders, such as an OCO pair: its live `orders`, sorted by id, and the funds they hold together.

    An order that has ended still knows its list, but the list forgets it. So no cycle of references remains.

    A list that `is_legacy` follows the rules of feature level 8. In any other, `has_traded` says that the limit order
    of its pair has traded.
    """

    __slots__ = (
        "account",
        "entry_id",
        "exposure",
        "has_traded",
        "held_base",
        "held_quote",
        "is_legacy",
        "list_id",
        "listing",
        "orders",
    )

    def __init__(self, member: Order, *, is_legacy: bool) -> None:
        """Create an empty list from the list fields of `member`. The order itself is not added."""
        self.account = member.account
        self.listing = member.listing
        self.list_id = number_in(member.tail, "list_id")
        self.entry_id = NONE if number_in(member.tail, "list_type") == OCO else self.list_id
        self.is_legacy = is_legacy
        self.has_traded = False
        self.orders: list[Order] = []
        self.held_base: i64 = 0
        self.held_quote: i64 = 0
        self.exposure: Exposure = NO_EXPOSURE

    def add(self, order: Order) -> None:
        order.order_list = self
        self.orders.append(order)

    @property
    def entry(self) -> Order | None:
        """The entry order, while it is live."""
        return self.orders[0] if self.orders and self.orders[0].order_id == self.entry_id else None

    def others(self, order: Order) -> list[Order]:
        return [other for other in self.orders if other is not order]

    def partner(self, order: Order) -> Order | None:
        """The other order of this order's pair, or None if there is no live one."""
        for other in self.orders:
            if other is not order and self.entry_id not in (order.order_id, other.order_id):
                return other
        return None

    def needed(self, side: i64, changed: dict[int, OrderLeg]) -> int:
        """The amount that the list would hold of the asset that orders of this side pay with.

        `changed` maps order ids to new terms, which are used instead of those orders' current terms.
        """
        settlement = self.listing.settlement
        assert settlement is not None, "the list is not backed by money"
        entry, others = self.legs(changed)
        needed = settlement.needed_by_list(side, entry, others)
        if self.is_legacy or entry is None or entry.side == side or not others or self.orders[0].filled_quantity == 0:
            return needed
        # Also hold the exits' share of the trades so far. It is not rounded to a lot, and grows no faster than what the
        # entry order brings. Otherwise a trade could raise the hold by more than it brings, after a withdrawal.
        filled: int = self.orders[0].filled_quantity
        quantity: int = filled + entry.leaves
        share = settlement.needed_by_list(side, None, others)
        is_whole = others[0].leaves == self.listing.quantity_of_exits(entry.side, quantity, entry.fees)
        if not (is_whole and settlement.pays_in_base(entry.side)):
            share = -(-share * filled // quantity)
        return max(needed, min(share, settlement.sure_to_bring(OrderLeg(entry.side, entry.price, filled, entry.fees))))

    def legs(self, changed: dict[int, OrderLeg]) -> tuple[OrderLeg | None, list[OrderLeg]]:
        """Returns the leg of the entry order, or None if that is not live, and the legs of the other live orders.

        `changed` maps order ids to OrderLegs that are used instead of the current ones.
        """
        legs = {order.order_id: order.leg() for order in self.orders} | changed
        entry = legs.pop(self.entry_id, None)
        return entry, [*legs.values()]

    def hold(self) -> None:
        """Update the funds and the exposure that the list holds, to match its live orders. O(1)."""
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


def order_of(row: OrderRow, request: OrderRequest, listing: Listing, account: Account) -> Order:
    """Rebuild an order from its snapshot row, overwriting `request`. The invariants check its terms later."""
    request.client_order_id = row.client_order_id.encode()
    request.side = int(row.side)
    request.order_type = int(row.order_type)
    request.time_in_force = int(row.time_in_force)
    request.post_only = row.post_only
    request.self_trade_prevention = int(row.self_trade_prevention)
    request.tail = tail_of(row) if has_tail(row) else None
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
    """Return these rates as Fees. It reuses the account's `current` object if equal, as it is for most orders."""
    if current is not None and (current.maker, current.taker) == (maker_fee, taker_fee):
        return current
    return Fees(maker_fee, taker_fee)
