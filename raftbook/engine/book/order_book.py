# Compiled with mypyc.
"""The order book of one instrument: its resting orders and its stops.

    OrderBook ── bids, asks: BookSide ── levels by rank: PriceLevel ── head ⇄ … ⇄ tail: Order
              ├─ stops_above, stops_below: Ladder ── the same, by stop price
              └─ buy_trail, sell_trail: Trail ── the stops that trail (trail.py)

It keeps orders in price-time priority, and maintains the quantity sums. matching.py decides when orders trade, and
validation.py which orders are accepted.

**Rank** lets both sides share one code path. It is the price on the ask side, and minus the price on the bid side. So
on either side a lower rank is a better price, and an incoming order whose limit has rank r trades with the levels whose
rank is at most r.

| operation                           | cost                                                   |
|-------------------------------------|--------------------------------------------------------|
| best level, its first order         | O(1)                                                   |
| add to, remove from a present level | O(1) in its linked list, and O(log levels) for the sums |
| create or remove a level            | O(log levels)                                          |
| the level that a quantity reaches   | O(log levels) (level_tree.py)                          |
"""

from collections import OrderedDict
from operator import attrgetter
from typing import TYPE_CHECKING, Final, final

from raftbook.engine.book.level_tree import LevelTree
from raftbook.engine.book.price_level import PriceLevel
from raftbook.engine.book.recorder import ChangeRecorder
from raftbook.engine.book.standing_trades import StandingTrades
from raftbook.engine.book.steady_dict import SteadyDict
from raftbook.engine.book.trail import Trail
from raftbook.engine.instrument.listing import Listing
from raftbook.vocabulary.codes import ABOVE, BUY, CLOSED, ENDED, INACTIVE, NONE, OPEN, SELL, TRADING, or_none
from raftbook.vocabulary.events import NO_INDICATION
from raftbook.vocabulary.execution import Touched
from raftbook.vocabulary.types import MAX_INTEGER, TradingStatus

if TYPE_CHECKING:
    from collections.abc import Iterator

    from mypy_extensions import i64

    from raftbook.engine.book.order import Order, OrderList
    from raftbook.engine.book.recorder import TapeWriter
    from raftbook.engine.instrument.calendar import Calendar
    from raftbook.vocabulary.records import Halt, Instrument
    from raftbook.vocabulary.snapshot_rows import ArchivedRow

_NOT_RECORDED: Final = ChangeRecorder()
"""A disabled recorder, for the queues that are not public: stops, and orders without a price."""


class Ladder:
    """Price levels by rank = price * `sign`. `best` is the first level, None without any. `tree` sorts and sums them.

    Levels are looked up several times as often as they are added or removed, so they are also in a dictionary.
    `order_count` counts the orders of all levels.
    """

    __slots__ = ("_found", "best", "levels", "order_count", "recorder", "sign", "tree")

    def __init__(self, sign: i64, recorder: ChangeRecorder) -> None:
        self.sign = sign
        self.recorder = recorder
        self.order_count: i64 = 0
        self.levels: SteadyDict[int, PriceLevel] = SteadyDict()
        self.tree = LevelTree()
        self.best: PriceLevel | None = None
        self._found: PriceLevel | None = None
        """Caches the last result of `level_at`. A new order looks its level up twice: to check it, and to join it."""

    def level_at(self, price: i64) -> PriceLevel | None:
        """The level at this price, or None. O(1)."""
        level = self._found
        if level is None or level.price != price or level.head is None:
            level = self._found = self.levels.get(price * self.sign)
        return level

    def add_at(self, price: i64, order: Order) -> None:
        """Append the order to the level at this price, creating the level if needed. O(log levels)."""
        level = self.level_at(price)
        if level is None:
            level = PriceLevel(price, self.sign, self.recorder)
            self.add_level(level)
        level.append(order)
        self.order_count += 1

    def add_level(self, level: PriceLevel) -> None:
        """Insert an empty level at a new price, and link it to its neighbours. O(log levels)."""
        self.levels.add(level.rank, level)
        neighbour = self.tree.add(level)
        if isinstance(neighbour, PriceLevel):
            if neighbour.rank < level.rank:
                self._link(level, neighbour.worse)
                self._link(neighbour, level)
                return
            self._link(neighbour.better, level)
            self._link(level, neighbour)
        else:
            self.best = level

    def _link(self, better: PriceLevel | None, worse: PriceLevel | None) -> None:
        if better is None:
            self.best = worse
        else:
            better.worse = worse
        if worse is not None:
            worse.better = better

    def remove(self, order: Order) -> None:
        """Remove the order, and its level if that becomes empty. O(log levels)."""
        level = order.level
        assert level is not None, "the order waits nowhere"
        level.remove(order)
        if level.price == NONE:
            return
        self.order_count -= 1
        if level.head is None:
            self.levels.pop(level.rank)
            self.tree.remove(level)
            self._link(level.better, level.worse)
            level.better = level.worse = None

    def best_levels(self, limit: int | None = None) -> Iterator[PriceLevel]:
        """The best `limit` levels, or all, best first."""
        level, count = self.best, 0
        while level is not None and count != limit:
            yield level
            level, count = level.worse, count + 1

    def orders(self, limit: int | None = None) -> Iterator[Order]:
        """Every order of the best `limit` levels, or of all, in priority. O(orders returned)."""
        for level in self.best_levels(limit):
            yield from level


