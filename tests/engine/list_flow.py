"""Dense commands of feature level 4: lists, conditional orders, generations and labels, and the money for them.

Ordinary prices wander, so that stops have something to trail. Other lives come close to 64 bits: with prices at the
end of the range, or with money for large quantities.
"""

from typing import TYPE_CHECKING, Final

from raftbook.engine import (
    AddAsset,
    AddInstrument,
    Command,
    FeeAsset,
    IfReached,
    ListType,
    NewList,
    NewOrder,
    Number,
    OrderType,
    Peg,
    RaiseLevel,
    ReplaceOrder,
    SelfTradePrevention,
    Side,
    TimeInForce,
    TradingStatus,
    Trigger,
    Uncross,
)
from raftbook.vocabulary.commands import NO_QUANTITY
from raftbook.vocabulary.types import MAX_INTEGER
from tests.engine.dense_flow import ACCOUNTS, DenseFlow
from tests.engine.money_flow import ASSETS, MoneyFlow

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence
    from random import Random

    from raftbook.engine import OrderState

STOPS: Final = (OrderType.STOP, OrderType.STOP_LIMIT)
ANY_ENTRY: Final = {OrderType.LIMIT: 10, OrderType.MARKET: 3, OrderType.STOP: 1, OrderType.STOP_LIMIT: 1}
ANY_EXIT: Final = {OrderType.LIMIT: 5, OrderType.MARKET: 1, OrderType.STOP: 2, OrderType.STOP_LIMIT: 2}
A_STOP: Final = dict.fromkeys(STOPS, 1)
BESIDE_A_STOP: Final = {OrderType.LIMIT: 4, OrderType.STOP: 1, OrderType.STOP_LIMIT: 1}
TIMES_IN_FORCE: Final = {TimeInForce.GTC: 30, TimeInForce.IOC: 4, TimeInForce.DAY: 3, TimeInForce.GTD: 5}

ODD_TAILS: Final = (
    *(
        {"trailing_percent": percent}
        for percent in (Number(1, 3), Number(100, 0), Number(MAX_INTEGER, 0), Number(1, 0))
    ),
    *({"trigger": Trigger.ABOVE}, {"if_reached": IfReached.REFUSE}, {"if_reached": IfReached.TRIGGER}),
    *({"peg": Peg.SAME_SIDE}, {"peg_offset": 1}, {"stop_price": None}, {"generation": MAX_INTEGER}),
    *({"quantity": NO_QUANTITY, "spend": None, "proceeds": amount} for amount in (Number(30, 0), Number(1, 9))),
    *(
        {"quantity": NO_QUANTITY, "spend": amount, "proceeds": None}
        for amount in (Number(30, 0), Number(MAX_INTEGER, 0))
    ),
    {"quantity": NO_QUANTITY, "spend": Number(30, 0), "proceeds": Number(30, 0)},
    {"quantity": NO_QUANTITY},
    {"time_in_force": TimeInForce.FOK},
)

OF_LEVEL_4: Final = (
    *(f"order_accepted, {trait}" for trait in ("oco", "oto", "otoco", "peg", "proceeds", "generation", "label")),
    *(f"order_triggered, {trait}" for trait in ("oco", "otoco", "trigger", "trailing_percent", "stop with a price")),
    *(f"order_canceled: {reason}, otoco" for reason in ("oco", "requested", "expired", "self_trade", "ioc")),
    *(f"list_rejected: {reason}" for reason in ("invalid_order", "insufficient_funds", "duplicate_client_order_id")),
    *("order_activated, oto", "order_activated, otoco", "order_replaced, oco", "order_replaced, trailing_percent"),
    *("order_restated: trailing", "order_rejected: would_trigger", "order_canceled: no_liquidity, proceeds"),
    *("order_canceled: market_protection, stop with a price", "trade, fee from what is received"),
)
"""What such a flow must lead to, as `side_by_side.names_of` calls it."""


def _opposite(side: Side) -> Side:
    return Side.SELL if side is Side.BUY else Side.BUY


