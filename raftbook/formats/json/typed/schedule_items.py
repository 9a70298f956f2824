"""The items of arrays in commands, as people write them in JSON.

These are the days, holidays, phases and offsets of a schedule (`mon`, `2027-03-26`, `09:00`), and a question's answers.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from datetime import date
from typing import Any, Final, NamedTuple

from raftbook.vocabulary.fields import (
    ANSWER,
    ANSWER_TEXT,
    ANSWER_TEXTS,
    ANSWERS,
    DAYS,
    DURATION,
    HOLIDAYS,
    LAST_DAY,
    LAST_OFFSET_FROM_S,
    MOST_OFFSET_S,
    OFFSETS,
    PHASE_STATUS,
    PHASES,
    Items,
    Offset,
    Phase,
    Whole,
    Word,
    expected,
    pattern_of,
)
from raftbook.vocabulary.types import TradingStatus, Weekday

_WEEKDAYS: Final = Word(Weekday)
_FIRST_DAY: Final = date(1970, 1, 1).toordinal()
_DATE: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")
_TIME_OF_DAY: Final = re.compile(r"([01][0-9]|2[0-3]):([0-5][0-9])(?::([0-5][0-9]))?")
_FROM_S: Final = Whole(0, LAST_OFFSET_FROM_S)
_OFFSET_S: Final = Whole(-MOST_OFFSET_S, MOST_OFFSET_S)


def _shown(value: object) -> str:
    return repr(value)[:40]


def _word(name: str, kind: Word, value: object) -> Any:
    if not isinstance(value, str) or value not in kind.labels:
        raise ValueError(f"{name} must be {expected(kind)}, not {_shown(value)}")
    return kind.labels[value]


def _whole(name: str, kind: Whole, value: object) -> int:
    if type(value) is not int or not kind.lowest <= value <= kind.highest:
        raise ValueError(f"{name} must be {expected(kind)}, not {_shown(value)}")
    return value


def _fields(value: object, names: tuple[str, ...]) -> list[object]:
    if not isinstance(value, dict):
        raise ValueError(f"{_shown(value)} is no object")  # noqa: TRY004 (wrong data, not a wrong call)
    for name in value:
        if name not in names:
            raise ValueError(f"it has the unknown field {_shown(name)}, but can have only {', '.join(names)}")
    return [value.get(name) for name in names]


def _read_date(value: object) -> int:
    try:
        day = (
            date.fromisoformat(value).toordinal() - _FIRST_DAY
            if isinstance(value, str) and _DATE.fullmatch(value)
            else -1
        )
    except ValueError:
        day = -1
    if not 0 <= day <= LAST_DAY:
        raise ValueError(f"{_shown(value)} is no such date")
    return day


def _read_phase(value: object) -> Phase:
    at, status, every_s = _fields(value, Phase._fields)
    time = _TIME_OF_DAY.fullmatch(at) if isinstance(at, str) else None
    if time is None:
        raise ValueError(f"at must be HH:MM or HH:MM:SS, from 00:00 to 23:59:59, not {_shown(at)}")
    hours, minutes, seconds = map(int, time.groups("0"))
    every = None if every_s is None else _whole("every_s", DURATION, every_s)
    return Phase(3600 * hours + 60 * minutes + seconds, _word("status", PHASE_STATUS, status), every)


def _write_phase(phase: Any) -> dict[str, object]:
    at, status, every_s = phase
    time = f"{at // 3600:02}:{at // 60 % 60:02}" + (f":{at % 60:02}" if at % 60 else "")
    return {"at": time, "status": TradingStatus(status).label} | ({} if every_s is None else {"every_s": every_s})


def _read_offset(value: object) -> Offset:
    from_s, offset_s = _fields(value, Offset._fields)
    return Offset(_whole("from_s", _FROM_S, from_s), _whole("offset_s", _OFFSET_S, offset_s))


def _read_answer(value: object) -> str:
    if not isinstance(value, str) or not ANSWER_TEXT.allows(value):
        raise ValueError(f"an answer must be {expected(ANSWER_TEXT)}, not {_shown(value)}")
    return value


def _integers(kind: Whole) -> dict[str, object]:
    return {"type": "integer", "minimum": kind.lowest, "maximum": kind.highest}


def _object(required: list[str], **properties: object) -> dict[str, object]:
    return {"type": "object", "properties": properties, "required": required, "additionalProperties": False}


class ItemFormat(NamedTuple):
    """The functions that parse and write one kind of array item, and the item's JSON Schema.

    `read` raises a ValueError that says what is wrong. `write` also accepts an item as the log stores it, such as a
    weekday as a plain integer.
    """

    read: Callable[[object], object]
    write: Callable[[Any], object]
    schema: dict[str, object]


FORMATS: Final[Mapping[Items, ItemFormat]] = {
    DAYS: ItemFormat(
        lambda value: _word("a day", _WEEKDAYS, value),
        lambda day: Weekday(day).label,
        {"type": "string", "enum": list(_WEEKDAYS.labels)},
    ),
    HOLIDAYS: ItemFormat(
        _read_date,
        lambda day: date.fromordinal(_FIRST_DAY + day).isoformat(),
        {
            "type": "string",
            "format": "date",
            "pattern": pattern_of(r"(?:19[7-9]\d|20\d\d|21[0-3]\d|214[0-8])-\d\d-\d\d"),
        },
    ),
    PHASES: ItemFormat(
        _read_phase,
        _write_phase,
        _object(
            ["at", "status"],
            at={"type": "string", "pattern": pattern_of(_TIME_OF_DAY.pattern), "examples": ["09:00"]},
            status={"type": "string", "enum": list(PHASE_STATUS.labels)},
            every_s={"anyOf": [_integers(DURATION), {"type": "null"}]},
        ),
    ),
    OFFSETS: ItemFormat(
        _read_offset,
        lambda offset: dict(zip(Offset._fields, offset, strict=True)),
        _object([*Offset._fields], from_s=_integers(_FROM_S), offset_s=_integers(_OFFSET_S)),
    ),
    ANSWER_TEXTS: ItemFormat(_read_answer, str, {"type": "string", "pattern": pattern_of(ANSWER_TEXT.pattern.pattern)}),
    ANSWERS: ItemFormat(_read_answer, str, {"type": "string", "pattern": pattern_of(ANSWER.pattern.pattern)}),
}
_BY_NAME: Final = {
    "days": DAYS,
    "holidays": HOLIDAYS,
    "phases": PHASES,
    "offsets": OFFSETS,
    "answers": ANSWER_TEXTS,
    "winners": ANSWER_TEXTS,
}
ITEM_FIELDS: Final = tuple(_BY_NAME)


def read_items(kind: Items, values: list[object]) -> tuple[object, ...] | None:
    """Parses the items of an array, and returns None if it is empty. Raises ValueError.

    An empty array of days or answers is refused, since None would mean every day, or a yes/no question.
    """
    if len(values) > kind.most or (kind is DAYS and not values):
        raise ValueError(f"{len(values)} are given")
    if kind is ANSWER_TEXTS and not values:
        raise ValueError("none is given")
    items = []
    for number, value in enumerate(values, 1):
        try:
            items.append(FORMATS[kind].read(value))
        except ValueError as error:
            raise ValueError(f"item {number}: {error}") from error
    return tuple(items) or None


def write_items(field: str, items: Iterable[Any]) -> list[object]:
    return [FORMATS[_BY_NAME[field]].write(item) for item in items]


def schema_of_items(kind: Items) -> dict[str, object]:
    return {
        "items": FORMATS[kind].schema,
        "minItems": int(kind in (DAYS, ANSWERS, ANSWER_TEXTS)),
        "maxItems": kind.most,
    }
