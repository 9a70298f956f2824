"""The log on disk, record by record: what is recovered, what is refused, what `durable_index` promises."""

from random import Random

import cbor2
import pytest

from raftbook.cluster.replication.storage.disk import FileDisk
from raftbook.cluster.replication.storage.log_records import (
    HEADER_BYTES,
    LogState,
    Record,
    RecordKind,
    encode_record,
    with_bit_flipped,
)
from raftbook.cluster.replication.storage.write_ahead_log import Identity, RecoveredLog, WriteAheadLog, inspect
from raftbook.errors import DamagedLogError, DataFolderError, StorageFullError
from raftbook.extras.simulator.world.disk import PowerLossError, SimulatedDisk
from tests.support.cluster.storage import N1, append, entries, flush, log_names, reopen, small_log

# What goes in comes out.


def test_a_new_log_is_empty_in_term_zero_and_has_no_voting_rights():
    assert reopen(SimulatedDisk()) == RecoveredLog(0, None, False, 0, 0, [])


def test_the_commit_index_is_saved_with_the_next_batch_and_triggers_no_write():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1)
    append(log, 1, 2)
    flush(log)
    log.commit_index = 1
    assert log.take_batch() is None
    append(log, 3)
    flush(log)
    log.commit_index = 3
    assert reopen(disk).commit_index == 1
    log.record_commit()
    flush(log)
    disk.lose_power(Random(1))
    assert reopen(disk).commit_index == 3


def test_commit_index_and_cluster_id_survive_compaction_and_restarts():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1, segment_size_bytes=200)
    append(log, 1)
    log.commit_index = 1
    log.bind(b"cluster")
    for index in range(2, 10):
        append(log, index)
        flush(log)
    log.compact(8)
    assert "log-0000000000000001" not in log_names(disk)
    for seed in range(3):
        _, recovered = WriteAheadLog.open(disk, N1)
        disk.lose_power(Random(seed))
        assert (recovered.commit_index, recovered.binding) == (1, b"cluster")


@pytest.mark.parametrize("disk", [SimulatedDisk, FileDisk])
def test_everything_that_was_flushed_is_recovered(disk, tmp_path):
    disk = disk(tmp_path) if disk is FileDisk else disk()
    log, _ = WriteAheadLog.open(disk, N1)
    log.record_voter(True)
    log.record_vote(1, "n1")
    append(log, 1, 2, 3)
    flush(log)
    log.truncate_from(3)
    log.record_vote(4, None)
    append(log, 3, 4, term=4)
    append(log, 5, term=4, command=b"")
    flush(log)
    expected = RecoveredLog(4, None, True, 0, 0, entries(1, 2) + entries(3, 4, term=4) + [(5, 4, b"")])
    found = inspect(disk)
    assert (found.identity, found.log, found.damage) == (N1, expected, None)
    assert reopen(disk) == expected
    assert reopen(disk) == expected


def test_a_reopened_log_continues_after_its_last_entry():
    disk = SimulatedDisk()
    for start in (1, 4, 7):
        log, recovered = WriteAheadLog.open(disk, N1)
        assert recovered.entries == entries(*range(1, start))
        assert log.last_index == log.durable_index == start - 1
        append(log, start, start + 1, start + 2)
        flush(log)


def test_recovery_raises_the_current_term_to_that_of_the_last_entry():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1)
    log.record_vote(2, "n3")
    append(log, 1, term=5)
    flush(log)
    recovered = reopen(disk)
    assert (recovered.term, recovered.voted_for) == (5, None)


def test_a_log_is_recovered_across_many_segments():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1, segment_size_bytes=300)
    log.record_vote(3, "n2")
    for index in range(1, 101):
        append(log, index, term=3)
        flush(log)
    assert len(log_names(disk)) > 10
    recovered = reopen(disk)
    assert recovered.entries == entries(*range(1, 101), term=3)
    assert (recovered.term, recovered.voted_for) == (3, "n2")


