"""The examples for the exchange in memory, and a copy of one in another process."""

import copy
import multiprocessing
import re
import runpy
from concurrent.futures import ProcessPoolExecutor

import gymnasium
import pytest
from gymnasium.utils.env_checker import check_env

from tests.extras.binance.clients.environments import EXAMPLES
from tests.support.used_exchange import future, used_exchange

pytestmark = pytest.mark.system


def run(name):
    runpy.run_path(str(EXAMPLES / "simulations" / name), run_name="__main__")


def test_zero_intelligence_traders_capture_almost_all_gains_from_trade(monkeypatch, capsys):
    monkeypatch.setattr("sys.argv", ["", "3"])
    run("zero_intelligence.py")
    assert 95 < float(re.search(r"3 seeds: mean (.*?)%", capsys.readouterr().out)[1]) <= 100


@pytest.mark.filterwarnings("error")
def test_the_environment_passes_the_gymnasium_check_and_a_copy_behaves_the_same(capsys):
    run("trading_env.py")
    assert re.search(r"gains -?[1-9]", capsys.readouterr().out)
    with gymnasium.make("Trading-v0") as env:
        check_env(env.unwrapped)
        env.reset(seed=2)
        with copy.deepcopy(env) as ahead:
            rewards = [ahead.step(action)[1] for action in (0, 1, 0, 0)]
        assert rewards == [env.step(action)[1] for action in (0, 1, 0, 0)]
        assert [*map(bool, rewards)] == [False, True, True, False]


def test_an_exchange_copied_to_a_spawned_process_behaves_identically():
    with used_exchange() as exchange, ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as worker:
        assert worker.submit(future, exchange).result() == future(exchange)
