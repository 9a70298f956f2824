"""A stamped command can be sent again through any interface and node. It runs once, and each copy gets its report."""

from contextlib import AsyncExitStack, asynccontextmanager

import httpx2
import pytest

from raftbook.client.transport.binary import AnswerReader, order_bytes
from raftbook.engine.state.senders import SenderRow
from raftbook.errors import InvalidCommandError
from raftbook.formats.binary import SUBPROTOCOL
from raftbook.formats.binary.requests import encode_request, messages_of
from raftbook.serving.api.stream.requests import read_plain_command
from raftbook.serving.process.node_app import NodeApp
from raftbook.serving.service.batcher import PART
from raftbook.serving.service.caller import Caller, Rules
from raftbook.serving.service.stamping import MAX_AHEAD_S, MAX_SENDERS, MAX_SENDERS_OF_CALLER, admission_refusal
from raftbook.vocabulary.command_bytes import MAX_COMMAND_BYTES
from raftbook.vocabulary.commands import RaiseLevel, Tick
from raftbook.vocabulary.records import KeyRecord
from raftbook.vocabulary.stamp_bytes import MINUTE, STAMP_BYTES, encode_refusal
from raftbook.vocabulary.stamps import MAX_NUMBER, MAX_SENDER, Stamp
from raftbook.vocabulary.types import Role
from tests.support.api_keys import headers_for
from tests.support.keyed_venue import (
    ACME,
    ADMIN,
    ALICE,
    ALICES_READER,
    BOB,
    assert_refused,
    config_with_keys,
    stream_of,
    venue_of,
)
from tests.support.memory_node import START_TIME, MemoryNode, make_config
from tests.support.sample_orders import order, sell
from tests.support.server import serve
from tests.support.stream_client import open_stream

STREAMS = ("json", "cbor", "binary")
in_each_interface = pytest.mark.parametrize("interface", ["http", *STREAMS])
FORBIDDEN = {"op": "new", **sell()}
INVALID = {"op": "new", **order(price="cheap")}


def stamp(number=1, after=0, *, sender=MAX_SENDER, until=START_TIME + MINUTE) -> Stamp:
    return Stamp(sender, number, after, until)


def new(name="a1", **fields) -> dict:
    return {"op": "new", **order(name, **fields)}


async def post(http, commands, stamp, **params) -> httpx2.Response:
    return await http.post("/v1/commands", json=commands, params=params | ({"stamp": stamp.text()} if stamp else {}))


def open_orders(venue) -> list[str]:
    return [one.client_order_id for one in venue.service.state.exchange.orders("alice")]


@asynccontextmanager
async def sending(venue, interface, key=ALICE):
    """Yields a function that sends one command, and returns its report or its problem."""
    reader = AnswerReader()

    async def send(command, stamp):
        if interface == "http":
            response = await post(http, [command], stamp)
            return response.json()[0] if response.is_success else response.json()
        if interface == "binary":
            (message,) = messages_of([encode_request(1, None, order_bytes(command) or b"?", stamp)])
            await stream.connection.send(message)
            (answer,) = reader.read(await stream.connection.recv())
        else:
            answer = await stream.ask(**command, encoding=interface, stamp=stamp and stamp.text())
        return answer.get("report") or answer["error"]

    async with AsyncExitStack() as stack:
        if interface == "http":
            http = await stack.enter_async_context(venue.client(key))
        else:
            url = await stack.enter_async_context(serve(venue.app))
            headers = headers_for(key, venue.node, httpx2.Request("GET", "http://localhost/v1/stream"))
            offered = [SUBPROTOCOL] if interface == "binary" else None
            stream = await stack.enter_async_context(open_stream(url, additional_headers=headers, subprotocols=offered))
        yield send


@in_each_interface
@pytest.mark.usefixtures("bobs_order")
async def test_a_resent_stamp_gets_the_first_report_even_if_the_copy_is_invalid(venue, alice, interface):
    (first,) = (await post(alice, [new()], stamp())).json()
    assert first["order"]["status"] == "filled"
    async with sending(venue, interface) as send:
        assert [await send(copy, stamp()) for copy in (new(), INVALID, FORBIDDEN)] == [first] * 3
        assert (await send(new(), stamp(2)))["duplicate"]


@in_each_interface
async def test_a_stamped_command_is_skipped_if_it_is_out_of_order_or_expired(venue, interface):
    async with sending(venue, interface) as send:
        assert await send(new("a2"), stamp(2, 1)) == {
            "status": "skipped",
            "reason": "too_early",
            "origin": venue.node,
            "origin_sequence": venue.service.taken,
            "log_index": venue.service.state.index,
            "order": None,
            "events": [],
        }
        for number, after in ((1, 0), (2, 1), (4, 0)):
            await send(new(f"a{number}"), stamp(number, after))
        assert (await send(new("a3"), stamp(3)))["reason"] == "not_held"
        venue.service.entry_takes_ns = 2 * MINUTE
        assert (await send(new("a5"), stamp(5)))["reason"] == "too_late"
    assert open_orders(venue) == ["a1", "a2", "a4"]


