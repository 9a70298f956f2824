"""Checks the rules that span several keys of a configuration. Each ConfigError names the place and the fix."""

import ipaddress
from collections.abc import Sequence
from typing import Final

import msgspec

from raftbook.basics.host_names import HOST_NAME_PATTERN
from raftbook.cluster.config.binance_rules import parse_rules
from raftbook.cluster.config.cluster import (
    Address,
    BinanceConfig,
    Config,
    LimitsConfig,
    NodeConfig,
    RaftConfig,
    SecurityConfig,
    parse_address,
)
from raftbook.cluster.config.toml_tables import Table, shortened
from raftbook.engine.exchange import Exchange
from raftbook.engine.markets.questions import symbols_added
from raftbook.engine.trading.limits import instrument_of
from raftbook.errors import ConfigError
from raftbook.formats.json.asset_units import choices_of_steps
from raftbook.queries.fixed_settings import FIXED, FIXED_DECIMALS, cannot_change
from raftbook.vocabulary.commands import AddAsset, AddInstrument, AddQuestion, Command, Entry, Run, SetAccountLimits
from raftbook.vocabulary.events import Rejection
from raftbook.vocabulary.records import NO_SCHEDULE, Schedule
from raftbook.vocabulary.types import ADDRESS_PATTERN, MAX_INTEGER, NEWEST_LEVEL, Role

TLS_FILES: Final = {"ca_file": "certs/ca.pem", "certificate_file": "certs/{id}.pem", "key_file": "certs/{id}.key"}
"""The configuration keys of the files that `raftbook certs` creates, with their default paths."""
PATH_KEYS: Final = (*TLS_FILES, "ca_key_file", "hmac_master_file")

MAX_NODES: Final = 9
"""The most founders allowed.

Each founder adds a disk and a link to wait for, and nine nodes survive the loss of four.
"""


def check_limits(limits: LimitsConfig, table: Table) -> None:
    # The largest allowed request must fit the other limits. Otherwise the client would be told to retry for ever, or
    # the reports of the request's first commands would be dropped before its last command is executed.
    for smaller, larger in (
        ("max_commands_per_request", "reports_kept"),
        ("max_commands_per_request", "account_max_items"),
        ("account_max_items", "intake_max_items"),
        ("max_body_bytes", "intake_max_bytes"),
        ("max_body_bytes", "max_held_body_bytes_per_address"),
        ("max_held_body_bytes_per_address", "max_held_body_bytes"),
    ):
        value, bound = getattr(limits, smaller), getattr(limits, larger)
        if value > bound:
            raise ConfigError(
                f"{table.where(smaller)}: {value} is more than {larger}, which is {bound}; lower {smaller} "
                f"or raise {larger}"
            )


def check_binance(binance: BinanceConfig, table: Table) -> None:
    if binance.exchange_info is not None:
        try:
            parse_rules(binance.exchange_info)
        except msgspec.MsgspecError as error:
            raise ConfigError(
                f"{table.where('exchange_info')}: {error}; give Binance's answer to /api/v3/exchangeInfo as it is"
            ) from error


def check_raft(raft: RaftConfig, table: Table) -> None:
    # Two lost heartbeats must not start an election. And an isolated leader must not step down before the others have
    # had time to elect a new one.
    for key, times, smaller in (
        ("election_timeout_min_s", 3, "heartbeat_s"),
        ("election_timeout_max_s", 1, "election_timeout_min_s"),
        ("fallback_timeout_s", 1, "election_timeout_max_s"),
    ):
        value, bound = getattr(raft, key), times * getattr(raft, smaller)
        if value <= bound:
            words = f"{times} times {smaller}" if times > 1 else smaller
            raise ConfigError(f"{table.where(key)}: {value} must be greater than {words}; raise it above {bound:g}")


