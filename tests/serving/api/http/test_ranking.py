"""`GET /v1/ranking`, and the profit in `GET /v1/accounts/{account}/value`."""

import asyncio
import random
from unittest.mock import patch

import msgspec
import pytest

from raftbook.cluster.config.cluster import RankingConfig
from raftbook.errors import NotReadyError
from raftbook.formats.json import command_from_fields, decimal_text
from raftbook.queries.ranking import Valuation
from raftbook.queries.worth import Held, Prices, median_price
from raftbook.records.history.lookups import FindNetDeposits
from raftbook.serving.api.http.deposits import RETRY_S, WAIT_S
from raftbook.vocabulary.types import Role
from tests.engine.scripting import Session
from tests.support.api_keys import creation_of, key_of
from tests.support.keyed_venue import (
    ADMIN,
    ALICE,
    ALICES_READER,
    BOTH,
    READER,
    assert_refused,
    config_with_keys,
    venue_of,
)
from tests.support.memory_node import make_config
from tests.support.money import take_back

MARKET = {"op": "add_instrument", "price_decimals": 2, "quantity_decimals": 0, "quote_asset": "USD"}


def money(op, account, amount, asset, **more):
    return {"op": op, "account": account, "asset": asset, "amount": amount, "reference": op + asset, **more}


def trade(symbol, buyer, seller, quantity, price):
    order = {"op": "new", "symbol": symbol, "quantity": quantity, "price": price, "client_order_id": symbol + price}
    return {**order, "account": seller, "side": "sell"}, {**order, "account": buyer, "side": "buy"}


async def test_value_and_profit_are_correct_or_are_reported_as_unknown():
    venue = await venue_of(msgspec.structs.replace(config_with_keys(), ranking=RankingConfig(enabled=True)))

    async def after(*commands):
        await venue.submit(*(command_from_fields(one["op"], one) for one in commands))
        async with venue.unchecked_client(READER) as client:
            found = (await client.get("/v1/ranking")).json()
        async with venue.unchecked_client(ADMIN) as admin:
            for one in found["accounts"]:
                own = (await admin.get(f"/v1/accounts/{one['account']}/value")).json()
                assert (own["value"], own["unpriced"]) == (one["value"], one["unpriced"])
                assert one["profit"] in (own["profit"], None), "the sums that the node keeps outlast a gap"
        return [tuple(one.values()) for one in found["accounts"]], " ".join(found["warnings"])

    rows, warnings = await after(
        {"op": "add_asset", "asset": "USD", "decimals": 2},
        {"op": "add_asset", "asset": "COIN", "decimals": 0},
        {**MARKET, "symbol": "COIN", "base_asset": "COIN"},
        {**MARKET, "symbol": "RAIN", "floor_price": "-1", "cap_price": "1"},
        money("deposit", "ann", "1000", "USD"),
        money("deposit", "ben", "10", "COIN"),
        money("transfer", "ann", "300", "USD", to_account="cy"),
        money("withdraw", "cy", "100", "USD"),
    )
    assert rows == [
        (1, "ann", "700.00", "0.00", []),
        (1, "ben", "0.00", "0.00", ["COIN"]),
        (1, "cy", "200.00", "0.00", []),
    ]
    assert "COIN has not traded against USD" in warnings

    assert await after(
        *trade("COIN", "ann", "ben", "4", "10"),
        *trade("COIN", "cy", "ben", "1", "15"),
        *trade("RAIN", "cy", "ann", "10", "0.1"),
        *trade("RAIN", "ben", "ann", "1", "0.5"),
    ) == ([(1, "ben", "104.60", "4.60", []), (2, "ann", "700.40", "0.40", []), (3, "cy", "195.00", "-5.00", [])], "")

    store = venue.service.history.store
    before = await after({"op": "cancel_all", "account": "nobody"})
    while store.retention.remove_before(venue.service.log_time_now + 1):
        pass
    assert await after({"op": "cancel_all", "account": "nobody"}) == before

    store.skip(store.index + 1)
    rows, warnings = await after({"op": "add_asset", "asset": "EUR", "decimals": 2})
    assert [row[3] for row in rows] == [None] * 3
    assert "profits are unknown" in warnings


