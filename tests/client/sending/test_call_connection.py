"""`submit` sends commands over a WebSocket where it can, and its answers and errors are those of HTTP."""

import asyncio
import contextlib
import gc
import weakref

import pytest

from raftbook.client import RaftbookClient
from raftbook.client.sending.call_connection import IDLE_S
from raftbook.client.transport import binary
from raftbook.client.transport.http import MAX_REQUESTS
from raftbook.client.transport.stream_connection import open_connection
from raftbook.errors import InvalidCommandError, OutcomeUnknownError, ProblemError
from raftbook.security.signing import format_key
from raftbook.serving.api.stream import session
from raftbook.vocabulary.commands import TABLE, RevokeKey
from raftbook.vocabulary.types import NEWEST_LEVEL
from tests.client.commands import new, numbered
from tests.support.keyed_venue import ADMIN, ALICE, config_with_keys, venue_of
from tests.support.sample_orders import bracket
from tests.support.server import free_listener, serve
from tests.support.stream_client import open_stream


@pytest.fixture
def ways(nodes, monkeypatch):
    """How each command has come to the node."""
    ways, take = [], nodes.service.submissions.take

    def noted(commands, *more, **options):
        ways.extend("binary" if type(command).__name__ == "EncodedOrder" else "json" for command in commands)
        return take(commands, *more, **options)

    monkeypatch.setattr(nodes.service.submissions, "take", noted)
    return ways


@pytest.fixture
async def trader(client, ways):
    """A client whose WebSocket is open, with the orders `first` and `second`."""
    await client.submit(new("first"))
    await client.submit(new("second"))
    assert ways == ["json", "binary"]
    ways.clear()
    return client


@pytest.fixture
def posts(trader, monkeypatch):
    """The bodies that the trader has posted over HTTP."""
    posts, request = [], trader._connection.http.request

    async def noted(url, method, path, parameters, content=None, **options):
        posts.extend([content] * (method == "POST"))
        return await request(url, method, path, parameters, content, **options)

    monkeypatch.setattr(trader._connection.http, "request", noted)
    return posts


@pytest.fixture
async def writes(trader, monkeypatch):
    """What the trader has written to the socket of its WebSocket."""
    writes, transport = [], trader._connection.calls.get()[trader.url]._connection.stream._websocket.transport
    write = transport.write
    monkeypatch.setattr(transport, "write", lambda data: (writes.append(data), write(data)))
    return writes


@pytest.mark.parametrize("has_stamps", [True, False])
async def test_each_command_with_a_stamp_or_a_safe_repeat_uses_the_websocket(trader, writes, monkeypatch, has_stamps):
    if not has_stamps:
        monkeypatch.setattr(trader._connection.http, "heard", lambda *_: None)
        trader._connection.http._takes_stamps.clear()
    on_websocket = set()
    for row in TABLE:
        writes.clear()
        await trader.submit({"op": row.op, "unknown": 1})
        on_websocket |= {row.op} if writes else set()
        await trader.submit(new(row.op))  # A node closes a connection that sends only malformed frames.
    assert on_websocket == {row.op for row in TABLE if has_stamps or row.may_repeat} - {"correct_trade"} | {"replace"}


async def test_the_calls_of_one_turn_leave_in_one_write_and_set_no_timer_of_their_own(
    trader, posts, writes, monkeypatch
):
    await trader.add_asset("USD", 2)
    writes.clear()
    timers, loop = [], asyncio.get_running_loop()
    call_at = loop.call_at
    monkeypatch.setattr(loop, "call_at", lambda *all_, **more: timers.append(all_) or call_at(*all_, **more))
    calls = [
        call
        for number, order in enumerate(numbered(50))
        for call in (
            trader.submit(order),
            trader.deposit("bob", "USD", 1, reference=number),
            trader.cancel_after("bob", 0),
        )
    ]
    assert {report["status"] for report in await asyncio.gather(*calls)} == {"accepted"}
    assert (len(writes), posts, len(timers) < 10) == (1, [], True)


async def test_a_call_that_is_canceled_refused_or_unsendable_holds_up_no_other_of_its_turn(trader):
    commands = [new("canceled"), new("refused", price="abc"), new("odd", label=object()), {"op": ["new"]}, new("good")]
    calls = [asyncio.create_task(trader.submit(command)) for command in commands]
    await asyncio.sleep(0)
    calls[0].cancel()
    _, refused, odd, without_op, good = await asyncio.gather(*calls, return_exceptions=True)
    assert (refused["field"], type(odd), without_op["field"]) == ("price", InvalidCommandError, "op")
    assert good["status"] == "accepted"


