"""Ctrl-C at the edge of a `with` block of the blocking client leaves nothing open."""

import pytest

from raftbook.client.blocking.runner import LoopThread
from raftbook.client.blocking.wrapping import Blocking


class Resource:
    def __init__(self):
        self.steps = []

    async def __aenter__(self):
        self.steps.append("open")

    async def __aexit__(self, *_):
        self.steps.append("close")


class Interrupted(LoopThread):
    """Ctrl-C comes at one `moment` of the calls."""

    def __init__(self, moment):
        super().__init__()
        self._moments = iter(range(-moment, 4))

    def run(self, work):
        if next(self._moments) == 0:
            work.close()
            raise KeyboardInterrupt
        super().run(work)
        if next(self._moments) == 0:
            raise KeyboardInterrupt


@pytest.mark.parametrize("moment", range(4), ids=["before open", "after open", "before close", "after close"])
def test_ctrl_c_while_entering_or_leaving_a_with_block_closes_an_opened_resource_exactly_once(moment):
    runner, resource = Interrupted(moment), Resource()
    with pytest.raises(KeyboardInterrupt), Blocking(runner, resource):
        pass
    runner.stop()
    assert resource.steps == (["open", "close"] if moment else [])
