"""What clients see when one entry of the log takes seconds, or has very many events."""

import time

import pytest

from raftbook.records.feed.feed import FeedEntry
from raftbook.security.signing import signed_headers
from tests.engine.script_commands import parse_command
from tests.support.keyed_venue import ALICE, assert_refused
from tests.support.long_reports import ORDERS, sell_many
from tests.support.sample_orders import order

SECOND_NS = 10**9


async def read_signed_before(venue, age_s):
    timestamp, path = time.time_ns() - age_s * SECOND_NS, "/v1/orders"
    headers = signed_headers(ALICE, venue.node, "GET", path, body=b"", timestamp=timestamp, nonce="a-nonce-of-16-chars")
    async with venue.client(None) as client:
        return await client.get(path, headers=headers)


@pytest.mark.parametrize("stalls_s", [(), (8,), (4, 4)], ids=["no timer has come yet", "one stall", "two stalls"])
async def test_a_request_delayed_by_a_stalled_node_gets_busy_instead_of_a_clock_error(venue, stalls_s):
    node = venue.service
    node._now += 0 if stalls_s else 8
    for stall_s in stalls_s:
        node._now += stall_s
        node.loop.timers._on_timer(node._now - stall_s, lambda: None)

    waited = await read_signed_before(venue, 7)
    assert_refused(waited, 429, "busy")
    assert "could read no request for 8.0 s" in waited.json()["detail"]
    assert_refused(await read_signed_before(venue, 20), 401, "timestamp_outside_window")

    node.wait(3)
    assert_refused(await read_signed_before(venue, 7), 401, "timestamp_outside_window")


async def test_a_stalled_order_gets_outcome_unknown_and_later_expires_with_advice_to_resend(venue, alice):
    node = venue.service
    node.stall()
    node._member.submit([parse_command("bob cancel_all")])
    node.wait(0)
    unknown = await alice.post("/v1/orders", json=order())
    assert_refused(unknown, 503, "outcome_unknown")
    node.pass_time(7 * SECOND_NS)
    node.resume()

    report = (await alice.get(unknown.headers["Location"])).json()
    assert report["reason"] == "submission_expired"
    assert "while very many orders ended or traded; send it again" in report["detail"]
    assert (await alice.post("/v1/orders", json=order())).json()["order"]["status"] == "open"


async def test_a_huge_entry_is_not_decoded_and_subscribers_get_a_snapshot_instead(market, client, monkeypatch):
    node = market.service
    sell_many(node)
    node.feed.most_events_told = ORDERS - 1
    channels = {"l3": {"symbol": "ACME"}, "book": {"symbol": "ACME"}, "orders": {"account": "bob"}, "tape": {}}
    for channel, fields in channels.items():
        await client.ask("subscribe", channel=channel, **fields)
    monkeypatch.delattr(FeedEntry, "events")

    node.execute(parse_command("bob cancel_all"))
    node.execute(parse_command("tick"))
    heard = {message["channel"]: message for message in [await client.hear() for _ in channels]}

    assert {name: one["type"] for name, one in heard.items()} == dict.fromkeys(channels, "snapshot") | {
        "tape": "update"
    }
    assert (heard["l3"]["asks"], heard["orders"]["orders"], len(heard["tape"]["entries"])) == ([], [], 1)
