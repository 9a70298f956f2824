"""Steps for tests that play a world by hand, since they need more than a life can say."""

import pytest

from tests.cluster.explorer.lives import Life


def do(world, actions):
    for words in Life.read("cluster\n" + actions.replace(";", "\n")).actions:
        world.do(words)


def flow_until(world, is_done):
    for _ in range(500):
        if is_done():
            return
        world.flow(1)
    pytest.fail(" | ".join(world.describe()))
