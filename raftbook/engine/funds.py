# Compiled with mypyc.
"""The commands that add assets, and that change balances without a trade.

The balances of an asset and the collateral of its contracts always add up to `came_in`: its deposits minus its
withdrawals. Together with all credit limits and debts, this sum fits 64 bits. So no balance can overflow, and trades
need no overflow check.

A transfer's reference is remembered for TRANSFERS_KEPT_NS under any load. If it were forgotten, a retry would pay
twice. So from feature level 4 on, when the memory for references is full, new transfers are refused until the oldest
may be forgotten.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from raftbook.engine.instrument.amounts import Balance, Refusal, decimal_text
from raftbook.engine.state.closed_orders import KEPT_IN_ALL
from raftbook.vocabulary.codes import (
    ACCOUNT_CHANGED,
    ASSET_ADDED,
    TRANSFER_REJECTED,
    TRANSFERRED,
)
from raftbook.vocabulary.commands import Deposit, Transfer, Withdraw
from raftbook.vocabulary.records import AssetRecord
from raftbook.vocabulary.snapshot_rows import AnsweredTransfer
from raftbook.vocabulary.types import (
    ASSET_CORRECTION_LEVEL,
    DEBTS_LEVEL,
    MAX_INTEGER,
    TRANSFER_LIMIT_LEVEL,
    TRANSFERS_KEPT_NS,
    Number,
    Reason,
    TransferType,
)

if TYPE_CHECKING:
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import AddAsset, SetCredit

MoneyCommand = Deposit | Withdraw | Transfer


_TOO_MUCH: Final = Refusal(
    Reason.OUT_OF_RANGE, "all balances and credit limits of the asset together would not fit 64 bits"
)
_TOO_MANY: Final = (
    "the exchange remembers as many references as it can, and none is older than 30 days; nothing was moved. Send the "
    "transfer again later, with the same reference"
)
_TYPES: Final = {Deposit: TransferType.DEPOSIT, Withdraw: TransferType.WITHDRAW, Transfer: TransferType.TRANSFER}


def add_asset(state: State, command: AddAsset) -> None:
    """Add an asset, or correct the decimals of one that is not in use. O(1)."""
    record = AssetRecord(command.asset, command.decimals)
    known = state.funds.assets.get(command.asset)
    if known is not None and (known == record or state.feature_level < ASSET_CORRECTION_LEVEL):
        state.refuse(Reason.ASSET_EXISTS)
    elif known is not None and _is_in_use(state, known.asset):
        detail = f"{known.asset} is in use, so it keeps its {known.decimals} decimals; add an asset with another name"
        state.refuse(Reason.ASSET_EXISTS, detail)
    else:
        state.funds.add_asset(record)
        state.writer.changed(ASSET_ADDED, record)


def _is_in_use(state: State, asset: str) -> bool:
    """Whether the state holds any amount of the asset, or an instrument uses it.

    There is no need to scan the balances: if the asset has no net deposits, credit or debts, they are all zero.
    """
    funds = state.funds
    if funds.came_in[asset] or funds.credit[asset] or funds.transfer_counts.get(asset) or funds.debts(asset):
        return True
    return asset in state.catalog.base_assets or asset in state.catalog.quote_assets


def transfer(state: State, command: MoneyCommand) -> None:
    """Deposit, withdraw or transfer money, once for each reference. O(assets of the account)."""
    writer, request, account = state.writer, state.request, command.account
    to_account = command.to_account if isinstance(command, Transfer) else None
    amount = command.amount.in_lowest_terms()
    answer = AnsweredTransfer(
        account, command.reference, _TYPES[type(command)], command.asset, amount, to_account, writer.time
    )
    if state.feature_level < TRANSFER_LIMIT_LEVEL:
        state.funds.forget_old(account, writer.time, state.registry.closed.kept)
    answered = state.funds.transfers.get(account)
    known = None if answered is None else answered.get(command.reference)
    if known is not None:
        if not answer.is_copy_of(known):
            detail = "the account has used the reference for another transfer; use a reference of its own for each"
            state.refuse(Reason.DUPLICATE_REFERENCE, detail)
        elif known.reason is None:
            _tell(state, known, duplicate=True)
        else:
            writer.refused_again(TRANSFER_REJECTED, request, known.reason, known.detail, None)
        return
    if state.is_late(command.not_after):
        state.refuse(Reason.SUBMISSION_EXPIRED)
        return
    if not _make_room(state):
        state.refuse(Reason.TOO_MANY_TRANSFERS, _TOO_MANY)
        return
    refusal = _move(state, command)
    if refusal is None:
        state.funds.remember(answer)
        state.funds.last_move = answer
        _tell(state, answer, duplicate=False)
    else:
        state.funds.remember(answer._replace(reason=refusal.reason, detail=refusal.detail))
        state.refuse(refusal.reason, refusal.detail)


def _make_room(state: State) -> bool:
    """Returns whether another transfer reference can be stored. If the queue is full, drops expired ones. O(1)."""
    queue, most = state.funds.queue, KEPT_IN_ALL * state.registry.closed.kept
    if queue is None or len(queue) < most:
        return True
    count = len(queue)
    for _ in range(2):  # Drop two, to shrink a queue that was over the limit when the feature level was raised.
        if len(queue) >= most and state.writer.time > queue[0].time + TRANSFERS_KEPT_NS:
            state.funds.forget(queue.popleft())
    return len(queue) < count


def _move(state: State, command: MoneyCommand) -> Refusal | None:
    funds, registry, asset = state.funds, state.registry, command.asset
    amount = units_of(state, asset, command.amount)
    if isinstance(amount, Refusal):
        return amount
    if isinstance(command, Deposit):
        if not funds.has_room_for(asset, amount):
            return _TOO_MUCH
        funds.balance(registry.account(command.account), asset).amount += amount
        funds.came_in[asset] += amount
        return None
    account = registry.accounts.get(command.account)
    owed = [] if account is None else [name for name, balance in account.balances.items() if balance.free < 0]
    if account is not None and owed:
        debt = _text(state, min(owed), account.balances[min(owed)].debt)
        return Refusal(Reason.INSUFFICIENT_FUNDS, f"the account owes {debt}; nothing can leave it until that is paid")
    free = 0 if account is None else funds.balance(account, asset).free
    if account is None or amount > free:
        return Refusal(Reason.INSUFFICIENT_FUNDS, f"only {_text(state, asset, free)} is free")
    is_limited = isinstance(command, Withdraw) and state.feature_level >= DEBTS_LEVEL
    if is_limited and funds.came_in[asset] - amount < -MAX_INTEGER:
        return _TOO_MUCH
    funds.balance(account, asset).amount -= amount
    if isinstance(command, Transfer):
        funds.balance(registry.account(command.to_account), asset).amount += amount
    else:
        funds.came_in[asset] -= amount
    return None


def units_of(state: State, asset: str, number: Number) -> int | Refusal:
    record = state.funds.assets.get(asset)
    if record is None:
        return Refusal(Reason.UNKNOWN_ASSET, f"add the asset {asset} first")
    units = number.to_units(record.decimals)
    if units is None:
        return Refusal(Reason.QUANTITY_TOO_PRECISE, f"{asset} has {record.decimals} decimals")
    return units if units <= MAX_INTEGER else Refusal(Reason.OUT_OF_RANGE, "the amount does not fit 64 bits")


def _text(state: State, asset: str, units: int) -> str:
    return f"{decimal_text(units, state.funds.assets[asset].decimals)} {asset}"


def _tell(state: State, answer: AnsweredTransfer, *, duplicate: bool) -> None:
    """Emits the transfer's event. The amount is written with the asset's number of decimals, not the command's."""
    account, reference, op, asset, amount, to_account, *_ = answer
    decimals = state.funds.assets[asset].decimals
    units = Number(*amount).to_units(decimals)
    assert units is not None
    state.writer.changed(TRANSFERRED, op, account, asset, Number(units, decimals), reference, to_account, duplicate)


def set_credit(state: State, command: SetCredit) -> None:
    """Sets an account's credit limit in one asset. O(1)."""
    writer, funds, asset = state.writer, state.funds, command.asset
    limit = units_of(state, asset, command.credit_limit)
    if not isinstance(limit, Refusal):
        account = state.registry.accounts.get(command.account)
        balance = Balance() if account is None else funds.balance(account, asset)
        used: int = min(balance.held - balance.amount, balance.credit_limit)  # Anything beyond the limit is a debt.
        if not funds.has_room_for(asset, limit - balance.credit_limit):
            limit = _TOO_MUCH
        elif limit < used:
            limit = Refusal(Reason.CREDIT_IN_USE, f"the account uses {_text(state, asset, used)} of its credit")
    if isinstance(limit, Refusal):
        state.refuse(limit.reason, limit.detail)
        return
    balance = funds.balance(state.registry.account(command.account), asset)
    funds.credit[asset] += limit - balance.credit_limit
    balance.credit_limit = limit
    record = state.account_record(command.account)
    writer.changed(ACCOUNT_CHANGED, record, asset, Number(limit, funds.assets[asset].decimals))
