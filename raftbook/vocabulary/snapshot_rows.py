"""The types of the rows in a snapshot. A snapshot is nested lists, and each value is checked as it is read.

The rows of records and orders take their fields from their declarations (records.py, events.py, commands.py). A row
gets a new field as a record does (layouts.py).

`Any` and `list[Any]` stand for lists that may be long. The engine reads their items one by one, so that other threads
can run (yielding.py).
"""

import re
from collections.abc import Iterable
from typing import (
    TYPE_CHECKING,
    Annotated,
    Any,
    Final,
    Literal,
    NamedTuple,
    TypeAlias,
    cast,
    get_args,
)

from msgspec import Meta, Struct, ValidationError, convert, defstruct, msgpack

from raftbook.vocabulary import fields
from raftbook.vocabulary.command_bytes import NOT_OF_ITS_LIST, belongs_to_list, decode_command
from raftbook.vocabulary.commands import FIRST_LEVELS, TAIL, NewList, NewOrder, ReplaceOrder
from raftbook.vocabulary.event_bytes import decode_plain, encode_plain
from raftbook.vocabulary.events import SET_BY_ENGINE, Indication, OrderState, Trade
from raftbook.vocabulary.fields import (
    Accounts,
    Added,
    Amount,
    Flag,
    Items,
    Text,
    Unit,
    Whole,
    added_in,
    hints_of,
    without_none,
)
from raftbook.vocabulary.layouts import fault_of_stored, layout_of, stored
from raftbook.vocabulary.records import (
    AccountLimits,
    AccountRecord,
    AdjustmentRecord,
    AssetRecord,
    Halt,
    HoldRecord,
    Instrument,
    KeyRecord,
    NodeRecord,
    Schedule,
    SessionRecord,
    Wording,
)
from raftbook.vocabulary.types import (
    ALL_ACCOUNTS,
    IDENTIFIER_PATTERN,
    MAX_DECIMALS,
    MAX_INTEGER,
    MOST_ACCOUNTS_OF_KEY,
    MOST_FEE,
    MOST_LIST_ORDERS,
    MOST_PERCENT,
    ListType,
    Number,
    Reason,
    TradingStatus,
    TransferType,
)

PlainValue = int | str | bytes | bool | None | list["PlainValue"]

Natural = Annotated[int, Meta(ge=0, le=MAX_INTEGER)]
Positive = Annotated[int, Meta(ge=1, le=MAX_INTEGER)]
_Decimals = Annotated[int, Meta(ge=0, le=MAX_DECIMALS)]
_MakerFee = Annotated[int, Meta(ge=-MOST_FEE, le=MOST_FEE)]
_TakerFee = Annotated[int, Meta(ge=0, le=MOST_FEE)]
_AnyAmount = Annotated[int, Meta(ge=-MAX_INTEGER, le=MAX_INTEGER)]
_DecimalNumber = tuple[_AnyAmount, _Decimals]
_OF_UNITS: Final = {
    Unit.PRICE: Natural,
    Unit.PERCENT: Annotated[int, Meta(ge=1, le=MOST_PERCENT)],
    Unit.FEE: _MakerFee,
    Unit.BOUND: _AnyAmount,
}
"""The type, with its valid range, that msgspec checks for a number of each unit.

Numbers of all other units must be positive, unless a row overrides that.
"""


def _matching(pattern: str) -> Meta:
    return Meta(pattern=rf"\A(?:{pattern})\Z")


