"""Audits the money in a log: deposits, withdrawals, balances, and the cause of every change.

The audit computes its own balances from the events alone, without the engine's settlement code. After each entry, it
compares them with the exchange's balances. It checks these invariants:

- The balances of an asset and the collateral of its contracts add up to its deposits minus its withdrawals.
- The collateral of a contract is what its positions are owed, and a settlement pays exactly that.
- A correction or a dividend only moves money between accounts and collateral. Nothing else increases a debt.
- No accepted order is ended for insufficient funds.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from raftbook.engine import Exchange
from raftbook.formats.json import Json, decimal_text, record_to_json
from raftbook.records.balance_changes import Change, changes_by
from raftbook.records.history.money.movements import (
    amount_of,
    changes_by_trade,
    is_collected,
)
from raftbook.records.history.money.terms import money_terms
from raftbook.vocabulary.events import (
    AssetEvent,
    Event,
    FillCorrection,
    MovementEvent,
    OrderEvent,
    PositionEvent,
    SettlementEvent,
    Trade,
    TransferEvent,
)
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.records import AssetRecord
from raftbook.vocabulary.types import DEBTS_LEVEL, Cause, EventKind, Reason, Side, TransferType


class Movement(NamedTuple):
    """One change of an account's balance. `amount` is negative for a debit, and `balance` is the result.

    `cause` is `deposit`, `withdraw`, `transfer`, `dividend`, `trade`, `fee` or `settlement`. The first four have a
    `reference`, the others a `symbol`. A trade and its fee have a `trade_id`. The cause of a correction ends with
    `_correction`. It has the fields of what it corrects, and an `explanation`. A `payment` has a
    `reference` and an `explanation`.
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
    explanation: str | None = None


@dataclass
class _Contract:
    """The audit's record of a contract. `positions` are by account. `price` is the settlement price above the floor."""

    collateral: int = 0
    price: int | None = None
    positions: Counter[str] = field(default_factory=Counter)


