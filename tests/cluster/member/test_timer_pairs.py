"""In a quiet venue, each of the leader's timers fires on time, whichever other timer is waiting."""

from collections.abc import Callable
from itertools import product
from math import ceil
from typing import NamedTuple

import pytest

from raftbook.cluster.member.proposer import WORK_PAUSE_S
from raftbook.cluster.replication.syncobj import use_clock
from raftbook.extras.bench.neighbours import held_contract
from raftbook.state_machine import StateMachine
from raftbook.vocabulary import encode_command
from raftbook.vocabulary.command_bytes import encode_logged
from raftbook.vocabulary.commands import (
    CancelAfter,
    RaiseLevel,
    SessionCommand,
    SessionLogoff,
    SessionLogon,
    SetSchedule,
    SetStatus,
    Settle,
)
from raftbook.vocabulary.fields import Phase
from raftbook.vocabulary.types import (
    CORRECTABLE_NS,
    DAY_S,
    NEWEST_LEVEL,
    PAYOUTS_PER_ENTRY,
    SESSIONS_KEPT_NS,
    Number,
    OrderType,
    SessionType,
    Side,
    TimeInForce,
    TradingStatus,
)
from tests.support.cluster.lone_member import ACME, SECOND_NS, START_NS, Alone, order

MINUTE_NS = 60 * SECOND_NS
DUE_NS = START_NS + CORRECTABLE_NS + SESSIONS_KEPT_NS + 10 * MINUTE_NS
"""Late enough for the longest timers."""
MARGIN_NS = 1_000


