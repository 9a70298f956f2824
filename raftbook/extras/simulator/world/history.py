"""Runs a node's history database and log replay in the simulator, not in child processes. The database file is real."""

import asyncio
import signal
from collections.abc import Callable
from functools import partial
from math import inf
from pathlib import Path
from random import Random
from typing import Any, cast

from msgspec.structs import replace

from raftbook.cluster.node.history_client import HistoryClient
from raftbook.cluster.node.log_replay import LogReplay
from raftbook.cluster.offline.history_pages import HistoryPages
from raftbook.cluster.offline.stored_node import StoredNode
from raftbook.cluster.replication.storage.snapshot_store import SnapshotInfo
from raftbook.cluster.replication.storage.write_ahead_log import inspect
from raftbook.engine.exchange import Exchange
from raftbook.errors import RaftbookError
from raftbook.extras.simulator.world.machine import Machine
from raftbook.records.history.lookups import Items
from raftbook.records.history.money.terms import TermGroups, TermsCache, look_up_terms
from raftbook.records.history.worker.messages import (
    AgreedTime,
    AppliedEntries,
    Frames,
    Missing,
    decode_from_node,
    frame,
)
from raftbook.records.history.worker.process import HistoryProcess
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.types import DAY_NS


class SimulatedHistory(HistoryClient):
    """The production HistoryClient, extended to stand in for the history database's child process and its socket."""

    def __init__(self, node: Machine, folder: Callable[[], str], pause_s: float, random: Random, *parts: Any) -> None:
        super().__init__(*parts)
        self._node, self._folder, self._pause_s = node, folder, pause_s
        self._random, self._hangs_until = random, -inf
        self._reader: asyncio.StreamReader | None = None
        self._history: HistoryProcess | None = None
        self._sent: list[bytes] = []
        self._wakes_at = inf

    async def _serve(self) -> None:
        self._process, self._reader = self, asyncio.StreamReader()
        try:
            await self._talk(self._reader, self)
        except Exception as error:  # noqa: BLE001 (the client would survive it, but it is a bug)
            failed = self._loop.create_future()
            failed.set_exception(error)
            self._loop.call_soon(failed.result)
        self._exit_code = self.wait()

    def write(self, data: bytes) -> None:
        self._sent.append(data)
        can_wait = any(isinstance(decode_from_node(body), AppliedEntries) for body in Frames().feed(data))
        self._wake_in(self._pause_s if can_wait else self._node.random.uniform(0.0, 0.01))

    def write_eof(self) -> None:
        self.write(b"")

    def is_closing(self) -> bool:
        return self._reader is None

    def kill(self) -> None:
        """Kills the history database's simulated process, which loses everything that is not in its file."""
        if self._history is not None:
            self._history.close()
        if self._reader is not None:
            self._reader.feed_eof()
        self._history, self._reader, self._sent, self._wakes_at = None, None, [], inf

    def wait(self) -> int:
        return -signal.SIGKILL

    def hang(self, duration_s: float) -> None:
        """Stops the process for a while, as a disk that hangs does."""
        self._hangs_until = self._node.clock() + duration_s

    def trim(self, before: int) -> None:
        """Has retention remove all items before this time."""
        self._write(frame(AgreedTime(before + DAY_NS)))

    def _wake_in(self, delay_s: float) -> None:
        if (at := self._node.clock() + delay_s) < self._wakes_at:
            self._wakes_at = at
            self._node.later(delay_s, partial(self._work, at))

    def _work(self, at: float) -> None:
        if at != self._wakes_at or self._reader is None:
            return
        if (hangs_s := self._hangs_until - self._node.clock()) > 0:
            self._wakes_at = inf
            self._wake_in(hangs_s + 0.001)
            return
        if self._history is None:
            settings, terms = replace(self._settings, folder=self._folder(), keep_days=1), TermsCache(self._terms)
            self._history = HistoryProcess(
                self._reader.feed_data, settings, terms, self._node.clock, self._random.randbytes
            )
        history, sent, self._sent, self._wakes_at = self._history, self._sent, [], inf
        history.receive(b"".join(sent))
        if b"" in sent:
            while history.receive(b"") and history.run_slice():
                pass
            self.kill()
        else:
            while history.run_slice():
                pass
            self._wake_in(max(1.0, self._pause_s))

    def _terms(self, symbols: list[str]) -> TermGroups:
        exchange = self._state().exchange
        return look_up_terms(symbols, exchange.instruments, exchange.assets)


class StoredMachine(StoredNode):
    """A read-only copy of a simulated node's current files, for the log replay."""

    def __init__(self, node: Machine, closed_orders_kept: int) -> None:
        disk = node.disk.clone()
        inspected = inspect(disk)
        assert inspected is not None
        super().__init__(Path(disk.path("")), cast("Any", disk), inspected)
        self._closed_orders_kept = closed_orders_kept

    def _load(self, info: SnapshotInfo | None) -> StateMachine:
        state = super()._load(info)
        if info is None:
            state.exchange = Exchange(closed_orders_kept=self._closed_orders_kept)
        return state


class SimulatedReplay(LogReplay):
    def __init__(self, open_files: Callable[[], StoredNode], *parts: Any) -> None:
        super().__init__(*parts)
        self._open_files = open_files

    async def _serve(self, on_page: Callable[[Missing, Items], None]) -> str:
        pages: HistoryPages | None = None

        async def answer_to(missing: Missing) -> Items | str:
            nonlocal pages
            await asyncio.sleep(0.1)
            try:
                pages = pages or HistoryPages(self._open_files())
                return pages.page(missing)
            except RaftbookError as error:
                return str(error)

        return await self._talk(answer_to, on_page) or ""
