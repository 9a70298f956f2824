import json
import os
import secrets
import sqlite3
import time
from contextlib import closing
from types import SimpleNamespace

import pytest

from raftbook.client import RaftbookClient
from raftbook.errors import OutcomeUnknownError, ProblemError, UnreachableError


class User:
    def __init__(self, worker):
        self.http = worker.http
        self.headers = {"Authorization": f"Bearer {secrets.token_hex(16)}"}

    def put(self, path, **body):
        return self.http.put(path, json=body, headers=self.headers)

    def sign_up(self):
        return self.put("/me").raise_for_status().json()["account"]

    def list_item(self, name="hat"):
        return self.put(f"/items/{name}", quantity=5).raise_for_status().json()["symbol"]

    def order(self, name, side, symbol, price="10"):
        return self.put(f"/orders/{name}", side=side, symbol=symbol, price=price, quantity=1)

    def cancel(self, name):
        return self.http.delete(f"/orders/{name}", headers=self.headers)

    def views(self):
        with self.http.stream("GET", "/live", headers=self.headers) as answer:
            for line, _ in zip(filter(None, answer.iter_lines()), range(60), strict=False):
                yield json.loads(line.removeprefix("data: "))


@pytest.fixture
def market(worker):
    """Ann has five hats, and Ben has only money."""
    ann, ben = User(worker), User(worker)
    ann.sign_up()
    ben.sign_up()
    return ann, ben, ann.list_item()


@pytest.fixture
def venue(raftbook_sandbox):
    return raftbook_sandbox.client()


def balances(venue):
    return sorted(row["balance"] for row in venue.balances())


def change_database(statement):
    with closing(sqlite3.connect(os.environ["DATABASE"])) as database, database:
        database.execute(statement)


def wait_for_sales(worker, condition):
    deadline = time.monotonic() + 60
    while not condition(answer := worker.http.get("/sales")):
        assert time.monotonic() < deadline, answer.text
    return answer


def lose_answer(monkeypatch, client, method):
    """Lets the next call of `method` run, and then hides its report."""
    original = getattr(client, method)

    async def call(*arguments, **keywords):
        monkeypatch.setattr(client, method, original)
        await original(*arguments, **keywords)
        raise OutcomeUnknownError("the answer was lost")

    monkeypatch.setattr(client, method, call)


def test_repeated_requests_count_once_at_another_worker(market, start_worker, venue):
    ann, _, hat = market
    first = ann.order("a", "sell", hat).json()
    ann.http = start_worker().http
    assert ann.sign_up() == first["account"]
    assert ann.list_item() == hat
    assert ann.order("a", "sell", hat).json()["order_id"] == first["order_id"]
    assert ann.order("a", "sell", hat, price="11").json() == {"detail": "duplicate_client_order_id"}
    assert ann.put("/items/hat", quantity=6).status_code == 409
    assert [ann.cancel("a").json()["status"] for _ in range(2)] == ["canceled", "canceled"]
    assert balances(venue) == ["100.00", "100.00", "5"]
    assert ann.http.get("/items").json() == [{"symbol": hat, "name": "hat"}]


def test_a_sign_up_with_a_lost_answer_pays_once(worker, venue, monkeypatch):
    ann = User(worker)
    lose_answer(monkeypatch, worker.admin, "deposit")
    assert ann.put("/me").status_code == 504
    ann.sign_up()
    assert balances(venue) == ["100.00"]


def test_an_old_deposit_is_not_sent_again_if_the_ledger_has_it(market, worker, monkeypatch):
    ann, _, hat = market
    lose_answer(monkeypatch, worker.admin, "deposit")
    assert ann.put("/items/cap", quantity=5).status_code == 504
    change_database("UPDATE grants SET made_at = made_at - 30 * 24 * 3600")
    monkeypatch.setattr(worker.admin, "deposit", None)
    ann.sign_up()
    assert ann.list_item() == hat
    assert ann.put("/items/cap", quantity=5).status_code == 200


