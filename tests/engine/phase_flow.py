"""Sends each type of order, alone and at each place of a list, in each phase of trading.

The types and the places are drawn evenly, the phase changes often, and half of the prices cross the middle.
"""

from collections import Counter
from itertools import count, product
from typing import TYPE_CHECKING, Final

from raftbook.engine import (
    AddAsset,
    AddInstrument,
    CancelAll,
    CancelOrder,
    Deposit,
    EventKind,
    ListType,
    NewList,
    NewOrder,
    Number,
    OrderEvent,
    OrderStatus,
    OrderType,
    Peg,
    RaiseLevel,
    Rejection,
    ReplaceOrder,
    SelfTradePrevention,
    SelfTrades,
    SetStatus,
    Side,
    TimeInForce,
    TradingStatus,
    Uncross,
)
from raftbook.vocabulary.commands import NO_QUANTITY
from raftbook.vocabulary.types import CLEARING_LEVEL, DAY_NS
from tests.engine.dense_flow import ACCOUNTS

if TYPE_CHECKING:
    from collections.abc import Iterable
    from random import Random

    from raftbook.engine import Command, Exchange, Execution, OrderState

TRADING, AUCTION = TradingStatus.TRADING, TradingStatus.AUCTION
HALTED, CLOSED, ENDED = TradingStatus.HALTED, TradingStatus.CLOSED, TradingStatus.ENDED
MIDDLE: Final = 100
ONE: Final = Number(1, 0)

RESTING: Final = ("gtc", "day", "gtd", "iceberg", "post-only")
STOPS: Final = ("stop", "stop-limit", "stop-limit ioc", "trailing stop")
EXITS: Final = (*RESTING, *STOPS, "ioc", "market")
TYPES: Final = (*EXITS, "fok", "pegged", "market by amount")
PLACES: Final = {
    "single": TYPES,
    "oco": (*RESTING, *STOPS, "ioc", "fok", "pegged"),
    "oto entry": TYPES,
    "oto exit": EXITS,
    "otoco entry": TYPES,
    "otoco exit": (*RESTING, *STOPS, "ioc"),
}
"""The types that each place allows."""

_LIVE, _PAUSED = (TRADING.label, AUCTION.label), (HALTED.label, CLOSED.label)
OF_PHASES: Final = (
    *(
        f"{name} as {place}: sent in {phase.label}"
        for place, names in PLACES.items()
        for name, phase in product(names, TradingStatus)
    ),
    *(
        f"{name} as {place}: activated in {phase}"
        for place in ("oto exit", "otoco exit")
        for name, phase in product(PLACES[place], _LIVE)
    ),
    *(f"{name}: activated across the book in {phase}" for name, phase in product((*RESTING, "ioc"), _LIVE)),
    *(f"cancel of all: sent in {phase.label}" for phase in TradingStatus),
    *(f"{name}: triggered in {phase}" for name, phase in product(STOPS, _LIVE)),
    *(f"{place}: triggered in {phase}" for place, phase in product(PLACES, _LIVE)),
    *(
        f"{name}: {action} in {phase}"
        for name in (*RESTING, *STOPS, "pegged", *PLACES)
        for action, phase in product(("replace sent", "cancel sent"), (*_LIVE, *_PAUSED))
    ),
)
"""The pairs that can occur, as `PhaseFlow.reached` names them."""


