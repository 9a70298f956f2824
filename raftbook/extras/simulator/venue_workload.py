"""Generates order flow with trading schedules, whose phases last seconds, and contracts that settle one by one.

All flows use the same symbols, so their accounts trade with each other.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from raftbook.extras.simulator.workload import MONEY, MONEY_DECIMALS, PRICE_DECIMALS, Market, OrderFlow
from raftbook.vocabulary import commands
from raftbook.vocabulary.commands import Command, SetSchedule
from raftbook.vocabulary.fields import Offset, Phase
from raftbook.vocabulary.types import DAY_S, SECOND_NS, ListType, Number, Side, TimeInForce, TradingStatus

PLAIN_SYMBOL: Final = "ACME"
"""An instrument without balances. Its schedules never have an end time."""
FLOOR_TICKS: Final = -60
CAP_TICKS: Final = 40
"""The contracts' highest price, in ticks. Orders cluster around 0, and a few are outside the valid range."""
FIRST_DEPOSIT: Final = Number(600, 0)
"""Each account's initial deposit, which pays for a few orders."""


class VenueFlow(OrderFlow):
    """An OrderFlow with schedules and contracts. It needs feature level 4."""

    def __init__(
        self, seed: int, accounts: Sequence[str], prefix: str, exotic_share: float, clock: Callable[[], int]
    ) -> None:
        super().__init__(seed, accounts=accounts, client_order_id_prefix=prefix, exotic_share=exotic_share, clock=clock)
        self._now = clock
        self._contract_count = 0
        self._opening = self._fund()

    def command(self, statuses: Mapping[str, TradingStatus]) -> Command:
        """Returns the next command. `statuses` are the instruments' statuses at the client's node."""
        first = next(self._opening, None)
        if first is not None:
            return first
        draw, market = self._random, self._market
        market.side = draw.choice((Side.BUY, Side.SELL))
        if statuses.get(market.symbol) is TradingStatus.ENDED or draw.random() < 0.03:
            self._opening = self._settle(statuses)
            return next(self._opening)
        symbol = draw.choice((market.symbol, PLAIN_SYMBOL))
        kinds: dict[Callable[[], Command], int] = {
            lambda: self._place(market, self._crossing(market)): 35,
            lambda: self._expiring(market): 10,
            lambda: self._sweep(market): 5,
            lambda: self._conditional(market): 5,
            lambda: self._list(market, draw.choice(tuple(ListType))): 10,
            lambda: self._replace(market) if market.placed else self._iceberg(market): 10,
            lambda: self._cancel(market, 0) if market.placed else self._stop(market): 10,
            lambda: self._schedule(symbol): 8,
            lambda: self._limits(symbol): 4,
            lambda: commands.ClearBook(symbol): 1,
        }
        return draw.choices(list(kinds), list(kinds.values()))[0]()

    def _crossing(self, market: Market) -> commands.NewOrder:
        order = self._limit(market, TimeInForce.GTC)
        price = Number(self._beyond(market, market.side, self._random.randint(-6, 2)), PRICE_DECIMALS)
        return order._replace(price=price)

    def _fund(self) -> Iterator[Command]:
        yield commands.AddAsset(MONEY, MONEY_DECIMALS)
        for account in self._accounts:
            yield commands.Deposit(account, MONEY, FIRST_DEPOSIT, f"{self._prefix}first")
        yield from self._add_contract({})

    def _add_contract(self, statuses: Mapping[str, TradingStatus]) -> Iterator[Command]:
        """Yields the commands that add the next contract. Another flow may have added it already."""
        self._contract_count += 1
        while statuses.get(symbol := f"POWER-{self._contract_count}") is TradingStatus.ENDED:
            self._contract_count += 1
        self._market = Market(symbol, is_backed=False, middle_ticks=0)
        yield commands.AddInstrument(
            symbol,
            PRICE_DECIMALS,
            0,
            Number(1, PRICE_DECIMALS),
            Number(1, 0),
            price_band=Number(15, 0),
            quote_asset=MONEY,
            maker_fee=Number(-2, 1),
            taker_fee=Number(7, 1),
            floor_price=Number(FLOOR_TICKS, PRICE_DECIMALS),
            cap_price=Number(CAP_TICKS, PRICE_DECIMALS),
        )
        if self._random.random() < 0.6:
            yield self._schedule(symbol)

    def _settle(self, statuses: Mapping[str, TradingStatus]) -> Iterator[Command]:
        """Yields commands that settle the contract and add the next. Some come too early, or have a wrong price."""
        symbol = self._market.symbol
        is_wrong, is_early = self._random.random() < 0.2, self._contract_count % 2 == 0
        if is_wrong and is_early:
            yield commands.Settle(symbol, Number(0, 0))
        yield commands.SetStatus(symbol, self._random.choice((TradingStatus.HALTED, TradingStatus.ENDED)))
        if is_wrong and not is_early:
            yield commands.Settle(symbol, Number(9, 0))
        yield commands.Settle(symbol, Number(self._random.choice((FLOOR_TICKS, 0, 7, CAP_TICKS)), PRICE_DECIMALS))
        yield from self._add_contract(statuses)

    def _schedule(self, symbol: str) -> SetSchedule:
        """Returns a schedule of a few short phases that begin now. Its UTC offset changes meanwhile, as for DST."""
        draw, now_s = self._random, self._now() // SECOND_NS
        offset_s = draw.choice((-5, 0, 1)) * 3_600
        offsets = (Offset(0, offset_s), Offset(now_s + draw.randint(1, 4), offset_s + draw.choice((-2, 2, 3_600))))
        kinds = [(TradingStatus.CLOSED, None), *((TradingStatus.AUCTION, every_s) for every_s in (None, 1, 1, 2))]
        phases, at = {0: Phase(0, TradingStatus.TRADING)}, now_s + offset_s + draw.randint(0, 1)
        for status, every_s in [*draw.sample(kinds, draw.randint(1, 2)), (TradingStatus.TRADING, None)]:
            phases[at % DAY_S] = Phase(at % DAY_S, status, every_s)
            at += 1 if every_s is None else 3
        ends = symbol != PLAIN_SYMBOL and draw.random() < 0.4
        return SetSchedule(
            symbol,
            "Simulated",
            phases=tuple(sorted(phases.values())),
            volatility_auction_s=draw.choice((None, 1, 1)),
            end_time=(now_s + draw.randint(1, 6)) * SECOND_NS if ends else None,
            offsets=offsets,
        )

    def _limits(self, symbol: str) -> commands.SetLimits:
        max_quantity = Number(self._random.choice((0, 400, 1_000)), 0)
        return commands.SetLimits(symbol, max_quantity=max_quantity, max_open_orders=self._random.choice((None, 0, 20)))
