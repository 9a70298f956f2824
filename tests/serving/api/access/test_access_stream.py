"""Where keys are required: who gets into the stream, what may be done there, and when it ends."""

import asyncio
import json
from unittest.mock import Mock

import httpx2
import pytest
from websockets.exceptions import InvalidStatus

from raftbook.security.signing import (
    KEY_HEADER,
    NONCE_HEADER,
    SIGNATURE_HEADER,
    STREAM_TARGET,
    TIMESTAMP_HEADER,
    ApiKey,
    format_key,
)
from raftbook.serving.api.stream import cluster_watch
from raftbook.serving.process.node_app import NodeApp
from raftbook.serving.service.keys import ClusterKeys
from raftbook.vocabulary.commands import RevokeKey, Tick
from raftbook.vocabulary.types import Role
from tests.support.api_keys import creation_of, headers_for
from tests.support.keyed_venue import (
    ADMIN,
    ALICE,
    ALICES_READER,
    BOB,
    BOBS_ORDER,
    READER,
    stream_of,
)
from tests.support.memory_node import MemoryNode
from tests.support.sample_orders import order, sell
from tests.support.server import serve
from tests.support.stream_client import open_stream


def authentication(venue, key: ApiKey) -> dict[str, object]:
    """The fields of the op `authenticate`."""
    if key.role is Role.READ:
        return {"token": format_key(key)}
    headers = headers_for(key, venue.node, httpx2.Request("GET", f"http://localhost{STREAM_TARGET}"))
    return {
        "key_id": headers[KEY_HEADER],
        "timestamp": int(headers[TIMESTAMP_HEADER]),
        "nonce": headers[NONCE_HEADER],
        "signature": headers[SIGNATURE_HEADER],
    }


async def test_a_stream_refuses_requests_until_it_is_authenticated(venue):
    async with stream_of(venue, None) as stream:
        refused = await stream.ask("subscribe", channel="book", symbol="ACME")
        assert (refused["type"], refused["code"]) == ("error", "unauthenticated")
        refused = await stream.ask("new", request_id=1, **order())
        assert (refused["request_id"], refused["error"]["code"]) == (1, "unauthenticated")
        answer = await stream.ask("authenticate", request_id=2, **authentication(venue, ALICE))
        told = {"key_id": ALICE.key_id, "role": "trade", "accounts": ["alice"]}
        assert answer == {"type": "authenticated", **told, "request_id": 2}
        assert (await stream.ask("subscribe", channel="book", symbol="ACME"))["type"] == "snapshot"
        again = await stream.ask("authenticate", **authentication(venue, BOB))
        assert again["code"] == "already_authenticated"


@pytest.mark.parametrize("key", [ALICE, READER], ids=["signed", "token"])
async def test_a_stream_can_authenticate_in_the_handshake(venue, key):
    async with stream_of(venue, key) as stream:
        assert (await stream.ask("subscribe", channel="l3", symbol="ACME"))["type"] == "snapshot"


async def test_cluster_watchers_share_messages_but_only_keys_for_all_accounts_see_digests(venue, monkeypatch):
    made, make = [], cluster_watch.cluster_document
    monkeypatch.setattr(cluster_watch, "cluster_document", lambda *of, **how: made.append(how) or make(*of, **how))
    async with serve(venue.app) as url, open_stream(url) as admin, open_stream(url) as alice, open_stream(url) as bob:
        for stream, key in ((admin, ADMIN), (alice, ALICE), (bob, BOB)):
            assert (await stream.ask("watch_cluster"))["code"] == "unauthenticated"
            await stream.ask("authenticate", **authentication(venue, key))
            assert await stream.ask("watch_cluster", request_id=1) == {"type": "watch_cluster", "request_id": 1}
        told = [await stream.hear() for stream in (admin, alice, bob)]
        assert [one["cluster"]["nodes"][0]["digest"] is None for one in told] == [False, True, True]
        assert len(made) == 2
        monkeypatch.setattr(cluster_watch, "WATCHERS_PER_ITERATION", 1)
        await bob.ask("watch_cluster", encoding="cbor")
        report = (await alice.ask("new", **order("watched")))["report"]
        assert (await bob.hear())["log_index"] == report["log_index"] > told[0]["log_index"]
        assert bob.encodings[-1] == "cbor"
    made.clear()
    await asyncio.sleep(2 * cluster_watch.INTERVAL_S)
    assert not made


