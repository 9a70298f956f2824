"""Schedules in TOML: the tables `[[schedules]]`, and the file of `raftbook instrument schedule`."""

import time
from collections.abc import Iterable, Sequence
from datetime import date
from typing import Final

import msgspec

from raftbook.cluster.config.toml_tables import Table, nearest, parse_toml, shortened
from raftbook.engine.markets.schedules import fault_of_schedule
from raftbook.errors import ConfigError, InvalidCommandError
from raftbook.formats.json import Json, command_from_fields, command_to_json
from raftbook.formats.json.typed.iso_times import mistaken_unit, parse_time
from raftbook.time_zones import warning_of_days, with_offsets
from raftbook.vocabulary.commands import SetSchedule
from raftbook.vocabulary.records import Schedule
from raftbook.vocabulary.types import NEWEST_LEVEL

KEYS: Final = tuple(name for name in Schedule._fields if name != "offsets")


def schedule_in_file(text: str, file: str) -> Json:
    """Parses a schedule file into the fields of `set_schedule`, without the symbol. Raises ConfigError."""
    fields = command_to_json(_schedule_of(Table(file, "key", parse_toml(text, file), {}), "any"))
    if not fields.keys() & {*KEYS}:
        raise ConfigError(f"{file}: there is no schedule in it; to remove one, use --remove")
    return {key: fields[key] for key in KEYS if key in fields}


def _schedule_of(table: Table, symbol: str) -> SetSchedule:
    """Converts a table to a SetSchedule, still without offsets. Raises ConfigError, also for a key not in KEYS."""
    for key in table.values:
        if key not in KEYS:
            raise ConfigError(f"{table.where(key)}: there is no such key; {nearest(key, KEYS)}")
    fields = msgspec.to_builtins(dict(table.values))  # Dates and times become ISO 8601 text.
    fields |= end_time_in(table)
    try:
        command = command_from_fields("set_schedule", {**fields, "symbol": symbol})
    except InvalidCommandError as error:
        raise ConfigError(f"{table.file}: {table.header} {error}") from error
    assert isinstance(command, SetSchedule)
    return command


def end_time_in(table: Table) -> Json:
    """Returns {"end_time": nanoseconds} for the table's `end_time`, or {} if it has none."""
    if not isinstance(given := table.values.get("end_time"), date | str | int):
        return {}
    try:
        end_time = parse_time(str(msgspec.to_builtins(given)))
    except ValueError as error:
        raise ConfigError(f"{table.where('end_time')}: {error}") from error
    if mistake := mistaken_unit(end_time):
        raise ConfigError(f"{table.where('end_time')}: {mistake}")
    return {"end_time": end_time}


def schedules_of(tables: Iterable[Table], instruments: Sequence[str]) -> tuple[SetSchedule, ...]:
    """Returns a SetSchedule for each symbol. A past `end_time` is allowed, since the file is read at every start."""
    found: dict[str, SetSchedule] = {}
    for table in tables:
        values = dict(table.values)
        symbols, where = values.pop("symbols", None), table.where("symbols")
        if not isinstance(symbols, list) or not symbols or not all(isinstance(symbol, str) for symbol in symbols):
            raise ConfigError(f"{where}: expected a list of symbols; {table.example('symbols', ['ACME'])}")
        for symbol in symbols:
            if symbol not in instruments:
                hint = nearest(symbol, instruments) if instruments else "add it there"
                raise ConfigError(f"{where}: {shortened(symbol)} is not one of the [[instruments]]; {hint}")
            if symbol in found:
                raise ConfigError(f"{where}: {symbol} has a schedule already; give each instrument only one")
            found[symbol] = _checked(_schedule_of(table._replace(values=values), symbol), table)
    return tuple(found.values())


def _checked(command: SetSchedule, table: Table) -> SetSchedule:
    try:
        fault = fault_of_schedule(Schedule._make(with_offsets(command, time.time_ns())[1:-1]), NEWEST_LEVEL)
    except InvalidCommandError as error:
        fault = str(error)
    if fault := fault or warning_of_days(command):
        raise ConfigError(f"{table.file}: {table.header} {fault}")
    return command
