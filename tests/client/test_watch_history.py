"""Which fills `watch` takes from the history after a gap, for every position of its start, the gap and the pruning."""

import asyncio
from contextlib import asynccontextmanager
from itertools import combinations_with_replacement, pairwise, product
from types import SimpleNamespace

import pytest

from raftbook.client.live.account_state import AccountState
from raftbook.client.watch import HISTORY_WAIT_S, Watch, _back_off
from raftbook.errors import ProblemError, UnreachableError

FILLS = [
    {"log_index": index, "trade_id": index, "order_id": index % 2, "liquidity": "maker", "corrected": index % 3 == 0}
    for index in range(1, 8)
]


class Page(list):
    complete_from: int | None = None


class TrimmedHistory:
    """A connection to a node whose history has the fills from `kept_from` on. `complete_from` is as in pages."""

    def __init__(self, kept_from=0, *others, complete_from=None):
        self.kept_from, self.complete_from, self.nodes = kept_from, complete_from or kept_from or None, others
        self.is_down, self.asked_at = False, []
        self.http = SimpleNamespace(outcomes=None, clock=SimpleNamespace(now_ns=lambda: 0), is_closed=False)

    @asynccontextmanager
    async def answering_urls(self):
        async def each():
            for other in self.nodes:
                yield other

        yield each()

    def at(self, other):
        return other

    async def read(self, path, *, account, order_id):
        assert (path, account) == ("/v1/fills", "amy")
        self.asked_at.append(asyncio.get_running_loop().time())
        if self.is_down:
            raise UnreachableError("no answer")
        kept = [fill for fill in FILLS if fill["log_index"] >= self.kept_from]
        rows = kept[::-1] if order_id is None else [fill for fill in kept if str(fill["order_id"]) == order_id]
        return rows, self.complete_from


@pytest.fixture(autouse=True)
def pages_read(monkeypatch):
    """Each page has one fill."""
    read = []

    async def pages(ask, options, _):
        assert options.keys() == {"at_least"}
        rows, complete_from = await ask()
        for page in [Page([row]) for row in rows] or [Page()]:
            page.complete_from = complete_from
            read.append(page)
            yield page

    async def ask_histories(nodes, **_):
        return [*nodes.values()]

    monkeypatch.setattr("raftbook.client.paging.pages", pages)
    monkeypatch.setattr("raftbook.client.watch.ask_histories", ask_histories)
    monkeypatch.setattr("random.SystemRandom.random", lambda _: 1.0)
    return read


async def history(node, start, seen, index, order_id=None):
    watch = Watch(None, node, [], 1, None)
    watch._state = AccountState("amy", start)
    watch._state.index = seen
    return [fill["log_index"] for fill in await watch._history(index, order_id)]


@pytest.mark.parametrize("order_id", [None, "1"])
async def test_a_watch_fetches_missed_fills_and_busts_or_fails_at_once_if_they_were_pruned(order_id):
    for (start, seen, index), kept_from in product(combinations_with_replacement(range(7), 3), range(8)):
        if start < index and kept_from > seen + 1:
            with pytest.raises(ProblemError, match=f"removed its fills before log index {kept_from},") as caught:
                await history(TrimmedHistory(kept_from), start, seen, index, order_id)
            assert (caught.value.status, caught.value.code) == (410, "not_held")
        else:
            kept = [one for one in range(max(start + 1, kept_from), index + 1) if order_id is None or one % 2]
            expected = [one for one in kept if one > seen or one % 3 == 0]
            assert await history(TrimmedHistory(kept_from), start, seen, index, order_id) == expected
    assert asyncio.get_running_loop().time() < 1


async def test_a_watch_fetches_no_history_page_from_before_its_starting_point(pages_read):
    await history(TrimmedHistory(), 5, 5, 7)
    assert len(pages_read) == 3


async def test_a_watch_takes_the_fills_from_another_node_that_has_them():
    assert await history(TrimmedHistory(5, TrimmedHistory(4), TrimmedHistory(1)), 1, 1, 3) == [2, 3]


async def test_a_watch_waits_for_an_unreachable_node_that_may_still_have_the_pruned_fills():
    other = TrimmedHistory()
    other.is_down = True
    asyncio.get_running_loop().call_later(HISTORY_WAIT_S - 5, setattr, other, "is_down", False)
    assert await history(TrimmedHistory(5, other), 1, 1, 3) == [2, 3]


async def test_a_node_outage_does_not_count_towards_the_timeout_for_fetching_missed_fills():
    node, loop = TrimmedHistory(2, complete_from=5), asyncio.get_running_loop()
    loop.call_later(10, setattr, node, "is_down", True)
    loop.call_later(200, setattr, node, "is_down", False)
    with pytest.raises(ProblemError, match="lacks some fills"):
        await history(node, 1, 1, 3)
    assert loop.time() == pytest.approx(200 + HISTORY_WAIT_S, abs=5)
    assert [after - before for before, after in pairwise(node.asked_at[:4])] == pytest.approx([1, 2, 2], abs=0.01)


@pytest.mark.parametrize(("failures", "pause_s"), [(1, 0.25), (2, 0.5), (9, 1.25)])
async def test_the_backoff_of_a_watch_is_capped_at_1250_ms(failures, pause_s):
    await _back_off(failures)
    assert asyncio.get_running_loop().time() == pytest.approx(pause_s, abs=0.01)
