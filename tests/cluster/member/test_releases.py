"""Which nodes keep the feature level from being raised."""

from __future__ import annotations

import pytest

from raftbook.cluster.member.releases import BEFORE_LEVELS, why_not
from raftbook.cluster.replication.network.messages import Release

NEW = Release("0.3.0", 3)


@pytest.mark.parametrize(
    ("releases", "expected"),
    [
        ({"n1": NEW, "n2": NEW, "n3": NEW}, None),
        ({"n1": NEW, "n2": NEW, "n3": NEW, "removed": BEFORE_LEVELS}, None),
        ({"n1": NEW, "n2": Release("0.2.0", 2), "n3": NEW}, "n2 runs 0.2.0, which does not know feature level 3;"),
        ({"n1": NEW, "n2": BEFORE_LEVELS}, "n2 runs a release without feature levels, which does not know"),
        ({"n1": NEW}, "n2, n3 may not know feature level 3, since this node has not heard from there; start"),
    ],
)
def test_a_blocked_feature_level_upgrade_names_the_nodes_and_the_remedy(releases, expected):
    reason = why_not(3, ("n1", "n2", "n3"), releases)
    assert reason is None if expected is None else reason.startswith(expected)
