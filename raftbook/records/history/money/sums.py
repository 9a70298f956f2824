# Compiled with mypyc.
"""What many trades, transfers, payouts and adjustments have moved together, by account. Pure.

A trade does not name its assets or its fee account, and the history has no instruments. So trades are added up by
symbol, and `in_assets` turns the sums into amounts when somebody asks. The *row* of an account has:

| key | what the account got; negative if it paid |
|---|---|
| a symbol | quantity, notional, fees of buyers, fees of sellers |
| a contract | the same, and how many widths: one for each unit that it closed, less one for each that it sold |
| `=` and an asset | the amount of its transfers, payouts and adjustments, in fine units |

The row COLLECTED has the fees of each symbol, as its fee account got them. Under `=` and an asset, it has what
corrections took back of them. Amounts are in fine units, since an asset can get other decimals.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final, final

import msgspec

from raftbook.records.history.money.movements import Change, buyers_fee_asset, is_collected
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.types import fine_units

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from raftbook.vocabulary.records import AssetRecord, Instrument

COLLECTED: Final = "%"
"""No account has this name."""
_OF_ASSET: Final = "="

# JSON, since sums may be beyond 64 bits.
_encode: Final = msgspec.json.Encoder().encode
_decode: Final = msgspec.json.Decoder(dict[str, list[int]]).decode


@final
class Sums:
    """`rows` are by account."""

    def __init__(self) -> None:
        self.rows: dict[str, dict[str, list[int]]] = {}

    def add_fill(self, account: str, symbol: str, quantity: int, price: int, fee: int, closed: int) -> None:
        """One side of a trade with money. The quantity of a seller is negative. `closed` is NONE outside contracts."""
        length = 4 if closed == NONE else 5
        own, collected = self._entry(account, symbol, length), self._entry(COLLECTED, symbol, length)
        if closed != NONE:
            own[4] += closed + min(0, quantity)
        own[0] += quantity
        own[1] -= quantity * price
        of_side = 2 if quantity > 0 else 3
        own[of_side] -= fee
        collected[of_side] += fee

    def add_changes(self, changes: list[Change]) -> None:
        """Those of a transfer, a payout or an adjustment."""
        for change in changes:
            for name in [change.account, COLLECTED] if is_collected(change) else [change.account]:
                entry = self._entry(name, _OF_ASSET + change.asset, 1)
                entry[0] += fine_units(change.amount.mantissa, change.amount.decimals)

    def add_row(self, account: str, row: bytes) -> None:
        """`row` is from `row_of`."""
        for key, values in _decode(row).items():
            entry = self._entry(account, key, len(values))
            for place, value in enumerate(values):
                entry[place] += value

    def row_of(self, account: str) -> bytes:
        return _encode(self.rows.get(account, {}))

    def _entry(self, account: str, key: str, length: int) -> list[int]:
        row = self.rows.get(account)
        if row is None:
            row = self.rows[account] = {}
        entry = row.get(key)
        if entry is None:
            entry = row[key] = [0] * length
        return entry

    def in_assets(
        self, account: str, instruments: Mapping[str, Instrument], assets: Mapping[str, AssetRecord]
    ) -> dict[str, int]:
        """What the account got, in fine units by asset. Only the trades of these instruments count."""
        got: Counter[str] = Counter()
        for name in (account, COLLECTED):
            for key, values in self.rows.get(name, {}).items():
                instrument = instruments.get(key)
                if key.startswith(_OF_ASSET) and name == account:
                    got[key[1:]] += values[0]
                elif instrument is not None and account in (name, instrument.fee_account):
                    for asset, amount in _amounts(values, instrument, assets):
                        got[asset] += amount
        return dict(got)

    def fees(self, instruments: Mapping[str, Instrument], assets: Mapping[str, AssetRecord]) -> Counter[str]:
        """What all fee accounts collected, less what they paid back, in fine units by asset."""
        got: Counter[str] = Counter()
        for key, values in self.rows.get(COLLECTED, {}).items():
            if key.startswith(_OF_ASSET):
                got[key[1:]] += values[0]
            else:
                for asset, amount in _amounts(values, instruments[key], assets):
                    got[asset] += amount
        return got


def _amounts(values: list[int], instrument: Instrument, assets: Mapping[str, AssetRecord]) -> list[tuple[str, int]]:
    base, quote, of_buyers = instrument.base_asset, instrument.quote_asset, buyers_fee_asset(instrument)
    if quote is None or of_buyers is None:
        return []
    notional_decimals = instrument.quantity_decimals + instrument.price_decimals
    if base is None:
        received = quote, fine_units(values[4] * instrument.width, notional_decimals)
    else:
        received = base, fine_units(values[0], instrument.quantity_decimals)
    return [
        received,
        (quote, fine_units(values[1], notional_decimals)),
        (of_buyers, fine_units(values[2], assets[of_buyers].decimals)),
        (quote, fine_units(values[3], assets[quote].decimals)),
    ]


def added_rows(rows: Iterable[bytes]) -> bytes:
    """One row for these rows of an account."""
    sums = Sums()
    for row in rows:
        sums.add_row("", row)
    return sums.row_of("")
