"""Measures a node's history database: the disk space of many trades, and the time of queries about them."""

import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from random import Random
from typing import Final

from raftbook.extras.bench.kit.measurement import Bench, Measurement, percentiles
from raftbook.records.history.items import ACCEPTED
from raftbook.records.history.lookups import Find, FindCandles, FindDays, FindEnds, Query
from raftbook.records.history.search.answering import answer
from raftbook.records.history.store import Store
from raftbook.vocabulary.codes import ORDER_FILLED, TRADE, TRANSFERRED
from raftbook.vocabulary.event_bytes import encode_plain
from raftbook.vocabulary.types import DAY_NS, OrderStatus, TransferType

ACCOUNTS: Final = [f"account-{number}" for number in range(1_000)]
SYMBOLS: Final = [f"COIN{number}" for number in range(20)]
AT_ONCE: Final = 1_000
PAUSE_NS: Final = 100_000_000
"""The time between trades. Ten trades a second make 50 million in two months."""
START_NS: Final = 1_750_000_000_000_000_000
FEW_TRADES: Final = 200_000
"""For comparison, each query also runs on a database with this many trades in the same period."""
ACCOUNT: Final = ACCOUNTS[7]
REPETITIONS: Final = 20
SEED: Final = 1


def trades(count: int, pause_ns: int = PAUSE_NS) -> Iterator[list[bytes]]:
    """Yields batches of history records: one deposit, then `count` trades and the order events around them."""
    numbers = Random(SEED)  # noqa: S311 (repeatable numbers are wanted)
    items = [encode_plain((TRANSFERRED, 1, START_NS, TransferType.DEPOSIT, ACCOUNT, "USD", (1, 0), "r1", None, False))]
    prices = dict.fromkeys(SYMBOLS, 100_000)
    for trade_id in range(1, count + 1):
        symbol, maker, taker = numbers.choice(SYMBOLS), numbers.choice(ACCOUNTS), numbers.choice(ACCOUNTS)
        price = prices[symbol] = max(1_000, prices[symbol] + numbers.randrange(-3, 4))
        quantity, side = numbers.randrange(1, 500), 1 + (trade_id & 1)
        place = (trade_id, START_NS + trade_id * pause_ns)
        orders = ((2 * trade_id - 1, maker, 3 - side), (2 * trade_id, taker, side))
        items.append(encode_plain((ACCEPTED, None, orders[0][0], *place)))
        names = [name for order_id, account, _ in orders for name in (order_id, f"{order_id:x}", account)]
        items.append(encode_plain((TRADE, symbol, trade_id, *place, trade_id, price, quantity, *names, side, False)))
        for order_id, account, own_side in orders[trade_id & 1 :]:
            terms = (own_side, 1, 1, False, price, quantity, quantity, 0, price * quantity, OrderStatus.FILLED)
            order = (order_id, f"{order_id:x}", account, symbol, *terms, None, None, 0, None, 1)
            items.append(encode_plain((ORDER_FILLED, symbol, trade_id, *place, order)))
        if trade_id % AT_ONCE == 0 or trade_id == count:
            yield items
            items = []


def questions(count: int, pause_ns: int = PAUSE_NS) -> dict[str, Query]:
    middle, end = START_NS + count // 2 * pause_ns, START_NS + count * pause_ns
    account = (ACCOUNT,)
    return {
        "latest 100 fills of an account": Find("fills", 100, accounts=account, newest_first=True),
        "100 fills of an account, long ago": Find("fills", 100, accounts=account, from_time=middle),
        "10 fills of an account in an instrument": Find("fills", 10, accounts=account, symbol="COIN3"),
        "the fills of an order": Find("fills", 100, order_id=count),
        "the end of an old order": FindEnds(ACCOUNT, (2,)),
        "1,000 trades of an instrument": Find("trades", 1_000, symbol="COIN3", from_time=middle),
        "100 ended orders of an account": Find("orders", 100, accounts=account, newest_first=True),
        "expired orders of an account: none": Find("orders", 100, accounts=account, statuses=(OrderStatus.EXPIRED,)),
        "the only transfer of an account": Find("transfers", 100, accounts=account, newest_first=True),
        "500 candles of a minute, long ago": FindCandles("COIN3", "1m", 500, to_time=middle),
        "500 candles of an hour": FindCandles("COIN3", "1h", 500),
        "day and last 24 hours of 20 instruments": FindDays(tuple(SYMBOLS), end - end % DAY_NS + DAY_NS // 2),
    }


async def measure_history(bench: Bench) -> list[Measurement]:
    """Measures the history database in this process, without a node."""
    few = min(FEW_TRADES, bench.trades)
    long_pause_ns = PAUSE_NS * bench.trades // few
    with (
        closing(Store(bench.folder / "history.sqlite", is_durable=False)) as store,
        closing(Store(bench.folder / "short-history.sqlite", is_durable=False)) as short,
    ):
        took_s = _fill(store, trades(bench.trades), bench.announce)
        _fill(short, trades(few, long_pause_ns), lambda _: None)
        figures = {
            "bytes_per_trade": store.file.size_bytes() / bench.trades,
            "us_per_trade": 1e6 * took_s / bench.trades,
        }
        size = Measurement(
            f"history of {bench.trades:,} trades",
            "1,000 accounts, 20 instruments; 1.5 orders end with each trade",
            {name: round(value, 1) for name, value in figures.items()},
        )
        found = []
        for name, question in questions(bench.trades).items():
            bench.announce(name)
            of_few = questions(few, long_pause_ns)[name]
            rounds = [(_time_s(store, question), _time_s(short, of_few)) for _ in range(REPETITIONS)]
            times_s = [time_s for time_s, _ in rounds]
            growth = round(statistics.median(time_s / short_s for time_s, short_s in rounds), 2)
            how = f"asked {REPETITIONS} times; growth is its time against that with {few:,} trades"
            found.append(Measurement(name, how, {**percentiles(times_s), "growth": growth}, times_s=times_s))
    return [size, *found]


def _fill(store: Store, parts: Iterator[list[bytes]], announce: Callable[[str], None]) -> float:
    """Writes the items to the store, and returns the processor time that this took."""
    took_s = 0.0
    for number, items in enumerate(parts):
        if number % 1_000 == 0:
            announce(f"{number * AT_ONCE:,} trades")
        began_at = time.process_time()
        store.add(store.index + AT_ONCE, items)
        while not store.upkeep.is_packed:
            store.upkeep.pack()
        took_s += time.process_time() - began_at
    return took_s


def _time_s(store: Store, question: Query) -> float:
    """Returns the query's processor time. The file was just written, so it is in memory if it fits."""
    began_at = time.process_time()
    with closing(store.open_reader()) as reader:
        for _ in answer(reader, question):
            pass
    return time.process_time() - began_at
