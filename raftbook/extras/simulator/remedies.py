"""Mutation tests for the simulator: one safeguard (a "remedy") at a time is disabled, and some seed must then fail.

A remedy is disabled by patching a faulty function into the production code. Each remedy names the faults and features
that expose it soonest, and the search finds a seed by itself. DESIGN.md in this folder lists the remedies.
"""

from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager, nullcontext, suppress
from types import SimpleNamespace
from typing import Any, Final, NamedTuple

from raftbook.basics.child_processes import spawning
from raftbook.client.sending.sender import Sender
from raftbook.cluster.member import cluster_identity, proposer, storage_folder
from raftbook.cluster.member.clocks import Clocks
from raftbook.cluster.member.gossip import Gossip
from raftbook.cluster.member.member import Member
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.first_copies import FirstCopies
from raftbook.cluster.node.log_replay import LogReplay
from raftbook.cluster.node.log_writer import LogWriter
from raftbook.cluster.node.loop import NodeLoop
from raftbook.cluster.node.snapshots import NodeSnapshots
from raftbook.cluster.node.submissions import Submissions
from raftbook.cluster.replication.elections import Standing
from raftbook.cluster.replication.follower_side import FollowerSide
from raftbook.cluster.replication.guard import KnownLeader, Mismatch, Verified
from raftbook.cluster.replication.journal import Journal, ListedVoters
from raftbook.cluster.replication.leader_side import LeaderSide
from raftbook.cluster.replication.membership import Follower, Voters, VoterStep, encode_voters
from raftbook.cluster.replication.network.messages import AppendReply
from raftbook.cluster.replication.outbox import Outbox
from raftbook.cluster.replication.raft_core import RaftCore
from raftbook.cluster.replication.raft_node import RaftNode
from raftbook.cluster.replication.replicator import Replicator
from raftbook.cluster.replication.sequencer import Sequencer
from raftbook.cluster.replication.snapshot_transfer import Installation
from raftbook.cluster.replication.storage import log_records, write_ahead_log
from raftbook.cluster.replication.storage.log_records import SegmentReader
from raftbook.cluster.replication.storage.log_segments import LogImage, segment_name
from raftbook.cluster.replication.storage.write_ahead_log import WriteAheadLog
from raftbook.cluster.replication.voter_side import VoterSide
from raftbook.engine.exchange import Exchange
from raftbook.engine.executor import Executor
from raftbook.engine.orders import order_commands
from raftbook.engine.state.reference_table import ReferenceTable
from raftbook.engine.state.request import EngineRequest
from raftbook.engine.state.senders import Senders
from raftbook.errors import StorageError
from raftbook.extras.simulator.accidents import live_with_accidents
from raftbook.extras.simulator.life import Life, live
from raftbook.extras.simulator.mix import Feature, Focus
from raftbook.extras.simulator.world import network
from raftbook.records.history.references import index as reference_index
from raftbook.serving.service.caller import Caller
from raftbook.vocabulary import split_entry
from raftbook.vocabulary.stamp_bytes import PASSED

REMEDY_STEPS: Final = 150
MAX_SEEDS: Final = 300

PYSYNCOBJ: Final = "PySyncObj"
"""Marks a safeguard against a bug of PySyncObj; replication/PYSYNCOBJ.md lists these bugs."""
OWN: Final = "own"
"""Marks a safeguard for raftbook's own logic."""
ACCIDENT: Final = "accident"
"""Marks a safeguard against an operator's mistake. Only the runs of accidents.py need it."""


class Remedy(NamedTuple):
    """A safeguard in the production code. Setting `owner.attribute` to `fault` disables it.

    `besides` is a second safeguard that would mask the bug, so it is disabled too.
    """

    name: str
    source: str
    owner: Any
    attribute: str
    fault: object
    besides: Remedy | None = None

    @property
    def focus(self) -> Focus:
        return _FOCUS.get(self.name, _focus())

    @property
    def life(self) -> Life:
        """The simulation function that exercises this safeguard."""
        return live_with_accidents if self.source == ACCIDENT else live


class Finding(NamedTuple):
    """The first seed that fails without a safeguard, and its error. `seed` is None if all `tried` seeds passed."""

    remedy: Remedy
    seed: int | None
    tried: int
    words: str


