# Compiled with mypyc.
"""Lists of transfers, which run all their legs or none (rules 83 and 86).

The legs first change only balances, and a refused list takes that back. Holds, references and events follow once all
legs have passed.
"""

from typing import TYPE_CHECKING, Final, final

from raftbook.engine.instrument.amounts import Refusal
from raftbook.engine.ledger.funds import units_of
from raftbook.engine.ledger.holds import (
    balance_of,
    captured,
    change_hold,
    expiry_has_passed,
    freed,
    payment_of,
    units_to_capture,
)
from raftbook.engine.ledger.references import DUPLICATE, NEW, accept, look_up, refuse_new, refuse_used
from raftbook.engine.ledger.transfers import move, units_to_move
from raftbook.vocabulary.codes import TRANSFER_LIST_DONE
from raftbook.vocabulary.references import terms_of_list
from raftbook.vocabulary.types import HoldStatus, LegType, Reason, TransferType

if TYPE_CHECKING:
    from raftbook.engine.book.account import Account
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import TransferList
    from raftbook.vocabulary.records import HoldRecord, Leg
    from raftbook.vocabulary.snapshot_rows import IdempotencyRecord

_PAYMENTS: Final = {LegType(op): op for op in TransferType}


@final
class _Step:
    """What a leg has done. It has paid `units`, which may be 0. A leg on a hold has that hold before and after it."""

    __slots__ = ("account", "after", "asset", "before", "op", "to_account", "units")

    def __init__(self, op: TransferType, account: str, asset: str, units: int, to_account: str | None) -> None:
        self.op, self.account, self.asset, self.units, self.to_account = op, account, asset, units, to_account
        self.before: HoldRecord | None = None
        self.after: HoldRecord | None = None


def transfer_list(state: State, command: TransferList) -> None:
    """Runs all legs in their order, or none. O(legs x log holds)."""
    asked = state.reference_row(command.account, command.reference, terms_of_list(command.legs))
    finding = look_up(state, command, asked)
    if finding is NEW:
        steps = _run(state, command.legs)
        if isinstance(steps, Refusal):
            refuse_new(state, asked, steps)
        else:
            _conclude(state, command, asked, steps, is_duplicate=False)
            accept(state, command, asked)
    elif finding is DUPLICATE and (earlier := _earlier_steps(state, command.legs)) is not None:
        _conclude(state, command, asked, earlier, is_duplicate=True)
    else:
        refuse_used(state, finding, asked)


def _run(state: State, legs: tuple[Leg, ...]) -> list[_Step] | Refusal:
    steps: list[_Step] = []
    opened: list[Account] = []
    holds: dict[tuple[str, str], HoldRecord] = {}
    for leg in legs:
        step = _pay(state, leg, opened) if leg.hold is None else _act_on_hold(state, leg, leg.hold, holds, opened)
        if isinstance(step, Refusal):
            for done in reversed(steps):
                _take_back(state, done)
            for account in opened:
                account.balances.clear()  # The registry drops only accounts without balances.
            return Refusal(step.reason, f"leg {len(steps) + 1} of {len(legs)}, for {leg.account}: {step.detail}")
        steps.append(step)
    return steps


def _pay(state: State, leg: Leg, opened: list[Account]) -> _Step | Refusal:
    op, asset, amount = _PAYMENTS[leg.op], leg.asset, leg.amount
    assert asset is not None
    assert amount is not None
    units = units_to_move(state, op, leg.account, asset, amount) if amount.mantissa else units_of(state, asset, amount)
    if isinstance(units, Refusal):
        return units
    if units:
        _note_if_new(state, leg.to_account or leg.account, opened)
        move(state, op, leg.account, asset, units, leg.to_account)
    return _Step(op, leg.account, asset, units, leg.to_account)


