"""Checks that the Raft logs match the traders' responses: each command is there once, in order, and nothing else is.

One log is replayed from its first entry through the nodes' state machine. All other logs are compared with it byte by
byte, and each node's digest with the replay's digest. So the result holds for all logs.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple, cast

from raftbook.cluster.offline import Audit, EntryKind, LogEntry, Replay, StoredNode, audit_to_json
from raftbook.engine.exchange import Exchange
from raftbook.errors import DamagedLogError, NotHeldError
from raftbook.extras.fix.codec import kinds
from raftbook.extras.fix.codec.codec import Outgoing
from raftbook.extras.fix.protocol.reports import messages_of
from raftbook.extras.local_cluster.ledger import Attempt, DefiniteAnswer, Ledger, Record
from raftbook.formats.json import Json, report_to_json
from raftbook.queries.kept_session import KeptSession
from raftbook.state_machine import StateMachine
from raftbook.vocabulary import decode_command
from raftbook.vocabulary.command_bytes import without_stamp
from raftbook.vocabulary.commands import (
    AddInstrument,
    AddNode,
    Command,
    NewList,
    NewOrder,
    PromoteNode,
    RaiseLevel,
    RemoveNode,
    SessionRequest,
    SetAccountLimits,
    Tick,
)
from raftbook.vocabulary.events import SessionRejection
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.types import CONFIGURATION_ORIGIN, NO_ORIGIN, SessionType

EXAMPLES_SHOWN: Final = 3
OF_OPERATORS: Final = (AddInstrument, RaiseLevel, AddNode, PromoteNode, RemoveNode, SetAccountLimits)
"""The command types that a log may contain although no trader sent them."""
_Name = tuple[str, str, int | None]
"""An order's identity: (account, client order id, generation). Each identity may be entered at most once."""


class LogCheck(NamedTuple):
    """The check's result. `lost` counts accepted orders missing from the log; `duplicated`, orders entered twice.

    `assets` is the audit of each asset's totals (cluster/offline/audit.py). `problems` has one sentence for each failed
    check, and is empty if all passed.
    """

    orders: int
    trades: int
    refused: int
    lost: int
    duplicated: int
    assets: list[Json]
    problems: tuple[str, ...]


def read_log(folder: Path) -> list[LogEntry]:
    with StoredNode.open(folder) as node:
        if node.problems:
            raise DamagedLogError(node.problems[0])
        if node.first_index != 1:
            raise NotHeldError(f"the log in {folder} does not begin with entry 1; run the demo for a shorter time")
        return list(node.entries())


def with_commands(entry: LogEntry, executions: Iterable[Execution]) -> Iterator[tuple[Command, Execution]]:
    """Yields (command, execution) for each command in the log entry that a client submitted.

    An executed FIX request yields the command that it wraps. Other FIX session commands are left out, and so are
    commands that the state machine skipped, such as resent duplicates.
    """
    decoded = entry.decode()
    if decoded.kind is EntryKind.UNREADABLE:
        raise DamagedLogError(f"entry {entry.log_index} cannot be read")
    commands = {
        (run.origin, sequence): decode_command(command.command) if isinstance(command, SessionRequest) else command
        for run in decoded.runs
        for sequence, command in enumerate(map(without_stamp, run.commands), run.first_sequence)
    }
    for one in executions:
        found = None if one.origin == NO_ORIGIN or one.event_count == 0 else commands[one.origin, one.sequence]
        if isinstance(found, Command) and (one.accepted or not isinstance(one.events[0], SessionRejection)):
            yield found, one


def reports_of(exchange: Exchange, account: str, session_type: SessionType) -> list[Outgoing]:
    """Returns all reports of the account's FIX session, as its client should receive them."""
    session = exchange.sessions.find(account, None, session_type)
    if session is None:
        return []
    if session.outbox.first != 1:
        raise NotHeldError(f"the FIX session of {account} no longer keeps its first reports; trade for a shorter time")
    return messages_of(KeptSession(session, exchange.adjustments), exchange.instruments)


