"""The reference engine's state (orders and books, in plain lists) and the helpers that emit its events."""

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from fractions import Fraction
from math import ceil
from operator import attrgetter
from typing import Any, Final

from msgspec import Raw

from raftbook.extras.simulator.oracle.naive_limits import NaiveLimits
from raftbook.tape.records import Added, Copied, Lowered, Record, Sequence, traded
from raftbook.vocabulary.commands import FROZEN_FIELDS, CorrectTrade, NewList, NewOrder
from raftbook.vocabulary.event_bytes import encode_event, encode_plain
from raftbook.vocabulary.events import (
    NO_INDICATION,
    AuctionEvent,
    Event,
    FeesEvent,
    Indication,
    InstrumentEvent,
    OrderEvent,
    OrderState,
    ScheduleEvent,
    SettlementEvent,
    Trade,
    TradeBroken,
)
from raftbook.vocabulary.records import NO_SCHEDULE, AccountRecord, Instrument, Schedule
from raftbook.vocabulary.types import (
    LIVE_STATUSES,
    NO_WORK_LIMITS,
    EventKind,
    ListType,
    Number,
    OrderStatus,
    OrderType,
    Reason,
    SelfTradePrevention,
    Side,
    TimeInForce,
    TradingStatus,
    Trigger,
    WorkLimits,
)

LARGEST: Final = 2**63 - 1

STOPS: Final = (OrderType.STOP, OrderType.STOP_LIMIT)
WITH_PRICE: Final = (OrderType.LIMIT, OrderType.STOP_LIMIT)
LASTING: Final = (TimeInForce.GTC, TimeInForce.DAY, TimeInForce.GTD)
BY_ITSELF: Final = (
    *(Reason.EXPIRED, Reason.IOC, Reason.NO_LIQUIDITY, Reason.MARKET_PROTECTION, Reason.VOLATILITY),
    *(Reason.SELF_TRADE, Reason.OUT_OF_RANGE, Reason.REPLACED_TO_ZERO),
)


class RefusedError(Exception):
    """Raised to refuse a command. `duplicate` is set if the command repeats one that was refused before.

    `order` is the existing order that already has the command's client order id, if any.
    """

    def __init__(self, reason: Reason, order: NaiveOrder | None = None, *, duplicate: bool = False) -> None:
        super().__init__(reason)
        self.reason = reason
        self.order = order
        self.duplicate = duplicate


def refuse_unless(condition: bool, reason: Reason) -> None:
    if not condition:
        raise RefusedError(reason)


def in_units(number: Number, decimals: int, too_precise: Reason) -> int:
    """Returns the number times 10**decimals. Refuses with `too_precise` if the result is not an integer."""
    units, rest = divmod(number.mantissa * 10**decimals, 10**number.decimals)
    refuse_unless(rest == 0, too_precise)
    return int(units)


def value_of(field: object) -> object:
    """Returns a Number as a Fraction, so that 1.0 equals 1.00. Returns any other value unchanged."""
    return Fraction(field.mantissa, 10**field.decimals) if isinstance(field, Number) else field


def content_of(command: Any) -> tuple[object, ...]:
    """Returns a key for detecting resent commands: all fields except `not_after`, with numbers compared by value."""
    fields = command._replace(not_after=None)
    if isinstance(command, NewList):
        fields = fields._replace(orders=tuple(map(content_of, command.orders)), legacy_rules=None)
    return type(command), *map(value_of, fields)


