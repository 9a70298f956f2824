"""Gode and Sunder (1993): traders who bid at random, but never at a loss, get almost all gains from trade.

python zero_intelligence.py [NUMBER OF SEEDS]
"""

import sys
from pathlib import Path
from random import Random
from statistics import mean

import raftbook

HIGHEST_PRICE = 200
VALUES = {f"buyer-{value}": value for value in range(180, 60, -10)}  # Each trader has one unit to trade.
COSTS = {f"seller-{cost}": cost for cost in range(25, 145, 10)}
BEST_GAIN = sum(max(0, value - cost) for value, cost in zip(VALUES.values(), COSTS.values(), strict=True))


def efficiency(seed, rounds=1_000):
    """The gains from trade in one period, as a share of the most that is possible."""
    random, waiting, gain = Random(seed), [*VALUES, *COSTS], 0  # noqa: S311
    with raftbook.in_memory(Path(__file__).with_name("market.toml")) as exchange:
        for _ in range(rounds):
            trader = random.choice(waiting)
            if trader in VALUES:
                report = exchange.buy("GOOD", 1, price=random.randint(1, VALUES[trader]), account=trader)
            else:
                report = exchange.sell("GOOD", 1, price=random.randint(COSTS[trader], HIGHEST_PRICE), account=trader)
            if (order := report.get("order")) and order["status"] == "filled":
                for fill in exchange.fills(limit=2):
                    gain += VALUES.get(fill["account"], 0) - COSTS.get(fill["account"], 0)
                    waiting.remove(fill["account"])
                exchange.clear_book("GOOD")  # As in the paper, a trade cancels all other offers.
            if not waiting:
                break
    return gain / BEST_GAIN


if __name__ == "__main__":
    results = [efficiency(seed) for seed in range(int(sys.argv[1]) if sys.argv[1:] else 100)]
    print(f"efficiency over {len(results)} seeds: mean {mean(results):.1%}, lowest {min(results):.1%}")
