"""What clients see of a trade that is taken back."""

from decimal import Decimal

import pytest

import raftbook
from raftbook.client import LocalBook
from raftbook.errors import ProblemError
from tests.support.contracts import CONTRACTS, trade


def correction(trade_id, **more):
    return {"op": "correct_trade", "trade_id": trade_id, "explanation": "A typo", **more}


def dividend(reference):
    terms = {"asset": "USD", "amount": "0.01", "paid_asset": "USD", "from_account": "bob"}
    return {"op": "pay_dividend", "reference": reference, **terms}


@pytest.fixture
async def traded(client):
    for command in (*CONTRACTS, *trade("POWER", "-5", "1"), dividend("q1"), *trade("POWER", "90", "1")):
        assert (await client.submit(command))["status"] == "accepted"
    return client


@pytest.mark.parametrize(("channel", "interval_ms"), [("book", None), ("l3", None), ("book", 50)])
async def test_a_local_book_updates_its_last_price_after_a_bust(traded, channel, interval_ms):
    book = LocalBook("POWER")
    async with traded.feed(channel, "POWER", interval_ms=interval_ms) as feed:
        book.apply(await anext(feed))
        for trade_id, price in ((2, "-5.00"), (1, None)):
            await traded.submit(correction(trade_id))
            book.apply(message := await anext(feed))
            assert (book.last_price, [one["trade_id"] for one in message["broken_trades"]]) == (price, [trade_id])


async def test_the_trade_feed_delivers_a_bust_in_sequence_also_when_resumed(traded):
    async with traded.feed("trades", "POWER") as feed:
        start = await anext(feed)
        await traded.submit_many([*trade("POWER", "7", "1"), correction(2), *trade("POWER", "8", "1")])
        before, told, after = messages = [await anext(feed) for _ in range(3)]
    assert (before["trade_id"], told["type"], told["last_price"], after["trade_id"]) == (3, "snapshot", "7.00", 4)
    assert [one.get("corrected") for one in told["trades"]] == [None, True, None]
    assert "alice" not in str(told)
    for place, seen in enumerate((start, before, told)):
        async with traded.feed("trades", "POWER", from_sequence=seen["sequence"]) as feed:
            assert [await anext(feed) for _ in messages[place:]] == messages[place:]


async def test_a_bust_revalues_the_positions_of_other_accounts(traded):
    await traded.deposit("carol", "USD", "9000", reference="c")
    await traded.submit_many(trade("POWER", "900", "1", buyer="carol"))
    async with traded.own_positions("alice") as feed:
        before = await anext(feed)
        await traded.submit(correction(3))
        assert before["positions"] != (await anext(feed))["positions"] == await traded.positions(account="alice")


async def test_a_trade_bust_with_the_wrong_symbol_is_refused(traded):
    async with traded.session() as session:
        for _ in range(2):
            assert (await traded.correct_trade(1, explanation="A typo", symbol="RAIN"))["reason"] == "unknown_trade"
            with pytest.raises(ProblemError, match="a trade of POWER, not of RAIN"):
                await session.submit(correction(1, symbol="RAIN"))
            assert (await traded.correct_trade(1, explanation="A typo", symbol="POWER"))["status"] == "accepted"
    assert (await traded.dry_run(correction(1, symbol="POWER")))["outcome"] == "duplicate"


async def test_a_trade_bust_warns_about_dividends_paid_since_the_trade(traded):
    assert "warning" not in await traded.dry_run(correction(2))
    await traded.submit(dividend("q2"))
    async with traded.session() as session:
        for sender, trade_id, names in ((traded, 2, ["q2"]), (session, 1, ["q1", "q2"])):
            warning = (await traded.dry_run(correction(trade_id)))["warning"]
            assert [name for name in ("q1", "q2") if name in warning] == names
            assert (await sender.submit(correction(trade_id)))["warning"] == warning


def test_a_dry_run_of_a_bust_on_an_in_memory_exchange_changes_nothing():
    with raftbook.in_memory() as exchange:
        exchange.submit_many([*CONTRACTS, *trade("POWER", "5", "1")])
        tried = exchange.dry_run_many([correction(1), correction(1), dividend("q") | {"amount": Decimal("0.5")}])
        assert [one["events"][0].get("duplicate") for one in tried] == [None, True, None]
        assert ([one["status"] for one in tried], exchange.adjustments()) == (["accepted"] * 3, [])
