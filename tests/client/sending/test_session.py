"""Order entry over a WebSocket: in order, answered for good, executed once."""

import asyncio

import pytest

from raftbook.client import RaftbookClient
from raftbook.errors import BusyError, InvalidCommandError, OutcomeUnknownError, ProblemError, UnreachableError
from tests.client.commands import new, numbered
from tests.client.two_nodes import PATIENCE_S, two_nodes
from tests.support.sample_orders import ACME


@pytest.fixture(autouse=True)
async def in_time():
    async with asyncio.timeout(PATIENCE_S):
        yield


@pytest.mark.parametrize("encoding", ["json", "cbor"])
async def test_commands_execute_in_submission_order(nodes, encoding):
    async with RaftbookClient(nodes.first, encoding=encoding) as client, client.session() as entry:
        answers = [entry.send(command) for command in [*numbered(100), {"op": "cancel_all", "account": "alice"}]]
        reports = await asyncio.gather(*answers)
        assert entry.outstanding == 0
    assert [report["order"]["order_id"] for report in reports[:100]] == list(range(1, 101))
    assert reports[100]["events"][-1]["canceled_count"] == 100


async def test_a_rejection_returns_a_report_and_a_malformed_command_raises(client, nodes):
    async with client.session() as entry:
        assert (await entry.submit(new("a1", symbol="NOPE")))["reason"] == "unknown_symbol"
        with pytest.raises(ProblemError) as caught:
            await entry.submit(new("a1", price="abc"))
        assert (caught.value.code, caught.value.members["field"]) == ("malformed", "price")
        assert (await entry.submit(new("a1")))["status"] == "accepted"


@pytest.mark.usefixtures("without_stamps")
async def test_an_invalid_or_canceled_command_does_not_affect_other_commands(client, nodes):
    """Nor does one that no frame can hold, or one whose owner has given up when its answer comes."""
    async with client.session() as entry:
        nodes.service.stall()
        others = [entry.send(command) for command in numbered(3)]
        misspelt = entry.send({"op": "nwe", "symbol": "ACME"})
        with pytest.raises(InvalidCommandError):
            entry.send(new("a9") | {"quantity": object()})
        with pytest.raises(ProblemError) as caught:
            await misspelt
        assert caught.value.code == "malformed"
        others[0].cancel()
        nodes.service.resume()
        assert [(await other)["status"] for other in others[1:]] == ["accepted"] * 2
        assert (await entry.submit(new("last")))["status"] == "accepted"


@pytest.mark.usefixtures("without_stamps")
async def test_unanswered_commands_execute_once_and_in_order_after_failover(client, nodes):
    async with client.session() as entry:
        await entry.submit(new("first"))
        nodes.service.stall()
        answers = [entry.send(command) for command in numbered(20)]
        await nodes.service.has_taken(22)
        nodes.kill_first()
        await nodes.service.has_taken(42)
        nodes.service.resume()
        reports = await asyncio.gather(*answers)
        assert (entry.url, entry.reconnections) == (nodes.second, 1)

    assert [report["duplicate"] for report in reports] == [True] * 20
    assert [report["order"]["order_id"] for report in reports] == list(range(2, 22))
    assert [report["origin_sequence"] for report in reports] == list(range(23, 43)), "the copies went in that order"
    assert (await client.book("ACME"))["bids"] == [["100.25", "105"]]


@pytest.mark.usefixtures("without_stamps")
async def test_after_failover_only_nonidempotent_commands_are_in_doubt(client, nodes):
    async with client.session() as entry:
        await entry.submit(new("a0"))
        nodes.service.stall()
        replacing = entry.send({"op": "replace", "account": "alice", "client_order_id": "a0", "quantity": "9"})
        ordering = entry.send(new("a1"))
        await nodes.service.has_taken(4)
        nodes.kill_first()
        await nodes.service.has_taken(5)
        nodes.service.resume()
        with pytest.raises(OutcomeUnknownError, match="check what they have changed"):
            await replacing
        assert (await ordering)["duplicate"] is True
    assert nodes.service.taken == 5


async def test_a_session_fails_over_from_a_stalled_node(client, nodes):
    await client.book("ACME")
    async with client.session() as entry:
        nodes.service.stall()
        answer = entry.send(new("a1"), wait_s=10)
        await nodes.service.has_taken(3)
        nodes.service.resume()
        assert (await answer)["status"] == "accepted"
        assert entry.reconnections >= 1
    assert (await client.book("ACME"))["bids"] == [["100.25", "5"]]


async def test_a_session_resends_an_order_that_a_busy_node_refused(client, nodes):
    async with client.session() as entry:
        nodes.service.busy_answers = 3
        assert (await entry.submit(new("a1")))["status"] == "accepted"
    assert nodes.service.busy_answers == 0


async def test_a_command_refused_by_a_draining_node_executes_after_a_reconnect(client, nodes):
    async with client.session() as entry:
        await entry.submit(new("a1"))
        nodes.service.draining = True
        answer = entry.send(new("a2"))
        while entry.reconnections == 0:  # noqa: ASYNC110 (bounded by in_time)
            await asyncio.sleep(0.01)
        nodes.service.draining = False
        assert "duplicate" not in await answer


