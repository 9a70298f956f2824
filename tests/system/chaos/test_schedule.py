"""What a seed draws: the same each time and everywhere, varied from seed to seed, and never what would be unfair."""

import itertools
import subprocess
import sys

import pytest

from tests.system.chaos.capabilities import Capabilities
from tests.system.chaos.schedule import DRAWN_KINDS, LEADER, OF_ALL, OF_LINK, FaultKind, draw_schedule, lacking_for
from tests.system.raftbook_command import environment

pytestmark = pytest.mark.campaign

THREE = ["n1", "n2", "n3"]
FIVE = ["n1", "n2", "n3", "n4", "n5"]
DURATION_S = 8.0


@pytest.fixture(scope="module", params=[THREE, FIVE], ids=["3 nodes", "5 nodes"])
def schedules(request):
    return request.param, [draw_schedule(seed, request.param, DURATION_S) for seed in range(200)]


def test_a_seed_gives_the_same_schedule_regardless_of_pythonhashseed():
    program = f"from tests.system.chaos.schedule import *; print(draw_schedule(7, {THREE}, {DURATION_S}))"
    command = [sys.executable, "-c", program]
    texts = {
        subprocess.run(
            command, env={**environment(), "PYTHONHASHSEED": seed}, capture_output=True, text=True, check=True
        ).stdout.strip()
        for seed in ("0", "1")
    }
    assert texts == {str(draw_schedule(7, THREE, DURATION_S))}


def test_seeds_vary_in_their_fault_kinds_and_together_cover_all_kinds(schedules):
    _, drawn = schedules
    assert len({schedule.kinds for schedule in drawn}) > len(drawn) / 2
    assert {fault.kind for schedule in drawn for fault in schedule.faults} == set(DRAWN_KINDS)


def test_scheduled_faults_are_in_time_order_within_the_duration_and_of_the_chosen_kinds(schedules):
    _, drawn = schedules
    for schedule in drawn:
        times = [fault.at_s for fault in schedule.faults]
        assert times == sorted(times)
        assert all(0 < at_s < DURATION_S for at_s in times)
        assert {fault.kind for fault in schedule.faults} <= set(schedule.kinds)
        assert len(schedule.kinds) >= 3


def test_each_fault_has_the_right_number_of_targets_for_its_kind(schedules):
    node_ids, drawn = schedules
    for fault in itertools.chain.from_iterable(schedule.faults for schedule in drawn):
        if fault.kind is FaultKind.SPLIT:
            assert 1 <= len(set(fault.targets)) < len(node_ids) / 2, "a majority remains"
        elif fault.kind in OF_LINK:
            assert len(set(fault.targets)) == 2
        else:
            assert len(fault.targets) == (0 if fault.kind in OF_ALL else 1)
        assert set(fault.targets) <= {LEADER, *node_ids}


def test_the_witness_node_is_never_the_target_of_a_fault(schedules):
    _, drawn = schedules
    with_witness = [schedule for schedule in drawn if schedule.witness is not None]
    assert 0 < len(with_witness) < len(drawn)
    for schedule in with_witness:
        for fault in schedule.faults:
            assert schedule.witness not in fault.targets
            assert fault.kind not in OF_ALL


@pytest.mark.parametrize(
    ("lacking", "kinds"),
    [
        ("lacking_compiler", {"sync error", "write error", "slow sync", "clock jump", "wrong clock"}),
        (
            "lacking_packet_filter",
            {"lose packets", "drop packets", "lose clients' packets", "reset by packets", "unplug"},
        ),
        ("lacking_packet_delay", {"delay packets"}),
        ("lacking_mount", {"full disk"}),
    ],
)
def test_a_missing_capability_disables_its_fault_kinds_and_gives_the_reason(lacking, kinds):
    capabilities = Capabilities(None, None, None, None)
    assert [kind for kind in FaultKind if lacking_for(kind, capabilities)] == []
    assert capabilities.lacking == []
    capabilities = capabilities._replace(**{lacking: "it is not there"})
    assert {kind for kind in FaultKind if lacking_for(kind, capabilities) == "it is not there"} == kinds
    assert len(capabilities.lacking) == 1
    assert "it is not there" in capabilities.lacking[0]
