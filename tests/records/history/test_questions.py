"""Whatever is asked of the history is what the exchange did, in blocks and before."""

import contextlib
import shutil
import threading
import zlib
from contextlib import closing
from datetime import datetime
from itertools import groupby, pairwise
from pathlib import Path

import msgspec
import pytest

from raftbook.extras.sandbox.memory.history import answer_of
from raftbook.market_data.candles import ALL_INTERVALS, CANDLE_INTERVALS, Candle
from raftbook.records.history import block_table, retention
from raftbook.records.history.blocks import decompress
from raftbook.records.history.items import ACCEPTED, PREVENTED, decode_match, decode_order_event, place_of
from raftbook.records.history.lookups import (
    Find,
    FindAcceptances,
    FindAggregates,
    FindCandles,
    FindChanges,
    FindChecksum,
    FindDays,
    FindEnds,
    FindItems,
    FindLastTrades,
    FindWindows,
)
from raftbook.records.history.selection import items_of
from raftbook.records.history.store import Store
from raftbook.vocabulary.event_bytes import decode_trade, encode_plain, kind_of
from raftbook.vocabulary.events import OrderEvent, Trade
from raftbook.vocabulary.types import DAY_NS, EventKind, OrderStatus, Reason, SelfTradePrevention, Side
from tests.records.history.played import Played
from tests.support.direct_history import answered, take_in
from tests.support.history.questions import fills_of, order_of, pages, trade_of

MINUTE_NS = 60 * 10**9
SMALL_BLOCK = 24

pytestmark = [pytest.mark.campaign, pytest.mark.xdist_group("history")]


@pytest.fixture(autouse=True)
def small_blocks(monkeypatch):
    monkeypatch.setattr(block_table, "ITEMS_PER_BLOCK", SMALL_BLOCK)
    monkeypatch.setattr(retention, "BLOCKS_REMOVED_AT_ONCE", 1)


@pytest.fixture(scope="module")
def played():
    return Played(seed=7, entries=900)


@pytest.fixture(scope="module")
def filled_file(tmp_path_factory, played):
    """Each test gets a copy."""
    folder = tmp_path_factory.mktemp("history")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(block_table, "ITEMS_PER_BLOCK", SMALL_BLOCK)
        opened(folder, played).close()
    return folder / "history.sqlite"


@pytest.fixture
def store(tmp_path, filled_file):
    store = Store(Path(shutil.copy(filled_file, tmp_path)), is_durable=False)
    yield store
    store.close()


def opened(folder, played: Played, name="history.sqlite") -> Store:
    store = Store(folder / name, is_durable=False)
    for index, told in played.told.items():
        take_in(store, index, told)
        if index % 3 == 0:
            store.upkeep.pack()
    return store


@pytest.mark.parametrize("limit", [1, 7, 10_000])
@pytest.mark.parametrize("newest_first", [False, True])
def test_trades_and_fills_are_found_page_by_page(store, played, limit, newest_first):
    order = slice(None, None, -1 if newest_first else 1)
    options = {"limit": limit, "newest_first": newest_first}
    trades = [trade_of(answer) for answer in pages(store, Find("trades", symbol="BETA", **options))]
    assert trades == [trade for trade in played.trades if trade.symbol == "BETA"][order]
    for accounts in (("alice",), ("bob", "carol"), ()):
        found = pages(store, Find("fills", accounts=accounts, **options))
        assert [(trade_of(answer), answer.note) for answer in found] == fills_of(played, accounts=accounts)[order]


@pytest.mark.parametrize("newest_first", [False, True])
def test_closed_orders_have_their_final_state_and_their_accept_and_close_times(store, played, newest_first):
    found = [order_of(answer) for answer in pages(store, Find("orders", limit=13, newest_first=newest_first))]
    assert sorted(found, key=repr) == sorted(map(tuple, played.ended), key=repr)
    assert all((one[0] >= other[0]) if newest_first else (one[0] <= other[0]) for one, other in pairwise(found))
    canceled = {"statuses": (OrderStatus.CANCELED,), "side": Side.BUY, "symbol": "ACME", "accounts": ("dave",)}
    found = [order_of(answer)[2].order_id for answer in pages(store, Find("orders", limit=13, **canceled))]
    assert sorted(found) == sorted(
        order.order_id
        for _, _, order in played.ended
        if (order.status, order.side, order.symbol, order.account) == (OrderStatus.CANCELED, Side.BUY, "ACME", "dave")
    )


