# Compiled with mypyc.
"""The invariants of the state, checked all through the tests and after a snapshot is restored.

Each failure is an AssertionError that names the broken invariant. The checks raise it themselves and use no
assert statement, so that a snapshot is checked under `python -O` as well.
"""

from itertools import pairwise
from typing import TYPE_CHECKING

from raftbook.engine.admin.api_keys import fault_of_accounts
from raftbook.engine.admin.nodes import addresses_of, signing_keys_of
from raftbook.engine.book.closed_orders import former_name
from raftbook.engine.book.level_tree import Branch
from raftbook.engine.book.order import Order, later_peaks
from raftbook.engine.book.order_book import Ladder
from raftbook.engine.book.refused_orders import content_of, generation_of, id_of, orders_of
from raftbook.engine.book.terms import Tail, entered_in, number_in
from raftbook.engine.corrections.broken_trades import can_trade_at
from raftbook.engine.markets.schedules import next_step
from raftbook.engine.snapshots.money_invariants import (
    broken,
    broken_by,
    check_adjustments,
    check_money,
    check_results,
    require,
)
from raftbook.engine.trading.auction import indication
from raftbook.engine.trading.level5 import level5_of
from raftbook.engine.trading.matching import waits_for_uncross
from raftbook.vocabulary.codes import (
    AUCTION,
    BUY,
    CANCELED,
    DAY,
    ENDED,
    EXPIRED,
    FILLED,
    FOK,
    GTD,
    HALTED,
    INACTIVE,
    IOC,
    NONE,
    OCO,
    OPEN,
    OTOCO,
    RECEIVED,
    STOP,
    TRADING,
    UNTRIGGERED,
)
from raftbook.vocabulary.commands import FIRST_LEVELS, TAIL_LEVELS, NewList
from raftbook.vocabulary.event_bytes import decode_order, may_be_of_list, order_names
from raftbook.vocabulary.events import NO_INDICATION, SET_BY_ENGINE
from raftbook.vocabulary.records import AccountRecord
from raftbook.vocabulary.stamp_bytes import minute_of
from raftbook.vocabulary.types import (
    ALL_ACCOUNTS,
    DAY_NS,
    HUNDRED_PERCENT,
    LEDGER_LEVEL,
    MAX_INTEGER,
    MOST_NODES,
    MOST_VOTERS,
    SECOND_NS,
    SIGNING_LEVEL,
    SPENT_INVITATIONS_LEVEL,
    STOPS_LEVEL,
    TRANSFER_LIMIT_LEVEL,
    VENUE_LEVEL,
    WORK_LEVEL,
    HoldStatus,
    Number,
    Reason,
    Side,
    row_of,
)
from raftbook.vocabulary.yielding import let_others_run

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.book.account import OrderGroup
    from raftbook.engine.book.level_tree import Node
    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.book.price_level import PriceLevel
    from raftbook.engine.book.refused_orders import RefusedOrder
    from raftbook.engine.book.registry import OrderRegistry
    from raftbook.engine.book.trail import Trail
    from raftbook.engine.state.state import State


def check_state(state: State, *, trust_closed: bool = False) -> None:
    """Check every invariant of the whole state. O(state).

    With `trust_closed`, closed orders are only counted, unless they belong to a list. They never change, and decoding
    them would be most of the work. Archived instruments are trusted too.
    """
    registry = state.registry
    require(state.writer.event_count == 0, "no event is left over between two commands")
    books = state.catalog.unarchived()
    for sequence in state.watermarks.values():
        require(sequence > 0, "an origin is known from its first executed submission on")
    net_quantity, expiring = _check_orders(state, trust_closed)
    _check_registry(registry)
    if not trust_closed:
        _check_closed_orders(registry)
    _check_refused_orders(state)
    resting_count, level5 = 0, level5_of(state)
    behind = {} if level5 is None else level5.behind
    for book in books:
        resting_count += _check_book(book, registry, book.phase in (TRADING, AUCTION) and book.place not in behind)
    _check_bought_equals_sold(net_quantity)
    # `_check_registry` has verified that each account lists all of its live orders.
    live_count = sum(len(account.open_orders) for account in registry.accounts.values())
    require(resting_count == live_count, "every live order waits in its book, and no other does")
    _check_groups(state)
    _check_limits(state)
    auctions = {book.symbol: book for book in books if book.phase == AUCTION}
    require(state.writer.auctions == auctions, "the auctions are the books in auction")
    _check_expiries(state, expiring)
    _check_schedules(state)
    _check_api_keys(state)
    _check_nodes(state)
    _check_senders(state)
    _check_accounts(state)
    _check_transfers(state)
    check_money(state)
    check_adjustments(state)
    check_results(state, trust_closed)
    _check_catalog(state, books)
    for book in books:  # Check this last, since computing an auction's indication needs valid prices.
        told = indication(book, state.feature_level) if book.phase == AUCTION else NO_INDICATION
        require(book.indication == told, f"{book.symbol}: what was told of the auction is true, and there is one")


