"""What a key did, and which keys sent an order or a payment."""

import asyncio
from contextlib import AsyncExitStack

import pytest

from raftbook.client import RaftbookClient
from raftbook.errors import ProblemError
from raftbook.records.history import block_table, selection
from raftbook.records.history.search import acts
from raftbook.security.signing import format_key
from raftbook.serving.process.node_app import NodeApp
from raftbook.vocabulary.commands import AddAsset, Deposit, RaiseLevel
from raftbook.vocabulary.types import DAY_NS, MAX_INTEGER, Number, Role
from tests.support.api_keys import creation_of, key_of
from tests.support.keyed_venue import ACME, ADMIN, ALICE, BOB, OTHER_ADMIN, config_with_keys, stream_of, venue_of
from tests.support.memory_node import MemoryNode
from tests.support.server import serve
from tests.support.waiting import until

PAYER = key_of(Role.MONEY, "0123456789abcdef")
USD = {"asset": "USD", "amount": "5"}


class Firms:
    def __init__(self, venue, *clients):
        self.venue, self.service = venue, venue.service
        self.admin, self.alice, self.bob, self.payer, self.other_admin = clients

    async def activity(self, key, **period):
        """Each act, with the ids of its order and of its trades."""
        found = await self.other_admin.key_activity(key.key_id, **period)
        assert {act["key_id"] for act in found} <= {key.key_id}
        return [
            (act["action"], act.get("order_id"), *(one["trade_id"] for one in act.get("fills", ()))) for act in found
        ]


async def open_firms(stack, *, is_upgraded=True):
    venue = await venue_of(config_with_keys(), is_upgraded=is_upgraded)
    url = await stack.enter_async_context(serve(venue.app))
    keys = (ADMIN, ALICE, BOB, PAYER, OTHER_ADMIN)
    return Firms(
        venue, *[await stack.enter_async_context(RaftbookClient(url, api_key=format_key(key))) for key in keys]
    )


@pytest.fixture(params=[2, 64], ids=["small blocks", "no block"])
async def firms(request, monkeypatch):
    monkeypatch.setattr(block_table, "ITEMS_PER_BLOCK", request.param)
    monkeypatch.setattr(selection, "walks", request.param == 2)  # The compiled build walks the bytes of items.
    monkeypatch.setattr(acts, "BLOCKS_PER_PAGE", 2)
    async with AsyncExitStack() as stack:
        firms = await open_firms(stack)
        firms.service.execute(
            creation_of(PAYER, "alice"), AddAsset("USD", 0), Deposit("alice", "USD", Number(99, 0), "a")
        )
        yield firms


async def senders(client, **named):
    return [(act["action"], act.get("key_id", act["key"])) for act in await client.sent_by(**named)]


async def refusal(awaitable):
    with pytest.raises(ProblemError) as refused:
        await awaitable
    return refused.value.code


async def test_a_firm_sees_that_the_admin_key_has_traded_in_its_name_and_nobody_else_does(firms):
    await firms.bob.sell("ACME", 1, price=9)
    await firms.admin.buy("ACME", 1, price=9, account="alice")
    (act,) = await firms.alice.sent_by(order_id=2)
    assert (act["action"], act["key"], act["key_id"], act["for_all_accounts"]) == ("order", "known", "admin001", True)
    assert [one["for_all_accounts"] for one in await firms.bob.sent_by(order_id=1)] == [False]
    assert (
        await refusal(firms.bob.sent_by(order_id=2)) == await refusal(firms.bob.sent_by(order_id=3)) == "unknown_order"
    )
    assert await refusal(firms.alice.key_activity(ALICE.key_id)) == "forbidden"
    assert await refusal(firms.alice.sent_by()) == "malformed"


