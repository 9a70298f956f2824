"""The maker and the taker of a sandbox. Pure: they read the exchange, and return ordinary commands.

They keep nothing but what the exchange has, so any node can act for them. Prices are in the instrument's units.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from itertools import count, takewhile
from random import Random
from typing import Final

from raftbook.engine.exchange import Exchange
from raftbook.errors import ProblemError
from raftbook.json_format import decimal_text
from raftbook.sandbox.market.markets import Values, deposits_for
from raftbook.vocabulary.commands import CancelOrder, Command, NewOrder, SetFees, Transfer
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import MAX_INTEGER, Number, OrderType, Side, TimeInForce, TradingStatus

MAKER: Final = "sandbox-maker"
TAKER: Final = "sandbox-taker"
TRADERS: Final = (MAKER, TAKER)

_FUNDS_DOLLARS: Final = 10**9
_LEVELS: Final = 28
"""Of each side. A taker may take a few before the maker quotes again."""
_FARTHEST_LEVEL: Final = 36
_LEVEL_DOLLARS: Final = 9_000
_TRADE_DOLLARS: Final = 1_500
_TAKEN_LEVELS: Final = 3
"""How far from the fair price a taker trades."""
_LONGEST_STEP: Final = 0.1
"""Of the price, between two trades of a move."""
_EXACT_ROUNDS: Final = 100
"""A move stops at the prices of users' orders for this many rounds. Then it takes larger steps."""
_MOST_ROUNDS: Final = 1_000
_SIGN: Final = {Side.BUY: 1, Side.SELL: -1}


