"""When log time passes by itself: an order expires, and nothing else is to be ordered."""

# ruff: noqa: F811 (the fixtures are imported)

import pytest

from raftbook.cluster.member.proposer import WORK_PAUSE_S
from raftbook.extras.bench.neighbours import held_contract
from raftbook.vocabulary.commands import CancelOrder, RaiseLevel, Settle, Tick
from raftbook.vocabulary.types import (
    NEWEST_LEVEL,
    NO_ORIGIN,
    PAYOUTS_PER_ENTRY,
    Number,
    OrderStatus,
)
from tests.support.cluster.lone_member import SECOND_NS, Alone, make_node, order  # noqa: F401 (fixtures)


def test_an_expiry_entry_is_logged_when_due_and_not_earlier(make_node):
    node = make_node()
    expire_time = node.wall_ns + 3 * SECOND_NS
    node.enter(order("gone", expire_time), order("stays"))
    index = node.last_index
    node.pass_time(2.98)
    assert (node.wall_ns, node.last_index) == (expire_time - 20_000_000, index)
    node.pass_time(0.03)
    assert node.last_index == index + 1
    assert node.entry(node.last_index) == (expire_time, ())
    assert node.statuses() == {"gone": OrderStatus.EXPIRED, "stays": OrderStatus.OPEN}
    assert [execution.origin for execution in node.executions][-1] == NO_ORIGIN
    node.pass_time(10.0)
    assert node.last_index == index + 1


def test_orders_with_the_same_expiry_time_expire_in_one_log_entry(make_node):
    node = make_node()
    first, second = node.wall_ns + SECOND_NS, node.wall_ns + 2 * SECOND_NS
    node.enter(order("a", first), order("b", second), order("c", first))
    index = node.last_index
    node.pass_time(1.5)
    assert node.last_index == index + 1
    assert node.statuses() == {"a": OrderStatus.EXPIRED, "b": OrderStatus.OPEN, "c": OrderStatus.EXPIRED}
    node.pass_time(1.0)
    assert node.last_index == index + 2
    assert node.statuses()["b"] is OrderStatus.EXPIRED


def test_order_expiry_needs_no_extra_log_entry_when_a_command_is_pending(make_node):
    node = make_node()
    node.enter(order("gone", node.wall_ns + SECOND_NS))
    index = node.last_index
    node.wall_ns += 5 * SECOND_NS
    node.enter(Tick())
    assert node.last_index == index + 1
    assert [len(run.raw_commands) for run in node.entry(node.last_index)[1]] == [1]
    assert node.statuses() == {"gone": OrderStatus.EXPIRED}


def test_no_expiry_entry_is_proposed_while_another_entry_is_in_flight(make_node):
    """Also where several may be under way, and where its time is one before the expiry."""
    node = make_node(max_in_flight=8)
    node.enter(order("gone", node.wall_ns + SECOND_NS))
    index = node.last_index
    node.is_disk_stalled = True
    node.enter(Tick())
    node.pass_time(5.0)
    assert node.last_index == index + 1
    assert node.statuses() == {"gone": OrderStatus.OPEN}
    node.is_disk_stalled = False
    node.pass_time(0.02)
    assert node.last_index == index + 2, "now that it is known that the tick came too early for it"
    assert node.statuses() == {"gone": OrderStatus.EXPIRED}


def test_an_expiry_is_logged_once_even_if_the_disk_stalls(make_node):
    node = make_node()
    node.enter(order("gone", node.wall_ns + SECOND_NS))
    index = node.last_index
    node.is_disk_stalled = True
    node.pass_time(20.0)
    assert node.last_index == index + 1
    assert node.member.due_at > Alone.now_s, "it sleeps meanwhile"
    node.is_disk_stalled = False
    node.pass_time(1.0)
    assert node.last_index == index + 1
    assert node.statuses() == {"gone": OrderStatus.EXPIRED}


def test_a_backward_clock_jump_causes_no_premature_expiry_entries(make_node):
    node = make_node()
    true_ns = node.wall_ns
    node.wall_ns += 60 * SECOND_NS
    node.enter(order("gone", node.wall_ns + SECOND_NS))
    assert node.member.state.exchange.time == true_ns + 60 * SECOND_NS
    index = node.last_index
    node.wall_ns = true_ns
    node.pass_time(60.0)
    assert node.last_index == index
    node.pass_time(2.0)
    assert node.last_index == index + 1
    assert node.statuses() == {"gone": OrderStatus.EXPIRED}


@pytest.mark.wide
@pytest.mark.parametrize("log_time_ahead_s", [0, 3600])
def test_settlement_payout_entries_are_spaced_out_to_let_orders_through(make_node, log_time_ahead_s):
    node = make_node()
    node.enter(RaiseLevel(NEWEST_LEVEL))
    node.wall_ns += log_time_ahead_s * SECOND_NS
    node.enter(*held_contract(2 * PAYOUTS_PER_ENTRY + 2))
    node.wall_ns -= log_time_ahead_s * SECOND_NS
    node.enter(Settle("RAIN", Number(1, 0)))
    exchange, index = node.member.state.exchange, node.last_index
    for entries, holders in ((0, PAYOUTS_PER_ENTRY + 2), (1, 2)):
        assert (node.last_index - index, len(exchange.positions())) == (entries, holders)
        assert node.member.due_at == pytest.approx(Alone.now_s + WORK_PAUSE_S)
        Alone.now_s += WORK_PAUSE_S
        node.step()
    node.pass_time(1.0)
    assert (node.last_index - index, len(exchange.positions())) == (2, 0)


def test_no_expiry_is_logged_while_the_wall_clock_is_frozen(make_node):
    node = make_node()
    node.enter(order("stays", node.wall_ns + SECOND_NS))
    index = node.last_index
    node.pass_time(10.0, wall_s=0.0)
    assert node.last_index == index


def test_no_expiry_is_logged_for_a_canceled_order(make_node):
    node = make_node()
    node.enter(order("gone", node.wall_ns + SECOND_NS))
    node.enter(CancelOrder("alice", None, "gone"))
    index = node.last_index
    node.pass_time(5.0)
    assert node.last_index == index


def test_an_idle_node_appends_no_entries(make_node):
    node = make_node()
    node.enter(order("stays"))
    index = node.last_index
    node.pass_time(60.0)
    assert node.last_index == index
