# Compiled with mypyc.
"""The methods of `Exchange` that read its state. None of them changes it."""

from collections.abc import Collection, Iterable, Iterator
from itertools import chain
from operator import index
from typing import Final, SupportsIndex

from mypy_extensions import mypyc_attr

from raftbook.engine.book.order import Order
from raftbook.engine.book.terms import OrderTerms
from raftbook.engine.fix_sessions.invariants import check_sessions
from raftbook.engine.fix_sessions.table import Sessions
from raftbook.engine.instrument.amounts import Refusal
from raftbook.engine.markets.contracts import positions_in
from raftbook.engine.markets.schedules import coming_steps
from raftbook.engine.orders.list_commands import judge_list, requests_of
from raftbook.engine.orders.order_commands import judge_order
from raftbook.engine.snapshots.invariants import check_state
from raftbook.engine.snapshots.snapshot import take_snapshot
from raftbook.engine.state.state import State
from raftbook.engine.timers import has_unfinished_work, next_timer
from raftbook.vocabulary.codes import UNTRIGGERED
from raftbook.vocabulary.command_bytes import fault_of_form, field_count
from raftbook.vocabulary.commands import Malformed, NewList, NewOrder
from raftbook.vocabulary.conversion import converted
from raftbook.vocabulary.event_bytes import decode_order, field_at, integer_at
from raftbook.vocabulary.events import Indication, OrderState
from raftbook.vocabulary.records import (
    AccountLimits,
    AssetRecord,
    BalanceRecord,
    HoldRecord,
    PositionRecord,
    Schedule,
    UsageRecord,
)
from raftbook.vocabulary.snapshot_rows import PlainValue
from raftbook.vocabulary.types import (
    ARCHIVE_LEVEL,
    LIVE_STATUSES,
    MAX_INTEGER,
    OrderStatus,
    Reason,
    Side,
    TradingStatus,
)

_OF_SHORT_SEARCH: Final = (Reason.TOO_MANY_MATCHES, Reason.QUANTITY_TOO_SMALL)
"""Refusals that an order with `spend` or `proceeds` may get merely because its search of the book was cut short."""


def _order_id(order: Order | bytes) -> int:
    return order.order_id if isinstance(order, Order) else integer_at(order, field_at(order, 0))


def _state_of(order: Order | bytes | None) -> OrderState | None:
    if isinstance(order, Order):
        return order.state()
    return None if order is None else decode_order(order)


