"""Lets the machine sleep, as a laptop does with its lid closed."""

from raftbook.client.transport import silence


def suspend_for_an_hour(monkeypatch) -> None:
    """The steady clock runs during a sleep. The loop's clock does not."""
    steady_ns = silence.steady_ns
    monkeypatch.setattr(silence, "steady_ns", lambda: steady_ns() + 3600 * 10**9)
