"""Checks the unused columns of a price file. One may show that the file mixes markets, or hold the time of day."""

import re
from collections.abc import Sequence
from itertools import pairwise
from math import log
from typing import Final

from raftbook.extras.files.orders.columns import SKIP, options, plain_name
from raftbook.extras.files.orders.order_columns import WORDS
from raftbook.extras.files.prices.batches import Batch, FaultError, shown, text_of
from raftbook.extras.files.prices.columns import BOOLEANS, ONLY, Columns
from raftbook.extras.files.prices.times import is_time_of_day, looks_like_time, plain_times
from raftbook.formats.json.typed.spellings import is_word_of
from raftbook.formats.json.typed.typed_numbers import is_number

_DAY_S: Final = 86_400
_MOST_HOURS: Final = 25
_LEAST_JUMP: Final = 0.05
"""The smallest relative price jump between two markets. A smaller one may be the spread of one market."""
_LEAST_SINGLE_JUMP: Final = log(2)
"""The smallest one-time log price jump that suggests another market. Less may be a gap between sessions."""
_CLOCK_UNIT: Final = re.compile("(hour|minute|second|ms)s?(ofday)?")
_CONTRACT: Final = re.compile("(instrument|security|symbol|con)id|contract(id|month)?|(raw|local)symbol|expir(y|ation)")
_OF_TRADES: Final = re.compile(
    "(taker)?side|direction|(trade|last)?(size|qty|quantity|amount)|(agg)?tradeid|isbuyermaker"
)
"""Matches the names of columns that trades have."""
_NEARLY_ALL: Final = 0.8
_JUMP_RATIO: Final = 5
"""A column names different markets if prices move this many times more when its value changes than within a market."""
_FEWEST_RETURNS: Final = 2
_FEWEST_RETURNS_OF_NUMBERS: Final = 8
"""How often a column of numbers must return to an earlier value to count as market ids. Trade sizes recur by chance."""


def check_left_out(
    batch: Batch, columns: Columns, places: Sequence[int], times: list[float], prices: list[float]
) -> None:
    """Raises FaultError if ignoring one of the columns at `places` would make the rows be misread."""
    lacks_clock = not any(time % _DAY_S for time in times) and 3 * len({*times}) <= 2 * len(times)
    has_jumps = max(prices) > min(prices) * (1 + _LEAST_JUMP)
    has_repeats = 5 * len({*times}) <= 3 * len(times)
    starts_again = sorted(times) not in (times, times[::-1])
    may_be_series = (has_repeats or starts_again) and not _are_trades(columns, places)
    for place in places:
        name = columns.name(place)
        is_symbol = WORDS.field_of(name) == "symbol"
        is_contract = _CONTRACT.fullmatch(plain_name(name))
        if not (lacks_clock or has_jumps or is_symbol or is_contract or may_be_series):
            continue
        cells = [text_of(row[place]) if place < len(row) else "" for row in batch.rows]
        called = f"column {name or place + 1!r}"
        is_side = WORDS.field_of(name) == "side" and max(map(len, cells)) == 1  # Databento writes A, B and N.
        alternate = is_contract and _alternate(cells, times)
        if alternate or (not is_side and _separates(cells, prices, is_symbol=is_symbol)):
            raise _mixed(batch, called, place, cells)
        if lacks_clock and len(columns.time) == 1 and (fields := _time_fields(columns, place, cells, times)):
            fault = batch.fault(0, f"several rows have one date, and {called} seems to hold their time of day")
            raise fault.advising(f"add {options(columns.names or [''] * len(batch.rows[0]), fields)}")
        if lacks_clock and _CLOCK_UNIT.fullmatch(plain_name(name)) and len({*cells}) > 1:
            fault = batch.fault(0, f"{called} seems to hold the time of day; name it time, and write it as 09:30:00")
            raise fault.advising(f"to play all rows of a date at once, add {options(columns.names, {place: SKIP})}")
        if may_be_series and (_share_times(cells, times) or _restart_times(cells, times)):
            raise _mixed(batch, called, place, cells)


def _mixed(batch: Batch, called: str, place: int, cells: list[str]) -> FaultError:
    first, second, *_ = dict.fromkeys(filter(None, cells))
    sentence = f"{called} separates several markets, such as {shown(first)} and {shown(second)}"
    return several_markets(batch.fault(cells.index(second), sentence), place, first)


def _are_trades(columns: Columns, places: Sequence[int]) -> bool:
    """Whether the rows have one price, and a side, a size or a trade's id. Several trades may share a time."""
    has_signs = not columns.names or any(_OF_TRADES.fullmatch(plain_name(columns.name(at))) for at in places)
    return len(columns.prices) == 1 and has_signs


