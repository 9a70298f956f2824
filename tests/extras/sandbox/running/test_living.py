"""Sandboxes that move: the command, recorded prices, and several nodes."""

import json
import os
import signal
import subprocess
import sys
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection

import httpx2
import pytest

from raftbook.errors import ConfigError, ProblemError
from raftbook.sandbox import Sandbox
from tests.support.waiting import block_until

pytestmark = pytest.mark.system

DEADLINE_S = 120


def refuses(url):
    try:
        httpx2.get(f"{url}/healthz", trust_env=False)
    except httpx2.TransportError as error:
        return isinstance(error, httpx2.ConnectError)
    return False


@pytest.mark.parametrize("ending", [signal.SIGINT, signal.SIGKILL])
def test_the_sandbox_command_simulates_trades_and_stops_its_nodes_on_exit(tmp_path, program_at, ending):
    # Whoever starts the tests in the background has SIGINT ignored, and the command would ignore it as well.
    command = ["env", "--default-signal=INT", sys.executable, "-m", "cli", "sandbox", "--port", "0"]
    command += ["--seed", "7", "--symbols", "BTCUSDT"]
    environment = {**os.environ, "TMPDIR": str(tmp_path)}
    with subprocess.Popen([*command, "-o", "json"], stdout=subprocess.PIPE, env=environment) as process:
        try:
            told = json.loads(process.stdout.readline())
            url, fix = told["url"], told["fix_address"]
            assert told == {"url": url, "urls": [url], "fix_address": fix, "fix_addresses": [fix], "seed": 7}
            assert told["url"].startswith("http://127.0.0.1:")
            bot = program_at(told["url"])
            block_until(lambda: bot.prices() != {"BTCUSDT": "60000.00000000"}, deadline_s=DEADLINE_S)
        finally:
            process.send_signal(ending)
    block_until(lambda: refuses(told["url"]), deadline_s=DEADLINE_S)
    assert ending is signal.SIGKILL or list(tmp_path.iterdir()) == []


def test_a_signal_ends_the_command_while_it_reads_a_file(tmp_path):
    os.mkfifo(endless := tmp_path / "exchangeInfo.json")
    command = [sys.executable, "-m", "cli", "sandbox", "--port", "0", "--exchange-info", endless]
    with subprocess.Popen(command, env={**os.environ, "TMPDIR": str(tmp_path)}) as process, endless.open("w"):
        process.terminate()
        assert process.wait(60) == 128 + signal.SIGTERM
    assert list(tmp_path.iterdir()) == [endless]


def test_playback_trades_at_the_high_and_low_of_each_candle_and_stays_at_the_last_price(tmp_path, program_at):
    rows = ["time,open,high,low,x", "2021-05-19 00:00,42000,42100,41000,41500"]
    rows += ["2021-05-19 00:01,41500,43000.01,30000,36000", "2021-05-19 00:02,36000,37000,35000,36500.5"]
    rows += ["2021-05-19 00:03,70000,70000,70000,70000"]
    (tmp_path / "crash.csv").write_text("\n".join(rows))
    with Sandbox(prices=tmp_path / "crash.csv", symbols="BTCUSDT", speed=240, columns="close=x") as sandbox:
        bot = program_at(sandbox.url)

        def traded():
            trades = bot.http.get("/api/v3/trades", params={"symbol": "BTCUSDT", "limit": 1000}).json()
            return [float(trade["price"]) for trade in trades]

        block_until(lambda: traded()[-3:] == [70_000] * 3, deadline_s=DEADLINE_S)
        assert {42_100, 41_000, 43_000.01, 30_000, 37_000, 35_000} <= set(traded())
        assert min(traded()) == 30_000
        assert not [price for price in traded() if 45_000 < price < 70_000], "nothing trades in a gap"


def test_an_invalid_price_file_is_reported_before_the_sandbox_starts(tmp_path):
    (tmp_path / "notes.csv").write_text("nothing,here\n")
    with pytest.raises(ConfigError, match=r"cannot start: .*notes\.csv"), Sandbox(prices=tmp_path / "notes.csv"):
        pass


def test_controls_apply_to_all_three_nodes_and_survive_a_leader_kill(program_at):
    with Sandbox(nodes=3, symbols="BTCUSDT") as sandbox:
        bots = dict(zip(("n1", "n2", "n3"), map(program_at, sandbox.urls), strict=True))
        bots["n3"].http.post("/sandbox/price", json={"symbol": "BTCUSDT", "price": "59000"})
        assert [bot.prices() for bot in bots.values()] == [{"BTCUSDT": "59000.00000000"}] * 3
        sandbox.fail("ban")
        assert [bots[node].rest().status_code for node in ("n2", "n3")] == [418, 200]
        for asks_leader in (True, False):
            leader = block_until(lambda: bots["n1"].http.get("/v1/node").json()["leader"], deadline_s=DEADLINE_S)
            asked = leader if asks_leader else next(node for node in bots if node != leader)
            killed = bots[asked].http.post("/sandbox/faults", json={"kind": "kill_leader", "seconds": 600})
            down = str(bots[killed.json()["killed"]].http.base_url)
            block_until(lambda down=down: refuses(down), deadline_s=DEADLINE_S)
            with pytest.raises(ProblemError, match="not back yet"):
                sandbox.fail("kill_leader")
            sandbox.set_price("BTCUSDT", 58_000 + asks_leader)
            sandbox.end_faults()
            assert not refuses(down)
        block_until(lambda: [len(bot.open_orders()) for bot in bots.values()] == [1, 1, 1], deadline_s=DEADLINE_S)
        sandbox.fail("kill_leader", seconds=600)
        sandbox.reset()
        assert [(bot.prices(), bot.open_orders()) for bot in bots.values()] == [({"BTCUSDT": "60000.00000000"}, [])] * 3

        # Resets that come while the leader is being killed. Any node may lead by then, so two are asked.
        with ExitStack() as stack:
            kill, *resets = connections = [
                HTTPConnection(url.removeprefix("http://"), timeout=DEADLINE_S) for url in sandbox.urls
            ]
            for connection in connections:
                stack.enter_context(closing(connection)).connect()
            kill.request("POST", "/sandbox/faults", '{"kind": "kill_leader", "seconds": 600}')
            for reset in resets:
                with suppress(ConnectionError):  # Its node is the killed one.
                    reset.request("POST", "/sandbox/reset")
            killed = json.load(kill.getresponse())["killed"]
            for node, reset in zip(("n2", "n3"), resets, strict=True):
                assert node == killed or reset.getresponse().status == 200
