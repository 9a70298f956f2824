"""What waits for an operator."""

from __future__ import annotations

import pytest

from raftbook.queries.attention import needs_of, once_for_a_question

VOLATILE = {"status": "auction", "volatility_auction_since": 1}


def closed(offsets, last_s, **more):
    return {"status": "closed", "schedule": {"offsets": [{"from_s": last_s}] * offsets, **more}}


@pytest.mark.parametrize(
    ("instrument", "reasons"),
    [
        ({"status": "halted"}, ["halted"]),
        (VOLATILE, ["volatility_auction"]),
        ({**VOLATILE, "schedule": {"volatility_auction_s": 60}}, []),
        ({"status": "ended", "cap_price": "1"}, ["not_settled"]),
        ({"status": "ended", "cap_price": "1", "settlement_price": "0"}, []),
        (closed(3, 10**7), ["offsets_run_out"]),
        (closed(3, 10**7, end_time=10**15), []),
        (closed(3, 10**8), []),
        (closed(1, 0), []),
    ],
)
def test_the_reasons(instrument, reasons):
    assert [need["reason"] for need in needs_of({"symbol": "ACME", **instrument}, 0)] == reasons


def test_a_question_is_named_once():
    ended = {"status": "ended", "cap_price": "1"}
    answers = [{"symbol": f"{name}-{answer}", "question": name, **ended} for name in ("P", "Q") for answer in "AB"]
    listings = [*answers, {"symbol": "R", **ended}, {"symbol": "S", **ended}]
    needs = once_for_a_question(need for listing in listings for need in needs_of(listing, 0))
    assert [need["symbol"] for need in needs] == ["P-A", "Q-A", "R", "S"]
    assert "`raftbook question settle Q --winner ANSWER`" in needs[1]["detail"]
