# Compiled with mypyc.
"""Converts the arguments of plain calls, such as `Exchange.limit`, into the current command.

These functions set the fields that request.py would read from the bytes of the same command. They raise TypeError or
ValueError for an argument that the log could not hold. Everything else is validated as for any other command.
"""

from operator import index, ne
from typing import TYPE_CHECKING, Final, Protocol, SupportsIndex

from raftbook.engine.book.order import Order
from raftbook.vocabulary.codes import BUY, CANCEL_ORDER, DAY, GTC, NEW_ORDER, NONE, REPLACE_ORDER, SELL
from raftbook.vocabulary.commands import AddInstrument, NewOrder
from raftbook.vocabulary.event_bytes import decode_order
from raftbook.vocabulary.fields import Text, fields_of
from raftbook.vocabulary.types import CLIENT_ORDER_IDS, IDENTIFIERS, MAX_DECIMALS, MAX_INTEGER, SYMBOL_PATTERN, Number

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.instrument.listing import Listing
    from raftbook.engine.state.request import EngineRequest
    from raftbook.engine.state.state import State

_NAMES: Final = {field.name: field.kind for field in fields_of(NewOrder) if isinstance(field.kind, Text)}
_IN_UNITS: Final = "; count in units of the instrument's last decimal place, such as 10025 for 100.25"
_HINTS: Final = {"price": _IN_UNITS, "quantity": _IN_UNITS, "tick_size": _IN_UNITS, "lot_size": _IN_UNITS}


class Name(Protocol):
    """Stands for `str`. With a real `str` annotation, compiled code raises a TypeError without the argument's name."""

    def encode(self) -> bytes: ...


def instrument_command(
    symbol: Name,
    price_decimals: SupportsIndex,
    quantity_decimals: SupportsIndex,
    tick_size: SupportsIndex,
    lot_size: SupportsIndex,
) -> AddInstrument:
    prices, quantities = _decimals("price_decimals", price_decimals), _decimals("quantity_decimals", quantity_decimals)
    tick, lot = Number(integer("tick_size", tick_size, 1), prices), Number(integer("lot_size", lot_size, 1), quantities)
    return AddInstrument(_new_symbol(_text("symbol", symbol)), prices, quantities, tick, lot)


def set_new_order(
    state: State,
    symbol: Name,
    account: Name,
    client_order_id: Name,
    side: SupportsIndex,
    order_type: i64,
    time_in_force: SupportsIndex,
    quantity: SupportsIndex,
    post_only: object,
) -> None:
    """Prepares the request for a new order without a price. `set_price` adds the price."""
    request = state.request
    request.begin_plain(NEW_ORDER)
    name = _text("symbol", symbol)
    request.book = book = state.catalog.find(name)
    request.symbol = _new_symbol(name) if book is None else book.symbol
    _set_account(state, account)
    _set_client_order_id(state, client_order_id)
    request.side = _word("side", side, BUY, SELL, "BUY or SELL")
    request.order_type = order_type
    request.time_in_force = _word("time_in_force", time_in_force, GTC, DAY, "TimeInForce.GTC, IOC, FOK or DAY")
    request.post_only = post_only is not False and _flag("post_only", post_only)
    request.price = NONE
    request.quantity = integer("quantity", quantity, 1)
    _set_decimals(request, None if book is None else book.listing)


def set_price(request: EngineRequest, price: SupportsIndex, listing: Listing | None) -> None:
    """Sets the request's price. It must be positive, except that a contract allows 0, its floor."""
    lowest: i64 = 1
    if listing is not None and listing.is_contract:
        lowest = 0
    request.price = integer("price", price, lowest)


def set_cancel(state: State, account: Name, client_order_id: Name | None, order_id: SupportsIndex | None) -> None:
    state.request.begin_plain(CANCEL_ORDER)
    _set_order_name(state, account, client_order_id, order_id)


def set_replace(
    state: State,
    account: Name,
    client_order_id: Name | None,
    order_id: SupportsIndex | None,
    price: SupportsIndex | None,
    quantity: SupportsIndex | None,
) -> None:
    request = state.request
    request.begin_plain(REPLACE_ORDER)
    _set_order_name(state, account, client_order_id, order_id)
    request.time_in_force = request.price = request.quantity = NONE
    known = request.known_order
    listing: Listing | None = None
    if known is not None:
        listing = known.listing if isinstance(known, Order) else state.books[decode_order(known).symbol].listing
    if price is not None:
        set_price(request, price, listing)
    if quantity is not None:
        request.quantity = integer("quantity", quantity, 0)
    _set_decimals(request, listing)


