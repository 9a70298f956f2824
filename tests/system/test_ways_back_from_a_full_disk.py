"""An operator follows docs/operating/disk-full.md and the alerts, on disks that have no byte left."""

import asyncio
import os
import random
import re
import shutil
import sqlite3
from contextlib import ExitStack, closing

import pytest
from msgspec.structs import replace

from raftbook.cluster.config.cluster import HistoryConfig, LimitsConfig
from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER, LocalCluster
from tests.support.small_file_system import fill, free_bytes, small_file_system
from tests.support.waiting import until
from tests.system.clients import new_order
from tests.system.raftbook_command import raftbook
from tests.system.system_cluster import DEADLINE_S

pytestmark = pytest.mark.long

RESERVE_BYTES = 4 << 20
MANY_TRADES = 50_000
"""Their history is larger than what a full node needs."""
THREE_DAYS_AGO = "import time; now = time.time_ns; time.time_ns = lambda: now() - 3 * 86_400 * 10**9"
on_one_and_three = pytest.mark.parametrize("venue", [1, 3], indirect=True)


class FillingCluster(LocalCluster):
    trade_count = 0

    async def call(self, node_id, path, body=None):
        async with self.http_client(timeout=DEADLINE_S) as client:
            return await client.request("POST" if body else "GET", self.url(node_id) + path, json=body)

    async def trade(self, node_id, count):
        """Returns whether the node took the orders. Their ids are random, so the history cannot compress them."""
        ids = random.Random(self.trade_count)
        sides = [("bob", "sell"), ("ann", "buy")] * count
        orders = [new_order(account, ids.randbytes(32).hex(), side, "100", valid_for_s=50) for account, side in sides]
        answer = await self.call(node_id, "/v1/commands?wait_s=30", orders)
        if answer.is_success:
            assert {report["status"] for report in answer.json()} == {"accepted"}
            self.trade_count += count
        return answer.is_success

    async def open(self, trade_count):
        """Starts the nodes, and returns when all histories have at least so many trades."""
        self.start()
        await self.trades_everywhere()
        while self.trade_count < trade_count:
            await self.trade("n1", 500)
        await self.wait_for_equal_state(deadline_s=DEADLINE_S)
        for node_id in self.node_ids:
            assert (await self.call(node_id, "/v1/fills?account=ann&limit=1&wait_s=30")).is_success

    async def trades_everywhere(self):
        for node_id in self.node_ids:
            await self.wait_for_ready(node_id, deadline_s=DEADLINE_S)
            await until(lambda one=node_id: self.trade(one, 1), f"a trade at {node_id}", deadline_s=DEADLINE_S)

    async def first_trade(self, node_id):
        await self.wait_for_equal_state(deadline_s=DEADLINE_S)
        return await self.first_trade_now(node_id)

    async def first_trade_now(self, node_id):
        """Returns the id of the oldest trade in the node's history, and checks that it has all later ones."""
        ids, cursor = [], ""
        while True:
            answer = await self.call(node_id, f"/v1/fills?account=ann&limit=1000&wait_s=30{cursor}")
            assert answer.is_success, answer.text
            ids += [int(one["trade_id"]) for one in answer.json()]
            if not answer.json() or "Raftbook-Next-Cursor" not in answer.headers:
                break
            cursor = f"&cursor={answer.headers['Raftbook-Next-Cursor']}"
        assert sorted(ids) == [*range(min(ids), self.trade_count + 1)]
        return min(ids)

    def fill_disks(self, spare_bytes=0):
        for node_id in self.node_ids:
            fill(self.data_folder(node_id), spare_bytes)

    def free(self, node_id, size_bytes):
        """The file system frees only whole pages."""
        ballast = self.data_folder(node_id) / "ballast"
        os.truncate(ballast, (ballast.stat().st_size - size_bytes) // 4096 * 4096)

    async def advice(self, node_id, reason="disk_full"):
        """The node's alert, as n1 shows it, once it stays the same."""
        last = None
        async with asyncio.timeout(DEADLINE_S):
            while True:
                needs = (await self.call("n1", "/v1/needs?wait_s=1")).json()
                found = [one["detail"] for one in needs if (one["reason"], one.get("node")) == (reason, node_id)]
                if found and found == last and "not reported" not in found[0]:
                    return found[0]
                last = found
                await asyncio.sleep(1.5)

    async def restart(self, node_id, *, is_killed=False, **history):
        """Does not wait for readiness. Without a new `max_bytes`, the disk stays as full as before the stop."""
        folder = self.data_folder(node_id)
        spare_bytes = free_bytes(folder)
        if is_killed:
            self.kill(node_id)
        else:
            assert await self.terminate(node_id) == {node_id: 0}
        if "max_bytes" not in history and (folder / "ballast").exists():
            fill(folder, spare_bytes)
        self.config = replace(self.config, history=HistoryConfig(**history))
        self.start(node_id)
        await self.wait_until(lambda found: found[node_id], deadline_s=DEADLINE_S, awaited=f"an answer of {node_id}")


@pytest.fixture
def venue(request, tmp_path):
    limits = LimitsConfig(storage_reserve_bytes=RESERVE_BYTES)
    with ExitStack() as mounts, FillingCluster(tmp_path, node_count=request.param, limits=limits) as venue:
        for node_id in venue.node_ids:
            mounts.enter_context(small_file_system(venue.data_folder(node_id), 160 << 20))
        yield venue
        for node_id in venue.node_ids:
            print(node_id, *venue.log_path(node_id).read_text().splitlines()[-20:], sep="\n")


def number_after(words, advice):
    found = re.search(rf"{words} ([\d,]+)", advice)
    return int(found[1].replace(",", "")) if found else 0


@pytest.mark.parametrize("venue", [pytest.param(1, marks=pytest.mark.system), 3], indirect=True)
async def test_freeing_the_suggested_disk_space_resumes_trading_if_the_history_is_too_small_to_trim(venue):
    await venue.open(500)
    venue.fill_disks()
    advice = {node_id: await venue.advice(node_id) for node_id in venue.node_ids}
    status = await asyncio.to_thread(raftbook, "cluster", "status", "--url", venue.url("n1"), folder=venue.folder)
    for node_id, text in advice.items():
        assert "the history's limits cannot free that much" in text
        assert f"{node_id} takes no commands; free " in status.stderr
        assert "the node needs disk space" in venue.log_path(node_id).read_text()
        assert not await venue.trade(node_id, 1)
    for node_id, text in advice.items():
        venue.free(node_id, number_after("free", text))
    await venue.trades_everywhere()
    assert {await venue.first_trade(node_id) for node_id in venue.node_ids} == {1}


@pytest.mark.parametrize("venue", [3], indirect=True)
async def test_the_suggested_disk_space_is_enough_even_if_the_history_first_writes_its_backlog(venue):
    await venue.open(0)
    with ExitStack() as locks:
        for node_id in venue.node_ids:
            database = sqlite3.connect(venue.data_folder(node_id) / "history/history.sqlite", timeout=DEADLINE_S)
            locks.enter_context(closing(database)).execute("BEGIN IMMEDIATE")
        assert await venue.trade("n1", 500)
        await venue.wait_for_equal_state(deadline_s=DEADLINE_S)
        venue.fill_disks()
    for node_id in venue.node_ids:
        named_bytes, log = number_after("free", await venue.advice(node_id)), venue.log_path(node_id)
        venue.free(node_id, RESERVE_BYTES)  # This is enough for the history, but not for the node.
        await until(lambda log=log: "is written again" in log.read_text(), "the history", deadline_s=DEADLINE_S)
        venue.free(node_id, named_bytes - RESERVE_BYTES)
    await venue.trades_everywhere()


@pytest.mark.parametrize(
    ("venue", "reason", "is_killed"),
    [(1, "orders_refused", False), (1, "disk_full", False), (1, "disk_full", True), (3, "disk_full", False)],
    indirect=["venue"],
)
async def test_the_suggested_max_bytes_setting_resumes_trading_and_deletes_about_as_much_as_predicted(
    venue, reason, is_killed
):
    await venue.open(MANY_TRADES)
    await venue.terminate(*venue.node_ids)  # This empties the write-ahead files.
    await venue.open(MANY_TRADES + 12_000 * is_killed)
    venue.fill_disks(0 if reason == "disk_full" else RESERVE_BYTES * 5 // 4)
    advice = {node_id: await venue.advice(node_id, reason) for node_id in venue.node_ids}
    for node_id, text in advice.items():
        assert ("free only" in text) == is_killed, "the checkpoint of 12,000 trades needs more than this small reserve"
        venue.free(node_id, number_after("free only", text))
        await venue.restart(node_id, is_killed=is_killed, max_bytes=number_after("max_bytes =", text))
    await venue.trades_everywhere()
    for node_id, text in advice.items():
        percent = 100 * await venue.first_trade(node_id) / venue.trade_count
        assert percent == pytest.approx(number_after("about", text), abs=10)


@on_one_and_three
async def test_the_keep_days_setting_frees_disk_space_by_deleting_old_trades(venue):
    (past := venue.folder / "past").mkdir()
    (past / "sitecustomize.py").write_text(THREE_DAYS_AGO)
    venue.node_environments = {one: {"PYTHONPATH": f"{past}{os.pathsep}{PROJECT_FOLDER}"} for one in venue.node_ids}
    await venue.open(MANY_TRADES)
    old_count = venue.trade_count
    await venue.terminate(*venue.node_ids)
    venue.node_environments = {}
    await venue.open(0)
    venue.fill_disks()
    for node_id in venue.node_ids:
        await venue.advice(node_id)
    for node_id in venue.node_ids:
        await venue.restart(node_id, keep_days=1)
    await venue.trades_everywhere()
    assert {await venue.first_trade(node_id) for node_id in venue.node_ids} == {old_count + 1}


@pytest.mark.parametrize(("venue", "leader_fills_first"), [(1, False), (3, False), (3, True)], indirect=["venue"])
async def test_after_a_crash_on_full_disks_history_is_readable_and_the_advice_still_works(venue, leader_fills_first):
    """A full node gets no entries. So the nodes differ until they have space, if one was full before the others."""
    await venue.open(500)
    index, _ = await venue.wait_for_equal_state(deadline_s=DEADLINE_S)
    leader = await venue.wait_for_leader(deadline_s=DEADLINE_S)
    fill(venue.data_folder(leader))
    if leader_fills_first:
        await venue.advice(leader)
    for node_id in set(venue.node_ids) - {leader}:
        fill(venue.data_folder(node_id))
    for node_id in venue.node_ids:
        await venue.advice(node_id)
    venue.kill(*venue.node_ids)
    venue.start()
    await venue.wait_until(
        lambda found: all(one and one["applied_index"] >= index for one in found.values()) or None,
        deadline_s=DEADLINE_S,
        awaited="all trades at all nodes",
    )
    assert {await venue.first_trade_now(node_id) for node_id in venue.node_ids} == {1}
    for node_id, text in {node_id: await venue.advice(node_id) for node_id in venue.node_ids}.items():
        venue.free(node_id, number_after("free", text))
    await venue.trades_everywhere()
    assert {await venue.first_trade(node_id) for node_id in venue.node_ids} == {1}


@pytest.mark.parametrize("venue", [3], indirect=True)
async def test_a_node_with_a_full_disk_recovers_all_trades_after_its_folder_is_emptied(venue):
    await venue.open(500)
    fill(folder := venue.data_folder("n3"))
    await venue.advice("n3")
    await venue.terminate("n3")
    shutil.rmtree(folder, ignore_errors=True)  # The mount point stays.
    assert not [*folder.iterdir()]
    venue.start("n3")
    await venue.trades_everywhere()
    assert await venue.first_trade("n3") == 1
