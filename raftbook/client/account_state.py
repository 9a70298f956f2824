"""An account's open orders, fills and busts, built from the channel `orders` and from the history. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from decimal import Context, Decimal
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from raftbook.client.documents import Fill, Order, Report

_EXACT: Final = Context(prec=60)
"""The program's own context might round."""
_IN_FEED: Final = ("order_", "trade", "cancel_", "replace_", "list_", "mass_", "fill_")
"""The prefixes of the events that the channel `orders` carries."""
_OF_EVENTS: Final = {"event", "sequence", "log_index", "timestamp", "reason", "duplicate", "prevented_by_order_id"}
_NOT_IN_ORDERS: Final = _OF_EVENTS | {"average_price", "visible_quantity", "trigger_price", "maker_fee", "taker_fee"}


class AccountView(NamedTuple):
    """An account at one log index. A view never changes, so its parts always agree."""

    orders: list[Order]
    """The live orders, oldest first, without `average_price`, `visible_quantity`, `trigger_price` and fee rates."""
    fills: list[Fill]
    """The fills since the previous view, oldest first. Each comes once, and without `corrected` or `refunded`."""
    busts: list[Fill]
    """The fills of this loop that the operator has busted since the previous view. Each comes once."""
    net_bought: dict[str, Decimal]
    """By symbol, the quantity bought less that sold in this loop's fills, without busted ones. The default is 0."""
    log_index: int
    """The view has all fills up to this index. Pass it as `from_sequence` to continue after it."""
    is_stale: bool
    """If true, do not trade: the view or a book may be out of date, or `cancel_after` could not be renewed."""


class AccountState:
    """Counts the fills after log index `start`. Without one, it starts at the first snapshot."""

    def __init__(self, account: str, start: int | None) -> None:
        self.account, self.start = account, start
        self.index = self.due_index = start or 0
        """A current view must have reached `due_index`, where the account is known to have changed."""
        self.due_sequences: dict[str, int] = {}
        """By symbol, the sequence at which an order last ended. An older book would show it as another's order."""
        self.ended_in_gap: set[int] = set()
        """The ids of the orders that the last snapshot has dropped. Their sequences are unknown."""
        self._confirmed_index = 0
        self.version = 0
        """Counts the changes. A rejection is no change, or a program would repeat a refused order at full speed."""
        self.quote_assets: dict[str, str] = {}
        """By symbol. `update` needs it for a trade with a fee, which is in the quote asset unless it names another."""
        self._orders: dict[int, Any] = {}
        self._fills: list[Fill] = []
        self._busts: list[Fill] = []
        self._busted: set[tuple[int, int]] = set()
        self._net_bought = defaultdict[str, Decimal](Decimal)

    def take_view(self, *, is_stale: bool) -> AccountView:
        fills, busts, self._fills, self._busts = self._fills, self._busts, [], []
        orders = [order.copy() for order in self._orders.values()]
        return AccountView(orders, fills, busts, self._net_bought.copy(), self.index, is_stale)

    def expect(self, report: Report) -> None:
        """Notes that the feed will bring this report's events. They are applied only then, and so only once."""
        for event in report["events"]:
            accounts = event.get("account"), event.get("maker_account"), event.get("taker_account")
            if self.account in accounts and event["event"].startswith(_IN_FEED):
                self.due_index = max(self.due_index, event["log_index"])

    def confirm(self, index: int, orders: Iterable[Order], last_fills: Iterable[Fill]) -> None:
        """Takes reads from `index` or later. If they show nothing new, the state holds for `index` too."""
        is_same = [*self._orders.values()] == [_without(order, _NOT_IN_ORDERS) for order in orders]
        if is_same and all(fill["log_index"] <= self.index for fill in last_fills):
            self._confirmed_index = index

    def has_reached(self, index: int) -> bool:
        return index <= max(self.index, self._confirmed_index)

    def reset(self, index: int, orders: Iterable[Order], history: Sequence[Fill]) -> None:
        """Applies a snapshot. `history` has at least the missed and the busted fills up to `index`, oldest first."""
        self.start = index if self.start is None else self.start
        before, self._orders = self._orders, {order["order_id"]: _without(order, _NOT_IN_ORDERS) for order in orders}
        self.ended_in_gap = before.keys() - self._orders.keys()
        self.version += 1
        for fill in history:
            if fill["log_index"] > self.index:
                self._count(fill)
        self.update(index, (), history)

    def update(self, index: int, events: Iterable[Any], history: Iterable[Fill]) -> None:
        """Applies the events of one log entry. `history` has at least the fills that it has busted."""
        assert index >= self.index, "an older message would repeat fills"
        self.index = index
        for event in events:
            if event["event"] == "trade":
                for role in ("maker", "taker"):  # The account may be on both sides.
                    if event.get(f"{role}_account") == self.account:
                        self._apply_trade(event, role)
            elif "leaves_quantity" in event and not event.get("duplicate"):
                self._apply_order(event)
        for fill in history:
            if fill.get("corrected") and (name := (fill["trade_id"], fill["order_id"])) not in self._busted:
                self._busted.add(name)
                self._count(fill, is_bust=True)

    def _apply_order(self, event: Any) -> None:
        self.version += 1
        if event["status"] in ("open", "untriggered", "inactive"):
            self._orders[event["order_id"]] = _without(event, _NOT_IN_ORDERS)
        elif self._orders.pop(event["order_id"], None) is not None:
            self.due_sequences[event["symbol"]] = event["sequence"]
        elif self._fills and self._fills[-1]["order_id"] == event["order_id"]:
            # An order for an amount has emptied the book. It has no leaves, but ends as canceled.
            self._fills[-1].pop("closes_order", None)

    def _apply_trade(self, trade: Any, role: str) -> None:
        order = dict(self._orders[trade[f"{role}_order_id"]])
        fill = {name: trade[name] for name in ("trade_id", "log_index", "timestamp", "symbol")}
        fill |= {name: order[name] for name in ("account", "order_id", "client_order_id", "side")}
        fill |= {"price": trade["price"], "quantity": trade["quantity"], "liquidity": role}
        if f"{role}_fee" in trade:
            fill["fee_asset"] = self.quote_assets[trade["symbol"]]
        names = ("fee", "fee_asset", "closed_quantity")
        fill |= {name: trade[f"{role}_{name}"] for name in names if f"{role}_{name}" in trade}
        if trade.get("auction"):
            fill["auction"] = True
        for name, factor in (("filled_quantity", "1"), ("leaves_quantity", "-1"), ("notional", trade["price"])):
            order[name] = f"{_EXACT.fma(Decimal(trade['quantity']), Decimal(factor), Decimal(order[name])):f}"
        if Decimal(order["leaves_quantity"]):
            self._orders[order["order_id"]] = order
        else:
            del self._orders[order["order_id"]]
            fill["closes_order"], self.due_sequences[trade["symbol"]] = True, trade["sequence"]
        self._count(fill)

    def _count(self, fill: Any, *, is_bust: bool = False) -> None:
        symbol, sign = fill["symbol"], -1 if (fill["side"] == "buy") == is_bust else 1
        self._net_bought[symbol] = _EXACT.fma(Decimal(fill["quantity"]), sign, self._net_bought[symbol])
        (self._busts if is_bust else self._fills).append(_without(fill, {"corrected", "refunded"}))
        self.version += 1


def _without(fields: Any, names: set[str]) -> Any:
    return {name: value for name, value in fields.items() if name not in names}
