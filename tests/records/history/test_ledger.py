"""A ledger has the balances of the exchange, or none, whatever has happened to the file."""

from collections import Counter
from contextlib import closing
from decimal import Decimal
from random import Random

import msgspec
import pytest

from raftbook.records.history import ledger, past_amounts
from raftbook.records.history.conversion import FIRST_NEW_BLOCK
from raftbook.records.history.extent import Span
from raftbook.records.history.items import place_of
from raftbook.records.history.ledger import Holdings
from raftbook.records.history.lookups import Balances, Find, FindBalances, FindFees, FindLedger
from raftbook.records.history.money.sums import fees_in
from raftbook.records.history.money.terms import TermsCache, look_up_terms
from raftbook.records.history.store import Store
from raftbook.vocabulary.codes import TRADE, TRANSFERRED
from raftbook.vocabulary.event_bytes import encode_plain, of_kind
from raftbook.vocabulary.records import BalanceRecord, Instrument
from raftbook.vocabulary.types import MAX_INTEGER, Cause, FeeAsset, Number, Side, TransferType
from tests.records.history.earlier_file import write_earlier_file
from tests.records.history.money_market import ACCOUNTS, ASSETS, adjusted_market, money_market
from tests.records.history.played import START_NS
from tests.support.direct_history import answered
from tests.support.history.blocks import pack, work_of
from tests.support.history.ledgers import WHOLE, deep_tree, holdings_of, lines_of, live, true_ledgers  # noqa: F401 (fixtures)

pytestmark = pytest.mark.xdist_group("history")


@pytest.mark.wide
@pytest.mark.parametrize(
    ("seed", "lives"), [(1, 2), *(pytest.param(seed, 25, marks=pytest.mark.long) for seed in (2, 3))]
)
def test_a_ledger_with_history_gaps_never_shows_a_wrong_balance(tmp_path, seed, lives):
    played, numbers = adjusted_market(seed), Random(seed)
    true = true_ledgers(played, tmp_path / "whole")
    assert {line["asset"] for line in true["venue"] if line["cause"] == "fee"} == {"USD", "COIN"}
    causes = {line["cause"] for lines in true.values() for line in lines}
    assert causes > {"settlement", *(cause.label for cause in Cause)} - {"refund"}  # This flow has no refunds.
    assert any(trade.taker_closed_quantity or trade.maker_closed_quantity for trade in played.trades)
    for life in range(lives):
        with closing(live(tmp_path / str(life), played, numbers)) as store:
            extent = store.extent
            holes = [(0, extent.removed_up_to), *extent.gaps]
            for account in ACCOUNTS:
                index = max(1, store.index - numbers.choice((0, 0, 7)))  # The history may be ahead of the question.
                asset, since = numbers.choice((None, *ASSETS)), played.told[numbers.choice((1, 1, 70))].timestamp
                page = {"limit": numbers.choice((11, 40)), "newest_first": numbers.random() < 0.5, "from_time": since}
                found = lines_of(store, account, holdings_of(played, account, index), asset, **page)
                expected, kept = [], {(*line.items(),) for line in found}
                for line in true[account]:
                    at, time = line["log_index"], line["timestamp"]
                    if at <= index and time >= since and asset in (None, line["asset"]):
                        lacks_before = any(after < min(at, up_to) for after, up_to in holes)
                        lacks_after = any(up_to >= at for _, up_to in holes)
                        one = line | {"balance": None} if lacks_before and lacks_after else line
                        if (*one.items(),) in kept or not any(after < at <= up_to for after, up_to in holes):
                            expected.append(one)
                assert found == expected, (life, account, extent)


@pytest.mark.wide
@pytest.mark.parametrize(
    ("seed", "lives"), [(1, 4), *(pytest.param(seed, 25, marks=pytest.mark.long) for seed in (2, 3))]
)
def test_a_past_balance_is_known_only_if_the_history_before_or_after_that_time_is_complete(tmp_path, seed, lives):
    played, numbers = adjusted_market(seed), Random(seed)
    true, places = true_ledgers(played, tmp_path / "whole"), [*map(place_of, played.items())]
    for life in range(lives):
        with closing(live(tmp_path / str(life), played, numbers)) as store:
            holes = [(after, up_to) for after, up_to in ((0, store.extent.removed_up_to), *store.extent.gaps) if up_to]
            for accounts in [*((name,) for name in ACCOUNTS), tuple(ACCOUNTS[:2]), None] * 4:
                index = max(1, store.index - numbers.choice((0, 0, 7)))  # The history may be ahead of the question.
                before = played.told[numbers.randint(1, index)].timestamp - numbers.randint(0, 1)
                names, asset = accounts or ACCOUNTS, numbers.choice((None, None, *ASSETS))
                now = [holdings_of(played, name, index) for name in names]
                encoded = [encode_plain([one for one in held.balances if asset in (None, one.asset)]) for held in now]
                has_fees, assets = any(one.is_fee_account for one in now), played.exchange.assets
                question = encode_plain(FindBalances(accounts, asset, before, index, encoded, has_fees, assets))
                answer = encode_plain(answered(store, msgspec.msgpack.decode(question, type=FindBalances)))
                rows = msgspec.msgpack.decode(answer, type=Balances).rows
                found = rows and [tuple(msgspec.json.decode(row).values()) for row in rows]
                lines = [line for name in names for line in true[name] if asset in (None, line["asset"])]
                last = {(one["account"], one["asset"]): one["balance"] for one in lines if one["timestamp"] < before}
                earlier = max((place.log_index for place in places if place.timestamp < before), default=0)
                later = min((place.log_index for place in places if place.timestamp >= before), default=MAX_INTEGER)
                is_whole_before = all(later <= after for after, _ in holes)
                is_whole_after = all(up_to < earlier for _, up_to in holes)
                expected = [(*name, last[name]) for name in sorted(last) if Decimal(last[name])]
                assert found == (expected if is_whole_before or is_whole_after else None), (life, accounts, holes)


