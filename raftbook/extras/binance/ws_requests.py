# Compiled with mypyc.
"""Tracks, authenticates and answers the requests in flight on one connection to /ws-api/v3.

`order.place` and `order.cancel` take a fast path, without a task, a future or a timer. Every other request gets a task,
which starts in the next loop iteration. Requests must start in order, so while a task is waiting to start, orders get a
task too. Either way, all commands of a connection go through one queue.
"""

import asyncio
import math
from collections.abc import Coroutine, Sequence
from typing import Any, Final, final

import msgspec
from msgspec import Raw

from raftbook.basics.tasks import guarded
from raftbook.errors import BusyError
from raftbook.extras.binance.common.backend import Backend
from raftbook.extras.binance.common.calls import FLAG, TIMEOUT_S, Signer
from raftbook.extras.binance.common.errors import MALFORMED, BinanceError, Fault, fault_of
from raftbook.extras.binance.common.shapes import MILLISECOND_NS
from raftbook.extras.binance.common.time_unit import in_microseconds
from raftbook.extras.binance.handlers.orders import Submission, execution_of, read_cancel, read_order, refusal_in
from raftbook.extras.binance.handlers.requests import REQUESTS
from raftbook.extras.binance.websocket import Message, Options
from raftbook.formats.json import Json, dumps
from raftbook.queries import State
from raftbook.serving.server.conversation import INTERNAL_ERROR
from raftbook.serving.server.formats.frames import Encoding, frame_in_pieces, text_frame
from raftbook.serving.server.formats.problems import unexpected
from raftbook.serving.service.batcher import wake
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.feeds.outlet import Outlet
from raftbook.serving.service.request import CommandRequest
from raftbook.vocabulary.execution import Execution, Report
from raftbook.vocabulary.types import Role

REQUESTS_BY_NAME: Final = {request.name: request for request in REQUESTS if request.name}
_PLACE: Final = REQUESTS_BY_NAME["order.place"]
_CANCEL: Final = REQUESTS_BY_NAME["order.cancel"]
_values_of: Final = msgspec.json.Decoder(dict[str, Raw] | None).decode
_text_of: Final = msgspec.json.Decoder(str).decode
_usual_values_of: Final = msgspec.json.Decoder(dict[str, str | int]).decode
_Raw: Final = Raw
_TOO_MANY_REQUESTS: Final = (418, 429)
_QUOTE: Final = ord('"')


@final
class _Order:
    """The context needed to answer an order or cancel that took the fast path."""

    def __init__(self, message_id: object, shows_limits: bool | None, submission: Submission) -> None:
        self.message_id = message_id
        self.shows_limits = shows_limits
        self.submission = submission


@final
class LongResult:
    """A large JSON result in several pieces. Its times are already in the unit that the client asked for."""

    def __init__(self, pieces: list[bytes]) -> None:
        self.pieces = pieces


