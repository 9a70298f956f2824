"""FIX engines that others wrote, behind one interface. Messages are text, with `|` between the fields.

An engine tells what happens in lines. `logon` is a Logon that has succeeded, `got|…` a message that its program gets,
`admin|…` a message of the session that it receives, and `sent|…` one that it sends.
"""

import asyncio
import json
import os
import re
import signal
import socket
import ssl
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from itertools import count
from pathlib import Path
from typing import Final

import simplefix

from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from tests.support.fix_text import has, stamp
from tests.system.clients import POLL_S
from tests.system.fix_engines.installation import DICTIONARY, HERE, NODE_MODULES, QUICKFIX
from tests.system.system_cluster import DEADLINE_S, SystemCluster

LINES_SHOWN: Final = 60
MOST_LOGONS: Final = 5
NEW_DAY_AT: Final = time.strftime("%H:%M:%S", time.gmtime(time.time() - 60))
"""QuickFIX forgets its session then. With the manual's time, a run could meet that moment."""


class Engine(ABC):
    def __init__(self) -> None:
        self.lines: list[str] = []
        self._reading = asyncio.create_task(self._read())

    @abstractmethod
    def send(self, request: str) -> None: ...

    @abstractmethod
    async def _read(self) -> None:
        """Appends to `lines` until the engine ends."""

    @property
    def rejects(self) -> list[str]:
        """Of both sides."""
        return [line for line in self.lines if has(line, "35=3") or has(line, "35=j")]

    async def expect(self, wanted: str, since: int = 0, *, unless: str | None = None) -> str:
        """Waits for a line with these fields, or for the line `unless`, from the line `since` on."""
        deadline = asyncio.get_running_loop().time() + DEADLINE_S
        while not (found := [line for line in self.lines[since:] if has(line, wanted) or line == unless]):
            if self._reading.done():
                self._reading.result()
            may_come = not self._reading.done() and asyncio.get_running_loop().time() < deadline
            assert may_come, "\n".join([f"{wanted} did not come after:", *self._last_lines()])
            await asyncio.sleep(POLL_S)
        return found[0]

    def _last_lines(self) -> list[str]:
        return [line for line in self.lines if not has(line, "35=0")][-LINES_SHOWN:]

    async def ask(self, request: str, *answers: str) -> None:
        since = len(self.lines)
        self.send(request)
        for answer in answers:
            await self.expect(f"got|{answer}", since)

    async def catch_up(self) -> None:
        """Waits for the reports that its node knows. The answer to a question follows them."""
        for _ in range(MOST_LOGONS):
            since = len(self.lines)
            self.send(f"35=H|11=caught-up-{since}|55=ACME|54=1")
            # An answer is never resent, so it is lost with its connection.
            if await self.expect(f"got|150=I|11=caught-up-{since}", since, unless="logon") != "logon":
                return
        raise AssertionError("\n".join(["it logs on again and again:", *self._last_lines()]))


