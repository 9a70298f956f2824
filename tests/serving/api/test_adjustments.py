"""Corrections, dividends and questions at /v1. Every answer is also held against OpenAPI."""

from unittest.mock import AsyncMock

import cbor2
import pytest

import raftbook
from raftbook.errors import BusyError, ProblemError
from raftbook.formats.json import command_from_fields
from raftbook.records.history.extent import Extent
from raftbook.serving.server.formats import slices
from raftbook.serving.service import trade_terms
from tests.serving.api.conftest import open_market
from tests.support.contracts import CONTRACTS, RACE, trade
from tests.support.large_reads import read_by_children
from tests.support.memory_node import MemoryNode, make_config
from tests.support.serving.venue import NEXT, enter, read

WHY = {"explanation": "mistyped"}
DIVIDEND = {"op": "pay_dividend", "asset": "USD", "amount": "0.01", "paid_asset": "USD", "from_account": "bob"}


def correction(trade_id):
    return {"op": "correct_trade", "trade_id": trade_id, **WHY}


def amounts(rows):
    return {row["account"]: row["amount"] for row in rows}


@pytest.fixture
def books_keep_no_trades(monkeypatch):
    monkeypatch.setattr(trade_terms, "kept_trade", lambda *_, **__: None)


async def test_the_node_fills_in_the_terms_of_a_corrected_trade_and_refuses_client_supplied_terms(market, client):
    await market.enter(*CONTRACTS, *(one for _ in range(5) for one in trade("RAIN", "0.70", "10")))
    http = market.http
    assert (await http.post("/v1/trades/1/correction", json=WHY)).json()["status"] == "accepted"
    batch = (await http.post("/v1/commands", json=[correction(9), correction(2)])).json()
    assert [report.get("detail") for report in batch] == ["there is no trade 9; the latest trade has the id 5", None]
    in_cbor = {"content": cbor2.dumps([correction(3)]), "headers": {"Content-Type": "application/cbor"}}
    assert (await http.post("/v1/commands", **in_cbor)).is_success
    await client.say(**correction(9), request_id=1)
    await client.say(**correction(4), request_id=2, encoding="cbor")
    await client.say(**correction(4), request_id=3)
    unknown, done, again = [await client.hear() for _ in range(3)]
    assert (unknown["error"]["code"], done["request_id"], again["request_id"]) == ("unknown_trade", 2, 3)
    assert "duplicate" in str(again)

    forged = {**correction(5), "symbol": "RAIN", "trade_price": "0.01"}
    assert (await http.post("/v1/commands", json=[forged])).json()[0]["reason"] == "malformed"
    assert (await http.post("/v1/trades/5/correction", json=forged)).status_code == 400
    assert (await client.ask(**forged))["error"]["code"] == "malformed"
    assert [one["trade_id"] for one in await read(http, "/v1/adjustments")] == [4, 3, 2, 1]
    assert [one["quantity"] for one in await read(http, "/v1/positions")] == ["10", "-10"]


@pytest.mark.usefixtures("books_keep_no_trades")
async def test_correcting_an_old_trade_uses_the_history_and_gets_503_if_it_has_a_gap(http, service, monkeypatch):
    await enter(http, *CONTRACTS, *trade("RAIN", "0.70", "10"), *trade("RAIN", "0.60", "1"))
    assert (await http.post("/v1/trades/2/correction", json=WHY)).json()["events"][0]["price"] == "0.60"
    monkeypatch.setattr(service.history, "restored", lambda: service.history.store.skip(service.state.index, []))
    with service.by_snapshot():
        service.execute(
            *(command_from_fields("new", {**one, "client_order_id": "c"}) for one in trade("RAIN", "0.5", "1"))
        )
    await enter(http, *trade("RAIN", "0.40", "2"))  # The history finds this trade when it is asked for trade 3.
    for answer in (
        await http.post("/v1/trades/3/correction", json=WHY),
        await http.post("/v1/commands", json=[correction(3)]),
    ):
        assert (answer.status_code, "has a gap" in answer.json()["detail"]) == (503, True)

    ask = service.history.ask

    async def after_removal(question, kind, **waiting):
        return Extent(service.state.index, 5) if kind is Extent else await ask(question, kind, **waiting)

    monkeypatch.setattr(service.history, "ask", after_removal)
    assert "no longer keeps it" in (await http.post("/v1/trades/3/correction", json=WHY)).json()["detail"]
    assert (await http.post("/v1/trades/2/correction", json=WHY)).json()["events"][0]["duplicate"]


@pytest.mark.usefixtures("books_keep_no_trades")
async def test_a_batch_with_a_correction_is_refused_as_a_whole_while_the_history_is_busy(http, service, monkeypatch):
    async def busy(*_, **__):
        raise BusyError("too many queries are waiting")

    await enter(http, *CONTRACTS, *trade("RAIN", "0.70", "10"), *trade("RAIN", "0.60", "1"))
    monkeypatch.setattr(service.history, "ask", busy)
    assert (await http.post("/v1/commands", json=[correction(1)])).status_code == 429


