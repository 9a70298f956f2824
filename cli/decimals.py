"""Asks a node for the decimals of instruments and assets. They decide what a number such as `1,500` means."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import TYPE_CHECKING

from cli.access import Access, talk
from raftbook.json_format.typed_numbers import Decimals

if TYPE_CHECKING:
    from raftbook.client import RaftbookClient


def decimals_at(access: Access) -> Callable[[], Decimals]:
    """A function that asks when it is first called. Most commands never need it."""

    @cache
    def ask() -> Decimals:
        from concurrent.futures import ThreadPoolExecutor

        with ThreadPoolExecutor(1) as thread:  # The reader of a pipe calls this from a running event loop.
            return thread.submit(talk, access, _decimals).result()

    return ask


async def _decimals(client: RaftbookClient) -> Decimals:
    return Decimals(
        {one["symbol"]: (one["price_decimals"], one["quantity_decimals"]) for one in await client.instruments()},
        {one["asset"]: one["decimals"] for one in await client.assets()},
    )
