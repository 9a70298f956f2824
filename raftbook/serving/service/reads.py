"""The read-only view of a node, for all protocols. Nothing here submits a command."""

from typing import Protocol

from raftbook.cluster.config.cluster import Config
from raftbook.records.feed import Feed
from raftbook.records.history.lookups import Query
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.execution import Report


class History(Protocol):
    """Answers queries about the past. `HistoryClient` documents the methods."""

    @property
    def fault(self) -> str | None: ...
    async def ask[AnswerT](self, question: Query, kind: type[AnswerT], *, timeout_s: float) -> AnswerT: ...


class Reports(Protocol):
    """Looks up the reports of submitted commands. See cluster/node/submissions.py."""

    async def submission(self, origin: str, first_sequence: int, count: int, *, wait_s: float) -> list[Report]: ...


class Reads(Protocol):
    """A read-only view of a node. Everything that an interface reads between two awaits is from the same log index."""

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
