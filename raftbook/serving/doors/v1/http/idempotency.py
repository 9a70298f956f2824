"""Warns a client that relies on the header Idempotency-Key. Only an order's own id makes it safe to repeat."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from starlette.requests import Request

from raftbook.formats.json import value_of_field
from raftbook.serving.desk.request import random_client_order_id
from raftbook.serving.server.formats.headers import header_of

_ID_FIELDS: Final = {"new": "client_order_id", "new_list": "client_list_id"}
_WARNING: Final = (
    "raftbook ignores the header Idempotency-Key, so a retry would make a second order; send that key as "
    "client_order_id, or as client_list_id for a list"
)


class MissingIds:
    """Notes whether an order of a request has no id of its own."""

    def __init__(self, request: Request) -> None:
        self._scope, self._is_missing = request.scope, False

    def new_id(self) -> str:
        """Returns a random id for such an order."""
        self._is_missing = True
        return random_client_order_id()

    def look_at(self, fields: Mapping[str, object]) -> None:
        """Checks a command that is forwarded, and gets its id later."""
        name = _ID_FIELDS.get(str(value_of_field(fields.get("op"))))
        self._is_missing |= name is not None and value_of_field(fields.get(name)) is None

    def warning(self, other: object = None) -> str | None:
        """Returns the warning for the request's first report, after the `other` warning that this report has."""
        is_relied_on = self._is_missing and header_of(self._scope, b"idempotency-key") is not None
        return "; ".join(str(one) for one in (other, is_relied_on and _WARNING) if one) or None