async def test_each_order_has_its_own_key_if_two_firms_share_an_entry(firms):
    firms.service.stall()
    orders = []
    for client, side, price in (firms.bob, "sell", 99), *[(firms.alice, "buy", 5), (firms.bob, "sell", 5)] * 12:
        taken = firms.service.taken
        orders.append(asyncio.create_task(getattr(client, side)("ACME", 1, price=price)))
        await firms.service.has_taken(taken + 1)
    firms.service.resume()
    reports = await asyncio.gather(*orders)
    assert reports[-1]["log_index"] == reports[-4]["log_index"]
    assert await firms.activity(ALICE) == [("order", 2 * trade, trade) for trade in range(1, 13)]
    assert await firms.activity(BOB) == [("order", 1), *[("order", 2 * trade + 1, trade) for trade in range(1, 13)]]
    assert await senders(firms.alice, order_id=24) == [("order", "alice001")]


async def test_a_takers_key_passes_to_no_stop_expiry_or_prevented_self_trade(firms):
    alice, now = firms.alice, firms.service.log_time_now
    await firms.bob.sell("ACME", 2, price=10)
    await alice.buy("ACME", 1, order_type="stop", stop_price=10)
    await alice.buy("ACME", 1, price=1, expire_time=now + DAY_NS)
    await alice.sell("ACME", 1, price=20)
    firms.service.pass_time(2 * DAY_NS)
    await firms.admin.buy("ACME", 1, price=10, account="carol")
    await firms.admin.buy("ACME", 1, price=20, account="alice", self_trade_prevention="cancel_oldest")
    assert await firms.activity(ADMIN) == [("order", 5, 1), ("order", 6)]
    assert await firms.activity(ALICE) == [("order", 2, 2), ("order", 3), ("order", 4)]
    found = await firms.admin.key_activity(ALICE.key_id)
    assert [act["order"]["status"] for act in found] == ["filled", "expired", "canceled"]
    for order_id in 2, 3, 4:
        assert await senders(alice, order_id=order_id) == [("order", "alice001")]


async def test_a_change_lists_the_trades_after_it_once(firms):
    admin, of_alice = firms.admin, {"order_id": 1, "account": "alice"}
    await firms.alice.buy("ACME", 9, price=2)
    await firms.bob.sell("ACME", 1, price=2)
    await admin.replace(**of_alice, price=9)
    await firms.bob.sell("ACME", 1, price=9)
    await firms.alice.replace(order_id=1, quantity=8)
    await firms.bob.sell("ACME", 1, price=9)
    second = await admin.replace(**of_alice, price=10)
    await firms.bob.sell("ACME", 1, price=10)
    await admin.cancel_all(account="alice")
    assert await firms.activity(ADMIN) == [("replace", 1, 2, 3), ("replace", 1, 4), ("cancel", 1)]
    assert await firms.activity(ADMIN, to_time=second["timestamp"]) == [("replace", 1, 2, 3, 4)]
    assert await firms.activity(ADMIN, from_time=second["timestamp"]) == [("replace", 1, 4), ("cancel", 1)]
    assert await firms.activity(ALICE) == [("order", 1, 1, 2), ("replace", 1, 3, 4)]
    assert await senders(firms.alice, order_id=1) == [
        *(("order", "alice001"), ("replace", "admin001"), ("replace", "alice001")),
        *(("replace", "admin001"), ("cancel", "admin001")),
    ]


async def test_pages_of_one_act_give_the_same_list(firms):
    await firms.alice.submit_many([{"op": "new", "symbol": "ACME", "side": "buy", "price": 1, "quantity": 1}] * 3)
    await firms.alice.replace(order_id=2, price=2)
    await firms.alice.cancel_all()
    for path, query, count in (f"/v1/keys/{ALICE.key_id}/activity", {}, 7), ("/v1/sent-by", {"order_id": 2}, 3):
        async with firms.venue.client(ADMIN) as http:
            lists = []
            for limit in 1, 100:
                lists.append([])
                cursor = {}
                while cursor is not None:
                    answer = await http.get(path, params={**query, "limit": limit, **cursor})
                    lists[-1] += answer.json()
                    cursor = {"cursor": text} if (text := answer.headers.get("Raftbook-Next-Cursor")) else None
        assert (lists[0], len(lists[0])) == (lists[1], count)


