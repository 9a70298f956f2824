"""The market maker of the examples never quotes twice, sees each fill, and outlasts the fault of a node."""

from contextlib import aclosing
from itertools import pairwise

import pytest

from raftbook.client import RaftbookClient
from tests.client.lives.faults import Fault
from tests.client.lives.quoter import LifeWithQuoter
from tests.support.client.violations import kinds_of_violations
from tests.support.quoting import GUARD_S

pytestmark = pytest.mark.campaign

AT_THE_NODES, AT_THE_INSTANCE = 4, 2
in_both_places = pytest.mark.parametrize("seed", [AT_THE_NODES, AT_THE_INSTANCE], ids=["nodes", "instance"])


def longer_than_the_guard(kind: str) -> list[Fault]:
    return [Fault(kind, "quoter", "submit_many", duration_s=GUARD_S + 5)]


def test_a_maker_does_not_quote_twice_when_its_reports_are_lost():
    life = LifeWithQuoter(3, [Fault("all forget", "quoter", "submit_many", duration_s=0)])
    assert life.violations == []
    assert life.counts["quoter: unknown"]


@pytest.mark.long
@in_both_places
@pytest.mark.parametrize("kind", ["kill", "freeze", "cut from peers", "cut from clients"])
def test_a_maker_keeps_its_quotes_if_its_node_is_down_longer_than_its_dead_mans_switch_allows(seed, kind):
    assert LifeWithQuoter(seed, longer_than_the_guard(kind)).violations == []


@pytest.mark.long
@in_both_places
def test_a_maker_keeps_its_quotes_through_ten_seconds_without_a_majority(seed):
    life = LifeWithQuoter(seed, [Fault("no majority", "quoter", "submit_many", duration_s=10)])
    assert kinds_of_violations(life) <= {"saw an error"}  # The calls of the other programs need a majority.


@pytest.mark.long
@in_both_places
def test_a_maker_quotes_again_after_a_minute_without_a_majority(seed):
    life = LifeWithQuoter(seed, [Fault("no majority", "quoter", "submit_many", duration_s=60)])
    assert kinds_of_violations(life) <= {"saw an error", "guard fired"}
    calls = [call for call in life.programs["quoter"].calls if call.end == "done" and call.names]
    assert max(later.began_at - call.began_at for call, later in pairwise(calls)) == pytest.approx(63, abs=4)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(9, 13))
def test_a_random_fault_simulation_with_a_maker_violates_no_guarantee(seed):
    assert LifeWithQuoter(seed).violations == []


@pytest.mark.long
@pytest.mark.parametrize(("field", "violation"), [("orders", "quoted twice"), ("fills", "wrong fills")])
def test_the_simulation_detects_account_views_that_lack_an_order_or_a_fill(monkeypatch, field, violation):
    watch = RaftbookClient.watch

    async def forgetful(*arguments, **options):
        async with aclosing(watch(*arguments, **options)) as views:
            async for view in views:
                yield view._replace(**{field: []}) if view.fills else view

    monkeypatch.setattr(RaftbookClient, "watch", forgetful)
    assert kinds_of_violations(LifeWithQuoter(AT_THE_NODES, [])) == {violation}


@pytest.mark.long
def test_the_simulation_detects_a_cancel_after_timer_that_is_renewed_too_late(monkeypatch):
    cancel_after = RaftbookClient.cancel_after
    monkeypatch.setattr(RaftbookClient, "cancel_after", lambda client, account, _: cancel_after(client, account, 2))
    life = LifeWithQuoter(AT_THE_NODES, [Fault("kill", "quoter", "submit_many")])
    assert kinds_of_violations(life) == {"guard fired"}
