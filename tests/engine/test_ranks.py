"""The ranks of a side stay sorted, wherever they stand: in the plain list, or in the SortedList after it."""

from __future__ import annotations

from random import Random

import pytest

from raftbook.engine.state.ranks import NEAR, Ranks
from tests.tiers import seeds


@pytest.mark.parametrize("seed", seeds(3, quick=1))
def test_they_are_sorted_while_a_side_grows_and_is_emptied(seed):
    numbers, ranks, expected = Random(seed), Ranks(), set()
    for share_added in (0.9, 0.5, 0.1, 0.9, 0.0):
        for step in range(5 * NEAR):
            if numbers.random() < share_added:
                rank = numbers.randrange(-10 * NEAR, 10 * NEAR)
                if rank not in expected:
                    expected.add(rank)
                    ranks.add(rank)
            elif expected:
                rank = min(expected) if step % 2 else numbers.choice(tuple(expected))
                expected.remove(rank)
                ranks.remove(rank)
            if expected:
                assert ranks.lowest == min(expected)
        assert list(ranks) == sorted(expected)
        assert share_added < 0.9 or len(expected) > 2 * NEAR