@dataclass(slots=True, eq=False)
class NaiveOrder:
    """An accepted order. `arrival` is its time priority, lowest first. `fees` is (maker, taker), if it needs funds.

    `peak` is a resting iceberg's visible quantity, otherwise None. `shown` is the quantity last published for the
    order. `best` is the best price that a trailing stop has seen since the trade with the id `trails_from`. `is_paused`
    is set on a stop from a trade bust until the next trade. `costs` is the funds held for a market buy. `runs_out` is
    the cancel reason if a `spend` or `proceeds` order finds too little in the book for its amount. `ends_with` is the
    cancel reason if an interrupted mass cancel has yet to cancel this order.

    An order of a list `has_new_rules` unless the list follows those of level 8. `given_quantity` is the quantity that
    it was accepted with, or last got by a replace. `replaces` has the id and terms of its replaces, oldest first.
    """

    order_id: int
    command: NewOrder
    self_trade_prevention: SelfTradePrevention
    status: OrderStatus
    expire_time: int | None
    fees: tuple[int, int] | None
    price: int | None = None
    stop_price: int | None = None
    quantity: int = 0
    display_quantity: int | None = None
    arrival: int = 0
    filled_quantity: int = 0
    notional: int = 0
    peak: int | None = None
    list_id: int | None = None
    client_list_id: str | None = None
    list_type: ListType | None = None
    trailing_since: int | None = None
    best: int = 0
    trails_from: int = 0
    is_paused: bool = False
    runs_out: Reason | None = None
    costs: int = 0
    shown: int = 0
    ends_with: Reason | None = None
    has_new_rules: bool = False
    is_lowered: bool = False
    pair_has_traded: bool = False
    given_quantity: int = 0
    replaces: tuple[tuple[str, object], ...] = ()

    @property
    def is_live(self) -> bool:
        return self.status in LIVE_STATUSES

    @property
    def is_entry(self) -> bool:
        return self.order_id == self.list_id and self.list_type is not ListType.OCO

    @property
    def is_priced_stop(self) -> bool:
        """Whether this is a buy `stop` that was given a limit price, so that funds can be held for it."""
        return self.command.order_type is OrderType.STOP and self.price is not None

    @property
    def trailing(self) -> int:
        """The trailing distance in hundredths of a percent, or 0 if the order does not trail."""
        percent = self.command.trailing_percent
        return 0 if percent is None else in_units(percent, 2, Reason.INVALID_ORDER)

    def is_reached(self, last_price: int | None) -> bool:
        """Returns whether `last_price` has reached the order's stop price."""
        if last_price is None or self.stop_price is None:
            return False
        return last_price >= self.stop_price if self.waits_above else last_price <= self.stop_price

    @property
    def waits_above(self) -> bool:
        """Whether the stop waits for a rising price. A trailing stop without a stop price counts as one that does."""
        trigger = self.command.trigger or (Trigger.ABOVE if self.buys else Trigger.BELOW)
        return self.stop_price is None or trigger is Trigger.ABOVE

    @property
    def leaves_quantity(self) -> int:
        return self.quantity - self.filled_quantity if self.is_live else 0

    @property
    def visible_quantity(self) -> int:
        """The quantity that the order shows in the book, which is the most that one trade can take."""
        return self.leaves_quantity if self.peak is None else self.peak

    @property
    def full_peak(self) -> int | None:
        return None if self.display_quantity is None else min(self.display_quantity, self.leaves_quantity)

    @property
    def allowance_held(self) -> int:
        """How often this iceberg can refill. That counts against its account's allowance (SEMANTICS.md, rule 60)."""
        return 0 if self.display_quantity is None else (self.quantity - 1) // self.display_quantity

    @property
    def limit(self) -> int:
        """The order's price, which must not be None. Outside auctions, every resting order has a price."""
        assert self.price is not None
        return self.price

    @property
    def buys(self) -> bool:
        return self.command.side is Side.BUY

    @property
    def priority(self) -> tuple[int, int]:
        """A sort key, lowest first: orders without a price, then the better price, then the earlier arrival."""
        if self.price is None:
            return -LARGEST - 1, self.arrival
        return (-self.price if self.buys else self.price), self.arrival

    @property
    def may_rest(self) -> bool:
        """Whether its remainder rests, rather than being canceled."""
        return self.command.order_type in WITH_PRICE and self.command.time_in_force in LASTING

    def accepts(self, price: int) -> bool:
        """Returns whether the order would trade at this price. An order without a price accepts any price."""
        return self.price is None or (self.price >= price if self.buys else self.price <= price)

    def largest_notional(self) -> int:
        """Returns the notional already filled, plus that of the remainder at the order's limit price, if any."""
        return self.notional + (self.price or 0) * self.leaves_quantity

    def take(self, quantity: int, price: int) -> None:
        self.filled_quantity += quantity
        self.notional += quantity * price
        if self.peak is not None:
            self.peak -= quantity

    def lower_to(self, quantity: int) -> None:
        """Lowers the quantity and keeps the priority. An iceberg gives up its hidden part first."""
        self.quantity = quantity
        if self.peak is not None:
            self.peak = min(self.peak, self.leaves_quantity)

    def state(self) -> OrderState:
        """Returns the order's state. Fields that never change come from its command."""
        tail = [
            value.in_lowest_terms() if isinstance(value, Number) else value for value in self.command[FROZEN_FIELDS:]
        ]
        return OrderState(*_FIELDS_OF_STATE(self), *tail)


