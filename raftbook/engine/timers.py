# Compiled with mypyc.
"""The timers: all that happens at a log time, without a command. They run before an entry's first command."""

from collections.abc import Callable
from typing import Final, final

from raftbook.engine.admin.controls import cancel_due_accounts
from raftbook.engine.fix_sessions.session_commands import forget_idle_sessions
from raftbook.engine.fix_sessions.table import Sessions
from raftbook.engine.ledger.holds import expire_holds
from raftbook.engine.markets.schedules import run_step
from raftbook.engine.state.state import State
from raftbook.engine.trading.mass_endings import expire_orders, start_due_exits


@final
class _Timer:
    """`due` gives the timer's next log time (ns), or None. `run` does all that is due by a time.

    A timer that `ends_orders` also runs before each step of a schedule, so that the step finds these orders gone.
    """

    __slots__ = ("due", "ends_orders", "run")

    def __init__(
        self,
        due: Callable[[State, Sessions], int | None],
        run: Callable[[State, Sessions, int], None],
        ends_orders: bool = False,
    ) -> None:
        self.due, self.run, self.ends_orders = due, run, ends_orders


def has_unfinished_work(state: State) -> bool:
    if state.registry.level5 is not None and state.registry.level5.has_unfinished_work():
        return True
    return state.timetable.is_used and len(state.timetable.unpaid) > 0


def _take_steps(state: State, sessions: Sessions, now: int) -> None:
    while (step := state.timetable.first) is not None and step.time <= now:
        state.writer.set_time(step.time)
        for timer in _TIMERS:
            if timer.ends_orders:
                timer.run(state, sessions, step.time - 1)
        run_step(state, step)
        state.writer.set_time(now)


def _go_on(state: State, _sessions: Sessions, _now: int) -> None:
    """Continues the work that level 5 has deferred. The holders of a settled contract are paid as the entry ends."""
    if state.registry.level5 is not None:
        state.registry.level5.go_on()


_TIMERS: Final[list[_Timer]] = [
    _Timer(lambda state, _: None if state.timetable.first is None else state.timetable.first.time, _take_steps),
    _Timer(
        lambda state, _: state.registry.expiries.next_time,
        lambda state, _, time: expire_orders(state, time),
        ends_orders=True,
    ),
    _Timer(
        lambda state, _: state.cancel_times[0][0] if state.cancel_times else None,
        lambda state, _, time: cancel_due_accounts(state, time),
        ends_orders=True,
    ),
    _Timer(lambda _, __: None, lambda state, _, __: start_due_exits(state)),
    _Timer(lambda state, _: state.writer.time if has_unfinished_work(state) else None, _go_on),
    _Timer(lambda state, _: state.open_holds.next_expiry, lambda state, _, time: expire_holds(state, time)),
    _Timer(lambda _, sessions: sessions.forget_at, lambda state, sessions, _: forget_idle_sessions(state, sessions)),
]
"""The timers, in the order in which they run."""


def next_timer(state: State, sessions: Sessions) -> int | None:
    """Returns the earliest log time at which a timer is due, but not a past one. None if no timer is set. O(1)."""
    earliest: int | None = None
    for timer in _TIMERS:
        time = timer.due(state, sessions)
        if time is not None and (earliest is None or time < earliest):
            earliest = time
    return None if earliest is None else max(earliest, state.writer.time)


def run_timers(state: State, sessions: Sessions) -> None:
    now: int = state.writer.time
    for timer in _TIMERS:
        timer.run(state, sessions, now)
