"""The service of an instance. It serves books and trades from its own copy, and forwards the rest to the venue.

The instance lacks most books that have ended. It forwards reads and subscriptions of these.

A local client must show the instance's own key, so that other users of the machine cannot trade with it. The venue
decides what that key may do.
"""

import asyncio
import time
import weakref
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from secrets import compare_digest
from typing import Any, Final, Literal, NoReturn, cast

from raftbook.basics.near_names import check_symbol
from raftbook.client import Feed, RaftbookClient, Session
from raftbook.client.live.feed import CONNECTION_PATIENCE_S
from raftbook.client.sending.session import driver_of
from raftbook.client.transport import binary
from raftbook.client.values.answers import Answer
from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.errors import NotReadyError, OutcomeUnknownError, ProblemError, RaftbookError, UnreachableError
from raftbook.formats.json import DEFAULT_ACCOUNT
from raftbook.instance.auditor import Auditor
from raftbook.instance.forwarding import Forwarding
from raftbook.instance.relay import Relay, document_of
from raftbook.instance.token_file import TOKEN
from raftbook.instance.venue import VENUE, Venue
from raftbook.records.feed import AccountBalances, AccountOrders, AccountPositions, Channel, MarketChannel
from raftbook.security.authentication import unauthenticated
from raftbook.serving.forwarding.channel import ForwardingChannel
from raftbook.serving.forwarding.upstream import ReportsOrError, Upstream
from raftbook.serving.server.formats.problems import unexpected
from raftbook.serving.service.caller import Caller, Rules
from raftbook.serving.service.exchange_service import (
    Client,
    CommandChannel,
    ExchangeService,
    SubscriptionId,
    SubscriptionOptions,
)
from raftbook.serving.service.feeds.delivery import Subscription
from raftbook.serving.service.keys import Keys
from raftbook.serving.service.request import CommandRequest
from raftbook.vocabulary.commands import NewList, NewOrder
from raftbook.vocabulary.readers.encoded_orders import EncodedOrder
from raftbook.vocabulary.records import KeyRecord
from raftbook.vocabulary.types import ALL_ACCOUNTS, TradingStatus

REVIEW_S: Final = 0.25
"""The interval of `InstanceService.review`, which tells subscribers when the books become stale or current."""
FIND_S: Final = 5.0
"""The time that a subscription waits for a node or the tape, if the instance lacks its symbol."""
OWN_COMMANDS_S: Final = 1.0
"""For this long after a command's report, a read of a book waits until the local books include that command."""


def _only(key: KeyRecord, key_id: str) -> KeyRecord:
    if key_id != key.key_id:
        raise unauthenticated("an instance takes only the key that it was started with; use a node with any other key")
    return key


class _OwnKey(Keys):
    """The instance's key. If `token` is set, that bearer token acts as the key."""

    def __init__(self, origin: str, key: KeyRecord, token: str, rivals_ahead_ns: Callable[[], list[int]]) -> None:
        super().__init__(origin, partial(_only, key), rivals_ahead_ns)
        self._key, self._token = key, token
        if token:
            self.bearer_advice = "send the token from --token-file as `Authorization: Bearer TOKEN`; without it, "

    def of_token(self, token: str) -> KeyRecord:
        if not token.startswith("rb_token_") and (token.lstrip().startswith("rb_") or not self._token):
            return super().of_token(token)
        if not (TOKEN.fullmatch(token) and compare_digest(token, self._token)):
            raise unauthenticated(
                "this token is not that of this instance; each start writes a new one to --token-file"
            )
        return self._key


