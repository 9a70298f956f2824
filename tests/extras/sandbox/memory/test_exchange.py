"""An exchange in memory answers as a cluster does, by its own clock, and the same in each run."""

import asyncio
import decimal
import doctest
import os
import signal
import socket
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from functools import partial
from operator import methodcaller
from random import Random

import httpx2
import numpy as np
import pytest
from msgspec.structs import replace

import raftbook
from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster_file import load_config
from raftbook.errors import ConfigError, OutcomeUnknownError, ProblemError, UnreachableError
from raftbook.extras.bench.neighbours import held_contract
from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from raftbook.extras.sandbox.memory.history import MemoryHistory
from raftbook.records.feed import AccountBalances, AccountOrders, AccountPositions, MarketChannel
from raftbook.serving.process.node_app import NodeApp
from raftbook.vocabulary.commands import SetSchedule
from raftbook.vocabulary.types import PAYOUTS_PER_ENTRY
from tests.support.memory_node import MemoryNode

S = 10**9
ORDER = {"symbol": "BTCUSDT", "account": "alice", "side": "buy", "price": "100", "quantity": "1"}


@pytest.fixture
def exchange():
    with raftbook.in_memory("spot") as exchange:
        yield exchange


def test_the_doctests_in_the_in_memory_docs_pass():
    result = doctest.testfile(str(PROJECT_FOLDER / "docs" / "in-memory.md"), module_relative=False)
    assert result.attempted > 5
    assert result.failed == 0


STRATEGY = (
    lambda it: it.sell("BTCUSDT", "0.5", price=60_000, account="bob", client_order_id="b1"),
    lambda it: it.buy("BTCUSDT", 0.1, account="alice", client_order_id="a1"),
    lambda it: it.buy("BTCUSDT", 0.1, account="alice", client_order_id="a1"),
    lambda it: it.buy("BTCUSDT", 50, price=59_000, account="alice", client_order_id="a2"),
    lambda it: it.buy("BTCUSDT", 0.1, price=0.1 + 0.2, client_order_id="a3"),
    lambda it: it.buy("BTCUSD", 1, client_order_id="a4"),
    lambda it: it.replace("bob", client_order_id="b1", price=60_001),
    lambda it: it.order(account="bob", client_order_id="b1"),
    lambda it: it.book("BTCUSDT", level=3),
    lambda it: it.cancel_all("bob"),
    lambda it: it.orders(status="all"),
    lambda it: it.fills(account="alice"),
    lambda it: it.ledger(account="alice"),
    lambda it: it.balances(),
    lambda it: it.instruments(),
)


def timeless(answer):
    if isinstance(answer, dict):
        own = ("timestamp", "log_index", "origin", "origin_sequence", "accepted_at", "ended_at")
        return {name: timeless(value) for name, value in answer.items() if name not in own}
    return [*map(timeless, answer)] if isinstance(answer, list) else answer


async def test_a_strategy_gets_the_same_answers_as_from_a_node_even_in_an_event_loop(exchange):
    transport = httpx2.ASGITransport(NodeApp(MemoryNode(load_config("spot", {}))))
    async with RaftbookClient(transport=transport) as client:
        for step in STRATEGY:
            assert timeless(step(exchange)) == timeless(await step(client))
    assert asyncio.current_task() is not None


