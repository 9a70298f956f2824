"""The sender's decisions, without a network. The simulator runs it against whole clusters."""

from math import inf

import pytest

from raftbook.client.policy.failures import HeldUpError
from raftbook.client.sending.numbering import MARGIN_NS, UNSTAMPED_S
from raftbook.client.sending.outgoing import Outgoing, failure_of
from raftbook.client.sending.planner import HELD_UP_S, MAX_RENEWALS
from raftbook.client.sending.sender import Mode, Sender
from raftbook.client.values.arguments import Forwarded
from raftbook.errors import OutcomeUnknownError, ProblemError
from raftbook.formats.json.fields import MAX_VALID_FOR_S
from raftbook.vocabulary.stamps import MAX_NUMBER, Stamp
from tests.support.client.sender import (
    AT_ADMISSION,
    BUSY,
    DOWN,
    FORBIDDEN,
    LOST,
    NEW,
    NO_STAMP,
    REPLACE,
    World,
    report,
    stamps,
)


@pytest.fixture
def world():
    return World()


def test_a_resent_command_keeps_its_sequence_number_and_deadline(world):
    commands = world.call(NEW, REPLACE, REPLACE)
    assert world.step(LOST) == ("a", [(1, 0), (2, 1), (3, 2)])
    limits = [(one.document["not_after"], one.stamp.until) for one in commands]
    assert world.step("accepted pending pending") == ("b", [(1, 0), (2, 1), (3, 2)])
    assert world.step("pending pending") == ("b", "poll"), "a node that makes progress is not left"
    assert world.step("accepted accepted") == ("c", [(2, 0), (3, 2)])
    assert limits == [(one.document["not_after"], one.stamp.until) for one in commands]


def test_a_new_command_does_not_wait_for_an_abandoned_command(world):
    (first,) = world.call({**REPLACE, "valid_for_s": 3600})
    assert [world.step("pending")[0] for _ in range(3)] == ["a", "b", "c"]
    assert "is there a leader" in str(failure_of([first], first.error))
    (second,) = world.call(NEW)
    assert world.step("accepted")[1] == [(2, 0)]
    assert second.stamp.until >= first.stamp.until >= first.document["not_after"] + MARGIN_NS


def test_commands_with_different_time_limits_share_a_request(world):
    world.call(NEW, {**NEW, "not_after": 3600 * 10**9})
    assert world.step("accepted accepted")[1] == [(1, 0), (2, 1)]


def test_an_unstamped_batch_is_resent_only_up_to_the_first_command_that_is_unsafe_to_repeat(world):
    world.has_stamps = False
    commands = world.call(NEW, REPLACE, NEW)
    world.step(LOST)
    assert world.step("accepted") == ("b", [None])
    error = failure_of(commands, world.sender.failure)
    assert (error.positions, error.reports) == ((1, 2), (report("accepted"), None, None))
    assert "check what they have changed" in str(error)


@pytest.mark.parametrize("document", [REPLACE, {"op": "add_question"}, {"op": "new"}])
def test_a_pending_command_that_is_unsafe_to_resend_is_polled_instead(world, document):
    world.has_stamps = False
    world.call(document)
    assert [world.step("pending") for _ in range(3)] == [("a", [None]), ("b", "poll"), ("b", "poll")]
    assert (world.sender.is_idle, world.nodes.current) == (True, "b")


def test_the_timeout_error_for_a_pending_command_hints_at_a_missing_leader(world):
    world.call(NEW)
    world.step("pending")
    world.now = 7
    world.step(DOWN)
    assert "is there a leader" in str(world.sender.failure)


def test_the_client_temporarily_omits_sequence_numbers_after_a_node_refuses_them(world):
    world.call(REPLACE)
    assert [world.step(NO_STAMP), world.step("accepted")] == [("a", [(1, 0)]), ("a", [None])]
    world.now += UNSTAMPED_S
    (later,) = world.call(REPLACE)
    world.step("accepted")
    assert later.stamp[:2] == (2, 1)


def test_a_command_that_may_have_executed_keeps_its_sequence_number_on_every_retry(world):
    world.call(REPLACE)
    assert [world.step(one)[1] for one in (LOST, NO_STAMP, "accepted")] == [[(1, 0)]] * 3


