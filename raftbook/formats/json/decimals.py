"""The decimals of instruments and assets decide what a number such as `1,500` means in a command.

Their assets decide whether a currency sign or a unit fits.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Final, TypeAlias

from raftbook.formats.json.fields import DEFAULT_ACCOUNT
from raftbook.formats.json.typed.spellings import is_money_as_quantity
from raftbook.formats.json.typed.typed_numbers import doubt_about, read_number, split_units
from raftbook.formats.json.typed.units import Goods, check_goods, check_money
from raftbook.vocabulary.types import VENUE_LEVEL

if TYPE_CHECKING:
    from raftbook.engine.exchange import Exchange

Pair: TypeAlias = tuple[int, int]
"""The decimals of prices and of quantities."""

_MONEY: Final = ("price", "tick_size", "spend", "proceeds", "notional", "amount", "credit_limit")
"""How the names of the fields end that may have a currency sign."""
_AMOUNTS: Final = (*_MONEY, "quantity", "size")
"""How the names of the fields end whose decimals an instrument or an asset fixes."""


class Decimals:
    """What an exchange knows. It is asked only about numbers with two readings or a unit, and about refused commands.

    None means that it does not know. This base class knows no exchange.
    """

    def _symbols(self) -> Iterable[str]:
        return ()

    def _of_instrument(self, _symbol: str, /) -> Pair | None:
        return None

    def _of_asset(self, _asset: str, /) -> int | None:
        return None

    def _quote_asset(self, _symbol: str, /) -> str | None:
        return None

    def _goods(self, symbol: str, /) -> Goods:
        return Goods(symbol)

    def _is_contract(self, _symbol: str, /) -> bool | None:
        return None

    def _symbol_of_order(self, _account: str, _name: int | str, /) -> str | None:
        """The name is the order id or the client order id."""
        return None

    def decided(self, command: Mapping[str, object], /) -> dict[str, str]:
        """The fields of a command that have a unit or a comma with two readings, as plain as they can be.

        Raises InvalidCommandError if a unit or a currency sign does not fit.
        """
        found = {}
        for field, value in command.items():
            if not (isinstance(value, str) and field.endswith(_AMOUNTS)):
                continue
            units, number = split_units(value)
            if units:
                if is_money_as_quantity(field, value):
                    continue
                symbol = self._symbol_of(command)
                goods = Goods() if symbol is None else self._goods(symbol)
                if field.endswith(_MONEY):
                    check_money(field, units, self._asset_of(command), goods)
                else:
                    check_goods(field, units, goods)
                found[field] = number
            if "," in value and doubt_about(value):
                found[field] = read_number(value, decimals=self._of_field(field, command))
        return found

    def may_be_for_contract(self, command: Mapping[str, object], /) -> bool:
        """Whether its prices may be zero or less. An instrument or an order that is unknown may still be on its way."""
        symbol = self._symbol_of(command)
        known = None if symbol is None else self._is_contract(symbol)
        return any(map(self._is_contract, self._symbols())) if known is None else known

    def assets_of(self, command: Mapping[str, object], /) -> tuple[str | None, str | None]:
        """The base asset and the quote asset of the command's instrument."""
        symbol = self._symbol_of(command)
        return (None, None) if symbol is None else (self._goods(symbol).base_asset, self._quote_asset(symbol))

    def _asset_of(self, command: Mapping[str, object]) -> str | None:
        """What the money in this command counts."""
        asset = command.get("paid_asset") or command.get("asset") or command.get("quote_asset")
        if isinstance(asset, str):
            return asset
        symbol = self._symbol_of(command)
        return None if symbol is None else self._quote_asset(symbol)

    def _symbol_of(self, command: Mapping[str, object]) -> str | None:
        symbol, name = command.get("symbol"), command.get("order_id") or command.get("client_order_id")
        if symbol is None and isinstance(name, int | str):  # A replace need not name its symbol.
            return self._symbol_of_order(str(command.get("account") or DEFAULT_ACCOUNT), name)
        return None if symbol is None else str(symbol)

    def _of_field(self, field: str, command: Mapping[str, object]) -> int | None:
        if "paid_asset" in command:  # A dividend for one unit can have any decimals.
            return None
        if field in ("amount", "credit_limit"):
            return self._of_asset(str(command.get("asset")))
        pair = self._of_command(command)
        if pair is None:
            return None
        if field.endswith(("price", "tick_size")):
            return pair[0]
        if field.endswith(("quantity", "lot_size")):
            return pair[1]
        return sum(pair) if field.endswith(("spend", "proceeds", "notional")) else None

    def _of_command(self, command: Mapping[str, object]) -> Pair | None:
        price, quantity = command.get("price_decimals"), command.get("quantity_decimals")
        if isinstance(price, int) and isinstance(quantity, int):
            return price, quantity
        symbol = self._symbol_of(command)
        return self._widest if symbol is None else self._of_instrument(symbol)

    @cached_property
    def _widest(self) -> Pair | None:
        """For an order that is still on its way: it may be in any live instrument."""
        pairs = list(filter(None, map(self._of_instrument, self._symbols())))
        return (max(price for price, _ in pairs), max(quantity for _, quantity in pairs)) if pairs else None


class ExchangeDecimals(Decimals):
    """`may_see` says of which accounts the sender may know the orders. By default, of all."""

    def __init__(self, exchange: Exchange, may_see: Callable[[str], bool] = lambda _: True) -> None:
        self._exchange = exchange
        self._may_see = may_see

    def _symbols(self) -> Iterable[str]:
        return self._exchange.live_books

    def _of_instrument(self, symbol: str) -> Pair | None:
        found = self._exchange.instruments.get(symbol)
        return None if found is None else (found.price_decimals, found.quantity_decimals)

    def _of_asset(self, asset: str) -> int | None:
        found = self._exchange.assets.get(asset)
        return None if found is None else found.decimals

    def _quote_asset(self, symbol: str) -> str | None:
        book = self._exchange.books.get(symbol)
        settlement = None if book is None else book.listing.settlement
        return None if settlement is None else settlement.quote_asset

    def _goods(self, symbol: str) -> Goods:
        found = self._exchange.instruments.get(symbol)
        return Goods(symbol) if found is None else Goods(symbol, found.base_asset, found.title)

    def _is_contract(self, symbol: str) -> bool | None:
        found = self._exchange.instruments.get(symbol)
        if found is None:  # It may be on its way, even in the same request.
            return self._exchange.feature_level >= VENUE_LEVEL
        return found.is_contract

    def _symbol_of_order(self, account: str, name: int | str) -> str | None:
        exchange = self._exchange
        order = exchange.order(name) if isinstance(name, int) else exchange.order_by_client_id(account, name)
        return order.symbol if order is not None and order.account == account and self._may_see(account) else None
