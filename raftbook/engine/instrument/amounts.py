# Compiled with mypyc.
"""Basics for all checks: balances, fees, 64-bit range checks, decimal formatting, and refusals."""

from typing import TYPE_CHECKING, Final, NamedTuple, final

from raftbook.vocabulary.types import (
    MAX_INTEGER,
    MOST_FEE,
    POWERS_OF_TEN,
    Reason,
)

if TYPE_CHECKING:
    from mypy_extensions import i64


_SMALL_FACTOR: Final = 0x4000_0000
_SMALL_PART: Final = 0x1FFF_FFFF_FFFF_FFFF


def product_fits(price: i64, quantity: i64, more: i64) -> bool:
    """Whether price times quantity plus `more` fits a signed 64-bit integer. None of the three is negative.

    In compiled code, the engine's integers would overflow silently.
    """
    if price < _SMALL_FACTOR and quantity < _SMALL_FACTOR and more < _SMALL_PART:
        return True
    exact_price: int = price
    exact_quantity: int = quantity
    exact_more: int = more
    return exact_price * exact_quantity + exact_more <= MAX_INTEGER


@final
class Balance:
    """An account's balance of one asset, in the asset's units. `held` is reserved for its orders."""

    __slots__ = ("amount", "credit_limit", "held")

    def __init__(self) -> None:
        self.amount: i64 = 0
        self.credit_limit: i64 = 0
        self.held: i64 = 0

    @property
    def free(self) -> i64:
        return self.amount + self.credit_limit - self.held

    @property
    def debt(self) -> int:
        """How far `free` is below zero."""
        free: int = self.free
        return max(0, -free)


def fee_on(cost: i64, fee: i64) -> i64:
    """Returns the fee on `cost`, rounded down. The formula avoids `cost * fee`, which may overflow 64 bits."""
    if fee <= 0:
        return 0
    return cost // MOST_FEE * fee + cost % MOST_FEE * fee // MOST_FEE


class Refusal(NamedTuple):
    """Why a command is refused. `detail` says what to do, if the reason alone does not."""

    reason: Reason
    detail: str | None


def decimal_text(units: int, decimals: int) -> str:
    whole, fraction = divmod(abs(units), POWERS_OF_TEN[decimals])
    sign = "-" if units < 0 else ""
    return f"{sign}{whole}.{fraction:0{decimals}d}" if decimals else str(units)


def capped(amount: int) -> int:
    """The nearest amount that fits 64 bits."""
    return max(-MAX_INTEGER, min(MAX_INTEGER, amount))
