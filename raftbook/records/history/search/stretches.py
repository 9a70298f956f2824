"""Finds all that happened in the next stretch of the log, for programs that keep a copy of the history."""

from __future__ import annotations

from typing import Final

from raftbook.records.history.items import place_of
from raftbook.records.history.ledger import lines_in
from raftbook.records.history.questions import Find, FindStretch, FoundItem, Stretch
from raftbook.records.history.search.blocks import Steps
from raftbook.records.history.search.copies import page_of_items
from raftbook.records.history.search.filters import FILTERS
from raftbook.records.history.search.orders import with_acceptances
from raftbook.records.history.store import Reader
from raftbook.vocabulary.codes import TRADE
from raftbook.vocabulary.event_bytes import kind_of

_KINDS: Final = ("trades", "fills", "orders", "transfers", "settlements")
_ENDS_OF_A_TRADE: Final = 2


def find_stretch(reader: Reader, question: FindStretch) -> Steps[Stretch]:
    (first, passed), accounts = question.cursor, question.accounts
    part = reader.extent.next_part(first - 1)
    if part.after >= first:
        return Stretch(question.cursor, resumes_at=part.after + 1)
    up_to = max(first - 1, min(part.up_to, question.up_to))
    through, items = yield from page_of_items(reader, first - 1, up_to, passed)
    cursor = through + 1, 0
    if through < up_to:
        # The page is full. A fill tells whether its order ended, so a trade must not be the last item or two.
        trades = [place for place in range(-_ENDS_OF_A_TRADE, 0) if kind_of(items[place]) == TRADE]
        if trades:
            through, items = place_of(items[trades[-1]]).log_index - 1, items[: trades[-1]]
        begun = sum(place_of(item).log_index > through for item in items)
        cursor = through + 1, begun + (passed if through < first else 0)
    found: dict[str, list[FoundItem]] = {}
    for what in _KINDS:
        placed = FILTERS[what](items, Find(what, 0, accounts=accounts))
        if what == "orders":
            found[what] = yield from with_acceptances(reader, [(item, order_id) for _, item, order_id in placed])
        else:
            found[what] = [FoundItem(item, note) for _, item, note in placed]
        yield
    lines = lines_in(
        items, question.instruments, question.assets, lambda change: accounts is None or change.account in accounts
    )
    is_last = cursor[0] > question.up_to
    return Stretch(
        max(cursor, question.cursor), found, lines, None if is_last or not items else place_of(items[-1]).timestamp
    )
