"""The HTTP requests that a call plans, without a network. Each call waits 6 s for reports and 10 s for a busy node."""

from math import inf

import pytest

from raftbook.client.policy.failures import HeldUpError, would_overtake
from raftbook.client.sending.numbering import MARGIN_NS
from raftbook.client.sending.planner import MAX_RENEWALS, ROUND_PAUSE_S
from raftbook.client.sending.sender import Mode
from raftbook.client.values.arguments import Forwarded
from raftbook.errors import ProblemError, UnreachableError
from raftbook.vocabulary.stamps import Stamp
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
)

CALL, ONCE, PIPELINE = Mode.CALL, Mode.ONCE, Mode.PIPELINE
DRAINING = ProblemError(503, "draining", "it stops")
NO_NODE = ProblemError(503, UnreachableError.code, "the instance reaches no node")
FULL = ProblemError(507, "disk_full", "no space")
FOREIGN = ProblemError(421, "wrong_cluster", "another cluster")
HELD_UP = HeldUpError("")
BUG = ValueError("a bug")
NO_LEADER = "no command was executed in 6 s; is there a leader?"
SECOND = 10**9


def after(mode, *answers, documents=(NEW,), has_stamps=True, urls="abc", batch=100):
    """Returns a world in which a call has got these answers. A number among them lets so many seconds pass."""
    world = World(urls)
    world.has_stamps = has_stamps
    world.commands = world.call(*documents, mode=mode, batch=batch)
    for answer in answers:
        if isinstance(answer, int | float):
            world.now += answer
        else:
            world.step(answer)
    return world


def next_request(world):
    world.now += world.sender.pause_s or 0
    return world.planner.next_post() or world.planner.next_poll()


def next_move(world):
    """Returns what the sender does next, or the text of the error with which it has given up."""
    if world.sender.is_idle:
        return str(world.sender.failure or "done")
    request = next_request(world)
    return f"{'ask' if request.polls else 'post'} {request.url}"


