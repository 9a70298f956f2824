"""Errors with Binance's codes. Clients compare the messages, so we use Binance's wording wherever it exists."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from raftbook.errors import OrdersRefusedError, RaftbookError
from raftbook.formats.json import Json
from raftbook.serving.server.formats.problems import problem_of, unexpected
from raftbook.vocabulary.commands import Command, NewList, ReplaceOrder
from raftbook.vocabulary.types import PEAKS_BEYOND_ALLOWANCE, Reason


class Fault(NamedTuple):
    """An error as Binance sends it. `status` is the HTTP status. `{}` in `msg` stands for a parameter's name."""

    status: int
    code: int
    msg: str
    retry_after_s: float | None = None
    data: Json | None = None

    def to_json(self) -> Json:
        document: Json = {"code": self.code, "msg": self.msg}
        return document if self.data is None else {**document, "data": self.data}


class BinanceError(Exception):
    """Raised to answer a request with `fault`."""

    def __init__(self, fault: Fault, parameter: str = "") -> None:
        super().__init__(fault.msg)
        self.fault = fault._replace(msg=fault.msg.format(parameter)) if parameter else fault
        self._form, self._parameter = fault, parameter

    def renamed(self, names: Mapping[str, str]) -> BinanceError:
        return BinanceError(self._form, names.get(self._parameter, self._parameter))


INTERNAL: Final = Fault(500, -1000, "An unknown error occurred while processing the request.")
UNSUPPORTED: Final = Fault(404, -1020, "This operation is not supported.")
ILLEGAL_ID: Final = Fault(
    400, -1100, "Illegal characters found in parameter '{}'; legal range is '^[a-zA-Z0-9._:/-]{{1,36}}$'."
)
REPEATED: Final = Fault(400, -1101, "Duplicate values for a parameter detected.")
MALFORMED: Final = Fault(400, -1102, "Mandatory parameter '{}' was not sent, was empty/null, or malformed.")
LONG_WINDOW: Final = Fault(400, -1102, "'{}' contains unexpected value. Cannot be greater than 60000.")
UNREAD: Final = Fault(400, -1104, "Not all sent parameters were read.")
NOT_REQUIRED: Final = Fault(400, -1106, "Parameter '{}' sent when not required.")
TOO_PRECISE: Final = Fault(400, -1111, "Parameter '{}' has too much precision.")
INVALID_VALUE: Final = Fault(400, -1130, "Data sent for parameter '{}' is not valid.")
INVALID_ORDER: Final = Fault(400, -1014, "Unsupported order combination.")
TRAILING_DELTA: Final = Fault(400, -1013, "Filter failure: TRAILING_DELTA")
INVALID_PEG: Final = Fault(400, -1210, "Invalid pegPriceType.")
INVALID_PEG_OFFSET: Final = Fault(400, -1211, "Invalid pegOffsetType.")
NOT_PEGGABLE: Final = Fault(400, -2010, "This order type may not use pegged price.")
WRONG_PEG: Final = Fault(400, -2010, "This price peg cannot be used with this order type.")
NOT_FOR_PAIRS: Final = Fault(400, -1158, "Order type not supported in OCO.")
ICEBERG_NOT_GTC: Final = Fault(
    400, -1160, "Parameter '{}' is not supported if aboveTimeInForce/belowTimeInForce is not GTC."
)
BOTH_LIMITS: Final = Fault(400, -1168, "At least one OCO order must be contingent.")
WRONG_PRICES: Final = Fault(400, -2010, "The relationship of the prices for the orders is not correct.")
OPO_WORKING_SELLS: Final = Fault(400, -1222, "Working order in an OPO list must be a bid.")
OPO_PENDING_BUYS: Final = Fault(400, -1223, "Pending orders in an OPO list must be asks.")
BUYING_EXIT: Final = Fault(400, -1106, "A pending order that buys needs a price; send pendingType LIMIT, not MARKET.")
INVALID_TIME_IN_FORCE: Final = Fault(400, -1115, "Invalid timeInForce.")
INVALID_TYPE: Final = Fault(400, -1116, "Invalid orderType.")
INVALID_SIDE: Final = Fault(400, -1117, "Invalid side.")
INVALID_RESTRICTIONS: Final = Fault(400, -1145, "Invalid cancelRestrictions")
INVALID_PREVENTION: Final = Fault(400, -1013, "This symbol does not allow the specified self-trade prevention mode.")
INVALID_INTERVAL: Final = Fault(400, -1120, "Invalid interval.")
NO_TRADES_KEPT: Final = Fault(
    410, INTERNAL.code, "This symbol has ended, and the history of this node no longer has its trades."
)
INVALID_SYMBOL: Final = Fault(400, -1121, "Invalid symbol.")
INVALID_STATUS: Final = Fault(400, -1122, "Invalid symbolStatus.")
OTHER_STATUS: Final = Fault(400, -1220, "The symbol's status does not match the requested symbolStatus.")
TOO_MANY_SYMBOLS: Final = Fault(400, -1101, "Too many parameters; expected '{}' and received '{}'.")
NO_SBE: Final = Fault(400, -1155, "SBE is not enabled.")
INVALID_TIME_UNIT: Final = Fault(400, -1194, "Invalid value for time unit; expected either MICROSECOND or MILLISECOND.")
NO_REFERENCE_PRICE: Final = Fault(400, -2043, "This symbol doesn't have a reference price.")
BAD_COMBINATION: Final = Fault(400, -1128, "Combination of optional parameters invalid.")
LATE: Final = Fault(400, -1021, "Timestamp for this request is outside of the recvWindow.")
EARLY: Final = Fault(400, -1021, "Timestamp for this request was 1000ms ahead of the server's time.")
WRONG_SIGNATURE: Final = Fault(400, -1022, "Signature for this request is not valid.")
NOT_CANCELED: Final = Fault(400, -2011, "Unknown order sent.")
RESTRICTED: Final = Fault(400, -2011, "Order was not canceled due to cancel restrictions.")
DUPLICATE: Final = Fault(400, -2010, "Duplicate order sent.")
ARCHIVED: Final = Fault(400, -2026, "The order is archived, and its amendments are not known any more.")
UNKNOWN_ORDER: Final = Fault(400, -2013, "Order does not exist.")
OTHER_CLIENT_ORDER_ID: Final = Fault(400, -2039, "Client order ID is not correct for this order ID.")
SUBSCRIBED: Final = Fault(400, -2035, "User Data Stream subscription already active.")
NOT_SUBSCRIBED: Final = Fault(400, -2036, "User Data Stream subscription not active.")
UNAUTHORIZED: Final = Fault(401, -1002, "You are not authorized to execute this request.")
BAD_KEY: Final = Fault(401, -2014, "API-key format invalid.")
REFUSED_KEY: Final = Fault(401, -2015, "Invalid API-key, IP, or permissions for action.")
REPLACED_PARTLY: Final = Fault(409, -2021, "Order cancel-replace partially failed.")
NOT_REPLACED: Final = Fault(400, -2022, "Order cancel-replace failed.")
NOT_LOWERED: Final = Fault(400, -2038, "Order amend (quantity increase) is not supported.")
NOT_CHANGED: Final = Fault(400, -2038, "The requested action would change no state; rejecting.")
PENDING_OPO: Final = Fault(400, -2038, "Order amend (pending OPO order) is not supported.")
KEEPS_ITS_ID: Final = Fault(
    400, -2038, "An amended order keeps its client order id; send that as newClientOrderId, or none."
)

