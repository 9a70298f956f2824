"""Keeps the sums of all accounts' deposits and transfers, so that reading a profit rarely queries the history."""

from __future__ import annotations

import asyncio
from typing import Final

from raftbook.errors import NotReadyError
from raftbook.queries.venue import last_move_of
from raftbook.records.history.money.sums import came_in_by_account
from raftbook.records.history.questions import FindCameIn, Totals
from raftbook.serving.desk.reads import Reads

WAIT_S: Final = 0.25
"""Callers wait for the history query at most this long after it started, so a slow history does not delay them."""
RETRY_S: Final = 5.0
"""The time limit of a query, and the time from its start until a failed one is repeated."""


class Deposits:
    """Caches each account's net deposits until the next deposit, withdrawal or transfer. Readers share one query."""

    def __init__(self, reads: Reads) -> None:
        self._reads = reads
        self._last_move: object = None
        self._asked_at = 0.0
        self._query: asyncio.Task[dict[str, dict[str, int]] | None] | None = None

    async def of(self, account: str) -> dict[str, int] | None:
        """Returns the account's net deposits and transfers by asset, as of the call, or None if they are unknown."""
        state, query, now = self._reads.state, self._query, asyncio.get_running_loop().time()
        has_failed = query is not None and query.done() and query.result() is None
        if (
            query is None
            or last_move_of(state) is not self._last_move
            or (has_failed and now >= self._asked_at + RETRY_S)
        ):
            self._last_move, self._asked_at = last_move_of(state), now
            query = self._query = asyncio.create_task(self._ask(state.index))
        if not query.done():
            await asyncio.wait([query], timeout=max(0, self._asked_at + WAIT_S - now))
        sums = query.result() if query.done() else None
        return None if sums is None else sums.get(account, {})

    async def _ask(self, log_index: int) -> dict[str, dict[str, int]] | None:
        try:
            totals = await self._reads.history.ask(FindCameIn(log_index), Totals, timeout_s=RETRY_S)
        except NotReadyError:
            return None
        return None if totals.row is None else came_in_by_account(totals.row)
