"""Hanson's logarithmic market scoring rule, written as limit orders. Pure.

A quantity sold is measured as the money that it pays out at the cap price, and a price as a probability. Each answer
has the cost curve `f(x) = b ln(1 + exp(x / b))`, where b is the liquidity and the slope is the price. A question's cost
is the minimum of `sum(f(sold + shift)) - shift` over all shifts. At that minimum, the prices add up to 1.

The maker keeps `subsidy + cash >= cost`. No result pays out more than the cost, so it loses at most the subsidy. Each
order earns at least the cost that it adds. So orders computed from the same positions may fill in any sequence, and
recomputing the shift only lowers the cost. Orders computed from different positions must never be open together.
"""

import math
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from decimal import Decimal
from typing import Final, NamedTuple

lazy from raftbook.client.values.documents import Instrument

LEVELS: Final = 12
"""The maximum number of the maker's orders on one side of a book."""
_ROUNDING: Final = 1e-12
_UNLIMITED: Final = 2**62


class ContractLimits(NamedTuple):
    """A contract's range and limits, in ticks and lots. `fee` is a fraction of the cheaper side's collateral."""

    floor: Decimal
    tick: Decimal
    lot: Decimal
    ticks: int
    fee: float
    min_lots: int
    max_lots: int
    min_notional: int
    max_notional: int
    max_position: int
    levels: int

    @property
    def width(self) -> Decimal:
        return self.ticks * self.tick


def terms_of(contract: Instrument, fee_percent: float, levels: int) -> ContractLimits:
    floor, tick, lot = Decimal(contract["floor_price"]), Decimal(contract["tick_size"]), Decimal(contract["lot_size"])

    def most(limit: str | None, unit: Decimal) -> int:
        return _UNLIMITED if limit is None else int(Decimal(limit) / unit)

    return ContractLimits(
        floor,
        tick,
        lot,
        int((Decimal(contract["cap_price"]) - floor) / tick),
        max(0, fee_percent) / 100,
        math.ceil(Decimal(contract.get("min_quantity", lot)) / lot),
        most(contract.get("max_quantity"), lot),
        math.ceil(Decimal(contract.get("min_notional", 0)) / tick / lot),
        most(contract.get("max_notional"), tick * lot),
        most(contract.get("max_position"), lot),
        max(1, min(levels, contract.get("max_open_orders", _UNLIMITED) // 2)),
    )


def full_liquidity(subsidy: float, answers: int) -> float:
    """Returns the liquidity b at which the initial cost equals the subsidy. For a single contract, `answers` is 1."""
    first = 1 / max(answers, 2)
    return subsidy / (-math.log(first) - (answers - 1) * math.log(1 - first))


def money_needed(subsidy: float, answers: int, left: int) -> float:
    """Returns the collateral needed if traders buy one answer up to 99 %. `left` counts the answers not ruled out."""
    others = left - 1
    return subsidy + others * full_liquidity(subsidy, answers) * math.log(100 * max(1, others))


def covered_liquidity(sold: Sequence[float], funds: float, full: float) -> float:
    """Returns the largest liquidity, up to `full`, whose cost is at most `funds` (subsidy + cash). It may be 0."""
    if _cost(sold, full) <= funds + _ROUNDING * (full + sum(map(abs, sold))):
        return full
    return _last_true(lambda liquidity: _cost(sold, liquidity) <= funds, 0, full)


def log_odds(sold: Sequence[float], liquidity: float) -> list[float]:
    """Returns each answer's log odds, which is its position on the cost curve."""
    if len(sold) == 1:
        return [sold[0] / liquidity]
    second, first = sorted(sold)[-2:]
    places = [(one - (first + second) / 2) / liquidity for one in sold]  # Centered, so the top two prices add up to 1.
    shift = _last_true(lambda by: sum(probability(one + by) for one in places) <= 1, -math.log(len(sold)), 0)
    return [one + shift for one in places]


def probability(odds: float) -> float:
    return (1 + math.tanh(odds / 2)) / 2


def ladder(
    terms: ContractLimits, odds: float, liquidity: float, position: Decimal, side: str
) -> Iterator[tuple[Decimal, Decimal]]:
    """Yields (price, quantity) of one side's orders, best first. The price gaps widen away from the best price.

    Each order is just large enough that its fill moves the maker's fair price to the order's price net of fees, rounded
    down to whole lots. A bid is computed as an offer of the opposite outcome.
    """
    sign, ticks = (1 if side == "sell" else -1), terms.ticks
    lots_per_odds = liquidity / float(terms.width * terms.lot)
    room = terms.max_position + sign * int(position / terms.lot)

    def price_at(step: int) -> int:
        return step if side == "sell" else ticks - step

    def lots_up_to(step: int) -> int:
        net = step - terms.fee * min(step, ticks - step)
        if not 0 < net < ticks:
            return 0
        return math.floor((math.log(net / (ticks - net)) - sign * odds - _ROUNDING) * lots_per_odds)

    best = bisect_left(range(ticks), terms.min_lots, key=lots_up_to)
    offered = 0
    for level in range(min(terms.levels, ticks - best)):
        step = best + max(level, (ticks - 1 - best) * level**2 // (LEVELS - 1) ** 2)
        price = price_at(step)
        lots = min(min(lots_up_to(step), room) - offered, terms.max_lots, terms.max_notional // price)
        if lots >= terms.min_lots and lots * price >= terms.min_notional:
            offered += lots
            yield terms.floor + price * terms.tick, lots * terms.lot


def _cost(sold: Sequence[float], liquidity: float) -> float:
    odds = log_odds(sold, liquidity)
    shift = odds[0] * liquidity - sold[0]
    return liquidity * sum(max(one, 0) + math.log1p(math.exp(-abs(one))) for one in odds) - shift


def _last_true(holds: Callable[[float], bool], low: float, high: float) -> float:
    for _ in range(50):
        middle = (low + high) / 2
        low, high = (middle, high) if holds(middle) else (low, middle)
    return low
