"""One client serves many accounts: a call for one of them costs the others nothing."""

import asyncio
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing
from itertools import islice
from threading import RLock
from typing import TypedDict, is_typeddict
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import TypeAdapter

import raftbook
from raftbook.client import Balance, Fill, Order, Report
from raftbook.client.live.account_state import AccountState
from raftbook.client.policy.outcomes import MOST_ACCOUNTS, Outcomes
from raftbook.client.watch import Watch
from raftbook.errors import OutcomeUnknownError, UnreachableError
from raftbook.vocabulary.stamps import Stamp
from tests.support.client.watching import BID, current

MONEY = {"account": "amy", "asset": "USD", "amount": "1", "reference": "r"}
ALL = {"amy", "ben", "cleo"}


@pytest.mark.parametrize(
    ("command", "stale"),
    [
        (BID | {"account": "amy"}, {"amy"}),
        ({"op": "cancel", "account": "amy", "order_id": 1}, {"amy"}),
        ({"op": "cancel_all", "account": "amy"}, {"amy"}),
        ({"op": "replace", "account": "amy", "order_id": 1, "price": "98"}, {"amy"}),
        ({"op": "deposit", **MONEY}, {"amy"}),
        ({"op": "withdraw", **MONEY}, {"amy"}),
        ({"op": "transfer", "to_account": "ben", **MONEY}, {"amy", "ben"}),
        (BID, ALL),
        ({"op": "set_account_status", "account": "amy", "status": "blocked"}, ALL),
    ],
)
async def test_an_unknown_outcome_makes_only_the_views_of_its_accounts_stale(client, nodes, command, stale):
    loops = {account: client.watch(account=account, wait_s=0.1) for account in ALL}
    for views in loops.values():
        await current(views)
    nodes.service.stall()
    with pytest.raises(OutcomeUnknownError):
        await client.submit(command, wait_s=0.2)
    assert {account for account, views in loops.items() if (await anext(views)).is_stale} == stale
    nodes.service.resume()
    with patch.object(client, "orders", wraps=client.orders) as orders:
        await client.submit(BID | {"account": "dan"})  # This fences the unknown command.
        await asyncio.sleep(1)
        for views in loops.values():
            await current(views)
            await views.aclose()
    assert {call.kwargs["account"] for call in orders.call_args_list} <= stale


def test_an_unknown_outcome_of_another_account_does_not_pause_a_guard():
    with raftbook.in_memory("single", account="amy") as exchange:
        exchange.submit(BID)
        exchange._original._connection.http.outcomes.doubt(None, 2**62, BID | {"account": "ben"})
        views = islice(exchange.watch(cancel_after_s=8), 30)
        assert {(len(view.orders), view.is_stale) for view in views} == {(1, False)}


def test_the_unknown_outcomes_of_too_many_accounts_count_for_all():
    outcomes = Outcomes(RLock())
    for number in range(MOST_ACCOUNTS + 1):
        assert not outcomes.doubts_of("amy")
        outcomes.doubt(None, 1, BID | {"account": f"user-{number}"})
    assert outcomes.doubts_of("amy")


@given(
    st.lists(
        st.tuples(
            st.sampled_from(["doubt"] * 3 + ["fence", "expire"]), st.integers(0, 2), st.sampled_from([*ALL, None])
        )
    )
)
def test_an_account_stays_in_doubt_until_each_of_its_unknown_commands_is_settled(steps):
    """Sender 0 has no stamps, and a command without an account concerns all. Step N has the time limit N."""
    outcomes, unknown = Outcomes(RLock()), []
    for step, (kind, sender, account) in enumerate(steps, 1):
        if kind == "doubt":
            stamp = Stamp(sender, step, 0, 0) if sender else None
            outcomes.doubt(stamp, step, BID | {"account": account} if account else BID)
            unknown.append((sender, step, account))
        elif kind == "fence" and sender:
            outcomes.fence(Stamp(sender, step, 0, 0), {"log_index": step})
            unknown = [one for one in unknown if one[0] != sender]
        elif kind == "expire":
            outcomes.settle(outcomes.expired(account or "amy", step - sender), step)
            unknown = [one for one in unknown if one[1] >= step - sender]
        for one in ALL:
            assert outcomes.doubts_of(one) or not any(named in (one, None) for *_, named in unknown)
    for one in ALL:
        outcomes.settle(outcomes.expired(one, len(steps) + 1), len(steps))
    assert not outcomes.doubts


