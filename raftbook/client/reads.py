"""The client's reads: orders, books, the history, the cluster, and texts that the voters sign."""

import warnings
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final, Literal, Unpack, cast, overload

import msgspec
from msgspec import UNSET, UnsetType

from raftbook.client import paging
from raftbook.client.connection import READ_WAIT_S, Connected
from raftbook.client.live.feed import RECONNECT_TIMEOUT_S, Feed
from raftbook.client.live.feed_streams import FeedPool, FeedStreams
from raftbook.client.paging import Limit
from raftbook.client.policy.loops import PerLoop
from raftbook.client.policy.nodes import another_may_serve
from raftbook.client.sending.own_account import lacks_account
from raftbook.client.values.answers import Answer, document_of
from raftbook.client.values.arguments import (
    NumberLike,
    TimeLike,
    account_field,
    as_document,
    freshness,
    given,
    number_text,
    path_of_order,
    quoted,
    texts,
    times,
)
from raftbook.client.values.own_ids import AccountLike, IdLike, with_text_ids
from raftbook.client.values.plain_values import plain
from raftbook.client.values.tables import BookTable, IncompleteWarning, Table, documents_of, table_of
from raftbook.errors import ProblemError, UnreachableError
from raftbook.vocabulary.types import MAX_ENDED
lazy from raftbook.client.values.documents import (
    Account,
    AccountSummary,
    AccountValue,
    Act,
    Adjustment,
    ApiKey,
    Asset,
    AssetTotals,
    Balance,
    Book,
    Candle,
    Cluster,
    DryRun,
    DryRunReport,
    Event,
    Fill,
    FixSession,
    Hold,
    Instrument,
    LedgerLine,
    Need,
    Node,
    OperatorNeed,
    Order,
    OrderBook,
    Payment,
    Payout,
    Position,
    Question,
    Ranking,
    ReadOptions,
    Tickers,
    Timetable,
    Trade,
    Usage,
)
lazy from raftbook.notary.handovers import handovers_in
lazy from raftbook.notary.voters import Voters

DIGEST_WAIT_S: Final = 600.0
"""The extra time that the client allows a node to compute the digest of its state. A snapshot may take as long."""
ORDERS_PER_PAGE: Final = 10_000
DEFAULT_DEPTHS: Final = {2: 5_000, 3: 25_000}
"""The most rows that a node returns for each side of a book, by market data level."""
ACTS_PER_PAGE: Final = 500
PAST_BALANCES_WAIT_S: Final = 60.0
DRY_RUN_ROWS: Final = 1_000_000
_ROW_TYPES: Final = {"fills": "Fill", "orders": "Order", "trades": "Trade", "ledger": "LedgerLine", "holds": "Hold"}


