# Compiled with mypyc.
"""Strict parsing of a client's frames on the stream. Each frame is one request. An error says what to send."""

from collections.abc import Mapping, Sequence
from functools import lru_cache, reduce
from operator import or_
from typing import Any, Final, NamedTuple

import cbor2
import msgspec
from msgspec import UNSET

from raftbook.basics.near_names import nearest
from raftbook.errors import InvalidCommandError, ProblemError
from raftbook.formats.json import (
    DEFAULT_ACCOUNT,
    MAX_COMMAND_JSON_BYTES,
    OPERATIONS,
    fields_from_json,
    value_of_field,
)
from raftbook.formats.json.form_reader import command_from_values
from raftbook.formats.json.forms import Form, form_of
from raftbook.formats.json.market import AT_ONCE_MS, BALANCES, ORDERS, POSITIONS, TAPE
from raftbook.formats.json.typed.iso_times import LEAST_TIME
from raftbook.records.feed import (
    AccountBalances,
    AccountFills,
    AccountOrders,
    AccountPositions,
    Channel,
    MarketChannel,
    TapeChannel,
)
from raftbook.records.feed.channels import MARKET_CHANNELS
from raftbook.serving.api.reading.body import fields_from_cbor
from raftbook.serving.api.reading.query import (
    ACCOUNT,
    SUBMIT_PARAMETERS,
    SYMBOL,
    Parameter,
    by_name,
    choice_parameter,
    integer_parameter,
    read_stamp,
    read_values,
    submission_wait_s,
)
from raftbook.serving.api.stream.answers import CborId
from raftbook.serving.server.formats.frames import Encoding
from raftbook.serving.server.formats.problems import malformed
from raftbook.serving.service.request import CommandRequest, random_client_order_id
from raftbook.vocabulary.commands import Trait, ops_with
from raftbook.vocabulary.fields import alternatives
from raftbook.vocabulary.stamps import Stamp

MAX_REQUEST_ID_BYTES: Final = 256

_CHANNEL: Final = (
    choice_parameter("channel", "What to hear of.", (*MARKET_CHANNELS, ORDERS, BALANCES, POSITIONS, TAPE))._replace(
        required=True
    ),
    SYMBOL,
    ACCOUNT,
)
_PARAMETERS: Final[Mapping[str, Mapping[str, Parameter]]] = {
    "subscribe": by_name(
        *_CHANNEL,
        integer_parameter("from_sequence", "The last sequence that the client knows."),
        integer_parameter("interval_ms", "The least time between two messages.", minimum=AT_ONCE_MS, maximum=10_000),
        choice_parameter("books", "Which books the snapshot of the tape has.", ("all", "live")),
        choice_parameter("events", "Which events the channel orders has.", ("all", "fills")),
    ),
    "unsubscribe": by_name(*_CHANNEL),
    "ping": {},
    "watch_cluster": {},
    "watch_checkpoints": {},
    "cancel_on_disconnect": by_name(ACCOUNT._replace(required=True)),
    "authenticate": by_name(
        integer_parameter("timestamp", "When the client signed, in nanoseconds since the epoch."),
        *[Parameter(name, {"type": "string"}, "text") for name in ("key_id", "nonce", "signature", "token")],
    ),
}
_SUBMIT: Final = by_name(*SUBMIT_PARAMETERS)
_ALL_OPERATIONS: Final = (*_PARAMETERS, *OPERATIONS)

NO_REQUEST_ID: Final = UNSET


class Frame(NamedTuple):
    """The fields of a frame. `request_id` is sent back unchanged. It is NO_REQUEST_ID if the frame has none."""

    op: str
    fields: dict[str, object]
    request_id: Any
    encoding: Encoding


_ENVELOPE: Final[Any] = msgspec.defstruct(
    "Envelope",
    [
        ("request_id", msgspec.Raw, NO_REQUEST_ID),
        ("wait", str | None, None),
        ("wait_s", float | None, None),
        ("stamp", str | None, None),
    ],
    bases=(Form,),
    kw_only=True,
)
_PLAIN_OPERATIONS: Final = sorted(ops_with(Trait.OWN_ACCOUNTS) - {"new_list"})
"""The frequent commands, which a node takes as they are. It checks the exits of a list first."""
_PLAIN_FRAMES: Final[Any] = reduce(or_, [form_of(op, _ENVELOPE) for op in _PLAIN_OPERATIONS])
_decode_plain_frame: Final = msgspec.json.Decoder(_PLAIN_FRAMES).decode
_ID_AT: Final[int] = _ENVELOPE.__struct_fields__.index("request_id")
_JSON: Final = Encoding.JSON
_random_id: Final = random_client_order_id
_values_of: Final = msgspec.structs.astuple


def read_plain_commands(messages: Sequence[bytes], first: int, account: str) -> list[CommandRequest]:
    """Parses `messages` from index `first` on, and stops at the first one that `read_plain_command` cannot parse."""
    requests = []
    for place in range(first, len(messages)):
        request = read_plain_command(messages[place], account)
        if request is None:
            break
        requests.append(request)
    return requests


