"""Writes a history as release ec4beca does. tests/system/test_rolling_upgrade.py runs that release itself."""

import sqlite3
import zlib
from contextlib import closing

from raftbook.market_data.candles import KEPT, of_length
from raftbook.market_data.minutes import minutes_of
from raftbook.records.history.items import ACCEPTED, place_of
from raftbook.vocabulary.codes import ORDER_CANCELED, ORDER_FILLED, TRADE, TRANSFERRED
from raftbook.vocabulary.event_bytes import decode_plain, decode_trade, kind_of, of_kind

OPENING = """
PRAGMA journal_mode=WAL; PRAGMA synchronous=OFF; PRAGMA user_version=1;
CREATE TABLE IF NOT EXISTS state (last_index, complete_from, last_trade_id, digest);
CREATE TABLE IF NOT EXISTS fresh (number INTEGER PRIMARY KEY, item_count, items);
CREATE TABLE IF NOT EXISTS blocks (
    number INTEGER PRIMARY KEY, last_index, last_time, last_trade_id, first_order_id, item_count, items
);
CREATE INDEX IF NOT EXISTS blocks_by_index ON blocks (last_index);
CREATE INDEX IF NOT EXISTS blocks_by_time ON blocks (last_time);
CREATE INDEX IF NOT EXISTS blocks_by_trade ON blocks (last_trade_id);
CREATE INDEX IF NOT EXISTS blocks_by_order ON blocks (first_order_id);
CREATE TABLE IF NOT EXISTS places (name TEXT, block INTEGER, PRIMARY KEY (name, block)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS candles (
    symbol TEXT, length INTEGER, start, open, high, low, close, volume, notional, trade_count, taker_buy_volume,
    PRIMARY KEY (symbol, length, start)
) WITHOUT ROWID;
SELECT * FROM state;
"""
"""What that release runs when it opens a file."""


def write_earlier_file(path, items: list[bytes], index: int, *, items_per_block: int = 4096) -> None:
    with closing(sqlite3.connect(path)) as file, file:
        file.executescript(f"PRAGMA page_size=1024; {OPENING}")  # So that little data fills many pages.
        trades, rest = [], items
        while len(rest) >= items_per_block:
            end = items_per_block
            while end < len(rest) and kind_of(rest[end]) == ORDER_FILLED:
                end += 1
            block, rest = rest[:end], rest[end:]
            trades += map(decode_trade, of_kind(block, TRADE))
            first_order_id = next((decode_plain(mark)[2] for mark in of_kind(block, ACCEPTED)), None)
            row = (*place_of(block[-1]), len(trades), first_order_id, end, zlib.compress(b"".join(block), 1))
            number = file.execute("INSERT INTO blocks VALUES (NULL, ?, ?, ?, ?, ?, ?)", row).lastrowid
            file.executemany("INSERT INTO places VALUES (?, ?)", [(name, number) for name in _names(block)])
        if rest:
            file.execute("INSERT INTO fresh VALUES (NULL, ?, ?)", (len(rest), b"".join(rest)))
        for symbol, minutes in minutes_of(trades).items():
            rows = [(symbol, length, *candle[:9]) for length in KEPT for candle in of_length(minutes, length)]
            file.executemany(f"INSERT INTO candles VALUES (?{', ?' * 10})", rows)
        file.execute("INSERT INTO state VALUES (?, 0, ?, x'')", (index, len(of_kind(items, TRADE))))


def _names(items: list[bytes]) -> set[str]:
    names = set()
    for fields in map(decode_plain, items):
        if fields[0] == TRADE:
            names |= {fields[1], fields[10], fields[13]}
        elif fields[0] == ORDER_CANCELED:
            names |= {fields[1], fields[5][2]}
        elif fields[0] == TRANSFERRED:
            names |= {fields[4], fields[8] or fields[4]}
    return names