@final
class BookSide(Ladder):
    """All bids or all asks: the resting orders by price, and the market orders of an auction in `unpriced`."""

    __slots__ = ("side", "unpriced")

    def __init__(self, side: i64, recorder: ChangeRecorder) -> None:
        super().__init__(-1 if side == BUY else 1, recorder)
        self.side = side
        self.unpriced = PriceLevel(NONE, 1, _NOT_RECORDED)

    def has_within(self, quantity: int, rank: i64) -> bool:
        """Whether the levels up to `rank` hold at least `quantity` in total, including hidden quantity.

        O(log levels).
        """
        level, _ = self.tree.reached_by(quantity)
        return level is not None and level.rank <= rank

    def reaches(self, price: i64) -> bool:
        """Whether an order of the other side with this limit would trade with this side now. O(1)."""
        return self.best is not None and self.best.rank <= price * self.sign

    def add(self, order: Order) -> None:
        """Rest the order at its price. An iceberg displays a full peak, and hides the rest. O(log levels)."""
        if order.display_quantity != NONE:
            order.hidden_quantity = max(0, order.leaves_quantity - order.display_quantity)
        if order.price == NONE:
            self.unpriced.append(order)
        else:
            self.add_at(order.price, order)

    def depth(self, limit: int | None = None) -> list[tuple[int, int]]:
        """(price, visible quantity) of the best `limit` levels, or of all, best first. O(levels returned)."""
        return [(level.price, level.quantity) for level in self.best_levels(limit)]

    def shown_orders(self) -> list[tuple[int, int, int]]:
        """(order id, price, visible quantity) of every order with a price, in priority. O(orders)."""
        found: list[tuple[int, int, int]] = []
        for level in self.best_levels():
            order = level.head
            while order is not None:
                found.append((order.order_id, order.price, order.leaves_quantity - order.hidden_quantity))
                order = order.next
        return found


