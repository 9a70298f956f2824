"""An order file needs only the shards of its own symbols."""

import pytest

from cli.extras.files.bulk_submission import BulkSubmission, LostAnswers
from cli.extras.files.order_file import FileCommand
from cli.extras.files.repeats import repeated_lines
from tests.extras.shards.conftest import client, market, symbols  # noqa: F401 (fixtures)
from tests.support.sample_orders import order

# ruff: noqa: F811


@pytest.mark.parametrize("count", [3, 201])
async def test_repeated_orders_are_found_while_another_shard_is_down(market, client, count):
    await market.http.post("/v1/orders", json=order("o2", symbol="AJAX"))
    market.links["south"].is_cut = True
    orders = {("AJAX" if line == 2 else "ACME", "alice", f"o{line}"): line for line in range(1, count + 1)}
    assert await repeated_lines(client, orders, 0) == [2]


async def test_an_id_that_only_another_shard_knows_is_no_repeat(market, client):
    await market.http.post("/v1/orders", json=order("a", symbol="BETA"))
    await market.http.post("/v1/orders", json=order("b", symbol="BETA"))
    assert await repeated_lines(client, {("ACME", "alice", "a"): 1, ("BETA", "alice", "b"): 2}, 0) == [2]


async def test_a_symbol_of_no_shard_is_refused_and_explained(client, tmp_path):
    async def commands():
        yield FileCommand(1, {"op": "new", **order("a", symbol="NONE")}, None, False)

    bulk = BulkSubmission(commands(), lambda _: None, LostAnswers(tmp_path / "lost"), is_pipe=False)
    await bulk.run(client, lambda: None)
    assert bulk.counts == {"rejected": 1}
    assert "NONE" in bulk.summary(is_resumed=False)
