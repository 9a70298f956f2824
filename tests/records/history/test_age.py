"""An old history: it costs no more for ended instruments, warns before it is full, and keeps its totals and days."""

import json
from collections import Counter, defaultdict
from contextlib import closing
from decimal import Decimal
from functools import cache
from random import Random

import pytest

from raftbook.extras.sandbox.memory.history import answer_of
from raftbook.market_data.candles import HOUR_NS
from raftbook.records.history import ledger, sections
from raftbook.records.history.extent import Span
from raftbook.records.history.ledger import Holdings
from raftbook.records.history.lookups import Find, FindCandles, FindFees, FindLedger, FindNetDeposits, FindRoom, Room
from raftbook.records.history.money.sums import fees_in, net_deposits_by_account
from raftbook.records.history.money.terms import MoneyTerms, TermsCache
from raftbook.records.history.search.room import filling_of
from raftbook.records.history.store import Store
from raftbook.records.history.worker.gap_fill import GapFill
from raftbook.vocabulary.codes import TRADE
from raftbook.vocabulary.event_bytes import encode_plain
from raftbook.vocabulary.types import DAY_NS, Side
from tests.records.history.money_market import ACCOUNTS, MoneyFlow, adjusted_market
from tests.records.history.played import START_NS, Played
from tests.support.direct_history import answered
from tests.support.history.blocks import pack
from tests.support.history.ledgers import WHOLE, deep_tree, holdings_of, lines_of, live, true_ledgers  # noqa: F401

pytestmark = pytest.mark.xdist_group("history")


@cache
def weeks(step_ns: int = 3 * HOUR_NS + 1) -> Played:
    return Played(1, 120, step_ns=step_ns, flow=MoneyFlow(1))


def filled(path, played: Played) -> Store:
    store = Store(path, is_durable=False, terms=played.terms)
    store.add(played.index, played.items())
    pack(store)
    return store


def totals_of(store: Store, index: int):
    fees, net_deposits = answered(store, FindFees()).row, answered(store, FindNetDeposits(index)).row
    return fees and Counter(fees_in(fees)), net_deposits and net_deposits_by_account(net_deposits)


def lasting(store: Store):
    charts = [
        answered(store, FindCandles(symbol, interval, 100, from_time=from_time))
        for symbol in ("ACME", "POWER")
        for interval, from_time in (("1d", None), ("1d", 0), ("1w", None))
    ]
    return totals_of(store, store.index), charts


def expire(store: Store, time: int) -> None:
    while store.retention.remove_before(time):
        pass
    store.retention.remove_candles(time)


@pytest.mark.wide
@pytest.mark.parametrize("lives", [8, pytest.param(30, marks=pytest.mark.campaign)])
def test_fee_and_deposit_totals_match_the_ledgers_after_any_pruning(tmp_path, lives):
    played, numbers = adjusted_market(), Random(lives)
    lines = [line for lines in true_ledgers(played, tmp_path / "whole").values() for line in lines]
    for life in range(lives):
        with closing(live(tmp_path / str(life), played, numbers, ("remove", "remove", "expire"))) as store:
            index = max(store.extent.removed_up_to, store.index - numbers.choice((0, 9)))
            fees, net_deposits = Counter(), defaultdict(Counter)
            for line in lines:
                at, cause, amount = line["log_index"], line["cause"], int(Decimal(line["amount"]).scaleb(18))
                if at <= store.index and cause.startswith("fee") and "order_id" not in line:
                    fees[line["asset"]] += amount
                elif at <= index and cause in ("deposit", "withdraw", "transfer"):
                    net_deposits[line["account"]][line["asset"]] += amount
            assert totals_of(store, index) == (fees if store.upkeep.is_converted else None, net_deposits), life


@pytest.mark.wide
def test_daily_candles_and_totals_survive_pruning_and_shorter_candles_do_not(tmp_path):
    played = weeks()
    with closing(filled(tmp_path / "a", played)) as store:
        before = lasting(store)
        assert len(before[1][0].candles) > 3
        for time in range(START_NS, played.time + 2 * DAY_NS, 17 * HOUR_NS):
            expire(store, time)
            assert lasting(store) == before
        assert store.last_place() is None
        assert store._connection.execute("SELECT * FROM candles").fetchall() == []