def _checked(declared: Any, first_level: int = 0) -> Any:
    """Converts a field's declared type (fields.py) into the type with which msgspec checks it.

    A field that was added at or before `first_level` counts as one that the row has always had.
    """
    hint, is_optional = without_none(declared)
    kind = getattr(hint, "__metadata__", (None,))[0]
    if isinstance(kind, Text):
        hint = Annotated[str, _matching(kind.pattern.pattern)]
    elif isinstance(kind, Whole):
        hint = Annotated[int, Meta(ge=kind.lowest, le=kind.highest)]
    elif isinstance(kind, Unit):
        hint = _OF_UNITS.get(kind, Positive)
    elif isinstance(kind, Amount):
        hint = _DecimalNumber  # A refused order may have any number.
    elif isinstance(kind, Flag):
        hint = Literal[True]  # A field declared with `Flag()` stores False as None, so only True can occur.
    elif isinstance(kind, Items):
        hint = kind.checked
    elif isinstance(kind, Accounts):
        account = Annotated[str, _matching(rf"{IDENTIFIER_PATTERN.pattern}|\{ALL_ACCOUNTS}")]
        hint = Annotated[tuple[account, ...], Meta(max_length=MOST_ACCOUNTS_OF_KEY)]
    elif kind is not None:
        hint = get_args(hint)[0]
    if (added := added_in(declared)) is not None and added.level > first_level:
        hint = Annotated[hint, added]
    return hint | None if is_optional else hint


def _fields(record: type, first_level: int = 0, /, **others: Any) -> dict[str, Any]:
    """Returns the checked type of each field, by name. `others` overrides fields or appends new ones."""
    hints = hints_of(record)
    return {name: _checked(hint, first_level) for name, hint in hints.items()} | others


def _tuple_row(record: type, first_level: int = 0, /, **others: Any) -> Any:
    """Builds the row type for a record. New fields from `others` come before the fields that have `Added`."""
    types = sorted(_fields(record, first_level, **others).items(), key=lambda field: added_in(field[1]) is not None)
    later = [name for name, hint in types if added_in(hint) is not None]
    make: Any = NamedTuple
    row = make(record.__name__, types)
    row._field_defaults = dict.fromkeys(later)
    row.__new__.__defaults__ = (None,) * len(later)
    return row


if TYPE_CHECKING:
    _Account: TypeAlias = str
    _Asset: TypeAlias = str
    _Symbol: TypeAlias = str
    _Reference: TypeAlias = str
    _Invitation: TypeAlias = str
    _ClientListId: TypeAlias = str
    ListedRow: TypeAlias = NewOrder
    InstrumentRow: TypeAlias = Instrument
    IndicationRow: TypeAlias = Indication
    KeyRow: TypeAlias = KeyRecord
    NodeRow: TypeAlias = NodeRecord
    AccountRow: TypeAlias = AccountRecord
    _SessionFields: TypeAlias = SessionRecord
    _Name: TypeAlias = str
    ScheduleRow: TypeAlias = Schedule
    HaltRow: TypeAlias = Halt
    _AccountLimitsRow: TypeAlias = AccountLimits
    AssetRow: TypeAlias = Any
    AdjustmentRow: TypeAlias = AdjustmentRecord
else:
    _Account, _Asset, _Symbol = map(_checked, (fields.Account, fields.Asset, fields.Symbol))
    _Reference, _Invitation = map(_checked, (fields.Reference, fields.Invitation))
    _ClientListId = _checked(fields.ClientListId)
    # A refused list's orders always store all fields that existed when lists were introduced.
    ListedRow = _tuple_row(NewOrder, FIRST_LEVELS[NewList])
    InstrumentRow = _tuple_row(Instrument, taker_fee=Annotated[_TakerFee, Added(3)] | None)
    IndicationRow = _tuple_row(Indication, quantity=Natural, imbalance_quantity=Natural)
    KeyRow, NodeRow, AccountRow = map(_tuple_row, (KeyRecord, NodeRecord, AccountRecord))
    ScheduleRow, HaltRow, _AccountLimitsRow = map(_tuple_row, (Schedule, Halt, AccountLimits))
    AssetRow = _tuple_row(AssetRecord, came_in=_AnyAmount)
    AdjustmentRow = _tuple_row(
        AdjustmentRecord, **dict.fromkeys(("price", "quantity", "former_price", "amount"), _DecimalNumber | None)
    )
    _SessionFields, _Name = _tuple_row(SessionRecord), _checked(fields.ClientOrderId)


class _Row(Struct, array_like=True, forbid_unknown_fields=True, gc=False):
    """A list with a value for each field."""


