"""Mirrors tapes, changes them, and takes trades back."""

from random import Random

import pytest
from msgspec import Raw
from msgspec.structs import replace

from raftbook.engine import RaiseLevel
from raftbook.errors import TapeBreachError
from raftbook.state_machine import StateMachine
from raftbook.tape.records import Copied
from raftbook.vocabulary.event_bytes import decode_event, decode_trade, encode_event, encode_plain
from tests.engine.determinism import raw_entry
from tests.engine.venue_flow import VenueFlow
from tests.support.engine.broken_trades import correction, trade_at


def trade(venue, *prices):
    return venue.enter(*(order for price in prices for order in trade_at(price, price)))


def take_back(venue, trade_id, **changes):
    exchange = venue.machine.exchange
    trades = [*map(decode_trade, exchange.books["ACME"].trades)]
    return venue.enter(correction(exchange, trades, trade_id - 1)._replace(**changes))


def life(seed, entries, level=5):
    """A state machine after each of its entries, with the result. It has schedules and contracts."""
    flow, machine = VenueFlow(Random(seed), level), StateMachine()
    now, sequence, commands = flow.first_moment, 1, (RaiseLevel(level), *flow.begin())
    for index in range(1, entries + 1):
        yield machine, machine.apply(index, raw_entry(now, sequence, commands))
        sequence += len(commands)
        now = flow.next_time(machine.exchange)
        commands = flow.next_commands(now, machine.exchange)


def refusal(mirror, *records):
    """The text of the breach that these records are."""
    with pytest.raises(TapeBreachError) as caught:
        mirror.apply(9, 0, encode_plain(records))
    return str(caught.value).removeprefix("in entry 9, ")


def changed(copied, **fields):
    return Copied(Raw(encode_event(replace(decode_event(bytes(copied.event)), **fields))))
