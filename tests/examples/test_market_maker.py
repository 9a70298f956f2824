"""The example's own loop quotes at an exchange in memory, while other traders act between its views."""

import asyncio
import doctest
import runpy
import signal
import socket
import subprocess
import sys
from decimal import Decimal
from itertools import groupby, islice
from math import inf
from random import Random
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

import raftbook
from raftbook.client import SyncSession
from raftbook.errors import UnreachableError
from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from tests.support.waiting import block_until
from tests.system.system_cluster import DEADLINE_S, SystemCluster

pytestmark = pytest.mark.wide

PATH = PROJECT_FOLDER / "examples" / "market_maker.py"
MAKER = runpy.run_path(str(PATH))


@pytest.fixture
def exchange():
    with raftbook.in_memory("single", account="maker") as exchange:
        exchange.buy("ACME", 1, price=99, account="bob")
        exchange.sell("ACME", 1, price=101, account="bob")
        yield exchange


def run(exchange, count, before_commands=lambda: None, held=None):
    """Ends the maker after `count` views, and returns its quotes."""

    def watch(*books, **options):
        for view in islice(type(exchange).watch(exchange, *books, **options), count):
            before_commands()
            yield view

    exchange.watch = watch
    MAKER["make"](exchange, held)
    return [(order["order_id"], order["side"], order["price"]) for order in exchange.orders()]


def test_the_maker_requotes_only_if_the_market_passes_its_price_and_its_quotes_expire_if_it_stops(exchange):
    assert run(exchange, 30) == [(3, "buy", "99.97"), (4, "sell", "100.03")]
    exchange.buy("ACME", 1, price="99.50", account="bob")
    assert run(exchange, 3) == [(3, "buy", "99.97"), (4, "sell", "100.03")]
    exchange.buy("ACME", 1, price="100.02", account="bob")
    assert run(exchange, 1) == [(7, "buy", "99.99"), (8, "sell", "100.05")]
    exchange.advance(21)
    assert exchange.orders() == []


def test_quotes_lapse_during_a_long_unknown_outcome_and_are_placed_again_afterwards(exchange):
    http, counts = exchange._original._connection.http, []

    def count_quotes():
        counts.append(len(exchange.orders()))
        if len(counts) == 5:
            http.outcomes.doubt(None, http.clock.now_ns() + 60 * 10**9)

    run(exchange, 100, count_quotes)
    assert [count for count, _ in groupby(counts)] == [0, 2, 0, 2]
    exchange.advance(21)
    assert exchange.orders() == [], "the guard is set again"


@pytest.mark.parametrize("held", [None, Decimal(30), Decimal(45)])
def test_the_position_stays_within_the_limit_although_cancels_come_too_late(exchange, held):
    def hit_the_bid():
        exchange.sell("ACME", 5, price="99.01", time_in_force="ioc", account="bob")

    run(exchange, 30, hit_the_bid, held)
    assert (held or 0) + sum(int(fill["quantity"]) for fill in exchange.fills()) == MAKER["LIMIT"]


def test_a_lone_maker_follows_trades_and_quotes_that_move_past_it(exchange):
    exchange.buy("ACME", 1, price="100.50", account="bob")
    exchange.sell("ACME", 1, price="100.50", account="carol")
    assert [price for *_, price in run(exchange, 3)] == ["100.47", "100.53"]
    exchange.buy("ACME", 1, price="100.52", account="bob")
    assert [price for *_, price in run(exchange, 3)] == ["100.49", "100.55"]
    exchange.cancel_all("bob")
    exchange.cancel_all()
    exchange.buy("ACME", 1, price=99, account="bob")
    exchange.sell("ACME", 1, price="99.80", account="bob")
    assert [price for *_, price in run(exchange, 3)] == ["99.77", "99.83"]


