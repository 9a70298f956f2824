"""The index finds what a look at every item finds, and its work does not grow with the history."""

import shutil
import sqlite3
import tempfile
from contextlib import closing
from functools import cache
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftbook.engine import AddAsset, Deposit, Entry, Exchange, Number, Run
from raftbook.extras.sandbox.memory.history import answer_of
from raftbook.market_data.candles import without_details
from raftbook.records.history import block_table, retention, sections, sqlite_file
from raftbook.records.history import blocks as blocks_module
from raftbook.records.history.blocks import decompress, read_fresh
from raftbook.records.history.items import ACCEPTED, decode_hold, place_of
from raftbook.records.history.lookups import (
    CLOSES,
    TAKER,
    Find,
    FindAcceptances,
    FindAggregates,
    FindCandles,
    FindChecksum,
    FindDays,
    FindEnds,
    FindItems,
    FindWindows,
    FoundItem,
)
from raftbook.records.history.postings import ENDED_HOLDS
from raftbook.records.history.store import Store
from raftbook.vocabulary.codes import ORDER_CANCELED, ORDER_FILLED, TRADE, TRANSFERRED
from raftbook.vocabulary.commands import Hold, Release
from raftbook.vocabulary.event_bytes import decode_plain, encode_plain
from raftbook.vocabulary.events import OrderState, Trade, TransferEvent
from raftbook.vocabulary.types import MAX_INTEGER, NEWEST_LEVEL, OrderStatus, Side, TransferType
from tests.records.history.earlier_file import OPENING, write_earlier_file
from tests.records.history.played import ACCOUNTS, START_NS, SYMBOLS, Played
from tests.support.direct_history import answered, take_in
from tests.support.history.blocks import pack, work_of

ENTRIES = 300
ENDED = (OrderStatus.FILLED, OrderStatus.CANCELED, OrderStatus.EXPIRED)


@pytest.fixture(autouse=True, scope="module")
def deep_tree():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(block_table, "ITEMS_PER_BLOCK", 4)
        patch.setattr(retention, "BLOCKS_REMOVED_AT_ONCE", 5)
        patch.setattr(block_table, "BLOCKS_CONVERTED_AT_ONCE", 2)
        patch.setattr(sections, "BLOCKS_PER_SECTION", 6)
        patch.setattr(sections, "CHILDREN", 3)
        patch.setattr(sections, "_ROWS_PER_STEP", 4)
        yield


@cache
def market() -> Played:
    return Played(seed=11, entries=ENTRIES - 1, backed=("COIN",))


@pytest.mark.wide
def test_the_sample_market_has_every_kind_of_history_item():
    oracle = Oracle(market().items())
    assert all(oracle.find(Find("orders", 0, statuses=(status,))) for status in ENDED[:2])
    assert any(decode_plain(one.item)[8] for one in oracle.find(Find("transfers", 0)))
    assert len(oracle.find(Find("trades", 0))) > 50


# --- The naive oracle -------------------------------------------------------------------------------------------------


class Oracle:
    """Looks at every item for every question."""

    def __init__(self, items: list[bytes]) -> None:
        self.items = [(item, decode_plain(item)) for item in items]
        self.marks = [(fields[2], fields[4]) for _, fields in self.items if fields[0] == ACCEPTED]
        self.closings = {(fields[2], fields[5][0]) for _, fields in self.items if fields[0] == ORDER_FILLED}

    def accepted_at(self, order_id: int) -> int:
        return max((time for first, time in self.marks if first <= order_id), default=0)

    def find(self, question: Find) -> list[FoundItem]:
        found = [
            FoundItem(item, note)
            for item, fields in self.items
            for note in self._notes(fields, question)
            if question.from_time <= place_of(item).timestamp < question.to_time
        ]
        return found[::-1] if question.newest_first else found

    def _notes(self, fields: list, question: Find):
        def is_wanted(account, symbol=question.symbol, order_id=None) -> bool:
            is_of_account = question.accounts is None or account in question.accounts
            return is_of_account and question.symbol in (None, symbol) and question.order_id in (None, order_id)

        if fields[0] == TRADE and fields[5] >= question.from_trade_id:
            trade = msgspec.convert(fields, Trade)
            sides = (0, trade.maker_account, trade.maker_order_id), (TAKER, trade.taker_account, trade.taker_order_id)
            notes = [
                note | CLOSES * ((trade.trade_id, order_id) in self.closings)
                for note, account, order_id in sides
                if is_wanted(account, trade.symbol, order_id)
            ]
            yield from {"fills": notes, "trades": [0] if notes else []}.get(question.what, ())
        elif fields[0] in (ORDER_FILLED, ORDER_CANCELED) and question.what == "orders":
            order = msgspec.convert(fields[5], OrderState)
            is_of_class = question.side in (None, order.side) and order.status in (question.statuses or ENDED)
            if is_of_class and is_wanted(order.account, order.symbol, order.order_id):
                yield self.accepted_at(order.order_id)
        elif fields[0] == TRANSFERRED and question.what == "transfers":
            transfer = msgspec.convert(fields, TransferEvent)
            if is_wanted(transfer.account) or is_wanted(transfer.to_account):
                yield 0


