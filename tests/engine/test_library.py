"""The engine in somebody's own program: the examples of its page, copies, subclasses, and values of other types."""

import copy
import doctest
import pickle
from pathlib import Path

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftbook.engine import CancelAll, CancelOrder, Entry, Exchange, Number, RaiseLevel, Reason, ReplaceOrder, Run, Side
from tests.engine.exchanges import ACME, backed_exchange, exchange_with, limit, rich_exchange

PAGE = Path(__file__).resolve().parents[2] / "docs" / "engine.md"
ORDER = limit("alice", "7", Side.BUY, 10_000, 5)
CANCEL = CancelOrder("bob", 1, None)
BETA = ACME._replace(symbol="BETA")


def executed(*commands):
    exchange = exchange_with(RaiseLevel(3), limit("bob", "b1", Side.SELL, 10_000, 3))
    executions = exchange.apply(2, Entry(10, (Run("mine", 1, commands),)))
    exchange.check()
    return executions


def test_the_examples_of_the_manual_pass_as_doctests():
    result = doctest.testfile(str(PAGE), module_relative=False)
    assert result.attempted > 10
    assert result.failed == 0


class CountingExchange(Exchange):
    def __init__(self, name):
        super().__init__()
        self.name, self.entries = name, []

    def apply(self, log_index, entry):
        self.entries.append(log_index)
        return super().apply(log_index, entry)


def sent_to_another_process(value):
    return pickle.loads(pickle.dumps(value))


@pytest.mark.parametrize(
    ("name", "copy_of"),
    [("books", copy.copy), *(("instruments", way) for way in (copy.copy, copy.deepcopy, sent_to_another_process))],
)
def test_copying_the_instruments_or_books_gives_an_independent_plain_dict(name, copy_of):
    exchange = exchange_with()
    copied = copy_of(getattr(exchange, name))
    exchange.add_instrument("LATER")
    assert (type(copied), copied) == (dict, {"ACME": getattr(exchange, name)["ACME"]})


@pytest.mark.parametrize("name", ["instruments", "books"])
def test_instruments_and_books_support_the_dict_union_operator(name):
    mapping, mine = getattr(exchange_with(), name), {"MINE": 1, "ACME": 2}
    assert list((mapping | mine).items()) == [("ACME", 2), ("MINE", 1)]
    assert mine | mapping == {"MINE": 1, "ACME": mapping["ACME"]}


@pytest.mark.parametrize("copy_of", [copy.deepcopy, sent_to_another_process])
class TestCopyingAnExchange:
    @pytest.mark.parametrize("make", [rich_exchange, backed_exchange])
    def test_a_copy_of_an_exchange_is_independent_and_gives_the_same_results(self, copy_of, make):
        exchange = make()
        before, other = exchange.to_snapshot(), copy_of(exchange)
        index, entry = exchange.log_index + 1, Entry(0, (Run("mine", 1, (ORDER, CancelAll("bob"))),))
        executions = other.apply(index, entry)
        assert exchange.to_snapshot() == before
        assert exchange.apply(index, entry) == executions
        assert exchange.to_snapshot() == other.to_snapshot() != before

    def test_a_copy_of_a_subclass_keeps_its_attributes(self, copy_of):
        exchange = CountingExchange("mine")
        exchange.apply(1, Entry(0, (Run("mine", 1, (ACME,)),)))
        other = copy_of(exchange)
        other.apply(2, Entry(0, (Run("mine", 2, (ORDER,)),)))
        assert (other.name, other.entries, exchange.entries) == ("mine", [1, 2], [1])
        assert other.depth("ACME") == ([(10_000, 5)], [])

    def test_copied_executions_equal_the_originals(self, copy_of):
        executions = executed(ORDER, CANCEL)
        assert copy_of(executions) == executions


def test_the_repr_of_an_execution_shows_its_field_names():
    assert repr(executed(ORDER)[0]).startswith(
        "Execution(origin='mine', sequence=1, log_index=2, timestamp=10, accepted"
    )


