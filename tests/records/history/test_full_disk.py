"""The history on a full disk says what it can free, and frees it."""

import sqlite3
from contextlib import closing

import pytest

from raftbook.basics.file_names import HISTORY_NAME
from raftbook.records.history.proofs import Proof
from raftbook.records.history.store import Store
from raftbook.records.history.worker.messages import Answered, Ask, Confirmed, Fault, FileEnd, SpaceUsed
from tests.records.history.played import Played
from tests.records.history.process_ends import told_of
from tests.support.history.keeping import TRADES, KeptHistory
from tests.support.small_file_system import fill, small_file_system


def stored(folder, entries):
    played = Played(seed=5, entries=entries)
    with closing(Store(folder / HISTORY_NAME, is_durable=False)) as store:
        store.add(played.index, played.items(), proof=Proof("n1.1", 1, played.index))
    return played


@pytest.mark.wide
def test_a_file_that_cannot_shrink_in_place_reports_no_reclaimable_space(tmp_path):
    played = stored(tmp_path, 99)
    with closing(sqlite3.connect(tmp_path / HISTORY_NAME)) as connection:
        connection.executescript("PRAGMA auto_vacuum=0; VACUUM")
    with KeptHistory(tmp_path, played, room_bytes=1 << 60) as node:
        node.say(seconds=3)
        footprint = node.last(SpaceUsed).footprint
    assert footprint.fixed_bytes == footprint.disk_bytes


@pytest.mark.system
def test_entries_spooled_to_a_full_disk_do_not_block_pruning(tmp_path):
    with small_file_system(tmp_path, 16 << 20):
        played = stored(tmp_path, 2_999)
        limit = (tmp_path / HISTORY_NAME).stat().st_size * 3 // 4
        with KeptHistory(tmp_path, played, is_final=False, most_bytes=limit, room_bytes=32 << 20) as node:
            node.say(told_of(played, 0, played.index))
            fill(tmp_path)
            node.say(Confirmed(node.last(FileEnd)), seconds=5)
            assert (node.last(Fault).reason, node.extent.index, node.extent.gaps) == ("", played.index, ())
            assert (tmp_path / HISTORY_NAME).stat().st_size <= limit


@pytest.mark.wide
def test_a_query_during_log_replay_is_answered_even_on_a_full_disk(tmp_path):
    played = stored(tmp_path, 2_999)
    with KeptHistory(tmp_path, played, is_final=False, watermarks={}, room_bytes=1 << 60) as node:
        node.say(told_of(played, 0, 100), Ask(1, TRADES), seconds=5)
        assert node.last(Fault).reason == "", "a history in trouble reads no messages"
        node.say(told_of(played, 100, played.index), Confirmed(node.last(FileEnd)))
        assert (node.last(Answered).number, node.trade_count) == (1, len(played.trades))
