"""The document types of books, candles, tickers and timetables."""

from typing import NotRequired, TypedDict

from raftbook.formats.json.documents.records import Schedule, SideName, TradingStatusName
from raftbook.formats.json.documents.values import DecimalText, PriceLevel, SignedDecimalText
from raftbook.vocabulary.fields import Index, OrderId, Symbol, Time


class Indication(TypedDict):
    """The price and quantity at which an auction would trade if it ended now. Without `price`, it would not trade."""

    price: NotRequired[SignedDecimalText]
    quantity: DecimalText
    imbalance_quantity: DecimalText
    imbalance_side: NotRequired[SideName]


class BookOrder(TypedDict):
    """An order as the market sees it: without its account and without the hidden quantity of an iceberg order."""

    order_id: OrderId
    price: SignedDecimalText
    quantity: DecimalText


class Book(TypedDict):
    """The book by price. Each level is [price, displayed quantity], best first.

    `status` is missing while the instrument is trading. `indication` is present during an auction.
    """

    book: Symbol
    log_index: Index
    bids: list[PriceLevel]
    asks: list[PriceLevel]
    status: NotRequired[TradingStatusName]
    indication: NotRequired[Indication]


class OrderBook(TypedDict):
    """The book by order (level 3), by priority. The other fields are those of Book."""

    book: Symbol
    log_index: Index
    bids: list[BookOrder]
    asks: list[BookOrder]
    status: NotRequired[TradingStatusName]
    indication: NotRequired[Indication]


class Candle(TypedDict):
    """The trades of one interval, which begins at `start`. Takers bought `taker_buy_volume` of the `volume`.

    In an auction there is no taker.
    """

    start: Time
    open: SignedDecimalText
    high: SignedDecimalText
    low: SignedDecimalText
    close: SignedDecimalText
    volume: DecimalText
    taker_buy_volume: DecimalText
    trade_count: Index


class Candles(TypedDict):
    """Oldest first. With `known_from`, the first of them may lack trades from before that time."""

    symbol: Symbol
    interval: str
    log_index: Index
    known_from: NotRequired[Time]
    candles: list[Candle]


class Day(Candle):
    """The trades of a day. `notional` divided by `volume` is their average price."""

    notional: SignedDecimalText


class Ticker(TypedDict):
    """A summary of one market. `best_bid` and `best_ask` are [price, quantity].

    `day` is the last day (UTC) with a trade. `last_24_hours` ends with the present minute.
    """

    symbol: Symbol
    status: TradingStatusName
    sequence: Index
    best_bid: NotRequired[PriceLevel]
    best_ask: NotRequired[PriceLevel]
    last_price: NotRequired[SignedDecimalText]
    bid_levels: Index
    ask_levels: Index
    resting_orders: Index
    day: NotRequired[Day]
    last_24_hours: NotRequired[Day]


class Tickers(TypedDict):
    """A summary of all markets, and totals of the exchange. It is the same on all nodes at the same log index."""

    log_index: Index
    timestamp: Time
    submissions_executed: Index
    orders_accepted: Index
    trades_executed: Index
    tickers: list[Ticker]


class Step(TypedDict):
    """At `time`, the schedule changes the status of the instrument or uncrosses it. Then it has this `status`.

    `local_time` is the same time in the zone of the schedule, in ISO 8601.
    """

    time: Time
    local_time: str
    status: TradingStatusName


class Timetable(TypedDict):
    """The `schedule` of an instrument, if it has one, and its steps in the seven days after `timestamp`.

    `phase` is the status that its phases give this moment. A halted instrument has a `resume_status`. Set that status
    to end the halt: it is the one from before the halt, or that of a phase that has begun since.
    """

    symbol: Symbol
    status: TradingStatusName
    timestamp: Time
    schedule: NotRequired[Schedule]
    phase: NotRequired[TradingStatusName]
    resume_status: NotRequired[TradingStatusName]
    steps: list[Step]
