"""When a copy of the history gives way to orders."""

from __future__ import annotations

import sys

import pytest

from raftbook.serving.desk import pressure
from raftbook.serving.desk.pressure import Pressure, Usage, usage_now

START = Usage(at_s=100.0, commands=10**6, loop_s=50.0, busy_ticks=7_000, ticks=9_000)


def after(usage, seconds, *, per_s, loop, machine):
    ticks = 0 if machine is None else round(200 * seconds)
    more = (seconds, round(per_s * seconds), loop * seconds, round((machine or 0) * ticks), ticks)
    return Usage(*map(sum, zip(usage, more, strict=True)))


@pytest.mark.parametrize(
    ("per_s", "loop", "machine", "is_high"),
    [
        pytest.param(20_000, 0.3, 0.9, True, id="a burst on a machine that others share"),
        pytest.param(20_000, 0.9, 0.2, True, id="a burst at a leader with many cores"),
        pytest.param(20_000, 0.6, 0.4, False, id="a burst at a node with time to spare"),
        pytest.param(4_000, 1.0, 1.0, False, id="a busy machine without a burst"),
        pytest.param(20_000, 0.6, None, False, id="a machine that does not tell"),
    ],
)
def test_it_takes_a_burst_and_scarce_processors(per_s, loop, machine, is_high):
    judge = Pressure()
    assert not judge.is_high(START)
    assert judge.is_high(after(START, 2, per_s=per_s, loop=loop, machine=machine)) == is_high


def test_it_ends_with_the_burst_and_short_times_add_up():
    judge, usage, found = Pressure(), START, []
    judge.is_high(usage)
    for per_s in (20_000, 20_000, 0, 0):
        usage = after(usage, 0.125, per_s=per_s, loop=1, machine=1)
        found.append(judge.is_high(usage))
    assert found == [False, True, True, False]


def test_the_ticks_are_those_of_the_kernel(tmp_path, monkeypatch):
    assert bool(usage_now(0).ticks) == (sys.platform == "linux")
    monkeypatch.setattr(pressure, "_TICKS_FILE", tmp_path / "stat")
    assert usage_now(7)[3:] == (0, 0)
    (tmp_path / "stat").write_text("cpu  1 2 4 8 16 32 64 128 256 512\ncpu0 1 1 1 1 1 1 1 1 1 1\n")
    assert usage_now(7)[3:] == (255 - 8 - 16, 255)
