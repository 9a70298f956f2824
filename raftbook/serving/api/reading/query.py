"""Strict parsing of parameters. Each is declared once. An error names the parameter and says what to send."""

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple, cast

from starlette.requests import Request

from raftbook.basics.near_names import check_known, nearest
from raftbook.formats.json.fields import MAX_VALID_FOR_S, expected_of
from raftbook.formats.json.typed.iso_times import LEAST_TIME, parse_bound
from raftbook.queries.listings import check_listed
from raftbook.queries.venue import assets_of
from raftbook.serving.server.formats.problems import malformed
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.serving.service.request import SUBMISSION_WAIT_S
from raftbook.vocabulary.fields import alternatives, pattern_of
from raftbook.vocabulary.stamps import STAMP_FORM, STAMP_PATTERN, Stamp, parse_stamp
from raftbook.vocabulary.types import (
    CLIENT_ORDER_ID_PATTERN,
    IDENTIFIER_PATTERN,
    KEY_ID_PATTERN,
    MAX_INTEGER,
    NODE_ID_PATTERN,
    SYMBOL_PATTERN,
    Side,
)

ORIGIN_PATTERN: Final = re.compile(r"[A-Za-z0-9._:\-]{1,96}", re.ASCII)
SENDER_PATTERN: Final = re.compile(f"{IDENTIFIER_PATTERN.pattern}(?:@{IDENTIFIER_PATTERN.pattern})?", re.ASCII)
MAX_WAIT_S: Final = 60.0
READ_WAIT_S: Final = 5.0

_NUMBER: Final = re.compile(r"[0-9]{1,19}(\.[0-9]{1,20})?(?:e[+-]?[0-9]{1,3})?", re.ASCII | re.IGNORECASE)
TRUE: Final = ("", "true", "1")
TIME_FORMS: Final = (
    "Nanoseconds since the epoch, an ISO 8601 time with its offset, or a date, which means its start in UTC."
)
_TIMES: Final = [
    {"type": "integer", "minimum": LEAST_TIME, "maximum": MAX_INTEGER},
    {"type": "integer", "minimum": 0, "maximum": 1},
    {"type": "string", "format": "date-time"},
    {"type": "string", "format": "date"},
]


class Parameter(NamedTuple):
    """A parameter of a path, a query or a request on the stream.

    `schema` is JSON Schema. `limit` names the setting in [limits] that is its maximum; the handler must check that.
    `expectation` describes a valid value in error messages, if the other fields are not enough for that.
    """

    name: str
    schema: Mapping[str, Any]
    description: str
    required: bool = False
    limit: str | None = None
    expectation: str = ""

    def read(self, value: object) -> Any:
        """Validates and returns `value`. A number may be given as text. Raises a 400 problem."""
        schema = self.schema
        if schema.get("anyOf") is _TIMES:
            return self._read_time(str(value))
        if "maximum" in schema and isinstance(value, str) and _NUMBER.fullmatch(value):
            value = int(value) if value.isdecimal() else float(value)
        if "enum" in schema:
            is_right = value in schema["enum"]
        elif schema["type"] == "string":
            is_right = isinstance(value, str) and re.fullmatch(schema.get("pattern", "(?s:.*)"), value) is not None
        else:
            is_number = type(value) is int or (type(value) is float and schema["type"] == "number")
            is_right = is_number and schema.get("minimum", 0) <= cast("float", value) <= schema["maximum"]
            is_right = is_right and value != schema.get("exclusiveMinimum")
        if not is_right:
            near = nearest(value, schema.get("enum", ())) if isinstance(value, str) else []
            hint = f"; did you mean {' or '.join(near)}?" if near else ""
            malformed(self.name, f"{_shown(value)} is not valid; expected {self.expected()}{hint}", near=near)
        return value

    def _read_time(self, text: str) -> int:
        try:
            return parse_bound(text if len(text) <= 64 else f"{text[:64]}…")
        except ValueError as error:
            malformed(self.name, f"{error}{'; in a URL, write + as %2B' if ' ' in text else ''}")

    def expected(self) -> str:
        schema = self.schema
        if "enum" in schema:
            return alternatives(word for word in schema["enum"] if word)
        if schema.get("type") == "integer":
            return f"a whole number from {schema['minimum']} to {schema['maximum']}"
        if "minimum" in schema:
            return f"a number of seconds from {schema['minimum']} to {schema['maximum']:g}"
        described = f"{self.description[0].lower()}{self.description[1:].removesuffix('.')}"
        return self.expectation or expected_of(self.name) or described


