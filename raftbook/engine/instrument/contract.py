# Compiled with mypyc.
"""A contract: the positions of its accounts, the funds that they hold, and the collateral that pays them at settlement.

Prices count from the floor, and the *width* is cap minus floor. So a buyer's stake is the price, and a seller's is the
width less the price. Amounts are in units of the quote asset. A position keeps the sums over its live orders, so an
order and a trade cost O(1).
"""

from collections import deque
from typing import TYPE_CHECKING, Final, final

from raftbook.engine.instrument.amounts import capped
from raftbook.vocabulary.codes import BUY, NONE
from raftbook.vocabulary.types import MOST_FEE, POWERS_OF_TEN

if TYPE_CHECKING:
    from raftbook.engine.instrument.amounts import Balance
    from raftbook.vocabulary.records import Instrument


@final
class Exposure:
    """The maximum cost and the open quantity of a set of live orders, for each side. Immutable."""

    __slots__ = ("buy_cost", "buy_leaves", "sell_cost", "sell_leaves")

    def __init__(self, buy_cost: int, buy_leaves: int, sell_cost: int, sell_leaves: int) -> None:
        self.buy_cost = buy_cost
        self.buy_leaves = buy_leaves
        self.sell_cost = sell_cost
        self.sell_leaves = sell_leaves

    def plus(self, other: Exposure, sign: int) -> Exposure:
        return Exposure(
            self.buy_cost + sign * other.buy_cost,
            self.buy_leaves + sign * other.buy_leaves,
            self.sell_cost + sign * other.sell_cost,
            self.sell_leaves + sign * other.sell_leaves,
        )

    def at_least(self, other: Exposure) -> Exposure:
        return Exposure(
            max(self.buy_cost, other.buy_cost),
            max(self.buy_leaves, other.buy_leaves),
            max(self.sell_cost, other.sell_cost),
            max(self.sell_leaves, other.sell_leaves),
        )

    def sums(self) -> list[int]:
        return [self.buy_cost, self.buy_leaves, self.sell_cost, self.sell_leaves]

    @property
    def is_empty(self) -> bool:
        return self.buy_leaves == 0 and self.sell_leaves == 0


NO_EXPOSURE: Final = Exposure(0, 0, 0, 0)


def _closed(before: int, bought: int) -> int:
    """How much of a position a trade closes."""
    return min(abs(bought), abs(before)) if bought * before < 0 else 0


@final
class Position:
    """An account's position in one contract.

    `quantity` is bought minus sold. `exposure` covers all live orders of the account, and `held` is the part of
    `balance` that is reserved for them. `paid` is the stakes and fees paid, minus the amounts received back.
    """

    __slots__ = ("account", "balance", "exposure", "has_traded", "held", "paid", "quantity")

    def __init__(self, account: str, balance: Balance) -> None:
        self.account = account
        self.balance = balance
        self.quantity = 0
        self.paid = 0
        self.has_traded = False
        self.exposure = NO_EXPOSURE
        self.held = 0


