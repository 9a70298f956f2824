"""What options and files lead to, before anything starts."""

import json
import os
import runpy
import socket
import subprocess
import sys
from contextlib import closing
from importlib.util import find_spec

import pytest

from raftbook.cluster.config.binance_rules import parse_rules
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.errors import RaftbookError
from raftbook.extras.sandbox.beginning import write_beginning
from raftbook.extras.sandbox.faults import Fault, Faults, Visitor
from raftbook.extras.sandbox.market import past, traders
from raftbook.extras.sandbox.market.markets import Pair, values_of
from raftbook.extras.sandbox.market.prices import Prices
from raftbook.extras.sandbox.options import Options
from raftbook.extras.sandbox.plan import plan_of
from raftbook.vocabulary.types import Number


def symbol(base, quote, tick, step, status="TRADING"):
    filters = [
        {"filterType": "PRICE_FILTER", "tickSize": tick},
        {"filterType": "LOT_SIZE", "minQty": step, "maxQty": "92141578.00000000", "stepSize": step},
        {"filterType": "NOTIONAL", "minNotional": "1.00000000", "maxNotional": "9000000.00000000"},
        {"filterType": "PERCENT_PRICE_BY_SIDE", "bidMultiplierUp": "1.2", "bidMultiplierDown": "0.5"},
    ]
    return {"symbol": base + quote, "status": status, "baseAsset": base, "quoteAsset": quote, "filters": filters}


