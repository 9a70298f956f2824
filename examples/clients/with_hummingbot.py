import asyncio
import os
from decimal import Decimal

from hummingbot.connector.exchange.binance import binance_constants
from hummingbot.connector.exchange.binance.binance_exchange import BinanceExchange
from hummingbot.core.clock import Clock, ClockMode
from hummingbot.core.data_type.common import OrderType
from hummingbot.core.event.event_logger import EventLogger
from hummingbot.core.event.events import BuyOrderCompletedEvent, MarketEvent

NODE = os.environ.get("NODE", "127.0.0.1:8101")
KEY, SECRET = os.environ.get("KEY", "bot"), os.environ.get("SECRET", "any")

binance_constants.REST_URL = f"http://{NODE}/api/"
binance_constants.WSS_URL = f"ws://{NODE}/ws"
binance_constants.WSS_API_URL = f"ws://{NODE}/ws-api/v3"


async def main() -> None:
    connector, events = BinanceExchange(KEY, SECRET, trading_pairs=["BTC-USDT"]), EventLogger()
    connector.add_listener(MarketEvent.BuyOrderCompleted, events)
    with Clock(ClockMode.REALTIME) as clock:
        clock.add_iterator(connector)
        running = asyncio.create_task(clock.run())
        while not connector.ready:
            await asyncio.wait([running], timeout=0.1)
        connector.buy("BTC-USDT", Decimal("0.001"), OrderType.MARKET)
        order = await events.wait_for(BuyOrderCompletedEvent)
        print("bought", order.base_asset_amount, "at", order.quote_asset_amount / order.base_asset_amount)
        running.cancel()
        await asyncio.wait([running])


if __name__ == "__main__":
    asyncio.run(main())
