"""Batches taken apart by shard, and put together again."""

import pytest

from raftbook.errors import BusyError, InvalidCommandError, OutcomeUnknownError, ProblemError, UnreachableError
from raftbook.extras.shards.shard_map import OrderName, Routed, join, split


def to(*shards, order=None):
    return Routed({"op": "new"}, shards, None, () if order is None else (order,))


def report(number, status="accepted", **fields):
    return {
        "status": status,
        "origin": "n1.1",
        "origin_sequence": number,
        "log_index": number,
        "order": None,
        "events": [number],
        **fields,
    }


def shown(reports):
    return [(told["status"], told["origin"], told["origin_sequence"]) for told in reports]


MIXED = [to("north"), to("south"), InvalidCommandError("no command"), to("north"), to("south")]


def test_a_batch_is_split_by_shard_and_keeps_its_order():
    elements = [Routed({"op": number}, shards) for number, shards in enumerate([("north", "south"), ("south",)])]
    assert split([*elements, InvalidCommandError("x")]) == {"north": [{"op": 0}], "south": [{"op": 0}, {"op": 1}]}
    assert split([InvalidCommandError("x")]) == {}


def test_reports_are_returned_in_the_order_of_their_commands():
    joined = join(MIXED, {"north": [report(1), report(2)], "south": [report(8), report(9)]})
    assert shown(joined) == [
        ("accepted", "north:n1.1", 1),
        ("accepted", "south:n1.1", 8),
        ("rejected", None, None),
        ("accepted", "north:n1.1", 2),
        ("accepted", "south:n1.1", 9),
    ]
    assert [told.get("shard") for told in joined] == ["north", "south", None, "north", "south"]
    assert joined[2]["reason"] == "malformed"
    assert joined[2]["detail"] == "no command"


def test_the_poll_url_of_a_pending_report_includes_the_shard_name():
    pending = report(7, "pending", log_index=None, next="/v1/submissions/n1.1/7")
    (told,) = join([to("south")], {"south": [pending]})
    assert told["next"] == "/v1/submissions/south:n1.1/7"
    assert told["origin"] == "south:n1.1"


def test_an_unreachable_shard_rejects_only_its_own_commands():
    joined = join(MIXED, {"north": [report(1), report(2)], "south": UnreachableError("nobody there")})
    assert [told["status"] for told in joined] == ["accepted", "rejected", "rejected", "accepted", "rejected"]
    assert (joined[4]["reason"], joined[4]["detail"], joined[4]["shard"]) == ("unreachable", "nobody there", "south")


def test_the_whole_batch_fails_if_its_only_shard_refuses_it():
    with pytest.raises(BusyError):
        join([to("north"), to("north")], {"north": BusyError("full")})


def test_the_gateways_own_rejections_are_kept_if_the_only_shard_refuses_the_batch():
    joined = join([InvalidCommandError("no command"), to("north")], {"north": BusyError("full")})
    assert [told["reason"] for told in joined] == ["malformed", "busy"]


def test_an_unknown_outcome_error_includes_all_known_reports():
    unknown = OutcomeUnknownError("lost", positions=[1], reports=[report(8), None])
    elements = [*MIXED[:4], to("south", order=OrderName("alice", "a9"))]
    with pytest.raises(OutcomeUnknownError, match=r"1 of 5 commands have no definite answer \(south: lost\)") as raised:
        join(elements, {"north": [report(1), report(2)], "south": unknown})
    assert raised.value.positions == (4,)
    assert raised.value.client_order_ids == ("a9",)
    assert [told and told["status"] for told in raised.value.reports] == [
        *("accepted", "accepted", "rejected", "accepted"),
        None,
    ]


def test_a_pending_report_is_not_an_unknown_outcome():
    unknown = OutcomeUnknownError("slow", positions=[0], reports=[report(8, "pending")])
    assert shown(join([to("south")], {"south": unknown})) == [("pending", "south:n1.1", 8)]


def test_a_lost_shard_answer_makes_the_outcome_of_all_its_commands_unknown():
    with pytest.raises(OutcomeUnknownError) as raised:
        join([to("north"), to("north")], {"north": OutcomeUnknownError("lost")})
    assert raised.value.positions == (0, 1)


@pytest.mark.parametrize(
    ("statuses", "together"),
    [
        (("accepted", "accepted"), "accepted"),
        (("accepted", "rejected"), "rejected"),
        (("pending", "rejected"), "pending"),
        (("accepted", "pending"), "pending"),
    ],
)
def test_a_command_to_all_shards_gets_one_combined_report(statuses, together):
    outcomes = {
        shard: [report(number, status, reason="closed" if status == "rejected" else None)]
        for number, (shard, status) in enumerate(zip(("north", "south"), statuses, strict=True), 1)
    }
    (told,) = join([to("north", "south")], outcomes)
    assert told["status"] == together
    assert (told["origin"], told["log_index"], told["events"]) == (None, None, [1, 2])
    assert told.get("reason") == ("closed" if "rejected" in statuses else None)
    assert [part["origin"] for part in told["shards"]] == ["north:n1.1", "south:n1.1"]


def test_a_command_to_all_shards_is_rejected_with_per_shard_results_if_a_shard_is_unreachable():
    gone = ProblemError(503, "shard_unreachable", "nobody there")
    (told,) = join([to("north", "south")], {"north": [report(1)], "south": gone})
    assert (told["status"], told["reason"]) == ("rejected", "shard_unreachable")
    assert [part["status"] for part in told["shards"]] == ["accepted", "rejected"]


def test_a_command_to_all_shards_is_unknown_if_any_shard_outcome_is_unknown():
    with pytest.raises(OutcomeUnknownError):
        join([to("north", "south")], {"north": [report(1)], "south": OutcomeUnknownError("lost")})
