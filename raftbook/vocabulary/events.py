"""Events: what happened, in the order in which it happened. They are the engine's only output.

Every event begins with its `kind`, and has plain values. Prices and quantities are integers in the instrument's units.
The prices of a contract count from its floor. formats/json turns them into decimal strings of the real prices.

They are msgspec structs, which take half as long to make as named tuples. An event cannot be part of a reference cycle,
because it holds only immutable values. So the garbage collector need not scan it (`gc=False`).

`sequence` counts a symbol's events without gaps. It is None if the event belongs to no known symbol, or answers a
repeated submission, which changes nothing. `log_index` is the place of the entry in the ordered log, `timestamp` its
log time in nanoseconds. An event caused by a schedule has the time of that step, which may be earlier.
"""

from typing import Annotated, Final, NamedTuple

from msgspec import Struct

from raftbook.vocabulary.commands import Command, KnownHold, with_tail
from raftbook.vocabulary.fields import (
    Account,
    Added,
    Asset,
    ClientListId,
    ClientOrderId,
    Count,
    Explanation,
    Fee,
    Index,
    Notional,
    OrderId,
    Peak,
    Price,
    Quantity,
    Question,
    Reference,
    Rules,
    Symbol,
    Time,
    Title,
)
from raftbook.vocabulary.records import (
    AccountRecord,
    AdjustmentRecord,
    AssetRecord,
    Instrument,
    KeyRecord,
    NodeRecord,
    Schedule,
    SessionRecord,
)
from raftbook.vocabulary.types import (
    Cause,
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
    TransferType,
)


@with_tail
class OrderState(Struct, frozen=True, array_like=True, gc=False):
    """The state of an order.

    `quantity` is the sum of the filled, the open (`leaves_quantity`) and the canceled quantity. `notional` is the sum
    of price times quantity of the order's trades. Divided by `filled_quantity`, it is the average price. `price` is
    None for a market order. It is None for a `stop` too, except for a buy in an instrument with a base and a quote
    asset. `visible_quantity` is the open quantity without the hidden part of an iceberg order. A `day` order has an
    `expire_time` (ns) too.

    In a list, `list_id` is the order id of the first order. A trailing stop has `trailing_since` (ns) once it trails.
    The last fields are those that `NewOrder` has after `spend`, such as `peg`, as they were entered.
    """

    order_id: OrderId
    client_order_id: ClientOrderId
    account: Account
    symbol: Symbol
    side: Side
    order_type: OrderType
    time_in_force: TimeInForce
    post_only: bool
    price: Price | None
    quantity: Quantity
    filled_quantity: Quantity
    leaves_quantity: Quantity
    notional: Notional
    status: OrderStatus
    stop_price: Price | None = None
    display_quantity: Quantity | None = None
    visible_quantity: Peak = 0
    expire_time: Time | None = None
    self_trade_prevention: SelfTradePrevention = SelfTradePrevention.NONE
    list_id: Annotated[OrderId, Added(4)] | None = None
    client_list_id: Annotated[ClientListId, Added(4)] | None = None
    list_type: Annotated[ListType, Added(4)] | None = None
    trailing_since: Annotated[Time, Added(4)] | None = None


SET_BY_ENGINE: Final = ("list_id", "client_list_id", "list_type", "trailing_since")
"""The optional fields of an OrderState that the engine sets. They come just before those of `commands.TAIL`."""


class OrderEvent(Struct, frozen=True, array_like=True, gc=False):
    """An order was accepted, canceled, replaced, activated, triggered or restated. The event has its state after that.

    An `order_accepted` with `duplicate` answers a repeated submission, and has the order as it is now. With the reason
    `self_trade`, `prevented_by_order_id` is the other order.
    """

    kind: EventKind
    symbol: Symbol
    sequence: Index | None
    log_index: Index
    timestamp: Time
    order: OrderState
    reason: Reason | None = None
    duplicate: bool = False
    prevented_by_order_id: OrderId | None = None


class OrderFilled(Struct, frozen=True, array_like=True, gc=False):
    """An order was filled by the trade `trade_id`. This is not an event: the trades imply it. No digest covers it.

    `kind` is codes.ORDER_FILLED.
    """

    kind: int
    symbol: Symbol
    trade_id: Index
    log_index: Index
    timestamp: Time
    order: OrderState


