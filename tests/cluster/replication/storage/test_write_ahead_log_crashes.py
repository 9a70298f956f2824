"""Power fails at every point, and what was said to be durable is there afterwards, exactly, and nothing else.

The model is the plain list of states that the log went through, one for each record. After a loss of power the
log must be one of those between the last record that was marked durable and the last one that was handed to the disk.
"""

import contextlib
import dataclasses
from random import Random

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule, run_state_machine_as_test

from raftbook.cluster.replication.storage.write_ahead_log import Identity, RecoveredLog, WriteAheadLog
from raftbook.errors import StorageError
from raftbook.extras.simulator.world.disk import PowerLossError, SimulatedDisk
from tests.support.effort import tries

N1 = Identity("local-3", "n1")


@dataclasses.dataclass(frozen=True)
class Model:
    """The log after some record, kept naively: every entry since it began anew, compacted or not."""

    term: int = 0
    voted_for: str | None = None
    voter: bool = False
    reset_index: int = 0
    reset_term: int = 0
    entries: tuple[tuple[int, int, bytes], ...] = ()

    @property
    def last_index(self) -> int:
        return self.reset_index + len(self.entries)

    def term_at(self, index: int) -> int:
        return self.reset_term if index == self.reset_index else self.entries[index - self.reset_index - 1][1]

    def compacted(self, index: int) -> RecoveredLog:
        base_index = max(index, self.reset_index)
        return RecoveredLog(
            self.term,
            self.voted_for,
            self.voter,
            base_index,
            self.term_at(base_index),
            list(self.entries[base_index - self.reset_index :]),
        )