def check_security(security: SecurityConfig, table: Table, node_count: int) -> None:
    _check_proxies(security, table)
    missing = [key for key in TLS_FILES if getattr(security, key) is None]
    has_some = len(missing) < len(TLS_FILES) or security.ca_key_file is not None
    if missing and (has_some or security.require_client_certificates):
        why = "TLS needs all three files" if has_some else "client certificates need TLS"
        raise ConfigError(
            f"{table.where(missing[0])}: missing; {why}. Create the files with `raftbook certs init` and "
            f'`raftbook certs node ID`, then write {missing[0]} = "{TLS_FILES[missing[0]]}"'
        )
    for key in ("certificate_file", "key_file"):
        path = getattr(security, key)
        if path is not None and "{id}" not in path and node_count > 1 and key not in table.variables:
            raise ConfigError(
                f"{table.where(key)}: {shortened(path)} is the same file for all {node_count} nodes; write "
                f'{{id}} in place of the node\'s id: {key} = "{TLS_FILES[key]}"'
            )


def _check_proxies(security: SecurityConfig, table: Table) -> None:
    for proxy in security.trusted_proxies:
        try:
            network = ipaddress.ip_network(proxy)
        except ValueError as error:
            raise ConfigError(
                f"{table.where('trusted_proxies')}: {shortened(proxy)} is not an IP address or network "
                f'({error}); write for example ["10.0.0.7", "10.1.0.0/24"]'
            ) from error
        if network.prefixlen == 0:
            raise ConfigError(
                f"{table.where('trusted_proxies')}: {proxy} includes every address, so any client could "
                "pretend to be another one; list only the addresses of your proxies"
            )


def check_nodes(nodes: Sequence[tuple[NodeConfig, Table]], security: SecurityConfig, file: str) -> None:
    if not nodes:
        raise ConfigError(f"{file}: there are no nodes; add a [[nodes]] table with id, peer_address and api_address")
    founder_count = sum(not node.joins for node, _ in nodes)
    if founder_count > MAX_NODES:
        raise ConfigError(
            f"{file}: there are {founder_count} nodes, but at most {MAX_NODES} are supported; remove some"
        )
    if founder_count == 0:
        raise ConfigError(
            f"{file}: every node has joins = true, so there is no cluster to join; add the [[nodes]] table of a node "
            "that belongs to the cluster, without joins"
        )
    taken: dict[Address, str] = {}
    for number, (node, table) in enumerate(nodes):
        if any(node.id == other.id for other, _ in nodes[:number]):
            raise ConfigError(f"{table.where('id')}: {node.id!r} is used more than once; give each its own id")
        for key in ("peer_address", "api_address", "fix_address"):
            if (text := getattr(node, key)) is None:
                continue
            address = _checked_address(text, security, table.where(key))
            if address in taken:
                raise ConfigError(f"{table.where(key)}: {text} is also the {taken[address]}; give each its own port")
            taken[address] = f"{key} of node {node.id}"
        if node.listen_host is not None:
            check_listen_host(node, security, table.where("listen_host"))


def check_listen_host(node: NodeConfig, security: SecurityConfig, where: str) -> None:
    host = node.listen_host or ""
    try:
        ip = ipaddress.ip_address(host)
    except ValueError:
        ip = None
    if ip is None or ip.is_multicast or "%" in host:
        raise ConfigError(
            f"{where}: {shortened(host)} is not an IP address of a machine; write one without a port, such as "
            '"10.0.0.1", or "0.0.0.0" for all addresses'
        )
    if not ip.is_loopback:
        _check_protected(host, security, where, "127.0.0.1")
    ports = [parse_address(text).port for text in (node.peer_address, node.api_address, node.fix_address) if text]
    if len(set(ports)) < len(ports):
        raise ConfigError(f"{where}: two addresses of node {node.id} have the same port; give each its own port")


