# Compiled with mypyc.
"""The rules of feature level 5, which cut long work short or spread it over entries (SEMANTICS.md, A1 to A4).

They are needed only for old logs and snapshots, and for clusters that are not upgraded yet. At that level,
`registry.level5` is an object of this module, and the rest of the engine delegates to it. At all other levels, it is
None.

An order *is ending* if it has expired or was mass-canceled, but its event is not written yet. A book is *behind* if it
has due stops or exits that must wait for the next entry.
"""

from collections import deque
from operator import attrgetter
from typing import TYPE_CHECKING, Final, final

from raftbook.engine.book.order import Order
from raftbook.engine.book.registry import Level5Rules, MergedGroups
from raftbook.engine.instrument.amounts import product_fits
from raftbook.engine.trading.auction import has_work
from raftbook.engine.trading.endings import end_order
from raftbook.engine.trading.mass_endings import expire_orders
from raftbook.engine.trading.self_trade import cross, prevent_self_trade
from raftbook.engine.trading.triggers import DueOrders, first_reached, run_due_orders
from raftbook.vocabulary.codes import CANCEL_OLDEST, CANCELED, EXPIRED, FOK, NO_PREVENTION, NONE, OPEN, UNTRIGGERED
from raftbook.vocabulary.types import MAX_INTEGER, Reason

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.book.account import OrderGroup
    from raftbook.engine.book.order_book import BookSide, OrderBook
    from raftbook.engine.book.registry import OrderRegistry
    from raftbook.engine.book.trail import Trail
    from raftbook.engine.state.event_writer import EventWriter
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.snapshot_rows import PlainValue
    from raftbook.vocabulary.types import WorkLimits

Unfinished = tuple[bool, list[tuple[int, Reason]]]
"""A book's unfinished work in a snapshot: whether it is behind, and (order id, reason) of each pending cancel."""

_AS_SESSION: Final = {reason: NONE - 1 - place for place, reason in enumerate(Reason)}
"""A stand-in session id for each reason. They are negative, so no real session has one."""


def level5_of(state: State) -> Level5 | None:
    rules = state.registry.level5
    return rules if isinstance(rules, Level5) else None


