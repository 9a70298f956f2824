"""Finds the roster columns that identify a person (name, e-mail address, id), by their headers and values."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from typing import Final

from anyascii import anyascii

from raftbook.errors import InvalidCommandError
from raftbook.extras.classroom.gradebooks import why_no_person
from raftbook.extras.files.orders.columns import (
    Named,
    Words,
    options,
    place_named,
    plain_name,
    read_as,
    sampled,
)
from raftbook.extras.files.orders.rows import Row, below_titles, no_names
from raftbook.formats.json.typed.typed_numbers import is_number
from raftbook.formats.json.typed.units import is_currency

ROW_NUMBER: Final = re.compile(r"[0-9]{1,3}\.?")
"""Matches an id that may be only a row number, and so may change when a row is inserted."""
PLACEHOLDER: Final = re.compile(
    r"\W*|n[/.]a\.?|(?-i:null|NULL|nan|NaN)|none|false|unknown|tb[ad]|an[oó]n[yi]m\w*|"
    r"not? (name|e-?mail|given|set|provided)",
    re.IGNORECASE,
)
"""Matches a cell that stands for a missing value, such as `n/a`."""
HOW_TO_NAME: Final = "with --column, or under Columns on the page"

_SPELLINGS: Final = {
    "name": "name names fullname displayname student students studentname participant participantname person player "
    "member lastnamefirstname nom nombre nome naam teilnehmer xingming",
    "first": "first firstname givenname forename vorname prenom voornaam",
    "last": "last lastname surname familyname nachname familienname nomdefamille apellido apellidos cognome achternaam",
    "email": "email mail emailaddress mailaddress emailadresse courriel correo",
    "id": "id idnumber studentid studentnumber sisuserid matrikelnummer",
    "account": "account accountname konto",
}
"""The standard column names of each field. Do not add any: `usual_places` must match what earlier imports read."""
_FIELDS: Final = {word: field for field, words in _SPELLINGS.items() for word in words.split()}
_LATER_FIELDS: Final = {"lastfirst": "name"}
"""Column names that releases up to 0.4 did not read. PowerSchool has `LastFirst`."""
_OF_NAMES: Final = ("name", "first", "last")
_WORDS: Final = Words(
    "student pupil learner attendee employee participant player member trader candidate of the s",
    name="name + full display",
    first="first given + name",
    last="last family surname + name",
    email="email mail contact + address work primary id",
    id="id + number",
)
_FILLERS: Final = re.compile(
    r"\((as|e\.?g|optional|required)\b.*\)|[0-9]+|\b(school|university)\b(?=.*(mail|\bid\b))|"
    r"\b(please|enter|what|is|your|s|student|full|legal|preferred|deine?|ihre?|votre|tu)\b"
)
"""Matches the words to drop from a form's question to get a column name: "Please enter your name" gives "name"."""
_ROLES: Final = frozenset({"student", "students", "participant", "person", "player", "member", "teilnehmer"})
"""Role words. They can name the column of people, but also occur in titles and as values of a role column."""
_LOGINS: Final = ("identifier", "username", "login", "userid", "netid", "githubusername")
"""Names of login columns, best first. Such a column may hold names, e-mail addresses or ids."""
_FEWEST_ALIKE: Final = 3
"""A value in this many rows or more is shared (such as a teacher's name), and so identifies nobody."""
_LABEL_CELLS: Final = 3
_MOST_TELLING: Final = 6


def usual_field(name: str) -> str | None:
    return _FIELDS.get(plain_name(anyascii(name)))


def _field_asked_for(name: str) -> str | None:
    """Returns the field that a form's question asks for, such as `name` for `What is your name?`."""
    bare = plain_name(_FILLERS.sub("", anyascii(name[:200]).lower().replace("_", " ")))
    return usual_field(name) or (None if bare in _ROLES else usual_field(bare)) or _LATER_FIELDS.get(bare)


def why_skipped(names: Sequence[str], place: int) -> str:
    """Says why a column was skipped. A guessed field is only suggested, as using it would change account names."""
    field = _WORDS.field_of(names[place])
    return f"to read it, add {options(names, {place: field})}" if field else "it is no name and no asset"


def may_be_name(cell: str) -> bool:
    return cell[:1].isalpha() and not ((cell.isupper() or cell.islower()) and is_currency(cell.upper()))


def usual_names(cells: Iterable[str]) -> int:
    return len({*map(usual_field, cells)} - {None})


def known_names(cells: Sequence[str], named: Named) -> int:
    """Scores how much the cells look like a header row. Columns that the user has `named` count most."""
    plain = {*map(plain_name, cells)} - {""}
    fields = {*map(_field_asked_for, cells)} - {None}
    given = plain.intersection(plain_name(column) for _, column in named)
    return len(fields) + (not plain.isdisjoint(_LOGINS)) + 2 * len(_SPELLINGS) * len(given)