async def test_a_duplicate_keeps_the_first_key_and_a_refusal_is_no_act(firms):
    for client in firms.payer, firms.admin:
        await client.buy("ACME", 1, price=1, account="alice", client_order_id="same")
        await client.transfer(account="alice", to_account="bob", reference="same", **USD)
        await client.cancel(order_id=7, account="alice")
    await firms.admin.submit({"op": "revoke_key", "key_id": "nosuchkey"})
    assert (await firms.activity(PAYER), await firms.activity(ADMIN)) == ([("order", 1), ("payment", None)], [])


async def test_only_the_payer_sees_who_sent_a_payment(firms):
    await firms.payer.transfer(account="alice", to_account="bob", reference="rent", **USD)
    legs = [{"op": "transfer", "account": "alice", "to_account": "bob", **USD}]
    await firms.admin.submit({"op": "transfer_list", "account": "venue", "reference": "fee", "legs": legs})
    await firms.admin.deposit(account="alice", reference="more", **USD)
    assert await senders(firms.alice, reference="rent") == [("payment", PAYER.key_id)]
    assert await senders(firms.alice, reference="fee", owner="venue") == [("payment", "admin001")]
    assert await senders(firms.admin, reference="more", account="alice") == [("payment", "admin001")]
    for hidden in (
        firms.bob.sent_by(reference="rent", owner="alice"),
        firms.bob.sent_by(reference="fee", owner="venue"),
        firms.alice.sent_by(reference="more"),
    ):
        assert await refusal(hidden) == "unknown_payment"
    assert await refusal(firms.bob.sent_by(reference="rent", account="alice")) == "forbidden"


async def test_a_hold_has_the_keys_that_opened_and_ended_it_and_its_expiry_has_none(firms):
    hold = {
        "op": "hold",
        "account": "alice",
        "to_account": "bob",
        "expire_time": firms.service.log_time_now + DAY_NS,
        **USD,
    }
    await firms.admin.submit_many([{**hold, "reference": name} for name in ("deal", "deal", "deal-2")])
    opened = [("payment", "admin001")]
    assert await senders(firms.alice, reference="deal") == opened
    await firms.other_admin.submit({"op": "release", "account": "alice", "reference": "deal"})
    firms.service.pass_time(2 * DAY_NS)
    await firms.alice.buy("ACME", 1, price=1)
    assert await senders(firms.alice, reference="deal") == [*opened, ("payment", "admin002")]
    assert await senders(firms.alice, reference="deal-2") == opened
    assert await refusal(firms.bob.sent_by(reference="deal", owner="alice")) == "unknown_payment"


async def test_the_acts_of_an_admin_outlast_its_key(firms):
    await firms.alice.buy("ACME", 1, price=1)
    await firms.admin.submit(creation_of(key_of(Role.TRADE, "thief001"), "alice"))
    await firms.admin.submit_many(
        [{"op": "tick"}, {"op": "set_account_status", "account": "alice", "status": "blocked"}]
    )
    for client in firms.admin, firms.bob:
        await client.submit({"op": "cancel_after", "account": "bob", "timeout_s": 60})
    await firms.other_admin.submit({"op": "revoke_key", "key_id": ADMIN.key_id})
    keys = firms.service.state.exchange.api_keys
    keys.most_keys = len(keys.records)
    await firms.other_admin.submit(creation_of(key_of(Role.READ, "newkey01")))
    assert ADMIN.key_id not in keys.records
    commands = [act["command"] for act in await firms.other_admin.key_activity(ADMIN.key_id)]
    assert [one["op"] for one in commands] == ["create_key", "set_account_status", "cancel_after"]
    assert (commands[0]["key_id"], await firms.activity(BOB)) == ("thief001", [])


