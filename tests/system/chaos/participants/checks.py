"""The promises to a participant. Each check takes what one trader saw, and returns the first violation or None."""

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.system.chaos.participants.program import Call, Look, Trader

HOLD_S: Final = 10.0
"""A pending command that may be lost holds back later ones for at most this time."""
STALE_S: Final = 5.0
FAILOVER_S: Final = 5.0
LEAVES_PENDING: Final = ("submit_once", "pipeline")


def described(call: Call) -> str:
    return f"{call.step} got {call.outcome} after {call.ended - call.began:.1f} s {call.detail}".rstrip()


def due_calls(trader: Trader, calls: Sequence[Call], since: float) -> list[Call]:
    """The calls that must be answered, if the trader can reach a working majority from `since` on.

    These are all from the second one on, except those that the wait for a pending command has refused.
    """
    later = [call for call in calls if call.began >= since]
    if not later:
        return []
    held = [call for call in later if call.error == "busy" and trader.way in LEAVES_PENDING]
    return [call for call in later[1:] if not (call in held and call.began < held[0].began + HOLD_S)]


def lack_of_progress(trader: Trader, calls: Sequence[Call], since: float) -> str | None:
    return next((described(call) for call in due_calls(trader, calls, since) if not call.is_answered), None)


def first_error(calls: Sequence[Call], *, hangs: bool = False) -> str | None:
    """A copy's report counts as an error too, since it lacks the trades.

    If a node `hangs`, HAProxy leaves it after up to 4 s. A command may expire meanwhile: see the client's waits
    in docs/reference/connections.md.
    """
    expected = ("accepted", "submission_expired", "outcome_unknown") if hangs else ("accepted",)
    return next((described(call) for call in calls if call.outcome not in expected), None)


def slow_call(calls: Sequence[Call]) -> str | None:
    return next((described(call) for call in calls if call.ended - call.began > FAILOVER_S), None)


def late_book(looks: Sequence[Look], changes: Sequence[tuple[float, int]]) -> str | None:
    """Finds a book that lacks a change for longer than a failover may take, even if it is marked as stale."""
    late_s = max((look.at - at for look in looks for at, index in changes if index > look.log_index), default=0)
    return f"its live book lacked a change for {late_s:.1f} s" if late_s > FAILOVER_S else None


def false_blame(calls: Sequence[Call]) -> str | None:
    """All requests are valid, so no fault excuses an error such as `signature_invalid`. 408 is a timeout."""
    blamed = (call for call in calls if call.http_status in range(400, 429) and call.http_status != 408)
    return next(map(described, blamed), None)


def false_freshness(
    looks: Sequence[Look], changes: Sequence[tuple[float, int]], outages: Sequence[tuple[float, float]]
) -> str | None:
    """Finds a book that is not marked as stale, although it has heard nothing for STALE_S.

    `changes` are the times by which the venue's book had changed, with the log indexes. In `outages`, no node ran.
    """
    first_seen: dict[int, float] = {}
    for look in looks:
        unchanged_since = first_seen.setdefault(look.log_index, look.at)
        if look.is_stale or look.at - unchanged_since <= STALE_S:
            continue
        missed = [at for at, index in changes if index > look.log_index]
        missed += [began for began, ended in outages if look.at < ended]
        if (age_s := look.at - min(missed, default=look.at)) > STALE_S:
            return f"its live book is {age_s:.1f} s old at entry {look.log_index}, and not marked as stale"
    return None


def needless_reconnection(looks: Sequence[Look]) -> str | None:
    return "its live book has left its connection" if looks[0].resumptions != looks[-1].resumptions else None


def false_alarm(looks: Sequence[Look]) -> str | None:
    """Takes the looks at a quiet market without faults."""
    return "its live book is stale" if any(look.is_stale for look in looks) else needless_reconnection(looks)


def lost_fills(made: int, found: int, log: Sequence[dict]) -> str | None:
    """An instance finds each own fill, or its log counts it. A warning about a whole period has no count."""
    reported = sum(line.get("fills", 0) for line in log)
    is_counted = not any("fills of an account are not checked" in line["event"] for line in log)
    if found > made or (is_counted and found + reported < made):
        return f"it has checked {found} of {made} own fills, and reported {reported} as unchecked"
    return None


def regression(ours: Sequence[Call], theirs: Sequence[Call]) -> str | None:
    """Compares the attempts of two traders at the same step, which both began under the same fault."""
    for number, (our, their) in enumerate(zip(ours, theirs, strict=False), 1):
        if (their.is_answered and not our.is_answered) or their.outcome == "accepted" != our.outcome:
            return f"in call {number}, the last release got {their.outcome}, but our {described(our)}"
        if our.is_answered:
            break
    return None
