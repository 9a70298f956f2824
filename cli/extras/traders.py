"""The commands that make markets: `raftbook maker` and `raftbook traders`."""

import signal
from collections.abc import Coroutine, Mapping
from decimal import Decimal
from typing import Annotated
lazy import asyncio
lazy import random

import typer

from cli.common import completion, options
from cli.common.access import Access, talk
from cli.display.errors import WrongUsageError, tell
from cli.display.output import print_result
from raftbook.basics.systems import END_SIGNALS, on_signal
from raftbook.errors import InvalidCommandError, ProblemError
lazy from raftbook.client import RaftbookClient
lazy from raftbook.extras.maker.maker import Maker
lazy from raftbook.extras.sandbox.guests import Guests
lazy from raftbook.formats.json.numbers import number_text, parse_number

app = typer.Typer()

_DOINGS = {
    "trading": "is trading; the maker quotes",
    "auction": "is in an auction; the maker quotes",
    "halted": "is halted; the traders wait",
    "closed": "is closed; the traders wait",
    "ended": "has ended",
}


@app.command()
@options.grouped
def maker(
    *,
    names: Annotated[
        list[str] | None,
        typer.Argument(metavar="[NAME]...", help="The prediction market questions or contracts to quote."),
    ] = None,
    takes_all: Annotated[bool, typer.Option("--all", help="Quote all current and future markets.")] = False,
    subsidy: Annotated[
        str,
        typer.Option(metavar="AMOUNT", parser=options.amount("subsidy"), help="The maximum loss per market."),
    ],
    account: Annotated[
        str, typer.Option("--account", metavar="ACCOUNT", help="The market maker's account. Nobody else should use it.")
    ],
    access: Access,
    output: options.Output = None,
) -> None:
    """Runs a market maker for prediction markets, so that people can always bet. Only trades move its prices.

    It loses at most --subsidy per market. It needs more money than that as collateral, and prints how much. After a
    restart, it continues from its positions. Ctrl-C cancels all orders of its account.
    """
    if bool(names) == takes_all:
        raise WrongUsageError("name the questions and contracts, or give --all without names")
    amount = _decimal(subsidy, "subsidy")
    if amount is None or not 0 < amount <= 10**9:
        raise WrongUsageError("--subsidy: give an amount above 0, and at most 1000000000")

    def show(name: str, prices: Mapping[str, str]) -> None:
        line = ", ".join(f"{symbol} {price}" for symbol, price in prices.items())
        print_result({"name": name, "prices": prices}, output, lambda _: line)

    async def quote(client: RaftbookClient) -> None:
        quoting = Maker(client, account, names or (), amount, show, tell)
        await quoting.check()
        await quoting.run()

    talk(access, lambda client: _until_signal(quote(client)))


@app.command()
@options.grouped
def traders(
    *,
    symbols: Annotated[
        list[str], typer.Argument(metavar="SYMBOL...", autocompletion=completion.symbols, help="The instruments.")
    ],
    price: str | None = options.text(
        "--price", "PRICE", "The starting price. Default: the last trade.", parser=options.amount("price")
    ),
    quantity: str | None = options.text(
        "--quantity",
        "QUANTITY",
        "The usual quote size. Default: 2% of the free balance, or 100 lots if orders need no funds.",
        parser=options.amount("quantity"),
    ),
    accounts: str = options.text(
        "--accounts",
        "MAKER[,TAKER]",
        "The maker's account, and optionally the taker's. Default: sandbox-maker,sandbox-taker.",
        default="sandbox-maker,sandbox-taker",
    ),
    seed: int | None = options.number("--seed", "The random seed for prices. Default: a new one.", least=0),
    access: Access,
    output: options.Output = None,
) -> None:
    """Runs simulated traders against any cluster: a maker quotes, and a taker trades once a second.

    They use only the money that their accounts have. They run until Ctrl-C or until all instruments have ended, and
    then cancel the quotes. If they lose their connection, the exchange cancels all orders of the maker's account.
    """
    names = [name.strip() for name in accounts.split(",")]
    if len(names) > 2 or len(set(names)) < len(names) or not all(names):
        raise WrongUsageError("--accounts: name the maker's account, or two different ones, such as maker,taker")
    first_price, size = _decimal(price, "price"), _decimal(quantity, "quantity")

    def show(symbol: str, status: str) -> None:
        print_result({"symbol": symbol, "status": status}, output, lambda _: f"{symbol} {_DOINGS[status]}")

    async def trade(client: RaftbookClient) -> None:
        guests = Guests(client, names, random.random() if seed is None else seed, show, tell)  # noqa: S311 (no secret)
        try:
            await guests.join(symbols, first_price, size)
        except ProblemError as problem:
            if problem.status == 403:
                raise ProblemError(403, problem.code, f"{problem}, or name the key's own with --accounts") from None
            raise
        await guests.run()

    talk(access, lambda client: _until_signal(trade(client)))


async def _until_signal(work: Coroutine[object, object, None]) -> None:
    """Runs `work` until a signal cancels it.

    Further signals are ignored, so that they cannot interrupt the cleanup. For example, the `timeout` command sends two
    signals at once.
    """
    task = asyncio.ensure_future(work)
    signals: list[int] = []

    def end(number: int) -> None:
        if not signals:
            task.cancel()
        signals.append(number)

    for number in (signal.SIGINT, *END_SIGNALS):
        if signal.getsignal(number) is not signal.SIG_IGN:  # An ignored signal stays ignored, as under `nohup`.
            on_signal(number, end, number)
    await asyncio.wait([task])
    if task.cancelled():
        raise typer.Exit(128 + signals[0])
    task.result()


def _decimal(text: str | None, field: str) -> Decimal | None:
    if text is None:
        return None
    number = parse_number(text.encode(), -1)
    if isinstance(number, str):
        raise InvalidCommandError(f"{field}: {number}")
    return Decimal(number_text(number))
