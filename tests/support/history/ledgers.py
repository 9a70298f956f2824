"""Ledgers as the history answers them, and as the events give them."""

from collections import Counter
from contextlib import closing
from random import Random

import msgspec
import pytest

from raftbook.formats.json.numbers import decimal_text
from raftbook.records.history import block_table, retention, sections
from raftbook.records.history.ledger import Holdings
from raftbook.records.history.lookups import Find, FindLedger, Lines
from raftbook.records.history.store import Store
from raftbook.vocabulary.codes import TRADE
from raftbook.vocabulary.event_bytes import encode_plain, of_kind
from raftbook.vocabulary.records import AssetRecord
from tests.records.history.earlier_file import write_earlier_file
from tests.records.history.money_market import ACCOUNTS, ASSETS
from tests.records.history.played import Played
from tests.support.direct_history import answered


@pytest.fixture(autouse=True)
def deep_tree(monkeypatch):
    monkeypatch.setattr(block_table, "ITEMS_PER_BLOCK", 4)
    monkeypatch.setattr(retention, "BLOCKS_REMOVED_AT_ONCE", 5)
    monkeypatch.setattr(block_table, "BLOCKS_CONVERTED_AT_ONCE", 2)
    monkeypatch.setattr(sections, "BLOCKS_PER_SECTION", 6)
    monkeypatch.setattr(sections, "CHILDREN", 3)


def holdings_of(played: Played, account: str, index: int) -> Holdings:
    balances = [one for one in played.balances[index] if one.account == account]
    return Holdings(index, balances, account in played.exchange.catalog.fee_accounts)


def lines_of(store: Store, account: str, holdings: Holdings, asset=None, limit=10_000, **page) -> list[dict]:
    """From all pages, oldest first. Questions and answers are encoded, as between a node and its history."""
    found, cursor = [], None
    while True:
        question = FindLedger(account, asset, holdings, Find("transfers", limit, cursor=cursor, **page))
        lines = answered(store, msgspec.msgpack.decode(encode_plain(question), type=FindLedger))
        found += map(msgspec.json.decode, msgspec.msgpack.decode(encode_plain(lines), type=Lines).lines)
        if (cursor := lines.cursor) is None:
            return found[::-1] if page.get("newest_first") else found


def true_ledgers(played: Played, path) -> dict[str, list[dict]]:
    """The lines of a whole history. After each entry, they add up to the balances of the exchange."""
    with closing(Store(path, is_durable=False, terms=played.terms)) as store:
        store.add(played.index, played.items())
        ledgers = {name: lines_of(store, name, holdings_of(played, name, played.index)) for name in ACCOUNTS}
    waiting = sorted((line for lines in ledgers.values() for line in lines), key=lambda line: line["log_index"])
    waiting.reverse()
    totals = Counter()
    for index, balances in played.balances.items():
        while waiting and waiting[-1]["log_index"] == index:
            line = waiting.pop()
            account, asset = line["account"], line["asset"]
            totals[account, asset] += int(line["amount"].replace(".", ""))
            assert line["balance"] == decimal_text(totals[account, asset], ASSETS[asset])
        assert totals == Counter({(one.account, one.asset): one.balance.mantissa for one in balances})
    return ledgers


def live(path, played: Played, numbers: Random, losses=("remove", "expire", "gap")) -> Store:
    """A file after a random life."""
    if earlier := numbers.choice((0, 0, 30, 90)):
        write_earlier_file(path, played.items(earlier), earlier, items_per_block=20)
    store = Store(path, is_durable=False, terms=played.terms)
    steps = ("add", "add", "add", "pack", "pack", "convert", "convert", "reopen", "cut", "cut", *losses)
    for step in ("add", *numbers.choices(steps, k=8), "add"):
        size = numbers.randint(1, 60)
        index = min(played.index, store.index + size)
        if step == "add":
            store.add(index, played.items(index, after=store.index))
        elif step == "gap":
            store.skip(index, of_kind(played.items(index), TRADE)[-5:])
        elif step == "pack":
            for _ in range(size):
                store.upkeep.pack()
        elif step == "convert" and not store.upkeep.is_converted:
            store.upkeep.convert()
        elif step == "reopen":
            store.close()
            # Without terms, its sections stay as those of earlier releases.
            store = Store(path, is_durable=False, terms=played.terms if size % 2 else None)
        elif step == "cut":
            store.cut(max(store.extent.removed_up_to, store.index - size))
        elif step == "remove":
            store.retention.remove_oldest()
        elif step == "expire":
            while store.retention.remove_before(played.told[size].timestamp):
                pass
    store.terms = played.terms
    return store


WHOLE = {name: AssetRecord(name, 0) for name in ("USD", "ACME", "BETA")}
