"""The source of a sender's stamps. Pure."""

from collections.abc import Callable, Mapping
from math import inf
from typing import Final

from raftbook.formats.json.fields import MAX_VALID_FOR_S
from raftbook.vocabulary.stamps import MAX_NUMBER, Stamp

UNSTAMPED_S: Final = 10.0
"""Commands get no stamps for this long after a node has refused one."""
MARGIN_NS: Final = 60 * 10**9
"""The minimum time for which a stamp stays valid after its caller has stopped waiting."""
MAX_AHEAD_NS: Final = MAX_VALID_FOR_S * 10**9


class Numbering:
    """A sender name and a counter. Successive calls reuse it, one at a time.

    `new_name` returns a name that no other sender has. `owner` is the id of the only process that may use it.
    """

    def __init__(self, new_name: Callable[[], int], owner: int = 0) -> None:
        self._new_name, self.owner = new_name, owner
        self.name = new_name()
        self.number = self.until = 0
        self.unstamped_until = -inf

    def next_stamp(self, document: Mapping[str, object], now_ns: int, wait_s: float, after: int = 0) -> Stamp:
        """Returns a stamp with the next number. It outlasts the caller's wait and the time limit by MARGIN_NS.

        The stamp's expiry time, `until`, is raised rarely but by a lot. So the commands of a batch get the same
        `until`, and can share one stamp.
        """
        needed_until = now_ns + (int(wait_s * 1e9) if wait_s < MAX_VALID_FOR_S else MAX_AHEAD_NS)
        if type(not_after := document.get("not_after")) is int and not_after > needed_until:
            needed_until = min(not_after, now_ns + MAX_AHEAD_NS)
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