def test_a_batch_needs_only_one_fsync():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1)
    append(log, *range(1, 1001))
    before = disk.sync_count
    flush(log)
    assert disk.sync_count == before + 1


# What a programmer must not do.


@pytest.mark.parametrize(
    "mistake",
    [
        lambda log: append(log, 3),
        lambda log: append(log, 5),
        lambda log: append(log, 4, term=1),
        lambda log: log.truncate_from(5),
        lambda log: log.truncate_from(0),
        lambda log: log.record_vote(1, "n1"),
        lambda log: log.record_vote(2, "n2"),
        lambda log: log.record_vote(2, None),
        lambda log: log.append(4, 2**63, b""),
    ],
)
def test_an_invalid_log_operation_fails_an_assertion_and_changes_nothing(mistake):
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1)
    log.record_vote(2, "n1")
    append(log, 1, 2, 3, term=2)
    position = log.position
    with pytest.raises(AssertionError):
        mistake(log)
    assert log.position == position
    flush(log)
    assert reopen(disk) == RecoveredLog(2, "n1", False, 0, 0, entries(1, 2, 3, term=2))


def test_only_one_batch_can_be_in_flight():
    log, _ = WriteAheadLog.open(SimulatedDisk(), N1)
    assert log.take_batch() is None
    append(log, 1)
    batch = log.take_batch()
    append(log, 2)
    with pytest.raises(AssertionError, match="under way"):
        log.take_batch()
    log.write_batch(batch)
    log.mark_durable(batch)
    with pytest.raises(AssertionError, match="not under way"):
        log.mark_durable(batch)


def test_after_a_failed_write_nothing_more_is_written():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1)
    append(log, 1)
    disk.fail_after = 1
    batch = log.take_batch()
    with pytest.raises(PowerLossError):
        log.write_batch(batch)
    disk.fail_after = None
    with pytest.raises(AssertionError, match="failed"):
        log.write_batch(batch)


# What is durable.


def test_the_durable_position_advances_only_when_a_batch_is_marked_durable():
    log, _ = WriteAheadLog.open(SimulatedDisk(), N1)
    log.record_vote(1, "n1")
    append(log, 1, 2)
    assert (log.position, log.durable_position, log.durable_index) == (3, 0, 0)
    batch = log.take_batch()
    append(log, 3)
    log.write_batch(batch)
    assert (log.position, log.durable_position, log.durable_index) == (4, 0, 0)
    log.mark_durable(batch)
    assert (log.position, log.durable_position, log.durable_index) == (4, 3, 2)


def test_truncation_lowers_durable_index_at_once():
    log, _ = WriteAheadLog.open(SimulatedDisk(), N1)
    append(log, *range(1, 11))
    flush(log)
    log.truncate_from(5)
    assert log.durable_index == 4
    append(log, 5, 6, term=2)
    assert log.durable_index == 4
    flush(log)
    assert log.durable_index == 6


def test_entries_overwritten_during_a_batch_write_are_not_marked_durable_by_that_batch():
    log, _ = WriteAheadLog.open(SimulatedDisk(), N1)
    append(log, *range(1, 11))
    batch = log.take_batch()
    log.truncate_from(8)
    append(log, *range(8, 21), term=2)
    log.write_batch(batch)
    log.mark_durable(batch)
    assert log.durable_index == 7
    flush(log)
    assert log.durable_index == 20


def test_a_batch_started_before_a_log_reset_does_not_advance_the_durable_index():
    log, _ = WriteAheadLog.open(SimulatedDisk(), N1)
    append(log, *range(1, 11))
    batch = log.take_batch()
    log.reset(5, 3)
    append(log, 6, 7, term=3)
    log.write_batch(batch)
    log.mark_durable(batch)
    assert log.durable_index == 5
    flush(log)
    assert log.durable_index == 7


# Torn tails, and damage.


