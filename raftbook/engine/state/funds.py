# Compiled with mypyc.
"""The assets, their totals, and the debts in them. Each account keeps its own balances."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, final

from raftbook.vocabulary.records import AssetRecord, BalanceRecord
from raftbook.vocabulary.types import MAX_INTEGER, Number

if TYPE_CHECKING:
    from raftbook.engine.book.account import Account
    from raftbook.engine.book.registry import OrderRegistry
    from raftbook.engine.instrument.amounts import Balance

_new_number: Final[Callable[..., Number]] = tuple.__new__
_new_record: Final[Callable[..., BalanceRecord]] = tuple.__new__


@final
class Funds:
    """`assets`, `net_deposits` (deposits minus withdrawals) and `credit` (the sum of all credit limits) are by asset.

    A debt is a negative free balance, so it needs no state of its own. Only an adjustment can increase one. `_debtors`
    indexes the debts by asset and account, and `_most_owed` is an upper bound on each asset's total debt. Both may
    still include repaid debts.
    """

    __slots__ = ("_debtors", "_most_owed", "assets", "credit", "net_deposits")

    def __init__(self) -> None:
        self.assets: dict[str, AssetRecord] = {}
        self.net_deposits: dict[str, int] = {}
        self.credit: dict[str, int] = {}
        self._debtors: dict[str, dict[str, Balance]] = {}
        self._most_owed: dict[str, int] = {}

    def add_asset(self, record: AssetRecord) -> None:
        self.assets[record.asset] = record
        self.net_deposits[record.asset] = self.credit[record.asset] = 0

    def has_room_for(self, asset: str, amount: int) -> bool:
        """Whether the asset's balances, credit limits and debts still fit 64 bits together after adding `amount`."""
        room = MAX_INTEGER - self.net_deposits[asset] - self.credit[asset] - amount
        return room >= self._most_owed.get(asset, 0) or room >= sum(self.debts(asset).values())

    def note_debt(self, account: str, asset: str, balance: Balance) -> None:
        """Adds the balance to the index if it has a debt. O(1)."""
        if balance.debt > 0:
            self._debtors.setdefault(asset, {})[account] = balance
            self._most_owed[asset] = self._most_owed.get(asset, 0) + balance.debt

    def debts(self, asset: str) -> dict[str, int]:
        """The debts in this asset by account, in no fixed order. O(debtors)."""
        debtors = {name: balance for name, balance in self._debtors.get(asset, {}).items() if balance.free < 0}
        debts = {name: balance.debt for name, balance in debtors.items()}
        self._debtors[asset], self._most_owed[asset] = debtors, sum(debts.values())
        return debts

    def balance(self, account: Account, asset: str) -> Balance:
        """The account's balance of this asset, created if needed. O(1)."""
        # Use the asset's own string as the key: a dictionary finds an identical object faster.
        return account.balance(self.assets[asset].asset)

    def balances(self, registry: OrderRegistry, account: str | None, asset: str | None) -> list[BalanceRecord]:
        """The non-zero balances, sorted by account and asset. `account` and `asset` filter them, unless None."""
        found: list[BalanceRecord] = []
        for name in sorted(registry.accounts) if account is None else [account]:
            known = registry.accounts.get(name)
            if known is None:
                continue
            for of_asset in sorted(known.balances) if asset is None else [asset]:
                balance = known.balances.get(of_asset)
                if balance is not None and (balance.amount or balance.credit_limit or balance.held):
                    decimals = self.assets[of_asset].decimals
                    amounts = (balance.amount, balance.held, balance.credit_limit, balance.free)
                    numbers = [_new_number(Number, (amount, decimals)) for amount in amounts]
                    found.append(_new_record(BalanceRecord, [name, of_asset, *numbers]))
        return found
