"""Leads a node to its peers through proxies. As of a real network, its configuration knows nothing of that.

As a program, it is `python -m cli` with such a network around it.
"""

from __future__ import annotations

import json
import os
import runpy
import sys
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Mapping

VARIABLE: Final = "TEST_PEER_ROUTES"


def environment_for(routes: Mapping[int, int]) -> dict[str, str]:
    """For a node whose connections to the peer port N are to lead to the port `routes[N]` instead."""
    return {VARIABLE: json.dumps({str(port): other for port, other in routes.items()})}


def install() -> None:
    """In a new process, before it becomes a node."""
    if VARIABLE not in os.environ:
        return
    from uvloop import Loop  # noqa: PLC0415 (others load less)

    routes = json.loads(os.environ[VARIABLE])
    connect = Loop.sock_connect

    def connect_through(self, sock, address):
        host, port = address
        return connect(self, sock, (host, routes.get(str(port), port)))

    Loop.sock_connect = connect_through


if __name__ == "__main__":
    install()
    sys.argv = ["raftbook", *sys.argv[1:]]
    runpy.run_module("cli", run_name="__main__", alter_sys=False)
