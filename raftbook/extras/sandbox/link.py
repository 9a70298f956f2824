"""Two-way RPC between the sandbox's controlling process (director.py) and a node: JSON lines on a socket pair."""

import asyncio
import itertools
import socket
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

import msgspec

from raftbook.errors import ProblemError, RaftbookError, UnreachableError
from raftbook.serving.server.formats.problems import problem_of

Handlers = Mapping[str, Callable[..., Awaitable[object]]]

_LONGEST_LINE_BYTES: Final = 16 << 20


class Link:
    """One end of the RPC connection to or from a sandbox node. `call` works only while `serve` is running."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._numbers = itertools.count()
        self._waiting: dict[int, asyncio.Future[list[Any]]] = {}

    @classmethod
    async def over(cls, connection: socket.socket) -> Link:
        return cls(*await asyncio.open_connection(sock=connection, limit=_LONGEST_LINE_BYTES))

    async def call(self, name: str, *arguments: object) -> Any:
        """Calls a remote handler. Raises ProblemError if it fails, or UnreachableError if its process has ended."""
        kind, content = "ended", []
        if not self._writer.is_closing():
            number = next(self._numbers)
            answer = self._waiting[number] = asyncio.get_running_loop().create_future()
            self._send("call", number, [name, arguments])
            try:
                kind, content = await answer
            finally:
                del self._waiting[number]
        if kind == "ended":
            raise UnreachableError("a process of the sandbox has ended; try again", {})
        if kind == "problem":
            raise ProblemError(*content)
        return content

    async def serve(self, handlers: Handlers) -> None:
        """Handles incoming messages until the other side ends. Propagates handler errors other than RaftbookError."""
        try:
            async with asyncio.TaskGroup() as answers:
                while (line := await self._read_line()).endswith(b"\n"):
                    kind, number, content = msgspec.json.decode(line)
                    if kind == "call":
                        answers.create_task(self._answer(number, handlers[content[0]](*content[1])))
                    elif number in self._waiting and not self._waiting[number].done():
                        self._waiting[number].set_result([kind, content])
                self.close()
        finally:
            self.close()

    async def _read_line(self) -> bytes:
        try:
            return await self._reader.readline()
        except ConnectionError:
            return b""

    async def _answer(self, number: int, work: Awaitable[object]) -> None:
        try:
            self._send("result", number, await work)
        except RaftbookError as error:
            problem = problem_of(error)
            self._send("problem", number, [problem.status, problem.code, problem.detail])

    def _send(self, kind: str, number: int, content: object) -> None:
        if not self._writer.is_closing():
            self._writer.write(msgspec.json.encode([kind, number, content]) + b"\n")

    def close(self) -> None:
        self._writer.close()
        for answer in self._waiting.values():
            if not answer.done():
                answer.set_result(["ended", None])
