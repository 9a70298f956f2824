"""A token adds one node, within an hour, and does nothing else."""

import time

import httpx2
import pytest

from raftbook.client import RaftbookClient
from raftbook.errors import ProblemError
from raftbook.security import certificates
from raftbook.security.join_tokens import create_token
from raftbook.security.signing import format_key
from raftbook.vocabulary.commands import AddNode, RaiseLevel, RemoveNode, RevokeKey
from raftbook.vocabulary.types import Role
from tests.support.api_keys import creation_of, key_of
from tests.support.keyed_venue import ADMIN, ALICE, config_with_keys, venue_of
from tests.support.sample_orders import order

INVITATION = "00000000000000aa"
NODE = {"op": "add_node", "node_id": "n4", "peer_address": "127.0.0.1:7104", "api_address": "127.0.0.1:8104"}


def token(key=ADMIN, cluster="test", ends_in_s=60, invitation=INVITATION):
    return create_token(key, cluster, valid_until_s=int(time.time()) + ends_in_s, invitation=invitation)


@pytest.fixture
async def venue():
    return await venue_of(config_with_keys(), is_upgraded=False)


@pytest.fixture
async def joining(venue):
    """A client for a token."""
    venue.service.execute(RaiseLevel(2))
    clients = []

    def client(api_key):
        clients.append(RaftbookClient("http://localhost", api_key=api_key, transport=venue.transport))
        return clients[-1]

    yield client
    for one in clients:
        await one.aclose()


async def code_of(request) -> str:
    with pytest.raises(ProblemError) as caught:
        await request
    return caught.value.code


async def test_a_token_adds_one_node_and_gets_its_certificate(joining):
    client = joining(token())
    assert (await client.get("/v1/cluster/invitation")).document["cluster"] == "test"
    added = await client.submit({**NODE, "invitation": INVITATION})
    assert added["status"] == "accepted"
    again = await client.submit({**NODE, "invitation": INVITATION})
    assert again["status"] == "accepted", "its answer may have been lost"
    other = {**NODE, "node_id": "n5", "peer_address": "127.0.0.1:7105", "api_address": "127.0.0.1:8105"}
    refused = await client.submit({**other, "invitation": INVITATION})
    assert (refused["status"], refused["reason"]) == ("rejected", "node_exists")
    request = {"request": certificates.new_request(certificates.new_key()).decode()}
    # This node lacks the CA's key, but would sign.
    assert await code_of(client.get("/v1/cluster/nodes/n4/certificate", request)) == "no_ca_key"
    with_name = {**request, "hosts": "exchange.example.com"}
    assert await code_of(client.get("/v1/cluster/nodes/n4/certificate", with_name)) == "forbidden"


@pytest.mark.parametrize(("level", "is_replaced"), [(2, False), (4, False), (4, True)])
async def test_a_token_becomes_invalid_when_its_node_is_removed(joining, venue, level, is_replaced):
    await venue.submit(RaiseLevel(level))
    client = joining(token())
    assert (await client.submit({**NODE, "invitation": INVITATION}))["status"] == "accepted"
    await venue.submit(RemoveNode("n4"))
    if is_replaced:
        await venue.submit(AddNode("n4", "127.0.0.1:7105", "127.0.0.1:8105"))
    request = {"request": certificates.new_request(certificates.new_key()).decode()}
    for attempt in (
        client.cluster,
        lambda: client.get("/v1/cluster/invitation"),
        lambda: client.get("/v1/cluster/nodes/n4/certificate", request),
        lambda: client.submit({**NODE, "invitation": INVITATION}),
        lambda: client.submit({**NODE, "node_id": "n5", "invitation": INVITATION}),
    ):
        with pytest.raises(ProblemError, match="has added a node that was removed"):
            await attempt()


@pytest.mark.parametrize(
    "command",
    [
        NODE,
        {**NODE, "invitation": "00000000000000bb"},
        {**NODE, "invitation": INVITATION, "is_voter": True},
        {"op": "remove_node", "node_id": "n1"},
        {"op": "new", **order()},
        {"op": "revoke_key", "key_id": ADMIN.key_id},
    ],
)
async def test_a_token_cannot_submit_any_other_command(joining, command):
    report = await joining(token()).submit(command)
    assert (report["status"], report["reason"]) == ("rejected", "forbidden")


async def test_a_token_is_refused_at_other_endpoints(joining, venue):
    headers = {"Authorization": f"Bearer {token()}"}
    async with httpx2.AsyncClient(transport=venue.transport, base_url="http://localhost", headers=headers) as http:
        for path in ("/v1/orders", "/v1/keys", "/v1/book/ACME", "/v1/node"):
            answer = await http.get(path)
            assert (answer.status_code, answer.json()["code"]) == (401, "unauthenticated")
            assert "only for `raftbook node join`" in answer.json()["detail"]


async def test_a_token_must_be_unexpired_and_signed_by_an_admin_key_for_this_cluster(joining, venue):
    other = key_of(Role.ADMIN, "otherops")
    for unfit in (
        token(ALICE),
        token(other),
        token(cluster="prod"),
        token(ends_in_s=-1),
        token().replace(INVITATION, "00000000000000bb"),
    ):
        assert await code_of(joining(unfit).get("/v1/cluster/invitation")) == "unauthenticated"
    await venue.submit(creation_of(other, "*"))
    await joining(token(other)).get("/v1/cluster/invitation")
    await venue.submit(RevokeKey(other.key_id))
    assert await code_of(joining(token(other)).get("/v1/cluster/invitation")) == "key_revoked"


async def test_an_administrator_needs_no_token(joining):
    client = joining(format_key(ADMIN))
    assert (await client.submit(NODE))["status"] == "accepted"