async def test_an_idle_loop_does_nothing_until_its_wait_ends(client):
    async with aclosing(client.watch(account="amy", money=True, wait_s=60)) as views:
        await current(views)
        await asyncio.sleep(1)
        began_at = asyncio.get_running_loop().time()
        with patch.object(Watch, "_lagging_money", autospec=True, return_value=set()) as check:
            assert not (await anext(views)).is_stale
    assert (round(asyncio.get_running_loop().time() - began_at), check.call_count < 5) == (60, True)


@pytest.mark.parametrize("cause", ["cut off", "unknown outcome"])
async def test_an_idle_loop_wakes_when_its_view_turns_stale_and_when_it_is_current_again(client, nodes, cause):
    async with aclosing(client.watch(account="amy", wait_s=60)) as views, asyncio.timeout(20):
        await current(views)
        await asyncio.sleep(1)
        if cause == "cut off":
            nodes.views[0].stale_since = nodes.views[1].stale_since = 1
        else:
            client._connection.http.outcomes.doubt(None, client.log_time_now + 10**9)
        assert (await anext(views)).is_stale
        nodes.views[0].stale_since = nodes.views[1].stale_since = None
        nodes.service.pass_time(2 * 10**9)
        await client.assets()  # The client learns the cluster's time.
        assert not (await anext(views)).is_stale


async def test_closing_the_client_ends_an_idle_loop(client):
    await current(views := client.watch(account="amy", wait_s=60))
    waiting = asyncio.ensure_future(anext(views))
    await asyncio.sleep(1)
    await client.aclose()
    with pytest.raises(UnreachableError, match="closed"):
        await asyncio.wait_for(waiting, 1)


def test_a_loop_that_starts_after_an_outcome_became_known_waits_for_that_log_index():
    outcomes = Outcomes(RLock())
    outcomes.doubt(None, 1, BID | {"account": "amy"})
    outcomes.settle(outcomes.expired("amy", 2), 7)
    outcomes.add(state := AccountState("amy", None))
    assert state.settled_index == 7


async def test_a_report_is_shown_only_to_the_loops_of_its_taker_and_makers(client):
    await client.submit(BID | {"account": "amy"})
    loops = [client.watch(account=account) for account in ALL]
    for views in loops:
        await current(views)
    with patch.object(AccountState, "expect", autospec=True) as expect:
        await client.submit(BID | {"account": "ben", "side": "sell"})
    for views in loops:
        await views.aclose()
    assert sorted(call.args[0].account for call in expect.call_args_list) == ["amy", "ben"]


async def test_a_current_view_has_the_money_of_a_transfer_to_its_account(client):
    await client.add_asset("USD", 0)
    await client.submit({"op": "deposit", **MONEY})
    async with aclosing(client.watch(account="ben", money=True)) as views:
        await current(views)
        report = await client.submit({"op": "transfer", "to_account": "ben", **MONEY, "reference": "gift"})
        (state,) = client._connection.http.outcomes.listeners["ben"]
        assert state.money["balances"].due_index == report["log_index"]
        assert [one["balance"] for one in (await current(views)).balances] == ["1"]


async def test_pydantic_makes_schemas_of_the_documents_and_accepts_real_ones(client):
    await client.submit(BID | {"account": "amy", "quantity": 2})
    await client.add_asset("USD", 0)
    await client.submit({"op": "deposit", **MONEY})
    documents = {
        Report: await client.submit(BID | {"account": "ben", "side": "sell"}),
        Order: (await client.orders(account="amy"))[0],
        Fill: (await client.fills(account="amy"))[0],
        Balance: (await client.balances(account="amy"))[0],
    }
    for kind, document in documents.items():
        assert TypeAdapter(kind).json_schema()["properties"].keys() >= document.keys()
        assert TypeAdapter(kind).validate_python(document) == document


def test_threads_that_open_and_close_loops_of_one_account_lose_no_listener():
    outcomes, usual_s = Outcomes(RLock()), sys.getswitchinterval()

    def open_and_close(state):
        for _ in range(50_000):
            outcomes.add(state)
            assert state in outcomes.listeners["amy"]
            outcomes.remove(state)

    sys.setswitchinterval(1e-6)
    try:
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(open_and_close, [AccountState("amy", None) for _ in range(4)]))
    finally:
        sys.setswitchinterval(usual_s)
    assert not outcomes.listeners


def test_a_program_can_combine_a_document_with_its_own_typed_dict():
    class Note(TypedDict):
        note: str

    class Mine(Order, Note):
        pass

    assert is_typeddict(Order)
    assert Mine.__annotations__.keys() == {*Order.__annotations__, "note"}


def test_pydantic_takes_each_public_document():
    for name in raftbook.client.__all__:
        if is_typeddict(kind := getattr(raftbook.client, name)):
            assert TypeAdapter(kind).json_schema()["title"] == name
