"""A Sender for calls and pipelines. It packs commands into requests, and asks for pending reports. Pure."""

from collections.abc import Sequence
from enum import Enum, auto
from itertools import islice
from math import inf
from typing import Final

from msgspec import Struct

from raftbook.client.policy.failures import HeldUpError, LostAnswerError, would_overtake
from raftbook.client.policy.nodes import another_may_serve, failure_of_all, is_throttled, is_wrong_cluster
from raftbook.client.policy.pacing import busy_pause_s
from raftbook.client.sending.outgoing import Outgoing, runs_of, submission_of, with_not_after
from raftbook.client.sending.sender import ANSWER_S, ATTEMPT_WAIT_S, MAX_WAIT_S, Context, Numbering, Sender
from raftbook.errors import ProblemError, RaftbookError, UnreachableError
lazy from raftbook.client.values.documents import Report

ROUND_PAUSE_S: Final = 0.05
"""The pause before each attempt, once all nodes have failed."""
PROBE_SIZE: Final = 250
"""The maximum number of resent commands in one request. It applies after a failure, until a command is executed.

Each duplicate gets a report too, and nodes keep a limited number of reports. Too many duplicates could therefore evict
the reports of the original commands.
"""
HELD_UP_S: Final = 1.5
"""A pipeline gives a batch new time limits if the batch is still unsent this long after they were set.

A distant node may need a second to open a connection with TLS.
"""
MAX_RENEWALS: Final = 3
"""After this many renewals of its time limits in a row, a batch is sent as it is. The connection may just be slow."""


class Mode(Enum):
    CALL = auto()
    """One batch, whose caller waits for definite reports."""
    ONCE = auto()
    """One batch, whose caller accepts pending reports.

    A command whose outcome is unknown is resent only if it has a stamp.
    """
    PIPELINE = auto()
    """Many batches. Each is sent while earlier ones are pending, and each final report restarts the timeout."""


class CallSettings(Struct, frozen=True, gc=False):
    """The settings of one call: its mode, the maximum commands in a request (`batch`), and its timeouts.

    The caller waits `wait_s` for reports, `busy_s` for a busy node, and at most `timeout_s` for the network.
    """

    mode: Mode
    batch: int
    wait_s: float
    busy_s: float
    timeout_s: float


class PlannedRequest(Struct):
    """A request to `url` that submits the commands, or asks for their reports. One command may use a WebSocket.

    The node may wait `wait_s` for their execution. The answer counts as lost after `timeout_s`.
    """

    url: str
    commands: list[Outgoing]
    wait_s: float
    timeout_s: float
    follows: tuple[str, int] | None
    """The origin and the first sequence of the pending copies to ask about. None if the commands are to be sent."""
    round: int
    patience_s: float = 0.0
    """The longest wait for an answer on a WebSocket whose bytes are still arriving. It extends `timeout_s`."""
    leaves_by: float | None = None
    """The deadline to begin sending the commands. After it, the request must fail with HeldUpError."""

    @property
    def may_be_dropped(self) -> bool:
        """Whether it is safe to abandon the request: it only asks for reports, or its commands have stamps."""
        return self.follows is not None or self.commands[0].stamp is not None


