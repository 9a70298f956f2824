"""Endpoints that list the FIX sessions of the cluster, and that end, reset and forget one."""

from __future__ import annotations

from collections import Counter
from itertools import takewhile
from operator import eq
from typing import Final

from starlette.requests import Request

from raftbook.basics.near_names import nearest
from raftbook.engine.sessions.session import Session
from raftbook.engine.sessions.table import Sessions, forget_time
from raftbook.errors import ProblemError
from raftbook.formats.json import Json
from raftbook.serving.doors.callers import caller_of
from raftbook.serving.doors.v1.http import answers, problem_codes
from raftbook.serving.doors.v1.http.endpoint import Answer, Endpoint, Handlers, check_no_body, read_endpoint
from raftbook.serving.doors.v1.reading.query import ACCOUNT, READ_WAIT_S, TRUE, Query, flag_parameter, settle_read
from raftbook.serving.server.formats.slices import Items
from raftbook.vocabulary.types import DROP_COPY_SUFFIX, Role, SessionAction

_TAG: Final = "FIX sessions"
_ACCEPT_LOSS: Final = flag_parameter("accept_report_loss", "Do it even if the client may miss reports.")


def _control_endpoint(method: str, path: str, *, may_lose_reports: bool) -> Endpoint:
    return Endpoint(
        method,
        f"/v1/fix/sessions/{{sender}}/{{target}}{path}",
        (answers.FixSession,),
        _TAG,
        query=(_ACCEPT_LOSS,) if may_lose_reports else (),
        problems=(
            problem_codes.READING,
            problem_codes.SESSION_CONTROL,
            problem_codes.REPORTS_AT_RISK if may_lose_reports else problem_codes.NOT_CONNECTED,
        ),
        role=Role.ADMIN,
        has_log_index=True,
    )