class TestRequests:
    @pytest.mark.parametrize(
        ("mode", "has_stamps", "answers", "times_s", "may_be_dropped"),
        [
            (CALL, True, [], (2, 3.5, 16), True),
            (CALL, False, [], (2, 3.5, 16), False),
            (CALL, True, [5.5], (0.5, 2, 10.5), True),
            (CALL, True, [7], (0, 1.5, 10), True),
            (ONCE, True, [], (6, 7.5, inf), True),
            (ONCE, False, [], (6, 16, inf), False),
            (PIPELINE, True, [], (0, 10, inf), True),
            (PIPELINE, True, ["pending"], (2, 3.5, inf), True),
            (PIPELINE, False, ["pending"], (2, 12, inf), True),
        ],
    )
    def test_request_timeouts_depend_on_the_kind_of_call_and_the_time_already_spent(
        self, mode, has_stamps, answers, times_s, may_be_dropped
    ):
        request = next_request(after(mode, *answers, has_stamps=has_stamps))
        assert (request.wait_s, request.timeout_s, request.max_timeout_s) == times_s
        assert request.may_be_dropped == may_be_dropped

    @pytest.mark.parametrize("mode", [CALL, PIPELINE])
    def test_polling_an_instance_for_a_report_uses_a_shorter_timeout_than_submitting(self, mode):
        world = after(mode, [report("pending")], documents=[REPLACE], has_stamps=False, urls="a")
        world.nodes.learn([])
        assert (world.planner.attempt_s, next_request(world).wait_s) == (6, 2)

    @pytest.mark.parametrize("mode", [CALL, ONCE, PIPELINE])
    def test_only_pipeline_mode_sends_concurrent_requests_and_renews_command_deadlines(self, mode):
        planner = after(mode, documents=[NEW, NEW], batch=1).planner
        assert (planner.next_post().send_by is not None) == (mode is PIPELINE)
        assert (planner.next_post() is not None) == (mode is PIPELINE)

    @pytest.mark.parametrize(("number", "until", "size"), [(2, 0, 2), (3, 0, 1), (2, 1, 1)])
    def test_commands_in_a_request_have_consecutive_stamps_with_the_same_expiry(self, number, until, size):
        documents = Forwarded(NEW, Stamp(9, 1, 0, 0)), Forwarded(NEW, Stamp(9, number, 1, until))
        assert len(next_request(after(CALL, documents=documents)).commands) == size

    @pytest.mark.parametrize(("mode", "needed_s"), [(CALL, 3600), (PIPELINE, 16), (ONCE, 16)])
    def test_the_stamp_of_the_first_command_stays_valid_until_the_latest_deadline_in_its_batch(self, mode, needed_s):
        world = after(mode, 10, documents=[NEW, {**NEW, "not_after": 3600 * SECOND}])
        assert next_request(world).commands[0].stamp.until == needed_s * SECOND + 2 * MARGIN_NS

    def test_a_command_first_sent_after_a_failover_gets_the_next_sequence_number(self):
        assert after(CALL, LOST, "accepted", documents=[NEW, NEW], batch=1).step("accepted") == ("b", [(2, 0)])

    def test_the_sender_polls_the_reports_of_one_batch_at_a_time(self):
        world = after(PIPELINE, [report("pending", 1)], [report("pending", 2)], documents=[NEW, NEW], batch=1)
        request = world.planner.next_poll()
        assert (request.polls, request.commands) == (("n1.1", 1), world.commands[:1])

    def test_the_sender_does_not_poll_for_a_command_that_it_resends(self):
        planner = after(CALL, "pending").planner
        assert planner.next_poll() is None
        assert planner.next_post() is not None
        assert planner.next_poll() is None

    @pytest.mark.parametrize(("answers", "move"), [([], "post b"), (["pending"], "ask a")])
    def test_a_pipeline_does_not_switch_nodes_while_a_command_is_pending(self, answers, move):
        world = after(PIPELINE, *answers)
        world.nodes.move_on("a")
        assert next_move(world) == move

    def test_a_response_with_fewer_reports_than_commands_raises_an_error(self):
        with pytest.raises(ValueError, match="shorter"):
            after(CALL, "accepted", documents=[NEW, NEW])

    @pytest.mark.parametrize(
        ("has_stamps", "answer", "wait_s"),
        [(False, report("accepted"), 0), (False, AT_ADMISSION, 2), (True, AT_ADMISSION, 0)],
    )
    def test_after_a_failover_a_pipeline_resumes_concurrent_requests_once_a_command_executes(
        self, has_stamps, answer, wait_s
    ):
        world = after(PIPELINE, DOWN, [answer], documents=[NEW, NEW], has_stamps=has_stamps, batch=1)
        assert next_request(world).wait_s == wait_s


