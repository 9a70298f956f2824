"""What a session sends, when it leaves its node, and what its callers learn. The connections are scripted."""

import asyncio

import pytest

from raftbook.client.policy.failures import LostAnswerError
from raftbook.client.sending.call_connection import CallConnections
from raftbook.client.sending.order_connection import OrderConnection
from raftbook.client.sending.planner import PlannedRequest
from raftbook.client.sending.session import Session
from raftbook.client.transport.binary import order_bytes
from raftbook.client.transport.leader import LeaderPreference
from raftbook.client.transport.stream_connection import StreamEndedError, Streams
from raftbook.client.values.arguments import Forwarded
from raftbook.errors import BusyError, InvalidCommandError, OutcomeUnknownError, ProblemError, UnreachableError
from raftbook.formats.binary.requests import encode_request
from raftbook.vocabulary.stamps import Stamp
from raftbook.vocabulary.types import SECOND_NS
from tests.client.commands import new, numbered
from tests.client.scripted_nodes import (
    HANGS,
    N1,
    N2,
    START_NS,
    ScriptedNodes,
    accepted,
    duplicate,
    now,
    outgoing,
    pending,
    problem,
)
from tests.support.bare_session import bare_session
from tests.support.client.endings import Connection

pytestmark = pytest.mark.usefixtures("without_loop_errors")

REPLACE = {"op": "replace", "client_order_id": "z"}
GUARD = {"op": "cancel_on_disconnect", "account": "alice"}
GUARDED = {"type": "cancel_on_disconnect", "account": "alice"}
STAMP = Stamp(1, 2, 1, 9)


async def moment():
    await asyncio.sleep(0.002)


class Socket(Connection):
    is_open = True

    def __init__(self, url=N1):
        super().__init__()
        self.url, self.opened_at = url, now()

    async def say(self, message):
        await moment()
        self.incoming.put_nowait(message)
        await moment()

    async def answer(self, request_id, outcome):
        await self.say({"request_id": request_id, "error" if "code" in outcome else "report": outcome})

    @property
    def names(self):
        return [message["client_order_id"] for message in self.sent]


class ScriptedSessions(ScriptedNodes):
    def session(self, **options) -> Session:
        self.sockets, self.doubts, self.reports, self.refusal = [], [], [], None
        streams = Streams(self.http, self.nodes, "json", lambda: asyncio.sleep(0))
        streams.connect = self._connect
        leader = LeaderPreference(self.http, self.nodes)
        leader._reported = lambda _, report: self.reports.append(report)
        leader.doubt = lambda: self.doubts.append(now())
        return bare_session(streams, pending=self.pending, leader=leader, **options)

    async def _connect(self, url):
        if self.refusal is not None:
            raise self.refusal
        self.sockets.append(Socket(url))
        return self.sockets[-1]


async def test_a_session_adds_a_deadline_to_each_command():
    async with (venue := ScriptedSessions()).session() as session:
        answers = [session.send(new("a")), session.send(new("b"), wait_s=0.5), session.send(REPLACE, wait_s=9)]
        for number in (1, 2, 3):
            await venue.sockets[0].answer(number, report := accepted(timestamp=2 * START_NS))
    sent = [(one["wait_s"], one["not_after"] - START_NS) for one in venue.sockets[0].sent]
    assert sent == [(wait_s, 5 * SECOND_NS) for wait_s in (2, 0.5, 9)]
    assert [answer.result() for answer in answers] == venue.reports == [report] * 3
    assert (venue.nodes.log_index, venue.http.clock.now_ns(), venue.doubts, session.url) == (7, 2 * START_NS, [], None)
    assert not session.has_ended
    with pytest.raises(
        UnreachableError, match=r"^this session is closed, so the command was not sent; open another one$"
    ):
        session.send(new("c"))


async def test_a_command_canceled_before_sending_is_dropped_and_blocks_no_other():
    async with (venue := ScriptedSessions()).session() as session:
        await moment()
        session.send(new("a")).cancel()
        session.send(new("b"))
        await venue.sockets[0].answer(2, accepted(log_index=None))
    assert (venue.sockets[0].names, venue.doubts, venue.nodes.log_index) == (["b"], [], 0)


