"""Stands in for a node in an in-memory exchange. Each submission is one log entry, and is executed at once."""

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import Final, cast

from msgspec.structs import replace
from prometheus_client.core import Metric

from raftbook import __version__
from raftbook.basics.jobs import Jobs
from raftbook.cluster.config.cluster import BinanceConfig, Config, NodeConfig, SecurityConfig
from raftbook.cluster.member.member import DEFAULT_NOT_AFTER_S
from raftbook.cluster.node.feed_updater import FeedUpdater
from raftbook.cluster.node.known_nodes import known_nodes
from raftbook.cluster.node.leader_transfers import ONLY_VOTER
from raftbook.cluster.node.peer_requests import PeerRequests
from raftbook.cluster.node.peer_signatures import PeerSignatures
from raftbook.cluster.node.publisher import Publisher
from raftbook.cluster.node.reference_supply import ReferenceSupply
from raftbook.cluster.node.status import NodeStatus, PeerStatus
from raftbook.errors import NotEnabledError, NotHeldError, TransferRefusedError
from raftbook.extras.sandbox.memory.history import MemoryHistory
from raftbook.notary.notes import KEY_BYTES, Signer
from raftbook.records.feed import Feed
from raftbook.state_machine import StateMachine
from raftbook.vocabulary import RawRun, encode_command, encode_entry
from raftbook.vocabulary.commands import (
    AddNode,
    Command,
    PromoteNode,
    RaiseLevel,
    RemoveNode,
    SessionStep,
    SetAccountLimits,
)
from raftbook.vocabulary.execution import EntryResult, Report
from raftbook.vocabulary.key_bytes import NO_KEY_MARK
from raftbook.vocabulary.readers.encoded_orders import EncodedOrder, Submission
from raftbook.vocabulary.types import CONFIGURATION_ORIGIN, NEWEST_LEVEL

NODE: Final = NodeConfig(id="n1", peer_address="in-memory.invalid:2", api_address="in-memory.invalid:1")
"""The only node. Its addresses are invalid on purpose, so that no program can connect to them."""

_OF_THE_CLUSTER: Final = (AddNode, PromoteNode, RemoveNode, RaiseLevel)