class TermsRow(_Row):
    """The terms of an order, as its owner entered them. `spend` is in units of the quote asset.

    An order with `proceeds` has no quantity, and an exit may have none. The last two fields are as in `Terms`.
    """

    price: Natural | None
    quantity: Positive | None
    stop_price: Positive | None
    display_quantity: Positive | None
    expire_time: Natural | None
    spend: Annotated[Positive, Added(3)] | None = None
    lowered_from: Annotated[Positive, Added(9)] | None = None
    replaces: Annotated[bytes, Meta(min_length=1), Added(9)] | None = None


def _order_fields(name: str, types: dict[str, Any], *optional: str) -> Any:
    """Builds a row type with these fields. It ends with the `optional` ones and the tail, which may be missing."""
    last = [*optional, *(field.name for field in TAIL)]
    first = [(field, hint) for field, hint in types.items() if field not in last]
    return defstruct(name, [*first, *((field, types[field], None) for field in last)], bases=(_Row,))


_OF_ORDER: Final = _fields(
    OrderState,
    **dict.fromkeys(("order_id", "filled_quantity", "leaves_quantity", "notional", "visible_quantity"), Natural),
    symbol=str,
    entered=TermsRow | None,
    maker_fee=Annotated[_MakerFee, Added(3)] | None,
    taker_fee=Annotated[_TakerFee, Added(3)] | None,
)
_OrderFields: Any = _order_fields(
    "OrderFields",
    {"hidden_quantity" if name == "visible_quantity" else name: hint for name, hint in _OF_ORDER.items()},
    "maker_fee",
    "taker_fee",
    *SET_BY_ENGINE,
)


class OrderRow(_OrderFields):  # type: ignore[misc]
    """An order: an OrderState with `hidden_quantity` in place of `visible_quantity`, and three more fields.

    `entered` has its original terms, if they have changed. The two fees are set for a live order backed by money.
    """


_OF_REFUSED: Final = (
    dict.fromkeys(("client_order_id", "account", "symbol", "side", "order_type", "time_in_force", "post_only"))
    | {name: hint for name, hint in _fields(NewOrder).items() if name != "not_after"}
    | {"not_after": Natural, "reason": Reason, "detail": str | None}
    | {"spend": Annotated[_DecimalNumber, Added(3)] | None}
)
_RefusedFields: Any = _order_fields("RefusedFields", _OF_REFUSED, "spend")


class RefusedOrderRow(_RefusedFields):  # type: ignore[misc]
    """A refused new order: its fields, and the answer. `not_after` is the log time until which it is remembered."""

    def content(self) -> NewOrder:
        """The fields of the order, without `not_after`."""
        return _new_order([getattr(self, name) for name in NewOrder._fields])


def _new_order(values: Iterable[Any]) -> NewOrder:
    return NewOrder._make([Number(*v) if isinstance(v, tuple) else v for v in values])._replace(not_after=None)


class RefusedListRow(_Row):
    """A refused list, and the answer. Its first field is an array, which distinguishes it from a refused order."""

    orders: Annotated[list[ListedRow], Meta(min_length=1, max_length=MOST_LIST_ORDERS)]
    client_list_id: _ClientListId
    list_type: ListType
    detail: str | None
    reason: Reason
    not_after: Natural

    def content(self) -> NewList:
        """Returns the list without `not_after`. Raises ValueError if the orders do not belong to one list."""
        if not all(belongs_to_list(order, self.orders[0].symbol, self.orders[0].account) for order in self.orders):
            raise ValueError(f"snapshot: refused list {self.client_list_id}: {NOT_OF_ITS_LIST}")
        orders = tuple(map(_new_order, self.orders))
        return NewList(orders[0].symbol, orders[0].account, self.client_list_id, self.list_type, orders)


class RefusedReplaceRow(_Row):
    """A refused replace, and the answer. Its first field is bytes: the command without `not_after`, as in the log."""

    command: bytes
    detail: str | None
    reason: Reason
    not_after: Natural

    def content(self) -> ReplaceOrder:
        command = decode_command(self.command)
        if not isinstance(command, ReplaceOrder) or command.replace_id is None:
            raise ValueError("snapshot: a refused replace is no replace with an id")
        return command


