"""A trade that an operator takes back, and the limit on positions."""

import pytest

from raftbook.engine.corrections.adjustments import with_trade
from raftbook.vocabulary.commands import CorrectTrade, SetFees, SetLimits
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.types import Number, Side
from tests.support.fix_text import has
from tests.support.fix_venue import FixVenue, Market

pytestmark = pytest.mark.quick

BUY = "35=D|11={}|55=COIN|54=1|38={}|40=2|44=10|59=1"
SELL = "55=COIN|54=2|38=2|40=2|44=10"


def fields_of(text: str) -> dict[str, str]:
    return dict(field.split("=", 1) for field in text.split("|"))


def take_back(market: FixVenue, explanation="A typo", symbol="COIN", place=-1) -> None:
    exchange = market.node.state.exchange
    trade = decode_trade(exchange.books[symbol].trades[place])
    market.node.execute(with_trade(CorrectTrade(trade.trade_id, explanation), trade, exchange.instruments[symbol]))


async def test_a_trade_cancel_references_the_original_fill_in_live_resent_and_drop_copy_reports():
    async with Market() as market:
        market.node.execute(SetFees("COIN", Number(1, 0), Number(2, 0)))
        copy = await market.log_on(target="RAFTBOOK-DC")
        await market.ask(BUY.format("a", 5) + "|115=desk")
        await market.of_other(SELL)
        (fill,) = map(fields_of, await market.ask())
        take_back(market, "A typo of 5 €")
        (text,) = await market.ask()
        cancel = fields_of(text)
        changed = {"150": "H", "19": fill["17"], "58": "A typo of 5 ?", "17": cancel["17"], "60": cancel["60"]}
        assert cancel == fill | changed | {"14": "0", "6": "0", "39": "0"}
        assert has(text, "128=desk|12=0.20|14=0|151=3")
        assert cancel["17"] != fill["17"]
        assert (await copy.ask())[-1] == text.replace("128=desk|", "")
        resent = [fields_of(one) for one in await market.ask("35=2|7=1|16=0") if has(one, "150=H|43=Y")]
        assert [one.items() >= cancel.items() for one in resent] == [True]


async def test_a_trade_cancel_after_an_order_cancel_follows_fix_matrix_j_1_b():
    async with Market() as market:
        await market.ask(BUY.format("X", 4))
        await market.of_other(SELL)
        fill, canceled = await market.ask("35=F|11=Y|41=X")
        assert has(canceled, "150=4|39=4|38=4|14=2|151=0")
        take_back(market)
        (cancel,) = await market.ask()
        assert has(cancel, f"150=H|39=4|38=4|14=0|151=0|6=0|19={fields_of(fill)['17']}")


async def test_later_reports_omit_a_canceled_trade_and_resent_reports_are_unchanged():
    async with Market() as market:
        sent = await market.ask(BUY.format("a", 6))
        await market.of_other(SELL)
        sent += await market.ask("35=G|11=b|41=a|38=6|44=12")
        await market.of_other(SELL)
        take_back(market, place=0)
        sent += await market.ask(BUY.format("a", 1))  # Its refusal has the state of the order.
        assert has(sent[-3], "150=F|14=4|6=11.00")
        for text in (*sent[-2:], *await market.ask("35=H|11=b", "35=AF|584=m|585=7")):
            assert has(text, "39=1|38=6|14=2|151=2|6=12.00")
        await market.of_other(SELL)
        take_back(market, place=1)
        take_back(market, place=2)
        sent += await market.ask()
        for text, fields in zip(sent[-3:], ("150=F|14=4|6=12.00", "150=H|14=2", "150=H|14=0|6=0"), strict=True):
            assert has(text, f"{fields}|39=4|38=6|151=0")
        resent = [one for one in await market.ask("35=2|7=1|16=0") if not has(one, "35=4")]
        for first, again in zip(sent, resent, strict=True):
            assert fields_of(again).items() >= fields_of(first).items()


async def test_a_trade_cancel_does_not_disturb_the_lookup_of_an_old_cl_ord_id():
    async with Market() as market:
        await market.ask(BUY.format("a", 5))
        await market.of_other(SELL)
        await market.ask("35=G|11=b|41=a|38=7", "35=G|11=c|41=b|38=8")
        take_back(market, "b")  # The search for the name b finds these bytes too.
        _, reject = await market.ask("35=F|11=d|41=b")
        assert has(reject, "35=9|41=c|39=0")


async def test_a_trade_cancel_of_a_forgotten_order_names_the_trade():
    async with FixVenue() as venue:
        venue.shrink(1)
        for side in (Side.BUY, Side.SELL) * 30:
            venue.order(side, 100, 1)
        copy = await venue.log_on("sell", target="RAFTBOOK-DC")
        take_back(venue, symbol="ACME", place=0)
        (text,) = await copy.ask()
        assert has(text, "150=H|37=2|39=3|1=sell|55=ACME|54=2|151=0|14=0|6=0|31=100.00|32=1|527=1|851=2|58=A typo")
        assert "19" not in fields_of(text)
        assert "buy" not in text


async def test_an_order_over_the_position_limit_is_rejected_as_exceeding_a_limit():
    async with Market() as market:
        market.node.execute(SetLimits("COIN", max_position=Number(10**6 + 1, 0)))
        (reject,) = await market.ask(BUY.format("a", 2))
        assert has(reject, "150=8|103=3")
        assert fields_of(reject)["58"].startswith("position_limit")


async def test_a_canceled_trade_is_sent_as_a_delete_in_market_data():
    async with FixVenue() as venue:
        venue.order(Side.BUY, 100, 2)
        venue.order(Side.SELL, 100, 2)
        watcher = await venue.log_on("watcher", target="RAFTBOOK-MD")
        await watcher.ask("35=V|262=a|263=1|264=0|267=1|269=2|146=1|55=ACME")
        take_back(venue, symbol="ACME")
        assert await watcher.ask() == ["35=X|262=a|268=1|279=2|269=2|278=1|55=ACME|270=100.00|271=2"]
