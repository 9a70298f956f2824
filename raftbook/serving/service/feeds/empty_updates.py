"""Merges tape updates that have no entries, so that a node with many instances sends fewer messages.

Such an update only advances the log index, for example after another participant's `cancel_after`. To merge these
updates, the node delays them. It never delays an update that may seal a block of the tape. Nor does it delay one for an
instance whose reads may be waiting for the new log index.
"""

from typing import Final

from raftbook.records.feed import Feed
from raftbook.records.feed.accounts import accounts_of
from raftbook.vocabulary.types import SECOND_NS

HOLD_PER_READER_S: Final = 0.005
"""The interval between empty updates grows by this much for each tape subscriber after the first."""
LONGEST_HOLD_S: Final = 0.25
HURRY_S: Final = 1.0
"""After a tape subscriber asks for updates without delay, none is delayed for it for this long."""
MOST_EVENTS_READ: Final = 1_000
"""The maximum number of new events that are searched for the accounts that they concern.

With more events, the search is skipped, and all tape subscribers get the update at once.
"""


class EmptyUpdates:
    """Decides which readers of one group get an update now. The others get it at the loop time `due_at`."""

    def __init__(self) -> None:
        self.due_at = 0.0
        self.hurried: dict[str, float] = {}
        """The clients that have asked for updates without delay, each with the loop time when that request expires.

        A client's next update is not delayed even if its request has expired.
        """
        self._index = self._second = 0

    def awaited_by(self, feed: Feed, sent: int, readers: int, now: float) -> set[str] | None:
        """Returns the accounts and clients that need the newest log index now, since they may be waiting for it.

        Returns None if all `readers` (tape subscribers) must get the update now. `sent` is the log index up to which
        all of them have the tape.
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

        An entry may concern anybody if it has no events, or an event that names no account. The tick of a linearizable
        read is an example. The result is also None if there are too many events to search.
        """
        if feed.events_after(self._index, MOST_EVENTS_READ) > MOST_EVENTS_READ:
            return None
        entries = feed.entries_after(self._index)
        if entries is None or len(entries) != feed.index - self._index:
            return None
        concerned = [accounts_of(event) for entry in entries for event in entry.events]
        return set().union(*concerned) if all(concerned) else None
