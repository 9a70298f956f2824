"""Checks a sandbox's options and files, and builds its plan from them."""

import math
import re
import secrets
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace

from raftbook.basics.listening import free_ports
from raftbook.cluster.config.binance_rules import Rules, SymbolRules
from raftbook.cluster.config.cluster import (
    TRIAL_HISTORY,
    BinanceConfig,
    ClusterConfig,
    Config,
    Durability,
    FixConfig,
    LimitsConfig,
    NodeConfig,
)
from raftbook.cluster.config.cluster_file import parse_config, read_named, shipped_configs
from raftbook.errors import AddressInUseError, ConfigError, InvalidCommandError
from raftbook.extras.files.prices.recording import Recording, read_recording
from raftbook.extras.files.prices.symbols import assets_of
from raftbook.extras.local_cluster.local_cluster import are_free
from raftbook.extras.sandbox.market.exchange_info import check_symbols, read_exchange_info
from raftbook.extras.sandbox.market.markets import (
    Markets,
    Pair,
    Values,
    assets_for,
    check_supply,
    for_prices,
    instrument_of,
    pairs_of,
    usual_rules,
    values_of,
)
from raftbook.extras.sandbox.market.rate_limits import USUAL_LIMITS, Limit
from raftbook.extras.sandbox.options import Options
from raftbook.formats.json.typed.units import fits, sign_of
from raftbook.vocabulary.commands import AddInstrument, SetAccountLimits

MOST_SYMBOLS: Final = 50
"""The most symbols in a sandbox. Generating the past trades of each takes about half a second."""
_FOR_MORE: Final = (
    ". For other symbols, save https://api.binance.com/api/v3/exchangeInfo in a file, and give it to --exchange-info"
)
_MOST_NODES: Final = 9
_MOST_SPEED: Final = 1_000_000
_LEAST_TICKS: Final = 10
_RESERVE_BYTES: Final = 1 << 20
"""The disk reserve of a node. It is small, since each reset allocates it again."""
_HOST: Final = "127.0.0.1"
_FIX_PORT_OFFSET: Final = 1_000
_LAST_PORT: Final = 65_535
_STAND_INS: Final = {
    "cluster": '\n[cluster]\nname = "sandbox"\n',
    "nodes": f'\n[[nodes]]\nid = "n1"\npeer_address = "{_HOST}:7101"\napi_address = "{_HOST}:8101"\n',
}


class Plan(NamedTuple):
    """Everything needed to start a sandbox. `prices` (by symbol) and `values` (by asset) are the initial ones."""

    config: Config
    pairs: dict[str, Pair]
    values: Values
    prices: dict[str, float]
    recordings: dict[str, Recording]
    seed: int
    is_still: bool
    speed: float
    rate_limits: tuple[Limit, ...]
    has_play_money: bool


