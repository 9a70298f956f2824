"""Errors with Binance's codes. Clients compare the texts, so they are Binance's too, word for word."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from raftbook.errors import RaftbookError
from raftbook.json_format import Json
from raftbook.server.formats.problems import problem_of, unexpected
from raftbook.vocabulary.events import Rejection
from raftbook.vocabulary.types import Reason


class Fault(NamedTuple):
    """`status` is that of HTTP. `{}` in `msg` stands for the name of a parameter."""

    status: int
    code: int
    msg: str
    retry_after_s: float | None = None
    data: Json | None = None

    def to_json(self) -> Json:
        document: Json = {"code": self.code, "msg": self.msg}
        return document if self.data is None else {**document, "data": self.data}


class BinanceError(Exception):
    """A request is answered with this fault."""

    def __init__(self, fault: Fault, parameter: str = "") -> None:
        super().__init__(fault.msg)
        self.fault = fault._replace(msg=fault.msg.format(parameter)) if parameter else fault


INTERNAL: Final = Fault(500, -1000, "An unknown error occurred while processing the request.")
UNSUPPORTED: Final = Fault(404, -1020, "This operation is not supported.")
REPEATED: Final = Fault(400, -1101, "Duplicate values for a parameter detected.")
MALFORMED: Final = Fault(400, -1102, "Mandatory parameter '{}' was not sent, was empty/null, or malformed.")
UNREAD: Final = Fault(400, -1104, "Not all sent parameters were read.")
NOT_REQUIRED: Final = Fault(400, -1106, "Parameter '{}' sent when not required.")
INVALID_INTERVAL: Final = Fault(400, -1120, "Invalid interval.")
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
UNKNOWN_ORDER: Final = Fault(400, -2013, "Order does not exist.")
BAD_KEY: Final = Fault(401, -2014, "API-key format invalid.")
REFUSED_KEY: Final = Fault(401, -2015, "Invalid API-key, IP, or permissions for action.")
REPLACED_PARTLY: Final = Fault(409, -2021, "Order cancel-replace partially failed.")
NOT_REPLACED: Final = Fault(400, -2022, "Order cancel-replace failed.")
NOT_LOWERED: Final = Fault(400, -2038, "Order amend (quantity increase) is not supported.")
NOT_CHANGED: Final = Fault(400, -2038, "The requested action would change no state; rejecting.")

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
_NO_MARKET: Final = Fault(400, -2010, "Market is closed.")

_FAULTS: Final[Mapping[str, Fault]] = {
    # The command was not taken.
    "rate_limited": _BUSY,
    "busy": _BUSY,
    "draining": UNAVAILABLE,
    "no_quorum": UNAVAILABLE,
    "not_caught_up": UNAVAILABLE,
    "storage_full": UNAVAILABLE,
    "key_revoked": REFUSED_KEY,
    # Perhaps the command was taken.
    "outcome_unknown": _UNKNOWN_OUTCOME,
    "not_held": _UNKNOWN_OUTCOME,
    # The exchange has refused it.
    Reason.SUBMISSION_EXPIRED: LATE,
    Reason.UNKNOWN_SYMBOL: INVALID_SYMBOL,
    Reason.UNKNOWN_ORDER: NOT_CANCELED,
    Reason.MALFORMED: NOT_CANCELED,  # Only an order id that no order can have leads to it.
    Reason.INVALID_ORDER: Fault(400, -1014, "Unsupported order combination."),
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
    Reason.DISPLAY_QUANTITY_TOO_SMALL: Fault(400, -1013, "Filter failure: ICEBERG_PARTS"),
    Reason.NO_LIQUIDITY: Fault(400, -2010, "Order book liquidity is less than LOT_SIZE filter minimum quantity."),
    Reason.POST_ONLY_WOULD_TRADE: Fault(400, -2010, "Order would immediately match and take."),
    Reason.INSUFFICIENT_FUNDS: Fault(400, -2010, "Account has insufficient balance for requested action."),
    Reason.INSTRUMENT_HALTED: _NO_MARKET,
    Reason.INSTRUMENT_CLOSED: _NO_MARKET,
    Reason.INSTRUMENT_IN_AUCTION: _NO_MARKET,
    Reason.DUPLICATE_CLIENT_ORDER_ID: Fault(400, -2010, "Duplicate order sent."),
    Reason.ACCOUNT_BLOCKED: Fault(400, -2010, "This action is disabled on this account."),
}
"""By the `code` of an operating failure, or by the reason for which the exchange refused a command."""


def fault_of_refusal(rejection: Rejection) -> Fault:
    """What Binance calls this refusal of the exchange. One that it does not know keeps raftbook's own words."""
    reason = rejection.reason
    return _FAULTS.get(reason) or Fault(409, INTERNAL.code, rejection.detail or reason.replace("_", " "))


def fault_of(error: Exception) -> Fault:
    """What Binance calls this failure. One that it does not know keeps raftbook's own words."""
    if isinstance(error, BinanceError):
        return error.fault
    if not isinstance(error, RaftbookError):
        unexpected(error)
        return INTERNAL
    problem = problem_of(error)
    fault = _FAULTS.get(problem.code) or Fault(problem.status, INTERNAL.code, problem.detail)
    return fault._replace(retry_after_s=problem.retry_after_s)
