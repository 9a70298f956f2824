"""Commands about the nodes of the cluster and the feature level, with so few ids and addresses that many meet."""

from typing import TYPE_CHECKING, Final

from raftbook.engine import AddNode, Command, PromoteNode, RaiseLevel, RemoveNode
from raftbook.vocabulary.types import MOST_NODES, MOST_VOTERS, NEWEST_LEVEL, SIGNING_LEVEL

if TYPE_CHECKING:
    from collections.abc import Sequence
    from random import Random

NODE_IDS: Final = tuple(f"n{number}" for number in range(1, 13))


class NodeFlow:
    """Everything that is drawn comes from `numbers`. Of `share` of the entries one command is about a node.

    It raises the feature level to `highest_level` at most.
    """

    def __init__(
        self,
        numbers: Random,
        share: float,
        node_ids: Sequence[str] = NODE_IDS,
        highest_level: int = NEWEST_LEVEL,
    ) -> None:
        self.numbers = numbers
        self.share = share
        self.node_ids = node_ids
        self.highest_level = highest_level

    def commands(self, time: int) -> tuple[Command, ...]:
        """At most one, for the next entry."""
        return (self._command(time),) if self.numbers.random() < self.share else ()

    def _command(self, time: int) -> Command:
        not_after = time + self.numbers.randrange(-2, 40) if self.numbers.random() < 0.2 else None
        node_id = self.numbers.choice(self.node_ids)
        kind = self.numbers.random()
        if kind < 0.1:
            return RaiseLevel(self.numbers.randint(1, self.highest_level), not_after)
        if kind < 0.3:
            return RemoveNode(node_id, not_after)
        if kind < 0.5:
            return PromoteNode(node_id, not_after)
        host = node_id if self.numbers.random() < 0.8 else self.numbers.choice(self.node_ids)
        invitation = f"{int(kind * 1_000):016x}" if kind >= 0.98 else None
        has_key = self.highest_level >= SIGNING_LEVEL and 0.5 <= kind < 0.7
        key = f"{int(kind * 1_000) % 8}".ljust(43, "A") if has_key else None
        is_voter = self.numbers.random() < 0.7
        return AddNode(node_id, f"{host}:7101", f"{node_id}:8101", is_voter, invitation, not_after, key)


def a_crowd() -> tuple[Command, ...]:
    """As many nodes, and as many voters, as a cluster may have."""
    nodes = [
        AddNode(f"o{number}", f"o{number}:7101", f"o{number}:8101", number < MOST_VOTERS)
        for number in range(MOST_NODES)
    ]
    return (RaiseLevel(2), *nodes)
