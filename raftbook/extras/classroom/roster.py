"""Parses a roster: a table with one row per person, for whom accounts are created. It does no I/O.

An account name derives from the person's own row, so other rows can come and go. Each deposit has a fixed reference, so
it is paid once. Reading other columns changes the account names, so they are checked against earlier imports.
"""

import re
import unicodedata
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache, partial
from itertools import chain, dropwhile, islice, pairwise, product
from typing import Final, NamedTuple

from anyascii import anyascii

from raftbook.basics.line_numbers import lines_named
from raftbook.errors import InvalidCommandError
from raftbook.extras.classroom.columns import (
    HOW_TO_NAME,
    PLACEHOLDER,
    ROW_NUMBER,
    Columns,
    find_header,
    header,
    known_names,
    may_be_name,
    usual_field,
    usual_header,
    usual_names,
    usual_places,
    why_skipped,
)
from raftbook.extras.classroom.gradebooks import ASSIGNMENT, POINTS, TOTAL, why_no_person
from raftbook.extras.classroom.owners import key_name
from raftbook.extras.classroom.people import (
    REFERENCE_PREFIX,
    Person,
    ReadRoster,
    RosterDeposit,
    account_tag,
    refuse_faults,
)
from raftbook.extras.classroom.pseudonyms import Secret, pseudonym_of
from raftbook.extras.files.orders.columns import (
    ID_NAME,
    NOT_ENOUGH,
    SKIP,
    Named,
    look_like_ids,
    named_columns,
    options,
    plain_name,
    sampled,
)
from raftbook.extras.files.orders.lookalikes import lookalike_in, lookalike_in_names
from raftbook.extras.files.orders.rows import (
    ERROR_TEXT,
    MOST_ROWS_BEFORE_NAMES,
    Row,
    Sheet,
    cell_name,
    decoded,
    error_fault,
    sheet_of_text,
    skipped,
)
from raftbook.extras.files.orders.unpacking import Unpacker, may_be_workbook, whole
from raftbook.extras.files.texts import encoding_of
from raftbook.formats.json import decimal_text
from raftbook.formats.json.numbers import parse_number
from raftbook.formats.json.typed.typed_numbers import (
    CURRENCY_SIGNS,
    doubt_about,
    is_number,
    read_number,
    shown_mark,
    split_units,
)
from raftbook.formats.json.typed.units import Goods, check_money, fits, is_currency, split_name
from raftbook.vocabulary.types import IDENTIFIER_PATTERN, MAX_INTEGER, MOST_KEYS
lazy from raftbook.extras.files.orders.workbooks import sheet_of_workbook

_FIELDS: Final = "name, first, last, email, id, account and the assets"
_MONEY: Final = frozenset({"amount", "balance", "capital", "cash", "deposit", "funds", "money", "start", "starting"})
"""Words that may accompany an asset in a column name, as in `Starting cash (USD)`."""
_FILLING: Final = re.compile(r"\W*([0-9]{1,3}([.,][0-9]*)? ?%?|false)?", re.IGNORECASE)
"""Matches cells that a spreadsheet fills even in a row without a person: a row number, an average, or FALSE."""
_OPTION: Final = re.compile("`(--column .*?)`")
_MAY_BE_LETTER: Final = re.compile(r"[^\x00-\x7f€£¥\xa0]|(?<=[A-Za-z])[€£¥\xa0]|[€£¥\xa0][A-Za-z.]")
"""Matches text beyond ASCII, except for the signs around amounts. In another code page, £ is Ł."""
_CURRENCY_NAMES: Final = ("currency", "currencycode", "ccy", "asset")
_STEM_CHARACTERS: Final = 31
_NAME_CHARACTERS: Final = 200
_MOST_TITLES: Final = 2
"""This many rows above the column names may be titles, even if they look like people."""


class _Who(NamedTuple):
    """The cells that identify a person. Any of them may be empty."""

    name: str
    email: str
    id: str
    account: str

    @property
    def detail(self) -> str:
        return self.email or self.id

    def account_among(self, namesakes: Counter[str]) -> str:
        """Returns this person's account. `namesakes` counts the people so far who have only a name."""
        if self.account or self.detail:
            return self.account or _account(self.name or self.detail.partition("@")[0], self.detail)
        namesakes[self.name.casefold()] += 1
        return _account(self.name, f"{self.name}\n{namesakes[self.name.casefold()]}")


