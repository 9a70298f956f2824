"""Takes one fix out of the code, in this process. The explorer must then find a failure. It needs interpreted code."""

from contextlib import ExitStack, contextmanager
from unittest.mock import patch

from raftbook.cluster.member.cluster_identity import ClusterIdentity
from raftbook.cluster.member.proposer import Proposer
from raftbook.cluster.replication.electorate import Electorate
from raftbook.cluster.replication.follower_side import FollowerSide
from raftbook.cluster.replication.guard import KnownLeader
from raftbook.cluster.replication.journal import Journal
from raftbook.cluster.replication.leader_side import LeaderSide
from raftbook.cluster.replication.raft_node import RaftNode
from raftbook.cluster.replication.replicator import Replicator
from raftbook.cluster.replication.storage import log_records
from raftbook.cluster.replication.voter_side import VoterSide
from tests.cluster.explorer import node, world

FAULTS = {}


def fault(changes):
    FAULTS[changes.__name__] = changes
    return changes


@contextmanager
def having(name):
    with ExitStack() as stack:
        for change in FAULTS[name]() if name else ():
            stack.enter_context(change)
        yield


def _list_only_for_a_joiner():
    """A leader writes the first list of voters only when a node joins, or a founder leaves."""

    def waits(proposer):
        nodes = proposer._replica.state.exchange.nodes.values()
        return (
            ["nobody"]
            if not nodes or tuple(one.node_id for one in nodes if one.is_voter) == proposer._raft.voters
            else []
        )

    return patch.object(Proposer, "_uncounted_voters", property(waits))


@fault
def voters_of_the_configuration():
    """A node keeps the founders with which it has started."""
    begin = Electorate.__init__

    def fixed(electorate, founders, *rest):
        at_start = founders()
        begin(electorate, lambda: at_start, *rest)

    yield _list_only_for_a_joiner()
    yield patch.object(Electorate, "__init__", fixed)


@fault
def founders_by_their_index():
    """A founder that was added again is no founder."""

    def founders_of(config, table):
        first = min((record.added_at for record in table.values()), default=0)
        return tuple(
            sorted([name for name in table if table[name].added_at == first] or [one.id for one in config.founders])
        )

    yield _list_only_for_a_joiner()
    yield patch.object(node, "founders_of", founders_of)


@fault
def one_bound_for_all_leaders():
    """An append of another leader sets the index that a recovery must pass anew."""
    on_append = FollowerSide.on_append

    def forgetful(side, peer, append):
        on_append(side, peer, append)
        if append.term >= side._core.term and peer in side._leaders:
            if getattr(side, "last_heard", None) != (peer, append.term):
                side._leaders[peer].end_index = append.previous_index + len(append.entries)
            side.last_heard = peer, append.term

    yield patch.object(FollowerSide, "on_append", forgetful)


@fault
def flipped_bit_is_a_tear():
    yield patch.object(log_records, "flipped_bit", lambda *_: None)


@fault
def last_report_is_remembered():
    remember = ClusterIdentity.remember

    def overwrite(identity, peer, commit_index):
        identity._longest.pop(peer, None)
        remember(identity, peer, commit_index)

    yield patch.object(ClusterIdentity, "remember", overwrite)


@fault
def founder_keeps_its_vote():
    distrust = RaftNode.distrust
    yield patch.object(RaftNode, "distrust", lambda raft: raft.is_old_copy and distrust(raft))


@fault
def recover_compares_indexes():
    why_behind = world.why_behind
    yield patch.object(world, "why_behind", lambda name, log, notice: why_behind(name, log, notice.at_version(13)))


@fault
def elections_ignore_the_disk():
    yield patch.object(Journal, "is_writing_vote", False)


@fault
def leaders_ignore_slow_disks():
    yield patch.object(LeaderSide, "on_disk_notice", lambda *_: None)


@fault
def reminders_of_any_cluster():
    def remember(identity, peer, commit_index):
        identity._longest[peer] = max(commit_index, identity._longest.get(peer, 0))

    yield patch.object(ClusterIdentity, "remember", remember)
    yield patch.object(ClusterIdentity, "accepts_reminder_of", lambda *_: True)


@fault
def old_snapshot_is_checked():
    """What a follower knows of a leader does not follow the commits that another leader brings."""
    skip_committed = KnownLeader.skip_committed

    def once(known):
        if not hasattr(known, "has_skipped"):
            known.has_skipped = True
            skip_committed(known)

    yield patch.object(KnownLeader, "skip_committed", once)


@fault
def longer_log_outlives_a_snapshot():
    """A restart keeps a log that reaches past the newest snapshot, even if it has another term there."""
    reset = Journal.reset

    def only_if_shorter(journal, index, term, voters):
        if journal._wal.position > 0 or journal.last_index < index:
            reset(journal, index, term, voters)

    yield patch.object(Journal, "reset", only_if_shorter)


@fault
def recovering_acknowledgements_count():
    def countable_match(replicator, peer):
        progress = replicator.progress(peer)
        return min(progress.match_index, replicator._journal.durable_index) if progress.is_trusted else 0

    yield patch.object(Replicator, "countable_match", countable_match)


@fault
def ballot_outlives_its_voters():
    yield patch.object(VoterSide, "_is_outdated", lambda *_: False)
