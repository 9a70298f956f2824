"""Reads tables with a header row: a broker's basket file, or a spreadsheet saved as CSV or pasted with tabs.

Columns may stand in any order. An unknown column with values is refused, because it could change what the order means.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from datetime import date
from itertools import takewhile
from typing import Final

from raftbook.basics.line_numbers import lines_named
from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.columns import SKIP, Named, options, places_named, plain_name, read_as
from raftbook.extras.files.orders.lines import Line, command_line
from raftbook.extras.files.orders.market_data import (
    TRADES_OR_ORDERS,
    advice_on_prices,
    has_sides,
    may_be_trades,
    refuse_by_cells,
    refuse_by_names,
)
from raftbook.extras.files.orders.order_columns import (
    AT_MARKET,
    SIGNED,
    WITH_SIDE,
    WORDS,
    Obstacle,
    advice,
    holds,
    is_doubtful_account,
    side_in,
    ways_to_side,
)
from raftbook.extras.files.orders.other_engines import is_comment, read_type
from raftbook.extras.files.orders.own_orders import CHANGES, IDS, OwnOrders
from raftbook.extras.files.orders.past import COLUMNS_OF_RECORDS, ENDED, WAITING, is_old, nanoseconds
from raftbook.extras.files.orders.rows import (
    LOST_NAME,
    PROSE,
    TOTALS,
    Row,
    Sheet,
    below_titles,
    no_names,
    refuse_units,
    skipped,
)
from raftbook.extras.files.orders.split_numbers import SplitNumbers
from raftbook.formats.json.fields import DEFAULT_ACCOUNT
from raftbook.formats.json.forms import refuses_empty
from raftbook.formats.json.numbers import MAX_NUMBER_CHARACTERS
from raftbook.formats.json.typed.iso_times import parse_time
from raftbook.formats.json.typed.spellings import FLAGS, INTEGERS, NUMBERS, column_named, is_money_as_quantity, value_of
from raftbook.formats.json.typed.typed_numbers import CURRENCY_SIGNS, doubt_about, is_number, shown_mark, split_units
from raftbook.formats.json.typed.units import are_alike, is_currency, is_measure, split_name

_STATE_OF_ORDER: Final = frozenset({"filledquantity", "leavesquantity", "visiblequantity", "notional", "status"})
"""Columns in which `raftbook orders -o csv` shows the state of an order. A new order has none of them."""
_TIMES: Final = frozenset({"date", "time", "datetime"})
_CLOCKS: Final = ("timestamp", "ts")
_WITHOUT_MEANING: Final = _TIMES | PROSE | _STATE_OF_ORDER | {"exch", "exchange", "currency", "sectype", "baskettag"}
"""Columns that match no field of a command. They are skipped."""
_OF_LISTS: Final = frozenset({"listid", "clientlistid", "listtype"})
_NO_NAMES: Final = "there is no row with the column names"
_DOUBTFUL_AGE_DAYS: Final = 7


class Table:
    """Turns the rows below the column names into commands.

    It reads the rows several times: first to find out what columns hold and how numbers are written.
    """

    def __init__(
        self,
        sheet: Sheet,
        notes: list[str],
        defaults: Mapping[str, str],
        today: date | None = None,
        named: Named = (),
        *,
        is_replay: bool = False,
        allows_doubtful: bool = False,
        obstacle: Obstacle = lambda _: "",
    ) -> None:
        """`defaults` fill in fields that no column gives. Messages about skipped or doubtful input go to `notes`.

        With `is_replay`, the commands reach no real venue, so the table may hold past orders. `obstacle` tests
        `--column` options before an error suggests them. Raises InvalidCommandError if the table has no orders.
        """
        self._sheet = sheet
        self._notes = notes
        self._defaults = defaults
        self._today = today
        self._obstacle = obstacle
        self._is_replay = is_replay
        self._allows_doubtful = allows_doubtful
        self._own = OwnOrders(self._warn, is_replay=is_replay)
        self._warnings: dict[str, tuple[str, list[int]]] = {}
        """Maps a kind of warning to (its text for the first affected line, all affected line numbers)."""
        self._names_at, self._names = self._find_names(named)
        given = places_named(self._names, named)
        self._given = {at: WITH_SIDE.get(field, field) for at, field in given.items()}
        self._with_side = {at: field for at, field in given.items() if field in WITH_SIDE}
        if len(self._with_side) + ("side" in given.values()) > 1:
            raise InvalidCommandError("two --column options give the side; leave one out")
        named = [*named, *((field, "") for at in self._with_side for field in ("side", self._given[at]))]
        self._types_with_ops: list[int] = []
        """The indexes of order type columns that also hold values such as CANCEL or REPLACE."""
        if is_replay:
            self._find_ops(dict(named))
        self._columns = self._usual_columns(dict(named))
        self._has_ops = "op" in self._columns.values() or bool(self._types_with_ops)
        self._clock = self._find_clock() if is_replay else None
        self._is_list_of_orders = _STATE_OF_ORDER.issubset(map(plain_name, self._names))
        self._statuses = self._places("status")
        self._times = self._places(*_TIMES)
        self._filled = self._places("filledquantity")
        self._currencies = self._places("currency")
        self._add_other_columns(dict(named))
        self._units = self._find_units()
        numbers = [place for place, field in self._columns.items() if field in NUMBERS]
        self._splits = SplitNumbers(len(self._names), numbers, self._places(*PROSE))
        self._marks = self._survey()
        self._marks_of_file = frozenset[str]().union(*self._marks.values())
        self._skip_labels()

    def lines(self) -> Iterator[Line]:
        for count, row in enumerate(self._orders()):
            try:
                if not (count or self._op(row) in CHANGES or any(side_in("", row.cell(at)) for at in self._sides)):
                    refuse_units(row, [at for at, field in self._columns.items() if field in NUMBERS])
                yield self._line(row)
            except InvalidCommandError as error:
                # Remember the bad row's order id, or a later cancel of that id would hit an unrelated order.
                if self._op(row) not in CHANGES:
                    self._own.add(row, self._ids(row))
                yield Line(row.number, None, str(error))
        self._notes += [f"{lines_named(numbers)}: warning: {text}" for text, numbers in self._warnings.values()]

    def option(self) -> str:
        """Returns `--column` options for the side and operation columns. With them, JSON is read as a table."""
        return options(self._names, {at: self._columns[at] for at in self._sides})

    def _line(self, row: Row) -> Line:
        fields, order_line = self._fields(row), 0
        if row.has_hash and is_comment(row, self._meaning(0), self._sheet.delimiter):  # A replay skips it earlier.
            raise InvalidCommandError("the row begins with #, so it may be a comment; delete the row, or its #")
        for kind, doubt in self._doubts(row, str(fields.get("account", ""))) if fields["op"] == "new" else ():
            if not self._allows_doubtful:
                raise InvalidCommandError(f"{doubt}; to enter such rows as they are, add --allow-doubtful")
            self._warn(row, kind, doubt)
        if fields["op"] in CHANGES:
            order_line = self._own.link(row, fields)
        elif self._has_ops:
            order_line = self._own.add(row, fields)
        if fields["op"] == "new":
            if self._times and (old := self._old_date(row)):
                self._warn(row, "date", _in_the_past(old))
            fields.pop("order_id", None)  # The exchange assigns the order id.
            if self._is_list_of_orders:
                self._drop_results(row, fields)
        if self._clock is not None:
            fields["timestamp"] = nanoseconds(row.cell(self._clock))
        line = command_line(row.number, fields, self._defaults)
        if "account" not in fields and "account" in self._columns.values():
            # A new order has passed as doubtful. A cancel must not hold up the other cancels.
            if refuses_empty(op := str(fields["op"]), "account") and not (
                order_line or op.startswith(("new", "cancel"))
            ):
                raise InvalidCommandError("account: missing; fill it in", "account")
            line = line._replace(has_empty_account=True)
        return line._replace(order_line=order_line) if order_line else line

    def _op(self, row: Row) -> str:
        ops = [value_of("op", row.cell(at)) for at, field in self._columns.items() if field == "op"]
        ops += [op for at in self._types_with_ops if (op := value_of("op", row.cell(at))) in CHANGES]
        return next(filter(None, ops), "new")

    def _ids(self, row: Row) -> dict[str, object]:
        cells = {field: row.cell(at) for at, field in self._columns.items()}
        wanted = ("order_id", "account", "symbol")
        return {field: _typed(field, value_of(field, cells[field])) for field in wanted if cells.get(field)}

    def _find_ops(self, closed: Collection[str]) -> None:
        """Finds a column such as `Action` that holds new, cancel or replace.

        If the table has operations or accounts, a column named `id` is also taken as the order id.
        """

        def cells(place: int) -> Iterator[str]:
            rows = (row for row in self._sheet.rows() if row.number > self._names_at and not self._is_comment(row))
            return (row.cell(place) for row in rows)

        fields = {at: column_named(name)[0] for at, name in enumerate(self._names) if at not in self._given}
        taken, found = {*closed, *fields.values()}, {}
        for at, field in fields.items():
            may_hold_ops = field in ("side", "order_type") or at in self._places("event", "eventtype")
            if may_hold_ops and "op" not in taken and value_of("op", next(cells(at), "")) == "new":
                found[at] = "op"
                taken.add("op")
        types = [at for at in range(len(self._names)) if at not in found and self._meaning(at) == "order_type"]
        self._types_with_ops = [at for at in types if any(value_of("op", cell) in CHANGES for cell in cells(at))]
        accounts = [at for at in range(len(self._names)) if self._meaning(at) == "account"]
        has_accounts = any(self._given.get(at) != SKIP and any(cells(at)) for at in accounts)
        if ("op" in taken or self._types_with_ops or has_accounts) and taken.isdisjoint(IDS):
            found |= dict.fromkeys(self._places("id"), "order_id")
        self._given |= found
        self._notes += read_as(self._names, found)

    def _meaning(self, place: int) -> str:
        """Returns a column's field, from `--column` or from its name. Falls back to the normalized name."""
        name = self._names[place]
        if self._given.get(place, SKIP) != SKIP:
            return self._given[place]
        return (place not in self._given and (column_named(name)[0] or WORDS.field_of(name))) or plain_name(name)

    def _find_clock(self) -> int | None:
        """Returns the index of the timestamp column, or None. Warns if the rows may be trades and not orders."""
        places = self._places(*_CLOCKS)
        if not places or not any(row.cell(places[0]) for row in self._orders()):
            return None
        if {"op", *IDS}.isdisjoint(self._columns.values()):
            self._notes.append("the table has timestamps and no ids; each row is an order, even if it records a trade")
        for at in (at for at, field in self._columns.items() if field in IDS and not self._has_ops):
            ids = Counter(filter(None, (row.cell(at) for row in self._orders())))
            if len(ids) < ids.total():
                raise InvalidCommandError(
                    f"column {self._names[at]!r} has {ids.most_common(1)[0][0]!r} in several rows; add a column op "
                    "with new, cancel or replace"
                )
        self._given[place := places[0]] = SKIP
        if odd := next((row for row in self._orders() if not nanoseconds(row.cell(place))), None):
            self._notes.append(f"column {self._names[place]!r} skipped: line {odd.number} has no date and time there")
            return None
        return place

    def _drop_results(self, row: Row, fields: dict[str, object]) -> None:
        """Drops the computed values that `raftbook orders -o csv` shows. They cannot be entered."""
        if fields.get("time_in_force") == "day":
            fields.pop("expire_time", None)
        if fields.get("order_type") == "stop" and fields.get("side") == "buy" and fields.pop("price", None):
            sentence = "the price is left out, since the exchange sets that of a stop that buys"
            self._warn(row, "stop", f"{sentence}; to set it yourself, use the type stop_limit")

    def _places(self, *plain_names: str) -> list[int]:
        return [at for at, name in enumerate(self._names) if plain_name(name) in plain_names and at not in self._given]

    @property
    def _sides(self) -> list[int]:
        return [at for at, field in self._columns.items() if field in ("side", "op") or at in self._with_side]

    def _warn(self, row: Row, kind: str, sentence: str) -> None:
        _, numbers = self._warnings.setdefault(kind, (sentence, []))
        if row.number not in numbers[-1:]:
            numbers.append(row.number)

    def _doubts(self, row: Row, account: str) -> Iterator[tuple[str, str]]:
        """Yields (kind, sentence) for each sign that the user does not mean this row as a new order."""
        if not account and "account" in self._columns.values():
            default = self._defaults.get("account", DEFAULT_ACCOUNT)
            yield "no account", f"the account is empty, which means the account {default!r}"
        if row.cell(0).startswith("# "):
            yield "comment", "the row begins with #, so it may be a comment"
        if LOST_NAME.fullmatch(account):
            yield "account", f"the account {account!r} looks like a lost value"
        if self._times and (old := self._old_date(row, _DOUBTFUL_AGE_DAYS)):
            yield "date", _in_the_past(old)
        for status in map(row.cell, self._statuses):
            if not WAITING.fullmatch(plain_name(status)):
                yield "status", f"the status is {status!r}, but the row is a new order for its full quantity"
        if any(row.cell(place).strip("0.,") for place in self._filled):
            yield "filled", "a part was filled before, but the row is a new order for its full quantity"

    def _old_date(self, row: Row, age_days: int = 1) -> str:
        texts = map(row.cell, self._times)
        return next((text for text in texts if self._today and is_old(text, self._today, age_days)), "")

    def _ended_status(self, row: Row) -> str:
        """Returns the status if the row would enter an order that has ended, else "". A cancel may say `Cancelled`."""
        status = next((text for text in map(row.cell, self._statuses) if ENDED.fullmatch(plain_name(text))), "")
        return status if status and self._op(row) == "new" else ""

    def _orders(self) -> Iterator[Row]:
        return (row for row in self._sheet.rows() if row.number > self._names_at and not self._why_skipped(row))

    def _why_skipped(self, row: Row) -> str:
        if self._is_comment(row):
            return "a comment"
        if self._is_total(row):
            return "a total"
        return "no values of an order" if (row.merged or row.faults) and self._is_blank(row) else ""

    def _is_comment(self, row: Row) -> bool:
        return self._is_replay and row.has_hash and is_comment(row, self._meaning(0), self._sheet.delimiter)

    def _is_blank(self, row: Row) -> bool:
        """Whether the row holds no order: it has only merged cells from above, or formula errors and no side."""
        own = self._columns.keys() - row.merged
        return not any(row.cell(place) or (place in row.faults and place in self._sides) for place in own)

    def _is_total(self, row: Row) -> bool:
        """Whether the row is a total, such as `Sum`. A row with a side is an order, even if its symbol is SUM."""
        first = next((cell for cell in row.cells if cell), "")
        is_named = first.casefold().rstrip(":") in TOTALS
        return is_named and all(row.cell(place) in ("", first) for place in self._sides)

    def _find_names(self, named: Named) -> tuple[int, list[str]]:
        names = self._sheet.names(named)
        if names is None:
            top = self._sheet.top()
            if not any(is_number(cell) for row in top for cell in row.cells):
                raise InvalidCommandError(f"{_NO_NAMES}; a table begins with a line such as symbol,side,quantity,price")
            first = below_titles(top)
            has_side = any(side_in("", cell) for row in top for cell in row.cells)
            if not named:
                refuse_by_cells(first.cells, may_have_sides=has_side)
            # Make the header wide enough for column numbers given in `--column`, even if the first row is shorter.
            last = max((int(column[:9]) for _, column in named if column.isdecimal()), default=0)
            width = min(last, max(len(row.cells) for row in top))
            names = no_names(first, width) if any(map(is_number, first.cells)) else first
        before = takewhile(lambda row: row.number <= names.number and row != names, self._sheet.rows())
        self._notes += skipped([row.number for row in before], "before the column names")
        return names.number, names.cells

    def _usual_columns(self, closed: Collection[str]) -> dict[int, str]:
        """Returns {column index: field} for the columns given with `--column` and those with standard names."""
        names = {place: name for place, name in enumerate(self._names) if place not in self._given}
        refuse_by_names(names.values(), may_have_sides=True)
        columns = {place: field for place, field in self._given.items() if field != SKIP}
        for place, name in names.items():
            if plain_name(name) == "logindex":
                raise InvalidCommandError(
                    f"column {name!r} belongs to reports or to an order book, not to orders; `raftbook orders -o csv` "
                    "writes orders that can be submitted"
                )
            if (field := column_named(name)[0]) and field not in closed:
                columns[place] = field
        counts = Counter(columns.values())
        return {place: field for place, field in columns.items() if counts[field] == 1}

    def _add_other_columns(self, closed: Collection[str]) -> None:
        """Recognises, skips or refuses each other column that has values."""
        names, columns = self._names, self._columns
        # If there is no side column, the column `Type` may hold buy and sell.
        types = [at for at in self._places("type", "ordertype") if not self._sides and "side" not in closed]
        others = [at for at in range(len(names)) if at in types or not (at in columns or at in self._given)]
        values: dict[int, list[str]] = {}
        for row in self._orders() if others else ():
            for at in others:
                if row.cell(at) or at in row.faults:
                    values.setdefault(at, []).append(row.cell(at))
                    if plain_name(names[at]) in _OF_LISTS:
                        raise InvalidCommandError(
                            f"line {row.number} is an order of a list (column {names[at]!r}), and a table cannot link "
                            "orders; remove such rows, and write each list as JSON"
                        )
        with_sides = [at for at, cells in values.items() if holds("side", names[at], cells)]
        has_account = "account" in (*columns.values(), *map(WORDS.field_of, names))
        if not (self._sides or with_sides or has_account):
            refuse_by_names(names)
        is_in_doubt = may_be_trades(names) and not values.keys().isdisjoint(self._places("id"))
        for at, cells in list(values.items()):
            name = plain_name(names[at])
            # pandas writes its row index (0, 1, 2, …) as an unnamed first column.
            is_index = at == 0 and not name and any(names) and cells == list(map(str, range(len(cells))))
            if name in _WITHOUT_MEANING or is_index:
                self._notes.append(f"column {names[at] or 1!r} skipped: a command has no such field")
                del values[at]
            # A `timestamp` column that starts at 0 or 1 is just a step counter, as in coding exercises.
            elif COLUMNS_OF_RECORDS.fullmatch(name) and (
                is_in_doubt or name != "timestamp" or cells[0] not in ("0", "1")
            ):
                can_replay = name in _CLOCKS and bool(has_sides(names) or with_sides) and not self._is_replay
                raise _refusal_of_records(f"it has the column {names[at]!r}", names, can_replay=can_replay)
        repeated = {field for at in values if at not in columns and (field := column_named(names[at])[0])}
        taken = {*columns.values(), *closed}
        clear = [at for at in values if not is_doubtful_account(names[at], (names[one] for one in values))]
        found = WORDS.recognise(
            {at: "side" if at in types else names[at] for at in clear},
            lambda at, field: field not in taken | repeated and holds(field, names[at], values[at]),
        )
        columns |= found
        self._notes += read_as(names, found)
        unknown = {at: cells for at, cells in values.items() if at not in columns}
        if unknown or found:
            self._refuse_records()
        if unknown:
            called = ", ".join(repr(names[at]) if names[at] else f"{at + 1} (without a name)" for at in unknown)
            cause = f"unknown column{'s' * (len(unknown) > 1)} {called}" if any(names) else _NO_NAMES
            causes = [f"two columns hold the {field}" for field in sorted(repeated - {*closed})] or [cause]
            if is_in_doubt:
                causes = [TRADES_OR_ORDERS, f"as orders, it has the {cause}"]
            sample = next(self._orders()).cells
            how = advice(
                names, unknown, {*columns.values(), *closed}, self._obstacle, self._ways_to_side(unknown), sample
            )
            raise InvalidCommandError("; ".join([*causes, *read_as(names, found), how]))
        if not self._sides and any(self._orders()):
            raise InvalidCommandError(advice(names, {}, (), self._obstacle, self._ways_to_side({})))

    def _ways_to_side(self, unknown: Mapping[int, list[str]]) -> str:
        quantities = (at for at, field in self._columns.items() if field == "quantity" and not self._sides)
        return ways_to_side(
            self._names, {**unknown, **{at: [row.cell(at) for row in self._orders()] for at in quantities}}
        )

    def _find_units(self) -> dict[int, str]:
        """Returns {column index: unit} for names like `Price (USD)`. Units are later checked against the instrument."""
        units = {place: unit for place in self._columns if (unit := _unit(self._names[place], self._columns[place]))}
        for place, unit in units.items():
            name = self._names[place]
            if is_money_as_quantity(self._columns[place], unit):
                raise InvalidCommandError(
                    f"column {name!r} holds money, not a quantity; to buy for these amounts, name the column spend"
                )
            if split_units(f"1 {unit}")[0] != (unit,):
                raise InvalidCommandError(
                    f"column {name!r} has an unknown unit; give its numbers in the instrument's units, and remove "
                    "the unit from its name"
                )
        return units

    def _units_of(self, row: Row, place: int) -> list[str]:
        """Returns a number's units, from the name of its column and from a column `Currency`."""
        units = [self._units[place]] if place in self._units else []
        if self._currencies and self._columns[place].endswith(("price", "spend", "proceeds")):
            units += filter(is_currency, map(row.cell, self._currencies))
        return units

    def _check_measures(self, row: Row, fields: dict[str, object]) -> None:
        """Refuses a row whose numbers have different units. The instrument usually has no unit to check against."""
        units = [unit for field in NUMBERS.intersection(fields) for unit in str(fields[field]).split()[1:]]
        measures = sorted({measure for unit in units if is_measure(measure := unit.rpartition("/")[2])})
        if not all(are_alike(measures[0], other) for other in measures[1:]):
            raise InvalidCommandError(
                f"the row has numbers in {' and in '.join(measures)}, and raftbook converts no units; give all of "
                "them in the instrument's unit"
            )
        if len({measure.lower() for measure in measures}) > 1:
            self._warn(row, "measures", f"{' and '.join(measures)} are taken as the same unit")

    def _survey(self) -> dict[str, frozenset[str]]:
        """Reads all rows once, to find totals and the decimal marks of the numbers."""
        marks: dict[str, set[str]] = {field: set() for field in self._columns.values() if field in NUMBERS}
        left_out: dict[str, list[int]] = {}
        count = 0
        for row in self._sheet.rows():
            if row.number <= self._names_at:
                continue
            if why := self._why_skipped(row):
                left_out.setdefault(why, []).append(row.number)
                continue
            count += 1
            if row.text:
                self._splits.learn(row)
            for place, field in self._columns.items():
                # A numeric workbook cell does not reveal the author's decimal mark.
                if field in marks and place not in row.numbers:
                    marks[field].add(shown_mark(row.cell(place)))
        if not count:
            raise InvalidCommandError("; ".join(["the file has column names, but no orders", *self._notes]))
        self._notes += [note for why, numbers in left_out.items() for note in skipped(numbers, why)]
        return {field: frozenset(of_column - {""}) for field, of_column in marks.items()}

    def _refuse_records(self) -> None:
        """Refuses a table of past orders. Suggesting `--column` options could lead the user to enter them again."""
        for row in self._orders():
            if sign := self._ended_status(row) or self._old_date(row):
                evidence = f"line {row.number} has {sign!r}, and some columns are not those of orders"
                raise _refusal_of_records(evidence, self._names)

    def _skip_labels(self) -> None:
        """Skips the column `OrderRef` if it holds free-text labels, as at Interactive Brokers, and not order ids."""
        names = [plain_name(name) for name in self._names]
        for place in self._columns.keys() & self._places("orderref") if not self._has_ops else ():
            labels = [label for row in self._orders() if (label := row.cell(place))]
            if labels and ("baskettag" in names or len(set(labels)) < len(labels)):
                del self._columns[place]
                self._notes.append(f"column {self._names[place]!r} skipped: it holds labels, not ids of orders")

    def _fields(self, row: Row) -> dict[str, object]:
        self._sheet.check(row, self._names, self._columns, ("account", "symbol"))
        if self._statuses and (status := self._ended_status(row)):
            raise InvalidCommandError(f"the status is {status!r}, so this order has ended; remove the row")
        if row.text and (split := self._splits.of(row)):
            advice = "put each number in quotes, or write it without a comma"
            if split.is_likely:
                raise InvalidCommandError(f"{split.text} can be one number or two cells; {advice}")
            self._warn(row, "split", f"{split.text} is read as two cells, but may be one number; {advice}")
        fields: dict[str, object] = {"op": "new"}
        has_units = False
        for place, field in self._columns.items():
            if text := self._side(row, place) if field == "side" else row.cell(place):
                fields[field] = self._number(row, place) if field in NUMBERS else _typed(field, value_of(field, text))
                if (units := self._units_of(row, place)) and is_number(text):
                    fields[field] = " ".join([str(fields[field]), *units])
                has_units = has_units or (field in NUMBERS and " " in str(fields[field]))
        if SIGNED in self._with_side.values() and fields["op"] == "new" and (signed := str(fields.get("quantity", ""))):
            fields |= {"side": "sell" if signed.startswith("-") else "buy", "quantity": signed.removeprefix("-")}
        if has_units:
            self._check_measures(row, fields)
        if self._is_replay:
            read_type(fields, self._op(row))
        is_at_market = fields["op"] == "new" and str(fields.get("price")).casefold() in AT_MARKET
        if is_at_market and fields.setdefault("order_type", "market") == "market":
            del fields["price"]
        return fields

    def _side(self, row: Row, place: int) -> str:
        """Reads a side. FIX's 1 and 2 count only under a usual column name, since elsewhere 1 may mean sell."""
        name, text = self._with_side.get(place, self._names[place]), row.cell(place)
        if not text or (column_named(name)[0] == "side" and not re.match(r"[-\u2212(][0-9]", text)):
            return text
        if side := side_in(name, text):
            return side
        raise InvalidCommandError(f"{text[:40]!r} does not say the side; write buy or sell", "side")

    def _number(self, row: Row, place: int) -> str:
        """Reads a number. An ambiguous decimal mark is decided by its own column first, then by the other columns."""
        field, text = self._columns[place], row.cell(place)
        if field.endswith("percent") and (shown := row.shown.get(place, "")).endswith("%"):
            return shown.removesuffix("%")  # A cell that shows 5% holds 0.05.
        doubt = doubt_about(text)
        if not doubt:
            return value_of(field, text)
        if self._sheet.is_json and "," not in text:
            if "," in self._marks_of_file:
                raise InvalidCommandError(f"column {self._names[place]!r}: {doubt}", field)
            return value_of(field, text, ".")
        own, delimiter = self._marks[field], self._sheet.delimiter
        marks = own or self._marks_of_file
        mark = next(iter(marks)) if len(marks) == 1 else ""
        if self._is_list_of_orders and delimiter == "," and "," not in marks:
            return value_of(field, text, ".")  # raftbook wrote it.
        if mark and own:
            return value_of(field, text, mark)
        if mark == "." and split_units(text)[1].endswith(".000"):
            # Do not take the point of 1.000 as decimal just because other columns do. If 1000 was meant, no later check
            # would notice, since 1 is valid for every instrument.
            mark = ""
        # Without a known mark, 1,500 is read as 1500 later if the instrument has fewer than three decimals. That is
        # too risky if the mark is usually decimal (1.500, 1,500 €, or a file with semicolons), so refuse the number.
        is_usually_decimal = "." in text or delimiter == ";" or not text.removesuffix(")")[-1].isdecimal()
        if not mark and (is_usually_decimal or marks):
            raise InvalidCommandError(f"column {self._names[place]!r}: {doubt}", field)
        if mark == "." and "," in text and is_usually_decimal:
            mark = ""  # Other columns suggest 1500 for 1,500, which is unusual here. Let the instrument decide.
        is_thousands = (mark or ".") not in text
        if is_thousands and not field.endswith("quantity") and not _is_plainly_thousands(text, delimiter):
            taken = "the first reading counts" + ("" if mark else " if the instrument has fewer than three decimals")
            self._warn(row, field, f"column {self._names[place]!r}: {doubt}; as it stands, {taken}")
        return value_of(field, text, mark)


