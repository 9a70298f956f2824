"""What the scripts of sessions cannot show: bytes, limits, snapshots, and what others read."""

from random import Random

import cbor2
import pytest

from raftbook.engine import Entry, Exchange, Malformed, Reason, Run, SessionEvent, SessionRejection
from raftbook.records.history.selection import items_of
from raftbook.vocabulary import MAX_COMMAND_BYTES, RawRun, decode_command, encode_command, encode_entry
from raftbook.vocabulary.command_bytes import decode_logged, encode_logged
from raftbook.vocabulary.commands import SESSION_COMMANDS, UNKNOWN_TYPE, SessionLogon, SessionRefusal, SessionRequest
from raftbook.vocabulary.records import SessionRecord
from raftbook.vocabulary.snapshot_rows import ExchangeRow, SessionRow
from raftbook.vocabulary.types import DAY_NS, MAX_INTEGER, MOST_SESSIONS, SessionAction, SessionType
from tests.engine.script_sessions import parse_logged
from tests.engine.side_by_side import SideBySide, assert_equal_sessions
from tests.support.damage import damaged
from tests.support.engine.work import longest_list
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


def apply(exchange: Exchange, *commands, time=1):
    commands = tuple(parse_logged(one) if isinstance(one, str) else one for one in commands)
    run = Run("n1.1", exchange.watermarks.get("n1.1", 0) + 1, commands)
    return exchange.execute_entry(exchange.log_index + 1, Entry(time, (run,)))


def exchange_after(*commands, **limits) -> Exchange:
    exchange = Exchange(**{"feature_level": 4, **limits})
    apply(exchange, *commands)
    return exchange


# Bytes.


def test_the_log_encoding_of_session_commands_stays_the_same_across_releases():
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
def test_session_commands_have_a_canonical_log_encoding(command):
    raw, numbers = encode_logged(command), Random(1)
    assert (decode_logged(raw), decode_command(raw)) == (command, UNKNOWN_TYPE)
    others = [raw[:-1], raw + b"\x00", *(damaged(raw, numbers) for _ in range(60))]
    for other in others:
        decoded = decode_logged(other)
        assert isinstance(decoded, Malformed) or encode_logged(decoded) == other
    exchange = exchange_after(*ONE_OF_EACH[:1])
    assert len(exchange.execute(2, encode_entry(1, [RawRun("n2.1", 1, tuple(others))]))) == len(others)
    exchange.check()


@pytest.mark.parametrize("command", ONE_OF_EACH, ids=SESSION_COMMANDS)
def test_a_session_command_that_is_cut_short_at_the_end_of_its_log_entry_is_malformed(command):
    raw = encode_logged(command)
    for size in range(1, len(raw)):
        [execution] = exchange_after().execute(2, encode_entry(1, [RawRun("n2.1", 1, [raw[:size]])]))
        assert execution.events[0].reason is Reason.MALFORMED


def test_session_commands_decode_as_an_unknown_type_below_feature_level_4():
    exchange = Exchange(feature_level=3)
    result = exchange.execute(1, encode_entry(1, [RawRun("n1.1", 1, tuple(map(encode_logged, ONE_OF_EACH)))]))
    assert {execution.events[0].command for execution in result} == {UNKNOWN_TYPE}


def test_the_largest_session_commands_fit_the_command_size_limit():
    """FIX has no label for an order."""
    longest = longest_list()
    longest = longest._replace(orders=tuple(order._replace(label=None) for order in longest.orders))
    numbers = (MAX_INTEGER,) * 3
    for command in (SessionRequest(*numbers, encode_command(longest), "n" * 64), SessionRefusal(*numbers, "x" * 512)):
        assert len(encode_logged(command)) <= MAX_COMMAND_BYTES
        assert decode_logged(encode_logged(command)) == command


def test_a_cancel_through_the_library_api_is_reported_to_the_session_that_placed_the_order():
    exchange = exchange_after(*TRADED)
    with pytest.raises(TypeError, match="must be a command"):
        exchange.submit(ONE_OF_EACH[0])
    exchange.cancel("alice", "a")
    outbox = exchange.sessions.get(1).outbox
    assert (outbox.report(outbox.end - 1).reason, outbox.report(outbox.end)) == (Reason.REQUESTED, None)


