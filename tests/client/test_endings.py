"""What ends a session or a feed, and what does not: over connections that are scripted, without a network."""

import asyncio

import pytest

from raftbook.client.live import feed as feed_module
from raftbook.client.live.feed import Feed
from raftbook.client.live.feed_streams import FeedPool, FeedStreams
from raftbook.client.policy.loops import PerLoop
from raftbook.client.policy.nodes import Nodes
from raftbook.client.transport import health
from raftbook.client.transport.authentication import Authenticator
from raftbook.client.transport.http import HttpExchange
from raftbook.client.transport.stream_connection import StreamEndedError, Streams, problem_of_message
from raftbook.errors import InvalidCommandError, OutcomeUnknownError, ProblemError, UnreachableError
from tests.support.bare_session import bare_session
from tests.support.client.endings import Connection

PATIENCE_S = 5.0
SNAPSHOT = {"channel": "book", "type": "snapshot", "symbol": "A", "sequence": 5}
UPDATE = {"channel": "book", "type": "update", "symbol": "A", "sequence": 6}


@pytest.fixture(autouse=True)
async def in_time():
    async with asyncio.timeout(PATIENCE_S):
        yield


class ScriptedStreams(Streams):
    """Opens what was scripted, in order: a connection, or an exception."""

    def __init__(self, *openings):
        http = HttpExchange(Authenticator(None), None, None)
        super().__init__(http, Nodes(["http://n1"]), "json", lambda: asyncio.sleep(0))
        self.openings = list(openings)

    async def connect(self, url):
        opening = self.openings.pop(0)
        if isinstance(opening, Exception):
            raise opening
        return opening


def report(number):
    return {"request_id": number, "report": {"status": "accepted", "log_index": 1}}


@pytest.mark.parametrize("breaks", [False, True])
async def test_a_session_can_send_a_command_in_the_middle_of_a_burst_of_reports(breaks):
    connection, unread = Connection(), []

    async def send_all(_):
        unread.append(connection.incoming.qsize())
        if breaks:
            raise StreamEndedError("gone")

    async with bare_session(ScriptedStreams(connection, Connection())) as session:
        answers = [session.send({"op": "new", "client_order_id": f"a{number}"}) for number in range(200)]
        await connection.has_sent.wait()
        connection.send_all = send_all
        for number in range(200):
            connection.incoming.put_nowait(report(number + 1))
        await answers[0]
        later = session.send({"op": "new", "client_order_id": "b"})
        assert (len(await asyncio.gather(*answers)), unread) == (200, [100])
        later.cancel()


async def test_a_report_that_races_with_its_cancellation_does_not_end_the_session():
    connection = Connection()
    async with bare_session(ScriptedStreams(connection)) as session:
        canceled = session.send({"op": "new", "client_order_id": "a"})
        await connection.has_sent.wait()
        connection.incoming.put_nowait(report(1))
        canceled.cancel()
        await asyncio.sleep(0)
        answer = session.send({"op": "new", "client_order_id": "b"})
        connection.incoming.put_nowait(report(2))
        assert (await answer)["status"] == "accepted"


async def test_an_unserializable_command_fails_immediately_and_affects_no_other():
    connection = Connection(report(1))
    async with bare_session(ScriptedStreams(connection)) as session:
        with pytest.raises(InvalidCommandError, match="cannot be written as JSON"):
            session.send({"op": "new", "client_order_id": "a", "quantity": object()})
        connection.incoming.put_nowait(report(1))
        assert (await session.send({"op": "new", "client_order_id": "b"}))["status"] == "accepted"


@pytest.mark.parametrize(
    ("op", "nodes", "account", "leaves"),
    [("new", 2, None, True), ("replace", 2, None, False), ("new", 1, None, False), ("new", 2, "alice", False)],
)
async def test_a_session_fails_over_from_a_hung_node_if_resending_is_safe(op, nodes, account, leaves, monkeypatch):
    monkeypatch.setattr(health, "is_ready", lambda *_: asyncio.sleep(0, True))
    streams = ScriptedStreams(first := Connection(), second := Connection())
    streams.nodes = Nodes(["http://n1", "http://n2"][:nodes])
    async with bare_session(streams, cancel_on_disconnect=account) as session:
        answer = session.send({"op": op, "client_order_id": "a"})
        await asyncio.sleep(3.2)
        assert not second.sent
        await asyncio.sleep(0.8)
        assert len(second.sent) == leaves
        (second if leaves else first).incoming.put_nowait(report(1))
        assert (await answer)["status"] == "accepted"


async def test_a_command_with_a_nan_timeout_fails_instead_of_hanging():
    async with asyncio.timeout(1), bare_session(ScriptedStreams(Connection())) as session:
        with pytest.raises((OutcomeUnknownError, UnreachableError)):
            await session.send({"op": "new"}, wait_s=float("nan"))


async def test_each_command_ends_at_its_own_deadline():
    clock, waits_s, ended = asyncio.get_running_loop().time, (0.3, 0.1, 0.4, 0.2), []
    async with bare_session(ScriptedStreams(Connection())) as session:
        began_at = clock()
        for wait_s in waits_s:
            answer = session.send({"op": "new"}, wait_s=wait_s)
            answer.add_done_callback(
                lambda one, wait_s=wait_s: ended.append((wait_s, round(clock() - began_at, 2), type(one.exception())))
            )
    assert ended == [(wait_s, wait_s, OutcomeUnknownError) for wait_s in sorted(waits_s)]


