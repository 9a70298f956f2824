"""History endpoints: trades, fills, transfers, settlements and ledgers. Ended orders are in order_reads.py."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, Literal

from msgspec import Raw, structs
from starlette.requests import Request

from raftbook.basics.references import stored_reference
from raftbook.errors import ProblemError
from raftbook.formats.json import Json, documents, record_to_json, trade_to_json
from raftbook.formats.json.answers import PositionSettled, TransferDone
from raftbook.formats.json.numbers import number_text, price_text
from raftbook.formats.json.report_text import event_text, order_text
from raftbook.queries.markets import all_corrected, is_corrected, result_of, was_refunded
from raftbook.queries.venue import feature_level_of, instruments_of
from raftbook.records.feed.accounts import without_others
from raftbook.records.history.extent import Extent, Span
from raftbook.records.history.items import LogPosition, decode_hold, decode_payout, ended_order_of, trade_id_of
from raftbook.records.history.lookups import (
    Acts,
    Checksum,
    Find,
    FindChecksum,
    FindExtent,
    FindLedger,
    FindStretch,
    FoundItem,
    Lines,
    Page,
    Stretch,
)
from raftbook.serving.api.http import answers
from raftbook.serving.api.http.endpoint import Handlers, HttpAnswer, read_endpoint
from raftbook.serving.api.http.problem_codes import OTHER_HISTORY
from raftbook.serving.api.http.rows import FillWriter
from raftbook.serving.api.reading.query import (
    ACCOUNT,
    ASSET,
    SYMBOL,
    Parameter,
    Query,
    choice_parameter,
    integer_parameter,
    settle_read,
    time_parameter,
)
from raftbook.serving.server.formats.problems import malformed
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.http_callers import caller_of
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.serving.service.order_pasts import holdings_of
from raftbook.serving.service.reads import Reads
from raftbook.vocabulary.event_bytes import decode_trade, encode_plain
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.fields import pattern_of
from raftbook.vocabulary.types import LONG_REFERENCE_PATTERN, MAX_INTEGER

CURSOR_HEADER: Final = "Raftbook-Next-Cursor"
COMPLETE_HEADER: Final = "Raftbook-Complete-From"
HEADERS: Final = {
    CURSOR_HEADER: "If there is more: the `cursor` of the next page. It is valid on every node.",
    COMPLETE_HEADER: "The node knows everything from this log index on. What came before may be missing.",
}

SORT: Final = choice_parameter("sort", "Which come first.", ("newest", "oldest"), "newest")
CURSOR: Final = Parameter(
    "cursor",
    {"type": "string", "pattern": r"^[0-9]{1,18}-[0-9]{1,18}$", "examples": ["1042-3"]},
    f"The {CURSOR_HEADER} of the page before.",
)
_ROWS_CURSOR: Final = Parameter(
    "cursor",
    {
        "type": "string",
        "pattern": r"^0{0,17}[1-9][0-9]{0,17}(-[0-9]{1,18}){2}-[0-9]{1,19}$",  # The log begins at index 1.
        "examples": ["1042-0-1040-1750000000000000000"],
    },
    "The `cursor` of the last answer. Leave it out to start at the beginning of the log.",
    expectation="the cursor of the last answer, or none",
)
FROM_TIME: Final = time_parameter("from_time", "Leave out what happened before this time.", default=0)
TO_TIME: Final = time_parameter("to_time", "Leave out what happened at this time or later.", default=MAX_INTEGER)
LIMIT: Final = integer_parameter("limit", "How many to return at most.", minimum=1, maximum=10_000, default=100)
PAGE: Final = (FROM_TIME, TO_TIME, SORT, CURSOR, LIMIT)
_ORDER_ID: Final = integer_parameter("order_id", "Only those of this order, the oldest first.", minimum=1)
_CHECKSUM_FROM: Final = integer_parameter("checksum_from", "Include a checksum from this log index on.", minimum=1)
_CHECKSUM_TO: Final = integer_parameter("checksum_to", "The last log index of the checksum.", default=MAX_INTEGER)
OF_ACCOUNT: Final = ACCOUNT._replace(description="The account. It may be left out if the key is for only one.")
REFERENCE: Final = Parameter(
    "reference",
    {"type": "string", "pattern": pattern_of(LONG_REFERENCE_PATTERN.pattern)},
    "Only those with this reference of `account`.",
)
OWNER: Final = Parameter(
    "owner", ACCOUNT.schema, "The account that owns the `reference`, if that is not `account`. A ledger line shows it."
)
STRETCH_ITEMS: Final = 4_096
_TAG: Final = "History"
_What = Literal["trades", "fills", "orders", "transfers", "holds", "payment", "settlements"]


async def answer_from_history(
    service: NodeExchangeService,
    query: Query,
    what: _What,
    write: Callable[[FoundItem], object],
    **conditions: Any,
) -> HttpAnswer:
    """Returns one page of history items that match `conditions` and the request's `symbol`, `order_id` and PAGE."""
    question = page_question(query, what, **conditions)
    log_index = await settle_page(service, query, question)
    if question.reference is not None and question.accounts is not None:
        since, until, *_ = await service.whereabouts_of(question.accounts[0], question.reference, query["wait_s"])
        question = structs.replace(
            question, from_time=max(since, question.from_time), to_time=min(until, question.to_time)
        )
    page = await service.reads.history.ask(question, Page, timeout_s=query["wait_s"])
    return HttpAnswer(Items(page.answers, write), log_index, headers=headers_of(page))


