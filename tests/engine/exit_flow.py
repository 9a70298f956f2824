"""Commands of feature level 9: sound brackets and pairs, and all that can happen to them before they are done.

Their orders are filled in part, replaced, expire, and meet own orders. Meanwhile their owners withdraw all that is
free. The assets have so few decimals that fees are rounded in nearly every trade.
"""

from itertools import count
from typing import TYPE_CHECKING, Final

from raftbook.engine import (
    CancelOrder,
    Deposit,
    ListType,
    NewList,
    NewOrder,
    Number,
    OrderType,
    ReplaceOrder,
    SelfTradePrevention,
    Side,
    TimeInForce,
    Withdraw,
)
from raftbook.vocabulary.commands import NO_QUANTITY
from raftbook.vocabulary.types import DAY_NS, NEWEST_LEVEL
from tests.engine.script_commands import parse_command

if TYPE_CHECKING:
    from random import Random

    from raftbook.engine import Command, Exchange, OrderState

OWNERS: Final = ("ann", "ben")
"""They enter the lists. They have money only for a moment."""
OTHERS: Final = tuple(f"other{number}" for number in range(7))
MIDDLE: Final = 100
INSTRUMENTS: Final = {
    "PLAIN": "base=COIN quote=USD maker=0.7 taker=1.3 price_band=12 min_quantity=2",
    "NET": "base=COIN quote=USD maker=4 taker=7.7 fee_asset=received market_protection=2 min_notional=150",
    "RAIN": "quote=USD floor=0 cap=200 maker=-0.5 taker=1.7",
}
_MODES: Final = (*SelfTradePrevention, SelfTradePrevention.DECREMENT_AND_CANCEL)


def _opposite(side: Side) -> Side:
    return Side.SELL if side is Side.BUY else Side.BUY