def _check_orders(state: State, trust_closed: bool) -> tuple[dict[str, int], list[Order]]:
    """Checks every known order.

    Returns bought minus sold by symbol, over all orders ever, and the live orders that have an expiry time.
    """
    registry, catalog = state.registry, state.catalog
    net: dict[str, int] = {book.symbol: book.listing.closed_net_quantity for book in catalog.unarchived()}
    expiring: list[Order] = []
    members: list[Order] = []
    end_of_day = DAY_NS if state.feature_level < VENUE_LEVEL else SECOND_NS
    previous_id = 0
    for order_id, known in registry.orders.items():
        let_others_run()
        if not previous_id < order_id <= registry.last_order_id:
            raise broken("order ids rise and none repeats")
        previous_id = order_id
        if trust_closed and isinstance(known, bytes) and not may_be_of_list(known, 0):
            continue
        order = known if isinstance(known, Order) else state.closed_order(known)
        if order.is_live != (order is known):
            raise broken_by(order, "a closed order is kept as bytes, and no other")
        book = catalog.find(order.symbol)
        if book is None or book.listing is not order.listing:
            raise broken("every order belongs to a known instrument")
        _check_order(order)
        _check_steps(order)
        if order.time_in_force == DAY and order.expire_time % end_of_day != 0 and order.expire_time != MAX_INTEGER:
            raise broken_by(order, "a day ends at midnight, or as a schedule says")
        if order.tail is not None:
            _check_tail(order, order.tail, state.feature_level)
            if "list_id" in order.tail.fields:
                if members and number_in(members[0].tail, "list_id") != number_in(order.tail, "list_id"):
                    _check_list(members, state)
                    members = []
                members.append(order)
        if order.filled_quantity and order is known:
            filled: int = order.filled_quantity if order.side == BUY else -order.filled_quantity
            net[order.symbol] = net.get(order.symbol, 0) + filled
        if order.expire_time != NONE and order.is_live:
            expiring.append(order)
        if order_id != order.order_id:
            raise broken("an order is found under its own id")
    if members:
        _check_list(members, state)
    return net, expiring


def _check_order(order: Order) -> None:
    quantity, filled, leaves = order.quantity, order.filled_quantity, order.leaves_quantity
    if quantity <= 0:
        raise broken_by(order, "the quantity is positive")
    if filled < 0 or leaves < 0:
        raise broken_by(order, "no quantity is negative")
    # Not `filled + leaves > quantity`: in compiled code, the sum of two numbers from a snapshot could overflow.
    if leaves > quantity - filled:
        raise broken_by(order, "quantity = filled + leaves + canceled")
    canceled = quantity - filled - leaves
    if (filled == 0) != (order.notional == 0) and (filled == 0 or not order.listing.is_contract):
        raise broken_by(order, "a notional comes from trades alone")
    if order.notional < 0:
        raise broken_by(order, "the notional fits 64 bits")
    _check_terms(order)
    if order.is_live:
        _check_live(order, canceled)
    else:
        _check_closed(order, canceled)


def _check_live(order: Order, canceled: int) -> None:
    if canceled != 0 or order.leaves_quantity == 0:
        raise broken_by(order, "a live order has leaves, nothing canceled")
    if (order.level is None) != (order.status == INACTIVE):
        raise broken_by(order, "a live order waits somewhere, unless it is inactive")
    if order.price != NONE and not order.notional_fits():
        raise broken_by(order, "the notional fits 64 bits, also when all is traded at the order's price")
    if order.status == UNTRIGGERED and (not row_of(order.order_type).is_stop or order.filled_quantity != 0):
        raise broken_by(order, "only a stop that has not traded is untriggered")
    if order.status == INACTIVE and (order.filled_quantity != 0 or order.hidden_quantity != 0 or order.is_trailing):
        raise broken_by(order, "an inactive order has not traded, hides nothing, and does not trail")
    if order.side == BUY and order.price == NONE and order.listing.is_spot:
        raise broken_by(order, "a live order that buys with money has a price")


def _check_closed(order: Order, canceled: int) -> None:
    if order.status == FILLED:
        if order.filled_quantity != order.quantity:
            raise broken_by(order, "a filled order is filled")
    else:
        if order.status not in (CANCELED, EXPIRED):
            raise broken_by(order, "a known order is live, filled, canceled or expired")
        if order.leaves_quantity != 0 or (canceled == 0 and not _is_for_an_amount(order)):
            raise broken_by(order, "a canceled order has no leaves")
        if order.status == EXPIRED and order.expire_time == NONE and number_in(order.tail, "list_id") == NONE:
            raise broken_by(order, "only an order that expires is expired")
    if order.hidden_quantity != 0:
        raise broken_by(order, "a closed order hides nothing")


def _is_for_an_amount(order: Order) -> bool:
    return order.entered_terms().spend != NONE or (order.tail is not None and "proceeds" in order.tail.fields)


def _check_steps(order: Order) -> None:
    tick_size, lot_size = order.listing.tick_size, order.listing.lot_size
    if (order.price != NONE and order.price % tick_size != 0) or (
        order.stop_price != NONE and order.stop_price % tick_size != 0
    ):
        raise broken_by(order, "prices are on the tick")
    if (
        order.quantity % lot_size != 0
        or order.filled_quantity % lot_size != 0
        or order.leaves_quantity % lot_size != 0
        or (order.display_quantity != NONE and order.display_quantity % lot_size != 0)
    ):
        raise broken_by(order, "quantities are multiples of the lot")


