"""A cluster of an earlier release becomes one of this release while it trades: docs/operating/rolling-upgrade.md."""

from __future__ import annotations

import asyncio
import subprocess
from itertools import pairwise

import pytest

from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.trials.processes.local_cluster import PROJECT_FOLDER
from raftbook.vocabulary.types import NEWEST_LEVEL
from tests.support.documented_commands import reader, steps_of
from tests.support.earlier_release import WITH_LEVEL_3, WITHOUT_LEVELS, install_earlier_release
from tests.system.clients import Clients, wait_for
from tests.system.pasts import assert_equal, pasts
from tests.system.stopped_nodes import check_against_logs
from tests.system.system_cluster import DEADLINE_S, SystemCluster

PAGE = PROJECT_FOLDER / "docs" / "operating" / "rolling-upgrade.md"
LIMITS = LimitsConfig(snapshot_entries=30)
"""A node starts from a snapshot, so its history lacks what a release without a history has applied."""
REFUSAL = "a newer release has converted this file"


class UpgradedCluster(SystemCluster):
    """Its nodes run the earlier release, until they are `upgraded`."""

    def __init__(self, folder, release, ports):
        super().__init__(folder, limits=LIMITS, ports=ports)
        self.release = release
        self.upgraded = set()

    def _spawn(self, arguments, environment, log_path):
        if arguments[-1] in self.upgraded:
            return super()._spawn(arguments, environment, log_path)
        with log_path.open("ab") as log:
            return subprocess.Popen(
                [self.release.python, "-m", "cli", *arguments],
                cwd=self.folder,
                env=self.release.variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    async def restart(self, node_id):
        """As the page says: stop, start, and wait until it is ready."""
        assert await self.terminate(node_id) == {node_id: 0}
        self.start(node_id)
        await self.wait_for_role(node_id, "follower", "leader")


async def verification_of_all(client):
    """On a busy machine, a node may answer too late to be compared."""
    async with asyncio.timeout(DEADLINE_S):
        while (verification := await client.verify()).missing or verification.unfinished_histories:
            assert not verification.odd, verification
    return verification


async def gets_its_history_from_the_others(cluster, node_id):
    """At least one of them runs the other release. A node that has gone back refuses its converted file first."""
    if node_id not in cluster.upgraded:
        await wait_for(lambda: REFUSAL in cluster.log_path(node_id).read_text(), "the refusal")
    cluster.kill(node_id)
    cluster.wipe_history(node_id)
    cluster.start(node_id)
    await cluster.wait_for_role(node_id, "follower", "leader")
    async with RaftbookClient(cluster.url(node_id)) as client:
        answer = await client.at(cluster.url(node_id)).get("/v1/fills", {"wait_s": "20", "limit": "1"}, wait_s=20)
    assert answer.headers["Raftbook-Complete-From"] == "0"


@pytest.mark.parametrize("commit", [WITHOUT_LEVELS, WITH_LEVEL_3], ids=lambda commit: commit[:7])
async def test_nodes_are_upgraded_one_by_one_one_goes_back_and_then_the_feature_level_is_raised(commit, tmp_path):
    release = await asyncio.to_thread(install_earlier_release, tmp_path / "release", commit)
    before, after = steps_of(PAGE)
    with reader(tmp_path / "reader") as reading, UpgradedCluster(tmp_path / "nodes", release, reading.ports) as cluster:
        leader = await cluster.start_and_elect()
        # The clients trade for long, and each of their orders is checked afterwards.
        async with Clients(cluster, commands_per_s=25, unknown_field="average_price") as clients:
            async with clients.trading():
                await clients.progress()
                await asyncio.to_thread(reading.follow, before)
                first, second = cluster.others(leader)
                for node_id in (first, second, first, first, leader):
                    cluster.upgraded ^= {node_id}  # The first one goes back, and is upgraded again.
                    await cluster.restart(node_id)
                    await clients.progress()
                    if commit == WITH_LEVEL_3 and len(cluster.upgraded) == 1:
                        await gets_its_history_from_the_others(cluster, node_id)
                    if cluster.upgraded == {first, second}:
                        verification = await verification_of_all(clients.at(second))
                        assert verification.agree, verification
                        states = {history.node_id: history.state for history in verification.histories}
                        older = "none" if commit == WITHOUT_LEVELS else "older_release"
                        assert states == {first: "ready", second: "ready", leader: older}
                await asyncio.to_thread(reading.follow, after)
                await clients.progress()
            attempts = [attempt for record in clients.records for attempt in record.attempts]
            answered = sorted(attempt.answered_at for attempt in attempts if attempt.outcome == "definite")
            gap_s = max(later - earlier for earlier, later in pairwise(answered))
            print(f"{len(clients.records)} commands, all answered; longest time between two answers: {gap_s:.2f} s")
            assert_equal(await pasts(cluster), is_complete=commit == WITH_LEVEL_3)
            (log, *_) = await check_against_logs(cluster, clients)
        assert log.state.exchange.feature_level == NEWEST_LEVEL
        assert list(log.state.exchange.nodes) == cluster.node_ids

        # Whoever goes back is kept out, and has lost nothing when the new release runs again.
        logged = len(cluster.log_path("n3").read_text())

        def is_refused():
            return "refus" in cluster.log_path("n3").read_text()[logged:]

        cluster.start(*cluster.node_ids[:2])
        await cluster.wait_for_leader_among("n1", "n2")
        cluster.upgraded.remove("n3")
        cluster.start("n3")
        # It stops since it cannot read its snapshot or its log, or it is refused.
        await wait_for(lambda: not cluster.is_running("n3") or is_refused(), "the end of n3, or a refusal")
        cluster.kill("n3")
        if commit == WITHOUT_LEVELS:
            # It is also kept out if it has no files that stop it.
            kept = cluster.data_folder("n3").rename(tmp_path / "kept")
            cluster.start("n3")
            refusal = "node n3 runs a release without feature levels"
            await wait_for(lambda: refusal in cluster.log_path("n1").read_text(), "a refusal")
            cluster.kill("n3")
            cluster.wipe("n3")
            kept.rename(cluster.data_folder("n3"))
        cluster.upgraded.add("n3")
        cluster.start("n3")
        await cluster.wait_for_rest()
