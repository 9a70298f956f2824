"""The history of a whole node, with its process: it outlives whatever happens to node, process and file."""

import asyncio
import contextlib
import errno
import os
import shutil
import signal
import sqlite3
import subprocess
from types import SimpleNamespace
from typing import TYPE_CHECKING

import pytest
import uvloop

from cli.commands.operating.cluster import _with_histories
from cli.common.diagnosis import advice
from raftbook.basics.file_names import HISTORY_NAME
from raftbook.basics.jobs import Jobs
from raftbook.client import RaftbookClient
from raftbook.cluster.config.member_settings import member_settings
from raftbook.cluster.member.free_space import FreeSpace
from raftbook.cluster.member.proposer import CONFIGURATION_ORIGIN
from raftbook.cluster.node.history_client import HistoryClient, _proofs
from raftbook.cluster.node.service import NodeService
from raftbook.cluster.node.snapshots import log_may_grow
from raftbook.cluster.offline import StoredNode
from raftbook.cluster.offline.history_pages import HistoryPages
from raftbook.engine import Entry, Exchange, Run
from raftbook.errors import NotReadyError
from raftbook.formats.json import command_from_fields
from raftbook.records.history.blocks import decompress
from raftbook.records.history.items import CHANGES_LEVEL, decode_order_event, log_index_of
from raftbook.records.history.lookups import Candles, Find, FindCandles, FindFees, FindItems, Items, Page, Totals
from raftbook.records.history.money.sums import fees_in
from raftbook.records.history.proofs import Proof, read_proofs
from raftbook.records.history.sqlite_file import open_to_read
from raftbook.records.history.worker.messages import (
    Ask,
    FileEnd,
    Forget,
    Frames,
    Missing,
    Progress,
    Settings,
    decode_from_node,
    frame,
)
from raftbook.serving.process.node_app import NodeApp
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.codes import ORDER_REPLACED
from raftbook.vocabulary.commands import RaiseLevel, ReplaceOrder, Tick
from raftbook.vocabulary.event_bytes import of_kind
from raftbook.vocabulary.types import DAY_NS, Number, fine_units
from tests.engine.script_commands import parse_command
from tests.support.memory_node import MemoryNode
from tests.support.sample_orders import ACME, order, sell
from tests.support.server import serve
from tests.support.single_node import single_node
from tests.support.waiting import until

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.system

FILLS = Find("fills", 1000)


@pytest.fixture(autouse=True)
def started_from_nothing(monkeypatch):
    monkeypatch.setattr("raftbook.cluster.node.history_client.subprocess", subprocess)


async def trade(service: NodeService, first: int, count: int) -> None:
    """So many trades, each in an entry of its own."""
    for number in range(first, first + count):
        pair = [command_from_fields("new", fields) for fields in (sell(f"s{number}"), order(f"b{number}"))]
        await service.submissions.submit(pair, wait_s=5)


async def fills(service: NodeService) -> Page:
    return await service.history.ask(FILLS, Page, timeout_s=60)


@contextlib.asynccontextmanager
async def market(folder: Path, **limits: int):
    async with single_node(folder, **limits) as service:
        if not service.state.exchange.books:
            await service.submissions.submit([command_from_fields("add_instrument", ACME)], wait_s=5)
        yield service


async def test_history_queries_return_the_same_fills_after_a_restart_from_a_snapshot(tmp_path):
    limits = {"snapshot_entries": 10, "log_retain_entries": 0}
    async with market(tmp_path, **limits) as service:
        await trade(service, 1, 40)
        async with asyncio.timeout(10):
            while service.status().base_index < 30:  # noqa: ASYNC110 (a node tells this by its status alone)
                await asyncio.sleep(0.01)
        before = await fills(service)
    assert (before.complete_from, len(before.answers)) == (0, 80)
    async with market(tmp_path, **limits) as service:
        assert await fills(service) == before
        await trade(service, 41, 1)
        assert len((await fills(service)).answers) == 82