class Trade(Struct, frozen=True, array_like=True, gc=False):
    """Two orders traded. The maker was in the book, and the trade has the maker's price.

    With `auction`, both orders were in the book, and the trade has the auction's price. The order with the lower id
    then counts as the maker.

    If orders are backed by money, the trade has the fees that both sides paid, in the quote asset. A negative maker's
    fee is a rebate. So balances can be computed from the events. If buyers pay their fees in the asset that they
    receive, the trade names the asset of each fee.

    In a contract, the trade says how much of its position each side has closed. For each unit that it closed, a side
    got the contract's cap minus its floor back.
    """

    kind: EventKind
    symbol: Symbol
    sequence: Index
    log_index: Index
    timestamp: Time
    trade_id: OrderId
    price: Price
    quantity: Quantity
    maker_order_id: OrderId
    maker_client_order_id: ClientOrderId
    maker_account: Account
    taker_order_id: OrderId
    taker_client_order_id: ClientOrderId
    taker_account: Account
    taker_side: Side
    auction: bool = False
    maker_fee: Annotated[Number, Added(3)] | None = None
    taker_fee: Annotated[Number, Added(3)] | None = None
    maker_fee_asset: Annotated[Asset, Added(4)] | None = None
    taker_fee_asset: Annotated[Asset, Added(4)] | None = None
    maker_closed_quantity: Annotated[Quantity, Added(4)] | None = None
    taker_closed_quantity: Annotated[Quantity, Added(4)] | None = None


class Rejection(Struct, frozen=True, array_like=True, gc=False):
    """A command was refused, and nothing changed. The event repeats the command.

    `order` is an order of the same account, open or closed: the one that a refused cancel or replace names, or the one
    that already has the client order id of a refused new order. `detail` says what to do if `reason` does not. With
    `duplicate`, the event answers a copy of a new order or a transfer that was refused before, with the same reason and
    detail.
    """

    kind: EventKind
    symbol: Symbol | None
    sequence: Index | None
    log_index: Index
    timestamp: Time
    command: Command
    reason: Reason
    detail: str | None = None
    order: OrderState | None = None
    duplicate: bool = False


class MassCanceled(Struct, frozen=True, array_like=True, gc=False):
    """Ends a `cancel_all`, after the events of the canceled orders. FIX calls `canceled_count` TotalAffectedOrders.

    It has no sequence, since it may be about several symbols.
    """

    kind: EventKind
    log_index: Index
    timestamp: Time
    account: Account
    symbol: Symbol | None
    side: Side | None
    canceled_count: Index


class InstrumentEvent(Struct, frozen=True, array_like=True, gc=False):
    """An instrument was added, or its status or its limits changed. An automatic change has a `reason`."""

    kind: EventKind
    symbol: Symbol
    sequence: Index
    log_index: Index
    timestamp: Time
    instrument: Instrument
    status: TradingStatus
    reason: Reason | None = None


class Indication(NamedTuple):
    """What an uncross would do: see AuctionEvent."""

    price: Price | None
    quantity: Quantity
    imbalance_quantity: Quantity
    imbalance_side: Side | None


NO_INDICATION: Final = Indication(None, 0, 0, None)


class AuctionEvent(Struct, frozen=True, array_like=True, gc=False):
    """`indicative_changed` says what an uncross would do now, `auction_uncrossed` what it did.

    `quantity` would trade, or traded, at `price`. If nothing trades, there is no price. `imbalance_quantity` is how
    much more `imbalance_side` has at this price than the other side, before the trades. A quantity above 2**63 - 1 is
    given as 2**63 - 1.
    """

    kind: EventKind
    symbol: Symbol
    sequence: Index
    log_index: Index
    timestamp: Time
    price: Price | None
    quantity: Quantity
    imbalance_quantity: Quantity
    imbalance_side: Side | None


class Ticked(Struct, frozen=True, array_like=True, gc=False):
    """Time passed."""

    kind: EventKind
    log_index: Index
    timestamp: Time


class KeyEvent(Struct, frozen=True, array_like=True, gc=False):
    """An API key was created or revoked. Revoking a key again changes nothing, and gives the same event."""

    kind: EventKind
    log_index: Index
    timestamp: Time
    key: KeyRecord


class LevelEvent(Struct, frozen=True, array_like=True, gc=False):
    """The feature level is now `level`. A request for a level that is already reached changes nothing."""

    kind: EventKind
    log_index: Index
    timestamp: Time
    level: Count


