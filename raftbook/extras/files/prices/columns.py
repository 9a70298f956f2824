"""Finds the columns with the time and the prices: by their names, or by the shape of the first row."""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from itertools import permutations
from typing import Final, NamedTuple

from anyascii import anyascii

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.columns import (
    ID_NAME,
    SKIP,
    Named,
    Words,
    given_names,
    listed,
    look_like_ids,
    places_named,
    proposal,
    read_as,
    sampled,
)
from raftbook.extras.files.orders.lookalikes import lookalike_in_names
from raftbook.extras.files.orders.market_data import PRICE_NAMES, TIME_NAMES, column_name
from raftbook.extras.files.orders.past import holds_times
from raftbook.extras.files.orders.rows import MOST_ROWS_BEFORE_NAMES
from raftbook.extras.files.prices.batches import Batch, FaultError, text_of, unknown_form
from raftbook.extras.files.prices.times import is_time_of_day, looks_like_time, serial_number
from raftbook.formats.json.typed.typed_numbers import is_number, read_number
from raftbook.formats.json.typed.units import split_name

CANDLE: Final = ("open", "high", "low", "close")
_SYMBOL_NAMES: Final = ("symbol", "pair", "ticker", "instrument", "productid")
_OF_ORDERS: Final = frozenset({"op", "action", "ordertype", "timeinforce", "tif", "clientorderid", "issnapshot"})
"""Column names that mark a file of orders. Such a file is not accepted as a price file."""
_OTHER_NAMES: Final = {
    "date": "datum fecha data dtyyyymmdd tradedate",
    "time": "zeit uhrzeit hora heure ora gmttime localtime timeutc dateandtime",
    "open": "eroffn eroffnung eroffnungskurs erster apertura abertura ouv ouverture",
    "high": "hoch maximo maxima massimo plushaut haut",
    "low": "tief minimo minima plusbas bas",
    "close": "zuletzt schluss schlusskurs ultimo cierre fechamento chiusura dernier cloture",
}
"""Translations of the column names. Investing.com and others use the language of their site."""
_USUAL_NAMES: Final = {other: name for name, others in _OTHER_NAMES.items() for other in others.split()}
_WORDS: Final = Words(
    "daily",
    price="price px + last trade traded market spot mid",
    open="open opening + price px bid ask 24h [1-4]",
    high="high highest max + price px bid ask 24h [1-4]",
    low="low lowest min + price px bid ask 24h [1-4]",
    close="close closing + price px bid ask 24h [1-4]",
    time="time date day ts start + stamp open begin period bar candle window event trade trading unix utc ms",
)
ONLY: Final = "only"
"""The keyword in `--column only=coin:bitcoin`, which keeps only the rows with `bitcoin` in the column `coin`."""
FIELDS: Final = ("time", "date", "price", *CANDLE, "symbol", ONLY)
_OF_CANDLES: Final = {name: (name, f"{name}price", f"price{name}", name[0]) for name in CANDLE}
_SHORT_NAMES: Final = {"last": "price", **{name[0]: name for name in CANDLE}}
_RIVALS: Final[Mapping[str, Collection[str]]] = {
    "time": {*TIME_NAMES} - {"date"},
    "date": {*TIME_NAMES} - {"time"},
    "price": {*PRICE_NAMES}.union(*_OF_CANDLES.values()),
    "symbol": _SYMBOL_NAMES,
    **_OF_CANDLES,
    "close": (*PRICE_NAMES, *_OF_CANDLES["close"]),
}
"""Maps a field to the default column names that are ignored once the user picks a column for that field."""
_AS_KRAKEN: Final = (
    "the columns have no names, so column 2 is read as the price, as in Kraken's trades; "
    "if column 3 has the price, add `--column time=1 --column price=3`"
)
_NO_OPEN: Final = "the candles have no open, so only high, low and close are played; --column open=NAME names one"
BOOLEANS: Final = frozenset({"true", "false", "wahr", "falsch", "vrai", "faux", "verdadero", "falso"})


