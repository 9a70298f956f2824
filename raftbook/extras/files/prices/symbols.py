"""Parses symbols as they appear in exchange data and in file names."""

import re
from typing import Final

_WORD: Final = re.compile(r"[A-Za-z0-9]+")
_MAIN_QUOTES: Final = set(_WORD.findall("USDT USDC FDUSD BUSD TUSD USD EUR GBP JPY BTC XBT ETH BNB"))
_QUOTES: Final = _MAIN_QUOTES.union(_WORD.findall("DAI TRY BRL AUD CAD CHF KRW ZAR PLN MXN ARS UAH RUB"))
_KNOWN_ASSETS: Final = _QUOTES.union(
    _WORD.findall("AAVE ADA ALGO APT ARB ATOM AVAX BAT BCH DOGE DOT ETC FET FIL GRT LINK LTC MATIC NEAR PEPE SHIB SOL"),
    _WORD.findall("SUI TON TRX UNI VET WBTC XLM XMR XRP ZEC"),
)
_USUAL_WORDS: Final = re.compile(r"(AGG)?TRADES|CANDLES|CSV|DAILY|DATA|EXPORT|HISTORY|IN|KLINES|OHLCV?T?|PRICES?|TICKS")
"""Words that are common in file names, but are not symbols."""
_ASSET: Final = re.compile(r"[0-9]*[A-Z]{2}[A-Z0-9]*|[A-Z][A-Z0-9]*")


def plain_symbol(symbol: str) -> str:
    """Returns a symbol in upper case, without separators: `xrp/eth` gives `XRPETH`."""
    return "".join(_parts(symbol))


def assets_of(symbol: str) -> tuple[str, str] | None:
    """Splits a symbol into (base, quote) at a separator or a well-known quote asset. Returns None if unclear."""
    parts = _parts(symbol)
    if len(parts) != 1:
        return (parts[0], parts[1]) if len(parts) == 2 else None
    (name,) = parts
    if name in _KNOWN_ASSETS:
        return None
    readings = [(name.removesuffix(quote), quote) for quote in _QUOTES if name.endswith(quote)]
    if len(readings) > 1:  # XBTUSD ends with USD and with TUSD.
        known = [(base, quote) for base, quote in readings if base in _KNOWN_ASSETS or quote == "FDUSD"]
        readings = known or [(base, quote) for base, quote in readings if len(base) >= 3]
    return readings[0] if len(readings) == 1 else None


def _parts(symbol: str) -> list[str]:
    """Splits a symbol. Drops the settlement asset of `BTC/USDT:USDT`, and the exchange of `BINANCE:BTCUSDT`."""
    before, _, after = symbol.upper().partition(":")
    return _WORD.findall(before if "/" in before or not after else after)


def symbol_in_name(file_name: str) -> str | None:
    """Finds the symbol in a file name: `XRP_ETH-1m.json` gives `XRP/ETH`, and `trades_XBTUSD.csv` gives `XBTUSD`."""
    words: list[str] = _WORD.findall(re.sub(r"(\.[A-Za-z]+)+$", "", file_name))
    names = [word.upper() for word in words] + ["", ""]
    others = []
    for place, word in enumerate(words):
        name, following, third = names[place : place + 3]
        if _USUAL_WORDS.fullmatch(name) or not _ASSET.fullmatch(name):
            continue
        if following in _QUOTES and (third not in _QUOTES or third == following):
            if word.isupper() or name in _KNOWN_ASSETS:
                return f"{name}/{following}"
        # Lower-case words need a major quote asset, or `industry` would be read as INDUS/TRY.
        elif (assets := assets_of(name)) and (word.isupper() or assets[1] in _MAIN_QUOTES):
            return name
        if word.isupper():
            others.append(name)
    return others[0] if len(others) == 1 else None
