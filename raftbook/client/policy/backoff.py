"""Exponential back-off with jitter, for all of the client's retry loops. It keeps retries from overloading a venue.

The pause doubles with each failure in a row, up to a limit. It is multiplied by a random share from 0.5 to 1, so that
clients that fail together do not retry together. A program's own commands and the renewals of `cancel_after` never wait
for it. The pages have the same rule in JavaScript.
"""

import random
from typing import Final

from raftbook.errors import RaftbookError, UnreachableError

LONGEST_S: Final = 8.0
BRIEF_S: Final = 2.0
"""A WebSocket that ends within this time counts as a failure, even if it has worked."""


def random_share() -> float:
    return random.SystemRandom().uniform(0.5, 1.0)


def doubled_s(failures: int, first_s: float, longest_s: float) -> float:
    """Returns the pause of `backoff_s` without its random share."""
    return min(first_s * 2.0 ** min(failures - 1, 32), longest_s)


def backoff_s(failures: int, first_s: float, longest_s: float = LONGEST_S, share: float | None = None) -> float:
    """Returns the pause after `failures` failures in a row. After the first one, it is at most `first_s`.

    Loops that should repeat together pass the same `share`.
    """
    return doubled_s(failures, first_s, longest_s) * (share or random_share())


def reconnect_pause_s(failures: int, *, is_brief: bool, share: float | None = None) -> float:
    """Returns the pause before a WebSocket is opened again: up to 2 s, or up to 1 s if it `is_brief`."""
    pause_s = backoff_s(failures, 0.04, 2.0, share)
    return min(pause_s, 1.0) if is_brief else pause_s


def is_refused(error: RaftbookError) -> bool:
    """Whether all connections were refused. Such an attempt costs a node nothing."""
    return isinstance(error, UnreachableError) and {*error.reasons.values()} == {"refused"}


def failures_after(error: RaftbookError, failures: int) -> int:
    """Returns the new count of consecutive failures after `error`.

    The count is reset to 0 if all connections were refused.
    """
    return 0 if is_refused(error) else failures + 1