_BUSY: Final = Fault(429, -1003, "Too many requests queued.")
UNAVAILABLE: Final = Fault(503, -1001, "Internal error; unable to process your request. Please try again.")
_UNKNOWN_OUTCOME: Final = Fault(
    503,
    -1007,
    "Timeout waiting for response from backend server. Send status unknown; execution status unknown. Unknown error, "
    "please check your request or try again later.",
)
_PRICE: Final = Fault(400, -1013, "Filter failure: PRICE_FILTER")
_QUANTITY: Final = Fault(400, -1013, "Filter failure: LOT_SIZE")
_NO_LEVEL: Final = Fault(400, -2010, "Order book liquidity is too low for this pegged order.")
_TOO_MANY_PEAKS: Final = Fault(400, -1013, "Filter failure: MAX_NUM_ICEBERG_ORDERS")
_NO_MARKET: Final = Fault(400, -2010, "Market is closed.")

_FAULTS: Final[Mapping[str, Fault]] = {
    # The command was not accepted, and will not run.
    "rate_limited": _BUSY,
    "busy": _BUSY,
    "draining": UNAVAILABLE,
    "no_quorum": UNAVAILABLE,
    "not_caught_up": UNAVAILABLE,
    "storage_full": UNAVAILABLE,
    "key_revoked": REFUSED_KEY,
    # The command may or may not have run.
    "outcome_unknown": _UNKNOWN_OUTCOME,
    "not_held": _UNKNOWN_OUTCOME,
    # The matching engine rejected the command.
    Reason.SUBMISSION_EXPIRED: LATE,
    Reason.UNKNOWN_SYMBOL: INVALID_SYMBOL,
    Reason.UNKNOWN_ORDER: NOT_CANCELED,
    Reason.MALFORMED: NOT_CANCELED,  # Through this API, only an out-of-range order id is malformed.
    Reason.INVALID_ORDER: INVALID_ORDER,
    Reason.PRICE_TOO_PRECISE: _PRICE,
    Reason.PRICE_NOT_ON_TICK: _PRICE,
    Reason.QUANTITY_TOO_PRECISE: _QUANTITY,
    Reason.QUANTITY_NOT_ON_LOT: _QUANTITY,
    Reason.QUANTITY_TOO_SMALL: _QUANTITY,
    Reason.QUANTITY_TOO_LARGE: _QUANTITY,
    Reason.OUT_OF_RANGE: _QUANTITY,
    Reason.NOTIONAL_TOO_SMALL: Fault(400, -1013, "Filter failure: MIN_NOTIONAL"),
    Reason.NOTIONAL_TOO_LARGE: Fault(400, -1013, "Filter failure: NOTIONAL"),
    Reason.PRICE_OUTSIDE_BAND: Fault(400, -1013, "Filter failure: PERCENT_PRICE"),
    Reason.TOO_MANY_OPEN_ORDERS: Fault(400, -1013, "Filter failure: MAX_NUM_ORDERS"),
    Reason.POSITION_LIMIT: Fault(400, -1013, "Filter failure: MAX_POSITION"),
    Reason.TOO_MANY_MATCHES: Fault(
        429, -1015, "Too many new orders that search the book; wait a second, or send a LIMIT order with IOC.", 1.0
    ),
    Reason.DISPLAY_QUANTITY_TOO_SMALL: Fault(400, -1013, "Filter failure: ICEBERG_PARTS"),
    Reason.NO_LIQUIDITY: Fault(400, -2010, "Order book liquidity is less than LOT_SIZE filter minimum quantity."),
    Reason.POST_ONLY_WOULD_TRADE: Fault(400, -2010, "Order would immediately match and take."),
    Reason.INSUFFICIENT_FUNDS: Fault(400, -2010, "Account has insufficient balance for requested action."),
    Reason.INSTRUMENT_HALTED: _NO_MARKET,
    Reason.INSTRUMENT_CLOSED: _NO_MARKET,
    Reason.INSTRUMENT_ENDED: _NO_MARKET,
    Reason.INSTRUMENT_IN_AUCTION: _NO_MARKET,
    Reason.DUPLICATE_CLIENT_ORDER_ID: DUPLICATE,
    Reason.WOULD_TRIGGER: Fault(400, -2010, "Order would trigger immediately."),
    Reason.ACCOUNT_BLOCKED: Fault(400, -2010, "This action is disabled on this account."),
}
"""Maps a node's error code (such as "busy") or the matching engine's rejection reason to Binance's error."""