@in_each_interface
@pytest.mark.parametrize("command", [INVALID, FORBIDDEN], ids=["invalid", "forbidden"])
async def test_a_refused_command_uses_up_its_stamp_and_every_resend_gets_the_same_refusal(venue, interface, command):
    async with sending(venue, interface) as send:
        expected = await send(command, None) | ({} if interface == "http" else {"is_final": True})
        assert (await send(command, stamp(2, 1)))["reason"] == "too_early"
        assert [await send(copy, stamp()) for copy in (command, command, new())] == [expected] * 3
        await send(new("a2"), stamp(2, 1))
    assert open_orders(venue) == ["a2"]


@pytest.mark.parametrize(
    ("command", "code"),
    [({"op": "nwe"}, "malformed"), ({"op": "correct_trade", "trade_id": 9, "explanation": "typo"}, "unknown_trade")],
)
async def test_an_unknown_operation_or_trade_consumes_the_stamp(venue, command, code):
    async with sending(venue, "json", ADMIN) as send:
        problem = await send(command, stamp())
        assert (problem["code"], problem["is_final"]) == (code, True)
        assert (await send(new(), stamp(2, 1)))["status"] == "accepted"


@in_each_interface
async def test_a_busy_refusal_does_not_consume_the_stamp(venue, interface):
    async with sending(venue, interface) as send:
        venue.service.busy_answers = 1
        problem = await send(INVALID, stamp())
        assert (problem["code"], "is_final" in problem) == ("busy", False)
        assert (await send(new(), stamp()))["status"] == "accepted"


@in_each_interface
async def test_a_stamped_command_from_a_read_only_key_is_not_written_to_the_log(venue, interface):
    taken = venue.service.taken
    async with sending(venue, interface, ALICES_READER) as send:
        for command in (new(), INVALID):
            assert "is_final" not in await send(command, stamp())
    assert venue.service.taken == taken


def test_a_logged_refusal_fits_within_the_maximum_command_size():
    caller = Caller(Rules(), "")
    caller.sign_in(KeyRecord("k" * 64, "name", Role.TRADE, ("a" * 64,), "", 0))
    refusal = admission_refusal(caller, InvalidCommandError("\ud800" + "€" * 5_000, "€" * 5_000))
    assert STAMP_BYTES + len(encode_refusal(refusal)) <= MAX_COMMAND_BYTES


async def test_skipped_stamped_commands_do_not_appear_in_the_orders_feed(venue, alice):
    async with stream_of(venue, ALICE) as stream:
        await stream.ask("subscribe", channel="orders", account="alice")
        await post(alice, [new("early")], stamp(2, 1))
        await post(alice, [INVALID], stamp())
        await post(alice, [new("copy"), new("a2")], stamp())
        assert [event["client_order_id"] for event in (await stream.hear())["events"]] == ["a2"]


async def test_polling_a_resent_command_returns_the_first_report_but_not_to_another_trader(venue, alice, bob, admin):
    batch = [INVALID, new(), FORBIDDEN, {"op": "cancel_all", "account": "alice"}]
    first = (await post(alice, batch, stamp())).json()
    assert [report["status"] for report in first] == ["rejected", "accepted"] * 2
    pending = (await post(alice, batch, stamp(), wait="pending")).json()
    for client in (alice, admin):
        assert (await client.get(pending[0]["next"], params={"count": 4, "wait_s": 30})).json() == first
    for report in pending:
        assert_refused(await bob.get(report["next"]), 404, "not_held")
    (early,) = (await post(alice, [new()], stamp(9, 8), wait="pending")).json()
    assert (await alice.get(early["next"], params={"wait_s": 30})).json()["reason"] == "too_early"
    assert not open_orders(venue)


async def test_a_resent_command_gets_the_same_shortened_report(venue, alice):
    venue.service.submissions._publisher.most_events = 2
    batch = [*(new(f"a{number}") for number in range(5)), {"op": "cancel_all", "account": "alice"}]
    first, again = [(await post(alice, batch, stamp())).json() for _ in range(2)]
    assert "omitted" in first[-1]
    assert again == first


@pytest.mark.wide
async def test_a_large_batch_resent_to_another_node_gets_its_original_reports():
    leader = MemoryNode(make_config("a:1", "b:2"))
    leader.execute(ACME)
    batch = [new(f"a{number}") for number in range(PART + 5)]
    one, other = (
        httpx2.AsyncClient(
            transport=httpx2.ASGITransport(NodeApp(node), client=(address, 1)), base_url="http://localhost"
        )
        for node, address in zip(leader.cluster_nodes.values(), ("127.0.0.1", "127.0.0.2"), strict=True)
    )
    async with one, other:
        pending = (await post(one, batch, stamp(), wait="pending")).json()
        first = (await one.get(pending[0]["next"], params={"count": len(batch), "wait_s": 30})).json()
        assert {(report["status"], report["origin"]) for report in first} == {("accepted", f"{leader.origin}-batch")}
        assert (await post(other, batch, stamp(), wait_s=30)).json() == first


