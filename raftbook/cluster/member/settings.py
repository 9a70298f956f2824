"""The limits and the founding commands of a member."""

from __future__ import annotations

from typing import Final, NamedTuple

from raftbook.cluster.intake import IntakeLimits
from raftbook.cluster.replication.network.messages import (
    Release,
)
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.cluster.replication.sequencer import SequencerLimits
from raftbook.cluster.replication.storage.storage_space import DEFAULT_MARGIN_BYTES
from raftbook.vocabulary.types import NEWEST_LEVEL

SNAPSHOT_ENTRIES: Final = 20_000
REPLAY_BYTES: Final = 50_000_000
"""About 750,000 orders. More slows a start after a kill. Less lowers the rate, since each snapshot takes time."""


def replay_bytes(snapshot_entries: int) -> int:
    """The size of the log that a start may execute again. An operator who raises `snapshot_entries` accepts more."""
    return max(REPLAY_BYTES, REPLAY_BYTES * snapshot_entries // SNAPSHOT_ENTRIES)


class MemberSettings(NamedTuple):
    """`founding_commands`: what the first leader of a new cluster puts into the log before anything else, encoded.

    `founders`: the commands that add the nodes of the configuration. They come before the founding commands, after the
    one that raises the feature level to the newest. If a peer does not know that level, the cluster begins at level 1.
    There, as in clusters from before there were levels, the leader enters the nodes when the level has been raised.

    `founding_limits` set the limits of accounts. They come last, and only in a cluster that begins at the newest level.
    In any other, `raftbook cluster upgrade` sets them.

    A snapshot is due after `snapshot_entries` entries, the first one sooner so that the members take turns, or when the
    commands held in memory exceed `snapshot_log_bytes`. It is also due when the commands since the last one exceed both
    `replay_bytes()` and the last one's size. For a member that stops, `stop_snapshot_log_bytes` and a quarter of that
    size are enough. Compaction keeps the last entries before a snapshot, within `retain_entries` and
    `retain_log_bytes`, for followers that were away briefly.

    With less than `storage_margin_bytes` free on its disk a member is full (see free_space.py). It puts `zeros_bytes`
    ahead of its log at a time (see lone_writes.py).

    `release` is what it runs. With a `cluster_id`, it belongs to that cluster, and never founds one.
    """

    raft: RaftSettings = RaftSettings()
    intake: IntakeLimits = IntakeLimits()
    sequencer: SequencerLimits = SequencerLimits()
    founding_commands: tuple[bytes, ...] = ()
    founders: tuple[bytes, ...] = ()
    founding_limits: tuple[bytes, ...] = ()
    snapshot_entries: int = SNAPSHOT_ENTRIES
    snapshot_log_bytes: int = 160 * 1024 * 1024
    stop_snapshot_log_bytes: int = 8 * 1024 * 1024
    retain_entries: int = 10_000
    retain_log_bytes: int = 32 * 1024 * 1024
    storage_margin_bytes: int = DEFAULT_MARGIN_BYTES
    release: Release = Release("simulated", NEWEST_LEVEL)
    cluster_id: str | None = None
    zeros_bytes: int = 256 * 1024
