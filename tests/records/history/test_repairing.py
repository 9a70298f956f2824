"""A damaged file gives all that is sound, names exactly what is lost, and stays until that is restored."""

import sqlite3
from contextlib import closing

import pytest

from raftbook.records.history import salvage as salvage_module
from raftbook.records.history.extent import Extent, Span
from raftbook.records.history.salvage import Salvage
from raftbook.records.history.sqlite_file import open_to_read
from raftbook.records.history.worker import quarantine
from raftbook.vocabulary.types import MAX_INTEGER
from tests.records.history.counted import (
    bad_block,
    block,
    change,
    days_of,
    digest_of,
    fees_of,
    filled,
    ranges,
    time_of,
    trade,
    trades,
    trades_of,
)
from tests.records.history.earlier_file import write_earlier_file

pytestmark = [pytest.mark.wide, pytest.mark.usefixtures("tiny_blocks")]

DAMAGE = {
    "head": "UPDATE head SET digest = x'01'",
    "extent": "UPDATE extent SET extent = x'00'",
    "fresh": "UPDATE fresh SET item_count = 1",
    "mark": "UPDATE marks SET digest = x'01' WHERE log_index = 23",
    "candles": "UPDATE candles SET high = 11",
    "removed": "UPDATE removed SET witness = x'01'",
    "sums": "UPDATE removed_sums SET sums = '[1]'",
    "day": "UPDATE removed_days SET high = 11 WHERE last_index = 4",
    "first": bad_block(1),
    "third": bad_block(9),
    "fifth": bad_block(17),
    "hole": f"DELETE FROM blocks {block(9)}",
    "no-fresh": "DELETE FROM fresh; DELETE FROM checksums WHERE kind = 3",
}
REMOVED, GAP = {"removals": 1}, {"gaps": [(12, 16)]}
ALL = 0, MAX_INTEGER


def damaged(path, damage="", **past):
    """The history has the trades up to 22, marks at 10 and 23, and ends at 25."""
    with closing(filled(path, 22, **past)) as store:
        store.add(25, [], digest_of(25))
        for index in (10, 23):
            store.mark(index, digest_of(index))
    change(path, ";".join(DAMAGE[name] for name in damage.split()))
    return path


@pytest.fixture
def copy(tmp_path):
    with closing(filled(tmp_path / "copy", 0)) as copy:
        yield copy


def salvaged(path, copy):
    """Returns the salvage, and whether it found the file sound."""
    with closing(open_to_read(path)) as file:
        salvage = Salvage(file)
        assert all(salvage.into(copy))
        return salvage, salvage.is_sound()


@pytest.mark.parametrize(
    ("damage", "past", "kept", "extent", "lost", "fees"),
    [
        ("", {}, "1-22", (25, 0), (0, 0), 22),
        ("", REMOVED, "9-22", (25, 8), (0, 0), 22),
        ("", GAP, "1-12 17-22", (25, 0, (12, 16)), (0, 0), None),
        ("candles", {}, "1-22", (25, 0), (0, 0), 22),
        ("first", {}, "5-22", (25, 0, (0, 5)), (0, 5), None),
        ("third", REMOVED, "13-22", (25, 8, (8, 13)), (8, 13), None),
        ("third fifth", {}, "1-8 13-16 21-22", (25, 0, (7, 13), (15, 21)), (7, 21), None),
        ("hole", {}, "1-8 13-22", (25, 0, (7, 13)), (7, 13), None),
        ("fresh", {}, "1-20", (25, 0, (19, 25)), (19, 25), None),
        ("no-fresh", {}, "1-20", (25, 0, (19, 25)), (19, 25), None),
        ("head", {}, "1-22", (23, 0), (0, 0), 22),
        ("head mark", REMOVED, "9-22", (22, 8), (0, 0), 22),
        ("head", GAP, "1-12 17-22", (23, 0, (12, 16)), (0, 0), None),
        ("head fresh", {}, "1-20", (23, 0, (19, 23)), (19, MAX_INTEGER), None),
        ("head mark", {"gaps": [(12, 22)]}, "1-12", (22, 0, (12, 22)), (0, 0), None),
        ("extent", {}, "1-22", (25, 0), (0, 0), 22),
        ("extent", REMOVED, "9-22", (25, 8), (0, 0), 22),
        ("extent", GAP, "1-12 17-22", (25, 0, (0, 16)), (0, 16), None),
        ("extent removed", REMOVED, "9-22", (25, 0, (0, 8)), (0, 8), None),
        ("head extent", {}, "1-22", (23, 0), (0, 0), 22),
        ("head extent", GAP, "1-12 17-22", (23, 0, (0, 23)), ALL, None),
        ("head extent", REMOVED, "9-22", (23, 8, (8, 23)), (8, MAX_INTEGER), None),
        ("removed", REMOVED, "9-22", (25, 8), (0, 8), None),
        ("sums", REMOVED, "9-22", (25, 8), (0, 8), None),
        ("day", REMOVED, "9-22", (25, 8), (0, 8), 22),
        ("day", {"removals": 1, "gaps": [(5, 6)]}, "10-22", (25, 9), (0, 9), None),
        ("sums day", REMOVED, "9-22", (25, 8), (0, 8), None),
        ("removed sums", REMOVED, "9-22", (25, 8), (0, 8), None),
    ],
)
def test_salvage_loses_only_the_expected_range_for_each_kind_of_damage(
    tmp_path, copy, damage, past, kept, extent, lost, fees
):
    salvage, is_sound = salvaged(damaged(tmp_path / "a", damage, **past), copy)
    assert (trades_of(copy), copy.extent) == (kept, Extent(*extent[:2], extent[2:]))
    assert (salvage.lost, fees_of(copy), is_sound) == (lost, fees, not damage)
    assert salvage.has_lost_totals == any(name in damage for name in ("removed", "sums", "day"))
    assert (copy.digest, copy.marks()[10]) == (b"" if "head" in damage else digest_of(25), digest_of(10))
    assert next(copy.read_proofs()).log_index == (12 if kept == "1-12" else 22)


