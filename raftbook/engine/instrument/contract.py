# Compiled with mypyc.
"""A contract: the positions of its accounts, what they hold, and the collateral that pays them in the end.

Prices count from the floor. So a buyer's stake is the price, and a seller's is the width less the price. Amounts are in
units of the quote asset. A position keeps the sums over its live orders, so an order and a trade cost O(1).
"""

from __future__ import annotations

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
    """What some live orders can cost and trade, on each side. It never changes."""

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
    """`quantity` is what the account has bought less what it has sold. `exposure` is that of all its live orders.

    It holds `held` of its `balance`. It has `paid` its stakes and fees, less what it got back.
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
    """`positions` has each account that has traded or has live orders. `holders` are those that have traded, in the
    order of their first trades. `open_interest` is the sum of the long positions.

    A settlement can be corrected up to the log time `correctable_until`. For that, `settled_positions` has the account
    and the quantity of each position that was not zero. After that time, neither is part of the state.
    An answer of a question `is_ruled_out` if it was settled alone. While the question is open, `profits` then has the
    final profit of each account that has traded, for a refund.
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
        """Whether the price is between floor and cap. With `takes_bounds`, these two count."""
        return 0 <= price <= self.width if takes_bounds else 0 < price < self.width

    def amount(self, price: int, quantity: int) -> int:
        """Exact, since a tick times a lot is a whole number of units. It may be beyond 64 bits."""
        return price * quantity * self._factor // self._divisor

    def value(self, quantity: int, price: int) -> int:
        """What a settlement at this price pays for a position. It is also the stake of a trade that opens one."""
        return self.amount(price, quantity) if quantity > 0 else self.amount(self.width - price, -quantity)

    def smaller_stake(self, price: int, quantity: int) -> int:
        """Fees are a percentage of this."""
        return self.amount(min(price, self.width - price), quantity)

    def exposure(self, side: int, price: int, leaves: int, highest_fee: int) -> Exposure:
        """Of one order. `price` is NONE if it has none."""
        if price == NONE:
            cost = self.amount(self.width, leaves)
        else:
            fee = self.smaller_stake(price, leaves) * max(0, highest_fee) // MOST_FEE
            cost = self.value(leaves if side == BUY else -leaves, price) + fee
        return Exposure(cost, leaves, 0, 0) if side == BUY else Exposure(0, 0, cost, leaves)

    def needed(self, quantity: int, exposure: Exposure) -> int:
        """What an account with this position and these orders holds. Closing a position brings the width back."""
        of_buys = exposure.buy_cost - self.amount(self.width, max(0, -quantity))
        of_sells = exposure.sell_cost - self.amount(self.width, max(0, quantity))
        return max(0, of_buys, of_sells)

    def position(self, account: str, balance: Balance) -> Position:
        position = self.positions.get(account)
        if position is None:
            position = self.positions[account] = Position(account, balance)
        return position

    def expose(self, position: Position, before: Exposure | None, after: Exposure) -> None:
        """An order or a list of the account has changed."""
        position.exposure = position.exposure.plus(before or NO_EXPOSURE, -1).plus(after, 1)
        self._hold(position)
        if not position.has_traded and position.exposure.is_empty:
            del self.positions[position.account]

    def paid_in(self, before: int, bought: int, price: int) -> int:
        """What one side of a trade adds to the collateral, if its position was `before`."""
        return self.value(bought, price) - self.amount(self.width, _closed(before, bought))

    def trade(self, position: Position, bought: int, price: int, fee: int) -> int:
        """One side of a trade. `bought` is negative for the seller. Returns how much of the position it closed."""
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
        """Pay the first holder, and forget its position. Returns that, and the amount."""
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
        """What the collateral must be. O(holders)."""
        if self.settlement_price is None:
            return self.amount(self.width, self.open_interest)
        return sum([self.value(position.quantity, self.settlement_price) for position in self.holders])

    def _hold(self, position: Position) -> None:
        # Only a damaged snapshot needs more than 64 bits. The invariants refuse it afterwards.
        held = capped(self.needed(position.quantity, position.exposure))
        more = held - position.held
        position.balance.held += more
        position.held = held
