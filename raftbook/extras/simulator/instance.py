"""Simulates a participant's instance, which rebuilds the books from the public event stream (the tape) to audit them.

The simulated venue is honest, so any alarm is a bug. The books, feeds and messages are production code. The voters'
statements reach the instance without signatures and without delay.
"""

from typing import Final

from raftbook.errors import TapeError
from raftbook.extras.simulator.mix import random_of
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.node import SimulatedNode
from raftbook.extras.simulator.world.replay import InvariantError, require
from raftbook.instance.books import Books, Snapshot, Update, Witness, read_message
from raftbook.notary.checkpoints import digest_text
from raftbook.queries.markets import public_books
from raftbook.records.feed import TapeChannel
from raftbook.records.feed.accounts import account_event_to_json
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.types import TAPE_LEVEL

MEAN_PAUSE_S: Final = 0.2
WITNESS_SHARE: Final = 0.1
"""The share of steps in which the instance also fetches a node's hash of the books, to compare with its own."""


class SimulatedInstance:
    """A participant's replica of the books. It reads public events from random nodes, and compares the results."""

    def __init__(self, cluster: SimulatedCluster) -> None:
        self._cluster = cluster
        self._random = random_of(cluster.seed, "instance")
        self._books: Books | None = None
        self._tick()

    def _tick(self) -> None:
        self._cluster.scheduler.after(self._random.expovariate(1 / MEAN_PAUSE_S), self._tick)
        nodes = [node for node in self._cluster.running if node.state.exchange.feature_level >= TAPE_LEVEL]
        if nodes:
            node, witness = self._random.choice(nodes), self._random.choice(nodes)
            self._follow(node, witness, hears=self._random.random() < WITNESS_SHARE)

    def _follow(self, node: SimulatedNode, witness: SimulatedNode, *, hears: bool) -> None:
        try:
            books = self._books = self._books or self._take_books(node)
            if hears and witness.state.index >= books.index:
                signed = public_books(witness.state, only_live=books.mirror.began_live or books.mirror.lacks_books)
                digest = digest_text(witness.state.blocks.place + signed)
                books.witnesses.setdefault(witness.node_id, Witness(witness.state.index, digest))
            if node.state.index >= books.index:
                self._take_tape(books, node)
        except TapeError as error:
            raise InvariantError(f"an instance raises a false alarm: {error}") from error
        require(books.breach is None, f"an instance finds a breach: {books.breach and books.breach.error}")
        require(not books.differ, f"an instance has other books than {books.differ}")
        if not books.witnesses and books.mirror.forget_ended():
            self._cluster.checks.recoveries["an instance forgets an ended book"] += 1
        size = min(books.blocks.tree.size, witness.state.blocks.tree.size)
        trees = books.blocks.tree_at(size), witness.state.blocks.tree_at(size)
        require(None in trees or trees[0] == trees[1], f"an instance has another root than {witness.node_id}")

    def _take_books(self, node: SimulatedNode) -> Books:
        self._cluster.checks.recoveries["an instance takes books"] += 1
        channel = TapeChannel(lambda: node.state.blocks, wants_live=True)
        return Books(read_message(channel.snapshot(node.feed).message, Snapshot))

    def _take_tape(self, books: Books, node: SimulatedNode) -> None:
        messages, entries = TapeChannel().messages_after(node.feed, books.index), node.feed.entries_after(books.index)
        if messages is None:  # The node no longer has these events, after a restart or a snapshot.
            self._books = None
            return
        for message in messages:
            books.take(read_message(message, Update))
        self._cluster.checks.recoveries["an instance follows the tape"] += bool(messages)
        trades = [event for entry in entries or () for event in entry.events if isinstance(event, Trade)]
        for trade in trades if books.breach is None else ():
            fill = account_event_to_json(trade, trade.maker_account, node.state.exchange.instruments)
            require(not books.lacks(fill), f"an instance misses the trade {trade.trade_id} on the tape")

    def finish(self) -> None:
        """Checks that every node confirms the instance's books. The cluster must be idle."""
        nodes = [node for node in self._cluster.members if node.state.exchange.feature_level >= TAPE_LEVEL]
        for node in nodes:
            self._follow(node, node, hears=False)
            self._follow(node, node, hears=False)  # Again: the first call drops the books if events were missing.
            books = self._books
            assert books is not None
            books.hear_witnesses(node.state.index)
            books.agree.clear()
            self._follow(node, node, hears=True)
            books.hear_witnesses(node.state.index)
            require(books.agree == [node.node_id], f"an instance ends with other books than {node.node_id}")
