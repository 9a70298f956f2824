"""Binance's weights and limits, in virtual time."""

from types import SimpleNamespace

import pytest

from raftbook.extras.binance.common.errors import BinanceError
from raftbook.extras.binance.ws_api import OWN_REQUESTS
from raftbook.extras.binance.ws_requests import REQUESTS_BY_NAME
from raftbook.extras.sandbox.market.rate_limits import USUAL_LIMITS, Limit
from raftbook.extras.sandbox.nodes.limits import FIRST_BAN_S, REFUSALS_UNTIL_BAN, BinanceLimits
from raftbook.extras.sandbox.weights import weight_of


class Exchange:
    def __init__(self, limits=USUAL_LIMITS, *, is_enforced=True):
        self.now, self.trades = 600.0, []
        self.limits = BinanceLimits(
            limits,
            is_enforced=is_enforced,
            clock=lambda: self.now,
            new_trades=lambda: self.trades,
            note_unknown=print,
            note_ban=print,
        )

    def refusal(self, name="depth", limit="5000"):
        try:
            self.limits.count_request(None, name, {"limit": limit})
        except BinanceError as error:
            return error.fault.status, error.fault.retry_after_s
        return None

    @property
    def weight(self):
        return int(self.limits.headers(None, None)["X-MBX-USED-WEIGHT-1M"])


def symbols(count):
    return {"symbols": str(["A"] * count)}


def test_every_request_has_a_weight():
    assert [name for name in (*REQUESTS_BY_NAME, *OWN_REQUESTS) if weight_of(name, {}) is None] == []


@pytest.mark.parametrize(
    ("name", "weights"),
    [
        ("depth", [({}, 5), *(({"limit": str(n)}, w) for n, w in {100: 5, 101: 25, 501: 50, 1001: 250}.items())]),
        ("ticker.24hr", [({}, 80), ({"symbol": "A"}, 2), (symbols(20), 2), (symbols(21), 40), (symbols(101), 80)]),
        ("ticker", [({"symbol": "A"}, 4), (symbols(3), 12), (symbols(51), 200)]),
        ("ticker.price", [({}, 4), ({"symbol": "A"}, 2), (symbols(1), 4)]),
        ("executionRules", [({}, 40), (symbols(3), 6), (symbols(21), 40)]),
        ("openOrders.status", [({}, 80), ({"symbol": "A"}, 6)]),
        ("myTrades", [({}, 20), ({"orderId": "1"}, 5)]),
        ("order.test", [({}, 1), ({"computeCommissionRates": "true"}, 20)]),
    ],
)
def test_a_weight_depends_on_the_parameters(name, weights):
    assert [(given, weight_of(name, given)) for given, _ in weights] == weights


def test_requests_over_the_weight_limit_are_refused_until_the_next_minute():
    exchange = Exchange()
    assert [exchange.refusal() for _ in range(24)] == [None] * 24
    exchange.now += 45
    assert (exchange.weight, exchange.refusal("ping")) == (6_000, (429, 15))
    exchange.now += 15
    assert (exchange.refusal("ping"), exchange.weight) == (None, 1)


def test_ignoring_429_answers_leads_to_a_ban_that_doubles_each_time():
    exchange = Exchange()
    for ban_s in (FIRST_BAN_S, 2 * FIRST_BAN_S):
        answers = [exchange.refusal() for _ in range(24 + REFUSALS_UNTIL_BAN + 1)]
        assert answers[-2:] == [(429, 60), (418, ban_s)]
        exchange.now += ban_s - 1
        assert exchange.refusal("ping") == (418, 1)
        exchange.now += 1


def test_without_enforcement_usage_is_counted_but_nothing_is_refused():
    exchange = Exchange(is_enforced=False)
    exchange.limits.count_orders("bot", 1_000)
    assert ({exchange.refusal() for _ in range(100)}, exchange.weight) == ({None}, 25_000)


def test_a_new_order_counts_toward_the_request_weight_only_if_it_fails():
    exchange = Exchange()
    for name in ("order.place", "order.place", "order.amend.keepPriority"):
        exchange.refusal(name)
    for name in ("order.place", "order.amend.keepPriority"):
        exchange.limits.count_success(name)
    assert exchange.weight == 1 + 4


def test_only_the_first_fill_of_an_order_lowers_the_unfilled_order_count():
    exchange = Exchange()
    exchange.limits.count_orders("bot", 100)
    exchange.limits.count_orders("other", 1)
    with pytest.raises(BinanceError, match="current limit is 100 orders per 10 SECOND"):
        exchange.limits.count_orders("bot", 1)
    exchange.trades = [SimpleNamespace(maker_order_id=1, maker_account="bot", taker_order_id=2, taker_account="t")] * 2
    exchange.limits.count_orders("bot", 1)
    exchange.now += 10
    headers = exchange.limits.headers(None, "bot")
    assert (headers["X-MBX-ORDER-COUNT-10S"], headers["X-MBX-ORDER-COUNT-1D"]) == ("0", "100")


def test_an_account_is_limited_to_200_000_unfilled_orders_a_day():
    exchange = Exchange()
    for _ in range(2_000):
        exchange.limits.count_orders("bot", 100)
        exchange.now += 10
    with pytest.raises(BinanceError, match="current limit is 200000 orders per 1 DAY"):
        exchange.limits.count_orders("bot", 1)


def test_custom_limits_are_listed_counted_and_enforced():
    given = [("REQUEST_WEIGHT", 300, "SECOND", 5), ("ORDERS", 7, "HOUR", 1), ("CONNECTIONS", 0, "DAY", 1)]
    exchange = Exchange([Limit(*one) for one in given])
    limits = exchange.limits
    assert [
        (one["rateLimitType"], one["limit"], one["interval"], one["intervalNum"]) for one in limits.listed(None)
    ] == given
    assert [exchange.refusal(), exchange.refusal()] == [None, (429, 5)]
    limits.count_orders("bot", 7)
    assert limits.headers(None, "bot") == {
        "X-MBX-USED-WEIGHT": "500",
        "X-MBX-USED-WEIGHT-5S": "500",
        "X-MBX-ORDER-COUNT-1H": "7",
    }
    with pytest.raises(BinanceError, match="7 orders per 1 HOUR"):
        limits.count_orders("bot", 1)
    with pytest.raises(BinanceError, match="0 per '1 DAY'"):
        limits.count_connection(is_for_requests=False)


def test_connections_are_limited():
    exchange = Exchange()
    for _ in range(300):
        exchange.limits.count_connection(is_for_requests=True)
    assert exchange.weight == 600
    with pytest.raises(BinanceError, match="Too many connection attempts"):
        exchange.limits.count_connection(is_for_requests=False)
