"""The examples run as a user runs them. Clients of Binance get a network of their own, where port 8101 is free."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from decimal import Decimal
from pathlib import Path

import pytest
import yaml

from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from raftbook.sandbox import Sandbox
from tests.extras.binance.clients.environments import CLIENTS, EXAMPLES, GENERATOR, PYTHON
from tests.support.documented_commands import steps_of
from tests.support.examples import CLIENT, need, run

pytestmark = pytest.mark.system


@pytest.mark.long
def test_a_client_that_is_generated_from_openapi_trades_and_reads_errors(tmp_path):
    need(GENERATOR)
    (tmp_path / "settings.yml").write_text("post_hooks: []")  # They only format the code.
    script = shutil.copy(Path(__file__).with_name("use_generated_client.py"), tmp_path)
    with Sandbox() as sandbox:
        options = ("--url", f"{sandbox.url}/openapi.json", "--meta", "none", "--config", "settings.yml")
        generate = (GENERATOR.python.with_name(GENERATOR.package), "generate", *options)
        told = subprocess.run(generate, cwd=tmp_path, capture_output=True, text=True, check=True).stderr
        assert told.count("WARNING") == told.count("Unsupported content type application/cbor") > 0, told
        subprocess.run([GENERATOR.python, script, sandbox.url], check=True)


def test_the_example_ci_workflow_passes_the_bot_tests_and_the_tests_in_the_docs(tmp_path):
    need(CLIENT["ccxt"])
    _, python, install, test = yaml.safe_load((EXAMPLES / "workflow.yml").read_text())["jobs"]["tests"]["steps"]
    assert python["with"]["python-version"] == f"{sys.version_info.major}.{sys.version_info.minor}"
    assert shlex.split(install["run"]) == ["pip", "install", "ccxt", "pytest", "git+$RAFTBOOK_GIT_URL"]
    assert "RAFTBOOK_GIT_URL" in install["env"]

    project = shutil.copytree(EXAMPLES / "ccxt_bot", tmp_path / "bot")
    shown = [step.text for step in steps_of(PROJECT_FOLDER / "docs/sandbox.md") if step.how == "pytest"]
    for number, text in enumerate(shown):
        (project / f"test_page_{number}.py").write_text(text)
    # ccxt pins other versions than our locks do. Its blocking client is plain Python, and runs with ours too.
    (tmp_path / "ccxt").symlink_to(CLIENT["ccxt"].folder / "lib" / f"python{PYTHON}" / "site-packages" / "ccxt")
    output = run(test["run"], project, PYTHONPATH=str(tmp_path), PYTEST_ADDOPTS="-p no:schemathesis")
    assert " 5 passed" in output


@pytest.mark.long
def test_freqtrade_buys_and_sells_by_its_sample_strategy(tmp_path):
    """If the strategy does not buy any more, find_seed.py finds another seed."""
    need(CLIENT["freqtrade"])
    program = EXAMPLES / "freqtrade" / "trade.py"
    shown = re.search(r"^ +(raftbook sandbox run .*) trade.py$", program.read_text(), re.MULTILINE)[1]
    command = f"{shown} {shlex.quote(str(program))} 2>&1"
    # Once more if a candle has ended meanwhile.
    output = run(f"{command} || {{ [ $? = 75 ] && {command}; }}", tmp_path, CLIENT["freqtrade"].python.parent)
    assert "did not know these requests" not in output
    prices = {side: float(price) for side, price in re.findall(r"^(buy|sell) \S+ BTC at (\S+)$", output, re.MULTILINE)}
    assert prices == pytest.approx({"buy": 60_000, "sell": 63_000}, abs=50)


@pytest.mark.parametrize("is_long", [False, pytest.param(True, marks=pytest.mark.long)])
def test_each_client_example_buys_in_the_sandbox(tmp_path, is_long):
    """A sandbox has no TLS, so the script of cryptofeed runs its example. The sandbox ends with the namespace."""
    clients = {client.example: client for client in CLIENTS if client.example.suffix == ".py"}
    clients[EXAMPLES / "clients" / "with_ccxt_at_several_nodes.py"] = CLIENT["ccxt"]
    assert {*clients} == {*(EXAMPLES / "clients").glob("*.py")}
    clients = {example: client for example, client in clients.items() if client.is_long == is_long}
    need(*clients.values())
    programs = [shlex.join([str(one.python), str(example)]) for example, one in clients.items() if not one.needs_tls]
    start = "mkfifo opened; raftbook sandbox --symbols BTCUSDT > opened & read -r line < opened"
    output = run("; ".join([start, *programs]), tmp_path)
    bought = map(Decimal, re.findall(r"bought ([\d.]+) at \d{5}", output))  # One program prints each of its fills.
    assert sum(bought) == len(programs) * Decimal("0.001") > 0, output


LATE_RETRY = """
import asyncio
from with_ccxt_at_several_nodes import ask, exchange

async def main():
    async with exchange:
        order = ("BTC/USDT", "market", "buy", 0.001, None, {"clientOrderId": "a1", "recvWindow": 1_000})
        first = await ask("create_order", *order)
        await asyncio.sleep(1.1)
        again = await ask("create_order", *order)
        print(again["id"] == first["id"], again["filled"])

asyncio.run(main())
"""


def test_the_failover_example_finds_an_order_that_it_repeats_after_its_window(tmp_path):
    need(CLIENT["ccxt"])
    shutil.copy(EXAMPLES / "clients" / "with_ccxt_at_several_nodes.py", tmp_path)
    script = f"""
        for id in n1 n2 n3; do raftbook node start --config spot-3 --id $id 2> $id.log & done
        until curl -sf http://127.0.0.1:8101/v1/book/BTCUSDT; do sleep 0.2; done
        raftbook submit sell 0.01 BTCUSDT @ 60000 --account bob
        {shlex.join([str(CLIENT["ccxt"].python), "-c", LATE_RETRY])}
    """
    assert "True 0.001" in run(script.strip(), tmp_path, KEY="alice")


def test_each_fault_breaks_the_naive_bot_but_not_the_careful_bot(tmp_path):
    project = shutil.copytree(EXAMPLES / "faults", tmp_path / "faults")
    assert " 5 passed, 5 xfailed" in run("pytest -p no:schemathesis", project)


def test_the_notebook_trades_and_plots_a_chart(tmp_path):
    cells = json.loads((EXAMPLES / "market.ipynb").read_text())["cells"]
    program = "\n".join("".join(cell["source"]) for cell in cells if cell["cell_type"] == "code")
    drawn = "\nprint(len(candles), len(fills), len(axes.lines), len(axes.collections))"
    output = subprocess.check_output(
        [sys.executable, "-c", program + drawn], cwd=tmp_path, env={**os.environ, "MPLBACKEND": "agg"}, text=True
    )
    candles, fills, lines, markers = map(int, output.splitlines()[-1].split())
    assert candles >= 20
    assert fills >= 2
    assert (lines, markers) == (1, 2)