class NodeEvent(Struct, frozen=True, array_like=True, gc=False):
    """A node was added, promoted or removed. Repeating the command changes nothing, and gives the same answer."""

    kind: EventKind
    log_index: Index
    timestamp: Time
    node: NodeRecord


class AssetEvent(Struct, frozen=True, array_like=True, gc=False):
    """An asset was added, or has other decimals."""

    kind: EventKind
    log_index: Index
    timestamp: Time
    asset: AssetRecord


class TransferEvent(Struct, frozen=True, array_like=True, gc=False):
    """Money came to the account, left it, or went `to_account`: `op` says which.

    With `duplicate`, the event answers a repeated command, and nothing changed. In a list, it is number `leg` of
    `leg_count`, and the `reference` belongs to `list_account`. With `captured`, it pays a hold: the one with this
    reference, or in a list the one with the `hold_reference`.
    """

    kind: EventKind
    log_index: Index
    timestamp: Time
    op: TransferType
    account: Account
    asset: Asset
    amount: Number
    reference: Reference
    to_account: Account | None = None
    duplicate: bool = False
    list_account: Annotated[Account, Added(9)] | None = None
    leg: Annotated[Count, Added(9)] | None = None
    leg_count: Annotated[Count, Added(9)] | None = None
    captured: Annotated[bool, Added(9)] | None = None
    hold_reference: Annotated[Reference, Added(10)] | None = None


class TransferListEvent(Struct, frozen=True, array_like=True, gc=False):
    """A list of transfers has run. Only a list with a leg of 0, or a leg on a hold, ends with this event.

    With `duplicate`, the event answers a repeated command, and nothing changed.
    """

    kind: EventKind
    log_index: Index
    timestamp: Time
    account: Account
    reference: Reference
    terms: Index
    duplicate: bool = False


class HoldEvent(Struct, frozen=True, array_like=True, gc=False):
    """A hold was opened, has changed, or has ended.

    With `duplicate`, the event answers a repeated command, and nothing changed.
    """

    kind: EventKind
    log_index: Index
    timestamp: Time
    hold: KnownHold
    duplicate: bool = False


class WaiverEvent(Struct, frozen=True, array_like=True, gc=False):
    """An operator has accepted that the histories lack some references from before this entry."""

    kind: EventKind
    log_index: Index
    timestamp: Time


class FeesEvent(Struct, frozen=True, array_like=True, gc=False):
    """The fees in an instrument changed: for one `account`, or for all accounts without their own fees."""

    kind: EventKind
    symbol: Symbol
    sequence: Index
    log_index: Index
    timestamp: Time
    maker_fee: Fee
    taker_fee: Fee
    account: Account | None = None


class AccountEvent(Struct, frozen=True, array_like=True, gc=False):
    """The status of an account, its `cancel_at`, or its credit limit in an `asset` changed."""

    kind: EventKind
    log_index: Index
    timestamp: Time
    account: AccountRecord
    asset: Asset | None = None
    credit_limit: Number | None = None


class AccountLimitsEvent(Struct, frozen=True, array_like=True, gc=False):
    """These limits apply from now on, to one `account` or to all that have none of their own. 0 means no limit."""

    kind: EventKind
    log_index: Index
    timestamp: Time
    account: Account | None
    max_open_orders: Index
    allowance: Index


class QuestionEvent(Struct, frozen=True, array_like=True, gc=False):
    """A question was edited, and has this title and these rules from now on. The event is not on the tape."""

    kind: EventKind
    log_index: Index
    timestamp: Time
    question: Question
    title: Title
    rules: Rules | None


class ScheduleEvent(Struct, frozen=True, array_like=True, gc=False):
    """An instrument has a new schedule. If the event has none of its fields, the schedule was removed."""

    kind: EventKind
    symbol: Symbol
    sequence: Index
    log_index: Index
    timestamp: Time
    schedule: Schedule


class SettlementEvent(Struct, frozen=True, array_like=True, gc=False):
    """A contract was settled at `price`. Its holders are paid from this entry on.

    The event comes again if a correction changes the price. The holders then get `money_moved` for the difference.
    In a refund, the price only marks the contract as settled, and nobody is paid at it.

    With `duplicate`, the event answers a repeated command, and nothing changed.
    """

    kind: EventKind
    symbol: Symbol
    sequence: Index | None
    log_index: Index
    timestamp: Time
    price: Price
    duplicate: bool = False