def test_a_user_reaches_neither_another_account_nor_the_money(market, worker, venue):
    ann, ben, hat = market
    ann.order("a", "sell", hat)
    assert ben.cancel("a").status_code == 404
    assert ben.order("a", "sell", hat).json() == {"detail": "insufficient_funds"}
    assert ben.list_item("USD") != "USD"
    assert ann.sign_up() not in ben.order("b", "buy", hat).raise_for_status().text
    assert User(worker).order("c", "buy", hat).status_code == 401
    assert worker.http.put("/me", headers={"Authorization": "Bearer fees"}).status_code == 401
    assert balances(venue) == ["1", "110.00", "4", "5", "90.00"]


@pytest.mark.parametrize("price", ['"0"', '"1.001"', '"NaN"', '"1e30"', "NaN", "1e999"])
def test_an_invalid_price_gets_422(market, price):
    ann, _, hat = market
    body = f'{{"side": "sell", "symbol": "{hat}", "price": {price}, "quantity": 1}}'
    answer = ann.http.put("/orders/a", content=body, headers=ann.headers | {"Content-Type": "application/json"})
    assert (answer.status_code, [one["loc"] for one in answer.json()["detail"]]) == (422, [["body", "price"]])


@pytest.mark.parametrize(
    ("result", "status"),
    [
        (OutcomeUnknownError("lost"), 504),
        (UnreachableError("no node"), 503),
        (ProblemError(401, "key_revoked", "the app's key, not the user's"), 503),
        ({"status": "rejected", "reason": "submission_expired"}, 503),
        ({"status": "rejected", "reason": "forbidden"}, 503),
    ],
)
def test_a_failure_is_not_shown_as_a_refusal(market, worker, monkeypatch, result, status):
    async def sell(*_, **__):
        if isinstance(result, Exception):
            raise result
        return result

    ann, _, hat = market
    monkeypatch.setattr(worker.venue, "sell", sell)
    assert ann.order("a", "sell", hat).status_code == status


def test_a_live_view_shows_a_sale_by_another_user(market):
    ann, ben, hat = market
    ann.order("a", "sell", hat)
    with closing(ann.views()) as views:
        assert next(view for view in views if view.get("orders"))["orders"][0]["client_order_id"] == "a"
        ben.order("b", "buy", hat)
        view = next(view for view in views if view.get("orders") == [])
    assert [row["balance"] for row in view["balances"]] == ["110.00", "4"]


def test_a_stale_or_failed_view_has_no_orders_or_balances(market, worker, monkeypatch):
    async def watch(**_):
        yield SimpleNamespace(is_stale=True, orders=["old"], balances=["old"])
        raise UnreachableError("no node")

    ann, _, _ = market
    monkeypatch.setattr(worker.venue, "watch", watch)
    assert list(ann.views()) == [{"is_stale": True}] * 2


def test_two_workers_store_a_sale_once_and_mark_its_bust(market, worker, start_worker, venue):
    ann, ben, hat = market
    other = start_worker()
    ann.order("a", "sell", hat)
    ben.order("b", "buy", hat)
    (sale,) = wait_for_sales(worker, lambda answer: answer.json()).json()
    assert sale == {"trade_id": 1, "symbol": hat, "price": "10.00", "quantity": "1", "is_busted": 0}
    venue.correct_trade(1, explanation="a mistake")
    wait_for_sales(other, lambda answer: answer.json() == [{**sale, "is_busted": 1}])


def test_a_gap_in_the_history_stops_the_sales_and_applies_its_busts(start_worker, monkeypatch, caplog):
    async def follow_history(*_):
        yield {"trades": [{"trade_id": 1, "symbol": "hat", "price": "1", "quantity": "1"}], "cursor": "before"}
        raise ProblemError(410, "not_held", "a gap", members={"cursor": "after", "corrected_trades": [1]})

    monkeypatch.setattr(RaftbookClient, "follow_history", follow_history)
    wait_for_sales(start_worker(), lambda answer: answer.status_code == 503)
    assert "stopped: a gap (cursor: after)" in caplog.text
    with closing(sqlite3.connect(os.environ["DATABASE"])) as database:
        assert database.execute("SELECT is_busted, cursor FROM sales, position").fetchall() == [(1, "before")]


def test_a_reader_of_the_database_holds_up_no_write(market):
    ann, _, _ = market
    with closing(sqlite3.connect(os.environ["DATABASE"])) as report:
        next(rows := report.execute("SELECT * FROM grants"))
        ann.list_item("cap")
        rows.close()
