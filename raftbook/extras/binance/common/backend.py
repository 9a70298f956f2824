# Compiled with mypyc.
"""What requests over HTTP and over WebSockets share."""

import asyncio
from collections.abc import AsyncGenerator
from weakref import WeakValueDictionary

from raftbook.extras.binance.common.calls import Call, Request, Signer, Submit, rules_of
from raftbook.extras.binance.common.decimals import decimals_in, with_decimals
from raftbook.extras.binance.common.forms import check_forms
from raftbook.extras.binance.common.keys import Signatures
from raftbook.extras.binance.common.rate_limits import RateLimits
from raftbook.extras.binance.common.time_unit import in_microseconds
from raftbook.serving.server.formats.long_lists import has_parts, sliced_pieces
from raftbook.serving.server.formats.media_types import JSON
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.vocabulary.types import Role


class Backend:
    """Runs the Binance API's requests. `service` is the node's service for commands and reads, which all APIs share."""

    def __init__(self, service: NodeExchangeService, limits: RateLimits) -> None:
        self.exchange_service = service
        self.reads = service.reads
        self.keys = Signatures(service)
        self.limits = limits
        self.rules = rules_of(service.reads)
        self._account_locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    def call(self, request: Request, given: dict[str, str], caller: Caller, signer: Signer | None) -> Call:
        if self.rules is not None:
            check_forms(request, given, self.rules, decimals_in(self.reads.state))
        return Call(self.exchange_service, caller, request.read(given), self.limits, signer)

    async def answer(
        self,
        request: Request,
        given: dict[str, str],
        caller: Caller,
        signer: Signer | None,
        submit: Submit | None = None,
        *,
        has_microseconds: bool,
    ) -> list[bytes] | AsyncGenerator[bytes]:
        """Runs the request and returns its JSON in pieces, lazily if large. Raises BinanceError or RaftbookError."""
        call = self.call(request, given, caller, signer)
        call.submit = submit
        document = await (request.handle(call) if self.rules is None else self._handle_by_rules(request, call))
        self.limits.count_success(request.name)
        if has_microseconds:
            document = in_microseconds(document)
        if request.role is not Role.TRADE and has_parts(document):
            return sliced_pieces(document, JSON, self.exchange_service.slices)
        return await self.exchange_service.encoded(caller, document, JSON)

    async def _handle_by_rules(self, request: Request, call: Call) -> object:
        """Runs a handler under `[binance] exchange_info`. Locks the account, so that filters see its earlier orders."""
        if request.role is Role.TRADE:
            async with self._account_locks.setdefault(call.known_signer.account, asyncio.Lock()):
                document = await request.handle(call)
        else:
            document = await request.handle(call)
        return with_decimals(document, decimals_in(self.reads.state))