def _in_the_past(text: str) -> str:
    return f"{text!r} is in the past, but each row is a new order, even if it records a trade"


def _unit(name: str, field: str) -> str:
    usual, unit = column_named(name)
    if usual == field or field not in NUMBERS:
        return unit * (usual == field)
    return split_name(name)[1] or next((sign for sign in CURRENCY_SIGNS if sign in name), "")


def _is_plainly_thousands(text: str, delimiter: str) -> bool:
    """Whether a comma separates thousands, as it does in a comma-separated file or after a dollar sign."""
    return "," in text and text[-1].isdecimal() and (delimiter == "," or text.startswith(("$", "£", "¥")))


def _refusal_of_records(evidence: str, names: list[str], *, can_replay: bool = False) -> InvalidCommandError:
    return InvalidCommandError(
        f"this file looks like a record of trades or of past orders ({evidence}); such a record cannot be entered"
        + "; to replay its rows as orders, use `raftbook match`" * can_replay
        + advice_on_prices(names)
    )


def _typed(field: str, text: str) -> object:
    """Converts a cell's text to the field's JSON type: text, integer or boolean. Raises InvalidCommandError."""
    if field in FLAGS:
        return {"true": True, "false": False}.get(text.casefold(), text)
    if field in INTEGERS and text.isdecimal():
        if len(text) > MAX_NUMBER_CHARACTERS:
            detail = f"expected at most {MAX_NUMBER_CHARACTERS} digits; got {len(text)}"
            raise InvalidCommandError(f"{field}: {detail}", field)
        return int(text)
    if field != "expire_time":
        return text
    try:
        return parse_time(text)
    except ValueError as error:
        raise InvalidCommandError(f"{field}: {error}", field) from error
