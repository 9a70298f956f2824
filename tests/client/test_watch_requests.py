"""The requests of `watch` name its account and the log index that it needs, and outlast a proxy's errors."""

import asyncio
from contextlib import aclosing
from unittest.mock import patch

import pytest

from raftbook.client import RaftbookClient
from raftbook.client.live.account_state import AccountState
from raftbook.client.policy.outcomes import Doubt
from raftbook.errors import ProblemError
from tests.support.client.watching import current


@pytest.fixture
async def me(nodes):
    """Its own account is not the one that it watches."""
    async with RaftbookClient(nodes.first, account="ben") as client:
        yield client


@pytest.mark.parametrize("guard_s", [1, 20])
async def test_a_watch_sets_the_cancel_after_timer_for_the_watched_account(me, guard_s):
    with patch.object(me, "cancel_after", wraps=me.cancel_after) as renew:
        async with aclosing(me.watch(account="amy", wait_s=0.1, cancel_after_s=guard_s)) as views:
            await current(views)
    renew.assert_called_with("amy", guard_s)


async def test_a_proxy_error_page_during_a_renewal_does_not_end_the_watch(me):
    renew, failures = me.cancel_after, [ProblemError(404, "unexpected_answer", "a proxy's page")]

    async def fail_once(*arguments):
        if failures:
            raise failures.pop()
        return await renew(*arguments)

    with patch.object(me, "cancel_after", fail_once):
        async with aclosing(me.watch(account="amy", wait_s=0.1, cancel_after_s=20)) as views:
            await current(views)
    assert not failures


async def test_once_an_unknown_outcome_is_resolved_a_watch_rereads_its_account_at_that_log_index(me):
    async with aclosing(me.watch(account="amy", wait_s=0.1)) as views:
        await current(views)
        with (
            patch.object(me, "orders", wraps=me.orders) as orders,
            patch.object(me._connection, "read", wraps=me._connection.read) as read,
        ):
            await asyncio.sleep(10)
            me._connection.http.outcomes.settle({None: Doubt(0, 0)}, index := (await me.cancel_all())["log_index"])
            began = asyncio.get_running_loop().time()
            await current(views)
    assert asyncio.get_running_loop().time() - began <= 0.3
    orders.assert_called_once_with(account="amy", at_least=index)
    fills = [call for call in read.call_args_list if call.args[0] == "/v1/fills"]
    assert [(call.args[1], call.kwargs) for call in fills] == [
        ({"at_least": index}, {"account": "amy", "limit": "1", "cursor": None})
    ]


@pytest.mark.parametrize(
    ("field", "is_needed_without_money"),
    [("maker_fee", True), ("taker_fee", True), ("leaves_quantity", False), ("trade_id", False)],
)
def test_a_watch_without_the_money_option_fetches_instruments_only_for_events_with_fees(field, is_needed_without_money):
    events = [{"symbol": "ACME", field: "1"}]
    assert AccountState("amy", 0, has_money=True).needed_symbols(events) == {"ACME"}
    assert bool(AccountState("amy", 0).needed_symbols(events)) is is_needed_without_money


def test_a_bust_in_a_view_omits_the_corrected_and_refunded_flags():
    fill = {"symbol": "ACME", "side": "buy", "quantity": "1", "trade_id": 1, "order_id": 1}
    state = AccountState("amy", 0)
    state.update(1, [], [fill | {"corrected": True, "refunded": True}])
    assert state.take_view(is_stale=False).busts == [fill]


async def test_an_infinite_wait_s_is_refused(me):
    with pytest.raises(ValueError, match="wait_s: expected a number above 0"):
        me.watch(wait_s=float("inf"))
