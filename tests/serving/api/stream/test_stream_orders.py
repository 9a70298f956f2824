"""/v1/stream: order entry, and what is said of frames that are wrong. Over real WebSockets."""

import asyncio

import pytest

from tests.support.sample_orders import order
from tests.support.stream_client import open_stream
from tests.support.stream_market import open_stream_market

SUBSCRIPTION = {"channel": "book", "symbol": "ACME"}


# --- Order entry -----------------------------------------------------------------------------------------------------


async def test_commands_enter_in_the_order_of_their_frames_and_each_is_answered(market, client):
    for number in range(50):
        await client.say("new", **order(f"b{number}"), request_id=number)
    answers = [await client.hear() for _ in range(50)]
    assert sorted(answer["request_id"] for answer in answers) == list(range(50))
    in_order = sorted(answers, key=lambda answer: answer["report"]["origin_sequence"])
    assert [answer["request_id"] for answer in in_order] == list(range(50))
    assert {answer["report"]["status"] for answer in answers} == {"accepted"}


async def test_a_rejected_command_is_answered_with_a_report(client):
    answer = await client.ask("cancel", account="alice", client_order_id="none", request_id={"any": [1]})
    assert answer["request_id"] == {"any": [1]}
    assert (answer["report"]["status"], answer["report"]["reason"]) == ("rejected", "unknown_order")


async def test_a_command_is_answered_as_pending_if_the_client_does_not_wait_for_its_result(market, client):
    market.service.stall()
    answer = await client.ask("new", **order(), wait="pending", request_id=1)
    assert answer["report"]["status"] == "pending"
    answer = await client.ask("new", **order("a2"), wait_s=0.01, request_id=2)
    assert answer["report"]["status"] == "pending"


async def test_a_command_refused_by_a_busy_or_draining_node_gets_an_error(market, client):
    market.service.busy_answers = 1
    error = (await client.ask("new", **order(), request_id=1))["error"]
    assert (error["status"], error["code"], error["retry_after_s"]) == (429, "busy", 0.1)
    market.service.draining = True
    error = (await client.ask("new", **order(), request_id=2))["error"]
    assert (error["status"], error["code"]) == (503, "draining")
    market.service.joined.clear()
    assert (await client.ask("new", **order(), request_id=3))["error"]["code"] == "draining"
    assert market.service.taken == 1, "the instrument"


async def test_a_nearly_full_intake_accepts_the_first_commands_and_refuses_the_rest():
    async with open_stream_market(intake_max_items=2) as market, open_stream(market.url) as client:
        market.service.stall()
        for number in range(4):
            await client.say("new", **order(f"b{number}"), request_id=number)
        refused = [await client.hear() for _ in range(2)]
        assert [(answer["request_id"], answer["error"]["code"]) for answer in refused] == [(2, "busy"), (3, "busy")]
        market.service.resume()
        assert [(await client.hear())["request_id"] for _ in range(2)] == [0, 1]


async def test_commands_with_a_shorter_wait_time_are_answered_as_pending_first(market, client):
    market.service.stall()
    for number, wait_s in enumerate((60, 0.02, 0.01, 30)):
        await client.say("new", **order(f"b{number}"), request_id=number, wait_s=wait_s)
    overdue = [await client.hear() for _ in range(2)]
    assert sorted(answer["request_id"] for answer in overdue) == [1, 2]
    assert {answer["report"]["status"] for answer in overdue} == {"pending"}
    market.service.resume()
    executed = [await client.hear() for _ in range(2)]
    assert [(answer["request_id"], answer["report"]["status"]) for answer in executed] == [
        (0, "accepted"),
        (3, "accepted"),
    ]


async def test_a_pending_answer_frees_its_slot_and_is_not_followed_by_a_second_answer():
    async with open_stream_market(max_outstanding_per_connection=2) as market, open_stream(market.url) as client:
        market.service.stall()
        for number, wait_s in enumerate((0, 60)):
            await client.say("new", **order(f"b{number}"), request_id=number, wait_s=wait_s)
        assert (await client.hear())["request_id"] == 0
        await client.say("new", **order("b2"), request_id=2)
        await market.service.has_taken(4)
        market.service.resume()
        answers = [await client.hear() for _ in range(2)]
        assert [(answer["request_id"], answer["report"]["status"]) for answer in answers] == [
            (1, "accepted"),
            (2, "accepted"),
        ]


