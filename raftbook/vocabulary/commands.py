"""The commands that clients can send, in the form that the log stores.

Each command is a NamedTuple of plain values. command_bytes.py writes them in their order. `not_after` (log time in
nanoseconds) is the last moment at which the command may be executed. Later it is rejected with `submission_expired`.
None means that it never expires.

Decoding checks the types and ranges of all fields (command_bytes.py for the log, formats/json for JSON). Bytes that are
not a command become a `Malformed`. The engine does the checks that need its state: whether the symbol exists, and
whether the price is on its tick.
"""

from enum import Enum, auto
from enum import Flag as EnumFlag
from typing import Annotated, Any, Final, NamedTuple, cast, get_args

from msgspec import defstruct

from raftbook.vocabulary.fields import (
    ANY_NUMBER,
    LABEL,
    TITLE,
    Account,
    Added,
    Address,
    Amount,
    AnswerText,
    AnswerTexts,
    Asset,
    ClientListId,
    ClientOrderId,
    Count,
    Days,
    Decimals,
    Duration,
    Encoded,
    Explanation,
    Flag,
    Holidays,
    Index,
    Invitation,
    KeyAccounts,
    KeyId,
    KeyName,
    Nested,
    NodeId,
    Note,
    Offsets,
    OrderId,
    Orders,
    Origin,
    Phases,
    PublicKey,
    Question,
    Reference,
    Rules,
    StatusAfterAuction,
    Symbol,
    Text,
    Time,
    Timeout,
    TimeZone,
    Title,
    Whole,
    Word,
    fields_of,
)
from raftbook.vocabulary.records import MONEY_AMOUNT, HoldRecord, Leg
from raftbook.vocabulary.stamps import Stamped
from raftbook.vocabulary.types import (
    LEDGER_LEVEL,
    MOST_LEGS,
    NEWEST_LEVEL,
    SIGNING_LEVEL,
    AccountStatus,
    EventKind,
    FeeAsset,
    IfReached,
    ListType,
    Number,
    OrderType,
    Peg,
    Role,
    SelfTradePrevention,
    SelfTrades,
    SessionAction,
    SessionType,
    Side,
    TimeInForce,
    TradingStatus,
    Trigger,
)

_PRICE: Final = Amount("The limit price, a multiple of the tick size.", "100.25", is_price=True)
_STOP_PRICE: Final = Amount("A trade at or through this price triggers the stop.", "99.50", is_price=True)
_FLOOR_PRICE: Final = Amount("For a cash-settled contract: its lowest settlement price.", "0", lowest=ANY_NUMBER)
_CAP_PRICE: Final = Amount("The highest price at which a contract can be settled.", "1", lowest=ANY_NUMBER)
_FEE: Final = "The fee in percent of a trade's value (for contracts: of the cheaper side's collateral). Default: 0."
_MAKER_FEE: Final = Amount(
    f"{_FEE} A negative fee is a rebate.",
    "0.05",
    lowest=ANY_NUMBER,
    unit="percent as a decimal number",
)
_TAKER_FEE: Final = Amount(_FEE, "0.1", lowest=0, unit="percent as a decimal number")
_FEE_ASSET: Final = Added(4, "The asset in which buyers pay fees: `quote` (default), or the one `received`.")
_SELF_TRADES: Final = Added(
    5, "Whether an account may trade with itself; `forbidden` covers auctions too. Default: allowed."
)
_MIN_QUANTITY: Final = Amount("The smallest quantity of an order.", "1")
_MAX_QUANTITY: Final = Amount("The largest quantity of an order.", "10000")
_MIN_NOTIONAL: Final = Amount("The smallest value of an order: price times quantity.", "10")
_MAX_NOTIONAL: Final = Amount("The largest value of an order: price times quantity.", "100000")
_MAX_POSITION: Final = Amount("The largest position of an account, long or short, counting open orders.", "100")
_PRICE_BAND: Final = Amount(
    "How far an order's price may be from the last trade, in percent. A trade outside the band starts an auction.",
    "5",
    unit="percent as a decimal number",
)
_MARKET_PROTECTION: Final = Amount(
    "How far from the best price a market order may trade, in percent.", "2.5", unit="percent as a decimal number"
)
_TRIGGER: Final = Added(
    4, "Trigger the stop at or above, or at or below, its stop price. Default: above for a buy, below for a sell."
)
_TRAILING_PERCENT: Final = Amount(
    "Makes a trailing stop, triggered when the price reverses by this percentage (0.01 to 99.99).",
    "1.5",
    unit="percent as a decimal number",
)
_PROCEEDS: Final = Amount("Sell for this sum, before the fee, not by quantity.", "100.00")
_PEG: Final = "Sets the price once, from the best order on the chosen side. A given price then acts as the limit."
_IF_REACHED: Final = Added(
    4, "What to do if the stop price is already reached. Default: refuse, but trigger if the stop trails."
)
_LEGACY_RULES: Final = Added(
    9, "Asks for the rules of feature level 8, under which a partial fill can leave a position without its stop."
)
_REPLACE_ID: Final = Added(9, "An id for this replace, which makes it safe to repeat. An order remembers its last 16.")
_GENERATION: Final = Added(4, "A counter for reusing a client order id: raise it once the earlier order has ended.")


