# Compiled with mypyc.
"""Enums, exact decimal numbers and the limits of fields.

The log holds the number of an enum's member. The numbers never change (codes.py). JSON has the member's `label`.
"""

import re
from enum import IntEnum, StrEnum
from typing import TYPE_CHECKING, Final, NamedTuple, final

from raftbook.vocabulary import codes

if TYPE_CHECKING:
    from collections.abc import Iterable

    from mypy_extensions import i64

MAX_INTEGER: Final = 2**63 - 1
"""Every integer of the engine fits a signed 64-bit field. A command that needs a larger one is refused."""

MAX_DECIMALS: Final = 18
"""An instrument, or a number in a command, has at most this many decimals. One wei is 10**-18 ether."""

POWERS_OF_TEN: Final[tuple[int, ...]] = tuple(10**exponent for exponent in range(2 * MAX_DECIMALS + 1))
"""The powers of ten up to the decimals of a notional, which has those of the price and the quantity together."""

IDENTIFIER_PATTERN: Final = re.compile(r"[A-Za-z0-9._:\-]{1,36}", re.ASCII)
"""Shape of an account, and of a client order id at feature level 1; match it with `fullmatch`."""

CLIENT_ORDER_ID_PATTERN: Final = re.compile(r"[!-~]{1,64}", re.ASCII)
"""Shape of a client order id from feature level 2 on: printable ASCII without spaces; match it with `fullmatch`."""

LONG_REFERENCE_PATTERN: Final = re.compile(r"[!-~]{1,255}", re.ASCII)
"""Shape of a payment's reference in JSON. The log has its `stored_reference`."""

FROM_HEADER: Final = "ik-"
"""The start of an id that was made from the HTTP header Idempotency-Key."""

CLIENT_LIST_ID_PATTERN: Final = re.compile(r"[!-~]{1,62}", re.ASCII)
"""Shape of a client list id. It is short enough to become a client order id when `-1` is appended."""

SYMBOL_PATTERN: Final = re.compile(r"[A-Za-z0-9._\-]{1,24}", re.ASCII)
"""Shape of an instrument's symbol; match it with `fullmatch`."""

KEY_ID_PATTERN: Final = re.compile(r"[a-z0-9]{8,32}", re.ASCII)
"""Shape of the id of an API key; match it with `fullmatch`."""

KEY_NAME_PATTERN: Final = re.compile(r"[A-Za-z0-9._:@\-]{1,64}", re.ASCII)
"""Shape of the name of an API key, which says whose it is; match it with `fullmatch`."""

PUBLIC_KEY_PATTERN: Final = re.compile(r"[A-Za-z0-9_\-]{42}[AEIMQUYcgkosw048]", re.ASCII)
"""Shape of a public key: 32 bytes as canonical base64url without padding; match it with `fullmatch`."""

NODE_ID_PATTERN: Final = re.compile(r"[a-z0-9][a-z0-9\-]{0,31}", re.ASCII)
"""Shape of the id of a node; match it with `fullmatch`."""

ADDRESS_PATTERN: Final = re.compile(r"(?:[A-Za-z0-9._\-]{1,200}|\[[0-9A-Fa-f:.]{2,45}\]):[0-9]{1,5}", re.ASCII)
"""Shape of the address of a node, HOST:PORT, in the log; match it with `fullmatch`."""

REACHABLE_ADDRESS_PATTERN: Final = re.compile(
    r"(?!.*:(?:0+|6553[6-9]|655[4-9][0-9]|65[6-9][0-9]{2}|6[6-9][0-9]{3}|[7-9][0-9]{4})$)" + ADDRESS_PATTERN.pattern,
    re.ASCII,
)
"""ADDRESS_PATTERN with a port from 1 to 65535. Earlier releases allowed other ports in the log."""

INVITATION_PATTERN: Final = re.compile(r"[0-9a-f]{16}", re.ASCII)
"""Shape of an invitation to join the cluster; match it with `fullmatch`."""

ORIGIN_PATTERN: Final = re.compile(r"[A-Za-z0-9._:\-]{1,64}", re.ASCII)
"""Shape of an origin (a node's id and its start number); match it with `fullmatch`."""

NOTE_PATTERN: Final = re.compile(r"[\x00-\x7f]{1,512}", re.ASCII)
"""Shape of a refusal that a node has written for a session; match it with `fullmatch`."""

TITLE_PATTERN: Final = re.compile(r"[^\x00-\x1f\x7f-\x9f]{1,200}")
"""Shape of the title of an instrument: one line without control characters; match it with `fullmatch`."""

