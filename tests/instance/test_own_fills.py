"""An instance checks each own fill, or reports it as unchecked, also when it moves to another node."""

import asyncio

import pytest
from structlog.testing import capture_logs

from raftbook.instance import tape_reader
from raftbook.records.feed.channels import AccountFills
from tests.instance.conftest import InstanceVenue
from tests.support.instance.nodes import trade
from tests.support.keyed_venue import ADMIN

pytestmark = pytest.mark.quick


@pytest.fixture
async def venue(tmp_path, stack):
    return await InstanceVenue(tmp_path, stack, feed_events_kept=40).open()


async def trade_with_late_fills(venue, count):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(AccountFills, "messages_of_entries", lambda *_: [])
        await trade(venue, "alice", count)


async def after_move(instance, *, has_lied=False):
    """Returns the number of checked fills, and the warnings about fills."""
    with capture_logs() as logs:
        instance.auditor.tape_reader.leave("a test", has_lied=has_lied)
        await asyncio.sleep(5)
    return (await instance.status())["found_fills"], [log for log in logs if "fill" in log["event"]]


@pytest.mark.parametrize(("foreign", "late"), [(0, 3), (20, 0), (20, 3)], ids=["late", "quiet", "quiet, then late"])
async def test_fill_checks_resume_after_the_last_received_fill_on_failover(venue, foreign, late):
    instance = await venue.instance()
    await trade(venue, "alice", 1)
    await trade(venue, "carol", foreign)
    await trade_with_late_fills(venue, late)
    assert await after_move(instance) == (1 + late, [])


@pytest.mark.wide
@pytest.mark.parametrize("limit", [("HISTORY_S", 0), ("RECENT_FILLS", 2)], ids=["timeout", "full page"])
async def test_delayed_fills_are_audited_despite_an_incomplete_history_query(venue, monkeypatch, limit):
    instance = await venue.instance()
    await trade_with_late_fills(venue, 3)
    monkeypatch.setattr(tape_reader, *limit)
    assert await after_move(instance) == (3, [])


@pytest.mark.wide
async def test_fills_are_audited_from_the_moment_an_account_is_watched(venue):
    instance = await venue.instance(key=ADMIN)
    instance.auditor.tape_reader.watch("alice")
    await trade_with_late_fills(venue, 3)
    assert await after_move(instance) == (3, [])


@pytest.mark.wide
async def test_fills_before_a_book_reload_are_reported_as_unchecked(venue):
    instance = await venue.instance()
    await trade(venue, "alice", 2)
    await trade_with_late_fills(venue, 3)
    found, warnings = await after_move(instance, has_lied=True)
    assert (found, sum(warning["fills"] for warning in warnings)) == (0, 5)


@pytest.mark.wide
async def test_fills_in_a_gap_of_the_history_are_reported_as_unchecked(venue):
    instance = await venue.instance()
    await trade_with_late_fills(venue, 3)
    for node in venue.nodes.values():
        node.history.store.cut(0)
        node.restore_from_itself()
    found, warnings = await after_move(instance)
    assert (found, [warning["account"] for warning in warnings]) == (0, ["alice"])


@pytest.mark.wide
async def test_a_fill_that_occurs_during_failover_is_audited(venue, monkeypatch):
    instance = await venue.instance()
    await trade(venue, "carol", 20)
    monkeypatch.setattr(tape_reader, "HISTORY_S", 0)
    asyncio.get_running_loop().call_later(0.01, venue.enter, "bob sell 1 ACME @ 9 id=s", "alice buy 1 ACME @ 9 id=b")
    found, _ = await after_move(instance)
    assert found == 1