class NewOrder(NamedTuple):
    """Enters an order. Without `self_trade_prevention`, the instrument's mode applies.

    A market order may have `spend` or `proceeds` instead of a quantity. In the log, its `quantity` is then [0, 0].
    """

    symbol: Symbol
    account: Account
    client_order_id: ClientOrderId
    side: Side
    order_type: OrderType
    time_in_force: TimeInForce
    price: Annotated[Number, _PRICE] | None
    quantity: Annotated[Number, Amount("The quantity, a multiple of the lot size.", "5")]
    post_only: bool = False
    not_after: Time | None = None
    stop_price: Annotated[Number, _STOP_PRICE] | None = None
    display_quantity: (
        Annotated[Number, Amount("The displayed quantity of an iceberg order: what the book shows at a time.", "1")]
        | None
    ) = None
    expire_time: Time | None = None
    self_trade_prevention: SelfTradePrevention | None = None
    spend: Annotated[Number, Amount("Buy for this sum, fee included, not by quantity.", "100.00")] | None = None
    # The *tail*: the optional fields from here on. Add a new field at its end, and also to each order type in
    # types.ORDER_TYPES that allows it.
    peg: Annotated[Peg, Word(Peg), Added(4, _PEG)] | None = None
    peg_offset: Annotated[int, Whole(0, 100), Added(4, "With a peg: price levels behind the best price.")] | None = None
    trigger: Annotated[Trigger, Word(Trigger), _TRIGGER] | None = None
    trailing_percent: Annotated[Number, _TRAILING_PERCENT, Added(4)] | None = None
    proceeds: Annotated[Number, _PROCEEDS, Added(4)] | None = None
    if_reached: Annotated[IfReached, Word(IfReached), _IF_REACHED] | None = None
    generation: Annotated[int, Whole(1), _GENERATION] | None = None
    label: Annotated[str, LABEL, Added(4, "Your own note on the order. The exchange only stores it.")] | None = None


FROZEN_FIELDS: Final = NewOrder._fields.index("spend") + 1
"""The number of leading fields of an order that hand-written code parses, for speed. Their encoding never changes."""
TAIL: Final = fields_of(NewOrder)[FROZEN_FIELDS:]
"""The optional later fields of an order. Commands, events and snapshots store them up to the last one that is set."""
TAIL_LEVELS: Final = [field.added.level for field in TAIL if field.added is not None]
assert len(TAIL_LEVELS) == len(TAIL), "a field of the tail names its feature level with Added"
assert sorted(TAIL_LEVELS) == TAIL_LEVELS, "a new field goes at the end"
assert all(field.is_optional and isinstance(field.kind, Text | Whole | Amount | Word | Flag) for field in TAIL)


def with_tail[Class: type](struct: Class) -> Class:
    """Returns a subclass of the msgspec struct that also has the fields of the tail."""
    tail = [(field.name, field.type | None, None) for field in TAIL]
    namespace = {"__doc__": struct.__doc__}
    longer = defstruct(struct.__name__, tail, bases=(struct,), module=struct.__module__, namespace=namespace)
    return cast("Class", longer)


NO_QUANTITY: Final = Number(0, 0)
"""The `quantity` of a new order whose quantity the exchange computes."""


class NewList(NamedTuple):
    """Enters two or three orders of one account in one instrument, all or none.

    `oco` has a pair, of which one cancels the other. `oto` has an entry order, and an exit that starts when the entry
    order ends, for the share that was filled. `otoco` has an entry order and a pair of exits. An exit without a
    quantity gets that of the entry order.
    """

    symbol: Symbol
    account: Account
    client_list_id: ClientListId
    list_type: ListType
    orders: Annotated[tuple[NewOrder, ...], Orders()]
    not_after: Time | None = None
    legacy_rules: Annotated[bool, Flag(), _LEGACY_RULES] | None = None


class CancelOrder(NamedTuple):
    """Cancels an order. Give exactly one of `order_id` and `client_order_id`."""

    account: Account
    order_id: OrderId | None
    client_order_id: ClientOrderId | None
    not_after: Time | None = None


class CancelAll(NamedTuple):
    account: Account
    symbol: Symbol | None = None
    side: Side | None = None
    not_after: Time | None = None


class ReplaceOrder(NamedTuple):
    """Changes an order. Give exactly one of `order_id` and `client_order_id`. An omitted field keeps its value."""

    account: Account
    order_id: OrderId | None
    client_order_id: ClientOrderId | None
    price: Annotated[Number, _PRICE] | None
    quantity: Annotated[Number, Amount("The new quantity, including fills. 0 cancels it.", "5", lowest=0)] | None
    not_after: Time | None = None
    stop_price: Annotated[Number, _STOP_PRICE] | None = None
    display_quantity: (
        Annotated[Number, Amount("The new displayed quantity. 0 shows the whole order.", "1", lowest=0)] | None
    ) = None
    expire_time: Time | None = None
    replace_id: Annotated[ClientOrderId, _REPLACE_ID] | None = None


