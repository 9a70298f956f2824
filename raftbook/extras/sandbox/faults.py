"""Decides which requests an injected fault affects. Pure: the time is an argument."""

import math
from dataclasses import dataclass
from typing import Annotated, Final, Literal, NamedTuple, get_args

import msgspec

from raftbook.errors import ProblemError
from raftbook.extras.binance.common import errors

Kind = Literal[
    "unavailable",
    "lost_answer",
    "rate_limit",
    "ban",
    "delay",
    "disconnect",
    "clock",
    "kill_leader",
    "partition",
    "silence",
    "lost_events",
    "lagging_reads",
    "error",
]

KINDS: Final = get_args(Kind)
METHODS: Final = ("GET", "POST", "PUT", "PATCH", "DELETE")
READS: Final = ("GET", "HEAD", "OPTIONS")
MOST_FAULTS: Final = 100
MOST_SECONDS: Final = 86_400
OF_STREAMS: Final = ("silence", "lost_events")
"""The faults that affect open streams at once, and do not wait for a request."""
ORDER_READS: Final = ("/api/v3/order", "/api/v3/openOrders", "/api/v3/allOrders")

_ERRORS: Final = (
    errors.INTERNAL,
    errors.UNAVAILABLE,
    errors.UNAUTHORIZED,
    errors.UNSUPPORTED,
    errors.LATE,
    errors.WRONG_SIGNATURE,
    errors.INVALID_SYMBOL,
    errors.NOT_CANCELED,
    errors.UNKNOWN_ORDER,
    errors.BAD_KEY,
    errors.REFUSED_KEY,
    errors.Fault(429, -1003, "Too many requests queued."),
    errors.Fault(500, -1006, "An unexpected response was received from the message bus. Execution status unknown."),
    errors.Fault(
        504, -1007, "Timeout waiting for response from backend server. Send status unknown; execution status unknown."
    ),
    errors.Fault(503, -1008, "Server is currently overloaded with other requests. Please try again in a few minutes."),
    errors.Fault(400, -1013, "Filter failure: NOTIONAL"),
    errors.Fault(429, -1015, "Too many new orders."),
    errors.Fault(503, -1016, "This service is no longer available."),
    errors.Fault(400, -2010, "Account has insufficient balance for requested action."),
)
ERRORS: Final = {error.code: error for error in sorted(_ERRORS, key=lambda error: -error.code)}
"""The Binance errors that a fault of the kind `error` can return, by error code."""


class _Fields(NamedTuple):
    allowed: tuple[str, ...] = ("path", "method", "count", "seconds")
    needed: str | None = None


_FIELDS: Final = {
    "delay": _Fields(needed="seconds"),
    "clock": _Fields(needed="seconds"),
    "disconnect": _Fields(("path",)),
    "kill_leader": _Fields(("seconds",)),
    "partition": _Fields(("seconds",)),
    "silence": _Fields(("path", "seconds"), "seconds"),
    "lost_events": _Fields(("path", "count")),
    "lagging_reads": _Fields(("seconds",), "seconds"),
    "error": _Fields(("path", "method", "count", "seconds", "code"), "code"),
}


