"""Checks new orders and amendments against their symbol's Binance rules, using this node's current state."""

from collections.abc import Iterator, Sequence
from fractions import Fraction
from typing import Final

from raftbook.cluster.config.binance_rules import Rules, SymbolRules
from raftbook.extras.binance.common import shapes
from raftbook.extras.binance.common.errors import INVALID_ORDER, INVALID_PREVENTION, BinanceError, Fault
from raftbook.extras.binance.rules.filters import Counts, FilteredFields, broken_by_counts, broken_by_terms
from raftbook.queries import State
from raftbook.queries.accounts import balances_of
from raftbook.queries.markets import last_price_of, levels_of
from raftbook.queries.order_search import Conditions, found_orders
from raftbook.vocabulary.commands import NewList, NewOrder
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import PERCENT_DECIMALS, ListType, Number, OrderType, Peg, Side, TimeInForce, row_of

_ICEBERG_TOO_LARGE: Final = Fault(400, -2010, "IcebergQty exceeds QTY.")
_TOO_MANY_AMENDMENTS: Final = Fault(400, -2038, "Filter failure: MAX_NUM_ORDER_AMENDS")
_NO_AMENDMENTS: Final = Fault(400, -2038, "Order amend is not supported for this symbol.")
_NO_REPLACEMENTS: Final = Fault(400, -2010, "Order cancel-replace is not supported for this symbol.")
_NO_AMOUNTS: Final = Fault(400, -2010, "Quote order qty market orders are not support for this symbol.")
_NO_OCO: Final = Fault(400, -2010, "OCO orders are not supported for this symbol")


def check_new(rules: Rules, state: State, instrument: Instrument, command: NewOrder | NewList) -> None:
    """Raises BinanceError if Binance would refuse the order, or an order of the list."""
    orders = command.orders if isinstance(command, NewList) else (command,)
    terms = [_terms_of(state, instrument, order) for order in orders]
    for order, one in zip(orders, terms, strict=True):
        if one.iceberg_quantity and order.time_in_force is not TimeInForce.GTC:
            raise BinanceError(INVALID_ORDER)
        if one.iceberg_quantity and one.quantity and one.iceberg_quantity > one.quantity:
            raise BinanceError(_ICEBERG_TOO_LARGE)
    added = _counts_of(orders, lists=int(isinstance(command, NewList)))
    if (own := rules.of(instrument.symbol)) is not None:
        for fault in _not_allowed(own, command):
            raise BinanceError(fault)
        _refuse(broken_by_terms(own.filters, terms, _last_price(state, instrument)))
        in_symbol = [*found_orders(state, Conditions([command.account], instrument.symbol))]
        _refuse(broken_by_counts(own.filters, _open_counts(in_symbol), added))
        most, bought = own.filter("MAX_POSITION").max_position, _bought(state, instrument, command, terms)
        if most is not None and bought and _position(state, instrument, command.account, in_symbol) + bought > most:
            _refuse("MAX_POSITION")
    if rules.exchange_filters:
        in_all = [*found_orders(state, Conditions([command.account]))]
        _refuse(broken_by_counts(rules.exchange_filters, _open_counts(in_all), added))


def check_replacement(own: SymbolRules) -> None:
    if not own.cancel_replace_allowed:
        raise BinanceError(_NO_REPLACEMENTS)


def check_amendment(own: SymbolRules, instrument: Instrument, order: OrderState, quantity: Number, count: int) -> None:
    """Raises BinanceError unless the order may get this quantity. It was amended `count` times before."""
    if not own.amend_allowed:
        raise BinanceError(_NO_AMENDMENTS)
    price = None if order.order_type is OrderType.STOP else _price(order.price, instrument)
    prices = () if price is None else (price,)
    terms = FilteredFields(order.side, _exact(quantity), prices, stop_price=_price(order.stop_price, instrument))
    _refuse(broken_by_terms(own.filters, [terms], None))  # None skips the checks against the last price.
    most = own.filter("MAX_NUM_ORDER_AMENDS").max_num_order_amends
    if most is not None and count >= most:
        raise BinanceError(_TOO_MANY_AMENDMENTS)


def _refuse(filter_type: str | None) -> None:
    if filter_type is not None:
        raise BinanceError(Fault(400, -1013, f"Filter failure: {filter_type}"))


# --- What a symbol allows ---------------------------------------------------------------------------------------------


