"""Builds the user data events `executionReport`, `listStatus`, `balanceUpdate` and `outboundAccountPosition`.

An `executionReport` shows the whole order, with details such as when it was accepted. The engine's events carry too
little for that, so each subscription keeps its own copy of the account's open orders and order lists.
"""

from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple, NoReturn

import msgspec

from raftbook.extras.binance.common import shapes
from raftbook.extras.binance.common.calls import is_listed
from raftbook.extras.binance.common.keys import id_of_cancel
from raftbook.extras.binance.common.list_shapes import list_event
from raftbook.extras.binance.common.shapes import MILLISECOND_NS, notional
from raftbook.formats.json import Json, decimal_text
from raftbook.formats.json.numbers import number_text
from raftbook.queries.accounts import balances_of
from raftbook.queries.order_search import Conditions, found_orders
from raftbook.queries.venue import assets_of, instruments_of
from raftbook.records.feed import Feed, Message
from raftbook.records.feed.feed import FeedEntry
from raftbook.records.history.items import PreventedMatch, prevented_matches
from raftbook.serving.server.formats.slices import Packed, Slices
from raftbook.serving.service.list_pasts import best_known_lists
from raftbook.serving.service.order_pasts import KnownOrder, best_known_parts
from raftbook.serving.service.reads import Reads
from raftbook.vocabulary.event_bytes import decode_order, encode_plain
from raftbook.vocabulary.events import (
    Event,
    OrderEvent,
    OrderState,
    Trade,
)
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import LIVE_STATUSES, EventKind, Number, OrderStatus, Reason

_KEEP_QUANTITY: Final = (Reason.TRAILING, Reason.ICEBERG_REFRESH)
_LETTERS: Final = {
    "strategyId": "j",
    "strategyType": "J",
    "trailingDelta": "d",
    "trailingTime": "D",
    "pegPriceType": "gP",
    "pegOffsetType": "gOT",
    "pegOffsetValue": "gOV",
    "peggedPrice": "gp",
    "preventedMatchId": "v",
    "preventedQuantity": "A",
    "expiryReason": "eR",
}
"""Maps the field names of `shapes.conditional_fields` to their short names in an `executionReport`."""


class _Foresight(NamedTuple):
    """Facts collected ahead from all events of a log entry, since an execution report can depend on later events."""

    matches: dict[tuple[int, int | None], PreventedMatch]
    """Prevented self-trades, keyed by both (taker order id, maker order id) and (maker order id, taker order id)."""
    canceled_ids: set[int]
    new_lists: dict[int, list[OrderState]]


