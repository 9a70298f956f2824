"""Tracks which background jobs of a process are failing. GET /v1/needs lists them as `job_fails`.

A job that catches its own errors must report them here. Nothing awaits its result, so they would otherwise go
unnoticed.
"""

import time
from collections.abc import Callable
from enum import Enum
from math import inf
from typing import NamedTuple


class Job(Enum):
    """A kind of background job. `task` says what it does, in words that follow "could not".

    `Jobs.failing` lists a job once it has failed more than `tolerated` times in a row, until it succeeds. Some jobs may
    never run again, so failures are forgotten `kept_s` seconds after the last one.
    """

    SNAPSHOT = "write a snapshot", 0, inf
    INSTALLATION = "install the leader's snapshot", 1, 600.0
    COMPARISON = "confirm its state", 0, inf
    ADDRESSES = "enter its addresses into the log", 2, 30.0
    SIGNING_KEY = "enter its signing key into the log", 2, 30.0
    HANDOVER = "complete the handover to a new list of voters", 0, 3600.0
    HISTORY_PROCESS = "keep its history running", 1, 600.0
    HISTORY_FILE = "keep the file of its history", 1, 3600.0
    HISTORY_REPAIR = "repair its history", 0, inf
    HISTORY_RESTORING = "restore all of its damaged history", 0, inf
    HISTORY_END = "confirm the end of its history", 0, inf
    HISTORY_INDEX = "index or convert its history", 0, inf
    HISTORY_REFERENCES = "index the references of its payments", 0, inf
    HISTORY_COPY = "copy its history, to fill a gap or to make it smaller", 0, inf
    HISTORY_REPLAY = "fill a gap of its history from its own log", 0, 600.0
    HISTORY_ADOPTION = "fill a gap of its history from the adopted file", 0, inf
    HISTORY_CHECKPOINT = "write new entries into the main file of its history", 0, inf
    CLUSTER_NOTE = "note the id of its cluster beside its configuration", 0, inf
    ACCEPTING = "accept connections", 1, 60.0
    FIX_LISTENING = "listen for FIX clients", 0, inf
    CANCEL_ON_DISCONNECT = "cancel the orders of a client that has disconnected", 0, 600.0
    CERTIFICATE_RELOAD = "reload its certificate", 0, inf
    SHARDS_RELOAD = "reload its shards", 0, inf

    def __init__(self, task: str, tolerated: int, kept_s: float) -> None:
        self.task = task
        self.tolerated = tolerated
        self.kept_s = kept_s


class _Failure(NamedTuple):
    cause: str
    times: int
    kept_until: float


class Jobs:
    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._failures: dict[Job, _Failure] = {}

    def failed(self, job: Job, cause: str) -> None:
        """Records a failure. Every API key may read `cause`, so it must not name an account."""
        now, last = self._clock(), self._failures.get(job)
        earlier = last.times if last is not None and now < last.kept_until else 0
        self._failures[job] = _Failure(cause, earlier + 1, now + job.kept_s)

    def succeeded(self, job: Job) -> None:
        self._failures.pop(job, None)

    def failing(self) -> list[str]:
        """Returns a phrase like "could not write a snapshot: …" for each job that is failing."""
        return [
            f"could not {job.task}: {failure.cause}"
            for job, failure in self._failures.items()
            if failure.times > job.tolerated and self._clock() < failure.kept_until
        ]
