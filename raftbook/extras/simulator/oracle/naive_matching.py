"""The reference engine's matching: incoming orders, the stops that their trades trigger, and auctions."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from operator import attrgetter

from raftbook.extras.simulator.oracle.naive_contracts import width_of
from raftbook.extras.simulator.oracle.naive_records import LARGEST, STOPS, NaiveBook, NaiveOrder, NaiveRecords
from raftbook.vocabulary.events import NO_INDICATION, AuctionEvent, Indication
from raftbook.vocabulary.types import (
    EventKind,
    OrderStatus,
    Reason,
    SelfTradePrevention,
    Side,
    TimeInForce,
    TradingStatus,
)


def start(records: NaiveRecords, orders: list[NaiveOrder]) -> None:
    """Activates newly accepted orders. Stops are registered first, and then any other order is matched."""
    for order in sorted(orders, key=lambda order: order.status is OrderStatus.OPEN):
        if order.status is OrderStatus.UNTRIGGERED:
            records.note_arrival(order)
            order.is_paused = False
            records.book_of(order).untriggered.append(order)
        elif order.status is OrderStatus.OPEN:
            arrive(records, order)


def arrive(records: NaiveRecords, order: NaiveOrder) -> None:
    """Handles an incoming order: it trades, and then rests or is canceled. In an auction, it joins the book."""
    book = records.book_of(order)
    records.note_arrival(order)
    if book.status is TradingStatus.AUCTION:
        _rest(records, order)
    elif order.command.post_only and book.makers_for(order):
        records.cancel(order, Reason.POST_ONLY_WOULD_TRADE)
    elif book.is_behind and book.makers_for(order):
        records.cancel(order, Reason.TOO_MANY_MATCHES)
    elif order.command.time_in_force is TimeInForce.FOK and (reason := _why_it_cannot_fill(records, order)):
        records.cancel(order, reason)
    else:
        _take(records, book, order)


def _take(records: NaiveRecords, book: NaiveBook, order: NaiveOrder) -> None:
    last_price, best_price = book.last_price, None
    stopped_by: Reason | None = None
    matches = 0
    while order.leaves_quantity > 0 and (makers := book.makers_for(order)):
        maker, price = makers[0], makers[0].limit
        best_price = best_price or price
        quantity = min(maker.visible_quantity, order.leaves_quantity)
        stopped_by = obstacle(book, order, maker, best_price, last_price)
        matches += 1
        if stopped_by is not Reason.MARKET_PROTECTION:
            if matches > records.limits.matches:
                records.cancel(order, Reason.TOO_MANY_MATCHES)
                return
            if records.end_if_ending(maker):
                stopped_by = None
                continue
        if stopped_by is Reason.SELF_TRADE:
            stopped_by = None
            _prevent(records, maker, order)
            continue
        if stopped_by is None and order.notional + quantity * price > LARGEST:
            stopped_by = Reason.OUT_OF_RANGE
        if stopped_by is not None:
            break
        records.trade(maker, order, price, quantity)
        _after_trade(records, maker)
    if not order.is_live:
        return
    if stopped_by is Reason.VOLATILITY:
        change_status(records, book, TradingStatus.AUCTION, Reason.VOLATILITY)
    if order.leaves_quantity == 0 and order.runs_out is not None:
        records.cancel(order, order.runs_out)
    elif order.leaves_quantity == 0:
        records.close(order, OrderStatus.FILLED)
    elif order.may_rest and stopped_by is not Reason.OUT_OF_RANGE:
        _rest(records, order)
    else:
        records.cancel(order, stopped_by or _why_it_cannot_stay(order))


def _why_it_cannot_stay(order: NaiveOrder) -> Reason:
    if order.is_priced_stop:
        return Reason.MARKET_PROTECTION
    is_ioc = order.price is not None and order.command.time_in_force is TimeInForce.IOC
    return Reason.IOC if is_ioc else Reason.NO_LIQUIDITY


def _why_it_cannot_fill(records: NaiveRecords, order: NaiveOrder) -> Reason | None:
    """Returns why a fill-or-kill order cannot fill, or None. Counts the examined orders in `records.looks`."""
    book = records.book_of(order)
    makers, protection = book.makers_for(order), book.instrument.market_protection
    makers = [maker for maker in makers if order.price or is_inside(maker.limit, makers[0].limit, protection)]
    has_too_little = sum(maker.leaves_quantity for maker in makers) < order.leaves_quantity
    if has_too_little and not (makers and _must_search(records, order, makers[0].limit)):
        return Reason.FOK
    reason, met = _play(records, order, makers)
    if records.feature_level < 6:
        records.looks += len(met)
    elif reason is None:
        records.looks += len(set(met))
    else:
        obstacles = [obstacle(book, order, maker, makers[0].limit, book.last_price) for maker in makers]
        ends = [place for place, one in enumerate(obstacles, 1) if one is not None and not _skips(order, one)]
        looks = min(ends, default=len(makers))
        records.looks += looks
        records.account_limits.use(order.command.account, looks, records.time)
    return reason


def _must_search(records: NaiveRecords, order: NaiveOrder, best_price: int) -> bool:
    """Returns whether a `fok` order with too little liquidity must still scan the book for its reason (rule 60)."""
    book, account = records.book_of(order), order.command.account
    protection = book.instrument.market_protection
    end_of_reach = order.price or (LARGEST if protection is None else best_price * (10_000 + protection) // 10_000)
    has_own = any(records.book_of(own) is book and own.buys != order.buys for own in records.live(account))
    could_be_stopped = (
        (book.instrument.price_band is not None and bool(book.last_price))
        or (has_own and order.self_trade_prevention is not SelfTradePrevention.NONE)
        or order.leaves_quantity * (min(end_of_reach, LARGEST) if order.buys else best_price) > LARGEST
    )
    return could_be_stopped and records.account_limits.allowance(account) > 0


def _skips(taker: NaiveOrder, stopped_by: Reason | None) -> bool:
    return stopped_by is Reason.SELF_TRADE and taker.self_trade_prevention is SelfTradePrevention.CANCEL_OLDEST


def _play(records: NaiveRecords, order: NaiveOrder, makers: list[NaiveOrder]) -> tuple[Reason | None, list[int]]:
    """Dry-runs matching on copies. Returns (why the order would not fill or None, the ids of the makers met)."""
    book, taker, queue = records.book_of(order), replace(order), [replace(maker) for maker in makers]
    met: list[int] = []
    while queue and taker.leaves_quantity > 0:
        maker = queue.pop(0)
        if len(met) == records.limits.matches:
            return Reason.TOO_MANY_MATCHES, met
        met.append(maker.order_id)
        stopped_by = obstacle(book, taker, maker, makers[0].limit, book.last_price)
        if records.why_ending(maker) or _skips(taker, stopped_by):
            continue
        quantity = min(maker.visible_quantity, taker.leaves_quantity)
        if stopped_by is not None or taker.notional + quantity * maker.limit > LARGEST:
            return Reason.FOK, met
        maker.take(quantity, maker.limit)
        taker.take(quantity, maker.limit)
        if maker.leaves_quantity > 0:
            maker.peak = maker.full_peak
            level = [other for other in queue if other.price == maker.price]
            queue.insert(len(level), maker)
    return None if taker.leaves_quantity == 0 else Reason.FOK, met


def within_reach(
    records: NaiveRecords, order: NaiveOrder, is_enough: Callable[[list[NaiveOrder]], bool]
) -> tuple[list[NaiveOrder], Reason]:
    """Returns the resting orders that a market order would meet, and the reason to give if they are too few."""
    book = records.book_of(order)
    found: list[NaiveOrder] = []
    makers = book.makers_for(order)
    for matches, maker in enumerate(makers):
        stopped_by = obstacle(book, order, maker, makers[0].limit, book.last_price)
        if stopped_by is Reason.MARKET_PROTECTION:
            return found, stopped_by
        if matches == records.limits.matches:
            return found, Reason.TOO_MANY_MATCHES
        records.looks += 1
        if stopped_by is Reason.SELF_TRADE or records.why_ending(maker):
            continue
        if stopped_by is not None:
            break
        found.append(maker)
        if is_enough(found):
            break
    return found, Reason.NO_LIQUIDITY


def obstacle(
    book: NaiveBook, taker: NaiveOrder, maker: NaiveOrder, best_price: int, last_price: int | None
) -> Reason | None:
    """Returns why `taker` may not trade with `maker`, or None. The two prices date from the taker's arrival."""
    band, protection = book.instrument.price_band, book.instrument.market_protection
    if taker.price is None and not is_inside(maker.limit, best_price, protection):
        return Reason.MARKET_PROTECTION
    if maker.command.account == taker.command.account and taker.self_trade_prevention is not SelfTradePrevention.NONE:
        return Reason.SELF_TRADE
    return None if is_inside(maker.limit, last_price, band) else Reason.VOLATILITY


