"""Takes a crowd through a failover, in real time, in a network of its own.

Each participant has an address, a key, a live book and a session, and sends an order every 5 s. Then the busiest node
is made the leader and killed, and all send an order at once. A participant is back when its book has that order.
"""

import argparse
import asyncio
import ipaddress
import os
import resource
import sys
import time
from collections import Counter
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

import uvloop

from raftbook.client import RaftbookClient
from raftbook.errors import RaftbookError
from raftbook.security.signing import format_key
from raftbook.vocabulary.types import Role
from tests.support.api_keys import key_of, public_key_of
from tests.support.waiting import until
from tests.system.chaos.capabilities import command_in_namespaces, is_in_namespaces
from tests.system.crowd.own_address import dial_from
from tests.system.crowd.venue import HOSTS, NODE_URLS, OUTSIDE, PUBLIC_URL, CrowdVenue

EVERY_S, DEADLINE_S = 5.0, 60.0
PER_BOOK = 10
ARRIVALS_AT_ONCE = 4
FIRST_INSTANCE_PORT = 20_000


async def ready(client: RaftbookClient) -> None:
    await until(partial(client.get, "/readyz"), client.url, deadline_s=DEADLINE_S, ignoring=RaftbookError)


class Participant:
    def __init__(self, number: int, outcomes: Counter[str]) -> None:
        self.number, self.outcomes = number, outcomes
        self.name, self.symbol = f"trader{number}", f"BOOK{number // PER_BOOK}"
        self.address = str(ipaddress.ip_network(OUTSIDE)[1 + number])

    async def enrol(self, admin: RaftbookClient) -> None:
        if self.number % PER_BOOK == 0:
            await admin.add_instrument({"symbol": self.symbol, "price_decimals": 2, "quantity_decimals": 0})
        key = key_of(Role.TRADE, f"key{self.number:05}")
        self.key = format_key(key)
        fields = {"key_id": key.key_id, "name": self.name, "role": "trade", "accounts": [self.name]}
        report = await admin.submit({"op": "create_key", "public_key": public_key_of(key), **fields})
        assert report["status"] == "accepted", report

    async def arrive(self, venue: CrowdVenue, stack: AsyncExitStack, url: str, *, has_instance: bool) -> None:
        if has_instance:
            listen, key_file = f"127.0.0.1:{FIRST_INSTANCE_PORT + self.number}", venue.folder / f"{self.name}.key"
            key_file.write_text(self.key)
            command = (sys.executable, "-m", dial_from.__module__, self.address, "instance", "start")
            access = (f"--url={url}", f"--ca-file={venue.ca_file}", f"--api-key=@{key_file}")
            venue.start(self.name, *command, *access, f"--listen={listen}", f"--data-dir={venue.folder / self.name}")
            client = await stack.enter_async_context(RaftbookClient(f"http://{listen}", api_key=self.key))
            await ready(client)
        else:
            dial_from(self.address)
            client = await stack.enter_async_context(RaftbookClient(url, api_key=self.key, ca_file=venue.ca_file))
        self.book = await stack.enter_async_context(client.local_book(self.symbol))
        self.session = await stack.enter_async_context(client.session())

    async def trade(self, delay_s: float = 0.0) -> float:
        """Sends orders until one is accepted. Returns the time at which the live book has it, and is fresh."""
        await asyncio.sleep(delay_s)
        order = {"op": "new", "symbol": self.symbol, "account": self.name, "side": "buy", "price": 9, "quantity": 1}
        async with asyncio.timeout(DEADLINE_S):
            while True:
                try:
                    report = await self.session.submit(order)
                    outcome = report.get("reason") or report["status"]
                except RaftbookError as error:
                    outcome = error.code
                self.outcomes[outcome] += 1
                if outcome == "accepted":
                    break
                await asyncio.sleep(0.1)
            await self.book.wait_until(lambda book: book.log_index >= report["log_index"] and not book.stale_since)
        return time.monotonic()


async def fail_over(venue: CrowdVenue, admin: RaftbookClient, crowd: list[Participant]) -> None:
    victim = max(HOSTS, key=venue.connections_of)
    await admin.transfer_leader(victim)
    steady = asyncio.gather(*(one.trade(slot * EVERY_S / len(crowd)) for slot, one in enumerate(crowd * 3)))
    await asyncio.sleep(EVERY_S)
    connections = {node: venue.connections_of(node) for node in HOSTS}
    venue.processes[victim].kill()
    killed_at = time.monotonic()
    print(f"Killed the leader {victim}. Connections before: {connections}.")
    away_s = [at - killed_at for at in await asyncio.gather(*(one.trade() for one in crowd))]
    print(f"Half were back after {median(away_s):.1f} s, and all {len(away_s)} after {max(away_s):.1f} s.")
    await steady


async def run(venue: CrowdVenue, options: argparse.Namespace) -> bool:
    """Returns whether each order was accepted, and ran once."""
    outcomes: Counter[str] = Counter()
    crowd = [Participant(number, outcomes) for number in range(options.count)]
    admin_key = (venue.folder / "admin.key").read_text()
    async with RaftbookClient(NODE_URLS, api_key=admin_key, ca_file=venue.ca_file) as admin, AsyncExitStack() as stack:
        for url in NODE_URLS:
            await ready(admin.at(url))
        await admin.transfer_leader("n1")  # Clients prefer their first URL and the leader. So all meet at one node.
        for one in crowd:
            await one.enrol(admin)
        if options.proxy:
            venue.hide_behind_proxy()
            await ready(admin.at(PUBLIC_URL))
        url = PUBLIC_URL if options.proxy else ",".join(NODE_URLS)
        for first in range(0, len(crowd), ARRIVALS_AT_ONCE):
            group = crowd[first : first + ARRIVALS_AT_ONCE]
            await asyncio.gather(*(one.arrive(venue, stack, url, has_instance=options.instances) for one in group))
        await fail_over(venue, admin, crowd)
        last_of_each_book = {one.symbol: one for one in crowd}.values()
        await asyncio.gather(*(one.trade() for one in last_of_each_book))
        resting = sum(int(one.book.top.bid.quantity) for one in last_of_each_book)
        print(f"Orders: {dict(outcomes)}. The books hold {resting}.")
        return outcomes == {"accepted": resting}


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.system.crowd", description=__doc__)
    parser.add_argument("--count", type=int, default=100, help="the number of participants")
    parser.add_argument("--instances", action="store_true", help="each trades through an instance, in its own process")
    parser.add_argument("--proxy", action="store_true", help="they reach only HAProxy; the nodes drop their packets")
    options = parser.parse_args()
    if options.count < 1:
        parser.error("--count must be at least 1")
    if not is_in_namespaces():
        command = command_in_namespaces([sys.executable, "-m", __package__, *sys.argv[1:]])
        if command is None:
            parser.error("this needs `unshare`, and the right to make a network namespace")
        os.execvp(command[0], command)
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with TemporaryDirectory(ignore_cleanup_errors=True) as folder, CrowdVenue(Path(folder)) as venue:
        venue.start_nodes()
        try:
            return 0 if uvloop.run(run(venue, options)) else 1
        except Exception:
            for name in venue.processes:
                print(name, (venue.folder / f"{name}.log").read_text()[-500:], file=sys.stderr)
            raise


sys.exit(main())
