"""The one rule for times that people and programs write."""

from datetime import UTC, date, datetime

import pytest

from cli.common import options
from raftbook.client.values.arguments import as_document, times
from raftbook.errors import InvalidCommandError
from raftbook.formats.json.typed.iso_times import parse_bound

MIDNIGHT = 1_795_996_800 * 10**9
"""2026-11-30 in UTC."""


@pytest.mark.parametrize(
    ("text", "nanoseconds"),
    [
        ("2026-11-30", MIDNIGHT),
        ("2026-11-30T01:00+01:00", MIDNIGHT),
        ("20261130T000000.5Z", MIDNIGHT + 500_000_000),
        (str(MIDNIGHT + 1), MIDNIGHT + 1),
        ("0", 0),
        ("1", 1),
        ("1900-01-01", 0),
        ("9999-12-31", 2**63 - 1),
    ],
)
def test_a_time_means_the_same_on_the_command_line_and_in_python(text, nanoseconds):
    assert options.bound(text) == nanoseconds
    assert times(to_time=text) == {"to_time": str(nanoseconds)}


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("1795996800", f"looks like seconds; write nanoseconds: {MIDNIGHT}"),
        ("1795996800000", f"looks like milliseconds; write nanoseconds: {MIDNIGHT}"),
        ("1795996800000000", f"looks like microseconds; write nanoseconds: {MIDNIGHT}"),
        ("2026", "too small for nanoseconds"),
        ("20261130", "too small for nanoseconds"),
        ("20261130160000", "too small for nanoseconds"),
        ("1795996800.25", "is not a time"),
        (str(2**63), "is not a time"),
        ("-1", "is not a time"),
        ("2026-02-30", "is not a time"),
        ("2026-11-30T16:30.5Z", "is not a time"),
        ("2026-11-30T16:00:00", "has no time zone"),
    ],
)
def test_an_ambiguous_or_invalid_time_is_refused(text, words):
    with pytest.raises(ValueError, match=words):
        parse_bound(text)


def test_the_python_client_accepts_dates_and_timezone_aware_datetimes():
    found = times(from_time=date(2026, 11, 30), to_time=datetime(2026, 11, 30, 0, 0, 0, 1, UTC), other=None)
    assert found == {"from_time": str(MIDNIGHT), "to_time": str(MIDNIGHT + 1_000)}
    with pytest.raises(ValueError, match=r"to_time: .* has no time zone"):
        times(to_time=datetime.fromisoformat("2026-11-30T00:00"))


def test_an_order_may_expire_at_a_datetime_but_not_at_a_date():
    assert as_document({"op": "new", "expire_time": datetime(2026, 11, 30, tzinfo=UTC)})["expire_time"] == MIDNIGHT
    with pytest.raises(InvalidCommandError, match="has no time of day"):
        as_document({"op": "new", "expire_time": date(2026, 11, 30)})
