"""Tells Windows from other systems. Clients run there; nodes and their tools need Linux or macOS."""

from __future__ import annotations

import os
from typing import Final

from raftbook.errors import UnsupportedSystemError

IS_WINDOWS: Final = not hasattr(os, "getuid")
"""Of the systems that Python supports, only Windows has no user ids. Tests remove this name to act as Windows."""


def refuse_on_windows(what: str) -> None:
    """Raises UnsupportedSystemError on Windows. Call it before anything is done."""
    if IS_WINDOWS:
        raise UnsupportedSystemError(
            f"{what} does not run on Windows; use raftbook in WSL (`wsl --install`), on Linux or on macOS"
        )
