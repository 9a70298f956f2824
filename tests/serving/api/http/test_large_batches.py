"""A large batch is entered in parts, so that others' orders come between them."""

import asyncio

import httpx2
import pytest

from raftbook.cluster.config.member_settings import MAX_ENTRY_COMMANDS
from raftbook.errors import BusyError, MajorityNeededError, NotHeldError
from raftbook.formats.json import command_from_fields
from raftbook.serving.process.node_app import NodeApp
from raftbook.serving.service.batcher import PART
from raftbook.serving.service.request import SUBMISSION_WAIT_S
from tests.support.keyed_venue import ALICE, BOB, assert_refused, config_with_keys, stream_of, venue_of
from tests.support.memory_node import MemoryNode, make_config
from tests.support.sample_orders import ACME, order, sell

ORDERS = 3 * PART + 10
BATCH = [{"op": "new", **order(f"a{number}")} for number in range(ORDERS)]
PENDING = {"wait": "pending"}
LAST = BATCH[-1]["client_order_id"]


class Market(MemoryNode):
    """`before` is called before each submission, with how many commands it has."""

    def __init__(self):
        super().__init__()
        self.sizes = []
        self.before = lambda: None
        self.takes_s = 0
        submit = self.submissions.submit

        async def noted(commands, **options):
            self.before()
            self.sizes.append(len(commands))
            await asyncio.sleep(self.takes_s)
            return await submit(commands, **options)

        self.submissions.submit = noted


@pytest.fixture
async def market():
    market = Market()
    market.execute(command_from_fields("add_instrument", ACME))
    return market


@pytest.fixture
async def http(market):
    transport = httpx2.ASGITransport(NodeApp(market))
    async with httpx2.AsyncClient(transport=transport, base_url="http://localhost") as client:
        yield client


@pytest.mark.wide
async def test_other_orders_run_between_the_parts_of_a_batch_and_its_reports_stay_in_order(http, market):
    others = iter(["other-1", "other-2", "other-3", "other-4"])
    market.before = lambda: market.execute(command_from_fields("new", order(next(others))))

    reports = (await http.post("/v1/commands", json=BATCH)).json()

    assert market.sizes == [PART, PART, PART, 10]
    assert [report["order"]["client_order_id"] for report in reports] == [f"a{number}" for number in range(ORDERS)]
    assert reports[PART]["order"]["order_id"] == PART + 3


@pytest.mark.wide
async def test_a_batch_that_does_not_wait_for_its_reports_gets_consecutive_sequence_numbers(http, market):
    reports = (await http.post("/v1/commands", json=BATCH, params={"wait": "pending"})).json()

    assert market.sizes == [ORDERS]
    assert [report["origin_sequence"] for report in reports] == list(range(1, 1 + ORDERS))


@pytest.mark.wide
async def test_the_rest_of_a_batch_is_entered_at_once_when_its_wait_time_is_over(http, market):
    market.takes_s = 2
    await http.post("/v1/commands", json=BATCH, params={"wait_s": 1})

    assert market.sizes == [PART, ORDERS - PART]


@pytest.mark.wide
async def test_a_draining_node_enters_the_rest_of_a_batch_at_once(http, market):
    def leave():
        market.draining = bool(market.sizes)

    market.before = leave
    reports = (await http.post("/v1/commands", json=BATCH)).json()

    assert market.sizes == [PART, PART, PART + 10]
    assert all(report["status"] == "accepted" for report in reports)


@pytest.mark.wide
@pytest.mark.parametrize("error", [BusyError, MajorityNeededError])
async def test_refusing_a_later_part_of_a_batch_reports_how_many_commands_were_accepted(http, market, error):
    def fill():
        if market.sizes:
            raise error("not now")

    market.before = fill
    response = await http.post("/v1/commands", json=BATCH)

    assert (response.status_code, response.json()["code"]) == (503, "outcome_unknown")
    assert f"the first {PART} commands were taken" in response.json()["detail"]

    market.before = lambda: None
    reports = (await http.post("/v1/commands", json=BATCH)).json()
    assert [report.get("duplicate", False) for report in reports] == [True] * PART + [False] * (ORDERS - PART)


