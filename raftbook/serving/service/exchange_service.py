"""What all protocols call: `ExchangeService`, and a `CommandChannel` for each connection.

on_node.py implements it for a node, and extras/shards/service.py for a shard gateway.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Final, NamedTuple

import structlog

from raftbook.basics.jobs import Job, Jobs
from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.errors import BusyError, ProblemError, RaftbookError
from raftbook.records.feed import Channel
from raftbook.serving.server.formats.frames import Encoding
from raftbook.serving.server.formats.slices import Slices
from raftbook.serving.service.caller import Caller, Rules
from raftbook.serving.service.disclosure import ReportWriter
from raftbook.serving.service.feeds.outlet import Outlet
from raftbook.serving.service.keys import Keys
from raftbook.serving.service.request import Answer, CommandRequest, refused
from raftbook.serving.service.stamping import admission_refusal
from raftbook.vocabulary.commands import CancelAll
from raftbook.vocabulary.types import Role

_log = structlog.get_logger()

NOT_AUTHENTICATED: Final = 4001
"""The close code for a connection that has no valid key."""

SubscriptionId = tuple[str, ...]
"""The key that identifies a subscription within its connection. No two subscriptions there have the same key."""


class Client(NamedTuple):
    """The outlet and the callbacks that the service uses to send messages to a connection's client."""

    outlet: Outlet
    answer: Answer = lambda _: None
    tell_stale: Callable[[int | None, str | None], None] = lambda _since, _symbol: None
    """A callback that tells the client that prices may be out of date.

    The first argument is the time since when they may be, or None once they are fresh again. The second argument limits
    the notice to one symbol.
    """


class SubscriptionOptions(NamedTuple):
    """The delivery settings of a subscription. Without `after`, its first message is a snapshot."""

    encoding: Encoding
    after: int | None
    interval_s: float
    fail: Callable[[Exception], None]
    """Called if the subscription ends later with an error."""


class ExchangeService(ABC):
    """Admits the requests and connections of all interfaces in a process.

    Use it only on the event loop. Without `keys`, no keys are required.
    """

    relays_binary = False
    """Whether this service's channels forward binary orders to a node. If so, some answers to those orders are JSON."""
    is_leaving = False
    """Whether the node is shutting down, and is gradually moving its many clients to other nodes.

    Meanwhile it reports that it is not ready, but still accepts commands.
    """

    def __init__(self, limits: LimitsConfig, rules: Rules, keys: Keys | None = None, jobs: Jobs | None = None) -> None:
        self.jobs = jobs or Jobs()
        self.limits = limits
        self.keys = keys
        self.slices = Slices()
        self._rules = rules

    def admit(self, address: str) -> Caller:
        """Counts a new request, and returns its caller. Raises a 429 problem if the address sends too many."""
        self._rules.of_addresses.take(address)
        return Caller(self._rules, address)

    @property
    def unconfirmed_s(self) -> float:
        """The time since a majority has confirmed a node's state, while that is not stale yet. Otherwise 0."""
        return 0.0

    @abstractmethod
    def open_channel(self, caller: Caller, client: Client) -> CommandChannel:
        """Returns the CommandChannel for a new connection. The interface must close it."""

    def reading(self, caller: Caller, size: int) -> AbstractAsyncContextManager[None]:
        """Returns the context manager in which to build an answer that reads `size` orders.

        Large reads enter the context one at a time. A small read may have to wait for a later iteration of the event
        loop.
        """
        return self.slices.reading(caller.name, size)

    def note_answer(self, _caller: Caller, /) -> None:
        """A hook that is called when an answer gives the caller a log index.

        The caller's next read at an instance may wait for that index. So a node sends the caller's delayed tape
        updates.
        """
        return

    async def encoded(self, caller: Caller, document: object, media_type: str) -> list[bytes]:
        """Encodes an answer in chunks. Raises a 401 problem if the key was revoked while the request waited.

        A caller that has submitted commands skips this check, so that it always learns their outcome.
        """
        if not caller.has_submitted:
            caller.check_current()
        return await self.slices.encoded(document, media_type)


