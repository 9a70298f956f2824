"""The first lives of dense commands, a test for each: soon done, so `make mutants` can afford them for every mutant."""

import pytest

from tests.engine.against_naive_book import COMMANDS_PER_LIFE, live, live_through_phases, live_with_shortfalls
from tests.tiers import seeds


@pytest.mark.wide
@pytest.mark.parametrize("seed", seeds(12, quick=4, first=1))
def test_engine_matches_oracle_on_random_commands(seed):
    assert live(seed).commands >= COMMANDS_PER_LIFE


@pytest.mark.parametrize("life", [live_through_phases, live_with_shortfalls])
@pytest.mark.parametrize("seed", range(1, 5))
def test_engine_matches_oracle_where_two_features_meet(life, seed):
    assert life(seed).commands >= COMMANDS_PER_LIFE