class ListFlow(DenseFlow):
    def __init__(self, numbers: Random) -> None:
        self._high_tick = numbers.choice((MAX_INTEGER - 5, 2**62, 2**60)) if numbers.random() < 0.1 else None
        self._drift_ticks = 0
        super().__init__(numbers)
        self._lists: list[NewList] = []

    def _character(self) -> str:
        return "high prices" if self._high_tick else super()._character()

    def _instrument(self, symbol: str) -> AddInstrument:
        instrument = super()._instrument(symbol)
        if instrument.max_open_orders is not None:
            instrument = instrument._replace(max_open_orders=3 * instrument.max_open_orders)
        if self._high_tick is None:
            return instrument
        return AddInstrument(symbol, 0, 0, Number(1, 0), Number(1, 0), market_protection=instrument.market_protection)

    def _middle_tick(self) -> int:
        return self._high_tick or super()._middle_tick() + self._drift_ticks

    def _notional(self, tick: Number, lot: Number) -> Number:
        return Number(1, 0) if self._high_tick else super()._notional(tick, lot)

    def _quantity(self, instrument: AddInstrument) -> Number:
        return Number(self._one_of({1: 6, 2: 1}), 0) if self._high_tick else super()._quantity(instrument)

    # What comes next.

    def _command(self, time: int, live: Sequence[OrderState], statuses: Mapping[str, TradingStatus]) -> Command:
        stopped = [symbol for symbol, status in statuses.items() if status is not TradingStatus.TRADING]
        kind = self._one_of(
            {"other": 50, "list": 22, "take": 12, "again": 4, "generation": 3, "quantity": 4, "go on": 5}
        )
        if kind == "take":
            return self._taker()
        if kind == "list":
            return self._new_list(time)
        if kind == "again" and self._lists:
            return self._list_again()
        if kind == "generation" and self._entered:
            return self._next_generation(time)
        if kind == "quantity" and (linked := [order for order in live if order.list_id is not None]):
            order = self.numbers.choice(linked)
            return ReplaceOrder(
                order.account, order.order_id, None, None, self._quantity(self._instruments[order.symbol])
            )
        if kind == "go on" and stopped:
            return Uncross(stopped[0], self._one_of({TradingStatus.TRADING: 3, TradingStatus.CLOSED: 1}))
        return super()._command(time, live, statuses)

    # Orders.

    def _new_order(self, time: int) -> NewOrder:
        order = super()._new_order(time)
        if order.symbol in self._instruments:
            order = self._entered[-1] = self._with_tail(order, arrives_at_once=True)
        return self._spoiled(order) if self.numbers.random() < 0.03 else order

    def _taker(self) -> NewOrder:
        """A plain order that reaches across the middle, which may move with it."""
        instrument, side = self._instruments[self._symbol()], self.numbers.choice(tuple(Side))
        if self.character in ("ordinary", "short memory") and self.numbers.random() < 0.4:
            self._drift_ticks += 1 if side is Side.BUY else -1
        price, quantity = self._price(instrument, _opposite(side)), self._quantity(instrument)
        names = (instrument.symbol, self.numbers.choice(ACCOUNTS), self._client_order_id())
        order = NewOrder(*names, side, OrderType.LIMIT, TimeInForce.GTC, price, quantity)
        return order._replace(self_trade_prevention=SelfTradePrevention.NONE)

    def _with_tail(self, order: NewOrder, *, arrives_at_once: bool) -> NewOrder:
        chance, choice = self.numbers.random, self.numbers.choice
        tail: dict[str, object] = {}
        if order.order_type in STOPS:
            if chance() < 0.45:
                tail["trailing_percent"] = self._trailing_percent()
            if tail and chance() < 0.5:
                tail["stop_price"] = None
            else:
                tail["trigger"] = choice((None, None, *Trigger))
                tail["if_reached"] = choice((None, None, None, *IfReached)) if arrives_at_once else None
        elif arrives_at_once and order.order_type is OrderType.LIMIT and chance() < 0.08:
            tail |= {
                "peg": choice(tuple(Peg)),
                "peg_offset": choice((None, 0, 1)),
                "price": choice((None, order.price)),
            }
        elif arrives_at_once and order.order_type is OrderType.MARKET and chance() < 0.5:
            tail |= {"quantity": NO_QUANTITY, "spend" if order.side is Side.BUY else "proceeds": self._amount(order)}
        if chance() < 0.1:
            tail["generation"] = self.numbers.randint(1, 3)
        if chance() < 0.05:
            tail["label"] = choice(("grid", "x" * 64))
        return order._replace(**tail)

    def _trailing_percent(self) -> Number:
        if self._middle_tick() < 100:
            return self.numbers.choice((Number(1, 2), Number(25, 0), Number(3333, 2), Number(500, 1), Number(9999, 2)))
        return self.numbers.choice(
            (Number(1, 2), Number(1, 2), Number(5, 1), Number(50, 2), Number(75, 2), Number(15, 1))
        )

    def _amount(self, order: NewOrder) -> Number:
        """About what some lots cost, or exactly that."""
        instrument = self._instruments[order.symbol]
        price, quantity = self._price(instrument, order.side), self._quantity(instrument)
        amount = Number(min(price.mantissa * quantity.mantissa, MAX_INTEGER), price.decimals + quantity.decimals)
        return amount if self.numbers.random() < 0.7 else amount.in_lowest_terms()

    def _spoiled(self, order: NewOrder) -> NewOrder:
        return order._replace(**self.numbers.choice(ODD_TAILS))

    def _next_generation(self, time: int) -> NewOrder:
        """An order with the client order id of a recent one, which may be live, ended or refused."""
        earlier = self.numbers.choice(self._entered[-8:])
        generation = min((earlier.generation or 0) + self.numbers.choice((1, 1, 2)), MAX_INTEGER)
        order = earlier._replace(generation=generation, not_after=time + 40)
        self._entered.append(order)
        return order

    # Lists.

    def _new_list(self, time: int) -> NewList:
        chance, kind = self.numbers.random, self.numbers.choice(tuple(ListType))
        instrument, side = self._instruments[self._symbol()], self.numbers.choice(tuple(Side))
        like = NewOrder(
            instrument.symbol,
            self.numbers.choice(ACCOUNTS),
            "",
            side,
            OrderType.LIMIT,
            TimeInForce.GTC,
            None,
            self._quantity(instrument),
        )
        orders = []
        if kind is not ListType.OCO:
            orders.append(self._part(like, ANY_ENTRY, time, arrives_at_once=True))
            like = like._replace(
                side=side if chance() < 0.15 else _opposite(side),
                quantity=self._one_of({NO_QUANTITY: 6, like.quantity: 2, self._quantity(instrument): 2}),
            )
        types = [ANY_EXIT] if kind is ListType.OTO else self.numbers.sample((A_STOP, BESIDE_A_STOP), 2)
        orders += [self._part(like, of, time, arrives_at_once=kind is ListType.OCO) for of in types]
        command = NewList(
            like.symbol, like.account, f"l{len(self._lists) % 5}", kind, tuple(orders), self._not_after(time)
        )
        if chance() < 0.12:
            command = self._changed(command, time)
        if chance() < 0.1:
            command = command._replace(legacy_rules=True)
        self._lists.append(command)
        self._entered.append(self.numbers.choice(command.orders))
        return command

    def _part(self, like: NewOrder, types: Mapping[OrderType, int], time: int, *, arrives_at_once: bool) -> NewOrder:
        """An order of a list, of one of these types."""
        chance, instrument = self.numbers.random, self._instruments[like.symbol]
        order_type, time_in_force = self._one_of(types), self._one_of(TIMES_IN_FORCE)
        has_price, is_stop = order_type in (OrderType.LIMIT, OrderType.STOP_LIMIT), order_type in STOPS
        lasts = has_price and time_in_force is not TimeInForce.IOC
        other_side = _opposite(like.side)
        order = like._replace(
            client_order_id=self._client_order_id(),
            order_type=order_type,
            time_in_force=time_in_force,
            price=self._price(instrument, other_side if chance() < 0.25 else like.side) if has_price else None,
            post_only=lasts and not is_stop and chance() < 0.12,
            stop_price=self._price(instrument, other_side) if is_stop else None,
            display_quantity=self._peak(instrument) if lasts and chance() < 0.12 else None,
            expire_time=self._expire_time(time) if time_in_force is TimeInForce.GTD else None,
            self_trade_prevention=self._mode(),
        )
        return self._with_tail(order, arrives_at_once=arrives_at_once)

    def _changed(self, command: NewList, time: int) -> NewList:
        """With one thing different. Most such lists are refused."""
        orders, place = list(command.orders), self.numbers.randrange(len(command.orders))
        order, instrument = orders[place], self._instruments.get(command.symbol, self._instruments["ACME"])
        has_amount = (order.spend, order.proceeds) != (None, None)
        what = self._one_of(
            {"tail": 4, "shape": 4, "quantity": 2, "side": 1, "id": 2, "type": 1, "name": 1, "orders": 2}
        )
        if what == "type":
            return command._replace(list_type=self.numbers.choice(tuple(ListType)))
        if what == "name":
            return command._replace(client_list_id="other")
        if what == "tail":
            orders[place] = self._spoiled(order)
        elif what == "shape" and not has_amount:
            orders[place] = self._misshapen(order, time)
        elif what == "quantity" and not has_amount:
            orders[place] = order._replace(quantity=self._quantity(instrument))
        elif what == "side":
            orders[place] = order._replace(side=self.numbers.choice(tuple(Side)))
        elif what == "id":
            name = self.numbers.choice((orders[0].client_order_id, self._client_order_id()))
            orders[place] = order._replace(client_order_id=name)
        elif what == "orders":
            orders = self.numbers.sample(orders, self.numbers.randint(1, len(orders)))
        symbol = orders[place % len(orders)].symbol
        return command._replace(symbol=symbol, orders=tuple(order._replace(symbol=symbol) for order in orders))

    def _list_again(self) -> NewList:
        """A copy of a list, recent or so old that some of its orders are forgotten; sometimes not quite a copy."""
        command = self.numbers.choice(self._lists[self.numbers.choice((-3, -3, -40)) :])
        what = self._one_of({"same": 6, "changed": 2, "later": 2, "generation": 3, "other rules": 1})
        if what == "other rules":
            return command._replace(legacy_rules=None if command.legacy_rules else True)
        if what == "changed":
            return self._changed(command, 0)
        if what == "later" and command.not_after is not None:
            return command._replace(not_after=command.not_after + self.numbers.randrange(200))
        if what == "generation":
            raised = [
                order._replace(generation=min((order.generation or 0) + 1, MAX_INTEGER)) for order in command.orders
            ]
            kept = self.numbers.choice((0, 0, 0, 1))
            command = command._replace(orders=(*command.orders[:kept], *raised[kept:]))
            self._lists.append(command)
        return command


