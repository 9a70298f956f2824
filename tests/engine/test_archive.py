"""An ended instrument leaves the live books at once, and is archived later. No answer changes (rule 69)."""

import gc
from types import SimpleNamespace

import pytest

from raftbook.engine import CorrectTrade, Entry, Exchange, Reason, Run, Side, with_trade
from raftbook.engine.book.order_book import OrderBook
from raftbook.engine.disposal import Disposal
from raftbook.engine.markets.archive import ARCHIVED_PER_ENTRY
from raftbook.queries.accounts import fees_of
from raftbook.queries.markets import kept_trades, outlook_of, recent_trades, ticker_of
from raftbook.queries.worth import Prices, median_price
from raftbook.records.feed import Feed
from raftbook.vocabulary.event_bytes import decode_plain, decode_trade, encode_plain
from raftbook.vocabulary.types import DAY_NS, PAYOUTS_PER_ENTRY
from tests.engine.script_commands import parse_command
from tests.engine.scripting import Session

UNITS = "price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1 quote=USD"
MONTH = 30 * DAY_NS
PAST = f"""
    asset USD decimals=2
    asset GOLD decimals=0
    alice deposits 9000 USD ref=d
    bob deposits 9000 USD ref=d
    bob deposits 9 GOLD ref=g
    instrument RAIN {UNITS} floor=0 cap=10 taker=1
    instrument LIVE {UNITS} floor=0 cap=10
    instrument SPOT {UNITS} base=GOLD
    instrument UNSOLD {UNITS} floor=0 cap=10
    question RACE answers ANN BEN quote=USD
    schedule RAIN end=3d 00:00=trading 17:00=closed
    fees RAIN alice taker=2
    bob sell 2 RAIN @ 4 id=r
    alice buy 2 RAIN @ 4 id=r
    bob sell 1 SPOT @ 40 id=s1
    bob sell 2 SPOT @ 50 id=s2
    alice buy 3 SPOT @ 50 id=s
    status RAIN ended
    settle RAIN 10
    status SPOT ended
    status UNSOLD ended
    question RACE won_by ANN
"""
ENDED = ["RAIN", "SPOT", "UNSOLD", "RACE-ANN", "RACE-BEN"]
LATE_COMMANDS = f"""
    alice buy 2 RAIN @ 4 id=r
    alice buy 2 RAIN @ 4 id=new
    alice cancel r
    alice cancel_all RAIN
    instrument RAIN {UNITS} floor=0 cap=10
    question RACE answers CAT DAN quote=USD
    status RAIN trading
    settle RAIN 10
    correct RAIN 3
    question RACE won_by ANN
    correct RACE won_by BEN
    settle UNSOLD 5
    correct UNSOLD 6
    settle UNSOLD 5
"""


def execute(exchange, time, lines="", *more):
    commands = (*map(parse_command, lines.strip().splitlines()), *more)
    runs = (Run("n1.1", exchange.watermarks.get("n1.1", 0) + 1, commands),)
    return exchange.execute_entry(exchange.log_index + 1, Entry(time, runs))


def venue(level=7, *, now=MONTH + 1, lines=PAST):
    exchange = Exchange(feature_level=level)
    assert all(one.accepted for one in execute(exchange, 0, lines))
    execute(exchange, now)
    return exchange


def archived(exchange):
    return [symbol for symbol, book in exchange.books.items() if book.archived is not None]


def restored(exchange, **options):
    return Exchange.from_snapshot(exchange.to_snapshot(), **options)


def ended_products(count):
    return "\n".join(f"instrument P{n} {UNITS} floor=0 cap=10\nstatus P{n} ended" for n in range(count))


def test_only_instruments_with_a_base_asset_count_as_pairs():
    for catalog in (venue().catalog, restored(venue()).catalog):
        assert ([*catalog.pairs], catalog.pairs_by_decimals) == (["SPOT"], {0: ["SPOT"]})


def test_pairs_are_indexed_by_their_finest_decimals_and_by_their_assets_once_they_have_ended():
    cents = "instrument CENTS price_decimals=2 quantity_decimals=0 tick_size=0.01 lot_size=1 base=GOLD quote=USD"
    catalog = venue(lines=PAST + cents).catalog
    assert catalog.pairs_by_decimals == {0: ["SPOT"], 2: ["CENTS"]}
    assert [*catalog.ended_markets] == [("GOLD", "USD")]


