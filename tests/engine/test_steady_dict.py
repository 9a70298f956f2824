"""A SteadyDict is a dict whose parts stay small and few."""

from random import Random

import pytest

from raftbook.engine.book.steady_dict import PART, SteadyDict


@pytest.mark.wide
def test_a_sharded_steady_dict_behaves_like_a_plain_dict():
    steady, plain, draw = SteadyDict(), {}, Random(1)
    for key in range(3 * PART):
        steady.add(key, -key)
        plain[key] = -key
        if key % 20 == 0:
            other = draw.randrange(key + 1)
            assert (steady.get(other), other in steady) == (plain.get(other), other in plain)
            if other in plain and draw.random() < 0.5:
                assert steady.pop(other) == plain.pop(other)
            else:
                steady[other] = plain[other] = key
                assert steady[other] == key
    assert len(steady._older) == 2
    assert len(steady) == len(plain)
    assert list(steady) == list(plain)
    assert list(steady.items()) == list(plain.items())
    assert list(steady.values()) == list(plain.values())
    assert list(steady.latest_values()) == list(reversed(plain.values()))
    with pytest.raises(KeyError):
        steady.pop(-1)


@pytest.mark.wide
@pytest.mark.parametrize("full_parts", [0, 1])
def test_nearly_empty_dict_shards_do_not_accumulate(full_parts):
    steady, staying = SteadyDict(), range(-full_parts * PART, 0)
    for key in staying:
        steady.add(key, key)
    for first in range(0, 4 * PART, PART):
        for key in range(first, first + PART):
            steady.add(key, key)
        for key in range(first + 1, first + PART):
            steady.pop(key)
    assert list(steady) == [*staying, 0, PART, 2 * PART, 3 * PART]
    assert len(steady._older) == 2 + full_parts
    for key in reversed(list(steady)):
        assert steady
        steady.pop(key)
    assert not steady
