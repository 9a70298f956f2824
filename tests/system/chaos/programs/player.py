"""Plays programs against the client. It uses only the public API, since earlier releases run it too.

Its argument is a file with lanes of jobs. The lanes run at the same time. Each job runs in a process of its own, and
writes what it sees into its file, as lines of JSON. An `End` there is a fault that the program itself has found.
"""

import asyncio
import faulthandler
import gc
import os
import sys
import traceback
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from tests.system.chaos.programs.awaiting import AwaitingPlay
from tests.system.chaos.programs.blocking import BlockingPlay
from tests.system.chaos.programs.play import Job

if TYPE_CHECKING:
    from collections.abc import Callable

HANGS_AFTER_S: Final = 150


def in_child(work: Callable[[], object]) -> int:
    if (child := os.fork()) == 0:
        try:
            work()
        except BaseException:  # noqa: BLE001 (the child must not return to its parent's code)
            traceback.print_exc()
        os._exit(0)
    return child


def play(job: Job) -> None:
    for stream, suffix in ((sys.stdout, ".json"), (sys.stderr, ".log")):
        os.dup2(os.open(job.file + suffix, os.O_WRONLY | os.O_CREAT | os.O_APPEND), stream.fileno())
    faulthandler.dump_traceback_later(HANGS_AFTER_S, exit=True)
    (BlockingPlay if job.program.is_blocking else AwaitingPlay)(job).run()


def play_all(lane: list[Job]) -> None:
    for job in lane:
        os.waitpid(in_child(partial(play, job)), 0)


def warm_up(job: Job) -> None:
    """Imports what the client imports late, so that no job pays for it."""
    asyncio.run(AwaitingPlay(job).new_client().aclose())
    gc.freeze()


if __name__ == "__main__":
    lanes = msgspec.json.decode(Path(sys.argv[1]).read_bytes(), type=list[list[Job]])
    warm_up(lanes[0][0])
    for child in [in_child(partial(play_all, lane)) for lane in lanes]:
        os.waitpid(child, 0)