_FIELDS_OF_STATE: Final = attrgetter(
    *(
        name if hasattr(NaiveOrder, name) else f"command.{name}"
        for name in OrderState.__struct_fields__
        if name not in NewOrder._fields[FROZEN_FIELDS:]
    )
)


@dataclass(slots=True, eq=False)
class NaiveBook:
    """One instrument's state. `resting` has the book's orders, and `untriggered` the stops, both unsorted.

    `filled_entries` has the filled or ended entry orders of lists whose exits have not started, oldest first.
    `sequence` is the symbol's last event number. `told` is the last indication published in the current auction.
    `phase` is the current phase's start, in local seconds. Batch auctions have run up to the log time `stepped_until`.
    `had_work` is whether an uncross had anything to do after the last log entry or the last schedule step.
    """

    instrument: Instrument
    status: TradingStatus = TradingStatus.TRADING
    sequence: int = 0
    last_price: int | None = None
    has_traded: bool = False
    standing: list[tuple[int, int]] = field(default_factory=list)
    """The (id, price) of recent trades that were not busted, oldest first."""
    told: Indication = NO_INDICATION
    resting: list[NaiveOrder] = field(default_factory=list)
    untriggered: list[NaiveOrder] = field(default_factory=list)
    filled_entries: list[NaiveOrder] = field(default_factory=list)
    schedule: Schedule = NO_SCHEDULE
    phase: int = 0
    stepped_until: int = 0
    had_work: bool = False
    volatile_since: int | None = None
    is_halted_in_volatility: bool = False
    is_behind: bool = False

    @property
    def takes_cancels(self) -> bool:
        return self.status is not TradingStatus.CLOSED or self.schedule.phases is not None

    def remove(self, order: NaiveOrder) -> None:
        for place in (self.resting, self.untriggered):
            if order in place:
                place.remove(order)

    def waits_for_uncross(self, order: NaiveOrder) -> bool:
        """Whether an uncross cancels what is left of this resting order."""
        return not order.may_rest or (self.instrument.is_contract and order.price in (0, self.instrument.width))

    def trigger_price(self, stop: NaiveOrder) -> int:
        tick = self.instrument.tick_size
        if stop.best == 0:
            return tick if stop.buys else -tick
        if stop.buys:
            return ceil(Fraction(stop.best * (10_000 + stop.trailing), 10_000 * tick)) * tick
        return stop.best * (10_000 - stop.trailing) // (10_000 * tick) * tick

    def makers_for(self, taker: NaiveOrder) -> list[NaiveOrder]:
        """Returns the resting orders that `taker` may trade with in continuous trading, in price-time priority."""
        makers = [maker for maker in self.resting if maker.buys != taker.buys and taker.accepts(maker.limit)]
        return sorted(makers, key=attrgetter("priority"))

    def level_quantity(self, order: NaiveOrder) -> int:
        """Returns the total open quantity at the order's price and side, including hidden quantity and this order."""
        level = [other for other in self.resting if other.buys == order.buys and other.price == order.price]
        return sum(other.leaves_quantity for other in level if other.order_id != order.order_id) + order.leaves_quantity

    def level3(self) -> tuple[list[OrderState], list[OrderState]]:
        """Returns (bids, asks): all resting orders that have a price, in price-time priority."""
        orders = sorted((order for order in self.resting if order.price is not None), key=attrgetter("priority"))
        return [order.state() for order in orders if order.buys], [order.state() for order in orders if not order.buys]

    def depth(self) -> tuple[list[tuple[int | None, int]], ...]:
        """Returns (bids, asks), each a list of (price, displayed quantity) with the best price first."""
        levels: tuple[Counter[int | None], ...] = (Counter(), Counter())
        for side, states in zip(levels, self.level3(), strict=True):
            for state in states:
                side[state.price] += state.visible_quantity
        return tuple(list(side.items()) for side in levels)


