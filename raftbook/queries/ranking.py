"""Ranks accounts by profit. queries/worth.py computes their values. Pure."""

from collections.abc import Collection, Iterator, Mapping
from heapq import heappop, heappush

from raftbook.formats.json import decimal_text
from raftbook.formats.json.documents import Ranking, Standing
from raftbook.queries.worth import Held, Prices

_Row = tuple[int, str, int, int | None, tuple[str, ...]]
"""The negated score, and the account, its value, its profit and its unpriced assets."""


class Valuation:
    """Builds a ranking. Call `add` for each account, and then `ranking` and `standings`.

    The rows are kept in heaps, so that no single step sorts all accounts.
    """

    def __init__(self, prices: Prices, left_out: Collection[str | None]) -> None:
        self._prices, self._left_out = prices, left_out
        self._by_value: list[_Row] = []
        self._by_profit: list[_Row] = []
        self._unpriced: set[str] = set()
        self._lacks_history = False

    def add(self, account: str, held: Held, net_deposits: Mapping[str, int] | None) -> None:
        """Adds an account. `net_deposits` include its transfers, in fine units by asset. None means unknown."""
        amounts = self._prices.amounts(held)
        if account in self._left_out or not (any(amounts.values()) or net_deposits):
            return
        value, unpriced = self._prices.worth(amounts)
        profit, traded = self._prices.profit(amounts, net_deposits or {})
        self._lacks_history |= net_deposits is None
        self._unpriced.update(unpriced, traded)
        known = None if net_deposits is None or traded else profit
        row = account, value, known, tuple(unpriced)
        heappush(self._by_value, (-value, *row))
        if known is not None:
            heappush(self._by_profit, (-known, *row))

    def __len__(self) -> int:
        return len(self._by_value)

    def standings(self) -> Iterator[Standing]:
        """Yields the accounts, the best first. It uses up the rows."""
        rows = self._by_profit if len(self._by_profit) == len(self) else self._by_value
        ranks: dict[int, int] = {}
        for place in range(1, len(rows) + 1):
            score, account, value, profit, unpriced = heappop(rows)
            yield {
                "rank": ranks.setdefault(score, place),
                "account": account,
                "value": decimal_text(value, self._prices.decimals),
                "profit": None if profit is None else decimal_text(profit, self._prices.decimals),
                "unpriced": list(unpriced),
            }

    def ranking(self, *, settled: bool = False, named: Collection[str] = ()) -> Ranking:
        """Returns the ranking without its `accounts`."""
        warnings = [
            f"{asset} has not traded against {self._prices.asset}, nor against an asset that has a price, so the "
            "values leave it out"
            for asset in sorted(self._unpriced)
        ]
        if self._lacks_history:
            warnings.append("the history of this node lacks earlier deposits and transfers, so profits are unknown")
        if settled and any(market not in named for market in self._prices.markets.values()):
            warnings.append("only contracts are settled, so other assets still count at the prices of their markets")
        ranking = Ranking(
            asset=self._prices.asset,
            ranked_by="profit" if len(self._by_profit) == len(self) else "value",
            accounts=[],
            prices_from=self._prices.markets,
            warnings=warnings,
        )
        if settled:
            ranking["settled"] = True
        return ranking
