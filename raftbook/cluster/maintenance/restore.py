"""Builds a node's folder from a backup, either to replace the lost cluster or for a new practice cluster.

Either way, the cluster gets a new id, so it never mixes with the one that was backed up.

The folder contains the file `restore.unfinished` until the last write is done. No node starts while it exists.
"""

import hashlib
import shutil
from collections.abc import Mapping
from contextlib import closing, suppress
from pathlib import Path
from random import SystemRandom
from typing import NamedTuple

from raftbook.basics.file_names import HISTORY_PATH, REFERENCES_PATH
from raftbook.cluster.config.cluster import Address, Config, NodeConfig, parse_address
from raftbook.cluster.maintenance.inquiries import STOP_PROXY, ask_nodes, may_have_log
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.known_nodes import KeptNodes, founders_of
from raftbook.cluster.offline.backup import Manifest, verify_backup
from raftbook.cluster.offline.node_folder import RESTORING_NAME, has_files, refuse_backup, refuse_beside_rescued
from raftbook.cluster.offline.stored_node import StoredNode
from raftbook.cluster.replication.journal import REGULAR_COMMAND
from raftbook.cluster.replication.membership import Voters
from raftbook.cluster.replication.network.binding import new_cluster_id
from raftbook.cluster.replication.network.messages import Binding
from raftbook.cluster.replication.storage.disk import FileDisk
from raftbook.cluster.replication.storage.log_segments import Identity, inspect, start_segment
from raftbook.cluster.replication.storage.snapshot_files import is_snapshot_name
from raftbook.errors import ConfigError, DataFolderError, MajorityNeededError, StorageError
from raftbook.state_machine import StateMachine
from raftbook.vocabulary import RawRun, encode_command, encode_entry
from raftbook.vocabulary.commands import Command, RemoveNode
from raftbook.vocabulary.records import NodeRecord
from raftbook.vocabulary.types import CONFIGURATION_ORIGIN


class Backup(NamedTuple):
    """A backup that was verified. `state` is at the end of its log, and `binding` is the cluster that it came from."""

    folder: Path
    manifest: Manifest
    state: StateMachine
    binding: Binding | None

    @classmethod
    def open(cls, folder: Path) -> Backup:
        """Verifies a backup, and replays it to its end. Raises as `verify_backup` does. O(bytes)."""
        manifest = verify_backup(folder)
        with StoredNode.open(folder) as node:
            state, binding = node.replay().finish(), node.binding
        if binding is None and state.cluster_id is not None:
            # Take the cluster id from the replay. The node had the entry with the id, but had not applied it yet.
            binding = Binding(state.cluster_id, state.index)
        return cls(folder, manifest, state, binding)

    @property
    def members(self) -> Mapping[str, NodeRecord]:
        """The cluster's nodes at the end of the backup. Empty at feature level 1, where the log names no nodes."""
        return {node_id: node for node_id, node in self.state.exchange.nodes.items() if node.removed_at is None}


class Restored(NamedTuple):
    """The result of a restore. With `is_learner`, the cluster already runs, and the node must catch up to vote."""

    cluster_id: str
    voters: Voters
    is_learner: bool = False


def restore_same_cluster(backup: Backup, config: Config, node_id: str, data_dir: Path | None) -> Restored:
    """Builds the folder of one node of the lost cluster. All nodes restored from one backup get the same cluster id.

    Raises:
        ConfigError: the configuration or the node does not belong to the cluster of the backup.
        DataFolderError: the node's folder is not empty, or the node has saved its state beside it.
        MajorityNeededError: a running node was not restored from this backup.
        StorageError: a disk operation failed.
    """
    folder = config.node_folder(node_id, data_dir)
    cluster_id = hashlib.blake2b(backup.manifest.backup_id.encode(), digest_size=16).hexdigest()
    _check_node(backup, config, node_id, cluster_id)
    _check_folder(backup, folder)
    voters = backup.state.voters or founders_of(config, backup.state.exchange.nodes)
    restored = Restored(cluster_id, voters)
    restored = restored._replace(is_learner=_has_gone_on(backup, config, node_id, restored))
    _write(backup, folder, node_id, restored, entry=None)
    return restored


def restore_for_practice(backup: Backup, config: Config, node_id: str) -> Restored:
    """Builds the folder for a new one-node cluster. The other nodes are removed, so that it never dials them.

    It changes `backup.state`. It raises the same errors as `restore_same_cluster`, but contacts no other node.
    """
    folder, node = config.node_folder(node_id), config.node(node_id)
    _check_node(backup, config, node_id, None)
    _check_folder(backup, folder)
    restored = Restored(new_cluster_id(SystemRandom()), (node_id,))
    entry = _remove_other_nodes(backup, node) if backup.members else None
    # Drop the backup's cluster id, since the new cluster does not continue that one.
    _write(backup._replace(binding=None), folder, node_id, restored, entry=entry)
    return restored


def _remove_other_nodes(backup: Backup, node: NodeConfig) -> bytes:
    """Makes an entry that removes all nodes except `node`, applies it to `backup.state`, and returns it."""
    state = backup.state
    others = sorted((other for other in backup.members.values() if other.node_id != node.id), key=lambda n: n.is_voter)
    removals = [RemoveNode(other.node_id) for other in others]
    # Add `node` just before the last removal. Any earlier, it could exceed the limit on the number of voters. Any
    # later, the removal would fail, since the exchange never removes the last voter.
    commands: list[Command] = [*removals[:-1], node.to_command(), *removals[-1:]]
    sequence = state.watermarks.get(CONFIGURATION_ORIGIN, 0) + 1
    run = RawRun(CONFIGURATION_ORIGIN, sequence, tuple(map(encode_command, commands)))
    entry = encode_entry(state.exchange.time, [run])
    state.apply(state.index + 1, entry)
    if [member.api_address for member in backup.members.values()] != [node.api_address]:
        raise ConfigError(f"another node of the backup has an address of {node.id}; choose other ports")
    return entry