async def test_a_canceled_command_stays_in_doubt_and_is_not_sent_again():
    async with (venue := ScriptedSessions()).session() as session:
        answer = session.send(new("a"))
        await moment()
        answer.cancel()
        await venue.sockets[0].answer(1, accepted())
        await venue.sockets[0].say(StreamEndedError("gone"))
    assert (venue.sockets[1].sent, venue.doubts, venue.reports) == ([], [0], [])


async def test_calls_queued_behind_max_outstanding_keep_their_order_and_timeouts():
    async with (venue := ScriptedSessions(urls=[N1])).session(max_outstanding=1) as session:
        orders = [*numbered(2), new("bad", price=object()), *numbered(3, 2)]
        calls = [asyncio.create_task(session.submit(order, wait_s=1)) for order in orders]
        await moment()
        calls[1].cancel()
        await moment()
        with pytest.raises(BusyError, match=r"^5 commands"):
            session.send(new("late"))
        await venue.sockets[0].answer(1, accepted())
        assert venue.sockets[0].names == ["a0", "a2"]
    assert (venue.sockets[0].names, now()) == (["a0", "a2", "a3", "a4"], 3)
    kinds = [*map(type, await asyncio.gather(*calls, return_exceptions=True))]
    assert kinds == [dict, asyncio.CancelledError, InvalidCommandError, *[OutcomeUnknownError] * 3]


@pytest.mark.parametrize(
    ("has_stamps", "command", "ready", "account", "left_at"),
    [
        (True, REPLACE, {N1, N2}, None, 3.8),
        (True, REPLACE, {N2}, None, 1.3),
        (True, REPLACE, {N1, N2}, "alice", None),
        (True, REPLACE, {N2}, "alice", 5),
        (False, new("a"), {N1, N2}, None, 3.8),
        (False, new("a"), set(), None, None),
        (False, new("a"), {N1}, None, None),
        (False, REPLACE, {N1, N2}, None, 5),
    ],
)
async def test_a_session_fails_over_from_a_silent_node_only_if_another_node_is_ready(
    has_stamps, command, ready, account, left_at
):
    async with (venue := ScriptedSessions(has_stamps=has_stamps)).session(cancel_on_disconnect=account) as session:
        venue.ready = ready
        await asyncio.sleep(1.01)
        with pytest.raises(OutcomeUnknownError, match=r"\(no answer in time\)"):
            await session.submit(command, wait_s=5)
        await moment()
    assert [(one.url, round(one.opened_at - 1, 1)) for one in venue.sockets[1:2]] == (
        [(N2, left_at)] if left_at else []
    )
    assert venue.doubts == [6]
    assert (venue.sockets[0].sent[0] == {"op": "cancel_on_disconnect", "account": account}) == bool(account)


@pytest.mark.parametrize("has_stamps", [False, True])
@pytest.mark.parametrize("outcomes", [[accepted()] * 2, [problem(400)] * 2, [accepted(), problem(400)]])
async def test_a_session_stays_with_a_slow_node_that_keeps_answering(has_stamps, outcomes):
    async with (venue := ScriptedSessions(has_stamps=has_stamps)).session() as session:
        answers = asyncio.gather(*(session.send(order, wait_s=60) for order in numbered(8)), return_exceptions=True)
        for number in range(1, 9, 2):
            await asyncio.sleep(3)
            for request_id, outcome in enumerate(outcomes, number):
                await venue.sockets[0].answer(request_id, outcome)
        await answers
    assert (session.reconnections, venue.doubts) == (0, [])


async def test_a_session_sends_no_further_command_to_a_stalled_node():
    async with (venue := ScriptedSessions()).session() as session:
        first = session.send(REPLACE, wait_s=2)
        await asyncio.sleep(1.5)
        session.send(new("a"))
        with pytest.raises(OutcomeUnknownError):
            await first
        await moment()
        await venue.sockets[1].answer(2, accepted())
    assert [(one.names, one.opened_at) for one in venue.sockets] == [(["z"], 0), (["a"], 2)]