def _check_terms(order: Order) -> None:
    row, time_in_force = row_of(order.order_type), order.time_in_force
    price, stop_price, peak = order.price, order.stop_price, order.display_quantity
    has_price, has_stop = row.has_price, row.is_stop
    may_rest = has_price and time_in_force not in (IOC, FOK)
    # A buy stop in a spot market gets a limit price from the engine. It may lack that price only if it ended before the
    # instrument had assets.
    is_given_a_price = order.order_type == STOP and order.side == BUY and order.listing.is_spot
    if (price != NONE) != (has_price or is_given_a_price) and (order.is_live or not is_given_a_price):
        raise broken_by(order, "a price is a limit order's")
    trails = order.tail is not None and order.tail.trailing_percent != NONE
    if (stop_price != NONE) != has_stop and not trails:
        raise broken_by(order, "a stop price is a stop's")
    if time_in_force == FOK:
        if has_stop:
            raise broken_by(order, "no stop is fok")
        if order.is_live:
            raise broken_by(order, "a fok never waits")
    if (order.expire_time != NONE) != (time_in_force in (DAY, GTD)):
        raise broken_by(order, "a day or gtd order expires, no other does")
    if peak != NONE and not may_rest:
        raise broken_by(order, "only an order that may rest shows a part of it")
    if order.post_only and not (may_rest and "post_only" in row.fields):
        raise broken_by(order, "only a limit order that may rest is post_only")
    has_bad_price = price < NONE or (price == 0 and not order.listing.is_contract)  # 0 is a contract's floor.
    if has_bad_price or (stop_price != NONE and stop_price <= 0) or (peak != NONE and peak <= 0):
        raise broken_by(order, "prices and the tip are positive")
    if not 0 <= order.hidden_quantity <= order.leaves_quantity:
        raise broken_by(order, "what is hidden is part of the leaves")
    if peak == NONE and order.hidden_quantity != 0:
        raise broken_by(order, "only an iceberg hides a part")


def _check_tail(order: Order, tail: Tail, feature_level: int) -> None:
    if not row_of(order.order_type).fields.union(SET_BY_ENGINE).issuperset(tail.fields):
        raise broken_by(order, "its type allows the fields of its tail")
    entered = entered_in(tail)
    if (TAIL_LEVELS[len(entered) - 1] if entered else FIRST_LEVELS[NewList]) > feature_level:
        raise broken_by(order, "the feature level has the fields of its tail")
    if ("trailing_percent" in tail.fields or order.is_trailing) and not 0 < tail.trailing_percent < HUNDRED_PERCENT:
        raise broken_by(order, "a stop trails by less than a hundred percent")
    if not ("list_id" in tail.fields) == ("client_list_id" in tail.fields) == ("list_type" in tail.fields):
        raise broken_by(order, "it has all names of its list, or none")


def _check_list(members: list[Order], state: State) -> None:
    """Checks one list. `members` are its known orders, sorted by order id."""
    let_others_run()
    first = members[0]
    list_id, list_type = number_in(first.tail, "list_id"), number_in(first.tail, "list_type")
    ids = range(list_id, list_id + (3 if list_type == OTOCO else 2))
    known_ids = [order_id for order_id in ids if order_id in state.registry.orders]
    names = [_names_of_list(member) for member in members]
    if known_ids != [member.order_id for member in members] or names != [names[0]] * len(names):
        raise broken_by(first, "a list has consecutive orders of one account in one instrument")
    live = [member for member in members if member.is_live]
    for order in live:
        if order.order_list is None or order.order_list.orders != live:
            raise broken_by(order, "its list has the live orders of this list")
        if order.order_list is not live[0].order_list:
            raise broken_by(order, "the orders of a list share it")
    entry = first if list_type != OCO and first.order_id == list_id else None
    is_waiting = entry is not None and entry.is_live
    # Nothing shows which rules a list had once it has ended.
    is_legacy = state.feature_level < STOPS_LEVEL or any(_is_legacy(order) for order in live)
    # Self-trade prevention can end the exits while the entry stays live.
    if entry is not None and (entry.status == INACTIVE or (is_waiting and len(live) not in (1, len(ids)))):
        raise broken_by(entry, "an entry is not inactive, and all its exits are live, or none")
    others = members if entry is None else members[1:]
    may_start_for_share = not (is_legacy or is_waiting) and first.filled_quantity > 0
    for order in others:
        is_due = list_id in state.books[order.symbol].due_lists
        if order.status == INACTIVE and (list_type == OCO or is_due == is_waiting):
            raise broken_by(order, "an inactive order is an exit whose entry is live, or whose list is due")
        has_started = order.filled_quantity != 0 or order.status in (OPEN, UNTRIGGERED)
        if has_started and entry is not None and entry.status != FILLED and not may_start_for_share:
            raise broken_by(order, "an exit has started only if its entry is filled")
    if len(others) > 1:
        _check_pair(others[0], others[1], is_legacy)


def _is_legacy(order: Order) -> bool:
    return order.order_list is not None and order.order_list.is_legacy


def _names_of_list(order: Order) -> list[object]:
    fields = {} if order.tail is None else order.tail.fields
    return [
        fields.get("list_id"),
        fields.get("client_list_id"),
        fields.get("list_type"),
        order.account.name,
        order.symbol,
    ]


