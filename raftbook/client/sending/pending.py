"""Keeps the commands of a client's later calls from overtaking those of its earlier calls.

With stamps, a call continues the stamp numbers of the previous call. Once a higher number has run, a command that the
previous call gave up can no longer run.

Commands of `submit_once` have no stamps, so they need a wait. One node executes a client's commands in order, but
commands at different nodes have no order. So before the client sends to a new node, it waits until that node has
executed the client's pending commands. These may have been lost if the old node failed. So the wait ends at their time
limit, or once the new node has had a majority for LONGEST_HOLD_S.
"""

import asyncio
import logging
import secrets
from collections.abc import Sequence
from functools import partial
from typing import Final, NamedTuple

from raftbook.client.policy.failures import LostAnswerError
from raftbook.client.policy.loops import PerLoop
from raftbook.client.policy.nodes import Nodes
from raftbook.client.policy.slots import Slots
from raftbook.client.sending.numbering import Numbering
from raftbook.client.sending.outgoing import Outgoing, with_not_after
from raftbook.client.sending.repeats import submission_of
from raftbook.client.transport.health import is_ready, watching
from raftbook.client.transport.http import FAILOVER_TIMEOUT_S, HttpExchange
from raftbook.client.values.tables import documents_of
from raftbook.errors import NotHeldError, ProblemError, UnreachableError
from raftbook.formats.json.fields import MAX_VALID_FOR_S

LONGEST_HOLD_S: Final = 10.0
"""The longest time that pending commands at another node delay new ones, while the new node has a majority.

A trader must be able to cancel, even if a lost command is valid for a day.
"""
MAX_CALLS: Final = 250
"""The maximum number of a client's calls that send commands at once.

Each call stamps its commands under its own sender name, and an API key may have 2,000 such names.
"""
_STEP_S: Final = 1.0
"""The interval at which a waiting client checks that its node has a majority."""
_GOES_ON: Final = (
    "pending commands up to number %d of %s may have been lost with %s, so the client no longer waits for them; they "
    "can still run for %.0f s, also after later commands; check your open orders when that node is back"
)

_log = logging.getLogger("raftbook.client")


class Pending(NamedTuple):
    """The commands that the node at `url` has accepted, up to `sequence`. No command runs after `not_after`."""

    url: str
    origin: str
    sequence: int
    not_after: int

    def covers(self, other: Pending) -> bool:
        """Whether waiting for these commands includes waiting for those of `other`."""
        return self.origin == other.origin and self.sequence >= other.sequence and self.not_after >= other.not_after


