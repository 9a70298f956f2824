"""The engine matches its oracle where two features meet. Each flow counts its pairs, and must reach them all.

`python -m tests.engine.against_naive_book --phases --seed S --commands 1` repeats one life, as does `--shortfalls`.
Every fourth seed needs `--tight`.
"""

from collections import Counter

import pytest

from tests.engine.against_naive_book import live_through_phases, live_with_shortfalls
from tests.engine.phase_flow import OF_PHASES
from tests.engine.shortfall_flow import OF_SHORTFALLS


def missed_pairs(life, lives: int, pairs: tuple[str, ...]) -> list[str]:
    """Plays the lives against the oracle, and returns the pairs that none of them has reached."""
    reached = sum((life(seed, tight=seed % 4 == 3).reached for seed in range(1, 1 + lives)), Counter())
    return [pair for pair in pairs if not reached[pair]]


@pytest.mark.wide
def test_engine_matches_oracle_for_each_order_type_and_list_in_each_phase():
    assert missed_pairs(live_through_phases, 60, OF_PHASES) == []


@pytest.mark.wide
def test_engine_matches_oracle_for_each_correction_and_refund_that_an_account_can_barely_pay():
    assert missed_pairs(live_with_shortfalls, 40, OF_SHORTFALLS) == []


@pytest.mark.parametrize("life", [live_through_phases, live_with_shortfalls])
def test_the_same_seed_gives_the_same_life(life):
    assert life(2) == life(2)