class AddInstrument(NamedTuple):
    """Adds an instrument. The limits are optional. `price_band` and `market_protection` are in percent.

    With `base_asset` and `quote_asset`, orders are backed by money. An instrument that has no assets yet can be given
    them while it is closed and has no open orders.

    With `floor_price`, `cap_price` and `quote_asset`, it is a contract: accounts have positions until it is settled.
    """

    symbol: Symbol
    price_decimals: Decimals
    quantity_decimals: Decimals
    tick_size: Annotated[Number, Amount("The smallest step. Default: one unit of the last decimal place.", "0.01")]
    lot_size: Annotated[Number, Amount("The smallest step. Default: one unit of the last decimal place.", "1")]
    not_after: Time | None = None
    min_quantity: Annotated[Number, _MIN_QUANTITY] | None = None
    max_quantity: Annotated[Number, _MAX_QUANTITY] | None = None
    min_notional: Annotated[Number, _MIN_NOTIONAL] | None = None
    price_band: Annotated[Number, _PRICE_BAND] | None = None
    market_protection: Annotated[Number, _MARKET_PROTECTION] | None = None
    max_open_orders: Count | None = None
    self_trade_prevention: SelfTradePrevention | None = None
    base_asset: Asset | None = None
    quote_asset: Asset | None = None
    maker_fee: Annotated[Number, _MAKER_FEE] | None = None
    taker_fee: Annotated[Number, _TAKER_FEE] | None = None
    fee_account: Account | None = None
    max_notional: Annotated[Number, _MAX_NOTIONAL] | None = None
    fee_asset: Annotated[FeeAsset, Word(FeeAsset), _FEE_ASSET] | None = None
    floor_price: Annotated[Number, _FLOOR_PRICE, Added(4)] | None = None
    cap_price: Annotated[Number, _CAP_PRICE, Added(4)] | None = None
    title: Annotated[str, TITLE, Added(4, "The instrument's display name.")] | None = None
    self_trades: Annotated[SelfTrades, Word(SelfTrades), _SELF_TRADES] | None = None
    max_position: Annotated[Number, _MAX_POSITION, Added(6)] | None = None
    end_time: Annotated[Time, Added(11, "The time at which trading ends for good.")] | None = None
    status: Annotated[StatusAfterAuction, Added(11, "The first status. Default: trading.")] | None = None


class SetStatus(NamedTuple):
    symbol: Symbol
    status: TradingStatus
    not_after: Time | None = None


class Uncross(NamedTuple):
    """Ends the auction of an instrument: its orders trade, and its status becomes `status`."""

    symbol: Symbol
    status: StatusAfterAuction = TradingStatus.TRADING
    not_after: Time | None = None


class Tick(NamedTuple):
    """Only advances log time, so that due orders expire. A linearizable read waits until a tick is executed."""

    not_after: Time | None = None


class CreateKey(NamedTuple):
    """Creates an API key. Its secret stays with its owner."""

    key_id: KeyId
    name: KeyName
    role: Role
    accounts: KeyAccounts
    public_key: PublicKey
    not_after: Time | None = None


class RevokeKey(NamedTuple):
    key_id: KeyId
    not_after: Time | None = None


class RaiseLevel(NamedTuple):
    """Raises the feature level of the exchange. From the next command on, the rules of that level apply.

    It cannot be lowered. A node of a release that does not know the level stops.
    """

    level: Count
    not_after: Time | None = None


class AddNode(NamedTuple):
    """Adds a node to the cluster. If the node is already a member, this changes its addresses.

    With `is_voter`, the node gets a vote as soon as it has caught up. Otherwise a new node is an observer. An
    `invitation` can be used only once, and only for a new node.
    """

    node_id: NodeId
    peer_address: Address
    api_address: Address
    is_voter: bool = False
    invitation: Invitation | None = None
    not_after: Time | None = None
    signing_key: PublicKey | None = None
    """The public key for the node's signatures. Only the node itself sets it, so no interface accepts this field."""


class PromoteNode(NamedTuple):
    """Gives an observer a vote, as soon as it has caught up."""

    node_id: NodeId
    not_after: Time | None = None


class RemoveNode(NamedTuple):
    """Removes a node from the cluster: first its vote, then the node, which stops."""

    node_id: NodeId
    not_after: Time | None = None


class AddAsset(NamedTuple):
    """Adds an asset, such as a currency, a coin or a share. Its `decimals` are fixed once it is in use."""

    asset: Asset
    decimals: Decimals
    not_after: Time | None = None


class Deposit(NamedTuple):
    """Money that comes from outside of the exchange. A repeated command with the same `reference` counts once."""

    account: Account
    asset: Asset
    amount: Annotated[Number, MONEY_AMOUNT]
    reference: Reference
    not_after: Time | None = None
    searched_index: Index | None = None
    found_terms: Index | None = None


class Withdraw(NamedTuple):
    """Money that leaves the exchange. A repeated command with the same `reference` counts once."""

    account: Account
    asset: Asset
    amount: Annotated[Number, MONEY_AMOUNT]
    reference: Reference
    not_after: Time | None = None
    searched_index: Index | None = None
    found_terms: Index | None = None


class Transfer(NamedTuple):
    """Money that goes from `account` to `to_account`. A repeated command with the same `reference` counts once."""

    account: Account
    asset: Asset
    amount: Annotated[Number, MONEY_AMOUNT]
    reference: Reference
    to_account: Account
    not_after: Time | None = None
    searched_index: Index | None = None
    found_terms: Index | None = None


class TransferList(NamedTuple):
    """Runs its legs in their order, all or none. Each leg sees those before it.

    A leg is a deposit, a withdrawal or a transfer, or it captures, releases or extends an open hold.
    The list has one `reference`, which belongs to `account`. A repeated command with that reference counts once.
    """

    account: Account
    reference: Reference
    legs: Annotated[tuple[Leg, ...], Nested(Leg, "deposits, withdrawals and transfers", MOST_LEGS)]
    not_after: Time | None = None
    searched_index: Index | None = None
    found_terms: Index | None = None


KnownHold = Annotated[HoldRecord, Nested(HoldRecord, "a hold")]


