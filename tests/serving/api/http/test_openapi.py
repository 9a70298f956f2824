"""The interface described: its OpenAPI document, and a real node held against it by schemathesis."""

import ast
import json
import re
import subprocess
import sys
from contextlib import nullcontext
from itertools import product

import pytest

from raftbook.errors import InvalidCommandError
from raftbook.formats.json import OPERATIONS, command_from_json
from raftbook.formats.json.admission import mistaken_time
from raftbook.formats.json.decimals import Decimals
from raftbook.formats.json.forms import FORMS
from raftbook.formats.json.typed.spellings import value_of
from raftbook.serving.api.http import problem_codes
from raftbook.serving.api.http.endpoint import EndpointRoute
from raftbook.serving.api.http.problem_codes import REFUSALS
from raftbook.serving.process.node_app import NodeApp
from raftbook.vocabulary.types import EventKind, LegType, Reason
from tests.fuzzing.__main__ import PROJECT_FOLDER
from tests.support.memory_node import MemoryNode
from tests.support.openapi_check import OpenApiCheck
from tests.support.sample_orders import bracket
from tests.support.serving.venue import own_scripts

FILES_AND_STREAM = {
    "/",
    "/admin",
    "/questions",
    "/ranking",
    "/assets/{name:path}",
    "/v1/stream",
    "/docs",
}
"""What is no operation: the pages, and the WebSocket."""


@pytest.fixture
async def document(http):
    return (await http.get("/openapi.json")).json()


async def test_every_route_is_described_except_static_files_and_the_stream(document):
    app = NodeApp(MemoryNode())
    routes = app.interfaces[-1].routes

    described = {(path, method.upper()) for path, operations in document["paths"].items() for method in operations}

    assert {route.path for route in routes if not isinstance(route, EndpointRoute)} <= FILES_AND_STREAM
    assert described == {(route.path, route.declared.method) for route in routes if isinstance(route, EndpointRoute)}


@pytest.mark.wide
def test_every_problem_code_that_is_raised_is_documented():
    """The stream's own errors are its protocol's, and not answers of the HTTP interface."""
    tables = [table for name, table in vars(problem_codes).items() if name.isupper() and isinstance(table, dict)]
    named = {(status, code) for table in tables for status, codes in table.items() for code in codes}
    files = [
        path
        for name in ("server", "service", "api")
        for path in PROJECT_FOLDER.glob(f"raftbook/serving/{name}/**/*.py")
    ]
    raised = {
        (call.args[0].value, call.args[1].value)
        for file in files
        if file.parent.name not in ("stream", "feeds", "shards", "instance")
        for call in ast.walk(ast.parse(file.read_text()))
        if isinstance(call, ast.Call) and getattr(call.func, "id", "") == "ProblemError"
        if isinstance(call.args[0], ast.Constant) and isinstance(call.args[1], ast.Constant)
    }

    assert len(raised) > 15
    assert raised - named == {(429, "too_many_subscriptions")}


async def test_every_operation_has_a_unique_id_and_a_summary(document):
    names = [operation["operationId"] for path in document["paths"].values() for operation in path.values()]

    assert len(names) == len(set(names))
    assert all(operation["summary"] for path in document["paths"].values() for operation in path.values())


async def test_every_command_and_every_event_is_described(document):
    schemas = document["components"]["schemas"]

    def tags(field):
        return {
            schema["properties"][field]["const"]
            for schema in schemas.values()
            if "const" in schema.get("properties", {}).get(field, {})
        }

    assert tags("op") == set(OPERATIONS)
    assert tags("event") == {kind.label for kind in EventKind}
    assert set(REFUSALS) < {reason.value for reason in Reason}


