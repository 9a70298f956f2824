"""Which requests go wrong. Pure: the time is an argument."""

from __future__ import annotations

import math
from typing import Annotated, Final, Literal, NamedTuple, get_args

import msgspec

from raftbook.errors import ProblemError

Kind = Literal[
    "unavailable",
    "lost_answer",
    "rate_limit",
    "ban",
    "delay",
    "disconnect",
    "clock",
    "kill_leader",
    "silence",
    "lost_events",
    "lagging_reads",
    "error",
]

KINDS: Final = get_args(Kind)
MOST_FAULTS: Final = 100
MOST_SECONDS: Final = 86_400
OF_STREAMS: Final = ("silence", "lost_events")
"""These affect the streams that are open, and wait for no request."""
ORDER_READS: Final = ("/api/v3/order", "/api/v3/openOrders", "/api/v3/allOrders")

ERRORS: Final = {
    -1000: (500, "An unknown error occurred while processing the request."),
    -1001: (503, "Internal error; unable to process your request. Please try again."),
    -1002: (401, "You are not authorized to execute this request."),
    -1003: (429, "Too many requests queued."),
    -1006: (500, "An unexpected response was received from the message bus. Execution status unknown."),
    -1007: (504, "Timeout waiting for response from backend server. Send status unknown; execution status unknown."),
    -1008: (503, "Server is currently overloaded with other requests. Please try again in a few minutes."),
    -1013: (400, "Filter failure: NOTIONAL"),
    -1015: (429, "Too many new orders."),
    -1016: (503, "This service is no longer available."),
    -1020: (404, "This operation is not supported."),
    -1021: (400, "Timestamp for this request is outside of the recvWindow."),
    -1022: (400, "Signature for this request is not valid."),
    -1121: (400, "Invalid symbol."),
    -2010: (400, "Account has insufficient balance for requested action."),
    -2011: (400, "Unknown order sent."),
    -2013: (400, "Order does not exist."),
    -2014: (401, "API-key format invalid."),
    -2015: (401, "Invalid API-key, IP, or permissions for action."),
}
"""The codes of the fault `error`, with the status and the text of each."""


class _Fields(NamedTuple):
    allowed: tuple[str, ...] = ("path", "count", "seconds")
    needed: str | None = None


_FIELDS: Final = {
    "delay": _Fields(needed="seconds"),
    "clock": _Fields(needed="seconds"),
    "disconnect": _Fields(("path",)),
    "kill_leader": _Fields(("seconds",)),
    "silence": _Fields(("path", "seconds"), "seconds"),
    "lost_events": _Fields(("path", "count")),
    "lagging_reads": _Fields(("seconds",), "seconds"),
    "error": _Fields(("path", "count", "seconds", "code"), "code"),
}


class Fault(msgspec.Struct, forbid_unknown_fields=True):
    """The body of `POST /sandbox/faults`. docs/sandbox.md says what `seconds` means for each kind."""

    kind: Kind
    path: Annotated[str, msgspec.Meta(pattern=r"^[^?\s]{1,200}\Z")] | None = None
    count: Annotated[int, msgspec.Meta(ge=1, le=10**9)] | None = None
    seconds: Annotated[float, msgspec.Meta(ge=0, le=MOST_SECONDS)] | None = None
    code: int | msgspec.UnsetType = msgspec.UNSET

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


class Visitor(msgspec.Struct):
    """What decides whether a fault affects a request. One on Binance's WebSocket API has its path over HTTP."""

    path: str
    is_read: bool
    is_signed: bool
    is_for_binance: bool = True


class Faults:
    """Those that wait for requests, in the order in which they were asked for. A request meets one at most."""

    def __init__(self) -> None:
        self._waiting: list[tuple[Fault, float]] = []
        """Each with the time at which it ends."""

    def waiting(self, now: float) -> list[Fault]:
        self._waiting = [(fault, end) for fault, end in self._waiting if fault.count != 0 and now < end]
        return [fault for fault, _ in self._waiting]

    def add(self, fault: Fault, now: float) -> None:
        if len(self.waiting(now)) >= MOST_FAULTS:
            detail = f"{MOST_FAULTS} faults wait for requests already; end them with DELETE /sandbox/faults"
            raise ProblemError(409, "too_many_faults", detail)
        if fault.kind in ("unavailable", "lost_answer", "error") and fault.seconds is not None:
            self._waiting.append((fault, now + fault.seconds))
        elif fault.kind == "lagging_reads":
            self._waiting.append((fault, math.inf))
        else:
            self._waiting.append((msgspec.structs.replace(fault, count=fault.count or 1), math.inf))

    def take(self, visitor: Visitor, now: float) -> Fault | None:
        """The fault of this request. Only signed requests use up `clock`, and `lagging_reads` gives way to others."""
        lasting = None
        for fault in self.waiting(now):
            if not _affects(fault, visitor):
                continue
            if fault.kind == "lagging_reads" or (fault.kind == "clock" and not visitor.is_signed):
                lasting = lasting or fault
            else:
                if fault.count is not None:
                    fault.count -= 1
                return msgspec.structs.replace(fault, count=None)
        return lasting


def _affects(fault: Fault, visitor: Visitor) -> bool:
    if fault.kind == "lagging_reads":
        return visitor.is_read and visitor.path in ORDER_READS
    if fault.kind == "lost_answer" and fault.path is None:
        return not visitor.is_read
    return visitor.path.endswith(fault.path or "") and (visitor.is_for_binance or fault.kind != "error")