async def test_repeated_fee_queries_do_not_rescan_ended_instruments(tmp_path):
    units = "price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1 quote=USD floor=0 cap=200 taker=1"
    lines = ["asset USD decimals=2", "a deposits 500 USD ref=r", "b deposits 500 USD ref=r"]
    lines += [f"instrument P{number} {units}" for number in range(50)]
    lines += ["a buy 1 P7 @ 100 id=a", "b sell 1 P7 @ 100 id=b"]
    lines += [line for number in range(50) for line in (f"status P{number} halted", f"settle P{number} 1")]
    async with market(tmp_path) as service:
        await service.submissions.submit([*map(parse_command, lines)], wait_s=5)
        await trade(service, 1, 1)
        keeper, catalog = service.history, service.state.exchange.catalog
        visits = catalog.ended_visits
        for _ in range(2):
            assert fees_in((await keeper.ask(FindFees(), Totals, timeout_s=60)).row) == {"USD": fine_units(1, 0)}
        keeper._compare(FileEnd(service.state.index + 100, b"", 0))
        assert catalog.ended_visits == visits + 1


async def test_a_killed_history_process_is_restarted_and_loses_no_fill(tmp_path, monkeypatch):
    monkeypatch.setattr("raftbook.cluster.node.history_client._RESTART_S", 0.0)
    async with market(tmp_path) as service:
        for life in range(3):
            await trade(service, 10 * life, 10)
            process = service.history._process
            os.kill(process.pid, signal.SIGKILL)
            assert len((await fills(service)).answers) == 20 * (life + 1)
            assert service.history._process is not process


def test_a_node_on_uvloop_survives_writing_to_a_dead_history_process(tmp_path):
    async def live() -> None:
        async with market(tmp_path) as service:
            await fills(service)
            service.history._process.kill()
            service.history._process.wait()
            for _ in range(10):
                service.history._tell(is_due=True)
                await asyncio.sleep(0)

    uvloop.run(live())


async def test_an_entry_larger_than_the_backlog_limit_still_reaches_the_history(tmp_path, monkeypatch):
    async with market(tmp_path) as service:
        await fills(service)
        await until(lambda: not service.history._waiting)
        process = service.history._process
        monkeypatch.setattr("raftbook.cluster.node.history_client._MOST_WAITING_BYTES", 200)
        await trade(service, 1, 1)
        assert (len((await fills(service)).answers), service.history._process) == (2, process)


async def test_a_history_process_that_falls_too_far_behind_loses_no_fill(tmp_path, monkeypatch):
    async with market(tmp_path) as service:
        await fills(service)
        await until(lambda: not service.history._waiting)
        os.kill(service.history._process.pid, signal.SIGSTOP)
        with monkeypatch.context() as patch:
            patch.setattr("raftbook.cluster.node.history_client._MOST_WAITING_BYTES", 200)
            for number in range(3):
                await trade(service, number, 1)
                service.history._tell()
        assert (await fills(service)).complete_from == 0
        assert len((await fills(service)).answers) == 6


