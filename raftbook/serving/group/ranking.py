"""Ranks accounts by profit. queries/worth.py computes their values. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from raftbook.formats.json import decimal_text
from raftbook.formats.json.documents import Ranking, Standing
from raftbook.queries.worth import Held, Prices


class Valuation:
    """Builds a ranking. Call `add` for each account, and then `ranking`."""

    def __init__(self, prices: Prices, left_out: Collection[str | None]) -> None:
        self._prices, self._left_out = prices, left_out
        self._rows: list[tuple[str, int, int | None, list[str]]] = []
        self._unpriced: set[str] = set()
        self._lacks_history = False

    def add(self, account: str, held: Held, came_in: Mapping[str, int] | None) -> None:
        """Adds an account. `came_in` is its net deposits and transfers in fine units by asset, or None if unknown."""
        amounts = self._prices.amounts(held)
        if account in self._left_out or not (any(amounts.values()) or came_in):
            return
        value, unpriced = self._prices.worth(amounts)
        profit, traded = self._prices.profit(held, came_in or {})
        self._lacks_history |= came_in is None
        self._unpriced.update(unpriced, traded)
        self._rows.append((account, value, None if came_in is None or traded else profit, unpriced))

    def ranking(self, *, settled: bool = False, named: Collection[str] = ()) -> Ranking:
        has_profits = all(profit is not None for _, _, profit, _ in self._rows)
        scored = sorted((-(row[2] or 0) if has_profits else -row[1], row) for row in self._rows)
        ranks: dict[int, int] = {}
        standings = [
            Standing(
                rank=ranks.setdefault(score, place),
                account=account,
                value=decimal_text(value, self._prices.decimals),
                profit=None if profit is None else decimal_text(profit, self._prices.decimals),
                unpriced=unpriced,
            )
            for place, (score, (account, value, profit, unpriced)) in enumerate(scored, 1)
        ]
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
            ranked_by="profit" if has_profits else "value",
            accounts=standings,
            prices_from=self._prices.markets,
            warnings=warnings,
        )
        if settled:
            ranking["settled"] = True
        return ranking