def read_roster(
    data: bytes,
    assets: Mapping[str, int],
    for_all: Sequence[str],
    sheet: str | None = None,
    columns: Sequence[str] = (),
    imported: Collection[str] = (),
    *,
    secret: Secret | None = None,
    encoding: str | None = None,
) -> ReadRoster:
    """Parses a roster. Raises InvalidCommandError with the errors of all rows.

    `assets` maps each asset to its decimals. `for_all` are default deposits, such as 1000USD. `columns` are `--column`
    options, such as name=identifier. `imported` are the accounts that earlier imports created. If the `secret` of an
    admin key is given, the account names are pseudonyms. `encoding` is for text that is not Unicode.
    """
    notes: list[str] = []
    parse = partial(
        named_columns, field_of=lambda name: usual_field(name) or _asset_named(name, assets), fields=_FIELDS
    )
    named = parse(columns)
    data = whole(Unpacker().feed(data, is_last=True))
    if may_be_workbook(data):
        found = sheet_of_workbook(data, notes, sheet or partial(_sheet_with_people, named=named))
    elif sheet is not None:
        raise InvalidCommandError("this is not a workbook, so it has no sheets; leave out the name of the sheet")
    else:
        found = sheet_of_text(_in_unicode(data, encoding), lambda cells: _fit(list(cells), named))
    table = partial(_Table, found, assets, _amounts_for_all(for_all, assets))

    @cache
    def obstacle(option: str) -> str:
        """Tries a --column option. Returns its error, or "" if it works or the error suggests further options."""
        try:
            more = parse([option])
            table([], [*(one for one in named if one[0] == SKIP or one[0] not in dict(more)), *more]).people(None, ())
        except InvalidCommandError as error:
            return "" if {*_OPTION.findall(str(error))} - {option} else _without_advice(error)
        return ""

    try:
        read = table(notes, named)
        return ReadRoster(people=read.people(secret, set(imported)), notes=notes, written=read.written())
    except InvalidCommandError as error:
        if cause := lookalike_in_names([row.cells for row in found.top()], lambda cells: known_names(cells, named)):
            raise InvalidCommandError(_without_advice(error) + cause) from error
        refusal = re.sub("(?<=; )[^;\n]*`", lambda advice: _tried(advice[0], obstacle), str(error))
        raise InvalidCommandError(refusal) from error


def _in_unicode(data: bytes, encoding: str | None) -> bytes:
    """Returns the text in Unicode. Nothing tells the old code pages apart in a list of names, so the user must."""
    if encoding_of(data).lower().startswith(("utf", "ascii")) or b"\0" in data:
        return data
    if encoding is not None:
        try:
            return data.decode(encoding).encode()
        except (LookupError, ValueError) as error:
            detail = f"the roster cannot be read as {encoding[:40]!r}; give an encoding such as cp1252, cp1250 or gbk"
            raise InvalidCommandError(detail) from error
    names, _, rows = decoded(data).partition("\n")
    for text in (rows, names):
        if found := _MAY_BE_LETTER.search(text):
            around = re.findall(r'[^,;|"\t\n]+', text[max(found.start() - 40, 0) : found.end() + 40])
            shown = next(filter(_MAY_BE_LETTER.search, around), found[0]).strip()
            raise InvalidCommandError(
                f'the file does not say its encoding, so {shown!r} may be misread; save it as "CSV UTF-8", or give '
                "--encoding, or Encoding on the page: cp1252 if that name is right or the group was imported so "
                "before, cp1250 for Central Europe, cp1251 for Cyrillic"
            )
    return data


def _without_advice(error: InvalidCommandError) -> str:
    return re.split("\n|; [^;]*`", str(error))[0]


