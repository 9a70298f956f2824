"""The index of references never says "not there" for a payment of the last 30 days, and never finds a false one."""

import shutil
import sqlite3
from contextlib import ExitStack, closing
from itertools import count
from random import Random

import msgspec
import pytest

from raftbook.basics.file_names import REFERENCES_NAME
from raftbook.engine import AddAsset, Deposit, Entry, Exchange, Number, Run
from raftbook.records.history.extent import Span
from raftbook.records.history.lookups import (
    ConfirmReferences,
    ExportReferences,
    FindReferences,
    ImportReferences,
    KnownReferences,
    ReferencePage,
    WaiveHoles,
)
from raftbook.records.history.proofs import Proof
from raftbook.records.history.references.buckets import Buckets
from raftbook.records.history.references.coverage import Coverage
from raftbook.records.history.references.entries import entry_of, key_of, time_in
from raftbook.records.history.selection import items_of
from raftbook.records.history.store import Store
from raftbook.records.history.worker.messages import Answered, Notice, Settings
from raftbook.records.history.worker.reference_searches import ADOPTED_REFERENCES_NAME, ReferenceSearches
from raftbook.vocabulary.references import terms_of_transfer
from raftbook.vocabulary.types import DAY_NS, NEWEST_LEVEL, TransferType

START = 20_000 * DAY_NS
TERMS = terms_of_transfer(TransferType.DEPOSIT, "USD", Number(1, 0), None)


@pytest.fixture(autouse=True)
def small(monkeypatch, tiny_blocks):
    monkeypatch.setattr("raftbook.records.history.references.index.ENTRIES_PER_BATCH", 20)
    monkeypatch.setattr("raftbook.records.history.references.buckets.BUCKET_BYTES", 100)
    monkeypatch.setattr("raftbook.records.history.references.buckets._BUCKETS_PER_PAGE", 4)


def numbers(first, last):
    return [*range(first, last + 1)]


class Log:
    """The entry at each log index has one deposit, whose reference is `origin` and that index."""

    def __init__(self, origin="r"):
        self.exchange, self.origin, self.now = Exchange(feature_level=NEWEST_LEVEL), origin, START + len(origin)
        self.items = {}

    def pay(self, count, *nodes):
        for _ in range(count):
            at, self.now = len(self.items) + 1, self.now + 1_000
            commands = AddAsset("USD", 0), Deposit("ann", "USD", Number(1, 0), f"{self.origin}{at}")
            told = self.exchange.execute_entry(at, Entry(self.now, (Run(self.origin, 2 * at - 1, commands),)))
            self.items[at] = items_of(told.events, told.event_count, told.filled, told.filled_count, has_changes=False)
            for node in nodes:
                node.store.skip(at - 1)
                node.store.add(at, self.items[at], proof=Proof(self.origin, 2 * at, at))


class IndexedHistory:
    """A history and its index, as the history's process keeps them."""

    def __init__(self, folder, log):
        folder.mkdir(exist_ok=True)
        self.folder, self.path, self.log, self.failures, self.sent = folder, folder / REFERENCES_NAME, log, [], []
        self.start()

    def start(self):
        self.store = Store(self.folder / "history", is_durable=False)
        settings, clock = Settings(str(self.folder), False, 1 << 40, 0, 0), count(0, 2).__next__
        self.searches = ReferenceSearches(settings, self.sent.append, self._report, clock)
        self.searches.attach(self.store)

    def _report(self, cause):
        self.failures += filter(None, [cause])

    def close(self):
        self.searches.close()
        self.store.close()

    def restart(self, *, without=None):
        self.close()
        for path in self.folder.glob(f"{without}*"):
            path.unlink()
        self.start()

    def work(self):
        for _ in range(3):
            while self.searches.work():
                pass

    def ask(self, question, kind):
        self.work()
        self.searches.waiting[1] = question
        self.work()
        if self.searches.waiting.pop(1, None) is not None:
            return None
        return msgspec.msgpack.decode([one for one in self.sent if isinstance(one, Answered)][-1].answer, type=kind)

    def confirm(self):
        log, last = self.log, len(self.log.items)
        return self.ask(ConfirmReferences(last, True, log.exchange.watermarks, log.now, log.now), Coverage)

    def search(self, *, waived_index=0, now=None):
        """Returns how far the search has reached, and the numbers of the references `r…` that it has found."""
        self.confirm()
        names = [("ann", f"r{number}") for number in range(200)]
        question = FindReferences(len(self.log.items), [*names, ("bob", "r1")], waived_index, now or self.log.now)
        known = self.ask(question, KnownReferences)
        assert {one.value for one in known.found if one} <= {TERMS}
        return known.searched_index, [number for number, one in enumerate(known.found) if one]

    def trim(self):
        """Lets retention remove all but the last item."""
        while self.store.retention.remove_before(self.log.now):
            pass

    def copy_from(self, peer, between_pages=lambda: None):
        first, index = 0, len(self.log.items)
        while True:
            page = peer.ask(ExportReferences(index, first), ReferencePage)
            assert self.ask(ImportReferences(page), bool)
            if not (first := page.following):
                return
            between_pages()

    def files_aside(self):
        return len([*self.folder.glob("references-set-aside-*.sqlite")])