@pytest.mark.campaign
def test_any_flipped_bit_in_synced_log_records_is_detected():
    disk, whole = small_log()
    names = log_names(disk)
    assert len(names) >= 3
    for name in names:
        data = disk.contents()[name]
        unvouched_from = len(data) - HEADER_BYTES if name == names[-1] else len(data)
        for bit in range(8 * len(data)):
            flipped = bytearray(data)
            flipped[bit // 8] ^= 1 << bit % 8
            disk.put(name, bytes(flipped))
            found = inspect(disk)
            if bit // 8 >= unvouched_from:
                assert (found.damage, found.log) == (None, whole)
            else:
                assert found.damage is not None
                assert found.damage.path == disk.path(name)
                assert found.damage.offset <= bit // 8
                readable = [] if found.log is None else found.log.entries
                assert readable[:8] == whole.entries[: len(readable)][:8]
        disk.put(name, data)


@pytest.mark.parametrize(
    ("place", "wrong"),
    [
        *((1, 7), (2, -1), (3, True), (4, 0)),
        *((5, [0, None, False, b"", 0, 0]), (5, [0, 7, False, 0, 0, 0]), (5, [0, None, 1, 0, 0, 0]), (6, [[1, "1"]])),
    ],
)
def test_a_segment_header_with_a_valid_checksum_but_invalid_fields_is_refused(place, wrong):
    fields = [1, *N1, 1, False, [1, None, False, 0, 0, 0], []]
    fields[place] = wrong
    header = cbor2.dumps(fields)
    disk = SimulatedDisk()
    disk.put("log-0000000000000001", encode_record(Record(RecordKind.SEGMENT, body=header), 0, 0, 0)[0])
    with pytest.raises(DamagedLogError, match="its header is not valid"):
        reopen(disk)


def flush_unmarked(log: WriteAheadLog) -> None:
    batch = log.take_batch()
    log.write_unmarked(batch)
    log.mark_durable(batch)


def damaged_bytes(disk: SimulatedDisk, up_to: int) -> list[int]:
    """Those in the only segment in which a flipped bit is found to be damage."""
    (name,) = log_names(disk)
    data, found = disk.contents()[name], []
    for at in range(up_to):
        twin = SimulatedDisk()
        twin.put(name, data[:at] + bytes([data[at] ^ 4]) + data[at + 1 :])
        if inspect(twin).damage is not None:
            found.append(at)
    return found


def test_corruption_in_a_batch_is_detected_once_the_next_batch_is_written():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1)
    ends = []
    for index in (1, 2):
        append(log, index)
        flush_unmarked(log)
        ends.append(log.size_bytes)
    assert damaged_bytes(disk, ends[1]) == list(range(ends[0]))
    for _ in range(2):
        log.mark()
        assert log.size_bytes == ends[1] + HEADER_BYTES
    assert damaged_bytes(disk, ends[1]) == list(range(ends[1]))


def test_a_batch_that_creates_or_removes_a_segment_needs_the_writer_thread():
    log, _ = WriteAheadLog.open(SimulatedDisk(), N1, segment_size_bytes=1000)
    log.reset(5, 1)
    assert not log.next_batch_is_simple
    flush(log)
    append(log, 6, command=bytes(1000))
    assert (log.next_batch_is_simple, log.waiting_bytes) == (True, HEADER_BYTES + 1000)
    flush(log)
    assert (log.next_batch_is_simple, log.waiting_bytes) == (False, 0)


def test_the_error_for_a_damaged_log_names_the_offset_and_the_remedy():
    disk, _ = small_log()
    name = log_names(disk)[0]
    data = bytearray(disk.contents()[name])
    data[-1] ^= 1
    disk.put(name, bytes(data))
    with pytest.raises(DamagedLogError) as refusal:
        WriteAheadLog.open(disk, N1)
    assert f"/simulated/{name} is damaged at byte {len(data) - HEADER_BYTES}" in str(refusal.value)
    assert "`raftbook node rebuild --config FILE --id n1`" in str(refusal.value)


