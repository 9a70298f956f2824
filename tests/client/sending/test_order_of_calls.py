"""A later call does not overtake an earlier one, and no call waits for ever."""

import asyncio

import httpx2
import pytest

from raftbook.client.sending.own_account import OwnAccount
from raftbook.client.sending.pending import MAX_CALLS, PendingCommands
from raftbook.client.sending.pipelining import MAY_BE_OWN_COPY, Pipeline, batch_size
from raftbook.client.sending.planner import CallSettings
from raftbook.client.sending.sender import Mode
from raftbook.errors import OutcomeUnknownError, ProblemError, UnreachableError
from raftbook.formats.json.fields import MAX_VALID_FOR_S
from raftbook.vocabulary.stamps import Stamp, parse_stamp
from raftbook.vocabulary.types import SECOND_NS
from tests.client.commands import new, numbered
from tests.client.scripted_nodes import (
    HANGS,
    N1,
    N2,
    START_NS,
    ScriptedNodes,
    accepted,
    duplicate,
    now,
    outgoing,
    pending,
    problem,
)


def stamps_of(venue):
    return [parse_stamp(line.partition("stamp=")[2]) for line in venue.lines]


async def test_sequential_calls_share_a_sender_id_but_concurrent_or_forked_calls_do_not(monkeypatch):
    venue = ScriptedNodes([accepted()], has_stamps=True)
    await venue.submit(new("a"))
    await asyncio.gather(venue.submit(new("b")), venue.submit(new("c")))
    with monkeypatch.context() as forked:
        forked.setattr("os.getpid", lambda: 0)
        await venue.submit(new("d"))
    assert [stamp.number for stamp in stamps_of(venue)] == [1, 2, 1, 1]
    assert (len({stamp.sender for stamp in stamps_of(venue)}), venue.nodes.log_index) == (3, 7)


@pytest.mark.parametrize(("wait_s", "query"), [(0, "wait=pending"), (0.5, "wait_s=0.500")])
async def test_a_pending_command_is_executed_before_a_later_one_goes_to_another_node(wait_s, query):
    venue = ScriptedNodes([pending(4), pending(5)], [pending(5)], [accepted(5)], has_stamps=True)
    await venue.submit(*(orders := [new("a", valid_for_s=9), new("b")]), mode=Mode.ONCE, wait_s=wait_s)
    assert venue.asked == [(f"POST {N1}/v1/commands?{query}", orders, 5 + wait_s, 0)]
    assert (venue.pending.hold_up(N1), venue.pending.hold_up(N2)) == (False, True)
    venue.nodes.move_on(N1)
    await venue.submit(new("c"))
    assert venue.asked[1] == (f"GET {N2}/v1/submissions/n1.1/5?count=1&wait_s=1.000", None, 4, wait_s)
    assert (len(venue.asked), venue.asked[3].at, venue.pending.hold_up(N2)) == (4, wait_s + 1, False)


async def test_polling_for_a_pending_command_continues_after_transient_errors():
    venue = ScriptedNodes([pending()], problem(429), httpx2.ReadError(""), [accepted()], urls=[N1])
    assert await venue.submit({"op": "replace"}) == [accepted()]
    assert [asked.line for asked in venue.asked[1:]] == [f"GET {N1}/v1/submissions/n1.1/1?count=1&wait_s=2.000"] * 3
    assert ([asked.at for asked in venue.asked], venue.asked[1].timeout_s) == ([0, 2, 2.1, 2.2], 3.5)
    assert not venue.pending.hold_up(N2)


async def test_only_unstamped_pending_commands_block_later_calls():
    venue = ScriptedNodes()
    venue.pending.note(N1, [outgoing(report=accepted()), outgoing(pending=pending(), stamp=Stamp(1, 1, 0, 1))])
    assert (venue.pending.hold_up(N2), venue.pending.has_majority) == (False, False)
    venue.pending = PendingCommands(venue.http, is_enabled=False)
    venue.leave_pending()
    assert not venue.pending.hold_up(N2)


