"""Receipts. Each voter writes the text from its own history, so a client that has equal texts has the same facts."""

from __future__ import annotations

from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from raftbook.doors.callers import caller_of
from raftbook.doors.v1.http.history import OF_ACCOUNT, fill_document
from raftbook.doors.v1.reading.query import Query, integer_parameter, time_parameter
from raftbook.doors.v1.signed.notes import SigningHandlers, signed_endpoint
from raftbook.errors import NotHeldError, NotReadyError, ProblemError
from raftbook.history.items import place_of, trade_id_of
from raftbook.history.ledger import Holdings
from raftbook.history.questions import Find, FindLedger, Lines, Page
from raftbook.json_format.numbers import number_text
from raftbook.notary.receipts import balance_text, fill_text
from raftbook.server.formats.problems import malformed
from raftbook.vocabulary.types import Number

AHEAD_NS: Final = 1_000_000_000
"""A time that is further ahead of log time is refused. For a nearer one, the client may ask again."""

_TRADE_ID: Final = integer_parameter("trade_id", "The trade.", minimum=1)._replace(required=True)
_BEFORE: Final = time_parameter("before", "Count what happened before this time. Default: now.", default=0)
_LACKING: Final = "the history of this node lacks that part of the past; receipts can be had while it has their data"


def _account_of(request: Request, query: Query) -> str:
    accounts = caller_of(request.scope).accounts_for(query["account"])
    if accounts is None or len(accounts) != 1:
        malformed("account", "missing; a receipt is that of one account, so name it")
    return accounts[0]


class ReceiptHandlers(SigningHandlers):
    @signed_endpoint(
        "/v1/receipts/fill", query=(OF_ACCOUNT, _TRADE_ID), problems={404: ("unknown_fill", NotHeldError.code)}
    )
    async def fill_receipt(self, request: Request, query: Query) -> Response:
        """The receipt of an account's fill, signed by this node. It counts with the signatures of a majority."""
        account, trade_id, wait_s = _account_of(request, query), query["trade_id"], query["wait_s"]
        voters = await self.settle(query)
        if trade_id > self._reads.state.exchange.journal.last_trade_id:
            await self._desk.catch_up(None, is_linearizable=True, wait_s=wait_s)
        question = Find("fills", 2, accounts=(account,), from_trade_id=trade_id)
        page = await self._reads.history.ask(question, Page, timeout_s=wait_s)
        fills = [fill_document(one, self._reads) for one in page.answers if trade_id_of(one.item) == trade_id]
        if not fills and page.complete_from and trade_id <= self._reads.state.exchange.journal.last_trade_id:
            raise NotHeldError(f"{account} has no fill in trade {trade_id}, or {_LACKING}")
        if not fills:
            raise ProblemError(404, "unknown_fill", f"{account} has no fill in trade {trade_id}; check its fills")
        return self.sign(fill_text(voters.cluster_id, sorted(fills, key=lambda fill: str(fill["liquidity"]))))

    @signed_endpoint("/v1/receipts/balance", query=(OF_ACCOUNT, _BEFORE), problems={404: (NotHeldError.code,)})
    async def balance_receipt(self, request: Request, query: Query) -> Response:
        """The receipt of what an account had before a time, signed by this node.

        It counts with the signatures of a majority, so give all voters the same `before`.
        A node signs only when log time has reached it.
        """
        account, wait_s = _account_of(request, query), query["wait_s"]
        voters = await self.settle(query)
        before = query["before"] if "before" in query else self._reads.log_time_now + 1
        if before > self._reads.log_time_now + AHEAD_NS:
            malformed("before", "is in the future; a voter signs only what has happened")
        if self._reads.state.exchange.time < before:
            await self._desk.catch_up(None, is_linearizable=True, wait_s=wait_s)
        state = self._reads.state
        if state.exchange.time < before:
            raise NotReadyError("log time has not reached that time yet; try again in a moment")
        exchange = state.exchange
        now = Holdings(state.index, exchange.balances(account), dict(exchange.instruments), dict(exchange.assets))
        balances = {asset: await self._balance(account, asset, before, now, wait_s) for asset in now.assets}
        texts = {asset: number_text(amount) for asset, amount in balances.items() if amount.mantissa}
        return self.sign(balance_text(voters.cluster_id, account, before, texts))

    async def _balance(self, account: str, asset: str, before: int, now: Holdings, wait_s: float) -> Number:
        """Counts back from the first line of the ledger at that time or later, or else from the balance of now."""
        later = FindLedger(account, asset, now, Find("transfers", 1, from_time=before))
        page = await self._reads.history.ask(later, Lines, timeout_s=wait_s)
        if page.complete_from and not await self._has_all_from(before, wait_s):
            raise NotHeldError(_LACKING)
        if not page.lines:
            return next((one.balance for one in now.balances if one.asset == asset), Number(0, 0))
        balance, amount = page.lines[0].balance, page.lines[0].change.amount
        if balance is None:
            raise NotHeldError(_LACKING)
        return Number(balance.mantissa - amount.mantissa, balance.decimals)

    async def _has_all_from(self, time: int, wait_s: float) -> bool:
        """Whether the history's last gap is before this time: an earlier trade or transfer comes after the gap."""
        for question in (Find(what, 1, to_time=time, newest_first=True) for what in ("trades", "transfers")):
            page = await self._reads.history.ask(question, Page, timeout_s=wait_s)
            if page.answers and place_of(page.answers[0].item).log_index >= page.complete_from:
                return True
        return False