@pytest.fixture
def log():
    return Log()


@pytest.fixture
def new_node(tmp_path, log):
    with ExitStack() as stack:
        yield lambda name, log=log: stack.enter_context(closing(IndexedHistory(tmp_path / name, log)))


@pytest.fixture
def node(new_node):
    return new_node("n1")


def test_each_payment_is_found_in_memory_in_the_file_and_after_a_restart(log, node):
    for last in (10, 50, 55):
        log.pay(last - len(log.items), node)
        assert node.search() == (last, numbers(1, last))
        node.restart()
        assert node.search() == (last, numbers(1, last))


def test_a_search_waits_while_the_history_is_behind(log, node):
    log.pay(5, node)
    assert node.ask(FindReferences(6, [("ann", "r6")], 0, log.now), KnownReferences) is None


def test_retention_removes_no_reference(log, node):
    log.pay(15, node)
    node.trim()
    assert node.store.extent.removed_up_to == 14
    node.restart()
    assert node.search() == (15, numbers(1, 15))


def test_retention_removes_no_reference_while_the_file_cannot_be_written(log, node):
    log.pay(15, node)
    with closing(sqlite3.connect(node.path)) as other:
        other.execute("BEGIN IMMEDIATE")
        node.trim()
    assert "locked" in node.failures[0]
    assert node.search() == (15, numbers(1, 15))
    node.restart()
    assert node.search() == (15, numbers(1, 15))


# Holes and waivers.


@pytest.fixture
def with_gap(log, node):
    log.pay(30, node)
    log.pay(5)
    log.pay(30, node)
    return node


def test_a_search_ends_at_a_gap_until_that_is_30_days_old(log, with_gap):
    for _ in range(2):
        assert with_gap.search() == (30, numbers(1, 30) + numbers(36, 65))
        with_gap.restart()
    assert with_gap.search(now=log.now + 30 * DAY_NS)[0] == 65


def test_a_waiver_counts_once_it_is_logged_and_covers_no_later_loss(with_gap):
    node = with_gap
    assert node.search(waived_index=65)[0] == 30
    assert node.ask(WaiveHoles(65, (Span(30, 35),), 0), bool)
    node.restart()
    assert [node.search(waived_index=index)[0] for index in (65, 66)] == [30, 65]
    node.trim()
    node.restart(without=REFERENCES_NAME)
    assert node.search(waived_index=66)[0] == 0


def test_a_gap_in_a_part_that_was_read_makes_no_hole(log, node):
    log.pay(60, node)
    node.search()
    node.store.add_gaps([Span(30, 60)])
    for _ in range(2):
        assert node.search() == (60, numbers(1, 60))
        node.restart()


def test_a_gap_that_was_hidden_while_it_was_read_makes_a_hole(log, node):
    log.pay(60, node)
    node.search()
    node.searches.distrust(node.store, [Span(30, 35)])
    node.store.add_gaps([Span(30, 35)])
    node.restart()
    assert node.search()[0] == 30


