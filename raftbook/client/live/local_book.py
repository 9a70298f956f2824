"""An order book built from the messages of a feed, and one that keeps itself up to date.

At the same sequence, it equals the node's book.
"""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Callable, Iterable
from itertools import islice
from typing import Any, Final, NamedTuple, Self, cast

from sortedcontainers import SortedList

from raftbook.client.policy.failures import UnusableError
from raftbook.client.policy.loops import elsewhere
from raftbook.client.values.tables import MOST_SHOWN, book_html
from raftbook.errors import SequenceGapError, UnreachableError
from raftbook.formats.json import decimal_text
from raftbook.market_data import Level3Book, OrderChange
from raftbook.vocabulary.types import Side
lazy from raftbook.client.live.feed import Feed
lazy from raftbook.client.values.documents import BookOrder, FeedMessage, Indication, TradingStatusName

_log = logging.getLogger("raftbook.client")
_NOT_OPEN = "this live book is not open; use `with client.local_book(symbol) as book:`, or `async with` if you await"
_SIDES = {side.label: side for side in Side}
_BARE_UPDATE = frozenset({"channel", "type", "symbol", "sequence"})
_CONTENTS: Final = ("bids", "asks", "orders", "status", "indication", "last_price")


class Level(NamedTuple):
    """A price and the displayed quantity there, as decimal text."""

    price: str
    quantity: str


class Top(NamedTuple):
    """The best bid and offer, None if the side is empty."""

    bid: Level | None
    ask: Level | None


class _TextSide:
    """One side of a level 2 book. It keeps the feed's text, and parses only the price of a level that comes or goes."""

    def __init__(self, sign: int) -> None:
        self._sign = sign
        self._quantities: dict[str, str] = {}
        self._prices = SortedList()
        """The prices as (sort key, text), best first."""

    def change(self, levels: Iterable[tuple[str, str]]) -> None:
        quantities = self._quantities
        for price, quantity in levels:
            if quantity.strip("0."):
                if price not in quantities:
                    self._prices.add((self._sign * int(price.replace(".", "")), price))
                quantities[price] = quantity
            elif quantities.pop(price, None):
                self._prices.remove((self._sign * int(price.replace(".", "")), price))

    @property
    def best(self) -> Level | None:
        return Level(price := self._prices[0][1], self._quantities[price]) if self._quantities else None

    def depth(self, limit: int | None) -> list[Level]:
        return [Level(price, self._quantities[price]) for _, price in islice(self._prices, limit)]


