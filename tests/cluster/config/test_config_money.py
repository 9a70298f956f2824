"""[[assets]] and [[deposits]]: what becomes commands of the log, and what the engine would refuse is refused here."""

import pytest
from structlog.testing import capture_logs

from raftbook.cluster.config.cluster_file import dumps, load_config
from raftbook.cluster.node.event_log import log_refused_configuration
from raftbook.engine import Entry, Exchange, Run
from raftbook.vocabulary.commands import AddAsset, AddInstrument, Deposit
from raftbook.vocabulary.types import CONFIGURATION_ORIGIN, NEWEST_LEVEL, Number
from tests.support.config_texts import MINIMAL, error_of, parse

ASSETS = '[[assets]]\nasset = "BTC"\ndecimals = 8\n[[assets]]\nasset = "USDT"\ndecimals = 4\n'
INSTRUMENT = """
[[instruments]]
symbol = "BTCUSDT"
price_decimals = 2
quantity_decimals = 2
tick_size = "0.01"
lot_size = "0.01"
base_asset = "BTC"
quote_asset = "USDT"
"""
DEPOSIT = '[[deposits]]\naccount = "alice"\nasset = "USDT"\namount = "100000"\n'


def test_assets_are_added_before_the_instruments_and_deposits_after():
    fees = 'maker_fee = "-0.05"\ntaker_fee = "0.1"\nfee_account = "venue"\nmax_notional = "5"\n'
    config = parse(MINIMAL + ASSETS + INSTRUMENT + fees + DEPOSIT + DEPOSIT)
    instrument = AddInstrument(
        "BTCUSDT",
        2,
        2,
        Number(1, 2),
        Number(1, 2),
        base_asset="BTC",
        quote_asset="USDT",
        maker_fee=Number(-5, 2),
        taker_fee=Number(1, 1),
        fee_account="venue",
        max_notional=Number(5, 0),
    )
    assert config.founding_commands == (
        AddAsset("BTC", 8),
        AddAsset("USDT", 4),
        instrument,
        Deposit("alice", "USDT", Number(100_000, 0), "configuration-1"),
        Deposit("alice", "USDT", Number(100_000, 0), "configuration-2"),
    )
    assert parse(dumps(config)) == config


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (INSTRUMENT, "[[instruments]] no. 1: no asset is named BTC"),
        (ASSETS + INSTRUMENT.replace("USDT", "BTC"), "[[instruments]] no. 1: "),
        (
            ASSETS + INSTRUMENT.replace('lot_size = "0.01"', 'lot_size = "0.001"'),
            "lot_size must be above zero",
        ),
        (ASSETS.replace("decimals = 4", "decimals = 3") + INSTRUMENT, "[[instruments]] no. 1: "),
        (ASSETS + INSTRUMENT + 'taker_fee = "101"\n', "[[instruments]] no. 1: "),
        (ASSETS + INSTRUMENT + 'taker_fee = "-1"\n', 'taker_fee: "-1" is below zero'),
        (ASSETS + ASSETS, "[[assets]] no. 3: asset exists; correct it there"),
        (ASSETS + '[[assets]]\nasset = "USDT"\ndecimals = 2\n', "[[assets]] no. 3: asset exists; correct it there"),
        (
            '[[assets]]\nasset = "B T"\ndecimals = 8\n',
            "asset: 'B T' is not a valid asset; expected",
        ),
        (DEPOSIT, "[[deposits]] no. 1: no asset is named USDT"),
        (ASSETS + DEPOSIT.replace("100000", "0.00001"), "[[deposits]] no. 1: USDT has 4 decimals"),
        (ASSETS + DEPOSIT.replace("100000", "many"), "amount: 'many' is not a decimal number"),
        (ASSETS + DEPOSIT.replace("100000", "0"), '[[deposits]] no. 1: amount: "0" is not above zero'),
        (ASSETS + DEPOSIT + "searched_index = 1\n", "searched_index"),
        (
            ASSETS + DEPOSIT.replace("alice", "a b"),
            "account: 'a b' is not a valid identifier",
        ),
        (ASSETS + 2 * DEPOSIT.replace("100000", "600000000000000"), "[[deposits]] no. 2: all balances"),
    ],
)
def test_money_settings_that_the_engine_would_reject_are_config_errors(text: str, message: str):
    error = error_of(MINIMAL + text)
    assert error.startswith("tiny.toml: [[")
    assert message in error


@pytest.mark.parametrize("name", ["spot", "spot-3"])
def test_the_shipped_markets_have_play_money(name: str):
    config = load_config(name, {})
    exchange = Exchange(feature_level=NEWEST_LEVEL)
    exchange.apply(1, Entry(1, (Run("configuration", 1, config.founding_commands),)))
    assert list(exchange.instruments) == ["BTCUSDT", "ETHUSDT", "ETHBTC"]
    for account in ("default", "alice", "bob"):
        assert [balance.asset for balance in exchange.balances(account)] == ["BTC", "ETH", "USDT"]
    assert load_config("spot", {}).founding_commands == load_config("spot-3", {}).founding_commands


def test_money_settings_rejected_at_bootstrap_cause_one_log_message():
    config = load_config("spot", {})
    run = Run(CONFIGURATION_ORIGIN, 1, config.founding_commands)
    with capture_logs() as lines:
        for level in (1, NEWEST_LEVEL):
            log_refused_configuration(Exchange(feature_level=level).execute_entry(1, Entry(0, (run,))))
    assert [(line["refused"], line["log_index"]) for line in lines] == [(len(config.founding_commands), 1)]
    assert "raftbook cluster upgrade" in lines[0]["fix"]
