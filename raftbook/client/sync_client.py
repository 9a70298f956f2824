"""The client without `await`, for scripts and notebooks.

    import raftbook

    with raftbook.connect("http://127.0.0.1:8101") as client:
        report = client.buy("ACME", 5, price="100.25", account="alice")
        for message in client.feed("trades", "ACME"):
            ...

Every call runs on RaftbookClient, on an event loop in a thread of its own, and waits for the result. Several threads
may use one client, and a forked process gets its own thread.
"""

import asyncio
import os
import threading
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Generator, Iterable, Iterator, Sequence
from concurrent.futures import CancelledError, Executor, ThreadPoolExecutor
from contextlib import aclosing, closing
from copy import copy
from functools import partial
from itertools import takewhile
from typing import Any, Self

from msgspec import UNSET

from raftbook.basics.threads import has_greenlets
from raftbook.client.blocking.greenlets import CallersGreenlet
from raftbook.client.blocking.runner import LoopThread, Runner
from raftbook.client.blocking.streams import SyncBook, SyncFeed, SyncSession, closed_meanwhile
from raftbook.client.blocking.wrapping import (
    Blocking,
    blocking,
    blocking_batch,
    init_like,
    made_from,
    with_arguments_of,
)
from raftbook.client.client import RaftbookClient
from raftbook.client.connection import connection_of
from raftbook.client.live.account_state import AccountView
from raftbook.client.live.local_book import same_as
from raftbook.client.policy.failures import UnusableError
from raftbook.client.sending.pipelining import Pipeline
from raftbook.client.values.arguments import CommandLike, as_document, checked_commands, is_lazy
from raftbook.client.values.own_ids import AccountLike
from raftbook.client.values.wrong_calls import NamesRightCall
lazy from raftbook.client.values.documents import Report


class ThreadOfProcess:
    """The thread of a client in this process. A forked child starts its own at its first call."""

    def __init__(self, client: RaftbookClient) -> None:
        self.client = client
        self._process_id, self._threads = os.getpid(), [LoopThread(partial(_close, client))]
        """The ancestors' threads stay in this list, since their finalizers could disturb the ancestors' sockets."""
        self._locks: dict[int, threading.Lock] = {}

    @property
    def _runner(self) -> LoopThread:
        if self._process_id != (process_id := os.getpid()):
            with self._locks.setdefault(process_id, threading.Lock()):  # An inherited lock may be held for ever.
                if self._process_id != process_id:
                    connection_of(self.client).http.forget_outcomes()
                    self._threads.append(LoopThread(partial(_close, self.client)))
                    self._process_id = process_id
        return self._threads[-1]


async def _close(client: RaftbookClient) -> None:
    if not connection_of(client).http.is_closed:
        await client.aclose()


def close_client(client: RaftbookClient, runner: Runner) -> None:
    """Closes `client`, and stops its runner. A second call does nothing."""
    try:
        if runner.is_running:
            runner.run(client.aclose())
            runner.stop()
    except UnusableError, CancelledError:
        if runner.is_running:  # Otherwise another thread has closed it first.
            raise


async def _off_loop(
    commands: Iterable[CommandLike], pipeline: Pipeline, reader: Executor
) -> AsyncGenerator[CommandLike]:
    """Yields `commands`. Unless they are a list, `reader` reads them, since they may block or use the client."""
    if isinstance(commands, Sequence):
        for command in commands:
            yield command
        return
    loop, has_news, ready = asyncio.get_running_loop(), asyncio.Event(), deque[CommandLike]()
    wants_more = True

    def read(room: int) -> bool:
        """Reads up to `room` commands into `ready`, and wakes an idle loop. Returns whether more may follow."""
        for count, command in enumerate(commands, 1):
            if not wants_more:
                break
            ready.append(as_document(command))
            if len(ready) == 1:
                loop.call_soon_threadsafe(has_news.set)
            if count >= room or pipeline.has_failed:
                return True
        return False

    reading = None
    try:
        while wants_more:
            reading = loop.run_in_executor(reader, read, pipeline.room)
            reading.add_done_callback(lambda _: has_news.set())
            while ready or not reading.done():
                await has_news.wait()
                has_news.clear()
                while ready:
                    yield ready.popleft()
            wants_more = reading.result()
    finally:
        wants_more = False
        if reading is not None:
            reading.cancel()
        reader.shutdown(wait=False)


