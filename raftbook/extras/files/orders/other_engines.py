"""Supports the conventions of other matching engines' input tables. They apply only in a replay, never on a venue."""

import re
from typing import Final

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.order_columns import AT_MARKET
from raftbook.extras.files.orders.own_orders import CHANGES
from raftbook.extras.files.orders.rows import ERROR_TEXT, Row
from raftbook.formats.json.typed.spellings import NUMBERS, is_word_of, value_of
from raftbook.formats.json.typed.typed_numbers import is_number, read_number

_NO_FREE_TEXT: Final = NUMBERS.union(
    ("op", "symbol", "account", "side", "order_type", "time_in_force"), ("timestamp", "ts", "time", "date")
)
"""Columns whose values never begin with #. If such a column comes first, a leading # marks a comment."""
_ZERO: Final = re.compile(r"0(\.0*)?")


def is_comment(row: Row, first_column: str, delimiter: str) -> bool:
    """Whether a row that begins with # is a comment. It may also be an order that begins with `#7` or `#N/A`."""
    first, *rest = row.cells
    if any("\n" in cell for cell in row.cells):  # A stray quote may have swallowed orders.
        return False
    if not any(rest) or (delimiter == " " and not first.strip("#")):
        return True
    if first_column in _NO_FREE_TEXT:
        return not ERROR_TEXT.fullmatch(first)
    # Ignore "add", which a comment may contain too. A real row that adds an order is recognised by its side.
    words = [cell for cell in rest if "add" not in cell.casefold()]
    has_words = any(is_word_of(field, cell) for cell in words for field in ("side", "op"))
    return " " in first and not has_words and sum(map(is_number, rest)) <= 1


def read_type(fields: dict[str, object], op: str) -> None:
    """Moves a type such as CANCEL or IOC to its own field, and drops the price 0 of a market order.

    `op` is the row's operation. Raises InvalidCommandError if the type contradicts another cell.
    """
    kind, price = str(fields.get("order_type", "")), str(fields.get("price", ""))
    if (change := value_of("op", kind)) in CHANGES:
        _check_agreement(kind, change, "op", op)
        fields["op"] = change
        del fields["order_type"]
    elif (duration := value_of("time_in_force", kind)) in ("ioc", "fok"):
        _check_agreement(kind, duration, "time_in_force", fields.setdefault("time_in_force", duration))
        fields["order_type"] = "market" if price.casefold() in AT_MARKET else "limit"
    elif kind == "market" and _ZERO.fullmatch(read_number(price)):
        del fields["price"]


def _check_agreement(kind: str, meant: str, field: str, given: object) -> None:
    if given != meant:
        raise InvalidCommandError(f"the type {kind!r} contradicts the {field} {given!r}; correct one of them", field)
