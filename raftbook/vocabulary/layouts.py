# Compiled with mypyc.
"""Lets records, events and snapshot rows get new fields without changing their old encoding.

A new field goes at the end of its class, has the default None, and names its feature level:

    nickname: Annotated[Account, Added(6)] | None = None

Such fields are stored up to the last one that is set. A field must not be set below its feature level. So older logs
keep their digests, and older snapshots their bytes.
"""

from functools import cache
from typing import TYPE_CHECKING, Any, final, get_args

from msgspec import Struct
from msgspec.structs import astuple

from raftbook.vocabulary.fields import added_in, hints_of
from raftbook.vocabulary.types import NEWEST_LEVEL

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence


@final
class Layout:
    """Describes which fields of a named tuple or a struct are stored.

    The first `least` fields are always stored. The others were added later, and `added` has the `Added` marker of each.
    `nested` has the indexes of the fields that contain records with such added fields.
    """

    __slots__ = ("added", "least", "name", "names", "nested")

    def __init__(self, kind: Any) -> None:
        hints = hints_of(kind)
        marks = [added_in(hint) for hint in hints.values()]
        self.name: str = kind.__name__
        self.names = [*hints]
        self.least: int = marks.count(None)
        self.added = [added for added in marks[self.least :] if added is not None]
        self.nested: list[int] = [place for place, hint in enumerate(hints.values()) if _can_grow(hint)]
        levels = [added.level for added in self.added]
        assert self.least + len(levels) == len(hints), f"{self.name}: a new field goes at the end, and needs Added"
        assert levels == sorted(levels), f"{self.name}: a new field goes at the end"
        assert all(level <= NEWEST_LEVEL for level in levels), f"{self.name}: raise NEWEST_LEVEL for a new field"
        defaults = kind.__struct_defaults__ if issubclass(kind, Struct) else (*kind._field_defaults.values(),)
        assert defaults[::-1][: len(levels)] == (None,) * len(levels), f"{self.name}: a new field has the default None"

    def shortened(self, values: Iterable[Any], level: int) -> list[Any]:
        """Returns the field values without the trailing later fields that are unset."""
        kept = list(values)
        del kept[self._length(kept) :]
        assert (fault := self._fault_of_level(len(kept), level)) is None, fault
        return kept

    def stored(self, values: Iterable[Any], level: int) -> list[Any]:
        """As `shortened`, but it also shortens nested records."""
        kept = self.shortened(values, level)
        for place in self.nested:
            if place < len(kept) and kept[place] is not None:
                kept[place] = stored(kept[place], level)
        return kept

    def fault_of(self, values: Sequence[Any], level: int) -> str | None:
        """Returns why these values are not a valid result of `shortened` at this feature level, or None."""
        if len(values) <= self.least:
            return None
        if self._length(values) != len(values):
            return f"{self.names[len(values) - 1]}: it is the last field and null, so it must be left out"
        return self._fault_of_level(len(values), level)

    def _length(self, values: Sequence[Any]) -> int:
        length = len(values)
        while length > self.least and values[length - 1] is None:
            if self.added[length - 1 - self.least].is_paired and values[length - 2] is not None:
                break
            length -= 1
        return length

    def _fault_of_level(self, length: int, level: int) -> str | None:
        needed = self.added[length - 1 - self.least].level if length > self.least else 1
        if needed <= level:
            return None
        return f"{self.names[length - 1]}: this field of {self.name} needs feature level {needed}, not {level}"


def _is_record(kind: object) -> bool:
    return isinstance(kind, type) and (issubclass(kind, Struct) or hasattr(kind, "_fields"))


@cache
def layout_of(kind: type) -> Layout:
    return Layout(kind)


@cache
def _growing_layout(kind: type) -> Layout | None:
    """Returns the layout of a record that has later fields, or contains such a record. Otherwise None."""
    layout = layout_of(kind) if _is_record(kind) else None
    return layout if layout is not None and (layout.added or layout.nested) else None


def _can_grow(hint: Any) -> bool:
    return _growing_layout(hint) is not None if _is_record(hint) else any(map(_can_grow, get_args(hint)))


def _values_of(record: Any) -> Sequence[Any]:
    return astuple(record) if isinstance(record, Struct) else record


def stored(value: Any, level: int = NEWEST_LEVEL) -> Any:
    """A record, or a list or tuple of records, with only the fields that are stored. Other values stay as they are."""
    kind: type = type(value)
    if kind is list or kind is tuple:
        return [stored(item, level) for item in value]
    layout = _growing_layout(kind)
    return value if layout is None else layout.stored(_values_of(value), level)


def fault_of_stored(value: Any, data: Any, level: int) -> str | None:
    """Returns why `data` is not a valid result of `stored` at this level, or None. `value` was decoded from it."""
    kind: type = type(value)
    if kind is list or kind is tuple:
        places: Iterable[int] = range(len(value))
    elif (layout := _growing_layout(kind)) is None:
        return None
    elif (fault := layout.fault_of(data, level)) is not None:
        return fault
    else:
        places = [place for place in layout.nested if place < len(data) and data[place] is not None]
    for place in places:
        if (fault := fault_of_stored(_values_of(value)[place], data[place], level)) is not None:
            return fault
    return None