@pytest.mark.wide
def test_daily_candles_and_totals_survive_pruning_during_a_history_copy(tmp_path, monkeypatch):
    monkeypatch.setattr("raftbook.records.history.search.copies.PAGE_ITEMS", 100)
    with closing(filled(tmp_path / "a", weeks())) as store:
        before = lasting(store)
        for number in range(6):
            store.retention.remove_oldest()
            with closing(Store(tmp_path / str(number), is_durable=False, terms=store.terms)) as copy:
                gap_fill = GapFill(store, copy, Span(0, 0))
                gap_fill.step()
                (store, copy)[number % 2].retention.remove_oldest()
                while not gap_fill.step():
                    pass
                assert lasting(copy) == before


@pytest.mark.parametrize("is_same_log", [True, False])
@pytest.mark.parametrize("step_ns", [3 * HOUR_NS + 1, 3 * HOUR_NS], ids=["commands", "whole seconds"])
@pytest.mark.campaign
def test_totals_of_pruned_history_survive_a_rollback_only_if_the_same_log_is_replayed(tmp_path, is_same_log, step_ns):
    played = weeks(step_ns)
    with closing(filled(tmp_path / "a", played)) as store:
        before = lasting(store)
        expire(store, played.told[80].timestamp)
        store.cut(20)
        again = played if is_same_log else weeks(3 * HOUR_NS + 2)
        store.add(50, again.items(50, after=20))
        store.retention.remove_oldest()
        assert totals_of(store, 50) == (None, None)
        store.add(again.index, again.items(after=50))
        expire(store, played.told[90].timestamp)
        totals, charts = lasting(store)
        assert (totals, charts) == before if is_same_log else totals == (None, None) and charts[0].known_from


@pytest.mark.parametrize("loss", ["gap", "damage", "earlier release"])
def test_fee_and_deposit_totals_are_unknown_if_pruned_history_was_incomplete(tmp_path, loss):
    played = weeks()
    with closing(Store(tmp_path / "a", is_durable=False, terms=played.terms)) as store:
        store.skip(5 if loss == "gap" else 0)
        store.add(played.index, played.items(after=store.index))
        if loss == "damage":
            row = store._connection.execute("SELECT * FROM blocks").fetchone()
            store.lose_block(row, store.span_of(row))
        store.retention.remove_oldest()
        if loss == "earlier release":
            store._connection.execute("UPDATE removed SET last_index = last_index - 1")
        store.retention.remove_oldest()
        totals, charts = lasting(store)
        assert (store.extent.gaps, totals) == ((), (None, None))
        assert charts[0].known_from


@pytest.mark.wide
def test_query_results_do_not_change_while_a_legacy_index_is_compacted(tmp_path):
    played = adjusted_market()
    with closing(Store(tmp_path / "a", is_durable=False)) as store:
        store.add(played.index, played.items())
        pack(store)
    with closing(Store(tmp_path / "a", is_durable=False, terms=played.terms)) as store:
        answers = []
        while not store.upkeep.is_packed:
            for _ in range(20 if answers else 0):
                store.upkeep.pack()
            ledgers = [lines_of(store, one, holdings_of(played, one, played.index), "COIN", 20) for one in ACCOUNTS]
            answers.append((totals_of(store, played.index), ledgers))
        assert len(answers) > 2
        assert all(one == answers[0] for one in answers)