def test_a_position_without_a_price_makes_the_profit_unknown():
    session = Session()
    listing = "instrument RAIN price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1 quote=USD floor=0 cap=9"
    session.run(["level 5", "asset USD decimals=0", listing])
    valuation = Valuation(Prices(session, "USD", median_price), ())
    valuation.add("ann", Held({}, {"RAIN": 3}), {})
    (ann,) = valuation.standings()
    assert (ann["profit"], ann["unpriced"]) == (None, ["contract RAIN"])


async def test_anyone_can_read_the_ranking_when_keys_are_not_required():
    venue = await venue_of(make_config())
    await venue.submit(command_from_fields("add_asset", {"asset": "USD", "decimals": 2}))
    async with venue.unchecked_client(None) as anybody:
        assert (await anybody.get("/v1/ranking?asset=USD")).json()["accounts"] == []


async def test_only_an_admin_can_read_a_disabled_ranking():
    venue = await venue_of(config_with_keys())
    await venue.submit(command_from_fields("add_asset", {"asset": "USD", "decimals": 2}))
    async with venue.unchecked_client(READER) as reader, venue.unchecked_client(ADMIN) as admin:
        assert_refused(await reader.get("/v1/ranking?asset=USD"), 409, "ranking_off")
        assert (await admin.get("/v1/ranking?asset=USD")).json()["accounts"] == []
        assert_refused(await admin.get("/v1/ranking?asset=EUR"), 404, "unknown_asset")
        assert_refused(await admin.get("/v1/ranking"), 400, "malformed")


async def test_profit_includes_adjustments_and_ignores_the_price_of_a_corrected_trade():
    venue = await venue_of(config_with_keys())

    async def after(*commands):
        for one in commands:
            await venue.submit(command_from_fields(one["op"], one))
        async with venue.unchecked_client(ADMIN) as client:
            found = (await client.get("/v1/ranking")).json()
        return [(one["account"], one["value"], one["profit"]) for one in found["accounts"]]

    assert await after(
        {"op": "add_asset", "asset": "USD", "decimals": 2},
        {"op": "add_asset", "asset": "COIN", "decimals": 0},
        {**MARKET, "symbol": "COIN", "base_asset": "COIN"},
        {**MARKET, "symbol": "RAIN", "floor_price": "0", "cap_price": "1"},
        money("deposit", "ann", "1000", "USD"),
        money("deposit", "ben", "10", "COIN"),
        *trade("COIN", "ann", "ben", "1", "10"),
        *trade("COIN", "ann", "ben", "4", "100"),
        *trade("RAIN", "ann", "ben", "10", "0.5"),
        {"op": "set_status", "symbol": "RAIN", "status": "halted"},
        {"op": "settle", "symbol": "RAIN", "price": "1"},
    ) == [("ann", "1095.00", "95.00"), ("ben", "905.00", "-95.00")]
    take_back(venue.service, 2)
    assert await after() == [("ann", "1005.00", "5.00"), ("ben", "95.00", "-5.00")]
    dividend = {"asset": "COIN", "amount": "1", "paid_asset": "USD", "from_account": "ann", "reference": "q1"}
    assert await after(
        {"op": "correct_settlement", "symbol": "RAIN", "price": "0", "explanation": "it was dry"},
        {"op": "pay_dividend", **dividend},
    ) == [("ben", "114.00", "14.00"), ("ann", "986.00", "-14.00")]
    back = {"asset": "USD", "amount": "9", "from_account": "ben", "to_account": "ann", "reference": "q1"}
    undone = await after({"op": "correct_payment", **back, "explanation": "the dividend was mistyped"})
    assert undone == [("ben", "105.00", "5.00"), ("ann", "995.00", "-5.00")]


