"""An audit follows the money through a log, and finds out if a balance is not what the events say."""

import pytest

from raftbook.cluster.offline import Audit, Replay, StoredNode, audit_to_json, movement_to_json
from raftbook.engine import Entry, Exchange, Run
from raftbook.vocabulary.commands import AddAsset, Deposit, RaiseLevel, SetCredit, Transfer, Withdraw
from raftbook.vocabulary.types import Cause, Number, Side
from tests.cluster.offline.written_node import ACME, WrittenNode, order
from tests.engine.determinism import logs, state_machine
from tests.engine.script_commands import parse_command
from tests.records.history.money_market import MoneyFlow

ONE = Number(1, 0)
BACKED = ACME._replace(base_asset="SHARE", quote_asset="USD", maker_fee=Number(-1, 1), taker_fee=Number(3, 1))


@pytest.fixture
def audited(tmp_path):
    """A node's log in which alice buys of bob; the first snapshot is from before the trade."""
    node = WrittenNode(tmp_path / "n1")
    node.enter(RaiseLevel(3), AddAsset("USD", 2), AddAsset("SHARE", 0), BACKED)
    node.enter(Deposit("alice", "USD", Number(1_000, 0), "d1"), Deposit("bob", "SHARE", Number(9, 0), "d1"))
    node.enter(Withdraw("alice", "USD", ONE, "w1"), Transfer("alice", "USD", Number(5, 1), "t1", "carol"))
    node.enter(SetCredit("carol", "USD", Number(2, 0)), Withdraw("carol", "USD", Number(99, 0), "w1"))
    node.snapshot()
    node.enter(order("s1", Side.SELL, 100, 2)._replace(account="bob"))
    node.enter(order("b1", Side.BUY, 101, 2), Deposit("alice", "USD", Number(1_000, 0), "d1"))
    yield node
    node.close()


def audit_of(node, after):
    """The replay, the audit, and every movement in it."""
    with StoredNode.open(node.folder) as stored:
        replay: Replay = stored.replay(after=after)
        audit = Audit(replay.state.exchange)
        movements = [movement for _, executions in replay for movement in audit.follow(executions)]
        audit.finish()
    assets = replay.state.exchange.assets
    return replay, audit, [movement_to_json(movement, assets) for movement in movements]


def test_an_audit_lists_deposits_withdrawals_and_the_movements_of_each_trade(audited):
    replay, audit, movements = audit_of(audited, after=0)
    told = [" ".join(str(value) for value in list(movement.values())[2:]) for movement in movements]
    assert told == [
        "alice USD 1000.00 1000.00 deposit d1",
        "bob SHARE 9 9 deposit d1",
        "alice USD -1.00 999.00 withdraw w1",
        "alice USD -0.50 998.50 transfer t1",
        "carol USD 0.50 0.50 transfer t1",
        "bob SHARE -2 7 trade 1 ACME",
        "alice SHARE 2 2 trade 1 ACME",
        "alice USD -200.00 798.50 trade 1 ACME",
        "bob USD 200.00 200.00 trade 1 ACME",
        "alice USD -0.60 797.90 fee 1 ACME",
        "fees USD 0.60 0.60 fee 1 ACME",
        "bob USD 0.20 200.20 fee 1 ACME",
        "fees USD -0.20 0.40 fee 1 ACME",
    ]
    found = audit_to_json(audit, replay.state.exchange)
    assert (found["orders"], found["trades"], found["problems"]) == (2, 1, [])
    usd = {"at_first": "0.00", "deposits": "1000.00", "withdrawals": "1.00", "balances": "999.00", "fees": "0.40"}
    share = {"at_first": "0", "deposits": "9", "withdrawals": "0", "balances": "9", "fees": "0"}
    assert found["assets"] == [{"asset": "USD", **usd}, {"asset": "SHARE", **share}]
    assert [(balance["account"], balance["asset"], balance["free"]) for balance in found["balances"]] == [
        ("alice", "SHARE", "2"),
        ("alice", "USD", "797.90"),
        ("bob", "SHARE", "7"),
        ("bob", "USD", "200.20"),
        ("carol", "USD", "2.50"),
        ("fees", "USD", "0.40"),
    ]


def test_an_audit_can_start_from_a_snapshot(audited):
    replay, audit, movements = audit_of(audited, after=4)
    assert {movement["cause"] for movement in movements} == {"trade", "fee"}
    [usd, _] = audit_to_json(audit, replay.state.exchange)["assets"]
    assert (usd["at_first"], usd["deposits"], usd["balances"]) == ("999.00", "0.00", "999.00")
    assert audit.problems == []


@pytest.mark.parametrize(
    ("fault", "problem"),
    [
        ("balance.amount += 1", "after entry 6, alice has {'SHARE': 2, 'USD': 79791}, but the events say"),
        ("balance.held = 10**9", "after entry 6, alice has less than nothing free of USD"),
        ("audit.flows['USD']['deposits'] += 1", "the balances of USD are not its deposits minus its withdrawals"),
    ],
)
def test_an_audit_finds_balances_that_disagree_with_the_events(audited, fault, problem):
    replay, audit, _ = audit_of(audited, after=0)
    balance = replay.state.exchange.registry.accounts["alice"].balances["USD"]
    exec(fault, {"audit": audit, "balance": balance})
    audit.finish()
    assert audit.problems[0].startswith(problem)


