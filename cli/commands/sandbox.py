"""The command `raftbook sandbox`."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import typer

from cli.common import options
from cli.common.access import DEFAULT_URL
from cli.display.errors import tell
from cli.display.output import OutputFormat, print_json, wants_table
from raftbook.sandbox.options import CCXT_OPTIONS, Options, ccxt_addresses

if TYPE_CHECKING:
    from collections.abc import Collection

app = typer.Typer()


@app.command()
def sandbox(
    port: int = options.number(
        "--port", "The port of the first node. 0 takes free ones. Default: 8101.", least=0, default=8101
    ),
    seed: int | None = options.number("--seed", "The same seed gives the same prices. Default: a new one.", least=0),
    still: bool = options.flag("--still", "Nothing moves and nobody trades, unless you ask for it."),
    nodes: int = options.number("--nodes", "How many nodes. Default: 1.", default=1),
    config: str | None = options.text(
        "--config", "FILE", "Take the assets, instruments, deposits and limits of this configuration."
    ),
    exchange_info: str | None = options.text(
        "--exchange-info", "FILE", "Take the symbols and their rules from a saved exchangeInfo of Binance."
    ),
    symbols: str | None = options.text("--symbols", "A,B", "Only these symbols."),
    prices: list[str] | None = options.text(
        "--prices", "[SYMBOL=]FILE", "Follow recorded candles or trades. Repeat it for more symbols."
    ),
    speed: float = options.duration(
        "--speed", "How many seconds of the market pass in one. Default: 1.", metavar="N", default=1.0
    ),
    output: options.Output = None,
) -> None:
    """Runs a market that lives, for testing trading programs: with prices, candles, traders and play money.

    It has Binance's API, and any API key works. It listens only on this machine, and runs until Ctrl-C. Then its data
    is deleted.
    """
    from raftbook.trials.processes.local_cluster import run_until_ended

    wanted = () if symbols is None else tuple(symbols.split(","))
    asked = Options(port, seed, still, nodes, config, exchange_info, wanted, tuple(prices or ()), speed)
    run_until_ended(_run(asked, output))


async def _run(asked: Options, output: OutputFormat | None) -> None:
    import asyncio

    from raftbook.sandbox.director import running

    if asked.prices and wants_table(output):
        tell("reading the prices; a million trades take some seconds")
    async with running(asked) as director:
        for recording in director.plan.recordings.values():
            for note in recording.notes:
                tell(note)
        if wants_table(output):
            print(welcome(director.announcement(), director.plan.pairs), flush=True)
        else:
            print_json(director.announcement())
        await asyncio.Event().wait()


def welcome(announcement: Mapping[str, Any], symbols: Collection[str]) -> str:
    url = announcement["url"]
    elsewhere = "" if url == DEFAULT_URL else f"export RAFTBOOK_URL={url}; "
    return f"""The sandbox is open: {", ".join(symbols)}, with seed {announcement["seed"]}.
The page, /v1 and Binance's API are at {", ".join(announcement["urls"])}
FIX 4.4 is at {", ".join(announcement["fix_addresses"])}
Any API key works, and gets play money. To point ccxt at it:

    exchange = ccxt.binance({{"apiKey": "bot", "secret": "any", "options": {_python(CCXT_OPTIONS)}}})
    exchange.urls["api"] = {_python(ccxt_addresses(url))}

In another terminal: {elsewhere}raftbook book {next(iter(symbols))} --watch
Ctrl-C closes it."""


def _python(value: object) -> str:
    return json.dumps(value).replace("false", "False")
