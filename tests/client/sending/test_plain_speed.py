"""Live books and the blocking client save work, and a program notices nothing else."""

import asyncio
import itertools
import queue
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

import raftbook
from raftbook.client import LiveBook
from raftbook.client.sending.sender import Sender
from raftbook.client.sending.submitting import Submitting
from raftbook.errors import BusyError, InvalidCommandError, ProblemError, UnreachableError
from tests.client.commands import new, numbered
from tests.client.two_nodes import PATIENCE_S, two_nodes
from tests.support.sample_orders import ACME


def noted(monkeypatch, owner, name):
    """Returns a list that gets the first argument of each call of this method."""
    arguments, method = [], getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda self, one, *rest: arguments.append(one) or method(self, one, *rest))
    return arguments


async def test_a_live_book_gets_one_merged_update_for_a_batch_of_orders(client):
    async with client.local_book("ACME") as book, client.feed("book", "ACME") as feed:
        first = (await anext(feed))["sequence"] + 1
        with pytest.MonkeyPatch.context() as patch:
            received = noted(patch, type(book._feed._continuity), "judge")
            await client.submit_many(numbered(30))
            await book.wait_until(lambda book: book.bids == [("100.25", "150")])
        assert len(received) == 1
        assert [(await anext(feed))["sequence"] for _ in range(30)] == list(range(first, first + 30))


async def test_a_live_book_gets_updates_without_a_conflation_delay(client, monkeypatch):
    applied = noted(monkeypatch, LiveBook, "apply")
    async with client.local_book("ACME") as book, client.session() as session:
        began_at = asyncio.get_running_loop().time()
        for count, order in enumerate(numbered(10), 2):
            await session.submit(order)
            await book.wait_until(lambda _, count=count: len(applied) == count)
        assert asyncio.get_running_loop().time() - began_at < 0.005, "virtual time passes only for turns and timers"


def in_one_dict(prefix, count):
    order = new("")
    for number in range(count):
        order["client_order_id"] = f"{prefix}{number}"
        yield order


async def test_the_input_of_a_pipeline_may_reuse_one_dict(client):
    ids = [report["order"]["client_order_id"] async for _, report in client.pipeline(in_one_dict("r", 3))]
    assert ids == ["r0", "r1", "r2"]


@pytest.mark.parametrize(
    ("limits", "op", "sizes"),
    [
        ({}, "cancel", [400]),
        ({"max_commands_per_request": 300}, "cancel", [300, 100]),
        ({"max_commands_per_request": 150}, "cancel", [150, 150, 100]),
        ({"max_body_bytes": 256_000}, "cancel", [250, 150]),
        ({}, "transfer_list", [250, 150]),
    ],
)
async def test_a_pipeline_sends_short_commands_in_batches_as_large_as_the_node_allows(limits, op, sizes, monkeypatch):
    requests = noted(monkeypatch, Submitting, "_over_http")
    async with two_nodes(**limits) as nodes, raftbook.RaftbookClient(nodes.first) as client:
        assert len([one async for one in client.pipeline([{"op": op, "account": "ann", "order_id": 1}] * 400)]) == 400
    assert [len(one.commands) for one in requests if one.polls is None] == sizes


@pytest.mark.parametrize(("rate", "max_batch"), [(20, 250), (600, 600)])
async def test_a_rate_limit_lowers_the_batch_size_to_250_at_most(rate, max_batch):
    async with two_nodes(address_requests_per_s=rate) as nodes, raftbook.RaftbookClient(nodes.first) as client:
        assert (await client.cluster())["max_batch"] == max_batch


async def test_a_pipeline_keeps_the_batch_size_that_its_caller_has_chosen(client, monkeypatch):
    requests = noted(monkeypatch, Submitting, "_over_http")
    assert len([one async for one in client.pipeline([{"op": "cancel_all", "account": "ann"}] * 400, batch=400)]) == 400
    assert [len(one.commands) for one in requests if one.polls is None] == [400]