def check_logs(
    logs: Mapping[str, Sequence[LogEntry]], digests: Mapping[str, str], index: int, ledger: Ledger
) -> LogCheck:
    """Compares the traders' `ledger` with the nodes' `logs` and with their state `digests` at `index`. Pure."""
    first, *others = logs
    check = _Check(logs[first][:index], ledger)
    state = check.state
    problems = [
        f"the log of {node_id} differs from that of {first} before index {index}"
        for node_id in others
        if logs[node_id][:index] != logs[first][:index]
    ]
    if state.index != index:
        problems.append(f"the log of {first} ends at index {state.index}, though {index} was applied")
    problems += [
        f"{node_id} said digest {digest} at index {index}, its log replayed gives {state.chain_digest.hex()}"
        for node_id, digest in digests.items()
        if digest != state.chain_digest.hex()
    ]
    problems += [
        f"{len(cases)} {what}, such as {'; '.join(map(str, cases[:EXAMPLES_SHOWN]))}"
        for what, cases in check.found.items()
    ]
    return LogCheck(
        orders=len(check.entered),
        trades=check.counts["trades"],
        refused=check.counts["refused"],
        lost=len(check.found.get(_LOST, ())),
        duplicated=len(check.found.get(_DUPLICATED, ())),
        assets=cast("list[Json]", audit_to_json(check.audit, state.exchange)["assets"]),
        problems=(*problems, *check.audit.problems),
    )


_LOST: Final = "accepted orders are in no log"
_DUPLICATED: Final = "orders were entered more than once"


class _Copy(NamedTuple):
    """One execution of a command; a resent command may have several. `answer` is what the trader should be told."""

    node_id: str
    log_index: int
    timestamp: int
    not_after: int | None
    answer: DefiniteAnswer


class _Check:
    """Replays one log, and compares it with the traders' Ledger. `found` maps each kind of problem to its cases."""

    def __init__(self, entries: Sequence[LogEntry], ledger: Ledger) -> None:
        self.found: defaultdict[str, list[object]] = defaultdict(list)
        self.counts: Counter[str] = Counter()
        self.entered: dict[_Name, _Copy] = {}
        """Maps an order's identity to the execution that entered the order."""
        self._ledger = ledger
        self._attempts: dict[Command, list[Attempt]] = {}
        """The attempts of each command. Equal commands, such as two cancels of one order, share their attempts."""
        for record in ledger.records:
            self._attempts.setdefault(record.command, []).extend(record.attempts)
        self._copies: dict[Command, list[_Copy]] = {}
        self._submissions: set[tuple[str, int]] = set()
        self._time = 0
        replay = Replay(StateMachine(), iter(entries), entries[-1].log_index if entries else 0)
        self.state = replay.state
        self.audit = Audit(self.state.exchange)
        for entry, executions in replay:
            self.audit.follow(executions)
            for command, execution in with_commands(entry, executions):
                self._executed(command, execution)
        self.audit.finish()
        self._check_counts()
        self._check_fix_reports()
        self._check_real_time([answered for record in ledger.records for answered in self._confirmed(record)])

    def _require(self, holds: bool, what: str, case: object) -> None:
        if not holds:
            self.found[what].append(case)

    def _executed(self, command: Command, execution: Execution) -> None:
        submission = (execution.origin, execution.sequence)
        self._require(submission not in self._submissions, "submissions were executed twice", submission)
        self._submissions.add(submission)
        self._require(execution.timestamp >= self._time, "entries go back in time", execution.log_index)
        self._time = execution.timestamp
        self.counts["refused"] += not execution.accepted
        self.counts["ticks"] += isinstance(command, Tick)
        self.counts["removals"] += isinstance(command, RemoveNode)
        self.counts["instruments"] += isinstance(command, AddInstrument) and execution.accepted
        if isinstance(command, (Tick, *OF_OPERATORS)) or execution.origin == CONFIGURATION_ORIGIN:
            return
        report = report_to_json(*submission, execution, self.state.exchange.instruments)
        self.counts["trades"] += sum(event["event"] == "trade" for event in cast("list[Json]", report["events"]))
        node_id, answer = execution.origin.partition(".")[0], self._ledger.answer_of(report)
        copy = _Copy(node_id, execution.log_index, execution.timestamp, command.not_after, answer)
        # A node must add `not_after` to a command that has none, and may change nothing else.
        self._require(command.not_after is not None, "commands in the log never expire", command)
        sent = command if command in self._attempts else command._replace(not_after=None)
        self._require(sent in self._attempts, "commands in the log were never submitted", command)
        self._copies.setdefault(sent, []).append(copy)
        if (name := _name_of(command)) and execution.accepted and not report.get("duplicate"):
            self._require(self.entered.setdefault(name, copy) is copy, _DUPLICATED, name)

    def _check_counts(self) -> None:
        for command, attempts in self._attempts.items():
            copies = self._copies.get(command, [])
            self._require(_were_sent(copies, attempts), "commands were executed more often than sent", command)
        added, instruments = self.counts["instruments"], self.state.exchange.instruments
        self._require(added == len(instruments), "instruments were added twice", list(instruments))
        # Each Tick must come from a trader's linearizable read. Node removals add Ticks too, so skip the check then.
        ticks, reads = self.counts["ticks"], self._ledger.barriers
        if reads is not None and not self.counts["removals"]:
            self._require(ticks <= reads, "excess of ticks", f"{ticks} for {reads} linearizable reads")

    def _check_fix_reports(self) -> None:
        """Checks that each FIX session got its reports once and in order. The newest reports may be missing."""
        for account, got in self._ledger.fix_reports.items():
            kept = reports_of(self.state.exchange, account, SessionType.TRADING)
            logged = (report for report in kept if report.kind != kinds.REJECT)
            wrong = next((report for report in got if report != next(logged, None)), None)
            self._require(wrong is None, "FIX sessions got other reports than the log has", (account, wrong))

    def _confirmed(self, record: Record) -> Iterator[tuple[Attempt, list[_Copy]]]:
        """Checks the command's final responses against the log. Yields (attempt, executions matching its response)."""
        command = record.command
        if self._ledger.expects_answers:
            self._require(record.is_settled, "commands never got a definite answer", command)
        for attempt in record.attempts:
            if (answer := attempt.answer) is None:
                continue
            copies = [copy for copy in self._copies.get(command, ()) if _tells_of(attempt, answer, copy)]
            self._require(bool(copies), "answers differ from the log", (command, answer))
            if name := _name_of(command):
                entered = self.entered.get(name)
                if answer.is_accepted:
                    self._require(entered is not None, _LOST, name)
                    is_same = entered is None or answer.is_duplicate or answer.order_id == entered.answer.order_id
                    self._require(is_same, "orders have another id in the log", name)
                elif entered is not None:
                    is_late = any(_may_outlive(refused, entered, record) for refused in copies)
                    self._require(is_late, "orders that were refused are in the log", name)
            if copies:
                yield attempt, copies

    def _check_real_time(self, confirmed: list[tuple[Attempt, list[_Copy]]]) -> None:
        """Checks real-time order: a command that was answered before another was sent has the lower log index."""
        answered = sorted((attempt.answered_at, copies[0].log_index) for attempt, copies in confirmed)
        highest = place = 0
        for sent_at, index in sorted((attempt.sent_at, copies[-1].log_index) for attempt, copies in confirmed):
            while place < len(answered) and answered[place][0] < sent_at:
                highest = max(highest, answered[place][1])
                place += 1
            self._require(index > highest, "commands were executed before an earlier answer's entry", (index, highest))


