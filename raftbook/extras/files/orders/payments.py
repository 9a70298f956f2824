"""Reads a table of deposits, withdrawals and transfers. It guesses no column, `op`, payer or reference."""

import re
from collections.abc import Callable, Iterator, Mapping
from decimal import Decimal
from itertools import takewhile
from typing import Final

import msgspec

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.columns import SKIP, Named, examples, given_names, places_named, plain_name, sampled
from raftbook.extras.files.orders.lines import Line
from raftbook.extras.files.orders.rows import ERROR_TEXT, LOST_NAME, PROSE, TOTALS, Row, Sheet, refuse_units, skipped
from raftbook.extras.files.orders.split_numbers import SplitNumbers
from raftbook.formats.json.typed.spellings import field_named, value_of
from raftbook.formats.json.typed.typed_numbers import doubt_about, is_number, shown_mark
from raftbook.formats.json.typed.units import split_name

OPS: Final = ("deposit", "withdraw", "transfer")
FIELDS: Final = ("op", "account", "to_account", "asset", "amount", "reference")
ONLY_OF_PAYMENTS: Final = frozenset({"to_account", "asset", "reference"})
_BY_NAME: Final = {plain_name(field): field for field in FIELDS}
_OF_EXPORTS: Final = ({"logindex"}, {"capturedamount"}, {"held", "free"})
_EXPONENT: Final = re.compile(r"[0-9]+([.,][0-9]+)?[eE][+-][0-9]+")
_EXACT_DIGITS: Final = 15
_EXPECTED_OP: Final = "deposit, withdraw or transfer"


def payment_field(name: str) -> str | None:
    """Returns the field that has this name, as in `To account` or `Amount (EUR)`."""
    return _BY_NAME.get(plain_name(name)) or ("amount" if plain_name(split_name(name)[0]) == "amount" else None)


def has_payments(sheet: Sheet) -> bool:
    """Whether the column names are those of payments, and not of orders."""
    names = header.cells if (header := payment_names(sheet)) else []
    fields = {*map(payment_field, names)} - {None}
    return len(fields) > 1 and not _has_orders(header) and not fields.isdisjoint(ONLY_OF_PAYMENTS)


def _has_orders(header: Row | None) -> bool:
    return header is not None and any(field_named(name) in ("side", "price") for name in header.cells)


def payment_names(sheet: Sheet, named: Named = ()) -> Row | None:
    """Returns the row that best fits as the column names of payments, or None."""

    def fit(row: Row) -> int:
        return given_names(row.cells, named) + len({*map(payment_field, row.cells)} - {None})

    best = max(sheet.top(), key=fit, default=None)
    return best if best is not None and fit(best) else None


