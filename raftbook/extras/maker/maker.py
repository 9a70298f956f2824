"""Keeps the quotes from rule.py in the books. When a market changes, it cancels, reads its positions and quotes again.

The maker has no order open or in flight in a market while it reads the positions. That alone guarantees the loss
limit. Everything that the maker remembers is only a cache.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from decimal import ROUND_UP, Decimal
from typing import Final

from raftbook.client import RaftbookClient
from raftbook.client.policy.backoff import backoff_s, failures_after
from raftbook.errors import InvalidCommandError, OrdersRefusedError, ProblemError, RaftbookError
from raftbook.extras.maker import rule
from raftbook.extras.maker.lease import GUARD_S, LEASE_S, Lease
lazy from raftbook.client.values.documents import Instrument, Position, Question

_LABEL: Final = "raftbook-maker"
_LOOK_S: Final = 1.0
"""Polling interval for new questions, halts and limits. A fill wakes the maker earlier."""
_REST_S: Final = 0.2
"""The minimum lifetime of new quotes, so that a busy book is not empty most of the time."""
_BATCH: Final = 100
_RACES: Final = {"submission_expired", "instrument_halted", "instrument_closed", "instrument_ended", "account_blocked"}
_LASTING_STATUSES: Final = (400, 401, 403, 404, 409)
_SECOND_MAKER: Final = (
    "to quote this market, start a second maker for it with another account; that one begins at equal chances. "
    "Keep this maker's subsidy, since a change moves the prices in all its markets"
)


@dataclass
class _Market:
    """A market to quote: a contract, or a question with a symbol per answer. `left` has the answers still possible."""

    name: str
    asset: str
    symbols: tuple[str, ...]
    left: list[str]
    is_funded: bool = False
    quoted_for: object = None
    open_orders: int = 0
    in_doubt_until: int = 0
    """An order with an unknown outcome can still be executed until this time on the cluster's clock."""
    troubles: dict[str, str] = field(default_factory=dict)