def _check_protected(host: str, security: SecurityConfig, where: str, on_loopback: str) -> None:
    """Raises ConfigError unless TLS and keys are on. Call it for a host that other machines can reach."""
    if not (security.has_tls and security.require_keys):
        files = "ca_file, certificate_file and key_file (created by `raftbook certs init` and `raftbook certs node ID`)"
        conditions = ((files, security.has_tls), ("require_keys = true", security.require_keys))
        lacking = " and ".join(words for words, is_met in conditions if not is_met)
        raise ConfigError(
            f"{where}: {shortened(host)} is not a loopback address; to listen on a network, a node "
            f'needs TLS and keys: add {lacking} to [security], or write "{on_loopback}"'
        )


def _checked_address(text: str, security: SecurityConfig, where: str) -> Address:
    """Validates HOST:PORT, and returns it normalized, so that two spellings of one address compare equal."""
    try:
        address = parse_address(text)
    except ConfigError as error:
        raise ConfigError(f'{where}: {error}; write for example "127.0.0.1:7101"') from error
    if address.host == "localhost":
        return Address("127.0.0.1", address.port)
    try:
        ip = ipaddress.ip_address(address.host)
    except ValueError:
        ip = None
    if ip is not None and ip.is_loopback:
        return Address(str(ip), address.port)
    _check_protected(address.host, security, where, f"127.0.0.1:{address.port}")
    if ip is not None and (ip.is_unspecified or ip.is_multicast):
        raise ConfigError(
            f"{where}: {address.host} is not the address of one machine, so nobody can connect to it; write "
            "the address or host name at which the others reach this machine, and this one as listen_host"
        )
    if ip is None and not (HOST_NAME_PATTERN.fullmatch(address.host) and ADDRESS_PATTERN.fullmatch(text)):
        raise ConfigError(
            f"{where}: {shortened(address.host)} is not a valid host name; write one such as n1.example.com"
        )
    return Address(str(ip) if ip is not None else address.host.lower(), address.port)


def check_account_limits(tables: Sequence[tuple[Command, Table]]) -> None:
    seen: set[str | None] = set()
    for command, table in tables:
        assert isinstance(command, SetAccountLimits)
        if command.account in seen:
            whose = "the venue (without `account`)" if command.account is None else f"account {command.account}"
            raise ConfigError(f"{table.file}: {table.header} is the second table for {whose}; make one of them")
        if command.max_open_orders is None and command.allowance is None:
            raise ConfigError(f"{table.file}: {table.header} sets no limit; add max_open_orders or allowance")
        seen.add(command.account)


def check_founding(founding: Sequence[tuple[Command, Table]]) -> None:
    """Runs the founding commands in a scratch exchange, and raises ConfigError for the first that is refused."""
    commands = tuple(command for command, _ in founding)
    # Run the commands at the latest possible time. A command whose deadline (`not_after`) could pass before the cluster
    # starts is then refused here.
    entry = Entry(MAX_INTEGER, (Run("configuration", 1, commands),))
    exchange = Exchange(feature_level=NEWEST_LEVEL)
    executions = exchange.apply(1, entry)
    assets: set[str] = set()
    for execution, (command, table) in zip(executions, founding, strict=True):
        if isinstance(command, AddAsset):
            if command.asset in assets:  # The exchange would treat a repeated asset as a correction.
                raise ConfigError(f"{table.file}: {table.header} asset exists; correct it there")
            assets.add(command.asset)
        refusal = execution.events[-1]
        if isinstance(refusal, Rejection):
            why = refusal.detail or refusal.reason.value.replace("_", " ")
            if isinstance(command, AddInstrument) and (choices := choices_of_steps(command, exchange.assets)):
                why = f"{why}: {choices}"
            raise ConfigError(f"{table.file}: {table.header} {why}; correct it there")


def symbols_of(instruments: Sequence[AddInstrument], questions: Sequence[AddQuestion]) -> list[str]:
    answers = [symbol for one in questions for symbol in symbols_added(one)]
    return [*(one.symbol for one in instruments), *answers]


