"""Blocks and their tree, against the definitions of RFC 6962."""

from hashlib import sha256

import pytest

from raftbook.errors import SnapshotError
from raftbook.state_machine import StateMachine
from raftbook.tape.blocks import HASHES_KEPT, TREES_KEPT, Blocks, Tree, split_hashes
from raftbook.vocabulary import decode_snapshot, encode_snapshot
from tests.tape.venue import SECOND, TapedVenue


def tree_hash(leaves):
    """MTH of RFC 6962, section 2.1, for leaves that are hashed already."""
    if len(leaves) <= 1:
        return leaves[0] if leaves else sha256(b"").digest()
    half = 1 << (len(leaves) - 1).bit_length() - 1
    return sha256(b"\x01" + tree_hash(leaves[:half]) + tree_hash(leaves[half:])).digest()


def with_blocks(count):
    blocks = Blocks()
    for second in range(count + 1):
        blocks.add(second + 1, second * SECOND, b"tape")
    return blocks


def test_the_merkle_root_matches_rfc_6962_at_every_size():
    blocks = with_blocks(70)
    leaves = split_hashes(blocks.hashes(0, 70))
    for size in range(71):
        assert blocks.tree_at(size).root == tree_hash(leaves[:size])
        assert blocks.tree_at(size).extended(blocks.hashes(size, 70)) == blocks.tree


def test_the_first_entry_of_a_new_second_seals_the_previous_block():
    blocks = Blocks()
    assert blocks.add(1, 5 * SECOND, b"") == b""
    assert blocks.add(2, 7 * SECOND, b"one") == b""
    assert blocks.add(4, 8 * SECOND - 1, b"two") == b""
    first = sha256(bytes(32) + (2).to_bytes(8) + (7 * SECOND).to_bytes(8) + b"one").digest()
    second = sha256(first + (4).to_bytes(8) + (8 * SECOND - 1).to_bytes(8) + b"two").digest()
    assert blocks.add(5, 8 * SECOND, b"three") == sha256(b"\x00" + second).digest() == blocks.tree.root
    assert blocks.add(6, 9 * SECOND, b"")
    assert blocks.add(7, 99 * SECOND, b"") == b""
    assert (blocks.tree.size, blocks.chain) == (2, b"")


def test_only_the_latest_trees_and_hashes_are_kept_and_they_survive_a_snapshot():
    size = HASHES_KEPT + 1
    oldest = Tree(size - TREES_KEPT + 1, (bytes(32),) * (size - TREES_KEPT + 1).bit_count())
    blocks = Blocks.from_snapshot([oldest.size, b"".join(oldest.edge), size, bytes(32 * HASHES_KEPT), bytes(32), 0])
    sealed = blocks.add(1, SECOND, b"")
    assert (blocks.first_hash, blocks.hashes(size, size + 5)) == (2, sealed)
    assert [blocks.tree_at(one) is not None for one in (oldest.size, oldest.size + 1, size + 2)] == [False, True, False]
    restored = Blocks.from_snapshot(blocks.to_snapshot())
    assert (restored.tree, restored.to_snapshot()) == (blocks.tree, blocks.to_snapshot())


def test_a_node_restored_in_the_middle_of_a_block_computes_the_same_blocks():
    venue = TapedVenue()
    venue.enter("alice buy 1 ACME @ 5 id=a", after_s=1)
    other = TapedVenue(StateMachine.from_snapshot(venue.machine.to_snapshot()))
    for one in (venue, other):
        one.enter("bob sell 1 ACME @ 5 id=b")
        one.enter("tick", after_s=1)
    assert other.machine.blocks.tree.size == 2
    assert other.machine.to_snapshot() == venue.machine.to_snapshot()


def test_nodes_with_different_tapes_have_different_digests_once_the_block_is_sealed():
    honest, other = TapedVenue(), TapedVenue()
    other.machine.blocks.chain = bytes(32)
    for venue in (honest, other):
        venue.enter("tick", after_s=1)
    assert honest.machine.chain_digest != other.machine.chain_digest


@pytest.mark.parametrize(("place", "value"), [(0, 1), (1, b"x" * 32), (2, 7), (3, b""), (4, b"short"), (5, None)])
def test_a_snapshot_with_impossible_blocks_is_refused(place, value):
    venue = TapedVenue()
    venue.enter("alice buy 1 ACME @ 5 id=a", after_s=1)
    fields = decode_snapshot(venue.machine.to_snapshot())
    fields[-1][place] = value
    with pytest.raises(SnapshotError, match="inconsistent"):
        StateMachine.from_snapshot(encode_snapshot(fields))
