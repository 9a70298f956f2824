"""Parses FIX market data requests, and builds the messages about books, trades and instruments.

Each subscription is a stateless channel that `Delivery` polls. The node's feed supplies each level's previous quantity.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import astuple, dataclass
from enum import StrEnum
from heapq import nsmallest
from itertools import islice
from typing import Final

from raftbook.extras.fix.codec import kinds, tags
from raftbook.extras.fix.codec.codec import (
    SOH,
    Field,
    LongMessage,
    Message,
    Outgoing,
    encoded,
    outgoing,
    written,
)
from raftbook.formats.json import decimal_text
from raftbook.formats.json.numbers import price_text
from raftbook.market_data.values import in_sequence
from raftbook.queries import State
from raftbook.queries.listings import live_symbols
from raftbook.queries.markets import level_count_of, levels_of, status_of
from raftbook.queries.venue import instruments_of
from raftbook.records.feed import Feed
from raftbook.records.feed.channels import OwnFormat
from raftbook.records.feed.netting import quantities_after, quantities_before, side_and_price
from raftbook.records.feed.symbol_feed import FeedUpdate
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import Side, TradingStatus

MAX_FULL_REFRESH_DEPTH: Final = 100
ENTRIES_A_MESSAGE: Final = 1_000
"""The most entries in an incremental refresh. A longer one is split."""
INSTRUMENTS_A_MESSAGE: Final = 100
MAX_CUT_DEPTH: Final = 5_000
"""The greatest MarketDepth of a depth-limited subscription. Each update scans all levels within that depth."""
TOO_DEEP: Final = (
    f"the book has more levels than MarketDepth (264); subscribe with at most {MAX_CUT_DEPTH}, or with 0 for all"
)
_ENTRIES_A_PIECE: Final = 100

# The values of MDEntryType (269).
_BID: Final = "0"
_OFFER: Final = "1"
_TRADE: Final = "2"
_ENTRY_TYPES: Final = "0123456789ABC"
# The values of MDUpdateAction (279).
_NEW: Final = "0"
_CHANGE: Final = "1"
_DELETE: Final = "2"
# The values of MDUpdateType (265).
_FULL_REFRESH: Final = "0"
_UPDATE_TYPES: Final = "01"
# The values of SecurityListRequestType (559).
_BY_SYMBOL: Final = "0"
_ALL_SECURITIES: Final = "4"
_LIST_TYPES: Final = "01234"
# The values of SecurityRequestResult (560).
_VALID: Final = 0
_UNSUPPORTED: Final = 1
_NONE_FOUND: Final = 2
# The values of SecurityTradingStatus (326).
_STATUSES: Final = {
    TradingStatus.TRADING: 17,
    TradingStatus.AUCTION: 21,
    TradingStatus.HALTED: 2,
    TradingStatus.CLOSED: 18,
    TradingStatus.ENDED: 4,
    None: 20,
}


class Wish(StrEnum):
    """SubscriptionRequestType (263)."""

    ONCE = "0"
    SUBSCRIBE = "1"
    END = "2"


class Obstacle(StrEnum):
    """MDReqRejReason (281)."""

    UNKNOWN_SYMBOL = "0"
    ID_IN_USE = "1"
    TOO_MANY = "2"
    DEPTH = "5"
    SINGLE_ORDERS = "7"
    ENTRY_TYPE = "8"


class NotServedError(Exception):
    def __init__(self, obstacle: Obstacle | None, text: str) -> None:
        super().__init__(text)
        self.obstacle = obstacle


def wish_of(message: Message) -> Wish:
    return Wish(message.choice(tags.SUBSCRIPTION_REQUEST_TYPE, "".join(Wish)))


def request_reject(request_id: str, error: NotServedError) -> Outgoing:
    fields = (tags.MD_REQ_ID, request_id), (tags.MD_REQ_REJ_REASON, error.obstacle), (tags.TEXT, str(error))
    return outgoing(kinds.MARKET_DATA_REQUEST_REJECT, *fields)


# --- Messages as bytes, for the subscription code --------------------------------------------------------------------


def _packed(message: Outgoing) -> bytes:
    """Encodes a message as MsgType, body and an extra SOH. Values are never empty, so two SOH mark the end."""
    return f"{message.kind}{message.body}{SOH}".encode("latin-1")


def unpacked_long(pieces: Sequence[bytes], route: str = "") -> LongMessage:
    """Converts one `_packed` message, given in pieces, to a LongMessage. `route` holds extra header fields."""
    first, *others = filter(None, pieces)
    body = [encoded(route) + first[1:], *others]
    body[-1] = body[-1][:-1]
    return LongMessage(chr(first[0]), body)


def unpacked(data: bytes) -> list[Outgoing]:
    """Splits a concatenation of `_packed` messages."""
    return [Outgoing(text[0], text[1:] + SOH) for text in data.decode("latin-1").split(2 * SOH)[:-1]]


# --- Books and trades ------------------------------------------------------------------------------------------------


class ChangedLevels:
    """Collects the price levels changed by several book updates, with their `old` and `new` quantities.

    Both map MDEntryType to {rank: quantity}. The rank is the price, negated for bids so that the best sorts first.
    """

    def __init__(self) -> None:
        self.old: dict[str, dict[int, int]] = {_BID: {}, _OFFER: {}}
        self.new: dict[str, dict[int, int]] = {_BID: {}, _OFFER: {}}

    def add(self, updates: Sequence[FeedUpdate]) -> None:
        """Merges in the updates' level changes. Subscribers share this object, so an update may be added twice."""
        records = [held.touched.changes for held in updates]
        after = quantities_after(records)
        for key, quantity in quantities_before(records).items():
            side, price = side_and_price(key)
            entry_type, rank = (_BID, -price) if side is Side.BUY else (_OFFER, price)
            self.old[entry_type].setdefault(rank, quantity)
            self.new[entry_type][rank] = after[key]


