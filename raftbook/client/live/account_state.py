"""An account's open orders, fills, busts and money, built from its channels and from the history. Pure."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from decimal import Context, Decimal
from typing import Any, Final, NamedTuple

from raftbook.client.policy.outcomes import accounts_in
lazy from raftbook.client.values.documents import Balance, Fill, Instrument, Order, Position, Report

_EXACT: Final = Context(prec=60)
"""The context for decimal arithmetic. The program's own context might round."""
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
    """The fills of this `watch` loop that the operator has busted since the previous view. Each comes once."""
    net_bought: dict[str, Decimal]
    """The quantity bought minus that sold in this `watch` loop, by symbol; 0 if none. Busted fills do not count."""
    log_index: int
    """The view has all fills up to this index. Pass it as `from_sequence` to continue after it."""
    is_stale: bool
    """If true, do not trade: the view or a book may be out of date, or `cancel_after` could not be renewed."""

    @property
    def balances(self) -> list[Balance]:
        """With `money=True`: the venue's balances of the account. They may be newer than `log_index`."""
        return self._money("balances")

    @property
    def positions(self) -> list[Position]:
        """With `money=True`: the venue's positions of the account in contracts. They may be newer than `log_index`."""
        return self._money("positions")

    def _money(self, channel: str) -> list[Any]:
        if not isinstance(self, _MoneyView):
            raise AttributeError(f"a view has {channel} only with watch(money=True)")  # noqa: TRY004 (for hasattr)
        return self.rows[channel]


class _MoneyView(AccountView):
    """Keeps the money outside the tuple, since programs unpack its six fields."""

    rows: dict[str, list[Any]]


class Money:
    """The newest snapshot of the channel `balances` or `positions`.

    It is up to date once its log index, `index`, has reached `due_index`, that of the last known change.
    """

    def __init__(self) -> None:
        self.rows: list[Any] = []
        self.index, self.due_index, self.version = -1, 0, 0

    def take(self, index: int, rows: list[Any]) -> None:
        """Applies a snapshot, unless it is older than the current one.

        If only the `value` or `profit` of a position has changed, `version` stays the same.
        """
        if index >= self.index:
            before, after = ([_without(row, {"value", "profit"}) for row in one] for one in (self.rows, rows))
            self.rows, self.index, self.version = rows, index, self.version + (before != after)


