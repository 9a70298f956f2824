"""Drivers that run the client library's senders in virtual time, as submitting.py and session.py do over sockets."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from raftbook.client.policy.failures import LostAnswerError
from raftbook.client.sending.call import Call
from raftbook.client.sending.numbering import Numbering
from raftbook.client.sending.outgoing import Outgoing, with_not_after
from raftbook.client.sending.planner import ROUND_PAUSE_S, CallSettings, PlannedRequest
from raftbook.client.sending.sender import ANSWER_S, ATTEMPT_WAIT_S, Mode, Sender
from raftbook.errors import RaftbookError, UnreachableError
from raftbook.extras.simulator.client_link import ClientLink, Message, copy_of
lazy from raftbook.client.values.documents import Report

TIMER_S: Final = 0.001
"""The time by which every simulated timer fires late."""

type _Answer = list[Report] | RaftbookError


class BatchShell:
    """Runs the client's Call and Planner in virtual time. Calls `on_idle` whenever no command is outstanding."""

    def __init__(
        self, link: ClientLink, numbering: Numbering | None, settings: CallSettings, on_idle: Callable[[], None]
    ) -> None:
        self._link, self._on_idle = link, on_idle
        self._call = Call(link.context, numbering, settings, [], link.context.clock())
        self._is_posting = self._is_polling = self._is_canceled = False

    def add(self, commands: Sequence[Outgoing]) -> None:
        """Starts the call with these commands. A pipeline may get more later."""
        call = self._call
        if not call.commands:
            call.commands += commands
            if request := call.first_request():
                self._send(request, self._on_first_answer)
                return
        elif call.failure is None:
            call.ensure_planner().extend(commands)
        self._step()

    def cancel(self) -> None:
        """Stops driving the Planner, as if the caller's task had been canceled."""
        self._is_canceled = True
        self._step()

    def _step(self) -> None:
        planner = self._call.ensure_planner()
        sender = planner.sender
        if sender.is_idle or self._is_canceled:
            self._on_idle()
            return
        if not self._is_posting and (request := planner.next_post()):
            self._is_posting = True
            self._send(request, self._on_answer)
        if not self._is_polling and (request := planner.next_poll()):
            self._is_polling = True
            self._send(request, self._on_answer)
        if not self._is_posting and sender.pause_s is not None:
            self._link.after(sender.pause_s + TIMER_S, self._step)

    def _send(self, request: PlannedRequest, on_answer: Callable[[PlannedRequest, _Answer], None]) -> None:
        copies, heard = list(map(copy_of, request.commands)), partial(on_answer, request)
        self._link.send(request.url, [Message(copies, request.wait_s, request.timeout_s, heard, request.polls)])

    def _on_first_answer(self, request: PlannedRequest, answer: _Answer) -> None:
        if not self._is_canceled and self._call.try_finish(answer):
            self._on_idle()
        else:
            self._on_answer(request, answer)

    def _on_answer(self, request: PlannedRequest, answer: _Answer) -> None:
        if self._is_canceled:
            return
        self._call.ensure_planner().on_answer(request, answer)
        if request.polls is None:
            self._is_posting = False
            self._step()
        else:
            self._link.after(ROUND_PAUSE_S if isinstance(answer, RaftbookError) else 0.0, self._poll_again)

    def _poll_again(self) -> None:
        self._is_polling = False
        self._step()


class SessionShell:
    """Runs a client session's Sender in virtual time. Calls `on_idle` whenever no command is outstanding."""

    def __init__(
        self, link: ClientLink, numbering: Numbering | None, wait_s: float, on_idle: Callable[[], None]
    ) -> None:
        self._link = link
        self._sender = Sender(link.context, Mode.SESSION, numbering)
        self._wait_s = wait_s
        self._on_idle = on_idle
        self._line: list[Message] = []
        self._is_moving = False

    def add(self, commands: Sequence[Outgoing]) -> None:
        for command in commands:
            command.document = with_not_after(command.given, self._link.context.log_time_ns())
            self._sender.add(command, self._wait_s)
        self._link.after(self._wait_s, lambda: self._give_up(commands))
        self._step()

    def cancel(self) -> None:
        """Cancels about half of the open commands, as a caller may."""
        self._give_up([one for one in self._sender.open_commands if self._link.random.random() < 0.5])

    def _give_up(self, commands: Sequence[Outgoing]) -> None:
        for command in commands:
            self._sender.give_up(command, UnreachableError("the caller waits no longer"))
        self._step()

    def _step(self) -> None:
        sender = self._sender
        if not sender.open_commands:
            self._on_idle()
        elif sender.leaving is not None:
            if not self._is_moving:
                self._is_moving = True
                self._link.after(self._link.random.uniform(0.01, 0.2), self._reconnect)
        else:
            if messages := list(map(self._message, sender.take())):
                self._line += messages
                self._link.send(sender.url, messages)
            if sender.pause_s is not None:
                self._link.after(sender.pause_s + TIMER_S, self._step)

    def _message(self, command: Outgoing) -> Message:
        wait_s, heard = ATTEMPT_WAIT_S if command.is_repeatable else self._wait_s, partial(self._heard, command)
        return Message([copy_of(command)], wait_s, wait_s + ANSWER_S, heard, is_streamed=True)

    def _heard(self, command: Outgoing, answer: _Answer) -> None:
        self._sender.answered(command, answer if isinstance(answer, RaftbookError) else answer[0])
        self._step()

    def _reconnect(self) -> None:
        for message in self._line:
            message.answer(LostAnswerError("the session has left its node"))
        self._line, self._is_moving = [], False
        self._sender.arrive(self._link.context.nodes.current)
        self._step()
