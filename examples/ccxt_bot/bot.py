"""A bot that buys bitcoin and protects it with a stop-loss. It takes any `ccxt.binance`, and knows no raftbook."""

import contextlib
import time
import uuid

import ccxt

PAIR = "BTC/USDT"
MOST_LOSS = 0.05


def buy_with_stop_loss(exchange: ccxt.binance, amount: float) -> dict:
    """Returns the stop order."""
    bought = place(exchange, "buy", amount)
    received = bought["filled"] * (1 - exchange.market(PAIR)["taker"])  # The fee is paid in bitcoin.
    return place(exchange, "sell", received, stopLossPrice=bought["average"] * (1 - MOST_LOSS))


def place(exchange: ccxt.binance, side: str, amount: float, **params: float) -> dict:
    """Places a market order, and never places it twice."""
    name = uuid.uuid4().hex
    while True:
        try:
            return exchange.create_order(PAIR, "market", side, amount, params={"clientOrderId": name, **params})
        except ccxt.DDoSProtection, ccxt.RateLimitExceeded:  # The order was refused, so we can send it again.
            time.sleep(float(exchange.last_response_headers.get("Retry-After", 60)))
        except ccxt.OperationFailed:  # The order may have been executed, so we must ask.
            return find(exchange, name)


def find(exchange: ccxt.binance, name: str) -> dict:
    """Asks for longer than the order can be on its way: ccxt's `recvWindow` is 10 seconds."""
    for _ in range(15):
        with contextlib.suppress(ccxt.OrderNotFound, ccxt.OperationFailed):
            return exchange.fetch_order(None, PAIR, {"clientOrderId": name})
        time.sleep(1)
    raise TimeoutError(f"the order {name} was not found; check the account before you start the bot again")
