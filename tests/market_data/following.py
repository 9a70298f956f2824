"""A subscriber that follows the feed of an exchange, and is compared with the exchange's book after every entry."""

from collections import Counter, defaultdict
from itertools import groupby

from raftbook.engine import Entry, Exchange, Side, Trade
from raftbook.market_data import Level2Book, MarketData, SymbolMarket
from raftbook.market_data.values import LevelChange, MarketUpdate, PriceLevel, RestingOrder, TopOfBook
from raftbook.records.feed import Feed
from tests.engine import scripting


class Subscriber:
    """Keeps a market for each symbol: from the exchange's present book on, by the updates of its feed alone."""

    def __init__(self, exchange: Exchange) -> None:
        self.exchange = exchange
        self.feed = Feed(exchange, exchange.log_index, events_kept=1)
        self.markets = {symbol: market_of(book) for symbol, book in exchange.books.items()}

    def follow(self, result) -> list[MarketUpdate]:
        """`result` is that of the exchange's last entry. Returns an update for each symbol that had events."""
        self.feed.apply(result)
        updates = []
        for touched in result.touched:
            [held] = self.feed.updates_after(touched.symbol, touched.first_sequence - 1)
            update = held.update
            if update.symbol not in self.markets:
                self.markets[update.symbol] = SymbolMarket(update.instrument)
            market = self.markets[update.symbol]
            assert sorted(market.level3.apply(update.orders)) == sorted(update.levels)
            market.advance(update)
            updates.append(update)
        return updates


def market_of(book) -> SymbolMarket:
    market = SymbolMarket(
        book.instrument, book.status, book.sequence, last_price=book.last_price, indication=book.indication
    )
    queues = defaultdict(dict)
    for side in Side:
        for order_id, price, quantity in book.side_of(side).shown_orders():
            queues[side, price][order_id] = quantity
    market.level3.fill(queues)
    return market


class CheckedSubscriber(Subscriber):
    """Checks each update, and everything after it. `depths` are the books of a subscriber that has only level 2.

    `market_data` follows the events instead of the feed, and must give the same updates.
    """

    def __init__(self, exchange: Exchange):
        super().__init__(exchange)
        self.market_data = MarketData.of_exchange(exchange, trades_kept=0, candles_kept=0)
        self.depths: dict[str, Level2Book] = defaultdict(Level2Book)
        self.levels = defaultdict(lambda: ({}, {}))
        self.shown = defaultdict(dict)
        for symbol in exchange.books:
            self.levels[symbol] = levels_of(exchange, symbol)
            self.shown[symbol] = shown_orders(exchange, symbol)
            for side, levels in zip(Side, self.levels[symbol], strict=True):
                self.depths[symbol].apply(LevelChange(side, *level) for level in levels.values())
        self.check()

    def follow(self, result) -> list[MarketUpdate]:
        updates = super().follow(result)
        assert_covers(updates, [event for execution in result for event in execution.events])
        for update, of_events in zip(updates, self.market_data.apply(result), strict=True):
            assert_same_changes(of_events, update)
            assert_equal_market(self.market_data[update.symbol], self.exchange)
            self.depths[update.symbol].apply(update.levels)
            self._check_changed_levels(update)
            self._check_changed_orders(update)
        self.check()
        return updates

    def _check_changed_levels(self, update: MarketUpdate) -> None:
        """Every level that differs from before, and no other."""
        before, now = self.levels[update.symbol], levels_of(self.exchange, update.symbol)
        self.levels[update.symbol] = now
        differing = {
            LevelChange(side, *after.get(price, PriceLevel(price, 0, 0)))
            for side, old, after in zip(Side, before, now, strict=True)
            for price in old.keys() | after.keys()
            if old.get(price) != after.get(price)
        }
        assert len(update.levels) == len(differing)
        assert set(update.levels) == differing

    def _check_changed_orders(self, update: MarketUpdate) -> None:
        """Every order at most once, none that is as it was, and none that came and went."""
        before, now = self.shown[update.symbol], shown_orders(self.exchange, update.symbol)
        self.shown[update.symbol] = now
        changes = {change.order_id: change for change in update.orders}
        assert len(changes) == len(update.orders)
        for order_id, change in changes.items():
            old, new = before.get(order_id), now.get(order_id)
            assert new == (None if change.quantity == 0 else change[:4])
            assert change.to_back or old[:3] == change[:3]
            assert change.to_back or old != new
        assert {
            order_id for order_id in before.keys() | now.keys() if before.get(order_id) != now.get(order_id)
        } <= set(changes)

    def check(self) -> None:
        """Everything, of every symbol."""
        assert list(self.markets) == list(self.exchange.books)
        for symbol, market in self.markets.items():
            assert_equal_market(market, self.exchange)
            assert self.depths[symbol].depth() == market.level2.depth()
            assert self.depths[symbol].top == market.top
            assert self.feed.resting_order_count(symbol) == len(market.level3)


