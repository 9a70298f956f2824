"""The two functions with which tests wait."""

import asyncio

import pytest

from tests.support.virtual_loop import VirtualLoop
from tests.support.waiting import block_until, until


def until_in_virtual_time(*arguments, **options):
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(until(*arguments, **options))


@pytest.fixture(params=[block_until, until_in_virtual_time])
def wait(request):
    return request.param


def test_wait_returns_the_first_truthy_value(wait):
    assert wait(iter([None, 0, "here", "later"]).__next__) == "here"


def test_a_timeout_says_what_was_awaited_and_the_last_value(wait):
    with pytest.raises(AssertionError, match=r"^timed out after 0.01 s waiting for a trade; the last value was \[\]$"):
        wait(list, "a trade", deadline_s=0.01)


def test_a_timeout_quotes_a_condition_that_has_no_description(wait):
    trades = []
    with pytest.raises(AssertionError, match=r"waiting for `.*len\(trades\) > 1.*`; the last value was False"):
        wait(lambda: len(trades) > 1, deadline_s=0.01)


def test_an_error_ends_the_wait_unless_it_is_ignored(wait):
    with pytest.raises(KeyError):
        wait(lambda: {}["leader"], ignoring=OSError, deadline_s=0.01)
    with pytest.raises(AssertionError, match=r"the last error was KeyError\('leader'\)"):
        wait(lambda: {}["leader"], ignoring=KeyError, deadline_s=0.01)


def test_a_wait_condition_that_returns_a_coroutine_is_awaited():
    answers = iter([None, "here"])
    assert until_in_virtual_time(lambda: asyncio.sleep(1, next(answers))) == "here"
