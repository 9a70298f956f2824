"""What a node imports at its start."""

from __future__ import annotations

import subprocess
import sys

import pytest

CODE = """
import gc, sys
from raftbook.serving.process.imports import quick_imports
with quick_imports():
    import raftbook.serving.process.node
print(*sys.modules)
assert gc.isenabled()
import rich.console
"""


@pytest.mark.system
def test_a_sandbox_loads_no_colours():
    code = "import sys, raftbook.sandbox.__main__; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, timeout=60)
    assert {"httpx", "pygments", "rich"} & set(loaded.stdout.split()) == {"httpx"}


@pytest.mark.wide
def test_a_node_loads_no_client_no_colours_no_certificates_and_no_door_that_is_off():
    loaded = subprocess.run([sys.executable, "-c", CODE], capture_output=True, text=True, check=True, timeout=60)
    unwanted = {
        "cryptography.x509",
        "httpx",
        "rich",
        "raftbook.client",
        "raftbook.serving.doors.binance.door",
        "raftbook.serving.doors.fix.door",
    }
    assert not unwanted & set(loaded.stdout.split())
