"""What follows the events of a contract: history, feeds, binary reports and metrics. Its floor is below zero."""

from raftbook.client.transport.binary import AnswerReader
from raftbook.records.feed import AccountBalances, AccountPositions, MarketChannel
from raftbook.records.feed.accounts import is_public
from raftbook.vocabulary import encode_command
from raftbook.vocabulary.types import EventKind
from tests.engine.script_commands import parse_command
from tests.support.keyed_venue import ADMIN, ALICE, assert_refused, config_with_keys, stream_of, venue_of
from tests.support.serving.binary import ERROR, binary

OPENING = (
    "asset USD decimals=2",
    "instrument POWER price_decimals=2 quantity_decimals=0 tick_size=0.01 lot_size=1 quote=USD floor=-5 cap=20",
    *(f"{account} deposits 100 USD ref=r" for account in ("alice", "bob", "carol")),
    "bob sell 3 POWER @ -2 id=b1",
)
TRADING = ("alice buy 3 POWER @ -2 id=a1", "bob buy 1 POWER @ 0 id=b2", "alice sell 1 POWER @ 0 id=a2")
ENDING = ("status POWER halted", "settle POWER -1")


async def enter(venue, *lines: str) -> None:
    await venue.submit(*map(parse_command, lines))


def columns(rows, *names: str) -> list[tuple]:
    return [tuple(row.get(name) for name in names) for row in rows]


async def test_contract_history_shows_negative_prices_exact_balances_and_only_the_callers_positions():
    venue = await venue_of(config_with_keys())
    await enter(venue, *OPENING, *TRADING, *ENDING)
    async with venue.client(ALICE) as alice, venue.client(ADMIN) as admin:

        async def read(path: str):
            return (await alice.get(f"/v1/{path}")).json()

        fills = await read("fills?sort=oldest")
        assert columns(fills, "price", "closed_quantity") == [("-2.00", "0"), ("0.00", "1")]
        trades = await read("trades?limit=1")
        assert columns(trades, "price", "taker_closed_quantity", "maker_closed_quantity") == [("0.00", "1", None)]
        assert columns((await read("candles/POWER"))["candles"], "low", "high") == [("-2.00", "0.00")]
        ticker = (await read("tickers"))["tickers"][-1]
        assert (ticker["status"], ticker["last_price"], ticker["day"]["notional"]) == ("ended", "0.00", "-6.00")
        assert columns(await read("ledger?sort=oldest"), "cause", "symbol", "amount", "balance") == [
            ("deposit", None, "100.00", "100.00"),
            ("trade", "POWER", "-9.00", "91.00"),
            ("trade", "POWER", "5.00", "96.00"),
            ("settlement", "POWER", "8.00", "104.00"),
        ]
        settled = columns(await read("settlements"), "account", "price", "quantity", "amount", "profit")
        assert settled == [("alice", "-1.00", "2", "8.00", "4.00")]
        assert await read("settlements?symbol=ACME") == []
        assert_refused(await alice.get("/v1/settlements?account=bob"), 403, "forbidden")
        first = await admin.get("/v1/settlements?symbol=POWER&limit=1")
        second = await admin.get(f"/v1/settlements?cursor={first.headers['Raftbook-Next-Cursor']}")
        assert columns([*first.json(), *second.json()], "account") == [("bob",), ("alice",)]
        metrics = (await admin.get("/metrics")).text
        assert 'raftbook_instruments{status="ended"} 1.0' in metrics


