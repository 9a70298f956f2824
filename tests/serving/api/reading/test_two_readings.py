"""At every interface of a node, the decimals decide a number such as `1,500`, or it is refused with both readings."""

import cbor2
import httpx2
import pytest

from raftbook.client import RaftbookClient
from raftbook.engine.exchange import Exchange
from raftbook.errors import InvalidCommandError, ProblemError
from raftbook.formats.json import command_from_fields
from raftbook.formats.json.decimals import ExchangeDecimals
from tests.support.sample_orders import order, sell

BOTH = "'1,500' can mean 1500 or 1.5; write 1500 or 1.5"
ETH = {"symbol": "ETH", "price_decimals": 2, "quantity_decimals": 3}
WHOLE, FINE = order("whole", quantity="1,500"), order("fine", symbol="ETH", quantity="1,500")
IN_CBOR = {"Content-Type": "application/cbor", "Accept": "application/json"}


@pytest.fixture
async def http(http):
    await http.post("/v1/instruments", json=ETH)
    return http


async def test_an_order_with_a_comma_in_a_number_is_accepted_only_if_it_is_unambiguous(http):
    assert (await http.post("/v1/orders", json=WHOLE)).json()["order"]["quantity"] == "1500"
    priced = await http.post("/v1/orders", json={"ticker": "ETH", "side": "BUY", "qty": "1", "px": "$1,500"})
    assert priced.json()["order"]["price"] == "1500.00"
    for refused in (FINE, {**FINE, "symbol": "UNKNOWN"}):
        answer = await http.post("/v1/orders", json=refused)
        assert (answer.status_code, BOTH in answer.json()["detail"]) == (400, True)
    assert (await http.post("/v1/orders", json=order("money", quantity="$1,500"))).status_code == 400


async def test_a_batch_rejects_only_the_order_with_an_ambiguous_number(http):
    batch = [{"op": "new", **one} for one in (WHOLE, FINE, order("plain"))]
    for body in ({"json": batch}, {"content": cbor2.dumps(batch), "headers": IN_CBOR}):
        whole, fine, plain = (await http.post("/v1/commands", **body)).json()
        assert (whole["order"]["quantity"], BOTH in fine["detail"], plain["status"]) == ("1500", True, "accepted")


async def test_a_replace_reads_a_number_with_the_decimals_of_its_order(http):
    order_id = (await http.post("/v1/orders", json=order("whole"))).json()["order"]["order_id"]
    await http.post("/v1/orders", json=order("fine", symbol="ETH"))
    by_name = "/v1/orders/by-client-id/alice"
    for path, quantity in ((f"/v1/orders/{order_id}?account=alice", "2,500"), (f"{by_name}/whole", "1,500")):
        assert (await http.patch(path, json={"qty": quantity})).json()["order"]["quantity"] == quantity.replace(",", "")
    for name in ("fine", "unknown"):
        assert BOTH in (await http.patch(f"{by_name}/{name}", json={"quantity": "1,500"})).json()["detail"]


async def test_a_replace_of_an_order_in_the_same_batch_needs_a_symbol_if_a_number_is_ambiguous(http):
    replace = {"op": "replace", "account": "alice", "client_order_id": "a1"}
    batch = [{"op": "new", **order("a1")}, {**replace, "quantity": "1,500"}, {**replace, "price": "1,500"}]
    batch.append({**replace, "quantity": "1,500", "symbol": "ACME"})
    _, refused, priced, named = (await http.post("/v1/commands", json=batch)).json()
    assert (BOTH in refused["detail"], priced["order"]["price"], named["order"]["quantity"]) == (
        True,
        "1500.00",
        "1500",
    )


@pytest.mark.parametrize(
    "name", [{"order_id": 2**70}, {"order_id": -1}, {"client_order_id": "é"}, {"symbol": [1]}, {"account": 5}]
)
async def test_a_replace_with_an_ambiguous_number_and_an_invalid_field_is_malformed(http, name):
    (report,) = (await http.post("/v1/commands", json=[{"op": "replace", "quantity": "1,500", **name}])).json()
    assert report["reason"] == "malformed"


async def test_ambiguous_numbers_do_not_reveal_the_orders_of_other_accounts(admin, bob, alice):
    await admin.post("/v1/instruments", json=ETH)
    order_id = (await bob.post("/v1/orders", json=sell())).json()["order"]["order_id"]
    names = [{"account": "bob", "client_order_id": "b1"}, {"account": "alice", "order_id": order_id}]
    batch = [{"op": "replace", "quantity": "1,500", **name} for name in names]
    assert [BOTH in report["detail"] for report in (await alice.post("/v1/commands", json=batch)).json()] == [True] * 2


async def test_an_ambiguous_deposit_amount_is_resolved_by_the_decimals_of_the_asset(http):
    await http.post("/v1/cluster/level", json={"level": 3})
    answers = []
    for asset, decimals in (("EUR", 2), ("BTC", 8)):
        await http.post("/v1/assets", json={"asset": asset, "decimals": decimals})
        deposit = {"account": "alice", "asset": asset, "amount": "1,500", "reference": asset}
        answers.append((await http.post("/v1/deposits", json=deposit)).text)
    assert ('"amount":"1500.00"' in answers[0], BOTH in answers[1]) == (True, True)


async def test_ambiguous_numbers_are_handled_the_same_by_the_stream_and_the_python_client(market):
    async with httpx2.AsyncClient(base_url=market.url, verify=False) as http:
        await http.post("/v1/instruments", json=ETH)
    async with RaftbookClient(market.url) as client, client.session() as session:
        for interface in (session, client):
            assert (await interface.submit({"op": "new", **WHOLE}))["order"]["quantity"] == "1500"
        assert BOTH in (await client.submit({"op": "new", **FINE}))["detail"]
        with pytest.raises(ProblemError, match=BOTH):
            await session.submit({"op": "new", **FINE})


def test_an_order_without_ambiguous_numbers_does_not_look_up_decimals():
    asked = []

    class Counted(ExchangeDecimals):
        def decided(self, command):
            asked.append(command["quantity"])
            return super().decided(command)

    command_from_fields("new", order("a1"), decimals=Counted(Exchange()))
    with pytest.raises(InvalidCommandError, match="can mean"):
        command_from_fields("new", WHOLE, decimals=Counted(Exchange()))
    assert asked == ["1,500"]
