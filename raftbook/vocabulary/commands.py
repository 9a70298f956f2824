"""Commands: what a client asks for, as the log carries it.

Each command is a NamedTuple of plain values. command_bytes.py writes them in their order. `not_after` (log time in
nanoseconds) is the last moment at which the command may be executed. Later it is rejected with `submission_expired`.
None means that it never expires.

Decoding checks the types and ranges of all fields (command_bytes.py for the log, json_format for JSON). Bytes that are
not a command become a `Malformed`. The engine checks what needs its state: whether the symbol exists, and whether the
price is on its tick.
"""

from __future__ import annotations

import re
from typing import Annotated, Final, NamedTuple

from raftbook.vocabulary.fields import (
    ANY_NUMBER,
    Account,
    Address,
    Amount,
    Asset,
    ClientOrderId,
    Count,
    Decimals,
    Invitation,
    KeyAccounts,
    KeyId,
    KeyName,
    NodeId,
    OrderId,
    PublicKey,
    Reference,
    StatusAfterAuction,
    Symbol,
    Time,
    Timeout,
)
from raftbook.vocabulary.types import (
    NEWEST_LEVEL,
    AccountStatus,
    EventKind,
    Number,
    OrderType,
    Role,
    SelfTradePrevention,
    Side,
    TimeInForce,
    TradingStatus,
)

_MAKER_FEE: Final = Amount(
    "In percent of what a trade costs. Default: 0. The maker gets a negative fee.",
    "0.05",
    lowest=ANY_NUMBER,
    unit="percent as a decimal number",
)
_TAKER_FEE: Final = Amount(
    "In percent of what a trade costs. Default: 0.", "0.1", lowest=0, unit="percent as a decimal number"
)
_PRICE_BAND: Final = Amount(
    "How far an order's price may be from the last trade, in percent. A trade outside the band starts an auction.",
    "5",
    unit="percent as a decimal number",
)
_MARKET_PROTECTION: Final = Amount(
    "How far from the best price a market order may trade, in percent.", "2.5", unit="percent as a decimal number"
)


class NewOrder(NamedTuple):
    """Without `self_trade_prevention`, the instrument's mode applies.

    A market order to buy may have `spend` instead of a quantity. In the log, its `quantity` is then [0, 0].
    """

    symbol: Symbol
    account: Account
    client_order_id: ClientOrderId
    side: Side
    order_type: OrderType
    time_in_force: TimeInForce
    price: Annotated[Number, Amount("The limit price, a multiple of the tick size.", "100.25")] | None
    quantity: Annotated[Number, Amount("The quantity, a multiple of the lot size.", "5")]
    post_only: bool = False
    not_after: Time | None = None
    stop_price: Annotated[Number, Amount("A trade at or through this price triggers the stop.", "99.50")] | None = None
    display_quantity: (
        Annotated[Number, Amount("For an iceberg order: how much of it the book shows at a time.", "1")] | None
    ) = None
    expire_time: Time | None = None
    self_trade_prevention: SelfTradePrevention | None = None
    spend: Annotated[Number, Amount("Instead of a quantity: how much to buy for, with the fee.", "100.00")] | None = (
        None
    )


class CancelOrder(NamedTuple):
    """Names the order by exactly one of `order_id` and `client_order_id`."""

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
    """Names the order by exactly one of `order_id` and `client_order_id`. A field that is missing stays as it is."""

    account: Account
    order_id: OrderId | None
    client_order_id: ClientOrderId | None
    price: Annotated[Number, Amount("The limit price, a multiple of the tick size.", "100.25")] | None
    quantity: Annotated[Number, Amount("The new quantity, with what has traded. 0 cancels it.", "5", lowest=0)] | None
    not_after: Time | None = None
    stop_price: Annotated[Number, Amount("A trade at or through this price triggers the stop.", "99.50")] | None = None
    display_quantity: (
        Annotated[Number, Amount("The new displayed quantity. 0 shows the whole order.", "1", lowest=0)] | None
    ) = None
    expire_time: Time | None = None


