"""The simulated traders' view of a market, built from client API reads. It sizes orders to fit their funds. Pure."""

from collections.abc import Mapping, Sequence
from fractions import Fraction
from typing import Final, NamedTuple

from raftbook.engine.trading.limits import instrument_of
from raftbook.extras.sandbox.market.quoting import LEVEL_DOLLARS, SIGN, allowed_quantity
from raftbook.formats.json import command_from_fields
from raftbook.vocabulary.commands import AddInstrument
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import MAX_INTEGER, MOST_FEE, Side, TradingStatus
lazy from raftbook.client.values.documents import Book, Order

_LEVELS: Final = 10
_QUOTES_IN_MONEY: Final = 50
"""The funds available for one side are divided by this to get the size of a typical quote."""
_MOST_GROWTH: Final = 1.5
_USUAL_LOTS: Final = 100
"""The size of a typical quote, in lots, if the instrument has no assets and so needs no funds."""


class Holdings(NamedTuple):
    """An account's `free` amount of each asset, and its `position` in the contract or the base asset."""

    free: Mapping[str, str]
    position: str = "0"


def instrument_from(document: Mapping[str, object]) -> Instrument:
    names = [name for name in Instrument._fields if name in document and name in AddInstrument._fields]
    command = command_from_fields("add_instrument", {name: document[name] for name in names})
    assert isinstance(command, AddInstrument)
    instrument = instrument_of(command)
    assert isinstance(instrument, Instrument)
    return instrument


def price_from(text: str, instrument: Instrument) -> int:
    return _units(text, instrument.price_decimals) - instrument.floor


def _units(text: str, decimals: int) -> int:
    return int(Fraction(text) * 10**decimals)


class ClientView:
    """A market view (`View` in quoting.py) built from API reads. `orders` and the first `holdings` are the maker's.

    `size` is the typical quote quantity. By default it is derived from the funds, split among `markets` instruments.
    `first_size` is the typical quantity at the start. Price impact is measured against it, so quotes stay close to it.
    """

    levels = _LEVELS

    def __init__(
        self,
        instrument: Instrument,
        book: Book,
        orders: Sequence[Order],
        holdings: Mapping[str, Holdings],
        *,
        size: int | None,
        markets: int,
        first_size: int | None = None,
    ) -> None:
        self.instrument, self.log_index, self.maker = instrument, book["log_index"], next(iter(holdings))
        self.status = TradingStatus[book.get("status", "trading").upper()]
        self.short_of_money: dict[str, str] = {}
        """Maps each account that could not pay for an order to the asset that it lacks."""
        self._levels = {Side.BUY: book["bids"], Side.SELL: book["asks"]}
        self._quotes = {
            side: [
                (one["order_id"], price_from(one["price"], instrument), self._quantity_from(one["leaves_quantity"]))
                for one in orders
                if one["side"] == side.label and "price" in one
            ]
            for side in Side
        }
        self._width = instrument.width
        self._size, self._markets, self._first_size = size, markets, first_size
        self._position_rooms = {
            (account, side): (instrument.max_position or MAX_INTEGER)
            - SIGN[side] * self._quantity_from(one.position)
            - sum(leaves for _, _, leaves in self._quotes[side] if account == self.maker)
            for account, one in holdings.items()
            for side in Side
        }
        self._rooms = {account: self._rooms_of(account, one) for account, one in holdings.items()}
        self._left = {account: dict(rooms) for account, rooms in self._rooms.items()}

    def quotes(self, side: Side) -> list[tuple[int, int]]:
        return [(order_id, price) for order_id, price, _ in self._quotes[side]]

    def best_of_users(self, side: Side) -> int | None:
        for price_text, quantity in self._levels[side]:
            price = price_from(price_text, self.instrument)
            if self._quantity_from(quantity) > sum(leaves for _, one, leaves in self._quotes[side] if one == price):
                return price
        return None

    def quantity(self, account: str, side: Side, price: int, dollars: float) -> int:
        """Returns the quantity of a new order, or 0 if the account cannot place it. Reserves its money."""
        instrument, wanted = self.instrument, int(dollars / LEVEL_DOLLARS * self._usual_size(account, side, price))
        if account != self.maker and self._first_size:
            offered = self.best_of_users(Side.SELL if side is Side.BUY else Side.BUY)
            if offered is not None and SIGN[side] * (price - offered) >= 0:
                # Take a user's order in small parts, so that the price has time to react to it.
                wanted = min(wanted, self._first_size)
        if instrument.quote_asset is None:
            return allowed_quantity(wanted, price, instrument)
        cost, left = self._cost(side, price), self._left[account]
        room = self._position_rooms[account, side]
        quantity = allowed_quantity(min(wanted, left[side] // cost, room), price, instrument)
        if quantity > room:
            return 0
        if quantity * cost > left[side]:
            self.short_of_money[account] = self._asset(side)
            return 0
        left[side] -= quantity * cost
        self._position_rooms[account, side] -= quantity
        return quantity

    def usual_quote(self, side: Side, price: int) -> int:
        """Returns the quantity of the market maker's typical quote."""
        return allowed_quantity(int(self._usual_size(self.maker, side, price)), price, self.instrument)

    def _usual_size(self, account: str, side: Side, price: int) -> float:
        instrument = self.instrument
        if instrument.quote_asset is None:
            return self._size or _USUAL_LOTS * instrument.lot_size
        # A contract costs next to nothing near its floor or cap. Quotes there should not be huge.
        usual_cost = self._width * MOST_FEE // 2 if instrument.is_contract else self._cost(side, price)
        size = self._size or self._rooms[account][side] / usual_cost / _QUOTES_IN_MONEY / self._markets
        if account == self.maker and self._first_size:
            size = min(size, _MOST_GROWTH * self._first_size)
        return min(size, (instrument.max_position or MAX_INTEGER) / _LEVELS)

    def _asset(self, side: Side) -> str:
        return (self.instrument.base_asset if side is Side.SELL else None) or self.instrument.quote_asset or ""

    def _cost(self, side: Side, price: int) -> int:
        """Returns what one unit of quantity costs with fees, in the asset that it spends, scaled by `MOST_FEE`."""
        instrument = self.instrument
        fee = max(0, instrument.maker_fee or 0, instrument.taker_fee or 0)
        if instrument.is_contract:
            stake = price if side is Side.BUY else self._width - price
            return stake * MOST_FEE + fee * min(price, self._width - price)
        return price * (MOST_FEE + fee) if side is Side.BUY else MOST_FEE

    def _rooms_of(self, account: str, holdings: Holdings) -> dict[Side, int]:
        """Returns the funds available for new orders on each side. For contracts, see rule 50 of SEMANTICS.md."""
        instrument = self.instrument
        notional_decimals = instrument.price_decimals + instrument.quantity_decimals
        free = {side: holdings.free.get(self._asset(side), "0") for side in Side}
        money = _units(free[Side.BUY], notional_decimals) * MOST_FEE
        if not instrument.is_contract:
            return {Side.BUY: money, Side.SELL: self._quantity_from(free[Side.SELL]) * MOST_FEE}
        position = self._quantity_from(holdings.position)
        needs = {
            side: sum(leaves * self._cost(side, price) for _, price, leaves in quotes if account == self.maker)
            - max(0, -SIGN[side] * position) * self._width * MOST_FEE
            for side, quotes in self._quotes.items()
        }
        held = max(0, *needs.values())
        return {side: max(0, money) + held - need for side, need in needs.items()}

    def _quantity_from(self, text: str) -> int:
        return _units(text, self.instrument.quantity_decimals)