def test_a_command_in_doubt_keeps_its_stamp_when_the_node_refuses_the_stamp_of_another_command(world):
    sender = world.session(REPLACE, REPLACE)
    in_doubt, refused = sender.take()
    stamp = in_doubt.stamp
    sender.answered(refused, NO_STAMP)
    sender.answered(in_doubt, LOST)
    sender.arrive("b")
    assert sender.take() == [in_doubt]
    assert (in_doubt.stamp, refused.stamp) == (stamp, None)


@pytest.mark.parametrize("answers", [["not_held"] * 3, ["too_late"], [LOST, ProblemError(401, "key_revoked", "")]])
def test_a_replace_with_only_inconclusive_answers_raises_outcome_unknown(world, answers):
    commands = world.call(REPLACE)
    assert [world.step(answer)[0] for answer in answers] == ["a", "b", "c"][: len(answers)]
    assert isinstance(failure_of(commands, world.sender.failure), OutcomeUnknownError)


def test_in_an_outage_a_pipeline_repeats_only_its_oldest_batch(world):
    world.call(NEW, NEW, NEW, mode=Mode.PIPELINE, batch=1)
    answers = "pending", "pending", LOST, "pending", "accepted", "pending", "pending"
    assert [world.step(answer)[1][0] for answer in answers] == [(1, 0), (2, 1), (3, 2), (1, 0), (1, 0), (2, 0), (3, 2)]


def test_a_pipeline_extends_a_commands_deadline_while_the_node_answers_busy(world):
    (command,) = world.call(NEW, mode=Mode.PIPELINE)
    for answer in (*[BUSY] * 8, "accepted"):
        world.step(answer)
    assert command.document["not_after"] == 13 * 10**9


def test_a_session_keeps_its_command_order_when_the_node_is_busy(world):
    sender = world.session(NEW, REPLACE)
    first, second = sender.take()
    sender.answered(first, BUSY)
    sender.answered(second, report("too_early"))
    sender.add(Outgoing(NEW), 6)
    assert sender.take() == []
    world.now += sender.pause_s
    assert stamps(sender.take()) == [(1, 0), (2, 1), (3, 2)]


def test_a_busy_node_narrows_the_window_of_a_session_until_the_session_is_idle(world):
    sender, counts = world.session(*[NEW] * 100), []
    for answer in (BUSY, BUSY, *[report("accepted")] * 4):
        world.now += sender.pause_s or 0
        counts.append(len(commands := sender.take()))
        for command in commands:
            sender.answered(command, answer)
    assert counts == [100, 50, 25, 32, 40, 3]
    for _ in range(100):
        sender.add(Outgoing(NEW), 6)
    assert len(sender.take()) == 100


def test_a_command_refused_as_out_of_sequence_is_resent_with_its_predecessor(world):
    sender = world.session(Forwarded(NEW, Stamp(9, 1, 0, 0)), Forwarded(NEW, Stamp(9, 2, 1, 0)))
    first, second = sender.take()
    sender.answered(first, BUSY)
    sender.answered(second, report("too_early"))
    world.now += sender.pause_s
    assert sender.take() == [first, second]


@pytest.mark.parametrize("cancel", [{"op": "cancel", "client_order_id": "a1"}, REPLACE, {"op": "cancel_all"}])
def test_without_stamps_a_cancel_waits_for_the_report_of_its_order(world, cancel):
    world.has_stamps = False
    sender = world.session(NEW, other := {"op": "cancel", "client_order_id": "other"}, cancel)
    first, second = sender.take()
    assert (first.given, second.given) == (NEW, other)
    sender.answered(first, BUSY)
    sender.answered(second, report("accepted"))
    world.now += sender.pause_s
    assert sender.take() == [first]
    sender.answered(first, report("accepted"))
    assert [one.given for one in sender.take()] == [cancel]