COMMANDS = [
    {"op": "new", "symbol": "ACME", "side": "buy", "quantity": "5", "price": "100.25"},
    {"op": "cancel", "order_id": 1},
    {"op": "cancel", "client_order_id": "a1"},
    {"op": "cancel_all"},
    {"op": "replace", "order_id": 1, "quantity": "4"},
    {"op": "add_instrument", "symbol": "ACME", "price_decimals": 2, "quantity_decimals": 0},
    {"op": "set_status", "symbol": "ACME", "status": "halted"},
    {"op": "uncross", "symbol": "ACME"},
    {"op": "tick"},
    {
        "op": "create_key",
        "key_id": "k3m9x2p7",
        "name": "desk",
        "role": "trade",
        "public_key": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo",
    },
    {"op": "revoke_key", "key_id": "k3m9x2p7"},
    {"op": "raise_level", "level": 2},
    {"op": "add_node", "node_id": "n4", "peer_address": "10.0.0.4:7101", "api_address": "10.0.0.4:8101"},
    {"op": "promote_node", "node_id": "n4"},
    {"op": "remove_node", "node_id": "n4"},
    {"op": "add_asset", "asset": "USD", "decimals": 4},
    {"op": "deposit", "account": "alice", "asset": "USD", "amount": "100.00", "reference": "w1"},
    {"op": "withdraw", "account": "alice", "asset": "USD", "amount": "100.00", "reference": "w1"},
    {"op": "transfer", "account": "alice", "to_account": "bob", "asset": "USD", "amount": "5", "reference": "w1"},
    {"op": "set_fees", "symbol": "ACME", "maker_fee": "-0.05", "taker_fee": "0.1"},
    {"op": "set_credit", "account": "alice", "asset": "USD", "credit_limit": "500"},
    {"op": "set_account_status", "account": "alice", "status": "blocked"},
    {"op": "cancel_after", "timeout_s": 60},
    {"op": "new_list", **bracket()},
]
DECIMALS = [
    *("0", "0.0", "00", "1.", ".5", "-1", "-0", "+1", "5", "05", "0.01", "100.25", "0.000017", "1_000", "0x10", "NaN"),
    *("1e5", "1E+2", "1e-05", "0e5", "0.0e5", "1e-18", "1e-19", "1e999", "1e9999"),
    *("0.000000000000000001", "0.0000000000000000001", "999999999999999999", "1234567890123456789"),
    *("9223372036854775807", "9223372036854775808", "9.223372036854775807", "9.223372036854775808"),
]
VALUES = [
    *DECIMALS,
    *("", " 1", "1\n", "1" * 19, "1" * 62, "1" * 63, "0." + "1" * 60, "0." + "1" * 61),
    *(0, 1, 2, 8, 18, 19, -1, 2**63 - 1, 2**63, 0.01, 0.000017, 100.25, 1e-18, 1.5e-18, 1e-19, 1e19, -0.5),
    *(60, 86_400, 86_400.5, 86_401),
    *(
        None,
        True,
        False,
        [],
        {},
        ["a"],
        ["*"],
        ["a", "a"],
        ["a", "*"],
        ["a b"],
        [1],
        list("abcdefgh"),
        list("abcdefghi"),
    ),
    *(
        "a",
        "A",
        "a" * 7,
        "a" * 8,
        "a" * 24,
        "a" * 25,
        "a" * 32,
        "a" * 33,
        "a" * 36,
        "a" * 37,
        "a" * 43,
        "a" * 64,
        "a" * 65,
    ),
    *("a.b", "a_b", "a-b", "a:b", "a@b", "a b", "a/b", "ä", "a\n", "a\0", "*", "\u0661"),
    *(
        "buy",
        "Buy",
        "limit",
        "stop_limit",
        "gtc",
        "day",
        "none",
        "cancel_both",
        "trading",
        "auction",
        "closed",
        "admin",
    ),
]


class OnlyContracts(Decimals):
    """The schema allows each price that some instrument allows."""

    def may_be_for_contract(self, _command, /):
        return True


