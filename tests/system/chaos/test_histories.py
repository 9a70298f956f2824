"""Past trades survive faults of disks and histories, and the manual's ways bring back those of an unreadable file."""

import shutil
import sqlite3
from contextlib import closing
from random import Random

import pytest

from raftbook.extras.local_cluster.local_cluster import funded_market
from tests.support.prepared_processes import DEADLINE_S, PreparedCluster
from tests.support.sqlite_shell import recover_as_documented, require_sqlite
from tests.support.waiting import until
from tests.system.chaos.histories import COPY, FAULTS, LIMITS, PATIENCE_S, RESTORE, RememberedTrades, draw_plan, live

pytestmark = pytest.mark.campaign

SHORT_SEED = 9
LONG_SEEDS = [1, 2, 4, 5, 6, 7, 8, 10]


@pytest.mark.quick
def test_the_seeds_cover_every_fault_and_long_locks_with_one_and_three_nodes():
    assert {fault for step in draw_plan(SHORT_SEED).steps for fault in step.faults} == {*FAULTS, RESTORE, COPY}
    steps = [(plan.node_count, step) for plan in map(draw_plan, LONG_SEEDS) for step in plan.steps]
    assert {(count, len(step.victims)) for count, step in steps if step.lasts_s == PATIENCE_S} == {
        (1, 1),
        (3, 1),
        (3, 3),
    }


@pytest.mark.parametrize("seed", [SHORT_SEED, *(pytest.param(seed, marks=pytest.mark.long) for seed in LONG_SEEDS)])
async def test_every_acknowledged_fill_is_eventually_served(tmp_path, seed):
    await live(draw_plan(seed), tmp_path, tells=True)


@pytest.mark.long
@pytest.mark.parametrize(
    ("place", "way"),
    [
        ("first page", ".recover"),
        ("first page", "backup"),
        ("header", ".recover"),
        ("schema", ".recover"),
        ("root of the blocks", ".recover"),
        ("root of the blocks", "backup"),
    ],
)
async def test_the_alert_for_a_corrupt_sqlite_file_names_a_recovery_method_that_works(tmp_path, place, way):
    require_sqlite()
    with PreparedCluster(tmp_path, node_count=1, limits=LIMITS, **funded_market(["ann", "bob"])) as cluster:
        await cluster.start_and_elect()
        async with cluster.http_client(timeout=DEADLINE_S) as client:
            venue = RememberedTrades(cluster, client, Random(1))
            await venue.trade(20, pairs=150)
            await venue.check()
            backup = await venue.back_up("n1") if way == "backup" else None
            await cluster.terminate()
            path = venue.history("n1")
            with closing(sqlite3.connect(path)) as connection:
                sql = "SELECT page_size, (rootpage - 1) * page_size FROM sqlite_master, pragma_page_size WHERE name = ?"
                size, root = connection.execute(sql, ("blocks",)).fetchone()
            begin, end = {"header": (0, 100), "schema": (100, size), "first page": (0, size)}.get(
                place, (root, root + size)
            )
            with path.open("r+b") as file:
                file.seek(begin)
                file.write(bytes(end - begin))
            await venue.start("n1")

            async def alert_names_the_way():
                return way in (await client.get(f"{cluster.url('n1')}/v1/needs")).text

            await until(alert_names_the_way, deadline_s=DEADLINE_S)
            assert len(await venue.lacking("n1")) > 1_000
            excused = set()
            if backup:
                shutil.copy(backup, path.with_name("copied.sqlite")).rename(path.with_name("adopted.sqlite"))
            else:
                recover_as_documented(path.parent)
                last = max(venue.acknowledged.values())
                excused = {order for order, index in venue.acknowledged.items() if index == last}
            await venue.check(excused)
