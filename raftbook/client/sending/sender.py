"""The state machine that stamps a caller's commands, and decides which are sent again, and to which node. Pure."""

from collections import deque
from collections.abc import Callable, Sequence
from enum import Enum, auto
from math import inf
from typing import Final, NamedTuple, cast

from msgspec import Struct

from raftbook.client.policy.nodes import Nodes
from raftbook.client.policy.outcomes import Outcomes
from raftbook.client.policy.pacing import Window, busy_pause_s
from raftbook.client.sending.numbering import MAX_AHEAD_NS, Numbering
from raftbook.client.sending.outgoing import Outgoing, Phase, with_not_after
from raftbook.client.sending.repeats import OpenOrders
from raftbook.client.sending.rules import RULES, Answer, Case, Doubt, Step, error_of, kind_of_error, kind_of_report
from raftbook.errors import ProblemError
lazy from raftbook.client.values.documents import Report

DEFAULT_WAIT_S: Final = 6.0
"""The default wait for a definite answer. It is slightly longer than a command's default time limit."""
ATTEMPT_WAIT_S: Final = 2.0
"""The time that a node gets to execute a command before the client tries another. Electing a leader takes less."""
ANSWER_S: Final = 1.5
"""An answer counts as lost if it takes this much longer than the node was asked to wait."""
MAX_WAIT_S: Final = 60.0
"""The longest wait that a request may ask for."""
RETRY_S: Final = 0.25
"""The pause before a session sends commands to its instance again, after the venue has not executed them."""
PROBE_SIZE: Final = 250
"""The most commands in doubt in one request, from a failover until a command is executed.

Each copy gets a report too, and nodes keep a limited number of reports. Too many copies could evict the first reports.
"""


class Mode(Enum):
    """The caller of a sender. All but a session send *batches*, in which no command runs without the earlier ones."""

    CALL = auto()
    """One batch, whose caller waits for definite reports."""
    ONCE = auto()
    """One batch, whose caller accepts pending reports."""
    PIPELINE = auto()
    """Many batches. Each is sent while earlier ones are pending."""
    SESSION = auto()
    """Single commands, each with its own outcome."""


class Context(NamedTuple):
    """The inputs that a Sender needs from outside, so that it does no I/O itself.

    `clock` returns seconds. `takes_stamps(url)` says whether that node accepts stamps.
    """

    nodes: Nodes
    clock: Callable[[], float]
    log_time_ns: Callable[[], int]
    takes_stamps: Callable[[str], bool]
    outcomes: Outcomes | None = None

    def may_stamp(self, numbering: Numbering | None, url: str, now: float) -> bool:
        """Whether new commands for the node at `url` get stamps."""
        return numbering is not None and now >= numbering.unstamped_until and self.takes_stamps(url)


class Resend(Struct, gc=False):
    """The plan to send the open commands again, oldest first, from the time `at` on."""

    at: float
    includes_pending: bool = False
    """Whether it includes the pending commands. Otherwise it waits for their reports."""
    renews: bool = False
    """Whether the commands get new time limits and stamps, since a delay must not use those up.

    That happens only if no node can have taken any of them.
    """
    reason: str = ""
    """Why a session sends to the same instance again."""