@contextmanager
def without(remedy: Remedy) -> Iterator[None]:
    """Disables the safeguard in the whole process, until the block ends."""
    present = vars(remedy.owner)[remedy.attribute]
    with nullcontext() if remedy.besides is None else without(remedy.besides):
        setattr(remedy.owner, remedy.attribute, remedy.fault)
        try:
            yield
        finally:
            setattr(remedy.owner, remedy.attribute, present)


def shows(remedy: Remedy, seed: int) -> str | None:
    """Runs this seed with the safeguard disabled. Returns the failure's message, or None if the run passes."""
    with without(remedy):
        try:
            remedy.life(seed, steps=REMEDY_STEPS, focus=remedy.focus)
        except AssertionError as error:
            return str(error).split("\n", maxsplit=1)[0] or "an assertion of the code itself"
    return None


def find(remedy: Remedy, max_seeds: int = MAX_SEEDS, *, hint: int = 1) -> Finding:
    """Searches for a seed that fails without the safeguard. Tries `hint` first, then 1 to `max_seeds`.

    Raises AssertionError if that seed also fails with the safeguard enabled.
    """
    for tried, seed in enumerate(dict.fromkeys((hint, *range(1, max_seeds + 1))), 1):
        words = shows(remedy, seed)
        if words is not None:
            remedy.life(seed, steps=REMEDY_STEPS, focus=remedy.focus)
            return Finding(remedy, seed, tried, words)
    return Finding(remedy, None, max_seeds, "")


def find_all(processes: int, on_finding: Callable[[Finding], None]) -> list[Finding]:
    """Runs `find` for each safeguard in REMEDIES. Returns the findings in order, and passes each to `on_finding`."""
    findings: list[Finding] = []
    # Spawn instead of fork, so that each process starts with all safeguards enabled.
    with spawning() as context, ProcessPoolExecutor(processes, mp_context=context) as pool:
        for remedy, found in zip(REMEDIES, pool.map(_find_numbered, range(len(REMEDIES))), strict=True):
            findings.append(Finding(remedy, *found))
            on_finding(findings[-1])
    return findings


def _find_numbered(number: int) -> tuple[int | None, int, str]:
    return find(REMEDIES[number])[1:]


def as_markdown(findings: Sequence[Finding]) -> str:
    """Returns the table of safeguards for DESIGN.md. It omits the seeds, which change whenever the workload does."""
    lines = ["| without this remedy | against |", "|---|---|"]
    for finding in findings:
        remedy = finding.remedy
        missed = f" (none of {finding.tried} seeds shows it)" if finding.seed is None else ""
        lines.append(f"| {remedy.name}{missed} | {remedy.source} |")
    return "\n".join(lines) + "\n"


# The safeguards. Each function below is a deliberately faulty replacement, and its docstring describes the bug.

REMEDIES: Final[list[Remedy]] = []


def _remedy(
    name: str, source: str, owner: Any, attribute: str, besides: Remedy | None = None
) -> Callable[[Callable[..., Any]], Remedy]:
    """Returns a decorator that makes a Remedy from a faulty function, which gets the original as its first argument.

    The Remedy is added to REMEDIES unless `name` is empty.
    """
    present = vars(owner)[attribute]

    def register(fault: Callable[..., Any]) -> Remedy:
        def stand_in(*arguments: Any, **named: Any) -> Any:
            return fault(present, *arguments, **named)

        is_property = isinstance(present, property)
        remedy = Remedy(name, source, owner, attribute, property(stand_in) if is_property else stand_in, besides)
        if name:
            REMEDIES.append(remedy)
        return remedy

    return register


@_remedy("only a conflict truncates", PYSYNCOBJ, KnownLeader, "review_append")
def _truncating_review(review_append: Any, comparison: KnownLeader, *arguments: Any) -> Any:
    """Bug: a follower treats every received entry as new, and so truncates its log even without a conflict."""
    review = review_append(comparison, *arguments)
    previous, _, entries = arguments
    if not isinstance(review, Verified) or previous[0] < comparison._log.base_index:
        return review
    fresh = [(command, previous[0] + 1 + offset, term) for offset, (term, command) in enumerate(entries)]
    return Verified(review.verified_index, review.commit_index, previous, fresh)


