"""Finds how much of a file belongs to this node's log, if the log does not confirm the file's last digest.

The file may be ahead of a log that was restored, or that is not applied yet. It may end before the node's snapshot, or
come from another cluster. Three things show that it matches the log up to a log index:

- A *proof*: a command that the file has noted, and that this log has executed (proofs.py).
- A *mark*: a digest that the file recorded at a snapshot, and that equals the digest of the node's starting snapshot.
- A *witness*: an item of this log that the file has too. Its nanosecond timestamp identifies its entry. Two logs
  that have the same entry also have the same entries before it. Witnesses come from the entries that the node applies,
  from the trades and transfers in its state, and from the histories of other nodes. Events of a trading schedule do
  not count: their times are fixed in advance, so a restored log can have the same item after other entries.

The history after the newest match is moved to a separate file. The node resends those entries if its log has them.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import islice

from raftbook.records.history.items import place_of
from raftbook.records.history.proofs import proven_index
from raftbook.records.history.store import Store
from raftbook.records.history.worker.messages import AppliedEntries, Evidence, FileEnd, Missing, Witness
from raftbook.vocabulary.codes import TRADE
from raftbook.vocabulary.event_bytes import decode_trade, kind_of
from raftbook.vocabulary.types import SECOND_NS


def witnesses_in(items: Iterable[bytes], *, may_have_steps: bool) -> Iterator[Witness]:
    """Yields the items whose nanosecond timestamps are unique to one Raft log, and so identify that log.

    Set `may_have_steps` if trading schedules may be in use. Auction trades and items at whole seconds are then skipped,
    since scheduled events can have the same time in two different logs.
    """
    for item in items:
        time = place_of(item).timestamp
        if not may_have_steps or (time % SECOND_NS and not (kind_of(item) == TRADE and decode_trade(item).auction)):
            yield Witness(time, item)


@dataclass
class UnconfirmedTail:
    """Collects evidence of the log index up to which a history file found on disk matches this node's Raft log."""

    found: FileEnd
    evidence: Evidence | None = None
    lacks_room: bool = False
    """Whether an operation failed while the disk was nearly full.

    A history that is ahead of the Raft log is normally truncated if a query is waiting. This flag prevents the
    truncation, because there is no space to save a copy of the part that would be cut off.
    """
    _confirmed: int = 0
    """The file is known to match the log up to this index."""
    _has_log: bool = False
    _has_seen_item: bool = False
    _is_refuted: bool = False
    """Whether the file lacks an event that the node applied. If so, it has diverged, and waiting cannot help."""
    _has_asked_peers: bool = False

    def told(self, store: Store, told: AppliedEntries) -> None:
        """Takes the node's first applied item that identifies its log, and searches the history file for it.

        If the file has that item, it matches the log up to the item's log index.
        """
        self._has_log = told.index > 0
        if self._has_seen_item:
            return
        for first in islice(witnesses_in(told.items(), may_have_steps=told.has_changes), 1):
            self._has_seen_item = True
            is_held = self._confirm_by_witness(store, [first])
            self._is_refuted = not is_held and place_of(first.part).log_index >= store.extent.complete_from

    def supplied(self, store: Store, items: list[bytes]) -> None:
        """Compares the file's last entry with a peer's items for the same log index."""
        self._has_asked_peers = True
        may_have_steps = self.evidence is not None and self.evidence.may_have_steps
        self._confirm_by_witness(store, islice(witnesses_in(items, may_have_steps=may_have_steps), 1))

    def weigh(self, store: Store, evidence: Evidence) -> None:
        marks, proven = store.marks(), min(store.index, proven_index(store.read_proofs(), evidence.watermarks))
        marked = [index for index, digest in evidence.beginnings if marks.get(index) == digest]
        self._confirmed = max(self._confirmed, proven, *marked)
        self._confirm_by_witness(store, evidence.witnesses)
        self.evidence = evidence

    def _confirm_by_witness(self, store: Store, witnesses: Iterable[Witness]) -> bool:
        index = next(filter(None, (store.index_of(*witness) for witness in witnesses)), 0)
        self._confirmed = max(self._confirmed, index)
        return index > 0

    def verdict(self, store: Store, *, is_awaited: bool) -> int | Missing | None:
        """Decides up to which log index to keep the file. Returns Missing to ask peers first, or None to wait.

        If the file is ahead of the Raft log, waiting for the log is cheaper than storing the entries again. So such a
        file is truncated only if a query is waiting (`is_awaited`).
        """
        if self.evidence is None:
            return None
        begins_at, _ = self.evidence.beginnings[-1]
        is_told_again = self._has_log and self._confirmed >= begins_at
        if not self.evidence.is_final and not self._is_refuted and not (is_awaited and is_told_again):
            return None
        last = store.last_place()
        if last is not None and self._confirmed < last.log_index <= begins_at and not self._has_asked_peers:
            return Missing(last.log_index - 1, last.log_index, 0)
        return self._confirmed
