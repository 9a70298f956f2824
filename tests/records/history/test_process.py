"""The process of the history, as the node at the other end of its socket sees it."""

import contextlib
import os
import sqlite3
import time
from types import SimpleNamespace

import pytest

from raftbook.basics.file_names import HISTORY_NAME
from raftbook.market_data.candles import without_details
from raftbook.records.history import block_table, retention, sqlite_file
from raftbook.records.history.blocks import compress
from raftbook.records.history.checksums import refusing_damage
from raftbook.records.history.conversion import ADDED_PAGES
from raftbook.records.history.extent import Extent, Span
from raftbook.records.history.lookups import (
    Candles,
    Find,
    FindCandles,
    FindChecksum,
    FindExtent,
    FindItems,
    Items,
    Page,
)
from raftbook.records.history.store import Store
from raftbook.records.history.worker.messages import (
    AgreedTime,
    Answered,
    Ask,
    Confirmed,
    Evidence,
    Fault,
    FileEnd,
    Forget,
    Missing,
    Notice,
    Supply,
    Sync,
    Synced,
    Witness,
)
from raftbook.vocabulary.event_bytes import encode_event
from raftbook.vocabulary.types import DAY_NS
from tests.records.history.earlier_file import write_earlier_file
from tests.records.history.played import START_NS, Played
from tests.records.history.process_ends import digest_at, history, told_of
from tests.support.direct_history import answered, take_in

pytestmark = pytest.mark.wide

NOTHING = compress([])
QUESTIONS = (
    *(Find(what, 100_000) for what in ("trades", "fills", "orders")),
    Find("fills", 100_000, accounts=("alice",)),
    *(FindCandles("ACME", interval, 1_000) for interval in ("1m", "1h", "1d")),
    FindChecksum(0, 1 << 60),
    FindExtent(),
)


@pytest.fixture(autouse=True)
def small_and_quick(monkeypatch):
    monkeypatch.setattr(block_table, "ITEMS_PER_BLOCK", 24)
    monkeypatch.setattr(retention, "BLOCKS_REMOVED_AT_ONCE", 4)
    monkeypatch.setattr(sqlite_file, "_PAGE_BYTES", 2_048)
    monkeypatch.setattr("raftbook.records.history.sections.BLOCKS_PER_SECTION", 16)
    for name in (
        "process._WAIT_S",
        "reports._PROGRESS_S",
        "gaps._FETCH_RETRY_S",
        "gaps._COPY_RETRY_S",
        "confirmation._AWAIT_LOG_S",
        "maintenance._INDEX_RETRY_S",
    ):
        monkeypatch.setattr(f"raftbook.records.history.worker.{name}", 0.01)


@pytest.fixture(scope="module")
def played():
    return Played(seed=3, entries=299)


def written(path, played: Played, up_to: int) -> Store:
    store = Store(path, is_durable=False)
    for index in range(1, up_to + 1):
        take_in(store, index, played.told[index])
        store.upkeep.pack()
    return store


@pytest.fixture
def peer(tmp_path, played):
    """The whole history."""
    with contextlib.closing(written(tmp_path / "peer.sqlite", played, played.index)) as store:
        yield store


def assert_same(node, store: Store, *, is_converted: bool = True) -> None:
    for question in QUESTIONS:
        expected = answered(store, question)
        found = node.ask(question, type(expected))
        if isinstance(found, Candles) and not is_converted:
            found, expected = ((one.known_from, [*map(without_details, one.candles)]) for one in (found, expected))
        assert found == expected, question


def supply(node, store: Store, missing: Missing) -> None:
    node.say(Supply(missing, answered(store, FindItems(missing.after, missing.up_to, missing.offset))))


def refuse(node, missing: Missing, trades=()) -> None:
    known = [*map(encode_event, trades)]
    node.say(Supply(missing, Items(missing.up_to + 1, missing.up_to, len(known), compress(known))))


def supply_until_filled(node, store: Store) -> None:
    while isinstance(message := node.hear(Missing | Notice), Missing):
        supply(node, store, message)
    assert message.event == "a gap of the history is filled"


