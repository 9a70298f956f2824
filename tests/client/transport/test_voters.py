"""The client collects the signatures of a majority, and follows the list of voters."""

import asyncio
from dataclasses import replace

import pytest
from starlette.responses import JSONResponse, PlainTextResponse

from raftbook.errors import NoQuorumError, ProblemError, VotersChangedError, WrongClusterError
from raftbook.notary.notes import Note, Signer
from raftbook.notary.voters import Voters
from raftbook.vocabulary.commands import AddNode, RaiseLevel
from raftbook.vocabulary.types import SIGNING_LEVEL
from tests.support.keyed_venue import ADMIN
from tests.support.signers import signed, voters
from tests.support.signing_cluster import signing_cluster

PATH = "/v1/voters"


@pytest.fixture
async def cluster():
    async with signing_cluster() as cluster:
        yield cluster


def signers_of(note: str) -> tuple[str, ...]:
    return Voters.parse(note).check(Note.parse(note))


def refusing(status: int, code: str) -> JSONResponse:
    return JSONResponse({"type": f"urn:raftbook:{code}", "status": status, "code": code, "detail": "no"}, status)


async def hanging(_scope, receive, _send) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass


def give_new_keys(cluster, *node_ids: str) -> None:
    for node_id in node_ids:
        cluster.nodes[node_id].lose_key()
    cluster.leader.enter_keys()


def forget_handovers(cluster) -> None:
    """As if an older release had changed the voters."""
    for node in cluster.nodes.values():
        node._handover_signer._by_text.clear()


async def test_a_client_with_one_node_url_gets_a_voter_list_signed_by_all_voters(cluster):
    note = await cluster.client().voters()
    verifiers = tuple(node.signer.verifier for node in cluster.nodes.values())
    assert Voters.parse(note) == Voters(cluster.leader.cluster_id, 3, verifiers)
    assert signers_of(note) == ("n1", "n2", "n3")


async def test_a_node_returns_the_voter_list_as_plain_text_with_only_its_own_signature(cluster):
    answer = await cluster.client(url=cluster.urls["n2"]).get(PATH)
    assert answer.headers["content-type"] == "text/plain; charset=utf-8"
    assert Voters.parse(answer.document).signers(Note.parse(answer.document)) == ("n2",)


@pytest.mark.sweep
@pytest.mark.parametrize(
    "fault",
    [
        hanging,
        refusing(404, "not_held"),
        PlainTextResponse("nonsense\n\n— n3 ?\n"),
        PlainTextResponse(signed("another text\n", "n3").format()),
    ],
    ids=["hangs", "refuses", "nonsense", "another text"],
)
async def test_signatures_reach_a_majority_despite_one_faulty_node_of_three(cluster, fault):
    trusted = await cluster.client().voters()
    cluster.instead["n1"][PATH] = fault
    began_at = asyncio.get_running_loop().time()
    assert signers_of(await cluster.client().voters(trusted)) == ("n2", "n3")
    assert signers_of(await cluster.client().signed(PATH, {}, trusted)) == ("n2", "n3")
    assert asyncio.get_running_loop().time() - began_at < 1


async def test_a_forged_signature_does_not_invalidate_the_genuine_signature_of_that_voter(cluster):
    trusted = await cluster.client().voters()
    forged = cluster.nodes["n2"].signer.sign("other\n")._replace(text=Note.parse(trusted).text)
    cluster.instead["n1"][PATH] = PlainTextResponse(forged.format())
    assert signers_of(await cluster.client().signed(PATH, {}, trusted)) == ("n2", "n3")


async def test_a_node_that_forges_a_voter_list_is_outvoted(cluster):
    own = voters("n1", 9, cluster.leader.cluster_id)
    cluster.instead["n1"][PATH] = PlainTextResponse(signed(own.format(), "n1").format())
    assert signers_of(await cluster.client().voters()) == ("n2", "n3")


async def test_a_forged_voter_list_is_not_adopted_while_a_node_still_serves_the_trusted_list(cluster):
    trusted = await cluster.client().voters()
    liar = Signer("n1", b"x" * 32)
    cluster.instead["n1"][PATH] = PlainTextResponse(
        liar.sign(Voters(cluster.leader.cluster_id, 99, (liar.verifier,)).format()).format()
    )
    cluster.instead["n2"][PATH] = refusing(503, "not_caught_up")
    with pytest.raises(NoQuorumError):
        await cluster.client().voters(trusted)


async def test_a_node_reachable_under_two_urls_counts_once_towards_a_signature_quorum(cluster):
    trusted = await cluster.client().voters()
    await cluster.stop("n3")
    cluster.leader.disconnect("n2")
    cluster.instead["n2"][PATH] = cluster.app_of("n1")
    with pytest.raises(
        NoQuorumError, match=f"{cluster.urls['n1']}: it signed; .*{cluster.urls['n3']}: no node answers"
    ):
        await cluster.client().signed(PATH, {}, trusted)