class TestFailures:
    @pytest.mark.parametrize(
        ("mode", "has_stamps", "answers", "move"),
        [
            # All nodes fail.
            (CALL, True, [FULL, DOWN], "post c"),
            (CALL, True, [FULL, DOWN, DOWN], FULL),
            (CALL, True, [NO_NODE] * 3, NO_NODE),
            (CALL, True, [DRAINING, DOWN, DOWN], "post a"),
            (CALL, False, [DRAINING, DOWN, DOWN], DRAINING),
            (CALL, True, [LOST, DOWN, DOWN], "post a"),
            (CALL, True, [NO_STAMP, DOWN, DOWN], "post c"),
            (ONCE, True, [DRAINING] * 3, DRAINING),
            (PIPELINE, True, [DOWN] * 3, "post a"),
            (PIPELINE, True, [FULL, FOREIGN, FOREIGN], "post a"),
            (PIPELINE, True, [FULL, FOREIGN, FOREIGN, FOREIGN], FOREIGN),
            # A command is pending or in doubt.
            (ONCE, True, [LOST], "post b"),
            (ONCE, False, [LOST], LOST),
            (ONCE, False, [DOWN], "post b"),
            (CALL, False, ["pending"], "post b"),
            (PIPELINE, True, ["pending", "pending"], "post b"),
            (PIPELINE, False, ["pending", "pending"], "ask a"),
            (PIPELINE, False, [DOWN, "pending"], "ask b"),
            (PIPELINE, True, [[report("pending") | {"origin": None}]], "post b"),
            (PIPELINE, True, ["pending", DRAINING], "post b"),
            (PIPELINE, True, ["pending", BUSY], "post b"),
            (PIPELINE, True, ["pending", BUG], BUG),
            # The time is over.
            (CALL, True, [5.5, DOWN], "post b"),
            (CALL, True, [6, DOWN], DOWN),
            (CALL, True, ["pending", 4, LOST], LOST),
            (CALL, True, ["pending", FULL, DOWN, 4, DOWN], FULL),
            (ONCE, True, [DOWN, 100, DOWN], "post c"),
            (PIPELINE, True, [100, DOWN, 5.5, FULL], "post c"),
            (PIPELINE, True, [100, DOWN, 6, FULL], FULL),
            (PIPELINE, True, ["pending", DOWN, 5.5, LOST], "post c"),
            (PIPELINE, True, ["pending"] * 4, NO_LEADER),
            (PIPELINE, False, ["pending", 100, "pending"], "ask a"),
            (PIPELINE, False, [DOWN, "pending", 1, "pending"], "ask b"),
            (PIPELINE, False, [DOWN, "pending", 1.5, "pending"], "their node has failed"),
            # A node is busy.
            (CALL, True, [BUSY] * 10, "post a"),
            (CALL, True, [BUSY] * 11, BUSY),
            (CALL, True, [BUSY, 8, BUSY, 2.5, DOWN], "post b"),
            (CALL, True, [BUSY, 8, BUSY, 3, DOWN], DOWN),
            (CALL, True, [BUSY, 4, DOWN], "post b"),
            (CALL, True, [BUSY, 4, "pending"], NO_LEADER),
            (PIPELINE, True, [BUSY, 100, "pending"], "ask a"),
        ],
    )
    def test_the_sender_retries_fails_over_or_gives_up_depending_on_the_responses_so_far(
        self, mode, has_stamps, answers, move
    ):
        assert next_move(after(mode, *answers, has_stamps=has_stamps)) == str(move)

    @pytest.mark.parametrize(("mode", "move"), [(CALL, "it is down"), (PIPELINE, "post c")])
    def test_a_report_resets_the_timeout_of_a_pipeline_but_not_of_other_calls(self, mode, move):
        assert next_move(after(mode, DOWN, 5, "accepted", 5, DOWN, documents=[NEW, NEW], batch=1)) == move

    def test_a_single_attempt_submit_returns_a_pending_report_instead_of_retrying(self):
        (command,) = after(ONCE, "pending").commands
        assert (command.report, command.error, command.document) == (report("pending"), None, NEW)

    @pytest.mark.parametrize(("urls", "move"), [("a", "ask a"), ("ab", "post b")])
    def test_a_pending_unstamped_order_is_resent_only_if_there_is_another_node(self, urls, move):
        assert next_move(after(CALL, "pending", has_stamps=False, urls=urls)) == move

    @pytest.mark.parametrize(
        ("answer", "move"), [(DRAINING, "ask b"), (DOWN, "post b"), ("too_early", "post a"), (BUSY, "ask a")]
    )
    def test_after_a_refusal_the_sender_still_waits_for_pending_commands(self, answer, move):
        assert next_move(after(PIPELINE, "pending", answer, documents=[NEW, NEW], batch=1)) == move

    @pytest.mark.parametrize(("answers", "pause_s"), [([DOWN] * 3, ROUND_PAUSE_S), ([BUSY], 1)])
    def test_nothing_is_sent_during_a_retry_backoff(self, answers, pause_s):
        planner = after(PIPELINE, *answers, documents=[NEW, NEW], batch=1).planner
        assert (planner.sender.pause_s, planner.next_post()) == (pause_s, None)

    def test_a_late_answer_to_a_superseded_request_is_ignored(self):
        world = after(PIPELINE, LOST)
        world.planner.on_answer(old := next_request(world), LOST)
        next_request(world)
        world.planner.on_answer(old, FORBIDDEN)
        assert world.sender.failure is None

    def test_a_late_error_from_the_previous_node_causes_no_second_failover(self):
        world = after(PIPELINE, "pending", documents=[NEW, NEW], batch=1)
        post, poll = world.planner.next_post(), world.planner.next_poll()
        world.planner.on_answer(poll, DOWN)
        assert world.planner.choose_node() == "b"
        world.planner.on_answer(post, LOST)
        assert (str(world.sender.leaving), next_move(world)) == ("a has failed", "post b")


