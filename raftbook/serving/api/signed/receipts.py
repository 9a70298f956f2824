"""Endpoints for signed receipts.

Each voter writes the text from its own history. So equal texts show a client that the voters agree on the facts.
"""

from contextlib import suppress
from typing import Final

import msgspec
from starlette.requests import Request
from starlette.responses import Response

from raftbook.errors import NotHeldError, ProblemError, RaftbookError
from raftbook.notary.receipts import balance_text, fill_text
from raftbook.queries.markets import is_corrected
from raftbook.queries.venue import progress_of
from raftbook.records.history.extent import Extent
from raftbook.records.history.items import place_of, trade_id_of
from raftbook.records.history.lookups import Find, FindExtent, Page
from raftbook.serving.api.http import problem_codes, rows
from raftbook.serving.api.http.history import OF_ACCOUNT
from raftbook.serving.api.reading.query import Query, integer_parameter, time_parameter
from raftbook.serving.api.signed.notes import SigningHandlers, signed_endpoint
from raftbook.serving.api.venue.past_balances import find_past_balances, wait_for_log_time
from raftbook.serving.server.formats.problems import malformed
from raftbook.serving.service.http_callers import caller_of

_LEADER_S: Final = 1.0

_TRADE_ID: Final = integer_parameter("trade_id", "The trade.", minimum=1)._replace(required=True)
_BEFORE: Final = time_parameter("before", "Sign the balances just before this time. Default: now.", default=0)
_LACKING: Final = "the history of this node lacks that part of the past; it signs only what it still has"


def _account_of(request: Request, query: Query) -> str:
    accounts = caller_of(request.scope).accounts_for(query["account"])
    if accounts is None or len(accounts) != 1:
        malformed("account", "missing; a receipt is that of one account, so name it")
    return accounts[0]


class ReceiptHandlers(SigningHandlers):
    @signed_endpoint("/v1/receipts/fill", query=(OF_ACCOUNT, _TRADE_ID), problems=problem_codes.UNKNOWN_FILL)
    async def fill_receipt(self, request: Request, query: Query) -> Response:
        """The receipt of an account's fill, signed by this node.

        It is valid once a majority of voters has signed it.
        """
        account, trade_id, wait_s = _account_of(request, query), query["trade_id"], query["wait_s"]
        voters = await self.settle(query)
        state = self._reads.state
        if trade_id > progress_of(state).last_trade_id:
            await self._service.catch_up(None, is_linearizable=True, wait_s=wait_s)
        elif not is_corrected(state, trade_id):
            # Catch up with the log first, since the trade may just have been busted. If that fails, for example because
            # there is no leader, sign what this node knows.
            with suppress(RaftbookError):
                await self._service.catch_up(None, is_linearizable=True, wait_s=min(wait_s, _LEADER_S))
        # Ask for the history's gaps before the fills. In the other order, a gap could hide a fill and then be closed
        # before we ask, so we would not notice it.
        extent = await self._reads.history.ask(FindExtent(), Extent, timeout_s=wait_s)
        question = Find("fills", 2, accounts=(account,), from_trade_id=trade_id)
        page = await self._reads.history.ask(question, Page, timeout_s=wait_s)
        found = [one for one in page.answers if trade_id_of(one.item) == trade_id]
        if found and extent.lacks(place_of(found[0].item).log_index):
            # The history has the trade, but is incomplete at its log index. So the order's outcome may be missing.
            raise NotHeldError(_LACKING)
        fills = [msgspec.json.decode(rows.FillWriter(self._reads).text(one)) for one in found]
        if not fills and page.complete_from and trade_id <= progress_of(self._reads.state).last_trade_id:
            raise NotHeldError(f"{account} has no fill in trade {trade_id}, or {_LACKING}")
        if not fills:
            raise ProblemError(404, "unknown_fill", f"{account} has no fill in trade {trade_id}; check its fills")
        return self.sign(fill_text(voters.cluster_id, sorted(fills, key=lambda fill: str(fill["liquidity"]))))

    @signed_endpoint("/v1/receipts/balance", query=(OF_ACCOUNT, _BEFORE), problems={404: (NotHeldError.code,)})
    async def balance_receipt(self, request: Request, query: Query) -> Response:
        """A receipt of an account's balances just before the time `before`, signed by this node.

        The receipt is valid once a majority of voters has signed it, so give all voters the same `before`. A node signs
        only when log time has reached `before`.
        """
        account, wait_s = _account_of(request, query), query["wait_s"]
        voters = await self.settle(query)
        before = query["before"] if "before" in query else self._reads.log_time_now + 1
        await wait_for_log_time(self._service, before, wait_s)
        found = await find_past_balances(self._service, (account,), None, before, wait_s)
        if found is None:
            raise NotHeldError(_LACKING)
        texts = {one["asset"]: one["balance"] for one in map(msgspec.json.decode, found)}
        return self.sign(balance_text(voters.cluster_id, account, before, texts))
