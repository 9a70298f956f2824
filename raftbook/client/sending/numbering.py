"""The source of a sender's stamps. Pure."""

from collections.abc import Callable
from math import inf
from typing import Final

from raftbook.vocabulary.stamps import MAX_NUMBER, Stamp

UNSTAMPED_S: Final = 10.0
"""Commands get no stamps for this long after a node has refused one."""
MARGIN_NS: Final = 60 * 10**9
"""The minimum time for which a stamp stays valid after its caller has stopped waiting."""


class Numbering:
    """A sender name and a counter. Successive calls reuse it, one at a time.

    `new_name` returns a name that no other sender has. `owner` is the id of the only process that may use it.
    """

    def __init__(self, new_name: Callable[[], int], owner: int = 0) -> None:
        self._new_name, self.owner = new_name, owner
        self.name = new_name()
        self.number = self.until = 0
        self.unstamped_until = -inf

    def next_stamp(self, needed_until: int, after: int) -> Stamp:
        """Returns a stamp with the next number, valid for at least MARGIN_NS beyond `needed_until`.

        The stamp's expiry time, `until`, is raised rarely but by a lot. So the commands of a batch get the same
        `until`, and can share one stamp.
        """
        if self.number == MAX_NUMBER:
            self.rename()
        if needed_until + MARGIN_NS > self.until:
            self.until = needed_until + 2 * MARGIN_NS
        self.number += 1
        return Stamp(self.name, self.number, after, self.until)

    def rename(self) -> None:
        self.name = self._new_name()
        self.number = self.until = 0

    def note_refusal(self, now: float) -> None:
        """Pauses the stamps, and takes a new name. The old name's `until` may be too far ahead, and never falls."""
        self.rename()
        self.unstamped_until = now + UNSTAMPED_S
