"""Endpoints about assets and accounts."""

import heapq
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from functools import partial
from itertools import batched, chain
from typing import Final

from msgspec import Raw
from starlette.requests import Request

from raftbook.errors import ProblemError
from raftbook.formats.json import Json, decimal_text, documents, record_to_json
from raftbook.formats.json.documents import AccountValue
from raftbook.formats.json.numbers import price_text
from raftbook.formats.json.report_text import record_text
from raftbook.queries import State
from raftbook.queries.accounts import FeeRates, account_of, active_accounts, fees_of, has_own_fees
from raftbook.queries.listings import chosen_symbols, live_contracts
from raftbook.queries.venue import assets_of, fee_accounts_of, instruments_of, quote_assets_of
from raftbook.queries.worth import Medians, Prices, Worth, account_worth, assets_of_account, held_by, priced_symbols
from raftbook.records.feed import Feed
from raftbook.serving.api.http.answers import FeeAccount
from raftbook.serving.api.http.deposits import Deposits
from raftbook.serving.api.http.endpoint import Handlers, HttpAnswer, Reading, read_endpoint
from raftbook.serving.api.http.listings import FILTERS, filters_of, reader_of, size_of
from raftbook.serving.api.http.rows import balance_texts
from raftbook.serving.api.reading.query import ACCOUNT, ASSET, Query, settle_read
from raftbook.serving.server.formats.long_lists import Parts
from raftbook.serving.server.formats.problems import malformed
from raftbook.serving.server.formats.slices import LARGEST_COPY, PART, SMALL_READING, Items
from raftbook.serving.service.http_callers import caller_of
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.serving.service.report_warnings import KnownAccounts
from raftbook.serving.service.wrong_names import meant_by
from raftbook.vocabulary.types import FEE_DECIMALS

SLICE_ACCOUNTS: Final = 100
"""The number of accounts whose balances are encoded in one loop iteration. That takes 1 to 3 ms."""
_TAG: Final = "Accounts"
IN_ASSET: Final = ASSET._replace(
    description="The asset of all figures. It may be left out if all markets have the same quote asset."
)