@pytest.mark.parametrize(
    ("document", "named"),
    [
        (NEW, {"order": {"client_order_id": "a2"}}),
        ({**NEW, "account": "ann"}, {"order": {"client_order_id": "a1", "account": "bob"}}),
        ({"op": "cancel", "order_id": 7}, {"order": {"order_id": 8}}),
        ({"op": "cancel_all"}, {"order": {"order_id": 8}}),
        ({"op": "new_list", "account": "ann"}, {"orders": [{"account": "bob"}]}),
        ({"op": "new_list", "client_list_id": "l1"}, {"orders": [{"client_list_id": "l2"}]}),
        (NEW, {"orders": [{"client_order_id": "a2"}]}),
    ],
)
def test_a_report_for_the_wrong_order_is_discarded(world, document, named):
    commands = world.call(document)
    world.step([report("accepted") | named])
    assert failure_of(commands, world.sender.failure).reports == (None,)
    (later,) = world.call(NEW)
    world.step("accepted")
    assert later.stamp[:2] == (2, 1)


def test_an_unsent_batch_gets_new_deadlines_but_a_resent_batch_does_not(world):
    (command,) = world.call(NEW, mode=Mode.PIPELINE)
    request = world.planner.next_post()
    assert request.send_by == HELD_UP_S
    world.now = 20
    world.planner.on_answer(request, HeldUpError(""))
    world.step(LOST)
    world.now = 22
    assert world.planner.next_post().send_by is None
    assert command.document["not_after"] == 25 * 10**9


def test_the_deadline_of_a_delayed_batch_is_extended_a_limited_number_of_times(world):
    world.call(NEW, mode=Mode.PIPELINE)
    for _ in range(MAX_RENEWALS):
        world.step(HeldUpError(""))
    assert world.planner.next_post().send_by is None


def test_after_a_sender_id_rollover_the_next_command_waits_for_its_predecessor(world):
    world.numbering.number = MAX_NUMBER - 1
    sender = world.session(NEW, NEW)
    (last,) = sender.take()
    sender.answered(last, report("accepted"))
    assert [one.stamp[:3] for one in sender.take()] == [(2, 1, 0)]


@pytest.mark.parametrize(("answers", "is_passed_on"), [(["too_early"], True), ([LOST, "too_early"], False)])
def test_a_forwarded_command_keeps_its_original_stamp(world, answers, is_passed_on):
    (command,) = world.call(Forwarded(REPLACE, Stamp(9, 5, 3, 0)))
    assert {world.step(answer)[1][0] for answer in answers} == {(5, 3)}
    assert (command.report is not None, command.is_in_doubt) == (is_passed_on, not is_passed_on)


def test_a_slow_consumer_does_not_make_its_pipeline_time_out(world):
    world.call(NEW, mode=Mode.PIPELINE)
    for answer in ("pending", "pending", "accepted"):
        world.now += 100
        world.step(answer)
    assert (world.sender.is_idle, world.sender.failure) == (True, None)


def test_after_a_lost_response_a_large_batch_resends_only_its_first_part_until_that_succeeds(world):
    world.call(*[NEW] * 1000, batch=1000)
    assert [len(world.step(answer)[1]) for answer in (LOST, "accepted " * 250, "accepted " * 750)] == [1000, 250, 750]


def test_an_unstamped_command_stays_in_doubt_if_its_retry_is_rejected_before_replication(world):
    world.has_stamps = False
    commands = world.call(NEW)
    world.step(ProblemError(503, "outcome_unknown", "a part was taken"))
    world.step([{"status": "rejected", "reason": "not_enabled", "log_index": None, "events": []}])
    assert isinstance(failure_of(commands, world.sender.failure), OutcomeUnknownError)


@pytest.mark.parametrize(
    ("wait_s", "not_after", "needed_s"),
    [
        (0.5, None, 0.5),
        (6, 5 * 10**9, 6),
        (6, 20 * 10**9, 10),
        (inf, None, MAX_VALID_FOR_S),
        (6, 2**62, MAX_VALID_FOR_S),
    ],
)
def test_a_stamp_stays_valid_beyond_the_deadline_of_its_command(world, wait_s, not_after, needed_s):
    sender, world.now = world.session(), 10
    sender.add(Outgoing({**NEW, "not_after": not_after}), wait_s)
    assert sender.take()[0].stamp.until == (10 + needed_s) * 10**9 + 2 * MARGIN_NS