@dataclass(frozen=True, slots=True)
class BookChannel(OwnFormat):
    """Builds the messages for one symbol of a MarketDataRequest. A `depth` of 0 means the whole book.

    If a subscriber misses updates, it gets a new snapshot. Missed trades cannot be repaired that way, so a subscriber
    to trades gets a Logout.
    """

    request_id: str
    symbol: str
    entry_types: str
    depth: int
    is_full_refresh: bool

    @property
    def key(self) -> tuple[str, ...]:
        return (kinds.MARKET_DATA_REQUEST, *map(str, astuple(self)))

    @property
    def cut(self) -> int:
        """How many price levels per side the client gets. 0 means all."""
        return self.depth

    def head(self, feed: Feed) -> int:
        return feed.sequence(self.symbol)

    def size(self, feed: Feed) -> int:
        counts = [level_count_of(feed, self.symbol, side) for _, side in self._sides()]
        return sum(min(count, self.cut or count) for count in counts)

    def is_too_deep(self, feed: Feed) -> bool:
        """Whether the depth is above MAX_CUT_DEPTH and the book is deeper still. Such a subscription is refused."""
        return any(MAX_CUT_DEPTH < self.depth < level_count_of(feed, self.symbol, side) for _, side in self._sides())

    def snapshot(self, feed: Feed) -> Iterator[bytes]:
        """Yields one MarketDataSnapshotFullRefresh in pieces, in the format of `_packed`."""
        instrument = instruments_of(feed)[self.symbol]
        levels = [
            (kind, *level)
            for kind, side in self._sides()
            for level in levels_of(feed, self.symbol, side, self.cut or None)
        ]
        start = (tags.MD_REQ_ID, self.request_id), (tags.SYMBOL, self.symbol), (tags.NO_MD_ENTRIES, len(levels))
        yield encoded(kinds.MARKET_DATA_SNAPSHOT + written(start))
        for first in range(0, len(levels), _ENTRIES_A_PIECE):
            entries = [
                written([(tags.MD_ENTRY_TYPE, kind), *_amounts(price, quantity, instrument)])
                for kind, price, quantity in levels[first : first + _ENTRIES_A_PIECE]
            ]
            yield encoded("".join(entries))
        yield encoded(SOH)

    def messages_after(self, feed: Feed, position: int, /) -> list[bytes] | None:
        updates = feed.updates_after(self.symbol, position)
        if updates is None:
            text = f"this node may have missed trades of {self.symbol}; log on and subscribe again"
            return [_packed(outgoing(kinds.LOGOUT, (tags.TEXT, text)))] if _TRADE in self.entry_types else None
        return self._messages(feed, updates, ChangedLevels())

    def _messages(self, feed: Feed, updates: Sequence[FeedUpdate], changed: ChangedLevels) -> list[bytes]:
        """Returns FIX market data messages for `updates`, plus the earlier price level changes in `changed`.

        With a depth limit, the current book is read too, so `updates` must reach up to the book's latest update.
        """
        if self.is_too_deep(feed):
            return [_packed(outgoing(kinds.LOGOUT, (tags.TEXT, f"{self.symbol}: {TOO_DEEP}")))]
        instrument = instruments_of(feed)[self.symbol]
        entries = [*self._trades(updates, instrument)]
        if self.entry_types != _TRADE:
            changed.add(updates)
        changes = [
            (action, entry_type, price, quantity)
            for entry_type, side in self._sides()
            for action, price, quantity in self._changes(feed, side, changed.old[entry_type], changed.new[entry_type])
        ]
        if self.is_full_refresh:
            return [*self._incremental(entries), *([b"".join(self.snapshot(feed))] if changes else [])]
        # Deletions go first, so that the client's book is never deeper than it asked for.
        for action, entry_type, price, quantity in sorted(changes, key=lambda change: change[0] != _DELETE):
            entries.append(self._entry(action, entry_type, None, _amounts(price, quantity, instrument)))
        return [*self._incremental(entries)]

    def _sides(self) -> list[tuple[str, Side]]:
        return [side for side in ((_BID, Side.BUY), (_OFFER, Side.SELL)) if side[0] in self.entry_types]

    def _changes(
        self, feed: Feed, side: Side, old: dict[int, int], new: dict[int, int]
    ) -> Iterator[tuple[str, int, int]]:
        """Yields (MDUpdateAction, price, quantity) for each changed level within the depth. O(changed levels + depth).

        `old` and `new` map rank (the price, negated for bids) to quantity.
        """
        depth, sign = self.cut, -1 if side is Side.BUY else 1
        lost = sum(map(bool, old.values())) - sum(map(bool, new.values()))
        if old and 0 < depth < level_count_of(feed, self.symbol, side) + max(0, lost):
            # Read one level deeper for each added level, to find the levels that were pushed out of the client's view.
            added = sum(not quantity for quantity in old.values())
            new = {sign * price: quantity for price, quantity in levels_of(feed, self.symbol, side, depth + added)}
            old = dict(nsmallest(depth, (level for level in (new | old).items() if level[1])))
            new = dict(islice(new.items(), depth))
        for rank in sorted(old | new):
            was, quantity = old.get(rank, 0), new.get(rank, 0)
            if quantity != was:
                yield _DELETE if not quantity else _CHANGE if was else _NEW, abs(rank), quantity

    def _trades(self, updates: Iterable[FeedUpdate], instrument: Instrument) -> Iterator[str]:
        for held in updates if _TRADE in self.entry_types else ():
            for trade in in_sequence(held.update.trades if held.touched.trades else (), held.broken_trades):
                action = _NEW if isinstance(trade, Trade) else _DELETE
                yield self._entry(action, _TRADE, trade.trade_id, _amounts(trade.price, trade.quantity, instrument))

    def _entry(self, action: str, entry_type: str, entry_id: int | None, amounts: Sequence[Field]) -> str:
        what = (tags.MD_UPDATE_ACTION, action), (tags.MD_ENTRY_TYPE, entry_type), (tags.MD_ENTRY_ID, entry_id)
        return written([*what, (tags.SYMBOL, self.symbol), *amounts])

    def _incremental(self, entries: Sequence[str]) -> Iterator[bytes]:
        for first in range(0, len(entries), ENTRIES_A_MESSAGE):
            part = entries[first : first + ENTRIES_A_MESSAGE]
            start = written([(tags.MD_REQ_ID, self.request_id), (tags.NO_MD_ENTRIES, len(part))])
            yield _packed(Outgoing(kinds.MARKET_DATA_INCREMENTAL_REFRESH, start + "".join(part)))