class AccountEvents:
    """One subscription to an account's events. `Delivery`, which writes to the subscribers, polls it for messages.

    Each message must be built exactly once and in order, because building it updates the tracked orders.
    """

    def __init__(
        self, account: str, subscription_id: int, on_gap: Callable[[], None], *, names_cancels: bool = False
    ) -> None:
        """`on_gap` is called if the node's event feed has dropped unsent events. It must close the connection.

        With `names_cancels`, a cancel's report shows an id generated for the cancel, not the order's client order id.
        """
        self.account = account
        self.key = ("account_events", account, str(id(self)))
        self._subscription_id = subscription_id
        self._on_gap = on_gap
        self._names_cancels = names_cancels
        self._orders: dict[int, KnownOrder] = {}
        self._lists: dict[int, list[OrderState]] = {}
        """Maps an open order list's id to all its orders. These copies go stale, so read only their ids."""
        self._earlier = Packed()
        """The orders that were open at the start, by rising id. Each is unpacked when it is first needed."""
        self._earlier_ids = array("q")
        self._is_unpacked = bytearray()

    async def begin(self, reads: Reads, slices: Slices, client: str) -> int:
        """Loads the account's open orders. Returns the log index of that state; events start after this index."""
        index = 0

        def open_orders() -> Iterator[bytes]:
            nonlocal index
            index = reads.feed.index
            return map(encode_plain, found_orders(reads.feed, Conditions([self.account])))

        found = await slices.values(client, reads.feed.open_order_count(self.account), open_orders)
        async for part in best_known_parts(reads, slices.parts(found), index):
            lists = await best_known_lists(reads, self.account, {*filter(None, (one.order.list_id for one in part))})
            for known in part:
                order, past = known.order, known[1:]
                of_list = [encode_plain(one.order) for one in lists.get(order.list_id or 0, ())]
                self._earlier.extend([msgspec.msgpack.encode((encode_plain(order), past, of_list))])
                self._earlier_ids.append(order.order_id)
        self._is_unpacked = bytearray(len(found))
        return index

    def _is_open(self, order_id: int) -> bool:
        """Whether the order is open as of the event being processed. Unpacks the order into `_orders` if needed."""
        at = bisect_left(self._earlier_ids, order_id)
        if at < len(self._earlier_ids) and self._earlier_ids[at] == order_id and not self._is_unpacked[at]:
            self._is_unpacked[at] = True
            order, past, of_list = msgspec.msgpack.decode(self._earlier[at])
            known = self._orders[order_id] = KnownOrder(decode_order(order), *past)
            if known.order.list_id is not None:
                self._lists.setdefault(known.order.list_id, [*map(decode_order, of_list)] or [known.order])
        return order_id in self._orders

    def _known(self, order_id: int) -> KnownOrder:
        self._is_open(order_id)
        return self._orders[order_id]

    def message(self, event: Json) -> Message:
        return {"subscriptionId": self._subscription_id, "event": event}

    def terminated(self, time: int) -> Message:
        return self.message({"e": "eventStreamTerminated", "E": time // MILLISECOND_NS})

    # The channel interface, which `Delivery` calls to get the messages to send.

    def head(self, feed: Feed) -> int:
        return feed.index

    def size(self, _: Feed) -> int:
        return 0

    def snapshot(self, _: Feed) -> NoReturn:
        raise AssertionError("it is never asked for: a subscription begins with a position, and ends at a gap")

    def messages_after(self, feed: Feed, position: int) -> Sequence[Message]:
        entries = feed.entries_after(position)
        if entries is None:
            # Events were lost, so disconnect. After a mere `eventStreamTerminated` event, clients would try to
            # subscribe again on this connection, and fail.
            self._on_gap()
            return []
        return self.messages_of_entries(feed, position, entries)

    def messages_of_entries(self, feed: Feed, _position: int, entries: Sequence[FeedEntry], /) -> Sequence[Message]:
        return [self.message(event) for entry in entries for event in self._events_of(entry, feed)]

    def _events_of(self, entry: FeedEntry, feed: Feed) -> Iterator[Json]:
        instruments = instruments_of(feed)
        time, own = entry.timestamp // MILLISECOND_NS, entry.by_account.get(self.account, ())
        foresight = _foresight(own)
        for event in own:
            if isinstance(event, OrderEvent | Trade) and is_listed(instrument := instruments[event.symbol]):
                yield from self._reports(event, foresight, instrument)
        for change in entry.payments.get(self.account, ()):
            amount = decimal_text(change.units, change.decimals)
            yield {"e": "balanceUpdate", "E": time, "a": change.asset, "d": amount, "T": time}
        # Even instruments that this API does not list, such as contracts, change balances.
        if assets := entry.with_money(instruments).get(self.account):
            balances = [self._balance(asset, feed) for asset in assets]
            yield {"e": "outboundAccountPosition", "E": time, "u": time, "B": balances}

    def _balance(self, asset: str, feed: Feed) -> Json:
        """Returns the current balance, which may already include later log entries."""
        zero = Number(0, assets_of(feed)[asset].decimals)
        (balance,) = balances_of(feed, self.account, asset) or (None,)
        free, held = (zero, zero) if balance is None else (balance.free, balance.held)
        return {"a": asset, "f": number_text(free), "l": number_text(held)}

    # Orders.

    def _reports(self, event: OrderEvent | Trade, foresight: _Foresight, instrument: Instrument) -> Iterator[Json]:
        if isinstance(event, Trade):
            for is_maker in (True, False):
                if self.account == (event.maker_account if is_maker else event.taker_account):
                    known = self._traded(event, event.maker_order_id if is_maker else event.taker_order_id, foresight)
                    fields = _trade_to_json(event, instrument, is_maker)
                    yield _report_to_json("TRADE", known, event, instrument) | fields
                    yield from self._end_of_list(known.order, event.timestamp)
        elif not event.duplicate:
            order_id = event.order.order_id
            if (orders := foresight.new_lists.pop(order_id, None)) is not None:
                self._lists[order_id] = orders
                yield list_event(orders, event.timestamp, has_ended=False)
            before = self._orders[order_id] if self._is_open(order_id) else KnownOrder(event.order, event.timestamp)
            known = before.after(event)._replace(order=event.order)
            if event.kind is EventKind.ORDER_CANCELED:
                known = known._replace(reason=event.reason)
            fields = {}
            if (match := foresight.matches.get((order_id, event.prevented_by_order_id))) is not None:
                known, fields = known.after(match), self._match_to_json(match, order_id, instrument)
            self._keep(known)
            if (execution := _execution_of(event, known)) is not None:
                if execution == "CANCELED" and self._names_cancels:
                    fields["c"] = id_of_cancel(event.order.list_id or order_id)
                yield _report_to_json(execution, known, event, instrument) | fields
            yield from self._end_of_list(event.order, event.timestamp)

    def _end_of_list(self, order: OrderState, time: int) -> Iterator[Json]:
        """Yields a `listStatus` event if the order was the last live one of its list."""
        list_id = order.list_id
        if list_id is not None and not any(self._is_open(one.order_id) for one in self._lists[list_id]):
            yield list_event(self._lists.pop(list_id), time, has_ended=True)

    def _traded(self, trade: Trade, order_id: int, foresight: _Foresight) -> KnownOrder:
        """Applies a trade to the tracked order. Does not mark it FILLED if the same log entry cancels it.

        That can happen to an order with `quoteOrderQty`, even when no quantity is left.
        """
        known = self._known(order_id)
        order = known.order
        leaves = order.leaves_quantity - trade.quantity
        order = msgspec.structs.replace(
            order,
            status=order.status if leaves or order_id in foresight.canceled_ids else OrderStatus.FILLED,
            filled_quantity=order.filled_quantity + trade.quantity,
            leaves_quantity=leaves,
            notional=order.notional + trade.price * trade.quantity,
        )
        return self._keep(known._replace(order=order))

    def _keep(self, known: KnownOrder) -> KnownOrder:
        if known.order.status in LIVE_STATUSES:
            self._orders[known.order.order_id] = known
        else:
            del self._orders[known.order.order_id]
        return known

    def _match_to_json(self, match: PreventedMatch, order_id: int, instrument: Instrument) -> Json:
        """Returns the self-trade prevention fields of the `executionReport` for `order_id`."""
        other_id = match.maker_order_id if order_id == match.taker_order_id else match.taker_order_id
        lost, quantities = match.quantity_of(order_id), instrument.quantity_decimals
        quantity = min(lost, match.quantity_of(other_id) or self._known(other_id).order.leaves_quantity)
        price = match.price or self._known(match.maker_order_id).order.price or 0
        return {
            "B": decimal_text(lost, quantities),
            "u": shapes.NO_TRADE_GROUP,
            "U": other_id,
            "Cs": match.symbol,
            "pl": decimal_text(quantity, quantities),
            "pL": decimal_text(price, instrument.price_decimals),
            "pY": notional(instrument, price * quantity),
        }


def _foresight(events: Sequence[Event]) -> _Foresight:
    found = _Foresight({}, set(), {})
    for match in prevented_matches(events):
        taker_id, maker_id = match.taker_order_id, match.maker_order_id
        found.matches[taker_id, maker_id] = found.matches[maker_id, taker_id] = match
    for event in events:
        if isinstance(event, OrderEvent) and not event.duplicate:
            if event.kind is EventKind.ORDER_CANCELED:
                found.canceled_ids.add(event.order.order_id)
            elif event.kind is EventKind.ORDER_ACCEPTED and event.order.list_id is not None:
                found.new_lists.setdefault(event.order.list_id, []).append(event.order)
    return found


def _report_to_json(execution: str, known: KnownOrder, event: OrderEvent | Trade, instrument: Instrument) -> Json:
    """Builds an `executionReport` with empty trade fields. For a fill, the caller overwrites them."""
    order, prices, quantities = known.order, instrument.price_decimals, instrument.quantity_decimals
    time = event.timestamp // MILLISECOND_NS
    report: Json = {
        "e": "executionReport",
        "E": time,
        "s": order.symbol,
        "c": order.client_order_id,
        "S": shapes.SIDES[order.side],
        "o": shapes.order_type(order),
        "f": shapes.TIMES_IN_FORCE[order.time_in_force],
        "q": decimal_text(order.quantity + known.decrement, quantities),
        "p": shapes.limit_price(order, instrument),
        "P": decimal_text(order.stop_price or 0, prices),
        "F": decimal_text(order.display_quantity or 0, quantities),
        "g": shapes.list_id_of(order),
        "C": order.client_order_id if execution == "CANCELED" else "",
        "x": execution,
        "X": shapes.order_status(known),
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
        "O": known.accepted_at // MILLISECOND_NS,
        "Z": notional(instrument, order.notional),
        "Y": notional(instrument, 0),
        "Q": shapes.quote_quantity(order, instrument),
        "V": shapes.PREVENTIONS[order.self_trade_prevention],
    }
    if shapes.is_working(known):
        report["W"] = shapes.working_time(known)
    return report | {_LETTERS[name]: value for name, value in shapes.conditional_fields(known, instrument).items()}


def _execution_of(event: OrderEvent, known: KnownOrder) -> str | None:
    """Returns the report's execution type, or None for no report. `known` is the order after the event."""
    if event.kind in (EventKind.ORDER_ACCEPTED, EventKind.ORDER_ACTIVATED):
        return "NEW"
    if event.kind is EventKind.ORDER_CANCELED and (status := shapes.order_status(known)) != "EXPIRED_IN_MATCH":
        return status
    if event.reason is Reason.SELF_TRADE:
        return "TRADE_PREVENTION"
    is_lowered = event.kind is EventKind.ORDER_RESTATED and event.reason not in _KEEP_QUANTITY
    return "REPLACED" if is_lowered or event.kind is EventKind.ORDER_REPLACED else None


def _trade_to_json(trade: Trade, instrument: Instrument, is_maker: bool) -> Json:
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
