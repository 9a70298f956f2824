"""binance-connector: trades, is refused a cancel, and watches the book."""

from binance.error import ClientError
from with_binance_connector import client, messages, stream

SYMBOL = "BTCUSDT"
try:
    stream.diff_book_depth(SYMBOL, speed=1000)
    assert messages.get(timeout=30)["result"] is None  # The subscription has begun.

    order = client.new_order(SYMBOL, "BUY", "LIMIT", timeInForce="GTC", quantity="0.2", price="101")
    assert client.get_order(SYMBOL, orderId=order["orderId"])["status"] == "FILLED"
    refusal = None
    try:
        client.cancel_order(SYMBOL, orderId=order["orderId"])
    except ClientError as error:
        refusal = (error.status_code, error.error_code)
    assert refusal == (400, -2011), refusal

    update = messages.get(timeout=30)
    assert update["stream"] == "btcusdt@depth@1000ms", update
    assert [list(map(float, level)) for level in update["data"]["a"]] == [[101, 0.8]], update
finally:
    stream.stop()
