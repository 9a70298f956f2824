"""The types of answers, for the OpenAPI document. Types of orders, events and records follow from the vocabulary.

Nothing is encoded with these types. The tests of the API compare every answer with their schemas, which allow no
other fields.

Prices and quantities are decimal strings with the decimals of the instrument, times nanoseconds since the epoch.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum
from functools import reduce
from operator import or_
from typing import TYPE_CHECKING, Annotated, Any, Final, Literal, TypeAlias, get_args, get_origin

from msgspec import UNSET, Meta, Struct, UnsetType, defstruct

from raftbook.formats.json.forms import OF_THE_LIST
from raftbook.formats.json.typed.schedule_items import schema_of_items
from raftbook.vocabulary.commands import REFUSALS, NewOrder
from raftbook.vocabulary.events import EVENT_CLASSES, OrderState, Rejection
from raftbook.vocabulary.fields import Account as Account_
from raftbook.vocabulary.fields import (
    Accounts,
    Added,
    Amount,
    ClientOrderId,
    Index,
    Items,
    OrderId,
    Orders,
    Reference,
    Symbol,
    Time,
    Unit,
    Word,
    hints_of,
    schema,
    without_none,
)
from raftbook.vocabulary.fields import Asset as Asset_
from raftbook.vocabulary.records import (
    RECORDS,
    AccountRecord,
    AdjustmentRecord,
    AssetRecord,
    BalanceRecord,
    KeyRecord,
    PositionRecord,
)
from raftbook.vocabulary.records import Instrument as Instrument_
from raftbook.vocabulary.records import Schedule as Schedule_
from raftbook.vocabulary.stamp_bytes import PASSED, TOO_EARLY, TOO_LATE
from raftbook.vocabulary.types import NEWEST_LEVEL, EventKind, Number, Reason, SelfTradePrevention, Side, TradingStatus

DecimalText = Annotated[str, Meta(pattern=r"^(?:0|[1-9][0-9]*)(?:\.[0-9]+)?$", examples=["100.25"])]
SignedDecimalText = Annotated[str, Meta(pattern=r"^-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?$", examples=["-5.00"])]
Digest = Annotated[str, Meta(pattern=r"^[0-9a-f]{64}$")]
Origin = Annotated[str, Meta(pattern=r"^[A-Za-z0-9._:\-]{1,64}$", examples=["n1.3"])]
ReasonWord = Annotated[str, Meta(extra_json_schema={"enum": [reason.value for reason in Reason]})]
ReportReasonWord = Annotated[
    str,
    Meta(
        extra_json_schema={
            "enum": [*(reason.value for reason in Reason), "forbidden", "orders_refused", TOO_EARLY, TOO_LATE, PASSED]
        }
    ),
]
SideWord = Annotated[str, schema(Word(Side))]
StatusWord = Annotated[str, schema(Word(TradingStatus))]
Level = Annotated[
    list[SignedDecimalText],
    Meta(min_length=2, max_length=2, description="Price, displayed quantity.", examples=[["100.25", "3"]]),
]


_SIGNED: Final = (Unit.FEE, Unit.PRICE, Unit.BOUND, Unit.NOTIONAL)


def _type_of(hint: Any) -> tuple[Any, bool]:
    """The type of a field of a record in JSON, and whether the field may be missing."""
    hint, is_optional = without_none(hint)
    arguments = get_args(hint)
    if get_origin(hint) is Annotated and isinstance(arguments[1], Added):
        hint = arguments[0]
    if hint is bool or arguments[:1] == (bool,):
        return Literal[True], True
    if get_origin(hint) is Annotated:
        if arguments[1] in _SIGNED or (isinstance(arguments[1], Amount) and arguments[1].lowest_at(NEWEST_LEVEL) < 0):
            return SignedDecimalText, is_optional
        if isinstance(arguments[1], Items):
            return Annotated[list[Any], Meta(extra_json_schema=schema_of_items(arguments[1]))], is_optional
        if isinstance(arguments[1], Unit | Amount):
            return DecimalText, is_optional or arguments[1] is Unit.TIP
        if isinstance(arguments[1], Word):
            return Annotated[str, schema(arguments[1])], is_optional
        if isinstance(arguments[1], Orders):
            return list[RefusedListOrder], is_optional
        return list[str] if isinstance(arguments[1], Accounts) else hint, is_optional
    if hint is Reason:
        return ReasonWord, is_optional
    if hint is Number:
        return SignedDecimalText, is_optional
    if isinstance(hint, type) and issubclass(hint, IntEnum):
        return Annotated[str, schema(Word(hint))], is_optional or hint is SelfTradePrevention
    return Order if hint is OrderState else str, is_optional


def _fields(record: type, *left_out: str) -> dict[str, tuple[Any, bool]]:
    """Name -> type, and whether the field may be missing. The fields of a record in an event are those of the event."""
    found: dict[str, tuple[Any, bool]] = {}
    for name, hint in hints_of(record).items():
        if name in left_out:
            continue
        if hint is OrderState or hint in RECORDS:
            found |= {field: known for field, known in _fields(hint).items() if field not in found}
        else:
            found[name] = _type_of(hint)
        if record is OrderState and name == "notional":
            found["average_price"] = (SignedDecimalText, True)
    return found


def struct_of(name: str, fields: Mapping[str, tuple[Any, bool]], doc: str | None, **options: Any) -> Any:
    """The type of a document. `fields` has the type of each field, and whether it may be missing."""
    declared = [
        (field, kind | UnsetType, UNSET) if is_optional else (field, kind)
        for field, (kind, is_optional) in fields.items()
    ]
    namespace = {"__doc__": doc}
    return defstruct(
        name, declared, module=__name__, namespace=namespace, kw_only=True, forbid_unknown_fields=True, **options
    )


class AccountFees(Struct, kw_only=True, forbid_unknown_fields=True):
    """What a new order of an account pays in an instrument, in percent."""

    symbol: Symbol
    maker_fee: SignedDecimalText
    taker_fee: DecimalText


class NextStep(Struct, kw_only=True, forbid_unknown_fields=True):
    """At `time`, the schedule changes the status of the instrument or uncrosses it. Then it has this `status`."""

    time: Time
    status: StatusWord


if TYPE_CHECKING:
    Schedule: TypeAlias = Struct
    Position: TypeAlias = Struct
    Adjustment: TypeAlias = Struct
    PositionSettled: TypeAlias = Struct
    Order: TypeAlias = Struct
    Instrument: TypeAlias = Struct
    ApiKey: TypeAlias = Struct
    Account: TypeAlias = Struct
    Asset: TypeAlias = Struct
    Balance: TypeAlias = Struct
    AnyEvent: TypeAlias = Struct
    Trade: TypeAlias = Struct
    TransferDone: TypeAlias = Struct
    EndedOrder: TypeAlias = Struct
    RefusedListOrder: TypeAlias = Struct
else:
    RefusedListOrder = struct_of(
        "RefusedListOrder",
        {**_fields(NewOrder, *OF_THE_LIST), "quantity": (DecimalText, True)},
        "An order of a list that was refused, as it was entered.",
    )
    Order = struct_of(
        "Order",
        {
            **_fields(OrderState),
            "trigger_price": (SignedDecimalText, True),
            "maker_fee": (SignedDecimalText, True),
            "taker_fee": (DecimalText, True),
        },
        """An order in its current state. `average_price` is that of its trades, rounded.

        If you read a stop that trails, `trigger_price` is the last trade at which it would be triggered now.
        If you read an open order that has kept earlier fees, `maker_fee` and `taker_fee` are its rates in percent.
        """,
    )
    EndedOrder = struct_of(
        "EndedOrder",
        {**_fields(OrderState), "accepted_at": (Time, True), "ended_at": (Time, False), "reason": (ReasonWord, True)},
        "An order in its last state, with the times of both ends. An order that was filled has no `reason`.",
    )
    Schedule = struct_of("Schedule", _fields(Schedule_), Schedule_.__doc__)
    Position = struct_of("Position", _fields(PositionRecord), PositionRecord.__doc__)
    Adjustment = struct_of("Adjustment", _fields(AdjustmentRecord), AdjustmentRecord.__doc__)
    Instrument = struct_of(
        "Instrument",
        {
            **_fields(Instrument_),
            "status": (StatusWord, False),
            "volatility_auction_since": (Time, True),
            "schedule": (Schedule, True),
            "next_step": (NextStep, True),
            "open_interest": (DecimalText, True),
            "collateral": (DecimalText, True),
            "position_count": (Index, True),
            "settlement_price": (SignedDecimalText, True),
            "settled_as": (Literal["void", "refunded"], True),
            "answer_text": (str, True),
            "edited_at": (Time, True),
        },
        """An instrument with its limits. `price_band` and `market_protection` are in percent.

        A contract has `floor_price` and `cap_price`. Its `open_interest` is the sum of the long positions.
        `position_count` counts the accounts that have traded it and were not paid yet.
        `settled_as` says that its question had no winner. If it is `refunded`, the `settlement_price` does not count.
        An answer in free text has its `answer_text`. `edited_at` is the time of the last edit of its question.
        Feeds have no field after `status`, and keep the first `title`.
        """,
    )
    ApiKey = struct_of("ApiKey", _fields(KeyRecord), "An API key without its secret, which nodes do not have.")
    Account = struct_of(
        "Account",
        {**_fields(AccountRecord), "fees": (list[AccountFees], False), "warning": (str, True)},
        """What an account may do, and what it pays.

        At `cancel_at`, its orders are canceled, unless `cancel_after` is repeated before. `fees` has the instruments
        whose orders are backed by money. There is a `warning` if the exchange knows no order, money or key of it.
        """,
    )
    Asset = struct_of("Asset", _fields(AssetRecord), "What accounts can have. Its amounts have so many decimals.")
    Balance = struct_of(
        "Balance",
        _fields(BalanceRecord),
        "What an account has of an asset. `held` is for its orders. `free` is balance + credit_limit - held.",
    )


class Indication(Struct, kw_only=True, forbid_unknown_fields=True):
    """The price and quantity at which an auction would trade if it ended now. Without `price`, it would not trade."""

    price: SignedDecimalText | UnsetType = UNSET
    quantity: DecimalText
    imbalance_quantity: DecimalText
    imbalance_side: SideWord | UnsetType = UNSET


class RestingOrder(Struct, kw_only=True, forbid_unknown_fields=True):
    """An order as the market sees it: without its account and without the hidden quantity of an iceberg order."""

    order_id: OrderId
    price: SignedDecimalText
    quantity: DecimalText


class Book(Struct, kw_only=True, forbid_unknown_fields=True):
    """The book by price. Each level is [price, displayed quantity], best first.

    `status` is missing while the instrument is trading. `indication` is present during an auction.
    """

    book: Symbol
    log_index: Index
    bids: list[Level]
    asks: list[Level]
    status: StatusWord | UnsetType = UNSET
    indication: Indication | UnsetType = UNSET


class OrderByOrderBook(Struct, kw_only=True, forbid_unknown_fields=True):
    """The book by order (level 3), by priority. The other fields are those of Book."""

    book: Symbol
    log_index: Index
    bids: list[RestingOrder]
    asks: list[RestingOrder]
    status: StatusWord | UnsetType = UNSET
    indication: Indication | UnsetType = UNSET


# --- Events ----------------------------------------------------------------------------------------------------------

_TRADE: Final = """A trade. Feeds do not include accounts and client order ids.