class Maker:
    """Quotes the markets in `names`. If `names` is empty, it quotes all questions and contracts, including new ones.

    It calls `on_quote(market name, prices by symbol)` after quoting, and `tell` with messages for the operator.
    """

    def __init__(
        self,
        client: RaftbookClient,
        account: str,
        names: Sequence[str],
        subsidy: Decimal,
        on_quote: Callable[[str, Mapping[str, str]], None],
        tell: Callable[[str], None],
    ) -> None:
        self._client, self._account, self._names, self._subsidy = client, account, names, subsidy
        self._on_quote, self._tell = on_quote, tell
        self._lease = Lease(client, account, tell)
        self._markets: dict[tuple[str, ...], _Market] = {}
        self._contracts: dict[str, Instrument] = {}
        self._positions: dict[str, Position] = {}
        self._fees: dict[str, float] = {}
        self._profits: dict[str, Decimal] = {}
        self._free: dict[str, Decimal] = {}
        self._levels = rule.LEVELS
        self._other_orders = self._spare_orders = 0

    async def check(self) -> None:
        """Checks the market names and the account's funds, and raises a RaftbookError if they fail. Enters no order."""
        await self._look()
        markets = self._markets.values()
        for name in sorted({*self._names} - {market.name for market in markets}):
            listed = await self._listing(name)
            if question := listed.get("question"):
                raise InvalidCommandError(f"{name} is an answer; name its question, {question}")
            asked = await self._read(self._client.question, question=name)
            if not markets or (asked is None and "cap_price" not in listed):
                raise InvalidCommandError(f"{name} is no open question or contract; `raftbook instruments` lists them")
            self._tell(f"{name} has ended")
        if not markets:
            self._tell("no question or contract is open; the maker waits until one is added")
        for asset in sorted({market.asset for market in markets}):
            needs = [self._need(market) for market in markets if market.asset == asset]
            loss = self._subsidy * len(needs)
            self._tell(f"the maker needs {sum(needs):f} {asset} for stakes, and can lose at most {loss:f} {asset}")
        lacking = [market for market in markets if not market.is_funded]
        if lacking and (self._names or len(lacking) == len(markets)):
            raise ProblemError(409, "insufficient_funds", lacking[-1].troubles["money"])
        for market in lacking:
            self._tell(f"{market.name}: {market.troubles['money']}")

    async def _listing(self, symbol: str) -> Mapping[str, object]:
        """Returns the instrument with this symbol, even if it has ended. Returns {} for an unknown symbol."""
        try:
            found = await self._read(self._client.instruments, symbol=symbol)
        except ProblemError as problem:
            if problem.code not in ("unknown_symbol", "malformed"):
                raise
            return {}
        return found[0] if found else {}

    async def run(self) -> None:
        """Quotes until all named markets have ended, or until the task is canceled. Then it cancels the quotes."""
        filled, is_away, failures = asyncio.Event(), False, 0
        watching = asyncio.create_task(self._watch(filled))
        try:
            while self._markets or not self._names:
                filled.clear()
                try:
                    await self.step()
                    is_away, failures = False, 0
                except RaftbookError as error:
                    if isinstance(error, ProblemError) and (
                        (error.status in _LASTING_STATUSES and error.code != OrdersRefusedError.code)
                        or error.code == "wrong_cluster"
                    ):
                        raise
                    if not is_away:
                        self._tell(f"the maker waits for the cluster: {error}")
                        filled.set()
                    # Do not back off while the `cancel_after` timer runs: the next step must renew it.
                    is_away, failures = True, 0 if self._lease.is_guarding else failures_after(error, failures)
                await asyncio.sleep(_REST_S)
                with suppress(TimeoutError):
                    async with asyncio.timeout(backoff_s(failures, _LOOK_S, 2 * _LOOK_S) if failures else _LOOK_S):
                        await filled.wait()
        finally:
            watching.cancel()
            await self._leave()
            await asyncio.wait([watching])

    async def step(self) -> None:
        if not self._lease.is_held:
            await self._lease.acquire()
            for market in self._markets.values():
                market.quoted_for = None
        await self._lease.renew()
        await self._look()
        await self._count_orders()
        for market in self._markets.values():
            is_due = market.is_funded and market.quoted_for != self._state(market)
            if is_due and market.in_doubt_until < self._lease.renewed_at:
                await self._quote(market)

    async def _watch(self, filled: asyncio.Event) -> None:
        failures = 0
        while True:
            try:
                async with self._client.own_positions(self._account, interval_ms=50) as feed:
                    async for _ in feed:
                        filled.set()
                        failures = 0
            except RaftbookError as error:  # `step` still polls without this feed, and reports any failure.
                failures = failures_after(error, failures)
            await asyncio.sleep(backoff_s(failures, _LOOK_S) if failures else _LOOK_S)

    async def _look(self) -> None:
        client = self._client
        account = await self._read(client.account, account=self._account, ended=0)
        if account["status"] == "blocked":
            raise ProblemError(409, "account_blocked", f"the account {self._account} is blocked; use another one")
        # A quote that crosses a resting order pays the taker's fee.
        self._fees = {one["symbol"]: max(float(one["maker_fee"]), float(one["taker_fee"])) for one in account["fees"]}
        self._contracts = {
            one["symbol"]: one
            for one in await self._read(client.instruments)
            if "cap_price" in one and one["status"] != "ended" and one["symbol"] in self._fees
        }
        found = [
            _Market(symbol, one["quote_asset"], (symbol,), [symbol])
            for symbol, one in self._contracts.items()
            if "question" not in one
        ]
        found += [_market_of(one) for one in await self._read(client.questions, ended=0) if len(one["answers"]) > 1]
        known, self._markets = self._markets, {}
        for market in found:
            if (market.name in self._names or not self._names) and self._open_symbols(market):
                self._markets[market.symbols] = known.pop(market.symbols, market)
                self._markets[market.symbols].left = market.left
        for market in known.values():
            self._tell(f"{market.name} has ended")
        await self._read_positions()
        await self._fund()

    async def _fund(self) -> None:
        """Picks the markets that the balance can fund. Those with positions go first, so a restart keeps them."""
        balances = await self._read(self._client.balances, account=self._account)
        spare = {one["asset"]: Decimal(one["free"]) + Decimal(one["held"]) for one in balances}
        before, self._free = self._free, {one["asset"]: Decimal(one["free"]) for one in balances}
        lacking: dict[str, Decimal] = {}
        for market in sorted(self._markets.values(), key=lambda one: (not one.is_funded, not self._held(one))):
            asset = market.asset
            need = max(Decimal(0), self._need(market) - sum(paid for _, paid in self._held(market).values()))
            if market.is_funded or need <= spare.setdefault(asset, Decimal(0)):
                market.is_funded, spare[asset] = True, spare.get(asset, 0) - need
                if "insufficient_funds" in market.troubles and self._free.get(asset, 0) > before.get(asset, 0):
                    market.quoted_for = None
                continue
            lacking[asset] = lacking.get(asset, 0) + need
            deposit = f"raftbook deposit {lacking[asset] - spare[asset]:f} {asset} --account {self._account}"
            trouble = {"money": f"{self._account} has too little money to quote; lower the subsidy, or run `{deposit}`"}
            if self._lease.is_held:  # During startup, `check` reports the lack of money instead.
                self._report(market, trouble)
            market.troubles = trouble

    async def _count_orders(self) -> None:
        """Splits the account's open-order limit among the symbols, and detects missing or leftover quotes."""
        (usage,) = await self._read(self._client.usage, account=self._account)
        markets = [market for market in self._markets.values() if market.is_funded]
        symbols = {symbol for market in markets for symbol in self._open_symbols(market)}
        limit, count = usage["max_open_orders"], usage["open_orders"]
        self._levels = min(rule.LEVELS, limit // (2 * len(symbols))) if limit and symbols else rule.LEVELS
        before, self._spare_orders = self._spare_orders, limit - count
        for market in markets:
            if "too_many_open_orders" in market.troubles and self._spare_orders > before:
                market.quoted_for = None
        expected = self._other_orders + sum(market.open_orders for market in markets)
        if count == expected or any(market.quoted_for != self._state(market) for market in markets):
            return
        orders = await self._read(self._client.orders, account=self._account)
        counts = Counter(order["symbol"] for order in orders)
        for market in markets:
            if (live := sum(counts.pop(symbol, 0) for symbol in market.symbols)) != market.open_orders:
                market.open_orders = live
                if "closed" not in market.troubles:
                    market.quoted_for = None
        left_over = {order["symbol"] for order in orders if order.get("label") == _LABEL} - symbols
        await self._lease.submit([{"op": "cancel_all", "symbol": symbol} for symbol in sorted(left_over)])
        self._other_orders = counts.total()

    async def _quote(self, market: _Market) -> None:
        lease, market.quoted_for = self._lease, None
        await lease.renew()
        reports = await lease.submit([{"op": "cancel_all", "symbol": symbol} for symbol in self._open_symbols(market)])
        if any(report["status"] != "accepted" for report in reports):
            if any(self._contracts[symbol]["status"] == "closed" for symbol in self._open_symbols(market)):
                market.quoted_for = self._state(market)
                self._report(market, {"closed": "a book is closed and takes no cancels; the maker waits"})
            return
        market.open_orders = 0
        await self._read_positions()
        if len(market.symbols) > 1:  # Reread the answers: a position may be gone because its answer was ruled out.
            questions = await self._read(self._client.questions, ended=0)
            market.left = next((_market_of(one).left for one in questions if one["question"] == market.name), [])
        orders, prices, troubles = self._plan(market, await self._profit_of_ruled_out(market))
        has_raced = False
        for first in range(0, len(orders), _BATCH):
            await lease.renew()
            market.in_doubt_until = lease.until
            reports = await lease.submit(orders[first : first + _BATCH])
            market.in_doubt_until = 0
            for report in reports:
                if report["status"] == "accepted":
                    market.open_orders += 1
                elif (reason := report["reason"]) in _RACES:
                    has_raced = True
                else:
                    troubles.setdefault(reason, f"some quotes were refused: {report.get('detail', reason)}")
        market.quoted_for = None if has_raced else self._state(market)
        self._report(market, troubles)
        if market.open_orders:
            self._on_quote(market.name, prices)

    def _plan(
        self, market: _Market, profit: Decimal | None
    ) -> tuple[list[dict[str, object]], dict[str, str], dict[str, str]]:
        """Returns (the orders to enter, best prices first; {symbol: price}; {problem: message for the operator})."""
        if len(market.left) < min(2, len(market.symbols)):
            return [], {}, {"decided": "the result is known, so the maker stops"}
        if profit is None:
            return [], {}, {"history": "the maker stops: this node's history lacks the payout of a ruled-out answer"}
        held, width = self._held(market), self._terms(self._open_symbols(market)[0]).width
        positions = [held[symbol][0] if symbol in held else Decimal(0) for symbol in market.left]
        cash = profit + sum(max(Decimal(0), -quantity) * width - paid for quantity, paid in held.values())
        sold = [float(-quantity * width) for quantity in positions]
        full = rule.full_liquidity(float(self._subsidy), len(market.symbols))
        liquidity = rule.covered_liquidity(sold, float(self._subsidy + cash), full)
        cause = "a correction, another subsidy or other trades of the account"
        if not liquidity:
            spent = f"the maker stops: after {cause}, its positions can lose the subsidy or more"
            return [], {}, {"spent": f"{spent}; {_SECOND_MAKER}"}
        troubles = {} if liquidity == full else {"less": f"after {cause}, it quotes less to stay within the subsidy"}
        levels: list[list[dict[str, object]]] = [[] for _ in range(rule.LEVELS)]
        prices = {}
        for symbol, position, odds in zip(market.left, positions, rule.log_odds(sold, liquidity), strict=True):
            if symbol not in self._contracts or self._contracts[symbol]["status"] not in ("trading", "auction"):
                troubles[symbol] = f"{symbol} does not trade, so it has no quotes"
                continue
            terms, chance = self._terms(symbol), rule.probability(odds)
            prices[symbol] = f"{terms.floor + round(chance * terms.ticks) * terms.tick:f}"
            for side, room in (("buy", chance), ("sell", 1 - chance)):
                order = {"op": "new", "symbol": symbol, "side": side, "label": _LABEL}
                ladder = [*rule.ladder(terms, odds, liquidity, position, side)]
                for level, (price, quantity) in zip(levels, ladder, strict=False):
                    level.append({**order, "price": f"{price:f}", "quantity": f"{quantity:f}"})
                if not ladder and room * terms.ticks > 2:
                    advice = "raise the subsidy, or limits such as max_position" if liquidity == full else _SECOND_MAKER
                    troubles[f"{side} {symbol}"] = f"the maker cannot {side} {symbol}; {advice}"
        return [order for level in levels for order in level], prices, troubles

    async def _profit_of_ruled_out(self, market: _Market) -> Decimal | None:
        """Returns the total profit in answers that were ruled out and paid out, or None if it is not known."""
        paid_out = [symbol for symbol in market.symbols if symbol not in market.left and symbol not in self._positions]
        for symbol in paid_out:
            if symbol not in self._profits:
                if (profit := await self._final_profit(symbol)) is None:
                    return None
                self._profits[symbol] = profit
        return sum((self._profits[symbol] for symbol in paid_out), Decimal(0))

    async def _final_profit(self, symbol: str) -> Decimal | None:
        """Returns the profit in one ruled-out answer, or None if it is not known.

        It queries the history database if the answer was ruled out before feature level 8.
        """
        client = self._client
        if known := await self._read(client.positions, account=self._account, symbol=symbol, ruled_out=True):
            return Decimal(known[0]["profit"])
        events = await self._read(client.settlements, account=self._account, symbol=symbol)
        if not events and events.complete_from:
            # The history database lacks old rows. It has all payouts only if it has the last trade.
            trades = await self._read(client.trades, symbol=symbol, limit=1)
            if all(one["log_index"] < events.complete_from for one in trades):
                return None
        return Decimal(events[-1]["profit"] if events else 0)

    async def _leave(self) -> None:
        if not self._lease.is_held:
            return
        with suppress(RaftbookError, TimeoutError):
            async with asyncio.timeout(LEASE_S):
                await self._lease.submit([{"op": "cancel_all"}])
                is_sure = all(market.in_doubt_until < self._lease.renewed_at for market in self._markets.values())
                if is_sure and not await self._read(self._client.orders, account=self._account):
                    await self._lease.release()
                    return
        self._tell(f"some quotes may be left; the exchange cancels them within {GUARD_S} s")

    async def _read[AnswerT](self, read: Callable[..., Awaitable[AnswerT]], **filters: object) -> AnswerT:
        """Calls `read`, asking for a state at least as new as the client's last response. Retries if rate-limited."""
        while True:
            try:
                return await read(**filters, at_least=self._client.log_index)
            except ProblemError as problem:
                if problem.code != "rate_limited":
                    raise
                await asyncio.sleep(problem.retry_after_s or _REST_S)

    async def _read_positions(self) -> None:
        self._positions = {
            one["symbol"]: one for one in await self._read(self._client.positions, account=self._account)
        }

    def _held(self, market: _Market) -> dict[str, tuple[Decimal, Decimal]]:
        """Returns {symbol: (position quantity, amount paid)} for the market's symbols that the account has traded."""
        positions = filter(None, map(self._positions.get, market.symbols))
        return {one["symbol"]: (Decimal(one["quantity"]), Decimal(one["paid"])) for one in positions}

    def _state(self, market: _Market) -> object:
        """Returns everything that the quotes depend on. The maker quotes again when this changes."""
        contracts = [self._contracts[symbol] for symbol in self._open_symbols(market)]
        terms = [(self._terms(one["symbol"]), one["status"], one.get("price_band")) for one in contracts]
        return market.left, terms, self._held(market)

    def _open_symbols(self, market: _Market) -> list[str]:
        return [symbol for symbol in market.symbols if symbol in self._contracts]

    def _terms(self, symbol: str) -> rule.ContractLimits:
        return rule.terms_of(self._contracts[symbol], self._fees[symbol], self._levels)

    def _need(self, market: _Market) -> Decimal:
        need = rule.money_needed(float(self._subsidy), len(market.symbols), len(market.left))
        return Decimal(str(need)).quantize(self._subsidy, ROUND_UP)

    def _report(self, market: _Market, troubles: dict[str, str]) -> None:
        """Reports each problem once, when it begins."""
        for cause, sentence in troubles.items():
            if cause not in market.troubles:
                self._tell(f"{market.name}: {sentence}")
        market.troubles = troubles


def _market_of(question: Question) -> _Market:
    answers = question["answers"]
    left = [one["symbol"] for one in answers if "settlement_price" not in one]
    return _Market(question["question"], question["quote_asset"], tuple(one["symbol"] for one in answers), left)
