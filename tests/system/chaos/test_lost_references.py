"""Real nodes keep their references through short retention, new machines, stale pages, a hung history and a restore.

The exchange keeps only 50 references here, and `max_bytes` removes the first payments from every history.
"""

import json
import os
import shutil
import signal
import sqlite3
from contextlib import closing
from itertools import batched, count
from random import Random

import pytest

from raftbook.basics.file_names import REFERENCES_PATH
from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import HistoryConfig, LimitsConfig
from raftbook.errors import RaftbookError
from tests.support.prepared_processes import DEADLINE_S, PreparedCluster
from tests.support.processes.commands import run
from tests.support.processes.payments import begin_with_a_tiny_table, children_of
from tests.support.waiting import until

pytestmark = pytest.mark.campaign


class PayingCluster:
    def __init__(self, cluster, client, draw):
        self.cluster, self.client, self.draw, self.probes = cluster, client, draw, count()
        self.paid = []

    async def pay_until_trimmed(self):
        """Pays until retention has removed all earlier payments from every history."""
        index = self.client.log_index
        for node_id in self.cluster.node_ids:
            while (await self.get(node_id, "/v1/history"))["kept_from"] <= index + 2:
                for _ in range(10):
                    # A list's legs fill the history faster than single payments do.
                    lists = [self._new_list() for _ in range(5)]
                    assert [one.get("detail") for one in await self.client.submit_many(lists)] == [None] * 5
                    self.paid += lists

    def _new_list(self):
        legs = [
            {"op": "deposit", "account": "ann", "asset": "USD", "amount": self.draw.randrange(1, 10**9)}
            for _ in range(100)
        ]
        return {"op": "transfer_list", "account": "ann", "reference": f"list-{next(self.probes)}", "legs": legs}

    async def get(self, node_id, path):
        return (await self.client.at(self.cluster.url(node_id)).get(path, {}, wait_s=5)).document

    async def check(self, *node_ids):
        """Each node takes a new payment, and knows old ones."""
        for node_id in node_ids or self.cluster.node_ids:
            node = self.client.at(self.cluster.url(node_id))

            async def pays(node=node):
                return (await node.deposit("probe", "USD", 1, reference=next(self.probes)))["status"] == "accepted"

            await until(pays, f"{node_id} to pay", deadline_s=DEADLINE_S, ignoring=(RaftbookError,))
            for lists in batched([*self.paid[:5], *self.draw.sample(self.paid, 5)], 5, strict=True):
                assert [one.get("duplicate") for one in await node.submit_many(lists)] == [True] * 5

    async def wait_until_missing(self, node_id, *, is_some):
        async def has_come():
            missing = (await self.get(node_id, "/v1/history"))["missing_references"]
            return missing is not None and bool(missing) == is_some

        await until(has_come, f"the references of {node_id}", deadline_s=DEADLINE_S, ignoring=(RaftbookError,))

    def kill_and_delete(self, node_ids, part):
        self.cluster.kill(*node_ids)
        for node_id in node_ids:
            self.cluster.wait_for_history_to_end(node_id)
            shutil.rmtree(self.cluster.data_folder(node_id) / part)

    async def waive(self):
        done = await run(self.cluster, "history", "waive-references", "--url", self.cluster.url("n1"))
        return json.loads(done.stdout)


def with_index(cluster, node_id):
    return closing(sqlite3.connect(cluster.data_folder(node_id) / REFERENCES_PATH, timeout=DEADLINE_S))


async def test_no_payment_counts_twice_unless_it_was_waived(tmp_path):
    draw, limits = Random(1), LimitsConfig(snapshot_entries=10, log_retain_entries=0)
    with PreparedCluster(tmp_path, limits=limits, history=HistoryConfig(max_bytes=1 << 20)) as cluster:
        begin_with_a_tiny_table(cluster, draw)
        await cluster.start_and_elect()
        async with RaftbookClient([*cluster.urls.values()]) as client:
            venue = PayingCluster(cluster, client, draw)
            await client.add_asset("USD", 0)
            with with_index(cluster, "n1") as index:
                older_rows = index.execute("SELECT * FROM buckets WHERE number >= 0").fetchall()
            await venue.pay_until_trimmed()

            with with_index(cluster, "n1") as index, index:
                index.executemany("REPLACE INTO buckets VALUES (?, ?)", older_rows)
            await venue.check("n1")
            await venue.wait_until_missing("n1", is_some=False)

            hung = children_of(cluster.process_id("n2"))
            for child in hung:
                os.kill(child, signal.SIGSTOP)
            try:
                await venue.check("n2")
                assert "each member must be asked" in (await venue.waive())["detail"]
            finally:
                for child in hung:
                    os.kill(child, signal.SIGCONT)
            assert "knows all payments" in (await venue.waive())["detail"]

            for node_id in cluster.node_ids:
                await cluster.wait_for_equal_state(deadline_s=DEADLINE_S)
                venue.kill_and_delete([node_id], "")
                cluster.start(node_id)
                await venue.check(node_id)
                await venue.wait_until_missing(node_id, is_some=False)

            await cluster.wait_for_equal_state(deadline_s=DEADLINE_S)
            made = await run(cluster, "backup", str(tmp_path / "backup"), node_id="n1")
            assert json.loads(made.stdout)["references"] == {"has_index": True, "missing": []}, made.stderr
        venue.kill_and_delete(cluster.node_ids, "")
        for node_id in cluster.node_ids:
            restored = await run(cluster, "restore", str(tmp_path / "backup"), "--same-cluster", node_id=node_id)
            assert restored.returncode == 0, restored.stderr
        await cluster.start_and_elect()
        async with RaftbookClient([*cluster.urls.values()]) as venue.client:
            await venue.check()

            venue.kill_and_delete(cluster.node_ids, "history")
            await cluster.start_and_elect()
            for node_id in cluster.node_ids:
                await venue.wait_until_missing(node_id, is_some=True)
            assert (await venue.waive())["status"] == "accepted"
            assert "duplicate" not in await venue.client.submit(venue.paid[0])