async def test_the_ranking_can_exclude_unsettled_results_market_makers_and_older_accounts():
    usual = RankingConfig(enabled=True, settled=True, without=("maker",))
    venue = await venue_of(msgspec.structs.replace(config_with_keys(), ranking=usual))

    async def profits(*commands, query=""):
        await venue.submit(*(command_from_fields(one["op"], one) for one in (*commands, {"op": "tick"})))
        async with venue.unchecked_client(READER) as client:
            found = (await client.get(f"/v1/ranking{query}")).json()
        return {one["account"]: one["profit"] for one in found["accounts"]}

    rain = {"op": "add_question", "question": "RAIN", "title": "Rain?", "quote_asset": "USD"}
    await profits({"op": "add_asset", "asset": "USD", "decimals": 2}, rain, money("deposit", "old", "100", "USD"))
    await asyncio.sleep(1)
    start = venue.service.log_time_now
    await asyncio.sleep(1)
    assert await profits(
        *(money("deposit", name, "100", "USD") for name in ("ann", "maker")),
        *trade("RAIN", "old", "maker", "10", "0.5"),
        *trade("RAIN", "ann", "old", "10", "0.6"),
        *trade("RAIN", "ann", "maker", "30", "0.9"),
    ) == {"ann": "0.00", "old": "0.00"}
    async with venue.unchecked_client(ADMIN) as admin:
        own = (await admin.get("/v1/accounts/maker/value")).json()
    assert (own["value"], own["profit"], own["settled"], own["ranking_open"]) == ("96.00", "0.00", True, True)
    assert "only once they are settled" in own["profit_note"]
    assert await profits(query="?settled=false&without=") == {"ann": "3.00", "old": "1.00", "maker": "-4.00"}
    assert await profits({"op": "settle_question", "question": "RAIN", "winner": "no"}) == {
        "old": "1.00",
        "ann": "-33.00",
    }
    paid = {"asset": "USD", "amount": "2", "from_account": "maker", "to_account": "ann", "reference": "p"}
    assert await profits(
        {"op": "correct_question", "question": "RAIN", "winner": "yes", "explanation": "It rained."},
        {"op": "correct_payment", "explanation": "Sorry.", **paid},
        query=f"?since={start}",
    ) == {"ann": "9.00"}
    while venue.service.history.store.retention.remove_before(venue.service.log_time_now + 1):
        pass
    async with venue.unchecked_client(READER) as client:
        assert "does not reach back" in (await client.get(f"/v1/ranking?since={start}")).json()["warnings"][0]


async def enter(venue, *commands):
    await venue.submit(*(command_from_fields(one["op"], one) for one in commands))


@pytest.fixture
async def traded():
    """Alice has bought 2 COIN at 10, and 10 RAIN at 0.20. The prices are 20 and 0.20."""
    venue = await venue_of(config_with_keys())
    await enter(
        venue,
        {"op": "add_asset", "asset": "USD", "decimals": 2},
        *({"op": "add_asset", "asset": asset, "decimals": 0} for asset in ("COIN", "NEW")),
        *({**MARKET, "symbol": symbol, "base_asset": "COIN"} for symbol in ("COIN", "SECOND")),
        {**MARKET, "symbol": "NEW", "base_asset": "NEW"},
        {**MARKET, "symbol": "RAIN", "floor_price": "0", "cap_price": "1"},
        *(money("deposit", name, "1000", "USD") for name in ("alice", "cy")),
        money("deposit", "ben", "10", "COIN"),
        *trade("COIN", "alice", "ben", "2", "10"),
        *trade("COIN", "cy", "ben", "5", "20"),
        *trade("RAIN", "alice", "cy", "10", "0.2"),
    )
    return venue


async def test_given_prices_override_trade_prices_and_the_ranking_warns_about_it(traded):
    async with traded.unchecked_client(ADMIN) as admin:

        async def profits(price):
            found = (await admin.get("/v1/ranking", params={"price": price})).json()
            assert found["warnings"][0].endswith("not those of the trades: " + price.replace(",", ", "))
            return {one["account"]: one["profit"] for one in found["accounts"]}

        assert await profits("COIN=12.5,RAIN=1") == {"ben": "32.50", "alice": "13.00", "cy": "-45.50"}
        assert await profits("COIN=0,NEW=3") == {"ben": "120.00", "alice": "-20.00", "cy": "-100.00"}
        assert (await admin.get("/v1/accounts/alice/value")).json()["profit"] == "20.00"
        assert len((await admin.get("/v1/ranking?price=COIN=1&settled")).json()["warnings"]) == 1
        for query, words in {
            "price=SECOND=5": "does not use the price of SECOND; it uses COIN",
            "price=RAIN=1&settled": "price of RAIN; to count contracts without a result, give --at-market",
            "price=RAIN=1.01": "from 0.00 to 1.00",
            "price=COIN=-1": "from 0.00",
            "price=COIN=1.001": "at most 2 decimals",
            "price=COIN=1e99": "COIN needs a price",
            "price=COIN=1,COIN=2": "named twice",
            "price=COIN": "MARKET=PRICE",
        }.items():
            refused = await admin.get(f"/v1/ranking?{query}")
            assert_refused(refused, 400, "malformed")
            assert words in refused.json()["detail"]
        assert_refused(await admin.get("/v1/ranking?price=COINS=1"), 404, "unknown_symbol")


