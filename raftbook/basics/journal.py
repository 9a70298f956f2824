"""Marks log lines with their priority for systemd's journal, so that `journalctl -p warning` finds them."""

import os
from collections.abc import Mapping
from typing import Final, TextIO

PRIORITIES: Final = {"critical": 2, "error": 3, "warning": 4, "info": 6, "debug": 7}
"""The syslog priority of each log level."""


def is_journal(stream: TextIO, environ: Mapping[str, str]) -> bool:
    """Whether `stream` goes to systemd's journal.

    It is not enough that JOURNAL_STREAM is set: a child process inherits that variable even if its output is
    redirected.
    """
    if "JOURNAL_STREAM" not in environ:
        return False
    try:
        status = os.fstat(stream.fileno())
    except OSError:
        return False
    return environ["JOURNAL_STREAM"] == f"{status.st_dev}:{status.st_ino}"


def with_priority(text: str, level: str) -> str:
    """Prefixes each line of `text` with its priority. The journal removes the prefix."""
    return "\n".join(f"<{PRIORITIES.get(level, PRIORITIES['info'])}>{line}" for line in text.split("\n"))