@pytest.mark.parametrize("field", [{"wait_s": 1}, {"request_id": 1}, {"stamp": "1.1.0.1"}, {"side": "x" * 70_000}])
async def test_a_command_that_no_message_can_hold_gets_its_refusal_over_http(trader, posts, writes, field):
    report = await trader.submit({"op": "cancel_all", "account": "alice", **field})
    assert (report["status"], len(posts), writes) == ("rejected", 1, [])
    assert len(await trader.orders()) == 2


async def test_accepted_commands_get_their_warnings_on_the_websocket(trader, posts):
    hint = "the exchange has not seen the account alcie; did you mean alice?"
    assert "can have only 9.22 ETH" in (await trader.add_asset("ETH", 18))["warning"]
    assert (await trader.cancel_all("alcie"))["warning"] == hint
    assert "warning" not in await trader.deposit("alice", "ETH", 2, reference=1)
    assert "warning" not in await trader.transfer("alice", "alcie", "ETH", 3, reference=2), "it lacks the money"
    assert (await trader.transfer("alice", "alcie", "ETH", 1, reference=3))["warning"] == hint
    assert "warning" not in await trader.transfer("alice", "alcie", "ETH", 1, reference=4)
    assert posts == []


@pytest.mark.parametrize("way", ["WebSocket", "HTTP", "session"])
async def test_a_dropped_report_is_freed_without_the_garbage_collector(trader, monkeypatch, way):
    class Mark:
        pass

    async with trader.session() as session:
        gc.disable()
        try:
            if way == "HTTP":
                report, _ = await trader.submit_many(numbered(2))
            else:
                report = await (trader if way == "WebSocket" else session).submit(new("a"))
            mark = weakref.ref(report.setdefault("mark", Mark()))
            del report
            await asyncio.sleep(0)
            assert mark() is None
        finally:
            gc.enable()


async def test_a_client_that_revokes_its_own_key_on_the_websocket_gets_the_report():
    venue = await venue_of(config_with_keys())
    async with serve(venue.app, free_listener()) as url, RaftbookClient(url, api_key=format_key(ADMIN)) as client:
        for order in numbered(2):
            await client.submit(order)
        assert (await client.submit(RevokeKey(ADMIN.key_id)))["status"] == "accepted"


async def test_the_calls_at_a_hanging_node_share_one_watch(trader, nodes):
    await trader.cluster()
    trader._connection.calls.get()[nodes.first]._connection.stream._websocket.transport.pause_reading()
    calls = asyncio.gather(*map(trader.submit, numbered(20)))
    await asyncio.sleep(1.5)
    assert [task.get_name() for task in asyncio.all_tasks()].count("watch the node") == 1
    assert {report["status"] for report in await calls} == {"accepted"}


@pytest.mark.wide
async def test_a_burst_of_orders_waits_for_a_websocket_that_opens_slowly(client, ways, monkeypatch):
    async def slowly(*arguments, **options):
        await asyncio.sleep(1)
        return await open_connection(*arguments, **options)

    monkeypatch.setattr("raftbook.client.sending.call_connection.open_connection", slowly)
    await asyncio.gather(*map(client.submit, numbered(50)))
    assert ways.count("json") == 1 + MAX_REQUESTS


@pytest.mark.wide
async def test_orders_cancels_and_replaces_use_the_binary_protocol(trader, ways, nodes):
    reports = [
        await trader.submit(new("a1", side="SELL", quantity=7)),
        await trader.replace("alice", client_order_id="second", quantity="9"),
        await trader.cancel("alice", order_id=2),
    ]
    assert ways == ["binary"] * 3
    assert trader.log_index == nodes.service.state.index
    assert reports == await trader.collect(reports[0]["origin"], reports[0]["origin_sequence"], 3)


async def test_cancel_and_replace_by_report_use_the_websocket(trader, monkeypatch):
    report = await trader.submit(new("a1"))
    monkeypatch.delattr(type(trader._connection.http), "request")
    assert (await trader.replace(report, quantity="9"))["order"]["quantity"] == "9"
    assert (await trader.cancel(report))["order"]["status"] == "canceled"


@pytest.mark.parametrize("symbol", ["OTHER", "a b", 7])
async def test_a_cancel_with_a_wrong_symbol_gets_the_same_rejection_alone_and_in_a_batch(trader, symbol):
    cancel = {"op": "cancel", "account": "alice", "order_id": 2, "symbol": symbol}
    alone, (in_batch, _) = await trader.submit(cancel), await trader.submit_many([cancel, new("a1")])
    assert (alone["status"], alone["reason"], alone["detail"]) == ("rejected", in_batch["reason"], in_batch["detail"])
    assert (await trader.order(order_id=2))["status"] == "open"


