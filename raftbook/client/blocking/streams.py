"""Feeds, live books and sessions without `await`."""

import asyncio
import time
from collections.abc import Callable, Iterator
from concurrent.futures import CancelledError, Future
from contextlib import suppress
from typing import Final, Self

from raftbook.client.blocking.runner import LoopThread, Runner, next_of
from raftbook.client.blocking.wrapping import (
    Blocking,
    blocking,
)
from raftbook.client.live.feed import Feed
from raftbook.client.live.local_book import Level, LiveBook, Top, same_as
from raftbook.client.policy.failures import UnusableError
from raftbook.client.sending.sender import DEFAULT_WAIT_S
from raftbook.client.sending.session import Session, checked_ahead, driver_of
from raftbook.client.values.arguments import CommandLike, seconds
from raftbook.errors import OutcomeUnknownError
lazy from raftbook.client.values.documents import BookOrder, FeedMessage, Indication, Report, TradingStatusName

_BURST_S: Final = 0.002
"""A command belongs to a burst if it follows another one within this time."""


class SyncFeed(Blocking[Feed]):
    """An iterator over the messages of a feed. It ends when the feed or the client is closed.

    It survives the failure of a node, as `Feed` describes. Do not trade on its prices while `stale_since` is not None.
    """

    url: str | None = same_as("_original")
    """The URL of the node that sends the feed; None while the client looks for one."""
    problem: str | None = same_as("_original")
    """The reason why the feed has no connection to a node."""
    resumptions: int = same_as("_original")
    """The number of times that the feed has resumed on another connection."""
    position: int | None = same_as("_original")
    """The sequence of the last message. Pass it as `from_sequence` to continue after it."""
    stale_since: int | None = same_as("_original")
    """The time, in ns since the epoch, from which the feed may be out of date; None while it is up to date."""

    def __iter__(self) -> Iterator[FeedMessage]:
        return self

    def __next__(self) -> FeedMessage:
        try:
            return self._runner.run(next_of(self._original))
        except StopAsyncIteration, CancelledError:
            raise StopIteration from None

    def close(self) -> None:
        """Ends the iteration."""
        self.__exit__(None, None, None)


class SyncBook(Blocking[LiveBook]):
    """A book that keeps itself up to date inside `with`. Each call returns a consistent view.

    It reconnects as `LiveBook` describes. Do not trade on it while `stale_since` is not None.
    """

    symbol: str = same_as("_original")
    """The symbol of the book."""
    sequence: int = same_as("_original")
    """The sequence of the last event in the book."""
    log_index: int = same_as("_original")
    """The index of the last log entry in the book."""
    timestamp: int = same_as("_original")
    """The time of the last event in the book, in ns since the epoch."""
    status: TradingStatusName = same_as("_original")
    """The trading status of the instrument."""
    indication: Indication | None = same_as("_original")
    """During an auction, the price and quantity at which it would trade now."""
    last_price: str | None = same_as("_original")
    """The price of the last trade; None before the first."""
    url: str | None = same_as("_original")
    """The URL of the node that updates the book; None while the client looks for one."""
    problem: str | None = same_as("_original")
    """The reason why the book gets no updates from a node."""
    resumptions: int = same_as("_original")
    """The number of times that the book's feed has resumed on another connection."""
    stale_since: int | None = same_as("_original")
    """The time, in ns since the epoch, from which the book may be out of date; None while it is up to date."""

    def _repr_html_(self) -> str:
        show = self._original._repr_html_
        return self._runner.call(show) if self._runner.is_running else show()

    @property
    def bids(self) -> list[Level]:
        """The bids, best first."""
        return self.depth()[0]

    @property
    def asks(self) -> list[Level]:
        """The asks, best first."""
        return self.depth()[1]

    @property
    def top(self) -> Top:
        """The best bid and the best ask."""
        return self._runner.call(lambda: self._original.top)

    def depth(self, limit: int | None = None) -> tuple[list[Level], list[Level]]:
        """The bids and the asks at the same moment, best first: the best `limit` levels, or all."""
        return self._runner.call(lambda: self._original.depth(limit))

    def orders(self, side: str, limit: int | None = None) -> list[BookOrder]:
        """The orders of a side ("buy" or "sell") by priority: the first `limit`, or all. Needs `level=3`."""
        return self._runner.call(lambda: self._original.orders(side, limit))

    def wait_until(self, condition: Callable[[LiveBook], bool], timeout_s: float | None = None) -> None:
        """Returns when `condition(book)` is true. Raises TimeoutError after `timeout_s`."""
        self._runner.run(asyncio.wait_for(self._original.wait_until(condition), timeout_s))

    def changed(self, timeout_s: float | None = None) -> None:
        """Returns after the next change. Raises TimeoutError after `timeout_s`."""
        self._runner.run(asyncio.wait_for(self._original.changed(), timeout_s))

    def changes(self) -> Iterator[Self]:
        """Yields the book now and after each change. Changes between two iterations are combined."""
        for _ in self._runner.iterate(self._original.changes()):
            yield self


