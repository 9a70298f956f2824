"""Connects a simulated client to the nodes, through a faulty network and a stand-in for the /v1 API.

The stand-in calls the production code for stamps, the sequence numbers with which nodes detect resent commands.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, NamedTuple, cast

from raftbook.client.policy.failures import LostAnswerError, lost_if_taken
from raftbook.client.policy.nodes import Nodes, unreachable
from raftbook.client.sending.outgoing import Outgoing
from raftbook.client.sending.sender import Context
from raftbook.errors import BusyError, NotEnabledError, ProblemError, RaftbookError
from raftbook.extras.simulator.mix import random_of
from raftbook.extras.simulator.sending_checks import Traced
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.node import SimulatedNode
from raftbook.formats.json.views import refused_report
from raftbook.serving.server.formats.problems import problem_of, stamp_refused
from raftbook.serving.service.batcher import check_not_draining
from raftbook.serving.service.caller import Caller, Rules
from raftbook.serving.service.disclosure import ReportWriter
from raftbook.serving.service.reference_search import to_search, with_searches
from raftbook.serving.service.stamping import final_problem, with_refusals
from raftbook.vocabulary.commands import Command
from raftbook.vocabulary.records import KeyRecord
from raftbook.vocabulary.stamp_bytes import AdmissionRefusal
from raftbook.vocabulary.stamps import Stamp
from raftbook.vocabulary.types import ALL_ACCOUNTS, Role
lazy from raftbook.client.values.documents import Report

DELAYS_S: Final = (0.0005, 0.0005, 0.02)
LATE_S: Final = (0.01, 0.1, 1.0, 4.0, 10.0)
WATCH_S: Final = 0.25
"""A client notices within this time that its node's process has ended."""


class Copy(NamedTuple):
    """One transmission of a command. A resend may have another time limit and deduplication `stamp`."""

    of: Traced
    command: Command
    stamp: Stamp | None


def copy_of(one: Outgoing) -> Copy:
    assert isinstance(one, Traced)
    return Copy(one, one.command._replace(not_after=cast("int | None", one.document.get("not_after"))), one.stamp)


@dataclass(slots=True)
class Message:
    """A simulated HTTP request, or one command on a stream. Most fields mirror the client's PlannedRequest."""

    copies: list[Copy]
    wait_s: float
    timeout_s: float
    on_answer: Callable[[list[Report] | RaftbookError], None]
    polls: tuple[str, int] | None = None
    is_streamed: bool = False
    is_answered: bool = False

    def answer(self, answer: list[Report] | RaftbookError) -> None:
        """Sets the message's answer. Later answers are ignored."""
        if not self.is_answered:
            self.is_answered = True
            self.on_answer(answer)


