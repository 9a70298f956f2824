"""The check at the end of every trial, on a true history that was falsified: it must see each lie."""

import copy
import itertools
from types import SimpleNamespace

import pytest

from raftbook.cluster.offline import LogEntry
from raftbook.cluster.replication.journal import REGULAR_COMMAND
from raftbook.extras.local_cluster import ledger
from raftbook.extras.local_cluster.ledger import Attempt, DefiniteAnswer, Ledger, Record
from raftbook.extras.local_cluster.local_cluster import ACME
from raftbook.extras.local_cluster.log_check import _Copy, _may_outlive, check_logs, reports_of
from raftbook.formats.json import report_to_json
from raftbook.state_machine import StateMachine
from raftbook.vocabulary import RawRun, encode_command, encode_entry
from raftbook.vocabulary.command_bytes import encode_logged
from raftbook.vocabulary.commands import CancelOrder, NewOrder, RaiseLevel, SessionLogon, SessionRequest, Tick
from raftbook.vocabulary.types import (
    CLOSED_ORDERS_KEPT,
    SESSIONS_LEVEL,
    Number,
    OrderType,
    SessionType,
    Side,
    TimeInForce,
)

NEVER = 2**62
NEW, CANCEL = 0, 3
"""Places among the records of `run`."""


def order(name, side=Side.BUY, time_in_force=TimeInForce.GTC):
    return NewOrder("ACME", "alice", name, side, OrderType.LIMIT, time_in_force, Number(100, 0), Number(1, 0))


@pytest.fixture(autouse=True)
def _steady_clock(monkeypatch):
    monkeypatch.setattr(ledger, "time", SimpleNamespace(monotonic=itertools.count().__next__))


class Run:
    """A history in which everything holds: the log of three nodes, and an honest ledger. Log time is the index."""

    def __init__(self, *commands, first=(ACME,)):
        self.ledger, self.state, self.entries = Ledger("reports"), StateMachine(), []
        self.ledger.barriers = 0
        self.records = self.ledger.records
        for command in first:
            self.execute(command)
        for record in self.ledger.add(commands):
            self.send(record)

    def execute(self, command, node_id="n1", not_after=NEVER):
        execution = self.apply(command._replace(not_after=not_after), node_id)
        return report_to_json(execution.origin, execution.sequence, execution, self.state.exchange.instruments)

    def apply(self, command, node_id="n1"):
        index, origin = len(self.entries) + 1, f"{node_id}.1"
        sequence = self.state.exchange.watermarks.get(origin, 0) + 1
        raw = encode_entry(index, [RawRun(origin, sequence, (encode_logged(command),))])
        self.entries.append(LogEntry(index, 1, REGULAR_COMMAND + raw))
        (execution,) = self.state.apply(index, raw)
        return execution

    def send(self, record, **options):
        self.ledger.reported(self.ledger.attempt(record, "n1"), self.execute(record.command, **options))

    def check(self, logs=None, digests=None):
        logs = {**dict.fromkeys(("n1", "n2", "n3"), self.entries), **(logs or {})}
        digests = {**dict.fromkeys(logs, self.state.chain_digest.hex()), **(digests or {})}
        return check_logs(logs, digests, len(self.entries), self.ledger)

    def problems(self, **changes):
        return "\n".join(self.check(**changes).problems)

    def attempt(self, place=NEW):
        return self.records[place].attempts[0]

    def told(self, place, **changes):
        """The trader was told something else than the log holds."""
        self.attempt(place).answer = self.ledger.answer_of({**copy.deepcopy(self.attempt(place).report), **changes})


@pytest.fixture
def run():
    """Two orders that trade, and a third that is canceled and then sent again."""
    return Run(order("a1"), order("a2", Side.SELL), order("a3"), CancelOrder("alice", None, "a3"), order("a3"))


def test_a_correct_history_has_no_problems(run):
    check = run.check()
    assert check.problems == ()
    assert (check.orders, check.trades, check.lost, check.duplicated) == (3, 1, 0, 0)