class SyncSession(Blocking[Session]):
    """Order entry over one WebSocket, open inside `with`. Leaving `with` waits for all outstanding answers."""

    url: str | None = same_as("_original")
    """The URL of the node that the session is connected to; None while there is no connection."""
    reconnections: int = same_as("_original")
    """The number of times that the session has reconnected."""
    has_ended: bool = same_as("_original")
    """True if the session has failed for good. New commands are then refused with the reason."""

    def __init__(self, thread: Runner, original: Session) -> None:
        super().__init__(thread, original)
        self._sent_ahead: set[Future[Report]] = set()
        """The futures of the unanswered commands that `send` queued in a burst.

        The session may not have received them yet.
        """
        self._sent_at = float("-inf")

    async def _enter(self) -> None:
        await super()._enter()
        if (driver := driver_of(self._original)).guard is not None and isinstance(self._runner, LoopThread):
            self._runner.keep_until(driver.task)  # Dropping the session must not cancel the orders.

    @property
    def outstanding(self) -> int:
        """The number of commands without an answer."""
        if self._sent_ahead:
            with suppress(UnusableError, CancelledError):
                return self._runner.call(lambda: self._original.outstanding)
        return self._original.outstanding

    settled = blocking(Session.settled)
    submit = blocking(Session.submit)

    def send(self, command: CommandLike, *, wait_s: float = DEFAULT_WAIT_S) -> Future[Report]:
        """Sends one command after all others, without waiting for its report. `result()` of the future waits for that.

        If the session can send, a lone command has left when this returns. One that follows an unanswered command
        within 2 ms leaves when the client's thread next runs.

        Raises as `Session.send` does.
        """
        self._runner.wait_until_ready()
        is_burst = time.monotonic() - self._sent_at < _BURST_S and (self._sent_ahead or self._original.outstanding)
        try:
            return self._send(command, wait_s, is_burst=bool(is_burst))
        finally:
            self._sent_at = time.monotonic()

    def _send(self, command: CommandLike, wait_s: float, *, is_burst: bool) -> Future[Report]:
        if is_burst and (document := checked_ahead(self._original, command, len(self._sent_ahead) + 1)):
            future = self._runner.start(self._original.submit(document, wait_s=seconds(wait_s=wait_s)))
            self._sent_ahead.add(future)
            future.add_done_callback(self._sent_ahead.discard)
            return future
        # Wait for the event loop here, which gives it time to read answers. Otherwise a long burst would exceed the
        # limit of outstanding commands.
        answer = self._runner.call(lambda: self._original.send(command, wait_s=wait_s))

        async def wait() -> Report:
            return await answer

        try:
            return self._runner.start(wait())
        except UnusableError as error:  # Another thread has just closed the client.
            raise closed_meanwhile(range(1)) from error


def closed_meanwhile(positions: range) -> OutcomeUnknownError:
    return OutcomeUnknownError(
        f"the client was closed while {len(positions)} command(s) were under way, so they may or may not have been "
        "executed; check what they have changed before you submit them again",
        positions,
    )