class UncutChannel(BookChannel):
    """A subscription to the whole book, or only to trades. Its messages are built from the updates alone."""

    __slots__ = ()

    @property
    def cut(self) -> int:
        return 0

    def messages_of_updates(self, feed: Feed, _position: int, updates: Sequence[FeedUpdate], /) -> list[bytes]:
        return self._messages(feed, updates, ChangedLevels())


class CutChannel(BookChannel):
    """A subscription to the best price levels. Only the current book tells which levels those are.

    So a lagging subscriber gets its trades batch by batch, but all level changes together with the last batch.
    """

    __slots__ = ()

    def messages_of_step(
        self, feed: Feed, updates: Sequence[FeedUpdate], untold: ChangedLevels | None, /
    ) -> tuple[list[bytes], ChangedLevels | None]:
        changed = untold or ChangedLevels()
        if updates[-1].touched.last_sequence == self.head(feed):
            return self._messages(feed, updates, changed), None
        changed.add(updates)
        return [*self._incremental([*self._trades(updates, instruments_of(feed)[self.symbol])])], changed


def _amounts(price: int, quantity: int, instrument: Instrument) -> tuple[Field, Field]:
    return (
        (tags.MD_ENTRY_PX, price_text(price, instrument)),
        (tags.MD_ENTRY_SIZE, decimal_text(quantity, instrument.quantity_decimals)),
    )