class Program(Engine):
    """A driver, which sends the lines of its input and logs out at their end."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        super().__init__()
        self.process = process

    def send(self, request: str) -> None:
        self.process.stdin.write(f"{request}|\n".encode())

    async def _read(self) -> None:
        async for line in self.process.stdout:
            self.lines.append(line.decode().rstrip("\n"))

    async def log_out(self) -> None:
        since = len(self.lines)
        self.process.stdin.close()
        await self.expect("admin|35=5", since)


@asynccontextmanager
async def _running(folder: Path, *command: str | Path, **variables: str) -> AsyncIterator[Program]:
    pipes = {"stdin": asyncio.subprocess.PIPE, "stdout": asyncio.subprocess.PIPE}
    process = await asyncio.create_subprocess_exec(*command, cwd=folder, env=os.environ | variables, **pipes)
    program = Program(process)
    try:
        await program.expect("logon")
        yield program
    finally:
        if process.returncode is None:
            process.kill()
        process.stdin.close()
        await process.wait()


def quickfix(cluster: SystemCluster, sender: str, target: str = "RAFTBOOK", **changes: str):
    """Runs QuickFIX with the settings of the manual, which turn validation on, and with these `changes`."""
    text = re.search(r"```ini\n(.*?)```", (PROJECT_FOLDER / "docs" / "fix.md").read_text(), re.DOTALL)[1]
    assert "UseDataDictionary=Y" in text
    text = re.sub(r"=910(\d)\n", lambda port: f"={cluster.config.fix_address(f'n{port[1]}').port}\n", text)
    changes |= {"SenderCompID": sender, "TargetCompID": target, "DataDictionary": str(DICTIONARY.path)}
    changes |= {"StartTime": NEW_DAY_AT, "EndTime": NEW_DAY_AT}
    kept = [line for line in text.splitlines() if line.partition("=")[0] not in changes]
    folder = cluster.folder / f"quickfix-{sender}-{target}"
    folder.mkdir(exist_ok=True)
    (folder / "settings").write_text("\n".join([*kept, *(f"{name}={value}" for name, value in changes.items()), ""]))
    return _running(folder, QUICKFIX.path, "settings", DICTIONARY.path)


def node_of_quickfix(cluster: SystemCluster, program: Program) -> str:
    """The node that it has dialed last."""
    port = int(re.findall(r"^event\|Connecting to \S+ on port (\d+)", "\n".join(program.lines), re.MULTILINE)[-1])
    return next(node_id for node_id in cluster.node_ids if cluster.config.fix_address(node_id).port == port)


def jspurefix(cluster: SystemCluster, node_id: str, logon: Mapping[str, str]):
    """Runs jspurefix with TLS and a file store. `logon` is what `raftbook fix password` prints."""
    address = cluster.config.fix_address(node_id)
    tcp = {"host": address.host, "port": address.port, "tls": {"rejectUnauthorized": True}}
    description = {
        "application": {"type": "initiator", "name": "driver", "protocol": "ascii", "dictionary": "qf44", "tcp": tcp},
        "store": {"type": "file", "directory": str(cluster.folder / "jspurefix")},
        "BeginString": "FIX.4.4",
        "SenderCompId": logon["sender"],
        "TargetCompID": logon["target"],
        "Username": logon["username"],
        "Password": logon["password"],
        "HeartBtInt": 30,
        "ResetSeqNumFlag": False,
    }
    command = ("node", HERE / "jspurefix_driver.js", json.dumps(description))
    variables = {"NODE_PATH": str(NODE_MODULES.path), "NODE_EXTRA_CA_CERTS": cluster.config.security.ca_file}
    return _running(cluster.folder, *command, **variables)


async def freeze_jspurefix(cluster: SystemCluster, program: Program) -> None:
    """It stores its numbers after it has sent a message, and empties their file first. It must not stop in between."""
    next_number = 1 + sum(line.startswith("sent|") for line in program.lines)
    async with asyncio.timeout(DEADLINE_S):
        while True:
            program.process.send_signal(signal.SIGSTOP)
            await asyncio.sleep(POLL_S)
            (numbers,) = (cluster.folder / "jspurefix").glob("*.seqnums")
            if numbers.read_text().split()[:1] == [str(next_number)]:
                return
            program.process.send_signal(signal.SIGCONT)
            await asyncio.sleep(POLL_S)


class HandWritten(Engine):
    """simplefix writes and reads its messages. It knows no rules of sessions."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, logon: Mapping[str, str]) -> None:
        super().__init__()
        self._reader, self._writer, self._logon, self._numbers = reader, writer, logon, count(1)

    def send(self, request: str) -> None:
        message = simplefix.FixMessage()
        message.append_strings(["8=FIX.4.4", f"49={self._logon['sender']}", f"56={self._logon['target']}"])
        message.append_pair(34, next(self._numbers))
        message.append_pair(52, stamp(time.time()))
        message.append_strings(request.split("|"))
        self._writer.write(message.encode())

    async def _read(self) -> None:
        parser = simplefix.FixParser()
        while data := await self._reader.read(1 << 16):
            parser.append_buffer(data)
            while (message := parser.get_message()) is not None:
                assert message.encode() == message.encode(raw=True), "BodyLength or CheckSum is wrong"
                assert int(message.get(34)) == len(self.lines) + 1
                self.lines.append(f"got|{message}")


@asynccontextmanager
async def hand_written(cluster: SystemCluster, node_id: str, logon: Mapping[str, str]) -> AsyncIterator[HandWritten]:
    """Logs on with TLS, and logs out at the end. `logon` is what `raftbook fix password` prints."""
    address = cluster.config.fix_address(node_id)
    tls = ssl.create_default_context(cafile=cluster.config.security.ca_file)
    reader, writer = await asyncio.open_connection(address.host, address.port, ssl=tls)
    try:
        engine = HandWritten(reader, writer, logon)
        await engine.ask(f"35=A|98=0|108=3600|553={logon['username']}|554={logon['password']}", "35=A")
        yield engine
        await engine.ask("35=5", "35=5")
    finally:
        writer.transport.abort()


def order(name: str, side: int, quantity: int = 2, price: int = 100) -> str:
    return f"35=D|11={name}|55=ACME|54={side}|38={quantity}|40=2|44={price}|59=1"


async def trade(engine: Engine) -> None:
    """An order, a replace, a fill, a cancel and two refusals. The book is empty before and after."""
    await engine.ask(order("a", 1), "150=0|11=a|151=2")
    await engine.ask("35=G|11=b|41=a|55=ACME|54=1|40=2|38=5", "150=5|11=b|41=a|151=5")
    await engine.ask(order("c", 2), "150=F|11=c|39=2|32=2|31=100.00|851=2", "150=F|11=b|39=1|151=3|851=1")
    await engine.ask("35=F|11=d|41=b|55=ACME|54=1", "150=4|11=d|41=b|14=2")
    await engine.ask("35=F|11=e|41=d|55=ACME|54=1", "35=9|11=e|102=0")
    await engine.ask(order("f", 5), "150=8|11=f|103=11")
    assert not engine.rejects


async def serve_fix(cluster: SystemCluster) -> None:
    """Starts the nodes that are down. Returns when all accept FIX clients."""
    for node_id in cluster.node_ids:
        if not cluster.is_running(node_id):
            cluster.start(node_id)

    def all_listen(statuses):
        is_ready = all(status and status["ready"] and status["role"] != "learner" for status in statuses.values())
        return (is_ready and all(map(listens, cluster.node_ids))) or None

    def listens(node_id: str) -> bool:
        with socket.socket() as probe:
            address = cluster.config.fix_address(node_id)
            return probe.connect_ex((address.host, address.port)) == 0

    await cluster.wait_until(all_listen, deadline_s=DEADLINE_S, awaited="all nodes to accept FIX clients")
