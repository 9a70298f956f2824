"""The simulated market maker and taker of a sandbox. Pure: they read the exchange, and return ordinary commands.

All their state is in the exchange, so any node can act for them. Prices are integers in the instrument's units.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import takewhile
from random import Random
from typing import Final

from raftbook.engine.exchange import Exchange
from raftbook.errors import ProblemError
from raftbook.extras.sandbox.market.markets import Values, deposits_for
from raftbook.extras.sandbox.market.quoting import (
    LEVEL_DOLLARS,
    SIGN,
    TRADE_DOLLARS,
    Quoting,
    allowed_quantity,
    pushed,
    spacing_at,
    step_towards,
    units_of,
)
from raftbook.formats.json import decimal_text
from raftbook.vocabulary.commands import CancelOrder, Command, SetCredit, SetFees, SetLimits, Transfer
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.types import HUNDRED_PERCENT, PERCENT_DECIMALS, Number, Side, TradingStatus

MAKER: Final = "sandbox-maker"
TAKER: Final = "sandbox-taker"
TRADERS: Final = (MAKER, TAKER)

_RESERVE: Final = "sandbox-reserve"
_FUNDS_DOLLARS: Final = 10**9
_LEVELS: Final = 28
"""How many price levels the maker quotes on each side. A taker may take a few before the maker quotes again."""
_FEWEST_LEVELS: Final = 20
"""If users' trades leave fewer quotes than this on a side, the maker adds quotes at once."""
_EXACT_ROUNDS: Final = 100
"""A price move goes in rounds. The first this many pause at every user order; later ones only at stops and lists."""
_STOP_ROUNDS: Final = 800
"""After this many rounds, a price move no longer pauses at the price of any user order."""
_MOST_ROUNDS: Final = 1_000


class Traders:
    """Makes the traders' commands. `values` are the assets' initial dollar values, which set the order sizes."""

    def __init__(self, values: Values, seed: object) -> None:
        self._values = values
        self._seed = seed
        self._random = Random(f"traders {seed}")  # noqa: S311 (repeatable numbers are wanted)

    def opening(self, exchange: Exchange) -> list[Command]:
        """Returns the commands that fund the traders and set their fees to zero."""
        commands: list[Command] = []
        for account in TRADERS:
            commands += deposits_for(account, exchange.assets, self._values, _FUNDS_DOLLARS)
            symbols = [symbol for symbol, one in exchange.instruments.items() if one.base_asset is not None]
            commands += [SetFees(symbol, Number(0, 0), Number(0, 0), account) for symbol in symbols]
        return commands

    def fair_price(self, exchange: Exchange, symbol: str, price: float) -> float:
        """Returns `price` plus the impact of what users have bought from the traders since the taker's last order.

        Both prices are floats, not integer units, so an impact of less than a tick counts too.
        """
        book = exchange.books[symbol]
        bought = sum(
            SIGN[trade.taker_side] * trade.quantity * ((trade.maker_account == MAKER) - (trade.taker_account == TAKER))
            for trade in _since_last_step(map(decode_trade, reversed(book.trades)))
            if exchange.adjustments.of_trade(trade.trade_id) is None
        )
        if not bought or book.status is not TradingStatus.TRADING:
            return price
        scale: int = 10**book.instrument.price_decimals
        usual = self.orders(exchange, symbol).quantity(Side.BUY, units_of(price, book.instrument), LEVEL_DOLLARS)
        return pushed(price * scale, bought / usual, book.instrument.tick_size) / scale

    def refill(self, exchange: Exchange, symbol: str) -> list[Command]:
        """Returns the commands that replenish the maker's quotes if a user made the last trade. They cause no trade.

        Quote sizes depend only on the seed and the price, so a refill does not disturb the traders' random sequence.
        """
        book = exchange.books[symbol]
        if book.status is not TradingStatus.TRADING or not book.trades:
            return []
        trade = decode_trade(book.trades[-1])
        if trade.taker_account in TRADERS or book.last_price is None:
            return []
        random_source = Random(f"refill {self._seed} {symbol} {book.last_price}")  # noqa: S311 (as above)
        orders = Orders(exchange, symbol, self._values, random_source)
        quotes = orders.refill(book.last_price)
        return [*orders.transfers(), *quotes] if quotes else []

    def live(self, exchange: Exchange, symbol: str, price: int) -> list[Command]:
        """Returns one step's commands: the maker requotes, and the taker trades once. Empty unless the book trades."""
        book = exchange.books[symbol]
        if book.status is not TradingStatus.TRADING:
            return []
        orders = self.orders(exchange, symbol)
        price = step_towards(book.last_price or price, price, book.instrument)
        return [*orders.transfers(), *orders.step(price, TAKER)]

    def move(
        self, exchange: Callable[[], Exchange], symbol: str, target: int, *, is_gap: bool = False
    ) -> Iterator[list[Command]]:
        """Yields command lists that move the last trade price to `target`. Execute each before you ask for the next.

        The move pauses at the prices of users' orders, so a triggered stop order finds quotes near its price.
        With `is_gap`, the price jumps: the traders quote only around the target.
        Raises a 409 problem if the price cannot get there.
        """
        for number in range(_MOST_ROUNDS):
            book = exchange().books[symbol]
            if book.status is not TradingStatus.TRADING:
                remedy = "use another symbol" if book.status is TradingStatus.ENDED else "let it trade first"
                detail = f"{symbol} has the status {book.status.label}, so its price cannot move; {remedy}"
                raise ProblemError(409, "not_trading", detail)
            orders, last = self.orders(exchange(), symbol), book.last_price or target
            if number and last == target and not orders.within(Side.BUY, last) and not orders.within(Side.SELL, last):
                return
            if is_gap and (number or last != target):
                commands = orders.trade_at(target, last) if number else orders.requote(target)
                yield [*orders.transfers(), *orders.beyond_band(commands, target, last)]
                continue
            if not number and book.has_stops and orders.has_quotes_beyond(last):
                # The quotes are past the last price. Move them back first, or the next trade would jump over stops.
                yield orders.step(last, None)
                continue
            price = step_towards(last, target, book.instrument)
            if number < _STOP_ROUNDS:
                price = orders.first_of_users(last, price, skips_plain_orders=number >= _EXACT_ROUNDS)
            yield [*orders.transfers(), *orders.trade_at(price, last)]
        price_text = decimal_text(last, book.instrument.price_decimals)
        detail = f"the price of {symbol} has come only to {price_text}: the traders cannot fill the orders on the way"
        raise ProblemError(409, "price_not_reached", detail)

    def orders(self, exchange: Exchange, symbol: str) -> Orders:
        return Orders(exchange, symbol, self._values, self._random)


