"""Tells systemd's journal the priority of a line, so that `journalctl -p warning` finds it."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Final, TextIO

PRIORITIES: Final = {"critical": 2, "error": 3, "warning": 4, "info": 6, "debug": 7}
"""The numbers of syslog, by log level."""


def is_journal(stream: TextIO, environ: Mapping[str, str]) -> bool:
    """Whether `stream` leads to the journal. A process inherits the variable even if its output goes elsewhere."""
    if "JOURNAL_STREAM" not in environ:
        return False
    try:
        status = os.fstat(stream.fileno())
    except OSError:
        return False
    return environ["JOURNAL_STREAM"] == f"{status.st_dev}:{status.st_ino}"


def with_priority(text: str, level: str) -> str:
    """`text` with a prefix before each line. The journal removes it."""
    return "\n".join(f"<{PRIORITIES.get(level, PRIORITIES['info'])}>{line}" for line in text.split("\n"))
