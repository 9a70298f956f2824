"""The client never calls an unknown outcome a failure, and says which commands are in doubt."""

import asyncio

import httpx2
import msgspec
import pytest

from raftbook.client.policy.failures import GIVE_UP, UnusableError, cause_of, leaves_doubt
from raftbook.client.policy.nodes import Nodes, failure_of_all, is_passing_fault, may_serve_later, unreachable
from raftbook.client.sending.outgoing import Phase, failure_of, runs_of, with_not_after
from raftbook.client.sending.repeats import advice_for
from raftbook.client.sending.rules import names_another_order
from raftbook.client.transport.search import send_once
from raftbook.errors import ConfigError, InvalidCommandError, OutcomeUnknownError, ProblemError, UnreachableError
from raftbook.formats.json.fields import MAX_VALID_FOR_S
from tests.client.commands import new
from tests.client.scripted_nodes import (
    HANGS,
    N1,
    N2,
    ScriptedNodes,
    accepted,
    duplicate,
    now,
    outgoing,
    pending,
    problem,
)

AGAIN = "submit them again with the same client order ids and references, and each is executed once"
CHECK = "check what they have changed before you submit them again"
REFUSED = httpx2.ConnectError("refused")


@pytest.mark.parametrize(
    ("status", "code", "meaning"),
    [
        *((status, "", "doubt") for status in (200, 299)),
        *((status, "", "") for status in (300, 400, 401, 421, 499)),
        *((status, "", "later") for status in (408, 429, 503, 507)),
        *((status, "", "doubt, passing") for status in (500, 502, 504)),
        *((401, code, "passing") for code in ("signature_invalid", "timestamp_outside_window")),
        (401, "replayed", "doubt, passing"),
        (404, "not_held", "doubt"),
        (503, "outcome_unknown", "doubt, later"),
        (429, "too_many_subscriptions", ""),
    ],
)
def test_problem_responses_are_classified_as_in_doubt_retryable_or_transient(status, code, meaning):
    rules = {"doubt": leaves_doubt, "later": may_serve_later, "passing": is_passing_fault}
    assert ", ".join(name for name, rule in rules.items() if rule(ProblemError(status, code, ""))) == meaning


@pytest.mark.parametrize(
    ("error", "is_in_doubt", "cause"),
    [
        *((kind("no"), False, "no") for kind in (UnreachableError, InvalidCommandError, ConfigError, UnusableError)),
        (asyncio.CancelledError("no"), False, "CancelledError: no"),
        (asyncio.CancelledError(GIVE_UP), True, GIVE_UP),
        (ValueError("no"), True, "ValueError: no"),
    ],
)
def test_a_client_side_exception_is_never_classified_as_transient(error, is_in_doubt, cause):
    assert (leaves_doubt(error), cause_of(error), is_passing_fault(error)) == (is_in_doubt, cause, False)


def test_the_latest_refusal_is_raised_when_all_nodes_refuse():
    first, second, foreign = (ProblemError(status, "", "") for status in (503, 507, 421))
    assert failure_of_all([first, second, foreign]) is second
    assert failure_of_all([foreign, unreachable({N1: "refused"})]) is foreign


@pytest.mark.parametrize(("to", "current"), [(None, "b"), ("c", "c"), ("unknown", "b")])
@pytest.mark.parametrize("are_all", [False, True])
def test_a_node_failure_marks_the_discovered_node_list_as_outdated(to, current, are_all):
    nodes = Nodes("abc", are_all=are_all)
    nodes.learn("abc")
    nodes.move_on("a", to=to)
    assert (nodes.current, nodes.are_known) == (current, are_all)