def usual_header(rows: Sequence[Row]) -> Row | None:
    """Returns the row with the most standard column names. Releases up to 0.4 always used it as the header."""
    best = max(rows, key=lambda row: usual_names(row.cells), default=None)
    return best if best is not None and usual_names(best.cells) else None


def header(rows: Sequence[Row], named: Named) -> Row | None:
    """Returns the header row: the row with the most standard column names, unless that is a title or a person."""
    best, usual = max(rows, key=lambda row: known_names(row.cells, named), default=None), usual_header(rows)
    if best is None or not (fit := known_names(best.cells, named)):
        return None
    # Take `best` if no row has standard names, or if `best` has a column name that the user gave in `--column`.
    if usual is None or fit > known_names(best.cells, ()):
        return best
    fits_better = fit > known_names(usual.cells, named)
    if best.number > usual.number:
        return best if fits_better and _may_be_title(usual) else usual
    has_only_roles = all(plain_name(cell) in _ROLES for cell in usual.cells if usual_field(cell))
    return best if (fits_better or has_only_roles) and not _may_be_title(best) else usual


def _may_be_title(row: Row) -> bool:
    return sum(map(bool, row.cells)) == 1


def _is_name(rows: Sequence[Row], field: str, number: str) -> bool:
    """Whether the 2 of `--column name=2` occurs in the file as a column name (pandas writes 0, 1, 2), not as data."""
    row = next((row for row in rows if number in row.cells), None)
    below = [one.cell(row.cells.index(number)) for one in rows if one.number > row.number] if row else []
    if field not in (*_OF_NAMES, "email"):
        return bool(below) and str(int(number[:9]) + 1) not in below
    return any(below) and not any(map(ROW_NUMBER.fullmatch, below[:1]))


def _stands_out(first: Row, below: Sequence[Row]) -> bool:
    """Whether `first` looks like a header: it has only words, above a column of e-mail addresses or numbers."""

    def is_value(cell: str) -> bool:
        return "@" in cell or is_number(cell)

    words = [at for at, cell in enumerate(first.cells) if not PLACEHOLDER.fullmatch(cell)]
    has_values = bool(below) and any(all(is_value(row.cell(at)) for row in below) for at in words)
    return has_values and not any(re.search("[0-9@]", cell) for cell in first.cells)


def _is_person(row: Row, rows: Sequence[Row]) -> bool:
    """Whether the row is a person: it has an e-mail address, and a role such as Student that other rows repeat."""
    roles = [(at, cell) for at, cell in enumerate(row.cells) if plain_name(cell) in _ROLES]
    return "@" in "".join(row.cells) and any(sum(one.cell(at) == cell for one in rows) > 1 for at, cell in roles)


def find_header(rows: Sequence[Row], named: Named, notes: list[str]) -> tuple[Row, Named]:
    """Returns the header row, and `named` plus the columns guessed from their words. Raises InvalidCommandError."""
    first = below_titles(rows)
    numbers = [one for one in named if one[1].isdecimal()]
    are_names = any(column == "0" for _, column in numbers) or all(
        _is_name(rows, field, column) for field, column in numbers
    )
    names = header(rows, [one for one in named if are_names or not one[1].isdecimal()])
    if names is not None and _is_person(names, rows):
        names = None
    is_chosen = any(column and field in _SPELLINGS for field, column in named)
    if names is not None and (is_chosen or known_names(names.cells, ())):
        return names, named
    first = names or first
    below = [row for row in rows if row.number > first.number]
    emails = [at for at in range(len(first.cells)) if any("@" in row.cell(at) for row in below or [first])]
    is_person = any("@" in cell for cell in first.cells)
    found = _WORDS.recognise(
        {at: cell for at, cell in enumerate(first.cells) if not is_person},
        lambda at, field: field not in dict(named) and (at in emails) == (field == "email"),
    )
    if is_chosen:
        if found or any(column and not column.isdecimal() for _, column in named):
            return first, named
        if _stands_out(first, below):
            notes.append(f"line {first.number} is read as the column names")
            return first, named
        notes.append(f"line {first.number} is read as a person; if it has the column names, give these and no numbers")
        return no_names(first), named
    if found:
        notes += read_as(first.cells, found)
        return first, [*named, *((field, first.cells[at]) for at, field in found.items())]
    is_text = "".join("".join(first.cells).split()).isprintable()
    is_table = all(len(row.cells) <= len(first.cells) for row in below) and is_text
    how = "add one"
    if is_table:  # A proposal would be a guess, and a wrong name stays with its account.
        how += (
            f", or choose name=COLUMN, email=COLUMN or id=COLUMN {HOW_TO_NAME}. Give a column's name, or its number if "
            f"line {first.number} is a person; {sampled(first.cells, below[0].cells if below else ())}"
        )
    raise InvalidCommandError(f"there is no row with the column names, such as name,email; {how}")


