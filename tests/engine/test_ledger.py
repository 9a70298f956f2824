"""Payments, lists and holds beside the oracle, with a table of 50 references and a history that lags."""

from collections import Counter

import pytest

from raftbook.engine import (
    AddAsset,
    Deposit,
    Exchange,
    Leg,
    Number,
    TransferList,
    Withdraw,
)
from raftbook.extras.simulator.workload import MONEY
from raftbook.vocabulary.types import LegType
from tests.support.effort import tries
from tests.support.engine.ledger import ONE, ledger_life


def test_no_payment_counts_twice_though_the_exchange_forgets_young_references():
    reached = ledger_life(1) + ledger_life(2)
    wanted = [
        *(f"transfer_rejected: {reason}" for reason in ("too_many_transfers", "duplicate_reference")),
        *(f"transfer_rejected: {reason}" for reason in ("hold_not_open", "hold_never_expires", "expired")),
        *("hold_rejected: captured_in_parts", "transfer_list_done"),
        *(f"hold_rejected: {reason}" for reason in ("unknown_hold", "hold_ended", "quantity_too_large")),
    ]
    assert [name for name in wanted if not reached[name]] == []


def test_refused_payments_leave_no_accounts_in_memory():
    exchange = Exchange(feature_level=9)
    exchange.submit(AddAsset(MONEY, 0))
    exchange.submit(Deposit("ann", MONEY, Number(5, 0), "first"))
    for account in ("ann", "new"):
        legs = Leg(LegType.DEPOSIT, account, MONEY, ONE), Leg(LegType.TRANSFER, account, MONEY, ONE, "bob")
        exchange.submit(TransferList(account, "list", (*legs, Leg(LegType.WITHDRAW, "cat", MONEY, ONE))))
    exchange.submit(Withdraw("bob", MONEY, ONE, "out"))
    exchange.registry.drop_idle_accounts()
    assert [*exchange.registry.accounts] == ["ann"]
    assert [one.balance for one in exchange.balances()] == [Number(5, 0)]
    exchange.check()


@pytest.mark.campaign
@pytest.mark.parametrize("seed", range(3, 3 + tries(10)))
def test_engine_matches_oracle_on_payments_for_many_seeds(seed):
    assert Counter(ledger_life(seed))["hold_changed"]