def _name_of(command: Command) -> _Name | None:
    """Returns the `_Name` of a new order or of a list's first order; None for other commands."""
    order = command.orders[0] if isinstance(command, NewList) else command
    return (order.account, order.client_order_id, order.generation) if isinstance(order, NewOrder) else None


def _were_sent(copies: Sequence[_Copy], attempts: Sequence[Attempt]) -> bool:
    """Returns whether the command was sent often enough to explain all its executions.

    An attempt at a known node explains one execution. If the client library chose the node, it may have resent the
    command, so that attempt explains all executions with the same `not_after`.
    """
    nodes = [attempt.node_id for attempt in attempts if attempt.outcome != "refused"]
    others = set()
    for copy in copies:
        if copy.node_id in nodes:
            nodes.remove(copy.node_id)
        else:
            others.add(copy.not_after)
    return len(others) <= nodes.count(None)


def _tells_of(attempt: Attempt, answer: DefiniteAnswer, copy: _Copy) -> bool:
    if answer.submission is not None:
        return answer == copy.answer
    # This API returns no submission id, so compare only the fields that it does return.
    fields = zip(answer._replace(is_duplicate=False), copy.answer, strict=True)
    is_same = all(told in (None, logged) for told, logged in fields)
    return is_same and attempt.node_id in (None, copy.node_id)


def _may_outlive(refused: _Copy, entered: _Copy, record: Record) -> bool:
    """Returns whether it is legitimate that a resent order was entered after an earlier copy was refused.

    The engine forgets a refusal once the refused copy's `not_after` has passed. Another copy with a later `not_after`
    may have waited that long in a paused node, and is then entered as a new order.
    """
    return (
        any(one.node_id in (None, entered.node_id) and one.outcome == "unknown" for one in record.attempts)
        and entered.log_index > refused.log_index
        and refused.not_after is not None
        and entered.timestamp > refused.not_after
    )
