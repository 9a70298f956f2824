"""SQLite's command line, in a build that can run `.recover`. `.ci/install-test-tools` installs one."""

import os
import re
import subprocess
from pathlib import Path
from typing import Final

import pytest

from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER

_CACHE: Final = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
_PATH: Final = f"{_CACHE}/raftbook/sqlite/bin:{os.environ['PATH']}"


def _run(commands: str, folder: Path) -> subprocess.CompletedProcess[str]:
    words = ["bash", "-e", "-o", "pipefail", "-c", commands]
    return subprocess.run(words, cwd=folder, env={"PATH": _PATH}, capture_output=True, text=True, check=False)


def require_sqlite() -> None:
    if _run("sqlite3 :memory: 'SELECT count(*) FROM sqlite_dbpage'", PROJECT_FOLDER).returncode:
        pytest.skip("needs SQLite with .recover; run .ci/install-test-tools")


def recover_as_documented(folder: Path) -> None:
    """Runs the manual's commands in the folder of a history. They make `adopted.sqlite` of the damaged file."""
    manual = (PROJECT_FOLDER / "docs" / "operating" / "history.md").read_text()
    (commands,) = [block for block in re.findall(r"```bash\n(.*?)```", manual, re.DOTALL) if ".recover" in block]
    done = _run(commands, folder)
    assert (done.returncode, done.stderr) == (0, "")