def test_undamaged_daily_candles_and_totals_survive_two_repairs(tmp_path, copy):
    with closing(filled(tmp_path / "b", 0)) as first:
        salvaged(damaged(tmp_path / "a", "day", removals=2), first)
    change(tmp_path / "b", "UPDATE removed_days SET high = 11 WHERE last_index = 8")
    salvaged(tmp_path / "b", copy)
    assert (fees_of(copy), [row[1] for row in copy.read_retained_totals().days]) == (22, [12, 16])


@pytest.mark.parametrize("removed", [0, 1])
def test_damaged_totals_count_as_lost_only_if_history_was_pruned(tmp_path, copy, removed):
    with closing(filled(path := tmp_path / "a", 22)) as store:
        store.retention.remove_before(time_of(1) + removed)
        sums = store.read_retained_totals().sums
    change(path, "INSERT INTO removed_sums VALUES ('x', 'y', 'z')")
    assert (salvaged(path, copy)[0].has_lost_totals, copy.read_retained_totals().sums) == (removed, sums)


def zero_root(path, name):
    with closing(sqlite3.connect(path)) as file:
        (page,) = file.execute("SELECT rootpage FROM sqlite_master WHERE name = ?", (name,)).fetchone()
    with path.open("r+b") as file:
        file.seek((page - 1) * 1_024)
        file.write(bytes(1_024))


@pytest.mark.parametrize(
    ("names", "gaps"),
    [
        ("blocks_by_order", ()),
        ("marks proofs", ()),
        ("blocks_by_index blocks_by_time", ()),
        ("blocks_by_index blocks_by_time blocks_by_trade", ((0, 1), (19, 21))),
    ],
)
def test_salvage_marks_both_ends_of_a_file_as_gaps_if_the_block_indexes_are_lost(tmp_path, copy, names, gaps):
    path = damaged(tmp_path / "a")
    for name in names.split():
        zero_root(path, name)
    assert (salvaged(path, copy)[1], trades_of(copy), copy.extent.gaps) == (False, "1-22", gaps)


def test_a_damaged_schema_of_the_candles_table_loses_no_data(tmp_path, copy):
    sql = "PRAGMA writable_schema=ON; UPDATE sqlite_master SET sql = 'CREATE ?' WHERE name = 'candles'"
    change(path := damaged(tmp_path / "a"), sql)
    assert (salvaged(path, copy)[1], copy.extent, sum(days_of(copy))) == (False, Extent(25), 22)


@pytest.mark.parametrize(("failures", "kept"), [(1, "1-22"), (2, "1-20")])
def test_salvage_retries_a_failed_read_once(tmp_path, copy, monkeypatch, failures, kept):
    errors, read = [sqlite3.DatabaseError()] * failures, salvage_module.read_fresh

    def failing(file):
        if errors:
            raise errors.pop()
        return read(file)

    monkeypatch.setattr(salvage_module, "read_fresh", failing)
    assert (salvaged(damaged(tmp_path / "a"), copy)[1], trades_of(copy)) == (failures == 1, kept)


