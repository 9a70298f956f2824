# Compiled with mypyc.
"""Decides when a node that has just started begins to accept commands."""

import asyncio
from collections.abc import Callable
from typing import Final

from raftbook.cluster.member.member import Member
from raftbook.cluster.node.timers import POLL_S
from raftbook.errors import NotReadyError

FIND_LEADER_S: Final = 2.0
"""The time for which a starting node looks for a leader. After that, it accepts orders even without a leader."""


class Joining:
    def __init__(self, member: Member, clock: Callable[[], float], founding_wait_s: float) -> None:
        """`founding_wait_s` is the time that this node may wait before it founds a cluster."""
        self._member = member
        self._clock = clock
        self._find_leader_s = FIND_LEADER_S + founding_wait_s
        self._started_at = float("inf")
        self._has_joined = False

    def start(self) -> None:
        self._started_at = self._clock()

    @property
    def has_joined(self) -> bool:
        """Whether commands can skip `wait`: startup is over, or a full disk refuses them at once anyway."""
        return self._has_joined or self._member.storage_full

    async def wait(self, *, timeout_s: float) -> None:
        """Wait until a node that has just started should accept commands, but at most `timeout_s`.

        The node should accept them once it has caught up, or has found no leader for as long as a client would wait.
        Before that it would answer late, while other nodes could answer at once. Raises NotReadyError if the node lags
        its leader.
        """
        deadline = self._clock() + timeout_s
        while not self.has_joined:
            has_looked = self._clock() - self._started_at >= self._find_leader_s
            self._has_joined = self._member.is_ready or (has_looked and self._member.raft.leader is None)
            if self._member.is_behind:
                raise NotReadyError(
                    f"this node has just started and has applied the log only up to {self._member.state.index}; "
                    "use another node, or wait until /readyz reports this one as ready"
                )
            if self._has_joined or self._clock() >= deadline:
                return
            await asyncio.sleep(POLL_S)
