"""`raftbook watch`: prints a feed as JSON lines. If its node fails, the feed continues at another one."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final, Literal, cast

import typer

from cli.common import completion, options
from cli.common.access import Access, talk
from cli.display.errors import WrongUsageError, tell
from cli.display.output import OutputFormat, print_json
lazy from cli.common.decimals import NodeDecimals
lazy from cli.display.render import feed_line
lazy from cli.display.tables import clock_time
lazy from raftbook.client import FeedMessage, RaftbookClient
lazy from raftbook.client.live.feed import Feed

app = typer.Typer()

ORDERS: Final = "orders"
TRADES: Final = "trades"
BALANCES: Final = "balances"
POSITIONS: Final = "positions"
OF_ACCOUNTS: Final = (ORDERS, BALANCES, POSITIONS)
CHANNELS: Final = ["book", TRADES, "l3", *OF_ACCOUNTS]
SHORTEST_INTERVAL_MS: Final = 50
LONGEST_INTERVAL_MS: Final = 10_000


def _interval_ms(value: str) -> int:
    interval_ms = options.whole_number(SHORTEST_INTERVAL_MS)(value)
    if interval_ms > LONGEST_INTERVAL_MS:
        raise typer.BadParameter(f"'{value}' is too large; expected at most {LONGEST_INTERVAL_MS}")
    return interval_ms


@app.command()
@options.grouped
def watch(
    *,
    symbol: str | None = typer.Argument(
        metavar="[SYMBOL]",
        autocompletion=completion.symbols,
        help="The instrument, such as ACME. Optional with --channel orders. Omit it for balances and positions.",
        default=None,
    ),
    channel: str = options.choice(
        "--channel",
        CHANNELS,
        "The feed: book (price levels), trades, l3 (all orders), or an account's orders, balances or positions.",
        default="book",
    ),
    account: str | None = options.text(
        "--account", "ACCOUNT", "Whose orders, balances or positions to watch. Default: your API key's only account."
    ),
    from_sequence: int | None = options.number(
        "--from-sequence",
        "Resume after this sequence number, instead of starting with a snapshot.",
        least=0,
    ),
    interval_ms: int | None = options.text(
        "--interval-ms", "MS", "Send at most one merged update per interval, from 50 to 10000 ms.", parser=_interval_ms
    ),
    limit: int | None = options.number("--limit", "Stop after this many messages."),
    follow: bool = options.flag(
        "--follow/--no-follow", "--follow waits for new messages. --no-follow stops after the latest.", default=True
    ),
    access: Access,
    output: options.Output = None,
) -> None:
    """Prints a live feed as JSON lines, exactly as nodes send it on the WebSocket /v1/stream.

    If the node fails, the feed continues at another one without a gap or a repeat. Ctrl-C ends it. With --output table,
    each message is one line of text.
    """
    if channel in OF_ACCOUNTS and account is None and (account := NodeDecimals(access).own_account) is None:
        raise WrongUsageError(f"--channel {channel} needs an account; add --account")
    if channel in (BALANCES, POSITIONS) and (symbol is not None or from_sequence is not None):
        raise WrongUsageError(
            f"each message of --channel {channel} has all {channel}; leave out SYMBOL and --from-sequence"
        )
    if channel not in OF_ACCOUNTS and symbol is None:
        raise WrongUsageError(f"missing argument 'SYMBOL'; --channel {channel} needs an instrument")
    if channel not in OF_ACCOUNTS and account is not None:
        raise WrongUsageError(
            f"--account works only with --channel orders, balances and positions; {channel} shows the whole market, "
            "so leave it out"
        )
    if interval_ms is not None and channel in (ORDERS, TRADES):
        raise WrongUsageError(
            f"--interval-ms works only with the channels book, l3, balances and positions; leave it out for {channel}"
        )
    if channel == ORDERS and from_sequence is not None and not follow:
        raise WrongUsageError(
            "--no-follow does not work with --channel orders and --from-sequence; use --limit, or `raftbook orders`"
        )

    def subscribe(client: RaftbookClient, from_sequence: int | None) -> Feed:
        if channel == BALANCES:
            return client.own_balances(options.or_unset(account), interval_ms=interval_ms)
        if channel == POSITIONS:
            return client.own_positions(options.or_unset(account), interval_ms=interval_ms)
        if channel == ORDERS:
            return client.own_orders(options.or_unset(account), symbol=symbol, from_sequence=from_sequence)
        market = cast("Literal['book', 'l3', 'trades']", channel)
        return client.feed(market, cast("str", symbol), from_sequence=from_sequence, interval_ms=interval_ms)

    async def run(client: RaftbookClient) -> None:
        await print_feed(client, subscribe, from_sequence, partial(_print, client, output), limit=limit, follow=follow)

    talk(access, run)


async def print_feed(
    client: RaftbookClient,
    subscribe: Callable[[RaftbookClient, int | None], Feed],
    from_sequence: int | None,
    write: Callable[[FeedMessage], Awaitable[None]],
    *,
    limit: int | None,
    follow: bool,
) -> None:
    """Prints up to `limit` messages. Without `follow`, it stops at the message that was the newest when it began."""
    newest = None
    if not follow:
        async with subscribe(client, None) as feed:
            snapshot = await anext(feed)
        if from_sequence is None:
            await write(snapshot)
            return
        newest = newest_sequence(snapshot)
        if newest <= from_sequence:
            return
    count = resumptions = 0
    async with subscribe(client, from_sequence) as feed:
        feed.notify_staleness(lambda: _tell_staleness(feed.stale_since))
        async for message in feed:
            if feed.resumptions != resumptions:
                resumptions = feed.resumptions
                tell(f"the feed continues at {feed.url} with sequence {message['sequence']}")
            await write(message)
            count += 1
            if count == limit or (newest is not None and message["sequence"] >= newest):
                return


def _tell_staleness(since: int | None) -> None:
    if since is None:
        tell("the feed is up to date again")
    else:
        tell(f"the feed may be out of date since {clock_time(since)} UTC: no node that answers can reach the majority")


def newest_sequence(snapshot: FeedMessage) -> int:
    """Returns the sequence of the feed's newest message, as `snapshot` shows it.

    In the channel `trades`, this is the sequence of the last trade.
    """
    if snapshot["channel"] == TRADES:
        return max((trade["sequence"] for trade in snapshot["trades"]), default=0)
    return snapshot["sequence"]


async def _print(client: RaftbookClient, output: OutputFormat | None, message: FeedMessage) -> None:
    if output is not OutputFormat.TABLE:
        print_json(message)  # JSON is the default on a terminal too, since a feed is meant for programs.
        return
    shown = dict(message)
    # The message does not say whether the settlement was a refund, so look the instrument up.
    if "settlement_price" in message:
        for listed in await client.instruments(symbol=message["symbol"], at_least=message["log_index"]):
            if listed.get("settlement_price") == message["settlement_price"]:
                shown["settled_as"] = listed.get("settled_as")
    print(feed_line(shown), flush=True)