def book_channels(message: Message) -> list[BookChannel]:
    """Returns a channel for each symbol of a MarketDataRequest. Raises FieldError and NotServedError."""
    request_id, depth = message.name(tags.MD_REQ_ID), message.whole(tags.MARKET_DEPTH)
    types = message.group(tags.NO_MD_ENTRY_TYPES, tags.MD_ENTRY_TYPE)
    entry_types = "".join(sorted({entry.choice(tags.MD_ENTRY_TYPE, _ENTRY_TYPES) for entry in types}))
    symbols = dict.fromkeys(entry.name(tags.SYMBOL) for entry in message.group(tags.NO_RELATED_SYM, tags.SYMBOL))
    has_update_type = wish_of(message) is Wish.SUBSCRIBE and message.has(tags.MD_UPDATE_TYPE)
    is_full = has_update_type and message.choice(tags.MD_UPDATE_TYPE, _UPDATE_TYPES) == _FULL_REFRESH
    if message.has(tags.AGGREGATED_BOOK) and not message.flag(tags.AGGREGATED_BOOK):
        raise NotServedError(Obstacle.SINGLE_ORDERS, "the book is sent by price level; leave out AggregatedBook (266)")
    if not entry_types or entry_types.strip(_BID + _OFFER + _TRADE):
        raise NotServedError(Obstacle.ENTRY_TYPE, "MDEntryType (269) must be 0 for bids, 1 for offers or 2 for trades")
    if depth < 0:
        raise NotServedError(Obstacle.DEPTH, "MarketDepth (264) must be 0 for the whole book, or a number of levels")
    if is_full and not 1 <= depth <= MAX_FULL_REFRESH_DEPTH:
        text = f"a full refresh (265=0) needs a MarketDepth (264) from 1 to {MAX_FULL_REFRESH_DEPTH}; use 265=1"
        raise NotServedError(Obstacle.DEPTH, text)
    if not symbols:
        raise NotServedError(Obstacle.UNKNOWN_SYMBOL, "the request has no Symbol (55)")
    is_cut = 0 < depth <= MAX_CUT_DEPTH and entry_types != _TRADE
    kind = BookChannel if wish_of(message) is Wish.ONCE else CutChannel if is_cut else UncutChannel
    return [kind(request_id, symbol, entry_types, depth, is_full) for symbol in symbols]


