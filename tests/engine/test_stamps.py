"""Rule 70: a stamped command runs once, and in the order of its sender."""

from random import Random

import pytest

from raftbook.engine import Exchange, RaiseLevel, Tick
from raftbook.vocabulary import RawRun, decode_snapshot, encode_command, encode_entry, encode_snapshot
from raftbook.vocabulary.command_bytes import decode_logged, encode_logged, without_stamp
from raftbook.vocabulary.stamp_bytes import MINUTE
from raftbook.vocabulary.stamps import Stamp, Stamped
from tests.engine.determinism import ORIGIN, raw_entry
from tests.engine.list_flow import ListFlow
from tests.engine.side_by_side import SideBySide
from tests.engine.stamp_flow import REFUSAL, StampFlow

TICK = encode_command(Tick())


def copy(number, after=0, *, sender=7, until=MINUTE, content=TICK) -> Stamped:
    return Stamped(Stamp(sender, number, after, until), content)


def outcomes(exchange, *copies, now=1) -> list[str]:
    result = exchange.execute(exchange.log_index + 1, raw_entry(now, exchange.watermarks.get(ORIGIN, 0) + 1, copies))
    exchange.check()
    return [
        "ran" if one.accepted else one.events[0].reason.value if one.events else result.runs[0].skips[at][0]
        for at, one in enumerate(result)
    ]


@pytest.fixture
def exchange():
    return Exchange(feature_level=8)


def test_each_sequence_number_executes_once_and_only_after_its_predecessor(exchange):
    assert outcomes(exchange, copy(2, 1), copy(1), copy(1), copy(2, 1)) == ["too_early", "ran", "not_held", "ran"]
    assert outcomes(exchange, copy(4), copy(3), copy(3, sender=8)) == ["ran", "not_held", "ran"]


@pytest.mark.parametrize(
    ("content", "reason"), [(REFUSAL, "refused"), (b"?", "malformed"), (encode_command(Tick(0)), "submission_expired")]
)
def test_a_rejected_command_consumes_its_sequence_number(exchange, content, reason):
    refused = copy(1, content=content)
    assert outcomes(exchange, refused, refused, copy(1), copy(2, 1)) == [reason, "not_held", "not_held", "ran"]


def test_the_sequence_number_of_a_client_is_kept_until_all_its_commands_have_expired(exchange):
    first = copy(1, until=MINUTE + 1)
    outcomes(exchange, first, copy(2))
    assert outcomes(exchange, first, copy(2), now=2 * MINUTE) == ["not_held", "too_late"]
    assert outcomes(exchange, first, now=2 * MINUTE + 1) == ["too_late"]
    assert not exchange.senders.rows


def test_a_command_with_a_client_sequence_number_is_malformed_below_feature_level_8():
    assert outcomes(Exchange(feature_level=7), copy(1), RaiseLevel(8), copy(1)) == ["malformed", "ran", "ran"]


@pytest.mark.parametrize("rows", [[[7, 0, 1]], [[7, 1, 0]], [[7, 1, 1]] * 2, [[8, 1, 1], [7, 1, 1]], [[2**63, 1, 1]]])
def test_a_snapshot_with_invalid_client_sequence_records_is_refused(exchange, rows):
    outcomes(exchange, copy(1))
    *others, senders = exchange.to_snapshot()
    assert senders == [[7, 1, 1]]
    with pytest.raises(ValueError, match="snapshot"):
        Exchange.from_snapshot([*others, rows])


def test_random_bytes_in_a_client_sequence_header_do_not_crash_the_engine(exchange):
    random = Random(1)
    contents = (b"", TICK, REFUSAL[:9], encode_logged(copy(1)))
    raws = [b"\xc6" + random.randbytes(random.randint(18, 21)) + random.choice(contents) for _ in range(2_000)]
    assert len(exchange.execute(1, encode_entry(1, [RawRun(ORIGIN, 1, raws)]))) == len(raws)
    assert all(without_stamp(decode_logged(raw)) for raw in raws)
    assert min(exchange.senders.rows) < 0
    snapshot = exchange.to_snapshot()
    assert Exchange.from_snapshot(decode_snapshot(encode_snapshot(snapshot))).to_snapshot() == snapshot


@pytest.mark.parametrize("seed", range(4))
def test_engine_matches_oracle_on_commands_with_client_sequence_numbers(seed):
    flow, stamps = ListFlow(Random(seed)), StampFlow(Random(seed))
    both = SideBySide(flow.closed_orders_kept, through_bytes=seed % 2 == 0)
    now = flow.first_moment
    both.apply(now, (RaiseLevel(7), copy(1), RaiseLevel(8), *flow.instruments()))
    skipped = 0
    for step in range(100):
        now += stamps.elapsed(now)
        commands = stamps.around(now, flow.commands(now, both.live_orders, both.exchange.statuses))
        skipped += sum(not execution.events for execution in both.apply(now, commands))
        if step % 10 == 0:
            both.restore()
    both.assert_equal_state()
    assert skipped > 10


def test_an_out_of_sequence_command_is_skipped_as_too_early_and_an_expired_one_as_too_late(exchange):
    result = exchange.execute(1, raw_entry(1, 1, (copy(2, 1), copy(1, until=0))))
    assert result.runs[0].skips == {0: ("too_early", b""), 1: ("too_late", b"")}


def test_client_sequence_records_are_purged_at_most_once_a_minute(exchange):
    outcomes(exchange, copy(1))
    rows = exchange.senders.rows
    outcomes(exchange, copy(2), now=MINUTE)
    assert exchange.senders.rows is rows
    assert (rows[7].sender, rows[7].last) == (7, 2)


def test_a_command_with_deadline_zero_executes_at_time_zero(exchange):
    assert outcomes(exchange, copy(1, until=0), now=0) == ["ran"]
