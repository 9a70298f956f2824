"""What a client makes of commands in other exchanges' words, and of arguments that are no commands or names."""

import pytest

from raftbook.client import RaftbookClient
from raftbook.client.sending.repeats import may_be_repeated
from raftbook.client.values.arguments import as_document
from raftbook.errors import InvalidCommandError
from raftbook.vocabulary.commands import CancelAll
from tests.client.commands import new

FOREIGN = {"side": "BUY", "type": "LMT", "tif": "GTC", "ticker": "ACME", "acct": "alice", "px": "100.25", "qty": 5}


async def over_http(client, command):
    return await client.submit(command)


async def over_websocket(client, command):
    async with client.session() as session:
        return await session.submit(command)


async def in_a_pipeline(client, command):
    ((_, report),) = [answer async for answer in client.pipeline([command])]
    return report


WAYS = pytest.mark.parametrize("submit", [over_http, over_websocket, in_a_pipeline])


@pytest.mark.sweep
@WAYS
@pytest.mark.parametrize("encoding", ["json", "cbor"])
async def test_an_order_with_another_exchanges_field_names_is_accepted(nodes, submit, encoding):
    async with RaftbookClient(nodes.first, encoding=encoding) as client:
        report = await submit(client, FOREIGN)
        assert report["status"] == "accepted", report
        order = report["order"]
        assert (order["side"], order["order_type"], order["quantity"]) == ("buy", "limit", "5")
        assert order["client_order_id"].startswith("cl-")

        again = await submit(client, {**FOREIGN, "clOrdId": order["client_order_id"]})
        assert (again["duplicate"], again["order"]["order_id"]) == (True, order["order_id"])

        canceled = await submit(client, {"op": "DELETE", "acct": "alice", "orderId": order["order_id"]})
        assert canceled["order"]["status"] == "canceled"


@pytest.mark.parametrize("command", [FOREIGN, {"op": "PLACE", **FOREIGN}, {"op": "Delete", "orderId": 1}])
def test_a_command_with_aliased_field_names_is_still_safe_to_resend(command):
    assert may_be_repeated(as_document(command))


@pytest.mark.sweep
@WAYS
@pytest.mark.parametrize("command", ["buy", None, 7, ["buy"], ("new", "ACME")])
async def test_a_value_that_is_not_a_command_is_refused_with_an_example(client, submit, command):
    with pytest.raises(TypeError, match=r'^command: expected a mapping such as \{"op": "new", .*; got ') as refused:
        await submit(client, command)
    assert str(refused.value).endswith(repr(command))


@pytest.mark.parametrize("commands", ["buy", 7, None, new("a1"), CancelAll("alice")])
async def test_batch_methods_refuse_an_argument_that_is_not_a_list_of_commands(client, commands):
    for attempt in (client.submit_many(commands), client.submit_once(commands), anext(client.pipeline(commands))):
        with pytest.raises(TypeError, match=r'^commands: expected a list such as \[\{"op": "new", .*\]; got '):
            await attempt


@pytest.mark.parametrize("submit", [over_http, over_websocket])
async def test_a_value_that_cannot_be_sent_is_refused(client, submit):
    with pytest.raises(InvalidCommandError, match="cannot be written as"):
        await submit(client, new("a1", price=object()))


async def test_a_misspelled_option_of_a_read_is_refused(client):
    for read in (client.book, client.trades):
        with pytest.raises(TypeError, match=r"^at_leat: unknown argument; a read also takes consistency and at_least$"):
            await read("ACME", at_leat=7)


async def test_an_empty_symbol_is_refused(client):
    with pytest.raises(ValueError, match=r"^symbol: expected text such as \"ACME\"; got ''$"):
        await client.book("")


async def test_a_symbol_or_account_that_is_not_text_raises_type_error(client):
    with pytest.raises(TypeError, match=r'^instrument: expected a mapping such as \{"symbol": .*; got \'ACME\'$'):
        await client.add_instrument("ACME")
    for attempt in (
        client.set_status(7, "trading"),
        client.uncross(7),
        client.book(7),
        client.trades(7),
        client.orders(symbol=7),
        client.cancel_all("alice", symbol=7),
        client.cancel("alice", order_id=1, symbol=7),
    ):
        with pytest.raises(TypeError, match=r'^symbol: expected text such as "ACME"; got 7$'):
            await attempt
    for make in (client.feed, client.local_book):
        with pytest.raises(TypeError, match=r'^symbol: expected text such as "ACME"; got 7$'):
            make(*(["book"] if make == client.feed else []), 7)
    for attempt in (
        client.cancel(7.0, order_id=1),
        client.cancel_all(7.0),
        client.replace(7.0, order_id=1, price="1"),
    ):
        with pytest.raises(TypeError, match=r'^account: expected text such as "alice"; got 7.0$'):
            await attempt
    with pytest.raises(TypeError, match=r'^account: expected text such as "alice"; got 7.0$'):
        client.own_orders(7.0)
