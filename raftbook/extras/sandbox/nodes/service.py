"""The service of a sandbox's node. It adds play money, book refills and clock faults to that of a normal node."""

import asyncio
import contextlib
import socket
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextvars import ContextVar
from functools import partial
from typing import Any, Final

from raftbook.cluster.config.cluster import Config
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.host import Host
from raftbook.cluster.node.service import NodeService
from raftbook.cluster.node.submissions import Submissions
from raftbook.errors import RaftbookError
from raftbook.extras.sandbox.market.markets import Values, deposits_for, pairs_of
from raftbook.extras.sandbox.market.traders import Refills, Traders
from raftbook.extras.sandbox.nodes.history import HistoryInThread
from raftbook.serving.process.node import halt, transport_of
from raftbook.vocabulary.commands import Command, Deposit, SessionCommand, SessionStep
from raftbook.vocabulary.events import Rejection
from raftbook.vocabulary.execution import EntryResult, Report
from raftbook.vocabulary.key_bytes import NO_KEY_MARK
from raftbook.vocabulary.readers.encoded_orders import Submission
from raftbook.vocabulary.types import IDENTIFIER_PATTERN

WAIT_S: Final = 6.0
"""How long to wait for a command's answer. A command is valid for 5 s."""
_REFUSALS_KEPT: Final = 20

clock_ahead_ns: Final[ContextVar[Sequence[int]]] = ContextVar("clock_ahead_ns", default=())
"""The offset that a `clock` fault adds to the time during the current request, as a list of at most one number.

Timers inherit the request's context, so the list is emptied afterwards to give them the true time.
"""


class SandboxSubmissions(Submissions):
    """Gives new accounts play money, and keeps the latest `refusals` as lines of text."""

    def __init__(self, values: Values, *parts: Any) -> None:
        super().__init__(*parts)
        self._values = values
        self.has_play_money = True
        self.refusals: deque[str] = deque(maxlen=_REFUSALS_KEPT)

    def play_money(self, accounts: Iterable[str]) -> list[Deposit]:
        """Returns play money deposits for those of the `accounts` that have never had money."""
        exchange = self._member.state.exchange
        fee_accounts = exchange.catalog.fee_accounts
        return [
            deposit
            for account in dict.fromkeys(accounts)
            if self.has_play_money
            and account not in exchange.references.by_account
            and account not in fee_accounts
            and IDENTIFIER_PATTERN.fullmatch(account)
            for deposit in deposits_for(account, exchange.assets, self._values)
        ]

    async def submit(
        self,
        commands: Sequence[Submission],
        *,
        wait_s: float,
        batch_of: str | None = None,
        prefixes: Sequence[bytes] = (),
    ) -> list[Report]:
        self._open_accounts(commands, batch_of)
        reports = await super().submit(commands, wait_s=wait_s, batch_of=batch_of, prefixes=prefixes)
        self._note_refusals(reports)
        return reports

    def enter(
        self,
        commands: Sequence[Submission],
        on_reports: Callable[[Sequence[Report]], None],
        prefixes: Sequence[bytes] = (),
    ) -> int:
        def reported(reports: Sequence[Report]) -> None:
            self._note_refusals(reports)
            on_reports(reports)

        self._open_accounts(commands)
        return super().enter(commands, reported, prefixes)

    def enter_for_session(self, account: str, steps: Sequence[SessionStep], mark: bytes, /) -> int:
        self._open_accounts([step for step, _ in steps])
        return super().enter_for_session(account, steps, mark)

    async def submit_own(self, commands: Sequence[Command]) -> list[Report]:
        """Submits the sandbox's own commands. They open no account, and their refusals are not kept."""
        return await super().submit(commands, wait_s=WAIT_S, prefixes=[NO_KEY_MARK] * len(commands))

    def enter_own(self, commands: Sequence[Submission], on_reports: Callable[[Sequence[Report]], None]) -> None:
        """Submits the sandbox's own commands without waiting. `on_reports` gets their reports."""
        super().enter(commands, on_reports, [NO_KEY_MARK] * len(commands))

    def _open_accounts(self, commands: Sequence[Submission | SessionCommand], batch_of: str | None = None) -> None:
        """Submits play money for new accounts. No wait is needed: it executes before this node's later commands."""
        if deposits := self.play_money(getattr(command, "account", None) or "" for command in commands):
            self.take(deposits, [(name, NO_KEY_MARK + raw) for name, raw in self._member.encoded(deposits)], batch_of)

    def _note_refusals(self, reports: Sequence[Report]) -> None:
        for report in reports:
            execution = report.execution
            if (
                execution is not None
                and not execution.accepted
                and report.skipped is None
                and (execution.origin, execution.sequence) == (report.origin, report.sequence)  # Not a duplicate.
                and isinstance(event := execution.events[-1], Rejection)
            ):
                names = (getattr(event.command, name, None) for name in ("account", "symbol", "client_order_id"))
                told = " ".join([type(event.command).__name__, *filter(None, names)])
                self.refusals.append(f"{told}: {event.reason}" + (f" ({event.detail})" if event.detail else ""))


