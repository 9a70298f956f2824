"""Reads and writes a cluster's configuration: a TOML file, whose keys environment variables can override.

    config = load_config("local-3", os.environ)        # a path, or the name of a built-in configuration
    config.node("n1").api_address

All values are validated here, once. Every fault raises a one-sentence ConfigError that names the file (or variable),
the key, the problem and the fix.

The keys of tables that occur only once may also be set as RAFTBOOK_<TABLE>_<KEY>: RAFTBOOK_CLUSTER_DURABILITY,
RAFTBOOK_LIMITS_MAX_BODY_BYTES, RAFTBOOK_RAFT_HEARTBEAT_S.
"""

import importlib.resources
import re
from collections.abc import Iterator, Mapping
from importlib.resources.abc import Traversable
from itertools import chain
from pathlib import Path
from typing import Any, Final, get_type_hints

import msgspec
from msgspec import Struct

from raftbook.cluster.config.checks import (
    PATH_KEYS,
    check_account_limits,
    check_binance,
    check_founding,
    check_limits,
    check_nodes,
    check_raft,
    check_security,
    symbols_of,
)
from raftbook.cluster.config.cluster import Config, NodeConfig, SecurityConfig
from raftbook.cluster.config.schedules import end_time_in, schedules_of
from raftbook.cluster.config.toml_tables import Document, Table, format_value, nearest, parse_document, variable_name
from raftbook.errors import ConfigError, InvalidCommandError
from raftbook.formats.json import command_from_fields, command_to_json
from raftbook.vocabulary.commands import Command, SetSchedule

MAX_FILE_BYTES: Final = 1 << 25
"""Room for 55,000 items, each with an asset and a market in 600 bytes."""

_SHIPPED_NAME: Final = re.compile(r"[a-z0-9][a-z0-9-]*", re.ASCII)
_SERVICE_LINK: Final = re.compile(r"_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_\w+)?)")
"""The endings of the variables that Kubernetes sets for each service, such as RAFTBOOK_FIX_PORT for raftbook-fix."""
_OPS: Final = {
    "assets": "add_asset",
    "instruments": "add_instrument",
    "questions": "add_question",
    "deposits": "deposit",
    "keys": "create_key",
    "account_limits": "set_account_limits",
}
"""For each array of tables that becomes commands, the `op` of the JSON command with the same fields."""
FOUNDING: Final = ("assets", "instruments", "questions", "schedules", "deposits", "keys", "account_limits")
"""The lists of tables that only a new cluster uses."""

_LISTS: Final = ("nodes", *FOUNDING)
"""Tables that occur several times."""
_SINGLE: Final[Mapping[str, type[Struct]]] = {
    name: kind for name, kind in get_type_hints(Config).items() if name not in _LISTS
}


def load_config(path_or_name: str | Path, environ: Mapping[str, str], *, defaults: Mapping[str, object] = {}) -> Config:
    """Loads a configuration from a file, or a built-in one by name ("local-3"). `environ` may override keys."""
    text, folder = read_named(path_or_name, shipped_configs(), kind="configuration")
    return parse_config(text, file=str(path_or_name), environ=environ, folder=folder, defaults=defaults)


def read_named(path_or_name: str | Path, shipped: Mapping[str, Traversable], *, kind: str) -> tuple[str, Path]:
    """Returns the text of a file, or of a built-in file by name, and the folder that its paths are relative to."""
    file = str(path_or_name)
    if Path(path_or_name).is_file() or not _SHIPPED_NAME.fullmatch(file):
        return read_text(Path(path_or_name), file), Path(path_or_name).parent
    if file not in shipped:
        raise ConfigError(
            f"there is no {kind} {file!r}; give the path of a TOML file or the name of a built-in one "
            f"({', '.join(shipped)})"
        )
    return read_text(shipped[file], file), Path()


def parse_config(
    text: str | Mapping[str, object],
    *,
    file: str,
    environ: Mapping[str, str],
    folder: Path = Path(),
    defaults: Mapping[str, object] = {},
) -> Config:
    """Builds a Config from `text` (TOML, or its parsed tables) and `environ`. `file` is its name in error messages.

    Paths in `text` are relative to `folder`. `defaults` supplies the tables that `text` leaves out.
    """
    document = parse_document(text, file=file, environ=environ, known_tables=Config.__struct_fields__)
    document = document._replace(tables={**defaults, **document.tables})
    _check_variables(environ)
    single: dict[str, tuple[Any, Table]] = {name: document.table(name, kind) for name, kind in _SINGLE.items()}
    nodes = document.list_of_tables("nodes", NodeConfig)
    founding = {name: list(_founding_commands(document, name)) for name in _OPS}
    security, security_table = single["security"]
    check_limits(*single["limits"])
    check_raft(*single["raft"])
    check_binance(*single["binance"])
    check_security(security, security_table, len(nodes))
    check_nodes(nodes, security, file)
    check_account_limits(founding["account_limits"])
    check_founding([*chain.from_iterable(founding.values())])
    values: dict[str, Any] = {name: value for name, (value, _) in single.items()}
    values["nodes"] = tuple(node for node, _ in nodes)
    values["security"] = with_paths_in(folder, security, security_table)
    values |= {name: tuple(command for command, _ in rows) for name, rows in founding.items()}
    values["schedules"] = schedules_of(
        document.rows("schedules"), symbols_of(values["instruments"], values["questions"])
    )
    ending = symbols_of(*([one for one in values[name] if one.end_time] for name in ("instruments", "questions")))
    if twice := [one.symbol for one in values["schedules"] if one.symbol in ending]:
        raise ConfigError(
            f"{file}: {twice[0]} has a schedule, and it or its question an end_time; move that to the schedule"
        )
    return Config(**values)


