"""The page's modules that touch no document, in a browser, as they run in it; numbers are held against Python's own."""

# ruff: noqa: F811 (the fixtures are imported)

import random
import re
import time
from decimal import Decimal
from typing import TYPE_CHECKING

import pytest

from raftbook.market_data.candles import CANDLE_INTERVALS, SECOND_NS
from raftbook.security import signing
from raftbook.vocabulary.types import Role
from tests.support.browser.modules import blank, run  # noqa: F401 (fixtures)
from tests.support.number_cases import IN_OTHER_UNITS, NO_NUMBERS, READ, UNITS

if TYPE_CHECKING:
    from playwright.async_api import Page


pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session")]


INSTRUMENT = """const { Instrument } = await import("/assets/market/instrument.js");
  const instrument = new Instrument({symbol: "ACME", price_decimals: 2, quantity_decimals: 3, tick_size: "0.05",
    lot_size: "0.005", min_quantity: "0.01", max_quantity: "1000", min_notional: "5", status: "trading"});"""


# --- Decimals --------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "decimals", "units"),
    [
        ("100.25", 2, "10025n"),
        (" 7 ", 2, "700n"),
        (".5", 2, "50n"),
        ("5.", 2, "500n"),
        ("0.10", 1, "1n"),
        ("92233720368547758.07", 2, "9223372036854775807n"),
        ("0.000000000000000001", 18, "1n"),
        ("0.125", 2, None),
        ("", 2, None),
        (".", 2, None),
        ("-1", 2, None),
        ("1e3", 2, None),
        ("1,000", 2, None),
        ("٣", 2, None),
        ("9" * 60, 2, None),
    ],
)
async def test_a_decimal_is_parsed_exactly_or_rejected(blank: Page, text: str, decimals: int, units: str | None):
    assert await run(blank, "format", "return format.parseUnits(...argument)", [text, decimals]) == units


async def test_decimal_formatting_and_parsing_match_python_for_large_values(blank: Page):
    rng = random.Random(7)
    cases = [(rng.randrange(10 ** rng.randrange(1, 19)), rng.randrange(0, 19)) for _ in range(300)]
    given = [[str(units), decimals] for units, decimals in cases]
    told = await run(
        blank,
        "format",
        """return argument.map(([units, decimals]) => [format.formatUnits(BigInt(units), decimals),
             format.showUnits(BigInt(units), decimals),
             format.parseUnits(format.formatUnits(BigInt(units), decimals), decimals)])""",
        given,
    )
    for (units, decimals), (text, shown, read) in zip(cases, told, strict=True):
        exact = Decimal(units).scaleb(-decimals)
        assert text == f"{exact:.{decimals}f}"
        assert shown == f"{exact:,.{decimals}f}"
        assert read == f"{units}n"


async def test_numbers_percentages_times_and_json_are_formatted_correctly(blank: Page):
    told = await run(
        blank,
        "format",
        """return [format.showCompact(1234567n, 0), format.showCompact(9999n, 0), format.showCompact(45_678_900n, 3),
             format.showChange(10074n, 10000n), format.showChange(9950n, 10000n), format.showChange(5n, 0n),
             format.showTime(1795384989500000000),
             format.toJson({op: "new", expire_time: 1795300000123456789n, price: undefined, post_only: true})]""",
    )
    assert told == ["1.23M", "9,999", "45.67K", "+0.74%", "\u22120.50%", None, "17:03:09",
                    '{"op":"new","expire_time":1795300000123456789,"post_only":true}']  # fmt: skip


@pytest.mark.parametrize(
    ("units", "decimals", "shown"),
    [
        (12_345_678, 3, "12,345.67"),
        (123_456_789, 8, "1.2345678"),
        (1, 8, "<0.000001"),
        (123_456_789_012, 0, "123.45B"),
        (98_765_432_109_876, 3, "98.76B"),
        (999, 0, "999"),
    ],
)
async def test_a_long_quantity_is_shortened_to_its_column(blank: Page, units: int, decimals: int, shown: str):
    code = "return format.showShort(BigInt(argument[0]), argument[1], 9)"
    assert await run(blank, "format", code, [units, decimals]) == shown


# --- The local book --------------------------------------------------------------------------------------------------


