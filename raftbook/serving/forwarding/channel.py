"""Forwards the commands and subscriptions of one connection, over sessions and feeds of the Python client."""

import asyncio
from abc import abstractmethod
from collections import deque
from collections.abc import Collection, Mapping, Sequence
from contextlib import AsyncExitStack
from typing import Any, ClassVar

from msgspec import Raw

from raftbook.client import Feed, Session
from raftbook.client.sending.outgoing import LIFETIME_S, with_not_after
from raftbook.client.transport.authentication import steady_ns
from raftbook.client.values.arguments import Forwarded
from raftbook.errors import OutcomeUnknownError, ProblemError, RaftbookError
from raftbook.formats.json import command_to_json, fields_from_json
from raftbook.formats.json.commands import json_from_fields
from raftbook.serving.forwarding.upstream import Forwarder, Upstream
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.disclosure import ReportWriter
from raftbook.serving.service.exchange_service import (
    Client,
    CommandChannel,
    ExchangeService,
    SubscriptionId,
    SubscriptionOptions,
)
from raftbook.serving.service.request import SUBMISSION_WAIT_S, CommandRequest, refused
from raftbook.vocabulary.commands import CancelAll


class ForwardingChannel(CommandChannel):
    TAKES_COMMANDS = False
    SILENCE: ClassVar[tuple[str, str]]
    """The upstream's name for error messages, and the problem code to use if the upstream does not answer."""

    def __init__(self, service: ExchangeService, caller: Caller, client: Client, forwarder: Forwarder) -> None:
        super().__init__(service, caller, client)
        self._forwarder = forwarder
        self._sessions: dict[str, Session] = {}
        self._open = AsyncExitStack()
        self._tasks: set[asyncio.Task[None]] = set()
        """The tasks that send commands or close feeds."""
        self._unsent: deque[tuple[CommandRequest, int]] = deque()
        """The waiting requests, each with the `steady_ns` of its arrival."""
        self._outstanding = 0
        self._answered: list[CommandRequest] = []
        self._feeds: dict[SubscriptionId, tuple[Feed, asyncio.Task[None]]] = {}

    def _keep(self, task: asyncio.Task[None]) -> None:
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _finish(self) -> None:
        await asyncio.gather(*self._tasks)
        await self._open.aclose()

    # Forwarding the connection's commands.

    @property
    def outstanding(self) -> int:
        return self._outstanding

    def command_of(self, op: str, fields: Mapping[str, object]) -> object:
        """Only ensures that the fields are JSON. The cluster decodes them, since it knows the instruments."""
        if not {Raw}.issuperset(map(type, fields.values())):  # The fields arrived as CBOR.
            fields = fields_from_json(json_from_fields(fields))
        return self._command_of({**fields, "op": op})

    @abstractmethod
    def _command_of(self, fields: Mapping[str, object]) -> object:
        """Returns the value that `_send` gets as `request.command`."""

    @abstractmethod
    async def _send(self, request: CommandRequest, came_ns: int) -> None:
        """Sends the command, and passes its request to `_answer_soon` once it has a result."""

    def writer(self) -> ReportWriter:
        return ReportWriter({}, self.caller)

    def _enter(self, requests: Sequence[CommandRequest]) -> None:
        if not self._unsent:
            self._keep(asyncio.create_task(self._send_all()))
        came_ns = steady_ns()
        self._unsent += [(request, came_ns) for request in requests]
        self._outstanding += len(requests)

    async def _send_all(self) -> None:
        """Sends the waiting commands one by one, so that they keep their order while one waits for a connection."""
        while self._unsent:
            request, came_ns = self._unsent[0]
            try:
                await self._send(request, came_ns)
            except Exception as error:  # noqa: BLE001 (it is the answer)
                self._answer_soon(*refused([request], error))
            self._unsent.popleft()

    def _check_wait(self, came_ns: int) -> None:
        """Raises a 503 problem if a command has waited too long, so that a hung cluster cannot block the queue."""
        if steady_ns() - came_ns > LIFETIME_S * 1e9:
            who, code = self.SILENCE
            detail = (
                f"the command could not be sent within {LIFETIME_S:g} s, because {who} did not answer; nothing was "
                "taken; send it again"
            )
            raise ProblemError(503, code, detail, retry_after_s=1.0)

    async def _send_to(
        self, upstreams: Sequence[Upstream], document: Mapping[str, object], request: CommandRequest, came_ns: int
    ) -> list[asyncio.Future[Any]]:
        log_times = [await upstream.log_time_at(came_ns) for upstream in upstreams]
        sessions = [await self._session(upstream) for upstream in upstreams]
        self._check_wait(came_ns)
        # A request with `wait_s` 0 gets the default wait.
        wait_s = request.wait_s or SUBMISSION_WAIT_S
        return [
            session.send(Forwarded(with_not_after(document, log_time), request.stamp), wait_s=wait_s)
            for session, log_time in zip(sessions, log_times, strict=True)
        ]

    async def _session(self, upstream: Upstream) -> Session:
        """Returns the session with `upstream`. Opens a new one if there is none, or if it has ended."""
        session = self._sessions.get(upstream.name)
        if session is None or session.has_ended:
            opening = upstream.client.session(max_outstanding=self._limits.max_outstanding_per_connection)
            try:
                session = self._sessions[upstream.name] = await self._open.enter_async_context(opening)
            except RaftbookError as error:
                raise upstream.failed(error, "session") from error
        return session

    def _answer_soon(self, request: CommandRequest) -> None:
        """Queues the answer, to be sent with the others at the end of this loop iteration."""
        if not self._answered:
            asyncio.get_running_loop().call_soon(self._answer)
        self._answered.append(request)

    def _answer(self) -> None:
        answered, self._answered = self._answered, []
        self._outstanding -= len(answered)
        self.client.answer(answered)

    async def _cancel_all(self, command: CancelAll) -> None:
        (report,) = await self._forwarder.submit([command_to_json(command)], SUBMISSION_WAIT_S)
        if report["status"] != "accepted":
            raise OutcomeUnknownError(str(report.get("detail", f"{self.SILENCE[0]} has not answered yet")))

    # Forwarding the connection's subscriptions.

    @property
    def subscriptions(self) -> Collection[SubscriptionId]:
        return self._feeds

    def forward(self, place: SubscriptionId, upstream: Upstream, feed: Feed, options: SubscriptionOptions) -> None:
        """Passes the messages of this feed on to the client."""
        self._feeds[place] = feed, asyncio.create_task(self._follow(place, upstream, feed, options), name="feed")

    async def _follow(
        self, place: SubscriptionId, upstream: Upstream, feed: Feed, options: SubscriptionOptions
    ) -> None:
        try:
            async for message in feed:
                self._before_message(place)
                self.client.outlet.say_soon({**message}, options.encoding)
        except Exception as error:  # noqa: BLE001 (told by `fail`)
            del self._feeds[place]
            options.fail(upstream.problem(error) if isinstance(error, RaftbookError) else error)

    def _before_message(self, place: SubscriptionId) -> None:
        """Runs before each forwarded message of a feed."""

    def unsubscribe(self, place: SubscriptionId) -> int | None:
        if place not in self._feeds:
            return None
        feed, task = self._feeds.pop(place)
        task.cancel()
        self._keep(asyncio.create_task(feed.aclose()))
        return feed.position
