import random

import pytest

from raftbook.engine.fix_sessions.session import EngineSession
from raftbook.engine.state.state import Adjustments
from raftbook.queries.kept_session import KeptSession
from raftbook.vocabulary.types import SessionType

pytestmark = pytest.mark.quick


def test_a_search_finds_the_last_kept_report_that_contains_a_marker():
    draw, session, marks = random.Random(1), EngineSession(1, "alice", None, SessionType.TRADING), [b"ab", b"c"]
    reports = draw.choices([b"b-a", b"-ab-", b"c"], [80, 1, 1], k=300)  # Joined, any two of the first kind have a mark.
    reports[150:250] = [b"-"] * 100
    for report in reports:
        session.outbox.add(report)
    for kept_count in (300, 200, 120, 0):
        session.keep_at_most(kept_count)
        for end in range(1, 302):
            first = draw.randrange(-10, end + 1)
            numbers = range(max(first, session.outbox.first), end)
            found = [number for number in numbers if any(mark in reports[number - 1] for mark in marks)]
            assert KeptSession(session, Adjustments()).last_report_with(marks, first, end) == max(found, default=None)
