"""One test for each reason why a view of `watch` is stale, or its guard is not renewed. Only that reason holds."""

import asyncio
from collections import defaultdict, deque
from contextlib import aclosing, contextmanager
from unittest.mock import patch

import pytest

from raftbook.client import RaftbookClient
from raftbook.client.live.feed import RECONNECT_TIMEOUT_S, Feed
from raftbook.errors import OutcomeUnknownError, ProblemError, UnreachableError
from tests.support.client.watching import BID, INSTRUMENTS, current, now, trade

GUARD_S = 4


class Channels:
    """Disturbs the feeds of one channel, and leaves the others alone."""

    def __init__(self, monkeypatch) -> None:
        self.stale: set[str] = set()
        self.replacements = defaultdict(deque)
        """By channel, the messages that arrive in place of the next ones."""
        self.feeds: dict[str, Feed] = {}
        self._gates: dict[str, asyncio.Event] = {}
        read, stale_since = Feed.__anext__, Feed.stale_since.fget

        async def read_late(feed):
            self.feeds[channel := feed._request["channel"]] = feed
            message = await read(feed)
            if channel in self._gates:
                await self._gates[channel].wait()
            return self.replacements[channel].popleft() if self.replacements[channel] else message

        monkeypatch.setattr(Feed, "__anext__", read_late)
        marked = property(lambda feed: 1 if feed._request["channel"] in self.stale else stale_since(feed))
        monkeypatch.setattr(Feed, "stale_since", marked)

    @contextmanager
    def held(self, channel):
        """The channel's messages are late, and its feed does not know that."""
        self._gates[channel] = asyncio.Event()
        yield
        self._gates.pop(channel).set()


@pytest.fixture
def channels(monkeypatch):
    return Channels(monkeypatch)


@pytest.fixture
async def me(nodes, channels):
    async with RaftbookClient(nodes.first, account="amy") as client:
        yield client


@pytest.fixture
async def other(nodes):
    """Another program of the same account. The watch does not get its reports."""
    async with RaftbookClient(nodes.second, account="amy") as client:
        yield client


@pytest.fixture
async def funded(other):
    await other.add_asset("USD", 4)
    await other.add_instrument(INSTRUMENTS[-1])
    for account in ("amy", "ben"):
        await other.deposit(account, "USD", 10**6, reference="first")


async def are_stale(views) -> bool:
    await asyncio.sleep(0.01)
    return all([(await anext(views)).is_stale for _ in range(3)])


async def survives(me, nodes, views) -> bool:
    """Iterates for longer than the guard lasts. Returns whether the venue still has the account's orders."""
    for _ in range(2 * GUARD_S + 2):
        nodes.service.pass_time(500_000_000)
        await me.cancel_all(account="nobody")  # An entry lets the guard fire.
        await me.cluster()  # The client learns the new time.
        await asyncio.sleep(0.5)
        await anext(views)
    return bool(await me.orders())


@pytest.mark.parametrize("channel", ["orders", "l3", "balances", "positions"])
async def test_a_view_is_stale_while_one_of_its_feeds_is_stale(me, channels, channel):
    async with me.local_book("ACME", level=3) as book, aclosing(me.watch(book, money=True, wait_s=0.1)) as views:
        await current(views)
        channels.stale.add(channel)
        assert await are_stale(views)
        channels.stale.clear()
        assert not (await anext(views)).is_stale


async def test_a_view_is_stale_after_an_order_is_accepted_until_the_feed_delivers_that_order(me, channels):
    async with aclosing(me.watch(wait_s=0.1)) as views:
        await current(views)
        with channels.held("orders"):
            await me.submit(BID)
            assert await are_stale(views)
        assert len((await current(views)).orders) == 1


@pytest.mark.parametrize("has_filled", [False, True], ids=["rests", "fills"])
async def test_an_order_with_a_lost_report_keeps_the_view_stale_until_it_appears_in_the_feed(
    me, nodes, channels, has_filled
):
    await me.sell("ACME", 1, price=99 if has_filled else 100, account="ben")
    async with aclosing(me.watch(wait_s=0.1)) as views:
        await current(views)
        with channels.held("orders"):
            nodes.service.stall()
            with pytest.raises(OutcomeUnknownError):
                await me.submit(BID, wait_s=0.2)
            nodes.service.resume()
            await me.cancel_all(account="nobody")  # It fences the order, and causes no message for this account.
            assert not me._connection.http.outcomes.doubts
            assert await are_stale(views)
        view = await current(views)
        assert (view.net_bought["ACME"], len(view.orders)) == (has_filled, not has_filled)