@pytest.mark.parametrize(
    ("given", "not_after"),
    [
        ({"valid_for_s": 0.5}, 500_000_000),
        ({"valid_for_s": MAX_VALID_FOR_S}, MAX_VALID_FOR_S * 10**9),
        ({"not_after": msgspec.Raw(b"77")}, 77),
        ({"not_after": msgspec.Raw(b"7.5")}, msgspec.Raw(b"7.5")),
    ],
)
def test_a_deadline_is_normalized_to_integer_nanoseconds(given, not_after):
    assert with_not_after(given, 0) == {"not_after": not_after}


def test_an_outcome_unknown_error_lists_the_unanswered_commands():
    commands = [
        outgoing(new("a", not_after=99), report=accepted()),
        outgoing(new("b", not_after=12), pending=pending(2), may_be_taken=True),
        outgoing(new("c", not_after=11)),
    ]
    error = failure_of(commands, cause := UnreachableError("down"))
    assert (error.positions, error.client_order_ids) == ((1, 2), ("b", "c"))
    assert ([*error.reports], error.__cause__) == ([accepted(), pending(2), None], cause)
    assert str(error) == (
        f"2 of 3 command(s) have no definite answer (down), so they may or may not have been executed; {AGAIN}. "
        "They may still be executed until log time has passed 12 (ns)."
    )
    assert failure_of(commands[2:], cause) is cause
    assert isinstance(failure_of(commands[::2], cause), OutcomeUnknownError)
    assert str(failure_of([outgoing({"op": "replace"}, phase=Phase.IN_FLIGHT)], cause)).endswith(f"; {CHECK}.")


@pytest.mark.parametrize(("names", "said"), [("x", "x"), ("xy", "x and more")])
def test_the_retry_advice_names_the_client_list_id_to_reuse(names, said):
    lists = [{"op": "new_list", "client_list_id": name} for name in names]
    assert advice_for([new("a"), *lists]) == f"{AGAIN}; a list needs the same client_list_id, here {said}"


@pytest.mark.parametrize("field", ["client_order_id", "client_list_id", "account", "order_id"])
def test_a_report_is_flagged_as_mismatched_if_its_ids_or_account_differ_from_the_command(field):
    for op, report in (("cancel", {"order": {field: "1"}}), ("new_list", {"orders": [{field: "1"}, {field: "2"}]})):
        assert [names_another_order(report, {"op": op, field: name}) for name in ("1", "2", 1)] == [False, True, False]
        assert names_another_order(report, {"op": "deposit"})
        assert not names_another_order({}, {"op": op, field: "1"})


def test_report_lookups_for_consecutive_sequence_numbers_are_grouped():
    copies = [("a", 1), ("b", 2), ("a", 2), ("a", 3), ("a", 5)]
    assert runs_of(zip(copies, "vwxyz", strict=True)) == {("a", 1): [*"vxy"], ("b", 2): ["w"], ("a", 5): ["z"]}


class TestReportsOfEarlierAttempts:
    @pytest.mark.parametrize(
        ("first", "last", "first_counts"),
        [
            (accepted(), duplicate(), True),
            (accepted(), accepted(1, "n2.1"), False),
            (accepted(), accepted(1, "n2.1", status="rejected", reason="late"), True),
            (accepted(status="rejected", reason="funds"), duplicate(status="rejected", reason="funds"), True),
            (accepted(status="rejected", reason="late"), duplicate(status="rejected", reason="funds"), False),
            (accepted(status="rejected", reason="late"), accepted(1, "n2.1", status="rejected", reason="late"), False),
            (accepted(status="rejected", reason="late"), duplicate(), False),
            (duplicate(1, "n1.1"), duplicate(), False),
            (pending(), duplicate(), False),
        ],
    )
    async def test_the_caller_gets_the_report_of_the_attempt_that_took_effect(self, first, last, first_counts):
        assert await ScriptedNodes([pending()], [last], [first]).submit(new("a")) == [first if first_counts else last]

    @pytest.mark.parametrize("failure", [REFUSED, httpx2.ReadError(""), problem(404), problem(429), []])
    async def test_a_failed_report_lookup_does_not_stop_the_remaining_lookups(self, failure):
        venue = ScriptedNodes(failure, [accepted(5)])
        command = outgoing(report=duplicate(), copies=(("n1.1", 1), ("n1.1", 5), ("n2.1", 1)))
        await venue.submitting.fetch_earlier_copies([command])
        assert command.report == accepted(5)
        assert venue.lines == [f"GET {N1}/v1/submissions/n1.1/{first}?count=1&wait_s=0.000" for first in (1, 5)]

    async def test_looking_up_reports_of_earlier_attempts_takes_at_most_a_second(self):
        command = outgoing(report=duplicate(), copies=(("n1.1", 1), ("n1.1", 5)))
        await ScriptedNodes(HANGS).submitting.fetch_earlier_copies([command])
        assert (command.report, now()) == (duplicate(), 1.0)