@pytest.mark.wide
async def test_a_client_is_not_told_to_resend_an_accepted_part_whose_reports_are_lost(http, market):
    def lose_reports():
        if market.sizes:
            raise NotHeldError("the node has loaded a snapshot")

    market.before = lose_reports
    assert_refused(await http.post("/v1/commands", json=BATCH), 404, "not_held")


# --- Batches that were answered with `pending` ---


@pytest.mark.wide
async def test_another_clients_order_can_overtake_a_large_batch():
    venue = await venue_of(config_with_keys(max_in_flight_entries=1))
    node = venue.service
    node.stall()
    async with venue.client(ALICE) as alice, venue.client(BOB) as bob:
        await alice.post("/v1/commands", json=BATCH, params=PENDING)
        await bob.post("/v1/orders", json=sell(price="200"), params=PENDING)
        assert node.status().intake_items == ORDERS + 1
        # This one would overtake either the batch or the order.
        assert_refused(await alice.post("/v1/commands", json=BATCH[: PART + 1], params=PENDING), 429, "busy")
    node.resume()

    assert node.state.exchange.order_by_client_id("bob", "b1").order_id <= MAX_ENTRY_COMMANDS + 1


@pytest.mark.wide
async def test_the_reports_of_a_large_batch_can_be_fetched_by_sequence_number(venue, alice):
    first = (await alice.post("/v1/commands", json=BATCH, params=PENDING)).json()[0]
    await venue.service.submissions.settle(timeout_s=1)
    reports = (await alice.get(first["next"], params={"count": ORDERS})).json()
    assert [report["order"]["client_order_id"] for report in reports] == [one["client_order_id"] for one in BATCH]
    assert_refused(await alice.get(first["next"], params={"count": ORDERS + 1}), 404, "not_held")


@pytest.mark.wide
async def test_a_large_batch_does_not_overtake_earlier_commands(venue, alice, bob):
    venue.service.stall()
    for part in range(3):
        earlier = [{"op": "new", **sell(f"b{part}-{number}", price="200")} for number in range(PART)]
        await bob.post("/v1/commands", json=earlier, params=PENDING)
    await alice.post("/v1/commands", json=BATCH, params=PENDING)
    venue.service.resume()

    assert [one.account for one in venue.service.state.exchange.orders()] == ["bob"] * 3 * PART + ["alice"] * ORDERS


@pytest.mark.wide
@pytest.mark.parametrize(
    "way", ["request", "small batch", "large batch", "awaited large batch", "stream", "linearizable read"]
)
async def test_a_clients_next_request_runs_after_its_large_batch(venue, alice, way):
    cancel = {"op": "cancel", "account": "alice", "client_order_id": LAST}
    async with stream_of(venue, ALICE) as stream:
        venue.service.stall()
        await alice.post("/v1/commands", json=BATCH, params=PENDING)
        asyncio.get_running_loop().call_later(1, venue.service.resume)
        path = f"/v1/orders/by-client-id/alice/{LAST}"
        if way == "linearizable read":
            assert (await alice.get(path, params={"consistency": "linearizable"})).json()["status"] == "open"
            return
        if way == "request":
            await alice.delete(path, params=PENDING)
        elif way == "stream":
            await stream.ask(**cancel)
        elif way == "awaited large batch":
            await alice.post("/v1/commands", json=[cancel, *BATCH[:PART]])
        else:
            await alice.post("/v1/commands", json=[cancel] * (2 if way == "small batch" else PART + 1), params=PENDING)
        assert (await alice.get(path, params={"consistency": "linearizable"})).json()["status"] == "canceled"


