"""A node's ExchangeService: checks and submits clients' commands, and serves their reports and subscriptions."""

import asyncio
import contextlib
from collections.abc import Callable, Collection, Coroutine, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, cast

from raftbook.errors import (
    BusyError,
    InvalidCommandError,
    NotEnabledError,
    NotHeldError,
    NotReadyError,
    OrdersRefusedError,
    OutcomeUnknownError,
    ProblemError,
    RaftbookError,
    StorageFullError,
)
from raftbook.formats.json import Admit, Conditions, admitted, command_from_fields
from raftbook.formats.json.admission import mistake_in
from raftbook.formats.json.decimals import Decimals, ExchangeDecimals
from raftbook.queries.references import is_known
from raftbook.records.feed import Channel, MarketChannel, TapeChannel
from raftbook.records.history.extent import Span
from raftbook.security.hmac_secrets import read_master
from raftbook.serving.server.formats.problems import unexpected
from raftbook.serving.service.archived_trades import latest_trades
from raftbook.serving.service.batcher import CommandBatcher, RequestBatcher, check_not_draining
from raftbook.serving.service.caller import Caller, Rules
from raftbook.serving.service.disclosure import ReportWriter
from raftbook.serving.service.exchange_service import (
    Client,
    CommandChannel,
    ExchangeService,
    SubscriptionId,
    SubscriptionOptions,
)
from raftbook.serving.service.feeds.delivery import Delivery, MessageChannel, Subscription
from raftbook.serving.service.feeds.empty_updates import HURRY_S
from raftbook.serving.service.feeds.staleness import StaleNotices
from raftbook.serving.service.keys import ClusterKeys
from raftbook.serving.service.money_warnings import other_spelling
from raftbook.serving.service.node import Service
from raftbook.serving.service.payees import NewPayees
from raftbook.serving.service.reads import Reads
from raftbook.serving.service.reference_search import Whereabouts, searched, whereabouts_of
from raftbook.serving.service.report_warnings import (
    CHECKED_BEFORE,
    MOST_SUGGESTIONS,
    KnownAccounts,
    ReportWarnings,
    warnings_of_ends,
)
from raftbook.serving.service.request import CommandRequest, random_client_order_id
from raftbook.serving.service.stamping import Stamping
from raftbook.serving.service.trade_terms import Lookups, with_trade_terms
from raftbook.time_zones import with_offsets
from raftbook.vocabulary.commands import (
    OF_NEW_ORDERS,
    AddAsset,
    CancelAll,
    Command,
    CorrectTrade,
    RemoveNode,
    SessionControl,
    SessionStep,
    SetSchedule,
)
from raftbook.vocabulary.events import SessionRejection
from raftbook.vocabulary.execution import Report
from raftbook.vocabulary.readers.encoded_orders import Submission
from raftbook.vocabulary.stamps import Stamp
from raftbook.vocabulary.types import NEWEST_LEVEL, TAPE_LEVEL, Reason, Role, SessionAction

_PAUSES_S: Final = (0.0, 0.1, 0.3, 1.0, 3.0)
"""Pauses before each attempt to cancel a disconnected client's orders. An attempt fails while the intake is full."""
_CONTROL_S: Final = 2
"""The time limit of an administrator's command for a FIX session.

It is short, so that a delayed command does not act on a session that has changed in the meantime.
"""
_TAPE: Final = TapeChannel().key[:2]


def _without_new_orders(
    allowed: list[Command], errors: dict[int, RaftbookError], refusal: str
) -> tuple[list[Command], dict[int, RaftbookError]]:
    """Moves the new orders of a batch from `allowed` to `errors`, and keeps the errors sorted by position."""
    others: list[Command] = [command for command in allowed if not isinstance(command, OF_NEW_ORDERS)]
    if allowed and not others:
        raise OrdersRefusedError(refusal)
    places = [place for place in range(len(allowed) + len(errors)) if place not in errors]
    error = OrdersRefusedError(refusal)
    refused = {at: error for at, command in zip(places, allowed, strict=True) if isinstance(command, OF_NEW_ORDERS)}
    return others, dict(sorted({**errors, **refused}.items()))


