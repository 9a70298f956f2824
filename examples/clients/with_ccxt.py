import asyncio
import os

import ccxt.pro

NODE = os.environ.get("NODE", "127.0.0.1:8101")
KEY, SECRET = os.environ.get("KEY", "bot"), os.environ.get("SECRET", "any")

exchange = ccxt.pro.binance(
    {
        "apiKey": KEY,
        "secret": SECRET,
        "options": {"fetchMarkets": {"types": ["spot"]}, "fetchMargins": False, "fetchCurrencies": False},
    }
)
# Replace the whole table: an address that is missing here would lead to Binance.
exchange.urls["api"] = {
    "public": f"http://{NODE}/api/v3",
    "private": f"http://{NODE}/api/v3",
    "sapi": f"http://{NODE}/sapi/v1",
    "ws": {"spot": f"ws://{NODE}/ws", "ws-api": {"spot": f"ws://{NODE}/ws-api/v3"}},
}


async def main() -> None:
    async with exchange:
        book = await exchange.watch_order_book("BTC/USDT")
        print("best ask", book["asks"][0][0])
        order = await exchange.create_order("BTC/USDT", "market", "buy", 0.001)
        print("bought", order["filled"], "at", order["average"])


if __name__ == "__main__":
    asyncio.run(main())