def _since_last_step(newest_first: Iterator[Trade]) -> Iterator[Trade]:
    """Yields the trades, newest first, back to and including the simulated taker's last order.

    If that order ended a price move, only its last fill is included.
    """
    for trade in newest_first:
        yield trade
        if trade.taker_account == TAKER:
            break
    else:
        return
    ends_move = trade.maker_account == MAKER and trade.maker_order_id + 1 == trade.taker_order_id
    if not ends_move:
        yield from takewhile(lambda one: one.taker_order_id == trade.taker_order_id, newest_first)


class _ExchangeView:
    """A market view (`View` in quoting.py) of one instrument, read directly from the engine."""

    maker = MAKER
    levels = _LEVELS

    def __init__(self, exchange: Exchange, symbol: str, values: Values) -> None:
        self._exchange = exchange
        self._book = exchange.books[symbol]
        self.instrument = instrument = self._book.instrument
        self.status, self.log_index = self._book.status, exchange.log_index
        assert instrument.base_asset is not None
        assert instrument.quote_asset is not None
        self._quantity_of_dollar = 10**instrument.quantity_decimals / values[instrument.base_asset]
        notional_decimals = instrument.price_decimals + instrument.quantity_decimals
        self._notional_of_dollar = 10**notional_decimals / values[instrument.quote_asset]

    def quantity(self, account: str, side: Side, price: int, dollars: float) -> int:
        """Returns a quantity that costs neither side over `dollars` at initial values, so funds last at any price."""
        del account, side
        wanted = int(dollars * min(self._quantity_of_dollar, self._notional_of_dollar / price))
        if limit := self.instrument.max_position:
            wanted = min(wanted, limit // (3 * _LEVELS))
        return allowed_quantity(wanted, price, self.instrument)

    def quotes(self, side: Side) -> list[tuple[int, int]]:
        return [(one.order_id, one.price or 0) for one in self._exchange.orders(MAKER, self.instrument.symbol, side)]

    def best_of_users(self, side: Side) -> int | None:
        return next((order.price for order in self._book.side_of(side).orders() if order.account.name != MAKER), None)


class Orders(Quoting):
    """Extends `Quoting` with commands that need the engine's state: moving the price, and sharing funds."""

    def __init__(self, exchange: Exchange, symbol: str, values: Values, random_source: Random) -> None:
        super().__init__(_ExchangeView(exchange, symbol, values), random_source)
        self._exchange = exchange
        self._book = exchange.books[symbol]

    def quantity(self, side: Side, price: int, dollars: float) -> int:
        return self._view.quantity(MAKER, side, price, dollars)

    def trade(self, side: Side, price: int, dollars: float) -> list[Command]:
        """Returns a maker order on `side` and a taker order that trade with each other in an empty book."""
        quantity, other = self.quantity(side, price, dollars), Side.SELL if side is Side.BUY else Side.BUY
        return [self.order(MAKER, side, price, quantity), self.order(TAKER, other, price, quantity)]

    def trade_at(self, price: int, last: int) -> list[Command]:
        """Returns commands that trade all orders up to `price`, end with a trade there, and move the quotes along.

        If there are stop orders, both sides are quoted before that last trade, because a stop may hit either side.
        """
        if self.within(Side.BUY, price) or self.within(Side.SELL, price):
            side = Side.BUY if self.within(Side.BUY, price) else Side.SELL
        else:
            side = self._random.choice(tuple(Side)) if price == last else Side.BUY if price < last else Side.SELL
        other = Side.SELL if side is Side.BUY else Side.BUY
        quantity = self._view.quantity(MAKER, side, price, TRADE_DOLLARS * self._random.lognormvariate(0, 1))
        commands = self.cancels(side, price, is_taken=True)
        if self._book.has_stops or self._book.inactive:
            # Take the orders short of `price` first. Only then move the opposite quotes, and make the last trade.
            before = price + SIGN[side] * self._instrument.tick_size
            on_the_way = self.within(side, before)
            commands += [*self.quotes(side, price), *self._takes(other, before, on_the_way)]
            commands += [*self.cancels(other, price), *self.quotes(other, price)]
            commands.append(self.order(MAKER, side, price, quantity))
            return [*commands, *self._takes(other, price, self.within(side, price) - on_the_way + quantity)]
        commands += [*self.cancels(other, price), *self.quotes(side, price), self.order(MAKER, side, price, quantity)]
        return [*commands, *self._takes(other, price, self.within(side, price) + quantity), *self.quotes(other, price)]

    def requote(self, price: int) -> list[Command]:
        """Returns commands that move all quotes to `price` at once, and fill the users' orders in between."""
        commands = [*self.cancels(Side.BUY, price), *self.cancels(Side.SELL, price)]
        last: list[Command] = []
        for side, other in ((Side.BUY, Side.SELL), (Side.SELL, Side.BUY)):
            best, of_users = price - SIGN[side] * self._instrument.tick_size, self._view.best_of_users(other)
            if of_users is None or SIGN[side] * (of_users - best) > 0:
                commands += self.quotes(side, price)
                continue
            # Filling the users' orders may trigger stops while this side has no quotes. Add quantity for those stops.
            quantity = self.within(other, best) + self.quantity(side, best, _LEVELS * LEVEL_DOLLARS)
            order = self.order(MAKER, side, best, allowed_quantity(quantity, best, self._instrument))
            cancel = CancelOrder(MAKER, None, order.client_order_id)
            last = [order._replace(post_only=False), cancel, *self.quotes(side, price)]
        return commands + last

    def beyond_band(self, commands: list[Command], price: int, last: int) -> list[Command]:
        """Wraps `commands` in commands that lift and restore the price band, if it could reject quotes at `price`."""
        symbol, band = self._instrument.symbol, self._instrument.price_band
        if band is None or 2 * abs(price - last) * HUNDRED_PERCENT <= band * min(price, last):
            return commands
        lift, restore = (SetLimits(symbol, price_band=Number(one, PERCENT_DECIMALS)) for one in (0, band))
        return [lift, *commands, restore]

    def _takes(self, side: Side, price: int, quantity: int) -> list[Command]:
        """Returns taker orders for `quantity`, split into several if the instrument limits the order size."""
        commands: list[Command] = []
        if limit := self._instrument.max_position:
            quantity = min(quantity, max(1, limit // 2))  # Stay within the limit. The rest is left to later calls.
        while quantity > 0 and len(commands) < _MOST_ROUNDS:
            part = allowed_quantity(quantity, price, self._instrument)
            commands.append(self.order(TAKER, side, price, part))
            quantity -= part
        return commands

    def refill(self, last: int) -> list[Command]:
        """Returns quotes that deepen a thin side. They go behind the remaining ones, so the next fills do not change.

        If users' trades have widened the spread beyond the maker's full depth, the maker requotes around the mid.
        """
        tick = self._instrument.tick_size
        bids, asks = ([price for _, price in self._view.quotes(side)] for side in (Side.BUY, Side.SELL))
        user_bid, user_ask = (self._view.best_of_users(side) for side in (Side.BUY, Side.SELL))
        # If a side has no quotes left, start it one tick beyond the last trade and all orders of the other side.
        bid = max(bids, default=min(last, user_ask or last, *asks) - tick)
        ask = min(asks, default=max(last, user_bid or last, *bids) + tick)
        low, high = max(bid, user_bid or bid), min(ask, user_ask or ask)
        if high - low > (_LEVELS + 1) * spacing_at(last, tick):
            return self.step((low + high) // 2 // tick * tick, None)
        commands = self.quotes(Side.BUY, bid + tick) if len(bids) < _FEWEST_LEVELS else []
        return commands + (self.quotes(Side.SELL, ask - tick) if len(asks) < _FEWEST_LEVELS else [])

    def has_quotes_beyond(self, price: int) -> bool:
        """Whether the maker bids more than the price, or asks less."""
        return any(SIGN[side] * (quoted - price) > 0 for side in Side for _, quoted in self._view.quotes(side))

    def within(self, side: Side, price: int) -> int:
        """Returns the total resting quantity on this side at `price` or better."""
        orders = takewhile(lambda order: SIGN[side] * (order.price - price) >= 0, self._book.side_of(side).orders())
        return sum(order.leaves_quantity for order in orders)

    def first_of_users(self, last: int, price: int, *, skips_plain_orders: bool = False) -> int:
        """Returns the first price between `last` and `price` at which a user's order trades or triggers, else `price`.

        `skips_plain_orders` ignores orders that are neither stops nor part of an order list.
        """
        stops = self._book.stops()
        found: list[int] = [self._exchange.trigger_price(stop.order_id) or stop.stop_price for stop in stops]
        found += [
            order.price
            for order in (*self._book.bids.orders(), *self._book.asks.orders())
            if order.account.name != MAKER and not (skips_plain_orders and order.order_list is None)
        ]
        low, high = sorted((last, price))
        return min((one for one in found if low < one < high), key=lambda one: abs(one - last), default=price)

    def transfers(self) -> list[Command]:
        """Returns transfers that even out an asset between maker and taker when one of them runs short."""
        commands = [*self._within_position_limit()]
        for asset in filter(None, (self._instrument.base_asset, self._instrument.quote_asset)):
            free = {
                account: sum(one.free.mantissa for one in self._exchange.balances(account, asset))
                for account in TRADERS
            }
            poor, rich = sorted(TRADERS, key=free.__getitem__)
            if free[rich] > 4 * free[poor] + 1:
                amount = Number((free[rich] - free[poor]) // 2, self._exchange.assets[asset].decimals)
                commands.append(Transfer(rich, asset, amount, f"{asset}-{self._exchange.log_index}", poor))
        return commands

    def _within_position_limit(self) -> Iterator[Command]:
        """Parks the traders' base asset in a reserve account, so `max_position` allows buys. Sales use credit."""
        asset, limit = self._instrument.base_asset, self._instrument.max_position
        if asset is None or limit is None:
            return
        for account in TRADERS:
            for one in self._exchange.balances(account, asset):
                amount = Number(abs(one.balance.mantissa), one.balance.decimals)
                if 4 * amount.mantissa * 10**self._instrument.quantity_decimals <= limit * 10**amount.decimals:
                    continue
                if not one.credit_limit.mantissa:
                    yield SetCredit(account, asset, amount)
                payer, payee = (account, _RESERVE) if one.balance.mantissa > 0 else (_RESERVE, account)
                yield Transfer(payer, asset, amount, f"{account}-{asset}-{self._exchange.log_index}", payee)


class Refills:
    """Replenishes the maker's quotes at most once per new trade, so that rejected quotes are not resent endlessly."""

    def __init__(self, traders: Traders, symbols: Iterable[str]) -> None:
        self._traders = traders
        self._last_trades: dict[str, list[bytes]] = {symbol: [] for symbol in symbols}

    def due(self, exchange: Exchange) -> list[Command]:
        commands: list[Command] = []
        for symbol, known in self._last_trades.items():
            if (last_trade := exchange.books[symbol].trades[-1:]) != known:
                self._last_trades[symbol] = last_trade
                commands += self._traders.refill(exchange, symbol)
        return commands