class PendingCommands:
    """Tracks a client's pending commands without stamps, so that commands for another node can wait for them.

    It drops a Pending that a newer one covers, which leaves about one for each origin and each length of time limit. It
    tracks nothing unless `is_enabled`.

    It also limits the number of concurrent calls, and lends each call a Numbering for its stamps.
    """

    def __init__(self, http: HttpExchange, *, is_enabled: bool = True) -> None:
        self._http = http
        self._is_enabled = is_enabled
        self._items: dict[Pending, float] = {}
        """Maps each Pending to the seconds for which it has delayed new commands.

        Threads share this dict, so iterate over a copy.
        """
        self._ready_at: float | None = None
        """The time of the last check, if the node had a majority then."""
        self._idle: dict[int, list[Numbering]] = {}
        """The numberings that no call uses, by process. A forked child must not repeat its parent's numbers."""
        self.slots = PerLoop(partial(Slots, MAX_CALLS))
        self.slots_of_cancels = PerLoop(partial(Slots, MAX_CALLS))

    def take_numbering(self, process_id: int, name: int | None = None) -> Numbering:
        """Lends a Numbering for the stamps of one call: the most recently returned one, or a new one if none is idle.

        So concurrent calls have separate numbers, and one call's higher number never blocks another call's command.
        It prefers the one with this sender `name`.
        """
        idle = self._idle.setdefault(process_id, [])
        try:
            if name is None:
                numbering = idle.pop()
            else:
                idle.remove(numbering := next((one for one in list(idle) if one.name == name), idle[-1]))
        except IndexError, ValueError:
            numbering = Numbering(partial(secrets.randbits, 62), process_id)
        return numbering

    def give_back(self, numbering: Numbering) -> None:
        self._idle[numbering.owner].append(numbering)

    def note(self, url: str, commands: Sequence[Outgoing]) -> None:
        """Remembers those of the commands that are pending at `url` without a stamp."""
        last_sequences: dict[str, int] = {}
        latest = now_ns = self._http.clock.now_ns()
        for command in commands:
            if command.pending is not None and command.stamp is None:
                origin, sequence = submission_of(command.pending)
                last_sequences[origin] = sequence
                not_after = with_not_after(command.document, now_ns).get("not_after")
                latest = max(latest, not_after if isinstance(not_after, int) else now_ns + int(MAX_VALID_FOR_S * 1e9))
        for origin, sequence in last_sequences.items():
            self._add(Pending(url, origin, sequence, latest))

    @property
    def has_majority(self) -> bool:
        """Whether the node had a majority during the last wait. If so, the client has no reason to leave that node."""
        return self._ready_at is not None

    def _add(self, pending: Pending) -> None:
        if self._is_enabled:
            now_ns = self._http.clock.now_ns()
            earlier = list(self._items)
            self._items[pending], self._ready_at = 0.0, None
            for one in earlier:
                if one != pending and (one.not_after < now_ns or pending.covers(one)):
                    self._items.pop(one, None)

    def hold_up(self, url: str) -> bool:
        """Returns whether commands for `url` must wait, because earlier ones are pending at another node."""
        return bool(self._items) and any(one.url != url for one in list(self._items))

    async def wait_at(self, url: str, wait_s: float) -> bool:
        """Waits until commands may go to `url`. Returns False after `wait_s`. Raises UnreachableError, ProblemError."""
        clock = asyncio.get_running_loop().time
        deadline = clock() + wait_s
        while elsewhere := [one for one in list(self._items) if one.url != url]:
            pending = elsewhere[-1]
            valid_s = (pending.not_after - self._http.clock.now_ns()) / 1e9
            if valid_s >= 0:
                self._count_hold(elsewhere, clock() if await is_ready(self._http, url) else None)
            hold_s = LONGEST_HOLD_S - self._items.get(pending, LONGEST_HOLD_S)
            if valid_s < 0 or await self._is_executed(url, pending, min(valid_s, hold_s, deadline - clock())):
                self._items.pop(pending, None)
            elif hold_s <= 0:
                if self._items.pop(pending, None) is not None:
                    _log.warning(_GOES_ON, pending.sequence, pending.origin, pending.url, valid_s)
            elif clock() >= deadline:
                return False
        return True

    async def wait_watching(self, url: str, wait_s: float, nodes: Nodes) -> bool:
        """Like `wait_at`, but raises UnreachableError early if that node hangs while another one is ready."""
        try:
            async with watching(self._http, nodes, url):
                return await self.wait_at(url, wait_s)
        except LostAnswerError as error:
            raise UnreachableError(str(error), {url: str(error)}) from error

    def _count_hold(self, holding: list[Pending], ready_at: float | None) -> None:
        """Adds the time since the previous readiness check to the recorded delay of each item in `holding`.

        The time counts only if the node had a majority both then and now.
        """
        before, self._ready_at = self._ready_at, ready_at
        if before is not None and ready_at is not None:
            for one in holding:
                if (held_s := self._items.get(one)) is not None:
                    self._items[one] = held_s + ready_at - before

    async def _is_executed(self, url: str, pending: Pending, wait_s: float) -> bool:
        wait_s = min(max(wait_s, 0.01), _STEP_S)
        path = f"/v1/submissions/{pending.origin}/{pending.sequence}"
        parameters = {"count": "1", "wait_s": f"{wait_s:.3f}"}
        timeout_s = wait_s + FAILOVER_TIMEOUT_S
        try:
            answer = await self._http.request(
                url, "GET", path, parameters, timeout_s=timeout_s, busy_timeout_s=timeout_s
            )
        except LostAnswerError as error:
            raise UnreachableError(str(error), {url: str(error)}) from error
        except ProblemError as problem:
            if problem.code == NotHeldError.code:  # The command was executed so long ago that its report is gone.
                return True
            raise
        return all(report.get("status") != "pending" for report in documents_of(answer))