def is_inside(price: int, reference: int | None, band: int | None) -> bool:
    """Returns whether `price` is within `band` (hundredths of a percent) of `reference`.

    Returns True if `reference` or `band` is None. Also if `reference` is 0, a contract's lowest possible price.
    """
    if not reference or band is None:
        return True
    return reference * (10_000 - band) <= price * 10_000 <= reference * (10_000 + band)


def _prevent(records: NaiveRecords, maker: NaiveOrder, taker: NaiveOrder) -> None:
    if taker.self_trade_prevention is SelfTradePrevention.DECREMENT_AND_CANCEL:
        both = min(maker.leaves_quantity, taker.leaves_quantity)
        for order, other in ((maker, taker), (taker, maker)):
            if order.leaves_quantity == both:
                records.cancel(order, Reason.SELF_TRADE, other)
            else:
                followers, leaves = records.others(order), order.leaves_quantity - both
                of_followers = leaves if order.has_new_rules else 0
                if followers and order.has_new_rules and order.is_entry:
                    of_followers = records.share_of_exits(order, order.quantity - both, ends=False)
                records.lower([order], leaves, Reason.SELF_TRADE, other)
                records.lower(followers, of_followers, Reason.SELF_TRADE, other)
        return
    if taker.self_trade_prevention is not SelfTradePrevention.CANCEL_NEWEST:
        records.cancel(maker, Reason.SELF_TRADE, taker)
    if taker.self_trade_prevention is not SelfTradePrevention.CANCEL_OLDEST:
        records.cancel(taker, Reason.SELF_TRADE, maker)


