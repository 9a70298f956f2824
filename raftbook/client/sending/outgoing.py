"""Tracks a command that the client sends: its time limit, its stamp, and what is known of its copies. Pure."""

from collections.abc import Iterable, Mapping, Sequence
from enum import Enum, auto
from typing import Final, TypeGuard

from raftbook.client.policy.failures import cause_of
from raftbook.client.sending.numbering import Numbering
from raftbook.client.sending.repeats import Submission, advice_for, may_be_repeated, submission_of
from raftbook.client.values.arguments import Forwarded, named_order_ids
from raftbook.errors import OutcomeUnknownError
from raftbook.formats.json import value_of_field
from raftbook.formats.json.fields import MAX_VALID_FOR_S
lazy from raftbook.client.values.documents import Report

LIFETIME_S: Final = 5.0
"""The default time limit of a command, as on the nodes."""
_LIFETIME_NS: Final = int(LIFETIME_S * 1e9)


def with_not_after(document: Mapping[str, object], now_ns: int) -> Mapping[str, object]:
    """Returns the command with an absolute `not_after` in place of `valid_for_s`. `now_ns` is log time. O(fields).

    Every resent copy of the command then has the same time limit. So no copy is accepted after another was refused
    (engine/book/refused_orders.py), and no copy runs if it reaches the log after that limit. An invalid `valid_for_s`
    is left as it is, so that the node reports the error.
    """
    if "not_after" not in document and "valid_for_s" not in document:
        return {**document, "not_after": now_ns + _LIFETIME_NS}
    not_after = value_of_field(document.get("not_after"))
    if not_after is not None:
        # `not_after` may still be raw JSON, from a file or an instance. If so, replace it with the decoded number.
        is_raw = type(not_after) is int and not_after is not document["not_after"]
        return {**document, "not_after": not_after} if is_raw else document
    given = value_of_field(document.get("valid_for_s"))
    life_s = LIFETIME_S if given is None else given
    if not _is_lifetime(life_s):
        return document
    sent = {**document, "not_after": now_ns + int(life_s * 1e9)}
    sent.pop("valid_for_s", None)
    return sent


def _is_lifetime(value: object) -> TypeGuard[float]:
    return isinstance(value, (int, float)) and not isinstance(value, bool) and 0 < value <= MAX_VALID_FOR_S


def is_definite(report: Report) -> bool:
    return report["status"] != "pending"


class Phase(Enum):
    NEW = auto()
    """It needs its time limit and its stamp."""
    WAITING = auto()
    """It has them, and waits to be sent or resent."""
    IN_FLIGHT = auto()
    """A copy was sent, and has no answer yet."""
    PENDING = auto()
    """A node has taken a copy, and the client polls for its report."""


class Outgoing:
    """One command in a Sender. Its state has two axes: its phase, and what is known of its outcome."""

    phase = Phase.NEW
    may_be_taken = False
    """Whether an answer has left open if a node has taken a copy."""
    is_done = False
    """Whether it has its `report` or its `error`."""
    report: Report | None = None
    error: BaseException | None = None

    times_sent = 0
    pending: Report | None = None
    """The latest pending report."""
    copies: tuple[Submission, ...] = ()
    """Each pending copy without a stamp."""
    misses = 0
    """The number of nodes that no longer had its report."""

    def __init__(self, document: Mapping[str, object]) -> None:
        self.given = self.document = document
        self.is_forwarded = type(document) is Forwarded
        """Whether it keeps the stamp of another sender, who also decides what a skipped report means."""
        self.stamp = document.stamp if type(document) is Forwarded else None

    @property
    def is_in_doubt(self) -> bool:
        """Whether it may run, or may have run, without a report. Giving it up in flight does not change that."""
        return self.report is None and (self.may_be_taken or self.phase is Phase.IN_FLIGHT)

    @property
    def is_repeatable(self) -> bool:
        return self.stamp is not None or may_be_repeated(self.document)

    def prepare(
        self, numbering: Numbering | None, now_ns: int, wait_s: float, after: int = 0, *, sets_time_limit: bool = True
    ) -> None:
        """Gives a new command its time limit, and a stamp that outlasts `wait_s`. A forwarded one keeps its stamp."""
        self.phase = Phase.WAITING
        if sets_time_limit:
            self.document = with_not_after(self.given, now_ns)
        if not self.is_forwarded:
            self.stamp = None if numbering is None else numbering.next_stamp(self.document, now_ns, wait_s, after)

    def note(self, report: Report) -> None:
        """Remembers what a pending or skipped report says about its copies."""
        if report["status"] == "skipped":
            self.pending = None
            self.misses += report.get("reason") == "not_held"
        elif report["status"] == "pending":
            self.pending = report
            if self.stamp is None and submission_of(report) not in self.copies:
                self.copies += (submission_of(report),)


def runs_of(copies: Iterable[tuple[Submission, Outgoing]]) -> dict[Submission, list[Outgoing]]:
    """Groups copies with consecutive sequences, which one request can ask about. The key is the first copy."""
    runs: dict[Submission, list[Outgoing]] = {}
    by_next: dict[Submission, list[Outgoing]] = {}
    for (origin, sequence), command in copies:
        run = by_next.pop((origin, sequence), None) or runs.setdefault((origin, sequence), [])
        run.append(command)
        by_next[origin, sequence + 1] = run
    return runs


def failure_of(commands: Sequence[Outgoing], error: BaseException) -> BaseException:
    """Returns the error to raise for a call with these commands.

    That is `error` if no command has a report or may still run, and otherwise an OutcomeUnknownError.
    """
    if not any(command.is_in_doubt or command.report is not None for command in commands):
        return error
    unknown = outcome_unknown(commands, cause_of(error))
    unknown.__cause__ = error
    return unknown


def outcome_unknown(commands: Sequence[Outgoing], cause: str) -> OutcomeUnknownError:
    """Returns the error that lists those of the commands that have no report."""
    undecided = [position for position, command in enumerate(commands) if command.report is None]
    documents = [commands[position].document for position in undecided]
    limits = [document.get("not_after") for document in documents]
    latest = max((limit for limit in limits if isinstance(limit, int)), default=None)
    until = "" if latest is None else f" They may still be executed until log time has passed {latest} (ns)."
    return OutcomeUnknownError(
        f"{len(undecided)} of {len(commands)} command(s) have no definite answer ({cause}), so they may "
        f"or may not have been executed; {advice_for(documents)}.{until}",
        positions=undecided,
        client_order_ids=named_order_ids(documents),
        reports=[command.report or command.pending for command in commands],
    )
