"""What waits for an operator.

The rule reads the listing of an instrument, so `raftbook instrument attention` also works with nodes of older releases.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from raftbook.vocabulary.types import DAY_NS, MAX_INTEGER, SECOND_NS

_YEAR_NS: Final = 366 * DAY_NS


def needs_of(instrument: Mapping[str, Any], now_ns: int) -> Iterator[dict[str, str]]:
    """Yields what an instrument, as GET /v1/instruments has it, waits for an operator to do."""
    symbol, status, schedule = instrument["symbol"], instrument["status"], instrument.get("schedule", {})
    offsets, until_ns = schedule.get("offsets", ()), min(now_ns + _YEAR_NS, schedule.get("end_time", MAX_INTEGER))
    needs = {
        "halted": (status == "halted", f"it is halted; to let it trade, run `raftbook instrument resume {symbol}`"),
        "volatility_auction": (
            "volatility_auction_since" in instrument and not schedule.keys() & {"volatility_auction_s", "phases"},
            f"its volatility auction has no end of its own; run `raftbook instrument uncross {symbol}`",
        ),
        "not_settled": (
            status == "ended" and "cap_price" in instrument and "settlement_price" not in instrument,
            f"it has ended; run `raftbook instrument settle {symbol} --price PRICE`",
        ),
        # A zone without summer time has one offset, or two if a law changes it. Its last one is right for ever.
        "offsets_run_out": (
            status != "ended" and len(offsets) > 2 and offsets[-1]["from_s"] * SECOND_NS < until_ns,
            "the offsets of its time zone run out within a year; enter its schedule again",
        ),
    }
    for reason, (applies, detail) in needs.items():
        if applies:
            yield {"symbol": symbol, "reason": reason, "detail": detail}
