"""Warns an operator if the decimals of an asset limit its totals, round fees to zero, or do not fit a market."""

from collections.abc import Mapping
from typing import Final

from raftbook.formats.json.numbers import decimal_text, number_text
from raftbook.vocabulary.commands import AddInstrument
from raftbook.vocabulary.records import AssetRecord, Instrument
from raftbook.vocabulary.types import MAX_INTEGER, MOST_FEE, FeeAsset, Number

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


def choices_of_steps(command: AddInstrument, assets: Mapping[str, AssetRecord]) -> str | None:
    """Says how to mend an instrument whose smallest trade moves less than the last decimal of an asset."""
    base, quote = assets.get(command.base_asset or ""), assets.get(command.quote_asset or "")
    tick, lot = command.tick_size.in_lowest_terms(), command.lot_size.in_lowest_terms()
    if base is not None and lot.decimals > base.decimals:
        step = decimal_text(1, base.decimals)
        return f"the lot_size is {number_text(lot)}, but {base.asset} counts in steps of {step}; use a multiple of that"
    value = Number(tick.mantissa * lot.mantissa, tick.decimals + lot.decimals).in_lowest_terms()
    if quote is None or value.decimals <= quote.decimals:
        return None
    factor = 10 ** (value.decimals - quote.decimals)
    larger_tick, larger_lot = (number_text(Number(factor * one[0], one[1]).in_lowest_terms()) for one in (tick, lot))
    return (
        f"tick_size {number_text(tick)} times lot_size {number_text(lot)} is {number_text(value)} {quote.asset}, but "
        f"{quote.asset} counts in steps of {decimal_text(1, quote.decimals)}, and trades are never rounded; use "
        f"lot_size {larger_lot}, or tick_size {larger_tick}, or give {quote.asset} {value.decimals} decimals before it "
        "is in use"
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
