"""The status to which a halted instrument returns."""

import pytest

from raftbook.engine import Exchange
from raftbook.engine.markets.schedules import status_after_halt
from tests.engine.scripting import Session

LISTING = "instrument ACME price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1"
DAY = "schedule ACME 08:00=auction 09:00=trading 17:00=closed"
CROSSED = "alice buy 1 ACME @ 10 id=a; bob sell 1 ACME @ 9 id=b"


def run(session, lines):
    return " ".join(answer for line in lines.split("; ") for answer in session.run([line]))


@pytest.mark.parametrize(
    ("before", "during", "status"),
    [
        ("level 5", "pass", "trading"),
        ("level 5; status ACME auction", "status ACME halted", "auction"),
        ("level 5; status ACME closed", "pass", "closed"),
        ("level 5; schedule ACME end=2028-01-01T00:00; status ACME auction", "at 2027-06-01T00:00", "auction"),
        (f"level 5; {DAY}; status ACME auction", "at 2027-01-11T16:59", "auction"),
        (f"level 5; {DAY}; status ACME auction", "at 2027-01-11T17:00", "closed"),
        (f"level 5; {DAY}; status ACME auction", "at 2027-01-12T12:00", "trading"),
        ("level 5; status ACME auction", DAY, "trading"),
        ("level 5; status ACME auction", "schedule ACME end=2028-01-01T00:00", "auction"),
        ("level 4", "pass", "trading"),
        (f"level 4; status ACME auction; {CROSSED}", "level 5", "auction"),
    ],
)
def test_a_halted_instrument_resumes_in_the_correct_trading_phase(before, during, status):
    session = Session()
    run(session, f"at 2027-01-11T12:00; {LISTING}; {before}; status ACME halted; {during}; pass")
    for exchange in (session.exchange, Exchange.from_snapshot(session.exchange.to_snapshot())):
        assert status_after_halt(exchange.books["ACME"], exchange.time).label == status


def test_a_volatility_auction_restarts_its_timer_after_a_halt():
    session = Session()
    run(session, f"at 2027-01-11T12:00; level 5; {LISTING} price_band=5; schedule ACME volatility=120")
    run(session, "bob sell 1 ACME @ 100 id=b; bob sell 1 ACME @ 200 id=c; alice buy 1 ACME @ 100 id=a")
    assert "status_changed auction volatility" in run(session, "alice buy 1 ACME market id=d")
    run(session, "status ACME halted; at 2027-01-11T15:00; pass")
    session.restart_from_snapshot()
    assert "trading schedule at 2027-01-11T15:02" in run(session, "status ACME auction; at 2027-01-11T16:00; pass")


def test_a_volatility_auction_is_over_if_its_halt_ends_in_trading():
    session = Session()
    run(session, f"at 2027-01-11T12:00; level 5; {LISTING} price_band=5; schedule ACME volatility=120")
    run(session, "bob sell 1 ACME @ 100 id=b; bob sell 1 ACME @ 200 id=c; alice buy 1 ACME @ 100 id=a")
    assert "status_changed auction volatility" in run(session, "alice buy 1 ACME market id=d")
    run(session, "status ACME halted; status ACME trading")
    assert session.exchange.next_expiry is None
