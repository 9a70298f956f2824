"""Explores consensus with real members, logs and snapshots. It prints each new kind of failure as a shrunk life.

    python -m tests.cluster.explorer --seed 7 --lives 5000
    python -m tests.cluster.explorer --seed 7 --with flipped_bit_is_a_tear
    python -m tests.cluster.explorer --story tests/cluster/explorer/lives/flipped_bit_is_a_tear.txt

The exit code is 1 if a life has failed.
"""

import argparse
import gc
import sys
import time
from pathlib import Path

from tests.cluster.explorer.faults import FAULTS, having
from tests.cluster.explorer.lives import SEPARATOR, Life, play, shrink
from tests.cluster.explorer.search import Search


def fails(life, kind, fault):
    """With a fault, a life counts only if it passes without that fault."""
    with having(fault):
        is_same = play(life).kind == kind
    return is_same and not (fault and play(life).failure)


def explore(seed, lives, seconds, fault):
    """Returns the number of kinds of failure. With a fault, it stops at the first."""
    search, kinds, began = Search(seed), set(), time.process_time()
    gc.freeze()
    while search.counts["lives"] < lives and time.process_time() - began < seconds and not (fault and kinds):
        life = search.next_life()
        with having(fault):
            kind = search.play(life).kind
        if kind is not None and kind not in kinds and fails(life, kind, fault):
            kinds.add(kind)
            found = (
                f"# Seed {seed} found this in life {search.counts['lives']}, after {time.process_time() - began:.1f} s."
            )
            life = shrink(life, lambda shorter, kind=kind: fails(shorter, kind, fault))
            with having(fault):
                print(f"{found}\n{life}{SEPARATOR}\n{play(life)}", flush=True)
    counts = ", ".join(f"{count:,} {name}" for name, count in search.counts.items())
    print(f"{len(kinds)} kinds of failure in {time.process_time() - began:.0f} processor-seconds: {counts}")
    return len(kinds)


def tell(path, fault):
    with having(fault):
        outcome = play(Life.read(path.read_text()), story := [])
    print(*story, outcome, sep="\n")
    return outcome.failure is not None


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--lives", type=int, default=sys.maxsize)
    parser.add_argument("--seconds", type=float, default=600, help="of processor time")
    parser.add_argument("--with", dest="fault", choices=FAULTS, metavar="FAULT", help="a function of faults.py")
    parser.add_argument("--story", type=Path, help="play this life, and show every message")
    given = parser.parse_args()
    has_failed = (
        tell(given.story, given.fault) if given.story else explore(given.seed, given.lives, given.seconds, given.fault)
    )
    sys.exit(1 if has_failed else 0)