class PositionEvent(Struct, frozen=True, array_like=True, gc=False):
    """An account got `amount` of the asset for its position of `quantity` in a contract that was settled at `price`.

    `profit` is the amount less all that the account has paid in this contract. The event has no sequence, since the
    market does not see it.
    """

    kind: EventKind
    log_index: Index
    timestamp: Time
    symbol: Symbol
    account: Account
    price: Number
    quantity: Number
    asset: Asset
    amount: Number
    profit: Number


class AdjustmentEvent(Struct, frozen=True, array_like=True, gc=False):
    """A correction was made, or a dividend was paid. What it has changed follows in further events.

    With `duplicate`, the event answers a repeated command, and nothing changed.
    """

    kind: EventKind
    log_index: Index
    timestamp: Time
    adjustment: AdjustmentRecord
    duplicate: bool = False


class FillCorrection(Struct, frozen=True, array_like=True, gc=False):
    """The account's side of a trade was taken back. `side` is the side that its order had. The order stays as it is."""

    kind: EventKind
    log_index: Index
    timestamp: Time
    adjustment_id: Count
    symbol: Symbol
    trade_id: OrderId
    account: Account
    order_id: OrderId
    client_order_id: ClientOrderId
    side: Side
    price: Number
    quantity: Number
    explanation: Explanation
    is_maker: bool = False


class TradeBroken(Struct, frozen=True, array_like=True, gc=False):
    """A trade was taken back. The event is public, and names no account.

    `last_price` is the instrument's last price from now on: that of `last_trade_id`, the last trade that stands. The
    event has neither if no trade is known to stand.
    """

    kind: EventKind
    symbol: Symbol
    sequence: Index
    log_index: Index
    timestamp: Time
    trade_id: OrderId
    price: Price
    quantity: Quantity
    last_price: Price | None
    last_trade_id: OrderId | None


class MovementEvent(Struct, frozen=True, array_like=True, gc=False):
    """An adjustment changed the account's balance of the asset by `amount`. This counts as profit or loss.

    A correction has an `explanation` and a `symbol`. The correction of a trade also has a `trade_id`, and the
    `order_id` of the account's own order. The fee account had no order, so it gets no `order_id`. A dividend has its
    `reference`, and the `dividend_asset` on which it was paid. A payment has an `explanation` and a `reference`. It
    repeats its asset as `dividend_asset`, which is part of the digest.
    """

    kind: EventKind
    log_index: Index
    timestamp: Time
    adjustment_id: Count
    cause: Cause
    account: Account
    asset: Asset
    amount: Number
    explanation: Explanation | None = None
    symbol: Symbol | None = None
    trade_id: OrderId | None = None
    order_id: OrderId | None = None
    dividend_asset: Asset | None = None
    reference: Reference | None = None


class BookCleared(Struct, frozen=True, array_like=True, gc=False):
    """Ends a `clear_book`, after the events of the canceled orders."""

    kind: EventKind
    symbol: Symbol
    sequence: Index
    log_index: Index
    timestamp: Time
    canceled_count: Index


class SessionEvent(Struct, frozen=True, array_like=True, gc=False):
    """A FIX session changed, or was forgotten. A request of a session has only the events of its command."""

    kind: EventKind
    log_index: Index
    timestamp: Time
    session: SessionRecord


class SessionRejection(Struct, frozen=True, array_like=True, gc=False):
    """A command that a node made for a FIX session was refused, and nothing changed."""

    kind: EventKind
    log_index: Index
    timestamp: Time
    reason: Reason


class Fill(NamedTuple):
    """One side of a Trade. `fee` and `fee_asset` are those of this side, as the trade has them."""

    trade_id: OrderId
    price: Price
    quantity: Quantity
    is_maker: bool
    auction: bool
    fee: Number | None
    fee_asset: Asset | None


