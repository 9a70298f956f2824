"""Explains refusals about assets, and names the open holds that a refusal or a block leaves in force. Pure."""

import re
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import islice
from typing import Any, Final

from raftbook.engine.exchange import Exchange
from raftbook.formats.json.asset_units import choices_of_steps
from raftbook.formats.json.numbers import number_text
from raftbook.queries import State
from raftbook.queries.adjustments import AdjustmentPreview
from raftbook.vocabulary.commands import AddInstrument, NewList, NewOrder, ReplaceOrder, TransferList
from raftbook.vocabulary.events import Rejection
from raftbook.vocabulary.records import HoldRecord
from raftbook.vocabulary.types import LegType, Reason, Side

EXPLAINED: Final = (Reason.INSUFFICIENT_FUNDS, Reason.CREDIT_IN_USE, Reason.UNKNOWN_ASSET, Reason.INVALID_INSTRUMENT)
_NAMED: Final = 3
_SEARCHED: Final = 1_000
"""The number of an account's holds that are searched for those in one asset. So a refusal stays cheap."""
_LACKS: Final = re.compile(r"(\S+) lacks \S+ ([^\s,;]+)")


def other_spelling(asset: str, assets: Collection[str]) -> str | None:
    """Returns an asset that differs from an unknown one only in case, or None."""
    wanted = asset.lower()
    return None if asset in assets else next((other for other in assets if other.lower() == wanted), None)


def warning_of_refusal(exchange: Exchange, refusal: Rejection, may_see: Callable[[str], bool]) -> str | None:
    """Returns what the engine's text leaves out. `may_see` says whose holds the caller may know."""
    command: Any = refusal.command
    if refusal.reason == Reason.UNKNOWN_ASSET:
        parts = (command, *getattr(command, "legs", ()))
        fields = ("asset", "base_asset", "quote_asset", "paid_asset")
        for asset in dict.fromkeys(name for part in parts for field in fields if (name := getattr(part, field, None))):
            if other := other_spelling(asset, exchange.assets):
                return f"there is no asset {asset}; did you mean {other}?"
    elif refusal.reason == Reason.INVALID_INSTRUMENT and isinstance(command, AddInstrument):
        return choices_of_steps(command, exchange.assets)
    elif refusal.reason in (Reason.INSUFFICIENT_FUNDS, Reason.CREDIT_IN_USE):
        if hasattr(command, "allow_debt"):
            return warning_of_shortfalls(exchange, _LACKS.findall(refusal.detail or ""))
        payers = [payer for payer in dict.fromkeys(_payers(exchange, refusal)) if may_see(payer[0])]
        return _of_holds(exchange, payers, "that money is not free")
    return None


def warning_of_shortfalls(exchange: Exchange, payers: Iterable[tuple[str, str]]) -> str | None:
    """Names the holds of these (account, asset), which a correction would put in debt."""
    return _of_holds(exchange, payers, "release such holds first, or a capture pays money that was taken as a debt")


def warning_of_dry_run(state: State, outcome: AdjustmentPreview) -> str | None:
    return warning_of_shortfalls(state.exchange, (row[:2] for row in outcome.shortfalls))


def warning_of_block(exchange: Exchange, account: str) -> str | None:
    holds = exchange.open_holds.by_account.get(account)
    if not holds:
        return None
    return (
        f"{account} has {len(holds):,} open hold{'s' * (len(holds) > 1)}, which the venue can still capture: "
        f"{_listed(holds.values())}; release those that must not pay"
    )


def _payers(exchange: Exchange, refusal: Rejection) -> Iterator[tuple[str, str]]:
    """Yields each account and asset from which a refused command would have paid."""
    command: Any = refusal.command
    if isinstance(command, TransferList):
        yield from ((leg.account, leg.asset) for leg in command.legs if leg.asset and leg.op is not LegType.DEPOSIT)
    elif isinstance(command, NewOrder | NewList | ReplaceOrder):
        orders: Any = getattr(command, "orders", None) or [refusal.order or command]
        for order in orders if command.account in exchange.open_holds.by_account else ():
            if (market := exchange.instruments.get(getattr(order, "symbol", ""))) is not None:
                asset = market.quote_asset if order.side == Side.BUY else market.base_asset or market.quote_asset
                yield command.account, asset or ""
    elif hasattr(command, "asset"):
        yield command.account, command.asset


def _of_holds(exchange: Exchange, payers: Iterable[tuple[str, str]], advice: str) -> str | None:
    def sentences() -> Iterator[str]:
        for account, asset in payers:
            holds = islice(exchange.open_holds.by_account.get(account, {}).values(), _SEARCHED)
            if listed := _listed(hold for hold in holds if hold.asset == asset):
                yield f"open holds of {account} set {asset} aside: {listed}; {advice}"

    return "\n".join(islice(sentences(), _NAMED)) or None


def _listed(holds: Iterable[HoldRecord]) -> str:
    first = list(islice(holds, _NAMED + 1))
    named = ", ".join(
        f"{one.reference} ({number_text(one.held_amount or one.amount)} {one.asset})" for one in first[:_NAMED]
    )
    return f"{named}, and more that `raftbook holds` lists" if first[_NAMED:] else named
