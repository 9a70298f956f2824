"""What requests over HTTP and over WebSockets share."""

from __future__ import annotations

from raftbook.desk.caller import Caller
from raftbook.desk.node_desk import NodeDesk
from raftbook.doors.binance.common.calls import Call, Counts, Request, Signer, Submit
from raftbook.doors.binance.common.keys import Signatures
from raftbook.server.formats.media_types import JSON


class Backend:
    """The node's desk, and the counts that only this API has."""

    def __init__(self, desk: NodeDesk) -> None:
        self.desk = desk
        self.reads = desk.reads
        self.keys = Signatures(desk)
        self.weights = Counts(60, desk.clock)
        self.order_counts = Counts(10, desk.clock)
        self.address_requests_per_s = desk.reads.config.address_requests_per_s
        """Each answer over /ws-api shows it, and the configuration computes it anew each time."""

    def call(self, request: Request, given: dict[str, str], caller: Caller, signer: Signer | None) -> Call:
        return Call(self.desk, caller, request.read(given), self.order_counts, signer)

    async def answer(
        self,
        request: Request,
        given: dict[str, str],
        caller: Caller,
        signer: Signer | None,
        submit: Submit | None = None,
    ) -> bytes:
        """The answer as JSON. Raises BinanceError or RaftbookError."""
        call = self.call(request, given, caller, signer)
        call.submit = submit
        document = await request.handle(call)
        return await self.desk.encoded(caller, document, JSON)
