"""Only the operator's limits delete past trades."""

import shutil
import sqlite3
from contextlib import closing, contextmanager
from types import SimpleNamespace

import pytest

from raftbook.basics.file_names import HISTORY_NAME
from raftbook.records.history import block_table, retention, sqlite_file
from raftbook.records.history.extent import Extent, Span
from raftbook.records.history.head import read_extent
from raftbook.records.history.proofs import Proof
from raftbook.records.history.sqlite_file import open_to_read
from raftbook.records.history.store import Store
from raftbook.records.history.worker.adopted import ADOPTED_NAME
from raftbook.records.history.worker.messages import (
    AgreedTime,
    Ask,
    Confirmed,
    FileEnd,
    JobResult,
    Notice,
    Sync,
    Synced,
    frame,
)
from raftbook.vocabulary.types import DAY_NS
from tests.records.history.played import Played
from tests.records.history.process_ends import digest_at, told_of
from tests.support.direct_history import answered
from tests.support.history.keeping import END, TRADES, KeptHistory
from tests.support.small_file_system import fill, free_bytes, small_file_system


@pytest.fixture(autouse=True)
def small_blocks(monkeypatch):
    monkeypatch.setattr(block_table, "ITEMS_PER_BLOCK", 24)
    monkeypatch.setattr(retention, "BLOCKS_REMOVED_AT_ONCE", 4)
    monkeypatch.setattr(sqlite_file, "_PAGE_BYTES", 2_048)
    monkeypatch.setattr("raftbook.records.history.proofs._ENTRIES_PER_PART", 10)


@pytest.fixture(scope="module")
def played():
    return Played(seed=3, entries=END - 1)


def trades_up_to(played, index):
    return sum(trade.log_index <= index for trade in played.trades)


def with_free_bytes(monkeypatch, free):
    monkeypatch.setattr("shutil.disk_usage", lambda _folder: SimpleNamespace(free=free))


# The limits.


@pytest.mark.wide
def test_low_disk_space_alone_prunes_no_history(tmp_path, played, monkeypatch):
    with_free_bytes(monkeypatch, 0)
    with KeptHistory(tmp_path, played, room_bytes=1) as node:
        node.trade(0, END)
        assert (node.extent, node.trade_count) == (Extent(END), len(played.trades))
        assert node.last(Notice).event == "the history's limit does not fit on this disk"


@pytest.mark.parametrize(
    ("why", "settings"),
    [
        ("prefer_trading", {"trims_for_room": True, "room_bytes": 1 << 60}),
        ("max_bytes", {"most_bytes": 80_000}),
        ("keep_days", {"keep_days": 1}),
    ],
)
def test_pruning_logs_its_range_and_reason(tmp_path, played, why, settings):
    with KeptHistory(tmp_path, played, **settings) as node:
        node.trade(0, END)
        node.say(AgreedTime(played.trades[50].timestamp + DAY_NS), seconds=60)
        told = [message.details for message in node.heard if isinstance(message, Notice)]
        assert {one["why"] for one in told} == {why}
        assert [one["first_index"] for one in told] == [1, *(one["last_index"] + 1 for one in told[:-1])]
        assert (told[-1]["last_index"], len(told) <= 2) == (node.extent.removed_up_to, True)


