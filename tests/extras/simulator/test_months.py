"""Months pass in a simulated life."""

import pytest

from raftbook.extras.simulator.life import live
from raftbook.extras.simulator.mix import Feature, Focus


@pytest.mark.campaign
def test_nodes_archive_the_same_instruments_through_kills_and_snapshots():
    features = Feature.MONTHS, Feature.VENUE, Feature.ADJUSTMENTS, Feature.INSTANCE
    lives = (live(seed, focus=Focus(3, features, ("kill", "stop", "snapshot"))) for seed in range(1, 9))
    assert any(life.recoveries["an instrument is archived"] for life in lives)