class Hold(NamedTuple):
    """Sets money aside until it is captured or released. A repeated command with the same `reference` counts once.

    A capture pays `to_account`. Without one, it withdraws the money. The venue releases it at `expire_time`.
    """

    account: Account
    asset: Asset
    amount: Annotated[Number, MONEY_AMOUNT]
    reference: Reference
    to_account: Account | None = None
    expire_time: Time | None = None
    not_after: Time | None = None
    searched_index: Index | None = None
    found_terms: Index | None = None
    hold: KnownHold | None = None


class Capture(NamedTuple):
    """Makes the payment that a hold has announced. A smaller `amount` frees the rest."""

    account: Account
    reference: Reference
    amount: Annotated[Number, Amount("The amount to pay. Default: all that is held.", "100.00")] | None = None
    not_after: Time | None = None
    searched_index: Index | None = None
    found_terms: Index | None = None
    hold: KnownHold | None = None


class Release(NamedTuple):
    """Ends a hold, and frees its money."""

    account: Account
    reference: Reference
    not_after: Time | None = None
    searched_index: Index | None = None
    found_terms: Index | None = None
    hold: KnownHold | None = None


MoneyCommand = Deposit | Withdraw | Transfer | TransferList | Hold | Capture | Release
"""The commands that name a reference of their account.

A node may add what its history knows of it: `found_terms` is the digest of its terms, and `hold` is its ended hold.
That search has covered the log up to `searched_index`.
"""


class WaiveReferences(NamedTuple):
    """Lets payments go on, though the histories have lost some references of the last 30 days.

    A repeat of such a payment then pays again.
    """

    not_after: Time | None = None


class SetFees(NamedTuple):
    """Changes the fees of an instrument. With `account`, it changes only that account's fees in the instrument.

    With `account` but no fees, the account pays the instrument's normal fees again.
    """

    symbol: Symbol
    maker_fee: Annotated[Number, _MAKER_FEE] | None = None
    taker_fee: Annotated[Number, _TAKER_FEE] | None = None
    account: Account | None = None
    not_after: Time | None = None


class SetCredit(NamedTuple):
    """Lets the balance of an account fall to minus `credit_limit`."""

    account: Account
    asset: Asset
    credit_limit: Annotated[Number, Amount("The credit, in the asset.", "500.00", lowest=0)]
    not_after: Time | None = None


class SetAccountStatus(NamedTuple):
    """`blocked` cancels all orders of the account, and refuses new ones until it is `active` again."""

    account: Account
    status: AccountStatus
    not_after: Time | None = None


class CancelAfter(NamedTuple):
    """Cancels all orders of the account after `timeout_s` seconds, unless the command is repeated in time.

    A timeout of 0 switches the timer off.
    """

    account: Account
    timeout_s: Timeout
    not_after: Time | None = None


class SetSchedule(NamedTuple):
    """Replaces the whole schedule of an instrument. Without any of the optional fields, it removes the schedule.

    The `phases` apply on the `days`, except on `holidays`, in the `time_zone`. A volatility auction ends after
    `volatility_auction_s`. The instrument ends at `end_time`. The node that receives the command adds the time zone's
    UTC `offsets`.
    """

    symbol: Symbol
    time_zone: TimeZone | None = None
    days: Days | None = None
    holidays: Holidays | None = None
    phases: Phases | None = None
    volatility_auction_s: Duration | None = None
    end_time: Time | None = None
    offsets: Offsets | None = None
    not_after: Time | None = None


_RESULT: Final = Amount("The settlement price, from the contract's floor to its cap.", "1", lowest=ANY_NUMBER)


class Settle(NamedTuple):
    """Ends a contract permanently, and pays its holders. The contract must not be open for trading."""

    symbol: Symbol
    price: Annotated[Number, _RESULT]
    not_after: Time | None = None


class SetLimits(NamedTuple):
    """Changes the limits of an instrument. An omitted limit is unchanged, and 0 removes a limit. Open orders stay."""

    symbol: Symbol
    min_quantity: Annotated[Number, _MIN_QUANTITY._replace(lowest=0)] | None = None
    max_quantity: Annotated[Number, _MAX_QUANTITY._replace(lowest=0)] | None = None
    min_notional: Annotated[Number, _MIN_NOTIONAL._replace(lowest=0)] | None = None
    max_notional: Annotated[Number, _MAX_NOTIONAL._replace(lowest=0)] | None = None
    price_band: Annotated[Number, _PRICE_BAND._replace(lowest=0)] | None = None
    market_protection: Annotated[Number, _MARKET_PROTECTION._replace(lowest=0)] | None = None
    max_open_orders: Index | None = None
    not_after: Time | None = None
    max_position: Annotated[Number, _MAX_POSITION._replace(lowest=0), Added(6)] | None = None


class ClearBook(NamedTuple):
    """Cancels all orders of an instrument, of all accounts. Its status stays."""

    symbol: Symbol
    not_after: Time | None = None


class SetAccountLimits(NamedTuple):
    """Sets the default limits of all accounts, or the limits of one `account`.

    An omitted limit is unchanged, and 0 means no limit. `max_open_orders` counts the orders in all instruments.
    `allowance` is a budget for iceberg refreshes and for searches of the book. With `account` but no limits, the
    account has the default limits again. Open orders stay.
    """

    account: Account | None = None
    max_open_orders: Index | None = None
    allowance: Index | None = None
    not_after: Time | None = None