class LocalBook:
    """The order book of one symbol after the event `sequence`, built from the feed "book" (level 2) or "l3" (level 3).

    Pass every message of the feed to `apply`, in order. Prices and quantities are decimal text, as in JSON.
    """

    symbol: str
    """The symbol of the book."""
    sequence: int
    """The sequence of the last event in the book."""
    log_index: int
    """The index of the last log entry in the book."""
    timestamp: int
    """The time of the last event in the book, in ns since the epoch."""
    status: TradingStatusName
    """The trading status of the instrument."""
    indication: Indication | None
    """During an auction, the price and quantity at which it would trade now."""
    last_price: str | None
    """The price of the last trade. Busted trades do not count. It is None without a trade."""

    def __init__(self, symbol: str) -> None:
        self.symbol = symbol
        self.sequence = 0
        self.log_index = 0
        self.timestamp = 0
        self.status = "trading"
        self.indication = None
        self.last_price = None
        self._bids, self._asks = _TextSide(-1), _TextSide(1)
        self._level3: Level3Book | None = None
        self._price_decimals = 0
        self._quantity_decimals = 0

    @property
    def bids(self) -> list[Level]:
        """The bids, best first. O(levels)."""
        return self.depth()[0]

    @property
    def asks(self) -> list[Level]:
        """The asks, best first. O(levels)."""
        return self.depth()[1]

    def depth(self, limit: int | None = None) -> tuple[list[Level], list[Level]]:
        """The bids and the asks, best first: the best `limit` levels, or all. O(levels returned)."""
        if self._level3 is None:
            return self._bids.depth(limit), self._asks.depth(limit)
        bids, asks = self._level3.level2.depth(limit)
        return [self._level(*level[:2]) for level in bids], [self._level(*level[:2]) for level in asks]

    @property
    def top(self) -> Top:
        """The best bid and the best ask. O(1)."""
        if self._level3 is None:
            return Top(self._bids.best, self._asks.best)
        bid, ask = self._level3.level2.top
        return Top(bid and self._level(*bid[:2]), ask and self._level(*ask[:2]))

    def _repr_html_(self) -> str:
        return book_html(self.symbol, *self.depth(MOST_SHOWN))

    def orders(self, side: str, limit: int | None = None) -> list[BookOrder]:
        """The orders of a side ("buy" or "sell") by priority: the first `limit`, or all. Needs a level 3 book."""
        if self._level3 is None:
            raise ValueError("a level 2 book has no single orders; use client.local_book(symbol, level=3)")
        return [
            {
                "order_id": order.order_id,
                "price": decimal_text(order.price, self._price_decimals),
                "quantity": decimal_text(order.quantity, self._quantity_decimals),
            }
            for order in islice(self._level3.orders(_SIDES[side]), limit)
        ]

    def apply(self, message: FeedMessage) -> None:
        """Applies the next message. O(changes), plus O(log levels) for each level that is added or removed.

        Raises SequenceGapError if a message before it is missing. The book then needs a snapshot.
        """
        if message["type"] == "snapshot":
            self._level3 = Level3Book() if message["channel"] == "l3" else None
            self._bids, self._asks = _TextSide(-1), _TextSide(1)
            self.last_price = self.indication = None
            self.status = "trading"
        else:
            first = message.get("first_sequence", message["sequence"])
            if first != self.sequence + 1:
                raise SequenceGapError(
                    f"{self.symbol}: expected sequence {self.sequence + 1}, got {first}; start again from a snapshot"
                )
        self._change(message)
        self.sequence = message["sequence"]
        self.log_index = message.get("log_index", self.log_index)
        self.timestamp = message.get("timestamp", self.timestamp)
        self.last_price = message.get("last_price", self.last_price)
        self.status = message.get("status", self.status)
        if self.status != "auction":
            self.indication = None
        elif "indication" in message:
            self.indication = message["indication"]
        elif self.indication is None:
            # The auction has just begun, so nothing would trade yet.
            nothing = decimal_text(0, self._quantity_decimals)
            self.indication = {"quantity": nothing, "imbalance_quantity": nothing}

    def _change(self, message: Any) -> None:
        """Applies the levels or orders of a snapshot or update."""
        if self._level3 is None:
            for name, half in (("bids", self._bids), ("asks", self._asks)):
                if levels := message.get(name):
                    self._quantity_decimals = _decimals(levels[0][1])
                    half.change(levels)
            return
        sides = [(Side.BUY, message.get("bids", ())), (Side.SELL, message.get("asks", ()))]
        orders = [(order, side, True) for side, orders in sides for order in orders]
        orders += [(order, _SIDES[order["side"]], order["to_back"]) for order in message.get("orders", ())]
        self._level3.apply(
            OrderChange(
                order["order_id"], side, self._price(order["price"]), self._quantity(order["quantity"]), to_back
            )
            for order, side, to_back in orders
        )

    def _level(self, price: int, quantity: int) -> Level:
        return Level(decimal_text(price, self._price_decimals), decimal_text(quantity, self._quantity_decimals))

    def _price(self, text: str) -> int:
        self._price_decimals = _decimals(text)
        return int(text.replace(".", ""))

    def _quantity(self, text: str) -> int:
        self._quantity_decimals = _decimals(text)
        return int(text.replace(".", ""))


def _decimals(text: str) -> int:
    """Counts the decimals. All prices of an instrument have the same number of them, and so do all quantities."""
    return len(text.partition(".")[2])


class _Same:
    def __init__(self, source: str) -> None:
        self._source = source

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    def __get__(self, instance: object, owner: type) -> Any:
        return self if instance is None else getattr(getattr(instance, self._source), self._name)


def same_as(source: str) -> Any:
    """Returns a descriptor that reads the attribute of the same name from `self.<source>`."""
    return _Same(source)


class _Unopened:
    """A descriptor that raises if an unopened book is read.

    Opening sets an instance attribute that hides it, so an open book needs no check.
    """

    def __get__(self, instance: object, owner: type) -> Self:
        if instance is None:
            return self
        raise UnusableError(_NOT_OPEN)


