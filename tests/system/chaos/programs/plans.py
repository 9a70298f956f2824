"""Ordinary programs that use the client: drawn from a seed, or fixed. Earlier releases play them too."""

import random
from typing import Final

import msgspec

SENDING: Final = ("submit", "submit_many", "pipeline", "session", "submit_once")
READING: Final = ("read", "feed", "own_orders", "live_book", "new_client")
LARGE: Final = ("large_read", "large_book")
FENCED: Final = ("submit", "submit_many", "pipeline")
"""If such a call is canceled while no other one runs, the client's next command fences it."""
RATE_LIMIT: Final = 300
"""Requests per second for each key, at a limited venue."""


class Step(msgspec.Struct, frozen=True, omit_defaults=True):
    """One use of the client, with `size` commands or reads. Those of `submit` and `read` are concurrent calls.

    With `cancels`, the step runs that often, and is canceled each time in a random loop iteration. A blocking program
    gets Ctrl-C instead. With `blocks_s`, the program computes that long in the middle of the step.
    """

    way: str
    size: int = 1
    cancels: int = 0
    blocks_s: float = 0.0


class Program(msgspec.Struct, frozen=True, omit_defaults=True):
    """The `phases` run one after the other on one client, and the steps of a phase run at the same time.

    A patient program has time limits of a minute. In a strict one, each step that is not canceled must succeed.
    `link_bytes_per_s` slows down what the program receives. With `forks`, workers use the client after the first phase.
    """

    name: str
    phases: tuple[tuple[Step, ...], ...]
    seed: int = 0
    is_blocking: bool = False
    uses_instance: bool = False
    uses_uvloop: bool = False
    is_limited: bool = False
    is_patient: bool = False
    is_strict: bool = True
    link_bytes_per_s: int = 0
    forks: bool = False

    @property
    def steps(self) -> list[Step]:
        return [step for phase in self.phases for step in phase]

    def __str__(self) -> str:
        return msgspec.json.encode(self).decode()


def draw_program(seed: int) -> Program:
    draw = random.Random(seed)
    is_blocking, is_limited, is_patient = draw.random() < 0.25, draw.random() < 0.3, draw.random() < 0.6
    link = 0 if is_limited else draw.choice((0, 0, 0, 0, 0, 25_000, 250_000))
    forks = not is_blocking and draw.random() < 0.15

    def step() -> Step:
        way = draw.choice((*SENDING, *SENDING, *READING, *(LARGE * 3 if link else ())))
        cancels = draw.choice((0, 0, 4, 30))
        is_calls = way in ("submit", "read")
        size = draw.choice((1, 1, 3, 20)) if cancels == 30 else draw.choice((1, 5, 40, 150))
        if cancels < 30 and not link and not (is_blocking and is_calls) and draw.random() < 0.12:
            size, cancels = 2 * RATE_LIMIT if is_limited else 2_000, min(cancels, 1)
        if link:
            size, cancels = min(size, link // 2_500), min(cancels, 4 if way in LARGE else 12)
        blocks_s = 0.0 if cancels else draw.choices((0.0, 0.3, 1.5, 6.0), (20, 4, 2, 1))[0]
        return Step(way, size if way in (*SENDING, "read") else 1, cancels, blocks_s)

    phases = tuple(
        tuple(step() for _ in range(1 if is_blocking else draw.choice((1, 1, 2, 3)))) for _ in range(draw.randint(2, 4))
    )
    return Program(
        f"seed-{seed}",
        phases,
        seed,
        is_blocking=is_blocking,
        uses_instance=draw.random() < 0.45,
        uses_uvloop=not (is_blocking or forks) and draw.random() < 0.4,
        is_limited=is_limited,
        is_patient=is_patient,
        is_strict=is_patient,
        link_bytes_per_s=link,
        forks=forks,
    )


def _case(name: str, *steps: Step, **settings: object) -> Program:
    return Program(name, tuple((step,) for step in steps), **settings)


CASES: Final = (
    _case("every-way", *(Step(way, 5) for way in (*SENDING, *READING))),
    _case("every-way-blocking", *(Step(way, 5) for way in (*SENDING, *READING)), is_blocking=True),
    _case("every-way-at-instance", *(Step(way, 5) for way in (*SENDING, *READING)), uses_instance=True),
    _case("canceled-reads", Step("read", cancels=300)),
    _case("canceled-orders", Step("submit", cancels=100), Step("session", 5, cancels=30)),
    _case("calls-at-once", Step("submit", 2_000)),
    _case("calls-at-once-again", *[Step("submit", 500)] * 5),
    _case("limited-session", Step("session", 2_000), is_limited=True),
    _case("limited-session-at-instance", Step("session", 2_000), is_limited=True, uses_instance=True),
    _case("limited-pipeline-at-instance", Step("pipeline", 1_000), is_limited=True, uses_instance=True),
    _case("forked-workers", Step("submit"), forks=True),
    _case("computing-pipeline", Step("pipeline", 1_000, blocks_s=6.0)),
    _case("ctrl-c", Step("submit_many", 2_000, cancels=3), Step("pipeline", 500, cancels=5), is_blocking=True),
    _case("slow-link", Step("large_read"), Step("large_book"), Step("submit_many", 50), link_bytes_per_s=25_000),
)
"""Programs with the default time limits. Ours must succeed wherever an earlier release does."""
