"""`make distance` works, and its links are as slow as it says."""

import pytest

from tests.system.distance import Distance, measure

pytestmark = pytest.mark.system


async def test_measured_order_latency_includes_the_simulated_network_delay(tmp_path):
    network = Distance(round_trip_s=0.04, jitter=0.25, loss=0.01)

    figures = await measure(tmp_path, network, seconds=0.25, failovers=1)

    assert min(figures.at_leader_s + figures.at_follower_s + figures.failovers_s) >= 0.03
    assert figures.summary()["at_follower_ms"] >= 60
    assert str(network) == "40 ms, 25 % jitter, 1 % loss"
