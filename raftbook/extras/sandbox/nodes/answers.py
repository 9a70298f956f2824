"""Builds the error responses of injected faults, for HTTP and for Binance's WebSocket API. Pure."""

from typing import Any, Final

from raftbook.errors import ProblemError
from raftbook.extras.binance.common.errors import UNKNOWN_ORDER, BinanceError, fault_of
from raftbook.extras.sandbox.faults import ERRORS, Fault
from raftbook.extras.sandbox.nodes.limits import banned, too_much_weight

_RETRY_AFTER_S: Final = 1.0
_PROBLEMS: Final = {
    "unavailable": (503, "not_caught_up", "the sandbox is unavailable on request; nothing was taken"),
    "lost_answer": (504, "outcome_unknown", "the sandbox has lost this answer on request"),
    "rate_limit": (429, "rate_limited", "the sandbox has a rate limit on request; nothing was taken"),
    "ban": (418, "rate_limited", "the sandbox bans this address on request; nothing was taken"),
}
"""Maps a fault kind to the (status, code, detail) of its error on the /v1 API."""
REFUSING: Final = ("unavailable", "rate_limit", "ban", "error")
"""The fault kinds that reject a request without executing it."""
_MICROSECONDS_FROM: Final = 10**14


def problem_for(fault: Fault) -> ProblemError:
    is_limit = fault.kind in ("rate_limit", "ban")
    return ProblemError(*_PROBLEMS[fault.kind], retry_after_s=_retry_after_s(fault) if is_limit else None)


def error_for(fault: Fault, now: float) -> BinanceError:
    if isinstance(fault.code, int):
        error = ERRORS[fault.code]
        return BinanceError(error._replace(retry_after_s=_RETRY_AFTER_S if error.status == 429 else None))
    if fault.kind == "ban":
        return BinanceError(banned(now, now + _retry_after_s(fault))._replace(retry_after_s=_retry_after_s(fault)))
    if fault.kind == "rate_limit":
        return BinanceError(too_much_weight(_retry_after_s(fault)))
    return in_words_of_binance(problem_for(fault))


def in_words_of_binance(problem: ProblemError) -> BinanceError:
    return BinanceError(fault_of(problem)._replace(status=problem.status))


def _retry_after_s(fault: Fault) -> float:
    return _RETRY_AFTER_S if fault.seconds is None else fault.seconds


def lagging(result: Any, known_until: float) -> Any:
    """Removes the orders that were accepted after `known_until`. Raises BinanceError if the result is such an order."""

    def is_known(order: dict[str, int]) -> bool:
        return order["time"] / (1e6 if order["time"] > _MICROSECONDS_FROM else 1e3) <= known_until

    if isinstance(result, list):
        return [*filter(is_known, result)]
    if not is_known(result):
        raise BinanceError(UNKNOWN_ORDER)
    return result
