"""A node that the commands of a test can reach."""

import asyncio
import threading
from contextlib import contextmanager

import pytest
from typer.testing import CliRunner

import raftbook
from cli.common import confirmation
from cli.main import app
from raftbook.serving.process.node_app import NodeApp
from raftbook.vocabulary.types import Role
from tests.cli.served_node import served_node
from tests.support.api_keys import creation_of, key_of
from tests.support.memory_node import MemoryNode
from tests.support.server import serve

OPERATOR = key_of(Role.ADMIN, "operator1")


@contextmanager
def served(config, listener, *keys):
    """The node in a loop and thread of its own, since the command has one too."""
    started, ended = threading.Event(), threading.Event()
    services = []

    async def run():
        services.append(service := MemoryNode(config))
        for key in (OPERATOR, *keys):
            service.execute(creation_of(key, "*"))
        async with serve(NodeApp(service), listener):
            started.set()
            await asyncio.to_thread(ended.wait)

    thread = threading.Thread(target=lambda: asyncio.run(run()))
    thread.start()
    assert started.wait(10)
    try:
        yield services[0]
    finally:
        ended.set()
        thread.join()


QUESTION = "To go on, type "


@pytest.fixture
def terminal(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(confirmation, "_is_at_terminal", lambda: True)
    for word in ("auction", "trading", "closed"):
        (tmp_path / f"{word}.toml").write_text(f'phases = [{{at = "00:00", status = "{word}"}}]')

    @contextmanager
    def at_node(*commands, **settings):
        with served_node(*commands, **settings) as url, raftbook.connect(url) as client:
            yield (
                lambda line, typed="": CliRunner().invoke(
                    app, f"{line} --url {url}", input=typed, catch_exceptions=False
                ),
                lambda: (client.orders(status="all"), client.instruments(), client.cluster()["feature_level"]),
            )

    return at_node
