"""Small logs and snapshots on a simulated disk."""

import struct

import google_crc32c

from raftbook.cluster.replication.storage.write_ahead_log import Identity, RecoveredLog, WriteAheadLog
from raftbook.extras.simulator.world.disk import SimulatedDisk


def with_header(header: bytes) -> bytes:
    """The beginning of a snapshot's file, with the right checksum."""
    return b"RBSNAP\x00\x01" + struct.pack("<II", len(header), google_crc32c.value(b"\x01" + header)) + header


N1 = Identity("local-3", "n1")


def flush(log: WriteAheadLog) -> None:
    batch = log.take_batch()
    if batch is not None:
        log.write_batch(batch)
        log.mark_durable(batch)


def append(log: WriteAheadLog, *indexes: int, term: int = 1, command: bytes | None = None) -> None:
    for index in indexes:
        log.append(index, term, b"command %d/%d" % (index, term) if command is None else command)


def entries(*indexes: int, term: int = 1) -> list[tuple[int, int, bytes]]:
    return [(index, term, b"command %d/%d" % (index, term)) for index in indexes]


def reopen(disk) -> RecoveredLog:
    """What the node would find after a restart; on a copy, so that the test can go on."""
    return WriteAheadLog.open(disk.clone() if isinstance(disk, SimulatedDisk) else disk, N1)[1]


def log_names(disk) -> list[str]:
    return [name for name in disk.names() if name.startswith("log-")]


def small_log(segment_size_bytes: int = 500) -> tuple[SimulatedDisk, RecoveredLog]:
    disk = SimulatedDisk()
    log, _ = WriteAheadLog.open(disk, N1, segment_size_bytes=segment_size_bytes)
    log.record_voter(True)
    log.record_vote(1, "n1")
    flush(log)
    for index in range(1, 10):
        append(log, index)
        flush(log)
    log.truncate_from(9)
    log.record_vote(2, "n3")
    append(log, 9, 10, term=2)
    flush(log)
    return disk, RecoveredLog(2, "n3", True, 0, 0, entries(*range(1, 9)) + entries(9, 10, term=2))