def random_calls(random, count):
    def pick(*usual, rare):
        return rare if random.random() < 0.06 else random.choice(usual)

    for number in range(count):
        symbol, account = pick("BTCUSDT", rare="BTC/USD"), pick("alice", "bob", rare="alcie")
        price, earlier = pick(99, 100, "101.5", None, rare=0.001), f"c{random.randint(0, number)}"
        limit = {} if price is None else {"price": price}
        order = {"account": account, **limit, "quantity": pick(0.01, "0.02", rare=-1)}
        order |= {"client_order_id": pick(f"c{number}", rare=earlier), "valid_for_s": pick(None, 9, rare=0)}
        others = [
            methodcaller("cancel", account, client_order_id=earlier),
            methodcaller("replace", account, client_order_id=earlier, **limit),
            methodcaller("submit_many", [{"op": "nwe"}, {**ORDER, **order}] * random.choice((1, 2, 3))),
            methodcaller("submit_once", [{**ORDER, **order}], wait_s=random.choice((2, 10**6))),
            methodcaller("deposit", random.choice((account, earlier)), "BTC", 1, reference=earlier),
            methodcaller("book", symbol, depth=random.choice((None, 1, -1)), level=random.choice((2, 3))),
            methodcaller("order", account=account, client_order_id=earlier),
            methodcaller(random.choice(("orders", "fills", "ledger", "balances")), account=account),
            methodcaller("trades", symbol, limit=random.randrange(3)),
            methodcaller("get", random.choice(("/v1/bok", "/v1/commands", "/v1/assets")), {"limt": "1"}),
        ]
        yield random.choice([methodcaller(side, symbol, **order) for side in ("buy", "sell") * 3] + others)


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 12))])
async def test_random_calls_get_the_same_answers_and_errors_as_from_a_node(seed):
    async def outcome(call, client):
        try:
            answer = call(client)
            return timeless(await answer if asyncio.iscoroutine(answer) else answer)
        except ProblemError as problem:
            return problem.status, problem.code, problem.detail, problem.members

    spot = load_config("spot", {})
    config = replace(spot, limits=replace(spot.limits, max_commands_per_request=4))
    async with RaftbookClient(transport=httpx2.ASGITransport(NodeApp(MemoryNode(config)))) as client:
        with raftbook.in_memory(config) as exchange:
            for call in random_calls(Random(seed), 150):
                assert await outcome(call, exchange) == await outcome(call, client), call
            own, of_node = exchange.get("/v1/fills", {"limit": "1"}), await client.get("/v1/fills", {"limit": "1"})
            assert own.document
            only_of_nodes = {"vary", "content-length", "x-request-id", "raftbook-stamps", "raftbook-members"}
            assert {*own.headers} == {*of_node.headers} - only_of_nodes
            assert own.log_index == int(own.headers["Raftbook-Log-Index"]) == exchange.node()["applied_index"]


def test_an_exception_after_a_command_has_run_raises_outcome_unknown(exchange):
    exchange._service.after_commands = lambda: 1 / 0
    with pytest.raises(OutcomeUnknownError):
        exchange.submit(ORDER)
    assert len(exchange.orders()) == 1


def test_the_cluster_section_is_required_for_a_node_but_not_in_memory():
    path = PROJECT_FOLDER / "examples" / "simulations" / "market.toml"
    with raftbook.in_memory(path) as exchange:
        assert exchange.buy("GOOD", 1, price=5)["status"] == "accepted"
    with pytest.raises(ConfigError, match=r"\[cluster\]"):
        load_config(path, {})


def test_exchanges_are_independent_deterministic_and_use_no_os_resources(monkeypatch, tmp_path):
    raftbook.in_memory().close()  # Its imports may need these.
    for owner, name in ((socket, "socket"), (subprocess, "Popen"), (os, "fork"), (threading, "Thread"), (os, "mkdir")):
        monkeypatch.setattr(owner, name, None)
    monkeypatch.chdir(tmp_path)
    descriptors = os.listdir("/dev/fd")  # noqa: PTH208
    with raftbook.in_memory() as one, raftbook.in_memory() as other:
        runs = []
        for exchange in (one, other):
            with exchange.local_book("BTCUSDT") as book, exchange.session() as session:
                sent = session.send(ORDER).result()
                exchange.advance(1.5)
                sold = exchange.sell("BTCUSDT", 0.25)
                piped = list(exchange.pipeline(iter([ORDER] * 3), batch=2))
                assert [position for position, _ in piped] == [0, 1, 2]
                assert book.bids == [("100.00", "3.75000")]
                runs.append([sent, sold, piped, exchange.fills(), exchange.tickers(), exchange.node(state_digest=True)])
                assert exchange.verify().agree
        assert runs[0] == runs[1]
        assert len(os.listdir("/dev/fd")) <= len(descriptors)  # noqa: PTH208
    assert list(tmp_path.iterdir()) == []


