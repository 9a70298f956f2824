"""Submits commands until each has a definite answer, and decides which ones may be sent again.

If a node fails while it handles a command, nobody knows whether the command was taken. What the client then does:

| command | if its answer is lost |
|---|---|
| `new` | is sent again to another node with the same client order id. The exchange recognises a duplicate, executes the order once and returns its current state (`duplicate`) |
| `new_list` | the same, with the same `client_list_id` |
| `cancel`, `add_instrument`, `add_asset` | is sent again, since twice has the same effect as once. If the first copy was executed, the answer is `unknown_order`, with the current state of the order, `instrument_exists` or `asset_exists`. A delayed copy of `add_asset` can undo a correction of the asset, until its `not_after` |
| `deposit`, `withdraw`, `transfer` | is sent again with the same reference, which counts once |
| `tick`, `settle`, `settle_question` | is sent again |
| `add_question`, `pay_dividend`, corrections | is not sent again: the copy could be refused although the first one is executed. Submit it again after the time that OutcomeUnknownError names. It counts once |
| any other (`replace`, `cancel_all`, `set_status`, `uncross`, fees, credit, keys) | is not sent again: a delayed duplicate could run after the next command and undo it. OutcomeUnknownError says until when it may run |

A copy is also sent if a node answers `pending`. If that first copy was executed, the client fetches its report. So only a
lost answer lets the client's own copy appear as a `duplicate`.

A command that a node refused to take (busy, draining, not caught up, disk full) was not taken, so it always goes to the
next node. No copy goes to a cluster with another id: every request names the id (http.py), and such a cluster refuses it.

All copies of a command have the same `not_after`, which is set before the first is sent. So once one copy is refused, no
later copy is accepted (raftbook/engine/state/refused_orders.py), and after that time no copy is executed. The client counts it
from the time at which it got the command, by the cluster's time (authentication.py). A `not_after` of the user's own stays.
"""  # noqa: E501 (a table's rows are its lines)

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final, cast

import msgspec

from raftbook.client.arguments import missing_id, named_order_ids
from raftbook.client.order_lines import OrderLines
from raftbook.client.pending import Pending, PendingCommands, would_overtake
from raftbook.client.tables import documents_of
from raftbook.client.transport.answers import Answer, unexpected_answer
from raftbook.client.transport.health import leaving_if_failed
from raftbook.client.transport.http import (
    HttpExchange,
    LostAnswerError,
    cause_of,
    is_cancellation,
    leaves_doubt,
    lost_if_taken,
)
from raftbook.client.transport.loops import PerLoop
from raftbook.client.transport.nodes import Nodes, another_may_serve, failure_of_all, is_wrong_cluster
from raftbook.errors import InvalidCommandError, OutcomeUnknownError, ProblemError, RaftbookError, UnreachableError
from raftbook.formats.json import value_of_field
from raftbook.formats.json.fields import MAX_VALID_FOR_S
from raftbook.vocabulary.commands import TABLE

if TYPE_CHECKING:
    from raftbook.client.documents import Report

ATTEMPT_WAIT_S: Final = 2.0
"""How long a node may take to execute a command before the client tries another. Electing a leader takes less."""
MAX_WAIT_S: Final = 60.0
"""The longest wait that a request may ask for."""
ANSWER_S: Final = 1.5
"""How much longer than that an answer may take before it counts as lost."""
FIRST_COPIES_S: Final = 1.0
"""How long the client asks for the reports of earlier copies. Without them, it returns those of the last copies."""
ROUND_PAUSE_S: Final = 0.05
"""The pause after all nodes have failed once."""


def encoded(commands: object) -> bytes:
    """JSON for one or several commands. Raises InvalidCommandError if a value cannot be written as JSON."""
    try:
        return msgspec.json.encode(commands)
    except (TypeError, ValueError, OverflowError, RecursionError) as error:
        detail = f"a command cannot be written as JSON ({error}); give numbers and text only"
        raise InvalidCommandError(detail) from error


