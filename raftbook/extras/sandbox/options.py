"""The options of a sandbox. plan.py checks them."""

from typing import Literal, NamedTuple


class Options(NamedTuple):
    """The options of `raftbook sandbox`. Without a `seed`, a random one is drawn."""

    port: int = 0
    seed: int | None = None
    still: bool = False
    nodes: int = 1
    config: str | None = None
    exchange_info: str | None = None
    symbols: tuple[str, ...] = ()
    prices: tuple[str, ...] = ()
    speed: float = 1.0
    limits: Literal["none", "binance"] = "none"
    columns: tuple[str, ...] = ()
    play_money: bool = True


def ccxt_addresses(url: str) -> dict[str, object]:
    """Returns a replacement for all of ccxt's `exchange.urls["api"]`. Any address left there would lead to Binance."""
    stream = url.replace("http", "ws", 1)
    return {
        "public": f"{url}/api/v3",
        "private": f"{url}/api/v3",
        "sapi": f"{url}/sapi/v1",
        "ws": {"spot": f"{stream}/ws", "ws-api": {"spot": f"{stream}/ws-api/v3"}},
    }


CCXT_OPTIONS = {"fetchMarkets": {"types": ["spot"]}, "fetchMargins": False, "fetchCurrencies": False}
"""The options that make ccxt load only spot markets."""
