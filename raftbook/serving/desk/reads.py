"""What a door may read of a node. Nothing here enters a command."""

from __future__ import annotations

from typing import Protocol, TypeVar

from raftbook.cluster.config.cluster import Config
from raftbook.records.feed import Feed
from raftbook.records.history.questions import Query
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.execution import Report

_AnswerT = TypeVar("_AnswerT")


class History(Protocol):
    """See HistoryKeeper."""

    @property
    def fault(self) -> str | None: ...
    async def ask(self, question: Query, kind: type[_AnswerT], *, timeout_s: float) -> _AnswerT: ...


class Reports(Protocol):
    """See Submissions."""

    async def submission(self, origin: str, first_sequence: int, count: int, *, wait_s: float) -> list[Report]: ...


class Reads(Protocol):
    """The node itself, seen through this. What a door reads between two awaits is from one log index."""

    @property
    def config(self) -> Config: ...
    @property
    def state(self) -> StateMachine: ...
    @property
    def feed(self) -> Feed: ...
    @property
    def history(self) -> History: ...
    @property
    def submissions(self) -> Reports: ...
    @property
    def log_time_now(self) -> int: ...
    @property
    def stale_since(self) -> int | None: ...
    async def wait_joined(self, *, timeout_s: float) -> None: ...
