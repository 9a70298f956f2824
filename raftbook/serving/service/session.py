"""The base class for the WebSocket sessions of all interfaces."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Final

from raftbook.formats.json import Json
from raftbook.serving.server.conversation import POLICY_VIOLATION, Socket
from raftbook.serving.server.formats.frames import Encoding
from raftbook.serving.service.exchange_service import CommandChannel, ExchangeService
from raftbook.serving.service.feeds.outlet import Outlet

MAX_MALFORMED_IN_A_ROW: Final = 16


class SerialConversation(ABC):
    """A Conversation (server/conversation.py) that handles a client's messages one at a time."""

    _channel: CommandChannel
    """Each interface's subclass creates the channel."""

    def __init__(self, service: ExchangeService, socket: Socket) -> None:
        self._socket = socket
        self._outlet = Outlet(socket, service.limits.subscriber_backlog_bytes)
        self._malformed_in_a_row = 0

    @abstractmethod
    def _take(self, message: bytes, encoding: Encoding, /) -> None:
        """Handles one message, or starts handling it."""

    @abstractmethod
    def _farewell(self) -> Json:
        """Returns the last message that the client gets before the node shuts down."""

    @property
    def is_busy(self) -> bool:
        return self._channel.outstanding > 0

    def take(self, messages: Sequence[bytes], is_text: bool) -> int:
        for taken, message in enumerate(messages, 1):
            self._take(message, Encoding.JSON if is_text else Encoding.CBOR)
            if not self._socket.is_listening:
                return taken
        return len(messages)

    def leave(self) -> None:
        self._outlet.say(self._farewell())

    async def closed(self) -> None:
        await self._channel.close()

    def _count_malformed(self) -> None:
        """Counts a malformed frame, and closes the connection after too many in a row."""
        self._malformed_in_a_row += 1
        if self._malformed_in_a_row == MAX_MALFORMED_IN_A_ROW:
            self._socket.end(POLICY_VIOLATION, f"{MAX_MALFORMED_IN_A_ROW} malformed frames in a row")
