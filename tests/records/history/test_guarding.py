"""What the history's process tells its node and the operator, and which files it keeps. See stories/guarding.txt.

A line with ">" goes to the process, and one with "<" comes from it. A line with "=" is its state, after each change.
"""

import errno
import re
import sqlite3
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import astuple, replace

from raftbook.basics.file_names import HISTORY_NAME, REFERENCES_NAME
from raftbook.records.history.blocks import compress
from raftbook.records.history.lookups import FindItems, Items, Page
from raftbook.records.history.retention import Retention
from raftbook.records.history.search.answering import answer
from raftbook.records.history.sqlite_file import open_to_read
from raftbook.records.history.store import Store
from raftbook.records.history.upkeep import Upkeep
from raftbook.records.history.worker.adopted import ADOPTED_NAME
from raftbook.records.history.worker.messages import (
    AgreedTime,
    Answered,
    AppliedEntries,
    Ask,
    Confirmed,
    Evidence,
    FileEnd,
    Forget,
    Frames,
    Missing,
    Settings,
    SpaceUsed,
    Supply,
    Sync,
    decode_from_history,
    frame,
)
from raftbook.records.history.worker.process import HistoryProcess
from raftbook.vocabulary.types import DAY_NS
from tests.records.history.counted import (
    DAYS,
    ORIGIN,
    TRADES,
    bad_block,
    change,
    days_of,
    digest_of,
    fees_of,
    filled,
    ranges,
    terms,
    time_of,
    told,
    trade,
    trades,
    trades_of,
)
from tests.records.history.earlier_file import write_earlier_file
from tests.support.direct_history import answered

pytestmark = [pytest.mark.wide, pytest.mark.usefixtures("tiny_blocks")]

START_S, REST_S = 1_000.0, 1.1
MOST_BYTES, ROOM_BYTES, PLENTY = 1 << 24, 1 << 25, 1 << 40
ASK, ASK_DAYS, SLOW = Ask(1, TRADES), Ask(2, DAYS), Ask(3, replace(TRADES, limit=999))
BAD_HEAD, BAD_CANDLES = "UPDATE head SET digest = x'01'", "UPDATE candles SET high = 11"
FULL = sqlite3.OperationalError("database or disk is full")


def nothing(missing):
    return Items(missing.up_to + 1, missing.up_to, 0, compress([]))


def proven(index, *, is_final=True, begins_at=0):
    return lambda found: Evidence(found, [(begins_at, b"?")], [], is_final, False, {ORIGIN: index})


def described(message) -> str:
    match message:
        case AppliedEntries(after, index):
            fields = [after, index]
        case Ask(number) | Answered(2 as number):
            fields = [number]
        case Answered(number, raw):
            page = msgspec.msgpack.decode(raw, type=Page)
            fields = [number, f"trades {ranges(one.item for one in page.answers)}, complete from {page.complete_from}"]
        case FileEnd(index, digest, time, marks):
            fields = [
                index,
                digest,
                f"time of {(time - time_of(0)) * 4 // DAY_NS if time else 0}",
                [at for at, _ in marks],
            ]
        case Missing(after, up_to, offset, is_urgent):
            fields = [after, up_to, f"+{offset}", "urgent" * is_urgent, "or remains" * message.wants_remains]
        case Confirmed() | Evidence() | Supply() | AgreedTime():
            fields = []
        case _:
            fields = astuple(message)
    return " ".join(filter(None, map(str, (type(message).__name__, *fields))))


