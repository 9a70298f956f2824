"""An adopted file gives only what it has whole, and only what belongs to this log."""

import os
import sqlite3
from contextlib import closing

import pytest

from raftbook.errors import StorageError
from raftbook.records.history.blocks import block_row, compress, decompress, placeholder
from raftbook.records.history.conversion import FIRST_NEW_BLOCK
from raftbook.records.history.lookups import Items
from raftbook.records.history.worker.adopted import with_adopted
from raftbook.records.history.worker.messages import Missing
from tests.records.history.counted import (
    ORIGIN,
    bad_block,
    block,
    change,
    filled,
    ranges,
    terms,
    time_of,
    trade,
    trades,
)

pytestmark = [pytest.mark.wide, pytest.mark.usefixtures("tiny_blocks")]

NOTHING = Items(41, 40, 0, compress([]))
TABLES = "blocks", "checksums", "proofs", "head", "extent", "fresh"


@pytest.fixture
def path(tmp_path):
    return tmp_path / "adopted.sqlite"


def page_of(path, after, offset=0, *, of_nodes=NOTHING, executed=30):
    return with_adopted(path, Missing(after, 40, offset, is_urgent=False), of_nodes, {ORIGIN: executed}, terms())


def adopted(path) -> str:
    """Returns all trades that the file gives."""
    after, items = 0, []
    while after < 40:
        page = page_of(path, after)
        found, is_next = decompress(page.items, page.item_count), page.complete_from <= after + 1
        assert found == (trades(after, page.through) if is_next else [])
        after, items = page.through if is_next else page.complete_from - 1, items + found
    return ranges(items)


def as_recovered(path, *lost_tables):
    """Moves the rows of these tables to where `.recover` puts those whose table it cannot name."""
    with closing(sqlite3.connect(path)) as file, file:
        file.execute("CREATE TABLE lost_and_found (rootpgno, pgno, nfield, id, c0, c1, c2, c3, c4, c5, c6)")
        for table in lost_tables:
            for row in file.execute(f"SELECT * FROM {table}").fetchall():
                key, first = (row[0], None) if table in ("blocks", "fresh") else (99, row[0])
                values = len(row), key, first, *row[1:], *[None] * (7 - len(row))
                file.execute("INSERT INTO lost_and_found VALUES (0, 0, ?, ?, ?, ?, ?, ?, ?, ?, ?)", values)
            file.execute(f"DROP TABLE {table}")


def put_block(path, place, items, last_index, time, first_order_id=None):
    with closing(sqlite3.connect(path)) as file, file:
        head = FIRST_NEW_BLOCK + place, last_index, time, last_index, first_order_id
        file.execute("REPLACE INTO blocks VALUES (?, ?, ?, ?, ?, ?, ?)", block_row(head, items or [placeholder(head)]))


def test_an_imported_history_file_is_read_only_when_no_node_can_supply_the_missing_range(path):
    assert page_of(path, 5) is NOTHING
    path.touch()
    for page in (Items(6, 9, 0, b""), Items(20, 19, 0, b"", b"remains")):
        assert page_of(path, 5, of_nodes=page) is page
    with pytest.raises(StorageError, match="is empty"):
        page_of(path, 5, of_nodes=Items(7, 6, 0, b""))


def test_an_imported_history_file_supplies_exactly_the_ranges_that_it_holds(path):
    filled(path, 30, gaps=[(16, 20)], removals=1).close()
    assert (adopted(path), bool(page_of(path, 0).remains), page_of(path, 8, 3).item_count) == ("9-16 21-30", True, 5)
    assert [page_of(path, 19), page_of(path, 30)] == [Items(21, 40, 0, NOTHING.items), NOTHING]
    assert page_of(path, 16, of_nodes=Items(19, 18, 0, b"")).complete_from == 19


def test_a_page_from_an_imported_history_file_may_be_empty_or_end_within_a_log_entry(path):
    with closing(filled(path, 0)) as store:
        store.add(5, [trade(1, number) for number in range(1, 21)])
    assert [(page.through, page.item_count) for page in (page_of(path, 0), page_of(path, 1))] == [(0, 8), (5, 0)]


