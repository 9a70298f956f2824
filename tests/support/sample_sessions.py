"""One command of each kind that sessions have. In this order, an exchange accepts all of them."""

from raftbook.cluster.offline.views import logged_to_json
from raftbook.vocabulary import encode_command
from raftbook.vocabulary.commands import (
    CancelAll,
    SessionControl,
    SessionLogoff,
    SessionLogon,
    SessionMark,
    SessionRefusal,
    SessionRequest,
)
from raftbook.vocabulary.types import SessionAction, SessionType

ONE_OF_EACH = (
    SessionLogon("alice", "desk2", SessionType.TRADING, 0, "n1.1", 7, cancel_on_disconnect=True),
    SessionRequest(1, 1, 3, encode_command(CancelAll("alice")), "q1"),
    SessionRefusal(1, 1, 4, "no such side"),
    SessionMark(1, 1, 4, 2, sends_reports=True),
    SessionLogoff(1, 1, 5, 4, is_orderly=True),
    SessionControl(1, SessionAction.RESET),
)
AS_JSON = tuple(map(logged_to_json, ONE_OF_EACH))
"""As `raftbook log dump` prints them."""