class QuietLeader(Alone):
    """Steps only when its member asks for it, as a node's loop does."""

    def restored(self, watermarks):
        pass

    @property
    def exchange(self):
        return self.member.state.exchange

    def enter_at(self, time_ns, commands):
        self.wall_ns = time_ns
        self.member.submit_encoded(
            [("", encode_logged(one) if isinstance(one, SessionCommand) else encode_command(one)) for one in commands]
        )
        self.step()

    def sleep_until(self, time_ns):
        """Skips all but the last third of a second."""
        self.wall_ns = max(self.wall_ns, time_ns - SECOND_NS // 3)
        self.step()
        while (sleep_ns := (self.member.due_at - Alone.now_s) * SECOND_NS) < time_ns - self.wall_ns:
            self._advance(max(1, ceil(sleep_ns)))
            self.step()
        self._advance(time_ns - self.wall_ns)

    def _advance(self, duration_ns):
        Alone.now_s += duration_ns / SECOND_NS
        self.wall_ns += duration_ns

    def load_own_snapshot(self):
        state = self.member.state
        self.member._replica.restore(state.index, StateMachine.from_snapshot(state.to_snapshot()))


class Timer(NamedTuple):
    """`commands(name, due_ns)` set the timer, `lead_ns` before it is due. `name` is its own symbol and account."""

    commands: Callable[..., list]
    has_fired: Callable[..., bool]
    lead_ns: int = MINUTE_NS


def buy(name, price=100, expire_time=None):
    return order(f"b{price}", expire_time)._replace(symbol=name, account=name, price=Number(price, 0))


def crossing(name, price):
    return [buy(name, price), buy(name, price)._replace(account=f"{name}-seller", side=Side.SELL)]


def second_of_day(time_ns):
    return time_ns // SECOND_NS % DAY_S


def market(name, **fields):
    return ACME._replace(symbol=name, **fields)


def closing_time(name, due_ns):
    phases = Phase(0, TradingStatus.TRADING), Phase(second_of_day(due_ns), TradingStatus.CLOSED)
    return [market(name), SetSchedule(name, phases=phases)]


def batch_auction(name, due_ns):
    """Batches are counted from midnight, so this one is the first of the day."""
    phases = (Phase(0, TradingStatus.AUCTION, every_s=second_of_day(due_ns)),)
    return [market(name), SetSchedule(name, phases=phases), *crossing(name, 100)]


def volatility_auction(name, _due_ns):
    """The bid at 96 is outside the band once the last price is 104."""
    resting, sell = crossing(name, 96)
    taker = sell._replace(order_type=OrderType.MARKET, time_in_force=TimeInForce.IOC, price=None)
    schedule = SetSchedule(name, volatility_auction_s=60)
    return [market(name, price_band=Number(5, 0)), schedule, *crossing(name, 100), resting, *crossing(name, 104), taker]


def idle_session(name, _due_ns):
    """The session gets the id 1 or 2. The logoff of the other id does nothing."""
    return [SessionLogon(name, None, SessionType.TRADING, 0, "n1.1", 1), SessionLogoff(1, 1), SessionLogoff(2, 1)]


def has_no_orders(exchange, name):
    return not exchange.orders(name)


def has_status(status):
    return lambda exchange, name: exchange.statuses[name] is status


TIMERS = {
    "expiry": Timer(lambda name, due_ns: [market(name), buy(name, expire_time=due_ns)], has_no_orders),
    "cancel_after": Timer(lambda name, _: [market(name), buy(name), CancelAfter(name, 60)], has_no_orders),
    "phase": Timer(closing_time, has_status(TradingStatus.CLOSED)),
    "batch auction": Timer(batch_auction, has_no_orders),
    "volatility auction": Timer(volatility_auction, has_status(TradingStatus.TRADING)),
    "end": Timer(
        lambda name, due_ns: [market(name), SetSchedule(name, end_time=due_ns)], has_status(TradingStatus.ENDED)
    ),
    "idle session": Timer(
        idle_session,
        lambda exchange, name: all(one.account != name for one in exchange.sessions.by_id.values()),
        SESSIONS_KEPT_NS,
    ),
    "archiving": Timer(
        lambda name, _: [market(name), SetStatus(name, TradingStatus.ENDED)],
        lambda exchange, name: isinstance(exchange.catalog.stored.get(name), bytes),
        CORRECTABLE_NS,
    ),
}


@pytest.fixture
def leader(monkeypatch):
    monkeypatch.setattr(Alone, "now_s", 100.0)
    before = use_clock(lambda: Alone.now_s)
    leader = QuietLeader()
    leader.pass_time(1.0)
    leader.enter(RaiseLevel(NEWEST_LEVEL))
    yield leader
    use_clock(before)


def set_timers(leader, plan):
    for name, timer, due_ns in sorted(plan, key=lambda one: one[2] - one[1].lead_ns):
        leader.enter_at(due_ns - timer.lead_ns, timer.commands(name, due_ns))


def assert_fires_on_time(leader, name, timer, due_ns):
    """It takes one entry, and none is logged earlier."""
    index = leader.last_index
    leader.sleep_until(due_ns - MARGIN_NS)
    assert (timer.has_fired(leader.exchange, name), leader.last_index) == (False, index), name
    leader.sleep_until(due_ns + MARGIN_NS)
    assert (timer.has_fired(leader.exchange, name), leader.last_index) == (True, index + 1), name


@pytest.mark.parametrize("source", ["log", "snapshot"])
@pytest.mark.parametrize(("first", "second"), list(product(TIMERS, repeat=2)))
def test_each_pair_of_timers_fires_on_time(leader, first, second, source):
    plan = [("FIRST", TIMERS[first], DUE_NS), ("SECOND", TIMERS[second], DUE_NS + 10 * SECOND_NS)]
    set_timers(leader, plan)
    if source == "snapshot":
        leader.load_own_snapshot()
    for one in plan:
        assert_fires_on_time(leader, *one)


@pytest.mark.sweep
@pytest.mark.parametrize("waiting", TIMERS)
def test_payouts_continue_while_a_timer_waits_and_it_still_fires_on_time(leader, waiting):
    one = "FIRST", TIMERS[waiting], DUE_NS
    leader.enter(*held_contract(PAYOUTS_PER_ENTRY + 2))
    set_timers(leader, [one])
    leader.enter(Settle("RAIN", Number(1, 0)))
    assert len(leader.exchange.positions()) == 2
    leader.sleep_until(leader.wall_ns + round(WORK_PAUSE_S * SECOND_NS) + MARGIN_NS)
    assert leader.exchange.positions() == []
    assert_fires_on_time(leader, *one)