@pytest.mark.parametrize("lost_tables", [None, (), TABLES], ids=["sound", "recovered", "without its schema"])
def test_a_history_import_stops_where_the_file_diverges_from_the_raft_log(path, lost_tables):
    filled(path, 30).close()
    if lost_tables is not None:
        as_recovered(path, *lost_tables)
    assert page_of(path, 19, executed=29).through == 20
    with pytest.raises(StorageError, match="a past that a restore has abandoned"):
        page_of(path, 20, executed=29)


@pytest.mark.parametrize("damage", ["UPDATE head SET last_index = 39", bad_block(1)])
def test_a_damaged_file_is_refused(path, damage):
    filled(path, 30).close()
    change(path, damage)
    with pytest.raises(StorageError, match=r"cannot be read .*; copy it again"):
        page_of(path, 0)


@pytest.mark.parametrize("lost_tables", [(), TABLES], ids=["", "without its schema"])
@pytest.mark.parametrize(
    ("past", "loss", "found"),
    [
        ({}, "", "2-27"),
        ({}, bad_block(9), "2-7 14-27"),
        ({}, f"DELETE FROM blocks {block(1)}", "6-27"),
        ({}, "DELETE FROM blocks", ""),
        ({}, "DELETE FROM fresh; DELETE FROM extent; UPDATE proofs SET sequence = 99", "2-27"),
        ({"gaps": [(12, 16)]}, "", "2-12 17-27"),
        ({"gaps": [(12, 16)]}, "UPDATE extent SET extent = x'00'", "17-27"),
        ({"removals": 1}, "", "10-27"),
    ],
)
def test_importing_a_salvaged_file_skips_log_entries_that_may_be_incomplete(path, lost_tables, past, loss, found):
    filled(path, 30, **past).close()
    change(path, loss)
    as_recovered(path, *lost_tables)
    assert adopted(path) == found


@pytest.mark.parametrize(("first_order_id", "found"), [(1, "1-27"), (2, "2-27")])
@pytest.mark.parametrize("loss", ["", "DELETE FROM extent"])
def test_the_first_entry_of_a_salvaged_file_is_imported_only_if_its_order_ids_start_at_1(
    path, first_order_id, found, loss
):
    filled(path, 30).close()
    put_block(path, 0, trades(0, 4), 4, time_of(4), first_order_id)
    change(path, loss)
    as_recovered(path)
    assert adopted(path) == found


@pytest.mark.parametrize(
    ("place", "items", "last_index", "time", "found"),
    [
        (2, trades(8, 12, price=11), 12, time_of(7), "2-7 14-27"),
        (2, trades(3, 7, price=11), 7, time_of(12), "2-7 14-27"),
        (7, trades(28, 30, price=11), 30, time_of(30), "2-27"),
        (0, [], 4, time_of(4), "5-27"),
    ],
    ids=["older", "earlier in the log", "after the fresh items", "lost"],
)
def test_a_deleted_block_resurrected_by_recovery_is_ignored(path, place, items, last_index, time, found):
    filled(path, 30).close()
    put_block(path, place, items, last_index, time)
    as_recovered(path)
    assert adopted(path) == found


def test_the_newer_of_two_blocks_with_the_same_number_is_used(path):
    filled(path, 30).close()
    as_recovered(path, "blocks")
    change(path, "CREATE TABLE blocks (number, a, b, c, d, e, f)")
    put_block(path, 2, trades(8, 12, price=11), 12, time_of(11))
    assert adopted(path) == "2-27"


def test_a_log_entry_spanning_several_blocks_is_read_whole_from_a_salvaged_file(path):
    with closing(filled(path, 4)) as store:
        store.add(6, [trade(5 + (number > 12), number) for number in range(5, 17)])
    as_recovered(path)
    assert (page_of(path, 4).through, page_of(path, 4).item_count) == (5, 8)


def test_a_salvaged_file_with_an_invalid_header_row_is_refused_until_the_row_is_corrected(path):
    filled(path, 30).close()
    as_recovered(path)
    change(path, "UPDATE head SET last_index = 31")
    with pytest.raises(StorageError, match=r"\(it does not say which entries the history had\)"):
        adopted(path)
    change(path, "UPDATE head SET last_index = 30")
    os.utime(path, (1, 1))
    assert adopted(path) == "2-27"
