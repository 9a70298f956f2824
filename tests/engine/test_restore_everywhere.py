"""A node that is restored after every entry computes the same digests as one that never stops.

A round trip cannot find a field that both the writer and the reader of snapshots omit. Later events show it.
"""

from __future__ import annotations

import pytest

from raftbook.state_machine import StateMachine
from raftbook.vocabulary.types import NEWEST_LEVEL
from tests.engine.determinism import log_names, logs, state_machine


@pytest.fixture(scope="module")
def all_logs():
    return {log.name: log for log in logs()}


def assert_restores_change_nothing(log, count=None):
    steady, restored = state_machine(log.closed_orders_kept), state_machine(log.closed_orders_kept)
    for index, raw in enumerate(log.raw_entries[:count], 1):
        restored = StateMachine.from_snapshot(restored.to_snapshot())
        results = [machine.apply(index, raw) for machine in (restored, steady)]
        assert (restored.chain_digest, results[0].tape) == (steady.chain_digest, results[1].tape), f"entry {index}"
    assert restored.to_snapshot() == steady.to_snapshot()


@pytest.mark.wide
@pytest.mark.parametrize("kind", ["sessions", "venue", "limits", "adjustments", "stamps"])
def test_a_restore_after_each_of_the_first_entries_changes_no_later_digest(all_logs, kind):
    assert_restores_change_nothing(all_logs[f"level-{NEWEST_LEVEL}-{kind}"], 40)


@pytest.mark.long
@pytest.mark.parametrize("name", log_names())
def test_a_restore_after_every_entry_changes_no_later_digest(all_logs, name):
    assert_restores_change_nothing(all_logs[name])