def test_entries_resent_by_a_restarted_node_are_stored_once(tmp_path, played, peer):
    with history(tmp_path) as node:
        node.say(told_of(played, 0, 120))
        node.say(told_of(played, 80, played.index))
        assert_same(node, peer)


@pytest.mark.parametrize("folder", ["/{}", "{}/a?b#c%41 d"])
def test_the_history_answers_whatever_its_folder_is_called(tmp_path, played, peer, folder):
    os.makedirs(folder := folder.format(tmp_path), exist_ok=True)  # noqa: PTH103 (it keeps the slashes)
    with history(folder) as node:
        node.say(told_of(played, 0, played.index))
        assert_same(node, peer)


def test_queued_queries_beyond_the_concurrency_limit_are_all_answered_in_order(tmp_path, monkeypatch):
    monkeypatch.setattr("raftbook.records.history.worker.searches._MAX_SEARCHES", 2)
    with history(tmp_path) as node:
        node.told(300, 300)
        missing = node.hear(Missing)
        for number in range(10):
            node.say(Ask(number, Find("trades", 10)))
        node.say(Supply(missing, Items(0, 300, 0, NOTHING)))
        assert [node.hear(Answered).number for _ in range(10)] == [*range(10)]


@pytest.mark.parametrize("room_bytes", [0, 1 << 62])
def test_entries_after_a_missing_range_are_spooled_to_disk_if_there_is_room(tmp_path, room_bytes):
    with history(tmp_path, room_bytes=room_bytes) as node:
        node.told(300, 300)
        assert node.hear(Missing) == Missing(0, 300, 0)
        node.told(300, 350)
        node.told(350, 400)
        node.say(Supply(Missing(0, 300, 0), Items(0, 300, 0, NOTHING)))
        if room_bytes:
            assert node.hear(Missing) == Missing(300, 400, 0)
            node.say(Supply(Missing(300, 400, 0), Items(0, 400, 0, NOTHING)))
        assert node.ask(Find("trades", 10), Page) == Page(0, [])
        node.say(Sync(400, b""))
        assert node.hear(Synced) == Synced(400)


def test_an_abandoned_search_is_canceled(tmp_path, monkeypatch):
    """The first search would never end. The second one waits in the queue, and must not begin."""
    begun = []

    def endless(reader, question):
        begun.append(question)
        while question != FindExtent():
            yield
        return reader.extent

    monkeypatch.setattr("raftbook.records.history.worker.searches._MAX_SEARCHES", 1)
    monkeypatch.setattr("raftbook.records.history.worker.searches.answer", endless)
    with history(tmp_path) as node:
        node.say(Ask(101, Find("trades", 1)))
        node.say(Ask(102, Find("fills", 1)))
        node.wait_until(lambda: begun == [Find("trades", 1)])
        node.say(Forget(102))
        node.say(Forget(101))
        assert node.ask(FindExtent(), Extent) == Extent()


# --- Files of earlier releases ----------------------------------------------------------------------------------------

CONVERTING = "the history of an earlier release is being converted"
CONVERTED = "the history is converted"


def test_an_old_format_file_is_converted_while_entries_and_queries_arrive(tmp_path, played, peer):
    write_earlier_file(tmp_path / HISTORY_NAME, played.items(200), 200, items_per_block=30)
    with history(tmp_path) as node:
        node.say(Confirmed(node.hear(FileEnd)))
        node.say(told_of(played, 200, played.index))
        assert_same(node, peer, is_converted=False)
        assert [node.hear(Notice).event for _ in range(2)] == [CONVERTING, CONVERTED]
        assert_same(node, peer)


