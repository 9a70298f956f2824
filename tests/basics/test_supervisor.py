"""What a process tells systemd."""

import faulthandler
import os
import socket
from contextlib import closing, suppress
from dataclasses import replace

import pytest

from raftbook.basics.supervisor import Supervisor
from raftbook.engine import CancelAll, Side
from tests.engine.exchanges import ACME, limit
from tests.support.memory_node import MemoryNode
from tests.tiers import needs_linux


@pytest.mark.parametrize(
    ("variables", "pings"),
    [({"WATCHDOG_USEC": "30000000"}, 2), ({}, 0), ({"WATCHDOG_USEC": "30000000", "WATCHDOG_PID": "1"}, 0)],
)
async def test_a_process_reports_ready_and_pings_only_a_watchdog_that_is_set_for_its_pid(variables, pings, monkeypatch):
    needs_linux("abstract sockets")
    monkeypatch.setattr(faulthandler, "enable", lambda _: None)  # pytest has its own.
    name, now_s, heard = f"raftbook-test-{os.getpid()}", 0, []
    environ = {"NOTIFY_SOCKET": f"@{name}", **variables}
    with (
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd,
        closing(Supervisor(environ, lambda: now_s)) as own,
    ):
        systemd.bind(f"\0{name}")
        own.started()
        now_s = 3
        for _ in range(100):
            own.ping()
        with suppress(BlockingIOError):
            while True:
                heard.append(systemd.recv(99, socket.MSG_DONTWAIT))
    assert (heard, environ) == ([b"READY=1", *[b"WATCHDOG=1"] * pings], {})


async def test_a_node_pings_the_watchdog_during_a_long_command():
    node, pings = MemoryNode(), []
    node._host = replace(node._host, on_long_work=lambda: pings.append(node.state.index))
    node.execute(ACME, *[limit("alice", f"b{number}", Side.BUY, 100, 1) for number in range(1_000)])
    assert (len(node.state.exchange.orders()), pings) == (1_000, [])
    node.execute(CancelAll("alice"))
    assert pings
