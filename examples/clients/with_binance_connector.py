import json
import os
import queue

from binance.spot import Spot
from binance.websocket.spot.websocket_stream import SpotWebsocketStreamClient

NODE = os.environ.get("NODE", "127.0.0.1:8101")
KEY, SECRET = os.environ.get("KEY", "bot"), os.environ.get("SECRET", "any")
PRIVATE_KEY = SECRET if "PRIVATE KEY" in SECRET else None

client = Spot(KEY, SECRET, private_key=PRIVATE_KEY, base_url=f"http://{NODE}")
messages: queue.Queue = queue.Queue()
stream = SpotWebsocketStreamClient(
    stream_url=f"ws://{NODE}", is_combined=True, on_message=lambda _, text: messages.put(json.loads(text))
)


if __name__ == "__main__":
    try:
        stream.trade("BTCUSDT")
        messages.get()  # The subscription has begun.
        order = client.new_order("BTCUSDT", "BUY", "MARKET", quantity="0.001")
        print("bought", order["executedQty"], "at", order["fills"][0]["price"])
        print("a trade at", messages.get()["data"]["p"])
    finally:
        stream.stop()
