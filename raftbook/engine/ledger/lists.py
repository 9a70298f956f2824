# Compiled with mypyc.
"""Lists of transfers, which run all their legs or none (rule 83)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftbook.engine.instrument.amounts import Refusal
from raftbook.engine.ledger.funds import units_of
from raftbook.engine.ledger.references import DUPLICATE, NEW, accept, look_up, refuse_new, refuse_used
from raftbook.engine.ledger.transfers import move, units_to_move
from raftbook.vocabulary.codes import TRANSFERRED
from raftbook.vocabulary.references import terms_of_list

if TYPE_CHECKING:
    from raftbook.engine.state.account import Account
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import TransferList
    from raftbook.vocabulary.records import Leg
    from raftbook.vocabulary.snapshot_rows import AnsweredTransfer


def transfer_list(state: State, command: TransferList) -> None:
    """Runs all legs in their order, or none. O(legs)."""
    asked = state.reference_row(command.account, command.reference, terms_of_list(command.legs))
    finding = look_up(state, command, asked)
    if finding is NEW:
        if (refusal := _run_list(state, command, asked)) is not None:
            refuse_new(state, asked, refusal)
    elif not (finding is DUPLICATE and _repeat_list(state, command)):
        refuse_used(state, finding, asked)


def _run_list(state: State, command: TransferList, asked: AnsweredTransfer) -> Refusal | None:
    moved: list[int] = []
    opened: list[Account] = []
    for leg in command.legs:
        units = units_to_move(state, leg.op, leg.account, leg.asset, leg.amount)
        if isinstance(units, Refusal):
            for place in range(len(moved) - 1, -1, -1):
                _take_back(state, command.legs[place], moved[place])
            for account in opened:
                account.balances.clear()  # The registry drops only accounts without balances.
            return Refusal(
                units.reason, f"leg {len(moved) + 1} of {len(command.legs)}, for {leg.account}: {units.detail}"
            )
        if not (payee := state.registry.account(leg.to_account or leg.account)).balances:
            opened.append(payee)
        move(state, leg.op, leg.account, leg.asset, units, leg.to_account)
        moved.append(units)
    for leg in command.legs:
        state.references.note_use(leg.asset)
    accept(state, command, asked)
    _tell_legs(state, command, moved, False)
    return None


def _take_back(state: State, leg: Leg, units: int) -> None:
    move(state, leg.op, leg.account, leg.asset, -units, leg.to_account)
    payee = state.registry.account(leg.to_account or leg.account)
    state.funds.note_debt(payee.name, leg.asset, state.funds.balance(payee, leg.asset))  # The leg may have repaid one.


def _repeat_list(state: State, command: TransferList) -> bool:
    amounts = [units_of(state, leg.asset, leg.amount) for leg in command.legs]
    moved = [units for units in amounts if not isinstance(units, Refusal)]
    if len(moved) < len(amounts):
        return False
    _tell_legs(state, command, moved, True)
    return True


def _tell_legs(state: State, command: TransferList, moved: list[int], is_duplicate: bool) -> None:
    for place, leg in enumerate(command.legs):
        amount = moved[place], state.funds.assets[leg.asset].decimals
        terms = leg.op, leg.account, leg.asset, amount, command.reference, leg.to_account
        state.writer.changed(TRANSFERRED, *terms, is_duplicate, command.account, place + 1, len(moved))