@pytest.mark.campaign
def test_fee_totals_match_the_ledger_or_are_unknown_if_history_is_missing(tmp_path):
    played, numbers, outcomes = adjusted_market(), Random(1), set()
    lines = [line for lines in true_ledgers(played, tmp_path / "whole").values() for line in lines]
    collected = [line for line in lines if line["cause"].startswith("fee") and "order_id" not in line]
    assert any(line["cause"] == "fee_correction" for line in collected)
    for life in range(12):
        with closing(live(tmp_path / str(life), played, numbers, () if life % 3 else ("gap",))) as store:
            store.add(played.index, played.items(after=store.index))
            if life % 2:
                pack(store)
            row = answered(store, FindFees()).row
            assert (row is None) == (store.extent.complete_from > 0 or not store.upkeep.is_converted)
        outcomes.add(row is None)
        if row is not None:
            fees = Counter(fees_in(row))
            for asset in ASSETS:
                assert fees[asset] == sum(
                    Decimal(one["amount"]).scaleb(18) for one in collected if one["asset"] == asset
                )
    assert outcomes == {True, False}


@pytest.mark.parametrize("newest_first", [False, True])
def test_only_the_first_page_of_a_ledger_sums_the_rest_of_the_history(tmp_path, monkeypatch, newest_first):
    played, sums, from_start = money_market(), [], past_amounts.PastAmounts.from_start
    monkeypatch.setattr(past_amounts.PastAmounts, "from_start", lambda *given: sums.append(1) or from_start(*given))
    with closing(Store(tmp_path / "history.sqlite", is_durable=False, terms=played.terms)) as store:
        store.add(40, played.items(40))
        holdings = holdings_of(played, "bob", 40)
        in_pages = lines_of(store, "bob", holdings, limit=3, newest_first=newest_first)
        assert (len(sums), len(in_pages) > 9) == (1, True)
        assert in_pages == lines_of(store, "bob", holdings)


@pytest.mark.parametrize(("loss", "balances"), [("cut", ["30", "40"]), ("gap", [None, "4"])])
def test_the_next_page_of_a_ledger_is_summed_anew_if_the_history_has_changed(tmp_path, loss, balances):
    def deposits(amount, indexes):
        fields = TransferType.DEPOSIT, "a", "X", (amount, 0), "r", None, False
        return [encode_plain((TRANSFERRED, index, index, *fields)) for index in indexes]

    def page(total, limit, cursor=None):
        holdings = Holdings(4, [BalanceRecord("a", "X", *[Number(total, 0)] * 4)], False)
        return answered(store, FindLedger("a", None, holdings, Find("transfers", limit, cursor=cursor)))

    with closing(Store(tmp_path / "history.sqlite", is_durable=False)) as store:
        store.add(4, deposits(1, range(1, 5)))
        cursor = page(4, 2 if loss == "cut" else 1).cursor
        if loss == "cut":
            store.cut(0)
            store.add(4, deposits(10, range(1, 5)))
        else:
            store._blocks.replace_block((FIRST_NEW_BLOCK, 4, 4, 0, None), deposits(1, (1, 3, 4)))
            store.add_gaps([Span(1, 3)])
        lines = page(int(balances[-1]), 9, cursor).lines
    assert [msgspec.json.decode(line)["balance"] for line in lines] == balances


def test_a_duplicated_deposit_makes_the_ledger_balances_of_its_asset_unknown(tmp_path):
    """Earlier releases have kept some items twice."""
    played = money_market()
    items = played.items(20)
    deposit = of_kind(items, TRANSFERRED)[0]
    with closing(Store(tmp_path / "history.sqlite", is_durable=False, terms=played.terms)) as store:
        store.add(20, [deposit, *items])
        lines = lines_of(store, "alice", holdings_of(played, "alice", 20))
    assert {(line["asset"], line["balance"] is None) for line in lines} == {(one, one == "USD") for one in ASSETS}