class InstanceService(ExchangeService):
    """Serves the clients of an instance: market data from the local books, and all else through the venue.

    `key` is the instance's own API key, or None. `origin` names the instance and its start, for request signatures.
    """

    def __init__(
        self, client: RaftbookClient, auditor: Auditor, key: KeyRecord | None, origin: str, token: str = ""
    ) -> None:
        keys = None if key is None else _OwnKey(origin, key, token, self._log_time_ahead_ns)
        rules = Rules(current=None if keys is None else keys.current)
        super().__init__(LimitsConfig(), rules, keys)
        is_for_all = key is None or ALL_ACCOUNTS in key.accounts
        self.venue = Venue(client, auditor.tape_reader.watch if is_for_all else lambda _: None)
        self.venue.account = DEFAULT_ACCOUNT if key is None else key.only_account or DEFAULT_ACCOUNT
        self.venue.on_refused = partial(setattr, auditor.tape_reader, "doubts_voters", True)
        self.auditor = auditor
        self.forwarding = Forwarding(self.venue)
        self.origin = origin
        self.relays_binary = binary.IS_COMPILED
        self.cluster_id = auditor.voters.cluster_id
        self.earlier_cluster_ids = ()
        self._channels: weakref.WeakSet[_InstanceChannel] = weakref.WeakSet()
        auditor.tape_reader.on_new_books = self._leave_lost_books
        for account in () if key is None or ALL_ACCOUNTS in key.accounts else key.accounts:
            auditor.tape_reader.watch(account)

    @property
    def log_time_now(self) -> int:
        return self.venue.client.log_time_now

    def _log_time_ahead_ns(self) -> list[int]:
        """Returns the offset of log time from this machine's clock, so that a signature may use either time.

        This machine's clock may be wrong, and a client may connect from another machine through a tunnel.
        """
        return [self.log_time_now - time.time_ns()]

    @property
    def takes_stamps(self) -> bool:
        return self.venue.client.has_stamps

    @property
    def stale_since(self) -> int | None:
        return self.auditor.stale_since

    def open_channel(self, caller: Caller, client: Client) -> CommandChannel:
        command_channel = _InstanceChannel(self, caller, client)
        self._channels.add(command_channel)
        return command_channel

    async def reach(self, log_index: int, wait_s: float) -> None:
        """Waits until the books have this log index. Raises NotReadyError."""
        reader = self.auditor.tape_reader
        if reader.feed.index < log_index:
            reader.hurry()
        if not await reader.reach(lambda: reader.feed.index >= log_index, wait_s):
            raise NotReadyError(f"the books of this instance have not reached log index {log_index}; try again")

    async def await_own_commands(self, wait_s: float) -> None:
        """Waits briefly until the books include the commands that this instance has answered, unless they are stale."""
        reader, log_index = self.auditor.tape_reader, self.venue.told_index
        left_s = self.venue.told_at + OWN_COMMANDS_S - asyncio.get_running_loop().time()
        if left_s > 0 and self.stale_since is None:
            await reader.reach(lambda: reader.feed.index >= log_index, min(left_s, wait_s))

    async def ended_book(self, symbol: str, wait_s: float) -> Answer | None:
        """Fetches an ended book from a node (GET /v1/book). Returns None if the instance has the book itself.

        Raises a 404 problem if the symbol is unknown.

        If the node's book has not ended, its answer is not used. Such a book must have been listed just now, so this
        waits until the tape brings it.
        """
        reader = self.auditor.tape_reader
        if reader.may_have_ended(symbol):
            asked = {"depth": "1", "at_least": str(reader.feed.index), "wait_s": str(wait_s)}
            answer = await self.venue.read(f"/v1/book/{symbol}", asked, wait_s=wait_s)
            if isinstance(answer.document, dict) and answer.document.get("status") == TradingStatus.ENDED.label:
                return answer
            await self.reach(answer.log_index, wait_s)
        check_symbol(symbol, reader.feed.exchange.books)
        return None

    def _leave_lost_books(self) -> None:
        for command_channel in list(self._channels):
            command_channel.leave_lost_books()

    async def review(self) -> NoReturn:
        """Tells subscribers when the books go stale or are confirmed again, and moves them to local books."""
        while True:
            await asyncio.sleep(REVIEW_S)
            for command_channel in list(self._channels):
                command_channel.tell_staleness()
                command_channel.join_local_books()