TIME_ZONE_PATTERN: Final = re.compile(r"[A-Za-z0-9_+/\-]{1,64}", re.ASCII)
"""Shape of the IANA name of a time zone; match it with `fullmatch`."""

MAX_ENDED: Final = 1_000
"""The most ended instruments that a client can ask for with the `ended` parameter of an instrument listing."""
ALL_ACCOUNTS: Final = "*"
"""The only item in the `accounts` of a key that may use every account."""

MOST_ACCOUNTS_OF_KEY: Final = 8
"""The most accounts that a key may name. This keeps the command within command_bytes.MAX_COMMAND_BYTES."""

MOST_KEYS: Final = 10_000
"""The exchange keeps at most this many API keys, including revoked ones."""

MOST_NODES: Final = 100
"""The exchange keeps at most this many nodes, including removed ones."""

MOST_VOTERS: Final = 9
"""The most voters in a cluster. Each one adds a disk and a link to wait for; nine survive the loss of any four."""

NEWEST_LEVEL: Final = 11
"""The newest feature level that this release knows. engine/SEMANTICS.md says what each level adds."""

KEYS_LEVEL: Final = 11
"""From this feature level on, the log and the history say which API key sent a command."""

ESCROW_LEVEL: Final = 10
"""From this feature level on, a list of transfers can change holds, and no young refusal is forgotten."""

CAPPED_EXITS_LEVEL: Final = 10
"""From this feature level on, a replace that lowers an entry order also lowers exits that name their quantity."""

PLAIN_TEXTS_LEVEL: Final = 10
"""From this feature level on, the refusals about assets and held money name their cause and the next step."""

STOPS_LEVEL: Final = 9
"""From this feature level on, a partial fill lowers exits and stops, and a stop that would run at once is refused."""

RETRIES_LEVEL: Final = 9
"""From this feature level on, a replace can have an id, and each account's latest closed orders outlast the queue."""

LEDGER_LEVEL: Final = 9
"""From this feature level on, the exchange has holds and lists of transfers, and histories keep its old references."""

STAMPS_LEVEL: Final = 8
"""From this feature level on, a command can have a stamp."""

REFUNDS_LEVEL: Final = 8
"""From this level on, a question can be refunded, and a ruled-out answer keeps the profit of each account."""

ARCHIVE_LEVEL: Final = 7
"""From this feature level on, ended instruments are archived."""

BROKEN_TRADES_LEVEL: Final = 7
"""From this feature level on, taking back a trade is a public event, and that trade no longer sets the last price."""

WORDING_LEVEL: Final = 7
"""From this level on, a question can be yes/no, and can have free texts, rules and a deadline."""

DEBTS_LEVEL: Final = 7
"""From this feature level on, an adjustment can leave a debt, and its funds check includes the payouts it causes."""

TRANSFER_LIMIT_LEVEL: Final = 4
"""From this feature level on, one limit for all accounts caps how many transfer references are remembered."""

SPENT_INVITATIONS_LEVEL: Final = 4
"""From this feature level on, an invitation stays used after its node was removed."""

ASSET_CORRECTION_LEVEL: Final = 4
"""From this feature level on, an asset that is not in use can get other decimals."""

BUYING_STOPS_LEVEL: Final = 4
"""From this feature level on, an instrument with assets accepts a buy `stop` without a limit price."""

UNSPENT_AMOUNT_LEVEL: Final = 4
"""From this feature level on, an order for an amount ends as canceled, not filled, if the book offers too little."""

LONG_COMMANDS_LEVEL: Final = 4
"""From this feature level on, a command may be as long as a list needs."""

SESSIONS_LEVEL: Final = 4
"""From this feature level on, the exchange has sessions."""

DROP_COPY_SUFFIX: Final = "-DC"
"""A drop copy's TargetCompID is the cluster's `comp_id` followed by this suffix."""

VENUE_LEVEL: Final = 4
"""From this feature level on, the exchange has schedules and contracts."""

CLEARING_LEVEL: Final = 5
"""From this feature level on, an auction's price leaves no order with a better limit unfilled.

It may also be the floor or the cap of a contract.
"""

TAPE_LEVEL: Final = 5
"""From this feature level on, the exchange writes the tape: the public part of each entry."""

OVERNIGHT_LEVEL: Final = 5
"""From this feature level on, a trading day may pass midnight."""