class LiveBook(LocalBook):
    """A LocalBook that keeps itself up to date inside `async with`.

    Entering `async with` waits for the first snapshot. The book is consistent at all times, and it changes only while
    your code awaits something. A book from `local_book` reconnects for as long as it is open. If its feed ends for
    good, as with a revoked key, the book stays stale and logs the reason. `problem` has that reason, and `changed`
    raises it.

    Do not trade on the book while `stale_since` is not None. The book is also stale while it opens, and after it was
    closed. Before `async with` is entered, reading its prices raises RuntimeError.
    """

    last_price = indication = _level3 = cast("Any", _Unopened())
    url: str | None = same_as("_feed")
    """The URL of the node that updates the book; None while the client looks for one."""
    problem: str | None = same_as("_feed")
    """The reason why no node updates the book, or None."""
    resumptions: int = same_as("_feed")
    """The number of times that the book's feed resumed on another connection."""

    def __init__(self, symbol: str, feed: Feed) -> None:
        super().__init__(symbol)
        del self.last_price, self.indication, self._level3
        self._created_at = time.time_ns()
        self._feed = feed
        self._task: asyncio.Task[None] | None = None
        self._waiters: list[asyncio.Future[bool]] = []
        self._version = 0
        """Counts the messages that changed something. A rejected order changes only the sequence."""
        feed.notify_staleness(self._tell)

    @property
    def stale_since(self) -> int | None:
        """The time, in ns since the epoch, from which the book may be out of date; None while it is up to date."""
        return self._created_at if self._task is None else self._feed.stale_since

    def _has_order(self, order_id: int) -> bool:
        return self._level3 is not None and order_id in self._level3

    def _repr_html_(self) -> str:
        return _NOT_OPEN if self._task is None else super()._repr_html_()

    async def __aenter__(self) -> Self:
        if self._task is None:
            self.last_price = self.indication = self._level3 = None
        try:
            self.apply(await anext(self._feed))
        except BaseException:
            await self._feed.aclose()
            raise
        self._task = asyncio.create_task(self._follow(), name=f"local book of {self.symbol}")
        self._task.add_done_callback(self._abandon)
        self._task.add_done_callback(lambda _: self._tell(has_changed=False))
        return self

    def _abandon(self, task: asyncio.Task[None]) -> None:
        """Marks the open book as stale for good, since its feed, client or event loop has ended."""
        problem = "its client or event loop was closed"
        if not task.cancelled() and (error := task.exception()) is not None:
            problem = str(error) or repr(error)
            _log.warning("the live book of %s has ended, and stays stale: %s", self.symbol, problem)
        self._feed._abandon(problem)  # noqa: SLF001 (not for users)

    async def __aexit__(self, *_: object) -> None:
        try:
            if self._task is not None and not self._task.get_loop().is_closed():
                if not self._task.done():
                    self._task.remove_done_callback(self._abandon)
                    self._feed._abandon("it was closed")  # noqa: SLF001 (not for users)
                self._task.cancel()
                await asyncio.wait((self._task,))
        finally:
            await self._feed.aclose()

    async def changed(self) -> None:
        """Returns after the next change of the book or of `stale_since`. Several changes may be combined."""
        assert self._task is not None, _NOT_OPEN
        if self._task.get_loop() is not asyncio.get_running_loop():
            raise elsewhere("book")
        self._waiters.append(waiter := self._task.get_loop().create_future())
        try:
            has_changed = not self._task.done() and await waiter
        finally:
            self._waiters.remove(waiter)
        if not has_changed:
            if not self._task.cancelled():
                await self._task
            raise UnreachableError(f"the feed of {self.symbol} has ended: it was closed, or its client was")

    async def changes(self) -> AsyncIterator[Self]:
        """Yields the book now and after each change. Changes between two iterations are combined."""
        seen = None
        while True:
            if (self.sequence, self.stale_since) == seen:
                await self.changed()
            seen = self.sequence, self.stale_since
            yield self

    async def wait_until(self, condition: Callable[[Self], bool]) -> None:
        """Returns when `condition(book)` is true. Use asyncio.timeout to limit the wait."""
        while not condition(self):
            await self.changed()

    async def _follow(self) -> None:
        self._feed._checks_loop = False  # noqa: SLF001 (not for users)
        first_held: int | None = None
        async for message in self._feed:
            if message.keys() == _BARE_UPDATE:
                # This update has only a sequence: the prices come with the last event of the log entry. Hold it back,
                # so that the book's sequence does not run ahead of its prices.
                first_held = first_held or message["sequence"]
                continue
            if first_held is not None:
                message["first_sequence"], first_held = first_held, None
            try:
                self.apply(message)
            except SequenceGapError:
                # A message does not fit the book; start again from a snapshot.
                await self._feed.resubscribe()
                continue
            self._version += any(map(message.get, _CONTENTS))
            if self._waiters:
                self._tell()

    def _tell(self, *, has_changed: bool = True) -> None:
        for waiter in self._waiters:
            if not waiter.done():
                waiter.set_result(has_changed)