def test_an_audit_tracks_order_lists_and_fees_in_the_base_asset():
    exchange, flow = Exchange(feature_level=4), MoneyFlow(seed=2)
    audit = Audit(exchange)
    collected = 0
    for index, commands in enumerate([flow.instruments(), *([next(flow)] for _ in range(400))], 1):
        movements = audit.follow(exchange.apply(index, Entry(index, (Run(f"o{index}", 1, tuple(commands)),))))
        fees = [one for one in movements if (one.cause, one.asset) == ("fee", "COIN") and one.amount > 0]
        collected += sum(one.amount for one in fees)
        assert {(one.symbol, one.account) for one in fees} <= {("COIN", "venue"), ("CROSS", "alice")}
    audit.finish()
    assert (audit.problems, audit.order_count) == ([], exchange.registry.last_order_id)
    assert audit.flows["COIN"]["fees"] == collected > 0


@pytest.mark.parametrize(
    ("fault", "problem"),
    [
        ("", None),
        ("contract.collateral += 1", "POWER has a collateral of 1, but the events say 0"),
        ("contract.positions['alice'].quantity += 1", "what alice got for POWER does not fit its position"),
        ("contract.positions['bob'].quantity = 0", "what trade 2 closes for bob does not fit its position"),
    ],
)
def test_an_audit_checks_contract_positions_and_collateral_through_settlement(fault, problem):
    exchange = Exchange(feature_level=4)

    def apply(*lines):
        index = exchange.log_index + 1
        return exchange.apply(index, Entry(index, (Run(f"o{index}", 1, tuple(map(parse_command, lines))),)))

    apply(
        "asset USD decimals=2",
        "instrument POWER price_decimals=2 quantity_decimals=0 tick_size=0.01 lot_size=1 quote=USD floor=-5 cap=20",
        *(f"{account} deposits 100 USD ref=r" for account in ("alice", "bob", "carol")),
        *("alice buy 2 POWER @ -2 id=a", "bob sell 2 POWER @ -2 id=b"),
    )
    audit = Audit(exchange)
    (usd,) = audit_to_json(audit, exchange)["assets"]
    assert (usd["at_first"], usd["balances"], usd["collateral"]) == ("300.00", "250.00", "50.00")
    exec(fault, {"contract": exchange.books["POWER"].listing.contract})
    lines = ("bob buy 1 POWER @ 1 id=c", "carol sell 1 POWER @ 1 id=d", "status POWER halted", "settle POWER 0")
    movements = audit.follow(apply(*lines))
    audit.finish()
    if problem is None:
        assert audit.problems == []
        assert [(one.account, one.cause, one.amount) for one in movements] == [
            *(("bob", "trade", 1900), ("carol", "trade", -1900)),
            *(("alice", "settlement", 1000), ("bob", "settlement", 2000), ("carol", "settlement", 2000)),
        ]
    else:
        assert problem in audit.problems[0]


def test_an_audit_tracks_a_refund():
    exchange = Exchange(feature_level=8)
    audit = Audit(exchange)
    lines = (
        *("asset USD decimals=2", "question FOG answers quote=USD taker=2"),
        *(f"{account} deposits 100 USD ref=r" for account in ("alice", "bob")),
        *("alice buy 10 FOG @ 0.90 id=a", "bob sell 10 FOG @ 0.90 id=b", "question FOG refund"),
    )
    movements = audit.follow(exchange.apply(1, Entry(1, (Run("o", 1, tuple(map(parse_command, lines))),))))
    audit.finish()
    assert (audit.problems, audit.flows["USD"]["fees"]) == ([], 0)
    assert [(one.account, one.amount) for one in movements[-3:]] == [("alice", 900), ("bob", 102), ("fees", -2)]


def test_an_audit_resets_the_totals_of_an_asset_when_its_decimals_change():
    exchange, one = Exchange(closed_orders_kept=1, feature_level=4), Number(1, 0)
    audit = Audit(exchange)
    used = (AddAsset("OLD", 0), AddAsset("USD", 0), Deposit("a", "OLD", one, "in"), Withdraw("a", "OLD", one, "out"))
    forgetting = tuple(Deposit("b", "USD", one, f"r{number}") for number in range(50))
    audit.follow(exchange.apply(1, Entry(0, (Run("first", 1, used),))))
    audit.follow(exchange.apply(2, Entry(10**17, (Run("later", 1, (*forgetting, AddAsset("OLD", 2))),))))
    assert audit_to_json(audit, exchange)["assets"][0]["deposits"] == "0.00"


@pytest.mark.wide
def test_an_audit_finds_no_discrepancy_after_trade_corrections_and_dividends():
    """The log is drawn from tests/engine/adjustment_flow.py. A new audit also begins in the middle of it."""
    (log,) = (log for log in logs() if log.name == "level-7-adjustments")
    machine = state_machine(log.closed_orders_kept)
    audits, moved = [Audit(machine.exchange)], []
    for index, raw in enumerate(log.raw_entries, 1):
        executions = machine.apply(index, raw)
        first, *_ = (audit.follow(executions) for audit in audits)
        moved += first
        if any(one.explanation for one in first):
            audits[0].finish()
        if index == len(log.raw_entries) // 2:
            audits.append(Audit(machine.exchange))
    for audit in audits:
        audit.finish()
        assert audit.problems == []
    assert {one.cause for one in moved} > {cause.label for cause in Cause} - {"refund"}  # Level 7 has no refunds.
    instruments = machine.exchange.instruments
    assert {instruments[one.symbol].is_contract for one in moved if one.cause == "trade_correction"} == {True, False}
