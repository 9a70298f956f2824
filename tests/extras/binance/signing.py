"""Signed requests, as Binance's clients make them."""

from base64 import b64encode
from typing import TYPE_CHECKING
from urllib.parse import urlencode

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

if TYPE_CHECKING:
    import httpx2

    from raftbook.security.signing import ApiKey
    from tests.support.memory_node import MemoryNode


def ed25519(key: ApiKey, signed: str) -> str:
    return b64encode(Ed25519PrivateKey.from_private_bytes(key.secret).sign(signed.encode())).decode()


class Trader:
    """A client with a key. If no keys are required, its name is the key, and any signature will do."""

    def __init__(self, client: httpx2.AsyncClient, service: MemoryNode, key: ApiKey | str) -> None:
        self.client = client
        self.service = service
        self.key = key

    def sign(self, signed: str) -> str:
        return "anything" if isinstance(self.key, str) else ed25519(self.key, signed)

    def signed(self, **parameters: object) -> str:
        """The parameters with the time and a signature, as a form."""
        given = {"timestamp": self.service.log_time_now // 10**6, **parameters}
        text = urlencode({name: value for name, value in given.items() if value is not None})
        return f"{text}&{urlencode({'signature': self.sign(text)})}"

    async def send(self, method: str, path: str, query: str = "", body: str = "") -> httpx2.Response:
        key = self.key if isinstance(self.key, str) else self.key.key_id
        return await self.client.request(
            method, f"/api/v3/{path}?{query}", content=body or None, headers={"X-MBX-APIKEY": key}
        )

    async def ask(self, method: str, path: str, **parameters: object) -> httpx2.Response:
        return await self.send(method, path, self.signed(**parameters))

    async def get(self, path: str, **parameters: object):
        return done(await self.ask("GET", path, **parameters))

    async def place(self, side: str, quantity: object, price: object = None, **parameters: object):
        """A limit order, or another one by its `type`."""
        given = {"symbol": "SPOT", "side": side, "type": "LIMIT", "quantity": quantity, "price": price}
        if parameters.get("type", "LIMIT") in ("LIMIT", "STOP_LOSS_LIMIT"):
            given["timeInForce"] = "GTC"
        return done(await self.ask("POST", "order", **{**given, **parameters}))

    async def cancel(self, **parameters: object):
        return done(await self.ask("DELETE", "order", symbol="SPOT", **parameters))


def done(response: httpx2.Response):
    """The document of an answer without an error."""
    assert response.status_code == 200, response.text
    return response.json()


def refused(response: httpx2.Response) -> tuple[int, int, str]:
    """HTTP status, code and text of an error."""
    document = response.json()
    assert set(document) == {"code", "msg"}
    return response.status_code, document["code"], document["msg"]
