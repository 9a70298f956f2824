"""An instance checks a burst of trades, or says that it could not."""

import asyncio

import pytest
from structlog.testing import capture_logs

from raftbook.serving.service.feeds import delivery
from raftbook.tape.records import encode_books
from tests.instance.conftest import InstanceVenue

pytestmark = pytest.mark.quick


async def after_burst(tmp_path, stack, entries):
    """All entries come before the instance hears of the first. The nodes keep 40 events, and 10 KiB of the tape."""
    venue = await InstanceVenue(tmp_path, stack, feed_events_kept=40).open()
    instance = await venue.instance()
    with capture_logs() as logs:
        for number in range(entries):
            venue.enter(f"bob sell 2 ACME @ 100 display=1 id=s{number}", f"alice buy 2 ACME @ 100 id=b{number}")
        await asyncio.sleep(6)
    status = await instance.status()
    assert (status["status"], status["unconfirmed_blocks"]) == ("confirmed", 0)
    assert encode_books(instance.auditor.tape_reader.feed.exchange) == encode_books(venue.leader.state.exchange)
    return status["unchecked"], [log["event"] for log in logs if log["log_level"] == "warning"]


@pytest.mark.parametrize("step_bytes", [delivery.STEP_TAPE_BYTES, 600], ids=["at once", "in steps"])
@pytest.mark.campaign
async def test_trades_are_still_audited_when_a_burst_overflows_the_event_buffer_of_a_node(
    tmp_path, stack, monkeypatch, step_bytes
):
    monkeypatch.setattr(delivery, "STEP_TAPE_BYTES", step_bytes)
    assert await after_burst(tmp_path, stack, 30) == ([], ["some fills of an account are not checked"])


@pytest.mark.wide
async def test_trades_are_reported_as_unaudited_when_an_instance_falls_too_far_behind(tmp_path, stack):
    unchecked, warnings = await after_burst(tmp_path, stack, 100)
    assert len(unchecked) == 1
    assert warnings[-3:] == [
        "the instance is too far behind, so it cannot check some trades; taking new books",
        "some fills of an account are not checked",
        "the trades of a period are not checked",
    ]
