"""Runs many seeds in several processes, and adds up what happened."""

import gc
import traceback
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import nullcontext
from dataclasses import dataclass, field, fields
from functools import partial
from pathlib import Path
from typing import NamedTuple

from raftbook.basics.child_processes import spawning
from raftbook.extras.simulator.life import Figures, Life, LifeResult, live
from raftbook.extras.simulator.mix import Focus

SEEDS_AT_ONCE = 5
"""The seeds that a worker process takes at a time: enough to keep the overhead low, few enough to show progress."""


class Violation(NamedTuple):
    """A simulation run that failed a check: its seed, and the first failure as one line and in full."""

    seed: int
    summary: str
    detail: str


@dataclass(slots=True, kw_only=True)
class Summary(Figures):
    """The totals of many simulation runs ("lives")."""

    lives: int = 0
    recoveries_s: list[float] = field(default_factory=list)
    convergences_s: list[float] = field(default_factory=list)
    longest_honest_wait: int = 0
    violations: list[Violation] = field(default_factory=list)

    def add(self, outcome: LifeResult | Violation) -> None:
        self.lives += 1
        if isinstance(outcome, Violation):
            self.violations.append(outcome)
            return
        for figure in fields(Figures):
            setattr(self, figure.name, getattr(self, figure.name) + getattr(outcome, figure.name))
        self.longest_honest_wait = max(self.longest_honest_wait, outcome.honest_wait)
        self.recoveries_s.append(outcome.recovery_s)
        self.convergences_s.append(outcome.convergence_s)


def live_or_tell(seed: int, steps: int, focus: Focus, life: Life = live) -> LifeResult | Violation:
    """Runs the simulation `life` for one seed. Returns any exception as a Violation instead of raising it."""
    # A run's objects refer to each other, so garbage collection would free nothing before the run ends.
    gc.disable()
    try:
        return life(seed, steps=steps, focus=focus)
    except Exception as error:  # noqa: BLE001 (whatever it is, it is what a campaign looks for)
        first_line = str(error).partition("\n")[0]
        place = [frame for frame in traceback.extract_tb(error.__traceback__) if frame.name != "require"][-1]
        where = f"{Path(place.filename).name}:{place.lineno} {place.name}"
        return Violation(seed, f"{type(error).__name__}: {first_line} ({where})", str(error))
    finally:
        gc.enable()
        gc.collect()


def run_campaign(
    seeds: Sequence[int],
    *,
    steps: int,
    focus: Focus,
    processes: int,
    life: Life = live,
    on_life: Callable[[LifeResult | Violation], None] = lambda _outcome: None,
) -> Summary:
    """Simulates all `seeds` in `processes` processes. Calls `on_life` with each result, in seed order."""
    summary = Summary()
    run = partial(live_or_tell, steps=steps, focus=focus, life=life)
    # Spawned, since a fork would share the caller's threads and open files.
    with (
        spawning() as context,
        ProcessPoolExecutor(processes, mp_context=context) if processes > 1 else nullcontext() as pool,
    ):
        for outcome in map(run, seeds) if pool is None else pool.map(run, seeds, chunksize=SEEDS_AT_ONCE):
            summary.add(outcome)
            on_life(outcome)
    return summary
