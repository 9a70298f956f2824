# Compiled with mypyc.
"""Holds Raft messages back until the log records that they depend on are on disk.

Acknowledgements, votes and requests for votes are promises that a member must keep even after a loss of power. So each
waits until the write-ahead log is durable up to the position that it had when the message was created.
"""

from collections import deque

from raftbook.cluster.replication.network.messages import AppendReply, Message, PeerTransport
from raftbook.cluster.replication.storage.write_ahead_log import WriteAheadLog


class Outbox:
    """Messages that wait for the disk, released in the order in which they were made."""

    def __init__(self, wal: WriteAheadLog, transport: PeerTransport) -> None:
        self._wal = wal
        self._transport = transport
        self._held: deque[tuple[int, str, Message]] = deque()

    def send(self, peer: str, message: Message) -> None:
        """Send `message` once the current contents of the write-ahead log are on disk."""
        position = self._wal.position
        if self._wal.durable_position >= position:
            self._transport.send(peer, message)
            return
        if self._held:
            # Merge repeated acknowledgements. Heartbeats go on while a disk stalls, and their answers must not pile up.
            held_position, held_peer, held = self._held[-1]
            if (held_position, held_peer) == (position, peer) and _says_no_less(message, held):
                self._held.pop()
        self._held.append((position, peer, message))

    def release(self) -> None:
        """Sends the messages whose log position is now on disk. A peer gets only its highest acknowledgement."""
        due: list[tuple[str, Message]] = []
        furthest: dict[tuple[str, int], int] = {}
        while self._held and self._held[0][0] <= self._wal.durable_position:
            _position, peer, message = self._held.popleft()
            due.append((peer, message))
            if isinstance(message, AppendReply) and message.success:
                key = (peer, message.term)
                furthest[key] = max(message.match_index, furthest.get(key, 0))
        for peer, message in due:
            if isinstance(message, AppendReply) and message.success:
                # Send only the highest acknowledgement. That may not be the latest: a heartbeat can match at a lower
                # index than earlier appends.
                if furthest.get((peer, message.term)) != message.match_index:
                    continue
                del furthest[peer, message.term]
            self._transport.send(peer, message)

    def forget(self, peer: str) -> None:
        self._held = deque([held for held in self._held if held[1] != peer])


def _says_no_less(message: Message, held: Message) -> bool:
    """Whether `message` is an acknowledgement that supersedes `held`."""
    return (
        isinstance(message, AppendReply)
        and isinstance(held, AppendReply)
        and message.success
        and held.success
        and (message.term, message.is_trusted) == (held.term, held.is_trusted)
        and message.match_index >= held.match_index
    )
