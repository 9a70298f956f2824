"""Sends requests to peers, and matches their replies."""

import asyncio
from collections.abc import Callable
from itertools import count
from typing import Any

from raftbook.cluster.replication.network.messages import Message, ReferencesReply, SigningReply, TransferReply

type Reply = ReferencesReply | SigningReply | TransferReply


class PeerRequests:
    """The requests of this node that wait for a reply. Use it only on the node's event loop."""

    def __init__(self, send: Callable[[str, Message], bool] = lambda _peer, _message: False) -> None:
        self.send = send
        self._ids = count(1)
        self._waiting: dict[tuple[str, type, int], asyncio.Future[Any]] = {}

    async def ask[ReplyT: Reply](
        self, peer: str, request_of: Callable[[int], Message], kind: type[ReplyT], timeout_s: float | None = None
    ) -> ReplyT:
        """Sends the request that `request_of` builds from a new id, and returns the peer's reply.

        Raises:
            ConnectionError: the request was not sent.
            TimeoutError: no reply came before the time limit or the end of the connection. The peer may have acted.
        """
        request_id = next(self._ids)
        if not self.send(peer, request_of(request_id)):
            raise ConnectionError(peer)
        waiting = self._waiting[peer, kind, request_id] = asyncio.get_running_loop().create_future()
        try:
            reply: ReplyT | None = await asyncio.wait_for(waiting, timeout_s)
        finally:
            del self._waiting[peer, kind, request_id]
        if reply is None:
            raise TimeoutError(peer)
        return reply

    def answered(self, peer: str, reply: Reply) -> None:
        waiting = self._waiting.get((peer, type(reply), reply.request_id))
        if waiting is not None and not waiting.done():
            waiting.set_result(reply)

    def disconnected(self, peer: str) -> None:
        for (asked, _, _), waiting in self._waiting.items():
            if asked == peer and not waiting.done():
                waiting.set_result(None)