class ListMoneyFlow(MoneyFlow):
    """`share_with_money` of the lives have money, and many accounts have only enough for a few orders."""

    def __init__(self, numbers: Random, share: float, share_with_money: float) -> None:
        super().__init__(numbers, share)
        self.has_money = numbers.random() < share_with_money

    def begin(self, instruments: Sequence[AddInstrument]) -> tuple[Command, ...]:
        if not self.has_money:
            return (RaiseLevel(4), *instruments)
        self._instruments = {instrument.symbol: self._backed(instrument) for instrument in instruments}
        assets = ASSETS
        amounts = {"USD": (150_000, 600_000, 9_000_000), "SHARE": (15_000, 60_000, 900_000), "COIN": (3_000, 90_000)}
        if instruments[0].tick_size == instruments[0].lot_size:
            # A coin has more decimals than its lot, so that what a buy brings can exceed 64 bits.
            assets, amounts = {"USD": 0, "SHARE": 0, "COIN": 1}, dict.fromkeys(ASSETS, (MAX_INTEGER // 3, 2**61))
        funds = [
            self._first(account, asset, Number(self.numbers.choice(amounts[asset]), decimals))
            for account in ACCOUNTS
            for asset, decimals in assets.items()
        ]
        # Without money, quantities can be so large that sums leave 64 bits.
        added = [self._instruments[one.symbol] if self.numbers.random() < 0.85 else one for one in instruments]
        return (RaiseLevel(4), *(AddAsset(*asset) for asset in assets.items()), *added, *funds)

    def _backed(self, instrument: AddInstrument) -> AddInstrument:
        backed = super()._backed(instrument)
        if instrument.tick_size == instrument.lot_size:
            backed = backed._replace(max_notional=None)
        fee_asset = self.numbers.choice((None, *FeeAsset, FeeAsset.RECEIVED))
        if fee_asset is FeeAsset.RECEIVED and backed.maker_fee is not None:
            backed = backed._replace(maker_fee=Number(abs(backed.maker_fee.mantissa), backed.maker_fee.decimals))
        return backed._replace(fee_asset=fee_asset)

    def ordered(self, commands: Iterable[Command]) -> list[Command]:
        """ListFlow names amounts by itself."""
        return list(commands)
