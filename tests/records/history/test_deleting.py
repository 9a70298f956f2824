"""The limits delete no more than they must. Totals and daily candles stay right, or say that they are unknown."""

from contextlib import closing

import msgspec
import pytest
from msgspec.structs import replace

from raftbook.records.history.blocks import inflate
from raftbook.records.history.conversion import ADDED_PAGES
from raftbook.records.history.extent import NO_HISTORY_LIMIT, Extent, Span
from raftbook.records.history.lookups import FindCandles, FindItems
from raftbook.records.history.retained_totals import RetainedTotals
from raftbook.records.history.sqlite_file import MOST_WRITE_AHEAD_BYTES
from raftbook.records.history.worker.limits import CONVERSION_STEP_BYTES, Limits, Needs
from raftbook.records.history.worker.messages import Settings
from raftbook.vocabulary.types import DAY_NS
from tests.records.history.counted import change, days_of, fees_of, filled, time_of, trade, trades, trades_of
from tests.records.history.earlier_file import write_earlier_file
from tests.support.direct_history import answered

pytestmark = [pytest.mark.wide, pytest.mark.usefixtures("tiny_blocks")]

WHOLE = 22, [4, 4, 4, 4, 4, 2]
ROOM_BYTES = 1 << 24


@pytest.fixture
def store(tmp_path):
    with closing(filled(tmp_path / "a", 22)) as store:
        yield store


def lasting(store):
    return fees_of(store), days_of(store)


def remove_up_to(store, index):
    while store.retention.remove_before(time_of(index) + 1):
        pass


def test_pruning_removes_only_items_older_than_the_cutoff(store):
    for index in range(1, 23):
        assert (store.retention.remove_before(time_of(index)), trades_of(store)) == (False, f"{index}-22")
        assert store.retention.remove_before(time_of(index) + 1)
        assert (store.extent, lasting(store)) == (Extent(22, index), WHOLE)
        assert len(answered(store, FindCandles("ACME", "1m", 99)).candles) == 23 - index
    assert [proof.log_index for proof in store.read_proofs()] == [22]
    store.add(28, trades(22, 28))
    assert (trades_of(store), lasting(store)) == ("23-28", (28, [4] * 7))


def test_pruning_a_multiblock_entry_does_not_change_the_fee_totals(store):
    store.add(23, [trade(23, number) for number in range(23, 50)])
    while store.retention.remove_oldest():
        assert lasting(store) == (49, [4, 4, 4, 4, 4, 29])


def test_pruning_also_removes_the_intraday_candles_of_a_new_symbol(store):
    store.retention.remove_oldest()
    store.add(32, [trade(23, symbol="BETA"), *trades(23, 32)])
    remove_up_to(store, 24)
    assert answered(store, FindCandles("BETA", "1m", 99)).candles == []


@pytest.mark.parametrize(("gap", "is_reached"), [((7, 9), True), ((8, 9), False)])
def test_the_totals_are_marked_incomplete_once_pruning_reaches_a_history_gap(tmp_path, gap, is_reached):
    with closing(filled(tmp_path / "a", 22, gaps=[gap])) as store:
        assert store.retention.may_remove_next(Span(*gap)) == is_reached
        store.retention.remove_oldest()
        index = store.extent.removed_up_to
        assert (
            store.has_whole_retained_totals
            == bool(answered(store, FindItems(index, index, 0, True)).remains)
            != is_reached
        )


@pytest.mark.parametrize("index", [8, 10, 12, 17, 22])
def test_a_peer_computes_fee_and_deposit_totals_up_to_any_log_index_that_it_holds(tmp_path, store, index):
    store.retention.remove_oldest()
    assert not answered(store, FindItems(23, 23, 0, True)).remains
    packed = answered(store, FindItems(index, index, 0, True)).remains
    with closing(filled(tmp_path / "b", 2)) as heir:
        remove_up_to(heir, 2)
        heir.inherit(msgspec.msgpack.decode(inflate(packed), type=RetainedTotals))
        assert heir.digest == b""
        heir.add_page(22, trades(index, 22))
        assert (heir.extent, lasting(heir)) == (Extent(22, index), WHOLE)


@pytest.mark.parametrize("index", [0, 3, 4, 5, 10, 16, 19, 20, 21])
def test_truncation_removes_all_data_after_the_index(store, index):
    store.mark(10, b"ten")
    store.cut(index)
    assert ([one.log_index for one in store.read_proofs()], sum(days_of(store))) == ([10] * (index >= 10), index)
    store.add(22, trades(index, 22, symbol="BETA"))
    assert (trades_of(store), fees_of(store), sum(days_of(store))) == ("1-22", 22, index)
    assert (10 in store.marks(), store.upkeep.is_packed) == (index >= 10, index >= 20)


