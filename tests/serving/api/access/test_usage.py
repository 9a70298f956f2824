"""GET /v1/usage: each key reads the limits of its own accounts."""

from raftbook.formats.json import command_from_fields
from raftbook.vocabulary.commands import SetAccountLimits
from tests.support.keyed_venue import ADMIN, ALICE, BOTH, READER, assert_refused, config_with_keys, venue_of
from tests.support.sample_orders import order, sell


async def test_a_key_sees_only_the_usage_of_its_own_accounts() -> None:
    venue = await venue_of(config_with_keys())
    await venue.submit(SetAccountLimits("alice", allowance=100))
    await venue.submit(*(command_from_fields("new", one) for one in (order(display_quantity="1"), sell(quantity="1"))))
    async with venue.client(ALICE) as alice, venue.client(READER) as reader, venue.client(BOTH) as both:
        assert (await alice.get("/v1/usage")).json() == [
            {
                "account": "alice",
                "open_orders": 1,
                "max_open_orders": 10_000,
                "allowance_held": 4,
                "allowance_used": 1,
                "allowance": 100,
                "own_limits": ["allowance"],
            }
        ]
        assert_refused(await alice.get("/v1/usage?account=bob"), 403, "forbidden")
        assert_refused(await alice.get("/v1/cluster/configured-limits"), 403, "forbidden")
        assert (await reader.get("/v1/usage")).json() == []
        assert [row["account"] for row in (await both.get("/v1/usage")).json()] == ["alice", "bob"]
        venue.service.pass_time(200_000_000)
        assert (await alice.get("/v1/usage")).json()[0]["allowance_used"] == 0


async def test_the_usage_of_all_accounts_is_paginated() -> None:
    venue = await venue_of(config_with_keys())
    await venue.submit(*(SetAccountLimits(name, 1) for name in "cab"), command_from_fields("new", order(account="d")))
    async with venue.client(ADMIN) as admin:
        first = await admin.get("/v1/usage?limit=3")
        rest = await admin.get("/v1/usage", params={"limit": 3, "cursor": first.headers["Raftbook-Next-Cursor"]})
        configured = await admin.get("/v1/cluster/configured-limits")
    assert [[row["account"] for row in page.json()] for page in (first, rest)] == [["a", "b", "c"], ["d"]]
    assert "Raftbook-Next-Cursor" not in rest.headers
    assert configured.json() == [{"max_open_orders": 10_000, "allowance": 10_000}]