def _check_pair(order: Order, other: Order, is_legacy: bool) -> None:
    for one, partner in ((order, other), (other, order)):
        if is_legacy and one.filled_quantity != 0 and (partner.filled_quantity != 0 or partner.is_live):
            raise broken_by(one, "if one order of a pair has traded, the other has ended without a trade")
        if one.filled_quantity != 0 and partner.is_live and (row_of(one.order_type).is_stop or one.status == FILLED):
            raise broken_by(one, "if a pair's stop has traded, or its limit order is filled, the other has ended")
    if order.is_live and other.is_live:
        if (other.side, other.leaves_quantity) != (order.side, order.leaves_quantity):
            raise broken_by(order, "the orders of a pair have the same side and quantity")
        if not any(row_of(one.order_type).is_stop and one.status != OPEN for one in (order, other)):
            raise broken_by(order, "one order of a pair is a stop that waits")


def _check_expiries(state: State, expiring: list[Order]) -> None:
    """Checks the expiry index against `expiring`, the live orders that have an expiry time."""
    expiries, level5 = state.registry.expiries, state.registry.level5
    require(len(expiries) == len(expiring), "the expiries are those of the live orders that expire")
    for order in expiring:
        require(order in expiries, f"order {order.order_id}: listed by its expiry")
        is_in_time = order.expire_time > state.writer.time or (level5 is not None and level5.is_ending(order))
        require(is_in_time, f"order {order.order_id}: ended when its time had come")


def _check_registry(registry: OrderRegistry) -> None:
    orders = registry.orders
    listed = 0
    for name, account in registry.accounts.items():
        let_others_run()
        require(name == account.name, "an account is found under its own name")
        require(
            registry.closed.by_account.get(name) is (account.closed_orders or None),
            f"account {name}: it knows its closed orders",
        )
        previous_id = 0
        for client_order_id, order in account.open_orders.items():
            let_others_run()
            if previous_id >= order.order_id:
                raise broken(f"account {name}: open orders are in order-id order")
            previous_id = order.order_id
            if (
                order.account is not account
                or order.client_order_id != client_order_id
                or orders.get(previous_id) is not order
            ):
                raise broken_by(order, "found under its id, its account and its client order id")
            earlier = account.closed_orders.get(client_order_id)
            if earlier is not None and _generation(earlier) >= number_in(order.tail, "generation"):
                raise broken(f"account {name}: a client order id is unique among open and remembered orders")
        listed += len(account.open_orders)
    require(
        listed + sum(map(len, registry.closed.by_account.values())) == len(orders),
        "every order is listed by its account",
    )
    require(
        listed + sum(map(len, registry.closed.queues.values())) == len(orders),
        "every closed order waits to be forgotten, and nothing else",
    )


def _check_groups(state: State) -> None:
    registry = state.registry
    book_count = 0
    for name, account in registry.accounts.items():
        lasts: dict[OrderGroup, Order] = {}
        counts: dict[OrderGroup, int] = {}
        trailing: dict[str, int] = {}
        for order in account.open_orders.values():
            let_others_run()
            group = order.group
            if group is None or group.side != order.side or group.in_book is not account.in_books.get(order.symbol):
                raise broken_by(order, "its group is of its account, instrument and side")
            last = lasts.get(group)
            if order.earlier is not last or (group.first if last is None else last.later) is not order:
                raise broken_by(order, "its group is linked both ways, by order id")
            lasts[group], counts[group] = order, counts.get(group, 0) + 1
            if order.tail is not None and order.tail.trailing_percent != NONE:
                trailing[order.symbol] = trailing.get(order.symbol, 0) + 1
        in_books: dict[str, int] = {}
        for group, count in counts.items():
            is_listed = (group in group.in_book.groups) == (group.reason is None)
            if group.count != count or group.last is not lasts[group] or not is_listed:
                raise broken(f"account {name}: a group counts its orders, and is listed unless they are ending")
            in_books[group.in_book.symbol] = in_books.get(group.in_book.symbol, 0) + count
        for symbol, in_book in account.in_books.items():
            book_count += 1
            if (in_book.count, in_book.trailing_count) != (in_books.get(symbol, 0), trailing.get(symbol, 0)):
                raise broken(f"account {name}: its live orders are counted in each instrument")
            if registry.in_books[symbol].get(name) is not in_book or not (in_book.count or in_book is account.emptied):
                raise broken(f"account {name}: an instrument knows its orders there, and forgets it without any")
            most = state.instruments[symbol].max_open_orders
            # From VENUE_LEVEL on, the limit can be lowered below the current count.
            if most is not None and in_book.count > most and state.feature_level < VENUE_LEVEL:
                raise broken(f"account {name}: no more live orders than allowed")
    require(book_count == sum(map(len, registry.in_books.values())), "an instrument knows no other accounts")


def _check_limits(state: State) -> None:
    limits = state.registry.limits
    for name, account in state.registry.accounts.items():
        peaks: int = 0
        for order in account.open_orders.values():
            let_others_run()
            peaks += later_peaks(order.quantity, order.display_quantity)
        if (account.order_count, account.later_peaks) != (len(account.open_orders), peaks):
            raise broken(f"account {name}: its live orders and their tips are counted")
    for name in limits.in_use(state.writer.time):
        require(limits.allowance(name) > 0, f"account {name}: it uses an allowance only if it has one")


