"""Each remedy switched off is found out."""

import inspect
import subprocess
import sys
from pathlib import Path

import pytest

import hatch_build
import raftbook.extras.simulator
from raftbook.extras.simulator.remedies import ACCIDENT, REMEDIES, Finding, as_markdown, find, without

pytestmark = pytest.mark.campaign

DESIGN = Path(raftbook.extras.simulator.__file__).with_name("DESIGN.md")
COMPILED = hatch_build.sources(Path(hatch_build.__file__).parent)
FIRST_TRIED = {
    "damage is no torn tail": 3,
    "data that no record confirms is written again": 4,
    "a failed sync ends the process": 4,
    "an empty disk does not vote": 6,
    "a leader proposes when it has applied what it found": 6,
    "a dot that such a leader repeats is executed once": 7,
    "a transfer counts once": 3,
    "what is not executed is sent again": 4,
    "origins alternate": 20,
    "the voters change one by one": 3,
    "a node gets its vote last": 8,
    "a list of voters outlives the log": 3,
    "each key has its own senders": 3,
    "no command waits for one that was given up": 3,
    "a node with an empty log passes no commands on": 6,
    "a recovered cluster has a new id": 28,
    "the commands are compared, not only their terms": 3,
    "a leader has to reach what is committed": 391,
    "the commit index outlives its process": 8,
    "a snapshot has to continue the state": 5,
    "an old copy has no vote": 6,
}
"""Seeds with which a search begins, to save time. They need not fail."""
SHORT = {
    *(remedy.name for remedy in REMEDIES if remedy.source == ACCIDENT),
    "only a conflict truncates",
    "a vote outlives its process",
    "records carry checksums",
    "every start has an origin of its own",
    "a client order id is one order",
    "a transfer counts once",
    "an acknowledgement wakes the leader",
    "the loop hears of a batch after its sync",
}
"""Their lives are short, and reach Raft, the log, the loop, the engine and money. The others are `long`."""


@pytest.mark.quick
def test_the_table_lists_every_remedy():
    assert as_markdown([Finding(remedy, 1, 1, "") for remedy in REMEDIES]) in DESIGN.read_text()
    assert {remedy.name for remedy in REMEDIES} >= SHORT | FIRST_TRIED.keys()


def case_of(remedy):
    """A name in a compiled module cannot be replaced."""
    modules = [inspect.getmodule(one.owner).__name__ for one in (remedy, remedy.besides) if one is not None]
    is_in_compiled = any(f"{module.replace('.', '/')}.py" in COMPILED for module in modules)
    marks = [pytest.mark.campaign if remedy.name in SHORT else pytest.mark.long]
    return pytest.param(remedy, id=remedy.name, marks=[*marks, pytest.mark.interpreted] if is_in_compiled else marks)


@pytest.mark.parametrize("remedy", [case_of(remedy) for remedy in REMEDIES])
def test_disabling_any_remedy_makes_some_simulation_fail(remedy):
    assert find(remedy, hint=FIRST_TRIED.get(remedy.name, 1)).seed is not None


def test_disabling_a_remedy_also_disables_its_fallback_and_both_are_restored_afterwards():
    for remedy in REMEDIES:
        switched_off = [one for one in (remedy, remedy.besides) if one is not None]
        present = [vars(one.owner)[one.attribute] for one in switched_off]
        with without(remedy):
            assert all(vars(one.owner)[one.attribute] is one.fault for one in switched_off)
        assert [vars(one.owner)[one.attribute] for one in switched_off] == present
    assert any(remedy.besides is not None for remedy in REMEDIES)


def test_the_simulate_command_fails_when_the_without_option_disables_an_engine_remedy():
    name = "a client order id is one order"
    command = [sys.executable, "-m", "cli", "simulate", "--seed", "1", "--without", name, "-o", "json"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert "broke a promise" in result.stderr
    assert f'--without "{name}" --story' in result.stderr
    assert result.returncode == 1


def test_the_result_says_so_if_no_seed_fails_with_a_remedy_disabled(monkeypatch):
    monkeypatch.setattr("raftbook.extras.simulator.remedies.REMEDY_STEPS", 10)
    remedy = REMEDIES[0]._replace(fault=vars(REMEDIES[0].owner)[REMEDIES[0].attribute])
    finding = find(remedy, max_seeds=1)
    assert (finding.seed, finding.tried) == (None, 1)
    assert "none of 1" in as_markdown([finding])
