"""What requests over HTTP and over WebSockets share."""

from __future__ import annotations

from collections.abc import Mapping

from starlette.types import Scope

from raftbook.desk.access import AccessControl, address_of
from raftbook.desk.feeds.delivery import Delivery
from raftbook.desk.feeds.staleness import StaleNotices
from raftbook.doors.binance.calls import Call, Counts, Request, Signer
from raftbook.doors.binance.keys import Keys
from raftbook.node.service import NodeService
from raftbook.server.formats.media_types import JSON
from raftbook.server.formats.slices import Slices
from raftbook.vocabulary.types import Role


class Backend:
    """The node, and the limits and counts that this API shares with /v1."""

    def __init__(self, service: NodeService, access: AccessControl, slices: Slices, delivery: Delivery) -> None:
        self.service = service
        self.access = access
        self.delivery = delivery
        self.stale_notices = StaleNotices(lambda: service.stale_since, is_silent=True)
        self.keys = Keys(service, access)
        self.weights = Counts(60)
        self.order_counts = Counts(10)
        self.address_requests_per_s = service.config.address_requests_per_s
        """Each answer over /ws-api shows it, and the configuration computes it anew each time."""
        self.slices = slices

    async def answer(
        self, request: Request, given: Mapping[str, str], scope: Scope, signer: Signer | None = None
    ) -> bytes:
        """The answer as JSON. Raises BinanceError or RaftbookError."""
        if signer is not None:
            signer.caller.keep_in(scope)  # For the log.
        call = Call(self.service, self.slices, address_of(scope), request.read(given), self.order_counts, signer)
        document = await request.handle(call)
        if signer is not None and request.role is Role.READ:
            signer.caller.check_current()  # The key may have been revoked while the request waited.
        return await self.slices.encoded(document, JSON)
