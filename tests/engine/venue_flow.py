"""Dense commands of a venue that runs itself: schedules in real time zones, and one contract after the other.

A life begins shortly before the clocks of its zone change. Time often jumps: to a step, just beside it, or over days.
"""

from typing import TYPE_CHECKING, Final

from raftbook.engine import (
    AddInstrument,
    ClearBook,
    Command,
    NewOrder,
    Number,
    Offset,
    OrderType,
    Phase,
    RaiseLevel,
    ReplaceOrder,
    SelfTradePrevention,
    SelfTrades,
    SetFees,
    SetLimits,
    SetSchedule,
    SetStatus,
    Settle,
    Side,
    TimeInForce,
    TradingStatus,
    Uncross,
    Weekday,
)
from raftbook.formats.json.typed.iso_times import parse_time
from raftbook.time_zones import with_offsets
from raftbook.vocabulary.fields import LAST_DAY, LAST_OFFSET_FROM_S
from raftbook.vocabulary.types import CLEARING_LEVEL, DAY_NS, DAY_S, MAX_INTEGER, SECOND_NS
from tests.engine.dense_flow import ACCOUNTS, ODD_NUMBERS, SYMBOLS, UNKNOWN_SYMBOL
from tests.engine.list_flow import ListFlow, ListMoneyFlow
from tests.engine.money_flow import FEES, QUOTE

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from random import Random

    from raftbook.engine import Exchange, OrderState

HOUR_S: Final = 3_600
CHANGES_OF_CLOCKS: Final = (
    ("Europe/Berlin", "2021-03-28T01:00Z"),
    ("Europe/Berlin", "2021-10-31T01:00Z"),
    ("America/New_York", "2021-11-07T06:00Z"),
    ("Australia/Lord_Howe", "2021-04-03T15:00Z"),  # By half an hour.
    ("Africa/Casablanca", "2021-04-11T02:00Z"),
    ("America/Sao_Paulo", "2018-02-18T02:00Z"),  # Back from midnight.
    ("America/Sao_Paulo", "2018-11-04T03:00Z"),  # Midnight is skipped.
    ("Pacific/Apia", "2011-12-30T10:00Z"),  # A whole day is skipped.
)
KNOWN_UNTIL_S: Final = parse_time("2023-01-01T00:00Z") // SECOND_NS
"""Later offsets are left out. A new law could change them, and with them the digests."""

PHASE_KINDS: Final = {
    (TradingStatus.TRADING, None): 8,
    (TradingStatus.CLOSED, None): 2,
    **{(TradingStatus.AUCTION, every_s): 1 for every_s in (None, 1, 7, 1_800, 5_000, DAY_S)},
}
ODD_SCHEDULES: Final = (
    {"phases": (Phase(5, TradingStatus.TRADING), Phase(5, TradingStatus.CLOSED))},
    {"phases": (Phase(5, TradingStatus.TRADING, 1),)},
    {"phases": (Phase(5, TradingStatus.HALTED),)},
    {"offsets": (Offset(5, 0), Offset(5, 60))},
    {"offsets": None},
    {"time_zone": None},
    {"end_time": 0},
    dict.fromkeys(SetSchedule._fields[1:]),
)

OF_THE_VENUE: Final = (
    *("status_changed: schedule", "status_changed: volatility", "position_settled", "order_canceled: book_cleared"),
    *("order_canceled: instrument_ended", "order_rejected: price_outside_range", "schedule_rejected: invalid_schedule"),
    *(f"settle_rejected: {reason}" for reason in ("instrument_open", "already_settled", "invalid_instrument")),
    *("limits_changed", "limits_rejected: invalid_instrument"),
)
"""What such a flow must lead to, as `side_by_side.names_of` calls it."""


