"""Recognises the columns of tables (orders, prices, participants), and parses and writes the `--column` option.

A column's field comes from the user's `--column` first, then from the standard column names, and last from keywords in
the name. Keywords apply only if the standard names are not enough, so a new keyword cannot affect a readable file.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import zip_longest
from typing import Final

from raftbook.errors import InvalidCommandError
from raftbook.formats.json.typed.units import split_name

SKIP: Final = "skip"
NOT_ENOUGH: Final = "a try with --column also failed"
Named = Sequence[tuple[str, str]]
"""The user's `--column` choices, as (field, column name or number). An empty name means "no column"."""
ID_NAME: Final = re.compile(
    r"(?i:(\b|_|order|trade)(id|uid|ref(?![ ._-]*(price|px))|seq|sequence)|order[ _]?(no|number))\b|[a-z]I[dD]$"
)
"""Matches the names of id columns, such as `OrderID` or `ref`. Their numbers are never prices or quantities."""
_LONGEST_NAME: Final = 60
_WITH_UNITS: Final = ("quantity", "price", "stop_price", "time", "open", "high", "low", "close")


def plain_name(name: str) -> str:
    return "".join(filter(str.isalnum, name.casefold()))


def look_like_ids(cells: Sequence[str]) -> bool:
    """Whether the cells look like ids: 1, 2, 3, …, or distinct long numbers of equal length, not all ending in 0."""
    are_long = all(re.fullmatch("[A-Za-z]*[0-9]{4,}", cell) and len(cell) == len(cells[0]) for cell in cells)
    are_codes = are_long and len({*cells}) == len(cells) and not all(cell.endswith("0") for cell in cells)
    return len(cells) > 1 and (are_codes or all(cell == str(number) for number, cell in enumerate(cells, 1)))


class Words:
    """Guesses a column's field from its name. `price="price px + limit"` needs `price` or `px`, and allows `limit`.

    Words in `everywhere` are always allowed. Others prevent a match, so `Average Price` is not taken for a price.
    """

    def __init__(self, everywhere: str, **fields: str) -> None:
        self._patterns = {}
        for field, words in fields.items():
            needed, _, beside = words.partition("+")
            any_word = "|".join(f"{needed} {beside} {everywhere}".split())
            self._patterns[field] = f"({any_word}){{0,4}}({'|'.join(needed.split())})({any_word}){{0,4}}"

    def field_of(self, name: str) -> str | None:
        if len(name) > _LONGEST_NAME or "%" in name:
            return None
        whole, bare = plain_name(name), plain_name(split_name(name)[0])
        for field, pattern in self._patterns.items():
            # Ignore text in brackets only if it can be a unit, as in `Price (USD)`, but not `Side (counterparty)`.
            if re.fullmatch(pattern, whole) or (field in _WITH_UNITS and re.fullmatch(pattern, bare)):
                return field
        return None

    def recognise(self, names: Mapping[int, str], holds: Callable[[int, str], bool]) -> dict[int, str]:
        """Returns {column index: guessed field}. Drops a guess if the values do not fit, or two columns share it."""
        found = {at: field for at, name in names.items() if (field := self.field_of(name)) and holds(at, field)}
        fields = list(found.values())
        return {at: field for at, field in found.items() if fields.count(field) == 1}


def named_columns(texts: Sequence[str], field_of: Callable[[str], str | None], fields: str) -> Named:
    """Parses `--column` values such as `name=Your name`. A text may also be several pasted `--column` options."""
    named: list[tuple[str, str]] = []
    for text in (part for one in texts for part in re.findall(r'--column "?((?<=")[^"]+|\S+)', one) or [one]):
        name, equals, column = map(str.strip, text.partition("="))
        field = SKIP if name == SKIP else field_of(name)
        if not (equals and field) or (field != SKIP and field in dict(named)):
            raise InvalidCommandError(
                f"the column {text[:80]!r}: expected a field and a column, as FIELD=NAME or FIELD=NUMBER; the fields "
                f"are {fields}, and each may be given once; {SKIP}=NAME leaves a column out"
            )
        named.append((field, column))
    return named


