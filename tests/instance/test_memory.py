"""An instance scans its books rarely, and still frees those that it has replaced."""

import asyncio
import gc
import weakref

import pytest

from raftbook.basics.garbage_collector import FULL_SCAN_INTERVAL_S, scan_rarely, tune_garbage_collector
from raftbook.engine.book.order import Order
from tests.support.waiting import until

pytestmark = pytest.mark.wide


@pytest.fixture
def tuned_collector():
    thresholds = gc.get_threshold()
    tune_garbage_collector()
    yield
    gc.unfreeze()
    gc.set_threshold(*thresholds)


def full_scans() -> int:
    return gc.get_stats()[2]["collections"]


@pytest.mark.usefixtures("tuned_collector")
async def test_repeatedly_reloading_the_books_does_not_leak_memory(venue):
    venue.enter(*(f"bob sell 1 ACME @ {100 + number} id=s{number}" for number in range(20)))
    reader = (await venue.instance()).auditor.tape_reader
    scanning, scans = asyncio.create_task(scan_rarely(lambda: reader.loads)), full_scans()
    await asyncio.sleep(5)
    assert full_scans() == scans
    orders = [sum(type(one) is Order for one in gc.get_objects())]
    for _ in range(5):
        loads = reader.loads
        reader.leave("a test", has_lied=True)
        await until(lambda loads=loads: reader.loads > loads and not reader.is_refuted)
        await asyncio.sleep(1)
        orders.append(sum(type(one) is Order for one in gc.get_objects()))
    scanning.cancel()
    assert max(orders) <= orders[0] + 20, "only the auditor may still hold one earlier copy"


@pytest.mark.usefixtures("tuned_collector")
async def test_an_old_reference_cycle_is_collected_within_an_hour():
    class Cycle:
        pass

    cycle = Cycle()
    cycle.itself, alive = cycle, weakref.ref(cycle)
    scanning = asyncio.create_task(scan_rarely(lambda: 1))
    await asyncio.sleep(1)
    del cycle
    await asyncio.sleep(FULL_SCAN_INTERVAL_S - 2)
    assert alive() is not None
    await asyncio.sleep(2)
    scanning.cancel()
    assert alive() is None


@pytest.mark.usefixtures("tuned_collector")
async def test_a_full_garbage_collection_runs_each_time_memory_has_grown_by_half(monkeypatch):
    size, scans, before = 100, [], full_scans()
    monkeypatch.setattr("raftbook.basics.garbage_collector._memory_size", lambda: size)
    scanning = asyncio.create_task(scan_rarely(lambda: 1))
    for size in (100, 149, 151, 220, 230):  # noqa: B007 (the collector reads it)
        await asyncio.sleep(6)
        scans.append(full_scans() - before)
    scanning.cancel()
    assert scans == [0, 0, 1, 1, 2]


@pytest.mark.usefixtures("tuned_collector")
async def test_an_http_response_is_freed_without_the_garbage_collector(venue):
    client, responses = await venue.client(next(iter(venue.nodes))), []

    async def note(request):
        responses.append(weakref.ref(response := await send(request)))
        gc.freeze()
        return response

    transport = client._connection.http._transport
    send, transport.handle_async_request = transport.handle_async_request, note
    await client.orders()
    assert responses[-1]() is None
