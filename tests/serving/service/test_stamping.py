"""The limits of stamps and senders at one node, each at its very edge."""

import pytest

from raftbook.engine.state.senders import SenderRow
from raftbook.errors import ProblemError
from raftbook.serving.service import stamping
from raftbook.serving.service.batcher import CommandBatcher
from raftbook.serving.service.caller import Caller, Rules
from raftbook.serving.service.request import CommandRequest
from raftbook.serving.service.stamping import MAX_AHEAD_S, MAX_DETAIL_BYTES, Stamping, admission_refusal, with_refusals
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.commands import Tick
from raftbook.vocabulary.records import KeyRecord
from raftbook.vocabulary.stamp_bytes import (
    MINUTE,
    REFUSED,
    AdmissionRefusal,
    decode_refusal,
    decode_stamped,
    encode_stamp,
    is_stamped,
)
from raftbook.vocabulary.stamps import MAX_NUMBER, Stamp
from raftbook.vocabulary.types import ALL_ACCOUNTS, Role

ANYONE = Caller(Rules(), "10.0.0.1")
OTHER = Caller(Rules(), "10.0.0.2")


def signed_in(*accounts):
    caller = Caller(Rules(current=lambda record: record), "10.0.0.1")
    caller.sign_in_connection(KeyRecord("k1", "name", Role.TRADE, accounts, "", 0))
    return caller


class StampTaker:
    def __init__(self):
        self.takes_stamps, self.log_time_now = True, 0
        self.state = StateMachine()
        self.stamping = Stamping(self)

    def name_of(self, sender, until=None, caller=ANYONE):
        """The sender's name in the log, or the text of the refusal."""
        try:
            until = self.log_time_now if until is None else until
            return self.stamping.admit(caller, sender, until, self.stamping.now())
        except ProblemError as problem:
            return problem.detail.partition(";")[0]

    def takes(self, *arguments, **options):
        return isinstance(self.name_of(*arguments, **options), int)


@pytest.fixture
def node():
    return StampTaker()


def test_the_name_derived_for_a_sender_stays_the_same_across_releases(node):
    assert node.name_of(7) == 2766901399246228806


def test_a_stamp_must_expire_between_now_and_the_maximum_time_ahead(node):
    node.log_time_now, last = 5, 5 + MAX_AHEAD_S * 10**9
    assert [node.takes(1, until) for until in (4, 5, last, last + 1)] == [False, True, True, False]
    assert node.name_of(1, 4).startswith("until must lie within")
    node.takes_stamps = False
    assert "raftbook cluster upgrade" in node.name_of(1)


@pytest.mark.interpreted
def test_the_stamps_of_a_connection_are_checked_again_only_when_caller_sender_or_expiry_change(node, monkeypatch):
    admit, admitted, keyed = node.stamping.admit, [], signed_in("alice")
    monkeypatch.setattr(node.stamping, "admit", lambda *given: admitted.append(given) or admit(*given))
    given = [(ANYONE, 7, 0), (ANYONE, 7, 0), (ANYONE, 8, 0), (keyed, 8, 0), (keyed, 8, MINUTE), (keyed, 8, MINUTE)]
    requests = [CommandRequest(None, 0.0, b"", Stamp(name, 1, 0, until)) for _, name, until in given]
    for request, (caller, _, _) in zip(requests, given, strict=True):
        request.caller = caller
    stamps = CommandBatcher(node, node.stamping, ANYONE, print)._prefixes(requests)
    assert len(admitted) == 4
    mark_of = node.stamping.mark_of
    assert stamps == [
        mark_of(one) + encode_stamp(admit(one, name, until, 0), 1, 0, until) for one, name, until in given
    ]


def test_a_batch_may_end_at_the_highest_stamp_number_but_not_exceed_it(node):
    stamp = Stamp(1, MAX_NUMBER - 1, 5, MINUTE)
    logged = [decode_stamped(raw).stamp[1:] for raw in node.stamping.logged_batch(ANYONE, stamp, 2)]
    assert logged == [(MAX_NUMBER - 1, 5, MINUTE), (MAX_NUMBER, MAX_NUMBER - 1, MINUTE)]
    with pytest.raises(ProblemError, match="use a new sender") as caught:
        node.stamping.logged_batch(ANYONE, stamp, 3)
    assert caught.value.members["field"] == "stamp"


