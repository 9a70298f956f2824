"""Endpoints about what accounts hold: positions, limits, the list of all accounts, and the totals of each asset."""

from collections import Counter
from itertools import chain
from typing import Final

from msgspec import Raw
from starlette.requests import Request

from raftbook.errors import NotReadyError
from raftbook.formats.json import decimal_text, documents, record_to_json
from raftbook.formats.json.documents import AccountSummary, AssetTotals, Usage
from raftbook.formats.json.report_text import record_text
from raftbook.queries.accounts import (
    account_of,
    active_accounts,
    amounts_of,
    balances_of,
    debts_by_asset,
    key_ids_by_account,
    mentioned_accounts,
    money_totals,
    own_limits_of,
    usage_of,
    using_accounts,
)
from raftbook.queries.contracts import Positions, ruled_out_position
from raftbook.queries.venue import assets_of
from raftbook.records.history.lookups import FindFees, Totals
from raftbook.records.history.money.sums import fees_in
from raftbook.serving.api.http.accounts import of_all_accounts
from raftbook.serving.api.http.endpoint import Handlers, HttpAnswer, Reading, read_endpoint
from raftbook.serving.api.reading.query import (
    ACCOUNT,
    SYMBOL,
    TRUE,
    Query,
    flag_parameter,
    integer_parameter,
    settle_read,
)
from raftbook.serving.api.venue.pages import CURSOR, NEXT_PAGE, SLICE_NAMES, first_names, next_page
from raftbook.serving.server.formats.problems import malformed
from raftbook.serving.server.formats.slices import SMALL_READING, Items
from raftbook.serving.service.http_callers import caller_of
from raftbook.serving.service.report_warnings import KnownAccounts
from raftbook.vocabulary.records import AccountRecord, AssetRecord, BalanceRecord, PositionRecord
from raftbook.vocabulary.types import Role, fine_units

_TAG: Final = "Accounts"
_POSITIONS: Final = integer_parameter(
    "limit", "How many positions to return at most.", minimum=1, maximum=10_000, default=10_000
)
_RULED_OUT: Final = flag_parameter(
    "ruled_out",
    "Return the final position of `account` in the ruled-out answer `symbol`. The list is empty if that is unknown. "
    "The exchange keeps it from feature level 8 on, while the question is open.",
)
_ACCOUNTS: Final = integer_parameter(
    "limit", "How many accounts to return at most.", minimum=1, maximum=10_000, default=1_000
)
_COST_OF_RECORD: Final = 20
"""Encoding one record takes as long as scanning this many account names. It decides how often a listing yields."""
_MOST_DEBTORS: Final = 1_000
_FEES_TIMEOUT_S: Final = 2.0
"""If the history takes longer than this, the totals are sent without the fees earned."""