@final
class OpenRequests:
    """Tracks and answers a connection's requests.

    Methods take `shows_limits`: whether the answer includes `rateLimits`. None means the connection's default.
    """

    def __init__(self, backend: Backend, outlet: Outlet, caller: Caller, options: Options) -> None:
        self._backend = backend
        self._outlet = outlet
        self._caller = caller
        self._address = caller.address
        self._has_microseconds = options.has_microseconds
        self._most: int = backend.exchange_service.limits.max_outstanding_per_connection
        self.shows_limits = options.shows_limits
        self.key: str | None = None
        """The key with which the client has logged on."""
        self._orders: list[CommandRequest] = []
        self._state: State | None = None
        self._now = 0
        """`_state` and `_now` cache the engine's state and the time for one batch of orders."""
        self._order_count = 0
        """How many orders on the fast path have no answer yet."""
        self._tasks: set[asyncio.Task[None]] = set()
        self._unbegun_count = 0

    @property
    def count(self) -> int:
        return self._order_count + len(self._tasks)

    # Requests.

    def take_at_once(self, message: Message) -> bool:
        """Tries the fast path. Returns True if the request was queued or refused, and False if it needs a task."""
        message_id: object = message.id
        if self.count >= self._most:
            self.refuse(message_id, BusyError("too many requests of this connection have no answer yet"), None)
            return True
        known = REQUESTS_BY_NAME.get(method_of(message))
        if known is None or not (known is _PLACE or known is _CANCEL) or self._unbegun_count > 0:
            return False
        if self._backend.rules is not None:  # The fast path does not check `[binance] exchange_info` rules.
            return False
        try:
            given = texts_of(message.params)
        except BinanceError:
            return False
        if "cancelRestrictions" in given:  # This needs a status check before the cancel.
            return False
        shows_limits: bool | None = None
        try:
            state = self._state
            if state is None:
                state = self._state = self._backend.reads.state
                self._now = self._backend.reads.log_time_now
            self._backend.limits.count_request(self._caller, known.name, given)
            caller = self._backend.exchange_service.admit(self._address)
            shows_limits = shows_limits_in(given)
            call = self._backend.call(known, given, caller, self.signer(caller, given, known.role, self._now))
            submission: Submission = read_order(call, state) if known is _PLACE else read_cancel(call, state)
        except Exception as error:  # noqa: BLE001 (told by `refuse`)
            self.refuse(message_id, error, shows_limits)
            return True
        request = CommandRequest(submission.command, TIMEOUT_S, _Order(message_id, shows_limits, submission))
        request.caller = caller
        self._orders.append(request)
        self._order_count += 1
        return True

    def take_orders(self) -> list[CommandRequest]:
        """Returns the orders parsed since the last call. Their answers go to `answer_orders`."""
        orders, self._orders = self._orders, []
        self._state = None
        return orders

    def begin_later(self, work: Coroutine[None, None, None]) -> None:
        """Runs the coroutine in a task. The coroutine must call `has_begun` before anything else."""
        self._unbegun_count += 1
        self._run(work)

    def has_begun(self) -> None:
        self._unbegun_count -= 1

    def _run(self, work: Coroutine[None, None, None]) -> None:
        task = guarded(work, lambda error: self._outlet.socket.end(INTERNAL_ERROR, unexpected(error).detail))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def signer(self, caller: Caller, given: dict[str, str], role: Role | None, now: int) -> Signer | None:
        """Authenticates by signature or by the earlier logon. Removes `apiKey`, `signature` etc. from `given`."""
        keys, key, signature = self._backend.keys, given.get("apiKey"), given.get("signature")
        if role is None:
            signer = None
            given.pop("apiKey", None)  # Public requests need no key, and ignore it.
        elif self.key is not None and signature is None and (key is None or key == self.key):
            signer = keys.of_session(caller, self.key, given, role, now)
        else:
            signer = keys.signer(caller, key or "", None, signature or "", given, role, now)
        given.pop("returnRateLimits", None)
        return signer

    # Answers. All answers from one loop iteration go out in one write.

    def answer_orders(self, requests: Sequence[CommandRequest]) -> None:
        for request in requests:
            if not isinstance(request.label, _Order):
                wake([request])
                continue
            self._order_count -= 1
            order, report = request.label, request.report
            if not isinstance(report, Report):
                self.refuse(order.message_id, request.take_problem(), order.shows_limits)
                continue
            try:
                self._answer_order(order, execution_of(report))
            except Exception as error:  # noqa: BLE001 (told by `refuse`)
                self.refuse(order.message_id, error, order.shows_limits)
        self._outlet.flush()

    def _answer_order(self, order: _Order, execution: Execution) -> None:
        if not execution.accepted:
            self._say_fault(order.message_id, refusal_in(execution), order.shows_limits)
            return
        result = order.submission.answer(execution)
        if result is None:
            self._run(self._answer_from_history(order, execution))
        else:
            self.say(order.message_id, _Raw(result), order.shows_limits, None)

    async def _answer_from_history(self, order: _Order, execution: Execution) -> None:
        try:
            result = await order.submission.answer_from_history(execution)
        except Exception as error:  # noqa: BLE001 (told by `refuse`)
            self.refuse(order.message_id, error, order.shows_limits)
        else:
            self.say(order.message_id, _Raw(result), order.shows_limits, None)

    def say(self, message_id: object, result: object, shows_limits: bool | None, account: str | None) -> None:
        """Sends a successful answer. A `bytes` result is JSON whose times already have the connection's unit."""
        if isinstance(result, LongResult):
            before = dumps({"id": message_id, "status": 200})[:-1] + b',"result":'
            limits = dumps(self._with_limits({}, shows_limits, account))[1:]
            after = limits if limits == b"}" else b"," + limits
            self._outlet.write_long(frame_in_pieces(Encoding.JSON, [before, *result.pieces, after]))
            return
        if isinstance(result, bytes):
            result = _Raw(result)
        elif self._has_microseconds:
            result = in_microseconds(result)
        self._write({"id": message_id, "status": 200, "result": result}, shows_limits, account)

    def refuse(self, message_id: object, error: Exception, shows_limits: bool | None) -> None:
        self._say_fault(message_id, fault_of(error), shows_limits)

    def _say_fault(self, message_id: object, fault: Fault, shows_limits: bool | None) -> None:
        if fault.status in _TOO_MANY_REQUESTS:
            now, wait_ns = self._backend.reads.log_time_now, math.ceil((fault.retry_after_s or 1.0) * 1e9)
            times = {"serverTime": now // MILLISECOND_NS, "retryAfter": (now + wait_ns) // MILLISECOND_NS + 1}
            fault = fault._replace(data={**(fault.data or {}), **times})
        error = in_microseconds(fault.to_json()) if self._has_microseconds else fault.to_json()
        self._write({"id": message_id, "status": fault.status, "error": error}, shows_limits, None)

    def _write(self, answer: Json, shows_limits: bool | None, account: str | None) -> None:
        self._outlet.write_soon(text_frame(dumps(self._with_limits(answer, shows_limits, account))))

    def _with_limits(self, answer: Json, shows_limits: bool | None, account: str | None) -> Json:
        if self.shows_limits if shows_limits is None else shows_limits:
            answer["rateLimits"] = self._backend.limits.in_answer(self._caller, account)
        return answer


def method_of(message: Message) -> str:
    return message.method.removeprefix("v3/")


def shows_limits_in(given: dict[str, str]) -> bool | None:
    """Parses the request's `returnRateLimits` flag. Returns None if the request has none."""
    text = given.get("returnRateLimits")
    try:
        return None if text is None else bool(FLAG.read(text))
    except ValueError:
        raise BinanceError(MALFORMED, "returnRateLimits") from None


def texts_of(params: Raw) -> dict[str, str]:
    """Converts JSON `params` to a dict of strings, the form in which HTTP delivers them."""
    try:
        values: dict[str, Any] = _usual_values_of(params)
    except msgspec.MsgspecError, UnicodeError:
        return _as_written(params)
    for name, value in values.items():
        if not isinstance(value, str):
            if not value:
                return _as_written(params)  # The client may have written -0, which `str` would turn into 0.
            values[name] = str(value)
    return values


def _as_written(params: Raw) -> dict[str, str]:
    """Converts JSON `params` of any type to strings, exactly as written. Three times slower than `texts_of`."""
    texts: dict[str, str] = {}
    try:
        values: dict[str, Any] = _values_of(params) or {}
        for name, value in values.items():
            written: bytes = b"" + value  # `bytes(value)` takes three times as long.
            if written[0] == _QUOTE:
                texts[name] = _text_of(written)
            elif written != b"null":
                texts[name] = written.decode()
    except (msgspec.MsgspecError, UnicodeError) as error:
        raise BinanceError(MALFORMED, "params") from error
    return texts
