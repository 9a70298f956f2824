"""The index of references never says "not there" for a payment of the last 30 days, and never finds a false one."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from random import Random

import pytest

from raftbook.engine import AddAsset, Deposit, Entry, Exchange, Number, Run
from raftbook.records.history.extent import Span
from raftbook.records.history.lookups import FindReferences
from raftbook.records.history.references.buckets import Buckets, entry_of, time_in
from raftbook.records.history.references.index import IndexFailedError, ReferenceIndex
from raftbook.records.history.store import Store
from raftbook.vocabulary.references import terms_of_transfer
from raftbook.vocabulary.types import DAY_NS, NEWEST_LEVEL, TransferType
from tests.support.direct_history import take_in

START = 20_000 * DAY_NS
TERMS = terms_of_transfer(TransferType.DEPOSIT, "USD", Number(1, 0), None)


@pytest.fixture(autouse=True)
def small(monkeypatch, tiny_blocks):
    monkeypatch.setattr("raftbook.records.history.references.index.ENTRIES_PER_BATCH", 20)
    monkeypatch.setattr("raftbook.records.history.references.buckets.BUCKET_BYTES", 100)


class Venue:
    """The entry at each log index has one deposit, whose reference is `prefix` and that index."""

    def __init__(self, folder, name="history", prefix="r"):
        self.exchange, self.prefix, self.path = Exchange(feature_level=NEWEST_LEVEL), prefix, folder / "references"
        self.store, self.now = Store(folder / name, is_durable=False), START + len(name)
        self.index = ReferenceIndex(self.store, self.path, is_durable=False)

    def close(self):
        self.index.close()
        self.store.close()

    def pay(self, count, *, is_lost=False):
        for _ in range(count):
            at, self.now = self.exchange.log_index + 1, self.now + 1_000
            commands = AddAsset("USD", 0), Deposit("ann", "USD", Number(1, 0), f"{self.prefix}{at}")
            told = self.exchange.execute_entry(at, Entry(self.now, (Run("n1", 2 * at - 1, commands),)))
            if not is_lost:
                take_in(self.store, at, told)
        if is_lost:
            self.store.skip(self.exchange.log_index, [])

    def reopen(self):
        self.index.close()
        self.index = ReferenceIndex(self.store, self.path, is_durable=False)

    def search(self, *, waived_index=0):
        """Returns how far the search has reached, and the numbers of the references `r…` that it has found."""
        while self.index.step():
            pass
        last = self.exchange.log_index
        names = [("ann", f"r{number}") for number in range(1_000)]
        known = self.index.find(FindReferences([*names, ("bob", "r1")], last, waived_index, self.now, last))
        assert {one.value for one in known.found if one} <= {TERMS}
        return known.searched_index, [number for number, one in enumerate(known.found) if one]


@pytest.fixture
def venue(tmp_path):
    with closing(Venue(tmp_path)) as venue:
        yield venue


def test_each_payment_is_found_in_memory_in_the_file_and_after_a_restart(venue):
    for last in (10, 50, 55):
        venue.pay(last - venue.exchange.log_index)
        assert venue.search() == (last, [*range(1, last + 1)])
        assert venue.path.exists() == (last > 10)
        venue.reopen()
        assert venue.search() == (last, [*range(1, last + 1)])


def test_a_search_waits_while_the_history_is_behind(venue):
    venue.pay(5)
    venue.search()
    assert venue.index.find(FindReferences([("ann", "r6")], 6, 0, venue.now, 6)) is None


def test_a_search_ends_at_a_gap_until_it_is_waived_or_30_days_old(venue):
    venue.pay(30)
    venue.pay(5, is_lost=True)
    venue.pay(30)
    for _ in range(2):
        assert venue.search() == (30, [*range(1, 31), *range(36, 66)])
        venue.reopen()
    assert venue.search(waived_index=35)[0] == 65
    venue.now += 30 * DAY_NS
    assert venue.search()[0] == 65


def test_a_gap_that_is_found_later_ends_a_search_too_even_after_it_has_left_the_history(venue):
    venue.pay(60)
    venue.search()
    venue.store.add_gaps([Span(30, 35)])
    assert venue.search()[0] == 30
    while venue.store.remove_before(venue.now):
        pass
    assert venue.store.extent.gaps == ()
    venue.reopen()
    assert venue.search()[0] == 30


def test_retention_removes_no_reference(venue):
    venue.store.before_removal = lambda _, log_index: venue.index.secure(log_index)
    venue.pay(15)
    while venue.store.remove_before(venue.now):
        pass
    assert venue.store.extent.removed_up_to > 5
    venue.reopen()
    assert venue.search() == (15, [*range(1, 16)])


@pytest.mark.parametrize(
    "damage",
    [
        "DELETE FROM buckets WHERE number = 3",
        "UPDATE buckets SET content = substr(content, 1, 7) WHERE number = 3",
        "UPDATE buckets SET content = (SELECT content FROM buckets WHERE number = 2) WHERE number = 3",
    ],
)
def test_a_damaged_index_answers_nothing_and_is_built_anew(venue, damage):
    venue.pay(60)
    venue.search()
    venue.index.close()
    with closing(sqlite3.connect(venue.path)) as connection, connection:
        connection.execute(damage)
    venue.reopen()
    with pytest.raises(IndexFailedError, match="built anew"):
        venue.search()
    venue.reopen()
    assert venue.search() == (60, [*range(1, 61)])


@pytest.mark.parametrize("count", [10, 80], ids=["shorter", "longer"])
def test_the_payments_of_an_abandoned_log_are_not_found(tmp_path, count):
    with closing(Venue(tmp_path)) as abandoned:
        abandoned.pay(60)
        abandoned.search()
    with closing(Venue(tmp_path, "restored", prefix="other")) as restored:
        restored.pay(count)
        with pytest.raises(IndexFailedError, match="built anew"):
            restored.search()
        restored.reopen()
        assert restored.search() == (count, [])


def test_the_file_agrees_with_a_dictionary_and_loses_only_old_entries():
    draw, newest = Random(1), {}
    keys = [draw.randbytes(12) for _ in range(500)]
    with closing(Buckets(":memory:", is_durable=False)) as buckets:
        for day in range(40):
            added = draw.sample(keys, 30)
            newest |= dict.fromkeys(added, day)
            for _ in buckets.adding([entry_of(key, day, b"\x01") for key in added], day - 10):
                pass
        found = {key: time_in(entry) for key in keys if (entry := buckets.newest(key))}
    assert {key: day for key, day in newest.items() if day >= 29}.items() <= found.items() < newest.items()
