"""Scripts for the state behind `watch`. Each line is a message or a report, and `->` the view that follows."""

import decimal

import pytest

from raftbook.client.live.account_state import AccountState

SCRIPTS = {
    "an order leaves the view when it is filled": """
        10 open 1 buy 5       -> orders 1:5
        11 trade 7 maker=1 2  -> orders 1:3; fills 7/1; net 2
        12 trade 8 maker=1 3  -> fills 8/1 closes; net 5
    """,
    "a self-trade is two fills": """
        10 open 1 buy 5                -> orders 1:5
        11 open 2 sell 2               -> orders 1:5 2:2
        11 trade 7 maker=1 taker=2 2   -> orders 1:3; fills 7/1 7/2 closes
    """,
    "a report makes the view wait for the feed": """
        10 report amy   -> waits for 10
        11 report ben   -> waits for 10
        10 open 1 buy 5 -> orders 1:5
    """,
    "a snapshot adds missed fills and busts once": """
        10 open 1 buy 5            -> orders 1:5
        11 trade 11 maker=1 1      -> orders 1:4; fills 11/1; net 1
        20 snapshot 11! 12 13!     -> fills 12/1 13/1; busts 11/1 13/1; net 1
        30 snapshot 11! 12 13!     -> net 1
        31 bust 11! 12! 13!        -> busts 12/1
    """,
    "the cancel of an unknown order changes nothing": """
        10 open 1 buy 5     -> orders 1:5
        11 canceled 2 buy 0 -> orders 1:5
        12 canceled 1 buy 0 ->
    """,
    "large quantities are not rounded": """
        10 open 1 sell 9223372036854775807       -> orders 1:9223372036854775807
        11 trade 7 taker=1 9223372036854775806   -> orders 1:1; fills 7/1; net -9223372036854775806
    """,
}


def play(state: AccountState, index: int, kind: str, words: list[str]) -> None:
    """A word of `snapshot` or `bust` is a stored purchase of 1, named by its log index. `!` marks it as busted."""
    event = {"log_index": index, "sequence": index, "timestamp": 0, "symbol": "ACME", "price": "1"}
    if kind == "report":
        state.expect({"events": [event | {"event": "order_accepted", "account": words[0]}]})
    elif kind == "trade":
        for role, order_id in (word.split("=") for word in words[1:-1]):
            event |= {f"{role}_account": "amy", f"{role}_order_id": int(order_id)}
        state.update(index, [event | {"event": "trade", "trade_id": int(words[0]), "quantity": words[-1]}], [])
    elif kind in ("snapshot", "bust"):
        event |= {"order_id": 1, "side": "buy", "quantity": "1"}
        marks = {int(word.rstrip("!")): word.endswith("!") for word in words}
        history = [event | {"trade_id": one, "log_index": one, "corrected": mark} for one, mark in marks.items()]
        (state.reset if kind == "snapshot" else state.update)(index, [], history)
    else:
        event |= {"event": "order_", "account": "amy", "client_order_id": "a", "filled_quantity": "0", "notional": "0"}
        event |= {"status": kind, "order_id": int(words[0]), "side": words[1], "leaves_quantity": words[2]}
        state.update(index, [event], [])


def shown(view, due_index: int) -> str:
    parts = {
        "orders": [f"{one['order_id']}:{one['leaves_quantity']}" for one in view.orders],
        "fills": [f"{one['trade_id']}/{one['order_id']}{' closes' * ('closes_order' in one)}" for one in view.fills],
        "busts": [f"{one['trade_id']}/{one['order_id']}" for one in view.busts],
        "net": [str(one) for one in view.net_bought.values() if one],
        "waits for": [str(due_index)] * (due_index > view.log_index),
    }
    return "; ".join(" ".join([name, *values]) for name, values in parts.items() if values)


@pytest.mark.parametrize("name", SCRIPTS)
def test_account_views_reflect_the_feed_messages_received_so_far(name):
    state, views, expected = AccountState("amy", 0), [], []
    with decimal.localcontext(prec=2):
        for line in SCRIPTS[name].strip().splitlines():
            message, answer = line.split("->")
            index, kind, *words = message.split()
            play(state, int(index), kind, words)
            views.append((state.take_view(is_stale=False), state.due_index))
            expected.append(answer.strip())
    assert [shown(*one) for one in views] == expected


def test_cached_account_state_is_confirmed_only_if_it_agrees_with_the_fetched_orders_and_fills():
    state, orders = AccountState("amy", 0), [{"order_id": 1}]
    state.reset(10, orders, [])
    state.confirm(20, [], [])
    state.confirm(20, orders, [{"log_index": 11}])
    assert not state.has_reached(20)
    state.confirm(20, orders, [{"log_index": 10}])
    assert state.has_reached(20)
    assert not state.has_reached(21)


def test_a_snapshot_identifies_orders_that_closed_during_a_feed_gap():
    state = AccountState("amy", 0)
    state.reset(10, [{"order_id": 1}, {"order_id": 2}], [])
    state.reset(20, [{"order_id": 2}, {"order_id": 3}], [])
    assert state.ended_in_gap == {1}


def test_a_duplicate_order_accepted_event_does_not_reopen_the_order_in_the_view():
    state = AccountState("amy", 0)
    event = {"event": "order_accepted", "order_id": 1, "status": "open", "leaves_quantity": "5", "duplicate": True}
    state.update(10, [event], [])
    assert state.take_view(is_stale=False).orders == []


@pytest.mark.parametrize("line", ["open 2 buy 1", "canceled 1 buy 0", "trade 7 maker=1 1", "snapshot", "bust 5!"])
def test_each_account_event_increases_the_state_version(line):
    state, (kind, *words) = AccountState("amy", 0), line.split()
    play(state, 10, "open", ["1", "buy", "5"])
    for index in 11, 12:
        before = state.version
        play(state, index, kind, [f"{index}!"] if kind == "bust" else words)
        assert state.version > before


@pytest.mark.parametrize(("canceled_id", "closes"), [("1", False), ("2", True)])
def test_a_fill_is_not_marked_as_closing_its_order_if_a_cancel_of_that_order_follows(canceled_id, closes):
    state = AccountState("amy", 0)
    play(state, 10, "open", ["1", "buy", "5"])
    play(state, 10, "trade", ["7", "taker=1", "5"])
    play(state, 10, "canceled", [canceled_id, "buy", "0"])
    assert ("closes_order" in state.take_view(is_stale=False).fills[0]) is closes
