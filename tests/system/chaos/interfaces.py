"""The adapters with which chaos trades through the other interfaces."""

import asyncio
import time
from collections.abc import Mapping
from typing import Any, Final, Literal

import httpx2

from raftbook.client import RaftbookClient, Session
from raftbook.client.sending.sender import DEFAULT_WAIT_S
from raftbook.errors import ProblemError
from raftbook.extras.fix.codec import kinds, orders, tags
from raftbook.extras.fix.codec.codec import Message, Outgoing, outgoing
from raftbook.extras.local_cluster.interfaces import (
    NO_ANSWER,
    TIMEOUT_S,
    WAIT_S,
    HttpInterface,
    Interface,
    note_failure,
)
from raftbook.extras.local_cluster.ledger import Attempt, DefiniteAnswer, Ledger
from raftbook.extras.local_cluster.local_cluster import LocalCluster
from raftbook.formats.json import command_to_json
from raftbook.vocabulary.commands import CancelOrder, Command, NewOrder
from tests.system.chaos.fix_client import FixClient


class StreamInterface(Interface):
    """/v1/stream, through a session of the client library. It stays at a node until that fails, and then moves on."""

    chooses_nodes = True

    def __init__(
        self,
        cluster: LocalCluster,
        ledger: Ledger,
        encoding: Literal["json", "cbor"] = "json",
        least_wait_s: float = DEFAULT_WAIT_S,
    ) -> None:
        super().__init__(cluster, ledger)
        self._least_wait_s = least_wait_s
        self._encoding = encoding
        self._client: RaftbookClient | None = None
        self.session: Session | None = None

    async def _send(self, node_id: str, commands: list[Command], attempts: list[Attempt], wait_s: float) -> None:
        try:
            session = self.session or await self._open(node_id)
        except NO_ANSWER as error:
            note_failure(attempts, error)
        else:

            async def submit(command: Command, attempt: Attempt) -> None:
                try:
                    self.ledger.reported(attempt, await session.submit(command, wait_s=max(wait_s, self._least_wait_s)))
                except NO_ANSWER as error:
                    note_failure([attempt], error)

            await asyncio.gather(*map(submit, commands, attempts, strict=False))
        if any(attempt.answer is None for attempt in attempts):
            await self.aclose()  # The nodes that it knows may have left the cluster.

    async def _open(self, node_id: str) -> Session:
        cluster = self.cluster
        urls = [cluster.url(node_id), *(url for other, url in cluster.urls.items() if other != node_id)]
        ca_file = cluster.config.security.ca_file
        self._client = RaftbookClient(
            urls, timeout_s=TIMEOUT_S, ca_file=ca_file, encoding=self._encoding, prefer_leader=False
        )
        self.session = await self._client.session().__aenter__()
        return self.session

    async def aclose(self) -> None:
        session, client, self.session, self._client = self.session, self._client, None, None
        try:
            if session is not None:
                await session.__aexit__(asyncio.CancelledError)  # Does not wait for answers.
        finally:
            if client is not None:
                await client.aclose()


class BinanceInterface(Interface):
    """Binance's API over HTTP, for limit orders and cancels. It follows the table in docs/binance/failures.md.

    The cluster needs `[binance] enabled`, and no keys. `symbol` is an instrument with assets.
    """

    takes_not_after = False
    NOT_TAKEN: Final = (-1001, -1003)
    PERHAPS_TAKEN: Final = -1007
    LATE: Final = -1021
    REJECTED: Final = (-2010, -2011)
    ENTERED_BEFORE: Final = "Duplicate order sent."

    def __init__(self, cluster: LocalCluster, ledger: Ledger) -> None:
        super().__init__(cluster, ledger)
        self._http = cluster.http_client()
        self._ahead_ms = 0
        """How far the clock of the exchange is ahead of ours."""

    async def _send(self, node_id: str, commands: list[Command], attempts: list[Attempt], wait_s: float) -> None:
        url = f"{self.cluster.url(node_id)}/api/v3"

        async def submit(command: Command, attempt: Attempt) -> None:
            try:
                await self._request(url, command, attempt, wait_s + TIMEOUT_S)
            except httpx2.TransportError:
                return  # The outcome stays unknown.

        await asyncio.gather(*map(submit, commands, attempts, strict=False))

    async def _request(self, url: str, command: Command, attempt: Attempt, timeout_s: float) -> None:
        command = _order_or_cancel(command)
        symbol = self.cluster.config.instruments[0].symbol
        signed: dict[str, Any] = {"symbol": symbol, "timestamp": _now_ms() + self._ahead_ms, "signature": "any"}
        response = await self._http.request(
            "POST" if isinstance(command, NewOrder) else "DELETE",
            f"{url}/order",
            params={**_in_binances_words(command), **signed},
            headers={"X-MBX-APIKEY": command.account},
            timeout=timeout_s,
        )
        document = response.json()
        if response.is_success:
            self.ledger.answered(attempt, DefiniteAnswer(True, document["orderId"], document["executedQty"]))
        elif document["msg"] == self.ENTERED_BEFORE:
            self.ledger.answered(attempt, DefiniteAnswer(True, None, None, is_duplicate=True))
        elif document["code"] in self.REJECTED:
            self.ledger.answered(attempt, DefiniteAnswer(False, None, None))
        elif document["code"] in self.NOT_TAKEN:
            attempt.outcome = "refused"
        elif document["code"] == self.LATE:
            if (clock := await self._http.get(f"{url}/time", timeout=timeout_s)).is_success:
                self._ahead_ms = clock.json()["serverTime"] - _now_ms()
        elif document["code"] != self.PERHAPS_TAKEN:
            raise ProblemError(response.status_code, str(document["code"]), f"{url}: {document['msg']} ({command})")

    async def aclose(self) -> None:
        await self._http.aclose()


