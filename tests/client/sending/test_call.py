"""A lone command begins without a planner. Nothing else differs from a call that had one from the start."""

from math import inf

import pytest

from raftbook.client.sending.call import Call
from raftbook.client.sending.outgoing import Outgoing
from raftbook.client.sending.planner import CallSettings
from raftbook.client.sending.sender import Mode
from raftbook.client.values.arguments import Forwarded
from tests.support.client.sender import BUSY, DOWN, FORBIDDEN, LOST, NEW, NO_STAMP, World, report


def call_of(world, *documents, wait_s=6):
    settings = CallSettings(Mode.CALL, len(documents), wait_s, 10, 10)
    return Call(world.context, world.numbering, settings, [*map(Outgoing, documents)], world.now)


def described(request):
    if request is None:
        return None
    sent = [(one.document, one.stamp) for one in request.commands]
    return request.url, sent, request.wait_s, request.timeout_s, request.max_timeout_s, request.polls, request.round


def story(answer, urls, wait_s, *, has_planner):
    """Returns the first two requests of a call, and its state between them. Meanwhile another call moves the client."""
    world = World(urls)
    world.nodes.learn([])
    call = call_of(world, NEW, wait_s=wait_s)
    request = call.ensure_planner().next_post() if has_planner else call.first_request()
    first, (command,) = described(request), call.commands
    world.now += 2
    world.nodes.move_on("a")
    if has_planner or not call.try_finish(answer):
        call.ensure_planner().on_answer(request, answer)
    state = command.report, command.is_in_doubt, str(call.failure), world.nodes.current, world.numbering.name
    world.now += 1
    return first, state, described(call.ensure_planner().next_post() or call.ensure_planner().next_poll())


@pytest.mark.parametrize(("urls", "wait_s"), [("abc", 6), ("a", 6), ("a", inf), ("abc", 0.5), ("abc", -1)])
@pytest.mark.parametrize(
    "answer",
    [
        *([report(word)] for word in ("accepted", "pending", "too_early", "not_held")),
        [report("accepted") | {"order": {"client_order_id": "another"}}],
        *(LOST, DOWN, BUSY, NO_STAMP, FORBIDDEN),
    ],
)
def test_a_lone_command_is_sent_and_resent_as_by_a_planner(answer, urls, wait_s):
    assert story(answer, urls, wait_s, has_planner=False) == story(answer, urls, wait_s, has_planner=True)


def test_a_lone_command_is_in_doubt_if_its_call_ends_before_the_first_answer():
    call = call_of(World(), NEW)
    call.first_request()
    assert [one.is_in_doubt for one in call.ensure_planner().sender.open_commands] == [True]


def test_batches_and_commands_without_a_stamp_of_their_own_begin_with_a_planner():
    world, refused, unstamped = World(), World(), World()
    refused.numbering.note_refusal(refused.now)
    unstamped.has_stamps = False
    calls = (
        call_of(world, NEW, NEW),
        call_of(world, Forwarded(NEW, None)),
        call_of(refused, NEW),
        call_of(unstamped, NEW),
    )
    assert [call.first_request() for call in calls] == [None] * 4
