"""The checks of senders pass a true account of a call, and notice each false one."""

from itertools import count

import pytest

from raftbook.client.sending.numbering import Numbering
from raftbook.client.sending.planner import CallSettings
from raftbook.client.sending.sender import Mode
from raftbook.extras.simulator.client_link import ClientLink
from raftbook.extras.simulator.client_shells import BatchShell
from raftbook.extras.simulator.sending_checks import Call, Traced, check_calls
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.replay import InvariantError
from raftbook.extras.simulator.world.settings import ClusterSettings, founders_of
from raftbook.vocabulary.commands import CancelAll


@pytest.fixture
def cluster():
    with SimulatedCluster(seed=1, settings=ClusterSettings(founders=founders_of(3))) as cluster:
        cluster.wait(lambda: all(node.service.takes_stamps for node in cluster.running))
        yield cluster


@pytest.fixture
def commands(cluster):
    """Two commands whose first answer was lost. A call before them has learned that the nodes take stamps."""
    link, numbering = ClientLink(cluster, "alice"), Numbering(count(1).__next__)
    for loses_reports in (False, True):
        link.loses_next_reports = loses_reports
        commands = [Traced(name, CancelAll("alice")) for name in ("first", "second")]
        BatchShell(link, numbering, CallSettings(Mode.CALL, 2, 6.0, 1.0, 1.0), lambda: None).add(commands)
        cluster.run_for(0.5)
    return commands


def test_a_retry_after_a_lost_answer_gets_the_original_report(cluster, commands):
    assert [(len(one.taken), one.report["status"]) for one in commands] == [(2, "accepted")] * 2
    check_calls(cluster.checks, [Call(Mode.CALL, commands)])


@pytest.mark.parametrize(("loses_report", "copies", "is_planned"), [(False, 1, False), (True, 2, True)])
def test_a_simulated_lone_command_gets_a_planner_only_after_a_lost_answer(cluster, loses_report, copies, is_planned):
    link, numbering = ClientLink(cluster, "alice"), Numbering(count(1).__next__)
    for loses_reports in (False, loses_report):  # The first call learns that the nodes take stamps.
        link.loses_next_reports, command = loses_reports, Traced("lone", CancelAll("alice"))
        shell = BatchShell(link, numbering, CallSettings(Mode.CALL, 1, 6.0, 1.0, 1.0), lambda: None)
        shell.add([command])
        cluster.run_for(0.5)
    assert command.report["status"] == "accepted"
    assert (len(command.taken), shell._call._planner is not None) == (copies, is_planned)
    check_calls(cluster.checks, [Call(Mode.CALL, [command])])


FALSE_ACCOUNTS = {
    "ran more than once": lambda both: both[0].taken.update(both[1].taken),
    "ran before an earlier command": lambda both: both.reverse(),
    "second ran without third": lambda both: both.insert(1, Traced("third", CancelAll("alice"))),
    "got the report of": lambda both: both[0].report.update(both[1].report),
    "an interface has refused it": lambda both: both[0].report.update(origin=None),
    "nothing was taken": lambda both: vars(both[0]).update(report=None, may_be_taken=False),
}


@pytest.mark.parametrize("words", FALSE_ACCOUNTS)
def test_a_falsified_record_of_a_call_is_detected(cluster, commands, words):
    FALSE_ACCOUNTS[words](commands)
    with pytest.raises(InvariantError, match=words):
        check_calls(cluster.checks, [Call(Mode.CALL, commands)])
