"""What the client decides without any network: which node, what may be sent again, what follows what."""

import msgspec
import pytest

from raftbook.client import DEFAULT_URL
from raftbook.client.live.feed import Continuity, Verdict
from raftbook.client.policy.nodes import (
    Nodes,
    another_may_serve,
    checked_urls_of,
    failure_of_all,
    may_have_been_taken,
    unreachable,
)
from raftbook.client.sending.outgoing import LIFETIME_S, with_not_after
from raftbook.client.sending.repeats import may_be_repeated
from raftbook.errors import ProblemError, UnreachableError

NEW = {"op": "new", "client_order_id": "a1"}
REPLACE = {"op": "replace", "client_order_id": "a1", "not_after": 77}


class TestNodeSelection:
    def test_the_client_keeps_its_node_until_that_node_fails(self):
        nodes = Nodes(["a", "b"])
        nodes.learn(["b", "c"])
        assert (nodes.current, nodes.round()) == ("a", ["a", "b", "c"])

        nodes.move_on("a")
        nodes.move_on("a")  # A second conversation with it ends later.

        assert (nodes.current, nodes.round()) == ("b", ["b", "c", "a"])

    def test_url_schemes_are_normalized_to_lower_case(self):
        assert list(checked_urls_of(["HTTP://a,HTTPS://b"])) == ["http://a", "https://b"]

    def test_failover_wraps_from_the_last_node_to_the_first(self):
        nodes = Nodes(["a", "b"])
        nodes.move_on("a")
        nodes.move_on("b")
        assert nodes.current == "a"

    @pytest.mark.parametrize(
        ("status", "elsewhere", "taken"),
        [(408, True, False), (503, True, False), (507, True, False), (500, False, True)],
    )
    def test_the_http_status_decides_failover_and_whether_the_command_may_have_run(self, status, elsewhere, taken):
        problem = ProblemError(status, "some_code", "detail")
        assert (another_may_serve(problem), may_have_been_taken(problem)) == (elsewhere, taken)

    def test_a_404_for_an_evicted_report_means_that_the_command_may_have_executed(self):
        assert may_have_been_taken(ProblemError(404, "not_held", "detail"))
        assert not may_have_been_taken(ProblemError(404, "unknown_symbol", "detail"))

    def test_a_refusal_takes_precedence_over_connection_errors_when_all_nodes_fail(self):
        draining = ProblemError(503, "draining", "it leaves")
        silent = [
            UnreachableError("a is silent", {"a": "refused"}),
            UnreachableError("b is silent", {"b": "no answer"}),
        ]
        assert failure_of_all([silent[0], draining, silent[1]]) is draining
        assert failure_of_all(silent[:1]) is silent[0]
        of_both = failure_of_all(silent)
        assert of_both.reasons == {"a": "refused", "b": "no answer"}
        assert str(of_both).startswith("no node answers at a (refused), b (no answer); start one with")

    @pytest.mark.parametrize(
        ("urls", "start"),
        [
            ([DEFAULT_URL], "`raftbook node start --config single` if you have no node yet"),
            (["http://127.0.0.1:8100"], "`raftbook instance start` if you are a participant"),
            (
                [DEFAULT_URL, "http://127.0.0.1:8102"],
                "`raftbook node start --config FILE --id ID` if you operate the cluster",
            ),
        ],
    )
    def test_an_unreachable_error_suggests_the_command_that_starts_the_server(self, urls, start):
        assert f" with {start}, or " in str(unreachable(dict.fromkeys(urls, "refused")))


