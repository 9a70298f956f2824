"""Records that the exchange keeps, and that events contain: instruments, keys, nodes, assets, accounts, sessions."""

from typing import Annotated, Final, NamedTuple

from raftbook.vocabulary.fields import (
    Account,
    Added,
    Address,
    Amount,
    Answer,
    Answers,
    AnswerTexts,
    Asset,
    Bound,
    Count,
    Days,
    Decimals,
    Duration,
    Explanation,
    Fee,
    Flag,
    Holidays,
    Index,
    Invitation,
    KeyAccounts,
    KeyId,
    KeyName,
    NodeId,
    Notional,
    Offsets,
    OrderId,
    Origin,
    Percent,
    Phases,
    PublicKey,
    Quantity,
    Question,
    Reference,
    Rules,
    Symbol,
    TickSize,
    Time,
    TimeZone,
    Title,
)
from raftbook.vocabulary.layouts import stored
from raftbook.vocabulary.types import (
    ALL_ACCOUNTS,
    AccountStatus,
    AdjustmentType,
    FeeAsset,
    HoldStatus,
    LegType,
    Number,
    Role,
    SelfTradePrevention,
    SelfTrades,
    SessionType,
    TradingStatus,
)


class Instrument(NamedTuple):
    """`tick_size` is in units of 10**-`price_decimals`, `lot_size` in units of 10**-`quantity_decimals`.

    The limits are optional. `min_quantity` and `max_quantity` have the unit of `lot_size`. `min_notional` is in units
    of 10**-(`price_decimals` + `quantity_decimals`), `price_band` and `market_protection` in hundredths of a percent.
    `max_open_orders` is for each account. `self_trade_prevention` is the mode of orders that name none.
    It has `self_trades` only if they are `forbidden`.

    If its orders are backed by money, an instrument has both assets, both fees and the account that gets them.
    It has a `fee_asset` only if that is `received`.

    A contract has a `floor_price` and a `cap_price` in the unit of `tick_size`, and no `base_asset`. It has a
    `question` if it is one of its answers. `max_position` has the unit of `lot_size`.
    """

    symbol: Symbol
    price_decimals: Decimals
    quantity_decimals: Decimals
    tick_size: TickSize
    lot_size: Quantity
    min_quantity: Quantity | None = None
    max_quantity: Quantity | None = None
    min_notional: Notional | None = None
    price_band: Percent | None = None
    market_protection: Percent | None = None
    max_open_orders: Count | None = None
    self_trade_prevention: SelfTradePrevention = SelfTradePrevention.NONE
    base_asset: Annotated[Asset, Added(3)] | None = None
    quote_asset: Annotated[Asset, Added(3)] | None = None
    maker_fee: Annotated[Fee, Added(3)] | None = None
    taker_fee: Annotated[Fee, Added(3)] | None = None
    fee_account: Annotated[Account, Added(3)] | None = None
    max_notional: Annotated[Notional, Added(3)] | None = None
    fee_asset: Annotated[FeeAsset, Added(4)] | None = None
    floor_price: Annotated[Bound, Added(4)] | None = None
    cap_price: Annotated[Bound, Added(4)] | None = None
    title: Annotated[Title, Added(4)] | None = None
    self_trades: Annotated[SelfTrades, Added(5)] | None = None
    max_position: Annotated[Quantity, Added(6)] | None = None
    question: Annotated[Question, Added(6)] | None = None

    @property
    def is_contract(self) -> bool:
        return self.cap_price is not None

    @property
    def floor(self) -> int:
        """Add this to a price of an event, an order or a book to get the real price. It is 0 outside contracts."""
        return self.floor_price or 0

    @property
    def width(self) -> int:
        """The cap of a contract less its floor. It is 0 outside contracts."""
        return (self.cap_price or 0) - self.floor

    @property
    def limits(self) -> tuple[int | None, ...]:
        """The limits that orders are checked against."""
        return (
            self.min_quantity,
            self.max_quantity,
            self.min_notional,
            self.max_notional,
            self.price_band,
            self.market_protection,
            self.max_open_orders,
            self.max_position,
        )


class Wording(NamedTuple):
    """The texts of a question that are not in its instruments. They are stored once, and are not on the tape.

    It has `answer_texts` only if they differ from the names in the symbols, and a `title` only after an edit.
    """

    question: Question
    is_yes_no: bool = False
    answer_texts: AnswerTexts | None = None
    rules: Rules | None = None
    title: Title | None = None
    edited_at: Time | None = None


class Schedule(NamedTuple):
    """An instrument's trading hours and other timed changes. It has the fields of `set_schedule`."""

    time_zone: TimeZone | None = None
    days: Days | None = None
    holidays: Holidays | None = None
    phases: Phases | None = None
    volatility_auction_s: Duration | None = None
    end_time: Time | None = None
    offsets: Offsets | None = None


