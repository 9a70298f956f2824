"""The endpoint that ranks all accounts."""

from itertools import filterfalse
from typing import Final, Literal

import msgspec
from starlette.requests import Request

from raftbook.errors import ProblemError
from raftbook.formats.json.documents import Ranking
from raftbook.formats.json.numbers import parse_number, price_text
from raftbook.formats.json.typed.iso_times import parse_bound
from raftbook.queries import State
from raftbook.queries.listings import check_listed, live_contracts
from raftbook.queries.ranking import Valuation
from raftbook.queries.venue import fee_accounts_of, instruments_of
from raftbook.queries.worth import Held, held_by
from raftbook.records.history.items import decode_transfer
from raftbook.records.history.lookups import Find, Page
from raftbook.serving.api.http import problem_codes
from raftbook.serving.api.http.accounts import (
    IN_ASSET,
    SLICE_ACCOUNTS,
    Pricing,
    asset_in,
    is_ranking_open,
    of_all_accounts,
)
from raftbook.serving.api.http.deposits import net_deposits_at
from raftbook.serving.api.http.endpoint import Handlers, HttpAnswer, Reading, read_endpoint
from raftbook.serving.api.reading.query import (
    TRUE,
    Parameter,
    Query,
    flag_parameter,
    settle_read,
    time_parameter,
)
from raftbook.serving.server.formats.problems import malformed
from raftbook.serving.server.formats.slices import SMALL_READING, Items
from raftbook.serving.service.http_callers import caller_of
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.vocabulary.fields import pattern_of
from raftbook.vocabulary.types import IDENTIFIER_PATTERN, MAX_INTEGER, SYMBOL_PATTERN, Role

_SETTLED: Final = flag_parameter("settled", "Count a contract only when it is settled. Until then, it counts at cost.")
_WITHOUT: Final = Parameter(
    "without",
    {
        "type": "string",
        "pattern": pattern_of(f"(?:{IDENTIFIER_PATTERN.pattern}(?:,{IDENTIFIER_PATTERN.pattern}){{0,99}})?"),
    },
    "Leave out these accounts, such as makers.",
    expectation="at most 100 accounts, with commas between them",
)
_SINCE: Final = time_parameter("since", "Leave out accounts that had a deposit or a transfer before this time.", 0)
_ONE_PRICE: Final = rf"(?:{SYMBOL_PATTERN.pattern})=-?[0-9]{{1,19}}(?:\.[0-9]{{1,40}})?(?:[eE][+-]?[0-9]{{1,2}})?"
_PRICE: Final = Parameter(
    "price",
    {"type": "string", "pattern": pattern_of(f"{_ONE_PRICE}(?:,{_ONE_PRICE}){{0,99}}")},
    "Use these prices instead of those of the trades, such as `ACME=50,BETA=7.5`. Each is in its market's quote asset.",
    expectation="MARKET=PRICE, such as ACME=50; at most 100, with commas between them",
)
_HISTORY_WAIT_S: Final = 5.0
_IS_OFF: Final = (
    "the ranking is off, since it shows what others have; use an admin key, or start the nodes with `enabled = true` "
    "under [ranking] in their configuration"
)
_NEEDS_ALL_ACCOUNTS: Final = (
    "named prices would show what others hold, so they need a key for all accounts; use an admin key, or create one "
    "with `raftbook account create NAME --role read --accounts '*'`"
)