@pytest.mark.parametrize("seed", range(12))
async def test_a_named_price_ranks_a_random_contract_as_a_settlement_at_that_price_does(seed):
    rng, venue = random.Random(seed), await venue_of(config_with_keys())
    decimals, names = rng.randrange(3), ("ann", "ben", "cy", "dee")
    floor = rng.choice([-1, 1]) * rng.randint(1, 500)
    cap = floor + rng.randint(2, 900)
    low, high = decimal_text(floor, decimals), decimal_text(cap, decimals)
    contract = {"symbol": "TEMP", "price_decimals": decimals, "floor_price": low, "cap_price": high}

    async def post(*commands):
        async with venue.unchecked_client(ADMIN) as admin:
            reports = (await admin.post("/v1/commands", json=commands)).json()
        assert {report["status"] for report in reports} == {"accepted"}

    await post(
        {"op": "add_asset", "asset": "USD", "decimals": 2},
        {**MARKET, **contract, "fee_account": "house", "taker_fee": rng.choice(["0", "0.5"])},
        *(money("deposit", name, "1000000", "USD") for name in names),
    )
    for number in range(8):
        price = decimal_text(rng.randint(floor + 1, cap - 1), decimals)
        orders = trade("TEMP", *rng.sample(names, 2), str(rng.randint(1, 20)), price)
        await post(*({**order, "client_order_id": f"o{number}"} for order in orders))
    result = rng.choice([low, high, decimal_text(rng.randint(floor, cap), decimals)])
    async with venue.unchecked_client(ADMIN) as admin:
        named = (await admin.get(f"/v1/ranking?price=TEMP={result}")).json()
        too_high = (await admin.get(f"/v1/ranking?price=TEMP={decimal_text(cap + 1, decimals)}")).json()
        await post(
            {"op": "set_status", "symbol": "TEMP", "status": "halted"},
            {"op": "settle", "symbol": "TEMP", "price": result},
        )
        assert named["accounts"] == (await admin.get("/v1/ranking")).json()["accounts"]
    assert f"from {low} to {high}," in too_high["detail"]


async def test_only_a_key_for_all_accounts_may_name_prices():
    venue = await venue_of(msgspec.structs.replace(config_with_keys(), ranking=RankingConfig(enabled=True)))
    assets = ({"op": "add_asset", "asset": asset, "decimals": 2} for asset in ("USD", "COIN"))
    await enter(venue, *assets, {**MARKET, "symbol": "COIN", "base_asset": "COIN"})
    for_all = key_of(Role.READ, "allread1"), key_of(Role.TRADE, "alltrade")
    await venue.submit(*(creation_of(key, "*") for key in for_all))
    for key in (ALICE, BOTH, ALICES_READER, READER):
        async with venue.unchecked_client(key) as client:
            assert (await client.get("/v1/ranking")).status_code == 200
            assert_refused(await client.get("/v1/ranking?price=COIN=1"), 403, "forbidden")
    for key in for_all:
        async with venue.unchecked_client(key) as client:
            assert (await client.get("/v1/ranking?price=COIN=1")).status_code == 200