class TestDeadlinesAndResending:
    def test_a_command_keeps_its_own_deadline_or_gets_the_default(self):
        assert with_not_after(NEW, 10) == {**NEW, "not_after": 10 + int(LIFETIME_S * 1e9)}
        assert with_not_after(REPLACE, 10) is REPLACE
        assert with_not_after({**NEW, "not_after": msgspec.Raw(b"null")}, 10) == with_not_after(NEW, 10)

    @pytest.mark.parametrize("valid_for_s", [2, 2.0, msgspec.Raw(b"2")])
    def test_a_relative_time_limit_is_converted_to_an_absolute_deadline(self, valid_for_s):
        assert with_not_after({**NEW, "valid_for_s": valid_for_s}, 10) == {**NEW, "not_after": 2_000_000_010}

    @pytest.mark.parametrize("valid_for_s", [0, -1, True, "2", 1e9, msgspec.Raw(b'"2"')])
    def test_an_invalid_time_limit_is_left_for_the_node_to_reject(self, valid_for_s):
        command = {**NEW, "valid_for_s": valid_for_s}
        assert with_not_after(command, 10) is command

    @pytest.mark.parametrize("op", ["replace", "cancel_all", "set_status", "uncross", "create_key", None])
    def test_commands_that_could_undo_later_commands_are_not_resent(self, op):
        assert not may_be_repeated({"op": op, "client_order_id": "a1"})

    @pytest.mark.parametrize("op", ["new", "cancel", "add_instrument", "tick"])
    def test_idempotent_commands_may_be_resent(self, op):
        assert may_be_repeated({"op": op, "client_order_id": "a1"})

    def test_an_order_without_a_client_order_id_is_not_resent(self):
        assert not may_be_repeated({"op": "new"})


def message(kind, sequence, **fields):
    return {"type": kind, "sequence": sequence, **fields}


class TestFeedGapDetection:
    @pytest.mark.parametrize("channel", ["book", "l3"])
    def test_book_sequence_numbers_reveal_duplicates_and_gaps(self, channel):
        seen = Continuity(channel)
        assert seen.judge(message("update", 3)) is Verdict.KNOWN, "before the snapshot nothing counts"
        assert seen.judge(message("snapshot", 7)) is Verdict.NEXT
        assert seen.judge(message("update", 7)) is Verdict.KNOWN
        assert seen.judge(message("update", 8)) is Verdict.NEXT
        assert seen.judge(message("update", 10)) is Verdict.GAP
        assert seen.position == 8, "what does not follow was not seen"
        assert seen.judge(message("update", 12, first_sequence=9)) is Verdict.NEXT
        assert seen.judge(message("update", 15, first_sequence=14)) is Verdict.GAP
        assert seen.judge(message("update", 15, first_sequence=11)) is Verdict.GAP

    def test_the_previous_trade_id_reveals_a_gap_in_the_trade_feed(self):
        seen = Continuity("trades")
        seen.judge(message("snapshot", 7, trades=[{"trade_id": 4}]))
        assert seen.judge(message("update", 20, trade_id=9, previous_trade_id=4)) is Verdict.NEXT
        assert seen.judge(message("update", 21, trade_id=12, previous_trade_id=11)) is Verdict.GAP
        assert seen.judge(message("update", 21, trade_id=12, previous_trade_id=9)) is Verdict.NEXT

    def test_only_the_first_trade_of_a_symbol_may_lack_a_previous_trade_id(self):
        seen = Continuity("trades")
        seen.judge(message("snapshot", 0, trades=[]))
        assert seen.judge(message("update", 2, trade_id=5)) is Verdict.NEXT
        assert seen.judge(message("update", 4, trade_id=6)) is Verdict.GAP

    def test_an_account_feed_may_skip_sequence_numbers(self):
        seen = Continuity("orders")
        seen.judge(message("snapshot", 7, orders=[]))
        assert seen.judge(message("update", 20)) is Verdict.NEXT
        assert seen.judge(message("update", 20)) is Verdict.KNOWN

    def test_a_resumed_feed_needs_no_snapshot_until_it_is_reset(self):
        seen = Continuity("book", from_sequence=5)
        assert seen.judge(message("update", 6)) is Verdict.NEXT
        seen.start_again()
        assert seen.position is None
        assert seen.judge(message("update", 7)) is Verdict.KNOWN
        assert seen.judge(message("snapshot", 3)) is Verdict.NEXT

    def test_a_message_without_a_valid_sequence_number_is_an_error(self):
        with pytest.raises(ProblemError, match="no sequence"):
            Continuity("book").judge({"type": "snapshot", "sequence": "7"})