@final
class Level5(Level5Rules):
    """Applies level 5's work limits, and tracks the work that is left for later entries.

    An order is ending if it is in `_left_over`, or expires by `_expired_until`. `behind` has the books that are behind,
    by place.
    """

    __slots__ = (
        "_books",
        "_expired_until",
        "_left_over",
        "_matches_left",
        "_most_events",
        "_registry",
        "_writer",
        "behind",
    )

    def __init__(self, books: dict[str, OrderBook], registry: OrderRegistry, writer: EventWriter) -> None:
        self._books = books
        self._registry = registry
        self._writer = writer
        self._most_events: i64 = MAX_INTEGER
        self._matches_left: i64 = 0
        self._left_over = MergedGroups([])
        self._expired_until: i64 = 0
        self.behind: dict[int, OrderBook] = {}

    def set_limits(self, limits: WorkLimits) -> None:
        self._most_events = limits.command_events
        self._registry.most_looks = limits.matches

    # Rule A1: limit the matches of one arriving order.

    def why_it_cannot_trade(self, taker: Order, makers: BookSide, limit_rank: i64, book: OrderBook) -> Reason | None:
        self._matches_left = self._registry.most_looks
        # Do not trade while triggered stops wait for a later entry: a trade could move the price back, so that they
        # would no longer be triggered.
        if book.place in self.behind:
            return Reason.TOO_MANY_MATCHES
        return self._why_it_cannot_fill(taker, makers, limit_rank, book) if taker.time_in_force == FOK else None

    def count_match(self) -> bool:
        self._matches_left -= 1
        return self._matches_left >= 0

    def _why_it_cannot_fill(self, taker: Order, makers: BookSide, limit_rank: i64, book: OrderBook) -> Reason | None:
        """Simulate a `fok` order's matches, one iceberg peak at a time. Returns why it would fail, or None."""
        needed, registry = taker.leaves_quantity, self._registry
        if not makers.has_within(needed, limit_rank):
            return Reason.FOK
        prevention, notional = taker.self_trade_prevention, taker.notional
        matches_left = registry.most_looks
        next_peaks: deque[tuple[int, int]] = deque()  # (hidden quantity, peak size) of this level's icebergs.
        level = makers.best
        while level is not None and level.rank <= limit_rank:
            price, maker = level.price, level.head
            while maker is not None or next_peaks:
                if matches_left == 0:
                    return Reason.TOO_MANY_MATCHES
                matches_left -= 1
                registry.looks += 1
                if maker is None:
                    left, peak = next_peaks.popleft()
                    shown: i64 = min(left, peak)
                else:
                    order, maker = maker, maker.next
                    if self.is_ending(order):
                        continue
                    if prevention != NO_PREVENTION and order.account is taker.account:
                        if prevention == CANCEL_OLDEST:
                            continue
                        return Reason.FOK
                    left, peak = order.leaves_quantity, order.display_quantity
                    shown = order.leaves_quantity - order.hidden_quantity
                quantity = min(shown, needed)
                if not (book.lowest_trade <= price <= book.highest_trade and product_fits(price, quantity, notional)):
                    return Reason.FOK
                needed -= quantity
                if needed == 0:
                    return None
                notional += price * quantity
                if left > shown:
                    next_peaks.append((left - shown, peak))
            level = level.worse
        return Reason.FOK

    def prevent_self_trades_in_auction(self, order: Order, book: OrderBook) -> None:
        registry, writer, others = self._registry, self._writer, book.opposite_of(order.side)
        if others.unpriced.head is None and (
            others.best is None if order.price == NONE else not others.reaches(order.price)
        ):
            return
        groups = [group for group in registry.groups_of(order.account.name, order.symbol) if group.side != order.side]
        count = sum([group.count for group in groups])
        if count > registry.most_looks:
            end_order(order, CANCELED, Reason.TOO_MANY_MATCHES, book, registry, writer)
            return
        registry.looks += count
        crossed = [own for group in groups for own in group if own.level is not None and cross(order, own)]
        for own in sorted(crossed, key=attrgetter("order_id")):
            if order.status == OPEN and own.status == OPEN and not self.is_ending(own):
                prevent_self_trade(order, own, book, registry, writer)

    # Rule A2: spread mass cancels and expiries over several entries.

    @property
    def _budget(self) -> i64:
        """The number of events that the current command may still write. A plain call has no limit."""
        if self._writer.is_call:
            return MAX_INTEGER
        return self._most_events - self._writer.command_event_count

    def _why_ending(self, order: Order) -> Reason | None:
        """The reason why this live order, or another order of its list, is ending. Otherwise None."""
        for one in [order] if order.order_list is None else order.order_list.orders:
            if NONE < one.expire_time <= self._expired_until:
                return Reason.EXPIRED
            if one.group is not None and one.group.reason is not None:
                return one.group.reason
        return None

    def is_ending(self, order: Order) -> bool:
        return self._why_ending(order) is not None

    def end_if_ending(self, order: Order) -> bool:
        reason = self._why_ending(order)
        if reason is not None:
            self._end(order, reason)
        return reason is not None

    def _end(self, order: Order, reason: Reason) -> None:
        status = EXPIRED if reason is Reason.EXPIRED else CANCELED
        end_order(order, status, reason, self._books[order.symbol], self._registry, self._writer)
        self._writer.note_long_work()

    def cancel_groups(self, groups: list[OrderGroup], reason: Reason) -> int:
        count, merged = 0, MergedGroups(groups)
        while self._budget > 0 and (order := merged.first()) is not None:
            ended = [order] if order.order_list is None else order.order_list.orders
            count += len([one for one in ended if one.group is not None and one.group.reason is None])
            self._end(order, reason)
        for group in groups:
            if group.count > 0:
                count += group.count
                self._leave_over(group, reason)
                self._writer.note_long_work()
        return count

    def _leave_over(self, group: OrderGroup, reason: Reason) -> None:
        group.reason = reason
        group.in_book.groups.remove(group)
        self._left_over.add(group)

    def expire_orders(self, time: int) -> None:
        for order in self._registry.expiries.due(time, max(0, self._budget)):
            if order.is_live and self._budget > 0:  # Skip an order that has ended with another order of its list.
                self._end(order, Reason.EXPIRED)
        self._expired_until = time

    def _cancel_left_over(self) -> None:
        while self._budget > 0 and (order := self._left_over.first()) is not None:
            assert order.group is not None
            assert order.group.reason is not None
            self._end(order, order.group.reason)

    @property
    def _has_expired(self) -> bool:
        expiry = self._registry.expiries.next_time
        return expiry is not None and expiry <= self._expired_until

    def before_uncross(self, book: OrderBook) -> None:
        if has_work(book) and (self._has_expired or self._left_over.has_symbol(book.symbol)):
            for order in book.live_orders():
                if order.is_live:
                    self.end_if_ending(order)
                self._writer.note_long_work()

    # Rule A3: spread many triggered stops over several entries.

    def run_due_orders(self, book: OrderBook) -> None:
        if book.place in self.behind:
            return
        writer = self._writer
        budget: int = MAX_INTEGER if writer.is_call else self._most_events
        queue, began_at = _LimitedQueue(book, self._registry, writer, budget), writer.event_count
        queue.take_due()
        while queue.waiting and writer.event_count - began_at < budget:
            due = queue.waiting.popleft()
            order = due if isinstance(due, Order) else due.orders[0]
            if not (order.is_live and self.end_if_ending(order)):
                queue.run(due)
            queue.take_due()
        if queue.waiting or (queue.places == 0 and _has_due(book)):
            queue.put_back()
            self.behind[book.place] = book

    # Continuing the work that earlier entries left unfinished.

    def has_unfinished_work(self) -> bool:
        return len(self.behind) > 0 or self._has_expired or self._left_over.first() is not None

    def go_on(self) -> None:
        for place in sorted(self.behind):
            if self._budget > 0:
                run_due_orders(self.behind.pop(place), self._registry, self._writer)
        self._cancel_left_over()

    def finish(self, state: State) -> None:
        """Finish all postponed work at once (rule A4). Call it when the feature level rises above 5."""
        self._most_events = MAX_INTEGER
        expire_orders(state, self._writer.time)
        self._cancel_left_over()
        self.go_on()

    # Saving the unfinished work in a snapshot, and restoring it.

    def unfinished_in(self, book: OrderBook) -> PlainValue:
        """The book's `Unfinished` for a snapshot, or None if it has no unfinished work."""
        ending: list[PlainValue] = [
            [order.order_id, order.group.reason.value]
            for order in ([] if self._left_over.first() is None else book.live_orders())
            if order.group is not None and order.group.reason is not None
        ]
        is_behind = book.place in self.behind
        return [is_behind, ending] if is_behind or ending else None

    def stand_in_sessions(self, unfinished: dict[str, Unfinished]) -> dict[int, int]:
        """A stand-in session for each pending cancel, by order id, so that a restore groups these orders by reason."""
        return {order_id: _AS_SESSION[reason] for _, ending in unfinished.values() for order_id, reason in ending}

    def restore(self, unfinished: dict[str, Unfinished]) -> None:
        """Restore the unfinished work from a snapshot. Call it after all orders have their groups."""
        self._expired_until = self._writer.time
        for symbol, (is_behind, ending) in unfinished.items():
            if is_behind:
                self.behind[self._books[symbol].place] = self._books[symbol]
            for order_id, reason in ending:
                order = self._registry.orders.get(order_id)
                if isinstance(order, Order) and order.group is not None and order.group.reason is None:
                    self._leave_over(order.group, reason)


