"""The maker and the taker, with the real engine."""

from decimal import Decimal
from itertools import accumulate, chain, pairwise
from random import Random

import pytest

from raftbook.engine.exchange import Exchange
from raftbook.errors import ProblemError
from raftbook.extras.sandbox.market.markets import assets_for, deposits_for, like_binance, pairs_of, values_of
from raftbook.extras.sandbox.market.prices import Playback, Prices
from raftbook.extras.sandbox.market.quoting import units_of
from raftbook.extras.sandbox.market.traders import TRADERS, Refills, Traders
from raftbook.formats.json import command_from_fields
from raftbook.vocabulary import RawRun, encode_command, encode_entry
from raftbook.vocabulary.commands import CancelOrder, SetFees, SetStatus
from raftbook.vocabulary.types import NEWEST_LEVEL, Number, OrderStatus, TradingStatus

BTC = like_binance("BTCUSDT", "BTC", "USDT", Decimal("0.01"), Decimal("0.00001"), min_notional="5", price_band="80")
NARROW = like_binance(
    "NARROW", "X", "USD", Decimal("0.05"), Decimal(1), price_band="2", max_quantity="20", max_open_orders=30
)
SHIB = like_binance("SHIBUSDT", "SHIB", "USDT", Decimal("1e-8"), Decimal(1), min_notional="1")


class Market:
    def __init__(self, instrument=BTC):
        self.symbol, self.exchange = instrument.symbol, Exchange(feature_level=NEWEST_LEVEL)
        self.values = values_of(pairs := pairs_of([instrument]), {})
        self.prices, self.traders = Prices(pairs, self.values, 1), Traders(self.values, 1)
        self.execute([*assets_for([instrument], self.values), instrument])
        self.execute(self.traders.opening(self.exchange))
        self.execute(deposits_for("bot", self.exchange.assets, self.values, 10**7))
        self.book = self.exchange.books[self.symbol]
        self.move(self.prices.of(self.symbol))

    def execute(self, commands):
        run = RawRun("test", self.exchange.watermarks.get("test", 0) + 1, tuple(map(encode_command, commands)))
        return list(self.exchange.execute(self.exchange.log_index + 1, encode_entry(1, [run])))

    def move(self, price, **how):
        target = units_of(price, self.book.instrument)
        for commands in self.traders.move(lambda: self.exchange, self.symbol, target, **how):
            self.execute(commands)
        assert self.book.last_price == target

    def live(self, price):
        commands = self.traders.live(self.exchange, self.symbol, units_of(price, self.book.instrument))
        assert all(execution.accepted for execution in self.execute(commands))

    def enter(self, name, side, **terms):
        fields = {"symbol": self.symbol, "account": "bot", "client_order_id": name, "side": side, **terms}
        assert self.execute([command_from_fields("new", fields)])[0].accepted

    def enter_list(self, list_type, *orders):
        fields = {"symbol": self.symbol, "account": "bot", "client_list_id": "list", "list_type": list_type}
        fields |= {"orders": [*orders], "legacy_rules": True}  # As Binance's API enters it.
        assert self.execute([command_from_fields("new_list", fields)])[0].accepted

    def refill(self):
        commands = self.traders.refill(self.exchange, self.symbol)
        assert not commands or all(execution.accepted for execution in self.execute(commands))

    def push(self, price=60_000):
        return self.traders.fair_price(self.exchange, self.symbol, price) - price

    def order(self, name):
        return self.exchange.order_by_client_id("bot", name)

    def average(self, name):
        return self.order(name).notional / self.order(name).filled_quantity / 100


@pytest.mark.parametrize("instrument", [BTC, SHIB], ids=lambda one: one.symbol)
def test_each_step_makes_a_trade_and_leaves_at_least_twenty_price_levels_on_each_side(instrument):
    market = Market(instrument)
    for _ in range(40):
        market.prices.wander(5)
        trades = market.book.trades[-1]
        market.live(price := market.prices.of(market.symbol))
        assert market.book.trades[-1] != trades
        assert min(map(len, market.exchange.depth(market.symbol))) >= 20
        assert market.book.last_price == pytest.approx(units_of(price, market.book.instrument), rel=0.002)
    market.exchange.check()