class ClientLink:
    """One client's simulated network link. Each message sent gets exactly one response or error.

    A node's URL is its machine name, and `name` is the id of the client's API key.
    """

    def __init__(self, cluster: SimulatedCluster, name: str) -> None:
        self.random = random_of(cluster.seed, f"{name}/link")
        self.after = cluster.scheduler.after
        self.fault_share = 0.0
        """The base probability of a network or API fault. Rarer faults use a fraction of it."""
        self.loses_next_reports = False
        self._cluster = cluster
        self._last_stamped: Message | None = None
        self._delay_s = self.random.choice(DELAYS_S)
        self._caller = Caller(Rules(), name)
        self._caller.sign_in_connection(KeyRecord(name, name, Role.ADMIN, (ALL_ACCOUNTS,), "", 0))
        self._searches: dict[tuple[str, int], asyncio.Task[None]] = {}
        self._ahead_ns = 0
        self._takes_stamps: dict[str, bool] = {}
        self.context = Context(
            Nodes(self.random.sample(list(cluster.nodes), len(cluster.nodes))),
            lambda: cluster.scheduler.now,
            lambda: cluster.scheduler.time_ns + self._ahead_ns,
            lambda url: self._takes_stamps.get(url, any(self._takes_stamps.values())),
        )

    def has_fault(self, weight: float = 1.0) -> bool:
        return self.random.random() < weight * self.fault_share

    # The network.

    def send(self, url: str, messages: Sequence[Message]) -> None:
        """Sends the messages to a node together: they share one delay or fault on the way there."""
        node = self._cluster.nodes[url]
        if messages and messages[-1].copies and messages[-1].copies[0].stamp and not messages[-1].polls:
            self._last_stamped = messages[-1]
        if not (node.is_running and node.is_serving):
            for message in messages:
                self.after(0.01, partial(message.answer, unreachable({url: "connection refused"})))
        elif self.has_fault():
            self._go_astray(node, messages)
        else:
            node.later(self._delay_s, lambda: self._serve(node, messages))
            self._watch(node, node.life, messages, 0.0)

    def repeat_last(self, node: SimulatedNode, wait_s: float) -> None:
        """Resends the last request with a deduplication stamp, as an HTTP proxy might, and drops the response."""
        if self._last_stamped is not None:
            node.run(partial(self._serve, node, [replace(self._last_stamped, is_answered=True, wait_s=wait_s)]))

    def _watch(self, node: SimulatedNode, life: int, messages: Sequence[Message], waited_s: float) -> None:
        for message in messages:
            if not message.is_answered and (waited_s >= message.timeout_s or node.life != life or not node.is_running):
                message.answer(_lost(node))
        if not all(message.is_answered for message in messages):
            self.after(WATCH_S, lambda: self._watch(node, life, messages, waited_s + WATCH_S))

    def _go_astray(self, node: SimulatedNode, messages: Sequence[Message]) -> None:
        """Breaks the connection: messages arrive late or never. Deduplicated ones may also reach a second node."""
        for message in messages:
            self.after(self._delay_s, partial(message.answer, _lost(node)))
        strays, targets = [replace(message, is_answered=True) for message in messages], [node]
        if all(message.copies[0].stamp for message in messages):
            targets.append(self.random.choice(list(self._cluster.nodes.values())))

        def arrive(target: SimulatedNode) -> None:
            if self.fault_share:
                self._serve(target, strays)

        for target in targets[: self.random.randrange(3)]:
            target.later(self.random.choice(LATE_S), partial(arrive, target))

    def _reply(self, node: SimulatedNode, message: Message, answer: list[Report] | RaftbookError) -> None:
        log_time, takes_stamps = node.service.log_time_now, node.service.takes_stamps
        is_lost = self.has_fault(0.2 if message.is_streamed else 1.0)
        if isinstance(answer, RaftbookError):
            answer = lost_if_taken(node.machine, problem_of(answer))
        elif self.loses_next_reports:
            is_lost, self.loses_next_reports = True, False

        def arrive() -> None:
            if is_lost:
                message.answer(_lost(node))
            elif not message.is_answered:
                self._ahead_ns = log_time - self._cluster.scheduler.time_ns
                self._takes_stamps[node.machine] = takes_stamps
                message.answer(answer)

        self.after(self.random.choice(LATE_S) if self.has_fault(0.1) else self._delay_s, arrive)

    # The stand-in for the /v1 API. These methods run in the node's simulated process.

    def _serve(self, node: SimulatedNode, messages: Sequence[Message]) -> None:
        earlier = self._searches.get((node.machine, node.life))
        if (earlier and not earlier.done()) or any(_to_search(node, message) for message in messages):
            search = asyncio.create_task(self._search(node, messages, earlier))
            self._searches[node.machine, node.life] = search
        else:
            self._take(node, messages)

    async def _search(
        self, node: SimulatedNode, messages: Sequence[Message], earlier: asyncio.Task[None] | None
    ) -> None:
        """Adds the searches to the payments. The client's messages keep their order, as they do on a connection."""
        if earlier is not None:
            await earlier
        for message in messages:
            places, copies = _to_search(node, message), [*message.copies]
            try:
                searched = await with_searches(node.service, [copies[at].command for at in places]) if places else []
            except RaftbookError as error:
                node.checks.recoveries[f"a payment is put off with {error.code}"] += 1
                self._reply(node, message, error)
                continue
            for at, command in zip(places, searched, strict=True):
                node.checks.recoveries["a history knows a repeated payment"] += command.found_terms is not None
                copies[at] = copies[at]._replace(command=command)
            self._take(node, [replace(message, copies=copies, on_answer=message.answer)])

    def _take(self, node: SimulatedNode, messages: Sequence[Message]) -> None:
        for message in messages:
            try:
                first, errors = (message.polls, {}) if message.polls else self._enter(node, message)
            except RaftbookError as error:
                self._reply(node, message, error)
            else:
                asyncio.create_task(self._report(node, message, first, errors))  # noqa: RUF006 (the loop keeps it)

    def _enter(self, node: SimulatedNode, message: Message) -> tuple[tuple[str, int], dict[int, RaftbookError]]:
        """Submits the commands, or raises. Returns ((origin, first sequence), {index: error} of refused commands)."""
        copies, stamp, weight = message.copies, message.copies[0].stamp, 0.2 if message.is_streamed else 1.0
        node.checks.submissions += len(copies)
        check_not_draining(node.service)
        if self.has_fault(weight):
            raise BusyError("the key has used up its rate")
        if self.has_fault(weight / 5):
            raise ProblemError(401, "unauthenticated", "this node does not know the key yet")
        if stamp is not None and self.has_fault(weight / 10):
            raise stamp_refused("the key has too many senders")
        errors = {at: error for at, copy in enumerate(copies) if (error := self._refusal(node, copy.command))}
        allowed = [copy for at, copy in enumerate(copies) if at not in errors]
        commands: Sequence[Command | AdmissionRefusal] = [copy.command for copy in allowed]
        stamps = [b""] * len(commands)
        if stamp is not None:
            stamps = node.stamping.logged_batch(self._caller, stamp, len(copies))
            commands = cast("list[Command | AdmissionRefusal]", with_refusals(self._caller, commands, errors))
            allowed, errors = copies, {}
        elif errors and message.is_streamed:
            raise errors[0]
        marked = [node.stamping.mark_of(self._caller) + one for one in stamps]
        origin, first = node.member.origin, node.enter(commands, stamps=marked) if commands else 0
        for sequence, copy in enumerate(allowed, first):
            copy.of.taken[origin, sequence] = copy.stamp
        for at in errors:
            copies[at].of.was_left_out = True
        node.note(f"takes {len(allowed)} from {copies[0].of.name} on as {origin}/{first}, with {stamp}")
        return (origin, first), errors

    def _refusal(self, node: SimulatedNode, command: Command) -> RaftbookError | None:
        """Returns the error with which this node refuses the command, or None. Another node may accept it."""
        try:
            node.service.submissions.check_level(command)
        except NotEnabledError as error:
            return error
        return ProblemError(403, "forbidden", "the key may not do this") if self.has_fault(0.2) else None

    async def _report(
        self, node: SimulatedNode, message: Message, first: tuple[str, int], errors: dict[int, RaftbookError]
    ) -> None:
        count, checks = len(message.copies) - len(errors), node.checks
        try:
            reports = await node.service.submissions.submission(*first, count, wait_s=message.wait_s) if count else []
        except RaftbookError as error:
            self._reply(node, message, error)
            return
        for report in reports:
            if report.skipped is not None:
                checks.recoveries[f"a copy is answered with {report.skipped}"] += 1
            elif report.execution is not None:
                checks.answers.append(report.execution)
                checks.recoveries["a copy gets the first report"] += (report.origin, report.sequence) in checks.skipped
        if message.is_streamed and reports[0].refusal is not None:
            self._reply(node, message, final_problem(reports[0].refusal))
            return
        told = list(map(ReportWriter(node.state.exchange.instruments, self._caller).json, reports))
        for at, refusal in errors.items():
            told.insert(at, refused_report(refusal))
        self._reply(node, message, cast("list[Report]", told))


def _to_search(node: SimulatedNode, message: Message) -> list[int]:
    return [] if message.polls else to_search(node.service, [copy.command for copy in message.copies])


def _lost(node: SimulatedNode) -> LostAnswerError:
    return LostAnswerError(f"{node.machine} did not answer")
