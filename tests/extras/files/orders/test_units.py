"""A number may have a unit, in its cell or in the name of its column. The unit must fit the instrument."""

import json
from decimal import Decimal

import pytest

from cli.extras.files.matcher import Matcher
from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.lines import Line, with_decided_numbers
from raftbook.extras.files.orders.reader import OrderFileReader
from raftbook.formats.json import command_from_json
from raftbook.formats.json.decimals import ExchangeDecimals
from raftbook.formats.json.typed.units import fits
from tests.support.number_cases import IN_OTHER_UNITS, NO_NUMBERS, READ, UNITS

DECIMALS = {"op": "add_instrument", "price_decimals": 2, "quantity_decimals": 0}
CONTRACT = {**DECIMALS, "quote_asset": "EUR", "floor_price": "-500", "cap_price": "4000"}
VENUE = (
    *({"op": "add_asset", "asset": asset, "decimals": 2} for asset in ("EUR", "BTC")),
    {**CONTRACT, "symbol": "H13"},
    {**CONTRACT, "symbol": "HOME", "title": "Power for a home, in kWh"},
    {**DECIMALS, "symbol": "BTCEUR", "base_asset": "BTC", "quote_asset": "EUR"},
    {**DECIMALS, "symbol": "ETH-USD"},
)


@pytest.fixture(scope="module")
def order():
    """Reads a table with one order, and returns its quantity and its price."""
    matcher = Matcher()
    for command in VENUE:
        matcher.answer(Line(1, json.dumps(command).encode()))
    decimals = ExchangeDecimals(matcher.exchange)

    def order(names="quantity;price", cells="50;20", symbol="H13"):
        reader = OrderFileReader()
        (line,) = reader.feed(f"symbol;side;{names}\n{symbol};sell;{cells}\n".encode()) + reader.finish()
        line = with_decided_numbers(line, decimals)
        if line.text is None:
            raise InvalidCommandError(line.fault)
        command_from_json(line.text, generate_client_order_id=lambda: "x", decimals=decimals)
        return tuple(Decimal(json.loads(line.text)[field]) for field in ("quantity", "price"))

    return order


def test_common_number_and_unit_notations_are_parsed_in_orders(order):
    assert {text: order(cells=f"50;{text}")[1] for text in READ} == {text: Decimal(READ[text]) for text in READ}
    for text in (*NO_NUMBERS, *IN_OTHER_UNITS):
        with pytest.raises(InvalidCommandError, match="does not fit" if text in IN_OTHER_UNITS else "not a decimal"):
            order(cells=f"50;{text}")
    assert [(unit, asset, fits(unit, asset)) for unit, asset, _ in UNITS] == list(UNITS)


@pytest.mark.parametrize(
    ("symbol", "names"),
    [
        ("H13", "Quantity (MWh);Price (EUR/MWh)"),
        ("H13", "Volume [MW];Limit Price [€ / MWh]"),
        ("H13", "Quantity in MWh;Price in EUR per MWh"),
        ("H13", "qty_mwh;price_eur_mwh"),
        ("H13", "Size (contracts);Price €"),
        ("HOME", "Quantity (kWh);Price (EUR/kWh)"),
        ("BTCEUR", "Amount (BTC);Price (EUR/BTC)"),
        ("ETH-USD", "Amount(ETH);Price(USD)"),
    ],
)
def test_the_name_of_a_column_may_have_a_unit(order, symbol, names):
    assert order(names, symbol=symbol) == (50, 20)


def test_a_cell_may_repeat_the_unit_of_its_column(order):
    assert order("Qty (MWh);Price (EUR/MWh)", "50 MWh;-20,50 €/MWh") == (50, Decimal("-20.5"))


def test_a_currency_column_must_match_the_currency_of_the_instrument(order):
    assert order("Qty;Price;Currency", "50;20;EUR") == (50, 20)
    with pytest.raises(InvalidCommandError, match="price: the unit USD does not fit EUR"):
        order("Qty;Price;Currency", "50;20;USD")


@pytest.mark.parametrize(
    ("symbol", "names", "words"),
    [
        ("H13", "Quantity;Price (USD/MWh)", "price: the unit USD does not fit EUR"),
        ("H13", "Quantity;Price ($)", r"price: the sign \$ does not fit EUR"),
        ("H13", "Quantity;Price (ct/kWh)", "price: the unit ct does not fit EUR"),
        ("H13", "Quantity (kWh);Price", "H13 does not say that it counts in kWh"),
        ("H13", "Quantity;Price (EUR/kWh)", "H13 does not say that it counts in kWh"),
        ("H13", "Quantity (t);Price (EUR/MWh)", "numbers in MWh and in t"),
        ("H13", "Quantity (lots);Price", "does not say that it counts in lots"),
        ("H13", "Quantity (000);Price", "has an unknown unit"),
        ("HOME", "Quantity (MWh);Price", "the unit MWh does not fit HOME, which counts in kWh"),
        ("BTCEUR", "Amount (EUR);Price", "the unit EUR does not fit BTCEUR, which counts in BTC"),
        ("BTCEUR", "Amount (€);Price", "holds money, not a quantity"),
        ("ETH-USD", "Amount (USD);Price", "does not say that it counts in USD"),
        ("H13", "Volume;Price", "unknown column 'Volume'"),
    ],
)
def test_a_unit_that_does_not_fit_is_refused(order, symbol, names, words):
    with pytest.raises(InvalidCommandError, match=words):
        order(names, symbol=symbol)