class Submitting:
    """A single order goes over one of the `lines` if possible. All else goes over HTTP."""

    def __init__(
        self,
        http: HttpExchange,
        nodes: Nodes,
        pending: PendingCommands,
        timeout_s: float,
        lines: PerLoop[OrderLines] | None = None,
    ) -> None:
        self._http = http
        self._lines = lines
        self._nodes = nodes
        self._pending = pending
        self._timeout_s = timeout_s

    async def send_once(
        self, documents: Sequence[Mapping[str, object]], *, wait_s: float, busy_timeout_s: float
    ) -> list[Report]:
        """See RaftbookClient.submit_once."""
        refusals: list[RaftbookError] = []
        for url in self._nodes.round():
            is_sending = False
            try:
                if not await self._pending.wait_at(url, busy_timeout_s):
                    raise would_overtake()  # noqa: TRY301 (as if the node had refused)
                is_sending = True
                async with leaving_if_failed(self._http, self._nodes):
                    reports = await self._post(url, documents, wait_s, busy_timeout_s, self._timeout_s)
                self._note_pending(url, documents, reports)
            except BaseException as error:
                if is_sending and leaves_doubt(error):
                    self._nodes.move_on(url)
                    raise OutcomeUnknownError(
                        f"the answer to {len(documents)} command(s) was lost ({cause_of(error)}), so they may or may "
                        f"not have been executed; {advice_for(documents)}",
                        positions=range(len(documents)),
                        client_order_ids=named_order_ids(documents),
                    ) from error
                if not isinstance(error, RaftbookError) or not another_may_serve(error):
                    raise
                refusals.append(error)
            else:
                return reports
            self._nodes.move_on(url)
        raise failure_of_all(refusals)

    def _note_pending(self, url: str, documents: Sequence[Mapping[str, object]], reports: Sequence[Report]) -> None:
        last_sequences: dict[str, int] = {}
        latest = now_ns = self._http.clock.now_ns()
        for document, report in zip(documents, reports, strict=True):
            if not is_definite(report):
                origin, sequence = _submission(report)
                last_sequences[origin] = sequence
                not_after = with_not_after(document, now_ns).get("not_after")
                latest = max(latest, not_after if isinstance(not_after, int) else now_ns + int(MAX_VALID_FOR_S * 1e9))
        for origin, sequence in last_sequences.items():
            self._pending.add(Pending(url, origin, sequence, latest))

    async def deliver(self, documents: Sequence[Mapping[str, object]], *, wait_s: float) -> list[Report]:
        """See RaftbookClient.submit_many."""
        now_ns = self._http.clock.now_ns()
        delivery = Delivery([with_not_after(document, now_ns) for document in documents])
        try:
            await self._deliver(delivery, documents, wait_s)
        except BaseException as error:
            if is_cancellation(error) or isinstance(error, OutcomeUnknownError):
                raise
            if (failure := delivery.failure(error)) is not None:
                raise failure from failure.__cause__
        return delivery.reports()

    async def _deliver(self, delivery: Delivery, documents: Sequence[Mapping[str, object]], wait_s: float) -> None:
        clock = asyncio.get_running_loop().time
        deadline = clock() + wait_s
        refusals: list[RaftbookError] = []
        cause = late = f"no command was executed in {wait_s:g} s; is there a leader?"
        has_answer = False  # If one node answers, the error does not blame another that is down.
        while delivery.undecided:
            url = self._nodes.current
            is_to_blame = True
            left_s = max(0.0, deadline - clock())
            try:
                is_following = bool(delivery.to_follow(with_repeatable=False))
                attempt_s = min(MAX_WAIT_S if self._nodes.is_instance else ATTEMPT_WAIT_S, left_s)
                if not await self._attempt(url, delivery, documents, attempt_s):
                    break
                is_to_blame = not is_following and not (self._pending.hold_up(url) and self._pending.has_majority)
                refusals.clear()
                cause, has_answer = late, True
            except BaseException as error:
                if not delivery.failed(error):
                    raise
                if isinstance(error, UnreachableError | ProblemError):
                    refusals.append(error)
                if isinstance(error, LostAnswerError) or not has_answer or len(refusals) >= len(self._nodes):
                    cause = str(error)
            if not delivery.undecided:
                break
            if is_to_blame:
                self._nodes.move_on(url)
            if len(refusals) >= len(self._nodes):
                failure = failure_of_all(refusals[-len(self._nodes) :])
                if not delivery.is_in_doubt or is_wrong_cluster(failure):
                    raise failure
                await asyncio.sleep(ROUND_PAUSE_S)
            if clock() >= deadline:
                break
        if delivery.undecided:
            raise would_overtake() if has_answer and not delivery.is_in_doubt else delivery.outcome_unknown(cause)
        if delivery.earlier_copies():
            await fetch_earlier_copies(self._http, self._nodes.current, delivery)

    async def _attempt(
        self, url: str, delivery: Delivery, given: Sequence[Mapping[str, object]], wait_s: float
    ) -> bool:
        """Sends one request to one node. Returns False if nothing more can be sent safely.

        Waits for pending commands that must not be repeated. If there is only one node, waits for all pending commands.
        """
        if pending := delivery.to_follow(with_repeatable=len(self._nodes) == 1):
            await self._follow(url, delivery, pending[0], wait_s)
            return True
        positions = delivery.to_send
        if not positions:
            return False
        if self._pending.hold_up(url):
            if not await self._pending.wait_at(url, wait_s):
                return True
            for position in () if delivery.is_in_doubt else positions:
                if "valid_for_s" not in given[position]:  # The wait must not use up the default time limit.
                    delivery.documents[position] = with_not_after(given[position], self._http.clock.now_ns())
        documents = [delivery.documents[position] for position in positions]
        delivery.in_flight = positions
        answer_s = min(self._timeout_s, ANSWER_S)
        delivery.answered(positions, await self._post(url, documents, wait_s, self._timeout_s, answer_s))
        return True

    async def _follow(self, url: str, delivery: Delivery, pending: Report, wait_s: float) -> None:
        """Asks the node for the result of a pending command."""
        path = f"/v1/submissions/{pending['origin']}/{pending['origin_sequence']}"
        parameters = {"count": "1", "wait_s": f"{wait_s:.3f}"}
        try:
            async with leaving_if_failed(self._http, self._nodes):
                answer = await self._http.request(url, "GET", path, parameters, timeout_s=wait_s + ANSWER_S)
        except (UnreachableError, LostAnswerError, ProblemError):
            self._nodes.move_on(url)
            delivery.lost_sight()
            await asyncio.sleep(ROUND_PAUSE_S)
            return
        self._nodes.heard(answer.log_index)
        delivery.followed(_reports(answer, 1)[0])

    async def _post(
        self,
        url: str,
        documents: Sequence[Mapping[str, object]],
        wait_s: float,
        busy_timeout_s: float,
        answer_s: float,
    ) -> list[Report]:
        """Raises LostAnswerError also for an answer that leaves open whether the commands were taken."""
        try:
            if self._lines is not None and len(documents) == 1:
                report = await self._lines.get().submit(url, documents[0], wait_s, wait_s + answer_s)
                if report is not None:
                    self._nodes.heard(report["log_index"] or 0)
                    return [report]
            answer = await self._http.request(
                url,
                "POST",
                "/v1/commands",
                {"wait_s": f"{wait_s:.3f}"} if wait_s > 0 else {"wait": "pending"},
                encoded(documents),
                timeout_s=wait_s + answer_s,
                busy_timeout_s=busy_timeout_s,
            )
        except ProblemError as problem:
            raise lost_if_taken(url, problem) from problem.__cause__
        self._nodes.heard(answer.log_index)
        return _reports(answer, len(documents))


