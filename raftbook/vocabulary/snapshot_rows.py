"""What a snapshot of the exchange holds, as types. A snapshot is nested lists, and each value is checked as it is read.

`Any` and `list[Any]` stand for lists that may be long. The engine reads their items one by one, so that other threads
get their turn (turns.py).
"""

from __future__ import annotations

import re
from typing import Annotated, Any, NamedTuple, TypeVar

from msgspec import UNSET, Meta, Struct, UnsetType, ValidationError, convert

from raftbook.vocabulary.commands import NewOrder
from raftbook.vocabulary.event_bytes import decode_plain, encode_plain, without_unset
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import (
    ADDRESS_PATTERN,
    ALL_ACCOUNTS,
    CLIENT_ORDER_ID_PATTERN,
    IDENTIFIER_PATTERN,
    INVITATION_PATTERN,
    KEY_ID_PATTERN,
    KEY_NAME_PATTERN,
    MAX_DECIMALS,
    MAX_INTEGER,
    MOST_ACCOUNTS_OF_KEY,
    MOST_FEE,
    MOST_PERCENT,
    NODE_ID_PATTERN,
    PUBLIC_KEY_PATTERN,
    SYMBOL_PATTERN,
    AccountStatus,
    Number,
    OrderStatus,
    OrderType,
    Reason,
    Role,
    SelfTradePrevention,
    Side,
    TimeInForce,
    TradingStatus,
    TransferType,
)

PlainValue = int | str | bool | None | list["PlainValue"]


def _matching(pattern: re.Pattern[str]) -> Meta:
    return Meta(pattern=rf"\A(?:{pattern.pattern})\Z")


Natural = Annotated[int, Meta(ge=0, le=MAX_INTEGER)]
Positive = Annotated[int, Meta(ge=1, le=MAX_INTEGER)]
_Decimals = Annotated[int, Meta(ge=0, le=MAX_DECIMALS)]
_Percent = Annotated[int, Meta(ge=1, le=MOST_PERCENT)]
_MakerFee = Annotated[int, Meta(ge=-MOST_FEE, le=MOST_FEE)]
_TakerFee = Annotated[int, Meta(ge=0, le=MOST_FEE)]
_AnyAmount = Annotated[int, Meta(ge=-MAX_INTEGER, le=MAX_INTEGER)]
_DecimalNumber = tuple[Annotated[int, Meta(ge=-MAX_INTEGER, le=MAX_INTEGER)], _Decimals]
_Identifier = Annotated[str, _matching(IDENTIFIER_PATTERN)]
_ClientOrderId = Annotated[str, _matching(CLIENT_ORDER_ID_PATTERN)]
_Symbol = Annotated[str, _matching(SYMBOL_PATTERN)]


class InstrumentRow(NamedTuple):
    """The fields of an Instrument. Those with a default are missing if none of them is set."""

    symbol: _Symbol
    price_decimals: _Decimals
    quantity_decimals: _Decimals
    tick_size: Positive
    lot_size: Positive
    min_quantity: Positive | None
    max_quantity: Positive | None
    min_notional: Positive | None
    price_band: _Percent | None
    market_protection: _Percent | None
    max_open_orders: Positive | None
    self_trade_prevention: SelfTradePrevention
    base_asset: _Symbol | None = None
    quote_asset: _Symbol | None = None
    maker_fee: _MakerFee | None = None
    taker_fee: _TakerFee | None = None
    fee_account: _Identifier | None = None
    max_notional: Positive | None = None


class IndicationRow(NamedTuple):
    """The fields of an Indication."""

    price: Positive | None
    quantity: Natural
    imbalance_quantity: Natural
    imbalance_side: Side | None