def test_a_book_is_archived_30_days_after_its_instrument_ends():
    exchange = restored(venue(now=MONTH))
    assert ([*exchange.live_books], archived(exchange), exchange.next_archiving) == (["LIVE"], [], MONTH + 1)
    assert execute(exchange, MONTH + 1).event_count == 0
    assert (archived(exchange), exchange.next_archiving) == (ENDED, None)
    assert [*restored(exchange).instruments.items()] == [*venue(6).instruments.items()]


@pytest.mark.wide
def test_a_settled_contract_stays_in_the_live_books_until_all_holders_are_paid():
    exchange = venue()
    buyers = [f"a{n} deposits 1 USD ref=d\na{n} buy 1 LIVE @ 1 id=b" for n in range(PAYOUTS_PER_ENTRY)]
    execute(exchange, 0, "\n".join([*buyers, "bob deposits 9000 USD ref=e", "bob sell 1000 LIVE @ 1 id=all"]))
    for line in ("status LIVE ended", "settle LIVE 1", ""):
        assert [*exchange.live_books] == ["LIVE"]
        execute(exchange, 0, line)
    assert not exchange.live_books


def test_prediction_market_books_are_archived_30_days_after_the_winner_is_declared():
    ruled_out = "question RACE answers ANN BEN CAT quote=USD\nstatus RACE-CAT ended\nsettle RACE-CAT 0"
    exchange = venue(lines=f"asset USD decimals=2\n{ruled_out}", now=3 * MONTH)
    execute(exchange, 3 * MONTH + 5, "question RACE won_by ANN")
    execute(exchange, 4 * MONTH + 5)
    assert archived(exchange) == []
    execute(exchange, 4 * MONTH + 6)
    assert len(archived(exchange)) == 3


def test_a_restored_exchange_archives_old_books_at_the_same_time():
    exchange = venue(6, lines=PAST + ended_products(ARCHIVED_PER_ENTRY), now=9 * MONTH)
    assert (archived(exchange), exchange.next_archiving) == ([], None)
    other = restored(exchange)
    other.books["SPOT"].trades = exchange.books["SPOT"].trades  # A state machine's snapshot has them.
    for line, count in (("level 7", ARCHIVED_PER_ENTRY), ("", ARCHIVED_PER_ENTRY + len(ENDED))):
        execute(exchange, 0, line), execute(other, 0, line)
        assert len(archived(exchange)) == count
        assert other.to_snapshot() == exchange.to_snapshot()


@pytest.mark.parametrize("entries", [[LATE_COMMANDS], LATE_COMMANDS.splitlines()], ids=["together", "apart"])
def test_archiving_a_book_does_not_change_the_events_or_market_data_of_later_commands(entries):
    kept, packed = Exchange(feature_level=7), venue()
    kept_feed = Feed(kept, 0, events_kept=1_000)
    kept_feed.apply(execute(kept, 0, PAST))
    kept.catalog.waiting[:] = sorted((2 * MONTH, *rest) for _, *rest in kept.catalog.waiting)
    for _, _, symbol in kept.catalog.waiting:
        kept.books[symbol].kept_until = 2 * MONTH
    execute(kept, MONTH + 1)
    assert not archived(kept)
    for lines in entries:
        packed = restored(packed, trust_closed=True)
        feed = Feed(packed, packed.log_index, events_kept=1)
        before = {symbol: feed.sequence(symbol) for symbol in ENDED}
        expected, result = execute(kept, 0, lines), execute(packed, 0, lines)
        assert (result.events, result.tape) == (expected.events, expected.tape)
        kept_feed.apply(expected), feed.apply(result)
        for place in before.items():
            own, others = ([one.update for one in each.updates_after(*place)] for each in (feed, kept_feed))
            assert own == others
        feed.apply(execute(packed, 0, "tick")), execute(kept, 0, "tick")
        assert [*feed] == ["LIVE"]
    assert archived(packed) == ENDED


def test_one_log_entry_can_access_many_archived_books_repeatedly():
    kept, packed = (venue(level, lines=PAST + ended_products(90)) for level in (6, 7))
    lines = "".join(f"status P{n} trading\n" for n in range(90)) * 2
    assert execute(packed, 0, lines).events == execute(kept, 0, lines).events


def test_a_rejected_order_advances_the_sequence_number_of_an_archived_book():
    exchange = venue()
    before = exchange.books["RAIN"].sequence
    assert exchange.limit("RAIN", "alice", "late", Side.BUY, 4, 1).reason is Reason.INSTRUMENT_ENDED
    assert exchange.books["RAIN"].sequence == before + 1