async def test_cancel_on_disconnect_has_the_key_of_its_connection(firms):
    await firms.alice.buy("ACME", 1, price=1)
    async with stream_of(firms.venue, ADMIN) as stream:
        await stream.ask("cancel_on_disconnect", account="alice")
    await until(lambda: firms.service.state.exchange.order(1).leaves_quantity == 0)
    assert await firms.activity(ADMIN) == [("cancel", 1)]


async def test_a_key_is_unknown_after_retention(firms):
    await firms.alice.buy("ACME", 1, price=1)
    await firms.payer.transfer(account="alice", to_account="bob", reference="rent", **USD)
    while firms.service.history.store.retention.remove_before(MAX_INTEGER):
        pass
    await firms.alice.cancel(order_id=1)
    assert await senders(firms.alice, order_id=1) == [("order", "unknown"), ("cancel", "alice001")]
    assert await senders(firms.alice, reference="rent") == [("payment", "unknown")]
    with pytest.warns(UserWarning, match="may miss old rows"):
        assert await firms.activity(ALICE) == [("cancel", 1)]


async def test_a_key_is_unknown_before_level_11():
    async with AsyncExitStack() as stack:
        firms = await open_firms(stack, is_upgraded=False)
        firms.service.execute(RaiseLevel(10))
        await firms.alice.buy("ACME", 1, price=1)
        await firms.alice.replace(order_id=1, price=2)
        assert await refusal(firms.activity(ALICE)) == "feature_not_enabled"
        firms.service.execute(RaiseLevel(11))
        await firms.alice.cancel(order_id=1)
        assert await senders(firms.alice, order_id=1) == [
            ("order", "unknown"),
            ("replace", "unknown"),
            ("cancel", "alice001"),
        ]


async def test_a_venue_without_keys_says_that_there_was_none():
    (service := MemoryNode()).execute(ACME)
    async with serve(NodeApp(service)) as url, RaftbookClient(url) as client:
        await client.buy("ACME", 1, price=1)
        assert await senders(client, order_id=1) == [("order", "none")]


async def test_a_command_without_an_account_is_for_the_only_account_of_its_key(firms):
    order = {"symbol": "ACME", "side": "buy", "price": "1", "quantity": "1"}
    async with firms.venue.client(ALICE) as http, stream_of(firms.venue, ALICE) as stream:
        reports = [
            (await http.post("/v1/orders", json=order)).json(),
            (await http.post("/v1/commands", json=[{"op": "new", **order}])).json()[0],
            (await stream.ask("new", **order))["report"],
            (await stream.ask("new", encoding="cbor", **order))["report"],
            (await http.delete("/v1/orders/1")).json(),
        ]
        assert [(one["status"], one["order"]["account"]) for one in reports] == [("accepted", "alice")] * 5
        assert (await http.post("/v1/orders", json={**order, "account": None})).status_code == 400
        assert (await stream.ask("new", account=None, **order))["error"]["code"] == "malformed"
    async with firms.venue.client(ADMIN) as http:
        assert (await http.post("/v1/orders", json=order)).json()["order"]["account"] == "default"


async def test_a_schedule_that_removes_an_end_gets_a_warning(firms):
    end = {"end_time": firms.service.log_time_now + DAY_NS}
    listing = {"op": "add_instrument", "symbol": "H1", "price_decimals": 2, "quantity_decimals": 0, **end}
    schedule = {"op": "set_schedule", "symbol": "H1", "volatility_auction_s": 60}
    commands = [listing, schedule, schedule, schedule | end, schedule | end]
    async with firms.venue.client(ADMIN) as http, stream_of(firms.venue, ADMIN) as stream:
        reports = [*(await http.post("/v1/commands", json=commands)).json(), (await stream.ask(**schedule))["report"]]
    assert [place for place, one in enumerate(reports) if "removes the end_time of H1" in one.get("warning", "")] == [
        1,
        5,
    ]
