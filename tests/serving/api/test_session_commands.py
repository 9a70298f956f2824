"""Only nodes make the commands of FIX sessions. No client can submit one, but a client can read its report."""

import inspect
import json

import cbor2
import msgspec
import pytest

import raftbook
from raftbook.client.values import documents
from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.reader import OrderFileReader
from raftbook.formats.binary import SUBPROTOCOL
from raftbook.formats.json import command_from_json
from raftbook.vocabulary.command_bytes import encode_logged
from raftbook.vocabulary.commands import SESSION_COMMANDS
from tests.extras.binance.ws_client import open_ws
from tests.support.sample_sessions import AS_JSON, ONE_OF_EACH
from tests.support.server import serve, with_binance
from tests.support.stream_client import open_stream


async def test_every_interface_refuses_session_commands(service, http):
    taken = service.taken
    reports = (await http.post("/v1/commands", json=AS_JSON)).json()
    assert [(report["origin"], report["field"]) for report in reports] == [(None, "op")] * len(AS_JSON)
    async with serve(with_binance(service)) as url, open_stream(url, subprotocols=[SUBPROTOCOL]) as stream:
        for fields, command in zip(AS_JSON, ONE_OF_EACH, strict=True):
            assert (await stream.ask(**fields))["type"] == "error"
            await stream.connection.send(cbor2.dumps([[1, None, encode_logged(command)]]))
            [(_, _, problem)] = msgspec.msgpack.decode(await stream.connection.recv())
            assert "unknown command type" in problem["detail"]
        async with open_ws(url, service, "alice") as binance:
            for fields in AS_JSON:
                assert "error" in await binance.ask(fields["op"], **fields)
    assert service.taken == taken


async def test_the_api_documents_do_not_mention_session_commands(http):
    texts = (await http.get("/openapi.json")).text + inspect.getsource(documents)
    assert [name for op, kind in SESSION_COMMANDS.items() for name in (op, kind.__name__) if name in texts] == []


def test_an_order_file_cannot_contain_session_commands():
    reader = OrderFileReader({})
    lines = reader.feed("".join(f"{json.dumps(fields)}\n" for fields in AS_JSON).encode()) + reader.finish()
    assert len(lines) == len(AS_JSON)
    for line in lines:
        with pytest.raises(InvalidCommandError, match="op"):
            command_from_json(line.text)


def test_an_in_memory_exchange_refuses_session_commands():
    with raftbook.in_memory() as exchange:
        for fields, command in zip(AS_JSON, ONE_OF_EACH, strict=True):
            report = exchange.submit(fields)
            assert (report["status"], report["origin"], report["field"]) == ("rejected", None, "op")
            with pytest.raises(TypeError, match="expected a mapping"):
                exchange.submit(command)


async def test_reports_of_session_commands_match_the_openapi_schema(service, http):
    commands = (*ONE_OF_EACH, ONE_OF_EACH[1])
    first = service.submissions.take(commands, [("alice", encode_logged(command)) for command in commands])
    paths = [f"/v1/submissions/{service.origin}/{first + place}" for place in range(len(commands))]
    logon, request, *_, stale = [(await http.get(path, params={"wait_s": 5})).json() for path in paths]
    assert logon["events"][0].items() >= {"event": "session_changed", "suffix": "desk2", "connection": 1}.items()
    assert [event["event"] for event in request["events"]] == ["mass_canceled"]
    assert (stale["status"], stale["reason"]) == ("rejected", "stale_connection")