class TestTimeLimits:
    @pytest.mark.parametrize(
        ("mode", "answers", "limit_s"),
        [
            (PIPELINE, [DOWN, 1], 5),
            (PIPELINE, [HELD_UP], 5),
            (PIPELINE, [BUSY], 6),
            (PIPELINE, [BUSY, DOWN, 1], 6),
            (PIPELINE, [LOST, BUSY], 5),
            (CALL, [BUSY], 5),
        ],
    )
    def test_a_pipeline_extends_the_deadline_of_a_command_refused_as_busy(self, mode, answers, limit_s):
        assert next_request(after(mode, *answers)).commands[0].document["not_after"] == limit_s * SECOND

    @pytest.mark.parametrize("before", [[], [HELD_UP, BUSY]])
    def test_a_response_from_a_node_resets_the_count_of_deadline_extensions(self, before):
        assert next_request(after(PIPELINE, *before, *[HELD_UP] * (MAX_RENEWALS - 1))).send_by is not None


class TestWaitForEarlierCommands:
    def test_the_wait_for_earlier_pending_commands_has_a_time_limit_in_every_send_mode(self):
        assert [after(mode).planner.earlier_wait_s for mode in (CALL, PIPELINE, ONCE)] == [2, 2, 10]

    @pytest.mark.parametrize(
        ("mode", "waited_s", "outcome", "has_majority", "move"),
        [
            (CALL, 6, True, False, "post a"),
            (CALL, 2, False, True, "post a"),
            (CALL, 2, False, False, "post b"),
            (CALL, 6, False, True, would_overtake()),
            (ONCE, 2, False, True, would_overtake()),
            (CALL, 2, DOWN, True, "post b"),
            (CALL, 6, DOWN, True, DOWN),
            (CALL, 2, FORBIDDEN, True, FORBIDDEN),
        ],
    )
    def test_a_sender_blocked_by_pending_commands_fails_over_from_an_unhealthy_node(
        self, mode, waited_s, outcome, has_majority, move
    ):
        world = after(mode, waited_s)
        world.planner.on_earlier_wait(outcome, has_majority=has_majority)
        assert next_move(world) == str(move)

    def test_the_sender_records_why_it_leaves_a_node_without_a_majority(self):
        planner = after(CALL).planner
        planner.on_earlier_wait(False, has_majority=False)
        assert str(planner.sender.leaving) == str(would_overtake())

    def test_an_error_while_waiting_for_earlier_commands_counts_as_a_node_failure(self):
        planner = after(CALL, urls="a").planner
        planner.on_earlier_wait(DOWN, has_majority=True)
        assert planner.sender.leaving is planner.sender.failure is DOWN

    def test_the_default_deadline_excludes_the_time_spent_waiting_for_earlier_commands(self):
        world = after(PIPELINE)
        world.planner.on_earlier_wait(True, has_majority=True)
        assert next_request(world).max_timeout_s == 16
        world = after(CALL, DOWN, 2)
        world.planner.on_earlier_wait(True, has_majority=True)
        assert next_request(world).commands[0].document["not_after"] == 7 * SECOND
