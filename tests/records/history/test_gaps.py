"""The history knows exactly which entries it lacks, and fills them without counting a trade twice."""

from contextlib import closing
from itertools import combinations_with_replacement, groupby, product

import pytest

from raftbook.errors import SequenceGapError
from raftbook.records.history.blocks import decompress, joins_head
from raftbook.records.history.boundaries import BlockBoundaries
from raftbook.records.history.extent import Extent, Span
from raftbook.records.history.head import read_extent
from raftbook.records.history.lookups import FindItems
from raftbook.records.history.sqlite_file import open_to_read
from raftbook.records.history.worker import maintenance
from raftbook.records.history.worker.gap_fill import GapFill
from raftbook.records.history.worker.messages import Missing
from tests.records.history.counted import (
    block,
    change,
    days_of,
    digest_of,
    fees_of,
    filled,
    ranges,
    trade,
    trades,
    trades_of,
)
from tests.records.history.earlier_file import write_earlier_file
from tests.support.direct_history import answered

pytestmark = [pytest.mark.wide, pytest.mark.usefixtures("tiny_blocks")]


def runs(entries: str, letter: str) -> tuple[Span, ...]:
    found = ([*run] for key, run in groupby(range(len(entries)), entries.__getitem__) if key == letter)
    return tuple(Span(run[0], run[-1] + 1) for run in found)


def extent_of(entries: str) -> Extent:
    """Each entry is removed (x), in a gap (-) or present (+)."""
    return Extent(len(entries), entries.count("x"), runs(entries, "-"))


def test_the_tracked_ranges_and_gaps_match_a_naive_list_of_entries():
    for entries in (
        "x" * removed + "".join(rest) for removed in range(6) for rest in product("+-", repeat=5 - removed)
    ):
        extent, last_lacking = extent_of(entries), len(entries.rstrip("+"))
        assert extent.complete_from == (last_lacking and last_lacking + 1)
        assert [extent.lacks(index) for index in range(1, 6)] == [one != "+" for one in entries]
        assert extent.ending_at(7) == extent_of(f"{entries}++")
        for at in range(6):
            assert extent.skipped(5 + at) == extent_of(entries + "-" * at)
            assert extent.removed(at) == extent_of("x" * at + entries[at:])
            assert extent.ending_at(at) == extent_of(entries[:at])
            assert extent.next_part(at) == next(
                (one for one in runs(entries, "+") if one.up_to > at), (last_lacking, 5)
            )
            assert extent.with_gap(Span(-1, at)) == extent.with_gap(Span(0, at))
        for after, up_to in combinations_with_replacement(range(6), 2):
            lost = entries[:after] + entries[after:up_to].replace("+", "-") + entries[up_to:]
            assert extent.with_gap(Span(after, up_to)) == extent_of(lost)


@pytest.mark.parametrize(
    ("ids", "last_id", "entries", "hidden"),
    [
        ({1: 1, 2: 2}, 2, "++++++", []),
        ({1: 1, 2: 2}, 1, "++++++", []),
        ({1: 1, 2: 2}, 3, "++++++", [(1, 6)]),
        ({1: 1, 2: 2}, 4, "++++++", [(1, 6)]),
        ({3: 2}, None, "++++++", [(0, 3)]),
        ({1: 2}, None, "x+++++", []),
        ({3: 1, 5: 3}, 3, "xx+++-", [(2, 5)]),
        ({5: 1, 3: 1}, None, "++++++", [(2, 3)]),
        ({3: 1, 5: 3}, 3, "++-+++", []),
        ({3: 1, 5: 3}, 3, "++++-+", []),
    ],
)
def test_a_jump_in_trade_ids_reveals_a_gap_unless_a_known_gap_explains_it(ids, last_id, entries, hidden):
    boundaries = BlockBoundaries()
    boundaries.add([trade(index, trade_id) for index, trade_id in ids.items()])
    boundaries.end(last_id, 6)
    assert boundaries.hidden_gaps(extent_of(entries)) == hidden


@pytest.mark.parametrize("ids", [[6], [8], [7, 9], [7, 7]])
def test_a_missing_or_repeated_trade_is_refused(ids):
    with closing(filled(":memory:", 6)) as store:
        with pytest.raises(SequenceGapError, match=f"from {ids[0]} to {ids[-1]} do not follow trade 6"):
            store.add_page(7, [trade(7, trade_id) for trade_id in ids])
        assert store.index == 6