@_remedy("nothing is committed that was not compared", PYSYNCOBJ, KnownLeader, "review_append")
def _committing_review(review_append: Any, comparison: KnownLeader, *arguments: Any) -> Any:
    """Bug: accepts the leader's commit index even for entries that were not compared with the leader's."""
    review = review_append(comparison, *arguments)
    _, leader_commit_index, _ = arguments
    if not isinstance(review, Verified):
        return review
    last_index = max(comparison._log.last_index, review.verified_index)
    return review._replace(commit_index=min(leader_commit_index, last_index))


@_remedy("no more is acknowledged than was compared", PYSYNCOBJ, FollowerSide, "_answer_append")
def _boastful_answer(answer: Any, node: FollowerSide, peer: str, index: int, next_index: int, *, success: bool) -> None:
    """Bug: acknowledges the follower's whole log, not only the entries compared with the leader's."""
    index = max(index, node._journal.last_index) if success else index
    answer(node, peer, index, next_index, success=success)


_remedy("promises wait for the disk", PYSYNCOBJ, Outbox, "send")(
    lambda _, outbox, peer, message: outbox._transport.send(peer, message)
)


@_remedy("", PYSYNCOBJ, Replicator, "countable_match")
def _match_without_own_disk(_: Any, replicator: Replicator, peer: str) -> int:
    progress = replicator.progress(peer)
    return progress.trusted_match_index if progress.is_trusted else 0


@_remedy("the leader's own disk counts", PYSYNCOBJ, RaftCore, "review", _match_without_own_disk)
def _commit_in_memory(review: Any, core: RaftCore, match_index: Any) -> None:
    """Bug: the leader counts itself toward an entry's majority before the entry is on its disk."""
    core._journal._wal.durable_index = core._journal.last_index
    review(core, match_index)


@_remedy("a vote outlives its process", PYSYNCOBJ, Journal, "__init__")
def _forgetful_journal(begin: Any, journal: Journal, *arguments: Any) -> None:
    begin(journal, *arguments)
    journal._wal._state.voted_for = journal._wal._image.state.voted_for = None


REMEDIES.append(
    Remedy("records carry checksums", PYSYNCOBJ, log_records, "google_crc32c", SimpleNamespace(value=lambda _data: 0))
)


_remedy("damage is no torn tail", PYSYNCOBJ, SegmentReader, "contradiction")(lambda *_: None)


@_remedy("the log is compacted only after a durable snapshot", PYSYNCOBJ, NodeSnapshots, "review")
def _compact_first(review: Any, snapshots: NodeSnapshots) -> None:
    """Bug: compacts the log before the snapshot is on disk."""
    if (child := snapshots.writer._child) is not None:
        snapshots.log_writer.compact(snapshots.member.snapshots.written(child.index))
    review(snapshots)


@_remedy("data that no record confirms is written again", PYSYNCOBJ, write_ahead_log, "rewrite_segment")
def _trusting_rewrite(_: Any, disk: Any, image: LogImage) -> None:
    """Bug: assumes that all readable log data is durable."""
    disk.truncate(segment_name(image.number), image.size_bytes)
    image.is_vouched_for = True


@_remedy("a failed sync ends the process", PYSYNCOBJ, WriteAheadLog, "_sync")
def _sync_that_forgives(sync: Any, *arguments: Any) -> None:
    """Bug: retries a failed sync and carries on, although the data may be lost."""
    try:
        sync(*arguments)
    except StorageError:
        with suppress(StorageError):
            sync(*arguments)


@_remedy("pre-vote", PYSYNCOBJ, VoterSide, "_ask_for_pre_votes")
def _campaign_at_once(_: Any, node: VoterSide) -> None:
    if node._standing.is_trusted:
        node._ballot.open(node._core.term + 1, node._node_id, node._electorate.voters)
        node._core.campaign()


@_remedy("a cut-off leader steps down", PYSYNCOBJ, RaftCore, "__init__")
def _stubborn_core(begin: Any, core: RaftCore, **arguments: Any) -> None:
    """Bug: a leader never steps down, even if no peer responds."""
    begin(core, **{**arguments, "settings": arguments["settings"]._replace(fallback_timeout_s=1e9)})


@_remedy("a vote needs an up-to-date log", OWN, RaftCore, "vote_requested")
def _vote_for_any_log(vote_requested: Any, core: RaftCore, peer: str, term: int, last_index: int, _: int) -> None:
    """Bug: uses the candidate's current term as the term of its last entry."""
    vote_requested(core, peer, term, last_index, term)


