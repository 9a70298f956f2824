"""Queries about the open holds."""

from collections.abc import Iterator, Sequence
from typing import Final

from raftbook.queries import State
from raftbook.vocabulary.records import HoldRecord

_END: Final = "\x7f"
"""Sorts after every account and every reference."""


def open_holds(
    state: State, accounts: Sequence[str] | None, to_account: str | None, first: tuple[str, str]
) -> Iterator[HoldRecord]:
    """Yields open holds by account and reference, from `first` on. The state must not change meanwhile.

    With `accounts`, it yields only their holds. With `to_account`, it yields only those that will pay it.
    """
    holds, payee = state.exchange.open_holds, to_account or ""
    for low, high in [("", _END)] if accounts is None else [(one, one) for one in sorted({*accounts})]:
        for _, account, reference in holds.names.irange((payee, *max((low, ""), first)), (payee, high, _END)):
            yield holds.by_account[account][reference]