@pytest.mark.system
def test_lowering_the_history_size_limit_frees_space_on_a_full_disk(tmp_path):
    played = Played(seed=5, entries=2_999)
    with small_file_system(tmp_path, 16 << 20):
        with closing(Store(tmp_path / HISTORY_NAME, is_durable=False)) as store:
            store.add(played.index, played.items(), proof=Proof("n1.1", 1, played.index))
        size_bytes = (tmp_path / HISTORY_NAME).stat().st_size
        fill(tmp_path, spare_bytes=128 << 10)
        with KeptHistory(tmp_path, played, most_bytes=size_bytes // 2, room_bytes=8 << 20) as node:
            node.say(told_of(played, played.index, played.index), seconds=3)
            assert node.extent.removed_up_to > 0
        assert free_bytes(tmp_path) > size_bytes // 2


@pytest.mark.system
def test_pruning_expired_history_shrinks_the_file_when_disk_space_is_low(tmp_path, monkeypatch):
    monkeypatch.setattr("raftbook.records.history.worker.limits._SPARE_PAGES", 8)
    played = Played(seed=5, entries=999)
    with small_file_system(tmp_path, 16 << 20):
        with closing(Store(tmp_path / HISTORY_NAME, is_durable=False)) as store:
            store.add(played.index, played.items(), proof=Proof("n1.1", 1, played.index))
        size_bytes = (tmp_path / HISTORY_NAME).stat().st_size
        with KeptHistory(tmp_path, played, keep_days=1, room_bytes=32 << 20) as node:
            node.say(told_of(played, played.index, played.index), seconds=3)
            node.say(AgreedTime(played.time + 2 * DAY_NS), seconds=3)
            assert (tmp_path / HISTORY_NAME).stat().st_size < size_bytes // 2


@pytest.mark.system
def test_the_history_can_shrink_on_a_full_disk_during_log_replay(tmp_path):
    played = Played(seed=5, entries=2_999)
    with small_file_system(tmp_path, 16 << 20):
        with closing(Store(tmp_path / HISTORY_NAME, is_durable=False)) as store:
            store.add(played.index, played.items(), proof=Proof("n1.1", 1, played.index))
        size_bytes = (tmp_path / HISTORY_NAME).stat().st_size
        fill(tmp_path, spare_bytes=256 << 10)
        with KeptHistory(tmp_path, played, most_bytes=size_bytes // 2, room_bytes=8 << 20) as node:
            node.say(*(told_of(played, index, index + 100) for index in range(0, played.index, 100)), seconds=3)
            assert (node.extent.index, node.extent.gaps, node.extent.removed_up_to > 0) == (played.index, (), True)
        assert free_bytes(tmp_path) > size_bytes // 2


# The write-ahead file.


def index_in_main_file(folder):
    shutil.copy(folder / HISTORY_NAME, folder / "alone.sqlite")
    with closing(sqlite3.connect(folder / "alone.sqlite")) as alone:
        return read_extent(alone).index


def test_log_compaction_is_allowed_only_after_entries_reach_the_main_file(tmp_path, played):
    with KeptHistory(tmp_path, played) as node:
        node.trade(0, 100)
        with closing(open_to_read(tmp_path / HISTORY_NAME)) as reader:
            reader.executescript("BEGIN; SELECT * FROM head")
            node.trade(100, END)
            node.say(Sync(END, digest_at(END)))
            size_bytes = (tmp_path / f"{HISTORY_NAME}-wal").stat().st_size
            node.say(Sync(END, digest_at(END)), seconds=20)
            assert node.last(Synced) == Synced(0)
            assert (tmp_path / f"{HISTORY_NAME}-wal").stat().st_size == size_bytes, "asking again writes nothing"
        node.say(Sync(END, digest_at(END)))
        assert (node.last(Synced), index_in_main_file(tmp_path)) == (Synced(END), END)
        assert (tmp_path / f"{HISTORY_NAME}-wal").stat().st_size == 0


@contextmanager
def blocked_by_reader(node):
    """The main file has the entries up to 100. The node has waited long for the rest."""
    node.trade(0, 100)
    node.say(Sync(100, digest_at(100)))
    with closing(open_to_read(node.folder / HISTORY_NAME)) as reader:
        reader.executescript("BEGIN; SELECT * FROM head")
        node.trade(100, END)
        for _ in range(30):
            node.say(Sync(END, digest_at(END)))
        yield


def test_a_reader_that_blocks_sqlite_checkpoints_raises_an_alert(tmp_path, played, monkeypatch):
    with KeptHistory(tmp_path, played, room_bytes=1) as node:
        with blocked_by_reader(node):
            assert "another program keeps reading" in node.last(JobResult).cause
            assert node.last(Synced) == Synced(0, write_ahead_index=END)
            with monkeypatch.context() as low:
                with_free_bytes(low, 0)
                node.say(Sync(END, digest_at(END)))
            assert node.last(Synced) == Synced(0)
        node.say(seconds=2)
        assert (node.last(JobResult).cause, index_in_main_file(tmp_path)) == ("", END)


@pytest.mark.parametrize("has_bad_bit", [False, True])
def test_a_corrupt_sqlite_wal_is_saved_for_the_operator_to_inspect(tmp_path, played, has_bad_bit):
    (running := tmp_path / "running").mkdir()
    with KeptHistory(running, played) as node, blocked_by_reader(node):
        crashed = shutil.copytree(running, tmp_path / "crashed", ignore=shutil.ignore_patterns("*-shm"))
    raw = bytearray((file := crashed / f"{HISTORY_NAME}-wal").read_bytes())
    raw[len(raw) // 2] ^= has_bad_bit
    file.write_bytes(raw)
    with KeptHistory(crashed, played) as node:
        node.start_at_end()
        kept = [*crashed.glob("damaged-*")]
        assert [one.read_bytes() for one in kept] == [raw] * has_bad_bit
        if has_bad_bit:
            ((after, up_to),) = node.extent.gaps
            assert (100 < after < up_to == END, node.trade_count) == (True, trades_up_to(played, after))
            assert str(kept[0]) in node.last(JobResult).cause
        else:
            assert (node.extent, node.trade_count) == (Extent(END), len(played.trades))


def test_overlapping_searches_do_not_block_log_compaction_forever(tmp_path, played, monkeypatch):
    def lasting_three_seconds(_reader, _question):
        ends_at = node.now + 3
        while node.now < ends_at:
            node.now += 0.1
            yield

    monkeypatch.setattr("raftbook.records.history.worker.searches.answer", lasting_three_seconds)
    with KeptHistory(tmp_path, played) as node:
        node.trade(0, END)
        for number in range(400):
            if number % 10 == 0:
                node.process.receive(frame(Ask(number, TRADES)) + frame(Sync(END, digest_at(END))) * (number > 10))
            node.process.run_slice()
        answers = [message.index for message in node.heard if isinstance(message, Synced)]
        assert (answers[0], END in answers) == (0, True)


# A file that ends early, or belongs to another log.


def write_history(folder, played, up_to, *, has_proofs=True):
    folder.mkdir(exist_ok=True)
    with KeptHistory(folder, played) as node:
        node.trade(0, up_to, has_proofs=has_proofs)
    return folder / HISTORY_NAME


def test_a_history_file_older_than_the_snapshot_is_kept_and_the_missing_range_becomes_a_gap(tmp_path, played):
    write_history(tmp_path, played, 150)
    with KeptHistory(tmp_path, played) as node:
        node.start_at_end()
        assert (node.extent.gaps, node.trade_count) == ((Span(150, END),), trades_up_to(played, 150))
    assert not list(tmp_path.glob("unconfirmed-*"))


@pytest.mark.parametrize(("watermarks", "confirmed"), [({"n1.1": 105, "n1.2": END}, 100), ({"n1.2": END}, 0)])
def test_history_from_a_different_raft_log_cannot_be_imported(tmp_path, played, watermarks, confirmed):
    write_history(tmp_path, played, 150)
    with KeptHistory(tmp_path, played, watermarks=watermarks) as node:
        node.start_at_end()
        (aside,) = tmp_path.glob("unconfirmed-*")
        with closing(Store(aside)) as rest:
            assert len(answered(rest, TRADES).answers) == trades_up_to(played, 150) - trades_up_to(played, confirmed)
        aside.rename(tmp_path / ADOPTED_NAME)
        node.say(seconds=5)
        assert (node.extent.gaps, node.trade_count) == ((Span(confirmed, END),), trades_up_to(played, confirmed))
        assert "from another cluster, or from a past that a restore has abandoned" in node.last(JobResult).cause


@pytest.mark.parametrize("proven", [0, 100])
def test_the_operator_can_adopt_history_that_the_log_cannot_verify(tmp_path, played, proven):
    with KeptHistory(tmp_path, played) as node:
        node.trade(0, proven)
        node.trade(proven, 150, has_proofs=False)
    with KeptHistory(tmp_path, played) as node:
        node.start_at_end()
        assert node.extent.gaps == (Span(proven, END),)
        next(tmp_path.glob("unconfirmed-*.sqlite")).rename(tmp_path / ADOPTED_NAME)
        node.say(seconds=5)
        assert (node.extent.gaps, node.trade_count) == ((Span(150, END),), trades_up_to(played, 150))


def test_importing_a_backup_fills_a_gap_and_keeps_the_newer_trades(tmp_path, played):
    backup = write_history(tmp_path / "backup", played, 150)
    with KeptHistory(tmp_path, played) as node:
        node.trade(120, END)
        assert node.extent.gaps == (Span(0, 120),)
        shutil.copy(backup, tmp_path / ADOPTED_NAME)
        node.say(seconds=5)
        assert (node.extent, node.trade_count) == (Extent(END), len(played.trades))
        assert max(proof.log_index for proof in node.process._file.store.read_proofs()) == END


@pytest.mark.parametrize("is_proven", [True, False])
def test_an_unconfirmed_history_file_is_deleted_only_once_it_is_proven_to_match_the_log(tmp_path, played, is_proven):
    write_history(tmp_path, played, END)
    with KeptHistory(tmp_path, played, watermarks={"n1.1": 100}, is_final=False) as node:
        node.say(told_of(played, 0, 100), Ask(1, TRADES), seconds=3)
        assert (node.extent.index, len([*tmp_path.glob("unconfirmed-*")])) == (100, 1)
        node.say(told_of(played, 100, END), Confirmed(node.last(FileEnd), is_proven))
        assert (node.trade_count, any(tmp_path.glob("unconfirmed-*"))) == (len(played.trades), not is_proven)
