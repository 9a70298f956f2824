"""Resolves ambiguous numbers in commands, such as `1,500`, from the decimals of instruments and assets.

It also checks that a currency sign or a unit matches the instrument's assets.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import cached_property
from typing import Final

from raftbook.formats.json.fields import DEFAULT_ACCOUNT
from raftbook.formats.json.typed.spellings import is_money_as_quantity
from raftbook.formats.json.typed.typed_numbers import doubt_about, read_number, split_units
from raftbook.formats.json.typed.units import Goods, check_goods, check_money
from raftbook.vocabulary.types import VENUE_LEVEL
lazy from raftbook.engine.exchange import Exchange

type Pair = tuple[int, int]
"""The decimals of prices and of quantities."""

_MONEY: Final = ("price", "tick_size", "spend", "proceeds", "notional", "amount", "credit_limit")
"""The suffixes of the fields that may have a currency sign."""
_AMOUNTS: Final = (*_MONEY, "quantity", "size")
"""The suffixes of the fields whose decimals depend on an instrument or an asset."""


class Decimals:
    """Looks up decimals and assets. It is used only for ambiguous numbers, numbers with a unit, and refused commands.

    A lookup returns None if the answer is unknown. This base class has no exchange, so it knows nothing.
    """

    account = DEFAULT_ACCOUNT
    """The account of a trader's command that names none."""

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
        """Returns the symbol of an order. `_name` is its order id or its client order id."""
        return None

    def decided(self, command: Mapping[str, object], /) -> dict[str, str]:
        """Returns plain numbers, by field name, for those fields of a command that have a unit or an ambiguous comma.

        Raises InvalidCommandError if a unit or a currency sign does not match the asset.
        """
        found = {}
        for field, value in command.items():
            if not (isinstance(value, str) and field.endswith(_AMOUNTS)):
                continue
            units, number = split_units(value)
            if units:
                # A capture names no asset, so nothing says whether a sign fits its amount.
                if is_money_as_quantity(field, value) or (field == "amount" and self._asset_of(command) is None):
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
        """Whether the command may be for a contract, whose prices may be zero or less.

        An unknown instrument or order may just not have reached this node yet.
        """
        symbol = self._symbol_of(command)
        known = None if symbol is None else self._is_contract(symbol)
        return any(map(self._is_contract, self._symbols())) if known is None else known

    def assets_of(self, command: Mapping[str, object], /) -> tuple[str | None, str | None]:
        """The base asset and the quote asset of the command's instrument."""
        symbol = self._symbol_of(command)
        return (None, None) if symbol is None else (self._goods(symbol).base_asset, self._quote_asset(symbol))

    def _asset_of(self, command: Mapping[str, object]) -> str | None:
        """Returns the asset in which the command's amounts of money are given."""
        asset = command.get("paid_asset") or command.get("asset") or command.get("quote_asset")
        if isinstance(asset, str):
            return asset
        symbol = self._symbol_of(command)
        return None if symbol is None else self._quote_asset(symbol)

    def _symbol_of(self, command: Mapping[str, object]) -> str | None:
        symbol, name = command.get("symbol"), command.get("order_id") or command.get("client_order_id")
        if symbol is None and isinstance(name, int | str):  # A replace need not name its symbol.
            return self._symbol_of_order(str(command.get("account") or self.account), name)
        return None if symbol is None else str(symbol)

    def _of_field(self, field: str, command: Mapping[str, object]) -> int | None:
        # A dividend per unit may have any number of decimals, so the asset's decimals cannot resolve an ambiguous
        # comma.
        if "paid_asset" in command:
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
        """The most price decimals and quantity decimals of any live instrument.

        They are used for a command about an order that has not reached this node yet.
        """
        pairs = list(filter(None, map(self._of_instrument, self._symbols())))
        return (max(price for price, _ in pairs), max(quantity for _, quantity in pairs)) if pairs else None


class ExchangeDecimals(Decimals):
    """Looks up decimals in an exchange. `may_see` says which accounts' orders the sender may know; by default, all."""

    def __init__(
        self, exchange: Exchange, may_see: Callable[[str], bool] = lambda _: True, account: str = DEFAULT_ACCOUNT
    ) -> None:
        self.account = account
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
        if found is None:  # An unknown symbol may be a contract that is about to be added, even by the same request.
            return self._exchange.feature_level >= VENUE_LEVEL
        return found.is_contract

    def _symbol_of_order(self, account: str, name: int | str) -> str | None:
        exchange = self._exchange
        order = exchange.order(name) if isinstance(name, int) else exchange.order_by_client_id(account, name)
        return order.symbol if order is not None and order.account == account and self._may_see(account) else None
