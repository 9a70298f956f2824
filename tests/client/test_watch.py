"""`watch` waits for changes, guards the account's orders, and marks each view that may lack something."""

import asyncio
import gc
import subprocess
import sys
from contextlib import aclosing
from itertools import islice
from threading import RLock
from unittest.mock import patch

import pytest

import raftbook
from raftbook.client import RaftbookClient
from raftbook.client.live.account_state import AccountState
from raftbook.client.policy.outcomes import Outcomes
from raftbook.client.watch import HISTORY_WAIT_S
from raftbook.errors import OutcomeUnknownError, ProblemError, UnreachableError
from raftbook.vocabulary.stamps import Stamp
from tests.support.client.watching import BID, current, now, trade


@pytest.fixture
async def me(nodes):
    async with RaftbookClient(nodes.first, account="amy") as client:
        yield client


@pytest.fixture
def exchange():
    with raftbook.in_memory("single", account="amy") as exchange:
        yield exchange


def remove_history(nodes) -> None:
    assert nodes.service.history.store.retention.remove_before(2**62)


async def test_a_book_change_wakes_a_watch_and_a_rejection_does_not(me):
    async with me.local_book("ACME") as book, aclosing(me.watch(book, wait_s=5)) as views:
        await current(views)
        began = now()
        await me.sell("ACME", 1, price=99, account="ben")
        await anext(views)
        assert now() - began < 1
        assert (await me.buy("ACME", 1, price=99, post_only=True))["status"] == "rejected"
        assert not (await anext(views)).is_stale
        assert now() - began >= 5


async def test_an_account_view_includes_an_order_placed_during_a_feed_outage(me, nodes):
    async with aclosing(me.watch(wait_s=0.001)) as views:
        await current(views)
        nodes.kill_first()
        async with me.at(nodes.second).session() as session:
            await session.submit(BID)
            assert len((await current(views)).orders) == 1


@pytest.mark.parametrize("ending", ["error", "cancel", "session"])
async def test_an_account_view_is_stale_while_a_command_has_an_unknown_outcome(me, nodes, ending):
    async with aclosing(me.watch(wait_s=0.1)) as views, me.session() as session:
        await current(views)
        nodes.service.stall()
        with pytest.raises((OutcomeUnknownError, TimeoutError)):
            async with asyncio.timeout(0.1 if ending == "cancel" else None):
                await (session if ending == "session" else me).submit(BID, wait_s=0.2)
        assert all([(await anext(views)).is_stale for _ in range(5)])
        nodes.service.resume()
        assert (await anext(views)).is_stale, "nothing has fenced it, and its time limit has not passed"
        nodes.service.pass_time(10 * 10**9)
        await me.cluster()  # The client learns the new time.
        assert len((await current(views)).orders) == 1


async def test_starting_a_watch_with_a_cancel_after_timer_stops_a_lost_order_from_executing(me, nodes):
    await me.cluster()
    nodes.link.hang()
    with pytest.raises(OutcomeUnknownError):
        await me.submit(BID | {"valid_for_s": 3_600}, wait_s=0.2)
    async with aclosing(me.watch()) as views:
        assert (await anext(views)).is_stale
    async with aclosing(me.watch(cancel_after_s=20)) as views:
        assert (await current(views)).orders == []
    nodes.link.heal()
    await asyncio.sleep(1)
    assert await me.orders() == []


def test_a_command_stays_in_doubt_until_it_is_superseded_or_expires():
    (outcomes := Outcomes(RLock())).add(state := AccountState("amy", None))
    outcomes.doubt(Stamp(1, 5, 0, 0), 100)
    outcomes.fence(Stamp(1, 4, 0, 0), {"log_index": 10})
    outcomes.fence(Stamp(2, 6, 0, 0), {"log_index": 11})
    assert not outcomes.expired("amy", 100)
    expired = outcomes.expired("amy", 101)
    outcomes.doubt(Stamp(1, 6, 0, 0), 200)
    outcomes.settle(expired, 12)
    assert outcomes.doubts == {1: (6, 200, None)}
    outcomes.fence(Stamp(1, 7, 0, 0), {"log_index": 13})
    assert (outcomes.doubts, state.settled_index) == ({}, 13)


def test_the_dead_mans_switch_cancels_orders_when_the_program_stops_iterating_over_watch(exchange):
    exchange.submit(BID)
    views = exchange.watch(cancel_after_s=4)
    assert {(len(view.orders), view.is_stale) for view in islice(views, 12)} == {(1, False)}
    exchange.advance(4.1)
    assert exchange.orders() == []


def test_a_watch_stops_renewing_the_dead_mans_switch_if_an_outcome_stays_unknown_for_too_long(exchange, caplog):
    exchange.submit(BID)
    exchange._original._connection.http.outcomes.doubt(None, 2**62)
    views = exchange.watch(cancel_after_s=8)
    assert {(len(view.orders), view.is_stale) for view in islice(views, 12)} == {(1, True)}
    assert [len(view.orders) for view in islice(views, 6)][-1] == 0
    assert caplog.text.count("does not renew cancel_after") == 1


def test_consecutive_short_unknown_outcomes_do_not_stop_cancel_after_renewals(exchange):
    exchange.submit(BID)
    views, http = exchange.watch(cancel_after_s=8), exchange._original._connection.http
    for sender in range(6):
        http.outcomes.doubt(Stamp(sender, 1, 0, 0), http.clock.now_ns() + 6 * 10**9)
        assert {(len(view.orders), view.is_stale) for view in islice(views, 4)} == {(1, True)}