class MemoryService:
    """Implements the `Node`, `Submissions` and `Cluster` interfaces of service/node.py, without Raft.

    Its time is `log_time_now`, and only `pass_time` moves it. It ignores the nodes, keys and rate limits in `config`:
    there is only one caller, who may do everything.
    """

    node_id = NODE.id
    origin = f"{NODE.id}.1"
    voters = (NODE.id,)
    cluster_id = "0" * 32
    signer = Signer(NODE.id, bytes(KEY_BYTES))
    """Signs with a fixed, public key, so that runs are repeatable."""
    earlier_cluster_ids = handovers = ()
    kept_out: Mapping[str, str] = MappingProxyType({})
    different_settings: Mapping[str, Mapping[str, str]] = MappingProxyType({})
    sync_s = 0.0
    next_vote = order_refusal = disk_advice = ""
    stale_since = tls = None
    draining = storage_full = awaits_handover = takes_stamps = False
    has_joined = ready = reaches_majority = True

    def __init__(self, config: Config, now_ns: int, log: Sequence[bytes] = ()) -> None:
        """Starts a new exchange, or replays the `log` of another service to become a copy of it."""
        self.jobs = Jobs()
        limits = replace(config.limits, key_requests_per_s=0, address_requests_per_s=0)
        self.config = replace(config, nodes=(NODE,), limits=limits, security=SecurityConfig(), binance=BinanceConfig())
        self.clock = asyncio.get_running_loop().time
        self.log_time_now = now_ns
        self.log: list[bytes] = []
        self.submissions = self.cluster = self
        self.state = StateMachine()
        self.history = MemoryHistory(lambda: self.state)
        self.references = ReferenceSupply(lambda: self.history, lambda: self.state, lambda: self.log_time_now)
        self._publisher = Publisher(max(limits.reports_kept, limits.max_commands_per_request))
        self._feed_updater = FeedUpdater(
            lambda: self.state, events_kept=limits.feed_events_kept, run=lambda call: call()
        )
        self.peer_signatures = PeerSignatures(PeerRequests())
        self._is_applying = False
        self.after_commands: Callable[[], None] = lambda: None
        """Called after the user's commands are executed, so that the simulated market maker can refill the book."""
        for entry in log:
            self._append(entry)
        if not log:
            self._found(config)
        self.nodes = known_nodes(self.config, NODE.id, self.state.exchange.nodes)

    def _found(self, config: Config) -> None:
        # Turn the limits off: time may stand still here, so a used allowance would never refill.
        founding = (*config.founding_commands_at(self.log_time_now), SetAccountLimits(max_open_orders=0, allowance=0))
        key = NODE.to_command()._replace(signing_key=self.signer.logged_key)
        self.execute([RaiseLevel(NEWEST_LEVEL), NODE.to_command(), key, *founding], CONFIGURATION_ORIGIN)

    def close(self) -> None:
        """Frees the history database and the log now. Reference cycles would keep them alive much longer."""
        self.history.close()
        self.log.clear()
        self._publisher = Publisher(0)
        self.feed.restore(self.state.exchange, self.state.index)

    # The log.

    def execute(self, commands: Iterable[Command], origin: str) -> EntryResult:
        """Executes commands without the API's checks. On return, all holders of a settled contract are paid."""
        not_after = self.log_time_now + int(DEFAULT_NOT_AFTER_S * 1e9)
        mark = b"" if origin == CONFIGURATION_ORIGIN else NO_KEY_MARK
        encoded = tuple([mark + encode_command(command, not_after) for command in commands])
        result = self._apply([RawRun(origin, self._last_sequence(origin) + 1, encoded)])
        while self.state.exchange.has_unfinished_work:  # A leader would log these entries soon.
            self._apply([])
        return result

    def pass_time(self, until_ns: int) -> None:
        """Advances the clock, with an empty log entry at the time of each order expiry and schedule step."""
        while (due := self.state.exchange.next_expiry) is not None and due <= until_ns:
            self.log_time_now = max(self.log_time_now, due)
            self._apply([])
        self.log_time_now = until_ns

    def check_whole(self) -> None:
        if self._is_applying:
            raise RuntimeError(
                "this exchange was interrupted in the middle of a command; create another one with raftbook.in_memory()"
            )

    def _apply(self, runs: Sequence[RawRun]) -> EntryResult:
        return self._append(encode_entry(self.log_time_now, runs))

    def _append(self, entry: bytes) -> EntryResult:
        self.check_whole()
        index = self.state.index + 1
        self._is_applying = True
        self.log.append(entry)
        result = self.state.apply(index, entry)
        self._publisher.executed(result, self.state.watermarks)
        self._feed_updater.executed(result)
        self.history.executed(result)
        for observer in (self._publisher, self._feed_updater, self.history):
            observer.applied(index)
        self._is_applying = False
        return result

    def _last_sequence(self, origin: str) -> int:
        return self.state.watermarks.get(origin, 0)

    # The methods that the API layer calls.

    @property
    def feed(self) -> Feed:
        return self._feed_updater.feed

    def may_lose_history(self, _leaving: str, /) -> bool:
        return False

    def listen_to_feed(self, listener: Callable[[], None], is_interested: Callable[[], bool]) -> None:
        self._feed_updater.listen(listener, is_interested)

    def check_level(self, command: Command, /) -> None:
        if isinstance(command, _OF_THE_CLUSTER):
            raise NotEnabledError("an exchange in memory has the newest feature level and no nodes; use a cluster")

    @property
    def rival_clocks_ahead_ns(self) -> tuple[int, ...]:
        return ()

    @property
    def unconfirmed_s(self) -> float:
        return 0.0

    @property
    def stood_still_s(self) -> float:
        return 0.0

    async def wait_before_batch(self, *, timeout_s: float) -> bool:  # noqa: ARG002
        return True

    def has_batch_of(self, _client: str, /) -> bool:
        return False

    async def wait_for_batch_of(self, _client: str, /, *, timeout_s: float) -> None:
        """Does nothing: each batch is executed at once."""

    async def submit(
        self,
        commands: Sequence[Submission],
        *,
        wait_s: float,  # noqa: ARG002
        batch_of: str | None = None,  # noqa: ARG002
        prefixes: Sequence[bytes] = (),
    ) -> list[Report]:
        reports: list[Report] = []
        self.enter(commands, reports.extend, prefixes)
        return reports

    def enter(
        self,
        commands: Sequence[Submission],
        on_reports: Callable[[Sequence[Report]], None],
        prefixes: Sequence[bytes] = (),
    ) -> int:
        assert {*prefixes} <= {NO_KEY_MARK}, "the exchange service has no keys, and refuses stamps"
        decoded = [one.decoded() if isinstance(one, EncodedOrder) else cast("Command", one) for one in commands]
        for command in decoded:
            self.check_level(command)
        first_sequence = self._last_sequence(self.origin) + 1
        self._publisher.listen(self.origin, first_sequence, len(decoded), on_reports)
        self.execute(decoded, self.origin)
        self.after_commands()
        return first_sequence

    def enter_for_session(self, _account: str, _steps: Sequence[SessionStep], _mark: bytes, /) -> int:
        raise NotEnabledError("an exchange in memory has no FIX sessions; use the sandbox")

    def stop_waiting(self, first_sequence: int) -> None:
        """Does nothing: no submission ever waits."""

    async def submission(self, origin: str, first_sequence: int, count: int, *, wait_s: float) -> list[Report]:
        last = self._last_sequence(origin)
        if first_sequence + count - 1 > last:
            raise NotHeldError(f"{origin} has made {last} submissions; copy origin and sequence from a report")
        return await self._publisher.wait_for_reports(
            origin, first_sequence, count, watermark=lambda: last, wait_s=wait_s
        )

    async def wait_applied(self, index: int, *, timeout_s: float) -> None:
        await self._publisher.wait_for_index(index, applied_index=self.state.index, timeout_s=timeout_s)

    async def wait_joined(self, *, timeout_s: float) -> None:
        """Does nothing: there is no cluster to join."""

    async def barrier(self, *, timeout_s: float) -> None:  # noqa: ARG002
        """Only advances log time to the clock, as a cluster's read barrier does. Reads are always linearizable here."""
        if self.state.exchange.time < self.log_time_now:
            self._apply([])

    # Status and administration.

    async def transfer_leader(self, _successor: str | None) -> str:
        raise TransferRefusedError(ONLY_VOTER)

    async def state_digest(self) -> tuple[int, str]:
        return self.state.index, self.state.state_digest()

    def status(self) -> NodeStatus:
        index = self.state.index
        return NodeStatus(
            node_id=NODE.id,
            cluster=self.config.cluster.name,
            role="leader",
            leader=NODE.id,
            term=1,
            commit_index=index,
            applied_index=index,
            last_index=index,
            durable_index=0,
            base_index=index,
            digest=self.state.chain_digest.hex(),
            intake_items=0,
            connected_peers=(),
            ready=True,
            draining=False,
            storage_full=False,
            storage_free_bytes=0,
        )

    def statuses(self) -> list[PeerStatus]:
        own = PeerStatus(
            NODE.id, NODE.peer_address, NODE.api_address, reachable=True, release=__version__, newest_level=NEWEST_LEVEL
        )
        status = {name: value for name, value in self.status()._asdict().items() if name in PeerStatus._fields}
        return [own._replace(**status, digest_index=self.state.index)]

    def removed_owner(self, _: Sequence[str], /) -> None:
        return None

    def collect_metrics(self) -> Iterable[Metric]:
        return ()
