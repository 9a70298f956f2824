"""The outgoing frames of one connection."""

import asyncio
from types import SimpleNamespace

from raftbook.serving.desk.feeds.outlet import Outlet


async def test_answers_flush_a_queued_update_without_waiting_for_the_next_delivery():
    written = []
    outlet = Outlet(SimpleNamespace(buffered_bytes=0, write_frames=written.append), 100)
    for _ in range(2):
        outlet.queue(b"update")
        outlet.write_soon(b" first")
        outlet.write_soon(b" second")
        await asyncio.sleep(0)
    assert written == [b"update first second"] * 2
