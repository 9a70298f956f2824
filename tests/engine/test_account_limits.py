"""The limits of accounts, beyond what tests/engine/scripts/account_limits_*.txt show."""

import copy
from random import Random

import pytest

from raftbook.engine import AccountLimits, Entry, Exchange, Reason, Run, SetAccountLimits, Tick
from raftbook.vocabulary.commands import DivisibleEntry
from raftbook.vocabulary.types import ACCOUNT_LIMITS_LEVEL, NEWEST_LEVEL, WORK_LEVEL
from tests.engine.script_commands import parse_command
from tests.tiers import seeds

ACME = "instrument ACME price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1"
MONEY = (
    "asset USD decimals=0",
    "asset SHARE decimals=0",
    f"{ACME} base=SHARE quote=USD min_quantity=1",
    "maker deposits 100000 SHARE ref=m",
    "alice deposits 500 USD ref=a",
)


def run(exchange, *lines, time=0):
    first = exchange.watermarks.get("test", 0) + 1
    entry = Entry(time, (Run("test", first, tuple(map(parse_command, lines))),))
    return exchange.apply(exchange.log_index + 1, entry)


def exchange_after(*lines, level=NEWEST_LEVEL):
    exchange = Exchange(feature_level=level)
    assert all(execution.accepted for execution in run(exchange, *lines))
    return exchange


def test_an_exchange_has_no_limits_until_a_command_sets_them():
    exchange = exchange_after(ACME, *(f"alice buy 100 ACME @ 1 display=1 id=a{n}" for n in range(200)))
    assert exchange.venue_limits == AccountLimits(None, None, None)
    assert exchange.usage("alice") == ("alice", 200, 0, 19_800, 0, 0, False)


def test_a_negative_limit_is_malformed():
    outcome = Exchange(feature_level=NEWEST_LEVEL).submit(SetAccountLimits(allowance=-1))
    assert outcome.reason is Reason.MALFORMED


@pytest.mark.sweep
@pytest.mark.parametrize("seed", seeds(60, quick=10))
def test_the_rate_limit_cost_of_an_unfilled_fok_order_does_not_reveal_hidden_quantity(seed):
    """Two books look the same. An own order, a price band or too large a notional stops the order in one of them."""
    numbers = Random(seed)
    pick, large = numbers.choice, numbers.choice((1, 10**16))
    band = pick(("", "price_band=20"))
    start = [f"{ACME} {band}", "account_limits allowance=1000000", "x buy 1 ACME @ 20 id=x", "y sell 1 ACME @ 20 id=y"]
    side, other = pick((("buy", "sell"), ("sell", "buy")))
    makers = [(pick(("maker", "maker", "spy")), numbers.randint(16, 24)) for _ in range(numbers.randint(1, 6))]
    books = []
    for _ in range(2):
        exchange = exchange_after(*start)
        for n, (who, price) in enumerate(makers):
            quantity = 2 if who == "spy" else numbers.randint(2, 7)
            [placed] = run(exchange, f"{who} {other} {quantity * large * 5} ACME @ {price} display={large} id=m{n}")
            assert placed.accepted
        if band:
            run(exchange, "limits ACME price_band=10")
        books.append(exchange)
    for quantity in range(5, 120, 5):
        terms = f"{pick(('market', '@ 20', '@ 22'))} fok stp={pick(('none', 'cancel_newest', 'cancel_oldest'))}"
        tried = [copy.deepcopy(exchange) for exchange in books]
        orders = [run(exchange, f"spy {side} {quantity * large} ACME {terms} id=try")[0].order for exchange in tried]
        if not any(order is None or order.filled_quantity for order in orders):
            assert tried[0].registry.limits.used_until == tried[1].registry.limits.used_until


def test_an_order_dry_run_can_limit_its_book_scan_and_changes_no_state():
    asks = [f"maker sell 1 ACME @ 10 id=m{n}" for n in range(60)]
    exchange = exchange_after(*MONEY, "account_limits allowance=1", *asks, "limits ACME min_quantity=20")
    before = exchange.to_snapshot()
    too_dear, for_an_amount = map(parse_command, ("alice buy 55 ACME market id=a", "alice buy ACME spend=400 id=a"))
    assert exchange.refusal_of(too_dear).reason is Reason.INSUFFICIENT_FUNDS
    assert exchange.refusal_of(too_dear, most_looks=10) is None
    assert exchange.refusal_of(for_an_amount, most_looks=10) is None, "10 shares are too few, but it would get 40"
    assert exchange.refusal_of(too_dear).reason is Reason.INSUFFICIENT_FUNDS, "the bound was for one call"
    assert exchange.to_snapshot() == before