def given_names(cells: Iterable[str], named: Named) -> int:
    """Counts the cells that match a column name given in `--column`. Numbers are ignored, as they may match data."""
    given = {plain_name(column) for _, column in named if not column.isdecimal()} - {""}
    return len(given.intersection(map(plain_name, cells))) if given else 0


def place_named(names: Sequence[str], field: str, column: str, counts: Callable[[int], bool] = lambda _: True) -> int:
    """Returns the index of the column with this name or number. Among equal names, `counts(index)` must be true."""
    wanted = plain_name(column) or column
    found = [at for at, name in enumerate(names) if name and (plain_name(name) or name) == wanted]
    found = list(filter(counts, found)) or found[:1] or [at for at in range(len(names)) if column == str(at + 1)]
    if not found:
        raise InvalidCommandError(f"{field}={column[:80]}: there is no such column; {listed(names)}")
    if len(found) > 1:
        choices = " or ".join(options(names, {at: field}) for at in found[:2])
        raise InvalidCommandError(f"{field}={column}: two columns have this name; in its place, give {choices}")
    return found[0]


def places_named(names: Sequence[str], named: Named) -> dict[int, str]:
    places: dict[int, str] = {}
    for field, column in named:
        if column and (other := places.setdefault(place_named(names, field, column), field)) != field:
            raise InvalidCommandError(f"the column {column!r} is given as {other} and as {field}; leave one out")
    return places


def listed(names: Sequence[str]) -> str:
    shown = ", ".join(repr(name[:_LONGEST_NAME]) for name in names[:30] if name)
    return f"the columns are {shown or f'1 to {len(names)}'}"


def sampled(names: Sequence[str], sample: Sequence[str]) -> str:
    """Lists the columns by number and name, each with its cell of the row `sample`."""
    columns = (
        f"{number} {name[:_LONGEST_NAME]!r}" + f" (such as {cell[:40]!r})" * bool(cell)
        for number, (name, cell) in enumerate(zip_longest(names[:30], sample[: min(len(names), 30)], fillvalue=""), 1)
        if name or cell
    )
    return f"the columns are {', '.join(columns)}"


def options(names: Sequence[str], fields: Mapping[int, str]) -> str:
    """Returns the `--column` options that assign these fields to these columns, quoted for any shell."""
    plain, texts = list(map(plain_name, names)), []
    for at, field in sorted(fields.items()):
        name = names[at] if re.fullmatch(r"[\w .()/#?:-]+", names[at]) else plain[at]
        text = f"{field}={name if plain[at] and plain.count(plain[at]) == 1 else at + 1}"
        texts.append(f"--column {text}" if re.fullmatch(r"[\w=./-]+", text) else f'--column "{text}"')
    return f"`{' '.join(texts)}`"


def examples(cells: Iterable[str]) -> str:
    different = [repr(cell[:40]) for cell in dict.fromkeys(cells)]
    return " or ".join(different[:5]) + " etc." * (len(different) > 5)


def proposal(names: Sequence[str], fields: Mapping[int, str], values: Mapping[int, Sequence[str]]) -> str:
    """Returns advice such as "if '5' or '7' is the quantity, add `--column quantity=Lots`"."""
    means = (f"{examples(values[at])} is {'not needed' if to == SKIP else 'the ' + to}" for at, to in fields.items())
    return f"if {' and '.join(means)}, add {options(names, fields)}"


def left_out(names: Sequence[str | int]) -> list[str]:
    """Returns a message that lists the ignored columns, as a list of one. Empty if there are no `names`."""
    return [f"column{'s' * (len(names) > 1)} left out: {', '.join(map(repr, names))}"] if names else []


def read_as(names: Sequence[str], fields: Mapping[int, str]) -> list[str]:
    return [f"column {names[at]!r} is read as {field}" for at, field in fields.items()]
