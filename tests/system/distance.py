"""Measures three real nodes that are far apart. `make figures` uses it for docs/operating/distance.md.

A proxy delays each connection between two nodes. The client is next to the node that it uses. Nodes take their
settings from variables such as RAFTBOOK_RAFT_ELECTION_TIMEOUT_MIN_S, if these are set.
"""

import argparse
import asyncio
import os
import random
import selectors
import tempfile
import time
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

from raftbook.client import RaftbookClient
from raftbook.extras.bench.kit.measurement import milliseconds
from raftbook.extras.local_cluster.local_cluster import run_until_ended
from raftbook.extras.local_cluster.tcp_proxy import TcpProxy
from tests.system.system_cluster import DEADLINE_S, SystemCluster

ROUND_TRIPS_MS = (1, 40, 150)
ORDERS_PER_S = 20
RETRANSMISSION_S = 0.2
"""Linux sends a lost segment again after a round trip and at least this time, unless later ones show the loss."""
ORDER = {"op": "new", "symbol": "ACME", "account": "alice", "side": "buy", "price": "1", "quantity": "1"}


class Distance(NamedTuple):
    """Each way takes half of `round_trip_s`, and up to the share `jitter` of that more or less."""

    round_trip_s: float
    jitter: float = 0.0
    loss: float = 0.0

    def __str__(self) -> str:
        faults = [f", {share:.0%} {name}" for name, share in (("jitter", self.jitter), ("loss", self.loss)) if share]
        return f"{1000 * self.round_trip_s:g} ms{''.join(faults)}".replace("%", " %")


class FarLink(TcpProxy):
    """A proxy cannot lose packets. It holds the bytes back as long as TCP would need to send them again."""

    def __init__(self, network: Distance, chance: random.Random, **ports: int) -> None:
        super().__init__(**ports)
        self._network, self._chance = network, chance

    @staticmethod
    def new_loop() -> asyncio.AbstractEventLoop:
        return asyncio.SelectorEventLoop(selectors.SelectSelector())  # The usual one waits whole milliseconds.

    def next_delay_s(self) -> float:
        round_trip_s, jitter, loss = self._network
        lost_s = round_trip_s + RETRANSMISSION_S if self._chance.random() < loss else 0.0
        return round_trip_s / 2 * (1 + self._chance.uniform(-jitter, jitter)) + lost_s


class Figures(NamedTuple):
    at_leader_s: list[float]
    at_follower_s: list[float]
    elections: int
    failovers_s: list[float]

    def summary(self) -> dict[str, float]:
        return {
            "at_leader_ms": milliseconds(median(self.at_leader_s)),
            "at_follower_ms": milliseconds(median(self.at_follower_s)),
            "slowest_ms": milliseconds(max(self.at_leader_s + self.at_follower_s)),
            "elections": self.elections,
            "failover_ms": milliseconds(median(self.failovers_s)),
        }


async def latencies_s(url: str, seconds: float) -> list[float]:
    """Orders are sent on schedule, so that a slow answer does not delay the next one."""
    async with RaftbookClient(url) as client, client.session() as session:

        async def timed(number: int) -> float:
            await asyncio.sleep(number / ORDERS_PER_S)
            began = time.perf_counter()
            report = await session.submit(ORDER)
            assert report["status"] == "accepted", report
            return time.perf_counter() - began

        await timed(0)
        return await asyncio.gather(*map(timed, range(round(seconds * ORDERS_PER_S))))


async def failover_s(cluster: SystemCluster) -> float:
    """The leader falls silent, and a follower gets an order at once. Returns how long its answer takes."""
    await cluster.wait_for_rest()
    leader = await cluster.wait_for_leader(deadline_s=DEADLINE_S)
    async with RaftbookClient() as clients:
        client = clients.at(cluster.url(cluster.others(leader)[0]))
        await client.submit(ORDER)
        cluster.cut(leader)
        began = time.perf_counter()
        report = await client.submit({**ORDER, "valid_for_s": DEADLINE_S}, wait_s=DEADLINE_S)
        took_s = time.perf_counter() - began
    assert report["status"] == "accepted", report
    cluster.heal()
    await cluster.wait_for_role(leader, "follower")
    await cluster.wait_for_connections()
    return took_s


async def term_of(cluster: SystemCluster) -> int:
    async with cluster.http_client() as client:
        return max(status["term"] for status in (await cluster.statuses(client)).values() if status)


async def measure(folder: Path, network: Distance, *, seconds: float, failovers: int) -> Figures:
    settings = {name: value for name, value in os.environ.items() if name.startswith("RAFTBOOK_RAFT_")}
    with SystemCluster(folder, proxied=True, new_proxy=partial(FarLink, network, random.Random(1))) as cluster:
        for environment in cluster.node_environments.values():
            environment.update(settings)
        leader = await cluster.start_and_elect()
        await cluster.wait_for_rest()
        term = await term_of(cluster)
        at_leader_s = await latencies_s(cluster.url(leader), seconds)
        at_follower_s = await latencies_s(cluster.url(cluster.others(leader)[0]), seconds)
        elections = await term_of(cluster) - term
        failovers_s = [await failover_s(cluster) for _ in range(failovers)]
        await cluster.wait_for_rest()  # All nodes have the same digest.
    return Figures(at_leader_s, at_follower_s, elections, failovers_s)


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("expected 1 or more")
    return int(text)


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--round-trip-ms", type=positive, nargs="+", default=ROUND_TRIPS_MS)
    parser.add_argument("--seconds", type=positive, default=5, help="of orders at the leader, and at a follower")
    parser.add_argument("--failovers", type=positive, default=5)
    options = parser.parse_args()
    for round_trip_ms in options.round_trip_ms:
        for jitter, loss in ((0.0, 0.0), (0.25, 0.0), (0.25, 0.01)):
            network = Distance(round_trip_ms / 1000, jitter, loss)
            with tempfile.TemporaryDirectory(prefix="raftbook-distance-", ignore_cleanup_errors=True) as folder:
                figures = await measure(Path(folder), network, seconds=options.seconds, failovers=options.failovers)
            print(
                f"{network}:", ", ".join(f"{name} {value:g}" for name, value in figures.summary().items()), flush=True
            )


if __name__ == "__main__":
    run_until_ended(main())
