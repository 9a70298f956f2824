"""Endpoints that list the cluster's FIX sessions, and that end, reset or forget a session."""

from itertools import takewhile
from operator import eq
from typing import Final

from starlette.requests import Request

from raftbook.basics.near_names import nearest
from raftbook.errors import ProblemError
from raftbook.formats.json import Json, documents
from raftbook.queries import State
from raftbook.queries.sessions import SessionStatus, risks_of, sessions_of
from raftbook.serving.api.http import problem_codes
from raftbook.serving.api.http.endpoint import Endpoint, Handlers, HttpAnswer, check_no_body, read_endpoint
from raftbook.serving.api.reading.query import ACCOUNT, READ_WAIT_S, TRUE, Query, flag_parameter, settle_read
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.http_callers import caller_of
from raftbook.vocabulary.types import DROP_COPY_SUFFIX, Role, SessionAction, SessionType

_TAG: Final = "FIX sessions"
_ACCEPT_LOSS: Final = flag_parameter("accept_report_loss", "Do it even if the client may miss reports.")


def _control_endpoint(method: str, path: str, *, may_lose_reports: bool) -> Endpoint:
    return Endpoint(
        method,
        f"/v1/fix/sessions/{{sender}}/{{target}}{path}",
        (documents.FixSession,),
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
    @read_endpoint("/v1/fix/sessions", list[documents.FixSession], query=(ACCOUNT,), tag=_TAG)
    async def list_fix_sessions(self, request: Request, query: Query) -> HttpAnswer:
        """The trading and drop copy sessions, sorted by their CompIDs.

        Without `account`, the answer has the sessions of all accounts that the caller's key is for.
        """
        accounts = caller_of(request.scope).accounts_for(query["account"])
        log_index = await settle_read(self._service, query)
        sessions = sorted(sessions_of(self._reads.state, accounts), key=self._names)
        return HttpAnswer(Items(sessions, self._document), log_index)

    @_control_endpoint("POST", "/end", may_lose_reports=False)
    async def end_fix_session(self, request: Request, query: Query) -> HttpAnswer:
        """Closes the connection of a session, without Logout.

        The client can log on again with its usual numbers, and loses no report. If its Logon had 8013=Y, its orders
        are canceled.
        """
        return await self._control(request, query, SessionAction.END)

    @_control_endpoint("POST", "/reset", may_lose_reports=True)
    async def reset_fix_session(self, request: Request, query: Query) -> HttpAnswer:
        """Closes the connection of a session, and resets the message numbers of both sides to 1.

        Reports that are still waiting are sent after the next Logon. Reports that were already sent can no longer be
        resent. So this needs `accept_report_loss` if the session keeps sent reports, has lost reports, or is connected.
        """
        return await self._control(request, query, SessionAction.RESET)

    @_control_endpoint("DELETE", "", may_lose_reports=True)
    async def forget_fix_session(self, request: Request, query: Query) -> HttpAnswer:
        """Closes the connection of a session, and drops the session with its reports. Returns its last state.

        Its open orders stay, and belong to no session. This needs `accept_report_loss` if the session has reports, open
        orders or a connection.
        """
        return await self._control(request, query, SessionAction.FORGET)

    async def _control(self, request: Request, query: Query, action: SessionAction) -> HttpAnswer:
        await check_no_body(request)
        self._service.check_not_draining()
        # The checks need the latest state.
        await self._service.catch_up(None, is_linearizable=True, wait_s=READ_WAIT_S)
        session = self._find(query["sender"], query["target"])
        name = " ".join(self._names(session))
        if action is SessionAction.END and session.node is None:
            raise ProblemError(409, "not_connected", f"{name} has no connection, so there is nothing to end")
        refuses_loss = action is not SessionAction.END and query["accept_report_loss"] not in TRUE
        if refuses_loss and (risks := _risks(self._reads.state, session, action)):
            detail = f"the client of {name} could miss reports: {'; '.join(risks)}. Nothing was done"
            raise ProblemError(409, "reports_at_risk", f"{detail}. To {action.label} it anyway, set accept_report_loss")
        await self._service.control_session(
            caller_of(request.scope), session.session_id, action, refuses_loss=refuses_loss
        )
        state = self._reads.state
        kept = (one for one in sessions_of(state, [session.account]) if one.session_id == session.session_id)
        return HttpAnswer(self._document(next(kept, session._replace(forget_at=None))), state.index)

    def _find(self, sender: str, target: str) -> SessionStatus:
        sessions = {self._names(one): one for one in sessions_of(self._reads.state)}
        if (sender, target) in sessions:
            return sessions[sender, target]
        # `nearest` compares only a limited number of names, so put those with the longest common prefix first.
        senders = sorted(dict(sessions.keys()), key=lambda known: -_common_start(known, sender))
        meant = [sender] if sender in senders else nearest(sender, senders)
        others = sorted((names for names in sessions if names[0] in meant), key=lambda names: meant.index(names[0]))
        near = [" ".join(names) for names in [one for one in others if one[1] == target] or others][:3]
        hint = f"did you mean {' or '.join(near)}?" if near else "GET /v1/fix/sessions lists all sessions"
        if target == f"{self._reads.config.fix.comp_id}-MD":
            hint = "the cluster keeps no sessions for market data"
        detail = f"there is no FIX session {sender} {target}; {hint}"
        raise ProblemError(404, "unknown_session", detail, members={"near": near})

    def _names(self, session: SessionStatus) -> tuple[str, str]:
        """Returns the session's SenderCompID and TargetCompID, from the client's point of view."""
        suffix = DROP_COPY_SUFFIX if session.session_type is SessionType.DROP_COPY else ""
        return session.sender, self._reads.config.fix.comp_id + suffix

    def _document(self, session: SessionStatus) -> Json:
        document = {"sender": session.sender, "target": self._names(session)[1], **session._asdict()}
        del document["session_id"]
        return document | {"session_type": session.session_type.label}


def _common_start(one: str, other: str) -> int:
    """Returns the length of the common prefix of two strings."""
    return sum(takewhile(bool, map(eq, one, other, strict=False)))


def _risks(state: State, session: SessionStatus, action: SessionAction) -> list[str]:
    risks = _, sent_reports, waiting_reports, open_orders = risks_of(state, session.session_id, action)
    told = (
        f"it is connected to {session.node}",
        f"{_counted(sent_reports, 'sent report')} could not be resent",
        f"{_counted(waiting_reports, 'waiting report')} would be dropped",
        f"{_counted(open_orders, 'open order')} would have no session",
    )
    return [words for risk, words in zip(risks, told, strict=True) if risk]


def _counted(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'' if count == 1 else 's'}"