class SandboxService(NodeService):
    """A node's service that refills the maker's quotes after users have traded.

    The node that took an order enters the refill before it reads another request. So a program's next order always
    comes after the refill in the log, and its fills do not depend on timing.
    """

    submissions: SandboxSubmissions

    def __init__(
        self, config: Config, node_id: str, folder: StorageFolder, listener: socket.socket, values: Values, seed: int
    ) -> None:
        self.traders = Traders(values, seed)
        self._refills = Refills(self.traders, pairs_of(config.instruments))
        self._refilled = asyncio.Event()
        """This event is clear while the maker's new quotes wait to be committed."""
        self._refilled.set()
        self._refills_are_held = False
        """True while the simulated traders take a step or move the price."""
        super().__init__(
            config,
            node_id,
            folder,
            transport_of(config, node_id, folder, listener),
            Host(halt=halt, new_history=HistoryInThread),
            new_submissions=partial(SandboxSubmissions, values),
        )

    @property
    def log_time_now(self) -> int:
        """The time that the APIs see, shifted by any `clock` fault. The log keeps the true time, to stay monotonic."""
        return super().log_time_now + sum(clock_ahead_ns.get())

    async def submit_own(self, commands: Sequence[Command]) -> bool:
        """Submits the sandbox's own commands. Returns whether all were executed.

        It first waits for any pending refill of the maker's quotes, even without commands. Every HTTP request calls
        this method, and so sees a refilled book.
        """
        await self._wait_for_refill()
        if not commands:
            return True
        reports = await self.submissions.submit_own(commands)
        return reports[-1].execution is not None

    @contextlib.asynccontextmanager
    async def holding_refills(self) -> AsyncIterator[None]:
        """Suspends quote refills, so that none comes between the traders' reading of the book and their orders."""
        self._refills_are_held = True
        try:
            await self._wait_for_refill()
            yield
        finally:
            self._refills_are_held = False
            self._refill()

    def executed(self, result: EntryResult, watermarks: Mapping[str, int]) -> None:
        if any(run.origin.startswith(self.origin) for run in result.runs):
            asyncio.get_running_loop().call_soon(self._refill)  # Schedule it before the responses go out.
        super().executed(result, watermarks)

    def _refill(self) -> None:
        if self.loop.timers.is_stopped or self._refills_are_held or not self._refilled.is_set():
            return
        commands = self._refills.due(self.state.exchange)
        left = len(commands)

        def reported(reports: Sequence[Report]) -> None:
            nonlocal left
            left -= len(reports)
            if not left:
                self._refilled.set()

        if commands:
            with contextlib.suppress(RaftbookError):  # The node takes no commands now. The next trade tries again.
                self.submissions.enter_own(commands, reported)
                self._refilled.clear()

    async def _wait_for_refill(self) -> None:
        """Waits up to WAIT_S for a pending quote refill to commit. A node that is cut off does not wait."""
        if not self._refilled.is_set() and self.stale_since is None:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._refilled.wait(), WAIT_S)