def test_opening_a_damaged_log_changes_no_file():
    disk, _ = small_log()
    name = log_names(disk)[0]
    disk.put(name, disk.contents()[name][:-1])
    before = disk.contents()
    with pytest.raises(DamagedLogError):
        WriteAheadLog.open(disk, N1)
    assert disk.contents() == before


def test_truncating_the_last_segment_anywhere_recovers_an_earlier_state():
    disk = SimulatedDisk()
    log, recovered = WriteAheadLog.open(disk, N1)
    states = [recovered]
    for record in (
        lambda: log.record_vote(1, "n1"),
        lambda: append(log, 1),
        lambda: append(log, 2),
        lambda: log.record_vote(2, "n2"),
        lambda: log.truncate_from(2),
        lambda: append(log, 2, term=3),
        lambda: log.record_voter(True),
    ):
        record()
        flush(log)
        states.append(inspect(disk).log)
    (name,) = log_names(disk)
    data = disk.contents()[name]
    refused = []
    seen = []
    for size in range(len(data) + 1):
        disk.put(name, data[:size])
        try:
            recovered = reopen(disk)
        except DamagedLogError:
            refused.append(size)
        else:
            assert recovered in states
            seen.append(states.index(recovered))
    assert seen == sorted(seen)
    assert set(seen) == set(range(len(states)))
    # Without its header a segment never had its name.
    assert refused == list(range(len(refused)))


def test_truncating_an_older_log_segment_at_any_byte_is_reported_as_damage():
    disk, _ = small_log()
    name = log_names(disk)[1]
    data = disk.contents()[name]
    for size in range(len(data)):
        disk.put(name, data[:size])
        found = inspect(disk)
        # What is cut between two records is seen by the header that should follow.
        assert found.damage.path in (disk.path(name), disk.path(log_names(disk)[2]))


@pytest.mark.parametrize("missing", [0, 1])
def test_a_missing_segment_raises_a_damaged_log_error(missing):
    disk, _ = small_log()
    disk.vanish(log_names(disk)[missing])
    with pytest.raises(DamagedLogError, match="missing"):
        WriteAheadLog.open(disk, N1)


def test_a_log_with_two_swapped_segment_files_is_refused_as_damaged():
    disk, _ = small_log()
    first, second, *_ = log_names(disk)
    contents = disk.contents()
    disk.put(first, contents[second])
    disk.put(second, contents[first])
    with pytest.raises(DamagedLogError):
        WriteAheadLog.open(disk, N1)


def test_corruption_in_unsynced_bytes_is_treated_as_a_torn_tail():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1)
    append(log, 1, 2)
    flush(log)
    (name,) = log_names(disk)
    synced_bytes = disk.size(name)
    append(log, 3, 4, 5)
    disk.fail_after = 1  # The write goes through, the sync does not.
    with pytest.raises(PowerLossError):
        flush(log)
    disk.fail_after = None
    data = bytearray(disk.contents()[name])
    data[synced_bytes + 50] ^= 0xFF
    disk.put(name, bytes(data))
    log, recovered = WriteAheadLog.open(disk, N1)
    assert recovered.entries == entries(1, 2)
    # And what the cut removed does not come back behind new records.
    append(log, 3, term=2)
    flush(log)
    assert reopen(disk).entries == entries(1, 2) + entries(3, term=2)


def with_a_last_batch(command):
    """Returns the segment's name and bytes before and after a batch that no MARK follows, and what the log then is."""
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1)
    append(log, 1)
    flush(log)
    (name,) = log_names(disk)
    before = disk.contents()[name]
    log.record_vote(2, "n2")
    append(log, 2, term=2, command=command)
    log.record_voter(voter=False)
    log.write_unmarked(log.take_batch())
    return name, before, disk.contents()[name], reopen(disk)


def opened_twice(name, data):
    disk = SimulatedDisk()
    disk.put(name, data)
    recovered = WriteAheadLog.open(disk, N1)[1]
    disk.lose_power(Random(1))
    assert reopen(disk) == recovered
    return recovered


