# Compiled with mypyc.
"""The price levels of one side in a B+ tree. Each branch has the total quantity of the levels under it.

So the tree finds the level at which the cumulative quantity reaches a given value, without walking the levels before
it. Branches are split when they are full, and dropped when they are empty. They are never merged.
"""

from typing import TYPE_CHECKING, Final, final

if TYPE_CHECKING:
    from mypy_extensions import i64

WIDTH: Final = 64
"""The most children that a branch may have."""


class Node:
    """A level or a branch. `total` is its shown and hidden quantity, and may be beyond 64 bits."""

    __slots__ = ("parent", "rank", "total")

    def __init__(self, rank: i64) -> None:
        self.rank = rank
        self.total: int = 0
        self.parent: Branch | None = None

    def add_to_total(self, quantity: int) -> None:
        """Add `quantity` to the total of this node and of all branches above it. O(log levels)."""
        self.total += quantity
        branch = self.parent
        while branch is not None:
            branch.total += quantity
            branch = branch.parent


@final
class Branch(Node):
    """An inner node. Its `rank` is a lower bound for the levels under it, unless it is its parent's first child."""

    __slots__ = ("children",)

    def __init__(self, children: list[Node]) -> None:
        self.rank = children[0].rank if children else 0
        self.total = 0
        self.parent = None
        self.children = children
        for child in children:
            child.parent = self
            self.total += child.total

    def place_after(self, rank: i64) -> i64:
        """The index after the last child whose rank is at most `rank`, but at least 1."""
        children = self.children
        low: i64 = 1
        high: i64 = len(children)
        while low < high:
            middle = (low + high) >> 1
            if children[middle].rank <= rank:
                low = middle + 1
            else:
                high = middle
        return low


@final
class LevelTree:
    """A B+ tree of levels with distinct ranks. Each method is O(log levels).

    A level's `total` must be 0 when it is added or removed.
    """

    __slots__ = ("root",)

    def __init__(self) -> None:
        self.root = Branch([])

    def add(self, level: Node) -> Node | None:
        """Insert a level. Returns the level just before or just after it, or None if it is the only one."""
        rank = level.rank
        branch = self.root
        if not branch.children:
            self._insert(branch, 0, level)
            return None
        while True:
            place = branch.place_after(rank)
            child = branch.children[place - 1]
            if not isinstance(child, Branch):
                self._insert(branch, place if child.rank < rank else 0, level)
                return child
            branch = child

    def _insert(self, branch: Branch, place: i64, child: Node) -> None:
        children = branch.children
        children.insert(place, child)
        child.parent = branch
        if len(children) > WIDTH:
            later = Branch(children[WIDTH // 2 :])
            del children[WIDTH // 2 :]
            branch.total -= later.total
            parent = branch.parent
            if parent is None:
                self.root = Branch([branch, later])
            else:
                self._insert(parent, parent.place_after(later.rank), later)

    def remove(self, node: Node) -> None:
        branch = node.parent
        assert branch is not None, "it is in the tree"
        node.parent = None
        children = branch.children
        del children[0 if children[0] is node else branch.place_after(node.rank) - 1]
        if branch is self.root:
            while len(branch.children) == 1 and isinstance(only := branch.children[0], Branch):
                only.parent = None
                self.root = branch = only
        elif not children:
            self.remove(branch)

    def reached_by(self, quantity: int) -> tuple[Node | None, int]:
        """Return the level at which the cumulative quantity reaches `quantity`, and the total of the better levels.

        The level is None if all levels together have less.
        """
        node: Node = self.root
        if quantity > node.total:
            return None, node.total
        before: int = 0
        while isinstance(node, Branch):
            for child in node.children:
                if before + child.total >= quantity:
                    node = child
                    break
                before += child.total
        return node, before
