"""Repairs of a stopped node: `node rebuild` sets its files aside, and `node recover` makes it the only voter."""

import errno
import time
from collections.abc import Mapping
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from random import SystemRandom
from typing import NamedTuple

from raftbook.basics.file_names import REBUILT_NAME
from raftbook.cluster.config.cluster import Address, Config
from raftbook.cluster.maintenance.inquiries import (
    STOP_PROXY,
    ask_members,
    ask_nodes,
    continues,
    may_have_log,
    places_of_peers,
)
from raftbook.cluster.member.signing_key import copy_key
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.known_nodes import KeptNodes, founders_of
from raftbook.cluster.offline.node_folder import own_entries, refuse_backup
from raftbook.cluster.offline.stored_node import StoredNode
from raftbook.cluster.replication.journal import Journal
from raftbook.cluster.replication.membership import is_majority
from raftbook.cluster.replication.network.binding import new_cluster_id
from raftbook.cluster.replication.network.inquiry import Greeting
from raftbook.cluster.replication.network.messages import ClusterNotice, LogNotice
from raftbook.cluster.replication.storage.disk import FileDisk, replace_file
from raftbook.errors import (
    ConfigError,
    DamagedLogError,
    DataFolderError,
    MajorityNeededError,
    NotHeldError,
    SnapshotError,
    StateDivergedError,
    StorageError,
)
from raftbook.vocabulary.records import NodeRecord


def set_aside(config: Config, node_id: str, data_dir: Path | None, now: datetime | None = None) -> Path:
    """Moves the node's folder aside as evidence, and returns its new path. Only the reserve file is deleted.

    At its next start, the node is recovering. It gets the state from the leader, and votes again once it has every
    entry that its old disk may have helped to commit. With a majority of the other nodes healthy, nothing is lost. It
    never founds a cluster, even if its peers are empty too.

    Raises:
        ConfigError: there are no peers to rebuild from, or they do not form a majority without this node.
        DataFolderError: there is no such folder, or the node is running.
        StorageError: the folder cannot be moved.
    """
    folder = config.node_folder(node_id, data_dir)
    refuse_backup(folder)
    voters = saved_voters(config, folder)
    voter_count = len(voters) if node_id in voters else 0
    restore = f"`raftbook restore BACKUP --same-cluster --config FILE --id {node_id}`"
    if voter_count == 1:
        raise ConfigError(
            f"{node_id} is the only voter of its cluster, so there is no peer to rebuild it from. Nothing was "
            f"changed. Only if its files are damaged or wrong, move {folder} away. If other nodes have joined the "
            f"cluster, run `raftbook node join URL --id {node_id}` with the URL of one of them. If not, go back to a "
            f"backup with {restore}, or start {node_id} with an empty exchange"
        )
    if voter_count == 2:
        # A recovering node has no vote. So no leader could be elected to commit the entry that ends its recovery.
        raise ConfigError(
            f"cluster {config.cluster.name} has only two voters: an empty node has no vote, and the other one alone "
            f"is no majority, so neither could go on. Move {folder} away, let the other node go on alone with "
            f"`raftbook node recover`, and run `raftbook node join URL --id {node_id}`. If the other node's files are "
            f"lost too, stop it, move both folders away, and restore both nodes from one backup, this one with "
            f"{restore}"
        )
    if _votes_alone(config, node_id, folder, voters):
        raise ConfigError(
            f"{node_id} is the only voter that its log lists, so there is no peer to rebuild it from. Nothing was "
            "changed. If this log is an old copy, or was recovered by mistake, start the other nodes, and try again"
        )
    if not folder.is_dir():
        raise DataFolderError(
            f"there is no folder {folder}, so nothing needs to be moved; start {node_id}, and it "
            "copies everything from its peers"
        )
    disk = FileDisk(folder)
    try:
        disk.lock()
        stamp = (now or datetime.now(UTC)).strftime("%Y%m%dT%H%M%S.%fZ")
        aside = folder.with_name(f"{folder.name}.set-aside-{stamp}")
        # Delete the reserve file. It holds no data, and the new folder needs its space.
        disk.reserve(0)
        try:
            folder.rename(aside)
        except OSError as error:
            if error.errno != errno.EBUSY and not folder.is_mount():
                raise
            aside = folder / aside.name  # A mount point cannot be moved.
        with closing(FileDisk(folder)) as new, closing(FileDisk(aside)) as old:
            # Write the note first, and move the oldest segment first. A crash then leaves no log that lacks its end.
            note = f"`raftbook node rebuild` moved the earlier files to {aside.name}\n"
            replace_file(new, REBUILT_NAME, note.encode())
            for path in sorted(own_entries(folder)):
                if path.name not in (REBUILT_NAME, "lock") and ".set-aside-" not in path.name:
                    path.rename(aside / path.name)
                    old.sync_directory()
                    new.sync_directory()
            copy_key(old, new, node_id)  # Keep the signing key, so the published list of voters stays valid.
    except OSError as error:
        raise StorageError(
            f"cannot move {folder} aside: {error.strerror}; check that you may write to its parent folder"
        ) from error
    finally:
        disk.close()
    return aside