async def test_a_trader_can_watch_checkpoints_without_a_subscription_to_the_tape(venue):
    async with stream_of(venue, ALICE) as stream:
        await stream.say("watch_checkpoints")
        await stream.say("ping", request_id=1)
        messages = await stream.hear_until(lambda message: message["type"] == "pong")
    assert "error" not in [message["type"] for message in messages]


async def test_a_handshake_with_a_bad_key_is_refused(venue):
    async with serve(venue.app) as url:
        for headers in (
            {"Authorization": "Bearer rb_read_nonsense"},
            headers_for(ALICE, "n9.9", httpx2.Request("GET", f"http://localhost{STREAM_TARGET}")),
        ):
            with pytest.raises(InvalidStatus) as refused:
                async with open_stream(url, additional_headers=headers):
                    pytest.fail("it was let in")
            assert refused.value.response.status_code == 401


@pytest.mark.parametrize(
    ("change", "code"),
    [
        ({"signature": "A" * 86}, "signature_invalid"),
        ({"timestamp": 0}, "timestamp_outside_window"),
        ({"key_id": "nosuch01"}, "unauthenticated"),
        ({"nonce": "x"}, "unauthenticated"),
        ({"timestamp": "soon"}, "malformed"),
        ({"timestamp": True}, "malformed"),
        ({"timestamp": -1}, "malformed"),
        ({"key_id": 5}, "malformed"),
        ({"signature": None}, "malformed"),
        ({"token": 5}, "malformed"),
        ({"token": format_key(READER)}, "malformed"),
    ],
)
async def test_an_invalid_authenticate_message_leaves_the_stream_unauthenticated(venue, change, code):
    async with stream_of(venue, None) as stream:
        answer = await stream.ask("authenticate", **(authentication(venue, ALICE) | change))
        assert (answer["type"], answer["code"]) == ("error", code)
        assert (await stream.ask("new", request_id=1, **order()))["error"]["code"] == "unauthenticated"


async def test_a_replayed_authenticate_message_is_refused(venue):
    fields = authentication(venue, ALICE)
    async with serve(venue.app) as url:
        async with open_stream(url) as stream:
            assert (await stream.ask("authenticate", **fields))["type"] == "authenticated"
        async with open_stream(url) as thief:
            assert (await thief.ask("authenticate", **fields))["code"] == "replayed"


async def test_a_stream_can_act_only_for_the_accounts_of_its_key(venue, bobs_order):
    async with stream_of(venue, ALICE) as stream:
        for op, fields in (
            ("new", sell("b2")),
            ("cancel", BOBS_ORDER),
            ("cancel", {"account": "bob", "order_id": 1}),
            ("replace", {**BOBS_ORDER, "quantity": "1"}),
            ("cancel_all", {"account": "bob"}),
            ("set_status", {"symbol": "ACME", "status": "halted"}),
            ("tick", {}),
            ("revoke_key", {"key_id": ADMIN.key_id}),
        ):
            answer = await stream.ask(op, request_id=op, **fields)
            assert answer["request_id"] == op
            assert (answer["error"]["status"], answer["error"]["code"]) == (403, "forbidden"), op
        assert (await stream.ask("subscribe", channel="orders", account="bob"))["code"] == "forbidden"
        assert (await stream.ask("subscribe", channel="orders", account="alice"))["type"] == "snapshot"
        # By its id under the own account it is unknown.
        unknown = await stream.ask("cancel", request_id=1, account="alice", order_id=1)
        assert unknown["report"]["reason"] == "unknown_order"
        await stream.say("new", request_id=2, **order())
        answers = await stream.hear_until(lambda message: message.get("request_id") == 2)
        assert answers[-1]["report"]["status"] == "accepted"
        assert "bob" not in json.dumps(answers)
        assert "b1" not in json.dumps(answers)