class PositionRow(NamedTuple):
    """An account's position in a contract (bought minus sold), and the amount that it has paid."""

    account: _Account
    quantity: _AnyAmount
    paid: _AnyAmount


class VenueRow(NamedTuple):
    """The schedule of a book, and its contract. `volatile_since` is the log time at which its volatility auction began.

    `positions` has a PositionRow for each account that has traded and was not paid yet, in the order of their first
    trades. While a settled contract has unpaid positions, `turn` is its place in the payout queue.

    `unfinished` is what feature level 5 has left to do (engine/trading/level5.py). While a settlement can be
    corrected, `correctable` has the deadline in log time, and the positions that were not zero. An ended book is not
    archived before the log time `kept_until`. A ruled-out answer has `profits` while its question is open.
    """

    schedule: ScheduleRow | None
    volatile_since: Natural | None
    settlement_price: Natural | None
    turn: Natural | None
    positions: list[Any]
    halt: Annotated[HaltRow, Added(5)] | None = None
    unfinished: Annotated[tuple[bool, list[tuple[Positive, Reason]]], Added(5)] | None = None
    correctable: Annotated[tuple[Natural, list[tuple[_Account, _AnyAmount]]], Added(6)] | None = None
    is_ruled_out: Annotated[bool, Added(6)] | None = None
    kept_until: Annotated[Positive, Added(7)] | None = None
    profits: Annotated[list[tuple[_Account, _AnyAmount]], Added(8)] | None = None


class BookRow(_Row):
    """A book. `bids` and `asks` list the orders by priority, those without a price first. `stops` lists the stops that
    were not triggered, in the order in which they arrived.

    `venue` is left out if it is empty, and the three fields before it if they are empty too.

    `inactive` has the exits that have not started, by order id.
    `due_lists` has the ids of the lists whose entries are filled, in that sequence. `best_prices` has the order id and
    the best last trade of each stop that trails, in the order of `stops`. `first_trade_ids` has the trade from which
    each of them trails. `standing` are the bytes of engine/book/standing_trades.py. `lists` has the id of each live
    list that follows the rules of level 9, in ascending order, and whether its pair has traded.
    """

    instrument: InstrumentRow
    status: TradingStatus
    sequence: Positive
    forgotten_net_quantity: Natural
    last_price: Natural | None
    indication: IndicationRow
    bids: Any
    asks: Any
    stops: Any
    inactive: Annotated[Any, Added(4)] = None
    due_lists: Annotated[list[Positive], Added(4)] | None = None
    best_prices: Annotated[list[tuple[Positive, Natural]], Added(4)] | None = None
    venue: Annotated[VenueRow, Added(4)] | None = None
    standing: Annotated[bytes, Added(7)] | None = None
    first_trade_ids: Annotated[list[Natural], Added(7)] | None = None
    has_broken_trades: Annotated[bool, Added(7)] | None = None
    are_stops_paused: Annotated[bool, Added(7)] | None = None
    lists: Annotated[list[tuple[Positive, bool]], Added(9)] | None = None


class ArchivedRow(_Row):
    """An archived instrument. The exchange and its snapshots keep this row as MessagePack.

    `place` counts the instruments that were added before it. `own_fees` has accounts with their maker and taker fee,
    sorted. Only a contract that was settled after it was archived has a `correctable_until`. A market between two
    assets has `priced_trades`: the id, price and quantity of the trades that give it its value.
    """

    place: Natural
    instrument: Instrument
    sequence: Positive
    last_price: Natural | None
    schedule: Schedule | None
    own_fees: list[tuple[_Account, _MakerFee, _TakerFee]]
    settlement_price: Natural | None
    is_ruled_out: bool
    correctable_until: Natural | None
    priced_trades: list[tuple[Positive, Positive, Positive]]
    standing: bytes
    has_broken_trades: bool


decode_archived: Final = msgpack.Decoder(ArchivedRow).decode
"""Decodes an ArchivedRow, or raises ValueError. For the instrument and the schedule, it checks types but not ranges."""


