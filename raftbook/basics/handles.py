"""The parent's and the child's side of a helper process for a user's program, as in `Sandbox` and `Instance`.

The child prints a line of JSON when it is ready, and a line with `error` when it fails. It exits when a byte arrives on
its standard input.
"""

import json
import os
import subprocess
import sys
import threading
from contextlib import suppress
from typing import Any, Final
lazy import asyncio

from raftbook import errors
from raftbook.basics.child_processes import find_python, module_command, with_import_path
from raftbook.basics.systems import IS_WINDOWS, OWN_GROUP, read_when_ready

_PARENT: Final = "PARENT_OF_RAFTBOOK"
_POLL_S: Final = 0.2


class Child:
    """Runs `module` in a process that Ctrl-C does not reach."""

    def __init__(self, module: str, arguments: list[str], environment: dict[str, str]) -> None:
        self._parent_id = os.getpid()
        self._ending = threading.Lock()
        self._rest: bytes | None = None
        self.process = subprocess.Popen(  # noqa: S603 (it runs our own module)
            [find_python(), *module_command(module)[1:], *arguments],
            env=with_import_path({**environment, _PARENT: str(self._parent_id)}),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
            **OWN_GROUP,
        )

    @property
    def is_own(self) -> bool:
        """Whether this process started the child. It is False in a fork, which must not end the child."""
        return os.getpid() == self._parent_id

    def ask(self, question: bytes = b"") -> dict[str, Any]:
        """Writes `question`, and waits for the child's next line. Returns {} if the child has ended without one."""
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        if question:  # On Windows, an empty write looks like the end of the input.
            with suppress(OSError):
                self.process.stdin.write(question)
        return dict(json.loads(self.process.stdout.readline() or "{}"))

    def end(self, timeout_s: float) -> dict[str, Any]:
        """Asks the child to exit, and kills it after the timeout.

        Returns the child's last unread line, or {}. A repeated call returns the same.
        """
        with self._ending:
            if self._rest is None:
                try:  # Send a byte instead of just closing the pipe, which a fork may hold open.
                    self._rest, _ = self.process.communicate(b"\n", timeout_s)
                except subprocess.TimeoutExpired:
                    self.process.kill()
                    self._rest, _ = self.process.communicate()
        with suppress(IndexError, ValueError):  # An interrupted `ask` may have consumed half of the line.
            return dict(json.loads(self._rest.splitlines()[-1]))
        return {}


def error_in(line: dict[str, Any]) -> errors.RaftbookError:
    """Rebuilds the error that the child has passed to `tell_error`."""
    error = errors.without_init(getattr(errors, line["kind"]), line["error"])
    vars(error).update(line["fields"])
    return error


# The functions that run in the child.


def tell_parent(line: dict[str, Any]) -> None:
    with suppress(OSError), open(sys.stdout.fileno(), "wb", closefd=False) as output:  # The parent may be gone.
        output.write(json.dumps(line, default=str).encode() + b"\n")


def tell_error(error: Exception) -> None:
    kind = next((one for one in type(error).__mro__ if one.__module__ == errors.__name__), errors.RaftbookError)
    tell_parent({"error": str(error), "kind": kind.__name__, "fields": vars(error)})


def read_question() -> bytes:
    """Reads the line from `Child.ask`. It reads no further, so that `until_parent_ends` gets the next byte."""
    with open(sys.stdin.fileno(), "rb", 0, closefd=False) as questions:
        return questions.readline()


async def until_parent_ends() -> None:
    """Returns when the parent calls `Child.end`, or is gone."""
    if IS_WINDOWS:  # Windows has no fork, so standard input closes when the parent exits.
        await read_when_ready(sys.stdin.fileno(), 1)
        return
    # The direct parent may be only a launcher. So the loop also checks the process that the environment names.
    first_id = os.getppid()
    reading = asyncio.create_task(read_when_ready(sys.stdin.fileno(), 1))
    try:
        # Also poll the parent: if it is killed, one of its forks may keep the input open.
        while not reading.done() and os.getppid() == first_id and _exists(int(os.environ[_PARENT])):
            await asyncio.wait((reading,), timeout=_POLL_S)
    finally:
        reading.cancel()


def _exists(process_id: int) -> bool:
    with suppress(OSError):
        os.kill(process_id, 0)
        return True
    return False