@final
class OrderBook:
    """One instrument's bids and asks, its stops, its trading status, and `sequence`, the number of its latest event.

    `last_trade` is the price of the last trade. `until_uncross` has the priced orders that are canceled after the
    uncross, by order id. `indication` is the last published auction indication, and `indicated_sequence` the `sequence`
    up to which it is valid. `last_arrival` counts the stops that were queued. `trades` holds the latest trades as
    encoded events. `recorder` collects the changes of bids and asks in the current entry.

    From feature level 7 on, the last trade is the newest one that was not busted (`standing`). After a bust, the
    waiting stops are paused until the next trade. Meanwhile `new_stops` has the stops that have just arrived, by order
    id; otherwise it is None.

    `inactive` has the exit orders of lists that are not activated yet, by order id. `due_lists` has the lists whose
    exits are to start, by list id, in the order in which their entry orders ended.

    `place` is the book's number in the order of listing, from 0. It has a `calendar` if it has a schedule. During a
    volatility auction, `volatile_since` is the log time at which that began. From feature level 5 on, a halted book has
    a `halt`.

    A book that `is_over` is not archived before the log time `kept_until`. `archived` is the row from which it was
    unpacked, if it was (catalog.py).
    """

    __slots__ = (
        "archived",
        "asks",
        "bids",
        "buy_trail",
        "calendar",
        "due_lists",
        "first_sequence",
        "halt",
        "has_broken_trades",
        "highest_trade",
        "inactive",
        "indicated_sequence",
        "indication",
        "kept_until",
        "last_arrival",
        "last_trade",
        "listing",
        "lowest_trade",
        "new_stops",
        "phase",
        "place",
        "recorder",
        "sell_trail",
        "sequence",
        "standing",
        "stops_above",
        "stops_below",
        "symbol",
        "trades",
        "trades_before",
        "until_uncross",
        "volatile_since",
    )

    def __init__(self, instrument: Instrument, place: int, tape: TapeWriter) -> None:
        self.listing = Listing(instrument)
        self.place = place
        self.kept_until = 0
        self.archived: ArchivedRow | None = None
        self.calendar: Calendar | None = None
        self.volatile_since: i64 = NONE
        self.halt: Halt | None = None
        self.symbol = instrument.symbol
        self.phase: i64 = TRADING
        """The TradingStatus, as an integer."""
        self.sequence: i64 = 0
        self.first_sequence: i64 = NONE
        """The sequence of the book's first event in the current entry, or NONE."""
        self.trades_before: i64 = 0
        """The length of `trades` before the book's first event in the current entry."""
        self.last_trade: i64 = NONE
        self.standing = StandingTrades()
        self.has_broken_trades = False
        self.new_stops: dict[int, Order] | None = None
        # The price band for the order that is being matched.
        self.lowest_trade: i64 = 0
        self.highest_trade: i64 = MAX_INTEGER
        self.recorder = ChangeRecorder(tape, place)
        self.bids = BookSide(BUY, self.recorder)
        self.asks = BookSide(SELL, self.recorder)
        # Sort the stops in the order in which they trigger. A rising price reaches the lowest of the stops above first,
        # a falling one the highest of those below.
        self.stops_above = Ladder(1, _NOT_RECORDED)
        self.stops_below = Ladder(-1, _NOT_RECORDED)
        self.buy_trail = Trail(BUY, instrument.tick_size)
        self.sell_trail = Trail(SELL, instrument.tick_size)
        self.inactive: dict[int, Order] = {}
        self.due_lists: OrderedDict[int, OrderList] = OrderedDict()
        self.last_arrival: i64 = 0
        self.until_uncross: dict[int, Order] = {}
        self.indication = NO_INDICATION
        self.indicated_sequence: i64 = 0
        self.trades: list[bytes] = []

    @property
    def instrument(self) -> Instrument:
        return self.listing.instrument

    @property
    def status(self) -> TradingStatus:
        return TradingStatus(self.phase)

    @property
    def last_price(self) -> int | None:
        """The last trade price. None if there was no trade, or busts have left none."""
        return or_none(self.last_trade)

    @property
    def has_traded(self) -> bool:
        """Whether the book has ever traded, counting busted trades."""
        return self.last_trade != NONE or self.has_broken_trades

    @property
    def is_empty(self) -> bool:
        """Whether the book has no live order."""
        resting = (self.bids.best, self.asks.best, self.bids.unpriced.head, self.asks.unpriced.head)
        return resting == (None,) * 4 and not self.has_stops and not self.inactive

    @property
    def is_over(self) -> bool:
        """Whether the instrument has ended, and has no orders and no holders."""
        contract = self.listing.contract
        return self.phase == ENDED and self.is_empty and (contract is None or not contract.holders)

    @property
    def has_new_events(self) -> bool:
        """Whether the current entry has written an event for this book."""
        return self.first_sequence != NONE

    @property
    def has_dropped_trades(self) -> bool:
        """Whether the book has traded, but lost its `trades` when it was archived."""
        return self.archived is not None and self.has_traded

    @property
    def has_stops(self) -> bool:
        return not (
            self.stops_above.best is None
            and self.stops_below.best is None
            and self.buy_trail.queue.head is None
            and self.sell_trail.queue.head is None
        )

    @property
    def refuses_cancels(self) -> bool:
        """Whether cancels are refused: the book is closed, and has no scheduled phases.

        A book with phases accepts cancels while closed. Otherwise orders would hold their money over the weekend.
        """
        return self.phase == CLOSED and (self.calendar is None or not self.calendar.has_phases)

    def live_orders(self) -> list[Order]:
        """All live orders, including stops and inactive exits, sorted by order id. O(n log n)."""
        resting = [*self.bids.unpriced, *self.bids.orders(), *self.asks.unpriced, *self.asks.orders()]
        return sorted([*resting, *self.stops(), *self.inactive.values()], key=attrgetter("order_id"))

    def stops(self) -> list[Order]:
        """The untriggered stops, in the order of arrival. O(n log n)."""
        stops = [*self.stops_above.orders(), *self.stops_below.orders(), *self.buy_trail.queue, *self.sell_trail.queue]
        return sorted(stops, key=attrgetter("arrival"))

    def side_of(self, side: i64) -> BookSide:
        """The side of the book on which an order of this side rests."""
        return self.bids if side == BUY else self.asks

    def opposite_of(self, side: i64) -> BookSide:
        """The side of the book with which an order of this side trades."""
        return self.asks if side == BUY else self.bids

    def stops_of(self, stop: Order) -> Ladder:
        """The ladder in which a stop waits.

        A stop without a stop price waits in `stops_above` at price 0, so any trade triggers it.
        """
        return self.stops_above if stop.stop_price == NONE or stop.trigger == ABOVE else self.stops_below

    def trail_of(self, stop: Order) -> Trail:
        """The Trail that holds this stop once it has started to trail."""
        return self.buy_trail if stop.side == BUY else self.sell_trail

    def untouched(self) -> Touched:
        """A `Touched` record with the book's current status, and no events or changes."""
        instrument = self.listing.instrument
        touched = Touched(self.symbol, self.sequence + 1, self.sequence, instrument, self.phase, self.indication)
        if self.listing.is_contract:
            touched.settlement_price = self.settlement_price
        return touched

    @property
    def settlement_price(self) -> int | None:
        """The price at which this contract was settled. None if it is unsettled, or not a contract."""
        contract = self.listing.contract
        return None if contract is None else contract.settlement_price

    def touched(self) -> Touched:
        """A `Touched` record with the current entry's changes and trades in this book. It empties the recorder."""
        touched = self.untouched()
        touched.first_sequence = self.first_sequence
        touched.changes = self.recorder.take()
        if len(self.trades) > self.trades_before:
            touched.trades = self.trades[self.trades_before :]
        return touched

    def change_status(self, phase: i64) -> None:
        """Set the status. An auction that begins has no indication yet."""
        if self.phase != phase:
            self.indication = NO_INDICATION
            self.indicated_sequence = 0
        self.phase = phase

    def withdraw(self, order: Order) -> None:
        """Remove a live order from its queue, if any, without closing it.

        Its hidden quantity is reset. O(log levels).
        """
        if order.level is None:
            if order.status == INACTIVE:
                assert order.order_list is not None, "only a list has inactive orders"
                del self.inactive[order.order_id]
                self.due_lists.pop(order.order_list.list_id, None)
        elif order.status == OPEN:
            self.side_of(order.side).remove(order)
            order.hidden_quantity = 0
            if self.until_uncross:
                self.until_uncross.pop(order.order_id, None)
        elif order.is_trailing:
            self.trail_of(order).remove(order)
        else:
            self.stops_of(order).remove(order)
            if self.new_stops is not None:
                self.new_stops.pop(order.order_id, None)
