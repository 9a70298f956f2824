"""Gives an id to an order, list or replace that has none. With the header Idempotency-Key, a retry gets the same id."""

from collections.abc import Callable, Iterable
from hashlib import sha256
from typing import Final

from starlette.requests import Request

from raftbook.formats.json import Json, value_of_field
from raftbook.serving.server.formats.headers import header_of
from raftbook.serving.server.formats.problems import malformed
from raftbook.serving.service.request import random_client_order_id
from raftbook.vocabulary.commands import TABLE, ReplaceOrder
from raftbook.vocabulary.types import FROM_HEADER

_NEW: Final = {"new": "client_order_id", "new_list": "client_list_id"}
_ID_FIELDS: Final = {**_NEW, "replace": "replace_id"}
_UNSAFE: Final = frozenset(row.op for row in TABLE if not row.may_repeat and row.op not in _ID_FIELDS)
_OPS: Final[dict[type, str]] = {row.kind: row.op for row in TABLE}


class MissingIds:
    """Makes ids from the header and a command's position in the request.

    The body is no part of an id, so that the engine refuses another order with the same header. Keep the formula: a
    retry may reach a node of another release.
    """

    def __init__(self, request: Request) -> None:
        self._key = header_of(request.scope, b"idempotency-key")

    def at(self, place: int) -> Callable[[], str]:
        """Returns the function that makes the id of the command at this position."""
        if not self._key:
            return random_client_order_id
        return lambda: f"{FROM_HEADER}{sha256(f'{place} {self._key}'.encode()).hexdigest()[:32]}"

    def with_replace_id[T](self, command: T, place: int) -> T | ReplaceOrder:
        """Returns a decoded command with its id, if it is a replace. Only the header gives it one."""
        if self._key and isinstance(command, ReplaceOrder) and command.replace_id is None:
            return command._replace(replace_id=self.at(place)())
        return command

    def filled_in(self, fields: Json, place: int) -> Json:
        """Returns a command for forwarding, with its id. The header itself is not forwarded."""
        name = _ID_FIELDS.get(str(value_of_field(fields.get("op")))) if self._key else None
        if name is None or value_of_field(fields.get(name)) is not None:
            return fields
        return {**fields, name: self.at(place)()}

    def check_batch(self, commands: Iterable[object]) -> None:
        """Refuses a batch whose retry could undo its own orders. Its commands are decoded, or fields for forwarding.

        In a retry of "cancel all, then quote", the cancel would run again, and the quotes would count as duplicates.
        A batch with a stamp needs no check, since none of its commands runs twice.
        """
        if self._key:
            ops = {str(value_of_field(one.get("op")) if type(one) is dict else _OPS.get(type(one))) for one in commands}
            if (unsafe := sorted(ops & _UNSAFE)) and not ops.isdisjoint(_NEW):
                malformed(
                    "Idempotency-Key",
                    f"a retry would run {unsafe[0]} again, but not the new orders, so nothing was run; send "
                    f"{unsafe[0]} in a request of its own, or use a stamp in place of this header",
                )
