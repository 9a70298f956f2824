"""PySyncObj without the parts that raftbook replaces. This is the only file that imports it.

PySyncObj provides roles, terms, votes, elections, the follower's append and truncation, and the commit rule (a
majority's match, and only entries of the current term).

raftbook does not use its transport, journal, sending of entries, handling of acknowledgements, snapshots, compaction,
command forwarding, callbacks, pickling and threads. PYSYNCOBJ.md has the reasons. This file disables those parts by
overriding the private methods that lead to them. raft_core.py wraps the rest in plain names.

The private names hold for one version only: `check_version` refuses any other.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from importlib import metadata
from typing import Any, Final, Protocol, Self

import pysyncobj.syncobj
from pysyncobj import SyncObj, SyncObjConf
from pysyncobj.journal import Journal as PySyncObjJournal
from pysyncobj.node import Node
from pysyncobj.transport import Transport

from raftbook.cluster.replication.journal import Journal
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.errors import ConfigError

SUPPORTED_VERSION: Final = "0.3.17"

NEVER_S: Final = 1e12

FOLLOWER: Final = 0
CANDIDATE: Final = 1
LEADER: Final = 2

version = cache(metadata.version)  # Cached: it reads files, and a simulation starts thousands of nodes.


class VoteCallbacks(Protocol):
    """The callbacks through which the core asks for votes, and grants them."""

    def send_vote_request(self, peer: str, term: int, last_index: int, last_term: int) -> None: ...
    def send_vote_reply(self, peer: str, term: int) -> None: ...


def check_version() -> None:
    """Raises ConfigError unless PySyncObj has the one version whose private names this code relies on."""
    installed = version("pysyncobj")
    if installed != SUPPORTED_VERSION:
        raise ConfigError(
            f"PySyncObj {installed} is installed, but raftbook needs version {SUPPORTED_VERSION}; run: pip "
            f"install pysyncobj=={SUPPORTED_VERSION}"
        )


def use_clock(clock: Callable[[], float]) -> Callable[[], float]:
    """Replace PySyncObj's monotonic clock (seconds) for the whole process. Returns the previous clock."""
    before: Callable[[], float] = pysyncobj.syncobj.monotonicTime
    pysyncobj.syncobj.monotonicTime = clock
    return before


class PeerNode(int, Node):  # type: ignore[misc]
    """A PySyncObj node that hashes and compares as an integer.

    The core keeps peers in sets, whose order must not depend on the hash seed. It also hashes and compares them many
    times for each entry, which `int` does without a Python call.
    """

    node_id: str

    def __new__(cls, _node_id: str, number: int) -> Self:
        return int.__new__(cls, number)

    def __init__(self, node_id: str, _number: int) -> None:
        Node.__init__(self, node_id, node_id=node_id)


class _JournalAdapter(PySyncObjJournal):  # type: ignore[misc]
    """Exposes the Journal under the method names that PySyncObj expects."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal

    def add(self, command: bytes, idx: int, term: int) -> None:
        self._journal.add(command, idx, term)

    def deleteEntriesFrom(self, entryFrom: int) -> None:  # noqa: N802, N803 (PySyncObj's name)
        self._journal.delete_from_offset(entryFrom)

    def deleteEntriesTo(self, entryTo: int) -> None:  # noqa: N802, N803 (PySyncObj's name)
        raise AssertionError(f"compaction is the journal's own affair, not the core's (to {entryTo})")

    def clear(self) -> None:
        raise AssertionError("the core does not install snapshots")

    def __getitem__(self, item: int | slice) -> object:
        return self._journal[item]

    def __len__(self) -> int:
        return len(self._journal)

    def _destroy(self) -> None:
        pass

    def setRaftCommitIndex(self, raftCommitIndex: int) -> None:  # noqa: N802, N803 (PySyncObj's name)
        """Does nothing: the core's commit index is the journal's already (see `_Core`)."""

    def getRaftCommitIndex(self) -> int:  # noqa: N802 (PySyncObj's name)
        return self._journal.commit_index

    def setCurrentTerm(self, term: int, votedForNodeId: str | None) -> None:  # noqa: N802, N803 (PySyncObj's name)
        self._journal.record_vote(term, votedForNodeId)

    def getCurrentTerm(self) -> int:  # noqa: N802 (PySyncObj's name)
        return self._journal.term

    def getVotedForNodeId(self) -> str | None:  # noqa: N802 (PySyncObj's name)
        return self._journal.voted_for


def _create_journal(journal_file: object = None) -> PySyncObjJournal:
    """Stand in for `pysyncobj.journal.createJournal`: the configured "file" is the journal itself."""
    assert isinstance(journal_file, _JournalAdapter)
    return journal_file


class _NullPoller:
    """The core's sockets and pipes are not used, so there is nothing to poll."""

    def poll(self, timeout: float) -> None:
        assert timeout == 0.0


def _create_poller(poller_type: str) -> _NullPoller:
    assert poller_type == "auto"
    return _NullPoller()


