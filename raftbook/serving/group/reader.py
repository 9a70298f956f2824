"""Reads a roster in a process of its own. A small workbook can fill all memory, and that must not end a node."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from contextlib import suppress
from typing import Final

import msgspec

from raftbook.basics.child_processes import how_it_ended, module_command, with_import_path, yield_to_parent
from raftbook.errors import InvalidCommandError
from raftbook.serving.group.roster import Roster, read_roster

_TIMEOUT_S: Final = 30
_MEMORY_BYTES: Final = 1 << 30
_Arguments = tuple[bytes, dict[str, int], list[str], str | None, list[str], list[str]]


async def read_roster_apart(
    data: bytes, assets: dict[str, int], for_all: list[str], sheet: str | None, columns: list[str], imported: list[str]
) -> Roster:
    """As `read_roster`."""
    process = await asyncio.create_subprocess_exec(
        *module_command("raftbook.serving.group.reader"),
        env=with_import_path(dict(os.environ)),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.DEVNULL,
    )
    arguments: _Arguments = (data, assets, for_all, sheet, columns, imported)
    output = b""
    try:
        with suppress(TimeoutError):
            async with asyncio.timeout(_TIMEOUT_S):
                output, _ = await process.communicate(msgspec.msgpack.encode(arguments))
    finally:
        if (code := process.returncode) is None:
            process.kill()
        await process.wait()
    if code == -signal.SIGKILL:
        raise InvalidCommandError(f"the process that read the roster {how_it_ended(code)}")
    if process.returncode:
        raise InvalidCommandError(
            "the roster is too large or damaged; copy its rows into a new sheet, or save it as CSV"
        )
    answer: Roster | str = msgspec.msgpack.decode(output, type=Roster | str)
    if isinstance(answer, str):
        raise InvalidCommandError(answer)
    return answer


def main() -> None:
    import resource  # noqa: PLC0415 (`in_memory` imports this file on Windows too)

    yield_to_parent()
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    with suppress(ValueError):  # The limit is lower already, or the system has none.
        resource.setrlimit(resource.RLIMIT_AS, (_MEMORY_BYTES, _MEMORY_BYTES))
    answer: Roster | str
    try:
        answer = read_roster(*msgspec.msgpack.decode(sys.stdin.buffer.read(), type=_Arguments))
    except InvalidCommandError as error:
        answer = str(error)
    sys.stdout.buffer.write(msgspec.msgpack.encode(answer))


if __name__ == "__main__":
    main()