class SessionReport(Struct, frozen=True, array_like=True, gc=False):
    """One event, as a session's outbox keeps it. `event_number` is its position in its log entry, from 1.

    | `kind`                        | fields that are set                                                           |
    |-------------------------------|-------------------------------------------------------------------------------|
    | any kind of OrderEvent        | `order` and its current `name`; `reason`; `former_name` if this renamed it    |
    | `order_accepted`, `duplicate` | `order` and its current `name`, for a resent order                            |
    | `trade`                       | `order` right after the trade and its current `name`; `fill`                  |
    | any kind of Rejection         | `command` and `name` of the request; `reason`, `detail`, `order`, `duplicate` |
    | `mass_canceled`               | `command` and `name` of the request; `canceled_count`                         |
    | `session_changed`             | the `note` of a SessionRefusal                                                |
    | `fill_corrected`              | `fill`, `name`, the CorrectTrade as `command`; `order` if it is still known   |

    A `fill_corrected` has the `fill_event_number` of the trade, if a session of the account still keeps its report.
    """

    kind: EventKind
    log_index: Index
    timestamp: Time
    event_number: Count
    order: OrderState | None = None
    name: ClientOrderId | None = None
    former_name: ClientOrderId | None = None
    reason: Reason | None = None
    fill: Fill | None = None
    command: bytes | None = None
    detail: str | None = None
    duplicate: bool = False
    canceled_count: Index | None = None
    note: str | None = None
    fill_event_number: Annotated[Count, Added(6)] | None = None


Event = (
    OrderEvent
    | Trade
    | Rejection
    | MassCanceled
    | InstrumentEvent
    | AuctionEvent
    | Ticked
    | KeyEvent
    | LevelEvent
    | NodeEvent
    | AssetEvent
    | TransferEvent
    | FeesEvent
    | AccountEvent
    | SessionEvent
    | SessionRejection
    | ScheduleEvent
    | SettlementEvent
    | PositionEvent
    | BookCleared
    | AccountLimitsEvent
    | AdjustmentEvent
    | FillCorrection
    | MovementEvent
    | TradeBroken
    | QuestionEvent
    | HoldEvent
    | WaiverEvent
    | TransferListEvent
)


EVENT_CLASSES: Final[tuple[type[Event], ...]] = (
    Ticked,  # There is no kind 0.
    OrderEvent,  # order_accepted
    Rejection,  # order_rejected
    Trade,
    OrderEvent,  # order_canceled
    OrderEvent,  # order_replaced
    Rejection,  # replace_rejected
    Rejection,  # cancel_rejected
    MassCanceled,
    InstrumentEvent,  # instrument_added
    Rejection,  # instrument_rejected
    InstrumentEvent,  # status_changed
    Rejection,  # status_rejected
    Ticked,
    Rejection,  # command_rejected
    OrderEvent,  # order_triggered
    OrderEvent,  # order_restated
    AuctionEvent,  # indicative_changed
    AuctionEvent,  # auction_uncrossed
    KeyEvent,  # key_created
    KeyEvent,  # key_revoked
    Rejection,  # key_rejected
    LevelEvent,  # level_raised
    NodeEvent,  # node_added
    NodeEvent,  # node_promoted
    NodeEvent,  # node_removed
    Rejection,  # node_rejected
    AssetEvent,  # asset_added
    Rejection,  # asset_rejected
    TransferEvent,  # transferred
    Rejection,  # transfer_rejected
    FeesEvent,  # fees_changed
    Rejection,  # fees_rejected
    AccountEvent,  # account_changed
    Rejection,  # account_rejected
    OrderEvent,  # order_activated
    Rejection,  # list_rejected
    SessionEvent,  # session_changed
    SessionEvent,  # session_forgotten
    SessionRejection,
    ScheduleEvent,  # schedule_changed
    Rejection,  # schedule_rejected
    SettlementEvent,  # instrument_settled
    PositionEvent,  # position_settled
    Rejection,  # settle_rejected
    InstrumentEvent,  # limits_changed
    Rejection,  # limits_rejected
    BookCleared,
    Rejection,  # clear_rejected
    AccountLimitsEvent,  # account_limits_changed
    AdjustmentEvent,  # adjustment_made
    Rejection,  # adjustment_rejected
    FillCorrection,
    MovementEvent,  # money_moved
    TradeBroken,
    QuestionEvent,  # question_edited
    HoldEvent,  # hold_changed
    Rejection,  # hold_rejected
    WaiverEvent,  # references_waived
    TransferListEvent,  # transfer_list_done
)
"""The class of each event, indexed by the number of its kind."""


def place_of(record: type[Struct], name: str) -> int:
    """Returns the index of a field in an event or an order, counted from 0."""
    return record.__struct_fields__.index(name)