RESUME_LEVEL: Final = 5
"""From this feature level on, a halted instrument remembers its status before the halt."""

REPORT_POOLS_LEVEL: Final = 5
"""From this feature level on, unsent reports have their own pool, and idle sessions can be evicted for new ones."""


SIGNING_LEVEL: Final = 5
"""From this feature level on, nodes register their signing keys, and sign receipts and the list of voters."""

CLOSED_BYTES_LEVEL: Final = 5
"""From this feature level on, a snapshot stores closed orders in the encoding that the exchange keeps in memory."""

WORK_LEVEL: Final = 5
"""From this feature level on, the WorkLimits apply. Only level 5 itself interrupts a command that exceeds them."""

ACCOUNT_LIMITS_LEVEL: Final = 6
"""From this feature level on, a command always runs to its end, and accounts can have limits instead."""

ADJUSTMENTS_LEVEL: Final = 6
"""From this feature level on, the exchange has corrections, dividends, questions and limits on positions."""

CORRECTABLE_NS: Final = 30 * 24 * 60 * 60 * 1_000_000_000
"""A settlement can be corrected for this long."""

WINNING_PRICE: Final = 100
"""The settlement price of a winning answer: 1.00, in hundredths."""

MOST_ANSWERS: Final = 64
"""The most answers that one question may have."""

DEFAULT_MAX_OPEN_ORDERS: Final = 10_000
DEFAULT_ALLOWANCE: Final = 10_000
"""The default limits of a cluster's accounts, unless its configuration sets others.

The engine itself has no defaults.
"""

PAYOUTS_PER_ENTRY: Final = 1_000
"""An entry pays at most this many holders of settled contracts, so that other instruments keep trading."""

MOST_SESSIONS: Final = 1_000
MOST_SESSIONS_OF_ACCOUNT: Final = 20

MOST_OWN_MESSAGES: Final = 1_000
"""A node may send this many session messages of its own, such as heartbeats, before it must log another mark."""

SESSIONS_KEPT_NS: Final = 7 * 24 * 60 * 60 * 1_000_000_000
"""A session is forgotten after this time without a connection and without live orders."""

MOST_LIST_ORDERS: Final = 3
MOST_LEGS: Final = 100

PERCENT_DECIMALS: Final = 2
"""Decimals of a percentage: `price_band` and `market_protection` are integers in hundredths of a percent."""

HUNDRED_PERCENT: Final = 10_000
"""100 percent, in hundredths of a percent."""

MOST_PERCENT: Final = 1_000_000
"""The largest percentage, in hundredths of a percent."""

FEE_DECIMALS: Final = 4
"""Decimals of a fee in percent: fees are integers in ten-thousandths of a percent."""

MOST_FEE: Final = 1_000_000
"""A fee of 100 percent. The fee on an amount is `amount * fee // MOST_FEE`."""

DEFAULT_FEE_ACCOUNT: Final = "fees"
"""The account that gets the fees of an instrument that names none."""

TRANSFERS_KEPT_NS: Final = 30 * 24 * 60 * 60 * 1_000_000_000
"""The exchange knows each transfer for at least this long, so that it recognizes a repeated one."""

INVITATIONS_KEPT_NS: Final = 24 * 60 * 60 * 1_000_000_000
"""From level 4 on, a used invitation is remembered at least this long, which is longer than a token is valid."""

MOST_CANCEL_AFTER_S: Final = 86_400
"""The longest `timeout_s` of a `cancel_after`: one day."""

PEAKS_BEYOND_ALLOWANCE: Final = "the icebergs of the account would hold"
"""The start of the `detail` of an iceberg refusal, to distinguish it from other `too_many_open_orders` refusals."""

MOST_PEAKS: Final = 100
"""The quantity of an iceberg order is at most this many times its `display_quantity`.

Each displayed part (peak) needs a separate trade, so this limits the number of trades. Binance has such a limit too
(the filter ICEBERG_PARTS).
"""

SECOND_NS: Final = 1_000_000_000
DAY_S: Final = 86_400
DAY_NS: Final = 24 * 60 * 60 * 1_000_000_000
"""Without a schedule, a `day` order expires when the next day begins in UTC, at a multiple of this."""

CONFIGURATION_ORIGIN: Final = "configuration"
"""The origin of the commands that come from the configuration, and not from a node."""

NO_ORIGIN: Final = ""
"""The origin of an execution that no submission caused: orders that expired, or new indications of auctions."""