class AddInstrument(NamedTuple):
    """The limits are optional. `price_band` and `market_protection` are in percent.

    With `base_asset` and `quote_asset`, orders are backed by money. An instrument that has no assets yet can be given
    them while it is closed and has no open orders.
    """

    symbol: Symbol
    price_decimals: Decimals
    quantity_decimals: Decimals
    tick_size: Annotated[Number, Amount("The smallest step. Default: one unit of the last decimal place.", "0.01")]
    lot_size: Annotated[Number, Amount("The smallest step. Default: one unit of the last decimal place.", "1")]
    not_after: Time | None = None
    min_quantity: Annotated[Number, Amount("The smallest quantity of an order.", "1")] | None = None
    max_quantity: Annotated[Number, Amount("The largest quantity of an order.", "10000")] | None = None
    min_notional: Annotated[Number, Amount("The smallest price times quantity.", "10")] | None = None
    price_band: Annotated[Number, _PRICE_BAND] | None = None
    market_protection: Annotated[Number, _MARKET_PROTECTION] | None = None
    max_open_orders: Count | None = None
    self_trade_prevention: SelfTradePrevention | None = None
    base_asset: Asset | None = None
    quote_asset: Asset | None = None
    maker_fee: Annotated[Number, _MAKER_FEE] | None = None
    taker_fee: Annotated[Number, _TAKER_FEE] | None = None
    fee_account: Account | None = None
    max_notional: Annotated[Number, Amount("The largest price times quantity.", "100000")] | None = None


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
    """Only lets time pass: orders expire. A linearizable read waits for one."""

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
    """Adds a node to the cluster. For a node that belongs to it already, this changes the addresses.

    With `is_voter`, the node gets a vote as soon as it has caught up. Without, a new node is an observer. An
    `invitation` adds one node, which must be a new one.
    """

    node_id: NodeId
    peer_address: Address
    api_address: Address
    is_voter: bool = False
    invitation: Invitation | None = None
    not_after: Time | None = None


class PromoteNode(NamedTuple):
    """Gives an observer a vote, as soon as it has caught up."""

    node_id: NodeId
    not_after: Time | None = None


class RemoveNode(NamedTuple):
    """Removes a node from the cluster: first its vote, then the node, which stops."""

    node_id: NodeId
    not_after: Time | None = None


class AddAsset(NamedTuple):
    """An asset is what accounts have: a currency, a coin, a share. Its `decimals` are fixed once it is in use."""

    asset: Asset
    decimals: Decimals
    not_after: Time | None = None


_AMOUNT: Final = Amount("In units of the asset.", "100.00")


class Deposit(NamedTuple):
    """Money that comes from outside of the exchange. A repeated command with the same `reference` counts once."""

    account: Account
    asset: Asset
    amount: Annotated[Number, _AMOUNT]
    reference: Reference
    not_after: Time | None = None


class Withdraw(NamedTuple):
    """Money that leaves the exchange. A repeated command with the same `reference` counts once."""

    account: Account
    asset: Asset
    amount: Annotated[Number, _AMOUNT]
    reference: Reference
    not_after: Time | None = None


class Transfer(NamedTuple):
    """Money that goes from `account` to `to_account`. A repeated command with the same `reference` counts once."""

    account: Account
    asset: Asset
    amount: Annotated[Number, _AMOUNT]
    reference: Reference
    to_account: Account
    not_after: Time | None = None