async def test_without_an_answer_in_time_the_outcome_is_unknown(client, nodes):
    async with client.session() as entry:
        nodes.service.stall()
        with pytest.raises(OutcomeUnknownError) as caught:
            await entry.submit(new("a1"), wait_s=0.2)
        assert caught.value.client_order_ids == ("a1",)
        assert entry.outstanding == 0


async def test_an_unsent_command_raises_unreachable_and_is_not_executed(client, nodes):
    async with client.at(nodes.first).session() as entry:
        nodes.kill_first()
        while entry.url is not None:  # noqa: ASYNC110 (bounded by in_time)
            await asyncio.sleep(0.01)
        with pytest.raises(UnreachableError, match="could not be sent in time"):
            await entry.submit(new("a1"), wait_s=0.1)
    assert nodes.service.taken == 1


async def test_commands_in_flight_never_exceed_max_outstanding(client, nodes):
    async with client.session(max_outstanding=3) as entry:
        nodes.service.stall()
        answers = [entry.send(command) for command in numbered(3)]
        with pytest.raises(BusyError, match="3 commands"):
            entry.send(new("a3"))
        waiting = asyncio.create_task(entry.submit(new("a3")))
        await nodes.service.has_taken(4)
        assert not waiting.done()
        nodes.service.resume()
        assert (await waiting)["status"] == "accepted"
        assert all(answer.done() for answer in answers)


async def test_a_burst_larger_than_the_in_flight_limit_of_a_node_is_fully_executed():
    async with two_nodes(max_outstanding_per_connection=5) as nodes, RaftbookClient(nodes.second) as client:
        await client.add_instrument(ACME)
        async with client.session() as entry:
            reports = await asyncio.gather(*(entry.send(command) for command in numbered(40)))
    assert {report["status"] for report in reports} == {"accepted"}


async def test_closing_a_session_waits_for_all_reports(client, nodes):
    async with client.session() as entry:
        answers = [entry.send(command) for command in numbered(10)]
    assert [answer.result()["status"] for answer in answers] == ["accepted"] * 10


async def test_commands_sent_while_a_session_closes_are_answered_or_refused(client):
    answers = []

    async def keep_sending():
        for command in numbered(400):
            answers.append(entry.send(command))
            await asyncio.sleep(0)

    async with client.session() as entry:
        entry.send(new("first"))
        sending = asyncio.create_task(keep_sending())
    with pytest.raises(UnreachableError, match="session is closed"):
        await sending
    assert not any(answer.cancelled() for answer in answers)
    assert {answer.result()["status"] for answer in answers} == {"accepted"}
    assert len(await client.orders()) == 1 + len(answers)


@pytest.mark.parametrize("kind", [RuntimeError, asyncio.CancelledError, KeyboardInterrupt])
async def test_exiting_a_session_with_an_exception_does_not_wait_for_reports(client, nodes, kind):
    nodes.service.stall()
    entry = await client.session().__aenter__()
    sent = entry.send(new("b1"))
    await nodes.service.has_taken(2)
    await entry.__aexit__(kind, kind("mine"), None)
    if kind is RuntimeError:
        assert (type(sent.exception()), sent.exception().client_order_ids) == (OutcomeUnknownError, ("b1",))
    else:
        assert sent.cancelled()


async def test_exiting_a_session_with_an_exception_cancels_unsent_commands(client, nodes):
    entry = await client.session().__aenter__()
    answer = entry.send(new("b1"))
    await entry.__aexit__(RuntimeError, RuntimeError("mine"), None)
    assert (answer.cancelled(), await client.orders()) == (True, [])


async def test_opening_a_session_fails_if_no_node_answers(client, nodes):
    nodes.kill_first()
    with pytest.raises(UnreachableError):
        async with client.at(nodes.first).session():
            pass


@pytest.mark.parametrize("account", [None, "alice"])
async def test_a_canceled_call_does_not_cause_a_reconnect(client, nodes, account):
    async with client.session(cancel_on_disconnect=account) as entry:
        nodes.service.stall()
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(entry.submit(new("a1")), 0.1)
        nodes.service.resume()
        await asyncio.sleep(8)
        await entry.submit(new("a2"))
        assert (entry.reconnections, len(await client.orders())) == (0, 2)


@pytest.mark.parametrize("way", ["session", "submit"])
async def test_an_open_connection_starts_stamping_commands_after_a_cluster_upgrade(client, nodes, way):
    nodes.views[0].takes_stamps = False
    async with client.session() as entry:
        for order in numbered(4):
            await (entry if way == "session" else client).submit(order)
            nodes.views[0].takes_stamps = order["client_order_id"] != "a0"
            await asyncio.sleep(4.9)
    assert client.has_stamps


async def test_a_session_cancels_the_orders_that_its_dead_node_has_left_before_it_sends_new_ones(
    client, nodes, monkeypatch
):
    monkeypatch.setattr("raftbook.serving.service.exchange_service.CommandChannel.cancel_on_close", lambda *_: None)
    async with client.session(cancel_on_disconnect="alice") as session:
        await session.submit(new("old"))
        await session.submit(new("bobs", account="bob"))
        nodes.kill_first()
        await session.submit(new("newer"))
        assert [order["client_order_id"] for order in await client.orders()] == ["bobs", "newer"]
