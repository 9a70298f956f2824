"""The document types of reports, fills, account balances and the ranking."""

from typing import Any, Literal, NotRequired, TypedDict

from raftbook.formats.json.documents.records import Balance, Event, Hold, Order, Position, SideName
from raftbook.formats.json.documents.values import (
    DecimalText,
    Origin,
    ReportReasonWord,
    SignedDecimalText,
    TrueIfPresent,
)
from raftbook.vocabulary.fields import Account as AccountName
from raftbook.vocabulary.fields import Asset as AssetName
from raftbook.vocabulary.fields import ClientOrderId, Index, KeyId, OrderId, Reference, Symbol, Time


class Omitted(TypedDict):
    """The paths at which to `GET` what a long report leaves out.

    They list the history's trades and ended orders that have the report's timestamp.
    """

    trades: str
    ended_orders: str


class Report(TypedDict):
    """The result of a command.

    If `status` is `rejected`, `reason` says why. If it is `pending`, the command has not been executed yet: `next` is
    the path that returns the final report. `origin` and `origin_sequence` are null if the command was not valid and so
    was not submitted. With `duplicate`, the same command had already been executed; `order` is its order as it is now.
    The report of a `new_list` that was executed has `orders` in place of `order`. Every other report has `order`.
    The report of a `hold`, a `capture` or a `release` has the `hold` as it stands, if there is one.
    A `warning` says why the command may not be what was meant, for example since nobody has used its account.
    With `omitted`, the command had more than 50,000 events. The report has the first of them, and those that close it.
    Only a copy of a stamped command can be `skipped`: it did nothing, and does not tell what became of the command.
    """

    status: Literal["accepted", "rejected", "pending", "skipped"]
    origin: Origin | None
    origin_sequence: OrderId | None
    log_index: Index | None
    timestamp: NotRequired[Time]
    order: NotRequired[Order | None]
    orders: NotRequired[list[Order]]
    hold: NotRequired[Hold]
    events: list[Event]
    reason: NotRequired[ReportReasonWord]
    detail: NotRequired[str]
    field: NotRequired[str | None]
    duplicate: NotRequired[TrueIfPresent]
    next: NotRequired[str]
    omitted: NotRequired[Omitted]
    warning: NotRequired[str]


class Fill(TypedDict):
    """One side of a trade: what an order traded, as its owner sees it.

    `fee` is in `fee_asset`. If it is negative, the account got it. With `closes_order`, the order ended as `filled`.
    In a contract, `closed_quantity` is how much of the account's position the fill has closed.
    It is `corrected` if the operator has taken the trade back, and `refunded` if its question was refunded.
    """

    trade_id: OrderId
    log_index: Index
    timestamp: Time
    symbol: Symbol
    account: AccountName
    order_id: OrderId
    client_order_id: ClientOrderId
    side: SideName
    price: SignedDecimalText
    quantity: DecimalText
    liquidity: Literal["maker", "taker"]
    fee: NotRequired[SignedDecimalText]
    fee_asset: NotRequired[AssetName]
    auction: NotRequired[TrueIfPresent]
    closes_order: NotRequired[TrueIfPresent]
    closed_quantity: NotRequired[DecimalText]
    corrected: NotRequired[TrueIfPresent]
    refunded: NotRequired[TrueIfPresent]


class PastBalance(TypedDict):
    """What an account had of an asset at a past time, including what was held."""

    account: AccountName
    asset: AssetName
    balance: SignedDecimalText


class Payment(TypedDict):
    """What became of the payment or hold with this `reference` of `owner`.

    A payment is `accepted` or `refused`. A hold has the `hold` and its `status`, unless it was refused. The exchange
    remembers a refusal for 30 days. `not_found` says nothing about a payment that is still on its way.
    `unknown` means that the history lacks a part in which the payment may be.
    `transfers` has what it has moved, newest first, and at most 10,000 rows. With `complete_from`, the node's history
    lacks something before that log index, so an older payment may be missing.
    """

    owner: AccountName
    reference: Reference
    status: Literal["accepted", "refused", "open", "captured", "released", "expired", "not_found", "unknown"]
    transfers: list[Event]
    hold: NotRequired[Hold]
    reason: NotRequired[ReportReasonWord]
    detail: NotRequired[str]
    refused_at: NotRequired[Time]
    complete_from: NotRequired[Index]


class Act(TypedDict):
    """One thing that a command did, and the API key that sent it.

    `key` is `known`, with a `key_id`, or `none`, as on a venue without keys. It is `unknown` before feature level 11,
    and where the history has lost the entry. A `replace`, a `cancel` and a `payment` have their `event`. An act of an
    `admin`, and the opening of a hold, have their `command`. Only a key's activity has `fills`, and each
    `order` as it is now.
    """

    action: Literal["order", "replace", "cancel", "payment", "admin"]
    log_index: NotRequired[Index]
    timestamp: NotRequired[Time]
    order_id: NotRequired[OrderId]
    key: Literal["known", "none", "unknown"]
    key_id: NotRequired[KeyId]
    for_all_accounts: NotRequired[bool]
    event: NotRequired[Event]
    command: NotRequired[dict[str, Any]]
    order: NotRequired[Order]
    fills: NotRequired[list[Fill]]


