"""Refuses a new run of a file if some of its orders were entered before. The exchange would skip these orders."""

from collections.abc import AsyncIterator, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from itertools import product
from typing import Any, Final

from msgspec import UNSET

from cli.common.access import Access, talk
from cli.display.errors import WrongUsageError
from raftbook.basics.line_numbers import lines_named
from raftbook.client import RaftbookClient
from raftbook.client.sending.pipelining import retried
from raftbook.client.values.arguments import ID_FIELDS, named_order_ids, path_of_order
from raftbook.errors import ProblemError
from raftbook.formats.json import value_of_field
lazy from cli.extras.files.order_file import FileCommand

_MOST_LOOKUPS: Final = 200
"""Up to this many orders are looked up one by one. For more, each account's orders are listed. For more
accounts than this, one list has all orders that the key may read."""
_PAGE_ORDERS: Final = 5_000
type _Name = tuple[str, str, str]
"""An order's symbol, account and client order id."""


def way_to_new_orders(have_made_ids: Collection[bool]) -> str:
    """Says how to enter repeated orders again. `have_made_ids` has True for generated ids, and False for own ids."""
    ways = {True: "add --batch NAME with a new name", False: "give them new client order ids"}
    return ", and ".join(way for is_made, way in ways.items() if is_made in have_made_ids)


def refuse_repeats(name: str, commands: Iterable[FileCommand], access: Access, retry_s: float) -> None:
    """Raises WrongUsageError if the exchange knows an order of these commands, which have their accounts."""
    lines: dict[_Name, int] = {}
    own_lines: set[int] = set()
    has_others = False
    for command in commands:
        document = command.document
        has_others |= document["op"] not in ID_FIELDS
        # A higher generation uses an id again on purpose.
        if document["op"] in ID_FIELDS and not value_of_field(document.get("generation")):
            symbol, account = (str(value_of_field(document.get(field))) for field in ("symbol", "account"))
            lines |= {(symbol, account, one): command.line for one in named_order_ids([document])}
            own_lines.update(() if command.has_made_ids else [command.line])

    if lines and (repeated := talk(access, lambda client: repeated_lines(client, lines, retry_s))):
        raise WrongUsageError(
            f"{name}, {lines_named(repeated)}: such an order was entered before; nothing was submitted; for new "
            f"orders, {way_to_new_orders({line not in own_lines for line in repeated})}; to continue the earlier run, "
            "add --resume, which skips these orders"
            + ", but repeats commands such as cancel_all, unless --from-line leaves them out"
            * has_others
        )


async def repeated_lines(client: RaftbookClient, orders: Mapping[_Name, int], retry_s: float) -> list[int]:
    """Returns the lines of the `orders` that the exchange knows. A gateway asks only the shards of their symbols."""
    cluster: Mapping[str, Any] = await retried(client.cluster, retry_s)
    if "shards" not in cluster:
        return sorted({line async for line in _known_lines(client, orders, retry_s)})
    lines: set[int] = set()
    for shard in cluster["shards"]:
        symbols = {*shard["symbols"]}
        if own := {name: line for name, line in orders.items() if name[0] in symbols}:
            lines |= {line async for line in _known_lines(client, own, retry_s, shard["shard"])}
    return sorted(lines)


async def _known_lines(
    client: RaftbookClient, orders: Mapping[_Name, int], retry_s: float, shard: str = ""
) -> AsyncIterator[int]:
    lines = {(account, one): line for (_, account, one), line in orders.items()}
    symbols = sorted({symbol for symbol, _, _ in orders}) if shard else [""]
    # One linearizable read brings the node up to date. Each further one would add an entry to the log.
    await retried(partial(client.orders, symbol=symbols[0] or None, limit=1, consistency="linearizable"), retry_s)
    if len(lines) <= _MOST_LOOKUPS:
        for (account, one), line in lines.items():
            # A key that may not read an account cannot enter its orders either.
            with _ignoring("unknown_order", "forbidden"):
                where = {"shard": shard} if shard else {}
                await retried(partial(client.get, path_of_order(account, one), where), retry_s)
                yield line
        return
    accounts = {account for account, _ in lines}
    for symbol, owner in product(symbols, accounts if len(accounts) * len(symbols) <= _MOST_LOOKUPS else [""]):
        read = partial(client.orders, account=owner or UNSET, symbol=symbol or None, status="all", limit=_PAGE_ORDERS)
        cursor = None
        with _ignoring("forbidden"):
            while True:
                page = await retried(partial(read, cursor=cursor), retry_s)
                for order in page:
                    if (name := (order["account"], order["client_order_id"])) in lines:
                        yield lines[name]
                if (cursor := page.next_cursor) is None:
                    break


@contextmanager
def _ignoring(*codes: str) -> Iterator[None]:
    try:
        yield
    except ProblemError as problem:
        if problem.code not in codes:
            raise
