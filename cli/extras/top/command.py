"""The command `raftbook top`."""

from typing import Final
lazy import asyncio

import typer

from cli.common import options
from cli.common.access import Access, open_client, talk
from cli.display.output import print_json, wants_table
lazy from cli.extras.top.app import TopApp
lazy from cli.extras.top.source import Source

app = typer.Typer()

DEFAULT_INTERVAL_S: Final = 1.0


@app.command()
@options.grouped
def top(
    *,
    interval_s: float = options.duration("--interval", "Seconds between two updates.", default=DEFAULT_INTERVAL_S),
    access: Access,
    output: options.Output = None,
) -> None:
    """Shows the cluster and its markets live on one screen.

    Press ? for the keys. If the node fails, it continues at another one. With -o json it prints one snapshot, with
    rates measured over --interval.
    """
    if not wants_table(output):
        print_json(talk(access, lambda client: Source(client).read_with_rates(interval_s)))
        return
    asyncio.run(_run(access, interval_s))


async def _run(access: Access, interval_s: float) -> None:
    async with open_client(access) as client:
        source = Source(client)
        await source.read()  # If no node answers, fail before the screen opens.
        await TopApp(source, interval_s).run_async()
