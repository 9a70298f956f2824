"""A node looks after itself every ten milliseconds while it works, and not at all while it rests."""

import gc

import pytest

from raftbook.basics.garbage_collector import LOOK_INTERVAL_S, RegularLooks
from raftbook.cluster.node.pulse import BEATS_AFTER_WORK, Pulse


class Timers:
    """In the place of a loop: the test lets them come."""

    def __init__(self):
        self.waiting = []

    def later(self, delay_s, action):
        assert delay_s == LOOK_INTERVAL_S
        self.waiting.append(action)
        return self

    def cancel(self):
        self.waiting.clear()

    def come(self):
        waiting, self.waiting = self.waiting, []
        for action in waiting:
            action()


@pytest.fixture
def looked_at():
    """The generations at which the garbage collector looks."""
    generations = []

    def meter(phase, about):
        if phase == "start":
            generations.append(about["generation"])

    gc.disable()
    gc.callbacks.append(meter)
    yield generations
    gc.callbacks.remove(meter)
    gc.enable()


def test_the_housekeeping_timer_stops_when_the_node_goes_idle(looked_at):
    timers, beats = Timers(), []
    pulse = Pulse(lambda: beats.append(None), RegularLooks().look, timers.later)
    assert timers.waiting == []
    for _ in range(2):
        beats.clear()
        looked_at.clear()
        pulse.work()
        pulse.work()
        assert len(timers.waiting) == 1
        for _ in range(10):
            timers.come()
        assert len(beats) == BEATS_AFTER_WORK
        assert looked_at == [0, 1]
        assert timers.waiting == []


def test_the_housekeeping_timer_keeps_firing_while_the_node_is_busy(looked_at):
    timers, beats = Timers(), []
    pulse = Pulse(lambda: beats.append(None), RegularLooks().look, timers.later)
    for _ in range(10):
        pulse.work()
        timers.come()
    assert len(beats) == 10
    assert looked_at == [0, 1] * 5
    pulse.stop()
    assert timers.waiting == []