@pytest.mark.parametrize("symbol", ENDED)
def test_archiving_a_book_does_not_change_query_results(symbol):
    def answers(exchange):
        state = SimpleNamespace(exchange=exchange)
        return ticker_of(state, symbol), outlook_of(state, symbol, 0, MONTH), [*fees_of(state, "alice", symbol)]

    assert answers(restored(venue())) == answers(venue(6))
    assert kept_trades(SimpleNamespace(exchange=venue()), symbol) == ([], symbol not in ("RAIN", "SPOT"))


def test_a_trade_bust_updates_the_valuation_price_of_an_archived_book():
    kept, packed = SimpleNamespace(exchange=venue(6)), SimpleNamespace(exchange=restored(venue()))
    trade = recent_trades(kept, "SPOT")[-1]
    correction = with_trade(CorrectTrade(trade.trade_id, "mistyped"), trade, kept.exchange.instruments["SPOT"])
    for state in (kept, packed):
        assert (Prices(state, "USD", median_price).markets, median_price(state, "SPOT")) == ({"GOLD": "SPOT"}, 50)
        execute(state.exchange, 0, "", correction)
        assert median_price(state, "SPOT") == 40
    assert packed.exchange.balances() == kept.exchange.balances()


def test_ended_markets_of_one_base_asset_set_a_price_in_each_quote_asset():
    session, terms = Session(), "price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1 base=GOLD"
    session.run(["level 7", "asset GOLD decimals=0", "ann deposits 2 GOLD ref=gold"])
    for quote in ("USD", "EUR"):
        session.run([f"asset {quote} decimals=0", f"ben deposits 5 {quote} ref={quote}"])
        orders = [f"{who} 1 {quote} @ 5 id={quote}" for who in ("ann sell", "ben buy")]
        session.run([f"instrument {quote} {terms} quote={quote}", *orders, f"status {quote} ended"])
    assert [Prices(session, quote, median_price).markets["GOLD"] for quote in ("USD", "EUR")] == ["USD", "EUR"]


def test_an_archived_market_whose_trades_were_all_busted_is_still_listed_after_a_restore():
    exchange = venue(now=0)
    for trade in [*map(decode_trade, exchange.books["SPOT"].trades)]:
        assert exchange.submit(
            with_trade(CorrectTrade(trade.trade_id, "x"), trade, exchange.instruments["SPOT"])
        ).accepted
    execute(exchange, 2 * MONTH)
    assert ("SPOT" in archived(exchange), exchange.books["SPOT"].archived.last_price) == (True, None)
    assert restored(exchange).catalog.ended_markets == exchange.catalog.ended_markets != {}


def test_archived_books_are_freed_without_the_garbage_collector():
    gc.freeze()
    gc.disable()
    try:
        exchange = venue()
        exchange.limit("LIVE", "alice", "later", Side.BUY, 4, 1)
        assert [one.symbol for one in gc.get_objects() if isinstance(one, OrderBook)] == ["LIVE"]
        gc.collect()
        assert archived(exchange) == ENDED
        execute(exchange, 0)
        assert gc.collect() == 0
    finally:
        gc.enable()


def test_a_discarded_exchange_is_freed_in_steps_of_the_given_size():
    disposal = Disposal(venue())
    assert disposal.free(1)
    assert not disposal.free(1_000)


@pytest.mark.parametrize(
    ("damage", "complaint"),
    [
        ("row[0] = 9", "places of the instruments"),
        ("row[1][0] = 'LIVE'", "LIVE occurs twice"),
        ("row[1][3] = 0", "tick_size"),
        ("row[1][13] = 'EUR'", "unknown asset"),
        ("row[4][3].append(row[4][3][0])", "the schedule of RAIN"),
        ("row[6] = 11", "at one of its prices"),
        ("row.pop()", "length"),
    ],
)
def test_a_damaged_archive_is_refused(damage, complaint):
    snapshot = venue().to_snapshot()
    row = decode_plain(snapshot[-1][0])
    exec(damage)
    snapshot[-1][0] = encode_plain(row)
    with pytest.raises(ValueError, match=complaint):
        Exchange.from_snapshot(snapshot)


def test_a_spot_market_that_ends_late_is_kept_for_30_days_from_its_end():
    exchange = venue(lines=PAST.replace("status SPOT ended", "tick"), now=3 * MONTH)
    execute(exchange, 3 * MONTH, "status SPOT ended")
    execute(exchange, 4 * MONTH)
    assert "SPOT" not in archived(exchange)
    execute(exchange, 4 * MONTH + 1)
    assert "SPOT" in archived(exchange)
