"""[[instruments]]: they are read as commands, and what the engine would refuse is refused here."""

import pytest

from raftbook.cluster.config.cluster_file import dumps
from raftbook.vocabulary.commands import AddInstrument
from raftbook.vocabulary.types import Number, SelfTradePrevention
from tests.support.config_texts import error_of, parse, with_instruments


def test_instrument_tables_are_parsed_into_add_instrument_commands():
    config = parse(with_instruments(("ETH-USD", 2, 18, "0.05", "0.000000000000000001"), ("B", 0, 0, "5", "100")))
    assert [*config.instruments] == [
        AddInstrument("ETH-USD", 2, 18, Number(5, 2), Number(1, 18)),
        AddInstrument("B", 0, 0, Number(5, 0), Number(100, 0)),
    ]


@pytest.mark.parametrize(
    ("specification", "message"),
    [
        (
            ("A B", 2, 0, "0.01", "1"),
            "symbol: 'A B' is not a valid symbol; expected a string of 1 to 24 of A-Z a-z 0-9 . _ -",
        ),
        (("", 2, 0, "0.01", "1"), "symbol: '' is not a valid symbol"),
        (("A" * 25, 2, 0, "0.01", "1"), "is not a valid symbol"),
        (("A", 19, 0, "0.01", "1"), "price_decimals: 19 is out of range; expected an integer from 0 to 18"),
        (("A", 2, -1, "0.01", "1"), "quantity_decimals: -1 is out of range"),
        (
            ("A", 2, 0, "0.001", "1"),
            "tick_size must be above zero, have at most 2 decimals and fit 64 bits; correct it there",
        ),
        (("A", 2, 0, "0.01", "0.5"), "lot_size must be above zero, have at most 0 decimals"),
        (("A", 2, 0, "0", "1"), 'tick_size: "0" is not above zero'),
        (("A", 2, 0, "-0.01", "1"), 'tick_size: "-0.01" is not above zero'),
        (("A", 18, 0, "10", "1"), "tick_size must be above zero, have at most 18 decimals and fit 64 bits"),
        (("A", 2, 0, "9" * 5000, "1"), "tick_size: a value of 5002 characters"),
    ],
)
def test_an_instrument_that_the_engine_would_reject_is_a_config_error(specification, message: str):
    assert message in error_of(with_instruments(specification))


LIMITS = """
min_quantity = "2"
max_quantity = "1000"
min_notional = "50"
price_band = "5"
market_protection = "2.25"
max_open_orders = 200
self_trade_prevention = "decrement_and_cancel"
"""


def with_limits(limits: str) -> str:
    return with_instruments(("ACME", 2, 0, "0.01", "1")) + limits


def test_an_instrument_may_have_limits():
    config = parse(with_limits(LIMITS))
    assert config.instruments[0] == AddInstrument(
        "ACME",
        2,
        0,
        Number(1, 2),
        Number(1, 0),
        min_quantity=Number(2, 0),
        max_quantity=Number(1000, 0),
        min_notional=Number(50, 0),
        price_band=Number(5, 0),
        market_protection=Number(225, 2),
        max_open_orders=200,
        self_trade_prevention=SelfTradePrevention.DECREMENT_AND_CANCEL,
    )
    assert parse(dumps(config)) == config


@pytest.mark.parametrize("line", LIMITS.strip().splitlines())
def test_each_instrument_limit_can_be_set_without_the_others(line: str):
    config = parse(with_limits(line))
    name = line.partition(" ")[0]
    command = config.instruments[0]
    unlimited = parse(with_limits("")).instruments[0]
    assert getattr(command, name) is not None
    assert command._replace(**{name: None}) == unlimited
    assert parse(dumps(config)) == config


def test_an_instrument_limit_parses_the_same_as_a_toml_number_or_a_string():
    assert parse(with_limits("price_band = 2.5\nmin_quantity = 2")) == parse(
        with_limits('price_band = "2.5"\nmin_quantity = "2"')
    )


@pytest.mark.parametrize("mode", SelfTradePrevention)
def test_every_self_trade_prevention_mode_can_be_configured(mode: SelfTradePrevention):
    config = parse(with_limits(f'self_trade_prevention = "{mode.label}"'))
    assert config.instruments[0].self_trade_prevention is mode


@pytest.mark.parametrize(
    ("limits", "message"),
    [
        ('min_quantity = "0"', 'min_quantity: "0" is not above zero'),
        ('min_quantity = "1.5"', "min_quantity must be above zero, have at most 0 decimals"),
        ('max_quantity = "9999999999999999999"', 'max_quantity: "9999999999999999999" is too large'),
        ('min_quantity = "5"\nmax_quantity = "4"', "min_quantity must not be above max_quantity; correct it there"),
        ('min_notional = "0.001"', "min_notional must be above zero, have at most 2 decimals"),
        ('price_band = "0.125"', "price_band must be above zero, have at most 2 decimals and be at most 10000"),
        ('price_band = "10000.01"', "price_band must be above zero, have at most 2 decimals and be at most 10000"),
        (
            'market_protection = "5%"',
            "market_protection: '5%' is not a decimal number; expected percent as a decimal number above zero",
        ),
        ('max_quantity = "many"', "max_quantity: 'many' is not a decimal number"),
        ("max_open_orders = 0", "max_open_orders: 0 is out of range; expected an integer from 1 to"),
        ('max_open_orders = "9"', "max_open_orders: got str; expected an integer"),
        ("max_open_orders = 9223372036854775808", "not valid TOML|max_open_orders"),
        (
            'self_trade_prevention = "all"',
            (
                "self_trade_prevention: unknown value 'all'; expected none, cancel_newest, cancel_oldest, cancel_both "
                "or decrement_and_cancel"
            ),
        ),
        ("not_after = 5", "submission expired; correct it there"),
        ('price_bnad = "5"', "'price_bnad': unknown field; did you mean price_band?"),
        ('self_trade = "none"', "'self_trade': unknown field; did you mean self_trades"),
    ],
)
def test_an_instrument_limit_that_the_engine_would_reject_is_a_config_error(limits: str, message: str):
    error = error_of(with_limits(limits))
    assert error.startswith("tiny.toml: [[instruments]] no. 1: ")
    assert any(words in error for words in message.split("|"))


def test_a_duplicate_symbol_is_refused():
    twice = ("A", 2, 0, "0.01", "1")
    assert "[[instruments]] no. 2: instrument exists; correct it there" in error_of(with_instruments(twice, twice))