def integer_parameter(
    name: str, description: str, *, minimum: int = 0, maximum: int = MAX_INTEGER, default: int | None = None
) -> Parameter:
    schema = {"type": "integer", "minimum": minimum, "maximum": maximum}
    return Parameter(name, schema if default is None else {**schema, "default": default}, description)


def time_parameter(name: str, description: str, default: int | None) -> Parameter:
    """Declares a time. Without a default, it is required."""
    schema = {"anyOf": _TIMES} if default is None else {"anyOf": _TIMES, "default": default}
    return Parameter(name, schema, f"{description} {TIME_FORMS}", required=default is None)


def seconds_parameter(name: str, description: str, default: float) -> Parameter:
    return Parameter(
        name, {"type": "number", "minimum": 0, "maximum": MAX_WAIT_S, "default": default}, f"{description} In seconds."
    )


def choice_parameter(name: str, description: str, choices: Iterable[str], default: str | None = None) -> Parameter:
    schema: dict[str, object] = {"type": "string", "enum": list(choices)}
    return Parameter(name, schema if default is None else {**schema, "default": default}, description)


def flag_parameter(name: str, description: str) -> Parameter:
    """Declares a flag. `?name`, `?name=true` and `?name=1` set it; TRUE holds these values."""
    return Parameter(name, {"type": "string", "enum": [*TRUE, "false", "0"], "default": "false"}, description)


def _text_parameter(name: str, pattern: re.Pattern[str], example: str, description: str) -> Parameter:
    schema = {"type": "string", "pattern": pattern_of(pattern.pattern), "examples": [example]}
    return Parameter(name, schema, description)


ACCOUNT: Final = _text_parameter("account", IDENTIFIER_PATTERN, "alice", "The account.")
SYMBOL: Final = _text_parameter("symbol", SYMBOL_PATTERN, "ACME", "The instrument.")
ASSET: Final = _text_parameter("asset", SYMBOL_PATTERN, "USD", "The asset.")
SIDES: Final[Mapping[str, Side]] = {side.label: side for side in Side}
SIDE: Final = choice_parameter("side", "Only buy orders or only sell orders.", SIDES)

VALID_FOR: Final = Parameter(
    "valid_for_s",
    {"type": "number", "exclusiveMinimum": 0, "maximum": MAX_VALID_FOR_S},
    "How many seconds the command may wait for execution, counted from when the node receives it.",
)

ACCEPT_HISTORY_LOSS: Final = flag_parameter("accept_history_loss", "Do it even if a part of the history is lost.")

STAMP: Final = Parameter(
    "stamp",
    {"type": "string", "pattern": pattern_of(STAMP_PATTERN.pattern)},
    "The stamp of the first command, as `SENDER.NUMBER.AFTER.UNTIL`. The others get the next numbers. A stamped "
    "command can be sent again to any node: it runs once, and each copy gets the first report.",
    expectation=STAMP_FORM,
)


def read_stamp(value: object) -> Stamp | None:
    """Reads the stamp of a query or a frame, if it has one. Raises a 400 problem."""
    try:
        return None if value is None else parse_stamp(value)
    except ValueError:
        malformed("stamp", f"{_shown(value)} is not valid; expected {STAMP_FORM}")


READ_PARAMETERS: Final = (
    choice_parameter(
        "consistency",
        "`local` reads the state of this node as it is. If the node is cut off from the majority, the header "
        "`Raftbook-Stale-Since` gives the time (ns) since which the state may be out of date. `linearizable` "
        "includes everything that was ordered before the request; this needs a majority.",
        ("local", "linearizable"),
        "local",
    ),
    integer_parameter(
        "at_least", "Wait until this node has applied the log up to this index. Cannot be combined with `consistency`."
    ),
    seconds_parameter("wait_s", "How long to wait for that state.", READ_WAIT_S),
)
SUBMIT_PARAMETERS: Final = (
    choice_parameter(
        "wait",
        "`committed`: answer when the command has been executed. `pending`: answer as soon as the node has taken it.",
        ("committed", "pending"),
        "committed",
    ),
    seconds_parameter(
        "wait_s", "How long to wait for the execution. Cannot be combined with `wait=pending`.", SUBMISSION_WAIT_S
    ),
)

BY_ID: Final = "/v1/orders/{order_id}"
BY_CLIENT_ID: Final = "/v1/orders/by-client-id/{account}/{client_order_id:path}"
"""The `:path` converter is needed because a client order id may contain `/`."""

