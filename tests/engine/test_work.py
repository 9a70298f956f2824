"""How much work one account can cause. The cost is counted in lines that the engine executes.

The limits are low here, so that a book of a thousand orders is large. At level 5, they bound each entry. From level 6
on, they bound what an account can pile up, and how much it can search.
"""

from random import Random

import pytest

from raftbook.engine import Entry, Exchange, Run
from raftbook.vocabulary.commands import DivisibleEntry
from raftbook.vocabulary.types import NEWEST_LEVEL, NO_WORK_LIMITS, WORK_LEVEL, WorkLimits
from tests.engine.script_commands import parse_command
from tests.support.engine.work import lines_executed
from tests.tiers import seeds

pytestmark = pytest.mark.interpreted

LIMITS = WorkLimits(matches=4, command_events=4, entry_events=6, entry_looks=10)
SMALL, LARGE = 20, 200
MIDDLE = 10_000


def exchange_of(size, limits, is_auction):
    """The maker has so many orders of each kind. In an auction, another account crosses them all."""
    lines = [
        *(f"asset {asset} decimals=0" for asset in ("USD", "SHARE")),
        "instrument ACME price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1 base=SHARE quote=USD"
        + " self_trades=forbidden" * is_auction,
        *(
            f"{name} deposits 1000000000 {asset} ref={asset}"
            for name in ("maker", "rich")
            for asset in ("USD", "SHARE")
        ),
        "poor deposits 10 USD ref=USD",
        f"maker sell 1 ACME @ {MIDDLE} id=first",
        f"rich buy 1 ACME @ {MIDDLE} id=first",
    ]
    for n in range(1, size + 1):
        lines += [
            f"maker sell 20 ACME @ {MIDDLE + n} display=1 id=iceberg-{n}",
            f"maker buy 1 ACME @ {MIDDLE - n} gtd expire=100 id=bid-{n}",
            f"maker buy 1 ACME @ {MIDDLE - 1} id=queued-{n}",
            f"maker sell 1 ACME stop={MIDDLE - 1} id=stop-{n}",
            f"poor buy 1 ACME @ 50 id=refused-{n} not_after=100",
        ]
    if is_auction:
        lines += ["status ACME auction", *(f"rich buy 20 ACME @ {2 * MIDDLE - n} id=far-{n}" for n in range(size))]
    exchange = Exchange()
    exchange.work_limits = limits
    exchange.feature_level = WORK_LEVEL
    exchange.apply(1, Entry(0, (Run("before", 1, tuple(map(parse_command, lines))),)))
    return exchange


def random_line(numbers, name):
    pick = numbers.choice
    start = f"{pick(('maker', 'rich', 'poor'))} {pick(('buy', 'sell'))}"
    quantity, price = pick((1, 9, 300, 20_000)), pick((1, MIDDLE - 2, MIDDLE + 2, 3 * MIDDLE))
    end = f"stp={pick(('none', 'cancel_newest', 'cancel_oldest'))} id={name}"
    order = f"{start} {quantity} ACME {pick(('market', f'@ {price}'))} {pick(('gtc', 'ioc', 'fok'))} {end}"
    others = (
        f"{pick(('maker', 'rich'))} buy ACME spend={quantity * MIDDLE} {end}",
        f"{pick(('maker', 'rich'))} sell ACME proceeds={quantity * MIDDLE} {end}",
        f"maker replace iceberg-9 price={price}",
        f"{pick(('maker', 'poor'))} cancel_all ACME {pick(('buy', 'sell'))}",
        pick(("block maker", "clear ACME", "status ACME ended", "maker cancel_after 1")),
    )
    return order if numbers.random() < 0.6 else pick(others)


def most_work(seed, size, limits=LIMITS):
    """Of any of the entries. The orders expire before the last ones."""
    numbers, exchange = Random(seed), exchange_of(size, limits, is_auction=seed % 3 == 2)
    costs = []
    for number in range(1, 31):
        run = Run("after", number, (parse_command(random_line(numbers, f"random-{number}")),))
        entry = DivisibleEntry(0 if number < 25 else 10**10, (run,))
        costs.append(lines_executed(lambda entry=entry: exchange.execute_entry(exchange.log_index + 1, entry)))
        if exchange.watermarks.get("after") != number:
            exchange.apply(exchange.log_index + 1, Entry(*entry))
    exchange.check()
    return max(costs)


@pytest.mark.wide
@pytest.mark.parametrize("seed", seeds(12, quick=3))
def test_work_per_log_entry_grows_sublinearly_with_book_size_under_work_limits(seed):
    """The indication of an auction grows most, with the square of a logarithm."""
    assert most_work(seed, LARGE) <= 2.5 * most_work(seed, SMALL)


@pytest.mark.campaign
def test_without_work_limits_the_maximum_work_per_log_entry_grows_with_the_book():
    assert most_work(0, LARGE, NO_WORK_LIMITS) > 5 * most_work(0, SMALL, NO_WORK_LIMITS)


ATTACKS = {
    "a pile of orders and icebergs": (
        [f"rich sell 20 ACME @ {MIDDLE} display=1 id=i{{n}}", f"rich sell 1 ACME @ {MIDDLE} id=s{{n}}"],
        f"rich buy 50000 ACME @ {MIDDLE} ioc id=last",
    ),
    "refused market buys": (["short deposits 30000000 USD ref=USD"], "short buy 50000 ACME market id=m{n}"),
    "fok orders that fail at an own order": (
        [f"rich sell 1 ACME @ {3 * MIDDLE} id=own"],
        f"rich buy 5000 ACME @ {3 * MIDDLE} fok stp=cancel_newest id=f{{n}}",
    ),
}


def work_of_attack(name, requests, limits):
    """What the last command costs, or all its repetitions, beyond what as many refused limit orders cost."""
    pile, blow = ATTACKS[name]
    exchange = exchange_of(LARGE, LIMITS, is_auction=False)
    exchange.feature_level = NEWEST_LEVEL

    def apply(lines):
        run = Run("after", exchange.watermarks.get("after", 0) + 1, tuple(map(parse_command, lines)))
        return lines_executed(lambda: exchange.execute_entry(exchange.log_index + 1, Entry(0, (run,))))

    apply([f"account_limits {limits}", *(line.format(n=n) for n in range(requests) for line in pile)])
    blows = list(dict.fromkeys(blow.format(n=n) for n in range(requests)))
    return apply(blows) - apply([f"poor buy 1 ACME @ {MIDDLE} id=dear{n}" for n in range(len(blows))])


@pytest.mark.campaign
@pytest.mark.parametrize("name", ATTACKS)
def test_account_limits_bound_the_work_caused_by_a_request_flood(name):
    """Without the limits, they do."""
    limits = "max_open_orders=10 allowance=" + ("40" if "pile" in name else "4")
    assert work_of_attack(name, 100, limits) <= 1.5 * work_of_attack(name, 10, limits)
    assert work_of_attack(name, 100, "allowance=0") > 5 * work_of_attack(name, 10, "allowance=0")