async def fetch_earlier_copies(http: HttpExchange, url: str, delivery: Delivery) -> None:
    """Gives the delivery the reports of its `earlier_copies`, as far as this node has them."""
    with suppress(Exception):  # No failure may cost the definite reports that the delivery has.
        async with asyncio.timeout(FIRST_COPIES_S):
            for origin, first, count in delivery.earlier_copies():
                with suppress(UnreachableError, LostAnswerError, ProblemError):
                    path, parameters = f"/v1/submissions/{origin}/{first}", {"count": str(count), "wait_s": "0"}
                    answer = await http.request(url, "GET", path, parameters, timeout_s=FIRST_COPIES_S)
                    for report in _reports(answer, count):
                        delivery.heard_of_copy(report)


def _reports(answer: Answer, count: int) -> list[Report]:
    """The reports in an answer. Raises ProblemError if there are not `count` of them."""
    reports = cast("list[Report]", documents_of(answer))
    if len(reports) != count or not all("status" in report for report in reports):
        raise unexpected_answer(answer.url, 200)
    return reports


LIFETIME_S: Final = 5.0
"""How long a command is valid by default, as on the nodes."""

_MAY_BE_REPEATED: Final = frozenset(row.op for row in TABLE if row.may_repeat)


def with_not_after(document: Mapping[str, object], now_ns: int) -> Mapping[str, object]:
    """The command with the `not_after` that all its copies have. `now_ns` is log time. O(fields).

    An invalid `valid_for_s` stays as it is, so that the node's answer says what is wrong.
    """
    if value_of_field(document.get("not_after")) is not None:
        return document
    given = value_of_field(document.get("valid_for_s"))
    life_s = LIFETIME_S if given is None else given
    if isinstance(life_s, bool) or not isinstance(life_s, int | float) or not 0 < life_s <= MAX_VALID_FOR_S:
        return document
    sent = {**document, "not_after": now_ns + int(life_s * 1e9)}
    sent.pop("valid_for_s", None)
    return sent


