"""Guards a node against the loss of its folder: before its start, and while it runs."""

import asyncio
import shlex
import threading
from concurrent.futures import Future
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, cast

import msgspec
from structlog import get_logger

from raftbook.basics.durable_files import write_whole
from raftbook.basics.file_names import CLUSTER_NOTE_NAME
from raftbook.basics.jobs import Job
from raftbook.cluster.member.signing_key import signer_of
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.known_nodes import KeptNodes
from raftbook.cluster.node.service import NodeService
from raftbook.cluster.offline.node_folder import holds_a_log, steps_after_rescue
from raftbook.cluster.replication.storage.disk import FileDisk
from raftbook.cluster.replication.storage.log_segments import is_segment_name
from raftbook.cluster.replication.storage.snapshot_files import is_snapshot_name
from raftbook.errors import DataFolderError, StorageError
from raftbook.security.logs import cause_of

_log = get_logger()

RESCUE_S: Final = 10.0
"""A node that has lost its files halts after this time, even if its state is not saved yet."""


class ClusterNote(msgspec.Struct):
    """The file beside a venue's configuration which shows that the venue was founded, even if its data is missing."""

    cluster_id: str
    has_peers: bool


def noted_id(config_file: Path, folder: Path, data_dir: Path | None) -> str | None:
    """Returns the noted cluster id. Raises DataFolderError if `folder` has no log, and no peer can supply one."""
    path = config_file.parent.resolve() / CLUSTER_NOTE_NAME
    try:
        if not path.exists():
            return None
        note = msgspec.json.decode(path.read_bytes(), type=ClusterNote)
        if note.has_peers or (folder.is_dir() and holds_a_log(folder)):
            return note.cluster_id
    except (OSError, msgspec.DecodeError) as error:
        raise DataFolderError(f"cannot compare {path} with {folder}: {error}; repair that") from error
    options = ["--config", str(config_file), "--id", folder.name, *(["--data-dir", str(data_dir)] if data_dir else [])]
    raise DataFolderError(
        f"this venue has run before, but {folder} has no log, so nothing was started. If its data is on a volume, "
        "mount that. If the data was moved, correct data_dir. If it is lost, run `raftbook restore BACKUP "
        f"--same-cluster {shlex.join(options)}`. For a new, empty venue with the same keys, run "
        f"`rm {shlex.quote(str(path))}`"
    )


async def keep_note(node: NodeService, config_folder: Path) -> None:
    """Writes the note once the node knows its cluster's id, and again when it gets or loses its peers."""
    path, written = config_folder / CLUSTER_NOTE_NAME, None
    while True:
        if node.cluster_id and (note := ClusterNote(node.cluster_id, bool(node.cluster.nodes.peers))) != written:
            try:
                await asyncio.to_thread(write_whole, path, msgspec.json.encode(note) + b"\n", mode=0o644)
            except OSError as error:
                node.jobs.failed(Job.CLUSTER_NOTE, f"{path}: {error.strerror}; allow that, or set [cluster] id")
            else:
                node.jobs.succeeded(Job.CLUSTER_NOTE)
                written = note
        await asyncio.sleep(1.0 if node.cluster_id else 0.05)


def check_files(folder: StorageFolder) -> None:
    """Raises StorageError if the next start would lack a part of the log, or the newest snapshot."""
    disk = cast("FileDisk", folder.disk)
    disk.check_files(lambda names: [*filter(is_segment_name, names), *[*filter(is_snapshot_name, names)][-1:]])


def rescued(node: NodeService, folder: StorageFolder, loss: StorageError) -> StorageError:
    """Saves the state of a sole voter whose files are gone, and returns the error to halt with. It blocks the loop."""
    if node.cluster.voters != (node.node_id,):
        return StorageError(f"{loss}; if the files cannot be brought back, run `raftbook node rebuild`")
    own = Path(folder.disk.path("")).resolve()
    target = own.with_name(f"{own.name}.rescued-{datetime.now(UTC):%Y%m%dT%H%M%SZ}")
    saved = Future[None]()

    def save() -> None:
        try:
            _write_folder(node, folder, draft := target.with_name(f"{target.name}.unfinished"))
            with closing(FileDisk(target.parent)) as parent:
                parent.rename(draft.name, target.name)
                parent.sync_directory()
            saved.set_result(None)
        except Exception as error:  # noqa: BLE001 (it becomes part of the message)
            saved.set_exception(error)

    threading.Thread(target=save, daemon=True).start()  # The disk may hang.
    try:
        saved.result(RESCUE_S)
    except Exception as error:  # noqa: BLE001 (the same)
        cause = cause_of(error) or f"it took more than {RESCUE_S:g} s"
        return StorageError(f"{loss}. The state could not be saved ({cause}); restore the files or a backup")
    return StorageError(f"{loss}. {steps_after_rescue(own, target)}")


def _write_folder(node: NodeService, old: StorageFolder, path: Path) -> None:
    """Writes a node's folder from memory: a snapshot, the later entries, the vote and the signing key."""
    state, journal = node.state, old.journal
    term = journal.term_at(state.index) or 0
    with closing(FileDisk(path)) as disk:
        new = StorageFolder(disk, node.config.cluster.name, node.node_id, start_ns=0)
        new.snapshots.write(state.index, term, state.to_snapshot())
        new.snapshots.adopt(state.index, term)
        new.journal.record_vote(journal.term, journal.voted_for)
        new.journal.reset(state.index, term, state.voters)
        for index in range(state.index + 1, journal.last_index + 1):
            new.journal.add(journal.command_at(index), index, journal.term_at(index) or 0)
        new.wal.record_voter(True)
        if old.binding is not None:
            new.bind(old.binding)
        batch = new.wal.take_batch()
        assert batch is not None
        new.wal.write_batch(batch)
        KeptNodes(state.index, state.exchange.nodes).write(disk)
        signer_of(disk, node.node_id, lambda _: node.signer.private_key)
