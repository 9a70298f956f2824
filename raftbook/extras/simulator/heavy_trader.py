"""A trader who builds the heaviest load that the venue accepts, and the check that others are still served."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import count
from typing import Final

from raftbook.errors import BusyError, NotEnabledError, StorageFullError
from raftbook.extras.simulator.clients import hand_in
from raftbook.extras.simulator.mix import random_of
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.node import SimulatedNode
from raftbook.extras.simulator.world.replay import require
from raftbook.vocabulary.commands import AddInstrument, CancelAll, Command, NewOrder, RaiseLevel, SetAccountLimits
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.types import MAX_INTEGER, MOST_PEAKS, NEWEST_LEVEL, Number, OrderType, Side, TimeInForce

MOST_ENTRIES: Final = 40
"""The most log entries that another trader's order may wait in a healthy cluster, after reaching the leader."""
MEAN_PAUSE_S: Final = 15.0
"""The mean pause between two of the heavy trader's batches, during the phase with faults."""

_NAME: Final = "heavy"
_SYMBOL: Final = "PILE"
_PRICE: Final = 100


class HeavyTrader:
    """Loads the engine with costly orders in its own instrument. Each round is one batch of commands."""

    def __init__(self, cluster: SimulatedCluster) -> None:
        self._cluster = cluster
        self._random = draw = random_of(cluster.seed, _NAME)
        # An allowance of 1,600 lets a log entry hit its work limit. 4,500 exceeds the limit of feature level 5.
        self._most_orders, self._allowance = draw.choice(
            ((300, 200), (300, 200), (50, 1_600), (50, 1_600), (100, 4_500))
        )
        self._ids = count(1)
        self._is_stopped = False

    def start(self) -> None:
        self._cluster.scheduler.after(self._random.expovariate(1 / MEAN_PAUSE_S), self._try_round)

    def stop(self) -> None:
        self._is_stopped = True

    def _try_round(self) -> None:
        if not self._is_stopped:
            node = self._random.choice(list(self._cluster.nodes.values()))
            node.run(partial(self._enter_round, node))
            self.start()

    def _enter_round(self, node: SimulatedNode) -> None:
        with suppress(BusyError, StorageFullError, NotEnabledError):
            node.enter(self._round(), node.intake.batch_origin)

    def _order(self, account: str, side: Side, quantity: int, price: int = _PRICE) -> NewOrder:
        terms = OrderType.LIMIT, TimeInForce.GTC, Number(price, 0), Number(quantity, 0)
        return NewOrder(_SYMBOL, account, f"{account}-{next(self._ids)}", side, *terms)

    def _round(self) -> list[Command]:
        """Returns icebergs, stops and plain orders beyond the limits, and then one order that trades with them all."""
        order, most = partial(self._order, _NAME), self._most_orders
        low = [order(side, 1, _PRICE - 1) for side in Side]
        icebergs = [
            order(Side.SELL, MOST_PEAKS)._replace(display_quantity=Number(1, 0))
            for _ in range(self._allowance // (MOST_PEAKS - 1) + 1)
        ]
        stops = [
            order(Side.BUY, 1)._replace(order_type=OrderType.STOP_LIMIT, stop_price=Number(_PRICE, 0))
            for _ in range(most // 3)
        ]
        plain = [order(Side.SELL, 1) for _ in range(most + 3 - len(icebergs) - len(stops))]
        blow = order(Side.BUY, self._allowance)._replace(time_in_force=TimeInForce.IOC)
        instrument = AddInstrument(_SYMBOL, 0, 0, Number(1, 0), Number(1, 0))
        limits = SetAccountLimits(_NAME, most, self._allowance)
        return [instrument, limits, *low, *icebergs, *stops, *plain, blow, CancelAll(_NAME)]

    def contest(self) -> int:
        """Runs one heavy batch while others trade at each node. Returns their longest wait, in log entries.

        world/replay.py later checks that the load did not change the others' results. It compares them with the
        reference engine, which from feature level 6 on never cuts a command short.
        """
        cluster = self._cluster
        leader = cluster.settle()
        if leader.state.exchange.feature_level < NEWEST_LEVEL:
            hand_in(leader, [RaiseLevel(NEWEST_LEVEL)])
            cluster.wait(lambda: all(node.state.exchange.feature_level == NEWEST_LEVEL for node in cluster.members))
        cluster.wait(lambda: bool(cluster.table))  # Wait for the membership table, which decides who is a member.
        cluster.settle()
        host, commands = self._random.choice(cluster.members), self._round()
        last_sequence = host.enter(commands, host.intake.batch_origin) + len(commands) - 1
        waits: list[int] = []
        has_ended = False

        def is_over() -> bool:
            return has_ended or host.state.exchange.watermarks.get(host.intake.batch_origin, 0) >= last_sequence

        for node in cluster.members:
            self._trade_honestly(node, is_over, waits)
        cluster.wait(lambda: is_over() and not any(node.has_work_left for node in cluster.members))
        has_ended = True  # If the host restarts, its new origin must not keep the last honest trader going.
        require(max(waits) <= MOST_ENTRIES, f"an honest order has waited for {max(waits)} entries of a heavy trader")
        return max(waits)

    def _trade_honestly(self, node: SimulatedNode, is_over: Callable[[], bool], waits: list[int]) -> None:
        """Enters small orders one by one, at a price that triggers no stop, and appends each one's wait to `waits`."""
        cluster, last_index = self._cluster, MAX_INTEGER

        def count_from_now() -> None:
            nonlocal last_index
            last_index = max(member.journal.last_index for member in cluster.members)

        if node.leads:
            count_from_now()
        else:  # Count from the order's arrival at the leader, which may commit dozens of entries before then.
            cluster.scheduler.after(cluster.settings.delay_s[1], count_from_now)
        side = self._random.choice(tuple(Side))
        order = self._order(f"honest-{side.label}", side, 1, _PRICE - 1)

        def executed(execution: Execution) -> None:
            waits.append(max(0, execution.log_index - last_index))
            if not is_over():
                node.later(self._random.uniform(0.0, 0.01), partial(self._trade_honestly, node, is_over, waits))

        node.waiting[node.member.origin, node.enter([order])] = executed