# Give PySyncObj the node's clock. Its own is CLOCK_MONOTONIC_RAW, which NTP does not correct. That drifts from the
# node's clock by seconds a day, and the core would compare times from both.
pysyncobj.syncobj.monotonicTime = time.monotonic
pysyncobj.syncobj.createJournal = _create_journal
pysyncobj.syncobj.createPoller = _create_poller
pysyncobj.syncobj.PIPE_NOTIFIER_ENABLED = False


class _VoteTransport(Transport):  # type: ignore[misc]
    """Passes the core's vote requests and votes to the callbacks. raftbook sends all other messages itself."""

    def __init__(self, syncobj: _Core, self_node: Node, other_nodes: object) -> None:
        super().__init__(syncobj, self_node, other_nodes)
        self._callbacks = syncobj.callbacks

    def send(self, node: Node, message: Mapping[str, Any]) -> bool:
        kind, term = message["type"], message["term"]
        if kind == "request_vote":
            self._callbacks.send_vote_request(node.id, term, message["last_log_index"], message["last_log_term"])
        elif kind == "response_vote":
            self._callbacks.send_vote_reply(node.id, term)
        else:
            raise AssertionError(f"the core tried to send {kind}, which is cut off")
        return True


class _Core(SyncObj):  # type: ignore[misc]
    """PySyncObj with the parts disabled that raftbook replaces. The odd method names are due to name mangling."""

    def __init__(
        self, node: PeerNode, others: Sequence[PeerNode], conf: SyncObjConf, journal: Journal, callbacks: VoteCallbacks
    ) -> None:
        self.callbacks = callbacks
        self._journal = journal
        super().__init__(node, others, conf, nodeClass=PeerNode, transportClass=_VoteTransport)

    @property
    def _SyncObj__raftCommitIndex(self) -> int:  # noqa: N802 (PySyncObj's name)
        """The commit index. Only the journal stores it."""
        return self._journal.commit_index

    @_SyncObj__raftCommitIndex.setter
    def _SyncObj__raftCommitIndex(self, index: int) -> None:  # noqa: N802 (PySyncObj's name)
        # PySyncObj counts the leader's own log even before it is on disk, so a sole voter would commit too soon.
        leads = self._SyncObj__raftState == LEADER
        self._journal.committed(min(index, self._journal.durable_index) if leads else index)

    def _SyncObj__generateRaftTimeout(self) -> float:  # noqa: N802 (PySyncObj's name)
        """Returns a timeout that never ends, so that the core campaigns only through `RaftCore.campaign`."""
        return NEVER_S

    def _SyncObj__applyLogEntries(self) -> bool:  # noqa: N802 (PySyncObj's name)
        """Does nothing: `Applier` applies entries. False tells the core that it need not send anything."""
        return False

    def _SyncObj__sendAppendEntries(self) -> None:  # noqa: N802 (PySyncObj's name)
        """Does nothing: `LeaderSide` sends entries."""

    def _SyncObj__sendNextNodeIdx(self, *args: object, **kwargs: object) -> None:  # noqa: N802 (PySyncObj's name)
        """Does nothing: `FollowerSide` acknowledges entries.

        The core would do so before they are checked and synced.
        """

    def _checkCommandsToApply(self) -> None:  # noqa: N802 (PySyncObj's name)
        """Does nothing: `RaftCore.add` appends commands directly, without the core's queue."""

    def _SyncObj__tryLogCompaction(self) -> None:  # noqa: N802 (PySyncObj's name)
        """Does nothing: raftbook takes snapshots and compacts the log itself."""

    def _SyncObj__loadDumpFile(self, clearJournal: bool) -> None:  # noqa: ARG002, N802, N803 (PySyncObj's)
        raise AssertionError("the core does not install snapshots")

    def _SyncObj__doApplyCommand(self, command: bytes) -> None:  # noqa: ARG002, N802 (PySyncObj's)
        raise AssertionError("commands are applied by the Applier alone; PySyncObj's way would unpickle them")


def make_core(
    node: PeerNode, others: Sequence[PeerNode], journal: Journal, callbacks: VoteCallbacks, settings: RaftSettings
) -> Any:
    """Returns a SyncObj that does nothing until it is ticked. Raises ConfigError for another PySyncObj version."""
    check_version()
    conf = SyncObjConf(
        autoTick=False,
        appendEntriesUseBatch=False,
        appendEntriesPeriod=settings.heartbeat_s,
        raftMinTimeout=settings.election_timeout_min_s,
        raftMaxTimeout=settings.election_timeout_max_s,
        leaderFallbackTimeout=settings.fallback_timeout_s,
        connectionTimeout=max(3.5, settings.election_timeout_max_s),
        journalFile=_JournalAdapter(journal),
        dynamicMembershipChange=False,
        commandsWaitLeader=False,
        logCompactionMinEntries=2**62,
        logCompactionMinTime=NEVER_S,
    )
    core = _Core(node, others, conf, journal, callbacks)
    core._SyncObj__needLoadDumpFile = False
    return core
