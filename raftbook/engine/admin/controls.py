# Compiled with mypyc.
"""Controls of accounts: the kill switch (`blocked`), the dead man's switch (`cancel_after`), and limits.

Both switches cancel all orders of an account, in every instrument and whatever its trading status.
"""

from typing import TYPE_CHECKING

from raftbook.engine.trading.mass_endings import cancel_groups
from raftbook.vocabulary.codes import ACCOUNT_CHANGED, ACCOUNT_LIMITS_CHANGED, BLOCKED
from raftbook.vocabulary.records import AccountLimits
from raftbook.vocabulary.types import MAX_INTEGER, SECOND_NS, Reason

if TYPE_CHECKING:
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import CancelAfter, SetAccountLimits, SetAccountStatus
    from raftbook.vocabulary.records import AccountRecord


def set_account_status(state: State, command: SetAccountStatus) -> None:
    if command.status == BLOCKED:
        _cancel_orders(state, command.account, Reason.ACCOUNT_BLOCKED)
    _change(state, state.account_record(command.account)._replace(status=command.status))


def set_account_limits(state: State, command: SetAccountLimits) -> None:
    limits, name = state.registry.limits, command.account
    limits.change(AccountLimits(name, command.max_open_orders, command.allowance))
    state.writer.changed(ACCOUNT_LIMITS_CHANGED, name, limits.most_orders(name), limits.allowance(name))


def cancel_after(state: State, command: CancelAfter) -> None:
    """Sets the account's dead man's switch, or clears it if the timeout is 0. O(log accounts)."""
    time: int = state.writer.time
    cancel_at = min(time + command.timeout_s * SECOND_NS, MAX_INTEGER) if command.timeout_s else None
    _change(state, state.account_record(command.account)._replace(cancel_at=cancel_at))


def cancel_due_accounts(state: State, time: int) -> None:
    """Cancels the orders of each account whose `cancel_after` is due by `time`, and clears that timer."""
    times = state.cancel_times
    while times and times[0][0] <= time:
        account = times[0][1]
        _cancel_orders(state, account, Reason.CANCEL_AFTER)
        _change(state, state.account_record(account)._replace(cancel_at=None))
        state.writer.note_long_work()


def _cancel_orders(state: State, account: str, reason: Reason) -> None:
    cancel_groups(state, state.registry.groups_of(account, None), reason)


def _change(state: State, record: AccountRecord) -> None:
    state.keep_account(record)
    state.writer.changed(ACCOUNT_CHANGED, record, None, None)
