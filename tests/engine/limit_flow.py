"""Commands that meet the limits of work: small limits of accounts, icebergs, searches, and much work at once.

They go between the commands of another flow, and take their prices and quantities from the orders that it has placed.
"""

from itertools import count
from typing import TYPE_CHECKING, Final

from raftbook.engine import (
    CancelAll,
    ListType,
    NewList,
    NewOrder,
    Number,
    OrderStatus,
    OrderType,
    RaiseLevel,
    ReplaceOrder,
    SelfTradePrevention,
    SetAccountLimits,
    Side,
    TimeInForce,
    TradingStatus,
    Trigger,
)
from raftbook.vocabulary.commands import NO_QUANTITY
from raftbook.vocabulary.types import MAX_INTEGER, SECOND_NS
from tests.engine.dense_flow import ACCOUNTS

if TYPE_CHECKING:
    from collections.abc import Iterator
    from random import Random

    from raftbook.engine import Command, Exchange, OrderState

MAX_OPEN_ORDERS: Final = (None, None, 0, 2, 6, 12, 25, MAX_INTEGER)
ALLOWANCES: Final = (None, None, 0, 1, 1, 2, 3, 7, 15, 40, 10**9, MAX_INTEGER)
PAUSES_NS: Final = (SECOND_NS // 10, SECOND_NS, 5 * SECOND_NS, 10 * SECOND_NS - 1, 10 * SECOND_NS)

OF_LIMITS: Final = (
    *(f"{kind}_rejected, {limit}" for kind in ("order", "list") for limit in ("open orders", "tips", "looks")),
    *("replace_rejected, tips", "account_limits_changed", "entry was cut"),
)
OF_LEVEL_5: Final = ("order_canceled: too_many_matches", "order is ending", "book is behind", "entry was cut")
OF_AN_UPGRADE: Final = tuple(
    f"raise_level: {name}"
    for name in ("order_canceled: expired", "order_canceled: mass_cancel", "order_triggered", "trade")
)
"""What such a flow must lead to, as `SideBySide.reached` calls it."""


class LimitFlow:
    """`share` of the entries get commands. With `upgrade_after`, it raises level 5 to 6 after so many entries."""

    def __init__(self, numbers: Random, share: float, upgrade_after: int | None = None) -> None:
        self.numbers = numbers
        self._share = share
        self._upgrade_after = upgrade_after
        self._entries = 0
        self._expire_time: int | None = None
        self._names = (f"w{number}" for number in count(1))

    def elapsed(self, time: int) -> int:
        """Nanoseconds more until the next entry. Now and then, some of the allowance comes back."""
        pause = self.numbers.choice(PAUSES_NS)
        return pause if self.numbers.random() < self._share / 20 and time + pause < MAX_INTEGER // 2 else 0

    def commands(self, time: int, exchange: Exchange) -> list[Command]:
        """Those for the next entry."""
        self._entries += 1
        draw = self.numbers
        if exchange.feature_level == 5 and self._upgrade_after is not None and self._entries > self._upgrade_after:
            return list(self._upgrade(time, exchange))
        if draw.random() >= self._share:
            return []
        if draw.random() < 0.15:
            return [self._limits(time)]
        resting = [one for one in exchange.orders() if one.status is OrderStatus.OPEN and one.price is not None]
        if not resting:
            return []
        in_auction = [one for one in resting if exchange.statuses[one.symbol] is TradingStatus.AUCTION]
        near = draw.choice([one for one in in_auction if exchange.instruments[one.symbol].self_trades] or resting)
        orders = OrdersNear(near, exchange, draw, self._names)
        kinds = {orders.iceberg: 5, orders.taker: 9, orders.replace: 3, orders.iceberg_list: 2, orders.overdrawn: 1}
        kinds[orders.own_orders] = 20 if near in in_auction else 1
        return draw.choices(list(kinds), list(kinds.values()))[0]()

    def _limits(self, time: int) -> SetAccountLimits:
        choice = self.numbers.choice
        account, not_after = choice((None, None, *ACCOUNTS)), choice((*[None] * 10, time, time - 1))
        if self.numbers.random() < 0.15:
            return SetAccountLimits(account, not_after=not_after)
        return SetAccountLimits(account, choice(MAX_OPEN_ORDERS), choice(ALLOWANCES), not_after)

    def _upgrade(self, time: int, exchange: Exchange) -> Iterator[Command]:
        """Enters orders that expire at once. The entry in which they do leaves more work, and raises the level."""
        trading = [symbol for symbol, status in exchange.statuses.items() if status is TradingStatus.TRADING]
        best = [side[0] for symbol in trading for side in exchange.level3(symbol) if side]
        self.numbers.shuffle(best)
        near = [OrdersNear(order, exchange, self.numbers, self._names) for order in best]
        if self._expire_time is None and near:
            self._expire_time = time + 1
            yield from near[0].expiring(self._expire_time)
        elif self._expire_time is not None and time >= self._expire_time:
            for orders in near:
                yield from self.numbers.choice((orders.cascade, orders.cascade, orders.canceled))()
            yield RaiseLevel(6)


class OrdersNear:
    """Draws commands at the price of one resting order, or close to it."""

    def __init__(self, resting: OrderState, exchange: Exchange, numbers: Random, names: Iterator[str]) -> None:
        self._resting = resting
        self._exchange = exchange
        self._instrument = exchange.instruments[resting.symbol]
        self._numbers = numbers
        self._names = names
        self._account = numbers.choice(ACCOUNTS)
        self._other_side = Side.SELL if resting.side is Side.BUY else Side.BUY

    def _price(self, ticks: int = 0) -> Number:
        """So many ticks worse than the resting order."""
        instrument, direction = self._instrument, 1 if self._resting.side is Side.SELL else -1
        price = instrument.floor + self._resting.price + direction * ticks * instrument.tick_size
        return Number(min(price, MAX_INTEGER), instrument.price_decimals)

    def _lots(self, lots: int) -> Number:
        return Number(min(lots * self._instrument.lot_size, MAX_INTEGER), self._instrument.quantity_decimals)

    def _order(self, side: Side, lots: int, ticks: int | None = 0, **fields: object) -> NewOrder:
        """Without `ticks`, it is a market order."""
        order_type, price = (OrderType.MARKET, None) if ticks is None else (OrderType.LIMIT, self._price(ticks))
        names = (self._instrument.symbol, self._account, next(self._names))
        mode = self._numbers.choice((None, None, *SelfTradePrevention))
        order = NewOrder(*names, side, order_type, TimeInForce.GTC, price, self._lots(lots), self_trade_prevention=mode)
        return order._replace(**fields)

    def _iceberg(self, side: Side, lots: int) -> NewOrder:
        choice = self._numbers.choice
        return self._order(side, lots, choice((0, 0, 1)), display_quantity=self._lots(choice((1, 1, 2))))

    def iceberg(self) -> list[Command]:
        return [self._iceberg(self._resting.side, self._numbers.choice((2, 3, 4, 7, 16)))]

    def _lots_within(self) -> int:
        """What the side of the resting order has at its price or a better one."""
        price, sells = self._resting.price, self._resting.side is Side.SELL
        makers = self._exchange.level3(self._instrument.symbol)[sells]
        within = [one for one in makers if (one.price <= price if sells else one.price >= price)]
        return sum(one.leaves_quantity for one in within) // self._instrument.lot_size

    def taker(self) -> list[Command]:
        """It wants a few lots, or about all that the book has up to the resting order. Most are `fok`."""
        choice, instrument, buys = self._numbers.choice, self._instrument, self._other_side is Side.BUY
        everything = self._lots_within()
        lots = max(1, choice((2, 5, everything // 2, everything - 1, everything, everything + 1, 3 * everything)))
        time_in_force = choice((TimeInForce.FOK, TimeInForce.FOK, TimeInForce.IOC))
        order = self._order(self._other_side, lots, choice((0, 0, None)), time_in_force=time_in_force)
        if order.price is None and instrument.base_asset is not None and self._numbers.random() < 0.5:
            units = min(order.quantity.mantissa * self._resting.price, MAX_INTEGER)
            amount = Number(units, instrument.price_decimals + instrument.quantity_decimals).in_lowest_terms()
            order = order._replace(quantity=NO_QUANTITY, **{"spend" if buys else "proceeds": amount})
        return [order]

    def overdrawn(self) -> list[Command]:
        """An iceberg uses up an allowance that was lowered after it came. Then its account searches."""
        account, choice = self._account, self._numbers.choice
        iceberg = self._order(self._resting.side, 9, -1, display_quantity=self._lots(1))
        taker = self._order(self._other_side, choice((2, 3, 4)), -1, time_in_force=TimeInForce.IOC)
        taker = taker._replace(account=choice([other for other in ACCOUNTS if other != account]))
        lifted, lowered = SetAccountLimits(account, 0, 0), SetAccountLimits(account, None, choice((1, 2, 3)))
        return [lifted, iceberg, lowered, taker, *self.taker(), *choice((self.taker, self.iceberg_list))()]

    def replace(self) -> list[Command]:
        """Mostly of an iceberg, or of the other order of its list."""
        choice, live = self._numbers.choice, self._exchange.orders(None, self._instrument.symbol)
        icebergs = [one for one in live if one.display_quantity is not None]
        lists = [one.list_id for one in icebergs if one.list_id is not None]
        order = choice([self._resting, *icebergs, *(one for one in live if one.list_id in lists)])
        lots = order.quantity // self._instrument.lot_size
        quantity = choice((None, self._lots(max(1, lots + choice((-1, 0, 1, 6))))))
        peak = self._lots(choice((0, 1, 1, 2, 3))) if quantity is None or self._numbers.random() < 0.3 else None
        return [ReplaceOrder(order.account, order.order_id, None, None, quantity, display_quantity=peak)]

    def iceberg_list(self) -> list[Command]:
        """A pair of icebergs. Its entry, if it has one, may search."""
        side, lots = self._resting.side, self._numbers.choice((3, 5))
        stop = self._iceberg(side, lots)._replace(order_type=OrderType.STOP_LIMIT, stop_price=self._price(-4))
        kind, orders = ListType.OCO, (self._iceberg(side, lots), stop)
        if self._numbers.random() < 0.5:
            fields = self._numbers.choice(({}, {"ticks": None}, {"time_in_force": TimeInForce.FOK}))
            kind, orders = ListType.OTOCO, (self._order(self._other_side, lots, **fields), *orders)
        return [NewList(self._instrument.symbol, self._account, next(self._names), kind, orders)]

    def own_orders(self) -> list[Command]:
        """Orders of one account in no particular order of prices, and then one that crosses some or all of them."""
        choice = self._numbers.choice
        waiting = [self._order(self._resting.side, 2, choice((None, 0, 0, 1, 2))) for _ in range(3)]
        return [*waiting, self._order(self._other_side, choice((2, 3, 7)), choice((None, 0, 1, 2)))]

    def cascade(self) -> list[Command]:
        """Stops at the price of the resting order, and an order that trades there."""
        is_above = self._resting.price > self._exchange.books[self._instrument.symbol].last_trade
        trigger = Trigger.ABOVE if is_above else Trigger.BELOW
        stop = {"order_type": OrderType.STOP_LIMIT, "stop_price": self._price(), "trigger": trigger}
        stops = [self._order(self._other_side, 2, self._numbers.choice((0, 1)), **stop) for _ in range(6)]
        taker = self._order(self._other_side, self._lots_within(), time_in_force=TimeInForce.IOC)
        return [*stops, taker._replace(self_trade_prevention=SelfTradePrevention.CANCEL_OLDEST)]

    def expiring(self, expire_time: int) -> list[Command]:
        timed = {"time_in_force": TimeInForce.GTD, "expire_time": expire_time}
        return [self._order(self._resting.side, 2, self._numbers.choice((0, 1)), **timed) for _ in range(10)]

    def canceled(self) -> list[Command]:
        return [*(self._order(self._resting.side, 2) for _ in range(4)), CancelAll(self._account)]