@pytest.mark.parametrize("seed", [*range(4), *(pytest.param(one, marks=pytest.mark.long) for one in range(4, 60))])
def test_competing_makers_reach_stable_quotes_from_any_starting_positions(exchange, seed):
    """Some copies decide on the same book, so their commands come late. Odd seeds begin with a trade."""
    draw = Random(seed)
    count = (30, 30, 2, 2)[seed % 4]
    held = {f"copy{n}": Decimal(draw.choice((draw.randint(-50, 50), draw.randint(-500, 500)))) for n in range(count)}

    def decide(account, book):
        view = SimpleNamespace(orders=exchange.orders(account=account), net_bought={"ACME": 0})
        return [{**one, "account": account} for one in MAKER["commands"](view, book, Decimal("0.01"), held[account])]

    def come_to_rest(book):
        for _ in range(40):
            waiting, sent = draw.sample([*held], len(held)), 0
            while waiting:
                together = [waiting.pop() for _ in range(min(draw.randint(1, 5), len(waiting)))]
                if commands := [command for account in together for command in decide(account, book)]:
                    sent += len(exchange.submit_many(commands))
            if not sent:
                return
        pytest.fail(f"the copies still send commands: {held}")

    if seed % 2:
        exchange.buy("ACME", 1, price=100, account="bob")
        exchange.sell("ACME", 1, price=100, account="carol")
    with exchange.local_book("ACME", level=3) as book:
        come_to_rest(book)
        prices = [Decimal(order["price"]) for account in held for order in exchange.orders(account=account)]
        assert len(prices) >= len(held)
        assert seed % 2 == 0 or max(abs(price - 100) for price in prices) <= Decimal("0.05")
        exchange.cancel_all("bob")  # The market moves away, past the prices of the copies.
        exchange.buy("ACME", 1, price=90, account="bob")
        exchange.sell("ACME", 1, price=max(Decimal(book.top.bid.price), 95) + Decimal("0.01"), account="bob")
        come_to_rest(book)


def test_the_maker_prints_why_a_quote_was_rejected(exchange, capsys):
    exchange.set_status("ACME", "halted")
    run(exchange, 1)
    assert "halt" in capsys.readouterr().err


def test_a_refused_side_pauses_while_cancels_and_the_other_side_go_on(exchange, monkeypatch):
    clock, sent, send, views = Mock(return_value=100), [], SyncSession.send, iter(range(12))

    def send_a_sell_without_quantity(session, command):
        sent.append(command.get("side", command["op"]))
        return send(session, {**command, "quantity": 0} if sent[-1] == "sell" else command)

    def act():
        if (view := next(views)) in (3, 4):
            exchange.buy("ACME", 1, price=f"100.0{view}", account="bob")
        elif view == 8:
            clock.return_value += MAKER["PAUSE_S"]

    monkeypatch.setitem(MAKER["make"].__globals__, "monotonic", clock)
    monkeypatch.setattr(SyncSession, "send", send_a_sell_without_quantity)
    run(exchange, 12, act)
    assert sent == ["buy", "sell", "cancel", "buy", "cancel", "buy", "sell"]


def test_a_paused_side_still_cancels_its_orders(exchange):
    exchange.sell("ACME", 5, price=105)
    view = SimpleNamespace(orders=exchange.orders(), net_bought={"ACME": 0})
    with exchange.local_book("ACME", level=3) as book, exchange.session() as session:
        MAKER["send"](session, MAKER["commands"](view, book, Decimal("0.01")), {"buy": 0, "sell": inf})
    assert [order["side"] for order in exchange.orders()] == ["buy"]


def test_a_cancel_that_a_fill_has_overtaken_prints_no_error(exchange, capsys):
    def hit_the_bid():
        exchange.sell("ACME", 5, price="99.01", time_in_force="ioc", account="bob")

    exchange.buy("ACME", 5, price="99.50")
    run(exchange, 1, hit_the_bid)
    assert len(exchange.fills()) == 1
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize("outcome", [UnreachableError("no node answers"), {"status": "rejected", "reason": "any"}])
def test_quotes_still_expire_if_the_cancel_on_exit_fails(exchange, monkeypatch, outcome):
    def interrupt():
        if exchange.orders():
            raise KeyboardInterrupt

    monkeypatch.setattr(SyncSession, "submit", Mock(side_effect=[outcome]))
    with pytest.raises((UnreachableError, SystemExit)):
        run(exchange, 5, interrupt)
    assert len(exchange.orders()) == 2
    exchange.advance(21)
    assert exchange.orders() == []


