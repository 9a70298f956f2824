# Compiled with mypyc.
"""Deposits, withdrawals and transfers (rules 22 and 85)."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from raftbook.engine.instrument.amounts import Refusal
from raftbook.engine.ledger.funds import TOO_MUCH, amount_text, units_of
from raftbook.engine.ledger.references import DUPLICATE, NEW, accept, look_up, refuse_new, refuse_used
from raftbook.vocabulary.commands import Deposit, Transfer, Withdraw
from raftbook.vocabulary.snapshot_rows import IdempotencyRecord
from raftbook.vocabulary.types import (
    DEBTS_LEVEL,
    LEDGER_LEVEL,
    MAX_INTEGER,
    PLAIN_TEXTS_LEVEL,
    Number,
    Reason,
    TransferType,
)

if TYPE_CHECKING:
    from raftbook.engine.state.state import State

_DEPOSIT: Final = TransferType.DEPOSIT
_WITHDRAW: Final = TransferType.WITHDRAW
_TYPES: Final = {Deposit: _DEPOSIT, Withdraw: _WITHDRAW, Transfer: TransferType.TRANSFER}
_new_tuple: Final[Callable[..., IdempotencyRecord]] = tuple.__new__
"""Makes a named tuple several times as fast as its class does."""
_BLOCKED: Final = Refusal(Reason.ACCOUNT_BLOCKED, "no money leaves a blocked account; an operator can unblock it")


def transfer(state: State, command: Deposit | Withdraw | Transfer) -> None:
    """Deposits, withdraws or transfers money, once for each reference. O(assets of the account)."""
    to_account = command.to_account if isinstance(command, Transfer) else None
    writer, amount = state.writer, command.amount.in_lowest_terms()
    log_index = writer.log_index if state.feature_level >= LEDGER_LEVEL else None
    op = _TYPES[type(command)]
    terms = command.account, command.reference, op, command.asset, amount, to_account
    # After the terms: time, reason, detail, log_index, the digest `terms`, hold. `_new_tuple` fills in no defaults.
    asked = _new_tuple(IdempotencyRecord, (*terms, writer.time, None, None, log_index, None, None))
    finding = look_up(state, command, asked)
    if finding is not NEW and finding is not DUPLICATE:
        refuse_used(state, finding, asked)
        return
    account, asset, is_new = command.account, command.asset, finding is NEW
    units = units_to_move(state, op, account, asset, amount) if is_new else units_of(state, asset, amount)
    if not isinstance(units, Refusal):
        if is_new:
            move(state, op, account, asset, units, to_account)
            accept(state, command, asked)
        moved = units, state.funds.assets[asset].decimals
        writer.transferred(op, account, asset, moved, command.reference, to_account, duplicate=not is_new)
    elif is_new:
        refuse_new(state, asked, units)
    else:
        refuse_used(state, finding, asked)


def units_to_move(state: State, op: TransferType, account: str, asset: str, amount: Number) -> int | Refusal:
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
    if units <= free:
        return None
    detail = f"only {amount_text(state, asset, free)} is free"
    if own is not None and own.held > 0 and state.feature_level >= PLAIN_TEXTS_LEVEL:
        holders = "orders and holds" if name in state.open_holds.by_account else "orders"
        detail = f"{detail}; another {amount_text(state, asset, own.held)} is held for open {holders}"
    return Refusal(Reason.INSUFFICIENT_FUNDS, detail)


def refusal_of_outflow(state: State, asset: str, units: int) -> Refusal | None:
    return TOO_MUCH if state.funds.net_deposits[asset] - units < -MAX_INTEGER else None


def move(state: State, op: TransferType, account: str, asset: str, units: int, to_account: str | None) -> None:
    funds, registry = state.funds, state.registry
    gain = units if op is _DEPOSIT else -units
    funds.balance(registry.account(account), asset).amount += gain
    if to_account is None:
        funds.net_deposits[asset] += gain
    else:
        funds.balance(registry.account(to_account), asset).amount -= gain