class AddQuestion(NamedTuple):
    """Adds a contract from 0 to 1 for each answer, all or none. Its symbol is QUESTION-ANSWER.

    Answers are free text. Without any, it is a yes/no question: one contract named QUESTION.
    """

    question: Question
    title: Title
    answers: AnswerTexts | None
    quote_asset: Asset
    maker_fee: Annotated[Number, _MAKER_FEE] | None = None
    taker_fee: Annotated[Number, _TAKER_FEE] | None = None
    fee_account: Account | None = None
    self_trades: Annotated[SelfTrades, Word(SelfTrades), _SELF_TRADES._replace(level=6)] | None = None
    max_position: Annotated[Number, _MAX_POSITION] | None = None
    not_after: Time | None = None
    rules: Annotated[Rules, Added(7, "How the question is decided, as plain text.")] | None = None
    end_time: Annotated[Time, Added(7, "The deadline, at which trading ends.")] | None = None


class EditQuestion(NamedTuple):
    """Changes the title or rules of an unsettled prediction market question. Everybody sees when it was edited."""

    question: Question
    title: Title | None = None
    rules: Rules | None = None
    not_after: Time | None = None


_VOID: Final = Added(6, "No winner: the answers share the payout equally.")
Winners = Annotated[AnswerTexts, Added(7, "Instead of one winner: these answers share equally.")]
AllowDebt = Annotated[bool, Flag(), Added(7, "Lets an account exceed its credit limit. The excess becomes a debt.")]


class SettleQuestion(NamedTuple):
    """Ends the trading in all answers, and settles them. It has exactly one of `winner`, `winners` and `void`."""

    question: Question
    winner: AnswerText | None = None
    void: Annotated[bool, Flag(), _VOID] | None = None
    not_after: Time | None = None
    winners: Winners | None = None


_OF_TRADE: Final = Amount("As the trade has it.", "1", lowest=ANY_NUMBER)


class CorrectTrade(NamedTuple):
    """Busts a trade, and returns both fees. The node that takes it adds the trade's terms from its history.

    If a client gives a `symbol`, the node refuses a trade of another instrument.
    """

    trade_id: OrderId
    explanation: Explanation
    not_after: Time | None = None
    symbol: Symbol | None = None
    trade_log_index: Index | None = None
    trade_price: Annotated[Number, _OF_TRADE] | None = None
    trade_quantity: Annotated[Number, _OF_TRADE._replace(lowest=1)] | None = None
    taker_side: Side | None = None
    auction: Annotated[bool, Flag(), Added(6)] | None = None
    maker_account: Account | None = None
    maker_order_id: OrderId | None = None
    maker_client_order_id: ClientOrderId | None = None
    maker_fee: Annotated[Number, _OF_TRADE] | None = None
    taker_account: Account | None = None
    taker_order_id: OrderId | None = None
    taker_client_order_id: ClientOrderId | None = None
    taker_fee: Annotated[Number, _OF_TRADE] | None = None
    previous_trade_id: Annotated[OrderId, Added(7)] | None = None
    previous_price: Annotated[Number, _OF_TRADE, Added(7)] | None = None
    latest_trade_id: Annotated[OrderId, Added(7)] | None = None
    latest_price: Annotated[Number, _OF_TRADE, Added(7)] | None = None
    trade_time: Annotated[Time, Added(7)] | None = None
    allow_debt: AllowDebt | None = None


class CorrectSettlement(NamedTuple):
    """Gives a settled contract another result. Each position gets or pays the difference."""

    symbol: Symbol
    price: Annotated[Number, _RESULT]
    explanation: Explanation
    not_after: Time | None = None
    allow_debt: AllowDebt | None = None


class CorrectQuestion(NamedTuple):
    """Gives a question another result. It has exactly one of `winner`, `winners` and `void`."""

    question: Question
    explanation: Explanation
    winner: AnswerText | None = None
    void: Annotated[bool, Flag(), _VOID] | None = None
    not_after: Time | None = None
    winners: Winners | None = None
    allow_debt: AllowDebt | None = None


class RefundQuestion(NamedTuple):
    """Ends a question without a result. Each account is left as if it had never traded in it. This is final."""

    question: Question
    allow_debt: AllowDebt | None = None
    not_after: Time | None = None


class PayDividend(NamedTuple):
    """Pays each account `amount` of `paid_asset` for each unit of `asset` that it has.

    A repeated command with the same `asset` and `reference` counts once.
    """

    asset: Asset
    amount: Annotated[Number, Amount("The dividend per whole unit of the asset.", "0.50")]
    paid_asset: Asset
    from_account: Account
    reference: Reference
    not_after: Time | None = None
    allow_debt: AllowDebt | None = None


class CorrectPayment(NamedTuple):
    """Moves money between two accounts, and counts it as their profit and loss.

    A repeated command with the same `reference` counts once.
    """

    asset: Asset
    amount: Annotated[Number, Amount("The amount of the asset.", "25.00")]
    from_account: Account
    to_account: Account
    reference: Reference
    explanation: Explanation
    allow_debt: AllowDebt | None = None
    not_after: Time | None = None


class Malformed(NamedTuple):
    """Stands for bytes in the log that are not a command. The engine refuses it."""

    detail: str
    not_after: int | None = None


Command = (
    NewOrder
    | CancelOrder
    | CancelAll
    | ReplaceOrder
    | AddInstrument
    | SetStatus
    | Uncross
    | Tick
    | CreateKey
    | RevokeKey
    | RaiseLevel
    | AddNode
    | PromoteNode
    | RemoveNode
    | AddAsset
    | Deposit
    | Withdraw
    | Transfer
    | SetFees
    | SetCredit
    | SetAccountStatus
    | CancelAfter
    | NewList
    | SetSchedule
    | Settle
    | SetLimits
    | ClearBook
    | SetAccountLimits
    | AddQuestion
    | SettleQuestion
    | CorrectTrade
    | CorrectSettlement
    | CorrectQuestion
    | PayDividend
    | CorrectPayment
    | EditQuestion
    | RefundQuestion
    | TransferList
    | Hold
    | Capture
    | Release
    | WaiveReferences
    | Malformed
)