def test_a_bid_above_the_market_price_is_filled_gradually():
    market = Market()
    market.enter("bid", "buy", price="60002", quantity="1.5")
    market.live(59_900)
    assert 0 < market.order("bid").filled_quantity < market.order("bid").quantity
    while market.order("bid").status is not OrderStatus.FILLED:
        market.live(59_900)
    assert market.average("bid") == 60_002


def test_half_of_the_price_impact_of_a_large_order_persists():
    market = Market()
    market.enter("large", "buy", order_type="market", quantity="1.6")
    assert market.push() == pytest.approx((market.book.last_price / 100 - 60_000) / 2, rel=0.2)


@pytest.mark.parametrize("price", [59_700, 60_000, 60_300])
def test_price_impact_is_proportional_to_the_net_quantity_at_any_price(price):
    market = Market()
    market.enter("tiny", "buy", order_type="market", quantity="0.0001")
    tiny = market.push(price)
    assert 0 < tiny < 0.01
    market.enter("more", "buy", order_type="market", quantity="0.0999")
    assert market.push(price) == pytest.approx(1_000 * tiny)
    market.enter("back", "sell", order_type="market", quantity="0.3")
    assert market.push(price) == pytest.approx(-2_000 * tiny)


def test_price_impact_is_applied_once_and_deferred_during_a_halt():
    market = Market()
    market.enter("large", "buy", order_type="market", quantity="1")
    for status in (TradingStatus.HALTED, TradingStatus.TRADING):
        market.execute([SetStatus("BTCUSDT", status)])
        assert (market.push() > 0) is (status is TradingStatus.TRADING)
    market.live(60_000)
    assert market.push() == 0


@pytest.mark.parametrize("sides", [["buy", "sell"], ["buy"], ["sell"]], ids="-".join)
def test_the_maker_keeps_quoting_however_long_a_user_trades(sides):
    market = Market()
    for number, side in enumerate(sides * 40):
        market.enter(f"o{number}", side, order_type="market", quantity="0.5")
        assert market.order(f"o{number}").status is OrderStatus.FILLED
        market.refill()
        bids, asks = market.exchange.depth(market.symbol)
        assert min(len(bids), len(asks)) >= 20
        assert asks[0][0] - bids[0][0] <= 15_000


def test_refilling_the_book_changes_neither_the_next_fill_nor_the_book_after_a_price_move():
    plain, refilled = Market(), Market()
    for market in (plain, refilled):
        market.enter("first", "sell", order_type="market", quantity="1.5")
    refilled.refill()
    assert len(refilled.exchange.depth("BTCUSDT")[0]) > len(plain.exchange.depth("BTCUSDT")[0])
    for market in (plain, refilled):
        market.enter("second", "sell", order_type="market", quantity="0.2")
        market.move(50_000)
    assert refilled.average("second") == plain.average("second")
    assert refilled.exchange.depth("BTCUSDT") == plain.exchange.depth("BTCUSDT")


@pytest.mark.parametrize(("side", "price"), [("buy", "61000"), ("sell", "59000")])
def test_the_maker_quotes_next_to_an_order_that_has_swept_a_whole_side(side, price):
    market = Market()
    market.enter("huge", side, price=price, quantity="20")
    market.refill()
    assert market.order("huge").status is OrderStatus.OPEN
    bids, asks = market.exchange.depth(market.symbol)
    assert min(len(bids), len(asks)) >= 20
    assert asks[0][0] - bids[0][0] == 500


def test_only_one_refill_is_requested_after_each_trade():
    market = Market()
    refills = Refills(market.traders, [market.symbol])
    assert refills.due(market.exchange) == []
    for name in ("first", "second"):
        market.enter(name, "buy", order_type="market", quantity="2")
        assert refills.due(market.exchange) != []
        assert refills.due(market.exchange) == []