def _now_ms() -> int:
    return time.time_ns() // 10**6


def _in_binances_words(command: NewOrder | CancelOrder) -> dict[str, Any]:
    if isinstance(command, CancelOrder):
        return {"origClientOrderId": command.client_order_id}
    fields = command_to_json(command)
    limit = {"type": "LIMIT", "timeInForce": command.time_in_force.label.upper()}
    return {
        **({"type": "LIMIT_MAKER"} if command.post_only else limit),
        "side": command.side.label.upper(),
        "price": fields["price"],
        "quantity": fields["quantity"],
        "newClientOrderId": command.client_order_id,
        "newOrderRespType": "RESULT",
    }


class FixAcceptor(Interface):
    """A FIX trading session, for limit orders and cancels of one account. It stays at a node until that fails.

    It sends each command once, and leaves the rest to the session. So only the first attempt gets the answer. Later
    ones count as refused, and the log may have only one copy. The cluster needs `enable_fix`, and no keys or TLS.
    """

    takes_not_after = False
    chooses_nodes = True
    TEST_EVERY: Final = 25
    """A TestRequest follows each request whose number is a multiple of this. So heartbeats come between reports."""

    def __init__(self, cluster: LocalCluster, ledger: Ledger) -> None:
        super().__init__(cluster, ledger)
        self._client: FixClient | None = None
        self._unanswered: dict[int, tuple[Command, Attempt]] = {}
        """By MsgSeqNum."""

    async def _send(self, node_id: str, commands: list[Command], attempts: list[Attempt], wait_s: float) -> None:
        client = self._client or self._new_client(_order_or_cancel(commands[0]).account)
        for attempt in attempts:
            attempt.outcome = "refused"
        sent = {command for command, _ in self._unanswered.values()}
        if not await self._log_on(client, node_id, wait_s):
            return
        for command, attempt in zip(map(_order_or_cancel, commands), attempts, strict=True):
            if command not in sent:
                number = client.request(*_in_fix_words(command))
                self._unanswered[number], attempt.outcome = (command, attempt), "unknown"
                if number % self.TEST_EVERY == 0:
                    client.send(outgoing(kinds.TEST_REQUEST, (tags.TEST_REQ_ID, number)))
        await client.wait_for_answers(wait_s + TIMEOUT_S)

    def _new_client(self, account: str) -> FixClient:
        self._client = FixClient(account, self.cluster.config.fix.comp_id, self._answered)
        self.ledger.fix_reports[account] = self._client.reports
        return self._client

    async def _log_on(self, client: FixClient, node_id: str, wait_s: float) -> bool:
        if not client.is_logged_on:
            address = self.cluster.config.fix_address(node_id)
            assert address is not None, "call `enable_fix` before the cluster starts"
            await client.log_on(address.host, address.port, wait_s + TIMEOUT_S)
        return client.is_logged_on

    def _answered(self, number: int, message: Message) -> None:
        _, attempt = self._unanswered.pop(number)
        if message.kind == kinds.REJECT:
            attempt.outcome = "refused"
        elif message.kind == kinds.ORDER_CANCEL_REJECT or message.has(tags.ORD_REJ_REASON):
            self.ledger.answered(attempt, DefiniteAnswer(False, None, None))
        else:  # The fills of a new order follow in reports of their own.
            log_index = int(message.text(tags.EXEC_ID).partition("-")[0])
            self.ledger.answered(attempt, DefiniteAnswer(True, message.whole(tags.ORDER_ID), None, log_index=log_index))

    async def aclose(self) -> None:
        """Logs out, at another node if need be. Otherwise the cluster would log the end of the connection later."""
        client, self._client = self._client, None
        if client is None:
            return
        try:
            for node_id in 2 * self.cluster.node_ids:
                if await self._log_on(client, node_id, WAIT_S) and await client.log_out(WAIT_S + TIMEOUT_S):
                    return
        finally:
            client.hang_up()


def _order_or_cancel(command: Command) -> NewOrder | CancelOrder:
    assert isinstance(command, NewOrder | CancelOrder), "this interface takes only orders and cancels"
    return command


def _in_fix_words(command: NewOrder | CancelOrder) -> tuple[str, Outgoing]:
    """The ClOrdID and the message."""
    if isinstance(command, CancelOrder):
        name = f"cancel-{command.client_order_id}"
        names = (tags.CL_ORD_ID, name), (tags.ORIG_CL_ORD_ID, command.client_order_id)
        return name, outgoing(kinds.ORDER_CANCEL_REQUEST, *names)
    fields = command_to_json(command)
    return command.client_order_id, outgoing(
        kinds.NEW_ORDER_SINGLE,
        (tags.CL_ORD_ID, command.client_order_id),
        (tags.SYMBOL, command.symbol),
        (tags.SIDE, _value_for(command.side, orders.SIDES)),
        (tags.ORD_TYPE, _value_for(command.order_type, orders.ORDER_TYPES)),
        (tags.TIME_IN_FORCE, _value_for(command.time_in_force, orders.TIMES_IN_FORCE)),
        (tags.PRICE, str(fields["price"])),
        (tags.ORDER_QTY, str(fields["quantity"])),
        (tags.EXEC_INST, orders.POST_ONLY if command.post_only else None),
    )


def _value_for(meaning: object, meanings: Mapping[str, object]) -> str:
    return next(value for value, other in meanings.items() if other is meaning)


INTERFACES: Final[Mapping[str, type[Interface]]] = {
    "http": HttpInterface,
    "stream": StreamInterface,
    "binance": BinanceInterface,
    "fix": FixAcceptor,
}
