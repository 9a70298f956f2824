"""Random lives of a cluster (raftbook.trials.simulation.life), each checked all along and to its end.

CI runs 30 seeds, and `make test-long` 300. `raftbook simulate` runs any number.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from raftbook.trials.simulation.accidents import live_with_accidents
from raftbook.trials.simulation.clients import FIRST_SEED_WITH_LIMITS, FIRST_SEED_WITH_LISTS
from raftbook.trials.simulation.fix_clients import FIRST_CROWDED_SEED, FIRST_SEED_WITH_FIX, IDLE_SESSIONS
from raftbook.trials.simulation.life import CONVERGENCE_S, live
from raftbook.vocabulary.types import NEWEST_LEVEL
from tests.support.effort import tries

pytestmark = pytest.mark.campaign

PROJECT_ROOT = Path(__file__).resolve().parents[3]
SEED_COUNT = tries(30)
BLOCK = 10
STEPS = 32


@pytest.mark.parametrize("first", range(1, SEED_COUNT + 1, BLOCK))
def test_whatever_happens_the_promise_holds(first):
    outcomes = [live(seed, steps=STEPS) for seed in range(first, min(first + BLOCK, SEED_COUNT + 1))]
    # A life without faults, or in which nothing is ordered, would prove nothing.
    assert sum(outcome.executed for outcome in outcomes) > 20 * len(outcomes)
    assert sum(outcome.answered for outcome in outcomes) > 20 * len(outcomes)
    assert sum(sum(outcome.faults.values()) for outcome in outcomes) > 20 * len(outcomes)
    events = sum((outcome.events for outcome in outcomes), Counter())
    for name in ("trade", "order_canceled: expired", "order_triggered", "auction_uncrossed", "transferred"):
        assert events[name] > 0, f"{name}: {events}"


def test_it_holds_for_fix_sessions_schedules_and_contracts_too():
    outcomes = [live(FIRST_SEED_WITH_FIX + number, steps=STEPS) for number in range(tries(4))]
    events = sum((outcome.events for outcome in outcomes), Counter())
    for name in ("session_changed", "order_canceled: disconnected", "step: phase", "position_settled"):
        assert events[name] > 0, f"{name}: {events}"


def test_fix_clients_lose_no_report_among_idle_sessions_sweeps_and_late_reads():
    outcomes = [live(FIRST_CROWDED_SEED + 2 * number, steps=STEPS) for number in range(1, 1 + tries(2))]
    events = sum((outcome.events for outcome in outcomes), Counter())
    assert min(events["session_changed"], events["trade"]) > IDLE_SESSIONS, events


def test_it_holds_for_limits_of_accounts_too():
    outcomes = [live(FIRST_SEED_WITH_LIMITS + 8 + 4 * number, steps=STEPS) for number in range(tries(2))]
    events = sum((outcome.events for outcome in outcomes), Counter())
    assert events["account_limits_changed"] > len(outcomes), events
    assert events["list_rejected: too_many_open_orders"] > 0, events


def test_it_holds_through_a_rolling_upgrade():
    events = live(FIRST_SEED_WITH_LIMITS + 27, steps=80).events
    for name in (f"level_raised: {NEWEST_LEVEL - 1}", f"level_raised: {NEWEST_LEVEL}", "account_limits_changed"):
        assert events[name] > 0, f"{name}: {events}"


def test_a_leader_with_little_room_takes_a_flood_in_rounds():
    assert live(3261, steps=50).convergence_s > CONVERGENCE_S


def test_it_holds_for_lists_and_trailing_stops_too():
    outcomes = [live(FIRST_SEED_WITH_LISTS + number, steps=STEPS) for number in range(tries(4))]
    events = sum((outcome.events for outcome in outcomes), Counter())
    for name in ("order_activated", "order_canceled: oco", "order_restated: trailing"):
        assert events[name] > 0, f"{name}: {events}"


@pytest.mark.parametrize("first", range(1, SEED_COUNT + 1, BLOCK))
def test_whatever_the_operator_does_nothing_is_lost_in_silence(first):
    outcomes = [live_with_accidents(seed) for seed in range(first, min(first + BLOCK, SEED_COUNT + 1))]
    assert sum(outcome.answered for outcome in outcomes) > 20 * len(outcomes)
    halts = sum((outcome.halts for outcome in outcomes), Counter())
    assert halts["wrong_cluster"] > 0, "no two clusters have met"


@pytest.mark.quick
def test_one_seed_is_one_story():
    assert live_with_accidents(7) == live_with_accidents(7)
    life = live(7, steps=STEPS)
    assert life == live(7, steps=STEPS)
    assert life.trace_digest != live(8, steps=STEPS).trace_digest


def test_one_seed_is_one_story_under_every_hash_seed():
    program = f"from raftbook.trials.simulation.life import live; print(live(4, steps={STEPS}).trace_digest)"
    digests = {
        subprocess.run(
            [sys.executable, "-c", program],
            cwd=PROJECT_ROOT,
            env={**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONPATH": str(PROJECT_ROOT)},
            capture_output=True,
            text=True,
            check=True,
            timeout=120,
        ).stdout
        for hash_seed in ("0", "1", "4242")
    }
    assert len(digests) == 1
    assert digests != {""}


def test_a_disk_that_was_full_to_the_last_moment_is_no_broken_promise():
    """Its only node refuses the first order after that, and takes the next."""
    assert live(150, steps=80).faults["disk full"] > 0