@pytest.mark.long
def test_ctrl_c_and_sigterm_cancel_the_quotes_and_lift_the_guard(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    with SystemCluster(tmp_path, node_count=1) as venue:
        asyncio.run(venue.start_and_elect())
        with raftbook.connect(url := venue.url("n1"), account="bob") as desk:
            desk.buy("ACME", 1, price=99)
            desk.sell("ACME", 1, price=101)
            for number in (signal.SIGINT, signal.SIGTERM):
                command = [sys.executable, PATH, f"{url},{url}", number.name]
                # A test run in the background ignores SIGINT, and its children would too.
                maker = subprocess.Popen(command, preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL))  # noqa: PLW1509
                try:
                    block_until(lambda: len(desk.orders(account=number.name)) == 2, deadline_s=DEADLINE_S)  # noqa: B023
                    maker.send_signal(number)
                    assert maker.wait(DEADLINE_S) == 0
                finally:
                    maker.kill()
                    maker.wait()
                assert desk.orders(account=number.name) == []
                desk.buy("ACME", 1, price=1, account=number.name)
            desk.cancel_after(timeout_s=21)  # It fires after any guard that a maker has left.
            block_until(lambda: not desk.orders(), deadline_s=21 + DEADLINE_S)
            assert [len(desk.orders(account=name)) for name in ("SIGINT", "SIGTERM")] == [1, 1]


@pytest.mark.long
def test_an_unreachable_url_prints_a_one_line_error():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        command = [sys.executable, PATH, f"http://127.0.0.1:{unused.getsockname()[1]}", "maker"]
        ended = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (ended.returncode, ended.stderr.count("\n")) == (1, 1)
    assert ended.stderr.startswith("no node answers at")


@pytest.mark.parametrize("mistake", ["https://game.example.edu/#account=ann&key=rb_trade_secret", "secret" * 100])
def test_an_at_sign_before_a_key_is_refused_without_printing_the_key(monkeypatch, mistake):
    monkeypatch.setenv("RAFTBOOK_API_KEY", f"@{mistake}")
    monkeypatch.setattr(sys, "argv", [str(PATH), "http://127.0.0.1:8101", "maker"])
    monkeypatch.setattr(signal, "signal", Mock())
    monkeypatch.setattr(raftbook, "Instance", Mock(side_effect=AssertionError("the maker must not connect")))
    with pytest.raises(SystemExit, match="a key or a link needs no @") as ended:
        runpy.run_path(str(PATH), run_name="__main__")
    assert "secret" not in str(ended.value)


@pytest.mark.parametrize("position", ["ten", "1,5", "", "nan", "inf"])
def test_a_position_that_is_not_a_number_is_refused_before_connecting(monkeypatch, position):
    monkeypatch.setattr(sys, "argv", [str(PATH), "http://127.0.0.1:8101", "maker", position])
    monkeypatch.setattr(signal, "signal", Mock())
    monkeypatch.setattr(raftbook, "Instance", Mock(side_effect=AssertionError("the maker must not connect")))
    with pytest.raises(SystemExit, match="POSITION must be a number"):
        runpy.run_path(str(PATH), run_name="__main__")


def test_the_maker_passes_the_feed_addresses_to_its_instance(monkeypatch):
    monkeypatch.setenv("RAFTBOOK_FEED_URL", feed_urls := "http://127.0.0.1:8104,http://127.0.0.1:8105")
    monkeypatch.setattr(sys, "argv", [str(PATH), "http://127.0.0.1:8101", "maker"])
    monkeypatch.setattr(signal, "signal", Mock())
    monkeypatch.setattr(raftbook, "Instance", instance := Mock(side_effect=SystemExit))
    with pytest.raises(SystemExit):
        runpy.run_path(str(PATH), run_name="__main__")
    assert instance.call_args.kwargs["feed_urls"] == feed_urls


def test_the_tutorial_passes_its_doctests():
    result = doctest.testfile(str(PROJECT_FOLDER / "docs" / "market-maker.md"), module_relative=False)
    assert result.attempted > 15
    assert result.failed == 0