@pytest.mark.parametrize("lacking", ["limit", "disk"])
def test_a_file_format_conversion_waits_for_free_space_instead_of_pruning_history(
    tmp_path, played, peer, lacking, monkeypatch
):
    write_earlier_file(tmp_path / HISTORY_NAME, played.items(), played.index, items_per_block=30)
    disk = SimpleNamespace(free=1 << 20 if lacking == "disk" else 1 << 40)
    monkeypatch.setattr("shutil.disk_usage", lambda _folder: disk)
    with history(tmp_path, most_bytes=1 << 20 if lacking == "limit" else 1 << 30) as node:
        node.say(Confirmed(node.hear(FileEnd)))
        if lacking == "disk":
            assert "does not fit" in node.hear(Notice).event
        notice = node.hear(Notice)
        assert "waits for room" in notice.event
        assert_same(node, peer, is_converted=False)
        if lacking == "disk":
            disk.free = notice.details["free_bytes"] + (1 << 20)
            assert [node.hear(Notice).event for _ in range(2)] == [CONVERTING, CONVERTED]
    if lacking == "limit":
        with history(tmp_path, most_bytes=notice.details["max_bytes"] + (1 << 17)) as node:
            node.say(Confirmed(node.hear(FileEnd)))
            assert [node.hear(Notice).event for _ in range(2)] == [CONVERTING, CONVERTED]


def test_a_failed_conversion_does_not_block_queries(tmp_path, played, peer, monkeypatch):
    def fail(*_):
        raise sqlite3.OperationalError("database or disk is full")

    write_earlier_file(tmp_path / HISTORY_NAME, played.items(), played.index, items_per_block=30)
    monkeypatch.setattr("raftbook.records.history.sections.add_section", fail)
    monkeypatch.setattr("raftbook.records.history.worker.maintenance._INDEX_RETRY_S", 3_600)
    with history(tmp_path) as node:
        node.say(Confirmed(node.hear(FileEnd)))
        assert "disk is full" in node.hear(Fault).reason
        assert node.hear(Fault).reason == ""
        assert_same(node, peer, is_converted=False)


def test_the_file_of_a_later_release_is_refused_and_kept(tmp_path, played):
    written(tmp_path / HISTORY_NAME, played, 50).close()
    with contextlib.closing(sqlite3.connect(tmp_path / HISTORY_NAME)) as file:
        file.execute("PRAGMA user_version=2")
    before = (tmp_path / HISTORY_NAME).read_bytes()
    with pytest.raises(sqlite3.OperationalError, match="upgrade again"), refusing_damage():
        Store(tmp_path / HISTORY_NAME)
    assert (tmp_path / HISTORY_NAME).read_bytes() == before


# --- Gaps -------------------------------------------------------------------------------------------------------------


def test_a_history_gap_does_not_grow_when_the_peer_asked_to_fill_it_has_a_larger_gap(tmp_path):
    with history(tmp_path) as node:
        node.told(300, 300)
        node.say(Supply(node.hear(Missing), Items(500, 300, 0, NOTHING)))
        node.told(300, 301)
        assert node.ask(Find("trades", 10), Page) == Page(301, [])


def test_a_corrupt_page_from_a_peer_leaves_only_its_range_as_a_gap(tmp_path, played):
    with history(tmp_path) as node:
        node.say(told_of(played, 0, 100))
        node.told(200, 200)
        node.say(Supply(node.hear(Missing), Items(0, 200, 3, b"not compressed")))
        assert node.ask(FindExtent(), Extent) == Extent(200, 0, (Span(100, 200),))


@pytest.mark.parametrize("gap", [Span(0, 200), Span(100, 200), Span(100, 300)])
def test_a_gap_is_requested_until_filled_and_no_item_is_duplicated(tmp_path, played, peer, gap, monkeypatch):
    monkeypatch.setattr("raftbook.records.history.search.copies.PAGE_ITEMS", 7)
    with history(tmp_path) as node:
        node.say(told_of(played, 0, gap.after))
        node.say(told_of(played, gap.up_to, played.index))
        refuse(node, node.hear(Missing), played.trades)  # The state has all trades, also those before the gap.
        assert node.ask(FindExtent(), Extent) == Extent(played.index, 0, (gap,))
        trades, days = Find("trades", 100_000), FindCandles("ACME", "1d", 10)
        assert node.ask(trades, Page).answers == answered(peer, trades).answers
        assert node.ask(days, Candles).candles == answered(peer, days).candles
        for _ in range(3):
            missing = node.hear(Missing)
            assert missing == Missing(*gap, 0, is_urgent=False)
            refuse(node, missing)
        supply_until_filled(node, peer)
        assert_same(node, peer)
    assert sorted(path.name for path in tmp_path.glob("[ch]*")) == [HISTORY_NAME]


