"""Logs of FIX 4.2 to 4.4 and 5.0: new orders (D), cancels (F) and replaces (G), one message a line."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from raftbook.errors import InvalidCommandError
from raftbook.formats.json.typed.spellings import value_of
from raftbook.formats.order_files.lines import Fields, LineFormat

_BEGIN: Final = "8=FIX"
_SEPARATOR: Final = re.compile(r"\x01|\^A|\||;")
_ORDER_FIELDS: Final[Mapping[str, str]] = {
    "1": "account",
    "11": "client_order_id",
    "55": "symbol",
    "54": "side",
    "38": "quantity",
    "40": "order_type",
    "44": "price",
    "99": "stop_price",
    "59": "time_in_force",
    "111": "display_quantity",
    "152": "spend",
    "1138": "display_quantity",
}
_REPLACE_FIELDS: Final = ("1", "38", "44", "99", "111", "1138")
_WITHOUT_INITIATING: Final = "6"
"""The value of ExecInst (18) for "participate, don't initiate"."""
_ALL_OR_NONE: Final = "G"
_PEGS: Final = frozenset("LMOPRTWa")
"""The values of ExecInst for a price that follows the market."""


def is_fix(line: bytes) -> bool:
    """Whether the line has a FIX message. A log may write something before it, such as the time."""
    return _BEGIN.encode() in line[:200]


class FixLog(LineFormat):
    """In FIX, a replace gives an order a new ClOrdID. In raftbook, the order keeps its first one."""

    _skipped = "lines skipped, because only the message types D, F and G are orders"

    def __init__(self, notes: list[str], defaults: Mapping[str, str]) -> None:
        super().__init__(notes, defaults)
        self._first_ids: dict[str, str] = {}

    def _commands(self, text: bytes) -> list[Fields]:
        _, begin, message = text.decode(errors="replace").partition(_BEGIN)
        # A message has one separator. The others may be part of values.
        separator = _SEPARATOR.search(message)
        parts = (begin + message).split(separator[0] if separator else "\x01")
        tags = dict(part.split("=", 1) for part in parts if "=" in part)
        kind, name = tags.get("35"), tags.get("11", "")
        instructions = tags.get("18", "").split()
        has_minimum = _ALL_OR_NONE in instructions or tags.get("110", "").strip("0.")
        # An order that is filled whole or killed meets every minimum.
        if kind in ("D", "G") and has_minimum and value_of("time_in_force", tags.get("59", "")) != "fok":
            raise InvalidCommandError("raftbook has no orders with MinQty (110) or all-or-none (18=G); remove the tag")
        if kind in ("D", "G") and (
            _PEGS.intersection(instructions) or tags.get("1094") or tags.get("211", "").strip("0.")
        ):
            raise InvalidCommandError(
                "this order follows the market (tag 18, 211 or 1094), and orders in raftbook do not; remove the tag"
            )
        if kind == "D":
            passive = {"post_only": True} if _WITHOUT_INITIATING in instructions else {}
            return [{"op": "new", **self._fields(tags, _ORDER_FIELDS), **passive}]
        original = tags.get("41", "")
        order = self._first_ids.get(original, original)
        if kind == "F":
            return [{"op": "cancel", **self._fields(tags, ("1",)), "client_order_id": order}]
        if kind == "G":
            self._first_ids[name] = order
            return [{"op": "replace", **self._fields(tags, _REPLACE_FIELDS), "client_order_id": order}]
        return []

    def _fields(self, tags: Mapping[str, str], wanted: Mapping[str, str] | tuple[str, ...]) -> dict[str, str]:
        return {_ORDER_FIELDS[tag]: value_of(_ORDER_FIELDS[tag], tags[tag]) for tag in wanted if tags.get(tag)}