@_remedy("a linearizable read goes through the log", OWN, Submissions, "barrier")
async def _local_read(barrier: Any, submissions: Submissions, *, timeout_s: float) -> None:
    """Bug: a node that knows a leader serves a linearizable read from its local state."""
    if submissions._member.raft.leader is None:
        await barrier(submissions, timeout_s=timeout_s)


_unconfirmed = _remedy("", ACCIDENT, cluster_identity.ClusterIdentity, "is_confirmed")(lambda *_: True)
_no_reminder = _remedy("", OWN, RaftNode, "reminded", _unconfirmed)(lambda *_: None)


@_remedy("an empty disk does not vote", OWN, Standing, "__init__", _no_reminder)
def _always_voter(begin: Any, standing: Standing, founders: Voters, **arguments: Any) -> None:
    begin(standing, founders, **{**arguments, "is_trusted": True})


@_remedy("every start has an origin of its own", OWN, StorageFolder, "__init__")
def _repeated_origin(
    begin: Any, folder: StorageFolder, disk: Any, cluster: str, node_id: str, *rest: Any, **more: Any
) -> None:
    """Bug: every start of a node reuses the same origin, so submission ids (origin, sequence) repeat."""
    begin(folder, disk, cluster, node_id, *rest, **more)
    folder.origin = f"{node_id}.1"


@_remedy("a leader proposes when it has applied what it found", OWN, LeaderSide, "ready_to_propose")
def _leads_and_means_to_stay(_: Any, node: LeaderSide) -> bool:
    """Bug: a new leader proposes at once, before it knows which of its entries have been executed."""
    return node._leads and node._core.noop_index is not None and not node.is_transferring


@_remedy("a dot that such a leader repeats is executed once", OWN, Executor, "execute", _leads_and_means_to_stay)
def _execute_everything(execute: Any, exchange: Exchange, log_index: int, raw_entry: bytes) -> Any:
    """Bug: executes every command in the log, including duplicates."""
    before = dict(exchange.watermarks)
    _, runs = split_entry(raw_entry) or (0, ())
    for run in runs:
        exchange.watermarks[run.origin] = run.first_sequence - 1
    executions = execute(exchange, log_index, raw_entry)
    for origin, sequence in before.items():
        exchange.watermarks[origin] = max(sequence, exchange.watermarks[origin])
    return executions


@_remedy("a client order id is one order", OWN, order_commands, "_repeated_order")
def _another_order(_: Any, state: Any, request: EngineRequest, _known: Any) -> Any:
    """Bug: enters a resent order as a new order."""
    request.client_order_id += b"-again"
    name, registry = request.client_order_id, state.registry
    request.known_order = registry.find(request.account, name.decode()) or registry.closed.find(request.account, name)
    return order_commands.new_order(state, request)


_remedy("a transfer counts once", OWN, ReferenceTable, "remember")(lambda *_: None)
_remedy("a history knows old references", OWN, reference_index, "add_payments")(lambda add, _, *a: add({}, *a))
_remedy("nothing is executed late", OWN, EngineRequest, "is_late")(lambda *_: False)
_remedy("a minority of wrong clocks is outvoted", OWN, Clocks, "agreed_ns")(lambda _, _clocks, own_ns, *_others: own_ns)
_remedy("what is not executed is sent again", OWN, Gossip, "review")(lambda *_: None)


@_remedy("origins alternate", OWN, Sequencer, "pack")
def _last_origin_first(pack: Any, sequencer: Sequencer, intake: Any, in_flight: int) -> Any:
    """Bug: bulk submissions come first in every log entry, instead of taking turns with other commands."""
    sequencer._next_origin = next((origin for origin in intake.origins() if origin.endswith("-batch")), "")
    return pack(sequencer, intake, in_flight)


@_remedy("", OWN, LeaderSide, "propose_voters")
def _propose_any(_: Any, node: LeaderSide, voters: Voters) -> int:
    index = node._core.add(encode_voters(voters))
    node._electorate.follow_list()
    node.replicate()
    return index


@_remedy("the voters change one by one", OWN, proposer, "next_step", _propose_any)
def _all_at_once(next_step: Any, leader: str, voters: Voters, wanted: Sequence[str], followers: Any) -> VoterStep:
    """Bug: makes all changes to the set of voters in one entry."""
    step: VoterStep = next_step(leader, voters, wanted, followers)
    return step if step.voters is None else VoterStep(tuple(sorted({*wanted, leader})))