NO_SCHEDULE: Final = Schedule()


class Halt(NamedTuple):
    """The state that a halted instrument keeps in order to resume."""

    status_before: TradingStatus
    since: Time
    was_volatile: bool
    """Whether the halt interrupted a volatility auction."""


class PositionRecord(NamedTuple):
    """An account's position in a contract: the quantity bought minus the quantity sold.

    The amounts are in the quote asset. `paid` is the account's stakes and fees, minus what it got back. `value` is what
    a settlement at the last trade price would pay, and `profit` is value - paid.
    """

    account: Account
    symbol: Symbol
    quantity: Number
    paid: Number
    value: Number
    profit: Number


class KeyRecord(NamedTuple):
    """An API key without its secret. Times are log time (ns). `revoked_at` is None while the key is valid.

    `accounts` are the accounts that it may use, in rising order, or ALL_ACCOUNTS alone.
    """

    key_id: KeyId
    name: KeyName
    role: Role
    accounts: KeyAccounts
    public_key: PublicKey
    created_at: Time
    revoked_at: Time | None = None

    @property
    def only_account(self) -> str | None:
        """The account, if the key is for exactly one. A trader's command without an account is for this one."""
        return self.accounts[0] if len(self.accounts) == 1 and self.accounts[0] != ALL_ACCOUNTS else None

    def is_for(self, account: str) -> bool:
        """Whether the key may use this account. O(its accounts)."""
        return account in self.accounts or ALL_ACCOUNTS in self.accounts


class NodeRecord(NamedTuple):
    """A node of the cluster. `is_voter` says whether it should vote. It gets its vote when it has caught up.

    `added_at` and `removed_at` are log indexes. `removed_at` is None while the node belongs to the cluster. The nodes
    of a new cluster have the same `added_at`. `invitation` is the one with which it was added, if there was one.
    `voters_version` is the version that the list of voters had when this record last changed.
    """

    node_id: NodeId
    peer_address: Address
    api_address: Address
    is_voter: bool
    added_at: Index
    removed_at: Index | None = None
    invitation: Invitation | None = None
    signing_key: Annotated[PublicKey, Added(5)] | None = None
    voters_version: Annotated[Count, Added(5, is_paired=True)] | None = None

    def row(self) -> tuple[object, ...]:
        """Returns the fields that are stored in events and files."""
        return tuple(stored(self))


MONEY_AMOUNT: Final = Amount("The amount of the asset.", "100.00")


_OF_LEG: Final = Amount(
    "The amount of the asset. A deposit, withdrawal or transfer of 0 does nothing. A capture pays all that is held by "
    "default.",
    "100.00",
    lowest=0,
)


class Leg(NamedTuple):
    """One step of a list of transfers.

    A deposit, withdrawal or transfer has an `asset` and an `amount`. Only a transfer has a `to_account`. A capture,
    release or extend names an open `hold` of the `account`.
    """

    op: LegType
    account: Account
    asset: Asset | None = None
    amount: Annotated[Number, _OF_LEG] | None = None
    to_account: Account | None = None
    hold: Annotated[Reference, Added(10, "The reference of the hold to capture, release or extend.")] | None = None
    keep_rest: Annotated[bool, Flag(), Added(10, "A capture pays its `amount`, and the rest stays held.")] | None = None
    expire_time: Annotated[Time, Added(10, "The new expiry that an extend sets.")] | None = None

    @property
    def is_plain(self) -> bool:
        """Whether this is a deposit, withdrawal or transfer that moves money. Level 9 has only such legs."""
        return self.hold is None and self.amount is not None and self.amount.mantissa > 0


class HoldRecord(NamedTuple):
    """Money of `account` that is set aside. A capture pays `to_account`. Without one, it withdraws the money.

    `amount` and `expire_time` keep their first values. From feature level 10 on, `held_amount` is what is still held,
    and `expires_at` is the present expiry. `captured_amount` is the sum of all captures, and `captured_in_parts` says
    that one had `keep_rest`. A hold that has ended has `ended_at`, and its rest is free again.
    """

    account: Account
    reference: Reference
    asset: Asset
    amount: Annotated[Number, MONEY_AMOUNT]
    status: HoldStatus
    created_at: Time
    to_account: Account | None = None
    expire_time: Time | None = None
    captured_amount: Annotated[Number, MONEY_AMOUNT] | None = None
    ended_at: Time | None = None
    held_amount: Annotated[Number, MONEY_AMOUNT._replace(lowest=0), Added(10)] | None = None
    expires_at: Annotated[Time, Added(10)] | None = None
    captured_in_parts: Annotated[bool, Flag(), Added(10)] | None = None

    @property
    def held_units(self) -> int:
        """What an open hold still holds, at any feature level."""
        return (self.held_amount or self.amount).mantissa

    @property
    def due_time(self) -> int | None:
        """The present expiry, at any feature level."""
        return self.expires_at or self.expire_time

    def with_present_terms(self) -> HoldRecord:
        """Returns an unchanged open hold with the fields of feature level 10."""
        return self._replace(held_amount=self.amount, expires_at=self.expire_time)


