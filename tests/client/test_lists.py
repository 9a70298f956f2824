"""Lists of orders: each gets its id once, so a copy is never entered."""

import asyncio
from datetime import UTC, datetime

import pytest

from raftbook.client.policy.failures import LostAnswerError
from raftbook.client.sending.outgoing import Outgoing, outcome_unknown
from raftbook.client.sending.repeats import may_be_repeated
from raftbook.client.sending.submitting import Submitting
from raftbook.client.transport.binary import order_bytes
from raftbook.client.values.arguments import as_document
from raftbook.errors import OutcomeUnknownError
from tests.support.sample_orders import bracket


@pytest.mark.usefixtures("without_stamps")
async def test_an_order_list_resent_to_a_second_node_is_executed_once(client, nodes):
    asyncio.get_running_loop().call_later(5, nodes.service.resume)
    nodes.service.stall()
    report = await client.submit_list("otoco", bracket()["orders"], symbol="ACME", account="alice")
    assert "duplicate" not in report
    assert await client.orders() == report["orders"]
    assert await client.orders(status="inactive") == report["orders"][1:]


def test_an_order_list_gets_a_generated_id_that_makes_it_safe_to_resend():
    command = {"op": "new_list", **bracket(None)}
    command["orders"][0]["expire_time"] = datetime.fromtimestamp(2_000_000_000, UTC)
    document = as_document(command)
    command["orders"][1]["price"] = "1"
    assert (document["orders"][0]["expire_time"], document["orders"][1]["price"]) == (2 * 10**18, "110")
    assert (may_be_repeated(command), may_be_repeated(document)) == (False, True)
    assert order_bytes(document) is not None

    name = document["client_list_id"]
    with pytest.raises(OutcomeUnknownError, match=f"the same client_list_id, here {name}") as raised:
        raise outcome_unknown([Outgoing(document)], "lost")
    assert list(raised.value.client_order_ids) == [f"{name}-1", f"{name}-2", f"{name}-3"]


@pytest.mark.wide
async def test_after_a_lost_answer_every_submit_method_advises_how_to_retry_safely(client, monkeypatch):
    async def lose(*_, **__):
        raise LostAnswerError("it broke")

    monkeypatch.setattr(Submitting, "_over_http", lose)
    for command, advice in (
        ({"op": "new_list", **bracket(None)}, "the same client_list_id, here cl-"),
        ({"op": "cancel_all"}, "check what they have changed"),
    ):
        with pytest.raises(OutcomeUnknownError, match=advice):
            await client.submit_once([command])
        with pytest.raises(OutcomeUnknownError, match=rf"of the input on \(.*\); .*{advice}[^)]*$"):
            await anext(client.pipeline([command]))