class Sender:
    """Queues commands, and handles their answers by the table in rules.py. SENDING.md shows the states.

    The caller sends the commands from `take` to `url`, and calls `answered` once for each of them. `on_done` gets each
    command when it has its report or its error. Without a `numbering`, commands get no stamps.
    """

    def __init__(
        self,
        context: Context,
        mode: Mode,
        numbering: Numbering | None,
        on_done: Callable[[Outgoing], None] | None = None,
    ) -> None:
        self.context, self.mode, self.numbering, self._on_done = context, mode, numbering, on_done
        self.sent: dict[Outgoing, None] = {}
        """The commands that were sent and have no outcome yet, as an ordered set. They precede `unsent`."""
        self.unsent: deque[Outgoing] = deque()
        self.url = context.nodes.current
        self.leaving: BaseException | None = None
        """The error that makes the sender leave the node at `url`, or None. Call `arrive` at the next node."""
        self.resend: Resend | None = None
        self.round = 0
        """The number of resends so far."""
        self.is_probing = False
        """True from a failover until a command of a batch is executed."""
        self.failure: BaseException | None = None
        """The error with which a batch was given up. No command may be added afterwards."""
        self._longest_wait_s, self._sets_time_limits = 0.0, mode in (Mode.CALL, Mode.PIPELINE)
        self._window, self._open_orders = Window(), OpenOrders()
        """These two limit only a session. A node accepts or refuses a batch as a whole."""

    @property
    def is_idle(self) -> bool:
        return not (self.sent or self.unsent)

    @property
    def open_commands(self) -> list[Outgoing]:
        return [command for command in (*self.sent, *self.unsent) if not command.is_done]

    @property
    def has_backlog(self) -> bool:
        """Whether commands wait to be sent or resent. If so, call `take` again after an answer."""
        return self.resend is not None or bool(self.unsent)

    @property
    def pause_s(self) -> float | None:
        """The seconds until the resend. None if none is planned, or if it must wait for answers."""
        if self.resend is None or self.awaits_answers:
            return None
        return max(0.0, self.resend.at - self.context.clock())

    @property
    def awaits_answers(self) -> bool:
        """Whether a resend must wait for a command that is in flight or pending."""
        if self.mode is Mode.SESSION:  # Its commands without stamps have no order to keep.
            return any(one.phase is Phase.IN_FLIGHT and one.stamp is not None for one in self.sent)
        includes_pending = self.resend is not None and self.resend.includes_pending
        return any(
            one.phase is Phase.IN_FLIGHT
            or (one.phase is Phase.PENDING and not (includes_pending and one.is_repeatable))
            for one in self.sent
        )

    # Sending: NEW -> WAITING -> IN_FLIGHT.

    def add(self, command: Outgoing, wait_s: float) -> None:
        """Queues a command. Its stamp stays valid for longer than `wait_s`. The caller must enforce that timeout."""
        assert self.failure is None, "the new command would run without an earlier one"
        self._longest_wait_s = max(self._longest_wait_s, wait_s)
        self.unsent.append(command)

    def take(self, limit: float | None = None) -> list[Outgoing]:
        """Returns the commands to send now, in order. They are in flight until they are answered.

        Without a `limit`, it returns as many as the window has room for. That is infinite unless a node was busy.
        """
        if self.leaving is not None or (self.resend is not None and self.pause_s != 0):
            return []
        if self.resend is not None:
            self._carry_out(self.resend)
        context, now, unsent = self.context, self.context.clock(), self.unsent
        limit = self._window.size - len(self.sent) if limit is None else limit
        numbering = self.numbering if context.may_stamp(self.numbering, self.url, now) else None
        is_refused = self.numbering is not None and now < self.numbering.unstamped_until
        taken: list[Outgoing] = []
        now_ns, previous = context.log_time_ns(), next(reversed(self.sent), None)
        while unsent and len(taken) < limit:
            command = unsent[0]
            if not command.is_done:
                if command.phase is Phase.NEW:
                    self._prepare(command, previous, numbering, now_ns)
                elif is_refused and not (command.may_be_taken or command.is_forwarded):
                    command.stamp = None
                if previous is not None and not self._may_follow(command, previous, len(taken)):
                    break
                self._put_in_flight(command, previous)
                taken.append(command)
                previous = command
            unsent.popleft()
        return taken

    def _prepare(self, command: Outgoing, previous: Outgoing | None, numbering: Numbering | None, now_ns: int) -> None:
        """Gives a new command its time limit and its stamp. A session sets the time limit itself."""
        begins_call = previous is None and self.mode is Mode.CALL and len(self.unsent) > 1
        if begins_call and numbering is not None and not command.is_forwarded:
            # Let this stamp outlast all time limits of the call, so that its commands fit into one request.
            limits = [one.given.get("not_after") for one in self.unsent]
            latest_ns = max((limit for limit in limits if type(limit) is int), default=0)
            self._longest_wait_s = max(self._longest_wait_s, min(latest_ns - now_ns, MAX_AHEAD_NS) / 1e9)
        after = 0 if previous is None or numbering is None else numbering.number
        command.prepare(numbering, now_ns, self._longest_wait_s, after, sets_time_limit=self._sets_time_limits)

    def _may_follow(self, command: Outgoing, previous: Outgoing, taken_count: int) -> bool:
        """Whether `command` may be sent while `previous` has no outcome, after so many others in the same request."""
        stamp, before = command.stamp, previous.stamp
        if self.mode is Mode.SESSION:
            if stamp is None and self._open_orders.hold_back(command.document):
                return False
        elif taken_count and stamp is not None:
            if before is not None and (stamp.number != before.number + 1 or stamp.until != before.until):
                return False  # A request has one stamp for all its commands.
            if self.is_probing and taken_count >= PROBE_SIZE and command.may_be_taken and not command.is_forwarded:
                return False
        # The log orders only the commands of one sender. For forwarded ones, that is the concern of their own sender.
        return command.is_forwarded or (stamp and stamp.sender) == (before and before.sender)

    def _put_in_flight(self, command: Outgoing, previous: Outgoing | None) -> None:
        command.phase = Phase.IN_FLIGHT
        command.times_sent += 1
        self.sent[command] = None
        if (stamp := command.stamp) is None:
            self._open_orders.count(command.document, 1)
        elif not command.is_forwarded:
            # The exchange holds a command back until the number `after` has run. That must not be an abandoned one.
            after = 0 if previous is None or previous.stamp is None else previous.stamp.number
            if stamp.after != after:
                command.stamp = stamp._replace(after=after)

    def _remove_sent(self, command: Outgoing) -> None:
        del self.sent[command]
        if command.stamp is None:
            self._open_orders.count(command.document, -1)

    # Answers: IN_FLIGHT or PENDING -> WAITING, PENDING, or an outcome.

    def answered(self, command: Outgoing, answer: Report | BaseException) -> None:
        """Looks the answer up in the table, and takes its step."""
        if command.is_done:
            return
        kind = kind_of_report(answer, command) if isinstance(answer, dict) else kind_of_error(answer, command)
        doubt, step, unless = RULES[kind]
        command.phase = Phase.WAITING
        if doubt is not Doubt.AS_BEFORE:
            command.may_be_taken = doubt is Doubt.YES
        if kind is Answer.DEFINITE:
            command.pending = None
            self._window.widen()
        elif isinstance(answer, dict):
            command.note(answer)
        for case, special in unless:
            if self._holds(case, command):
                step = special
                break
        match step:
            case Step.REPORT:
                self._finish(command, answer)
            case Step.POLL:
                command.phase = Phase.PENDING
            case Step.RESEND:
                self.plan_resend().includes_pending = True
            case Step.PAUSE:
                self._pause(cast("ProblemError", answer))
            case Step.FAIL_OVER:
                self._fail_over(command, error_of(kind, answer, self.url))
            case Step.DROP_STAMP:
                cast("Numbering", self.numbering).note_refusal(self.context.clock())
                self.plan_resend()
            case Step.RENAME:
                if self.numbering and command.stamp and command.stamp.sender == self.numbering.name:
                    self.numbering.rename()
                self.give_up(command, error_of(kind, answer, self.url))
            case Step.GIVE_UP:
                self.give_up(command, error_of(kind, answer, self.url))

    def answered_batch(self, commands: Sequence[Outgoing], answers: Sequence[Report | BaseException]) -> bool:
        """Handles the answers to one request. Returns whether a command was executed."""
        has_executed = False
        # Go in reverse order, since giving up a command also gives up the later ones.
        for command, answer in zip(reversed(commands), reversed(answers), strict=True):
            self.answered(command, answer)
            if command.report is not None and (command.stamp or command.report.get("log_index")):
                has_executed = True
        if has_executed:
            self.is_probing = False
        return has_executed

    def forget(self, commands: Sequence[Outgoing]) -> None:
        """Drops stamped commands in flight, whose definite reports a relay has passed on without reading them."""
        for command in commands:
            del self.sent[command]
        self._window.widen(inf if self.is_idle else len(commands))

    def _holds(self, case: Case, command: Outgoing) -> bool:
        match case:
            case Case.ONCE:
                return self.mode is Mode.ONCE
            case Case.SESSION:
                return self.mode is Mode.SESSION
            case Case.FORWARDED:
                return command.is_forwarded
            case Case.FORWARDED_IN_DOUBT:
                return command.is_forwarded and command.may_be_taken
            case Case.IN_DOUBT:
                return command.may_be_taken
            case Case.RESEND_PLANNED:
                return self.resend is not None
            case Case.ANOTHER_MAY_HOLD:
                return command.misses < len(self.context.nodes)

    def _pause(self, problem: ProblemError) -> None:
        if self.resend is None:  # Otherwise each refusal would delay the resend again.
            self.plan_resend(busy_pause_s(problem))
            self._window.narrow(len(self.sent))

    def _fail_over(self, command: Outgoing, error: BaseException) -> None:
        is_repeatable = command.stamp is not None if self.mode is Mode.ONCE else command.is_repeatable
        is_unsafe, nodes = command.may_be_taken and not is_repeatable, self.context.nodes
        if self.mode is not Mode.SESSION:
            self.leave(error)
        elif is_unsafe:
            pass  # The session's other commands may be unsafe to resend too.
        elif nodes.is_instance and not nodes.is_gateway and self.leaving is None:
            # The instance does the failover itself. Leaving it would only trigger `cancel_on_disconnect`.
            self.plan_resend(RETRY_S).reason = str(error)
        else:
            self.leave(error)
        if is_unsafe:
            self.give_up(command, error)

    # Resending: PENDING -> WAITING, and WAITING -> NEW.

    def plan_resend(self, pause_s: float = 0.0) -> Resend:
        """Plans a resend after at least `pause_s`, and returns the plan."""
        at = self.context.clock() + pause_s
        self.resend = self.resend or Resend(at)
        self.resend.at = max(self.resend.at, at)
        return self.resend

    def leave(self, reason: BaseException) -> None:
        """Moves the whole client on to another node, and plans a resend there."""
        resend, self.is_probing = self.plan_resend(), True
        # A node that refuses new commands still executes those that it has. Then their reports are worth the wait.
        resend.includes_pending |= not isinstance(reason, ProblemError)
        if self.leaving is None:
            self.leaving, resend.at = reason, self.context.clock()
            self.context.nodes.move_on(self.url)

    def arrive(self, url: str) -> None:
        self.url, self.leaving = url, None

    def _carry_out(self, resend: Resend) -> None:
        self.resend = None
        self.round += 1
        for command in [one for one in reversed(self.sent) if one.phase is not Phase.IN_FLIGHT]:
            self._remove_sent(command)
            command.phase = Phase.WAITING
            self.unsent.appendleft(command)
        if resend.renews and not any(command.may_be_taken for command in self.unsent):
            for command in self.unsent:
                command.phase = Phase.NEW

    # Outcomes. A command keeps its last phase.

    def give_up(self, command: Outgoing, error: BaseException) -> None:
        """Ends a command with an error, and in a batch all later ones too.

        If a node has taken the command, it may still run, but not after a command with a later stamp has run.
        """
        while not command.is_done:
            if self.mode is Mode.SESSION:
                self._finish(command, error)
            else:
                self.failure = error
                self._finish(self.unsent.pop() if self.unsent else self.sent.popitem()[0], error)

    def give_up_batch(self, error: BaseException) -> None:
        for command in self.open_commands[:1]:
            self.give_up(command, error)

    def _finish(self, command: Outgoing, outcome: Report | BaseException) -> None:
        assert not command.is_done, "a command has one outcome"
        command.is_done = True
        if isinstance(outcome, dict):
            command.report = outcome
        else:
            command.error = outcome
        if command in self.sent:
            self._remove_sent(command)
        while self.unsent and self.unsent[0].is_done:
            self.unsent.popleft()
        if not (self.sent or self.unsent):
            self._window.reset()
        note_outcome(self.context, command)
        if self._on_done is not None:
            self._on_done(command)

    def abandon(self) -> None:
        """Call it if the caller stops waiting before all commands are done."""
        for command in self.open_commands:
            note_outcome(self.context, command)


def note_outcome(context: Context, command: Outgoing) -> None:
    """Passes the command's report or unknown outcome to `watch`, once its caller has stopped waiting."""
    outcomes, report = context.outcomes, command.report
    if outcomes is None or command.is_forwarded:
        return
    if report is not None:
        if outcomes.listeners:
            outcomes.reported([report])
        if outcomes.doubts and command.stamp is not None and report.get("log_index"):
            outcomes.fence(command.stamp, report)
    elif command.is_in_doubt and command.document.get("op") != "cancel_after":
        now_ns = context.log_time_ns()
        not_after = with_not_after(command.document, now_ns).get("not_after")
        until_ns = not_after if isinstance(not_after, int) else now_ns + MAX_AHEAD_NS
        outcomes.forget_orphans(now_ns)
        outcomes.doubt(command.stamp, until_ns, command.document)