class _InstanceChannel(ForwardingChannel):
    SILENCE = VENUE, UnreachableError.code

    def __init__(self, service: InstanceService, caller: Caller, client: Client) -> None:
        super().__init__(service, caller, client, service.venue)
        self._auditor = service.auditor
        self._venue = service.venue
        self._delivery = service.auditor.tape_reader.delivery
        self._ended_book = service.ended_book
        self._markets: dict[SubscriptionId, tuple[MarketChannel, SubscriptionOptions]] = {}
        """All subscriptions to market data. Each is local, forwarded, or waits to learn whether its book has ended."""
        self._local: dict[SubscriptionId, Subscription] = {}
        self._finding: dict[SubscriptionId, asyncio.Task[None]] = {}
        self._was_told_stale = False
        self._relay: Relay | None = None

    @property
    def outstanding(self) -> int:
        return self._outstanding + (0 if self._relay is None else len(self._relay.relayed))

    async def _session(self, upstream: Upstream) -> Session:
        session = await super()._session(upstream)
        if self._relay is None or self._relay.driver is not driver_of(session):
            outlet = self.client.outlet
            self._relay = Relay(driver_of(session), self._venue, outlet, self._expect, lambda: self._outstanding > 0)
        return session

    async def _finish(self) -> None:
        try:
            await super()._finish()
        finally:
            self._relay = None  # It refers to this channel, and an instance rarely collects garbage.

    def _enter(self, requests: Sequence[CommandRequest]) -> None:
        for account in {request.command.account for request in requests if _may_trade(request.command)}:
            self._venue.watch(account)
        if self._relay is not None and not self._unsent:
            requests = requests[self._relay.pass_on(requests) :]
        if requests:
            super()._enter(requests)

    def _expect(self, request: CommandRequest, answer: asyncio.Future[Any]) -> None:
        self._outstanding += 1
        answer.add_done_callback(partial(self._tell, request))

    def _command_of(self, fields: Mapping[str, object]) -> object:
        return self._venue.document(fields)

    async def _send(self, request: CommandRequest, came_ns: int) -> None:
        self._check_wait(came_ns)
        (answer,) = await self._send_to([self._venue], document_of(request.command), request, came_ns)
        answer.add_done_callback(partial(self._tell, request))

    def _tell(self, request: CommandRequest, answer: asyncio.Future[Any]) -> None:
        if answer.cancelled():
            return  # The client is gone.
        outcome: ReportsOrError
        if (error := answer.exception()) is None:
            self._venue.told(answer.result())
            outcome = [dict(answer.result())]
        elif isinstance(error, RaftbookError):
            problem = self._venue.failed(error, "session")
            outcome = error if isinstance(error, OutcomeUnknownError) else problem
        else:
            outcome = unexpected(error)
        try:
            (request.report,) = self._venue.reports_of([request.command], outcome)
        except ProblemError as refusal:
            request.problem = refusal
        self._answer_soon(request)

    def tell_staleness(self, *, is_subscribing: bool = False) -> None:
        """Tells the client when the books or a forwarded feed go stale, and when all of them are current again."""
        times = [self._auditor.stale_since, *(feed.stale_since for feed, _ in self._feeds.values())]
        since = min((one for one in times if one is not None), default=None)
        if (since is not None) != self._was_told_stale and (is_subscribing or self.subscriptions):
            self._was_told_stale = since is not None
            self.client.tell_stale(since, None)

    @property
    def subscriptions(self) -> Collection[SubscriptionId]:
        return [*self._local, *self._finding, *super().subscriptions]

    def after_catch_up(self, place: SubscriptionId, then: Callable[[], None], /) -> None:
        if place in self._local:
            self._local[place].after_catch_up(then)
        elif place in self._feeds:
            self._feeds[place][0]._freshness.after_doubt(then)  # noqa: SLF001 (no program needs it)
        else:
            then()

    def forward(self, place: SubscriptionId, upstream: Upstream, feed: Feed, options: SubscriptionOptions) -> None:
        feed.notify_staleness(self.tell_staleness)
        # A feed that resumes from a sequence may get no snapshot. So mark it as stale unless a node confirms in time
        # that it is up to date.
        if options.after is not None:
            feed._freshness.doubt(CONNECTION_PATIENCE_S, time.time_ns())  # noqa: SLF001 (as above)
        super().forward(place, upstream, feed, options)

    def place_of(self, channel: Channel) -> SubscriptionId:
        return channel.key[:2]

    def _subscribe(self, place: SubscriptionId, channel: Channel, options: SubscriptionOptions) -> None:
        self.unsubscribe(place)
        self.tell_staleness(is_subscribing=True)
        venue, after, interval_ms = self._venue.client, options.after, _interval_ms(options)
        if isinstance(channel, MarketChannel):
            if self._auditor.tape_reader.may_have_ended(channel.symbol):
                self._find_soon(place, channel, options)
            else:
                self._follow_locally(place, channel, options)
        elif isinstance(channel, AccountOrders):
            feed = venue.own_orders(channel.account, symbol=channel.symbol, from_sequence=after)
            self.forward(place, self._venue, feed, options)
        elif isinstance(channel, AccountBalances):
            self.forward(place, self._venue, venue.own_balances(channel.account, interval_ms=interval_ms), options)
        elif isinstance(channel, AccountPositions):
            self.forward(place, self._venue, venue.own_positions(channel.account, interval_ms=interval_ms), options)
        else:
            raise ProblemError(403, "not_at_instance", "an instance does not pass the tape on; subscribe at a node")

    def _fail(self, place: SubscriptionId, options: SubscriptionOptions, problem: Exception) -> None:
        self.unsubscribe(place)
        options.fail(problem)

    def _follow_locally(self, place: SubscriptionId, channel: MarketChannel, options: SubscriptionOptions) -> None:
        ending = options._replace(fail=partial(self._fail, place, options))
        self._local[place] = self._delivery.subscribe(self.caller.name, self.client.outlet, channel, *ending)
        self._markets[place] = channel, options

    def _find_soon(self, place: SubscriptionId, channel: MarketChannel, options: SubscriptionOptions) -> None:
        self._finding[place] = asyncio.create_task(self._find(place, channel, options))
        self._markets[place] = channel, options

    async def _find(self, place: SubscriptionId, channel: MarketChannel, options: SubscriptionOptions) -> None:
        try:
            if await self._ended_book(channel.symbol, FIND_S) is None:
                self._follow_locally(place, channel, options)
            else:
                name, interval_ms = cast("Literal['book', 'l3', 'trades']", channel.name), _interval_ms(options)
                feed = self._venue.client.feed(
                    name, channel.symbol, from_sequence=options.after, interval_ms=interval_ms
                )
                self.forward(place, self._venue, feed, options._replace(fail=partial(self._fail, place, options)))
            del self._finding[place]
        except Exception as error:  # noqa: BLE001 (told by `fail`)
            self._fail(place, options, error)

    def leave_lost_books(self) -> None:
        """Moves the subscriptions whose local book is gone to a node, where they restart with a snapshot.

        This happens when the instance loads its books anew, since that leaves out ended ones.
        """
        for place in [*self._local]:
            channel, options = self._markets[place]
            if not self._auditor.tape_reader.has_book(channel.symbol):
                self.unsubscribe(place)
                self._find_soon(place, channel, options._replace(after=None))

    def join_local_books(self) -> None:
        """Moves forwarded subscriptions to the local book, if the tape has listed that book meanwhile.

        A node's unchecked feed must not replace a checked book, even if the node has said that the book has ended.
        """
        for place in self._markets.keys() & self._feeds.keys():
            channel, options = self._markets[place]
            if self._auditor.tape_reader.has_book(channel.symbol):
                self._subscribe(place, channel, options._replace(after=None))

    def unsubscribe(self, place: SubscriptionId) -> int | None:
        position = super().unsubscribe(place)
        if place not in self._markets:
            return position
        _, options = self._markets.pop(place)
        if place in self._finding:
            self._finding.pop(place).cancel()
        if (subscription := self._local.pop(place, None)) is not None:
            self._delivery.unsubscribe(subscription)
            return subscription.position
        return position or options.after or 0


def _may_trade(command: object) -> bool:
    """Whether a binary command may lead to fills. `Venue.document` checks the same for JSON commands."""
    return not command.is_cancel if type(command) is EncodedOrder else isinstance(command, (NewOrder, NewList))


def _interval_ms(options: SubscriptionOptions) -> int | None:
    return round(1000 * options.interval_s) or None
