"""Binary order entry, as a program in another language sees it: with nothing but libraries for CBOR and MessagePack."""

from itertools import islice
from random import Random

import cbor2
import msgspec
import pytest

from raftbook.client.transport.binary import AnswerReader
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.formats.binary.requests import encode_request, messages_of, read_requests
from raftbook.formats.json import command_to_json
from raftbook.serving.service.report_warnings import ReportWarnings
from raftbook.vocabulary import decode_command, encode_command
from raftbook.vocabulary.commands import OF_TRADERS, AddInstrument, CancelAll, CancelOrder, Tick
from raftbook.vocabulary.types import NEWEST_LEVEL, Number
from tests.support.damage import damaged
from tests.support.keyed_venue import ADMIN, ALICE, BOTH
from tests.support.memory_node import START_TIME
from tests.support.serving.binary import ACCEPTED, ERROR, INSTRUMENT, PENDING, REJECTED, binary
from tests.tiers import seeds


def order(name="a1", account="alice", side=1, not_after=None) -> bytes:
    return cbor2.dumps([1, 1, "ACME", account, name, side, 1, 1, [10025, 2], [5, 0], False, not_after])


async def test_a_binary_answer_has_the_order_state_and_events_as_integers_in_instrument_units():
    async with binary() as interface:
        assert interface.stream.connection.subprotocol == "raftbook.binary.1"
        assert interface.stream.connection.response.headers["Raftbook-Newest-Level"] == str(NEWEST_LEVEL)
        kind, request_id, origin, sequence, log_index, timestamp, state, events, warning = await interface.ask(order())
        assert (kind, request_id, origin, warning) == (ACCEPTED, 0, interface.venue.node, None)
        assert (sequence, log_index) == (interface.venue.service.taken, interface.venue.service.state.index)
        assert state == [1, "a1", "alice", "ACME", 1, 1, 1, False, 10025, 5, 0, 5, 0, 1, None, None, 5, None, 1]
        assert events == [[1, "ACME", 2, log_index, timestamp, state, None, False, None]]

        await interface.venue.submit(AddInstrument("NEW", 4, 3, Number(5, 4), Number(1, 2)))
        await interface.ask(order("a2"))
        assert interface.instruments == [[INSTRUMENT, "ACME", 2, 0, 1, 1], [INSTRUMENT, "NEW", 4, 3, 5, 10]]


async def test_an_unknown_binary_version_falls_back_to_the_ordinary_stream():
    async with binary(subprotocols=["raftbook.binary.2"]) as interface:
        assert interface.stream.connection.subprotocol is None
        assert await interface.stream.ask("ping", encoding="cbor") == {"type": "pong"}


async def test_json_and_binary_share_a_connection_and_keep_their_order():
    async with binary() as interface:
        interface.venue.service.stall()
        await interface.send(order("a1"))
        await interface.stream.say("cancel", account="alice", client_order_id="a1", request_id=0)
        assert await interface.stream.ask("ping") == {"type": "pong"}
        interface.venue.service.resume()
        assert (await interface.hear())[0][0] == ACCEPTED
        assert (await interface.stream.hear())["report"]["order"]["status"] == "canceled"


async def test_an_order_is_valid_for_five_seconds_unless_it_sets_not_after():
    async with binary() as interface:
        interface.venue.service.entry_takes_ns = 6 * 10**9
        assert (await interface.ask(order("a1")))[7][0][6] == "submission_expired"
        assert (await interface.ask(order("a2", not_after=START_TIME + 60 * 10**9)))[0] == ACCEPTED


async def test_a_client_that_does_not_wait_gets_the_origin_and_sequence_of_its_submission():
    async with binary() as interface:
        assert await interface.ask(order(), wait_ms=0) == [
            PENDING,
            0,
            interface.venue.node,
            interface.venue.service.taken,
        ]


