"""Random lives of a cluster (raftbook.extras.simulator.life), each checked all along and to its end."""

import os
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from cli.extras.simulate import DEFAULT_SEEDS
from raftbook.engine.fix_sessions.pools import ReportPools
from raftbook.extras.simulator.accidents import live_with_accidents
from raftbook.extras.simulator.campaign import run_campaign
from raftbook.extras.simulator.fix_clients import BURST
from raftbook.extras.simulator.life import DEFAULT_STEPS, live
from raftbook.extras.simulator.mix import NO_FOCUS, Feature, Focus, draw_mix
from raftbook.extras.simulator.reach import never_seen, refused_shares
from tests.support.effort import tries

pytestmark = pytest.mark.campaign

FIRST = pytest.mark.xdist_group("lives")
"""Groups run before single tests. Otherwise the longest test would run last, while the other core is idle."""

PROJECT_ROOT = Path(__file__).resolve().parents[3]
SEED_COUNT = tries(30)
BLOCK = 10
STEPS = 32

OUT_OF_REACH = {
    "commands": {"session_control"},
    "reasons": {
        *("malformed", "credit_in_use", "node_exists", "unknown_session", "wrong_number", "reports_at_risk"),
        *(f"too_many_{what}" for what in ("keys", "nodes", "voters", "transfers", "matches", "sessions")),
        *("too_many_adjustments", "too_late_to_correct"),  # They need 500,000 adjustments, or 30 days.
    },
    "events": {"session_forgotten"},
    "recoveries": set(),
}
"""What the default run does not see. If something new is missing, teach the workload; do not add it here."""


@FIRST
@pytest.mark.timeout(1_800)  # It computes for minutes, so the usual limit fails it on a busy machine.
def test_the_default_simulation_violates_no_guarantee_and_covers_all_expected_cases():
    summary = run_campaign(range(1, 1 + DEFAULT_SEEDS), steps=DEFAULT_STEPS, focus=NO_FOCUS, processes=1)
    assert summary.violations == []
    assert summary.features.keys() == set(Feature)
    assert {kind: set(names) - OUT_OF_REACH[kind] for kind, names in never_seen(summary).items()} == {
        kind: set() for kind in OUT_OF_REACH
    }
    assert {reason: share for reason, share in refused_shares(summary).items() if share > 1 / 20} == {}
    assert min(summary.executed, summary.answered, summary.faults.total()) > 50 * summary.lives


@pytest.mark.quick
@pytest.mark.parametrize("first", [1, 10**9])
def test_seeds_cover_each_feature_with_and_without_every_other_feature(first):
    mixes = [draw_mix(seed).features for seed in range(first, first + 60)]
    for one in Feature:
        for other in set(Feature) - {one} - ({Feature.FIX} if one is Feature.CROWDED_FIX else set()):
            assert {other in features for features in mixes if one in features} == {True, False}, (one, other)


@pytest.mark.quick
def test_fix_sessions_keep_more_reports_than_a_lost_socket_holds():
    """With the ledger's tiny tables, this seed lost 11 unread reports of a session that keeps 10 (rule 41)."""
    mix = draw_mix(794558870, Focus(features=(Feature.FIX, Feature.CROWDED_FIX, Feature.LEDGER)))
    assert ReportPools(mix.settings.closed_orders_kept).spare_of_one > 4 * BURST


@FIRST
@pytest.mark.parametrize("first", range(1, SEED_COUNT + 1, BLOCK))
def test_operator_mistakes_never_cause_silent_data_loss(first):
    outcomes = [live_with_accidents(seed) for seed in range(first, min(first + BLOCK, SEED_COUNT + 1))]
    assert sum(outcome.answered for outcome in outcomes) > 20 * len(outcomes)
    halts = sum((outcome.halts for outcome in outcomes), Counter())
    assert halts["wrong_cluster"] > 0, "no two clusters have met"


def test_the_same_seed_gives_the_same_simulation():
    assert live_with_accidents(7) == live_with_accidents(7)
    life = live(7, steps=STEPS)
    assert life == live(7, steps=STEPS)
    assert life.trace_digest != live(8, steps=STEPS).trace_digest


def test_a_simulation_does_not_depend_on_the_python_hash_seed():
    program = f"from raftbook.extras.simulator.life import live; print(live(4, steps={STEPS}).trace_digest)"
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
