# Compiled with mypyc.
"""How many reports the sessions keep, and which are dropped first. This is rule 41 of SEMANTICS.md from level 5 on.

Three kinds of reports have a pool each, so that no kind can evict another:

- *Unsent* reports belong to a connected session, and come after its last mark.
- *Waiting* reports are the same for a session without a connection.
- *Spare* reports were sent, and are kept only for resends. If a session has lost a report of the other kinds, its
  client must reset the session, so all its reports are spare.
"""

from typing import TYPE_CHECKING, Final, final

from raftbook.vocabulary.types import SECOND_NS

if TYPE_CHECKING:
    from raftbook.engine.fix_sessions.session import EngineSession

READ_AFTER_NS: Final = 600 * SECOND_NS
"""A sent report of this age has probably been read, unless its client was cut off."""


@final
class ReportPools:
    """The sizes of the three pools. They derive from CLOSED_ORDERS_KEPT, so that tests can make them small."""

    __slots__ = ("batch", "most_numbered", "most_spare", "most_unsent", "most_waiting", "spare_of_one")

    def __init__(self, kept: int) -> None:
        self.most_unsent = 200 * kept
        self.most_waiting = 100 * kept
        self.most_spare = 100 * kept
        self.spare_of_one = 10 * kept
        self.most_numbered = kept
        """The maximum number of reports that one mark covers."""
        self.batch = max(1, kept // 40)
        """The number of reports that are dropped at a time."""

    @property
    def most_in_all(self) -> int:
        return self.most_unsent + self.most_waiting + self.most_spare + self.batch

    def loser(self, sessions: dict[int, EngineSession], time: int) -> EngineSession | None:
        """Returns the session that must drop its oldest reports next, or None if all reports fit. O(sessions)."""
        unsent, waiting, spare = _Largest(), _Largest(), _Largest()
        for session in sessions.values():
            owed = session.outbox.owed_count
            (waiting if session.connected_at is None else unsent).add(session, owed)
            spare.add(session, session.outbox.count - owed)
        if unsent.total > self.most_unsent:
            return unsent.session
        if waiting.total > self.most_waiting:
            return waiting.session
        if spare.count >= self.spare_of_one + self.batch:
            return spare.session
        if spare.total <= self.most_spare:
            return None
        for session in sessions.values():
            if self._has_old_reports(session, time):
                return session
        return spare.session

    def _has_old_reports(self, session: EngineSession, time: int) -> bool:
        outbox = session.outbox
        if outbox.count - outbox.owed_count < 2 * self.batch:
            return False
        was_cut_off = session.connected_at is None and not session.ended_orderly
        return not was_cut_off and outbox.oldest_time() + READ_AFTER_NS <= time


@final
class _Largest:
    """Sums the reports of one kind, and finds the first session with the most."""

    __slots__ = ("count", "session", "total")

    def __init__(self) -> None:
        self.total = 0
        self.count = 0
        self.session: EngineSession | None = None

    def add(self, session: EngineSession, count: int) -> None:
        self.total += count
        if count > self.count:
            self.count = count
            self.session = session
