# Compiled with mypyc.
"""Decides when a member campaigns for leadership, and which candidate gets its vote.

elections.py explains the rules: pre-votes, leader stickiness, and the standing of a member with an empty disk.
"""

import random
from collections.abc import Callable

from raftbook.cluster.replication.elections import Ballot, Standing
from raftbook.cluster.replication.electorate import Electorate
from raftbook.cluster.replication.guard import log_is_current
from raftbook.cluster.replication.journal import Journal
from raftbook.cluster.replication.membership import is_majority
from raftbook.cluster.replication.network.messages import (
    PeerTransport,
    TermNotice,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.cluster.replication.outbox import Outbox
from raftbook.cluster.replication.raft_core import RaftCore
from raftbook.cluster.replication.storage.write_ahead_log import WriteAheadLog
from raftbook.cluster.replication.sync_watch import SyncWatch
from raftbook.cluster.replication.syncobj import CANDIDATE, FOLLOWER, LEADER


class VoterSide:
    """Runs the election timer, asks for votes and grants them, and tracks whether this member may vote."""

    def __init__(
        self,
        *,
        node_id: str,
        standing: Standing,
        core: RaftCore,
        journal: Journal,
        wal: WriteAheadLog,
        disk: SyncWatch,
        electorate: Electorate,
        transport: PeerTransport,
        outbox: Outbox,
        clock: Callable[[], float],
        random_source: random.Random,
        settings: RaftSettings,
    ) -> None:
        self._node_id = node_id
        self._standing = standing
        self.has_founded = False
        self._core = core
        self._journal = journal
        self._wal = wal
        self._disk = disk
        self._electorate = electorate
        self._transport = transport
        self._outbox = outbox
        self._clock = clock
        self._random = random_source
        self._settings = settings
        self._pre_ballot = Ballot()
        self._ballot = Ballot()
        self._patient_until = self._leader_heard_at = float("-inf")
        self._transfer_term = 0
        """The last term in which this member campaigned because of a leadership transfer."""
        self._awaits_disk = False
        self.election_at = 0.0
        """The time at which this member asks for pre-votes, unless it hears from a leader before."""
        self._plan_first_election()

    # Deciding whether this member may vote, or is still recovering.

    @property
    def is_trusted(self) -> bool:
        """Whether the disk has all of this member's votes and acknowledged entries. False while it is recovering."""
        return self._standing.is_trusted

    @property
    def has_vote(self) -> bool:
        """Whether this member is a trusted voter, so that its votes and acknowledgements count."""
        return self._standing.is_trusted and self._node_id in self._electorate.voters

    def greeted(self, peer: str, *, peer_is_fresh: bool) -> None:
        self._standing.greeted(peer, peer_is_fresh=peer_is_fresh)

    def review_standing(self, recovered_from: str | None) -> None:
        """Makes a recovering member trusted if it has recovered from this leader, or if it founds a new cluster."""
        if recovered_from is not None or self._standing.founds_cluster(self._clock()):
            self.has_founded = recovered_from is None
            self._standing.trust()
            # Store the commit index first. Without a list of voters, a restart needs it to find the founders.
            self._wal.record_commit()
            if recovered_from is not None and self._journal.voted_for is None:
                self._core.vote_for(recovered_from)
            self._wal.record_voter(voter=True)
            self._plan_first_election()

    def distrust(self) -> None:
        """Puts the member into recovery, since its disk may lack votes and acknowledgements that it once gave."""
        self.has_founded = self._standing.is_trusted = False
        self._wal.record_voter(voter=False)
        self._pre_ballot.close()

    # The election timer, which starts a campaign when no leader is heard.

    def tick(self) -> None:
        """Asks for votes if no leader was heard in time. Call it only while this member does not lead."""
        if self._awaits_disk:
            # An election that waits for this member's own disk has not failed. A candidate's voters need as long again.
            # The timeouts must also differ by whole syncs, or the same rivals would split the votes each time.
            self.postpone_election()
            syncs = self._random.uniform(0.0, 2.0) + (1 if self._core.role == CANDIDATE else 0)
            self.election_at += syncs * self._disk.last_sync_s
        self._awaits_disk = self._journal.is_writing_vote and self._core.leader is None
        if self._clock() >= self.election_at and not self._is_learning_founders:
            self.postpone_election()
            self._core.forget_leader()
            self._ask_for_pre_votes()

    @property
    def _is_learning_founders(self) -> bool:
        """Whether the log has no list of voters, and an entry that is still to be applied may name the founders."""
        return not self._electorate.is_listed and self._core.applied_index < self._journal.durable_commit_index

    @property
    def _may_stand(self) -> bool:
        stalls = self._disk.waited_s > self._settings.fallback_timeout_s
        return self.has_vote and not stalls and not self._is_learning_founders

    def _plan_first_election(self) -> None:
        """Sets the election timer. A lone voter campaigns at once, since no other node can lead."""
        if self._electorate.voters == (self._node_id,):
            self.election_at = self._clock()
        else:
            self.postpone_election()

    def postpone_election(self) -> None:
        timeout_s = self._random.uniform(self._settings.election_timeout_min_s, self._settings.election_timeout_max_s)
        self.election_at = max(self._clock(), self._patient_until) + timeout_s

    def adopt_term(self, term: int) -> None:
        if term > self._core.term:
            self._core.adopt_term(term)
            self.postpone_election()

    def leader_heard(self) -> None:
        self._standing.leader_heard()
        self._leader_heard_at = self._clock()
        self._pre_ballot.close()
        self.postpone_election()

    def leader_lost(self) -> None:
        """Brings the election forward after the connection to the leader broke.

        That is a better sign of a dead leader than a missing heartbeat. If only the connection failed, the others still
        hear the leader, and will not grant the pre-vote.
        """
        self._leader_heard_at = float("-inf")
        soon = self._clock() + self._random.uniform(0.0, self._settings.election_timeout_min_s / 2)
        self.election_at = min(self.election_at, soon)

    def stood_still(self, duration_s: float) -> None:
        """Delays the election by the time for which this process was stalled, and could not hear the leader."""
        self.election_at += duration_s
        self._leader_heard_at += duration_s

    def extend_election_timeout(self, duration_s: float) -> None:
        """Tolerates silent peers for `duration_s`, even if a message resets the election timer meanwhile."""
        self._patient_until = self._clock() + duration_s
        self.stood_still(duration_s)

    @property
    def is_patient(self) -> bool:
        return self._clock() < self._patient_until

    # Campaigning: asking for pre-votes and votes, and counting them.

    def _ask_for_pre_votes(self) -> None:
        if not self._may_stand:
            return
        self._pre_ballot.open(self._core.term + 1, self._node_id, self._electorate.voters)
        last = (self._journal.last_index, self._journal.last_term)
        request = VoteRequest(self._core.term + 1, *last, pre_vote=True, handed_over=False)
        self._transport.send_many(self._electorate.connected_voters, request)
        self._campaign_if_wanted()

    def _campaign_if_wanted(self) -> None:
        # Check the term and role again. While the pre-votes arrived, this member may have voted in a later term, or won
        # an election by late votes.
        if self._pre_ballot.is_won and self._pre_ballot.term == self._core.term + 1 and self._core.role != LEADER:
            self._campaign()

    def _campaign(self) -> None:
        self._pre_ballot.close()
        self._ballot.open(self._core.term + 1, self._node_id, self._electorate.voters)
        self._core.campaign()

    def request_vote(self, peer: str, term: int, last_index: int, last_term: int) -> None:
        handed_over = term == self._transfer_term
        self._outbox.send(peer, VoteRequest(term, last_index, last_term, pre_vote=False, handed_over=handed_over))

    def on_vote_reply(self, peer: str, reply: VoteReply) -> None:
        if not reply.granted:
            self.adopt_term(reply.term)
        elif self._is_outdated(self._pre_ballot if reply.pre_vote else self._ballot):
            return
        elif reply.pre_vote:
            if self._pre_ballot.count(peer, reply.term):
                self._campaign_if_wanted()
        elif reply.term == self._core.term and self._core.role == CANDIDATE and self._ballot.count(peer, reply.term):
            self._core.vote_received(peer, reply.term)

    def _is_outdated(self, ballot: Ballot) -> bool:
        """Whether a snapshot has changed the voters since this member asked. The core would count by the new list."""
        return ballot.voters != self._electorate.voters

    def on_timeout_now(self, peer: str, wish: TimeoutNow) -> None:
        """Campaigns at once for a leadership transfer. It skips the pre-vote, which fails while the leader is heard."""
        if wish.term < self._core.term:
            self._transport.send(peer, TermNotice(self._core.term))
            return
        follows = wish.term == self._core.term and peer == self._core.leader and self._core.role == FOLLOWER
        if follows and self._may_stand:
            self._transfer_term = self._core.term + 1
            self.postpone_election()
            self._campaign()

    def elected(self) -> None:
        self._pre_ballot.close()
        self._ballot.close()

    # Voting: answering the requests of other candidates.

    def on_term_notice(self, _peer: str, notice: TermNotice) -> None:
        self.adopt_term(notice.term)

    def on_vote_request(self, peer: str, request: VoteRequest) -> None:
        if not self._standing.is_trusted:
            return
        is_transfer = request.handed_over and not request.pre_vote
        if self._hears_a_leader() and not is_transfer:
            return
        if request.pre_vote:
            if self._journal.is_writing_vote:
                return  # An election waits for this disk. Another one would end it, and then wait just as long.
            is_current = log_is_current(self._journal, request.last_index, request.last_term)
            granted = is_current and request.term > self._core.term
            term = request.term if granted else self._core.term
            self._transport.send(peer, VoteReply(term, granted=granted, pre_vote=True))
        elif request.term < self._core.term:
            # Refuse the vote, and tell the candidate the current term. Otherwise a candidate with a more complete log
            # but an old term might never be elected.
            self._transport.send(peer, VoteReply(self._core.term, granted=False, pre_vote=False))
        else:
            self._core.vote_requested(peer, request.term, request.last_index, request.last_term)

    def grant_vote(self, peer: str, term: int) -> None:
        self.postpone_election()
        self._outbox.send(peer, VoteReply(term, granted=True, pre_vote=False))

    def _hears_a_leader(self) -> bool:
        """Whether this member has heard from a leader lately, or is a leader that a majority has answered lately."""
        since = self._clock() - self._settings.election_timeout_min_s
        if self._core.role == LEADER:
            answered = [peer for peer in self._electorate.connected_voters if self._core.answered_at(peer) >= since]
            return is_majority(self._electorate.voters, (self._node_id, *answered))
        return self._leader_heard_at >= since