def all_pages(store: Store, question: Find) -> list[FoundItem]:
    found = []
    while (page := answered(store, question)).cursor is not None:
        found += page.answers
        question = msgspec.structs.replace(question, cursor=page.cursor)
    return found + page.answers


def all_items(store: Store) -> list[bytes]:
    """Read without the index."""
    with closing(store.open_reader()) as reader:
        blocks = reader.connection.execute("SELECT items, item_count FROM blocks ORDER BY number").fetchall()
        return [item for block in blocks for item in decompress(*block)] + read_fresh(reader.connection)


def assert_right(store: Store, oracle: Oracle, asked: list[Find], order_ids: list[int]) -> None:
    for question in asked:
        assert all_pages(store, question) == oracle.find(question), question
    assert answered(store, FindAcceptances((*order_ids,))).times == [*map(oracle.accepted_at, order_ids)]
    for account in ACCOUNTS[:2]:
        ends = {decode_plain(one.item)[5][0]: one for one in oracle.find(Find("orders", 0, accounts=(account,)))}
        expected = [ends[order_id] for order_id in sorted({*order_ids} & ends.keys())]
        assert answered(store, FindEnds(account, (*order_ids,))).answers == expected


_TIMES = st.integers(0, ENTRIES).map(lambda index: START_NS + index * 7_000_000_000)
_ORDER_IDS = st.integers(1, 300)


@st.composite
def finds(draw) -> Find:
    what = draw(st.sampled_from(["trades", "fills", "orders", "transfers"]))
    conditions = {
        "accounts": st.lists(st.sampled_from([*ACCOUNTS, "nobody"]), max_size=2, unique=True).map(tuple),
        "from_time": _TIMES,
        "to_time": _TIMES,
    }
    if what != "transfers":
        conditions["symbol"] = st.sampled_from([*SYMBOLS, "COIN", "NONE"])
    if what in ("trades", "fills"):
        conditions["from_trade_id"] = st.integers(0, len(market().trades) + 1)
    if what == "orders":
        conditions["side"] = st.sampled_from(Side)
        conditions["statuses"] = st.lists(st.sampled_from(ENDED), min_size=1, unique=True).map(tuple)
    chosen = draw(st.fixed_dictionaries({}, optional=conditions))
    if what in ("fills", "orders") and draw(st.booleans()):
        trade = draw(st.sampled_from(market().trades))
        return Find(what, 2, order_id=draw(st.sampled_from([trade.maker_order_id, trade.taker_order_id])), **chosen)
    return Find(what, draw(st.sampled_from([17, 1_000])), newest_first=draw(st.booleans()), **chosen)


_STEPS = st.tuples(
    st.sampled_from(["add", "add", "pack", "convert", "reopen", "cut", "remove", "expire"]), st.integers(1, 120)
)
EVERYTHING = [
    Find(what, 1_000, accounts=accounts, newest_first=accounts is None)
    for what in ("fills", "orders", "transfers")
    for accounts in (None, ("alice",))
]