@pytest.mark.parametrize("limits", [{"max_commands_per_request": 30}, {"max_body_bytes": 8_192}])
@pytest.mark.parametrize("lost", ["before the first request", "after the first report"])
async def test_a_pipeline_goes_on_in_smaller_requests_at_a_node_with_a_lower_limit(limits, lost):
    async with two_nodes(limits) as nodes, raftbook.RaftbookClient(nodes.urls) as client:
        await client.add_instrument(ACME)
        if lost == "before the first request":
            nodes.kill_first()
        orders = []
        async for _, report in client.pipeline(numbered(600), window=250):
            nodes.kill_first()
            orders.append(report["order"])
    assert [one["client_order_id"] for one in orders] == [one["client_order_id"] for one in numbered(600)]
    assert [one["order_id"] for one in orders] == [*range(1, 601)]


async def test_a_pipeline_fails_at_a_single_command_that_is_too_large():
    commands, answered = [new("a"), new("b"), new("c", label="x" * 9_000), new("d")], []
    async with two_nodes(max_body_bytes=8_192) as nodes, raftbook.RaftbookClient(nodes.first) as client:
        await client.add_instrument(ACME)
        with pytest.raises(ProblemError, match="larger than 8192 bytes"):
            [answered.append(position) async for position, _ in client.pipeline(commands)]
        assert (answered, len(await client.orders(account="alice"))) == ([0, 1], 2)


def test_a_blocking_pipeline_switches_threads_once_per_batch_and_not_once_per_order(served, monkeypatch):
    with raftbook.connect(served.first) as client:
        waits = noted(monkeypatch, type(client._runner), "run")
        assert len(list(client.pipeline([new(f"list{number}") for number in range(200)]))) == 200
        assert len(waits) < 10
        jobs = noted(monkeypatch, ThreadPoolExecutor, "submit")
        ids = [report["order"]["client_order_id"] for _, report in client.pipeline(in_one_dict("g", 50))]
        assert len(jobs) < 10
        assert ids == [f"g{number}" for number in range(50)]


def test_a_generator_that_feeds_a_pipeline_can_wait_for_each_report(served):
    answered, threads = queue.SimpleQueue(), set()

    def quotes():
        for number in range(3):
            threads.add(threading.current_thread())
            yield new(f"w{number}")
            assert answered.get(timeout=PATIENCE_S) == number
        yield new("last")
        raise KeyError

    with raftbook.connect(served.first) as client, pytest.raises(KeyError):
        [answered.put(position) for position, _ in client.pipeline(quotes())]
    assert answered.get_nowait() == 3
    assert [thread.name for thread in threads] == ["raftbook input_0"]


def test_a_pipeline_reads_its_input_at_most_one_command_beyond_its_send_window(served):
    numbers = itertools.count()
    with raftbook.connect(served.first) as client:
        reports = client.pipeline((new(f"e{number}") for number in numbers), window=10, batch=5)
        next(reports)
        client.book("ACME")
        reports.close()
    assert next(numbers) <= 5 + 10 + 1


@contextmanager
def held_loop(client):
    free = threading.Event()
    client._runner._loop.call_soon_threadsafe(free.wait, PATIENCE_S)
    try:
        yield
    finally:
        free.set()


def test_a_blocking_session_enforces_max_outstanding_and_validates_commands_during_a_burst(served, monkeypatch):
    monkeypatch.setattr("raftbook.client.blocking.streams._BURST_S", 60)
    with raftbook.connect(served.first) as client:
        with client.session(max_outstanding=6) as session:
            monkeypatch.setattr(Sender, "take", lambda _: [])
            commands = iter(in_one_dict("s", 3))
            sent = [session.send(next(commands))]
            with held_loop(client):
                with pytest.raises(InvalidCommandError):
                    session.send(new("bad", price=object()))
                sent += map(session.send, commands)
                assert session._original.outstanding == 1
            assert session.outstanding == 3
            sent += map(session.send, in_one_dict("t", 3))
            with pytest.raises(BusyError):
                session.send(new("t3"))
            monkeypatch.undo()
            client._runner.call(session._original._driver._has_work.set)
        assert [one.result()["order"]["client_order_id"] for one in sent] == ["s0", "s1", "s2", "t0", "t1", "t2"]
        with pytest.raises(UnreachableError, match="session is closed"):
            session.send(new("late"))
    with pytest.raises(RuntimeError, match="client is closed"):
        session.send(new("later"))
