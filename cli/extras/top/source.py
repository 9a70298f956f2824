"""Reads the data of `raftbook top` from the nodes: the cluster, its markets, and rates."""

import asyncio
import time
from collections import defaultdict
from collections.abc import Iterable
from typing import Any, Final

from cli.display.rate import Rate
lazy from cli.display.tables import Json
lazy from raftbook.client import RaftbookClient

ENDED_SHOWN: Final = 20
"""The screen shows at most this many ended markets: the most recently added ones."""
TOTALS: Final = {"orders": "orders_accepted", "trades": "trades_executed", "submissions": "submissions_executed"}
"""Maps a rate's name to the counter in the tickers response from which the rate is computed."""


class Source:
    """Reads from any node that answers. All nodes have the same counters, so switching nodes keeps the rates right."""

    def __init__(self, client: RaftbookClient) -> None:
        self.client = client
        self.rates: defaultdict[str, Rate] = defaultdict(Rate)
        """The rates by name: one for each key of TOTALS, plus a trade rate and an event rate for each symbol."""

    async def read(self) -> dict[str, Any]:
        """Returns the data for one refresh of the screen. Raises UnreachableError or ProblemError if no node has it."""
        tickers = await self.client.tickers(ended=ENDED_SHOWN)
        stale_since = self.client.stale_since
        # Read the tickers first: if the node has no majority, that request makes the client switch to another node.
        cluster = await self.client.cluster()
        overview = self.overview(self.client.url, cluster, tickers, time.monotonic())
        return overview if stale_since is None else {**overview, "stale_since": stale_since}

    async def read_with_rates(self, interval_s: float) -> dict[str, Any]:
        """Reads the data twice, `interval_s` apart, and returns the second result, which includes rates."""
        await self.read()
        await asyncio.sleep(interval_s)
        return await self.read()

    def overview(self, url: str, cluster: Json, tickers: Json, at_s: float) -> dict[str, Any]:
        """Combines two responses of the node at `url`, and adds rates. `at_s` is their time on a monotonic clock."""

        def per_s(name: str, counter: int) -> float:
            self.rates[name].read(counter, at_s)
            return round(self.rates[name].per_s, 1)

        address = url.partition("://")[2]
        return {
            "url": url,
            "node": next((node["id"] for node in cluster["nodes"] if node["api_address"] == address), address),
            "cluster": cluster,
            "disagreeing": disagreeing(cluster["nodes"]),
            "log_index": tickers["log_index"],
            "timestamp": tickers["timestamp"],
            "totals": {name: tickers[total] for name, total in TOTALS.items()},
            "per_s": {name: per_s(name, tickers[total]) for name, total in TOTALS.items()},
            "markets": [
                {
                    **ticker,
                    "trades_per_s": per_s(f"trades of {ticker['symbol']}", ticker.get("day", {}).get("trade_count", 0)),
                    "events_per_s": per_s(f"events of {ticker['symbol']}", ticker["sequence"]),
                }
                for ticker in tickers["tickers"]
            ],
        }


def disagreeing(nodes: Iterable[Json]) -> list[str]:
    """The nodes whose digest differs from that of another node at the same log index. This should never happen."""
    digests = defaultdict(set)
    told = [node for node in nodes if node.get("digest_index") is not None and node["digest"] is not None]
    for node in told:
        digests[node["digest_index"]].add(node["digest"])
    return [node["id"] for node in told if len(digests[node["digest_index"]]) > 1]
