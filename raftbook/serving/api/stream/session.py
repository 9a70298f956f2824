"""Handles the connections to /v1/stream, on a node or a shard gateway."""

import asyncio
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from raftbook.errors import InvalidCommandError, ProblemError, RaftbookError
from raftbook.formats.binary import LEVEL_HEADER, SUBPROTOCOL
from raftbook.formats.binary.requests import read_requests
from raftbook.formats.json import Json
from raftbook.formats.json.decimals import Decimals
from raftbook.formats.json.market import FILLS_HEADER, JSON_ANSWERS_HEADER
from raftbook.security.authentication import unauthenticated
from raftbook.serving.api.reading.proofs import key_in_fields, key_in_headers
from raftbook.serving.api.stream.answers import write_answers
from raftbook.serving.api.stream.binary import BinaryOrderEntry
from raftbook.serving.api.stream.checkpoint_watch import CheckpointWatch
from raftbook.serving.api.stream.cluster_watch import ClusterWatch
from raftbook.serving.api.stream.members_watch import MembersWatch
from raftbook.serving.api.stream.requests import (
    NO_REQUEST_ID,
    Frame,
    channel_in,
    check_op,
    command_fields,
    is_command,
    label_of,
    read_fields,
    read_frame,
    read_plain_commands,
    shown_request_id,
)
from raftbook.serving.server.conversation import Socket, Upgrade, is_handshake
from raftbook.serving.server.formats.frames import Encoding
from raftbook.serving.server.formats.headers import list_header_of
from raftbook.serving.server.formats.problems import malformed, problem_json, problem_of, problem_response, unexpected
from raftbook.serving.service.caller import NO_KEY, Caller
from raftbook.serving.service.exchange_service import (
    NOT_AUTHENTICATED,
    Client,
    ExchangeService,
    SubscriptionId,
    SubscriptionOptions,
)
from raftbook.serving.service.http_callers import caller_of
from raftbook.serving.service.on_node import NodeChannel, NodeExchangeService
from raftbook.serving.service.request import SUBMISSION_WAIT_S, CommandRequest
from raftbook.serving.service.session import SerialConversation
from raftbook.serving.service.stamping import admission_refusal
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.commands import OF_TRADERS
from raftbook.vocabulary.readers.encoded_orders import EncodedOrder, read_submission
from raftbook.vocabulary.types import NEWEST_LEVEL

PATH: Final = "/v1/stream"
AUTHENTICATION_S: Final = 10.0
"""How long a client may take to authenticate, if it did not do so in its handshake."""
USUAL_AGE_S: Final = 0.5
"""The last confirmation of a healthy node's state is younger than this."""
_PING: Final = b'{"op":"ping"}'
_SUBPROTOCOL_HEADER: Final = "Sec-WebSocket-Protocol"
_BINARY_HEADERS: Final = {_SUBPROTOCOL_HEADER: SUBPROTOCOL, LEVEL_HEADER: str(NEWEST_LEVEL)}


class Watches(NamedTuple):
    """The periodic messages that only a node sends."""

    cluster: ClusterWatch
    checkpoints: CheckpointWatch
    members: MembersWatch


class Stream:
    def __init__(self, service: ExchangeService, watches: Watches | None = None) -> None:
        self.exchange_service = service
        self.watches = watches
        self.connections = 0
        self.route = Route(PATH, self._shake_hands, methods=["GET"])

    async def _shake_hands(self, request: Request) -> Response:
        if not is_handshake(request.scope):
            detail = "this endpoint is a WebSocket; connect to it with ws:// or wss://"
            headers = {"Upgrade": "websocket", "Connection": "Upgrade"}
            return problem_response(ProblemError(426, "upgrade_required", detail), headers)
        caller, keys = caller_of(request.scope), self.exchange_service.keys
        if keys is not None and (
            record := await key_in_headers(keys, request, self.exchange_service.limits.max_body_bytes)
        ):
            caller.sign_in_connection(record)
        offered = list_header_of(request.scope, _SUBPROTOCOL_HEADER.lower().encode()).split(",")
        wants_binary = SUBPROTOCOL in map(str.strip, offered)
        if isinstance(self.exchange_service, NodeExchangeService):
            headers = {**(_BINARY_HEADERS if wants_binary else {}), FILLS_HEADER: "1"}
            return Upgrade(partial(_Session, self, caller, is_binary=wants_binary), headers)
        if wants_binary and self.exchange_service.relays_binary and JSON_ANSWERS_HEADER in request.headers:
            return Upgrade(partial(_RelayedSession, self, caller, is_binary=False), _BINARY_HEADERS)
        return Upgrade(partial(_Session, self, caller, is_binary=False))