class Route(Enum):
    """Where the shard gateway sends a command that names no symbol."""

    SYMBOL = auto()
    """Nowhere: the command needs a symbol."""
    ORDER = auto()
    """To the shard that has the order."""
    ALL = auto()
    """To every shard."""
    CLUSTER = auto()
    """Nowhere: each shard has its own keys, nodes and money."""


class Trait(EnumFlag):
    """What other code needs to know about some commands."""

    NONE = 0
    OWN_ACCOUNTS = auto()
    """It changes only the accounts that it names. So its unknown outcome concerns no other account."""
    RUNS_ONCE = auto()
    """The exchange knows a repeat, and does not execute it. A person may send it again, even without `may_repeat`."""
    LATE_REPEATS = auto()
    """Its handler checks the time limit, because a repeat gets its answer even if it is late."""


class Row(NamedTuple):
    """The metadata of one command type."""

    number: int
    """The command's type number in the log and in events. It never changes."""
    op: str
    """The command's name in JSON."""
    kind: type[Command]
    level: int
    """The first feature level that has the command."""
    role: Role
    """The role that a key needs to submit the command. Below `admin`, a command acts for its `account`."""
    may_repeat: bool
    """Whether a client may resend the command while its first attempt could still be executed."""
    route: Route
    refusal: EventKind
    """The kind of the event that refuses the command."""
    traits: Trait = Trait.NONE


_OF_ADJUSTMENT: Final = EventKind.ADJUSTMENT_REJECTED
_OF_TRANSFER: Final = EventKind.TRANSFER_REJECTED
_OWN: Final = Trait.OWN_ACCOUNTS
_ONCE: Final = Trait.RUNS_ONCE
_MONEY: Final = Trait.OWN_ACCOUNTS | Trait.LATE_REPEATS
TABLE: Final = (
    Row(1, "new", NewOrder, 1, Role.TRADE, True, Route.SYMBOL, EventKind.ORDER_REJECTED, _OWN),
    Row(2, "cancel", CancelOrder, 1, Role.TRADE, True, Route.ORDER, EventKind.CANCEL_REJECTED, _OWN),
    Row(3, "cancel_all", CancelAll, 1, Role.TRADE, False, Route.ALL, EventKind.CANCEL_REJECTED, _OWN),
    Row(4, "replace", ReplaceOrder, 1, Role.TRADE, False, Route.ORDER, EventKind.REPLACE_REJECTED, _OWN),
    Row(5, "add_instrument", AddInstrument, 1, Role.ADMIN, True, Route.SYMBOL, EventKind.INSTRUMENT_REJECTED),
    Row(6, "set_status", SetStatus, 1, Role.ADMIN, False, Route.SYMBOL, EventKind.STATUS_REJECTED),
    Row(7, "tick", Tick, 1, Role.ADMIN, True, Route.ALL, EventKind.COMMAND_REJECTED),
    Row(8, "uncross", Uncross, 1, Role.ADMIN, False, Route.SYMBOL, EventKind.STATUS_REJECTED),
    Row(9, "create_key", CreateKey, 1, Role.ADMIN, False, Route.CLUSTER, EventKind.KEY_REJECTED),
    Row(10, "revoke_key", RevokeKey, 1, Role.ADMIN, False, Route.CLUSTER, EventKind.KEY_REJECTED),
    Row(11, "raise_level", RaiseLevel, 1, Role.ADMIN, False, Route.CLUSTER, EventKind.COMMAND_REJECTED),
    Row(12, "add_node", AddNode, 2, Role.ADMIN, False, Route.CLUSTER, EventKind.NODE_REJECTED),
    Row(13, "promote_node", PromoteNode, 2, Role.ADMIN, False, Route.CLUSTER, EventKind.NODE_REJECTED),
    Row(14, "remove_node", RemoveNode, 2, Role.ADMIN, False, Route.CLUSTER, EventKind.NODE_REJECTED),
    Row(15, "add_asset", AddAsset, 3, Role.ADMIN, True, Route.CLUSTER, EventKind.ASSET_REJECTED),
    Row(16, "deposit", Deposit, 3, Role.MONEY, True, Route.CLUSTER, _OF_TRANSFER, _MONEY),
    Row(17, "withdraw", Withdraw, 3, Role.MONEY, True, Route.CLUSTER, _OF_TRANSFER, _MONEY),
    Row(18, "transfer", Transfer, 3, Role.MONEY, True, Route.CLUSTER, _OF_TRANSFER, _MONEY),
    Row(19, "set_fees", SetFees, 3, Role.ADMIN, False, Route.SYMBOL, EventKind.FEES_REJECTED),
    Row(20, "set_credit", SetCredit, 3, Role.ADMIN, False, Route.CLUSTER, EventKind.ACCOUNT_REJECTED),
    Row(21, "set_account_status", SetAccountStatus, 3, Role.ADMIN, False, Route.ALL, EventKind.ACCOUNT_REJECTED),
    Row(22, "cancel_after", CancelAfter, 3, Role.TRADE, False, Route.ALL, EventKind.ACCOUNT_REJECTED),
    Row(23, "new_list", NewList, 4, Role.TRADE, True, Route.SYMBOL, EventKind.LIST_REJECTED, _OWN),
    Row(24, "set_schedule", SetSchedule, 4, Role.ADMIN, False, Route.SYMBOL, EventKind.SCHEDULE_REJECTED),
    Row(25, "settle", Settle, 4, Role.ADMIN, True, Route.SYMBOL, EventKind.SETTLE_REJECTED),
    Row(26, "set_limits", SetLimits, 4, Role.ADMIN, False, Route.SYMBOL, EventKind.LIMITS_REJECTED),
    Row(27, "clear_book", ClearBook, 4, Role.ADMIN, False, Route.SYMBOL, EventKind.CLEAR_REJECTED),
    Row(28, "set_account_limits", SetAccountLimits, 6, Role.ADMIN, False, Route.ALL, EventKind.ACCOUNT_REJECTED),
    Row(29, "add_question", AddQuestion, 6, Role.ADMIN, False, Route.CLUSTER, EventKind.INSTRUMENT_REJECTED, _ONCE),
    Row(30, "settle_question", SettleQuestion, 6, Role.ADMIN, True, Route.CLUSTER, EventKind.SETTLE_REJECTED),
    Row(31, "correct_trade", CorrectTrade, 6, Role.ADMIN, False, Route.CLUSTER, _OF_ADJUSTMENT, _ONCE),
    Row(32, "correct_settlement", CorrectSettlement, 6, Role.ADMIN, False, Route.SYMBOL, _OF_ADJUSTMENT),
    Row(33, "correct_question", CorrectQuestion, 6, Role.ADMIN, False, Route.CLUSTER, _OF_ADJUSTMENT),
    Row(34, "pay_dividend", PayDividend, 6, Role.ADMIN, False, Route.CLUSTER, _OF_ADJUSTMENT, _ONCE),
    Row(35, "correct_payment", CorrectPayment, 7, Role.ADMIN, False, Route.CLUSTER, _OF_ADJUSTMENT, _ONCE),
    Row(36, "edit_question", EditQuestion, 7, Role.ADMIN, False, Route.CLUSTER, EventKind.INSTRUMENT_REJECTED),
    Row(37, "refund_question", RefundQuestion, 8, Role.ADMIN, False, Route.CLUSTER, _OF_ADJUSTMENT, _ONCE),
    Row(38, "transfer_list", TransferList, 9, Role.MONEY, True, Route.CLUSTER, _OF_TRANSFER, Trait.LATE_REPEATS),
    Row(39, "hold", Hold, 9, Role.MONEY, True, Route.CLUSTER, EventKind.HOLD_REJECTED, _MONEY),
    Row(40, "capture", Capture, 9, Role.MONEY, True, Route.CLUSTER, EventKind.HOLD_REJECTED, Trait.LATE_REPEATS),
    Row(41, "release", Release, 9, Role.MONEY, True, Route.CLUSTER, EventKind.HOLD_REJECTED, _MONEY),
    Row(42, "waive_references", WaiveReferences, 9, Role.ADMIN, False, Route.CLUSTER, EventKind.COMMAND_REJECTED),
)
assert [row.number for row in TABLE] == list(range(1, len(TABLE) + 1)), "a new command gets the next number"
assert {*get_args(Command)} == {Malformed, *(row.kind for row in TABLE)}, "Command names the class of every row"