@pytest.mark.interpreted
@pytest.mark.parametrize(("until", "row_until", "last"), [(0, None, 1), (3, None, 4), (3, 5, 6), (5, 3, 6)])
def test_a_sender_counts_toward_the_limit_until_a_minute_after_its_stamps_and_table_row_expire(
    node, monkeypatch, until, row_until, last
):
    monkeypatch.setattr(stamping, "MAX_SENDERS_OF_CALLER", 1)
    name = node.name_of(1, until * MINUTE)
    assert [node.takes(1), node.takes(2)] == [True, False]
    if row_until is not None:
        node.state.exchange.senders.rows[name] = SenderRow(name, 1, row_until)
    node.log_time_now = last * MINUTE
    assert node.name_of(2) == "10.0.0.1 has 1 senders, which is the limit"
    assert node.takes(3, caller=OTHER)
    node.log_time_now += MINUTE - 1
    assert not node.takes(2), "senders are reviewed once a minute"
    node.log_time_now += 1
    assert node.takes(2)


@pytest.mark.interpreted
def test_senders_not_yet_in_the_sender_table_count_toward_the_cluster_limit(node, monkeypatch):
    monkeypatch.setattr(stamping, "MAX_SENDERS", 2)
    assert [node.takes(sender) for sender in (1, 2, 1)] == [True] * 3
    assert node.name_of(3) == "the cluster has 2 senders, which is the limit"


@pytest.mark.parametrize(
    ("detail", "logged"),
    [
        ("x" * MAX_DETAIL_BYTES, "x" * MAX_DETAIL_BYTES),
        ("x" * (MAX_DETAIL_BYTES + 1), "x" * (MAX_DETAIL_BYTES - 3) + "…"),
        ("é" * MAX_DETAIL_BYTES, "é" * ((MAX_DETAIL_BYTES - 3) // 2) + "…"),
        ("a\ud800", "a?"),
    ],
    ids=["fits", "too long", "cut within a letter", "no Unicode"],
)
def test_a_logged_refusal_is_truncated_and_is_valid_unicode(detail, logged):
    problem = ProblemError(400, "malformed", detail, members={"field": "price"})
    assert admission_refusal(ANYONE, problem) == AdmissionRefusal("", ALL_ACCOUNTS, 400, "malformed", logged, "price")


def test_a_logged_refusal_hides_the_secret_part_of_an_api_key():
    public = "rb_trade_7627d8b794ca27dc_"
    key = public + "s" * 43
    refusal = admission_refusal(
        ANYONE, ProblemError(400, "malformed", f"'{key[:40]}' is wrong", members={"field": key})
    )
    assert (refusal.detail, refusal.field) == (f"'{public}…' is wrong", f"{public}…")


def test_a_logged_refusal_is_attributed_to_the_first_account_of_the_key():
    problem, first, second = ProblemError(403, "forbidden", "no"), Tick(1), Tick(2)
    refusal = AdmissionRefusal("k1", "ann", 403, "forbidden", "no", None)
    assert with_refusals(signed_in("ann", "bob"), [first, second], {1: problem}) == [first, refusal, second]
    with pytest.raises(ProblemError, match=r"^a key without accounts .* only commands that they may submit"):
        with_refusals(signed_in(), [], {0: problem})
    assert with_refusals(signed_in(), [first], {}) == [first]


@pytest.mark.parametrize(("accounts", "status"), [(["ann"], 503), ([], 400)])
def test_a_refusal_is_not_logged_if_the_node_is_at_fault_or_the_key_cannot_submit(accounts, status):
    with pytest.raises(ProblemError, match="not for the log"):
        admission_refusal(signed_in(*accounts), ProblemError(status, "some_code", "not for the log"))


def test_an_undecodable_refusal_is_read_as_a_generic_refusal():
    detail = "a node refused this command, and its reason cannot be read"
    for raw in (b"", b"\x96\x01\x02\x03\x04\x05\x06"):
        assert decode_refusal(bytes([REFUSED]) + raw) == AdmissionRefusal("", "", 400, "malformed", detail, None)


def test_a_stamp_needs_a_command_after_it():
    raw = b"??" + encode_stamp(1, 2, 1, MINUTE + 1) + b"x"
    assert [is_stamped(raw, 2, end) for end in (len(raw) - 1, len(raw))] == [False, True]
    assert decode_stamped(raw[2:]) == (Stamp(1, 2, 1, 2 * MINUTE), b"x")


@pytest.mark.interpreted
def test_a_repeated_sender_counts_once_toward_its_callers_limit(node, monkeypatch):
    monkeypatch.setattr(stamping, "MAX_SENDERS_OF_CALLER", 2)
    assert [node.takes(sender) for sender in (1, 1, 2, 3)] == [True, True, True, False]
