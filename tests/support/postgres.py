"""A real PostgreSQL in a temporary folder, on loopback, which wants a password. It can have a real PgBouncer."""

import os
import shutil
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

import psycopg
import pytest

from raftbook.basics.listening import free_ports
from tests.support.waiting import block_until

PASSWORD = "never-in-a-log"
_USER = {"user": "nobody"} if os.geteuid() == 0 else {}
"""PostgreSQL refuses to run as root."""
INITDB = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
NEEDS_POSTGRES = pytest.mark.skipif(INITDB is None, reason="needs PostgreSQL (Debian: postgresql)")
_PGBOUNCER = shutil.which("pgbouncer") or shutil.which("/usr/sbin/pgbouncer")
NEEDS_PGBOUNCER = pytest.mark.skipif(_PGBOUNCER is None, reason="needs PgBouncer (Debian: pgbouncer)")


class Postgres:
    def __init__(self, folder: Path) -> None:
        assert INITDB, "mark this test with NEEDS_POSTGRES"
        self._programs, self._folder, (self.port,) = Path(INITDB).resolve().parent, folder, free_ports(1)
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

    def restart_as_standby(self) -> None:
        self.kill()
        (self._folder / "data/standby.signal").touch()
        self.start()

    @contextmanager
    def pooler(self):
        """Yields the URL of a pooler in transaction mode. All its clients share one session."""
        assert _PGBOUNCER, "mark this test with NEEDS_PGBOUNCER"
        (port,) = free_ports(1)
        (self._folder / "users").write_text(f'"raftbook" "{PASSWORD}"\n')
        (self._folder / "pooler.ini").write_text(
            f"[databases]\n* = host=127.0.0.1 port={self.port}\n"
            f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n"
            "auth_type = scram-sha-256\nauth_file = users\npool_mode = transaction\ndefault_pool_size = 1\n"
        )
        url = self.url.replace(f":{self.port}/", f":{port}/")
        with subprocess.Popen([_PGBOUNCER, "--quiet", "pooler.ini"], cwd=self._folder, **_USER) as process:
            try:
                block_until(lambda: psycopg.connect(url), ignoring=psycopg.OperationalError).close()
                yield url
            finally:
                process.kill()


@contextmanager
def postgres():
    with tempfile.TemporaryDirectory() as folder:
        server = Postgres(Path(folder))
        server.start()
        try:
            yield server
        finally:
            server.kill()
