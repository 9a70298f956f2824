# Compiled with mypyc.
"""The commands about assets and credit.

The balances of an asset and the collateral of its contracts always add up to `net_deposits`: its deposits minus its
withdrawals. Together with all credit limits and debts, this sum fits 64 bits. So no balance can overflow, and trades
need no overflow check.
"""

from typing import TYPE_CHECKING, Final

from raftbook.engine.instrument.amounts import Balance, Refusal, decimal_text
from raftbook.vocabulary.codes import (
    ACCOUNT_CHANGED,
    ASSET_ADDED,
)
from raftbook.vocabulary.records import AssetRecord
from raftbook.vocabulary.types import (
    ASSET_CORRECTION_LEVEL,
    MAX_INTEGER,
    PLAIN_TEXTS_LEVEL,
    Number,
    Reason,
)

if TYPE_CHECKING:
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import AddAsset, SetCredit

TOO_MUCH: Final = Refusal(
    Reason.OUT_OF_RANGE, "all balances and credit limits of the asset together would not fit 64 bits"
)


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
    if funds.net_deposits[asset] or funds.credit[asset] or state.references.asset_uses.get(asset) or funds.debts(asset):
        return True
    return asset in state.catalog.base_assets or asset in state.catalog.quote_assets


def unknown_asset(state: State, asset: str) -> Refusal:
    if state.feature_level < PLAIN_TEXTS_LEVEL:
        return Refusal(Reason.UNKNOWN_ASSET, f"add the asset {asset} first")
    detail = f"no asset is named {asset}; check its spelling and its case, and add it only if it is a new one"
    return Refusal(Reason.UNKNOWN_ASSET, detail)


def units_of(state: State, asset: str, number: Number) -> int | Refusal:
    record = state.funds.assets.get(asset)
    if record is None:
        return unknown_asset(state, asset)
    units = number.to_units(record.decimals)
    if units is None:
        return Refusal(Reason.QUANTITY_TOO_PRECISE, f"{asset} has {record.decimals} decimals")
    return units if units <= MAX_INTEGER else Refusal(Reason.OUT_OF_RANGE, "the amount does not fit 64 bits")


def amount_text(state: State, asset: str, units: int) -> str:
    return f"{decimal_text(units, state.funds.assets[asset].decimals)} {asset}"


def set_credit(state: State, command: SetCredit) -> None:
    """Sets an account's credit limit in one asset. O(1)."""
    writer, funds, asset = state.writer, state.funds, command.asset
    limit = units_of(state, asset, command.credit_limit)
    if not isinstance(limit, Refusal):
        account = state.registry.accounts.get(command.account)
        balance = Balance() if account is None else funds.balance(account, asset)
        used: int = min(balance.held - balance.amount, balance.credit_limit)  # Anything beyond the limit is a debt.
        if not funds.has_room_for(asset, limit - balance.credit_limit):
            limit = TOO_MUCH
        elif limit < used:
            limit = Refusal(Reason.CREDIT_IN_USE, f"the account uses {amount_text(state, asset, used)} of its credit")
    if isinstance(limit, Refusal):
        state.refuse(limit.reason, limit.detail)
        return
    balance = funds.balance(state.registry.account(command.account), asset)
    funds.credit[asset] += limit - balance.credit_limit
    balance.credit_limit = limit
    record = state.account_record(command.account)
    writer.changed(ACCOUNT_CHANGED, record, asset, Number(limit, funds.assets[asset].decimals))
