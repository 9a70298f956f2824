"""Sessions around the commands of another flow: nodes that log on, mark, fail and come too late."""

from typing import TYPE_CHECKING, Final

from raftbook.engine import CancelOrder, Malformed, NewOrder, OrderType, ReplaceOrder, Side, TimeInForce
from raftbook.vocabulary import encode_command
from raftbook.vocabulary.commands import (
    OF_TRADERS,
    CancelAll,
    SessionControl,
    SessionLogoff,
    SessionLogon,
    SessionMark,
    SessionRefusal,
    SessionRequest,
)
from raftbook.vocabulary.types import (
    DAY_NS,
    MOST_SESSIONS_OF_ACCOUNT,
    Number,
    SelfTradePrevention,
    SessionAction,
    SessionType,
)
from tests.engine.dense_flow import ACCOUNTS, SYMBOLS

if TYPE_CHECKING:
    from collections.abc import Iterable
    from random import Random

    from raftbook.engine import Command
    from raftbook.engine.fix_sessions.session import EngineSession
    from raftbook.engine.fix_sessions.table import Sessions
    from raftbook.vocabulary.commands import LoggedCommand

OF_SESSIONS: Final = (
    *("session_changed", "session_forgotten", "order_canceled: disconnected"),
    *(f"session_rejected: {reason}" for reason in ("unknown_session", "stale_connection", "wrong_number")),
    "session_rejected: reports_at_risk",
)
"""What `SideBySide.reached` has after a few lives."""


class SessionFlow:
    """It looks at the sessions as they are before an entry, as a node does."""

    def __init__(self, numbers: Random, *, is_crowded: bool = False) -> None:
        self.numbers = numbers
        self._is_crowded = is_crowded
        self._count = 0

    def begin(self) -> list[LoggedCommand]:
        """The first logons. In a crowd, the last one of each type is one too many."""
        first = [SessionLogon(account, None, SessionType.TRADING, 0, "n1.1", 0) for account in ACCOUNTS]
        half = MOST_SESSIONS_OF_ACCOUNT // 2
        types = [SessionType.DROP_COPY] + self._is_crowded * (
            [SessionType.DROP_COPY] * half + [SessionType.TRADING] * half
        )
        return [*first, *(SessionLogon("bob", f"c{one}", kind, 0, "n1.1", 0) for one, kind in enumerate(types))]

    def elapsed(self) -> int:
        return self.numbers.choice((3, 4, 7)) * DAY_NS if self._now_and_then(0.015) else 0

    def around(self, time: int, commands: Iterable[Command], sessions: Sessions) -> list[LoggedCommand]:
        """Most commands of traders become requests, and commands of sessions come between them."""
        found = [self._as_request(command, sessions) for command in commands]
        while self._now_and_then(0.3):
            found.insert(self.numbers.randint(0, len(found)), self._of_session(time, sessions))
        return found

    def _now_and_then(self, probability: float) -> bool:
        return self.numbers.random() < probability

    def _connection(self, session: EngineSession) -> tuple[int, int, int]:
        """Its id, its connection and the next incoming number; sometimes wrong."""
        self._count += 1
        connection = max(1, session.connection - self._now_and_then(0.02))
        next_incoming = session.next_incoming if self._now_and_then(0.02) else self._count + 1
        return session.session_id + 50 * self._now_and_then(0.01), connection, next_incoming

    def _as_request(self, command: Command, sessions: Sessions) -> LoggedCommand:
        numbers = self.numbers
        able = [one for one in sessions.by_id.values() if one.connected_at is not None]
        if not self._now_and_then(0.03):
            account = command.account if isinstance(command, OF_TRADERS) else None
            able = [one for one in able if one.account == account and not one.is_drop_copy]
        if not able or self._now_and_then(0.2):
            return command
        session = numbers.choice(able)
        known = [*session.names][-8:] or ["none"]
        expected = {}
        if isinstance(command, CancelOrder | ReplaceOrder):
            if self._now_and_then(0.6):
                command = command._replace(order_id=None, client_order_id=numbers.choice(known))
            if self._now_and_then(0.15):
                words = {"symbol": SYMBOLS, "side": Side, "order_type": OrderType, "time_in_force": TimeInForce}
                words |= {"post_only": (False, True), "self_trade_prevention": SelfTradePrevention}
                words |= {"trailing_percent": (Number(1, 0), Number(50, 2))}
                name = numbers.choice([*words])
                expected = {name: numbers.choice([*words[name]])}
        elif isinstance(command, CancelAll):
            expected = {"canceled_before": numbers.choice((None, 7))}
        elif isinstance(command, NewOrder) and self._now_and_then(0.05):
            command = command._replace(client_order_id=numbers.choice(known))
        name = numbers.choices((f"r{self._count}", numbers.choice(known), None), (17, 2, 1))[0]
        raw = b"\xff" if isinstance(command, Malformed) else encode_command(command)
        return SessionRequest(*self._connection(session), raw, name, **expected)

    def _of_session(self, time: int, sessions: Sessions) -> LoggedCommand:
        numbers = self.numbers
        kind = numbers.choices(("logon", "mark", "refusal", "logoff", "control"), (8, 12, 2, 3, 1))[0]
        not_after = time - 1 if self._now_and_then(0.05) else None
        if kind == "logon" or not sessions.by_id:
            return self._logon(sessions, not_after)
        session = numbers.choice([*sessions.by_id.values()][:8])
        if kind == "mark":
            return SessionMark(*self._connection(session), self._next_outgoing(session), self._now_and_then(0.6))
        if kind == "refusal":
            return SessionRefusal(*self._connection(session), f"refusal\x01{self._count}")
        if kind == "control":
            action = numbers.choice([*SessionAction])
            return SessionControl(self._connection(session)[0], action, self._now_and_then(0.5), not_after)
        if self._now_and_then(0.4):
            return SessionLogoff(*self._connection(session)[:2])
        return SessionLogoff(*self._connection(session), self._next_outgoing(session), self._now_and_then(0.5))

    def _logon(self, sessions: Sessions, not_after: int | None) -> SessionLogon:
        numbers = self.numbers
        session_type = SessionType.DROP_COPY if self._now_and_then(0.15) else SessionType.TRADING
        named = (numbers.choice(ACCOUNTS), "desk2" if self._now_and_then(0.15) else None, session_type)
        session = sessions.find(*named)
        seen = (0 if session is None else session.connection) + self._now_and_then(0.05)
        socket = (numbers.choice(("n1.1", "n2.1")), numbers.randrange(2))
        next_outgoing = self._next_outgoing(session) if session is not None and self._now_and_then(0.25) else None
        return SessionLogon(
            *named, seen, *socket, self._now_and_then(0.2), self._now_and_then(0.4), next_outgoing, not_after
        )

    def _next_outgoing(self, session: EngineSession) -> int:
        """Mostly one that the last mark allows, and often at the edge."""
        lowest, limit = session.outbox.mark_number, session.outbox.limit
        if self._now_and_then(0.1):
            return self.numbers.choice((max(1, lowest - 1), limit + 1))
        return self.numbers.choice((limit, limit, lowest, min(limit, lowest + 2), self.numbers.randint(lowest, limit)))