class KeyRow(NamedTuple):
    """The fields of a KeyRecord."""

    key_id: Annotated[str, _matching(KEY_ID_PATTERN)]
    name: Annotated[str, _matching(KEY_NAME_PATTERN)]
    role: Role
    accounts: Annotated[
        tuple[Annotated[str, Meta(pattern=rf"\A(?:{IDENTIFIER_PATTERN.pattern}|\{ALL_ACCOUNTS})\Z")], ...],
        Meta(max_length=MOST_ACCOUNTS_OF_KEY),
    ]
    public_key: Annotated[str, _matching(PUBLIC_KEY_PATTERN)]
    created_at: Natural
    revoked_at: Natural | None


class NodeRow(NamedTuple):
    """The fields of a NodeRecord."""

    node_id: Annotated[str, _matching(NODE_ID_PATTERN)]
    peer_address: Annotated[str, _matching(ADDRESS_PATTERN)]
    api_address: Annotated[str, _matching(ADDRESS_PATTERN)]
    is_voter: bool
    added_at: Natural
    removed_at: Natural | None
    invitation: Annotated[str, _matching(INVITATION_PATTERN)] | None


class _Row(Struct, array_like=True, forbid_unknown_fields=True, gc=False):
    """A list with a value for each field."""


class TermsRow(_Row):
    """The terms of an order, as its owner entered them. `spend` is in units of the quote asset."""

    price: Positive | None
    quantity: Positive
    stop_price: Positive | None
    display_quantity: Positive | None
    expire_time: Natural | None
    spend: Positive | UnsetType = UNSET


class OrderRow(_Row):
    """An order. `entered` are its first terms, once they have changed.

    While it is live, an order that is backed by money has its fees.
    """

    order_id: Natural
    client_order_id: _ClientOrderId
    account: _Identifier
    symbol: str
    side: Annotated[int, Meta(ge=1, le=len(Side))]
    order_type: Annotated[int, Meta(ge=1, le=len(OrderType))]
    time_in_force: Annotated[int, Meta(ge=1, le=len(TimeInForce))]
    post_only: bool
    price: Positive | None
    quantity: Positive
    filled_quantity: Natural
    leaves_quantity: Natural
    notional: Natural
    status: Annotated[int, Meta(ge=1, le=len(OrderStatus))]
    stop_price: Positive | None
    display_quantity: Positive | None
    hidden_quantity: Natural
    expire_time: Natural | None
    self_trade_prevention: Annotated[int, Meta(ge=1, le=len(SelfTradePrevention))]
    entered: TermsRow | None
    maker_fee: _MakerFee | UnsetType = UNSET
    taker_fee: _TakerFee | UnsetType = UNSET


class RefusedOrderRow(_Row):
    """A refused new order: its fields, and the answer. `not_after` is the log time until which it is remembered."""

    client_order_id: _ClientOrderId
    account: _Identifier
    symbol: _Symbol
    side: Side
    order_type: OrderType
    time_in_force: TimeInForce
    post_only: bool
    price: _DecimalNumber | None
    quantity: _DecimalNumber
    stop_price: _DecimalNumber | None
    display_quantity: _DecimalNumber | None
    expire_time: Natural | None
    self_trade_prevention: SelfTradePrevention | None
    not_after: Natural
    reason: Reason
    detail: str | None
    spend: _DecimalNumber | UnsetType = UNSET

    def content(self) -> NewOrder:
        """The fields of the order, without `not_after`."""
        fields = {name: value for name in NewOrder._fields if (value := getattr(self, name)) is not UNSET}
        numbers = {name: Number(*value) for name, value in fields.items() if isinstance(value, tuple)}
        return NewOrder(**fields | numbers | {"not_after": None})


class BookRow(_Row):
    """A book. `bids` and `asks` list the orders by priority, those without a price first. `stops` lists the stops that
    were not triggered, in the order in which they arrived.
    """

    instrument: InstrumentRow
    status: TradingStatus
    sequence: Positive
    forgotten_net_quantity: Natural
    last_price: Positive | None
    indication: IndicationRow
    bids: Any
    asks: Any
    stops: Any


class AssetRow(NamedTuple):
    """The fields of an AssetRecord, and the deposits minus the withdrawals, in units of the asset."""

    asset: _Symbol
    decimals: _Decimals
    came_in: _AnyAmount


