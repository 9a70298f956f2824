"""The first lives of dense commands, a test for each: soon done, so `make mutants` can afford them for every mutant."""

from __future__ import annotations

import pytest

from tests.engine.against_naive_book import COMMANDS_PER_LIFE, live
from tests.tiers import seeds


@pytest.mark.wide
@pytest.mark.parametrize("seed", seeds(12, quick=4, first=1))
def test_engine_matches_oracle_on_random_commands(seed):
    assert live(seed).commands >= COMMANDS_PER_LIFE
