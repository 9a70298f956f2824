"""Checks the results that the client library returned against what the log did with each copy of a command."""

from collections.abc import Mapping, Sequence
from itertools import combinations, pairwise
from typing import NamedTuple

from raftbook.client.sending.outgoing import Outgoing, is_definite
from raftbook.client.sending.repeats import may_be_repeated, submission_of
from raftbook.client.sending.sender import Mode
from raftbook.extras.simulator.world.invariants import Invariants
from raftbook.extras.simulator.world.replay import require
from raftbook.formats.json.views import command_to_json
from raftbook.vocabulary.commands import Command
from raftbook.vocabulary.stamp_bytes import REFUSED_AT_ADMISSION
from raftbook.vocabulary.stamps import Stamp


class Traced(Outgoing):
    """An outgoing command, plus what the simulator saw the nodes do with it. The client cannot see those fields."""

    def __init__(self, name: str, command: Command, valid_for_s: float | None = None) -> None:
        is_timed = valid_for_s is not None and command.not_after is None
        super().__init__(command_to_json(command) | ({"valid_for_s": valid_for_s} if is_timed else {}))
        self.name, self.command = name, command
        self.taken: dict[tuple[str, int], Stamp | None] = {}
        """Maps (origin, sequence) of each copy that a node took to that copy's deduplication stamp, if any."""
        self.was_left_out = False
        """Whether a node's API refused an unstamped copy of this command, but took the rest of the request."""


class Call(NamedTuple):
    """The commands of one client call or session, in the caller's order."""

    mode: Mode
    commands: Sequence[Traced]


class _Run(NamedTuple):
    """One execution of a command. `place` is its position in execution order, and `dot` is (origin, sequence)."""

    place: int
    dot: tuple[str, int]
    stamp: Stamp | None


def check_calls(checks: Invariants, calls: Sequence[Call]) -> None:
    """Checks one client's successive calls for duplicates, wrong results and reordering. Raises InvariantError."""
    places = {dot: place for place, dot in enumerate(checks.executed) if dot not in checks.skipped}
    last_places: dict[int, int] = {}
    for call in calls:
        firsts: dict[Traced, _Run] = {}
        for one in call.commands:
            runs = sorted(_Run(places[dot], dot, stamp) for dot, stamp in one.taken.items() if dot in places)
            may_repeat = may_be_repeated(one.document) and not any(run.stamp for run in runs)
            require(len(runs) <= 1 or may_repeat, f"{one.name} ran more than once: {runs}")
            _check_answer(one, [run.dot for run in runs])
            is_decided = runs or _is_refused(checks, one)
            require(is_decided or not one.misses, f"{one.name} was fenced while its caller waited for it")
            if runs:
                place, _, stamp = firsts[one] = runs[0]
                if stamp is not None:
                    is_in_order = place > last_places.get(stamp.sender, -1)
                    require(is_in_order, f"{one.name} ran before an earlier command of its sender")
                    last_places[stamp.sender] = place
        _check_order(checks, call, firsts)


def _is_refused(checks: Invariants, one: Traced) -> bool:
    return one.was_left_out or REFUSED_AT_ADMISSION in map(checks.skipped.get, one.taken)


def _check_answer(one: Traced, dots: list[tuple[str, int]]) -> None:
    report = one.report
    if report is None:
        require(one.is_in_doubt or not dots, f"{one.name} ran as {dots}, though nothing was taken: {one.error!r}")
    elif report["origin"] is None:
        require(not dots, f"{one.name} ran as {dots}, though its caller was told that an interface has refused it")
    else:
        is_own = submission_of(report) in (dots if is_definite(report) else one.taken)
        require(is_own, f"{one.name} ran as {dots}, but got the report of {submission_of(report)}")


def _has_restarted(earlier: Traced, later: _Run) -> bool:
    """Returns whether `later` ran on a node that had restarted since it took `earlier`, which can reorder them."""
    origin, pending_at = later.dot[0], [origin for origin, _ in earlier.copies]
    return origin not in pending_at and any(one.partition(".")[0] == origin.partition(".")[0] for one in pending_at)


def _check_order(checks: Invariants, call: Call, firsts: Mapping[Traced, _Run]) -> None:
    """Checks that commands ran in the order sent, and that no batch has a gap, where the client library promises it."""
    is_batch = call.mode is not Mode.SESSION
    for earlier, later in combinations(firsts, 2):
        keeps_order = is_batch and not earlier.was_left_out and not _has_restarted(earlier, firsts[later])
        is_promised = firsts[earlier].stamp or firsts[later].stamp or keeps_order
        if is_promised and earlier.report is not None:
            require(firsts[earlier].place < firsts[later].place, f"{later.name} has overtaken {earlier.name}")
    for earlier, later in pairwise(call.commands if is_batch else ()):
        if later in firsts and firsts[later].stamp and earlier not in firsts:
            require(_is_refused(checks, earlier), f"{later.name} ran without {earlier.name}")
