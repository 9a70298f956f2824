"""An instance passes on that the venue refuses new orders, and its cancels still run."""

import asyncio

import pytest

from tests.instance.conftest import refusal
from tests.support.sample_orders import order


@pytest.mark.wide
async def test_an_instance_forwards_cancels_while_the_venue_refuses_orders(venue):
    client = (await venue.instance()).client
    venue.enter(*(f"alice buy 1 ACME @ 100 id=a{number}" for number in range(3)))
    for node in venue.nodes.values():
        node._member.space.history_fault = "its history is locked"
    new = {"op": "new", **order("b1")}
    cancels = [{"op": "cancel", "account": "alice", "client_order_id": f"a{number}"} for number in range(3)]

    assert await refusal(client.submit(new)) == (409, "orders_refused")
    assert (await client.submit(cancels[0]))["status"] == "accepted"
    assert [report["status"] for report in await client.submit_many([new, cancels[1]])] == ["rejected", "accepted"]
    async with client.session() as session:
        refused, canceled = await asyncio.gather(session.send(new), session.send(cancels[2]), return_exceptions=True)
    assert (refused.code, canceled["status"]) == ("orders_refused", "accepted")
    assert "its history is locked" in refused.detail
    assert not venue.leader.state.exchange.orders("alice")
