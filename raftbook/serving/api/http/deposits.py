"""Keeps the sums of all accounts' deposits and transfers, so that reading a profit rarely queries the history."""

import asyncio
from collections import Counter, defaultdict
from itertools import islice
from typing import Final

from raftbook.errors import NotReadyError
from raftbook.queries.venue import last_move_of, transfers_of
from raftbook.records.history.lookups import FindNetDeposits, Totals
from raftbook.records.history.money.sums import net_deposits_by_account, parts_of
from raftbook.serving.server.formats.problems import unexpected
from raftbook.serving.server.formats.slices import LARGEST_COPY
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.vocabulary.types import TransferType, fine_units

WAIT_S: Final = 0.25
"""Callers wait for the history query at most this long after it started, so a slow history does not delay them."""
RETRY_S: Final = 5.0
"""The time limit of a query, and the time from its start until a failed one is repeated."""
_PART_BYTES: Final = 1 << 16

NetDeposits = dict[str, dict[str, int]]


async def net_deposits_at(service: NodeExchangeService, log_index: int, timeout_s: float) -> NetDeposits | None:
    """Returns all accounts' net deposits and transfers by asset, or None if the history is incomplete."""
    totals = await service.reads.history.ask(FindNetDeposits(log_index), Totals, timeout_s=timeout_s)
    if totals.row is None:
        return None
    found: NetDeposits = {}
    for part in parts_of(totals.row, _PART_BYTES):
        net_deposits_by_account(part, found)
        await service.slices.yield_now()
    return found


class Deposits:
    """Knows each account's net deposits: the history's sums at one log index, plus the exchange's later transfers.

    It asks the history again only if it loses track of these: after a snapshot was loaded, after more than LARGEST_COPY
    transfers without a read, and below feature level 4 after each transfer. Readers share one query.
    """

    def __init__(self, service: NodeExchangeService) -> None:
        self._service = service
        self._last_move: object = None
        self._later: dict[str, Counter[str]] = defaultdict(Counter)
        self._newest: object = None
        self._asked_at = 0.0
        self._query: asyncio.Task[NetDeposits | None] | None = None

    async def wait(self) -> None:
        """Waits briefly until the sums are known."""
        if not (query := self._update()).done():
            await asyncio.wait([query], timeout=max(0, self._asked_at + WAIT_S - asyncio.get_running_loop().time()))

    def of(self, account: str) -> Counter[str] | None:
        """Returns the account's net deposits and transfers by asset in the current state, or None if unknown."""
        if not (query := self._update()).done() or (sums := query.result()) is None:
            return None
        found = Counter(sums.get(account))
        found.update(self._later.get(account))
        return found

    def _update(self) -> asyncio.Task[NetDeposits | None]:
        state, query, now = self._service.reads.state, self._query, asyncio.get_running_loop().time()
        has_failed = query is not None and query.done() and query.result() is None
        if (
            query is None
            or (has_failed and now >= self._asked_at + RETRY_S)
            or (last_move_of(state) is not self._last_move and not self._add_later())
        ):
            self._asked_at, self._later = now, defaultdict(Counter)
            query = self._query = asyncio.create_task(self._ask(state.index))
        transfers = transfers_of(state)
        self._last_move, self._newest = last_move_of(state), transfers[-1] if transfers else None
        return query

    def _add_later(self) -> bool:
        """Adds the transfers since the last read, newest first. Returns whether it found all of them."""
        for one in islice(reversed(transfers_of(self._service.reads.state) or ()), LARGEST_COPY):
            if one is self._newest:
                return True
            if one.asset is None or one.amount is None:
                return False  # Only the history knows what a list or a hold has moved.
            if one.reason is None:
                amount = fine_units(*one.amount)
                self._later[one.account][one.asset] += amount if one.op is TransferType.DEPOSIT else -amount
                if one.to_account is not None:
                    self._later[one.to_account][one.asset] += amount
        return False

    async def _ask(self, log_index: int) -> NetDeposits | None:
        try:
            return await net_deposits_at(self._service, log_index, RETRY_S)
        except NotReadyError:
            return None
        except Exception as error:  # noqa: BLE001 (the next query may do better)
            unexpected(error)
            return None