async def test_orders_and_trades_at_the_floor_reach_the_feed_and_the_history():
    venue = await venue_of(config_with_keys())
    await enter(venue, *OPENING, "status POWER auction")
    async with stream_of(venue, ALICE) as stream:
        await stream.ask("subscribe", channel="book", symbol="POWER")
        for line, bids, asks in (
            ("alice buy 1 POWER @ -5 id=a", [["-5.00", "1"]], []),
            ("carol sell 2 POWER @ -5 id=c", [], [["-5.00", "2"]]),
        ):
            await enter(venue, line)
            while "bids" not in (update := await stream.hear()):
                pass  # Only the sequence has moved.
            assert (update["bids"], update["asks"]) == (bids, asks)
    await enter(venue, "uncross POWER closed")
    async with venue.client(ALICE) as alice:

        async def read(path: str):
            return (await alice.get(f"/v1/{path}")).json()

        assert columns(await read("fills"), "price", "quantity") == [("-5.00", "1")]
        assert columns([await read("orders/by-client-id/alice/a")], "price", "average_price") == [("-5.00", "-5.00")]
        assert columns((await read("candles/POWER"))["candles"], "low", "high") == [("-5.00", "-5.00")]
        assert (await read("tickers"))["tickers"][-1]["last_price"] == "-5.00"
        await enter(venue, "settle POWER -1")
        assert columns(await read("settlements"), "amount", "profit") == [("4.00", "4.00")]
        assert (await read("ledger"))[0]["balance"] == "104.00"


async def test_contract_changes_are_sent_only_to_the_affected_accounts():
    venue = await venue_of(config_with_keys())
    await enter(venue, *OPENING)
    feed, book = venue.service.feed, MarketChannel("book", "POWER")
    first_index, first_sequence = feed.index, feed.sequence("POWER")

    async def told(*lines: str) -> set[str]:
        index = feed.index
        await enter(venue, *lines)
        channels = [kind(name) for kind in (AccountBalances, AccountPositions) for name in ("alice", "bob", "carol")]
        return {" ".join(channel.key) for channel in channels if channel.messages_after(feed, index)}

    of_both = {"balances alice", "positions alice", "balances bob", "positions bob"}
    assert await told(TRADING[0]) == of_both
    assert await told("carol buy 1 POWER @ 1 id=c1") == {"balances carol"}
    assert await told("bob sell 1 POWER @ 1 id=b3") >= {"positions alice", "balances carol"}
    assert await told("limits POWER max_quantity=5", "schedule POWER volatility=60", "clear POWER") == set()
    async with stream_of(venue, ALICE) as stream:
        assert (await stream.ask("subscribe", channel="positions", account="bob"))["code"] == "forbidden"
        snapshot = await stream.ask("subscribe", channel="positions", account="alice")
        assert columns(snapshot["positions"], "quantity", "profit") == [("3", "9.00")]
        assert await told(*ENDING) == {*of_both, "balances carol", "positions carol"}
        assert (await stream.hear())["positions"] == []

    updates = feed.updates_after("POWER", first_sequence)
    messages = [message for held in updates for message in book.messages_of(held, feed)]
    assert [one["sequence"] for one in messages] == [*range(first_sequence + 1, feed.sequence("POWER") + 1)]
    assert [one["instrument"]["max_quantity"] for one in messages if "instrument" in one] == ["5"]
    merged = [*book.merged_messages(updates, first_sequence, feed)]
    ends = columns([messages[-1], *merged, book.snapshot(feed).message], "status", "settlement_price")
    assert ends == [("ended", "-1.00")] * 3
    public = {event.kind for entry in feed.entries_after(first_index) for event in entry.events if is_public(event)}
    assert EventKind.POSITION_SETTLED not in public
    assert {EventKind.SCHEDULE_CHANGED, EventKind.BOOK_CLEARED, EventKind.INSTRUMENT_SETTLED} <= public


async def test_binary_orders_can_have_zero_or_negative_prices_only_in_a_contract():
    async with binary(ALICE) as interface:
        await enter(interface.venue, *OPENING)
        await interface.send(encode_command(parse_command(TRADING[0])))
        (answer,) = AnswerReader().read(await interface.stream.connection.recv())
        order = answer["report"]["order"]
        assert (order["price"], order["notional"], order["average_price"]) == ("-2.00", "-6.00", "-2.00")
        for line in ("alice buy 1 ACME @ 0 id=x", "alice oco ACME id=y [sell 1 @ 1, sell 1 stop=-1]"):
            kind, _, problem = await interface.ask(encode_command(parse_command(line)))
            assert (kind, problem["code"]) == (ERROR, "malformed")
            assert "must be above zero" in problem["detail"]