@pytest.mark.parametrize("page", [1, 30])
@pytest.mark.parametrize(("cut_at", "differs_at"), [(0, None), (10, None), (11, None), (4, 10), (4, 12), (10, 12)])
def test_totals_of_pruned_history_survive_a_rollback_only_if_the_same_log_is_replayed(
    tmp_path, cut_at, differs_at, page
):
    """The entries 11 and 12 are at whole seconds, like the steps of a schedule. So entry 10 is the witness."""
    items = [trade(index, time=time_of(index) - (index in (11, 12))) for index in range(1, 23)]
    with closing(filled(tmp_path / "a", 0)) as store:
        store.add(22, items)
        for index in (10, 11, 12):
            remove_up_to(store, index)
        store.cut(cut_at)
        if differs_at:
            items[differs_at - 1] = trade(differs_at, price=11)
        while (after := store.index) < 22:
            store.add(min(after + page, 22), items[after : after + page])
            if not differs_at:
                assert store.extent.removed_up_to == (12 if store.index >= 12 else cut_at)
        if differs_at:
            assert (store.extent.removed_up_to, fees_of(store)) == (cut_at, None)
            assert [row[1] for row in store.read_retained_totals().days] == ([4] if differs_at == 10 else [4, 8])
        else:
            remove_up_to(store, 16)
            assert lasting(store) == WHOLE


@pytest.mark.parametrize("price", [10, 11], ids=["the same log", "another log"])
def test_trades_pruned_again_after_a_rollback_are_not_counted_twice(store, price):
    remove_up_to(store, 12)
    store.cut(0)
    store.add(8, trades(0, 8, price=price))
    if price == 10:
        remove_up_to(store, 6)
        assert fees_of(store) is None
    store.add(22, trades(8, 22, price=price))
    remove_up_to(store, 16)
    assert lasting(store) == WHOLE


@pytest.fixture
def limits(tmp_path, disk):
    return lambda **settings: Limits(replace(Settings(str(tmp_path), False, 1 << 20, ROOM_BYTES, 0), **settings))


def limit_for(database_bytes: int) -> int:
    """The write-ahead file gets a quarter."""
    return database_bytes + database_bytes // 3


def enforce(limits, store):
    assert any(not limits.enforce(store) for _ in range(200))
    return limits.removals


@pytest.mark.parametrize("is_enough", [False, True])
def test_disk_space_thresholds_are_exact_to_the_byte(limits, store, disk, is_enough):
    disk.free = ROOM_BYTES - 1 + is_enough
    assert limits().has_room() == limits().allows(Needs(1 << 20, ROOM_BYTES)) == is_enough
    assert limits().allows(Needs((1 << 20) + 1 - is_enough, 0)) == is_enough
    disk.free += 10
    assert limits().has_room(10) == is_enough
    size_bytes = store.file.file_bytes()
    assert limits(most_bytes=size_bytes + 10).fitting_bytes(store) == (None if is_enough else size_bytes + 9)
    assert limits(most_bytes=NO_HISTORY_LIMIT).fitting_bytes(store) is None
    for most_bytes, removal_bytes in ((1 << 20, 1 << 18), (1 << 30, 2 << 20)):
        disk.free = removal_bytes + 9 + is_enough
        assert limits(most_bytes=most_bytes).is_nearly_out(10) != is_enough
    assert (limits().fitting_bytes(store), limits(trims_for_room=True).fitting_bytes(store)) == (0, None)
    assert limits().copy_bytes(store) == store.file.size_bytes() + (1 << 18)


@pytest.mark.parametrize("free_bytes", [ROOM_BYTES - 1, ROOM_BYTES])
def test_a_file_may_be_exactly_as_large_as_its_limit(limits, store, disk, free_bytes):
    store.add(100, trades(22, 100))
    disk.free, size_bytes = free_bytes, store.file.size_bytes()
    exact = limits(most_bytes=limit_for(size_bytes))
    exact.set_time(time_of(10_000))
    assert (enforce(exact, store), exact.is_copy_full(store), exact.needs_copy(store)) == ({}, False, False)
    smaller = limits(most_bytes=limit_for(size_bytes - 1))
    assert smaller.is_copy_full(store)
    assert enforce(smaller, store) == {"max_bytes": (0, store.extent.removed_up_to)}
    assert (store.file.file_bytes() < size_bytes, store.extent.removed_up_to < 50) == (True, True)