class RankingHandlers(Handlers):
    def __init__(self, service: NodeExchangeService) -> None:
        super().__init__(service)
        self._pricing = Pricing(service)

    @read_endpoint(
        "/v1/ranking",
        Ranking,
        query=(IN_ASSET, _SETTLED, _WITHOUT, _SINCE, _PRICE),
        problems={**problem_codes.RANKING_OFF, **problem_codes.UNKNOWN_SYMBOL},
        tag="Accounts",
    )
    async def ranking(self, request: Request, query: Query) -> Reading:
        """The value and the profit of each account, the best first. Fee accounts are left out.

        The value is as in `/v1/accounts/{account}/value`. The profit is the value minus the net deposits and transfers,
        valued at the same prices. Where keys are required, this needs an admin key, unless `[ranking]` is enabled in
        the configuration. `[ranking]` also has the defaults of `settled`, `without` and `since`. `price` needs a key
        for all accounts, since two rankings at different prices would reveal what each account holds.
        """
        caller = caller_of(request.scope)
        if not is_ranking_open(self._service) and (caller.record is None or caller.record.role is not Role.ADMIN):
            raise ProblemError(409, "ranking_off", _IS_OFF)
        if query["price"] and not caller.sees_all:
            raise ProblemError(403, "forbidden", _NEEDS_ALL_ACCOUNTS)
        await settle_read(self._service, query)
        asset = asset_in(query, self._reads.state)
        named = _named_prices(self._reads.state, query["price"])
        usual = self._reads.config.ranking
        settled = query["settled"] in TRUE if "settled" in query else usual.settled
        without = query["without"].split(",") if "without" in query else usual.without
        since = query["since"] if "since" in query or usual.since is None else parse_bound(usual.since.isoformat())

        async def read() -> HttpAnswer:
            def held(state: State, account: str) -> Held:
                return held_by(state, account, live_contracts(state), at_cost=settled)

            await self._pricing.prepare(asset, None)
            log_index, holdings = await of_all_accounts(lambda: self._reads.feed, held, self._pricing.keep_up)
            prices = self._pricing.prices(asset, None, named)
            for symbol in named:
                if settled and prices.is_open_contract(symbol):
                    advice = "to count contracts without a result, give --at-market, or settled=false in a URL"
                    malformed("price", f"this ranking does not use the price of {symbol}; {advice}")
                if symbol not in prices.markets.values() and not prices.is_open_contract(symbol):
                    used = ", ".join([*prices.markets.values()][:20] + ["contracts without a result"] * (not settled))
                    malformed("price", f"this ranking does not use the price of {symbol}; it uses {used or 'none'}")
            earlier = await self._funded_before(since) if since else set()
            valuation = Valuation(prices, {*fee_accounts_of(self._reads.state), *without, *(earlier or ())})
            found = await net_deposits_at(self._service, log_index, _HISTORY_WAIT_S)
            net_deposits = found or {}
            unknown = [one for one in without if one and one not in holdings and one not in net_deposits]
            # Take the accounts out one by one, since even freeing all at once would hold up the loop.
            for count, account in enumerate([*holdings, *filterfalse(holdings.__contains__, net_deposits)], 1):
                moved = None if found is None else net_deposits.pop(account, {})
                valuation.add(account, holdings.pop(account, Held({}, {})), moved)
                if count % SLICE_ACCOUNTS == 0:
                    await self._service.slices.yield_now()
            ranking = valuation.ranking(settled=settled, named=named)
            if named:
                listed = query["price"].replace(",", ", ")
                ranking["warnings"].insert(0, f"this ranking uses named prices, not those of the trades: {listed}")
            if earlier is None:
                ranking["warnings"].append(
                    "the history of this node does not reach back to `since`, so earlier accounts are listed too"
                )
            if "without" in query:
                ranking["warnings"] += [f"there is no account {one} to leave out" for one in unknown]
            standings = valuation.standings()
            rows = Items(range(len(valuation)), lambda _: next(standings))
            return HttpAnswer({**ranking, "accounts": rows}, log_index)

        return Reading(SMALL_READING + 1, read)

    async def _funded_before(self, time: int) -> set[str] | None:
        """Returns the accounts that had a deposit or a transfer before `time`, or None if the history is incomplete."""
        history = self._reads.history

        async def last_before(what: Literal["transfers", "trades"]) -> Page:
            find = Find(what, 1, to_time=time, newest_first=True)
            while not (page := await history.ask(find, Page, timeout_s=_HISTORY_WAIT_S)).answers and page.cursor:
                find = msgspec.structs.replace(find, cursor=page.cursor)
            return page

        if (page := await last_before("transfers")).answers:
            up_to = decode_transfer(page.answers[0].item).log_index
        elif page.complete_from and (await last_before("trades")).answers:
            # The history still has a trade from before `time`. So everything that it has pruned is older than `time`.
            up_to = page.complete_from - 1
        else:
            return None if page.complete_from else set()
        net_deposits = await net_deposits_at(self._service, up_to, _HISTORY_WAIT_S)
        return None if net_deposits is None else set(net_deposits)


def _named_prices(state: State, text: str | None) -> dict[str, int]:
    """Reads the parameter `price`, and returns the prices in units by symbol.

    A contract's price is counted from its floor, as in the engine.
    """
    named: dict[str, int] = {}
    for symbol, price in (one.split("=") for one in (text.split(",") if text else ())):
        check_listed(state, symbol)
        if symbol in named:
            malformed("price", f"{symbol} is named twice; give it one price")
        market, number = instruments_of(state)[symbol], parse_number(price.encode(), -1)
        units = None if isinstance(number, str) else number.to_units(market.price_decimals)
        floor, cap = market.floor, MAX_INTEGER if market.cap_price is None else market.cap_price
        if units is None or not floor <= units <= cap:
            span = f"from {price_text(0, market)}" + f" to {price_text(cap - floor, market)}" * market.is_contract
            malformed("price", f"{symbol} needs a price {span}, with at most {market.price_decimals} decimals")
        named[symbol] = units - floor
    return named