class Columns(NamedTuple):
    """Column indexes. `time` has two if date and time of day are separate. `prices` has one, or four for OHLC."""

    time: tuple[int, ...]
    prices: tuple[int, ...]
    close_time: int | None = None
    symbol: int | None = None
    names: Sequence[str] = ()
    """The column names as the file writes them, or empty if it has none."""
    spare_time: int | None = None
    """A second column with the time of a candle, in case a spreadsheet has rounded the first."""
    notes: Sequence[str] = ()

    @property
    def has_open(self) -> bool:
        """Whether the candles have an open column. If not, `prices[0]` repeats the close as a placeholder."""
        return self.prices[0] != self.prices[-1]

    @property
    def takes_serials(self) -> bool:
        """Whether a number such as 45292 in the time column may be read as a spreadsheet's serial date."""
        return len(self.prices) > 1 or len(self.time) > 1 or "date" in _usual_name(self.name(self.time[0]))

    @property
    def units(self) -> list[str]:
        """The units in the names of the price columns, such as USD in `Close (USD)`."""
        return [split_name(self.name(place))[1] for place in self.prices]

    def name(self, place: int) -> str:
        return self.names[place] if self.names else ""


def find_columns(head: Batch, named: Named = (), *, by_shape: bool = True) -> tuple[Columns, int]:
    """Returns the columns, and the index of the first data row. Skips title rows. Raises FaultError."""
    rows = [(index, list(map(text_of, row))) for index, row in enumerate(head.rows[: 2 * MOST_ROWS_BEFORE_NAMES])]
    rows = [(index, cells) for index, cells in rows if any(cells)]
    try:
        return (by_shape and not named and _usual(head, rows)) or _by_words(head, rows, named)
    except InvalidCommandError as error:
        raise FaultError(str(error)) from error
    except FaultError as error:
        known = {*TIME_NAMES, *_RIVALS["price"]}
        cause = lookalike_in_names([row for _, row in rows], lambda row: len(known & {*map(_usual_name, row)}))
        raise FaultError(f"{error}{cause}", error.place).advising(error.advice) from error


def _usual(head: Batch, rows: list[tuple[int, list[str]]]) -> tuple[Columns, int] | None:
    may_lack_names = True
    for at, (index, cells) in enumerate(rows):
        below = [row for _, row in rows[at + 1 : at + 4]] + [[""]] * 3
        # Without a header, infer the columns from this row, or from the next if this one is damaged.
        is_values = cells[0][:1].isdigit() or looks_like_time(cells[0])
        if may_lack_names and is_values and (columns := _by_shape(cells) or _by_shape(below[0])):
            # `20240313 0930 99.5` looks like Kraken's time,price,volume, but Kraken never separates by spaces.
            is_in_doubt = head.delimiter == " " or _has_ids_before_prices([row for _, row in rows[at:] if row[2:]])
            return None if is_in_doubt and _AS_KRAKEN in columns.notes else (columns, index)
        if (cells[0], below[0][0]) == ("Price", "Ticker") and below[1][0] in ("Date", "Datetime"):
            # yfinance writes three rows of names.
            cells[0], last = "Date", rows[at + 2][0]
        else:
            last = index
        try:
            columns = _by_names(cells, below[0])
        except ValueError as error:
            if any(map(looks_like_time, below[0])) or {*map(_usual_name, cells)} & {*CANDLE} == {*CANDLE[1:]}:
                return None  # Fall back to `_by_words`, which may succeed or give better advice.
            raise head.fault(index, str(error)) from error
        if columns:
            return columns, last + 1
        # After an unknown header or a damaged row, stop guessing the columns from the values.
        may_lack_names &= cells[0].startswith("#") or not (any(cells[1:]) or is_values)
    return None


def _may_count(cells: list[str]) -> bool:
    """Whether the cells are whole numbers that only rise or only fall, as the ids of trades do."""
    rising = sorted({*filter(str.isdecimal, cells)}, key=float)
    return len(cells) > 1 and cells in (rising, rising[::-1])


def _has_ids_before_prices(rows: list[list[str]]) -> bool:
    """Guesses whether column 2 holds trade ids and column 3 prices, instead of Kraken's price and volume.

    True if column 2 rises with time, column 3 varies, and at least two of the hints in `signs` below hold.
    Also true if column 2 steps by exactly 1, while column 3 has decimals and hardly moves.
    """
    if len(rows) < 3 or not _may_count([row[1] for row in rows]):
        return False
    thirds = [float(row[2]) for row in rows if row[2].replace(".", "", 1).isdecimal()] or [0]
    low, high = min(thirds), max(thirds)
    oldest, newest = sorted((rows[0], rows[-1]), key=lambda row: row[0])
    rise, is_steady = float(newest[1]) - float(oldest[1]), high < low * 1.05
    signs = (rise == len(rows) - 1, len(rows) >= 10, is_steady and low > 1, is_steady)
    is_price = is_steady and (low > 1 or len(rows) >= 10) and any("." in row[2] for row in rows)
    return (is_price and abs(rise) == len(rows) - 1) or (rise > 0 and low < high and sum(signs) >= 2)


