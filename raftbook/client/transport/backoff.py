"""The one rule for loops that repeat a failed request by themselves, so that trouble does not raise a venue's load.

The pause doubles with each failure in a row, up to a limit. A random share of it, from half to all, is taken, so a
crowd that fails together does not return together. A program's own commands and its guard's renewals never wait for it.
The pages have the same rule in JavaScript.
"""

from __future__ import annotations

import random
from typing import Final

from raftbook.errors import RaftbookError, UnreachableError

LONGEST_S: Final = 8.0


def backoff_s(failures: int, first_s: float, longest_s: float = LONGEST_S) -> float:
    """Returns the pause after `failures` failures in a row. After the first one, it is at most `first_s`."""
    return min(first_s * 2.0 ** min(failures - 1, 32), longest_s) * random.SystemRandom().uniform(0.5, 1.0)


def failures_after(error: RaftbookError, failures: int) -> int:
    """Returns the failures in a row after one more error. Refused connections cost a node nothing, so they give 0."""
    return 0 if isinstance(error, UnreachableError) and {*error.reasons.values()} == {"refused"} else failures + 1