class _Session(SerialConversation):
    """One connection to the stream. With `is_binary`, binary frames carry binary order entry instead of CBOR."""

    def __init__(self, stream: Stream, caller: Caller, socket: Socket, *, is_binary: bool) -> None:
        super().__init__(stream.exchange_service, socket)
        self._binary = (
            BinaryOrderEntry(self._outlet, partial(_decimals, stream.exchange_service, caller)) if is_binary else None
        )
        self._stream = stream
        self._subscribed: tuple[object, SubscriptionId] | None = None
        """The `request_id` and the subscription of the latest `subscribe`.

        It is cleared by a `ping` with the same id, whose pong waits until that subscription has caught up.
        """
        self._channel = stream.exchange_service.open_channel(
            caller, Client(self._outlet, self._answer_commands, self._tell_stale)
        )
        self._deadline = asyncio.get_running_loop().call_later(AUTHENTICATION_S, _end_without_key, caller, socket)
        stream.connections += 1
        if stream.watches is not None:
            stream.watches.members.add(self._outlet)

    async def closed(self) -> None:
        self._deadline.cancel()
        for watch in self._stream.watches or ():
            watch.remove(self._outlet)
        try:
            await super().closed()
        finally:
            self._stream.connections -= 1

    def take(self, messages: Sequence[bytes], is_text: bool) -> int:
        """Handles messages, and returns how many. Consecutive orders are passed to the service together."""
        if self._binary is not None and not is_text:
            return self._take_binary(self._binary, messages)
        self._outlet.encoding = encoding = Encoding.JSON if is_text else Encoding.CBOR
        if is_text and len(messages) == 1 and messages[0] == _PING:  # Clients send this once a second.
            self._malformed_in_a_row = 0
            self._outlet.say(self._pong())
            return 1
        may_be_plain = is_text and self._channel.TAKES_COMMANDS
        taken = 0
        while True:
            if may_be_plain and (requests := read_plain_commands(messages, taken, self._channel.caller.account)):
                self._malformed_in_a_row = 0
                self._channel.enter(requests)
                taken += len(requests)
            else:
                self._take(messages[taken], encoding)
                taken += 1
            if taken == len(messages) or not self._socket.is_listening:
                return taken

    def _take_binary(self, binary: BinaryOrderEntry, messages: Sequence[bytes]) -> int:
        for taken, message in enumerate(messages, 1):
            if binary.take(message, self._channel):
                self._malformed_in_a_row = 0
            else:
                self._count_malformed()
            if not self._socket.is_listening:
                return taken
        return len(messages)

    def _take(self, message: bytes, encoding: Encoding) -> None:
        frame = Frame("", {}, NO_REQUEST_ID, encoding)
        try:
            frame = read_frame(message, encoding)
            self._carry_out(frame)
        except Exception as error:  # noqa: BLE001 (told by `_refuse`)
            if self._refuse(frame, error).code == InvalidCommandError.code:
                self._count_malformed()
                return
        self._malformed_in_a_row = 0

    def _check_has_key(self) -> None:
        if self._channel.caller.lacks_key and (keys := self._stream.exchange_service.keys) is not None:
            raise unauthenticated(f"{keys.bearer_advice}{NO_KEY}, with a read key as its `token`, or with a signature")

    def _enter(self, frame: Frame) -> None:
        command_channel = self._channel
        self._check_has_key()  # Before parsing: an error about a field could reveal state.
        given, wait_s, stamp = command_fields(frame)
        try:
            check_op(frame)
            command = command_channel.command_of(frame.op, given)
        except RaftbookError as error:
            if stamp is None or not command_channel.TAKES_COMMANDS:
                raise
            command = admission_refusal(command_channel.caller, error)
        command_channel.enter([CommandRequest(command, wait_s, label_of(frame), stamp)])

    def _carry_out(self, frame: Frame) -> None:
        command_channel = self._channel
        if is_command(frame):
            self._enter(frame)
            return
        fields = read_fields(frame)
        if frame.op not in ("authenticate", "ping"):
            self._check_has_key()
        match frame.op:
            case "authenticate":
                self._answer(frame, {"type": "authenticated", **self._authenticate(fields)})
            case "ping":
                self._answer_ping(frame)
            case "watch_cluster":
                self._start_watching(frame, "/v1/cluster").cluster.add(
                    self._outlet, command_channel.caller, frame.encoding
                )
            case "watch_checkpoints":
                self._start_watching(frame, "/v1/checkpoint").checkpoints.add(self._outlet, frame.encoding)
                # An instance sends this request after it has loaded its books. It then no longer needs each log index
                # at once, so tape updates without entries may be merged.
                if isinstance(command_channel, NodeChannel):
                    command_channel.merge_empty_updates()
            case "cancel_on_disconnect":
                command_channel.cancel_on_close(fields["account"])
                self._answer(frame, {"type": frame.op, "account": fields["account"]})
            case "subscribe":

                def fail(error: Exception) -> None:
                    self._refuse(frame, error)

                if fields["events"] is not None and not isinstance(self._stream.exchange_service, NodeExchangeService):
                    malformed("events", "only a node takes it; leave it out")
                interval_s = (fields["interval_ms"] or 0) / 1000
                channel = channel_in(fields)
                command_channel.subscribe(
                    channel, SubscriptionOptions(frame.encoding, fields["from_sequence"], interval_s, fail)
                )
                self._subscribed = frame.request_id, command_channel.place_of(channel)
            case "unsubscribe":
                channel = channel_in(fields)
                position = command_channel.unsubscribe(command_channel.place_of(channel))
                if position is None:
                    raise ProblemError(409, "not_subscribed", "this connection has no such subscription")
                self._answer(frame, {**channel.names(), "type": "unsubscribed", "sequence": position})

    def _pong(self) -> Json:
        """A node that is losing its majority says since when, so that the client's patience does not add to its own."""
        age_s = self._stream.exchange_service.unconfirmed_s
        return {"type": "pong", "unconfirmed_s": round(age_s, 2)} if age_s > USUAL_AGE_S else {"type": "pong"}

    def _answer_ping(self, frame: Frame) -> None:
        """Answers a ping with a pong.

        If the ping has the `request_id` of the latest `subscribe`, the pong waits until that subscription has caught
        up. A ping with any other `request_id` makes the node send the tape updates that it has delayed.
        """
        answer = partial(self._answer, frame, self._pong())
        if self._subscribed is None or frame.request_id is NO_REQUEST_ID or frame.request_id != self._subscribed[0]:
            if frame.request_id is not NO_REQUEST_ID and isinstance(self._channel, NodeChannel):
                self._channel.hurry_tape()
            answer()
        else:
            (_, place), self._subscribed = self._subscribed, None
            self._channel.after_catch_up(place, answer)

    def _start_watching(self, frame: Frame, path_to_poll: str) -> Watches:
        if self._stream.watches is None:
            malformed("op", f"only a node has {frame.op}; use GET {path_to_poll} instead")
        self._channel.caller.count_request()
        self._answer(frame, {"type": frame.op})
        return self._stream.watches

    def _authenticate(self, fields: Mapping[str, object]) -> Json:
        caller, keys = self._channel.caller, self._stream.exchange_service.keys
        if keys is None:
            raise ProblemError(400, "no_keys", "no keys are required here; continue without `authenticate`")
        if caller.record is not None:
            detail = "this connection already has a key; open another connection for another key"
            raise ProblemError(409, "already_authenticated", detail)
        record = key_in_fields(keys, fields)
        caller.sign_in_connection(record)
        return {"key_id": record.key_id, "role": record.role.label, "accounts": list(record.accounts)}

    # Sending answers and notices to the client.

    def _answer_commands(self, requests: Sequence[CommandRequest]) -> None:
        if self._binary is not None:
            requests = self._binary.answer(requests, self._channel)
        if requests:
            write_answers(requests, self._channel, self._outlet)

    def _answer(self, frame: Frame, answer: Json) -> None:
        if frame.request_id is not NO_REQUEST_ID:
            answer = {**answer, "request_id": frame.request_id}
        self._outlet.say(answer, frame.encoding)

    def _refuse(self, frame: Frame, error: Exception) -> ProblemError:
        """Sends the problem to the client, and returns it."""
        problem = problem_of(error) if isinstance(error, RaftbookError) else unexpected(error)
        if is_command(frame):
            answer = {"request_id": shown_request_id(frame.request_id), "error": problem_json(problem)}
            self._outlet.say(answer, frame.encoding)
        else:
            self._answer(frame, {"type": "error", "code": problem.code, "detail": problem.detail, **problem.members})
        return problem

    def _tell_stale(self, since: int | None, symbol: str | None) -> None:
        message: Json = {"type": "fresh"} if since is None else {"type": "stale", "since": since}
        self._outlet.say(message if symbol is None else {**message, "symbol": symbol})

    def _farewell(self) -> Json:
        return {"type": "server_shutdown", **({"spread": True} if self._stream.exchange_service.is_leaving else {})}


