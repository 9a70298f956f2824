"""The commands of one call. Most calls have one command, and end with their first request. Pure."""

from collections.abc import Sequence

from msgspec import Struct

from raftbook.client.sending.numbering import Numbering
from raftbook.client.sending.outgoing import Outgoing, Phase, with_not_after
from raftbook.client.sending.planner import CallSettings, PlannedRequest, Planner, longest_attempt_s
from raftbook.client.sending.rules import Answer, kind_of_report
from raftbook.client.sending.sender import ANSWER_S, Context, Mode, note_outcome
lazy from raftbook.client.values.documents import Report


class Call(Struct):
    """Creates a call's Planner only when it is needed, since a lone command would spend half its time there.

    A lone stamped command gets the same first request as from a planner. Unless that brings a definite report, the
    planner takes over, as if it had sent the request itself.
    """

    context: Context
    numbering: Numbering | None
    settings: CallSettings
    commands: list[Outgoing]
    began_at: float
    _first: PlannedRequest | None = None
    _planner: Planner | None = None

    def first_request(self) -> PlannedRequest | None:
        """Returns None if the call needs its planner from the start."""
        context, numbering, settings, commands = self.context, self.numbering, self.settings, self.commands
        if len(commands) != 1 or commands[0].is_forwarded or numbering is None or settings.mode is not Mode.CALL:
            return None
        if self.began_at < numbering.unstamped_until or not context.takes_stamps(url := context.nodes.current):
            return None
        command, now_ns, all_s = commands[0], context.log_time_ns(), max(0.0, settings.wait_s)
        command.document = with_not_after(command.given, now_ns)
        command.stamp, command.phase = numbering.next_stamp(command.document, now_ns, all_s), Phase.WAITING
        wait_s = min(all_s, longest_attempt_s(context.nodes))
        timeout_s = wait_s + min(settings.timeout_s, ANSWER_S)
        self._first = PlannedRequest(url, commands, wait_s, timeout_s, None, 0, all_s + settings.timeout_s)
        return self._first

    def ends_with(self, answer: Sequence[Report] | Exception) -> bool:
        """Takes the answer to the first request if it is a definite report. Otherwise the planner must hear it."""
        command = self.commands[0]
        if isinstance(answer, Exception) or kind_of_report(answer[0], command) is not Answer.DEFINITE:
            return False
        command.is_done, command.report = True, answer[0]
        note_outcome(self.context, command)
        return True

    @property
    def planner(self) -> Planner:
        if self._planner is None:
            self._planner = Planner(self.context, self.numbering, self.settings, self.began_at)
            self._planner.extend(self.commands)
            if self._first is not None:
                self._planner.sender.arrive(self._first.url)
                self._planner.sender.take()
        return self._planner

    @property
    def failure(self) -> BaseException | None:
        return None if self._planner is None else self._planner.sender.failure