@pytest.mark.parametrize(
    ("message", "reason"),
    [
        (StreamEndedError("gone"), "gone"),
        ({"type": "server_shutdown"}, f"{N1} is shutting down"),
        ({"request_id": 2, "error": problem(503)}, "the node says no"),
        ({"request_id": 2, **problem(500), "type": "error"}, f"{N1} answered some_code: the node says no"),
    ],
)
async def test_after_a_node_failure_a_session_resends_an_order_but_not_a_replace(message, reason):
    async with (venue := ScriptedSessions()).session() as session:
        replacing, ordering = session.send(REPLACE), session.send(new("a"))
        await venue.sockets[0].say(message)
        with pytest.raises(OutcomeUnknownError, match=rf"\({N1} did not answer \({reason}\)\)"):
            await replacing
        await moment()
        await venue.sockets[1].answer(2, accepted())
    assert (venue.sockets[1].url, venue.sockets[1].names, ordering.result()) == (N2, ["a"], accepted())
    assert not venue.http.streams


async def test_a_session_backs_off_only_after_all_nodes_have_refused():
    async with (venue := ScriptedSessions()).session() as session:
        for number in (1, 2):
            session.send(new("a"))
            are_connected = []
            for _ in range(3):
                await venue.sockets[-1].answer(number, problem(503))
                are_connected.append(session.url is not None)
            await asyncio.sleep(0.05)
            await venue.sockets[-1].answer(number, accepted())
            assert (are_connected, session.reconnections) == ([True, True, False], 3 * number)


@pytest.mark.parametrize(
    ("is_crowded", "command_at", "earliest", "latest"), [(False, 20, 0, 0.1), (True, 20, 5, 10.1), (True, 2, 2, 2.1)]
)
async def test_an_idle_session_lets_a_crowd_reconnect_first(is_crowded, command_at, earliest, latest):
    async with (venue := ScriptedSessions()).session() as session:
        venue.http.crowded |= {N1} if is_crowded else set()
        await venue.sockets[0].say(StreamEndedError("gone"))
        await asyncio.sleep(command_at)
        answer = session.send(new("a"))
        await moment()
        await venue.sockets[1].answer(1, accepted())
    assert earliest <= venue.sockets[1].opened_at <= latest
    assert answer.result() == accepted()


@pytest.mark.parametrize("is_closed_first", [True, False])
async def test_closing_the_client_ends_a_session_that_waits_for_a_crowd(is_closed_first):
    async with (venue := ScriptedSessions()).session() as session:
        venue.http.crowded.add(N1)
        if is_closed_first:
            await venue.http.aclose()
        await venue.sockets[0].say(StreamEndedError("gone"))
        if not is_closed_first:
            await venue.http.aclose()
        await moment()
        assert session.has_ended
        assert session._driver.task.done()


async def test_a_session_that_must_cancel_its_orders_waits_for_no_crowd():
    venue = ScriptedSessions()
    session = venue.session(cancel_on_disconnect="alice")
    opening = asyncio.create_task(session.__aenter__())
    await moment()
    await venue.sockets[0].say(GUARDED)
    await opening
    venue.http.crowded.add(N1)
    await venue.sockets[0].say(StreamEndedError("gone"))
    assert len(venue.sockets) == 2
    await session.__aexit__(asyncio.CancelledError, None, None)


@pytest.mark.parametrize("end", ["refused", "closed", "closed while it searches", "fault", "loop"])
async def test_an_ended_session_leaves_sent_commands_in_doubt_and_refuses_new_commands(end):
    refusal, text = {
        "refused": (ProblemError(401, "key_revoked", "revoked"), "revoked"),
        "closed": (StreamEndedError("closed"), "closed"),
        "closed while it searches": (UnreachableError("down", {N1: "down"}), "this client is closed"),
        "fault": (ValueError("odd"), "odd"),
        "loop": (None, "the event loop of this session has ended"),
    }[end]
    session = await (venue := ScriptedSessions()).session().__aenter__()
    answer, venue.refusal = session.send(new("a")), refusal
    await venue.sockets[0].say(StreamEndedError("gone"))
    if end == "loop":
        session._driver.task.cancel()
    await venue.http.aclose()
    with pytest.raises(OutcomeUnknownError, match=text):
        await answer
    with pytest.raises(type(answer.exception().__cause__), match=f"^{text}$"):
        session.send(new("b"))
    await session.__aexit__(OutcomeUnknownError)


