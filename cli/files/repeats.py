"""Refuses a new run of a file if some of its orders were entered before. The exchange would skip these orders."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncIterator, Collection, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Final

from cli.common.access import Access, talk
from cli.display.errors import WrongUsageError
from raftbook.basics.line_numbers import lines_named
from raftbook.client.arguments import ID_FIELDS, named_order_ids
from raftbook.client.pipelining import retried
from raftbook.errors import ProblemError
from raftbook.formats.json import value_of_field

if TYPE_CHECKING:
    from cli.files.order_file import FileCommand
    from raftbook.client import RaftbookClient

_MOST_LOOKUPS: Final = 200
"""Up to this many orders are looked up one by one. For more, each account's orders are listed. For more
accounts than this, one list has all orders that the key may read."""
_PAGE_ORDERS: Final = 5_000


def way_to_new_orders(have_made_ids: Collection[bool]) -> str:
    """Says how to enter repeated orders again. `have_made_ids` has True for generated ids, and False for own ids."""
    ways = {True: "add --batch NAME with a new name", False: "give them new client order ids"}
    return ", and ".join(way for is_made, way in ways.items() if is_made in have_made_ids)


def refuse_repeats(name: str, commands: Iterable[FileCommand], access: Access, retry_s: float) -> None:
    """Raises WrongUsageError if the exchange knows an order of these commands, which have their accounts."""
    lines: dict[str, dict[str, int]] = defaultdict(dict)
    """Maps an account and a client order id to the line that has them."""
    own_lines: set[int] = set()
    has_others = False
    for command in commands:
        document = command.document
        has_others |= document["op"] not in ID_FIELDS
        # A higher generation uses an id again on purpose.
        if document["op"] in ID_FIELDS and not value_of_field(document.get("generation")):
            account = str(value_of_field(document["account"]))
            lines[account] |= dict.fromkeys(named_order_ids([document]), command.line)
            own_lines.update(() if command.has_made_ids else [command.line])

    async def find(client: RaftbookClient) -> list[int]:
        known = _known_orders(client, lines, retry_s)
        return sorted({line async for account, one in known if (line := lines.get(account, {}).get(one))})

    if lines and (repeated := talk(access, find)):
        raise WrongUsageError(
            f"{name}, {lines_named(repeated)}: such an order was entered before; nothing was submitted; for new "
            f"orders, {way_to_new_orders({line not in own_lines for line in repeated})}; to continue the earlier run, "
            "add --resume, which skips these orders"
            + ", but repeats commands such as cancel_all, unless --from-line leaves them out"
            * has_others
        )


async def _known_orders(
    client: RaftbookClient, wanted: dict[str, dict[str, int]], retry_s: float
) -> AsyncIterator[tuple[str, str]]:
    """Yields the (account, client order id) of the `wanted` orders that the exchange knows, and perhaps of others."""
    # One linearizable read brings the node up to date. Each further one would add an entry to the log.
    await retried(partial(client.orders, limit=1, consistency="linearizable"), retry_s)
    if sum(map(len, wanted.values())) <= _MOST_LOOKUPS:
        for account, names in wanted.items():
            for one in names:
                # A key that may not read an account cannot enter its orders either.
                with _ignoring("unknown_order", "forbidden"):
                    await retried(partial(client.order, account=account, client_order_id=one), retry_s)
                    yield account, one
        return
    for owner in wanted if len(wanted) <= _MOST_LOOKUPS else [None]:
        read, cursor = partial(client.orders, account=owner, status="all", limit=_PAGE_ORDERS), None
        with _ignoring("forbidden"):
            while True:
                page = await retried(partial(read, cursor=cursor), retry_s)
                for order in page:
                    yield order["account"], order["client_order_id"]
                if (cursor := page.next_cursor) is None:
                    break


@contextmanager
def _ignoring(*codes: str) -> Iterator[None]:
    try:
        yield
    except ProblemError as problem:
        if problem.code not in codes:
            raise