class Audit:
    """Recomputes balances from events, starting with those that the exchange has now.

    `problems` has a sentence for each violated invariant. `flows` has each asset's total `at_first`, and its
    `deposits`, `withdrawals` and `fees` since then.
    """

    def __init__(self, exchange: Exchange) -> None:
        self.flows: defaultdict[str, Counter[str]] = defaultdict(Counter)
        self.order_count = 0
        self.trade_count = 0
        self.problems: list[str] = []
        self._exchange = exchange
        self._balances: dict[str, dict[str, int]] = {}
        self._movements: list[Movement] = []
        self._debts: dict[str, dict[str, int]] = {}
        for account, asset, balance, *_, free in exchange.balances():
            self._debts.setdefault(account, {})[asset] = max(0, -free.mantissa)
            self._balances.setdefault(account, {})[asset] = balance.mantissa
            self.flows[asset]["at_first"] += balance.mantissa
        self._contracts: defaultdict[str, _Contract] = defaultdict(_Contract)
        for symbol, book in exchange.books.items():
            if (contract := book.listing.contract) is not None:
                positions = Counter({position.account: position.quantity for position in contract.holders})
                self._contracts[symbol] = _Contract(contract.collateral, contract.settlement_price, positions)
                self.flows[self._quote_of(symbol).asset]["at_first"] += contract.collateral

    def follow(self, executions: Iterable[Execution]) -> list[Movement]:
        """Audits one entry, right after the exchange has executed it. Returns the changes of balances. O(events)."""
        self._movements = []
        accounts: dict[str, None] = {}
        adjusted: dict[str, None] = {}
        for event in (event for execution in executions for event in execution.events):
            if isinstance(event, OrderEvent):
                accounts[event.order.account] = None
                self.order_count += event.kind is EventKind.ORDER_ACCEPTED and not event.duplicate
                if event.reason is Reason.INSUFFICIENT_FUNDS:
                    self.problems.append(f"order {event.order.order_id} ended because money was missing")
            else:
                self._take(event)
            if isinstance(event, MovementEvent | FillCorrection) and self._exchange.feature_level >= DEBTS_LEVEL:
                adjusted[event.account] = None
        for account in accounts | adjusted | dict.fromkeys(movement.account for movement in self._movements):
            self._compare(account, may_owe_more=account in adjusted)
        for symbol in dict.fromkeys(movement.symbol for movement in self._movements):
            if symbol is not None and symbol in self._contracts:
                self._compare_collateral(symbol)
        return self._movements

    def _take(self, event: Event) -> None:
        if isinstance(event, Trade):
            self._trade(event)
        elif isinstance(event, TransferEvent) and not event.duplicate:
            self._transfer(event)
        elif isinstance(event, SettlementEvent):
            self._contracts[event.symbol].price = event.price
        elif isinstance(event, PositionEvent):
            self._payout(event)
        elif isinstance(event, FillCorrection) and self._exchange.instruments[event.symbol].is_contract:
            sign = 1 if event.side is Side.BUY else -1
            self._contracts[event.symbol].positions[event.account] -= sign * event.quantity.mantissa
        elif isinstance(event, MovementEvent):
            if event.symbol is not None and self._exchange.instruments[event.symbol].is_contract:
                self._contracts[event.symbol].collateral -= event.amount.mantissa
                if event.cause is Cause.REFUND:
                    self._contracts[event.symbol].positions.pop(event.account, None)
            self._move(event, *changes_by(event))
        elif isinstance(event, AssetEvent):
            self.flows.pop(event.asset.asset, None)  # Restart the asset's sums: its decimals may have changed.

    def finish(self) -> None:
        """Makes the final check of all balances, all positions and each asset's total. O(balances and positions)."""
        for account in dict.fromkeys([*self._balances, *(balance.account for balance in self._exchange.balances())]):
            self._compare(account)
        for symbol in self._contracts:
            self._compare_collateral(symbol)
            self._compare_positions(symbol)
        collateral = self.collateral()
        for asset in self._exchange.assets:
            flow = self.flows[asset]
            total = collateral[asset] + sum(balances.get(asset, 0) for balances in self._balances.values())
            if total != flow["at_first"] + flow["deposits"] - flow["withdrawals"]:
                self.problems.append(f"the balances of {asset} are not its deposits minus its withdrawals")

    def collateral(self) -> Counter[str]:
        """Returns the total collateral of all contracts by asset, as computed from the events."""
        found: Counter[str] = Counter()
        for symbol, contract in self._contracts.items():
            found[self._quote_of(symbol).asset] += contract.collateral
        return found

    def _quote_of(self, symbol: str) -> AssetRecord:
        return self._exchange.assets[self._exchange.instruments[symbol].quote_asset or ""]

    def _trade(self, trade: Trade) -> None:
        self.trade_count += 1
        instrument = self._exchange.instruments[trade.symbol]
        terms = money_terms(instrument, self._exchange.assets)
        changes = [] if terms is None else changes_by_trade(trade, terms)
        if instrument.is_contract:
            self._contracts[trade.symbol].collateral -= sum(change.units for change in changes)
            self._change_positions(trade)
        for change in changes:
            self._move(trade, change)

    def _change_positions(self, trade: Trade) -> None:
        positions = self._contracts[trade.symbol].positions
        taker, maker = (
            (trade.taker_account, trade.taker_closed_quantity),
            (trade.maker_account, trade.maker_closed_quantity),
        )
        buyer, seller = (taker, maker) if trade.taker_side is Side.BUY else (maker, taker)
        for (account, closed), sign in ((buyer, 1), (seller, -1)):
            if closed != min(trade.quantity, max(0, -sign * positions[account])):
                self.problems.append(f"what trade {trade.trade_id} closes for {account} does not fit its position")
            positions[account] += sign * trade.quantity

    def _payout(self, event: PositionEvent) -> None:
        contract = self._contracts[event.symbol]
        quantity = contract.positions.pop(event.account, 0)
        owed = None if contract.price is None else self._value(event.symbol, quantity, contract.price)
        if (event.quantity.mantissa, event.amount.mantissa) != (quantity, owed):
            self.problems.append(f"what {event.account} got for {event.symbol} does not fit its position")
        contract.collateral -= event.amount.mantissa
        for change in changes_by(event):
            self._move(event, change)

    def _value(self, symbol: str, quantity: int, price: int) -> int:
        """Returns the payout for a position of `quantity` if the contract settles at `price`."""
        instrument = self._exchange.instruments[symbol]
        notional = quantity * (price if quantity > 0 else price - instrument.width)
        return amount_of(notional, instrument, self._quote_of(symbol))

    def _transfer(self, event: TransferEvent) -> None:
        for change in changes_by(event):
            self._move(event, change)
        if event.op is not TransferType.TRANSFER:
            flow = "deposits" if event.op is TransferType.DEPOSIT else "withdrawals"
            self.flows[event.asset][flow] += event.amount.mantissa

    def _move(self, event: Trade | TransferEvent | PositionEvent | MovementEvent, change: Change) -> None:
        account, asset, amount = change.account, change.asset, change.units
        balances = self._balances.setdefault(account, {})
        balances[asset] = balances.get(asset, 0) + amount
        if is_collected(change):
            self.flows[asset]["fees"] += amount
        place = (event.log_index, event.timestamp, account, asset, amount, balances[asset], change.cause)
        if isinstance(event, Trade):
            self._movements.append(Movement(*place, trade_id=event.trade_id, symbol=event.symbol))
        elif isinstance(event, MovementEvent):
            self._movements.append(Movement(*place, event.reference, event.trade_id, event.symbol, event.explanation))
        elif isinstance(event, PositionEvent):
            self._movements.append(Movement(*place, symbol=event.symbol))
        else:
            self._movements.append(Movement(*place, reference=event.reference))

    def _compare(self, account: str, *, may_owe_more: bool = False) -> None:
        """Compares the account's balances with those computed from the events. Reports each difference only once."""
        own = {asset: amount for asset, amount in self._balances.get(account, {}).items() if amount}
        found = {balance.asset: balance for balance in self._exchange.balances(account)}
        index = self._exchange.log_index
        owed = self._debts.get(account, {})
        self._debts[account] = {asset: -one.free.mantissa for asset, one in found.items() if one.free.mantissa < 0}
        for asset, debt in self._debts[account].items():
            if debt > owed.get(asset, 0) and not may_owe_more:
                self.problems.append(f"after entry {index}, {account} has less than nothing free of {asset}")
        amounts = {asset: balance.balance.mantissa for asset, balance in found.items() if balance.balance.mantissa}
        if amounts != own:
            self.problems.append(f"after entry {index}, {account} has {amounts}, but the events say {own}")
            self._balances[account] = amounts

    def _compare_collateral(self, symbol: str) -> None:
        own, found = self._contracts[symbol], self._exchange.books[symbol].listing.contract
        assert found is not None, "it is a contract"
        if found.collateral != own.collateral:
            has = f"{symbol} has a collateral of {found.collateral}"
            self.problems.append(f"after entry {self._exchange.log_index}, {has}, but the events say {own.collateral}")
            own.collateral = found.collateral

    def _compare_positions(self, symbol: str) -> None:
        own = self._contracts[symbol]
        found = Counter({one.account: one.quantity.mantissa for one in self._exchange.positions(symbol=symbol)})
        if found != own.positions:
            self.problems.append(f"the positions in {symbol} are not what the events say")
        # Check that the collateral equals what the positions are owed. Before the settlement, any price will do: longs
        # and shorts together are always owed the same.
        if own.collateral != sum(self._value(symbol, quantity, own.price or 0) for quantity in own.positions.values()):
            self.problems.append(f"the collateral of {symbol} is not what its positions are owed")


