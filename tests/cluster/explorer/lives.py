"""A life is a shape and a list of actions. This file plays, shrinks, reads and writes lives.

As a text, a life has its shape in the first line, and then one action of world.py in each line. After `----` comes the
state of each node at the end, or the failure. Lines that begin with `#` are comments.
"""

import re
import traceback
from typing import NamedTuple

from structlog.testing import capture_logs

from raftbook.cluster.replication.syncobj import use_clock
from tests.cluster.explorer.world import ALL, Shape, World

SEPARATOR = "----"


class Life(NamedTuple):
    shape: Shape
    actions: list[tuple]

    @classmethod
    def read(cls, text):
        lines = text.partition(SEPARATOR)[0].splitlines()
        (_, *fields), *actions = [line.split() for line in lines if line.strip() and not line.startswith("#")]
        shape = Shape(**{name: int(value) for name, value in (field.split("=") for field in fields)})
        return cls(shape, [tuple(int(word) if word.isdigit() else word for word in words) for words in actions])

    def __str__(self):
        fields = [f"{name}={value}" for name, value in self.shape._asdict().items() if value != getattr(Shape(), name)]
        return "".join(" ".join(map(str, words)) + "\n" for words in [("cluster", *fields), *self.actions])


class Outcome(NamedTuple):
    world: World
    failure: str | None = None
    kind: str | None = None
    """The failure without its names and numbers."""

    def __str__(self):
        return "".join(f"{line}\n" for line in ([self.failure] if self.failure else self.world.describe()))


def play(life, story=None, after_action=lambda _world, _count: None):
    world = World(life.shape, story)
    clock = use_clock(lambda: world.entered.now)
    try:
        with capture_logs():
            world.begin()
            for count, words in enumerate(life.actions, 1):
                world.do(words)
                after_action(world, count)
    except Exception as error:  # noqa: BLE001 (a halt and a failed assertion are findings too)
        place = [frame for frame in traceback.extract_tb(error.__traceback__) if frame.name != "require"][-1]
        failure = f"{type(error).__name__} in {place.name}: {str(error).partition('\n')[0]}"
        return Outcome(world, failure, re.sub(r"\[.*\]|\(.*\)|n\d\.\w+|\d+", "#", failure)[:110])
    finally:
        use_clock(clock)
    return Outcome(world)


def shrink(life, still_fails):
    """Leaves out ever smaller parts of the life, and makes the rest plainer, as long as it `still_fails`."""
    before = None
    while life != before:
        before, size = life, len(life.actions) // 2
        while size:
            for at in range(len(life.actions) - size, -1, -size):
                shorter = life._replace(actions=life.actions[:at] + life.actions[at + size :])
                life = shorter if still_fails(shorter) else life
            size //= 2
        for at, words in enumerate(life.actions):
            for plainer in _plainer(words):
                changed = life._replace(actions=[*life.actions[:at], plainer, *life.actions[at + 1 :]])
                if still_fails(changed):
                    life = changed
                    break
        for name, usual in Shape()._asdict().items():
            if name not in ("founders", "machines") and getattr(life.shape, name) != usual:
                changed = life._replace(shape=life.shape._replace(**{name: usual}))
                life = changed if still_fails(changed) else life
    return life


def _plainer(words):
    """The same action with fewer arguments. A whole `flow` depends least on the number of messages."""
    name, *arguments = words
    if name == "flow" and arguments:
        return [("flow",), *([("flow", arguments[0])] if arguments[1:] and arguments[0] != ALL else [])]
    return [words[:2]] if name in ("crash", "restart", "submit", "wipe", "heal") and len(arguments) > 1 else []
