"""What differs on a slow Python, on Alpine and on macOS. The tests imitate these."""

import asyncio
import os
from types import SimpleNamespace

import google_crc32c
import pytest
from structlog.testing import capture_logs

from raftbook.basics import systems
from raftbook.serving.process import running


@pytest.mark.parametrize(("checksums", "advice"), [("c", None), ("python", "C extension")])
def test_a_slow_installation_gets_a_warning(monkeypatch, checksums, advice):
    monkeypatch.setattr(google_crc32c, "implementation", checksums)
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
