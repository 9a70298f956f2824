"""Clients choose the ids of their orders. From feature level 2 on, they may use every printable ASCII character."""

import contextlib
import csv
import io
import json
from itertools import count

import httpx2
import pytest
from hypothesis import HealthCheck, example, given, settings
from rich.console import Console

from cli.display.render import ORDERS
from cli.display.spreadsheet import print_orders
from cli.display.tables import FittingTable
from raftbook.client import RaftbookClient
from raftbook.client.values.arguments import path_of_order
from raftbook.extras.files.orders.reader import OrderFileReader
from raftbook.formats.json import command_from_json
from raftbook.serving.process.node_app import NodeApp
from raftbook.state_machine import StateMachine
from tests.extras.files.orders.made_workbooks import workbook
from tests.support.effort import tries
from tests.support.memory_node import MemoryNode
from tests.support.sample_orders import ACME, order
from tests.support.strategies import client_order_ids

NASTY = [
    *(".", "..", "...", "/", "//", "a/b", "../../v1/keys", "a//", "%", "%2F", "%25", "?a=1#b", "~" * 64, "!" * 64),
    *('"', "\\", '\\"', '","account":"bob', "'", "''a", "`id`", "$(id)", "{0}", "{}", ";", ",", "|", "=", "a=b;c|d"),
    *("=1+1", "-1", "1E5", "007", "null", "true", "MAR1", "total", "[red]", "[/]", "<script>alert(1)</script>", "&lt;"),
]
accounts = (f"account-{number}" for number in count())


def nasty_examples(test):
    for name in NASTY:
        test = example(name)(test)
    return test


def read_file(content):
    reader = OrderFileReader({"symbol": "ACME"})
    return [command_from_json(line.text) for line in (*reader.feed(content), *reader.finish())]


@pytest.fixture
async def transport(service):
    return httpx2.ASGITransport(NodeApp(service))


@pytest.mark.wide
@nasty_examples
@settings(max_examples=tries(15), suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(client_order_ids)
async def test_a_client_order_id_survives_the_api_snapshots_and_files_unchanged(http, service, transport, name):
    account = next(accounts)
    entered = order(name, account=account)
    async with RaftbookClient("http://localhost", transport=transport) as client:
        report = await client.submit({"op": "new", **entered})
        assert report["order"]["client_order_id"] == report["events"][0]["client_order_id"] == name
        assert (await client.submit({"op": "new", **entered}))["events"][0]["duplicate"]
        refused = await client.submit({"op": "new", **entered, "quantity": "6"})
        assert refused["events"][0]["client_order_id"] == refused["order"]["client_order_id"] == name
        named = {"account": account, "client_order_id": name}
        assert await client.order(**named) == report["order"]
        (listed,) = await client.orders(account=account)
        assert (await client.replace(**named, quantity="4"))["order"]["client_order_id"] == name

        # A snapshot keeps it.
        restored = StateMachine.from_snapshot(service.state.to_snapshot())
        assert restored.exchange.order_by_client_id(account, name).client_order_id == name

        # Files that people send again, and what they see.
        with contextlib.redirect_stdout(io.StringIO()) as sheet:
            print_orders([listed])
        rows = [row[:12] for row in csv.reader(sheet.getvalue().splitlines())]
        for file in (sheet.getvalue().encode(), workbook({"Orders": rows})):
            (command,) = read_file(file)
            assert (command.account, command.client_order_id) == (account, name)
        fix = f"8=FIX.4.4\x0135=D\x0111={name}\x0155=ACME\x0154=1\x0138=5\x0140=2\x0144=100.25\x0110=000\x01\n"
        (command,) = read_file(fix.encode())
        assert command.client_order_id == name
        screen = Console(file=io.StringIO(), width=400)
        screen.print(FittingTable(None, ORDERS, [listed]))
        assert f" {name} " in screen.file.getvalue()

        response = await http.delete(path_of_order(account, name))
        assert response.status_code == 200, response.text
        assert response.json()["order"] == {**listed, "quantity": "4", "leaves_quantity": "0", "status": "canceled"}


async def test_at_level_1_an_extended_id_is_rejected_with_advice_and_other_orders_still_run():
    service = MemoryNode(is_upgraded=False)
    service.execute(command_from_json(json.dumps({"op": "add_instrument", **ACME})))
    transport = httpx2.ASGITransport(NodeApp(service))
    async with httpx2.AsyncClient(transport=transport, base_url="http://localhost") as http:
        orders = [{"op": "new", **order(name)} for name in ("a1", "a/b", "x" * 37)]
        first, *refused = (await http.post("/v1/commands", json=orders)).json()
    assert first["order"]["client_order_id"] == "a1"
    for report in refused:
        assert (report["status"], report["reason"]) == ("rejected", "feature_not_enabled")
        assert "`raftbook cluster upgrade`" in report["detail"]
