"""What happens around an account: trades of others, and the events that it hears."""

from typing import TYPE_CHECKING

import pytest

from raftbook.extras.binance.account_events import AccountEvents
from raftbook.extras.binance.common.calls import number
from raftbook.serving.server.formats.slices import Slices
from raftbook.vocabulary.commands import Deposit, NewOrder
from raftbook.vocabulary.types import Number, OrderType, Side, TimeInForce

if TYPE_CHECKING:
    from collections.abc import Iterable

    from tests.support.memory_node import MemoryNode


def deposit(service: MemoryNode, account: str, asset: str, amount: int) -> None:
    service.execute(Deposit(account, asset, Number(amount, 0), f"{asset}{service.taken}"))


def trade_at(service: MemoryNode, price: str) -> None:
    """Another account buys one COIN from itself. The price must be between those of the book."""
    deposit(service, "other", "COIN", 1)
    deposit(service, "other", "USD", 100)
    terms = OrderType.LIMIT, TimeInForce.GTC, number(price), Number(1, 0)
    service.execute(*(NewOrder("SPOT", "other", f"{side.label}{service.taken}", side, *terms) for side in Side))


def fields(documents: Iterable[dict], names: str) -> list[tuple]:
    return [tuple(map(document.get, names.split())) for document in documents]


class Listener:
    """A subscription to the events of an account, without a connection."""

    def __init__(self, service: MemoryNode, events: AccountEvents, position: int) -> None:
        self.events = events
        self._feed, self._position = service.feed, position

    def new(self, *, with_balances: bool = False) -> list[dict]:
        """The events since the last call."""
        events = [message["event"] for message in self.events.messages_after(self._feed, self._position)]
        self._position = self._feed.index
        return [event for event in events if with_balances or event["e"] in ("executionReport", "listStatus")]


async def listen(service: MemoryNode, account: str) -> Listener:
    events = AccountEvents(account, 0, pytest.fail)
    return Listener(service, events, await events.begin(service, Slices(), ""))
