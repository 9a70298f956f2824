"""Encodes the results of the latest entries. A node stores them beside the snapshot that it writes when it stops.

After a restart, the node does not execute these entries again. With the stored results, it can still serve resuming
subscribers, lagging instances, and clients that ask for a report.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

import msgspec

from raftbook.records.feed.feed import FeedPast
from raftbook.records.feed.symbol_feed import SymbolStart
from raftbook.records.feed.tapes import EntryTape
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.events import Indication
from raftbook.vocabulary.execution import EntryResult, ExecutedRun, Touched
from raftbook.vocabulary.records import Instrument

VERSION: Final = 2
"""The version of this format. A node ignores results in a version that it cannot read.

Increase it when the rows below or the bytes in an EntryResult change.
"""
_WITH_ENDED_SYMBOLS: Final = 1
"""The older format version that is still readable.

Version 1 also stored the symbols of ended instruments. The release that wrote version 1 needs these symbols, so the new
format has a new number, which that release refuses to read.
"""


class _TouchedRow(NamedTuple):
    symbol: str
    first_sequence: int
    last_sequence: int
    instrument: int
    """The instrument's number.

    Rows with the same number are decoded to the same Instrument object, since the feed treats a different object as an
    update of the instrument.
    """
    phase: int
    indication: Indication
    settlement_price: int | None
    changes: bytes
    trades: list[bytes]


class _RunRow(msgspec.Struct, array_like=True, omit_defaults=True):
    """An `ExecutedRun` as stored. Releases before feature level 8 write four fields, and ignore a file with six."""

    origin: str
    first_sequence: int
    count: int
    place: int
    stamps: bytes | None = None
    skips: dict[int, tuple[str, bytes]] | None = None

    def run(self) -> ExecutedRun:
        run = ExecutedRun(self.origin, self.first_sequence, self.count, self.place)
        run.stamps, run.skips = self.stamps or b"", self.skips
        return run


class _ResultRow(NamedTuple):
    log_index: int
    timestamp: int
    events: bytes
    event_count: int
    orders: bytes
    filled: bytes
    filled_count: int
    marks: bytes
    is_cut: bool
    tape: bytes
    runs: list[_RunRow]
    touched: list[_TouchedRow]


class _Stored(NamedTuple):
    chain_digest: bytes
    results: list[_ResultRow]
    held_from: int
    symbols: dict[str, tuple[_TouchedRow | None, tuple[int, int], bytes | None]]
    tapes_from: int
    tapes: list[EntryTape]
    earlier_instruments: list[Instrument]
    """Instrument definitions that the results refer to, but that no live book uses any more.

    Their numbers follow those of the state's instruments.
    """


def encode_recent(state: StateMachine, past: FeedPast, reported: Iterable[EntryResult]) -> bytes:
    """Encode the feed's recent `past` and the `reported` results, whose reports the node keeps. O(their size)."""
    places = {id(book.instrument): book.place for book in state.exchange.live_books.values()}
    earlier: list[Instrument] = []

    def touched_row(one: Touched) -> _TouchedRow:
        next_place = len(state.exchange.books) + len(earlier)
        place = places.setdefault(id(one.instrument), next_place)
        if place == next_place:
            earlier.append(one.instrument)
        where = one.symbol, one.first_sequence, one.last_sequence
        return _TouchedRow(*where, place, one.phase, one.indication, one.settlement_price, one.changes, one.trades)

    def result_row(one: EntryResult) -> _ResultRow:
        plain = one.events, one.event_count, one.orders, one.filled, one.filled_count, one.marks, one.is_cut, one.tape
        runs = [
            _RunRow(run.origin, run.first_sequence, run.count, run.place, run.stamps or None, run.skips)
            for run in one.runs
        ]
        return _ResultRow(one.log_index, one.timestamp, *plain, runs, [*map(touched_row, one.touched)])

    by_index = {result.log_index: result for result in (*reported, *past.results)}
    results = [result_row(by_index[index]) for index in sorted(by_index)]
    symbols = {
        symbol: (None if start.before is None else touched_row(start.before), start.log_time, start.last_trade)
        for symbol, start in past.symbols.items()
    }
    stored = _Stored(state.chain_digest, results, past.held_from, symbols, past.tapes_from, past.tapes, earlier)
    return bytes([VERSION]) + msgspec.msgpack.encode(stored)


def decode_recent(raw: bytes, state: StateMachine) -> FeedPast:
    """Decode the bytes of `encode_recent`. The returned `results` include those that were kept for reports.

    Raises ValueError if the bytes were not written for `state`.
    """
    if raw[:1] not in (bytes([VERSION]), bytes([_WITH_ENDED_SYMBOLS])):
        raise ValueError("another release has written them in another form")
    stored = msgspec.msgpack.decode(memoryview(raw)[1:], type=_Stored)  # msgspec's DecodeError is a ValueError.
    if stored.chain_digest != state.chain_digest:
        raise ValueError("they belong to another log")
    instruments = state.exchange.instruments

    def touched_of(row: _TouchedRow) -> Touched:
        beyond = row.instrument - len(instruments)
        instrument = instruments[row.symbol] if beyond < 0 else stored.earlier_instruments[beyond]
        one = Touched(row.symbol, row.first_sequence, row.last_sequence, instrument, row.phase, row.indication)
        one.settlement_price, one.changes, one.trades = row.settlement_price, row.changes, row.trades
        return one

    def result_of(row: _ResultRow) -> EntryResult:
        one = EntryResult(row.log_index, row.timestamp)
        one.events, one.event_count, one.orders, one.marks = row.events, row.event_count, row.orders, row.marks
        one.filled, one.filled_count, one.is_cut, one.tape = row.filled, row.filled_count, row.is_cut, row.tape
        one.runs, one.touched = [*map(_RunRow.run, row.runs)], [*map(touched_of, row.touched)]
        return one

    symbols = {
        symbol: SymbolStart(None if before is None else touched_of(before), log_time, last_trade)
        for symbol, (before, log_time, last_trade) in stored.symbols.items()
    }
    return FeedPast(stored.held_from, symbols, [*map(result_of, stored.results)], stored.tapes_from, stored.tapes)
