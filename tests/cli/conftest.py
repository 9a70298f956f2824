"""Fixtures for the command line: `raftbook` as a process, and a cluster to talk to."""

import asyncio

import pytest

from cli.root_group import RootGroup
from tests.cli.command_line import PROJECT_ROOT, SMALL_RESERVE, Finished, environment
from tests.support.prepared_processes import PreparedCluster, run_prepared


@pytest.fixture(autouse=True)
def _own_state_folder(tmp_path_factory, monkeypatch):
    """What the command line remembers of a user is each test's own."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path_factory.mktemp("state")))


@pytest.fixture(autouse=True, scope="module")
def _commands_are_built_once():
    """Typer needs longer to build a command than most tests need to run it."""
    load, built = RootGroup._load, {}

    def load_once(group, name):
        return built.get(name) or built.setdefault(name, load(group, name))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(RootGroup, "_load", load_once)
        yield


@pytest.fixture
def raftbook():
    """Runs `raftbook ARGUMENTS…` as a user's process."""

    def run(*arguments, input="", timeout=60, **variables):  # noqa: A002 (the name that subprocess.run has)
        finished = run_prepared(
            list(arguments), folder=PROJECT_ROOT, environment=environment(**variables), text=input, timeout_s=timeout
        )
        return Finished(finished.returncode, finished.stdout, finished.stderr)

    return run


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Three nodes with a leader; shared by the tests of a module, so each uses an account or a symbol of its own."""
    with PreparedCluster(tmp_path_factory.mktemp("cluster"), limits=SMALL_RESERVE) as running:
        running.keep_leaders()
        asyncio.run(running.start_and_elect())
        yield running
