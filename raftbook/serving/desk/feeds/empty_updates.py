"""Merges the updates of the tape that have no entries, so that a crowd of instances costs few messages.

Such an update only moves the log index on, for example after another participant's `cancel_after`. It is never held
back if it may seal a block, or from an instance whose reads may wait for that index.
"""

from __future__ import annotations

from typing import Final

from raftbook.records.feed import Feed
from raftbook.records.feed.accounts import accounts_of
from raftbook.vocabulary.types import SECOND_NS

HOLD_PER_READER_S: Final = 0.005
"""Each further reader lengthens the time between two empty updates by this much. A lone reader gets each at once."""
LONGEST_HOLD_S: Final = 0.25
HURRY_S: Final = 1.0
"""The time for which a reader gets every update at once, after it has asked for that."""
MOST_EVENTS_READ: Final = 1_000
"""After more events than these, all readers get the update, and nobody searches for their accounts."""


class EmptyUpdates:
    """Decides which readers of one group get an update now. The others get it at the loop time `due_at`."""

    def __init__(self) -> None:
        self.due_at = 0.0
        self.hurried: dict[str, float] = {}
        """The clients that get the next update, and all further ones until the loop time that is given."""
        self._index = self._second = 0

    def awaited_by(self, feed: Feed, sent: int, readers: int, now: float) -> set[str] | None:
        """Returns the accounts and clients that may wait for the feed's index, or None if all readers get it now.

        All readers have the tape up to the log index `sent`.
        """
        second, hurried = feed.exchange.time // SECOND_NS, self.hurried
        may_hold = now < self.due_at and second == self._second and feed.tapes.after(sent, 0) == ([], False)
        accounts = self._accounts(feed) if may_hold else None
        self._index, self._second = feed.index, second
        self.hurried = {client: until for client, until in hurried.items() if until > now}
        if accounts is None:
            self.due_at = now + min(LONGEST_HOLD_S, HOLD_PER_READER_S * (readers - 1))
            return None
        return accounts.union(hurried)

    def _accounts(self, feed: Feed) -> set[str] | None:
        """Returns the accounts that the new entries concern, or None if an entry may concern anybody.

        Such an entry has no events, or an event of no account, like the tick of a linearizable read.
        """
        if feed.events_after(self._index, MOST_EVENTS_READ) > MOST_EVENTS_READ:
            return None
        entries = feed.entries_after(self._index)
        if entries is None or len(entries) != feed.index - self._index:
            return None
        concerned = [accounts_of(event) for entry in entries for event in entry.events]
        return set().union(*concerned) if all(concerned) else None