def may_be_repeated(document: Mapping[str, object]) -> bool:
    """Whether a copy may be sent while another may still be executed. See the table above."""
    return missing_id(document) is None and document.get("op") in _MAY_BE_REPEATED


def advice_for(commands: Sequence[Mapping[str, object]]) -> str:
    """What to do with commands whose outcome is unknown."""
    if not all(map(may_be_repeated, commands)):
        return "check what they have changed before you submit them again"
    advice = "submit them again with the same client order ids and references, and each is executed once"
    if lists := [command["client_list_id"] for command in commands if "client_list_id" in command]:
        advice += f"; a list needs the same client_list_id, here {lists[0]}{' and more' if lists[1:] else ''}"
    return advice


def is_definite(report: Report) -> bool:
    return report["status"] != "pending"


def is_duplicate(report: Report) -> bool:
    return any(event.get("duplicate") for event in report["events"])


def _submission(report: Report) -> tuple[str, int]:
    return report["origin"] or "", report["origin_sequence"] or 0


class Delivery:
    """Decides what is sent again and what the caller is told, for a batch or for one command of a session. Pure.

    Positions are indexes of `documents`. The sender sets `in_flight`, and then calls `answered` or `failed`.
    """

    __slots__ = ("_copies", "_in_doubt", "_pending", "_reports", "documents", "in_flight")

    def __init__(self, documents: Sequence[Mapping[str, object]]) -> None:
        self.documents = list(documents)
        self.in_flight: Sequence[int] = ()
        self._reports: list[Report | None] = [None] * len(documents)
        self._in_doubt: set[int] = set()
        self._pending: dict[int, Report] = {}
        self._copies: dict[tuple[str, int], int] = {}
        """The positions of all copies that were pending, by their origin and sequence."""

    @property
    def is_in_doubt(self) -> bool:
        """Whether a command may have been taken but has no definite answer."""
        return bool(self._in_doubt)

    @property
    def undecided(self) -> list[int]:
        return [position for position, report in enumerate(self._reports) if report is None]

    @property
    def to_send(self) -> list[int]:
        """The commands that may be sent now, in order.

        The list ends before a command that may still be executed and must not be repeated. Later commands wait for it,
        since they must be executed after it.
        """
        positions = []
        for position in self.undecided:
            if position in self._in_doubt and not may_be_repeated(self.documents[position]):
                break
            positions.append(position)
        return positions

    def to_follow(self, *, with_repeatable: bool) -> list[Report]:
        """The pending reports to wait for: those of commands that must not be repeated, or all."""
        return [
            report
            for position, report in self._pending.items()
            if with_repeatable or not may_be_repeated(self.documents[position])
        ]

    def answered(self, positions: Sequence[int], reports: Sequence[Report]) -> None:
        for position, report in zip(positions, reports, strict=True):
            if is_definite(report):
                self._decide(position, report)
            else:
                self._in_doubt.add(position)
                self._pending[position] = report
                self._copies[_submission(report)] = position
        self.in_flight = ()

    def failed(self, error: BaseException) -> bool:
        """Takes the error that has ended an attempt. Returns whether to go on at another node."""
        if leaves_doubt(error):
            self.lost(self.in_flight)
        self.in_flight = ()
        return isinstance(error, LostAnswerError) or (isinstance(error, RaftbookError) and another_may_serve(error))

    def failure(self, error: BaseException) -> BaseException | None:
        """The caller's error if the delivery ends with this one. None if all reports are definite in spite of it."""
        if not self.is_in_doubt:
            return error if self.undecided else None
        unknown = self.outcome_unknown(cause_of(error))
        unknown.__cause__ = error
        return unknown

    def followed(self, report: Report) -> None:
        """Takes a later report of a pending command."""
        if not is_definite(report):
            return
        for position, pending in list(self._pending.items()):
            if (pending["origin"], pending["origin_sequence"]) == (report["origin"], report["origin_sequence"]):
                self._decide(position, report)

    def earlier_copies(self) -> list[tuple[str, int, int]]:
        """The pending copies that may be why a last copy is a duplicate or was refused: origin, sequence and count."""
        runs: list[tuple[str, int, int]] = []
        for (origin, sequence), position in self._copies.items():
            last = self._reports[position]
            if last is None or _submission(last) == (origin, sequence):
                continue
            if last["status"] == "rejected" or is_duplicate(last):
                follows = bool(runs) and (runs[-1][0], runs[-1][1] + runs[-1][2]) == (origin, sequence)
                _, first, count = runs.pop() if follows else (origin, sequence, 0)
                runs.append((origin, first, count + 1))
        return runs

    def heard_of_copy(self, report: Report) -> None:
        """Takes the report of an earlier copy if that copy has decided the command."""
        position = self._copies.get(_submission(report))
        if position is None or not is_definite(report) or is_duplicate(report):
            return
        last = self._reports[position]
        assert last is not None
        # A copy that came too late is refused, and that says nothing about the command.
        is_same_refusal = report.get("reason") == last.get("reason") and is_duplicate(last)
        if report["status"] == "accepted" or is_same_refusal:
            self._reports[position] = report

    def lost_sight(self) -> None:
        """No node knew the pending commands. Those that may be repeated will be sent again."""
        for position in [position for position in self._pending if may_be_repeated(self.documents[position])]:
            del self._pending[position]

    def lost(self, positions: Sequence[int]) -> None:
        self._in_doubt.update(position for position in positions if self._reports[position] is None)

    def reports(self) -> list[Report]:
        """All reports, once every command has one."""
        assert not self.undecided, self.undecided
        return [report for report in self._reports if report is not None]

    def outcome_unknown(self, cause: str) -> OutcomeUnknownError:
        """The error that lists the commands without a definite answer."""
        undecided = self.undecided
        commands = [self.documents[position] for position in undecided]
        latest = max((end for command in commands if isinstance(end := command.get("not_after"), int)), default=None)
        until = "" if latest is None else f" They may still be executed until log time has passed {latest} (ns)."
        return OutcomeUnknownError(
            f"{len(undecided)} of {len(self.documents)} command(s) have no definite answer ({cause}), so they may "
            f"or may not have been executed; {advice_for(commands)}.{until}",
            positions=undecided,
            client_order_ids=named_order_ids(commands),
            reports=[self._reports[position] or self._pending.get(position) for position in range(len(self.documents))],
        )

    def _decide(self, position: int, report: Report) -> None:
        self._reports[position] = report
        self._in_doubt.discard(position)
        self._pending.pop(position, None)
