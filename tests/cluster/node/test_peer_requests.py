"""A request to a peer ends with its own reply, or with an error that says whether it was sent."""

import asyncio

import pytest

from raftbook.cluster.node.peer_requests import PeerRequests
from raftbook.cluster.replication.network.messages import ReferencesReply, TransferReply, TransferRequest


async def ask(requests: PeerRequests, peer: str, timeout_s: float | None = None) -> asyncio.Task[TransferReply]:
    work = requests.ask(peer, lambda number: TransferRequest(number, 1, None), TransferReply, timeout_s)
    return asyncio.Task(work, loop=asyncio.get_running_loop(), eager_start=True)


async def test_a_request_gets_only_the_first_reply_with_its_peer_kind_and_id():
    requests = PeerRequests(lambda *_: True)
    asking = await ask(requests, "n2")
    requests.answered("n3", TransferReply(1, None, "another peer"))
    requests.answered("n2", ReferencesReply(1, b"another kind"))
    requests.answered("n2", TransferReply(2, None, "another id"))
    requests.answered("n2", TransferReply(1, "n3", ""))
    requests.answered("n2", TransferReply(1, None, "a second reply"))
    requests.disconnected("n2")
    assert await asking == TransferReply(1, "n3", "")


async def test_a_lost_connection_ends_only_the_requests_to_that_peer():
    requests = PeerRequests(lambda *_: True)
    lost, kept = await ask(requests, "n2"), await ask(requests, "n3")
    requests.disconnected("n2")
    with pytest.raises(TimeoutError):
        await lost
    requests.answered("n3", TransferReply(2, "n1", ""))
    assert (await kept).successor == "n1"


@pytest.mark.parametrize(("is_sent", "error"), [(False, ConnectionError), (True, TimeoutError)])
async def test_a_failed_request_says_whether_it_was_sent_and_leaves_nothing_behind(is_sent, error):
    requests = PeerRequests(lambda *_: is_sent)
    with pytest.raises(error):
        await (await ask(requests, "n2", 0.001))
    assert not requests._waiting