async def test_a_lagging_node_answers_not_caught_up_instead_of_unknown_trade(monkeypatch):
    monkeypatch.setattr(trade_terms, "PATIENCE_S", 0.01)
    service = MemoryNode(make_config("127.0.0.1:1", "127.0.0.1:2"))
    async with open_market(service) as http:
        service.lose_majority()
        answer = await http.post("/v1/trades/1/correction", json=WHY)
    assert (answer.status_code, answer.json()["code"]) == (503, "not_caught_up")


async def test_each_batch_catches_up_with_the_log_once_for_all_its_unknown_trades(http, service, monkeypatch):
    await enter(http, *CONTRACTS, *trade("RAIN", "0.70", "10"))
    barrier = AsyncMock(wraps=service.submissions.barrier)
    monkeypatch.setattr(service.submissions, "barrier", barrier)
    for count in (1, 2):
        batch = (await http.post("/v1/commands", json=[correction(one) for one in (1, 7, 8, 9)])).json()
        assert [report.get("reason") for report in batch] == [None, *["unknown_trade"] * 3]
        assert barrier.await_count == count


@pytest.mark.wide
@pytest.mark.parametrize("largest_copy", [0, slices.LARGEST_COPY])
async def test_a_dry_run_predicts_the_balance_changes_of_the_command(http, monkeypatch, largest_copy):
    await enter(http, *CONTRACTS, RACE, *trade("RACE-ANN", "0.30", "100"), *trade("RAIN", "0.70", "10"))
    read_by_children(monkeypatch, largest_copy=largest_copy)

    async def balances():
        return {one["account"]: int(one["balance"].replace(".", "")) for one in await read(http, "/v1/balances")}

    for command, why in (
        ({"op": "correct_trade", "trade_id": 2}, WHY),
        ({**DIVIDEND, "reference": "q1"}, {}),
        ({"op": "settle_question", "question": "RACE", "winner": "BEN"}, {}),
        ({"op": "correct_question", "question": "RACE", "void": True}, WHY),
    ):
        before, tried = await balances(), await read(http, "/v1/dry-run", **command)
        assert (tried["outcome"], await balances()) == ("possible", before)
        await enter(http, command | why)
        after = await balances()
        changes = {name: after.get(name, 0) - before.get(name, 0) for name in before | after}
        expected = {name: int(text.replace(".", "")) for name, text in amounts(tried["amounts"]).items()}
        assert {name: change for name, change in changes.items() if change} == expected != {}
        assert (await read(http, "/v1/dry-run", **command))["outcome"] == "duplicate"


async def test_a_dry_run_lists_shortfalls_by_account_and_refuses_bad_fields(http):
    await enter(http, *CONTRACTS)
    tried = await read(http, "/v1/dry-run", **DIVIDEND | {"amount": "10", "reference": "r", "limit": 1})
    assert (tried["reason"], amounts(tried["shortfalls"])) == ("insufficient_funds", {"bob": "10000.00"})
    assert (tried["amount_count"], amounts(tried["amounts"])) == (2, {"alice": "100000.00"})
    assert (await read(http, "/v1/dry-run", op="correct_settlement", symbol="RAIN", price=1))["reason"] == "not_settled"
    for query in ("op=new", "op=correct_trade", "op=correct_trade&trade_id=1&price=1"):
        assert (await http.get(f"/v1/dry-run?{query}")).json()["code"] == "malformed"


async def test_a_debt_is_shown_in_the_dry_run_and_then_listed_until_it_is_paid(http):
    await enter(http, *CONTRACTS, trade("RAIN", "0.70", "10")[1])
    payment = {"op": "correct_payment", "asset": "USD", "amount": "10000", "reference": "p", "allow_debt": True}
    payment |= {"from_account": "alice", "to_account": "bob"}
    (order,), (before,) = await read(http, "/v1/orders"), await read(http, "/v1/balances", account="alice")
    tried, owed = await read(http, "/v1/dry-run", **payment), before["held"]
    assert (tried["outcome"], tried["debts"], tried["debtor_orders"]) == ("possible", {"USD": owed}, [order])
    await enter(http, payment | WHY)
    assert await read(http, "/v1/balances", account="alice") == [before | {"balance": "0.00", "free": f"-{owed}"}]
    (money,), (need,) = await read(http, "/v1/money"), await read(http, "/v1/needs")
    assert (money["debts"], money["debtors"]) == (owed, tried["shortfalls"])
    assert f"alice owes {owed};" in need["detail"]
    await enter(http, {"op": "cancel_all", "account": "alice"})
    assert (await read(http, "/v1/needs"), "debts" in (await read(http, "/v1/money"))[0]) == ([], False)