class Reads(Connected):
    """The methods of RaftbookClient that read."""

    def _ask(self, path: str, account: AccountLike, **filters: str | None) -> paging.Ask:
        """Prepares the request for a list that can be limited to an account, by default to the client's."""
        return partial(self._connection.read, path, account=self._connection.account(account), **filters)

    async def order(
        self,
        *,
        order_id: int | None = None,
        account: AccountLike = UNSET,
        client_order_id: IdLike | None = None,
        **read: Unpack[ReadOptions],
    ) -> Order:
        """Returns one order, by its `order_id`, or by its `account` and `client_order_id`.

        Raises ProblemError with the code `unknown_order` if there is no such order.
        """
        if order_id is not None:
            order = cast("Order", document_of(await self._ask(f"/v1/orders/{number_text(order_id)}", account)(read)))
            if given(client_order_id=client_order_id).items() - order.items():
                detail = f"order {order_id} has the client order id {order['client_order_id']}, not {client_order_id}"
                raise ProblemError(404, "unknown_order", detail)
            return order
        name = self._connection.account(account)
        if client_order_id is None or (
            name is None and (name := await self._connection.own.name(self._connection.get)) is None
        ):
            raise ValueError(
                "the order is not named; the order is not named; give order_id, or both account and client_order_id"
            )
        path = path_of_order(name, client_order_id)
        return cast("Order", document_of(await self._connection.read(path, read)))

    async def orders(
        self,
        *,
        account: AccountLike = UNSET,
        symbol: str | None = None,
        side: str | None = None,
        status: str | None = None,
        sort: Literal["oldest", "newest"] | None = None,
        limit: Limit = None,
        cursor: str | None = None,
        **read: Unpack[ReadOptions],
    ) -> Table[Order]:
        """Returns orders by ascending order id: those that have not ended, or those with `status`.

        With `sort="newest"`, the latest order comes first. `limit` and `cursor` read one page, as in `fills`. Without
        them, the client fetches pages of 10,000 orders, which may show the state at different log indexes.

        `status` is "open", "untriggered", "inactive", "filled", "canceled", "expired", "closed" (these three) or "all".
        Of the orders that have ended, nodes remember the last 500,000 of all accounts. The history has all, by the time
        when they ended. It answers for "closed", newest first, and for one of its three statuses with a `sort`.
        """
        ask = self._ask("/v1/orders", account, symbol=symbol, side=side, status=status, sort=sort)
        return table_of("Order", await paging.history_rows(ask, read, limit, cursor, ORDERS_PER_PAGE))

    @overload
    async def book(
        self, symbol: str, *, depth: Limit = None, level: Literal[2] = 2, **read: Unpack[ReadOptions]
    ) -> Book: ...

    @overload
    async def book(
        self, symbol: str, *, depth: Limit = None, level: Literal[3], **read: Unpack[ReadOptions]
    ) -> OrderBook: ...

    @overload
    async def book(
        self, symbol: str, *, depth: Limit = None, level: Literal[2, 3], **read: Unpack[ReadOptions]
    ) -> Book | OrderBook: ...

    async def book(
        self, symbol: str, *, depth: Limit = None, level: Literal[2, 3] = 2, **read: Unpack[ReadOptions]
    ) -> Book | OrderBook:
        """Returns the order book: at level 2 the total quantity at each price, at level 3 every order by priority.

        `depth` limits each side: to that many prices at level 2, to that many orders at level 3. The default is 5,000
        prices or 25,000 orders, and `to_pandas` warns if a side reaches it. "all" returns a book of any size.
        """
        path = f"/v1/book/{quoted(symbol=symbol)}"
        answer = await self._connection.read(
            path, read, depth=None if depth == "all" else number_text(depth), level=number_text(level)
        )
        book = BookTable(cast("dict[str, object]", document_of(answer)))
        if depth in (None, "all") and (most := DEFAULT_DEPTHS.get(level)) in (len(book["bids"]), len(book["asks"])):
            if depth is None:
                book.warning = f'a side of this book ends at the default depth of {most:,}; pass depth="all"'
            else:
                book = await self._whole_book(symbol, level, path, answer)
        book._level = level  # noqa: SLF001 (not for users)
        return cast("Book", book) if level == 2 else cast("OrderBook", book)

    async def _whole_book(self, symbol: str, level: int, path: str, answer: Answer) -> BookTable:
        """Returns the book at full depth. It reads the snapshot of a feed, since only a snapshot has all rows.

        It subscribes at the node that gave `answer`, so the snapshot is at least as recent as `answer`. If that node
        fails, it tries the others. It opens a new connection: behind a proxy, an existing one may lead to another node.
        """
        others = len(self._connection.nodes) - 1
        while True:
            try:
                channel: Literal["book", "l3"] = "book" if level == 2 else "l3"
                timeout_s = READ_WAIT_S if others else RECONNECT_TIMEOUT_S
                streams = FeedStreams(self._connection.at(answer.url).streams(), PerLoop(FeedPool))
                async with Feed(streams, {"channel": channel, "symbol": symbol}, reconnect_timeout_s=timeout_s) as feed:
                    snapshot = await anext(feed, None)
                break
            except (UnreachableError, ProblemError) as error:
                if not others or not another_may_serve(error):
                    raise
            others -= 1
            self._connection.nodes.move_on(answer.url)
            answer = await self._connection.read(path, {"at_least": answer.log_index}, depth="1")
        if snapshot is None:
            raise UnreachableError("this client was closed while it read the book")
        return _book_of_snapshot(snapshot, answer.log_index)

    async def trades(
        self,
        symbol: str,
        *,
        from_trade_id: int | None = None,
        limit: Limit = None,
        **read: Unpack[ReadOptions],
    ) -> Table[Trade]:
        """Returns trades by ascending id: the latest ones, or those from `from_trade_id` on.

        `limit` is a number up to 1,000, or "all". The default is 100.
        """
        ask = partial(self._connection.read, f"/v1/trades/{quoted(symbol=symbol)}")
        return table_of("Trade", await paging.trades(ask, read, limit, number_text(from_trade_id)))

    async def candles(
        self,
        symbol: str,
        interval: str = "1m",
        *,
        to_time: TimeLike | None = None,
        limit: Limit = None,
        **read: Unpack[ReadOptions],
    ) -> Table[Candle]:
        """Returns the latest candles that begin before `to_time`, oldest first, at most `limit`.

        `interval` is "1m", "3m", "5m", "15m", "30m", "1h", "2h", "4h", "6h", "8h", "12h", "1d", "3d", "1w" or
        "1M" (a month). `to_time` is as in `fills`. `limit` is a number up to 1,500, or "all". The default is 500.
        """
        path = f"/v1/candles/{quoted(symbol=symbol)}"
        ask = partial(self._connection.read, path, interval=interval, **times(to_time=to_time))
        ask_trades = partial(self._connection.read, "/v1/trades", symbol=symbol)
        return table_of("Candle", await paging.candles(ask, read, limit, ask_trades))

    async def fills(
        self,
        *,
        account: AccountLike = UNSET,
        symbol: str | None = None,
        order_id: int | None = None,
        from_time: TimeLike | None = None,
        to_time: TimeLike | None = None,
        limit: Limit = None,
        cursor: str | None = None,
        **read: Unpack[ReadOptions],
    ) -> Table[Fill]:
        """Returns all fills, newest first, or only a page of the latest `limit`, which is at most 10,000.

        If there are more, the table has a `next_cursor`. Any client continues from it: pass it as `cursor`, with the
        same filters. Other filters raise ProblemError with the code `malformed`, as any wrong cursor does.

        `from_time` and `to_time` limit the time. Each is a `datetime` with a time zone, a `date` (its start in UTC),
        ISO 8601 text, or nanoseconds since the epoch. With `order_id`, the oldest fill comes first.
        """
        period = times(from_time=from_time, to_time=to_time)
        ask = self._ask("/v1/fills", account, symbol=symbol, order_id=number_text(order_id), **period)
        return table_of("Fill", await paging.history_rows(ask, read, limit, cursor))

    async def ledger(
        self,
        *,
        account: AccountLike = UNSET,
        asset: str | None = None,
        from_time: TimeLike | None = None,
        to_time: TimeLike | None = None,
        limit: Limit = None,
        cursor: str | None = None,
        **read: Unpack[ReadOptions],
    ) -> Table[LedgerLine]:
        """Returns the movements of an account's money with the balance after each, newest first.

        `account` may be left out if the key is for only one. The times, `limit` and `cursor` are as in `fills`.
        """
        ask = self._ask("/v1/ledger", account, asset=asset, **times(from_time=from_time, to_time=to_time))
        return table_of("LedgerLine", await paging.history_rows(ask, read, limit, cursor))

    async def settlements(
        self,
        *,
        account: AccountLike = UNSET,
        symbol: str | None = None,
        from_time: TimeLike | None = None,
        to_time: TimeLike | None = None,
        limit: Limit = None,
        cursor: str | None = None,
        **read: Unpack[ReadOptions],
    ) -> Table[Event]:
        """Returns what accounts got when contracts were settled, newest first.

        Each is an event `position_settled`. The times, `limit` and `cursor` are as in `fills`.
        """
        ask = self._ask("/v1/settlements", account, symbol=symbol, **times(from_time=from_time, to_time=to_time))
        return table_of("Event", await paging.history_rows(ask, read, limit, cursor))

    async def transfers(
        self,
        *,
        account: AccountLike = UNSET,
        reference: IdLike | UnsetType = UNSET,
        owner: AccountLike = UNSET,
        from_time: TimeLike | None = None,
        to_time: TimeLike | None = None,
        limit: Limit = None,
        cursor: str | None = None,
        **read: Unpack[ReadOptions],
    ) -> Table[Event]:
        """Returns deposits, withdrawals and transfers, newest first. Each is an event `transferred`.

        With `reference`, it returns that payment of the account: a transfer, the legs of a list, or a hold's captures.
        If the reference is another account's, name that `owner`, as the ledger shows it. You then get the rows that
        involve `account`. The times, `limit` and `cursor` are as in `fills`.
        """
        period = times(from_time=from_time, to_time=to_time)
        ask = self._ask("/v1/transfers", account, **_payment(reference, owner), **period)
        return table_of("Event", await paging.history_rows(ask, read, limit, cursor))

    async def payment(
        self,
        *,
        account: AccountLike = UNSET,
        reference: IdLike,
        owner: AccountLike = UNSET,
        from_time: TimeLike | None = None,
        **read: Unpack[ReadOptions],
    ) -> Payment:
        """Returns what became of a payment or a hold: its `status`, its `transfers`, and its `hold` or its refusal.

        `owner` is as in `transfers`. It warns if the history lacks a part in which the payment may be. The status is
        then `unknown`, and not `not_found`. With a `from_time` before the first try, older parts do not matter.
        """
        ask = self._ask("/v1/payment", account, **_payment(reference, owner), **times(from_time=from_time))
        payment = cast("Payment", document_of(await ask(read)))
        if "complete_from" in payment:
            lack = f"this node does not know everything from before log index {payment['complete_from']}"
            warnings.warn(f"this answer may miss an old payment: {lack}", IncompleteWarning, 2)
        return payment

    async def holds(
        self,
        *,
        account: AccountLike = UNSET,
        to_account: AccountLike = UNSET,
        reference: IdLike | UnsetType = UNSET,
        limit: Limit = None,
        cursor: str | None = None,
        **read: Unpack[ReadOptions],
    ) -> Table[Hold]:
        """Returns the open holds, sorted by account and reference. `limit` and `cursor` are as in `fills`.

        With `reference`, it returns that hold, even if it has ended. `history("holds")` has all ended ones.
        With `to_account`, it returns only open holds that will pay that account, from anybody or from `account`.
        """
        if to_account is not UNSET:
            filters = {**account_field(account), **_payment(reference), **texts(to_account=to_account)}
            ask = partial(self._connection.read, "/v1/holds", **filters)
            return table_of("Hold", await paging.rows(ask, read, limit, cursor))
        ask = self._ask("/v1/holds", account, **_payment(reference))
        if reference is UNSET:
            return table_of("Hold", await paging.rows(ask, read, limit, cursor))
        if found := documents_of(answer := await ask(read), "Hold"):
            return found
        ask = self._ask("/v1/ended-holds", account, **_payment(reference))
        return table_of("Hold", await paging.history_rows(ask, {"at_least": answer.log_index}, limit, cursor))

    async def history(
        self,
        what: Literal["fills", "orders", "trades", "transfers", "holds", "ledger", "settlements"],
        *,
        account: AccountLike = UNSET,
        symbol: str | None = None,
        asset: str | None = None,
        from_time: TimeLike | None = None,
        to_time: TimeLike | None = None,
    ) -> AsyncIterator[Table[Any]]:
        """Yields pages of the whole history, oldest first. The `orders` and `holds` are those that have ended.

        `asset` is only for a ledger. `from_time` and `to_time` are as in `fills`. If something may be missing, it
        warns, and the pages have a `complete_from`.
        """
        name = None if what == "trades" and account is UNSET else self._connection.account(account)
        names = given(account=name, symbol=symbol, asset=asset, status="closed" if what == "orders" else None)
        period = times(from_time=from_time, to_time=to_time)
        path = "/v1/ended-holds" if what == "holds" else f"/v1/{what}"
        ask = partial(self._connection.read, path, **names, **period, sort="oldest")
        async for page in paging.history_pages(ask):
            yield table_of(_ROW_TYPES.get(what, "Event"), page)

    async def instruments(
        self,
        *,
        include_ended: bool = False,
        symbol: str | None = None,
        ended: int | None = None,
        **read: Unpack[ReadOptions],
    ) -> Table[Instrument]:
        """Returns the instruments with their status.

        Instruments that have ended and have no positions are left out, unless you set `include_ended`. An old venue has
        very many of them. You can instead ask for one by its `symbol`, or set `ended` to the number of the latest ones
        to include, up to 1,000.
        """
        if include_ended and ended is not None:
            raise ValueError("ended limits the ended instruments, and include_ended lists all; give one of them")
        if include_ended and symbol is None:
            return documents_of(await self._connection.read("/v1/instruments", read, all="true"), "Instrument")
        return documents_of(await self._read_some("/v1/instruments", read, symbol, ended), "Instrument")

    async def _read_some(self, path: str, read: ReadOptions, symbol: str | None, ended: int | None) -> Answer:
        """Reads a list of markets: only `symbol`, or else the live ones and the last `ended` that have ended."""
        if ended is not None and (symbol is not None or not 0 <= ended <= MAX_ENDED):
            raise ValueError(f"ended must be from 0 to {MAX_ENDED}, and cannot be combined with symbol")
        return await self._connection.read(path, read, symbol=symbol, ended=number_text(ended))

    async def fee_accounts(self, **read: Unpack[ReadOptions]) -> list[str]:
        """Returns the accounts that get the fees of an instrument, even of one that has ended, sorted by name."""
        return sorted({one["account"] for one in documents_of(await self._connection.read("/v1/fee-accounts", read))})

    async def schedule(self, symbol: str, **read: Unpack[ReadOptions]) -> Timetable:
        """Returns the schedule of an instrument, with its steps in the next seven days."""
        path = f"/v1/instruments/{quoted(symbol=symbol)}/schedule"
        return cast("Timetable", document_of(await self._connection.read(path, read)))

    async def payout(self, symbol: str, price: NumberLike, **read: Unpack[ReadOptions]) -> Payout:
        """Returns what longs and shorts would get if a contract were settled at this price. It changes nothing."""
        path = f"/v1/instruments/{quoted(symbol=symbol)}/payout"
        return cast("Payout", document_of(await self._connection.read(path, read, price=str(plain(price)))))

    async def questions(self, *, ended: int | None = None, **read: Unpack[ReadOptions]) -> Table[Question]:
        """Returns the questions, with the prices and the results of their answers.

        `ended` limits the questions that have ended and have no positions to that many of the latest. By default, all
        are returned.
        """
        return documents_of(await self._read_some("/v1/questions", read, None, ended), "Question")

    async def question(self, question: str, **read: Unpack[ReadOptions]) -> Question | None:
        """Returns one question with its rules, or None if it is unknown."""
        found: Table[Question] = documents_of(await self._connection.read("/v1/questions", read, question=question))
        return next((one for one in found if one["question"] == question), None)

    async def adjustments(self, **read: Unpack[ReadOptions]) -> Table[Adjustment]:
        """Returns all corrections and dividends, oldest first. Requires an admin key."""
        return await self._all_pages("Adjustment", "/v1/adjustments", read, sort="oldest")

    async def dry_run(self, command: Mapping[str, object], **read: Unpack[ReadOptions]) -> DryRun:
        """Returns what each account would get from a command, and who lacks money for it. Requires an admin key.

        It changes nothing. The `command` is as for `submit`, such as `{"op": "correct_trade", "trade_id": 7}`: a
        correction, `pay_dividend`, `settle_question` or `refund_question`. It needs no `explanation`.
        """
        fields = {
            name: str(value).lower() if isinstance(value, bool) else str(plain(value))
            for name, value in command.items()
            if value is not None and name not in ("explanation", "valid_for_s", "not_after")
        }
        if isinstance(winners := command.get("winners"), list | tuple):
            fields["winners"] = "".join(f"{one}\n" for one in winners)
        answer = await self._connection.read("/v1/dry-run", read, **fields, limit=str(DRY_RUN_ROWS))
        return cast("DryRun", document_of(answer))

    async def dry_run_many(self, commands: Iterable[Mapping[str, object]]) -> list[DryRunReport]:
        """Returns what these commands would do now, one after the other. It changes nothing. Requires an admin key.

        They are JSON objects, and must fit into one request: 10,000 by default.
        """
        documents = [{**with_text_ids(one)} for one in commands]
        for document in documents:
            if document.get("account", "") is None:
                as_document(document)  # It raises, unless None has a meaning in this command.
            if self._connection.own.given is not None and lacks_account(as_document(document)):
                document["account"] = self._connection.own.given
        body = msgspec.json.encode(documents, enc_hook=plain)
        return documents_of(await self._connection.rehearse("/v1/dry-run", body))

    async def positions(
        self,
        *,
        account: AccountLike = UNSET,
        symbol: str | None = None,
        ruled_out: bool = False,
        **read: Unpack[ReadOptions],
    ) -> Table[Position]:
        """Returns positions in contracts, sorted by account and symbol.

        A long list is read in pages, which may show the state at different log indexes.
        With `ruled_out`, it returns the final position of `account` in the ruled-out answer `symbol`, if that is known.
        """
        flag = "true" if ruled_out else None
        name = (
            await self._connection.own.name(self._connection.get)
            if ruled_out and account is UNSET
            else self._connection.account(account)
        )
        return await self._all_pages("Position", "/v1/positions", read, account=name, symbol=symbol, ruled_out=flag)

    async def accounts(self, **read: Unpack[ReadOptions]) -> Table[AccountSummary]:
        """Returns all accounts that the exchange knows, with their balances and positions. Requires an admin key."""
        return await self._all_pages("AccountSummary", "/v1/accounts", read)

    async def usage(self, *, account: AccountLike = UNSET, **read: Unpack[ReadOptions]) -> Table[Usage]:
        """Returns the limits of accounts and how much of them is in use. `cluster()` has the limits of the venue.

        With a key for all accounts, it lists the accounts that use part of a limit or have limits of their own.
        """
        return await self._all_pages("Usage", "/v1/usage", read, account=self._connection.account(account))

    async def account_value(
        self, account: AccountLike = UNSET, asset: str | None = None, **read: Unpack[ReadOptions]
    ) -> AccountValue:
        """Returns what the balances and positions of an account are worth at median prices, and its profit.

        The figures are in `asset`, by default the quote asset of all markets.
        """
        account = await self._connection.needed_account(account)
        answer = await self._connection.read(f"/v1/accounts/{quoted(account=account)}/value", read, asset=asset)
        return cast("AccountValue", document_of(answer))

    async def attention(self, **read: Unpack[ReadOptions]) -> Table[Need]:
        """Returns the instruments that need an operator's action. `needs` also includes the alerts about nodes."""
        return documents_of(await self._connection.read("/v1/attention", read), "Need")

    async def needs(self, **read: Unpack[ReadOptions]) -> Table[OperatorNeed]:
        """Returns all alerts for the operator: about the cluster, each node, and the markets.

        It is empty if all is well. Without `read` options, it waits for no leader, and works without a majority.
        """
        parameters = {**freshness(read), "wait_s": str(READ_WAIT_S)}
        return documents_of(await self._connection.ask("/v1/needs", parameters, READ_WAIT_S + 1), "OperatorNeed")

    async def money(self, **read: Unpack[ReadOptions]) -> Table[AssetTotals]:
        """Returns the totals of each asset: the money that came in, and where it is held. Requires an admin key."""
        return documents_of(await self._connection.read("/v1/money", read), "AssetTotals")

    async def _all_pages(self, row_type: str, path: str, read: ReadOptions, **parameters: str | None) -> Table[Any]:
        return table_of(row_type, await paging.rows(partial(self._connection.read, path, **parameters), read))

    async def account(
        self,
        account: AccountLike = UNSET,
        *,
        symbol: str | None = None,
        ended: int | None = None,
        **read: Unpack[ReadOptions],
    ) -> Account:
        """Returns what an account may do, and which fees it pays. `symbol` and `ended` are as in `tickers`."""
        path = f"/v1/accounts/{quoted(account=await self._connection.needed_account(account))}"
        return cast("Account", document_of(await self._read_some(path, read, symbol, ended)))

    async def assets(self, **read: Unpack[ReadOptions]) -> Table[Asset]:
        """Returns all assets with their decimals."""
        return documents_of(await self._connection.read("/v1/assets", read), "Asset")

    async def balances(
        self,
        *,
        account: AccountLike = UNSET,
        asset: str | None = None,
        before: TimeLike | UnsetType = UNSET,
        **read: Unpack[ReadOptions],
    ) -> Table[Balance]:
        """Returns what accounts have of each asset, sorted by account and asset.

        With `before`, a time as in `fills`, it returns what they had just before it. These rows have only `account`,
        `asset` and `balance`. If the node's history cannot tell, it raises ProblemError with the code `not_held`.
        """
        if before is UNSET:
            return documents_of(await self._ask("/v1/balances", account, asset=asset)(read), "Balance")
        filters = given(account=self._connection.account(account), asset=asset, wait_s=str(PAST_BALANCES_WAIT_S))
        filters |= {**times(before=before), **freshness(read)}
        answer = await self._connection.get("/v1/past-balances", filters, wait_s=PAST_BALANCES_WAIT_S)
        return documents_of(answer, "PastBalance")

    async def ranking(
        self,
        asset: str | None = None,
        *,
        settled: bool | None = None,
        without: Sequence[IdLike] | None = None,
        since: TimeLike | None = None,
        prices: Mapping[str, NumberLike] | None = None,
        **read: Unpack[ReadOptions],
    ) -> Ranking:
        """Returns the value and the profit of each account in `asset`, by default the quote asset of all markets.

        With `settled`, contracts without a result are valued at cost. It leaves out the accounts in `without`, and
        those that got money before `since`. `prices`, such as `{"ACME": 50}`, values these markets at the given prices
        instead of their traded prices, and needs a key for all accounts.

        The defaults are in the venue's `[ranking]` settings. Unless the ranking is enabled there, this needs an admin
        key.
        """
        chosen = {
            "price": ",".join(f"{symbol}={price}" for symbol, price in (prices or {}).items()) or None,
            "settled": None if settled is None else str(settled).lower(),
            "without": without if without is None or isinstance(without, str) else ",".join(map(str, without)),
            **times(since=since),
        }
        return cast("Ranking", document_of(await self._connection.read("/v1/ranking", read, asset=asset, **chosen)))

    async def keys(self, **read: Unpack[ReadOptions]) -> Table[ApiKey]:
        """Returns all API keys by time of creation, revoked ones too. Requires an admin key."""
        return documents_of(await self._connection.read("/v1/keys", read), "ApiKey")

    async def key_activity(
        self,
        key_id: str,
        *,
        from_time: TimeLike | None = None,
        to_time: TimeLike | None = None,
        **read: Unpack[ReadOptions],
    ) -> Table[Act]:
        """Returns all that a key did in a period, oldest first. The times are as in `fills`. Requires an admin key."""
        path = f"/v1/keys/{quoted(key_id=key_id)}/activity"
        ask = partial(self._connection.read, path, **times(from_time=from_time, to_time=to_time))
        return table_of("Act", await paging.history_rows(ask, read, None, None, ACTS_PER_PAGE))

    async def sent_by(
        self,
        *,
        order_id: int | None = None,
        account: AccountLike = UNSET,
        reference: IdLike | UnsetType = UNSET,
        owner: AccountLike = UNSET,
        **read: Unpack[ReadOptions],
    ) -> Table[Act]:
        """Returns which keys placed, replaced and canceled an order, or sent the payment with this `reference`.

        The oldest act comes first. `owner` is as in `transfers`. A payee gets the ProblemError `unknown_payment`.
        """
        ask = self._ask("/v1/sent-by", account, order_id=number_text(order_id), **_payment(reference, owner))
        return table_of("Act", await paging.rows(ask, read, size=ACTS_PER_PAGE))

    async def tickers(
        self, *, symbol: str | None = None, ended: int | None = None, **read: Unpack[ReadOptions]
    ) -> Tickers:
        """Returns the best prices and the day's figures of all markets or of one, and totals of the exchange.

        Of the markets that have ended and have no positions, it returns the last `ended`, by default all.
        """
        return cast("Tickers", document_of(await self._read_some("/v1/tickers", read, symbol, ended)))

    async def cluster(self) -> Cluster:
        """Returns the state of the cluster as one node sees it. The client then knows all nodes."""
        return await self._connection.cluster()

    async def node(self, *, digest_at: int | None = None, state_digest: bool = False) -> Node:
        """Returns the status of the node at `url`.

        `digest_at` adds the chain digest at that log index, `state_digest` the digest of the whole state.
        """
        parameters = given(digest_at=number_text(digest_at), state_digest="true" if state_digest else None)
        wait_s = DIGEST_WAIT_S if state_digest else 0.0
        return cast("Node", document_of(await self._connection.get("/v1/node", parameters, wait_s=wait_s)))

    async def voters(self, trusted: str | Voters | None = None) -> str:
        """Returns the list of the voters and their keys, signed by a majority of them.

        The result includes the earlier lists, which are needed to check old receipts. `trusted` is an earlier list that
        you trust. If it is given, a chain of signed handovers must lead from it to the new list, or a majority of its
        voters must sign the new list too.

        Raises:
            NoQuorumError: no majority has signed. It may do so later.
            VotersChangedError: no handovers lead from the trusted list, and too few of its voters are left.
            WrongClusterError: the trusted list belongs to another cluster.
            ProblemError: the nodes refuse, such as with `feature_not_enabled`.
        """
        earlier = None if trusted is None else Voters.parse(trusted)
        await self._connection.learn_voters()
        return (
            await self._connection.collector().voters(earlier, [] if trusted is None else handovers_in(trusted))
        ).format()

    async def fill_receipt(self, trade_id: int, account: AccountLike = UNSET) -> str:
        """Returns the receipt of an account's fill. `raftbook.notary.receipts.check_receipt` checks it offline.

        `account` may be left out if the key is for only one. Raises the errors of `signed`.
        """
        names = given(account=self._connection.account(account), trade_id=number_text(trade_id))
        return await self.signed("/v1/receipts/fill", names, await self.voters())

    async def balance_receipt(self, account: AccountLike = UNSET, *, before: TimeLike | None = None) -> str:
        """Returns the receipt of what an account had before a time. The default is now. Times are as in `fills`."""
        names = given(account=self._connection.account(account))
        names |= times(before=await self.log_time() if before is None else before)
        # Fetch the voters only now that `before` is fixed. A list of voters fetched earlier might have been replaced
        # before that time.
        return await self.signed("/v1/receipts/balance", names, await self.voters())

    async def log_time(self) -> int:
        """Asks the cluster for its time, in ns since the epoch. All that was confirmed so far has an earlier time."""
        await self._connection.read("/v1/cluster", {"consistency": "linearizable"})
        return self._connection.http.clock.now_ns() + 1

    async def signed(self, path: str, parameters: Mapping[str, str], voters: str | Voters) -> str:
        """Asks all nodes for a signed note, and returns the text that a majority of `voters` has signed.

        If too few nodes can be reached, a reachable node fetches the other signatures. The note has only valid
        signatures of these voters.

        Raises ProblemError if a majority refuses with the same code, or if the only reachable node reports such a
        refusal. Otherwise it raises NoQuorumError if no majority signs the same text.
        """
        return await self._connection.signed(path, parameters, Voters.parse(voters))

    async def fix_sessions(self, *, account: AccountLike = UNSET, **read: Unpack[ReadOptions]) -> Table[FixSession]:
        """Returns the trading and drop copy sessions with their numbers, sorted by their CompIDs."""
        return documents_of(await self._ask("/v1/fix/sessions", account)(read), "FixSession")


def _payment(reference: IdLike | UnsetType, owner: AccountLike = UNSET) -> dict[str, str]:
    names = {"reference": reference, "owner": owner}
    return texts(**{name: value for name, value in names.items() if value is not UNSET})


def _book_of_snapshot(snapshot: Mapping[str, Any], least_index: int) -> BookTable:
    """Converts the snapshot of a feed into a book whose log index is at least `least_index`.

    The snapshot's own index is that of the book's last change, which may be lower.
    """
    names = ("bids", "asks") if snapshot.get("status") == "trading" else ("status", "indication", "bids", "asks")
    fields = {name: snapshot[name] for name in names if snapshot.get(name) is not None}
    return BookTable(book=snapshot["symbol"], log_index=max(snapshot["log_index"], least_index), **fields)
