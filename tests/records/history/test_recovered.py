"""A file from SQLite's `.recover` fills gaps. A part that it calls complete has exactly the items of the log."""

import sqlite3
from contextlib import closing

import pytest

from raftbook.errors import StorageError
from raftbook.records.history.blocks import compress, decompress, row_of_block
from raftbook.records.history.conversion import FIRST_NEW_BLOCK
from raftbook.records.history.items import log_index_of
from raftbook.records.history.lookups import Items
from raftbook.records.history.proofs import Proof, write_proofs
from raftbook.records.history.store import Store
from raftbook.records.history.worker.adopted import ADOPTED_NAME, with_adopted
from raftbook.records.history.worker.messages import Missing
from tests.records.history.played import Played
from tests.support.sqlite_shell import recover_as_documented, require_sqlite

PAGE_BYTES = 1_024
WATERMARKS = {"n1-a": 7}


@pytest.fixture(autouse=True)
def small(monkeypatch):
    for name, value in {
        "block_table.ITEMS_PER_BLOCK": 12,
        "sqlite_file._PAGE_BYTES": PAGE_BYTES,
        "search.copies.PAGE_ITEMS": 50,
    }.items():
        monkeypatch.setattr(f"raftbook.records.history.{name}", value)


@pytest.fixture(scope="module")
def played():
    return Played(1, 120)


def written(folder, played, change=lambda _: None):
    """Returns the file of a history with a proof, under the name that a node gives a damaged one."""
    path = folder / "damaged-1-unknown.sqlite"
    with closing(Store(path, is_durable=False)) as store:
        store.add(played.index, played.items())
        change(store)
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        write_proofs(connection, [Proof("n1-a", 7, played.index)])
    return path


def zero(path, page):
    with path.open("r+b") as file:
        file.seek((page - 1) * PAGE_BYTES)
        file.write(bytes(PAGE_BYTES))


def root_of(path, table):
    with closing(sqlite3.connect(path)) as connection:
        return connection.execute("SELECT rootpage FROM sqlite_master WHERE name = ?", (table,)).fetchone()[0]


def adopted_entries(folder, played, watermarks=WATERMARKS) -> set[int]:
    """Fills one large gap as a node does. Checks each entry that the file calls complete, and returns them."""
    entries, after, begun = set(), 0, []
    nothing = Items(played.index + 1, played.index, 0, compress([]))
    while after < played.index:
        missing = Missing(after, played.index, len(begun), is_urgent=False)
        page = with_adopted(folder / ADOPTED_NAME, missing, nothing, watermarks, played.terms)
        if page.complete_from > after + 1:
            after, begun = page.complete_from - 1, []
            continue
        items = begun + decompress(page.items, page.item_count)
        whole = [item for item in items if log_index_of(item) <= page.through]
        assert whole == [item for item in played.items() if after < log_index_of(item) <= page.through]
        entries.update(range(after + 1, page.through + 1))
        after, begun = page.through, items[len(whole) :]
    return entries


@pytest.mark.parametrize(
    "loss",
    [
        f"DELETE FROM blocks WHERE number = {FIRST_NEW_BLOCK}",
        f"DELETE FROM blocks WHERE number = {FIRST_NEW_BLOCK + 9}",
        "DELETE FROM blocks WHERE number = (SELECT max(number) FROM blocks)",
        f"UPDATE blocks SET last_index = last_index + 1 WHERE number = {FIRST_NEW_BLOCK + 9}",
        f"UPDATE blocks SET items = CAST(x'00' || items AS BLOB) WHERE number = {FIRST_NEW_BLOCK + 9}",
        "DELETE FROM fresh",
        "DELETE FROM extent",
    ],
)
def test_an_import_with_one_damaged_row_keeps_the_other_entries(tmp_path, played, loss):
    path = written(tmp_path, played).rename(tmp_path / ADOPTED_NAME)
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript(f"{loss}; CREATE TABLE lost_and_found (root, page, width, key, c0)")
    assert 0.8 * played.index < len(adopted_entries(tmp_path, played)) < played.index


