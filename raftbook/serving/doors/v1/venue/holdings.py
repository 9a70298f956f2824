"""Endpoints about what accounts hold: positions, the list of all accounts, and the totals of each asset."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Sequence
from itertools import chain, takewhile
from typing import Final

from msgspec import Raw
from starlette.requests import Request

from raftbook.engine.contracts import position_record, positions_in, price_of_positions
from raftbook.engine.exchange import Exchange
from raftbook.engine.instrument.contract import Contract, Position
from raftbook.errors import NotReadyError
from raftbook.formats.json import Json, decimal_text, record_to_json
from raftbook.formats.json import answers as documents
from raftbook.formats.json.report_text import record_text
from raftbook.records.history.money.sums import COLLECTED, Sums
from raftbook.records.history.questions import Fees, FindFees
from raftbook.serving.desk.report_warnings import KnownAccounts
from raftbook.serving.doors.callers import caller_of
from raftbook.serving.doors.v1.http.accounts import of_all_accounts
from raftbook.serving.doors.v1.http.answers import AccountSummary, AssetTotals
from raftbook.serving.doors.v1.http.endpoint import Answer, Handlers, Reading, read_endpoint
from raftbook.serving.doors.v1.reading.query import ACCOUNT, SYMBOL, Query, integer_parameter, settle_read
from raftbook.serving.doors.v1.venue.pages import (
    CURSOR,
    NEXT_PAGE,
    SLICE_NAMES,
    first_names,
    name_of_position,
    next_page,
)
from raftbook.serving.server.formats.slices import SMALL_READING, Items
from raftbook.vocabulary.records import BalanceRecord, PositionRecord
from raftbook.vocabulary.types import ALL_ACCOUNTS, Role, fine_units

_TAG: Final = "Accounts"
_POSITIONS: Final = integer_parameter(
    "limit", "How many positions to return at most.", minimum=1, maximum=10_000, default=10_000
)
_ACCOUNTS: Final = integer_parameter(
    "limit", "How many accounts to return at most.", minimum=1, maximum=10_000, default=1_000
)
_COST_OF_RECORD: Final = 20
"""Writing a record takes as long as looking at so many names."""
_FEES_TIMEOUT_S: Final = 2.0
"""The totals are answered without the fees earned if the history takes longer."""


class HoldingHandlers(Handlers):
    @read_endpoint(
        "/v1/positions",
        list[documents.Position],
        query=(ACCOUNT, SYMBOL, _POSITIONS, CURSOR),
        tag=_TAG,
        headers=NEXT_PAGE,
    )
    async def list_positions(self, request: Request, query: Query) -> Reading:
        """Positions in contracts, sorted by account and symbol. A closed one stays until its contract is settled.

        Without `account`, the answer has the positions of all accounts that the caller's key is for.
        """
        accounts, limit = caller_of(request.scope).accounts_for(query["account"]), query["limit"]
        await settle_read(self._desk, query)

        async def read() -> Answer:
            state = self._reads.state
            books, contracts = state.exchange.books, _contracts(state.exchange, query["symbol"])
            names = await _names_of_positions(contracts, accounts, query["cursor"], limit + 1, self._desk.slices.turn)
            # The records are written later, when these numbers may have changed.
            prices = {symbol: price_of_positions(books[symbol]) for symbol in contracts}
            figures = []
            for name in names[:limit]:
                account, _, symbol = name.partition(",")
                if (position := contracts[symbol].positions.get(account)) is not None:  # It may have been paid.
                    figures.append((books[symbol], account, position.quantity, position.paid, prices[symbol]))
            listed = Items(figures, lambda one: _text(position_record(*one)))
            return Answer(listed, state.index, headers=next_page(names, limit))

        contracts = _contracts(self._reads.state.exchange, query["symbol"]).values()
        return Reading(sum(len(one.holders if accounts is None else accounts) for one in contracts), read)

    @read_endpoint(
        "/v1/accounts", list[AccountSummary], query=(_ACCOUNTS, CURSOR), tag=_TAG, headers=NEXT_PAGE, role=Role.ADMIN
    )
    async def list_accounts(self, request: Request, query: Query) -> Reading:
        """The accounts that the exchange knows by money, orders, keys or status, sorted by name.

        Each account is read at one moment. In a long list, some may be newer than the log index of the answer.
        """
        await settle_read(self._desk, query)

        async def read() -> Answer:
            state, limit, turn = self._reads.state, query["limit"], self._desk.slices.turn
            exchange, log_index = state.exchange, state.index
            registry, key_ids = exchange.registry, _key_ids(exchange)
            seen = [*registry.accounts, *registry.closed.by_account, *exchange.funds.transfers, *exchange.accounts]
            names = await first_names(chain(seen, key_ids), query["cursor"], limit + 1, turn)
            known = KnownAccounts(exchange, caller_of(request.scope))
            books = [exchange.books[symbol] for symbol in sorted(_contracts(exchange, None))]
            rows, work = [], 0
            for name in names[:limit]:
                positions = [_text(position) for book in books for position in positions_in(book, name)]
                if positions or name in exchange.accounts or name in known:
                    rows.append({**_summary(exchange, name), "key_ids": key_ids.get(name, []), "positions": positions})
                work += len(books) + _COST_OF_RECORD * (2 + len(positions))
                if work >= SLICE_NAMES:
                    work = 0
                    await turn()
            return Answer(Items(rows, lambda row: row), log_index, headers=next_page(names, limit))

        return Reading(SMALL_READING + 1, read)

    @read_endpoint("/v1/money", list[AssetTotals], tag=_TAG, role=Role.ADMIN)
    async def money(self, _: Request, query: Query) -> Reading:
        """The totals of each asset: what has come in, where it is, and the fees earned."""
        await settle_read(self._desk, query)
        earned = await self._fees_earned()

        async def read() -> Answer:
            turn = self._desk.slices.turn
            log_index, amounts = await of_all_accounts(lambda: self._reads.feed, _amounts, turn)
            exchange = self._reads.state.exchange
            assets, totals = list(exchange.assets.values()), _totals(exchange)
            for count, of_account in enumerate(amounts.values(), 1):
                for asset, amount in of_account:
                    totals["balances"][asset] += amount
                if count % SLICE_NAMES == 0:
                    await turn()
            rows = [
                {
                    "asset": asset,
                    **{name: decimal_text(total[asset], decimals) for name, total in totals.items()},
                    "fees_earned": None if earned is None else decimal_text(earned[asset], decimals),
                }
                for asset, decimals in assets
            ]
            return Answer(rows, log_index)

        return Reading(len(self._reads.state.exchange.registry.accounts), read)

    async def _fees_earned(self) -> Counter[str] | None:
        """In the units of each asset. None if the history cannot tell."""
        try:
            found = await self._reads.history.ask(FindFees(), Fees, timeout_s=_FEES_TIMEOUT_S)
        except NotReadyError:
            return None
        if found.row is None:
            return None
        exchange, sums = self._reads.state.exchange, Sums()
        sums.add_row(COLLECTED, found.row)
        fees = sums.fees(exchange.instruments, exchange.assets)
        return Counter({asset: fees[asset] // fine_units(1, decimals) for asset, decimals in exchange.assets.values()})


def _contracts(exchange: Exchange, symbol: str | None) -> dict[str, Contract]:
    """Those that have holders, by symbol."""
    books = exchange.books.values() if symbol is None else [exchange.books[symbol]]
    return {book.symbol: one for book in books if (one := book.listing.contract) is not None and one.holders}


async def _names_of_positions(
    contracts: dict[str, Contract],
    accounts: Sequence[str] | None,
    cursor: str | None,
    count: int,
    turn: Callable[[], Awaitable[None]],
) -> list[str]:
    """The first names from `cursor` on. They include the positions that were opened while this waited for `turn`."""
    if accounts is None:
        holders = {symbol: list(contract.holders) for symbol, contract in contracts.items()}
        names = (name_of_position(one.account, symbol) for symbol, listed in holders.items() for one in listed)
        first = await first_names(names, cursor, count, turn)
        found = {symbol: _after(listed[-1], contracts[symbol]) for symbol, listed in holders.items()}
    else:
        first = []
        found = {
            symbol: [one for account in accounts if (one := contract.positions.get(account)) and one.has_traded]
            for symbol, contract in contracts.items()
        }
    more = (name_of_position(one.account, symbol) for symbol, listed in found.items() for one in listed)
    return sorted([*first, *(name for name in more if name >= (cursor or ""))])[:count]


def _after(last: Position, contract: Contract) -> list[Position]:
    """The holders that have come after this one."""
    return list(takewhile(lambda holder: holder is not last, reversed(contract.holders)))


def _key_ids(exchange: Exchange) -> dict[str, list[str]]:
    """For each account that a key names: the ids of those that are not revoked."""
    found: dict[str, list[str]] = defaultdict(list)
    for key in exchange.api_keys.records.values():
        for account in key.accounts:
            found[account] += [key.key_id] if key.revoked_at is None else []
    found.pop(ALL_ACCOUNTS, None)
    return found


def _summary(exchange: Exchange, name: str) -> Json:
    account = exchange.registry.accounts.get(name)
    return {
        **record_to_json(exchange.account_record(name)),
        "open_orders": 0 if account is None else len(account.open_orders),
        "balances": [_text(balance) for balance in exchange.balances(name)],
    }


def _amounts(exchange: Exchange, name: str) -> list[tuple[str, int]]:
    account = exchange.registry.accounts.get(name)
    return [] if account is None else [(asset, balance.amount) for asset, balance in account.balances.items()]


def _totals(exchange: Exchange) -> dict[str, Counter[str]]:
    """The fields of AssetTotals, each by asset. The `balances` are still to be added up. O(instruments)."""
    collateral: Counter[str] = Counter()
    fees: Counter[str] = Counter()
    for book in exchange.books.values():
        if (settlement := book.listing.settlement) is not None and settlement.contract is not None:
            collateral[settlement.quote_asset] += settlement.contract.collateral
    for account in {instrument.fee_account for instrument in exchange.instruments.values()}:
        fees.update(dict(_amounts(exchange, account or "")))
    return {
        "net_deposits": Counter(exchange.funds.came_in),
        "balances": Counter(),
        "collateral": collateral,
        "credit_limits": Counter(exchange.funds.credit),
        "fee_balances": fees,
    }


def _text(record: BalanceRecord | PositionRecord) -> Raw:
    return Raw(record_text(record, {}))
