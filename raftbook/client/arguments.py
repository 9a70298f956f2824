"""What users pass to the client: commands, and the arguments of its methods. Pure."""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterable, Iterable, Mapping
from datetime import date, datetime
from typing import Final, TypeAlias, cast
from urllib.parse import quote

from raftbook.errors import InvalidCommandError
from raftbook.json_format import OPERATIONS, command_to_json, dumps, fields_from_json, value_of_field
from raftbook.json_format.forms import FORMS
from raftbook.json_format.typed.iso_times import parse_bound, parse_time
from raftbook.vocabulary.commands import Command

CommandLike: TypeAlias = "Command | Mapping[str, object]"
"""A command as a mapping of its JSON fields, or as a value of `raftbook.vocabulary.commands`."""

TimeLike: TypeAlias = int | str | datetime | date
"""Nanoseconds since the epoch, a `datetime` with a time zone, a `date` (its start in UTC), or ISO 8601 text."""

_FIELDS: Final = {"op"}.union(*(form.__struct_fields__ for form in FORMS.values()))
_EXAMPLE: Final = (
    '{"op": "new", "symbol": "ACME", "account": "alice", "side": "buy", "price": "100.25", "quantity": "5"}'
)
_EXAMPLES: Final = {
    "symbol": ' such as "ACME"',
    "account": ' such as "alice"',
    "client_order_id": ' such as "order-1"',
    "side": ', "buy" or "sell"',
    "status": ' such as "trading"',
}


def as_document(command: CommandLike) -> Mapping[str, object]:
    """The JSON fields of a command, under raftbook's own names.

    A new order without a client order id gets a random one, so that it can be submitted again safely. Raises TypeError
    if `command` is not a command.
    """
    if isinstance(command, Mapping):
        command = command if isinstance(command, dict) else dict(command)
        document = _in_own_names(command)
        if isinstance(expiry := document.get("expire_time"), date):
            document = {**document, "expire_time": _expiry(expiry)}
        if document.get("op") == "new" and document.get("client_order_id") is None:
            return {**document, "client_order_id": f"cl-{secrets.token_hex(12)}"}
        return document
    if isinstance(command, Command):
        return command_to_json(command)
    raise TypeError(f"command: expected a mapping such as {_EXAMPLE}; got {shortened(command)}")


def _expiry(time: date) -> int:
    try:
        return parse_time(time.isoformat())
    except ValueError as error:
        raise InvalidCommandError(f"expire_time: {error}", "expire_time") from error


def times(**parameters: TimeLike | None) -> dict[str, str]:
    """Those that are not None, in nanoseconds, which nodes of every release take. Raises ValueError."""
    found = {}
    for name, value in parameters.items():
        if value is not None:
            try:
                found[name] = str(parse_bound(value.isoformat() if isinstance(value, date) else str(value)))
            except ValueError as error:
                raise ValueError(f"{name}: {error}") from None
    return found


def check_commands(commands: object) -> None:
    """Raises TypeError if `commands` is not an iterable of commands, such as a single command."""
    if type(commands) is list:
        return
    is_one = isinstance(commands, str | bytes | Mapping | Command)
    if is_one or not isinstance(commands, Iterable | AsyncIterable):
        raise TypeError(f"commands: expected a list such as [{_EXAMPLE}]; got {shortened(commands)}")


def shortened(value: object) -> str:
    text = repr(value)
    return text if len(text) <= 60 else f"{text[:60]}…"


def _in_own_names(command: Mapping[str, object]) -> Mapping[str, object]:
    """Renames fields such as `cl_ord_id` as nodes do, since the client must know `op` and the client order id.

    Values stay as they are: the node reads `BUY` as well as `buy`. A command that cannot be read also stays as it is,
    and the node's answer says what is wrong.
    """
    op = command.get("op")
    if isinstance(op, str) and op in OPERATIONS and command.keys() <= _FIELDS:
        return command
    try:
        own = fields_from_json(dumps(command))
    except (InvalidCommandError, TypeError, ValueError, OverflowError, RecursionError):
        return command
    document = {name: command[name] if name in command else value_of_field(value) for name, value in own.items()}
    if "op" in own:
        document["op"] = value_of_field(own["op"])
    return document


def named_order_ids(commands: Iterable[Mapping[str, object]]) -> list[str]:
    return [str(command["client_order_id"]) for command in commands if command.get("client_order_id") is not None]


def texts(**parameters: object) -> dict[str, str]:
    """The parameters as they are. Raises TypeError if one is not text."""
    for name, value in parameters.items():
        if not isinstance(value, str):
            raise TypeError(f"{name}: expected text{_EXAMPLES.get(name, '')}; got {shortened(value)}")
    return cast("dict[str, str]", parameters)


def given(**parameters: str | None) -> dict[str, str]:
    """Those that are not None. Raises TypeError if one is not text."""
    return texts(**{name: value for name, value in parameters.items() if value is not None})


def quoted(**parameter: object) -> str:
    """The one parameter, as part of a path. Raises TypeError if it is not text, and ValueError if it is empty."""
    ((name, value),) = texts(**parameter).items()
    if not value:
        raise ValueError(f"{name}: expected text{_EXAMPLES.get(name, '')}; got ''")
    # As they are, `.` and `..` would mean another path.
    return quote(value, safe="") if value.strip(".") else value.replace(".", "%2E")


def path_of_order(account: str, client_order_id: str) -> str:
    return f"/v1/orders/by-client-id/{quoted(account=account)}/{quoted(client_order_id=client_order_id)}"
