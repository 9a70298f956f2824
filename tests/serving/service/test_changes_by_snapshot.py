"""A node that learns of a change from a snapshot serves the same as a node that has executed it."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager
from unittest.mock import patch

import pytest

from raftbook.security.signing import fix_text_to_sign, sign
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.commands import TABLE, RevokeKey
from raftbook.vocabulary.types import NEWEST_LEVEL, Role
from tests.support.api_keys import creation_of, key_of, public_key_of
from tests.support.contracts import CONTRACTS, RACE, XETRA, trade
from tests.support.fix_venue import FixVenue
from tests.support.keyed_venue import ADMIN, ALICE, BOB, config_with_keys, stream_of, venue_of
from tests.support.sample_orders import ACME, bracket, order, sell

NEW_KEY = key_of(Role.READ, "newkey01")
WHY = {"explanation": "a mistake"}
CASH = {"asset": "USD", "amount": "5", "account": "alice"}
PAID = {"amount": "1", "from_account": "bob"}


def op(name, /, **fields):
    return {"op": name, **fields}


CHANGES = (
    [op("raise_level", level=NEWEST_LEVEL)],
    [*CONTRACTS, op("add_asset", asset="GOLD", decimals=0)],
    [op("add_instrument", **ACME | {"symbol": "BETA"})],
    [op("new", **order("a1")), op("new", **order("a2", price="99"))],
    [op("new", **sell(quantity="1"))],
    [op("replace", account="alice", client_order_id="a1", price="100")],
    [op("cancel", account="alice", client_order_id="a2")],
    [op("new_list", **bracket())],
    [op("cancel_all", account="alice")],
    [op("set_status", symbol="ACME", status="auction"), op("new", **order("a3")), op("new", **sell("b3", price="99"))],
    [op("uncross", symbol="ACME"), op("new", **order("a4"))],
    [op("set_limits", symbol="ACME", max_quantity="50")],
    [op("clear_book", symbol="ACME")],
    [op("set_schedule", symbol="BETA", **XETRA)],
    [op("create_key", key_id=NEW_KEY.key_id, name="new", role="read", accounts=[], public_key=public_key_of(NEW_KEY))],
    [op("revoke_key", key_id=NEW_KEY.key_id)],
    [op("add_node", node_id="n2", peer_address="127.0.0.1:7102", api_address="127.0.0.1:8102")],
    [op("promote_node", node_id="n2")],
    [op("remove_node", node_id="n2")],
    [op("deposit", **CASH | {"asset": "GOLD"}, reference="d1")],
    [op("withdraw", **CASH, reference="d2")],
    [op("transfer", **CASH, reference="d3", to_account="bob")],
    [op("hold", **CASH, reference="h1", to_account="bob"), op("hold", **CASH, reference="h2")],
    [op("capture", account="alice", reference="h1")],
    [op("release", account="alice", reference="h2")],
    [op("transfer_list", account="bob", reference="l1", legs=[op("deposit", **CASH)])],
    [op("pay_dividend", asset="GOLD", paid_asset="USD", reference="d4", **PAID)],
    [op("correct_payment", asset="USD", to_account="alice", reference="d5", **PAID, **WHY)],
    [op("set_fees", symbol="RAIN", taker_fee="1")],
    [op("set_credit", account="alice", asset="USD", credit_limit="7")],
    [op("set_account_limits", account="alice", max_open_orders=9)],
    [op("cancel_after", account="alice", timeout_s=600), op("tick")],
    [*trade("RAIN", "0.70", "10"), *trade("RAIN", "0.60", "1")],
    [op("correct_trade", trade_id=4, **WHY)],
    [op("set_status", symbol="RAIN", status="halted"), op("settle", symbol="RAIN", price="1")],
    [op("correct_settlement", symbol="RAIN", price="0", **WHY)],
    [RACE, RACE | {"question": "CUP"}],
    [*trade("RACE-ANN", "0.40", "3"), *trade("CUP-ANN", "0.40", "3")],
    [op("edit_question", question="RACE", title="Who is first?")],
    [op("settle_question", question="RACE", winner="ANN")],
    [op("correct_question", question="RACE", winner="BEN", **WHY)],
    [op("refund_question", question="CUP")],
    [op("new", **order("a5"))],
    [op("set_account_status", account="alice", status="blocked")],
    [op("set_status", symbol="ACME", status="ended")],
)
READS = (
    *("instruments", "instruments/BETA/schedule", "questions", "assets", "keys", "fee-accounts", "money", "positions"),
    *("accounts", "accounts/alice", "balances?account=alice", "orders?account=alice", "book/ACME", "book/ACME?level=3"),
    *("trades/ACME", "cluster", "holds"),
)
CHANNELS = (
    *({"channel": name, "symbol": "ACME"} for name in ("book", "l3", "trades")),
    *({"channel": name, "account": "alice"} for name in ("orders", "balances", "positions")),
)


def learn_by_log(node, *commands):
    node.execute(*commands)


def learn_by_snapshot(node, *commands):
    """The commands run on a copy, so whatever still refers to the old state lacks them."""
    with node.by_snapshot():
        node._member._replica.state = StateMachine.from_snapshot(node.state.to_snapshot())
        node.execute(*commands)


async def executed(venue, admin, change):
    """Sends a change to the node. Returns its commands, with what the node has added to them."""
    member = venue.service._member
    with patch.object(member, "encoded", wraps=member.encoded) as encoded:
        reports = (await admin.post("/v1/commands", json=change)).json()
    assert [report["status"] for report in reports] == ["accepted"] * len(change), reports
    return [one.decoded() if hasattr(one, "decoded") else one for call in encoded.mock_calls for one in call.args[0]]


async def read(admin, path):
    """Leaves out what is not part of the replicated state."""
    answer = await admin.get(f"/v1/{path}")
    if path == "cluster":
        return [(node["id"], node["api_address"]) for node in answer.json()["nodes"]]
    if path in ("keys", "money"):
        return [one | {"requests_last_minute": None, "fees_earned": None} for one in answer.json()]
    return answer.status_code, answer.json()


async def news_of(stream):
    """Returns the last message of each channel that has sent any."""
    await asyncio.sleep(0.6)
    await stream.say("ping")
    *messages, _ = await stream.hear_until(lambda message: message["type"] == "pong")
    return {message["channel"]: message for message in messages if message["type"] != "members"}


async def snapshots_of(stream):
    await news_of(stream)
    for names in CHANNELS:
        await stream.say("subscribe", **names)
    return await news_of(stream)


def content_of(snapshot):
    return {name: value for name, value in snapshot.items() if name not in ("sequence", "log_index", "timestamp")}


def test_the_changes_include_every_command():
    # A healthy node refuses a waiver, which changes no read and no feed.
    assert {command["op"] for change in CHANGES for command in change} == {row.op for row in TABLE} - {
        "waive_references"
    }


@pytest.mark.sweep
@pytest.mark.usefixtures("without_stamps")
@pytest.mark.parametrize(
    "ways",
    [(learn_by_snapshot,), (learn_by_snapshot, learn_by_log), (learn_by_log, learn_by_snapshot)],
    ids=["all by snapshot", "even ones by snapshot", "odd ones by snapshot"],
)
@pytest.mark.interpreted  # It watches a method of the member.
async def test_reads_and_feeds_show_each_change_that_comes_in_a_snapshot(ways):
    model, venue = [await venue_of(config_with_keys(), is_upgraded=False) for _ in range(2)]
    async with AsyncExitStack() as stack:
        at_model, admin = [await stack.enter_async_context(one.unchecked_client(ADMIN)) for one in (model, venue)]
        models_stream, stream = [await stack.enter_async_context(stream_of(one, ALICE)) for one in (model, venue)]
        before = await snapshots_of(stream)
        for number, change in enumerate(CHANGES):
            learn = ways[number % len(ways)]
            learn(venue.service, *await executed(model, at_model, change))
            news, after = await news_of(stream), await snapshots_of(models_stream)
            for path in READS:
                assert await read(admin, path) == await read(at_model, path), (path, change)
            for channel, snapshot in after.items():
                if content_of(snapshot) != content_of(before[channel]):
                    assert channel in news, change
                    assert learn is learn_by_log or news[channel] == snapshot, change
            before = after


# Each of these opens a connection with a key. It yields a function that says whether the key is still served.


@asynccontextmanager
async def feed(venue, key):
    async with stream_of(venue, key) as stream:
        await stream.ask("subscribe", channel="trades", symbol="ACME")
        yield lambda: stream.connection.close_code is None


@asynccontextmanager
async def fix_session(venue, key):
    async with FixVenue(node=venue.service) as interface:
        login = f"|553={key.key_id}|554={sign(key.secret, fix_text_to_sign('alice', 'RAFTBOOK'))}"
        client = await interface.log_on("alice", login, target="RAFTBOOK")
        reading = asyncio.create_task(client.next())
        yield lambda: not reading.done()
        reading.cancel()


@pytest.mark.parametrize("with_new_key", [False, True], ids=["alone", "with a new key"])
@pytest.mark.parametrize("learn", [learn_by_snapshot, learn_by_log])
@pytest.mark.parametrize("learned_before", [learn_by_snapshot, learn_by_log])
@pytest.mark.parametrize("connect", [feed, pytest.param(fix_session, marks=pytest.mark.wide)])
async def test_a_revoked_key_loses_its_connection_and_other_keys_keep_theirs(
    connect, learned_before, learn, with_new_key
):
    venue = await venue_of(config_with_keys())
    async with connect(venue, ALICE) as serves_alice:
        learned_before(venue.service, RevokeKey(BOB.key_id))
        await asyncio.sleep(0.01)
        assert serves_alice()
        learn(venue.service, RevokeKey(ALICE.key_id), *[creation_of(NEW_KEY)] * with_new_key)
        await asyncio.sleep(0.01)
        assert not serves_alice()