@pytest.mark.parametrize("ending", ["cancel", "fill", "gap"])
async def test_a_view_is_stale_while_the_local_book_still_shows_a_closed_order_of_the_account(
    me, other, channels, ending
):
    await me.submit(BID)
    async with me.local_book("ACME", level=3) as book, aclosing(me.watch(book, wait_s=0.1)) as views:
        await current(views)
        with channels.held("l3"):
            if ending == "gap":
                channels.feeds["orders"].start_again()  # It ignores the update, and gets a snapshot.
                await other.cancel_all()
                await channels.feeds["orders"].resubscribe()
                await asyncio.sleep(1)
            else:
                await (other.cancel_all() if ending == "cancel" else other.sell("ACME", 1, price=99, account="ben"))
            assert await are_stale(views)
            assert ((await anext(views)).orders, len(book.bids)) == ([], 1)
        await current(views)
        assert book.bids == []


@pytest.mark.usefixtures("funded")
@pytest.mark.parametrize(
    ("change", "channel"),
    [
        ("deposit", "balances"),
        ("order", "balances"),
        ("bust", "balances"),
        ("fill", "positions"),
        ("bust", "positions"),
    ],
)
async def test_a_view_is_stale_until_its_balances_and_positions_reflect_a_known_change(
    me, other, channels, change, channel
):
    await other.buy("POWER", 2, price=1)
    await other.sell("POWER", 1, price=1, account="ben")
    changes = {
        "deposit": lambda: me.deposit("amy", "USD", 1, reference="second"),
        "order": lambda: other.buy("POWER", 1, price=1),
        "fill": lambda: other.sell("POWER", 1, price=1, account="ben"),
        "bust": lambda: other.correct_trade(1, explanation="a mistake"),
    }
    async with aclosing(me.watch(money=True, wait_s=0.1)) as views:
        before = getattr(await current(views), channel)
        with channels.held(channel):
            assert (await changes[change]())["status"] == "accepted"
            assert await are_stale(views)
        assert getattr(await current(views), channel) != before


async def test_a_view_is_stale_once_half_the_cancel_after_timeout_passes_without_a_renewal(me, nodes):
    async with aclosing(me.watch(cancel_after_s=100, wait_s=0.1)) as views:
        await current(views)
        with patch.object(me, "cancel_after", side_effect=UnreachableError("no answer")) as renew:
            for passed_s, is_tried, is_stale in (
                (23, False, False),
                (3, True, False),
                (22, True, False),
                (3, True, True),
            ):
                nodes.service.pass_time(passed_s * 10**9)
                await me.cluster()  # The client learns the new time.
                assert ((await anext(views)).is_stale, renew.called) == (is_stale, is_tried)
        assert not (await anext(views)).is_stale


@pytest.mark.parametrize("is_first", [True, False], ids=["older than a report", "older than a view"])
async def test_an_old_snapshot_from_a_lagging_node_does_not_remove_an_order_from_the_views(
    me, other, channels, is_first
):
    async with other.own_orders("amy") as feed:
        old = await anext(feed)
    async with aclosing(me.watch(wait_s=0.1)) as views:
        if not is_first:
            await current(views)
        await me.submit(BID)
        await asyncio.sleep(0.1)
        channels.replacements["orders"].append(old)
        if not is_first:
            await channels.feeds["orders"].resubscribe()
        assert [len((await anext(views)).orders) for _ in range(10)] == [1] * 10
        assert not channels.replacements["orders"]
        await trade(me)
        assert (await current(views)).net_bought == {"ACME": 1}


@pytest.mark.parametrize(
    ("channel", "is_renewed"), [("none", True), ("orders", False), ("l3", False), ("balances", True)]
)
async def test_cancel_after_is_not_renewed_while_the_orders_or_a_book_are_stale(
    me, nodes, channels, channel, is_renewed
):
    await me.submit(BID)
    async with (
        me.local_book("ACME", level=3) as book,
        aclosing(me.watch(book, money=True, cancel_after_s=GUARD_S, wait_s=0.01)) as views,
    ):
        await current(views)
        channels.stale.add(channel)
        assert await survives(me, nodes, views) is is_renewed


async def test_cancel_after_is_not_renewed_while_the_feed_lacks_a_reported_order(me, nodes, channels):
    async with aclosing(me.watch(cancel_after_s=GUARD_S, wait_s=0.01)) as views:
        await current(views)
        with channels.held("orders"):
            await me.submit(BID)
            assert not await survives(me, nodes, views)


@pytest.mark.parametrize("reason", ["submission_expired", "account_blocked"])
async def test_a_rejected_renewal_ends_the_watch_unless_it_merely_expired(me, reason):
    refusal = {"status": "rejected", "reason": reason, "detail": "the details"}
    with patch.object(me, "cancel_after", return_value=refusal):
        async with aclosing(me.watch(cancel_after_s=GUARD_S)) as views:
            if reason == "submission_expired":
                assert await are_stale(views)
            else:
                with pytest.raises(ProblemError, match="cancel_after was refused: the details") as caught:
                    await anext(views)
                assert (caught.value.status, caught.value.code) == (400, reason)