class NaiveRecords(ABC):
    """The reference engine's state. `orders` has all known orders by id, and `closed` the closed ones, oldest first.

    `events` has the current command's events. Orders count as expired up to the log time `expired_until`.
    These are reset for each log entry: `event_count`, `tape` (public market data records), `touched` (symbols with
    events), and `looks` (resting orders examined ahead of matching).
    """

    def __init__(self, closed_orders_kept: int, feature_level: int) -> None:
        self.closed_orders_kept = closed_orders_kept
        self.feature_level = feature_level
        self.log_index = 0
        self.time = self.entry_time = 0
        """`time` is earlier than that of the entry while a step of a schedule is made up for."""
        self.is_first_run = False
        self.books: dict[str, NaiveBook] = {}
        self.orders: list[NaiveOrder] = []
        self.closed: list[NaiveOrder] = []
        self.table: dict[NaiveOrder, int] = {}
        """The closed orders that have left `closed` but are still known, oldest first, with the time of that."""
        self.counted: list[str] = []
        """The accounts, in the order in which their numbers of orders in `table` last changed."""
        self.order_count = 0
        self.trade_count = 0
        self.arrival_count = 0
        self.events: list[Event] = []
        self.event_count = 0
        self.tape: list[Record] = []
        self.touched: set[str] = set()
        self.accounts: dict[str, AccountRecord] = {}  # Only accounts that are blocked or have a `cancel_at`.
        self.work_limits = WorkLimits()
        self.account_limits = NaiveLimits()
        self.looks = 0
        self.expired_until = 0
        self.correction: CorrectTrade | None = None
        """The last command that busted a trade."""

    @property
    def limits(self) -> WorkLimits:
        """The caps on the engine's work at the current feature level. Only level 5 caps the work of one command."""
        if self.feature_level >= 6:
            return self.work_limits._replace(matches=LARGEST, command_events=LARGEST)
        return self.work_limits if self.feature_level == 5 else NO_WORK_LIMITS

    @property
    def budget(self) -> int:
        """How many more events may be emitted before the current step reaches its work limit."""
        return self.limits.command_events - len(self.events)

    @abstractmethod
    def settle(self, maker: NaiveOrder, taker: NaiveOrder, price: int, quantity: int) -> tuple[object, ...]:
        """Moves the money of a trade. Returns the fee fields for the Trade event."""

    @abstractmethod
    def share_of_exits(self, entry: NaiveOrder, part: int, *, ends: bool) -> int:
        """Returns the quantity of the exits if the entry order `ends` with this part filled, or is lowered to it."""

    def account(self, name: str) -> AccountRecord:
        return self.accounts.get(name, AccountRecord(name))

    # Orders.

    def known(self, account: str, order_id: int | None, client_order_id: str | None) -> NaiveOrder | None:
        """Finds the account's order by `order_id`, or its latest with `client_order_id`. Pass exactly one of them."""
        for order in reversed(self.orders):
            is_named = order.order_id == order_id or order.command.client_order_id == client_order_id
            if order.command.account == account and is_named:
                return order
        return None

    def live(self, account: str | None = None) -> list[NaiveOrder]:
        live = [order for order in self.orders if order.status in LIVE_STATUSES]
        return [order for order in live if account in (None, order.command.account)]

    def others(self, order: NaiveOrder) -> list[NaiveOrder]:
        """Returns the other live orders in the order's list."""
        if order.list_id is None:
            return []
        return [other for other in self.live() if other.list_id == order.list_id and other.order_id != order.order_id]

    def other_of_pair(self, order: NaiveOrder) -> list[NaiveOrder]:
        """Returns [the order's live OCO partner], or [] if it has none."""
        return [] if order.is_entry else [other for other in self.others(order) if not other.is_entry]

    def book_of(self, order: NaiveOrder) -> NaiveBook:
        return self.books[order.command.symbol]

    def note_arrival(self, order: NaiveOrder) -> None:
        """Moves the order to the end of the queue at its price."""
        self.arrival_count += 1
        order.arrival = self.arrival_count

    def close(self, order: NaiveOrder, status: OrderStatus) -> None:
        """Closes the order and removes it from its book. Beyond a limit, the oldest closed orders are forgotten."""
        order.status = status
        order.peak = None
        book = self.book_of(order)
        book.remove(order)
        self.show(order)
        self.closed.append(order)
        if self.feature_level > 1:
            counted, most = list(self.closed), 50 * self.closed_orders_kept
        else:
            counted = [other for other in self.closed if other.command.account == order.command.account]
            most = self.closed_orders_kept
        for forgotten in counted[: min(2, max(0, len(counted) - most))]:
            self.closed.remove(forgotten)
            if self.feature_level >= 9:
                self._enter_table(forgotten)
            else:
                self.orders.remove(forgotten)

    def _enter_table(self, order: NaiveOrder) -> None:
        account = order.command.account
        self.table[order] = self.entry_time
        self._count_anew(account)
        in_queue = sum(other.command.account == account for other in self.closed)
        while (own := self._in_table(account)) and len(own) + in_queue > min(100, 10 * self.closed_orders_kept):
            self.forget(own[0])
        if len(self.table) > 50 * self.closed_orders_kept:
            self.forget(max(map(self._in_table, self.counted), key=len)[0])

    def _in_table(self, account: str) -> list[NaiveOrder]:
        return [order for order in self.table if order.command.account == account]

    def _count_anew(self, account: str) -> None:
        self.counted = [*(other for other in self.counted if other != account), account]

    def forget(self, order: NaiveOrder) -> None:
        del self.table[order]
        self.orders.remove(order)
        self._count_anew(order.command.account)

    def cancel(
        self,
        order: NaiveOrder,
        reason: Reason,
        prevented_by: NaiveOrder | None = None,
        status: OrderStatus = OrderStatus.CANCELED,
    ) -> None:
        """Cancels the order, unless it has ended. Its list ends with it, unless rule 72 or 73 applies."""
        if not order.is_live:
            return
        others, share, book = self.others(order), 0, self.book_of(order)
        if others and order.has_new_rules and order.is_entry and reason in BY_ITSELF:
            share = self.share_of_exits(order, order.filled_quantity, ends=True)
        self.end([order], reason, prevented_by, status)
        is_limit_of_pair = order.has_new_rules and not order.is_entry and order.command.order_type is OrderType.LIMIT
        if share > 0:
            self.lower(others, share, reason, prevented_by)
            book.filled_entries += [] if order in book.filled_entries else [order]
        elif not (is_limit_of_pair and reason in (Reason.SELF_TRADE, Reason.POST_ONLY_WOULD_TRADE)):
            self.end(others, reason, prevented_by, status)

    def lower(
        self, orders: list[NaiveOrder], leaves: int, reason: Reason, prevented_by: NaiveOrder | None = None
    ) -> None:
        """Lowers each of the orders to these leaves, or ends them if there are none."""
        if leaves == 0:
            self.end(orders, reason, prevented_by)
        for order in orders:
            if order.leaves_quantity > leaves:
                if self.feature_level >= 9 and not order.is_lowered:
                    order.is_lowered, order.given_quantity = True, order.quantity
                order.lower_to(order.filled_quantity + leaves)
                self.show(order)
                self.tell_order(EventKind.ORDER_RESTATED, order, reason, prevented_by)

    def cancel_orders_of(self, book: NaiveBook, reason: Reason) -> int:
        return self.cancel_many([order for order in self.live() if self.book_of(order) is book], reason)

    def cancel_many(self, orders: list[NaiveOrder], reason: Reason) -> int:
        """Cancels orders until the work limit, and marks the rest for later. Returns how many it canceled or marked."""
        before = sum(order.ends_with is None for order in self.live())
        for order in [order for order in orders if order.ends_with is None]:
            if self.budget > 0:
                self.cancel(order, reason)
            else:
                order.ends_with = reason
        return before - sum(order.ends_with is None for order in self.live())

    def why_ending(self, order: NaiveOrder) -> Reason | None:
        """Returns the reason if this order, or another in its list, is due to expire or be canceled; else None."""
        for one in sorted([order, *self.others(order)], key=attrgetter("order_id")):
            if one.expire_time is not None and one.expire_time <= self.expired_until:
                return Reason.EXPIRED
            if one.ends_with is not None:
                return one.ends_with
        return None

    def end_if_ending(self, order: NaiveOrder) -> bool:
        reason = self.why_ending(order)
        if reason is not None:
            self.cancel(order, reason, status=OrderStatus.EXPIRED if reason is Reason.EXPIRED else OrderStatus.CANCELED)
        return reason is not None

    def end(
        self,
        orders: list[NaiveOrder],
        reason: Reason,
        prevented_by: NaiveOrder | None = None,
        status: OrderStatus = OrderStatus.CANCELED,
    ) -> None:
        """Ends exactly these orders, without the others of their lists."""
        for order in orders:
            self.close(order, status)
            self.tell_order(EventKind.ORDER_CANCELED, order, reason, prevented_by)

    def trade(self, maker: NaiveOrder, taker: NaiveOrder, price: int, quantity: int, *, auction: bool = False) -> None:
        """Executes a trade between the two orders, and sets the last price."""
        book = self.book_of(taker)
        book.last_price, book.has_traded = price, True
        if self.feature_level >= 7:
            book.standing = [*book.standing, (self.trade_count + 1, price)][-1_000:]
        for stop in book.untriggered:
            stop.is_paused = False
        maker.take(quantity, price)
        taker.take(quantity, price)
        for order in (maker, taker):
            order.shown = max(0, order.shown - quantity)
        fees = self.settle(maker, taker, price, quantity)
        self.trade_count += 1
        parties = [(order.order_id, order.command.client_order_id, order.command.account) for order in (maker, taker)]
        terms = (self.trade_count, price, quantity, *parties[0], *parties[1], taker.command.side, auction, *fees)
        self.tell_of(taker.command.symbol, Trade, EventKind.TRADE, *terms)
        for order in (maker, taker):
            for stop in self.other_of_pair(order):
                stop.pair_has_traded = True
                self.lower([stop], order.leaves_quantity if order.has_new_rules else 0, Reason.OCO)
            if order.is_entry and order.leaves_quantity == 0:
                book.filled_entries.append(order)

    # The tape: the public market data records of a log entry.

    def add_record(self, record: Record) -> None:
        if self.feature_level >= 5:
            self.tape.append(record)

    def show(self, order: NaiveOrder) -> None:
        """Adds a market data record to `tape` if the order's displayed quantity has changed."""
        book = self.book_of(order)
        shown = order.visible_quantity if order.price is not None and order in book.resting else 0
        if shown != order.shown:
            level = [other for other in book.resting if (other.buys, other.price) == (order.buys, order.price)]
            total = sum(other.visible_quantity for other in level)
            place = [*self.books.values()].index(book)
            added = Added(place, order.order_id, order.command.side, order.limit, shown, total)
            self.add_record(added if shown > order.shown else Lowered(order.order_id, shown, total))
            order.shown = shown

    def tape_bytes(self) -> bytes:
        """Returns the encoded public market data records of the last log entry."""
        books = enumerate(self.books.items())
        ends = [Sequence(place, book.sequence) for place, (symbol, book) in books if symbol in self.touched]
        return encode_plain([*self.tape, *ends]) if ends and self.feature_level >= 5 else b""

    # Events.

    def add_event(self, event: Event) -> None:
        self.events.append(event)
        self.event_count += 1

    def tell(self, event: Callable[..., Event], kind: EventKind, *fields: object, **more: object) -> None:
        """Emits an event that belongs to no instrument."""
        self.add_event(event(kind, self.log_index, self.time, *fields, **more))

    def tell_of(
        self, symbol: str | None, event: Callable[..., Event], kind: EventKind, *fields: Any, **more: Any
    ) -> None:
        """Emits an event of an instrument. A `duplicate` repeats an earlier event, and gets no sequence number."""
        sequence = None
        if symbol is not None and not more.get("duplicate"):
            self.books[symbol].sequence += 1
            sequence = self.books[symbol].sequence
            self.touched.add(symbol)
        told = event(kind, symbol, sequence, self.log_index, self.time, *fields, **more)
        self.add_event(told)
        is_public = isinstance(told, InstrumentEvent | AuctionEvent | ScheduleEvent | SettlementEvent | TradeBroken)
        if isinstance(told, Trade):
            self.add_record(traded(told, [*self.books].index(told.symbol)))
        elif sequence is not None and (is_public or (isinstance(told, FeesEvent) and told.account is None)):
            self.add_record(Copied(Raw(encode_event(told))))

    def tell_order(
        self,
        kind: EventKind,
        order: NaiveOrder,
        reason: Reason | None = None,
        prevented_by: NaiveOrder | None = None,
        *,
        duplicate: bool = False,
    ) -> None:
        other_id = None if prevented_by is None else prevented_by.order_id
        more = {"reason": reason, "duplicate": duplicate, "prevented_by_order_id": other_id}
        self.tell_of(order.command.symbol, OrderEvent, kind, order.state(), **more)

    def tell_instrument(self, kind: EventKind, book: NaiveBook, reason: Reason | None = None) -> None:
        self.tell_of(book.instrument.symbol, InstrumentEvent, kind, book.instrument, book.status, reason)