async def test_a_report_lost_in_a_snapshot_restore_gives_an_error_that_says_how_to_find_the_order(market, client):
    market.service.stall()
    await client.say("new", **order(), request_id=1)
    await market.service.has_taken(2)
    with market.service.by_snapshot():
        market.service.resume()
    error = (await client.hear())["error"]
    assert error["code"] == "not_held"
    assert "client order id" in error["detail"]


async def test_unanswered_commands_over_the_connection_limit_are_refused_as_busy():
    async with open_stream_market(max_outstanding_per_connection=3) as market, open_stream(market.url) as client:
        market.service.stall()
        for number in range(4):
            await client.say("new", **order(f"b{number}"), request_id=number)
        answer = await client.hear()
        assert (answer["request_id"], answer["error"]["code"]) == (3, "busy")
        market.service.resume()
        assert sorted([(await client.hear())["request_id"] for _ in range(3)]) == [0, 1, 2]


@pytest.mark.parametrize("has_joined", [True, False])
async def test_commands_that_wait_since_earlier_frames_count_toward_the_connection_limit(has_joined):
    async with open_stream_market(max_outstanding_per_connection=2) as market, open_stream(market.url) as client:
        market.service.stall()
        if not has_joined:
            market.service.joined.clear()
        for number in range(2):
            await client.say("new", **order(f"b{number}"), request_id=number)
            assert await client.ask("ping") == {"type": "pong"}
        answer = await client.ask("new", **order("b2"), request_id=2)
        assert (answer["request_id"], answer["error"]["code"]) == (2, "busy")
        market.service.joined.set()
        market.service.resume()


async def test_waiting_commands_of_a_closed_connection_are_entered_once_when_the_node_joins(market):
    market.service.joined.clear()
    async with open_stream(market.url) as client:
        for name in "ab":
            await client.say("new", **order(name))
    await asyncio.sleep(0.1)
    market.service.joined.set()
    await market.streams_closed()
    assert [one.client_order_id for one in market.service.state.exchange.orders()] == [*"ab"]
    assert market.service.taken == 3, "the instrument and two orders"


async def test_the_time_until_the_node_joins_counts_toward_the_wait_time_of_a_command(market, client):
    loop = asyncio.get_running_loop()
    await asyncio.sleep(10)
    market.service.stall()
    market.service.joined.clear()
    loop.call_later(2, market.service.joined.set)
    began_at = loop.time()
    assert (await client.ask("new", **order(), wait_s=3))["report"]["status"] == "pending"
    assert round(loop.time() - began_at) == 3


async def test_cbor_is_answered_in_cbor_with_the_same_fields(market, client):
    in_json = await client.ask("subscribe", **SUBSCRIPTION)
    in_cbor = await client.ask("subscribe", **SUBSCRIPTION, encoding="cbor")
    assert in_cbor == in_json
    answer = await client.ask("new", **order(), encoding="cbor", request_id=b"\x00")
    if "report" not in answer:
        answer = await client.hear()
    assert (answer["request_id"], answer["report"]["order"]["price"]) == (b"\x00", "100.25")
    assert client.encodings[1:] == ["cbor"] * (len(client.encodings) - 1)


# --- What is wrong ---------------------------------------------------------------------------------------------------