def test_only_advance_moves_the_clock():
    start = datetime(2030, 5, 6, tzinfo=UTC)
    with raftbook.in_memory("spot", start=start) as exchange, exchange.own_orders("alice") as own:
        began = exchange.log_time_now
        assert began == start.timestamp() * S
        next(own)
        report = exchange.submit({**ORDER, "expire_time": start + timedelta(seconds=90)})
        exchange.submit({**ORDER, "account": "bob"})
        exchange.cancel_after("bob", 120)
        assert (report["timestamp"], exchange.log_time_now) == (began, began)
        for seconds in (np.float32(0.1), timedelta(minutes=1)):
            exchange.sell("BTCUSDT", 0.1)
            exchange.advance(seconds=seconds)
        exchange.sell("BTCUSDT", 0.1)
        assert exchange.log_time_now == began + 60_100_000_000
        assert [candle["start"] for candle in exchange.candles("BTCUSDT")] == [began, began + 60 * S]
        assert len(exchange.orders()) == 2
        exchange.advance(10 * 365 * 86_400)
        assert exchange.orders() == []
        *_, expiry = (next(own)["events"][-1] for _ in range(5))
        assert (expiry["status"], expiry["timestamp"]) == ("expired", began + 90 * S)
        assert exchange.submit(ORDER)["status"] == "accepted"


def test_feeds_deliver_every_event_and_time_out_instead_of_blocking(exchange):
    with exchange.feed("trades", "BTCUSDT") as trades, exchange.local_book("BTCUSDT", interval_ms=1000) as slow:
        assert next(trades)["type"] == "snapshot"
        before = exchange.log_time_now
        for wait in (lambda: next(trades), slow.changed):
            with pytest.raises(TimeoutError, match=r"call advance\(\) first"):
                wait()
        with pytest.raises(TimeoutError):
            slow.changed(timeout_s=1)
        assert exchange.log_time_now == before
        exchange.submit_many([{**ORDER, "price": price, "quantity": "0.001"} for price in range(1, 101)])
        exchange.sell("BTCUSDT", "0.09")
        assert [next(trades)["trade_id"] for _ in range(90)] == list(range(1, 91))
        exchange.advance(1)
        assert len(slow.bids) == 10
        with pytest.raises(RuntimeError, match="while it runs"):
            slow.wait_until(lambda _: exchange.orders())
    with exchange.session(cancel_on_disconnect="alice") as session:
        session.submit(ORDER)
    assert exchange.orders() == []
    with pytest.raises(ProblemError, match="did you mean BTCUSDT"):
        next(exchange.feed("book", "BTCUSD"))


def test_simulated_traders_are_deterministic_by_seed_and_fill_resting_orders():
    spot = load_config("spot", {})
    config = replace(spot, instruments=spot.instruments[:1])

    def run(seed):
        with raftbook.in_memory(config, traders=True, seed=seed) as exchange:
            book = exchange.book("BTCUSDT")
            assert min(len(book["bids"]), len(book["asks"])) >= 20
            opening = exchange.trades("BTCUSDT")
            exchange.advance(0.5)
            assert exchange.trades("BTCUSDT") == opening
            exchange.advance(0.5)
            assert len(exchange.trades("BTCUSDT")) > len(opening)
            exchange.set_price("BTCUSDT", np.float64(60_000))
            exchange.buy("BTCUSDT", 1, price="59999.99", account="alice")
            exchange.sell("BTCUSDT", 1, price="60000.01", account="bob")
            exchange.advance(4)
            assert len(exchange.orders(account="alice") + exchange.orders(account="bob")) == 1
            return exchange.trades("BTCUSDT")

    assert run(1) == run(1) != run(2)


