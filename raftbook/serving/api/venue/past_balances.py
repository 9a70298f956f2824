"""The endpoint for balances at a past time. Receipts of balances use the same search."""

import asyncio
from datetime import UTC, datetime
from typing import Final

from msgspec import Raw
from starlette.requests import Request

from raftbook.errors import NotHeldError, NotReadyError
from raftbook.formats.json import documents
from raftbook.queries import State
from raftbook.queries.accounts import balances_of
from raftbook.queries.venue import assets_of, fee_accounts_of, progress_of
from raftbook.records.history.lookups import Balances, FindBalances
from raftbook.serving.api.http.accounts import of_all_accounts
from raftbook.serving.api.http.endpoint import Handlers, HttpAnswer, read_endpoint
from raftbook.serving.api.reading.query import ACCOUNT, ASSET, READ_WAIT_S, Query, settle_read, time_parameter
from raftbook.serving.server.formats.problems import malformed
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.http_callers import caller_of
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.vocabulary.event_bytes import encode_plain
from raftbook.vocabulary.types import SECOND_NS

AHEAD_NS: Final = 1_000_000_000
"""How far `before` may be ahead of log time. Within this margin the node waits; beyond it, the request is refused."""
_ATTEMPTS: Final = 5
_PAUSE_S: Final = 0.05
_BEFORE: Final = time_parameter("before", "The balances are those just before this time.", default=None)._replace(
    expectation="a time, such as 2026-12-01 or 2026-11-30T16:00:00Z"
)
_UNKNOWN: Final = (
    "the history of this node cannot tell the balances at that time, since it lacks a part of the past; "
    "ask a node whose GET /v1/history shows no gap, or choose a later time"
)


class PastBalanceHandlers(Handlers):
    @read_endpoint(
        "/v1/past-balances",
        list[documents.PastBalance],
        query=(_BEFORE, ACCOUNT, ASSET),
        problems={404: (NotHeldError.code,)},
        tag="History",
    )
    async def list_past_balances(self, request: Request, query: Query) -> HttpAnswer:
        """What accounts had just before a time, sorted by account and asset. A balance of zero is missing.

        Without `account`, the answer has the balances of all accounts that the caller's key is for. With very many
        accounts, raise `wait_s`. If the history cannot tell, the answer is `not_held`.
        """
        accounts, wait_s = caller_of(request.scope).accounts_for(query["account"]), query["wait_s"]
        await wait_for_log_time(self._service, query["before"], min(wait_s, READ_WAIT_S))
        log_index = await settle_read(self._service, query)
        rows = await find_past_balances(self._service, accounts, query["asset"], query["before"], wait_s)
        if rows is None:
            raise NotHeldError(_UNKNOWN)
        return HttpAnswer(Items(rows, Raw), log_index)


async def wait_for_log_time(service: NodeExchangeService, before: int, wait_s: float) -> None:
    """Waits until the applied log has reached the time `before`, so that no later entry can have an earlier time.

    On an idle venue, it sends an entry through the log to advance the time.
    """
    reads = service.reads
    if before > reads.log_time_now + AHEAD_NS:
        now = datetime.fromtimestamp(reads.log_time_now // SECOND_NS, UTC)
        malformed("before", f"is in the future; the time of the venue is {now:%Y-%m-%dT%H:%M:%SZ}")
    for _ in range(_ATTEMPTS):
        if progress_of(reads.state).time >= before:
            return
        await asyncio.sleep(max(0, before - reads.log_time_now) / 1e9)
        await service.catch_up(None, is_linearizable=True, wait_s=wait_s)
        if progress_of(reads.state).time < before:
            # The leader's clock, which dates the entry, lags behind ours. Wait before trying again.
            await asyncio.sleep(_PAUSE_S)
    if progress_of(reads.state).time < before:
        raise NotReadyError("log time has not reached that time yet; try again in a moment")


async def find_past_balances(
    service: NodeExchangeService, accounts: tuple[str, ...] | None, asset: str | None, before: int, wait_s: float
) -> list[bytes] | None:
    """Returns the JSON of each balance, or None if the history cannot tell. Log time must have reached `before`."""

    def read(state: State, account: str) -> bytes:
        return encode_plain(balances_of(state, account, asset))

    reads = service.reads
    if accounts is None:
        index, found = await of_all_accounts(lambda: reads.feed, read, service.slices.yield_now)
    else:
        index, found = reads.state.index, {account: read(reads.state, account) for account in accounts}
    fee_accounts = fee_accounts_of(reads.state)
    has_fee_account = accounts is None or any(account in fee_accounts for account in accounts)
    question = FindBalances(accounts, asset, before, index, [*found.values()], has_fee_account, assets_of(reads.state))
    return (await reads.history.ask(question, Balances, timeout_s=wait_s)).rows
