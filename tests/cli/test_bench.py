"""`raftbook bench`: every figure is measured on the real thing, says how, and nothing is left behind."""

import asyncio
import gzip
import json
import multiprocessing
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
import time
from collections import Counter
from contextlib import closing, nullcontext
from itertools import islice
from pathlib import Path
from types import SimpleNamespace

import psycopg
import pytest
from rich.console import Console
from websockets.asyncio.server import serve

from cli.extras import bench_report as report
from raftbook.basics.child_processes import spawning
from raftbook.engine import Exchange, NewOrder, ReplaceOrder, TimeInForce, Trade
from raftbook.errors import BusyError
from raftbook.extras.bench import (
    age,
    binance,
    client,
    cluster,
    engine,
    feed,
    fix,
    following,
    history,
    instances,
    neighbours,
    participants,
    recovery,
    shards,
)
from raftbook.extras.bench.attacks import Ground, one_order_takes_one_level
from raftbook.extras.bench.engine import BareBook, bare_command
from raftbook.extras.bench.kit import processes
from raftbook.extras.bench.kit.load import PREFIX, Generator, Load, Result, WebSocket, _requests
from raftbook.extras.bench.kit.measurement import (
    Bench,
    BenchmarkFailedError,
    Measurement,
    medians,
    over_rounds,
    percentile,
)
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.formats.json import dumps, report_to_json
from raftbook.serving.server.formats.problems import problem_json
from tests.support.postgres import NEEDS_POSTGRES, postgres
from tests.support.prepared_processes import PreparedCluster
from tests.support.waiting import until

pytestmark = pytest.mark.campaign

PROJECT_ROOT = Path(__file__).resolve().parents[2]


