"""The commands of one call. Most calls have one command, and end with their first request. Pure."""

from collections.abc import Sequence

from msgspec import Struct

from raftbook.client.sending.numbering import Numbering
from raftbook.client.sending.outgoing import Outgoing
from raftbook.client.sending.planner import CallSettings, PlannedRequest, Planner
from raftbook.client.sending.rules import Answer, kind_of_report
from raftbook.client.sending.sender import Context, Mode, note_outcome
lazy from raftbook.client.values.documents import Report


class Call(Struct):
    """Creates a call's Planner only when it is needed, since a lone command would spend half its time there.

    Send the `first_request`, if there is one, and pass its answer to `try_finish`. Unless that ends the call, go on
    with `ensure_planner`. The planner takes over as if it had sent that request itself.
    """

    context: Context
    numbering: Numbering | None
    settings: CallSettings
    commands: list[Outgoing]
    began_at: float
    _first: PlannedRequest | None = None
    _planner: Planner | None = None

    def first_request(self) -> PlannedRequest | None:
        """Stamps a lone command, and returns its request. Returns None if the call needs its planner from the start."""
        context, settings, url = self.context, self.settings, self.context.nodes.current
        is_lone = settings.mode is Mode.CALL and len(self.commands) == 1 and not self.commands[0].is_forwarded
        if is_lone and context.may_stamp(self.numbering, url, self.began_at):
            left_s = max(0.0, settings.wait_s)
            self.commands[0].prepare(self.numbering, context.log_time_ns(), left_s)
            self._first = settings.request(url, self.commands, settings.attempt_s(context.nodes, left_s), left_s)
        return self._first

    def try_finish(self, answer: Sequence[Report] | Exception) -> bool:
        """Ends the call if the first request has brought a definite report. Otherwise the planner needs the answer."""
        command = self.commands[0]
        if isinstance(answer, Exception) or kind_of_report(answer[0], command) is not Answer.DEFINITE:
            return False
        command.is_done, command.report = True, answer[0]
        note_outcome(self.context, command)
        return True

    def ensure_planner(self) -> Planner:
        """Returns the call's planner, and creates it the first time."""
        if self._planner is None:
            self._planner = Planner(self.context, self.numbering, self.settings, self.began_at)
            self._planner.extend(self.commands)
            if self._first is not None:  # Put its command in flight.
                self._planner.sender.arrive(self._first.url)
                self._planner.sender.take()
        return self._planner

    @property
    def failure(self) -> BaseException | None:
        return None if self._planner is None else self._planner.sender.failure
