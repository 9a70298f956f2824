"""The reference engine's prediction-market contracts: order collateral, positions and payouts."""

from dataclasses import dataclass, field
from typing import Final

from raftbook.extras.simulator.oracle.naive_records import LARGEST, NaiveOrder, in_units
from raftbook.vocabulary.records import Instrument, PositionRecord
from raftbook.vocabulary.types import Number, Reason

WHOLE_FEE: Final = 1_000_000
"""A fee of a hundred percent."""


def highest_fee(order: NaiveOrder, amount: int) -> int:
    return amount * max(0, *order.fees or (0,)) // WHOLE_FEE


def width_of(instrument: Instrument) -> int:
    assert instrument.cap_price is not None
    return instrument.cap_price - instrument.floor


def capped(amount: int) -> int:
    return max(-LARGEST, min(amount, LARGEST))


def _of_one_side(orders: list[NaiveOrder], *, buys: bool) -> list[list[NaiveOrder]]:
    """Groups one side's orders. The two orders of an OCO pair form one group; any other order is its own group."""
    groups: dict[tuple[int, bool], list[NaiveOrder]] = {}
    for order in orders:
        if order.buys == buys:
            groups.setdefault((order.list_id or order.order_id, order.is_entry), []).append(order)
    return list(groups.values())


def leaves_of(orders: list[NaiveOrder], *, buys: bool) -> int:
    """Returns the largest total quantity that one side's orders can still trade. An OCO pair counts once."""
    return sum(max(order.leaves_quantity for order in group) for group in _of_one_side(orders, buys=buys))


@dataclass(slots=True, eq=False)
class NaiveContract:
    """One contract's positions and payments. Amounts are in units of the quote asset. Prices count from the floor.

    `positions` and `paid` list the accounts in the order of their first trade. `last_positions` is the copy taken at
    settlement, and `settled_since` the settlement's log time if it can be corrected. `fees` is the total that the fee
    account has received, and `payouts` the amount that each holder has received.
    """

    instrument: Instrument
    decimals: int
    positions: dict[str, int] = field(default_factory=dict)
    paid: dict[str, int] = field(default_factory=dict)
    settled_at: int | None = None
    last_positions: dict[str, int] = field(default_factory=dict)
    settled_since: int | None = None
    fees: int = 0
    payouts: dict[str, int] = field(default_factory=dict)

    def stake(self, price: int, quantity: int, *, buys: bool) -> int:
        instrument = self.instrument
        amount = (price if buys else width_of(instrument) - price) * quantity
        decimals = instrument.price_decimals + instrument.quantity_decimals
        return in_units(Number(amount, decimals), self.decimals, Reason.INVALID_INSTRUMENT)

    def smaller_stake(self, price: int, quantity: int) -> int:
        return min(self.stake(price, quantity, buys=True), self.stake(price, quantity, buys=False))

    def width_times(self, quantity: int) -> int:
        return self.stake(0, quantity, buys=False)

    def _cost(self, order: NaiveOrder) -> int:
        price, leaves = order.price, order.leaves_quantity
        if price is None:
            return self.width_times(leaves)
        return self.stake(price, leaves, buys=order.buys) + highest_fee(order, self.smaller_stake(price, leaves))

    def hold(self, account: str, orders: list[NaiveOrder]) -> int:
        """Returns the money held for `orders`, which are all live orders of the account in this contract."""
        position = self.positions.get(account, 0)
        buys, sells = (
            sum(max(map(self._cost, group)) for group in _of_one_side(orders, buys=buys)) for buys in (True, False)
        )
        return max(buys - self.width_times(max(0, -position)), sells - self.width_times(max(0, position)), 0)

    def position_fits(self, account: str, orders: list[NaiveOrder]) -> bool:
        position = self.positions.get(account, 0)
        return max(leaves_of(orders, buys=True) + position, leaves_of(orders, buys=False) - position) <= LARGEST

    def closed_by(self, order: NaiveOrder, quantity: int) -> int:
        """Returns how much of the account's existing position a fill of `quantity` on this order would close."""
        position = self.positions.get(order.command.account, 0)
        return min(quantity, max(0, -position if order.buys else position))

    def trade(self, order: NaiveOrder, price: int, quantity: int, fee: int) -> int:
        """Records one side of a trade. Returns the account's net payment, which may be negative."""
        account, direction = order.command.account, 1 if order.buys else -1
        position = self.positions.get(account, 0)
        closed = self.closed_by(order, quantity)
        pays = self.stake(price, quantity, buys=order.buys) + fee - self.width_times(closed)
        self.positions[account] = position + direction * quantity
        self.paid[account] = capped(self.paid.get(account, 0) + pays)
        self.fees += fee
        return pays

    def told_position(self, account: str, last_price: int | None) -> PositionRecord:
        price = last_price if self.settled_at is None else self.settled_at
        position, paid = self.positions[account], self.paid[account]
        at_cost = max(0, paid) if position else 0
        value = at_cost if price is None else self.stake(price, abs(position), buys=position > 0)
        amounts = (Number(amount, self.decimals) for amount in (paid, value, capped(value - paid)))
        quantity = Number(position, self.instrument.quantity_decimals)
        return PositionRecord(account, self.instrument.symbol, quantity, *amounts)