async def test_a_command_fails_with_421_at_a_node_of_another_cluster():
    async with (venue := ScriptedSessions()).session() as session:
        answer = session.send(new("a"))
        await venue.sockets[0].answer(1, problem(421))
    assert answer.exception().status == 421


@pytest.mark.parametrize(
    ("is_forwarded", "was_taken", "kind", "text"),
    [
        (False, False, UnreachableError, "^it could not be sent in time: the node says no"),
        (True, False, ProblemError, "^the node says no"),
        (True, True, OutcomeUnknownError, "no answer in time"),
    ],
)
async def test_a_rate_limited_forwarded_command_fails_with_429_unless_it_may_have_executed(
    is_forwarded, was_taken, kind, text
):
    async with (venue := ScriptedSessions()).session() as session:
        answer = session.send(Forwarded(new("a"), None) if is_forwarded else new("a"), wait_s=1)
        if was_taken:
            await venue.sockets[0].answer(1, pending())
        await venue.sockets[-1].answer(1, problem(429, retry_after_s=5))
        with pytest.raises(kind, match=text):
            await answer


@pytest.mark.parametrize(("first", "wait_s"), [([accepted()], 6), (HANGS, 0.5)])
async def test_a_resent_command_returns_the_report_of_its_first_attempt(first, wait_s):
    async with (venue := ScriptedSessions(first)).session() as session:
        answer = session.send(new("a"), wait_s=wait_s)
        await venue.sockets[0].answer(1, pending())
        await venue.sockets[1].answer(1, duplicate())
    assert (answer.result(), now()) == ((duplicate(), 0.5) if first is HANGS else (accepted(), 0))


async def test_a_received_report_is_kept_when_a_session_exits_with_an_exception():
    session = await (venue := ScriptedSessions(HANGS)).session().__aenter__()
    reported = session.send(new("a"))
    await venue.sockets[0].answer(1, pending())
    sent = session.send(new("b"))
    await venue.sockets[1].answer(1, duplicate())
    await session.__aexit__(KeyError)
    assert (reported.result(), session.outstanding, now()) == (duplicate(), 0, 0)
    assert "(the session was left with KeyError)" in str(sent.exception())
    with pytest.raises(UnreachableError, match="session is closed"):
        session.send(new("c"))


@pytest.mark.parametrize("is_answered", [True, False])
async def test_after_a_blocked_loop_a_session_reads_answers_before_timing_out(is_answered):
    async with (venue := ScriptedSessions(urls=[N1])).session() as session:
        answer = session.send(new("a"), wait_s=1)
        await moment()
        asyncio.get_running_loop().stand_still(2)
        if is_answered:
            await venue.sockets[0].answer(1, accepted())
    assert (answer.exception() is None, now()) == (is_answered, 2 if is_answered else 2.3)