@pytest.mark.parametrize("way", ["add", "page", "copied page", "skip", "cut"])
def test_the_history_never_reuses_a_state_digest_for_another_log_index(way):
    with closing(filled(":memory:", 6)) as store:
        store.mark(5, b"five")
        assert store.marks() == {5: b"five", 6: digest_of(6)}
        store.mark(6, b"six")
        assert store.digest == b"six"
        {
            "add": lambda: store.add(7, []),
            "page": lambda: store.add_page(7, []),
            "copied page": lambda: store.add_page(7, [], may_have_gaps=True),
            "skip": lambda: store.skip(7),
            "cut": lambda: store.cut(5),
        }[way]()
        assert store.marks() == ({5: b""} if way == "cut" else {5: b"five", 6: b"six", 7: b""})
        assert store.partial_entry == []


def test_recording_a_gap_keeps_the_known_trades_inside_it(tmp_path):
    with closing(filled(tmp_path / "a", 6)) as store:
        store.add_page(6, [trade(7)])
        store.skip(9, trades(0, 20))
        store.add_page(10, [trade(10)])
        assert (store.extent, trades_of(store)) == (Extent(10, 0, (Span(6, 9),)), "1-10")


@pytest.mark.parametrize(("complete_from", "removals", "gap"), [(2, 0, (0, 1)), (13, 1, (8, 12))])
def test_history_that_an_older_release_marked_as_incomplete_is_read_as_a_gap(tmp_path, complete_from, removals, gap):
    filled(path := tmp_path / "a", 20, removals=removals).close()
    change(path, f"UPDATE head SET complete_from = {complete_from}")
    with closing(open_to_read(path)) as file:
        assert read_extent(file) == Extent(20, 8 * removals, (gap,))


@pytest.mark.parametrize(("index", "removals", "gap"), [(1, 0, (0, 4)), (5, 0, (3, 8)), (9, 1, (8, 12))])
def test_a_lost_block_is_recorded_as_a_history_gap(tmp_path, index, removals, gap):
    with closing(filled(tmp_path / "a", 20, removals=removals)) as store:
        row = store._connection.execute(f"SELECT * FROM blocks {block(index)}").fetchone()
        assert (store.span_of(row), store.span_of((*row[:-1], b"a failed read"))) == (gap, None)
        store.lose_block(row, Span(*gap))
        assert store.extent.gaps == (gap,)
        store.cut(index - 1)
        store.add(20, trades(index - 1, 20))
        assert days_of(store) == [4] * 5


def test_old_format_blocks_cannot_be_repaired_in_place(tmp_path):
    write_earlier_file(tmp_path / "a", trades(0, 8), 8, items_per_block=8)
    with closing(filled(tmp_path / "a", 16)) as store:
        rows = store._connection.execute("SELECT * FROM blocks").fetchall()
        assert [*map(store.span_of, rows)] == [None, None, (11, 16)]


@pytest.mark.parametrize(
    ("up_to", "loss", "hidden"),
    [
        (2, "fresh WHERE 0", []),
        (10, "fresh WHERE 0", []),
        (10, "fresh", [(7, 10)]),
        (10, f"blocks {block(8)}", [(3, 9)]),
        (6, "blocks", [(0, 5)]),
    ],
)
def test_missing_trades_at_the_end_of_a_file_are_detected(up_to, loss, hidden):
    with closing(filled(":memory:", up_to)) as store:
        store._connection.execute(f"DELETE FROM {loss}")
        assert store.hidden_gaps_at_end() == hidden


@pytest.mark.parametrize("lost", [block(8), ""], ids=["the last", "all"])
def test_missing_blocks_at_the_end_of_a_file_are_detected(tmp_path, lost):
    with closing(filled(tmp_path / "a", 10)) as store:
        assert joins_head(store._connection, store.extent)
        store._connection.execute(f"DELETE FROM blocks {lost}")
        extents = Extent(10), Extent(11), Extent(10, 8)
        assert [joins_head(store._connection, extent) for extent in extents] == [False, True, True]


