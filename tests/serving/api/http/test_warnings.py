"""A command that is valid, but perhaps not meant, is executed, and its report has a warning."""

import pytest

from raftbook.basics.near_names import MOST_COMPARED
from raftbook.serving.service.report_warnings import MOST_SUGGESTIONS
from tests.support.sample_orders import order, sell

OF_BBO = "the exchange has not seen the account bbo; did you mean bob?"
DEBT = {"asset": "USD", "amount": "5", "reference": "p", "explanation": "typo", "allow_debt": True}
COINS = {
    "op": "add_instrument",
    "symbol": "COINS",
    "price_decimals": 2,
    "quantity_decimals": 0,
    "base_asset": "COIN",
    "quote_asset": "USD",
}


def money(op, account, reference="r1", **fields):
    return {"op": op, "account": account, "asset": "USD", "amount": "5", "reference": reference, **fields}


async def send(http, *commands):
    return (await http.post("/v1/commands", json=commands)).json()


@pytest.fixture
async def http(http):
    assets = [{"op": "add_asset", "asset": "USD", "decimals": 2}, {"op": "add_asset", "asset": "COIN", "decimals": 0}]
    reports = await send(http, *assets, COINS, {"op": "new", **sell()}, money("deposit", "carol"))
    assert {report["status"] for report in reports} == {"accepted"}
    return http


def about(account):
    return [
        {"op": "set_account_status", "account": account, "status": "blocked"},
        {"op": "cancel_all", "account": account},
        {"op": "cancel_after", "account": account, "timeout_s": 5},
        {"op": "set_fees", "symbol": "COINS", "account": account},
        {"op": "set_credit", "account": account, "asset": "USD", "credit_limit": "5"},
        money("deposit", account),
        money("transfer", "carol", "r2", to_account=account),
        {"op": "correct_payment", "from_account": account, "to_account": "carol", **DEBT},
    ]


@pytest.mark.parametrize("command", about("bbo"), ids=lambda command: command["op"])
async def test_a_command_for_an_unknown_account_runs_and_suggests_a_similar_name(http, command):
    (report,) = await send(http, command)
    assert (report["status"], report["warning"]) == ("accepted", OF_BBO)


async def test_an_account_with_an_order_gets_no_warning_even_after_the_order_has_ended(http):
    assert "warning" not in (await http.delete("/v1/orders?account=bob")).json()
    assert [report.get("warning") for report in await send(http, *about("bob"))] == [None] * len(about("bob"))


async def test_an_account_stays_known_after_its_money_has_left(http):
    reports = await send(http, money("withdraw", "carol", "r2"), {"op": "cancel_all", "account": "carol"})
    assert [report.get("warning") for report in reports] == [None, None]


async def test_an_account_that_has_only_credit_is_known(http):
    await send(http, {"op": "set_credit", "account": "dave", "asset": "USD", "credit_limit": "5"})
    assert "warning" not in (await http.get("/v1/accounts/dave")).json()


async def test_a_rejection_has_a_warning_if_a_mistyped_account_could_explain_it(http):
    reports = await send(
        http,
        money("withdraw", "bbo"),
        {"op": "cancel", "account": "bbo", "client_order_id": "b1"},
        {"op": "new", **order("a1", symbol="COINS", account="bbo")},
        {"op": "new", **order("a2", symbol="NONE", account="bbo")},
    )
    assert [report.get("warning") for report in reports] == [OF_BBO, OF_BBO, OF_BBO, None]


async def test_an_unknown_account_gets_a_warning_in_single_requests_even_after_it_is_blocked(http):
    assert (await http.patch("/v1/accounts/bbo", json={"status": "blocked"})).json()["warning"] == OF_BBO
    assert (await http.delete("/v1/orders/1?account=bbo")).json()["report"]["warning"] == OF_BBO
    account = (await http.get("/v1/accounts/bbo")).json()
    assert (account["status"], account["warning"]) == ("blocked", OF_BBO)
    assert "warning" not in (await http.get("/v1/accounts/bob")).json()


async def test_only_the_first_warnings_of_a_request_suggest_a_similar_account(http):
    names = [*(f"customer-{number}" for number in range(2 * MOST_COMPARED)), "customer-zebra"]
    await send(http, *(money("deposit", name) for name in names))
    reports = await send(http, *[{"op": "cancel_all", "account": "customer-zerba"}] * (MOST_SUGGESTIONS + 1))
    assert "did you mean customer-zebra" in reports[0]["warning"]
    assert reports[-1]["warning"].endswith("customer-zerba; check the name, unless the account is new")


async def test_an_account_that_has_a_key_gets_no_unknown_account_warning(admin):
    assert "warning" not in (await admin.delete("/v1/orders?account=bob")).json()
    assert (await admin.delete("/v1/orders?account=bbo")).json()["warning"] == OF_BBO


@pytest.mark.parametrize(("decimals", "total"), [(18, "9.22"), (13, "922337.20"), (12, None)])
async def test_an_asset_gets_a_warning_if_its_decimals_limit_its_total_to_under_a_million(http, decimals, total):
    report = (await http.post("/v1/assets", json={"asset": "ETH", "decimals": decimals})).json()
    assert f"can have only {total} ETH" in report["warning"] if total else "warning" not in report


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        (
            {"taker_fee": "0.1"},
            "the taker fee of the smallest order in X rounds to zero: a trade of less than 10.00 USD",
        ),
        ({"taker_fee": "0.1", "min_notional": "9.99"}, "less than 10.00 USD"),
        ({"taker_fee": "0.1", "min_notional": "10"}, None),
        ({"taker_fee": "0.1", "min_quantity": "1000"}, None),
        ({"taker_fee": "0.1", "min_notional": "10", "fee_asset": "received"}, "less than 1000 COIN does"),
        ({"taker_fee": "0.1", "maker_fee": "0.03", "min_notional": "10"}, "the maker fee"),
        ({"taker_fee": "0.1", "maker_fee": "-0.03", "min_notional": "10"}, None),
        ({}, None),
    ],
)
async def test_a_fee_that_rounds_to_zero_gets_a_warning(http, fields, words):
    (report,) = await send(http, {**COINS, "symbol": "X", **fields})
    assert report["status"] == "accepted"
    assert words in report["warning"] if words else "warning" not in report


@pytest.mark.parametrize("whose", [{}, {"account": "bob"}])
async def test_changing_a_fee_so_that_it_rounds_to_zero_gets_a_warning(http, whose):
    report = (await http.post("/v1/instruments/COINS/fees", json={"taker_fee": "0.3", **whose})).json()
    assert "a trade of less than 3.34 USD does not pay it" in report["warning"]
