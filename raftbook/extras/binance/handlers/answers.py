"""Builds the responses to new orders and cancels from the engine's results. order_text.py has a fast path."""

from collections.abc import Sequence

from raftbook.errors import NotReadyError, OutcomeUnknownError
from raftbook.extras.binance.common import list_shapes, shapes
from raftbook.extras.binance.common.calls import Call
from raftbook.extras.binance.common.errors import DUPLICATE, BinanceError
from raftbook.extras.binance.common.keys import MOST_AHEAD_NS, WINDOW_NS, id_of_cancel
from raftbook.extras.binance.handlers.account import fills
from raftbook.formats.json import Json
from raftbook.queries.orders import entered_terms, remembered_order
from raftbook.queries.venue import instruments_of
from raftbook.records.history.items import prevented_matches
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.list_pasts import best_known_lists
from raftbook.serving.service.order_pasts import KnownOrder, best_known, known_orders
from raftbook.vocabulary.events import OrderEvent, OrderState
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import LIVE_STATUSES, EventKind


def reason_of_end(execution: Execution, order_id: int) -> str | None:
    """Returns the reason why the execution canceled this order, or None if it did not."""
    return next((event.reason for event in _cancels(execution) if event.order.order_id == order_id), None)


def _cancels(execution: Execution) -> list[OrderEvent]:
    return [one for one in execution.events if isinstance(one, OrderEvent) and one.kind is EventKind.ORDER_CANCELED]


def known_after(execution: Execution, order: OrderState) -> KnownOrder:
    """Returns `order` as a KnownOrder, with its times, cancel reason and prevented self-trades from `execution`."""
    known = KnownOrder(order, execution.timestamp, execution.timestamp, reason_of_end(execution, order.order_id))
    for event in execution.events:
        if isinstance(event, OrderEvent) and event.order.order_id == order.order_id:
            known = known.after(event)
    for match in prevented_matches(execution.events):
        if order.order_id in (match.taker_order_id, match.maker_order_id):
            known = known.after(match)
    return known


def placed_document(
    call: Call, execution: Execution, known: KnownOrder, instrument: Instrument, *, has_fills: bool
) -> Json:
    order_id = known.order.order_id
    shown = shapes.fills_to_json(execution.events, order_id, instrument) if has_fills else None
    document = shapes.placed_to_json(known, shown, instrument)
    matches = []
    for match in prevented_matches(execution.events):
        if match.taker_order_id == order_id:
            maker = remembered_order(call.reads.state, match.maker_order_id)
            price = match.price or (None if maker is None else maker.price)
            matches.append(shapes.match_to_json(match, price, instrument))
    return {**document, "preventedMatches": matches} if matches else document


def has_ended(orders: Sequence[OrderState]) -> bool:
    return not any(order.status in LIVE_STATUSES for order in orders)


async def copied_documents(
    call: Call, orders: Sequence[OrderState], instrument: Instrument, *, has_fills: bool
) -> tuple[list[KnownOrder], list[Json]]:
    """Answers a resent request. Returns (the orders in their current state, one JSON response for each order).

    Raises BinanceError if the orders have ended, and were entered more than a `recvWindow` before this request. It is
    then likely a new order that reuses an id, as Binance allows, and its sender would count the old trades again.
    """
    try:
        known, signer = await known_orders(call.reads, orders), call.known_signer
        # An unchanged request may be dated up to MOST_AHEAD_NS after its own execution.
        window_ns = WINDOW_NS if signer.not_after is None else max(signer.not_after - signer.sent_at, MOST_AHEAD_NS)
        if has_ended(orders) and signer.sent_at > known[0].accepted_at + window_ns:
            raise BinanceError(DUPLICATE)
        return known, [
            shapes.placed_to_json(one, await fills(call, one.order, instrument) if has_fills else None, instrument)
            for one in known
        ]
    except NotReadyError as error:  # Do not answer "try again": the client would think that nothing was entered.
        raise OutcomeUnknownError("the order was entered before, but the history does not answer") from error


def name_of_cancel(call: Call, name: str | None, order_id: int) -> str | None:
    """Returns the client id to show in a cancel's response. None means: show the order's own client order id."""
    return id_of_cancel(order_id) if name is None and call.rules is not None else name


async def canceled_documents(call: Call, execution: Execution, name: str | None) -> Items:
    """Returns a document for each single order and each list that was canceled. `name` is the cancel's id."""
    reads, time = call.reads, execution.timestamp
    groups: dict[int, list[OrderState]] = {}
    for event in _cancels(execution):
        groups.setdefault(event.order.list_id or event.order.order_id, []).append(event.order)
    # If an order changed since its entry, ask the history database whether self-trade prevention reduced it.
    state, firsts = reads.state, [group[0] for group in groups.values()]
    changed = [one for one in firsts if one.list_id is None and entered_terms(state, one.order_id) is not None]
    pasts = {known.order.order_id: known for known in await best_known(reads, changed)}
    lists = await best_known_lists(reads, call.known_signer.account, filter(None, (one.list_id for one in firsts)))
    pasts |= {known.order.order_id: known for orders in lists.values() for known in orders}

    def write(group: list[OrderState]) -> Json:
        group = sorted(group, key=lambda order: order.order_id)
        canceled = [pasts.get(order.order_id) or KnownOrder(order) for order in group]
        instrument = instruments_of(state)[group[0].symbol]
        own_name = name_of_cancel(call, name, group[0].list_id or group[0].order_id)
        reports = [shapes.canceled_to_json(known, own_name, time, instrument) for known in canceled]
        if (list_id := group[0].list_id) is None:
            return reports[0]
        document = list_shapes.list_to_json(lists.get(list_id, canceled))
        return {**document, "transactionTime": time // shapes.MILLISECOND_NS, "orderReports": reports}

    return Items([*groups.values()], write)