def _votes_alone(config: Config, node_id: str, folder: Path, voters: list[str]) -> bool:
    """Whether the log lists only this voter, and none of the saved `voters` runs with another or a later log."""
    try:
        with StoredNode.open(folder) as stored:
            if stored.damage is not None:
                return False
            lists = [entry.voters for entry in stored.entries() if entry.voters]
            if not lists and stored.snapshots and stored.binding is not None and stored.binding.is_recovered:
                lists = [stored.replay(stored.snapshots[-1].index).finish().voters or ()]
    except NotHeldError, SnapshotError, StorageError:
        return False  # Files that cannot be read are what a rebuild is for.
    if lists[-1:] != [(node_id,)]:
        return False
    places = [place for place in places_of_peers(config, node_id, _saved_nodes(folder)) if place[0] in voters]
    notices = [one.notice for one in ask_nodes(config, node_id, places).values() if may_have_log(one)]
    return all(one.binding == stored.binding and one.commit_index <= stored.last_index for one in notices)


def saved_voters(config: Config, folder: Path) -> list[str]:
    """Returns the voters in the folder's saved list of nodes, or else the configured ones. The log may be damaged."""
    saved = [node.node_id for node in _saved_nodes(folder).values() if node.is_voter]
    return saved or [node.id for node in config.founders]


def _saved_nodes(folder: Path) -> Mapping[str, NodeRecord]:
    if not folder.is_dir():
        return {}
    with closing(FileDisk(folder)) as disk:
        return KeptNodes.read(disk).nodes


class Recovered(NamedTuple):
    """The result of `vote_alone`: the last log index before recovery, and the new cluster id (None in a dry run)."""

    last_index: int
    cluster_id: str | None


def vote_alone(config: Config, node_id: str, data_dir: Path | None, *, accept_loss: bool) -> Recovered:
    """Make a stopped node the only voter of a cluster with a new id.

    Without `accept_loss`, only check that this is possible.

    Raises:
        DataFolderError: there is no such folder, the node is running, or it has never caught up with its cluster.
        DamagedLogError, SnapshotError, StateDivergedError: its files cannot be trusted.
        MajorityNeededError: the cluster can go on without it, or another node has a newer log.
    """
    folder = config.node_folder(node_id, data_dir)
    refuse_backup(folder)
    if not folder.is_dir():
        raise DataFolderError(f"there is no folder {folder}; give the folder that holds {node_id} with --data-dir")
    disk = FileDisk(folder)
    try:
        disk.lock()
        storage = StorageFolder(disk, config.cluster.name, node_id, time.time_ns())
        if not storage.is_trusted:
            raise DataFolderError(
                f"{node_id} was still catching up when it stopped, so much of the book may be missing in {folder}; "
                "leave it stopped, and recover another node or restore a backup"
            )
        _check_majority_is_lost(config, node_id, storage)
        last_index, cluster_id = storage.journal.last_index, None
        if accept_loss:
            cluster_id = new_cluster_id(SystemRandom())
            storage.begin_anew(cluster_id, (node_id,))
    except (DamagedLogError, SnapshotError, StateDivergedError) as error:
        raise type(error)(
            f"{error}. If most of its peers are lost, recover another node, or restore a backup"
        ) from error
    finally:
        disk.close()
    return Recovered(last_index, cluster_id)


