"""`raftbook cluster remove-node` says "removed" only when the node may be switched off."""

import asyncio

import httpx2
import pytest

from cli.display.errors import ExitCode
from raftbook.cluster.node.cluster_view import ClusterView
from raftbook.serving.process.node_app import NodeApp
from tests.support.memory_node import MemoryNode, make_config
from tests.support.server import free_listener, serve, url_of

NEXT_VOTE = "n2 loses its vote when more of the voters answer"


@pytest.fixture
async def node(raftbook, monkeypatch):
    """n1 of two nodes. The API of n2 does not answer, and the test decides when n2 has lost its vote."""
    monkeypatch.setattr(ClusterView, "voters", ("n1", "n2"))
    monkeypatch.setattr(ClusterView, "next_vote", NEXT_VOTE)
    listener = free_listener()
    service = MemoryNode(make_config(url_of(listener).removeprefix("http://"), "127.0.0.1:9"))
    async with serve(NodeApp(service), listener) as url:

        async def remove(*options):
            arguments = ("cluster", "remove-node", "n2", "--url", url, "--wait", "0.1", "-o", "table", *options)
            return await asyncio.to_thread(raftbook, *arguments)

        yield service, remove


async def test_a_node_is_reported_as_removed_only_after_it_has_lost_its_vote(node, monkeypatch):
    _, remove = node
    waiting = await remove()
    assert (waiting.exit_code, waiting.stdout) == (ExitCode.OUTCOME_UNKNOWN, "")
    assert NEXT_VOTE in " ".join(waiting.stderr.split())
    monkeypatch.setattr(ClusterView, "voters", ("n1",))
    removed = await remove()
    assert (removed.exit_code, removed.stdout) == (0, "n2 is removed. You can switch it off.\n")
    assert "cancel_on_disconnect" in removed.stderr


async def test_removing_the_node_that_may_hold_the_only_full_history_needs_a_flag(node, monkeypatch):
    service, remove = node
    monkeypatch.setattr(ClusterView, "voters", ("n1",))
    service.history.store.cut(0)
    service.restore_from_itself()
    refused = await remove()
    assert refused.exit_code == ExitCode.FAILED
    assert "--accept-history-loss" in refused.stderr
    assert "n2 does not answer. Start it" in " ".join(refused.stderr.split())
    assert service.state.exchange.nodes["n2"].removed_at is None
    assert (await remove("--accept-history-loss")).exit_code == 0
    assert service.state.exchange.nodes["n2"].removed_at is not None


@pytest.mark.parametrize("leaving", ["n1", "n2"], ids=["the node itself", "at a node with a gap"])
async def test_the_api_refuses_a_removal_that_may_lose_history_unless_that_is_accepted(leaving):
    service = MemoryNode(make_config("127.0.0.1:8101", "127.0.0.1:8102", "127.0.0.1:8103"))
    if leaving == "n2":
        service.history.store.cut(0)
        service.restore_from_itself()
    async with serve(NodeApp(service)) as url, httpx2.AsyncClient(base_url=url, trust_env=False) as http:
        for query in "", "?accept_history_loss=false":
            refused = await http.delete(f"/v1/cluster/nodes/{leaving}{query}")
            assert (refused.status_code, "only copy" in refused.text) == (400, True)
        assert "only copy" in (await http.post("/v1/commands", json=[{"op": "remove_node", "node_id": leaving}])).text
        assert service.state.exchange.nodes[leaving].removed_at is None
        assert (await http.delete(f"/v1/cluster/nodes/{leaving}?accept_history_loss=true")).status_code == 200


async def test_through_a_proxy_verify_and_remove_node_say_they_need_direct_access(raftbook, monkeypatch):
    monkeypatch.setattr(ClusterView, "voters", ("n1",))
    monkeypatch.setattr(ClusterView, "next_vote", NEXT_VOTE)
    service = MemoryNode(make_config("127.0.0.1:8", "127.0.0.1:9"))
    async with serve(NodeApp(service), free_listener()) as public_url:

        async def run(*arguments):
            return await asyncio.to_thread(raftbook, *arguments, "--url", public_url, "-o", "table")

        for command in ("verify",), ("cluster", "remove-node", "n2"):
            refused = await run(*command)
            assert refused.exit_code == ExitCode.FAILED
            assert "a machine that reaches the nodes" in " ".join(refused.stderr.split())
        removed = await run("cluster", "remove-node", "n2", "--accept-history-loss", "--wait", "1")
        assert (removed.exit_code, removed.stdout) == (0, "n2 is removed. You can switch it off.\n")


async def test_verify_fails_while_a_node_is_down_unless_missing_nodes_are_allowed(raftbook):
    listeners = [free_listener() for _ in range(3)]
    nodes = MemoryNode(make_config(*(url_of(one).removeprefix("http://") for one in listeners))).cluster_nodes
    listeners[2].close()
    async with serve(NodeApp(nodes["n1"]), listeners[0]) as url, serve(NodeApp(nodes["n2"]), listeners[1]):
        strict, lenient = [
            await asyncio.to_thread(raftbook, "verify", "--url", url, *more) for more in ((), ("--allow-missing",))
        ]
    assert (strict.exit_code, strict.json["agree"], strict.json["missing"]) == (ExitCode.FAILED, False, ["n3"])
    assert "--allow-missing" in strict.stderr
    assert (lenient.exit_code, lenient.json["agree"], lenient.json["missing"]) == (0, True, ["n3"])
