"""Shell completion for names that only a configuration or a running node knows.

The shell waits for the suggestions. So a node has little time to answer, and if none does, there are no suggestions and
no message. options.py completes the words of options such as --side. Typer leaves out suggestions that do not begin
with the incomplete word.
"""

import os
from pathlib import Path
from typing import Final
lazy import asyncio

import typer

from raftbook.errors import RaftbookError
lazy from cli.common.access import Access, open_client
lazy from raftbook.client import Instrument
lazy from raftbook.cluster.config.cluster_file import load_config, shipped_configs, shipped_shard_maps

PATIENCE_S: Final = 0.5
DEFAULT_CONFIG: Final = "local-3"
"""The shipped configuration whose node ids are suggested if there is no --config yet."""


def symbols(context: typer.Context) -> list[tuple[str, str]]:
    """The instruments of the node that the command would talk to."""

    async def ask() -> list[Instrument]:
        given = {name: value for name in Access._fields if (value := context.params.get(name)) is not None}
        async with open_client(Access(**given), timeout_s=PATIENCE_S) as client, asyncio.timeout(PATIENCE_S):
            return await client.instruments()

    try:
        found = asyncio.run(ask())
    except RaftbookError, TimeoutError:
        return []  # No node answers, and a message would disturb the command line.
    return [(instrument["symbol"], instrument["status"]) for instrument in found]


def configs(incomplete: str) -> list[str]:
    """The names of the shipped configurations, and the TOML files and folders that match."""
    return [*shipped_configs(), *_toml_files(incomplete)]


def shard_maps(incomplete: str) -> list[str]:
    return [*shipped_shard_maps(), *_toml_files(incomplete)]


def _toml_files(incomplete: str) -> list[str]:
    folder, _, start = incomplete.rpartition("/")
    found = []
    for path in sorted(Path(f"{folder}/" if folder else ".").glob(f"{start}*")):
        name = f"{folder}/{path.name}" if folder or incomplete.startswith("/") else path.name
        if path.name.startswith(".") and not start:
            continue
        if path.is_dir():
            found.append(f"{name}/")
        elif path.suffix == ".toml":
            found.append(name)
    return found


def node_ids(context: typer.Context) -> list[tuple[str, str]]:
    """The nodes in the configuration of --config, or in a shipped one."""
    try:
        config = load_config(str(context.params.get("config") or DEFAULT_CONFIG), os.environ)
    except RaftbookError:
        return []  # Suggest nothing: a message would disturb the command line.
    return [(node.id, node.api_address) for node in config.nodes]
