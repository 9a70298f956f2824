"""A venue of three real nodes with keys, and instances of it, all on the virtual loop."""

import asyncio
from contextlib import AsyncExitStack, closing
from dataclasses import dataclass
from typing import TYPE_CHECKING
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from raftbook.client import RaftbookClient
from raftbook.client.transport import authentication
from raftbook.cluster.config.cluster import SecurityConfig
from raftbook.errors import ProblemError, RaftbookError
from raftbook.instance.auditor import Auditor
from raftbook.instance.folder import InstanceFolder
from raftbook.instance.process import serve as serve_instance
from raftbook.security.signing import format_key
from raftbook.serving.process.node_app import NodeApp
from tests.engine.script_commands import parse_command
from tests.support.keyed_venue import ACME, ALICE, KEYS
from tests.support.memory_node import MemoryNode, make_config
from tests.support.server import free_listener, serve, url_of

if TYPE_CHECKING:
    from pathlib import Path


async def refusal(awaitable):
    with pytest.raises(ProblemError) as refused:
        await awaitable
    return refused.value.status, refused.value.code


@dataclass
class Instance:
    """`client` is its owner's. `task` ends with the error that stops it."""

    url: str
    path: Path
    auditor: Auditor
    client: RaftbookClient
    task: asyncio.Task

    async def status(self):
        return (await self.client.get("/v1/instance")).document

    async def stop(self):
        self.task.cancel()
        await asyncio.wait([self.task])

    async def fault(self):
        """The error with which it stops soon."""
        await asyncio.wait([self.task], timeout=30)
        return self.task.exception()

    @property
    def source(self):
        """The URL of the node that sends it the tape."""
        return self.auditor.tape_reader.url


class _Replaceable:
    """Serves with the app that `apps` has at the time."""

    def __init__(self, apps, url):
        self._apps, self._url, self._first = apps, url, apps[url]

    async def __call__(self, scope, receive, send):
        await self._apps[self._url](scope, receive, send)

    def __getattr__(self, name):
        return getattr(self._first, name)


class InstanceVenue:
    def __init__(self, folder, stack, *, is_upgraded=True, **limits):
        self._folder, self._stack = folder, stack
        self.listeners = {url_of(listener): listener for listener in (free_listener() for _ in range(3))}
        config = make_config(*(url.removeprefix("http://") for url in self.listeners), **limits)
        self.leader = MemoryNode(replace(config, security=SecurityConfig(require_keys=True)), is_upgraded=is_upgraded)
        self.nodes = {config.url(node_id): node for node_id, node in self.leader.cluster_nodes.items()}
        self.leader.execute(ACME, *KEYS)
        if is_upgraded:
            self.leader.enter_keys()

    async def open(self):
        # Clients must follow the loop's time too. Otherwise a busy machine puts their clocks ahead of the log's.
        clock = asyncio.get_running_loop().time
        self._stack.enter_context(patch.object(authentication, "steady_ns", lambda: round(clock() * 10**9)))
        self.apps = {url: NodeApp(node) for url, node in self.nodes.items()}
        for url, listener in self.listeners.items():
            await self._stack.enter_async_context(serve(_Replaceable(self.apps, url), listener))
        self._stack.callback(asyncio.create_task(self._keep_time()).cancel)
        return self

    async def _keep_time(self):
        while True:
            await asyncio.sleep(0.5)
            self.leader.pass_time(500_000_000)

    def enter(self, *lines):
        self.leader.execute(*map(parse_command, lines))

    async def trade(self, seconds):
        """Makes one trade in each second, and waits until instances have had it confirmed."""
        for _ in range(seconds):
            number = self.leader.state.index
            self.enter(f"bob sell 1 ACME @ 100 id=s{number}", f"alice buy 1 ACME @ 100 id=b{number}")
            await asyncio.sleep(1)
        await asyncio.sleep(4)

    async def client(self, url, key=ALICE, **settings):
        return await self._stack.enter_async_context(
            RaftbookClient(url, api_key=key and format_key(key), timeout_s=5, **settings)
        )

    async def instance(
        self, name="alice", key=ALICE, voters=None, *, waits=True, url=None, origins=(), is_temporary=False, **settings
    ) -> Instance:
        """Returns when it serves, or has stopped, if it `waits`."""
        folder, listener = InstanceFolder(self._folder / name, is_temporary=is_temporary), free_listener()
        upstream = await self.client(url or next(iter(self.nodes)), key, **settings)
        auditor = Auditor(upstream, folder, voters)

        async def run():
            with closing(folder), listener:
                await serve_instance(upstream, format_key(key), auditor, listener, origins)

        url = url_of(listener)
        instance = Instance(url, folder.path, auditor, await self.client(url, key), asyncio.create_task(run()))
        self._stack.push_async_callback(instance.stop)
        while waits and not (auditor.has_confirmed or instance.task.done()):  # noqa: ASYNC110 (virtual time)
            await asyncio.sleep(0.1)
        await asyncio.sleep(0.1)
        if instance.task.done() and not isinstance(instance.task.exception(), RaftbookError):
            instance.task.result()
        return instance


@pytest.fixture
async def stack():
    async with AsyncExitStack() as stack:
        yield stack


@pytest.fixture
async def venue(tmp_path, stack):
    return await InstanceVenue(tmp_path, stack).open()