class LogMachine(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.disk = SimulatedDisk()
        self.log, _ = WriteAheadLog.open(self.disk, N1, segment_size_bytes=600)
        self.states = [Model()]
        self.written_position = 0
        self.batch = None
        self.base_index = 0  # Compacted for certain.
        self.reset_position = 0
        self.durable_commands: set[bytes] = set()
        self.command_count = 0
        self.highest_durable_term = 0

    @property
    def now(self) -> Model:
        return self.states[-1]

    def went(self, **changes) -> None:
        self.states.append(dataclasses.replace(self.now, **changes))

    # The loop's side.

    @rule(count=st.integers(1, 4), size=st.sampled_from([0, 1, 40, 700]))
    def append(self, count, size):
        for _ in range(count):
            self.command_count += 1
            command = b"%d:" % self.command_count + b"\xb7" * size
            entry = (self.now.last_index + 1, self.now.term, command)
            self.log.append(*entry)
            self.went(entries=(*self.now.entries, entry))

    @rule(back=st.integers(0, 12))
    def truncate(self, back):
        # What a snapshot covers is committed, and never truncated.
        index = max(self.now.last_index + 1 - back, self.base_index + 1, self.now.reset_index + 1)
        self.log.truncate_from(index)
        self.went(entries=self.now.entries[: index - 1 - self.now.reset_index])

    @rule(step=st.integers(1, 2), voted_for=st.sampled_from([None, "n1", "n2"]))
    def vote(self, step, voted_for):
        self.log.record_vote(self.now.term + step, voted_for)
        self.went(term=self.now.term + step, voted_for=voted_for)

    @rule(voter=st.booleans())
    def voter(self, voter):
        self.log.record_voter(voter)
        self.went(voter=voter)

    @rule(ahead=st.integers(0, 5))
    def reset(self, ahead):
        index, term = self.now.last_index + ahead, self.now.term
        self.log.reset(index, term)
        self.went(reset_index=index, reset_term=term, entries=())
        self.reset_position = len(self.states) - 1

    @precondition(lambda self: self.batch is None)
    @rule()
    def take(self):
        self.batch = self.log.take_batch()
        assert (self.batch is None) == (self.log.position == self.log.durable_position)

    # The worker's side.

    @precondition(lambda self: self.batch is not None)
    @rule(write=st.sampled_from(["write_batch", "write_unmarked"]))
    def write(self, write):
        if self.attempt(lambda: getattr(self.log, write)(self.batch)):
            self.is_durable()

    @rule(work=st.sampled_from(["mark", "finish"]))
    def mark_or_finish(self, work):
        self.attempt(getattr(self.log, work))

    @rule(size=st.sampled_from([10, 150, 5000]))
    def write_zeros(self, size):
        self.attempt(lambda: self.log.write_zeros(size))

    def is_durable(self):
        self.log.mark_durable(self.batch)
        state = self.states[self.batch.position]
        self.durable_commands |= {entry[2] for entry in state.entries}
        self.highest_durable_term = state.term
        self.batch = None

    @rule(back=st.integers(0, 10))
    def compact(self, back):
        index = min(self.log.durable_index, self.now.last_index) - back
        pending = self.log.durable_position < self.reset_position
        if self.attempt(lambda: self.log.compact(index), also_allowed_base=index) and not pending:
            self.base_index = max(self.base_index, index)

    @rule(operations=st.integers(0, 12))
    def power_will_fail(self, operations):
        self.disk.fail_after = operations

    @rule(operation=st.sampled_from(["sync", "append", "overwrite", "sync_directory"]), successes=st.integers(0, 4))
    def disk_will_fail(self, operation, successes):
        """Once; the process ends, and the next one reads what the system remembers, whether it is on disk or not."""
        self.disk.error_after = {operation: successes}

    @rule(seed=st.integers(0, 2**32 - 1))
    def power_fails(self, seed):
        self.restart(seed, self.base_index)

    def attempt(self, work, also_allowed_base: int = 0) -> bool:
        try:
            work()
        except PowerLossError, StorageError:
            self.restart(self.command_count, also_allowed_base)
            return False
        return True

    def restart(self, seed: int, also_allowed_base: int) -> None:
        first = self.log.durable_position
        last = first if self.batch is None else self.batch.position
        random = Random(seed)
        self.disk.fail_after = None
        self.disk.error_after = {}
        # Half of the time only the process dies: what it wrote is readable, and not durable yet.
        if random.random() < 0.5:
            self.disk.lose_power(random)
        # The power may fail again while the log is being opened.
        self.disk.fail_after = random.choice([None, None, 0, 1, 2, 3])
        while True:
            try:
                self.log, recovered = WriteAheadLog.open(self.disk, N1, segment_size_bytes=600)
                break
            except PowerLossError:
                self.disk.lose_power(random)
        self.disk.fail_after = None
        bases = {self.base_index, max(self.base_index, also_allowed_base)}
        matches = [
            (state, base)
            for state in self.states[first : last + 1]
            for base in bases
            if base <= state.last_index and state.compacted(base) == recovered
        ]
        assert matches, f"{recovered} is none of {self.states[first : last + 1]} with base {bases}"
        assert recovered.term >= self.highest_durable_term
        state, self.base_index = matches[0]
        self.states = [state]
        self.reset_position = 0
        self.batch = None
        self.durable_commands |= {entry[2] for entry in state.entries}

    @invariant()
    def durable_index_is_the_naive_one(self):
        index = self.now.reset_index
        for entry_index, _, command in self.now.entries:
            if command not in self.durable_commands:
                break
            index = entry_index
        assert self.log.durable_index == index
        assert self.log.last_index == self.now.last_index
        assert self.log.position == len(self.states) - 1


@pytest.mark.hypothesis  # `make soak` selects by this marker, which Hypothesis sets only for `given`.
@pytest.mark.parametrize("examples", [12, pytest.param(60, marks=pytest.mark.campaign)])
def test_the_log_matches_a_model_under_random_operations_and_crashes(examples):
    run_state_machine_as_test(LogMachine, settings=settings(max_examples=tries(examples), stateful_step_count=40))


@pytest.mark.campaign
def test_durable_records_survive_power_loss_after_every_disk_operation():  # noqa: PLR0915 - one story, told in one place.
    """A fixed story with batches, zeros, rolls, compaction, reset and rewrite; every place, many seeds each."""

    def story(disk: SimulatedDisk, durable: list[RecoveredLog], handed: list[RecoveredLog]) -> None:
        log, recovered = WriteAheadLog.open(disk, N1, segment_size_bytes=400)
        durable[:] = handed[:] = [recovered]
        model = Model()
        base = 0

        def flush(then: Model) -> None:
            handed[:] = [model.compacted(base), then.compacted(base)]
            batch = log.take_batch()
            log.write_unmarked(batch)
            log.mark_durable(batch)
            durable[:] = handed[:] = [then.compacted(base)]
            if batch.position % 3:
                log.mark()
            if batch.position % 2 == 0:
                log.write_zeros(250)

        for term in range(1, 7):
            log.record_vote(term, "n2")
            then = dataclasses.replace(model, term=term, voted_for="n2")
            flush(then)
            model = then
            for _ in range(3):
                entry = (model.last_index + 1, term, bytes(100))
                log.append(*entry)
                then = dataclasses.replace(model, entries=(*model.entries, entry))
                flush(then)
                model = then
            if term in (2, 3):
                log.truncate_from(model.last_index)
                then = dataclasses.replace(model, entries=model.entries[:-1])
                flush(then)
                model = then
            if term == 4:
                handed[:] = [model.compacted(base), model.compacted(model.last_index - 2)]
                base = model.last_index - 2
                log.compact(base)
                durable[:] = handed[:] = [model.compacted(base)]
            if term == 5:
                log.reset(100, 5)
                then = dataclasses.replace(model, reset_index=100, reset_term=5, entries=())
                flush(then)
                model = then

    operations = 0
    finished = False
    while not finished:
        disk, durable, handed = SimulatedDisk(), [], []
        disk.fail_after = operations
        try:
            story(disk, durable, handed)
            finished = True
        except PowerLossError:
            pass
        for seed in range(12):
            broken = disk.clone()
            broken.lose_power(Random(seed))
            _, recovered = WriteAheadLog.open(broken, N1)
            assert recovered in (handed or [RecoveredLog(0, None, False, 0, 0, [])]), (operations, seed)
        operations += 1
    assert operations > 100
    assert disk.operation_counts["overwrite"] > 3


def test_data_left_readable_by_a_failed_fsync_is_made_durable_on_recovery():
    """Found by the simulator: a mark whose sync failed was read back, and the log went on behind a hole."""
    for failing in range(12):
        for seed in range(20):
            disk = SimulatedDisk()
            log, _ = WriteAheadLog.open(disk, N1, segment_size_bytes=400)
            disk.error_after = {"sync": failing}
            durable_index = index = 0
            try:
                while True:
                    index += 1
                    log.append(index, 1, b"%d" % index * 20)
                    batch = log.take_batch()
                    log.write_batch(batch)
                    log.mark_durable(batch)
                    durable_index = log.durable_index
                    if seed % 4 > 1:
                        log.write_zeros(200)
            except StorageError:
                pass
            log, recovered = WriteAheadLog.open(disk, N1, segment_size_bytes=400)
            assert len(recovered.entries) >= durable_index
            promised = log.durable_index
            if seed % 2:
                log.record_vote(1, "n2")
                batch = log.take_batch()
                log.write_batch(batch)
                log.mark_durable(batch)
            disk.lose_power(Random(seed))
            _, recovered = WriteAheadLog.open(disk, N1, segment_size_bytes=400)
            assert len(recovered.entries) >= promised
            assert recovered.voted_for == ("n2" if seed % 2 else None)


def test_a_rewritten_log_survives_a_failed_sync_of_the_folder_and_a_loss_of_power():
    """The new segment has no durable name yet when the next process removes the segments that it replaces."""
    for operations in range(12):
        for seed in range(40):
            disk = SimulatedDisk()
            log, _ = WriteAheadLog.open(disk, N1, segment_size_bytes=600)
            log.append(1, 0, bytes(3000))
            log.append(2, 0, b"")
            log.truncate_from(2)
            batch = log.take_batch()
            log.write_batch(batch)
            log.mark_durable(batch)
            log.append(2, 0, b"")
            disk.error_after = {"sync_directory": 0}
            with pytest.raises(StorageError):
                log.write_batch(log.take_batch())
            disk.fail_after = operations
            with contextlib.suppress(PowerLossError):
                WriteAheadLog.open(disk, N1, segment_size_bytes=600)
            disk.lose_power(Random(seed))
            _, recovered = WriteAheadLog.open(disk, N1, segment_size_bytes=600)
            assert recovered.entries[:1] == [(1, 0, bytes(3000))], (operations, seed)