class BalanceRow(NamedTuple):
    """An account's balance, in units. The held amount is not stored: it follows from orders and holds."""

    account: _Account
    asset: _Asset
    balance: _AnyAmount
    credit_limit: Natural


class OwnFeesRow(NamedTuple):
    """The fees of one account in an instrument."""

    symbol: _Symbol
    account: _Account
    maker_fee: _MakerFee
    taker_fee: _TakerFee


class IdempotencyRecord(NamedTuple):
    """A reference that was answered at log time `time` (ns). If its command was refused, it has a reason.

    A deposit, withdrawal or transfer has its terms in the fields up to `to_account`, with the amount in lowest terms.
    A list or a hold has only their digest, `terms`. A hold gets its row when it ends.
    """

    account: _Account
    reference: _Reference
    op: TransferType | None
    asset: _Asset | None
    amount: _DecimalNumber | None
    to_account: _Account | None
    time: Natural
    reason: Reason | None = None
    detail: str | None = None
    log_index: Annotated[Natural, Added(9)] | None = None
    terms: Annotated[Natural, Added(9)] | None = None
    hold: Annotated[HoldRecord, Added(9)] | None = None

    def is_copy_of(self, other: IdempotencyRecord) -> bool:
        return self[:6] == other[:6] and self.terms == other.terms


class LedgerRow(NamedTuple):
    """What level 9 adds to the money.

    References from before that level count as made at `raised_index`. `forgotten` has the log index and the time of
    the newest reference that was forgotten. `waived_index` is that of the last `waive_references`. `used_assets` have
    had a transfer or a hold. `refusals` has each refused IdempotencyRecord, oldest first. `holds` has each open
    HoldRecord, sorted by account, and then oldest first.
    """

    raised_index: Natural
    forgotten: tuple[Natural, Natural]
    waived_index: Natural
    used_assets: list[_Asset]
    refusals: Any
    holds: Any


class MoneyRow(_Row):
    """The assets, balances, fees, account records and transfers.

    A snapshot has this row only if one of the lists is not empty, or a field follows.

    `assets` are in the order in which they were added, each with `came_in`: its deposits minus its withdrawals.
    `balances` has a BalanceRow for each non-zero balance, sorted by account and asset. `own_fees` are sorted by symbol
    and account. `accounts` lists those that are blocked or have a `cancel_at`, by account. `transfers` has each
    IdempotencyRecord, sorted by account, then the oldest first. From feature level 4 on, they are in the order in which
    they are forgotten.
    """

    assets: list[AssetRow]
    balances: Any
    own_fees: list[OwnFeesRow]
    accounts: list[AccountRow]
    transfers: Any
    ledger: Annotated[LedgerRow, Added(9)] | None = None


class SessionRow(_Row):
    """A session. `reports` has the bytes of each SessionReport that it keeps, the oldest first.

    `spans` has the outgoing number of a report, its number in the outbox, and how many reports had consecutive numbers
    from there. Numbers below `lost_below` cannot be sent again. `current` has the id and the current name of each order
    that it remembers, by order id. `retired` has the report until which it remembers a name, the name, and the id of
    its order, the earliest first. `most_numbered` limits a mark for reports from level 5 on.
    """

    record: _SessionFields
    reports: list[bytes]
    spans: list[tuple[Positive, Positive, Positive]]
    lost_below: Positive
    current: list[tuple[Positive, _Name]]
    retired: list[tuple[Positive, _Name, Positive]]
    most_numbered: Annotated[Positive, Added(5)] | None = None


class LimitsRow(_Row):
    """The limits that were set: the venue's first, then the accounts' by name. It is left out if there are none.

    `used_until` has, by account, the log time at which its allowance is full again, if that is in the future.
    """

    limits: list[_AccountLimitsRow]
    used_until: list[tuple[_Account, Positive]]


WordingRow: Final = _tuple_row(Wording)


_Sender = Annotated[int, Meta(ge=-MAX_INTEGER - 1, le=MAX_INTEGER)]
_Int31 = Annotated[int, Meta(ge=0, lt=2**31)]


