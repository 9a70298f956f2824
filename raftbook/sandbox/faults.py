"""Which requests go wrong. Pure: the time is an argument."""

from __future__ import annotations

import math
from typing import Annotated, Final, Literal, get_args

import msgspec

from raftbook.errors import ProblemError

Kind = Literal["unavailable", "lost_answer", "rate_limit", "ban", "delay", "disconnect", "clock", "kill_leader"]

KINDS: Final = get_args(Kind)
MOST_FAULTS: Final = 100
MOST_SECONDS: Final = 86_400


class Fault(msgspec.Struct, forbid_unknown_fields=True):
    """The body of `POST /sandbox/faults`. With `unavailable` and `lost_answer`, `seconds` is how long it lasts."""

    kind: Kind
    path: Annotated[str, msgspec.Meta(pattern=r"^[^?\s]{1,200}\Z")] | None = None
    count: Annotated[int, msgspec.Meta(ge=1, le=10**9)] | None = None
    seconds: Annotated[float, msgspec.Meta(ge=0, le=MOST_SECONDS)] | None = None

    def check(self) -> None:
        """Raises a 400 problem if a field is missing, or would have no effect."""
        if self.kind in ("delay", "clock") and self.seconds is None:
            raise ProblemError(400, "malformed", f"seconds: missing; the fault {self.kind} needs it")
        unused = {"disconnect": ("count", "seconds"), "kill_leader": ("count", "path")}.get(self.kind, ())
        for field in unused:
            if getattr(self, field) is not None and (field, self.count) != ("count", 1):
                raise ProblemError(400, "malformed", f"{field}: the fault {self.kind} happens once, now; leave it out")


class Visitor(msgspec.Struct):
    """What decides whether a fault meets a request."""

    path: str
    is_read: bool
    is_signed: bool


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
        if fault.kind in ("unavailable", "lost_answer") and fault.seconds is not None:
            self._waiting.append((fault, now + fault.seconds))
        else:
            self._waiting.append((msgspec.structs.replace(fault, count=fault.count or 1), math.inf))

    def take(self, visitor: Visitor, now: float) -> Fault | None:
        """The fault of this request.

        Without a path, `lost_answer` waits for a request that is not a read. Only signed requests use up `clock`.
        """
        ahead = None
        for fault in self.waiting(now):
            if not visitor.path.endswith(fault.path or ""):
                continue
            if fault.kind == "clock" and not visitor.is_signed:
                ahead = ahead or fault
            elif not (fault.kind == "lost_answer" and visitor.is_read and fault.path is None):
                if fault.count is not None:
                    fault.count -= 1
                return msgspec.structs.replace(fault, count=None)
        return ahead
