"""nautilus_trader: a strategy buys as soon as it sees a price, cancels an order that rests, and sees a pair end."""

from nautilus_trader.adapters.binance import BINANCE
from nautilus_trader.model.enums import OrderSide, OrderStatus
from nautilus_trader.model.identifiers import InstrumentId
from nautilus_trader.model.objects import Price, Quantity
from nautilus_trader.trading.strategy import Strategy
from with_nautilus_trader import node

PAIR = InstrumentId.from_str(f"BTCUSDT.{BINANCE}")


SIZE = Quantity.from_str("0.20000")


def price(number: float) -> Price:
    return Price(number, 2)


class Steps(Strategy):
    """The client never sends a list to Binance. So the strategy links its target and its stop itself."""

    order = resting = bracket = target = loss = seller = None

    def on_start(self) -> None:
        self.subscribe_quote_ticks(PAIR)

    def _send(self, order):
        self.submit_order(order)
        return order

    def on_quote_tick(self, tick) -> None:
        if self.order is None:
            self.order = self._send(self.order_factory.limit(PAIR, OrderSide.BUY, SIZE, price(101)))

    def on_order_filled(self, event) -> None:
        if self.resting is None:
            self.resting = self._send(self.order_factory.limit(PAIR, OrderSide.BUY, SIZE, price(90)))
        elif event.client_order_id == self.loss.client_order_id:
            self.cancel_order(self.target)

    def on_order_accepted(self, event) -> None:
        make, order = self.order_factory, self.cache.order(event.client_order_id)
        if order is self.resting:
            self.cancel_order(order)
        elif order is self.target:
            self.loss = self._send(make.stop_limit(PAIR, OrderSide.SELL, SIZE, price(98), price(99)))
        elif order is self.loss:
            self.seller = self._send(make.market(PAIR, OrderSide.SELL, Quantity(9.9, 5), quote_quantity=True))

    def on_order_canceled(self, event) -> None:
        make = self.order_factory
        if self.target is not None:
            node.stop()
            return
        self.bracket = make.bracket(PAIR, OrderSide.BUY, SIZE, tp_price=price(110), sl_trigger_price=price(95))
        self.submit_order_list(self.bracket)
        self.target = self._send(make.limit_if_touched(PAIR, OrderSide.SELL, SIZE, price(110), price(110)))


strategy = Steps()
node.trader.add_strategy(strategy)
node.build()
try:
    node.run()
finally:
    node.dispose()
assert strategy.order.status == OrderStatus.FILLED, strategy.order
assert strategy.order.avg_px == 101, strategy.order
assert strategy.resting.status == OrderStatus.CANCELED, strategy.resting
assert {order.last_event.reason for order in strategy.bracket.orders} == {"UNSUPPORTED_OCO_CONDITIONAL_ORDERS"}
assert (strategy.loss.status, strategy.target.status) == (OrderStatus.FILLED, OrderStatus.CANCELED), strategy.loss
assert (strategy.seller.status, str(strategy.seller.filled_qty)) == (OrderStatus.PARTIALLY_FILLED, "0.10000")
