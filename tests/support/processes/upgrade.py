"""A cluster whose nodes run two releases."""

import subprocess

from msgspec.structs import replace

from raftbook.basics.file_names import REBUILT_NAME
from raftbook.cluster.config.cluster import LimitsConfig
from tests.system.system_cluster import SystemCluster

LIMITS = LimitsConfig(snapshot_entries=30)
"""So that a node starts from a snapshot that the other release wrote."""


class UpgradedCluster(SystemCluster):
    """Its nodes run the earlier release, until they are `upgraded`."""

    def __init__(self, folder, release, ports, limits=LIMITS):
        super().__init__(folder, limits=limits, ports=ports)
        self.release = release
        self.upgraded = set()
        self.alone = set()
        """The nodes whose configuration lists only themselves."""

    def _config_seen_by(self, node_id):
        config = super()._config_seen_by(node_id)
        return replace(config, nodes=(config.node(node_id),)) if node_id in self.alone else config

    def _spawn(self, arguments, environment, log_path):
        if arguments[-1] in self.upgraded:
            return super()._spawn(arguments, environment, log_path)
        with log_path.open("ab") as log:
            return subprocess.Popen(
                [self.release.python, "-m", "cli", *arguments],
                cwd=self.folder,
                env=self.release.variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    async def restart(self, node_id, *, is_wiped=False):
        """As the page says: stop, start, and wait until it is back."""
        assert await self.terminate(node_id) == {node_id: 0}
        if is_wiped:
            self.wipe(node_id)
            self.data_folder(node_id).mkdir(exist_ok=True)
            (self.data_folder(node_id) / REBUILT_NAME).touch()  # The nodes of a test would found a cluster at once.
        self.start(node_id)
        await self.wait_for_role(node_id, "follower", "leader")
        await self.wait_for_connections()  # A node learns the releases of its peers from them.