def _after_trade(records: NaiveRecords, order: NaiveOrder) -> None:
    """After a trade, closes a filled resting order, cancels one whose notional overflows, or refills an iceberg."""
    if order.leaves_quantity == 0:
        records.close(order, OrderStatus.FILLED)
    elif order.largest_notional() > LARGEST:
        records.cancel(order, Reason.OUT_OF_RANGE)
    elif order.peak == 0:
        order.peak = order.full_peak
        records.note_arrival(order)
        records.show(order)
        records.tell_order(EventKind.ORDER_RESTATED, order, Reason.ICEBERG_REFRESH)
        records.account_limits.use(order.command.account, 100, records.time)


def _meet_own_orders(records: NaiveRecords, book: NaiveBook, order: NaiveOrder) -> None:
    others = [other for other in book.resting if other.buys != order.buys]
    crossed = [other for other in others if other.price is None or order.accepts(other.price)]
    own = [
        other
        for other in records.live(order.command.account)
        if records.book_of(other) is book and other.buys != order.buys and other.ends_with is None
    ]
    if records.feature_level >= 6:
        own.sort(key=lambda other: (other.priority[0], other.order_id))
    elif crossed and len(own) > records.limits.matches:
        records.cancel(order, Reason.TOO_MANY_MATCHES)
    elif crossed:
        records.looks += len(own)
    for other in own:
        if order.is_live and other.is_live and other in crossed and records.why_ending(other) is None:
            _prevent(records, other, order)