def plan_of(options: Options, folder: Path, markets: Markets | None = None) -> Plan:
    """Builds the plan, with its files in `folder`. `markets` replace the default markets. Raises a RaftbookError."""
    _check(options)
    addresses = _nodes(options)
    wanted = [*dict.fromkeys(symbol.strip().replace("/", "") for symbol in options.symbols)]
    limits, fix = LimitsConfig(), FixConfig()
    account_limits: tuple[SetAccountLimits, ...] = ()
    if options.config is not None:
        given = _read_config(options.config)
        markets, limits, fix = Markets(given.assets, given.instruments, given.deposits), given.limits, given.fix
        account_limits = given.account_limits
    if limits.storage_reserve_bytes == LimitsConfig().storage_reserve_bytes:
        limits = replace(limits, storage_reserve_bytes=_RESERVE_BYTES)
    if options.exchange_info is not None:
        rules, rate_limits = read_exchange_info(Path(options.exchange_info), wanted)
    else:
        rules, rate_limits = Rules(tuple(usual_rules())), USUAL_LIMITS
    rules_by_instrument = {instrument_of(one): one for one in rules.symbols}
    instruments = list(rules_by_instrument if markets is None else markets.instruments)
    may_add = markets is None and options.exchange_info is None
    recordings, added = _recordings(options, [one.symbol for one in instruments], wanted, folder, may_add=may_add)
    instruments += added
    rules_by_instrument |= added
    if wanted:
        source, advice = (options.config, "") if options.config else ("without --exchange-info, a sandbox", _FOR_MORE)
        check_symbols(wanted, [one.symbol for one in instruments], source, advice)
        instruments = [one for one in instruments if one.symbol in wanted]
    pairs = pairs_of(instruments)
    if instruments or options.config is None:  # An app may add all of its instruments later.
        _check_pairs(pairs, recordings)
    first_prices = {symbol: float(recording.first_price) for symbol, recording in recordings.items()}
    values = values_of(pairs, first_prices)
    assets = assets_for(instruments, values) if markets is None else markets.assets
    check_supply(assets, values)
    rules = replace(rules, symbols=tuple(own for one, own in rules_by_instrument.items() if one in instruments))
    config = Config(
        cluster=ClusterConfig(name="sandbox", data_dir=str(folder / "data"), durability=Durability.OS),
        nodes=addresses,
        assets=assets,
        instruments=tuple(instruments),
        deposits=() if markets is None else markets.deposits,
        account_limits=account_limits,
        limits=limits,
        history=TRIAL_HISTORY,
        binance=BinanceConfig(enabled=True, strict=True, exchange_info=rules.to_text()),
        fix=replace(fix, enabled=True),
    )
    prices = {symbol: values[pair.base] / values[pair.quote] for symbol, pair in pairs.items()} | first_prices
    seed = secrets.randbelow(1_000_000) if options.seed is None else options.seed
    return Plan(
        config, pairs, values, prices, recordings, seed, options.still, options.speed, rate_limits, options.play_money
    )


def _read_config(name: str) -> Config:
    """Reads a configuration. It needs no [cluster] or [[nodes]], since a sandbox has its own."""
    text, folder = read_named(name, shipped_configs(), kind="configuration")
    for table, stand_in in _STAND_INS.items():
        if re.search(rf"^\s*(\[+\s*{table}\s*\]|{table}\s*[=.])", text, re.MULTILINE) is None:
            text += stand_in
    return parse_config(text, file=name, environ={}, folder=folder)


def _check(options: Options) -> None:
    if not 1 <= options.nodes <= _MOST_NODES:
        raise ConfigError(f"--nodes: a sandbox has 1 to {_MOST_NODES} nodes, not {options.nodes}")
    if not 0 <= options.port <= _LAST_PORT + 1 - options.nodes:
        raise ConfigError(f"--port: {options.port} leaves no port for each node; give a lower one, or 0 for free ones")
    if not (math.isfinite(options.speed) and 0 < options.speed <= _MOST_SPEED):
        raise ConfigError(f"--speed: give a number above 0 and up to {_MOST_SPEED:,}")
    if options.config is not None and options.exchange_info is not None:
        raise ConfigError("--config and --exchange-info both say what is traded; leave one out")
    if options.columns and not options.prices:
        raise ConfigError("--column names a column in a file of prices; add --prices FILE")
    if options.still and (options.prices or options.speed != 1):
        raise ConfigError("--prices and --speed need a market that moves; remove --still, or remove these options")


