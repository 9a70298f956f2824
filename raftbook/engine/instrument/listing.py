# Compiled with mypyc.
"""The data of an instrument that its orders need: units, assets and fees."""

from typing import TYPE_CHECKING, Final, final

from librt.strings import BytesWriter

from raftbook.engine.instrument.amounts import Balance, fee_on, product_fits
from raftbook.engine.instrument.contract import NO_EXPOSURE, Contract, Exposure
from raftbook.vocabulary.codes import BUY, NONE, RECEIVED, SELL
from raftbook.vocabulary.event_bytes import SHORT_ARRAY, write_text
from raftbook.vocabulary.events import EVENT_CLASSES, OrderEvent
from raftbook.vocabulary.types import MAX_INTEGER, MOST_FEE, POWERS_OF_TEN

if TYPE_CHECKING:
    from collections.abc import Callable

    from mypy_extensions import i64

    from raftbook.vocabulary.records import AssetRecord, Instrument

_TOO_MUCH: Final = 2**64
_ORDER_KINDS: Final = [kind for kind, event in enumerate(EVENT_CLASSES) if event is OrderEvent]


@final
class Fees:
    """An account's fee rates in an instrument, in ten-thousandths of a percent. Orders share these objects."""

    __slots__ = ("highest", "maker", "taker")

    def __init__(self, maker: i64, taker: i64) -> None:
        self.maker = maker
        self.taker = taker
        self.highest = max(maker, taker)


@final
class OrderLeg:
    """The terms of an order in a list that determine its hold. `price` is NONE if the order has no price."""

    __slots__ = ("fees", "leaves", "price", "side")

    def __init__(self, side: i64, price: i64, leaves: i64, fees: Fees) -> None:
        self.side = side
        self.price = price
        self.leaves = leaves
        self.fees = fees


