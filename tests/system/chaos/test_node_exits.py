"""Which ends of a node are explained, and which are finds."""

import msgspec
import pytest

from tests.system.chaos.node_exits import Life, judge

pytestmark = pytest.mark.campaign

STARTED = '{"cluster": "system", "event": "node started", "level": "info"}\n'
TRACEBACK = 'Traceback (most recent call last):\n  File "x.py", line 1, in f\n    g()\n'


def halt(error):
    return STARTED + f'{{"error": {msgspec.json.encode(error).decode()}, "event": "node halts"}}\n'


SYNC_FAILED = halt("StorageError: cannot sync /data/log-1: Input/output error; that disk is failing")
DIVERGED = halt("StateDivergedError: n1 differs from the others at entry 7")
ASSERTION = halt("AssertionError: commit went back") + TRACEBACK + "AssertionError: commit went back\n"
REFUSED = "raftbook: cannot write /data/lock: No space left on device; free some space on that disk\n"
REMOVED = halt("NodeRemovedError: n4 was removed from the cluster at log index 7, so it stops")
NOT_JOINED = "raftbook: no node answers at http://127.0.0.1:8101\n"
CHILD_FAILED = STARTED + TRACEBACK + "OSError: [Errno 28] No space left on device\n"


def life(**known):
    return Life(1, 0, **known)


@pytest.mark.parametrize(
    ("known", "exit_code", "log", "reason"),
    [
        ({"was_killed": True}, -9, STARTED, None),
        ({"was_told_to_stop": True}, 0, STARTED, None),
        ({"was_told_to_stop": True}, -15, "", None),
        ({"had_disk_fault": True}, 70, SYNC_FAILED, "halted (cannot sync)"),
        ({"had_disk_fault": True, "was_told_to_stop": True}, 70, SYNC_FAILED, "halted (cannot sync)"),
        ({"had_disk_fault": True}, 1, REFUSED, "refused to start (cannot write)"),
        ({"had_disk_fault": True, "was_killed": True}, -9, CHILD_FAILED, None),
        ({"was_removed": True}, 70, REMOVED, "was removed"),
        ({"is_joining": True}, 1, NOT_JOINED, "could not join yet"),
        ({"is_joining": True}, 3, NOT_JOINED, "could not join yet"),
    ],
)
def test_a_node_exit_with_a_known_cause_is_not_a_violation(known, exit_code, log, reason):
    verdict = judge(life(**known), exit_code, log)
    assert verdict.violation is None
    assert verdict.reason == reason
    assert verdict.has_left == (log == REMOVED)


@pytest.mark.parametrize(
    ("known", "exit_code", "log", "violation"),
    [
        ({}, -9, STARTED, "killed by somebody else"),
        ({}, 0, STARTED, "nobody had told it to"),
        ({}, -15, "", "SIGTERM ended it"),
        ({"was_told_to_stop": True}, -15, STARTED, "SIGTERM ended it"),
        ({}, 70, SYNC_FAILED, "without a fault that explains it: StorageError: cannot sync"),
        ({"had_disk_fault": True}, 70, STARTED, "did not say why"),
        ({"had_disk_fault": True}, 70, DIVERGED, "without a fault that explains it: StateDivergedError"),
        ({"had_disk_fault": True}, 70, ASSERTION, "AssertionError: commit went back"),
        ({}, 1, REFUSED, "refused to start without a fault"),
        ({"had_disk_fault": True}, 1, "", "did not say why"),
        ({"had_disk_fault": True}, 2, STARTED, "no exit code that a node has"),
        ({"had_disk_fault": True}, -6, STARTED, "no exit code that a node has"),
        ({}, 70, REMOVED, "without a fault that explains it: NodeRemovedError"),
        ({}, 1, NOT_JOINED, "refused to start and did not say why"),
        ({"is_joining": True}, 1, "", "could not join and did not say why"),
        ({"is_joining": True}, 1, NOT_JOINED + TRACEBACK + "KeyError: 3\n", "nobody expected: KeyError"),
        ({"was_killed": True}, -9, CHILD_FAILED, "an exception nobody expected: OSError"),
        ({"had_disk_fault": True, "was_killed": True}, -9, TRACEBACK + "KeyError: 3\n", "nobody expected: KeyError"),
    ],
)
def test_an_unexplained_node_exit_is_a_violation(known, exit_code, log, violation):
    verdict = judge(life(**known), exit_code, log)
    assert verdict.violation is not None
    assert violation in verdict.violation
    assert f"exit code {exit_code}" in verdict.violation
