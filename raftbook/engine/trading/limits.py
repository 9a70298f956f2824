# Compiled with mypyc.
"""Builds an instrument's terms and limits from commands, and checks orders against those limits.

Percentages are integers in hundredths of a percent, and every comparison is exact.
"""

from typing import TYPE_CHECKING, Final

from raftbook.engine.instrument.amounts import Refusal
from raftbook.vocabulary.codes import BUY, NONE
from raftbook.vocabulary.commands import SetLimits
from raftbook.vocabulary.fields import TITLE
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import (
    DEFAULT_FEE_ACCOUNT,
    FEE_DECIMALS,
    HUNDRED_PERCENT,
    MAX_DECIMALS,
    MAX_INTEGER,
    MOST_FEE,
    MOST_PERCENT,
    PERCENT_DECIMALS,
    FeeAsset,
    Reason,
    SelfTradePrevention,
    SelfTrades,
)

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.book.order_book import OrderBook
    from raftbook.vocabulary.commands import AddInstrument
    from raftbook.vocabulary.types import Number

_STOP_PROTECTION: Final = 500
"""A buy `stop` may pay this much above its stop price, 5 percent, if the instrument has no `market_protection`."""


def band_around(last_price: int, band: int) -> tuple[int, int]:
    """The lowest and the highest price within `band` (in hundredths of a percent) of `last_price`. O(1)."""
    lowest = -(last_price * (band - HUNDRED_PERCENT) // HUNDRED_PERCENT)
    return lowest, last_price * (HUNDRED_PERCENT + band) // HUNDRED_PERCENT


def price_of_buying_stop(book: OrderBook, start: int, trailing_percent: int) -> int:
    """The limit price of a buy `stop`: `start` plus the protection and the trailing percent, which may be NONE.

    The result may exceed 64 bits.
    """
    instrument = book.instrument
    percent = (instrument.market_protection or _STOP_PROTECTION) + max(0, trailing_percent)
    _, highest = band_around(start, percent)
    return highest // instrument.tick_size * instrument.tick_size


def _protection_limit(best_price: int, side: int, protection: int) -> int:
    """The farthest price at which a market order of this side may trade. O(1)."""
    lowest, highest = band_around(best_price, protection)
    return highest if side == BUY else lowest


def set_reach(price: i64, side: i64, book: OrderBook) -> i64:
    """Return the rank of the worst price at which an arriving order may trade, and set the book's price band. O(1)."""
    makers = book.opposite_of(side)
    # A market order takes any price. No rank is above MAX_INTEGER, so as a limit it reaches every level.
    limit_rank: i64 = MAX_INTEGER if price == NONE else price * makers.sign
    if not book.listing.is_limited:
        return limit_rank
    instrument = book.instrument
    if price == NONE and instrument.market_protection is not None and makers.best is not None:
        limit = _protection_limit(makers.best.price, side, instrument.market_protection)
        # Use `int`: compiled, a product with an i64 is an i64 too, and the limit may not fit it.
        sign: int = makers.sign
        limit_rank = max(-MAX_INTEGER, min(MAX_INTEGER, limit * sign))
    book.lowest_trade, book.highest_trade = 0, MAX_INTEGER
    # Apply no price band at price 0, a contract's floor: it would have no width.
    if instrument.price_band is not None and book.last_trade > 0:
        lowest, highest = band_around(book.last_trade, instrument.price_band)
        book.lowest_trade, book.highest_trade = max(0, lowest), min(MAX_INTEGER, highest)
    return limit_rank


def beyond_limits(book: OrderBook, price: int, quantity: int, banded: bool, has_least: bool) -> Refusal | None:
    """Check the instrument's largest size, with `has_least` its least size, and with `banded` its price band. O(1)."""
    instrument = book.instrument
    if has_least and instrument.min_quantity is not None and quantity < instrument.min_quantity:
        return _QUANTITY_TOO_SMALL
    if instrument.max_quantity is not None and quantity > instrument.max_quantity:
        return _QUANTITY_TOO_LARGE
    if price == NONE:
        return None
    if has_least and instrument.min_notional is not None and 0 < price * quantity < instrument.min_notional:
        return _NOTIONAL_TOO_SMALL
    if instrument.max_notional is not None and price * quantity > instrument.max_notional:
        return _NOTIONAL_TOO_LARGE
    if banded and instrument.price_band is not None and book.last_trade > 0:
        lowest, highest = band_around(book.last_trade, instrument.price_band)
        if not lowest <= price <= highest:
            return _OUTSIDE_BAND
    return None


_QUANTITY_TOO_SMALL: Final = Refusal(Reason.QUANTITY_TOO_SMALL, "the quantity is below the instrument's min_quantity")
_QUANTITY_TOO_LARGE: Final = Refusal(Reason.QUANTITY_TOO_LARGE, "the quantity is above the instrument's max_quantity")
_NOTIONAL_TOO_SMALL: Final = Refusal(
    Reason.NOTIONAL_TOO_SMALL, "price times quantity is below the instrument's min_notional"
)
_NOTIONAL_TOO_LARGE: Final = Refusal(
    Reason.NOTIONAL_TOO_LARGE, "price times quantity is above the instrument's max_notional"
)
_OUTSIDE_BAND: Final = Refusal(
    Reason.PRICE_OUTSIDE_BAND, "the price is outside the instrument's price_band around the last trade"
)
_NO_POSITIONS: Final = Refusal(Reason.INVALID_INSTRUMENT, "an instrument without assets has no positions to limit")


def instrument_of(command: AddInstrument) -> Instrument | Refusal:
    """Build the instrument that the command describes, or return a refusal if it is not valid. O(1)."""
    for name, decimals in (
        ("price_decimals", command.price_decimals),
        ("quantity_decimals", command.quantity_decimals),
    ):
        if not 0 <= decimals <= MAX_DECIMALS:
            return _invalid(f"{name} must be from 0 to {MAX_DECIMALS}")
    prices, quantities = command.price_decimals, command.quantity_decimals
    tick_size = _limit_in_units("tick_size", command.tick_size, prices, MAX_INTEGER)
    if isinstance(tick_size, Refusal):
        return tick_size
    lot_size = _limit_in_units("lot_size", command.lot_size, quantities, MAX_INTEGER)
    if isinstance(lot_size, Refusal):
        return lot_size
    prevention = command.self_trade_prevention or SelfTradePrevention.NONE
    bare = Instrument(command.symbol, prices, quantities, tick_size, lot_size, self_trade_prevention=prevention)
    if command.self_trades == SelfTrades.FORBIDDEN:
        prevention = command.self_trade_prevention or SelfTradePrevention.CANCEL_NEWEST
        if prevention == SelfTradePrevention.NONE:
            return _invalid("self_trade_prevention cannot be none where self_trades are forbidden; leave it out")
        bare = bare._replace(self_trade_prevention=prevention, self_trades=SelfTrades.FORBIDDEN)
    instrument = _with_named_limits(bare._replace(title=command.title), command, zero_removes=False)
    if isinstance(instrument, Refusal):
        return instrument
    if command.title is not None and not TITLE.allows(command.title):
        return _invalid(f"title must be {TITLE.allowed}")
    if command.floor_price is not None or command.cap_price is not None:
        instrument = _with_range(instrument, command)
    return instrument if isinstance(instrument, Refusal) else _with_assets(instrument, command)


def with_limits(instrument: Instrument, command: SetLimits) -> Instrument | Refusal:
    """Return the instrument with the command's limits applied, or a refusal. A limit of 0 is removed. O(1)."""
    if command._replace(not_after=None) == SetLimits(command.symbol):
        return _invalid("name a limit that shall change; 0 removes it")
    if command.max_position is not None and instrument.quote_asset is None:
        return _NO_POSITIONS
    return _with_named_limits(instrument, command, zero_removes=True)


def _with_named_limits(instrument: Instrument, command: object, *, zero_removes: bool) -> Instrument | Refusal:
    quantities = instrument.quantity_decimals
    notionals = instrument.price_decimals + quantities
    changes: dict[str, int | None] = {}
    for name, decimals, largest in (
        ("min_quantity", quantities, MAX_INTEGER),
        ("max_quantity", quantities, MAX_INTEGER),
        ("max_position", quantities, MAX_INTEGER),
        ("min_notional", notionals, MAX_INTEGER),
        ("max_notional", notionals, MAX_INTEGER),
        ("price_band", PERCENT_DECIMALS, MOST_PERCENT),
        ("market_protection", PERCENT_DECIMALS, MOST_PERCENT),
    ):
        number: Number | None = getattr(command, name)
        if number is not None:
            units = None if zero_removes and number.mantissa == 0 else _limit_in_units(name, number, decimals, largest)
            if isinstance(units, Refusal):
                return units
            changes[name] = units
    instrument = Instrument._make([changes.get(name, getattr(instrument, name)) for name in Instrument._fields])
    for what in ("quantity", "notional"):
        minimum, maximum = getattr(instrument, f"min_{what}"), getattr(instrument, f"max_{what}")
        if minimum is not None and maximum is not None and minimum > maximum:
            return _invalid(f"min_{what} must not be above max_{what}")
    most: int | None = getattr(command, "max_open_orders", None)
    if most is None:
        return instrument
    if not (0 if zero_removes else 1) <= most <= MAX_INTEGER:
        return _invalid("max_open_orders must be above zero and fit 64 bits")
    return instrument._replace(max_open_orders=most or None)


def _with_range(instrument: Instrument, command: AddInstrument) -> Instrument | Refusal:
    if command.floor_price is None or command.cap_price is None or command.quote_asset is None:
        return _invalid("a contract needs a floor_price, a cap_price and a quote_asset")
    if command.base_asset is not None or command.fee_asset is not None:
        return _invalid("a contract has no base_asset and no fee_asset")
    floor, cap = (
        command.floor_price.to_units(instrument.price_decimals),
        command.cap_price.to_units(instrument.price_decimals),
    )
    contract = instrument._replace(floor_price=floor, cap_price=cap)
    fault = fault_of_range(contract)
    return contract if fault is None else _invalid(fault)


def fault_of_range(contract: Instrument) -> str | None:
    floor, cap, tick_size = contract.floor_price, contract.cap_price, contract.tick_size
    if floor is None or cap is None or floor % tick_size != 0 or cap % tick_size != 0:
        return "floor_price and cap_price must be multiples of the tick size"
    if cap - floor < 2 * tick_size:
        return "cap_price must be at least two ticks above floor_price"
    if max(-floor, cap, cap - floor) > MAX_INTEGER:
        return "floor_price, cap_price and their distance must fit 64 bits"
    return None


def _with_assets(instrument: Instrument, command: AddInstrument) -> Instrument | Refusal:
    base, quote = command.base_asset, command.quote_asset
    if base is None and quote is None:
        if instrument.max_position is not None:
            return _NO_POSITIONS
        if (command.maker_fee, command.taker_fee, command.fee_account, command.fee_asset) == (None,) * 4:
            return instrument
        return _invalid("only an instrument with a base_asset and a quote_asset has fees")
    if (base is None and not instrument.is_contract) or quote is None or base == quote:
        return _invalid("name both base_asset and quote_asset, and not the same")
    fee_asset = command.fee_asset if command.fee_asset == FeeAsset.RECEIVED else None
    fees = fees_of(command.maker_fee, command.taker_fee, fee_asset)
    if isinstance(fees, Refusal):
        return fees
    maker_fee, taker_fee = fees
    return instrument._replace(
        base_asset=base,
        quote_asset=quote,
        maker_fee=maker_fee,
        taker_fee=taker_fee,
        fee_account=command.fee_account or DEFAULT_FEE_ACCOUNT,
        fee_asset=fee_asset,
    )


def fees_of(
    maker_fee: Number | None, taker_fee: Number | None, fee_asset: FeeAsset | None
) -> tuple[int, int] | Refusal:
    """Validate the fees, and return (maker, taker) in ten-thousandths of a percent. O(1)."""
    maker = 0 if maker_fee is None else maker_fee.to_units(FEE_DECIMALS)
    taker = 0 if taker_fee is None else taker_fee.to_units(FEE_DECIMALS)
    if maker is None or not -MOST_FEE <= maker <= MOST_FEE:
        return _invalid(f"maker_fee must be from -100 to 100 percent, with at most {FEE_DECIMALS} decimals")
    if taker is None or not 0 <= taker <= MOST_FEE:
        return _invalid(f"taker_fee must be from 0 to 100 percent, with at most {FEE_DECIMALS} decimals")
    if maker < 0 and fee_asset is not None:
        return _invalid("maker_fee must not be negative with fee_asset received: the taker pays in another asset")
    return maker, taker


def _limit_in_units(name: str, number: Number, decimals: int, largest: int) -> int | Refusal:
    units = number.to_units(decimals)
    if units is None or not 0 < units <= largest:
        fits = "fit 64 bits" if largest == MAX_INTEGER else f"be at most {largest // 10**decimals}"
        return _invalid(f"{name} must be above zero, have at most {decimals} decimals and {fits}")
    return units


def _invalid(detail: str) -> Refusal:
    return Refusal(Reason.INVALID_INSTRUMENT, detail)