class TestSessionConnectedToAnInstance:
    @pytest.fixture
    async def venue(self):
        (venue := ScriptedSessions(urls=[N1], has_stamps=True)).nodes.learn([])
        return venue

    @pytest.mark.parametrize("outcome", [pending(), problem(503), problem(504, "outcome_unknown")])
    async def test_a_session_retries_a_command_with_the_same_stamp_without_reconnecting(self, venue, outcome):
        async with venue.session() as session:
            answer = session.send(new("a"))
            await (socket := venue.sockets[0]).answer(1, outcome)
            session.send(new("b"))
            await asyncio.sleep(0.2)
            assert socket.names == ["a"]
            await asyncio.sleep(0.1)
            for number in (1, 2):
                await socket.answer(number, accepted())
        assert (socket.names, session.reconnections, answer.result()) == (["a", "a", "b"], 0, accepted())
        assert socket.sent[0]["stamp"] == socket.sent[1]["stamp"]

    async def test_a_command_that_times_out_after_a_503_raises_unreachable_with_the_reason_from_the_node(self, venue):
        async with venue.session() as session:
            answer = session.send(new("a"), wait_s=0.1)
            await venue.sockets[0].answer(1, problem(503))
            with pytest.raises(UnreachableError, match="could not be sent in time: the node says no"):
                await answer

    @pytest.mark.parametrize("message", [StreamEndedError("gone"), {"type": "server_shutdown"}])
    async def test_a_session_reconnects_to_an_instance_after_a_shutdown_or_a_broken_connection(self, venue, message):
        async with venue.session() as session:
            answer = session.send(new("a"))
            await venue.sockets[0].answer(1, problem(503))
            await venue.sockets[0].say(message)
            await venue.sockets[1].answer(1, accepted())
        assert answer.result() == accepted()


class TestCancelOnDisconnect:
    @pytest.fixture(autouse=True)
    def _scripted_guard(self, monkeypatch):
        monkeypatch.setattr(Socket, "accepts_guard", False)

    async def test_each_connection_sends_orders_only_after_cancel_on_disconnect_is_confirmed(self):
        async with (venue := ScriptedSessions([accepted()])).session(cancel_on_disconnect="alice") as session:
            session.send(new("a"))
            for end in (StreamEndedError("gone"), {"request_id": 1, "report": accepted()}):
                await (socket := venue.sockets[-1]).say({"type": "of_a_later_release"})
                assert socket.sent == [GUARD]
                await socket.say(GUARDED)
                assert [one["op"] for one in socket.sent[1:]] == ["new"]
                await socket.say(end)
        assert (session.reconnections, [asked.commands[0]["op"] for asked in venue.asked]) == (1, ["cancel_all"])

    async def test_a_session_sends_no_order_until_its_cancel_after_a_reconnect_has_run(self):
        venue = ScriptedSessions(problem(503), problem(503), [accepted()])
        async with venue.session(cancel_on_disconnect="alice") as session:
            await venue.sockets[0].say(GUARDED)
            await venue.sockets[0].say(StreamEndedError("gone"))
            session.send(new("a"))
            await venue.sockets[1].say(GUARDED)
            assert (venue.sockets[1].sent, len(venue.asked)) == ([GUARD], 2)
            await asyncio.sleep(1)
            assert ([one["op"] for one in venue.sockets[1].sent[1:]], len(venue.asked)) == (["new"], 3)
            await venue.sockets[1].answer(1, accepted())

    @pytest.mark.parametrize(
        ("message", "is_instance", "guards"),
        [
            ({"type": "error", "code": "rate_limited"}, False, [2]),
            ({"type": "error", "code": "internal_error"}, True, [2]),
            ({"type": "error", "code": "internal_error"}, False, [1, 1]),
            ({"type": "server_shutdown"}, False, [1, 1]),
            (StreamEndedError("gone"), False, [1, 1]),
        ],
    )
    async def test_cancel_on_disconnect_is_requested_again_after_a_transient_failure(
        self, message, is_instance, guards
    ):
        (venue := ScriptedSessions()).nodes.is_instance = is_instance
        async with venue.session(cancel_on_disconnect="alice") as session:
            answer = session.send(new("a"))
            await venue.sockets[0].say(message)
            await asyncio.sleep(0.1)
            assert [one.sent for one in venue.sockets] == [[GUARD] * count for count in guards]
            await venue.sockets[-1].say(GUARDED)
            await venue.sockets[-1].answer(1, accepted())
        assert answer.result() == accepted()

    async def test_a_forbidden_cancel_on_disconnect_ends_the_session_before_any_order(self):
        async with (venue := ScriptedSessions()).session(cancel_on_disconnect="alice") as session:
            answer = session.send(new("a"))
            await venue.sockets[0].say({"type": "error", "code": "forbidden"})
        assert (answer.exception().code, session.has_ended, venue.sockets[0].sent) == ("forbidden", True, [GUARD])

    @pytest.mark.parametrize(("ready", "left_at"), [({N2}, [1]), ({N1, N2}, [3.5]), (None, [])])
    async def test_a_session_fails_over_if_its_cancel_on_disconnect_request_gets_no_answer(self, ready, left_at):
        venue = ScriptedSessions(urls=[N1, N2] if ready else [N1])
        venue.ready, venue.nodes.is_instance = ready, not ready
        async with venue.session(cancel_on_disconnect="alice") as session:
            with pytest.raises(UnreachableError, match="has not answered cancel_on_disconnect"):
                await session.submit(new("a"), wait_s=4)
        assert [one.opened_at for one in venue.sockets[1:]] == left_at

    @pytest.mark.parametrize(
        ("account", "closes", "count"), [("alice", False, 1), ("alice", True, 0), (None, False, 0)]
    )
    async def test_a_session_with_cancel_on_disconnect_warns_when_it_reconnects(self, account, closes, count, caplog):
        async with (venue := ScriptedSessions()).session(cancel_on_disconnect=account):
            await venue.sockets[0].say(GUARDED)
            if closes:
                await venue.http.aclose()
            await venue.sockets[0].say(StreamEndedError("gone"))
        assert ["(gone), and cancels the orders of alice" in one for one in caplog.messages] == [True] * count


