"""No book is kept over a gap: whoever missed something is told to start again."""

import pytest

from raftbook.engine import Side
from raftbook.errors import RaftbookError, SequenceGapError
from raftbook.market_data import Level3Book, OrderChange

BUY, SELL = Side.BUY, Side.SELL


def test_a_sequence_gap_is_a_raftbook_error_with_a_stable_code():
    assert issubclass(SequenceGapError, RaftbookError)
    assert SequenceGapError.code == "sequence_gap"


@pytest.mark.parametrize(
    "change",
    [
        OrderChange(2, BUY, 10, 4, to_back=False),
        OrderChange(2, BUY, 10, 0, to_back=False),
        OrderChange(1, BUY, 11, 4, to_back=False),
        OrderChange(1, SELL, 10, 4, to_back=False),
    ],
)
def test_a_change_that_does_not_match_the_book_raises_a_gap_error(change):
    book = Level3Book()
    book.apply([OrderChange(1, BUY, 10, 5, to_back=True)])
    with pytest.raises(SequenceGapError, match="start again from a snapshot"):
        book.apply([change])