@final
class Contract:
    """The positions, the collateral and the settlement of one contract.

    `positions` has each account that has traded or has live orders. `holders` has the positions that have traded, in
    the order of their first trades. `open_interest` is the sum of the long positions.

    A settlement can be corrected up to the log time `correctable_until`. For corrections, `settled_positions` keeps the
    account and quantity of each non-zero position. After that time, neither field is part of the state.

    `is_ruled_out` marks an answer that was settled before the rest of its question. While the question is open,
    `profits` keeps the final profit of each account that traded this answer, in case of a refund.
    """

    __slots__ = (
        "_divisor",
        "_factor",
        "collateral",
        "correctable_until",
        "floor",
        "holders",
        "is_ruled_out",
        "open_interest",
        "positions",
        "profits",
        "settled_positions",
        "settlement_price",
        "width",
    )

    def __init__(self, instrument: Instrument, quote_decimals: int) -> None:
        self.floor: int = instrument.floor
        self.width: int = instrument.width
        self._factor = POWERS_OF_TEN[quote_decimals]
        self._divisor = POWERS_OF_TEN[instrument.price_decimals + instrument.quantity_decimals]
        self.positions: dict[str, Position] = {}
        self.holders: deque[Position] = deque()
        self.open_interest = 0
        self.collateral = 0
        self.settlement_price: int | None = None
        self.is_ruled_out = False
        self.profits: dict[str, int] = {}
        self.correctable_until: int = NONE
        self.settled_positions: list[tuple[str, int]] = []

    def is_correctable(self, time: int) -> bool:
        return time <= self.correctable_until

    def allows(self, price: int, takes_bounds: bool) -> bool:
        """Whether the price is between floor and cap. With `takes_bounds`, floor and cap themselves are allowed."""
        return 0 <= price <= self.width if takes_bounds else 0 < price < self.width

    def amount(self, price: int, quantity: int) -> int:
        """Returns price times quantity in units of the quote asset. It may exceed 64 bits.

        The result is exact, since a tick times a lot is a whole number of units.
        """
        return price * quantity * self._factor // self._divisor

    def value(self, quantity: int, price: int) -> int:
        """Returns the payout of a position at this settlement price. That is also the stake to open it at `price`."""
        return self.amount(price, quantity) if quantity > 0 else self.amount(self.width - price, -quantity)

    def smaller_stake(self, price: int, quantity: int) -> int:
        """Returns the smaller of the buyer's and the seller's stake. Fees are a percentage of it."""
        return self.amount(min(price, self.width - price), quantity)

    def exposure(self, side: int, price: int, leaves: int, highest_fee: int) -> Exposure:
        """Returns the exposure of one order. `price` is NONE for an order without a price."""
        if price == NONE:
            cost = self.amount(self.width, leaves)
        else:
            fee = self.smaller_stake(price, leaves) * max(0, highest_fee) // MOST_FEE
            cost = self.value(leaves if side == BUY else -leaves, price) + fee
        return Exposure(cost, leaves, 0, 0) if side == BUY else Exposure(0, 0, cost, leaves)

    def needed(self, quantity: int, exposure: Exposure) -> int:
        """Returns the amount to hold for orders with this exposure, given a position of `quantity`.

        Orders that would close the position need less, because closing releases its collateral (cap minus floor).
        """
        of_buys = exposure.buy_cost - self.amount(self.width, max(0, -quantity))
        of_sells = exposure.sell_cost - self.amount(self.width, max(0, quantity))
        return max(0, of_buys, of_sells)

    def position(self, account: str, balance: Balance) -> Position:
        position = self.positions.get(account)
        if position is None:
            position = self.positions[account] = Position(account, balance)
        return position

    def expose(self, position: Position, before: Exposure | None, after: Exposure) -> None:
        """Updates a position's exposure and hold after one of the account's orders or lists has changed."""
        position.exposure = position.exposure.plus(before or NO_EXPOSURE, -1).plus(after, 1)
        self._hold(position)
        if not position.has_traded and position.exposure.is_empty:
            del self.positions[position.account]

    def paid_in(self, before: int, bought: int, price: int) -> int:
        """Returns the amount that one side of a trade adds to the collateral.

        `before` is its position before the trade.
        """
        return self.value(bought, price) - self.amount(self.width, _closed(before, bought))

    def trade(self, position: Position, bought: int, price: int, fee: int) -> int:
        """Books one side of a trade, and returns the quantity that it closed. `bought` is negative for the seller."""
        before = position.quantity
        paid_in = self.paid_in(before, bought, price)
        self.collateral += paid_in
        paid = paid_in + fee
        position.balance.amount -= paid
        self.set_position(position, before + bought, capped(position.paid + paid))
        return _closed(before, bought)

    def set_position(self, position: Position, quantity: int, paid: int) -> None:
        if not position.has_traded:
            position.has_traded = True
            self.holders.append(position)
        self.open_interest += max(0, quantity) - max(0, position.quantity)
        position.quantity = quantity
        position.paid = paid
        self._hold(position)

    def pay_next(self, price: int) -> tuple[Position, int]:
        """Pays the first holder and removes its position. Returns the position and the amount paid."""
        position = self.holders.popleft()
        del self.positions[position.account]
        amount = self.value(position.quantity, price)
        position.balance.amount += amount
        self.collateral -= amount
        self.open_interest -= max(0, position.quantity)
        return position, amount

    def drop_positions(self) -> None:
        """Forgets all positions and their collateral, which a refund pays out. No order may be live."""
        self.positions.clear()
        self.holders.clear()
        self.open_interest = self.collateral = 0

    def owed(self) -> int:
        """Returns the collateral that the positions require. O(holders)."""
        if self.settlement_price is None:
            return self.amount(self.width, self.open_interest)
        return sum([self.value(position.quantity, self.settlement_price) for position in self.holders])

    def _hold(self, position: Position) -> None:
        # The hold exceeds 64 bits only in a damaged snapshot, which the invariant check rejects afterwards.
        held = capped(self.needed(position.quantity, position.exposure))
        more = held - position.held
        position.balance.held += more
        position.held = held