def _tried(advice: str, obstacle: Callable[[str], str]) -> str:
    """Keeps only those --column options in the advice that work. If none does, names the remaining error."""
    proposed = _OPTION.findall(advice)
    if working := [f"`{option}`" for option in proposed if not obstacle(option)]:
        return advice.partition("`--column")[0] + " or ".join(working)
    return f"{NOT_ENOUGH}: {obstacle(proposed[0])}" if proposed else advice


def _fit(cells: Sequence[str], named: Named) -> int:
    """Scores the cells as a header row. Standard names count twice, so that a title does not decide the delimiter."""
    return known_names(cells, named) + usual_names(cells)


def _sheet_with_people(visible: Mapping[str, Sheet], named: Named) -> str:
    tops = {name: sheet.top() for name, sheet in visible.items()}
    is_chosen = any(usual_field(field) for field, _ in named)
    usual = [name for name, rows in tops.items() if not is_chosen and usual_header(rows)]
    names = usual or [name for name, rows in tops.items() if header(rows, named)]
    if len(names) > 1:
        raise InvalidCommandError(f"the sheets {', '.join(names)} all have people; choose one, or hide the others")
    if not names and len(tops) != 1:
        raise InvalidCommandError("no visible sheet has column names such as name,email; add them, or choose a sheet")
    return (names or list(tops))[0]


def _asset_named(name: str, assets: Mapping[str, int]) -> str | None:
    alike = [asset for asset in assets if asset.casefold() == name.casefold()]
    return name if name in assets else alike[0] if len(alike) == 1 else None


def _asset_in(unit: str, assets: Mapping[str, int]) -> str | None:
    """Returns the asset named `unit`, or else the only asset that fits this currency sign or code, or None."""
    fitting = [asset for asset in assets if is_currency(unit) and fits(unit, asset)]
    return _asset_named(unit, assets) or (fitting[0] if len(fitting) == 1 else None)


def _check_units(units: Iterable[str], asset: str) -> None:
    check_money(asset, [unit for unit in units if not Goods(base_asset=asset).counts_in(unit)], asset)


def _listed(assets: Mapping[str, int]) -> str:
    return f"the assets are {', '.join(assets)}" if assets else "the exchange has no assets, so add one first"


def _amounts_for_all(texts: Sequence[str], assets: Mapping[str, int]) -> dict[str, int]:
    amounts: dict[str, int] = {}
    for text in map(str.strip, texts):
        # An asset's name may begin with a digit, so take the longest name that matches.
        splits = ((text[:end].strip(), _asset_named(text[end:], assets)) for end in range(1, min(len(text), 80)))
        amount, asset = next((split for split in splits if split[1]), ("", None))
        if asset is None and (units := split_units(text)[0]):
            amount, asset = text, _asset_in(units[0], assets)
        try:
            if asset is None:
                raise InvalidCommandError(f"expected an amount and its asset, such as 1000USD; {_listed(assets)}")  # noqa: TRY301
            if asset in amounts:
                raise InvalidCommandError(f"{asset} is named twice; give one amount for each asset")  # noqa: TRY301
            amounts[asset] = _units(amount, asset, assets[asset], "", may_group=True)
        except InvalidCommandError as error:
            raise InvalidCommandError(f"the deposit {text[:40]!r}: {error}") from error
    return amounts


def _units(text: str, asset: str, decimals: int, mark: str, *, may_group: bool) -> int:
    """Parses an amount. `mark` is the decimal mark, if known. With `may_group`, a comma may mark thousands."""
    _check_units(split_units(text)[0], asset)
    plain = read_number(text, mark=mark, decimals=decimals if may_group else None)
    if not mark and ("." in text or "," in plain) and (doubt := doubt_about(text)):
        raise InvalidCommandError(doubt)
    number = parse_number(plain.encode(), 0) if is_number(text) else ""
    if isinstance(number, str):
        raise InvalidCommandError(f"{text[:40]!r} is not an amount of {asset}; expected a number such as 1000, or 0")
    units = number.to_units(decimals)
    if units is None:
        raise InvalidCommandError(f"{text!r} is too precise; {asset} has {decimals} decimals")
    if units > MAX_INTEGER:
        raise InvalidCommandError(f"{text!r} is more {asset} than the exchange can hold")
    return units