def _check_closed_orders(registry: OrderRegistry) -> None:
    closed = registry.closed
    ended = [order for order in registry.orders.values() if isinstance(order, bytes)]
    for name, queue in closed.queues.items():
        require(closed.is_shared or len(queue) <= closed.most, f"account {name}: bounded memory")
    queued = [order for queue in closed.queues.values() for order in queue]
    require(
        len(queued) == len(ended) and dict.fromkeys(queued) == dict.fromkeys(ended),
        "every closed order waits to be forgotten, and nothing else",
    )
    for name, of_account in closed.by_account.items():
        require(len(of_account) > 0, f"account {name}: listed where it has closed orders")
        for client_order_id, order in of_account.items():
            order_id, own_name, account = order_names(order)
            latest = of_account.get(own_name)
            is_former = latest is not None and latest is not order and _generation(latest) > _generation(order)
            if account != name or client_order_id != (former_name(own_name, order_id) if is_former else own_name):
                raise broken(f"order {order_id}: found under its account and its client order id")


def _generation(closed: bytes) -> int:
    generation: int | None = getattr(decode_order(closed), "generation", None)
    return NONE if generation is None else generation


def _check_refused_orders(state: State) -> None:
    refused_orders, registry = state.refused_orders, state.registry
    for (name, client_order_id), under_id in refused_orders.by_id.items():
        known = registry.find(name, client_order_id.decode()) or registry.closed.find(name, client_order_id)
        if known is not None:
            generation = number_in(known.tail, "generation") if isinstance(known, Order) else _generation(known)
            require(
                all(generation_of(content) > generation for content in under_id),
                f"account {name}: a client order id is an order's or has refusals, not both",
            )
    remembered = 0
    for name, account in refused_orders.accounts.items():
        count = len(account)
        require(0 < count <= registry.closed.kept, f"account {name}: a bounded memory of refusals, none empty")
        _check_refusals(state, name, account)
        remembered += count
    require(len(refused_orders.by_expiry) == remembered, "every refusal is listed by its expiry")
    require(len(refused_orders.by_generation) == remembered, "every refusal is listed by its generation")
    found = sum(len(under_id) for under_id in refused_orders.by_id.values())
    require(found == remembered, "every refusal is found under its client order id")


def _check_refusals(state: State, account_name: str, account: dict[int, RefusedOrder]) -> None:
    refused_orders = state.refused_orders
    previous_number = 0
    for number, refused in account.items():
        content = refused.content
        client_order_id = id_of(content)[1].decode()
        name = f"refused order {account_name} {client_order_id}"
        require(
            number == refused.number and previous_number < number <= refused_orders.last_number,
            f"{name}: the account's refusals are listed oldest first",
        )
        previous_number = number
        under_id = refused_orders.under_id(account_name, client_order_id.encode()) or {}
        require(
            content.account == account_name and under_id.get(content) is refused,
            f"{name}: found under its account, its client order id and its content",
        )
        require(content == content_of(content), f"{name}: the content is what copies have in common")
        may_stay = refused.not_after >= state.writer.time or state.feature_level >= WORK_LEVEL
        require(may_stay, f"{name}: forgotten when its time has passed")
        require(refused_orders.by_expiry.get((refused.not_after, number)) is refused, f"{name}: listed by its expiry")
        has_generation = any(order.generation is not None for order in orders_of(content))
        require(
            refused.reason is not Reason.SUBMISSION_EXPIRED
            and (has_generation or refused.reason is not Reason.DUPLICATE_CLIENT_ORDER_ID),
            f"{name}: only what a copy could overturn is remembered",
        )


def _check_book(book: OrderBook, registry: OrderRegistry, has_looked: bool) -> int:
    """Checks a book and returns its number of live orders.

    `has_looked` says that the book's stops have been checked against the last trade price.
    """
    require(book.sequence > 0, f"{book.symbol}: the first event is the instrument's own")
    is_floor = book.last_trade == 0 and book.listing.is_contract
    require(book.last_trade == NONE or book.last_trade > 0 or is_floor, f"{book.symbol}: the last price is positive")
    _check_standing(book)
    settlement = book.listing.settlement
    if settlement is not None:
        instrument = book.instrument
        lot = Number(instrument.lot_size, instrument.quantity_decimals)
        step = Number(instrument.tick_size * lot.mantissa, instrument.price_decimals + lot.decimals)
        require(
            (book.listing.is_contract or lot.to_units(settlement.base_decimals) is not None)
            and step.to_units(settlement.quote_decimals) is not None,
            f"{book.symbol}: a lot, and a tick times a lot, are whole units of their assets",
        )
    require(
        book.instrument.fee_asset is None or (book.instrument.fee_asset == RECEIVED and book.listing.is_spot),
        f"{book.symbol}: only an instrument with assets has a fee asset, and not the default",
    )
    count = 0
    gathered_ioc: dict[int, Order] = {}
    for side in (book.bids, book.asks):
        count += _check_ladder(book, side, f"{book.symbol} {Side(side.side).label}", registry)
        count += _check_level(book, side.unpriced, f"{book.symbol} {Side(side.side).label} unpriced", registry)
        for level in side.best_levels():
            gathered_ioc |= _check_resting(level, side.side, level.price)
        _check_resting(side.unpriced, side.side, NONE)
    for stops, direction in ((book.stops_above, "above"), (book.stops_below, "below")):
        count += _check_ladder(book, stops, f"{book.symbol} stop {direction}", registry)
        _check_stops(book, stops)
    for trail in (book.buy_trail, book.sell_trail):
        count += _check_level(book, trail.queue, f"{book.symbol} trailing", registry)
        _check_trail(book, trail, has_looked and book.new_stops is None)
    require([*book.inactive] == sorted(book.inactive), f"{book.symbol}: inactive orders are in order-id order")
    for order_id, order in book.inactive.items():
        is_known = registry.orders.get(order_id) is order and order.listing is book.listing
        require(is_known and order.status == INACTIVE, f"order {order_id}: it is registered, and inactive")
    _check_status(book, gathered_ioc, has_looked)
    return count + len(book.inactive)