# Limits.


def test_the_report_buffer_of_a_session_shrinks_as_more_sessions_log_on():
    notes = [SessionRefusal(1, 1, 2, f"note {number}") for number in range(120)]
    exchange = exchange_after("logon alice seen=0", *notes, closed_orders_kept=10)
    outbox = exchange.sessions.get(1).outbox
    assert (outbox.first, outbox.report(20), outbox.report(21).note) == (21, None, "note 20")
    logons = [SessionLogon(f"a{number}", None, SessionType.TRADING, 0, "n1.1", 0) for number in range(MOST_SESSIONS)]
    apply(exchange, *logons[:19])
    assert outbox.count == 50
    *_, last, beyond = apply(exchange, *logons[19:])
    assert (last.accepted, beyond.accepted, beyond.events[0].reason) == (True, False, Reason.TOO_MANY_SESSIONS)
    assert outbox.count == 1
    assert apply(exchange, "logon alice seen=1")[0].accepted


@pytest.mark.parametrize(("accounts", "most"), [(1, 10), (100, 500)])
def test_drop_copies_may_use_only_half_of_the_session_slots(accounts, most):
    copies = [
        SessionLogon(f"a{one % accounts}", f"c{one}", SessionType.DROP_COPY, 0, "n1.1", 0) for one in range(most + 1)
    ]
    *_, last, beyond, trader = apply(exchange_after(), *copies, "logon a0 seen=0")
    assert (last.accepted, beyond.events[0].reason, trader.accepted) == (True, Reason.TOO_MANY_SESSIONS, True)


def test_session_state_stays_bounded_after_many_order_replacements():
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
    assert (session.outbox.count, len(session.outbox.spans), len(session.names)) == (10, 9, 12)


class Crowd:
    """Connected sessions at level 5, in the engine and its oracle. The pools hold 200, 100 and 100 reports."""

    def __init__(self, count: int) -> None:
        self.both, self.time = SideBySide(1), 1_800_000_000 * 10**9
        self.apply("level 5", *(f"logon a{number} seen=0" for number in range(1, count + 1)))

    def apply(self, *lines: str) -> None:
        self.both.apply(self.time, [parse_logged(line) for line in lines])
        assert_equal_sessions(self.both.exchange, self.both.naive)

    def report(self, session_id: int, count: int, *, sends: bool = False) -> None:
        first = self.outbox(session_id).end
        lines = []
        for number in range(first, first + count):
            lines.append(f"{session_id}.1 in=2 refusal x")
            lines += [f"{session_id}.1 in=2 mark reports out={number + at}" for at in (0, 1) if sends]
        self.apply(*lines)

    def outbox(self, session_id: int):
        return self.both.exchange.sessions.get(session_id).outbox

    def counts(self) -> list[int]:
        self.both.restore()
        return [session.outbox.count for session in self.both.exchange.sessions.by_id.values()]


def test_a_reset_puts_waiting_reports_at_risk_once_some_were_lost():
    crowd = Crowd(1)
    crowd.report(1, 201)
    session = crowd.both.exchange.sessions.get(1)
    assert session.risks_of(SessionAction.RESET).waiting_reports == session.outbox.waiting_count > 0


def test_a_number_before_a_mark_without_reports_finds_no_report():
    outbox = exchange_after("logon alice seen=0", "1.1 in=2 mark reports out=3").sessions.get(1).outbox
    assert outbox.numbered_from(1) is None