def test_simulated_traders_skip_an_instrument_that_has_ended():
    config = replace(load_config("spot", {}), schedules=(SetSchedule("ETHBTC", end_time=1),))
    with raftbook.in_memory(config, traders=True) as exchange:
        exchange.advance(2)
        exchange.set_price("BTCUSDT", 61_000)
        assert exchange.trades("ETHBTC") == []
        with pytest.raises(ProblemError, match="ended, so its price cannot move; use another"):
            exchange.set_price("ETHBTC", "0.05")


def test_set_price_keeps_cross_rates_consistent_and_refuses_invalid_moves(exchange):
    with pytest.raises(ValueError, match="traders=True"):
        exchange.set_price("BTCUSDT", 1)
    with pytest.raises(ConfigError, match="the traders need"):
        raftbook.in_memory("single", traders=True)
    with raftbook.in_memory(traders=True) as living:
        living.set_price("BTCUSDT", "62500")
        lasts = [living.trades(symbol)[-1]["price"] for symbol in ("BTCUSDT", "ETHUSDT", "ETHBTC")]
        assert lasts == ["62500.00", "3000.00", "0.04800"]
        for symbol, price in (("BTCUSD", 1), ("BTCUSDT", float("nan")), ("BTCUSDT", -1), ("BTCUSDT", 60_000.001)):
            with pytest.raises(ProblemError):
                living.set_price(symbol, price)
        with pytest.raises(ValueError, match=r"^price: expected a number"):
            living.set_price("BTCUSDT", None)
        living.set_status("ETHUSDT", "halted")
        with pytest.raises(ProblemError, match="halted"):
            living.set_price("ETHUSDT", 3001)
        living.advance(2)


def test_orders_from_several_threads_are_executed_one_at_a_time(exchange):
    with ThreadPoolExecutor(3) as threads:
        reports = threads.map(exchange.submit, [ORDER] * 9)
    assert sorted(report["order"]["order_id"] for report in reports) == list(range(1, 10))


def test_invalid_calls_raise_errors_that_explain_the_cause(exchange):
    for seconds in (-1, float("nan"), 1e12):
        with pytest.raises(ValueError, match=r"^seconds: "):
            exchange.advance(seconds)
    for seconds in ("1", True, np.timedelta64(1, "m")):
        with pytest.raises(TypeError, match=r"^seconds: expected a number"):
            exchange.advance(seconds)
    with pytest.raises(ValueError, match=r"^start: .* has no time zone"):
        raftbook.in_memory(start="2026-01-01T00:00")
    with pytest.raises(ConfigError, match="there is no configuration 'spto'"):
        raftbook.in_memory("spto")
    with pytest.raises(ProblemError, match="in memory"):
        exchange.submit({"op": "remove_node", "node_id": "n1"})
    with pytest.raises(ProblemError, match="has made 0 submissions"):
        exchange.collect("n1.1", 1, 1)
    with pytest.raises(ProblemError, match="log index 99 was not applied"):
        exchange.book("BTCUSDT", at_least=99)
    with pytest.raises(UnreachableError, match="in memory cannot reach"):
        exchange.at("http://elsewhere.invalid").instruments()
    feed = exchange.feed("book", "BTCUSDT")
    next(feed)
    exchange.close()
    with pytest.raises(RuntimeError, match="closed"):
        exchange.instruments()


def test_a_multi_node_configuration_with_keys_runs_in_memory_without_a_key():
    with raftbook.in_memory("tls-3") as exchange:
        assert exchange.buy("ACME", 1, price=5)["status"] == "accepted"