def test_the_index_outlives_the_loss_of_its_history(log, node):
    log.pay(60, node)
    node.search()
    node.restart(without="history")
    log.pay(1, node)
    assert (node.search(), node.failures) == ((61, numbers(1, 61)), [])


def test_a_removed_part_is_as_old_as_its_last_item(log, node):
    log.pay(30, node)
    log.now += 32 * DAY_NS
    log.pay(1, node)
    node.trim()
    node.restart(without=REFERENCES_NAME)
    assert node.search() == (31, [31])


def test_a_clock_that_jumps_purges_nothing_and_32_days_of_use_do(log, node):
    log.pay(10, node)
    log.now += 40 * DAY_NS
    log.pay(40, node)
    node.trim()
    assert node.search() == (50, numbers(1, 50))
    for _ in range(31):
        log.now += DAY_NS
        log.pay(4, node)
        node.work()
    log.pay(25, node)
    found = node.search()[1]
    assert found[-189:] == numbers(11, 199)
    assert len(found) < 199


# Damage.


@pytest.mark.parametrize(
    "damage",
    [
        "DELETE FROM buckets WHERE number = 3",
        "UPDATE buckets SET content = substr(content, 1, 7) WHERE number = 3",
        "UPDATE buckets SET content = (SELECT content FROM buckets WHERE number = 2) WHERE number = 3",
        "REPLACE INTO buckets SELECT * FROM older.buckets WHERE number >= 0",
        "REPLACE INTO buckets SELECT * FROM older.buckets WHERE number != -1",
        "REPLACE INTO buckets SELECT * FROM older.buckets WHERE number = -1",
    ],
)
def test_a_damaged_or_stale_index_is_set_aside_until_a_complete_one_replaces_it(log, node, new_node, damage):
    peer = new_node("n2")
    log.pay(40, node, peer)
    node.search()
    older = shutil.copy(node.path, node.folder / "older")
    log.pay(40, node, peer)
    node.trim()
    node.close()
    with closing(sqlite3.connect(node.path, isolation_level=None)) as connection:
        connection.execute("ATTACH ? AS older", (str(older),))
        connection.execute(damage)
    node.start()
    assert (node.search(), node.files_aside()) == ((0, [80]), 1)
    assert "is built anew" in node.failures[0]
    node.copy_from(peer)
    assert (node.search(), node.files_aside()) == ((80, numbers(1, 80)), 0)


def test_no_flipped_bit_gives_a_wrong_answer_or_a_loop(log, node):
    log.pay(20, node)
    node.search()
    log.pay(20, node)
    node.close()
    sound, draw, noticed = node.path.read_bytes(), Random(1), 0
    used = [at for at in range(len(sound)) if any(sound[max(0, at - 2) : at + 3])]
    flips = [(at, bit) for at in range(16, 32) for bit in (0, 2)]  # The page size, the versions and the length.
    flips += [(at, draw.randrange(8)) for at in (*draw.sample(used, 100), *range(8_080, 8_192, 3))]
    for at, bit in flips:
        node.path.write_bytes(sound[:at] + bytes([sound[at] ^ 1 << bit]) + sound[at + 1 :])
        node.start()
        assert node.search() == (40, numbers(1, 40)), (at, bit)
        assert ["is built anew" in failure for failure in node.failures] in ([], [True]), (at, bit)
        noticed += len(node.failures)
        node.failures.clear()
        node.close()
    assert noticed > 100


def test_a_file_that_is_deleted_under_a_running_node_is_written_anew(log, node):
    log.pay(60, node)
    node.trim()
    node.path.unlink()
    node.work()
    node.restart()
    assert node.search() == (60, numbers(1, 60))


@pytest.mark.parametrize("history", ["shorter", "longer", "trimmed"])
def test_the_payments_of_an_abandoned_log_are_not_found(log, node, new_node, history):
    log.pay(60, node)
    node.search()
    node.close()
    restored = new_node("restored", Log("other"))
    restored.log.pay(10 if history == "shorter" else 80, restored)
    if history == "trimmed":
        restored.trim()
    restored.close()
    shutil.copy(node.path, restored.path)
    restored.start()
    assert restored.search() == (0 if history == "trimmed" else len(restored.log.items), [])
    assert "is built anew" in restored.failures[0]


