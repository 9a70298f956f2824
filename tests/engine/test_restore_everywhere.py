"""A node that is restored after every entry computes the same digests as one that never stops.

A round trip cannot find a field that both the writer and the reader of snapshots omit. Later events show it.
"""

import inspect
from collections.abc import Sized

import pytest

from raftbook.state_machine import StateMachine
from raftbook.vocabulary.types import NEWEST_LEVEL
from tests.engine.determinism import log_names, logs, state_machine

NOT_STATE = (
    *("request.", "sessions.request.", "refusal", "journal.place", "writer.place"),
    *("catalog.ended_visits", "references.last_move", "refused_orders.last_number", "registry.in_books"),
    *("sessions.has_pools", "sessions.pools.", "sessions.share", "timetable.is_used"),
)
"""The prefixes of what a restore may reset: the scratch space of a command, caches, and counters of work."""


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
def test_a_snapshot_restore_after_each_entry_early_in_the_log_changes_no_later_digest(all_logs, kind):
    assert_restores_change_nothing(all_logs[f"level-{NEWEST_LEVEL}-{kind}"], 40)


@pytest.mark.long
@pytest.mark.parametrize("name", log_names())
def test_a_restore_after_every_entry_changes_no_later_digest(all_logs, name):
    assert_restores_change_nothing(all_logs[name])


def outline(holder, path="", depth=3):
    """Yields each number and the size of each collection among the attributes, without asking the snapshot's code."""
    for name in dir(holder):
        if name.startswith("_") or not inspect.isdatadescriptor(getattr(type(holder), name, None)):
            continue
        value = getattr(holder, name, None)
        if isinstance(value, int | Sized):
            yield path + name, value if isinstance(value, int) else len(value)
        elif depth > 1 and type(value).__module__.startswith("raftbook."):
            yield from outline(value, f"{path}{name}.", depth - 1)


@pytest.mark.wide
@pytest.mark.parametrize("kind", ["sessions", "venue", "limits", "adjustments", "stamps", "retries"])
def test_a_restored_exchange_has_the_same_numeric_fields_and_collection_sizes_as_the_original(all_logs, kind):
    """This finds an omitted field even if no later command of the log reads it."""
    log = all_logs[f"level-{NEWEST_LEVEL}-{kind}"]
    machine = state_machine(log.closed_orders_kept)
    for index, raw in enumerate(log.raw_entries, 1):
        machine.apply(index, raw)
    limits = machine.exchange.registry.limits
    limits.used_until = limits.in_use(machine.exchange.time)  # A time that has passed is no part of the state.
    before, after = (set(outline(one.exchange)) for one in (machine, StateMachine.from_snapshot(machine.to_snapshot())))
    assert {"adjustments.previous_trades", "catalog.wordings"} <= {name for name, _ in before}
    assert {name for name, _ in before ^ after if not name.startswith(NOT_STATE)} == set()