def test_a_log_entry_may_contain_python_lists_and_numpy_numbers():
    exchange = exchange_with()
    [execution] = exchange.apply(np.int64(2), Entry(np.float64(1.5e9), [Run("mine", np.int64(1), [ORDER])]))
    assert (execution.log_index, execution.timestamp) == (2, 1_500_000_000)
    assert exchange.order(np.int64(1)) == execution.order


@pytest.mark.parametrize(
    ("given", "meant"),
    [
        (ORDER._replace(price=Number(np.int64(10_000), np.int8(2)), side=np.int64(1)), ORDER),
        (ORDER._replace(price=Number(1, -2)), ORDER),
        (ORDER._replace(price=(1_001, 3)), ORDER._replace(price=Number(1_001, 3))),
        (ORDER._replace(price=Number(10**30, 28)), ORDER),
        (ORDER._replace(client_order_id=7, post_only=0), ORDER),
        (ORDER._replace(post_only=np.True_), ORDER._replace(post_only=True)),
        (ORDER._replace(not_after=9.5), ORDER._replace(not_after=9)),
        (ORDER._replace(not_after=2**70), ORDER),
        (ORDER._replace(not_after=-1), ORDER._replace(not_after=0)),
        (ORDER._replace(expire_time=np.int64(2**60 + 1)), ORDER._replace(expire_time=2**60 + 1)),
        (CANCEL._replace(order_id=np.int64(1)), CANCEL),
        (CANCEL._replace(client_order_id="another"), CANCEL),
        (CANCEL._replace(order_id=None), CANCEL._replace(order_id=0)),
        (BETA._replace(price_decimals=np.int64(2)), BETA),
    ],
)
def test_a_convertible_value_is_converted_to_the_type_of_its_field(given, meant):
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
        (ORDER._replace(account=1.5), "account must be a string"),
        (ORDER._replace(client_order_id="x" * 70_000), "client_order_id must be a string of at most 10,000"),
        (ORDER._replace(account="\ud800"), "account must be a string"),
        (ORDER._replace(price=Number(5, 40)), "price must be a Number of two integers"),
        (ORDER._replace(post_only="false"), "post_only must be True or False, not 'false'"),
        (ORDER._replace(not_after="5"), "not_after must be an integer, not '5'"),
        (ORDER._replace(spend=Number(5, 0)), "quantity must be Number(0, 0) in an order with spend"),
        (BETA._replace(tick_size=0.01), "tick_size must be a Number of two integers"),
    ],
)
def test_an_invalid_value_is_rejected_with_its_field_name_and_later_commands_still_run(command, detail):
    refused, next_one = executed(command, ORDER)
    assert refused.events[0].reason is Reason.MALFORMED
    assert refused.events[0].detail.startswith(detail)
    assert next_one.accepted


def test_a_field_from_a_higher_feature_level_is_rejected_before_its_value_is_validated():
    [execution] = exchange_with().apply(2, Entry(0, (Run("mine", 1, (BETA._replace(max_notional=Number(0, 37)),)),)))
    assert execution.events[0].detail == "wrong number of fields for this command type"


integers = st.integers(-3, 6) | st.integers(-(2**70), 2**70)
pairs = st.builds(Number, integers, integers) | st.tuples(integers, integers) | st.lists(integers, max_size=3)
junk = st.none() | st.booleans() | integers | st.floats() | st.text(max_size=3) | pairs


@pytest.mark.wide
@given(
    st.sampled_from([ORDER, CANCEL, ReplaceOrder("bob", None, "b1", None, Number(2, 0)), CancelAll("bob")]), st.data()
)
def test_junk_in_a_command_field_never_aborts_its_log_entry(command, data):
    changes = data.draw(st.dictionaries(st.sampled_from(command._fields), junk, min_size=1, max_size=3))
    assert len(executed(command._replace(**changes), BETA)) == 2
