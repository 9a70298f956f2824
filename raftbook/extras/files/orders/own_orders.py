"""Finds the order that a row cancels or replaces, among the earlier rows of its file."""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Final

import msgspec

from raftbook.basics.line_numbers import lines_named
from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.lines import JsonLines, Line, id_of_line
from raftbook.extras.files.orders.rows import Row
from raftbook.formats.json.typed.spellings import field_named, value_of

IDS: Final = ("order_id", "client_order_id")
CHANGES: Final = ("cancel", "replace")
_SCOPES: Final = ("account", "symbol")
"""A file may number its orders separately for each value of these fields."""
_FIXED: Final = ("side", "order_type", "time_in_force")
_ORDER_ID: Final = re.compile(rb'"order.?id"', re.IGNORECASE)


class JsonOrders(JsonLines):
    """Reads JSON lines. Refuses a cancel or replace by an `order_id` that an earlier line gave to a new order.

    The exchange assigns its own order ids, so the command would hit an unrelated order.
    """

    def __init__(self) -> None:
        self._numbered: dict[str, int] = {}

    def take(self, line: Line) -> Sequence[Line]:
        return super().take(self._checked(line))

    def _checked(self, line: Line) -> Line:
        if line.text is None or not _ORDER_ID.search(line.text):
            return line
        try:
            fields = {field_named(name): one for name, one in msgspec.json.decode(line.text, type=dict).items()}
        except msgspec.DecodeError, ValueError, RecursionError:
            return line  # The command parser reports this error later.
        op, number = value_of("op", str(fields.get("op", "new"))), str(fields.get("order_id"))
        if op == "new" and "side" in fields and number.isdecimal():
            self._numbered[number] = line.number
        elif op in CHANGES and number in self._numbered:
            cause = f"line {self._numbered[number]} gives the order_id {number} to a new order"
            return Line(line.number, None, f"{cause}; write client_order_id in both lines")
        return line


class OwnOrders:
    """Remembers a table's new orders, so that later cancel and replace rows can be linked to them."""

    def __init__(self, warn: Callable[[Row, str, str], None], *, is_replay: bool) -> None:
        self._warn = warn
        self._is_replay = is_replay
        self._orders: dict[str, dict[object, dict[tuple[object, ...], tuple[int, dict[str, object]]]]] = {}
        """Maps id field -> id -> (account, symbol) -> (line number, fields) of the latest such order."""

    def add(self, row: Row, fields: Mapping[str, object]) -> int:
        """Remembers a new order. Returns its line number if the table gives it an `order_id`, else 0."""
        order = row.number, dict(fields)
        for name in fields.keys() & IDS:
            self._orders.setdefault(name, {}).setdefault(fields[name], {})[tuple(map(fields.get, _SCOPES))] = order
        return row.number if "order_id" in fields else 0

    def link(self, row: Row, fields: dict[str, object]) -> int:
        """Rewrites a cancel or replace to use its order's client order id. Returns that order's line number, or 0.

        Raises InvalidCommandError if the row contradicts that order, or fits several.
        """
        name = "order_id" if "order_id" in fields else "client_order_id"
        named = self._orders.get(name, {}).get(fields.get(name), {}).values()
        fitting = [
            (line, order)
            for line, order in named
            if all(fields[one] == order[one] for one in (*_SCOPES, *IDS) if one in fields and one in order)
        ]
        if len(fitting) == 1 and self._is_replay:
            self._drop_repeats(row, fields, *fitting[0])
        if name != "order_id" or name not in self._orders:
            return 0
        if not named:
            self._warn(row, name, f"no earlier row has the order_id {fields[name]}, so it is taken as the exchange's")
            return 0
        if len(fitting) != 1:
            lines = lines_named([line for line, _ in named])
            raise InvalidCommandError(
                f"order_id {fields[name]} is given in {lines}; repeat the account and the symbol of one order", name
            )
        ((line, order),) = fitting
        del fields[name]
        fields["client_order_id"] = order.get("client_order_id", id_of_line(line))
        if "account" in order:
            fields["account"] = order["account"]
        return line

    def _drop_repeats(self, row: Row, fields: dict[str, object], line: int, order: dict[str, object]) -> None:
        for name in _FIXED:
            if name in order and fields.pop(name, order[name]) != order[name]:
                raise InvalidCommandError(f"the order of line {line} has the {name} {order[name]}; repeat that", name)
        for name in ("price", "quantity"):
            if name in fields and fields["op"] == "replace":
                order[name] = fields[name]
            elif (value := str(fields.pop(name, ""))).strip("0.") and value != order.get(name):
                self._warn(row, "cancel", f"the {name} is not that of the order, but the whole order is canceled")