@pytest.mark.usefixtures("without_stamps")
async def test_commands_without_a_binary_encoding_go_as_json(trader, ways):
    assert (await trader.submit(new("a1", price="abc")))["field"] == "price"
    assert (await trader.submit(new("a1", price="1,500")))["order"]["price"] == "1500.00"
    assert (await trader.cancel("alice", order_id=2, symbol="OTHER"))["field"] == "symbol"
    assert (await trader.cancel_all("alice"))["status"] == "accepted"
    assert (await trader.submit(new("a2", price="€100")))["status"] == "accepted"
    assert ways == ["json"] * 3


async def test_a_rejection_for_a_mistyped_account_suggests_the_right_name(trader, ways):
    report = await trader.cancel("alcie", order_id=1)
    assert (ways, report["warning"]) == (["binary"], "the exchange has not seen the account alcie; did you mean alice?")


@pytest.mark.parametrize("symbol", [{}, {"symbol": "ACME"}], ids=["binary", "json"])
@pytest.mark.parametrize("op", [{"op": "cancel"}, {"op": "replace", "quantity": "9"}], ids=["cancel", "replace"])
@pytest.mark.parametrize(
    ("target", "warns"),
    [
        ({"account": "alcie", "client_order_id": "first"}, True),
        ({"account": "alcie", "order_id": 1}, True),
        ({"account": "alice", "client_order_id": "none"}, False),
        ({"account": "alice", "client_order_id": "second"}, False),
    ],
)
async def test_a_rejection_report_is_identical_over_http_and_websocket(trader, monkeypatch, symbol, op, target, warns):
    def without_place(value):
        if isinstance(value, dict):
            place = ("origin_sequence", "log_index", "timestamp", "sequence")
            return {name: without_place(one) for name, one in value.items() if name not in place}
        return list(map(without_place, value)) if isinstance(value, list) else value

    command = op | target | symbol
    await trader.cancel("alice", client_order_id="second")
    over_http, _ = await trader.submit_many([command, command])
    monkeypatch.delattr(type(trader._connection.http), "request")
    assert without_place(await trader.submit(command)) == without_place(over_http)
    assert (over_http["status"], "warning" in over_http) == ("rejected", warns)


async def test_concurrent_orders_share_the_websocket(trader, ways):
    reports = await asyncio.gather(*map(trader.submit, numbered(50)))
    assert [report["order"]["client_order_id"] for report in reports] == [f"a{number}" for number in range(50)]
    assert ways == ["binary"] * 50


async def test_an_order_refused_as_busy_over_the_websocket_is_resent(trader, nodes):
    nodes.service.busy_answers = 3
    assert (await trader.submit(new("a1")))["status"] == "accepted"


async def test_after_an_idle_websocket_closes_one_order_uses_http_and_the_next_uses_a_new_websocket(trader, ways):
    await asyncio.sleep(3.5 * IDLE_S)
    assert not trader._connection.http.streams
    for order in numbered(2):
        await trader.submit(order)
    assert ways == ["json", "binary"]


@pytest.mark.parametrize("node", ["an older release", "a newer release", "a proxy without WebSockets"])
async def test_orders_go_as_json_if_the_node_has_no_compatible_binary_protocol(node, client, ways, monkeypatch):
    if node == "an older release":
        monkeypatch.setattr(session, "SUBPROTOCOL", "none at all")
    elif node == "a newer release":
        monkeypatch.setitem(session._BINARY_HEADERS, "Raftbook-Newest-Level", str(NEWEST_LEVEL + 1))
    else:
        monkeypatch.setattr(session, "is_handshake", lambda _: False)
    assert [(await client.submit(order))["status"] for order in numbered(3)] == ["accepted"] * 3
    assert ways == ["json"] * 3


async def test_a_session_preserves_command_order_when_mixing_binary_orders_and_json_commands(client, ways, monkeypatch):
    monkeypatch.setattr(binary, "IS_COMPILED", True)
    async with client.session() as entry:
        commands = [*numbered(2), {"op": "cancel_all", "account": "alice"}, new("last")]
        reports = await asyncio.gather(*map(entry.send, commands))
    assert ways == ["binary", "binary", "json", "binary"]
    assert reports[2]["events"][-1]["canceled_count"] == 2


