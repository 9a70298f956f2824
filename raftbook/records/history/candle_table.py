"""Keeps the history's candles in step with its trades."""

from collections.abc import Container, Iterable, Iterator
from functools import reduce
from itertools import pairwise
from typing import Final

from raftbook.market_data.candles import KEPT, MINUTE_NS, Candle, joined, of_length, with_details
from raftbook.market_data.minutes import Minutes, minutes_of
from raftbook.records.history.candle_rows import candle_from, candle_row
from raftbook.records.history.checksums import CANDLES, Database, Row
from raftbook.vocabulary.events import Trade

CANDLES_BETWEEN: Final = "WHERE symbol = ? AND length = ? AND start >= ? AND start < ? ORDER BY start"


def _trade_count(candle: Candle | None) -> int:
    return 0 if candle is None else candle.trade_count


class CandleTable:
    """Writes the table `candles`. After a rollback, clear its caches with `forget_last` and `forget_trimmed`."""

    def __init__(self, connection: Database) -> None:
        self._connection = connection
        self._trimmed_symbols: set[str] | None = None
        """The symbols whose candles may still count trades that retention has deleted. None means all symbols."""
        self._last_candles: dict[tuple[str, int], Candle] = {}
        """Cache of the newest candles written, by symbol and length. Any other change of candles clears it."""

    def forget_last(self) -> None:
        self._last_candles.clear()

    def forget_trimmed(self) -> None:
        self._trimmed_symbols = None

    def note_trimmed(self, symbols: Iterable[str]) -> None:
        if self._trimmed_symbols is not None:
            self._trimmed_symbols.update(symbols)

    def symbols(self) -> Iterator[str]:
        symbol, sql = "", "SELECT min(symbol) FROM candles WHERE symbol > ?"
        while (symbol := self._connection.execute(sql, (symbol,)).fetchone()[0]) is not None:
            yield symbol

    def add_minutes(self, minutes: dict[str, list[Candle]]) -> None:
        rows: list[Row] = []
        self._last_candles = {key: one for key, one in self._last_candles.items() if key[0] in minutes}
        for symbol, shortest in minutes.items():
            candles = shortest
            for length in KEPT:
                candles = [*of_length(candles, length)]
                rows += self._merged_rows(symbol, length, candles)
        CANDLES.put(self._connection, rows)

    def add_details(self, symbol: str, minutes: list[Candle]) -> None:
        """Fills in the columns that earlier releases lacked (DETAILS) in the symbol's stored candles.

        `minutes` are one-minute candles that have these columns.
        """
        for minute in minutes:
            kept = self._candle(symbol, MINUTE_NS, minute.start)
            if kept is not None and kept.detailed_count < kept.trade_count:
                self._set_candle(symbol, MINUTE_NS, with_details(kept, minute))
        for part, length in pairwise(KEPT):
            for start in {minute.start - minute.start % length for minute in minutes}:
                kept, whole = self._candle(symbol, length, start), self._roll_up(symbol, part, start, length)
                # `whole` is summed from shorter candles. If retention has deleted some of those, it counts too few
                # trades and must not replace the stored candle.
                if kept is not None and whole is not None and whole.trade_count == kept.trade_count:
                    self._set_candle(symbol, length, whole)

    def count_again(self, since: int, symbols: set[str], blocks: Iterable[list[Trade]]) -> None:
        """Recomputes the candles of `symbols` after the blocks from the time `since` on were deleted.

        The candles that contain `since` are rebuilt, and later candles are deleted. `blocks` must have the trades of
        all remaining blocks, from the start of the minute that contains `since`.
        """
        connection, minute = self._connection, since - since % MINUTE_NS
        later = [(symbol, length, since - since % length) for symbol in symbols for length in KEPT]
        self._last_candles.clear()
        connection.executemany("DELETE FROM candles WHERE symbol = ? AND length = ? AND start >= ?", later)
        for block in blocks:
            trades = (one for one in block if one.timestamp >= minute and one.symbol in symbols)
            for symbol, minutes in minutes_of(trades).items():
                CANDLES.put(connection, self._merged_rows(symbol, MINUTE_NS, minutes))
        for part, length in pairwise(KEPT):
            start = since - since % length
            for symbol in symbols:
                if (whole := self._roll_up(symbol, part, start, length)) is not None:
                    self._set_candle(symbol, length, whole)

    def count_minute_again(self, symbol: str, start: int, trades: Iterable[Trade], busted: Container[int]) -> None:
        """Recomputes a minute's candle from all its `trades` without the busted ones, and then its hour's and day's.

        A candle stays as it is if it counts trades, or shorter candles, that the history has lost or deleted.
        """
        minutes, count, first_id = Minutes(), 0, 0
        for one in trades:
            count, first_id = count + 1, first_id or one.trade_id
            if one.trade_id not in busted:
                minutes.add_trade(one)
        kept = self._candle(symbol, MINUTE_NS, start)
        if kept is not None and (count < kept.trade_count or 0 < kept.first_trade_id < first_id):
            return
        counted = next(iter(minutes.candles().get(symbol, ())), None)
        change = _trade_count(counted) - _trade_count(kept)
        self._replace(symbol, MINUTE_NS, start, counted)
        for part, length in pairwise(KEPT):
            start -= start % length
            whole = self._roll_up(symbol, part, start, length)
            if _trade_count(whole) != _trade_count(self._candle(symbol, length, start)) + change:
                return
            self._replace(symbol, length, start, whole)

    def _replace(self, symbol: str, length: int, start: int, candle: Candle | None) -> None:
        self._last_candles.clear()
        sql = "DELETE FROM candles WHERE symbol = ? AND length = ? AND start = ?"
        self._connection.execute(sql, (symbol, length, start))
        if candle is not None:
            self._set_candle(symbol, length, candle)

    def delete_ended(self, time: int) -> None:
        """Deletes the candles that ended by `time`. Call it after all trades before that time have been removed."""
        symbols = self.symbols() if self._trimmed_symbols is None else self._trimmed_symbols
        self._last_candles.clear()
        begun = "FROM candles WHERE symbol = ? AND length = ? AND start <= ?"
        self._trimmed_symbols = set()
        for symbol in symbols:
            if self._connection.execute(f"SELECT 1 {begun} LIMIT 1", (symbol, KEPT[-1], time)).fetchone():
                self._trimmed_symbols.add(symbol)
                self._connection.executemany(f"DELETE {begun}", [(symbol, length, time - length) for length in KEPT])

    def _merged_rows(self, symbol: str, length: int, candles: list[Candle]) -> list[Row]:
        """Returns the rows for these new candles.

        If the first candle's period is already stored, the two are merged.
        """
        before = self._last_candles.get((symbol, length))
        if before is None or before.start != candles[0].start:
            before = self._candle(symbol, length, candles[0].start)
        if before is not None:
            candles = [joined(before, candles[0]), *candles[1:]]
        self._last_candles[symbol, length] = candles[-1]
        return [(symbol, length, *candle_row(candle)) for candle in candles]

    def _candle(self, symbol: str, length: int, start: int) -> Candle | None:
        row = CANDLES.one(self._connection, symbol, length, start)
        return None if row is None else candle_from(row)

    def _roll_up(self, symbol: str, part: int, start: int, length: int) -> Candle | None:
        """Builds the candle of `length` at `start` from the stored, shorter candles of length `part`."""
        rows = [*CANDLES.rows(self._connection, CANDLES_BETWEEN, symbol, part, start, start + length)]
        return reduce(joined, map(candle_from, rows))._replace(start=start) if rows else None

    def _set_candle(self, symbol: str, length: int, candle: Candle) -> None:
        self._last_candles.clear()
        CANDLES.put(self._connection, [(symbol, length, *candle_row(candle))])
