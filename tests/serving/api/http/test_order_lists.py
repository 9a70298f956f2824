"""Lists and trailing stops over HTTP. test_every_interface.py has the rules that hold at every interface."""

import json

import cbor2

from raftbook.records.feed import AccountOrders
from tests.support.sample_orders import bracket, order, sell


async def names(http, **query):
    return [found["client_order_id"] for found in (await http.get("/v1/orders", params=query)).json()]


async def test_exit_orders_are_listed_as_inactive_and_canceling_one_cancels_the_whole_list(http):
    in_cbor = {"content": cbor2.dumps(bracket()), "headers": {"Content-Type": "application/cbor"}}
    assert (await http.post("/v1/order-lists", **in_cbor)).status_code == 200
    assert await names(http) == await names(http, account="alice") == ["l1-1", "l1-2", "l1-3"]
    assert await names(http, status="inactive") == ["l1-2", "l1-3"]

    other = await http.post("/v1/order-lists", json=bracket(list_type="oto", orders=bracket()["orders"][:2]))
    assert (other.status_code, other.json()["code"]) == (409, "duplicate_client_order_id")
    await http.delete("/v1/orders/by-client-id/alice/l1-3")
    assert await names(http) == []

    unnamed = (await http.post("/v1/order-lists", json=bracket(None))).json()["orders"][1]
    assert unnamed["client_order_id"] == unnamed["client_list_id"] + "-2"


async def test_only_the_open_orders_of_a_list_with_the_old_rules_say_so(http):
    for name, rules in (("new", {}), ("old", {"legacy_rules": True})):
        await http.post("/v1/order-lists", json={**bracket(name), **rules})
    assert [one.get("legacy_rules") for one in (await http.get("/v1/orders")).json()] == 3 * [None] + 3 * [True]


async def test_a_list_error_names_the_faulty_order_and_a_rejection_has_its_reason(http):
    for orders, words in [
        ('[{"side": "buy", "quantity": "1"}, {"side": "sell", "prize": "1"}]', "did you mean price?"),
        ('[{"side": "buy", "quantity": "1"}, {"side": "sell", "price": "x"}]', "orders[1].price: "),
        ('[{"side": "buy", "quantity": "1", "price": "1", "price": "2"}]', "'price' is given twice"),
    ]:
        body = f'{{"list_type": "oto", "symbol": "ACME", "orders": {orders}}}'
        answer = await http.post("/v1/order-lists", content=body, headers={"Content-Type": "application/json"})
        assert answer.status_code == 400
        assert words in answer.json()["detail"]
    pegged = await http.post("/v1/orders", json=order(peg="same_side"))
    assert (pegged.status_code, pegged.json()["code"]) == (409, "no_liquidity")


async def test_a_stop_that_trails_shows_its_trigger_price(http):
    async def trade(price):
        pair = (order(None, price=price), sell(None, price=price))
        await http.post("/v1/commands", json=[{"op": "new", **one} for one in pair])

    await http.post("/v1/orders", json=sell("t", price=None, order_type="stop", trailing_percent="5"))
    assert "trigger_price" not in (await http.get("/v1/orders/1")).json()
    await trade("100")
    await trade("120")
    (listed,) = (await http.get("/v1/orders")).json()
    assert listed == (await http.get("/v1/orders/1")).json()
    assert (listed["trigger_price"], listed["trailing_percent"]) == ("114.00", "5")
    await trade("114")
    assert "trigger_price" not in (await http.get("/v1/orders/1")).json()


async def test_another_accounts_order_list_appears_in_no_feed_or_report(venue, alice, bob):
    index = venue.service.state.index
    own = (await alice.post("/v1/order-lists", json=bracket("secret"))).json()
    refused = (await alice.post("/v1/order-lists", json=bracket("secret2", symbol="NONE"))).json()["report"]
    taker = (await bob.post("/v1/orders", json=sell(price="100"))).json()
    assert [event["event"] for event in taker["events"]] == ["order_accepted", "trade"]
    bobs, alices = (AccountOrders(name).messages_after(venue.service.feed, index) for name in ("bob", "alice"))
    assert not any(name in json.dumps([taker, bobs]) for name in ("alice", "secret"))
    kinds = {event["event"] for message in alices for event in message["events"]}
    assert kinds == {"order_accepted", "list_rejected", "trade", "order_activated"}
    for report in (own, refused):
        path = f"/v1/submissions/{report['origin']}/{report['origin_sequence']}"
        assert ((await alice.get(path)).json(), (await bob.get(path)).status_code) == (report, 404)
