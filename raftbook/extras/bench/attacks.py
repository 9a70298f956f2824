"""Worst-case workloads ("attacks") for the matching engine, at any size.

An attack has setup commands, timed log entries (its `blow`), and the event counts that these must cause. If the counts
differ, the benchmark fails. `size` is the number of orders, stops or prices involved; its default is the full size.

A function's return type gives the kind of attack. A `Growing` attack does something `size` times. A `Flat` attack
always times the same few commands, whose cost must not depend on `size`. The docstrings are printed as descriptions.
"""

import gc
import inspect
from annotationlib import Format, get_annotations
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from inspect import isfunction
from typing import Any, Final, NamedTuple

from raftbook.basics.garbage_collector import tune_garbage_collector
from raftbook.engine import (
    AccountStatus,
    AddAsset,
    AddInstrument,
    CancelAfter,
    CancelAll,
    Command,
    EventKind,
    Exchange,
    ListType,
    NewList,
    NewOrder,
    Number,
    OrderType,
    RaiseLevel,
    ReplaceOrder,
    SelfTradePrevention,
    SetAccountStatus,
    SetCredit,
    SetStatus,
    Side,
    Tick,
    TimeInForce,
    TradingStatus,
    Uncross,
)
from raftbook.extras.bench.engine import Entries, Meter, entry_bytes
from raftbook.extras.bench.kit.measurement import (
    SYMBOL,
    Bench,
    BenchmarkFailedError,
    Measurement,
    cancel,
    limit,
    market,
)

FEW: Final = 100
"""The number of timed commands in a flat attack, whose cost must not depend on the book's size."""
FAR: Final = 10**9
"""A price or a time far beyond all others."""
TENTH: Final = Number(1, 1)
"""A quantity that the instrument does not allow."""
PEAKS: Final = 100
"""The largest number of peaks that an iceberg order may have."""
BUY, SELL = Side.BUY, Side.SELL
INSTRUMENT: Final = AddInstrument(SYMBOL, 0, 0, Number(1, 0), Number(1, 0))
AUCTION: Final = SetStatus(SYMBOL, TradingStatus.AUCTION)
MONEY: Final[tuple[Command, ...]] = (
    RaiseLevel(3),
    AddAsset("USD", 0),
    AddAsset("SHARE", 0),
    SetStatus(SYMBOL, TradingStatus.CLOSED),
    INSTRUMENT._replace(base_asset="SHARE", quote_asset="USD"),
    SetStatus(SYMBOL, TradingStatus.TRADING),
    *(SetCredit(account, asset, Number(10**18, 0)) for account in ("maker", "taker") for asset in ("USD", "SHARE")),
)
"""Commands that make orders need money, and give `maker` and `taker` enough of it."""


class Attack(NamedTuple):
    """One attack: `before` sets it up, `blow` has the commands of each timed entry, `brings` the expected event counts.

    The setup runs at log time 0. The first timed entry has the log time `time` (ns), and each next one is `step` later.
    """

    before: Sequence[Command]
    blow: Sequence[Sequence[Command]]
    brings: dict[str, int]
    time: int = 0
    step: int = 0
    closed_orders_kept: int = 10_000


type Growing = Attack
type Flat = Attack


class Ground:
    """An exchange that is set up for an attack, and the log entries to be timed."""

    def __init__(self, attack: Attack) -> None:
        self.exchange = Exchange(closed_orders_kept=attack.closed_orders_kept)
        self._brings = attack.brings
        entries = Entries(0, 0)
        for index, entry in entries.batches([INSTRUMENT, *attack.before]):
            self.exchange.apply(index, entry)
        entries.time_ns, entries.step_ns = attack.time, attack.step
        self.entries = [entries.make(commands) for commands in attack.blow]

    def check(self, events: Counter[EventKind]) -> None:
        """Raises BenchmarkFailedError if the timed entries did not cause the expected events."""
        found = Counter({kind.label: number for kind, number in events.items()})
        if any(found[label] != number for label, number in self._brings.items()):
            raise BenchmarkFailedError(f"an attack led to {dict(found)} instead of {self._brings}")