@mypyc_attr(allow_interpreted_subclasses=True)
class StateReads(State):
    """The state (state/state.py) with the FIX `sessions`, and all reads of both."""

    __slots__ = ("sessions",)

    def __init__(self, closed_orders_kept: int, most_keys: int, feature_level: int) -> None:
        super().__init__(closed_orders_kept, most_keys, feature_level)
        self.sessions = Sessions()

    @property
    def log_index(self) -> int:
        """The index of the last applied entry, 0 before the first."""
        return self.writer.log_index

    @property
    def time(self) -> int:
        """Log time: nanoseconds since the epoch, 0 before the first entry."""
        return self.writer.time

    @property
    def has_unfinished_work(self) -> bool:
        """Whether work is left for the next entry: holders to pay, or work deferred at feature level 5. O(1)."""
        return has_unfinished_work(self)

    @property
    def next_expiry(self) -> int | None:
        """The next time (ns) at which a timer is due (timers.py), or None. No entry is needed before. O(1)."""
        return next_timer(self, self.sessions)

    @property
    def next_archiving(self) -> int | None:
        """The earliest time (ns) at which an entry can archive a book, or None if none waits. It may be in the past."""
        waiting = self.catalog.waiting
        return waiting[0][0] + 1 if waiting and self.feature_level >= ARCHIVE_LEVEL else None

    def schedule(self, symbol: str) -> Schedule | None:
        """The instrument's schedule, or None. Raises KeyError for an unknown symbol."""
        calendar = self.books[symbol].calendar
        return None if calendar is None else calendar.schedule

    def coming_steps(self, symbol: str, now: int = 0) -> Iterator[tuple[int, TradingStatus]]:
        """Yield (time, new status) for each coming step of the schedule, assuming that no command intervenes.

        Only the first batch auction after `now` is included. Pass `now`, because log time stands still while an
        exchange is idle. The iterator may be endless. Do not apply an entry while iterating.
        """
        return coming_steps(self.books[symbol], max(now, self.writer.time))

    def positions(self, account: str | None = None, symbol: str | None = None) -> list[PositionRecord]:
        """The positions of accounts that have traded a contract, even if zero, by account and symbol. O(contracts)."""
        books = [book for name, book in self.catalog.contracts.items() if symbol is None or name == symbol]
        return sorted([position for book in books for position in positions_in(book, account)])

    @property
    def statuses(self) -> dict[str, TradingStatus]:
        """Every instrument's trading status. O(instruments)."""
        return {symbol: book.status for symbol, book in self.books.items()}

    @property
    def assets(self) -> dict[str, AssetRecord]:
        """Every asset by its name, in the order in which they were added."""
        return self.funds.assets

    def balances(self, account: str | None = None, asset: str | None = None) -> list[BalanceRecord]:
        """The non-zero balances, sorted by account and asset. O(1) for an account, O(accounts log accounts) for all."""
        return self.funds.balances(self.registry, account, asset)

    def holds(self, account: str | None = None) -> list[HoldRecord]:
        """The open holds, sorted by account, and then oldest first."""
        holds = self.open_holds
        return holds.records() if account is None else [*holds.by_account.get(account, {}).values()]

    @property
    def venue_limits(self) -> AccountLimits:
        """The default limits, for accounts without their own. No limits apply until a command sets them."""
        return self.registry.limits.venue

    def usage(self, account: str, now: int = 0) -> UsageRecord:
        """The account's limits, and how much of them it uses. Pass `now`: log time stands still while idle."""
        registry = self.registry
        return registry.limits.usage(account, registry.accounts.get(account), max(now, self.time))

    def order(self, order_id: SupportsIndex) -> OrderState | None:
        """An open or remembered order, None if there never was one or it is forgotten. O(1)."""
        return _state_of(self.registry.orders.get(index(order_id)))

    def order_by_client_id(self, account: str, client_order_id: str) -> OrderState | None:
        """As `order`, but looks it up by account and client order id. O(1)."""
        registry = self.registry
        known = registry.find(account, client_order_id) or registry.closed.find(account, client_order_id.encode())
        return _state_of(known)

    def trigger_price(self, order_id: SupportsIndex) -> int | None:
        """The trade price that would trigger this trailing stop now. None for every other order. O(1)."""
        order = self.registry.orders.get(index(order_id))
        if not isinstance(order, Order) or order.status != UNTRIGGERED or not order.is_trailing:
            return None
        book = self.books[order.symbol]
        if book.last_price is None:  # The book's trades were taken back.
            return None
        return min(book.trail_of(order).trigger_price(order), MAX_INTEGER)

    def refusal_of(self, command: NewOrder | NewList, most_looks: int = MAX_INTEGER) -> Refusal | None:
        """Why the order or list would be refused now, if its client order ids were new. This changes nothing.

        A market order examines at most `most_looks` resting orders. Checks that would need more of them are skipped.
        """
        registry = self.registry
        usual, looks_before = registry.most_looks, registry.looks
        registry.most_looks = min(usual, most_looks)
        try:
            refusal = self._refusal_of(command)
        finally:
            registry.most_looks = usual
        is_cut_short = registry.looks - looks_before == most_looks
        if refusal is not None and is_cut_short and refusal.reason in _OF_SHORT_SEARCH:
            return None
        return refusal

    def _refusal_of(self, command: NewOrder | NewList) -> Refusal | None:
        checked = fault_of_form(type(command), field_count(command), self.feature_level) or converted(command)
        if isinstance(checked, NewList):
            return judge_list(self, checked, requests_of(self, checked))
        if isinstance(checked, Malformed):
            return Refusal(Reason.MALFORMED, checked.detail)
        assert isinstance(checked, NewOrder), "only a new order or list can be tried"
        judged = judge_order(self, self.request.of_order(checked))
        return None if isinstance(judged, OrderTerms) else judged

    def orders(
        self,
        account: str | None = None,
        symbol: str | None = None,
        side: Side | None = None,
        open_only: bool = True,
    ) -> list[OrderState]:
        """The orders that match all filters, sorted by order id. See `iterate_orders` for the cost."""
        if side is not None and side not in tuple(Side):
            raise TypeError(f"side must be BUY or SELL, not {side!r}")
        return list(self.iterate_orders(account, symbol, side, LIVE_STATUSES if open_only else tuple(OrderStatus)))

    def iterate_orders(
        self,
        account: str | None,
        symbol: str | None,
        side: Side | None,
        statuses: Collection[OrderStatus],
        from_order_id: int = 0,
        newest_first: bool = False,
    ) -> Iterator[OrderState]:
        """As `orders`, but lazy, for callers that need only the first few. Do not apply an entry while iterating.

        With `newest_first`, the ids fall, and `from_order_id` is the highest unless it is 0.
        O(live orders of the account). If `statuses` includes closed ones, O(n log n) in all orders of the account.
        Without an account, O(all known orders).
        """
        registry = self.registry
        wants_closed = any(status not in LIVE_STATUSES for status in statuses)
        orders: Iterable[Order | bytes] = registry.orders.latest_values() if newest_first else registry.orders.values()
        if account is not None:
            closed = registry.closed.of(account).values() if wants_closed else ()
            orders = sorted(chain(registry.open_orders(account), closed), key=_order_id, reverse=newest_first)
        lowest, highest = (0, from_order_id or MAX_INTEGER) if newest_first else (from_order_id, MAX_INTEGER)
        for order in orders:
            if (isinstance(order, Order) or wants_closed) and lowest <= _order_id(order) <= highest:
                known = order if isinstance(order, Order) else decode_order(order)
                if (
                    known.status in statuses
                    and (symbol is None or known.symbol == symbol)
                    and (side is None or known.side == side)
                ):
                    yield known.state() if isinstance(known, Order) else known

    def depth(self, symbol: str, levels: int | None = None) -> tuple[list[tuple[int, int]], list[tuple[int, int]]]:
        """(bids, asks) as (price, visible quantity) in units, best first. KeyError for an unknown symbol. O(levels)."""
        book = self.live_books.get(symbol) or self.books[symbol]
        return book.bids.depth(levels), book.asks.depth(levels)

    def level3(self, symbol: str, levels: int | None = None) -> tuple[list[OrderState], list[OrderState]]:
        """(bids, asks): the orders of the best `levels` levels, in priority order. KeyError for an unknown symbol."""
        book = self.books[symbol]
        bids, asks = book.bids.orders(levels), book.asks.orders(levels)
        return [order.state() for order in bids], [order.state() for order in asks]

    def indication(self, symbol: str) -> Indication:
        """The latest published indication of the instrument's auction. KeyError for an unknown symbol. O(1)."""
        return self.books[symbol].indication

    def check(self, *, trust_closed: bool = False) -> None:
        """Check every invariant of the state; the AssertionError names the broken one. O(state).

        With `trust_closed`, closed orders are only counted, unless they belong to a list. This is much faster.
        """
        check_state(self, trust_closed=trust_closed)
        check_sessions(self, self.sessions)

    def to_snapshot(self) -> list[PlainValue]:
        """The whole state as lists of plain values: equal states give equal lists. O(state)."""
        return take_snapshot(self, self.sessions)