def _layout(rows: list[tuple[int, list[str]]], named: Named) -> tuple[int, int, list[str], list[str]]:
    """Returns (index of the first data row, index of the header row, column names, a sample data row).

    Without a header, both indexes are equal, and all names are empty.
    """
    width = sorted(len(row) for _, row in rows)[len(rows) // 2] if rows else 0
    names_at, names = 0, [""] * width
    for at, (index, row) in enumerate(rows):
        if len(row) >= width and any(row[1:]):
            has_names = given_names(names, named) or {*map(_WORDS.field_of, names)} >= {*CANDLE[1:]}
            if has_names or any(map(looks_like_time, row)):
                return (
                    index,
                    names_at if any(names) else index,
                    names,
                    max((one for _, one in rows[at : at + 3]), key=lambda one: sum(map(is_number, one))),
                )
            # An all-numeric row is not a header, unless it is the first row (pandas writes 0, 1, 2) or the user named
            # one of its cells, such as the ticker 7203.
            is_named = any(column in row for _, column in named if column)
            if is_named or not any(names) or not all(map(is_number, filter(None, row))):
                names_at, names = index, row
    raise _without_times([row for _, row in rows])


def _without_times(rows: list[list[str]]) -> FaultError:
    """Returns the error for a table in which no row has a time."""
    for at, row in enumerate(rows):
        names = {*map(_usual_name, row)}
        has_prices = not names.isdisjoint(PRICE_NAMES) or not {*map(_WORDS.field_of, row)}.isdisjoint(
            ("price", *CANDLE)
        )
        if has_prices and row[1:] and names.isdisjoint(_OF_ORDERS):
            if not rows[at + 1 :]:
                return FaultError("the file has column names, but no prices")
            return FaultError(
                f"no column has a date or a time; {sampled(row, rows[at + 1])}. A year or a month alone is not enough, "
                "so write a whole date, such as 2021-12-31"
            )
    return unknown_form()


def _by_words(head: Batch, rows: list[tuple[int, list[str]]], named: Named) -> tuple[Columns, int]:
    """Finds the columns by `--column` options, then by standard names, then by words in the names and by values."""
    index, names_at, cells, first = _layout(rows, named)
    given = places_named(cells, named)
    closed = {name for field, _ in named for name in _RIVALS.get(field, (field,))}
    names = [given.get(at, "-" if name in closed else name) for at, name in enumerate(map(_usual_name, cells))]
    values = {at: cell for at, cell in enumerate(first[: len(cells)]) if at not in given}
    times = [
        at
        for at, cell in values.items()
        if looks_like_time(cell) or (serial_number(cell) and _WORDS.field_of(cells[at]) == "time")
    ]
    dates = [at for at in times if not is_number(values[at])]
    numbers = [at for at, cell in values.items() if is_number(cell) and at not in times]
    closed |= {
        *names,
        *(field for field, usual in (("time", TIME_NAMES), ("price", PRICE_NAMES)) if {*usual} & {*names}),
    }
    found = _WORDS.recognise(
        {at: "time" if at in dates else cells[at] for at in values},
        lambda at, field: field not in closed and at in (times if field == "time" else numbers),
    )
    is_candle = all({*names, *found.values()} & {*_RIVALS[field]} for field in CANDLE)
    found = {at: field for at, field in found.items() if is_candle or field not in CANDLE[:-1]}
    names = [found.get(at, name) for at, name in enumerate(names)]
    clocks = [at for at, cell in values.items() if _is_clock(cell, is_named_so=False)]
    if "time" in found.values() and len(clocks) == 1:
        names[names.index("time")], names[clocks[0]] = "date", "time"
    cause = f"no column has a known name for the {'time' if {*names}.isdisjoint(TIME_NAMES) else 'price'}"
    if not any(cells):
        cause = "there is no row with the column names, and the order of the columns is not a known one"
    try:
        if columns := _named(cells, names, first, needs_open=False):
            notes = read_as(cells, found) if any(cells) else []
            notes += [_NO_OPEN] if columns.prices[1:] and not columns.has_open else []
            return columns._replace(names=cells if any(cells) else (), spare_time=None, notes=notes), index
    except ValueError as error:
        cause = str(error)
    if not _OF_ORDERS.isdisjoint(names) or not (numbers or named):
        raise unknown_form()
    words = {at: _SHORT_NAMES.get(names[at]) or _WORDS.field_of(_usual_name(cells[at])) for at in numbers}
    below = [
        row for at, row in rows if at >= index and len(row) >= len(first) and all(is_number(row[n]) for n in words)
    ]
    sample = {
        at: [row[at] for row in below]
        for at in numbers
        if not (ID_NAME.search(cells[at]) or holds_times(cells[at], ()))
    }
    numbers = [at for at in sample if words[at] not in ("high", "low") and not names[at].startswith("vol")]
    like_ids = {at: (_may_count(sample[at]), look_like_ids(sample[at]), values[at].isdecimal()) for at in numbers}
    numbers.sort(key=lambda at: (words[at] != "close", words[at] != "price", like_ids[at]))
    fields: dict[int, str] = {}
    if {"price", *CANDLE}.isdisjoint(given.values()):
        fields = _candle_in(sample, words) or dict.fromkeys(numbers[:1], "price")
    ends = [repr(cells[at]) for at in fields if fields[at] in ("open", "close") and cells[at] and not words[at]]
    if ends[1:]:  # Values cannot tell the open from the close.
        doubt = f"{' and '.join(ends)} may each be the open or the close, so rename them"
        raise head.fault(names_at, f"{cause}; {listed(cells)}; {doubt}")
    if times and {"time", "date"}.isdisjoint(given.values()):
        time = min(dates or times, key=lambda at: names[at] not in TIME_NAMES)
        fields |= {time: "date", clocks[0]: "time"} if clocks and ":" not in values[time] else {time: "time"}
    _skip_repeats(names, values, fields)
    shown = {at: [values[at], *(row[at] for row in below)] for at in fields}
    how = proposal(cells, fields, shown) if fields and (named or (times and numbers)) else ""
    if how and "price" in fields.values() and (others := [at for at in numbers if at not in fields]):
        how += f"; the price may as well be in column {' or '.join(repr(cells[at] or at + 1) for at in others[:10])}"
    raise head.fault(names_at, f"{cause}; {listed(cells)}").advising(how)


def _skip_repeats(names: list[str], values: dict[int, str], fields: dict[int, str]) -> None:
    """Marks duplicate date or symbol columns as SKIP in `fields`, keeping the first."""
    for at in reversed(values):
        kept = [name for place, name in enumerate(names) if fields.get(place) != SKIP]
        if names[at] in ("date", *_SYMBOL_NAMES) and kept.count(names[at]) > 1:
            fields.setdefault(at, SKIP)


def _candle_in(sample: Mapping[int, list[str]], words: Mapping[int, str | None]) -> dict[int, str]:
    """Guesses the OHLC columns: by the `words` in their names, or else by which two columns enclose the others."""
    by_word = {word: at for at, word in reversed([*words.items()])}
    if by_word.keys() >= {*CANDLE}:
        return {by_word[field]: field for field in CANDLE}
    prices = {at: [float(read_number(cell, mark=".")) for cell in sample[at]] for at in [*sample][:12]}
    best: dict[int, str] = {}
    for high, low in permutations(prices, 2):
        inside = [
            at
            for at in prices
            if at not in (high, low)
            if all(a <= b <= c <= 2 * a for a, b, c in zip(prices[low], prices[at], prices[high], strict=True))
        ]
        inside.sort(key=lambda at: (words[at] != "open", words[at] == "close"))
        fields = {high: "high", low: "low"} | dict(zip(inside[:2][::-1], ("close", "open"), strict=False))
        if (
            inside
            and len(fields) > len(best)
            and all(by_word.get(to, at) == at and words[at] in (None, to) for at, to in fields.items())
        ):
            best = fields
    return dict(sorted(best.items()))


def _usual_name(cell: str) -> str:
    name = column_name(anyascii(split_name(cell)[0]))
    return _USUAL_NAMES.get(name, name)


def _by_names(cells: list[str], first_row: list[str]) -> Columns | None:
    """Finds the columns by name. Names in other languages count only if the English ones are not enough."""
    with suppress(ValueError):
        if columns := _named(cells, list(map(column_name, cells)), first_row):
            return columns
    return _named(cells, list(map(_usual_name, cells)), first_row)


def _named(cells: list[str], names: list[str], first_row: list[str], *, needs_open: bool = True) -> Columns | None:
    values = dict(zip(names, first_row, strict=False))
    is_databento_trade = (values.get("rtype"), values.get("action")) == ("0", "T")  # Book data has other rtypes.
    if _OF_ORDERS.intersection(names) and not is_databento_trade:
        return None

    def place(*wanted: str) -> int | None:
        name = next((name for name in wanted if name in names), None)
        if name is not None and names.count(name) > 1:
            left, right, *_ = (cell for cell, one in zip(cells, names, strict=True) if one == name)
            alike = f"have the name {left!r}" if left == right else f"mean the same, {left!r} and {right!r}"
            raise ValueError(f"two columns {alike}")
        return None if name is None else names.index(name)

    def first(at: int) -> str:
        return first_row[at] if at < len(first_row) else ""

    time, date, of_day = place(*TIME_NAMES), place("date"), place("time")
    if time is None and is_databento_trade:
        time = place("tsrecv", "tsevent")  # The rows are sorted by ts_recv.
    if time is None and not names[0] and looks_like_time(first(0)):
        time = 0  # pandas writes its index without a name.
    if time is None:
        return None
    is_apart = date is not None and time != date and _is_clock(first(time), is_named_so=time == of_day)
    times = (date, time) if date is not None and is_apart else (time,)
    candle = [place(*_OF_CANDLES[name]) for name in CANDLE]
    # With no open, use the close in its place. A `last` or `price` column is not used: its high and low may cover 24 h.
    if candle[0] is None and not needs_open:
        candle[0] = candle[-1]
    if candle[-1] is None:
        candle[-1] = place(*PRICE_NAMES)
    prices = tuple(at for at in candle if at is not None)
    if len(prices) < len(CANDLE):
        if candle[1] is not None or candle[2] is not None:
            missing = next((name for name in ("high", "low") if candle[CANDLE.index(name)] is None), "close")
            raise ValueError(f"the column {missing!r} is missing; candles need high, low and close")
        price = place(*PRICE_NAMES)
        if price is None:
            return None
        prices = (price,)
    spare = date if date not in times and len(prices) > 1 else None
    return Columns(times, prices, place("closetime"), place(*_SYMBOL_NAMES), cells, spare)


def _is_clock(cell: str, *, is_named_so: bool) -> bool:
    return is_time_of_day(cell) and (is_named_so or ":" in cell)


def _is_candle(cells: list[str]) -> bool:
    try:
        prices = [float(read_number(cell)) for cell in cells]
    except ValueError:
        return False
    return len(prices) == len(CANDLE) and (prices[1], prices[2]) == (max(prices), min(prices))


def _by_shape(cells: list[str]) -> Columns | None:
    width = max((place for place, cell in enumerate(cells) if cell), default=0) + 1
    numbers = next((place for place, cell in enumerate(cells[1:width]) if not is_number(cell)), width - 1)
    """How many numbers follow the first cell."""
    after = cells[numbers + 1].casefold() if numbers + 1 < width else ""
    if numbers in (4, 5) and after in BOOLEANS:  # Binance's trades and aggTrades begin with an id.
        return Columns((numbers,), (1,))
    is_serial = bool(serial_number(cells[0]))
    if not (looks_like_time(cells[0]) or is_serial):
        return None
    # MetaTrader 4 has the date and the time of day apart.
    is_day = is_serial or not is_number(cells[0]) or len(cells[0]) == len("20240102")
    is_clock = width > len(CANDLE) + 1 and is_time_of_day(cells[1])
    if is_clock and (":" in cells[1] or (_is_candle(cells[2:6]) and not _is_candle(cells[1:5]) and is_day)):
        return Columns((0, 1), (2, 3, 4, 5))
    if is_serial:  # Read a number such as 45292 as a date only if a valid candle follows it.
        return Columns((0,), (1, 2, 3, 4)) if _is_candle(cells[1:5]) else None
    if width == 7 and cells[3].casefold() in ("buy", "sell") and is_number(cells[4]):  # freqtrade's trades.
        return Columns((0,), (4,))
    if numbers >= len(CANDLE):  # Binance's klines have 12 columns, Kraken's 7 and freqtrade's 6.
        return Columns((0,), (1, 2, 3, 4), 6 if width == 12 else None)
    # Kraken's trades have a quantity, and newer ones a side.
    if (width, numbers) == (2, 1) or (numbers == 2 and (width == 3 or after in ("b", "s"))):
        return Columns((0,), (1,), notes=[_AS_KRAKEN] * (numbers == 2))
    return None