def _has_due(book: OrderBook) -> bool:
    if book.due_lists or book.last_trade == NONE:
        return len(book.due_lists) > 0
    return (
        first_reached(book.stops_above, book.last_trade) is not None
        or first_reached(book.stops_below, book.last_trade) is not None
        or book.buy_trail.reached(book.last_trade) is not None
        or book.sell_trail.reached(book.last_trade) is not None
    )


@final
class _LimitedQueue(DueOrders):
    """A queue of triggered stops and due order lists, with a size limit.

    It accepts at most `places` more items, and can return the items that have not run to the book.
    """

    __slots__ = ("_best_prices", "places")

    def __init__(self, book: OrderBook, registry: OrderRegistry, writer: EventWriter, places: int) -> None:
        super().__init__(book, registry, writer)
        self.places = places
        self._best_prices: dict[int, int] = {}
        """The best price of each trailing stop that was moved into this queue, by order id. `put_back` needs it."""

    def takes_another(self) -> bool:
        if self.places == 0:
            return False
        self.places -= 1
        return True

    def take_from(self, trail: Trail, stop: Order) -> None:
        self._best_prices[stop.order_id] = trail.best_price(stop)
        trail.remove(stop)

    def put_back(self) -> None:
        book = self.book
        while self.waiting:
            due = self.waiting.pop()
            if not isinstance(due, Order):
                book.due_lists[due.list_id] = due
                book.due_lists.move_to_end(due.list_id, last=False)
            elif due.status == UNTRIGGERED and due.is_trailing:
                book.trail_of(due).add(due, self._best_prices[due.order_id])
            elif due.status == UNTRIGGERED:
                book.stops_of(due).add_at(due.stop_price, due)
                _move_to_front(due)


def _move_to_front(stop: Order) -> None:
    """Move a stop from the back of its price level to the front."""
    level, last = stop.level, stop.previous
    if level is not None and level.head is not None and last is not None:
        first = level.head
        level.head, level.tail = stop, last
        stop.previous, stop.next = None, first
        first.previous, last.next = stop, None