def _full_name(name: str, first: str, last: str) -> str:
    """Joins the name columns without repeats: `name` may hold the last name or the whole name."""
    words = set(name.replace(",", " ").split())
    return " ".join(
        part for place, part in enumerate((first, name, last)) if part and (place == 1 or not words >= {*part.split()})
    )


def _who(cells: Mapping[str, str]) -> _Who:
    name, first, last, email, own_id, account = (
        cells.get(field, "") for field in ("name", "first", "last", "email", "id", "account")
    )
    return _Who(_full_name(name, first, last), email, "" if ROW_NUMBER.fullmatch(own_id) else own_id, account)


def _without_placeholders(who: _Who) -> _Who:
    email, own_id = ("" if PLACEHOLDER.fullmatch(text) else text for text in (who.email, who.id))
    return who._replace(email=email, id=own_id)


def _may_be_name(cell: str) -> bool:
    return may_be_name(cell) and not PLACEHOLDER.fullmatch(cell)


def _words(name: str) -> list[str]:
    return re.findall(r"[\w.-]+", name.replace("_", " "))


def _without_money(name: str) -> str:
    """Removes words such as `cash` from a column name: `Starting cash (USD)` gives `USD`."""
    return " ".join(word for word in _words(name) if word.casefold() not in _MONEY)


def _ends_with_unit(text: str) -> bool:
    return "," in text and not text[-1].isdecimal()


def _account(name: str, identity: str) -> str:
    """Returns the name in ASCII plus a hash. The hash keeps José and Jose apart, and avoids names such as `fees`."""
    stem = "-".join(re.findall("[a-z0-9]+", anyascii(name).lower().replace("'", "")))[:_STEM_CHARACTERS].rstrip("-")
    return f"{stem or 'person'}-{account_tag(identity)}"


def _hidden(account: str, secret: Secret | None) -> str:
    return account if secret is None else pseudonym_of(secret, account)


