# Compiled with mypyc.
"""Settlement: checks an order's funds, sizes market orders for an amount of money, and moves assets after a trade.

It applies only to instruments with assets. An order holds (reserves) funds while it waits in the book or among the
stops (price_level.py). An order that is being matched holds nothing, since nothing else can use its funds meanwhile.

Every amount is in units of its asset. `add_instrument` ensures that a lot, and a tick times a lot, are whole numbers of
those units.
"""

from typing import TYPE_CHECKING, Final

from raftbook.engine.instrument.amounts import Refusal, decimal_text, fee_on
from raftbook.engine.instrument.contract import NO_EXPOSURE
from raftbook.engine.instrument.listing import Fees, Settlement
from raftbook.engine.trading.limits import set_reach
from raftbook.vocabulary.codes import NO_PREVENTION, NONE, SELL
from raftbook.vocabulary.types import MAX_INTEGER, MOST_FEE, Reason

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.book.account import Account
    from raftbook.engine.book.order import Order
    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.instrument.contract import Contract, Exposure
    from raftbook.engine.instrument.listing import Listing
    from raftbook.engine.state.request import EngineRequest

ANY_QUANTITY: Final = 2**64
"""Stands for an unlimited quantity: it is more than any order may have."""
_ONLY_CLOSING: Final = Refusal(
    Reason.INSUFFICIENT_FUNDS, "the account has a debt, so its orders can only close its position; lower the quantity"
)
_KEEPS_PRICE: Final = Refusal(
    Reason.INSUFFICIENT_FUNDS, "the account has a debt, so the order keeps its price; cancel it, or lower its quantity"
)


def settle(settlement: Settlement, maker: Order, taker: Order, price: i64, quantity: i64) -> None:
    """Settle a trade: move the assets or positions, charge the fees, and update the held funds. O(1)."""
    maker_fees, taker_fees = maker.fees, taker.fees
    assert maker_fees is not None
    assert taker_fees is not None
    traded = settlement.base_amount(quantity)
    contract = settlement.contract
    if contract is None:  # noqa: SIM108 (compiled, an i64 in a conditional expression becomes an object)
        cost = settlement.quote_amount(price * quantity)
    else:
        cost = contract.smaller_stake(price, quantity)
    taker_fee = fee_on(cost, taker_fees.taker)
    maker_fee = fee_on(cost, maker_fees.maker)
    if maker_fees.maker < 0:
        maker_fee = -min(fee_on(cost, -maker_fees.maker), taker_fee)
    if settlement.pays_in_base(taker.side):
        taker_fee = fee_on(traded, taker_fees.taker)
    elif settlement.pays_in_base(maker.side):
        maker_fee = fee_on(traded, maker_fees.maker)
    settlement.maker_fee, settlement.taker_fee = maker_fee, taker_fee
    if contract is None:
        _move(settlement, taker, traded, cost, taker_fee)
        _move(settlement, maker, traded, cost, maker_fee)
    elif maker.side == SELL:
        settlement.taker_closed = _stake(settlement, contract, taker, quantity, price, taker_fee)
        settlement.maker_closed = _stake(settlement, contract, maker, -quantity, price, maker_fee)
    else:
        settlement.maker_closed = _stake(settlement, contract, maker, quantity, price, maker_fee)
        settlement.taker_closed = _stake(settlement, contract, taker, -quantity, price, taker_fee)
    maker.hold()
    if taker.level is not None:
        taker.hold()


def _move(settlement: Settlement, order: Order, traded: i64, cost: i64, fee: i64) -> None:
    """Book one side of a spot trade: update the account's two balances, and pay its fee to the fee account."""
    base, quote = order.account.balance(settlement.base_asset), order.account.balance(settlement.quote_asset)
    if order.side == SELL:
        base.amount -= traded
        quote.amount += cost
    else:
        base.amount += traded
        quote.amount -= cost
    if order.side == SELL or settlement.base_fee_balance is None:
        quote.amount -= fee
        settlement.fee_balance.amount += fee
    else:
        base.amount -= fee
        settlement.base_fee_balance.amount += fee


def _stake(settlement: Settlement, contract: Contract, order: Order, bought: i64, price: i64, fee: i64) -> i64:
    """Book one side of a contract trade, and return how much of its position it closed. Call it for the buyer first."""
    account = order.account
    position = contract.position(account.name, account.balance(settlement.quote_asset))
    closed = contract.trade(position, bought, price, fee)
    settlement.fee_balance.amount += fee
    return closed


