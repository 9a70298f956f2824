"""The process that `Sandbox` starts. It prints one line of JSON, and runs until its parent ends it."""

import re
import sys

import msgspec

from raftbook.basics.handles import tell_error, tell_parent, until_parent_ends
from raftbook.errors import RaftbookError
from raftbook.serving.process.imports import quick_imports

with quick_imports():
    from raftbook.extras.local_cluster.local_cluster import run_until_ended
    from raftbook.extras.sandbox.director import running
    from raftbook.extras.sandbox.options import Options


async def _serve(options: Options) -> None:
    async with running(options) as director:
        notes = [note for recording in director.plan.recordings.values() for note in recording.notes]
        tell_parent({**director.announcement(), "notes": notes})
        await until_parent_ends()


def _options_in(text: str) -> Options:
    """Decodes the options, which arrive as an array. An error names the option instead of its position."""
    try:
        return msgspec.json.decode(text, type=Options)
    except msgspec.ValidationError as error:
        named = re.sub(r"\$\[(\d+)\]", lambda found: Options._fields[int(found[1])], str(error))
        raise msgspec.ValidationError(named) from None


if __name__ == "__main__":
    try:
        run_until_ended(_serve(_options_in(sys.argv[1])))
    except (RaftbookError, msgspec.ValidationError) as error:
        tell_error(error)
