"""Sandboxes that start at the same time get different ports."""

import subprocess
import sys
from pathlib import Path

import pytest

from raftbook.basics.listening import free_ports
from raftbook.trials.processes.local_cluster import are_free

DRAW = """
import itertools, secrets, sys
from raftbook.basics.listening import LISTENING_PORTS, free_ports
draws = itertools.chain([int(sys.argv[1])], LISTENING_PORTS)
secrets.choice = lambda _: next(draws)
print(*free_ports(1))
"""


@pytest.mark.system
def test_another_process_does_not_take_a_port_at_which_no_node_listens_yet():
    (port,) = free_ports(1)
    assert int(subprocess.check_output([sys.executable, "-c", DRAW, str(port)])) != port
    assert are_free([port])


def test_a_process_holds_only_its_latest_ports():
    before = len([*Path("/dev/fd").iterdir()])
    free_ports(300)
    assert len([*Path("/dev/fd").iterdir()]) <= before + 128