@final
class Settlement:
    """The assets and fees of an instrument.

    `fees` applies to all accounts that are not in `own_fees`. Fees are paid into `fee_balance`. If buyers pay in the
    base asset, their fees go to `base_fee_balance`; otherwise that is None. `maker_fee` and `taker_fee` are the fees of
    the last trade. `maker_closed` and `taker_closed` are the position quantities that this trade closed.

    A `contract` has no base asset. Its sell orders hold the quote asset, so that also serves as the base asset.

    Other instruments sum up each account's live orders in `exposures`, once they have had a `max_position`.
    """

    __slots__ = (
        "_base_divisor",
        "_base_factor",
        "base_asset",
        "base_decimals",
        "base_fee_balance",
        "contract",
        "exposures",
        "fee_balance",
        "fees",
        "maker_closed",
        "maker_fee",
        "own_fees",
        "quote_asset",
        "quote_decimals",
        "quote_divisor",
        "quote_factor",
        "taker_closed",
        "taker_fee",
    )

    def __init__(
        self,
        instrument: Instrument,
        base: AssetRecord,
        quote: AssetRecord,
        fee_balance_of: Callable[[str], Balance],
        before: Settlement | None,
    ) -> None:
        """`before` is the settlement that this one replaces. Its positions and per-account fees are kept."""
        contract = None if before is None else before.contract
        if contract is None and instrument.is_contract:
            contract = Contract(instrument, quote.decimals)
        self.contract: Contract | None = contract
        self.exposures: dict[str, Exposure] | None = None if before is None else before.exposures
        if self.exposures is None and contract is None and instrument.max_position is not None:
            self.exposures = {}
        self.base_asset = base.asset
        self.quote_asset = quote.asset
        self.base_decimals: i64 = base.decimals
        self.quote_decimals: i64 = quote.decimals
        self.fee_balance = fee_balance_of(quote.asset)
        self.base_fee_balance = fee_balance_of(base.asset) if instrument.fee_asset == RECEIVED else None
        self.fees = Fees(instrument.maker_fee or 0, instrument.taker_fee or 0)
        self.own_fees: dict[str, Fees] = {} if before is None else before.own_fees
        self.maker_fee: i64 = 0
        self.taker_fee: i64 = 0
        self.maker_closed: i64 = 0
        self.taker_closed: i64 = 0
        # To convert a quantity or a notional to asset units, multiply by the factor and divide by the divisor. At least
        # one of the two is always 1.
        quantity_decimals = instrument.quantity_decimals
        notional_decimals = quantity_decimals + instrument.price_decimals
        self._base_factor: i64 = _power_of_ten(base.decimals - quantity_decimals)
        self._base_divisor: i64 = _power_of_ten(quantity_decimals - base.decimals)
        self.quote_factor: i64 = _power_of_ten(quote.decimals - notional_decimals)
        self.quote_divisor: i64 = _power_of_ten(notional_decimals - quote.decimals)

    def fees_of(self, account: str) -> Fees:
        """Returns the fee rates for a new order of this account."""
        return self.own_fees.get(account, self.fees) if self.own_fees else self.fees

    def asset_of(self, side: i64) -> str:
        """Returns the asset that an order of this side holds."""
        return self.base_asset if side == SELL else self.quote_asset

    def needed(self, side: i64, price: i64, leaves: i64, fees: Fees) -> i64:
        """Returns the amount that such an order holds while it is open, or NONE if that exceeds 64 bits. O(1)."""
        if side == SELL:
            return self.base_amount(leaves)
        cost = self.quote_amount(price * leaves)
        if cost == NONE or self.base_fee_balance is not None:
            return cost
        fee = fee_on(cost, fees.highest)
        if cost > MAX_INTEGER - fee:
            return NONE
        return cost + fee

    def pays_in_base(self, side: i64) -> bool:
        """Whether an order of this side pays its fee in the base asset."""
        return side == BUY and self.base_fee_balance is not None

    def sure_to_bring(self, entry: OrderLeg) -> int:
        """Returns the minimum amount that a list's entry order receives if its open quantity is filled, after fees.

        The amount is in the asset that the order receives. It may exceed 64 bits.
        """
        leaves: int = entry.leaves
        highest: int = max(0, entry.fees.highest)
        if entry.side == BUY:
            brought = self.base_units(leaves)
            return brought - brought * highest // MOST_FEE if self.pays_in_base(BUY) else brought
        price: int = max(0, entry.price)
        factor: int = self.quote_factor
        divisor: int = self.quote_divisor
        brought = price * leaves * factor // divisor
        return brought - brought * highest // MOST_FEE

    def quantity_of(self, base_amount: int) -> int:
        """The largest quantity that is at most this amount of the base asset."""
        factor: int = self._base_factor
        divisor: int = self._base_divisor
        return base_amount * divisor // factor

    def base_units(self, quantity: int) -> int:
        """The amount of the base asset for a multiple of the lot. It may be negative, or beyond 64 bits."""
        factor: int = self._base_factor
        divisor: int = self._base_divisor
        return quantity * factor // divisor

    def needed_by_list(self, side: i64, entry: OrderLeg | None, others: list[OrderLeg]) -> int:
        """Returns the amount that a list holds of `asset_of(side)`. `others` are the list's pair or its exits.

        If the hold of a single order exceeds 64 bits, so does the result.
        """
        needed: int = 0
        for leg in others:
            if leg.side == side:
                needed = max(needed, self._needed_by(leg))
        if entry is None or needed > MAX_INTEGER:
            return needed
        if entry.side == side:
            return needed + self._needed_by(entry)
        return max(0, needed - self.sure_to_bring(entry))

    def _needed_by(self, leg: OrderLeg) -> int:
        if leg.side == BUY and leg.price == NONE:
            return 0  # A buy without a price never rests, so it holds nothing.
        needed: int = self.needed(leg.side, leg.price, leg.leaves, leg.fees)
        return _TOO_MUCH if needed == NONE else needed

    def exposure(self, entry: OrderLeg | None, others: list[OrderLeg]) -> Exposure:
        """Returns the exposure of an order or a list.

        `others` are the list's OCO pair or its exits. At most one of these can trade, so only the largest counts.
        """
        total = NO_EXPOSURE
        for leg in others:
            total = total.at_least(self.exposure_of(leg))
        return total if entry is None else total.plus(self.exposure_of(entry), 1)

    def exposure_of(self, leg: OrderLeg) -> Exposure:
        """Returns the exposure of one order. Outside contracts, only the quantity counts and the cost is 0."""
        if self.contract is not None:
            return self.contract.exposure(leg.side, leg.price, leg.leaves, leg.fees.highest)
        return Exposure(0, leg.leaves, 0, 0) if leg.side == BUY else Exposure(0, 0, 0, leg.leaves)

    def base_amount(self, quantity: i64) -> i64:
        return _amount(quantity, self._base_factor, self._base_divisor)

    def quote_amount(self, notional: i64) -> i64:
        return _amount(notional, self.quote_factor, self.quote_divisor)