def of_reference(query: Query, accounts: tuple[str, ...] | None) -> str | None:
    """Returns the request's `reference` as it is stored, or None."""
    if query["reference"] is None:
        return None
    if accounts is None or len(accounts) != 1:
        malformed("account", "missing; a reference belongs to one account, so name it")
    return stored_reference(query["reference"])


def of_payment(query: Query, caller: Caller) -> dict[str, Any]:
    """Returns the conditions for transfers that the request's `account`, `reference` and `owner` set."""
    accounts, owner = caller.accounts_for(query["account"]), query["owner"]
    reference = of_reference(query, accounts)
    if owner is not None and reference is None:
        malformed("reference", "missing; `owner` says whose reference it is, so name that too")
    if owner is None or (owner,) == accounts:
        return {"accounts": accounts, "reference": reference, "readable": caller.accounts_for(None)}
    return {"accounts": (owner,), "reference": reference, "readable": accounts}


def page_question(query: Query, what: _What, **conditions: Any) -> Find:
    order_id, cursor = query.values.get("order_id"), query["cursor"]
    return Find(
        what,
        query["limit"],
        symbol=query.values.get("symbol"),
        order_id=order_id,
        from_time=query.values.get("from_time", 0),
        to_time=query.values.get("to_time", MAX_INTEGER),
        cursor=cursor and tuple(map(int, cursor.split("-"))),  # The parameter's pattern guarantees two numbers.
        newest_first=query.values.get("sort") == "newest" and order_id is None,
        **conditions,
    )


async def settle_page(service: NodeExchangeService, query: Query, page: Find) -> int:
    """Like `settle_read`, but also waits for the cursor's log index.

    The cursor may come from a node that is ahead of this one. Without the wait, the page could skip items.
    """
    return await settle_read(service, query, least_index=0 if page.cursor is None else page.cursor[0])


def headers_of(page: Page | Lines | Acts) -> dict[str, str]:
    headers = {COMPLETE_HEADER: str(page.complete_from)}
    if page.cursor is not None:
        headers[CURSOR_HEADER] = "-".join(map(str, page.cursor))
    return headers


def _event_document(answer: FoundItem) -> Raw:
    return Raw(event_text(answer.item, {}))


def hold_document(answer: FoundItem) -> Json:
    return record_to_json(decode_hold(answer.item).hold)


def _result_text(reads: Reads, symbol: str) -> str | None:
    price = result_of(reads.state, symbol)
    return None if price is None else price_text(price, instruments_of(reads.state)[symbol])


def _settlement_document(answer: FoundItem, reads: Reads) -> Raw:
    payout, text = decode_payout(answer.item), event_text(answer.item, {})
    if was_refunded(reads.state, payout.symbol):
        return Raw(b'%s,"refunded":true}' % text[:-1])
    result = _result_text(reads, payout.symbol)
    if result is None or result == number_text(payout.price) or not payout.quantity.mantissa:
        return Raw(text)
    return Raw(b'%s,"corrected_price":"%s"}' % (text[:-1], result.encode()))


def _corrections_of(stretch: Stretch, reads: Reads, *, wants_all: bool) -> Json:
    """Returns the corrected trades and prices that a client must apply to the rows it has already copied."""
    trades, symbols = stretch.corrected_trades, stretch.corrected_symbols
    if wants_all:
        trades, symbols = all_corrected(reads.state)
    prices = {symbol: text for symbol in dict.fromkeys(symbols) if (text := _result_text(reads, symbol)) is not None}
    return {name: found for name, found in (("corrected_trades", trades), ("corrected_prices", prices)) if found}