@pytest.mark.parametrize("zeros", [b"", bytes(300)])
def test_any_flipped_bit_of_the_last_batch_loses_no_entry_and_no_vote(zeros):
    name, before, after, whole = with_a_last_batch(b"a command")
    for position in range(8 * (len(before) - HEADER_BYTES), 8 * len(after)):
        assert opened_twice(name, with_bit_flipped(after, position) + zeros) == whole, position


def test_a_tear_at_any_byte_over_zeros_leaves_whole_records_and_stops_no_node():
    name, before, after, whole = with_a_last_batch(b"ends with one bit\x01")
    for size in range(len(before), len(after)):
        recovered = opened_twice(name, after[:size] + bytes(300))
        assert recovered.entries in (whole.entries[:1], whole.entries), size
        assert (recovered.term, recovered.voted_for) in ((1, None), (2, "n2")), size


def test_a_record_with_a_hole_is_not_repaired_even_if_one_bit_fits_its_checksum():
    name, _, after, whole = with_a_last_batch(b"torn" + bytes(32) + b"here")
    assert opened_twice(name, after.replace(b"here", b"iere")).entries == whole.entries[:1]


def test_record_bytes_inside_a_command_are_not_mistaken_for_a_record():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1)
    (name,) = log_names(disk)
    start = disk.size(name)
    # It claims that everything before it is durable, but not that it stands where it does.
    quoted, _ = encode_record(Record(RecordKind.MARK), 0, start + HEADER_BYTES + 1, start + HEADER_BYTES)
    append(log, 1, command=quoted)
    flush(log)
    data = bytearray(disk.contents()[name][:-HEADER_BYTES])
    data[start + 20] ^= 3
    disk.put(name, bytes(data))
    assert reopen(disk).entries == []


def test_the_log_of_another_node_is_refused_with_the_name_of_its_owner():
    disk, _ = small_log()
    for stranger in (Identity("local-3", "n2"), Identity("prod", "n1")):
        with pytest.raises(DataFolderError, match=r"belongs to node n1 of cluster local-3, not to node .*--data-dir"):
            WriteAheadLog.open(disk, stranger)


def test_a_partly_written_segment_file_is_removed_on_open():
    disk, whole = small_log()
    disk.create("log.tmp")
    disk.append("log.tmp", b"half")
    assert WriteAheadLog.open(disk, N1)[1] == whole
    assert "log.tmp" not in disk.names()


def test_a_segment_created_just_before_a_kill_survives_a_later_power_loss():
    for operations in range(6):
        disk = SimulatedDisk()
        disk.fail_after = operations
        with pytest.raises(PowerLossError):
            WriteAheadLog.open(disk, N1)
        disk.fail_after = None  # Only the process died.
        log, _ = WriteAheadLog.open(disk, N1)
        append(log, 1)
        flush(log)
        for seed in range(5):
            after = disk.clone()
            after.lose_power(Random(seed))
            assert reopen(after).entries == entries(1)


# Compaction and reset.


def test_compaction_removes_segments_and_keeps_vote_term_and_later_entries():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1, segment_size_bytes=300)
    log.record_voter(True)
    log.record_vote(7, "n2")
    for index in range(1, 51):
        append(log, index, term=3 if index < 30 else 6)
        flush(log)
    size_before = log.size_bytes
    log.compact(40)
    assert log.size_bytes < size_before / 3
    recovered = reopen(disk)
    assert recovered == RecoveredLog(7, "n2", True, 40, 6, entries(*range(41, 51), term=6))
    log.compact(20)
    assert reopen(disk) == recovered
    log.compact(50)
    assert len(log_names(disk)) == 1
    append(log, 51, term=7)
    flush(log)
    assert reopen(disk) == RecoveredLog(7, "n2", True, 50, 6, entries(51, term=7))


def test_compaction_stops_at_the_durable_index():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1)
    append(log, 1, 2, 3)
    flush(log)
    append(log, 4, 5)
    log.compact(5)
    flush(log)
    assert reopen(disk) == RecoveredLog(1, None, False, 3, 1, entries(4, 5))