def test_a_gap_is_filled_from_two_peers_that_each_hold_a_part(tmp_path, played, peer):
    early, late = written(tmp_path / "early.sqlite", played, 150), Store(tmp_path / "late.sqlite")
    late.skip(120)
    for index in range(121, played.index + 1):
        take_in(late, index, played.told[index])
    with history(tmp_path) as node, contextlib.closing(early), contextlib.closing(late):
        node.say(told_of(played, 200, played.index))
        refuse(node, node.hear(Missing))
        supply_until_filled(node, late)
        assert node.ask(FindExtent(), Extent).gaps == (Span(0, 120),)
        supply_until_filled(node, early)
        assert_same(node, peer)


def test_a_partly_filled_gap_keeps_its_progress_if_the_peer_stops(tmp_path, played, peer, monkeypatch):
    monkeypatch.setattr("raftbook.records.history.search.copies.PAGE_ITEMS", 50)
    with history(tmp_path) as node:
        node.say(told_of(played, 200, played.index))
        refuse(node, node.hear(Missing))
        while (missing := node.hear(Missing)).after < 50:
            supply(node, peer, missing)
        refuse(node, missing)
        node.hear(Notice)
        assert node.ask(FindExtent(), Extent).gaps == (Span(missing.after, 200),)
        supply_until_filled(node, peer)
        assert_same(node, peer)


def test_a_node_with_a_gap_serves_peers_only_complete_ranges(tmp_path, played):
    with contextlib.closing(written(tmp_path / HISTORY_NAME, played, 100)) as store:
        store.skip(200, [*map(encode_event, played.trades)])
        take_in(store, 201, played.told[201])
        pages = [answered(store, FindItems(after, 300)) for after in (0, 100, 200)]
    assert [(page.complete_from, page.through) for page in pages] == [(0, 100), (201, 200), (201, 201)]
    assert pages[1].item_count == 0


def test_a_range_skipped_by_an_earlier_release_becomes_a_gap(tmp_path, played, peer):
    """It has also taken trades in twice."""
    with contextlib.closing(written(tmp_path / HISTORY_NAME, played, 100)) as store:
        twice = [encode_event(trade) for trade in played.trades if trade.log_index <= 200]
        store.add_page(200, twice, may_have_gaps=True)
    with contextlib.closing(sqlite3.connect(tmp_path / HISTORY_NAME, isolation_level=None)) as earlier:
        earlier.execute("CREATE INDEX sections_by_last ON sections (last, level)")
        earlier.execute("UPDATE head SET complete_from = 201")
    with history(tmp_path) as node:
        node.say(Confirmed(node.hear(FileEnd)))
        node.say(told_of(played, 200, played.index))
        assert node.ask(FindExtent(), Extent).gaps == (Span(0, 200),)
        supply_until_filled(node, peer)
        assert_same(node, peer)


# --- A file that the log does not confirm -----------------------------------------------------------------------------


@pytest.mark.parametrize("index", [1, 37, 150, 151, 299])
def test_a_history_truncated_to_an_index_equals_a_history_written_up_to_that_index(tmp_path, played, peer, index):
    peer.cut(index)
    with contextlib.closing(written(tmp_path / "then.sqlite", played, index)) as then:
        assert [answered(peer, one) for one in QUESTIONS] == [answered(then, one) for one in QUESTIONS]


@pytest.mark.parametrize("proof", ["mark", "witness"])
def test_a_file_ahead_of_the_log_serves_only_entries_in_the_log(tmp_path, played, proof):
    with history(tmp_path) as node:
        node.say(told_of(played, 0, played.index))
        node.say(Sync(100, digest_at(100) if proof == "mark" else b""))
    end = 100 if proof == "mark" else 130
    with history(tmp_path) as node, contextlib.closing(written(tmp_path / "log.sqlite", played, end)) as log:
        node.say(told_of(played, 100, end))
        node.say(Evidence(node.hear(FileEnd), [(100, digest_at(100))], [], is_final=False))
        assert_same(node, log)