def products(path, count: int, asked: list[str]) -> Store:
    """Each hour has two trades in a new symbol. Their fees add up to zero."""
    terms = MoneyTerms(0, 0, "ACME", "USD", "fees", None, 0, 0, 0)
    items = []
    for number in range(2, 2 * count + 2):
        hour, sides = number // 2, (1, "m", "a", 2, "t", "b", [*Side][number % 2], False, (-1, 0), (1, 0))
        items.append((TRADE, f"P{hour}", 1, hour, START_NS + hour * HOUR_NS, number - 1, 10, 5, *sides))
    cache = TermsCache(lambda symbols: asked.extend(symbols) or [(terms, symbols)])
    with closing(Store(path, is_durable=False, terms=cache)) as store:
        store.add(count, [*map(encode_plain, items)])
        pack(store)
    assert len(asked) == len(set(asked))
    asked.clear()
    return Store(path, is_durable=False, terms=TermsCache(cache._ask_node))


@pytest.mark.parametrize("asset", [None, "USD"])
def test_a_ledger_with_few_blocks_in_a_section_loads_only_the_terms_that_it_reads(tmp_path, monkeypatch, asset):
    monkeypatch.setattr(ledger, "terms_in", lambda *_: pytest.fail("it loads the terms of a whole section"))
    count, asked = 9 * 2 * sections.BLOCKS_PER_SECTION + 5, []
    with closing(products(tmp_path / "a", count, asked)) as store:
        question = FindLedger("a", asset, Holdings(count, [], False), Find("transfers", 3))
        assert json.loads(answered(store, question).lines[0])["symbol"] == "P1"
    assert len(asked) < count / 2


@pytest.mark.wide
def test_the_cost_of_ledger_queries_and_pruning_stays_flat_with_nine_times_as_many_instruments(tmp_path, monkeypatch):
    monkeypatch.setattr(ledger, "_FEW_BLOCKS", 0)  # The sections of this test have only a few blocks.

    def work(count: int) -> tuple[int, int, int]:
        asked, sizes, instructions = [], [], []
        with closing(products(tmp_path / str(count), count, asked)) as store:
            with closing(store.open_reader()) as reader:
                reader.connection.row_factory = lambda _, row: sizes.append(len(repr(row))) or row
                for account, newest_first in (("a", True), ("a", False), ("fees", True), ("fees", False)):
                    page = Find("transfers", 3, newest_first=newest_first)
                    question = FindLedger(account, "USD", Holdings(count, [], account == "fees"), page)
                    assert (
                        json.loads(answer_of(reader, question).lines[0])["symbol"] == f"P{count if newest_first else 1}"
                    )
                assert all(answer_of(reader, question).row for question in (FindFees(), FindNetDeposits(count)))
            lookups = len(asked)
            store.retention.remove_oldest()
            store._connection.set_progress_handler(lambda: instructions.append(None), 1)
            store.retention.remove_oldest()
            store.cut(count - 3)
        return lookups, sum(sizes), len(instructions)

    per_section = 2 * sections.BLOCKS_PER_SECTION
    few, many = work(9 * per_section + 5), work(81 * per_section + 5)
    assert few[0] == many[0] == 5
    assert many[1] < 1.5 * few[1]
    assert many[2] < 1.5 * few[2]


@pytest.mark.wide
def test_the_forecast_of_days_until_the_history_is_full_uses_the_last_seven_days(tmp_path):
    with closing(products(tmp_path / "a", 24 * 28, [])) as store:
        limit = store.file.size_bytes() * 4 // 3 * 1_000 // 845  # The write-ahead file gets a quarter.
        said = [filling_of(answered(store, FindRoom(limit, START_NS + day * DAY_NS)), 0) for day in (28, 33, 36)]
    rate = "is 84 % full; at the rate of the last 7 days, it has room for"
    assert said == [f"{rate} 5 days", f"{rate} 17 days", "is 84 % full; it has not grown lately"]


@pytest.mark.parametrize(
    ("size", "daily", "keep_days", "warns"),
    [(79, 1, 0, False), (80, 1, 0, True), (90, 1, 90, False), (90, 1, 101, True), (90, 2, 90, True)],
)
def test_a_nearly_full_history_raises_a_warning_if_it_will_outgrow_its_size_limit(size, daily, keep_days, warns):
    assert bool(filling_of(Room(size, 100, False, size * DAY_NS, daily, DAY_NS), keep_days)) == warns