def test_the_log_reopens_correctly_after_truncation_and_compaction():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1, segment_size_bytes=300)
    for index in range(1, 21):
        append(log, index)
        flush(log)
    log.truncate_from(5)
    append(log, *range(5, 13), term=2)
    flush(log)
    log.compact(10)
    assert reopen(disk) == RecoveredLog(2, None, False, 10, 2, entries(11, 12, term=2))


def test_compaction_removes_segments_that_hold_truncated_entries():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1, segment_size_bytes=300)
    for index in range(1, 41):
        append(log, index)
        flush(log)
    log.truncate_from(11)
    append(log, 11, 12, term=2)
    flush(log)
    log.compact(12)
    assert len(log_names(disk)) == 1
    assert reopen(disk) == RecoveredLog(2, None, False, 12, 2, [])


def test_a_reset_deletes_old_segments_and_continues_the_log_after_the_given_index():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1, segment_size_bytes=300)
    log.record_vote(9, "n1")
    for index in range(1, 31):
        append(log, index)
        flush(log)
    log.reset(100, 8)
    assert log.durable_index == log.last_index == 100
    append(log, 101, 102, term=8)
    flush(log)
    assert len(log_names(disk)) == 1
    assert reopen(disk) == RecoveredLog(9, "n1", False, 100, 8, entries(101, 102, term=8))


def test_many_truncations_do_not_make_the_files_grow_without_bound():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1, segment_size_bytes=1000)
    append(log, *range(1, 11))
    largest = 0
    for term in range(2, 400):
        append(log, *range(11, 16), term=term)
        flush(log)
        log.truncate_from(11)
        flush(log)
        largest = max(largest, sum(map(len, disk.contents().values())))
        assert log.size_bytes == sum(map(len, disk.contents().values()))
    assert largest < 12_000
    append(log, 11, term=400)
    flush(log)
    assert reopen(disk).entries == entries(*range(1, 11)) + entries(11, term=400)


def test_appends_without_truncation_never_cause_a_rewrite_of_the_log_files():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1, segment_size_bytes=300)
    for index in range(1, 200):
        append(log, index)
        flush(log)
    assert log_names(disk)[0] == "log-0000000000000001"


@pytest.mark.parametrize("seed", range(20))
def test_deleted_segments_that_reappear_after_a_crash_are_ignored(seed):
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1, segment_size_bytes=300)
    for index in range(1, 31):
        append(log, index)
        flush(log)
    removed = disk.clone()
    log.compact(28)
    gone = sorted(set(removed.contents()) - set(disk.contents()))
    assert len(gone) >= 5
    for name in Random(seed).sample(gone, 3):
        disk.put(name, removed.contents()[name])
    assert reopen(disk) == RecoveredLog(1, None, False, 28, 1, entries(29, 30))


def test_terms_are_found_by_index():
    state = LogState()
    terms = [1, 1, 3, 3, 3, 7]
    for index, term in enumerate(terms, start=1):
        state.apply(Record(RecordKind.ENTRY, index, term))
    assert [state.term_at(index) for index in range(7)] == [0, *terms]


def test_a_log_on_a_full_disk_opens_and_becomes_writable_when_space_returns():
    """The mark behind what was recovered is left out, and nothing else."""
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1)
    log.append(1, 1, b"first")
    flush(log)
    disk.capacity_bytes = sum(len(data) for data in disk.contents().values()) + 5
    contents = disk.contents()

    log, recovered = WriteAheadLog.open(disk, N1)
    assert recovered.entries == [(1, 1, b"first")]
    assert disk.contents() == contents, "not even a part of the mark"
    log.append(2, 1, b"second")
    batch = log.take_batch()
    assert batch is not None
    with pytest.raises(StorageFullError):
        log.write_batch(batch)
    disk.capacity_bytes = None
    log, _ = WriteAheadLog.open(disk, N1)
    log.append(2, 1, b"second")
    flush(log)
    assert reopen(disk).entries == [(1, 1, b"first"), (2, 1, b"second")]


