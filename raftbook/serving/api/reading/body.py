# Compiled with mypyc.
"""Strict parsing of request bodies in JSON or CBOR. The size of a body is checked first.

CBOR is converted to JSON, so that both formats share one set of checks.
"""

import io
from collections.abc import Callable, Iterable, Iterator
from typing import Final

import cbor2
import msgspec
from starlette.requests import Request

from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.errors import InvalidCommandError
from raftbook.formats.json import (
    command_from_fields,
    command_from_json,
    fields_from_json,
    value_of_field,
)
from raftbook.formats.json.commands import MAX_COMMAND_JSON_BYTES, Source, json_from_fields
from raftbook.formats.json.repeated_fields import repeated_field
from raftbook.serving.api.reading.query import ACCEPT_HISTORY_LOSS, TRUE, Query
from raftbook.serving.server.formats.bodies import read_body
from raftbook.serving.server.formats.media_types import CBOR, body_media_type
from raftbook.serving.server.formats.problems import malformed
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.http_callers import caller_of, service_of
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.serving.service.request import random_client_order_id
from raftbook.vocabulary.cbor import ARRAY, WITHOUT_TAGS
from raftbook.vocabulary.commands import Command

PART: Final = 250
"""The number of commands of an array that are parsed in one loop iteration. That takes 2 ms in JSON, 4 ms in CBOR."""

_MAX_DEPTH: Final = 4
"""The maximum nesting of CBOR. An array of flat maps needs two levels, and the orders of a list need two more."""
_BREAK: Final = b"\xff"
_INDEFINITE: Final = 31
_LENGTH_BYTES: Final = {24: 1, 25: 2, 26: 4, 27: 8}

_EMPTY_BODIES: Final = (b"", b"{}", b"[]", b'""', b"null", b"\xa0", b"\xf6")
"""The bodies that count as empty. The last two are CBOR's empty map and null."""
_array_decoder: Final = msgspec.json.Decoder(list[msgspec.Raw])


def command_reader(
    service: NodeExchangeService,
    caller: Caller,
    id_at: Callable[[int], Callable[[], str]] = lambda _: random_client_order_id,
) -> Callable[[Source, int], Command]:
    """Returns a function that parses a command of any kind, given its position. It raises InvalidCommandError."""
    admit, decimals = service.admission(caller), service.decimals(caller)
    return lambda data, at: command_from_json(data, generate_client_order_id=id_at(at), admit=admit, decimals=decimals)


async def read_command(
    request: Request, query: Query, op: str, service: NodeExchangeService, new_id: Callable[[], str]
) -> Command:
    """Parses the request as a command of kind `op`. Raises InvalidCommandError, or a 400, 413 or 415 problem."""
    body = await _read_object(request, service.limits)
    caller = caller_of(request.scope)
    admit, decimals = service.admission(caller), service.decimals(caller)
    if outside := _fields_outside(query):
        return command_from_fields(op, _joined(body, outside), admit=admit, decimals=decimals)
    return command_from_json(body, op, generate_client_order_id=new_id, admit=admit, decimals=decimals)


async def read_fields(request: Request, query: Query, limits: LimitsConfig) -> dict[str, object]:
    """Returns a command's raw fields, for forwarding. Raises the same errors as `read_command`."""
    return _joined(await _read_object(request, limits), _fields_outside(query))


async def read_document[ReadT](request: Request, limits: LimitsConfig, kind: type[ReadT]) -> ReadT:
    """Parses a body that is not a command into `kind`. Raises the same errors as `read_command`."""
    is_cbor = body_media_type(request) == CBOR
    body = await read_body(request.scope, request.receive, limits.max_body_bytes)
    try:
        return msgspec.convert(fields_from_cbor(body), kind) if is_cbor else msgspec.json.decode(body, type=kind)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        malformed("body", str(error)[:200])


async def read_array[ReadT](
    request: Request, limits: LimitsConfig, read: Callable[[Source, int], ReadT]
) -> list[ReadT | InvalidCommandError]:
    """Calls `read` on each element of the body's array and its position. Returns each result or InvalidCommandError.

    Raises an error if the body is not an array, or has too many elements.
    """
    is_cbor = body_media_type(request) == CBOR
    body = await read_body(request.scope, request.receive, limits.max_body_bytes)
    most = limits.max_commands_per_request
    found: list[ReadT | InvalidCommandError] = []
    for element in elements_from_cbor(body, most) if is_cbor else _elements_from_json(body, most):
        if found and len(found) % PART == 0:
            await service_of(request.scope).slices.yield_now()
        try:
            found.append(read(json_from_cbor(element) if is_cbor else element, len(found)))
        except InvalidCommandError as error:
            found.append(error)
    return found