class _RelayedSession(_Session):
    """A stream connection at an instance that accepts binary orders.

    The answer to such an order may be JSON. So its `CommandRequest.label` has the same form as that of a JSON command.
    """

    def take(self, messages: Sequence[bytes], is_text: bool) -> int:
        return SerialConversation.take(self, messages, is_text)

    def _take(self, message: bytes, encoding: Encoding) -> None:
        if encoding is Encoding.JSON:
            super()._take(message, encoding)
            return
        try:
            requests = _orders_in(message)
        except InvalidCommandError as error:
            self._refuse(Frame("", {}, NO_REQUEST_ID, Encoding.JSON), error)
            self._count_malformed()
        else:
            self._malformed_in_a_row = 0
            self._channel.enter(requests)


def _orders_in(message: bytes) -> list[CommandRequest]:
    requests = []
    for raw in read_requests(message):
        command = read_submission(raw.command)
        if type(command) is not EncodedOrder and not isinstance(command, OF_TRADERS):
            raise InvalidCommandError(
                f"no command of this binary message was taken, because the one with the id {raw.request_id} is not a "
                "valid command of a trader; send it as JSON in a text frame"
            )
        wait_s = SUBMISSION_WAIT_S if raw.wait_ms == NONE else raw.wait_ms / 1000
        requests.append(CommandRequest(command, wait_s, b"%d" % raw.request_id, raw.stamp))
    return requests


def _decimals(service: ExchangeService, caller: Caller) -> Decimals:
    """Returns the lookup of decimal places. It is empty for a caller without a key, so that errors reveal no state."""
    return service.decimals(caller) if isinstance(service, NodeExchangeService) and not caller.lacks_key else Decimals()


def _end_without_key(caller: Caller, socket: Socket) -> None:
    if caller.lacks_key:
        socket.end(NOT_AUTHENTICATED, NO_KEY)
