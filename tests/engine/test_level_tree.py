"""The tree of a side keeps its levels sorted and summed, while it grows by several floors and is emptied."""

from itertools import accumulate
from random import Random

import pytest

from raftbook.engine.book.level_tree import WIDTH, Branch, LevelTree, Node
from tests.tiers import seeds


def height(tree):
    node, floors = tree.root, 0
    while isinstance(node, Branch) and node.children:
        node, floors = node.children[0], floors + 1
    return floors


@pytest.mark.parametrize("seed", seeds(3, quick=1))
def test_the_tree_finds_the_price_level_at_a_cumulative_quantity(seed):
    numbers, tree, levels = Random(seed), LevelTree(), {}
    for size, floors in ((WIDTH**2, 3), (WIDTH, None), (2 * WIDTH, None), (1, 1), (0, 0)):
        while len(levels) < size:
            rank = numbers.randrange(-10 * size, 10 * size)
            if rank not in levels:
                levels[rank] = Node(rank)
                tree.add(levels[rank])
                levels[rank].add_to_total(numbers.choice((1, 5, 2**63)))
        for rank in numbers.sample(sorted(levels), len(levels) - size):
            level = levels.pop(rank)
            level.add_to_total(-level.total)
            tree.remove(level)
        assert floors in (None, height(tree))
        ordered = [level for _, level in sorted(levels.items())]
        befores = [0, *accumulate(level.total for level in ordered)]
        for level, before in zip(ordered, befores, strict=False):
            assert tree.reached_by(before + 1) == tree.reached_by(before + level.total) == (level, before)
        assert tree.reached_by(befores[-1] + 1) == (None, befores[-1])