def test_converting_an_old_format_file_fills_in_missing_ledger_balances(tmp_path, monkeypatch):
    monkeypatch.setattr(past_amounts, "MOST_LARGE_BLOCKS", 2)
    monkeypatch.setattr(ledger, "_MOST_PAGE_ENDS", 0)  # Otherwise each page gets its balances from the one before.
    played, path = money_market(), tmp_path / "history.sqlite"
    write_earlier_file(path, played.items(60), 60, items_per_block=10)
    with closing(Store(path, is_durable=False, terms=played.terms)) as store:
        before = lines_of(store, "bob", holdings_of(played, "bob", 60), "USD", limit=10)
        while not store.upkeep.is_converted:
            store.upkeep.convert()
        after = lines_of(store, "bob", holdings_of(played, "bob", 60), "USD", limit=10)
    assert (before[0], before[-1]) == (after[0], after[-1])
    assert {old == new for old, new in zip(before, after, strict=True)} == {True, False}
    assert all(
        new["balance"] and old["balance"] in (None, new["balance"]) for old, new in zip(before, after, strict=True)
    )


def test_a_ledger_line_keeps_its_precision_when_the_decimals_of_its_asset_change(tmp_path):
    moves = (("DEPOSIT", (15, 1)), ("WITHDRAW", (15, 1)), ("DEPOSIT", (MAX_INTEGER, 0)))
    items = [
        encode_plain((TRANSFERRED, index, index, TransferType[op], "a", "X", amount, f"r{index}", None, False))
        for index, (op, amount) in enumerate(moves, 1)
    ]
    most = Number(MAX_INTEGER, 0)
    holdings = Holdings(3, [BalanceRecord("a", "X", most, most, most, most)], False)
    with closing(Store(tmp_path / "history.sqlite", is_durable=False)) as store:
        store.add(3, items)
        assert [line["balance"] for line in lines_of(store, "a", holdings)] == ["1.5", "0.0", str(MAX_INTEGER)]


# --- Work -------------------------------------------------------------------------------------------------------------


def long_history(path, trade_count: int) -> Store:
    """`busy` trades ACME all the time, and gets USD. Only the first trade has another symbol, or a buyer's fee."""
    items = []
    for number in range(1, trade_count + 1):
        place, (symbol, fee) = (number, START_NS + number), ("BETA", 1) if number == 1 else ("ACME", 0)
        sides = (1, "m", "other", 2, "t", "busy", Side.BUY, False, (1, 0), (fee, 0), "USD", symbol)
        items.append((TRADE, symbol, number, *place, number, 10, 5, *sides))
        items.append((TRANSFERRED, *place, TransferType.DEPOSIT, "busy", "USD", (50, 0), "r", None, False))
    backed = {"quote_asset": "USD", "fee_account": "fees", "fee_asset": FeeAsset.RECEIVED}
    instruments = {name: Instrument(name, 0, 0, 1, 1, base_asset=name, **backed) for name in ("ACME", "BETA")}
    store = Store(path, is_durable=False, terms=TermsCache(lambda names: look_up_terms(names, instruments, WHOLE)))
    store.add(trade_count, [*map(encode_plain, items)])
    pack(store)
    return store


def long_questions(trade_count: int) -> list[FindLedger | FindFees]:
    holdings = {name: Holdings(trade_count, [], name == "fees") for name in ("busy", "fees", "nobody")}
    pages = [
        FindLedger(account, asset, holdings[account], Find("transfers", 3, newest_first=newest_first, **period))
        for account in holdings
        for asset in (None, "ACME", "BETA")
        for newest_first in (False, True)
        for period in ({}, {"from_time": START_NS + trade_count // 2}, {"to_time": START_NS + trade_count // 2})
    ]
    return [*pages, FindFees()]


@pytest.mark.campaign
def test_the_work_for_a_ledger_page_grows_at_most_logarithmically_with_the_history(tmp_path, monkeypatch):
    """It is 27 times as long, so its tree has twice as many levels. Only those may cost something."""
    few, many = 12 * 27 + 5, 12 * 27 * 27 + 5
    with closing(long_history(tmp_path / "a", few)) as short, closing(long_history(tmp_path / "b", many)) as long:
        for of_short, of_long in zip(long_questions(few), long_questions(many), strict=True):
            blocks, instructions = work_of(short, of_short, monkeypatch)
            later_blocks, later_instructions = work_of(long, of_long, monkeypatch)
            assert later_blocks <= blocks + 2, of_long
            assert later_instructions <= 2.5 * instructions, of_long