async def test_the_list_of_adjustments_is_paginated(http):
    await enter(http, *CONTRACTS, *({**DIVIDEND, "reference": f"r{number}"} for number in range(3)))
    for sort, expected in (("newest", [3, 2, 1]), ("oldest", [1, 2, 3])):
        first = await http.get("/v1/adjustments", params={"sort": sort, "limit": 2})
        last = await http.get("/v1/adjustments", params={"sort": sort, "cursor": first.headers[NEXT]})
        assert [one["adjustment_id"] for one in first.json() + last.json()] == expected
        assert NEXT not in last.headers


async def test_a_question_shows_its_prices_and_its_result(http):
    await enter(http, *CONTRACTS, RACE, *trade("RACE-ANN", "0.30", "1"), trade("RACE-ANN", "0.40", "1")[0])
    (race,) = await read(http, "/v1/questions")
    ann = {"answer": "ANN", "symbol": "RACE-ANN", "status": "trading", "ask": "0.40", "last_price": "0.30"}
    assert (race["status"], race["answers"][0]) == ("open", ann)
    await enter(http, {"op": "settle_question", "question": "RACE", "void": True})
    assert await read(http, "/v1/questions", question="CUP") == []
    (race,) = await read(http, "/v1/questions", question="RACE")
    assert (race["status"], [one["settlement_price"] for one in race["answers"]]) == ("void", ["0.34", "0.33", "0.33"])
    await enter(http, {"op": "correct_question", "question": "RACE", "winners": ["CAT", "BEN"], **WHY})
    (race,) = await read(http, "/v1/questions")
    assert (race["status"], race["winner"], race["winners"]) == ("settled", "BEN", ["BEN", "CAT"])
    too_long = await http.post("/v1/questions/RACE/settle", json={"winners": [f"{one:024}" for one in range(64)]})
    assert (too_long.status_code, too_long.json()["field"]) == (400, "winners")


def test_the_in_memory_client_supports_every_kind_of_adjustment():
    with raftbook.in_memory("prediction") as exchange:
        exchange.add_question("CUP", ["ANN", "BEN"], title="Who wins?", quote_asset="USD", max_position=5)
        assert exchange.buy("CUP-ANN", 6, price=0.3, account="alice")["reason"] == "position_limit"
        exchange.set_limits("CUP-ANN", max_position=0)
        exchange.submit_many([*trade("CUP-ANN", "0.30", "10"), *trade("CUP-ANN", "0.90", "10")])
        assert exchange.dry_run(correction(2))["trade"]["buyer"] == "alice"
        exchange.correct_trade(2, **WHY)
        exchange.settle_question("CUP", winner="BEN")
        exchange.correct_question("CUP", winner="ANN", **WHY)
        exchange.set_status("RAIN", "halted")
        exchange.settle("RAIN", 1)
        exchange.correct_settlement("RAIN", 0, **WHY)
        exchange.pay_dividend("USD", 0.01, "USD", from_account="bob", reference="q1")
        kinds = [one["adjustment_type"] for one in exchange.adjustments()]
        assert (kinds, exchange.questions()[-1]["winner"]) == (["trade", "question", "settlement", "dividend"], "ANN")
        assert exchange.balances(account="alice")[0]["balance"] == "1017.07"
        exchange.correct_question("CUP", winners=["ANN", "BEN"], **WHY)
        exchange.correct_payment(
            2000, "USD", from_account="alice", to_account="bob", reference="p", allow_debt=True, **WHY
        )
        assert (exchange.money()[0]["debts"], exchange.adjustments()[-1]["amount"]) == ("987.93", "2000.00")
        with pytest.raises(ValueError, match="either winner or void"):
            exchange.settle_question("CUP")
        with pytest.raises(ProblemError, match="no trade 3"):
            exchange.dry_run(correction(3))


def test_special_characters_in_a_question_are_preserved_in_events_and_rejections():
    rules, answers = 'a\n\t"b"\\' * 400, [f'"{number}" \\ 東京' for number in range(64)]
    with raftbook.in_memory() as exchange:
        exchange.add_asset("PLAY", 2)
        terms = {"title": "Wher?", "quote_asset": "PLAY", "rules": rules, "end_time": "2200-01-01T00:00:00Z"}
        assert exchange.add_question("Q", answers, **terms)["status"] == "accepted"
        again, edited, settled = exchange.submit_many(
            [
                {"op": "add_question", "question": "Q", "answers": answers, **terms},
                {"op": "edit_question", "question": "Q", "title": "Where?"},
                {"op": "settle_question", "question": "Q", "winner": '"no"'},
            ]
        )
    assert again["events"][0]["rules"] == edited["events"][0]["rules"] == rules
    assert again["events"][0]["answers"] == answers
    assert settled["detail"].endswith(", ".join(answers))