def test_log_writes_on_a_full_disk_use_the_reserve():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1, segment_size_bytes=300)
    disk.capacity_bytes = sum(len(data) for data in disk.contents().values()) + 4096
    disk.reserve(4096)
    for index in range(1, 20):
        log.append(index, 1, b"a command")
        flush(log)
    log.record_vote(2, "n2")
    flush(log)
    assert len(disk.names()) > 2, "segments were begun"
    assert disk.reserve_bytes() == 0
    assert len(reopen(disk).entries) == 19


# Zeros ahead of the records.


def log_over_zeros(disk, count: int = 3, **options) -> WriteAheadLog:
    log, _ = WriteAheadLog.open(disk, N1, **options)
    for index in range(1, count + 1):
        log.write_zeros(5000)
        append(log, index)
        flush(log)
    return log


@pytest.mark.parametrize("disk", [SimulatedDisk, FileDisk])
def test_records_fill_preallocated_space_before_the_file_grows(disk, tmp_path):
    disk = disk(tmp_path) if disk is FileDisk else disk()
    log = log_over_zeros(disk, 1)
    (name,) = log_names(disk)
    size_bytes = disk.size(name)
    append(log, 2)
    flush(log)
    assert (disk.size(name), log.lacks_zeros) == (size_bytes, False)
    assert [segment.unread_bytes for segment in inspect(disk).segments] == [0]
    append(log, 3, command=b"x" * 5000)
    flush(log)
    assert (disk.size(name), log.lacks_zeros) == (log.size_bytes, True)
    log.write_zeros(5000)
    assert reopen(disk).entries == [*entries(1, 2), (3, 1, b"x" * 5000)]


def test_preallocation_changes_no_record_and_is_trimmed_on_close_and_open():
    """So earlier releases read it. Where a process was killed, they take the zeros for a torn tail."""
    disk = SimulatedDisk()
    log = log_over_zeros(disk)
    (name,) = log_names(disk)
    records, killed = disk.read(name, 0, log.size_bytes), disk.clone()
    log.finish()
    assert disk.read(name) == records
    WriteAheadLog.open(killed, N1)
    assert killed.read(name) == records


def test_only_the_last_segment_has_preallocated_space():
    disk = SimulatedDisk()
    log = log_over_zeros(disk, 30, segment_size_bytes=700)
    *closed, _ = inspect(disk).segments
    assert len(closed) > 3
    assert all(segment.whole_bytes == segment.size_bytes for segment in closed)
    assert reopen(disk).entries == entries(*range(1, log.last_index + 1))
    disk.put(closed[-1].name, disk.read(closed[-1].name) + bytes(100))
    assert "later segments follow" in inspect(disk).damage.message


def test_zeroed_records_are_not_mistaken_for_preallocated_space():
    disk = SimulatedDisk()
    vouched_bytes = log_over_zeros(disk).size_bytes - HEADER_BYTES
    assert damaged_bytes(disk, vouched_bytes + 2 * HEADER_BYTES) == list(range(vouched_bytes))
    (name,) = log_names(disk)
    data = disk.read(name)
    for start in range(0, vouched_bytes - HEADER_BYTES, 20):
        disk.put(name, data[:start] + bytes(vouched_bytes - start) + data[vouched_bytes:])
        assert inspect(disk).damage is not None


def test_preallocation_never_uses_the_reserve_and_its_failure_blocks_no_write():
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1)
    disk.reserve(8000)
    disk.capacity_bytes = disk.used_bytes() + 1000
    log.write_zeros(5000)
    assert (disk.reserve_bytes(), disk.free_bytes(), log.lacks_zeros) == (8000, 1000, True)
    log.write_zeros(1000)
    append(log, 1, command=bytes(3000))
    flush(log)
    assert disk.reserve_bytes() == 0
    assert reopen(disk).entries == [(1, 1, bytes(3000))]