def test_ctrl_c_lets_the_command_finish_and_a_second_ctrl_c_makes_the_exchange_unusable(exchange, monkeypatch):
    def interrupted_order(presses):
        def press(*_):
            for _ in range(presses):
                signal.raise_signal(signal.SIGINT)

        with monkeypatch.context() as patch:
            patch.setattr(MemoryHistory, "executed", press)
            with pytest.raises(KeyboardInterrupt):
                exchange.submit(ORDER)

    before = signal.signal(signal.SIGINT, signal.default_int_handler)  # A job in the background ignores the signal.
    try:
        interrupted_order(1)
        assert len(exchange.orders()) == 1
        interrupted_order(2)
        with pytest.raises(RuntimeError, match="was interrupted"):
            exchange.orders()
    finally:
        assert signal.signal(signal.SIGINT, before) is signal.default_int_handler


def test_a_settlement_pays_all_holders_before_it_returns():
    holders = PAYOUTS_PER_ENTRY + 2
    with raftbook.in_memory("spot") as exchange:
        commands = [*held_contract(holders)]
        for first in range(0, len(commands), 500):
            exchange._runner.call(partial(exchange._service.execute, commands[first : first + 500], "filling"))
        exchange.submit({"op": "settle", "symbol": "RAIN", "price": "0"})
        (last,) = exchange.settlements(limit=1)
        assert (last["account"], last["amount"], last["profit"]) == (f"h{holders - 1}", "1.00", "0.50")


def test_account_limits_are_disabled_because_the_clock_may_stand_still():
    with raftbook.in_memory("local-3") as exchange:
        assert exchange.cluster()["account_limits"] == {"max_open_orders": 0, "allowance": 0}
        reports = [exchange.buy("ACME", 100, price=10, display_quantity=1, account="alice") for _ in range(102)]
        assert {report["status"] for report in reports} == {"accepted"}
        assert exchange.usage(account="alice")[0]["allowance_held"] > 10_000


def test_the_input_of_a_pipeline_may_reuse_one_dict(exchange):
    order = dict(ORDER)
    answers = exchange.pipeline(order.update(price=price) or order for price in (101, 102, 103))
    assert [report["order"]["price"] for _, report in answers] == ["101.00", "102.00", "103.00"]


def test_a_dict_configuration_is_validated_like_a_file():
    for tables, told in (
        ({"instrument": []}, "did you mean instruments"),
        ({1: []}, "no table 1"),
        ({"instruments": [{"symbol": "A", "price_decimals": object()}]}, "no. 1: 'price_decimals'"),
        ({"instruments": [{"symbol": "A", "price_decimals": 2, 3: 4}]}, "config: instruments no. 1"),
        ({"instruments": {"symbol": "A"}}, r"write 'instruments': \[\{"),
        ({"ranking": []}, r"write 'ranking': \{"),
        ({"ranking": {"enabled": 1}}, "config: ranking enabled: .* write 'enabled': False"),
        ({"cluster": {"name": "a", "durability": 1}}, "write 'durability': 'fsync'"),
        ({"schedules": [{}]}, r"write 'symbols': \['ACME'\]"),
    ):
        with pytest.raises(ConfigError, match=told):
            raftbook.in_memory(tables)


def test_a_list_as_the_configuration_raises_type_error():
    with pytest.raises(TypeError, match="config: expected a name such as 'spot', a path, or a dict"):
        raftbook.in_memory([{"symbol": "A"}])


def test_polling_an_empty_feed_runs_no_timers_even_with_an_open_session():
    with raftbook.in_memory("single") as exchange, exchange.own_orders("maker") as feed, exchange.session() as session:
        session.submit(ORDER)
        next(feed)
        for _ in range(2):
            before = exchange._runner._loop.now
            with pytest.raises(TimeoutError):
                next(feed)
        assert exchange._runner._loop.now == before