class PaymentTable:
    """Turns the rows below the column names into payments. `of_all` has the fields that options give to all rows.

    Raises InvalidCommandError if the table as a whole cannot be read. Skipped rows and columns go to `notes`.
    """

    def __init__(self, sheet: Sheet, notes: list[str], named: Named, of_all: Mapping[str, str]) -> None:
        if (header := payment_names(sheet, named) or sheet.names()) is None:
            raise InvalidCommandError(f"there is no row with the column names; add one, such as {','.join(FIELDS)}")
        self._sheet, self._header, self._of_all = sheet, header, of_all
        if any(sign <= {*map(plain_name, header.cells)} for sign in _OF_EXPORTS):
            raise InvalidCommandError(
                "this file is an export of raftbook, so its money has moved already; to pay again, copy only the "
                "columns of the payments into a new table, with new references"
            )
        titles = takewhile(lambda row: row != header, sheet.rows())
        notes += skipped([row.number for row in titles], "before the column names")
        given = places_named(header.cells, named)
        own = {at: field for at, name in enumerate(header.cells) if (field := payment_field(name)) and at not in given}
        own = {at: field for at, field in own.items() if field not in dict(named)}
        self._places = {field: at for at, field in (own | given).items() if field != SKIP}
        self._columns = {at: field for field, at in self._places.items()}
        self._first = next((at for at, name in enumerate(header.cells) if name or at in given), 0)
        rows = [row for row in sheet.rows() if row.number > header.number]
        notes += skipped([row.number for row in rows if self._is_total(row)], "a total")
        self._rows = [row for row in rows if not self._is_total(row)]
        prose = [at for at, name in enumerate(header.cells) if plain_name(name) in PROSE and at not in given]
        notes += [f"column {header.cells[at]!r} skipped: a payment has no such field" for at in prose]
        self._check_columns({*self._places.values(), *given, *prose})
        amounts = self._places["amount"]
        self._marks = {shown_mark(row.cell(amounts)) for row in self._rows if amounts not in row.numbers} - {""}
        self._unit = split_name(header.cells[amounts])[1]
        self._splits = SplitNumbers(len(header.cells), [amounts], prose)
        for row in self._rows:
            self._splits.learn(row)

    def _is_total(self, row: Row) -> bool:
        has_reference = "reference" in self._places and row.cell(self._places["reference"])
        return not has_reference and next(filter(None, row.cells), "").casefold().rstrip(":") in TOTALS

    def _check_columns(self, known: set[int]) -> None:
        names = self._header.cells
        if not self._rows:
            raise InvalidCommandError("the file has column names, but no payments")
        columns = sampled(names, self._rows[0].cells)
        has = {*self._places, *self._of_all}
        if missing := [field for field in ("account", "asset", "amount", "reference") if field not in has]:
            if _has_orders(self._header):
                raise InvalidCommandError("this is a table of orders; --op, --account and --asset are for payments")
            how = " ".join(f"--column {field}=NAME" for field in missing)
            if for_all := " ".join(f"--{one} {one.upper()}" for one in missing if one in ("account", "asset")):
                how += f", or give {for_all} for all rows"
            raise InvalidCommandError(
                f"no column holds the {' or the '.join(missing)}; add it, or name it with {how}; {columns}"
            )
        if "op" not in has:
            raise InvalidCommandError(
                f"no column says what the rows do; add a column op with {_EXPECTED_OP}, or use `raftbook submit --op`"
            )
        if others := [at for at in range(len(names)) if at not in known and any(row.cell(at) for row in self._rows)]:
            called = " or ".join(
                f"{names[at] or at + 1!r} (with {examples(row.cell(at) for row in self._rows)})" for at in others
            )
            raise InvalidCommandError(
                f"a payment has no place for {called}; give --column FIELD=NAME with one of {', '.join(FIELDS)}, or "
                f"--column {SKIP}=NAME if it changes no payment; {columns}"
            )

    def lines(self, check: Callable[[str, str], str | None]) -> Iterator[Line]:
        first_lines: dict[tuple[str, str], int] = {}
        total = Decimal(0)
        for row in self._rows:
            try:
                fields = self._fields(row, check)
                total += self._checked_against(total, row, fields)
            except InvalidCommandError as error:
                yield Line(row.number, None, str(error))
                continue
            account, reference = fields["account"], fields["reference"]
            if (first := first_lines.setdefault((account, reference), row.number)) == row.number:
                yield Line(row.number, msgspec.json.encode(fields))
            else:
                fault = f"line {first} has the reference {reference} for {account} too, and only one would be paid"
                yield Line(row.number, None, f"{fault}; give each payment its own reference")

    def _checked_against(self, total: Decimal, row: Row, fields: Mapping[str, str]) -> Decimal:
        """Returns the row's amount. Raises InvalidCommandError if the row may be the `total` of the rows above it."""
        number, reference = fields["amount"].partition(" ")[0], fields["reference"]
        amount = Decimal(number) if re.fullmatch(r"[0-9]+(\.[0-9]+)?", number) else Decimal(0)
        # Options give the other fields, so a total needs only a label where the reference is.
        is_bare = sum(map(bool, row.cells)) == 2 and not any(map(str.isdecimal, reference))
        is_sum = len(self._rows) > 2 and row is self._rows[-1] and amount == total > 0
        if is_bare and (is_sum or reference.casefold().rstrip(":") in TOTALS):
            raise InvalidCommandError(f"{reference[:40]!r} may be a total; delete the row, or add a column account")
        return amount

    def _fields(self, row: Row, check: Callable[[str, str], str | None]) -> dict[str, str]:
        marks = [cell for cell in row.cells[: self._first + 1] if cell.startswith("#")]
        if marks and not self._sheet.is_json and not ERROR_TEXT.fullmatch(marks[0]):
            how = ", or its #"
            if self._places["reference"] == self._first:  # Without its #, a paid reference would pay again.
                how = ". If the # belongs to the reference, move that column after another one"
            raise InvalidCommandError(f"the row begins with #, so it may be a comment; delete the row{how}")
        if row is self._rows[0]:
            refuse_units(row, [self._places["amount"]])
        self._sheet.check(row, self._header.cells, self._columns, FIELDS)
        if row.text and (split := self._splits.of(row)):
            raise InvalidCommandError(f"{split.text} can be one number or two cells; put each amount in quotes")
        fields = {**self._of_all}
        for field, at in self._places.items():
            text = row.cell(at)
            if fault := self._rounding(row, at):
                raise InvalidCommandError(f"column {self._header.cells[at]!r} {fault}")
            if LOST_NAME.fullmatch(text) or not (text or field in ("op", "to_account", *self._of_all)):
                raise InvalidCommandError(
                    f"{field}: {f'{text!r} means a missing value' if text else 'missing'}; fill it in"
                )
            if text:
                fields[field] = self._amount(text) if field == "amount" else text
        op = fields["op"] = fields.get("op", "").casefold()
        if op not in OPS:
            raise InvalidCommandError(f"op: {repr(op[:40]) if op else 'missing'}; expected {_EXPECTED_OP}")
        fields["asset"] = check(fields["asset"], fields["amount"]) or fields["asset"]
        for field, given in self._of_all.items():
            if fields[field] != given and (field != "asset" or fields[field] != check(given, "0")):
                how = "; if that column has the payees, add --column to_account=NAME" * (field == "account")
                raise InvalidCommandError(f"{field}: {fields[field][:40]!r}; expected {given}, as --{field} says{how}")
        if op != "transfer" and "to_account" in fields:
            how = "give --op transfer" if "op" in self._of_all else "write transfer as its op"
            raise InvalidCommandError(f"to_account: op {op} has none; to pay from account to to_account, {how}")
        return fields

    def _rounding(self, row: Row, at: int) -> str | None:
        """Says why a spreadsheet may have changed the digits of this cell, or returns None."""
        text = row.cell(at)
        if at in row.numbers:
            is_rounded = (
                is_number(text) and len(f"{Decimal(text).normalize():f}".replace(".", "").lstrip("-0")) > _EXACT_DIGITS
            )
        else:
            is_rounded = not self._sheet.is_json and _EXPONENT.fullmatch(text) is not None
        advice = (
            "format the column as text, and enter it again"
            if at != self._places["amount"]
            else "write it as text, with all its digits"
        )
        return f"holds {text}, which a spreadsheet may have rounded; {advice}" if is_rounded else None

    def _amount(self, text: str) -> str:
        """Reads an amount. Only its own column can decide between two readings, or later the decimals of its asset."""
        mark = next(iter(self._marks)) if len(self._marks) == 1 else ""
        if self._sheet.is_json and "," not in text:
            mark = "."
        is_for_the_asset = self._sheet.delimiter == "," and "," in text and text[-1].isdecimal() and not self._marks
        if (doubt := doubt_about(text)) and not (mark or is_for_the_asset):
            raise InvalidCommandError(f"amount: {doubt}")
        number = value_of("spend", text, mark)
        return f"{number} {self._unit}" if self._unit and is_number(text) else number