def _act_on_hold(
    state: State, leg: Leg, reference: str, holds: dict[tuple[str, str], HoldRecord], opened: list[Account]
) -> _Step | Refusal:
    """Runs a capture, release or extend. `holds` has the holds as the earlier legs have left them."""
    hold = holds.get((leg.account, reference)) or state.open_holds.get(leg.account, reference)
    if hold is None or hold.status is not HoldStatus.OPEN:
        detail = f"the account has no open hold {reference}; look the hold up to see whether it has ended"
        return Refusal(Reason.HOLD_NOT_OPEN, detail)
    step = _Step(payment_of(hold), hold.account, hold.asset, 0, hold.to_account)
    if leg.expire_time is not None:
        if hold.due_time is None:
            return Refusal(Reason.HOLD_NEVER_EXPIRES, f"the hold {reference} has no expiry, so it needs no extend")
        if leg.expire_time <= state.writer.time:
            return expiry_has_passed(state, leg.expire_time)
        changed = hold._replace(expires_at=leg.expire_time)
    elif leg.op is LegType.RELEASE:
        changed = freed(state, hold, HoldStatus.RELEASED)
    else:
        units = units_to_capture(state, hold, leg.amount)
        if isinstance(units, Refusal):
            return units
        _note_if_new(state, hold.to_account or hold.account, opened)
        step.units, changed = units, captured(state, hold, units, keeps_rest=bool(leg.keep_rest))
    step.before, step.after = hold, changed
    holds[leg.account, reference] = changed
    return step


def _note_if_new(state: State, name: str, opened: list[Account]) -> None:
    if not (account := state.registry.account(name)).balances:
        opened.append(account)


def _take_back(state: State, step: _Step) -> None:
    """Restores the balances. The leg may have repaid a debt, which then has to be noted again."""
    funds = state.funds
    if step.units:
        move(state, step.op, step.account, step.asset, -step.units, step.to_account)
        payee = state.registry.account(step.to_account or step.account)
        funds.note_debt(payee.name, step.asset, funds.balance(payee, step.asset))
    if step.before is not None and step.after is not None:
        balance = balance_of(state, step.before)
        balance.held += step.before.held_units - step.after.held_units
        funds.note_debt(step.account, step.asset, balance)


def _earlier_steps(state: State, legs: tuple[Leg, ...]) -> list[_Step] | None:
    """Returns the steps that a copy shows, or None if no such list can have been accepted.

    A list with a leg on a hold shows none, since its terms do not say what a capture has paid.
    """
    steps: list[_Step] = []
    for leg in legs:
        if leg.hold is not None or leg.asset is None or leg.amount is None:
            return []
        units = units_of(state, leg.asset, leg.amount)
        if isinstance(units, Refusal):
            return None
        steps.append(_Step(_PAYMENTS[leg.op], leg.account, leg.asset, units, leg.to_account))
    return steps


def _conclude(
    state: State, command: TransferList, asked: IdempotencyRecord, steps: list[_Step], *, is_duplicate: bool
) -> None:
    """Changes the holds, and writes the events."""
    writer, is_plain = state.writer, len(steps) > 0
    for place, step in enumerate(steps):
        before, after = step.before, step.after
        if step.units:
            amount = step.units, state.funds.assets[step.asset].decimals
            terms = step.op, step.account, step.asset, amount, command.reference, step.to_account
            writer.transferred(
                *terms,
                duplicate=is_duplicate,
                list_account=command.account,
                leg=place + 1,
                leg_count=len(steps),
                captured=None if before is None else True,
                hold_reference=None if before is None else before.reference,
            )
            if not is_duplicate:
                state.references.note_use(step.asset)
        if before is not None and after is not None:
            change_hold(state, before, after)
        is_plain = is_plain and before is None and step.units > 0
    if not is_plain:  # A history cannot rebuild the terms of such a list from the events of its legs.
        writer.changed(TRANSFER_LIST_DONE, command.account, command.reference, asked.terms, is_duplicate)
