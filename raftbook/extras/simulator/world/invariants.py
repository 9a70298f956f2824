"""The invariants of a simulated cluster, checked at every step of a run and at its end.

Together they ensure that an order reported as accepted is final, wherever and however often it is submitted:

- **Durability**: an entry is on the disks of a majority of voters when a leader first announces or applies it as
  committed. A restarted node finds the entries, term and vote that it knew to be on its disk.
  No crash and no failed write leaves a log that counts as damaged.
  No node acknowledges an entry before its disk has synced it, or an entry that its leader does not have.
- **No missed wake-up**: a node that could commit, apply or write something has a step scheduled.
  Each step flushes the transport. A leader flushes it before its event loop waits for the disk.
- **One log**: all nodes and processes apply the same entry at each index, in order.
- **Exactly once**: a submitted command is executed at one index, with the bytes that the node received.
- **Real time**: a command is logged only after a node received it, so it follows all commands answered earlier.
- **One state**: two nodes that have applied the same index have the same running hash (`chain_digest`).
- **Money**: on each node and after every entry, the balances and the collateral of an asset add up to its deposits
  minus its withdrawals. Only a recorded debt makes a free balance negative. Held funds cover the open orders.
- **A minority of wrong clocks** never moves log time ahead.

raft_rules.py checks each vote, append, truncation, commit and recovery. These rules of Raft are checked here:

- **One leader**: a term has at most one leader. A leader steps down if it hears from no majority within its timeout.
- **Monotonicity**: a process's term and commit index never fall. A member that reaches no majority keeps its term.
- **Voters change step by step**: a leader proposes a voter list that differs by one node, and only after committing the
  previous list and an entry of its own term. Non-voters get committed entries only.

An InvariantError ends the run at the moment of the fault, when its cause can still be seen. At the end, replay.py
executes the whole log again.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from raftbook.cluster.replication.journal import REGULAR_COMMAND, Journal, ListedVoters
from raftbook.cluster.replication.membership import decode_voters, is_majority
from raftbook.cluster.replication.network.binding import decode_cluster_id
from raftbook.cluster.replication.network.messages import (
    AppendEntries,
    AppendReply,
    CommitNotice,
    Message,
    TimeoutNow,
)
from raftbook.engine.snapshots.money_invariants import check_money
from raftbook.errors import DamagedLogError, LogConflictError, RaftbookError
from raftbook.extras.simulator.world.machine import MAX_CLOCK_ERROR_NS, Machine
from raftbook.extras.simulator.world.raft_rules import RaftRules, check_reopened
from raftbook.extras.simulator.world.replay import Decided, InvariantError, replay, require
from raftbook.extras.simulator.world.surroundings import Surroundings
from raftbook.records.history.selection import items_of_entry
from raftbook.vocabulary import encode_command, split_entry
from raftbook.vocabulary.commands import RaiseLevel
from raftbook.vocabulary.execution import EntryResult, Execution
from raftbook.vocabulary.types import CONFIGURATION_ORIGIN, NEWEST_LEVEL, NO_ORIGIN

UNIQUE_BYTES: Final = 32
"""An entry longer than this is unlikely to match other bytes on the disk by chance."""
STEP_DOWN_SLACK_S: Final = 0.6
"""The extra time that a leader without a majority gets to step down, since it checks its timeout only at each tick."""


@dataclass(slots=True)
class _Seen:
    """The state of a process at the last check."""

    heard: dict[str, float]
    """Maps each peer to the last time that this node heard from it, or was known to be connected to it."""
    durable_ballot: tuple[int, str | None]
    """The term and vote at the last moment when the node's whole log was on disk."""
    voters: ListedVoters
    """The newest list of voters in the node's log."""
    progress: tuple[int, int] = (0, 0)
    applied_index: int = 0
    elected: tuple[int, float] = (0, 0.0)
    """The last term that the node has led, and when it became leader."""


