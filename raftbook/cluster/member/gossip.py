# Compiled with mypyc.
"""Gossip of submissions: a pure decision on which part of the intake to send to which peer.

Normally a node sends its pending submissions straight to the leader. It sends them to every peer if it has no leader,
or if one is still pending after `SPREAD_AFTER_S`. The peers pass them on, so a submission gets through if any path
leads to the leader. After another `REPEAT_AFTER_S` they are sent again, since the receiver may have had no room.

Merging is idempotent, so sending too often only costs bandwidth.
"""

from collections.abc import Callable, Iterator
from typing import Final

from raftbook.cluster.intake import Intake
from raftbook.vocabulary.entry_bytes import RawRun

SPREAD_AFTER_S: Final = 0.25
REPEAT_AFTER_S: Final = 1.0

DELTA_ITEMS: Final = 4096
DELTA_BYTES: Final = 512 * 1024
DELTAS_AT_ONCE: Final = 16


class Gossip:
    """Tracks the submissions sent to each peer on its current connection, and picks those to send next."""

    def __init__(self, intake: Intake, is_outside: Callable[[str], bool] = lambda _: False) -> None:
        self._intake = intake
        self._is_outside = is_outside
        self._sent: dict[str, dict[str, int]] = {}
        self._held_before: dict[str, int] = {}
        self._reviewed_at = float("-inf")
        self._repeated_at = float("-inf")
        self._overdue = False

    def connected(self, peer: str) -> None:
        self._sent[peer] = {}

    def disconnected(self, peer: str) -> None:
        self._sent.pop(peer, None)

    @property
    def due_at(self) -> float:
        """The time of the next check in `review`. It matters only while the intake is not empty."""
        return self._reviewed_at + SPREAD_AFTER_S

    def review(self, now: float) -> None:
        """Check for stuck submissions, so that `due` spreads or repeats them. It acts once per `SPREAD_AFTER_S`."""
        if now - self._reviewed_at < SPREAD_AFTER_S:
            return
        held = self._intake.oldest()
        self._overdue = any(self._held_before.get(origin) == first for origin, first in held.items())
        self._held_before = held
        self._reviewed_at = now
        if not self._overdue:
            self._repeated_at = now
        elif now - self._repeated_at >= REPEAT_AFTER_S:
            self._repeated_at = now
            for sent in self._sent.values():
                sent.clear()

    def due(self, leader: str | None) -> Iterator[tuple[str, list[RawRun]]]:
        """Yield the (peer, deltas) to send now, one message each, and count them as sent. `leader` may be unknown."""
        peers = sorted(self._sent) if self._overdue or leader is None else [leader]
        for peer in peers:
            sent = self._sent.get(peer)
            if sent is None or self._is_outside(peer):
                continue
            for _ in range(DELTAS_AT_ONCE):
                deltas = self._intake.delta(sent, DELTA_ITEMS, DELTA_BYTES)
                if not deltas:
                    break
                for delta in deltas:
                    sent[delta.origin] = delta.first_sequence + len(delta.raw_commands) - 1
                yield peer, deltas
