"""Neither a lying node nor this machine's clock makes an old checkpoint look current."""

import asyncio
import time

import pytest

from raftbook.client.transport.silence import Moment
from raftbook.instance import freshness
from raftbook.instance.freshness import DRIFT_S, LONGEST_S, Freshness
from tests.support.suspend import suspend_for_an_hour

SECOND = 1_800_000_000
LIE = 0.0
"""The log time that a node claims, so that no checkpoint looks old."""


def proven(second=SECOND):
    (one := Freshness()).prove(Moment.ago(0), second)
    return one


@pytest.mark.parametrize(("age_s", "is_current"), [(-2, False), (0, True), (2, True), (4, False), (3600, False)])
async def test_the_first_checkpoint_after_a_nonce_must_be_of_the_second_that_the_voters_signed(age_s, is_current):
    assert proven().is_current(SECOND - age_s, LIE) is is_current


async def test_no_checkpoint_is_current_before_the_first_nonce():
    assert (Freshness().is_current(SECOND, LIE), Freshness().needs_nonce) == (False, True)


async def test_checkpoints_must_be_new_and_keep_pace():
    one = proven()
    one.accept(SECOND)
    assert not one.is_current(SECOND, LIE)
    await asyncio.sleep(2.1)
    assert [one.is_current(SECOND + later, LIE) for later in (1, 2)] == [False, True]
    assert not one.is_current(SECOND + 2, SECOND + 3.5)


@pytest.mark.parametrize("cause", ["sleep", "the clock stood still"])
async def test_a_nonce_is_void_after_a_gap_that_the_loop_has_not_seen(monkeypatch, cause):
    one, wall, confirmed = proven(), time.time, Moment.ago(0)
    assert (one.is_void, one.needs_nonce) == (False, False)
    suspend_for_an_hour(monkeypatch) if cause == "sleep" else monkeypatch.setattr(time, "time", lambda: wall() + 2)
    assert (one.is_void, one.needs_nonce, one.is_current(SECOND, LIE)) == (True, True, False)

    await asyncio.sleep(1)
    one.prove(Moment.ago(0), SECOND + 3600)
    assert (one.can_date(confirmed), one.can_date(Moment.ago(0))) == (False, True)


async def test_a_checkpoint_from_the_future_brings_the_next_nonce_forward():
    one = proven()
    assert not one.is_current(SECOND + 3600, LIE)
    await asyncio.sleep(5.1)
    assert one.needs_nonce


async def day_of_nonces(monkeypatch, rate, jump_s=0):
    """Returns the intervals between a day's nonces, if the log time runs at `rate`, and jumps after an hour."""
    age_s = [0.0]
    monkeypatch.setattr(Moment, "age_s", property(lambda moment: age_s[0] - moment.loop_s))
    monkeypatch.setattr(freshness, "random_share", lambda: 1.0)
    one, intervals = Freshness(), []
    while (now := age_s[0]) < 86_400:
        one.prove(Moment(now, 0, Moment.ago(0).total_sleep_s), int(SECOND + 0.7 + rate * now + jump_s * (now > 3600)))
        intervals.append(one._interval_s)
        age_s[0] += one._interval_s
    return intervals


@pytest.mark.parametrize("jump_s", [0, 7200])
async def test_a_good_clock_needs_one_nonce_an_hour(monkeypatch, jump_s):
    intervals = await day_of_nonces(monkeypatch, 1.00002, jump_s)
    assert (intervals[-1], len(intervals) < 45) == (LONGEST_S, True)


@pytest.mark.parametrize("drift", [-0.003, -0.0005, 0.0001, 0.0005, 0.003])
async def test_a_drifting_clock_gets_nonces_before_it_is_off_by_a_second(monkeypatch, drift):
    assert max(await day_of_nonces(monkeypatch, 1 + drift)) * abs(drift) <= DRIFT_S