def _not_allowed(own: SymbolRules, command: NewOrder | NewList) -> Iterator[Fault]:
    if isinstance(command, NewList):
        if command.list_type is not ListType.OTO and not own.oco_allowed:
            yield _NO_OCO
        is_opo = not command.orders[-1].quantity.mantissa
        if command.list_type is not ListType.OCO and not (own.opo_allowed if is_opo else own.oto_allowed):
            yield _not_supported("OPO" if is_opo else "OTO")
        for order in command.orders:
            yield from _not_allowed(own, order)
        return
    name = _type_of(command)
    if own.order_types is not None and name not in own.order_types:
        yield _not_supported(name.replace("_", " ").capitalize())
    for words, is_used, is_allowed in (
        ("Iceberg", command.display_quantity is not None, own.iceberg_allowed),
        ("Trailing stop", command.trailing_percent is not None, own.allow_trailing_stop),
        ("Pegged", command.peg is not None, own.peg_instructions_allowed),
    ):
        if is_used and not is_allowed:
            yield _not_supported(words)
    if (command.spend or command.proceeds) and not own.quote_order_qty_market_allowed:
        yield _NO_AMOUNTS
    mode, modes = command.self_trade_prevention, own.allowed_self_trade_prevention_modes
    if mode is not None and modes is not None and shapes.PREVENTIONS[mode] not in modes:
        yield INVALID_PREVENTION


def _not_supported(words: str) -> Fault:
    return Fault(400, -2010, f"{words} orders are not supported for this symbol.")


def _type_of(order: NewOrder) -> str:
    if order.trigger is not None:
        return shapes.TAKE_PROFIT_TYPES[order.order_type]
    return shapes.POST_ONLY if order.post_only else shapes.ORDER_TYPES[order.order_type]


# --- What filters look at ---------------------------------------------------------------------------------------------


def _exact(number: Number | None) -> Fraction | None:
    """Converts a Number to a Fraction. Returns None for None, and for 0, which marks a missing quantity."""
    return Fraction(number.mantissa, 10**number.decimals) if number is not None and number.mantissa else None


def _price(units: int | None, instrument: Instrument) -> Fraction | None:
    return _exact(Number(units or 0, instrument.price_decimals))


def _last_price(state: State, instrument: Instrument) -> Fraction | None:
    return _price(last_price_of(state, instrument.symbol), instrument)


def _terms_of(state: State, instrument: Instrument, order: NewOrder) -> FilteredFields:
    return FilteredFields(
        order.side,
        _exact(order.quantity),
        (*filter(None, (_exact(order.price), _pegged_price(state, instrument, order))),),
        _exact(order.spend or order.proceeds),
        _exact(order.stop_price),
        _exact(order.display_quantity),
        None if order.trailing_percent is None else order.trailing_percent.to_units(PERCENT_DECIMALS),
        triggers_above=(order.side is Side.BUY) == (order.trigger is None),
    )


def _pegged_price(state: State, instrument: Instrument, order: NewOrder) -> Fraction | None:
    """Returns the order's pegged price in the current book. None if it has no peg, or that price level is missing."""
    if order.peg is None:
        return None
    side = Side.BUY if (order.side is Side.BUY) == (order.peg is Peg.SAME_SIDE) else Side.SELL
    offset = order.peg_offset or 0
    levels = levels_of(state, instrument.symbol, side, offset + 1)
    return _price(levels[offset][0], instrument) if offset < len(levels) else None


def _counts_of(orders: Sequence[NewOrder | OrderState], lists: int) -> Counts:
    algo_orders = sum(row_of(order.order_type).is_stop for order in orders)
    return Counts(len(orders), algo_orders, sum(order.display_quantity is not None for order in orders), lists)


def _open_counts(orders: Sequence[OrderState]) -> Counts:
    return _counts_of(orders, len({order.list_id for order in orders} - {None}))


def _bought(
    state: State, instrument: Instrument, command: NewOrder | NewList, terms: Sequence[FilteredFields]
) -> Fraction:
    """Returns the most base quantity that the new orders can buy. An OCO pair counts once."""
    has_pair = isinstance(command, NewList) and command.list_type is not ListType.OTO
    last_price, bought = _last_price(state, instrument), Fraction()
    for one in terms[:-1] if has_pair else terms:
        if one.side is Side.BUY:
            bought += one.amount / last_price if one.amount and last_price else one.quantity or 0
    return bought


def _position(state: State, instrument: Instrument, account: str, orders: Sequence[OrderState]) -> Fraction:
    """Returns the account's balance of the base asset, plus the unfilled quantity of its open buy orders."""
    owned = sum(_exact(one.balance) or 0 for one in balances_of(state, account, instrument.base_asset))
    wanted = sum(order.leaves_quantity for order in orders if order.side is Side.BUY)
    return owned + Fraction(wanted, 10**instrument.quantity_decimals)