def _elements_from_json(body: bytes, most: int) -> Iterable[object]:
    try:
        elements = _array_decoder.decode(body)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        problem = f'the body must be a JSON array of commands, such as [{{"op": "new", …}}]: {error}'
        raise InvalidCommandError(problem) from error
    if len(elements) > most:
        raise InvalidCommandError(f"the array has {len(elements)} commands; send at most {most} at a time")
    return elements


async def _read_object(request: Request, limits: LimitsConfig) -> bytes:
    """Returns the body as JSON. A DELETE may omit the body."""
    if request.method == "DELETE" and await has_no_fields(request, limits.max_body_bytes):
        return b"{}"
    is_cbor = body_media_type(request) == CBOR
    body = await read_body(request.scope, request.receive, limits.max_body_bytes)
    if is_cbor:
        return json_from_cbor(fields_from_cbor(body))
    # The check for repeated fields parses the body again. Skip it for new and replaced orders, which must be fast.
    is_order = request.method != "DELETE" and request.scope["path"].startswith("/v1/orders")
    if not is_order and len(body) <= MAX_COMMAND_JSON_BYTES and (fault := repeated_field(body)):
        raise InvalidCommandError(fault)
    return body


async def has_no_fields(request: Request, max_body_bytes: int) -> bool:
    """Whether the body is missing or empty. Some libraries send `{}` with every request, and PHP sends `[]`."""
    body = await read_body(request.scope, request.receive, max_body_bytes)
    return b"".join(body.split()) in _EMPTY_BODIES


def _fields_outside(query: Query) -> dict[str, object]:
    """The fields of a command that are in its path and query."""
    fields = {name: query[name] for name in query.given if name not in ("wait", "wait_s")}
    if (flag := ACCEPT_HISTORY_LOSS.name) in fields:
        fields[flag] = fields[flag] in TRUE
    return fields


def _joined(body: bytes, outside: dict[str, object]) -> dict[str, object]:
    fields = fields_from_json(body, may_add_op=False)
    for name, value in outside.items():
        if name in fields and str(value_of_field(fields[name])) != str(value):
            malformed(name, "the path or the query has another value for this; leave it out of the body")
    return {**fields, **outside}


# --- CBOR -------------------------------------------------------------------------------------------------------------


def fields_from_cbor(data: bytes) -> dict[str, object]:
    """The fields of one CBOR map. Raises InvalidCommandError."""
    stream = io.BytesIO(data)
    fields = _next_value(stream)
    if stream.tell() != len(data):
        raise InvalidCommandError("there are extra bytes after the CBOR map; send only one map")
    return _checked_fields(fields)


def elements_from_cbor(data: bytes, most: int) -> Iterator[object]:
    """Yields the elements of a CBOR array, decoded one at a time. Raises InvalidCommandError if the array is invalid.

    An array either has its length in its header, or ends with a break byte (RFC 8949, section 3).
    """
    length = data[0] - ARRAY if data else -1
    length_bytes = _LENGTH_BYTES.get(length, 0)
    is_indefinite = length == _INDEFINITE
    if not (0 <= length < 24 or length_bytes or is_indefinite):
        raise InvalidCommandError("the body must be one CBOR array of commands")
    if length_bytes:
        length = int.from_bytes(data[1 : 1 + length_bytes], "big")
    stream = io.BytesIO(data)
    stream.seek(1 + length_bytes)
    count = 0
    while data[stream.tell() : stream.tell() + 1] != _BREAK if is_indefinite else count < length:
        count += 1
        if max(count, 0 if is_indefinite else length) > most:
            raise InvalidCommandError(f"the array has more than {most} commands; send at most {most} at a time")
        yield _next_value(stream)
    if stream.tell() + is_indefinite != len(data):
        raise InvalidCommandError("the body must be one CBOR array of commands, without extra bytes after it")


def json_from_cbor(value: object) -> bytes:
    """Converts a CBOR map to a JSON object. Raises InvalidCommandError for values that no command can contain."""
    return json_from_fields(_checked_fields(value))


def _next_value(stream: io.BytesIO) -> object:
    decoder = cbor2.CBORDecoder(stream, max_depth=_MAX_DEPTH, allow_duplicate_keys=False, **WITHOUT_TAGS)
    try:
        value: object = decoder.decode()
    except cbor2.CBORDecodeError as error:
        cause = f" ({error.__cause__})" if error.__cause__ else ""
        raise InvalidCommandError(f"this CBOR cannot be read: {error}{cause}") from error
    return value


def _checked_fields(value: object) -> dict[str, object]:
    if isinstance(value, dict) and all(isinstance(name, str) for name in value):
        return value
    raise InvalidCommandError("a command must be one CBOR map with text keys")