class NarratedHistory:
    """It answers `FileEnd` with its `verdict`, and `Missing` from its `source`. With None, it stays silent."""

    def __init__(self, folder, story, stack):
        self.path, self._story, self._stack = folder / HISTORY_NAME, story, stack
        self.now, self.iteration_s, self.heard, self._state, self._process = START_S, 0.0, {}, "", None
        self.verdict, self.source = Confirmed, nothing

    def has(self, up_to, damage="", **past):
        filled(self.path, up_to, **past).close()
        change(self.path, damage)

    def peer_has(self, up_to, **past):
        self.note(f"a peer has the entries up to {up_to} {past or ''}".strip())
        (folder := self.path.with_name("peers")).mkdir(exist_ok=True)
        peer = self._stack.enter_context(closing(filled(folder / str(self.now), up_to, **past)))
        self.source = lambda one: answered(peer, FindItems(one.after, one.up_to, one.offset, one.wants_remains))
        return peer

    def start(self, *messages, seconds=1, until=lambda: False, **settings):
        if self._process is not None:
            self._process.close()
            self.note("restart")
        settings = replace(Settings(str(self.path.parent), False, MOST_BYTES, ROOM_BYTES, 1), **settings)
        self._process = self._stack.enter_context(
            closing(HistoryProcess(self._hear, settings, terms(), lambda: self.now))
        )
        self.say(*messages, seconds=seconds, until=until)

    def note(self, text):
        text = re.sub(r"(?<=ed-)\d+", "ID", text.replace(f"{self.path.parent}/", ""))
        text = re.sub(r"[-\d]+\.block and", ".block and", text)  # Their checksums decide which comes first.
        self._story.add(self.now - START_S, re.sub(r"\d[\d,]{3,}\d", "N", text))

    def _hear(self, data):
        (message,) = map(decode_from_history, Frames().feed(data))
        self.heard[type(message).__name__] = message
        if not isinstance(message, SpaceUsed):
            self.note(f"< {described(message)}")
        if isinstance(message, FileEnd) and self.verdict:
            self._process.receive(frame(self.verdict(message)))
        elif isinstance(message, Missing) and self.source:
            self._process.receive(frame(Supply(message, self.source(message), {ORIGIN: 99})))

    def say(self, *messages, seconds=1, until=lambda: False):
        """Sends the messages, and lets the process work. It rests whenever it says that it has nothing to do."""
        for message in messages:
            self.note(f"> {described(message)}")
            self._process.receive(frame(message))
        ends_at = self.now + seconds
        for _ in range(2_000):
            if self.now >= ends_at or until():
                return
            is_busy = self._process.run_slice()
            if not is_busy:
                self._note_state()
            self.now += self.iteration_s if is_busy else REST_S
        pytest.fail("the history never rests")

    def _note_state(self):
        names = (
            re.sub(r"(?<=ed-)\d+", "ID", one.name) for one in self.path.parent.iterdir() if one.name != REFERENCES_NAME
        )
        files = sorted(name for name in names if not name.endswith((HISTORY_NAME, "peers", "-wal", "-shm")))
        extent = self.store and self.store.extent
        covered = f"{extent.removed_up_to}..{extent.index}, gaps {[*map(tuple, extent.gaps)]}" if extent else "closed"
        if (state := ", ".join([f"= {covered}", *files])) != self._state:
            self._state = state
            self.note(state)

    @property
    def store(self):
        return self._process._file.store

    def is_copying(self):
        return self.path.with_name("copy.sqlite").exists()

    @contextmanager
    def failing(self, name, error=FULL, owner=Store):
        def fail(*_):
            raise error

        with pytest.MonkeyPatch.context() as patch:
            self.note(f"{name} fails")
            patch.setattr(owner, name, fail)
            yield
        self.note(f"{name} works")

    @contextmanager
    def with_free(self, disk, free_bytes=ROOM_BYTES - 1):
        self.note("the disk is low")
        disk.free = free_bytes
        yield
        disk.free = PLENTY
        self.note("the disk has room")

    @contextmanager
    def reader(self):
        with closing(open_to_read(self.path)) as reader:
            self.note("another program reads")
            reader.executescript("BEGIN; SELECT * FROM head")
            yield
        self.note("it has ended")


@pytest.fixture
def node(tmp_path, story, disk, monkeypatch):
    def slowly(reader, question):
        for _ in range(16 * (question == SLOW.question)):
            node.now += 1
            yield
        return (yield from answer(reader, question))

    monkeypatch.setattr("raftbook.records.history.worker.searches.answer", slowly)
    with ExitStack() as stack:
        yield (node := NarratedHistory(tmp_path, story, stack))


def sync(index):
    return Sync(index, digest_of(index))