async def test_a_resent_command_does_not_run_again_even_if_its_first_report_is_no_longer_stored():
    venue = await venue_of(config_with_keys(reports_kept=10, max_commands_per_request=10))
    async with sending(venue, "http") as send:
        for number in (1, 1, 2):  # The copy makes the node index the first report, but not the second.
            await send(new(f"a{number}"), stamp(number))
        venue.service.execute(*[Tick()] * 20)
        venue.service.restore_from_itself()
        assert [(await send(new("again"), stamp(number)))["reason"] for number in (1, 2)] == ["not_held"] * 2


async def test_two_keys_can_use_the_same_sender_id_independently(alice, bob):
    await post(alice, [new()], stamp())
    assert (await post(bob, [FORBIDDEN], stamp())).json()[0]["order"]["account"] == "bob"


@in_each_interface
async def test_stamps_need_level_8_and_an_expiry_in_the_near_future(interface):
    venue = await venue_of(config_with_keys(), is_upgraded=False)
    venue.service.execute(RaiseLevel(7))
    async with sending(venue, interface) as send, venue.client(None) as anybody:
        assert "Raftbook-Stamps" not in (await anybody.get("/readyz")).headers
        assert (await send(new(), stamp()))["code"] == "stamp_refused"
        venue.service.execute(RaiseLevel(8))
        assert (await anybody.get("/readyz")).headers["Raftbook-Stamps"] == "1"
        latest = START_TIME + MAX_AHEAD_S * 10**9
        for until in (START_TIME, latest + MINUTE):
            assert (await send(new(), stamp(until=until)))["code"] == "stamp_refused"
        assert not open_orders(venue)
        assert (await send(new(), stamp(until=latest)))["status"] == "accepted"


async def test_the_websocket_handshake_announces_support_for_stamps(client):
    assert client.connection.response.headers["Raftbook-Stamps"] == "1"


def test_the_fast_path_reads_a_stamp():
    assert read_plain_command(b'{"op":"cancel","order_id":1,"stamp":"7.2.1.99"}').stamp == Stamp(7, 2, 1, 99)


@pytest.mark.parametrize("text", ["", "1.2.3", "1.0.0.9", "1.2.2.9", f"{2**63}.1.0.9", f"1.{2**31}.0.9", "-1.1.0.9"])
async def test_a_stamp_that_cannot_be_read_is_refused(venue, alice, text):
    assert_refused(await alice.post("/v1/commands", json=[new()], params={"stamp": text}), 400, "malformed")
    async with stream_of(venue, ALICE) as stream:
        assert (await stream.ask(**new(), stamp=text))["error"]["field"] == "stamp"


async def test_a_batch_cannot_exceed_the_highest_stamp_number(alice):
    assert_refused(await post(alice, [new(), new("a2")], stamp(MAX_NUMBER)), 400, "malformed")
    assert (await post(alice, [new()], stamp(MAX_NUMBER))).json()[0]["status"] == "accepted"


@pytest.mark.wide
async def test_the_sender_limit_of_a_key_counts_long_lived_senders_until_they_expire():
    venue = await venue_of(config_with_keys(key_requests_per_s=0, address_requests_per_s=0))
    until = START_TIME + 600 * MINUTE
    async with stream_of(venue, ALICE) as stream, sending(venue, "http") as send, sending(venue, "http", BOB) as of_bob:
        for first in range(0, MAX_SENDERS_OF_CALLER, 500):
            for sender in range(first, first + 500):
                await stream.say("cancel_all", account="alice", stamp=stamp(sender=sender, until=until).text())
            assert all(["report" in await stream.hear() for _ in range(500)])
        venue.service.pass_time(500 * MINUTE)
        assert (await send(new(), stamp(until=until)))["code"] == "stamp_refused"
        assert (await send(new(), stamp(2, sender=0, until=until)))["status"] == "accepted"
        assert (await of_bob(FORBIDDEN, stamp(until=until)))["status"] == "accepted"
        venue.service.pass_time(103 * MINUTE)
        assert (await send(new("a2"), stamp(until=until + 9 * MINUTE)))["status"] == "accepted"


async def test_a_full_sender_table_refuses_only_new_senders(venue, alice):
    await post(alice, [new()], stamp())
    venue.service.state.exchange.senders.rows.update(dict.fromkeys(range(MAX_SENDERS), SenderRow(0, 1, MAX_NUMBER)))
    venue.transport = httpx2.ASGITransport(NodeApp(venue.service))  # This service has seen no sender.
    async with sending(venue, "http") as send:
        assert (await send(new("a2"), stamp(sender=1)))["code"] == "stamp_refused"
        assert (await send(new("a2"), stamp(2)))["status"] == "accepted"
