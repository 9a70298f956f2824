"""A market behind the Binance interface, its requests, and a reader of its streams."""

import asyncio
import json
from contextlib import asynccontextmanager

from websockets.asyncio.client import connect

from tests.support.sample_orders import order, sell

MINUTE_MS = 60_000
MINUTE_NS = MINUTE_MS * 10**6
NO_EXPIRY = 2**63 - 1
ASSETS = {"base_asset": "COIN", "quote_asset": "USD"}
BANDED = {"symbol": "B", "price_decimals": 0, "quantity_decimals": 0, "tick_size": "1", "lot_size": "1", **ASSETS}
BANDED |= {"price_band": "5"}


async def enter(client, *orders):
    reports = (await client.post("/v1/commands", json=[{"op": "new", **one} for one in orders])).json()
    assert {report["status"] for report in reports} == {"accepted"}, reports
    return reports


async def trade(client, number, price, quantity="1", symbol="SPOT"):
    at = {"symbol": symbol, "price": price, "quantity": quantity, "not_after": NO_EXPIRY}
    return (await enter(client, sell(f"s{number}", **at), order(f"b{number}", **at)))[1]


async def get(client, path, **parameters):
    response = await client.get(f"/api/v3/{path}", params=parameters)
    assert response.status_code == 200, response.text
    assert response.headers["content-type"] == "application/json"
    return response.json()


async def sweep(client, number=0):
    """One taker makes two trades at 10.00, and one at 11.00."""
    at = {"symbol": "SPOT", "quantity": "1"}
    makers = [sell(f"m{number}-{place}", price=price, **at) for place, price in enumerate(("10", "10", "11"))]
    await enter(client, *makers, order(f"t{number}", symbol="SPOT", price="11", quantity="3"))


MISSING = "Mandatory parameter '{}' was not sent, was empty/null, or malformed."
PATIENCE_S = 20.0


class Reader:
    def __init__(self, connection):
        self.connection = connection

    async def hear(self):
        async with asyncio.timeout(PATIENCE_S):
            return json.loads(await self.connection.recv())

    async def ask(self, method, *params, **fields):
        """The next message after this question."""
        await self.connection.send(json.dumps({"method": method, "params": params, "id": 1} | fields))
        return await self.hear()

    async def hear_nothing_more(self):
        assert await self.ask("LIST_SUBSCRIPTIONS", id="end") == {"result": [], "id": "end"}


@asynccontextmanager
async def read(url, path):
    async with connect(f"{url}{path}") as connection:
        yield Reader(connection)