class CommandChannel(ABC):
    """The service's side of one client connection: its commands and its subscriptions.

    It ends if its key is revoked, or if the client reads too slowly (feeds/outlet.py).
    """

    TAKES_COMMANDS = True
    """Whether an interface may decode a Command itself, which is faster than calling `command_of`.

    If False, the interface must call `command_of`, and the cluster to which the command is forwarded checks the rights.
    """

    def __init__(self, service: ExchangeService, caller: Caller, client: Client) -> None:
        self.caller = caller
        self.client = client
        self._limits = service.limits
        self._jobs = service.jobs
        self._canceled_at_end: dict[str, CancelAll] = {}
        if service.keys is not None:
            service.keys.watch(self)

    def end_if_revoked(self) -> None:
        try:
            self.caller.check_current()
        except ProblemError as problem:
            self.client.outlet.socket.end(NOT_AUTHENTICATED, problem.detail)

    async def close(self) -> None:
        """Ends the subscriptions, and cancels orders as `cancel_on_close` asked. Call it when the client is gone.

        Commands that the client has already sent are still executed, but get no answer.
        """
        # Drop the references to the interface. The interface refers to this channel, so they would form a cycle.
        self.client = Client(self.client.outlet)
        for place in list(self.subscriptions):
            self.unsubscribe(place)
        await self._finish()
        for command in self._canceled_at_end.values():
            try:
                await self._cancel_all(command)
            except RaftbookError as error:
                _log.warning("orders not canceled after a disconnection", account=command.account, error=str(error))
                self._jobs.failed(Job.CANCEL_ON_DISCONNECT, f"the error was `{error.code}`; its log names the account")

    # Submitting the connection's commands.

    def enter(self, requests: Sequence[CommandRequest]) -> None:
        """Submits the commands in order, after all earlier commands of this channel. It never waits.

        Each command gets exactly one answer: a report, or a problem. No task, future or timer is created per command.
        """
        room = self._limits.max_outstanding_per_connection - self.outstanding
        if len(requests) > room or not self.caller.is_unrestricted:
            requests = self._allowed(requests, room)
        if requests:
            self._enter(requests)

    def _allowed(self, requests: Sequence[CommandRequest], room: int) -> list[CommandRequest]:
        """Returns up to `room` requests that pass the checks of key, rate and rights. Refuses the others."""
        allowed: list[CommandRequest] = []
        others: list[CommandRequest] = []
        # The connection's key cannot change meanwhile. A request with a key of its own is already counted.
        own = [request for request in requests if request.caller is None]
        try:
            if own:
                self.caller.check_has_key()
                self.caller.note_requests(len(own))
                self.caller.check_current()
        except RaftbookError as error:
            others += refused(own, error)
            requests = [request for request in requests if request.caller is not None]
        for request in requests:
            caller = request.caller or self.caller
            try:
                if request.caller is not None:
                    caller.check_has_key()
                if len(allowed) >= room:
                    raise BusyError(
                        f"{self._limits.max_outstanding_per_connection} commands of this connection are waiting for an "
                        "answer, which is the limit; wait for some of the answers"
                    )
                if request.caller is None:
                    caller.take_request()
                if self.TAKES_COMMANDS:
                    try:
                        caller.check_command(request.command)
                    except ProblemError as forbidden:
                        if request.stamp is None:
                            raise
                        request.command = admission_refusal(caller, forbidden)
                caller.count_payees(request.command)
                caller.count_orders(request.command)
            except RaftbookError as error:
                others += refused([request], error)
            else:
                allowed.append(request)
        if others:
            self.client.answer(others)
        return allowed

    def cancel_on_close(self, account: str) -> None:
        """Arranges for all orders of the account to be canceled when this channel ends."""
        command = CancelAll(account)
        self.caller.count_request()
        self.caller.check_command(command)
        if account not in self._canceled_at_end:
            self.check_room(len(self._canceled_at_end), "accounts whose orders it cancels")
        self._canceled_at_end[account] = command

    # Subscribing the connection to feeds.

    def subscribe(self, channel: Channel, options: SubscriptionOptions) -> None:
        """Subscribes to the channel, replacing any earlier subscription to it. Raises ProblemError."""
        self.caller.count_request()
        self.caller.check_role(Role.READ)
        if isinstance(account := channel.names().get("account"), str):
            self.caller.check_account(account)
        place = self.place_of(channel)
        if place not in self.subscriptions:
            self.check_room(len(self.subscriptions))
        self._subscribe(place, channel, options)

    def check_room(self, count: int, what: str = "subscriptions") -> None:
        """Raises a 429 problem if `count` has reached a connection's limit of subscriptions.

        `what` is the word for the counted things in the error message.
        """
        if count >= self._limits.max_subscriptions_per_connection:
            detail = f"this connection has {count} {what}, which is the limit; open another connection for more"
            raise ProblemError(429, "too_many_subscriptions", detail)

    # A node and a shard gateway each implement the following methods in their own way.

    @property
    @abstractmethod
    def outstanding(self) -> int:
        """The number of commands that have no answer yet."""

    @property
    @abstractmethod
    def subscriptions(self) -> Collection[SubscriptionId]: ...

    @abstractmethod
    def command_of(self, op: str, fields: Mapping[str, object]) -> object:
        """Builds the `command` of a CommandRequest from its JSON fields. Raises InvalidCommandError or ProblemError."""

    @abstractmethod
    def writer(self) -> ReportWriter:
        """Returns a writer of reports that hides what the caller may not see. Do not keep it across an await."""

    def warnings(self, _executed: Sequence[CommandRequest], /) -> Mapping[CommandRequest, str]:
        """Returns the warnings that are found after the execution. See report_warnings.py."""
        return {}

    def after_catch_up(self, _place: SubscriptionId, then: Callable[[], None], /) -> None:
        """Calls `then` when the subscription has been sent all that it missed. A shard gateway calls it at once."""
        then()

    @abstractmethod
    def place_of(self, channel: Channel) -> SubscriptionId: ...

    @abstractmethod
    def unsubscribe(self, place: SubscriptionId) -> int | None:
        """Ends a subscription. Returns its position in the feed, or None if there was no such subscription."""

    @abstractmethod
    def _subscribe(self, place: SubscriptionId, channel: Channel, options: SubscriptionOptions) -> None: ...

    @abstractmethod
    def _enter(self, requests: Sequence[CommandRequest]) -> None: ...

    @abstractmethod
    async def _finish(self) -> None:
        """Waits until all commands of this channel have been passed to the node or the upstream cluster."""

    @abstractmethod
    async def _cancel_all(self, command: CancelAll) -> None:
        """Submits the command. Its answer is dropped, because the client has disconnected."""
