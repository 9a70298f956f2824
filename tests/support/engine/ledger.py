"""Random commands that move money."""

from random import Random

from raftbook.engine import (
    AccountStatus,
    AddAsset,
    CorrectPayment,
    Deposit,
    Hold,
    HoldEvent,
    Leg,
    Number,
    RaiseLevel,
    SetAccountLimits,
    SetAccountStatus,
    SetCredit,
    TransferEvent,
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
