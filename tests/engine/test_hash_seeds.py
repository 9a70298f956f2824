"""The engine's results do not depend on Python's hash seed."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

import raftbook

PROJECT_ROOT = Path(raftbook.__file__).parents[1]
DIGEST_PROGRAM = """
import hashlib
from raftbook.engine import Entry, Exchange, Run
from raftbook.extras.simulator.workload import OrderFlow

flow = OrderFlow(7, symbols=("ACME", "BTC", "ETH"), accounts=("alice", "bob", "carol"))
exchange, digest = Exchange(closed_orders_kept=100), hashlib.sha256()
commands = [*flow.instruments(), *(next(flow) for _ in range(5_000))]
for index, first in enumerate(range(0, len(commands), 10), start=1):
    batch = tuple(commands[first:first + 10])
    digest.update(repr(exchange.apply(index, Entry(index, (Run("n1.1", first + 1, batch),)))).encode())
digest.update(repr(exchange.to_snapshot()).encode())
exchange.check()
print(digest.hexdigest())
"""


@pytest.mark.system
def test_one_log_gives_one_digest_under_every_hash_seed():
    digests = [
        subprocess.run(
            [sys.executable, "-c", DIGEST_PROGRAM],
            env={**os.environ, "PYTHONHASHSEED": seed},
            cwd=PROJECT_ROOT,
            capture_output=True,
            text=True,
            check=True,
            timeout=60,
        ).stdout
        for seed in ("0", "1", "2", "4294967295")
    ]
    assert len(digests[0]) == 65
    assert digests == digests[:1] * 4