class HoldingHandlers(Handlers):
    @read_endpoint(
        "/v1/positions",
        list[documents.Position],
        query=(ACCOUNT, SYMBOL, _POSITIONS, CURSOR, _RULED_OUT),
        tag=_TAG,
        headers=NEXT_PAGE,
    )
    async def list_positions(self, request: Request, query: Query) -> Reading:
        """Positions in contracts, sorted by account and symbol. A closed one stays until its contract is settled.

        Without `account`, the answer has the positions of all accounts that the caller's key is for.
        """
        accounts, limit = caller_of(request.scope).accounts_for(query["account"]), query["limit"]
        await settle_read(self._service, query)

        async def read() -> HttpAnswer:
            state, cursor = self._reads.state, query["cursor"] or ""
            if query["ruled_out"] in TRUE:
                if query["account"] is None or query["symbol"] is None:
                    malformed("ruled_out", "give account and symbol too")
                found = ruled_out_position(state, query["account"], query["symbol"])
                return HttpAnswer(Items([] if found is None else [found], _text), state.index)
            positions = Positions(state, query["symbol"])
            if accounts is None:
                names = await first_names(positions.all_names(), cursor, limit + 1, self._service.slices.yield_now)
                names += positions.new_names()
            else:
                names = positions.names_of(accounts)
            names = sorted(name for name in names if name >= cursor)
            figures, record_of = positions.copy(names[:limit])
            listed = Items(figures, lambda one: _text(record_of(one)))
            return HttpAnswer(listed, state.index, headers=next_page(names, limit))

        return Reading(Positions(self._reads.state, query["symbol"]).size(accounts), read)

    @read_endpoint(
        "/v1/accounts", list[AccountSummary], query=(_ACCOUNTS, CURSOR), tag=_TAG, headers=NEXT_PAGE, role=Role.ADMIN
    )
    async def list_accounts(self, request: Request, query: Query) -> Reading:
        """The accounts that the exchange knows by money, orders, keys or status, sorted by name.

        Each account is read at one moment. In a long list, some may be newer than the log index of the answer.
        """
        await settle_read(self._service, query)

        async def read() -> HttpAnswer:
            state, limit, yield_now = self._reads.state, query["limit"], self._service.slices.yield_now
            log_index, key_ids = state.index, key_ids_by_account(state)
            names = await first_names(chain(mentioned_accounts(state), key_ids), query["cursor"], limit + 1, yield_now)
            known, contracts = KnownAccounts(state, caller_of(request.scope)), Positions(state, None)
            rows, work = [], 0
            for name in names[:limit]:
                record, positions = account_of(state, name), contracts.of(name)
                if positions or name in known or record != AccountRecord(name):
                    summary = {
                        "open_orders": self._reads.feed.open_order_count(name),
                        "balances": [*map(_text, balances_of(state, name))],
                        "key_ids": key_ids.get(name, []),
                        "positions": [*map(_text, positions)],
                    }
                    rows.append(record_to_json(record) | summary)
                work += len(contracts.symbols) + _COST_OF_RECORD * (2 + len(positions))
                if work >= SLICE_NAMES:
                    work = 0
                    await yield_now()
            return HttpAnswer(Items(rows, lambda row: row), log_index, headers=next_page(names, limit))

        return Reading(SMALL_READING + 1, read)

    @read_endpoint("/v1/usage", list[Usage], query=(ACCOUNT, _ACCOUNTS, CURSOR), tag=_TAG, headers=NEXT_PAGE)
    async def list_usage(self, request: Request, query: Query) -> Reading:
        """The limits of accounts and how much of them is in use, sorted by account.

        Without `account`, the answer has the accounts that the caller's key is for. With a key for all accounts, it has
        the accounts that use part of a limit or have limits of their own. In a long list, some rows may be newer than
        the log index of the answer.
        """
        accounts = caller_of(request.scope).accounts_for(query["account"])
        await settle_read(self._service, query)

        async def read() -> HttpAnswer:
            state, limit, yield_now = self._reads.state, query["limit"], self._service.slices.yield_now
            log_index, candidates = state.index, using_accounts(state) if accounts is None else accounts
            names = await first_names(candidates, query["cursor"], limit + 1, yield_now)
            rows = []
            for count, name in enumerate(names[:limit], 1):
                usage, own = usage_of(state, name, self._reads.log_time_now), own_limits_of(state, name)
                if accounts is not None or own or usage.open_orders or usage.allowance_used:
                    figures = {field: value for field, value in usage._asdict().items() if field != "has_own_limits"}
                    rows.append({**figures, "own_limits": own})
                if count % (SLICE_NAMES // _COST_OF_RECORD) == 0:
                    await yield_now()
            return HttpAnswer(Items(rows, lambda row: row), log_index, headers=next_page(names, limit))

        return Reading(SMALL_READING + 1 if accounts is None else len(accounts), read)

    @read_endpoint("/v1/money", list[AssetTotals], tag=_TAG, role=Role.ADMIN)
    async def money(self, _: Request, query: Query) -> Reading:
        """The totals of each asset: what has come in, where it is, the debts, and the fees earned."""
        await settle_read(self._service, query)
        earned = await self._fees_earned()

        async def read() -> HttpAnswer:
            yield_now = self._service.slices.yield_now
            log_index, amounts = await of_all_accounts(lambda: self._reads.feed, amounts_of, yield_now)
            assets, totals = list(assets_of(self._reads.state).values()), money_totals(self._reads.state)
            debts = debts_by_asset(self._reads.state)
            while amounts:
                for asset, amount in amounts.popitem()[1]:
                    totals.balances[asset] += amount
                if len(amounts) % SLICE_NAMES == 0:
                    await yield_now()

            def row(record: AssetRecord) -> dict[str, object]:
                asset, decimals = record
                return {
                    "asset": asset,
                    **{name: decimal_text(total[asset], decimals) for name, total in totals._asdict().items()},
                    "fees_earned": None if earned is None else decimal_text(earned[asset], decimals),
                    **(_debt_fields(debts[asset], asset, decimals) if asset in debts else {}),
                }

            return HttpAnswer(Items(assets, row), log_index)

        return Reading(len(active_accounts(self._reads.state)), read)

    async def _fees_earned(self) -> Counter[str] | None:
        """Returns the fees earned per asset, in the asset's units, or None if the history cannot provide them."""
        try:
            found = await self._reads.history.ask(FindFees(), Totals, timeout_s=_FEES_TIMEOUT_S)
        except NotReadyError:
            return None
        if found.row is None:
            return None
        assets, fees = assets_of(self._reads.state), Counter(fees_in(found.row))
        return Counter({asset: fees[asset] // fine_units(1, decimals) for asset, decimals in assets.values()})


def _text(record: BalanceRecord | PositionRecord) -> Raw:
    return Raw(record_text(record, {}))


def _debt_fields(debts: Counter[str], asset: str, decimals: int) -> dict[str, object]:
    largest = debts.most_common(_MOST_DEBTORS)
    debtors = [{"account": name, "asset": asset, "amount": decimal_text(units, decimals)} for name, units in largest]
    return {"debts": decimal_text(debts.total(), decimals), "debtors": debtors}