async def test_a_single_answer_with_a_majority_of_signatures_is_enough(cluster):
    trusted = await cluster.client().voters()
    await cluster.close("n2", "n3")
    cluster.instead["n1"][PATH] = PlainTextResponse(trusted)
    assert await cluster.client().voters(trusted) == trusted


async def test_a_signature_request_counts_as_refused_only_if_a_majority_refuses(cluster):
    trusted = await cluster.client().voters()
    await cluster.stop("n3")
    cluster.leader.disconnect("n2")
    cluster.instead["n2"][PATH] = refusing(404, "not_held")
    with pytest.raises(NoQuorumError):
        await cluster.client().signed(PATH, {}, trusted)
    cluster.instead["n1"][PATH] = refusing(404, "not_held")
    with pytest.raises(ProblemError) as refusal:
        await cluster.client().signed(PATH, {}, trusted)
    assert refusal.value.code == "not_held"


async def test_a_new_voter_list_is_trusted_if_a_majority_of_the_trusted_voters_signed_it(cluster):
    client = cluster.client()
    trusted = await client.voters()
    give_new_keys(cluster, "n3")
    forget_handovers(cluster)
    newer = await client.voters(trusted)
    assert Voters.parse(newer).version == 4
    give_new_keys(cluster, "n2")
    forget_handovers(cluster)
    assert Voters.parse(await client.voters(newer)).version == 5
    with pytest.raises(VotersChangedError, match="only n1 signed it"):
        await client.voters(trusted)


@pytest.mark.wide
async def test_a_newer_voter_list_is_not_accepted_while_too_few_trusted_voters_can_sign_it(cluster):
    trusted = await cluster.client().voters()
    give_new_keys(cluster, "n3")
    forget_handovers(cluster)
    await cluster.stop("n2")
    with pytest.raises(NoQuorumError):
        await cluster.client().voters(trusted)


async def test_a_voter_list_of_another_cluster_is_refused(cluster):
    other = replace(Voters.parse(await cluster.client().voters()), cluster_id="a" * 32)
    with pytest.raises(WrongClusterError):
        await cluster.client().voters(other)


async def test_a_voter_that_has_never_run_is_listed_without_a_key(cluster):
    cluster.leader.execute(AddNode("n4", "127.0.0.1:7104", "127.0.0.1:1", is_voter=True))
    listed = Voters.parse(await cluster.client().voters())
    assert (listed.keyless, listed.majority) == (("n4",), 3)


async def test_a_client_cannot_change_the_signing_key_of_a_node(cluster):
    client, address = cluster.client(ADMIN), cluster.urls["n2"].removeprefix("http://")
    before = await client.voters()
    move = {"op": "add_node", "node_id": "n2", "peer_address": "127.0.0.1:7777", "api_address": address}
    refusal = await client.submit({**move, "signing_key": "A" * 43})
    assert refusal["reason"] == "malformed"
    assert "signing_key" in refusal["detail"]
    assert (await client.submit(move))["status"] == "accepted"
    assert await client.voters() == before


async def test_voters_refuse_to_sign_until_the_cluster_is_upgraded():
    async with signing_cluster(is_upgraded=False) as cluster:
        with pytest.raises(ProblemError, match=r"feature level 1, but signatures need 5.*cluster upgrade") as refusal:
            await cluster.client().voters()
        assert refusal.value.code == "feature_not_enabled"
        cluster.leader.execute(RaiseLevel(SIGNING_LEVEL))
        asyncio.get_running_loop().call_later(0.5, cluster.leader.enter_keys)
        assert signers_of(await cluster.client().voters()) == ("n1", "n2", "n3")


async def test_a_single_node_cannot_replay_an_earlier_majority_signed_answer(cluster):
    client = cluster.client()
    trusted = await client.voters()
    cluster.instead["n1"][PATH] = PlainTextResponse(trusted)
    cluster.instead["n2"][PATH] = cluster.instead["n3"][PATH] = refusing(503, "no_quorum")
    with pytest.raises(NoQuorumError):
        await client.signed(PATH, {}, trusted)


async def test_nodes_that_signed_different_texts_are_asked_again(cluster):
    """A checkpoint changes when a block is sealed, which can happen between the answers of two nodes."""
    trusted = await cluster.client().voters()
    await cluster.stop("n3")

    async def once(*request):
        del cluster.instead["n1"][PATH]
        await PlainTextResponse(signed("an earlier text\n", "n1").format())(*request)

    client = cluster.client()
    await client.voters()
    cluster.instead["n1"][PATH] = once
    assert signers_of(await client.signed(PATH, {}, trusted)) == ("n1", "n2")
