"""A real PostgreSQL in a temporary folder, on loopback, which wants a password."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from raftbook.trials.processes.local_cluster import free_ports

PASSWORD = "never-in-a-log"
_USER = {"user": "nobody"} if os.geteuid() == 0 else {}
"""PostgreSQL refuses to run as root."""
_INITDB = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
NEEDS_POSTGRES = pytest.mark.skipif(_INITDB is None, reason="needs PostgreSQL (Debian: postgresql)")


class Postgres:
    def __init__(self, folder: Path) -> None:
        assert _INITDB, "mark this test with NEEDS_POSTGRES"
        self._programs, self._folder, (self.port,) = Path(_INITDB).resolve().parent, folder, free_ports(1)
        self.url = f"postgresql://raftbook:{PASSWORD}@127.0.0.1:{self.port}/postgres"
        (folder / "password").write_text(PASSWORD)
        if _USER:
            shutil.chown(folder, **_USER)
        self._run("initdb", "--no-sync", "--username=raftbook", "--pwfile=password", "--auth=scram-sha-256", "-EUTF8")

    def _run(self, program: str, *arguments: str, check: bool = True) -> None:
        command = [self._programs / program, "--pgdata=data", *arguments]
        subprocess.run(command, cwd=self._folder, stdout=subprocess.DEVNULL, check=check, timeout=120, **_USER)

    def start(self) -> None:
        self._run("pg_ctl", "start", "--log=log", "-o", f"-h 127.0.0.1 -p {self.port} -k ''")

    def kill(self) -> None:
        """All its processes end at once. The next start recovers from the write-ahead log."""
        self._run("pg_ctl", "stop", "--mode=immediate", check=False)


@contextmanager
def postgres():
    with tempfile.TemporaryDirectory() as folder:
        server = Postgres(Path(folder))
        server.start()
        try:
            yield server
        finally:
            server.kill()
