"""What the scripts of sessions cannot show: bytes, limits, snapshots, and what others read."""

from __future__ import annotations

from random import Random

import cbor2
import pytest

from raftbook.engine import Entry, Exchange, Malformed, Reason, Run, SessionEvent, SessionRejection
from raftbook.history.selection import items_of
from raftbook.vocabulary import MAX_COMMAND_BYTES, RawRun, decode_command, encode_command, encode_entry
from raftbook.vocabulary.command_bytes import decode_logged, encode_logged
from raftbook.vocabulary.commands import SESSION_COMMANDS, UNKNOWN_TYPE, SessionLogon, SessionRefusal, SessionRequest
from raftbook.vocabulary.records import SessionRecord
from raftbook.vocabulary.snapshot_rows import ExchangeRow, SessionRow
from raftbook.vocabulary.types import MAX_INTEGER, MOST_SESSIONS, SessionType
from tests.engine.script_sessions import parse_logged
from tests.engine.test_lists import longest_list
from tests.support.damage import damaged
from tests.support.sample_sessions import ONE_OF_EACH

INSTRUMENT = "instrument A price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1"
TRADED = (
    INSTRUMENT,
    "logon alice seen=0",
    "logon alice seen=0 drop_copy",
    "1.1 in=2 mark reports out=2",
    "1.1 in=3: alice sell 5 A @ 100 id=a",
    "1.1 in=4 name=b: alice replace a quantity=6",
    "1.1 in=5 name=c: alice replace b quantity=7",
    "bob buy 2 A @ 100 id=x",
    "1.1 in=5 mark own out=5",
)


def apply(exchange: Exchange, *commands):
    commands = tuple(parse_logged(one) if isinstance(one, str) else one for one in commands)
    run = Run("n1.1", exchange.watermarks.get("n1.1", 0) + 1, commands)
    return exchange.execute_entry(exchange.log_index + 1, Entry(1, (run,)))


def exchange_after(*commands, **limits) -> Exchange:
    exchange = Exchange(feature_level=4, **limits)
    apply(exchange, *commands)
    return exchange


# Bytes.


def test_the_bytes_of_the_commands_never_change():
    assert [type(command) for command in ONE_OF_EACH] == [*SESSION_COMMANDS.values()]
    assert [cbor2.loads(encode_logged(command)) for command in ONE_OF_EACH] == [
        [1, 101, "alice", "desk2", 1, 0, "n1.1", 7, False, True, None, None],
        [1, 102, 1, 1, 3, cbor2.dumps([1, 3, "alice", None, None, None]), "q1", *[None] * 8],
        [1, 103, 1, 1, 4, "no such side"],
        [1, 104, 1, 1, 4, 2, True],
        [1, 105, 1, 1, 5, 4, True],
        [1, 106, 1, 2, False, None],
    ]


@pytest.mark.parametrize("command", ONE_OF_EACH, ids=SESSION_COMMANDS)
def test_only_the_decoder_of_the_log_knows_a_command_and_it_has_one_form(command):
    raw, numbers = encode_logged(command), Random(1)
    assert (decode_logged(raw), decode_command(raw)) == (command, UNKNOWN_TYPE)
    others = [raw[:-1], raw + b"\x00", *(damaged(raw, numbers) for _ in range(60))]
    for other in others:
        decoded = decode_logged(other)
        assert isinstance(decoded, Malformed) or encode_logged(decoded) == other
    exchange = exchange_after(*ONE_OF_EACH[:1])
    assert len(exchange.execute(2, encode_entry(1, [RawRun("n2.1", 1, tuple(others))]))) == len(others)
    exchange.check()


def test_below_level_4_the_bytes_are_no_command():
    exchange = Exchange(feature_level=3)
    result = exchange.execute(1, encode_entry(1, [RawRun("n1.1", 1, tuple(map(encode_logged, ONE_OF_EACH)))]))
    assert {execution.events[0].command for execution in result} == {UNKNOWN_TYPE}


def test_the_longest_commands_fit_the_log():
    """FIX has no label for an order."""
    longest = longest_list()
    longest = longest._replace(orders=tuple(order._replace(label=None) for order in longest.orders))
    numbers = (MAX_INTEGER,) * 3
    for command in (SessionRequest(*numbers, encode_command(longest), "n" * 64), SessionRefusal(*numbers, "x" * 512)):
        assert len(encode_logged(command)) <= MAX_COMMAND_BYTES
        assert decode_logged(encode_logged(command)) == command


def test_a_plain_call_takes_no_command_of_a_session_but_is_reported():
    exchange = exchange_after(*TRADED)
    with pytest.raises(TypeError, match="must be a command"):
        exchange.submit(ONE_OF_EACH[0])
    exchange.cancel("alice", "a")
    outbox = exchange.sessions.get(1).outbox
    assert (outbox.report(outbox.end - 1).reason, outbox.report(outbox.end)) == (Reason.REQUESTED, None)


# Limits.


def test_each_new_session_takes_room_from_the_others_until_there_are_too_many():
    notes = [SessionRefusal(1, 1, 2, f"note {number}") for number in range(120)]
    exchange = exchange_after("logon alice seen=0", *notes, closed_orders_kept=10)
    outbox = exchange.sessions.get(1).outbox
    assert (outbox.first, outbox.report(20), outbox.report(21).note) == (21, None, "note 20")
    logons = [SessionLogon(f"a{number}", None, SessionType.TRADING, 0, "n1.1", 0) for number in range(MOST_SESSIONS)]
    apply(exchange, *logons[:19])
    assert len(outbox.reports) == 50
    *_, last, beyond = apply(exchange, *logons[19:])
    assert (last.accepted, beyond.accepted, beyond.events[0].reason) == (True, False, Reason.TOO_MANY_SESSIONS)
    assert len(outbox.reports) == 1
    assert apply(exchange, "logon alice seen=1")[0].accepted


