"""The reference engine's account limits: open orders, and an allowance for costly work (SEMANTICS.md, 58 to 60)."""

from fractions import Fraction
from math import ceil

from raftbook.vocabulary.commands import SetAccountLimits
from raftbook.vocabulary.types import MAX_INTEGER


class NaiveLimits:
    """Account limits. `named` maps an account to its own limits, and None to the defaults for all accounts.

    `used_until` maps an account to the time at which its used allowance is fully restored (U in rule 60).
    """

    def __init__(self) -> None:
        self.named: dict[str | None, dict[str, int]] = {}
        self.used_until: dict[str, int] = {}

    def change(self, command: SetAccountLimits) -> None:
        limits = {"max_open_orders": command.max_open_orders, "allowance": command.allowance}
        named = {name: limit for name, limit in limits.items() if limit is not None}
        if named:
            self.named.setdefault(command.account, {}).update(named)
        elif command.account is not None:
            self.named.pop(command.account, None)
        self.used_until = {name: time for name, time in self.used_until.items() if command.account not in (None, name)}

    def _limit(self, account: str | None, name: str) -> int:
        return (self.named.get(None, {}) | self.named.get(account, {})).get(name, 0)

    def max_open_orders(self, account: str | None) -> int:
        """Returns the account's limit on open orders. 0 means no limit."""
        return self._limit(account, "max_open_orders")

    def allowance(self, account: str | None) -> int:
        """Returns the account's allowance for costly work, such as iceberg refreshes. 0 means no limit."""
        return self._limit(account, "allowance")

    def use(self, account: str, looks: int, time: int) -> None:
        if allowance := self.allowance(account):
            until = max(self.used_until.get(account, 0), time) + looks * 10**8 // allowance
            self.used_until[account] = min(until, MAX_INTEGER)

    def used(self, account: str, time: int) -> int:
        return max(0, ceil(Fraction((self.used_until.get(account, 0) - time) * self.allowance(account), 10**10)))
