"""If the venue's answer is lost, the instance's 504 names the orders in doubt."""

import asyncio

import pytest
from starlette.responses import PlainTextResponse

from raftbook.client import Session
from raftbook.errors import OutcomeUnknownError, ProblemError
from raftbook.formats.json import dumps
from tests.client.commands import new


@pytest.mark.parametrize(
    ("path", "body", "positions", "ids", "reasons"),
    [
        ("/v1/orders", new("a"), [0], ["a"], [None]),
        ("/v1/commands", [new("a"), {"op": "buy"}, new("b")], [0, 2], ["a", "b"], [None, "malformed", None]),
    ],
    ids=["one order", "a batch with an invalid element"],
)
async def test_a_504_over_http_lists_the_orders_in_doubt(venue, path, body, positions, ids, reasons):
    instance = await venue.instance()
    await instance.client.submit(new("first"))
    for listener in venue.listeners.values():
        listener.hang()

    with pytest.raises(ProblemError) as raised:
        await instance.client._connection.http.request(
            instance.url, "POST", path, {"wait_s": "2"}, dumps(body), timeout_s=60
        )

    members = raised.value.members
    assert (raised.value.status, members["positions"], members["client_order_ids"]) == (504, positions, ids)
    assert [report and report["reason"] for report in members["reports"]] == reasons


async def test_an_outcome_unknown_error_over_the_websocket_lists_the_orders_in_doubt(venue):
    stream = await (await venue.instance()).client._connection.streams().open()
    await stream.send(new("first"))
    await stream.receive()
    for listener in venue.listeners.values():
        listener.hang()

    await stream.send(new("a"))
    answer = await stream.receive()
    await stream.close()

    assert (answer["error"]["code"], answer["error"]["client_order_ids"]) == ("outcome_unknown", ["a"])


async def test_an_order_known_to_be_pending_gets_a_pending_report(venue, monkeypatch):
    stream = await (await venue.instance()).client._connection.streams().open()
    lost = asyncio.get_running_loop().create_future()
    lost.set_exception(OutcomeUnknownError("lost", [0], ["a"], [{"status": "pending"}]))
    monkeypatch.setattr(Session, "send", lambda *_, **__: lost)

    await stream.send(new("a"))
    answer = await stream.receive()
    await stream.close()

    assert answer["report"]["status"] == "pending"


async def test_a_503_from_a_proxy_gives_a_forwarded_order_an_unknown_outcome(venue):
    instance = await venue.instance()
    await instance.client.submit(new("first"))
    venue.apps.update(dict.fromkeys(venue.apps, PlainTextResponse("upstream reset", 503)))

    with pytest.raises(ProblemError) as order:
        await instance.client._connection.http.request(
            instance.url, "POST", "/v1/orders", {"wait_s": "0"}, dumps(new("a")), timeout_s=60
        )
    with pytest.raises(ProblemError) as read:
        await instance.client.orders(account="alice")

    assert (order.value.code, read.value.code) == ("outcome_unknown", "no_node")
