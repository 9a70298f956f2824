"""QuickFIX trades at three nodes, while its node and the leader are killed again and again.

Two traders and a drop copy run. At the end, their reports are compared with the log. The exit code is 0 if no report
was lost or doubled, each request had one answer, and nobody sent a Reject.
"""

import argparse
import asyncio
import itertools
import random
import shutil
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Final, NamedTuple

from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.extras.local_cluster.local_cluster import funded_market, run_until_ended
from raftbook.extras.local_cluster.log_check import reports_of
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.types import SessionType
from tests.support.fix_text import has
from tests.system.fix_engines.engines import Program, node_of_quickfix, order, quickfix, serve_fix
from tests.system.stopped_nodes import ReplayedLog, stop_and_replay
from tests.system.system_cluster import DEADLINE_S, SystemCluster

TRADERS: Final = ("maker", "taker")
"""The node of the first one is killed. It has the drop copy too."""
BURST: Final = 50
"""So many requests of each trader are on their way when a node is killed."""
_ENVELOPE: Final = {"got", "", "8", "9", "10", "34", "43", "49", "52", "56", "122"}

Report = frozenset[str]
"""Its fields, which QuickFIX gives in another order."""


class Ended(NamedTuple):
    log: ReplayedLog
    traders: dict[str, _Trader]
    copy: Program
    kills: int


class Result(NamedTuple):
    """`resent` reports came in a resend. `faults` counts each kind of fault."""

    requests: int
    trades: int
    reports: int
    resent: int
    faults: dict[str, int]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.system.fix_engines.failover", description=__doc__)
    parser.add_argument("--rounds", type=int, default=10, help="each kills QuickFIX's node and the leader")
    parser.add_argument("--round-s", type=float, default=60.0, help="the length of a round in seconds")
    parser.add_argument("--rate", type=float, default=5.0, help="requests a second of each trader")
    options = parser.parse_args(arguments)
    if min(options.rounds, options.round_s, options.rate) <= 0:
        parser.error("--rounds, --round-s and --rate must be above zero")
    folder = Path(tempfile.mkdtemp(prefix="raftbook-fix-"))
    print(f"The nodes run in {folder}. It is kept if the run fails.", flush=True)
    with cluster_for(folder, TRADERS) as cluster:
        ended = run_until_ended(run(cluster, options.rounds, options.round_s, options.rate))
    result = compare(ended)
    print(
        f"{ended.kills} kills, {result.requests:,} requests, {result.trades:,} trades, {result.reports:,} reports, "
        f"{result.resent:,} of them in resends"
    )
    print(", ".join(f"{name} {number}" for name, number in result.faults.items()))
    if any(result.faults.values()):
        return 1
    shutil.rmtree(folder)
    return 0


def cluster_for(folder: Path, accounts: Sequence[str]) -> SystemCluster:
    limits = LimitsConfig(log_retain_entries=1 << 40)  # The check needs the whole log.
    cluster = SystemCluster(folder, limits=limits, **funded_market(accounts))
    cluster.enable_fix()
    return cluster


class _Trader:
    def __init__(self, account: str, engine: Program) -> None:
        self.engine = engine
        self.sent = 0
        self._flow = _requests(account)

    def send(self, count: int) -> None:
        for request in itertools.islice(self._flow, count):
            self.engine.send(request)
        self.sent += count

    async def keep_sending(self, rate: float) -> None:
        """Also without a connection. Then QuickFIX stores the requests, and resends them."""
        while True:
            self.send(1)
            await asyncio.sleep(1 / rate)


def _requests(account: str) -> Iterator[str]:
    """The ClOrdID of each is its number. Some replaces and cancels come too late."""
    draw = random.Random(account)
    for number in itertools.count():
        side, quantity, earlier = 1 + number % 2, draw.randint(1, 9), number - 2 * draw.randint(1, 3)
        change = f"11={number}|41={earlier}|55=ACME|54={side}"
        new = order(str(number), side, quantity, draw.randint(98, 102))
        kinds = (new, f"35=G|{change}|40=2|38={quantity}", f"35=F|{change}", f"35=q|11={number}|530=7")
        yield draw.choices(kinds, (30, 10, 9, 1))[0]