def other_than_configured(config: Config, exchange: Exchange) -> dict[str, list[str]]:
    """Returns the names of the configured instruments, questions and schedules that differ from the exchange's."""

    def schedule_of(symbol: str) -> Schedule:
        found = exchange.schedule(symbol) if symbol in exchange.instruments else None
        return (found or NO_SCHEDULE)._replace(offsets=None)

    fresh = Exchange(feature_level=NEWEST_LEVEL)
    fresh.apply(1, Entry(1, (Run("configuration", 1, (*config.assets, *config.questions)),)))
    configured = {one.symbol: Schedule._make(one[1:-1]) for one in config.schedules}
    configured |= {
        name: Schedule(end_time=one.end_time) for one in config.questions if one.end_time for name in symbols_added(one)
    }
    configured |= {one.symbol: Schedule(end_time=one.end_time) for one in config.instruments if one.end_time}
    found = {
        "instruments": [
            one.symbol for one in config.instruments if instrument_of(one) != exchange.instruments.get(one.symbol)
        ],
        "questions": [
            one.question
            for one in config.questions
            if any(fresh.instruments.get(name) != exchange.instruments.get(name) for name in symbols_of((), [one]))
            or fresh.catalog.wordings.get(one.question) != exchange.catalog.wordings.get(one.question)
        ],
        "schedules": [
            symbol
            for symbol in symbols_of(config.instruments, config.questions)
            if configured.get(symbol, NO_SCHEDULE) != schedule_of(symbol)
        ],
    }
    return {name: symbols for name, symbols in found.items() if symbols}


def fixed_otherwise(config: Config, exchange: Exchange) -> dict[str, list[str]]:
    """Finds the configured instruments and assets that differ from the exchange in a setting that cannot change.

    Returns their names, grouped by the advice to show for them.
    """
    found: dict[str, list[str]] = {}
    for one in config.instruments:
        wanted, kept = instrument_of(one), exchange.instruments.get(one.symbol)
        if kept and (settings := [name for name in FIXED if getattr(wanted, name, None) != getattr(kept, name)]):
            found.setdefault(cannot_change(settings), []).append(one.symbol)
    for asset in config.assets:
        if exchange.assets.get(asset.asset, asset).decimals != asset.decimals:
            found.setdefault(FIXED_DECIMALS, []).append(asset.asset)
    return found


def limits_other_than_configured(config: Config, exchange: Exchange) -> list[str]:
    """Returns the accounts, or "the venue", whose `[[account_limits]]` differ from the exchange's limits.

    The list is empty during an unfinished upgrade, when the exchange has no limits yet.
    """
    venue = exchange.venue_limits
    if venue.max_open_orders is None or venue.allowance is None:
        return []
    differing = []
    for one in config.account_limits:
        found = venue if one.account is None else exchange.usage(one.account)
        if one.max_open_orders not in (None, found.max_open_orders) or one.allowance not in (None, found.allowance):
            differing.append(one.account or "the venue")
    return differing


def check_founding_admin(config: Config, node_id: str) -> None:
    """Raises ConfigError if a founder requires keys, but no admin key is configured with which to create them."""
    founds = not config.node(node_id).joins and config.cluster.id is None
    if founds and config.security.require_keys and not any(key.role is Role.ADMIN for key in config.keys):
        raise ConfigError(
            "[security] require_keys is true, but no [[keys]] table has the role admin, so nobody could "
            "create keys; create one with `raftbook account create NAME --role admin --offline`, and add the "
            "table that it prints to the configuration of every node"
        )


def check_proxy(security: SecurityConfig, danger: str, remedy: str) -> None:
    """Raises ConfigError if a proxy without a login leads to a server. Call it if the server asks nobody who they are.

    `danger` says what a visitor could do, and `remedy` names the setting that prevents it.
    """
    if security.is_open_to_proxy:
        raise ConfigError(
            f"[security] trusted_proxies or allowed_origins is set for a proxy, so everybody who reaches the proxy "
            f"{danger}; set {remedy} = true. If the proxy has a login that lets only administrators in, set "
            "proxy_has_login = true instead"
        )
