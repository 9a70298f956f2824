"""Starts, calls and kills a sandbox's node processes, for the controlling process (director.py)."""

import asyncio
import contextlib
import os
import subprocess
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

from raftbook.basics.child_processes import module_command, with_import_path
from raftbook.basics.systems import OWN_GROUP, kill_group, socket_pair, start_python
from raftbook.errors import NoQuorumError, UnreachableError
from raftbook.extras.local_cluster.local_cluster import LOG_TAIL_LINES, NodeFailedError
from raftbook.extras.local_cluster.peer_network import PeerNetwork
from raftbook.extras.sandbox.link import Handlers, Link

_MODULE: Final = "raftbook.extras.sandbox.nodes"
_LAST_ANSWER_S: Final = 5.0
_POLL_S: Final = 0.02


class Nodes:
    """Starts and calls the node processes. `handlers` answer their calls. A node's death raises NodeFailedError."""

    def __init__(self, folder: Path, tasks: asyncio.TaskGroup, handlers: Handlers, network: PeerNetwork) -> None:
        self._network = network
        self._folder = folder
        self._tasks = tasks
        self._handlers = handlers
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._links: dict[str, Link] = {}
        self._ending: dict[str, Link] = {}
        self.serving: set[str] = set()
        """The nodes that run, and have opened their folders."""
        self.cut_off: str | None = None
        """The node that a partition fault has isolated. It stays set until that node has caught up again."""

    @property
    def connected(self) -> set[str]:
        return self.serving - {self.cut_off}

    async def start(self, node_id: str) -> None:
        own, other = socket_pair()
        with other, (self._folder / f"{node_id}.log").open("ab") as log:
            command = [*module_command(_MODULE), node_id]
            environment = with_import_path(os.environ | self._network.environment(node_id))
            self._processes[node_id] = start_python(command, environment, other, stdout=log, stderr=log, **OWN_GROUP)
        link = self._links[node_id] = await Link.over(own)
        self._tasks.create_task(self._serve(node_id, link))

    async def _serve(self, node_id: str, link: Link) -> None:
        await link.serve(self._handlers)
        if self._links.get(node_id) is link:
            tail = (self._folder / f"{node_id}.log").read_text(errors="replace").splitlines()[-LOG_TAIL_LINES:]
            raise NodeFailedError(f"node {node_id} of the sandbox has ended; the end of its log:\n" + "\n".join(tail))

    def expect_end(self, node_id: str) -> None:
        self.serving.discard(node_id)
        if node_id in self._links:
            self._ending[node_id] = self._links.pop(node_id)

    async def await_end(self, node_id: str) -> None:
        """Gives a node that kills itself the time to write its last answer."""
        process, give_up_at = self._processes.get(node_id), time.monotonic() + _LAST_ANSWER_S
        while process is not None and process.poll() is None and time.monotonic() < give_up_at:  # noqa: ASYNC110
            await asyncio.sleep(_POLL_S)

    def kill(self, node_id: str) -> None:
        self.expect_end(node_id)
        if (process := self._processes.pop(node_id, None)) is not None:
            kill_group(process)
            process.wait()
        if node_id in self._ending:
            self._ending.pop(node_id).close()  # Wine sometimes keeps the sockets of a killed process open.

    def kill_all(self) -> None:
        for node_id in [*self._processes]:
            self.kill(node_id)

    async def call(self, node_ids: Iterable[str], name: str, *arguments: object) -> list[Any]:
        return await asyncio.gather(*(self._links[node_id].call(name, *arguments) for node_id in sorted(node_ids)))

    async def call_all(self, name: str, *arguments: object) -> list[Any]:
        """Calls each serving node, the cut-off one last. Returns the answers of those not killed meanwhile."""
        answers = []
        for node_id in sorted(self.serving, key=lambda node_id: (node_id == self.cut_off, node_id)):
            with contextlib.suppress(UnreachableError):
                answers += await self.call(self.serving & {node_id}, name, *arguments)
        return answers

    async def call_one(self, name: str, *arguments: object) -> Any:
        if not self.connected:
            raise NoQuorumError("no node of the sandbox runs; try again")
        return await self._links[min(self.connected)].call(name, *arguments)
