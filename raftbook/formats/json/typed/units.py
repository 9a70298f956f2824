"""Checks the currency signs and units of typed numbers, so that `$100` does not become 100 BTC.

raftbook converts nothing. So a unit must match the instrument or the asset, and an unknown unit matches nothing.
"""

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from raftbook.errors import InvalidCommandError
from raftbook.formats.json.typed.typed_numbers import CURRENCY_SIGNS

_ANY_MONEY: Final = re.compile("CASH|MONEY|FIAT|CURRENCY|CCY")
_SIGNS: Final = {
    "$": re.compile("USD|DOLLAR|PESO|^(DAI|AUD|CAD|HKD|NZD|SGD|TWD|ARS|BRL|CLP|COP|MXN)$"),
    "€": re.compile("EUR"),
    "£": re.compile("GBP|POUND|STERLING|^(EGP|GIP)$"),
    "¥": re.compile("JPY|CNY|YUAN|^(YEN|CNH|RMB)$"),
    "₹": re.compile("INR|RUPEE"),
    "₩": re.compile("KRW"),
    "₽": re.compile("RUB"),
    "₺": re.compile("^TRY$"),
    "₿": re.compile("BTC|XBT"),
    "¢": re.compile("CENT"),
}
"""For each currency sign, a pattern of the asset names that it matches."""
_CODES: Final = {"US$": "USD", "R$": "BRL", "EURO": "EUR", "EUROS": "EUR"}
_CURRENCY: Final = re.compile(
    "USD[TC]?|EUR|GBP|JPY|CNY|CHF|AUD|CAD|HKD|NZD|SGD|BRL|MXN|INR|KRW|RUB|TRY|ZAR|SEK|NOK|DKK|PLN|CZK|HUF|BTC|ETH"
)
_PENCE: Final = "GBp"
_CENT: Final = "¢"
_COUNT: Final = re.compile("(share|unit|contract|piece|pc)s?", re.IGNORECASE)
_MEASURE: Final = re.compile("[kMGT]Wh?|MMBtu|therms?|t|tons?|tonnes?|kg|oz|bbl|barrels?|bushels?", re.IGNORECASE)
_RARE_MEASURE: Final = re.compile("[kGT]Wh?", re.IGNORECASE)
"""Energy units that are accepted only if the instrument's title names them.

Exchanges usually trade in MWh, so accepting kWh or GWh on a guess could make a quantity 1,000 times off.
"""
_IN_BRACKETS: Final = re.compile(r"(.[^(\[]*)[(\[](?:in )?(.+)[)\]]")
_BETWEEN_WORDS: Final = re.compile(r"(?:[\s_,/]+(?:in|per)(?=[\s_]))?[\s_,/]+")


class Goods(NamedTuple):
    """The fields of an instrument that say in which unit its quantity is given."""

    symbol: str = ""
    base_asset: str | None = None
    title: str | None = None

    def counts_in(self, unit: str) -> bool:
        """Whether the instrument's quantity is counted in `unit`.

        If the instrument has no base asset, a physical measure such as MWh must match a measure in its title. If the
        title names none, any measure is accepted except those of _RARE_MEASURE.
        """
        if _COUNT.fullmatch(unit) or unit.upper() in (self.symbol.upper(), (self.base_asset or "").upper()):
            return True
        if self.base_asset is not None:
            return False
        if is_measure(unit) and self.measures:
            return any(are_alike(unit, measure) for measure in self.measures)
        if is_measure(unit):
            return _RARE_MEASURE.fullmatch(unit) is None
        # Accept a unit that starts the symbol, such as BTC in BTC-USD.
        rest = self.symbol.upper().removeprefix(unit.upper())
        return rest != self.symbol.upper() and is_currency(rest.lstrip("-_/."))

    @property
    def measures(self) -> list[str]:
        return [word for word in re.findall(r"\w{2,}", self.title or "") if is_measure(word)]


def is_measure(unit: str) -> bool:
    return _MEASURE.fullmatch(unit) is not None


def are_alike(one: str, other: str) -> bool:
    """Whether two units are equivalent. MW and MWh are, since bids for an hour of power are written in either."""
    return len({re.sub("(?<=w)h$|s$", "", unit.lower()) for unit in (one, other)}) == 1


def _code(unit: str) -> str:
    return unit if unit == _PENCE else _CODES.get(unit.upper(), unit.upper())


def is_currency(unit: str) -> bool:
    return unit in _SIGNS or _CURRENCY.fullmatch(_code(unit)) is not None


def sign_of(unit: str) -> str:
    """Returns a currency's sign, such as `$` for `USD` and `USDT`, or its code if it has none. Other units give ""."""
    if not is_currency(unit):
        return ""
    return next((sign for sign, names in _SIGNS.items() if names.search(_code(unit))), _code(unit))


def fits(unit: str, asset: str | None) -> bool:
    """Whether `unit` is a valid unit for `asset`.

    USD, USDT and `$` match each other. If `asset` is None, any currency except ¢ is valid.
    """
    if unit != _CENT and (asset is None or (_ANY_MONEY.search(asset.upper()) and is_currency(unit))):
        return is_currency(unit)
    name = (asset or "").upper()
    if unit in _SIGNS:
        return _SIGNS[unit].search(name) is not None
    codes = _code(unit), _code(asset or "")
    return codes[0] == codes[1] or (is_currency(unit) and "USD" in codes and all("USD" in code for code in codes))


def check_money(field: str, units: Iterable[str], asset: str | None, goods: Goods | None = None) -> None:
    """Raises InvalidCommandError unless each unit matches `asset`. With `goods`, a price may be per unit (EUR/MWh)."""
    for unit in units:
        currency, _, per = unit.partition("/")
        if not fits(currency, asset):
            name, kind = (asset or "the instrument's currency")[:36], "sign" if currency in _SIGNS else "unit"
            raise InvalidCommandError(
                f"{field}: the {kind} {currency} does not fit {name}, and raftbook converts no currencies; "
                f"give the number in {name}, without a {kind}",
                field,
            )
        if per:
            check_goods(field, [per], goods or Goods())


def check_goods(field: str, units: Iterable[str], goods: Goods) -> None:
    """Raises InvalidCommandError unless each unit is that of the instrument's quantity."""
    for unit in units:
        if not goods.counts_in(unit):
            name, own = goods.symbol[:36] or "the instrument", goods.base_asset or next(iter(goods.measures), None)
            problem = f"the unit {unit} does not fit {name}, which counts in {own}"
            raise InvalidCommandError(
                f"{field}: {problem if own else f'{name} does not say that it counts in {unit}'}; raftbook converts "
                "no units, so give the number in the instrument's own unit, and leave out the unit",
                field,
            )


def split_name(name: str) -> tuple[str, str]:
    """Splits a column's heading into its name and its unit, which may be "".

    `Price (EUR/MWh)`, `Price in EUR per MWh` and `price_eur_mwh` all have a unit. Without brackets, only a known unit
    is recognized.
    """
    if match := _IN_BRACKETS.fullmatch(name.strip()):
        return match[1].strip(" _"), _BETWEEN_WORDS.sub("/", match[2].strip())
    words = _BETWEEN_WORDS.split(re.sub(f"(?<=[a-z])(?=[{CURRENCY_SIGNS}])", " ", name.strip()))
    for place, word in enumerate(words[1:], 1):
        if is_currency(word) or is_measure(word) or _COUNT.fullmatch(word):
            return " ".join(words[:place]), "/".join(words[place:])
    return name, ""
