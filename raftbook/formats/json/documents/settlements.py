"""The document types of questions, payouts and dry runs."""

from typing import Literal, NotRequired, TypedDict

from raftbook.formats.json.documents.accounts import AccountAmount
from raftbook.formats.json.documents.records import Event, Order, TradingStatusName
from raftbook.formats.json.documents.values import DecimalText, ReasonWord, SignedDecimalText
from raftbook.vocabulary.fields import Account as AccountName
from raftbook.vocabulary.fields import Asset as AssetName
from raftbook.vocabulary.fields import Index, Symbol, Time


class Payout(TypedDict):
    """What a settlement at `price` pays in the `asset`: for each unit of quantity, and to all longs and all shorts.

    `position_count` counts the accounts that are still to be paid. `open_interest` is the sum of their long positions.
    """

    symbol: Symbol
    price: SignedDecimalText
    asset: AssetName
    position_count: Index
    open_interest: DecimalText
    long_per_unit: DecimalText
    short_per_unit: DecimalText
    long_amount: DecimalText
    short_amount: DecimalText


class QuestionAnswer(TypedDict):
    """An answer of a question, which is the contract `symbol`. `bid` and `ask` are the best prices in its book.

    It has a `text` if that differs from its name, `answer`.
    """

    answer: str
    text: NotRequired[str]
    symbol: Symbol
    status: TradingStatusName
    bid: NotRequired[DecimalText]
    ask: NotRequired[DecimalText]
    last_price: NotRequired[DecimalText]
    settlement_price: NotRequired[DecimalText]


class Question(TypedDict):
    """A question. It is `open` until it has a result, and has a `winner` if it is `settled`.

    If several answers share the win, `winners` has them all, and `winner` is the first.
    With `yes_no`, its only answer is YES, and its winner is YES or NO. `end_time` is when all trading in it ends.
    `edited_at` is the time of the last edit. `rules` come only if the request names the `question`.
    If it is `refunded`, all stakes went back, and the `settlement_price` of its answers does not count.
    """

    question: str
    title: str
    quote_asset: AssetName
    status: Literal["open", "settled", "void", "refunded"]
    winner: NotRequired[str]
    winners: NotRequired[list[str]]
    yes_no: NotRequired[bool]
    rules: NotRequired[str]
    end_time: NotRequired[Time]
    edited_at: NotRequired[Time]
    answers: list[QuestionAnswer]


class ContractResult(TypedDict):
    """The price at which a contract would be settled."""

    symbol: Symbol
    price: SignedDecimalText


class DryRunReport(TypedDict):
    """A part of the report that the command would get. New ids, sequences and times may differ in the real run."""

    status: Literal["accepted", "rejected"]
    reason: NotRequired[str]
    detail: NotRequired[str]
    warning: NotRequired[str]
    events: list[Event]


class Repeat(TypedDict):
    """The report that the payment at this `position` of the request would get. Positions count from 0."""

    position: int
    report: DryRunReport


class TradeTerms(TypedDict):
    """The trade that would be taken back."""

    symbol: Symbol
    price: SignedDecimalText
    quantity: DecimalText
    buyer: AccountName
    seller: AccountName


class DryRun(TypedDict):
    """What a command would do now. A `duplicate` was done before, and would change nothing.

    `amounts` has what each account would get, or pay if it is negative. `shortfalls` has what accounts lack for that.
    Both are sorted by account, and end at the `limit`. The counts say how long they are in full.
    The dry run of a `refund` names its question, and has no `results`.

    With `allow_debt`, the shortfalls become debts, including what these accounts owe already. `debts` then has their
    sum by asset, which the venue risks if all `debtor_orders` fill. These orders stay; they also end at the `limit`.
    """

    outcome: Literal["possible", "duplicate", "refused"]
    reason: NotRequired[ReasonWord]
    detail: NotRequired[str]
    trade: NotRequired[TradeTerms]
    warning: NotRequired[str]
    results: list[ContractResult]
    refund: NotRequired[str]
    amount_count: Index
    amounts: list[AccountAmount]
    shortfall_count: Index
    shortfalls: list[AccountAmount]
    debts: NotRequired[dict[str, DecimalText]]
    debtor_order_count: NotRequired[Index]
    debtor_orders: NotRequired[list[Order]]