def _rest(records: NaiveRecords, order: NaiveOrder) -> None:
    """Adds the order to the book, or cancels it if its notional or its price level's quantity would overflow."""
    book = records.book_of(order)
    if book.status is TradingStatus.AUCTION and book.instrument.self_trades is not None:
        _meet_own_orders(records, book, order)
        if not order.is_live:
            return
    level_is_too_large = order.price is not None and book.level_quantity(order) > LARGEST
    if order.largest_notional() > LARGEST or level_is_too_large:
        records.cancel(order, Reason.OUT_OF_RANGE)
    else:
        order.peak = order.full_peak
        book.resting.append(order)
        records.show(order)


def run_queue(records: NaiveRecords, book: NaiveBook) -> None:
    """Runs the orders that trades have activated, until none is left: stops, and the exit orders of order lists.

    It is called after every command. Exit orders are queued by way of their list's filled entry order.
    """
    if book.is_behind or book.status not in (TradingStatus.TRADING, TradingStatus.AUCTION):
        return
    if not (book.untriggered or any(map(records.others, book.filled_entries))):
        book.filled_entries = []
        return
    queue: list[NaiveOrder] = []
    places, budget_before = records.limits.command_events, records.budget
    while True:
        entries = [entry for entry in book.filled_entries if records.others(entry)]
        queue, book.filled_entries = queue + entries[:places], entries[places:]
        stops, places = _triggered(records, book, max(0, places - len(entries)))
        queue += stops
        if not queue or budget_before - records.budget >= records.limits.command_events:
            break
        _run_due_order(records, queue.pop(0))
    book.filled_entries[:0] = [order for order in queue if order.status is OrderStatus.FILLED]
    book.untriggered += [order for order in queue if order.status is OrderStatus.UNTRIGGERED]
    book.is_behind = len(queue + book.filled_entries) > 0 or any(_is_due(book, stop) for stop in book.untriggered)


def _is_due(book: NaiveBook, stop: NaiveOrder) -> bool:
    """Whether the last trade triggers the stop, or lets it start to trail."""
    last = book.last_price
    if last is None or stop.is_paused:
        return False
    if stop.trailing_since is None:
        return stop.stop_price is None or stop.is_reached(last)
    return last >= book.trigger_price(stop) if stop.buys else last <= book.trigger_price(stop)


def _run_due_order(records: NaiveRecords, order: NaiveOrder) -> None:
    if order.is_entry and not order.is_live:
        exits = records.others(order)
        if exits and not records.end_if_ending(exits[0]):
            for one in exits:
                one.status = OrderStatus.UNTRIGGERED if one.command.order_type in STOPS else OrderStatus.OPEN
                records.tell_order(EventKind.ORDER_ACTIVATED, one)
            start(records, exits)
    elif order.is_live and not records.end_if_ending(order):
        order.status = OrderStatus.OPEN
        records.tell_order(EventKind.ORDER_TRIGGERED, order)
        records.end(records.other_of_pair(order), Reason.OCO)
        arrive(records, order)