@pytest.mark.parametrize("harm", ["deleted", "overwritten", "half"])
async def test_a_deleted_or_corrupt_history_file_is_rebuilt_from_the_log(tmp_path, harm):
    async with market(tmp_path) as service:
        await trade(service, 1, 5)
        await fills(service)
    (path,) = tmp_path.rglob(HISTORY_NAME)
    if harm == "deleted":
        path.unlink()
    else:
        data = path.read_bytes()
        path.write_bytes(data[: len(data) // 2] if harm == "half" else os.urandom(len(data)))
    async with market(tmp_path) as service:
        # The log still has all of it.
        assert (await fills(service)).complete_from == 0
        assert len((await fills(service)).answers) == 10
        path.unlink()
        await trade(service, 6, 1)
        await until(path.exists)
        page = await fills(service)
        assert (page.complete_from, len(page.answers)) == (0, 12)
        await trade(service, 7, 1)
        assert len((await fills(service)).answers) == len(page.answers) + 2


async def test_a_restarted_history_process_rebuilds_its_deleted_file(tmp_path):
    async with market(tmp_path) as service:
        await trade(service, 1, 5)
        await fills(service)
        (path,) = tmp_path.rglob(HISTORY_NAME)
        path.unlink()
        os.kill(service.history._process.pid, signal.SIGKILL)
        page = await fills(service)
        assert (page.complete_from, len(page.answers)) == (0, 10)


async def test_orders_are_executed_while_another_program_has_locked_the_file(tmp_path):
    async with market(tmp_path) as service:
        await fills(service)
        (path,) = tmp_path.rglob(HISTORY_NAME)
        with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as other:
            other.execute("BEGIN IMMEDIATE")
            await trade(service, 1, 3)
            await until(lambda: service.history.fault)
            with pytest.raises(NotReadyError, match="locked"):
                await service.history.ask(FILLS, Page, timeout_s=0.01)
            assert "locked" in service.status().history_fault
            other.execute("ROLLBACK")
        assert len((await fills(service)).answers) == 6


async def test_a_stopping_node_does_not_restart_its_history_process(tmp_path, monkeypatch):
    """Even if this one hangs, so that it has to be killed."""
    monkeypatch.setattr("raftbook.cluster.node.history_client._STOP_S", 0.1)
    monkeypatch.setattr("raftbook.cluster.node.history_client._RESTART_S", 0.0)
    async with market(tmp_path) as service:
        await fills(service)
        hanging = service.history._process
        os.kill(hanging.pid, signal.SIGSTOP)
        await trade(service, 1, 1)
    await asyncio.wait_for(service.history._running, 10)
    assert service.history._process is hanging


async def test_a_history_query_to_a_stopping_node_is_referred_to_another_node(tmp_path):
    async with market(tmp_path) as service:
        await fills(service)
        stopping = asyncio.create_task(service.history.stop())
        await asyncio.sleep(0)
        with pytest.raises(NotReadyError, match="ask another node"):
            await service.history.ask(FILLS, Page, timeout_s=0.01)
        await stopping


async def test_fills_made_during_a_history_outage_survive_a_node_restart(tmp_path, monkeypatch):
    with monkeypatch.context() as broken:
        broken.setattr("raftbook.cluster.node.history_client._SNAPSHOT_WAITS_S", -1)
        broken.setattr("sys.executable", "/bin/false")
        async with market(tmp_path, snapshot_entries=10, log_retain_entries=0) as service:
            await trade(service, 1, 40)
            await until(lambda: service.history._snapshot_waits, "a written snapshot")
            assert service.status().base_index == 0
    async with market(tmp_path) as service:
        page = await fills(service)
        assert (page.complete_from, len(page.answers)) == (0, 80)


async def test_the_log_may_grow_only_within_its_memory_and_disk_limits(tmp_path):
    async with market(tmp_path) as service:
        folder, space, settings = service._folder, service._member.space, member_settings(service.config)
        tight = FreeSpace("n1", space.figures.free_bytes // 2)
        tight.measured(space.figures)
        assert log_may_grow(folder, space, settings)
        assert not log_may_grow(folder, tight, settings)
        assert not log_may_grow(folder, space, settings._replace(snapshot_log_bytes=2))


@pytest.mark.parametrize("prefers_trading", [False, True])
async def test_a_single_node_by_default_postpones_log_compaction_while_history_writes_fail(
    tmp_path, monkeypatch, prefers_trading
):
    monkeypatch.setattr("raftbook.cluster.node.snapshots.MOST_SKIPPED", 3)
    with monkeypatch.context() as broken:
        broken.setattr("sys.executable", "/bin/false")
        async with market(tmp_path, snapshot_entries=10, log_retain_entries=0) as service:
            service._history_guard._prefers_trading = prefers_trading
            await trade(service, 1, 40)
            await until(lambda: service.history.fault)
            broken.setattr("raftbook.cluster.node.history_client._SNAPSHOT_WAITS_S", -1)
            space = service._member.space
            await until(lambda: service.status().base_index or space.history_fault)
            assert bool(service.status().base_index) == prefers_trading
            assert ("times in a row" in space.history_fault) != prefers_trading
            broken.undo()
            await until(lambda: service.status().base_index and not space.history_fault)
            assert len((await fills(service)).answers) == 80


async def test_compaction_of_a_full_log_does_not_wait_for_a_sqlite_checkpoint(tmp_path, monkeypatch):
    async with market(tmp_path) as service:
        history = SimpleNamespace(has_synced=lambda _: False, is_overdue=True, write_ahead_index=7, fault=None)
        with monkeypatch.context() as blocked:
            blocked.setattr(service, "history", history)
            assert (service._review_history(7), service._member.space.history_fault) == (False, "")
            blocked.setattr("raftbook.cluster.node.snapshots.MOST_SKIPPED", 0)
            assert (service._review_history(7), service._member.space.history_fault) == (True, "")
            assert not service._review_history(8)
            assert "keeps reading" in service._member.space.history_fault


async def test_a_deleted_history_file_is_fully_rebuilt_even_if_the_log_replay_starts_late(tmp_path):
    async with market(tmp_path) as service:
        await trade(service, 1, 3)
        await fills(service)
        service._log_replay._not_before = float("inf")
        next(tmp_path.rglob(HISTORY_NAME)).unlink()
        os.kill(service.history._process.pid, signal.SIGKILL)
        await until(lambda: service._history_supply._missing)
        service._log_replay._not_before = 0
        page = await fills(service)
        assert (page.complete_from, len(page.answers)) == (0, 6)


async def test_a_history_sync_is_not_overdue_while_a_repair_reports_progress(tmp_path):
    keeper, now = HistoryClient(Settings(str(tmp_path), False, 1 << 30, 0, 0), StateMachine, lambda: None, Jobs()), 0
    keeper._loop = SimpleNamespace(time=lambda: now)
    for _ in range(5):
        keeper._hear(Progress())
        assert (keeper.has_synced(5), keeper.is_overdue) == (False, False)
        now += 61
    assert (keeper.has_synced(5), keeper.is_overdue) == (False, True)


async def test_status_reports_show_a_history_failure_until_it_is_resolved(tmp_path, monkeypatch):
    monkeypatch.setattr("raftbook.cluster.node.history_client._RESTART_S", 0.02)
    monkeypatch.setattr(
        "cli.commands.operating.cluster.HISTORY_WAIT_S", 60
    )  # The status does not wait for a history that fails.
    monkeypatch.setattr("sys.executable", "/bin/false")
    async with market(tmp_path) as service, serve(NodeApp(service)) as url, RaftbookClient(url) as client:
        await until(lambda: service.history.fault)
        assert "times in a row" in (await client.node())["history_fault"]
        assert [one.samples[0].value for one in service.collect_metrics() if "history_failing" in one.name] == [1]
        with pytest.raises(NotReadyError, match="times in a row"):
            await service.history.ask(FILLS, Page, timeout_s=0.01)
        cluster = await client.cluster()
        nodes = await _with_histories(client, [{**cluster["nodes"][0], "api_address": url.removeprefix("http://")}])
        assert nodes[0]["history"] == "failing"
        assert "the history of n1 does not work: its process has ended" in advice({**cluster, "nodes": nodes}, {})[0]
        monkeypatch.undo()
        await fills(service)
        assert (await client.node())["history_fault"] is None


async def test_a_history_file_from_another_log_is_not_used(tmp_path):
    async with market(tmp_path / "one") as service:
        await trade(service, 1, 8)
        await fills(service)
    async with market(tmp_path / "two") as service:
        await trade(service, 1, 1)
        await fills(service)
    (foreign,), (own,) = (tuple((tmp_path / name).rglob(HISTORY_NAME)) for name in ("one", "two"))
    foreign.rename(own)
    async with market(tmp_path / "two") as service:
        assert len((await fills(service)).answers) == 2
        await trade(service, 2, 9)
        assert len((await fills(service)).answers) == 20


COMPACTING = {"snapshot_entries": 10, "log_retain_entries": 0}


async def life(folder: Path, first: int, *, trades: bool = True) -> None:
    """The node runs for 15 trades or deposits, and has a snapshot of some of them."""
    async with market(folder, **COMPACTING) as service:
        began_at = service.state.index
        if trades:
            await trade(service, first, 15)
        else:
            await service.submissions.submit(
                [command_from_fields("add_asset", {"asset": "USD", "decimals": 0})], wait_s=5
            )
            for number in range(first, first + 15):
                deposit = {"account": "alice", "asset": "USD", "amount": "1", "reference": f"r{number}"}
                await service.submissions.submit([command_from_fields("deposit", deposit)], wait_s=5)
        async with asyncio.timeout(20):
            while service.status().base_index <= began_at + 2:  # noqa: ASYNC110 (a node tells this by its status alone)
                await asyncio.sleep(0.01)
        await fills(service)


def take_history(source: Path, target: Path) -> None:
    (old,), (new,) = (tuple(folder.rglob(HISTORY_NAME)) for folder in (target, source))
    shutil.copy(new, old)


@pytest.mark.parametrize("trades", [True, False])
async def test_history_newer_than_a_restored_log_is_not_served(tmp_path, trades):
    question = FILLS if trades else Find("transfers", 1000)
    await life(tmp_path / "live", 1, trades=trades)
    shutil.copytree(tmp_path / "live", tmp_path / "backup")
    await life(tmp_path / "live", 16, trades=trades)
    take_history(tmp_path / "live", tmp_path / "backup")
    async with market(tmp_path / "backup", **COMPACTING) as service:
        page = await service.history.ask(question, Page, timeout_s=10)
        assert (page.complete_from, len(page.answers)) == (0, 30 if trades else 15)


@pytest.mark.parametrize("trades", [True, False])
async def test_a_single_node_reuses_an_outdated_history_file_and_counts_no_trade_twice(tmp_path, trades):
    await life(tmp_path / "live", 1, trades=trades)
    shutil.copytree(tmp_path / "live", tmp_path / "backup")
    await life(tmp_path / "live", 16, trades=trades)
    take_history(tmp_path / "backup", tmp_path / "live")
    async with market(tmp_path / "live", **COMPACTING) as service:
        page = await service.history.ask(Find("orders" if trades else "transfers", 1000), Page, timeout_s=10)
        assert page.complete_from > 0
        assert len(page.answers) >= (30 if trades else 15)
        if trades:
            assert len((await fills(service)).answers) == 60
            days = await service.history.ask(FindCandles("ACME", "1d", 10), Candles, timeout_s=10)
            assert sum(day.trade_count for day in days.candles) == 30


async def test_the_history_file_records_which_raft_log_it_belongs_to(tmp_path):
    async with market(tmp_path) as service:
        await trade(service, 1, 2)
        await fills(service)
        with contextlib.closing(open_to_read(next(tmp_path.rglob(HISTORY_NAME)))) as file:
            origin, index = service.origin, service.state.index
            assert [*read_proofs(file)] == [Proof(origin, service.state.exchange.watermarks[origin], index)]
    founding = Exchange().execute_entry(1, Entry(1, (Run(CONFIGURATION_ORIGIN, 1, (Tick(),)),)))
    assert not [*_proofs([founding])], "every cluster has that origin"


async def test_a_foreign_history_file_is_detected_even_after_log_compaction(tmp_path):
    await life(tmp_path / "other", 100, trades=False)
    await life(tmp_path / "own", 1)
    await life(tmp_path / "own", 16)
    take_history(tmp_path / "other", tmp_path / "own")
    async with market(tmp_path / "own", **COMPACTING) as service:
        assert (await service.history.ask(Find("transfers", 1000), Page, timeout_s=10)).answers == []
        assert len((await fills(service)).answers) == 60


async def test_stopping_a_node_during_history_startup_leaves_no_process(tmp_path):
    keeper = HistoryClient(Settings(str(tmp_path), False, 1 << 20, 0, 0), StateMachine, lambda: None, Jobs())
    keeper.start(lambda _missing: None)
    await asyncio.sleep(0)
    await keeper.stop()
    assert keeper._process.returncode is not None


@pytest.mark.interpreted
async def test_an_idle_node_prunes_expired_history_once_it_is_ready(tmp_path, monkeypatch):
    monkeypatch.setattr("raftbook.cluster.node.history_client._TELL_TIME_S", 0.01)
    monkeypatch.setattr("raftbook.cluster.node.history_client._AWAIT_TIME_S", 0.01)
    async with market(tmp_path, keep_days=2) as service:
        await trade(service, 1, 3)
        monkeypatch.setattr(NodeService, "log_time_now", service.log_time_now + 3 * DAY_NS)
        with monkeypatch.context() as starting:
            starting.setattr(NodeService, "ready", False)
            await asyncio.sleep(0.05)
            assert len((await fills(service)).answers) == 6
        async with asyncio.timeout(10):
            while (await fills(service)).answers:  # noqa: ASYNC110 (nothing tells it)
                await asyncio.sleep(0.01)


@pytest.mark.parametrize("end", ["deadline", "cancel"])
async def test_a_canceled_or_timed_out_query_is_withdrawn_from_the_history_process(tmp_path, monkeypatch, end):
    keeper = HistoryClient(Settings(str(tmp_path), False, 1 << 20, 0, 0), StateMachine, lambda: None, Jobs())
    said = []
    monkeypatch.setattr(keeper, "_write", said.append)
    asking = asyncio.create_task(keeper.ask(FILLS, Page, timeout_s=0 if end == "deadline" else 60))
    await asyncio.sleep(0)
    if end == "cancel":
        asking.cancel()
    with pytest.raises(NotReadyError if end == "deadline" else asyncio.CancelledError):
        await asking
    assert said == [frame(Ask(1, FILLS)), frame(Forget(1))]


async def test_the_history_records_order_amendments_only_after_the_feature_level_upgrade(tmp_path):
    """So every node has the same items, however it has packed the entries."""
    node = MemoryNode(is_upgraded=False)
    keeper = node.history = HistoryClient(
        Settings(str(tmp_path), False, 1 << 30, 0, 0), lambda: node.state, lambda: None, Jobs()
    )
    node.execute(command_from_fields("add_instrument", ACME), command_from_fields("new", sell("s1")))
    for command in (
        ReplaceOrder("bob", 1, None, Number(101, 0), None),
        RaiseLevel(CHANGES_LEVEL),
        ReplaceOrder("bob", 1, None, Number(102, 0), None),
    ):
        node.execute(command)
    keeper._tell()
    told = [decode_from_node(body) for _, message in keeper._waiting for body in Frames().feed(message)]
    (kept,) = of_kind([item for one in told for item in one.items()], ORDER_REPLACED)
    assert decode_order_event(kept).order.price == 10200


async def test_log_replay_gives_the_same_records_as_the_history_file(tmp_path):
    async with market(tmp_path) as service:
        await trade(service, 1, 5)
        end = service.state.index - 1
        kept = await service.history.ask(FindItems(0, end, 0), Items, timeout_s=60)
    with StoredNode.open(service.config.node_folder("n1")) as node:
        pages = HistoryPages(node)
        for size in (1, 2, 1000):
            found, after = [], 0
            while after < end:
                missing = Missing(after, end, sum(log_index_of(item) > after for item in found))
                page = pages.page(missing, size)
                assert page == pages.page(missing, size)
                found, after = found + decompress(page.items, page.item_count), page.through
            assert found == decompress(kept.items, kept.item_count) != []


async def test_a_failed_history_rebuild_from_a_compacted_log_is_retried(tmp_path, monkeypatch):
    monkeypatch.setattr("raftbook.cluster.node.log_replay._RETRY_S", 0.5)
    await life(tmp_path, 1)
    async with market(tmp_path) as service:
        await trade(service, 16, 3)
        await fills(service)
        with monkeypatch.context() as patch:
            patch.setattr("sys.executable", "/bin/false")
            next(tmp_path.rglob(HISTORY_NAME)).unlink()
            await until(service.jobs.failing)
            assert service.jobs.failing()[0].endswith("from its own log: its process failed with exit code 1")
        async with asyncio.timeout(60):
            while (page := await fills(service)).complete_from > service.state.index:  # noqa: ASYNC110 (nothing tells it)
                await asyncio.sleep(0.05)
        assert (page.complete_from, len(page.answers)) == (service._folder.snapshots.latest().index + 1, 36)
        assert service.jobs.failing() == []


async def test_a_crash_of_the_history_process_is_reported_with_its_cause(tmp_path, monkeypatch):
    monkeypatch.setattr("raftbook.cluster.node.history_client._RESTART_S", 0.0)
    (tmp_path / "lock").mkdir()
    jobs = Jobs()
    keeper = HistoryClient(Settings(str(tmp_path), False, 1 << 20, 0, 0), StateMachine, lambda: None, jobs)
    keeper.start(lambda _missing: None)
    await until(lambda: keeper.fault)
    await keeper.stop()
    assert "Is a directory" in keeper.fault
    assert "Is a directory" in jobs.failing()[0]


async def test_a_snapshot_failure_appears_among_the_failing_jobs_until_a_snapshot_succeeds(tmp_path, monkeypatch):
    monkeypatch.setattr("raftbook.cluster.node.snapshots.RETRY_S", 0.0)
    async with market(tmp_path, **COMPACTING) as service:
        with monkeypatch.context() as patch:
            patch.setattr("raftbook.cluster.replication.storage.snapshot_store.body_digest", lambda _: bytes(1 << 60))
            await trade(service, 1, 10)
            await until(service.jobs.failing)
            assert "ran out of memory" in service.jobs.failing()[0]
        await until(lambda: not service.jobs.failing())


async def test_the_history_counts_as_incomplete_until_it_is_back_from_a_lack_of_descriptors(tmp_path, monkeypatch):
    def no_descriptor(*_):
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr("raftbook.cluster.node.history_client._RESTART_S", 0.01)
    keeper = HistoryClient(Settings(str(tmp_path), False, 1 << 20, 0, 0), StateMachine, lambda: None, Jobs())
    keeper.start(lambda _missing: None)
    await until(lambda: not keeper.has_gaps)
    with monkeypatch.context() as patch:
        patch.setattr("raftbook.cluster.node.history_client.socket_pair", no_descriptor)
        patch.setattr("raftbook.security.logs.traceback", SimpleNamespace(format_exception=no_descriptor))
        keeper._process.kill()
        await until(lambda: "Too many open files" in (keeper.fault or ""))
        assert keeper.has_gaps
    await until(lambda: not keeper.has_gaps and keeper.fault is None)
    await keeper.stop()
