"""Runs the sandbox's simulated traders as clients of any cluster. They send orders and cancels, and move no money."""

import asyncio
from collections.abc import Callable, Sequence
from decimal import Decimal
from random import Random
from typing import Final

from raftbook.basics.near_names import check_symbol
from raftbook.errors import InvalidCommandError, ProblemError, RaftbookError
from raftbook.extras.sandbox.market.client_view import ClientView, Holdings, instrument_from, price_from
from raftbook.extras.sandbox.market.markets import Pair
from raftbook.extras.sandbox.market.prices import Prices
from raftbook.extras.sandbox.market.quoting import SIGN, Quoting, pushed, step_towards, units_of
from raftbook.formats.json import decimal_text
from raftbook.formats.json.numbers import price_text
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import MAX_INTEGER, Side, TradingStatus
lazy from raftbook.client import RaftbookClient
lazy from raftbook.client.values.documents import ReadOptions, Trade

GUARD_S: Final = 10
"""The maker's `cancel_after` timeout: the exchange cancels its orders after this much silence."""
_STEP_S: Final = 1.0
_DEPTH: Final = 50
"""How many book levels are read: more than the maker quotes."""
_TRADES_READ: Final = 200
"""How many trades each step reads. If users make more in one step, the older ones do not push the price."""
_RACES: Final = (
    "unknown_order",
    "post_only_would_trade",
    "instrument_halted",
    "instrument_closed",
    "instrument_in_auction",
    "instrument_ended",
)
"""Rejection reasons that only mean that the market changed after it was read. The next step recovers from them."""
_LASTING_PROBLEMS: Final = (400, 401, 403, 404)


class _Market:
    """Tracks the price at which the simulated traders aim in one instrument."""

    def __init__(self, instrument: Instrument, price: int, size: int | None, trade_id: int, seed: object) -> None:
        self.instrument, self.size, self.trade_id = instrument, size, trade_id
        self.status: TradingStatus | None = None
        self.first_size: int | None = None
        """The initial quote size. All price impact is measured against it, so a sale undoes an equal purchase."""
        pair = Pair("base", "quote", instrument.tick_size)
        self._prices = Prices({instrument.symbol: pair}, {"base": price, "quote": 1}, f"{seed} {instrument.symbol}")

    def next_price(self, trades: Sequence[Trade], view: ClientView, accounts: Sequence[str]) -> int:
        """Advances the target price by one step, and returns it. `trades` are the latest, oldest first."""
        instrument, prices = self.instrument, self._prices
        prices.wander(_STEP_S)
        new = [trade for trade in trades if trade["trade_id"] > self.trade_id]
        if self.first_size is None:
            now = max(1, round(prices.of(instrument.symbol)))
            self.first_size = max(view.usual_quote(side, now) for side in Side)
        if bought := sum(_bought(trade, instrument, accounts) for trade in new) / self.first_size:
            prices.set(instrument.symbol, pushed(prices.of(instrument.symbol), bought, instrument.tick_size))
        price = units_of((prices.of(instrument.symbol) + instrument.floor) / 10**instrument.price_decimals, instrument)
        if not trades:
            return price
        self.trade_id, traded_at = trades[-1]["trade_id"], _price_of(trades[-1], instrument)
        is_limited = instrument.price_band is not None and self.status is TradingStatus.TRADING
        return step_towards(traded_at, price, instrument) if is_limited else price