class ExitFlow:
    """With `is_tame`, no exit expires, and no fee changes."""

    def __init__(self, numbers: Random, *, is_tame: bool = False) -> None:
        self._numbers, self._is_tame = numbers, is_tame
        self._names = (f"n{number}" for number in count(1))
        self._sent: list[Command] = []
        self.now = 1

    def begin(self) -> list[Command]:
        units = "price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1"
        lines = [
            f"level {NEWEST_LEVEL}",
            "asset USD decimals=0",
            f"asset COIN decimals={self._numbers.choice((0, 1))}",
            *(f"instrument {symbol} {units} {terms}" for symbol, terms in INSTRUMENTS.items()),
            *(f"{name} deposits 10000000 {asset} ref={asset}" for name in OTHERS for asset in ("USD", "COIN")),
        ]
        return [parse_command(line) for line in lines]

    def commands(self, exchange: Exchange) -> list[Command]:
        """Moves `now` on, and draws the commands of the next entry."""
        self.now += self._numbers.choices((1, DAY_NS // 2), (150, 1))[0]
        own = [order for order in exchange.orders() if order.account in OWNERS]
        kinds = {"list": 5, "other": 12, "own": 2, "replace": 5, "cancel": 1, "again": 2, "withdraw": 9, "venue": 1}
        [kind] = self._numbers.choices(list(kinds), list(kinds.values()))
        symbol, owner = self._numbers.choice(list(INSTRUMENTS)), self._numbers.choice(OWNERS)
        stopped = [name for name, status in exchange.statuses.items() if status.label != "trading"]
        if stopped and self._numbers.random() < 0.15:
            return [parse_command(f"status {stopped[0]} trading")]
        if kind == "list":
            return [*self._deposits(owner), self._keep(self._list(symbol, owner))]
        if kind == "own":
            return [*self._deposits(owner), self._plain(symbol, owner, own)]
        if kind == "replace" and own:
            order = self._numbers.choice(own)
            return [*self._deposits(order.account)[: self._numbers.choice((0, 2))], self._keep(self._replace(order))]
        if kind == "cancel" and own:
            order = self._numbers.choice(own)
            return [CancelOrder(order.account, order.order_id, None)]
        if kind == "again" and self._sent:
            return [self._numbers.choice(self._sent[-8:])]
        if kind == "venue":
            lines = [f"status {symbol} auction", f"status {symbol} halted"]
            lines += [] if self._is_tame else [f"fees {symbol} {owner} taker={self._numbers.randrange(9)}"]
            return [parse_command(self._numbers.choice(lines))]
        if kind == "withdraw":
            free = [one for name in OWNERS for one in exchange.balances(name) if one.free.mantissa > 0]
            return [Withdraw(one.account, one.asset, one.free, next(self._names)) for one in free]
        return [self._plain(symbol, self._numbers.choice(OTHERS), own)]

    def _keep(self, command: Command) -> Command:
        self._sent.append(command)
        return command

    def _deposits(self, account: str) -> list[Command]:
        amounts = {"USD": 8_000, "COIN": 40}
        return [Deposit(account, asset, Number(amount, 0), next(self._names)) for asset, amount in amounts.items()]

    def _price(self, side: Side, least: int, most: int) -> Number:
        """A price at which an order of this side rests, so many ticks from the middle."""
        away = self._numbers.randint(least, most)
        return Number(MIDDLE - away if side is Side.BUY else MIDDLE + away, 0)

    def _order(self, symbol: str, account: str, side: Side, price: Number | None, quantity: Number) -> NewOrder:
        order = NewOrder(symbol, account, next(self._names), side, OrderType.LIMIT, TimeInForce.GTC, price, quantity)
        return order._replace(self_trade_prevention=self._numbers.choice(_MODES))

    def _plain(self, symbol: str, account: str, own: list[OrderState]) -> NewOrder:
        """A small order, which often meets one of the owners."""
        side = self._numbers.choice(tuple(Side))
        price = self._price(side, -6, 4)
        resting = [order for order in own if order.status.label == "open" and order.price]
        if resting and self._numbers.random() < 0.6:
            maker = self._numbers.choice(resting)
            symbol, side, price = maker.symbol, _opposite(maker.side), Number(maker.price, 0)
        order = self._order(symbol, account, side, price, Number(self._numbers.randint(2, 7), 0))
        return order._replace(time_in_force=self._numbers.choice((TimeInForce.GTC, TimeInForce.IOC)))

    def _expiring(self, order: NewOrder) -> NewOrder:
        return order._replace(time_in_force=TimeInForce.GTD, expire_time=self.now + self._numbers.randint(5, 40))

    def _list(self, symbol: str, account: str) -> NewList:
        choice, chance = self._numbers.choice, self._numbers.random
        kind, side = choice((*ListType, ListType.OTOCO)), choice(tuple(Side))
        quantity, entries = Number(self._numbers.randint(6, 30), 0), []
        if kind is not ListType.OCO:
            entry = self._order(symbol, account, side, self._price(side, -3, 2), quantity)
            market = entry._replace(order_type=OrderType.MARKET, price=None)
            stop = entry._replace(order_type=OrderType.STOP_LIMIT, stop_price=self._price(side, -3, 0))
            ioc, expiring = entry._replace(time_in_force=TimeInForce.IOC), self._expiring(entry)
            entries = [choice((entry, entry, expiring, expiring, ioc, market, stop))]
            side, quantity = _opposite(side), NO_QUANTITY if chance() < 0.7 else Number(choice((3, 7, 19)), 0)
        limit = self._order(symbol, account, side, self._price(side, 1, 7), quantity)._replace(post_only=chance() < 0.2)
        stop = self._order(symbol, account, side, None, quantity)._replace(
            order_type=OrderType.STOP, stop_price=self._price(_opposite(side), 2, 12)
        )
        trailing = stop._replace(trailing_percent=Number(choice((3, 9)), 0), stop_price=choice((None, stop.stop_price)))
        stop = choice((stop, stop, trailing, stop._replace(order_type=OrderType.STOP_LIMIT, price=stop.stop_price)))
        exits = self._numbers.sample([limit, stop], 1 if kind is ListType.OTO else 2)
        exits = [self._expiring(one) if not self._is_tame and chance() < 0.1 else one for one in exits]
        orders = (*entries, *exits)
        return NewList(symbol, account, next(self._names), kind, orders, self.now + 9, chance() < 0.1 or None)

    def _replace(self, order: OrderState) -> ReplaceOrder:
        choice, changes = self._numbers.choice, {}
        if order.order_type is not OrderType.STOP and order.price and self._numbers.random() < 0.4:
            changes["price"] = self._price(order.side, -2, 6)
        if order.stop_price is not None and self._numbers.random() < 0.7:
            changes["stop_price"] = self._price(_opposite(order.side), -3, 12)
        if not changes or self._numbers.random() < 0.4:
            lists = [one for one in self._sent if getattr(one, "client_list_id", "") == order.client_list_id]
            entered = lists[0].orders[0].quantity.mantissa if lists else 1
            changes["quantity"] = Number(choice((entered, order.filled_quantity or 2, self._numbers.randint(1, 30))), 0)
        replace = ReplaceOrder(order.account, order.order_id, None, None, None, self.now + 9)
        return replace._replace(**changes, replace_id=choice((None, "same", next(self._names))))