async def test_a_local_book_matches_a_reference_model_after_random_updates(blank: Page):
    """Against a plain dictionary, over hundreds of random changes, some of them merged."""
    rng = random.Random(3)
    levels: dict[str, dict[Decimal, Decimal]] = {"bids": {}, "asks": {}}
    messages: list[dict] = [{"type": "snapshot", "sequence": 10, "status": "trading", "bids": [], "asks": []}]
    sequence = 10
    for _ in range(600):
        merged = rng.choice((1, 1, 1, 4))
        update: dict = {"type": "update", "sequence": sequence + merged, "bids": [], "asks": []}
        if merged > 1:
            update["first_sequence"] = sequence + 1
        sequence += merged
        for side, base in (("bids", 9_000), ("asks", 10_000)):
            price = Decimal(base + 5 * rng.randrange(60)).scaleb(-2)
            quantity = Decimal(rng.choice((0, 0, 5, 40, 1_005))).scaleb(-3)
            update[side] = [[str(price), str(quantity)]]
            levels[side].pop(price, None)
            if quantity:
                levels[side][price] = quantity
        messages.append(update)
    told = await run(
        blank,
        "book",
        f"""{INSTRUMENT}
        const local = new book.LocalBook(instrument);
        const applied = argument.every((message) => local.apply(message));
        const list = (side) => side.prices.map((price) => [instrument.price(price),
          instrument.quantity(side.quantities.get(price))]);
        return [applied, local.position, list(local.bids), list(local.asks)]""",
        messages,
    )
    expected = [
        [[f"{price:.2f}", f"{levels[side][price]:.3f}"] for price in sorted(levels[side], reverse=side == "bids")]
        for side in ("bids", "asks")
    ]
    assert told == [True, sequence, *expected]
    assert len(expected[0]) > 10


async def test_an_out_of_sequence_update_is_not_applied(blank: Page):
    told = await run(
        blank,
        "book",
        f"""{INSTRUMENT}
        const local = new book.LocalBook(instrument);
        const update = (first, sequence) => local.apply({{type: "update", first_sequence: first, sequence,
          bids: [["1.00", "1"]], asks: []}});
        const results = [update(1, 1)];
        local.apply({{type: "snapshot", sequence: 5, status: "auction", bids: [], asks: [],
          indication: {{quantity: "1"}}}});
        results.push(update(7, 8), update(5, 6), local.bids.prices.length, update(6, 8), local.position,
          local.indication.quantity);
        local.apply({{type: "update", sequence: 9, status: "trading"}});
        results.push(local.indication, local.status, local.position);
        return results""",
    )
    assert told == [False, False, False, 0, True, 8, "1", None, "trading", 9]


async def test_grouped_price_levels_round_away_from_the_spread(blank: Page):
    told = await run(
        blank,
        "book",
        f"""{INSTRUMENT}
        const local = new book.LocalBook(instrument);
        local.apply({{type: "snapshot", sequence: 1,
          bids: [["10.05", "1"], ["10.00", "2"], ["9.95", "4"], ["9.90", "8"]],
          asks: [["10.10", "1"], ["10.15", "2"], ["10.20", "4"], ["10.25", "8"]]}});
        return [book.gatherLevels(local.bids, true, 10n, 2), book.gatherLevels(local.asks, false, 10n, 2)]""",
    )
    assert told == [
        [{"price": "1000n", "quantity": "3000n", "total": "3000n"},
         {"price": "990n", "quantity": "12000n", "total": "15000n"}],
        [{"price": "1010n", "quantity": "1000n", "total": "1000n"},
         {"price": "1020n", "quantity": "6000n", "total": "7000n"}],
    ]  # fmt: skip


# --- Trades, candles, own orders -------------------------------------------------------------------------------------


async def test_the_trade_tape_drops_duplicates_and_detects_gaps(blank: Page):
    told = await run(
        blank,
        "trade_tape",
        f"""{INSTRUMENT}
        const seen = [];
        const tape = new trade_tape.TradeTape(instrument, (trade) => seen.push(trade.id));
        const trade = (id, previous) => ({{type: "update", sequence: 10 + id, trade_id: id, previous_trade_id: previous,
          price: "1.00", quantity: "1", taker_side: "buy", timestamp: 0, log_index: id}});
        const results = [tape.apply(trade(3, 2))];
        tape.apply({{type: "snapshot", sequence: 12, trades: [trade(2)]}});
        results.push(tape.apply(trade(4, 2)), tape.apply(trade(7, 5)), tape.apply(trade(5, 4)), tape.position);
        tape.reset();
        tape.apply({{type: "snapshot", sequence: 18, trades: [trade(4), trade(5), trade(7)]}});
        return [...results, seen, tape.trades.map(({{id}}) => id)]""",
    )
    assert told == [False, True, False, True, 15, [4, 5, 7], [4, 5, 7]]


