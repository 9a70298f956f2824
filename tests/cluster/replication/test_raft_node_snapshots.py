"""Members that catch up: by snapshot, with an empty disk, as learners. In a cluster of real nodes in virtual time."""

from types import SimpleNamespace
from typing import TYPE_CHECKING

import pytest

from raftbook.cluster.replication import snapshot_transfer
from raftbook.cluster.replication.elections import Ballot, Standing
from raftbook.cluster.replication.network.messages import AppendEntries, SnapshotChunk, SnapshotReply
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.cluster.replication.snapshot_transfer import Installation
from raftbook.errors import SnapshotError
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.settings import ClusterSettings, founders_of
from tests.support.cluster.simulated import Recorder

if TYPE_CHECKING:
    from raftbook.extras.simulator.world.node import SimulatedNode


def make_cluster(seed: int = 1, **settings: object) -> SimulatedCluster:
    return SimulatedCluster(seed=seed, settings=ClusterSettings(**settings))


def fill(cluster: SimulatedCluster, leader: SimulatedNode, count: int = 40) -> int:
    """Entries that those who run have applied; returns the last index."""
    index = [leader.propose(b"entry %d" % number) for number in range(count)][-1]
    cluster.wait_applied(index)
    return index


def compact(cluster: SimulatedCluster, node: SimulatedNode) -> None:
    """A snapshot of the present state, and a log that begins near it."""
    index = node.raft.applied_index
    node.take_snapshot()
    retain_entries = cluster.settings.retain_entries
    cluster.wait(lambda: node.status.base_index >= index - retain_entries)