def _check_standing(book: OrderBook) -> None:
    prices = book.standing.prices(book.phase)
    if prices:
        trade_ids = list(prices)
        is_sorted = trade_ids == sorted(trade_ids) and trade_ids[0] > 0
        require(is_sorted and prices[trade_ids[-1]] == book.last_price, f"{book.symbol}: the last trade stands")
        is_valid = can_trade_at(book, min(prices.values())) and can_trade_at(book, max(prices.values()))
        require(is_valid, f"{book.symbol}: standing trades have valid prices")
    if book.new_stops is not None:
        require(book.has_broken_trades and not book.new_stops, f"{book.symbol}: only a correction pauses stops")


def _check_resting(level: PriceLevel, side: i64, price: i64) -> dict[int, Order]:
    """Checks the orders of a price level.

    Returns those that cannot outlast the auction's uncross, keyed by order id.
    """
    let_others_run()
    ioc: dict[int, Order] = {}
    order = level.head
    while order is not None:
        if order.status != OPEN or order.side != side:
            raise broken_by(order, "an order in the book is open")
        if order.price != price:
            raise broken_by(order, "a resting order waits at its own price")
        if waits_for_uncross(order):
            ioc[order.order_id] = order
        order = order.next
    return ioc


def _check_stops(book: OrderBook, stops: Ladder) -> None:
    for level in stops.best_levels():
        arrivals = [order.arrival for order in level]
        require(arrivals == sorted(arrivals), f"{book.symbol}: stops wait in the order of their arrival")
        require(arrivals[-1] <= book.last_arrival, f"{book.symbol}: stops are counted as they arrive")
        for stop in level:
            require(
                stop.status == UNTRIGGERED
                and not stop.is_trailing
                and book.stops_of(stop) is stops
                and max(0, stop.stop_price) == level.price,
                f"order {stop.order_id}: an untriggered stop waits at its stop price",
            )
            require(stop.hidden_quantity == 0, f"order {stop.order_id}: an untriggered stop hides nothing")


def _check_trail(book: OrderBook, trail: Trail, has_looked: bool) -> None:
    last_price: int = book.last_trade
    for stop in trail.queue:
        let_others_run()
        if (
            stop.status != UNTRIGGERED
            or not stop.is_trailing
            or book.trail_of(stop) is not trail
            or not book.has_traded
        ):
            raise broken_by(stop, "a stop that trails is untriggered, and has seen a trade")
        best, limit = trail.best_price(stop), trail.trigger_price(stop)
        if has_looked and not (best <= last_price < limit if stop.side == BUY else limit < last_price <= best):
            raise broken_by(stop, "the last trade is between its best price and its trigger price")


def _check_status(book: OrderBook, gathered_ioc: dict[int, Order], has_looked: bool) -> None:
    """Checks the book against its trading status.

    `gathered_ioc` has the orders with a price that cannot outlast the auction's uncross, such as `ioc` orders.
    """
    bid, ask, last_price = book.bids.best, book.asks.best, book.last_trade
    require(gathered_ioc == book.until_uncross, f"{book.symbol}: ioc orders wait for an uncross only")
    if book.phase == TRADING:
        unpriced_count = book.bids.unpriced.order_count + book.asks.unpriced.order_count
        require(
            unpriced_count == 0 and not gathered_ioc, f"{book.symbol}: while trading, market orders and ioc are gone"
        )
        require(
            bid is None or ask is None or bid.price < ask.price, f"{book.symbol}: the best bid is below the best ask"
        )
    if last_price != NONE and has_looked and book.new_stops is None:
        for stops in (book.stops_above, book.stops_below):
            require(
                stops.best is None or stops.best.rank > last_price * stops.sign,
                f"{book.symbol}: no stop waits whose condition holds",
            )
    for list_id, order_list in book.due_lists.items():
        is_inactive = all(order.status == INACTIVE for order in order_list.orders)
        require(is_inactive and not has_looked, f"list {list_id}: it starts as soon as it can")