def _founding_commands(document: Document, name: str) -> Iterator[tuple[Command, Table]]:
    for number, table in enumerate(document.rows(name), 1):
        # Accept `id` as well as `key_id`, since earlier releases used that name.
        fields = {"key_id" if key == "id" else key: value for key, value in table.values.items()}
        if name in ("instruments", "questions"):
            fields |= end_time_in(table)
        if name == "instruments":
            fields.setdefault("quantity_decimals", 0)
        elif name == "deposits":
            fields.setdefault("reference", f"configuration-{number}")
        try:
            yield command_from_fields(_OPS[name], fields), table
        except InvalidCommandError as error:
            raise ConfigError(f"{table.file}: {table.header} {error}") from error


def dumps(config: Config) -> str:
    """Returns `config` as TOML, without the keys that have their default. `parse_config` reads it back unchanged."""
    lines: list[str] = []
    for name, value in msgspec.structs.asdict(config).items():
        for table in value if isinstance(value, tuple) else (value,):
            given = [f"{key} = {format_value(field)}" for key, field in _given(table).items()]
            if given:
                lines += [f"[[{name}]]" if isinstance(value, tuple) else f"[{name}]", *given, ""]
    return "\n".join(lines)


def _given(table: Struct | Command) -> dict[str, object]:
    """Returns the keys and values of a table that differ from their defaults."""
    if isinstance(table, Struct):
        values = msgspec.structs.asdict(table)
        return {key.name: values[key.name] for key in msgspec.structs.fields(table) if values[key.name] != key.default}
    fields = {key: value for key, value in command_to_json(table).items() if key != "op"}
    return {"symbols": [fields.pop("symbol")], **fields} if isinstance(table, SetSchedule) else fields


def with_paths_in(folder: Path, security: SecurityConfig, table: Table) -> SecurityConfig:
    """Returns `security` with its paths resolved against `folder`. Paths from environment variables are unchanged."""
    given = {key: getattr(security, key) for key in PATH_KEYS if key not in table.variables}
    return msgspec.structs.replace(
        security, **{key: str(folder / path) for key, path in given.items() if path is not None}
    )


def read_text(source: Path | Traversable, file: str) -> str:
    try:
        with source.open("rb") as stream:
            raw = stream.read(MAX_FILE_BYTES + 1)
        if len(raw) > MAX_FILE_BYTES:
            raise ConfigError(
                f"{file}: a configuration may have at most {MAX_FILE_BYTES >> 20} MiB; list fewer assets and "
                "instruments, and add the others with `raftbook submit --file`"
            )
        return raw.decode()
    except OSError as error:
        reason = (error.strerror or str(error)).lower()
        raise ConfigError(f"{file}: cannot be read ({reason}); give the path of a TOML file") from error
    except UnicodeDecodeError as error:
        raise ConfigError(f"{file}: not UTF-8 at byte {error.start}; save it as UTF-8 text") from error


def shipped_configs() -> dict[str, Traversable]:
    """Returns the built-in configurations by name. They are in the installed package, or beside it in a checkout."""
    return _toml_files(_shipped_folder())


def shipped_shard_maps() -> dict[str, Traversable]:
    """Returns the built-in shard maps by name, for raftbook/extras/shards."""
    return _toml_files(_shipped_folder() / "shards")


def _shipped_folder() -> Traversable:
    package = importlib.resources.files("raftbook")
    folder = package / "cluster_configs"
    return folder if folder.is_dir() else Path(str(package)).parent / "cluster_configs"


def _toml_files(folder: Traversable) -> dict[str, Traversable]:
    files = {file.name.removesuffix(".toml"): file for file in folder.iterdir() if file.name.endswith(".toml")}
    return dict(sorted(files.items()))


def _check_variables(environ: Mapping[str, str]) -> None:
    known = [variable_name(table, key) for table, struct in _SINGLE.items() for key in struct.__struct_fields__]
    prefixes = tuple(variable_name(table, "") for table in _SINGLE)
    services = [variable.removesuffix("_SERVICE_HOST") for variable in environ if variable.endswith("_SERVICE_HOST")]
    for variable in sorted(environ):
        if any(
            variable.startswith(service) and _SERVICE_LINK.fullmatch(variable, len(service)) for service in services
        ):
            continue
        if variable.startswith(tuple(variable_name(name, "") for name in _LISTS)):
            raise ConfigError(
                f"variable {variable}: {', '.join(_LISTS[:-1])} and {_LISTS[-1]} can only be set in the file; unset "
                "the variable"
            )
        if variable.startswith(prefixes) and variable not in known:
            raise ConfigError(f"variable {variable}: there is no such variable; {nearest(variable, known)}")
