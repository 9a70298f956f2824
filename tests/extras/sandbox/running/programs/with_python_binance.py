"""python-binance with its default settings buys, and hears of it on its account's stream."""

import asyncio

from binance import AsyncClient, BinanceSocketManager, Client

print("python-binance", Client("python", "any").order_market_buy(symbol="BTCUSDT", quantity="0.01")["status"])


async def sell():
    client = await AsyncClient.create("python", "any")
    async with BinanceSocketManager(client).user_socket() as events:
        await client.order_market_sell(symbol="BTCUSDT", quantity="0.01")
        while (event := await events.recv()).get("X") != "FILLED":
            assert event["e"] != "error", event
        print("python-binance's stream", event["X"])
    await client.close_connection()


asyncio.run(sell())