class Guests:
    """Runs a simulated market maker and an optional taker through a client. `accounts` are theirs, in that order.

    `on_status` is called with a symbol and its new status. `on_trouble` is called with a message, once per cause.
    """

    def __init__(
        self,
        client: RaftbookClient,
        accounts: Sequence[str],
        seed: object,
        on_status: Callable[[str, str], None],
        on_trouble: Callable[[str], None],
    ) -> None:
        self._client, self._accounts, self._seed = client, accounts, seed
        self._on_status, self._on_trouble = on_status, on_trouble
        self._random = Random(f"traders {seed}")  # noqa: S311 (repeatable numbers are wanted)
        self._markets: dict[str, _Market] = {}
        self._told: set[tuple[str, ...]] = set()

    async def join(self, symbols: Sequence[str], price: Decimal | None, quantity: Decimal | None) -> None:
        """Checks the symbols, price, quantity and accounts, and enters no order. Raises a RaftbookError."""
        for symbol in symbols:
            # If the symbol is unknown, fetch all instruments, so that the error can suggest a similar name.
            listed = await self._instruments(symbol) or await self._instruments(None)
            check_symbol(symbol, listed)
            instrument = instrument_from(listed[symbol])
            if listed[symbol]["status"] == TradingStatus.ENDED.label:
                raise ProblemError(409, "instrument_ended", f"{symbol} has ended, so nobody can trade it")
            last = next(reversed(await self._standing_trades(symbol)), None)
            first = _first_price(price, last, instrument)
            size = None if quantity is None else _size(quantity, instrument)
            self._markets[symbol] = _Market(instrument, first, size, last["trade_id"] if last else 0, self._seed)
            if instrument.quote_asset is not None:
                await self._check_money(instrument)
        for account in self._accounts:
            if (await self._client.account(account))["status"] == "blocked":
                raise ProblemError(409, "account_blocked", f"the account {account} is blocked; use another one")

    async def _check_money(self, instrument: Instrument) -> None:
        assets = [*filter(None, (instrument.quote_asset, instrument.base_asset))]
        for account in self._accounts:
            balances = await self._client.balances(account=account)
            has_some = any(
                Decimal(one["free"]) > 0 or Decimal(one["held"]) for one in balances if one["asset"] in assets
            )
            if not has_some and not Decimal((await self._holdings(account, instrument)).position):
                raise ProblemError(
                    409,
                    "insufficient_funds",
                    f"{account} has no {' and no '.join(assets)} to trade {instrument.symbol}; name other accounts, or "
                    f"give it some with `raftbook deposit AMOUNT {assets[0]} --account {account}`",
                )

    async def run(self) -> None:
        """Trades until all instruments have ended, or until the task is canceled. Then it cancels the quotes."""
        await self._guard()  # A key that cannot trade fails here, before any quote exists.
        try:
            while self._markets:
                try:
                    await self.step()
                    self._told.discard(("cluster",))
                except RaftbookError as error:
                    if isinstance(error, ProblemError) and error.status in _LASTING_PROBLEMS:
                        raise
                    self._tell_once(f"the traders wait for the cluster: {error}", "cluster")
                await asyncio.sleep(_STEP_S if self._markets else 0)
        finally:
            await self.leave()

    async def step(self) -> None:
        for market in [*self._markets.values()]:
            await self._step(market)

    async def _step(self, market: _Market) -> None:
        client, instrument, symbol = self._client, market.instrument, market.instrument.symbol
        book = await client.book(symbol, depth=_DEPTH, **self._fresh())
        status = TradingStatus[book.get("status", "trading").upper()]
        if status is not market.status:
            market.status = status
            self._on_status(symbol, status.label)
        if status is TradingStatus.ENDED:
            del self._markets[symbol]
        if status not in (TradingStatus.TRADING, TradingStatus.AUCTION):
            return
        await self._guard()
        orders = await client.orders(account=self._accounts[0], symbol=symbol, **self._fresh())
        holdings = {account: await self._holdings(account, instrument) for account in self._accounts}
        book["log_index"] = client.log_index  # Client order ids contain this index, so each step gets new ids.
        view = ClientView(
            instrument,
            book,
            orders,
            holdings,
            size=market.size,
            markets=len(self._markets),
            first_size=market.first_size,
        )
        trades = await self._standing_trades(symbol)
        price = market.next_price(trades, view, self._accounts)
        commands = Quoting(view, self._random).step(price, next(iter(self._accounts[1:]), None))
        for account, asset in view.short_of_money.items():
            self._tell_once(f"{account} has too little {asset} for some orders in {symbol}", account, symbol)
        reports = await client.submit_many(commands)
        refusals = {
            one["reason"]: one for one in reports if one["status"] == "rejected" and one["reason"] not in _RACES
        }
        for reason, report in refusals.items():
            self._tell_once(f"an order in {symbol} was refused: {report.get('detail', reason)}", reason, symbol)
        if refusals:  # The instrument's limits may have changed.
            market.instrument = instrument_from((await self._instruments(symbol))[symbol])

    async def leave(self) -> None:
        """Cancels the quotes. If that fails, `cancel_after` cancels them."""
        client, maker = self._client, self._accounts[0]
        try:
            async with asyncio.timeout(GUARD_S):
                reports = [await client.cancel_all(maker, symbol=symbol) for symbol in self._markets]
                is_done = all(one["status"] == "accepted" or one["reason"] == "instrument_ended" for one in reports)
                # Turn the timer off, or let it cancel the remaining quotes in 1 s, which works even in a closed market.
                await client.cancel_after(maker, 0 if is_done else 1)
        except (RaftbookError, TimeoutError) as error:
            cause = str(error) or "the cluster does not answer"
            self._on_trouble(f"the quotes could not be canceled ({cause}); the exchange does it within {GUARD_S} s")

    async def _guard(self) -> None:
        report = await self._client.cancel_after(self._accounts[0], GUARD_S)
        if report["status"] != "accepted":
            raise ProblemError(409, report["reason"], f"cancel_after was refused: {report.get('detail')}")

    async def _holdings(self, account: str, instrument: Instrument) -> Holdings:
        if instrument.quote_asset is None:
            return Holdings({})
        balances = await self._client.balances(account=account, **self._fresh())
        free = {one["asset"]: one["free"] for one in balances}
        if not instrument.is_contract:
            return Holdings(
                free, next((one["balance"] for one in balances if one["asset"] == instrument.base_asset), "0")
            )
        positions = await self._client.positions(account=account, symbol=instrument.symbol, **self._fresh())
        return Holdings(free, positions[0]["quantity"] if positions else "0")

    async def _instruments(self, symbol: str | None) -> dict[str, dict[str, object]]:
        return {one["symbol"]: dict(one) for one in await self._client.instruments(symbol=symbol)}

    async def _standing_trades(self, symbol: str) -> list[Trade]:
        latest = await self._client.trades(symbol, limit=_TRADES_READ, **self._fresh())
        return [trade for trade in latest if not trade.get("corrected")]

    def _fresh(self) -> ReadOptions:
        return {"at_least": self._client.log_index}

    def _tell_once(self, sentence: str, *cause: str) -> None:
        if cause not in self._told:
            self._told.add(cause)
            self._on_trouble(sentence)


