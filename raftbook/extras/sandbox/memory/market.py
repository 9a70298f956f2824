"""Runs the sandbox's traders on the clock of an exchange in memory."""

import contextlib
import math
from collections.abc import Iterator
from decimal import Decimal
from typing import Final

from raftbook.basics.near_names import check_symbol
from raftbook.errors import ConfigError, ProblemError
from raftbook.extras.sandbox.market.markets import check_supply, pairs_of, values_of
from raftbook.extras.sandbox.market.prices import Prices, checked_price
from raftbook.extras.sandbox.market.quoting import units_of
from raftbook.extras.sandbox.market.traders import Refills, Traders
from raftbook.extras.sandbox.memory.service import MemoryService

_ORIGIN: Final = "traders"
_STEP_NS: Final = 10**9
"""The default minimum interval between the traders' steps, as in the sandbox."""
_MOST_STEPS: Final = 150


class Market:
    """The simulated traders of an in-memory exchange. They quote on creation. Raises ConfigError if funding fails.

    It holds only plain values and not the service, so it can be copied.
    """

    def __init__(self, service: MemoryService, seed: object, step_ns: int | None) -> None:
        config = service.config
        pairs = pairs_of(config.instruments)
        if not pairs:
            raise ConfigError(
                'the traders need an instrument with a base_asset and a quote_asset; use a configuration such as "spot"'
            )
        values = values_of(pairs, {})
        check_supply(config.assets, values)
        self._traders = Traders(values, seed)
        self._refills = Refills(self._traders, pairs)
        self._prices = Prices(pairs, values, seed)
        self._first_prices = self._prices.all()
        self._stepped_at = service.log_time_now
        self._step_ns = step_ns
        service.execute(self._traders.opening(service.state.exchange), _ORIGIN)
        for symbol, price in self._first_prices.items():
            self._follow(service, symbol, price)

    def refill(self, service: MemoryService) -> None:
        if commands := self._refills.due(service.state.exchange):
            service.execute(commands, _ORIGIN)

    def steps_between(self, began_at: int, until_ns: int) -> Iterator[int]:
        """Yields the times of the traders' steps. By default, a minute's advance has 4 steps, and an hour's has 30."""
        if self._step_ns is not None:
            yield from range(self._stepped_at + self._step_ns, until_ns + 1, self._step_ns)
        elif until_ns - self._stepped_at >= _STEP_NS and until_ns > began_at:
            count = min(_MOST_STEPS, math.ceil(math.sqrt((until_ns - began_at) / _STEP_NS) / 2))
            yield from (began_at + (until_ns - began_at) * number // count for number in range(1, count + 1))

    def step(self, service: MemoryService) -> None:
        """Runs one step: advances the random walk by the elapsed time, moves the quotes, and lets the taker trade."""
        exchange, traders = service.state.exchange, self._traders
        duration_ns, self._stepped_at = service.log_time_now - self._stepped_at, service.log_time_now
        for symbol in self._first_prices:
            price = self._prices.of(symbol)
            if (fair := traders.fair_price(exchange, symbol, price)) != price:
                self._prices.set(symbol, fair)
        self._prices.wander(duration_ns / _STEP_NS)
        for symbol, price in self._prices.all().items():
            wanted = units_of(price, exchange.instruments[symbol])
            last = exchange.books[symbol].last_price or wanted
            # A long step stands for many trades, so fill the users' orders and trigger their stops along the way.
            if duration_ns > _STEP_NS and traders.orders(exchange, symbol).first_of_users(last, wanted) != wanted:
                self._follow(service, symbol, price)
            if commands := traders.live(exchange, symbol, wanted):
                service.execute(commands, _ORIGIN)

    def set_price(self, service: MemoryService, symbol: str, price: Decimal) -> None:
        """Moves the price, and related symbols so that cross rates agree. Raises ProblemError."""
        check_symbol(symbol, service.state.exchange.instruments)
        if symbol not in self._first_prices:
            detail = f"{symbol} has no traders; they trade only the instruments of the configuration with both assets"
            raise ProblemError(404, "unknown_symbol", detail)
        instrument = next(one for one in service.config.instruments if one.symbol == symbol)
        target = checked_price(price, instrument, self._first_prices[symbol])
        self._move(service, symbol, target)
        for other, wanted in self._prices.move(symbol, target).items():
            self._follow(service, other, wanted)

    def _follow(self, service: MemoryService, symbol: str, price: float) -> None:
        with contextlib.suppress(ProblemError):  # The instrument may be halted, for example.
            self._move(service, symbol, price)

    def _move(self, service: MemoryService, symbol: str, price: float) -> None:
        target = units_of(price, service.state.exchange.instruments[symbol])
        for commands in self._traders.move(lambda: service.state.exchange, symbol, target):
            service.execute(commands, _ORIGIN)
