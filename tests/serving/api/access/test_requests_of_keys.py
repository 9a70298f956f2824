"""GET /v1/keys counts each key's requests of the last minute."""

import pytest

from tests.support.keyed_venue import ADMIN, ALICE, BOB, config_with_keys, stream_of, venue_of
from tests.support.sample_orders import order


async def counts_at(venue) -> dict[str, int]:
    async with venue.client(ADMIN) as admin:
        return {key["key_id"]: key["requests_last_minute"] for key in (await admin.get("/v1/keys")).json()}


@pytest.mark.parametrize(("limit", "statuses"), [(0, {200}), (3, {200, 429})])
async def test_requests_are_counted_whether_or_not_they_are_rate_limited(limit, statuses):
    venue = await venue_of(config_with_keys(key_requests_per_s=limit))
    async with venue.unchecked_client(ALICE) as alice:
        assert {(await alice.get("/v1/instruments")).status_code for _ in range(10)} == statuses
    counts = await counts_at(venue)
    assert (counts[ALICE.key_id], counts[BOB.key_id], counts[ADMIN.key_id]) == (10, 0, 1)


async def test_each_command_of_a_batch_is_counted_as_a_request():
    venue = await venue_of(config_with_keys())
    async with venue.unchecked_client(ALICE) as alice:
        batch = [{"op": "new", **order(f"a{number}", account="alice")} for number in range(7)]
        assert (await alice.post("/v1/commands", json=batch)).status_code == 200
    assert (await counts_at(venue))[ALICE.key_id] == 7


@pytest.mark.parametrize("limits", [{}, {"address_requests_per_s": 5}, {"max_outstanding_per_connection": 2}], ids=str)
async def test_stream_commands_are_counted_even_if_they_are_refused(limits):
    venue = await venue_of(config_with_keys(**limits))
    async with stream_of(venue, ALICE) as stream:
        for number in range(20):
            await stream.say("new", request_id=number, **order(f"a{number}", account="alice"))
        for _ in range(20):
            await stream.hear()
    assert venue.app.exchange_service._rules.recent.by_key() == {ALICE.key_id: 20}
