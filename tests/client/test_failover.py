"""Several nodes: what a client does when the one that it uses dies, leaves, lags or hangs."""

import asyncio

import pytest
from msgspec.structs import replace

from raftbook.client import RaftbookClient
from raftbook.client.policy.failures import LostAnswerError
from raftbook.client.sending.pipelining import MAY_BE_OWN_COPY
from raftbook.client.sending.submitting import Submitting
from raftbook.cluster.config.cluster import ClusterConfig
from raftbook.errors import NoQuorumError, NotReadyError, OutcomeUnknownError, ProblemError, UnreachableError
from raftbook.serving.process.node_app import NodeApp
from raftbook.vocabulary.commands import AddNode
from tests.client.commands import new, numbered
from tests.client.two_nodes import PATIENCE_S
from tests.support.memory_node import MemoryNode, make_config
from tests.support.sample_orders import ACME
from tests.support.server import free_listener, serve, url_of


async def test_the_client_discovers_the_other_nodes_from_the_first_node(client, nodes):
    assert client.urls == (nodes.first,)
    await client.book("ACME")
    assert client.urls == nodes.urls


async def test_the_client_refreshes_its_node_list_after_a_failure(nodes):
    async with RaftbookClient(nodes.second) as client:
        await client.book("ACME")
        assert client.urls == nodes.urls[::-1]
        nodes.service.execute(AddNode("n1", "moved:7101", "moved:8101"))
        client._connection.nodes.move_on(nodes.second)
        nodes.kill_first()
        await client.book("ACME")
        assert client.urls == (nodes.second, "http://moved:8101")


@pytest.mark.parametrize("form", ["several", "list", "commas"])
async def test_node_urls_may_be_separate_arguments_a_list_or_comma_separated(nodes, form):
    urls = {"several": nodes.urls, "list": [list(nodes.urls)], "commas": [", ".join(nodes.urls)]}[form]
    nodes.kill_first()
    async with RaftbookClient(*urls) as client:
        assert (await client.submit(new("a1")))["status"] == "accepted"
        assert client.url == nodes.second


async def test_the_client_fails_over_for_reads_and_orders_and_does_not_fail_back(client, nodes):
    await client.submit(new("a1"))
    nodes.kill_first()

    assert (await client.book("ACME"))["bids"] == [["100.25", "5"]]
    assert (await client.submit(new("a2")))["status"] == "accepted"
    assert client.url == nodes.second
    nodes.link.heal()
    assert len(await client.orders(account="alice")) == 2
    assert client.url == nodes.second, "a node that serves is not left"


async def test_the_error_names_every_node_if_none_answers():
    listeners = [free_listener(), free_listener()]
    urls = [url_of(listener) for listener in listeners]
    for listener in listeners:
        listener.close()
    async with RaftbookClient(*urls) as client:
        for attempt in (client.book("ACME"), client.submit(new("a1"))):
            with pytest.raises(UnreachableError, match=r"no node answers at .*, .*; start one with") as caught:
                await attempt
            assert list(caught.value.reasons) == urls


@pytest.fixture
async def lagging_and_ready():
    """Two nodes of one cluster, of which the first is not fit to take orders; (client, first, second)."""
    listeners = [free_listener(), free_listener()]
    addresses = [url_of(listener).removeprefix("http://") for listener in listeners]
    second = MemoryNode(make_config(*addresses, "127.0.0.1:9"), "n2")
    first = second.cluster_nodes["n1"]
    async with (
        serve(NodeApp(first), listeners[0]) as url,
        serve(NodeApp(second), listeners[1]) as second_url,
        RaftbookClient(second_url) as setup,
        RaftbookClient(url) as client,
    ):
        await setup.add_instrument(ACME)
        yield client, first, second


@pytest.mark.parametrize("state", ["draining", "is_behind"])
async def test_the_client_skips_a_node_that_refuses_commands(lagging_and_ready, state):
    client, first, second = lagging_and_ready
    setattr(first, state, True)

    assert (await client.submit(new("a1")))["status"] == "accepted"
    assert (await client.submit_once([new("a2")], wait_s=1))[0]["status"] == "accepted"
    assert (first.taken, second.taken) == (0, 3)


async def test_a_read_that_one_node_cannot_serve_is_served_by_another(lagging_and_ready, monkeypatch):
    client, first, second = lagging_and_ready

    async def no_quorum(*, timeout_s):
        raise NoQuorumError("no majority answers")

    monkeypatch.setattr(first.submissions, "barrier", no_quorum)

    assert await client.orders(account="alice", consistency="linearizable") == []
    assert second.state.index > 1


