"""A lease that gives one maker exclusive use of an account, by Fischer's mutual exclusion algorithm.

The shared variable is the deadline of the account's `cancel_after` timer. Every command of a maker expires with its
lease, so a maker that was killed, paused or cut off cannot enter an order after the next maker has taken over.
"""

import asyncio
import random
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from raftbook.errors import BusyError, ProblemError
lazy from raftbook.client import RaftbookClient
lazy from raftbook.client.values.documents import Report

RENEW_S: Final = 2
LEASE_S: Final = 8
GUARD_S: Final = 30
"""The exchange cancels the quotes if the maker is silent for this long. A maker that restarts sooner keeps them."""
_CLAIM_S: Final = 1
_SECOND: Final = 10**9


class Lease:
    """A maker's exclusive use of its account. `renewed_at` and `until` are nanoseconds on the cluster's clock."""

    def __init__(self, client: RaftbookClient, account: str, tell: Callable[[str], None]) -> None:
        self._client, self._account, self._tell = client, account, tell
        self.renewed_at = 0

    @property
    def until(self) -> int:
        return self.renewed_at + LEASE_S * _SECOND

    @property
    def is_held(self) -> bool:
        return self._client.log_time_now < self.until

    @property
    def is_guarding(self) -> bool:
        """Whether the exchange's `cancel_after` timer has not fired yet, so that the quotes are still in the book."""
        return self._client.log_time_now < self.renewed_at + GUARD_S * _SECOND

    async def acquire(self) -> None:
        """Waits until the account is free, and takes the lease. If several makers claim it, the last claim wins."""
        while True:
            free_at = await self._wait_until_free()
            timeout_s = GUARD_S + random.randrange(3_000)  # noqa: S311 (it tells claims in one log entry apart)
            claimed_at = await self._guard(timeout_s, free_at + _CLAIM_S * _SECOND)
            await self._sleep_until(claimed_at + 2 * _CLAIM_S * _SECOND)  # Rival claims have arrived or expired.
            if await self._cancel_at() == claimed_at + timeout_s * _SECOND:
                self.renewed_at = await self._guard(GUARD_S, claimed_at + LEASE_S * _SECOND)
                return

    async def renew(self) -> None:
        if self._client.log_time_now >= self.renewed_at + RENEW_S * _SECOND:
            self.renewed_at = await self._guard(GUARD_S, self.until)

    async def release(self) -> None:
        """Gives up the lease, so that the next maker can start at once. No order may be open or in flight."""
        await self._guard(0, self.until)
        self.renewed_at = 0

    async def submit(self, commands: Sequence[Mapping[str, object]]) -> list[Report]:
        fence = {"account": self._account, "not_after": self.until}
        return await self._client.submit_many([{**command, **fence} for command in commands], wait_s=LEASE_S)

    async def _wait_until_free(self) -> int:
        """Waits until nobody renews the lease, and returns the time. One renewal is tolerated: it may be a late one."""
        seen = await self._cancel_at()
        for _ in range(2):
            if seen is not None:
                self._tell(f"{self._account} was in use a moment ago; waiting {LEASE_S} s to see if it still is")
                await self._sleep_until(self._client.log_time_now + LEASE_S * _SECOND)
            now, before, seen = self._client.log_time_now, seen, await self._cancel_at()
            if seen in (None, before):
                return now
        detail = f"another maker or program uses the account {self._account}; stop it, or use another account"
        raise ProblemError(409, "account_in_use", detail)

    async def _sleep_until(self, log_time: int) -> None:
        """Sleeps until the cluster's clock reaches `log_time`. Commands expire by that clock, not by this machine's."""
        while (left := log_time - await self._client.log_time()) > 0:  # noqa: ASYNC110 (no event tells it)
            await asyncio.sleep(max(0.01, left / _SECOND))

    async def _cancel_at(self) -> int | None:
        return (await self._client.account(self._account, ended=0, consistency="linearizable")).get("cancel_at")

    async def _guard(self, timeout_s: int, not_after: int) -> int:
        command = {"op": "cancel_after", "account": self._account, "timeout_s": timeout_s, "not_after": not_after}
        report = await self._client.submit(command, wait_s=RENEW_S)
        if report["status"] != "accepted":
            raise BusyError(f"the sign of life was refused: {report.get('detail', report['reason'])}")
        return report["timestamp"]