def units_of(price: float, instrument: Instrument) -> int:
    """The nearest price that an order can have."""
    ticks: int = round(price * 10**instrument.price_decimals / instrument.tick_size)
    return max(1, min(ticks, MAX_INTEGER // 8 // instrument.tick_size // instrument.lot_size)) * instrument.tick_size


def step_towards(last: int, target: int, instrument: Instrument) -> int:
    """How far the next trade may go. It stays well within the price band."""
    share = min(_LONGEST_STEP, (instrument.price_band or math.inf) / 20_000)
    most = max(1, int(last * share) // instrument.tick_size) * instrument.tick_size
    return max(last - most, min(target, last + most))


class Traders:
    """`values` are those at the start. They give the sizes of the orders."""

    def __init__(self, values: Values, seed: object) -> None:
        self._values = values
        self._random = Random(f"traders {seed}")  # noqa: S311 (repeatable numbers are wanted)

    def opening(self, exchange: Exchange) -> list[Command]:
        """They get money, and pay no fees."""
        commands: list[Command] = []
        for account in TRADERS:
            commands += deposits_for(account, exchange.assets, self._values, _FUNDS_DOLLARS)
            symbols = [symbol for symbol, one in exchange.instruments.items() if one.base_asset is not None]
            commands += [SetFees(symbol, Number(0, 0), Number(0, 0), account) for symbol in symbols]
        return commands

    def fair_price(self, exchange: Exchange, symbol: str, price: int) -> int:
        """`price`, unless a user's order has just pushed the market away from it. Then half of that push stays."""
        book = exchange.books[symbol]
        if not book.trades:
            return price
        trade, tick = decode_trade(book.trades[-1]), book.instrument.tick_size
        if trade.taker_account in TRADERS or abs(trade.price - price) <= _TAKEN_LEVELS * _spacing(price, tick):
            return price
        return (trade.price + price) // 2 // tick * tick

    def live(self, exchange: Exchange, symbol: str, price: int) -> list[Command]:
        """The maker quotes around the price, and the taker trades once. Nothing unless the instrument is trading.

        A user's order that is better than the price stays first in the book, and the taker fills it bit by bit.
        """
        book = exchange.books[symbol]
        if book.status is not TradingStatus.TRADING:
            return []
        orders = self.orders(exchange, symbol)
        price = step_towards(book.last_price or price, price, book.instrument)
        bid, ask = (orders.best_of_users(side) for side in (Side.BUY, Side.SELL))
        below, above = min(price, ask or price), max(price, bid or price)
        commands = [*orders.transfers(), *orders.cancels(Side.BUY, below), *orders.cancels(Side.SELL, above)]
        commands += [*orders.quotes(Side.BUY, below), *orders.quotes(Side.SELL, above)]
        side = Side.BUY if below < price else Side.SELL if above > price else self._random.choice(tuple(Side))
        limit = price + _SIGN[side] * _TAKEN_LEVELS * _spacing(price, book.instrument.tick_size)
        dollars = _TRADE_DOLLARS * self._random.lognormvariate(0, 1) * (1 if below == above else 4)
        return [*commands, orders.order(TAKER, side, max(limit, book.instrument.tick_size), dollars)]

    def move(self, exchange: Callable[[], Exchange], symbol: str, target: int) -> Iterator[list[Command]]:
        """Moves the price by trades, until the last one has `target`. Execute each list before you ask for the next.

        It stops at the prices of users' orders, so a stop that is triggered finds quotes near its price.
        Raises a 409 problem if the price cannot get there.
        """
        for number in range(_MOST_ROUNDS):
            book = exchange().books[symbol]
            if book.status is not TradingStatus.TRADING:
                detail = f"{symbol} has the status {book.status.label}, so its price cannot move; let it trade first"
                raise ProblemError(409, "not_trading", detail)
            orders, last = self.orders(exchange(), symbol), book.last_price or target
            if number and last == target and not orders.within(Side.BUY, last) and not orders.within(Side.SELL, last):
                return
            price = step_towards(last, target, book.instrument)
            if number < _EXACT_ROUNDS:
                price = orders.first_of_users(last, price)
            yield [*orders.transfers(), *orders.trade_at(price, last)]
        price_text = decimal_text(last, book.instrument.price_decimals)
        detail = f"the price of {symbol} has come only to {price_text}: the traders cannot fill the orders on the way"
        raise ProblemError(409, "price_not_reached", detail)

    def orders(self, exchange: Exchange, symbol: str) -> Orders:
        return Orders(exchange, symbol, self._values, self._random)


def _spacing(price: int, tick: int) -> int:
    """Between two quotes: a round number of ticks, near a ten-thousandth of the price."""
    ticks = max(1, price // tick // 10_000)
    power: int = 10 ** (len(str(ticks)) - 1)
    return tick * power * max(factor for factor in (1, 2, 5) if factor * power <= ticks)


class Orders:
    """Makes the commands of the traders in one instrument, for the exchange as it is now."""

    def __init__(self, exchange: Exchange, symbol: str, values: Values, random_source: Random) -> None:
        self._exchange = exchange
        self._book = exchange.books[symbol]
        self._instrument = instrument = self._book.instrument
        self._random = random_source
        prefix = f"{symbol}-{exchange.log_index}-"
        self._names = (f"{prefix}{number}" for number in count(1))
        assert instrument.base_asset is not None
        assert instrument.quote_asset is not None
        self._assets = instrument.base_asset, instrument.quote_asset
        self._quantity_of_dollar = 10**instrument.quantity_decimals / values[instrument.base_asset]
        notional_decimals = instrument.price_decimals + instrument.quantity_decimals
        self._notional_of_dollar = 10**notional_decimals / values[instrument.quote_asset]

    def order(self, account: str, side: Side, price: int, dollars: float) -> NewOrder:
        """The maker's order rests, and that of the taker does not."""
        return self._order(account, side, price, self.quantity(price, dollars))

    def quantity(self, price: int, dollars: float) -> int:
        """Worth no more than so many dollars of either asset at the start, so that the money lasts at any price."""
        return self._allowed(price, int(dollars * min(self._quantity_of_dollar, self._notional_of_dollar / price)))

    def _allowed(self, price: int, quantity: int) -> int:
        instrument, lot = self._instrument, self._instrument.lot_size
        least = max(instrument.min_quantity or 1, -(-(instrument.min_notional or 0) // price))
        most = min(instrument.max_quantity or MAX_INTEGER, (instrument.max_notional or MAX_INTEGER // 4) // price)
        return max(-(-least // lot), min(quantity, most) // lot) * lot

    def _order(self, account: str, side: Side, price: int, quantity: int) -> NewOrder:
        instrument, is_maker = self._instrument, account == MAKER
        return NewOrder(
            instrument.symbol,
            account,
            next(self._names),
            side,
            OrderType.LIMIT,
            TimeInForce.GTC if is_maker else TimeInForce.IOC,
            Number(price, instrument.price_decimals),
            Number(quantity, instrument.quantity_decimals),
            is_maker,
        )

    def trade(self, side: Side, price: int, dollars: float) -> list[Command]:
        """One trade in an empty book. `side` is that of the maker."""
        quantity, other = self.quantity(price, dollars), Side.SELL if side is Side.BUY else Side.BUY
        return [self._order(MAKER, side, price, quantity), self._order(TAKER, other, price, quantity)]

    def trade_at(self, price: int, last: int) -> list[Command]:
        """The taker takes all orders up to the price, and last one of the maker's there. The quotes follow."""
        if self.within(Side.BUY, price) or self.within(Side.SELL, price):
            side = Side.BUY if self.within(Side.BUY, price) else Side.SELL
        else:
            side = self._random.choice(tuple(Side)) if price == last else Side.BUY if price < last else Side.SELL
        other = Side.SELL if side is Side.BUY else Side.BUY
        quantity = self.quantity(price, _TRADE_DOLLARS * self._random.lognormvariate(0, 1))
        commands = [*self.cancels(side, price, is_taken=True), *self.cancels(other, price), *self.quotes(side, price)]
        commands.append(self._order(MAKER, side, price, quantity))
        left = self.within(side, price) + quantity
        for _ in range(_MOST_ROUNDS):
            quantity = self._allowed(price, left)
            commands.append(self._order(TAKER, other, price, quantity))
            if (left := left - quantity) <= 0:
                break
        return [*commands, *self.quotes(other, price)]

    def within(self, side: Side, price: int) -> int:
        """The quantity of this side that would trade at the price."""
        orders = takewhile(lambda order: _SIGN[side] * (order.price - price) >= 0, self._book.side_of(side).orders())
        return sum(order.leaves_quantity for order in orders)

    def best_of_users(self, side: Side) -> int | None:
        return next((order.price for order in self._book.side_of(side).orders() if order.account.name != MAKER), None)

    def first_of_users(self, last: int, price: int) -> int:
        """The first price on the way from `last` at which an order of a user trades or is triggered; else `price`."""
        stops = (self._exchange.trigger_price(stop.order_id) or stop.stop_price for stop in self._book.stops())
        found: list[int | None] = [self.best_of_users(Side.BUY), self.best_of_users(Side.SELL), *stops]
        low, high = sorted((last, price))
        return min((one for one in found if one and low < one < high), key=lambda one: abs(one - last), default=price)

    def cancels(self, side: Side, price: int, *, is_taken: bool = False) -> list[Command]:
        """Of the quotes that are too far from the price. Also of those at it or beyond, unless they are to be taken."""
        farthest = self._reach(price, _FARTHEST_LEVEL)
        return [
            CancelOrder(MAKER, order.order_id, None)
            for order in self._exchange.orders(MAKER, self._instrument.symbol, side)
            if (distance := _SIGN[side] * (price - (order.price or 0))) > farthest or (distance <= 0 and not is_taken)
        ]

    def quotes(self, side: Side, price: int) -> list[Command]:
        """Those that are missing behind the price. The nearest are the smallest."""
        spacing, sign = _spacing(price, self._instrument.tick_size), _SIGN[side]
        quoted = {order.price for order in self._exchange.orders(MAKER, self._instrument.symbol, side)}
        best = sign * ((sign * price - 1) // spacing) * spacing
        prices = range(best, best - sign * self._reach(price, _LEVELS), -sign * spacing)
        return [
            self.order(
                MAKER, side, one, _LEVEL_DOLLARS * min(1, 0.4 + level / 10) * self._random.lognormvariate(0, 0.5)
            )
            for level, one in enumerate(prices)
            if one > 0 and one not in quoted
        ]

    def _reach(self, price: int, levels: int) -> int:
        """So many levels, or as many as the limit of open orders allows. During a move, old ones count too."""
        most = max(1, (self._instrument.max_open_orders or MAX_INTEGER) // 3 - 1)
        return min(levels, most) * _spacing(price, self._instrument.tick_size)

    def transfers(self) -> list[Command]:
        """If one of the two runs short of an asset, the other one shares."""
        commands: list[Command] = []
        for asset in self._assets:
            free = {
                account: sum(one.free.mantissa for one in self._exchange.balances(account, asset))
                for account in TRADERS
            }
            poor, rich = sorted(TRADERS, key=free.__getitem__)
            if free[rich] > 4 * free[poor] + 1:
                amount = Number((free[rich] - free[poor]) // 2, self._exchange.assets[asset].decimals)
                commands.append(Transfer(rich, asset, amount, f"{asset}-{self._exchange.log_index}", poor))
        return commands
