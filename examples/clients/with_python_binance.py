import asyncio
import os

from binance import AsyncClient, BinanceSocketManager

NODE = os.environ.get("NODE", "127.0.0.1:8101")
KEY, SECRET = os.environ.get("KEY", "bot"), os.environ.get("SECRET", "any")
PRIVATE_KEY = SECRET if "PRIVATE KEY" in SECRET else None


class Client(AsyncClient):
    API_URL = f"http://{NODE}/api"
    MARGIN_API_URL = f"http://{NODE}/sapi"
    WS_API_URL = f"ws://{NODE}/ws-api/v3"


class Sockets(BinanceSocketManager):
    STREAM_URL = f"ws://{NODE}/"


async def main() -> None:
    client = await Client.create(KEY, SECRET, private_key=PRIVATE_KEY)
    async with Sockets(client).trade_socket("BTCUSDT") as trades:
        order = await client.order_market_buy(symbol="BTCUSDT", quantity="0.001")
        print("bought", order["executedQty"], "at", order["fills"][0]["price"])
        print("a trade at", (await trades.recv())["p"])
    await client.close_connection()


if __name__ == "__main__":
    asyncio.run(main())
