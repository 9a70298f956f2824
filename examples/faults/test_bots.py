"""Each test passes with the careful bot, and fails with the naive one. `pytest --runxfail` shows how."""

import time

import pytest
from bots import CarefulBot, NaiveBot, RefusedError

FAILS = pytest.mark.xfail(strict=True, raises=(AssertionError, pytest.fail.Exception), reason="the bot is naive")


@pytest.fixture(params=[pytest.param(NaiveBot, marks=FAILS), CarefulBot])
def bot(request, raftbook_sandbox):
    bot = request.param(raftbook_sandbox.url)
    yield bot
    bot.close()


def test_polling_does_not_get_the_address_banned(bot):
    bot.poll_book(times=80)
    assert bot.send("GET", "avgPrice").status_code == 200


def test_a_silent_stream_leaves_no_old_book(bot, raftbook_sandbox):
    bot.subscribe()
    raftbook_sandbox.fail("silence", seconds=60)
    bot.bid("50000")
    bot.follow()
    assert 50_000 in map(float, bot.bids)


def test_a_lost_update_leaves_no_wrong_book(bot, raftbook_sandbox):
    bot.subscribe()
    raftbook_sandbox.fail("lost_events", count=1)
    bot.bid("50000")
    time.sleep(0.3)  # The stream sends one message in 100 ms.
    bot.bid("51000")
    bot.follow()
    assert {50_000, 51_000} <= set(map(float, bot.bids))


def test_an_order_that_is_not_found_yet_is_not_placed_twice(bot, raftbook_sandbox):
    raftbook_sandbox.fail("lagging_reads", seconds=4)
    bot.keep_bid("50000")
    assert len(raftbook_sandbox.client().orders(account="bot")) == 1


def test_a_refused_key_is_not_kept_secret(bot, raftbook_sandbox):
    raftbook_sandbox.fail("error", code=-2015, seconds=60)
    with pytest.raises(RefusedError, match="Invalid API-key"):
        bot.bid_until_done("50000")