@_remedy("a node gets its vote last", OWN, proposer, "next_step")
def _vote_first(next_step: Any, leader: str, voters: Voters, wanted: Sequence[str], _followers: Any) -> Any:
    """Bug: promotes a node to voter at once, however far its log is behind."""
    able = Follower(answers=True, is_trusted=True, missing_entries=0)
    return next_step(leader, voters, wanted, dict.fromkeys({*voters, *wanted}, able))


@_remedy("a list of voters outlives the log", OWN, Journal, "compact")
def _forget_compacted_lists(compact: Any, journal: Journal, index: int) -> None:
    compact(journal, index)
    journal._lists[0] = ListedVoters(journal._lists[0].index, None)


@_remedy("an acknowledgement wakes the leader", OWN, NodeLoop, "on_received")
def _missed_wake_up(on_received: Any, loop: NodeLoop, message: Any) -> None:
    if type(message) is not AppendReply:
        on_received(loop, message)


@_remedy("the loop hears of a batch after its sync", OWN, LogWriter, "_write")
def _told_before_sync(write: Any, writer: LogWriter, batch: Any) -> None:
    """Bug: defers the sync to the writer thread's next job, so the node acknowledges unsynced entries."""
    writer._calls.append(writer.wal._sync)
    with without(_no_sync):
        write(writer, batch)


_no_sync = _remedy("", OWN, WriteAheadLog, "_sync")(lambda *_: None)
_remedy("a node that stops passes its commands on", OWN, Submissions, "settle")(
    lambda settle, submissions, **_: settle(submissions, timeout_s=0.0)
)
_remedy("the own log fills gaps of the history", OWN, LogReplay, "may_have")(lambda *_: False)
_remedy("the life of a command counts from now", OWN, Member, "log_time_now")(
    lambda _, member: member.state.exchange.time
)

_remedy("a number is used once", OWN, Senders, "_skip")(
    lambda skip, senders, position, reason, about: reason == PASSED or skip(senders, position, reason, about)
)
_remedy("a copy gets the first report", OWN, FirstCopies, "find")(lambda *_: None)
_remedy("each key has its own senders", OWN, Caller, "key_id")(lambda *_: "")


@_remedy("no command waits for one that was given up", OWN, Sender, "take")
def _after_last_number(take: Any, *arguments: Any) -> Any:
    for command in (commands := take(*arguments)):
        command.stamp = command.stamp and command.stamp._replace(after=command.stamp.number - 1)
    return commands


_ids_ignored = _remedy("", ACCIDENT, cluster_identity, "why_apart")(lambda *_: None)
_remedy("nodes of two clusters keep apart", ACCIDENT, network, "why_apart", _ids_ignored)(lambda *_: None)
_remedy("a node with an empty log passes no commands on", ACCIDENT, Member, "_may_gossip", _unconfirmed)(
    lambda *_: True
)


@_remedy("a recovered cluster has a new id", ACCIDENT, storage_folder, "successor_of")
def _same_id(successor_of: Any, binding: Any, *arguments: Any) -> Any:
    return binding or successor_of(binding, *arguments)


@_remedy("a founder listens first", ACCIDENT, Standing, "__init__")
def _founds_at_once(begin: Any, standing: Standing, founders: Voters, **arguments: Any) -> None:
    begin(standing, founders, **{**arguments, "founding_wait_s": 0.0})


@_remedy("a node that meets a member founds nothing", ACCIDENT, Standing, "greeted")
def _greets_only_empty_peers(greeted: Any, standing: Standing, peer: str, *, peer_is_fresh: bool) -> None:
    if peer_is_fresh:
        greeted(standing, peer, peer_is_fresh=True)


@_remedy("the commands are compared, not only their terms", ACCIDENT, KnownLeader, "review_append")
def _believing_review(review_append: Any, comparison: KnownLeader, previous: tuple[int, int], *rest: Any) -> Any:
    """Bug: assumes, as plain Raft does, that two logs with the same term at an index are equal up to there."""
    log = comparison._log
    if log.term_at(previous[0]) == previous[1]:
        comparison.index = max(comparison.index, previous[0])
    review = review_append(comparison, previous, *rest)
    return Mismatch(log.last_index + 1) if previous[0] > log.last_index else review