def test_a_backup_of_an_intact_history_file_is_imported_completely(tmp_path, played):
    path = written(tmp_path, played).rename(tmp_path / ADOPTED_NAME)
    with closing(sqlite3.connect(path)) as connection:
        connection.execute("PRAGMA journal_mode=DELETE")  # As in a backup.
    assert len(adopted_entries(tmp_path, played)) == played.index


def test_a_history_file_copied_with_sqlite_vacuum_is_imported_completely(tmp_path, played):
    with closing(sqlite3.connect(written(tmp_path, played))) as connection:
        connection.execute("VACUUM INTO ?", (str(tmp_path / ADOPTED_NAME),))
    assert len(adopted_entries(tmp_path, played)) == played.index


def test_a_vacuumed_file_with_a_missing_block_is_partly_imported(tmp_path, played):
    with closing(sqlite3.connect(written(tmp_path, played).rename(tmp_path / ADOPTED_NAME))) as connection:
        connection.executescript(f"DELETE FROM blocks WHERE number = {FIRST_NEW_BLOCK + 9}; VACUUM")
    assert 0.8 * played.index < len(adopted_entries(tmp_path, played)) < played.index


def test_a_file_that_lacks_its_last_block_is_refused(tmp_path, played):
    with closing(sqlite3.connect(written(tmp_path, played).rename(tmp_path / ADOPTED_NAME))) as connection:
        connection.executescript("DELETE FROM blocks WHERE number = (SELECT max(number) FROM blocks)")
    with pytest.raises(StorageError, match="from different moments"):
        adopted_entries(tmp_path, played)


def test_a_history_import_stops_where_the_restored_log_diverges_from_the_file(tmp_path, played):
    path = written(tmp_path, played).rename(tmp_path / ADOPTED_NAME)
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        write_proofs(connection, [Proof("n1-b", 3, 50)])
    nothing = Items(played.index + 1, played.index, 0, compress([]))
    page = with_adopted(path, Missing(48, played.index, 0, is_urgent=False), nothing, {"n1-b": 3}, played.terms)
    assert (page.through, decompress(page.items, page.item_count)) == (50, played.items(50, after=48))


@pytest.mark.system
@pytest.mark.parametrize("table", [None, "blocks"])
def test_sqlite_recovery_restores_all_but_the_last_block_if_the_schema_or_a_root_page_is_lost(tmp_path, played, table):
    require_sqlite()
    path = written(tmp_path, played)
    zero(path, root_of(path, table) if table else 1)
    recover_as_documented(tmp_path)
    assert adopted_entries(tmp_path, played) >= set(range(1, log_index_of(played.items()[-24])))
    with pytest.raises(StorageError, match="another cluster"):
        adopted_entries(tmp_path, played, watermarks={"n1-b": 9})


def with_removal(store):
    store.retention.remove_oldest()


def with_gap(store):
    with closing(store.open_reader()) as reader:
        row = row_of_block(reader.connection, FIRST_NEW_BLOCK + 9)
    store.lose_block(row, store.span_of(row))


def with_abandoned_past(store):
    other, played = Played(2, 240), Played(1, 120)
    store.cut(40)
    store.add_page(other.index, [item for item in other.items() if log_index_of(item) > 40], may_have_gaps=True)
    store.cut(40)
    store.add_page(played.index, [item for item in played.items() if log_index_of(item) > 40], may_have_gaps=True)


@pytest.mark.parametrize("step", [pytest.param(13, marks=pytest.mark.system), pytest.param(1, marks=pytest.mark.long)])
@pytest.mark.parametrize("change", [with_gap, with_abandoned_past, with_removal])
def test_a_zeroed_page_never_makes_incorrect_data_count_as_complete(tmp_path, played, change, step, monkeypatch):
    require_sqlite()
    monkeypatch.setattr("raftbook.records.history.retention.BLOCKS_REMOVED_AT_ONCE", 8)
    path = written(tmp_path, played, change)
    sound, counts = path.read_bytes(), []
    for page in range(1, len(sound) // PAGE_BYTES + 1, step):
        path.write_bytes(sound)
        zero(path, page)
        recover_as_documented(tmp_path)
        try:
            counts.append(len(adopted_entries(tmp_path, played)))
        except StorageError as error:
            assert "which entries" in str(error)  # noqa: PT017 (only some pages lead to it)
    assert len(counts) >= 3
    assert sum(counts) / len(counts) > played.index / 3
