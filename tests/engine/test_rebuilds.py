"""The engine rebuilds or compacts its structures only after much churn. These random flows have it."""

import inspect
import sys
from functools import partial
from importlib import import_module
from random import Random

import pytest

from raftbook.vocabulary.types import NEWEST_LEVEL, SECOND_NS
from tests.engine.against_naive_book import live_with_sessions
from tests.engine.script_commands import parse_command
from tests.engine.side_by_side import SideBySide
from tests.tiers import seeds

pytestmark = pytest.mark.wide

REBUILDS = {
    "fix_sessions.outbox": ("self._reports = self._reports[self._dropped :]", {}),
    "fix_sessions.request": ("self._known_terms.clear()", {"_MOST_TERMS": 2}),
    "book.account_limits": ("self.used_until = self.in_use(time)", {"_SPARE_TIMES": 1}),
    "state.event_writer": ("del book.trades[:-TRADES_KEPT]", {"TRADES_KEPT": 20}),
    "book.level_tree": ("del children[WIDTH // 2 :]", {"WIDTH": 4}),
    "book.registry": ("self._drop_emptied(self.accounts.pop(name))", {"IDLE_ACCOUNTS": 1}),
    "state.name_cache": ("self._names.clear()", {"_MOST_NAMES": 2}),
    "book.standing_trades": ("self.restore(out.getvalue()[-_KEPT_BYTES:])", {"_KEPT_BYTES": 20 * 16}),
    "book.steady_dict": ("parts[place] | parts[place + 1]", {"PART": 4}),
    "book.trail": ("group.nearest = [(", {}),
    "trading.self_trade": ("heap = [_sort_key(own)", {"_SPARE_PLACES": 0}),
}
"""By module: the last line with this text is in the rebuild, and these limits make it happen soon."""


def churn(draw):
    """Yields waves of orders, most of which are canceled. Then trades show whether the others are still in order."""

    def thinned_out(orders):
        names = [f"o{draw.getrandbits(48)}" for _ in orders]
        yield from (f"alice {order} id={name}" for order, name in zip(orders, names, strict=True))
        yield from (f"alice cancel {name}" for name in draw.sample(names, len(names) - 6))

    def trade(price):
        for order in (f"sell 2 A @ {price} display=1", f"buy 2 A @ {price}"):
            yield f"guest{draw.getrandbits(48)} {order} id=a"

    yield f"level {NEWEST_LEVEL}"
    yield "account_limits allowance=100"
    for market in ("A", "B self_trades=forbidden"):
        yield f"instrument {market} price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1"
    yield "status B auction"
    for side, other, sign in (("sell", "buy", -1), ("buy", "sell", 1)):
        yield from trade(100)
        yield from thinned_out([f"{side} 1 A trailing_percent={draw.randint(1, 30)}" for _ in range(30)])
        for step in range(2, 34, 2):
            yield from trade(100 + sign * step)
        yield from thinned_out([f"{side} 1 B @ {draw.randint(70, 130)}" for _ in range(40)])
        yield from thinned_out([f"{other} 1 B @ {draw.randint(70, 130)}" for _ in range(8)])


def live_with_churn(seed):
    both = SideBySide(8, through_bytes=True)
    for second, line in enumerate(churn(Random(seed)), 1):
        (execution,) = both.apply(second * SECOND_NS, [parse_command(line)])
        assert execution.accepted or " cancel " in line, line
    both.assert_equal_state()


@pytest.mark.parametrize("seed", seeds(30, quick=3))
def test_orders_keep_their_trigger_and_match_priority_after_many_cancels(seed):
    live_with_churn(seed)


@pytest.mark.interpreted
def test_the_random_tests_exercise_every_data_structure_rebuild(monkeypatch):
    unreached = {}
    for name, (text, limits) in REBUILDS.items():
        module = import_module(f"raftbook.engine.{name}")
        unreached[module.__file__] = max(n for n, line in enumerate(inspect.findsource(module)[0], 1) if text in line)
        for limit, value in limits.items():
            monkeypatch.setattr(module, limit, value)

    def trace(frame, *_):
        if unreached.get(frame.f_code.co_filename) == frame.f_lineno:
            del unreached[frame.f_code.co_filename]
        return trace if frame.f_code.co_filename in unreached else None

    monkeypatch.setattr("tests.engine.against_naive_book.SideBySide", partial(SideBySide, through_bytes=True))
    earlier = sys.gettrace()
    sys.settrace(trace)
    try:
        live_with_churn(0)
        live_with_sessions(1, entries_per_check=50)
    finally:
        sys.settrace(earlier)
    assert unreached == {}