def test_a_full_report_pool_evicts_from_the_session_with_the_largest_backlog():
    crowd = Crowd(4)
    crowd.apply(INSTRUMENT, "3.1 in=2: a3 buy 1000 A @ 1 id=a", "4.1 in=2: a4 sell 1000 A @ 2 id=a")
    crowd.apply("3.1 logoff", "4.1 logoff", *(f"x sell 1 A @ 1 id=s{number}" for number in range(79)))
    crowd.apply(*(f"x buy 1 A @ 2 id=b{number}" for number in range(19)))
    crowd.report(1, 150)
    crowd.report(2, 50)
    assert crowd.counts() == [150, 50, 80, 20]
    crowd.report(2, 1)
    crowd.apply("x buy 1 A @ 2 id=last")
    assert [crowd.outbox(one).has_lost_waiting for one in (1, 2, 3, 4)] == [True, False, True, False]
    crowd.report(2, 110)
    assert crowd.counts() == [10, 161, 10, 21]


def test_a_snapshot_with_full_pools_of_unsent_and_waiting_reports_is_restored():
    waiting = ["logon alice seen=0", *["1.1 in=2 refusal x"] * 400, "1.1 logoff"]
    unsent = ["logon bob seen=0", *["2.1 in=2 refusal x"] * 800]
    exchange = exchange_after(*waiting, *unsent, feature_level=5, closed_orders_kept=4)
    assert Exchange.from_snapshot(exchange.to_snapshot()).sessions.report_count == 1_200


@pytest.mark.parametrize(("age_s", "counts"), [(600, [4, 1, 1, *[4] * 21, 11]), (599, [*[4] * 24, 5])])
def test_delivered_reports_are_evicted_first_once_they_are_ten_minutes_old(age_s, counts):
    crowd = Crowd(25)
    for session_id in range(1, 26):
        crowd.report(session_id, 4, sends=True)
    crowd.apply("1.1 logoff", "2.1 logoff orderly")
    crowd.time += age_s * 10**9
    crowd.report(25, 20, sends=True)
    assert crowd.counts() == counts, "the last one was not sent yet when it came"


def test_a_session_assigns_sequence_numbers_to_its_reports_in_bounded_batches():
    notes = ["1.1 in=2 refusal x"] * 5
    exchange = exchange_after("logon alice seen=0", "1.1 in=2 mark reports out=1", *notes, closed_orders_kept=2)
    apply(exchange, "level 5")
    exchange = Exchange.from_snapshot(exchange.to_snapshot())
    assert exchange.sessions.get(1).outbox.limit == 6, "the node may have sent them all"
    apply(exchange, "1.1 in=2 mark reports out=2")
    exchange = Exchange.from_snapshot(exchange.to_snapshot())
    outbox = exchange.sessions.get(1).outbox
    assert (outbox.resendable_count, outbox.waiting_count) == (3, 2)
    apply(exchange, "1.1 logoff")
    assert (outbox.mark_number, outbox.waiting_count) == (4, 2)


def test_a_range_of_reports_is_joined_without_its_end():
    outbox = exchange_after("logon alice seen=0", *["1.1 in=2 refusal x"] * 4).sessions.get(1).outbox
    assert outbox.joined(2, 4) == outbox.raw(2) + outbox.raw(3)


def test_an_emptied_outbox_may_have_dropped_any_report():
    outbox = exchange_after("logon alice seen=0", "1.1 in=2 refusal x").sessions.get(1).outbox
    assert not outbox.may_have_dropped(1)
    outbox.drop_oldest()
    assert outbox.may_have_dropped(1)


def test_reports_that_were_sent_before_a_reset_do_not_count_as_resendable():
    notes = ["1.1 in=2 refusal x"] * 2
    exchange = exchange_after("logon alice seen=0", "1.1 in=2 mark reports out=1", *notes, "1.1 logoff")
    outbox = exchange.sessions.get(1).outbox
    assert outbox.resendable_count == 2
    apply(exchange, "session 1 reset")
    assert (outbox.count, outbox.resendable_count) == (2, 0)


@pytest.mark.wide
def test_a_flood_of_logons_does_not_evict_a_session_that_existed_before_it():
    exchange = exchange_after("logon alice seen=0", "1.1 logoff", feature_level=5)
    for number in range(2, MOST_SESSIONS + 50):
        assert apply(exchange, f"logon a{number} seen=0", f"{number}.1 logoff")[0].accepted
    assert [*exchange.sessions.by_id] == [*range(1, MOST_SESSIONS), MOST_SESSIONS + 49]
    exchange.check()


