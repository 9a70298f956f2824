"""The queue of a caller's commands. It stamps them, and decides which are sent again, and to which node. Pure."""

from collections import deque
from collections.abc import Callable, Sequence
from math import inf
from typing import Final, NamedTuple

from raftbook.client.policy.failures import LostAnswerError, leaves_doubt
from raftbook.client.policy.nodes import Nodes, another_may_serve
from raftbook.client.policy.outcomes import Outcomes
from raftbook.client.policy.pacing import Window, busy_pause_s
from raftbook.client.sending.outgoing import Outgoing, names_another_order, submission_of, with_not_after
from raftbook.errors import ProblemError, RaftbookError, UnreachableError
from raftbook.formats.json.fields import MAX_VALID_FOR_S
from raftbook.vocabulary.stamps import MAX_NUMBER, Stamp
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
UNSTAMPED_S: Final = 10.0
"""Commands get no stamps for this long after a node has refused one."""
MARGIN_NS: Final = 60 * 10**9
"""The minimum time for which a stamp stays valid after its caller has stopped waiting."""
_MAX_AHEAD_NS: Final = int(MAX_VALID_FOR_S * 1e9)
type _OnDone = Callable[[Outgoing], None]


class Context(NamedTuple):
    """The inputs that a Sender needs from outside, so that it does no I/O itself.

    `clock` returns seconds. `takes_stamps(url)` says whether that node accepts stamps.
    """

    nodes: Nodes
    clock: Callable[[], float]
    log_time_ns: Callable[[], int]
    takes_stamps: Callable[[str], bool]
    outcomes: Outcomes | None = None


class Numbering:
    """The source of stamps: a sender name and a counter. Successive calls reuse it, one at a time.

    `new_name` returns a name that no other sender has. `owner` is the id of the only process that may use it.
    """

    def __init__(self, new_name: Callable[[], int], owner: int = 0) -> None:
        self._new_name, self.owner = new_name, owner
        self.name = new_name()
        self.number = self.until = 0
        self.unstamped_until = -inf

    def next_stamp(self, needed_until: int, after: int) -> Stamp:
        """Returns a stamp with the next number, valid for at least MARGIN_NS beyond `needed_until`.

        The stamp's expiry time, `until`, is raised rarely but by a lot. So the commands of a batch get the same
        `until`, and can share one stamp.
        """
        if self.number == MAX_NUMBER:
            self.start_again()
        if needed_until + MARGIN_NS > self.until:
            self.until = needed_until + 2 * MARGIN_NS
        self.number += 1
        return Stamp(self.name, self.number, after, self.until)

    def start_again(self) -> None:
        self.name = self._new_name()
        self.number = self.until = 0


