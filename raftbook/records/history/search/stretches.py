"""Finds all activity in the next range of the log, for programs that keep a copy of the history."""

from typing import Final

from raftbook.records.history.items import LogPosition, decode_fill_correction, decode_transfer, place_of
from raftbook.records.history.ledger_lines import lines_in, rows_of
from raftbook.records.history.lookups import Find, FindStretch, FoundItem, Stretch
from raftbook.records.history.search.copies import first_place_after, page_of_items
from raftbook.records.history.search.filters import FILTERS
from raftbook.records.history.search.orders import with_acceptances
from raftbook.records.history.search.scan import Steps
from raftbook.records.history.store import Reader
from raftbook.vocabulary.codes import FILL_CORRECTED, HOLD_CHANGED, TRADE, TRANSFERRED
from raftbook.vocabulary.event_bytes import kind_of, of_kind
from raftbook.vocabulary.events import MovementEvent
from raftbook.vocabulary.types import MOST_LEGS, Cause

_KINDS: Final = ("trades", "fills", "orders", "transfers", "holds", "settlements")
_MAX_ENDS_PER_TRADE: Final = 2
_MAX_ITEMS_PER_LIST: Final = 2 * MOST_LEGS


def find_stretch(reader: Reader, question: FindStretch) -> Steps[Stretch]:
    (first, passed), accounts = question.cursor, question.accounts
    part = reader.extent.next_part(first - 1)
    if part.after >= first:
        return Stretch((part.after + 1, 0), LogPosition(part.after, 0), resumes_at=part.after + 1)
    if not _has_same_past(reader, question, part.after):
        return Stretch(question.cursor, None)
    up_to = max(first - 1, min(part.up_to, question.up_to))
    through, items = yield from page_of_items(reader, first - 1, up_to, passed, question.most_items)
    cursor = through + 1, 0
    if through < up_to:
        # The page is full. A trade must be on the same page as the up to two OrderFilled items that follow it. So if
        # one of the last two items is a trade, move it to the next page.
        trades = [place for place in range(-_MAX_ENDS_PER_TRADE, 0) if kind_of(items[place]) == TRADE]
        if trades:
            through, items = place_of(items[trades[-1]]).log_index - 1, items[: trades[-1]]
        else:
            items = _without_begun_list(items, through) or items
        begun = sum(place_of(item).log_index > through for item in items)
        cursor = through + 1, begun + (passed if through < first else 0)
    found: dict[str, list[FoundItem]] = {}
    for what in _KINDS:
        placed = FILTERS[what](items, Find(what, 0, accounts=accounts))
        if what == "orders":
            found[what] = yield from with_acceptances(reader, [(one.item, one.note) for one in placed])
        else:
            found[what] = [FoundItem(one.item, one.note) for one in placed]
        yield
    lines = lines_in(items, reader.terms, accounts)
    if not items:
        return Stretch(max(cursor, question.cursor), question.last)
    last = place_of(items[-1])
    until = None if cursor[0] > question.up_to else last.timestamp
    fills = map(decode_fill_correction, of_kind(items, FILL_CORRECTED))
    corrected = sorted({fill.trade_id for fill in fills if accounts is None or fill.account in accounts})
    moved = (line.event for line in lines if type(line.event) is MovementEvent)
    symbols = [one.symbol or "" for one in moved if one.cause is Cause.SETTLEMENT_CORRECTION]
    place = first_place_after(reader, last.log_index - 1)
    return Stretch(cursor, place, found, rows_of(lines, []), until, None, corrected, symbols)


def _without_begun_list(items: list[bytes], through: int) -> list[bytes]:
    """Drops the last items if they may begin a list of transfers, which then moves to the next page as a whole."""
    end = len(items)
    while end > max(0, len(items) - _MAX_ITEMS_PER_LIST) and place_of(last := items[end - 1]).log_index > through:
        if kind_of(last) == TRANSFERRED:
            leg = decode_transfer(last)
            if leg.leg == leg.leg_count and leg.hold_reference is None:
                break
        elif kind_of(last) != HOLD_CHANGED:
            break
        end -= 1
    return items[:end]


def _has_same_past(reader: Reader, question: FindStretch, known_after: int) -> bool:
    """Whether the caller's copy still matches this history: both must have the same last entry before the cursor."""
    # Comparing cluster ids is not enough: a cluster restarted from old files keeps its id, but its log diverges.
    last = question.last
    if last.timestamp and last.log_index > known_after and first_place_after(reader, last.log_index - 1) != last:
        return False
    following = first_place_after(reader, max(last.log_index, known_after))
    return following is None or following.log_index >= question.cursor[0]