async def test_a_key_cannot_trade_for_other_accounts_or_see_its_counterparty():
    async with binary(ALICE) as interface:
        assert (await interface.ask(order("b0", "bob")))[2]["code"] == "forbidden"
        await interface.venue.submit(decode_command(order("secret", "bob", side=2)))
        answer = await interface.ask(order())
        assert answer[7][1][8:] == [1, None, None, 2, "a1", "alice", 1, False]
        assert not any(word in msgspec.msgpack.encode(answer) for word in (b"bob", b"secret"))


async def test_an_unauthenticated_connection_cannot_trade_and_gets_no_instruments():
    async with binary(None) as interface:
        assert (await interface.ask(order()))[2]["code"] == "unauthenticated"
        assert (interface.instruments, interface.venue.service.state.exchange.orders("alice")) == ([], [])


async def test_an_order_that_needs_a_higher_feature_level_is_refused():
    async with binary(is_upgraded=False) as interface:
        await interface.send(order("a/1"), order("a1"))
        refusal, report = await interface.hear(2)
        assert (refusal[:2], refusal[2]["code"], report[:2]) == ([ERROR, 0], "feature_not_enabled", [ACCEPTED, 1])


async def test_commands_beyond_the_limit_of_the_connection_are_refused():
    async with binary(max_outstanding_per_connection=2) as interface:
        await interface.send(*[order(f"a{number}") for number in range(3)])
        answers = await interface.hear(3)
        assert [answer[:2] for answer in answers] == [[ERROR, 2], [ACCEPTED, 0], [ACCEPTED, 1]]
        assert answers[0][2]["code"] == "busy"


async def test_answers_to_a_thousand_commands_are_split_across_messages():
    async with binary() as interface:
        await interface.send(*[order(f"a{number}") for number in range(1_000)])
        assert len(msgspec.msgpack.decode(first := await interface.stream.connection.recv())) < 1_000
        assert len(first) < 66_000


@pytest.mark.parametrize(
    ("command", "detail"),
    [
        (b"", "the bytes are not a command (not CBOR"),
        (order(side=3), "side is none of the numbers"),
        (order(account="a b"), "account must be 1 to 36 of"),
        (order() + b"\0", "bytes after the end"),
        (encode_command(Tick()), "must be new, cancel, cancel_all, replace, cancel_after or new_list; send other"),
    ],
)
async def test_an_invalid_command_is_refused_and_the_rest_of_its_message_is_entered(command, detail):
    async with binary() as interface:
        taken = interface.venue.service.taken
        await interface.send(order("a1"), command, order("a2"))
        refusal, *reports = await interface.hear(3)
        assert (refusal[:2], refusal[2]["status"], refusal[2]["code"]) == ([ERROR, 1], 400, "malformed")
        assert detail in refusal[2]["detail"]
        assert [report[:2] for report in reports] == [[ACCEPTED, 0], [ACCEPTED, 2]]
        assert interface.venue.service.taken == taken + 2


GOOD = [0, None, order()]