CLOSED_ORDERS_KEPT: Final = 10_000
"""At feature level 1, the exchange remembers this many closed orders of each account, to recognize repeats.

From level 2 on, it remembers KEPT_IN_ALL times as many of all accounts together (engine/book/closed_orders.py).
"""


class WorkLimits(NamedTuple):
    """The fixed limits of work (engine/SEMANTICS.md). Only tests use other numbers."""

    matches: int = 4_000
    """At level 5: the most resting orders that an arriving order may match, or examine beforehand."""
    command_events: int = 1_000
    """The most expired refusals of orders that the engine forgets in one entry.

    At level 5, it also limits the events that a command writes for mass cancels or triggered stops.
    """
    entry_events: int = 1_500
    entry_looks: int = 100_000
    """A DivisibleEntry leaves its remaining commands to later entries once it reaches one of two limits.

    `entry_events` limits the events written, and `entry_looks` the resting orders examined by searches.
    """
    trailing_stops: int = 1_000
    """The most trailing stops of one account in one instrument."""


NO_WORK_LIMITS: Final = WorkLimits(MAX_INTEGER, MAX_INTEGER, MAX_INTEGER, MAX_INTEGER, MAX_INTEGER)


@final
class TextCheck:
    """Checks texts against a pattern of the form `[…]{1,n}`, in a third of the time that the pattern takes."""

    __slots__ = ("_longest", "_table")

    def __init__(self, pattern: re.Pattern[str]) -> None:
        self._longest = int(pattern.pattern.rpartition("{1,")[2].removesuffix("}"))
        self._table = bytes([byte if pattern.fullmatch(chr(byte)) else byte ^ 1 for byte in range(256)])
        """A translation table that changes exactly the characters that the pattern does not allow."""

    def allows(self, text: bytes) -> bool:
        return 0 < len(text) <= self._longest and text.translate(self._table) == text


IDENTIFIERS: Final = TextCheck(IDENTIFIER_PATTERN)
CLIENT_ORDER_IDS: Final = TextCheck(CLIENT_ORDER_ID_PATTERN)


class _LabelledEnum(IntEnum):
    """An enum that is stored as a number in the log, and shown as a lower-case `label` elsewhere."""

    label: str

    def __init__(self, _value: int) -> None:
        self.label = self.name.lower()


class Side(_LabelledEnum):
    BUY = codes.BUY
    SELL = codes.SELL


class OrderType(_LabelledEnum):
    LIMIT = codes.LIMIT
    MARKET = codes.MARKET
    STOP = codes.STOP
    """Becomes a market order when it is triggered."""
    STOP_LIMIT = codes.STOP_LIMIT
    """Becomes a limit order when it is triggered."""


class TimeInForce(_LabelledEnum):
    GTC = codes.GTC
    IOC = codes.IOC
    FOK = codes.FOK
    DAY = codes.DAY
    GTD = codes.GTD


@final
class OrderTypeRow:
    """The required and the allowed fields of one order type. Every order also has a quantity.

    `time_in_force` is its default in JSON. `trigger` is the default direction for a buy stop: ABOVE or BELOW the stop
    price. A sell uses the opposite. It is NONE for an order type that is not a stop.
    """

    def __init__(self, required: str, allowed: str, time_in_force: TimeInForce, trigger: i64) -> None:
        self.fields = frozenset(f"{required} {allowed} expire_time self_trade_prevention generation label".split())
        """The names of the required and the allowed fields."""
        self.time_in_force = time_in_force
        self.trigger = trigger
        self.has_price = "price" in required.split()
        self.is_stop = trigger != codes.NONE
        assert self.is_stop == ("stop_price" in required.split()), "a stop price needs a direction"


_OF_STOPS: Final = "trigger trailing_percent if_reached"
ORDER_TYPES: Final = {
    OrderType.LIMIT: OrderTypeRow("price", "post_only display_quantity peg peg_offset", TimeInForce.GTC, codes.NONE),
    OrderType.MARKET: OrderTypeRow("", "spend proceeds", TimeInForce.IOC, codes.NONE),
    OrderType.STOP: OrderTypeRow("stop_price", _OF_STOPS, TimeInForce.GTC, codes.ABOVE),
    OrderType.STOP_LIMIT: OrderTypeRow(
        "price stop_price", f"display_quantity {_OF_STOPS}", TimeInForce.GTC, codes.ABOVE
    ),
}
_ROWS: Final = [ORDER_TYPES[order_type] for order_type in OrderType]
LAST_ORDER_TYPE: Final[i64] = len(_ROWS)


