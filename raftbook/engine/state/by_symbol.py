"""A read-only mapping over all symbols. It is not compiled, since a compiled class cannot inherit from Mapping."""

from collections.abc import Callable, Iterator, KeysView, Mapping
from typing import overload


class BySymbol[T](Mapping[str, T]):
    """Looks values up with `find`, which returns None for an unknown symbol. Each iteration calls `on_walk` first."""

    __slots__ = ("_find", "_on_walk", "_symbols")

    def __init__(self, symbols: KeysView[str], find: Callable[[str], T | None], on_walk: Callable[[], None]) -> None:
        self._symbols = symbols
        self._find = find
        self._on_walk = on_walk

    def __getitem__(self, symbol: str) -> T:
        found = self._find(symbol) if symbol in self._symbols else None
        if found is None:
            raise KeyError(symbol)
        return found

    @overload
    def get(self, symbol: str, /) -> T | None: ...
    @overload
    def get[DefaultT](self, symbol: str, /, default: T | DefaultT) -> T | DefaultT: ...
    def get(self, symbol: str, default: object = None) -> object:
        return self._find(symbol) if symbol in self._symbols else default

    def __contains__(self, symbol: object) -> bool:
        return symbol in self._symbols

    def __len__(self) -> int:
        return len(self._symbols)

    def __iter__(self) -> Iterator[str]:
        self._on_walk()
        return iter(self._symbols)

    def __reversed__(self) -> Iterator[str]:
        return reversed(list(self))

    def __repr__(self) -> str:
        return repr(self.copy())

    def copy(self) -> dict[str, T]:
        return dict(self)

    def __or__(self, other: Mapping[str, T]) -> dict[str, T]:
        return {**self, **other}

    def __ror__(self, other: Mapping[str, T]) -> dict[str, T]:
        return {**other, **self}

    def __reduce__(self) -> tuple[object, ...]:
        """Makes `copy` and `pickle` return a plain dict, which does not follow the exchange."""
        return dict, (), None, None, iter(self.items())