COMMAND_CLASSES: Final[tuple[type[Command], ...]] = (Malformed, *(row.kind for row in TABLE))
"""The classes, by type number. Malformed appears only in events, and is never encoded as a command."""
COMMANDS: Final = {row.op: row.kind for row in TABLE}
REFUSALS: Final = {row.kind: row.refusal for row in TABLE}
FIRST_LEVELS: Final = {row.kind: row.level for row in TABLE if row.level > 1}
OF_TRADERS: Final[tuple[type[Any], ...]] = tuple(row.kind for row in TABLE if row.role is Role.TRADE)
OF_MONEY: Final[tuple[type[Any], ...]] = get_args(MoneyCommand)
OF_NEW_ORDERS: Final = (NewOrder, NewList, ReplaceOrder)
"""The commands that a node refuses while it has no room for more trades."""

FIELD_COUNTS: Final[dict[type[Command], dict[int, int]]] = {
    NewOrder: {10: 1, 14: 1, FROZEN_FIELDS: 3, **dict(enumerate(TAIL_LEVELS, FROZEN_FIELDS + 1))},
    ReplaceOrder: {6: 1, 9: 1, 10: 9},
    NewList: {6: 1, 7: 9},
    AddInstrument: {6: 1, 13: 1, 19: 3, 20: 4, 23: 4, 24: 5, 25: 6, 27: 11},
    SetLimits: {9: 1, 10: 6},
    AddQuestion: {10: 1, 12: 7},
    SettleQuestion: {4: 1, 5: 7},
    CorrectTrade: {3: 1, 17: 1, len(CorrectTrade._fields): 7},
    CorrectSettlement: {4: 1, 5: 7},
    CorrectQuestion: {5: 1, 7: 7},
    PayDividend: {6: 1, 7: 7},
    AddNode: {6: 1, 7: SIGNING_LEVEL},
    **{kind: {kind._fields.index("searched_index"): 1, len(kind._fields): LEDGER_LEVEL} for kind in OF_MONEY},
}
"""The field counts that each command's encoding may have, each with the first feature level that allows it.

In the shortest form, `not_after` is the last field.
"""


