"""The process that `Sandbox` starts. It prints one line of JSON, and runs until its standard input ends."""

from __future__ import annotations

import sys

import msgspec

from raftbook.basics.systems import read_when_ready
from raftbook.errors import RaftbookError
from raftbook.serving.process.imports import quick_imports

with quick_imports():
    from raftbook.sandbox.director import running
    from raftbook.sandbox.options import Options
    from raftbook.trials.processes.local_cluster import run_until_ended


def _tell(document: object) -> None:
    sys.stdout.buffer.write(msgspec.json.encode(document) + b"\n")
    sys.stdout.flush()


async def _serve(options: Options) -> None:
    async with running(options) as director:
        notes = [note for recording in director.plan.recordings.values() for note in recording.notes]
        _tell({**director.announcement(), "notes": notes})
        await read_when_ready(sys.stdin.fileno(), 1)


if __name__ == "__main__":
    try:
        run_until_ended(_serve(msgspec.json.decode(sys.argv[1], type=Options)))
    except (RaftbookError, msgspec.ValidationError) as error:
        _tell({"error": str(error)})
