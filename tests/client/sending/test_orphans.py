"""After `cancel_all`, no order of a canceled call is open or can enter, however late its request arrives."""

import asyncio
import json

import pytest

from raftbook.client.sending.submitting import Submitting
from raftbook.errors import OutcomeUnknownError
from tests.client.commands import new
from tests.support.contracts import CONTRACTS
from tests.support.sample_orders import ACME


class SlowNetwork:
    """Holds back the requests of canceled calls until `arrive`."""

    def __init__(self, client) -> None:
        self._client, self._fetch, self._held = client, client._connection.http._fetch, []
        self.is_holding, self.arrives_after, self.sent = False, None, []
        connection = client._connection
        connection.http._fetch = self._send
        connection.submitting = Submitting(connection.http, connection.nodes, connection.pending)  # It has only HTTP.

    async def _send(self, url, request):
        if request.method == "POST" and self.is_holding:
            self._held.append((url, request))
            await asyncio.Future()
        response = await self._fetch(url, request)
        if request.method == "POST":
            self.sent += (ops := [one["op"] for one in json.loads(request.content)])
            if self.arrives_after in ops:
                await self.arrive()
        return response

    async def cancel_calls(self, *batches) -> None:
        await self._client.cluster()
        self.is_holding = True
        calls = [asyncio.create_task(self._client.submit_many(batch)) for batch in batches]
        await asyncio.sleep(0.1)
        self.is_holding = False
        for call in calls:
            call.cancel()
        await asyncio.gather(*calls, return_exceptions=True)

    async def arrive(self) -> None:
        while self._held:
            await self._fetch(*self._held.pop())


@pytest.fixture
def network(client):
    return SlowNetwork(client)


async def open_ids(client):
    return sorted(order["client_order_id"] for order in await client.orders())


@pytest.mark.parametrize("arrives_after", ["cancel_all", "cancel", None])
async def test_no_order_of_concurrent_canceled_calls_outlives_cancel_all(client, network, arrives_after):
    pair = {"op": "new_list", "list_type": "oto", "symbol": "ACME", "account": "alice"}
    pair["orders"] = [{"side": "buy", "price": 1, "quantity": 1}, {"side": "sell", "price": 200}]
    await network.cancel_calls([pair], *([new(f"a{call}"), new(f"b{call}")] for call in range(4)))
    network.arrives_after, began_at = arrives_after, asyncio.get_running_loop().time()
    assert (await client.cancel_all("alice"))["status"] == "accepted"
    assert (network.sent[0], asyncio.get_running_loop().time() - began_at < 0.1) == ("cancel_all", True)
    await network.arrive()
    assert await open_ids(client) == []


@pytest.mark.parametrize(
    ("scope", "left"),
    [({}, ["bobs"]), ({"symbol": "ACME"}, ["bobs", "other"]), ({"side": "sell"}, ["bid", "bobs", "other"])],
)
async def test_orphans_of_other_accounts_symbols_and_sides_stay(client, network, scope, left):
    await client.add_instrument({**ACME, "symbol": "OTHER"})
    orders = new("bid"), new("ask", side="SELL", price="999"), new("other", symbol="OTHER"), new("bobs", account="bob")
    await network.cancel_calls(orders, [new("last", side="sell", price="999")])
    network.arrives_after = "cancel_all"
    await client.cancel_all("alice", **scope)
    assert await open_ids(client) == left


async def test_an_order_after_the_cancel_all_of_a_batch_stays(client, network):
    await network.cancel_calls([new("a")], [new("b")])
    network.arrives_after = "cancel_all"
    await client.submit_many([{"op": "cancel_all", "account": "alice"}, new("newer")])
    assert await open_ids(client) == ["newer"]


async def test_cancel_all_sends_nothing_more_for_orphans_that_it_has_fenced(client, network):
    await network.cancel_calls([new("a")])
    await client.cancel_all("alice")
    await client.cancel_all("alice")
    assert network.sent == ["cancel_all"] * 2


async def test_without_stamps_cancel_all_waits_for_the_time_limit_of_an_orphan(client, nodes, network):
    nodes.views[0].takes_stamps = False
    await network.cancel_calls([new("a")])
    cancel = asyncio.create_task(client.cancel_all("alice"))
    await asyncio.sleep(1)
    await network.arrive()
    await asyncio.sleep(1)
    assert (cancel.done(), await open_ids(client)) == (False, [])
    nodes.service.pass_time(6 * 10**9)
    assert (await cancel)["status"] == "accepted"


async def test_cancel_all_raises_if_an_orphan_may_still_enter(client, nodes, network):
    nodes.views[0].takes_stamps = False
    await network.cancel_calls([new("a", valid_for_s=3600)])
    with pytest.raises(OutcomeUnknownError, match="may still enter the book") as caught:
        await client.cancel_all("alice")
    assert list(caught.value.client_order_ids) == ["a"]


@pytest.mark.parametrize("price", ["-5", -0.5, 0, "1,500"])
async def test_orphans_whose_price_only_a_node_can_read_are_canceled_too(client, network, price):
    await client.submit_many(CONTRACTS)
    pair = {"op": "new_list", "list_type": "oto", "symbol": "POWER", "account": "alice"}
    pair["orders"] = [{"side": "buy", "price": price, "qty": 1}, {"side": "sell", "price": 2000}]
    await network.cancel_calls([pair], [new("a", symbol="POWER", price=price, quantity=1)], [new("last")])
    network.arrives_after = "cancel_all"
    await client.cancel_all("alice")
    assert await open_ids(client) == []
    assert len(await client.orders(account="alice", status="canceled")) >= 3, "the orphans did enter"


async def test_a_cancel_all_with_a_time_limit_covers_orphans(client, network):
    await network.cancel_calls([new("a")], [new("b")])
    network.arrives_after = "cancel_all"
    await client.submit({"op": "cancel_all", "account": "alice", "valid_for_s": 2})
    assert await open_ids(client) == []
