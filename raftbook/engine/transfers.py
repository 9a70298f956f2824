# Compiled with mypyc.
"""Deposits, withdrawals and transfers, alone or in a list that runs all or none (rules 22 and 83)."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from raftbook.engine.funds import TOO_MUCH, amount_text, units_of
from raftbook.engine.instrument.amounts import Refusal
from raftbook.engine.references import answer_once
from raftbook.vocabulary.codes import TRANSFERRED
from raftbook.vocabulary.commands import Deposit, Transfer, TransferList, Withdraw
from raftbook.vocabulary.references import terms_of_list
from raftbook.vocabulary.snapshot_rows import AnsweredTransfer
from raftbook.vocabulary.types import DEBTS_LEVEL, LEDGER_LEVEL, MAX_INTEGER, Number, Reason, TransferType

if TYPE_CHECKING:
    from raftbook.engine.state.account import Account
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.records import Leg

_DEPOSIT: Final = TransferType.DEPOSIT
_WITHDRAW: Final = TransferType.WITHDRAW
_TYPES: Final = {Deposit: _DEPOSIT, Withdraw: _WITHDRAW, Transfer: TransferType.TRANSFER}
_new_tuple: Final[Callable[..., AnsweredTransfer]] = tuple.__new__
"""Makes a named tuple several times as fast as its class does."""
_BLOCKED: Final = Refusal(Reason.ACCOUNT_BLOCKED, "no money leaves a blocked account; an operator can unblock it")


def transfer(state: State, command: Deposit | Withdraw | Transfer) -> None:
    """Deposits, withdraws or transfers money, once for each reference. O(assets of the account)."""
    to_account = command.to_account if isinstance(command, Transfer) else None
    writer, amount = state.writer, command.amount.in_lowest_terms()
    log_index = writer.log_index if state.feature_level >= LEDGER_LEVEL else None
    op = _TYPES[type(command)]
    terms = command.account, command.reference, op, command.asset, amount, to_account
    asked = _new_tuple(AnsweredTransfer, (*terms, writer.time, None, None, log_index, None, None))
    answer_once(state, command, asked, _run_transfer, _repeat_transfer)


def _run_transfer(state: State, command: Deposit | Withdraw | Transfer, asked: AnsweredTransfer) -> Refusal | None:
    op, account, asset = _TYPES[type(command)], asked.account, command.asset
    units = _checked(state, op, account, asset, command.amount)
    if isinstance(units, Refusal):
        return units
    move(state, op, account, asset, units, asked.to_account)
    state.funds.remember(asked)
    amount = units, state.funds.assets[asset].decimals
    state.writer.changed(TRANSFERRED, op, account, asset, amount, asked.reference, asked.to_account, False)
    return None


def _repeat_transfer(state: State, command: Deposit | Withdraw | Transfer, known: AnsweredTransfer) -> bool:
    units = units_of(state, command.asset, command.amount)
    if isinstance(units, Refusal):
        return False
    op, amount = _TYPES[type(command)], Number(units, state.funds.assets[command.asset].decimals)
    state.writer.changed(TRANSFERRED, op, known.account, command.asset, amount, known.reference, known.to_account, True)
    return True


def transfer_list(state: State, command: TransferList) -> None:
    """Runs all legs in their order, or none. O(legs)."""
    asked = state.reference_row(command.account, command.reference, terms_of_list(command.legs))
    answer_once(state, command, asked, _run_list, _repeat_list)


def _run_list(state: State, command: TransferList, asked: AnsweredTransfer) -> Refusal | None:
    moved: list[int] = []
    opened: list[Account] = []
    for leg in command.legs:
        units = _checked(state, leg.op, leg.account, leg.asset, leg.amount)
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
        state.funds.note_use(leg.asset)
    state.funds.remember(asked)
    _tell_legs(state, command, moved, False)
    return None


def _take_back(state: State, leg: Leg, units: int) -> None:
    move(state, leg.op, leg.account, leg.asset, -units, leg.to_account)
    payee = state.registry.account(leg.to_account or leg.account)
    state.funds.note_debt(payee.name, leg.asset, state.funds.balance(payee, leg.asset))  # The leg may have repaid one.


def _repeat_list(state: State, command: TransferList, _known: AnsweredTransfer) -> bool:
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


def _checked(state: State, op: TransferType, account: str, asset: str, amount: Number) -> int | Refusal:
    """Returns the amount in units if it can move now, or else the reason. This changes no balance."""
    units = units_of(state, asset, amount)
    if isinstance(units, Refusal):
        return units
    if op is _DEPOSIT:
        return units if state.funds.has_room_for(asset, units) else TOO_MUCH
    refusal = refusal_of_payer(state, account, asset, units)
    if refusal is None and op is _WITHDRAW and state.feature_level >= DEBTS_LEVEL:
        refusal = refusal_of_outflow(state, asset, units)
    return units if refusal is None else refusal


def refusal_of_payer(state: State, name: str, asset: str, units: int) -> Refusal | None:
    """Says why so much cannot leave the account, or returns None. O(assets of the account)."""
    if state.feature_level >= LEDGER_LEVEL and state.is_blocked(name):
        return _BLOCKED
    account = state.registry.accounts.get(name)
    owed = [] if account is None else [owed for owed, balance in account.balances.items() if balance.free < 0]
    if account is not None and owed:
        debt = amount_text(state, min(owed), account.balances[min(owed)].debt)
        return Refusal(Reason.INSUFFICIENT_FUNDS, f"the account owes {debt}; nothing can leave it until that is paid")
    own = None if account is None else account.balances.get(asset)
    free = 0 if own is None else own.free
    if units > free:
        return Refusal(Reason.INSUFFICIENT_FUNDS, f"only {amount_text(state, asset, free)} is free")
    return None


def refusal_of_outflow(state: State, asset: str, units: int) -> Refusal | None:
    return TOO_MUCH if state.funds.came_in[asset] - units < -MAX_INTEGER else None


def move(state: State, op: TransferType, account: str, asset: str, units: int, to_account: str | None) -> None:
    funds, registry = state.funds, state.registry
    gain = units if op is _DEPOSIT else -units
    funds.balance(registry.account(account), asset).amount += gain
    if to_account is None:
        funds.came_in[asset] += gain
    else:
        funds.balance(registry.account(to_account), asset).amount -= gain