MALFORMED = [
    ("nonsense", "not valid JSON"),
    ("[1]", "expected a JSON object"),
    ("{}", "op: missing"),
    ('{"op":7}', "op: missing"),
    ('{"op":"subcribe"}', "did you mean subscribe"),
    ('{"op":"subscribe"}', "channel: missing; expected book, l3, trades, orders, balances, positions or tape"),
    ('{"op":"subscribe","channel":"boook","symbol":"ACME"}', "did you mean book?"),
    ('{"op":"subscribe","channel":"book"}', "symbol: missing"),
    ('{"op":"subscribe","channel":"book","symbol":"A B"}', "is not valid; expected a string of 1 to 24"),
    (
        '{"op":"subscribe","channel":"book","symbol":"ACME","account":"bob"}',
        "account: only the channels orders, balances and positions take an account",
    ),
    ('{"op":"subscribe","channel":"orders","symbol":"ACME"}', "name the account whose orders"),
    ('{"op":"subscribe","channel":"orders","account":"bob","interval_ms":100}', "interval_ms"),
    ('{"op":"subscribe","channel":"book","symbol":"ACME","interval_ms":0}', "1 to 10000"),
    ('{"op":"subscribe","channel":"book","symbol":"ACME","from_sequence":-1}', "from_sequence"),
    ('{"op":"subscribe","channel":"book","symbol":"ACME","from_sequence":true}', "from_sequence"),
    ('{"op":"subscribe","channel":"book","symbol":"ACME","from_sequnce":1}', "did you mean from_sequence?"),
    ('{"op":"ping","request_id":"' + 300 * "x" + '"}', "request_id: has 302 bytes"),
    ('{"op":"subscribe","channel":' + 900 * "[" + 900 * "]" + "}", "a list is not valid"),
    ('{"op":"subscribe","channel":' + 9_000 * "[" + "}", "JSON"),
    ('{"op":"subscribe","channel":{"book":1}}', "a map is not valid"),
    (b"\x01", "CBOR map"),
    (b"\xa1\x01\x02", "text string"),
    (b"\xff", "CBOR"),
    (b"\xa0\xa0", "extra bytes after"),
    (b"\xa1\x62op\xc1\x01", "CBOR"),
]


async def test_a_malformed_frame_gets_an_error_that_says_what_is_expected(client):
    for frame, words in MALFORMED:
        await client.connection.send(frame)
        error = await client.hear()
        assert (error["type"], error["code"]) == ("error", "malformed"), frame
        assert words in error["detail"], frame
        assert (await client.ask("ping"))["type"] == "pong"


async def test_a_malformed_command_names_its_field_and_its_request(client):
    answer = await client.ask("new", **order(side="by"), request_id=4)
    assert answer["request_id"] == 4
    assert {name: answer["error"][name] for name in ("status", "code", "field")} == {
        "status": 400,
        "code": "malformed",
        "field": "side",
    }
    answer = await client.ask("new", **order(), wait="later", request_id=5)
    assert (answer["request_id"], answer["error"]["code"]) == (5, "malformed")


async def test_an_unknown_symbol_gets_suggestions(client):
    error = await client.ask("subscribe", channel="book", symbol="ACNE")
    assert (error["code"], error["near"]) == ("unknown_symbol", ["ACME"])


@pytest.mark.parametrize("ping", ['{"op":"ping"}', '{"op": "ping"}'], ids=["as clients send it", "with a space"])
async def test_sixteen_malformed_frames_in_a_row_end_the_connection(client, ping):
    for _ in range(15):
        assert (await client.ask("nonsense"))["code"] == "malformed"
    await client.connection.send(ping)
    assert await client.connection.recv() == '{"type":"pong"}'
    for _ in range(16):
        await client.say("nonsense")
    messages, code, _ = await client.closing()
    assert (len(messages), code) == (16, 1008)


async def test_a_frame_that_is_too_large_ends_the_connection(client):
    await client.connection.send("x" * (65 << 10))
    assert (await client.closing())[1] == 1009


async def test_text_that_is_not_utf_8_ends_the_connection(client):
    await client.connection.send(b"\xff\xfe", text=True)
    assert (await client.closing())[1] == 1007


async def test_a_request_without_a_websocket_upgrade_gets_426(market):
    response = await market.http.get("/v1/stream")
    assert (response.status_code, response.json()["code"]) == (426, "upgrade_required")
    assert (response.headers["upgrade"], response.headers["connection"]) == ("websocket", "Upgrade")


async def test_a_websocket_handshake_on_another_path_is_refused(market):
    with pytest.raises(Exception, match="HTTP 40"):
        async with open_stream(f"{market.url}/v2"):
            pass
