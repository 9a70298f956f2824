"""Generates order flow that is endless, repeatable, and shaped like a real market's.

It copies these traits of real limit order books (Cont, Stoikov and Talreja, "A stochastic model for order book
dynamics", 2010; Bouchaud, Mézard and Potters, "Statistical properties of stock order books", 2002):

- limit orders cluster near the best prices and thin out with the distance from a drifting mid price;
- four commands in ten are cancels, mostly of recent orders;
- orders come in bursts: the same symbol, and more often than not the same side;
- quantities are round hundreds or small odd lots; few orders take liquidity (`ioc`, `fok` or market orders).

`exotic_share` is the share of unusual commands: stops, icebergs, expiring orders, replaces of these, auctions and
halts. If it is above 0, orders may also set self-trade prevention, and the instruments have limits. Unusual commands
are more frequent than in a real market, so that a few hundred commands include all kinds.

`backed` adds instruments whose orders need funds. Some market orders then give an amount to spend, and the unusual
commands include transfers, fees, credit and blocked accounts. `linked` returns order lists and conditional orders.

Pure: the seed (and, for expiry, the clock that is passed in) decides everything. The flow does not see trades, so some
of its cancels and replaces name orders that are already filled, as in a real market.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Final

from raftbook.vocabulary import commands
from raftbook.vocabulary.commands import (
    NO_QUANTITY,
    AddInstrument,
    CancelOrder,
    Command,
    NewList,
    NewOrder,
    ReplaceOrder,
)
from raftbook.vocabulary.types import (
    AccountStatus,
    FeeAsset,
    ListType,
    Number,
    OrderType,
    SelfTradePrevention,
    Side,
    TimeInForce,
    TradingStatus,
    Trigger,
)

PRICE_DECIMALS: Final = 2
CANCEL_SHARE: Final = 0.40
REPLACE_SHARE: Final = 0.06
MARKET_SHARE: Final = 0.03
IOC_SHARE: Final = 0.06
FOK_SHARE: Final = 0.01
POST_ONLY_SHARE: Final = 0.10
"""The share of post-only orders among the limit orders that may rest, not among all commands."""
RETURN_SHARE: Final = 0.05
"""While this flow has a market halted, closed or in an auction: the chance that its next command resumes trading."""

BURST_GOES_ON: Final = 0.85
SIDE_PERSISTS: Final = 0.60
DRIFT_SHARE: Final = 0.05
MEAN_DISTANCE_TICKS: Final = 12
MEAN_AGE_OF_CANCELED: Final = 60
"""The mean age of an order at its cancel, counted in later orders of the same symbol."""
MEAN_LIFETIME_NS: Final = 1_500_000_000
"""The mean lifetime of orders with an `expire_time`. Some orders expire before they can be accepted."""

START_PRICE_TICKS: Final = 10_000
LOWEST_MIDDLE_TICKS: Final = 1_000

MONEY: Final = "USD"
MONEY_DECIMALS: Final = 4
"""USD has only two more decimals than prices, so fees must be rounded. This tests the rounding."""
FIRST_DEPOSIT_ORDERS: Final = 10
"""An account's initial deposits pay for about this many orders, so some orders are refused for lack of funds."""


@dataclass(slots=True)
class Market:
    """The generator's view of one symbol: its drifting mid price, and the orders that may still rest, oldest first.

    `status` is the last status that this generator set. Other clients or a volatility auction may have changed it.
    """

    symbol: str
    is_backed: bool
    middle_ticks: int = START_PRICE_TICKS
    side: Side = Side.BUY
    status: TradingStatus = TradingStatus.TRADING
    placed: list[NewOrder] = field(default_factory=list)


