"""How records, events and the rows of snapshots get new fields, and keep their old bytes.

A new field stands at the end of its class, has the default None, and names its feature level:

    nickname: Annotated[Account, Added(6)] | None = None

Such fields are stored up to the last one that is set. None may be set below its level. So older logs keep their
digests, and older snapshots their bytes.
"""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Any, get_args

from msgspec import Struct
from msgspec.structs import astuple

from raftbook.vocabulary.fields import added_in, hints_of
from raftbook.vocabulary.types import NEWEST_LEVEL

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence


class Layout:
    """The fields of a named tuple or a struct.

    The first `least` are always stored. `added` has the `Added` of each later one. `nested` has the places of the
    fields that contain records with later fields.
    """

    __slots__ = ("added", "least", "name", "names", "nested")

    def __init__(self, kind: Any) -> None:
        hints = hints_of(kind)
        marks = [added_in(hint) for hint in hints.values()]
        self.name: str = kind.__name__
        self.names = [*hints]
        self.least = marks.count(None)
        self.added = [added for added in marks[self.least :] if added is not None]
        self.nested = [place for place, hint in enumerate(hints.values()) if _can_grow(hint)]
        levels = [added.level for added in self.added]
        assert self.least + len(levels) == len(hints), f"{self.name}: a new field goes at the end, and needs Added"
        assert levels == sorted(levels), f"{self.name}: a new field goes at the end"
        assert all(level <= NEWEST_LEVEL for level in levels), f"{self.name}: raise NEWEST_LEVEL for a new field"
        defaults = kind.__struct_defaults__ if issubclass(kind, Struct) else (*kind._field_defaults.values(),)
        assert defaults[::-1][: len(levels)] == (None,) * len(levels), f"{self.name}: a new field has the default None"

    def shortened(self, values: Iterable[Any], level: int) -> list[Any]:
        """These values of its fields, without the later ones at the end that are not set."""
        kept = list(values)
        del kept[self._length(kept) :]
        assert (fault := self._fault_of_level(len(kept), level)) is None, fault
        return kept

    def stored(self, values: Iterable[Any], level: int) -> list[Any]:
        """As `shortened`, also for the records among the values."""
        kept = self.shortened(values, level)
        for place in self.nested:
            if place < len(kept):
                kept[place] = stored(kept[place], level)
        return kept

    def fault_of(self, values: Sequence[Any], level: int) -> str | None:
        """Why `shortened` cannot have given these values at this feature level."""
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
    """None unless this is a record with later fields, or contains one."""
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
    """Why `stored` cannot have given `data` at this feature level. `value` is what was read from it."""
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