def test_salvage_does_not_bring_back_pruned_entries(tmp_path, copy):
    with closing(filled(path := tmp_path / "a", 0)) as store:
        store.add(4, [trade(1 + (number - 1) // 10, number) for number in range(1, 41)])
        store.retention.remove_oldest()
    assert (salvaged(path, copy)[1], copy.extent, trades_of(copy), fees_of(copy)) == (True, Extent(4, 1), "11-40", 40)


def test_a_block_out_of_order_counts_as_lost(tmp_path):
    with closing(filled(path := tmp_path / "a", 8)) as store:
        store.add_page(12, trades(0, 4) + trades(8, 12), may_have_gaps=True)
    with closing(open_to_read(path)) as file:
        salvage = Salvage(file)
        assert [*map(ranges, salvage.pieces())] == ["1-4", "5-8", "9-12"]
        assert salvage.lost == (3, 5)


def test_salvage_keeps_the_large_blocks_of_an_earlier_release(tmp_path, copy):
    write_earlier_file(path := tmp_path / "a", trades(0, 10), 10, items_per_block=5)
    filled(path, 22).close()
    assert (salvaged(path, copy)[1], trades_of(copy), copy.last_large_index()) == (True, "1-22", 10)


def test_salvage_does_not_treat_the_missing_newer_tables_of_an_old_format_file_as_damage(tmp_path, copy):
    write_earlier_file(path := tmp_path / "a", trades(0, 12), 12, items_per_block=5)
    salvage, is_sound = salvaged(path, copy)
    assert (is_sound, salvage.lost, copy.extent, trades_of(copy)) == (True, (0, 0), Extent(12), "1-12")


class TestKeepingDamagedFiles:
    @staticmethod
    def make(folder, *names):
        for name in names:
            (folder / name).write_text(name)

    @staticmethod
    def files(folder):
        return {path.name: path.read_text() for path in folder.iterdir()}

    @pytest.mark.parametrize(("lost", "ending"), [((3, 9), "3-9"), ((3, MAX_INTEGER), "unknown")])
    def test_a_damaged_history_file_is_moved_aside_together_with_its_sqlite_wal(
        self, tmp_path, monkeypatch, lost, ending
    ):
        monkeypatch.setattr("time.time_ns", lambda: 7)
        self.make(tmp_path, "h", "h-wal", "h-shm", "copy")
        quarantine.replace_file(tmp_path / "h", tmp_path / "copy", Span(*lost))
        name = f"damaged-7-{ending}.sqlite"
        assert self.files(tmp_path) == {"h": "copy", name: "h", f"{name}-wal": "h-wal"}

    def test_a_crash_before_the_swap_leaves_the_damaged_file_in_place(self, tmp_path):
        self.make(tmp_path, "h", "repaired-damaged-1-2-3.sqlite", "copy", "copy-wal", "copy-shm")
        quarantine.delete(tmp_path / "copy")
        quarantine.finish_replacing(tmp_path / "h")
        assert self.files(tmp_path) == {"h": "h"}

    def test_a_damaged_file_is_left_for_the_operator_if_its_replacement_data_may_differ(self, tmp_path):
        self.make(tmp_path, *(f"damaged-{one}.sqlite" for one in ("1-0-5", "2-0-6", "3-8-20", "4-9-20", "5-unknown")))
        quarantine.leave_to_operator(tmp_path, Span(5, 9))
        names = "1-0-5", "2-unknown", "3-unknown", "4-9-20", "5-unknown"
        assert sorted(self.files(tmp_path)) == [f"damaged-{one}.sqlite" for one in names]

    @pytest.mark.parametrize("has_totals", [False, True])
    def test_a_damaged_file_is_deleted_once_its_lost_range_is_restored(self, tmp_path, has_totals):
        restored, lacking = ["0-0.sqlite", "8-12.block", "16-22.wal"], ["11-13.block", "16-23.wal", "unknown.sqlite"]
        (restored if has_totals else lacking).append("7-9.sqlite")
        self.make(tmp_path, *(f"damaged-1-{name}" for name in (*restored, *lacking, "unknown.sqlite-wal")))
        with closing(filled(tmp_path / "a", 22, removals=1, **GAP)) as store:
            store._connection.execute("UPDATE removed SET is_whole = ?", (has_totals,))
            with closing(store.open_reader()):
                assert len(quarantine.delete_restored(tmp_path, store)) == 7
            kept = quarantine.delete_restored(tmp_path, store)
        assert (
            kept
            == sorted(tmp_path.glob("damaged-*"))[:-1]
            == [tmp_path / f"damaged-1-{one}" for one in sorted(lacking)]
        )

    @pytest.mark.parametrize(
        ("relied", "harm", "kept"),
        [
            (25, "", None),
            (26, "", "25-26"),
            ("?", "", f"25-{MAX_INTEGER}"),
            (25, "overwritten", "0-25"),
            (26, "a", None),
            (26, "a-wal", None),
        ],
    )
    def test_a_write_ahead_file_that_lacks_acknowledged_entries_is_saved_aside_once(self, tmp_path, relied, harm, kept):
        quarantine.rely_on_write_ahead(path := damaged(tmp_path / "a"), relied)
        self.make(tmp_path, "a-wal")
        if harm == "overwritten":
            path.write_bytes(b"?" + path.read_bytes()[1:])
        elif harm:
            (tmp_path / harm).unlink()
        quarantine.keep_write_ahead(path)
        (tmp_path / "a-wal").write_text("newer")
        if not harm:
            quarantine.keep_write_ahead(path)
        found = {one.name.split("-", 2)[2]: one.read_text() for one in tmp_path.glob("damaged-*")}
        assert found == ({f"{kept}.wal": "a-wal"} if kept else {})
