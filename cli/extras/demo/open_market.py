"""`raftbook demo --keep`: a three-node sandbox that trades the sandbox's instruments and the demo's ACME."""

import asyncio
import contextlib
import math
from typing import Final

from cli.common.access import DEFAULT_URL
from cli.display.output import OutputFormat, print_json, wants_table
from raftbook.errors import RaftbookError
from raftbook.extras.local_cluster.local_cluster import are_free, funded_market
from raftbook.extras.sandbox.director import running
from raftbook.extras.sandbox.market.markets import (
    Markets,
    assets_for,
    deposits_for,
    pairs_of,
    usual_instruments,
    values_of,
)
from raftbook.extras.sandbox.options import Options

USUAL_PORTS: Final = (8101, 8102, 8103)
"""Preferred if they are free, since the other commands connect to these ports by default."""
_ACCOUNTS: Final = ("default", "alice", "bob")
_DOWN_S: Final = 1.0


def _markets() -> Markets:
    own, usual = Markets(**funded_market(_ACCOUNTS)), usual_instruments()
    values = values_of(pairs_of(usual), {})
    assets = {asset.asset: asset for asset in assets_for(usual, values)}
    deposits = [deposit for account in _ACCOUNTS for deposit in deposits_for(account, assets, values)]
    return Markets((*own.assets, *assets.values()), (*own.instruments, *usual), (*own.deposits, *deposits))


async def run_open_market(kill_every_s: float | None, seed: int, rate: int, output: OutputFormat | None) -> None:
    """Runs the sandbox until the task is cancelled. With `kill_every_s`, it kills the leader at that interval."""
    options = Options(port=USUAL_PORTS[0] if are_free(USUAL_PORTS) else 0, seed=seed, nodes=len(USUAL_PORTS))
    async with running(options, _markets(), rate) as director:
        pages = {node_id: f"{url}/" for node_id, url in director.urls.items()}
        if wants_table(output):
            url = director.announcement()["url"]
            elsewhere = "" if url == DEFAULT_URL else f"export RAFTBOOK_URL={url}; "
            print("The market is open. Each node has a page:", *(f"  {page}" for page in pages.values()), sep="\n")
            print(f"In another terminal: {elsewhere}raftbook book ACME --watch")
            print("To cut the leader off for 20 seconds, while you watch a page:")
            print(f"""  curl {url}/sandbox/faults -d '{{"kind": "partition", "seconds": 20}}'""")
            print("Ctrl-C closes the market.", flush=True)
            if output is None:
                director.narrate()
        else:
            print_json({"pages": pages})
        while True:
            await asyncio.sleep(kill_every_s or math.inf)
            with contextlib.suppress(RaftbookError):  # The last killed node is not back yet, or there is no leader.
                await director.kill_leader(_DOWN_S)