async def test_history_paging_continues_only_at_a_node_that_has_caught_up(lagging_and_ready, monkeypatch):
    monkeypatch.setattr("raftbook.client.paging.ROWS_PER_PAGE", 1)
    client, first, second = lagging_and_ready
    await client.submit_many([new("s", side="sell", account="bob", quantity="9"), new("a1", quantity="1")])
    first.disconnect("n1")
    lagging = client.url
    client._connection.nodes.move_on(lagging)
    await client.submit(new("a2", quantity="1"))

    async def is_behind(index, *, timeout_s):
        raise NotReadyError(f"{index} was not applied in {timeout_s} s")

    monkeypatch.setattr(first.submissions, "wait_applied", is_behind)
    trade_ids = []
    async for page in client.history("trades"):
        trade_ids += [trade["trade_id"] for trade in page]
        client._connection.nodes.stay_with(lagging)
    assert (trade_ids, first.state.index < second.state.index) == ([1, 2], True)


@pytest.mark.wide
async def test_the_refusal_is_raised_if_all_nodes_refuse(lagging_and_ready):
    client, first, second = lagging_and_ready
    first.draining = second.draining = True
    with pytest.raises(ProblemError) as caught:
        await client.submit(new("a1"))
    assert caught.value.code == "draining"


# ---------------------------------------------------------------- answers that are lost


async def test_an_order_stuck_at_a_partitioned_node_is_resent_to_another_node_and_executes_once(lagging_and_ready):
    client, first, second = lagging_and_ready
    first.disconnect("n1")

    report = await client.submit(new("a1"), wait_s=10)

    assert report["status"] == "accepted"
    assert (first.taken, second.state.exchange.order_by_client_id("alice", "a1").order_id) == (1, 1)


@pytest.mark.usefixtures("without_stamps")
async def test_an_order_in_flight_when_its_node_dies_is_resent_and_executed_once(client, nodes):
    await client.book("ACME")  # So the client knows both.
    nodes.service.stall()
    answering = asyncio.create_task(client.submit_many(numbered(3)))
    await nodes.service.has_taken(4)  # The instrument, and the orders.
    nodes.kill_first()
    await nodes.service.has_taken(7)
    nodes.service.resume()

    reports = await answering

    assert [report["duplicate"] for report in reports] == [True] * 3
    assert (await client.book("ACME"))["bids"] == [["100.25", "15"]]


@pytest.mark.parametrize("way", ["request", "session"])
@pytest.mark.usefixtures("without_stamps")
async def test_after_resending_a_pending_command_the_client_returns_the_original_report(client, nodes, way):
    await client.submit_many([new("old"), new("gone"), new("ask", side="sell", price="101")])
    cancel = {"op": "cancel", "account": "alice", "client_order_id": "gone"}
    commands = [new("a1", account="bob", price="101"), new("old"), new("a2", quantity="0.5"), cancel]
    taken = nodes.service.taken
    async with client.session() as session:
        nodes.service.stall()
        in_session = way == "session"
        answers = asyncio.gather(*map(session.send, commands)) if in_session else client.submit_many(commands)
        answering = asyncio.ensure_future(answers)
        await nodes.service.has_taken(taken + 2 * len(commands))
        nodes.service.resume()
        reports = await answering

    assert "trade" in [event["event"] for event in reports[0]["events"]]
    assert [(report["status"], "duplicate" in report) for report in reports] == [
        ("accepted", False),
        ("accepted", True),  # The user has repeated it.
        ("rejected", False),
        ("accepted", False),
    ]


async def test_a_resent_command_keeps_its_deadline(client, nodes):
    await client.book("ACME")
    entered = []
    take = nodes.service.submissions.take

    def noted(commands, encoded):
        entered.extend(commands)
        return take(commands, encoded)

    nodes.service.submissions.take = noted
    nodes.service.stall()
    before = nodes.service.log_time_now
    answering = asyncio.create_task(client.submit(new("a1")))
    await nodes.service.has_taken(2)
    nodes.kill_first()
    await nodes.service.has_taken(3)
    nodes.service.resume()
    await answering

    assert entered[0] == entered[1]
    assert before + 4 * 10**9 < entered[0].not_after < before + PATIENCE_S * 10**9, "by the time of the cluster"


