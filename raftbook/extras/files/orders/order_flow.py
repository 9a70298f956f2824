"""Converts recorded order flow (every message of a real market's book) to commands that rebuild the same book.

| source | how it is known |
|---|---|
| LOBSTER message files | six numbers a row: time, type, order id, size, price in 1/10000, direction |
| Databento MBO | columns `ts_event`, `action`, `side`, `price`, `size`, `order_id`; see databento.py |
| raftbook's own | columns `row,op,id,side,price,qty,maker,kind`; prices in 1/10000; `ioc` trades with `maker` |

O(orders) memory: see `_Orders`.
"""

import csv
import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders import databento
from raftbook.extras.files.orders.columns import left_out
from raftbook.extras.files.orders.lines import Fields, Line, LineFormat, price_text, whole_number

OWN_COLUMNS: Final = ("row", "op", "id", "side", "price", "qty", "maker", "kind")
_LOBSTER_COLUMNS: Final = ("time", "type", "id", "size", "price", "direction")
_LOBSTER_ROW: Final = re.compile(r"[0-9]{1,5}(\.[0-9]*)?,[1-7](,-?[0-9]+){3},-?1")
"""Matches a row of a LOBSTER message file. The first column is the time in seconds after midnight."""

PRICE_DECIMALS: Final = 4
"""The price decimals in LOBSTER's and raftbook's own files, whose prices are whole numbers of 1/10000."""

_LOBSTER_OPS: Final = {"1": "new", "2": "reduce", "3": "cancel", "4": "ioc"}
_LOBSTER_OTHERS: Final = ("5", "6", "7")
"""LOBSTER's message types that are skipped: hidden executions, cross trades and halts."""


def flow_of(first: bytes, notes: list[str], defaults: Mapping[str, str]) -> OrderFlow | None:
    """Returns a reader for a file with this first line, or None if the file is not recorded order flow."""
    names = tuple(databento.row_of_json(first) if first.startswith(b"{") else _cells(first))
    if names == OWN_COLUMNS:
        return OrderFlow(OWN_COLUMNS, partial(_own_row, _Orders()), notes, defaults)
    if set(names) >= databento.COLUMNS:
        notes += left_out([name for name in names if name not in databento.READ])
        return OrderFlow(names, databento.Databento().commands, notes, defaults)
    if _LOBSTER_ROW.fullmatch(",".join(names)):
        return OrderFlow(_LOBSTER_COLUMNS, partial(_lobster_row, _Orders()), notes, defaults)
    return None


class OrderFlow(LineFormat):
    """Turns rows into commands. `defaults` must hold the symbol if the file has none."""

    _skipped = "rows skipped, because they change no order of this file"

    def __init__(
        self,
        columns: tuple[str, ...],
        read: Callable[[Mapping[str, str]], list[Fields]],
        notes: list[str],
        defaults: Mapping[str, str],
    ) -> None:
        super().__init__(notes, defaults)
        self._columns = columns
        self._read = read
        self._rows = 0
        if "symbol" not in columns and "symbol" not in defaults:
            raise InvalidCommandError(
                "this is recorded order flow, which has no symbols; replay it with `raftbook match` or "
                "`raftbook demo --data`"
            )

    def take(self, line: Line) -> Sequence[Line]:
        is_header = not self._rows and line.text is not None and tuple(_cells(line.text)) == self._columns
        return () if is_header else super().take(line)

    def _commands(self, text: bytes) -> list[Fields]:
        self._rows += 1
        if text.startswith(b"{") and (row := databento.row_of_json(text)).keys() == {*self._columns}:
            return self._read(row)
        try:
            cells = next(csv.reader([text.decode(errors="replace").strip()], strict=True))
        except csv.Error as error:
            raise InvalidCommandError(f"a quote is opened but not closed ({error})") from error
        if len(cells) != len(self._columns):
            raise InvalidCommandError(f"{len(cells)} columns; expected {','.join(self._columns)}")
        return self._read(dict(zip(self._columns, cells, strict=True)))

    def finish(self) -> None:
        if not self._rows:
            raise InvalidCommandError("the file has column names, but no orders")
        super().finish()


def _cells(line: bytes) -> list[str]:
    return [cell.strip(' "') for cell in line.decode(errors="replace").strip().split(",")]


class _Orders:
    """Converts order flow messages to commands. Tracks each order's quantity: the entered size minus reductions."""

    def __init__(self) -> None:
        self._entered: dict[str, int] = {}

    def commands(self, op: str, order_id: str, side: str, price: str, size: int) -> list[Fields]:
        """Returns the commands for one message; none if its order is unknown. `op` is new, ioc, reduce or cancel."""
        if op == "reduce":
            return self._reduce(order_id, size)
        if op == "cancel":
            is_known = self._entered.pop(order_id, None) is not None
            return [{"op": "cancel", "client_order_id": order_id}] if is_known else []
        if op == "new":
            self._entered[order_id] = size
        order = {"op": "new", "client_order_id": order_id, "side": side, "price": price, "quantity": str(size)}
        return [{**order, "time_in_force": "ioc" if op == "ioc" else "gtc"}]

    def _reduce(self, order_id: str, size: int) -> list[Fields]:
        """Reduces an order by `size`. The order keeps its queue position.

        A replace's quantity includes what has traded, so the engine itself cancels an order that has nothing left.
        """
        if order_id not in self._entered:
            return []
        self._entered[order_id] -= size
        left = self._entered[order_id]
        if left <= 0:
            return self.commands("cancel", order_id, "", "", 0)
        return [{"op": "replace", "client_order_id": order_id, "quantity": str(left)}]


def _own_row(orders: _Orders, row: Mapping[str, str]) -> list[Fields]:
    size, price = whole_number("qty", row["qty"]), price_text(row["price"], PRICE_DECIMALS)
    if row["side"] not in ("buy", "sell"):
        raise InvalidCommandError(f"side is {row['side']!r}; expected buy or sell")
    if row["op"] not in ("new", "ioc", "reduce", "cancel"):
        raise InvalidCommandError(f"op is {row['op']!r}; expected new, ioc, reduce or cancel")
    # In the file, `~` marks the id of a re-entered order. Feature level 1 forbids `~` in client order ids.
    return orders.commands(row["op"], row["id"].replace("~", ":"), row["side"], price, size)


def _lobster_row(orders: _Orders, row: Mapping[str, str]) -> list[Fields]:
    op, order_id, is_buy = _LOBSTER_OPS.get(row["type"]), row["id"], row["direction"] == "1"
    if row["type"] in _LOBSTER_OTHERS:
        return []
    if op is None or row["direction"] not in ("1", "-1"):
        raise InvalidCommandError("this is no message of LOBSTER; expected a type of 1 to 7 and a direction of 1 or -1")
    if op == "ioc":  # The row describes the resting order that was hit, so the incoming order has the opposite side.
        order_id, is_buy = f"{order_id}.{row['time']}", not is_buy
    price, size = price_text(row["price"], PRICE_DECIMALS), whole_number("size", row["size"])
    return orders.commands(op, order_id, "buy" if is_buy else "sell", price, size)
