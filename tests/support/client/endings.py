"""A connection that ends as a test says."""

import asyncio

from raftbook.client.transport.stream_connection import StreamEndedError


class Connection:
    """Says what is put into `incoming`; an exception there is raised."""

    owning_loop = None
    pieces = 0
    is_binary = False
    message_bytes = 0
    accepts_guard = True

    def stay(self):
        """It follows no proxy anyway."""

    def __init__(self, *messages):
        self.url = "http://n1"
        self.sent = []
        self.has_sent = asyncio.Event()
        self.incoming = asyncio.Queue()
        for message in messages:
            self.incoming.put_nowait(message)

    async def send(self, document):
        self.sent.append(document)
        self.has_sent.set()
        if self.accepts_guard and isinstance(document, dict) and document.get("op") == "cancel_on_disconnect":
            self.incoming.put_nowait({"type": "cancel_on_disconnect", "account": document["account"]})

    async def send_all(self, documents):
        for document in documents:
            await self.send(document)

    async def receive(self):
        message = await self.incoming.get()
        if isinstance(message, Exception):
            raise message
        if isinstance(message, float):
            await asyncio.sleep(message)
            raise StreamEndedError("gone")
        return message

    async def close(self):
        pass

    def abort(self):
        self.incoming.put_nowait(StreamEndedError("aborted"))
