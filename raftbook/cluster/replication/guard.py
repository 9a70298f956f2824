# Compiled with mypyc.
"""What of a leader's message may reach PySyncObj's core: pure decisions over the log as it stands.

The core (0.3.17) believes too much. It truncates its log after every append, also where nothing is in conflict; it
raises its commit index to entries that nobody compared with the leader's; it acknowledges its whole log where only a
part was verified. So each append passes through a `Comparison`, which states what was *verified* (the last index up to
which this log is now known to equal the leader's), and hands on only what is new or in conflict.

Raft itself believes too much if an operator has made a mistake. It takes two entries of one index and term to be the
same. That is wrong between two clusters, or two copies of one. So a follower has each new leader send the last
committed entry with commands once more, and all after it, and compares the bytes. Such an entry holds a time in
nanoseconds: if it is the same in two logs, so is all before it. This costs one round trip, and works with every
release. Right after a snapshot, the log may hold no such entry. Then the digests show a difference a moment later.

Rules that this file owns:
- An entry that is held with the same index, term and bytes is not touched.
- The core sees an append whose previous entry is the last one before the first new or conflicting entry. With nothing
  new it sees its own last entry and no entries, which truncates nothing.
- Neither the commit index nor an acknowledgement exceeds the verified index.
- Raft never lets a leader lack a committed entry, or write two entries at one index. Either is a `Conflict`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from raftbook.cluster.replication.journal import Journal
from raftbook.errors import LogConflictError


class Mismatch(NamedTuple):
    """The append does not follow what was compared. The leader should go on from `next_index`."""

    next_index: int


class Conflict(NamedTuple):
    """The leader's log is not a continuation of this one: it lacks the entry at `log_index`, or has another."""

    log_index: int


class Verified(NamedTuple):
    """The append fits: hand `entries` on after `previous`, acknowledge `verified_index`, commit to `commit_index`."""

    verified_index: int
    commit_index: int
    previous: tuple[int, int]
    entries: list[tuple[bytes, int, int]]


class Comparison:
    """Of this log with that of `leader` in `term`, on one connection. Appends may follow entries up to `index`."""

    def __init__(self, log: Journal, leader: str, term: int) -> None:
        self.leader = leader
        self.term = term
        self._log = log
        self._has_seen_end = False
        first_index = log.last_regular_index(log.commit_index)
        self.index = log.commit_index if first_index is None else first_index - 1

    def review_append(
        self, previous: tuple[int, int], leader_commit_index: int, entries: Sequence[tuple[int, bytes]]
    ) -> Mismatch | Conflict | Verified:
        """Decide what an append with `previous` (index, term) and `entries` (term, command) means. O(entries)."""
        log, (index, term) = self._log, previous
        verified_index = index + len(entries)
        if verified_index and not self._has_seen_end:
            # The first append reaches the end of the leader's log. Only a heartbeat at index 0 says nothing of it.
            if verified_index < log.commit_index:
                return Conflict(verified_index + 1)
            self._has_seen_end = True
        if self._contradicts(index, term):
            return Conflict(index)
        if index > self.index:
            return Mismatch(self.index + 1)
        for entry_term, command in entries:
            is_compacted = index < log.base_index
            if not is_compacted and log.term_at(index + 1) != entry_term:
                break
            index += 1
            if not is_compacted and log.command_at(index) != command:
                return Conflict(index)
        if index < min(verified_index, log.commit_index):
            return Conflict(index + 1)
        self.index = max(self.index, verified_index)
        new = enumerate(entries[index - previous[0] :], index + 1)
        fresh = [(command, entry_index, entry_term) for entry_index, (entry_term, command) in new]
        before_index = index if fresh else log.last_index
        before_term = log.term_at(before_index)
        assert before_term is not None
        return Verified(verified_index, min(leader_commit_index, verified_index), (before_index, before_term), fresh)

    def review_snapshot(self, index: int, term: int) -> Conflict | bool:
        """The leader offers a snapshot at `index`, whose entry has `term`. True if this log was compared so far.

        Otherwise it is needed, even if the log holds an entry of that term: the leader cannot show its own any more.
        """
        return Conflict(index) if self._contradicts(index, term) else index <= self.index

    def _contradicts(self, index: int, term: int) -> bool:
        log = self._log
        return log.base_index <= index <= log.commit_index and log.term_at(index) != term


def log_conflict(what: str) -> LogConflictError:
    """`what` has shown that two logs differ. Only the operator knows which one is right."""
    return LogConflictError(
        f"{what}. So one of the nodes runs from an old copy, runs twice, or belongs to another cluster of this name. "
        "This node stops and keeps its log. Compare the folders with `raftbook log dump`; stop the nodes that have the "
        "wrong log, and rebuild them with `raftbook node rebuild`"
    )


def log_is_current(log: Journal, last_index: int, last_term: int) -> bool:
    """Whether a candidate's log is at least as up to date as this one (Raft, section 5.4.1)."""
    return (last_term, last_index) >= (log.last_term, log.last_index)
