"""What all checks share: whether an amount fits 64 bits, how it is written, and what a refusal is."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from raftbook.vocabulary.types import (
    MAX_INTEGER,
    POWERS_OF_TEN,
    Reason,
)

if TYPE_CHECKING:
    from mypy_extensions import i64


_SMALL_FACTOR: Final = 0x4000_0000
_SMALL_PART: Final = 0x1FFF_FFFF_FFFF_FFFF


def product_fits(price: i64, quantity: i64, more: i64) -> bool:
    """Whether price times quantity plus `more` fits a signed 64-bit integer. None of the three is negative.

    Compiled, the engine's integers would overflow in silence.
    """
    if price < _SMALL_FACTOR and quantity < _SMALL_FACTOR and more < _SMALL_PART:
        return True
    exact_price: int = price
    exact_quantity: int = quantity
    exact_more: int = more
    return exact_price * exact_quantity + exact_more <= MAX_INTEGER


class Refusal(NamedTuple):
    """Why a command is refused. `detail` says what to do, if the reason alone does not."""

    reason: Reason
    detail: str | None


def decimal_text(units: int, decimals: int) -> str:
    whole, fraction = divmod(units, POWERS_OF_TEN[decimals])
    return f"{whole}.{fraction:0{decimals}d}" if decimals else str(whole)