@pytest.mark.parametrize(
    ("message", "fault"),
    [
        (b"", "it is not a CBOR array"),
        (cbor2.dumps({"op": "ping"}), "it is not a CBOR array"),
        (cbor2.dumps([]), "it has 0 elements"),
        (cbor2.dumps([GOOD] * 1001), "it has 1001 elements"),
        (cbor2.dumps([GOOD, [1, order()]]), "element 2 is not valid (it does not have three or four items)"),
        (cbor2.dumps([GOOD, [1, 60_001, order()]]), "element 2 is not valid (wait_ms is above 60000)"),
        (cbor2.dumps([GOOD, [2**63, None, order()]]), "element 2 is not valid"),
        (cbor2.dumps([GOOD])[:-1], "element 1 is not valid (it is cut short)"),
        (cbor2.dumps([GOOD]) + b"\0", "bytes follow after its end"),
        (cbor2.dumps([GOOD, *[[7, None, b""]] * 17]), "more than 16 are not valid; the first has the id 7: the bytes"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
async def test_a_malformed_message_is_refused_as_a_whole(message, fault):
    async with binary() as interface:
        taken = interface.venue.service.taken
        await interface.stream.connection.send(message)
        ((kind, request_id, problem),) = await interface.hear()
        assert (kind, request_id, problem["code"], interface.venue.service.taken) == (ERROR, None, "malformed", taken)
        assert fault in problem["detail"]


async def test_sixteen_messages_in_a_row_without_a_valid_command_end_the_connection():
    async with binary() as interface:
        for number in range(20):
            await interface.send(order(f"a{number}"), b"")
            await interface.hear(2)
        for _ in range(15):
            await interface.ask(b"")
        await interface.send(b"")
        await interface.stream.connection.wait_closed()
        assert interface.stream.connection.close_code == 1008


@pytest.mark.wide
@pytest.mark.parametrize("seed", seeds(6, quick=1))
async def test_every_command_of_a_damaged_message_gets_one_answer_and_no_junk_enters_the_log(seed):
    random, commands = Random(seed), OrderFlow(seed, exotic_share=0.3)
    async with binary() as interface:
        for _ in range(150):
            whole = cbor2.dumps([[at, None, encode_command(next(commands))] for at in range(3)])
            await interface.stream.connection.send(damaged(whole, random))
            await interface.stream.connection.send(cbor2.dumps([[2**40, None, encode_command(CancelAll("nobody"))]]))
            answers = await interface.hear()
            while answers[-1][1] != 2**40:
                answers += await interface.hear()
            assert len(answers) == (2 if answers[0][1] is None else 4) or PENDING in [one[0] for one in answers]
            assert all(one[2]["code"] == "malformed" for one in answers if one[0] == ERROR)
            assert all(one[7][0][6] != "malformed" for one in answers if one[0] == REJECTED)


@pytest.mark.wide
@pytest.mark.parametrize("key", [ADMIN, BOTH], ids=["all accounts", "two of four accounts"])
@pytest.mark.parametrize("seed", seeds(4, quick=1))
async def test_binary_answers_decode_to_the_same_reports_as_json_answers(key, seed):
    flow, reader, kinds = OrderFlow(seed, exotic_share=0.3, backed=["SPOT"]), AnswerReader(), set()
    async with binary(key) as interface, binary(key) as twin:
        for number, command in enumerate(islice(flow, 300)):
            if not isinstance(command, OF_TRADERS) or command.account not in ("alice", "bob"):
                interface.venue.service.execute(command)
                twin.venue.service.execute(command)
                continue
            await interface.stream.connection.send(cbor2.dumps([[number, None, encode_command(command)]]))
            (answer,) = reader.read(await interface.stream.connection.recv())
            expected = await twin.stream.ask(**command_to_json(command), request_id=number)
            assert msgspec.json.encode(answer) == msgspec.json.encode(expected)
            kinds |= {event["event"] for event in answer["report"]["events"]}
    assert kinds >= {"trade", "order_canceled", "cancel_rejected"}


@pytest.mark.parametrize(("size", "counts"), [(10, [1000, 1000, 100]), (500, [128] * 16 + [52])])
def test_many_requests_are_split_into_messages_within_the_size_limits(size, counts):
    messages = messages_of([encode_request(1000 + number, 2000, bytes(size)) for number in range(2_100)])
    requests = [read_requests(message) for message in messages]
    assert [len(some) for some in requests] == counts
    assert [request.request_id for some in requests for request in some] == list(range(1000, 3_100))
    assert max(map(len, messages)) <= 64 << 10


async def test_a_rejection_is_decoded_only_if_it_may_need_a_warning(monkeypatch):
    asked, warnings_of = [], ReportWarnings.of

    def counted(self, reports):
        asked.extend(reports)
        return warnings_of(self, reports)

    monkeypatch.setattr(ReportWarnings, "of", counted)
    async with binary() as interface:
        await interface.ask(order())
        cancel = encode_command(CancelOrder("alice", None, "a1"))
        assert [(await interface.ask(cancel))[0] for _ in range(2)] == [ACCEPTED, REJECTED]
        assert asked == []
        answer = await interface.ask(encode_command(CancelOrder("alicee", None, "a1")))
        assert "did you mean alice" in answer[-1]