@pytest.mark.usefixtures("without_stamps")
async def test_when_a_node_dies_an_order_in_flight_executes_once_and_a_replace_is_not_resent(trader, ways, nodes):
    taken = nodes.service.taken
    nodes.service.stall()
    ordering = asyncio.create_task(trader.submit(new("a1")))
    replacing = asyncio.create_task(trader.replace("alice", client_order_id="first", quantity="9"))
    await nodes.service.has_taken(taken + 2)
    nodes.kill_first()
    await nodes.service.has_taken(taken + 3)
    nodes.service.resume()
    assert (await ordering)["duplicate"] is True
    with pytest.raises(OutcomeUnknownError, match="check what they have changed"):
        await replacing
    assert ways == ["binary", "binary", "json"]


async def test_the_client_fails_over_from_a_silent_node(trader, nodes):
    trader._connection.calls.get()[nodes.first]._connection.stream._websocket.transport.pause_reading()
    assert "duplicate" not in await trader.submit(new("a1"))
    assert trader.url == nodes.second


async def test_a_silent_websocket_is_abandoned_even_if_every_call_times_out_early(trader, nodes):
    trader._connection.calls.get()[nodes.first]._connection.stream._websocket.transport.pause_reading()
    answered = 0
    for order in numbered(8):
        with contextlib.suppress(TimeoutError):
            answered += bool(await asyncio.wait_for(trader.submit(order), 1))
    assert answered >= 4


async def test_a_replace_sent_after_its_node_died_fails_over_and_succeeds(trader, nodes):
    await asyncio.sleep(1)
    nodes.kill_first()
    assert (await trader.replace("alice", client_order_id="first", quantity="9"))["status"] == "accepted"


async def test_without_a_leader_the_outcome_is_unknown_and_the_report_is_pending(trader, nodes):
    nodes.service.stall()
    with pytest.raises(OutcomeUnknownError) as caught:
        await trader.submit(new("a1"), wait_s=0.2)
    assert caught.value.reports[0]["status"] == "pending"


async def test_the_websocket_enforces_api_key_permissions_and_revocation():
    listener = free_listener()
    venue = await venue_of(config_with_keys())
    async with serve(venue.app, listener) as url, RaftbookClient(url, api_key=format_key(ALICE)) as client:
        for order in numbered(2):
            await client.submit(order)
        assert len(client._connection.http.streams) == 1
        assert (await client.submit(new("b1", account="bob")))["reason"] == "forbidden"
        await venue.submit(RevokeKey(ALICE.key_id))
        await asyncio.sleep(1)
        with pytest.raises(ProblemError) as caught:
            await client.submit(new("a9"))
        assert caught.value.code == "key_revoked"


async def test_binary_reports_correct_a_client_clock_that_is_behind_the_cluster(trader, ways, nodes):
    nodes.service.pass_time(3600 * 10**9)
    reports = [await trader.submit(order) for order in numbered(2)]
    assert [report.get("reason") for report in reports] == ["submission_expired", None]
    assert ways == ["binary"] * 2


async def test_binary_reports_correct_a_client_clock_that_is_ahead_of_the_cluster(trader, ways, nodes):
    trader._connection.http.clock.has_passed(nodes.service.log_time_now + 3600 * 10**9)
    await trader.submit(new("a1"))
    assert ways == ["binary"]
    assert trader.log_time_now < nodes.service.log_time_now + 1800 * 10**9


async def test_a_stop_price_warning_is_the_same_over_http_and_websocket(trader, ways):
    linked = {"op": "new_list", **bracket("b", legacy_rules=True)}
    assert "warning" not in await trader.submit(linked)
    report = await trader.replace("alice", client_order_id="b-3", stop_price="101")
    assert (ways[-1], "the stop price 101.00 of b-3 is not below" in report["warning"]) == ("binary", True)
    assert (await trader.submit(linked))["warning"] == report["warning"]
    assert await trader.collect(report["origin"], report["origin_sequence"], 1) == [report]
    async with open_stream(trader.url) as stream:
        answer = await stream.ask("replace", request_id=1, account="alice", client_order_id="b-3", stop_price="101")
    assert answer["report"]["warning"] == report["warning"]


async def test_a_busy_program_leaves_a_silent_node_before_its_order_expires(trader, nodes):
    loop = asyncio.get_running_loop()
    trader._connection.calls.get()[nodes.first]._connection.stream._websocket.transport.pause_reading()
    began, call = loop.time(), asyncio.create_task(trader.submit(new("a1")))
    while not call.done():
        await asyncio.sleep(0.05)
        loop.stand_still(1)  # The program computes.
    assert ((await call)["status"], trader.url) == ("accepted", nodes.second)
    assert loop.time() - began < 6
