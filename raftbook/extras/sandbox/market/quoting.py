"""The strategy of the simulated market maker and taker in one instrument. Pure: it reads a view and returns commands.

Prices are integers in the instrument's units. A contract's prices are relative to its floor price.
"""

import math
from collections.abc import Iterable
from itertools import count
from random import Random
from typing import Final, Protocol

from raftbook.vocabulary.commands import CancelOrder, Command, NewOrder
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import MAX_INTEGER, Number, OrderType, Side, TimeInForce, TradingStatus

LEVEL_DOLLARS: Final = 9_000
"""The typical size of a quote, in dollars. `View.quantity` converts it to a quantity."""
TRADE_DOLLARS: Final = 1_500
SIGN: Final = {Side.BUY: 1, Side.SELL: -1}
_SPARE_LEVELS: Final = 8
"""A quote is canceled when it is more than this many price levels beyond the maker's usual depth."""
_TAKEN_LEVELS: Final = 3
"""The taker's limit price is this many price levels away from the fair price."""
_LONGEST_STEP: Final = 0.1
"""When the traders move the price, consecutive trades differ by at most this fraction of it."""


class View(Protocol):
    """The simulated traders' view of an instrument and their own orders. The maker quotes `levels` prices a side."""

    instrument: Instrument
    status: TradingStatus
    log_index: int
    maker: str
    levels: int

    def quotes(self, side: Side) -> Iterable[tuple[int, int]]:
        """Returns (order id, price) for each of the market maker's orders on this side."""

    def best_of_users(self, side: Side) -> int | None:
        """Returns the best price on this side among orders that are not the market maker's, or None."""

    def quantity(self, account: str, side: Side, price: int, dollars: float) -> int:
        """Returns the quantity for a new order, or 0 if the account cannot pay for one."""


def units_of(price: float, instrument: Instrument) -> int:
    """Converts a price to the instrument's integer units, rounded to the nearest valid price."""
    ticks: int = round((price * 10**instrument.price_decimals - instrument.floor) / instrument.tick_size)
    return _in_range(ticks * instrument.tick_size, instrument)


def _in_range(price: int, instrument: Instrument) -> int:
    tick = instrument.tick_size
    highest = MAX_INTEGER // 8 // tick // instrument.lot_size * tick
    if instrument.is_contract:
        highest = min(highest, instrument.width - tick)
    return max(tick, min(price, highest))