class AccountHandlers(Handlers):
    def __init__(self, service: NodeExchangeService) -> None:
        super().__init__(service)
        self._pricing = Pricing(service)
        self._deposits = Deposits(service)

    @read_endpoint("/v1/assets", list[documents.Asset], tag=_TAG)
    async def list_assets(self, _: Request, query: Query) -> HttpAnswer:
        """All assets, in the order in which they were added."""
        log_index = await settle_read(self._service, query)
        return HttpAnswer([Raw(record_text(asset, {})) for asset in assets_of(self._reads.state).values()], log_index)

    @read_endpoint("/v1/balances", list[documents.Balance], query=(ACCOUNT, ASSET), tag=_TAG)
    async def list_balances(self, request: Request, query: Query) -> HttpAnswer | Reading:
        """What accounts have, sorted by account and asset. An asset that the account does not have is missing.

        Without `account`, the answer has the balances of all accounts that the caller's key is for.
        """
        accounts, asset = caller_of(request.scope).accounts_for(query["account"]), query["asset"]
        await settle_read(self._service, query)
        if accounts is not None:
            state = self._reads.state
            return HttpAnswer([text for one in accounts for text in balance_texts(asset, state, one)], state.index)

        async def read() -> HttpAnswer:
            index, texts = await balances_of_all(lambda: self._reads.feed, asset, self._service.slices.yield_now)
            return HttpAnswer(Items(texts, lambda text: text), index)

        return Reading(SMALL_READING + 1, read)

    @read_endpoint("/v1/fee-accounts", list[FeeAccount], tag=_TAG)
    async def list_fee_accounts(self, _: Request, query: Query) -> HttpAnswer:
        """The accounts that get the fees of an instrument, even of one that has ended, sorted by name."""
        log_index = await settle_read(self._service, query)
        return HttpAnswer(Items(sorted(fee_accounts_of(self._reads.state)), lambda one: {"account": one}), log_index)

    @read_endpoint("/v1/accounts/{account}", documents.Account, query=FILTERS, tag=_TAG)
    async def get_account(self, request: Request, query: Query) -> HttpAnswer:
        """Returns what an account may do, and which fees it pays. An account needs no registration to exist.

        `symbol` and `ended` choose the instruments in `fees`.
        """
        account, caller = query["account"], caller_of(request.scope)
        caller.check_account(account)
        reads, filters = self._reads, filters_of(query)
        await settle_read(self._service, query)
        async with self._service.reading(caller, size_of(reads.state, *filters)):
            state, log_index = reads.state, reads.state.index
            chosen = chosen_symbols(state, *filters)
            read = reader_of(chosen, lambda symbol: _fees_in(reads.state, account, symbol))
        fees = Parts.of(chosen.names, lambda symbol: _fees_document(symbol, read(symbol)))
        document = {**record_to_json(account_of(state, account)), "fees": fees}
        warning = KnownAccounts(state, caller).warning(account)
        return HttpAnswer(document if warning is None else {**document, "warning": warning}, log_index)

    @read_endpoint("/v1/accounts/{account}/value", AccountValue, query=(IN_ASSET,), tag=_TAG)
    async def get_value(self, request: Request, query: Query) -> Reading:
        """What the balances and positions of an account are worth in one asset, and its profit.

        The price of a market is the median of its latest 100 trades, weighted by their quantities and without
        self-trades. Other assets are converted through as few markets as possible. A position is worth what a
        settlement at its market's price would pay. The profit is computed as in `/v1/ranking`, with `settled` from the
        configuration.
        """
        account, caller = query["account"], caller_of(request.scope)
        key = caller.record
        if key and not key.is_for(account) and (advice := _name_advice(self._reads.state, account)):
            raise ProblemError(403, "forbidden", f"this key is not for the account {account}; {advice}")
        caller.check_account(account)
        await settle_read(self._service, query)
        advice = _name_advice(self._reads.state, account)
        if advice and KnownAccounts(self._reads.state, caller).is_unseen(account):
            malformed("account", f"there is no account {account}; {advice}")
        asset, settled = asset_in(query, self._reads.state), self._reads.config.ranking.settled

        def assets() -> list[str]:
            return [*assets_of_account(self._reads.state, account), *(self._deposits.of(account) or ())]

        async def read() -> HttpAnswer:
            await self._deposits.wait()
            await self._pricing.prepare(asset, assets())
            # Do not await from here on, so that balances, deposits and prices are of one log index.
            state, log_index = self._reads.state, self._reads.state.index
            net_deposits, prices = self._deposits.of(account), self._pricing.prices(asset, assets(), {})
            total, balances, positions = account_worth(state, account, prices)
            held = held_by(state, account, live_contracts(state), at_cost=settled)
            omits_contracts = settled and held != held_by(state, account, live_contracts(state))
            profit = prices.profit(prices.amounts(held), net_deposits or {})
            note = (
                "The profit compares with keeping the deposits."
                + " Questions count only once they are settled." * omits_contracts
            )
            if net_deposits is None:
                note = "The profit is unknown: the history of this node lacks transfers, or has not answered yet."
            elif profit.unpriced:
                note = f"The profit is unknown: there is no price for {', '.join(profit.unpriced)}."

            def text(worth: Worth) -> str | None:
                return None if worth.unpriced else decimal_text(worth.value, prices.decimals)

            document = {
                "account": account,
                "asset": prices.asset,
                "value": decimal_text(total.value, prices.decimals),
                "unpriced": total.unpriced,
                "balances": {asset: text(worth) for asset, worth in balances.items()},
                "positions": {symbol: text(worth) for symbol, worth in positions.items()},
                "prices": {
                    symbol: price_text(price, instruments_of(state)[symbol])
                    for symbol, price in prices.medians(positions).items()
                },
                "profit": None if net_deposits is None else text(profit),
                "profit_note": note,
                "settled": settled,
                "omits_contracts": omits_contracts,
                "ranking_open": is_ranking_open(self._service),
            }
            return HttpAnswer(document, log_index)

        return Reading(len(live_contracts(self._reads.state)) + len(assets()), read)


def _name_advice(state: State, account: str) -> str | None:
    """Returns what to pass instead, if the account is named like an asset, a symbol or a question."""
    if (meant := meant_by(state, account)) is None:
        return None
    kind, name = meant
    return f'if you mean the asset, pass asset="{name}"' if kind == "asset" else f"{name} is a {kind}; name an account"


def is_ranking_open(service: NodeExchangeService) -> bool:
    return service.reads.config.ranking.enabled or service.keys is None


def asset_in(query: Query, state: State) -> str:
    """Returns the `asset` parameter. It defaults to the quote asset, if all markets have the same one."""
    found: list[str] = [query["asset"]] if query["asset"] else list(quote_assets_of(state))
    if len(found) != 1:
        malformed("asset", f"missing; name the asset of the figures ({', '.join(assets_of(state)) or 'add one first'})")
    return found[0]