@pytest.mark.parametrize("removals", [0, 3])
def test_a_scan_finds_a_missing_trade_despite_concurrent_pruning(tmp_path, removals):
    items = [trade(1 + (number - 1) // 20, number) for number in range(1, 121) if number != 110]
    with closing(filled(tmp_path / "a", 0)) as store:
        store.add_page(6, items, may_have_gaps=True)
        assert (scan := maintenance.BoundaryScan()).step(store) is None
        for _ in range(removals):
            store.retention.remove_oldest()
        assert next(filter(None, (scan.step(store) for _ in items))) == [(5, 6)]


@pytest.mark.parametrize(
    ("question", "page"),
    [
        (FindItems(0, 30), (9, 8, "", False)),
        (FindItems(0, 5, 0, True), (9, 5, "", False)),
        (FindItems(0, 8, 0, True), (9, 8, "", True)),
        (FindItems(8, 8, 0, True), (9, 8, "", True)),
        (FindItems(8, 30, 0, True), (9, 16, "9-16", False)),
        (FindItems(8, 12, 1), (9, 12, "10-12", False)),
        (FindItems(20, 20, 0, True), (21, 20, "", True)),
        (FindItems(26, 26, 0, True), (25, 26, "", False)),
        (FindItems(16, 30), (9, 20, "17-20", False)),
        (FindItems(20, 30), (25, 24, "", False)),
    ],
)
def test_history_sent_to_a_peer_never_spans_a_gap(tmp_path, question, page):
    with closing(filled(tmp_path / "a", 30, gaps=[(20, 24)], removals=1)) as store:
        found = answered(store, question)
    items = ranges(decompress(found.items, found.item_count))
    assert (found.complete_from, found.through, items, bool(found.remains)) == page


class TestGapRepair:
    @pytest.fixture
    def stores(self, tmp_path):
        with (
            closing(filled(tmp_path / "a", 30, gaps=[(0, 1), (12, 20)])) as source,
            closing(filled(tmp_path / "b", 0)) as copy,
        ):
            source.mark(10, b"ten")
            yield source, copy

    @pytest.mark.parametrize(
        ("last_page", "gaps", "kept"),
        [
            ((20, trades(15, 20)), [], "2-30"),
            (None, [(14, 20)], "2-14 21-30"),
            ((20, trades(16, 20)), [(14, 20)], "2-14 21-30"),
            ((20, trades(15, 18)), [(17, 21)], "2-18 21-30"),
        ],
        ids=["whole", "no node has it", "a hole", "a hole at the end"],
    )
    def test_a_partly_received_log_entry_still_counts_as_missing(self, stores, last_page, gaps, kept):
        gap_fill, copy = GapFill(*stores, Span(12, 20)), stores[1]
        assert not any(gap_fill.step() for _ in range(4))
        gap_fill.supplied((14, trades(12, 15)))
        assert gap_fill.missing == Missing(14, 20, 1, is_urgent=False)
        gap_fill.supplied(last_page)
        assert any(gap_fill.step() for _ in range(4))
        assert (copy.extent, trades_of(copy)) == (Extent(30, 0, ((0, 1), *gaps)), kept)
        assert (copy.marks(), copy.upkeep.is_scanned) == ({10: b"ten", 30: digest_of(30)}, True)
        assert [*copy.read_proofs()] == [*stores[0].read_proofs()]

    def test_a_history_copy_is_obsolete_if_its_source_prunes_entries_not_yet_copied(self, stores):
        gap_fill = GapFill(*stores, Span(0, 0))
        gap_fill.step()
        assert [stores[0].retention.remove_oldest() and gap_fill.is_overtaken for _ in range(2)] == [False, True]

    @pytest.mark.parametrize("trimmed", [0, 1], ids=["source", "copy"])
    @pytest.mark.parametrize("gap", [Span(0, 1), Span(0, 0)], ids=["filled", "copied"])
    def test_pruning_an_unfilled_gap_during_a_repair_marks_the_totals_as_incomplete(self, stores, trimmed, gap):
        gap_fill = GapFill(*stores, gap)
        if gap_fill.missing:
            gap_fill.supplied((1, [trade(1)]))
        gap_fill.step()
        stores[trimmed].retention.remove_oldest()
        assert any(gap_fill.step() for _ in range(4))
        assert (stores[1].has_whole_retained_totals, stores[1].extent.gaps) == (gap == (0, 1), ((12, 20),))

    def test_a_repair_takes_the_totals_from_a_peer_that_has_already_pruned_the_missing_range(self, stores):
        with closing(filled(":memory:", 30, removals=3)) as peer:
            gap_fill = GapFill(*stores, Span(24, 24), peer.read_retained_totals())
        assert gap_fill.step()
        assert (stores[1].extent, fees_of(stores[1]), days_of(stores[1])) == (Extent(30, 24), 30, [4] * 7 + [2])
