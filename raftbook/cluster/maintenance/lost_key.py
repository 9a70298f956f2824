"""Submits a new admin key from inside a node, for `raftbook node new-admin-key`.

This needs no API key, since the user who runs a node can write to its log anyway. No client protocol offers it.
"""

import glob
from contextlib import closing
from pathlib import Path

from structlog import get_logger

from raftbook.cluster.config.cluster import Config
from raftbook.cluster.node.service import NodeService
from raftbook.cluster.offline.node_folder import refuse_backup
from raftbook.cluster.replication.storage.disk import FileDisk
from raftbook.errors import ConfigError, DataFolderError, MajorityNeededError, RaftbookError
from raftbook.vocabulary.commands import CreateKey
from raftbook.vocabulary.events import Rejection
from raftbook.vocabulary.execution import Report

_log = get_logger()


def check_stopped_node(config: Config, node_id: str, data_dir: Path | None) -> None:
    """Raises a RaftbookError if the node is running, would serve clients without keys, or could found a new cluster."""
    if not config.security.require_keys:
        raise ConfigError("this node requires no keys; set require_keys = true in [security] first")
    folder = config.node_folder(node_id, data_dir)
    refuse_backup(folder)
    if not glob.glob("log-*", root_dir=folder):  # noqa: PTH207 (Path.glob can raise PermissionError)
        raise DataFolderError(
            f"{folder} has no log that you can read; run this as the node's user or as root, and give the folder that "
            f"holds {node_id} with --data-dir"
        )
    with closing(FileDisk(folder)) as disk:
        disk.lock()


class KeyEntry:
    """Submits a key once the node is ready, and waits until the cluster has committed it."""

    def __init__(self, command: CreateKey, *, timeout_s: float) -> None:
        self.is_done = False
        self._command = command
        self._timeout_s = timeout_s
        self._deadline: float | None = None
        self._is_submitted = False
        self._reports: list[Report] = []

    def watch(self, service: NodeService) -> bool:
        """Returns whether the key is valid. Call it periodically. Raises a RaftbookError on a refusal or a timeout."""
        command = self._command
        if command.key_id in service.state.exchange.api_keys.records:
            _log.warning("an admin key was created with this node's files", name=command.name, key_id=command.key_id)
            self.is_done = True
            return True
        for event in (event for report in self._reports if report.execution for event in report.execution.events):
            if isinstance(event, Rejection):
                raise RaftbookError(f"the cluster has refused the key: {event.detail or event.reason.value}")
        if self._deadline is None:
            self._deadline = service.clock() + self._timeout_s
        if service.clock() > self._deadline:
            raise MajorityNeededError(
                f"the cluster has confirmed no key within {self._timeout_s:g} s; start the other nodes, and run this "
                "again. If this node has much to catch up, raise --timeout-s"
            )
        if service.ready and not self._is_submitted:
            self._is_submitted = True
            service.submissions.enter([command], self._reports.extend)
        return False
