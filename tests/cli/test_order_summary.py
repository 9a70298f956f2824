"""On a terminal, the commands that trade say in a few lines what happened."""

import re
import sys

import pytest

from cli.main import app
from tests.cli.served_node import served_node

SCRIPTS = {
    "trades": """
$ submit sell 10 ACME @ 100 --account bob
bob's order to sell 10 ACME at 100.00 is in the book (order 1)
$ submit buy 4 ACME @ 100 --account alice --client-order-id a
alice bought 4 ACME at 100.00 (order 2, filled)
$ submit buy 4 ACME @ 100 --account alice --client-order-id a
duplicate: this order was sent before, and counts only once
alice's order to buy 4 ACME at 100.00 is filled (order 2)
  in all, it has bought 4 ACME at an average of 100.00
$ submit sell 2 ACME @ 101 --account bob --display-quantity 1
bob's order to sell 2 ACME at 101.00 is in the book (order 3)
  displays 1 at a time
$ submit buy 12 ACME @ 101 --account alice
alice bought 8 ACME at an average of 100.25 (order 4, partly filled)
  the remainder of 4 is in the book at 101.00
$ submit sell 2 ACME @ 102 --account bob
bob's order to sell 2 ACME at 102.00 is in the book (order 5)
$ replace --order-id 4 --account alice --price 102
replaced: alice's order to buy 12 ACME at 102.00 is in the book (order 4)
  in all, it has bought 10 ACME at an average of 100.60, 2 of them just now
  the remainder of 2 is in the book at 102.00
$ submit sell 1 ACME @ 102 --account alice --self-trade-prevention decrement_and_cancel
alice's order to sell 1 ACME at 102.00 was canceled (order 6)
  reason: self_trade: prevented by order 4
order 4 was changed to a quantity of 11
  reason: self_trade: prevented by order 6
$ submit sell 1 ACME @ 102 --account alice --self-trade-prevention cancel_oldest
alice's order to sell 1 ACME at 102.00 is in the book (order 7)
also canceled: the rest of alice's order to buy 11 ACME at 102.00 (order 4)
  reason: self_trade: prevented by order 7
$ submit buy 3 ACME @ 1.001
refused: price_too_precise: price may have at most 2 decimals
$ positions
No positions. This command lists only contracts.
See `raftbook balances` for assets, and `raftbook fills` for trades.
""",
    "lists": """
$ submit buy 3 ACME @ 90 --stop-loss 80 --account bob
bob's order to buy 3 ACME at 90.00 is in the book (order 1)
bob's market order to sell 3 ACME waits for its entry (order 2)
  stop price 80.00
$ cancel --order-id 1 --account bob
bob's order to buy 3 ACME at 90.00 was canceled (order 1)
also canceled: bob's market order to sell 3 ACME (order 2)
$ submit buy 1 ACME @ 90 --stop-loss 80 --account bob
bob's order to buy 1 ACME at 90.00 is in the book (order 3)
bob's market order to sell 1 ACME waits for its entry (order 4)
  stop price 80.00
$ submit buy 2 ACME @ 80 --account carol
carol's order to buy 2 ACME at 80.00 is in the book (order 5)
$ submit sell 2 ACME @ 80 --account alice
alice sold 2 ACME at an average of 85.00 (order 6, filled)
also activated: bob's market order to sell 1 ACME (order 4)
also triggered: bob's market order to sell 1 ACME (order 4)
also traded: 1 ACME at 80.00 (orders 5 and 4)
""",
}


@pytest.fixture
def shown(capsys, monkeypatch):
    """Runs a command against a node, and returns what a terminal shows, without colours."""

    def run(line):
        monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
        app([*line.split(), "--url", url], standalone_mode=False)
        return re.sub(r"\x1b\[[0-9;]*m", "", "".join(capsys.readouterr()))

    monkeypatch.setenv("COLUMNS", "80")
    with served_node() as url:
        yield run


@pytest.mark.parametrize("name", SCRIPTS)
def test_on_a_terminal_trading_commands_print_a_short_summary(name, shown):
    for step in SCRIPTS[name].split("$ ")[1:]:
        command, _, expected = step.partition("\n")
        assert shown(command) == expected


def test_the_fees_of_an_order_are_added_up(shown):
    spec = "XU,price_decimals=2,quantity_decimals=0,base_asset=X,quote_asset=USD"
    for line in (
        "asset add USD --decimals 4",
        "asset add X --decimals 0",
        f"instrument add {spec} --maker 0.05 --taker 0.1 --fee-account f",
        "deposit 1000 USD --account alice",
        "deposit 10 X --account bob",
    ):
        assert shown(line).startswith("accepted")
    for quantity in (2, 3):
        shown(f"submit sell {quantity} XU @ 10 --account bob")
    assert shown("submit buy 7 XU --type market --account alice").splitlines() == [
        "alice bought 5 XU at 10.00 (order 3, partly filled)",
        "  the remainder of 2 was canceled",
        "  reason: no_liquidity",
        "  fee: 0.0500",
    ]
    shown("submit sell 1 XU @ 10 --account bob")
    spent = shown("submit --side buy --symbol XU --spend 50 --type market --account alice")
    assert "the remainder of its amount was canceled" in spent


def test_a_pending_order_shows_the_id_for_sending_it_again(shown):
    (option,) = re.findall(r"--client-order-id cli-\w+", shown("submit buy 1 ACME @ 1 --wait pending"))
    assert shown(f"submit buy 1 ACME @ 1 {option}").startswith("duplicate")


def test_explicit_table_output_shows_the_full_report(shown):
    assert re.match(r"accepted at log index .*order accepted", shown("submit buy 1 ACME @ 1 -o table"), re.DOTALL)
