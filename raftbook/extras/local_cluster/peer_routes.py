"""Redirects a process's outgoing connections through proxies, without changing its configuration.

Run as a module, it installs the redirects and then runs `python -m cli`. The `raftbook` command never installs them.
This file imports nothing from raftbook, since tests also use it with earlier releases.
"""

import asyncio
import importlib
import json
import os
import runpy
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

VARIABLE: Final = "TRIAL_PEER_ROUTES"


def environment_for(routes: Mapping[int, int]) -> dict[str, str]:
    """Returns the variables for a process whose connections to port N should go to port `routes[N]`."""
    return {VARIABLE: json.dumps(routes)}


def install() -> None:
    """Installs the port redirects from the environment variable. Call it before the process opens a connection."""
    if VARIABLE not in os.environ:
        return
    _route(asyncio.SelectorEventLoop)
    with suppress(ImportError):
        _route(importlib.import_module("uvloop").Loop)


def _route(loop_class: Any) -> None:
    routes, connect = json.loads(os.environ[VARIABLE]), loop_class.sock_connect

    def connect_through(loop: object, sock: object, address: tuple[Any, ...]) -> Any:
        host, port, *rest = address
        return connect(loop, sock, (host, routes.get(str(port), port), *rest))

    loop_class.sock_connect = connect_through


if __name__ == "__main__":
    install()
    runpy.run_module("cli", run_name="__main__")