class BatchSender(Sender):
    """Plans the requests of one call or pipeline. The caller does the I/O, and chooses HTTP or a WebSocket.

    The caller runs at most one request of `next_post` and one of `next_follow` at a time, and passes each outcome to
    `heard`. If a command is given up, so are all later ones, since they must not run without it.
    """

    def __init__(self, context: Context, numbering: Numbering | None, settings: CallSettings) -> None:
        super().__init__(context, numbering, None)
        self.settings = settings
        self._is_once, self._is_pipeline = settings.mode is Mode.ONCE, settings.mode is Mode.PIPELINE
        self.is_call = not (self._is_once or self._is_pipeline)
        self.failure: BaseException | None = None
        """The error with which a command was given up. Once it is set, no more commands may be added."""
        self._deadline = context.clock() + settings.wait_s if self.is_call else inf
        """The time at which the sender gives up on the commands that have no outcome yet.

        A pipeline sets it only once a request has brought no result. So time in which the user's program blocks the
        event loop before that does not count.
        """
        self._busy_since: float | None = None
        self._throttled_by: ProblemError | None = None
        """A proxy's 429, if that was the last answer."""
        self._round = 0
        """Counts the rewinds, which queue sent commands again. Answers to requests of an earlier round are ignored."""
        self._failures: tuple[RaftbookError, ...] = ()
        """The errors since the last answer with reports."""
        self._is_patient = self._is_pipeline
        """Whether to keep retrying after all nodes have failed, even if no node can have received a command."""
        self._drops_pending = False
        """Whether the next resend includes the commands that are pending at a node.

        If False, the sender waits for their reports first.
        """
        self._is_probing = False
        """True after a failure, until a command is executed. Meanwhile only the oldest batch is sent."""
        self._renews = False
        """Whether the next resend gives the commands new time limits and stamps.

        This applies only if no node accepted any.

        It is set after the commands were delayed by a busy node, by earlier commands or by the user's program. Such a
        delay must not use up their time limits.
        """
        self._renewals = 0

    @property
    def is_idle(self) -> bool:
        return not self._sent and not self._unsent

    @property
    def unsent_count(self) -> int:
        return len(self._unsent)

    def extend(self, commands: Sequence[Outgoing]) -> None:
        assert self.failure is None, "the new commands would run without an earlier one"
        for command in commands:
            self.add(command, self.settings.wait_s)

    # Choosing the node, and building the next HTTP request.

    def choose_node(self) -> str:
        """Returns the URL for the next request.

        The sender switches to the client's current node only if it is leaving its own node, or if it awaits no answers.
        It follows a client that has left a proxy because of status 429.
        """
        if self._throttled_by is not None and self.url != self._context.nodes.current:
            self.leave(self._throttled_by)
            self._throttled_by = None
        if self.leaving is not None or not self._sent:
            self.arrive(self._context.nodes.current)
        return self.url

    @property
    def attempt_s(self) -> float:
        """The seconds that the next request lets the node wait for the execution.

        An instance gets all the remaining time, up to MAX_WAIT_S, since it does the failover itself.
        """
        if self._is_once:
            return self.settings.wait_s
        longest_s = MAX_WAIT_S if self._context.nodes.is_instance else ATTEMPT_WAIT_S
        return max(0.0, min(longest_s, self.settings.wait_s, self._deadline - self._context.clock()))

    @property
    def hold_s(self) -> float:
        """The time limit for waiting until this node has executed the client's earlier commands.

        Those commands are pending at other nodes, and new ones must not overtake them.
        """
        return self.settings.busy_s if self._is_once else self.attempt_s

    def next_post(self) -> PlannedRequest | None:
        self.choose_node()
        is_ahead = self._is_pipeline and not self._is_probing
        if (self._sent and self._rewind_at is None and not is_ahead) or not (
            commands := self.take(self.settings.batch)
        ):
            return None
        request = self._request(commands, 0.0 if is_ahead else self.attempt_s, None)
        if self._is_pipeline and self._renewals < MAX_RENEWALS and not any(one.may_be_taken for one in commands):
            request.leaves_by = self._context.clock() + HELD_UP_S
        return request

    def next_follow(self) -> PlannedRequest | None:
        if not self._sent or not self._awaits_answers():
            return None
        self.choose_node()
        copies = ((submission_of(one.pending), one) for one in self._sent if one.is_followed and one.pending)
        for first, commands in runs_of(islice(copies, self.settings.batch)).items():
            return self._request(commands, min(ATTEMPT_WAIT_S, self.attempt_s), first)
        return None

    def _request(self, commands: list[Outgoing], wait_s: float, follows: tuple[str, int] | None) -> PlannedRequest:
        answer_s = self.settings.timeout_s
        if self.is_call or (wait_s and commands[0].stamp is not None):
            answer_s = min(answer_s, ANSWER_S)
        patience_s = max(wait_s, self._deadline - self._context.clock()) + self.settings.timeout_s
        return PlannedRequest(self.url, commands, wait_s, wait_s + answer_s, follows, self._round, patience_s)

    def _may_follow(self, command: Outgoing, previous: Outgoing | None, taken: list[Outgoing], /) -> bool:
        """Returns whether `command` may be added to a request that already holds the commands `taken`.

        A request carries one stamp for all its commands. So they need consecutive stamp numbers and the same `until`.
        """
        stamp, before = command.stamp, taken[-1].stamp if taken else None
        if stamp and before and (stamp.number != before.number + 1 or stamp.until != before.until):
            return False
        if (
            len(taken) >= PROBE_SIZE
            and self._is_probing
            and stamp
            and command.may_be_taken
            and not command.is_forwarded
        ):
            return False
        return super()._may_follow(command, previous, taken)

    def _could_overtake(self, _command: Outgoing, /) -> bool:
        return False  # A node accepts or refuses a request as a whole, and the next request waits for that answer.

    def _prepare(self, command: Outgoing, previous: Outgoing | None, numbering: Numbering | None, now_ns: int) -> None:
        """Gives a command its stamp and, except in Mode.ONCE, its time limit.

        The stamp of a call's first command stays valid past the time limits of all the call's commands. They can then
        share that stamp's `until`, and go in one request.
        """
        if not self._is_once:
            command.document = with_not_after(command.given, now_ns)
        if previous is None and numbering is not None and self.is_call and len(self._unsent) > 1:
            ends = [end for one in self._unsent if type(end := one.given.get("not_after")) is int]
            self._wait_at_least(min(max(ends, default=0) - now_ns, 2**63) / 1e9)
        super()._prepare(command, previous, numbering, now_ns)

    def _awaits_answers(self) -> bool:
        """Whether resending must wait, because a command is in flight or the sender still polls for its report.

        The sender always waits for the report of a pending command that is unsafe to resend.
        """
        return any(
            one.is_in_flight or (one.is_followed and not (self._drops_pending and one.is_repeatable))
            for one in self._sent
        )

    def _rewind(self) -> bool:
        if self.pause_s != 0:
            return False
        commands = self.open_commands
        renews = self._renews and not any(command.may_be_taken for command in commands)
        for command in commands:
            command.is_followed = False
            command.is_new |= renews
        self._round += 1
        self._drops_pending = self._renews = False
        return super()._rewind()

    # Handling the reports or the error of an HTTP request.

    def heard(self, request: PlannedRequest, answer: Sequence[Report] | BaseException) -> None:
        """Handles the reports or the error of a request. Gives up all open commands if the deadline has passed."""
        if request.round != self._round:
            return
        if isinstance(answer, HeldUpError):
            self._renew(request)
            return
        if request.follows is None:
            self._renewals = 0
            self._throttled_by = answer if isinstance(answer, ProblemError) and is_throttled(answer) else None
        # The request went to a node that the sender has left since. Set `leaving`, so that a failure of this request is
        # not blamed on the new node.
        if request.url != self.url:
            self.leaving = self.leaving or LostAnswerError(f"{request.url} has failed")
        if request.wait_s or isinstance(answer, BaseException):
            self._begin_wait(0.0 if isinstance(answer, BaseException) else request.wait_s)
        if isinstance(answer, BaseException):
            self._heard_error(request, answer)
        else:
            self._heard_reports(request, answer)
        if self._busy_since is None and not self.is_idle and self._context.clock() >= self._deadline:
            self.give_up_all(self._cause_of_delay())

    def _renew(self, request: PlannedRequest) -> None:
        """Withdraws a request that has not been sent yet. Its commands are sent again with new time limits."""
        for command in request.commands:
            command.is_in_flight = False
        self._renewals += 1
        self._renews = True
        self._rewind_after(0.0)

    def _begin_wait(self, waited_s: float) -> None:
        if self._is_pipeline and self._deadline == inf:
            self._deadline = self._context.clock() + self.settings.wait_s - waited_s

    def _heard_reports(self, request: PlannedRequest, reports: Sequence[Report]) -> None:
        self._failures = ()
        if self._busy_since is not None and self._is_pipeline and request.follows is None:
            self._deadline = inf
        self._busy_since = None
        has_executed = False
        # Go in reverse order, since giving up a command also gives up the later ones.
        for command, report in zip(reversed(request.commands), reversed(reports), strict=True):
            self.answered(command, report)
            if command.report is not None and (command.stamp or command.report.get("log_index")):
                has_executed = True
        if has_executed:
            self._is_probing = False
            if self._is_pipeline:
                self._deadline = inf
        elif request.wait_s and any(command.is_followed for command in request.commands):
            self._on_stall(request)

    def _on_stall(self, request: PlannedRequest) -> None:
        """Handles a request that timed out with nothing executed: leaves the node, waits longer, or gives up.

        For commands without stamps, the sender changes nodes only when a call's first POST times out. It avoids
        resending such commands, since it may get the report of a duplicate, which lacks the trades.
        """
        first = request.commands[0]
        is_first_wait = self.is_call and request.follows is None and len(self._context.nodes) > 1
        if self._rewind_at is None and (first.stamp is not None or is_first_wait):
            self.leave(self._cause_of_delay())
        self._drops_pending = self._rewind_at is not None
        not_after = first.document.get("not_after")
        is_lost = self._is_probing and isinstance(not_after, int) and not_after < self._context.log_time_ns()
        if is_lost and self._is_pipeline and first.stamp is None and self._awaits_answers():
            self.give_up_all(LostAnswerError("their node has failed"))

    def _heard_error(self, request: PlannedRequest, error: BaseException) -> None:
        if request.follows is None and isinstance(error, ProblemError) and error.status == 429:
            self._wait_for_room(request, error)
            return
        self._busy_since = None
        if request.follows is None:
            # Go in reverse order, since giving up a command also gives up the later ones.
            for command in reversed(request.commands):
                self.answered(command, error)
        elif isinstance(error, RaftbookError):
            self._drops_pending = True
            self.leave(error)
        else:
            self.give_up_all(error)
        if self.leaving is not None and isinstance(error, RaftbookError):
            self._count_failure(error)

    def _wait_for_room(self, request: PlannedRequest, problem: ProblemError) -> None:
        now, pause_s = self._context.clock(), busy_pause_s(problem)
        self._busy_since = now if self._busy_since is None else self._busy_since
        for command in request.commands:
            self.answered(command, problem)
        self._deadline = max(self._deadline, now + pause_s + min(ATTEMPT_WAIT_S, self.settings.wait_s))
        self._renews = self._is_pipeline
        if now + pause_s > self._busy_since + self.settings.busy_s:
            self.give_up(request.commands[0], problem)

    def _count_failure(self, error: RaftbookError) -> None:
        """Records the failure of a node. Once all nodes have failed, it retries after a pause, or gives up."""
        count, commands = len(self._context.nodes), self.open_commands
        self._failures = (*self._failures, error)[-count:]
        # Keep retrying stamped commands after a 503. A proxy needs seconds to switch away from a node that stops or
        # hangs.
        is_passing = isinstance(error, ProblemError) and error.status == 503 and error.code != UnreachableError.code
        self._is_patient |= is_passing and any(command.stamp is not None for command in commands)
        if len(self._failures) >= count:
            failure = failure_of_all(self._failures)
            goes_on = self._is_patient or any(command.is_in_doubt for command in commands)
            if goes_on and not self._is_once and not is_wrong_cluster(failure):
                self._rewind_after(ROUND_PAUSE_S)
            else:
                self.give_up_all(failure)

    def _cause_of_delay(self) -> RaftbookError:
        """Returns the error that explains why the commands have no reports yet.

        If the commands are pending at one node, the error does not blame another node that is down.
        """
        is_taken = any(command.pending for command in self._sent) and len(self._failures) < len(self._context.nodes)
        if self._failures and (not is_taken or isinstance(self._failures[-1], LostAnswerError)):
            return failure_of_all(self._failures)
        return UnreachableError(f"no command was executed in {self.settings.wait_s:g} s; is there a leader?")

    def was_held(self, outcome: bool | RaftbookError, *, has_majority: bool) -> None:
        """Handles the end of a wait for the client's earlier commands, which were pending at other nodes.

        `outcome` is True if sending may begin, False after a timeout, or the error of the wait. Unless it is True, the
        sender waits again, leaves the node or gives up.
        """
        self._renews = True
        self._begin_wait(0.0)
        self._rewind_after(0.0)
        if isinstance(outcome, RaftbookError):
            if not another_may_serve(outcome):
                self.give_up_all(outcome)
                return
            self.leave(outcome)
            self._count_failure(outcome)
        elif outcome:
            return
        elif self._is_once:
            self.give_up_all(would_overtake())
        elif not has_majority:
            self.leave(would_overtake())
        if self._context.clock() >= self._deadline:
            self.give_up_all(outcome or would_overtake())

    def leave(self, reason: BaseException) -> None:
        """Moves to another node, and sends one batch at a time until a command is executed.

        A node that refuses new commands still executes those that it has. So after a refusal, the sender first waits
        for their reports.
        """
        self._is_probing = True
        self._drops_pending |= not isinstance(reason, ProblemError)
        super().leave(reason)

    def _on_pending(self, command: Outgoing, report: Report, /) -> None:
        if self._is_once:
            self._finish(command, report, None)
        # A gateway has split the command among shards, so there is no one report to poll.
        elif report["origin"] is None:
            super()._on_pending(command, report)
        else:
            command.is_followed = True

    def _skipped(self, command: Outgoing, report: Report) -> None:
        super()._skipped(command, report)
        self._drops_pending = self._rewind_at is not None

    def _try_elsewhere(self, command: Outgoing, error: BaseException, /) -> None:
        self.leave(error)
        is_repeatable = command.stamp is not None if self._is_once else command.is_repeatable
        if command.may_be_taken and not is_repeatable:
            self.give_up(command, error)

    def give_up(self, command: Outgoing, error: BaseException) -> None:
        if not command.is_done:
            self.failure = error
        while not command.is_done:
            super().give_up(self._unsent.pop() if self._unsent else self._sent.popitem()[0], error)

    def give_up_all(self, error: BaseException) -> None:
        for command in self.open_commands[:1]:
            self.give_up(command, error)
