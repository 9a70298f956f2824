"""The maker of examples/market_maker.py under faults: its loop, its customer, and the checks against the log."""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing
from decimal import Decimal
from random import Random

import msgspec

from examples.market_maker import commands
from raftbook.vocabulary.events import OrderEvent, Trade
from raftbook.vocabulary.types import EventKind, Reason, Side

CUSTOMER = "customer"
GUARD_S = 20
TICK = Decimal("0.01")


class Dealings(msgspec.Struct, tag=True):
    """What a maker's views have told it. A fill is its trade id, order id, side, price in ticks, and quantity."""

    account: str
    fills: list[tuple[int, int, str, int, int]] = []
    net_bought: int = 0


async def quote(
    client, account: str, symbol: str, send: Callable[[list[dict]], Awaitable[bool]], is_over: Callable[[], bool]
) -> Dealings:
    """Runs the example's loop. `send` returns whether all commands were executed.

    In the end the maker cancels its quotes and lifts its guard, so that its last view must have all fills.
    """
    dealings, has_left = Dealings(account), False
    async with (
        client.local_book(symbol, level=3) as book,
        aclosing(client.watch(book, account=account, from_sequence=0, cancel_after_s=GUARD_S)) as views,
    ):
        async for view in views:
            dealings.net_bought = int(view.net_bought[symbol])
            dealings.fills += [
                (one["trade_id"], one["order_id"], one["side"], int(Decimal(one["price"]) / TICK), int(one["quantity"]))
                for one in view.fills
            ]
            if view.is_stale:
                continue
            if has_left and not view.orders:
                break
            if is_over():
                has_left = await send([{"op": "cancel_all", "account": account}])
            elif wanted := [{**one, "account": account} for one in commands(view, book, TICK)]:
                await send(msgspec.to_builtins(wanted))
    await client.cancel_after(account, 0)
    return dealings


def customer_commands(symbol: str, draw: Random) -> list[dict]:
    """Takes all or part of a quote, and then moves the middle. The customer's resting orders never trade."""
    own, shift = {"account": CUSTOMER, "symbol": symbol}, draw.randint(-20, 20) * TICK

    def order(side, price, **more):
        return {"op": "new", **own, "side": side, "price": str(price), "quantity": str(draw.randint(1, 7)), **more}

    taking = order(*draw.choice((("buy", "100.5"), ("sell", "99.5"))), time_in_force="ioc")
    return [taking, {"op": "cancel_all", **own}, order("buy", 99 + shift), order("sell", 101 + shift)]


def broken_promises(dealings: Dealings, events: Sequence, may_fire: Callable[[int], bool]) -> Iterator[str]:
    """Compares a maker with all `events` of the log. `may_fire` says whether its guard may fire at a log index."""
    account, fills = dealings.account, []
    quotes: dict[Side, dict[int, int]] = {Side.BUY: {}, Side.SELL: {}}
    for event in events:
        if isinstance(event, Trade) and event.maker_account == account:
            side, order_id = Side.BUY if event.taker_side is Side.SELL else Side.SELL, event.maker_order_id
            fills.append((event.trade_id, order_id, side.name.lower(), event.price, event.quantity))
            if left := quotes[side].pop(order_id) - event.quantity:
                quotes[side][order_id] = left
        elif isinstance(event, OrderEvent) and event.order.account == account and not event.duplicate:
            order, of_side = event.order, quotes[event.order.side]
            if event.kind is EventKind.ORDER_ACCEPTED:
                of_side[order.order_id] = order.quantity
                if len(of_side) > 1:
                    yield f"quoted twice: {account} has the orders {[*of_side]} at entry {event.log_index}"
            else:
                del of_side[order.order_id]
                if event.reason is Reason.CANCEL_AFTER and not may_fire(event.log_index):
                    yield f"guard fired: {account} lost order {order.order_id} at entry {event.log_index}"
    if not fills:
        yield f"no fills: nobody traded with {account}"
    if dealings.fills != fills:
        different = sorted({*fills} ^ {*dealings.fills})[:3]
        yield f"wrong fills: {account} saw {len(dealings.fills)} of {len(fills)}, and these differ: {different}"
    elif dealings.net_bought != (bought := sum(size if side == "buy" else -size for _, _, side, _, size in fills)):
        yield f"wrong position: {account} has bought {bought}, not {dealings.net_bought}"