def measure_attacks(bench: Bench) -> list[Measurement]:
    """Times each attack at full and at half size. A growing attack's cost is per order, a flat one's per entry."""
    tune_garbage_collector()  # As a node does.
    measured = []
    for attack_of_size, full_size in (GROWING | FLAT).items():
        name = attack_of_size.__name__.replace("_", " ")
        bench.announce(name)
        size, each_us = max(100, int(full_size * bench.attack_share)), []
        for struck in (size // 2, size):
            ground, meter = Ground(attack_of_size(struck)), Meter()
            meter.execute(ground.exchange.execute, [(index, entry_bytes(entry)) for index, entry in ground.entries])
            ground.check(meter.events)
            parts = struck if attack_of_size in GROWING else len(meter.cpu_s)
            each_us.append(round(1e6 * sum(meter.cpu_s) / parts, 2))
            del ground
            gc.collect()  # The orders of a queue form reference cycles, so only the collector frees a book.
        figures = {
            "size": size,
            "cpu_ms": round(1e3 * sum(meter.cpu_s), 2),
            "longest_entry_cpu_ms": round(1e3 * max(meter.cpu_s), 2),
            "each_cpu_us": each_us[1],
            "each_at_half_the_size_cpu_us": each_us[0],
        }
        measured.append(Measurement(name, f"{name}: {inspect.getdoc(attack_of_size)}", figures))
    return measured


def each(commands: Iterable[Command]) -> list[tuple[Command, ...]]:
    """Puts each command into an entry of its own."""
    return [(command,) for command in commands]


def queue(size: int, **changes: Any) -> list[NewOrder]:
    """Returns `size` sell orders at the price 100."""
    return [limit(number, SELL, 100, **changes) for number in range(size)]


def ladder(size: int, first: int = 0, **changes: Any) -> list[NewOrder]:
    """Returns `size` sell orders at the prices 100, 101, 102 and so on."""
    return [limit(number, SELL, 100 + number - first, **changes) for number in range(first, first + size)]


def crossing(size: int) -> list[NewOrder]:
    """Returns alternating sells and buys, each at its own price. Every buy crosses every sell."""
    return [limit(at, BUY, 3 * size + at) if at % 2 else limit(at, SELL, 1 + at) for at in range(size)]


def stop(number: int, side: Side, stop_price: int) -> NewOrder:
    return market(number, side, 1, order_type=OrderType.STOP, stop_price=Number(stop_price, 0))


def refused(number: int, **changes: Any) -> NewOrder:
    """Returns an order that is rejected for its quantity. The engine remembers the rejection until `not_after`."""
    changes.setdefault("not_after", 10)
    return limit(number, SELL, 100, **changes)._replace(quantity=TENTH)


def prices_each_better(size: int = 100_000) -> Growing:
    """`size` sell orders are entered, each at a new best price"""
    return Attack([], each(limit(number, SELL, 2 * size - number) for number in range(size)), {"order_accepted": size})


def prices_taken_away(size: int = 100_000) -> Growing:
    """`size` orders, each at its own price, are canceled from the best price on"""
    return Attack(ladder(size), each(map(cancel, ladder(size))), {"order_canceled": size})


def queue_canceled_from_the_front(size: int = 100_000) -> Growing:
    """`size` orders at one price are canceled, oldest first"""
    return Attack(queue(size), each(map(cancel, queue(size))), {"order_canceled": size})


def queue_canceled_from_the_back(size: int = 100_000) -> Growing:
    """`size` orders at one price are canceled, newest first"""
    return Attack(queue(size), each(map(cancel, reversed(queue(size)))), {"order_canceled": size})


def queue_canceled_from_the_middle(size: int = 100_000) -> Growing:
    """`size` orders at one price are canceled, from the middle of the queue outwards"""
    orders = queue(size)
    outwards = sorted(range(size), key=lambda number: abs(number - size // 2))
    return Attack(orders, each(cancel(orders[number]) for number in outwards), {"order_canceled": size})


def places_given_up(size: int = 100_000) -> Growing:
    """Each of `size` orders at one price gets a higher quantity, and so moves to the back of the queue"""
    changes = (ReplaceOrder("maker", None, f"order-{number}", None, Number(2, 0)) for number in range(size))
    return Attack(queue(size), each(changes), {"order_replaced": size})


def young_orders_in_a_large_book(size: int = 100_000) -> Flat:
    """A few orders are entered and canceled at once, in a book with `size` price levels"""
    young = [limit(size + number, BUY, 99) for number in range(FEW)]
    blow = each(command for order in young for command in (order, cancel(order)))
    return Attack(ladder(size), blow, {"order_accepted": FEW, "order_canceled": FEW})


def takers_in_a_large_book(size: int = 100_000) -> Flat:
    """A few market orders each empty one price level, in a book with `size` price levels"""
    return Attack(ladder(size), each(market(size + number, BUY, 1) for number in range(FEW)), {"trade": FEW})


def one_order_takes_one_level(size: int = 50_000) -> Growing:
    """One market order trades with `size` orders at one price"""
    return Attack(queue(size), [[market(size, BUY, size)]], {"trade": size, "order_canceled": 0})


def one_order_takes_all_levels(size: int = 50_000) -> Growing:
    """One market order trades with `size` orders, each at its own price"""
    return Attack(ladder(size), [[market(size, BUY, size)]], {"trade": size})


def one_order_takes_icebergs(size: int = 50_000) -> Growing:
    """One market order takes `size` peaks of iceberg orders, which have 100 peaks each"""
    icebergs = max(1, size // PEAKS)
    peaks = icebergs * PEAKS
    makers = queue(icebergs, quantity=PEAKS, display_quantity=Number(1, 0))
    return Attack(makers, [[market(icebergs, BUY, peaks)]], {"trade": peaks, "order_restated": peaks - icebergs})


def one_order_cancels_own_makers(size: int = 50_000) -> Growing:
    """One order meets `size` orders of its own account, and self-trade prevention (`cancel_oldest`) cancels them"""
    taker = market(size, BUY, size, "maker", self_trade_prevention=SelfTradePrevention.CANCEL_OLDEST)
    return Attack(queue(size), [[taker]], {"order_canceled": size + 1, "trade": 0})


def one_order_decrements_own_makers(size: int = 50_000) -> Growing:
    """One order meets `size` orders of its own account, and self-trade prevention decrements it at each"""
    taker = market(size, BUY, size + 1, "maker", self_trade_prevention=SelfTradePrevention.DECREMENT_AND_CANCEL)
    return Attack(ladder(size), [[taker]], {"order_canceled": size + 1, "order_restated": size, "trade": 0})


def _fok(number: int, price: int, quantity: int, mode: SelfTradePrevention) -> NewOrder:
    return limit(number, BUY, price, quantity, "taker", time_in_force=TimeInForce.FOK, self_trade_prevention=mode)


def fok_looks_over_own_orders(size: int = 50_000) -> Growing:
    """Five `fok` orders scan `size` price levels, and cannot fill. Each level has an order of the same account"""
    book = [*ladder(size), *ladder(size, first=size, account="taker")]
    looks = (_fok(2 * size + number, FAR, size + 1, SelfTradePrevention.CANCEL_OLDEST) for number in range(5))
    return Attack(book, each(looks), {"order_canceled": 5, "trade": 0})


def fok_looks_along_a_queue(size: int = 50_000) -> Growing:
    """Five `fok` orders scan `size` orders at one price, until they reach an order of their own account"""
    book = [*queue(size), limit(size, SELL, 100, account="taker")]
    looks = (_fok(size + 1 + number, 100, size + 1, SelfTradePrevention.CANCEL_NEWEST) for number in range(5))
    return Attack(book, each(looks), {"order_canceled": 5, "trade": 0})


def market_orders_add_up_their_cost(size: int = 50_000) -> Growing:
    """Five market orders compute their cost over `size` price levels. Self-trade prevention then stops them at once"""
    book = [*ladder(size, account="taker"), *ladder(size, first=size)]
    mode = SelfTradePrevention.CANCEL_NEWEST
    looks = (market(2 * size + number, BUY, size, self_trade_prevention=mode) for number in range(5))
    return Attack([*MONEY, *book], each(looks), {"order_canceled": 5, "trade": 0})


def one_order_pays_many(size: int = 50_000) -> Growing:
    """One market order trades with `size` orders, each at its own price, and every trade moves money"""
    return Attack([*MONEY, *ladder(size)], [[market(size, BUY, size)]], {"trade": size})


def accounts_say_that_they_are_there(size: int = 10_000) -> Flat:
    """A few accounts renew their `cancel_after` timer, while `size` accounts have one running"""
    accounts = [CancelAfter(f"account-{number}", 60) for number in range(size)]
    return Attack([RaiseLevel(3), *accounts], each(accounts[:FEW]), {"account_changed": FEW}, time=1, step=1)


def stops_in_a_cascade(size: int = 10_000) -> Growing:
    """`size` stop orders cascade: each is triggered by the trade of the one before"""
    stops = [stop(size + 1 + number, BUY, 100 + number) for number in range(size)]
    return Attack([*ladder(size + 1), *stops], [[market(FAR, BUY, 1)]], {"order_triggered": size, "trade": size + 1})


def stops_at_one_price(size: int = 10_000) -> Growing:
    """One trade triggers `size` stop orders with the same stop price"""
    stops = [stop(1 + number, BUY, 100) for number in range(size)]
    before = [limit(0, SELL, 100, size + 1), *stops]
    return Attack(before, [[market(FAR, BUY, 1)]], {"order_triggered": size, "trade": size + 1})


def stops_at_many_prices(size: int = 10_000) -> Growing:
    """One trade triggers `size` stop orders, each with its own stop price. They find no liquidity"""
    stops = [stop(1 + number, BUY, 100 + number) for number in range(size)]
    before = [limit(0, SELL, 100 + size), *stops]
    return Attack(before, [[market(FAR, BUY, 1)]], {"order_triggered": size, "trade": 1, "order_canceled": size})


def trades_beside_waiting_stops(size: int = 100_000) -> Flat:
    """A few orders trade while `size` stop orders, on both sides, stay untriggered"""
    stops = [stop(1 + number, BUY, FAR + 1 + number) for number in range(size // 2)]
    stops += [stop(1 + size + number, SELL, FAR - 1 - number) for number in range(size // 2)]
    takers = (market(FAR + number, BUY, 1) for number in range(FEW))
    return Attack([limit(0, SELL, FAR, FEW), *stops], each(takers), {"trade": FEW, "order_triggered": 0})


def _trailing(number: int, side: Side) -> NewOrder:
    """Returns a trailing stop order that trails by 10 to 90 percent."""
    return market(number, side, 1, order_type=OrderType.STOP, trailing_percent=Number(1_000 + number % 8_000, 2))


def _trade(number: int, price: int) -> list[NewOrder]:
    return [limit(FAR + 2 * number, SELL, price), market(FAR + 2 * number + 1, BUY, 1)]


def trades_beside_trailing_stops(size: int = 100_000) -> Flat:
    """A few trades alternate between new highs and lows. Each moves half of `size` trailing stops, and triggers none"""
    stops = [_trailing(number, SELL if number % 2 else BUY) for number in range(size)]
    trades = [_trade(number, FAR + (number if number % 2 else -number)) for number in range(1, 1 + FEW)]
    return Attack([RaiseLevel(4), *_trade(0, FAR), *stops], trades, {"trade": FEW, "order_triggered": 0})


def trades_pass_many_best_prices(size: int = 10_000) -> Growing:
    """`size` trailing stops each have a different high-water mark, and rising trades pass these one by one"""
    falling = [order for at in range(size) for order in [*_trade(at, FAR - at), _trailing(at, SELL)]]
    rising = [_trade(size + number, FAR - size + 2 + number) for number in range(size)]
    return Attack([RaiseLevel(4), *falling], rising, {"trade": size, "order_triggered": 0})


def trailing_stops_are_triggered(size: int = 10_000) -> Growing:
    """One trade triggers `size` trailing stops. They find no liquidity"""
    stops = [_trailing(number, SELL) for number in range(size)]
    return Attack(
        [RaiseLevel(4), *_trade(0, FAR), *stops], [_trade(1, 1)], {"order_triggered": size, "order_canceled": size}
    )


def exits_in_a_cascade(size: int = 10_000) -> Growing:
    """`size` one-triggers-other lists cascade: the second order of each fills the first order of the next"""
    pairs = [(limit(2 * at, SELL, 100 + at), market(2 * at + 1, BUY, 1, "maker")) for at in range(size)]
    lists = [NewList(SYMBOL, "maker", "list", ListType.OTO, orders) for orders in pairs]
    return Attack([RaiseLevel(4), *lists], [[market(FAR, BUY, 1)]], {"order_activated": size, "trade": size})


def account_cancels_everything(size: int = 100_000) -> Growing:
    """One `cancel_all` cancels `size` orders, each at its own price"""
    return Attack(ladder(size), [[CancelAll("maker")]], {"order_canceled": size})


def account_is_blocked(size: int = 100_000) -> Growing:
    """An account is blocked, which cancels its `size` orders, each at its own price"""
    blow = [[SetAccountStatus("maker", AccountStatus.BLOCKED)]]
    return Attack([RaiseLevel(3), *ladder(size)], blow, {"order_canceled": size})


def account_cancels_nothing_again(size: int = 100_000) -> Flat:
    """A few `cancel_all` commands find nothing: one account used to have `size` orders, the other never had any"""
    gone = [limit(size + number, BUY, 99, account="taker") for number in range(size)]
    again = each([CancelAll("taker"), CancelAll("nobody")] * (FEW // 2))
    return Attack([*ladder(size), *gone, CancelAll("taker")], again, {"mass_canceled": FEW})


def _expiring(moments: Iterable[int]) -> list[NewOrder]:
    return [
        limit(number, SELL, 100, time_in_force=TimeInForce.GTD, expire_time=moment)
        for number, moment in enumerate(moments)
    ]


def orders_expire_at_once(size: int = 100_000) -> Growing:
    """`size` orders expire at the same time"""
    return Attack(_expiring([10] * size), [[Tick()]], {"order_canceled": size}, time=10)


def orders_of_many_moments_expire(size: int = 100_000) -> Growing:
    """`size` orders, each with its own expiry time, expire in one log entry"""
    return Attack(_expiring(range(10 + size, 10, -1)), [[Tick()]], {"order_canceled": size}, time=FAR)


def few_orders_expire_before_many(size: int = 100_000) -> Flat:
    """A few orders expire one by one, while `size` others wait, each with its own later expiry time"""
    return Attack(
        _expiring([*range(1, FEW + 1), *range(FAR, FAR + size)]), [[]] * FEW, {"order_canceled": FEW}, time=1, step=1
    )


def auction_gathers(size: int = 10_000) -> Growing:
    """One log entry adds `size` crossing orders to an auction. The indicative price is published once"""
    return Attack([AUCTION], [crossing(size)], {"order_accepted": size, "indicative_changed": 1, "trade": 0})


def auction_tells_again(size: int = 10_000) -> Growing:
    """Ten log entries each change the indicative price or volume of an auction with `size` crossing price levels"""
    more = (limit(size + number, BUY, 4 * size + number) for number in range(10))
    return Attack([AUCTION, *crossing(size)], each(more), {"indicative_changed": 10})


def auction_refuses_and_stays(size: int = 10_000) -> Flat:
    """A few orders are rejected during an auction with `size` crossing price levels"""
    too_small = (limit(size + number, BUY, 4 * size)._replace(quantity=TENTH) for number in range(FEW))
    return Attack([AUCTION, *crossing(size)], each(too_small), {"order_rejected": FEW, "indicative_changed": 0})


def auction_beside_a_large_book(size: int = 100_000) -> Flat:
    """A few log entries change an auction in which few orders cross, while `size` price levels do not cross"""
    book = [limit(number, SELL, FAR + number) for number in range(size)]
    more = (limit(size + number, BUY, FAR) for number in range(FEW))
    return Attack([AUCTION, *book], each(more), {"indicative_changed": FEW})


def auction_uncrosses(size: int = 50_000) -> Growing:
    """One `uncross` matches `size` orders, each at its own price"""
    return Attack([AUCTION, *crossing(size // 2 * 2)], [[Uncross(SYMBOL)]], {"trade": size // 2})


def auction_uncrosses_icebergs(size: int = 50_000) -> Growing:
    """One `uncross` matches `size` peaks of iceberg orders on each side. Each order has 100 peaks"""
    icebergs = max(1, size // PEAKS)
    peaks = icebergs * PEAKS
    orders = queue(2 * icebergs, quantity=PEAKS, display_quantity=Number(1, 0))
    orders[icebergs:] = [order._replace(side=BUY) for order in orders[icebergs:]]
    return Attack([AUCTION, *orders], [[Uncross(SYMBOL)]], {"trade": peaks, "order_restated": 2 * (peaks - icebergs)})


def auction_leaves_many_over(size: int = 50_000) -> Growing:
    """One `uncross` trades nothing, and cancels `size` market and `ioc` orders"""
    ioc = TimeInForce.IOC
    orders = [
        market(number, BUY, 1) if number % 2 else limit(number, BUY, number + 1, time_in_force=ioc)
        for number in range(size)
    ]
    return Attack([AUCTION, *orders], [[Uncross(SYMBOL)]], {"order_canceled": size, "trade": 0})


def auction_refuses_for_its_range(size: int = 50_000) -> Growing:
    """One `uncross` cancels `size` sell orders in turn, because their traded value would exceed 64 bits"""
    # The sells are valid at their limit of 1, but trade at 2**30. After one fill, the next would overflow 64 bits.
    last_trade = [limit(2 * size, SELL, 2**30), market(2 * size + 1, BUY, 1)]
    orders = [limit(number, SELL, 1, 2**40) for number in range(size)]
    orders += [limit(size + number, BUY, 2**30, 2**32) for number in range(size)]
    return Attack([*last_trade, AUCTION, *orders], [[Uncross(SYMBOL)]], {"trade": size, "order_canceled": size - 1})


def copies_of_accepted_orders(size: int = 50_000) -> Growing:
    """`size` accepted orders are sent again, as duplicates"""
    return Attack(ladder(size), each(ladder(size)), {"order_accepted": size})


def orders_beyond_the_memory(size: int = 50_000) -> Growing:
    """`size` orders end on arrival. The account's memory of closed orders holds only half of them"""
    ended = (market(number, BUY, 1) for number in range(size))
    return Attack(
        [], each(ended), {"order_accepted": size, "order_canceled": size}, closed_orders_kept=max(1, size // 2)
    )


def orders_beyond_the_limit(size: int = 100_000) -> Flat:
    """An account has reached the instrument's limit of `size` open orders, and enters a few more"""
    limited = INSTRUMENT._replace(symbol="LIMITED", max_open_orders=size)
    orders = ladder(size + FEW, symbol="LIMITED")
    return Attack([limited, *orders[:size]], each(orders[size:]), {"order_rejected": FEW, "order_accepted": 0})


def copies_of_refused_orders(size: int = 50_000) -> Growing:
    """`size` rejected orders, which the exchange still remembers, are sent again with a later `not_after`"""
    before = [refused(number) for number in range(size)]
    copies = (refused(number, not_after=20 + size - number) for number in range(size))
    return Attack(before, each(copies), {"order_rejected": size}, closed_orders_kept=size)


def refused_orders_beyond_the_memory(size: int = 50_000) -> Growing:
    """`size` orders are rejected. The account's memory of rejections holds only half of them"""
    blow = each(refused(number) for number in range(size))
    return Attack([], blow, {"order_rejected": size}, closed_orders_kept=max(1, size // 2))


def refused_orders_are_forgotten(size: int = 50_000) -> Growing:
    """`size` remembered rejections expire at the same time"""
    before = [refused(number) for number in range(size)]
    return Attack(before, [[Tick()]], {"ticked": 1}, time=11, closed_orders_kept=size)


def one_id_refused_with_much_content(size: int = 50_000) -> Growing:
    """`size` different orders with one client order id are rejected, and then one with that id is accepted"""
    blow = [*(refused(0)._replace(price=Number(1 + number, 0)) for number in range(size)), limit(0, SELL, 100)]
    return Attack([], each(blow), {"order_rejected": size, "order_accepted": 1}, closed_orders_kept=size)


def one_id_goes_through_generations(size: int = 10_000) -> Flat:
    """A few orders reuse a client order id, under which `size` orders with a higher `generation` were rejected"""
    before = [refused(0)._replace(generation=FAR + number) for number in range(size)]
    again = (market(0, BUY, 1, "maker", generation=1 + number) for number in range(FEW))
    return Attack([RaiseLevel(4), *before], each(again), {"order_accepted": FEW}, closed_orders_kept=size)


def _returned_by(function: object) -> object:
    return get_annotations(function, format=Format.STRING).get("return")


def _returning(kind: str) -> dict[Callable[[int], Attack], int]:
    """Maps each attack function whose return type is `kind` to its default size."""
    functions = [one for one in globals().values() if isfunction(one) and _returned_by(one) == kind]
    return {attack: (attack.__defaults__ or ())[0] for attack in functions}


GROWING: Final = _returning("Growing")
FLAT: Final = _returning("Flat")
