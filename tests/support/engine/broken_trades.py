"""Trades of a contract, and corrections of them."""

from raftbook.engine import CorrectTrade, Exchange, with_other_trades, with_trade
from tests.engine.script_commands import parse_command
from tests.tape.venue import ACME

CONTRACT = (
    "asset USD decimals=0",
    f"{ACME} quote=USD floor=-5 cap=5",
    *(f"{name} deposits 99 USD ref=r" for name in ("ann", "bob", "cat")),
)


def correction(exchange, trades, place):
    """With the terms that a node adds."""
    instrument = exchange.instruments["ACME"]
    command = with_trade(CorrectTrade(trades[place].trade_id, "mistyped"), trades[place], instrument)
    return with_other_trades(command, instrument, trades[place - 1] if place else None, trades[-1])


def trade_at(price, name):
    return [parse_command(f"{who} 1 ACME @ {price} id={name}") for who in ("ann sell", "bob buy")]


def traded(prices, level=7, setup=(ACME,)):
    exchange = Exchange(feature_level=level)
    assert all(exchange.submit(parse_command(line)).accepted for line in setup)
    orders = [order for name, price in enumerate(prices) for order in trade_at(price, name)]
    return exchange, [trade for order in orders for trade in exchange.submit(order).trades]