def test_an_order_wakes_only_the_feed_of_its_account_and_no_update_is_lost(monkeypatch):
    visited, chance = set(), Random(1)
    monkeypatch.setattr(AccountOrders, "head", lambda channel, feed: visited.add(channel.account) or feed.index)
    with raftbook.in_memory("single") as exchange:
        feeds = {name: exchange.own_orders(name) for name in "abcdefgh"}
        assert {next(feed)["type"] for feed in feeds.values()} == {"snapshot"}
        before = set(feeds)
        for name in chance.choices([*feeds], k=30):
            visited.clear()
            report = exchange.buy("ACME", 1, price=100, account=name)
            assert next(feeds[name])["sequence"] == report["log_index"]
            assert visited <= {name, *before}
            before = {name}


@pytest.mark.parametrize("kind", [AccountBalances, AccountPositions, MarketChannel])
def test_a_trade_wakes_only_the_feeds_that_it_changes(monkeypatch, kind):
    names, visited, head = "ABCDEF", set(), kind.head
    monkeypatch.setattr(kind, "head", lambda channel, feed: visited.add(channel.key[1]) or head(channel, feed))
    contract = {"price_decimals": 0, "quote_asset": "USD", "floor_price": "0", "cap_price": "100"}
    tables = {
        "assets": [{"asset": "USD", "decimals": 2}],
        "deposits": [{"account": name, "asset": "USD", "amount": "9000"} for name in [*names, "maker", "other"]],
        "instruments": [{"symbol": name, **contract} for name in names],
    }
    with raftbook.in_memory(tables) as exchange:

        def trade(symbol, buyer):
            exchange.sell(symbol, 1, price=50, account="maker")
            visited.clear()
            return exchange.buy(symbol, 1, price=50, account=buyer)

        own = exchange.own_balances if kind is AccountBalances else exchange.own_positions
        feeds = {name: exchange.feed("trades", name) if kind is MarketChannel else own(name) for name in names}
        assert {next(feed)["type"] for feed in feeds.values()} == {"snapshot"}
        place = "log_index" if kind is MarketChannel else "sequence"
        for name in Random(1).choices(names, k=12):
            # Another's trade changes the value of a position too.
            for buyer in [name] if kind is AccountBalances else [name, "other"]:
                assert trade(name, buyer)["log_index"] == next(feeds[name])[place]
                assert visited == {name}


def test_no_result_depends_on_the_decimal_context_of_the_program():
    def play():
        with raftbook.in_memory("spot", traders=True, seed=2) as exchange:
            exchange.advance(12.345)
            exchange.advance(decimal.Decimal("0.123456789"))
            exchange.set_price("ETHUSDT", decimal.Decimal("2950.37"))
            exchange.buy("ETHUSDT", decimal.Decimal("0.1234"), account="alice")
            with pytest.raises(ProblemError, match=r"tick of 0\.01; give a multiple of it, such as 2950\.38$"):
                exchange.set_price("ETHUSDT", "2950.376")
            return exchange.log_time_now, exchange.trades("ETHUSDT"), exchange.balances(), exchange.book("ETHUSDT")

    usual = play()
    with decimal.localcontext(prec=1, rounding=decimal.ROUND_UP, traps=[decimal.Inexact, decimal.FloatOperation]):
        assert play() == usual


def test_a_long_reference_counts_once_and_is_shown_in_its_stored_form(exchange):
    stripe = "cs_test_" + "a" * 58
    assert raftbook.stored_reference(stripe) == "cs_test_aaaaaaaaaaaaaaaaaaaaaaa~0ad077f38755d6854fcb50565cdf4c18"
    assert raftbook.stored_reference(stripe[:64]) == stripe[:64]
    references = [stripe, stripe[:-1] + "b", stripe[:64], "x" * 255]
    for reference in references * 2:
        assert exchange.deposit("ann", "USDT", 5, reference=reference)["status"] == "accepted"
    shown = [line["reference"] for line in exchange.ledger(account="ann")]
    assert sorted(shown) == sorted(map(raftbook.stored_reference, references))
    assert exchange.withdraw("ann", "USDT", 5, reference=stripe)["reason"] == "duplicate_reference"
    assert "1 to 255 printable" in exchange.deposit("ann", "USDT", 5, reference="x" * 256)["detail"]