class _Table:
    def __init__(
        self,
        sheet: Sheet,
        assets: Mapping[str, int],
        for_all: Mapping[str, int],
        notes: list[str],
        named: Named,
    ) -> None:
        names, named = find_header(sheet.top(), named, notes)
        self._assets, self._for_all, self._notes, self._names = assets, for_all, notes, names.cells
        self._delimiter = sheet.delimiter
        rows = list(islice(sheet.rows(), MOST_ROWS_BEFORE_NAMES + MOST_KEYS + 1))
        notes += skipped(
            [row.number for row in rows if row.number <= names.number and row != names], "before the column names"
        )
        self._rows = [row for row in rows if row.number > names.number]
        if len(self._rows) > MOST_KEYS:
            raise InvalidCommandError(f"the roster has too many rows; an exchange has {MOST_KEYS:,} keys")
        self._columns = Columns(self._names, self._rows, named)
        notes += self._columns.notes()
        self._fields = self._columns.places
        self._logins = self._columns.logins()
        free = (at for at in range(len(self._names)) if at not in self._columns.others)
        self._currencies = [at for at in free if plain_name(self._names[at]) in _CURRENCY_NAMES]
        self._amounts: dict[str, int] = {}
        """Maps an asset to the index of the column with its deposits."""
        usual = usual_header(sheet.top()) or names
        self._usual_line = usual.number
        self._usual = usual_places(usual.cells, [row for row in rows if row.number > usual.number])
        self._check_above(names, [row for row in rows if row.number < names.number])
        grades = self._skip_others()
        for place, name in enumerate(self._names):
            asset = self._columns.others.get(place)
            is_free = usual_field(name) is None and place not in grades and place not in self._fields.values()
            if asset != SKIP and (asset or (is_free and self._asset_of(name) not in dict(named))):
                self._add_amounts(place, name, asset or self._asset_of(name))
        self._marks = {asset: self._mark_of(place) for asset, place in self._amounts.items()}

    def written(self) -> frozenset[int]:
        place = self._fields.get("account")
        return frozenset(row.number for row in self._rows if place is not None and self._cell(row, place))

    def _check_above(self, names: Row, above: Sequence[Row]) -> None:
        """Warns or raises if people appear above the header row, as happens when a spreadsheet sorts all rows."""
        lines = []
        for field, place in self._fields.items():
            cells = [row.cell(place).casefold() for row in (*above, names, *self._rows)]
            if len(above) > 1 and len(self._rows) > 1 and all(cells) and cells == sorted(cells):
                lines += [row.number for row in above]
            elif field == "email":
                lines += [
                    row.number
                    for row in above
                    if re.fullmatch(r"\S+@\S+", row.cell(place)) and ":" not in "".join(row.cells)
                ]
        if lines := sorted({*lines}):
            doubt = f"people seem to stand above the column names; if so, move line {names.number} to the top"
            if len(lines) > _MOST_TITLES:
                raise InvalidCommandError(f"{lines_named(lines)}: {doubt}; if not, delete these rows")
            self._notes.append(f"{lines_named(lines)}: warning: {doubt}, and import again")

    def _skip_others(self) -> set[int]:
        """Drops the rows that are not people. Returns the indexes of the grade columns."""
        others = [place for place in range(len(self._names)) if place not in self._fields.values()]
        grades = {place for place in others if ASSIGNMENT.fullmatch(self._names[place])}
        left_out: dict[str, list[int]] = defaultdict(list)
        people: list[Row] = []
        reasons = [(row, self._why_skipped(row)) for row in self._rows]
        last_line = max((row.number for row, reason in reasons if not reason), default=0)
        for row, reason in reasons:
            why = reason or (POINTS if not people and self._has_points(row) else "")
            if why in (TOTAL, POINTS) and people and row.number < last_line and not self._has_figure(row):
                self._notes.append(f"line {row.number} is read as a person: it stands among people, and has no number")
                why = ""
            if why:
                left_out[why].append(row.number)
            else:
                people.append(row)
            if why == POINTS:
                grades.update(place for place in others if row.cell(place) and not self._asset_of(self._names[place]))
        self._rows = people
        self._notes += [note for why, numbers in left_out.items() for note in skipped(numbers, why)]
        if grades:
            self._notes.append(f"columns with grades skipped: {', '.join(self._names[at] for at in sorted(grades))}")
        return grades

    def _has_figure(self, row: Row) -> bool:
        """Whether the row has a digit in or after its first text cell. A leading row number does not count."""
        return any(map(str.isdigit, "".join(dropwhile(_FILLING.fullmatch, row.cells))))

    def _has_points(self, row: Row) -> bool:
        """Whether the row is Canvas's "points possible" row in any language: it has grades, but no id or address."""
        is_known = any(row.cell(place) for field, place in self._fields.items() if field in ("id", "email", "account"))
        grades = (cell for name, cell in zip(self._names, row.cells, strict=False) if ASSIGNMENT.fullmatch(name))
        return "sisloginid" in map(plain_name, self._names) and "id" in self._fields and not is_known and any(grades)

    def _why_skipped(self, row: Row) -> str:
        """Returns why the row is skipped, or "" for a person. A row that names an account is always a person."""
        if row.cells == self._names:
            return "the column names again"
        who = _without_placeholders(_who({field: row.cell(place) for field, place in self._fields.items()}))
        if who.account or not row.faults.keys().isdisjoint(self._fields.values()):
            return ""
        if who.name or who.detail:
            return why_no_person(who.name, who.detail)
        # A row with money, text or extra cells is probably a person without a name. Keep it, so that it is refused.
        cells = [(column, cell) for column, cell in zip(self._names, row.cells, strict=False) if cell]
        has_label = any(why_no_person(cell, "") for _, cell in cells)
        is_lost = any(
            self._asset_of(column) or not (has_label or ASSIGNMENT.fullmatch(column) or _FILLING.fullmatch(cell))
            for column, cell in cells
        )
        return "" if is_lost or any(row.cells[len(self._names) :]) else "no name, e-mail address or id"

    def _asset_of(self, name: str) -> str | None:
        """Returns the asset that a column name such as `USD`, `Cash (USD)` or `Deposit (€)` refers to, or None."""
        bare, unit = split_name(name)
        if "/" in unit and _without_money(unit) and not is_currency(unit.partition("/")[0]):
            bare = name  # The brackets hold a remark, as in `USD (last year)`.
        named = (_asset_in(text, self._assets) for text in (name, _without_money(name), _without_money(bare)))
        return next(filter(None, named), None if _without_money(bare) else _asset_in(unit, self._assets))

    def _add_amounts(self, place: int, name: str, asset: str | None) -> None:
        if asset is not None:
            units = [unit for unit in [split_name(name)[1]] if _without_money(unit) or is_currency(unit)]
            try:
                _check_units(units, asset)
            except InvalidCommandError as error:
                raise InvalidCommandError(f"column {name!r}: {error}") from error
            if (other := self._amounts.setdefault(asset, place)) != place:
                how = " or ".join(options(self._names, {at: asset}) for at in (other, place))
                raise InvalidCommandError(f"the columns {self._names[other]!r} and {name!r} mean the same; add {how}")
        elif cells := [cell for row in self._rows if (cell := row.cell(place))]:
            is_money = not _MONEY.isdisjoint(_words(name.casefold()))
            may_be_asset = re.fullmatch("[A-Z]{3,5}", name)
            is_coin = name in set(CURRENCY_SIGNS) or (name.isupper() and is_currency(name))
            if (is_money or may_be_asset or is_coin) and any(map(is_number, cells)) and not ID_NAME.search(name):
                are_ids = look_like_ids(cells) and len(cells[0]) > 5 and _without_money(name) and not is_coin
                stated = {
                    _asset_in(unit, self._assets)
                    for at in self._currencies
                    for row in self._rows
                    if (unit := row.cell(at))
                }
                fitting = (
                    one for one in self._assets if stated <= {one} and not are_ids and (not is_coin or fits(name, one))
                )
                add = "rename it, or if it holds ids, add" if are_ids else "add"
                how = " or ".join(options(self._names, {place: to}) for to in (*islice(fitting, 3), SKIP))
                raise InvalidCommandError(
                    f"column {name!r} may hold amounts, but names no asset; {add} {how}; {_listed(self._assets)}"
                )
            why = why_skipped(self._names, place)
            self._notes.append(f"column {name or cell_name(place, 1)[:-1]!r} skipped: {why}")

    def _mark_of(self, place: int) -> str:
        """Returns the column's decimal mark, or "" if its values do not reveal one."""
        marks = {shown_mark(row.cell(place)) for row in self._rows if place not in row.numbers} - {""}
        cells = (row.cell(place) for row in self._rows)
        is_plain = self._delimiter == "," and not any("." in cell or _ends_with_unit(cell) for cell in cells)
        return marks.pop() if len(marks) == 1 else "." if is_plain and not marks else ""

    def people(self, secret: Secret | None, imported: Collection[str]) -> list[Person]:
        people: list[tuple[Row, _Who, Person]] = []
        lines: dict[str, int] = {}
        faults = []
        counts: Counter[str] = Counter()
        earlier = self._earlier_readings() if imported else {}
        alike = Counter(owner for _, owner in earlier.values())
        # One match with an earlier account may be a namesake. If most rows match, this roster was imported before.
        is_known = sum(_hidden(old, secret) in imported for old, _ in earlier.values()) > max(len(earlier) / 2, 1)
        by_name: dict[str, list[Person]] = defaultdict(list)
        """The people without an e-mail address, id or account, grouped by name."""
        for row in self._rows:
            try:
                who = self._checked(row)
                deposits = self._deposits(row)
            except InvalidCommandError as error:
                faults.append(f"line {row.number}: {error}{lookalike_in(str(error))}")
                continue
            account, owner = _hidden(who.account_among(counts), secret), who
            if account not in imported and row.number in earlier:
                old_account, old_owner = earlier[row.number]
                # Keep the account of an earlier import, unless it may be somebody else's, as when it came from "n/a".
                is_repeated = alike[old_owner] > 1 and old_owner.name != who.name
                tells = not (is_repeated or all(map(PLACEHOLDER.fullmatch, old_owner)))
                has_own = any(_hidden(one, secret) in imported for one in self._accounts_by_id(row, who))
                may_be_namesake = not old_owner.detail and (has_own or (who.detail and not is_known))
                if tells and not may_be_namesake and _hidden(old_account, secret) in imported:
                    account, owner = _hidden(old_account, secret), old_owner
            person = Person(
                line=row.number,
                name=who.name or who.detail or who.account,
                detail=who.detail,
                account=account,
                deposits=deposits,
                key_name=key_name(account, owner.name, owner.email, owner.id, secret),
            )
            people.append((row, who, person))
            if not (who.account or who.detail):
                by_name[who.name.casefold()].append(person)
            for what in filter(None, (person.detail, f"the account {person.account}")):
                if (first := lines.setdefault(what.casefold(), row.number)) != row.number:
                    how = "; or read no addresses with `--column email=`" * (what == who.email)
                    way = f"keep one row for each person, or give each their own{how}"
                    faults.append(f"line {row.number}: line {first} has {what} too; {way}")
                    break
        faults += self._check_namesakes(list(by_name.values()))
        others = {*imported} - {person.account for _, _, person in people}
        telling = self._columns.telling() if others else []
        for row, who, person in people:
            if not others or who.account or (who.detail and person.account in imported):
                continue
            possible = self._accounts_by_id(row, who)
            if person.account not in imported:
                possible += [*earlier.get(row.number, ())[:1], *self._possible_accounts(row, who, telling)]
            if old := next(filter(others.__contains__, (_hidden(one, secret) for one in possible)), None):
                faults.append(
                    f"line {row.number}: an earlier import made the account {old} from such a row, with other cells "
                    f"or columns; add a column account, and write {old} in this row if it is the same person, or "
                    f"a new account if not; if only the columns differ, name the earlier ones {HOW_TO_NAME}"
                )
        refuse_faults(faults)
        if not people:
            raise InvalidCommandError("the roster has column names, but no people")
        return [person for _, _, person in people]

    def _check_namesakes(self, groups: Sequence[Sequence[Person]]) -> list[str]:
        """Returns errors for repeated names with other amounts. Each group is the people known only by one name."""
        faults = []
        for first_one, *others in groups:
            named = f"{lines_named([first_one.line, *(one.line for one in others)])}: {first_one.name!r} is repeated"
            if any(other.deposits != first_one.deposits for other in others):
                faults.append(f"{named}, with other amounts; tell these people apart by a column email or account")
        if (place := self._fields.get("id")) is not None:
            by_name = {person.line for namesakes in groups for person in namesakes}
            numbered = (row.number for row in self._rows if ROW_NUMBER.fullmatch(row.cell(place)))
            if unused := [line for line in numbered if line in by_name]:
                self._notes.append(
                    f"{lines_named(unused)}: an id of up to three digits counts as a row number, so a namesake in "
                    "another roster would get the same account; add a column email to tell them apart"
                )
        return faults

    def _earlier_readings(self) -> dict[int, tuple[str, _Who]]:
        """Maps each line number to the (account, person) that releases up to 0.4 would have read from that row."""
        readings = {}
        counts: Counter[str] = Counter()
        for row in self._rows:
            with suppress(InvalidCommandError):  # Skip rows that those releases would have refused.
                if row.number > self._usual_line and any(who := self._read(row, self._usual)):
                    readings[row.number] = who.account_among(counts), who
        return readings

    def _accounts_by_id(self, row: Row, who: _Who) -> list[str]:
        """Returns the account names that the row's id, address or login could produce, with and without its name."""
        logins = (cell for cell in map(row.cell, self._logins) if re.search("[0-9@]", cell))
        details = (one for one in (who.email, who.id, *logins) if one and not ROW_NUMBER.fullmatch(one))
        return [_Who(name, detail, "", "").account_among(Counter()) for detail in details for name in ("", who.name)]

    def _possible_accounts(self, row: Row, who: _Who, telling: Sequence[int]) -> Iterator[str]:
        """Yields the account names that an earlier import could have derived from this row with other columns."""
        cells = {}
        for place, cell in enumerate(row.cells):
            if not _FILLING.fullmatch(cell):
                with suppress(InvalidCommandError):
                    cells[place] = self._cell(row, place)
        own = [cell for place, cell in cells.items() if not self._columns.is_shared(row, place)]
        told = [cells.get(place, "") for place in telling]
        pairs = [" ".join(pair) for one, other in pairwise(told) for pair in ((one, other), (other, one))]
        details = (who.email, who.id, "")
        readings = chain(
            product([who.name], (*details, *cells.values())),
            product(("", *told, *pairs), (*details, *own)),
            product(own, details),
        )
        for name, detail in dict.fromkeys(readings):
            if name or detail:
                yield _Who(name, detail, "", "").account_among(Counter())

    def _read(self, row: Row, places: Mapping[str, int]) -> _Who:
        if any(more := row.cells[len(self._names) :]):
            if self._fields.keys() != {"name"} or len(self._names) > 1 or re.search("[0-9@]", "".join(more)):
                raise InvalidCommandError(
                    f"the row has more cells than the {len(self._names)} column names; name each column, and put a "
                    f"value in quotes if it contains {self._delimiter!r}"
                )
            row = row._replace(cells=[", ".join(filter(None, row.cells))])  # Such as: Müller, Anna
        return _who({field: self._cell(row, place) for field, place in places.items()})

    def _checked(self, row: Row) -> _Who:
        who = _without_placeholders(self._read(row, self._fields))
        name, account = who.name or who.detail or who.account, who.account
        if re.search("[?\ufffd]", name):
            raise InvalidCommandError(f"letters of {name!r} were lost; save the roster as CSV UTF-8 or as a workbook")
        if not plain_name(name):
            has_text = any(_may_be_name(row.cell(at)) and not usual_field(one) for at, one in enumerate(self._names))
            columns = sampled(self._names, row.cells)
            how = f"; if another column has the names, choose name=COLUMN {HOW_TO_NAME}; {columns}"
            raise InvalidCommandError(f"the row has no name; add it, or delete the row{how * has_text}")
        if account and IDENTIFIER_PATTERN.fullmatch(account) is None:
            written = row.cell(self._fields["account"])  # Show the cell as written, with any no-break spaces.
            raise InvalidCommandError(
                f"{written!r} is not an account; use 1 to 36 of A-Z a-z 0-9 . _ : - or leave the cell empty"
            )
        return who

    def _cell(self, row: Row, place: int) -> str:
        text = row.cell(place)
        if fault := error_fault(text) if ERROR_TEXT.fullmatch(text) else row.faults.get(place):
            raise InvalidCommandError(f"cell {cell_name(place, row.number)} {fault}")
        if place not in self._amounts.values():
            text = row.shown.get(place, text)
        text = " ".join(unicodedata.normalize("NFC", re.sub("[\u200b\ufeff]", "", text)).split())
        if len(text) > _NAME_CHARACTERS or any(unicodedata.category(one) == "Cc" for one in text):
            raise InvalidCommandError(f"cell {cell_name(place, row.number)} is too long, or is no text; correct it")
        return text

    def _deposits(self, row: Row) -> list[RosterDeposit]:
        amounts = dict(self._for_all)
        for asset, place in self._amounts.items():
            if text := self._cell(row, place):
                for unit in map(row.cell, self._currencies if place in self._columns.others else ()):
                    if unit and _asset_in(unit, self._assets) != asset:
                        raise InvalidCommandError(f"the currency is {unit!r}, not {asset}; give each asset a column")
                mark = "." if place in row.numbers else self._marks[asset]
                # With ";" as the delimiter, or a trailing unit as in "1,500 €", a comma is usually a decimal mark.
                may_group = self._delimiter != ";" and not _ends_with_unit(text)
                amounts[asset] = _units(text, asset, self._assets[asset], mark, may_group=may_group)
        return [
            RosterDeposit(
                asset=asset, amount=decimal_text(units, self._assets[asset]), reference=REFERENCE_PREFIX + asset
            )
            for asset, units in amounts.items()
            if units
        ]