class Fault(msgspec.Struct, forbid_unknown_fields=True):
    """The body of `POST /sandbox/faults`. docs/sandbox.md says what `seconds` means for each kind."""

    kind: Kind
    path: Annotated[str, msgspec.Meta(min_length=1, max_length=200)] | None = None
    count: Annotated[int, msgspec.Meta(ge=1, le=10**9)] | None = None
    seconds: Annotated[float, msgspec.Meta(ge=0, le=MOST_SECONDS)] | None = None
    code: int | msgspec.UnsetType = msgspec.UNSET
    method: str | msgspec.UnsetType | None = msgspec.UNSET

    def check(self) -> None:
        """Raises a 400 problem if a field is missing, or would have no effect."""
        allowed, needed = _FIELDS.get(self.kind, _Fields())
        given = {name: value for name, value in msgspec.to_builtins(self).items() if value is not None}
        if needed is not None and needed not in given:
            raise ProblemError(400, "malformed", f"{needed}: missing; the fault {self.kind} needs it")
        for field, value in given.items():
            is_once = (field, value) == ("count", 1) and self.kind != "lagging_reads"
            if field not in (*allowed, "kind") and not is_once:
                raise ProblemError(400, "malformed", f"{field}: the fault {self.kind} has none; leave it out")
        if self.kind == "error" and self.code not in ERRORS:
            raise ProblemError(400, "malformed", f"code: expected one of {', '.join(map(str, ERRORS))}")
        if isinstance(self.method, str) and self.method not in METHODS:
            raise ProblemError(400, "malformed", f"method: expected one of {', '.join(METHODS)}")
        if self.path and ("://" in self.path or any(char == "?" or char.isspace() for char in self.path)):
            detail = "path: expected the end of a path, such as /order, without a method, a host, a query or blanks"
            raise ProblemError(400, "malformed", detail)


class Visitor(msgspec.Struct):
    """What faults match on in a request. A WebSocket API request has the path and method of its HTTP equivalent."""

    path: str
    method: str
    is_signed: bool
    is_for_binance: bool = True


@dataclass
class _Waiting:
    fault: Fault
    ends_at: float = math.inf
    is_used: bool = False


class Faults:
    """The faults that wait for requests, oldest first. At most one fault affects a request."""

    def __init__(self) -> None:
        self._waiting: list[_Waiting] = []

    def _current(self, now: float) -> list[_Waiting]:
        self._waiting = [one for one in self._waiting if one.fault.count != 0 and now < one.ends_at]
        return self._waiting

    def waiting(self, now: float) -> list[Fault]:
        return [one.fault for one in self._current(now)]

    def unused(self, now: float) -> list[Fault]:
        """Returns the pending faults that have not affected any request yet."""
        return [one.fault for one in self._current(now) if not one.is_used]

    def add(self, fault: Fault, now: float) -> None:
        """Adds a fault. A new `lagging_reads` replaces the old one."""
        if fault.kind == "lagging_reads":
            self._waiting = [one for one in self._waiting if one.fault.kind != fault.kind]
        if len(self.waiting(now)) >= MOST_FAULTS:
            detail = f"{MOST_FAULTS} faults wait for requests already; end them with DELETE /sandbox/faults"
            raise ProblemError(409, "too_many_faults", detail)
        if fault.kind in ("unavailable", "lost_answer", "error") and fault.seconds is not None:
            self._waiting.append(_Waiting(fault, now + fault.seconds))
        elif fault.kind == "lagging_reads":
            self._waiting.append(_Waiting(fault))
        else:
            self._waiting.append(_Waiting(msgspec.structs.replace(fault, count=fault.count or 1)))

    def take(self, visitor: Visitor, now: float) -> Fault | None:
        """Returns the fault for this request, if any, and counts one use of it.

        Two cases use up nothing: `lagging_reads`, and `clock` on an unsigned request. Such a fault is returned only if
        no other fault matches.
        """
        lasting = None
        for one in self._current(now):
            fault = one.fault
            if not _affects(fault, visitor):
                continue
            if fault.kind == "lagging_reads" or (fault.kind == "clock" and not visitor.is_signed):
                lasting = lasting or one
            else:
                one.is_used = True
                if fault.count is not None:
                    fault.count -= 1
                return msgspec.structs.replace(fault, count=None)
        if lasting is None:
            return None
        lasting.is_used = True
        return lasting.fault


def _affects(fault: Fault, visitor: Visitor) -> bool:
    if fault.kind == "lagging_reads":
        return visitor.method in READS and visitor.path in ORDER_READS
    if fault.method and fault.method != visitor.method:
        return False
    if fault.kind == "lost_answer" and fault.path is None and not fault.method:
        return visitor.method not in READS
    return visitor.path.endswith(fault.path or "") and (visitor.is_for_binance or fault.kind != "error")
