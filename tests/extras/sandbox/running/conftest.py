import time

import httpx2
import pytest

from raftbook.sandbox import Sandbox


class Program:
    """Speaks Binance's API over HTTP."""

    def __init__(self, http: httpx2.Client, key: str) -> None:
        self.http, self.key = http, key

    def ask(self, method: str, path: str, *, ahead_s: float = 0, **parameters) -> httpx2.Response:
        parameters |= {"timestamp": int((time.time() + ahead_s) * 1000), "signature": "any"}
        return self.http.request(method, f"/api/v3/{path}", params=parameters, headers={"X-MBX-APIKEY": self.key})

    def order(self, side: str, kind: str, **terms) -> httpx2.Response:
        return self.ask("POST", "order", symbol="BTCUSDT", side=side, type=kind, **terms)

    def rest(self) -> httpx2.Response:
        return self.order("BUY", "LIMIT", quantity="0.01", price="50000", timeInForce="GTC")

    def open_orders(self) -> list[dict]:
        return self.ask("GET", "openOrders").json()

    def free(self) -> dict[str, float]:
        return {one["asset"]: float(one["free"]) for one in self.ask("GET", "account").json()["balances"]}

    def prices(self) -> dict[str, str]:
        return {one["symbol"]: one["price"] for one in self.http.get("/api/v3/ticker/price").json()}


@pytest.fixture(scope="session")
def still_sandbox():
    with Sandbox() as sandbox:
        yield sandbox


@pytest.fixture
def sandbox(still_sandbox):
    still_sandbox.reset()
    yield still_sandbox
    still_sandbox.close_clients()


@pytest.fixture
def program_at():
    clients = []

    def program_at(url, key="bot"):
        clients.append(httpx2.Client(base_url=url, timeout=60, trust_env=False))
        return Program(clients[-1], key)

    yield program_at
    for client in clients:
        client.close()


@pytest.fixture
def bot(sandbox, program_at):
    return program_at(sandbox.url)
