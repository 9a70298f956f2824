"""The settings of a simulated cluster."""

from typing import Final, NamedTuple

from raftbook.cluster.intake import IntakeLimits
from raftbook.cluster.replication.network.messages import Release
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.cluster.replication.sequencer import SequencerLimits
from raftbook.cluster.replication.storage.write_ahead_log import SEGMENT_SIZE_BYTES
from raftbook.vocabulary import encode_command
from raftbook.vocabulary.commands import AddNode
from raftbook.vocabulary.types import CLOSED_ORDERS_KEPT, NEWEST_LEVEL

FAST_SYNCS_S: Final = (0.0001, 0.001)
"""A range of sync times so short that a node's event loop writes small batches itself, without the writer thread."""


class ClusterSettings(NamedTuple):
    member_count: int = 3
    raft: RaftSettings = RaftSettings()
    delay_s: tuple[float, float] = (0.0005, 0.003)
    """The range of a message's delay between two nodes."""
    sync_s: tuple[float, float] = (0.001, 0.006)
    """The range of the time to write and sync a batch."""
    longest_installation_s: float = 0.0
    """The longest time that it takes to prepare a snapshot from a peer."""
    snapshot_entries: int = 10**9
    retain_entries: int = 5
    snapshot_log_bytes: int = 1 << 50
    stop_snapshot_log_bytes: int = 0
    retain_log_bytes: int = 1 << 50
    timers_late_s: float = 0.01
    """The most that a timer fires late."""
    sequencer: SequencerLimits = SequencerLimits()
    intake: IntakeLimits = IntakeLimits()
    founding_commands: tuple[bytes, ...] = ()
    founders: tuple[bytes, ...] = ()
    founding_limits: tuple[bytes, ...] = ()
    segment_size_bytes: int = SEGMENT_SIZE_BYTES
    storage_margin_bytes: int = 4_000
    prefer_trading: bool = False
    release: Release = Release("simulated", NEWEST_LEVEL)
    cluster_id: str | None = None
    zeros_bytes: int = 0
    earlier_releases: int = 0
    """The number of nodes that begin with a release that does not know the newest feature level."""
    earlier_level: int = 1
    """The newest feature level that the earlier release knows."""
    closed_orders_kept: int = CLOSED_ORDERS_KEPT
    """How many closed orders the engine keeps. Its caps on stored FIX reports are multiples of this number."""
    clock_drift: float = 0.0
    """Monotonic clocks run too fast or too slow by up to this share."""
    reports_kept: int = 50_000
    history_pause_s: float = 60.0
    """How long the history database's process may leave new events unprocessed, unless the node is waiting for it."""


def add_node(node_id: str, port: int = 0, *, is_voter: bool = False) -> AddNode:
    """Returns an AddNode command with made-up addresses, on the ports 7000 + `port` and 8000 + `port`."""
    return AddNode(node_id, f"{node_id}:{7000 + port}", f"{node_id}:{8000 + port}", is_voter=is_voter)


def founders_of(count: int) -> tuple[bytes, ...]:
    return tuple(encode_command(add_node(f"n{number}", is_voter=True)) for number in range(1, count + 1))