def test_stamps_issued_close_together_share_an_expiry_time(world):
    untils = [world.numbering.next_stamp(NEW, needed, 0).until for needed in (0, MARGIN_NS, MARGIN_NS + 1)]
    assert untils == [2 * MARGIN_NS, 2 * MARGIN_NS, 3 * MARGIN_NS + 1]


def test_a_sender_exposes_its_open_commands_and_its_retry_delay(world):
    sender = world.session(NEW, NEW, NEW)
    first, second, third = sender.open_commands
    sender.give_up(second, DOWN)
    assert (sender.open_commands, sender.has_backlog, sender.pause_s) == ([first, third], True, None)
    assert sender.take() == [first, third]
    assert (sender.has_backlog, first.is_in_doubt, first.times_sent, second.error) == (False, True, 1, DOWN)
    sender.answered(first, BUSY)
    assert (sender.has_backlog, sender.pause_s) == (True, None), "it waits for the other answer"
    world.now += 0.5
    sender.answered(third, BUSY)
    assert (sender.pause_s, sender.take()) == (0.5, [])
    world.now += 9
    assert (sender.pause_s, sender.take(1), first.times_sent) == (0, [first], 2)


def test_a_session_fails_over_once_and_sends_nothing_until_reconnected(world):
    sender = world.session(NEW, NEW)
    first, second = sender.take()
    sender.answered(first, DOWN)
    sender.answered(second, LOST)
    assert (sender.leaving, world.nodes.current, sender.take()) == (DOWN, "b", [])
    sender.arrive("b")
    assert (sender.url, sender.take()) == ("b", [first, second])


def test_a_command_completes_once_despite_later_answers(world):
    done = []
    sender = Sender(world.context, Mode.SESSION, world.numbering, done.append)
    sender.add(command := Outgoing(NEW), 6)
    for answer in (report("pending"), report("accepted"), LOST):
        sender.take()
        sender.answered(command, answer)
        sender.arrive("b")
    sender.give_up(command, DOWN)
    assert (done, command.report, command.error, command.pending) == ([command], report("accepted"), None, None)


FINAL = ProblemError(400, "malformed", "no", members={"is_final": True})
OTHER_ORDER = report("accepted") | {"order": {"client_order_id": "a2"}}
FORWARDED = Forwarded(NEW, Stamp(9, 1, 0, 0))


@pytest.mark.parametrize(
    ("document", "has_stamps", "answers", "outcome", "is_in_doubt"),
    [
        (NEW, True, [LOST, FINAL], "no", False),
        (NEW, True, [FORBIDDEN], "no", False),
        (NEW, True, [LOST, FORBIDDEN], "no", True),
        (NEW, True, [DOWN], "leaves: it is down", False),
        (NEW, True, [LOST, NO_STAMP], "leaves: too many senders", True),
        (NEW, True, [report("pending")], "leaves: a did not execute a command in time", True),
        (NEW, True, [report("too_early")], "again", False),
        (NEW, True, [LOST, report("too_early")], "again", True),
        (NEW, True, [report("pending"), report("too_late")], "a answered too_late to a copy", True),
        (NEW, True, [report("not_held")] * 2, "leaves: a answered not_held to a copy", True),
        (NEW, True, [LOST, AT_ADMISSION], "rejected", False),
        (NEW, True, [OTHER_ORDER], "a copy of this process has used the same stamp for another command", True),
        (NEW, False, [NO_STAMP], "too many senders", False),
        (NEW, False, [OTHER_ORDER], "accepted", False),
        (NEW, False, [AT_ADMISSION], "rejected", False),
        (NEW, False, [LOST, AT_ADMISSION], "a refused a copy: no", True),
        (NEW, False, [LOST, AT_ADMISSION | {"log_index": 7}], "rejected", False),
        (NEW, False, [LOST, AT_ADMISSION | {"events": [{}]}], "rejected", False),
        (REPLACE, False, [DOWN], "leaves: it is down", False),
        (REPLACE, False, [LOST], "it broke", True),
        (FORWARDED, True, [NO_STAMP], "too many senders", False),
        (FORWARDED, True, [OTHER_ORDER], "accepted", False),
        (FORWARDED, True, [report("too_late")], "skipped", False),
        (FORWARDED, True, [report("too_early")], "skipped", False),
        (FORWARDED, True, [LOST, report("too_early")], "a answered too_early to a copy", True),
    ],
)
def test_the_kind_of_response_decides_whether_a_command_completes_retries_or_fails_over(
    world, document, has_stamps, answers, outcome, is_in_doubt
):
    world.has_stamps, sender = has_stamps, world.session(document)
    for answer in answers:
        sender.arrive("a")
        (command,) = sender.take()
        sender.answered(command, answer)
    if command.is_done:
        assert outcome == (command.report["status"] if command.report else str(command.error))
        assert command.pending is None
    else:
        assert outcome == (f"leaves: {sender.leaving}" if sender.leaving else "again")
        assert sender.pause_s == 0
    assert command.is_in_doubt == is_in_doubt