@pytest.mark.parametrize("side", ["buy", "sell"])
@pytest.mark.parametrize("sign", [1, -1], ids=["up", "down"])
def test_stop_losses_and_take_profits_fill_near_their_prices_during_a_move(side, sign):
    market = Market()
    prices = [60_000 + sign * distance for distance in (2, 1_000, 1_000.01, 2_000)]
    for number, price in enumerate(prices):
        terms = {"stop_price": f"{price:.2f}", "trigger": "above" if sign > 0 else "below", "quantity": "0.05"}
        market.enter(f"market{number}", side, order_type="stop", **terms)
        limit = f"{price + (30 if side == 'buy' else -30):.2f}"
        market.enter(f"limit{number}", side, order_type="stop_limit", price=limit, **terms)
    market.move(prices[-1])
    for number, price in enumerate(prices):
        for name in (f"market{number}", f"limit{number}"):
            assert market.order(name).status is OrderStatus.FILLED
            assert market.average(name) == pytest.approx(price, abs=30)


@pytest.mark.parametrize(("side", "trigger", "sign"), [("sell", "above", 1), ("buy", "below", -1)])
def test_a_trailing_take_profit_fills_near_its_trigger_when_the_price_reverses(side, trigger, sign):
    market = Market()
    terms = {"stop_price": str(60_000 + sign * 1_000), "trigger": trigger, "trailing_percent": "1"}
    market.enter("trail", side, order_type="stop", quantity="0.1", **terms)
    market.move(best := 60_000 + sign * 3_000)
    market.move(60_000)
    assert market.average("trail") == pytest.approx(best * (1 - sign / 100), abs=30)


@pytest.mark.parametrize("side", ["buy", "sell"])
@pytest.mark.parametrize(("stop_price", "filled_at"), [(58_000, 58_000), (59_500, 59_000)])
def test_an_oto_exit_fills_even_if_another_order_is_ahead_of_its_entry(side, stop_price, filled_at):
    market = Market()
    market.enter("first", "buy", price="60000", quantity="0.01")
    entry = {"client_order_id": "entry", "side": "buy", "price": "59000", "quantity": "0.1"}
    stop = {"side": side, "order_type": "stop", "stop_price": str(stop_price), "trigger": "below"}
    market.enter_list("oto", entry, {"client_order_id": "exit", **stop})
    market.move(55_000)
    assert market.order("exit").status is OrderStatus.FILLED
    assert market.average("exit") == pytest.approx(filled_at, abs=30)


def test_a_stop_between_the_last_trade_and_refilled_quotes_fills_near_its_price():
    market = Market()
    for side in ("sell", "buy"):
        market.enter(side, side, order_type="market", quantity="3")
        market.refill()
    stop_price = market.book.last_price // 100 - 10
    assert market.exchange.depth("BTCUSDT")[1][0][0] / 100 < stop_price - 50
    market.enter("stop", "sell", order_type="stop", stop_price=str(stop_price), quantity="0.01")
    market.move(59_000)
    assert market.average("stop") == pytest.approx(stop_price, abs=10)


def test_a_stop_beyond_many_resting_orders_fills_near_its_price():
    market = Market()
    for number in range(110):
        market.enter(f"grid{number}", "buy", price=str(59_999 - number), quantity="0.001")
    market.enter("stop", "sell", order_type="stop", stop_price="59000", quantity="0.1")
    market.move(56_000)
    assert market.average("stop") == pytest.approx(59_000, abs=30)