class OrderFlow:
    """An endless iterator of commands. Equal arguments give equal commands.

    `client_order_id_prefix` keeps ids unique when several flows trade for the same accounts.
    `max_placed` is the number of orders remembered per symbol. Beyond it, the next command cancels the oldest.
    `exotic_share` is the share of unusual commands. With 0, as in benchmarks, there are only limit and market orders.
    `clock` returns the current time in ns since the epoch, for `gtd` orders. Without it, there are no `gtd` orders.
    `backed` lists extra symbols whose orders need funds. The flow begins by adding them and their assets, and by
    depositing each asset to each account.
    """

    def __init__(
        self,
        seed: int,
        symbols: Sequence[str] = ("ACME",),
        accounts: Sequence[str] = ("alice", "bob", "carol", "dave"),
        *,
        client_order_id_prefix: str = "",
        max_placed: int = 2_000,
        exotic_share: float = 0.0,
        clock: Callable[[], int] | None = None,
        backed: Sequence[str] = (),
    ) -> None:
        self._random = Random(seed)  # noqa: S311 - repeatable numbers are wanted, not secret ones
        self._markets = [Market(symbol, symbol in backed) for symbol in (*symbols, *backed)]
        self._market = self._markets[0]
        self._accounts = tuple(accounts)
        self._prefix = client_order_id_prefix
        self._max_placed = max_placed
        self._entered_count = 0
        self._exotic_share = exotic_share
        self._clock = clock
        self._backed = tuple(backed)
        self._assets = (MONEY, *backed) if backed else ()
        self._transfer_count = 0
        self._blocked: str | None = None
        self._has_linked = False
        self._opening = self._open() if backed else iter(())
        self._exotic_weights: dict[Callable[[Market], Command], int] = {
            self._stop: 28,
            self._iceberg: 18,
            self._expiring: 28,
            self._sweep: 6,
            self._change: 14,
            self._change_status: 6,
        }
        if backed:
            self._exotic_weights |= {self._transfer: 14, self._change_account: 10}

    def instruments(self) -> list[AddInstrument]:
        """Returns the commands that add the instruments without balances. With `exotic_share`, these have limits."""
        return [self._instrument(market.symbol) for market in self._markets if not market.is_backed]

    def _instrument(self, symbol: str) -> AddInstrument:
        instrument = AddInstrument(symbol, PRICE_DECIMALS, 0, Number(1, PRICE_DECIMALS), Number(1, 0))
        if not self._exotic_share:
            return instrument
        return instrument._replace(
            min_quantity=Number(3, 0),
            max_quantity=Number(1_000, 0),
            min_notional=Number(500, 0),
            price_band=Number(2, 1),
            market_protection=Number(15, 2),
            max_open_orders=40,
            self_trade_prevention=SelfTradePrevention.CANCEL_OLDEST,
        )

    def __iter__(self) -> Iterator[Command]:
        return self

    def __next__(self) -> Command:
        first = next(self._opening, None)
        if first is not None:
            return first
        draw = self._random.random
        if draw() > BURST_GOES_ON:
            self._market = self._random.choice(self._markets)
        market = self._market
        if draw() > SIDE_PERSISTS:
            market.side = self._random.choice((Side.BUY, Side.SELL))
        if draw() < DRIFT_SHARE:
            market.middle_ticks = max(LOWEST_MIDDLE_TICKS, market.middle_ticks + self._random.choice((-1, 1)))

        if len(market.placed) > self._max_placed:
            return self._cancel(market, 0)
        if self._exotic_share:
            if market.status is not TradingStatus.TRADING and draw() < RETURN_SHARE:
                return self._go_on_trading(market)
            if draw() < self._exotic_share:
                (make,) = self._random.choices(list(self._exotic_weights), list(self._exotic_weights.values()))
                return make(market)
        share = draw()
        if share < CANCEL_SHARE and market.placed:
            return self._cancel(market, self._young_position(market))
        share -= CANCEL_SHARE
        if share < REPLACE_SHARE and market.placed:
            return self._replace(market)
        share -= REPLACE_SHARE
        if share < MARKET_SHARE:
            return self._enter(market, OrderType.MARKET, TimeInForce.IOC, None)
        share -= MARKET_SHARE
        if share < IOC_SHARE + FOK_SHARE:
            time_in_force = TimeInForce.IOC if share < IOC_SHARE else TimeInForce.FOK
            return self._enter(market, OrderType.LIMIT, time_in_force, self._beyond(market, market.side, -4))
        return self._place(market, self._limit(market, TimeInForce.GTC))

    def _limit(self, market: Market, time_in_force: TimeInForce) -> NewOrder:
        price_ticks = self._beyond(market, market.side, self._distance_ticks())
        post_only = self._random.random() < POST_ONLY_SHARE
        return self._enter(market, OrderType.LIMIT, time_in_force, price_ticks, post_only=post_only)

    def _place(self, market: Market, order: NewOrder) -> NewOrder:
        market.placed.append(order)
        return order

    def _enter(
        self,
        market: Market,
        order_type: OrderType,
        time_in_force: TimeInForce,
        price_ticks: int | None,
        *,
        post_only: bool = False,
    ) -> NewOrder:
        self._entered_count += 1
        order = NewOrder(
            market.symbol,
            self._random.choice(self._accounts),
            f"{self._prefix}{self._entered_count}",
            market.side,
            order_type,
            time_in_force,
            None if price_ticks is None else Number(price_ticks, PRICE_DECIMALS),
            Number(self._quantity(), 0),
            post_only,
        )
        buys_at_market = order_type is OrderType.MARKET and market.side is Side.BUY
        if market.is_backed and buys_at_market and self._random.random() < 0.5:
            spend = Number(order.quantity.mantissa * market.middle_ticks, PRICE_DECIMALS)
            order = order._replace(quantity=Number(0, 0), spend=spend)
        if self._exotic_share and self._random.random() < 0.5:
            return order._replace(self_trade_prevention=self._random.choice(tuple(SelfTradePrevention)))
        return order

    def _cancel(self, market: Market, position: int) -> CancelOrder:
        placed = market.placed.pop(position)
        return CancelOrder(placed.account, None, placed.client_order_id)

    def _replace(self, market: Market) -> ReplaceOrder:
        """Returns a replace. Half of the replaces lower the quantity, and half move the price near the current mid."""
        position = self._young_position(market)
        placed = market.placed[position]
        if self._random.random() < 0.5:
            quantity = Number(placed.quantity.mantissa - placed.quantity.mantissa // 4, 0)
            market.placed[position] = placed._replace(quantity=quantity)
            return ReplaceOrder(placed.account, None, placed.client_order_id, None, quantity)
        price = Number(self._beyond(market, placed.side, self._distance_ticks()), PRICE_DECIMALS)
        return ReplaceOrder(placed.account, None, placed.client_order_id, price, None)

    def _young_position(self, market: Market) -> int:
        age = int(self._random.expovariate(1 / MEAN_AGE_OF_CANCELED))
        return max(0, len(market.placed) - 1 - age)

    def _distance_ticks(self) -> int:
        """Draws an order's distance from the mid price, on its passive side. A few are negative, and cross the mid."""
        return int(self._random.expovariate(1 / MEAN_DISTANCE_TICKS)) - 1

    def _beyond(self, market: Market, side: Side, distance_ticks: int) -> int:
        """Returns the price that is `distance_ticks` from the mid price: above it for a sell, below it for a buy."""
        return market.middle_ticks + (distance_ticks if side is Side.SELL else -distance_ticks)

    def _quantity(self) -> int:
        if self._random.random() < 0.6:
            return 100 * self._random.randint(1, 5)
        return self._random.randint(1, 99)

    # The unusual commands, which `exotic_share` enables.

    def _stop(self, market: Market) -> NewOrder:
        """Returns a stop order whose stop price is near the mid price. A few are already reached."""
        time_in_force = self._random.choice((TimeInForce.GTC, TimeInForce.IOC, TimeInForce.DAY, TimeInForce.GTD))
        order_type = self._random.choice((OrderType.STOP, OrderType.STOP_LIMIT))
        stop_ticks = self._beyond(market, market.side, -self._distance_ticks())
        price_ticks = None
        if order_type is OrderType.STOP_LIMIT:
            price_ticks = stop_ticks + self._random.randint(-2, 4) * (1 if market.side is Side.BUY else -1)
        order = self._enter(market, order_type, time_in_force, price_ticks)
        order = self._timed(order._replace(stop_price=Number(stop_ticks, PRICE_DECIMALS)))
        rests = order_type is OrderType.STOP_LIMIT and time_in_force is not TimeInForce.IOC
        return self._place(market, self._hide(order) if rests and self._random.random() < 0.3 else order)

    def _iceberg(self, market: Market) -> NewOrder:
        price_ticks = self._beyond(market, market.side, self._distance_ticks())
        order = self._enter(market, OrderType.LIMIT, TimeInForce.GTC, price_ticks)
        return self._place(market, self._hide(order._replace(quantity=Number(100 * self._random.randint(1, 12), 0))))

    def _expiring(self, market: Market) -> NewOrder:
        time_in_force = self._random.choice((TimeInForce.DAY, TimeInForce.GTD, TimeInForce.GTD))
        return self._place(market, self._timed(self._limit(market, time_in_force)))

    def _sweep(self, market: Market) -> NewOrder:
        """Returns a market order large enough to sweep the best price levels. In an auction, the order waits."""
        order = self._enter(market, OrderType.MARKET, self._random.choice(tuple(TimeInForce)), None)
        if order.spend is None:
            order = order._replace(quantity=Number(100 * self._random.randint(3, 9), 0))
        return self._place(market, self._timed(order))

    def _timed(self, order: NewOrder) -> NewOrder:
        """Gives a `gtd` order an expiry time. Without a clock, it becomes a `day` order."""
        if order.time_in_force is not TimeInForce.GTD:
            return order
        if self._clock is None:
            return order._replace(time_in_force=TimeInForce.DAY)
        return order._replace(expire_time=self._expire_time(self._clock()))

    def _expire_time(self, now: int) -> int:
        return now + int(self._random.expovariate(1 / MEAN_LIFETIME_NS))

    def _hide(self, order: NewOrder) -> NewOrder:
        """Makes the order an iceberg. Some display so little that they are refused."""
        peaks = self._random.choice((2, 2, 3, 5, 8, 20, 120))
        return order._replace(display_quantity=Number(max(1, order.quantity.mantissa // peaks), 0))

    def _change(self, market: Market) -> Command:
        """Returns a replace of a stop price, an expiry time or a displayed quantity."""
        if not market.placed:
            return self._expiring(market)
        placed = market.placed[self._young_position(market)]
        replace = ReplaceOrder(placed.account, None, placed.client_order_id, None, None)
        if placed.stop_price is not None and self._random.random() < 0.7:
            stop_ticks = self._beyond(market, placed.side, -self._distance_ticks())
            return replace._replace(stop_price=Number(stop_ticks, PRICE_DECIMALS))
        if placed.expire_time is not None and self._clock is not None and self._random.random() < 0.7:
            return replace._replace(expire_time=self._expire_time(self._clock()))
        quantity = placed.quantity.mantissa
        display_quantity = self._random.choice((0, 1 + quantity // 3, 1 + quantity // 10))
        return replace._replace(display_quantity=Number(display_quantity, 0))

    def _change_status(self, market: Market) -> Command:
        """Returns a command that begins an auction or a halt, or that resumes trading."""
        if market.status is not TradingStatus.TRADING or self._random.random() < 0.5:
            return self._go_on_trading(market)
        market.status = self._random.choices((TradingStatus.AUCTION, TradingStatus.HALTED), (4, 1))[0]
        return commands.SetStatus(market.symbol, market.status)

    def _go_on_trading(self, market: Market) -> Command:
        """Resumes trading: mostly by an uncross, and sometimes by way of `closed`."""
        if market.status in (TradingStatus.HALTED, TradingStatus.CLOSED) or self._random.random() < 0.15:
            market.status = TradingStatus.TRADING
            return commands.SetStatus(market.symbol, market.status)
        market.status = TradingStatus.CLOSED if self._random.random() < 0.1 else TradingStatus.TRADING
        return commands.Uncross(market.symbol, market.status)

    # Lists and conditional orders.

    def linked(self) -> Command:
        """Returns an order list, a conditional order or a sell by amount. It needs `backed`, and feature level 4.

        The first calls return setup commands, including an instrument whose fees are paid in the asset received.
        """
        first = next(self._opening, None)
        if first is not None:
            return first
        if not self._has_linked:
            self._has_linked = True
            self._markets.append(Market(f"{self._backed[0]}-R", is_backed=True))
            return self._instrument(self._markets[-1].symbol)._replace(
                base_asset=self._backed[0], quote_asset=MONEY, taker_fee=Number(1, 0), fee_asset=FeeAsset.RECEIVED
            )
        market = self._random.choice(self._markets)
        market.side = self._random.choice((Side.BUY, Side.SELL))
        share = self._random.random()
        if share < 0.3:
            return self._conditional(market)
        if share < 0.4:
            order = self._enter(market, OrderType.MARKET, TimeInForce.IOC, None)
            proceeds = Number(self._quantity() * market.middle_ticks, PRICE_DECIMALS)
            return order._replace(side=Side.SELL, quantity=NO_QUANTITY, spend=None, proceeds=proceeds)
        return self._list(market, self._random.choice(tuple(ListType)))

    def _conditional(self, market: Market) -> NewOrder:
        """Returns a stop that trails by a few ticks, a take-profit, or a take-profit that trails."""
        order, share = self._stop(market), self._random.random()
        if share < 0.7:
            order = order._replace(trailing_percent=Number(self._random.randint(1, 5), 2))
        if share < 0.4:
            return order._replace(stop_price=None)
        stop_price = Number(self._beyond(market, market.side, self._distance_ticks() // 3), PRICE_DECIMALS)
        return order._replace(
            stop_price=stop_price, trigger=Trigger.BELOW if market.side is Side.BUY else Trigger.ABOVE
        )

    def _list(self, market: Market, list_type: ListType) -> NewList:
        """Returns an order list. Its entry order is near the mid price, so that it often starts the exits."""
        orders: list[NewOrder] = []
        placed_before = len(market.placed)
        if list_type is not ListType.OCO:
            price_ticks = self._beyond(market, market.side, self._random.randint(-6, 2))
            time_in_force = self._random.choice((TimeInForce.GTC, TimeInForce.IOC, TimeInForce.GTD))
            orders.append(self._timed(self._enter(market, OrderType.LIMIT, time_in_force, price_ticks)))
            market.side = Side.SELL if market.side is Side.BUY else Side.BUY
        others = [self._expiring(market), self._random.choice((self._stop, self._conditional))(market)]
        quantity = NO_QUANTITY if orders else others[0].quantity
        others = self._random.sample(others, 1 if list_type is ListType.OTO else 2)
        orders += [order._replace(quantity=quantity, display_quantity=None) for order in others]
        account = orders[0].account
        orders = [order._replace(account=account) for order in orders]
        # Remember all orders of the list, so that later cancels and replaces can target them.
        market.placed[placed_before:] = [order._replace(quantity=orders[0].quantity) for order in orders]
        return NewList(market.symbol, account, orders[0].client_order_id, list_type, tuple(orders))

    # Money.

    def _open(self) -> Iterator[Command]:
        for asset in self._assets:
            yield commands.AddAsset(asset, MONEY_DECIMALS if asset == MONEY else 0)
        for symbol in self._backed:
            yield self._instrument(symbol)._replace(
                base_asset=symbol, quote_asset=MONEY, maker_fee=Number(-2, 2), taker_fee=Number(1, 1)
            )
        for account in self._accounts:
            for asset in self._assets:
                units, decimals = self._amount(asset)
                amount = Number(FIRST_DEPOSIT_ORDERS * units, decimals)
                yield commands.Deposit(account, asset, amount, f"{self._prefix}first-{asset}")

    def _amount(self, asset: str) -> Number:
        """Returns roughly the amount of the asset that one order needs."""
        quantity = self._quantity()
        return Number(quantity * START_PRICE_TICKS, PRICE_DECIMALS) if asset == MONEY else Number(quantity, 0)

    def _transfer(self, _market: Market) -> Command:
        """Returns a deposit, withdrawal or transfer. One in ten reuses the last reference, to test duplicates."""
        if self._random.random() < 0.9:
            self._transfer_count += 1
        account, asset = self._random.choice(self._accounts), self._random.choice(self._assets)
        amount, reference = self._amount(asset), f"{self._prefix}{self._transfer_count}"
        share = self._random.random()
        if share < 0.5:
            return commands.Deposit(account, asset, amount, reference)
        if share < 0.75:
            return commands.Withdraw(account, asset, amount, reference)
        return commands.Transfer(account, asset, amount, reference, self._random.choice(self._accounts))

    def _change_account(self, _market: Market) -> Command:
        """Changes fees or credit, or cancels all orders of an account. A blocked account is soon unblocked."""
        if self._blocked is not None:
            account, self._blocked = self._blocked, None
            return commands.SetAccountStatus(account, AccountStatus.ACTIVE)
        account, share = self._random.choice(self._accounts), self._random.random()
        if share < 0.3:
            maker_fee, taker_fee = Number(self._random.randint(-5, 5), 2), Number(self._random.randint(0, 20), 2)
            of_account = self._random.choice((None, account))
            return commands.SetFees(self._random.choice(self._backed), maker_fee, taker_fee, of_account)
        if share < 0.6:
            asset = self._random.choice(self._assets)
            return commands.SetCredit(account, asset, self._amount(asset))
        if share < 0.85:
            return commands.CancelAfter(account, self._random.choice((0, 1, 3)))
        self._blocked = account
        return commands.SetAccountStatus(account, AccountStatus.BLOCKED)
