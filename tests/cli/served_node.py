"""A node in memory behind its server, in a thread of its own, so that commands may run beside it in this process."""

import asyncio
import threading
from contextlib import contextmanager

from msgspec.structs import replace
from structlog.testing import capture_logs

from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import SecurityConfig
from raftbook.security.signing import format_key
from raftbook.serving.process.node_app import NodeApp
from tests.support.api_keys import creation_of
from tests.support.memory_node import MemoryNode, make_config
from tests.support.sample_orders import ACME
from tests.support.server import free_listener, serve, url_of


@contextmanager
def served_node(*commands, entry_takes_s=0, is_upgraded=True, signs=False, admin=None, prepare=None, limits=()):
    """Yields the URL of a node that has ACME, and has executed `commands`.

    Later commands are executed `entry_takes_s` of log time after they came in. With an `admin` key, it requires keys.
    `prepare` gets the node before others do. `limits` are the `account_limits` of its configuration.
    """
    ready, done = threading.Event(), threading.Event()
    urls = []

    async def run():
        listener = free_listener()
        config = make_config(url_of(listener).removeprefix("http://"))
        config = replace(config, security=SecurityConfig(require_keys=admin is not None), account_limits=limits)
        service = MemoryNode(config, is_upgraded=is_upgraded)
        if admin is not None:
            await service.submissions.submit([creation_of(admin, "*")], wait_s=1)
        async with serve(NodeApp(service), listener) as url:
            async with RaftbookClient(url, api_key=admin and format_key(admin)) as client:
                await client.add_instrument(ACME)
                for command in commands:
                    await client.submit(command)
            if signs:
                service.enter_keys()
            if prepare is not None:
                prepare(service)
            service.entry_takes_ns = entry_takes_s * 10**9
            urls.append(url)
            ready.set()
            clock = asyncio.get_running_loop().time
            last_s = clock()
            while not await asyncio.to_thread(done.wait, 0.01 if signs else None):
                # A receipt for "now" waits until the node's clock reaches the client's, which runs on.
                service.pass_time(int(((now_s := clock()) - last_s) * 1e9))
                last_s = now_s

    thread = threading.Thread(target=asyncio.run, args=[run()])
    with capture_logs():  # The command runs in this process too, and its output must not contain the node's log.
        thread.start()
        try:
            assert ready.wait(timeout=20)
            yield urls[0]
        finally:
            done.set()
            thread.join(timeout=20)