class TestWaitingForPendingCommands:
    @pytest.mark.parametrize("account", [None, "alice"])
    async def test_a_session_sends_nothing_until_commands_pending_at_another_node_execute(self, account):
        (venue := ScriptedSessions(*[[pending()]] * 4, [accepted()])).leave_pending(url=N2)
        async with venue.session(cancel_on_disconnect=account) as session:
            text = "in time: earlier commands of this client are still pending at another node$"
            with pytest.raises(UnreachableError, match=text):
                await session.submit(Forwarded(new("a"), None), wait_s=3)
            session.send(new("b"))
            await asyncio.sleep(1.1)
            await venue.sockets[0].answer(2, accepted())
        assert [one["request_id"] for one in venue.sockets[0].sent[bool(account) :]] == [2]

    @pytest.mark.parametrize(
        ("answer", "account", "left_at"), [(problem(503), None, 1), (HANGS, None, 1.3), (HANGS, "a", 5)]
    )
    async def test_a_session_fails_over_if_polling_for_pending_commands_fails(self, answer, account, left_at):
        (venue := ScriptedSessions(answer)).leave_pending(url=N2)
        venue.ready = {N2}
        async with venue.session(cancel_on_disconnect=account):
            await asyncio.sleep(6)
        assert [(one.url, one.opened_at) for one in venue.sockets] == [(N1, 0), (N2, left_at)]

    async def test_a_forbidden_lookup_of_pending_commands_fails_the_session(self):
        (venue := ScriptedSessions(problem(403))).leave_pending(url=N2)
        async with venue.session() as session:
            with pytest.raises(ProblemError, match="says no"):
                await session.submit(new("a"))


