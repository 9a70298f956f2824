"""A crowd that two cores hold in real time. `python -m tests.system.crowd --help` shows how to run a larger one."""

import subprocess
import sys

import pytest

from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from tests.support.haproxy import require_haproxy
from tests.system.chaos.capabilities import probe

pytestmark = pytest.mark.long


@pytest.mark.parametrize("options", ["--count=100", "--count=50 --proxy", "--count=8 --proxy --instances"])
def test_no_order_of_a_crowd_fails_when_its_node_is_killed(options):
    require_haproxy()
    if lacking := probe().lacking_packet_filter:
        pytest.skip(lacking)
    subprocess.run([sys.executable, "-m", "tests.system.crowd", *options.split()], cwd=PROJECT_FOLDER, check=True)
