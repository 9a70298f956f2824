"""The log in memory: what is read from it, and what it hands to the write-ahead log."""

from hypothesis import given
from hypothesis import strategies as st

from raftbook.cluster.replication.journal import Journal
from raftbook.cluster.replication.membership import VOTERS_COMMAND, encode_voters
from raftbook.cluster.replication.storage.write_ahead_log import Identity, WriteAheadLog
from raftbook.extras.simulator.world.disk import SimulatedDisk

IDENTITY = Identity("c", "n1")
COMMANDS = st.binary(max_size=10).filter(lambda command: command[:1] != VOTERS_COMMAND)


class Storage:
    def __init__(self) -> None:
        self.disk = SimulatedDisk()
        self.reopen()

    def reopen(self) -> None:
        self.wal, recovered = WriteAheadLog.open(self.disk, IDENTITY)
        self.journal = Journal(self.wal, recovered)

    def sync(self) -> None:
        batch = self.wal.take_batch()
        if batch is not None:
            self.wal.write_batch(batch)
            self.wal.mark_durable(batch)

    def fill(self, *commands: bytes, term: int = 1) -> None:
        for command in commands:
            self.journal.add(command, self.journal.last_index + 1, term)


def contents(journal: Journal) -> list[tuple[bytes, int, int]]:
    return [tuple(entry) for entry in journal[:]]


def test_a_new_log_contains_only_a_sentinel_entry_at_index_zero():
    journal = Storage().journal
    assert contents(journal) == [(b"", 0, 0)]
    assert (journal.base_index, journal.last_index, journal.last_term, journal.durable_index) == (0, 0, 0, 0)


def test_entries_are_durable_when_they_are_synced():
    storage = Storage()
    storage.fill(b"a", b"b")
    assert (storage.journal.last_index, storage.journal.durable_index) == (2, 0)
    storage.sync()
    assert storage.journal.durable_index == 2


def test_synced_entries_and_votes_survive_a_restart():
    storage = Storage()
    storage.journal.record_vote(3, "n2")
    storage.fill(b"a", b"b", term=3)
    storage.sync()
    before = contents(storage.journal)
    storage.reopen()
    assert contents(storage.journal) == before
    assert (storage.journal.term, storage.journal.voted_for) == (3, "n2")


def test_truncation_lowers_the_durable_index():
    storage = Storage()
    storage.fill(b"a", b"b", b"c")
    storage.sync()
    storage.journal.delete_from_offset(2)
    assert (storage.journal.last_index, storage.journal.durable_index, storage.journal.size_bytes) == (1, 1, 1)
    storage.fill(b"other", term=2)
    assert storage.journal.durable_index == 1
    storage.sync()
    assert storage.journal.durable_index == 2
    storage.reopen()
    assert contents(storage.journal) == [(b"", 0, 0), (b"a", 1, 1), (b"other", 2, 2)]


def test_compaction_keeps_the_term_of_the_last_compacted_entry():
    storage = Storage()
    storage.fill(b"a", b"bb", b"ccc")
    storage.journal.compact(2)
    journal = storage.journal
    assert contents(journal) == [(b"", 2, 1), (b"ccc", 3, 1)]
    assert [journal.term_at(index) for index in (1, 2, 3, 4)] == [None, 1, 1, None]
    assert journal.size_bytes == 3


def test_a_reset_log_continues_after_the_snapshot_index():
    storage = Storage()
    storage.fill(b"a", b"b")
    storage.sync()
    storage.journal.reset(10, 4, None)
    assert contents(storage.journal) == [(b"", 10, 4)]
    assert storage.journal.size_bytes == 0
    storage.fill(b"c", term=4)
    storage.sync()
    storage.reopen()
    assert contents(storage.journal) == [(b"", 10, 4), (b"c", 11, 4)]


class TestStoredVoterList:
    """The newest list counts, committed or not."""

    def test_truncating_a_voter_list_entry_restores_the_previous_list(self):
        storage = Storage()
        storage.fill(b"a", encode_voters(("n1", "n2")), b"b", encode_voters(("n1",)))
        assert storage.journal.newest_list == (4, ("n1",))
        storage.journal.delete_from_offset(4)
        assert storage.journal.newest_list == (2, ("n1", "n2"))
        storage.journal.delete_from_offset(1)
        assert storage.journal.newest_list == (0, None)

    def test_the_voter_list_is_recovered_from_the_log_or_the_snapshot(self):
        storage = Storage()
        storage.fill(b"a", encode_voters(("n1", "n2")), b"b", encode_voters(("n1",)))
        storage.sync()
        storage.reopen()
        assert storage.journal.newest_list == (4, ("n1",))
        storage.journal.compact(3)
        assert storage.journal.newest_list == (4, ("n1",))
        storage.journal.delete_from_offset(1)
        assert storage.journal.newest_list == (2, ("n1", "n2"))
        storage.sync()
        storage.wal.compact(3)
        recovered = WriteAheadLog.open(storage.disk, IDENTITY)
        assert Journal(*recovered, ("n1", "n2")).newest_list == (3, ("n1", "n2"))

    def test_an_installed_snapshot_replaces_the_voter_list(self):
        storage = Storage()
        storage.fill(encode_voters(("n1",)))
        storage.journal.reset(10, 4, ("n2",))
        assert storage.journal.newest_list == (10, ("n2",))


@given(st.lists(COMMANDS, min_size=1, max_size=20), st.integers(0, 60), st.data())
def test_a_batch_holds_as_many_entries_as_fit_its_byte_limit_but_at_least_one(commands, limit_bytes, data):
    storage = Storage()
    storage.fill(*commands)
    start = data.draw(st.integers(1, len(commands)))
    end = data.draw(st.integers(start, len(commands) + 1))
    batch = storage.journal.batch_from(start, end, limit_bytes)
    assert [entry.command for entry in batch] == commands[start - 1 : start - 1 + len(batch)]
    size_bytes = sum(len(entry.command) for entry in batch)
    assert len(batch) == 1 or size_bytes <= limit_bytes
    if start - 1 + len(batch) < min(end, len(commands)):
        assert size_bytes + len(commands[start - 1 + len(batch)]) > limit_bytes


@given(st.lists(COMMANDS, max_size=20), st.integers(0, 60), st.integers(0, 25), st.data())
def test_compaction_retains_as_many_entries_as_the_byte_and_count_limits_allow(
    commands, limit_bytes, limit_entries, data
):
    storage = Storage()
    storage.fill(*commands)
    upto = data.draw(st.integers(0, len(commands)))
    index = storage.journal.oldest_index_within(limit_bytes, limit_entries, upto)
    kept = commands[index:upto]
    assert len(kept) <= limit_entries
    assert sum(map(len, kept)) <= limit_bytes
    if index > 0:
        assert len(kept) == limit_entries or sum(map(len, kept)) + len(commands[index - 1]) > limit_bytes


def test_a_snapshot_of_a_later_term_raises_the_term_and_clears_the_vote():
    """A node can crash after it has stored a snapshot, but before its log has the term of that snapshot."""
    journal = Storage().journal
    journal.record_vote(1, "n2")
    journal.reset(9, 3, None)
    assert (journal.term, journal.voted_for) == (3, None)