PATH_PARAMETERS: Final[Mapping[str, Parameter]] = {
    parameter.name: parameter._replace(required=True)
    for parameter in (
        SYMBOL,
        ACCOUNT,
        _text_parameter("client_order_id", CLIENT_ORDER_ID_PATTERN, "a1", "The id that the client gave the order."),
        integer_parameter("order_id", "The order id from the report of the order.", minimum=1),
        _text_parameter("origin", ORIGIN_PATTERN, "n1.1", "The `origin` from the report of the submission."),
        _text_parameter(
            "key_id",
            KEY_ID_PATTERN,
            "1f0c8a52b7d94e36",
            "The id of the key: the part after the role, as in `rb_read_<key_id>_…`.",
        ),
        _text_parameter("sender", SENDER_PATTERN, "alice", "The client's SenderCompID, such as alice or alice@desk2."),
        _text_parameter("target", IDENTIFIER_PATTERN, "RAFTBOOK", "The client's TargetCompID, such as RAFTBOOK."),
        _text_parameter("question", SYMBOL_PATTERN, "RACE", "The name of the question."),
        integer_parameter("trade_id", "The id of the trade.", minimum=1),
        _text_parameter("node_id", NODE_ID_PATTERN, "n4", "The id of the node."),
        integer_parameter("sequence", "The `origin_sequence` from the report of the submission.", minimum=1),
    )
}


def by_name(*parameters: Parameter) -> Mapping[str, Parameter]:
    return {parameter.name: parameter for parameter in parameters}


def read_values(given: Mapping[str, object], known: Mapping[str, Parameter]) -> dict[str, Any]:
    """The value of each known parameter: the given one, its default, or None. Raises a 400 problem."""
    values = {name: parameter.schema.get("default") for name, parameter in known.items()}
    for name, value in given.items():
        if name not in known:
            near = nearest(name, known)
            hint = f"did you mean {' or '.join(near)}?" if near else f"expected {', '.join(known) or 'nothing'}"
            malformed(name[:64], f"not known here; {hint}", near=near)
        if value is not None:
            values[name] = known[name].read(value)
    for name, parameter in known.items():
        if parameter.required and values[name] is None:
            malformed(name, f"missing; expected {parameter.expected()}")
    return values


def submission_wait_s(values: Mapping[str, Any], *, is_given: bool) -> float:
    """Returns the seconds to wait for a command's execution, from the SUBMIT_PARAMETERS. `wait=pending` gives 0."""
    if values["wait"] == "committed":
        return float(values["wait_s"])
    if is_given:
        malformed("wait_s", "cannot be combined with wait=pending; leave one of them out")
    return 0.0


class Query:
    """The parameter values in a request's path and query. A missing parameter has its default, or is None."""

    def __init__(self, request: Request, known: Mapping[str, Parameter]) -> None:
        self.given: dict[str, str] = dict(request.path_params)
        for name, text in request.query_params.multi_items() if request.scope["query_string"] else ():
            if name in self.given:
                malformed(name[:64], "given more than once; give it once")
            self.given[name] = text
        self.values = read_values(self.given, known)

    def __contains__(self, name: object) -> bool:
        """Whether the request gives this parameter explicitly."""
        return name in self.given

    def __getitem__(self, name: str) -> Any:
        return self.values[name]

    def named_order(self) -> tuple[str | None, int | str]:
        """Returns the account, and the order id or client order id, that the request names."""
        return self["account"], self["order_id" if "order_id" in self else "client_order_id"]

    def submission_wait_s(self) -> float:
        return submission_wait_s(self.values, is_given="wait_s" in self)


async def settle_read(service: NodeExchangeService, query: Query, *, least_index: int = 0) -> int:
    """Waits until the node's state is as recent as the request demands, and has reached `least_index`.

    Returns the state's log index, which is valid until the caller's next await. Raises a 404 problem if the request's
    `symbol` or `asset` is unknown.
    """
    at_least, wait_s = query["at_least"], query["wait_s"]
    if at_least is not None and "consistency" in query:
        malformed("at_least", "cannot be combined with consistency; leave one of them out")
    is_linearizable = query["consistency"] == "linearizable"
    await service.catch_up(max(at_least or 0, least_index), is_linearizable=is_linearizable, wait_s=wait_s)
    state = service.reads.state
    if (symbol := query.values.get("symbol")) is not None:
        check_listed(state, symbol)
    if (asset := query.values.get("asset")) is not None:
        check_known("asset", asset, assets_of(state), "unknown_asset")
    return state.index


def _shown(value: object) -> str:
    """Formats `value` for an error message: shortened, with unprintable characters escaped."""
    if isinstance(value, list | dict):
        return "a list" if isinstance(value, list) else "a map"
    text = ascii(value)
    return text if len(text) <= 42 else f"{text[:41]}…{text[0]}"
