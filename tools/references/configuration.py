"""Generates the configuration reference from raftbook/cluster/config/cluster.py, and from the commands that it names.

Each field has its type, default and limits. Its description is the docstring below the field, or the comment above it.
A comment applies to all fields up to the next empty line.
"""

import ast
import datetime as dt
import inspect
import itertools
import json
import re
import textwrap
import types
import typing
from enum import Enum
from typing import TYPE_CHECKING, Annotated, Any, Final

import msgspec
from msgspec import NODEFAULT, Meta, Struct

from raftbook.cluster.config import cluster as config
from raftbook.cluster.config.cluster import Config
from raftbook.formats.json.forms import HAVE_DEFAULTS
from raftbook.vocabulary.commands import FIELDS_SET_BY_NODES, Deposit, SetSchedule
from raftbook.vocabulary.fields import Amount, Word, expected, fields_of
from raftbook.vocabulary.types import MAX_INTEGER
from tools.references.repeated_rows import EarlierRows

if TYPE_CHECKING:
    from collections.abc import Iterator


def render() -> str:
    """Each table of the file as a section."""
    earlier = EarlierRows()
    return "\n".join(
        _section(header, kind) if issubclass(kind, Struct) else _section_of_commands(header, kind, earlier)
        for header, kind in tables()
    )


def tables() -> Iterator[tuple[str, type]]:
    """`[cluster]`, `[[nodes]]`, …, each with what it is read into, in the order of the configuration."""
    hints = typing.get_type_hints(Config)
    for name in Config.__struct_fields__:
        kind = hints[name]
        if isinstance(kind, type):
            yield f"[{name}]", kind
        else:
            yield f"[[{name}]]", typing.get_args(kind)[0]


def keys_of(kind: type) -> list[str]:
    """The keys of such a table."""
    if issubclass(kind, Struct):
        return list(kind.__struct_fields__)
    return [_key(kind, field.name) for field in fields_of(kind) if field.name not in _NOT_IN_FILES]


_NOT_IN_FILES: Final = ("not_after", "reference", "offsets", *FIELDS_SET_BY_NODES[Deposit])


def _key(command: type, field: str) -> str:
    return "symbols" if (command, field) == (SetSchedule, "symbol") else field


def _section_of_commands(header: str, command: type, earlier: EarlierRows) -> str:
    """Of tables that become commands of the log."""
    text = _Source(Config).docstrings[header.strip("[]")]
    lines = [f"## {header}", "", text, "", "| key | default | |", "|---|---|---|"]
    rows = {}
    for field in fields_of(command):
        if field.name not in _NOT_IN_FILES:
            default = "" if field.is_optional or (command, field.name) in HAVE_DEFAULTS else "required"
            default = "`0`" if field.name == "quantity_decimals" else default
            described = f"{field.kind.description} " if isinstance(field.kind, Amount) else ""
            described = described or (f"{field.added.description} " if field.added else "")
            words = f"one of {expected(field.kind)}" if isinstance(field.kind, Word) else expected(field.kind)
            key = _key(command, field.name)
            words = "a list of symbols of `[[instruments]]` or of answers" if key == "symbols" else words
            rows[f"`{key}`"] = f"| `{key}` | {default} | {described}{words[0].upper()}{words[1:]}. |"
    repeated, reference = earlier.take_out(f"[`{header}`](#{header.strip('[]')})", rows)
    return "\n".join([*lines, *(row for key, row in rows.items() if key not in repeated), "", *reference])


def _section(header: str, struct: type[Struct]) -> str:
    lines = [f"## {header}", "", inspect.cleandoc(struct.__doc__ or ""), ""]
    hints = typing.get_type_hints(struct, include_extras=True)
    source = _Source(struct)
    fields = msgspec.structs.fields(struct)
    for comment, group in itertools.groupby(fields, lambda field: source.comments.get(field.name, "")):
        lines += [comment, ""] if comment else []
        lines += ["| key | type | default | |", "|---|---|---|---|"]
        for field in group:
            hint = hints[field.name]
            words = [source.docstrings.get(field.name, ""), *_members(hint), *_bounds(hint)]
            explained = _in_cell(" ".join(word for word in words if word))
            lines.append(f"| `{field.encode_name}` | {_type(hint)} | {_default(field)} | {explained} |")
        lines.append("")
    return "\n".join(lines)