class BalanceRow(NamedTuple):
    """What an account has of an asset, in units of the asset. What it holds follows from its orders."""

    account: _Identifier
    asset: _Symbol
    balance: _AnyAmount
    credit_limit: Natural


class OwnFeesRow(NamedTuple):
    """The fees of one account in an instrument."""

    symbol: _Symbol
    account: _Identifier
    maker_fee: _MakerFee
    taker_fee: _TakerFee


class AccountRow(NamedTuple):
    """The fields of an AccountRecord."""

    account: _Identifier
    status: AccountStatus
    cancel_at: Natural | None


class AnsweredTransfer(NamedTuple):
    """A deposit, withdrawal or transfer that was answered at log time `time` (ns). If it was refused, it has a reason.

    Copies have the same fields up to `to_account`. The amount is in lowest terms.
    """

    account: _Identifier
    reference: _ClientOrderId
    op: TransferType
    asset: _Symbol
    amount: _DecimalNumber
    to_account: _Identifier | None
    time: Natural
    reason: Reason | None = None
    detail: str | None = None

    def is_copy_of(self, other: AnsweredTransfer) -> bool:
        return self[:6] == other[:6]


class MoneyRow(_Row):
    """What accounts have and may do. A snapshot has it only if one of the lists is not empty, or a field follows.

    `assets` are in the order in which they were added. `balances` has a BalanceRow for what is not zero, sorted by
    account and asset. `own_fees` are sorted by symbol and account. `accounts` lists those that are blocked or have a
    `cancel_at`, by account. `transfers` has each AnsweredTransfer, sorted by account, then the oldest first. From
    feature level 4 on, they are in the order in which they are forgotten.
    """

    assets: list[AssetRow]
    balances: list[Any]
    own_fees: list[OwnFeesRow]
    accounts: list[AccountRow]
    transfers: list[Any]


class ExchangeRow(_Row):
    """The exchange. `watermarks` are sorted by origin, and books are in the order in which they were added.

    `closed_orders` has [account, orders in the order in which they closed], sorted by account. `refused_orders` are
    sorted by account, then the oldest first. `api_keys` is the highest number of keys, and the keys by creation.
    `nodes` are in the order in which their ids were first added. `old_invitations` has those whose nodes are no longer
    known, each with the log time since when, the oldest first. It is left out if there are none.
    """

    version: int
    log_index: Natural
    time: Natural
    last_order_id: Natural
    last_trade_id: Natural
    closed_orders_kept: Positive
    watermarks: list[tuple[str, Positive]]
    books: list[BookRow]
    closed_orders: list[tuple[str, Any]]
    refused_orders: list[Any]
    api_keys: tuple[Positive, list[KeyRow]] | UnsetType = UNSET
    nodes: list[NodeRow] | UnsetType = UNSET
    money: MoneyRow | UnsetType = UNSET
    old_invitations: list[tuple[Annotated[str, _matching(INVITATION_PATTERN)], Natural]] | UnsetType = UNSET


class TradesRow(_Row):
    """The recent trades of a symbol, the oldest first."""

    symbol: str
    trades: list[Trade]


_T = TypeVar("_T")


def read_row(kind: type[_T], data: object) -> _T:
    """Raises ValueError, which names the field that is wrong."""
    try:
        return convert(data, kind)
    except ValidationError as error:
        place = re.search(r"\$\[(\d+)\]", str(error))
        field = f"{[*kind.__annotations__][int(place[1])]}: " if place else ""
        raise ValueError(f"snapshot: {field}{error}") from error


def write_row(kind: type[Struct], values: list[PlainValue]) -> list[PlainValue]:
    """A row of these values. It ends before fields that have a default and are None."""
    return without_unset(values, len(kind.__struct_fields__) - len(kind.__struct_defaults__))


def plain(value: object) -> Any:
    """A record, or a list of records, as lists of plain values."""
    return decode_plain(encode_plain(without_unset(value, 0) if isinstance(value, Instrument) else value))
