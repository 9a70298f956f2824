"""ccxt with its default settings buys over HTTP, and sells over the WebSocket API."""

import asyncio

import ccxt
import ccxt.pro

KEY = {"apiKey": "ccxt", "secret": "any"}
exchange = ccxt.binance(KEY)
print("ccxt", exchange.create_order("BTC/USDT", "market", "buy", 0.01)["status"])
assert [*exchange.markets] == ["BTC/USDT"]
assert {*exchange.currencies} >= {"BTC", "USDT"}


async def sell():
    async with ccxt.pro.binance(KEY) as streaming:
        assert (await streaming.watch_order_book("BTC/USDT"))["bids"]
        print("ccxt.pro", (await streaming.create_order_ws("BTC/USDT", "market", "sell", 0.01))["status"])


asyncio.run(sell())