async def test_a_watch_yields_a_stale_view_at_once_and_then_after_each_wait(me, channels):
    async with aclosing(me.watch(wait_s=3)) as views:
        await current(views)
        channels.stale.add("orders")
        began = now()
        for waited_s in 0, 3:
            assert (await anext(views)).is_stale
            assert now() - began == pytest.approx(waited_s, abs=0.1)


@pytest.mark.usefixtures("funded")
async def test_a_view_is_stale_until_the_watch_has_fetched_the_instrument_of_a_fill_with_a_fee(me, other):
    async with aclosing(me.watch(wait_s=0.1)) as views:
        await current(views)
        with patch.object(me, "instruments", side_effect=UnreachableError("no answer")) as read:
            await other.buy("POWER", 1, price=1)
            await other.sell("POWER", 1, price=1, account="ben")
            await asyncio.sleep(10)
            assert await are_stale(views)
        assert 8 <= read.call_count <= 20
        assert read.call_args.kwargs["at_least"] > 0, "a node that lags may not know the instrument"
        assert [fill["fee_asset"] for fill in (await current(views)).fills] == ["USD"]


async def test_a_permanent_error_ends_the_watch(me):
    with patch.object(me, "cancel_after", side_effect=ProblemError(403, "forbidden", "the key may only read")):
        async with aclosing(me.watch(cancel_after_s=GUARD_S)) as views:
            with pytest.raises(ProblemError, match="may only read"):
                await anext(views)


async def test_a_failed_renewal_is_logged_once_a_minute_with_its_cause(me, nodes, caplog):
    error = OutcomeUnknownError("the outcome is unknown")
    error.__cause__ = UnreachableError("no answer")
    with patch.object(me, "cancel_after", side_effect=error):
        async with aclosing(me.watch(cancel_after_s=GUARD_S)) as views:
            for lines in 1, 1, 2:
                assert await are_stale(views)
                assert caplog.text.count("will be repeated: no answer") == lines
                nodes.service.pass_time(35 * 10**9)
                await me.cluster()  # The client learns the new time.


@pytest.mark.usefixtures("funded")
@pytest.mark.parametrize("change", ["order", "deposit", "book"])
async def test_a_watch_waits_until_something_changes_and_then_wakes_at_once(me, other, change):
    changes = {
        "order": lambda: other.buy("POWER", 1, price=1),
        "deposit": lambda: other.deposit("amy", "USD", 1, reference="second"),
        "book": lambda: other.submit(BID | {"account": "ben"}),
    }
    async with me.local_book("ACME") as book, aclosing(me.watch(book, money=True, wait_s=30)) as views:
        await current(views)
        waiting = asyncio.ensure_future(anext(views))
        await asyncio.sleep(2.1)
        assert not waiting.done()
        await changes[change]()
        assert not (await asyncio.wait_for(waiting, 0.12)).is_stale


async def test_a_watch_with_an_account_and_cancel_after_yields_its_first_view_immediately(me, other):
    await other.submit(BID | {"account": "ben"})
    began = now()
    async with aclosing(me.watch(account="ben", cancel_after_s=120, wait_s=30)) as views:
        view = await anext(views)
    assert (len(view.orders), view.is_stale, now() - began < 1) == (1, False, True)


async def test_a_watch_outlasts_a_long_outage_and_counts_only_the_fills_since_its_start(me, other, nodes, channels):
    await trade(other)
    async with aclosing(me.at(nodes.first).watch()) as views:
        await current(views)
        nodes.kill_first()
        channels.feeds["orders"].start_again()  # It will get a snapshot, and so must read the history.
        await trade(other)
        await asyncio.sleep(RECONNECT_TIMEOUT_S + 10)
        assert await are_stale(views)
        nodes.link.heal()
        assert (await current(views)).net_bought == {"ACME": 1}


@pytest.mark.usefixtures("funded")
@pytest.mark.parametrize("symbol", ["ACME", "POWER"])
async def test_a_view_still_shows_a_trade_bust_after_the_order_feed_has_resubscribed(me, other, channels, symbol):
    async with aclosing(me.watch(wait_s=0.1)) as views:
        await current(views)
        await other.buy(symbol, 1, price=1)
        await other.sell(symbol, 1, price=1, account="ben")
        await asyncio.sleep(0.1)
        await channels.feeds["orders"].resubscribe()
        await asyncio.sleep(1)
        await other.correct_trade(1, explanation="a mistake")
        await asyncio.sleep(0.1)
        view = await anext(views)
    assert (len(view.fills), len(view.busts), view.net_bought[symbol]) == (1, 1, 0)


async def test_a_watch_without_the_cancel_after_option_never_renews_the_dead_mans_switch(me):
    with patch.object(me, "cancel_after") as renew:
        async with aclosing(me.watch(wait_s=0.1)) as views:
            await current(views)
            me._connection.http.outcomes.doubt(None, 2**62)
            assert await are_stale(views)
    renew.assert_not_called()