def start(*arguments):
    return subprocess.Popen(
        [sys.executable, "-m", "cli", "bench", *arguments],
        cwd=PROJECT_ROOT,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def processes_of(folder):
    """Ids of the processes whose arguments name something in the folder."""
    found = []
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            try:
                arguments = (entry / "cmdline").read_bytes()
            except OSError:
                continue
            if os.fsencode(folder) in arguments:
                found.append(int(entry.name))
    return found


@pytest.fixture
def bench(tmp_path, monkeypatch):
    """A small one. The garbage collector of this process, which it tunes, is as before afterwards."""
    monkeypatch.setattr(processes, "LocalCluster", PreparedCluster)
    # The load generators begin with their imports done too.
    monkeypatch.setattr(processes, "spawning", lambda: nullcontext(multiprocessing.get_context("forkserver")))
    announced = []
    yield Bench(
        tmp_path,
        announced.append,
        seconds=0.4,
        repetitions=1,
        resting_orders=1_000,
        backlog=3_000,
        subscribers=20,
        orders_per_s=200,
        interval_ms=0,
        rounds=1,
        shortest_round_s=0.4,
    )
    assert processes_of(tmp_path) == []
    assert announced


PLACE = {"origin": "n1.1", "origin_sequence": 5, "log_index": 9, "timestamp": 1}


def answers_to(answer):
    """What the load generator reads from the answer to request 7: the request, and whether it was refused."""
    connection = WebSocket(SimpleNamespace(reported=lambda _log_index: None), iter(()))
    connection.rest += dumps({"request_id": 7, **answer})
    return list(connection.answers())


def figures_of(measured):
    assert all(measurement.how and measurement.figures for measurement in measured)
    return {measurement.name: measurement.figures for measurement in measured}


@pytest.mark.long
def test_the_engine_benchmark_reports_figures_for_every_scenario(bench, monkeypatch, recordings_folder):
    monkeypatch.setenv("RAFTBOOK_TEST_DATA", str(recordings_folder))
    recorded = engine.recorded_file()
    if recorded is not None:
        with gzip.open(recorded, "rt") as day:
            (bench.folder / engine.RECORDED_FILE).write_text("".join(islice(day, 5_001)))
        monkeypatch.setenv("RAFTBOOK_TEST_DATA", str(bench.folder))
    measured = figures_of(engine.measure_engine(bench))
    missing = {engine.RECORDED} if engine.recorded_file() is None else set()
    assert measured.keys() == {*engine.SCENARIOS, "mixed flow, bare book", engine.PLAIN_CALLS, engine.MEMORY} - missing
    assert 100 < measured.pop(engine.MEMORY)["order_bytes"] < 4096
    assert measured["sweeps"]["trades_per_command"] == engine.SWEPT_ORDERS
    assert measured["cancels"]["refused_percent"] == 0
    trades = [measured[name]["trades_per_command"] for name in ("mixed flow", "mixed flow, bare book")]
    assert trades[0] == pytest.approx(trades[1], abs=0.05), "fill-or-kill and post-only orders make a small difference"
    assert measured[engine.PLAIN_CALLS]["trades_per_command"] > 0.05
    assert all(figures["commands_per_s"] > 0 for figures in measured.values())


def test_a_missing_matching_engine_package_gives_an_install_hint(monkeypatch):
    monkeypatch.setitem(sys.modules, "matching_engine", None)
    with pytest.raises(BenchmarkFailedError, match="pip install matching-engine"):
        engine.import_matching_engine()


def test_the_bare_order_book_makes_the_same_trades_as_the_exchange():
    commands = []
    for command in islice(OrderFlow(2), 3_000):
        if isinstance(command, NewOrder):
            is_fok = command.time_in_force is TimeInForce.FOK
            ends = {"time_in_force": TimeInForce.IOC} if is_fok else {}
            commands.append(command._replace(post_only=False, **ends))
        elif not isinstance(command, ReplaceOrder):
            commands.append(command)
    exchange, bare, entries = Exchange(), BareBook(), engine.Entries()
    executions = [
        execution
        for index, entry in entries.batches([engine.INSTRUMENT, *commands])
        for execution in exchange.apply(index, entry)
    ]
    bare.apply(1, map(bare_command, commands))
    traded = [event for execution in executions for event in execution.events if isinstance(event, Trade)]
    assert len(traded) > 100
    assert bare.trades == [(trade.maker_client_order_id, trade.price, trade.quantity) for trade in traded]


def test_an_attack_benchmark_fails_if_the_expected_events_do_not_occur():
    with pytest.raises(BenchmarkFailedError, match="'trade': 5"):
        Ground(one_order_takes_one_level(5)).check(Counter())


NEEDS_ETCD = pytest.mark.skipif(shutil.which("etcd") is None, reason="needs etcd: apt-get install etcd-server")


@pytest.mark.parametrize(
    "system",
    [
        "raftbook",
        pytest.param("stock", marks=pytest.mark.long),
        pytest.param("etcd", marks=[pytest.mark.long, NEEDS_ETCD]),
    ],
)
async def test_the_cluster_benchmark_measures_raftbook_stock_pysyncobj_and_etcd(bench, system, monkeypatch):
    """Each way of sending orders once; the others differ from these in their numbers."""
    against = [] if system == "raftbook" else [system]
    monkeypatch.setattr(cluster, "RESTING_ORDERS", 1_000)
    words = ["batches of 100 at the leader"]
    if system == "stock":
        monkeypatch.setattr(processes, "spawning", spawning)  # A prepared process has changed PySyncObj.
    else:
        words += ["512 outstanding at all", "over HTTP", "64 outstanding at observers, binary", "resting"]
    scenarios = [one for one in cluster.choose_scenarios(against, words, []) if one.system == system]
    scenarios = [one for one in scenarios if one.place != "by default"]
    measured = figures_of(await cluster.measure_cluster(bench, scenarios, bench.folder / "closed"))
    if system == "raftbook":
        scheduled = cluster.choose_scenarios([], ["at a follower"], [200])
        measured |= figures_of(await cluster.measure_cluster(bench, scheduled, bench.folder / "open"))
        scenarios += scheduled
    for scenario, figures in zip(scenarios, measured.values(), strict=True):
        assert 0 < figures["p50_ms"] <= figures["p99_ms"] <= figures["max_ms"]
        assert figures["leader_cpu_us_per_order"] > 0
        assert (figures.get("observer_cpu_us_per_order", 0) > 0) == (scenario.place == "observers")
        assert figures["load_generator_cpu"] < 0.5, "the load generator must not be what is measured"
        if not scenario.load.rate:
            requests_per_s = figures["orders_per_s"] / scenario.load.batch
            assert figures["p50_ms"] / 1e3 * requests_per_s < 2 * scenario.load.outstanding, "Little's law"
        if scenario.system == "raftbook":
            assert 20 < figures["log_bytes_per_order"] < 500
            assert figures["not_taken_percent"] == 0
    if system == "raftbook":
        assert any(figures["history_cpu_us_per_order"] > 0 for figures in measured.values())


@pytest.mark.long
async def test_the_long_run_benchmark_reports_start_and_restart_times(bench, monkeypatch):
    monkeypatch.setattr(cluster, "LONG_RUN", 1)
    scenarios = cluster.choose_scenarios([], ["lasting"], [])
    [figures] = figures_of(await cluster.measure_cluster(bench, scenarios, bench.folder)).values()
    assert figures["rate_to_short_run"] == round(figures["orders_per_s"] / figures["short_run_orders_per_s"], 2)
    assert min(figures[name] for name in ("p99_9_ms", "start_s", "restart_s", "restart_after_kill_s")) > 0
    assert figures["node_memory_mib"] > 10


@NEEDS_ETCD
@pytest.mark.long
async def test_the_etcd_comparison_reports_throughput_and_latency_ratios(bench):
    scenarios = cluster.choose_scenarios(["etcd"], ["64 outstanding at the leader, binary"], [])
    [compared] = await cluster.compare_with_etcd(bench, scenarios, bench.folder)
    assert compared.name == "64 outstanding at the leader, binary, to etcd"
    figures = compared.figures
    assert figures["rate_to_etcd"] == round(figures["orders_per_s"] / figures["etcd_orders_per_s"], 2) > 0
    assert figures["p50_to_etcd"] == round(figures["p50_ms"] / figures["etcd_p50_ms"], 2) > 0
    assert compared.spread.keys() == figures.keys()


def test_a_ratio_divides_two_medians_and_reports_its_range_over_the_rounds():
    rounds = [{"ours": ours, "theirs": theirs} for ours, theirs in ((10_049, 5_000), (30_000, 4_000), (20_049, 10_000))]
    run = over_rounds("name", "how", rounds, {"ratio": ("ours", "theirs")})
    assert run.figures == {"ours": 20_000, "theirs": 5_000, "ratio": 4}, "the median of the ratios is 2"
    assert run.spread == {"ours": (10_000, 30_000), "theirs": (4_000, 10_000), "ratio": (2, 7.5)}
    [repeated] = medians([[over_rounds("name", "how", [one], run.ratios)] for one in rounds])
    assert repeated.figures == run.figures


def test_a_benchmark_round_lasts_at_least_five_seconds(tmp_path):
    assert [Bench(tmp_path, print, seconds=seconds).round_s for seconds in (1, 10, 50)] == [5, 5, 10]


async def test_a_round_waits_until_the_child_processes_of_the_nodes_are_idle(tmp_path):
    """The child stands for a history that lags. The node itself is idle."""
    work = "echo >began; while [ $((i+=1)) -lt 500000 ]; do :; done; echo >done"
    script = f"(i=0; {work}) & exec sleep 60"
    node = await asyncio.create_subprocess_exec("sh", "-c", script, cwd=tmp_path)
    try:
        await until((tmp_path / "began").exists)
        await processes.until_at_rest([processes.Node(node.pid)])
        assert (tmp_path / "done").exists()
    finally:
        node.kill()
        await node.wait()


@pytest.mark.long
async def test_the_participants_benchmark_reports_order_rates_and_book_latency(bench):
    small = bench._replace(participants=6, seconds=0.2, rounds=1, shortest_round_s=0.2)
    *rates, calls, shown, between, through, of_client, of_instance = await participants.measure_participants(small)
    assert min(calls.figures["orders_per_s"], calls.figures["transfers_per_s"]) > 0
    assert [(one.figures["participants"], one.figures["orders_per_s"] > 0) for one in rates] == [(2, True)] * 2
    assert len(shown.times_s) == 20
    assert min(*shown.times_s, between.figures["p50_ms"], through.figures["orders_per_s"]) > 0
    assert min(of_client.figures["connections"], of_instance.figures["connections"]) >= 1


@pytest.mark.long
async def test_the_client_benchmark_reports_cpu_time_per_order_for_each_way_of_sending(bench):
    measured = figures_of(await client.measure_client(bench))
    assert list(measured) == list(client.WAYS)
    assert all(figures["client_cpu_us_per_order"] > 0 for figures in measured.values())


@pytest.mark.long
async def test_the_recovery_benchmark_runs_every_step_without_failed_commands(bench):
    measured = figures_of(await recovery.measure_recovery(bench))
    assert list(measured) == list(recovery.STEPS)
    assert measured["failover under load"]["commands_failed"] == 0
    assert measured["rolling restart under load"]["commands_failed"] == 0
    assert measured["rolling restart under load"]["restarts"] == 3
    assert measured["replay of a log"]["commands"] >= bench.backlog
    assert measured["snapshot of a large book"]["size_bytes"] > 30 * bench.backlog
    assert measured["catching up by snapshot"]["caught_up_s"] > 0


@pytest.mark.long
async def test_feed_benchmark_subscribers_get_every_update(bench):
    [figures] = figures_of(await feed.measure_feed(bench)).values()
    assert figures["subscribers"] == figures["subscribers_without_a_gap"] == bench.subscribers
    assert figures["updates_to_each"] > 0
    assert figures["commit_to_delivery_p50_ms"] >= 0


@pytest.mark.long
async def test_benchmark_instances_follow_the_cluster_without_a_gap(bench, monkeypatch):
    monkeypatch.setattr(instances, "instance_steps", lambda _: {"two": (2, instances.STEADY)})
    [figures] = figures_of(await instances.measure_instances(bench)).values()
    assert figures["instances_without_a_gap"] == 2
    assert figures["orders_per_s"] > 0


@pytest.mark.long
async def test_the_shard_benchmark_reports_cpu_time_for_each_setup(bench):
    measured = figures_of(await shards.measure_shards(bench))
    for way, figures in zip(shards.WAYS, measured.values(), strict=True):
        assert figures["all_nodes_cpu_us_per_order"] > figures["busiest_node_cpu_us_per_order_of_all"] > 0
        assert ("gateway_cpu_us_per_order" in figures) == way.has_gateway


@pytest.mark.long
async def test_the_neighbours_benchmark_measures_how_large_requests_delay_a_read(bench, monkeypatch):
    monkeypatch.setattr(neighbours, "REPEATS", 20)
    monkeypatch.setattr(neighbours, "ABREAST", 2)
    measured = list(figures_of(await neighbours.measure_neighbours(bench._replace(resting_orders=300))).values())
    steps, costs = measured[: neighbours.STEPS], measured[neighbours.STEPS :]
    for figures in steps:
        assert figures["most_work_before_a_read_ms"] > 0
        assert figures["refused"] == 0 or figures["elections"] > 0
    assert len(costs) == 4
    assert all(figures["ratio"] > 0 for figures in costs)


@pytest.mark.long
async def test_the_binance_benchmark_reports_its_cpu_cost_relative_to_v1(bench):
    measured = figures_of(await binance.measure_binance(bench))
    assert len(measured) == len(binance.LOADS) * len(binance.APIS)
    for name, figures in measured.items():
        assert figures["leader_cpu_us_per_order"] > 0
        assert 0 < figures["refused_percent"] < 50, "some cancels come too late, in every way"
        of_v1 = measured[name.replace("Binance's", "/v1")]["leader_cpu_us_per_order"]
        assert figures["leader_cpu_to_v1"] == round(figures["leader_cpu_us_per_order"] / of_v1, 2)


@pytest.mark.long
async def test_the_fix_benchmark_reports_its_cpu_cost_relative_to_v1(bench):
    measured = figures_of(await fix.measure_fix(bench))
    assert list(measured) == list(fix.LOADS)
    for figures in measured.values():
        assert figures["leader_cpu_to_v1"] > 0
        assert 0 < figures["refused_percent"] < 50, "some cancels come too late, in both ways"


async def test_at_a_fixed_send_rate_a_stall_adds_to_the_latency_of_every_order_due_during_it(monkeypatch):
    stall_s, rate = 0.3, 500
    received = []
    let_pass = Generator._pass

    async def stand_still_first(generator, seconds):
        if generator._from < generator._until == float("inf"):  # The measured time has just begun.
            time.sleep(stall_s)  # noqa: ASYNC251 (it is to hold up the server and the load)
        await let_pass(generator, seconds)

    monkeypatch.setattr(Generator, "_pass", stand_still_first)

    async def answer(connection):
        async for message in connection:
            received.append(json.loads(message)["request_id"])
            report = {"status": "accepted", "origin": "n1", "origin_sequence": 1, "log_index": 1, "timestamp": 1}
            await connection.send(json.dumps({"request_id": received[-1], "report": report}, separators=(",", ":")))

    async with serve(answer, "127.0.0.1", 0) as server:
        host, port = server.sockets[0].getsockname()
        generator = Generator(Load("websocket", 2, rate=rate), [(f"{host}:{port}", "ACME")], ())
        result = await generator.run(seconds=0.6, warm_up_s=0.1)
        for connection in generator._connections:
            connection.transport.abort()
    assert len(result.times_s) == pytest.approx(result.elapsed_s * rate, abs=3)
    # Of the orders that fell due while it stood still, the first half waited for more than half of it.
    assert sum(time_s > stall_s / 2 for time_s in result.times_s) >= 0.9 * rate * stall_s / 2


@pytest.mark.parametrize(
    ("answer", "refused"),
    [
        ({"report": {"status": "accepted", **PLACE}}, False),
        ({"report": {"status": "rejected", **PLACE}}, True),
        ({"error": problem_json(BusyError("the intake is full"))}, None),
    ],
    ids=["accepted", "refused by the exchange", "not taken by the node"],
)
def test_the_load_generator_distinguishes_accepted_rejected_and_busy_responses(answer, refused):
    assert answers_to(answer) == [(7, refused)]


def test_a_pending_order_fails_the_benchmark():
    with pytest.raises(BenchmarkFailedError, match="pending"):
        answers_to({"report": report_to_json("n1.1", 5, None, {})})


def test_the_load_generator_never_repeats_a_request_when_it_reuses_orders():
    """A node would only look up an order that it knows, and so be measured as too fast."""
    commands = list(islice(OrderFlow(1, client_order_id_prefix=PREFIX.decode()), 200))
    sent = [request for _, request in islice(_requests(Load("websocket"), commands), 3 * len(commands))]
    assert len(set(sent)) == len(sent)


def test_cpu_per_order_is_the_cpu_time_of_all_nodes_divided_by_all_orders():
    usage = [{"cpu_s": cpu_s} for cpu_s in (0.012, 0.005, 0.007, 0.008, 0.004, 0.004, 0.03)]
    result = Result(commands=100, elapsed_s=1.0, times_s=[0.001], usage=usage)
    figures = shards._figures(shards.Way(2, has_gateway=True), result)
    assert figures["orders_per_s"] == 100
    assert figures["leader_cpu_us_per_order_of_its_shard"] == 200
    assert figures["follower_cpu_us_per_order_of_its_shard"] == 100
    assert figures["all_nodes_cpu_us_per_order"] == 400
    assert figures["busiest_node_cpu_us_per_order_of_all"] == 120
    assert figures["gateway_cpu_us_per_order"] == 300


@pytest.mark.parametrize("missing", [False, True])
async def test_a_gap_in_the_feed_is_found(missing):
    async def answer(connection):
        await connection.recv()
        for sequence in (1, 2, 4) if missing else (1, 2, 3):
            place = f'"type":"update","symbol":"ACME","sequence":{sequence},"log_index":{sequence},"timestamp":1'
            await connection.send(f'{{"channel":"book",{place},"bids":[["{feed.LAST_PRICE}","1"]]}}')
        await connection.wait_closed()

    async with serve(answer, "127.0.0.1", 0, close_timeout=0.1) as server:
        host, port = server.sockets[0].getsockname()
        following = feed.follow(f"{host}:{port}", 1, 0)
        if missing:
            with pytest.raises(BenchmarkFailedError, match="a gap in the feed"):
                await following
        else:
            assert (await following).complete == 1


def measurement(rate, times_s):
    return Measurement("512 outstanding", "how", {"orders_per_s": rate, "p50_ms": 1.0}, "at the leader", "512", times_s)


def test_several_runs_are_reported_as_medians_in_json_a_table_and_a_plot(tmp_path):
    told = medians([[measurement(rate, [0.01, rate])] for rate in (30.0, 10.0, 20.0)])
    document = told[0].to_json()
    assert document["figures"]["orders_per_s"] == 20.0
    assert document["spread"]["orders_per_s"] == {"least": 10.0, "most": 30.0}
    from hdrh.histogram import HdrHistogram  # noqa: PLC0415 (`make test` collects this file without it)

    histogram = HdrHistogram.decode(document["latencies_us_hdrhistogram"])
    assert (histogram.get_total_count(), histogram.get_value_at_percentile(50)) == (6, pytest.approx(10_000, rel=1e-2))
    console = Console(width=100)
    with console.capture() as shown:
        console.print(report.tables({"cores": 2}, told))
    assert "10..30" in shown.get()
    report.draw(tmp_path / "picture.png", {"cores": 2}, told)
    assert (tmp_path / "picture.png").read_bytes().startswith(b"\x89PNG")


def test_percentile_uses_the_nearest_rank_and_rejects_an_empty_sample():
    assert [percentile([4, 1, 3, 2], share) for share in (0.25, 0.5, 0.51, 1.0)] == [1, 2, 3, 4]
    with pytest.raises(BenchmarkFailedError, match="more --seconds"):
        percentile([], 0.5)


@pytest.mark.long
async def test_the_venue_age_benchmark_reports_figures_for_the_requested_number_of_days(bench):
    (measured,) = await age.measure_age(bench._replace(days=2))
    assert measured.name == "a venue on day 2"
    assert all(value > 0 for value in measured.figures.values())


@pytest.mark.long
async def test_the_history_benchmark_stores_every_trade(bench):
    size, *answers = await history.measure_history(bench._replace(trades=1_500))
    assert size.name == "history of 1,500 trades"
    assert len(answers) == len(history.questions(0))
    with closing(sqlite3.connect(bench.folder / "history.sqlite")) as database:
        assert database.execute("SELECT last_trade_id FROM head").fetchone() == (1_500,)


@pytest.mark.long
@NEEDS_POSTGRES
async def test_the_follow_benchmark_drops_its_postgres_schema_afterwards(bench):
    with postgres() as server:
        copying, lag, cost = await following.measure_following(bench._replace(trades=5_000, database=server.url))
        with psycopg.connect(server.url) as database:
            assert not database.execute("SELECT FROM pg_namespace WHERE nspname LIKE 'raftbook%'").fetchall()
    assert copying.how.startswith("500 trades into PostgreSQL")
    assert lag.times_s
    assert cost.figures["orders_per_s"] > 0


def test_sigterm_stops_the_benchmark_and_its_nodes_and_removes_their_files(tmp_path):
    process = start("cluster", "--seconds", "60", "--data-dir", str(tmp_path))
    deadline = time.monotonic() + 60
    while len(processes_of(tmp_path)) < 4:
        assert time.monotonic() < deadline
        assert process.poll() is None
        time.sleep(0.05)
    process.send_signal(signal.SIGTERM)
    process.communicate(timeout=60)
    assert process.returncode == 128 + signal.SIGTERM
    assert processes_of(tmp_path) == []
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["engine", "--against", "stock"], "use it with cluster or all"),
        (["cluster", "--against", "matching-engine"], "use it with engine or all"),
        (["engine", "--doubling", "--against", "matching-engine"], "does not go with --doubling"),
        (["cluster", "--doubling"], "use it with engine"),
        (["engine", "--subscribers", "5"], "use it with feed or all"),
        (["engine", "--seconds", "0"], "expected a number of seconds above zero"),
        (["moon"], "expected engine, cluster, recovery, feed, instances, shards, neighbours, binance, fix, client"),
        (["cluster", "--scenario", "moon"], "--scenario moon matches none of: one at a time over HTTP at the leader; "),
        (["cluster", "--against", "stock", "--rate", "500"], "--against stock cannot measure 500 orders/s"),
        (["cluster", "--plot", "picture"], "must end in .png or .svg"),
    ],
)
def test_invalid_benchmark_options_exit_with_2_and_an_explanation(raftbook, arguments, words):
    result = raftbook("bench", *arguments)
    assert (result.exit_code, result.stdout) == (2, "")
    assert words in result.stderr


def test_the_stock_baseline_imports_pysyncobj_without_raftbooks_patches():
    """raftbook's `replication.syncobj` changes PySyncObj for the whole process that imports it."""
    code = "import raftbook.extras.bench.kit.processes, raftbook.extras.bench.kit.stock_node, sys; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, timeout=60)
    assert "pysyncobj" in loaded.stdout.split()
    assert "raftbook.cluster.replication.syncobj" not in loaded.stdout.split()
