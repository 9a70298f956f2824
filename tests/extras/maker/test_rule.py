"""The rule alone, in exact money, against a trader who takes only the best orders."""

from decimal import Decimal

from hypothesis import example, given
from hypothesis import strategies as st

from raftbook.extras.maker import rule

TRADES = st.lists(st.tuples(st.integers(0, 63), st.sampled_from(["buy", "sell"]), st.integers(1, 12)), max_size=8)


@example(1, 3, "0.01", "1", 0, [(0, "sell", 1)])
@given(
    st.sampled_from([1, 2, 3, 9]),
    st.sampled_from([3, 100, 10**6]),
    st.sampled_from(["0.5", "0.01", "0.000001"]),
    st.sampled_from(["1", "0.000001"]),
    st.sampled_from([0, 2, 100]),
    TRADES,
)
def test_the_worst_case_loss_never_exceeds_the_subsidy(answers, subsidy, tick, lot, fee, trades):
    terms = rule.terms_of({"floor_price": "-2", "cap_price": "-1", "tick_size": tick, "lot_size": lot}, fee, 12)
    full, sold, cash = rule.full_liquidity(subsidy, answers), [Decimal(0)] * answers, Decimal(0)
    for number, side, depth in trades:
        answer, sign = number % answers, 1 if side == "sell" else -1
        odds = rule.log_odds([*map(float, sold)], full)
        assert answers == 1 or abs(sum(map(rule.probability, odds)) - 1) < 1e-9
        for price, quantity in [*rule.ladder(terms, odds[answer], full, -sold[answer], side)][:depth]:
            assert -2 < price < -1
            sold[answer] += sign * quantity
            cash += quantity * (sign * (price + 2) - min(price + 2, -1 - price) * fee / 100)
        assert max(sold if answers > 1 else [0, *sold]) - cash <= subsidy
        assert rule.covered_liquidity([*map(float, sold)], float(subsidy + cash), full) == full


def test_an_order_limit_drops_the_quotes_farthest_from_the_price():
    contract = {"floor_price": "0", "cap_price": "1", "tick_size": "0.01", "lot_size": "1"}
    few, full = ([*rule.ladder(rule.terms_of(contract, 0, levels), 0, 144, Decimal(0), "sell")] for levels in (2, 12))
    assert few == full[:2]
