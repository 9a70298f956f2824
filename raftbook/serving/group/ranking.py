"""What each account is worth in one asset, and what it has gained. No I/O.

Amounts are in fine units (history/money/sums.py). Sums are exact, and are rounded once, for the reader.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from fractions import Fraction
from itertools import islice
from math import lcm
from typing import Final, Literal, NamedTuple

from msgspec import Struct

from raftbook.engine.contracts import position_record
from raftbook.engine.exchange import Exchange
from raftbook.engine.state.event_writer import TRADES_KEPT
from raftbook.engine.state.order_book import OrderBook
from raftbook.formats.json import decimal_text
from raftbook.records.history.money.sums import fine_units
from raftbook.vocabulary.codes import ENDED
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.types import POWERS_OF_TEN

TRADES_OF_A_PRICE: Final = 100


class Standing(Struct, kw_only=True, forbid_unknown_fields=True):
    """One account of a ranking. Accounts with equal figures have the same `rank`.

    `value` leaves out the assets in `unpriced`. `profit` is None if the history lacks transfers, or if the account has
    traded an asset without a price.
    """

    rank: int
    account: str
    value: str
    profit: str | None
    unpriced: list[str]


class Ranking(Struct, kw_only=True, forbid_unknown_fields=True):
    """The accounts by their profit in `asset`, or by their value if a profit is unknown.

    `prices_from` has the market whose trades give each other asset its price. `warnings` say what is unknown.
    """

    asset: str
    ranked_by: Literal["profit", "value"]
    accounts: list[Standing]
    prices_from: dict[str, str]
    warnings: list[str]


class Held(NamedTuple):
    """What an account has: by asset, and by the symbol of a contract."""

    balances: dict[str, int]
    positions: dict[str, int]


def held_by(exchange: Exchange, account: str, contracts: Iterable[str]) -> Held:
    positions = {}
    for symbol in contracts:
        contract = exchange.books[symbol].listing.contract
        if contract is not None and (position := contract.positions.get(account)) and position.quantity:
            positions[symbol] = position.quantity
    return Held({one.asset: fine_units(*one.balance) for one in exchange.balances(account)}, positions)


def median_price(book: OrderBook) -> int | None:
    """The median price of the latest trades, weighted by their quantities. None if there is no trade.

    Trades of an account with itself do not count. If half of the quantity is on either side, the earlier price counts.
    So a trade sets a price outside those of the others only if it is larger than all of them together.
    """
    quantities: Counter[int] = Counter()
    newest_first = map(decode_trade, reversed(book.trades[-TRADES_KEPT:]))
    counted = islice((one for one in newest_first if one.maker_account != one.taker_account), TRADES_OF_A_PRICE)
    for trade in reversed(list(counted)):
        quantities[trade.price] += trade.quantity
    total, below, medians = quantities.total(), 0, []
    for price, quantity in sorted(quantities.items()):
        if 2 * below <= total <= 2 * (below + quantity):
            medians.append(price)
        below += quantity
    return next((price for price in quantities if price in medians), None)


class Valuation:
    """Keeps the prices of all assets and contracts. Add each account, and then ask for the ranking."""

    def __init__(self, exchange: Exchange, asset: str, medians: Mapping[str, int | None]) -> None:
        """`medians` has the `median_price` of each symbol."""
        self._asset, self._decimals = asset, exchange.assets[asset].decimals
        self._fee_accounts = {instrument.fee_account for instrument in exchange.instruments.values()}
        self._books = dict(exchange.books)
        self._contract_prices = {
            symbol: medians.get(symbol) if book.settlement_price is None else book.settlement_price
            for symbol, book in self._books.items()
            if book.instrument.is_contract
        }
        prices = {asset: Fraction(1)}
        self._prices_from: dict[str, str] = {}
        for book in sorted(self._books.values(), key=lambda book: book.phase == ENDED):
            base, quote = book.instrument.base_asset, book.instrument.quote_asset
            median = medians.get(book.symbol)
            if base is not None and quote is not None and median is not None and asset in (base, quote):
                price = Fraction(median, POWERS_OF_TEN[book.instrument.price_decimals])
                other, price = (base, price) if quote == asset else (quote, 1 / price)
                prices.setdefault(other, price)
                self._prices_from.setdefault(other, book.symbol)
        scale = lcm(*(price.denominator for price in prices.values()))
        self._prices = {name: int(price * scale) for name, price in prices.items()}
        self._unit = scale * fine_units(1, self._decimals)
        self._rows: list[tuple[str, int, int | None, list[str]]] = []
        self._unpriced: set[str] = set()
        self._lacks_history = False

    def add(self, account: str, held: Held, came_in: Mapping[str, int] | None) -> None:
        """`came_in` is the sum of its deposits, withdrawals and transfers, by asset. None if that is unknown."""
        amounts = Counter(held.balances)
        for symbol, quantity in held.positions.items():
            book, price = self._books[symbol], self._contract_prices[symbol]
            if price is None:
                amounts[f"contract {symbol}"] = quantity  # It counts as an asset without a price.
            else:
                worth = position_record(book, account, quantity, 0, price).value
                amounts[str(book.instrument.quote_asset)] += fine_units(*worth)
        if account in self._fee_accounts or not (any(amounts.values()) or came_in):
            return
        value, unpriced = self._worth(amounts)
        amounts.subtract(came_in or {})
        profit, traded = self._worth(amounts)
        self._lacks_history |= came_in is None
        self._unpriced.update(unpriced, traded)
        self._rows.append((account, value, None if came_in is None or traded else profit, unpriced))

    def _worth(self, amounts: Mapping[str, int]) -> tuple[int, list[str]]:
        """In units of the asset, rounded to the nearest. Also the assets that it leaves out."""
        total = sum(amount * self._prices.get(asset, 0) for asset, amount in amounts.items())
        unpriced = sorted(asset for asset, amount in amounts.items() if amount and asset not in self._prices)
        return (2 * total + self._unit) // (2 * self._unit), unpriced

    def ranking(self) -> Ranking:
        has_profits = all(profit is not None for _, _, profit, _ in self._rows)
        scored = sorted((-(row[2] or 0) if has_profits else -row[1], row) for row in self._rows)
        ranks: dict[int, int] = {}
        standings = [
            Standing(
                rank=ranks.setdefault(score, place),
                account=account,
                value=decimal_text(value, self._decimals),
                profit=None if profit is None else decimal_text(profit, self._decimals),
                unpriced=unpriced,
            )
            for place, (score, (account, value, profit, unpriced)) in enumerate(scored, 1)
        ]
        warnings = [
            f"{asset} has not traded against {self._asset}, so it has no price, and the values leave it out"
            for asset in sorted(self._unpriced)
        ]
        if self._lacks_history:
            warnings.append("the history of this node lacks earlier deposits and transfers, so profits are unknown")
        return Ranking(
            asset=self._asset,
            ranked_by="profit" if has_profits else "value",
            accounts=standings,
            prices_from=self._prices_from,
            warnings=warnings,
        )
