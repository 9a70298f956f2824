"""What waits for an operator."""

from __future__ import annotations

import pytest

from raftbook.queries.attention import needs_of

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