# Merging.


def earlier_release_sees(node):
    """Returns the holes and the references `r…` that release 0.15.0 would find in the node's file."""
    with closing(Buckets(node.path)) as file:
        salt, _, holes, *_ = msgspec.msgpack.decode(file.note)
        found = file.newest(key_of(salt, "ann", f"r{number}") for number in range(200))
    return [span for span, _ in holes], [number for number, entry in enumerate(found) if entry]


def test_a_new_node_gets_the_references_from_a_peer_that_keeps_growing(log, node, new_node):
    log.pay(60, node)
    node.trim()
    new = new_node("n2")
    log.pay(5, node, new)
    assert new.search()[0] == 0
    new.copy_from(node, lambda: log.pay(10 * (len(log.items) < 150), node, new))
    new.trim()
    new.restart()
    last = len(log.items)
    assert last > 100
    assert new.search() == (last, numbers(1, last))
    assert earlier_release_sees(new) == ([], numbers(1, last))


def test_two_indexes_merge_and_keep_only_the_holes_that_both_have(log, node, new_node):
    peer = new_node("n2")
    for nodes in ([node], [node, peer], [], [peer], [node, peer]):
        log.pay(10, *nodes)
    node.trim()
    peer.trim()
    assert peer.ask(WaiveHoles(50, (Span(20, 30),), 0), bool)
    node.copy_from(peer)
    node.restart()
    assert node.search() == (20, numbers(1, 20) + numbers(31, 50))
    assert node.search(waived_index=51)[0] == 50
    assert earlier_release_sees(node)[0] == [[0, 10], [20, 30]]


def test_a_backup_of_this_log_is_adopted_and_another_is_not(log, node, new_node):
    other = new_node("other", Log("other"))
    other.log.pay(40, other)
    other.search()
    log.pay(40, node)
    node.search()
    backup = shutil.copy(node.path, node.folder / "backup")
    log.pay(5, node)
    while node.store.retention.remove_before(log.now - 10_000):
        pass
    node.restart(without=REFERENCES_NAME)
    shutil.copy(other.path, node.folder / ADOPTED_REFERENCES_NAME)
    assert node.search()[0] == 0
    assert [one.event for one in node.sent if isinstance(one, Notice)] == ["an index of references is not adopted"]
    shutil.copy(backup, node.folder / ADOPTED_REFERENCES_NAME)
    assert node.search() == (45, numbers(1, 45))


def test_an_index_of_the_earlier_release_opens_whole_and_its_waiver_stays_in_force(log, with_gap):
    node = with_gap
    node.trim()
    node.close()
    with closing(Buckets(node.path)) as file:
        head = [file._head.bucket_count, file.size_bytes, msgspec.msgpack.encode(msgspec.msgpack.decode(file.note)[:4])]
        file._write(-1, msgspec.msgpack.encode(head))
        file._connection.execute("DELETE FROM buckets WHERE number < -1")
    with closing(Store(node.folder / "history", is_durable=False)) as node.store:
        log.pay(5)  # The index has not met this gap yet.
        log.pay(15, node)
    node.start()
    for _ in range(2):
        assert [node.search(waived_index=index)[0] for index in (34, 35)] == [30, 65]
        assert node.search(waived_index=70) == (85, numbers(1, 30) + numbers(36, 65) + numbers(71, 85))
        node.restart()


def test_the_file_agrees_with_a_dictionary_and_loses_only_old_entries():
    draw, newest = Random(1), {}
    keys = [draw.randbytes(12) for _ in range(500)]
    with closing(Buckets(None)) as buckets:
        for day in range(40):
            added = draw.sample(keys, 30)
            newest |= dict.fromkeys(added, day)
            for _ in buckets.adding([entry_of(key, day, b"\x01") for key in added], day - 10):
                pass
        found = {key: time_in(entry) for key, entry in zip(keys, buckets.newest(keys), strict=True) if entry}
    assert {key: day for key, day in newest.items() if day >= 29}.items() <= found.items() < newest.items()