def test_on_a_low_disk_the_history_reports_its_total_and_unprunable_size(limits, store, disk, tmp_path):
    chosen, path = limits(), tmp_path / "a"
    for days in (5, 6):
        disk.free = ROOM_BYTES
        assert chosen.footprint(store, path, 5) is None
        disk.free -= 1
        main_bytes, ahead_bytes = path.stat().st_size, (tmp_path / "a-wal").stat().st_size
        assert chosen.footprint(store, path, 5)._asdict() == {
            "disk_bytes": main_bytes + ahead_bytes + 5,
            "size_bytes": store.file.size_bytes(),
            "fixed_bytes": 64 * 1_024 + 200 * days,
            "work_bytes": store.file.file_bytes() - main_bytes + (2 << 20),
            "has_reader": False,
            "references_bytes": 0,
        }
        store.add(26, trades(store.index, 26))
        store.file.checkpoint()
    assert chosen.footprint(store, tmp_path / "gone", 5) is None


def test_the_size_limit_of_a_history_copy_ignores_records_not_yet_compressed(limits, store):
    assert not limits(most_bytes=limit_for(store.file.size_bytes() - 1)).is_copy_full(store)


def test_the_retention_period_is_measured_back_from_cluster_time(limits, store):
    (two_days := limits(keep_days=2)).set_time(time_of(11) + 2 * DAY_NS)
    two_days.note_removal("max_bytes", 5, 5)
    assert (enforce(two_days, store), trades_of(store)) == ({"keep_days": (0, 10)}, "11-22")
    assert len(answered(store, FindCandles("ACME", "1m", 99)).candles) == 12
    assert not two_days.enforce(store)


@pytest.mark.parametrize("prefers_trading", [False, True])
@pytest.mark.parametrize("is_low", [False, True])
@pytest.mark.parametrize("surplus", [-1, 0, 1])
def test_low_disk_space_prunes_history_only_if_configured_to_prefer_trading(
    limits, store, disk, monkeypatch, tmp_path, prefers_trading, is_low, surplus
):
    store._connection.executescript("CREATE TABLE gone AS SELECT zeroblob(9000); DROP TABLE gone")
    store.file.checkpoint()
    disk.free, size_bytes = ROOM_BYTES - is_low, store.file.file_bytes()
    monkeypatch.setattr("raftbook.records.history.worker.limits._SPARE_PAGES", store.file.spare_pages() - surplus)
    chosen = limits(trims_for_room=prefers_trading, most_bytes=limit_for(size_bytes))
    removes, shrinks = is_low and prefers_trading and surplus < 0, is_low and not prefers_trading and surplus > 0
    assert chosen.enforce(store) == (removes or shrinks)
    assert (bool(chosen.removals), (tmp_path / "a").stat().st_size < size_bytes) == (removes, shrinks)


@pytest.mark.parametrize("is_low", [False, True])
def test_on_a_low_disk_free_pages_are_released_before_trades_are_pruned(limits, store, disk, is_low):
    store._connection.executescript("CREATE TABLE gone AS SELECT zeroblob(9000); DROP TABLE gone")
    disk.free = ROOM_BYTES - is_low
    assert limits(most_bytes=1_000).enforce(store)
    assert store.extent.removed_up_to == (0 if is_low else 8)


class TestTheFileOfAnEarlierRelease:
    @pytest.fixture
    def store(self, tmp_path):
        write_earlier_file(tmp_path / "a", trades(0, 22), 22, items_per_block=5)
        change(tmp_path / "a", "CREATE TABLE gone AS SELECT zeroblob(200000); DROP TABLE gone")
        with closing(filled(tmp_path / "a", 22)) as store:
            yield store

    def test_an_old_format_file_is_pruned_one_large_block_at_a_time(self, store):
        assert (store.retention.remove_oldest(), trades_of(store)) == (True, "6-22")

    def test_an_oversized_legacy_file_is_compacted_instead_of_pruned_if_its_data_fits(self, limits, store):
        sizes = (
            store.file.size_bytes() - 1,
            store.file.size_bytes(),
            store.file.file_bytes() - 1,
            store.file.file_bytes(),
        )
        each = [limits(most_bytes=size - ADDED_PAGES * store.file.page_bytes) for size in sizes]
        assert [one.needs_copy(store) for one in each] == [False, True, True, False]
        assert not each[1].enforce(store)

    @pytest.mark.parametrize("growth_bytes", [1_000, 1 << 30])
    def test_converting_an_old_format_file_needs_twice_the_space(self, limits, store, growth_bytes, monkeypatch):
        monkeypatch.setattr(store.upkeep, "growth_bytes", lambda: growth_bytes)
        twice = 2 * (store.file.size_bytes() + growth_bytes + CONVERSION_STEP_BYTES)
        needs = limits().conversion_needs(store)
        assert needs.max_bytes == min(limit_for(twice) + 1, twice + MOST_WRITE_AHEAD_BYTES)
        assert needs.free_bytes == ROOM_BYTES + twice - store.file.size_bytes() + (1 << 18)
        assert {*map(type, needs)} == {int}
