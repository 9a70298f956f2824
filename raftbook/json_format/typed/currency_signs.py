"""A currency sign says what a number counts. `$100` must not become 100 BTC."""

from __future__ import annotations

import re
from typing import Final

from raftbook.errors import InvalidCommandError
from raftbook.json_format.typed.typed_numbers import CURRENCY_SIGNS

_ANY_MONEY: Final = "CASH|MONEY|FIAT|CURRENCY|CCY"
_ASSETS: Final = {
    sign: re.compile(f".*({part}|{_ANY_MONEY}).*|{whole}", re.IGNORECASE)
    for sign, part, whole in (
        ("$", "USD|DOLLAR|PESO", "DAI|AUD|CAD|HKD|NZD|SGD|TWD|ARS|BRL|CLP|COP|MXN"),
        ("€", "EUR", "EUR"),
        ("£", "GBP|POUND|STERLING", "EGP|GIP"),
        ("¥", "JPY|CNY|YUAN", "YEN|CNH|RMB"),
    )
}
"""The names that fit each sign: by a part, as in USDT, or as a whole."""


def split_signs(text: str) -> tuple[str, str]:
    """The currency signs before and after a number, and the rest."""
    rest = text.strip().strip(CURRENCY_SIGNS).strip()
    return "".join(sign for sign in CURRENCY_SIGNS if sign in text and sign not in rest), rest


def without_signs(field: str, text: str, asset: str | None) -> str:
    """The number alone. Raises InvalidCommandError if a sign does not fit `asset`. Every sign fits None."""
    signs, number = split_signs(text)
    for sign in signs:
        if asset is not None and not _ASSETS[sign].fullmatch(asset):
            raise InvalidCommandError(
                f"{field}: the sign {sign} does not fit {asset[:36]}, and raftbook converts no currencies; "
                f"give the number in {asset[:36]}, without a sign",
                field,
            )
    return number
