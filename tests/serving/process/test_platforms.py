"""What differs on a slow Python, on Alpine and on macOS. The tests imitate these."""

from __future__ import annotations

import asyncio
import os
from types import SimpleNamespace

import google_crc32c
import pytest
from structlog.testing import capture_logs

from raftbook.basics import systems
from raftbook.serving.process import running


@pytest.mark.parametrize(
    ("version", "checksums", "advice"),
    [
        ((3, 13, 9), "c", None),
        ((3, 14, 0), "c", "3.14.5"),
        ((3, 14, 4), "c", "3.14.5"),
        ((3, 14, 5), "c", None),
        ((3, 15, 0), "python", "C extension"),
    ],
)
def test_a_slow_installation_gets_a_warning(monkeypatch, version, checksums, advice):
    monkeypatch.setattr(google_crc32c, "implementation", checksums)
    monkeypatch.setattr(running, "sys", SimpleNamespace(version_info=(*version, "final"), modules=running.sys.modules))
    with capture_logs() as logs:
        running.warn_of_slow_python()
    assert [advice in one["fix"] for one in logs] == ([True] if advice else [])


def test_the_end_of_a_pipe_is_detected_even_if_the_loop_does_not_report_it(monkeypatch):
    monkeypatch.setattr(systems, "sys", SimpleNamespace(platform="darwin"))
    monkeypatch.setattr(systems, "_readable", lambda _: asyncio.Future())
    reading, writing = os.pipe()
    os.close(writing)
    with os.fdopen(reading), asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:
        assert runner.run(asyncio.wait_for(systems.read_when_ready(reading, 1), 20)) == b""
