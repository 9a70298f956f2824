"""Databento's market by order (MBO), converted to commands that rebuild the same book.

| action | in the file | command |
|---|---|---|
| A | adds an order | new |
| M | gives an order a price and the size that is left | replace; new if the order is not known |
| C | takes a size off an order | replace or cancel |
| R | clears the book of an instrument; a snapshot may follow | a cancel for each order |
| F | an order traded; a C or an M row follows and reduces its size | an `ioc` order that trades with it |
| T, N | change no order | none: the F rows of a trade say which visible orders it took |

O(orders) memory.
"""

from collections import Counter
from collections.abc import Mapping
from typing import Final

import msgspec

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.lines import Fields, price_text, whole_number

COLUMNS: Final = frozenset({"ts_event", "action", "side", "price", "size", "order_id"})
READ: Final = (COLUMNS - {"ts_event"}) | {"symbol", "instrument_id", "publisher_id", "flags"}
_NANO_DECIMALS: Final = 9
"""The decimals of raw prices."""
_SIDES: Final = {"B": "buy", "A": "sell"}
_TOP_OF_BOOK: Final = 64
"""The bit in `flags` that marks a top-of-book quote, which is not an order."""


class _Order(msgspec.Struct):
    """An order's size in the file (`shown`) and in the engine (`left`). After a fill, `shown` drops on a later row."""

    name: str
    side: str
    price: str
    shown: int
    left: int
    filled: int = 0


def row_of_json(line: bytes) -> dict[str, str]:
    """Converts a JSON record of Databento MBO to a CSV-style row, {column: text}. Empty for any other line."""
    try:
        record = msgspec.json.decode(line, type=dict)
        record |= record.pop("hd")
    except msgspec.DecodeError, ValueError, RecursionError, KeyError, TypeError:
        return {}
    row = {name: "" if value is None else str(value) for name, value in record.items()}
    return row if row.keys() >= COLUMNS else {}


class Databento:
    def __init__(self) -> None:
        self._books: dict[tuple[str, str], dict[str, _Order]] = {}
        """Maps (publisher, instrument) to {order id: order}."""
        self._uses: Counter[str] = Counter()
        """Counts the uses of each order id. A snapshot repeats ids, but the engine needs a new id each time."""
        self._unnamed: str | None = None
        """The instrument of the rows without a symbol."""

    def commands(self, row: Mapping[str, str]) -> list[Fields]:
        action, order_id = row["action"], row["order_id"]
        if action in ("T", "N"):
            return []
        book = self._book_of(row)
        if action == "R":
            cancels = [cancel for order in book.values() for cancel in _cancel(order)]
            book.clear()
            return cancels
        if action not in ("A", "M", "C", "F"):
            raise InvalidCommandError(f"action is {action!r}; expected A, C, M, R, T, F or N")
        order = book.get(order_id)
        if order is None and action in ("C", "F"):
            return []  # The order was entered before the file began.
        size = 0 if row["size"] == "0" else whole_number("size", row["size"])
        if order is None or action == "A":
            return self._enter(book, row, size)
        if action == "F":
            return _fill(order, row, size)
        if action == "C":
            order.shown -= size
            price, left = order.price, min(order.left, order.shown)
        elif size and (not order.left or _side(row) != order.side):  # For example the next part of an iceberg.
            return self._enter(book, row, size)
        else:
            order.shown = size
            price, left = _price(row), size
        if order.shown <= 0:
            del book[order_id]
        return _change(order, price, left)

    def _book_of(self, row: Mapping[str, str]) -> dict[str, _Order]:
        instrument = row.get("instrument_id", row.get("symbol", ""))
        if not row.get("symbol"):
            self._unnamed = instrument if self._unnamed is None else self._unnamed
            if instrument != self._unnamed:
                raise InvalidCommandError("the file has several instruments and no symbols; export it with map_symbols")
        if (flags := row.get("flags", "")).isdecimal() and int(flags[:3]) & _TOP_OF_BOOK:
            raise InvalidCommandError("this row is a quote for the top of the book, not an order")
        return self._books.setdefault((row.get("publisher_id", ""), instrument), {})

    def _enter(self, book: dict[str, _Order], row: Mapping[str, str], size: int) -> list[Fields]:
        order_id, side, price = row["order_id"], _side(row), _price(row)
        cancels = _cancel(book[order_id]) if order_id in book else []
        self._uses[order_id] += 1
        name = order_id if self._uses[order_id] == 1 else f"{order_id}:{self._uses[order_id]}"
        book[order_id] = _Order(name, side, price, size, size)
        return [*cancels, _new(row, name, side, price, size, "gtc")]


def _fill(order: _Order, row: Mapping[str, str], size: int) -> list[Fields]:
    size = min(size, order.left)
    # A fill at another price means that the order was repriced and was the taker. The makers' F rows replay the trade.
    if not size or _price(row) != order.price:
        return []
    order.left -= size
    order.filled += size
    side = "sell" if order.side == "buy" else "buy"
    return [_new(row, f"t{order.name}.{order.filled}", side, order.price, size, "ioc")]


def _change(order: _Order, price: str, left: int) -> list[Fields]:
    if left <= 0:
        return _cancel(order)
    if (price, left) == (order.price, order.left):
        return []
    moved = {} if price == order.price else {"price": price}
    order.price, order.left = price, left
    # The quantity of a replace includes what has traded.
    return [{"op": "replace", "client_order_id": order.name, **moved, "quantity": str(order.filled + left)}]


def _cancel(order: _Order) -> list[Fields]:
    was_open, order.left = order.left > 0, 0
    return [{"op": "cancel", "client_order_id": order.name}] if was_open else []


def _new(row: Mapping[str, str], name: str, side: str, price: str, size: int, time_in_force: str) -> Fields:
    symbol = {"symbol": row["symbol"]} if row.get("symbol") else {}
    order = {"op": "new", "client_order_id": name, "side": side, "price": price, "quantity": str(size)}
    return {**symbol, **order, "time_in_force": time_in_force}


def _side(row: Mapping[str, str]) -> str:
    if row["side"] not in _SIDES:
        raise InvalidCommandError(f"side is {row['side']!r}; expected A or B")
    return _SIDES[row["side"]]


def _price(row: Mapping[str, str]) -> str:
    return row["price"] if "." in row["price"] else price_text(row["price"], _NANO_DECIMALS)
