# Compiled with mypyc.
"""The lines of a ledger: finds them among items, adds their balances, and writes them as JSON. Pure."""

from collections.abc import Collection
from typing import final

from raftbook.formats.json.numbers import decimal_text
from raftbook.formats.json.views import Json, dumps
from raftbook.records.balance_changes import Change, Payment, changes_by
from raftbook.records.history.items import PAYMENTS
from raftbook.records.history.money.movements import changes_by_trade
from raftbook.records.history.money.terms import TermsCache
from raftbook.vocabulary.codes import TRADE
from raftbook.vocabulary.event_bytes import decode_trade, kind_of, of_kind
from raftbook.vocabulary.events import MovementEvent, Trade, TransferEvent
from raftbook.vocabulary.types import MAX_DECIMALS, MAX_INTEGER, POWERS_OF_TEN, Cause, fine_units

ByAsset = dict[str, int]
"""Amounts with 18 decimals. An asset that is missing has 0."""


@final
class Line:
    """A change of a balance, and its event. `position` is its index among the ledger's lines in block `block`."""

    __slots__ = ("block", "change", "event", "log_index", "position", "timestamp")

    def __init__(self, event: Trade | Payment, change: Change, block: int, position: int) -> None:
        self.event, self.change, self.block, self.position = event, change, block, position
        self.log_index: int = event.log_index
        self.timestamp: int = event.timestamp


def lines_in(
    items: list[bytes],
    terms: TermsCache,
    accounts: Collection[str] | None,
    asset: str | None = None,
    block: int = 0,
    up_to: int = MAX_INTEGER,
) -> list[Line]:
    """Returns the lines of these items up to log index `up_to`, in log order. A filter of None matches all."""
    lines: list[Line] = []
    trades = {item: decode_trade(item) for item in of_kind(items, TRADE)}
    known = terms.of({trade.symbol for trade in trades.values() if trade.taker_fee is not None})
    for item in items:
        event: Trade | Payment
        if (kind := kind_of(item)) in PAYMENTS:
            changes = changes_by(event := PAYMENTS[kind](item))
        elif kind == TRADE and (event := trades[item]).taker_fee is not None:
            changes = changes_by_trade(event, known[event.symbol])
        else:
            continue
        if event.log_index > up_to:
            break
        for change in changes:
            if (accounts is None or change.account in accounts) and (asset is None or asset == change.asset):
                lines.append(Line(event, change, block, len(lines)))
    return lines


def after_lines(amounts: ByAsset, lines: list[Line], sign: int = 1) -> ByAsset:
    """Returns the amounts plus the changes of these lines, or minus them if `sign` is -1."""
    found = amounts.copy()
    for line in lines:
        change = line.change
        found[change.asset] = found.get(change.asset, 0) + fine_units(sign * change.units, change.decimals)
    return found


def rows_of(lines: list[Line], starts: list[tuple[ByAsset, int, int]]) -> list[bytes]:
    """Returns the JSON of consecutive lines, oldest first.

    Each of `starts` has balances before the first line, and the first and last log index for which they hold. A line
    has no balance if none of them holds for it, or if they disagree.
    """
    rows: list[bytes] = []
    moved: ByAsset = {}
    for line in lines:
        asset, decimals = line.change.asset, line.change.decimals
        moved[asset] = total = moved.get(asset, 0) + fine_units(line.change.units, decimals)
        known = [amounts.get(asset, 0) for amounts, first, last in starts if first <= line.log_index <= last]
        balance = _balance_text(known[0] + total, decimals) if known and known[0] == known[-1] else None
        rows.append(dumps(_document(line, balance)))
    return rows


def _balance_text(fine_amount: int, decimals: int) -> str | None:
    """Formats an amount with 18 decimals. Returns None if it is not a valid balance of such an asset."""
    units, rest = divmod(fine_amount, POWERS_OF_TEN[MAX_DECIMALS - decimals])
    return None if rest or abs(units) > MAX_INTEGER else decimal_text(units, decimals)


def _document(line: Line, balance: str | None) -> Json:
    """Returns a `documents.LedgerLine`."""
    event, change = line.event, line.change
    json: Json = {
        "log_index": line.log_index,
        "timestamp": line.timestamp,
        "account": change.account,
        "asset": change.asset,
        "amount": decimal_text(change.units, change.decimals),
        "balance": balance,
        "cause": change.cause,
    }
    if isinstance(event, TransferEvent):
        json["reference"], json["owner"] = event.reference, event.list_account or event.account
        _add(json, "hold_reference", (event.hold_reference or event.reference) if event.captured else None)
        _add(json, "other_account", change.other_account)
        return json
    _add(json, "trade_id", getattr(event, "trade_id", None))
    _add(json, "symbol", event.symbol)
    _add(json, "order_id", change.order_id)
    if isinstance(event, MovementEvent):
        _add(json, "reference", event.reference)
        _add(json, "adjustment_id", event.adjustment_id)
        _add(json, "explanation", event.explanation)
        _add(json, "dividend_asset", event.dividend_asset if event.cause is Cause.DIVIDEND else None)
    return json


def _add(json: Json, name: str, value: object) -> None:
    if value is not None:
        json[name] = value