@pytest.mark.parametrize(
    ("sequence", "origin", "valid_s", "asked"),
    [
        (6, "n1.1", 60, ["n1.1/6"]),
        (5, "n1.1", 60, ["n1.1/5"]),
        (5, "n1.1", 70, ["n1.1/5"]),
        (6, "n1.1", 50, ["n1.1/6", "n1.1/5"]),
        (4, "n1.1", 70, ["n1.1/4", "n1.1/5"]),
        (6, "n1.2", 70, ["n1.2/6", "n1.1/5"]),
    ],
)
async def test_the_client_skips_redundant_polls_for_pending_commands(sequence, origin, valid_s, asked):
    venue = ScriptedNodes([accepted()])
    venue.leave_pending(5)
    venue.leave_pending(sequence, origin, valid_s=valid_s)
    assert await venue.pending.wait_at(N2, 5)
    assert [line.partition("submissions/")[2].partition("?")[0] for line in venue.lines] == asked


@pytest.mark.parametrize(
    ("answers", "valid_s", "has_majority", "wait_s", "may_send", "waited_s"),
    [
        ([problem(404, "not_held")], 60, True, 20, True, 0),
        ([problem(429, retry_after_s=2), [accepted()]], 60, True, 20, True, 2),
        ([[pending()]], 2.5, True, 20, True, 2.6),
        ([[pending()]], 60, True, 2.5, False, 2.5),
        ([[pending()]], 60, True, 20, True, 10),
        ([[pending()]], 60, False, 20, False, 20),
    ],
    ids=["long ago", "busy", "expired", "the caller's wait", "lost", "no majority"],
)
async def test_a_call_stops_waiting_for_pending_commands_once_they_execute_or_expire(
    answers, valid_s, has_majority, wait_s, may_send, waited_s, caplog
):
    venue = ScriptedNodes(*answers)
    venue.ready = {N2} if has_majority else set()
    venue.leave_pending(valid_s=valid_s)
    results = await asyncio.gather(*(venue.pending.wait_at(N2, wait_s) for _ in range(2)))
    assert (results, now(), venue.pending.has_majority) == ([may_send] * 2, waited_s, has_majority)
    assert len(caplog.messages) == (waited_s == 10)


@pytest.mark.parametrize(("limit_s", "left_s"), [(60, 45), ("unreadable", MAX_VALID_FOR_S - 15)])
async def test_the_timeout_for_lost_commands_runs_only_while_the_cluster_has_a_quorum(caplog, limit_s, left_s):
    venue = ScriptedNodes([pending()])
    venue.pending.note(N1, [outgoing({"valid_for_s": s}, pending=pending(n)) for n, s in ((4, limit_s), (5, 1))])
    for venue.ready, wait_s in (({N2}, 2.5), (set(), 4), ({N2}, 0.7)):
        assert not await venue.pending.wait_at(N2, wait_s)
    assert (await venue.pending.wait_at(N2, 60), now()) == (True, 14.5)
    (warning,) = caplog.messages
    assert warning.startswith(f"pending commands up to number 5 of n1.1 may have been lost with {N1}")
    assert f"can still run for {left_s + 0.5:.0f} s" in warning


@pytest.mark.parametrize(("ready", "waited_s"), [({N1}, 1), ({N1, N2}, 4)])
async def test_polling_a_hung_node_raises_an_unreachable_error(ready, waited_s):
    venue = ScriptedNodes(HANGS)
    venue.ready = ready
    venue.leave_pending()
    with pytest.raises(UnreachableError, match=f"{N2} did not answer") as caught:
        await venue.pending.wait_watching(N2, 20, venue.nodes)
    assert (caught.value.reasons, now()) == ({N2: str(caught.value)}, waited_s)


async def test_a_call_that_times_out_behind_pending_commands_sends_nothing():
    venue = ScriptedNodes([pending()])
    venue.leave_pending(url=N2)
    with pytest.raises(ProblemError) as caught:
        await venue.submit(new("a"))
    assert (caught.value.status, caught.value.code, now()) == (429, "busy", 6)
    assert caught.value.detail == (
        "earlier commands of this client are still pending at another node, so nothing was sent; try again, or use "
        "`client.at(url)` for commands that may overtake them"
    )
    venue.answers[0] = problem(403)
    with pytest.raises(ProblemError, match="says no"):
        await venue.submit(new("a"))
    assert not any(asked.commands for asked in venue.asked)


