"""HAProxy before three nodes, with the configuration that we ship."""

import asyncio
import contextlib
import os
import re
import shutil
import socket
from typing import TYPE_CHECKING

import pytest

from raftbook.basics.listening import free_ports
from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence
    from pathlib import Path

    from raftbook.security.certificate_files import CertificateFolder


def require_haproxy() -> str:
    """Returns the path of the program, or skips the test."""
    program = shutil.which("haproxy", path=f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin")
    if program is None:
        pytest.skip("needs HAProxy (Debian: apt-get install haproxy)")
    return program


@contextlib.asynccontextmanager
async def behind_haproxy(
    nodes: Sequence[str],
    folder: Path,
    certificates: CertificateFolder,
    *,
    ca_file: str | None = None,
    node_ids: Sequence[str] = ("n1", "n2", "n3"),
    changes: Sequence[tuple[str, str]] = (),
    port: int = 0,
    feed_port: int = 0,
) -> AsyncIterator[int]:
    """The port of loopback on which it serves these nodes (HOST:PORT) over TLS, with the certificate `proxy`.

    With `feed_port`, the fourth of `nodes` is an observer, which is served there.
    `ca_file` is that of the nodes, if they use TLS. The log is haproxy.log in `folder`.
    Start the nodes first. HAProxy uses a node until its first check fails, and then leaves it out for two seconds.
    """
    program = require_haproxy()
    port = port or free_ports(1, besides={int(node.rpartition(":")[2]) for node in nodes})[0]
    public, settings, log = folder / "exchange.pem", folder / "haproxy.cfg", folder / "haproxy.log"
    public.write_text(certificates.certificate_file("proxy").read_text() + certificates.key_file("proxy").read_text())
    text = re.sub(r"(?m)^ *(log|user|group) .*\n", "", (PROJECT_FOLDER / "deploy" / "haproxy.cfg").read_text())
    for shipped, ours in (
        (":::443 v4v6", f"127.0.0.1:{port}"),
        (":::8443 v4v6", f"127.0.0.1:{feed_port}"),
        ("/etc/haproxy/exchange.pem", str(public)),
        ("/etc/haproxy/ca.pem", ca_file) if ca_file else (" ssl verify required ca-file /etc/haproxy/ca.pem", ""),
        *((f"10.0.0.{number}:8101", node) for number, node in enumerate(nodes, 1)),
        *changes,
    ):
        assert shipped in text, f"the configuration has no {shipped}"
        text = text.replace(shipped, ours)
    settings.write_text(re.sub(r"\bn([123])\b", lambda found: node_ids[int(found[1]) - 1], text))
    environment = {**os.environ, "OBSERVERS": "1" if feed_port else ""}
    with log.open("w") as output:
        # Linux shares the processors among sessions. Without its own, the checks time out on a busy machine.
        process = await asyncio.create_subprocess_exec(
            program, "-db", "-n", "200", "-f", str(settings), stderr=output, env=environment, start_new_session=True
        )

    def listens() -> bool:
        assert process.returncode is None
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    try:
        await until(listens)
        yield port
    except Exception:
        print(log.read_text())
        raise
    finally:
        if process.returncode is None:
            process.terminate()
        await process.wait()