class FollowedSession(scripting.Session):
    """A script's session whose exchange is followed; `updates` are those of the last line."""

    def __init__(self):
        super().__init__()
        self.subscriber = CheckedSubscriber(self.exchange)
        self.updates: list[MarketUpdate] = []

    def apply_entry(self, log_index: int, entry: Entry):
        if self.subscriber.exchange is not self.exchange:
            self.subscriber = CheckedSubscriber(self.exchange)  # The script has restored a snapshot.
        result = self.exchange.execute_entry(log_index, entry)
        self.updates = self.subscriber.follow(result)
        return list(result)

    def run_lines(self, lines: str) -> MarketUpdate | None:
        """Lines of a script, each an entry of its own; the last one's update, None where it made none."""
        for line in lines.strip().splitlines():
            self.run([line.strip()])
        assert len(self.updates) <= 1, "for one symbol at a time"
        return self.updates[0] if self.updates else None

    @property
    def market(self) -> SymbolMarket:
        [market] = self.subscriber.markets.values()
        return market


def assert_equal_market(market: SymbolMarket, exchange: Exchange) -> None:
    symbol = market.symbol
    book = exchange.books[symbol]
    bids, asks = exchange.level3(symbol)
    assert list(market.level3.orders(Side.BUY)) == [shown(order) for order in bids]
    assert list(market.level3.orders(Side.SELL)) == [shown(order) for order in asks]
    depth = tuple([(level.price, level.quantity) for level in side] for side in market.level2.depth())
    assert depth == exchange.depth(symbol)
    levels = levels_of(exchange, symbol)
    assert market.level2.depth() == tuple(list(side.values()) for side in levels)
    assert market.top == top_of(*levels)
    assert [market.level3.copied_orders(side) for side in Side] == [book.side_of(side).shown_orders() for side in Side]
    assert (market.instrument, market.status) == (book.instrument, book.status)
    assert (market.sequence, market.last_price) == (book.sequence, book.last_price)
    assert market.indication == exchange.indication(symbol)


def assert_same_changes(one: MarketUpdate, other: MarketUpdate) -> None:
    assert (sorted(one.orders), sorted(one.levels)) == (sorted(other.orders), sorted(other.levels))
    assert (one[:3], one.trades, one.indication) == (other[:3], other.trades, other.indication)


def shown(order) -> RestingOrder:
    return RestingOrder(order.order_id, order.price, order.visible_quantity)


def shown_orders(exchange: Exchange, symbol: str) -> dict[int, tuple[int, Side, int, int]]:
    orders = (order for side in exchange.level3(symbol) for order in side)
    return {order.order_id: (order.order_id, order.side, order.price, order.visible_quantity) for order in orders}


def levels_of(exchange: Exchange, symbol: str) -> tuple[dict[int, PriceLevel], dict[int, PriceLevel]]:
    bids, asks = (
        {
            price: PriceLevel(price, *(map(sum, zip(*((order.visible_quantity, 1) for order in orders), strict=True))))
            for price, orders in groupby(side, key=lambda order: order.price)
        }
        for side in exchange.level3(symbol)
    )
    return bids, asks


def top_of(bids: dict[int, PriceLevel], asks: dict[int, PriceLevel]) -> TopOfBook:
    return TopOfBook(next(iter(bids.values()), None), next(iter(asks.values()), None))


def assert_covers(updates: list[MarketUpdate], events) -> None:
    """One update per symbol that had events, with exactly these events' sequences and trades."""
    numbered = [event for event in events if getattr(event, "sequence", None) is not None]
    counts = Counter(event.symbol for event in numbered)
    assert [update.symbol for update in updates] == list(counts)
    for update in updates:
        sequences = [event.sequence for event in numbered if event.symbol == update.symbol]
        assert list(range(update.first_sequence, update.sequence + 1)) == sequences
        assert list(update.trades) == [
            event for event in numbered if isinstance(event, Trade) and event.symbol == update.symbol
        ]
