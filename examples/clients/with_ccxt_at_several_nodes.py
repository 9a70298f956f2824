import asyncio
import itertools
import os
import time
import uuid

import ccxt.pro

KEY, SECRET = os.environ.get("KEY", "bot"), os.environ.get("SECRET", "any")
nodes = itertools.cycle(os.environ.get("NODES", "127.0.0.1:8101,127.0.0.1:8102,127.0.0.1:8103").split(","))

exchange = ccxt.pro.binance(
    {
        "apiKey": KEY,
        "secret": SECRET,
        "timeout": 6000,
        "options": {"fetchMarkets": {"types": ["spot"]}, "fetchMargins": False, "fetchCurrencies": False},
    }
)


def use_next_node() -> None:
    node = next(nodes)
    exchange.urls["api"] = {
        "public": f"http://{node}/api/v3",
        "private": f"http://{node}/api/v3",
        "sapi": f"http://{node}/sapi/v1",
        "ws": {"spot": f"ws://{node}/ws", "ws-api": {"spot": f"ws://{node}/ws-api/v3"}},
    }


async def ask(method: str, *arguments):
    """Calls a method of ccxt until a node answers. An order needs a clientOrderId, so that it is not entered twice."""
    deadline = time.monotonic() + 60
    while True:
        try:
            return await getattr(exchange, method)(*arguments)
        except ccxt.OperationFailed as error:
            if time.monotonic() > deadline:
                raise  # The order may have been entered. Look it up by its clientOrderId.
            print(f"{method}: {type(error).__name__}, so another node is asked", flush=True)
            use_next_node()
            await asyncio.sleep(0.1)
        except ccxt.ExchangeError as error:
            if method != "create_order" or "Duplicate order sent." not in str(error):
                raise
            symbol, *_, params = arguments  # An earlier attempt has entered the order, so ask for it.
            return await ask("fetch_order", None, symbol, {"clientOrderId": params["clientOrderId"]})


use_next_node()


async def main() -> None:
    async with exchange:
        order = await ask("create_order", "BTC/USDT", "market", "buy", 0.001, None, {"clientOrderId": uuid.uuid4().hex})
        print("bought", order["filled"], "at", order["average"])


if __name__ == "__main__":
    asyncio.run(main())