class AssetRecord(NamedTuple):
    """An asset, such as a currency or a share. All its amounts are integers in units of 10**-`decimals`."""

    asset: Asset
    decimals: Decimals


class AccountRecord(NamedTuple):
    """The status of an account. Its orders are canceled at the log time `cancel_at`, unless that timer is reset."""

    account: Account
    status: AccountStatus = AccountStatus.ACTIVE
    cancel_at: Time | None = None


class AccountLimits(NamedTuple):
    """The limits set for an account, or for the venue if `account` is None. 0 means no limit, None means not set."""

    account: Account | None
    max_open_orders: Index | None
    allowance: Index | None


class UsageRecord(NamedTuple):
    """The limits that apply to an account, and how much of them it uses. A limit of 0 means no limit.

    `allowance_held` is reserved for the account's live icebergs. `allowance_used` was spent on iceberg refreshes and
    searches of the book, and has not refilled yet. A fully used allowance refills in 10 s.
    """

    account: Account
    open_orders: Index
    max_open_orders: Index
    allowance_held: Index
    allowance_used: Index
    allowance: Index
    has_own_limits: bool


class BalanceRecord(NamedTuple):
    """An account's balance of an asset. `held` is reserved for its orders. `free` is balance + credit_limit - held."""

    account: Account
    asset: Asset
    balance: Number
    held: Number
    credit_limit: Number
    free: Number


class AdjustmentRecord(NamedTuple):
    """A correction or a dividend, made at the log time `made_at` (ns). Ids count from 1.

    | `adjustment_type` | fields that are set                                          |
    |-------------------|--------------------------------------------------------------|
    | `trade`           | `explanation`, `symbol`, `trade_id`, `price`, `quantity`     |
    | `settlement`      | `explanation`, `symbol`, `price`, `former_price`             |
    | `question`        | `explanation`, `question`; `winner` unless it is void        |
    | `dividend`        | `asset`, `amount`, `paid_asset`, `from_account`, `reference` |
    | `payment`         | `explanation`, `asset`, `amount`, both accounts, `reference` |
    | `refund`          | `explanation`, `question`, `reference`                       |

    If several answers share the win, `winners` has them all, and `winner` is the first.

    From feature level 7 on, `made_index` is its log index, and `made_event` the number of its event in that entry.
    A `trade` then also has the ids of both orders, and the log index and time of the trade.
    """

    adjustment_id: Count
    adjustment_type: AdjustmentType
    made_at: Time
    explanation: Explanation | None = None
    symbol: Symbol | None = None
    trade_id: OrderId | None = None
    price: Number | None = None
    quantity: Number | None = None
    former_price: Number | None = None
    question: Question | None = None
    winner: Answer | None = None
    asset: Asset | None = None
    amount: Number | None = None
    paid_asset: Asset | None = None
    from_account: Account | None = None
    reference: Reference | None = None
    to_account: Annotated[Account, Added(7)] | None = None
    winners: Annotated[Answers, Added(7)] | None = None
    made_index: Annotated[Index, Added(7)] | None = None
    made_event: Annotated[Count, Added(7)] | None = None
    maker_order_id: Annotated[OrderId, Added(7)] | None = None
    taker_order_id: Annotated[OrderId, Added(7)] | None = None
    trade_log_index: Annotated[Index, Added(7)] | None = None
    trade_time: Annotated[Time, Added(7)] | None = None


class SessionRecord(NamedTuple):
    """A FIX session. While it has a connection, `connected_at` is the node's origin, and `ticket` names the socket.

    `connection` rises with every logon and logoff. `ended_orderly` says whether the client knew that the previous
    connection had ended. From the outgoing number `mark_number` on, the node sends reports (`sends_reports`) or its own
    messages. The next report is `mark_report`. `report_count` counts all reports so far. `idle_since` is the log time
    since when the session has no connection and no `open_orders`.
    """

    session_id: Count
    account: Account
    suffix: Account | None
    session_type: SessionType
    connection: Count
    connected_at: Origin | None
    ticket: Index | None
    cancel_on_disconnect: bool
    ended_orderly: bool
    next_incoming: Count
    mark_number: Count
    mark_report: Count
    sends_reports: bool
    report_count: Index
    open_orders: Index
    idle_since: Time | None


RECORDS: Final = (
    Instrument,
    KeyRecord,
    NodeRecord,
    AssetRecord,
    AccountRecord,
    BalanceRecord,
    SessionRecord,
    Schedule,
    PositionRecord,
    AdjustmentRecord,
    HoldRecord,
    Leg,
)
