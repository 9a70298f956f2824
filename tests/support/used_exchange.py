"""An exchange in memory that has a past, and the calls that show its future."""

from msgspec.structs import replace

import raftbook
from raftbook.cluster.config.cluster_file import load_config


def living(step_s):
    spot = load_config("spot", {})
    return raftbook.in_memory(replace(spot, instruments=spot.instruments[:1]), traders=True, seed=3, step_s=step_s)


def used_exchange(step_s=1):
    exchange = living(step_s)
    exchange.advance(1.25)
    exchange.buy("BTCUSDT", 0.5, account="alice")
    exchange.fills()
    exchange.buy("BTCUSDT", 0.1, price=50_000, account="alice", expire_time=exchange.log_time_now + 10**9)
    exchange.sell("BTCUSDT", 0.1, trailing_percent=1, account="bob")
    exchange.cancel_after("bob", 2)
    exchange.set_account_limits(account="bob", max_open_orders=1)
    exchange.advance(0.25)
    return exchange


def future(exchange):
    seen = [exchange.log_time_now, exchange.log_index, exchange.collect("n1.1", 1, 3)]
    assert exchange.buy("BTCUSDT", 0.1, price=50_000, account="bob")["status"] == "rejected"
    exchange.advance(3)
    assert exchange.orders(account="alice") == exchange.orders(account="bob") == []
    exchange.deposit("alice", "USDT", 10**7, reference="more")
    seen += exchange.buy("BTCUSDT", 20, account="alice"), exchange.book("BTCUSDT")
    with exchange.feed("book", "BTCUSDT", from_sequence=5) as feed:
        seen += next(feed), next(feed)
    seen += exchange.fills(), exchange.candles("BTCUSDT"), exchange.ledger(account="alice"), exchange.usage()
    return [*seen, exchange.balance_receipt("alice"), exchange.node(digest_at=2, state_digest=True)]