async def test_polls_for_pending_commands_back_off_while_the_only_node_refuses():
    venue = ScriptedNodes(*[problem(503)] * 4, [accepted()], urls=[N1])
    venue.leave_pending(url=N2)
    assert (await piped(venue, numbered(1)), now()) == ([accepted()], 0.2)


@pytest.mark.parametrize(("has_stamps", "waited_s"), [(True, 1), (False, 3.5)])
async def test_stamped_commands_fail_over_from_a_hung_node_sooner_than_unstamped_commands(has_stamps, waited_s):
    venue = ScriptedNodes(HANGS, [accepted()], has_stamps=has_stamps)
    venue.ready = {N2}
    assert (await venue.submit(new("a")), now()) == ([accepted()], waited_s)


class TestConcurrentCallLimit:
    @pytest.fixture
    async def crowded(self):
        venue = ScriptedNodes([accepted()])
        venue.pending.slots.get().running = MAX_CALLS
        return venue

    @pytest.mark.parametrize("limit", ["wait_s", "busy_s", "timeout_s"])
    async def test_a_call_that_times_out_in_the_queue_raises_a_busy_error(self, crowded, limit):
        with pytest.raises(ProblemError) as caught:
            await crowded.submit({"op": "cancel"}, new("a"), **{limit: 9})
        assert (caught.value.status, caught.value.code, round(now()), crowded.asked) == (429, "busy", 9, [])
        assert caught.value.detail == (
            "this call has waited 9 s for earlier calls of this client, so nothing was sent; make fewer calls "
            "at once, or use `pipeline` for many commands"
        )

    @pytest.mark.parametrize("op", ["cancel", "cancel_all", "cancel_after"])
    async def test_a_cancel_bypasses_a_full_call_queue_after_one_second(self, crowded, op):
        await crowded.submit({"op": op, "valid_for_s": 3})
        assert (crowded.asked[0].commands, now()) == ([{"op": op, "not_after": START_NS + 3 * SECOND_NS}], 1)
        await crowded.submit({"op": op})
        assert crowded.asked[1].commands[0]["not_after"] == START_NS + 7 * SECOND_NS, "the default starts with the slot"
        crowded.pending.slots_of_cancels.get().running = MAX_CALLS
        with pytest.raises(ProblemError, match="waited 6 s"):
            await crowded.submit({"op": op})

    @pytest.mark.parametrize(("status", "size"), [(429, 20.25), (503, MAX_CALLS)])
    async def test_a_busy_node_halves_the_limit_of_concurrent_calls(self, status, size):
        venue = ScriptedNodes(problem(status), [accepted()])
        (slots := venue.pending.slots.get()).running = 39
        await venue.submit(new("a"))
        assert (slots.window.size, now()) == (size, 0.1 * (status == 429))


async def unchanged(documents):
    return documents


async def piped(venue, commands, *, window=10, batch=1):
    noted = []
    with venue.submitting.planning(CallSettings(Mode.PIPELINE, batch, 6, 6, 5)) as planner:
        pipeline = Pipeline(venue.submitting, planner, window, noted.append, OwnAccount(), unchanged)
        lists = [one async for one in pipeline.run(commands)]
    assert [answer for one in lists for answer in one] == [*enumerate(noted)]
    assert max(map(len, lists)) <= batch
    return noted


