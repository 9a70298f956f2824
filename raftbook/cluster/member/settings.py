"""The limits and the founding commands of a member."""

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
"""A snapshot is due when a restart would replay this many bytes of log: about 750,000 orders.

A larger value slows a restart after a kill. A smaller one lowers throughput, since each snapshot takes time.
"""


def replay_bytes(snapshot_entries: int) -> int:
    """The log size that a restart may have to replay. It grows if the operator raises `snapshot_entries`."""
    return max(REPLAY_BYTES, REPLAY_BYTES * snapshot_entries // SNAPSHOT_ENTRIES)


class MemberSettings(NamedTuple):
    """The settings of a member.

    `founding_commands` are the encoded commands that the first leader of a new cluster logs before any submission.

    `founders` are the commands that add the configured nodes. The leader first raises the feature level to the highest
    that it and its peers know, then logs `founders`, `founding_commands` and `founding_limits`. At level 1, it logs
    only `founding_commands`, and adds the nodes once the level has been raised.

    `founding_limits` set the limits of accounts.

    A snapshot is due in any of these cases:
     - `snapshot_entries` entries have been applied. The first snapshot comes sooner, to stagger the members.
     - The commands held in memory exceed `snapshot_log_bytes`.
     - The commands since the last snapshot exceed both `replay_bytes()` and that snapshot's size. At shutdown, the
       thresholds are `stop_snapshot_log_bytes` and a quarter of that size.

    Compaction keeps the last entries before a snapshot, within `retain_entries` and `retain_log_bytes`, for followers
    that were away briefly.

    A member counts as full with less than `storage_margin_bytes` free on its disk (see free_space.py). It preallocates
    its log in steps of `zeros_bytes` (see lone_writes.py). A single node already refuses new orders when its free space
    nears the margin, unless `prefer_trading` is set.

    `release` is the release that the member runs. With a `cluster_id`, it joins only that cluster, and never founds
    one.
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
    prefer_trading: bool = False
