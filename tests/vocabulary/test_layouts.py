"""A record, an event or a row gets new fields in one way, and what is released stays as it is."""

from pathlib import Path
from typing import Annotated, NamedTuple

import pytest
from msgspec import Struct

from raftbook.vocabulary import events, records, snapshot_rows
from raftbook.vocabulary.commands import COMMAND_CLASSES, TABLE, Command, Malformed
from raftbook.vocabulary.fields import Added
from raftbook.vocabulary.layouts import layout_of
from raftbook.vocabulary.snapshot_rows import plain, read_row, write_row
from raftbook.vocabulary.types import NEWEST_LEVEL
from tests.support.releases import RELEASED_LEVEL

KEPT = Path(__file__).with_name("layouts.txt")
KEPT_COMMANDS = Path(__file__).with_name("commands.txt")


class Pet(NamedTuple):
    name: str
    owner: str | None = None
    age: Annotated[int, Added(2)] | None = None
    colour: Annotated[str, Added(3)] | None = None


class Home(Struct, array_like=True):
    pets: list[Pet]
    favourite: Annotated[Pet, Added(2)] | None = None


@pytest.mark.parametrize(
    ("home", "level", "row"),
    [
        (Home([Pet("a")]), 1, [[["a", None]]]),
        (Home([Pet("a")]), 3, [[["a", None]]]),
        (Home([Pet("a", age=0)], Pet("b")), 2, [[["a", None, 0]], ["b", None]]),
        (Home([], Pet("b", colour="red")), 3, [[], ["b", None, None, "red"]]),
    ],
)
def test_added_fields_are_stored_only_up_to_the_last_one_that_is_set(home, level, row):
    assert plain(home, level) == row
    assert read_row(Home, row, level) == home


def test_a_field_cannot_be_set_below_its_feature_level():
    home = Home([Pet("a", colour="red")])
    with pytest.raises(AssertionError, match="colour: this field of Pet needs feature level 3, not 2"):
        plain(home, 2)
    with pytest.raises(ValueError, match="snapshot: colour: this field of Pet needs feature level 3, not 2"):
        read_row(Home, plain(home, 3), 2)


def test_a_row_with_a_trailing_null_added_field_is_refused():
    with pytest.raises(ValueError, match="age: it is the last field and null"):
        read_row(Home, [[["a", None, None]]], 3)


def test_writing_a_row_requires_a_value_for_every_field():
    with pytest.raises(AssertionError, match="give a value for each field of Home"):
        write_row(Home, [[]], 3)


@pytest.mark.parametrize(
    ("fields", "complaint"),
    [
        ("a: Annotated[int, Added(2)] | None = None; b: int = 0", "goes at the end, and needs Added"),
        ("a: Annotated[int, Added(3)] | None = None; b: Annotated[int, Added(2)] | None = None", "goes at the end"),
        ("a: Annotated[bool, Added(2)] = False", "has the default None"),
        ("a: Annotated[int, Added(2)] | None", "has the default None"),
        (f"a: Annotated[int, Added({NEWEST_LEVEL + 1})] | None = None", "raise NEWEST_LEVEL"),
    ],
)
def test_an_invalid_declaration_of_an_added_field_is_refused(fields, complaint):
    names = dict(globals())
    exec(f"class Wrong(NamedTuple): {fields}", names)
    with pytest.raises(AssertionError, match=complaint):
        layout_of(names["Wrong"])


def test_rejection_events_have_no_added_fields():
    """Refusals are written and read by hand."""
    assert layout_of(events.Rejection).added == layout_of(events.SessionRejection).added == []


def declared_fields() -> dict[str, list[tuple[int, str]]]:
    """Of each class that is stored: the level of each field, or 0 if the class always had it, and its name."""
    found = {}
    for module in (records, events, snapshot_rows):
        for name, kind in vars(module).items():
            is_record = isinstance(kind, type) and (issubclass(kind, Struct) or hasattr(kind, "_fields"))
            is_own = is_record and (kind.__module__ == module.__name__ or name.endswith("Row"))
            if is_own and not issubclass(kind, Command) and not name.startswith("_") and kind not in NOT_STORED:
                layout = layout_of(kind)
                levels = [0] * layout.least + [added.level for added in layout.added]
                found[name] = list(zip(levels, layout.names, strict=True))
    return found


NOT_STORED = (records.BalanceRecord, records.PositionRecord, records.UsageRecord)


def test_the_fields_of_released_record_types_do_not_change(request):
    """A line of the file has the level with which its class was first listed, the class, and its fields."""
    kept = {line.split()[1]: (int(line.split()[0]), line.split()[2:]) for line in KEPT.read_text().splitlines()}
    lines = []
    for name, fields in declared_fields().items():
        since, kept_fields = kept.get(name, (NEWEST_LEVEL, []))
        written = [f"{field}@{level}" if level else field for level, field in fields]
        if since <= RELEASED_LEVEL:
            assert [one for one in written if is_released(one)] == [one for one in kept_fields if is_released(one)], (
                f'{name} is released: a new field needs Added with the newest level; see "Add state" in recipes.md'
            )
        lines.append(" ".join([str(since), name, *written]))
    if request.config.getoption("--rewrite"):
        KEPT.write_text("\n".join(lines) + "\n")
    assert KEPT.read_text().splitlines() == lines, f"`pytest --rewrite {Path(__file__).name}` lists new fields"


def test_a_released_command_keeps_its_level_number_names_and_role(request):
    lines = [f"{row.level} {row.number} {row.op} {row.kind.__name__} {row.role.label}" for row in TABLE]
    released = [line for line in KEPT_COMMANDS.read_text().splitlines() if int(line.split()[0]) <= RELEASED_LEVEL]
    assert [line for line in lines if int(line.split()[0]) <= RELEASED_LEVEL] == released
    assert dict(enumerate(COMMAND_CLASSES)) == {0: Malformed} | {row.number: row.kind for row in TABLE}
    if request.config.getoption("--rewrite"):
        KEPT_COMMANDS.write_text("\n".join(lines) + "\n")
    assert KEPT_COMMANDS.read_text().splitlines() == lines, f"`pytest --rewrite {Path(__file__).name}` lists new ones"


def is_released(field: str) -> bool:
    return int(field.partition("@")[2] or 0) <= RELEASED_LEVEL
