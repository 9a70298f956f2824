# Compiled with mypyc.
"""Checks a leader's messages against this log before PySyncObj's core sees them. These are pure decisions.

The core (0.3.17) has three faults here. It truncates its log after every append, even without a conflict. It commits
entries that were never compared with the leader's. And it acknowledges its whole log when only a part was verified. So
each append passes through a `KnownLeader`. That finds the *verified* index, up to which this log is known to equal the
leader's, and passes on only new or conflicting entries.

Raft itself assumes that two entries with the same index and term are equal. After an operator's mistake, that can be
false: they may be from two clusters, or two copies of one. So a follower makes each new leader resend its log from the
last committed entry with commands, and compares the bytes. Such an entry holds a time in nanoseconds, so if it is equal
in two logs, all earlier entries are too. This costs one round trip, and works with every release. Right after a
snapshot, the log may hold no such entry. Then the digests reveal a difference a moment later.

Rules that this file owns:
- An entry that is held with the same index, term and bytes is not touched.
- The core sees an append whose previous entry is the last one before the first new or conflicting entry. With nothing
  new it sees its own last entry and no entries, which truncates nothing.
- Neither the commit index nor an acknowledgement exceeds the verified index.
- Raft never lets a leader lack a committed entry, or write two entries at one index. Either is a `Conflict`.
"""

from collections.abc import Sequence
from typing import NamedTuple

from raftbook.cluster.replication.journal import Journal
from raftbook.cluster.replication.membership import Voters
from raftbook.errors import LogConflictError


class Mismatch(NamedTuple):
    """The append starts past the verified part of the log. The leader should resend from `next_index`."""

    next_index: int


class Conflict(NamedTuple):
    """The leader's log is not a continuation of this one: it lacks the entry at `log_index`, or has another."""

    log_index: int


class Verified(NamedTuple):
    """A valid append. Pass on `entries` after `previous`, acknowledge `verified_index`, commit to `commit_index`."""

    verified_index: int
    commit_index: int
    previous: tuple[int, int]
    entries: list[tuple[bytes, int, int]]


class KnownLeader:
    """All that a follower knows of `leader`, which claims to lead `term`, on one connection.

    Only a new connection to that peer, or its later term, replaces this object. The leader starts its `Progress` again
    at just these moments, so only then does its first append reach the end of its log.
    """

    def __init__(self, log: Journal, leader: str, term: int) -> None:
        self.leader = leader
        self.term = term
        self.index = 0
        """The verified index. An append is accepted only if its previous entry is at or before it."""
        self.end_index: int | None = None
        """The end of the leader's log at its first append. Any later entry was proposed after this process started."""
        self._commit_index = 0
        """The last index to which this leader has raised our commit index."""
        self._log = log
        self.skip_committed()

    def skip_committed(self) -> None:
        """Moves `index` up to the last committed entry with commands, which another leader may have brought since."""
        log = self._log
        if self.index < log.commit_index:
            first_index = log.last_regular_index(log.commit_index)
            self.index = max(self.index, log.commit_index if first_index is None else first_index - 1)

    def is_proven(self, voters: Voters) -> bool:
        """Whether the leader is one of our `voters`, or its log is verified up to our commit index.

        Any other leader was either removed, or became a voter later. We follow it only once it has proved that it has
        our committed entries, which include its removal if there was one.
        """
        return self.index >= self._log.commit_index or self.leader in voters

    def commit(self, index: int) -> None:
        """Commits this log up to `index`, as this leader says."""
        if index > self._log.commit_index:
            self._commit_index = index
            self._log.committed(index)

    def has_renewed(self, index: int) -> bool:
        """Whether this leader has proposed the committed entry `index` after this process started.

        The entry's term does not prove that, since a leader of another cluster may have the same term.
        """
        log, is_new = self._log, self.end_index is not None and index > self.end_index
        return is_new and self._commit_index == log.commit_index and log.term_at(index) == self.term

    def review_append(
        self, previous: tuple[int, int], leader_commit_index: int, entries: Sequence[tuple[int, bytes]]
    ) -> Mismatch | Conflict | Verified:
        """Compares an append with this log, and advances `index` if it fits. O(entries).

        `previous` is (index, term), and each entry is (term, command).
        """
        log, (index, term) = self._log, previous
        verified_index = index + len(entries)
        if verified_index and self.end_index is None:
            # Detect a leader that lacks entries which we know to be committed. A leader's first append reaches the end
            # of its log, so it shows that log's length. A heartbeat at index 0 does not, and is skipped.
            if verified_index < log.commit_index:
                return Conflict(verified_index + 1)
            self.end_index = verified_index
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
        """Checks an offered snapshot. Returns True if it is not needed, since this log is verified up to `index`.

        Otherwise the snapshot is needed, even if the log has an entry with this index and term. The leader has
        compacted its own entry, so the two entries cannot be compared.
        """
        return Conflict(index) if self._contradicts(index, term) else index <= self.index

    def _contradicts(self, index: int, term: int) -> bool:
        log = self._log
        return log.base_index <= index <= log.commit_index and log.term_at(index) != term


def log_conflict(what: str) -> LogConflictError:
    """Returns the error that stops a node when two logs differ, since only the operator knows which one is right."""
    return LogConflictError(
        f"{what}. So one of the nodes runs from an old copy, runs twice, or belongs to another cluster of this name. "
        "This node stops and keeps its log. Compare the folders with `raftbook log dump`; stop the nodes that have the "
        "wrong log, and rebuild them with `raftbook node rebuild`"
    )


def log_is_current(log: Journal, last_index: int, last_term: int) -> bool:
    """Whether a candidate's log is at least as up to date as this one (Raft, section 5.4.1)."""
    return (last_term, last_index) >= (log.last_term, log.last_index)
