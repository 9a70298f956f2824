"""What the channels tell of corrections and dividends, and to whom."""

import pytest

from raftbook.engine.corrections.adjustments import with_trade
from raftbook.queries.markets import all_corrected
from raftbook.vocabulary.commands import CorrectSettlement, CorrectTrade, PayDividend
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.types import Number
from tests.engine.script_commands import parse_command
from tests.support.keyed_venue import ADMIN, ALICE, ALICES_READER, stream_of

pytestmark = pytest.mark.quick

MARKET = (
    "asset USD decimals=2",
    "instrument RAIN price_decimals=2 quantity_decimals=0 tick_size=0.01 lot_size=1 quote=USD floor=0 cap=1",
    *(f"{name} deposits 20 USD ref=r" for name in ("alice", "bob", "bank")),
    *("alice buy 10 RAIN @ 0.40 id=a", "bob sell 6 RAIN @ 0.40 id=b", "bob sell 4 RAIN @ 0.40 id=c"),
)
DIVIDEND = PayDividend("USD", Number(1, 1), "USD", "bank", "q1")


@pytest.fixture
async def market(venue):
    for line in MARKET:
        await venue.submit(parse_command(line))
    return venue


def last_trade_back(venue) -> CorrectTrade:
    exchange = venue.service.state.exchange
    trade = decode_trade(exchange.books["RAIN"].trades[-1])
    return with_trade(CorrectTrade(trade.trade_id, "A typo"), trade, exchange.instruments["RAIN"])


async def subscribe(stream, channel: str, **more) -> dict:
    await stream.say("subscribe", channel=channel, **more)
    return (await stream.hear_until(lambda message: message.get("type") in ("snapshot", "update")))[-1]


async def test_an_account_receives_only_its_own_adjustments_also_after_resuming(market):
    async with stream_of(market, ALICE) as stream:
        before = (await subscribe(stream, "orders", account="alice"))["sequence"]
        await market.submit(last_trade_back(market))
        corrected = await stream.hear()
        await market.service.submissions.submit([CorrectTrade(99, "No such trade")], wait_s=1)
        await market.submit(DIVIDEND)
        paid = await stream.hear()
        assert corrected["events"] == paid["events"] == []
        lines = [(one["event"], one["account"], one.get("amount")) for one in corrected["adjustments"]]
        assert lines == [("fill_corrected", "alice", None), ("money_moved", "alice", "1.60")]
        assert [(one["cause"], one["amount"]) for one in paid["adjustments"]] == [("dividend", "1.76")]
        assert not any(name in str([corrected, paid]) for name in ("bob", "bank"))

    async with stream_of(market, ALICES_READER) as stream:
        assert await subscribe(stream, "orders", account="alice", from_sequence=before) == corrected
        assert await stream.hear() == paid
    async with stream_of(market, ALICE) as stream:
        assert await subscribe(stream, "orders", account="alice", symbol="RAIN", from_sequence=before) == corrected
        await market.submit(parse_command("alice buy 1 RAIN @ 0.10 id=d"))
        assert "adjustments" not in await stream.hear()


@pytest.mark.parametrize(
    ("channel", "field", "after"), [("balances", "balance", "17.60"), ("positions", "quantity", "6")]
)
async def test_balances_and_positions_follow_a_corrected_trade(market, channel, field, after):
    async with stream_of(market, ALICE) as stream:
        await subscribe(stream, channel, account="alice")
        await market.submit(last_trade_back(market))
        assert [one[field] for one in (await stream.hear())[channel]] == [after]


async def test_a_refund_removes_the_position_and_is_not_listed_as_a_correction(market):
    bet = "question Q answers A B quote=USD", "alice buy 5 Q-A @ 0.40 id=q", "bob sell 5 Q-A @ 0.40 id=q"
    await market.submit(*map(parse_command, bet))
    async with stream_of(market, ALICE) as stream:
        assert len((await subscribe(stream, "positions", account="alice"))["positions"]) == 2
        await market.submit(parse_command("question Q refund"))
        assert [one["symbol"] for one in (await stream.hear())["positions"]] == ["RAIN"]
    assert all_corrected(market.service.state) == ([], [])


@pytest.mark.parametrize("channel", ["book", "l3"])
async def test_a_corrected_settlement_price_is_sent_to_market_subscribers(market, channel):
    await market.submit(*map(parse_command, ("status RAIN halted", "settle RAIN 1")))
    async with stream_of(market, ALICE) as stream:
        assert (await subscribe(stream, channel, symbol="RAIN"))["settlement_price"] == "1.00"
        await market.submit(CorrectSettlement("RAIN", Number(0, 0), "It did not rain"))
        assert (await stream.hear())["settlement_price"] == "0.00"


async def test_only_an_admin_can_read_the_report_of_an_adjustment(market):
    commands = [last_trade_back(market), DIVIDEND, CorrectTrade(99, "No such trade")]
    for report in await market.service.submissions.submit(commands, wait_s=1):
        for key in (ADMIN, ALICE, ALICES_READER):
            async with market.client(key) as client:
                response = await client.get(f"/v1/submissions/{report.origin}/{report.sequence}")
            assert ("adjustment_" in response.text) == (response.status_code == 200) == (key is ADMIN), response.text
