"""Warns an operator if the decimals of an asset limit its totals, or round fees to zero."""

from __future__ import annotations

from typing import Final

from raftbook.formats.json.numbers import decimal_text
from raftbook.vocabulary.records import AssetRecord, Instrument
from raftbook.vocabulary.types import MAX_INTEGER, MOST_FEE, FeeAsset

SMALL_TOTAL: Final = 1_000_000
"""The operator is warned if an asset has so many decimals that all accounts together must hold less than this."""
_MOST_ROOMY_DECIMALS: Final = len(str(MAX_INTEGER // SMALL_TOTAL)) - 1


def largest_total(decimals: int) -> str:
    """Returns the largest total of an asset across all accounts, rounded down: `92,233,720,368` or `9.22`."""
    whole, hundredths = divmod(MAX_INTEGER * 100 // 10**decimals, 100)
    return f"{whole:,}" if whole >= SMALL_TOTAL else f"{whole}.{hundredths:02}"


def warning_of_asset(asset: str, decimals: int) -> str | None:
    if decimals <= _MOST_ROOMY_DECIMALS:
        return None
    return (
        f"with {decimals} decimals, all accounts together can have only {largest_total(decimals)} {asset}; "
        f"{_MOST_ROOMY_DECIMALS} decimals allow {largest_total(_MOST_ROOMY_DECIMALS)}. Until the asset is in use, you "
        "can add it again with fewer decimals"
    )


def warning_of_fees(
    instrument: Instrument, base: AssetRecord, quote: AssetRecord, maker_fee: int, taker_fee: int
) -> str | None:
    """Warns if a positive fee rounds to zero for the smallest order at the lowest price."""
    fee = min((fee for fee in (maker_fee, taker_fee) if fee > 0), default=None)
    if fee is None:
        return None
    quantity = max(instrument.lot_size, instrument.min_quantity or 0)
    # A contract's fee is charged on the smaller of the buyer's and the seller's stakes. min_notional does not limit
    # that stake, so ignore it for contracts.
    notional = max(instrument.tick_size * quantity, 0 if instrument.is_contract else instrument.min_notional or 0)
    amounts = {quote: notional * 10**quote.decimals // 10 ** (instrument.price_decimals + instrument.quantity_decimals)}
    if instrument.fee_asset == FeeAsset.RECEIVED:
        amounts[base] = quantity * 10**base.decimals // 10**instrument.quantity_decimals
    least = -(-MOST_FEE // fee)
    sizes = [f"{decimal_text(least, one.decimals)} {one.asset}" for one, amount in amounts.items() if amount < least]
    if not sizes:
        return None
    return (
        f"the {'taker' if fee == taker_fee else 'maker'} fee of the smallest order in {instrument.symbol} rounds to "
        f"zero: a {'stake' if instrument.is_contract else 'trade'} of less than {' or '.join(sizes)} does not pay it"
    )
