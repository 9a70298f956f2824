"""Lists, client order ids that are used again, and orders that run out of book, as the history tells of them."""

from collections import Counter
from contextlib import closing

import pytest

from raftbook.records.history import block_table
from raftbook.records.history.lookups import Find, FindAcceptances
from raftbook.records.history.selection import order_id_in
from raftbook.records.history.store import Store
from raftbook.serving.service.list_pasts import find_lists, known_lists
from raftbook.serving.service.order_pasts import changes_of
from raftbook.vocabulary.commands import ReplaceOrder
from raftbook.vocabulary.types import Number, OrderStatus, Reason
from tests.engine.script_commands import parse_command
from tests.records.history.money_market import money_market
from tests.support.direct_history import answered
from tests.support.history.questions import fills_of, order_of, pages, trade_of
from tests.support.memory_node import MemoryNode


@pytest.fixture
def store(tmp_path, monkeypatch):
    monkeypatch.setattr(block_table, "ITEMS_PER_BLOCK", 8)
    with closing(Store(tmp_path / "history.sqlite", is_durable=False)) as store:
        yield store


def acceptances(played) -> dict[int, int]:
    return played.live | {ended.order.order_id: ended.accepted_at for ended in played.ended}


def test_history_queries_for_order_lists_match_the_exchange_state(store):
    played = money_market()
    store.add(played.index, played.items())
    ended = [one.order for one in played.ended]
    assert any(one.status is OrderStatus.CANCELED and one.filled_quantity == one.quantity for one in ended)
    assert max(Counter((one.account, one.client_order_id) for one in ended).values()) > 1

    found = [order_of(answer) for answer in pages(store, Find("orders", 100))]
    assert sorted(found, key=lambda one: one[2].order_id) == sorted(played.ended, key=lambda one: one.order.order_id)
    assert [(trade_of(answer), answer.note) for answer in pages(store, Find("fills", 100))] == fills_of(played)
    times = acceptances(played)
    assert answered(store, FindAcceptances((*times,))).times == [*times.values()]

    firsts = [one for one in played.exchange.orders("bob", open_only=False) if one.list_id == one.order_id]
    middle = firsts[len(firsts) // 2].order_id
    for conditions, expected in (
        ({}, firsts),
        ({"newest_first": True}, firsts[::-1]),
        ({"symbol": "COIN"}, [one for one in firsts if one.symbol == "COIN"]),
        ({"from_list_id": middle}, [one for one in firsts if one.order_id >= middle]),
        ({"to_time": times[middle]}, [one for one in firsts if times[one.order_id] < times[middle]]),
    ):
        answers = pages(store, Find("lists", 7, ("bob",), **conditions))
        assert [order_id_in(answer.item) for answer in answers] == [one.order_id for one in expected] != []


@pytest.mark.parametrize("end", [100, 101, 150])
def test_an_order_accepted_during_a_history_gap_has_a_correct_or_unknown_acceptance_time(store, end):
    played = money_market()
    store.add(50, played.items(50))
    store.skip(100)
    store.add(end, played.items(end, after=100))
    before, within, after = (played.told[index].timestamp for index in (45, 50, 100))
    times = {order_id: time for order_id, time in acceptances(played).items() if time <= played.told[end].timestamp}
    for true, found in zip(times.values(), answered(store, FindAcceptances((*times,))).times, strict=True):
        assert found in ((true,) if true <= before or true > after else (true, 0) if true <= within else (0,))


async def test_the_history_has_each_lowering_of_a_stop_and_no_copy_of_a_replace():
    node = MemoryNode()
    for line in (
        "instrument ACME price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1",
        "alice oco ACME id=p [sell 5 @ 110, sell 5 stop=90]",
        "bob buy 2 ACME @ 110 id=b",
    ):
        node.execute(parse_command(line))
    move = ReplaceOrder("alice", 2, None, None, None, stop_price=Number(91, 0), replace_id="r")
    node.execute(move, move)
    changes = (await changes_of(node, [2]))[2]
    assert [(one.kind.label, one.order.quantity) for one in changes] == [("order_restated", 3), ("order_replaced", 3)]


async def test_an_order_list_is_read_from_the_history_after_its_orders_are_evicted_from_memory():
    node = MemoryNode()
    pair = "alice oco ACME id=p [sell 5 @ 110, sell 5 stop=90]"
    for line in (
        "instrument ACME price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1",
        pair,
        "alice oto ACME id=e [buy 1 @ 80, sell @ 120]",
        pair,
        "bob buy 5 ACME @ 110 id=b",
        "alice otoco ACME id=t [buy 1 @ 70, sell @ 120, sell stop=60]",
    ):
        node.execute(parse_command(line))
    exchange = node.state.exchange
    expected = [[exchange.order(order_id) for order_id in ids] for ids in ((1, 2), (3, 4), (6, 7, 8))]
    exchange.registry.closed.kept = 1
    node.execute(*(parse_command(f"alice buy 1 ACME @ 1 ioc id=x{number}") for number in range(60)))
    assert exchange.order(2) is None

    lists = await find_lists(node, Find("lists", 10, ("alice",)))
    assert [[one.order for one in orders] for orders in lists] == expected
    assert lists[0][1].reason == Reason.OCO
    times = [{one.accepted_at for one in orders} for orders in lists]
    assert [len(of_list - {0}) for of_list in times] == [*map(len, times)] == [1, 1, 1]
    assert await known_lists(node, "alice", (0, 1, 2, 5, 7, 2**63 - 1)) == lists[:1]
    assert await known_lists(node, "bob", (1, 5)) == []