def _check_ladder(book: OrderBook, ladder: Ladder, name: str, registry: OrderRegistry) -> int:
    """Checks a ladder and returns its number of orders."""
    count = 0
    better: PriceLevel | None = None
    for level in ladder.best_levels():
        require(better is None or better.rank < level.rank, f"{name}: levels are sorted by rank")
        require(level.better is better, f"{name} {level.price}: the levels are linked both ways")
        better = level
        require(level.rank == level.price * ladder.sign, f"{name} {level.price}: the rank is the signed price")
        require(ladder.levels.get(level.rank) is level, f"{name} {level.price}: a level is found under its price")
        require(level.head is not None, f"{name} {level.price}: no empty level remains")
        require(
            type(ladder) is Ladder or level.total <= MAX_INTEGER,
            f"{name} {level.price}: what rests at one price fits 64 bits",
        )
        count += _check_level(book, level, f"{name} {level.price}", registry)
    in_tree: list[Node] = []
    _check_branch(ladder.tree.root, name, in_tree)
    is_whole = in_tree == list(ladder.best_levels()) and len(in_tree) == len(ladder.levels)
    require(is_whole, f"{name}: the tree has all levels, from the best one on")
    return count


def _check_branch(branch: Branch, name: str, levels: list[Node]) -> None:
    """Checks a branch of the tree, and appends its price levels to `levels`."""
    let_others_run()
    total: int = 0
    for place, child in enumerate(branch.children):
        first = len(levels)
        if isinstance(child, Branch):
            _check_branch(child, name, levels)
        else:
            levels.append(child)
        is_placed = len(levels) > first and (place == 0 or levels[first - 1].rank < child.rank <= levels[first].rank)
        if child.parent is not branch or not is_placed:
            raise broken(f"{name}: the tree finds each level by its rank")
        total += child.total
    require(total == branch.total, f"{name}: a branch of the tree has the total of its levels")


def _check_level(book: OrderBook, level: PriceLevel, name: str, registry: OrderRegistry) -> int:
    """Checks a price level and returns its number of orders."""
    orders = registry.orders
    visible: int = 0
    hidden: int = 0
    count = 0
    previous: Order | None = None
    # A plain loop is faster than the level's generator, which could be resumed a million times.
    order = level.head
    while order is not None:
        let_others_run()
        if orders.get(order.order_id) is not order:
            raise broken(f"{name}: a waiting order is registered")
        if order.listing is not book.listing:
            raise broken(f"{name}: a waiting order is of this instrument")
        if order.previous is not previous or order.level is not level:
            raise broken(f"{name}: the queue is linked both ways")
        # Declared as int: in compiled code, adding i64 values would limit the sums to 64 bits.
        shown: int = order.leaves_quantity - order.hidden_quantity
        not_shown: int = order.hidden_quantity
        if shown <= 0:
            raise broken(f"{name}: a waiting order shows something")
        if order.display_quantity != NONE and shown > order.display_quantity and order.status != UNTRIGGERED:
            raise broken(f"{name}: an iceberg shows no more than its tip")
        visible += shown
        hidden += not_shown
        count += 1
        previous = order
        order = order.next
    require(level.tail is previous, f"{name}: the queue's tail is its last order")
    sums = (level.quantity, level.total - level.quantity, level.order_count)
    require(sums == (visible, hidden, count), f"{name}: the sums are those over its orders")
    return count


def _check_bought_equals_sold(net: dict[str, int]) -> None:
    """Checks that bought equals sold over all orders ever, since every trade has a buyer and a seller.

    `net` is bought minus sold, by symbol.
    """
    for symbol, quantity in net.items():
        require(quantity & MAX_INTEGER == 0, f"{symbol}: bought = sold")


def _check_catalog(state: State, books: list[OrderBook]) -> None:
    live = [book for book in books if not book.is_over]
    require(list(state.live_books.values()) == live, "a book is live until it has ended and has no orders or holders")
    contracts = [book for book in live if book.listing.is_contract]
    require(list(state.catalog.contracts.values()) == contracts, "the live contracts are indexed")
    require(all(book.kept_until == 0 for book in live), "no live book waits to be archived")
    ended = [(book.kept_until, book.place, book.symbol) for book in books if book.is_over]
    require(sorted(state.catalog.waiting) == sorted(ended), "each ended book waits to be archived")


def _check_schedules(state: State) -> None:
    time: int = state.writer.time
    for book in state.catalog.unarchived():
        symbol, step, since = book.symbol, next_step(book, time), book.volatile_since
        require(state.timetable.steps.get(symbol) == step, f"{symbol}: the timetable has its next step")
        require(step is None or step.time > time, f"{symbol}: each step was taken when its time had come")
        is_open = book.phase != ENDED or not state.registry.groups_of(None, symbol)
        require(is_open, f"{symbol}: an instrument that has ended has no orders")
        is_volatile = book.phase == AUCTION and since <= state.writer.time
        require(since == NONE or is_volatile, f"{symbol}: a volatility auction is an auction that has begun")
        require(book.halt is None or book.phase == HALTED, f"{symbol}: only a halted instrument remembers a halt")
        is_plain = book.calendar is None and since == NONE and book.phase != ENDED and not book.listing.is_contract
        require(
            is_plain or state.feature_level >= VENUE_LEVEL, f"{symbol}: schedules and contracts need feature level 4"
        )