class HistoryHandlers(Handlers):
    @read_endpoint(
        "/v1/fills", list[documents.Fill], query=(ACCOUNT, SYMBOL, _ORDER_ID, *PAGE), tag=_TAG, headers=HEADERS
    )
    async def list_fills(self, request: Request, query: Query) -> HttpAnswer:
        """The fills of an account's orders.

        Without `account`, the answer has the fills of all accounts that the caller's key is for. If two of these trade
        with each other, the trade has two fills.
        """
        accounts = caller_of(request.scope).accounts_for(query["account"])
        return await answer_from_history(self._service, query, "fills", FillWriter(self._reads).text, accounts=accounts)

    @read_endpoint("/v1/trades", list[documents.Trade], query=(SYMBOL, *PAGE), tag=_TAG, headers=HEADERS)
    async def list_trades(self, request: Request, query: Query) -> HttpAnswer:
        """The trades of one instrument, or of all. Each fee has the name of its asset."""
        caller = caller_of(request.scope)
        return await answer_from_history(
            self._service,
            query,
            "trades",
            lambda answer: trade_document(self._with_fee_assets(answer.item), self._reads, caller),
        )

    def _with_fee_assets(self, item: bytes) -> bytes:
        """Adds the fee assets to an encoded trade. The event omits them if all fees are in the quote asset."""
        trade = decode_trade(item)
        if trade.maker_fee is None or trade.maker_fee_asset is not None:
            return item
        quote = instruments_of(self._reads.state)[trade.symbol].quote_asset
        return encode_plain(structs.replace(trade, maker_fee_asset=quote, taker_fee_asset=quote))

    @read_endpoint(
        "/v1/transfers", list[TransferDone], query=(ACCOUNT, REFERENCE, OWNER, *PAGE), tag=_TAG, headers=HEADERS
    )
    async def list_transfers(self, request: Request, query: Query) -> HttpAnswer:
        """Money that came to accounts, left them, or moved between them.

        Without `account`, the answer has the transfers of all accounts that the caller's key is for.
        With `reference`, it has that payment: a transfer, the legs of a list, or each capture of a hold.
        A key gets only the legs that involve one of its accounts.
        A payee, or a payer in another's list, adds the `owner` of the reference, and gets the legs of `account`.
        """
        conditions = of_payment(query, caller_of(request.scope))
        return await answer_from_history(self._service, query, "transfers", _event_document, **conditions)

    @read_endpoint("/v1/settlements", list[PositionSettled], query=(ACCOUNT, SYMBOL, *PAGE), tag=_TAG, headers=HEADERS)
    async def list_settlements(self, request: Request, query: Query) -> HttpAnswer:
        """The payout and the final profit of each position in a settled contract.

        Without `account`, the answer has the settlements of all accounts that the caller's key is for. If the
        contract's result was corrected later, `corrected_price` is the new result, and the ledger shows the difference
        in money. `refunded` means that a refund of the question has undone this payout and its profit.
        """
        accounts = caller_of(request.scope).accounts_for(query["account"])
        write = partial(_settlement_document, reads=self._reads)
        return await answer_from_history(self._service, query, "settlements", write, accounts=accounts)

    @read_endpoint(
        "/v1/ledger", list[documents.LedgerLine], query=(OF_ACCOUNT, ASSET, *PAGE), tag=_TAG, headers=HEADERS
    )
    async def list_ledger(self, request: Request, query: Query) -> HttpAnswer:
        """Every movement of one account's money, with the balance after it.

        The causes are trades, fees, transfers, settlements, corrections and dividends.
        The latest line of an asset has the balance of `GET /v1/balances` at the same log index.
        """
        accounts = caller_of(request.scope).accounts_for(query["account"])
        if accounts is None or len(accounts) != 1:
            malformed("account", "missing; a ledger is that of one account, so name it")
        paging = page_question(query, "transfers")
        log_index = await settle_page(self._service, query, paging)
        account, asset = accounts[0], query["asset"]
        question = FindLedger(account, asset, holdings_of(self._reads, account, asset), paging)
        page = await self._reads.history.ask(question, Lines, timeout_s=query["wait_s"])
        return HttpAnswer(Items(page.lines, Raw), log_index, headers=headers_of(page))

    @read_endpoint("/v1/history/rows", answers.HistoryRows, query=(_ROWS_CURSOR,), problems=OTHER_HISTORY, tag=_TAG)
    async def list_rows(self, request: Request, query: Query) -> HttpAnswer:
        """All rows of the next stretch of the log, for programs that keep a copy, such as `raftbook history follow`.

        A stretch has at most 4,096 trades, ended orders, transfers, ended holds and settlements together. A trade is
        in the same stretch as its fills and its ledger lines, and a list of transfers is never split. The rows are
        those of the accounts that the caller's key is for.
        A node refuses the cursor of a history that is not its own, such as that of a cluster before a restore.
        """
        caller, reads = caller_of(request.scope), self._reads
        accounts = caller.accounts_for(None)
        first, passed, *last = map(int, (query["cursor"] or "1-0-0-0").split("-"))
        if reads.state.index < (least_index := first if passed else first - 1):
            # Only the majority can tell a node that lags from a log that a restore has made shorter.
            await self._service.catch_up(None, is_linearizable=True, wait_s=query["wait_s"])
        if (log_index := await settle_read(self._service, query)) < least_index:
            raise _other_history()
        question = FindStretch((first, passed), LogPosition(*last), log_index, accounts, STRETCH_ITEMS)
        stretch = await reads.history.ask(question, Stretch, timeout_s=query["wait_s"])
        if stretch.last is None:
            raise _other_history()
        writers: dict[str, Callable[[FoundItem], object]] = {
            "trades": lambda answer: trade_document(self._with_fee_assets(answer.item), reads, caller),
            "fills": FillWriter(reads).text,
            "orders": partial(ended_order_document, reads=reads),
            "transfers": _event_document,
            "holds": hold_document,
            "settlements": partial(_settlement_document, reads=reads),
        }
        given = {"accounts": accounts, "timestamp": stretch.timestamp, "resumes_at": stretch.resumes_at}
        document: Json = {
            "cursor": "-".join(map(str, (*stretch.cursor, *stretch.last))),
            "feature_level": feature_level_of(reads.state),
            **{name: value for name, value in given.items() if value is not None},
            **{what: Items(stretch.found.get(what, []), write) for what, write in writers.items()},
            "ledger": Items(stretch.lines, Raw),
            **_corrections_of(stretch, reads, wants_all=query["cursor"] is None or stretch.resumes_at is not None),
        }
        return HttpAnswer(document, log_index)

    @read_endpoint("/v1/history", answers.History, query=(_CHECKSUM_FROM, _CHECKSUM_TO), tag=_TAG)
    async def history(self, request: Request, query: Query) -> HttpAnswer:
        """How complete the history of this node is.

        `checksum_from=INDEX` adds a checksum, with which you can compare the histories of nodes. The checksum is null
        if the node lacks that log index. It covers the log up to `checksum_to`, but stops early at a gap, at the end of
        the history, or after a few million items. Asking for it needs a key for all accounts.
        """
        if query["checksum_from"] is not None:
            caller_of(request.scope).check_sees_digests()
        log_index = await settle_read(self._service, query)
        history, first, wait_s = self._reads.history, query["checksum_from"], query["wait_s"]
        extent = await history.ask(FindExtent(), Extent, timeout_s=wait_s)
        missing = await self._service.missing_references(min(wait_s, 1.0))
        document: Json = {
            "complete_from": extent.complete_from,
            "kept_from": extent.removed_up_to + 1 if extent.removed_up_to else 0,
            "gaps": _ranges(extent.gaps),
            "missing_references": None if missing is None else _ranges(missing),
        }
        if first is not None:
            found = await history.ask(FindChecksum(first - 1, query["checksum_to"]), Checksum, timeout_s=wait_s)
            checksum = {"last": found.through, "item_count": found.item_count, "crc32": found.value}
            document["checksum"] = checksum if found.through >= first else None
        return HttpAnswer(document, log_index)