async def test_a_profit_is_marked_as_settled_only_while_it_leaves_out_a_contract():
    venue = await venue_of(msgspec.structs.replace(config_with_keys(), ranking=RankingConfig(settled=True)))

    async def marked_after(*commands):
        await enter(venue, *commands)
        async with venue.client(ADMIN) as admin:
            values = [(await admin.get(f"/v1/accounts/{name}/value")).json() for name in ("ann", "ben", "cy")]
        assert all(one["settled"] for one in values)  # It shows the setting, as in 0.12.0.
        assert all(one["omits_contracts"] == ("settled" in one["profit_note"]) for one in values)
        return [one["account"] for one in values if one["omits_contracts"]]

    assert not await marked_after(
        *({"op": "add_asset", "asset": asset, "decimals": 2} for asset in ("USD", "COIN")),
        {**MARKET, "symbol": "COIN", "base_asset": "COIN"},
        {"op": "add_question", "question": "RAIN", "title": "Rain?", "quote_asset": "USD"},
        *(money("deposit", name, "100", asset) for name in ("ann", "ben", "cy") for asset in ("USD", "COIN")),
        *trade("COIN", "cy", "ben", "2", "10"),
    )
    assert await marked_after(*trade("RAIN", "ann", "ben", "10", "0.5")) == ["ann", "ben"]
    # The positions are closed, but their gain and loss are still left out.
    assert await marked_after(*trade("RAIN", "ben", "ann", "10", "0.6")) == ["ann", "ben"]
    assert not await marked_after({"op": "settle_question", "question": "RAIN", "winner": "no"})


async def test_profit_reads_share_one_history_query_until_a_snapshot_is_loaded(traded, monkeypatch):
    history, queries, delay_s = traded.service.history, [], WAIT_S / 2
    ask = history.ask

    async def ask_slowly(query, kind, **limit):
        queries.append(type(query))
        await asyncio.sleep(delay_s)
        return await ask(query, kind, **limit)

    monkeypatch.setattr(history, "ask", ask_slowly)
    async with traded.unchecked_client(ALICE) as alice:

        async def figures():
            found = (await alice.get("/v1/accounts/alice/value")).json()
            assert not found["ranking_open"]
            assert ("keeping the deposits" if found["profit"] else "unknown") in found["profit_note"]
            return found["value"], found["profit"]

        assert await asyncio.gather(*(figures() for _ in range(5))) == [("1020.00", "20.00")] * 5
        await enter(traded, *trade("COIN", "alice", "ben", "1", "19"))
        assert (await figures(), queries) == (("1021.00", "21.00"), [FindNetDeposits])

        await enter(traded, money("transfer", "cy", "100", "USD", to_account="alice"))
        assert (await figures(), queries) == (("1121.00", "21.00"), [FindNetDeposits])

        # Money that comes while a read waits for the history is no profit.
        traded.service.restore_from_itself()
        waiting = asyncio.create_task(figures())
        await asyncio.sleep(delay_s / 2)
        await enter(traded, money("deposit", "alice", "1", "COIN"))
        assert [await figures(), await waiting] == [("1141.00", "21.00")] * 2

        delay_s = 1
        await enter(traded, money("withdraw", "alice", "41", "USD"))
        traded.service.restore_from_itself()
        assert await figures() == ("1100.00", None), "a slow history does not hold up the value"
        await asyncio.sleep(delay_s)
        assert (await figures(), len(queries)) == (("1100.00", "21.00"), 3)

        delay_s = 0
        history.store.skip(history.store.index + 1)
        await enter(traded, {"op": "tick"})
        await enter(traded, money("deposit", "alice", "1", "NEW"))
        traded.service.restore_from_itself()
        assert [await figures(), await figures(), len(queries)] == [("1100.00", None), ("1100.00", None), 4]
        await asyncio.sleep(RETRY_S)
        assert [await figures(), len(queries)] == [("1100.00", None), 5], "a gap may be filled, so it asks again"


@pytest.mark.parametrize("reads_meanwhile", [False, True])
async def test_money_that_moved_while_the_history_failed_is_no_profit_once_it_is_back(traded, reads_meanwhile):
    async with traded.unchecked_client(ALICE) as alice:

        async def figures():
            found = (await alice.get("/v1/accounts/alice/value")).json()
            return found["value"], found["profit"]

        with patch.object(traded.service.history, "ask", side_effect=NotReadyError("the history has failed")):
            assert await figures() == ("1020.00", None)
            await enter(traded, money("transfer", "cy", "100", "USD", to_account="alice"))
            await enter(traded, money("withdraw", "alice", "30", "USD"))
            assert not reads_meanwhile or await figures() == ("1090.00", None)
        await asyncio.sleep(RETRY_S)
        assert await figures() == ("1090.00", "20.00")
        await enter(traded, money("deposit", "alice", "5", "USD", reference="later"))
        assert await figures() == ("1095.00", "20.00")