def row_of(order_type: i64) -> OrderTypeRow:
    return _ROWS[order_type - 1]


class Peg(_LabelledEnum):
    """The side of the book from which an order takes its price."""

    SAME_SIDE = codes.SAME_SIDE
    OTHER_SIDE = codes.OTHER_SIDE


class Trigger(_LabelledEnum):
    """Whether a trade above or below the stop price triggers a stop. A trade at the stop price always does."""

    ABOVE = codes.ABOVE
    BELOW = codes.BELOW


class IfReached(_LabelledEnum):
    """Whether to trigger or refuse a new stop if the last trade has already reached its stop price."""

    TRIGGER = codes.TRIGGER
    REFUSE = codes.REFUSE


class ListType(_LabelledEnum):
    OCO = codes.OCO
    """A pair: one cancels the other."""
    OTO = codes.OTO
    """An entry order, and an exit order that starts for what the entry order has filled."""
    OTOCO = codes.OTOCO
    """An entry order, and a pair of exit orders of which one cancels the other."""


class FeeAsset(_LabelledEnum):
    """The asset in which a buyer pays its fee. A seller always pays in the quote asset."""

    QUOTE = codes.QUOTE
    RECEIVED = codes.RECEIVED


class SelfTrades(_LabelledEnum):
    """Whether two orders of one account may ever trade in an instrument."""

    ALLOWED = 1
    FORBIDDEN = 2


class SelfTradePrevention(_LabelledEnum):
    """What happens when two orders of one account would trade; the taker's mode decides."""

    NONE = codes.NO_PREVENTION
    CANCEL_NEWEST = codes.CANCEL_NEWEST
    CANCEL_OLDEST = codes.CANCEL_OLDEST
    CANCEL_BOTH = codes.CANCEL_BOTH
    DECREMENT_AND_CANCEL = codes.DECREMENT_AND_CANCEL


class OrderStatus(_LabelledEnum):
    OPEN = codes.OPEN
    FILLED = codes.FILLED
    CANCELED = codes.CANCELED
    REJECTED = codes.REJECTED
    EXPIRED = codes.EXPIRED
    UNTRIGGERED = codes.UNTRIGGERED
    INACTIVE = codes.INACTIVE
    """An exit of a list that has not started."""


LIVE_STATUSES: Final = (OrderStatus.OPEN, OrderStatus.UNTRIGGERED, OrderStatus.INACTIVE)
"""The statuses of an order that has not ended."""


class TradingStatus(_LabelledEnum):
    TRADING = codes.TRADING
    HALTED = codes.HALTED
    """Only cancels are allowed."""
    CLOSED = codes.CLOSED
    """Nothing is allowed, except cancels if the instrument has a schedule with phases."""
    AUCTION = codes.AUCTION
    """Orders wait, and trade at one price when the auction is uncrossed."""
    ENDED = codes.ENDED
    """The instrument has no orders, and will never trade again."""


class Weekday(_LabelledEnum):
    MON = 1
    TUE = 2
    WED = 3
    THU = 4
    FRI = 5
    SAT = 6
    SUN = 7


class AccountStatus(_LabelledEnum):
    ACTIVE = codes.ACTIVE
    BLOCKED = codes.BLOCKED
    """The account may not enter or replace orders. From level 9 on, no money leaves it either."""


class TransferType(_LabelledEnum):
    """The command that moved money: its `op`."""

    DEPOSIT = codes.DEPOSIT
    WITHDRAW = codes.WITHDRAW
    TRANSFER = codes.TRANSFER


class LegType(_LabelledEnum):
    """The `op` of a leg in a list of transfers. The last three act on an open hold."""

    DEPOSIT = codes.DEPOSIT
    WITHDRAW = codes.WITHDRAW
    TRANSFER = codes.TRANSFER
    CAPTURE = 4
    RELEASE = 5
    EXTEND = 6


class HoldStatus(_LabelledEnum):
    OPEN = 1
    CAPTURED = 2
    RELEASED = 3
    EXPIRED = 4


class AdjustmentType(_LabelledEnum):
    """A correction of a trade, of a settlement or of a question's result; a dividend; a payment; or a refund."""

    TRADE = 1
    SETTLEMENT = 2
    QUESTION = 3
    DIVIDEND = 4
    PAYMENT = 5
    REFUND = 6


