"""The last release reads the history and the index of references that this one writes, and gives the same answers.

The files get tiny blocks, since a node needs 100,000 payments to write a leaf of each index.
"""

import subprocess
import sys
from contextlib import closing

import msgspec
import pytest

from raftbook.engine import AddAsset, Deposit, Entry, Exchange, Number, Run
from raftbook.records.history import block_table, sections
from raftbook.records.history.lookups import Find, FindBalances, FindNetDeposits, FindReferences
from raftbook.records.history.references import buckets
from raftbook.records.history.references.index import ReferenceIndex
from raftbook.records.history.selection import items_of_entry
from raftbook.records.history.store import Store
from raftbook.vocabulary.commands import Capture, Hold, Transfer, TransferList
from raftbook.vocabulary.records import Leg
from raftbook.vocabulary.types import DAY_NS, LegType
from tests.support.earlier_release import LAST_RELEASE, install_earlier_release
from tests.support.releases import RELEASED_LEVEL

pytestmark = pytest.mark.system

START, ENTRIES = 20_000 * DAY_NS, 40
ANSWERING = """
import sys, msgspec
from pathlib import Path
from raftbook.extras.sandbox.memory.history import answer_of
from raftbook.records.history.lookups import Query
from raftbook.records.history.references.index import ReferenceIndex
from raftbook.records.history.store import Store

store = Store("history", is_durable=False)
first, *others = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=list[Query])
answers = [ReferenceIndex(store, Path("references")).answer(first), *(answer_of(store.reader(), one) for one in others)]
sys.stdout.buffer.write(msgspec.msgpack.encode(answers))
"""
"""It takes no step, so the index answers from its file alone."""


def payments(at: int) -> list:
    amount = Number(at, 1)
    legs = Leg(LegType.DEPOSIT, "cat", "USD", amount), Leg(LegType.TRANSFER, "cat", "USD", amount, "ann")
    return [
        Deposit("ann", "USD", amount, f"deposit-{at}"),
        Transfer("ann", "USD", amount, f"transfer-{at}", "bob"),
        TransferList("ann", f"list-{at}", legs),
        Hold("ann", "USD", amount, f"hold-{at}", "dan"),
        Capture("ann", f"hold-{at}"),
    ]


def test_the_last_release_finds_the_payments_and_the_sums_that_this_one_has_written(tmp_path, monkeypatch):
    monkeypatch.setattr(block_table, "ITEMS_PER_BLOCK", 4)
    monkeypatch.setattr(sections, "BLOCKS_PER_SECTION", 4)
    monkeypatch.setattr(sections, "CHILDREN", 3)
    monkeypatch.setattr(buckets, "BUCKET_BYTES", 200)
    exchange, names = Exchange(feature_level=RELEASED_LEVEL), []
    with closing(Store(tmp_path / "history", is_durable=False)) as store:
        for at in range(1, ENTRIES + 1):
            names += [(one.account, one.reference) for one in payments(at)]
            run = Run(f"n{at}", 1, (AddAsset("USD", 2), *payments(at)))
            store.add(at, items_of_entry(exchange.execute_entry(at, Entry(START + at, (run,))), RELEASED_LEVEL))
        while not store.upkeep.is_packed:
            store.upkeep.pack()
        with closing(ReferenceIndex(store, tmp_path / "references")) as index:
            index.secure(ENTRIES, lambda _: True)
    now = [msgspec.msgpack.encode(exchange.balances())]
    questions = [
        FindReferences(ENTRIES, [*names, ("bob", "list-1")], 0, START),
        Find("holds", 100),
        FindBalances(None, None, START + ENTRIES // 2, ENTRIES, now, False, exchange.assets),
        FindNetDeposits(ENTRIES),
    ]

    def answers(python, variables=None):
        asked = msgspec.msgpack.encode(questions)
        done = subprocess.run(
            [python, "-c", ANSWERING], input=asked, cwd=tmp_path, env=variables, stdout=subprocess.PIPE, check=True
        )
        (_, _, known), (_, holds, *_), (balances,), (net_deposits,) = msgspec.msgpack.decode(done.stdout)
        return known, holds, balances, msgspec.json.decode(net_deposits)

    known, holds, balances, net_deposits = own = answers(sys.executable)
    assert [one is not None for one in known] == [True] * len(names) + [False]
    assert (len(holds), len(balances), len(net_deposits)) == (ENTRIES, 2, 4)
    assert answers(*install_earlier_release(tmp_path / "release", LAST_RELEASE)) == own