_PRECISION: Final = 8
"""Binance rejects a number with more decimals than this before it checks filters. Our instruments may allow more."""
_NUMBERS: Final[Mapping[str, Mapping[str, str]]] = {
    Reason.PRICE_TOO_PRECISE: {"price": "price", "stop_price": "stopPrice"},
    Reason.QUANTITY_TOO_PRECISE: {
        "quantity": "quantity",
        "display_quantity": "icebergQty",
        "spend": "quoteOrderQty",
        "proceeds": "quoteOrderQty",
    },
}
"""Maps a "too precise" rejection reason to {command field that can cause it: Binance's parameter name}."""


def fault_of_refusal(reason: Reason, detail: str | None, command: Command) -> Fault:
    """Translates an engine rejection into Binance's error. If Binance has no equivalent, keeps raftbook's message."""
    if (error := too_precise(reason, command)) is not None:
        return error.fault
    if reason is Reason.NO_LIQUIDITY and (isinstance(command, NewList) or getattr(command, "peg", None) is not None):
        return _NO_LEVEL
    if detail is not None and detail.startswith(PEAKS_BEYOND_ALLOWANCE):
        return _TOO_MANY_PEAKS
    return _FAULTS.get(reason) or Fault(409, INTERNAL.code, detail or reason.replace("_", " "))


def too_precise(reason: Reason, command: Command) -> BinanceError | None:
    """Returns Binance's "too much precision" error if it fits the rejection, else None.

    That is when a number has over 8 decimals, or `quoteOrderQty` is too precise. Other cases are filter failures.
    """
    for field, parameter in _NUMBERS.get(reason, {}).items():
        number = getattr(command, field, None)
        if number is not None and (parameter == "quoteOrderQty" or number.to_units(_PRECISION) is None):
            return BinanceError(TOO_PRECISE, "newQty" if isinstance(command, ReplaceOrder) else parameter)
    return None


def fault_of(error: Exception) -> Fault:
    """Translates an exception into Binance's error. If Binance has no equivalent, keeps raftbook's message."""
    if isinstance(error, BinanceError):
        return error.fault
    if not isinstance(error, RaftbookError):
        unexpected(error)
        return INTERNAL
    if isinstance(error, OrdersRefusedError):
        return _NO_MARKET._replace(msg=f"Market is closed. {error}.")
    problem = problem_of(error)
    fault = _FAULTS.get(problem.code) or Fault(problem.status, INTERNAL.code, problem.detail)
    return fault._replace(retry_after_s=problem.retry_after_s)
