"""Whose an event is. The logs have every kind of event."""

import pytest
from msgspec import Struct

from raftbook.engine import Exchange
from raftbook.formats.json import event_to_json
from raftbook.records.feed.accounts import accounts_of, is_public, without_others
from raftbook.vocabulary.types import EventKind
from tests.engine.determinism import events_of, logs, state_machine
from tests.engine.script_commands import parse_command

pytestmark = pytest.mark.xdist_group("owners")

_CHANGES = ("schedule {} 00:00=trading", "limits {} max_quantity=9", "clear {}", "status {} halted", "settle {} 1")
OF_A_VENUE = (
    "asset USD decimals=2",
    "instrument RAIN price_decimals=2 quantity_decimals=0 tick_size=0.01 lot_size=1 quote=USD floor=0 cap=1",
    *("alice deposits 9 USD ref=r", "alice buy 1 RAIN @ 0.50 id=a", "alice sell 1 RAIN @ 0.50 id=b"),
    *(line.format(symbol) for line in _CHANGES for symbol in ("RAIN", "NONE")),
)


@pytest.fixture(scope="module")
def events():
    """(event, the instruments of its exchange)"""
    found = []
    for log in logs():
        machine = state_machine(log.closed_orders_kept)
        for index, raw in enumerate(log.raw_entries, 1):
            applied = events_of(machine.apply(index, raw))
            found += [(event, machine.exchange.instruments) for event in applied]
    exchange = Exchange(feature_level=4)
    for line in OF_A_VENUE:
        found += [(event, exchange.instruments) for event in exchange.submit(parse_command(line)).events]
    assert {event.kind for event, _ in found} == set(EventKind)
    return found


@pytest.mark.campaign
def test_a_public_event_names_no_trader(events):
    for event, instruments in events:
        if is_public(event):
            shown = event_to_json(without_others(event, lambda _account: False), instruments)
            assert {name for name in shown if name.endswith(("account", "client_order_id", "closed_quantity"))} <= {
                "fee_account"
            }, shown


@pytest.mark.campaign
def test_only_the_listed_event_types_are_hidden_from_all_feeds(events):
    hidden = {event.kind for event, _ in events if not is_public(event) and not accounts_of(event)}
    of_adjustments = {EventKind.ADJUSTMENT_MADE, EventKind.ADJUSTMENT_REJECTED}
    of_keys = {EventKind.KEY_CREATED, EventKind.KEY_REVOKED}
    assert hidden == {EventKind.SESSION_REJECTED, EventKind.REFERENCES_WAIVED, *of_keys, *of_adjustments}


def test_an_unknown_event_type_is_private():
    class ListEvent(Struct):
        account: str

    assert not is_public(ListEvent("alice"))
    assert accounts_of(ListEvent("alice")) == ()
