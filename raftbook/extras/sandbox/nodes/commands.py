"""Applies faults to the commands on raftbook's own WebSocket. Each counts as a `POST /v1/commands`."""

import asyncio
from collections import deque
from collections.abc import Sequence
from typing import Final

from raftbook.extras.sandbox.faults import Fault, Visitor
from raftbook.extras.sandbox.nodes.answers import REFUSING, problem_for
from raftbook.extras.sandbox.nodes.conversation import FaultySocket, Setting
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.exchange_service import Client
from raftbook.serving.service.on_node import NodeChannel, NodeExchangeService
from raftbook.serving.service.request import CommandRequest, refused

_VISITOR: Final = Visitor("/v1/commands", "POST", is_signed=False, is_for_binance=False)


class FaultyService(NodeExchangeService):
    def open_channel(self, caller: Caller, client: Client) -> NodeChannel:
        if isinstance(socket := client.outlet.socket, FaultySocket) and socket.setting.has_own_commands:
            return _FaultyChannel(self, caller, client, socket.setting)
        return super().open_channel(caller, client)


class _FaultyChannel(NodeChannel):
    def __init__(self, service: FaultyService, caller: Caller, client: Client, setting: Setting) -> None:
        super().__init__(service, setting.service, caller, client._replace(answer=self._answer))
        self._setting, self._send_answers = setting, client.answer
        self._waiting: deque[CommandRequest] = deque()
        """The commands whose fault is not known yet, in their order."""
        self._meeting: asyncio.Task[None] | None = None
        self._faults: dict[CommandRequest, Fault] = {}

    @property
    def outstanding(self) -> int:
        return super().outstanding + len(self._waiting)

    def _enter(self, requests: Sequence[CommandRequest]) -> None:
        if not self._waiting:
            if not self._setting.has_faults():
                super()._enter(requests)
                return
            self._meeting = asyncio.create_task(self._meet_faults())
        self._waiting += requests

    async def _meet_faults(self) -> None:
        while self._waiting:
            request = self._waiting[0]
            try:
                if (fault := await self._setting.fault_of(_VISITOR)) is not None:
                    if fault.kind in REFUSING:
                        raise problem_for(fault)  # noqa: TRY301
                    self._faults[request] = fault
                super()._enter([request])
            except Exception as error:  # noqa: BLE001 (it is the answer)
                self._send_answers(refused([request], error))
            self._waiting.popleft()

    def _answer(self, requests: Sequence[CommandRequest]) -> None:
        now = []
        for request in requests:
            fault = self._faults.pop(request, None)
            if fault is not None and fault.kind == "lost_answer":
                request.report, request.problem = None, problem_for(fault)
            if fault is not None and fault.kind == "delay":
                asyncio.get_running_loop().call_later(fault.seconds or 0, self._send_answers, [request])
            else:
                now.append(request)
        self._send_answers(now)

    async def _finish(self) -> None:
        if self._meeting is not None:
            await self._meeting
        await super()._finish()
        del self._send_answers  # It refers to the connection, which refers to this channel.
