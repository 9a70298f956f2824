"""Checks each step of a node against the rules of Raft (Ongaro and Ousterhout, 2014, figures 2 and 3).

A wrong step is an error even if luck or another safeguard prevents any harm. The checks read the logs and the messages,
and call none of the code under test. They take O(1) for each message and each entry.

- **Terms**: a node enters a term only as its candidate, or because a message has named that term.
- **Votes**: a node votes once in a term, for a candidate that has asked, and whose log is at least as up to date as its
  own. A candidate reports its last entry correctly.
- **Elections**: a leader has the votes of a majority, and all entries that were committed in earlier terms.
- **Appends**: a leader adds only entries of its own term. A follower adds only entries that its leader has just sent.
  Entries with the same index and term have the same command, and follow the same entry.
- **Truncations**: a follower removes entries only from the first conflict on, and none that it knows to be committed.
  A leader removes none.
- **Commits**: a leader commits an entry of its own term that a majority has acknowledged. A follower commits no more
  than a leader has told it. All nodes commit the same entries.
- **Recovery**: a node regains its vote only by an entry that was proposed after its start. It neither votes nor
  acknowledges as a trusted node while it lacks an entry that one of its disks has helped to commit.

The explorer of consensus (tests/cluster/explorer) uses these rules too.
"""

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import NamedTuple

from raftbook.cluster.replication.journal import Journal
from raftbook.cluster.replication.network.messages import (
    AppendEntries,
    AppendReply,
    CommitNotice,
    Message,
    SnapshotChunk,
    VoteReply,
    VoteRequest,
)
from raftbook.extras.simulator.world.disk import SimulatedDisk
from raftbook.extras.simulator.world.machine import Machine
from raftbook.extras.simulator.world.replay import require


class _End(NamedTuple):
    """The term and index of a log's last entry. The log with the greater `_End` is more up to date."""

    term: int
    log_index: int


@dataclass(slots=True)
class _Process:
    """The state of a process at the last check, and the messages that justify its next steps."""

    ballot: tuple[int, str | None]
    is_trusted: bool
    older_entries: int
    """The number of entries that had been proposed when the process started."""
    commit_index: int = 0
    end: _End = field(default=_End(0, 0))
    terms: dict[int, int | None] = field(default_factory=dict)
    """The term of each entry in its log, by index."""
    led_term: int | None = None
    handling: tuple[str, Message] | None = None
    """The (sender, message) that the node is handling right now, if any."""
    heard_term: int = 0
    heard_commit_index: int = 0
    campaigns: dict[int, _End] = field(default_factory=dict)
    """Maps each term in which the node was a candidate to its last log entry at that time."""
    given_votes: set[tuple[int, str | None]] = field(default_factory=set)
    supporters: set[str] = field(default_factory=set)
    acknowledged: dict[str, int] = field(default_factory=dict)
    """Maps each voter to the highest index that it has acknowledged in the current term."""