# --- Instruments -----------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class StatusChannel(OwnFormat):
    """The channel that serves a SecurityStatusRequest."""

    request_id: str
    symbol: str

    @property
    def key(self) -> tuple[str, ...]:
        return (kinds.SECURITY_STATUS_REQUEST, self.request_id, self.symbol)

    def head(self, feed: Feed) -> int:
        return feed.sequence(self.symbol)

    def size(self, _: Feed) -> int:
        return 0

    def snapshot(self, feed: Feed) -> Iterator[bytes]:
        yield _packed(self.status(feed))

    def status(self, feed: Feed) -> Outgoing:
        return self._message(status_of(feed, self.symbol) if self.symbol in instruments_of(feed) else None)

    def messages_after(self, feed: Feed, position: int, /) -> list[bytes] | None:
        updates = feed.updates_after(self.symbol, position)
        if updates is None:
            return None
        return [_packed(self._message(TradingStatus(held.touched.phase))) for held in updates if held.changes_status]

    def _message(self, status: TradingStatus | None) -> Outgoing:
        names = (tags.SECURITY_STATUS_REQ_ID, self.request_id), (tags.SYMBOL, self.symbol)
        return outgoing(kinds.SECURITY_STATUS, *names, (tags.SECURITY_TRADING_STATUS, _STATUSES[status]))


def security_lists(message: Message, state: State) -> Iterator[Outgoing]:
    """Returns the SecurityList messages that answer the request, without instruments that have ended.

    The request is checked at once (FieldError), but the messages are built lazily.
    """
    request_id = message.name(tags.SECURITY_REQ_ID)
    list_type = message.choice(tags.SECURITY_LIST_REQUEST_TYPE, _LIST_TYPES)
    instruments = instruments_of(state)
    named = [*live_symbols(state)] if list_type == _ALL_SECURITIES else []
    if list_type == _BY_SYMBOL and (symbol := message.text(tags.SYMBOL)) in instruments:
        named.append(symbol)
    found = [instruments[symbol] for symbol in named if status_of(state, symbol) is not TradingStatus.ENDED]
    result = _VALID if found else _NONE_FOUND if list_type in (_BY_SYMBOL, _ALL_SECURITIES) else _UNSUPPORTED

    def part(first: int) -> Outgoing:
        listed = found[first : first + INSTRUMENTS_A_MESSAGE]
        return outgoing(
            kinds.SECURITY_LIST,
            (tags.SECURITY_REQ_ID, request_id),
            (tags.SECURITY_RESPONSE_ID, f"{request_id}-{first // INSTRUMENTS_A_MESSAGE + 1}"),
            (tags.SECURITY_REQUEST_RESULT, result),
            (tags.TOT_NO_RELATED_SYM, len(found)),
            (tags.LAST_FRAGMENT, "Y" if first + len(listed) == len(found) else "N"),
            (tags.NO_RELATED_SYM, len(listed) or None),
            *(field for instrument in listed for field in _described(instrument)),
        )

    return map(part, range(0, len(found) or 1, INSTRUMENTS_A_MESSAGE))


def _described(instrument: Instrument) -> list[Field]:
    """Returns an instrument's fields. Tick size, floor and cap go into Text (58): FIX 4.4 has no tags for them."""
    prices = {name: getattr(instrument, name) for name in ("tick_size", "floor_price", "cap_price")}
    terms = [
        f"{name}={decimal_text(one, instrument.price_decimals)}" for name, one in prices.items() if one is not None
    ]
    least, decimals = instrument.min_quantity, instrument.quantity_decimals
    return [
        (tags.SYMBOL, instrument.symbol),
        (tags.CURRENCY, instrument.quote_asset),
        (tags.ROUND_LOT, decimal_text(instrument.lot_size, decimals)),
        (tags.MIN_TRADE_VOL, None if least is None else decimal_text(least, decimals)),
        (tags.TEXT, " ".join(terms)),
    ]
