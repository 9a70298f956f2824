"""Gives a participant its own address. `python -m tests.system.crowd.own_address ADDRESS ...` runs `raftbook ...`."""

import socket
import sys
from contextvars import ContextVar
from importlib.metadata import entry_points

from raftbook.basics import dialling

_address: ContextVar[str | None] = ContextVar("address", default=None)


def dial_from(address: str) -> None:
    """Applies to the current task, and to those that it starts."""
    _address.set(address)
    dialling._Socket.connect = _connect


def _connect(sock: socket.socket, target) -> None:
    if address := _address.get():
        sock.bind((address, 0))
    socket.socket.connect(sock, target)


if __name__ == "__main__":
    dial_from(sys.argv.pop(1))
    (command,) = entry_points(group="console_scripts", name="raftbook")
    sys.exit(command.load()())