@pytest.mark.wide
async def test_a_cancel_waits_for_both_earlier_batches_of_its_client():
    venue = await venue_of(config_with_keys(max_in_flight_entries=1))
    node, second = venue.service, [{"op": "new", **order(f"b{number}")} for number in range(2 * ORDERS)]
    node.stall()
    async with venue.client(ALICE) as alice:
        for batch in (BATCH, second):
            assert (await alice.post("/v1/commands", json=batch, params=PENDING)).is_success
        canceling = asyncio.create_task(alice.delete(f"/v1/orders/by-client-id/alice/{second[-1]['client_order_id']}"))
        while not canceling.done():
            await asyncio.sleep(0.01)
            node.write_once()
    assert canceling.result().is_success, canceling.result().text
    assert len(node.state.exchange.orders()) == 3 * ORDERS - 1


@pytest.mark.wide
async def test_a_command_that_times_out_waiting_for_a_large_batch_is_refused_as_busy(venue, alice):
    venue.service.stall()
    await alice.post("/v1/commands", json=BATCH, params=PENDING)
    assert_refused(await alice.post("/v1/orders", json=order("late")), 429, "busy")
    venue.service.resume()
    assert len(venue.service.state.exchange.orders()) == ORDERS


@pytest.mark.wide
async def test_a_command_waits_its_whole_wait_time_for_a_large_batch_and_delays_no_other_client(venue, alice, bob):
    venue.service.stall()
    await alice.post("/v1/commands", json=BATCH, params=PENDING)
    late = asyncio.create_task(alice.post("/v1/orders", json=order("late"), params={"wait_s": 30}))
    await asyncio.sleep(1)
    async with asyncio.timeout(1):
        assert (await bob.post("/v1/orders", json=sell(price="200"), params=PENDING)).is_success
    await asyncio.sleep(SUBMISSION_WAIT_S)
    venue.service.resume()
    assert (await late).json()["status"] == "accepted"


@pytest.mark.wide
async def test_cancel_on_disconnect_waits_for_a_large_batch_however_long_it_takes(venue, alice):
    async with stream_of(venue, ALICE) as stream:
        await stream.ask("cancel_on_disconnect", account="alice")
        venue.service.stall()
        await alice.post("/v1/commands", json=BATCH, params=PENDING)
    await asyncio.sleep(100)
    venue.service.resume()
    await venue.service.submissions.settle(timeout_s=1)
    assert [one.status.label for one in venue.service.state.exchange.orders(open_only=False)] == ["canceled"] * ORDERS


async def test_a_batch_over_the_account_limit_is_refused_as_a_whole():
    venue = await venue_of(config_with_keys(account_max_items=ORDERS - 1))
    taken = venue.service.taken
    async with venue.client(ALICE) as alice:
        assert_refused(await alice.post("/v1/commands", json=BATCH, params=PENDING), 429, "busy")
    assert venue.service.taken == taken


@pytest.mark.wide
async def test_a_follower_forwards_a_large_batch_in_order_after_briefly_losing_its_leader():
    leader = MemoryNode(make_config("a:1", "b:2", "c:3"))
    leader.execute(command_from_fields("add_instrument", ACME))
    follower = leader.cluster_nodes["n2"]
    leader.disconnect("n2")
    await follower.submissions.submit(
        [command_from_fields("new", order(f"a{n}")) for n in range(ORDERS)], wait_s=0, batch_of="me"
    )
    leader.cluster_nodes.run()
    follower.connect()
    leader.wait(leader.config.raft.heartbeat_s)
    await follower.submissions.settle(timeout_s=1)

    assert [one.client_order_id for one in leader.state.exchange.orders()] == [f"a{n}" for n in range(ORDERS)]
    assert not follower.submissions.has_batch_of("me")


async def test_the_rate_limit_admits_only_one_of_several_concurrent_oversized_batches():
    venue = await venue_of(config_with_keys(key_requests_per_s=100))
    async with venue.client(ALICE) as alice:
        answers = await asyncio.gather(*(alice.post("/v1/commands", json=BATCH[:600]) for _ in range(3)))
    assert sorted(answer.status_code for answer in answers) == [200, 429, 429]
    assert {answer.json()["code"] for answer in answers if answer.is_error} == {"rate_limited"}