def _check_majority_is_lost(config: Config, node_id: str, storage: StorageFolder) -> None:
    table = KeptNodes.read(storage.disk).newest(storage.state)
    voters = storage.journal.newest_list.voters or founders_of(config, table)
    greetings = ask_members(config, node_id, table, storage.binding)
    for (peer, (host, port)), greeting in greetings.items():
        if continues(greeting, storage.binding):
            raise MajorityNeededError(
                f"{peer} at {host}:{port} was recovered or restored, and already continues this cluster. So nothing "
                f"was changed. Run `raftbook node rebuild` here. If {peer} runs by mistake, stop it first"
            )
    running = {peer for peer, _ in greetings}
    # Check the voters of both the log and the saved list of nodes: the log may be too old to know who votes now.
    for electorate in (voters, tuple(record.node_id for record in table.values() if record.is_voter)):
        if any(node in electorate for node in running) and is_majority(electorate, {*running, node_id}):
            raise MajorityNeededError(
                f"{_why_not_lost(node_id, greetings)}. If the logs of the others are of no use, stop them first: "
                "orders that only they have are then lost. To practise beside a cluster that runs, use `raftbook "
                "backup` and `raftbook restore`"
            )
    for (peer, (host, port)), greeting in greetings.items():
        if reason := why_behind(node_id, storage.journal, greeting.notice):
            raise MajorityNeededError(
                f"{peer} at {host}:{port} has a newer log, so nothing was changed. {reason}. Stop {peer}, and run "
                "`raftbook node recover` there"
            )


def why_behind(node_id: str, journal: Journal, notice: ClusterNotice) -> str | None:
    """Returns the reason if the sender of `notice` has a better log than `journal`, or else None.

    A deposed leader can look newer, and yet lack committed entries. `recover` notices that only when it runs there, and
    asks this node.
    """
    index = notice.commit_index
    lacks = f"It has committed entry {index:,}, which {node_id} lacks. Leave {node_id} stopped"
    if not isinstance(notice, LogNotice):
        return lacks if index > journal.last_index else None
    if index > journal.base_index and journal.term_at(index) != notice.commit_term:
        return lacks
    if (notice.last_term, notice.last_index) > (journal.last_term, journal.last_index):
        return (
            f"It ends with entry {notice.last_index:,} of term {notice.last_term}, but the log of {node_id} ends with "
            f"entry {journal.last_index:,} of term {journal.last_term}. Start {node_id} again, so that it can be asked"
        )
    return None


def _why_not_lost(node_id: str, greetings: Mapping[tuple[str, Address], Greeting]) -> str:
    """Returns the error message for a cluster that may still have its majority. It names the nodes that answered."""
    members: list[str] = []
    refusing: list[str] = []
    for (peer, (host, port)), greeting in greetings.items():
        (refusing if greeting.hello is None else members).append(f"{peer} at {host}:{port}")
    have_logs = f"nodes answer and have their logs: {' and '.join(members)}"
    if not refusing:
        return (
            f"the cluster has not lost its majority, since these {have_logs}. So nothing was changed. Start {node_id} "
            "as it is"
        )
    return (
        "the cluster may still have its majority, so nothing was changed. "
        + (f"These {have_logs}. " if members else "")
        + "Nodes at these addresses refuse to say whether they have a log, and may belong to another cluster: "
        f"{' and '.join(refusing)}. If they belong to this one, start {node_id} as it is. {STOP_PROXY}"
    )
