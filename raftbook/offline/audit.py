"""Follows the money through a log: what came in, what went out, what every account has, and which trade moved what.

An audit keeps books of its own. It reads only the events, and adds up what they say, without the engine's settlement.
After each entry, it compares its books with the balances of the exchange. So it holds the exchange to its promises:

- Over all accounts, the balances of an asset add up to its deposits minus its withdrawals.
- No account has less than nothing free.
- No accepted order ends because money is missing.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from raftbook.history.money.movements import FEE, Change, changes_by_trade, changes_by_transfer
from raftbook.json_format import Json, decimal_text, record_to_json
from raftbook.vocabulary.events import AssetEvent, OrderEvent, Trade, TransferEvent
from raftbook.vocabulary.types import EventKind, Reason, TransferType

if TYPE_CHECKING:
    from raftbook.engine import Exchange
    from raftbook.vocabulary.execution import Execution
    from raftbook.vocabulary.records import AssetRecord


class Movement(NamedTuple):
    """An account got `amount` of an asset, or paid it if that is negative. Afterwards it had `balance`.

    `cause` is `deposit`, `withdraw`, `transfer`, `trade` or `fee`. The first three have a `reference`, the others the
    `trade_id` and `symbol` of the trade.
    """

    log_index: int
    timestamp: int
    account: str
    asset: str
    amount: int
    balance: int
    cause: str
    reference: str | None = None
    trade_id: int | None = None
    symbol: str | None = None


class Audit:
    """Begins with the balances that the exchange has now. `problems` has a sentence for each broken promise.

    `flows` say of each asset how much there was `at_first`, and the `deposits`, `withdrawals` and `fees` since then.
    """

    def __init__(self, exchange: Exchange) -> None:
        self.flows: defaultdict[str, Counter[str]] = defaultdict(Counter)
        self.order_count = 0
        self.trade_count = 0
        self.problems: list[str] = []
        self._exchange = exchange
        self._balances: dict[str, dict[str, int]] = {}
        self._movements: list[Movement] = []
        for account, asset, balance, *_ in exchange.balances():
            self._balances.setdefault(account, {})[asset] = balance.mantissa
            self.flows[asset]["at_first"] += balance.mantissa

    def follow(self, executions: Iterable[Execution]) -> list[Movement]:
        """Takes the executions of an entry, right after the exchange. Returns what they moved. O(events)."""
        self._movements = []
        accounts: dict[str, None] = {}
        for event in (event for execution in executions for event in execution.events):
            if isinstance(event, OrderEvent):
                accounts[event.order.account] = None
                self.order_count += event.kind is EventKind.ORDER_ACCEPTED and not event.duplicate
                if event.reason is Reason.INSUFFICIENT_FUNDS:
                    self.problems.append(f"order {event.order.order_id} ended because money was missing")
            elif isinstance(event, Trade):
                self._trade(event)
            elif isinstance(event, TransferEvent) and not event.duplicate:
                self._transfer(event)
            elif isinstance(event, AssetEvent):
                self.flows.pop(event.asset.asset, None)  # With other decimals, its sums begin again.
        for account in accounts | dict.fromkeys(movement.account for movement in self._movements):
            self._compare(account)
        return self._movements

    def finish(self) -> None:
        """Compares all balances, and adds them up. O(balances)."""
        for account in dict.fromkeys([*self._balances, *(balance.account for balance in self._exchange.balances())]):
            self._compare(account)
        for asset in self._exchange.assets:
            flow = self.flows[asset]
            total = sum(balances.get(asset, 0) for balances in self._balances.values())
            if total != flow["at_first"] + flow["deposits"] - flow["withdrawals"]:
                self.problems.append(f"the balances of {asset} are not its deposits minus its withdrawals")

    def _trade(self, trade: Trade) -> None:
        self.trade_count += 1
        for change in changes_by_trade(trade, self._exchange.instruments[trade.symbol], self._exchange.assets):
            self._move(trade, change)
            if change.cause == FEE and change.order_id is None:
                self.flows[change.asset]["fees"] += change.amount.mantissa

    def _transfer(self, event: TransferEvent) -> None:
        for change in changes_by_transfer(event):
            self._move(event, change)
        if event.op is not TransferType.TRANSFER:
            flow = "deposits" if event.op is TransferType.DEPOSIT else "withdrawals"
            self.flows[event.asset][flow] += event.amount.mantissa

    def _move(self, event: Trade | TransferEvent, change: Change) -> None:
        account, asset, amount = change.account, change.asset, change.amount.mantissa
        balances = self._balances.setdefault(account, {})
        balances[asset] = balances.get(asset, 0) + amount
        place = (event.log_index, event.timestamp, account, asset, amount, balances[asset], change.cause)
        if isinstance(event, Trade):
            self._movements.append(Movement(*place, trade_id=event.trade_id, symbol=event.symbol))
        else:
            self._movements.append(Movement(*place, reference=event.reference))

    def _compare(self, account: str) -> None:
        """Compares the account's balances with what the events say. Each difference is a problem only once."""
        own = {asset: amount for asset, amount in self._balances.get(account, {}).items() if amount}
        found = {balance.asset: balance for balance in self._exchange.balances(account)}
        index = self._exchange.log_index
        for asset, balance in found.items():
            if balance.free.mantissa < 0:
                self.problems.append(f"after entry {index}, {account} has less than nothing free of {asset}")
        amounts = {asset: balance.balance.mantissa for asset, balance in found.items() if balance.balance.mantissa}
        if amounts != own:
            self.problems.append(f"after entry {index}, {account} has {amounts}, but the events say {own}")
            self._balances[account] = amounts


def movement_to_json(movement: Movement, assets: Mapping[str, AssetRecord]) -> Json:
    """Amounts are decimal strings. Fields that are not set are left out."""
    decimals = assets[movement.asset].decimals
    amounts = {name: decimal_text(getattr(movement, name), decimals) for name in ("amount", "balance")}
    return {name: value for name, value in (movement._asdict() | amounts).items() if value is not None}


def audit_to_json(audit: Audit, exchange: Exchange) -> Json:
    """What the audit found up to now: for each asset, `balances` is `at_first` + `deposits` - `withdrawals`."""
    assets = []
    for asset, (_, decimals) in exchange.assets.items():
        balances = sum(balance.balance.mantissa for balance in exchange.balances(asset=asset))
        amounts = {**audit.flows[asset], "balances": balances}
        names = ("at_first", "deposits", "withdrawals", "balances", "fees")
        assets.append({"asset": asset} | {name: decimal_text(amounts.get(name, 0), decimals) for name in names})
    return {
        "orders": audit.order_count,
        "trades": audit.trade_count,
        "assets": assets,
        "balances": [record_to_json(balance) for balance in exchange.balances()],
        "problems": audit.problems,
    }
