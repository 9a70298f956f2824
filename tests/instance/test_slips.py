"""A node, an instance and an exchange in memory refuse the same slips, over HTTP and in sessions."""

import pytest

import raftbook
from raftbook.errors import InvalidCommandError, RaftbookError
from tests.support.keyed_venue import ADMIN

pytestmark = pytest.mark.quick

ENTRY = {"side": "buy", "price": "100", "quantity": "1"}
ORDER = {"op": "new", "symbol": "ACME", "account": "alice", **ENTRY}
WRONG_NAME = (
    'there is no account ACME, so nothing was canceled; for the symbol ACME, pass symbol="ACME", or --symbol ACME'
)


def linked(list_type, side, price, stop_price, **stop):
    pair = [{"side": side, "price": price}, {"side": side, "order_type": "stop", "stop_price": stop_price, **stop}]
    orders = [ENTRY, *pair] if list_type == "otoco" else [one | {"quantity": "1"} for one in pair]
    return {"op": "new_list", "list_type": list_type, "symbol": "ACME", "account": "alice", "orders": orders}


SLIPS = [
    (linked("otoco", "sell", "90", "110"), "orders[1].price: must be above orders[2].stop_price"),
    (linked("oco", "sell", "100", "100.0"), "orders[0].price: must be above orders[1].stop_price"),
    (linked("oco", "buy", "110", "90"), "orders[1].stop_price: must be above orders[0].price"),
    ({"op": "cancel_all", "account": "ACME"}, WRONG_NAME),
]
MEANT = [
    linked("otoco", "sell", "110", "90.0"),
    linked("oco", "sell", "120", "130", trigger="above"),
    {"op": "cancel_all", "account": "nobody"},
    {"op": "cancel_all", "account": "ACME", "symbol": "ACME"},
]


@pytest.mark.parametrize("server", ["node", "instance"])
@pytest.mark.parametrize("way", ["batch", "single", "session"])
async def test_swapped_exits_and_a_symbol_as_the_account_are_refused(venue, stack, server, way):
    url = (await venue.instance(key=ADMIN)).url if server == "instance" else next(iter(venue.nodes))
    client = await venue.client(url, ADMIN)
    session = await stack.enter_async_context(client.session()) if way == "session" else None

    async def submit(command):
        try:
            if session is not None:
                return await session.submit(command)
            return (await client.submit_many([command] * (2 if way == "batch" else 1)))[-1]
        except RaftbookError as error:
            return {"status": "rejected", "detail": str(error)}

    for command, words in SLIPS:
        report = await submit(command)
        assert (report["status"], words in report["detail"]) == ("rejected", True), report
    assert await client.orders(consistency="linearizable") == []
    for command in MEANT:
        assert (await submit(command))["status"] == "accepted", command


def test_an_exchange_in_memory_refuses_them_but_cancels_for_an_account_that_has_just_come():
    with raftbook.in_memory("single") as exchange:
        for command, words in SLIPS:
            assert words in exchange.submit(command)["detail"]
        for name in ("ACME", "BTC/USDT"):
            with pytest.raises(InvalidCommandError, match=name):
                exchange.cancel_all(name)
        reports = exchange.submit_many([ORDER | {"account": "ACME"}, {"op": "cancel_all", "account": "ACME"}])
        assert ([one["status"] for one in reports], exchange.orders()) == (["accepted"] * 2, [])