def step_towards(last: int, target: int, instrument: Instrument) -> int:
    """Returns the next trade's price on the way from `last` to `target`. It stays well within the price band."""
    share = min(_LONGEST_STEP, (instrument.price_band or math.inf) / 20_000)
    most = max(1, int(last * share) // instrument.tick_size) * instrument.tick_size
    return max(last - most, min(target, last + most))


def pushed(price: float, quotes_bought: float, tick: int) -> float:
    """Returns the fair price after users have bought `quotes_bought` typical quotes. Sales count as negative.

    Each quote that users take moves the best price by one price level. Half of that impact is permanent.
    """
    return max(tick, price + quotes_bought * spacing_at(int(price), tick) / 2)


def allowed_quantity(quantity: int, price: int, instrument: Instrument) -> int:
    """Returns the nearest quantity that an order at this price may have."""
    lot = instrument.lot_size
    least = max(instrument.min_quantity or 1, -(-(instrument.min_notional or 0) // price))
    most = min(instrument.max_quantity or MAX_INTEGER, (instrument.max_notional or MAX_INTEGER // 4) // price)
    return max(-(-least // lot), min(quantity, most) // lot) * lot


def spacing_at(price: int, tick: int) -> int:
    """Returns the distance between two quotes: a round number of ticks, near a ten-thousandth of the price."""
    ticks = max(1, price // tick // 10_000)
    power: int = 10 ** (len(str(ticks)) - 1)
    return tick * power * max(factor for factor in (1, 2, 5) if factor * power <= ticks)


class Quoting:
    """Builds the simulated maker's and taker's commands for the market in `view`."""

    def __init__(self, view: View, random_source: Random) -> None:
        self._view = view
        self._instrument = view.instrument
        self._random = random_source
        prefix = f"{view.instrument.symbol}-{view.log_index}-"
        self._names = (f"{prefix}{number}" for number in count(1))

    def step(self, price: int, taker: str | None) -> list[Command]:
        """Returns one step's commands: the maker quotes around `price`, and the taker trades once (not in an auction).

        A user's order that is better than the price stays first in the book, and the taker fills it bit by bit.
        """
        is_trading = self._view.status is TradingStatus.TRADING
        bid, ask = (self._view.best_of_users(side) if is_trading else None for side in (Side.BUY, Side.SELL))
        below, above = min(price, ask or price), max(price, bid or price)
        commands = [*self.cancels(Side.BUY, below), *self.cancels(Side.SELL, above)]
        commands += [*self.quotes(Side.BUY, below), *self.quotes(Side.SELL, above)]
        if taker is None or not is_trading:
            return commands
        side = Side.BUY if below < price else Side.SELL if above > price else self._random.choice(tuple(Side))
        limit = price + SIGN[side] * _TAKEN_LEVELS * spacing_at(price, self._instrument.tick_size)
        dollars = TRADE_DOLLARS * self._random.lognormvariate(0, 1) * (1 if below == above else 4)
        return [*commands, *self._sized(taker, side, _in_range(limit, self._instrument), dollars)]

    def cancels(self, side: Side, price: int, *, is_taken: bool = False) -> list[Command]:
        """Returns cancels for quotes far from `price`, and for those that cross it unless the taker will take them."""
        farthest = self._reach(price, self._view.levels + _SPARE_LEVELS)
        return [
            CancelOrder(self._view.maker, order_id, None)
            for order_id, quoted in self._view.quotes(side)
            if (distance := SIGN[side] * (price - quoted)) > farthest or (distance <= 0 and not is_taken)
        ]

    def quotes(self, side: Side, price: int) -> list[Command]:
        """Returns orders for the missing quotes on this side of `price`. The nearest are the smallest."""
        spacing, sign = spacing_at(price, self._instrument.tick_size), SIGN[side]
        quoted = {one for _, one in self._view.quotes(side)}
        best = sign * ((sign * price - 1) // spacing) * spacing
        commands: list[Command] = []
        for level, one in enumerate(range(best, best - sign * self._reach(price, self._view.levels), -sign * spacing)):
            if one not in quoted and one == _in_range(one, self._instrument):
                dollars = LEVEL_DOLLARS * min(1, 0.4 + level / 10) * self._random.lognormvariate(0, 0.5)
                commands += self._sized(self._view.maker, side, one, dollars)
        return commands

    def _reach(self, price: int, levels: int) -> int:
        """Returns the price range that `levels` quotes span. Uses fewer if `max_open_orders` would be exceeded."""
        most = max(1, (self._instrument.max_open_orders or MAX_INTEGER) // 3 - 1)
        return min(levels, most) * spacing_at(price, self._instrument.tick_size)

    def _sized(self, account: str, side: Side, price: int, dollars: float) -> list[NewOrder]:
        quantity = self._view.quantity(account, side, price, dollars)
        return [self.order(account, side, price, quantity)] if quantity else []

    def order(self, account: str, side: Side, price: int, quantity: int) -> NewOrder:
        """Returns a limit order: GTC for the maker, IOC for the taker."""
        instrument, is_maker = self._instrument, account == self._view.maker
        return NewOrder(
            instrument.symbol,
            account,
            next(self._names),
            side,
            OrderType.LIMIT,
            TimeInForce.GTC if is_maker else TimeInForce.IOC,
            Number(price + instrument.floor, instrument.price_decimals),
            Number(quantity, instrument.quantity_decimals),
            is_maker and self._view.status is not TradingStatus.AUCTION,
        )
