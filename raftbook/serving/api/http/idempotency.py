"""Gives an id to a new order or list that has none. With the header Idempotency-Key, a retry gets the same id."""

from __future__ import annotations

from collections.abc import Callable
from hashlib import sha256
from typing import Final

from starlette.requests import Request

from raftbook.formats.json import Json, value_of_field
from raftbook.serving.server.formats.headers import header_of
from raftbook.serving.service.request import random_client_order_id

_ID_FIELDS: Final = {"new": "client_order_id", "new_list": "client_list_id"}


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
        return lambda: f"ik-{sha256(f'{place} {self._key}'.encode()).hexdigest()[:32]}"

    def filled_in(self, fields: Json, place: int) -> Json:
        """Returns a command for forwarding, with its id. The header itself is not forwarded."""
        name = _ID_FIELDS.get(str(value_of_field(fields.get("op")))) if self._key else None
        if name is None or value_of_field(fields.get(name)) is not None:
            return fields
        return {**fields, name: self.at(place)()}
