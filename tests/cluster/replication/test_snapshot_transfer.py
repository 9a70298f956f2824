"""A snapshot in pieces: what the follower makes of chunks, in whatever order and of whatever kind they come."""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftbook.cluster.replication.network.messages import SnapshotChunk
from raftbook.cluster.replication.snapshot_transfer import MAX_SNAPSHOT_BYTES, SnapshotCollector
from raftbook.cluster.replication.storage.snapshot_store import SnapshotInfo, SnapshotStore, body_digest
from raftbook.cluster.replication.storage.write_ahead_log import Identity
from raftbook.errors import SnapshotError
from raftbook.extras.simulator.world.disk import SimulatedDisk

N1 = Identity("local-3", "n1")
BODY = b"the whole book"


class Follower:
    def __init__(self) -> None:
        self.disk = SimulatedDisk()
        self.store = SnapshotStore(self.disk, N1)
        self.collector = SnapshotCollector(self.store)

    def place(self, info: SnapshotInfo | None) -> SnapshotInfo:
        assert info is not None
        self.store.load_incoming(info)
        self.store.place_incoming(info)
        return self.store.accept(info.index, info.term)


def chunk(
    data: bytes, offset: int, *, index: int = 5, term: int = 1, body: bytes = BODY, size: int = 0
) -> SnapshotChunk:
    return SnapshotChunk(1, index, term, size or len(body), body_digest(body), offset, data)


@given(
    size=st.integers(1, 60),
    pieces=st.lists(st.tuples(st.integers(0, 60), st.integers(0, 20)), max_size=40),
)
def test_reordered_repeated_and_lost_chunks_still_assemble_the_snapshot(
    size: int, pieces: list[tuple[int, int]]
) -> None:
    body = Random(size).randbytes(size)
    follower = Follower()
    needed, info = 0, None
    for offset, length in [*pieces, (0, size)]:
        if info is None and offset <= size:
            end = min(offset + length, size)
            needed = max(needed, end) if offset <= needed else needed
            received_bytes, info = follower.collector.add(chunk(body[offset:end], offset, body=body))
            assert received_bytes == needed
    assert follower.place(info) == follower.store.latest() == SnapshotInfo(5, 1, size, body_digest(body))
    assert follower.store.load(info) == body


def test_a_received_snapshot_survives_a_loss_of_power() -> None:
    follower = Follower()
    follower.place(follower.collector.add(chunk(BODY, 0))[1])
    follower.disk.lose_power(Random(1))
    store = SnapshotStore(follower.disk, N1)
    info = store.latest()
    assert info is not None
    assert store.load(info) == BODY


def test_an_assembled_snapshot_with_a_wrong_digest_is_dropped() -> None:
    follower = Follower()
    with pytest.raises(SnapshotError, match="does not match the digest that was announced"):
        follower.place(follower.collector.add(chunk(BODY, 0, body=BODY[::-1]))[1])
    assert follower.store.latest() is None
    assert follower.place(follower.collector.add(chunk(BODY, 0))[1]) == follower.store.latest()


def test_an_aborted_transfer_leaves_no_snapshot_or_file() -> None:
    follower = Follower()
    assert follower.collector.add(chunk(BODY[:4], 0)) == (4, None)
    follower.collector.abort()
    follower.collector.abort()
    assert follower.store.latest() is None
    assert follower.disk.names() == []


def test_a_new_transfer_starts_at_offset_zero() -> None:
    follower = Follower()
    follower.collector.add(chunk(b"something else", 0, body=bytes(100)))
    assert follower.collector.add(chunk(BODY[4:], 4, index=9)) == (0, None)
    assert follower.place(follower.collector.add(chunk(BODY, 0, index=9))[1]).index == 9


@pytest.mark.parametrize(
    ("offer", "said"),
    [
        ({"size": MAX_SNAPSHOT_BYTES + 1}, "this node accepts at most"),
        ({"index": 0}, "entry 0"),
        ({"index": 10**16}, "entry 1"),
        ({"term": 10**16}, "term 1"),
    ],
)
def test_an_invalid_snapshot_offer_is_refused_and_resets_the_transfer(offer: dict[str, int], said: str) -> None:
    follower = Follower()
    assert follower.collector.add(chunk(BODY[:4], 0)) == (4, None)
    with pytest.raises(SnapshotError, match=said):
        follower.collector.add(chunk(b"", 0, **offer))
    assert follower.disk.names() == []
    # What had come of the first is gone, so its next piece leaves a gap, and it is asked for from the beginning.
    assert follower.collector.add(chunk(BODY[4:], 4)) == (0, None)
    assert follower.place(follower.collector.add(chunk(BODY, 0))[1]) == follower.store.latest()


@pytest.mark.parametrize(("offset", "data"), [(0, bytes(15)), (14, b"x"), (10**12, b"x")])
def test_chunks_beyond_the_announced_snapshot_size_are_refused(offset: int, data: bytes) -> None:
    with pytest.raises(SnapshotError, match="of a snapshot that has 14 bytes"):
        Follower().collector.add(chunk(data, offset))
