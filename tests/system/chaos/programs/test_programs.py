"""A few ordinary programs against the real client; `make programs` plays more. And checks that must find a fault."""

import subprocess
import sys

import pytest

from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from tests.system.chaos.participants.program import Call
from tests.system.chaos.programs import checks
from tests.system.chaos.programs.plans import CASES, LARGE, READING, SENDING, draw_program
from tests.system.chaos.programs.play import State

pytestmark = pytest.mark.quick

SEEDS = (5, 18, 62, 84, 158)
LONG_DEADLINE_S = 2_400


def played(*options):
    command = [sys.executable, "-m", "tests.system.chaos.programs", *options, "--story"]
    ended = subprocess.run(command, cwd=PROJECT_FOLDER, capture_output=True, text=True, check=False)
    print(ended.stdout, ended.stderr)
    return ended


def test_the_seeds_cover_every_way_of_calling_the_client_and_every_disturbance():
    programs = [*map(draw_program, SEEDS)]
    steps = [step for program in programs for step in program.steps]
    assert {step.way for step in steps if step.cancels} >= {*SENDING, *READING}
    assert {step.way for step in steps} & {*LARGE}
    assert any(step.blocks_s for step in steps)
    assert any(step.way == "submit" and step.size >= 2_000 for step in steps)
    for setting in ("is_blocking", "uses_instance", "uses_uvloop", "is_limited", "is_patient", "forks"):
        assert {getattr(program, setting) for program in programs} == {False, True}, setting


@pytest.mark.campaign
def test_the_client_passes_all_checks_in_randomly_generated_programs():
    assert played("--seeds", ",".join(map(str, SEEDS))).returncode == 0


@pytest.mark.long
@pytest.mark.timeout(LONG_DEADLINE_S)
def test_the_current_client_passes_each_fixed_case_that_the_last_release_passes():
    ended = played("--cases")
    assert ended.returncode == 0
    table = {name: results for name, *results in map(str.split, ended.stdout.splitlines()[-len(CASES) :])}
    assert table["every-way"] == table["forked-workers"] == ["ok", "ok"]


def order(name):
    return {"op": "new", "account": "ann", "client_order_id": name}


def call_of(step, commands, reports):
    return Call("ann", step, 0.0, 1.0, commands, reports)


def report_of(name, order_id=1):
    return {"status": "accepted", "log_index": 5, "order": {**order(name), "order_id": order_id}}


def test_the_check_detects_a_report_for_the_wrong_order():
    assert not [*checks.foreign_reports([call_of("submit", [order("a")], [report_of("a")])])]
    assert [*checks.foreign_reports([call_of("submit", [order("a")], [report_of("b")])])]


def test_the_check_detects_reordered_orders_within_one_call():
    call = call_of("pipeline", [order("a"), order("b")], [report_of("a", 2), report_of("b", 1)])
    assert [*checks.foreign_reports([call])]


@pytest.mark.parametrize(("log_index", "is_found"), [(4, False), (6, True)])
def test_the_check_detects_an_order_of_a_canceled_call_that_runs_after_a_later_command(log_index, is_found):
    fence = call_of("fence", [{"op": "cancel_all", "account": "ann"}], [{"status": "accepted", "log_index": 5}])
    calls = [call_of("submit", [order("a")], [None]), fence]
    assert bool([*checks.passed_fences(calls, {("ann", "a"): log_index})]) == is_found


@pytest.mark.parametrize(
    ("state", "is_found"),
    [
        (State("ACME", 7, 123, None), False),
        (State("ACME", 7, 123, [[1, 2], []]), False),
        (State("ACME", 7, 123, [[2, 1], []]), True),
        (State("ACME", 7, 124, None), True),
        (State("ACME", 8, 123, None), True),
    ],
)
def test_the_check_detects_a_live_book_state_that_the_venue_never_had(state, is_found):
    assert bool([*checks.wrong_states([state], {("ACME", 7): (123, [[1, 2], []])})]) == is_found
