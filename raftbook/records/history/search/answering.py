"""Dispatches each query to its search function."""

from raftbook.records.history.lookups import (
    Find,
    FindAcceptances,
    FindActs,
    FindAggregates,
    FindBalances,
    FindCandles,
    FindChanges,
    FindChecksum,
    FindDays,
    FindEnds,
    FindExtent,
    FindFees,
    FindItems,
    FindLastTrades,
    FindLedger,
    FindNetDeposits,
    FindRoom,
    FindStretch,
    FindWindows,
    ImportReferences,
    Query,
    ReferenceQuery,
)
from raftbook.records.history.search.acts import find_acts
from raftbook.records.history.search.balances import find_balances
from raftbook.records.history.search.candles import find_aggregates, find_candles, find_days, find_windows
from raftbook.records.history.search.copies import find_checksum, find_extent, find_items
from raftbook.records.history.search.orders import find_acceptances, find_changes, find_ends, find_last_trades
from raftbook.records.history.search.pages import find_ledger, find_page
from raftbook.records.history.search.room import find_room
from raftbook.records.history.search.scan import Steps
from raftbook.records.history.search.stretches import find_stretch
from raftbook.records.history.search.totals import find_fees, find_net_deposits
from raftbook.records.history.store import Reader


def answer(reader: Reader, question: Query) -> Steps[object]:
    assert not isinstance(question, ReferenceQuery | ImportReferences), "the index of references answers it"
    match question:
        case Find():
            steps: Steps[object] = find_page(reader, question)
        case FindLedger():
            steps = find_ledger(reader, question)
        case FindBalances():
            steps = find_balances(reader, question)
        case FindFees():
            steps = find_fees(reader)
        case FindNetDeposits():
            steps = find_net_deposits(reader, question)
        case FindRoom():
            steps = find_room(reader, question)
        case FindCandles():
            steps = find_candles(reader, question)
        case FindWindows():
            steps = find_windows(reader, question)
        case FindAggregates():
            steps = find_aggregates(reader, question)
        case FindDays():
            steps = find_days(reader, question)
        case FindAcceptances():
            steps = find_acceptances(reader, question)
        case FindEnds():
            steps = find_ends(reader, question)
        case FindChanges():
            steps = find_changes(reader, question)
        case FindLastTrades():
            steps = find_last_trades(reader, question)
        case FindActs():
            steps = find_acts(reader, question)
        case FindItems():
            steps = find_items(reader, question)
        case FindStretch():
            steps = find_stretch(reader, question)
        case FindChecksum():
            steps = find_checksum(reader, question)
        case FindExtent():
            steps = find_extent(reader)
    return steps
