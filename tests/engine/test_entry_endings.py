"""What becomes of the exits when a partly filled entry order ends, for each reason that can end it (rules 31, 73)."""

import pytest

from raftbook.vocabulary.types import LIVE_STATUSES, NEWEST_LEVEL, EventKind, Reason
from tests.engine.scripting import Session

BRACKET = "ann otoco ACME id=a [buy 10 {}, sell @ 150, sell stop=50]"
RESTING = BRACKET.format("@ 100")
LARGEST = 2**63 - 1

BY_ITSELF = {
    Reason.EXPIRED: ("", [BRACKET.format("@ 100 gtd expire=9"), "at 9", "tick"]),
    Reason.IOC: ("", [BRACKET.format("@ 100 ioc")]),
    Reason.NO_LIQUIDITY: ("", [BRACKET.format("market")]),
    Reason.MARKET_PROTECTION: ("market_protection=5", ["bob sell 6 ACME @ 120 id=far", BRACKET.format("market")]),
    Reason.VOLATILITY: (
        "price_band=10",
        [
            "bob sell 6 ACME @ 120 id=far",
            "bob sell 1 ACME @ 99 id=b",
            "cat buy 1 ACME @ 99 id=c",
            BRACKET.format("market"),
        ],
    ),
    Reason.SELF_TRADE: ("", ["ann sell 1 ACME @ 101 id=own", BRACKET.format("@ 101 stp=cancel_newest")]),
    Reason.OUT_OF_RANGE: ("", [f"bob sell 1 ACME @ {LARGEST} id=far", BRACKET.format("market")]),
    Reason.REPLACED_TO_ZERO: ("", [RESTING, "ann replace a-1 quantity=4"]),
}
"""For each reason: the options of the instrument, and the lines that follow Bob's offer of 4 at 100."""

CANCELED = {
    Reason.REQUESTED: ("", [RESTING, "ann cancel a-1"]),
    Reason.MASS_CANCEL: ("", [RESTING, "ann cancel_all buy"]),
    Reason.ACCOUNT_BLOCKED: ("", [RESTING, "block ann"]),
    Reason.CANCEL_AFTER: ("", [RESTING, "ann cancel_after 1", "at 2s", "tick"]),
    Reason.BOOK_CLEARED: ("", [RESTING, "clear ACME"]),
    Reason.INSTRUMENT_ENDED: ("", [RESTING, "status ACME ended"]),
    Reason.DISCONNECTED: ("", ["logon ann seen=0 cancel", f"1.1 in=2: {RESTING}", "1.1 logoff"]),
}


def exits_after(reason, options, lines):
    session = Session()
    instrument = f"instrument ACME price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1 {options}"
    for line in (f"level {NEWEST_LEVEL}", instrument, "bob sell 4 ACME @ 100 id=offer", *lines):
        session.run([line])
    events = [event for execution in session.executions for event in execution.events]
    (end,) = (one for one in events if one.kind is EventKind.ORDER_CANCELED and one.order.client_order_id == "a-1")
    assert (end.reason, end.order.filled_quantity) == (reason, 4)
    session.exchange.check()
    return [session.exchange.order(end.order.order_id + place) for place in (1, 2)]


@pytest.mark.parametrize("reason", BY_ITSELF)
def test_exits_start_for_the_filled_part_if_the_entry_order_ends_by_itself(reason):
    exits = exits_after(reason, *BY_ITSELF[reason])
    assert [(one.status.label, one.leaves_quantity) for one in exits] == [("open", 4), ("untriggered", 4)]


@pytest.mark.parametrize("reason", CANCELED)
def test_exits_end_if_somebody_cancels_the_entry_order(reason):
    assert not [one for one in exits_after(reason, *CANCELED[reason]) if one.status in LIVE_STATUSES]