def _price_of(trade: Trade, instrument: Instrument) -> int:
    """Returns the trade's price in integer units, but at least one tick: a price of 0 cannot move by a percentage."""
    return max(instrument.tick_size, price_from(trade["price"], instrument))


def _bought(trade: Trade, instrument: Instrument, accounts: Sequence[str]) -> int:
    """Returns the quantity that a user bought from the simulated traders in this trade; negative for a sale."""
    role = (trade.get("maker_account") in accounts) - (trade.get("taker_account") in accounts)
    quantity = int(Decimal(trade["quantity"]).scaleb(instrument.quantity_decimals))
    return role * SIGN[Side[trade["taker_side"].upper()]] * quantity


def _first_price(price: Decimal | None, last: Trade | None, instrument: Instrument) -> int:
    if price is None:
        if last is None:
            raise InvalidCommandError(f"price: {instrument.symbol} has no trade yet; say where the traders begin")
        return _price_of(last, instrument)
    tick, units = instrument.tick_size, price.scaleb(instrument.price_decimals) - instrument.floor
    highest = units_of(MAX_INTEGER, instrument)
    if not tick <= units <= highest or units % tick:
        most = f" to {price_text(highest, instrument)}" if instrument.is_contract or units > highest else " on"
        raise InvalidCommandError(
            f"price: {instrument.symbol} cannot trade at {price:f}; give a multiple of "
            f"{decimal_text(tick, instrument.price_decimals)} from {price_text(tick, instrument)}{most}"
        )
    return int(units)


def _size(quantity: Decimal, instrument: Instrument) -> int:
    units = quantity.scaleb(instrument.quantity_decimals)
    if not instrument.lot_size <= units <= MAX_INTEGER:
        lot = decimal_text(instrument.lot_size, instrument.quantity_decimals)
        most = decimal_text(MAX_INTEGER, instrument.quantity_decimals)
        raise InvalidCommandError(f"quantity: give one from {lot} to {most} for {instrument.symbol}")
    return int(units)