class SetFees(NamedTuple):
    """Changes the fees of an instrument, or with `account` those of one account in it.

    With `account` and without fees, the account pays those of the instrument again.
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
    credit_limit: Annotated[Number, Amount("In units of the asset.", "500.00", lowest=0)]
    not_after: Time | None = None


class SetAccountStatus(NamedTuple):
    """`blocked` cancels all orders of the account, and refuses new ones until it is `active` again."""

    account: Account
    status: AccountStatus
    not_after: Time | None = None


class CancelAfter(NamedTuple):
    """Cancels all orders of the account after `timeout_s`, unless the command is repeated before. 0 switches it off."""

    account: Account
    timeout_s: Timeout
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
    | Malformed
)


COMMAND_CLASSES: Final[tuple[type[Command], ...]] = (
    Malformed,  # Only in events: Malformed is never encoded as a command.
    NewOrder,
    CancelOrder,
    CancelAll,
    ReplaceOrder,
    AddInstrument,
    SetStatus,
    Tick,
    Uncross,
    CreateKey,
    RevokeKey,
    RaiseLevel,
    AddNode,
    PromoteNode,
    RemoveNode,
    AddAsset,
    Deposit,
    Withdraw,
    Transfer,
    SetFees,
    SetCredit,
    SetAccountStatus,
    CancelAfter,
)
"""By their type number, which the log and events have."""

COMMANDS: Final[dict[str, type[Command]]] = {
    re.sub(r"(?<!^)(?=[A-Z])", "_", kind.__name__).lower().removesuffix("_order"): kind for kind in COMMAND_CLASSES[1:]
}
"""By the `op` that they have in JSON, such as `new` and `cancel_all`."""

REFUSALS: Final[dict[type[Command], EventKind]] = {
    NewOrder: EventKind.ORDER_REJECTED,
    ReplaceOrder: EventKind.REPLACE_REJECTED,
    **dict.fromkeys((CancelOrder, CancelAll), EventKind.CANCEL_REJECTED),
    AddInstrument: EventKind.INSTRUMENT_REJECTED,
    **dict.fromkeys((SetStatus, Uncross), EventKind.STATUS_REJECTED),
    **dict.fromkeys((CreateKey, RevokeKey), EventKind.KEY_REJECTED),
    **dict.fromkeys((AddNode, PromoteNode, RemoveNode), EventKind.NODE_REJECTED),
    **dict.fromkeys((Tick, RaiseLevel), EventKind.COMMAND_REJECTED),
    AddAsset: EventKind.ASSET_REJECTED,
    **dict.fromkeys((Deposit, Withdraw, Transfer), EventKind.TRANSFER_REJECTED),
    SetFees: EventKind.FEES_REJECTED,
    **dict.fromkeys((SetCredit, SetAccountStatus, CancelAfter), EventKind.ACCOUNT_REJECTED),
}
"""The kind of the event that refuses such a command."""

FIELD_COUNTS: Final[dict[type[Command], dict[int, int]]] = {
    NewOrder: {10: 1, 14: 1, 15: 3},
    ReplaceOrder: {6: 1, 9: 1},
    AddInstrument: {6: 1, 13: 1, 19: 3},
}
"""The numbers of fields that a command may have, each with the first feature level that allows it.

In the shortest form, `not_after` is the last field.
"""


def field_counts(kind: type[Command], feature_level: int = NEWEST_LEVEL) -> tuple[int, ...]:
    """How many fields such a command may have in the log."""
    levels = FIELD_COUNTS.get(kind, {len(kind._fields): 1})
    return tuple([count for count, level in levels.items() if level <= feature_level])


FIRST_LEVELS: Final[dict[type[Command], int]] = {
    **dict.fromkeys((AddNode, PromoteNode, RemoveNode), 2),
    **dict.fromkeys((AddAsset, Deposit, Withdraw, Transfer, SetFees, SetCredit, SetAccountStatus, CancelAfter), 3),
}
"""The feature level from which on there is such a command, if it is not 1."""


UNKNOWN_TYPE: Final = Malformed("unknown command type")
"""What a command is to an exchange below its level."""


class Run(NamedTuple):
    """Commands of one origin with consecutive sequence numbers, the first of them `first_sequence`."""

    origin: str
    first_sequence: int
    commands: tuple[Command, ...]


class Entry(NamedTuple):
    """One entry of the ordered log: the leader's time (nanoseconds since the epoch) and what it packed."""

    timestamp: int
    runs: tuple[Run, ...]
