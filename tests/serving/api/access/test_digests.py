"""Digests and checksums cover private events, so only keys for all accounts see them."""

import asyncio
import re

import pytest
from textual.widgets import Static

from cli.commands.operating.verify import advice_after
from cli.display.render import DIGESTS_HIDDEN, clusters_view
from cli.extras.top.app import TopApp
from cli.extras.top.source import Source
from raftbook.client import RaftbookClient
from raftbook.client.verification import NodeDigests, judge
from raftbook.security.signing import format_key
from raftbook.vocabulary.types import Role
from tests.support.api_keys import creation_of, key_of
from tests.support.keyed_venue import ADMIN, ALICE, BOTH, READER, assert_refused

AUDITOR = key_of(Role.READ, "auditor1")
ASKING = ("/v1/node?digest_at=1", "/v1/node?state_digest=true", "/v1/history?checksum_from=1")


def client_with(key, venue) -> RaftbookClient:
    return RaftbookClient("http://127.0.0.1:8101", api_key=format_key(key), transport=venue.transport)


@pytest.mark.parametrize("key", [READER, ALICE, BOTH], ids=lambda key: key.key_id)
async def test_a_key_limited_to_some_accounts_gets_node_status_without_digests(venue, key):
    async with venue.client(key) as http:
        for path in ASKING:
            assert_refused(await http.get(path), 403, "forbidden")
        node, cluster, history = [(await http.get(f"/v1/{name}")).json() for name in ("node", "cluster", "history")]
    assert (node["digest"], node["role"]) == (None, "leader")
    assert (cluster["nodes"][0]["digest"], cluster["digests_hidden"], cluster["leader"]) == (None, True, "n1")
    assert history["gaps"] == []


@pytest.mark.wide
async def test_no_read_shows_a_digest_to_a_key_for_some_accounts(venue):
    async with venue.unchecked_client(ALICE) as http:
        paths = (await http.get("/openapi.json")).json()["paths"]
        answers = [await http.get(path) for path, methods in paths.items() if "get" in methods and "{" not in path]
    assert sum(answer.is_success for answer in answers) > 10
    for answer in answers:
        assert not re.search("[0-9a-f]{64}", f"{answer.headers.items()} {answer.text}"), answer.url


async def test_a_read_key_for_all_accounts_sees_digests_and_verifies(venue):
    await venue.submit(creation_of(AUDITOR, "*"))
    async with venue.client(AUDITOR) as http, client_with(AUDITOR, venue) as client:
        assert [(await http.get(path)).status_code for path in ASKING] == [200] * 3
        assert (await client.node())["digest"] == venue.service.state.chain_digest.hex()
        assert "digests_hidden" not in await client.cluster()
        assert (await client.verify()).agree


async def test_verify_with_a_restricted_key_compares_nothing_and_names_the_key_it_needs(venue):
    async with client_with(ALICE, venue) as client:
        verification = await client.verify()
    assert not verification.agree
    (sentence,) = advice_after(verification)
    assert sentence.startswith("not compared: digests and checksums are shown only to keys for all accounts")


def test_verify_does_not_report_agreement_if_one_node_withholds_its_digest():
    older = [NodeDigests(node_id, "url", 9, "same") for node_id in ("n1", "n2")]
    assert not judge(9, [*older, NodeDigests("n3", "url", problem="no", problem_code="forbidden")]).agree


@pytest.mark.parametrize("key", [ALICE, ADMIN], ids=lambda key: key.key_id)
async def test_cluster_status_says_why_it_has_no_digests(venue, key):
    async with client_with(key, venue) as client:
        (view,) = clusters_view(await client.cluster()).renderables
    assert (DIGESTS_HIDDEN in view.renderables) == (key is ALICE)


@pytest.mark.real_loop
async def test_top_says_why_it_has_no_digests(venue):
    async with client_with(ALICE, venue) as client:
        top = TopApp(Source(client), interval_s=0.02)
        async with top.run_test(size=(150, 50)) as pilot, asyncio.timeout(20):
            while not any(DIGESTS_HIDDEN in str(line.render()) for line in top.query(Static)):
                await pilot.pause(0.01)