@pytest.mark.parametrize("command", COMMANDS, ids=lambda command: command["op"])
@pytest.mark.campaign
@pytest.mark.real_loop
async def test_a_field_accepts_exactly_the_values_that_its_schema_allows(document, command):
    """But for what JSON Schema cannot say: digits that do not fit 64 bits, more than 18 decimals."""
    check = OpenApiCheck(document)
    form = {"$ref": f"#/components/schemas/{FORMS[command['op']].__name__}"}
    assert check.fault_of_document(form, command) is None
    differing = []
    for name in document["components"]["schemas"][FORMS[command["op"]].__name__]["properties"]:
        for value in VALUES:
            if value_of(name, str(value)) != str(value):
                continue  # Another spelling, such as "Buy": it is understood, and the schema has raftbook's own alone.
            changed = {**command, name: value}
            fits = check.fault_of_document(form, changed) is None
            try:
                read = command_from_json(
                    json.dumps(changed),
                    generate_client_order_id=lambda: "gw-1",
                    admit=lambda command, _: command,
                    decimals=OnlyContracts(),
                )
                if mistake := mistaken_time(read):
                    raise mistake
            except InvalidCommandError as error:
                if fits and not re.search(r"has more than 18 decimal places|is too large for", str(error)):
                    differing.append(f"{name}: {value!r} fits, and is refused: {error}")
            else:
                if not fits:
                    differing.append(f"{name}: {value!r} is taken, and does not fit")
    assert not differing, "\n".join(differing)


async def test_the_order_list_schema_and_the_parser_agree_on_which_orders_need_a_size(document):
    check, form = OpenApiCheck(document), {"$ref": "#/components/schemas/NewListForm"}
    sizes = [
        {},
        {"quantity": "1"},
        {"spend": "1"},
        {"quantity": "1", "proceeds": "1"},
        {"quantity": "1", "price": None},
    ]
    for list_type, first, second in product(("oco", "oto"), sizes, sizes):
        orders = [{"side": "buy", **first}, {"side": "buy", **second}]
        command = {"op": "new_list", **bracket(list_type=list_type, orders=orders)}
        fits = check.fault_of_document(form, command) is None
        with nullcontext() if fits else pytest.raises(InvalidCommandError):
            command_from_json(json.dumps(command))


async def test_the_reference_page_loads_only_files_that_the_node_serves(http):
    page = await http.get("/docs")

    assert page.headers["content-type"] == "text/html; charset=utf-8"
    policy = page.headers["content-security-policy"]
    assert "default-src 'none'" in policy
    assert f"script-src {own_scripts(page)};" in policy
    named = re.findall(r'(?:src|href)="([^"]+)"', page.text)
    assert {name.startswith("/") for name in named} == {True}
    for name in named:
        assert (await http.get(name)).status_code == 200, name


@pytest.mark.long
def test_schemathesis_finds_no_issues_in_a_running_node():
    """A short run with all checks; `make fuzz-api` makes long ones. A finding prints how to repeat it."""
    command = [sys.executable, "-m", "tests.fuzzing", "--seed", "1", "--max-examples", "4", "--no-shrink"]

    ended = subprocess.run(
        [*command, "--phases", "examples,fuzzing,stateful"],
        cwd=PROJECT_FOLDER,
        capture_output=True,
        text=True,
        check=False,
    )

    assert ended.returncode == 0, ended.stdout[-6000:] + ended.stderr[-2000:]
    assert "No issues found" in ended.stdout


async def test_the_schema_and_the_parser_agree_on_the_fields_of_each_kind_of_leg(document):
    check, form = OpenApiCheck(document), {"$ref": "#/components/schemas/TransferListForm"}
    values = {"asset": ["USD"], "amount": ["1", "0.0"], "to_account": ["bob"], "hold": ["h"]}
    values |= {"keep_rest": [True, False], "expire_time": [2**61]}
    for op, *chosen in product(LegType, *([None, *some] for some in values.values())):
        leg = {"op": op.label, **{name: one for name, one in zip(values, chosen, strict=True) if one is not None}}
        command = {"op": "transfer_list", "account": "ann", "reference": "r", "legs": [leg]}
        with nullcontext() if check.fault_of_document(form, command) is None else pytest.raises(InvalidCommandError):
            command_from_json(json.dumps(command))
