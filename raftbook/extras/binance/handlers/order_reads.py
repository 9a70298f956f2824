"""Handlers of the requests for an account's orders, amendments and prevented self-trades."""

import asyncio
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from itertools import islice

from msgspec import msgpack

from raftbook.extras.binance.common import shapes
from raftbook.extras.binance.common.calls import TIMEOUT_S, Call, is_listed
from raftbook.extras.binance.common.errors import (
    ARCHIVED,
    BAD_COMBINATION,
    MALFORMED,
    OTHER_CLIENT_ORDER_ID,
    UNKNOWN_ORDER,
    BinanceError,
    Fault,
)
from raftbook.formats.json import Json
from raftbook.queries.order_search import Conditions, found_orders, search_size
from raftbook.queries.orders import entered_terms, is_forgotten, remembered_order
from raftbook.queries.venue import instruments_of
from raftbook.records.history.items import PreventedMatch
from raftbook.records.history.lookups import Find, FindEnds
from raftbook.serving.server.formats.slices import Items, Packed
from raftbook.serving.service.order_pasts import (
    Change,
    KnownOrder,
    best_known,
    best_known_parts,
    changes_of,
    ended_orders,
    known_orders,
)
from raftbook.vocabulary.event_bytes import decode_order, encode_plain
from raftbook.vocabulary.events import OrderEvent, OrderState
from raftbook.vocabulary.types import LIVE_STATUSES, EventKind, OrderStatus


async def catch_up(call: Call) -> None:
    """Waits until this node has applied all committed commands, including the connection's earlier ones."""
    await asyncio.sleep(0)  # Let the earlier commands enter the log first.
    await call.exchange_service.catch_up(None, is_linearizable=True, wait_s=TIMEOUT_S)


# --- One order --------------------------------------------------------------------------------------------------------


async def order(call: Call) -> Json:
    has_both_ids = None not in (call.values["orderId"], call.values["origClientOrderId"])
    fault = OTHER_CLIENT_ORDER_ID if has_both_ids and call.rules is not None else UNKNOWN_ORDER
    return shapes.known_order_to_json(await find_order(call, fault), call.instrument())


async def find_order(call: Call, if_unknown: Fault = UNKNOWN_ORDER) -> KnownOrder:
    """Returns the order that the request names, from memory or the history database. Raises `if_unknown` if none."""
    call.instrument()
    order_id, client_order_id = call.values["orderId"], call.values["origClientOrderId"]
    if order_id is None and client_order_id is None:
        raise BinanceError(MALFORMED, "orderId")
    if (found := named_order(call, order_id, client_order_id)) is not None:
        return (await best_known(call.reads, [found]))[0]
    known = None if order_id is None else await _forgotten_order(call, order_id, client_order_id)
    if known is None:
        raise BinanceError(if_unknown)
    return known


def named_order(call: Call, order_id: int | None, client_order_id: str | None) -> OrderState | None:
    """Returns the account's order with these ids in the request's symbol, or None if it is not in memory."""
    account = call.known_signer.account
    found = remembered_order(call.reads.state, (client_order_id or "") if order_id is None else order_id, account)
    return found if found is not None and is_named(found, call.values["symbol"], account, client_order_id) else None


def is_named(order: OrderState, symbol: str, account: str, client_order_id: str | None) -> bool:
    """Whether the order has this symbol and account, and this client order id if one is given."""
    return order.symbol == symbol and order.account == account and client_order_id in (None, order.client_order_id)


async def _forgotten_order(call: Call, order_id: int, client_order_id: str | None = None) -> KnownOrder | None:
    """Looks up one of the account's orders in the history database, if the engine has dropped it from memory."""
    account = call.known_signer.account
    if not is_forgotten(call.reads.state, order_id):
        return None
    found = await ended_orders(call.reads, FindEnds(account, (order_id,)))
    return next((one for one in found if is_named(one.order, call.values["symbol"], account, client_order_id)), None)


# --- Many orders ------------------------------------------------------------------------------------------------------


async def open_orders(call: Call) -> Items:
    instruments = instruments_of(call.reads.state)
    symbol = None if call.values["symbol"] is None else call.instrument().symbol
    found = await account_orders(
        call, symbol, LIVE_STATUSES, lambda orders: (one for one in orders if is_listed(instruments[one.symbol]))
    )
    documents = Packed()
    async for part in best_known_parts(call.reads, call.exchange_service.slices.parts(found)):
        documents.extend(msgpack.encode(shapes.known_order_to_json(one, instruments[one.order.symbol])) for one in part)
    return Items(documents, msgpack.decode)


async def all_orders(call: Call) -> Items:
    """Returns orders by rising id: from `orderId` or `startTime` on, or the latest. Time filters use `updateTime`."""
    instrument, values = call.instrument(), call.values
    from_id, from_time, to_time, limit = values["orderId"], values["startTime"], values["endTime"], values["limit"]
    symbol, times = instrument.symbol, range(*call.times())
    known: list[KnownOrder] = []
    if from_time is None and to_time is None:
        found = await account_orders(call, symbol, tuple(OrderStatus), lambda orders: islice(orders, limit), from_id)
        known = await known_orders(call.reads, sorted(map(decode_order, found), key=lambda one: one.order_id))
    elif from_id is not None:
        async for part in call.exchange_service.slices.parts(
            await account_orders(call, symbol, tuple(OrderStatus), iter, from_id)
        ):
            known += (await _changed_in(call, part, times))[: limit - len(known)]
            if len(known) == limit:
                break
    else:
        known = await _by_time(call, symbol, times, limit, newest_first=from_time is None)
    return Items(known, lambda one: shapes.known_order_to_json(one, instrument))