def movement_to_json(movement: Movement, assets: Mapping[str, AssetRecord]) -> Json:
    """Returns a movement as JSON, with amounts as decimal strings, and without the fields that are not set."""
    decimals = assets[movement.asset].decimals
    amounts = {name: decimal_text(getattr(movement, name), decimals) for name in ("amount", "balance")}
    return {name: value for name, value in (movement._asdict() | amounts).items() if value is not None}


def audit_to_json(audit: Audit, exchange: Exchange) -> Json:
    """Returns the audit's results so far as JSON.

    For each asset, `balances` plus the `collateral` of its contracts should equal `at_first` + `deposits` -
    `withdrawals`.
    """
    assets, collateral = [], audit.collateral()
    for asset, (_, decimals) in exchange.assets.items():
        balances = sum(balance.balance.mantissa for balance in exchange.balances(asset=asset))
        amounts = {**audit.flows[asset], "balances": balances, "collateral": collateral[asset]}
        names = (
            "at_first",
            "deposits",
            "withdrawals",
            "balances",
            *(["collateral"] if asset in collateral else []),
            "fees",
        )
        assets.append({"asset": asset} | {name: decimal_text(amounts.get(name, 0), decimals) for name in names})
    return {
        "orders": audit.order_count,
        "trades": audit.trade_count,
        "assets": assets,
        "balances": [record_to_json(balance) for balance in exchange.balances()],
        "problems": audit.problems,
    }