def _check_spelling(asset: str, assets: Collection[str]) -> None:
    if (other := other_spelling(asset, assets)) is not None:
        raise InvalidCommandError(f"asset: {other} exists, and {asset} differs only in case; use {other}", "asset")


class NodeExchangeService(ExchangeService):
    proxy_checked_at = float("-inf")
    """The loop time of the last health check by a proxy that can drain a node, such as deploy/haproxy.cfg."""

    def __init__(self, node_service: Service) -> None:
        config = node_service.config
        keys = ClusterKeys(node_service) if config.security.require_keys else None
        current = None if keys is None else keys.current
        payees = NewPayees(node_service.clock, lambda *name: is_known(node_service.state, *name))
        rules = Rules(config.address_requests_per_s, config.key_requests_per_s, current, node_service.clock, payees)
        super().__init__(config.limits, rules, keys, node_service.jobs)
        self._node_service = node_service
        self.stamping = Stamping(node_service)
        self._batcher = RequestBatcher(node_service, self.stamping, Caller(rules, ""))
        self.clock = node_service.clock
        self.origin = node_service.origin
        self.listen_to_entries = node_service.listen_to_feed
        self.reads: Reads = node_service
        master_file = config.security.hmac_master_file
        self.hmac_master = None if master_file is None else read_master(Path(master_file))
        self.delivery = Delivery(lambda: node_service.feed, self.slices, partial(latest_trades, node_service.history))
        self.stale_notices = StaleNotices(lambda: node_service.stale_since)
        node_service.listen_to_feed(self.delivery.changed, self.delivery.has_subscribers)

    def open_channel(self, caller: Caller, client: Client) -> NodeChannel:
        return NodeChannel(self, self._node_service, caller, client)

    @property
    def unconfirmed_s(self) -> float:
        return self._node_service.unconfirmed_s

    def note_answer(self, caller: Caller, /) -> None:
        self.delivery.hurry(caller.name)

    def rival_clocks_ahead_ns(self) -> tuple[int, ...]:
        return self._node_service.rival_clocks_ahead_ns

    def check_not_draining(self) -> None:
        check_not_draining(self._node_service)

    @property
    def is_ready(self) -> bool:
        """Whether the node has a leader, and has caught up with it."""
        return self._node_service.ready

    @property
    def trouble(self) -> str | None:
        """The reason why clients should use another node, or None. An election is not such a reason."""
        node_service = self._node_service
        if node_service.draining:
            return "the node stops"
        if node_service.storage_full:
            return "the disk of the node is full"
        return None if node_service.stale_since is None else "the node is cut off from the majority"

    @property
    def order_refusal(self) -> str:
        """The message with which the node refuses new orders, or "" if it accepts them."""
        return self._node_service.submissions.order_refusal

    async def catch_up(self, at_least: int | None, *, is_linearizable: bool, wait_s: float) -> None:
        """Waits until the node has applied index `at_least`. A linearizable read also waits for all earlier entries."""
        if at_least is not None and self._node_service.state.index < at_least:
            await self._node_service.submissions.wait_applied(at_least, timeout_s=wait_s)
        if is_linearizable:
            await self._node_service.submissions.barrier(timeout_s=wait_s)

    # Lookups in the state that are needed to decode and complete a command.

    def admission(self, caller: Caller) -> Admit:
        """Returns a function that checks the conditions that `caller` attaches to a command. See `admitted`."""

        def admit(command: Command, conditions: Conditions) -> Command:
            account = getattr(command, "account", None)
            if account is not None and not caller.is_for(account):
                # The caller may not use this account, so the command will be refused anyway. Skip the check of the
                # order's symbol, whose error would reveal that account's orders.
                return command
            if type(command) is RemoveNode and not conditions.accept_history_loss:
                self._check_removal(caller, command)
            return admitted(command, conditions, self._node_service.state.exchange, self._node_service.log_time_now)

        return admit

    def _check_removal(self, caller: Caller, command: RemoveNode) -> None:
        try:
            caller.check_command(command)
        except ProblemError:
            return  # The command will be refused anyway.
        if self._node_service.may_lose_history(command.node_id):
            raise InvalidCommandError(
                f"accept_history_loss: {command.node_id} may have the only copy of some history or references; "
                "ask another node, which lacks neither, or set this field to give that part up",
                "accept_history_loss",
            )

    def decimals(self, caller: Caller) -> Decimals:
        """Returns a lazy lookup of decimal places. It is used only when a command cannot be decoded."""
        return ExchangeDecimals(self._node_service.state.exchange, caller.is_for, caller.account)

    def completed(self, caller: Caller, command: Command) -> Command:
        """Adds the time zone's offsets to a `SetSchedule`, and returns other commands unchanged.

        Raises InvalidCommandError, also for a mistake that the engine cannot see, or a 403 problem.
        """
        if (error := mistake_in(command)) is not None:
            raise error
        if type(command) is AddAsset:
            caller.check_command(command)
            _check_spelling(command.asset, self._node_service.state.exchange.assets)
        if type(command) is not SetSchedule:
            return command
        caller.check_command(command)  # Check the rights first: looking up a time zone takes milliseconds.
        return with_offsets(command, self._node_service.log_time_now)

    def check_level(self, command: Command) -> None:
        """Raises NotEnabledError if the cluster's feature level is too low for the command."""
        self._node_service.submissions.check_level(command)

    async def with_trade_terms(self, caller: Caller, command: Command, lookups: Lookups | None = None) -> Command:
        """Adds the original trade's terms to a `CorrectTrade`, and returns other commands unchanged.

        Raises a 403 problem, or the errors that trade_terms.py lists.
        """
        if type(command) is not CorrectTrade:
            return command
        caller.check_command(command)
        completed = await with_trade_terms(self._node_service, command, lookups)
        caller.check_current()  # The key may have been revoked meanwhile.
        return completed

    async def searched(self, commands: Sequence[object]) -> list[Any]:
        return await searched(self._node_service, commands)

    async def whereabouts_of(self, account: str, reference: str, wait_s: float) -> Whereabouts:
        return await whereabouts_of(self._node_service, account, reference, wait_s)

    async def missing_references(self, wait_s: float) -> tuple[Span, ...] | None:
        """The log indexes whose payments this node should know and does not, or None if its index does not answer."""
        with suppress(NotReadyError):
            return await self._node_service.references.missing(None, wait_s)
        return None

    # Checking and submitting the commands of one HTTP request.

    async def sort_out(
        self, caller: Caller, elements: Sequence[Command | InvalidCommandError]
    ) -> tuple[list[Command], dict[int, RaftbookError]]:
        """Splits a batch into the commands that may be submitted, and the errors of the others by position.

        Each element counts as a request. Raises a 429 problem if other batches have exceeded the caller's rate limit.
        Raises NotReadyError if this node cannot look up the trade that a correction names.

        While the node refuses new orders, each new order gets an error, and the other commands are still allowed. If
        only new orders would be allowed, OrdersRefusedError is raised for the whole batch instead. In a stamped batch,
        separate errors would each be written to the log.
        """
        caller.count_batch(len(elements))
        allowed: list[Command] = []
        errors: dict[int, RaftbookError] = {}
        lookups, new_assets = Lookups(), set[str]()
        is_newest = self._node_service.state.exchange.feature_level == NEWEST_LEVEL
        for place, element in enumerate(elements):
            if isinstance(element, RaftbookError):
                errors[place] = element
                continue
            try:
                caller.check_command(element)
                if not is_newest:
                    self._node_service.submissions.check_level(element)
                if type(element) is AddAsset and element.asset not in self._node_service.state.exchange.assets:
                    _check_spelling(element.asset, new_assets)
                    allowed.append(self.completed(caller, element))
                    new_assets.add(element.asset)
                elif type(element) is CorrectTrade:
                    await self.slices.yield_now()
                    allowed.append(await self.with_trade_terms(caller, element, lookups))
                else:
                    command = self.completed(caller, element)
                    caller.count_payees(command)
                    allowed.append(command)
            except NotReadyError, BusyError, StorageFullError:
                raise
            except RaftbookError as error:
                # Drop the traceback, which would form a cycle with this frame.
                errors[place] = error.with_traceback(None)
        if refusal := self.order_refusal:
            return _without_new_orders(allowed, errors, refusal)
        return allowed, errors

    def submit(
        self,
        caller: Caller,
        commands: Sequence[Submission],
        wait_s: float,
        when_joined: Callable[[], None] = lambda: None,
        stamp: Stamp | None = None,
    ) -> Coroutine[None, None, Sequence[Report]]:
        """Submits the commands of one request, and returns their reports. See `RequestBatcher.submit`."""
        return self._batcher.submit(caller, commands, wait_s, when_joined, stamp)

    def writer(self, caller: Caller) -> ReportWriter:
        exchange = self._node_service.state.exchange
        return ReportWriter(exchange.instruments, caller, exchange.live_books)

    async def control_session(
        self, caller: Caller, session_id: int, action: SessionAction, *, refuses_loss: bool
    ) -> None:
        """Submits an administrator's action on a FIX session, and waits until it is executed.

        Raises OutcomeUnknownError if no report arrives in time. Any other error means that nothing was done.
        """
        caller.check_current()
        caller.check_role(Role.ADMIN)
        node_service = self._node_service
        command = SessionControl(session_id, action, refuses_loss, node_service.log_time_now + _CONTROL_S * 10**9)
        sequence = node_service.submissions.enter_for_session("", [(command, None)], self.stamping.mark_of(caller))
        execution = None
        with contextlib.suppress(NotHeldError):
            (report,) = await node_service.submissions.submission(
                node_service.origin, sequence, 1, wait_s=2 * _CONTROL_S
            )
            execution = report.execution
        if execution is None:
            raise OutcomeUnknownError(
                "nobody has confirmed it in time; GET /v1/fix/sessions lists the session as it is"
            )
        if isinstance(event := execution.events[-1], SessionRejection):
            why = (
                "the command came too late" if event.reason is Reason.SUBMISSION_EXPIRED else "the session has changed"
            )
            raise ProblemError(409, event.reason.value, f"{why}, and nothing was done; try again")


