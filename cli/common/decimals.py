"""Asks a node for the decimals of instruments and assets. They decide what a number such as `1,500` means."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterable
from functools import cached_property
from typing import TYPE_CHECKING, Any, TypeVar

from cli.common.access import Access, talk
from raftbook.errors import ProblemError
from raftbook.json_format.decimals import Decimals, Pair

if TYPE_CHECKING:
    from raftbook.client import RaftbookClient
    from raftbook.client.documents import Instrument

_AnswerT = TypeVar("_AnswerT")


class NodeDecimals(Decimals):
    """Most commands never make it ask."""

    def __init__(self, access: Access) -> None:
        self._access = access

    def _symbols(self) -> Iterable[str]:
        return self._instruments

    def _of_instrument(self, symbol: str) -> Pair | None:
        found = self._instruments.get(symbol)
        return None if found is None else (found["price_decimals"], found["quantity_decimals"])

    def _quote_asset(self, symbol: str) -> str | None:
        found = self._instruments.get(symbol)
        return None if found is None else found.get("quote_asset")

    def _of_asset(self, asset: str) -> int | None:
        return self._assets.get(asset)

    def _symbol_of_order(self, account: str, name: int | str) -> str | None:
        async def ask(client: RaftbookClient) -> str | None:
            try:
                if isinstance(name, int):
                    return (await client.order(account=account, order_id=name))["symbol"]
                return (await client.order(account=account, client_order_id=name))["symbol"]
            except (ProblemError, ValueError):  # The order may be in the same file, or its name may be wrong.
                return None

        kinds = {(self._of_instrument(symbol), self._quote_asset(symbol)) for symbol in self._instruments}
        return self._ask(ask) if len(kinds) > 1 else next(iter(self._instruments), None)

    @cached_property
    def _instruments(self) -> dict[str, Instrument]:
        listed = self._ask(lambda client: client.instruments())
        return {one["symbol"]: one for one in listed}

    @cached_property
    def _assets(self) -> dict[str, int]:
        return {one["asset"]: one["decimals"] for one in self._ask(lambda client: client.assets())}

    def _ask(self, question: Callable[[RaftbookClient], Coroutine[Any, Any, _AnswerT]]) -> _AnswerT:
        from concurrent.futures import ThreadPoolExecutor

        with ThreadPoolExecutor(1) as thread:  # The reader of a pipe asks from a running event loop.
            return thread.submit(talk, self._access, question).result()