@pytest.fixture
def plan(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    symbols = [symbol("SHIB", "USDT", "0.00000001", "1.00"), symbol("NEW", "BTC", "0.00000010", "0.01000000")]
    (tmp_path / "info.json").write_text(json.dumps({"symbols": [*symbols, symbol("OLD", "BTC", "1", "1", "BREAK")]}))
    (tmp_path / "all.json").write_text(json.dumps({"symbols": [symbol(f"C{n}", "USDT", "1", "1") for n in range(51)]}))
    (tmp_path / "XRP_ETH-1m.csv").write_text("time,price\n1570752000,0.00141342\n1570752060,0.00141266\n")
    return lambda **options: plan_of(Options(**options), tmp_path)


def test_a_sandbox_enables_prefer_trading_in_its_history_settings(plan):
    assert plan().config.history.prefer_trading


def test_symbols_from_exchange_info_get_enough_decimals_for_their_prices_and_quantities(plan):
    config = plan(exchange_info="info.json").config
    assert {asset.asset: asset.decimals for asset in config.assets} == {"SHIB": 4, "USDT": 8, "BTC": 9, "NEW": 8}
    shib, new = config.instruments
    assert (shib.price_decimals, shib.quantity_decimals, new.price_decimals, new.quantity_decimals) == (8, 0, 7, 2)
    assert (shib.min_notional, shib.price_band) == (Number(1, 0), Number(5000, 2))


@pytest.mark.parametrize(
    ("options", "counts"),
    [
        ({"symbols": ("ETHBTC",)}, {"ETHBTC": 11}),
        ({"prices": ("XRP_ETH-1m.csv",), "symbols": ("XRPETH",)}, {"XRPETH": 11}),
        ({"exchange_info": "info.json"}, {"SHIBUSDT": 4, "NEWBTC": 4}),
        ({"config": "spot"}, {}),
    ],
)
def test_binance_style_symbols_get_their_filters_in_the_node_configuration(plan, options, counts):
    rules = parse_rules(plan(**options).config.binance.exchange_info)
    assert {one.symbol: len(one.filters) for one in rules.symbols} == counts


def test_rate_limits_from_a_file_replace_the_defaults_of_the_same_type(plan, tmp_path):
    def limits(**changes):
        limit = {"rateLimitType": "ORDERS", "interval": "SECOND", "intervalNum": 10, "limit": 70} | changes
        info = {"symbols": [symbol("NEW", "USDT", "1", "1")], "rateLimits": [limit]}
        (tmp_path / "own.json").write_text(json.dumps(info))
        return [(one.kind, one.most, one.seconds) for one in plan(exchange_info="own.json").rate_limits]

    assert limits() == [("ORDERS", 70, 10), ("REQUEST_WEIGHT", 6_000, 60), ("RAW_REQUESTS", 300_000, 300)]
    with pytest.raises(RaftbookError, match=r"rateLimits\[0\].intervalNum"):
        limits(intervalNum=0)


def test_a_price_file_adds_its_symbol_to_the_sandbox(plan):
    planned = plan(prices=("XRP_ETH-1m.csv",))
    assert planned.prices == {"BTCUSDT": 60_000, "ETHUSDT": 3_000, "ETHBTC": 0.05, "XRPETH": 0.00141342}
    assert planned.pairs["XRPETH"] == ("XRP", "ETH", 1e-8)


def test_a_sandbox_uses_only_the_markets_from_a_given_configuration(plan):
    config = plan(config="spot-3", symbols=("ETHBTC",)).config
    assert [one.symbol for one in config.instruments] == ["ETHBTC"]
    assert [node.api.host for node in config.nodes] == ["127.0.0.1"]
    assert config.binance.strict
    assert config.limits.storage_reserve_bytes == 1 << 20


def test_a_configuration_with_only_assets_and_instruments_is_enough(plan, tmp_path):
    (tmp_path / "own.toml").write_text(
        'assets = [{ asset = "MWH", decimals = 1 }, { asset = "EUR", decimals = 4 }]\n'
        '[[instruments]]\nsymbol = "POWER"\nbase_asset = "MWH"\nquote_asset = "EUR"\nprice_decimals = 2'
    )
    assert plan(config="own.toml").prices == {"POWER": pytest.approx(100)}


def test_a_sandbox_with_50_symbols_starts_with_a_last_price_in_each_book(plan, tmp_path, monkeypatch):
    monkeypatch.setattr(past, "_CANDLES", ((60, 1),))
    monkeypatch.setattr(traders, "_LEVELS", 1)
    write_beginning(plan(exchange_info="all.json", symbols=tuple(f"C{n}/USDT" for n in range(50))), tmp_path / "first")
    with closing(StorageFolder.open(tmp_path / "first" / "n1", "sandbox", "n1", "os")) as folder:
        assert all(book.last_price for book in folder.state.exchange.books.values())


def test_only_the_simulated_traders_are_exempt_from_account_limits(plan, tmp_path, monkeypatch):
    monkeypatch.setattr(past, "_CANDLES", ((60, 1),))
    write_beginning(plan(), tmp_path / "first")
    with closing(StorageFolder.open(tmp_path / "first" / "n1", "sandbox", "n1", "os")) as folder:
        usages = [folder.state.exchange.usage(account) for account in (*traders.TRADERS, "bot")]
    assert [(usage.max_open_orders, usage.allowance) for usage in usages] == [(0, 0), (0, 0), (0, 10_000)]


def test_moving_usdt_against_another_currency_leaves_prices_in_usdt_unchanged():
    pairs = {"SHIBUSDT": Pair("SHIB", "USDT", 1e-8), "USDTTRY": Pair("USDT", "TRY", 0.01)}
    prices = Prices(pairs, values_of(pairs, {}), 1)
    assert prices.move("USDTTRY", 41.5) == {}
    assert prices.of("USDTTRY") == pytest.approx(41.5)


@pytest.mark.parametrize(
    ("options", "told"),
    [
        ({"symbols": ("BTCUSD",)}, "no symbol BTCUSD; it has BTCUSDT"),
        ({"exchange_info": "info.json", "symbols": ("SHIBUSD",)}, "it has SHIBUSDT"),
        ({"symbols": ("SOLUSDT",)}, "save https://api.binance.com/api/v3/exchangeInfo in a file"),
        ({"exchange_info": "all.json"}, "51 symbols, .* --symbols C0USDT,C1USDT"),
        ({"exchange_info": "XRP_ETH-1m.csv"}, "is no answer of exchangeInfo"),
        ({"exchange_info": "missing.json"}, "cannot be read"),
        ({"exchange_info": "info.json", "config": "spot"}, "leave one out"),
        ({"config": "single"}, "use a configuration with money"),
        ({"config": "spot", "prices": ("XRP_ETH-1m.csv",)}, "has no symbol 'XRPETH'"),
        ({"prices": ("BTCUSDT=XRP_ETH-1m.csv",)}, "too fine for its tick"),
        ({"prices": ("XRP_ETH-1m.csv",) * 2}, "two files"),
        ({"prices": ("XRP_ETH-1m.csv",), "symbols": ("ETHBTC",)}, "not in --symbols"),
        ({"prices": ("XRP_ETH-1m.csv",), "still": True}, "need a market that moves"),
        ({"nodes": 10}, "1 to 9 nodes"),
        ({"port": 65_535, "nodes": 3}, "give a lower one"),
    ],
)
def test_invalid_options_are_refused_with_advice(plan, options, told):
    with pytest.raises(RaftbookError, match=told):
        plan(**options)


def test_a_port_in_use_is_refused_with_advice(plan):
    with socket.create_server(("127.0.0.1", 0)) as other, pytest.raises(RaftbookError, match="another --port"):
        plan(port=other.getsockname()[1])


def test_a_lost_answer_fault_affects_only_writes_and_an_outage_ends_after_its_duration():
    faults, read, order = Faults(), Visitor("/time", "GET", False), Visitor("/order", "POST", True)
    faults.add(Fault("lost_answer"), 0)
    assert [faults.take(one, 0) for one in (read, order, order)] == [None, Fault("lost_answer"), None]
    faults.add(Fault("unavailable", seconds=5), 0)
    assert [faults.take(read, now) is not None for now in (0, 1, 4.9, 5)] == [True, True, True, False]


def test_the_pytest_plugin_loads_with_pluggy_1_0(monkeypatch):
    mark = pytest.hookimpl

    def as_in_pluggy_1_0(*, hookwrapper=False, optionalhook=False, tryfirst=False, trylast=False):
        return mark(hookwrapper=hookwrapper, optionalhook=optionalhook, tryfirst=tryfirst, trylast=trylast)

    monkeypatch.setattr(pytest, "hookimpl", as_in_pluggy_1_0)
    assert "raftbook_sandbox" in runpy.run_path(find_spec("raftbook.extras.sandbox.pytest_plugin").origin)


def test_the_command_starts_even_if_the_user_has_a_module_named_cli(tmp_path):
    (tmp_path / "cli.py").write_text("raise SystemExit('the wrong one')")
    command = [sys.executable, "-m", "raftbook", "--version"]
    subprocess.run(command, env={**os.environ, "PYTHONPATH": str(tmp_path)}, capture_output=True, check=True)


def test_the_pytest_plugin_imports_no_heavy_modules():
    program = "import sys, pytest; known = {*sys.modules}; import raftbook.extras.sandbox.pytest_plugin; "
    program += "print(*sorted({*sys.modules} - known))"
    imported = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout
    assert imported.split() == [
        "raftbook",
        "raftbook.errors",
        "raftbook.extras",
        "raftbook.extras.sandbox",
        "raftbook.extras.sandbox.pytest_plugin",
    ]


def test_the_pytest_plugin_does_not_trigger_assert_rewriting_in_raftbook():
    assert "@pytest_ar" not in vars(traders)


def test_a_second_lagging_reads_fault_replaces_the_first():
    faults = Faults()
    for seconds in (600, 1):
        faults.add(Fault("lagging_reads", seconds=seconds), 0)
    assert faults.take(Visitor("/api/v3/order", "GET", True), 0).seconds == 1
    assert (len(faults.waiting(0)), faults.unused(0)) == (1, [])