class Cause(_LabelledEnum):
    """Why an adjustment has moved money."""

    TRADE_CORRECTION = 1
    FEE_CORRECTION = 2
    SETTLEMENT_CORRECTION = 3
    DIVIDEND = 4
    PAYMENT = 5
    REFUND = 6


class Role(_LabelledEnum):
    """What an API key allows. Each role includes those above it. The numbers are stored, and are no ranks."""

    READ = 1
    """Market data, the cluster, and the orders of the key's accounts."""
    TRADE = 2
    """Commands for the key's accounts."""
    MONEY = 4
    """Payments from the key's accounts. Deposits too, if the key is for all accounts."""
    ADMIN = 3
    """Everything: instruments, trading statuses, keys, all accounts."""

    def includes(self, other: Role) -> bool:
        return _RANKS[self] >= _RANKS[other]


_RANKS: Final = {role: rank for rank, role in enumerate(Role)}


class SessionType(_LabelledEnum):
    TRADING = codes.TRADING_SESSION
    """Enters orders, and gets their reports."""
    DROP_COPY = codes.DROP_COPY
    """Gets the reports of all orders of its account."""


class SessionAction(_LabelledEnum):
    """What an administrator does to a session. Each action ends its connection first."""

    END = codes.END
    RESET = codes.RESET
    """The sequence numbers of both sides restart at 1."""
    FORGET = codes.FORGET
    """The session and its reports are dropped. Its orders stay."""


class EventKind(_LabelledEnum):
    """What happened. JSON has the label in the field `event`."""

    ORDER_ACCEPTED = codes.ORDER_ACCEPTED
    ORDER_REJECTED = codes.ORDER_REJECTED
    TRADE = codes.TRADE
    ORDER_CANCELED = codes.ORDER_CANCELED
    ORDER_REPLACED = codes.ORDER_REPLACED
    REPLACE_REJECTED = codes.REPLACE_REJECTED
    CANCEL_REJECTED = codes.CANCEL_REJECTED
    MASS_CANCELED = codes.MASS_CANCELED
    INSTRUMENT_ADDED = codes.INSTRUMENT_ADDED
    INSTRUMENT_REJECTED = codes.INSTRUMENT_REJECTED
    STATUS_CHANGED = codes.STATUS_CHANGED
    STATUS_REJECTED = codes.STATUS_REJECTED
    TICKED = codes.TICKED
    COMMAND_REJECTED = codes.COMMAND_REJECTED
    """A `tick` that came too late, or bytes in the log that are not a command."""
    ORDER_TRIGGERED = codes.ORDER_TRIGGERED
    ORDER_RESTATED = codes.ORDER_RESTATED
    """The exchange changed an order itself: it lowered the order, refreshed an iceberg, or a stop began to trail."""
    INDICATIVE_CHANGED = codes.INDICATIVE_CHANGED
    AUCTION_UNCROSSED = codes.AUCTION_UNCROSSED
    KEY_CREATED = codes.KEY_CREATED
    KEY_REVOKED = codes.KEY_REVOKED
    KEY_REJECTED = codes.KEY_REJECTED
    LEVEL_RAISED = codes.LEVEL_RAISED
    NODE_ADDED = codes.NODE_ADDED
    NODE_PROMOTED = codes.NODE_PROMOTED
    NODE_REMOVED = codes.NODE_REMOVED
    NODE_REJECTED = codes.NODE_REJECTED
    ASSET_ADDED = codes.ASSET_ADDED
    ASSET_REJECTED = codes.ASSET_REJECTED
    TRANSFERRED = codes.TRANSFERRED
    TRANSFER_REJECTED = codes.TRANSFER_REJECTED
    FEES_CHANGED = codes.FEES_CHANGED
    FEES_REJECTED = codes.FEES_REJECTED
    ACCOUNT_CHANGED = codes.ACCOUNT_CHANGED
    ACCOUNT_REJECTED = codes.ACCOUNT_REJECTED
    ORDER_ACTIVATED = codes.ORDER_ACTIVATED
    """An exit of a list starts."""
    LIST_REJECTED = codes.LIST_REJECTED
    SESSION_CHANGED = codes.SESSION_CHANGED
    SESSION_FORGOTTEN = codes.SESSION_FORGOTTEN
    SESSION_REJECTED = codes.SESSION_REJECTED
    SCHEDULE_CHANGED = codes.SCHEDULE_CHANGED
    SCHEDULE_REJECTED = codes.SCHEDULE_REJECTED
    INSTRUMENT_SETTLED = codes.INSTRUMENT_SETTLED
    POSITION_SETTLED = codes.POSITION_SETTLED
    SETTLE_REJECTED = codes.SETTLE_REJECTED
    LIMITS_CHANGED = codes.LIMITS_CHANGED
    LIMITS_REJECTED = codes.LIMITS_REJECTED
    BOOK_CLEARED = codes.BOOK_CLEARED
    CLEAR_REJECTED = codes.CLEAR_REJECTED
    ACCOUNT_LIMITS_CHANGED = codes.ACCOUNT_LIMITS_CHANGED
    ADJUSTMENT_MADE = codes.ADJUSTMENT_MADE
    """A correction was made, or a dividend was paid."""
    ADJUSTMENT_REJECTED = codes.ADJUSTMENT_REJECTED
    FILL_CORRECTED = codes.FILL_CORRECTED
    MONEY_MOVED = codes.MONEY_MOVED
    TRADE_BROKEN = codes.TRADE_BROKEN
    QUESTION_EDITED = codes.QUESTION_EDITED
    HOLD_CHANGED = codes.HOLD_CHANGED
    HOLD_REJECTED = codes.HOLD_REJECTED
    REFERENCES_WAIVED = codes.REFERENCES_WAIVED
    TRANSFER_LIST_DONE = codes.TRANSFER_LIST_DONE