class Pricing:
    """Keeps a cache of medians up to date, in slices. `assets` are those that need a price; None means all."""

    def __init__(self, service: NodeExchangeService) -> None:
        self._service, self._medians, self._index = service, Medians(), -1

    async def prepare(self, asset: str, assets: Collection[str] | None) -> None:
        """Computes the medians that `prices` will need. It yields to the loop after each one."""
        reads, medians = self._service.reads, self._medians
        self._follow()
        await self._compute([*live_contracts(reads.state), *medians.unrouted(reads.state, asset)])
        routes = medians.likely_routes(reads.state, asset, assets)
        await self._compute(priced_symbols(reads.state) if assets is None else [one for one, _ in routes.values()])

    async def keep_up(self) -> None:
        """Yields to the loop, and then computes the medians that have changed meanwhile."""
        await self._service.slices.yield_now()
        for symbol in self._follow():
            self._medians.refresh(self._service.reads.state, symbol)

    def prices(self, asset: str, assets: Collection[str] | None, named: Mapping[str, int]) -> Prices:
        """Returns the current prices in `asset`. The `named` prices, by symbol, replace the medians."""
        self._follow()
        state, medians = self._service.reads.state, self._medians
        if named:
            return Prices(state, asset, lambda _, one: named[one] if one in named else medians.of(state, one))
        return medians.prices(state, asset, assets)

    def _follow(self) -> Iterable[str]:
        feed = self._service.reads.feed
        entries, self._index = feed.entries_after(self._index), feed.index
        touched = {one.symbol: one.phase for entry in entries or () for one in entry.result.touched}
        self._medians.notice(feed, None if entries is None else touched)
        return touched

    async def _compute(self, symbols: list[str]) -> None:
        for count, symbol in enumerate(symbols, 1):
            if self._medians.refresh(self._service.reads.state, symbol) or count % PART == 0:
                await self._service.slices.yield_now()


async def balances_of_all(
    feed: Callable[[], Feed], asset: str | None, yield_now: Callable[[], Awaitable[None]]
) -> tuple[int, list[Raw]]:
    """Returns a log index, and the balances of all accounts at that index, sorted by account and asset."""
    index, found = await of_all_accounts(feed, partial(balance_texts, asset), yield_now)
    runs, texts = [], list[Raw]()
    for batch in batched(found, LARGEST_COPY, strict=False):  # Sorting 100,000 names would block the loop for 40 ms.
        runs.append(sorted(batch))
        await yield_now()
    for batch in batched(heapq.merge(*runs), PART, strict=False):
        texts += chain.from_iterable(map(found.__getitem__, batch))
        await yield_now()
    return index, texts


async def of_all_accounts[FoundT](
    feed: Callable[[], Feed], read: Callable[[State, str], FoundT], yield_now: Callable[[], Awaitable[None]]
) -> tuple[int, dict[str, FoundT]]:
    """Calls `read` for every account, and returns a log index and the results as of that index.

    It awaits `yield_now` between slices, and the node applies entries meanwhile. So accounts whose balances may have
    changed are read again.
    """
    index = -1
    waiting: list[str] = []
    found: dict[str, FoundT] = {}
    while True:
        latest = feed()
        instruments, entries = instruments_of(latest), latest.entries_after(index)
        index = latest.index
        changed: set[str] = set()
        # The feed has no entries after `index` in the first pass, or after a snapshot was loaded. Read every account.
        if entries is None:
            waiting, found = list(active_accounts(latest)), {}
        else:
            changed = changed.union(*(entry.with_money(instruments) for entry in entries))
        for account in (*changed, *waiting[-SLICE_ACCOUNTS:]):
            found[account] = read(latest, account)
        del waiting[-SLICE_ACCOUNTS:]
        if not waiting:
            return index, found
        await yield_now()


def _fees_in(state: State, account: str, symbol: str) -> tuple[FeeRates | None, bool]:
    return fees_of(state, account, symbol), has_own_fees(state, account, symbol)


def _fees_document(symbol: str, fees: tuple[FeeRates | None, bool]) -> Json | None:
    rates, is_own = fees
    if rates is None:
        return None
    maker, taker = (decimal_text(rate, FEE_DECIMALS) for rate in rates)
    return {"symbol": symbol, "maker_fee": maker, "taker_fee": taker, **({"own": True} if is_own else {})}
