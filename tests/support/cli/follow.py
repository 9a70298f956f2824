"""Runs `raftbook follow` on a venue with a past, and holds the queries that the manual shows."""

import re

from typer.testing import CliRunner

from cli.main import app
from raftbook.engine import CorrectSettlement, Number, PayDividend
from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from tests.support.contracts import CONTRACTS, RACE, trade
from tests.support.money import MONEY, take_back

SELL = {"op": "new", "symbol": "SPOT", "account": "bob", "side": "sell", "quantity": "1"}
PAST = (
    *MONEY,
    {"op": "deposit", "account": "bob", "asset": "USD", "amount": "50", "reference": "');DROP/**/TABLE/**/trades;--"},
    *({**SELL, "price": f"10.{cents}"} for cents in range(11, 17)),
    {**SELL, "account": "alice", "side": "buy", "price": "11", "quantity": "7", "time_in_force": "ioc"},
    {"op": "transfer", "account": "alice", "to_account": "bob", "asset": "USD", "amount": "0.1", "reference": "t"},
    CONTRACTS[1],
    *trade("RAIN", "0.25", "8"),
    {"op": "set_status", "symbol": "RAIN", "status": "halted"},
    {"op": "settle", "symbol": "RAIN", "price": "1"},
)
BETS = (
    {**RACE, "taker_fee": "2"},
    *trade("RACE-ANN", "0.30", "10"),
    *trade("RACE-CAT", "0.40", "10"),
    {"op": "set_status", "symbol": "RACE-CAT", "status": "halted"},
    {"op": "settle", "symbol": "RACE-CAT", "price": "0"},
)
REFUND = {"op": "refund_question", "question": "RACE"}
MANUAL = (PROJECT_FOLDER / "docs/operating/database.md").read_text()
VOLUME, FEES, PROOF, LAST_HOUR = re.findall(r"```sql\n(.*?)```", MANUAL, re.DOTALL)


def follow(url, file, *more):
    return CliRunner().invoke(app, ["history", "follow", str(file), "--once", "--url", url, "-o", "json", *more])


def adjust(node):
    """Trade 8 has moved no money."""
    take_back(node, 2, "=1+1")
    take_back(node, 8)
    node.execute(CorrectSettlement("RAIN", Number(9, 1), "007"), PayDividend("COIN", Number(5, 1), "USD", "bob", "q1"))