def _check_node(backup: Backup, config: Config, node_id: str, cluster_id: str | None) -> None:
    name = backup.manifest.checked.cluster
    if config.cluster.name != name:
        raise ConfigError(
            f"{backup.folder} is a backup of cluster {name}, but the configuration is for cluster "
            f"{config.cluster.name}; give the configuration of {name}"
        )
    known_ids = () if backup.binding is None else (backup.binding.cluster_id, *backup.binding.earlier_ids)
    if config.cluster.id not in (None, cluster_id, *known_ids):
        raise ConfigError(
            f"{backup.folder} is not a backup of the cluster with the id {config.cluster.id}; use another backup, or "
            "remove [cluster] id from the configuration"
        )
    if backup.members and node_id not in backup.members:
        raise ConfigError(
            f"the cluster in {backup.folder} has no node {node_id}; give --id with one of {', '.join(backup.members)}. "
            "Other nodes can join it later with `raftbook node join`"
        )


def _check_folder(backup: Backup, folder: Path) -> None:
    if folder.resolve().is_relative_to(backup.folder.resolve()):
        raise DataFolderError(f"{folder} is within the backup; give another --data-dir")
    try:
        refuse_backup(folder)
        refuse_beside_rescued(folder)
        is_used = has_files(folder)
    except OSError as error:
        raise StorageError(f"cannot read {folder}: {error.strerror}; check your permissions") from error
    if is_used:
        raise DataFolderError(
            f"{folder} has files, which may be newer than the backup, so nothing was changed; move them away, or give "
            "another --data-dir"
        )


def _has_gone_on(backup: Backup, config: Config, node_id: str, restored: Restored) -> bool:
    """Whether the restored cluster runs already, and has committed new entries.

    This node may have confirmed some of them before it lost its disk. So it must catch up before it votes.

    Raises MajorityNeededError if a node with another log answers. This node's own addresses are asked too.
    """
    places: list[tuple[str, Address]] = [(node.id, node.peer) for node in config.nodes]
    for member in backup.members.values():
        with suppress(ConfigError):
            places.append((member.node_id, parse_address(member.peer_address)))
    has_gone_on, others = False, []
    for (peer, (host, port)), greeting in ask_nodes(config, node_id, places).items():
        binding = greeting.notice.binding
        if binding is not None and binding.cluster_id == restored.cluster_id:
            has_gone_on |= greeting.notice.commit_index > backup.state.index + 1
        # A node that refused the handshake counts as having another log only if it has this node's id or is a voter. A
        # refusal by an observer proves nothing: observers refuse each other in the restored cluster too.
        elif may_have_log(greeting) and (greeting.hello is not None or peer in (node_id, *restored.voters)):
            others.append(f"{peer} at {host}:{port}")
    if others:
        raise MajorityNeededError(
            f"these nodes answer, and were not restored from this backup: {' and '.join(others)}. Their data may be "
            "newer, so nothing was changed. If they have a majority, start this node with an empty folder. If not, use "
            "`raftbook node recover` on one of them. If their data is of no use, stop them first. "
            f"{STOP_PROXY}"
        )
    return has_gone_on


def _write(backup: Backup, folder: Path, node_id: str, restored: Restored, *, entry: bytes | None) -> None:
    """Writes the node's folder from the backup, and appends `entry` to its log."""
    identity = Identity(backup.manifest.checked.cluster, node_id)
    with closing(FileDisk(folder)) as disk, StoredNode.open(backup.folder) as source:
        disk.lock()
        if disk.names():
            raise DataFolderError(f"another process has written to {folder} meanwhile; stop it, and look at the folder")
        disk.create(RESTORING_NAME)
        disk.sync_directory()
        for name in backup.manifest.files:
            if name in (HISTORY_PATH, REFERENCES_PATH) or is_snapshot_name(name):
                _copy(backup.folder / name, folder / name)
        # Write the log anew instead of copying it, since its segments name their node.
        log = inspect(source.disk)
        assert log is not None
        start_segment(disk, identity, log.whole(), starts_anew=True, entries=log.entries)
        storage = StorageFolder(disk, *identity, start_ns=0)
        if backup.binding is not None:
            storage.bind(backup.binding)
        if entry is not None:
            storage.journal.add(REGULAR_COMMAND + entry, storage.journal.last_index + 1, storage.journal.last_term)
        assert storage.journal.last_index == backup.state.index
        storage.wal.record_voter(not restored.is_learner)
        storage.begin_anew(restored.cluster_id, restored.voters)
        KeptNodes(backup.state.index, backup.state.exchange.nodes).write(disk)
        disk.remove(RESTORING_NAME)
        disk.sync_directory()


def _copy(source: Path, target: Path) -> None:
    """Copies a file and syncs the copy. Only its owner can read it."""
    with closing(FileDisk(target.parent)) as disk:
        disk.create(target.name)
        try:
            shutil.copyfile(source, target)
        except OSError as error:
            raise StorageError(
                f"cannot copy {source} to {target}: {error.strerror}; check both disks and their room"
            ) from error
        disk.sync(target.name)
        disk.sync_directory()