def _nodes(options: Options) -> tuple[NodeConfig, ...]:
    """Assigns the nodes' ports: API ports from `port` on, and FIX ports 1,000 higher, or any if those are taken."""
    ports = [*range(options.port, options.port + options.nodes)] if options.port else free_ports(options.nodes)
    for port in ports:
        if not are_free([port]):
            raise AddressInUseError(
                f"cannot listen on {_HOST}:{port}; stop what uses this port, or give another --port (0 takes free ones)"
            )
    fix_ports = [port + _FIX_PORT_OFFSET for port in ports]
    if not (options.port and fix_ports[-1] <= _LAST_PORT and are_free(fix_ports)):
        fix_ports = free_ports(len(ports), besides=ports)
    peer_ports = free_ports(len(ports), besides=[*ports, *fix_ports])
    return tuple(
        NodeConfig(
            id=f"n{number}", peer_address=f"{_HOST}:{peer}", api_address=f"{_HOST}:{port}", fix_address=f"{_HOST}:{fix}"
        )
        for number, (port, peer, fix) in enumerate(zip(ports, peer_ports, fix_ports, strict=True), 1)
    )


def _recordings(
    options: Options, symbols: Sequence[str], wanted: Sequence[str], folder: Path, *, may_add: bool
) -> tuple[dict[str, Recording], dict[AddInstrument, SymbolRules]]:
    """Reads the `--prices` files. Returns (recordings by symbol, the instruments to add for them if `may_add`)."""
    added: dict[AddInstrument, SymbolRules] = {}
    recordings: dict[str, Recording] = {}
    for number, text in enumerate(options.prices):
        name, file = ("", text) if "=" not in text or Path(text).exists() else text.split("=", 1)
        recording = read_recording(Path(file).expanduser(), folder / f"prices-{number}", options.columns)
        known = [*symbols, *(one.symbol for one in added)]
        assets = assets_of(name) if name else recording.assets
        symbol = name if name in known else "".join(assets) if assets else name or recording.symbol or ""
        if symbol not in known and not name and assets is None and len(wanted or known) == 1:
            (symbol,) = wanted or known
        if symbol not in known:
            if assets is None or not may_add:
                raise ConfigError(
                    f"the sandbox has no symbol {symbol[:40]!r} for {file}; name one, as in --prices "
                    f"{(known or ['SYMBOL'])[0]}={file}" + (", or a new one, as in XRP/ETH=" if may_add else "")
                )
            try:
                rules = for_prices(symbol, *assets, recording.first_price, recording.decimals)
                added[instrument_of(rules)] = rules
            except (InvalidCommandError, ArithmeticError, ValueError) as error:
                raise ConfigError(f"{file} cannot be played as {symbol[:40]!r} ({error}); give SYMBOL=FILE") from error
        if symbol in recordings:
            raise ConfigError(f"two files of --prices are for {symbol}; join them into one, or name another symbol")
        recordings[symbol] = recording
    return recordings, added


def _check_pairs(pairs: dict[str, Pair], recordings: dict[str, Recording]) -> None:
    if not pairs:
        raise ConfigError("no instrument has a base_asset and a quote_asset; use a configuration with money, as `spot`")
    if len(pairs) > MOST_SYMBOLS:
        raise ConfigError(
            f"these are {len(pairs):,} symbols, and a sandbox has at most {MOST_SYMBOLS}; choose some, as in --symbols "
            f"{','.join([*pairs][:2])}"
        )
    for symbol, recording in recordings.items():
        if symbol not in pairs:
            raise ConfigError(f"--prices is for {symbol}, which has no assets or is not in --symbols; add it there")
        for currency in sorted(recording.currencies):
            # Currencies with the same sign are interchangeable: a file in USD suits a symbol quoted in USDC.
            if not (fits(currency, pairs[symbol].quote) or fits(sign_of(currency), pairs[symbol].quote)):
                raise ConfigError(
                    f"the prices for {symbol} are in {currency}, which does not fit {pairs[symbol].quote}; raftbook "
                    "converts no currencies, so name a symbol in that currency, as in --prices BTC/EUR=FILE"
                )
        if recording.first_price < _LEAST_TICKS * pairs[symbol].tick:
            raise ConfigError(
                f"the prices for {symbol} begin at {recording.first_price:f}, which is too fine for its tick of "
                f"{pairs[symbol].tick:g}; name another symbol, as in --prices XRP/ETH=FILE"
            )
