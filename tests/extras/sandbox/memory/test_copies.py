"""A copy has the future of its original, and so has an exchange whose clock is moved in other steps."""

import copy
import pickle

import pytest

import raftbook
from raftbook.cluster.config.cluster_file import load_config, shipped_configs
from tests.support.used_exchange import future, living, used_exchange


def pickled(exchange):
    return pickle.loads(pickle.dumps(exchange))


@pytest.mark.parametrize(("copied", "step_s"), [(copy.deepcopy, None), (pickled, 1)])
def test_a_copy_behaves_like_its_original_and_does_not_affect_it(copied, step_s):
    with used_exchange(step_s) as original, original.local_book("BTCUSDT") as book:
        before = book.depth()
        with copied(original) as first, copied(first) as second:
            futures = [future(first), future(second)]
        assert book.depth() == before
        assert futures == [future(original)] * 2
    with pytest.raises(RuntimeError, match="closed"):
        copied(original)


def test_every_configuration_can_be_pickled():
    for name in shipped_configs():
        config = load_config(name, {})
        assert pickled(config) == copy.deepcopy(config) == config


def test_the_at_method_returns_a_client_of_the_same_exchange():
    with raftbook.in_memory("single") as exchange:
        other, before = exchange.at(exchange.url), exchange.log_time_now
        other.advance(1)
        assert exchange.log_time_now == before + 10**9


def test_simulated_trading_with_a_fixed_step_is_the_same_however_the_clock_is_advanced():
    def watch(*steps):
        with living(1.5) as exchange:
            began = exchange.log_time_now
            for seconds in steps:
                exchange.advance(seconds)
            assert {(one["timestamp"] - began) / 1e9 for one in exchange.trades("BTCUSDT")} == {0, 1.5, 3, 4.5}
            return exchange.node(state_digest=True)

    assert watch(4.5) == watch(*[0.1] * 45) == watch(1.499999999, 0, 2.000000001, 1)


def test_an_invalid_simulation_step_length_is_refused():
    for step_s in (0, -1, 1e-6, float("inf"), "1", True):
        with pytest.raises((ValueError, TypeError), match=r"^step_s: expected"):
            living(step_s)
    with pytest.raises(ValueError, match="add traders=True"):
        raftbook.in_memory(step_s=1)