def test_a_logon_evicts_only_an_unused_session():
    crowd = Crowd(0)
    crowd.apply(INSTRUMENT, *(f"logon alice@{number} seen=0" for number in range(1, 21)), "logon bob seen=0")
    crowd.apply("1.1 in=2 refusal waits", "2.1 in=2: alice buy 1 A @ 1 id=a")
    crowd.apply("2.1 in=2 mark reports out=1")
    crowd.report(4, 1, sends=True)
    crowd.report(5, 1, sends=True)  # Its connection breaks, so this report may not have arrived.
    crowd.report(7, 1, sends=True)
    crowd.apply(*(f"{number}.1 logoff orderly" for number in (1, 2, 3, 4, 7, 21)), "5.1 logoff")

    def gone_for(logon: str) -> set[int]:
        before = {*crowd.both.exchange.sessions.by_id}
        crowd.apply(logon)
        return before - {*crowd.both.exchange.sessions.by_id}

    assert gone_for("logon alice@a seen=0 drop_copy") == set()
    assert (gone_for("logon alice@a seen=0"), gone_for("logon alice@b seen=0")) == ({3}, set())
    crowd.time += 600 * 10**9
    crowd.apply("6.1 logoff")
    assert [gone_for(f"logon alice@{suffix} seen=0") for suffix in "bcde"] == [{6}, {7}, {4}, set()]


def test_expiring_sessions_with_many_reports_is_spread_over_several_log_entries():
    crowd = Crowd(3)
    for session_id in (1, 2, 3):
        crowd.report(session_id, 6)
        crowd.apply(f"{session_id}.1 logoff")
    crowd.time += 8 * DAY_NS
    for left in ([6], []):
        crowd.apply()
        assert crowd.counts() == left
        crowd.both.assert_equal_state()


def test_idle_sessions_with_many_reports_expire_in_one_log_entry_below_feature_level_5():
    lines = [f"logon a{one} seen=0" for one in range(1, 13)] + [f"{one}.1 in=2 refusal x" for one in range(1, 13)]
    exchange = exchange_after(*lines, *(f"{one}.1 logoff" for one in range(1, 13)), closed_orders_kept=1)
    assert exchange.sessions.report_count == 12
    apply(exchange, time=8 * DAY_NS)
    assert not exchange.sessions.by_id


def test_the_id_of_a_mass_cancel_never_collides_with_a_client_order_id():
    crowd = Crowd(1)
    crowd.apply(INSTRUMENT, "1.1 in=2 name=q: a1 cancel_all", "1.1 in=3: a1 buy 1 A @ 1 id=q")
    assert len(crowd.both.exchange.orders()) == 1
    crowd.apply("1.1 in=4 name=q: a1 cancel_all")
    assert crowd.both.exchange.orders() == []


# What others read.


def test_sessions_and_their_orders_can_be_looked_up_by_name():
    exchange = exchange_after(*TRADED)
    sessions = exchange.sessions
    trading, copy = (sessions.find("alice", None, session_type) for session_type in SessionType)
    assert (trading, copy, sessions.find("alice", "desk2", SessionType.TRADING)) == (*sessions.by_id.values(), None)
    assert (trading.is_held_by("n1.1", 0), trading.is_held_by("n1.1", 1)) == (True, False)
    assert [sessions.order_id_of("alice", name) for name in "acx"] == [1, 1, None]
    assert (sessions.name_of("alice", 1), sessions.name_of("bob", 2)) == ("c", None)


def test_a_command_is_recorded_identically_in_the_history_with_or_without_a_session():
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


def test_session_ids_are_not_reused_after_a_snapshot_restore():
    exchange = exchange_after(INSTRUMENT)
    assert len(exchange.to_snapshot()) == ExchangeRow.__struct_fields__.index("money")
    apply(exchange, "logon alice seen=0", "session 1 forget")
    restored = Exchange.from_snapshot(exchange.to_snapshot())
    assert (exchange.writer.observer, restored.writer.observer) == (None, None)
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
