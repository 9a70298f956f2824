"""The demo's partition: the leader is cut off, still takes an order, and rejoins the cluster."""

import asyncio
import math
import time
from collections.abc import Callable
from typing import Final, NamedTuple

from raftbook.extras.local_cluster.interfaces import HttpInterface
from raftbook.extras.local_cluster.peer_network import PeerNetwork
from raftbook.extras.local_cluster.traders import Trader
from raftbook.vocabulary.commands import NewOrder
from raftbook.vocabulary.types import Number, OrderType, Side, TimeInForce

ACCOUNTS: Final = ("alice", "bob", "carol")
DEADLINE_S: Final = 60.0
PENDING_S: Final = 1.0
"""How long the order stays pending before the partition heals, so that a viewer sees it."""
LIFETIME_NS: Final = 86_400 * 10**9
"""Orders expire only after a day, so that they stay valid even if the demo's process is suspended."""


class Partition(NamedTuple):
    """What the demo observed during one partition. `check_logs` later proves that the pending order ran only once."""

    cut_off: str
    successor: str
    seconds: float
    answer: str
    """The status that the cut-off leader returned for the order. It should be "pending"."""
    trades: int
    """The number of trades that the other nodes made after electing a new leader and before the partition healed."""
    healed_at_index: int
    """The new leader's applied index just before the partition healed."""
    accepted_at_index: int | None

    @property
    def problems(self) -> list[str]:
        ran_later = (self.accepted_at_index or 0) > self.healed_at_index
        claims = {
            f"{self.cut_off} was cut off, but its answer was not pending": self.answer == "pending",
            "the other nodes did not trade during the partition": self.trades > 0,
            "the pending order was not accepted after the healing": ran_later,
        }
        return [problem for problem, holds in claims.items() if not holds]


async def cut_and_heal(
    network: PeerNetwork, interface: HttpInterface, symbol: str, say: Callable[[str], None]
) -> Partition:
    """Cuts the leader off, sends it an order, reconnects it, and awaits the result. `say` gets progress messages."""
    cluster, (alice, bob, carol) = interface.cluster, ACCOUNTS

    def order(account: str, side: Side) -> NewOrder:
        new = NewOrder(
            symbol, account, "partition", side, OrderType.LIMIT, TimeInForce.GTC, Number(100, 0), Number(5, 0)
        )
        return new._replace(not_after=time.time_ns() + LIFETIME_NS)

    async def last_trade_id() -> int:
        trades = await interface.at(successor).trades(symbol, limit=1, consistency="linearizable")
        return trades[0]["trade_id"] if trades else 0

    lone = await cluster.wait_for_leader(deadline_s=DEADLINE_S)
    network.cut(lone)
    cut_at = time.monotonic()
    say(f"leader {lone} is cut off")
    successor = await cluster.wait_for_leader(deadline_s=DEADLINE_S, other_than=lone)
    trades_before = await last_trade_id()

    (attempt,) = await interface.send(lone, interface.ledger.add([order(alice, Side.BUY)]))
    answer = attempt.report["status"] if attempt.report else attempt.outcome
    say(f"{lone} is cut off, Alice's order there is {answer}")
    # Force one trade: at a low --rate, the other traders may all be idle during the partition.
    crossing = iter([order(bob, Side.SELL), order(carol, Side.BUY)])
    await Trader(interface, successor, crossing, math.inf).run(asyncio.Event())
    await asyncio.sleep(PENDING_S)
    trades = await last_trade_id() - trades_before
    index = (await interface.at(successor).node())["applied_index"]

    network.heal()
    seconds = round(time.monotonic() - cut_at, 1)
    say(f"the partition is healed, {lone} catches up")
    await cluster.wait_for_ready(lone, deadline_s=DEADLINE_S)
    if answer == "pending":
        await interface.collect(lone, [attempt])
    accepted_at = attempt.answer.log_index if attempt.answer and attempt.answer.is_accepted else None
    say("trading")
    return Partition(lone, successor, seconds, answer, trades, index, accepted_at)
