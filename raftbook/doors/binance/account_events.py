"""Events of an account's orders and balances: `executionReport` and `outboundAccountPosition`.

A trade is told without the state of its orders, and an order without the time when it was accepted. So a subscription
keeps both of the account's open orders, from the log index at which it begins.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final, NoReturn

import msgspec

from raftbook.desk.order_pasts import acceptance_times
from raftbook.desk.reads import Reads
from raftbook.doors.binance.common import shapes
from raftbook.doors.binance.common.calls import is_listed
from raftbook.doors.binance.common.shapes import MILLISECOND_NS, notional
from raftbook.errors import NotReadyError
from raftbook.feed import Feed, Message
from raftbook.feed.feed import FeedEntry
from raftbook.json_format import Json, decimal_text
from raftbook.json_format.numbers import number_text
from raftbook.vocabulary.events import Event, OrderEvent, OrderState, Trade, TransferEvent
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import EventKind, Number, OrderStatus, Reason

_LIVE: Final = (OrderStatus.OPEN, OrderStatus.UNTRIGGERED)


class AccountEvents:
    """The events of one account for one subscription, as a channel of `Delivery`.

    Each message is made once and in its order, since it follows from the orders as they were before it.
    """

    def __init__(self, account: str, subscription_id: int, feed: Feed, on_gap: Callable[[], None]) -> None:
        """`on_gap` must end the connection. It is called if the feed has forgotten events that are still to be told.

        O(open orders).
        """
        self.account = account
        self.key = ("account_events", account, str(id(self)))
        self.first_index = feed.index
        self._subscription_id = subscription_id
        self._on_gap = on_gap
        self._orders = {order.order_id: order for order in feed.exchange.orders(account)}
        self._accepted: dict[int, int] = {}

    async def find_acceptances(self, reads: Reads) -> None:
        """Ask when the orders were accepted that were open already. If the history does not answer, nobody knows."""
        with contextlib.suppress(NotReadyError):
            orders = [*self._orders.values()]
            times = await acceptance_times(reads, orders)
            self._accepted = {order.order_id: time for order, time in zip(orders, times, strict=True)}

    def message(self, event: Json) -> Message:
        return {"subscriptionId": self._subscription_id, "event": event}

    def terminated(self, time: int) -> Message:
        return self.message({"e": "eventStreamTerminated", "E": time // MILLISECOND_NS})

    # What Delivery asks for.

    def head(self, feed: Feed) -> int:
        return feed.index

    def snapshot(self, _: Feed) -> NoReturn:
        raise AssertionError("it is never asked for: a subscription begins with a position, and ends at a gap")

    def messages_after(self, feed: Feed, position: int) -> Sequence[Message]:
        entries = feed.entries_after(position)
        if entries is None:
            # `eventStreamTerminated` would make clients subscribe again on this connection, and fail.
            self._on_gap()
            return []
        return [self.message(event) for entry in entries for event in self._events_of(entry, feed)]

    def _events_of(self, entry: FeedEntry, feed: Feed) -> Iterator[Json]:
        instruments = feed.exchange.instruments
        assets: dict[str, None] = {}
        for event in entry.by_account.get(self.account, ()):
            if isinstance(event, OrderEvent | Trade) and is_listed(instrument := instruments[event.symbol]):
                yield from self._reports(event, instrument)
                assets |= dict.fromkeys(filter(None, (instrument.base_asset, instrument.quote_asset)))
        if entry.may_change_balances(self.account, instruments):
            assets |= dict.fromkeys(filter(None, self._received(entry.events, instruments)))
        if assets:
            time = entry.timestamp // MILLISECOND_NS
            balances = [self._balance(asset, feed) for asset in assets]
            yield {"e": "outboundAccountPosition", "E": time, "u": time, "B": balances}

    def _received(self, events: Iterable[Event], instruments: Mapping[str, Instrument]) -> Iterator[str | None]:
        """The assets that changed by transfers, and by fees that others paid to this account."""
        for event in events:
            if isinstance(event, TransferEvent) and self.account in (event.account, event.to_account):
                yield event.asset
            elif isinstance(event, Trade) and instruments[event.symbol].fee_account == self.account:
                yield instruments[event.symbol].quote_asset

    def _balance(self, asset: str, feed: Feed) -> Json:
        """As it is now, which may be after later entries."""
        zero = Number(0, feed.exchange.assets[asset].decimals)
        (balance,) = feed.exchange.balances(self.account, asset) or (None,)
        free, held = (zero, zero) if balance is None else (balance.free, balance.held)
        return {"a": asset, "f": number_text(free), "l": number_text(held)}

    # Orders.

    def _reports(self, event: OrderEvent | Trade, instrument: Instrument) -> Iterator[Json]:
        if isinstance(event, Trade):
            for is_maker in (True, False):
                if self.account == (event.maker_account if is_maker else event.taker_account):
                    order = self._traded(event, event.maker_order_id if is_maker else event.taker_order_id)
                    yield self._report("TRADE", order, event, instrument) | _trade_to_json(event, instrument, is_maker)
        elif not event.duplicate:
            if event.kind is EventKind.ORDER_ACCEPTED:
                self._accepted[event.order.order_id] = event.timestamp
            self._orders[event.order.order_id] = event.order
            execution = _execution_of(event)
            if execution is not None:
                yield self._report(execution, event.order, event, instrument)

    def _traded(self, trade: Trade, order_id: int) -> OrderState:
        """The order after this trade."""
        order = self._orders[order_id]
        leaves = order.leaves_quantity - trade.quantity
        order = self._orders[order_id] = msgspec.structs.replace(
            order,
            status=order.status if leaves else OrderStatus.FILLED,
            filled_quantity=order.filled_quantity + trade.quantity,
            leaves_quantity=leaves,
            notional=order.notional + trade.price * trade.quantity,
        )
        return order

    def _report(self, execution: str, order: OrderState, event: OrderEvent | Trade, instrument: Instrument) -> Json:
        accepted_at = self._accepted.get(order.order_id) or event.timestamp
        if order.status not in _LIVE:
            del self._orders[order.order_id]
            self._accepted.pop(order.order_id, None)
        return _report_to_json(execution, order, event, accepted_at, instrument)


def _report_to_json(
    execution: str, order: OrderState, event: OrderEvent | Trade, accepted_at: int, instrument: Instrument
) -> Json:
    """An `executionReport`, as it is without a trade."""
    prices, quantities = instrument.price_decimals, instrument.quantity_decimals
    time, accepted = event.timestamp // MILLISECOND_NS, accepted_at // MILLISECOND_NS
    no_notional = notional(instrument, 0)
    return {
        "e": "executionReport",
        "E": time,
        "s": order.symbol,
        "c": order.client_order_id,
        "S": shapes.SIDES[order.side],
        "o": shapes.order_type(order),
        "f": shapes.TIMES_IN_FORCE[order.time_in_force],
        "q": decimal_text(order.quantity, quantities),
        "p": decimal_text(order.price or 0, prices),
        "P": decimal_text(order.stop_price or 0, prices),
        "F": decimal_text(order.display_quantity or 0, quantities),
        "g": -1,
        "C": order.client_order_id if execution == "CANCELED" else "",
        "x": execution,
        "X": shapes.order_status(order, event.reason if isinstance(event, OrderEvent) else None),
        "r": "NONE",
        "i": order.order_id,
        "l": decimal_text(0, quantities),
        "z": decimal_text(order.filled_quantity, quantities),
        "L": decimal_text(0, prices),
        "n": "0",
        "N": None,
        "T": time,
        "t": -1,
        "I": event.sequence,
        "w": order.status is OrderStatus.OPEN,
        "m": False,
        "M": False,
        "O": accepted,
        "Z": notional(instrument, order.notional),
        "Y": no_notional,
        "Q": no_notional,
        "W": accepted,
        "V": shapes.PREVENTIONS[order.self_trade_prevention],
    }


def _execution_of(event: OrderEvent) -> str | None:
    """What happened, or None if the client is not told."""
    if event.kind is EventKind.ORDER_ACCEPTED:
        return "NEW"
    if event.kind is EventKind.ORDER_CANCELED:
        return "CANCELED" if shapes.order_status(event.order, event.reason) == "CANCELED" else "EXPIRED"
    if event.kind is EventKind.ORDER_TRIGGERED or event.reason is Reason.ICEBERG_REFRESH:
        return None
    return "REPLACED"


def _trade_to_json(trade: Trade, instrument: Instrument, is_maker: bool) -> Json:
    """The fields of a report that are about its trade."""
    fill = shapes.fill_to_json(trade, instrument, is_maker=is_maker)
    return {
        "l": fill["qty"],
        "L": fill["price"],
        "n": fill["commission"],
        "N": fill["commissionAsset"],
        "t": trade.trade_id,
        "m": is_maker,
        "Y": notional(instrument, trade.price * trade.quantity),
    }
