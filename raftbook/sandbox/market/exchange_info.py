"""The rules of symbols, from a saved answer of Binance's `exchangeInfo`."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path
from typing import Final

import msgspec

from raftbook.basics.near_names import nearest
from raftbook.cluster.config.binance_rules import Rules, parse_rules
from raftbook.errors import ConfigError, InvalidCommandError
from raftbook.sandbox.market.markets import instrument_of

_MOST_BYTES: Final = 100 << 20


def read_exchange_info(path: Path, wanted: Collection[str]) -> Rules:
    """The rules of the `wanted` symbols, or else of all that are trading. Raises ConfigError."""
    how = "save Binance's answer to /api/v3/exchangeInfo as it is"
    try:
        with path.open("rb") as file:
            raw = file.read(_MOST_BYTES)
        # Windows saves a download with a byte order mark, and often as UTF-16.
        text = raw.decode("utf-16" if raw[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig")
        rules = parse_rules(text)
    except OSError as error:
        raise ConfigError(f"{path} cannot be read ({error.strerror}); {how}") from error
    except (ValueError, msgspec.MsgspecError) as error:
        raise ConfigError(f"{path} is no answer of exchangeInfo ({error}); {how}") from error
    symbols = {one.symbol: one for one in rules.symbols}
    check_symbols(wanted, symbols, str(path))
    chosen = [symbols[name] for name in wanted] or [one for one in symbols.values() if one.status == "TRADING"]
    if not chosen:
        raise ConfigError(f"{path} has no symbol that is trading; name some with --symbols")
    for one in chosen:
        try:
            instrument_of(one)
        except (InvalidCommandError, ArithmeticError, ValueError) as error:
            raise ConfigError(
                f"{path}: the rules of {one.symbol[:40]} cannot be used ({error}); choose others with --symbols"
            ) from error
    return Rules(tuple(chosen), rules.exchange_filters)


def check_symbols(wanted: Collection[str], known: Collection[str], source: str, advice: str = "") -> None:
    for symbol in wanted:
        if symbol not in known:
            near = nearest(symbol, known) or list(known)[:5]
            examples = ", ".join(near) or "none"
            raise ConfigError(f"{source} has no symbol {symbol[:40]}; it has {examples}, for example{advice}")
