# Compiled with mypyc.
"""Says what an event does to balances. The feeds, the history and the protocols all ask here. Pure."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import final

from raftbook.vocabulary.events import (
    AccountEvent,
    Event,
    FillCorrection,
    HoldEvent,
    MovementEvent,
    OrderEvent,
    PositionEvent,
    Trade,
    TransferEvent,
)
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import TransferType

Payment = TransferEvent | PositionEvent | MovementEvent
"""The events that state their amounts. Those of a trade follow from its instrument (history/money/movements.py)."""


@final
class Change:
    """A credit to an account, or a debit if `units` is negative. `decimals` are those of the asset at that time.

    `cause` is `trade`, `fee`, `settlement`, the `op` of a transfer or the Cause of an adjustment. `order_id` is the
    account's order, or None for a fee account that collects a fee. `other_account` is the other side of a `transfer`.
    """

    __slots__ = ("account", "asset", "cause", "decimals", "order_id", "other_account", "units")

    def __init__(
        self, account: str, asset: str, units: int, decimals: int, cause: str, order_id: int | None, other: str | None
    ) -> None:
        self.account, self.asset, self.units, self.decimals = account, asset, units, decimals
        self.cause, self.order_id, self.other_account = cause, order_id, other


def changes_by(event: Payment) -> list[Change]:
    """Returns the balance changes of a transfer, a payout or an adjustment. A duplicate has none."""
    account, asset, (units, decimals) = event.account, event.asset, event.amount
    if not isinstance(event, TransferEvent):
        if isinstance(event, MovementEvent):
            return [Change(account, asset, units, decimals, event.cause.label, event.order_id, None)]
        return [Change(account, asset, units, decimals, "settlement", None, None)] if units else []
    if event.duplicate:
        return []
    op, payee = event.op, event.to_account
    own = Change(account, asset, units if op is TransferType.DEPOSIT else -units, decimals, op.label, None, payee)
    return [own] if payee is None else [own, Change(payee, asset, units, decimals, own.cause, None, account)]


def touched_balances(events: Iterable[Event], instruments: Mapping[str, Instrument]) -> dict[str, dict[str, None]]:
    """Returns, by account, the assets whose balance, held amount or credit the events may have changed. O(events)."""
    found: dict[str, dict[str, None]] = defaultdict(dict)
    for event in events:
        for account, asset in _touched_by(event, instruments):
            if account is not None and asset is not None:
                found[account][asset] = None
    return found


def _touched_by(event: Event, instruments: Mapping[str, Instrument]) -> list[tuple[str | None, str | None]]:
    if isinstance(event, OrderEvent | FillCorrection):
        instrument = instruments[event.symbol]
        account = event.order.account if isinstance(event, OrderEvent) else event.account
        return [(account, instrument.base_asset), (account, instrument.quote_asset)]
    if isinstance(event, Trade):
        instrument = instruments[event.symbol]
        base, quote = instrument.base_asset, instrument.quote_asset
        traded = [(account, asset) for account in (event.maker_account, event.taker_account) for asset in (base, quote)]
        fee_assets = quote, event.maker_fee_asset, event.taker_fee_asset
        return [*traded, *[(instrument.fee_account, asset) for asset in fee_assets]]
    if isinstance(event, TransferEvent):
        return [(event.account, event.asset), (event.to_account, event.asset)]
    if isinstance(event, HoldEvent):
        return [(event.hold.account, event.hold.asset)]
    if isinstance(event, PositionEvent | MovementEvent):
        return [(event.account, event.asset)]
    return [(event.account.account, event.asset)] if isinstance(event, AccountEvent) else []