@_remedy("a leader has to reach what is committed", ACCIDENT, KnownLeader, "__init__")
def _any_length(begin: Any, comparison: KnownLeader, *arguments: Any) -> None:
    """Bug: a node accepts any entries older than its snapshot as matching, even those of another cluster."""
    begin(comparison, *arguments)
    comparison.end_index = 0


_no_evidence = _remedy("", ACCIDENT, Journal, "_evidently_committed_index")(lambda *_: 0)
_remedy("the commit index outlives its process", ACCIDENT, WriteAheadLog, "record_commit", _no_evidence)(
    lambda *_: None
)
_remedy("a snapshot has to continue the state", ACCIDENT, Installation, "_check_continues")(lambda *_: None)
_remedy("an old copy has no vote", ACCIDENT, RaftNode, "reminded")(lambda *_: None)


def _focus(*faults: str, features: tuple[Feature, ...] = (), member_count: int = 3) -> Focus:
    return Focus(member_count, features, faults or None)


_MEMBERSHIP: Final = ("add a node", "promote a node", "remove a node")
_FOCUS: Final = {
    "only a conflict truncates": _focus("break a connection", "slow network", "slow link"),
    "nothing is committed that was not compared": _focus("isolate", "split", "break a connection", "slow network"),
    "no more is acknowledged than was compared": _focus("isolate", "split", "cut one way"),
    "a vote outlives its process": _focus("kill"),
    "records carry checksums": _focus("flip a bit"),
    "damage is no torn tail": _focus("flip a bit"),
    "the log is compacted only after a durable snapshot": _focus("snapshot", "crash point", "kill", "restart storm"),
    "data that no record confirms is written again": _focus("sync error", "lose power", "lose all power"),
    "a failed sync ends the process": _focus("sync error", "lose power", "lose all power"),
    "pre-vote": _focus("isolate"),
    "a cut-off leader steps down": _focus("isolate"),
    "a linearizable read goes through the log": _focus("slow link", "isolate", "pause"),
    "an empty disk does not vote": _focus("empty disk", "isolate", "cut a link", "hand over", "slow link"),
    "every start has an origin of its own": _focus("kill"),
    "a leader proposes when it has applied what it found": _focus(*_MEMBERSHIP, "hand over", "isolate", "slow network"),
    "a dot that such a leader repeats is executed once": _focus("hand over", "slow disk", "isolate"),
    "a client order id is one order": _focus("pause", "isolate"),
    "a transfer counts once": _focus("pause", "isolate", features=(Feature.MONEY,)),
    "a history knows old references": _focus("rest", features=(Feature.LEDGER,)),
    "nothing is executed late": _focus("isolate", "clock jump"),
    "a minority of wrong clocks is outvoted": _focus("clock jump", "hand over"),
    "what is not executed is sent again": _focus("break a connection", "flood", "disk full"),
    "origins alternate": _focus("rest", features=(Feature.HEAVY_TRADER,)),
    "the voters change one by one": _focus(*_MEMBERSHIP, "slow network"),
    "a node gets its vote last": _focus(*_MEMBERSHIP, "kill", "isolate"),
    "a list of voters outlives the log": _focus(*_MEMBERSHIP, "snapshot"),
    "a node that stops passes its commands on": _focus("rest"),
    "the own log fills gaps of the history": _focus("lose all histories"),
    "the life of a command counts from now": _focus("rest"),
    "nodes of two clusters keep apart": _focus("found a second cluster"),
    "a node with an empty log passes no commands on": _focus("found a second cluster", "empty a disk"),
    "a recovered cluster has a new id": _focus("recover", "recover a copy"),
    "a founder listens first": _focus("empty a majority"),
    "a node that meets a member founds nothing": _focus("empty a majority"),
    "the commands are compared, not only their terms": _focus("found a second cluster"),
    "a leader has to reach what is committed": _focus("found a second cluster"),
    "the commit index outlives its process": _focus("found a second cluster", "start a folder twice"),
    "a snapshot has to continue the state": _focus("found a second cluster"),
    "an old copy has no vote": _focus("start from an old copy"),
}
"""Maps a safeguard's name to the faults and features that expose its absence soonest."""
assert _FOCUS.keys() <= {remedy.name for remedy in REMEDIES}