def _set_order_name(state: State, account: Name, client_order_id: Name | None, order_id: SupportsIndex | None) -> None:
    request = state.request
    _set_account(state, account)
    if client_order_id is not None and order_id is None:
        request.order_id = NONE
        _set_client_order_id(state, client_order_id)
    elif client_order_id is None and order_id is not None:
        request.order_id = integer("order_id", order_id, 1)
        request.client_order_id = b""
        request.known_order = state.registry.find_by_id(request.account, request.order_id)
    else:
        raise TypeError("name the order by exactly one of client_order_id and order_id")


def _set_account(state: State, account: Name) -> None:
    request, name = state.request, _text("account", account)
    request.known_account = known = state.registry.accounts.get(name)
    if known is not None:
        request.account = known.name
        return
    encoded = name.encode()
    if not IDENTIFIERS.allows(encoded):
        raise _invalid_name("account", name, request.level.number)
    request.account = encoded.decode()  # `name` may be of a subclass of str, which a snapshot cannot hold.


def _set_client_order_id(state: State, client_order_id: Name) -> None:
    """Sets the client order id, and looks up the order that has it. Call this after `_set_account`."""
    request, name = state.request, _text("client_order_id", client_order_id)
    request.client_order_id = text = name.encode()
    account = request.known_account
    if account is None:
        request.known_order = state.registry.closed.find(request.account, text)
    else:
        request.known_order = account.open_orders.get(text) or account.closed_orders.get(text)
    if request.known_order is None and not (IDENTIFIERS if request.level.number == 1 else CLIENT_ORDER_IDS).allows(
        text
    ):
        raise _invalid_name("client_order_id", name, request.level.number)


def _set_decimals(request: EngineRequest, listing: Listing | None) -> None:
    """Copies the instrument's decimals. Without a listing they do not matter, as the command will be refused."""
    if listing is None:
        request.price_decimals = request.quantity_decimals = 0
    else:
        request.price_decimals = listing.price_decimals
        request.quantity_decimals = listing.quantity_decimals


# --- Single arguments ------------------------------------------------------------------------------------------------


def integer(name: str, value: SupportsIndex, lowest: i64) -> i64:
    """Returns `value` as an integer. Raises if it is below `lowest` or exceeds 64 bits."""
    number = _any_integer(name, value, "an integer")
    if number >> 63 == 0:
        fitting: i64 = number
        if fitting >= lowest:
            return fitting
    raise ValueError(f"{name} must be from {lowest} to {MAX_INTEGER}, not {_shown(value)}")


def _decimals(name: str, value: SupportsIndex) -> i64:
    return _word(name, value, 0, MAX_DECIMALS, f"an integer from 0 to {MAX_DECIMALS}")


def _word(name: str, value: SupportsIndex, lowest: int, highest: int, expected: str) -> i64:
    number = _any_integer(name, value, expected)
    if not lowest <= number <= highest:
        raise ValueError(f"{name} must be {expected}, not {_shown(value)}")
    return number


def _any_integer(name: str, value: SupportsIndex, expected: str) -> int:
    """Converts to int, also from numpy integers and enum members. Rejects a bool, which is ambiguous as a side."""
    if isinstance(value, int) and not isinstance(value, bool):
        return value + 0  # Turns an enum member into a plain int.
    return _other_integer(name, value, expected)


def _other_integer(name: str, value: SupportsIndex, expected: str) -> int:
    try:
        number = index(value)
    except TypeError:
        raise _wrong_type(name, value, expected) from None
    if isinstance(value, bool):
        raise _wrong_type(name, value, expected)
    return number


def _wrong_type(name: str, value: object, expected: str) -> TypeError:
    return TypeError(f"{name} must be {expected}, not {_shown(value)}{_HINTS.get(name, '')}")


def _flag(name: str, value: object) -> bool:
    flag = bool(value)
    if ne(value, flag):  # In compiled code, `!=` must return a bool, but numpy's `!=` does not.
        raise TypeError(f"{name} must be True or False, not {_shown(value)}")
    return flag


def _text(name: str, value: Name) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{name} must be a string, not {_shown(value)}")
    return value


def _new_symbol(symbol: str) -> str:
    if SYMBOL_PATTERN.fullmatch(symbol) is None:
        raise _invalid_name("symbol", symbol, 1)
    return symbol.encode().decode()


def _invalid_name(name: str, value: str, feature_level: i64) -> ValueError:
    kind = _NAMES[name]
    if feature_level == 1 and kind.at_level_1 is not None:
        kind = kind.at_level_1
    return ValueError(f"{name} must be {kind.allowed}, not {_shown(value)}")


def _shown(value: object) -> str:
    return ascii(value)[:60]