def test_an_accepted_order_missing_from_the_log_is_counted_as_lost(run):
    (record,) = run.ledger.add([order("a9")])
    run.ledger.reported(run.ledger.attempt(record, "n1"), run.attempt().report)
    assert run.check().lost == 1
    assert "('alice', 'a9', None)" in run.problems()


@pytest.mark.campaign
def test_an_order_entered_twice_is_counted_as_duplicated():
    """The engine forgets an account's oldest closed orders, so there is a way to do it."""
    others = (order(f"b{number}", time_in_force=TimeInForce.IOC) for number in range(CLOSED_ORDERS_KEPT + 1))
    ioc = order("a1", time_in_force=TimeInForce.IOC)
    check = Run(ioc, *others, ioc).check()
    assert check.duplicated == 1
    assert "1 orders were entered more than once, such as ('alice', 'a1', None)" in check.problems
    assert "1 orders have another id in the log, such as ('alice', 'a1', None)" in check.problems


@pytest.mark.parametrize("place", [NEW, CANCEL])
@pytest.mark.parametrize("field", ["origin", "origin_sequence", "log_index", "timestamp", "status", "order", "events"])
def test_a_report_that_differs_from_the_log_is_detected(run, place, field):
    run.told(place, **{field: None})
    assert "answers differ from the log" in run.problems()


def test_a_report_that_belongs_to_another_command_is_detected(run):
    run.attempt(2).answer = run.attempt(CANCEL).answer
    assert "answers differ from the log" in run.problems()


@pytest.mark.parametrize(
    ("answer", "is_true"),
    [
        (DefiniteAnswer(True, 1, "0"), True),
        (DefiniteAnswer(True, 7, "0"), False),
        (DefiniteAnswer(True, 1, "1"), False),
        (DefiniteAnswer(False, None, None), False),
        (DefiniteAnswer(True, 1, None, log_index=2), True),
        (DefiniteAnswer(True, 1, None, log_index=3), False),
    ],
)
def test_an_answer_without_a_full_report_is_still_checked_against_the_log(run, answer, is_true):
    run.attempt().answer = answer
    assert ("answers differ from the log" not in run.problems()) == is_true


@pytest.mark.parametrize("is_duplicate", [True, False])
def test_only_the_answer_to_a_duplicate_may_accept_an_order_without_its_id(run, is_duplicate):
    run.attempt().answer = DefiniteAnswer(True, None, None, is_duplicate=is_duplicate)
    assert "answers differ from the log" not in run.problems()
    assert ("orders have another id in the log" not in run.problems()) == is_duplicate


@pytest.mark.parametrize(
    ("places", "is_true"), [("012", True), ("01", True), ("02", False), ("0112", False), ("0122", False), ("10", False)]
)
def test_a_fix_session_gets_its_reports_once_and_in_order(places, is_true):
    run = Run(first=(ACME, RaiseLevel(SESSIONS_LEVEL)))
    run.apply(SessionLogon("alice", None, SessionType.TRADING, 0, "n1.1", 1, True, False, None, NEVER))
    for number in (2, 3, 4):
        request = encode_command(order(f"a{number}"), NEVER)
        run.apply(SessionRequest(1, 1, number, request, f"a{number}"))
    reports = reports_of(run.state.exchange, "alice", SessionType.TRADING)
    run.ledger.fix_reports["alice"] = [reports[int(place)] for place in places]
    assert ("other reports than the log has" not in run.problems()) == is_true


def test_an_order_reported_as_rejected_but_accepted_in_the_log_is_detected(run):
    run.told(NEW, status="rejected")
    assert "refused are in the log" in run.problems()


def test_a_logged_order_that_was_never_sent_is_detected(run):
    del run.records[NEW]
    assert "never submitted" in run.problems()


