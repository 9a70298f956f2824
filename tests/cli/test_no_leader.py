"""`cluster status` says why a cluster has no leader, and promises no election that cannot be won."""

import pytest

from cli.common.diagnosis import advice


@pytest.mark.parametrize(
    ("roles", "commit_index", "words"),
    [
        (("follower", "follower", "learner"), 9, "an election is under way"),
        (("follower", "learner", None), 9, "start those that are unreachable"),
        (("follower", "learner", None), 4, "since it has missed the founding"),
        (("follower", "learner", "learner"), 9, "run `raftbook node recover` there"),
        (("learner", "learner", "learner"), 0, "a new cluster is founded within seconds"),
    ],
)
def test_the_advice_without_a_leader_depends_on_which_nodes_can_vote(roles, commit_index, words):
    nodes = [
        {"id": f"n{number}", "role": role, "reachable": role is not None, "commit_index": commit_index}
        for number, role in enumerate(roles, start=1)
    ]
    assert words in advice({"quorum": True, "leader": None, "nodes": nodes}, {})[0]