class PhaseFlow:
    """Draws one command at a time, for one instrument after the other. `reached` counts the pairs."""

    def __init__(self, numbers: Random, level: int) -> None:
        self.reached: Counter[str] = Counter()
        self._numbers, self._level = numbers, level
        self._names = count(1)
        self._symbol = ""
        self._kinds: dict[str, tuple[str, str]] = {}
        """The type and the place of each order, by client order id."""

    def begin(self) -> list[Command]:
        funds = [Deposit(name, asset, Number(10**6, 0), asset) for name in ACCOUNTS for asset in ("USD", "SHARE")]
        return [RaiseLevel(self._level), AddAsset("USD", 2), AddAsset("SHARE", 0), *funds, self._instrument()]

    def elapsed(self) -> int:
        return DAY_NS if self._numbers.random() < 0.005 else 1

    def command(self, exchange: Exchange) -> Command:
        choice, chance = self._numbers.choice, self._numbers.random
        self._exchange, self._phase = exchange, exchange.statuses[self._symbol]
        live = exchange.orders(None, self._symbol)
        self._waited = {one.order_id for one in live if one.status is OrderStatus.OPEN}
        if chance() < {TRADING: 0.07, AUCTION: 0.2}.get(self._phase, 0.15):
            return self._next_phase()
        if len(live) > 30 or chance() < 0.01:  # A small book keeps the oracle fast.
            return CancelAll(choice(ACCOUNTS), choice((None, self._symbol)))
        if live and chance() < (0.15 if self._phase in (TRADING, AUCTION) else 0.4):
            return self._change(choice((choice(live), min(live, key=self._changes_of_type))))
        return self._submission()

    def _instrument(self) -> AddInstrument:
        """It has no assets, is a spot market, or is a contract. A narrow band starts auctions in mid-command."""
        choice, self._symbol = self._numbers.choice, f"S{next(self._names)}"
        spot = {"base_asset": "SHARE", "quote_asset": "USD"}
        contract = {"quote_asset": "USD", "floor_price": Number(0, 0), "cap_price": Number(2 * MIDDLE, 0)}
        terms = choice(({}, spot, spot, contract)) | {"price_band": choice((None, None, Number(4, 0)))}
        terms |= {"max_open_orders": choice((None, None, None, 6)), "market_protection": choice((None, Number(2, 0)))}
        if self._level >= CLEARING_LEVEL and self._numbers.random() < 0.2:
            terms["self_trades"] = SelfTrades.FORBIDDEN
        else:
            terms["self_trade_prevention"] = choice((*[SelfTradePrevention.NONE] * 6, *SelfTradePrevention))
        return AddInstrument(self._symbol, 0, 0, ONE, ONE, **terms)

    def _next_phase(self) -> Command:
        """An uncross that stays in the auction, or closes it, lets exits and stops start in an auction."""
        choice = self._numbers.choice
        if self._phase is ENDED:
            return self._instrument()
        if self._phase is AUCTION and self._numbers.random() < 0.8:
            batches = [AUCTION] * 6 if self._level >= CLEARING_LEVEL else []
            return Uncross(self._symbol, choice((TRADING, TRADING, CLOSED, *batches)))
        return SetStatus(self._symbol, choice((*[TRADING, AUCTION] * 5, *[HALTED, HALTED, CLOSED, ENDED] * 2)))

    def _changes_of_type(self, order: OrderState) -> int:
        name, _ = self._kinds[order.client_order_id]
        return sum(self.reached[f"{name}: {action} sent in {self._phase.label}"] for action in ("replace", "cancel"))

    def _change(self, order: OrderState) -> Command:
        changes = [{"quantity": Number(self._numbers.randint(1, 4), 0)}]
        changes += [{name: self._price()} for name in ("price", "stop_price") if getattr(order, name) is not None]
        replace = ReplaceOrder(order.account, None, order.client_order_id, None, None)
        cancel = CancelOrder(order.account, None, order.client_order_id)
        return self._numbers.choice((cancel, replace._replace(**self._numbers.choice(changes))))

    def _submission(self) -> NewOrder | NewList:
        choice, kind = self._numbers.choice, self._numbers.choice((None, *ListType, ListType.OTO, ListType.OTOCO))
        names = self._symbol, choice(ACCOUNTS), "", choice(tuple(Side))
        like = NewOrder(*names, OrderType.LIMIT, TimeInForce.GTC, None, Number(choice((2, 2, 3, 4)), 0))
        if kind is None:
            return self._order(like, "single", choice((TYPES, TYPES, TYPES, ("pegged",))))  # Few pegged orders rest.
        if kind is ListType.OCO:
            orders = self._pair(like, "oco")
        else:
            entry = self._order(like, f"{kind.label} entry", choice((TYPES, ("gtc",))))
            like = like._replace(side=choice(tuple(Side)), quantity=choice((like.quantity, NO_QUANTITY)))
            exits = [self._order(like, "oto exit", EXITS)] if kind is ListType.OTO else self._pair(like, "otoco exit")
            orders = [entry, *exits]
        return NewList(like.symbol, like.account, f"l{next(self._names)}", kind, tuple(orders))

    def _pair(self, like: NewOrder, place: str) -> list[NewOrder]:
        return self._numbers.sample([self._order(like, place, STOPS), self._order(like, place, PLACES[place])], 2)

    def _order(self, like: NewOrder, place: str, types: tuple[str, ...]) -> NewOrder:
        choice, name = self._numbers.choice, self._numbers.choice(types)
        stop = {"order_type": OrderType.STOP, "stop_price": self._price()}
        market = {"order_type": OrderType.MARKET, "price": None}
        passive = Number(MIDDLE + (-3 if like.side is Side.BUY else 3), 0)
        trailing = {"price": None, "stop_price": choice((None, self._price())), "trailing_percent": ONE}
        amount = {"quantity": NO_QUANTITY, "spend" if like.side is Side.BUY else "proceeds": Number(2 * MIDDLE, 0)}
        terms = {
            "gtc": {},
            "day": {"time_in_force": TimeInForce.DAY},
            "gtd": {"time_in_force": TimeInForce.GTD, "expire_time": self._exchange.time + choice((10, 60))},
            "iceberg": {"display_quantity": ONE},
            "post-only": {"post_only": True},
            "ioc": {"time_in_force": TimeInForce.IOC},
            "fok": {"time_in_force": TimeInForce.FOK},
            "pegged": {"peg": choice((Peg.SAME_SIDE, *Peg)), "price": choice((None, passive))},
            "market": market,
            "market by amount": market | amount,
            "stop": stop | {"price": None},
            "stop-limit": stop | {"order_type": OrderType.STOP_LIMIT},
            "stop-limit ioc": stop | {"order_type": OrderType.STOP_LIMIT, "time_in_force": TimeInForce.IOC},
            "trailing stop": stop | trailing,
        }[name]
        price = self._price()
        if self._phase is AUCTION and place != "single" and self._numbers.random() < 0.5:
            price = Number(MIDDLE + (3 if like.side is Side.BUY else -3), 0)  # Entries fill, and their exits cross.
        order = like._replace(client_order_id=f"c{next(self._names)}", price=price)._replace(**terms)
        self._kinds[order.client_order_id] = name, place
        return order

    def _price(self) -> Number:
        return Number(MIDDLE + self._numbers.randint(-3, 3), 0)

    def count(self, command: Command, executions: Iterable[Execution]) -> None:
        """Counts what the last command has reached. A refusal counts only if the phase was its reason."""
        events, phase = [event for execution in executions for event in execution.events], self._phase
        if all(event.reason.value.startswith("instrument_") for event in events if isinstance(event, Rejection)):
            self._count_command(command, phase)
        for event in events:
            if event.kind is EventKind.STATUS_CHANGED:
                phase = event.status
            elif isinstance(event, OrderEvent):
                self._count_event(event, phase)

    def _count_command(self, command: Command, phase: TradingStatus) -> None:
        if isinstance(command, NewOrder | NewList):
            for order in getattr(command, "orders", [command]):
                name, place = self._kinds[order.client_order_id]
                self.reached[f"{name} as {place}: sent in {phase.label}"] += 1
        elif isinstance(command, CancelAll) and command.symbol is not None:
            self.reached[f"cancel of all: sent in {phase.label}"] += 1
        elif isinstance(command, ReplaceOrder | CancelOrder):
            action = "replace" if isinstance(command, ReplaceOrder) else "cancel"
            self.reached.update(
                f"{one}: {action} sent in {phase.label}" for one in self._kinds[command.client_order_id]
            )

    def _count_event(self, event: OrderEvent, phase: TradingStatus) -> None:
        order = event.order
        name, place = self._kinds[order.client_order_id]
        if event.kind is EventKind.ORDER_TRIGGERED:
            self.reached.update(f"{one}: triggered in {phase.label}" for one in (name, place))
        elif event.kind is EventKind.ORDER_ACTIVATED:
            self.reached[f"{name} as {place}: activated in {phase.label}"] += 1
            if _is_open(order, order.side) and self._crosses(order):
                self.reached[f"{name}: activated across the book in {phase.label}"] += 1

    def _crosses(self, order: OrderState) -> bool:
        """Whether its price reaches an order that was in the book before the last command, and still is."""
        sign, other_side = (1, Side.SELL) if order.side is Side.BUY else (-1, Side.BUY)
        waiting = [one for one in self._exchange.orders(None, self._symbol) if one.order_id in self._waited]
        return any(_is_open(one, other_side) and sign * (order.price - one.price) >= 0 for one in waiting)


def _is_open(order: OrderState, side: Side) -> bool:
    return order.status is OrderStatus.OPEN and order.side is side and order.price is not None