class Invariants:
    def __init__(self, cluster: Surroundings[Machine]) -> None:  # noqa: PLR0915 (it counts docstrings)
        self._cluster = cluster
        self._seen: dict[str, _Seen] = {}
        self._taken: dict[tuple[str, int], bytes] = {}
        """Maps (origin, sequence) to the encoded command, for every command that a node has queued for the log."""
        founding, founders = cluster.settings.founding_commands, cluster.settings.founders
        raises = [encode_command(RaiseLevel(level)) for level in (cluster.settings.earlier_level, NEWEST_LEVEL)]
        after_raise = (*founders, *founding, *cluster.settings.founding_limits)
        self._configurations = [*((raised, *after_raise) for raised in raises), (*founding, *founders)]
        """The valid sequences of setup commands at the log's start, one per release that the first leader may run."""
        self._highest_term = 0
        self._transfers: set[tuple[str, int]] = set()
        """The leadership transfers seen, as (node asked to take over, the term that it was asked to start)."""
        self._committed_index = 0
        """The highest index that a leader has announced as committed."""
        self._clocks_are_outvoted = False
        """Whether half or more of the voters ever had wrong clocks. Log time may then be ahead for good."""
        self.history: dict[int, list[bytes]] = {}
        """Maps a log index to the records that every node's history database must have for it."""
        self.is_unscripted = False
        """True in random runs, where no test forges messages or bypasses a node's loop. Some checks need that."""
        self.rules: RaftRules | None = None
        """The per-step checks of Raft's rules. None until `check_each_step` enables them."""
        self.needs_pre_vote = True
        """Whether a node that reaches no majority must keep its term."""
        self.leaders: dict[int, str] = {}
        """The leader of each term."""
        self.decided: dict[int, Decided] = {}
        """Maps each index that any node has applied to the entry applied there."""
        self.digests: dict[int, bytes] = {}
        """The chain digest at each index, from the first node that applied it."""
        self.executed: dict[tuple[str, int], int] = {}
        """Maps a command's (origin, sequence) to the log index at which it was executed."""
        self.refused: set[tuple[str, int]] = set()
        self.skipped: dict[tuple[str, int], str] = {}
        """Maps (origin, sequence) to the reason, for commands that were skipped, such as resent duplicates."""
        self.answers: list[Execution] = []
        """The executions that were reported to clients."""
        self.events: Counter[str] = Counter()
        """The exchange's events by kind, and by reason where there is one. They are counted at the end."""
        self.commands: Counter[str] = Counter()
        """The executed commands by op. They are counted at the end."""
        self.recoveries: Counter[str] = Counter()
        """How often each kind of recovery happened, by the names in reach.py."""
        self.halts: Counter[str] = Counter()
        """How often a process halted or failed to start, by error code."""
        self.submissions = 0
        """The number of commands that clients have sent to running nodes, including refused ones."""
        self.checks_made = 0
        self.needs_durability = True
        """Whether durability is checked. A test whose cluster is meant to lose data switches it off."""
        self.wrong_clocks: Sequence[str] | None = None
        """The nodes whose wall clocks may be wrong by any amount. None turns off the check of log time."""
        self.tainted: set[str] = set()
        """Nodes whose memory was damaged on purpose; their states are not compared until they start again."""

    def check_each_step(self) -> None:
        """Begins the checks of raft_rules.py. Call it before the first message, and forge none afterwards."""
        self.rules = RaftRules(self._cluster.member_ids)
        for node in self._cluster.running:
            self.rules.started(node)

    # Hooks that the simulated nodes call.

    def node_started(self, node: Machine) -> None:
        journal = node.journal
        if self.rules:
            self.rules.started(node)
        ballot = (journal.term, journal.voted_for)
        self._seen[node.node_id] = _Seen(self._all_now(node), ballot, journal.newest_list)
        self.recoveries["a node starts from its snapshot"] += node.state.index > 0
        self.recoveries["a node starts with its recent results"] += bool(node.service.submissions.held_results())
        self.state_restored(node, node.state.index)

    def node_halted(self, node: Machine, error: RaftbookError) -> None:
        self.halts[error.code] += 1
        is_wrong = isinstance(error, LogConflictError) and self.needs_durability and not self.tainted
        require(not is_wrong, f"{node.node_id} halts, though nobody has made a mistake: {error}")
        is_false_alarm = isinstance(error, DamagedLogError) and not node.disk.is_damaged
        require(not is_false_alarm, f"{node.node_id} finds its log damaged, though no bit has flipped: {error}")

    def disk_replaced(self, node: Machine) -> None:
        """Only the checks of accidents need to know this."""

    def files_opened(self, node: Machine, before: Journal, now: Journal, all_was_durable: bool) -> None:
        """Checks the files after a restart. `all_was_durable` means that no write was pending."""
        name = node.node_id
        check_reopened(name, before, now, self._seen[name].durable_ballot if name in self._seen else (0, None))
        found, written = (now.term, now.voted_for), (before.term, before.voted_for)
        require(found == written or not all_was_durable, f"{name} finds term and vote {found}, but wrote {written}")

    def node_moved(self, node: Machine) -> None:
        raft, name, journal, seen = node.raft, node.node_id, node.journal, self._seen[node.node_id]
        self.checks_made += 1
        if self.rules:
            self.rules.check(node)
        now, before = (raft.term, raft.commit_index), seen.progress
        if now != before:
            require(now[0] >= before[0], f"{name} went from term {before[0]} back to {now[0]}")
            require(now[1] >= before[1], f"{name} went from commit index {before[1]} back to {now[1]}")
            seen.progress = now
        if journal.is_durable:
            seen.durable_ballot = (journal.term, journal.voted_for)
        if raft.leads:
            leader = self.leaders.setdefault(raft.term, name)
            if seen.elected[0] != raft.term:
                seen.elected = (raft.term, self._cluster.scheduler.now)
            require(leader == name, f"{leader} and {name} both lead term {raft.term}")
            require(name in raft.voters, f"{name} leads, though only {raft.voters} vote")
            self._committed(node, raft.commit_index)
        if journal.newest_list is not seen.voters:
            self._voters_changed(node, seen.voters, journal.newest_list)
            seen.voters = journal.newest_list
        if raft.term > self._highest_term:
            self._highest_term = raft.term
            # Exempt leadership transfers: a leader may ask even an isolated follower to start a new term.
            if self.needs_pre_vote and self._is_alone(node) and (name, raft.term) not in self._transfers:
                raise InvariantError(f"{name} reaches no majority, and yet begins term {raft.term}")

    def _voters_changed(self, node: Machine, before: ListedVoters, now: ListedVoters) -> None:
        voters, wrong = now.voters or self._cluster.member_ids, self.wrong_clocks or ()
        self._clocks_are_outvoted |= 2 * len({*voters} & {*wrong}) >= len(voters)
        term, committed_index = node.raft.term, node.raft.commit_index
        if node.raft.leads and node.journal.term_at(now.index) == term:
            what = f"{node.node_id} proposes the voters {voters} at {now.index}"
            changed = {*voters} ^ {*(before.voters or self._cluster.member_ids)}
            require(len(changed) <= 1, f"{what}, which changes {sorted(changed)} at a time")
            require(before.index <= committed_index, f"{what}, though the list at {before.index} is not committed")
            has_committed = node.journal.term_at(committed_index) == term
            require(has_committed, f"{what}, before it has committed an entry of term {term}")

    def message_sent(self, node: Machine, peer: str, message: Message) -> None:
        """Checks a message that may acknowledge entries, vote, announce a commit, or transfer leadership."""
        if isinstance(message, TimeoutNow):
            self._transfers.add((peer, message.term + 1))
        elif type(message) is AppendReply and message.success:
            self._check_acknowledgement(node, self._cluster.nodes[peer], message)
        elif isinstance(message, CommitNotice | AppendEntries) and node.raft.leads:
            self._committed(node, message.commit_index)
            if isinstance(message, AppendEntries) and message.entries and peer not in node.raft.voters:
                last = message.previous_index + len(message.entries)
                require(last <= message.commit_index, f"{node.node_id} sends {peer}, which has no vote, entry {last}")
        if self.rules:
            self.rules.sends(node, peer, message)

    def _check_acknowledgement(self, node: Machine, leader: Machine, reply: AppendReply) -> None:
        index, journal = reply.match_index, node.journal
        if not journal.base_index < index <= journal.durable_index:
            return
        if len(command := journal.command_at(index)) > UNIQUE_BYTES and node.disk.is_unsynced(command):
            raise InvariantError(f"{node.node_id} acknowledges entry {index} before its disk has synced it")
        if self.is_unscripted and leader.leads and leader.raft.term == reply.term == journal.term:
            is_same = index <= leader.journal.base_index or leader.journal.term_at(index) == journal.term_at(index)
            require(is_same, f"{node.node_id} acknowledges an entry {index} that its leader does not have")

    def _committed(self, node: Machine, commit_index: int) -> None:
        """Checks a commit index that a leader announces or acts on."""
        for index in range(self._committed_index + 1, commit_index + 1):
            term, voters = node.journal.term_at(index), node.raft.voters
            nodes = self._cluster.nodes.values()
            holders = [n.node_id for n in nodes if any(_holds(journal, index, term) for journal in n.journals.values())]
            if self.needs_durability:
                is_durable = is_majority(voters, holders)
                require(is_durable, f"entry {index} is committed, but only on the disks of {holders}, not of {voters}")
            self._committed_index = index

    def node_ticked(self, node: Machine) -> None:
        for peer in self._cluster.network.reaching(node.node_id):
            self.message_received(node, peer)
        if node.raft.leads and self._is_alone(node):
            # A new leader's step-down timeout counts from its election, since the votes may have arrived long before.
            term, elected_at = self._seen[node.node_id].elected
            is_new = term != node.raft.term or not self._is_long_ago(node, elected_at)
            require(is_new, f"{node.node_id} has heard from no majority for long and still leads")

    def node_sleeps(self, node: Machine) -> None:
        """Checks that a node with no step scheduled has nothing left to commit, apply or write."""
        if self.is_unscripted and not node.is_stopping and not node.service.loop.writer.is_busy:
            raft = node.raft
            can_commit = raft.leads and raft.awaits_tick and len(raft.voters) > 1 and not raft.is_transferring
            if can_commit or raft.is_behind or node.journal.durable_index < node.journal.last_index:
                raise InvariantError(f"{node.node_id} sleeps, though it has work: {node.status}")

    def _is_alone(self, node: Machine) -> bool:
        """Returns whether the node has heard from no majority for longer than the leader's step-down timeout."""
        now = self._cluster.scheduler.now
        heard, voters = self._seen[node.node_id].heard, node.raft.voters
        # A voter not yet in `heard` was just promoted, so it has answered recently.
        times = sorted([now if voter == node.node_id else heard.setdefault(voter, now) for voter in voters])
        return self._is_long_ago(node, times[(len(voters) - 1) // 2])

    def _is_long_ago(self, node: Machine, moment: float) -> bool:
        fallback_s = self._cluster.settings.raft.fallback_timeout_s / node.clock_rate
        return self._cluster.scheduler.now - moment > fallback_s + STEP_DOWN_SLACK_S

    def message_received(self, node: Machine, peer: str) -> None:
        self._seen[node.node_id].heard[peer] = self._cluster.scheduler.now

    def node_resumed(self, node: Machine) -> None:
        """Restarts the node's timers for hearing from peers, so that time spent paused does not count as silence."""
        self._seen[node.node_id].heard = self._all_now(node)

    def _all_now(self, node: Machine) -> dict[str, float]:
        peers = (peer for peer in self._cluster.nodes if peer != node.node_id)
        return dict.fromkeys(peers, self._cluster.scheduler.now)

    def taken(self, origin: str, first_sequence: int, raw_commands: Sequence[bytes]) -> None:
        """Records the commands that a node has queued for the log, and checks that no sequence number repeats."""
        for sequence, raw in enumerate(raw_commands, first_sequence):
            require((origin, sequence) not in self._taken, f"{origin} gave the number {sequence} twice")
            self._taken[origin, sequence] = raw

    def entry_comes(self, node: Machine, index: int, entry: bytes | None) -> None:
        """Checks an entry just before the node applies it."""
        name, seen = node.node_id, self._seen[node.node_id]
        require(index == seen.applied_index + 1, f"{name} applied {index} after {seen.applied_index}")
        seen.applied_index = index
        decided = _decided(node.journal, index)
        require(decided.entry == entry, f"{name} applied another entry at {index} than it has in its log")
        # Also check a former leader of this term: it may have committed the entry just before stepping down.
        if node.raft.leads or self.leaders.get(node.raft.term) == name:
            self._committed(node, index)
        if index not in self.decided:
            is_committed = index <= self._committed_index or not self.needs_durability
            require(is_committed, f"{name} applied {index}, which no leader had committed")
            self._check_taken(index, entry)
        if self.rules:
            self.rules.check(node)
        known = self.decided.setdefault(index, decided)
        require(known == decided, f"{name} applied another entry at {index}: {decided}, not {known}")

    def _check_taken(self, index: int, entry: bytes | None) -> None:
        _, runs = split_entry(entry or b"") or (0, ())
        for run in runs:
            for sequence, raw in enumerate(run.raw_commands, run.first_sequence):
                if run.origin == CONFIGURATION_ORIGIN:
                    possible = [config for config in self._configurations if raw in config[sequence - 1 : sequence]]
                    self._configurations, is_known = possible, bool(possible)
                else:
                    is_known = self._taken.get((run.origin, sequence)) == raw
                require(is_known, f"{run.origin}/{sequence} at {index} is not what anybody submitted")

    def entry_applied(self, node: Machine, index: int, result: EntryResult) -> None:
        """Checks the node's state after it has applied an entry."""
        if node.node_id in self.tainted:
            return
        self._check_digest(node, index)
        self._check_log_time(node)
        check_money(node.state.exchange)
        self.recoveries["an entry is cut"] += result.is_cut
        if index not in self.history:
            self.history[index] = items_of_entry(result, node.state.exchange.feature_level)
            self.refused.update((one.origin, one.sequence) for one in result if not one.accepted)
            for run in result.runs:
                for position, (reason, _) in (run.skips or {}).items():
                    self.skipped[run.origin, run.first_sequence + position] = reason
        for execution in result:
            if execution.origin != NO_ORIGIN:
                dot = (execution.origin, execution.sequence)
                first = self.executed.setdefault(dot, index)
                require(first == index, f"{dot} was executed at {first} and at {index}")

    def state_restored(self, node: Machine, index: int) -> None:
        self._seen[node.node_id].applied_index = index
        self.tainted.discard(node.node_id)
        if self.rules:
            self.rules.log_replaced(node)
        self._check_digest(node, index)

    def _check_digest(self, node: Machine, index: int) -> None:
        digest = node.state.chain_digest
        require(self.digests.setdefault(index, digest) == digest, f"{node.node_id} has another digest at {index}")

    def _check_log_time(self, node: Machine) -> None:
        wrong = self.wrong_clocks
        if wrong is None or 2 * len(wrong) >= len(self._cluster.member_ids) or self._clocks_are_outvoted:
            return
        cluster = self._cluster
        # Allow for drift: a node extrapolates a silent peer's wall clock with its own monotonic clock.
        drift_ns = int(cluster.settings.clock_drift * (cluster.scheduler.now - cluster.started_at) * 1e9)
        latest_ns = cluster.scheduler.time_ns + MAX_CLOCK_ERROR_NS + drift_ns
        ahead_ns = node.state.exchange.time - latest_ns
        require(ahead_ns <= 0, f"log time is {ahead_ns} ns ahead, though only {self.wrong_clocks} have wrong clocks")

    # Final checks.

    def finished(self) -> None:
        """Checks that every member has all entries that were ever applied anywhere, and no others."""
        members = self._cluster.members
        last = max(self.decided, default=0)
        for node in members:
            name, journal = node.node_id, node.journal
            require(node.raft.applied_index >= last, f"{name} lacks entries up to {last}")
            for index in range(journal.base_index + 1, node.raft.applied_index + 1):
                require(_decided(journal, index) == self.decided[index], f"{name}: another entry at {index}")
            require(not node.has_work_left, f"{name} has submissions that were not executed: {node.intake.state()}")
            node.state.exchange.check()
        states = {node.node_id: node.state for node in members}
        self.commands, self.events = replay(self.decided, self.digests, self.answers, states, self._cluster.settings)
        self.recoveries["another leader is elected"] = max(0, len(self.leaders) - 1)
        copies = [answer for answer in self.answers if getattr(answer.events[0], "duplicate", False)]
        self.recoveries["a client gets the answer to a copy"] = len(copies)


def _decided(journal: Journal, index: int) -> Decided:
    term, command = journal.term_at(index), journal.command_at(index)
    assert term is not None
    entry = command[1:] if command[:1] == REGULAR_COMMAND else None
    return Decided(term, entry, decode_voters(command), decode_cluster_id(command))


def _holds(journal: Journal, index: int, term: int | None) -> bool:
    return index <= journal.base_index or (index <= journal.durable_index and journal.term_at(index) == term)
