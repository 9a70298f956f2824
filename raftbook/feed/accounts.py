"""Which events concern an account, and how it may see them: another account's part in a trade is not told.

This is about orders. What accounts have changes with trades and orders as well, but is told by itself.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping

from raftbook.json_format import Json, event_to_json
from raftbook.vocabulary.commands import CancelAll, CancelOrder, NewOrder, ReplaceOrder
from raftbook.vocabulary.events import AccountEvent, Event, MassCanceled, OrderEvent, Rejection, Trade, TransferEvent
from raftbook.vocabulary.records import Instrument


def events_by_account(events: Iterable[Event]) -> dict[str, list[Event]]:
    """Every event under each account that it concerns, in their order. O(events)."""
    found: dict[str, list[Event]] = defaultdict(list)
    for event in events:
        for account in _accounts_of(event):
            found[account].append(event)
    return found


def _accounts_of(event: Event) -> tuple[str, ...]:
    if isinstance(event, OrderEvent):
        return (event.order.account,)
    if isinstance(event, Trade):
        maker, taker = event.maker_account, event.taker_account
        return (maker,) if maker == taker else (maker, taker)
    if isinstance(event, Rejection):
        command = event.command
        return (command.account,) if isinstance(command, NewOrder | CancelOrder | CancelAll | ReplaceOrder) else ()
    if isinstance(event, MassCanceled):
        return (event.account,)
    return ()


def accounts_with_money(events: Iterable[Event], instruments: Mapping[str, Instrument]) -> set[str | None]:
    """The accounts whose balances may have changed. O(events)."""
    found: set[str | None] = set()
    for event in events:
        if isinstance(event, TransferEvent):
            found |= {event.account, event.to_account}
        elif isinstance(event, AccountEvent):
            found.add(event.account.account)
        elif isinstance(event, OrderEvent | Trade):
            fee_account = instruments[event.symbol].fee_account
            if fee_account is not None:
                found.update(_accounts_of(event))
                if isinstance(event, Trade):
                    found.add(fee_account)
    return found


def concerns_symbol(event: Event, symbol: str) -> bool:
    """An event without a symbol concerns every symbol: a cancel of everything, or a refused command that named none."""
    return getattr(event, "symbol", None) in (symbol, None)


def account_event_to_json(event: Event, account: str, instruments: Mapping[str, Instrument]) -> Json:
    """The event as `account` may see it."""
    json = event_to_json(event, instruments)
    if isinstance(event, Trade):
        for role, owner in (("maker", event.maker_account), ("taker", event.taker_account)):
            if owner != account:
                del json[f"{role}_account"]
                del json[f"{role}_client_order_id"]
                json.pop(f"{role}_fee", None)
    return json