def test_a_history_file_is_neither_served_nor_truncated_before_the_node_has_replayed_its_log(tmp_path, played, peer):
    """It has no mark, so the witnesses of the state alone would confirm too little."""
    written(tmp_path / HISTORY_NAME, played, played.index).close()
    first = played.trades[0]
    with history(tmp_path) as node:
        found = node.hear(FileEnd)
        node.told(100, 100)
        node.say(Evidence(found, [(100, b"?")], [Witness(first.timestamp, encode_event(first))], is_final=False))
        node.say(Ask(0, FindExtent()))
        for _ in range(20):
            node.say(Sync(100, b"?"))
            assert node.hear(Synced | Answered | Missing) == Synced(0)
        node.say(Confirmed(found))
        assert_same(node, peer)


def test_a_history_file_older_than_the_snapshot_is_verified_and_completed_from_a_peer(tmp_path, played, peer):
    written(tmp_path / HISTORY_NAME, played, 200).close()
    with history(tmp_path) as node:
        node.told(played.index, played.index)
        node.say(Evidence(node.hear(FileEnd), [(played.index, b"?")], [], is_final=True))
        supply(node, peer, node.hear(Missing))
        missing = node.hear(Missing)
        assert missing.after > 190
        supply(node, peer, missing)
        assert_same(node, peer)


def test_a_history_file_from_a_different_raft_log_is_moved_aside(tmp_path, played, peer):
    written(tmp_path / HISTORY_NAME, Played(seed=4, entries=200, step_ns=7_000_000_001), 200).close()
    witnesses = [Witness(trade.timestamp, encode_event(trade)) for trade in reversed(played.trades)]
    with history(tmp_path) as node:
        node.told(played.index, played.index)
        node.say(Evidence(node.hear(FileEnd), [(played.index, b"?")], witnesses, is_final=True))
        supply(node, peer, node.hear(Missing))
        missing = node.hear(Missing)
        assert missing.after == 0
        supply(node, peer, missing)
        assert_same(node, peer)
    (aside,) = tmp_path.glob("unconfirmed-*")
    with contextlib.closing(Store(aside)) as store:
        assert store.index == 200


# --- Limits -----------------------------------------------------------------------------------------------------------


def size_of(folder) -> int:
    return sum(path.stat().st_size for path in folder.glob("*.sqlite*") if not path.name.endswith("-shm"))


@pytest.fixture(scope="module")
def busy():
    return Played(seed=5, entries=3_000)


@pytest.mark.system
@pytest.mark.xdist_group("busy history")
def test_history_files_stay_near_their_size_limit_under_overlapping_queries(tmp_path, busy, monkeypatch):
    monkeypatch.setattr("raftbook.records.history.worker.searches.TIME_SLICE_S", 0.0002)
    monkeypatch.setattr("raftbook.records.history.worker.process.TIME_SLICE_S", 0.0002)
    most_bytes = 400_000
    with history(tmp_path, most_bytes=most_bytes) as node:
        for index in range(0, 3_000, 10):
            node.say(told_of(busy, index, index + 10))
            if index % 50 == 0:
                node.say(Ask(0, FindChecksum(0, index)))  # It reads all blocks.
            extent = node.ask(FindExtent(), Extent)
            assert size_of(tmp_path) < 1.25 * most_bytes  # One step may go beyond it.
    assert extent.removed_up_to > 0
    assert not extent.gaps


