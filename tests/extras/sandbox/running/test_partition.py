"""The fault `partition`, with real nodes."""

import httpx2
import pytest

from raftbook.errors import ProblemError
from raftbook.sandbox import Sandbox
from tests.support.waiting import block_until

pytestmark = [pytest.mark.system, pytest.mark.xdist_group("three nodes in a sandbox")]

DEADLINE_S = 120
ORDER = {"symbol": "BTCUSDT", "account": "bot", "side": "buy", "quantity": "0.01", "price": "50000", "valid_for_s": 600}


@pytest.fixture(scope="module")
def three_nodes():
    with Sandbox(nodes=3, symbols="BTCUSDT") as sandbox:
        yield sandbox


@pytest.fixture
def sandbox(three_nodes):
    three_nodes.reset()
    return three_nodes


def get(url, path):
    return httpx2.get(url + path, trust_env=False, timeout=DEADLINE_S).raise_for_status().json()


def cut_with_pending_order(sandbox):
    """Returns the URL of the lone node, which has lost its peers and then taken an order."""
    lone = sandbox.urls[int(sandbox.fail("partition")["cut_off"][1:]) - 1]
    block_until(lambda: get(lone, "/v1/node")["connected_peers"] == [], deadline_s=DEADLINE_S)
    answer = httpx2.post(f"{lone}/v1/orders?wait_s=0.2", json=ORDER, trust_env=False, timeout=DEADLINE_S)
    assert answer.json()["report"]["status"] == "pending"
    return lone


def prices(sandbox):
    return {url: float(get(url, "/api/v3/ticker/price?symbol=BTCUSDT")["price"]) for url in sandbox.urls}


def order_counts(sandbox):
    return [len(get(url, "/v1/orders?account=bot&consistency=linearizable")) for url in sandbox.urls]


def test_the_majority_keeps_trading_and_a_pending_order_runs_once_after_healing(sandbox):
    lone = cut_with_pending_order(sandbox)
    sandbox.set_price("BTCUSDT", 59_000)
    assert prices(sandbox) == {**dict.fromkeys(sandbox.urls, 59_000), lone: 60_000}
    for kind in ("partition", "kill_leader"):
        with pytest.raises(ProblemError, match="is cut off; wait"):
            sandbox.fail(kind)
    sandbox.end_faults()
    assert prices(sandbox) == dict.fromkeys(sandbox.urls, 59_000)
    assert order_counts(sandbox) == [1, 1, 1]


def test_a_partition_with_a_duration_heals_by_itself(sandbox):
    sandbox.fail("partition", seconds=1)
    block_until(lambda: get(sandbox.url, "/sandbox")["cut_off"] is None, deadline_s=DEADLINE_S)
    assert order_counts(sandbox) == [0, 0, 0]


def test_a_reset_heals_a_partition_and_forgets_its_pending_order(sandbox):
    cut_with_pending_order(sandbox)
    sandbox.reset()
    assert get(sandbox.url, "/sandbox")["cut_off"] is None
    assert order_counts(sandbox) == [0, 0, 0]


def test_a_sandbox_with_two_nodes_refuses_the_partition_fault():
    with Sandbox(nodes=2, symbols="BTCUSDT") as sandbox, pytest.raises(ProblemError, match="--nodes 3"):
        sandbox.fail("partition")
