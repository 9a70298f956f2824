"""Mistakes with money are refused, or explained, in the words of what was typed."""

from datetime import date, timedelta
from decimal import Decimal

import pytest

import raftbook
from raftbook.errors import OutcomeUnknownError, RefusedError

ASSETS = [{"asset": "EUR", "decimals": 2}, {"asset": "USD", "decimals": 2}]
PAIR = {"symbol": "EURUSD", "base_asset": "EUR", "quote_asset": "USD", "price_decimals": 4, "quantity_decimals": 2}
HOLD = {"op": "hold", "account": "ann", "asset": "EUR", "amount": 5, "reference": "deal"}
LEG = {"op": "transfer", "asset": "EUR", "amount": 1, "to_account": "bob"}
SELL = {"op": "new", "symbol": "EURUSD", "account": "ann", "side": "sell", "quantity": 100}


@pytest.fixture(params=["HTTP", "WebSocket"])
def venue(request):
    with raftbook.in_memory({"assets": ASSETS, "instruments": [{**PAIR, "lot_size": "100"}]}) as exchange:
        exchange.deposit("ann", "EUR", 100, reference="in")
        if request.param == "HTTP":
            exchange.submit = lambda command, **_: exchange.submit_many([command, {"op": "tick"}])[0]
            yield exchange
        else:
            with exchange.session() as session:
                exchange.submit = session.submit
                yield exchange


def refusal(venue, command):
    """Returns the text of a refusal that comes before the engine, however the interface reports it."""
    try:
        report = venue.submit(command)
    except raftbook.RaftbookError as error:
        return str(error)
    assert report["reason"] == "malformed", report
    return report["detail"]


@pytest.mark.parametrize(
    ("command", "field"),
    [
        ({**HOLD, "to_account": None}, "to_account"),
        ({"op": "capture", "account": "ann", "reference": "deal", "amount": None}, "amount"),
        ({**SELL, "price": None}, "price"),
        ({**SELL, "price": None, "peg": "same_side"}, "price"),
        (
            {
                "op": "new_list",
                "symbol": "EURUSD",
                "list_type": "oco",
                "orders": [{"side": "buy", "quantity": 1, "price": None}],
            },
            "price",
        ),
    ],
)
def test_null_is_refused_where_the_default_would_move_other_money(venue, command, field):
    assert f"{field}: got null" in refusal(venue, command)


def test_null_is_a_missing_price_if_the_type_is_named(venue):
    assert venue.submit({**SELL, "order_type": "market", "price": None})["status"] == "accepted"


def test_a_price_of_none_does_not_take_the_limit_from_a_stop(venue):
    with pytest.raises(TypeError, match="price: got None"):
        venue.sell("EURUSD", 100, stop_price=1, price=None)


@pytest.mark.parametrize("amount", [Decimal("49.970000000000000000"), "49.97" + 200 * "0", "4997" + 30 * "0" + "e-32"])
def test_trailing_zeros_never_make_a_number_too_large(venue, amount):
    assert venue.submit({**HOLD, "amount": amount})["hold"]["amount"] == "49.97"


@pytest.mark.parametrize(
    ("time", "words"),
    [
        (2_000_000_000, "looks like seconds"),
        (timedelta(days=7), "a timedelta"),
        (date(2099, 1, 1), "no time of day"),
        ("2099-01-01 12:00", "no time zone"),
    ],
)
@pytest.mark.parametrize("command", [HOLD, {**SELL, "price": 1, "client_order_id": "deal"}])
def test_a_mistaken_expiry_is_named_and_uses_up_no_id(venue, command, time, words):
    assert words in refusal(venue, {**command, "expire_time": time})
    assert venue.submit({**command, "expire_time": "2099-01-01T00:00:00Z"})["status"] == "accepted"


def test_an_extend_in_seconds_uses_up_no_reference(venue):
    venue.submit({**HOLD, "expire_time": "2099-01-01T00:00:00Z"})
    extend = {"op": "transfer_list", "account": HOLD["account"], "reference": "dispute"}
    leg = {"op": "extend", "hold": HOLD["reference"]}
    assert "looks like seconds" in refusal(venue, {**extend, "legs": [{**leg, "expire_time": 4_102_444_800}]})
    raftbook.accepted(venue.submit({**extend, "legs": [{**leg, "expire_time": "2100-01-01T00:00:00Z"}]}))


def test_accepted_takes_neither_a_lookup_nor_a_list(venue):
    for wrong in (venue.payment(account="ann", reference="never"), venue.submit_many([HOLD])):
        with pytest.raises(TypeError, match="the report of one command"):
            raftbook.accepted(wrong)