class Reason(StrEnum):
    """Why a command was refused, or an order canceled. Clients test for these codes, so they never change."""

    # Reasons for refusing a command.
    MALFORMED = "malformed"
    SUBMISSION_EXPIRED = "submission_expired"
    UNKNOWN_SYMBOL = "unknown_symbol"
    UNKNOWN_ORDER = "unknown_order"
    DUPLICATE_CLIENT_ORDER_ID = "duplicate_client_order_id"
    INSTRUMENT_EXISTS = "instrument_exists"
    INVALID_INSTRUMENT = "invalid_instrument"
    INVALID_ORDER = "invalid_order"
    INSTRUMENT_HALTED = "instrument_halted"
    INSTRUMENT_CLOSED = "instrument_closed"
    PRICE_TOO_PRECISE = "price_too_precise"
    PRICE_NOT_ON_TICK = "price_not_on_tick"
    QUANTITY_TOO_PRECISE = "quantity_too_precise"
    QUANTITY_NOT_ON_LOT = "quantity_not_on_lot"
    OUT_OF_RANGE = "out_of_range"
    POST_ONLY_WOULD_TRADE = "post_only_would_trade"
    INSTRUMENT_IN_AUCTION = "instrument_in_auction"
    NOT_IN_AUCTION = "not_in_auction"
    DISPLAY_QUANTITY_TOO_SMALL = "display_quantity_too_small"
    QUANTITY_TOO_SMALL = "quantity_too_small"
    QUANTITY_TOO_LARGE = "quantity_too_large"
    NOTIONAL_TOO_SMALL = "notional_too_small"
    PRICE_OUTSIDE_BAND = "price_outside_band"
    TOO_MANY_OPEN_ORDERS = "too_many_open_orders"
    KEY_EXISTS = "key_exists"
    UNKNOWN_KEY = "unknown_key"
    INVALID_KEY = "invalid_key"
    TOO_MANY_KEYS = "too_many_keys"
    LAST_ADMIN_KEY = "last_admin_key"
    NODE_EXISTS = "node_exists"
    UNKNOWN_NODE = "unknown_node"
    TOO_MANY_NODES = "too_many_nodes"
    TOO_MANY_VOTERS = "too_many_voters"
    LAST_VOTER = "last_voter"
    NOTIONAL_TOO_LARGE = "notional_too_large"
    INSUFFICIENT_FUNDS = "insufficient_funds"
    ASSET_EXISTS = "asset_exists"
    UNKNOWN_ASSET = "unknown_asset"
    DUPLICATE_REFERENCE = "duplicate_reference"
    TOO_MANY_TRANSFERS = "too_many_transfers"
    CREDIT_IN_USE = "credit_in_use"
    WOULD_TRIGGER = "would_trigger"
    TOO_MANY_MATCHES = "too_many_matches"
    """The account has searched the book too much. Only feature level 5 cancels orders with this reason."""
    ACCOUNT_BLOCKED = "account_blocked"
    """The account is blocked. This is also the reason on the orders that blocking it cancels."""
    INVALID_SCHEDULE = "invalid_schedule"
    PRICE_OUTSIDE_RANGE = "price_outside_range"
    INSTRUMENT_OPEN = "instrument_open"
    ALREADY_SETTLED = "already_settled"
    INSTRUMENT_ENDED = "instrument_ended"
    """The instrument has ended. This is also the reason on the orders that its end cancels."""
    POSITION_LIMIT = "position_limit"
    UNKNOWN_QUESTION = "unknown_question"
    INVALID_QUESTION = "invalid_question"
    UNKNOWN_TRADE = "unknown_trade"
    NOT_SETTLED = "not_settled"
    TOO_LATE_TO_CORRECT = "too_late_to_correct"
    TOO_MANY_ADJUSTMENTS = "too_many_adjustments"
    UNKNOWN_HOLD = "unknown_hold"
    HOLD_ENDED = "hold_ended"
    TOO_MANY_HOLDS = "too_many_holds"
    HOLD_NOT_OPEN = "hold_not_open"
    CAPTURED_IN_PARTS = "captured_in_parts"
    HOLD_NEVER_EXPIRES = "hold_never_expires"
    # Refusals of the commands of sessions. Only nodes get them.
    UNKNOWN_SESSION = "unknown_session"
    STALE_CONNECTION = "stale_connection"
    WRONG_NUMBER = "wrong_number"
    TOO_MANY_SESSIONS = "too_many_sessions"
    REPORTS_AT_RISK = "reports_at_risk"
    # Reasons for ending an order before it is filled.
    REQUESTED = "requested"
    IOC = "ioc"
    FOK = "fok"
    NO_LIQUIDITY = "no_liquidity"
    REPLACED_TO_ZERO = "replaced_to_zero"
    MASS_CANCEL = "mass_cancel"
    EXPIRED = "expired"
    """The order's `expire_time` has come. A new order is refused with this reason too."""
    SELF_TRADE = "self_trade"
    MARKET_PROTECTION = "market_protection"
    CANCEL_AFTER = "cancel_after"
    """The account did not repeat its `cancel_after` in time."""
    OCO = "oco"
    """The other order of the pair has traded, or was triggered."""
    DISCONNECTED = "disconnected"
    """The session's connection ended, and it had `cancel_on_disconnect`."""
    BOOK_CLEARED = "book_cleared"
    """An operator canceled all orders of the instrument."""
    # Changes that the exchange makes by itself.
    ICEBERG_REFRESH = "iceberg_refresh"
    VOLATILITY = "volatility"
    TRAILING = "trailing"
    SCHEDULE = "schedule"