def expiry(index):
    return AgreedTime(time_of(index) + DAY_NS + 1)


# Storing.


def test_resent_log_entries_are_stored_only_once(node):
    node.start(told(0, 10), told(5, 20), told(8, 9), told(9, 20), told(15, 15), sync(21), Sync(19, b""), ASK, seconds=2)
    assert node.heard.pop("SpaceUsed").ratio == round(node.store.file.size_bytes() / (0.75 * MOST_BYTES), 3)
    assert node.store.marks() == {15: digest_of(15), 20: digest_of(20)}
    node.say(replace(told(18, 18), digest=b""), *map(sync, range(1, 10)), seconds=2)
    assert "SpaceUsed" not in node.heard
    node.path.with_name("copy.sqlite").touch()
    node.start(told(20, 20), ASK, Forget(1))


@pytest.mark.parametrize("error", [FULL, OSError(errno.EIO, "Input/output error")], ids=["SQLite", "system"])
def test_a_failed_write_is_tried_again(node, error):
    with node.failing("add", error):
        node.start(told(0, 10), ASK, seconds=3)
    node.say()


@pytest.mark.parametrize("is_durable", [False, True])
def test_sqlite_uses_the_configured_durability_and_size_settings(node, is_durable):
    node.start(is_durable=is_durable)
    assert [*map(node.store.file.pragma, ("synchronous", "journal_size_limit"))] == [is_durable, MOST_BYTES // 8]


def test_an_outside_reader_delays_the_sqlite_checkpoint_until_it_leaves(node, disk):
    node.start(told(0, 10), sync(10))
    for index in (20, 40):
        with node.reader():
            node.say(told(index - 10, index), sync(index), seconds=29)
            node.say(sync(index))
            with node.with_free(disk):
                node.say(sync(index))
            node.say(sync(index), told(index, index + 10), sync(index + 10), sync(index))
            assert node.path.with_name("relied-on").read_text() == str(index + 10)
        node.say(seconds=12)
        node.say(sync(index + 10))


def test_new_queries_wait_for_an_overdue_sqlite_checkpoint(node):
    node.start(told(0, 10), SLOW, SLOW, SLOW)
    node.say(told(10, 20), sync(20), seconds=8)
    node.say(sync(20), ASK, seconds=27)
    node.say(sync(20), ASK, seconds=20)


def test_the_sqlite_wal_stays_within_its_size_limit_during_a_slow_search(node):
    node.start(told(0, 10), SLOW, most_bytes=200_000)
    node.say(told(10, 11))
    node.store._connection.executescript("CREATE TABLE gone AS SELECT zeroblob(60000); DROP TABLE gone")
    node.say(told(11, 12), seconds=16)
    assert Path(f"{node.path}-wal").stat().st_size <= 50_000


@pytest.mark.parametrize("harm", ["deleted", "replaced"])
def test_a_file_replaced_or_deleted_by_another_program_is_refilled_from_a_peer(node, harm):
    node.start(told(0, 20))
    node.peer_has(20)
    filled(other := node.path.with_name("other"), 10).close()
    other.replace(node.path)
    if harm == "deleted":
        node.path.unlink()
    node.say(ASK, sync(20))


# Confirming.


def test_a_file_not_yet_verified_against_the_log_is_neither_served_nor_pruned(node, disk):
    node.has(20)
    node.verdict = None
    with node.with_free(disk):
        node.start(told(20, 25), ASK, sync(20), expiry(6), Confirmed(FileEnd(20, b"another", 0)), seconds=3)
        assert node.heard["Notice"].details["max_bytes"] == MOST_BYTES
        node.say(Confirmed(node.heard["FileEnd"]))


@pytest.mark.parametrize(("index", "removals"), [(0, 0), (10, 0), (10, 2), (30, 0)])
def test_history_that_the_log_does_not_confirm_is_set_aside(node, index, removals):
    with closing(filled(node.path, 30, removals=removals)) as store:
        store.add(35, [])
    for name in ("1-0-1", "2-30-31"):
        node.path.with_name(f"damaged-{name}.sqlite").touch()
    node.verdict = proven(index)
    node.start(told(index, 33, trades(index, 33, price=11)), ASK)
    for path in node.path.parent.glob("unconfirmed-*.sqlite"):
        with closing(Store(path, terms=terms())) as aside:
            node.note(f"set aside: {trades_of(aside)}, {aside.extent}, fees {fees_of(aside)}")


def test_an_empty_history_file_that_the_raft_log_cannot_verify_is_discarded(node):
    node.start(told(0, 5, []))
    node.verdict = proven(0)
    node.start(told(0, 3), ASK)


def test_unconfirmed_history_is_saved_aside_before_truncation(node, disk):
    node.has(30)
    node.verdict = proven(10, is_final=False)
    node.start(told(0, 10), seconds=3)
    with node.with_free(disk):
        node.say(ASK, seconds=3)
    with node.failing("cut"):
        node.say(seconds=2)
    node.say()
    node.say(Confirmed(FileEnd(30, b"another", 0)), Confirmed(node.heard["FileEnd"], is_proven=False))
    node.say(told(10, 30), Confirmed(node.heard["FileEnd"]), ASK)


@pytest.mark.parametrize("complete_from", [20, 21])
def test_a_peer_can_verify_a_history_file_only_if_the_peer_holds_its_last_entry(node, complete_from):
    node.has(20)
    node.verdict, node.source = proven(0, begins_at=30), None
    node.start(told(30, 30), seconds=2)
    node.say(Supply(node.heard["Missing"], Items(complete_from, 20, 1, compress([trade(20)]))))


def test_a_history_file_is_moved_aside_if_trade_ids_skip_ahead(node):
    node.start(told(0, 10), told(10, 11, [trade(11, 50)]), ASK)


# Gaps.


@pytest.mark.parametrize("peer", [{}, {"removals": 2}, {"gaps": [(12, 16)]}], ids=["all", "removed", "gap"])
@pytest.mark.parametrize("own", [0, 10])
def test_missing_history_is_fetched_from_a_peer_before_queries_are_answered(node, own, peer):
    node.has(own)
    node.peer_has(30, **peer)
    node.iteration_s = 0.3
    node.start(
        *(told(index, index + 1) for index in range(24, 30)), ASK, until=lambda: "Answered" in node.heard, seconds=20
    )
    node.note(f"fees {fees_of(node.store)}, {node.store.extent}")


def test_a_large_entry_is_fetched_in_several_pages(node):
    node.has(10, removals=1)
    node.peer_has(10).add(11, [trade(11, number) for number in range(11, 31)])
    node.start(told(11, 11), ASK)


@pytest.mark.parametrize(
    "page",
    [
        Items(0, 20, 2, compress([trade(11), trade(20)])),
        Items(0, 20, 1, b"?"),
        Items(21, 20, 2, compress(trades(18, 20))),
    ],
    ids=["a hole", "damaged", "the latest trades"],
)
def test_an_invalid_page_from_a_peer_leaves_a_gap(node, page):
    node.source = None
    node.start(told(0, 10), SLOW)
    node.say(told(20, 22), ASK, Supply(Missing(0, 20, 0), Items(0, 20, 0, compress([]))), seconds=17)
    node.say(Supply(node.heard["Missing"], page), seconds=5)


@pytest.mark.parametrize("free_bytes", [100, ROOM_BYTES - 1], ids=["full", "low"])
@pytest.mark.parametrize("silent", ["verdict", "source"])
def test_waiting_entries_are_spooled_to_disk_only_if_there_is_room(node, disk, free_bytes, silent):
    node.has(10)
    setattr(node, silent, None)
    node.start(told(12, 14))
    with node.with_free(disk, free_bytes):
        node.say(told(14, 16))
    node.peer_has(16)
    missing = node.heard.get("Missing")
    node.say(Supply(missing, node.source(missing)) if missing else Confirmed(node.heard["FileEnd"]), ASK)


@pytest.mark.parametrize("is_low", [False, True])
def test_entries_of_a_failed_history_write_are_refetched_from_a_peer_if_disk_space_is_low(node, disk, is_low):
    node.has(10)
    node.peer_has(16)
    with node.failing("add"):
        node.start(told(10, 16))
    disk.free = ROOM_BYTES - is_low
    node.say(ASK)


def test_history_gaps_are_requested_from_peers_in_round_robin_order(node):
    node.has(30, gaps=[(10, 12), (14, 18), (20, 22)])
    node.start(told(30, 30), seconds=8)
    node.peer_has(30, gaps=[(0, 17)])
    node.say(seconds=5)
    node.peer_has(30)
    node.say(seconds=3)
    node.say(ASK)
    assert (fees_of(node.store), days_of(node.store)) == (30, [4] * 7 + [2])


@pytest.mark.parametrize("own", [{}, {"removals": 1}], ids=["a gap", "a removed gap"])
def test_lost_fee_totals_are_restored_from_a_peer(node, own):
    node.has(30, gaps=[(0, 12)], **own)
    node.path.with_name("damaged-1-0-1.sqlite").touch()
    node.start(told(30, 30), seconds=3)
    node.peer_has(30, removals=1)
    node.say(seconds=63)
    assert fees_of(node.store) == 30


def test_a_gap_repair_waits_for_free_disk_space(node, disk):
    node.has(30, gaps=[(10, 14)])
    node.start(told(30, 30))
    node.peer_has(30)
    with node.with_free(disk, ROOM_BYTES + 1_000):
        node.say(seconds=3)
        details = node.heard["Notice"].details
        assert f" {ROOM_BYTES + details['size_bytes']:,} free bytes" in details["fix"]
    node.say(seconds=70, until=node.is_copying)
    with node.with_free(disk):
        node.say()
    node.say(seconds=70, until=node.is_copying)
    with node.failing("add"):
        node.say(told(30, 31))
    with node.failing("finish_copy"):
        node.say(seconds=62)
    node.say(seconds=62)


def test_a_gap_repair_restarts_if_entries_not_yet_copied_are_pruned(node):
    node.has(40, gaps=[(30, 34)])
    node.peer_has(40)
    node.start(told(40, 40), until=node.is_copying)
    node.say(expiry(4), seconds=4)


def test_an_aborted_gap_repair_stops_waiting_for_the_peer(node, disk):
    node.has(30, gaps=[(10, 14)])
    node.peer_has(30)
    node.start(told(30, 30), until=node.is_copying)
    node.source = None
    node.say()
    with node.with_free(disk):
        node.say()
    node.source = nothing
    node.say(seconds=61)
    node.say(expiry(20), seconds=5)


@pytest.mark.parametrize("reason", ["a gap is filled", "the file is replaced"])
def test_a_replacement_file_does_not_reuse_a_write_ahead_file_held_by_a_reader(node, reason):
    node.has(30, gaps=[(10, 14)])
    node.start()
    with node.reader():
        node.say(told(30, 40))
        old = [Path(f"{node.path}{ending}") for ending in ("-wal", "-shm")]
        ids = {path.stat().st_ino for path in old}
        node.peer_has(40)
        if reason == "the file is replaced":
            filled(other := node.path.with_name("other"), 35).close()
            other.replace(node.path)
        node.say(seconds=3)
        node.say(ASK)
        assert ids.isdisjoint(path.stat().st_ino for path in old)


@pytest.mark.parametrize("reason", ["it is too long", "its end is unconfirmed"])
def test_copying_an_old_format_history_file_preserves_its_block_format(node, reason):
    write_earlier_file(node.path, trades(0, 30), 30, items_per_block=5)
    if reason == "it is too long":
        change(node.path, "CREATE TABLE gone AS SELECT zeroblob(900000); DROP TABLE gone")
    else:
        node.verdict = proven(0)
    node.start(told(9, 10), ASK, most_bytes=400_000)
    path = next(node.path.parent.glob("unconfirmed-*.sqlite"), node.path)
    with closing(Store(path)) as copy:
        assert (copy.last_large_index(), path.stat().st_size < 400_000) == (30, True)


def test_a_gap_repair_keeps_the_history_within_its_size_limit(node):
    node.has(200, gaps=[(20, 180)])
    node.peer_has(200)
    node.note = lambda _: None  # The sizes depend on the build of SQLite.
    node.start(told(200, 200), most_bytes=80_000, seconds=3)
    removed = node.store.extent.removed_up_to
    assert node.heard["Notice"].details == {"first_index": 1, "last_index": removed, "why": "max_bytes"}
    assert (trades_of(node.store), fees_of(node.store), node.path.stat().st_size <= 60_000) == (
        f"{removed + 1}-200",
        200,
        True,
    )


def test_a_peer_that_sends_incomplete_history_is_asked_only_once_a_minute(node):
    node.has(30, gaps=[(10, 14)])
    node.peer_has(10).add_page(30, trades(14, 30), may_have_gaps=True)
    node.start(told(30, 30), seconds=62)


def test_trades_missing_from_a_history_file_are_reported_as_gaps(node):
    with closing(filled(node.path, 0)) as store:
        store.add_page(30, [trade(index) for index in range(1, 31) if index not in (5, 11, 17, 28)], may_have_gaps=True)
    node.start(told(30, 30), ASK)
    assert node.store.upkeep.is_scanned
    assert node.store.upkeep.is_recounted


def test_an_unusable_history_import_file_raises_an_alert(node):
    (adopted := node.path.with_name(ADOPTED_NAME)).touch()
    node.start(told(10, 20), seconds=5)
    filled(adopted, 9, removals=1).close()
    node.say(seconds=3)
    adopted.write_bytes(b"")
    node.say(seconds=3)
    node.say(expiry(12), seconds=3)


# Deleting.


def test_pruning_is_logged_once_a_minute(node):
    node.start(told(0, 30), expiry(3))
    node.say(expiry(6))
    node.say(expiry(20), ASK, seconds=62)


def test_slow_pruning_does_not_delay_queries(node, monkeypatch):
    def slowly(*arguments):
        node.now += 0.1
        return remove(*arguments)

    remove = Retention.remove_before
    monkeypatch.setattr(Retention, "remove_before", slowly)
    node.start(told(0, 40), expiry(16), ASK)
    node.source = None
    node.say(told(50, 50), expiry(40), seconds=3)


@pytest.mark.parametrize("case", ["a peer", "no peer", "a silent node", "a low disk"])
def test_pruning_normally_waits_until_the_node_has_tried_once_to_fill_a_history_gap(node, disk, case):
    node.has(40, gaps=[(10, 12), (30, 32)])
    if case == "a peer":
        node.peer_has(40)
    elif case != "no peer":
        node.source, disk.free = None, PLENTY if case == "a silent node" else ROOM_BYTES - 1
    node.start(told(40, 40), expiry(16), seconds=3)
    assert node.store.has_whole_retained_totals == (case in ("a peer", "a silent node"))


@pytest.mark.parametrize("is_low", [False, True])
def test_on_a_nearly_full_disk_the_history_shrinks_to_its_limit_before_storing_entries(node, disk, is_low):
    node.has(200)
    node.verdict, node.note, disk.free = None, lambda _: None, ROOM_BYTES - is_low
    node.start(most_bytes=80_000)
    assert not node.store.extent.removed_up_to
    node.say(Confirmed(node.heard["FileEnd"]), told(200, 201), until=lambda: "EntriesReceived" in node.heard)
    assert ("EntriesReceived" in node.heard, node.path.stat().st_size <= 60_000) == (True, is_low)


# Repairing.


def test_bad_blocks_are_kept_until_a_peer_has_restored_them(node):
    node.has(30, ";".join(map(bad_block, (1, 9, 17))))
    node.start(told(30, 30), ASK, seconds=3)
    assert {path.read_bytes()[0] for path in node.path.parent.glob("damaged-*")} == {1}
    for gaps in ([(0, 14)], [(0, 6)], []):
        node.peer_has(30, gaps=gaps)
        node.say(seconds=7)
    node.say(ASK)


def test_a_corrupt_block_of_already_pruned_entries_is_not_saved_aside(node):
    with closing(filled(node.path, 0)) as store:
        store.add(2, [trade(1 + (number > 12), number) for number in range(1, 19)])
        store.retention.remove_oldest()
    change(node.path, bad_block(9))
    node.start(ASK)


def test_failed_reads_that_are_far_apart_start_no_repair(node, disk):
    node.start(told(0, 10))
    disk.free = ROOM_BYTES + MOST_BYTES // 2
    for pause_s in (61, 50, 1):
        with node.failing("open_reader", sqlite3.DatabaseError("malformed")):
            node.say(ASK, seconds=2 if pause_s > 1 else 0.1, until=lambda: pause_s == 1 and node.store is None)  # noqa: B023
        node.say(sync(10), seconds=pause_s)


def test_damaged_candles_are_repaired_once_there_is_enough_disk_space(node, disk):
    node.has(30, BAD_CANDLES)
    node.start(told(30, 30))
    with node.with_free(disk, ROOM_BYTES + 1_000):
        node.say(ASK_DAYS, seconds=4)
        assert f" {node.path.stat().st_size + MOST_BYTES // 4:,} more" in node.heard["JobResult"].cause
    node.say(ASK_DAYS, ASK, seconds=2)
    change(node.path, BAD_CANDLES)
    node.say(ASK_DAYS, seconds=3, until=node.is_copying)
    node.say(seconds=2)


@pytest.mark.parametrize("was_open", [False, True])
@pytest.mark.parametrize("has_head", [False, True])
def test_a_file_that_cannot_be_opened_is_rebuilt(node, was_open, has_head):
    node.has(30)
    if was_open:
        node.start(told(30, 30))
    change(node.path, f"UPDATE fresh SET item_count = 1; {'' if has_head else BAD_HEAD}")
    (node.say if was_open else node.start)(told(30, 30), ASK, seconds=4)
    node.peer_has(30)
    node.say(sync(30), seconds=4)
    for path in node.path.parent.glob("damaged-*"):
        path.unlink()
    node.say(ASK)


@pytest.mark.parametrize("waiting", [2, 3])
def test_a_long_repair_reports_progress_and_keeps_accepting_entries(node, disk, monkeypatch, waiting):
    monkeypatch.setattr("raftbook.records.history.worker.process._MAX_QUEUED", 3)
    node.has(30, BAD_HEAD)
    node.iteration_s = 0.6
    node.start(ASK, *(told(30 + one, 31 + one) for one in range(waiting)), seconds=9, until=node.is_copying)
    with node.with_free(disk):
        node.say()
    node.say(seconds=30, until=lambda: "Answered" in node.heard)
    node.iteration_s = 0
    node.say()


def test_a_second_history_repair_reports_progress_like_the_first(node):
    node.has(30)
    for _ in range(2):
        change(node.path, BAD_HEAD)
        (node.say if node.heard else node.start)(told(30, 30), seconds=5)
        node.say(ASK)
        node._process._file.close()


def test_a_repair_retries_a_failing_disk_a_limited_number_of_times(node, monkeypatch):
    monkeypatch.setattr("raftbook.records.history.worker.repair._BAD_SECTOR_ATTEMPTS", 5)
    node.has(30, BAD_HEAD)
    with node.failing("open", OSError(errno.EIO, "Input/output error"), Path):
        node.start(ASK, seconds=9)


def test_the_backup_of_a_corrupt_block_is_kept_until_the_history_has_caught_up(node):
    node.has(1)
    node.path.with_name("damaged-1-0-1.block").touch()
    node.source = None
    node.start(seconds=2)
    node.say(told(5, 5), seconds=2)
    node.start(told(1, 1))


# The index.


def test_failed_indexing_is_retried_after_a_minute(node):
    with node.failing("pack", owner=Upkeep):
        node.start(told(0, 30), ASK, seconds=3)
    node.say(seconds=60)
    assert node.store.upkeep.is_packed


def test_a_format_conversion_waits_for_disk_space_and_running_searches(node, disk):
    write_earlier_file(node.path, trades(0, 30), 30, items_per_block=5)
    with node.with_free(disk):
        node.start(told(30, 30), seconds=62)
    node.say(seconds=50)
    node.say(SLOW, seconds=20)