def refusal_in_contract(
    settlement: Settlement, account: Account | None, before: Exposure | None, after: Exposure, what: str = "order"
) -> Refusal | None:
    """Check that the account can fund an order or list in a contract. Returns a refusal or None. O(1).

    Its exposure changes from `before`, which is None if it is new, to `after`.
    """
    contract = settlement.contract
    assert contract is not None
    position = None if account is None else contract.positions.get(account.name)
    quantity = 0 if position is None else position.quantity
    live = NO_EXPOSURE if position is None else position.exposure
    total = live.plus(before or NO_EXPOSURE, -1).plus(after, 1)
    if max(total.buy_leaves + quantity, total.sell_leaves - quantity) > MAX_INTEGER:
        return Refusal(Reason.OUT_OF_RANGE, "the position would not fit 64 bits if all orders of this side traded")
    more = contract.needed(quantity, total) - (0 if position is None else position.held)
    free: int = free_funds(settlement, account, SELL)
    if more <= free:
        if free == 0 and _debt(settlement, account, SELL) > 0:
            buys_anew = total.buy_leaves > max(live.buy_leaves, -quantity)
            if buys_anew or total.sell_leaves > max(live.sell_leaves, quantity):
                return _ONLY_CLOSING
        return None
    needed, has = decimal_text(more, settlement.quote_decimals), decimal_text(free, settlement.quote_decimals)
    detail = f"the {what} needs {needed} {settlement.quote_asset}, but only {has} is free"
    return _lacking(settlement, account, SELL, settlement.quote_decimals, detail)


def refusal_of_new_price(settlement: Settlement, order: Order, price: i64) -> Refusal | None:
    """Refuse a change of price if the account has a debt in the asset that the order holds. O(1)."""
    return _KEEPS_PRICE if price != order.price and _debt(settlement, order.account, order.side) > 0 else None


def _debt(settlement: Settlement, account: Account | None, side: i64) -> int:
    """The account's debt in the asset that an order of this side holds."""
    balance = None if account is None else account.balances.get(settlement.asset_of(side))
    return 0 if balance is None else balance.debt


def beyond_position(
    listing: Listing, account: Account | None, before: Exposure | None, after: Exposure
) -> Refusal | None:
    """Return a refusal if raising an order's or list's exposure to `after` could exceed `max_position`. O(1)."""
    most, settlement = listing.instrument.max_position, listing.settlement
    if most is None or settlement is None:
        return None
    name = "" if account is None else account.name
    long: int = 0
    short: int = 0
    if settlement.contract is None:
        assert settlement.exposures is not None, "an instrument that limits positions counts exposures"
        live = settlement.exposures.get(name, NO_EXPOSURE)
        balance = None if account is None else account.balances.get(settlement.base_asset)
        if balance is not None:  # Convert the balance to quantity units. Rounding makes the position look larger.
            long, short = -settlement.quantity_of(-balance.amount), -settlement.quantity_of(balance.amount)
    else:
        position = settlement.contract.positions.get(name)
        live = NO_EXPOSURE if position is None else position.exposure
        if position is not None:
            long, short = position.quantity, -position.quantity
    more = after.plus(before or NO_EXPOSURE, -1)
    for side, reached, grows in (
        ("long", long + live.buy_leaves + more.buy_leaves, more.buy_leaves > 0),
        ("short", short + live.sell_leaves + more.sell_leaves, more.sell_leaves > 0),
    ):
        if grows and reached > most:
            would, limit = [decimal_text(units, listing.quantity_decimals) for units in [reached, most]]
            return Refusal(
                Reason.POSITION_LIMIT,
                f"the account would be {would} {side} if its orders on this side traded, but max_position is {limit}; "
                "lower the quantity, or cancel another order",
            )
    return None


def free_funds(settlement: Settlement, account: Account | None, side: i64) -> i64:
    """The account's free balance of the asset that an order of this side holds; 0 if it is in debt. O(1)."""
    balance = None if account is None else account.balances.get(settlement.asset_of(side))
    if balance is None:
        return 0
    free = balance.free
    if free < 0:
        return 0
    return free


