# Compiled with mypyc.
"""Looks up a command's symbol and account by their bytes, and caches the result."""

from typing import TYPE_CHECKING, Final, final

from raftbook.vocabulary.cbor import CborReader
from raftbook.vocabulary.types import IDENTIFIERS, SYMBOL_PATTERN

if TYPE_CHECKING:
    from raftbook.engine.book.account import Account
    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.book.registry import OrderRegistry
    from raftbook.engine.state.catalog import Catalog

_MOST_NAMES: Final = 10_000
"""The cache is cleared when it reaches this size."""


@final
class Names:
    """A command's symbol and account, with their objects, or None if those do not exist. `symbol` may be empty."""

    __slots__ = ("account", "book", "known_account", "symbol")

    def __init__(self) -> None:
        self.symbol = ""
        self.book: OrderBook | None = None
        self.account = ""
        self.known_account: Account | None = None


@final
class NameCache:
    """Holds only known accounts and live books. Call `clear` when accounts are dropped, or books are archived."""

    __slots__ = ("_catalog", "_names", "_registry")

    def __init__(self, catalog: Catalog, registry: OrderRegistry) -> None:
        self._catalog = catalog
        self._registry = registry
        self._names: dict[bytes, Names] = {}

    def clear(self) -> None:
        self._names.clear()

    def find(self, raw: bytes, is_of_log: bool) -> Names:
        """`raw` is the CBOR of an account, after that of a symbol if there is one.

        Raises ValueError if a name from the log is not valid.
        """
        names = self._names.get(raw)
        return self._look_up(raw, is_of_log) if names is None else names

    def _look_up(self, raw: bytes, is_of_log: bool) -> Names:
        reader = CborReader(raw, 0)
        names = Names()
        account = reader.text_bytes()
        if reader.at < len(raw):
            names.symbol, account = account.decode(), reader.text_bytes()
            names.book = self._catalog.find(names.symbol)
            if names.book is None and is_of_log and SYMBOL_PATTERN.fullmatch(names.symbol) is None:
                raise ValueError("not a valid symbol")
        names.account = account.decode()
        names.known_account = self._registry.accounts.get(names.account)
        if names.known_account is None:
            if is_of_log and not IDENTIFIERS.allows(account):
                raise ValueError("not a valid account")
        elif names.symbol in self._catalog.live or not names.symbol:
            if len(self._names) >= _MOST_NAMES:
                self._names.clear()
            self._names[raw] = names
        return names