async def _changed_in(call: Call, orders: Sequence[bytes], times: range) -> list[KnownOrder]:
    return [one for one in await known_orders(call.reads, [*map(decode_order, orders)]) if one.changed_at in times]


async def _by_time(call: Call, symbol: str, times: range, limit: int, *, newest_first: bool) -> list[KnownOrder]:
    """Returns the first or last `limit` orders in `times`. Picks by last change, so paging by time skips none."""

    def page_of(orders: Iterable[KnownOrder]) -> list[KnownOrder]:
        by_id = {one.order.order_id: one for one in orders}
        return sorted(by_id.values(), key=lambda one: one.changed_at, reverse=newest_first)[:limit]

    live: list[KnownOrder] = []
    async for part in call.exchange_service.slices.parts(await account_orders(call, symbol, LIVE_STATUSES, iter)):
        live = page_of([*live, *await _changed_in(call, part, times)])
    accounts = (call.known_signer.account,)
    question = Find(
        "orders", limit, accounts, symbol, from_time=times.start, to_time=times.stop, newest_first=newest_first
    )
    return sorted(page_of([*live, *await ended_orders(call.reads, question)]), key=lambda one: one.order.order_id)


async def account_orders(
    call: Call,
    symbol: str | None,
    statuses: Collection[OrderStatus],
    choose: Callable[[Iterator[OrderState]], Iterable[OrderState]],
    from_order_id: int | None = 0,
) -> Sequence[bytes]:
    """Passes the account's orders to `choose`, by rising id. Returns those it yields, encoded to save memory.

    If `from_order_id` is None, the newest come first.
    """
    conditions = Conditions(
        (call.known_signer.account,), symbol, None, statuses, from_order_id or 0, from_order_id is None
    )

    def chosen() -> Iterator[bytes]:
        yield from map(encode_plain, choose(found_orders(call.reads.state, conditions)))

    size = search_size(call.reads.state, conditions, sys.maxsize)
    return await call.exchange_service.slices.values(call.caller.name, size, chosen)


# --- Changes of one order ---------------------------------------------------------------------------------------------


async def amendments(call: Call) -> list[Json]:
    """Lists an order's amendments. Every replace counts, including those sent through /v1 or FIX."""
    instrument, values = call.instrument(), call.values
    changes = await _changes(call, values["orderId"])
    if changes is None:
        raise BinanceError(UNKNOWN_ORDER)
    if not _replaces(changes):
        return []
    entered = entered_terms(call.reads.state, values["orderId"])
    if entered is None:
        raise BinanceError(ARCHIVED)  # The history database lacks the order's original quantity.
    found, decrement, quantity = [], 0, entered.quantity
    for change in changes:
        if isinstance(change, PreventedMatch):
            decrement += change.quantity_of(values["orderId"])
        elif change.kind in (EventKind.ORDER_ACTIVATED, EventKind.ORDER_RESTATED):
            quantity = change.order.quantity
        elif change.kind is EventKind.ORDER_REPLACED:
            before, quantity = quantity, change.order.quantity + decrement
            if (change.sequence or 0) >= (values["fromExecutionId"] or 0):
                found.append(shapes.amendment_to_json(change, before, quantity, instrument))
    return found[: values["limit"]]


async def amendment_count(call: Call, order_id: int) -> int:
    return len(_replaces(await _changes(call, order_id) or ()))


async def prevented_matches(call: Call) -> list[Json]:
    """Lists prevented self-trades by rising `preventedMatchId`, which is the id of the order that was canceled."""
    instrument, values = call.instrument(), call.values
    match_id, order_id, from_id = values["preventedMatchId"], values["orderId"], values["fromPreventedMatchId"]
    if (match_id is None) == (order_id is None) or (match_id is not None and from_id is not None):
        raise BinanceError(BAD_COMBINATION)
    changes = await _changes(call, match_id if order_id is None else order_id) or ()
    matches = {change.ended_order_id: change for change in changes if isinstance(change, PreventedMatch)}
    wanted = [number for number in sorted(matches) if number >= (from_id or 0) and match_id in (None, number)]
    page = [matches[number] for number in wanted[: values["limit"]]]
    makers = await changes_of(call.reads, [match.maker_order_id for match in page if match.price is None])
    return [
        shapes.listed_match_to_json(match, match.price or await _price_at(call, match, makers), instrument)
        for match in page
    ]


async def _changes(call: Call, order_id: int) -> list[Change] | None:
    """Returns the order's changes from the history database, or None if the account has no such order."""
    if named_order(call, order_id, None) is None and await _forgotten_order(call, order_id) is None:
        return None
    return (await changes_of(call.reads, [order_id]))[order_id]


def _replaces(changes: Sequence[Change]) -> list[OrderEvent]:
    return [one for one in changes if isinstance(one, OrderEvent) and one.kind is EventKind.ORDER_REPLACED]


async def _price_at(call: Call, match: PreventedMatch, makers: dict[int, list[Change]]) -> int | None:
    """Returns the maker order's price at the time of the prevented match, or None if it is no longer known."""
    state, maker_id = call.reads.state, match.maker_order_id
    replaces = _replaces(makers[maker_id])
    if earlier := [one for one in replaces if (one.sequence or 0) < match.sequence]:
        return earlier[-1].order.price
    maker = remembered_order(state, maker_id)
    if replaces:
        entered = entered_terms(state, maker_id)
        is_pegged = getattr(maker, "peg", None) is not None  # The price sent with a pegged order is only a limit.
        return entered.price if entered is not None and not is_pegged else None
    if maker is not None:
        return maker.price
    forgotten = await _forgotten_order(call, maker_id)
    return None if forgotten is None else forgotten.order.price