def test_an_asset_in_another_case_is_named_and_cannot_be_added(venue):
    for command in (
        {**HOLD, "asset": "eur"},
        {"op": "transfer_list", "account": "ann", "reference": "l", "legs": [{**LEG, "asset": "Eur"}]},
    ):
        assert "did you mean EUR?" in venue.submit(command)["warning"]
    assert "EUR exists" in refusal(venue, {"op": "add_asset", "asset": "eur", "decimals": 2})
    both = venue.submit_many([{"op": "add_asset", "asset": name, "decimals": 2} for name in ("CHF", "chf")])
    assert [report["status"] for report in both] == ["accepted", "rejected"]


def test_each_choice_for_a_tick_and_a_lot_that_are_too_small_works(venue):
    add = {"op": "add_instrument", **PAIR, "symbol": "A"}
    warning = venue.submit(add)["warning"]
    assert "is 0.000001 USD, but USD counts in steps of 0.01" in warning
    assert "use lot_size 100, or tick_size 1, or give USD 6 decimals" in warning
    for symbol, choice in (("A", {"lot_size": 100}), ("B", {"tick_size": 1})):
        assert venue.submit({**add, **choice, "symbol": symbol})["status"] == "accepted"


EMPTY = {
    "op": "correct_payment",
    "asset": "EUR",
    "amount": 100,
    "from_account": "ann",
    "to_account": "bank",
    "reference": "e",
    "explanation": "closed",
}


@pytest.mark.parametrize(
    "command",
    [
        {"op": "set_account_status", "account": "ann", "status": "blocked"},
        {"op": "withdraw", "account": "ann", "asset": "EUR", "amount": 100, "reference": "out"},
        {"op": "transfer_list", "account": "ann", "reference": "l", "legs": [{**LEG, "amount": 100}]},
        {**SELL, "price": 1},
        EMPTY,
        {**EMPTY, "allow_debt": True},
    ],
)
def test_a_block_and_each_lack_of_money_name_the_open_holds(venue, command):
    venue.submit(HOLD)
    assert "deal (5.00 EUR)" in venue.submit(command)["warning"]


def test_the_dry_run_of_a_correction_names_the_open_holds(venue):
    venue.submit(HOLD)
    assert "release such holds first" in venue.dry_run(EMPTY)["warning"]


def test_canceling_a_partly_filled_entry_names_the_replace_that_keeps_the_stop(venue):
    venue.deposit("bob", "USD", 1000, reference="in")
    venue.deposit("ann", "EUR", 100, reference="more")
    orders = [{"side": "buy", "price": 1, "quantity": 200}, {"side": "sell", "order_type": "stop", "stop_price": "0.5"}]
    for name in "ab":
        venue.submit({**SELL, "price": 1})
        venue.submit_list("oto", orders, symbol="EURUSD", account="bob", client_list_id=name)
        if name == "a":
            warning = venue.submit({"op": "cancel", "account": "bob", "client_order_id": "a-1"})["warning"]
            assert "a-1 had bought 100.00" in warning
            assert "replace its quantity with what it has filled" in warning
    venue.replace("bob", client_order_id="b-1", quantity=100)
    assert [order["status"] for order in venue.orders(account="bob")] == ["untriggered"]


def test_a_wait_of_none_is_named(venue):
    with pytest.raises(TypeError, match="wait_s: expected a number of seconds"):
        venue.buy("EURUSD", 100, price=1, wait_s=None)


def test_the_type_of_an_exchange_in_memory_can_be_imported(venue):
    assert isinstance(venue, raftbook.MemoryExchange)


@pytest.mark.parametrize(
    ("command", "reason", "is_final"),
    [
        ({**HOLD, "amount": 500, "reference": "much"}, "insufficient_funds", True),
        ({**HOLD, "amount": 6}, "duplicate_reference", True),
        ({"op": "release", "account": "ann", "reference": "in"}, "unknown_hold", True),
        ({"op": "release", "account": "ann", "reference": "on-its-way"}, "unknown_hold", False),
        ({**HOLD, "reference": "late", "not_after": 1}, "submission_expired", False),
    ],
)
def test_accepted_raises_for_a_refusal_and_says_whether_a_repeat_can_help(venue, command, reason, is_final):
    assert raftbook.accepted(venue.submit(HOLD))["hold"]["status"] == "open"
    with pytest.raises(RefusedError, match=reason) as caught:
        raftbook.accepted(report := venue.submit(command))
    error = caught.value
    assert (error.reason, error.detail, error.report, error.is_final) == (
        reason,
        report.get("detail"),
        report,
        is_final,
    )


@pytest.mark.parametrize("reason", ["forbidden", "shard_unreachable", "orders_refused"])
def test_a_refusal_by_a_node_or_a_gateway_is_not_final(reason):
    with pytest.raises(RefusedError) as caught:
        raftbook.accepted({"status": "rejected", "reason": reason})
    assert not caught.value.is_final


@pytest.mark.parametrize("status", ["pending", "skipped"])
def test_accepted_raises_for_an_unknown_outcome(status):
    with pytest.raises(OutcomeUnknownError, match=status):
        raftbook.accepted({"status": status})
