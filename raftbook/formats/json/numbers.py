# Compiled with mypyc.
"""Parses JSON numbers exactly, without binary floats, and formats numbers as decimal text.

Exponents are allowed, since some programs write 0.00001 as 1e-05. NaN, infinities, a leading `+` or zero, and blanks
are refused.
"""

import re
from typing import TYPE_CHECKING, Final

from raftbook.formats.json.typed.typed_numbers import doubt_about
from raftbook.vocabulary.types import MAX_DECIMALS, MAX_INTEGER, Number

if TYPE_CHECKING:
    from raftbook.vocabulary.records import Instrument

MAX_NUMBER_CHARACTERS: Final = 64

NUMBER_SYNTAX: Final = r"(0|[1-9][0-9]*)(?:\.([0-9]+))?(?:[eE]([+-]?[0-9]{1,3}))?"
"""The pattern of a non-negative number. Its groups are the whole part, the fraction and the exponent."""

_NUMBER_PATTERN: Final = re.compile(rf'("?)(-?){NUMBER_SYNTAX}\1'.encode())


def shown(text: str) -> str:
    """Quotes a client's text for an error message, and shortens it if it is long."""
    return repr(text) if len(text) <= 40 else f"{text[:40]!r}… ({len(text)} characters)"


def parse_number(text: bytes, lowest: int) -> Number | str:
    """Parses a JSON number or string exactly. Returns an error message if it is invalid.

    `lowest` is 1 for positive numbers only, 0 to allow zero, and negative to allow any sign. The number keeps its
    trailing zeros, unless it fits only without them.
    """
    match = _NUMBER_PATTERN.fullmatch(text)
    if match is None:
        # msgspec does not check Raw values, so the bytes may not be valid UTF-8.
        written = text.decode(errors="replace").strip('"')
        return doubt_about(written) or f"{shown(written)} is not a decimal number"
    _, sign, whole, fraction, exponent = match.groups()
    if len(text) > MAX_NUMBER_CHARACTERS:
        fraction = (fraction or b"").rstrip(b"0")
        if len(whole) + len(fraction) > MAX_NUMBER_CHARACTERS:
            return f"a value of {len(text)} characters"
    decimals = len(fraction) if fraction else 0
    mantissa = int(whole + fraction) if fraction else int(whole)
    if exponent:
        decimals -= int(exponent)
    if decimals < 0:
        mantissa *= 10**-decimals
        decimals = 0
    if decimals > MAX_DECIMALS or mantissa > MAX_INTEGER:
        mantissa, decimals = Number(mantissa, decimals).in_lowest_terms()
    if lowest >= 0 and (sign or mantissa < lowest):
        return f"{text.decode()} is {'below' if lowest == 0 else 'not above'} zero"
    if decimals > MAX_DECIMALS:
        return f"{text.decode()} has more than {MAX_DECIMALS} decimal places"
    if mantissa > MAX_INTEGER:
        return f"{text.decode()} is too large for a signed 64-bit integer"
    return Number(-mantissa if sign else mantissa, decimals)


def number_text(number: Number) -> str:
    """Formats a number with as many decimals as it was written with."""
    return decimal_text(number.mantissa, number.decimals)


def decimal_text(units: int, decimals: int) -> str:
    """Formats `units` * 10**-`decimals` with exactly that many decimals."""
    if decimals == 0:
        return str(units)
    if units < 0:
        return f"-{decimal_text(-units, decimals)}"
    digits = str(units)
    if len(digits) > decimals:
        return f"{digits[:-decimals]}.{digits[-decimals:]}"
    return "0." + "0" * (decimals - len(digits)) + digits


def price_text(price: int, instrument: Instrument) -> str:
    """Formats an engine price. The engine stores a contract's prices relative to its floor, so the floor is added."""
    return decimal_text(price + (instrument.floor_price or 0), instrument.price_decimals)


def average_price(notional: int, quantity: int, decimals: int) -> str:
    """`notional` / `quantity` in units of 10**-`decimals`, as a decimal string."""
    return decimal_text(*average_units(notional, quantity, decimals))


def average_units(notional: int, quantity: int, decimals: int) -> tuple[int, int]:
    """Returns the average price in units, and its decimals. It is rounded to at most four more decimals than prices."""
    units = (notional * 10_000 + quantity // 2) // quantity
    more = 4
    while more > 0 and units % 10 == 0:
        units //= 10
        more -= 1
    return units, decimals + more