@pytest.mark.parametrize("changes", [{"quantity": Number(77, 0)}, {"not_after": NEVER - 1}], ids=str)
def test_a_logged_order_that_differs_from_the_sent_one_is_detected(run, changes):
    run.records[NEW].command = order("a1")._replace(**changes)
    assert "never submitted" in run.problems()


def test_an_order_without_a_time_limit_is_detected(run):
    run.send(*run.ledger.add([order("a9")]), not_after=None)
    assert "never expire" in run.problems()


def test_an_order_executed_more_often_than_it_was_sent_is_detected(run):
    run.execute(order("a1"))
    assert "executed more often than sent" in run.problems()


@pytest.mark.parametrize(("field", "value"), [("node_id", "n2"), ("outcome", "refused")])
def test_an_order_logged_by_a_node_that_did_not_accept_it_is_detected(run, field, value):
    setattr(run.attempt(), field, value)
    assert "executed more often than sent" in run.problems()


def test_session_retries_may_reach_any_node_but_must_keep_the_same_time_limit(run):
    run.attempt().node_id = None
    run.execute(order("a1"), "n2")
    assert run.problems() == ""
    run.execute(order("a1"), "n3", NEVER - 1)
    assert "executed more often than sent" in run.problems()


def test_a_command_that_never_got_a_definite_answer_is_flagged_as_a_problem(run):
    run.attempt().answer = None
    assert "never got a definite answer" in run.problems()


def test_a_logged_tick_command_that_no_linearizable_read_explains_is_detected(run):
    run.execute(Tick())
    assert "1 for 0 linearizable reads" in run.problems()


def test_an_order_sent_after_another_was_answered_but_executed_before_it_is_detected(run):
    run.attempt().sent_at, run.attempt().answered_at = 1000, 1001
    assert "executed before an earlier answer's entry" in run.problems()


@pytest.mark.parametrize(
    ("node_id", "outcome", "is_allowed"), [("n2", "unknown", True), ("n3", "unknown", False), ("n2", "refused", False)]
)
def test_a_rejected_order_may_be_accepted_later_only_through_a_resend_that_got_no_answer(node_id, outcome, is_allowed):
    run = Run(first=())
    (record,) = run.ledger.add([order("a1")])
    run.send(record, not_after=2)  # There is no such instrument yet.
    record.attempts.append(Attempt(node_id, 0.0, outcome=outcome))
    run.execute(ACME)
    assert run.execute(record.command, "n2")["status"] == "accepted"
    assert ("refused are in the log" not in run.problems()) == is_allowed


@pytest.mark.parametrize(("log_index", "timestamp", "is_allowed"), [(4, 11, True), (4, 10, False), (1, 11, False)])
def test_a_resent_order_may_be_accepted_only_after_its_earlier_rejection_has_expired(log_index, timestamp, is_allowed):
    """The engine allows nothing else, so no log shows it."""
    refused, entered = _Copy("n1", 2, 1, 10, None), _Copy("n2", log_index, timestamp, 15, None)
    assert _may_outlive(refused, entered, Record(order("a1"), [Attempt("n2", 0.0)])) == is_allowed


def test_a_node_whose_log_differs_is_detected(run):
    other = [*run.entries[:2], LogEntry(3, 1, REGULAR_COMMAND + encode_entry(3, [])), *run.entries[3:]]
    assert "log of n3 differs" in run.problems(logs={"n3": other})


def test_a_truncated_log_is_detected(run):
    assert "ends at index 5" in run.problems(logs={"n1": run.entries[:-1]})


def test_a_node_whose_digest_does_not_match_its_log_is_detected(run):
    assert "n2 said digest" in run.problems(digests={"n2": "00" * 32})


def test_the_longest_pause_in_log_growth_is_measured_only_around_the_given_time_interval():
    book = Ledger()
    book.growth_times = [0.0, 5.0, 5.1, 6.0, 6.1, 20.0]
    assert book.longest_gap_s(start=5.05, end=6.05) == pytest.approx(0.9)
    assert book.longest_gap_s(start=30.0, end=31.0) == 0.0