class SyncClient(Blocking[RaftbookClient], NamesRightCall):
    """RaftbookClient without `await`, with the same parameters. Close it with `close`, or use it in a `with` block."""

    log_index: int = same_as("_original")
    """The highest log index in any answer so far. Pass it as `at_least` to read your own writes at any node."""
    url: str = same_as("_original")
    """The URL of the node that the client uses at the moment."""
    urls: tuple[str, ...] = same_as("_original")
    """The URLs of all known nodes, starting with the one in use."""
    feed_urls: tuple[str, ...] = same_as("_original")
    """The addresses for market data, in the random order in which this client tries them."""
    stale_since: int | None = same_as("_original")
    """The time, in ns since the epoch, from which the last read may be out of date; None if it was up to date."""
    log_time_now: int = same_as("_original")
    """The cluster's time, in ns since the epoch. The cluster compares `not_after` with it."""
    has_stamps: bool = same_as("_original")
    """Whether the current node last said that it accepts stamps: numbers that make any command safe to resend."""
    _runner: Runner = same_as("_thread")
    """Reads `ThreadOfProcess._runner` at each use, so that a forked child gets its own."""

    @init_like(RaftbookClient)
    def __init__(self, *urls: Any, **settings: Any) -> None:
        self._original = RaftbookClient(*urls, **settings)
        self._thread = ThreadOfProcess(self._original)

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes all connections, feeds and sessions, and ends the thread. A second call does nothing."""
        close_client(self._original, self._runner)

    def at(self, url: str) -> Self:
        """Returns a client for the node at `url` alone. It shares the connections of this client.

        Do not close the returned client, since that closes this one too.
        """
        other = copy(self)
        other._original = self._original.at(url)  # noqa: SLF001 (of this class)
        return other

    buy = blocking(RaftbookClient.buy)
    sell = blocking(RaftbookClient.sell)
    submit = blocking(RaftbookClient.submit)
    submit_list = blocking_batch(RaftbookClient.submit_list)
    submit_many = blocking_batch(RaftbookClient.submit_many)
    submit_once = blocking_batch(RaftbookClient.submit_once)
    collect = blocking(RaftbookClient.collect)

    def pipeline(
        self,
        commands: Iterable[CommandLike],
        *,
        window: int = 4_000,
        batch: int | None = None,
        stall_timeout_s: float = 60.0,
    ) -> Iterator[tuple[int, Report]]:
        """Submits any number of commands in order, as RaftbookClient.pipeline does, and yields their reports.

        This call begins the iteration of `commands`, so a Django QuerySet is read in your transaction. Another thread
        reads the rest, unless they are a sequence such as a list.
        """
        commands = checked_commands(commands)
        return self._pipeline(iter(commands) if is_lazy(commands) else commands, window, batch, stall_timeout_s)

    def _pipeline(
        self, commands: Iterable[CommandLike], window: int, batch: int | None, stall_timeout_s: float
    ) -> Iterator[tuple[int, Report]]:
        is_green = has_greenlets() and isinstance(self._runner, LoopThread)
        reader = CallersGreenlet() if is_green else ThreadPoolExecutor(1, "raftbook input")
        pipeline: Pipeline | None = None
        answered = 0

        async def run() -> AsyncIterator[list[tuple[int, Report]]]:
            """Yields lists of reports, since a switch between threads costs more than an order."""
            nonlocal pipeline
            await connection_of(self._original).choose_node()
            with connection_of(self._original).pipeline(window, batch, stall_timeout_s) as pipeline:
                unread = _off_loop(commands, pipeline, reader)
                async with aclosing(unread), aclosing(pipeline.run(unread)) as lists:
                    async for answers in lists:
                        yield answers

        try:
            for answers in self._runner.iterate(run()):
                for answer in takewhile(lambda _: self._runner.is_running, answers):
                    answered += 1
                    yield answer
        except (UnusableError, CancelledError) as error:
            if pipeline is None or pipeline.taken == answered:
                raise
            raise closed_meanwhile(range(answered, pipeline.taken)) from error

    cancel = blocking(RaftbookClient.cancel)
    cancel_all = blocking(RaftbookClient.cancel_all)
    replace = blocking(RaftbookClient.replace)
    add_instrument = blocking(RaftbookClient.add_instrument)
    set_status = blocking(RaftbookClient.set_status)
    uncross = blocking(RaftbookClient.uncross)
    set_schedule = blocking(RaftbookClient.set_schedule)
    settle = blocking(RaftbookClient.settle)
    edit_question = blocking(RaftbookClient.edit_question)
    add_question = blocking(RaftbookClient.add_question)
    settle_question = blocking(RaftbookClient.settle_question)
    refund_question = blocking(RaftbookClient.refund_question)
    correct_trade = blocking(RaftbookClient.correct_trade)
    correct_settlement = blocking(RaftbookClient.correct_settlement)
    correct_question = blocking(RaftbookClient.correct_question)
    correct_payment = blocking(RaftbookClient.correct_payment)
    pay_dividend = blocking(RaftbookClient.pay_dividend)
    set_limits = blocking(RaftbookClient.set_limits)
    clear_book = blocking(RaftbookClient.clear_book)
    add_asset = blocking(RaftbookClient.add_asset)
    deposit = blocking(RaftbookClient.deposit)
    withdraw = blocking(RaftbookClient.withdraw)
    transfer = blocking(RaftbookClient.transfer)
    transfer_list = blocking(RaftbookClient.transfer_list)
    hold = blocking(RaftbookClient.hold)
    capture = blocking(RaftbookClient.capture)
    release = blocking(RaftbookClient.release)
    set_fees = blocking(RaftbookClient.set_fees)
    set_credit = blocking(RaftbookClient.set_credit)
    set_account_status = blocking(RaftbookClient.set_account_status)
    set_account_limits = blocking(RaftbookClient.set_account_limits)
    cancel_after = blocking(RaftbookClient.cancel_after)

    order = blocking(RaftbookClient.order)
    orders = blocking(RaftbookClient.orders)
    book = blocking(RaftbookClient.book)
    trades = blocking(RaftbookClient.trades)
    candles = blocking(RaftbookClient.candles)
    fills = blocking(RaftbookClient.fills)
    ledger = blocking(RaftbookClient.ledger)
    settlements = blocking(RaftbookClient.settlements)
    transfers = blocking(RaftbookClient.transfers)
    payment = blocking(RaftbookClient.payment)
    holds = blocking(RaftbookClient.holds)
    history = made_from(RaftbookClient.history, Runner.iterate)
    follow_history = made_from(RaftbookClient.follow_history, Runner.iterate)
    fee_accounts = blocking(RaftbookClient.fee_accounts)
    instruments = blocking(RaftbookClient.instruments)
    schedule = blocking(RaftbookClient.schedule)
    payout = blocking(RaftbookClient.payout)
    question = blocking(RaftbookClient.question)
    questions = blocking(RaftbookClient.questions)
    adjustments = blocking(RaftbookClient.adjustments)
    dry_run = blocking(RaftbookClient.dry_run)
    dry_run_many = blocking_batch(RaftbookClient.dry_run_many)
    positions = blocking(RaftbookClient.positions)
    accounts = blocking(RaftbookClient.accounts)
    usage = blocking(RaftbookClient.usage)
    account_value = blocking(RaftbookClient.account_value)
    attention = blocking(RaftbookClient.attention)
    needs = blocking(RaftbookClient.needs)
    money = blocking(RaftbookClient.money)
    account = blocking(RaftbookClient.account)
    assets = blocking(RaftbookClient.assets)
    balances = blocking(RaftbookClient.balances)
    ranking = blocking(RaftbookClient.ranking)
    keys = blocking(RaftbookClient.keys)
    key_activity = blocking(RaftbookClient.key_activity)
    sent_by = blocking(RaftbookClient.sent_by)
    tickers = blocking(RaftbookClient.tickers)
    cluster = blocking(RaftbookClient.cluster)
    node = blocking(RaftbookClient.node)
    transfer_leader = blocking(RaftbookClient.transfer_leader)
    verify = blocking(RaftbookClient.verify)
    voters = blocking(RaftbookClient.voters)
    signed = blocking(RaftbookClient.signed)
    fill_receipt = blocking(RaftbookClient.fill_receipt)
    balance_receipt = blocking(RaftbookClient.balance_receipt)
    log_time = blocking(RaftbookClient.log_time)
    compare_checkpoint = blocking(RaftbookClient.compare_checkpoint)
    fix_sessions = blocking(RaftbookClient.fix_sessions)
    end_fix_session = blocking(RaftbookClient.end_fix_session)
    reset_fix_session = blocking(RaftbookClient.reset_fix_session)
    forget_fix_session = blocking(RaftbookClient.forget_fix_session)
    get = blocking(RaftbookClient.get)

    feed = made_from(RaftbookClient.feed, SyncFeed)
    own_orders = made_from(RaftbookClient.own_orders, SyncFeed)
    own_balances = made_from(RaftbookClient.own_balances, SyncFeed)
    own_positions = made_from(RaftbookClient.own_positions, SyncFeed)
    local_book = made_from(RaftbookClient.local_book, SyncBook)
    session = made_from(RaftbookClient.session, SyncSession)

    def watch(
        self,
        *books: SyncBook,
        account: AccountLike = UNSET,
        from_sequence: int | None = None,
        wait_s: float = 1.0,
        cancel_after_s: int | None = None,
        money: bool = False,
    ) -> Generator[AccountView]:
        """Yields views of an account, as RaftbookClient.watch does.

        With an in-memory exchange, each view advances the exchange's clock by `wait_s`.
        """
        live = [book._original if isinstance(book, SyncBook) else book for book in books]  # noqa: SLF001 (of this package)
        views = self._original.watch(
            *live,
            account=account,
            from_sequence=from_sequence,
            wait_s=wait_s,
            cancel_after_s=cancel_after_s,
            money=money,
        )
        with closing(self._runner.iterate(views)) as blocking_views:
            for view in blocking_views:
                yield view
                self._after_view(wait_s)

    def _after_view(self, wait_s: float) -> None:
        """Runs after each view. An exchange in memory overrides it to advance its clock."""


@with_arguments_of(RaftbookClient)
def connect(*urls: Any, **settings: Any) -> SyncClient:
    """Returns a client without `await`, once a node has answered. The parameters are those of RaftbookClient.

    Raises:
        UnreachableError: no node answers.
        ConfigError: a parameter is not valid.
    """
    client = SyncClient(*urls, **settings)
    try:
        client.cluster()
    except BaseException:
        client.close()
        raise
    return client