class Sender:
    """Queues commands, and decides when they are sent or resent, and to which node. The caller does the I/O.

    The caller sends the commands from `take` to `url`, and calls `answered` once for each of them.

    `on_done` gets each command when it has its report or its error. Without a `numbering`, commands get no stamps.
    """

    def __init__(self, context: Context, numbering: Numbering | None, on_done: _OnDone | None) -> None:
        self.url = context.nodes.current
        self.leaving: BaseException | None = None
        """The error that makes the sender leave the node at `url`, or None. Call `arrive` at the next node."""
        self.retry_reason = ""
        """The reason why the commands will be resent to the same instance. Empty if they will not."""
        self.has_copies = False
        """Whether a command was pending without a stamp. Its report may then be that of an earlier copy."""
        self._rewind_at: float | None = None
        """The earliest time of the next rewind, which queues the sent commands again. None if none is planned."""
        self._context = context
        self.numbering = numbering
        self._on_done = on_done
        self._sent: dict[Outgoing, None] = {}
        """The commands that were sent and have no outcome yet, as an ordered set. They precede `_unsent`."""
        self._unsent: deque[Outgoing] = deque()
        self._longest_wait_s = 0.0
        self._window = Window()
        self._unstamped_orders: dict[str, int] = {}
        """Counts the new orders in `_sent` that have no stamp, by client order id. Lists count under ""."""

    def add(self, command: Outgoing, wait_s: float) -> None:
        """Queues a command. Its stamp stays valid for longer than `wait_s`. The caller must enforce that timeout."""
        if wait_s > self._longest_wait_s:
            self._wait_at_least(wait_s)
        self._unsent.append(command)

    def _wait_at_least(self, wait_s: float) -> None:
        self._longest_wait_s = max(self._longest_wait_s, min(wait_s, MAX_VALID_FOR_S))

    @property
    def open_commands(self) -> list[Outgoing]:
        return [command for command in (*self._sent, *self._unsent) if not command.is_done]

    @property
    def has_backlog(self) -> bool:
        """Whether commands wait to be sent or resent. If so, call `take` again after an answer."""
        return self._rewind_at is not None or bool(self._unsent)

    @property
    def pause_s(self) -> float | None:
        """The seconds until the open commands are resent. None if that is not planned, or must wait for answers."""
        if self._rewind_at is None or self._awaits_answers():
            return None
        return max(0.0, self._rewind_at - self._context.clock())

    def _awaits_answers(self) -> bool:
        return any(command.is_in_flight and command.stamp is not None for command in self._sent)

    def arrive(self, url: str) -> None:
        self.url, self.leaving = url, None

    # Choosing the commands to send next, and rewinding to send them again.

    def take(self, limit: float | None = None) -> list[Outgoing]:
        """Returns the commands to send now, in order. They are in flight until they are answered.

        Without a `limit`, it returns as many as the window has room for. That is infinite unless a node was busy.
        """
        taken: list[Outgoing] = []
        if self.leaving is not None or (self._rewind_at is not None and not self._rewind()) or not self._unsent:
            return taken
        if limit is None:
            limit = self._window.size - len(self._sent)
        numbering = self.numbering
        is_refused = numbering is not None and self._context.clock() < numbering.unstamped_until
        if is_refused or not self._context.takes_stamps(self.url):
            numbering = None
        log_time, previous = self._context.log_time_ns(), next(reversed(self._sent), None)
        while self._unsent and len(taken) < limit:
            command = self._unsent[0]
            if not command.is_done:
                if command.is_new:
                    self._prepare(command, previous, numbering, log_time)
                elif is_refused and not (command.may_be_taken or command.is_forwarded):
                    command.stamp = None
                if not self._may_follow(command, previous, taken):
                    break
                command.is_in_flight = True
                command.times_sent += 1
                self._sent[command] = None
                if command.stamp is None:
                    self._count_order(command, 1)
                taken.append(previous := command)
            self._unsent.popleft()
        return taken

    def _prepare(self, command: Outgoing, previous: Outgoing | None, numbering: Numbering | None, now_ns: int) -> None:
        """Gives a command its stamp, before its first copy is sent."""
        command.is_new = False
        if command.is_forwarded:
            return
        command.stamp = None
        if numbering is not None:
            needed_until, not_after = now_ns + int(self._longest_wait_s * 1e9), command.document.get("not_after")
            if type(not_after) is int and not_after > needed_until:
                needed_until = min(not_after, now_ns + _MAX_AHEAD_NS)
            command.stamp = numbering.next_stamp(needed_until, 0 if previous is None else numbering.number)

    def _may_follow(self, command: Outgoing, previous: Outgoing | None, _taken: list[Outgoing], /) -> bool:
        """Returns whether `command` may be sent while `previous` has no outcome yet.

        Either both have stamps of the same sender, or neither has a stamp. As a side effect, it sets `after` in the
        stamp of `command` to the stamp number of `previous`. A forwarded command is exempt from these rules, and keeps
        its stamp.
        """
        stamp, after = command.stamp, 0
        if stamp is None and previous is not None and self._could_overtake(command):
            return False
        if command.is_forwarded:
            return True
        if previous is not None:
            if stamp is None or previous.stamp is None:
                return stamp is previous.stamp
            if stamp.sender != previous.stamp.sender:
                return False
            after = previous.stamp.number
        if stamp is not None and stamp.after != after:
            command.stamp = stamp._replace(after=after)
        return True

    def _could_overtake(self, command: Outgoing, /) -> bool:
        """Returns whether a cancel or replace without a stamp must wait, since its order may have no report yet.

        A busy node could refuse that order but accept the cancel. The order would then be resent, and stay in the book.
        """
        op, name, orders = command.document.get("op"), command.document.get("client_order_id"), self._unstamped_orders
        if op == "cancel_all":
            return bool(orders)
        return op in ("cancel", "replace") and name is not None and (str(name) in orders or "" in orders)

    def _count_order(self, command: Outgoing, change: int) -> None:
        if command.document.get("op") in ("new", "new_list"):
            name = str(command.document.get("client_order_id", ""))
            if count := self._unstamped_orders.pop(name, 0) + change:
                self._unstamped_orders[name] = count

    def _remove_sent(self, command: Outgoing) -> None:
        del self._sent[command]
        if command.stamp is None:
            self._count_order(command, -1)

    def _rewind(self) -> bool:
        """Queues the sent commands that are not in flight again, if the pause is over. Returns whether to send now."""
        if self.pause_s != 0:
            return False
        for command in [command for command in reversed(self._sent) if not command.is_in_flight]:
            self._remove_sent(command)
            self._unsent.appendleft(command)
        self._rewind_at, self.retry_reason = None, ""
        return True

    def _rewind_after(self, pause_s: float) -> None:
        self._rewind_at = max(self._context.clock() + pause_s, self._rewind_at or -inf)

    def leave(self, reason: BaseException) -> None:
        """Moves the whole client on to another node. The open commands are sent again there."""
        if self.leaving is None:
            self.leaving, self._rewind_at = reason, self._context.clock()
            self._context.nodes.move_on(self.url)

    # Handling each command's report or error. SENDING.md has the rules as a table.

    def answered(self, command: Outgoing, answer: Report | BaseException) -> None:
        """Handles the report or the error of a sent command: ends the command, keeps waiting, or plans to resend it."""
        if command.is_done:
            return
        command.is_in_flight = command.is_followed = False
        if not isinstance(answer, dict):
            self._failed(command, answer)
        elif answer["status"] == "pending":
            command.pending, command.may_be_taken = answer, True
            if command.stamp is None and submission_of(answer) not in command.copies:
                command.copies += (submission_of(answer),)
                self.has_copies = True
            self._on_pending(command, answer)
        elif answer["status"] == "skipped":
            self._skipped(command, answer)
        elif command.may_be_taken and command.stamp is None and not (answer.get("log_index") or answer["events"]):
            # The node refused this copy before it reached the log. An earlier copy may still have been executed.
            self.give_up(command, LostAnswerError(f"{self.url} refused a copy: {answer.get('detail')}"))
        elif command.stamp is not None and not command.is_forwarded and names_another_order(answer, command.document):
            self._stamp_was_shared(command)
        else:
            command.pending = None
            self._window.widen()
            self._finish(command, answer, None)

    def forget(self, commands: Sequence[Outgoing]) -> None:
        """Drops stamped commands in flight, whose definite reports a relay has passed on without reading them."""
        for command in commands:
            del self._sent[command]
        self._window.widen(len(commands) if self._sent or self._unsent else inf)

    def _stamp_was_shared(self, command: Outgoing) -> None:
        """Handles a report that belongs to another command with the same stamp.

        A cloned virtual machine can cause this.
        """
        if self.numbering is not None and command.stamp is not None and command.stamp.sender == self.numbering.name:
            self.numbering.start_again()
        command.may_be_taken = True
        self.give_up(command, LostAnswerError("a copy of this process has used the same stamp for another command"))

    def _on_pending(self, command: Outgoing, _report: Report, /) -> None:
        """Handles a pending report: tries another node, or gives the command up if it is unsafe to resend.

        This node has not executed the command in time, so it may be cut off from the others.
        """
        self._try_elsewhere(command, UnreachableError(f"{self.url} did not execute a command in time"))

    def _skipped(self, command: Outgoing, report: Report) -> None:
        reason = report.get("reason")
        error = LostAnswerError(f"{self.url} answered {reason} to a copy")
        command.pending = None
        command.misses += reason == "not_held"
        command.may_be_taken |= reason != "too_early"
        if reason == "not_held" and command.misses < len(self._context.nodes):
            self._try_elsewhere(command, error)
        elif reason == "too_early" and (not command.is_forwarded or self._rewind_at is not None):
            # `too_early` means that the exchange has not seen an earlier command of this sender, so resend. Resend a
            # forwarded command only if a resend of all sent commands is planned anyway: they may include the missing
            # one.
            self._rewind_after(0.0)
        elif command.is_forwarded and not (reason == "too_early" and command.may_be_taken):
            # Pass the report on to the original sender, who decides what to do. But do not pass on `too_early` if an
            # earlier copy may have run: that report would suggest that the command has not run.
            self._finish(command, report, None)
        else:
            self.give_up(command, error)

    def _failed(self, command: Outgoing, error: BaseException) -> None:
        command.may_be_taken |= leaves_doubt(error)
        if isinstance(error, ProblemError) and error.members.get("is_final"):
            command.may_be_taken = False
            self._finish(command, None, error)
        elif isinstance(error, ProblemError) and error.status == 429:
            self._on_busy(command, error)
        elif command.stamp is not None and _refuses_stamp(error):
            self._stamp_refused(command, error)
        elif isinstance(error, LostAnswerError) or (isinstance(error, RaftbookError) and another_may_serve(error)):
            self._try_elsewhere(command, error)
        else:
            self.give_up(command, error)

    def _on_busy(self, _command: Outgoing, problem: ProblemError, /) -> None:
        if self._rewind_at is None:  # Plan the resend only once. Otherwise each refusal would delay it again.
            self._rewind_after(busy_pause_s(problem))
            self._window.narrow(len(self._sent))

    def _stamp_refused(self, command: Outgoing, error: BaseException) -> None:
        if command.may_be_taken:
            self._try_elsewhere(command, error)
        elif command.is_forwarded or self.numbering is None:
            self.give_up(command, error)
        else:
            # Switch to a new sender name. The stamp may have been refused because its `until` is too far ahead, and
            # `until` never falls under the same name.
            self.numbering.start_again()
            self.numbering.unstamped_until = self._context.clock() + UNSTAMPED_S
            self._rewind_after(0.0)

    def _try_elsewhere(self, command: Outgoing, error: BaseException, /) -> None:
        if command.may_be_taken and not command.is_repeatable:
            self.give_up(command, error)
        elif self._context.nodes.is_instance and not self._context.nodes.is_gateway and self.leaving is None:
            # Resend to the same instance, since it does the failover itself. Disconnecting from it would only trigger
            # `cancel_on_disconnect`.
            self.retry_reason = str(error)
            self._rewind_after(RETRY_S)
        else:
            self.leave(error)

    def give_up(self, command: Outgoing, error: BaseException) -> None:
        """Ends a command with an error.

        If a node has accepted the command, it may still run, but not after a command with a later stamp has run.
        """
        if not command.is_done:
            self._finish(command, None, error)

    def _finish(self, command: Outgoing, report: Report | None, error: BaseException | None) -> None:
        command.is_done, command.report, command.error = True, report, error
        if command in self._sent:
            self._remove_sent(command)
        while self._unsent and self._unsent[0].is_done:
            self._unsent.popleft()
        if not self._sent and not self._unsent:
            self._window.reset()
        self.note_outcome(command)
        if self._on_done is not None:
            self._on_done(command)

    def note_outcome(self, command: Outgoing) -> None:
        """Passes the command's report or unknown outcome to `watch`, once its caller has stopped waiting."""
        outcomes, report = self._context.outcomes, command.report
        if outcomes is None or command.is_forwarded:
            return
        if report is not None:
            if outcomes.listeners:
                outcomes.reported([report])
            if outcomes.doubts and command.stamp is not None and report.get("log_index"):
                outcomes.fence(command.stamp, report)
        elif command.is_in_doubt and command.document.get("op") != "cancel_after":
            not_after = with_not_after(command.document, now_ns := self._context.log_time_ns()).get("not_after")
            until_ns = not_after if isinstance(not_after, int) else now_ns + _MAX_AHEAD_NS
            outcomes.forget_orphans(now_ns)
            outcomes.doubt(command.stamp, until_ns, command.document)


def _refuses_stamp(error: BaseException) -> bool:
    return isinstance(error, ProblemError) and error.code == "stamp_refused"
