"""The outgoing frames of one connection."""

import asyncio
from types import SimpleNamespace

from raftbook.serving.service.feeds.outlet import Outlet


async def test_answers_flush_a_queued_update_without_waiting_for_the_next_delivery():
    written = []
    outlet = Outlet(SimpleNamespace(buffered_bytes=0, write_frames=written.append), 100)
    for _ in range(2):
        outlet.queue(b"update")
        outlet.write_soon(b" first")
        outlet.write_soon(b" second")
        await asyncio.sleep(0)
    assert written == [b"update first second"] * 2


def test_a_snapshot_does_not_reduce_the_backlog_that_is_left_for_updates():
    def write(frames):
        socket.buffered_bytes += len(frames)

    socket = SimpleNamespace(buffered_bytes=90, write_frames=write, end=lambda *_: None)
    outlet = Outlet(socket, 100)
    outlet.write_long([bytes(1_000)])
    for has_fallen_behind in (False, False, False, True):
        outlet.queue(bytes(50))
        outlet.flush()
        assert outlet.has_fallen_behind == has_fallen_behind
