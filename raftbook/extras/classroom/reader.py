"""Reads a roster in a child process. A small workbook can expand to fill all memory, which must not kill a node."""

import asyncio
import os
import signal
import sys
from contextlib import suppress
from functools import partial
from typing import Annotated, Final
lazy import resource

import msgspec

from raftbook.basics.child_processes import how_it_ended, module_command, with_import_path, yield_to_parent
from raftbook.basics.systems import CAN_LIMIT_MEMORY
from raftbook.errors import InvalidCommandError
from raftbook.extras.classroom.naming import Naming, read_group
from raftbook.extras.classroom.people import Roster
from raftbook.extras.classroom.pseudonyms import GivenHashes
lazy from raftbook.extras.classroom.roster import read_roster

_TIMEOUT_S: Final = 30
_MEMORY_BYTES: Final = 1 << 30


class RosterFile(msgspec.Struct, kw_only=True, forbid_unknown_fields=True):
    """A roster to read: `file` is a table or a workbook. `deposits` are amounts for everybody, such as 1000USD.

    `columns` name the columns that identify a person, such as name=identifier. `encoding` is for text that is not
    Unicode. `naming`, `namesakes` and `used_accounts` are as the options of `raftbook account import`.

    Pseudonyms need `hashes`, since the node never sees the secret from which they are derived. Start
    with an empty `hashes`. While the answer lists texts in `to_hash`, add their hashes and ask again. The hash of a
    text is the first 10 hexadecimal digits of the HMAC-SHA256 of `raftbook-pseudonym-v1`, a line feed and the text,
    with the secret of the admin key.
    """

    file: bytes
    deposits: list[str] = []
    sheet: str | None = None
    columns: list[str] = []
    encoding: str | None = None
    naming: Naming = None
    namesakes: bool = False
    used_accounts: bool = False
    hashes: dict[str, Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{10}$", max_length=10)]] | None = None


async def read_roster_apart(given: RosterFile, assets: dict[str, int], imported: set[str]) -> Roster:
    """Runs `read_group` in a child process."""
    if not CAN_LIMIT_MEMORY:
        raise InvalidCommandError("a node on this system reads no roster; use `raftbook account import`")
    process = await asyncio.create_subprocess_exec(
        *module_command("raftbook.extras.classroom.reader"),
        env=with_import_path(dict(os.environ)),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.DEVNULL,
    )
    output = b""
    try:
        with suppress(TimeoutError):
            async with asyncio.timeout(_TIMEOUT_S):
                output, _ = await process.communicate(msgspec.msgpack.encode((given, assets, imported)))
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
    yield_to_parent()
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    with suppress(ValueError):  # The limit is already lower, or the system does not support it.
        resource.setrlimit(resource.RLIMIT_AS, (_MEMORY_BYTES, _MEMORY_BYTES))
    answer: Roster | str
    given, assets, imported = msgspec.msgpack.decode(
        sys.stdin.buffer.read(), type=tuple[RosterFile, dict[str, int], set[str]]
    )
    read = partial(read_roster, given.file, assets, given.deposits, given.sheet, given.columns, encoding=given.encoding)
    hashes = GivenHashes(given.hashes or {})
    try:
        answer = read_group(read, imported, None if given.hashes is None else hashes, given.naming, given.namesakes)
    except InvalidCommandError as error:
        answer = str(error)
    if hashes.missing:  # The answer was built with placeholders, so discard it and ask for the missing hashes.
        answer = Roster(people=[], notes=[], to_hash=sorted(hashes.missing))
    sys.stdout.buffer.write(msgspec.msgpack.encode(answer))


if __name__ == "__main__":
    main()