@pytest.mark.parametrize(("has_stamps", "copies"), [(True, ()), (False, (("n1.1", 1), ("n1.1", 2)))])
def test_each_pending_attempt_of_an_unstamped_command_is_recorded_once(world, has_stamps, copies):
    world.has_stamps, sender = has_stamps, world.session(NEW)
    for sequence in (1, 2, 2):
        (command,) = sender.take()
        sender.answered(command, report("pending", sequence))
        sender.arrive("b")
    assert (command.copies, command.pending) == (copies, report("pending", 2))


@pytest.mark.parametrize(
    ("first", "second", "waits"),
    [
        ({"op": "new_list"}, REPLACE, True),
        ({"op": "new_list"}, {"op": "cancel", "order_id": 7}, False),
        (NEW, NEW, False),
        (REPLACE, REPLACE, False),
        (REPLACE, {"op": "cancel_all"}, False),
    ],
)
def test_an_unstamped_command_is_held_back_only_if_it_may_affect_an_order_in_flight(world, first, second, waits):
    world.has_stamps = False
    assert len(world.session(first, second).take()) == (1 if waits else 2)


def test_without_stamps_a_mass_cancel_waits_only_for_the_new_orders_in_flight(world):
    world.has_stamps = False
    sender = world.session(REPLACE, NEW, NEW, {"op": "cancel_all"})
    for command in sender.take()[1:]:
        assert sender.take() == []
        sender.answered(command, report("accepted"))
    assert len(sender.take()) == 1


@pytest.mark.parametrize("has_stamps", [True, False])
def test_commands_with_and_without_stamps_are_not_in_flight_together(world, has_stamps):
    world.has_stamps, sender = has_stamps, world.session(NEW, NEW)
    (first,) = sender.take(1)
    world.has_stamps = not has_stamps
    assert sender.take() == []
    sender.answered(first, report("accepted"))
    assert len(sender.take()) == 1


def test_the_sender_sends_no_more_commands_while_its_send_window_is_full(world):
    sender = world.session(*[NEW] * 20)
    for command in sender.take():
        sender.answered(command, BUSY)
    world.now += sender.pause_s
    assert [len(sender.take()), len(sender.take())] == [10, 0]


def test_commands_are_stamped_if_the_target_node_supports_stamps(world):
    world.context = world.context._replace(takes_stamps=lambda url: url == "a")
    assert stamps(world.session(NEW).take()) == [(1, 0)]


def test_a_colliding_sender_id_is_replaced_only_once(world):
    sender = world.session(NEW, NEW)
    for command in sender.take():
        sender.answered(command, OTHER_ORDER)
    assert world.numbering.name == 2


def test_a_send_window_narrowed_by_a_busy_node_stays_narrow_while_commands_are_in_flight(world):
    sender = world.session(*[NEW] * 40)
    for answer in (BUSY, report("accepted")):
        for command in sender.take():
            sender.answered(command, answer)
        world.now += 1
    sender.answered(sender.take()[0], report("accepted"))
    for _ in range(40):
        sender.add(Outgoing(NEW), 6)
    assert len(sender.take()) == 7
