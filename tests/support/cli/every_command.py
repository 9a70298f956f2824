"""A line that runs for each command."""

import json

import typer

from cli.main import app
from tests.client.commands import new

SPEC = "EXTRA,price_decimals=2,quantity_decimals=0"
ORDER = ("--symbol", "ACME", "--side", "buy", "--quantity", "1", "--price", "1")
HOLD = {"op": "hold", "account": "alice", "asset": "USD", "amount": "1", "reference": "open"}
AT_A_NODE = {
    "submit": (*ORDER, "--client-order-id", "a1"),
    "submit --dry-run": (*ORDER, "--client-order-id", "a7"),
    "submit --file lines": (),
    "submit --dry-run --resume --file lines": (),
    "replace": ("--client-order-id", "a1", "--quantity", "2"),
    "orders": (),
    "book": ("ACME",),
    "trades": ("ACME",),
    "instruments": (),
    "watch": ("ACME", "--no-follow"),
    "top": ("--interval", "0.01"),
    "verify": (),
    "cluster status": (),
    "cluster transfer-leader": ("n1",),
    "cluster upgrade": (),
    "cluster voters": (),
    "account list": (),
    "fix sessions": (),
    "account create": ("carol", "--role", "trade", "--accounts", "carol"),
    "instrument add": (SPEC,),
    "instrument status": ("EXTRA", "auction"),
    "instrument uncross": ("EXTRA",),
    "instrument list": ("--all",),
    "instrument attention": (),
    "instrument limits": ("EXTRA", "--max-quantity", "5"),
    "instrument clear": ("EXTRA",),
    "instrument halt": ("EXTRA",),
    "instrument resume": ("EXTRA",),
    "instrument schedule": ("EXTRA",),
    "positions": (),
    "correct list": (),
    "question list": (),
    "money": (),
    "account show": ("carol",),
    "account limits": ("carol",),
    "account credit": ("carol", "USD", "500"),
    "account block": ("carol",),
    "account unblock": ("carol",),
    "asset add": ("EUR", "--decimals", "4"),
    "asset list": (),
    "deposit": ("100", "USD", "--account", "carol"),
    "transfer": ("40", "USD", "--account", "carol", "--to", "dave"),
    "withdraw": ("60", "USD", "--account", "carol"),
    "transfer-list": ("deposit 2 USD", "carol transfer 1 USD to dave", "--account", "carol"),
    "hold": ("1", "USD", "--account", "carol", "--reference", "h1"),
    "holds": (),
    "capture": ("--account", "carol", "--reference", "h1"),
    "release": ("--account", "alice", "--reference", "open"),
    "transfers": ("--account", "carol", "--reference", "h1"),
    "payment": ("h1", "--account", "carol"),
    "balances": (),
    "fills": ("--account", "default"),
    "settlements": (),
    "history export": ("/dev/null",),
    "instrument fees": ("SPOT", "--maker", "0.05", "--taker", "0.1"),
    "cancel-after": ("60", "--account", "carol"),
    "cancel": ("--client-order-id", "a1"),
    "cancel-all": ("--account", "default"),
    "cluster add-node": ("n4", "--peer-address", "127.0.0.1:7104", "--api-address", "127.0.0.1:8104"),
    "cluster promote": ("n4",),
}
"""In this order, at one node."""
LINE = json.dumps(new("f1")) + "\n"


def commands(group=None, path=()):
    """(words, command) of every command that does something."""
    group = group or typer.main.get_command(app)
    for name, command in group.commands.items():
        if hasattr(command, "commands"):
            yield from commands(command, (*path, name))
        else:
            yield " ".join((*path, name)), command