@final
class Listing:
    """An instrument's units and settlement, in the form that its orders use.

    `is_limited` says whether the instrument has any limits. `settlement` is None if it has no assets. `is_spot` says
    that it has a base and a quote asset. In a spot market, a buy order can rest only if it has a price.

    `closed_net_quantity` is bought minus sold over all closed orders, including forgotten ones. It lets the invariants
    check bought = sold at any time. Only its value modulo 2**63 counts.
    """

    __slots__ = (
        "closed_net_quantity",
        "contract",
        "forbids_self_trades",
        "heads",
        "instrument",
        "is_contract",
        "is_limited",
        "is_spot",
        "lot_size",
        "price_decimals",
        "quantity_decimals",
        "scratch",
        "self_trade_prevention",
        "settlement",
        "symbol",
        "text",
        "tick_size",
    )

    def __init__(self, instrument: Instrument) -> None:
        self.instrument = instrument
        self.symbol = instrument.symbol
        self.price_decimals: i64 = instrument.price_decimals
        self.quantity_decimals: i64 = instrument.quantity_decimals
        self.tick_size: i64 = instrument.tick_size
        self.lot_size: i64 = instrument.lot_size
        self.self_trade_prevention: i64 = int(instrument.self_trade_prevention)
        self.forbids_self_trades = instrument.self_trades is not None
        self.settlement: Settlement | None = None
        self.contract: Contract | None = None
        self.is_contract = instrument.is_contract
        self.is_limited = False
        self.is_spot = False
        out = BytesWriter()
        write_text(out, instrument.symbol)
        self.closed_net_quantity: i64 = 0
        self.text = out.getvalue()
        """The symbol, encoded as in events."""
        self.heads = [bytes((SHORT_ARRAY | 9, kind)) + self.text for kind in range(max(_ORDER_KINDS) + 1)]
        """The first bytes of an OrderEvent of this instrument, indexed by event kind."""
        self.scratch = out
        """A scratch buffer in which each of the instrument's orders builds its cached encoding, `Order.encoded`."""

    def quantity_of_exits(self, side: i64, quantity: i64, fees: Fees | None) -> int:
        """The whole lots that an entry order with these terms is sure to leave for its exits, after its fee."""
        settlement = self.settlement
        if settlement is None or fees is None or not settlement.pays_in_base(side):
            return quantity
        lot: int = self.lot_size
        return settlement.quantity_of(settlement.sure_to_bring(OrderLeg(side, NONE, quantity, fees))) // lot * lot


def _power_of_ten(exponent: int) -> int:
    """Returns 10**exponent, clamped to the range from 1 to MAX_INTEGER.

    Clamping is harmless: a divisor beyond 64 bits could only divide notionals that are beyond 64 bits too.
    """
    return min(POWERS_OF_TEN[max(0, exponent)], MAX_INTEGER)


# In compiled code, a conditional expression boxes an i64. So these functions use `if` statements instead.


def _amount(units: i64, factor: i64, divisor: i64) -> i64:
    """Returns `units * factor // divisor`, or NONE if that exceeds 64 bits."""
    if divisor != 1:
        return units // divisor
    if factor == 1:
        return units
    if not product_fits(units, factor, 0):
        return NONE
    return units * factor
