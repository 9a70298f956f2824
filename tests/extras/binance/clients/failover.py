"""A market maker and a taker, written with ccxt, at three nodes with money, whose leader is killed again and again.

`python -m tests.extras.binance.clients.failover --seconds 600 --kill-every 60` prints what came of it. It fails if an
order was lost or doubled, if a trade was not told, or if the balances do not add up.
"""

import argparse
import asyncio
import json
import sys
import tempfile
import time
from collections import Counter
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec

from raftbook.cluster.config.cluster import BinanceConfig, LimitsConfig
from raftbook.cluster.config.cluster_file import load_config
from raftbook.formats.json.numbers import number_text
from raftbook.vocabulary.events import OrderEvent, Trade
from raftbook.vocabulary.types import EventKind
from tests.extras.binance.clients.environments import CLIENTS
from tests.extras.binance.clients.isolation import enter_own_network, environment_of_client
from tests.system.raftbook_command import raftbook
from tests.system.stopped_nodes import stop_and_replay
from tests.system.system_cluster import DEADLINE_S, SystemCluster

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.system.stopped_nodes import ReplayedLog

    Told = dict[str, Any]

SYMBOL: Final = "BTCUSDT"
ROLES: Final = {"alice": "maker", "bob": "taker"}
"""Account -> what it does."""


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.extras.binance.clients.failover", description=__doc__)
    parser.add_argument("--seconds", type=float, default=600.0, help="how long both trade")
    parser.add_argument("--kill-every", type=float, default=60.0, metavar="SECONDS", help="time from kill to kill")
    options = parser.parse_args(arguments)
    enter_own_network(parser, "tests.extras.binance.clients.failover", arguments)
    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(run(Path(folder), options.seconds, options.kill_every))
    return 0


async def run(folder: Path, seconds: float, kill_every_s: float) -> None:
    market = load_config("spot-3", {})
    with SystemCluster(
        folder / "cluster",
        assets=market.assets,
        instruments=market.instruments,
        deposits=market.deposits,
        limits=LimitsConfig(log_retain_entries=1 << 40),  # The check needs the whole log.
    ) as cluster:
        cluster.config = msgspec.structs.replace(cluster.config, binance=BinanceConfig(enabled=True))
        await cluster.start_and_elect()
        async with asyncio.TaskGroup() as tasks:
            traders = {
                account: tasks.create_task(trade(cluster, folder, account, role, seconds))
                for account, role in ROLES.items()
            }
            kills = await kill_leaders(cluster, seconds, kill_every_s)
        told = {account: trader.result() for account, trader in traders.items()}
        _, logs = await stop_and_replay(cluster)
        for log in logs:
            for account in ROLES:
                check_account(log, account, told[account])
            audit = raftbook("log", "audit", "--data-dir", str(cluster.data_folder(log.node_id)), folder=folder)
            assert audit.returncode == 0, audit.stdout + audit.stderr
    print(f"The leader was killed {kills} times in {seconds:g} s. Nothing was lost or doubled.")
    for account, one in told.items():
        entered, refused, trades = (len(one[name]) for name in ("filled", "refused", "trades"))
        print(
            f"{ROLES[account]}: {entered} orders entered, {refused} refused, {one['copies']} recognized as sent again; "
            f"{trades} trades; {one['answers']} answers, the slowest after {one['longest_wait_s']:.1f} s"
        )


async def trade(cluster: SystemCluster, folder: Path, account: str, role: str, seconds: float) -> Told:
    """What the trader was told, when it has ended."""
    ccxt = next(client for client in CLIENTS if client.package == "ccxt")
    # They begin at different nodes, so that a killed leader often has one of them.
    first = [*ROLES].index(account)
    nodes = [node.api_address for node in (*cluster.config.nodes[first:], *cluster.config.nodes[:first])]
    variables = {"NODES": ",".join(nodes), "KEY": account, "SECRET": "any", "ROLE": role, "SECONDS": str(seconds)}
    trader = await asyncio.create_subprocess_exec(
        *(ccxt.python, "-P", ccxt.script.with_name("use_ccxt_with_failover.py")),
        cwd=folder,
        env=environment_of_client(folder, **variables),
        stdout=asyncio.subprocess.PIPE,
    )
    try:
        output, _ = await asyncio.wait_for(trader.communicate(), seconds + DEADLINE_S)
    finally:
        if trader.returncode is None:
            trader.kill()
    *lines, told = output.decode().splitlines() or [""]
    for line, count in Counter(lines).items():
        print(f"{role}, {count} times: {line}")
    assert trader.returncode == 0, f"the {role} has failed: {told}"
    return json.loads(told)


async def kill_leaders(cluster: SystemCluster, seconds: float, kill_every_s: float) -> int:
    """Kills the leader in the middle of each interval, and starts it again when another node leads."""
    began_at, kills = time.monotonic(), 0
    while (kills + 0.5) * kill_every_s < seconds:
        await asyncio.sleep(began_at + (kills + 0.5) * kill_every_s - time.monotonic())
        leader = await cluster.wait_for_leader(deadline_s=DEADLINE_S)
        cluster.kill(leader)
        kills += 1
        successor = await cluster.wait_for_leader(deadline_s=DEADLINE_S, other_than=leader)
        print(f"{time.monotonic() - began_at:5.0f} s: {leader} was killed, {successor} leads", flush=True)
        cluster.start(leader)
        await cluster.wait_for_role(leader, "follower", "leader")
    return kills


def check_account(log: ReplayedLog, account: str, told: Told) -> None:
    """The log has all that the account was told, once, and nothing else. Adds `copies` to `told`."""
    exchange = log.state.exchange
    accepted: Counter[str] = Counter()
    told["copies"] = 0
    trades = set()
    own_orders = {order.order_id: order for order in exchange.orders(open_only=False) if order.account == account}
    for event in (event for one in log.executed for event in one.execution.events):
        if isinstance(event, OrderEvent) and event.kind is EventKind.ORDER_ACCEPTED and event.order.account == account:
            accepted[event.order.client_order_id] += not event.duplicate
            told["copies"] += event.duplicate
        elif isinstance(event, Trade) and {event.maker_order_id, event.taker_order_id} & own_orders.keys():
            trades.add(event.trade_id)
    assert set(accepted.values()) == {1}, f"entered twice: {accepted.most_common(3)}"
    assert accepted.keys() == told["filled"].keys(), f"lost or not told: {accepted.keys() ^ told['filled'].keys()}"
    decimals = exchange.instruments[SYMBOL].quantity_decimals
    filled = {one.client_order_id: Decimal(one.filled_quantity).scaleb(-decimals) for one in own_orders.values()}
    assert filled == {name: Decimal(quantity) for name, quantity in told["filled"].items()}
    assert trades == {trade["id"] for trade in told["trades"]}

    balances = {record.asset: Decimal(number_text(record.balance)) for record in exchange.balances(account)}
    assert balances == {one["asset"]: Decimal(one["free"]) + Decimal(one["locked"]) for one in told["balances"]}
    for one in told["trades"]:  # Take back what they moved.
        sign = 1 if one["isBuyer"] else -1
        balances["BTC"] -= sign * Decimal(one["qty"])
        balances["USDT"] += sign * Decimal(one["quoteQty"]) + Decimal(one["commission"])
    assert balances == {"BTC": 1, "ETH": 20, "USDT": 100_000}, "as deposited"


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
