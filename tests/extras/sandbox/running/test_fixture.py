"""The fixture, in a project of its own."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.system

OPTIONS = """
import pytest

@pytest.fixture(scope="session")
def raftbook_sandbox_options():
    return {"symbols": "BTCUSDT"}
"""


def test_tests_share_one_sandbox_and_a_failing_test_shows_its_orders_and_refusals(tmp_path):
    shutil.copy(Path(__file__).with_name("users_tests.py"), tmp_path / "test_bot.py")
    (tmp_path / "conftest.py").write_text(f"from cli import USERS_OWN{OPTIONS}")
    (tmp_path / "src").mkdir()
    (tmp_path / "src" / "cli.py").write_text("USERS_OWN = True")
    command = [sys.executable, "-m", "pytest", "--quiet", "-p", "no:schemathesis", "-o", "pythonpath=src"]
    told = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
    assert "1 failed, 6 passed" in told, told
    assert "bot waits: buy 0.50000 BTCUSDT limit, price 59000.00, open (0.00000 traded)" in told
    assert "NewOrder bot BTCUSDT large: insufficient_funds" in told
    assert 'the fault {"kind": "unavailable", "count": 100} affected no request' in told