@pytest.mark.parametrize(
    ("answer", "cause"),
    [
        (problem(500), f"{N1} answered some_code: the node says no"),
        (httpx2.ReadError("torn"), f"{N1} did not answer"),
        *((reports, f"the server at {N1} is not a raftbook node (status 200)") for reports in ([], [{}])),
        (ValueError("odd"), "ValueError: odd"),
        (asyncio.CancelledError(GIVE_UP), GIVE_UP),
    ],
)
async def test_a_replace_without_a_proper_answer_is_in_doubt_and_is_not_repeated(answer, cause):
    venue = ScriptedNodes(answer)
    with pytest.raises(OutcomeUnknownError) as caught:
        await venue.submit({"op": "replace"})
    assert (cause in str(caught.value), len(venue.asked)) == (True, 1)


async def test_a_command_that_cannot_be_sent_is_not_in_doubt():
    venue = ScriptedNodes()
    with pytest.raises(InvalidCommandError, match="cannot be written as JSON"):
        await venue.submit(new("a", price=object()))
    await venue.http.aclose()
    with pytest.raises(UnusableError, match=r"^this client has been closed; create another one$"):
        await venue.submit(new("a"))


class TestARequestThatMustNotRunTwice:
    @staticmethod
    def send(venue):
        return send_once(venue.http, venue.nodes, "POST", "/v1/x", {"a": "1"}, timeout_s=4)

    @pytest.mark.parametrize(("failure", "url"), [(REFUSED, N2), (problem(503), N2), (problem(429), N1)])
    async def test_a_nonidempotent_request_is_retried_if_it_did_not_run(self, failure, url):
        venue = ScriptedNodes(failure, [])
        assert ((await self.send(venue)).url, venue.nodes.current, venue.nodes.log_index) == (url, url, 7)
        assert venue.asked[1][:3] == (f"POST {url}/v1/x?a=1", None, 4)

    @pytest.mark.parametrize(
        ("failure", "kind", "text", "requests"),
        [
            (problem(503, "outcome_unknown"), OutcomeUnknownError, "says no$", 1),
            (problem(500), OutcomeUnknownError, "says no; check whether it was done", 1),
            (HANGS, OutcomeUnknownError, "did not answer", 1),
            (ValueError("odd"), OutcomeUnknownError, "ValueError: odd", 1),
            (problem(404, "not_held"), ProblemError, "says no", 1),
            (problem(503), ProblemError, "says no", 2),
            (REFUSED, UnreachableError, f"{N1}.*{N2}", 2),
        ],
    )
    async def test_the_error_of_a_nonidempotent_request_says_whether_it_may_have_run(
        self, failure, kind, text, requests
    ):
        venue = ScriptedNodes(failure)
        with pytest.raises(kind, match=text):
            await self.send(venue)
        assert len(venue.asked) == requests


def test_a_shard_that_a_gateway_cannot_reach_is_unreachable_for_a_retry_loop():
    assert isinstance(failure_of_all([ProblemError(503, "shard_unreachable", "no node answers")]), UnreachableError)
