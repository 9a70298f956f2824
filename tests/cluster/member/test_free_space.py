"""Which nodes have space, and what a member makes of it."""

import pytest

from raftbook.cluster.member.free_space import FreeSpace
from raftbook.cluster.replication.storage.storage_space import StorageFigures
from raftbook.errors import StorageFullError

MIB = 1 << 20
MARGIN_BYTES = 256 * MIB
RESERVE_BYTES = 64 * MIB
OTHERS = ("n2", "n3")
VOTERS = ("n1", "n2", "n3")


@pytest.fixture
def space():
    return FreeSpace("n1", MARGIN_BYTES)


def fill(space, free_bytes=10 * MIB, reserve_bytes=RESERVE_BYTES):
    space.measured(StorageFigures(free_bytes, reserve_bytes))


def test_nodes_are_assumed_to_have_space_until_they_report_otherwise(space):
    space.check(OTHERS, VOTERS, has_vote=True)
    assert space.may_propose(OTHERS, VOTERS)
    assert space.peers_with_space(OTHERS) == ["n2", "n3"]


def test_one_full_disk_of_three_does_not_block_commands(space):
    space.told("n2", storage_full=True, is_trusted=True)
    space.check(OTHERS, VOTERS, has_vote=True)
    assert space.may_propose(OTHERS, VOTERS)
    assert space.peers_with_space(OTHERS) == ["n3"]


def test_a_node_with_a_full_disk_refers_clients_to_other_nodes(space):
    fill(space)
    assert not space.may_propose(OTHERS, VOTERS)
    with pytest.raises(StorageFullError) as refused:
        space.check(OTHERS, VOTERS, has_vote=True)
    assert str(refused.value) == (
        "the disk of n1 has 10 MiB free, less than the required 256 MiB (storage_reserve_bytes), so it takes no "
        "new commands; free some space there, or submit to another node"
    )
    assert refused.value.retry_after_s > 0


def test_a_node_with_the_only_copy_of_the_history_needs_extra_free_space_to_accept_orders(space):
    space.keeps_only_copy = True
    for free_mib, refuses in ((384, False), (383, True), (415, True), (416, False), (384, False)):
        fill(space, free_mib * MIB)
        assert bool(space.order_refusal) is refuses, free_mib
        space.check((), ("n1",), has_vote=True)


def test_a_node_refuses_commands_until_its_disk_reserve_is_restored(space):
    fill(space, free_bytes=300 * MIB, reserve_bytes=RESERVE_BYTES - 1)
    assert space.missing_bytes == 1
    with pytest.raises(StorageFullError, match="n1 was full, and its reserve has not been restored yet"):
        space.check(OTHERS, VOTERS, has_vote=True)


def test_commands_are_refused_if_no_majority_has_disk_space(space):
    space.told("n2", storage_full=True, is_trusted=True)
    space.told("n3", storage_full=True, is_trusted=True)
    assert not space.may_propose(OTHERS, VOTERS)
    with pytest.raises(StorageFullError) as refused:
        space.check(OTHERS, VOTERS, has_vote=True)
    assert str(refused.value) == (
        "too little disk space is left on n2 and n3, so no majority can take new commands; free some space there"
    )
    space.told("n3", storage_full=False, is_trusted=True)
    space.check(OTHERS, VOTERS, has_vote=True)
    assert space.may_propose(OTHERS, VOTERS)


def test_a_disk_full_error_suggests_no_other_node_if_most_disks_are_full(space):
    fill(space)
    space.told("n2", storage_full=True, is_trusted=True)
    with pytest.raises(StorageFullError, match=r"free some space there$"):
        space.check(OTHERS, VOTERS, has_vote=True)


def test_a_disconnected_peer_does_not_count_towards_the_majority_with_space(space):
    space.told("n2", storage_full=True, is_trusted=True)
    with pytest.raises(StorageFullError):
        # n3 does not answer: with n2 there would be a majority, if it had space.
        space.check(("n2",), VOTERS, has_vote=True)
    space.check((), VOTERS, has_vote=True)  # Nobody answers: that is no matter of space.
    space.check(("n3",), VOTERS, has_vote=True)


def test_a_recovering_peer_does_not_count_towards_the_majority_with_space():
    """What it acknowledges does not count, so with the only other voter full nothing can be ordered."""
    space = FreeSpace("n1", MARGIN_BYTES)
    space.told("n2", storage_full=True, is_trusted=True)
    space.told("n3", storage_full=False, is_trusted=False)
    assert not space.may_propose(["n2", "n3"], VOTERS)
    with pytest.raises(StorageFullError, match="too little disk space is left on n2"):
        space.check(["n2", "n3"], VOTERS, has_vote=True)
    space.told("n3", storage_full=False, is_trusted=True)
    assert space.may_propose(["n2", "n3"], VOTERS)


def test_a_recovering_node_does_not_count_itself_towards_the_majority_with_space():
    space = FreeSpace("n3", MARGIN_BYTES)
    space.told("n1", storage_full=False, is_trusted=True)
    space.told("n2", storage_full=True, is_trusted=True)
    with pytest.raises(StorageFullError):
        space.check(["n1", "n2"], VOTERS, has_vote=False)
    space.check(["n1", "n2"], VOTERS, has_vote=True)


def test_an_observers_disk_space_does_not_affect_the_majority(space):
    space.told("n2", storage_full=True, is_trusted=True)
    space.told("n4", storage_full=False, is_trusted=True)
    assert not space.may_propose(("n2", "n4"), VOTERS)
    assert space.may_propose(("n2", "n4"), ("n1", "n2", "n4"))
    observer = FreeSpace("n4", MARGIN_BYTES)
    observer.told("n1", storage_full=True, is_trusted=True)
    observer.check(VOTERS, VOTERS, has_vote=False)
    observer.told("n2", storage_full=True, is_trusted=True)
    with pytest.raises(StorageFullError, match="left on n1 and n2,"):
        observer.check(VOTERS, VOTERS, has_vote=False)
