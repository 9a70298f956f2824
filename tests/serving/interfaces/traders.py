"""The same few actions at each interface. An outcome has raftbook's own words, whatever the interface calls it."""

import asyncio
from contextlib import asynccontextmanager, suppress
from typing import TYPE_CHECKING

import cbor2
import httpx2
from websockets.exceptions import ConnectionClosed

from raftbook.client.transport.binary import AnswerReader
from raftbook.formats.binary import SUBPROTOCOL
from raftbook.formats.json import command_from_fields
from raftbook.security.signing import STREAM_TARGET, fix_text_to_sign, sign
from raftbook.serving.service.request import random_client_order_id
from raftbook.vocabulary import encode_command
from tests.extras.binance.signing import Trader
from tests.extras.binance.ws_client import WsClient
from tests.support.api_keys import KeyAuth, headers_for
from tests.support.fix_text import has
from tests.support.fix_venue import FixVenue
from tests.support.server import serve, with_binance
from tests.support.stream_client import open_stream

if TYPE_CHECKING:
    from raftbook.security.signing import ApiKey

ORDER = {"symbol": "SPOT", "account": "alice", "side": "buy", "quantity": "1", "price": "1.00"}
BINANCE_ORDER = {"symbol": "SPOT", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": "1", "price": "1"}

NOT_ALLOWED = "not allowed"
TOO_OFTEN = "too often"
NOT_TAKEN = "not taken"
UNKNOWN = "unknown"
REFUSED = "refused"
ACCEPTED = "accepted"

_OF_V1 = {
    **dict.fromkeys(("key_revoked", "forbidden"), NOT_ALLOWED),
    **dict.fromkeys(("rate_limited", "busy"), TOO_OFTEN),
    **dict.fromkeys(("draining", "not_caught_up"), NOT_TAKEN),
    **dict.fromkeys(("outcome_unknown", "pending"), UNKNOWN),
    **dict.fromkeys(("rejected", "account_blocked", "orders_refused"), REFUSED),
    "accepted": ACCEPTED,
}
_OF_BINANCE = {-2015: NOT_ALLOWED, -1003: TOO_OFTEN, -1001: NOT_TAKEN, -1007: UNKNOWN, -2010: REFUSED, None: ACCEPTED}


def _outcome(answer: dict) -> str:
    """Of a report, or of a problem."""
    return _OF_V1[answer.get("code") or answer["status"]]


def _canceled(report: dict) -> int:
    return sum(event["event"] == "order_canceled" for event in report["events"])


class OverHttp:
    """An interface on the node's `api_address`."""

    WAITS_FOR_ROOM = False
    """Whether the interface makes an order wait that the others refuse with TOO_OFTEN."""

    @staticmethod
    def serve(service):
        """A context that runs the interface, and yields what `open` needs to reach it."""
        return serve(with_binance(service))

    async def come_again(self) -> None:
        """Acts as a client that comes to the node now. These interfaces listen whatever the state of the node is."""


class Http(OverHttp):
    """Each interface has these methods. `wait_s` is how long a command waits for its report."""

    def __init__(self, client: httpx2.AsyncClient, wait_s: float) -> None:
        self._client, self._wait = client, {"wait_s": wait_s}

    @classmethod
    @asynccontextmanager
    async def open(cls, url: str, service, key: ApiKey, wait_s: float):
        async with httpx2.AsyncClient(base_url=url, auth=KeyAuth(key, service.origin), verify=False) as client:
            yield cls(client, wait_s)

    async def buy(self) -> str:
        """Enters an order of alice. Returns its outcome."""
        return _outcome((await self._client.post("/v1/orders", json=ORDER, params=self._wait)).json())

    async def link(self, fields: dict) -> dict:
        """Enters a list. Returns its report, or a problem. Only the interfaces of /v1 have this."""
        answer = (await self._client.post("/v1/order-lists", json=fields, params=self._wait)).json()
        return answer.get("report", answer)

    async def place(self, fields: dict) -> dict:
        return (await self._client.post("/v1/orders", json=fields)).json()

    async def cancel_all(self) -> int:
        """Returns how many canceled orders the answer has."""
        return _canceled((await self._client.delete("/v1/orders", params={"account": "alice"})).json())


class HttpBatch(Http):
    async def _submit(self, command: dict, **parameters) -> dict:
        answer = (await self._client.post("/v1/commands", json=[command], params=parameters)).json()
        if isinstance(answer, list) and answer[0]["origin"] is None:
            return {"code": answer[0]["reason"]}  # It never entered the log.
        return answer[0] if isinstance(answer, list) else answer

    async def buy(self) -> str:
        return _outcome(await self._submit({"op": "new", **ORDER}, **self._wait))

    async def link(self, fields: dict) -> dict:
        return await self._submit({"op": "new_list", **fields}, **self._wait)

    async def place(self, fields: dict) -> dict:
        return await self._submit({"op": "new", **fields})

    async def cancel_all(self) -> int:
        return _canceled(await self._submit({"op": "cancel_all", "account": "alice"}))


class Stream(OverHttp):
    ENCODING = "json"
    SUBPROTOCOLS = None

    def __init__(self, client, wait_s: float) -> None:
        self._client, self._wait_s = client, wait_s

    @classmethod
    @asynccontextmanager
    async def open(cls, url: str, service, key: ApiKey, wait_s: float):
        headers = headers_for(key, service.origin, httpx2.Request("GET", f"{url}{STREAM_TARGET}"))
        async with open_stream(url, additional_headers=headers, subprotocols=cls.SUBPROTOCOLS) as client:
            yield cls(client, wait_s)

    async def buy(self) -> str:
        try:
            answer = await self._ask("new", ORDER, self._wait_s)
        except ConnectionClosed as closed:
            return {4001: NOT_ALLOWED}[closed.rcvd.code]
        return _outcome(answer.get("error") or answer["report"])

    async def link(self, fields: dict) -> dict:
        answer = await self._ask("new_list", fields, self._wait_s)
        return answer.get("error") or answer["report"]

    async def place(self, fields: dict) -> dict:
        return (await self._ask("new", fields, self._wait_s))["report"]

    async def cancel_all(self) -> int:
        return _canceled((await self._ask("cancel_all", {"account": "alice"}, 6))["report"])

    async def _ask(self, op: str, fields: dict, wait_s: float) -> dict:
        return await self._client.ask(op, encoding=self.ENCODING, **fields, wait_s=wait_s)


class CborStream(Stream):
    ENCODING = "cbor"


class BinaryStream(Stream):
    SUBPROTOCOLS = (SUBPROTOCOL,)

    def __init__(self, client, wait_s: float) -> None:
        super().__init__(client, wait_s)
        self._reader = AnswerReader()

    async def _ask(self, op: str, fields: dict, wait_s: float) -> dict:
        command = command_from_fields(op, fields, generate_client_order_id=random_client_order_id)
        await self._client.connection.send(cbor2.dumps([[1, round(1000 * wait_s), encode_command(command)]]))
        (answer,) = self._reader.read(await self._client.connection.recv())
        return answer


class BinanceHttp(OverHttp):
    """Its wait is fixed: TIMEOUT_S of its orders."""

    def __init__(self, client) -> None:
        self._client = client

    @classmethod
    @asynccontextmanager
    async def open(cls, url: str, service, key: ApiKey, wait_s: float):
        async with httpx2.AsyncClient(base_url=url, verify=False, timeout=60) as client:
            yield cls(Trader(client, service, key))

    async def buy(self) -> str:
        return _OF_BINANCE[(await self._client.ask("POST", "order", **BINANCE_ORDER)).json().get("code")]

    async def cancel_all(self) -> int:
        return len((await self._client.ask("DELETE", "openOrders", symbol="SPOT")).json())


class BinanceWebSocket(BinanceHttp):
    @classmethod
    @asynccontextmanager
    async def open(cls, url: str, service, key: ApiKey, wait_s: float):
        async with open_stream(url, "/ws-api/v3") as client:
            yield cls(WsClient(client.connection, service, key))

    async def buy(self) -> str:
        answer = await self._client.ask("order.place", **self._client.signed(**BINANCE_ORDER))
        return _OF_BINANCE[answer.get("error", {}).get("code")]

    async def cancel_all(self) -> int:
        return len(await self._client.done("openOrders.cancelAll", **self._client.signed(symbol="SPOT")))


class Fix:
    """A trading session. FIX has no answer for a request that is not taken: the connection ends, or the node waits."""

    WAITS_FOR_ROOM = True

    def __init__(self, venue: FixVenue, key: ApiKey, wait_s: float) -> None:
        self._venue, self._key, self._wait_s = venue, key, wait_s

    @staticmethod
    def serve(service):
        return FixVenue(node=service)

    @classmethod
    @asynccontextmanager
    async def open(cls, venue: FixVenue, _service, key: ApiKey, wait_s: float):
        interface = cls(venue, key, wait_s)
        await interface._log_on()
        yield interface

    async def _log_on(self) -> None:
        self._client = await self._venue.connect("alice", "RAFTBOOK")
        password = sign(self._key.secret, fix_text_to_sign("alice", "RAFTBOOK"))
        self._client.send(f"35=A|98=0|108=3600|553={self._key.key_id}|554={password}")
        self._logon_answer = await self._client.next()

    async def come_again(self) -> None:
        self._venue.interface.stop()
        self._venue.interface.start()
        with suppress(ConnectionRefusedError):
            await self._log_on()

    async def buy(self) -> str:
        if has(self._logon_answer, "35=5"):
            assert "needs a trade key" in self._logon_answer
            return NOT_ALLOWED
        self._client.send(f"35=D|11=o{self._client.number}|55=SPOT|54=1|38=1|40=2|44=1|59=1")
        try:
            async with asyncio.timeout(self._wait_s):
                while "|150=4" in (answer := await self._client.next()):
                    pass  # It is about an earlier order.
        except TimeoutError:
            return UNKNOWN
        if not answer:
            return NOT_TAKEN
        return NOT_ALLOWED if "was revoked" in answer else {"0": ACCEPTED, "8": REFUSED}[_field(answer, 150)]

    async def cancel_all(self) -> int:
        self._client.send("35=q|11=q|530=7")
        while "|150=4" in (answer := await self._client.next()):
            pass  # The session's own orders are reported first.
        return int(_field(answer, 533))


def _field(message: str, tag: int) -> str:
    return message.partition(f"|{tag}=")[2].partition("|")[0]


V1_INTERFACES = (Http, HttpBatch, Stream, CborStream, BinaryStream)
INTERFACES = (*V1_INTERFACES, BinanceHttp, BinanceWebSocket, Fix)