class VenueFlow(ListFlow):
    def __init__(self, numbers: Random, level: int = 4) -> None:
        super().__init__(numbers)
        self._level = level
        self._money = ListMoneyFlow(numbers, 0.06, 1)
        self._zone, change = numbers.choice(CHANGES_OF_CLOCKS)
        self.first_moment = parse_time(change) - numbers.choice((20, 600, 2 * HOUR_S, 30 * HOUR_S)) * SECOND_NS
        offsets = with_offsets(SetSchedule("ANY", self._zone), self.first_moment).offsets
        self._offsets = tuple(offset for offset in offsets[:4] if offset.from_s < KNOWN_UNTIL_S)
        self.first_moment = self._one_of({self.first_moment: 18, 1: 1, MAX_INTEGER - 10 * DAY_NS: 1})
        self._contracts: list[str] = []

    def begin(self) -> tuple[Command, ...]:
        raised = [RaiseLevel(self._level)] if self._level > 4 else []
        commands = (*self._money.begin(self.instruments()), *raised, self._contract(), self._contract())
        return (*commands, *(self._schedule(self._symbol(), self.first_moment) for _ in range(2)))

    def next_time(self, exchange: Exchange) -> int:
        now, choice = exchange.time, self.numbers.choice
        kind = self._one_of({"soon": 176, "step": 12, "seconds": 8, "hours": 3, "days": 1})
        if kind == "soon":
            return now + choice((0, 0, 1, 2, 5))
        if kind == "step":
            later = (exchange.next_expiry or now) + choice((-1, 0, 0, 1))
        elif kind == "seconds":
            later = (now // SECOND_NS + choice((1, 2, 10, 600))) * SECOND_NS
        else:
            later = now + self.numbers.randrange(DAY_NS // 8 if kind == "hours" else choice((2, 9)) * DAY_NS)
        # The flow adds up to 1,000 ns to a time.
        return max(now, min(later, MAX_INTEGER - 10_000))

    def next_commands(self, time: int, exchange: Exchange) -> tuple[Command, ...]:
        running = {symbol: status for symbol, status in exchange.statuses.items() if status is not TradingStatus.ENDED}
        commands = (*self.commands(time, exchange.orders(), running), *self._money.commands(time))
        return (*commands, *self._at_bounds(exchange)) if exchange.feature_level >= CLEARING_LEVEL else commands

    def _at_bounds(self, exchange: Exchange) -> list[Command]:
        """Orders and replaces at the floor and the cap of the newest contract, mostly in an auction."""
        choice, contract = self.numbers.choice, self._instruments[self._contracts[-1]]
        is_auction = exchange.statuses.get(contract.symbol) is TradingStatus.AUCTION
        if self.numbers.random() > (0.5 if is_auction else 0.03):
            return []
        price = choice((contract.floor_price, contract.cap_price))
        order = self._plain_order()._replace(symbol=contract.symbol, order_type=OrderType.LIMIT, price=price)
        order = order._replace(time_in_force=choice((TimeInForce.GTC, TimeInForce.GTC, TimeInForce.IOC)))
        if not is_auction:
            return [choice((order, *[SetStatus(contract.symbol, TradingStatus.AUCTION)] * 2))]
        orders = exchange.orders(None, contract.symbol)
        live = [ReplaceOrder(one.account, one.order_id, None, price, None) for one in orders]
        uncross = Uncross(contract.symbol, choice((TradingStatus.TRADING, TradingStatus.AUCTION)))
        return [self._one_of({order: 6, choice(live or [order]): 2, uncross: 1})]

    def _command(self, time: int, live: Sequence[OrderState], statuses: Mapping[str, TradingStatus]) -> Command:
        """`statuses` are those of the instruments that have not ended."""
        choice, contract = self.numbers.choice, self.numbers.choice(self._contracts[-2:])
        if contract not in statuses and self.numbers.random() < 0.5:
            return self._one_of({self._settle: 3, lambda _: self._contract(): 2})(contract)
        if statuses.get(contract) in (TradingStatus.HALTED, TradingStatus.CLOSED) and self.numbers.random() < 0.3:
            return choice((self._settle(contract), *[SetStatus(contract, TradingStatus.TRADING)] * 4))
        symbol = self._symbol() if self.numbers.random() < 0.9 else choice((UNKNOWN_SYMBOL, *self._instruments))
        kinds = {
            lambda: super(VenueFlow, self)._command(time, live, statuses): 230,
            self._plain_order: 120,
            lambda: self._schedule(symbol, time): 12,
            lambda: self._limits(symbol): 6,
            lambda: self._settle(symbol): 4,
            lambda: SetFees(symbol, self._maker_fee(), choice(FEES), choice((None, *ACCOUNTS))): 4,
            lambda: SetStatus(symbol, choice((TradingStatus.HALTED, TradingStatus.CLOSED, TradingStatus.AUCTION))): 3,
            lambda: Uncross(symbol, TradingStatus.AUCTION): 2,
            lambda: ClearBook(symbol, self._not_after(time)): 2,
            lambda: SetStatus(contract, TradingStatus.ENDED): 1,
            self._odd_contract: 1,
        }
        return self._one_of(kinds)()

    def _symbol(self) -> str:
        older, newer = self._contracts[-2:]
        return self._one_of({newer: 6, older: 2, SYMBOLS[0]: 2})

    def _plain_order(self) -> NewOrder:
        """It is rarely refused. Market orders reach beyond the price band."""
        order = self._taker()
        if self.character == "large quantities":
            order = order._replace(quantity=Number(self.numbers.choice((1, 2**55, 2**57, 2**59)), 0))
        passive = self._price(self._instruments[order.symbol], order.side)
        changes = ({}, {"price": passive}, {"price": passive}, {"price": None, "order_type": OrderType.MARKET})
        return order._replace(**self.numbers.choice(changes))

    # Contracts.

    def _contract(self) -> AddInstrument:
        choice, middle = self.numbers.choice, self._middle_tick()
        like = self._instrument(choice(SYMBOLS))._replace(symbol=f"C{len(self._contracts)}", quote_asset=QUOTE)
        if self.character == "large quantities":  # Amounts have more decimals than quantities, or fewer than prices.
            like = like._replace(**choice(({}, _with_tick(Number(1, 1), "COIN"), _with_tick(Number(10, 1), QUOTE))))
        if self.character == "high prices":
            width, floor = choice((middle + 3, MAX_INTEGER)), choice((0, -middle))
        else:
            width, floor = middle + choice((2, 4, 8, middle, middle, 4 * middle)), choice((0, -middle, -1_000, 50))
        tick, decimals = like.tick_size
        contract = like._replace(
            floor_price=Number(floor * tick, decimals),
            cap_price=Number((floor + width) * tick, decimals),
            price_band=choice((like.price_band, Number(5, 1) if 100 < middle < 1_000 else None)),
            maker_fee=self._maker_fee(),
            taker_fee=choice(FEES),
            fee_account=choice((None, "alice")),
            title=choice((None, 'Will "José" win?')),
        )
        if self._level > 4 and len(self._contracts) % 2:
            mode = (
                None if contract.self_trade_prevention is SelfTradePrevention.NONE else contract.self_trade_prevention
            )
            contract = contract._replace(self_trades=SelfTrades.FORBIDDEN, self_trade_prevention=mode)
        self._contracts.append(contract.symbol)
        self._instruments[contract.symbol] = contract
        return contract

    def _odd_contract(self) -> AddInstrument:
        """It is refused."""
        like = self._instruments[self._contracts[-1]]._replace(symbol="NEW")
        changes = (
            *({name: None} for name in ("floor_price", "cap_price", "quote_asset")),
            *({"base_asset": "SHARE"}, {"quote_asset": "EUR"}, {"cap_price": like.floor_price}),
            *({"floor_price": Number(-MAX_INTEGER, 0), "cap_price": Number(5, 0)}, {"floor_price": Number(-1, 9)}),
        )
        return like._replace(**self.numbers.choice(changes))

    def _maker_fee(self) -> Number:
        fee = self.numbers.choice(FEES)
        return Number(fee.mantissa * self.numbers.choice((1, -1)), fee.decimals)

    def _price(self, instrument: AddInstrument, side: Side) -> Number:
        price, floor = super()._price(instrument, side), instrument.floor_price
        return price if floor is None else Number(price.mantissa + floor.mantissa, price.decimals)

    def _amount(self, order: NewOrder) -> Number:
        return Number(30, 0) if order.symbol in self._contracts else super()._amount(order)

    def _settle(self, symbol: str) -> Settle:
        instrument = self._instruments.get(symbol, self._instruments[SYMBOLS[0]])
        prices = (instrument.floor_price, instrument.cap_price, self._price(instrument, Side.BUY), None)
        return Settle(symbol, self.numbers.choice(prices) or self.numbers.choice(ODD_NUMBERS))

    def _limits(self, symbol: str) -> SetLimits:
        """Those of another instrument, or none."""
        other, zero = self._instrument(SYMBOLS[0])._replace(max_notional=Number(400, 0)), Number(0, 0)
        names = self.numbers.sample(SetLimits._fields[1:-2], self.numbers.choice((0, 1, 2, 4)))
        limits = {name: getattr(other, name) or (0 if name == "max_open_orders" else zero) for name in names}
        if self.character not in ("ordinary", "short memory", "low prices") and "max_notional" in limits:
            limits["max_notional"] = zero
        return SetLimits(symbol, **limits)

    # Schedules.

    def _schedule(self, symbol: str, time: int) -> SetSchedule:
        """Its phases begin soon, or at the times of night at which clocks change."""
        choice, now_s = self.numbers.choice, time // SECOND_NS
        offsets = self._offsets if self.numbers.random() < 0.7 else self._invented_offsets(now_s)
        local_s = now_s + [offsets[0], *(offset for offset in offsets if offset.from_s <= now_s)][-1].offset_s
        soon = [(local_s + ahead_s) % DAY_S for ahead_s in (-1, 0, 1, 2, 5, 30, 900, 2 * HOUR_S)]
        at_night = [int(hours * HOUR_S) for hours in (0, 0, 0, 0.5, 1.75, 2, 2.5, 3, 23.5)]
        starts = sorted(set(self.numbers.sample(soon + at_night, choice((0, 1, 2, 3, 5, 8)))))
        if self._level > 4 and starts and now_s % 2:  # The day passes midnight.
            first = now_s // 2 % len(starts)
            starts = starts[first:] + starts[:first]
        holidays = tuple(max(0, min(local_s // DAY_S + ahead, LAST_DAY)) for ahead in (choice((0, 1, 2)), 4))
        end_time = min(choice((now_s * SECOND_NS, time)) + choice((2, 30, DAY_S)) * SECOND_NS, MAX_INTEGER)
        schedule = SetSchedule(
            symbol,
            self._zone,
            self._perhaps(tuple(self.numbers.sample(tuple(Weekday), 5)), 0.3),
            self._perhaps(holidays, 0.3),
            tuple(Phase(at, *self._one_of(PHASE_KINDS)) for at in starts) or None,
            choice((None, 1, 2, 600)),
            self._perhaps(end_time, 0.15 if symbol in self._contracts else 0.01),
            offsets,
            self._not_after(time),
        )
        return schedule._replace(**choice(ODD_SCHEDULES)) if self.numbers.random() < 0.15 else schedule

    def _invented_offsets(self, now_s: int) -> tuple[Offset, ...]:
        """The clocks change several times within minutes, by seconds or by more than a day."""
        starts = sorted({min(now_s + self.numbers.choice((0, 1, 3, 11, 700)), LAST_OFFSET_FROM_S) for _ in range(4)})
        return tuple(Offset(start, self.numbers.choice((0, 2, -3, HOUR_S, 64_800, -64_800))) for start in starts)


def _with_tick(tick: Number, quote_asset: str) -> dict[str, object]:
    return {"price_decimals": tick.decimals, "tick_size": tick, "quote_asset": quote_asset}