class AccountState:
    """The state of one account. It counts the fills after log index `start`, or else after the first snapshot."""

    def __init__(self, account: str, start: int | None, *, has_money: bool = False) -> None:
        self.account, self.start = account, start
        self.money = {"balances": Money(), "positions": Money()} if has_money else {}
        self.index = self.due_index = start or 0
        """`due_index` is the log index of the account's last known change. A current view must have reached it."""
        self.due_sequences: dict[str, int] = {}
        """For each symbol, the book's sequence at which an order of this account last ended.

        A book with a lower sequence still shows that order, which would look like another trader's.
        """
        self.ended_in_gap: set[int] = set()
        """The ids of the orders that ended unseen: the last snapshot no longer had them.

        The book's sequences at which they ended are unknown.
        """
        self.settled_index = self._confirmed_index = 0
        """`Outcomes` raises `settled_index` when an unknown outcome of this account has become known."""
        self.wake: Callable[[], None] = lambda: None
        self.version = 0
        """Counts the changes of the account. A change wakes the `watch` loop.

        A rejected order does not count, or the program would wake and repeat that order at full speed.
        """
        self.instruments: dict[str, Instrument] = {}
        """The instruments by symbol. Before `update`, the caller must add those that `needed_symbols` names."""
        self._orders: dict[int, Any] = {}
        self._fills: list[Fill] = []
        self._busts: list[Fill] = []
        self._busted: set[tuple[int, int]] = set()
        self._net_bought = defaultdict[str, Decimal](Decimal)

    def take_view(self, *, is_stale: bool) -> AccountView:
        fills, busts, self._fills, self._busts = self._fills, self._busts, [], []
        orders = [order.copy() for order in self._orders.values()]
        view = AccountView(orders, fills, busts, self._net_bought.copy(), self.index, is_stale)
        if self.money:
            view = _MoneyView(*view)
            view.rows = {channel: [row.copy() for row in money.rows] for channel, money in self.money.items()}
        return view

    def needed_symbols(self, events: Iterable[Any]) -> set[str]:
        """Returns the symbols whose instruments `update` needs, to find a fee's asset or see whether money moved."""
        names = {"maker_fee", "taker_fee", "leaves_quantity", "trade_id"} if self.money else {"maker_fee", "taker_fee"}
        return {event["symbol"] for event in events if not names.isdisjoint(event)}

    def _expect_money(self, index: int, *, of_positions: bool) -> None:
        for channel, money in self.money.items():
            if of_positions or channel == "balances":
                money.due_index = max(money.due_index, index)

    def expect(self, report: Report) -> None:
        """Notes the log index that the feed must reach to include this report's events. Does not apply them."""
        for event in report["events"]:
            accounts = accounts_in(event)
            if self.account in accounts and event["event"].startswith(_IN_FEED):
                self.due_index = max(self.due_index, event["log_index"])
            elif self.account in accounts and "log_index" in event:  # For example, a deposit.
                self._expect_money(event["log_index"], of_positions="symbol" in event)

    def confirm(self, index: int, orders: Iterable[Order], last_fills: Iterable[Fill]) -> None:
        """Marks the state as current at `index`, if it agrees with the orders and fills read at `index` or later."""
        is_same = [*self._orders.values()] == [_without(order, _NOT_IN_ORDERS) for order in orders]
        if is_same and all(fill["log_index"] <= self.index for fill in last_fills):
            self._confirmed_index = index

    def has_reached(self, index: int) -> bool:
        return index <= max(self.index, self._confirmed_index)

    def reset(self, index: int, orders: Iterable[Order], history: Sequence[Fill]) -> None:
        """Applies a snapshot of the open orders, taken at log index `index`.

        `history` lists fills, oldest first. It must include every fill up to `index` that was missed or busted.
        """
        self.start = index if self.start is None else self.start
        before, self._orders = self._orders, {order["order_id"]: _without(order, _NOT_IN_ORDERS) for order in orders}
        self.ended_in_gap = before.keys() - self._orders.keys()
        self.version += 1
        self._expect_money(index, of_positions=True)
        for fill in history:
            if fill["log_index"] > self.index:
                self._count(fill)
        self.update(index, (), history)

    def update(self, index: int, events: Iterable[Any], history: Iterable[Fill], *, has_busts: bool = False) -> None:
        """Applies the events of one log entry. `history` must include every fill that this entry has busted."""
        assert index >= self.index, "an older message would repeat fills"
        self.index = index
        if has_busts:  # A bust moves money, even if its fill is older than this `watch` loop.
            self._expect_money(index, of_positions=True)
        for event in events:
            market = self.instruments[event["symbol"]] if self.money and self.needed_symbols([event]) else ()
            if "quote_asset" in market:
                self._expect_money(index, of_positions="cap_price" in market and event["event"] == "trade")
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
            # An order for an amount of money has emptied the book. It has no open quantity, but it ends as canceled, so
            # its last fill did not close it.
            self._fills[-1].pop("closes_order", None)

    def _apply_trade(self, trade: Any, role: str) -> None:
        order = dict(self._orders[trade[f"{role}_order_id"]])
        fill = {name: trade[name] for name in ("trade_id", "log_index", "timestamp", "symbol")}
        fill |= {name: order[name] for name in ("account", "order_id", "client_order_id", "side")}
        fill |= {"price": trade["price"], "quantity": trade["quantity"], "liquidity": role}
        if f"{role}_fee" in trade:
            fill["fee_asset"] = self.instruments[trade["symbol"]]["quote_asset"]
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