async def test_candles_add_only_trades_newer_than_the_loaded_history(blank: Page):
    minute = 60_000_000_000
    told = await run(
        blank,
        "candle_history",
        f"""{INSTRUMENT}
        const at = {29_000_000 * minute};
        const history = new candle_history.CandleHistory(instrument, "1m", [{{start: at, open: "1.00", high: "1.10",
          low: "0.90", close: "1.05", volume: "2"}}], 40);
        const add = (logIndex, seconds, price) => history.add({{logIndex, timestamp: at + seconds * 1e9, price,
          quantity: 500n}}) !== null;
        return [add(40, 1, 500n), add(41, 2, 120n), add(42, 59, 80n), add(43, 60, 81n), add(44, 300, 85n),
          history.candles.map(({{start, open, high, low, close, volume}}) =>
            [start - at / 1e9, open, high, low, close, volume])]""",
    )
    assert told == [
        False, True, True, True, True,
        [[0, "100n", "120n", "80n", "80n", "3000n"], [60, "81n", "81n", "81n", "81n", "500n"],
         [300, "85n", "85n", "85n", "85n", "500n"]],
    ]  # fmt: skip


async def test_candle_intervals_and_start_times_match_those_of_the_node(blank: Page):
    rng = random.Random(5)
    times = [rng.randrange(1_700_000_000, 1_900_000_000) for _ in range(50)]
    code = """const { INTERVALS, startOf } = candle_history;
      return Object.fromEntries(INTERVALS.map((name) => [name, argument.map((time) => startOf(name, time))]))"""
    assert await run(blank, "candle_history", code, times) == {
        name: [interval.start_of(each * SECOND_NS) // SECOND_NS for each in times]
        for name, interval in CANDLE_INTERVALS.items()
    }


async def test_the_time_axis_shows_local_time_across_a_dst_change_and_keeps_daily_dates(blank: Page):
    code = """const now = Date.parse("2026-11-02T12:00Z");
      const [hours, days] = [3600, 86400].map((length) => new time_axis.TimeAxis(length, now));
      const place = (axis, text) => axis.place(Date.parse(text) / 1000);
      const night = ["04", "05", "06", "07"].map((hour) => place(hours, `2026-11-01T${hour}:00Z`));
      return [night.map((each) => hours.mark(each, 3)), night.map((each) => each - night[0]), hours.label(night[0]),
        place(hours, "2026-11-02T05:00Z") % 86400, days.label(place(days, "2026-11-02T00:00Z"))]"""
    assert await run(blank, "time_axis", code) == [
        ["00:00", "01:00", "01:00", "02:00"], [0, 3600, 7200, 10800], "Nov 1, 2026, 00:00", 0, "Nov 2, 2026"
    ]  # fmt: skip


async def test_own_orders_are_updated_by_trade_and_cancel_events(blank: Page):
    told = await run(
        blank,
        "own_orders format",
        """const fills = [], ends = [];
        const addDecimals = (_, one, other, sign) =>
          format.formatUnits(format.parseUnits(one, 1) + sign * format.parseUnits(other, 1), 1);
        const own = new own_orders.OwnOrders("me", {addDecimals,
          onFill: (fill) => fills.push([fill.role, fill.atEntry]), onEnd: (order) => ends.push(order.reason)});
        const order = (id, extra) => ({order_id: id, account: "me", symbol: "X", side: "buy", price: "1",
          quantity: "5.0", filled_quantity: "0.0", leaves_quantity: "5.0", notional: "0.0", status: "open", ...extra});
        own.apply({type: "snapshot", sequence: 4, orders: [order(1), order(2)]});
        const trade = (maker, taker, quantity) => ({event: "trade", symbol: "X", trade_id: 1, quantity,
          price: "1", taker_side: "sell", maker_order_id: maker, maker_account: "me", taker_order_id: taker});
        own.apply({type: "update", sequence: 5, events: [trade(1, 9, "2.0")]});
        const partly = own.orders.get(1).leaves_quantity;
        own.apply({type: "update", sequence: 5, events: [trade(1, 9, "2.0")]});
        own.apply({type: "update", sequence: 6, events: [trade(1, 9, "3.0"),
          {event: "order_accepted", log_index: 6, ...order(3, {status: "untriggered"})},
          {...trade(8, 3, "1.0"), log_index: 6, maker_account: "other", taker_account: "me"},
          {event: "order_canceled", ...order(2, {status: "canceled", reason: "self_trade"})}]});
        own.apply({type: "update", sequence: 7, events: [
          {...trade(8, 3, "1.0"), log_index: 7, maker_account: "other", taker_account: "me"}]});
        return [partly, [...own.orders.keys()], fills, ends, own.position]""",
    )
    assert told == [
        "3.0",
        [3],
        [["maker", False], ["maker", False], ["taker", True], ["taker", False]],
        ["self_trade"],
        7,
    ]


async def test_older_fills_and_candles_are_merged_without_duplicates(blank: Page):
    told = await run(
        blank,
        "own_orders candle_history",
        INSTRUMENT
        + """const own = new own_orders.OwnOrders("me", {});
        own.fills = [{trade_id: 8, order_id: 3}, {trade_id: 7, order_id: 3}, {trade_id: 4, order_id: 1}];
        const past = [{trade_id: 7, order_id: 3}, {trade_id: 7, order_id: 2}, {trade_id: 5, order_id: 1}];
        const fills = own.withPast(past, true);
        const prices = {open: "1.00", high: "1.00", low: "1.00", close: "1.00"};
        const candle = (start) => ({start: start * 60e9, ...prices, volume: "1"});
        const history = new candle_history.CandleHistory(instrument, "1m", [candle(5), candle(6)], 9);
        history.prepend([candle(2), candle(4)]);
        const names = fills.map(({trade_id, order_id}) => [trade_id, order_id]);
        return [names, history.candles.map(({start}) => start / 60)]""",
    )
    assert told == [[[8, 3], [7, 3], [7, 2], [5, 1]], [2, 4, 5, 6]]


# --- Delivery of commands --------------------------------------------------------------------------------------------

SEND = """const make = (op) => new delivery.Delivery({op}, 1_000_000);
  const sent = (op) => { const one = make(op); one.transmitted(); return one; };"""


async def test_a_command_gets_a_deadline_and_is_never_sent_after_it(blank: Page):
    told = await run(
        blank,
        "delivery",
        f"""{SEND}
        const one = make("new");
        return [one.command.not_after, one.maySend(1_004_999), one.maySend(1_005_000), one.failure().code,
          one.failure().message]""",
    )
    assert told[:4] == ["1005000000000n", True, False, "not_sent"]
    assert "it was not sent" in told[4]


async def test_the_cluster_clock_overrides_the_local_clock(blank: Page):
    told = await run(
        blank,
        "cluster_clock",
        """const clock = cluster_clock.clusterClock;
        const own = Math.abs(clock.now() - Date.now()) < 1_000;
        clock.heard("1700000000000000000");
        clock.heard(null);
        const told = [own, clock.now() >= 1_700_000_000_000, clock.now() < 1_700_000_010_000];
        clock.aheadMs = null;
        return told""",
    )
    assert told == [True, True, True]


@pytest.mark.parametrize(("op", "again"), [("new", True), ("cancel", True), ("replace", False), ("cancel_all", False)])
async def test_only_idempotent_commands_are_resent_after_a_lost_answer(blank: Page, op: str, again: bool):
    told = await run(
        blank,
        "delivery",
        f"""{SEND}
        const [lost, unheld, failed, busy] = [0, 1, 2, 3].map(() => sent(argument));
        lost.lost();
        const steps = [unheld.refused({{code: "not_held", detail: "gone"}}, 3),
          failed.refused({{code: "internal_error", detail: "a fault"}}, 3), busy.refused({{code: "busy"}}, 3)];
        return [[lost, unheld, failed].map((one) => [one.maySend(1_000_001), one.failure().code]), steps,
          busy.maySend(1_000_001)]""",
        op,
    )
    step = "again" if again else "end"
    assert told == [[[again, "outcome_unknown"]] * 3, [step, step, "again"], True]


async def test_a_storage_full_error_is_retried_at_other_nodes_until_all_are_full(blank: Page):
    told = await run(
        blank,
        "delivery",
        f"""{SEND}
        const one = sent("replace");
        const full = () => {{ one.transmitted(); return one.refused({{code: "storage_full", detail: "full"}}, 2); }};
        return [one.refused({{code: "storage_full"}}, 2), one.maySend(1_000_001), full(), one.failure().code]""",
    )
    assert told == ["elsewhere", True, "end", "storage_full"]


# --- Tickets ---------------------------------------------------------------------------------------------------------

TICKET = {"side": "buy", "type": "limit", "price": "10.05", "stopPrice": "", "quantity": "2.005", "displayQuantity": "",
          "timeInForce": "gtc", "postOnly": False, "expireTime": ""}  # fmt: skip


async def test_the_order_form_parses_the_shared_number_test_cases(blank: Page) -> None:
    code = """const instrument = { priceDecimals: 3, quoteAsset: "EUR", floor: 0n };
      const read = (text) => {
        const errors = {};
        return order_check.typedPrice(text, instrument, "price", errors) ?? errors.price;
      };
      const [texts, units] = argument;
      return [Object.fromEntries(texts.map((text) => [text, read(text)])),
        units.map(([unit, asset]) => typed_numbers.fits(unit, asset))]"""
    found, fitting = await run(blank, "order_check typed_numbers", code, [[*READ, *NO_NUMBERS, *IN_OTHER_UNITS], UNITS])
    assert {text: found[text] for text in READ} == {text: f"{int(Decimal(READ[text]) * 1000)}n" for text in READ}
    assert [text for text in NO_NUMBERS if found[text] != "Enter a number such as 12.5"] == []
    assert [text for text in IN_OTHER_UNITS if "does not fit" not in found[text]] == []
    assert fitting == [fits for _, _, fits in UNITS]


@pytest.mark.parametrize(
    ("change", "wrong"),
    [
        ({"price": "10.03"}, {"price": "Must be a multiple of 0.05. Try 10.00 or 10.05"}),
        ({"price": "0.02"}, {"price": "Must be a multiple of 0.05. Try 0.05"}),
        ({"price": "10.051"}, {"price": "At most 2 decimals"}),
        ({"price": "ten"}, {"price": "Enter a number such as 12.5"}),
        ({"price": "1,050"}, {"price": "This can mean two numbers. Write 1050 or 1.05"}),
        ({"quantity": "2,005"}, {"quantity": "This can mean two numbers. Write 2005 or 2.0050"}),
        ({"quantity": "$2"}, {"quantity": "$ does not fit here. Enter the number without it"}),
        ({"price": ""}, {"price": "Enter a number"}),
        ({"quantity": "2.001"}, {"quantity": "Must be a multiple of 0.005"}),
        ({"quantity": "0"}, {"quantity": "Must be above zero"}),
        ({"quantity": "0.005"}, {"quantity": "At least 0.010"}),
        ({"quantity": "1000.005"}, {"quantity": "At most 1,000.000"}),
        ({"quantity": "0.4"}, {"quantity": "The total must be at least 5.00"}),
        ({"type": "iceberg", "displayQuantity": "2.005"}, {"displayQuantity": "Must be less than the quantity"}),
        ({"type": "iceberg", "displayQuantity": "0.02"}, {"displayQuantity": "Show at least 0.025"}),
        ({"type": "stop", "trailingPercent": "100"}, {"trailingPercent": "Must be below 100"}),
        ({"takeProfit": "9"}, {"takeProfit": "Must be above 10.05"}),
        ({"side": "sell", "stopLoss": "9"}, {"stopLoss": "Must be above 10.05"}),
        ({"type": "stop_limit"}, {"stopPrice": "Enter a number"}),
        ({"timeInForce": "gtd", "expireTime": "2020-01-01T00:00"}, {"expireTime": "Must be in the future"}),
    ],
)
async def test_the_order_form_rejects_invalid_fields_with_a_message(blank: Page, change: dict, wrong: dict):
    told = await run(
        blank,
        "order_check",
        f"{INSTRUMENT} return order_check.checkTicket(argument, instrument, Date.UTC(2026, 1, 1))",
        {**TICKET, **change},
    )
    assert told["errors"] == wrong
    assert told["command"] is None


async def test_a_valid_order_form_becomes_a_command_with_exact_decimal_strings(blank: Page):
    change = {"price": "010.0500", "postOnly": True, "timeInForce": "gtd", "expireTime": "2027-01-01T00:00:00.000Z"}
    told = await run(
        blank,
        "order_check",
        f"{INSTRUMENT} return order_check.checkTicket(argument, instrument, Date.UTC(2026, 1, 1))",
        {**TICKET, **change},
    )
    assert told == {
        "errors": {},
        "exits": [],
        "units": {"price": "1005n", "stopPrice": None, "quantity": "2005n"},
        "command": {
            "op": "new", "symbol": "ACME", "side": "buy", "order_type": "limit", "time_in_force": "gtd",
            "quantity": "2.005", "price": "10.05", "expire_time": "1798761600000000000n", "post_only": True,
        },
    }  # fmt: skip


BOOK = """const { LocalBook } = await import("/assets/market/book.js");
  const book = new LocalBook(instrument);
  book.apply({type: "snapshot", sequence: 1, status: "trading", last_price: "10.05",
    bids: [["10.00", "2"], ["9.00", "2"]], asks: [["10.10", "1"], ["10.20", "3"], ["12.00", "4"]]});
  const estimate = (order) => order_estimate.estimate({side: "buy", type: "limit", price: null, stopPrice: null,
    quantity: null, ...order}, instrument, book);"""


@pytest.mark.parametrize(
    ("order", "notional", "warning"),
    [
        ("{price: 1_010n, quantity: 2_000n}", "2020000n", None),
        ("{price: 1_100n}", None, "This price is 8.9% above the best ask, 10.10."),
        ("{side: 'sell', price: 900n}", None, "This price is 10.0% below the best bid, 10.00."),
        ("{type: 'market', quantity: 2_000n}", "2030000n", None),
        ("{type: 'market', quantity: 5_000n}", "5270000n",
         "The last part would trade at 12.00, 18.8% from the best price."),
        ("{type: 'market', quantity: 9_000n}", "8870000n", "Only 8.000 of 9.000 can trade now."),
        ("{type: 'stop', stopPrice: 1_100n, quantity: 1_000n}", "1100000n", None),
        ("{type: 'stop', stopPrice: 1_000n}", None,
         "The last price, 10.05, has already reached this stop price: the order will be refused."),
        ("{type: 'stop', stopPrice: 1_000n, trailing: 100n}", None,
         "The last price, 10.05, has already reached this stop price: the order starts to trail at once."),
        ("{side: 'sell', type: 'stop_limit', stopPrice: 900n, price: 890n}", None, None),
        ("{side: 'sell', type: 'stop_limit', stopPrice: 900n, price: 8_900n}", None,
         "This price is 888.8% above the stop price, 9.00. The order cannot sell there."),
        ("{side: 'sell', type: 'stop_limit', trailing: 2_000n, price: 800n}", None, None),
        ("{side: 'sell', type: 'stop_limit', trailing: 2_000n, price: 80n}", None,
         "This price is 90.0% below the price at which it would run, 8.04."),
    ],
)  # fmt: skip
async def test_the_order_form_estimates_the_cost_and_warns_about_a_bad_price(
    blank: Page, order: str, notional: str | None, warning: str | None
):
    told = await run(blank, "order_estimate", f"{INSTRUMENT} {BOOK} return estimate({order})")
    assert (told["notional"], told["warning"]) == (notional, warning)


@pytest.mark.parametrize(
    ("last", "bid", "ask", "side", "price", "compared_with"),
    [
        (3_000, 2_990, 35_000, "buy", 29_900, "the last price"),
        (3_000, 2_990, 35_000, "buy", 3_100, None),
        (3_000, 2_990, 35_000, "sell", 2_990, None),
        (3_000, 300, 3_010, "sell", 310, "the last price"),
        (None, 2_990, 35_000, "buy", 29_900, "the best bid"),
        (3_000, None, 35_000, "buy", 35_000, "the last price"),
        (3_000, 1, None, "buy", 3_000, None),
        (1_000, 2_990, 3_010, "buy", 3_010, None),
        (9_000, 2_990, 3_010, "buy", 9_000, "the best ask"),
    ],
)
async def test_one_far_price_in_the_market_neither_hides_a_typo_nor_causes_a_question(
    blank: Page, last, bid, ask, side, price, compared_with
):
    levels = {name: [[str(one), "1"]] if one else [] for name, one in (("bids", bid), ("asks", ask))}
    code = f"""{INSTRUMENT} {BOOK} book.apply({{type: "snapshot", sequence: 2, status: "trading", ...argument}});
      book.lastPrice = {f"{last}00n" if last else "null"};
      return estimate({{side: "{side}", price: {price}00n}}).doubt"""
    doubt = await run(blank, "order_estimate", code, levels)
    assert (doubt and re.search(r"the [a-z ]+", doubt)[0]) == compared_with


async def test_below_level_9_a_stop_that_is_reached_is_said_to_run(blank: Page):
    code = f"""{INSTRUMENT} {BOOK} venue_rules.venueRules.level = 8;
      const {{ warning }} = estimate({{type: "stop", stopPrice: 1_000n}});
      venue_rules.venueRules.level = 9;
      return warning"""
    assert (await run(blank, "order_estimate venue_rules", code)).endswith("the order is triggered at once.")


# --- Charts ----------------------------------------------------------------------------------------------------------


async def test_outlier_prices_do_not_flatten_a_chart(blank: Page):
    told = await run(
        blank,
        "framing",
        """const calm = Array.from({length: 40}, (_, index) => [100 + index / 40, 101 + index / 40]);
        const spike = calm.with(20, [50, 101]);
        const rise = [...calm, [101, 120], [119, 121]];
        const { frameCandles, frameDepth } = framing;
        return [frameCandles(calm, 101), frameCandles(spike, 101).low >= 100, frameCandles(spike, 60).low,
          frameCandles(rise, 120).high >= 120, frameCandles([], 0),
          frameDepth([5n, 5n]), frameDepth([1n, 2n, 3n, 4n, 9_000n]), frameDepth([])]""",
    )
    assert told == [{"low": 100, "high": 101.975}, True, 50, True, None, "10n", "6n", "0n"]


async def test_the_mouse_wheel_and_a_pinch_gesture_zoom_a_chart(blank: Page):
    told = await run(
        blank,
        "zoom",
        """const canvas = document.body.appendChild(document.createElement("canvas"));
        const factors = [];
        zoom.zoomByHand(canvas, (factor) => factors.push(factor));
        const finger = (type, pointerId, clientX) => canvas.dispatchEvent(new PointerEvent(type, {pointerId, clientX}));
        canvas.dispatchEvent(new WheelEvent("wheel", {deltaY: 100}));
        canvas.dispatchEvent(new WheelEvent("wheel", {deltaY: -100}));
        finger("pointerdown", 1, 0);
        finger("pointermove", 1, 10);
        finger("pointerdown", 2, 60);
        finger("pointermove", 2, 110);
        finger("pointerup", 1, 10);
        finger("pointermove", 2, 300);
        return [factors[0] > 1, factors[1] < 1, factors.slice(2)]""",
    )
    assert told == [True, True, [0.5]]


# --- Nodes, digests, keys --------------------------------------------------------------------------------------------


async def test_failover_tries_the_nodes_in_turn(blank: Page):
    told = await run(
        blank,
        "nodes",
        """const list = new nodes.NodeList("http://localhost:1");
        list.heard(list.current, "n1.18f2");
        const members = ["n1", "n2", "n3"].map((id, index) => ({id, api_address: `127.0.0.1:${index + 1}`}));
        list.learn(members);
        const path = [list.current.url];
        for (let step = 0; step < 5; step += 1) path.push(list.moveOn().id);
        list.use(list.byId("n1"));
        path.push(list.moveOn().id);
        return [path, nodes.streamUrl(list.byId("n2"))]""",
    )
    assert told == [["http://localhost:1", "n2", "n3", "n1", "n2", "n3", "n2"], "ws://127.0.0.1:2/v1/stream"]


@pytest.mark.parametrize(
    ("origin", "known"),
    [
        ("http://127.0.0.1:8101", 2),
        ("http://localhost:8102", 3),
        ("http://localhost:9999", 1),  # A tunnel.
        ("https://exchange.example", 1),  # A proxy.
        ("https://exchange.example:8101", 1),
    ],
)
async def test_behind_a_proxy_the_page_uses_only_its_own_origin(blank: Page, origin: str, known: int):
    told = await run(
        blank,
        "nodes",
        """const list = new nodes.NodeList(argument);
        list.learn([{id: "n1", api_address: "127.0.0.1:8101"}, {id: "n2", api_address: "127.0.0.1:8102"}]);
        return list.all.length""",
        origin,
    )
    assert told == known


@pytest.mark.parametrize(
    ("digests", "state", "odd"),
    [
        (("a", "a", "a"), "agree", []),
        (("a", None, "a"), "agree", []),
        (("a", None, None), "unknown", []),
        (("a", "b", "a"), "differ", ["n2"]),
        (("a", "b", None), "differ", ["n1", "n2"]),
    ],
)
async def test_the_digest_comparison_names_the_nodes_that_differ(blank: Page, digests: tuple, state: str, odd: list):
    given = [{"id": f"n{number + 1}", "digest": digest} for number, digest in enumerate(digests)]
    told = await run(blank, "digests", "return digests.compareDigests(7, argument)", given)
    assert (told["state"], told["odd"]) == (state, odd)


STORAGE = """const kept = new Map();
  const storage = {getItem: (name) => kept.get(name) ?? null, setItem: (name, value) => kept.set(name, value),
    removeItem: (name) => kept.delete(name)};"""


async def test_signatures_made_by_the_page_pass_the_nodes_verification(blank: Page):
    # The secret's base64url has all that a careless reader of it would trip over: -, _ and no padding.
    key = signing.ApiKey(Role.TRADE, "key7key7", bytes.fromhex("fbef" * 8) + bytes(range(16)))
    public_key = signing.derive_public_key(key.secret)
    headers, message, again = await run(
        blank,
        "signing",
        f"""{STORAGE}
        const credentials = new signing.Credentials(storage);
        credentials.use(signing.parseKey(argument));
        return [await credentials.headers("n2", "POST", "/v1/x?a=b", "body"), await credentials.streamMessage("n3"),
          (await new signing.Credentials(storage).headers("n2", "GET", "/v1/x"))["Raftbook-Key"]]""",
        signing.format_key(key),
    )
    assert again == headers[signing.KEY_HEADER] == message["key_id"] == "key7key7"
    timestamp, nonce = int(headers[signing.TIMESTAMP_HEADER]), headers[signing.NONCE_HEADER]
    assert abs(timestamp - time.time_ns()) < 60 * 10**9
    assert signing.NONCE_PATTERN.fullmatch(nonce)
    text = signing.text_to_sign("n2", "POST", "/v1/x?a=b", timestamp, nonce, b"body")
    assert signing.verify(public_key, headers[signing.SIGNATURE_HEADER], text)
    moment = int(message["timestamp"].rstrip("n"))
    text = signing.text_to_sign("n3", "GET", signing.STREAM_TARGET, moment, message["nonce"], b"")
    assert signing.verify(public_key, message["signature"], text)


async def test_a_read_key_is_sent_to_the_node_but_trade_and_admin_secrets_stay_in_the_browser(blank: Page):
    texts = [signing.format_key(signing.ApiKey(role, "key1key1", bytes(32))) for role in Role]
    told = await run(
        blank,
        "signing",
        f"""{STORAGE}
        return Promise.all(argument.map(async (text) => {{
          const credentials = new signing.Credentials(storage);
          credentials.use(signing.parseKey(text));
          const sent = [await credentials.headers("n1", "GET", "/v1/x"), await credentials.streamMessage("n1")];
          return sent.some((each) => Object.values(each).some((value) => String(value).includes(text.slice(-43))));
        }}))""",
        texts,
    )
    assert dict(zip(Role, told, strict=True)) == {
        Role.READ: True,
        Role.TRADE: False,
        Role.MONEY: False,
        Role.ADMIN: False,
    }


@pytest.mark.parametrize(
    "text",
    [
        "",
        "rb_trade_key1key1",
        "rb_root_key1key1_" + "A" * 43,
        *("rb_read_key1key1_" + "A" * size for size in (42, 44)),
        f"rb_read_key1key1_{'A' * 43} rb_read_key2key2_{'A' * 43}",
    ],
)
async def test_parse_key_rejects_malformed_keys(blank: Page, text: str):
    assert await run(blank, "signing", "return signing.parseKey(argument)", text) is None


# --- Money -----------------------------------------------------------------------------------------------------------

COSTS = """const { Instrument } = await import("/assets/market/instrument.js");
  const instrument = new Instrument({symbol: "COINUSD", price_decimals: 2, quantity_decimals: 3, tick_size: "0.01",
    lot_size: "0.005", status: "trading", base_asset: "COIN", quote_asset: "USD"});
  const costs = new funds.Costs(instrument, {name: "COIN", decimals: 8}, {name: "USD", decimals: 6},
    {maker_fee: "0.2500", taker_fee: "0.1000"});"""


async def test_the_maximum_buy_quantity_is_the_largest_affordable_including_fees(blank: Page):
    rng = random.Random(3)
    cases = [[str(rng.randrange(10 ** rng.randrange(1, 13))), str(rng.randrange(1, 500_000))] for _ in range(300)]
    code = f"""{COSTS}
      return argument.map(([money, price]) => [true, false].map((isMarket) => {{
        const quantity = costs.buys(BigInt(money), BigInt(price), isMarket);
        const {{ cost, fee }} = costs.of(BigInt(price) * quantity, isMarket);
        return [quantity, cost, fee];
      }}))"""
    told = await run(blank, "funds", code, cases)
    for (money, price), answers in zip(cases, told, strict=True):
        for rate, answer in zip((1_000, 2_500), answers, strict=True):
            quantity, cost, fee = (int(units[:-1]) for units in answer)

            def needed(lots, price=int(price), rate=rate):
                cost = lots * 5 * price * 10
                return cost + cost * rate // 1_000_000

            lots = quantity // 5
            assert (quantity % 5, cost, cost + fee) == (0, quantity * int(price) * 10, needed(lots))
            assert needed(lots) <= int(money) < needed(lots + 1)


async def test_the_maximum_sell_quantity_is_rounded_down_to_whole_lots(blank: Page):
    told = await run(
        blank, "funds", f"{COSTS} return [150_000_000n, 1_200_000n, 499_999n].map((units) => costs.sells(units))"
    )
    assert told == ["1500n", "10n", "0n"]


async def test_balances_reflect_the_latest_message(blank: Page):
    code = """const balances = new funds.Balances();
      const usd = {name: "USD", decimals: 6};
      const before = balances.free(usd);
      balances.apply({sequence: 7, balances: [{asset: "USD", balance: "-2.000000", free: "1.500000"}]});
      return [before, balances.free(usd), balances.position, funds.showAmount(1234500000n, usd),
        funds.shorter("-0.000000")]"""
    assert await run(blank, "funds", code) == ["0n", "1500000n", 7, "1,234.50 USD", "-0.00"]
