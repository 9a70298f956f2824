"""Commands that the order flow never generates: mistakes of traders and operators, and commands about keys."""

from random import Random
from typing import Final

from raftbook.extras.simulator.workload import MONEY
from raftbook.vocabulary import commands
from raftbook.vocabulary.commands import Command, NewOrder
from raftbook.vocabulary.types import MAX_INTEGER, IfReached, Number, OrderType, Peg, Role, Side, TimeInForce

_ONE: Final = Number(1, 0)
_ODD: Final = commands.AddInstrument("ODD", 2, 1, Number(5, 2), _ONE, max_notional=Number(1_000, 0))
"""An instrument with a tick of 0.05 and a lot of 1, so that a number can have valid decimals and still be refused."""
_CONTRACTS: Final = ("POWER-1", "POWER-2", "POWER-3")
"""The first contract symbols that venue_workload.py creates."""


def mistake(draw: Random, account: str, name: str) -> Command:
    """Returns a random command, most often an invalid one. `name` is an unused client order id or reference."""
    order = NewOrder(_ODD.symbol, account, name, draw.choice(tuple(Side)), OrderType.LIMIT, TimeInForce.GTC, _ONE, _ONE)
    key_id = f"key{draw.randrange(2):05}"
    key = commands.CreateKey(key_id, account, Role.ADMIN, ("*",), key_id.rjust(42, "A") + "A")
    choices: tuple[Command, ...] = (
        *(_ODD,) * 4,
        order,
        *(order._replace(client_order_id="the-same", quantity=Number(units, 0)) for units in (3, 4, 5)),
        order._replace(symbol="NONE"),
        order._replace(symbol="ACME", price=Number(100, 0)),
        order._replace(price=Number(1_001, 3)),
        order._replace(price=Number(101, 2)),
        order._replace(quantity=Number(101, 2)),
        order._replace(quantity=Number(15, 1)),
        order._replace(quantity=Number(2_000, 0)),
        order._replace(quantity=Number(MAX_INTEGER, 0)),
        order._replace(quantity=Number(500, 0), display_quantity=_ONE),
        order._replace(client_order_id="the-same", quantity=Number(draw.randint(1, 2), 0)),
        order._replace(price=None, peg=draw.choice(tuple(Peg))),
        order._replace(order_type=OrderType.STOP_LIMIT, stop_price=_ONE, if_reached=IfReached.REFUSE),
        commands.ReplaceOrder(account, None, "the-same", None, Number(0, 0)),
        _ODD._replace(symbol="WRONG", tick_size=Number(1, 3)),
        commands.SetFees(_ODD.symbol, _ONE),
        commands.SetLimits(_ODD.symbol),
        commands.SetSchedule(_ODD.symbol, end_time=1),
        commands.ClearBook("NONE"),
        *(commands.Settle(symbol, Number(0, 0)) for symbol in (_ODD.symbol, *_CONTRACTS)),
        *(order._replace(symbol=symbol, price=Number(900, 0)) for symbol in _CONTRACTS),
        commands.Deposit(account, "NONE", _ONE, name),
        commands.SetCredit(account, draw.choice((MONEY, "NONE")), Number(0, 0)),
        commands.Tick(not_after=1),
        *(key,) * 2,
        key._replace(accounts=(account,), key_id="wrongkey", public_key="B" * 42 + "A"),
        *(commands.RevokeKey(key_id),) * 2,
    )
    return draw.choice(choices)