@pytest.mark.parametrize("is_of_earlier_release", [False, True])
@pytest.mark.system
@pytest.mark.xdist_group("busy history")
def test_lowering_the_history_size_limit_shrinks_the_file_and_keeps_the_newest_trades(
    tmp_path, busy, is_of_earlier_release
):
    if is_of_earlier_release:
        write_earlier_file(tmp_path / HISTORY_NAME, busy.items(), busy.index, items_per_block=100)
    else:
        written(tmp_path / HISTORY_NAME, busy, busy.index).close()
    most_bytes = size_of(tmp_path) // 2
    with history(tmp_path, most_bytes=most_bytes) as node:
        node.say(Confirmed(node.hear(FileEnd)))
        allowed_bytes = most_bytes + is_of_earlier_release * (most_bytes // 4 + ADDED_PAGES * 1_024)
        node.wait_until(lambda: size_of(tmp_path) <= allowed_bytes)
        page = node.ask(Find("trades", 100_000), Page)
    kept = [encode_event(trade) for trade in busy.trades if trade.log_index >= page.complete_from]
    assert len(kept) > 100
    assert [answer.item for answer in page.answers][-len(kept) :] == kept


@pytest.fixture(scope="module")
def whole(busy, tmp_path_factory):
    with contextlib.closing(Store(tmp_path_factory.mktemp("whole") / HISTORY_NAME, is_durable=False)) as store:
        store.add(busy.index, busy.items())
        yield store


@pytest.mark.parametrize("case", ["full", "full and too long", "full with a gap", "new trades fit"])
@pytest.mark.system
@pytest.mark.xdist_group("busy history")
def test_an_upgrade_prunes_no_more_than_the_earlier_release_would(tmp_path, busy, whole, case, monkeypatch):
    monkeypatch.setattr("raftbook.records.history.worker.limits.CONVERSION_STEP_BYTES", 0)
    per_block = len(busy.items()) // 2 - 10  # So a copy has many more fresh items for a while than the file has.
    monkeypatch.setattr("raftbook.records.history.conversion.ITEMS_PER_LARGE_BLOCK", per_block)
    monkeypatch.setattr("raftbook.records.history.search.copies.PAGE_ITEMS", 400)
    path, end = tmp_path / HISTORY_NAME, busy.index - 300 * (case == "new trades fit")
    write_earlier_file(path, busy.items(end), end, items_per_block=per_block)
    most_bytes = path.stat().st_size * (2 if case == "new trades fit" else 1)
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as earlier:
        if case == "full and too long":
            earlier.executescript(f"CREATE TABLE gone AS SELECT zeroblob({most_bytes}); DROP TABLE gone")
        elif case == "full with a gap":
            earlier.execute("UPDATE state SET complete_from = 201")
    with history(tmp_path, most_bytes=most_bytes) as node:
        node.say(Confirmed(node.hear(FileEnd)))
        assert "waits for room" in node.hear(Notice).event
        if case == "new trades fit":
            node.say(told_of(busy, end, busy.index))
        elif case == "full with a gap":
            supply_until_filled(node, whole)
        node.wait_until(lambda: path.stat().st_size <= most_bytes + ADDED_PAGES * 1_024)
        assert_same(node, whole, is_converted=False)


def test_a_repair_that_fills_the_disk_is_aborted_without_pruning_history(tmp_path, played, monkeypatch):
    copy, begun = tmp_path / "copy.sqlite", []

    def usage(_folder):
        begun.append(copy.exists())
        return SimpleNamespace(free=0 if begun[-1] else 1 << 40)

    monkeypatch.setattr("shutil.disk_usage", usage)
    with history(tmp_path, room_bytes=1) as node:
        node.say(told_of(played, 100, played.index))
        refuse(node, node.hear(Missing))
        node.say(Supply(node.hear(Missing), Items(0, 100, 0, NOTHING)))
        node.hear(Missing)
        assert node.ask(FindExtent(), Extent) == Extent(played.index, 0, (Span(0, 100),))
    assert any(begun)


@pytest.mark.parametrize("items_per_block", [24, 100_000])
def test_expired_history_is_pruned_even_without_trading(tmp_path, played, monkeypatch, items_per_block):
    monkeypatch.setattr(block_table, "ITEMS_PER_BLOCK", items_per_block)
    monkeypatch.setattr("raftbook.records.history.worker.process.TIME_SLICE_S", 60.0)  # Trim fully before answering.
    monkeypatch.setattr(time, "time_ns", lambda: played.time + 365 * DAY_NS)  # The machine's clock does not count.
    with history(tmp_path, keep_days=2) as node:
        node.say(told_of(played, 0, played.index))
        for oldest in (START_NS, played.trades[41].timestamp, played.trades[-1].timestamp, played.time + DAY_NS):
            node.say(AgreedTime(oldest + 2 * DAY_NS))
            page = node.ask(Find("trades", 100_000), Page)
            kept = [encode_event(trade) for trade in played.trades if trade.timestamp >= oldest]
            assert [answer.item for answer in page.answers] == kept
        assert node.ask(FindCandles("ACME", "1h", 10), Candles).candles == []
        assert not node.ask(FindExtent(), Extent).gaps