def test_a_price_move_fills_the_limit_orders_it_passes_and_fills_stop_orders_near_their_trigger():
    market = Market()
    market.enter("iceberg", "buy", price="58000", quantity="0.5", display_quantity="0.1")
    market.enter("last", "buy", price="54000", quantity="0.1")
    market.enter("beyond", "buy", price="53999.99", quantity="0.1")
    market.enter("stop", "sell", order_type="stop", stop_price="57000", quantity="0.2")
    market.enter("trail", "sell", order_type="stop", trailing_percent="7", quantity="0.2")
    market.move(54_000)
    assert [order.client_order_id for order in market.exchange.orders("bot")] == ["beyond"]
    assert market.average("stop") == pytest.approx(57_000, abs=30)
    assert market.average("trail") == pytest.approx(55_800, abs=30)


def test_a_move_ends_at_its_target_even_if_a_stop_is_triggered_there():
    market = Market()
    market.enter("stop", "sell", order_type="stop", stop_price="59000", quantity="1")
    market.move(59_000)
    assert market.order("stop").status is OrderStatus.FILLED


@pytest.mark.parametrize(("instrument", "factor"), [(BTC, 0.2), (SHIB, 4), (NARROW, 0.9), (NARROW, 1.1)])
def test_a_move_keeps_within_the_limits_of_the_instrument(instrument, factor):
    market = Market(instrument)
    market.move(market.prices.of(market.symbol) * factor)
    assert market.book.status is TradingStatus.TRADING
    assert all(market.exchange.depth(market.symbol))


def test_traders_send_no_orders_for_a_halted_instrument():
    market = Market()
    market.execute([SetStatus("BTCUSDT", TradingStatus.HALTED)])
    assert market.traders.live(market.exchange, "BTCUSDT", 6_000_000) == []
    with pytest.raises(ProblemError, match="halted"):
        market.move(50_000)


def test_the_traders_share_their_money_when_one_runs_short():
    market = Market()
    amount = {"account": TRADERS[0], "asset": "USDT", "amount": "990000000", "reference": "out"}
    market.execute([command_from_fields("withdraw", amount)])
    market.live(60_000)
    assert market.exchange.balances(TRADERS[0], "USDT")[0].free.to_units(8) > 4e16


def test_cross_rates_are_consistent_and_the_same_seed_gives_the_same_prices():
    eth = like_binance("ETHUSDT", "ETH", "USDT", Decimal("0.01"), Decimal("0.001"))
    cross = like_binance("ETHBTC", "ETH", "BTC", Decimal("0.00001"), Decimal("0.001"))
    pairs = pairs_of([BTC, eth, cross])
    walks = [Prices(pairs, values_of(pairs, {}), seed) for seed in (1, 1, 2)]
    for prices in walks:
        prices.fixed = {"ETHBTC": 0.04}
        prices.wander(3_600)
        assert prices.of("ETHUSDT") / prices.of("BTCUSDT") == pytest.approx(prices.of("ETHBTC"))
    assert walks[0].all() == walks[1].all() != walks[2].all()


def test_a_fast_playback_keeps_the_high_and_the_low_in_their_recorded_order():
    prices = [5, 6, 9, 4, 5, 6, 5, 1, 3, 2, 3, 2, 3, 2, 3, 2, 3, 2, 3, 4]
    playback = Playback((time, price, False) for time, price in enumerate(prices))
    assert playback.advance(1) == [(5, False), (6, False)]
    played = [move.price for move in playback.advance(100)]
    assert (played[:2], played[-1]) == ([9, 1], 4)
    assert len(played) <= 16
    assert playback.advance(100) == []


@pytest.mark.parametrize("step_s", [1, 7, 50, 10_000])
@pytest.mark.parametrize("seed", range(5))
def test_at_any_playback_speed_each_price_is_first_crossed_by_a_trade_or_gap_as_recorded(seed, step_s):
    def first_passes(moves):
        """For each price: the open that jumped over it first, or None if trades reached it first."""
        found = {}
        for (before, _), (price, is_gap) in pairwise(moves):
            for level in range(min(before, price), max(before, price)):
                found.setdefault(level, price if is_gap else None)
        return found

    prices = accumulate(Random(seed).choices(range(-9, 10), k=400), initial=5_000)
    path = [(time, price, time % 4 == 0) for time, price in enumerate(prices)]
    playback = Playback(iter(path))
    batches = [playback.advance(step_s) for _ in path]
    assert max(map(len, batches)) <= 32
    assert first_passes(chain(*batches)) == first_passes(point[1:] for point in path)