If the cluster requires API keys, you see the account and client order id of your own orders only.
In lists of trades, one that the operator has taken back is `corrected`.
"""
_PRIVATE: Final = (
    *("maker_client_order_id", "maker_account", "maker_fee", "maker_fee_asset", "maker_closed_quantity"),
    *("taker_client_order_id", "taker_account", "taker_fee", "taker_fee_asset", "taker_closed_quantity"),
)
"""Where keys are required, only the owner of the order sees these fields of a trade."""


def _event(kind: EventKind) -> Any:
    event = EVENT_CLASSES[kind]
    fields = _fields(event, "kind", "command")
    if event is Rejection:
        for command in [command for command, refusal in REFUSALS.items() if refusal is kind]:
            echo = {name: (known, True) for name, (known, _) in _fields(command, "not_after").items()}
            if "status" in echo:
                echo["requested_status"] = echo.pop("status")
            fields = {**echo, **fields}
        fields["status"] = (Literal["rejected"], False)
    elif kind is EventKind.TRADE:
        fields |= {name: (fields[name][0], True) for name in _PRIVATE}
        fields["corrected"] = (Literal[True], True)
    elif kind is EventKind.POSITION_SETTLED:
        fields["corrected_price"] = (SignedDecimalText, True)
        fields["refunded"] = (Literal[True], True)
    name = kind.label.title().replace("_", "")
    doc = _TRADE if kind is EventKind.TRADE else event.__doc__
    return struct_of(name, fields, doc, tag_field="event", tag=kind.label)


if not TYPE_CHECKING:
    _EVENTS = {kind: _event(kind) for kind in EventKind}
    AnyEvent = reduce(or_, _EVENTS.values())
    Trade = _EVENTS[EventKind.TRADE]
    PositionSettled = _EVENTS[EventKind.POSITION_SETTLED]
    TransferDone = _EVENTS[EventKind.TRANSFERRED]


class Omitted(Struct, kw_only=True, forbid_unknown_fields=True):
    """Where to `GET` what a long report leaves out: the trades and the ended orders of its moment, from the history."""

    trades: str
    ended_orders: str


class Report(Struct, kw_only=True, forbid_unknown_fields=True):
    """The result of a command.

    If `status` is `rejected`, `reason` says why. If it is `pending`, the command has not been executed yet: `next` is
    the path that returns the final report. `origin` and `origin_sequence` are null if the command was not valid and so
    was not submitted. With `duplicate`, the same command had already been executed; `order` is its order as it is now.
    The report of a `new_list` that was executed has `orders` in place of `order`. Every other report has `order`.
    A `warning` says why the command may not be what was meant, for example since nobody has used its account.
    With `omitted`, the command had more than 50,000 events. The report has the first of them, and those that close it.
    Only a copy of a stamped command can be `skipped`: it did nothing, and does not tell what became of the command.
    """

    status: Literal["accepted", "rejected", "pending", "skipped"]
    origin: Origin | None
    origin_sequence: OrderId | None
    log_index: Index | None
    timestamp: Time | UnsetType = UNSET
    order: Order | UnsetType | None = UNSET
    orders: list[Order] | UnsetType = UNSET
    events: list[AnyEvent]
    reason: ReportReasonWord | UnsetType = UNSET
    detail: str | UnsetType = UNSET
    field: str | UnsetType | None = UNSET
    duplicate: Literal[True] | UnsetType = UNSET
    next: str | UnsetType = UNSET
    omitted: Omitted | UnsetType = UNSET
    warning: str | UnsetType = UNSET


class Fill(Struct, kw_only=True, forbid_unknown_fields=True):
    """One side of a trade: what an order traded, as its owner sees it.

    `fee` is in `fee_asset`. If it is negative, the account got it. With `closes_order`, the order ended as `filled`.
    In a contract, `closed_quantity` is how much of the account's position the fill has closed.
    It is `corrected` if the operator has taken the trade back, and `refunded` if its question was refunded.
    """

    trade_id: OrderId
    log_index: Index
    timestamp: Time
    symbol: Symbol
    account: Account_
    order_id: OrderId
    client_order_id: ClientOrderId
    side: SideWord
    price: SignedDecimalText
    quantity: DecimalText
    liquidity: Literal["maker", "taker"]
    fee: SignedDecimalText | UnsetType = UNSET
    fee_asset: Asset_ | UnsetType = UNSET
    auction: Literal[True] | UnsetType = UNSET
    closes_order: Literal[True] | UnsetType = UNSET
    closed_quantity: DecimalText | UnsetType = UNSET
    corrected: Literal[True] | UnsetType = UNSET
    refunded: Literal[True] | UnsetType = UNSET


class LedgerLine(Struct, kw_only=True, forbid_unknown_fields=True):
    """An account got `amount` of an asset, or paid it if that is negative. Afterwards it had `balance`.

    `balance` is null if the history of the node lacks what is needed to know it. A `trade` and its `fee` have a
    `trade_id`, a `symbol` and the account's `order_id`. A fee that the account collects has no `order_id`. A
    `settlement` has the `symbol` of its contract. A `deposit`, a `withdraw` and a `transfer` have a `reference`, and a
    `transfer` has the `other_account`.

    A correction has the fields of what it corrects, and an `explanation`. A `dividend` has a `reference`, and the
    `dividend_asset` on which it was paid. A `payment` has a `reference` and an `explanation`. All three have an
    `adjustment_id`.
    """

    log_index: Index
    timestamp: Time
    account: Account_
    asset: Asset_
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
    trade_id: OrderId | UnsetType = UNSET
    symbol: Symbol | UnsetType = UNSET
    order_id: OrderId | UnsetType = UNSET
    reference: Reference | UnsetType = UNSET
    other_account: Account_ | UnsetType = UNSET
    adjustment_id: OrderId | UnsetType = UNSET
    explanation: str | UnsetType = UNSET
    dividend_asset: Asset_ | UnsetType = UNSET


class Candle(Struct, kw_only=True, forbid_unknown_fields=True):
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


class Candles(Struct, kw_only=True, forbid_unknown_fields=True):
    """Oldest first. With `known_from`, the first of them may lack trades from before that time."""

    symbol: Symbol
    interval: str
    log_index: Index
    known_from: Time | UnsetType = UNSET
    candles: list[Candle]
