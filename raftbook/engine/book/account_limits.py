# Compiled with mypyc.
"""The limits of accounts, and what each account has used (SEMANTICS.md, rules 58 to 60).

A command cannot be interrupted, so work is limited when an order is accepted. Each order costs its sender a request,
and an account's live orders are limited. But iceberg refreshes (later peaks) and searches of the book cause work
without a request. They are charged to the account's *allowance*, a budget that refills with log time.
"""

from typing import TYPE_CHECKING, Final, final

from raftbook.engine.instrument.amounts import Refusal
from raftbook.vocabulary.records import AccountLimits, UsageRecord
from raftbook.vocabulary.types import MAX_INTEGER, PEAKS_BEYOND_ALLOWANCE, SECOND_NS, Reason

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.book.account import Account

LOOKS_OF_A_PEAK: Final = 100
"""The cost of one iceberg refresh, in looks. A look is one resting order that a search visits."""

_RETURN_NS: Final = 10 * SECOND_NS
"""The time in which a used-up allowance refills completely."""
_SPARE_TIMES: Final = 1_000


@final
class AccountLimiter:
    """Stores and enforces each account's limit on open orders, and its allowance.

    `venue` has the default limits, and `own` the overrides by account. `is_on` is False until a limit is set.

    `used_until` has, by account, the log time at which its allowance is full again. A time that has passed is not part
    of the state.
    """

    __slots__ = ("_most_orders", "_most_times", "is_on", "own", "used_until", "venue")

    def __init__(self) -> None:
        self.venue = AccountLimits(None, None, None)
        self.own: dict[str, AccountLimits] = {}
        self.used_until: dict[str, int] = {}
        self.is_on = False
        self._most_orders: i64 = 0
        """A copy of the venue's `max_open_orders`, which compiled code reads faster."""
        self._most_times = _SPARE_TIMES

    def change(self, named: AccountLimits) -> None:
        """Set those limits in `named` that are not None, and reset the used allowance.

        If `named` has an account but neither limit, that account returns to the venue's limits.
        """
        name, orders, allowance = named.account, named.max_open_orders, named.allowance
        before = self.venue if name is None else self.own.get(name, named)
        after = AccountLimits(
            name,
            before.max_open_orders if orders is None else orders,
            before.allowance if allowance is None else allowance,
        )
        self.is_on = True
        if name is None:
            self.venue, self._most_orders = after, after.max_open_orders or 0
            self.used_until.clear()
            return
        self.own[name] = after
        self.used_until.pop(name, None)
        if orders is None and allowance is None:
            del self.own[name]

    def most_orders(self, name: str | None) -> i64:
        """The account's limit on open orders, or the venue's if `name` is None. 0 means no limit."""
        own = self.own.get(name) if self.own and name is not None else None
        if own is None or own.max_open_orders is None:
            return self._most_orders
        return own.max_open_orders

    def allowance(self, name: str | None) -> int:
        """The account's allowance, or the venue's if `name` is None. 0 means no limit."""
        own = None if name is None else self.own.get(name)
        return self.venue.allowance or 0 if own is None or own.allowance is None else own.allowance

    def use(self, name: str, looks: int, time: int) -> None:
        """Charge the account's allowance for visiting `looks` resting orders. O(1), amortized.

        The charge may exceed the allowance that is left.
        """
        allowance = self.allowance(name) if self.is_on else 0
        if allowance == 0:
            return
        until = max(self.used_until.get(name, 0), time) + looks * _RETURN_NS // (LOOKS_OF_A_PEAK * allowance)
        self.used_until[name] = min(until, MAX_INTEGER)
        if len(self.used_until) > self._most_times:
            self.used_until = self.in_use(time)
            self._most_times = 2 * len(self.used_until) + _SPARE_TIMES

    def in_use(self, time: int) -> dict[str, int]:
        """The items of `used_until` whose allowance is not full again by `time`."""
        return {name: until for name, until in self.used_until.items() if until > time}

    def used(self, name: str, time: int) -> int:
        """The part of the account's allowance that has not refilled by `time`, rounded up."""
        ahead = max(0, self.used_until.get(name, 0) - time)
        return -(-ahead * self.allowance(name) // _RETURN_NS)

    def refusal_to_search(self, name: str, time: int) -> Refusal | None:
        used, allowance = self.used(name, time), self.allowance(name)
        if used <= allowance:
            return None
        wait_s = -(-(self.used_until[name] - time - _RETURN_NS) // 10**9)
        return Refusal(
            Reason.TOO_MANY_MATCHES,
            f"the account has used {used} of its allowance of {allowance}, so it may not search the book; wait "
            f"{wait_s} s, enter a limit order with ioc, or ask the operator for more",
        )

    def refusal_of_orders(self, name: str, account: Account | None, count: i64) -> Refusal | None:
        """Return a refusal if `count` more live orders would exceed the account's limit."""
        most = self.most_orders(name)
        if account is not None:
            count += account.order_count
        if not 0 < most < count:
            return None
        return Refusal(
            Reason.TOO_MANY_OPEN_ORDERS,
            f"the account may have {most} open orders in all instruments; cancel one, or ask the operator for more",
        )

    def refusal_of_peaks(self, name: str, account: Account | None, more: int, time: int) -> Refusal | None:
        """Return a refusal if `more` further iceberg peaks would exceed the allowance. `more` may be negative."""
        held: int = 0 if account is None else account.later_peaks
        used, allowance = self.used(name, time), self.allowance(name)
        if not 0 < allowance < held + more + used:
            return None
        advice = "wait some seconds" if held + more <= allowance else "show more of each iceberg"
        return Refusal(
            Reason.TOO_MANY_OPEN_ORDERS,
            f"{PEAKS_BEYOND_ALLOWANCE} {held + more} of its allowance of {allowance}, and {used} of it is used; "
            f"{advice}, or ask the operator for more",
        )

    def usage(self, name: str, account: Account | None, time: int) -> UsageRecord:
        return UsageRecord(
            name,
            0 if account is None else account.order_count,
            self.most_orders(name),
            0 if account is None else account.later_peaks,
            min(self.used(name, time), MAX_INTEGER),
            self.allowance(name),
            name in self.own,
        )
