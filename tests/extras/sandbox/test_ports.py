"""Sandboxes that start at the same time get different ports."""

import subprocess
import sys
from pathlib import Path

import pytest

from raftbook.basics.listening import free_ports
from raftbook.extras.local_cluster.local_cluster import are_free

DRAW = """
import itertools, secrets, sys
from raftbook.basics.listening import LISTENING_PORTS, free_ports
draws = itertools.chain([int(sys.argv[1])], LISTENING_PORTS)
secrets.choice = lambda _: next(draws)
print(*free_ports(1))
"""


@pytest.mark.system
def test_a_reserved_port_is_not_given_to_another_process():
    (port,) = free_ports(1)
    assert int(subprocess.check_output([sys.executable, "-c", DRAW, str(port)])) != port
    assert are_free([port])


def test_a_process_keeps_at_most_128_ports_reserved():
    before = len([*Path("/dev/fd").iterdir()])
    free_ports(300)
    assert len([*Path("/dev/fd").iterdir()]) <= before + 128
