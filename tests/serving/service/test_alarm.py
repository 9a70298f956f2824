"""The timer of the stream, on the loop that nodes run."""

import asyncio
from functools import partial

import pytest
import uvloop

from raftbook.serving.service.feeds.alarm import Alarm


@pytest.mark.parametrize("delay_s", [-1, 0, 0.0001, 0.01])
def test_an_alarm_fires_once_at_the_earliest_time_and_can_be_set_again(delay_s):
    async def rung() -> list[str]:
        alarm, heard, now = Alarm(), asyncio.Queue(), asyncio.get_running_loop().time()
        for name, after_s in (("later", 0.005), ("earliest", 0), ("latest", 0.01)):
            alarm.set(now + delay_s + after_s, partial(heard.put_nowait, name))
        first = await heard.get()
        alarm.set(now + 0.05, partial(heard.put_nowait, "again"))
        return [first, await heard.get()]

    assert uvloop.run(asyncio.wait_for(rung(), 10)) == ["earliest", "again"]