def _check_api_keys(state: State) -> None:
    keys = state.api_keys
    require(len(keys.records) <= keys.most_keys, "a bounded number of keys")
    by_public_key = {record.public_key: record.key_id for record in keys.records.values()}
    require(keys.key_ids == by_public_key, "every public key belongs to one key")
    for key_id, record in keys.records.items():
        name = f"key {key_id}"
        require(record.key_id == key_id, f"{name}: is found under its id")
        require(fault_of_accounts(record.role, record.accounts) is None, f"{name}: its accounts go with its role")
        alone = record.accounts == (ALL_ACCOUNTS,) or ALL_ACCOUNTS not in record.accounts
        require(alone, f"{name}: it is for all accounts, or for those that it names")
        rising = all(former < latter for former, latter in pairwise(record.accounts))
        require(rising, f"{name}: its accounts are in rising order")
        revoked_at = state.writer.time if record.revoked_at is None else record.revoked_at
        require(record.created_at <= revoked_at <= state.writer.time, f"{name}: was created, then revoked, in log time")


def _check_senders(state: State) -> None:
    minute = minute_of(state.writer.time)
    for row in state.senders.rows.values():
        require(row.last > 0 and row.until >= minute, "a sender is known from its first number to its highest until")


def _check_nodes(state: State) -> None:
    nodes = state.nodes
    require(state.feature_level > 1 or not nodes, "there are nodes from feature level 2 on")
    require(len(nodes) <= MOST_NODES, "a bounded number of nodes")
    require(sum(node.is_voter for node in nodes.values()) <= MOST_VOTERS, "a bounded number of voters")
    addresses = addresses_of(nodes.values())
    require(len(dict.fromkeys(addresses)) == len(addresses), "every address belongs to one node")
    keys = signing_keys_of(nodes.values())
    require(len(dict.fromkeys(keys)) == len(keys), "every signing key belongs to one node")
    require(state.feature_level >= SIGNING_LEVEL or not keys, "signing keys need their feature level")
    for node_id, node in nodes.items():
        name = f"node {node_id}"
        require(node.node_id == node_id, f"{name}: is found under its id")
        require(node.removed_at is None or not node.is_voter, f"{name}: has no vote when it is removed")
        removed_at = state.writer.log_index if node.removed_at is None else node.removed_at
        require(node.added_at <= removed_at <= state.writer.log_index, f"{name}: was added, then removed, by the log")
    old = state.old_invitations
    require(
        state.feature_level >= SPENT_INVITATIONS_LEVEL or not old, "there are old invitations from feature level 4 on"
    )
    require(len(old) <= state.registry.closed.kept, "a bounded number of old invitations")
    require(not any(node.invitation in old for node in nodes.values()), "no known node has an old invitation")
    times = [*old.values(), state.writer.time]
    require(times == sorted(times), "old invitations are in the order of log time")


def _check_transfers(state: State) -> None:
    """Checks the remembered transfers, but not their count: it can exceed a limit that a later feature level set."""
    transfers, queue = state.references.by_account, state.references.queue
    require(
        (queue is not None) is (state.feature_level >= TRANSFER_LIMIT_LEVEL),
        "transfers share a queue from feature level 4 on",
    )
    if queue is None:
        return
    is_ledger = state.feature_level >= LEDGER_LEVEL
    for refused in state.references.refusals.rows.values():
        let_others_run()
        is_alone = state.references.known(refused.account, refused.reference) is refused
        require(refused.reason is not None and is_alone, "a refused reference is not in use")
    for hold in state.open_holds.records():
        let_others_run()
        is_due = hold.due_time is not None and hold.due_time <= state.writer.time
        require(hold.status is HoldStatus.OPEN and not is_due, "a hold ends when its time has come")
        captured = 0 if hold.captured_amount is None else hold.captured_amount.mantissa
        require(0 < hold.held_units == hold.amount.mantissa - captured, "an open hold holds all that was not captured")
        require(hold.reference not in transfers.get(hold.account, ()), "an open hold has its reference alone")
    require(all(transfers.values()), "an account is listed only while it has references")
    require(sum(map(len, transfers.values())) == len(queue), "every known transfer is in the queue once")
    time = 0
    for answered in queue:
        let_others_run()
        of_account = transfers.get(answered.account)
        is_found = of_account is not None and of_account.get(answered.reference) is answered
        require(is_found, "a transfer is found under its account and reference")
        require(time <= answered.time <= state.writer.time, "transfers are in the order of log time")
        require(not is_ledger or answered.reason is None, "refusals have their own table from level 9 on")
        time = answered.time


def _check_accounts(state: State) -> None:
    records = state.accounts
    require(state.feature_level > 2 or not (records or state.funds.assets), "there is money from feature level 3 on")
    cancel_times = [(record.cancel_at, name) for name, record in records.items() if record.cancel_at is not None]
    require(state.cancel_times == sorted(cancel_times), "each `cancel_after` is listed by its time")
    for name, record in records.items():
        require(name == record.account, f"account {name}: its record is found under its name")
        require(record != AccountRecord(name), f"account {name}: it has a record only if there is something to say")
        late = record.cancel_at is not None and record.cancel_at <= state.writer.time
        require(not late, f"account {name}: its orders were canceled when the time had come")