class NodeChannel(CommandChannel):
    def __init__(self, service: NodeExchangeService, node_service: Service, caller: Caller, client: Client) -> None:
        super().__init__(service, caller, client)
        self._service = service
        self._node_service = node_service
        self._batcher = CommandBatcher(node_service, service.stamping, caller, client.answer)
        self._subscriptions: dict[SubscriptionId, Subscription] = {}

    # Decoding and submitting the connection's commands.

    @property
    def outstanding(self) -> int:
        return self._batcher.outstanding

    def command_of(self, op: str, fields: Mapping[str, object]) -> Command:
        admit, decimals = self._service.admission(self.caller), self._service.decimals(self.caller)
        command = command_from_fields(
            op, fields, generate_client_order_id=random_client_order_id, admit=admit, decimals=decimals
        )
        return self._service.completed(self.caller, command)

    def writer(self) -> ReportWriter:
        return self._service.writer(self.caller)

    def warnings(self, executed: Sequence[CommandRequest], /) -> Mapping[CommandRequest, str]:
        warnings = ReportWarnings(self._service.reads, self.caller, [request.command for request in executed])
        try:
            found = warnings.of([cast("Report", request.report) for request in executed])
        except Exception as error:  # noqa: BLE001 (a fault in a hint must neither hold back reports nor halt the node)
            unexpected(error)
            return {}
        return {executed[place]: warning for place, warning in found.items()}

    def _enter(self, requests: Sequence[CommandRequest]) -> None:
        if (
            early := [one for one in requests if isinstance(one.command, CHECKED_BEFORE)]
        ) and self._node_service.has_joined:
            # A search for similar names is slow, so a busy connection gets none.
            accounts = KnownAccounts(self._service.reads.state, self.caller, MOST_SUGGESTIONS - self.outstanding)
            of_ends = warnings_of_ends(self._service.reads.state, [request.command for request in early])
            for place, request in enumerate(early):
                request.warning = of_ends.get(place) or accounts.of_funding(request.command)
        self._batcher.enter(requests)

    async def _finish(self) -> None:
        self._service.stale_notices.closed(self.client.outlet)
        self._service.delivery.figures.dropped += self.client.outlet.has_fallen_behind
        await self._batcher.close()

    async def _cancel_all(self, command: CancelAll) -> None:
        for pause_s in _PAUSES_S:
            await asyncio.sleep(pause_s)
            with contextlib.suppress(BusyError):
                # If the caller has a batch pending, the cancel is queued after it.
                batch_of = self.caller.name if self._node_service.submissions.has_batch_of(self.caller.name) else None
                marks = [self._service.stamping.mark_of(self.caller)]
                await self._node_service.submissions.submit([command], wait_s=0.0, batch_of=batch_of, prefixes=marks)
                return
        raise BusyError("the intake stays full")

    # Submitting the commands of a FIX session. Unlike other connections, a session waits when the node is busy, and
    # reads the results of its commands from the exchange's state.

    def has_room(self, outstanding: int) -> bool:
        return outstanding < self._limits.max_outstanding_per_connection

    def enter_for_session(self, account: str, steps: Sequence[SessionStep]) -> range:
        """Submits all of a FIX session's `steps` or none of them, and returns their sequence numbers.

        The interface must already have counted each request once against the rate limits.

        Raises:
            BusyError, StorageFullError: call again later, with the same first step.
            ProblemError: the caller may not send one of the requests.
        """
        if self._node_service.submissions.has_batch_of(self.caller.name) and any(
            request is not None for _, request in steps
        ):
            raise BusyError("an earlier batch of this client is not executed yet")
        checked = [] if self.caller.is_unrestricted else [request for _, request in steps if request is not None]
        if checked:
            self.caller.check_current()
        for command in checked:
            self.caller.check_command(command)
        mark = self._service.stamping.mark_of(self.caller)
        first_sequence = self._node_service.submissions.enter_for_session(account, steps, mark)
        for command in checked:
            self.caller.count_orders(command)
        return range(first_sequence, first_sequence + len(steps))

    # Subscribing the connection to this node's feeds.

    @property
    def subscriptions(self) -> Mapping[SubscriptionId, Subscription]:
        return self._subscriptions

    def after_catch_up(self, place: SubscriptionId, then: Callable[[], None], /) -> None:
        if place in self._subscriptions:
            self._subscriptions[place].after_catch_up(then)
        else:
            then()

    def place_of(self, channel: Channel) -> SubscriptionId:
        return channel.key[:2]

    def _subscribe(self, place: SubscriptionId, channel: Channel, options: SubscriptionOptions) -> None:
        def fail(problem: Exception) -> None:
            self.unsubscribe(place)
            options.fail(problem)

        if isinstance(channel, TapeChannel):
            node_service = self._node_service
            level = node_service.state.exchange.feature_level
            if level < TAPE_LEVEL and not node_service.ready:
                raise NotReadyError("this node has not caught up yet; try again, or use another node")
            if level < TAPE_LEVEL:
                raise NotEnabledError(
                    f"the cluster has feature level {level}, but the tape needs {TAPE_LEVEL}; when all nodes run this "
                    "release, its operator raises the level with `raftbook cluster upgrade`"
                )
            channel = channel._replace(blocks=lambda: node_service.state.blocks)
        self.follow(place, channel, options._replace(fail=fail))

    def follow(
        self, place: SubscriptionId, channel: MarketChannel | MessageChannel, options: SubscriptionOptions
    ) -> None:
        """Subscribes without the checks of `subscribe`. Use it for public channels, or after checking the caller."""
        self.unsubscribe(place)
        outlet, tell_stale = self.client.outlet, self.client.tell_stale
        self._service.stale_notices.subscribing(outlet, self._subscriptions, lambda since: tell_stale(since, None))
        self._subscriptions[place] = self._service.delivery.subscribe(self.caller.name, outlet, channel, *options)

    def merge_empty_updates(self) -> None:
        """Lets the node delay and merge the caller's tape updates that have no entries.

        An update is still sent at once if one of the caller's own commands may have caused it. That is judged by the
        key's accounts, since the caller may have sent the command to any node.
        """
        caller, tape = self.caller, self._subscriptions.get(_TAPE)
        if tape is not None and (record := caller.record) is not None:
            if not caller.may_submit:
                tape.awaits = frozenset([caller.name])
            elif not caller.sees_all:
                tape.awaits = frozenset([caller.name, *record.accounts])

    def hurry_tape(self) -> None:
        if _TAPE in self._subscriptions:
            self._service.delivery.hurry(self.caller.name, HURRY_S)

    def unsubscribe(self, place: SubscriptionId) -> int | None:
        subscription = self._subscriptions.pop(place, None)
        if subscription is None:
            return None
        self._service.delivery.unsubscribe(subscription)
        return subscription.position