class Number(NamedTuple):
    """An exact decimal number as a client wrote it: `mantissa` / 10**`decimals`.

    Commands have numbers in this form. The engine converts them to the instrument's integer units, and refuses a number
    that it would have to round.
    """

    mantissa: int
    decimals: int

    def to_units(self, decimals: int) -> int | None:
        """The number in units of 10**-`decimals`, or None if it has more decimals than that. O(1)."""
        if self.decimals == decimals:
            return self.mantissa
        if self.decimals < decimals:
            return self.mantissa * POWERS_OF_TEN[decimals - self.decimals]
        units, rest = divmod(self.mantissa, POWERS_OF_TEN[self.decimals - decimals])
        return None if rest else units

    def in_lowest_terms(self) -> Number:
        """The same number with no more decimals than it needs: equal numbers have equal lowest terms. O(decimals)."""
        mantissa, decimals = self
        if decimals == 0 or mantissa % 10:
            return self
        while decimals > 0 and mantissa % 10 == 0:
            mantissa //= 10
            decimals -= 1
        return Number(mantissa, decimals)


def with_lowest_terms(fields: Iterable[object]) -> list[object]:
    """These fields of an order, with each number in lowest terms."""
    return [Number(field[0], field[1]).in_lowest_terms() if isinstance(field, tuple) else field for field in fields]


def fine_units(mantissa: int, decimals: int) -> int:
    """Returns the amount scaled to MAX_DECIMALS decimals, so that any two can be added.

    A notional may have more decimals, but those are zeros, so nothing is lost.
    """
    if decimals > MAX_DECIMALS:
        return mantissa // POWERS_OF_TEN[decimals - MAX_DECIMALS]
    return mantissa * POWERS_OF_TEN[MAX_DECIMALS - decimals]


def account_of_fix_sender(sender: str) -> str | None:
    """Returns the account in a SenderCompID, or None unless it is ACCOUNT or ACCOUNT@NAME."""
    parts = sender.split("@", 1)
    return parts[0] if all(map(IDENTIFIER_PATTERN.fullmatch, parts)) else None