def test_fills_can_be_filtered_by_order_id(store, played):
    most_traded = max(
        (ended.order for ended in played.ended), key=lambda order: len(fills_of(played, order_id=order.order_id))
    )
    for order in (most_traded, played.ended[0].order, played.ended[-1].order):
        for accounts in (None, (order.account,)):
            found = pages(store, Find("fills", limit=2, order_id=order.order_id, accounts=accounts))
            assert [(trade_of(answer), answer.note) for answer in found] == fills_of(played, order_id=order.order_id)


def test_trades_can_be_queried_from_a_time_or_a_trade_id(store, played):
    first, last = played.trades[len(played.trades) // 3], played.trades[len(played.trades) // 2]
    expected = [trade for trade in played.trades if first.timestamp <= trade.timestamp < last.timestamp]
    question = Find("trades", limit=11, from_time=first.timestamp, to_time=last.timestamp)
    assert [trade_of(answer) for answer in pages(store, question)] == expected
    backwards = msgspec.structs.replace(question, newest_first=True)
    assert [trade_of(answer) for answer in pages(store, backwards)] == expected[::-1]
    from_id = pages(store, Find("trades", limit=50, from_trade_id=first.trade_id))
    assert [trade_of(answer).trade_id for answer in from_id] == [*range(first.trade_id, len(played.trades) + 1)]


def test_pagination_neither_skips_nor_repeats_rows_while_new_trades_arrive(tmp_path):
    market = Played(seed=8, entries=200)
    store = opened(tmp_path, market)
    newest, oldest = (Find("fills", limit=9, newest_first=first) for first in (True, False))
    at_first = fills_of(market)
    down, up = [], []
    while newest is not None or oldest is not None:
        if newest is not None:
            page = answered(store, newest)
            down += page.answers
            newest = page.cursor and msgspec.structs.replace(newest, cursor=page.cursor)
        if oldest is not None:
            page = answered(store, oldest)
            up += page.answers
            oldest = page.cursor and msgspec.structs.replace(oldest, cursor=page.cursor)
        before = market.index
        if before < 260:
            market.play(2)
        for index in range(before + 1, market.index + 1):
            take_in(store, index, market.told[index])
            store.upkeep.pack()
    assert [(trade_of(answer), answer.note) for answer in down] == at_first[::-1]
    assert [(trade_of(answer), answer.note) for answer in up] == fills_of(market)
    store.close()


def test_acceptance_times_are_found_by_order_id(store, played):
    expected = played.live | {ended.order.order_id: ended.accepted_at for ended in played.ended}
    assert answered(store, FindAcceptances((*expected,))).times == [*expected.values()]


def test_final_order_states_are_found_by_account_and_order_id(store, played):
    of_alice = sorted((one for one in played.ended if one.order.account == "alice"), key=lambda one: one.order.order_id)
    chosen = of_alice[5::17]
    still_open = next(iter(played.live))
    of_bob = next(one.order.order_id for one in played.ended if one.order.account == "bob")
    order_ids = (*(one.order.order_id for one in reversed(chosen)), still_open, of_bob)
    found = answered(store, FindEnds("alice", order_ids))
    assert [order_of(answer) for answer in found.answers] == [*map(tuple, chosen)]


def candle_by_hand(start: int, trades: list[Trade]) -> Candle:
    prices = [trade.price for trade in trades]
    bought = [trade for trade in trades if trade.taker_side is Side.BUY and not trade.auction]
    return Candle(
        start, prices[0], max(prices), min(prices), prices[-1],
        volume=sum(trade.quantity for trade in trades),
        notional=sum(trade.price * trade.quantity for trade in trades),
        trade_count=len(trades),
        taker_buy_volume=sum(trade.quantity for trade in bought),
        taker_buy_notional=sum(trade.price * trade.quantity for trade in bought),
        first_trade_id=trades[0].trade_id,
        last_trade_id=trades[-1].trade_id,
        last_quantity=trades[-1].quantity,
        detailed_count=len(trades),
    )  # fmt: skip


def assert_candles_are_the_trades(store: Store, played: Played, name: str, zone_ns: int) -> None:
    def ask(limit, **limits):
        return answered(store, FindCandles("ACME", name, limit, zone_ns=zone_ns, **limits)).candles

    trades = [trade for trade in played.trades if trade.symbol == "ACME"]
    by_start = groupby(trades, lambda trade: ALL_INTERVALS[name].start_of(trade.timestamp + zone_ns) - zone_ns)
    found = [candle_by_hand(start, [*inside]) for start, inside in by_start]
    assert ask(10_000) == ask(10_000, from_time=0) == found, name
    assert ask(2, to_time=found[-1].start) == found[:-1][-2:], name
    assert ask(2, to_time=found[-1].start + 1) == found[-2:], name
    assert ask(2, from_time=found[len(found) // 2].start) == found[len(found) // 2 :][:2], name


def test_candles_of_every_interval_match_the_trades(store, played):
    for name in ALL_INTERVALS:
        assert_candles_are_the_trades(store, played, name, 0)


def test_candles_in_time_zones_and_rolling_windows_match_the_trades(tmp_path):
    market = Played(seed=9, entries=250, step_ns=37 * MINUTE_NS)
    with closing(opened(tmp_path, market)) as store:
        for name in ("1s", "30m", "1h", "6h", "1d", "1w", "1M"):
            for zone_minutes in (-720, 345):
                assert_candles_are_the_trades(store, market, name, zone_minutes * MINUTE_NS)
        trades = [trade for trade in market.trades if trade.symbol == "ACME"]
        minutes = [trade.timestamp - trade.timestamp % MINUTE_NS for trade in trades]
        for first, before in ((minutes[2], minutes[-2]), (minutes[5] + MINUTE_NS, minutes[20] + MINUTE_NS)):
            found = answered(store, FindWindows(("ACME", "NONE"), first, before)).windows
            window, earlier = found["ACME"]
            assert window == candle_by_hand(first, [trade for trade in trades if first <= trade.timestamp < before])
            assert earlier.close == [trade.price for trade in trades if trade.timestamp < first][-1]
            assert found["NONE"] == (None, None)


def test_aggregate_trades_are_not_split_at_page_or_block_boundaries(store, played):
    def taker_and_price(trade):
        return trade.trade_id if trade.auction else (trade.taker_order_id, trade.price, trade.log_index)

    def ask(limit, **limits):
        return [one[:3] for one in answered(store, FindAggregates("ACME", limit, **limits)).aggregates]

    runs = [[*run] for _, run in groupby(played.trades, taker_and_price)]
    runs = [run for run in runs if run[0].symbol == "ACME"]
    expected = [(run[0].trade_id, run[-1].trade_id, sum(trade.quantity for trade in run)) for run in runs]
    assert ask(10_000) == ask(10_000, is_latest=True) == expected
    long_runs = [place for place, run in enumerate(runs) if len(run) > 1]
    assert len(long_runs) > 5
    for place in long_runs[:20]:
        first = runs[place][0]
        assert ask(2, from_trade_id=first.trade_id) == expected[place : place + 2]
        assert ask(2, from_trade_id=first.trade_id + 1) == expected[place + 1 : place + 3]
        until = [one for one, run in zip(expected, runs, strict=True) if run[0].timestamp <= first.timestamp]
        assert ask(2, to_time=first.timestamp + 1, is_latest=True) == until[-2:]
        assert ask(2, from_time=first.timestamp + 1) == expected[len(until) :][:2]


def test_a_monthly_candle_starts_on_the_first_day_of_the_month():
    month = CANDLE_INTERVALS["1M"]
    for date in ("1970-01-01", "2024-02-01", "2024-03-01", "2026-12-01"):
        start = int(datetime.fromisoformat(f"{date}T00:00:00Z").timestamp()) * 10**9
        assert month.start_of(start) == start
        assert month.start_of(start + 27 * DAY_NS) == start
        assert month.start_of(start + month.length) > start
        assert month.start_of(start + month.length - 4 * DAY_NS) in (start, month.start_of(start + month.length))


def test_rolling_24_hour_statistics_cover_the_window_that_ends_with_the_current_minute(tmp_path):
    market = Played(seed=9, entries=700, step_ns=6 * MINUTE_NS)
    store = opened(tmp_path, market)
    begin = market.time - market.time % MINUTE_NS + MINUTE_NS - DAY_NS
    (today, recent, before) = answered(store, FindDays(("ACME", "NONE"), market.time)).days["ACME"]
    earlier = [trade for trade in market.trades if trade.symbol == "ACME" and trade.timestamp < begin]
    assert before.close == earlier[-1].price
    for found, since in ((recent, begin), (today, market.time - market.time % DAY_NS)):
        trades = [trade for trade in market.trades if trade.symbol == "ACME" and trade.timestamp >= since]
        assert (found.trade_count, found.open, found.close) == (len(trades), trades[0].price, trades[-1].price)
        assert found.volume == sum(trade.quantity for trade in trades)
    assert answered(store, FindDays(("NONE",), market.time)).days["NONE"] == (None, None, None)
    store.close()


def test_pruning_removes_the_oldest_items_and_answers_say_where_history_starts(store, played):
    whole = fills_of(played)
    before = store.file.size_bytes()
    charts = {name: answered(store, FindCandles("ACME", name, 10_000)).candles for name in CANDLE_INTERVALS}
    for _ in range(20):
        assert store.retention.remove_oldest()
    assert store.file.size_bytes() < before
    page = answered(store, Find("fills", 100_000))
    assert 0 < page.complete_from <= played.index
    known = [(trade, note) for trade, note in whole if trade.log_index >= page.complete_from]
    assert [(trade_of(answer), answer.note) for answer in page.answers][-len(known) :] == known
    first = next(trade.timestamp for trade, _ in known if trade.symbol == "ACME")
    for name, interval in CANDLE_INTERVALS.items():
        found = answered(store, FindCandles("ACME", name, 10_000))
        assert found.known_from <= first
        candles = found.candles[interval.length > interval.part :]  # The first may lack some of its parts.
        assert candles == charts[name][len(charts[name]) - len(candles) :]
        assert found.candles[0].start <= first
    assert len(answered(store, FindCandles("ACME", "1m", 10_000)).candles) < len(charts["1m"])
    seconds = answered(store, FindCandles("ACME", "1s", 10_000))
    assert seconds.candles[0].start >= seconds.known_from
    while store.retention.remove_oldest():
        pass
    assert len(answered(store, Find("fills", 100_000)).answers) < 24 * 2


@pytest.mark.parametrize("most_items", [50, 100_000])
def test_a_checksum_does_not_depend_on_how_items_are_packed(store, played, monkeypatch, most_items):
    monkeypatch.setattr("raftbook.records.history.search.copies.CHECKSUM_ITEMS", most_items)
    told = played.told.values()
    items = [item for one in told for item in items_of(one.events, one.event_count, one.filled, one.filled_count)]
    for after, up_to in ((0, played.index), (0, 1), *((at, at + 40) for at in range(840, 860))):
        found = answered(store, FindChecksum(after, up_to))
        assert after < found.through <= up_to
        assert found.through == up_to or found.item_count >= most_items
        inside = [item for item in items if after < place_of(item).log_index <= found.through]
        assert (found.item_count, found.value) == (len(inside), zlib.crc32(b"".join(inside)))


def test_a_running_search_does_not_block_a_sync(tmp_path, monkeypatch):
    """A checkpoint would wait for the search, which never ends here."""
    monkeypatch.setattr("raftbook.records.history.sqlite_file._BUSY_MS", 3_600_000)
    store = Store(tmp_path / "history.sqlite")
    with contextlib.closing(store.open_reader()):
        store.add(1, [])
        syncing = threading.Thread(target=store.file.sync, daemon=True)
        syncing.start()
        syncing.join(60)
        assert not syncing.is_alive()
    store.close()


def test_history_paging_advances_past_log_entries_that_have_no_records(tmp_path):
    store = Store(tmp_path / "history.sqlite", is_durable=False)
    for index in (1, 9):
        store.add(index, [encode_plain((ACCEPTED, None, index, index, 0))])
    pages = {(after, up_to): answered(store, FindItems(after, up_to)) for after, up_to in ((0, 3), (1, 6), (1, 20))}
    assert [(page.through, page.item_count) for page in pages.values()] == [(3, 1), (6, 0), (9, 1)]
    store.close()


@pytest.mark.parametrize("page_items", [2, 100])
def test_a_history_copied_from_a_peer_gives_the_same_answers(tmp_path, store, played, monkeypatch, page_items):
    """Some entries have more items than the smaller page."""
    monkeypatch.setattr("raftbook.records.history.search.copies.PAGE_ITEMS", page_items)
    other = Store(tmp_path / "other.sqlite", is_durable=False)
    for index in range(1, 301):
        take_in(other, index, played.told[index])
    while other.index < 800:
        items = answered(store, FindItems(other.index, 800, len(other.partial_entry)))
        assert items.item_count <= page_items
        other.add_page(items.through, decompress(items.items, items.item_count))
        while not other.upkeep.is_packed:
            other.upkeep.pack()
    for index in range(801, played.index + 1):
        take_in(other, index, played.told[index])
    for question in (
        *(Find(what, limit=33, newest_first=True) for what in ("trades", "fills", "orders", "transfers")),
        *(FindCandles("BETA", interval, 100) for interval in CANDLE_INTERVALS),
        FindDays(("ACME", "BETA"), played.time),
    ):
        assert answered(other, question) == answered(store, question)
    other.close()


def test_history_queries_return_the_changes_and_the_last_trade_of_each_order(played):
    changes, losses, leaves = {}, {}, {}
    with contextlib.closing(Store(":memory:")) as store:
        for index, told in played.told.items():
            take_in(store, index, told, has_changes=True)
        for event in (event for told in played.told.values() for one in told for event in one.events):
            if isinstance(event, Trade):
                leaves[event.maker_order_id] -= event.quantity
                leaves[event.taker_order_id] -= event.quantity
            elif isinstance(event, OrderEvent) and not event.duplicate:
                order_id = event.order.order_id
                if event.kind in (EventKind.ORDER_REPLACED, EventKind.ORDER_TRIGGERED, EventKind.ORDER_ACTIVATED):
                    changes.setdefault(order_id, []).append(event)
                if event.reason is Reason.SELF_TRADE:
                    losses[order_id, event.prevented_by_order_id] = leaves[order_id] - event.order.leaves_quantity
                leaves[order_id] = event.order.leaves_quantity
        order_ids = tuple(sorted({*changes, *(order_id for pair in losses for order_id in pair)}))
        answers = answer_of(store.open_reader(), FindChanges(order_ids)).answers
        last_trades = answer_of(store.open_reader(), FindLastTrades(order_ids)).answers
        ends = answer_of(store.open_reader(), FindEnds("alice", order_ids)).answers
    found, matches = {}, {}
    for answer in answers:
        if kind_of(answer.item) == PREVENTED:
            match = decode_match(answer.item)
            matches[answer.note, match.taker_order_id + match.maker_order_id - answer.note] = match
        else:
            found.setdefault(answer.note, []).append(decode_order_event(answer.item))
    assert found == changes
    assert matches.keys() == {*losses, *((other, own) for own, other in losses)}
    assert all(match.quantity_of(pair[0]) == losses.get(pair, 0) for pair, match in matches.items())
    assert {(match.mode, match.taker_quantity > 0, match.maker_quantity > 0) for match in matches.values()} == {
        (SelfTradePrevention.CANCEL_NEWEST, True, False),
        (SelfTradePrevention.CANCEL_OLDEST, False, True),
        (SelfTradePrevention.CANCEL_BOTH, True, True),
        (SelfTradePrevention.DECREMENT_AND_CANCEL, True, True),
    }
    traded = {own: one for one in played.trades for own in (one.maker_order_id, one.taker_order_id) if own in order_ids}
    assert {answer.note: decode_trade(answer.item) for answer in last_trades} == traded
    assert len(ends) == sum(one.order.account == "alice" and one.order.order_id in order_ids for one in played.ended)
