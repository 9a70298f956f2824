"""Real nodes on small file systems."""

from contextlib import ExitStack
from pathlib import Path
from typing import Final

from raftbook.cluster.config.cluster import LimitsConfig
from tests.support.small_file_system import fill, small_file_system
from tests.system.system_cluster import SystemCluster

DISK_BYTES: Final = 48 << 20
MARGIN_BYTES: Final = 4 << 20
LIMITS: Final = LimitsConfig(storage_reserve_bytes=MARGIN_BYTES)


class Disks:
    """The file systems of a cluster's nodes, filled up by ballast that has nothing to do with raftbook."""

    def __init__(self, cluster: SystemCluster, mounts: ExitStack) -> None:
        self._cluster = cluster
        self._ballast: dict[str, Path] = {}
        for node_id in cluster.node_ids:
            mounts.enter_context(small_file_system(cluster.data_folder(node_id), DISK_BYTES))

    def fill(self, *node_ids: str) -> None:
        """Not one byte is left."""
        for node_id in node_ids:
            self._ballast[node_id] = fill(self._cluster.data_folder(node_id))

    def empty(self, *node_ids: str) -> None:
        for node_id in node_ids:
            self._ballast.pop(node_id).unlink()

    def reserve_bytes(self, node_id: str) -> int:
        return (self._cluster.data_folder(node_id) / "reserve").stat().st_blocks * 512