def test_a_fast_playback_preserves_a_price_gap_that_returns_to_an_earlier_price():
    path = [*((step, 2_700 + 20 * step, False) for step in range(16)), (16, 2_700, True)]
    assert Playback(iter(path)).advance(99)[-2:] == [(3_000, False), (2_700, True)]


@pytest.mark.parametrize("band", ["80", "3"])
@pytest.mark.parametrize("has_limit", [False, True])
@pytest.mark.parametrize(("sign", "side", "other", "way"), [(-1, "sell", "buy", "below"), (1, "buy", "sell", "above")])
def test_in_a_price_gap_limit_orders_fill_at_their_price_and_stop_orders_at_the_opening_price(
    sign, side, other, way, has_limit, band
):
    market = Market(BTC._replace(price_band=Number(int(band), 0)))
    instrument = market.book.instrument
    stop, limit, resting, opening = (60_000 + sign * distance for distance in (500, 900, 1_500, 2_500))
    market.enter("loss", side, order_type="stop", stop_price=str(stop), quantity="0.1")
    market.enter("limited", side, order_type="stop_limit", stop_price=str(stop), price=str(limit), quantity="0.1")
    market.enter("profit", other, order_type="stop", stop_price=str(stop), trigger=way, quantity="0.5")
    if has_limit:
        market.enter("resting", other, price=str(resting), quantity="2")
    market.move(opening, is_gap=True)
    for name in ("loss", "profit"):
        assert market.order(name).status is OrderStatus.FILLED
        assert market.average(name) == pytest.approx(opening, abs=50)
    assert (market.order("limited").status, market.order("limited").filled_quantity) == (OrderStatus.OPEN, 0)
    if has_limit:
        assert (market.order("resting").status, market.average("resting")) == (OrderStatus.FILLED, resting)
    assert min(map(len, market.exchange.depth(market.symbol))) >= 20
    assert (market.book.instrument, market.book.status) == (instrument, TradingStatus.TRADING)


def test_pushing_the_price_up_and_then_selling_to_the_simulated_taker_makes_no_profit():
    market, price = Market(), 60_000
    before = market.exchange.balances("bot", "USDT")[0].free.mantissa
    market.execute([SetFees("BTCUSDT", Number(0, 0), Number(0, 0), "bot")])
    for number in range(20):
        market.enter(f"buy-{number}", "buy", order_type="market", quantity="0.2")
        market.live(price := price + market.push(price))
    market.enter("offer", "sell", price=str(round(price) - 5), quantity="4")
    for _ in range(80):
        market.live(price := price + market.push(price))
    left = market.order("offer").leaves_quantity
    assert 0 < left < market.order("offer").quantity
    market.execute([CancelOrder("bot", None, "offer")])
    market.enter("rest", "sell", order_type="market", quantity=str(Decimal(left).scaleb(-5)))
    assert market.exchange.balances("bot", "USDT")[0].free.mantissa < before


def test_an_order_filled_by_a_price_move_has_no_price_impact():
    market = Market()
    market.enter("offer", "sell", price="60500", quantity="5")
    market.move(60_500)
    assert (market.order("offer").status, market.push(60_500)) == (OrderStatus.FILLED, 0)


def test_traders_quote_and_move_the_price_within_a_position_limit():
    market = Market()
    market.execute([command_from_fields("set_limits", {"symbol": "BTCUSDT", "max_position": "2"})])
    market.enter("offer", "sell", price="60500", quantity="5")
    for price in (61_000, 58_000):
        market.move(price)
        for _ in range(3):
            market.live(price)
        assert min(map(len, market.exchange.depth("BTCUSDT"))) >= 20