async def run(cluster: SystemCluster, rounds: int, round_s: float, rate: float) -> Ended:
    """Stops the nodes at its end."""
    await serve_fix(cluster)
    async with AsyncExitStack() as stack:
        # With short intervals, heartbeats take numbers between the reports.
        copy = await stack.enter_async_context(quickfix(cluster, TRADERS[0], "RAFTBOOK-DC", HeartBtInt="2"))
        traders = {name: _Trader(name, await stack.enter_async_context(quickfix(cluster, name))) for name in TRADERS}
        async with asyncio.TaskGroup() as tasks:
            sending = [tasks.create_task(trader.keep_sending(rate)) for trader in traders.values()]
            kills = await _kill_nodes(cluster, [*traders.values()], rounds, round_s)
            for task in sending:
                task.cancel()
        engines = [copy, *(trader.engine for trader in traders.values())]
        await asyncio.gather(*(trader.engine.catch_up() for trader in traders.values()))
        await cluster.wait_for_rest()
        await asyncio.gather(*(engine.catch_up() for engine in engines))
        await asyncio.gather(*(engine.log_out() for engine in engines))
    _, (log, *_) = await stop_and_replay(cluster)
    return Ended(log, traders, copy, kills)


async def _kill_nodes(cluster: SystemCluster, traders: Sequence[_Trader], rounds: int, round_s: float) -> int:
    """One round kills the two nodes in turn. The next one kills them at once, which may leave no majority."""
    began_at, engine, kills = time.monotonic(), traders[0].engine, 0

    async def kill(*, its_node: bool, the_leader: bool) -> None:
        nonlocal kills
        await engine.catch_up()
        leader = await cluster.wait_for_leader(deadline_s=DEADLINE_S)
        name, since = traders[0].sent, len(engine.lines)
        for trader in traders:
            trader.send(BURST)
        await engine.expect(f"got|11={name}", since)
        own, since = node_of_quickfix(cluster, engine), len(engine.lines)
        victims = sorted({*[own] * its_node, *[leader] * the_leader})
        cluster.kill(*victims)
        kills += len(victims)
        told = f"QuickFIX is at {own}, {leader} leads; killed {' and '.join(victims)}"
        print(f"{time.monotonic() - began_at:5.0f} s: {told}", flush=True)
        if victims == [own]:
            await engine.expect("logon", since)  # At another node, since this one is still down.
        await serve_fix(cluster)

    for number in range(rounds):
        await asyncio.sleep(began_at + (number + 0.5) * round_s - time.monotonic())
        if number % 2 == 0:
            await kill(its_node=True, the_leader=False)
        await kill(its_node=number % 2 == 1, the_leader=True)
    await asyncio.sleep(began_at + rounds * round_s - time.monotonic())
    return kills


def compare(ended: Ended) -> Result:
    log, traders, copy, _ = ended
    faults: Counter[str] = Counter()
    sessions = {(name, SessionType.TRADING): trader.engine for name, trader in traders.items()}
    reports = resent = 0
    for session, engine in (sessions | {(TRADERS[0], SessionType.DROP_COPY): copy}).items():
        messages = reports_of(log.state.exchange, *session)
        logged = [_report(f"35={one.kind}|" + one.body.replace("\x01", "|")) for one in messages]
        lines = _report_lines(engine)
        got = [*map(_report, lines)]
        faults["reports lost"] += len({*logged} - {*got})
        faults["doubled"] += len(got) - len({*got})
        faults["not in the log"] += len({*got} - {*logged})
        both = {*got} & {*logged}
        orders = ([one for one in dict.fromkeys(series) if one in both] for series in (got, logged))
        faults["out of order"] += sum(one != other for one, other in zip(*orders, strict=True))
        faults["Rejects"] += len(engine.rejects)
        reports += len(got)
        resent += sum(has(line, "43=Y") for line in lines)
    fills: Counter[str] = Counter()
    for trader in traders.values():
        told = [dict(field.split("=", 1) for field in _report(line)) for line in _report_lines(trader.engine)]
        answers = Counter(one["11"] for one in told if "41" in one or one.get("150", "0") in "08")
        faults["requests without exactly one answer"] += sum(answers[str(name)] != 1 for name in range(trader.sent))
        fills.update(one["527"] for one in told if "527" in one)
    # This does not rely on the reports that the exchange keeps.
    own = [one for one in log.executed if getattr(one.command, "account", None) in TRADERS]
    events = [event for one in own for event in one.execution.events]
    trades = [event.trade_id for event in events if isinstance(event, Trade)]
    faults["trades without exactly two fills"] = sum(fills[str(trade_id)] != 2 for trade_id in trades)
    return Result(sum(trader.sent for trader in traders.values()), len(trades), reports, resent, dict(faults))


def _report_lines(engine: Program) -> list[str]:
    return [line for line in engine.lines if has(line, "got") and not has(line, "150=I")]


def _report(text: str) -> Report:
    return frozenset(field for field in text.split("|") if field.partition("=")[0] not in _ENVELOPE)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
