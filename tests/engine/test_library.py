"""The engine in somebody's own program: the examples of its page, and commands whose fields have other types."""

from __future__ import annotations

import doctest
from pathlib import Path

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftbook.engine import CancelAll, CancelOrder, Entry, Number, RaiseLevel, Reason, ReplaceOrder, Run, Side
from tests.engine.exchanges import ACME, exchange_with, limit

PAGE = Path(__file__).resolve().parents[2] / "docs" / "engine.md"
ORDER = limit("alice", "7", Side.BUY, 10_000, 5)
CANCEL = CancelOrder("bob", 1, None)
BETA = ACME._replace(symbol="BETA")


def executed(*commands):
    exchange = exchange_with(RaiseLevel(3), limit("bob", "b1", Side.SELL, 10_000, 3))
    executions = exchange.apply(2, Entry(10, (Run("mine", 1, commands),)))
    exchange.check()
    return executions


def test_the_examples_of_the_page_hold():
    result = doctest.testfile(str(PAGE), module_relative=False)
    assert result.attempted > 10
    assert result.failed == 0


@pytest.mark.parametrize(
    ("given", "meant"),
    [
        (ORDER._replace(price=Number(np.int64(10_000), np.int8(2)), side=np.int64(1)), ORDER),
        (ORDER._replace(price=Number(1, -2)), ORDER),
        (ORDER._replace(price=Number(10**30, 28)), ORDER),
        (ORDER._replace(client_order_id=7, post_only=0), ORDER),
        (ORDER._replace(post_only=np.True_), ORDER._replace(post_only=True)),
        (ORDER._replace(not_after=9.5), ORDER._replace(not_after=9)),
        (ORDER._replace(not_after=2**70), ORDER),
        (CANCEL._replace(order_id=np.int64(1)), CANCEL),
        (CANCEL._replace(client_order_id="another"), CANCEL),
        (CANCEL._replace(order_id=None), CANCEL._replace(order_id=0)),
        (BETA._replace(price_decimals=np.int64(2)), BETA),
    ],
)
def test_a_value_that_has_a_form_in_the_declared_type_is_converted(given, meant):
    assert executed(given) == executed(meant)


@pytest.mark.parametrize(
    ("mantissa", "reason"), [(10**30, Reason.OUT_OF_RANGE), (-(10**30), Reason.INVALID_ORDER)], ids=["above", "below"]
)
def test_a_number_far_beyond_64_bits_is_refused_with_its_reason(mantissa, reason):
    [execution] = executed(ORDER._replace(quantity=Number(mantissa, 0)))
    assert execution.events[0].reason is reason


@pytest.mark.parametrize(
    ("command", "detail"),
    [
        (ORDER._replace(price="100.25"), "price must be a Number of two integers"),
        (ORDER._replace(quantity=None), "quantity must be a Number of two integers"),
        (ORDER._replace(side="buy"), "side must be a member of Side, not 'buy'"),
        (ORDER._replace(account=1.5), "account must be a string, not 1.5"),
        (ORDER._replace(spend=Number(5, 0)), "quantity must be Number(0, 0) in an order with spend"),
        (BETA._replace(tick_size=0.01), "tick_size must be a Number of two integers"),
    ],
)
def test_any_other_value_is_refused_by_the_name_of_its_field_and_the_entry_goes_on(command, detail):
    refused, next_one = executed(command, ORDER)
    assert refused.events[0].reason is Reason.MALFORMED
    assert refused.events[0].detail.startswith(detail)
    assert next_one.accepted


integers = st.integers(-3, 6) | st.integers(-(2**70), 2**70)
junk = st.none() | st.booleans() | integers | st.floats() | st.text(max_size=3) | st.builds(Number, integers, integers)


@given(
    st.sampled_from([ORDER, CANCEL, ReplaceOrder("bob", None, "b1", None, Number(2, 0)), CancelAll("bob")]), st.data()
)
def test_no_value_in_any_field_ends_an_entry(command, data):
    changes = data.draw(st.dictionaries(st.sampled_from(command._fields), junk, min_size=1, max_size=3))
    assert len(executed(command._replace(**changes), BETA)) == 2