def usual_places(names: Sequence[str], rows: Sequence[Row]) -> dict[str, int]:
    """Maps each field to its column by the standard names alone, ignoring values, as releases up to 0.4 did."""
    places: dict[str, int] = {}
    ids = [place for place, name in enumerate(names) if usual_field(name) == "id"]
    for place, name in enumerate(names):
        if field := usual_field(name):
            places.setdefault(field, _best_id(ids, names, rows) if field == "id" else place)
    return places


def _best_id(places: Sequence[int], names: Sequence[str], rows: Sequence[Row]) -> int:
    """Picks one of several id columns, regardless of their order, since account names derive from the id."""

    def rank(place: int) -> tuple[bool, int]:
        only_numbers_rows = all(ROW_NUMBER.fullmatch(row.cell(place) or "0") for row in rows)
        return only_numbers_rows, list(_FIELDS).index(plain_name(anyascii(names[place])))

    return min(places, key=rank)


def _has_label(row: Row) -> bool:
    return any(why_no_person(cell, "") for cell in islice(filter(None, row.cells), _LABEL_CELLS))


class Columns:
    """Maps each field to a column index, in `places`. Raises InvalidCommandError if the choice is ambiguous."""

    def __init__(self, names: Sequence[str], rows: Sequence[Row], named: Named) -> None:
        self._names, self._all_rows, self._named = names, rows, dict(named)
        self._rows = [row for row in rows if row.cells != names and not _has_label(row)] or rows
        self._filled: dict[int, dict[int, str]] = {}
        self._counts: dict[int, Counter[str]] = {}
        given = [(field, place_named(names, field, column, self._tells)) for field, column in named if column]
        self.places = {field: place for field, place in given if field in _SPELLINGS}
        self.others = {place: field for field, place in given if field not in _SPELLINGS}
        """Maps the index of each column that the user skipped or assigned to an asset to SKIP or that asset."""
        self._closed = set(self._named)
        """The fields that must not be detected automatically, because the user has chosen their columns."""
        if "name" in self.places or self.places.keys() >= {"first", "last"}:
            self._closed.update(_OF_NAMES)
        for field in ("account", "first", "last", "name"):
            self._take_usual(field)
        self._take_better_names()
        for field in ("email", "id"):
            self._take_usual(field)
        self._drop_profile_names()
        self._take_better_email()
        self._take_login()

    def notes(self) -> list[str]:
        """Returns a message for each column that was guessed, or skipped although it has a standard name."""
        own = {at: field for field, at in self.places.items() if field not in self._named}
        notes = read_as(self._names, {at: field for at, field in own.items() if usual_field(self._names[at]) != field})
        for place, name in enumerate(self._names):
            is_skipped = place not in self.places.values() and any(row.cell(place) for row in self._rows)
            if is_skipped and (field := usual_field(name)):
                why = "one id is enough" if field == "id" else "another column is read"
                notes.append(f"column {name!r} skipped: {why if self._tells(place) else 'it tells nobody apart'}")
        return notes

    def telling(self) -> list[int]:
        """Returns the first few columns whose values are mostly distinct, and so could identify a person."""
        found = (
            place
            for place in range(len(self._names))
            if 2 * len({cell for cell in self._values(place).values() if not ROW_NUMBER.fullmatch(cell)})
            > len(self._rows)
        )
        return list(islice(found, _MOST_TELLING))

    def is_shared(self, row: Row, place: int) -> bool:
        """Whether several rows have this row's value in the column, such as the name of their teacher."""
        if place not in self._counts:
            self._counts[place] = Counter(self._values(place).values())
        return self._counts[place][row.cell(place)] >= _FEWEST_ALIKE

    def _values(self, place: int) -> dict[int, str]:
        if place not in self._filled:
            self._filled[place] = {
                row.number: cell
                for row in self._rows
                # A damaged cell counts, so that its row is refused with the reason.
                if not PLACEHOLDER.fullmatch(cell := row.cell(place)) or place in row.faults or "?" in cell
            }
        return self._filled[place]

    def _tells(self, place: int) -> bool:
        values = self._values(place)
        is_alike = len(values) == len(self._rows) >= _FEWEST_ALIKE and len({*values.values()}) == 1
        return bool(values) and not is_alike

    def _lines(self, places: Iterable[int | None]) -> set[int]:
        return {line for place in places if place is not None for line in self._values(place)}

    def _free(self) -> list[int]:
        return [at for at in range(len(self._names)) if at not in self.places.values() and at not in self.others]

    def _only(self, field: str, places: Sequence[int]) -> int:
        if field in _OF_NAMES:  # Prefer columns with letters: one called `Student` may hold id numbers.
            places = [at for at in places if any(map(str.isalpha, "".join(self._values(at).values())))] or places
        if len(places) > 1:
            one, other = (self._names[place] for place in places[:2])
            how = " or ".join(options(self._names, {place: field}) for place in places[:2])
            raise InvalidCommandError(f"the columns {one!r} and {other!r} mean the same; choose one with {how}")
        return places[0]

    def _take_usual(self, field: str) -> None:
        found = [place for place in self._free() if usual_field(self._names[place]) == field]
        if field == "account":
            found = [place for place in found if any(row.cell(place) for row in self._all_rows)]
        else:
            # Some columns count even if all values are equal, as with a family's last name or one repeated person.
            has_names = any(self._tells(self.places[one]) for one in _OF_NAMES if one in self.places)
            may_repeat = field in ("first", "last") or has_names == (field == "name")
            found = [place for place in found if (self._values(place) if may_repeat else self._tells(place))]
        if found and field not in self._closed:
            is_id = field == "id"
            self.places[field] = _best_id(found, self._names, self._all_rows) if is_id else self._only(field, found)

    def _asked_for(self, field: str) -> list[int]:
        names = self._names
        found = (at for at in self._free() if not usual_field(names[at]) and _field_asked_for(names[at]) == field)
        return [] if field in self._closed else [place for place in found if self._tells(place)]

    def _take_better_names(self) -> None:
        """Prefers a survey's "Your name?" column if it is fuller than `Name`, which only signed-in people have."""
        asked = {field: found for field in _OF_NAMES if (found := self._asked_for(field))}
        lines = self._lines(place for found in asked.values() for place in found)
        if self._closed.isdisjoint(_OF_NAMES) and len(lines) > len(self._lines(map(self.places.get, _OF_NAMES))):
            self._set_names({field: self._only(field, found) for field, found in asked.items()})

    def _drop_profile_names(self) -> None:
        """Ignores `name` in a GitHub Classroom roster: students can change it, while the teacher sets `identifier`."""
        free = {plain_name(self._names[place]): place for place in self._free()}
        is_classroom = free.keys() >= {"identifier", "githubusername"} and self._closed.isdisjoint(_OF_NAMES)
        has_only_name = self.places.keys() - {"account"} == {"name"}
        if is_classroom and has_only_name and len(self._values(free["identifier"])) == len(self._rows):
            self._set_names({})

    def _set_names(self, places: Mapping[str, int]) -> None:
        self.places = {field: place for field, place in self.places.items() if field not in _OF_NAMES} | dict(places)

    def logins(self) -> list[int]:
        """Returns the login columns, such as `username`, that are not yet assigned to a field."""
        by_name = {plain_name(self._names[place]): place for place in self._free()}
        return [by_name[name] for name in _LOGINS if name in by_name and self._tells(by_name[name])]

    def _has_emails(self, place: int) -> bool:
        """Whether the column holds personal e-mail addresses. It does not if different people share an address."""
        values = self._values(place)
        names = [at for field, at in self.places.items() if field in _OF_NAMES and usual_field(self._names[at])]
        people = {(cell.casefold(), *(self._values(at).get(line) for at in names)) for line, cell in values.items()}
        are_own = len(people) == len({cell.casefold() for cell in values.values()})
        return are_own and 2 * sum("@" in cell for cell in values.values()) > len(values)

    def _take_better_email(self) -> None:
        known = len(self._lines([self.places.get("email")]))
        for places in (self._asked_for("email"), *([place] for place in self.logins())):
            found = list(filter(self._has_emails, places))
            if "email" not in self._closed and len(self._lines(found)) > known:
                self.places["email"] = self._only("email", found)
                return

    def _take_login(self) -> None:
        """Uses a login column if it identifies more people. In GitHub Classroom, only some people have a `name`."""
        ids = self._values(self.places["id"]) if "id" in self.places else {}
        own_ids = {line for line, cell in ids.items() if not ROW_NUMBER.fullmatch(cell)}
        known = own_ids | self._lines(map(self.places.get, (*_OF_NAMES, "email", "account")))
        for place in self.logins():
            values = self._values(place)
            if values.keys() <= known or not known <= values.keys():
                continue
            are_ids = all(re.search("[0-9]", cell) and not ROW_NUMBER.fullmatch(cell) for cell in values.values())
            if are_ids and not own_ids and "id" not in self._closed:
                self.places["id"] = place
            elif self._closed.isdisjoint(_OF_NAMES):
                self._set_names({"name": place})
            return
