"""Payments, lists and holds beside the oracle, with a table of 50 references and a history that lags."""

from collections import Counter
from random import Random

import pytest

from raftbook.engine import (
    AccountStatus,
    AddAsset,
    CorrectPayment,
    Deposit,
    Exchange,
    Hold,
    HoldEvent,
    Leg,
    Number,
    RaiseLevel,
    SetAccountLimits,
    SetAccountStatus,
    SetCredit,
    TransferEvent,
    TransferList,
    TransferListEvent,
    WaiveReferences,
    Withdraw,
)
from raftbook.extras.simulator.ledger_workload import LedgerFlow
from raftbook.extras.simulator.workload import MONEY, MONEY_DECIMALS
from raftbook.extras.simulator.world.payments import wrong_payments
from raftbook.vocabulary.commands import OF_MONEY
from raftbook.vocabulary.references import terms_of_hold, terms_of_list, terms_of_transfer
from raftbook.vocabulary.types import DAY_NS, SECOND_NS, TRANSFERS_KEPT_NS, LegType
from tests.engine.side_by_side import SideBySide
from tests.support.effort import tries

ACCOUNTS = ("ann", "bob")
ONE = Number(1, 0)


def searched(command, history, up_to, now):
    """The command as a node logs it whose history reaches the log index `up_to`."""
    command, name = command._replace(searched_index=up_to), (command.account, command.reference)
    for events in history:
        last = events[-1]
        if last.log_index > up_to or now > last.timestamp + TRANSFERS_KEPT_NS or getattr(last, "duplicate", True):
            continue
        ended = [
            one.hold for one in events if isinstance(one, HoldEvent) and one.hold.ended_at and one.hold[:2] == name
        ]
        if ended:
            hold = {"hold": ended[0]} if "hold" in command._fields else {}
            command = command._replace(found_terms=terms_of_hold(ended[0]), **hold)
        elif isinstance(last, TransferListEvent) and (last.account, last.reference) == name:
            command = command._replace(found_terms=last.terms)
        elif isinstance(last, TransferEvent) and (last.list_account or last.account, last.reference) == name:
            legs = [Leg(LegType(one.op), one.account, one.asset, one.amount, one.to_account) for one in events]
            single = terms_of_transfer(last.op, last.asset, last.amount, last.to_account)
            command = command._replace(found_terms=terms_of_list(legs) if last.leg else single)
    return command


def of_the_operator(draw, step):
    account, amount = draw.choice(ACCOUNTS), Number(draw.choice((0, 5, 50)), 0)
    return draw.choice(
        [
            SetAccountStatus(account, draw.choice((AccountStatus.BLOCKED, *[AccountStatus.ACTIVE] * 9))),
            SetAccountLimits(None, draw.choice((0, 0, 2)), None),
            SetCredit(account, MONEY, amount),
            CorrectPayment(MONEY, Number(30, 0), account, "bank", f"fine-{step}", "A fine.", allow_debt=True),
            AddAsset(MONEY, 0),
        ]
    )


def ledger_life(seed):
    draw, both = Random(seed), SideBySide(closed_orders_kept=1, through_bytes=seed % 2 == 1)
    flows, now, history = [LedgerFlow(draw, account) for account in ACCOUNTS], 1, []
    before = [draw.choice((Deposit, Withdraw))("ann", MONEY, Number(n, 0), f"pay-{n}") for n in range(2, 40)]
    for command in (RaiseLevel(8), AddAsset(MONEY, MONEY_DECIMALS), *before, RaiseLevel(9)):
        history += [one.events for one in both.apply(now, [command])]
    for step in range(600):
        now += draw.choices((0, SECOND_NS, 16 * DAY_NS), (150, 150, 1))[0]
        flow = draw.choice(flows)
        command = of_the_operator(draw, step) if draw.random() < 0.05 else flow.command(now, 9 if step < 130 else 10)
        command = RaiseLevel(10) if step == 150 else command
        if isinstance(command, OF_MONEY) and draw.random() < 0.95:
            up_to = max(0, both.exchange.log_index - draw.choices((0, 30, 300), (8, 4, 1))[0])
            command = searched(command, history, up_to, now)
        if not isinstance(command, WaiveReferences):  # It would excuse a payment that counts twice.
            for execution in both.apply(now, [command]):
                is_expiry = execution.sequence == 0
                history += [(event,) for event in execution.events] if is_expiry else [execution.events]
        if step % 20 == 0:
            both.exchange.check()
            both.assert_equal_state()
            both.restore()
    assert [*wrong_payments(history)] == []
    both.apply(now, [WaiveReferences(), SetAccountLimits(None, 1, None), Deposit("cat", MONEY, ONE, "d", None, 10**6)])
    both.apply(now, [Hold("cat", MONEY, Number(1, 1), name, searched_index=10**6) for name in "ab"])
    return both.reached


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