class RaftRules:
    def __init__(self, founders: Collection[str]) -> None:
        self._founders = founders
        self._processes: dict[Machine, _Process] = {}
        self._leaders: dict[int, str] = {}
        self._sent_votes: dict[tuple[SimulatedDisk, int], str] = {}
        self._entries: dict[tuple[int, int | None], tuple[int | None, bytes]] = {}
        """Maps each entry's (index, term) to (the previous entry's term, the entry's command)."""
        self._ages: dict[tuple[int, int | None], int] = {}
        """Maps each entry's (index, term) to the number of entries that were proposed before it."""
        self._helped_up_to: dict[str, int] = {}
        """The highest index that was committed with each node's acknowledgement."""
        self._committed: dict[int, int | None] = {}
        """The term of each committed entry, by index."""
        self._committed_in: dict[int, int] = {}
        """The highest index that the leader of each term has committed."""

    def started(self, node: Machine) -> None:
        self._processes[node] = _Process(
            (node.journal.term, node.journal.voted_for), node.raft.is_trusted, len(self._ages)
        )
        self.log_replaced(node)

    def log_replaced(self, node: Machine) -> None:
        """Resets the tracked log after the node has loaded it from disk or installed a peer's snapshot."""
        process, journal = self._processes[node], node.journal
        process.terms = {journal.base_index: journal.term_at(journal.base_index)}
        self._note_entries(node, process, journal.base_index)
        self._note_commit(node, process, journal.commit_index)
        process.heard_commit_index = max(process.heard_commit_index, journal.commit_index, node.state.index)

    def receives(self, node: Machine, peer: str, message: Message) -> None:
        self.check(node)
        process = self._processes[node]
        process.handling = peer, message
        if type(message) is AppendEntries or type(message) is CommitNotice:
            process.heard_commit_index = max(process.heard_commit_index, message.commit_index)
        elif type(message) is SnapshotChunk:
            process.heard_commit_index = max(process.heard_commit_index, message.index)
        elif (
            type(message) is AppendReply and message.term == process.led_term and message.success and message.is_trusted
        ):
            process.acknowledged[peer] = max(process.acknowledged.get(peer, 0), message.match_index)
        elif type(message) is VoteReply and message.granted:
            if not message.pre_vote and message.term == process.ballot[0]:
                process.supporters.add(peer)
            return
        if not (type(message) is VoteRequest and message.pre_vote):
            process.heard_term = max(process.heard_term, getattr(message, "term", 0))

    def has_received(self, node: Machine) -> None:
        self.check(node)
        self._processes[node].handling = None

    def sends(self, node: Machine, peer: str, message: Message) -> None:
        process, name = self._processes[node], node.node_id
        if type(message) is AppendEntries or type(message) is CommitNotice:
            self.check(node)
            require(message.term == process.led_term, f"{name} acts as the leader of term {message.term}, but is not")
            require(message.commit_index <= process.commit_index, f"{name} announces more than it has committed")
        elif type(message) is AppendReply and message.success and message.is_trusted:
            is_durable = message.match_index <= node.journal.durable_index or message.term < node.journal.term
            require(is_durable, f"{name} acknowledges entry {message.match_index}, which is not on its disk")
            self._check_nothing_is_lost(node)
        elif type(message) is VoteRequest:
            self.check(node)
            end = process.end if message.pre_vote else process.campaigns.get(message.term)
            require(end == (message.last_term, message.last_index), f"{name} sends {message}, but its log has {end}")
        elif type(message) is VoteReply and message.granted:
            self.check(node)
            self._check_nothing_is_lost(node)
            if message.pre_vote:
                _check_candidate(name, process, message.term, peer)
                return
            require((message.term, peer) in process.given_votes, f"{name} sends {peer} a vote that its log lacks")
            first = self._sent_votes.setdefault((node.disk, message.term), peer)
            require(first == peer, f"{name} votes for {first} and for {peer} in term {message.term}")

    def check(self, node: Machine) -> None:
        """Checks the node's changes since the last check."""
        process, journal = self._processes[node], node.journal
        if (journal.term, journal.voted_for) != process.ballot:
            self._check_ballot(node, process)
        if process.led_term is None and node.raft.leads:
            self._check_election(node, process)
        if (journal.last_term, journal.last_index) != process.end:
            self._check_log(node, process)
        if (commit_index := max(journal.commit_index, node.raft.commit_index)) > process.commit_index:
            self._check_commit(node, process, commit_index)
        was_trusted, process.is_trusted = process.is_trusted, node.raft.is_trusted
        if process.is_trusted and not was_trusted and not node.raft.has_founded:
            age = self._ages.get((journal.commit_index, journal.term_at(journal.commit_index)), -1)
            require(age >= process.older_entries, f"{node.node_id} regains its vote by an entry from before its return")

    def _check_nothing_is_lost(self, node: Machine) -> None:
        """An empty founder may take its cluster for a new one. Only other empty nodes can then get its vote."""
        index = self._helped_up_to.get(node.node_id, 0)
        require(not 0 < node.journal.last_index < index, f"{node.node_id} votes, though it has lost entry {index}")

    def _check_ballot(self, node: Machine, process: _Process) -> None:
        name, (old_term, old_vote) = node.node_id, process.ballot
        term, vote = process.ballot = node.journal.term, node.journal.voted_for
        if term == old_term:
            require(old_vote is None, f"{name} changes its vote in term {term} from {old_vote} to {vote}")
        else:
            is_justified = old_term < term <= max(old_term, process.heard_term) + (vote == name)
            require(is_justified, f"{name} goes from term {old_term} to {term} without a reason")
            process.led_term, process.supporters, process.acknowledged = None, set(), {}
        if vote == name:
            process.campaigns[term] = process.end
            process.supporters.add(name)
        # A vote for the known leader needs no request: a node records one by itself after its recovery.
        elif vote is not None and vote != self._leaders.get(term):
            _check_candidate(name, process, term, vote)
        process.given_votes.add(process.ballot)

    def _check_election(self, node: Machine, process: _Process) -> None:
        name, term, journal = node.node_id, process.ballot[0], node.journal
        process.led_term, first = term, self._leaders.setdefault(term, name)
        require(first == name, f"{first} and {name} both lead term {term}")
        is_elected = self._is_majority(node, process.supporters)
        require(is_elected, f"{name} leads term {term} with only the votes of {sorted(process.supporters)}")
        index = max((index for earlier, index in self._committed_in.items() if earlier < term), default=0)
        is_complete = index <= journal.base_index or journal.term_at(index) == self._committed[index]
        require(is_complete, f"{name} leads term {term} without the committed entry {index}")

    def _check_log(self, node: Machine, process: _Process) -> None:
        name, journal, kept = node.node_id, node.journal, process.end.log_index
        while kept > journal.base_index and journal.term_at(kept) != process.terms[kept]:
            kept -= 1
        added = [(journal.term_at(at), journal.command_at(at)) for at in range(kept + 1, journal.last_index + 1)]
        if process.led_term is not None:
            require(kept == process.end.log_index, f"{name} leads, and removes its entry {kept + 1}")
            require(all(term == journal.term for term, _ in added), f"{name} leads, and adds another term's entry")
        else:
            peer, append = process.handling or ("", None)
            what = f"{name} changes its log after entry {kept}"
            require(self._leaders.get(journal.term) == peer, f"{what}, but not for the leader of term {journal.term}")
            is_sent = type(append) is AppendEntries and append.term == journal.term and append.previous_index <= kept
            require(is_sent, f"{what}, but no append of its term fits there")
            assert isinstance(append, AppendEntries)
            require(added, f"{name} removes entry {kept + 1}, which conflicts with nothing")
            require(added == list(append.entries[kept - append.previous_index :]), f"{what}, but not as {peer} has it")
            require(kept >= process.commit_index, f"{name} removes the committed entry {kept + 1}")
        self._note_entries(node, process, kept)

    def _note_entries(self, node: Machine, process: _Process, after: int) -> None:
        journal = node.journal
        for index in range(after + 1, journal.last_index + 1):
            term = process.terms[index] = journal.term_at(index)
            entry = journal.term_at(index - 1), journal.command_at(index)
            self._ages.setdefault((index, term), len(self._ages))
            is_same = self._entries.setdefault((index, term), entry) == entry
            require(is_same, f"{node.node_id} has entry {index} of term {term}, but another log differs up to there")
        process.end = _End(journal.last_term, journal.last_index)

    def _check_commit(self, node: Machine, process: _Process, index: int) -> None:
        name, term = node.node_id, process.led_term
        if term is None:
            require(index <= process.heard_commit_index, f"{name} commits entry {index}, which no leader has told it")
        else:
            holders = [name, *(peer for peer, last in process.acknowledged.items() if last >= index)]
            require(self._is_majority(node, holders), f"{name} commits entry {index}, which only {holders} have")
            # A sole voter may commit an entry of an earlier term, since no other node can be elected without it.
            is_own = node.journal.term_at(index) == term or self._is_majority(node, [name])
            require(is_own, f"{name} commits entry {index} of an earlier term by counting its copies")
            self._committed_in[term] = index
            self._helped_up_to.update(dict.fromkeys(holders, index))
        self._note_commit(node, process, index)

    def _note_commit(self, node: Machine, process: _Process, commit_index: int) -> None:
        for index in range(max(process.commit_index + 1, node.journal.base_index), commit_index + 1):
            term = node.journal.term_at(index)
            require(self._committed.setdefault(index, term) == term, f"{node.node_id} commits another entry {index}")
        process.commit_index = max(process.commit_index, commit_index)

    def _is_majority(self, node: Machine, names: Collection[str]) -> bool:
        voters = node.journal.newest_list.voters or self._founders
        return 2 * sum(voter in names for voter in voters) > len(voters)