def read_plain_command(data: bytes, account: str = DEFAULT_ACCOUNT) -> CommandRequest | None:
    """The fast path: decodes a JSON order, cancel or transfer in one pass, with the same checks as any command.

    Returns None for other frames and for invalid ones. Those go to `read_frame`, which finds the request id for the
    error.
    """
    if len(data) > MAX_COMMAND_JSON_BYTES:
        return None
    try:
        form = _decode_plain_frame(data)
        given = _values_of(form)
        command = command_from_values(type(form), given, _random_id, None, False, account)
        expire_time = getattr(command, "expire_time", None)
        if expire_time is not None and expire_time < LEAST_TIME:
            return None
        wait, wait_s = given[_ID_AT + 1], given[_ID_AT + 2]
        wait_s = _USUAL_WAIT_S if wait is None and wait_s is None else _known_wait_s(wait, wait_s)
        request_id = _id_text(given[_ID_AT])
        stamp = None if given[_ID_AT + 3] is None else read_stamp(given[_ID_AT + 3])
    except msgspec.DecodeError, UnicodeError, RecursionError, InvalidCommandError, ProblemError:
        return None
    return CommandRequest(command, wait_s, request_id, stamp) if len(request_id) <= MAX_REQUEST_ID_BYTES else None


def _id_text(request_id: Any) -> bytes:
    """Returns the bytes of a Raw JSON request id, or `null` if the frame has no id."""
    text: bytes = b"null" if request_id is NO_REQUEST_ID else b"" + request_id
    return text


def _kept_id(request_id: object) -> object:
    """Returns the request id in the form that is stored until the answer. Raises a 400 problem if it is too long."""
    if request_id is NO_REQUEST_ID:
        return request_id
    if isinstance(request_id, msgspec.Raw):
        size_bytes = len(request_id)
        request_id = request_id.copy()  # Without a copy, the whole frame would stay in memory.
    else:
        size_bytes = len(cbor2.dumps(request_id))
    if size_bytes > MAX_REQUEST_ID_BYTES:
        malformed("request_id", f"has {size_bytes} bytes; send at most {MAX_REQUEST_ID_BYTES}, such as a number")
    return request_id


def _wait_s(wait: object, wait_s: object) -> float:
    return submission_wait_s(read_values({"wait": wait, "wait_s": wait_s}, _SUBMIT), is_given=wait_s is not None)


_known_wait_s: Final = lru_cache(maxsize=64)(_wait_s)
_USUAL_WAIT_S: Final = _wait_s(None, None)


def read_frame(data: bytes, encoding: Encoding) -> Frame:
    """Parses a frame into its request. Raises InvalidCommandError, or a 400 problem."""
    fields: dict[str, object] = {}
    fields |= fields_from_json(data) if encoding is Encoding.JSON else fields_from_cbor(data)
    request_id = _kept_id(fields.pop("request_id", NO_REQUEST_ID))
    op = value_of_field(fields.pop("op", None))
    return Frame(op if isinstance(op, str) else "", fields, request_id, encoding)


def check_op(frame: Frame) -> None:
    """Raises a 400 problem if the operation is unknown."""
    if frame.op not in _ALL_OPERATIONS:
        near = nearest(frame.op, _ALL_OPERATIONS)
        hint = f"did you mean {' or '.join(near)}?" if near else f"expected {alternatives(_ALL_OPERATIONS)}"
        malformed("op", f"{'unknown operation' if frame.op else 'missing'}; {hint}")


def read_fields(frame: Frame) -> dict[str, Any]:
    """Validates and returns the fields of a request that is not a command. Raises a 400 problem."""
    check_op(frame)
    return read_values({name: value_of_field(value) for name, value in frame.fields.items()}, _PARAMETERS[frame.op])


def channel_in(fields: Mapping[str, Any]) -> Channel:
    name, symbol, account = fields["channel"], fields["symbol"], fields["account"]
    if name != TAPE and fields.get("books") is not None:
        malformed("books", f"only the channel tape takes it; leave it out for {name}")
    if name != ORDERS and fields.get("events") is not None:
        malformed("events", f"only the channel orders takes it; leave it out for {name}")
    if name in (ORDERS, BALANCES, POSITIONS) and account is None:
        malformed("account", f"missing; name the account whose {name} you want")
    if name in (BALANCES, POSITIONS):
        if symbol is not None:
            malformed("symbol", f"{name} are of an account; leave it out")
        return AccountBalances(account) if name == BALANCES else AccountPositions(account)
    if name == ORDERS:
        if fields.get("interval_ms") is not None:
            malformed("interval_ms", "not available for the orders channel, which sends each change at once")
        return AccountFills(account, symbol) if fields.get("events") == "fills" else AccountOrders(account, symbol)
    if account is not None:
        malformed(
            "account", f"only the channels orders, balances and positions take an account; leave it out for {name}"
        )
    if name == TAPE:
        if symbol is not None:
            malformed("symbol", "the tape has all instruments; leave it out")
        return TapeChannel(wants_live=fields.get("books") == "live")
    if symbol is None:
        malformed("symbol", f'missing; name the instrument, as in {{"channel":"{name}","symbol":"ACME"}}')
    return MarketChannel(name, symbol)


def label_of(frame: Frame) -> object:
    """Returns the `CommandRequest.label` of a command, which gives its answer the request id and the encoding."""
    return _id_text(frame.request_id) if frame.encoding is _JSON else CborId(shown_request_id(frame.request_id))


def shown_request_id(request_id: object) -> object:
    return None if request_id is NO_REQUEST_ID else request_id


def is_command(frame: Frame) -> bool:
    """Whether the frame is a command.

    A stamped frame with an unknown `op` counts as a command too, since its refusal must use up the stamp's number.
    """
    return frame.op in OPERATIONS or ("stamp" in frame.fields and frame.op not in _PARAMETERS)


def command_fields(frame: Frame) -> tuple[dict[str, object], float, Stamp | None]:
    """The fields of the command, how long to wait for its report, and its stamp."""
    fields = dict(frame.fields)
    wait, wait_s, stamp = [value_of_field(fields.pop(name, None)) for name in ("wait", "wait_s", "stamp")]
    return fields, _wait_s(wait, wait_s), read_stamp(stamp)