def _share_times(labels: list[str], times: list[float]) -> bool:
    """Whether nearly every time comes once for each label. Labels may come and go, as countries join a table."""
    by_time: dict[float, list[str]] = {}
    for label, time in zip(labels, times, strict=True):
        by_time.setdefault(time, []).append(label)
    groups = list(by_time.values())
    again = (len(({*now} & {*before}) - {""}) for before, now in pairwise(groups))
    return sum(count for count in again if count > 1) > _NEARLY_ALL * (len(labels) - len(groups[0]))


def _restart_times(labels: list[str], times: list[float]) -> bool:
    """Whether one series follows another: the times start again exactly where the label changes."""
    steps = [later - time for time, later in pairwise(times)]
    is_rising = 2 * sum(step > 0 for step in steps) >= len(steps)
    restarts = [step < 0 if is_rising else step > 0 for step in steps]
    return all(labels) and any(restarts) and restarts == [one != other for one, other in pairwise(labels)]


def several_markets(fault: FaultError, place: int, first: str) -> FaultError:
    fault = FaultError(f"{fault}; use a file for each symbol", fault.place)
    return fault.advising(f'to follow {shown(first)} alone, add `--column "{ONLY}={place + 1}:{first}"`')


def _alternate(contracts: list[str], times: list[float]) -> bool:
    """Whether rows of different contracts are interleaved. A futures roll may switch back, but only after a day."""
    latest: dict[str, float] = {}
    pauses = []
    for (before, then), (contract, now) in pairwise(row for row in zip(contracts, times, strict=True) if row[0]):
        latest[before] = then
        if contract != before and contract in latest:
            pauses.append(abs(now - latest[contract]))
    return any(pause <= _DAY_S for pause in pauses) or 3 * len(pauses) > len(times)


def _separates(labels: list[str], prices: list[float], *, is_symbol: bool) -> bool:
    """Whether a column's values (`labels`) name markets: the price jumps when they change. Buy and sell never count."""
    kinds = {*labels} - {""}
    if not 1 < len(kinds) < len(labels) or all(one.casefold() in BOOLEANS or is_word_of("side", one) for one in kinds):
        return False
    latest: dict[str, float] = {}
    returns, across, within, total = 0, 0.0, 0.0, 0.0
    for (before, old), (label, new) in pairwise(zip(labels, map(log, prices), strict=True)):
        latest[before] = old
        total += abs(new - old)
        if label != before and label in latest:
            returns, across, within = returns + 1, across + abs(new - old), within + abs(new - latest[label])
    is_apart = across > max(_JUMP_RATIO * within, _LEAST_JUMP * returns, total / 3)
    if not returns:
        return _follow_each_other(labels, prices)
    if returns < _FEWEST_RETURNS or not (is_apart or is_symbol):
        return False
    if not all(map(is_number, kinds)):
        return True
    # If each number always comes with the same price (`within` is 0), the column is a copy of the price, not an id.
    return is_apart and within > 0 and returns >= _FEWEST_RETURNS_OF_NUMBERS and all(map(str.isdecimal, kinds))


def _follow_each_other(labels: list[str], prices: list[float]) -> bool:
    """Whether the file has one market after another: the price jumps where one label's rows end."""
    steps = list(zip(pairwise(labels), (abs(log(new) - log(old)) for old, new in pairwise(prices)), strict=True))
    within = [(one, step) for (one, other), step in steps if one == other]
    names = {one for one, _ in within if one[:1].isalpha()}
    least = max([_LEAST_SINGLE_JUMP, *(_JUMP_RATIO * step for _, step in within)])
    return any(step > least and names.issuperset(pair) for pair, step in steps)


def _time_fields(columns: Columns, place: int, cells: list[str], days: list[float]) -> dict[int, str]:
    """Returns {column: field} to use this column as the time of day, or {} if it does not look like one."""
    steps = [(one, other) for (day, one), (then, other) in pairwise(zip(days, cells, strict=True)) if day == then]
    if all(one == other for one, other in steps):
        return {}
    first = next(filter(None, cells))
    seconds = plain_times([first])
    if (seconds and abs(seconds[0] - days[0]) < 2 * _DAY_S) or (":" in first and looks_like_time(first)):
        return {place: "time"}
    hours = {f"{hour:0{width}}": hour for hour in range(_MOST_HOURS + 1) for width in (1, 2)}
    counts_hours = len({*cells}) < len(cells) and all(hours.get(one, -1) + 1 == hours.get(to) for one, to in steps)
    is_clock = is_time_of_day(first) if ":" in first else is_number(first) and "time" in columns.name(place).casefold()
    return {columns.time[0]: "date", place: "time"} if is_clock or counts_hours else {}
