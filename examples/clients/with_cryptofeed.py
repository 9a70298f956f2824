import asyncio
import os
from typing import ClassVar

from cryptofeed import FeedHandler
from cryptofeed.connection import RestEndpoint, WebsocketEndpoint
from cryptofeed.defines import TRADES
from cryptofeed.exchanges import Binance

NODE = os.environ["NODE"]


class Node(Binance):
    websocket_endpoints: ClassVar = [WebsocketEndpoint(f"wss://{NODE}")]
    rest_endpoints: ClassVar = [RestEndpoint(f"https://{NODE}", routes=Binance.rest_endpoints[0].routes)]


async def show(trade, _received_at: float) -> None:
    print(trade.side, trade.amount, "at", trade.price, flush=True)


async def main() -> None:
    await Node.load_symbols()
    handler = FeedHandler()
    handler.add_feed(Node(symbols=["BTC-USDT"], channels=[TRADES], callbacks={TRADES: show}))
    await handler.run_async()


if __name__ == "__main__":
    asyncio.run(main())
