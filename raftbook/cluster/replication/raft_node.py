"""One member of the ordered log: messages in, messages out, committed entries applied.

It does no I/O of its own and knows no event loop. Whoever drives it

- hands in what arrives: `connected`, `disconnected`, `received`;
- calls `tick` after each of these, when `due_at` has come, and at once while `is_behind`;
- writes the write-ahead log's batches to disk as often as there is one, and calls `synced` after each, then `tick`;
- prepares an `installation` where there is one, elsewhere, and calls `install`.

**Nothing that promises durability leaves before its bytes are on disk** (outbox.py).
"""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final

from raftbook.cluster.replication.commit_notices import CommitNotices
from raftbook.cluster.replication.elections import Ballot, HandOver, Standing, choose_successor
from raftbook.cluster.replication.guard import (
    Comparison,
    Conflict,
    Mismatch,
    Verified,
    log_conflict,
    log_is_current,
)
from raftbook.cluster.replication.journal import REGULAR_COMMAND, Journal
from raftbook.cluster.replication.membership import Follower, Voters, decode_voters, encode_voters, is_majority
from raftbook.cluster.replication.network.binding import decode_cluster_id, encode_cluster_id
from raftbook.cluster.replication.network.messages import (
    AppendEntries,
    AppendReply,
    CommitNotice,
    Hello,
    Message,
    PeerTransport,
    Role,
    SnapshotChunk,
    SnapshotReply,
    TermNotice,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from raftbook.cluster.replication.ordered_log import LogStatus, RaftSettings, StateReplica
from raftbook.cluster.replication.outbox import Outbox
from raftbook.cluster.replication.raft_core import CANDIDATE, FOLLOWER, LEADER, RaftCore
from raftbook.cluster.replication.replicator import Replicator
from raftbook.cluster.replication.snapshot_transfer import Installation, SnapshotCollector, SnapshotSender
from raftbook.cluster.replication.storage.snapshot_store import SnapshotInfo, SnapshotStore
from raftbook.cluster.replication.storage.write_ahead_log import WriteAheadLog
from raftbook.errors import ProtocolError, SnapshotError, StorageFullError

_OUTVOTED: Final = "another node stood for election in a later term"
_LONG_ENTRY_FACTOR: Final = 3
"""After a long entry, a member excuses silent peers for the time that the entry took, multiplied by this factor."""
_MOST_PATIENCE_S: Final = 60.0
_NEVER: Final = float("inf")


class RaftNode:
    """See the module's docstring. Every method is quick, except that `tick` applies for up to `apply_slice_s`."""

    def __init__(
        self,
        *,
        node_id: str,
        founders: Voters,
        journal: Journal,
        wal: WriteAheadLog,
        snapshots: SnapshotStore,
        is_voter: bool,
        may_found: bool,
        transport: PeerTransport,
        replica: StateReplica,
        clock: Callable[[], float],
        random_source: random.Random,
        settings: RaftSettings,
        applied_index: int,
    ) -> None:
        """`founders` vote as long as the log has no list of voters. Without `may_found`, this one waits for a leader.

        `applied_index`: the last entry that `replica` holds already, from a snapshot on this node's disk.
        """
        self._node_id = node_id
        self._founders = founders
        self._journal = journal
        self.voters = journal.newest_list.voters or founders
        """The voters by the newest list in this member's log, committed or not. Every majority is one of them."""
        self.observers: Collection[str] = ()
        """Those whom this member feeds when it leads, besides the voters."""
        self.agreed_indexes: Mapping[str, int] = {}
        """By peer: up to where its state had the same digest as this one. So far, the logs need not be compared."""
        self._wal = wal
        self._snapshots = snapshots
        self._transport = transport
        self._replica = replica
        self._clock = clock
        self._random = random_source
        self._settings = settings
        self._outbox = Outbox(wal, transport)
        self._pre_ballot = Ballot()
        self._ballot = Ballot()
        is_empty = may_found and journal.last_index == 0 and node_id in founders
        self._standing = Standing(
            founders, is_voter=is_voter, is_empty=is_empty, founding_wait_s=settings.founding_wait_s
        )
        self._comparisons: dict[str, Comparison] = {}
        self._election_deadline: float
        self._patient_until = self._long_work_at = self._leader_heard_at = float("-inf")
        self._plan_first_election()
        self.lacks_room_bytes = 0
        """How large a snapshot from the leader was, for which the disk had no room."""
        self.is_old_copy = False
        """A peer has shown that this process began with less than the node once had."""
        self._notices = CommitNotices(settings.notice_wait_s)
        self._synced_position = wal.durable_position
        self._synced_at = clock()
        self.resignation = ""
        """Why this member leads no longer, in words; it means nothing before it has led."""
        self._hand_over: HandOver | None = None
        self._handed_over_term = 0
        """The last term for which this member stood at its leader's wish."""
        self._replicator = Replicator(journal, self._send_append, settings)
        self._replicator.voters = self.voters
        self._sender = SnapshotSender(snapshots, transport.send)
        self._collector = SnapshotCollector(snapshots)
        self._collected: tuple[SnapshotInfo, Comparison] | None = None
        """A snapshot that has come from the leader, until it is installed or has failed."""
        self.installation: Installation | None = None
        """A snapshot that has come from the leader and is to be prepared (see Installation)."""
        self._core = RaftCore(
            node_id=node_id, voters=self.voters, journal=journal, callbacks=self, clock=clock, settings=settings
        )
        self._core.applied_index = applied_index
        self._commit(max(applied_index, journal.commit_index))
        self._handlers: Mapping[type, Callable[..., None]] = {
            AppendEntries: self._on_append,
            AppendReply: self._on_append_reply,
            CommitNotice: self._on_commit_notice,
            VoteRequest: self._on_vote_request,
            VoteReply: self._on_vote_reply,
            SnapshotChunk: self._on_snapshot_chunk,
            SnapshotReply: self._on_snapshot_reply,
            TermNotice: lambda _, notice: self._adopt_term(notice.term),
            TimeoutNow: self._on_timeout_now,
        }

    # How it stands.

    @property
    def is_behind(self) -> bool:
        """Committed and durable entries wait to be applied."""
        return self._core.applied_index < self.commit_index

    @property
    def awaits_tick(self) -> bool:
        """After an acknowledgement: whether it gives the next `tick` anything to do."""
        return self._core.commit_is_due or self._hand_over is not None

    @property
    def is_voter(self) -> bool:
        """Its vote and its acknowledgements count."""
        return self._standing.is_voter and self._node_id in self.voters

    @property
    def committed_voters(self) -> Voters:
        return self._journal.committed_voters or self._founders

    @property
    def is_trusted(self) -> bool:
        """Its disk holds all that it ever promised, so it may vote if it is asked."""
        return self._standing.is_voter

    @property
    def leads(self) -> bool:
        return self._core.role == LEADER

    @property
    def leader(self) -> str | None:
        return self._core.leader

    @property
    def commit_index(self) -> int:
        """Up to here entries are committed and on this disk: a single node commits in memory before it has synced."""
        return min(self._core.commit_index, self._journal.durable_index)

    @property
    def applied_index(self) -> int:
        return self._core.applied_index

    @property
    def term(self) -> int:
        return self._core.term

    @property
    def in_flight(self) -> int:
        """Entries of the log that are not applied here yet."""
        return self._journal.last_index - self._core.applied_index

    @property
    def ready_to_propose(self) -> bool:
        """It leads, means to stay, and has applied its term's no-op, so all that any earlier leader committed."""
        noop_index = self._core.noop_index
        has_applied = noop_index is not None and self._core.applied_index >= noop_index
        return self.leads and has_applied and not self.is_handing_over

    @property
    def is_handing_over(self) -> bool:
        """From `hand_over` until it knows another leader or, for want of one, has given the attempt up."""
        return self._hand_over is not None

    @property
    def successor(self) -> str | None:
        """The member to which leadership is being handed over."""
        return None if self._hand_over is None else self._hand_over.successor

    def status(self) -> LogStatus:
        return LogStatus(
            role=self._role(),
            leader=self._core.leader,
            term=self._core.term,
            base_index=self._journal.base_index,
            last_index=self._journal.last_index,
            durable_index=self._journal.durable_index,
            commit_index=self.commit_index,
            applied_index=self._core.applied_index,
        )

    def _role(self) -> Role:
        if self._node_id not in self.voters:
            return "observer"
        if not self._standing.is_voter:
            return "learner"
        if self.leads:
            return "leader"
        return "candidate" if self._core.role == CANDIDATE else "follower"

    # What the driver calls.

    @property
    def due_at(self) -> float:
        """When `tick` has something to do if nothing else happens before, on the clock: a message or an election."""
        due_at = min(self._core.leader_due_at, self._notices.due_at) if self.leads else self._election_deadline
        return due_at if self._hand_over is None else min(due_at, self._hand_over.deadline)

    def propose(self, entry: bytes, entered_at: Sequence[str] = ()) -> int:
        """Append `entry` to the log of the leader that this node is; returns its index.

        `entered_at` are the nodes whose clients wait for it.
        """
        self._notices.proposed(self._journal.last_index + 1, entered_at, self._clock())
        return self._propose(REGULAR_COMMAND + entry)

    def propose_cluster_id(self, cluster_id: str) -> int:
        """As `propose`, of the entry with the id (binding.py)."""
        return self._propose(encode_cluster_id(cluster_id))

    def _propose(self, command: bytes) -> int:
        assert self.ready_to_propose
        index = self._core.add(command)
        self.replicate()
        return index

    def tick(self) -> None:
        if not self._standing.is_voter:
            self._review_standing()
        self._watch_disk()
        led = self.leads
        if led:
            if self._clock() < self._patient_until:
                self._core.excuse_silence()
            if len(self.voters) > 1 and self._disk_stalls:
                # Its followers would wait for its disk for ever: a commit needs the leader's own.
                self.resignation = f"its disk has not written anything for {self._settings.fallback_timeout_s:g} s"
                led = False
                self._core.step_down()
                self._postpone_election()
        elif self._clock() >= self._election_deadline:
            self._postpone_election()
            self._core.forget_leader()
            self._ask_for_pre_votes()
        self._core.tick()
        self._journal.committed(self._core.commit_index)
        if self.leads and self._notices.due_at < _NEVER:
            self._send_notices()
        self._begin_installation()
        if led and not self.leads:
            self.resignation = f"it had no answer from a majority for {self._settings.fallback_timeout_s:g} s"
        if self._hand_over is not None:
            self._mind_hand_over()

    def hand_over(self, among: Sequence[str] | None = None) -> bool:
        """Begin to give leadership away, to the follower that can take it soonest (see HandOver).

        `among`, where given, are the only ones that are wanted.

        From now on nothing can be proposed here, until another member leads or, after `election_timeout_max_s` at
        most, the attempt is given up; `is_handing_over` tells, and then it may be tried again.

        Returns True if an attempt is under way, False if this member does not lead or nobody could take over.
        """
        self._mind_hand_over()
        if not self.leads:
            return False
        if self._hand_over is None:
            answered_since = self._clock() - self._settings.election_timeout_min_s
            wanted = [peer for peer in self._connected_voters if among is None or peer in among]
            quiet = [peer for peer in wanted if self._core.answered_at(peer) < answered_since]
            successor = choose_successor({peer: self._replicator.progress(peer) for peer in wanted}, quiet)
            if successor is None:
                return False
            deadline = self._clock() + self._settings.election_timeout_max_s
            self._hand_over = HandOver(successor, self._core.term, deadline)
            self._mind_hand_over()
        return True

    def pause(self, peer: str) -> None:
        """`peer` has no room for more: whenever this member leads, it sends it heartbeats alone."""
        if peer not in self._replicator.paused:
            self._replicator.paused.add(peer)
            self._sender.forget(peer)

    def resume(self, peer: str) -> None:
        """`peer` has room again."""
        self._replicator.paused.discard(peer)

    def synced(self) -> None:
        """More of the write-ahead log is on disk: release what waited for it. The next `tick` does the rest."""
        self._outbox.release()
        if self.leads:
            for peer in self._connected_voters:
                self._core.set_match_index(peer, self._replicator.countable_match(peer))

    def stood_still(self, duration_s: float) -> None:
        """The driver could read no message for so long. That is no sign that the leader was silent."""
        self._election_deadline += duration_s
        self._leader_heard_at += duration_s

    def connected(self, peer: str, hello: Hello) -> None:
        self._standing.greeted(peer, peer_is_fresh=hello.fresh)
        self._comparisons.pop(peer, None)
        self._replicator.connected(peer)
        self._core.set_match_index(peer, 0)
        self._sender.forget(peer)
        self._core.connected(peer)

    def disconnected(self, peer: str) -> None:
        self._outbox.forget(peer)
        self._sender.forget(peer)
        self._core.disconnected(peer)
        if peer == self._core.leader:
            # A connection that breaks is a better witness of a dead leader than a missing heartbeat. If it was
            # only the connection, the others, who still hear the leader, will not grant the pre-vote.
            self._leader_heard_at = float("-inf")
            self._standing.leader_lost()
            soon = self._clock() + self._random.uniform(0.0, self._settings.election_timeout_min_s / 2)
            self._election_deadline = min(self._election_deadline, soon)

    def received(self, peer: str, message: Message) -> None:
        self._handlers[type(message)](peer, message)

    def reminded(self, commit_index: int) -> None:
        """A peer has seen this member with the committed entries up to there.

        If it lacks them, it runs from an old copy of its folder, and has forgotten votes and acknowledgements.
        """
        if self._standing.is_voter and self._journal.last_index < commit_index:
            self.is_old_copy = True
            self._standing.is_voter = False
            self._wal.record_voter(voter=False)
            self._pre_ballot.close()
            if self._core.role != FOLLOWER:
                self.resignation = "its folder is an old copy"
                self._core.step_down()

    def compact(self, snapshot_index: int, keep_bytes: int, keep_entries: int) -> int:
        """A snapshot at `snapshot_index` is durable: forget older entries, but keep some for followers that lag.

        A leader keeps twice as many bytes if it has to for a follower that takes long to catch up: by the time that
        this has installed a large snapshot, it would need the next one, again and again.

        Returns the new base index. The caller compacts the write-ahead log to it when no batch is under way.
        """
        if snapshot_index <= self._journal.base_index:
            # Meanwhile a later snapshot came from the leader.
            return self._journal.base_index
        index = self._journal.oldest_index_within(keep_bytes, keep_entries, snapshot_index)
        needed_index = self._needed_index()
        if needed_index < index:
            needed_entries = snapshot_index - needed_index
            index = self._journal.oldest_index_within(2 * keep_bytes, needed_entries, snapshot_index)
        self._journal.compact(index)
        return index

    def _needed_index(self) -> int:
        """The connected followers still need the entries after this one, as far as is known."""
        needed_index = self._journal.last_index
        if self.leads and self._replicator.term == self._core.term:
            for peer in self._followers:
                if peer not in self._replicator.paused:
                    held_index = max(self._replicator.progress(peer).match_index, self._sender.index_sent_to(peer))
                    needed_index = min(needed_index, max(held_index, self._journal.base_index))
        return needed_index

    def _watch_disk(self) -> None:
        synced_position = self._wal.durable_position
        if synced_position != self._synced_position or synced_position >= self._wal.position:
            self._synced_position = synced_position
            self._synced_at = self._clock()

    @property
    def _disk_stalls(self) -> bool:
        """Something waits for the disk, and nothing got there for longer than a leader may go without a majority."""
        return self._clock() - self._synced_at > self._settings.fallback_timeout_s

    # Who votes.

    @property
    def _connected_voters(self) -> tuple[str, ...]:
        return tuple([peer for peer in self._transport.connected if peer in self.voters])

    @property
    def is_dispensable(self) -> bool:
        """The other voters that are connected are a majority without this member."""
        return is_majority(self.voters, self._connected_voters)

    @property
    def _followers(self) -> tuple[str, ...]:
        """Those that are connected, and get the log when this member leads."""
        return tuple([peer for peer in self._transport.connected if peer in self.voters or peer in self.observers])

    @property
    def may_propose_voters(self) -> bool:
        """It leads, and has committed an entry of its term and the newest list of voters."""
        return self.ready_to_propose and self.commit_index >= self._journal.newest_list.index

    def propose_voters(self, voters: Voters) -> int:
        """Append a list of voters, which counts at once; returns its index. It may add or remove one node."""
        assert self.may_propose_voters
        assert len({*voters} ^ {*self.voters}) <= 1, f"{voters} differs from {self.voters} by more than one node"
        assert self._node_id in voters, "a leader does not remove itself"
        index = self._core.add(encode_voters(voters))
        self._follow_list()
        self.replicate()
        return index

    def _follow_list(self) -> None:
        """The log has changed: go by its newest list of voters."""
        voters = self._journal.newest_list.voters or self._founders
        if voters != self.voters:
            self.voters = self._replicator.voters = voters
            self._core.set_voters(voters)

    def followers(self) -> dict[str, Follower]:
        """What this leader knows of those that it feeds. O(nodes)."""
        answered_since = self._clock() - self._settings.election_timeout_min_s
        found = {}
        for peer in self._followers:
            progress = self._replicator.progress(peer)
            found[peer] = Follower(
                answers=self._core.answered_at(peer) >= answered_since,
                is_trusted=progress.is_voter,
                missing_entries=self._journal.last_index - progress.match_index,
                has_room=peer not in self._replicator.paused,
            )
        return found

    # Standing and elections.

    def _review_standing(self) -> None:
        commit_index = self.commit_index
        commit_term = self._journal.term_at(commit_index)
        caught_up_with = self._standing.caught_up_with(commit_index, commit_term, self._core.term)
        if caught_up_with is not None or self._standing.founds_cluster(self._clock()):
            self._standing.become_voter()
            self._wal.record_voter(voter=True)
            if caught_up_with is not None and self._journal.voted_for is None:
                self._core.vote_for(caught_up_with)
            self._plan_first_election()

    def _plan_first_election(self) -> None:
        """The only voter stands for election at once, since no other node can lead."""
        if self.voters == (self._node_id,):
            self._election_deadline = self._clock()
        else:
            self._postpone_election()

    def _postpone_election(self) -> None:
        timeout_s = self._random.uniform(self._settings.election_timeout_min_s, self._settings.election_timeout_max_s)
        self._election_deadline = max(self._clock(), self._patient_until) + timeout_s

    def _adopt_term(self, term: int) -> None:
        if term > self._core.term:
            self._core.adopt_term(term)
            self._postpone_election()

    def _ask_for_pre_votes(self) -> None:
        if not self.is_voter or self._disk_stalls:
            return
        self._pre_ballot.open(self._core.term + 1, self._node_id, self.voters)
        last = (self._journal.last_index, self._journal.last_term)
        request = VoteRequest(self._core.term + 1, *last, pre_vote=True, handed_over=False)
        self._transport.send_many(self._connected_voters, request)
        self._campaign_if_wanted()

    def _campaign_if_wanted(self) -> None:
        # The term may have moved on while the answers came, by a vote, or by an election won with late votes.
        if self._pre_ballot.is_won and self._pre_ballot.term == self._core.term + 1 and self._core.role != LEADER:
            self._campaign()

    def _campaign(self) -> None:
        self._pre_ballot.close()
        self._ballot.open(self._core.term + 1, self._node_id, self.voters)
        self._core.campaign()

    def _hears_a_leader(self) -> bool:
        """Whether this member has a leader, or is one that a majority answers: no reason to elect another."""
        since = self._clock() - self._settings.election_timeout_min_s
        if self.leads:
            answered = [peer for peer in self._connected_voters if self._core.answered_at(peer) >= since]
            return is_majority(self.voters, (self._node_id, *answered))
        return self._leader_heard_at >= since

    def _on_vote_request(self, peer: str, request: VoteRequest) -> None:
        if not self._standing.is_voter:
            return
        is_by_wish = request.handed_over and not request.pre_vote
        if self._hears_a_leader() and not is_by_wish:
            return
        if request.pre_vote:
            is_current = log_is_current(self._journal, request.last_index, request.last_term)
            granted = is_current and request.term > self._core.term
            term = request.term if granted else self._core.term
            self._transport.send(peer, VoteReply(term, granted=granted, pre_vote=True))
        elif request.term < self._core.term:
            # Tells the term, so that a candidate with the better log is not held back by its older term for ever.
            self._transport.send(peer, VoteReply(self._core.term, granted=False, pre_vote=False))
        else:
            self._core.vote_requested(peer, request.term, request.last_index, request.last_term)

    def _on_vote_reply(self, peer: str, reply: VoteReply) -> None:
        if not reply.granted:
            self._adopt_term(reply.term)
        elif reply.pre_vote:
            if self._pre_ballot.count(peer, reply.term):
                self._campaign_if_wanted()
        elif reply.term == self._core.term and self._core.role == CANDIDATE and self._ballot.count(peer, reply.term):
            self._core.vote_received(peer, reply.term)

    def _on_timeout_now(self, peer: str, wish: TimeoutNow) -> None:
        """Stand for election at once, without pre-votes, which nobody who hears the leader would give."""
        if wish.term < self._core.term:
            self._transport.send(peer, TermNotice(self._core.term))
            return
        follows = wish.term == self._core.term and peer == self._core.leader and self._core.role == FOLLOWER
        if follows and self.is_voter and not self._disk_stalls:
            self._handed_over_term = self._core.term + 1
            self._postpone_election()
            self._campaign()

    def send_vote_request(self, peer: str, term: int, last_index: int, last_term: int) -> None:
        handed_over = term == self._handed_over_term
        self._outbox.send(peer, VoteRequest(term, last_index, last_term, pre_vote=False, handed_over=handed_over))

    def send_vote_reply(self, peer: str, term: int) -> None:
        self._postpone_election()
        self._outbox.send(peer, VoteReply(term, granted=True, pre_vote=False))

    # The follower's side.

    def _on_append(self, peer: str, append: AppendEntries) -> None:
        for _term, command in append.entries:
            # Whatever is wrong with an entry must show before anything of the append is in the log.
            decode_voters(command)
            decode_cluster_id(command)
        comparison = self._comparison_with(peer, append.term)
        if comparison is None:
            return
        self._standing.leader_heard(peer, append.term, append.previous_index + len(append.entries))
        previous = (append.previous_index, append.previous_term)
        review = comparison.review_append(previous, append.commit_index, append.entries)
        if isinstance(review, Conflict):
            raise self._conflict(peer, review)
        if isinstance(review, Mismatch):
            index, next_index = append.previous_index, review.next_index
        else:
            index, next_index = review.verified_index, review.verified_index + 1
        success = isinstance(review, Verified)
        if self._is_unproven(comparison):
            self._transport.send(peer, AppendReply(append.term, index, next_index, success=success, is_voter=False))
            return
        self._follow(peer, append.term)
        if isinstance(review, Verified):
            self._core.append(peer, append.term, review.previous, review.commit_index, review.entries)
            self._journal.committed(self._core.commit_index)
            self._follow_list()
        self._answer_append(peer, index, next_index, success=success)

    def _on_commit_notice(self, peer: str, notice: CommitNotice) -> None:
        comparison = self._comparison_with(peer, notice.term)
        if comparison is not None and notice.term == self._core.term and not self._is_unproven(comparison):
            self._follow(peer, notice.term)
            self._commit(min(notice.commit_index, comparison.index))

    def _commit(self, index: int) -> None:
        self._core.raise_commit_index(index)
        self._journal.committed(index)

    def _answer_append(self, peer: str, index: int, next_index: int, *, success: bool) -> None:
        """`index` is the last that agrees with the leader's log or, without success, the one that does not."""
        is_voter = self._standing.is_voter
        self._outbox.send(peer, AppendReply(self._core.term, index, next_index, success=success, is_voter=is_voter))

    def _comparison_with(self, peer: str, term: int) -> Comparison | None:
        """`peer` says that it leads `term`. None if that term is over."""
        if term < self._core.term:
            self._transport.send(peer, TermNotice(self._core.term))
            return None
        if self.leads and term == self._core.term:
            raise self._conflict(peer, Conflict(self._core.noop_index or 0))
        comparison = self._comparisons.get(peer)
        if comparison is None or comparison.term != term:
            comparison = self._comparisons[peer] = Comparison(self._journal, peer, term)
        comparison.index = max(comparison.index, self.agreed_indexes.get(peer, 0))
        return comparison

    def _is_unproven(self, comparison: Comparison) -> bool:
        """A leader without a vote by this log was removed, or has got its vote later.

        It is followed only when it has shown all that is committed here, and so its own removal if there is one.
        """
        return comparison.index < self._journal.commit_index and comparison.leader not in self.voters

    def _conflict(self, peer: str, conflict: Conflict) -> Exception:
        """A leader that has no vote by this log only loses its connection, if the log can be trusted.

        Otherwise this member stops.
        """
        what = f"{peer} leads with a log that differs from that of {self._node_id} at entry {conflict.log_index}"
        if peer in self.voters or not self._standing.is_voter:
            return log_conflict(what)
        return ProtocolError(f"{what}, and the log of {self._node_id} gives it no vote; stop {peer}")

    def _follow(self, peer: str, term: int) -> None:
        if peer != self._core.leader:
            # It may hold the entries for which another leader had to send a snapshot.
            self.lacks_room_bytes = 0
        self._leader_heard_at = self._clock()
        self._pre_ballot.close()
        self._postpone_election()
        self._core.follow(peer, term)

    def _on_snapshot_chunk(self, peer: str, chunk: SnapshotChunk) -> None:
        comparison = self._comparison_with(peer, chunk.term)
        if comparison is None:
            return
        is_held = comparison.review_snapshot(chunk.index, chunk.snapshot_term)
        if isinstance(is_held, Conflict):
            raise self._conflict(peer, is_held)
        if chunk.index > self._journal.last_index and self.is_voter and self.voters == (self._node_id,):
            # Nothing was ever committed without the only voter, so it can lack nothing of its own cluster's log.
            raise self._conflict(peer, Conflict(chunk.index))
        self._follow(peer, chunk.term)
        if is_held:
            # The log has all that the snapshot covers, and maybe acknowledged entries after it: keep them.
            self._commit(chunk.index)
            self._answer_append(peer, chunk.index, chunk.index + 1, success=True)
            return
        if self._collected is not None:
            whole, _ = self._collected
            if (chunk.index, chunk.snapshot_term, chunk.digest) == (whole.index, whole.term, whole.digest):
                self._transport.send(peer, SnapshotReply(chunk.term, chunk.index, whole.size_bytes))
            # Another one has to wait, and its leader sends it again after a while.
            return
        try:
            received_bytes, info = self._collector.add(chunk)
        except SnapshotError as error:
            message = f"{peer} sent a snapshot that differs from its announcement: {error}"
            raise ProtocolError(message) from error
        except StorageFullError:
            # The leader is not answered; it begins anew after a while, or when this member has said that it has room.
            self._collector.abort()
            self.lacks_room_bytes = chunk.size_bytes
            return
        self.lacks_room_bytes = 0
        self._transport.send(peer, SnapshotReply(chunk.term, chunk.index, received_bytes))
        if info is not None:
            self._collected = (info, comparison)
            self._begin_installation()

    def _begin_installation(self) -> None:
        """A snapshot is compared with the state, so that must have all that is known to be committed."""
        if self._collected is None or self.installation is not None:
            return
        info, comparison = self._collected
        if comparison is not self._comparisons.get(comparison.leader) or comparison.term != self._core.term:
            # On another connection, this member may get entries after it. Otherwise it is sent again.
            self._collected = None
            self._snapshots.drop_incoming()
        elif self._core.applied_index == self._core.commit_index:
            self.installation = Installation(info, self._snapshots, self._replica)

    def install(self, installation: Installation) -> None:
        """It has been prepared: its state is this member's, unless that has come as far."""
        assert installation is self.installation
        self.installation = self._collected = None
        info = installation.info
        self._snapshots.accept(info.index, info.term)
        if self._core.applied_index < info.index:
            if self._journal.term_at(info.index) == info.term:
                self._journal.compact(info.index)  # The entries after it may have been acknowledged.
            else:
                self._journal.reset(info.index, info.term, installation.state.voters)
            self._follow_list()
            self._replica.restore(info.index, installation.state)
            self._core.applied_index = info.index
            self._commit(info.index)
        for comparison in self._comparisons.values():
            # What a snapshot covers is committed. The leader may be another one by now, and may not have spoken lately.
            comparison.index = max(comparison.index, info.index)
            if comparison.term == self._core.term:
                self._answer_append(comparison.leader, info.index, info.index + 1, success=True)

    def installation_failed(self, installation: Installation, *, lacks_room: bool) -> None:
        """It could not be prepared: the leader has to send one from the beginning."""
        assert installation is self.installation
        self.installation = self._collected = None
        self._snapshots.drop_incoming()
        info = installation.info
        if lacks_room:
            self.lacks_room_bytes = info.size_bytes
        if self._core.leader is not None:
            self._transport.send(self._core.leader, SnapshotReply(self._core.term, info.index, 0))

    def apply_committed(self) -> None:
        """Apply what is committed and on this node's disk, for at most a slice of time.

        A leader first sends the notices that are due, so that those nodes apply at the same time.
        """
        limit = self.commit_index
        if self._core.applied_index >= limit:
            return
        if self.leads and self._notices.commit_index < limit:
            self._notices.committed(limit, self._clock())
            self._send_notices()
            for peer in self._followers:
                if peer not in self.voters:
                    self._replicate_to(peer)
            self._transport.flush()
        began_at = self._clock()
        while self._core.applied_index < limit:
            index = self._core.applied_index + 1
            command = self._journal.command_at(index)
            if command[:1] == REGULAR_COMMAND:
                self._replica.apply(index, command[1:])
            else:
                self._replica.advance(index, decode_voters(command), decode_cluster_id(command))
            self._core.applied_index = index
            took_s = self._clock() - began_at
            if took_s >= self._settings.apply_slice_s:
                if self._long_work_at >= began_at and took_s >= self._settings.election_timeout_min_s / 2:
                    self._allow_for_long_entry(min(_LONG_ENTRY_FACTOR * took_s, _MOST_PATIENCE_S))
                break

    def _allow_for_long_entry(self, duration_s: float) -> None:
        """Its peers have to apply the same entry, so their silence is no failure, even after a message."""
        self._patient_until = self._clock() + duration_s
        self.stood_still(duration_s)
        self._core.excuse_silence()
        self._synced_at = self._clock()

    def show_leadership(self) -> None:
        """Call this in the middle of an entry that is long at all members. A leader says that it still leads."""
        self._long_work_at = self._clock()
        if self.leads:
            self._transport.send_many(self._connected_voters, CommitNotice(self._core.term, self.commit_index))

    # The leader's side.

    def replicate(self) -> None:
        """Called by the core whenever there is something to send: an entry, a heartbeat."""
        self._core.heartbeat_sent()
        if self._replicator.term != self._core.term:
            noop_index = self._core.noop_index
            assert noop_index is not None
            self._pre_ballot.close()
            self._ballot.close()
            self._sender.forget_all()
            self._collector.abort()
            self._replicator.lead(self._core.term, self._followers, noop_index)
            self._notices = CommitNotices(self._settings.notice_wait_s)
            self.resignation = _OUTVOTED
        for peer in self._followers:
            self._replicate_to(peer)

    def _send_append(self, peer: str, append: AppendEntries) -> bool:
        self._notices.told(peer, append.commit_index)
        return self._transport.send(peer, append)

    def _send_notices(self) -> None:
        peers = self._notices.take_due(self._connected_voters, self._clock())
        if peers:
            self._transport.send_many(peers, CommitNotice(self._core.term, self._notices.commit_index))

    def _replicate_to(self, peer: str) -> None:
        self._replicator.replicate(peer, self.commit_index, self._clock())
        if self._replicator.progress(peer).needs_snapshot and peer not in self._replicator.paused:
            self._sender.offer(peer, self._core.term, self._clock())

    def _on_append_reply(self, peer: str, reply: AppendReply) -> None:
        self._adopt_term(reply.term)
        if not self.leads or reply.term != self._core.term:
            return
        if reply.is_voter:
            # Nothing can be committed with the help of learners alone, so their answers keep no leader in office.
            self._core.heard_from(peer)
        send_more = self._replicator.answered(peer, reply)
        self._core.set_match_index(peer, self._replicator.countable_match(peer))
        if not self._replicator.progress(peer).needs_snapshot:
            self._sender.forget(peer)
        elif reply.success:
            self._sender.acknowledged(peer, reply.match_index)
        if send_more:
            self._replicate_to(peer)

    def _on_snapshot_reply(self, peer: str, reply: SnapshotReply) -> None:
        if self.leads and reply.term == self._core.term:
            if self._replicator.progress(peer).is_voter:
                self._core.heard_from(peer)
            self._sender.answered(peer, reply, self._core.term, self._clock())

    def _mind_hand_over(self) -> None:
        """Ask the successor to stand as soon as it holds the whole log, and end an attempt that is over."""
        attempt = self._hand_over
        if attempt is None:
            return
        connected = self._transport.connected
        if attempt.is_over(self._node_id, self._core.term, self._core.leader, connected, self._clock()):
            self._hand_over = None
            if self.leads:
                self.resignation = _OUTVOTED
        elif self.leads and not attempt.has_asked and self._holds_whole_log(attempt.successor):
            attempt.has_asked = self._transport.send(attempt.successor, TimeoutNow(attempt.term))
            self.resignation = f"it handed leadership over to {attempt.successor}"

    def _holds_whole_log(self, peer: str) -> bool:
        return self._replicator.progress(peer).match_index == self._journal.last_index
