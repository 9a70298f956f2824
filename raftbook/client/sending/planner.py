"""Plans the requests of a call or a pipeline: what each asks for, how long it may take, and when to give up. Pure."""

from collections.abc import Iterable, Sequence
from itertools import islice
from math import inf
from typing import Final

from msgspec import Struct

from raftbook.client.policy.failures import HeldUpError, LostAnswerError, is_too_large, would_overtake
from raftbook.client.policy.nodes import Nodes, another_may_serve, failure_of_all, is_throttled, is_wrong_cluster
from raftbook.client.policy.pacing import busy_pause_s
from raftbook.client.sending.numbering import Numbering
from raftbook.client.sending.outgoing import Outgoing, Phase, runs_of
from raftbook.client.sending.repeats import Submission, submission_of
from raftbook.client.sending.sender import ANSWER_S, ATTEMPT_WAIT_S, MAX_WAIT_S, Context, Mode, Sender
from raftbook.errors import ProblemError, RaftbookError, UnreachableError
lazy from raftbook.client.values.documents import Report

ROUND_PAUSE_S: Final = 0.05
"""The pause before each attempt, once all nodes have failed."""
HELD_UP_S: Final = 1.5
"""A pipeline gives a batch new time limits if the batch is still unsent this long after they were set.

A distant node may need a second to open a connection with TLS.
"""
MAX_RENEWALS: Final = 3
"""After this many renewals of its time limits in a row, a batch is sent as it is. The connection may just be slow."""


class CallSettings(Struct, frozen=True, gc=False):
    """The settings of one call: its mode, the maximum commands in a request (`batch`), and its timeouts.

    The caller waits `wait_s` for reports, `busy_s` for a busy node, and at most `timeout_s` for the network.
    """

    mode: Mode
    batch: int
    wait_s: float
    busy_s: float
    timeout_s: float

    def attempt_s(self, nodes: Nodes, left_s: float) -> float:
        """The seconds that a request lets its node wait for the execution, if the call ends in `left_s`."""
        if self.mode is Mode.ONCE:
            return self.wait_s
        longest_s = MAX_WAIT_S if nodes.is_instance else ATTEMPT_WAIT_S  # An instance does the failover itself.
        return max(0.0, min(longest_s, self.wait_s, left_s))

    def request(self, url: str, commands: list[Outgoing], wait_s: float, left_s: float) -> PlannedRequest:
        """Returns a request with its timeouts. They are short if the commands can go to another node afterwards."""
        fails_over_soon = self.mode is Mode.CALL or (wait_s != 0 and commands[0].stamp is not None)
        answer_s = min(self.timeout_s, ANSWER_S) if fails_over_soon else self.timeout_s
        return PlannedRequest(url, commands, wait_s, wait_s + answer_s, max(wait_s, left_s) + self.timeout_s)


class PlannedRequest(Struct):
    """A request to `url` that submits the commands, or asks for their reports. One command may use a WebSocket.

    The node may wait `wait_s` for their execution. The answer counts as lost after `timeout_s`.
    """

    url: str
    commands: list[Outgoing]
    wait_s: float
    timeout_s: float
    max_timeout_s: float = 0.0
    """The longest wait for an answer on a WebSocket whose bytes are still arriving. It extends `timeout_s`."""
    polls: Submission | None = None
    """The first of the pending copies to ask about. None if the commands are to be sent."""
    round: int = 0
    """The sender's round. After a resend, the answer is ignored."""
    send_by: float | None = None
    """The deadline to begin sending the commands. After it, the request must fail with HeldUpError."""

    @property
    def may_be_dropped(self) -> bool:
        """Whether it is safe to abandon the request: it only asks for reports, or its commands have stamps."""
        return self.polls is not None or self.commands[0].stamp is not None