class LedgerLine(TypedDict):
    """An account got `amount` of an asset, or paid it if that is negative. Afterwards it had `balance`.

    `balance` is null if the history of the node lacks what is needed to know it. A `trade` and its `fee` have a
    `trade_id`, a `symbol` and the account's `order_id`. A fee that the account collects has no `order_id`. A
    `settlement` has the `symbol` of its contract. A `deposit`, a `withdraw` and a `transfer` have a `reference` and its
    `owner`, and a `transfer` has the `other_account`. A capture has the `hold_reference` of its hold.

    A correction has the fields of what it corrects, and an `explanation`. A `dividend` has a `reference`, and the
    `dividend_asset` on which it was paid. A `payment` has a `reference` and an `explanation`. All three have an
    `adjustment_id`.
    """

    log_index: Index
    timestamp: Time
    account: AccountName
    asset: AssetName
    amount: SignedDecimalText
    balance: SignedDecimalText | None
    cause: Literal[
        "trade",
        "fee",
        "deposit",
        "withdraw",
        "transfer",
        "settlement",
        "trade_correction",
        "fee_correction",
        "settlement_correction",
        "dividend",
        "payment",
        "refund",
    ]
    trade_id: NotRequired[OrderId]
    symbol: NotRequired[Symbol]
    order_id: NotRequired[OrderId]
    reference: NotRequired[Reference]
    owner: NotRequired[AccountName]
    hold_reference: NotRequired[Reference]
    other_account: NotRequired[AccountName]
    adjustment_id: NotRequired[OrderId]
    explanation: NotRequired[str]
    dividend_asset: NotRequired[AssetName]


class AccountAmount(TypedDict):
    """An amount of an asset, for one account."""

    account: AccountName
    asset: AssetName
    amount: SignedDecimalText


class AccountSummary(TypedDict):
    """An account with all that it has. `key_ids` are the valid keys that name it. Its credit is in its `balances`."""

    account: AccountName
    status: Literal["active", "blocked"]
    cancel_at: NotRequired[Time]
    open_orders: Index
    balances: list[Balance]
    key_ids: list[str]
    positions: list[Position]


class Usage(TypedDict):
    """How much of its limits an account uses. A limit of 0 means no limit.

    Its icebergs hold `allowance_held` of the `allowance`.
    Each second, `allowance_used` falls by a tenth of the `allowance`.
    `own_limits` names the limits that were set for this account. The others are those of the venue.
    """

    account: AccountName
    open_orders: Index
    max_open_orders: Index
    allowance_held: Index
    allowance_used: Index
    allowance: Index
    own_limits: list[Literal["max_open_orders", "allowance"]]


class AccountValue(TypedDict):
    """What an account is worth in `asset`. `value` leaves out the assets and contracts in `unpriced`.

    `balances` has the value of each asset, and `positions` that of each open position. It is null without a price.
    Each figure is rounded by itself.

    `profit` is the gain over keeping the deposits and transfers, or null if it is unknown. `profit_note` explains it.
    With `settled`, contracts count towards it only once they have a result. `ranking_open` says whether every key may
    read the ranking.

    `omits_contracts` says whether `settled` leaves out any of this account's trades.
    `prices` has the median price of each market that was used.
    """

    account: AccountName
    asset: AssetName
    value: SignedDecimalText
    unpriced: list[str]
    balances: dict[str, SignedDecimalText | None]
    positions: dict[str, SignedDecimalText | None]
    prices: dict[str, SignedDecimalText]
    profit: NotRequired[SignedDecimalText | None]
    profit_note: NotRequired[str]
    settled: NotRequired[bool]
    omits_contracts: NotRequired[bool]
    ranking_open: NotRequired[bool]


class AssetTotals(TypedDict):
    """`net_deposits` are deposits less withdrawals. They equal the `balances` of all accounts plus the `collateral`.

    `fee_balances` is the part of the balances that the fee accounts have. `fees_earned` are the fees of all trades,
    less the rebates. They come from the node's history, and are null if that had a gap, is not converted from an
    earlier format, or does not answer. During trading, they may be a few entries older than the other figures.

    If accounts have less than nothing free, `debts` is the sum, and `debtors` has the largest 1,000.
    """

    asset: AssetName
    net_deposits: SignedDecimalText
    balances: SignedDecimalText
    collateral: DecimalText
    credit_limits: DecimalText
    fee_balances: SignedDecimalText
    fees_earned: SignedDecimalText | None
    debts: NotRequired[DecimalText]
    debtors: NotRequired[list[AccountAmount]]


class Standing(TypedDict):
    """One account of a ranking. Accounts with equal figures have the same `rank`.

    `value` leaves out the assets in `unpriced`. `profit` is None if the history lacks transfers, or if the account has
    traded an asset without a price.
    """

    rank: int
    account: str
    value: str
    profit: str | None
    unpriced: list[str]


class Ranking(TypedDict):
    """The accounts by their profit in `asset`, or by their value if a profit is unknown.

    `prices_from` has the market whose trades give each other asset its price. `warnings` say what is unknown,
    and which prices were named. With `settled`, contracts without a result count at what they have cost.
    """

    asset: str
    ranked_by: Literal["profit", "value"]
    accounts: list[Standing]
    prices_from: dict[str, str]
    warnings: list[str]
    settled: NotRequired[bool]