@pytest.mark.usefixtures("without_stamps")
async def test_a_replace_whose_answer_is_lost_is_not_sent_again(client, nodes):
    await client.submit(new("a1"))
    nodes.service.stall()
    replacing = asyncio.create_task(client.replace("alice", client_order_id="a1", quantity="9"))
    await nodes.service.has_taken(3)
    nodes.kill_first()

    with pytest.raises(OutcomeUnknownError, match="check what they have changed") as caught:
        await replacing

    nodes.service.resume()
    assert nodes.service.taken == 3
    assert caught.value.client_order_ids == ("a1",)


@pytest.mark.usefixtures("without_stamps")
async def test_a_resent_cancel_is_rejected_and_its_report_shows_the_order_as_already_canceled(client, nodes):
    await client.submit(new("a1"))
    nodes.service.stall()
    canceling = asyncio.create_task(client.cancel("alice", client_order_id="a1"))
    await nodes.service.has_taken(3)
    nodes.kill_first()
    await nodes.service.has_taken(4)
    nodes.service.resume()

    report = await canceling

    assert (report["status"], report["reason"]) == ("rejected", "unknown_order")
    assert report["events"][0]["order"]["status"] == "canceled"


async def test_a_stalled_cluster_gives_outcome_unknown_at_the_timeout(client, nodes):
    nodes.service.stall()

    with pytest.raises(OutcomeUnknownError, match="1 of 1") as caught:
        await asyncio.wait_for(client.submit(new("a1"), wait_s=0.2), PATIENCE_S)

    assert caught.value.reports[0]["status"] == "pending"
    assert caught.value.client_order_ids == ("a1",)


@pytest.mark.usefixtures("without_stamps")
async def test_with_a_single_node_a_pending_command_is_polled_instead_of_resent(nodes, client, monkeypatch):
    asked = asyncio.Event()
    submission = nodes.service.submissions.submission

    async def noted(*arguments, wait_s):
        if nodes.service.taken == 2:
            asked.set()
        return await submission(*arguments, wait_s=wait_s)

    nodes.service.stall()
    waiting = asyncio.create_task(client.at(nodes.second).submit(new("a1"), wait_s=10))
    await nodes.service.has_taken(2)
    monkeypatch.setattr(nodes.service.submissions, "submission", noted)
    await asyncio.wait_for(asked.wait(), PATIENCE_S)
    nodes.service.resume()

    report = await waiting

    assert report["status"] == "accepted"
    assert "duplicate" not in report
    assert nodes.service.taken == 2


@pytest.mark.usefixtures("without_stamps")
async def test_a_rejected_order_stays_rejected_when_resent(client, nodes):
    await client.book("ACME")
    nodes.service.stall()
    answering = asyncio.create_task(client.submit(new("a1", quantity="0.5")))
    await nodes.service.has_taken(2)
    nodes.kill_first()
    await nodes.service.has_taken(3)
    nodes.service.resume()

    report = await answering

    assert (report["status"], report["reason"]) == ("rejected", "quantity_too_precise")
    assert report["duplicate"] is True


async def test_a_node_of_another_cluster_gets_no_orders(client, nodes):
    """Somebody may start another exchange at the address of a node that has failed."""
    await client.submit(new("a1"))
    listener = free_listener()
    other = MemoryNode(replace(make_config(), cluster=ClusterConfig(name="a second exchange")))
    async with serve(NodeApp(other), listener) as url:
        with pytest.raises(ProblemError, match="belongs to cluster a%20second%20exchange") as caught:
            await client.at(url).submit(new("a2"))
        assert (caught.value.status, caught.value.code) == (421, "wrong_cluster")
        async with RaftbookClient(url) as newcomer:
            assert await newcomer.instruments() == []


async def test_pipelined_commands_do_not_expire_when_the_report_consumer_blocks_the_event_loop(client, nodes):
    async for _, report in client.pipeline(numbered(40), window=10, batch=5):
        assert report["status"] == "accepted"
        nodes.service.pass_time(2 * 10**9)
        client._connection.http.clock.has_passed(nodes.service.log_time_now)


@pytest.mark.usefixtures("without_stamps")
async def test_a_pipeline_warns_when_its_own_resend_may_have_caused_a_duplicate(client, nodes, monkeypatch):
    post = Submitting._over_http

    async def loses_answers_of_the_first_node(self, request, *more):
        reports = await post(self, request, *more)
        if request.url == nodes.first:
            raise LostAnswerError("it broke")
        return reports

    monkeypatch.setattr(Submitting, "_over_http", loses_answers_of_the_first_node)
    for warning in (MAY_BE_OWN_COPY, None):
        ((_, report),) = [one async for one in client.pipeline([new("a1")])]
        assert (report["duplicate"], report.get("warning")) == (True, warning)
