import os

from binance_common.configuration import (
    ConfigurationRestAPI,
    ConfigurationWebSocketAPI,
    ConfigurationWebSocketStreams,
)
from binance_sdk_spot.spot import Spot

NODE = os.environ.get("NODE", "127.0.0.1:8101")
KEY, SECRET = os.environ.get("KEY", "bot"), os.environ.get("SECRET", "any")
ACCOUNT = {"api_key": KEY, "private_key" if "PRIVATE KEY" in SECRET else "api_secret": SECRET}

spot = Spot(
    ConfigurationRestAPI(**ACCOUNT, base_path=f"http://{NODE}"),
    ConfigurationWebSocketAPI(**ACCOUNT, stream_url=f"ws://{NODE}/ws-api/v3"),
    ConfigurationWebSocketStreams(stream_url=f"ws://{NODE}"),
)


if __name__ == "__main__":
    order = spot.rest_api.new_order(symbol="BTCUSDT", side="BUY", type="MARKET", quantity=0.001).data()
    print("bought", order.executed_qty, "at", order.fills[0].price)