class Planner:
    """Turns the commands of its `sender` into requests. The caller does the I/O, and chooses HTTP or a WebSocket.

    The caller runs at most one request of `next_post` and one of `next_poll` at a time, and passes each outcome to
    `on_answer`. The sender handles each command's answer, and the planner what concerns a whole request.
    """

    def __init__(self, context: Context, numbering: Numbering | None, settings: CallSettings, began_at: float) -> None:
        self.sender, self.settings = Sender(context, settings.mode, numbering), settings
        self.batch = settings.batch
        """The most commands in a request. A pipeline halves it whenever a node refuses a request for its size."""
        self._nodes, self._clock, self._mode = context.nodes, context.clock, settings.mode
        self._is_pipeline = settings.mode is Mode.PIPELINE
        self._deadline = began_at + settings.wait_s if settings.mode is Mode.CALL else inf
        """The time at which the open commands are given up.

        A pipeline sets it only once a request has brought no result, and clears it at each result. So time in which the
        user's program blocks the event loop before that does not count.
        """
        self._busy_since: float | None = None
        self._throttled_by: ProblemError | None = None
        """A proxy's 429, if that was the last answer."""
        self._failures: tuple[RaftbookError, ...] = ()
        """The latest errors of nodes since the last answer with reports."""
        self._keeps_retrying = self._is_pipeline
        """Whether to keep retrying after all nodes have failed, even if no node can have received a command."""
        self._renewals = 0

    def extend(self, commands: Iterable[Outgoing]) -> None:
        for command in commands:
            self.sender.add(command, self.settings.wait_s)

    # The next request.

    def choose_node(self) -> str:
        """Returns the URL for the next request.

        The sender switches to the client's current node only if it is leaving its own node, or if it awaits no answers.
        It follows a client that has left a proxy because of status 429.
        """
        sender = self.sender
        if self._throttled_by is not None and sender.url != self._nodes.current:
            sender.leave(self._throttled_by)
            self._throttled_by = None
        if sender.leaving is not None or not sender.sent:
            sender.arrive(self._nodes.current)
        return sender.url

    @property
    def attempt_s(self) -> float:
        return self.settings.attempt_s(self._nodes, self._deadline - self._clock())

    def next_post(self) -> PlannedRequest | None:
        """Returns the request that submits the next commands, or None if none may be sent now."""
        self.choose_node()
        sender = self.sender
        sends_ahead = self._is_pipeline and not sender.is_probing
        awaits_reports = bool(sender.sent) and sender.resend is None
        if awaits_reports and not sends_ahead:
            return None
        commands = sender.take(self.batch)
        if not commands:
            return None
        request = self._request(commands, 0.0 if sends_ahead else self.attempt_s)
        may_renew = self._is_pipeline and self._renewals < MAX_RENEWALS
        if may_renew and not any(one.may_be_taken for one in commands):
            request.send_by = self._clock() + HELD_UP_S
        return request

    def next_poll(self) -> PlannedRequest | None:
        """Returns the request for the reports of the oldest pending commands, or None if there are none."""
        if not self.sender.awaits_answers:
            return None
        self.choose_node()
        pending = (one for one in self.sender.sent if one.phase is Phase.PENDING)
        copies = ((submission_of(one.pending), one) for one in pending if one.pending)
        for first, commands in runs_of(islice(copies, self.batch)).items():
            return self._request(commands, min(ATTEMPT_WAIT_S, self.attempt_s), first)
        return None

    def _request(self, commands: list[Outgoing], wait_s: float, polls: Submission | None = None) -> PlannedRequest:
        request = self.settings.request(self.sender.url, commands, wait_s, self._deadline - self._clock())
        request.polls, request.round = polls, self.sender.round
        return request

    # The outcome of a request.

    def on_answer(self, request: PlannedRequest, answer: Sequence[Report] | BaseException) -> None:
        """Handles the reports or the error of a request. Gives up all open commands if the deadline has passed."""
        sender, is_post = self.sender, request.polls is None
        if request.round != sender.round:
            return
        if isinstance(answer, HeldUpError):
            self._withdraw(request)
            return
        if self._is_pipeline and len(request.commands) > 1 and is_too_large(answer):
            self.batch = min(self.batch, len(request.commands) // 2)
            if is_post:
                self._withdraw(request)
            return
        if is_post:
            self._renewals, self._throttled_by = 0, None
        if request.url != sender.url:  # The sender has moved since. Do not blame its new node for this request.
            sender.leaving = sender.leaving or LostAnswerError(f"{request.url} has failed")
        if not isinstance(answer, BaseException):
            self._on_reports(request, answer)
        elif is_post and isinstance(answer, ProblemError) and answer.status == 429:
            self._on_busy(request, answer)
        else:
            self._on_error(request, answer)
        is_overdue = self._busy_since is None and self._clock() >= self._deadline  # A busy node has its own limit.
        if is_overdue and not sender.is_idle:
            sender.give_up_batch(self._cause_of_delay())

    def _withdraw(self, request: PlannedRequest) -> None:
        """Takes back a request of which no node has taken a command. They are sent again with new time limits."""
        for command in request.commands:
            command.phase = Phase.WAITING
        self._renewals += 1
        self.sender.plan_resend().renews = True

    def _start_stall_timer(self, waited_s: float = 0.0) -> None:
        if self._is_pipeline and self._deadline == inf:
            self._deadline = self._clock() + self.settings.wait_s - waited_s

    def _on_reports(self, request: PlannedRequest, reports: Sequence[Report]) -> None:
        has_room_again = self._busy_since is not None and request.polls is None
        self._failures, self._busy_since = (), None
        has_executed = self.sender.answered_batch(request.commands, reports)
        if self._is_pipeline and (has_executed or has_room_again):
            self._deadline = inf
        elif request.wait_s:
            self._start_stall_timer(request.wait_s)
        has_timed_out = request.wait_s != 0 and not has_executed
        if has_timed_out and any(one.phase is Phase.PENDING for one in request.commands):
            self._on_stall(request)

    def _on_stall(self, request: PlannedRequest) -> None:
        """Handles a request that timed out with nothing executed: leaves the node, waits longer, or gives up.

        Commands without stamps change nodes only when a call's first POST times out, since the report of a resent one
        may lack its trades.
        """
        sender, first = self.sender, request.commands[0]
        is_first_wait = self._mode is Mode.CALL and request.polls is None and len(self._nodes) > 1
        if sender.resend is not None:
            sender.resend.includes_pending = True
        elif first.stamp is not None or is_first_wait:
            sender.leave(self._cause_of_delay())
        # After a failover, commands without stamps may be pending only at the failed node. Their time limit ends that.
        may_be_stranded = self._is_pipeline and sender.is_probing and first.stamp is None and sender.awaits_answers
        not_after = first.document.get("not_after")
        if may_be_stranded and isinstance(not_after, int) and not_after < sender.context.log_time_ns():
            sender.give_up_batch(LostAnswerError("their node has failed"))

    def _on_busy(self, request: PlannedRequest, problem: ProblemError) -> None:
        sender, now, pause_s = self.sender, self._clock(), busy_pause_s(problem)
        self._busy_since = now if self._busy_since is None else self._busy_since
        self._throttled_by = problem if is_throttled(problem) else None
        self._start_stall_timer()
        self._deadline = max(self._deadline, now + pause_s + min(ATTEMPT_WAIT_S, self.settings.wait_s))
        sender.answered_batch(request.commands, [problem] * len(request.commands))
        sender.plan_resend().renews = self._is_pipeline
        if now + pause_s > self._busy_since + self.settings.busy_s:
            sender.give_up(request.commands[0], problem)

    def _on_error(self, request: PlannedRequest, error: BaseException) -> None:
        sender, self._busy_since = self.sender, None
        self._start_stall_timer()
        if request.polls is None:
            sender.answered_batch(request.commands, [error] * len(request.commands))
        elif isinstance(error, RaftbookError):
            sender.plan_resend().includes_pending = True
            sender.leave(error)
        else:
            sender.give_up_batch(error)
        if sender.leaving is not None and isinstance(error, RaftbookError):
            self._count_failure(error)

    def _count_failure(self, error: RaftbookError) -> None:
        """Records the failure of a node. Once all nodes have failed, it retries after a pause, or gives up."""
        count, commands = len(self._nodes), self.sender.open_commands
        self._failures = (*self._failures, error)[-count:]
        # Keep retrying stamped commands after a 503. A proxy needs seconds to switch away from a node that stops or
        # hangs.
        is_transient = isinstance(error, ProblemError) and error.status == 503 and error.code != UnreachableError.code
        self._keeps_retrying |= is_transient and any(command.stamp is not None for command in commands)
        if len(self._failures) < count:
            return
        failure = failure_of_all(self._failures)
        may_retry = self._mode is not Mode.ONCE and not is_wrong_cluster(failure)
        if may_retry and (self._keeps_retrying or any(command.is_in_doubt for command in commands)):
            self.sender.plan_resend(ROUND_PAUSE_S)
        else:
            self.sender.give_up_batch(failure)

    def _cause_of_delay(self) -> RaftbookError:
        """Returns the error that explains why the commands have no reports yet.

        If the commands are pending at one node, the error does not blame another node that is down.
        """
        failures = self._failures
        is_pending = any(command.pending for command in self.sender.sent) and len(failures) < len(self._nodes)
        if failures and (not is_pending or isinstance(failures[-1], LostAnswerError)):
            return failure_of_all(failures)
        return UnreachableError(f"no command was executed in {self.settings.wait_s:g} s; is there a leader?")

    # Waiting for the client's earlier commands, which are pending at other nodes (pending.py).

    @property
    def earlier_wait_s(self) -> float:
        """The time limit of one such wait."""
        return self.settings.busy_s if self._mode is Mode.ONCE else self.attempt_s

    def on_earlier_wait(self, outcome: bool | RaftbookError, *, has_majority: bool) -> None:
        """Handles the end of the wait. `outcome` is True if sending may begin, False after a timeout, or an error."""
        sender = self.sender
        sender.plan_resend().renews = True
        self._start_stall_timer()
        if isinstance(outcome, RaftbookError):
            if not another_may_serve(outcome):
                sender.give_up_batch(outcome)
                return
            sender.leave(outcome)
            self._count_failure(outcome)
        elif outcome:
            return
        elif self._mode is Mode.ONCE:
            sender.give_up_batch(would_overtake())
        elif not has_majority:
            sender.leave(would_overtake())
        if self._clock() >= self._deadline:
            sender.give_up_batch(outcome or would_overtake())