def _triggered(records: NaiveRecords, book: NaiveBook, places: int) -> tuple[list[NaiveOrder], int]:
    """Removes the stops that the last trade triggers. Returns (those stops in running order, the `places` left).

    `places` is a work limit: each stop that is triggered or starts to trail uses up one.
    """
    last = book.last_price
    if last is None:
        return [], places
    reached = [stop for stop in book.untriggered if stop.trailing_since is None and _is_due(book, stop)]
    reached.sort(key=lambda stop: (not stop.waits_above, -abs((stop.stop_price or 0) - last), stop.arrival))
    reached = reached[:places]
    for stop in sorted(reached, key=attrgetter("arrival")):
        if stop.trailing:
            stop.trailing_since, stop.best = records.time, last
            stop.trails_from = book.standing[-1][0] if book.standing else 0
            records.tell_order(EventKind.ORDER_RESTATED, stop, Reason.TRAILING)
    passed: list[NaiveOrder] = []
    for stop in book.untriggered:
        if stop.trailing_since is not None and not stop.is_paused:
            stop.best = min(stop.best, last) if stop.buys else max(stop.best, last)
            if _is_due(book, stop):
                passed.append(stop)

    def distance(stop: NaiveOrder) -> int:
        return abs((book.trigger_price(stop) if stop.trailing else stop.stop_price or 0) - last)

    passed.sort(key=lambda stop: (not stop.buys, -distance(stop), -abs(stop.best - last), stop.trailing, stop.arrival))
    passed = passed[: places - len(reached)]
    found = [stop for stop in reached if not stop.trailing] + passed
    for stop in found:
        book.untriggered.remove(stop)
    return sorted(found, key=lambda stop: (-distance(stop), stop.arrival)), places - len(reached) - len(passed)


# Auctions.


def set_status(records: NaiveRecords, book: NaiveBook, status: TradingStatus, reason: Reason | None = None) -> None:
    if status is TradingStatus.TRADING:
        uncross(records, book)
    if status is TradingStatus.ENDED:
        records.cancel_orders_of(book, Reason.INSTRUMENT_ENDED)
    change_status(records, book, status, reason)


def change_status(records: NaiveRecords, book: NaiveBook, status: TradingStatus, reason: Reason | None = None) -> None:
    if status is not book.status:
        book.told = NO_INDICATION
    book.status = status
    is_volatile = reason is Reason.VOLATILITY or (status is TradingStatus.AUCTION and book.is_halted_in_volatility)
    was_volatile = book.is_halted_in_volatility or book.volatile_since is not None
    book.is_halted_in_volatility = status is TradingStatus.HALTED and was_volatile and records.feature_level >= 5
    book.volatile_since = records.time if is_volatile and records.feature_level >= 4 else None
    records.tell_instrument(EventKind.STATUS_CHANGED, book, reason)


def auction_of(book: NaiveBook, feature_level: int) -> Indication:
    """Returns the price, quantity and imbalance that an uncross would have now.

    The tradable quantity changes only at the orders' limit prices. So it is enough to try these prices, the ticks on
    both sides of each, the lowest and highest possible prices, and the last trade's price. These include both ends of
    every range of equally good prices, and the price in that range that is nearest to the last trade.
    """
    orders, tick = book.resting, book.instrument.tick_size
    lowest, highest = tick, LARGEST - LARGEST % tick
    has_bounds = book.instrument.is_contract and feature_level >= 5
    if book.instrument.is_contract:
        lowest = 0 if has_bounds else tick
        highest = width_of(book.instrument) - lowest
    limits = [order.price for order in orders if order.price is not None]
    prices = {lowest, highest, book.last_price or lowest}
    prices |= {price for limit in limits for price in (limit - tick, limit, limit + tick)}
    grades: dict[int, tuple[int, int]] = {}
    for price in prices:
        if lowest <= price <= highest:
            # Rank prices by the largest tradable quantity, then by the smallest imbalance.
            demand, supply = _demand_and_supply(orders, price)
            grades[price] = min(demand, supply), -abs(demand - supply)
    best = max(grades.values())
    equal = [price for price, grade in grades.items() if grade == best]
    if feature_level >= 5:
        equal = [price for price in equal if _clears(orders, price, best[0])] or equal
    chosen = _choose(book, equal, lowest, highest, has_bounds=has_bounds)
    if best[0] == 0 or chosen is None:
        return NO_INDICATION
    demand, supply = _demand_and_supply(orders, chosen)
    side = None if demand == supply else Side.BUY if demand > supply else Side.SELL
    return Indication(chosen, min(demand, supply, LARGEST), min(abs(demand - supply), LARGEST), side)


