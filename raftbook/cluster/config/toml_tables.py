"""Converts TOML tables and environment variables into msgspec structs. Errors name the place and the fix.

It knows no particular table: each field declares its own type, bounds and example.
"""

import difflib
import tomllib
from collections.abc import Mapping, Sequence
from datetime import date
from enum import StrEnum
from typing import Annotated, NamedTuple, get_args, get_origin

import msgspec
from msgspec import NODEFAULT, Struct

from raftbook.errors import ConfigError


class Table(NamedTuple):
    """One table of a file, with the environment variables that override its keys."""

    file: str
    header: str
    values: Mapping[str, object]
    variables: Mapping[str, str]
    """For each key set by an environment variable, the name of that variable."""
    is_dict: bool = False

    def example(self, key: str, value: object) -> str:
        written = f"{key!r}: {msgspec.to_builtins(value)!r}" if self.is_dict else f"{key} = {format_value(value)}"
        return f"for example, write {written}"

    def where(self, key: str) -> str:
        """Returns the source of `key` for an error message: its variable, or its file and table."""
        return f"variable {self.variables[key]}" if key in self.variables else f"{self.file}: {self.header} {key}"


class Document(NamedTuple):
    """A parsed configuration file. `file` is its name in error messages, and `environ` the process's environment."""

    file: str
    tables: Mapping[str, object]
    environ: Mapping[str, str]
    is_dict: bool
    """Whether the tables came from a Python dict. Advice in error messages then uses Python syntax, not TOML."""

    def table[StructT: Struct](self, name: str, struct: type[StructT]) -> tuple[StructT, Table]:
        """Converts the table [name], which may be absent, to `struct`. Raises ConfigError for a bad key or value."""
        values = self.tables.get(name, {})
        if not isinstance(values, dict):
            form = f"{name!r}: {{...}}" if self.is_dict else f"[{name}] above its keys"
            raise ConfigError(f"{self.file}: {name} is a single table; write {form}")
        variables = {key: variable_name(name, key) for key in struct.__struct_fields__}
        given = {key: variable for key, variable in variables.items() if variable in self.environ}
        merged = values | {key: self.environ[variable] for key, variable in given.items()}
        table = Table(self.file, name if self.is_dict else f"[{name}]", merged, given, self.is_dict)
        return _convert(table, struct), table

    def list_of_tables[StructT: Struct](self, name: str, struct: type[StructT]) -> list[tuple[StructT, Table]]:
        return [(_convert(table, struct), table) for table in self.rows(name)]

    def rows(self, name: str) -> list[Table]:
        """The tables [[name]] in the order of the file."""
        rows = self.tables.get(name, [])
        if not isinstance(rows, list | tuple) or not all(isinstance(row, dict) for row in rows):
            form = f"{name!r}: [{{...}}, {{...}}]" if self.is_dict else f"[[{name}]] above the keys of each one"
            raise ConfigError(f"{self.file}: {name} is a list of tables; write {form}")
        header = name if self.is_dict else f"[[{name}]]"
        return [Table(self.file, f"{header} no. {at}:", row, {}, self.is_dict) for at, row in enumerate(rows, 1)]


def parse_toml(text: str, file: str) -> dict[str, object]:
    try:
        return tomllib.loads(text.removeprefix("\ufeff"))  # Strip the byte-order mark that Windows editors write.
    except (ValueError, RecursionError) as error:  # RecursionError: thousands of nested brackets.
        spaced = (number for number, line in enumerate(text.split("\n"), 1) if "\xa0" in line or "\u202f" in line)
        has_space = any(f"(at line {number}," in str(error) for number in spaced)
        how = "that line has a no-break space, so type it again with plain spaces" if has_space else "correct the file"
        raise ConfigError(f"{file}: not valid TOML: {error}; {how}") from error


def parse_document(
    text: str | Mapping[str, object], *, file: str, environ: Mapping[str, str], known_tables: Sequence[str]
) -> Document:
    tables = parse_toml(text, file) if isinstance(text, str) else text
    for name in tables:
        if name not in known_tables:
            raise ConfigError(f"{file}: there is no table {shortened(name)}; {nearest(name, known_tables)}")
    return Document(file, tables, environ, is_dict=tables is text)


def variable_name(table: str, key: str) -> str:
    return f"RAFTBOOK_{table}_{key}".upper()


def nearest(word: str, known: Sequence[str]) -> str:
    """Returns a hint for an unknown `word`: the closest known name, or else a list of all."""
    matches = difflib.get_close_matches(str(word), known, n=1, cutoff=0.5)
    return f"did you mean {matches[0]}?" if matches else f"known names: {', '.join(known)}"


def shortened(value: object) -> str:
    text = repr(value)
    return text if len(text) <= 60 else f"{text[:57]}..."


def format_value(value: object) -> str:
    """Formats a string, number, boolean, list or table as a TOML value."""
    if isinstance(value, dict):
        return f"{{{', '.join(f'{key} = {format_value(item)}' for key, item in value.items())}}}"
    if isinstance(value, list | tuple):
        return f"[{', '.join(format_value(item) for item in value)}]"
    if isinstance(value, str):
        # Encode the string as JSON. TOML has the same escapes, but needs DEL escaped too.
        return msgspec.json.encode(str(value)).decode().replace("\x7f", "\\u007f")
    return str(value).lower() if isinstance(value, bool | date) else repr(value)


def _convert[StructT: Struct](table: Table, struct: type[StructT]) -> StructT:
    fields = {field.name: field for field in msgspec.structs.fields(struct)}
    for key in table.values:
        if key not in fields:
            raise ConfigError(f"{table.where(key)}: there is no such key; {nearest(key, list(fields))}")
    converted: dict[str, object] = {}
    for key, field in fields.items():
        if key not in table.values:
            if field.required:
                raise ConfigError(f"{table.where(key)}: missing; {_advice(table, field)}")
            continue
        value = table.values[key]
        if key in table.variables and _is_list(field.type):
            value = [item.strip() for item in str(value).split(",") if item.strip()]
        try:
            # An environment variable is always text, so let msgspec convert it to a number (`strict=False`).
            converted[key] = msgspec.convert(value, field.type, strict=key not in table.variables)
        except msgspec.ValidationError as error:
            raise ConfigError(
                f"{table.where(key)}: expected {_expectation(field, error)}, not {shortened(value)}; "
                f"{_advice(table, field)}"
            ) from error
    return struct(**converted)


def _is_list(hint: object) -> bool:
    """Whether the type is a tuple, whose items an environment variable separates with commas."""
    return _is_list(get_args(hint)[0]) if get_origin(hint) is Annotated else get_origin(hint) is tuple


def _expectation(field: msgspec.structs.FieldInfo, error: msgspec.ValidationError) -> str:
    if isinstance(field.type, type) and issubclass(field.type, StrEnum):
        return " or ".join(format_value(member) for member in field.type)
    for meta in getattr(field.type, "__metadata__", ()):
        if meta.description is not None:
            return str(meta.description)
    # Extract the expected type from msgspec's "Expected `int` >= 1024" or "Expected `int`, got `str`".
    return str(error).removeprefix("Expected ").partition(", got ")[0].replace("`", "")


def _advice(table: Table, field: msgspec.structs.FieldInfo) -> str:
    has_default = field.default not in (NODEFAULT, None, ())
    example = field.default if has_default else field.type.__metadata__[0].examples[0]
    if field.name in table.variables:
        return f"for example, set it to {','.join(example) if isinstance(example, list) else example}"
    return table.example(field.name, example)