FIELDS_SET_BY_NODES: Final[dict[type[Command], tuple[str, ...]]] = {
    AddNode: ("signing_key",),
    CorrectTrade: tuple(name for name in CorrectTrade._fields[4:] if name != "allow_debt"),
    **{kind: kind._fields[kind._fields.index("searched_index") :] for kind in OF_MONEY},
}
"""Only a node sets these fields, so no interface may take them from a client."""


def ops_with(trait: Trait) -> frozenset[str]:
    """Returns the names of the commands that have this trait."""
    return frozenset(row.op for row in TABLE if trait in row.traits)


def field_counts(kind: type[Command], feature_level: int = NEWEST_LEVEL) -> tuple[int, ...]:
    """Returns the field counts that this command type may have in the log at this feature level."""
    levels = FIELD_COUNTS.get(kind, {len(kind._fields): 1})
    return tuple([count for count, level in levels.items() if level <= feature_level])


UNKNOWN_TYPE: Final = Malformed("unknown command type")
"""The value that a command decodes to if its type is unknown, or needs a higher feature level."""


# --- The commands of sessions ----------------------------------------------------------------------------------------
# Only nodes create these commands. They are not in Command or TABLE, so no interface, document or client knows them.


class SessionLogon(NamedTuple):
    """Gives a session a new connection, and creates the session if necessary.

    `account`, `suffix` and `session_type` identify the session. `connection` is the session's connection number as the
    node last saw it, or 0 if the node knows no such session. `origin` is the node, and `ticket` the node's own id for
    the socket. If the session is already connected through this socket, `next_outgoing` is the sequence number of its
    next outgoing message, and its orders are not canceled.
    """

    account: Account
    suffix: Account | None
    session_type: SessionType
    connection: Index
    origin: Origin
    ticket: Index
    resets: bool = False
    cancel_on_disconnect: bool = False
    next_outgoing: Count | None = None
    not_after: Time | None = None


class SessionRequest(NamedTuple):
    """Executes `command` for the session: a NewOrder, NewList, CancelOrder, ReplaceOrder or CancelAll of its account.

    `next_incoming` is the sequence number of the client's message plus 1. `name` is the client's id for the request. A
    cancel or replace gives the order that name. It is refused if `symbol` or one of the order terms after it differs
    from the order's value. Only old logs have `canceled_before`: how many orders a node had canceled one by one before
    a large CancelAll.
    """

    session_id: Count
    connection: Count
    next_incoming: Count
    command: Annotated[bytes, Encoded()]
    name: ClientOrderId | None = None
    symbol: Symbol | None = None
    side: Side | None = None
    order_type: OrderType | None = None
    time_in_force: TimeInForce | None = None
    post_only: bool | None = None
    self_trade_prevention: SelfTradePrevention | None = None
    trailing_percent: Annotated[Number, _TRAILING_PERCENT] | None = None
    canceled_before: Count | None = None


class SessionRefusal(NamedTuple):
    """Adds a report to the session's outbox for a request that the node refused.

    The exchange only stores the `note`.
    """

    session_id: Count
    connection: Count
    next_incoming: Count
    note: Note


class SessionMark(NamedTuple):
    """Records what the node sends from the FIX sequence number `next_outgoing` on.

    That is either the session's reports, or the node's own messages, such as heartbeats.
    """

    session_id: Count
    connection: Count
    next_incoming: Count
    next_outgoing: Count
    sends_reports: bool


class SessionLogoff(NamedTuple):
    """Ends a connection. With `is_orderly`, the client knows that it has ended.

    The two sequence numbers are set only by the node that had the connection.
    """

    session_id: Count
    connection: Count
    next_incoming: Count | None = None
    next_outgoing: Count | None = None
    is_orderly: bool = False


class SessionControl(NamedTuple):
    """An administrator ends the connection of a session, and may also reset or forget the session.

    With `refuses_loss`, a reset or a `forget` is refused if the client could miss reports.
    """

    session_id: Count
    action: SessionAction
    refuses_loss: bool = False
    not_after: Time | None = None


SessionCommand = SessionLogon | SessionRequest | SessionRefusal | SessionMark | SessionLogoff | SessionControl

SESSION_COMMANDS: Final[dict[str, type[SessionCommand]]] = {
    "session_logon": SessionLogon,
    "session_request": SessionRequest,
    "session_refusal": SessionRefusal,
    "session_mark": SessionMark,
    "session_logoff": SessionLogoff,
    "session_control": SessionControl,
}
"""The session commands, by their names in `raftbook log dump`.

Their types in the log count up from FIRST_SESSION_TYPE, and never change.
"""
FIRST_SESSION_TYPE: Final = 101

NOT_OF_SESSION: Final = Malformed("only a trading session takes requests, and only about orders of its own account")

LoggedCommand = Command | SessionCommand | Stamped

SessionStep = tuple[SessionCommand, Command | None]
"""A session command, and the client's command in it, as an interface passes them to its node.

The node gives the client's command a time limit, and then puts it into the SessionRequest.
"""


# --- Entries ---------------------------------------------------------------------------------------------------------


class Run(NamedTuple):
    """Commands of one origin with consecutive sequence numbers, starting at `first_sequence`."""

    origin: str
    first_sequence: int
    commands: tuple[LoggedCommand, ...]


class Entry(NamedTuple):
    """One entry of the ordered log: a timestamp (nanoseconds since the epoch) and runs of commands."""

    timestamp: int
    runs: tuple[Run, ...]


class DivisibleEntry(Entry):
    """An entry that skips its remaining commands once it reaches its work limit. The leader logs them again."""

    __slots__ = ()