@pytest.mark.wide
def test_rate_limit_records_of_idle_accounts_do_not_accumulate():
    exchange = exchange_after(*MONEY, "account_limits allowance=1", "maker sell 1 ACME @ 10 id=m")
    for second in range(5):
        run(exchange, *(f"poor-{second}-{n} buy 1 ACME market id=a" for n in range(1000)), time=second * 10**9)
    assert 1000 <= len(exchange.registry.limits.used_until) <= 3001


@pytest.mark.parametrize(("level", "executed"), [(WORK_LEVEL, 0), (ACCOUNT_LIMITS_LEVEL, 1)])
def test_the_event_limit_never_blocks_the_first_command_of_a_log_entry(level, executed):
    exchange = exchange_after(ACME, *(f"a buy 1 ACME @ 1 gtd expire=5 id=a{n}" for n in range(3)), level=level)
    exchange.most_entry_events = 2
    result = exchange.execute_entry(2, DivisibleEntry(5, (Run("later", 1, (Tick(), Tick())),)))
    assert result.is_cut
    assert exchange.watermarks.get("later", 0) == executed


@pytest.mark.wide
@pytest.mark.parametrize(
    ("order", "command"),
    [
        ("sell 1 ACME @ 9", "bob buy 9000 ACME @ 9 id=b"),
        ("sell 1 ACME @ 9", "alice cancel_all"),
        ("sell 1 ACME @ 9 gtd expire=5", "tick"),
        ("sell 1 ACME stop=1", "bob sell 1 ACME @ 1 id=b"),
    ],
)
def test_a_command_that_touches_thousands_of_orders_calls_the_heartbeat_hook_repeatedly(order, command):
    exchange = exchange_after(ACME, "carl buy 1 ACME @ 1 id=c", *(f"alice {order} id=a{n}" for n in range(3000)))
    calls = []
    exchange.writer.on_long_work = lambda: calls.append(1)
    run(exchange, command, time=5)
    assert exchange.orders("alice") == []
    assert len(calls) >= 3


class TestAccountLimitsInSnapshots:
    def exchange(self, level=NEWEST_LEVEL):
        return exchange_after(
            ACME,
            "account_limits max_open_orders=5",
            "account_limits bob allowance=3",
            "account_limits alice allowance=10",
            "alice sell 3 ACME @ 9 display=1 id=a",
            "carl buy 1 ACME @ 9 id=c",
            level=level,
        )

    def test_a_snapshot_keeps_the_limits_and_their_usage(self):
        exchange = self.exchange()
        restored = copy.deepcopy(exchange)
        for usage in (("alice", 1, 5, 2, 1, 10, True), ("bob", 0, 5, 0, 0, 3, True)):
            assert restored.usage(usage[0]) == exchange.usage(usage[0]) == usage
        assert restored.venue_limits == (None, 5, None)

    @pytest.mark.parametrize(
        ("alteration", "complaint"),
        [
            ("limits.reverse()", "are not sorted, occur twice, or say nothing"),
            ("limits.append(['zoe', None, None])", "are not sorted, occur twice, or say nothing"),
            ("used[0][1] = 0", "Expected `int` >= 1"),
            ("used.append(['zoe', 7])", "it uses an allowance only if it has one"),
            ("snapshot[0] = 5", "account_limits: this field of ExchangeRow needs feature level 6"),
        ],
    )
    def test_a_snapshot_with_invalid_limits_is_refused_with_the_cause(self, alteration, complaint):
        snapshot = self.exchange(ACCOUNT_LIMITS_LEVEL).to_snapshot()
        exec(alteration, {"snapshot": snapshot, "limits": snapshot[15][0], "used": snapshot[15][1]})
        with pytest.raises(ValueError, match=f"snapshot: .*{complaint}"):
            Exchange.from_snapshot(snapshot)
