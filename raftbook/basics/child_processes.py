"""Starts Python processes that import what this one does, and nothing from the working folder.

Python looks for modules in the working folder first. A user's `signal.py` there would run in place of Python's own.
"""

from __future__ import annotations

import multiprocessing
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from multiprocessing.context import SpawnContext
from pathlib import Path
from typing import Final

_SAFE_PATH: Final = "PYTHONSAFEPATH"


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
    except OSError:  # The user of a service may not enter the folder in which it was started.
        return False


@contextmanager
def spawning() -> Iterator[SpawnContext]:
    """A context of `multiprocessing`. Start its processes inside the block, since they read the environment."""
    is_set = bool(os.environ.get(_SAFE_PATH))
    os.environ[_SAFE_PATH] = "1"
    try:
        yield multiprocessing.get_context("spawn")
    finally:
        if not is_set:
            os.environ.pop(_SAFE_PATH, None)
