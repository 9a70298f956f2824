"""Limits how many new payees a key for some accounts may name. Each could be an account that all nodes keep for ever.

A payee is new if this key has not named it at this node. Whether the account exists plays no part, so the limit cannot
show that.
"""

from collections.abc import Callable
from typing import Final

from raftbook.errors import ProblemError
from raftbook.vocabulary.commands import Transfer, TransferList
from raftbook.vocabulary.records import KeyRecord

MOST_AT_ONCE: Final = 10_000
PER_DAY: Final = 1_000
_INTERVAL_S: Final = 86_400 / PER_DAY
_REMEMBERED: Final = 2 * MOST_AT_ONCE
"""The number of payees that a node remembers for each key. It forgets the one that was paid longest ago."""


class NewPayees:
    """A token bucket for each key. `is_known(account, reference)` says whether a payment is a repeat."""

    def __init__(self, clock: Callable[[], float], is_known: Callable[[str, str], bool]) -> None:
        self._clock = clock
        self._is_known = is_known
        self._payees: dict[str, dict[str, None]] = {}
        self._full_at_s: dict[str, float] = {}

    def take(self, key: KeyRecord, command: Transfer | TransferList) -> None:
        """Counts the command's new payees. Raises a 409 problem, which uses up no reference."""
        parts = command.legs if isinstance(command, TransferList) else (command,)
        named = {part.to_account for part in parts if part.to_account is not None and not key.is_for(part.to_account)}
        known, now_s = self._payees.setdefault(key.key_id, {}), self._clock()
        if new := sum(name not in known for name in named):
            if self._is_known(command.account, command.reference):
                return
            full_at_s = max(self._full_at_s.get(key.key_id, now_s), now_s) + new * _INTERVAL_S
            if (wait_s := full_at_s - now_s - MOST_AT_ONCE * _INTERVAL_S) > 0.001:
                raise ProblemError(
                    409,
                    "too_many_payees",
                    f"key {key.key_id} ({key.name}) may name {MOST_AT_ONCE:,} new payees, and then {PER_DAY:,} a day; "
                    f"this try did nothing. Send it again in {wait_s:.0f} s, or with a key for all accounts",
                    retry_after_s=wait_s,
                )
            self._full_at_s[key.key_id] = full_at_s
        for name in named:
            known[name] = known.pop(name, None)
        while len(known) > _REMEMBERED:
            del known[next(iter(known))]
