"""Bundles the operating system's services for a node, such as clocks and child processes.

The disk, the transport and the event loop are passed separately.
"""

import secrets
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random

from raftbook.basics.garbage_collector import RegularLooks
from raftbook.basics.systems import CAN_FORK
from raftbook.cluster.node.forked_child import Fork, ForkedWriter, WriterInPlace
from raftbook.cluster.node.history_client import HistoryClient
from raftbook.cluster.node.log_replay import LogReplay
from raftbook.cluster.node.log_writer import Worker, WorkerThread
from raftbook.cluster.node.snapshots import Prepare, prepare


@dataclass(frozen=True, kw_only=True)
class Host:
    """A node's clocks, randomness, threads and child processes, which the simulator replaces.

    The defaults are those of a real process. Each node needs a host of its own.
    """

    halt: Callable[[BaseException], None]
    """Ends the process at once."""
    on_long_work: Callable[[], None] = lambda: None
    """Tells a watchdog that the node is alive, in the middle of a long entry."""
    check_files: Callable[[], None] = lambda: None
    """Raises StorageError if the next start would lack a file. The log's thread calls it every second."""
    clock: Callable[[], float] = time.monotonic
    """Monotonic seconds. The event loop's clock is not used, because uvloop's has only millisecond resolution."""
    wall_clock_ns: Callable[[], int] = time.time_ns
    random: Random = field(default_factory=Random)
    """The random source for timeouts and for the public id of a cluster."""
    secret_bytes: Callable[[int], bytes] = secrets.token_bytes
    collect_garbage: Callable[[], None] = field(default_factory=lambda: RegularLooks().look)
    log_worker: Worker = field(default_factory=WorkerThread)
    fork: Fork = ForkedWriter if CAN_FORK else WriterInPlace
    prepare: Prepare = prepare
    new_history: Callable[..., HistoryClient] = HistoryClient
    new_replay: Callable[..., LogReplay] = LogReplay