@pytest.mark.parametrize(("accounts", "most"), [(1, 10), (100, 500)])
def test_drop_copies_leave_half_of_the_places_to_traders(accounts, most):
    copies = [
        SessionLogon(f"a{one % accounts}", f"c{one}", SessionType.DROP_COPY, 0, "n1.1", 0) for one in range(most + 1)
    ]
    *_, last, beyond, trader = apply(exchange_after(), *copies, "logon a0 seen=0")
    assert (last.accepted, beyond.events[0].reason, trader.accepted) == (True, Reason.TOO_MANY_SESSIONS, True)


def test_names_and_marks_take_no_more_room_than_the_reports():
    exchange = exchange_after(
        INSTRUMENT, "logon alice seen=0", "1.1 in=2: alice buy 5 A @ 9 id=a", closed_orders_kept=1
    )
    for number in range(3, 60):
        marks = (f"1.1 in=2 mark reports out={2 * number}", f"1.1 in=2 mark own out={2 * number + 1}")
        assert all(
            one.accepted
            for one in apply(exchange, f"1.1 in={number} name=n{number}: alice replace a quantity=5", *marks)
        )
    session = exchange.sessions.get(1)
    assert (len(session.outbox.reports), len(session.outbox.spans), len(session.names)) == (10, 9, 12)


# What others read.


def test_a_door_finds_sessions_and_orders_by_their_names():
    exchange = exchange_after(*TRADED)
    sessions = exchange.sessions
    trading, copy = (sessions.find("alice", None, session_type) for session_type in SessionType)
    assert (trading, copy, sessions.find("alice", "desk2", SessionType.TRADING)) == (*sessions.by_id.values(), None)
    assert (trading.is_held_by("n1.1", 0), trading.is_held_by("n1.1", 1)) == (True, False)
    assert [sessions.order_id_of(one, name) for one in (trading, copy) for name in "acx"] == [1, 1, None] * 2
    assert (sessions.name_of("alice", 1), sessions.name_of("bob", 2)) == ("c", None)


def test_a_request_has_the_events_of_its_command_so_the_history_has_the_same_items():
    commands = ("alice sell 5 A @ 100 id=a", "alice replace a quantity=6", "bob buy 2 A @ 100 id=x", "alice cancel a")
    requests = [f"1.1 in={at}: {one}" if one.startswith("alice") else one for at, one in enumerate(commands, 2)]
    direct = apply(exchange_after(INSTRUMENT), *commands)
    through = apply(exchange_after(INSTRUMENT), "logon alice seen=0", *requests, "1.1 logoff", "1.1 logoff")
    events = [event for execution in through for event in execution.events]
    assert [one for one in events if not isinstance(one, SessionEvent | SessionRejection)] == [
        event for execution in direct for event in execution.events
    ]
    items = [
        items_of(one.events, one.event_count, one.filled, one.filled_count, has_changes=True)
        for one in (direct, through)
    ]
    assert items[0] == items[1] != []


# Snapshots.

SESSIONS_AT = ExchangeRow.__struct_fields__.index("sessions")


def test_a_snapshot_has_sessions_only_if_there_was_one_and_their_ids_are_not_used_again():
    exchange = exchange_after(INSTRUMENT)
    assert len(exchange.to_snapshot()) == ExchangeRow.__struct_fields__.index("money")
    apply(exchange, "logon alice seen=0", "session 1 forget")
    restored = Exchange.from_snapshot(exchange.to_snapshot())
    assert (exchange.journal.observer, restored.journal.observer) == (None, None)
    assert apply(restored, "logon alice seen=0")[0].events[0].session.session_id == 2


@pytest.mark.parametrize(
    ("field", "value", "fault"),
    [
        ("session_id", 2, "sorted by id"),
        ("account", "bob", "of the session's account"),
        ("session_type", 2, "same name|drop copy"),
        ("ticket", None, "a node and a socket"),
        ("idle_since", 1, "is idle"),
        ("open_orders", 2, "counts its live orders"),
        ("report_count", 3, "latest reports"),
        ("mark_number", 4, "one meaning"),
        ("mark_report", 3, "in turn"),
        ("reports", [b"\x90"] * 4, "can be read"),
        ("spans", [[2, 1, 2], [3, 3, 1]], "one meaning"),
        ("current", [[1, "c"], [1, "c"]], "each once"),
        ("current", [[1, "b"]], "retired once"),
        ("retired", [[5, "b", 1]], "a report that is kept"),
        ("retired", [[3, "b", 9]], "belongs to an order"),
    ],
)
def test_a_snapshot_whose_session_contradicts_itself_is_refused(field, value, fault):
    snapshot = exchange_after(*TRADED).to_snapshot()
    row = snapshot[SESSIONS_AT][1][0]
    if field in SessionRecord._fields:
        row[0][SessionRecord._fields.index(field)] = value
    else:
        row[SessionRow.__struct_fields__.index(field)] = value
    with pytest.raises(ValueError, match=fault):
        Exchange.from_snapshot(snapshot)