class _Source:
    """What the source of a class says of each of its members: below it, and above it."""

    def __init__(self, owner: type) -> None:
        self.docstrings: dict[str, str] = {}
        self.comments: dict[str, str] = {}
        source = textwrap.dedent(inspect.getsource(owner))
        lines = source.splitlines()
        body = ast.parse(source).body[0]
        assert isinstance(body, ast.ClassDef)
        for node, following in zip(body.body, [*body.body[1:], None], strict=True):
            target = node.target if isinstance(node, ast.AnnAssign) else None
            target = node.targets[0] if isinstance(node, ast.Assign) else target
            if not isinstance(target, ast.Name):
                continue
            if isinstance(following, ast.Expr) and isinstance(following.value, ast.Constant):
                self.docstrings[target.id] = _one_line(str(following.value.value))
            self.comments[target.id] = _one_line(_comment_above(lines, node.lineno - 1))


def _members(hint: Any) -> Iterator[str]:
    """What an enumeration and each of its members mean."""
    if isinstance(hint, type) and issubclass(hint, Enum):
        yield _one_line(hint.__doc__ or "")
        docstrings = _Source(hint).docstrings
        yield from (f'`"{member.value}"`: {docstrings[member.name]}' for member in hint if member.name in docstrings)


def _comment_above(lines: list[str], line: int) -> str:
    """The comment that heads the paragraph in which the line stands."""
    while line > 0 and lines[line - 1].strip():
        line -= 1
    comment = []
    while lines[line].strip().startswith("#"):
        comment.append(lines[line].strip().lstrip("# "))
        line += 1
    return " ".join(comment)


def _type(hint: Any) -> str:
    origin = typing.get_origin(hint)
    if origin is Annotated:
        return _type(typing.get_args(hint)[0])
    if origin in (typing.Union, types.UnionType):
        return " or ".join(_type(member) for member in typing.get_args(hint) if member is not type(None))
    if origin in (tuple, list):
        return f"list of {_type(typing.get_args(hint)[0])}"
    if isinstance(hint, type) and issubclass(hint, Enum):
        return " or ".join(f'`"{member.value}"`' for member in hint)
    names = {str: "text", int: "integer", float: "number", bool: "`true` or `false`", dt.date: "date"}
    return names.get(hint, f"`{hint}`")


def _bounds(hint: Any) -> Iterator[str]:
    """What the annotations of a type allow, in words."""
    for meta in _metas(hint):
        if meta.description:
            yield f"{meta.description[0].upper()}{meta.description[1:]}."
        if meta.ge is not None and meta.le not in (None, MAX_INTEGER):
            yield f"{meta.ge:,} to {meta.le:,}."
        elif meta.ge is not None:
            yield f"At least {meta.ge:,}."
        if meta.examples:
            yield f"Example: `{_toml(meta.examples[0])}`."


def _metas(hint: Any) -> Iterator[Meta]:
    if typing.get_origin(hint) is Annotated:
        yield from (extra for extra in typing.get_args(hint)[1:] if isinstance(extra, Meta))
    for member in typing.get_args(hint):
        if not isinstance(member, Meta):
            yield from _metas(member)


def _default(field: msgspec.structs.FieldInfo) -> str:
    if field.default is not NODEFAULT:
        return "" if field.default is None else f"`{_toml(field.default)}`"
    if field.default_factory is not NODEFAULT:
        made = field.default_factory()
        return f"`{_toml(made)}`" if made not in ((), [], None) else ""
    return "required"


def _toml(value: object) -> str:
    if isinstance(value, Enum):
        value = value.value
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, list | tuple):
        return f"[{', '.join(_toml(item) for item in value)}]"
    return json.dumps(value) if isinstance(value, str) else str(value)


def _one_line(text: str) -> str:
    return _with_values(re.sub(r"\s+", " ", text).strip())


def _with_values(text: str) -> str:
    """The text with the value of each constant of config.py instead of its name."""
    return re.sub(r"DEFAULT_[A-Z_]+", lambda match: f"{getattr(config, match[0]):,}", text)


def _in_cell(text: str) -> str:
    """Bars of the prose are escaped; those within code are no borders of a cell."""
    return "`".join(part if index % 2 else part.replace("|", "\\|") for index, part in enumerate(text.split("`")))