def _lacking(settlement: Settlement, account: Account | None, side: i64, decimals: int, detail: str) -> Refusal:
    """Build an `insufficient_funds` refusal. If the account has a debt, the detail names it."""
    if debt := _debt(settlement, account, side):
        detail += f"; the account must first pay its debt of {decimal_text(debt, decimals)}"
    return Refusal(Reason.INSUFFICIENT_FUNDS, detail)


def refusal_without_funds(
    settlement: Settlement, account: Account | None, side: i64, needed: i64, held: i64, what: str = "order"
) -> Refusal | None:
    """Return a refusal if `needed` exceeds the account's free funds plus what the order has already `held`.

    A `needed` of NONE stands for more than any account can have.
    """
    free = held + free_funds(settlement, account, side)
    if NONE < needed <= free:
        return None
    asset, decimals = settlement.asset_of(side), settlement.base_decimals if side == SELL else settlement.quote_decimals
    amount = decimal_text(free, decimals)
    if needed == NONE:
        detail = f"the {what} can cost more than the {amount} {asset} that is free"
    else:
        verb = "sells" if side == SELL else "can cost"
        detail = f"the {what} {verb} {decimal_text(needed, decimals)} {asset}, but only {amount} is free"
    return _lacking(settlement, account, side, decimals, detail)


def refusal_of_list(
    settlement: Settlement, account: Account | None, side: i64, needed: int, held: i64
) -> Refusal | None:
    """Return a refusal if an order list lacks funds, like `refusal_without_funds`. `needed` may exceed 64 bits."""
    return refusal_without_funds(settlement, account, side, NONE if needed > MAX_INTEGER else needed, held, "list")


def at_market(
    settlement: Settlement, book: OrderBook, request: EngineRequest, wanted: int, fees: Fees, money: int
) -> tuple[int, Reason | None]:
    """Simulate a market order that is limited by `money`. Returns the quantity, up to `wanted`, and why it is not more.

    The reason is `insufficient_funds` if the money runs out first. It is `no_liquidity`, `market_protection` or
    `too_many_matches` if the money left would cover another lot at the last price. Otherwise it is None. A buyer's
    money must cover the fee too; a seller's need not.

    Hidden quantity counts. The account's own orders count only without self-trade prevention. O(orders met).
    """
    side, listing, registry = request.side, book.listing, request.registry
    limit_rank = set_reach(NONE, side, book)
    prevention = request.self_trade_prevention
    if prevention == NONE:
        prevention = listing.self_trade_prevention
    own = None if prevention == NO_PREVENTION else request.known_account
    lot: int = listing.lot_size
    rate: int = 0
    if side != SELL and not settlement.pays_in_base(side):
        rate = fees.taker
    # The most that the trades may cost, so that the money pays the fee too.
    left = (MOST_FEE * (money + 1) - 1) // (MOST_FEE + rate)
    traded: int = 0
    last_price: int = 0
    reason = Reason.NO_LIQUIDITY
    looks_left, level5 = registry.most_looks, registry.level5
    level = book.opposite_of(side).best
    order = None if level is None else level.head
    while level is not None and order is not None and traded < wanted:
        if level.rank > limit_rank or looks_left == 0:
            reason = Reason.MARKET_PROTECTION if level.rank > limit_rank else Reason.TOO_MANY_MATCHES
            break
        looks_left -= 1
        registry.looks += 1
        if order.account is not own and (level5 is None or not level5.is_ending(order)):
            if not book.lowest_trade <= level.price <= book.highest_trade:
                break
            last_price = level.price
            offered: int = order.leaves_quantity
            taken = min(offered, wanted - traded)
            cost = _cost(settlement, last_price, taken)
            if cost > left:
                return traded + left // _cost(settlement, last_price, lot) * lot, Reason.INSUFFICIENT_FUNDS
            traded += taken
            left -= cost
        order = order.next
        if order is None:
            level = level.worse
            order = None if level is None else level.head
    return traded, reason if traded < wanted and left >= _cost(settlement, last_price, lot) else None


def _cost(settlement: Settlement, price: int, quantity: int) -> int:
    """Price times quantity, in units of the quote asset. It may exceed 64 bits."""
    factor: int = settlement.quote_factor
    divisor: int = settlement.quote_divisor
    return price * quantity * factor // divisor