def _clears(orders: Sequence[NaiveOrder], price: int, quantity: int) -> bool:
    """Whether trading `quantity` at `price` completely fills every order whose limit is better than `price`."""
    for buys in (True, False):
        left = quantity
        for order in sorted((order for order in orders if order.buys == buys), key=attrgetter("priority")):
            left -= order.leaves_quantity
            if left < 0 and order.price not in (None, price) and order.accepts(price):
                return False
    return True


def _choose(book: NaiveBook, prices: list[int], lowest: int, highest: int, *, has_bounds: bool) -> int | None:
    """Picks the auction price from a range of equally good prices. `prices` includes both ends of the range.

    `lowest` and `highest` are the extreme possible prices; a range that reaches one counts as open on that side. With
    `has_bounds`, they are the contract's floor and cap.
    """
    last_price, tick = book.last_price, book.instrument.tick_size
    if last_price is not None:
        return min(prices, key=lambda price: abs(price - last_price))
    if lowest in prices and highest in prices:
        named = [order.limit for order in book.resting if order.price == (highest if order.buys else lowest)]
        if not (has_bounds and named):
            return min(named, default=None)
    elif lowest in prices:
        return max(prices)
    elif highest in prices:
        return min(prices)
    middle = (min(prices) + max(prices)) // 2
    return middle - middle % tick


def _demand_and_supply(orders: Sequence[NaiveOrder], price: int) -> tuple[int, int]:
    accepting = [order for order in orders if order.accepts(price)]
    demand = sum(order.leaves_quantity for order in accepting if order.buys)
    return demand, sum(order.leaves_quantity for order in accepting if not order.buys)


def uncross(records: NaiveRecords, book: NaiveBook) -> None:
    """Trades all that can trade at one price. Then cancels the orders that were valid only for the auction."""
    for order in records.live() if has_work(book) else ():
        if order.is_live and records.book_of(order) is book:
            records.end_if_ending(order)
    auction = auction_of(book, records.feature_level)
    if auction.price is None and book.status is TradingStatus.AUCTION:
        _tell_uncrossed(records, book, auction)
    while auction.price is not None:
        traded = _trade_at(records, book, auction.price)
        _tell_uncrossed(records, book, auction._replace(quantity=min(traded, LARGEST)))
        auction = auction_of(book, records.feature_level)
    for order in sorted(book.resting, key=lambda order: order.order_id):
        if book.waits_for_uncross(order):
            records.cancel(order, _why_it_cannot_stay(order))


def has_work(book: NaiveBook) -> bool:
    """Whether an uncross would trade or cancel something."""
    return any(map(book.waits_for_uncross, book.resting)) or any(book.makers_for(order) for order in book.resting)


def _tell_uncrossed(records: NaiveRecords, book: NaiveBook, auction: Indication) -> None:
    records.tell_of(book.instrument.symbol, AuctionEvent, EventKind.AUCTION_UNCROSSED, *auction)


def _trade_at(records: NaiveRecords, book: NaiveBook, price: int) -> int:
    """Matches the best buy with the best sell for as long as both accept this price. Returns the quantity traded."""
    traded = 0
    while True:
        accepting = sorted((order for order in book.resting if order.accepts(price)), key=attrgetter("priority"))
        buys, sells = [order for order in accepting if order.buys], [order for order in accepting if not order.buys]
        if not buys or not sells:
            return traded
        quantity = min(buys[0].visible_quantity, sells[0].visible_quantity)
        too_large = [order for order in (buys[0], sells[0]) if order.notional + price * quantity > LARGEST]
        if too_large:
            records.cancel(too_large[0], Reason.OUT_OF_RANGE)
            continue
        maker, taker = sorted((buys[0], sells[0]), key=lambda order: order.order_id)
        records.trade(maker, taker, price, quantity, auction=True)
        _after_trade(records, maker)
        _after_trade(records, taker)
        traded += quantity