async def test_a_read_key_cannot_place_orders_over_the_stream(venue):
    async with stream_of(venue, ALICES_READER) as stream:
        answer = await stream.ask("new", request_id=1, **order())
        assert answer["error"]["code"] == "forbidden"
        assert "is a read key, but this request needs a trade key" in answer["error"]["detail"]
        assert (await stream.ask("subscribe", channel="orders", account="alice"))["type"] == "snapshot"


async def test_an_order_is_refused_if_its_key_is_revoked_in_the_same_loop_iteration(venue, monkeypatch):
    service = venue.service

    def revoke_first(_service: MemoryNode) -> bool:
        service.execute(RevokeKey(ALICE.key_id))
        return True

    async with stream_of(venue, ALICE) as stream:
        monkeypatch.setattr(MemoryNode, "has_joined", property(revoke_first))
        await stream.say("new", **order(account="alice"), request_id=1)
        assert (await stream.hear())["error"]["code"] == "key_revoked"
    assert service.state.exchange.orders("alice") == []


async def test_revoking_a_key_closes_its_streams_and_no_others(venue):
    async with serve(venue.app) as url, open_stream(url) as alices, open_stream(url) as bobs:
        for stream, key in ((alices, ALICE), (bobs, BOB)):
            await stream.ask("authenticate", **authentication(venue, key))
            await stream.ask("subscribe", channel="trades", symbol="ACME")
        await venue.submit(RevokeKey(ALICE.key_id))
        messages, code, reason = await alices.closing()
        assert (messages, code) == ([], 4001)
        assert "was revoked" in reason
        assert (await bobs.ask("ping"))["type"] == "pong"
        async with open_stream(url) as again:
            assert (await again.ask("authenticate", **authentication(venue, ALICE)))["code"] == "key_revoked"


async def test_connections_check_their_keys_again_only_when_a_key_changes(venue):
    keys, connection = ClusterKeys(venue.service), Mock()
    keys.watch(connection)
    for command in (RevokeKey(ALICE.key_id), Tick(), RevokeKey(BOB.key_id), Tick()):
        await venue.submit(command)
        await asyncio.sleep(0.001)
    assert connection.end_if_revoked.call_count == 2


async def test_a_stream_is_closed_if_a_restored_snapshot_lacks_its_key(venue):
    async with stream_of(venue, None) as stream:
        await stream.ask("authenticate", **authentication(venue, BOB))
        del venue.service.state.exchange.api_keys.records[BOB.key_id]
        del venue.service.state.exchange.api_keys.key_ids[creation_of(BOB, "bob").public_key]
        venue.service.restore_from_itself()
        _, code, reason = await stream.closing()
        assert code == 4001
        assert "no longer exists" in reason


async def test_a_stream_that_does_not_authenticate_in_time_is_closed(venue):
    async with stream_of(venue, None) as stream:
        _, code, _ = await stream.closing()
        assert code == 4001


async def test_authenticate_is_an_error_when_the_cluster_requires_no_keys():
    async with serve(NodeApp(MemoryNode())) as url, open_stream(url) as stream:
        assert (await stream.ask("authenticate", token="x"))["code"] == "no_keys"


async def test_a_key_may_have_surrounding_whitespace_and_is_never_echoed(venue):
    async with stream_of(venue, None) as stream:
        refused = await stream.ask("authenticate", token=f"{format_key(READER)} x")
        assert (refused["code"], format_key(READER)[-8:] in str(refused)) == ("unauthenticated", False)
        assert (await stream.ask("authenticate", token=f" {format_key(READER)}\n"))["type"] == "authenticated"