def check_reopened(name: str, before: Journal, now: Journal, durable_ballot: tuple[int, str | None]) -> None:
    """Checks that a restart finds the entries, the term and the vote that the last process knew to be on its disk."""
    # A stored snapshot replaces a log that contradicts it, however long that is.
    is_replaced = before.term_at(now.base_index) not in (None, now.term_at(now.base_index))
    index = now.base_index if is_replaced else before.durable_index
    require(now.last_index >= index, f"{name} forgot what was on its disk: entries {now.last_index + 1} to {index}")
    same = now.term_at(index) in (None, before.term_at(index)) or index <= now.base_index
    require(same, f"{name} finds another entry {index} on its disk than it wrote")
    # A pending write may have reached the disk, with a later term or a new vote.
    term, vote = durable_ballot
    kept = now.term > term or (now.term == term and vote in (None, now.voted_for))
    require(kept, f"{name} forgot term {term} and its vote for {vote}: it finds {now.term} and {now.voted_for}")


def _check_candidate(name: str, process: _Process, term: int, candidate: str) -> None:
    peer, request = process.handling or ("", None)
    what = f"{name} votes for {candidate} in term {term}"
    require(type(request) is VoteRequest and (peer, request.term) == (candidate, term), f"{what}, which has not asked")
    assert isinstance(request, VoteRequest)
    end = _End(request.last_term, request.last_index)
    require(end >= process.end, f"{what}, whose log is behind its own: {end} against {process.end}")
