"""What schemathesis cannot know of a node from its OpenAPI document."""

import json
import re
from typing import Any

import cbor2
import schemathesis
from schemathesis.openapi.checks import RejectedPositiveData

from raftbook.formats.json.fields import expected_of
from raftbook.formats.json.numbers import parse_number
from raftbook.formats.json.typed.spellings import value_of
from raftbook.vocabulary.fields import ANY_NUMBER
from raftbook.vocabulary.stamps import MAX_NUMBER, MAX_SENDER, STAMP_PATTERN, Stamp
from raftbook.vocabulary.types import TIME_ZONE_PATTERN, Number

LONGEST_WAIT_S = 0.05
"""Where a request would wait for what never comes, it shall not take long to find out."""


@schemathesis.serializer("application/cbor")
def to_cbor(_context: Any, value: Any) -> bytes:
    return cbor2.dumps(value)


@schemathesis.deserializer("application/cbor")
def from_cbor(_context: Any, response: Any) -> Any:
    return cbor2.loads(response.content)


@schemathesis.hook
def before_call(_context: Any, case: Any, _kwargs: Any) -> None:
    """What JSON Schema cannot say: which parameters go without each other, and how numbers are written."""
    case.body = as_written(case.body)
    if case.path == "/v1/ledger":  # Only a key for one account can leave it out.
        case.query = {"account": "alice", **(case.query or {})}
    for body in case.body if isinstance(case.body, list) else [case.body]:
        payer = body.get("from_account") if isinstance(body, dict) else None
        if isinstance(payer, str) and payer == body.get("to_account"):  # A payment needs two accounts.
            body["to_account"] = "bob" if payer == "alice" else "alice"
    query = case.query
    if not query:
        return
    if "owner" in query:
        query.setdefault("reference", "w1")
    if "reference" in query and case.path != "/v1/dry-run":
        query.setdefault("account", "alice")
    if query.keys() & {"symbol", "question", "all"}:
        query.pop("ended", None)
    if case.path == "/v1/positions" and "ruled_out" in query:
        case.query = query = {"account": "alice", "symbol": "ACME", **query}
    if isinstance(query.get("request"), str):  # In a URL, a long text outside ASCII would exceed the header's limit.
        query["request"] = query["request"].encode("ascii", "replace").decode()
    if stamp := STAMP_PATTERN.fullmatch(str(query.get("stamp"))):
        query["stamp"] = stamp_in_range(*map(int, stamp.groups())).text()
    if "at_least" in query:
        query.pop("consistency", None)
    if query.keys() & {"at_least", "cursor"}:
        query.setdefault("wait_s", LONGEST_WAIT_S)
    if case.path == "/v1/orders" and query.keys() & {"sort", "cursor", "from_time", "to_time"}:
        query["status"] = "closed"
    if case.path == "/v1/orders" and query.get("status") == "closed":
        query.pop("from_order_id", None)
    for name in query.keys() & {"from_time", "to_time", "since", "before"}:
        if isinstance(query[name], str):  # RFC 3339 allows more digits than nanoseconds have.
            query[name] = re.sub(r"(\.[0-9]{9})[0-9]+", r"\1", query[name])
    if query.get("wait") == "pending":
        query.pop("wait_s", None)
    for name in ("account", "symbol"):
        if isinstance(case.body, dict) and name in case.body and name in query:
            del case.body[name]
    if is_long_wait(query.get("wait_s")):
        query["wait_s"] = LONGEST_WAIT_S


@schemathesis.hook
def filter_failure(_context: Any, failure: Any, _case: Any, response: Any) -> bool:
    """A schema cannot say which names are symbols, which `cancel_all` refuses, or which times are in the future."""
    words = (b"so nothing was canceled; for the ", b"before: is in the future")
    return not (isinstance(failure, RejectedPositiveData) and any(one in response.content for one in words))


def stamp_in_range(sender: int, number: int, after: int, until: int) -> Stamp:
    """A pattern cannot say that `after` is below `number`, or that a batch needs further numbers."""
    number = 1 + number % (MAX_NUMBER // 2)
    return Stamp(min(sender, MAX_SENDER), number, after % number, min(until, MAX_SENDER))


def is_long_wait(value: Any) -> bool:
    """Whether it is a wait that the node would accept, and longer than ours."""
    try:
        return LONGEST_WAIT_S < float(value) <= 60
    except TypeError, ValueError:
        return False


def as_written(value: Any, field: str = "") -> Any:
    """Nobody writes 21.0 for the integer 21, integers that CBOR must tag, or prices with more digits than there are."""
    if isinstance(value, dict):
        return {name: as_written(member, str(name)) for name, member in value.items()}
    if isinstance(value, list):
        return [as_written(member) for member in value]
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    if isinstance(value, str | int) and value_of(field, str(value)) != str(value):
        return "no spelling"  # A node understands "Buy" and "LMT", which the document leaves out.
    if field == "time_zone" and isinstance(value, str) and TIME_ZONE_PATTERN.fullmatch(value):
        return "Europe/Berlin"  # The schema cannot list the zones that a node knows.
    if field in ("price", "stop_price") and is_only_for_contracts(value):
        return "1"
    if isinstance(value, int) and not isinstance(value, bool):
        return max(-(2**63), min(value, 2**63))  # Still more than anything may be.
    if "decimal number" in (expected_of(field) or "") and has_too_many_digits(value):
        digit = "1" if re.match("-?[0.]*[1-9]", str(value)) else "0"
        return as_written(f"-{digit}" if str(value).startswith("-") else digit, field)
    return value


def is_only_for_contracts(value: Any) -> bool:
    """Whether it is a price of zero or less. The schema allows it, but most symbols are no contracts."""
    price = parse_number(json.dumps(value).encode(), ANY_NUMBER)
    return isinstance(price, Number) and price[0] <= 0


def has_too_many_digits(value: Any) -> bool:
    """Whether it fits the schema of a decimal number, and is refused for its digits alone."""
    text = json.dumps(value).encode()
    problem = str(parse_number(text, ANY_NUMBER))
    return (
        " has more " in problem
        or problem.startswith("a value of ")
        or (isinstance(value, str) and " is too large " in problem)
    )


@schemathesis.check
def unavailable_only_for_want_of_time(_context: Any, response: Any, _case: Any) -> None:
    """A healthy node answers 503 only to who does not give it time."""
    if response.status_code == 503:
        code = response.json()["code"]
        assert code in ("outcome_unknown", "not_caught_up", "no_quorum"), f"a healthy node answered 503 {code}"
