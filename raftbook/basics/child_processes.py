"""Starts Python child processes with this process's import path, and describes how a child has ended.

The working folder is left out of that path. Python would search it first, so a user's `signal.py` there would run in
place of Python's own.
"""

import multiprocessing
import os
import re
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from multiprocessing.context import SpawnContext
from pathlib import Path
from typing import Final

from raftbook.basics.systems import END_SIGNALS, IS_WINDOWS, KILL, lower_priority
from raftbook.errors import ConfigError

_SAFE_PATH: Final = "PYTHONSAFEPATH"
_NICENESS: Final = 10
_PYTHON: Final = re.compile(r"(platform-)?python[\d.]*[dtw]*(\.exe)?", re.IGNORECASE)


def find_python() -> str:
    """Returns an interpreter of this installation. `sys.executable` may be the user's program, as under uWSGI."""
    name = "python.exe" if IS_WINDOWS else f"bin/python{sys.version_info.major}.{sys.version_info.minor}"
    if not getattr(sys, "frozen", False):
        for path in (Path(sys.executable or ""), Path(sys.exec_prefix, name), Path(sys.base_exec_prefix, name)):
            if _PYTHON.fullmatch(path.name) and path.is_file():
                return str(path)
    raise ConfigError(
        f"raftbook needs a Python for its child process, but sys.executable ({sys.executable}) is a frozen or "
        "embedding program; run `raftbook instance start` or `raftbook sandbox` beside it, and use raftbook.connect()"
    )


def module_command(module: str) -> list[str]:
    """The command that runs `module`. Give it an environment from `with_import_path`."""
    return [sys.executable, "-P", "-m", module]


def with_import_path(environment: dict[str, str]) -> dict[str, str]:
    return {**environment, "PYTHONPATH": os.pathsep.join(import_path())}


def import_path() -> list[str]:
    """`sys.path` in its order. The working folder stays in it only if raftbook itself was imported from there."""
    own = Path(__file__).parents[2]
    folders = [folder for folder in map(Path, sys.path) if os.path.exists(folder)]  # noqa: PTH110 (it never raises)
    return [str(folder.absolute()) for folder in folders if folder.samefile(own) or not _is_working_folder(folder)]


def _is_working_folder(folder: Path) -> bool:
    try:
        return folder.samefile(".")
    except OSError:  # A service's user may lack permission for the folder in which the service was started.
        return False


@contextmanager
def spawning() -> Iterator[SpawnContext]:
    """Yields a `multiprocessing` context. Start its processes inside the block, which sets their environment."""
    is_set = bool(os.environ.get(_SAFE_PATH))
    os.environ[_SAFE_PATH] = "1"
    try:
        yield multiprocessing.get_context("spawn")
    finally:
        if not is_set:
            os.environ.pop(_SAFE_PATH, None)


def yield_to_parent() -> None:
    """Lowers the priority of a node's child. The node then gets the CPU first, and the OOM killer picks the child."""
    lower_priority(_NICENESS)


def leave_signals_to_parent() -> None:
    """Makes a child ignore signals to stop. If the whole group gets one, the parent handles it and ends the child."""
    for number in (signal.SIGINT, *END_SIGNALS):
        signal.signal(number, signal.SIG_IGN)


def how_it_ended(code: int) -> str:
    """Describes a child's unexpected exit, as text to follow "the process". A negative `code` is a signal."""
    if code >= 0:
        return f"failed with exit code {code}"
    kills = _kills_for_memory() if -code == KILL else 0
    if kills == 0:
        return f"was killed by signal {-code}"
    if kills is None:
        return "was killed by signal 9, perhaps for lack of memory; the kernel's log says whether that was the cause"
    count = f"the kernel counts {kills} such kills in this control group"
    return f"was killed, most likely for lack of memory ({count}); give the node more memory"


def _kills_for_memory() -> int | None:
    """Returns the number of out-of-memory kills in this control group, or None if the system does not report it."""
    with suppress(OSError, IndexError):
        group = re.findall(rb"(?m)^0::(.*)$", Path("/proc/self/cgroup").read_bytes())[0]
        events = Path(f"/sys/fs/cgroup{os.fsdecode(group)}/memory.events").read_bytes()
        return int(re.findall(rb"oom_kill (\d+)", events)[0])
    return None