class FixSessionHandlers(Handlers):
    @read_endpoint("/v1/fix/sessions", list[answers.FixSession], query=(ACCOUNT,), tag=_TAG)
    async def list_fix_sessions(self, request: Request, query: Query) -> Answer:
        """The trading and drop copy sessions, sorted by their CompIDs.

        Without `account`, the answer has the sessions of all accounts that the caller's key is for.
        """
        accounts = caller_of(request.scope).accounts_for(query["account"])
        log_index = await settle_read(self._desk, query)
        sessions = self._reads.state.exchange.sessions.by_id.values()
        shown = sorted((one for one in sessions if accounts is None or one.account in accounts), key=self._names)
        return Answer(Items([self._document(one) for one in shown], lambda document: document), log_index)

    @_control_endpoint("POST", "/end", may_lose_reports=False)
    async def end_fix_session(self, request: Request, query: Query) -> Answer:
        """Closes the connection of a session, without Logout.

        The client can log on again with its usual numbers, and loses no report. If its Logon had 8013=Y, its orders
        are canceled.
        """
        return await self._control(request, query, SessionAction.END)

    @_control_endpoint("POST", "/reset", may_lose_reports=True)
    async def reset_fix_session(self, request: Request, query: Query) -> Answer:
        """Closes the connection of a session, and sets the numbers of both sides to 1.

        Waiting reports follow the next Logon. Those that were sent cannot be resent afterwards. So this needs
        `accept_report_loss` if the session keeps such reports, has lost some, or has a connection.
        """
        return await self._control(request, query, SessionAction.RESET)

    @_control_endpoint("DELETE", "", may_lose_reports=True)
    async def forget_fix_session(self, request: Request, query: Query) -> Answer:
        """Closes the connection of a session, and drops the session with its reports. Returns its last state.

        Its open orders stay, and belong to no session. This needs `accept_report_loss` if the session has reports, open
        orders or a connection.
        """
        return await self._control(request, query, SessionAction.FORGET)

    async def _control(self, request: Request, query: Query, action: SessionAction) -> Answer:
        await check_no_body(request)
        self._desk.check_not_draining()
        await self._desk.catch_up(None, is_linearizable=True, wait_s=READ_WAIT_S)  # The checks need the latest state.
        session = self._find(query["sender"], query["target"])
        name = " ".join(self._names(session))
        if action is SessionAction.END and session.connected_at is None:
            raise ProblemError(409, "not_connected", f"{name} has no connection, so there is nothing to end")
        refuses_loss = action is not SessionAction.END and query["accept_report_loss"] not in TRUE
        if refuses_loss and (risks := _risks(session, action)):
            detail = f"the client of {name} could miss reports: {'; '.join(risks)}. Nothing was done"
            raise ProblemError(409, "reports_at_risk", f"{detail}. To {action.label} it anyway, set accept_report_loss")
        await self._desk.control_session(
            caller_of(request.scope), session.session_id, action, refuses_loss=refuses_loss
        )
        state = self._reads.state
        kept = state.exchange.sessions.get(session.session_id)
        document = self._document(kept) if kept is not None else {**self._document(session), "forget_at": None}
        return Answer(document, state.index)

    def _find(self, sender: str, target: str) -> Session:
        sessions = {self._names(one): one for one in self._reads.state.exchange.sessions.by_id.values()}
        if (sender, target) in sessions:
            return sessions[sender, target]
        # `nearest` compares only the first of many names.
        senders = sorted(dict(sessions.keys()), key=lambda known: -_common_start(known, sender))
        meant = [sender] if sender in senders else nearest(sender, senders)
        others = sorted((names for names in sessions if names[0] in meant), key=lambda names: meant.index(names[0]))
        near = [" ".join(names) for names in [one for one in others if one[1] == target] or others][:3]
        hint = f"did you mean {' or '.join(near)}?" if near else "GET /v1/fix/sessions lists all sessions"
        if target == f"{self._reads.config.fix.comp_id}-MD":
            hint = "the cluster keeps no sessions for market data"
        detail = f"there is no FIX session {sender} {target}; {hint}"
        raise ProblemError(404, "unknown_session", detail, members={"near": near})

    def _names(self, session: Session) -> tuple[str, str]:
        """SenderCompID and TargetCompID, as the client writes them."""
        sender = session.account if session.suffix is None else f"{session.account}@{session.suffix}"
        return sender, self._reads.config.fix.comp_id + (DROP_COPY_SUFFIX if session.is_drop_copy else "")

    def _document(self, session: Session) -> Json:
        (sender, target), outbox = self._names(session), session.outbox
        return {
            "sender": sender,
            "target": target,
            "account": session.account,
            "session_type": session.session_type.label,
            "node": _node_of(session),
            "cancel_on_disconnect": session.cancel_on_disconnect,
            "next_incoming": session.next_incoming,
            "next_outgoing": outbox.limit if outbox.sends_reports else outbox.mark_number,
            "open_orders": session.open_orders,
            "resendable_reports": outbox.resendable_count,
            "waiting_reports": outbox.waiting_count,
            "has_lost_reports": outbox.has_lost_waiting,
            "forget_at": forget_time(session),
        }


def summary_of(sessions: Sessions) -> Json:
    """A FixSummary. O(sessions)."""
    found = sessions.by_id.values()
    connected = Counter(node for session in found if (node := _node_of(session)) is not None)
    return {
        "count": len(found),
        "connected": dict(sorted(connected.items())),
        "with_lost_reports": sum(session.outbox.has_lost_waiting for session in found),
    }


def _common_start(one: str, other: str) -> int:
    """How many of their first characters are the same."""
    return sum(takewhile(bool, map(eq, one, other)))


def _node_of(session: Session) -> str | None:
    return None if session.connected_at is None else session.connected_at.rpartition(".")[0]


def _risks(session: Session, action: SessionAction) -> list[str]:
    risks = session.risks_of(action)
    told = (
        f"it is connected to {_node_of(session)}",
        f"{_counted(risks.sent_reports, 'sent report')} could not be resent",
        f"{_counted(risks.waiting_reports, 'waiting report')} would be dropped",
        f"{_counted(risks.open_orders, 'open order')} would have no session",
    )
    return [words for risk, words in zip(risks, told, strict=True) if risk]


def _counted(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'' if count == 1 else 's'}"