@given(
    earlier=st.sampled_from([0, 0, 40, 150]),
    steps=st.lists(_STEPS, min_size=4, max_size=12),
    asked=st.lists(finds(), min_size=6, max_size=6),
    order_ids=st.lists(_ORDER_IDS, min_size=10, max_size=10),
)
@pytest.mark.campaign
def test_queries_match_the_oracle_after_random_file_operations(earlier, steps, asked, order_ids):
    played = market()
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "history.sqlite"
        if earlier:
            write_earlier_file(path, played.items(earlier), earlier, items_per_block=20)
        store = Store(path, is_durable=False)
        for step, size in [("add", 100), *steps, ("add", 30)]:
            if step == "add":
                index = min(ENTRIES, store.index + size)
                store.add(index, played.items(index, after=store.index))
            elif step == "pack":
                for _ in range(size):
                    store.upkeep.pack()
            elif step == "convert" and not store.upkeep.is_converted:
                store.upkeep.convert()
            elif step == "reopen":
                store.close()
                store = Store(path, is_durable=False)
            elif step == "cut":
                store.cut(max(store.extent.removed_up_to, store.index - size))
            elif step == "remove":
                for _ in range(size // 10):
                    store.retention.remove_oldest()
            elif step == "expire":
                while store.retention.remove_before(START_NS + size * 7_000_000_000):
                    pass
        with closing(store):
            items = all_items(store)
            whole = played.items(store.index, after=store.extent.removed_up_to)
            assert items[len(items) - len(whole) :] == whole
            assert_right(store, Oracle(items), EVERYTHING + asked, order_ids)


def test_a_search_sees_the_history_as_it_was_when_it_began(tmp_path):
    played = market()
    with closing(Store(tmp_path / "history.sqlite", is_durable=False)) as store:
        store.add(100, played.items(100))
        with closing(store.open_reader()) as reader:
            store.add(ENTRIES, played.items(after=100))
            pack(store)
            store.retention.remove_oldest()
            for question in EVERYTHING:
                assert answer_of(reader, question).answers == Oracle(played.items(100)).find(question)


def test_pruning_blocks_also_removes_their_index_rows(tmp_path):
    with closing(Store(tmp_path / "history.sqlite", is_durable=False)) as store:
        store.add(ENTRIES, market().items())
        pack(store)
        while store.retention.remove_oldest():
            pass
        with closing(store.open_reader()) as reader:
            assert reader.connection.execute("SELECT count(*) FROM postings").fetchone() == (0,)


# --- Conversion -------------------------------------------------------------------------------------------------------

EARLIER = 70


@pytest.fixture
def earlier_file(tmp_path):
    write_earlier_file(tmp_path / "history.sqlite", market().items(EARLIER), EARLIER, items_per_block=30)
    return tmp_path / "history.sqlite"


def assert_whole(store: Store) -> None:
    items = market().items(EARLIER)
    assert all_items(store) == items
    assert_right(store, Oracle(items), EVERYTHING[1::2], [*range(1, 100, 9)])
    days = answered(store, FindCandles("ACME", "1d", 10)).candles
    traded = [one for one in market().trades if one.symbol == "ACME" and one.log_index <= EARLIER]
    assert sum(day.trade_count for day in days) == len(traded) > 0


def convert(store: Store) -> None:
    while not store.upkeep.is_converted:
        store.upkeep.convert()
        pack(store)


@pytest.mark.parametrize("cut_to", [None, EARLIER - 9])
def test_candles_never_show_wrong_values_during_a_format_conversion(earlier_file, tmp_path, cut_to):
    charts = [FindCandles(symbol, interval, 1_000) for symbol in SYMBOLS for interval in ("1m", "1h", "1d")]
    exact = [FindWindows(SYMBOLS, START_NS - START_NS % MINUTE_NS), FindCandles("ACME", "1s", 1_000)]
    with (
        closing(Store(earlier_file, is_durable=False)) as store,
        closing(Store(tmp_path / "new", is_durable=False)) as new,
    ):
        store.cut(cut_to or EARLIER)
        store.add(120, market().items(120, after=store.index))
        new.add(120, market().items(120))
        unknown_count = 0
        while not store.upkeep.is_converted:
            for question in charts:
                for found, true in zip(answered(store, question).candles, answered(new, question).candles, strict=True):
                    assert without_details(found) == without_details(true)
                    assert found.bought_notional() in (None, true.taker_buy_notional)
                    assert found.first_trade_id in (0, true.first_trade_id)
                    assert found.last_trade_id in (0, true.last_trade_id)
                    unknown_count += found.bought_notional() is None
            found, true = (answered(one, exact[0]).windows["ACME"][0] for one in (store, new))
            assert found._replace(taker_buy_notional=true.taker_buy_notional, detailed_count=true.trade_count) == true
            assert answered(store, exact[1]) == answered(new, exact[1])
            store.upkeep.convert()
        assert unknown_count
        for question in charts + exact:
            assert answered(store, question) == answered(new, question)


@pytest.mark.campaign
def test_a_conversion_that_is_killed_at_any_statement_loses_nothing(earlier_file, tmp_path, monkeypatch):
    """A kill leaves the files as they are at that moment. The cache is so small that transactions spill into them."""
    left: dict[tuple[bytes, ...], None] = {}
    files = earlier_file, earlier_file.with_name("history.sqlite-wal")
    connect = sqlite3.connect

    def watched(*arguments, **options):
        connection = connect(*arguments, **options)
        connection.set_trace_callback(lambda _: left.setdefault(tuple(file.read_bytes() for file in files)))
        return connection

    with monkeypatch.context() as patch:
        patch.setattr(sqlite_file, "_CACHE_KIB", 1)
        patch.setattr(sqlite3, "connect", watched)
        files[1].touch()
        with closing(Store(earlier_file, is_durable=False)) as store:
            convert(store)
    assert len(left) > 5
    for number, contents in enumerate(left):
        folder = tmp_path / str(number)
        folder.mkdir()
        for file, content in zip(files, contents, strict=True):
            (folder / file.name).write_bytes(content)
        with closing(Store(folder / earlier_file.name, is_durable=False)) as store:
            assert_whole(store)
            convert(store)
            assert_whole(store)
        shutil.rmtree(folder)


def test_a_full_disk_stops_a_conversion_and_loses_nothing(earlier_file):
    failures = 0
    with closing(Store(earlier_file, is_durable=False)) as store:
        (pages,) = store._connection.execute("PRAGMA page_count").fetchone()
        while not store.upkeep.is_converted:
            store._connection.execute(f"PRAGMA max_page_count={pages + failures}")
            try:
                convert(store)
            except sqlite3.OperationalError as error:
                assert error.sqlite_errorcode == sqlite3.SQLITE_FULL  # noqa: PT017 (it may also succeed)
                failures += 1
            assert_whole(store)
    assert failures


def test_an_earlier_release_refuses_a_converted_file_without_damaging_it(earlier_file):
    with closing(Store(earlier_file, is_durable=False)) as store:
        store.upkeep.convert()
    for _ in range(2):  # In the middle of the conversion, and after it.
        with closing(sqlite3.connect(earlier_file)) as file:
            assert file.execute("PRAGMA user_version").fetchone() == (1,)  # It deletes a file of another version.
            with pytest.raises(sqlite3.OperationalError, match="a newer release has converted this file"):
                file.executescript(OPENING)
            assert file.execute("PRAGMA integrity_check").fetchone() == ("ok",)
        with closing(Store(earlier_file, is_durable=False)) as store:
            convert(store)
            assert_whole(store)


# --- Work -------------------------------------------------------------------------------------------------------------

MINUTE_NS = 60 * 10**9
RARE, BUSY = "rare", "busy"
OLD_ORDER, OPEN_ORDER, ICEBERG = 1, 2, 3


def long_history(path: Path, trade_count: int) -> Store:
    """BUSY trades ACME all the time, with the order ICEBERG. All else happens once, at the start or at the end."""
    store = Store(path, is_durable=False)
    items = [
        (TRANSFERRED, 1, START_NS, TransferType.DEPOSIT, BUSY, "USD", (1, 0), "r1", None, False),
        (ACCEPTED, None, OLD_ORDER, 1, START_NS),
    ]
    for trade_id in range(1, trade_count + 1):
        place, order_id = (trade_id + 1, START_NS + trade_id * MINUTE_NS), ICEBERG + trade_id
        symbol, maker = ("BETA", (OLD_ORDER, "o", RARE)) if trade_id == 1 else ("ACME", (ICEBERG, "i", BUSY))
        terms = (Side.BUY, 1, 1, False, 10, 1, 1, 0, 10)
        items += [
            (ACCEPTED, None, order_id, *place),
            (TRADE, symbol, trade_id, *place, trade_id, 10, 1, *maker, order_id, "t", "taker", Side.BUY, False),
            (ORDER_FILLED, symbol, trade_id, *place, (order_id, "t", "taker", symbol, *terms, OrderStatus.FILLED)),
        ]
    for order in ((OLD_ORDER, "o", RARE, "BETA"), (ICEBERG, "i", BUSY, "ACME")):
        items.append((ORDER_CANCELED, order[-1], 1, *place, (*order, *terms, OrderStatus.CANCELED), "requested"))
    store.add(place[0], [*map(encode_plain, items)])
    pack(store)
    return store


def long_questions(trade_count: int) -> list:
    middle, end = (START_NS + count * MINUTE_NS for count in (trade_count // 2, trade_count))
    finds = [
        *(Find(what, 5) for what in ("trades", "fills", "orders", "transfers")),
        *(Find(what, 5, accounts=(name,)) for what in ("fills", "orders", "transfers") for name in (RARE, BUSY, "x")),
        *(Find(what, 5, symbol=symbol) for what in ("trades", "orders") for symbol in ("BETA", "NONE")),
        Find("fills", 5, accounts=(BUSY,), symbol="BETA"),
        Find("fills", 5, accounts=("taker",), symbol="BETA"),
        Find("orders", 5, accounts=("taker",), side=Side.SELL),
        Find("orders", 5, statuses=(OrderStatus.CANCELED, OrderStatus.EXPIRED)),
        Find("fills", 5, accounts=(BUSY,), from_time=middle, to_time=middle + 3 * MINUTE_NS),
        Find("fills", 5, accounts=(RARE,), from_time=START_NS + 9 * MINUTE_NS, to_time=end),
        Find("trades", 5, symbol="ACME", from_trade_id=trade_count // 2),
        Find("trades", 5, cursor=(trade_count // 2, 1)),
    ]
    return [
        *finds,
        *(msgspec.structs.replace(one, newest_first=True) for one in finds),
        *(Find("fills", 5, order_id=one) for one in (OLD_ORDER, OPEN_ORDER, ICEBERG, trade_count // 2, MAX_INTEGER)),
        Find("fills", 5, order_id=ICEBERG, accounts=(RARE,)),
        Find("fills", 5, order_id=ICEBERG, from_time=middle),
        FindEnds(RARE, (OLD_ORDER, OPEN_ORDER)),
        FindEnds(BUSY, (ICEBERG,)),
        FindAcceptances((OLD_ORDER, trade_count // 2)),
        FindCandles("ACME", "1m", 5),
        FindCandles("ACME", "1m", 5, to_time=middle),
        FindCandles("ACME", "1m", 5, from_time=middle - middle % MINUTE_NS),
        FindCandles("BETA", "1h", 5),
        FindCandles("ACME", "1h", 2, zone_ns=345 * MINUTE_NS, to_time=START_NS + 150 * MINUTE_NS),
        FindCandles("BETA", "1M", 5, zone_ns=345 * MINUTE_NS),
        *(FindCandles(symbol, "1s", 5, from_time=time) for symbol in ("ACME", "BETA") for time in (None, 0)),
        FindCandles("ACME", "1s", 5, to_time=middle),
        FindAggregates("ACME", 5, from_trade_id=trade_count // 2),
        FindAggregates("ACME", 5, to_time=middle, is_latest=True),
        FindAggregates("BETA", 5),
        FindWindows(("ACME", "BETA", "NONE"), end - end % MINUTE_NS - 5 * MINUTE_NS),
        FindDays(("BETA", "NONE"), end + 2_000 * MINUTE_NS),
        FindItems(trade_count // 2, trade_count // 2 + 5),
        FindChecksum(trade_count // 2, trade_count // 2 + 5),
    ]


@pytest.mark.campaign
def test_query_work_grows_at_most_logarithmically_with_the_history(tmp_path, monkeypatch):
    """It is 27 times as long, so its tree has twice as many levels. Only those may cost something."""
    few, many = 8 * 27 + 3, 8 * 27 * 27 + 3
    with closing(long_history(tmp_path / "a", few)) as short, closing(long_history(tmp_path / "b", many)) as long:
        for of_short, of_long in zip(long_questions(few), long_questions(many), strict=True):
            blocks, instructions = work_of(short, of_short, monkeypatch)
            later_blocks, later_instructions = work_of(long, of_long, monkeypatch)
            assert later_blocks <= min(blocks + 2, 14), of_long
            assert later_instructions <= 2.5 * instructions, of_long


@pytest.mark.parametrize("accounts", [None, ("a",)])
@pytest.mark.parametrize("is_of_earlier_release", [False, True])
def test_a_search_for_ended_holds_skips_the_blocks_of_transfers(tmp_path, monkeypatch, accounts, is_of_earlier_release):
    exchange, one = Exchange(feature_level=NEWEST_LEVEL), Number(1, 0)
    commands = [AddAsset("USD", 0)]
    for at in range(6):
        commands += [Deposit("a", "USD", one, f"{at}-{number}") for number in range(30)]
        commands += [Hold("a", "USD", one, f"h{at}"), Release("a", f"h{at}")] * (at % 2)
    with closing(Store(":memory:", is_durable=False)) as store:
        take_in(store, 1, exchange.execute_entry(1, Entry(START_NS, (Run("n1", 1, (*commands,)),))))
        pack(store)
        if is_of_earlier_release:
            store._connection.execute("DELETE FROM postings WHERE name = ?", (ENDED_HOLDS,))
        read, inflate = [], blocks_module.inflate
        monkeypatch.setattr(blocks_module, "inflate", lambda raw: read.append(raw) or inflate(raw))
        page = answer_of(store.reader(), Find("holds", 9, accounts))
    assert [decode_hold(one.item).hold.reference for one in page.answers] == ["h1", "h3", "h5"]
    assert len(read) > 40 if is_of_earlier_release else len(read) <= 3