class TestWebSocketOrderEntry:
    async def test_binary_and_json_requests_both_carry_the_timeout_and_the_stamp(self):
        connection, raw = (
            OrderConnection(socket := Socket(), ScriptedSessions().http, print, print),
            order_bytes(new("a")),
        )
        connection.add(1, "a", 1.2341, raw, STAMP)
        connection.add(2, "b", 1.2341, {}, STAMP)
        await connection.write()
        assert socket.sent == [
            encode_request(1, 1234, raw, STAMP),
            {"request_id": 2, "wait_s": 1.234, "stamp": "1.2.1.9"},
        ]

    async def test_unrelated_websocket_messages_do_not_complete_a_waiting_command(self):
        others = [{"request_id": 1}, {"request_id": 1, "report": {}}, {"request_id": 9, "type": "error"}, {}]
        socket, answers = Connection(*others, {"request_id": [1]}, {**problem(401), "type": "error"}), {}
        (connection := OrderConnection(socket, ScriptedSessions().http, answers.__setitem__, print)).add(
            1, "a", 1, {}, None
        )
        with pytest.raises(ProblemError, match="says no"):
            await connection.run()
        assert not answers
        connection.end("over")
        assert (type(answers["a"]), connection.left.result(), connection.waiting) == (LostAnswerError, "over", {})

    async def test_a_failed_write_ends_the_connection_and_leaves_its_commands_in_doubt(self):
        async def fail(_):
            raise StreamEndedError("gone")

        (socket := Socket()).send = fail
        connection = OrderConnection(socket, ScriptedSessions().http, print, print)
        for number in (1, 2):
            connection.add(number, "a", 1, {}, None)
        await connection.write()
        assert (connection.left.result(), [*connection.waiting]) == ("gone", [1, 2])

    @pytest.fixture
    async def submit(self, monkeypatch):
        """Submits a lone order to an instance, which gives this answer. None means that HTTP is to take it."""
        socket, venue = Socket(), ScriptedNodes(urls=[N1], has_stamps=True)
        calls, venue.nodes.is_instance = CallConnections(venue.http), True
        monkeypatch.setattr(
            "raftbook.client.sending.call_connection.open_connection", lambda *_, **__: asyncio.sleep(0, socket)
        )

        async def submit(answer, stamp=STAMP, wait_s=0.5):
            request = PlannedRequest(N1, [outgoing(new("a"), stamp=stamp)], wait_s, 2, max_timeout_s=3)
            call = asyncio.create_task(calls[N1].submit(request, venue.nodes))
            await moment()
            if socket.sent:
                assert socket.sent[0].items() >= {**new("a"), "stamp": "1.2.1.9", "wait_s": wait_s}.items()
                await socket.answer(socket.sent.pop()["request_id"], answer)
            return await call

        assert await submit(accepted()) is None
        yield submit
        await calls.close()

    async def test_only_stamped_orders_that_wait_for_a_report_go_to_an_instance_by_websocket(self, submit):
        assert await submit(accepted()) == accepted()
        assert (await submit(accepted(), stamp=None), await submit(accepted(), wait_s=0)) == (None, None)

    async def test_an_order_falls_back_from_websocket_to_http_only_after_a_generic_400_error(self, submit):
        assert await submit(problem(400)) is None
        for answer in (problem(503), problem(429), problem(400, "stamp_refused"), problem(500)):
            with pytest.raises(LostAnswerError if answer["status"] == 500 else ProblemError):
                await submit(answer)

    async def test_the_silence_counts_only_while_commands_wait_and_a_pending_report_does_not_end_it(self):
        silences = []
        connection = OrderConnection(socket := Socket(), ScriptedSessions().http, lambda *_: None, silences.append)
        running = asyncio.create_task(connection.run())
        await asyncio.sleep(0.6)
        for number in (1, 2, 3):
            connection.add(number, "a", 1, {}, None)
        for number, answer in enumerate([pending(), accepted(), problem(503)], 1):
            await asyncio.sleep(0.5)
            await socket.answer(number, answer)
        await asyncio.sleep(0.5)
        running.cancel()
        await asyncio.wait([running])
        assert silences == [0, 0, 0, 0.25, 0.5, 0.75, 0, 0.25, 0, 0]

    async def test_a_call_without_an_answer_ends_at_its_own_limit_while_other_calls_get_answers(self, monkeypatch):
        socket, venue = Socket(), ScriptedNodes(urls=[N1], has_stamps=True)
        opening = "raftbook.client.sending.call_connection.open_connection"
        monkeypatch.setattr(opening, lambda *_, **__: asyncio.sleep(0, socket))
        calls = CallConnections(venue.http)

        def submit():
            request = PlannedRequest(N1, [outgoing(new("a"), stamp=STAMP)], 0.5, 1, max_timeout_s=3)
            return asyncio.create_task(calls[N1].submit(request, venue.nodes))

        assert await submit() is None
        lost = submit()
        await moment()
        while not lost.done():
            other = submit()
            await socket.answer(len(socket.sent) + 1, accepted())
            assert await other == accepted()
            await asyncio.wait([lost], timeout=0.4)
        assert (type(lost.exception()), now()) == (LostAnswerError, 3)
        await calls.close()