class TestPipelines:
    @pytest.mark.parametrize("batch", [0, 3])
    def test_the_batch_size_must_be_between_one_and_the_window(self, batch):
        assert batch_size(1, 1) == 1
        with pytest.raises(ValueError, match=f"from 1 to window .2.; got {batch}"):
            batch_size(2, batch)

    @pytest.mark.parametrize(
        ("window", "batch", "said"),
        [(2.5, None, "window: .* 2.5"), (None, None, "window: .* None"), ("9", 1, "window: "), (9, 2.5, "batch: ")],
    )
    def test_the_window_and_the_batch_size_must_be_integers(self, window, batch, said):
        with pytest.raises(TypeError, match=said):
            batch_size(window, batch)

    @pytest.mark.parametrize(
        ("window", "max_batch", "size"),
        [(4_000, 10, 10), (4_000, 600, 600), (40_000, 4_096, 1_000), (500, 4_096, 250), (100, 4_096, 100)],
    )
    def test_the_default_batch_fits_the_window_and_the_limit_of_the_server(self, window, max_batch, size):
        assert batch_size(window, None, max_batch) == size

    async def test_a_stalled_pipeline_fills_its_window_and_lists_the_commands_in_doubt(self):
        venue = ScriptedNodes([accepted()], [pending(2)], urls=[N1])
        with pytest.raises(OutcomeUnknownError) as caught:
            await piped(venue, numbered(9), window=3)
        error = caught.value
        assert (error.positions, error.client_order_ids) == ((1, 2, 3), ("a1", "a2", "a3"))
        assert ([*error.reports], type(error.__cause__), now()) == ([pending(2)] * 3, UnreachableError, 6)
        assert str(error).startswith(
            f"3 command(s) were sent but not answered, from command 2 of the input on ({error.__cause__}); submit them"
        )
        assert venue.pending.hold_up(N2)

    async def test_a_failed_pipeline_does_not_list_unsent_commands_as_in_doubt(self):
        read = []

        async def replaces():
            while True:
                read.append(now())
                yield {"op": "replace"}

        with pytest.raises(OutcomeUnknownError) as caught:
            await piped(ScriptedNodes(HANGS), replaces(), window=100, batch=3)
        assert (caught.value.positions, len(read)) == ((0, 1, 2), 7)

    async def test_a_pipeline_yields_every_report_once_its_pending_command_has_executed(self):
        venue = ScriptedNodes([pending()], [pending()], [accepted()], urls=[N1])
        assert (await piped(venue, numbered(5)), now()) == ([accepted()] * 5, 2)

    async def test_a_pipeline_raises_the_nodes_error_if_all_outstanding_commands_are_refused(self):
        with pytest.raises(ProblemError, match="says no"):
            await piped(ScriptedNodes([accepted()], problem(403)), numbered(5))

    async def test_an_outcome_unknown_error_includes_the_reports_of_later_commands(self):
        with pytest.raises(OutcomeUnknownError) as caught:
            await piped(ScriptedNodes([pending(), accepted(2)], ValueError("odd")), numbered(2), batch=2)
        assert ([*caught.value.reports], caught.value.positions) == ([pending(), accepted(2)], (0, 1))

    async def test_an_internal_error_ends_a_pipeline_with_outcome_unknown_and_the_cause(self):
        with pytest.raises(OutcomeUnknownError, match="KeyError"):
            await piped(ScriptedNodes([{"status": "pending"}]), numbered(1))

    async def test_a_pipeline_sends_each_order_from_a_slow_generator_immediately(self):
        async def slowly():
            for order in numbered(3):
                yield order
                await asyncio.sleep(1)
            raise ValueError("no more")

        with pytest.raises(ValueError, match="no more"):
            await piped(venue := ScriptedNodes([accepted()]), slowly(), batch=2)
        assert ([asked.at for asked in venue.asked], now()) == ([0, 1, 2], 3)

    @pytest.mark.parametrize(
        ("before", "report", "has_stamps", "warns"),
        [
            (HANGS, duplicate(), False, True),
            (HANGS, duplicate(), True, False),
            (HANGS, accepted(), False, False),
            (problem(429), duplicate(), False, False),
            ([pending(1, "n2.1")], duplicate(), False, False),
        ],
    )
    async def test_a_pipeline_warns_of_a_duplicate_only_if_its_own_resend_may_be_the_cause(
        self, before, report, has_stamps, warns
    ):
        venue = ScriptedNodes(before, [report], has_stamps=has_stamps)
        assert await piped(venue, numbered(1)) == [report | {"warning": MAY_BE_OWN_COPY} if warns else report]
        assert venue.pending.slots.get().window.size == MAX_CALLS
