"""Parses a gateway's TOML file, which lists the shards. It is checked as strictly as a cluster's configuration.

    [gateway]
    name = "two-shards"
    [[shards]]
    name = "shard-1"       # also the name of its cluster, unless `cluster` gives that
    nodes = ["http://127.0.0.1:8101", "http://127.0.0.1:8102"]     # the other nodes are discovered
    symbols = ["ACME"]

The tables [limits] and [security] are as in a cluster's configuration, for the gateway's own clients; it has no keys.

Each mistake raises a one-sentence ConfigError: which file, which key, what is wrong, and what to write.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from msgspec import Struct
from msgspec.structs import replace

from raftbook.cluster.config.checks import check_limits, check_security
from raftbook.cluster.config.cluster import LimitsConfig, SecurityConfig
from raftbook.cluster.config.cluster_file import read_named, shipped_shard_maps, with_paths_in
from raftbook.cluster.config.toml_tables import Table, parse_document, shortened
from raftbook.errors import ConfigError
from raftbook.extras.shards.shard_map import Name, Shard, ShardMap


class _Gateway(Struct, frozen=True, kw_only=True):
    name: Name


class _Tables(Struct):
    gateway: _Gateway
    shards: tuple[Shard, ...]
    limits: LimitsConfig
    security: SecurityConfig


class GatewayFile(NamedTuple):
    """A parsed gateway file. `limits` and `security` are as for a node, and apply to the gateway's own clients."""

    shard_map: ShardMap
    limits: LimitsConfig
    security: SecurityConfig


def load_gateway_file(path_or_name: str | Path) -> GatewayFile:
    """Loads the file at this path, or the shipped file of this name, such as "two-shards"."""
    text, folder = read_named(path_or_name, shipped_shard_maps(), kind="shard map")
    return parse_gateway_file(text, file=str(path_or_name), folder=folder)


def parse_gateway_file(text: str, *, file: str, folder: Path = Path()) -> GatewayFile:
    """Parses TOML `text`. `file` is its name in error messages. Paths in it are relative to `folder`."""
    document = parse_document(text, file=file, environ={}, known_tables=_Tables.__struct_fields__)
    gateway, _ = document.table("gateway", _Gateway)
    limits, limits_table = document.table("limits", LimitsConfig)
    check_limits(limits, limits_table)
    security, security_table = document.table("security", SecurityConfig)
    check_security(security, security_table, node_count=1)
    if security.require_keys:
        raise ConfigError(
            f"{security_table.where('require_keys')}: a gateway has no API keys of its own; remove this line, "
            "and write require_client_certificates = true"
        )
    shards = document.list_of_tables("shards", Shard)
    if not shards:
        raise ConfigError(f"{file}: there are no shards; add a [[shards]] table with name, nodes and symbols for each")
    names: set[str] = set()
    owners: dict[str, str] = {}
    for shard, table in shards:
        if shard.name in names:
            raise ConfigError(
                f"{table.where('name')}: another shard is also called {shard.name}; give each its own name"
            )
        names.add(shard.name)
        for url in shard.nodes:
            _check_url(url, shard, table)
        _claim(shard.symbols, shard.name, owners, table.where("symbols"))
        _claim([url.rstrip("/") for url in shard.nodes], shard.name, owners, table.where("nodes"))
    paths = [shard.ca_file and str(folder / shard.ca_file) for shard, _ in shards]
    shard_map = ShardMap(
        gateway.name, [replace(shard, ca_file=path) for (shard, _), path in zip(shards, paths, strict=True)]
    )
    return GatewayFile(shard_map, limits, with_paths_in(folder, security, security_table))


def _check_url(url: str, shard: Shard, table: Table) -> None:
    try:
        parts = urlsplit(url)
        is_url = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port is not None
    except ValueError:  # An invalid port.
        is_url = False
    if not is_url or url.rstrip("/") != f"{parts.scheme}://{parts.netloc}":
        raise ConfigError(
            f"{table.where('nodes')}: {shortened(url)} is not the URL of a node; write for example "
            "http://127.0.0.1:8101"
        )
    if parts.scheme == "http" and shard.ca_file is not None:
        raise ConfigError(f"{table.where('nodes')}: {url} does not use TLS; write https://, or remove ca_file")


def _claim(values: Sequence[str], shard: str, owners: dict[str, str], where: str) -> None:
    """Records `shard` as the owner of `values`. Raises ConfigError if a value already has an owner."""
    for value in values:
        owner = owners.get(value)
        if owner is not None:
            place = "here twice" if owner == shard else f"also in shard {owner}"
            raise ConfigError(f"{where}: {value} is {place}; list it only once")
        owners[value] = shard