async def test_a_watch_resolves_a_new_unknown_outcome_even_while_an_older_one_stays_unresolved(me, nodes):
    async with aclosing(me.watch(cancel_after_s=4)) as views:
        me._connection.http.outcomes.doubt(None, 2**62)
        await anext(views)
        nodes.service.pass_time(10 * 10**9)
        nodes.service.stall()
        with pytest.raises(OutcomeUnknownError):
            await me.submit(BID | {"valid_for_s": 3_600}, wait_s=0.2)
        nodes.service.resume()
        assert len(me._connection.http.outcomes.doubts) == 2
        await anext(views)
        assert [*me._connection.http.outcomes.doubts] == [None]


@pytest.mark.parametrize(("is_stale", "most"), [(False, 36), (True, 0)], ids=["busy node", "no majority"])
async def test_a_watch_backs_off_while_it_cannot_settle_an_unknown_outcome(me, nodes, is_stale, most):
    async with aclosing(me.watch(wait_s=0.1)) as views:
        await current(views)
        nodes.views[0].stale_since = nodes.views[1].stale_since = 1 if is_stale else None
        await asyncio.sleep(3)
        with patch.object(me._connection, "read", side_effect=UnreachableError("no answer")) as read:
            me._connection.http.outcomes.doubt(None, 0)
            await asyncio.sleep(20)
        assert read.call_count <= most
        nodes.views[0].stale_since = nodes.views[1].stale_since = None
        began = now()
        await current(views)
        assert now() - began < 1.5


async def test_an_account_view_is_stale_while_the_dead_mans_switch_is_unconfirmed(me, nodes):
    nodes.service.stall()
    async with aclosing(me.watch(cancel_after_s=20)) as views:
        assert (await anext(views)).is_stale


async def test_a_watch_from_sequence_zero_fails_at_once_if_old_fills_were_pruned(me, nodes):
    await trade(me)
    await me.fills()
    remove_history(nodes)
    began = now()
    with pytest.raises(ProblemError, match=r"has removed its fills before log index \d+.*start from now"):
        await anext(me.watch(from_sequence=0))
    assert now() - began < 1


async def test_a_watch_waits_a_minute_for_a_history_gap_to_be_filled_and_then_fails(me, nodes):
    with nodes.service.by_snapshot():
        await me.submit_once([BID, BID | {"side": "sell", "account": "ben"}])
        await asyncio.sleep(0.1)
    began = now()
    with pytest.raises(ProblemError, match="lacks some fills"):
        await anext(me.watch(from_sequence=0))
    assert now() - began >= HISTORY_WAIT_S


async def test_an_account_watch_keeps_its_net_position_across_history_pruning_and_a_snapshot_restore(me, nodes):
    async with aclosing(me.watch(from_sequence=0)) as views:
        await trade(me)
        await current(views)
        await me.fills()
        remove_history(nodes)
        nodes.service.restore_from_itself()
        await trade(me)
        assert (await current(views)).net_bought == {"ACME": 2}


@pytest.mark.usefixtures("without_loop_errors")
async def test_a_watch_on_a_closed_book_logs_nothing_and_raises_when_read(me):
    async with me.local_book("ACME") as book:
        left, read = me.watch(book), me.watch(book)
        await current(left)
        await current(read)
    with pytest.raises(UnreachableError, match="the feed of ACME has ended"):
        await anext(read)
    del left
    await asyncio.sleep(1)
    gc.collect()
    assert not me._connection.http.outcomes.listeners
    assert not me._connection.http.streams


LEFT_LOOPS = """
import asyncio, sys, raftbook

async def main():
    async with raftbook.RaftbookClient(sys.argv[1], account="amy") as me, me.local_book("ACME") as book:
        kept.append(me.watch(book))
        await anext(kept[-1])
        async for view in me.watch(book):
            break

kept = []
asyncio.run(main())
for make in (lambda: raftbook.connect(sys.argv[1], account="amy"), lambda: raftbook.in_memory("single", account="amy")):
    with make() as me, me.local_book("ACME") as book:
        kept.append(me.watch(book))
        next(kept[-1])
    kept.append(make().watch())
    next(kept[-1])
"""


@pytest.mark.wide
def test_a_program_that_leaves_watches_open_exits_without_warnings(served):
    ended = subprocess.run(
        [sys.executable, "-c", LEFT_LOOPS, served.first], capture_output=True, timeout=60, check=True
    )
    assert ended.stderr.decode() == ""


@pytest.mark.parametrize(
    ("books", "options", "advice"),
    [
        (["ACME"], {}, "open live books"),
        ([], {"wait_s": 0}, "above 0"),
        ([], {"cancel_after_s": 3}, "four times wait_s"),
        ([], {"cancel_after_s": 4.5}, "a whole number"),
        ([], {"from_sequence": -1}, "expected a log index"),
        ([], {"from_sequence": 10**9}, "has no index 1000000000"),
    ],
)
def test_an_invalid_watch_argument_raises_an_error_with_advice(exchange, books, options, advice):
    with pytest.raises((TypeError, ValueError), match=advice):
        next(exchange.watch(*books, **options))


def test_mutating_the_orders_of_a_view_does_not_affect_later_views(exchange):
    exchange.submit(BID)
    views = exchange.watch()
    next(views).orders[0].clear()
    assert next(views).orders[0]["price"] == "99.00"


def test_a_watch_continues_from_the_newest_log_index(exchange):
    exchange.submit(BID)
    index = next(exchange.watch()).log_index
    assert next(exchange.watch(from_sequence=index)).log_index == index