async def test_a_misspelt_operation_fails_without_affecting_other_commands():
    connection = Connection()
    async with bare_session(ScriptedStreams(connection)) as session:
        order, misspelt = session.send({"op": "new", "client_order_id": "a"}), session.send({"op": "nwe"})
        await connection.has_sent.wait()
        connection.incoming.put_nowait({"type": "error", "code": "malformed", "detail": "op", "request_id": 2})
        connection.incoming.put_nowait(report(1))
        with pytest.raises(ProblemError) as caught:
            await misspelt
        assert caught.value.code == "malformed"
        assert (await order)["status"] == "accepted"


async def test_an_internal_client_error_fails_all_commands_and_is_raised():
    connection = Connection()
    session = await bare_session(ScriptedStreams(connection)).__aenter__()
    answer = session.send({"op": "new", "client_order_id": "a"})
    await connection.has_sent.wait()
    connection.incoming.put_nowait(ZeroDivisionError("a fault"))
    with pytest.raises(OutcomeUnknownError):
        await answer
    with pytest.raises(ZeroDivisionError):
        session.send({"op": "new", "client_order_id": "b"})
    with pytest.raises(ZeroDivisionError):
        await session.__aexit__(None, None, None)


@pytest.mark.parametrize("refusal", [(429, "rate_limited"), (502, "unexpected_answer"), (401, "signature_invalid")])
async def test_a_session_reconnects_after_a_transient_refusal(refusal):
    first, second = Connection(StreamEndedError("gone")), Connection(report(1))
    limited = ProblemError(*refusal, "later", retry_after_s=0.01)
    async with bare_session(ScriptedStreams(first, limited, second)) as session:
        assert (await session.send({"op": "new", "client_order_id": "a"}))["status"] == "accepted"


async def test_a_command_refused_as_busy_is_resent_only_once_if_the_connection_also_drops():
    busy = {"request_id": 1, "error": {"code": "busy", "detail": "later"}}
    first, second = Connection(busy, StreamEndedError("gone")), Connection()
    async with bare_session(ScriptedStreams(first, second)) as session:
        session.send({"op": "cancel_all", "account": "alice"})
        await asyncio.sleep(1)
        second.incoming.put_nowait(report(1))
    assert (len(first.sent), len(second.sent)) == (1, 1)


async def test_a_session_whose_client_is_closed_ends():
    ended = StreamEndedError("this client is closed")
    async with bare_session(ScriptedStreams(Connection(StreamEndedError("gone")), ended)) as session:
        while not session.has_ended:  # noqa: ASYNC110 (bounded by in_time)
            await asyncio.sleep(0.001)
        with pytest.raises(UnreachableError, match="client is closed"):
            session.send({"op": "new", "client_order_id": "a"})


def book_feed(*openings, patience_s=1.0):
    streams = FeedStreams(ScriptedStreams(*openings), PerLoop(FeedPool))
    return Feed(streams, {"channel": "book", "symbol": "A"}, reconnect_timeout_s=patience_s)


async def test_an_idle_feed_survives_a_second_disconnect_long_after_the_first():
    steady_s = feed_module.STEADY_S
    feed = book_feed(Connection(SNAPSHOT, 0.0), Connection(steady_s + 5), Connection(UPDATE), patience_s=steady_s + 2)
    assert [(await anext(feed))["sequence"] for _ in range(2)] == [5, 6]


async def test_a_rate_limited_feed_waits_and_retries():
    assert problem_of_message({"type": "error", "code": "rate_limited"}).status == 429
    feed = book_feed(
        Connection(SNAPSHOT, 0.0),
        ProblemError(429, "rate_limited", "slower", retry_after_s=0.01),
        Connection({"type": "error", "code": "rate_limited", "detail": "slower"}),
        Connection(UPDATE),
    )
    assert [(await anext(feed))["sequence"] for _ in range(2)] == [5, 6]


@pytest.mark.parametrize(("status", "code"), [(502, "unexpected_answer"), (401, "timestamp_outside_window")])
async def test_only_an_established_feed_retries_after_a_transient_error(status, code):
    feed = book_feed(Connection(SNAPSHOT, 0.0), ProblemError(status, code, "not now"), Connection(UPDATE))
    assert [(await anext(feed))["sequence"] for _ in range(2)] == [5, 6]
    with pytest.raises(ProblemError, match="not now"):
        await anext(book_feed(ProblemError(status, code, "not now")))


async def test_a_feed_reconnects_if_its_instance_reports_that_no_node_is_reachable():
    feed = book_feed(Connection(SNAPSHOT, {"type": "error", "code": "unreachable"}), Connection(UPDATE))
    assert [(await anext(feed))["sequence"] for _ in range(2)] == [5, 6]


async def test_a_feed_fails_if_its_connection_has_too_many_subscriptions():
    with pytest.raises(ProblemError, match="unsubscribe some"):
        await anext(
            book_feed(Connection({"type": "error", "code": "too_many_subscriptions", "detail": "unsubscribe some"}))
        )


async def test_a_feed_whose_client_is_closed_ends():
    feed = book_feed(Connection(SNAPSHOT, 0.0), StreamEndedError("this client is closed"))
    assert [message["sequence"] async for message in feed] == [5]


async def test_a_closed_client_opens_no_connection():
    http = HttpExchange(Authenticator(None), None, None)
    await http.aclose()
    streams = Streams(http, Nodes(["http://n1"]), "json", asyncio.sleep)
    with pytest.raises(StreamEndedError, match="client is closed"):
        await streams.open()