def _ranges(spans: tuple[Span, ...]) -> list[Json]:
    return [{"first": span.after + 1, "last": span.up_to} for span in spans]


def _other_history() -> ProblemError:
    detail = (
        "the rows before this cursor are not those of this cluster, as after a restore, which uses trade ids again; "
        "keep the old copy, which alone has the lost rows, and begin a new copy without a cursor"
    )
    return ProblemError(409, "other_history", detail)


def ended_order_document(answer: FoundItem, reads: Reads) -> Raw:
    ended = ended_order_of(answer.item)
    order = order_text(bytes(ended.order), instruments_of(reads.state))
    accepted = b',"accepted_at":%d' % answer.note if answer.note else b""
    reason = b',"reason":"%s"' % ended.reason.encode() if ended.reason else b""
    return Raw(b'%s%s,"ended_at":%d%s}' % (order[:-1], accepted, ended.timestamp, reason))


def trade_document(item: bytes, reads: Reads, caller: Caller) -> Raw | Json:
    if caller.sees_all and not is_corrected(reads.state, trade_id_of(item)):
        return Raw(event_text(item, instruments_of(reads.state)))
    return listed_trade(decode_trade(item), reads, caller)


def listed_trade(trade: Trade, reads: Reads, caller: Caller) -> Json:
    json = trade_to_json(without_others(trade, caller.is_for), instruments_of(reads.state)[trade.symbol])
    return json | {"corrected": True} if is_corrected(reads.state, trade.trade_id) else json
