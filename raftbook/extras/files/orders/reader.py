"""Turns the bytes of a file into commands. The package's docstring lists the formats."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import date
from functools import partial
from itertools import chain, islice
from typing import Final

import msgspec

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.columns import named_columns
from raftbook.extras.files.orders.fix_log import FixLog, is_fix
from raftbook.extras.files.orders.lines import MAX_LINE_BYTES, JsonLines, Line, LineSplitter, objects_of
from raftbook.extras.files.orders.lookalikes import lookalike_in_names
from raftbook.extras.files.orders.market_data import refuse_binary, refuse_by_line, refuse_by_names
from raftbook.extras.files.orders.order_columns import WITH_SIDE, WORDS, field_for_option, fit
from raftbook.extras.files.orders.order_flow import flow_of
from raftbook.extras.files.orders.own_orders import JsonOrders
from raftbook.extras.files.orders.payments import FIELDS, ONLY_OF_PAYMENTS, PaymentTable, has_payments, payment_field
from raftbook.extras.files.orders.rows import (
    MOST_ROWS_BEFORE_NAMES,
    Sheet,
    decoded,
    names_columns,
    sheet_of_objects,
    sheet_of_text,
    unfenced,
)
from raftbook.extras.files.orders.tables import Table
from raftbook.extras.files.orders.unpacking import Unpacker, check_size, may_be_workbook
from raftbook.formats.json import KeptConditions, command_from_json
from raftbook.formats.json.typed.spellings import NUMBERS, is_word_of
from raftbook.formats.json.typed.typed_numbers import is_number
lazy from raftbook.extras.files.orders.workbooks import sheet_of_workbook

_WHITE_SPACE: Final = b" \t\r\n"
_FEWEST_CELLS: Final = 3
_BATCH_LINES: Final = 1000
_FILLED_LINE: Final = re.compile(rb"(\S[^\n]*)(\n?)")
_ARRAY: Final = re.compile(rb"\[\s*([{\]]|$)")
_ARRAY_OF_ARRAYS: Final = re.compile(rb"\s*\[\s*\[")
_FENCE: Final = re.compile(rb"\s*(```|~~~)")
_fields_decoder: Final = msgspec.json.Decoder(dict[str, msgspec.Raw])


class OrderFileReader:
    """Takes chunks of bytes as they come, and returns the commands that are complete.

    JSON lines, FIX logs and recorded order flow are read line by line; an array or a table is read once it is complete.
    The methods raise InvalidCommandError if the file has none of these formats. A single unreadable line is
    returned as a Line with a `fault`.
    """

    def __init__(
        self,
        defaults: Mapping[str, str] | None = None,
        *,
        is_live: bool = False,
        is_replay: bool = False,
        sheet: str | None = None,
        today: date | None = None,
        columns: Sequence[str] = (),
        allows_doubtful: bool = False,
        op: str | None = None,
        account: str | None = None,
        asset: str | None = None,
        check_payment: Callable[[str, str], str | None] = lambda _asset, _amount: None,
    ) -> None:
        """`defaults`: values for fields that the file lacks, such as the symbol of recorded order flow.

        `is_live`: the input is a pipe or terminal, so somebody may wait for each answer. Empty input is then allowed.
        Input of an unknown format is reported line by line as invalid JSON, unless it looks like a table.

        `is_replay`: the commands reach no venue, so a table may record past orders, each with its `timestamp`.

        `sheet`: the name of the sheet to read in a workbook. `today`: if given, old dates in a table are doubtful.
        `columns`: texts such as quantity=Lots, which name the columns of a table, or the keys of flat JSON objects.
        `allows_doubtful`: a doubtful row of a table gets a warning, and is not an error.
        `op`: the table has payments, all of this kind: deposit, withdraw or transfer. `account` and `asset` are
        likewise those of all payments.
        `check_payment`: gets the asset and the amount of each row of payments. It may raise InvalidCommandError, or
        return the asset as the exchange spells it.
        """
        self.notes: list[str] = []
        """Messages for the user about skipped or doubtful input. Complete after `finish`."""
        self.is_table_of_payments = False
        """Whether the input has turned out to be such a table. It is set before the first line is returned."""
        self._defaults = defaults or {}
        self._is_live = is_live
        self._is_replay = is_replay
        self._sheet = sheet
        self._today = today
        self._allows_doubtful = allows_doubtful
        self._columns, self._check_payment = columns, check_payment
        options = {"op": op, "account": account, "asset": asset}
        self._of_all = {field: value for field, value in options.items() if value is not None}
        fields = "those of an order, such as symbol, side, quantity and price, or those of a payment"
        self._named = named_columns(columns, lambda name: field_for_option(name) or payment_field(name), fields)
        self._has_payments = bool(self._of_all) or not ONLY_OF_PAYMENTS.isdisjoint(dict(self._named))
        self._is_table = self._has_payments or bool(self._named)
        """Whether the options are those of a table. JSON objects are then read as its rows."""
        self._unpacker = Unpacker()
        self._splitter = LineSplitter()
        self._begun = b""
        """The bytes that came before the format was known."""
        self._whole: bytearray | None = None
        """The bytes so far, if the format can only be parsed as a whole. Otherwise None."""
        self._format: JsonLines | None = None

    @property
    def is_whole(self) -> bool:
        """Whether the input has turned out to be a table or another format that is read only once it is complete."""
        return self._whole is not None

    def feed(self, chunk: bytes) -> list[Line]:
        return list(chain.from_iterable(self.batches(chunk)))

    def finish(self) -> list[Line]:
        return list(chain.from_iterable(self.batches(b"", is_last=True)))

    def batches(self, chunk: bytes, *, is_last: bool = False) -> Iterator[list[Line]]:
        """Does what `feed` or `finish` does, but holds only a limited number of commands at a time."""
        yield from map(self._take, self._unpacker.feed(chunk, is_last))
        rest = self._rest() if is_last else iter(())
        while batch := list(islice(rest, _BATCH_LINES)):
            yield batch

    def _rest(self) -> Iterator[Line]:
        if self._format is None and self._whole is None:
            if not self._begun.strip(_WHITE_SPACE):
                if self._is_live:
                    return
                raise InvalidCommandError("the file is empty; it has no orders")
            yield from self._begin(is_all=True)
        if self._format is None:
            text, self._whole = bytes(self._whole or b""), bytearray()
            yield from self._read_whole(text)
        else:
            yield from chain.from_iterable(map(self._format.take, self._splitter.finish()))
            self._format.finish()

    def _take(self, text: bytes) -> list[Line]:
        if self._whole is not None:
            self._whole += text
            check_size(len(self._whole))
            return []
        if self._format is not None:
            return [taken for line in self._splitter.feed(text) for taken in self._format.take(line)]
        self._begun += text
        return self._begin()

    def _begin(self, *, is_all: bool = False) -> list[Line]:
        """Parses the buffered input once a line reveals the format. Earlier lines may be titles."""
        refuse_binary(self._begun)
        if may_be_workbook(self._begun):
            self._whole = bytearray()
        elif not self._recognise(is_all):
            if len(self._begun) > MOST_ROWS_BEFORE_NAMES * MAX_LINE_BYTES:
                raise InvalidCommandError("the file begins with megabytes of empty lines; delete them")
            return []
        elif self._sheet is not None:
            raise InvalidCommandError("this is not a workbook, so it has no sheets; leave out --sheet")
        elif self._is_table and (self._format is not None or _ARRAY_OF_ARRAYS.match(self._begun)):
            options = " and ".join(f"--{name}" for name in ["column"] * bool(self._columns) + [*self._of_all])
            raise InvalidCommandError(f"this is neither a table nor a list of JSON objects; leave out {options}")
        text, self._begun = self._begun, b""
        return self._take(text)

    def _recognise(self, is_all: bool) -> bool:
        """Chooses the format. Returns False if that needs more lines."""
        found = list(islice(_FILLED_LINE.finditer(self._begun), MOST_ROWS_BEFORE_NAMES))
        # Skip an unfinished line, unless it exceeds MAX_LINE_BYTES: waiting for its end could use unbounded memory.
        lines = [line[1].rstrip() for line in found if line[2] or is_all or len(line[1]) > MAX_LINE_BYTES]
        if any(map(self._begins_document, lines[1:2] if _FENCE.match(self._begun) else lines[:1])):
            self._whole = bytearray()
            return True
        for place, line in enumerate(lines):
            if line.startswith(b"{"):
                self._check_objects([Line(number, one) for number, one in enumerate(lines[place:], 1)])
                self._format = flow_of(line, self.notes, self._defaults) or JsonOrders()
            elif is_fix(line):
                self._format = FixLog(self.notes, self._defaults)
            elif place == 0:
                self._format = flow_of(line, self.notes, self._defaults)
            if self._format is None and names_columns(line[:MAX_LINE_BYTES]):
                self._whole = bytearray()
            if self._format is not None or self._whole is not None:
                return True
        if not (is_all or len(lines) == MOST_ROWS_BEFORE_NAMES or any(len(line[1]) > MAX_LINE_BYTES for line in found)):
            return False
        rows = [re.split(r'[\s,;|"]+', text) for line in lines if (text := unfenced(decoded(line[:MAX_LINE_BYTES])))]
        values = sum(len(row) >= _FEWEST_CELLS and any(map(is_number, row)) for row in rows)
        has_sides = any(WORDS.field_of(cell) == "side" or is_word_of("side", cell) for row in rows for cell in row)
        has_names = any(len(row) >= _FEWEST_CELLS and not any(map(is_number, row)) for row in rows)
        for line in () if self._is_table else lines:  # A large file of market data is refused before it is read.
            may_have_sides = has_sides and not line.startswith(b"[")
            refuse_by_line(line[:MAX_LINE_BYTES], may_have_sides=may_have_sides, has_names=has_names)
        if self._is_live and not self._is_table and (3 * values < len(rows) or not values or lines[0].startswith(b"[")):
            self._format = JsonOrders()
            return True
        if self._is_live and not is_all:  # A pipe may never end, so unknown columns are refused at once.
            self._lines_of(self._sheet_of(self._begun.rpartition(b"\n")[0], []), [])
        self._whole = bytearray()
        return True

    def _begins_document(self, first: bytes) -> bool:
        """Whether the first line begins a JSON array or a JSON object that spans several lines."""
        if not first.startswith(b"{"):
            return _ARRAY.match(first) is not None and not (self._is_live and first == b"[]")
        if self._is_table:
            return flow_of(first, [], self._defaults) is None
        # On a pipe, report a truncated line as an error at once. Wait only if the line clearly continues.
        return first.endswith((b"{", b"[", b",", b":")) if self._is_live else not _is_whole_object(first)

    def _read_whole(self, text: bytes) -> Iterable[Line]:
        text = unfenced(decoded(text)).encode() if _FENCE.match(text) else text
        if _ARRAY_OF_ARRAYS.match(text):
            refuse_by_line(text[:MAX_LINE_BYTES])
        first = text.lstrip(_WHITE_SPACE)[:MAX_LINE_BYTES].partition(b"\n")[0]
        if first.startswith(b"{") or _ARRAY.match(first):
            if not (objects := list(objects_of(text))):
                self.notes.append("the array is empty; it has no orders")
            elif self._is_table:
                return self._lines_of(sheet_of_objects(objects, self.notes), self.notes)
            elif objects[0].text is None and len(objects) == 1:  # Such as a large order book.
                _refuse_market_data(text)
            else:
                self._check_objects(objects)
            return chain.from_iterable(map(JsonOrders().take, objects))
        return self._lines_of(self._sheet_of(text, self.notes), self.notes)

    def _check_objects(self, objects: list[Line]) -> None:
        """Refuses market data. If most of the first objects are not commands, suggests `--column` options."""
        top, advice, is_foreign = objects[:MOST_ROWS_BEFORE_NAMES], "", False
        try:
            if is_foreign := 2 * sum(map(bool, map(_fault_of, top))) > len(top):
                table = self._table(sheet_of_objects(objects, []), [], is_trial=True)
                advice = "" if any(map(_fault_of, table.lines())) else f"add {table.option()}"
        except (InvalidCommandError, msgspec.DecodeError, UnicodeError, RecursionError) as error:
            advice = str(error) if "`--column" in str(error) else ""
        try:
            _refuse_market_data(top[0].text or b"")
        except InvalidCommandError as error:
            parts = dict.fromkeys(filter(None, f"{error}; {advice}".split("; ")))  # Drop repeated clauses.
            raise InvalidCommandError("; ".join(parts)) from error
        if not advice and is_foreign and not any(b'"op"' in (line.text or b'"op"') for line in top):
            advice = "name its keys with --column FIELD=KEY"
        if advice:
            self.notes.append(f"to read the JSON as a table (objects checked: {len(objects):,}): {advice}")

    def _sheet_of(self, text: bytes, notes: list[str]) -> Sheet:
        if not may_be_workbook(text):
            return sheet_of_text(text, lambda cells: fit(cells, self._named), " ")
        return sheet_of_workbook(text, notes, self._sheet, self._named)

    def _lines_of(self, sheet: Sheet, notes: list[str]) -> Iterable[Line]:
        """Reads a table of orders or of payments. Raises InvalidCommandError at once if its columns do not fit."""
        as_order = dict(self._named).keys() & {"symbol", "side", "price", *WITH_SIDE}
        if not (self._has_payments or (has_payments(sheet) and not as_order)):
            return self._table(sheet, notes).lines()
        self.is_table_of_payments = True
        named = named_columns(self._columns, payment_field, ", ".join(FIELDS))
        return PaymentTable(sheet, notes, named, self._of_all).lines(self._check_payment)

    def _table(self, sheet: Sheet, notes: list[str], *, is_trial: bool = False) -> Table:
        table = partial(Table, sheet, defaults=self._defaults, today=self._today, is_replay=self._is_replay)

        def obstacle(fields: Mapping[int, str]) -> str:
            named = [*self._named, *((field, str(at + 1)) for at, field in fields.items())]
            try:
                return next(filter(None, map(_fault_of, table([], named=named, allows_doubtful=True).lines())), "")
            except InvalidCommandError as error:
                return str(error)

        try:
            return table(notes, named=self._named, obstacle=obstacle, allows_doubtful=self._allows_doubtful or is_trial)
        except InvalidCommandError as error:
            cause = lookalike_in_names([row.cells for row in sheet.top()], fit)
            raise InvalidCommandError(f"{error}{cause}") from error


def _fault_of(line: Line) -> str:
    """Returns the line's error, or "" for a valid command. Numbers are not checked, as that needs the instrument."""
    if line.text is None:
        return f"line {line.number}: {line.fault}"
    fields = msgspec.json.decode(line.text, type=dict)
    fields.pop("timestamp", None)
    fields |= {name: "1" for name in NUMBERS & fields.keys() if is_number(str(fields[name]))}
    try:
        command_from_json(msgspec.json.encode(fields), generate_client_order_id=lambda: "x", admit=KeptConditions())
    except InvalidCommandError as error:
        return f"line {line.number}: {line.explained(error)}"
    return ""


def _refuse_market_data(first_object: bytes) -> None:
    try:
        fields = _fields_decoder.decode(first_object)
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return  # The command parser reports this error later.
    if "op" not in fields:
        refuse_by_names(fields)


def _is_whole_object(line: bytes) -> bool:
    """Whether the line is a complete JSON value, or at least ends with `}`."""
    try:
        msgspec.json.decode(line)
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return line.rstrip(_WHITE_SPACE).endswith(b"}")
    return True
