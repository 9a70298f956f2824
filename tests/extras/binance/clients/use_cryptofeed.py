"""cryptofeed: reads the book, best prices, trades and candles. It needs a node with TLS."""

import asyncio
import os
import sys

import aiohttp
import with_cryptofeed
from cryptofeed import FeedHandler
from cryptofeed.defines import CANDLES, L2_BOOK, TICKER, TRADES
from with_cryptofeed import NODE, Node

ACCOUNT = os.environ["KEY"]


async def main() -> None:
    heard = {channel: asyncio.Event() for channel in (L2_BOOK, TICKER, TRADES, CANDLES)}

    def listener(channel):
        async def callback(data, _):
            print(channel, data)
            heard[channel].set()

        return callback

    await Node.load_symbols()
    handler = FeedHandler()
    handler.add_feed(
        Node(
            symbols=["BTC-USDT"],
            channels=list(heard),
            callbacks={channel: listener(channel) for channel in heard},
            candle_closed_only=False,
        )
    )
    running = asyncio.create_task(handler.run_async(install_signal_handlers=False))
    command = (sys.executable, with_cryptofeed.__file__)
    example = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    printed = asyncio.create_task(example.stdout.readuntil(b" at 101"))
    async with aiohttp.ClientSession(f"https://{NODE}") as session:
        # Something must happen, since cryptofeed only listens.
        while not (printed.done() and all(event.is_set() for event in heard.values())):
            order = {"symbol": "BTCUSDT", "account": ACCOUNT, "side": "buy", "price": "101", "quantity": "0.01"}
            async with session.post("/v1/orders", json=order) as response:
                assert response.status == 200, await response.text()
            await asyncio.wait([running], timeout=0.5)
            assert not running.done(), running
    await printed
    example.kill()
    await example.wait()
    handler.request_stop()
    await running


asyncio.run(main())