class ExchangeRow(_Row):
    """The whole exchange in a snapshot. The fields from `old_invitations` on are left out while they are empty.

    | field             | holds                                                                                      |
    |-------------------|--------------------------------------------------------------------------------------------|
    | `watermarks`      | [origin, its last executed sequence], sorted by origin                                     |
    | `books`           | the books that are not in `archive`, in the order in which they were added                 |
    | `closed_orders`   | [account, its orders in the order in which they closed], sorted by account                 |
    | `refused_orders`  | the refused orders, sorted by account, and then oldest first                               |
    | `api_keys`        | the limit on the number of keys, and the keys in the order of their creation               |
    | `nodes`           | the nodes, in the order in which their ids were first added                                |
    | `old_invitations` | [invitation of a forgotten node, the log time when that node was dropped], oldest first    |
    | `sessions`        | the last session id, and a SessionRow for each session, sorted by id                       |
    | `adjustments`     | an AdjustmentRow for each adjustment, sorted by id                                         |
    | `archive`         | the bytes of an ArchivedRow for each archived book, in the order of listing                |
    | `previous_trades` | [id of a busted trade, id and price of the trade before it]                                |
    | `wordings`        | a WordingRow for each question that has a Wording                                          |
    | `senders`         | [sender, its last stamp number, the stamps' `until` in minutes], sorted by sender          |
    | `closed_table`    | when each of the first closed orders left the queue, and their accounts (closed_orders.py) |

    From feature level 5 on, a closed order is stored as the bytes of its OrderState, unless its original terms are
    kept. Once there has been a session, `sessions` and `old_invitations` stay even if they are empty.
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
    api_keys: Annotated[tuple[Positive, list[KeyRow]], Added(1)] | None = None
    nodes: Annotated[list[NodeRow], Added(2)] | None = None
    money: Annotated[MoneyRow, Added(3)] | None = None
    old_invitations: Annotated[list[tuple[_Invitation, Natural]], Added(4)] | None = None
    sessions: Annotated[tuple[Positive, list[Any]], Added(4)] | None = None
    account_limits: Annotated[LimitsRow, Added(6)] | None = None
    adjustments: Annotated[list[Any], Added(6)] | None = None
    archive: Annotated[list[Any], Added(7)] | None = None
    previous_trades: Annotated[list[tuple[Positive, Positive, Natural]], Added(7)] | None = None
    wordings: Annotated[list[Any], Added(7)] | None = None
    senders: Annotated[list[tuple[_Sender, _Int31, _Int31]], Added(8)] | None = None
    closed_table: Annotated[tuple[list[Natural], list[str]], Added(9)] | None = None


class TradesRow(_Row):
    """The recent trades of a symbol, the oldest first."""

    symbol: str
    trades: list[Trade]


def read_row[T](kind: type[T], data: object, level: int) -> T:
    """Reads a row of a snapshot of this feature level. Raises ValueError, which names the field that is wrong."""
    try:
        row = convert(data, kind)
    except ValidationError as error:
        place = re.search(r"\$\[(\d+)\]", str(error))
        field = f"{layout_of(cast('type', kind)).names[int(place[1])]}: " if place else ""
        raise ValueError(f"snapshot: {field}{error}") from error
    if (fault := fault_of_stored(row, data, level)) is not None:
        raise ValueError(f"snapshot: {fault}")
    return row


_HoldRow: Final = _tuple_row(HoldRecord, amount=tuple[Positive, _Decimals])


def read_hold(data: object, level: int) -> HoldRecord:
    """Reads a hold, and checks its fields. Raises ValueError."""
    read_row(_HoldRow, data, level)
    return convert(data, HoldRecord)


def write_row(kind: type, values: list[PlainValue], level: int) -> list[PlainValue]:
    """Returns these values as a row, shortened for a snapshot of this feature level."""
    layout = layout_of(kind)
    assert len(values) == len(layout.names), f"give a value for each field of {layout.name}"
    return layout.shortened(values, level)


def plain(value: object, level: int) -> Any:
    """Converts a record or a row, or a list of them, to plain values for a snapshot of this feature level."""
    return decode_plain(encode_plain(stored(value, level)))