class TestCatchUpBySnapshot:
    def test_a_snapshot_refused_for_lack_of_space_is_resent(self):
        """Found by the simulator: the space came back before the member had said that it had none."""
        with make_cluster(storage_margin_bytes=0) as cluster:
            leader = cluster.settle()
            away = cluster.others(leader)[0]
            away.kill()
            fill(cluster, leader)
            compact(cluster, leader)
            used_bytes = sum(len(data) for data in away.disk.contents().values())
            away.disk.capacity_bytes = used_bytes + 100
            away.start()
            cluster.wait(lambda: away.raft.lacks_space_bytes > 0)
            assert not away.member.storage_full
            away.disk.capacity_bytes = None
            cluster.wait(lambda: bool(away.restored_at), timeout_s=2 * snapshot_transfer.PROBE_AFTER_S)
            cluster.settle()

    def test_a_member_that_lags_behind_the_log_catches_up_by_snapshot(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            follower = cluster.others(leader)[0]
            follower.kill()
            fill(cluster, leader)
            compact(cluster, leader)
            index = leader.propose(b"after")
            follower.start()
            cluster.wait_applied(index)
            assert follower.restored_at == [index - 1]
            assert [entry for _index, entry in follower.applied] == [b"after"]
            cluster.settle()

    def test_an_empty_member_catches_up_by_snapshot_and_votes_again(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            index = fill(cluster, leader)
            compact(cluster, leader)
            follower = cluster.others(leader)[0]
            follower.lose_power()
            follower.wipe()
            follower.start()
            cluster.wait(lambda: follower.restored_at == [index])
            cluster.settle()
            assert follower.has_vote

    def test_a_follower_keeps_its_entries_after_the_snapshot_index(self):
        with make_cluster(retain_entries=0) as cluster:
            leader = cluster.settle()
            follower = cluster.others(leader)[0]
            index = fill(cluster, leader)
            compact(cluster, leader)
            last = fill(cluster, leader)
            info = leader._folder.snapshots.latest()
            assert info is not None
            chunk = SnapshotChunk(
                leader.raft.term,
                info.index,
                info.term,
                info.size_bytes,
                info.digest,
                0,
                leader._folder.snapshots.load(info),
            )
            assert info.index == index
            follower.raft.received(leader.node_id, chunk)
            assert follower.status.last_index == last
            assert follower.restored_at == []

    def test_a_snapshot_survives_power_loss_right_after_its_installation(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            follower = cluster.others(leader)[0]
            follower.kill()
            index = fill(cluster, leader)
            compact(cluster, leader)
            follower.start()
            follower.stall_disk()
            cluster.wait(lambda: follower.restored_at == [index])
            follower.lose_power()
            follower.start()
            assert follower.raft.applied_index == index
            cluster.settle()

    def test_a_snapshot_transfer_sends_each_chunk_once(self, monkeypatch):
        """Heartbeats to an empty log are acknowledged at index 0; that must not start the transfer anew."""
        monkeypatch.setattr(snapshot_transfer, "CHUNK_BYTES", 16)
        monkeypatch.setattr(snapshot_transfer, "WINDOW_BYTES", 48)
        with make_cluster(delay_s=(0.04, 0.06)) as cluster:
            leader = cluster.settle()
            index = fill(cluster, leader)
            compact(cluster, leader)
            follower = cluster.others(leader)[0]
            follower.kill()
            follower.wipe()
            recorder = Recorder(cluster)
            follower.start()
            cluster.wait(lambda: follower.restored_at == [index])
            cluster.settle()
            chunks = recorder.of(SnapshotChunk)
            assert len(chunks) > 5
            assert len({chunk.offset for chunk in chunks}) == len(chunks)
            heartbeats = [message for message in recorder.of(AppendEntries) if message.previous_index == 0]
            assert len(heartbeats) < 100

    def test_a_slow_snapshot_transfer_sends_probes_but_no_chunk_twice(self, monkeypatch):
        monkeypatch.setattr(snapshot_transfer, "CHUNK_BYTES", 16)
        monkeypatch.setattr(snapshot_transfer, "WINDOW_BYTES", 48)
        with make_cluster() as cluster:
            leader = cluster.settle()
            follower = cluster.others(leader)[0]
            follower.kill()
            index = fill(cluster, leader)
            compact(cluster, leader)
            cluster.network.link_delay_s[follower.node_id, leader.node_id] = (0.8, 0.8)
            recorder = Recorder(cluster)
            follower.start()
            cluster.wait(lambda: follower.restored_at == [index], timeout_s=60.0)
            offsets = [chunk.offset for chunk in recorder.of(SnapshotChunk) if len(chunk.data) > 1]
            assert 2 < len(set(offsets)) == len(offsets) < len(recorder.of(SnapshotChunk))

    @pytest.mark.parametrize("noticed_by", ["an answer", "a probe"])
    def test_a_transfer_switches_to_a_newer_snapshot_when_the_old_snapshot_is_deleted(self, monkeypatch, noticed_by):
        monkeypatch.setattr(snapshot_transfer, "PROBE_AFTER_S", 1_000.0)
        monkeypatch.setattr(snapshot_transfer, "CHUNK_BYTES", 16)
        monkeypatch.setattr(snapshot_transfer, "WINDOW_BYTES", 16)
        with make_cluster(retain_entries=0) as cluster:
            leader = cluster.settle()
            fill(cluster, leader)
            compact(cluster, leader)
            follower = cluster.others(leader)[0]
            follower.kill()
            follower.wipe()
            held_back: list[str] = []

            def hold_back(sender: str, _receiver: str, message: object) -> bool:
                if isinstance(message, SnapshotReply) and len(held_back) < 1:
                    held_back.append(sender)
                    return False
                return True

            Recorder(cluster, hold_back)
            follower.start()
            cluster.wait(lambda: bool(held_back))
            for _ in range(3):
                index = leader.propose(b"more")
                cluster.wait_applied(index, leader.node_id)
                leader.take_snapshot()
                cluster.wait(lambda index=index: leader._folder.snapshots.latest().index == index)
            if noticed_by == "an answer":
                leader.raft.received(follower.node_id, SnapshotReply(leader.raft.term, _first_offered(leader), 16))
            else:
                monkeypatch.setattr(snapshot_transfer, "PROBE_AFTER_S", 0.5)
            cluster.wait(lambda: follower.restored_at == [index])
            cluster.settle()

    def test_a_late_local_snapshot_does_not_replace_a_newer_snapshot_from_the_leader(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            follower = cluster.others(leader)[0]
            early = fill(cluster, leader, 5)
            follower.kill()
            index = fill(cluster, leader)
            compact(cluster, leader)
            follower.start()
            cluster.wait(lambda: follower.restored_at == [index])
            assert follower.raft.compact(early, 10**9, 5) == index
            cluster.settle()


def _first_offered(leader: SimulatedNode) -> int:
    (transfer,) = leader.raft._as_leader._sender._outgoing.values()
    return transfer.info.index


class TestSnapshotInstallation:
    """A snapshot from the leader takes a while to be prepared; the member goes on meanwhile."""

    LONG = 3.0

    def begin(self, cluster: SimulatedCluster) -> tuple[SimulatedNode, SimulatedNode, Installation]:
        """(leader, follower, its installation), which has just begun."""
        leader = cluster.settle()
        fill(cluster, leader)
        compact(cluster, leader)
        follower = cluster.others(leader)[0]
        follower.kill()
        follower.wipe()
        follower.start()
        cluster.wait(lambda: follower.raft.installation is not None)
        installation = follower.raft.installation
        assert installation is not None
        assert follower.restored_at == []
        return leader, follower, installation

    def test_a_follower_stays_connected_and_commits_continue_during_snapshot_installation(self):
        with make_cluster(longest_installation_s=self.LONG) as cluster:
            leader, follower, installation = self.begin(cluster)
            index = leader.propose(b"meanwhile")
            cluster.wait_applied(index, leader.node_id)
            assert follower.raft.installation is installation
            assert follower.raft.leader == leader.node_id
            cluster.wait(lambda: bool(follower.restored_at))
            assert follower.restored_at == [installation.info.index]
            cluster.wait_applied(index)
            cluster.settle()
            assert follower.has_vote

    def test_chunks_resent_during_an_installation_are_not_written_again(self):
        # So long that the connection is there again before it is over. Only a node with an id listens to that one.
        longest_s = 20 * self.LONG
        with make_cluster(longest_installation_s=longest_s, founders=founders_of(3)) as cluster:
            leader, follower, installation = self.begin(cluster)
            recorder = Recorder(cluster)
            cluster.network.break_connection(leader.node_id, follower.node_id)
            cluster.wait(lambda: bool(recorder.of(SnapshotChunk)))
            cluster.wait(lambda: bool(follower.restored_at), timeout_s=longest_s)
            assert follower.restored_at == [installation.info.index]
            assert all(reply.received_bytes == installation.info.size_bytes for reply in recorder.of(SnapshotReply))
            cluster.settle()

    def test_the_leader_retains_the_entries_that_a_follower_needs_after_its_snapshot(self):
        """Else it would need the next one by then, and so on for as long as there is a load."""
        with make_cluster(longest_installation_s=self.LONG, retain_entries=0) as cluster:
            leader, follower, installation = self.begin(cluster)
            while not follower.restored_at:
                cluster.wait_applied(leader.propose(b"meanwhile"), leader.node_id)
                leader.take_snapshot()
                cluster.run_for(0.3)
            cluster.settle()
            assert follower.restored_at == [installation.info.index]
            leader.propose(b"more")
            cluster.wait(lambda: cluster.is_healthy and not leader.service.loop.snapshots.writer.is_busy)
            leader.take_snapshot()
            cluster.wait(lambda: leader.status.base_index == leader.status.last_index)

    def test_a_snapshot_installation_survives_the_death_of_the_leader(self):
        with make_cluster(longest_installation_s=self.LONG) as cluster:
            leader, follower, _installation = self.begin(cluster)
            leader.kill()
            cluster.run_for(self.LONG)
            leader.start()
            cluster.settle()
            assert follower.restored_at

    def test_a_follower_does_not_install_a_snapshot_that_its_log_already_covers(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            follower = cluster.others(leader)[0]
            fill(cluster, leader)
            info = leader._folder.snapshots.write(
                leader.raft.applied_index, leader.raft.term, leader.state.to_snapshot()
            )
            installation = Installation(info, follower._folder.snapshots, follower.member._replica)
            follower._folder.snapshots.write(info.index, info.term, leader.state.to_snapshot())
            follower._folder.snapshots.accept(info.index, info.term)
            follower.raft._as_follower.installation = installation
            last = follower.status.last_index
            follower.member.raft.install(installation)
            assert follower.restored_at == []
            assert follower.status.last_index == last
            cluster.settle()

    def test_a_snapshot_installation_finishes_even_without_a_known_leader(self):
        with make_cluster(longest_installation_s=self.LONG) as cluster:
            _leader, follower, _installation = self.begin(cluster)
            cluster.network.message_filter = lambda _sender, receiver, _message: receiver != follower.node_id
            follower.raft._core.forget_leader()
            cluster.wait(lambda: bool(follower.restored_at))
            cluster.network.message_filter = None
            cluster.wait_applied(cluster.wait_for_leader().propose(b"later"))

    @pytest.mark.parametrize("is_leader_silent", [False, True])
    def test_a_snapshot_with_a_wrong_digest_is_resent(self, is_leader_silent):
        with make_cluster(longest_installation_s=self.LONG) as cluster:
            _leader, follower, installation = self.begin(cluster)
            (name,) = (name for name in follower.disk.names() if name.startswith("incoming"))
            data = follower.disk.read(name)
            follower.disk.put(name, data[:-1] + bytes([data[-1] ^ 1]))
            if is_leader_silent:
                cluster.network.message_filter = lambda _sender, receiver, _message: receiver != follower.node_id
                follower.raft._core.forget_leader()
                cluster.wait(lambda: follower.raft.installation is None)
                cluster.network.message_filter = None
            cluster.wait(lambda: follower.raft.installation not in (installation, None))
            assert follower.restored_at == []
            cluster.wait(lambda: bool(follower.restored_at))
            assert cluster.protocol_errors == 0
            cluster.settle()

    def test_a_snapshot_with_a_valid_digest_but_invalid_state_halts_the_node(self):
        with make_cluster(longest_installation_s=self.LONG) as cluster:
            _leader, follower, installation = self.begin(cluster)

            def decode(_body: bytes) -> object:
                raise SnapshotError("the snapshot contradicts itself")

            installation._replica = SimpleNamespace(decode=decode)
            cluster.wait(lambda: not follower.is_running)
            assert "contradicts itself" in str(follower.failure)
            follower.start()
            cluster.settle()

    def test_a_follower_ignores_a_second_snapshot_while_installing_the_first(self):
        with make_cluster(longest_installation_s=self.LONG) as cluster:
            leader, follower, installation = self.begin(cluster)
            other = SnapshotChunk(leader.raft.term, installation.info.index + 7, 1, 100, bytes(32), 0, bytes(10))
            recorder = Recorder(cluster)
            follower.raft.received(leader.node_id, other)
            assert follower.raft.installation is installation
            cluster.wait(lambda: bool(follower.restored_at))
            assert [reply for reply in recorder.of(SnapshotReply) if reply.index == other.index] == []
            cluster.settle()

    def test_a_follower_promptly_installs_a_second_snapshot_after_finishing_the_first(self):
        """Found by the simulator: the majority needed this member, and its leader waited 5 s for an answer."""
        with make_cluster(longest_installation_s=10 * self.LONG) as cluster:
            old = cluster.settle()
            follower, new = cluster.others(old)
            follower.kill()
            fill(cluster, old)
            compact(cluster, old)
            follower.start()
            cluster.wait(lambda: follower.raft.installation is not None)
            index = [old.propose(b"meanwhile") for _ in range(40)][-1]
            cluster.wait_applied(index, new.node_id)
            compact(cluster, new)
            recorder = Recorder(cluster)
            old.kill()
            cluster.wait(lambda: any(chunk.index == index for chunk in recorder.of(SnapshotChunk)))
            assert follower.restored_at == []
            cluster.wait(lambda: bool(follower.restored_at), timeout_s=10 * self.LONG)
            cluster.wait(lambda: follower.raft.installation is not None, timeout_s=0.7)
            assert follower.raft.installation.info.index == index

    def test_a_follower_catches_up_after_power_loss_during_snapshot_installation(self):
        with make_cluster(longest_installation_s=self.LONG) as cluster:
            _leader, follower, _installation = self.begin(cluster)
            follower.lose_power()
            follower.start()
            assert follower.raft.installation is None
            cluster.wait(lambda: bool(follower.restored_at))
            cluster.settle()


class TestNodesWithWipedDisks:
    def test_a_member_with_an_empty_disk_does_not_count_towards_a_commit(self):
        raft = RaftSettings(fallback_timeout_s=30.0)
        with make_cluster(raft=raft) as cluster:
            leader = cluster.settle()
            wiped, other = cluster.others(leader)
            fill(cluster, leader)
            wiped.kill()
            wiped.wipe()
            cluster.network.cut_off(other.node_id)
            wiped.start()
            index = leader.propose(b"must not be committed by the forgetful one")
            cluster.wait(lambda: wiped.status.durable_index == index)
            cluster.run_for(2.0)
            assert leader.leads
            assert leader.status.commit_index == index - 1
            assert not wiped.has_vote
            cluster.network.heal_all()
            cluster.settle()

    def test_a_stale_leader_cannot_commit_with_a_wiped_follower(self):
        raft = RaftSettings(fallback_timeout_s=30.0)
        with make_cluster(raft=raft) as cluster:
            stale = cluster.settle()
            wiped, other = cluster.others(stale)
            fill(cluster, stale)
            cluster.network.cut_off(stale.node_id)
            leader = cluster.wait_for_leader(wiped.node_id, other.node_id)
            decided = leader.propose(b"decided with the help of the disk that is lost")
            cluster.wait_applied(decided, wiped.node_id, other.node_id)
            cluster.network.cut_off(wiped.node_id, other.node_id)
            wiped.kill()
            wiped.wipe()
            # What is under way from its last life must not tell of the later term.
            cluster.run_for(3.0)
            wiped.start()
            cluster.network.heal(stale.node_id, wiped.node_id)
            cluster.network.heal(wiped.node_id, stale.node_id)
            index = stale.propose(b"of the stale leader")
            cluster.wait(lambda: wiped.status.durable_index >= index)
            cluster.run_for(2.0)
            assert stale.leads
            assert stale.status.commit_index < index
            assert not wiped.has_vote
            cluster.network.heal_all()
            cluster.settle()
            assert b"of the stale leader" not in [entry for _index, entry in stale.applied]

    def test_a_member_with_an_empty_disk_does_not_vote(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            wiped, other = cluster.others(leader)
            fill(cluster, leader)
            leader.kill()
            wiped.kill()
            wiped.wipe()
            wiped.start()
            cluster.run_for(10.0)
            assert not other.leads
            assert not wiped.leads
            leader.start()
            cluster.settle()
            assert wiped.has_vote

    def test_a_cluster_of_five_recovers_from_losing_two_disks_at_once(self):
        with make_cluster(member_count=5) as cluster:
            leader = cluster.settle()
            index = fill(cluster, leader)
            for node in cluster.others(leader)[:2]:
                node.lose_power()
                node.wipe()
                node.start()
            cluster.settle()
            assert all(node.raft.applied_index > index for node in cluster.nodes.values())

    def test_a_recovered_voter_keeps_its_vote_after_a_restart(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            follower = cluster.others(leader)[0]
            follower.kill()
            follower.wipe()
            follower.start()
            cluster.settle()
            cluster.run_for(0.1)
            follower.lose_power()
            follower.start()
            assert follower.has_vote


class TestBootstrap:
    @pytest.mark.parametrize(("member_count", "fresh_peers"), [(1, 0), (2, 1), (3, 1), (4, 2), (5, 2)])
    def test_a_majority_of_empty_nodes_bootstraps_a_cluster(self, member_count, fresh_peers):
        standing = Standing(
            tuple(f"p{number}" for number in range(member_count)), is_trusted=False, is_empty=True, founding_wait_s=0
        )
        for peer in range(fresh_peers):
            assert not standing.founds_cluster(0.0)
            standing.greeted(f"p{peer}", peer_is_fresh=True)
        assert standing.founds_cluster(0.0)

    def test_a_process_pause_does_not_count_towards_the_bootstrap_delay(self):
        standing = Standing(("a",), is_trusted=False, is_empty=True, founding_wait_s=1.0)
        assert [standing.founds_cluster(now) for now in (0.0, 0.25, 60.0, 60.25, 60.5)] == [False] * 4 + [True]

    def test_a_node_with_log_entries_never_bootstraps_a_cluster(self):
        standing = Standing(("a", "b", "c"), is_trusted=False, is_empty=False, founding_wait_s=0)
        for peer in ("a", "b"):
            standing.greeted(peer, peer_is_fresh=True)
        assert not standing.founds_cluster(0.0)

    def test_contact_with_a_leader_or_a_nonempty_peer_prevents_bootstrap(self):
        for forbid in (lambda s: s.greeted("b", peer_is_fresh=False), Standing.leader_heard):
            standing = Standing(("a", "b", "c"), is_trusted=False, is_empty=True, founding_wait_s=0)
            standing.greeted("a", peer_is_fresh=True)
            forbid(standing)
            assert not standing.founds_cluster(0.0)


def test_an_election_counts_each_voter_once():
    ballot = Ballot()
    assert not ballot.is_won
    ballot.open(7, "a", ("a", "b", "c", "d", "e"))
    assert ballot.count("b", 7)
    assert not ballot.count("b", 7)
    assert not ballot.count("a", 7)
    assert not ballot.count("c", 6)
    assert not ballot.count("x", 7)
    assert not ballot.is_won
    assert ballot.count("c", 7)
    assert ballot.is_won
    ballot.close()
    assert not ballot.is_won


def test_a_closed_election_counts_no_more_votes():
    ballot = Ballot()
    ballot.open(1, "a", ("a", "b", "c"))
    assert ballot.count("b", 1)
    assert ballot.is_won
    ballot.close()
    assert not ballot.is_won
    assert not ballot.count("c", 1)
