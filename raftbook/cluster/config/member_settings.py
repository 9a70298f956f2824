"""Converts a cluster's configuration into the settings of a `Member`."""

from typing import Final

import msgspec

from raftbook import __version__
from raftbook.cluster.config.cluster import Config
from raftbook.cluster.intake import IntakeLimits
from raftbook.cluster.member.settings import MemberSettings
from raftbook.cluster.replication.network.messages import (
    Release,
)
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.cluster.replication.sequencer import SequencerLimits
from raftbook.engine import is_compiled
from raftbook.vocabulary import encode_command
from raftbook.vocabulary.types import NEWEST_LEVEL

STOP_SNAPSHOT_LOG_BYTES: Final = 8 * 1024 * 1024
"""A stopping node writes a snapshot only if its log has grown by more than this since the last snapshot.

A restart replays this many bytes in about half a second. For a shorter log, a snapshot would only delay the stop.
"""
MAX_ENTRY_COMMANDS: Final = 2048 if is_compiled() else 256
"""The most commands per entry. A node executes an entry without a pause, and a full one takes about 10 ms.

An uncompiled follower of a compiled leader gets the larger entries, and needs several times as long for each.
"""


def member_settings(config: Config) -> MemberSettings:
    """The member's limits and founding commands."""
    limits = config.limits
    return MemberSettings(
        raft=RaftSettings(
            **msgspec.structs.asdict(config.raft),
            # An entry is never split, so the largest entry must fit into one append message. A higher limit than this
            # could exceed the transport's message size.
            append_limit_bytes=max(1024 * 1024, limits.max_entry_bytes),
        ),
        intake=IntakeLimits(
            max_items=limits.intake_max_items,
            max_bytes=limits.intake_max_bytes,
            account_max_items=limits.account_max_items,
            # Leave room for the submissions of all nodes. Each node has two origins: one for large batches, and one for
            # all other commands.
            peer_max_items=2 * limits.intake_max_items * len(config.nodes),
            peer_max_bytes=2 * limits.intake_max_bytes * len(config.nodes),
        ),
        sequencer=SequencerLimits(limits.max_in_flight_entries, limits.max_entry_bytes, MAX_ENTRY_COMMANDS),
        founders=tuple(encode_command(node.to_command()) for node in config.founders),
        founding_commands=tuple(map(encode_command, config.founding_commands)),
        founding_limits=tuple(map(encode_command, config.founding_limits)),
        snapshot_entries=limits.snapshot_entries,
        stop_snapshot_log_bytes=STOP_SNAPSHOT_LOG_BYTES,
        retain_entries=limits.log_retain_entries,
        storage_margin_bytes=limits.storage_reserve_bytes,
        release=Release(__version__, NEWEST_LEVEL),
        cluster_id=config.cluster.id,
        prefer_trading=config.history.prefer_trading,
    )
