"""Decides which accounts an event belongs to, and what others may see of it. Feeds and reports both use it.

An event type that is not listed here belongs to no account and is not public. Only a key for all accounts sees it.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from raftbook.formats.json import Json, event_to_json
from raftbook.vocabulary.commands import CancelAll, CancelOrder, NewList, NewOrder, ReplaceOrder
from raftbook.vocabulary.events import (
    AccountEvent,
    AccountLimitsEvent,
    AssetEvent,
    AuctionEvent,
    BookCleared,
    Event,
    FeesEvent,
    FillCorrection,
    HoldEvent,
    InstrumentEvent,
    LevelEvent,
    MassCanceled,
    MovementEvent,
    NodeEvent,
    OrderEvent,
    PositionEvent,
    QuestionEvent,
    Rejection,
    ScheduleEvent,
    SessionEvent,
    SettlementEvent,
    Ticked,
    Trade,
    TradeBroken,
    TransferEvent,
    TransferListEvent,
)
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import EventKind

_PRIVATE: Final = ("account", "client_order_id", "fee", "fee_asset", "closed_quantity")
_MAKER: Final = {f"maker_{name}": None for name in _PRIVATE}
_TAKER: Final = {f"taker_{name}": None for name in _PRIVATE}
_PUBLIC: Final = (
    Trade,
    TradeBroken,
    InstrumentEvent,
    AuctionEvent,
    ScheduleEvent,
    SettlementEvent,
    BookCleared,
    Ticked,
    LevelEvent,
    NodeEvent,
    AssetEvent,
    QuestionEvent,
)
_OfOneAccount = (
    MassCanceled
    | TransferEvent
    | TransferListEvent
    | FeesEvent
    | PositionEvent
    | AccountLimitsEvent
    | FillCorrection
    | MovementEvent
)
OF_ADJUSTMENTS: Final = (FillCorrection, MovementEvent)
"""The event types that inform an account of a correction or a dividend."""
_ABOUT_ORDERS: Final = (OrderEvent, Trade, MassCanceled, *OF_ADJUSTMENTS)


def accounts_of(event: Event) -> tuple[str, ...]:
    if isinstance(event, OrderEvent):
        return (event.order.account,)
    if isinstance(event, Trade):
        maker, taker = event.maker_account, event.taker_account
        return (maker,) if maker == taker else (maker, taker)
    account = None
    if isinstance(event, _OfOneAccount):
        account = event.account
    elif isinstance(event, AccountEvent):
        account = event.account.account
    elif isinstance(event, HoldEvent):
        account = event.hold.account
    elif isinstance(event, SessionEvent):
        account = event.session.account
    elif isinstance(event, Rejection):
        account = getattr(event.command, "account", None)
    return (account,) if isinstance(account, str) else ()


def is_public(event: Event) -> bool:
    """Whether everybody may see the event. For a trade, only the fields that `without_others` keeps are public."""
    if isinstance(event, FeesEvent | AccountLimitsEvent | Rejection):
        return not accounts_of(event) and event.kind is not EventKind.ADJUSTMENT_REJECTED
    return isinstance(event, _PUBLIC)


def without_others[EventT: Event](event: EventT, is_own: Callable[[str], bool]) -> EventT:
    """Returns the event without other accounts' private data.

    In a trade, the private fields of a side become None unless `is_own` accepts its account. JSON omits such fields.
    """
    if isinstance(event, Trade):
        hidden = {**({} if is_own(event.maker_account) else _MAKER), **({} if is_own(event.taker_account) else _TAKER)}
        return replace(event, **hidden)
    return event


def events_by_account(events: Iterable[Event]) -> dict[str, list[Event]]:
    """Groups the events of orders and adjustments by each account that they concern, keeping the order. O(events)."""
    found: dict[str, list[Event]] = defaultdict(list)
    for event in filter(_is_about_orders, events):
        for account in accounts_of(event):
            found[account].append(event)
    return found


def _is_about_orders(event: Event) -> bool:
    if isinstance(event, Rejection):
        return isinstance(event.command, NewOrder | NewList | CancelOrder | CancelAll | ReplaceOrder)
    return isinstance(event, _ABOUT_ORDERS)


def concerns_symbol(event: Event, symbol: str) -> bool:
    """Whether the event concerns `symbol`.

    An event without a symbol, such as a cancel of all orders, concerns every symbol. A dividend concerns none.
    """
    if isinstance(event, MovementEvent):
        return event.symbol == symbol
    return getattr(event, "symbol", None) in (symbol, None)


def account_event_to_json(event: Event, account: str, instruments: Mapping[str, Instrument]) -> Json:
    """The event as `account` may see it."""
    return event_to_json(without_others(event, lambda owner: owner == account), instruments)
