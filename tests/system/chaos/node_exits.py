"""Why did a node end? Each end must be explained: by us, or by the node itself, in its log, with a reason that fits.

A node that halts keeps its promise, where something made it halt. Nothing here makes an assertion fail, or two nodes
differ, so a node that says so has found a bug; one that says nothing has one as well.
"""

import re
from dataclasses import dataclass
from typing import Final

import msgspec

from cli.display.errors import ExitCode
from raftbook.serving.process.node import EXIT_HALTED, EXIT_REFUSED
from raftbook.serving.process.running import EXIT_DONE

KILLED: Final = -9
TERMINATED: Final = -15
TAIL_LINES: Final = 12
STARTED: Final = '"event": "node started"'

_HALT: Final = '"event": "node halts"'
_TOLD: Final = "raftbook: "
_REFUSAL: Final = "raftbook: cannot "
_JOIN_FAILURES: Final = (ExitCode.FAILED, ExitCode.OUTCOME_UNKNOWN)
_TRACEBACK: Final = "Traceback (most recent call last):"
_OF_DISK: Final = re.compile(r"(raftbook\.errors\.\w*Storage\w*|OSError)\b")
_ACTION: Final = re.compile(r"cannot (sync the folder|\w+)")
_REMOVAL: Final = "NodeRemovedError: "


@dataclass(slots=True)
class Life:
    """One process of a node, from its start on; `log_offset` is where its part of the log begins."""

    number: int
    log_offset: int
    was_killed: bool = False
    was_told_to_stop: bool = False
    had_disk_fault: bool = False
    was_removed: bool = False
    """From the cluster, or it is about to be."""
    is_joining: bool = False
    """It runs `raftbook node join`, which fails while the cluster cannot take the node."""
    is_judged: bool = False


@dataclass(slots=True)
class Verdict:
    """`reason` in a few words, where the node ended by itself; `violation` where it should not have, or not so."""

    reason: str | None = None
    violation: str | None = None
    has_left: bool = False
    """It was removed from the cluster, and knows it."""


def judge(life: Life, exit_code: int, log: str) -> Verdict:
    """`log` is what the process wrote. Pure."""
    violation = _wrong_exit(life, exit_code, log) or _wrong_traceback(life, log)
    if violation is not None:
        tail = "\n".join(log.splitlines()[-TAIL_LINES:])
        return Verdict(violation=f"exit code {exit_code}: {violation}; its log ends:\n{tail}")
    if life.is_joining and exit_code in _JOIN_FAILURES:
        return Verdict(reason="could not join yet")
    if exit_code == EXIT_HALTED and (_halt_error(log) or "").startswith(_REMOVAL):
        return Verdict(reason="was removed", has_left=True)
    if exit_code in (EXIT_HALTED, EXIT_REFUSED):
        said = _halt_error(log) if exit_code == EXIT_HALTED else _refusal(log)
        action = _ACTION.search(said or "")
        verb = "halted" if exit_code == EXIT_HALTED else "refused to start"
        return Verdict(reason=f"{verb} ({action[0] if action else said})")
    return Verdict()


def _wrong_exit(life: Life, exit_code: int, log: str) -> str | None:
    if exit_code == KILLED:
        return None if life.was_killed else "killed by somebody else"
    if exit_code == TERMINATED:
        # Its handler of SIGTERM stands when it says that it has started.
        has_started = STARTED in log
        return None if life.was_told_to_stop and not has_started else "SIGTERM ended it, not the node itself"
    if exit_code == EXIT_DONE:
        return None if life.was_told_to_stop else "it stopped, though nobody had told it to"
    if exit_code == EXIT_HALTED:
        error = _halt_error(log)
        if error is None:
            return "it halted and did not say why"
        if error.startswith(_REMOVAL) and life.was_removed:
            return None
        of_disk = error.startswith(("StorageError: ", "StorageFullError: "))
        return None if of_disk and life.had_disk_fault else f"it halted without a fault that explains it: {error}"
    if life.is_joining and exit_code in _JOIN_FAILURES:
        return None if _TOLD in log else "it could not join and did not say why"
    if exit_code == EXIT_REFUSED:
        refusal = _refusal(log)
        if refusal is None:
            return "it refused to start and did not say why"
        return None if life.had_disk_fault else f"it refused to start without a fault that explains it: {refusal}"
    return "no exit code that a node has"


def _halt_error(log: str) -> str | None:
    halts = [line for line in log.splitlines() if _HALT in line]
    return str(msgspec.json.decode(halts[-1])["error"]) if halts else None


def _refusal(log: str) -> str | None:
    return next((line for line in reversed(log.splitlines()) if line.startswith(_REFUSAL)), None)


def _wrong_traceback(life: Life, log: str) -> str | None:
    """A disk that fails may end a child that writes a snapshot, which has no other way to tell. Nothing else may."""
    for block in log.split(_TRACEBACK)[1:]:
        raised = next((line for line in block.splitlines() if line and not line.startswith(" ")), "")
        if not (life.had_disk_fault and _OF_DISK.match(raised)):
            return f"an exception nobody expected: {raised}"
    return None
