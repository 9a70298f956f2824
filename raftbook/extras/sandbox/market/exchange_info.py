"""Reads symbol rules and rate limits from a saved response of Binance's `exchangeInfo`."""

from collections.abc import Collection
from pathlib import Path
from typing import Annotated, Final

import msgspec

from raftbook.basics.near_names import nearest
from raftbook.cluster.config.binance_rules import Rules, parse_rules
from raftbook.errors import ConfigError, InvalidCommandError
from raftbook.extras.files.texts import encoding_of
from raftbook.extras.sandbox.market.markets import instrument_of
from raftbook.extras.sandbox.market.rate_limits import USUAL_LIMITS, Limit

_MOST_BYTES: Final = 100 << 20


class _Limits(msgspec.Struct, rename="camel"):
    rate_limits: Annotated[tuple[Limit, ...], msgspec.Meta(max_length=20)] = ()


def read_exchange_info(path: Path, wanted: Collection[str]) -> tuple[Rules, tuple[Limit, ...]]:
    """Returns (rules, rate limits) for the `wanted` symbols, or by default for all that trade. Raises ConfigError.

    If the file lacks a kind of rate limit, Binance's usual value is used.
    """
    how = "save Binance's answer to /api/v3/exchangeInfo as it is"
    try:
        with path.open("rb") as file:
            raw = file.read(_MOST_BYTES)
        text = raw.decode(encoding_of(raw))
        rules, limits = parse_rules(text), msgspec.json.decode(text, type=_Limits).rate_limits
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
    lacking = [usual for usual in USUAL_LIMITS if all(one.kind != usual.kind for one in limits)]
    return Rules(tuple(chosen), rules.exchange_filters), (*dict.fromkeys(limits), *lacking)


def check_symbols(wanted: Collection[str], known: Collection[str], source: str, advice: str = "") -> None:
    for symbol in wanted:
        if symbol not in known:
            near = nearest(symbol, known) or list(known)[:5]
            examples = ", ".join(near) or "none"
            raise ConfigError(f"{source} has no symbol {symbol[:40]}; it has {examples}, for example{advice}")
