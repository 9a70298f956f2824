"""No process of raftbook runs the Python files of the folder in which a user has started it."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from raftbook import __version__
from raftbook.basics.child_processes import import_path, spawning
from raftbook.records.history.extent import Extent
from raftbook.records.history.lookups import FindExtent
from tests.support.single_node import single_node

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture
def users_folder(tmp_path, monkeypatch):
    """The working folder. Its files are named like modules that raftbook needs, and leave a mark if they run."""
    for name in ("signal", "random", "socket", "struct", "msgspec", "cli"):
        (tmp_path / f"{name}.py").write_text("open('was-run', 'w').close()")
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PYTHONSAFEPATH", raising=False)
    yield tmp_path
    assert not (tmp_path / "was-run").exists()


@pytest.mark.wide
async def test_the_history_process_ignores_python_files_in_the_working_folder(users_folder, monkeypatch):
    monkeypatch.setattr("raftbook.cluster.node.history_client.subprocess", subprocess)  # A real start, not a fork.
    monkeypatch.syspath_prepend(users_folder)  # As in a program that was started with `python -m`.
    async with single_node(users_folder / "data") as service:
        await service.history.ask(FindExtent(), Extent, timeout_s=60)


def test_a_multiprocessing_child_ignores_python_files_in_the_working_folder(users_folder):
    with spawning() as context:
        process = context.Process(target=int)
        process.start()
    process.join()
    assert process.exitcode == 0
    assert "PYTHONSAFEPATH" not in os.environ


def test_python_m_raftbook_ignores_python_files_in_the_working_folder(users_folder):
    command = [sys.executable, "-m", "raftbook", "--version"]
    assert subprocess.check_output(command, text=True) == f"raftbook {__version__}\n"


def test_the_import_path_is_unchanged_if_the_working_folder_is_the_project_root(monkeypatch):
    """It must not come before Python's own modules, since a user's files may be there too."""
    path = [str(Path(os.__file__).parent), str(ROOT)]
    monkeypatch.setattr(sys, "path", path)
    monkeypatch.chdir(ROOT)
    assert import_path() == path


def test_only_one_module_starts_python_processes():
    sources = [path for folder in ("raftbook", "cli") for path in (ROOT / folder).rglob("*.py")]
    starting = re.compile(r"sys\.executable|import multiprocessing")
    assert [path.name for path in sources if starting.search(path.read_text())] == ["child_processes.py"]
