"""A naive bot and a careful one. They differ only in how they meet five common failures."""

import json
import time
from contextlib import ExitStack

import httpx2
from websockets.sync.client import connect

SYMBOL = "BTCUSDT"


class RefusedError(Exception):
    """Binance has answered with an error."""


class NaiveBot:
    def __init__(self, url):
        self.url = url
        self.http = httpx2.Client(base_url=f"{url}/api/v3/", trust_env=False)
        self.connections = ExitStack()
        self.stream = None
        self.update_id = 0
        self.bids = {}

    def send(self, method, path, **parameters):
        headers = {}
        if path == "order":  # The sandbox takes any signature.
            parameters |= {"timestamp": int(time.time() * 1000), "signature": "any"}
            headers = {"X-MBX-APIKEY": "bot"}
        parameters["symbol"] = SYMBOL
        return self.http.request(method, path, params=parameters, headers=headers)

    def ask(self, method, path, **parameters):
        answer = self.send(method, path, **parameters)
        if answer.is_error:
            raise RefusedError(answer.json()["code"], answer.json()["msg"])
        return answer.json()

    def bid(self, price):
        return self.ask("POST", "order", side="BUY", type="LIMIT", timeInForce="GTC", quantity="0.001", price=price)

    def poll_book(self, times):
        """Asks for the whole book again and again, whatever the answers are."""
        for _ in range(times):
            self.send("GET", "depth", limit=5000)

    def keep_bid(self, price):
        """Places an order, and another one if the first is not found."""
        order_id = self.bid(price)["orderId"]
        try:
            self.ask("GET", "order", orderId=order_id)
        except RefusedError:
            self.bid(price)

    def bid_until_done(self, price, attempts=5):
        """Tries again after every error."""
        for _ in range(attempts):
            try:
                return self.bid(price)
            except RefusedError:
                continue
        return None

    def subscribe(self):
        self.connections.close()
        address = f"{self.url.replace('http', 'ws')}/ws/{SYMBOL.lower()}@depth@100ms"
        self.stream = self.connections.enter_context(connect(address, proxy=None))
        book = self.ask("GET", "depth", limit=1000)
        self.update_id, self.bids = book["lastUpdateId"], dict(book["bids"])

    def follow(self, quiet_s=0.5):
        """Applies updates until none comes for a while."""
        try:
            while True:
                self.apply(json.loads(self.stream.recv(quiet_s)))
        except TimeoutError:
            pass

    def apply(self, update):
        if update["u"] > self.update_id:
            self.update_id = update["u"]
            self.bids = {price: size for price, size in (self.bids | dict(update["b"])).items() if float(size)}

    def close(self):
        self.http.close()
        self.connections.close()


class CarefulBot(NaiveBot):
    def poll_book(self, times):
        """Stops well before the limit of 6,000 a minute."""
        for _ in range(times):
            if int(self.send("GET", "depth", limit=5000).headers["X-MBX-USED-WEIGHT-1M"]) > 5_000:
                return

    def keep_bid(self, price):
        """An order that was accepted exists, even if a read does not know it yet."""
        order_id = self.bid(price)["orderId"]
        while self.send("GET", "order", orderId=order_id).json().get("code") == -2013:
            time.sleep(0.2)

    def bid_until_done(self, price, attempts=5):
        """A refused key or signature does not get better, so a person must hear of it."""
        for _ in range(attempts):
            try:
                return self.bid(price)
            except RefusedError as error:
                if error.args[0] in (-1022, -2014, -2015):
                    raise
        return None

    def follow(self, quiet_s=0.5):
        """A quiet stream may be a dead one. So it compares its position with that of the exchange."""
        super().follow(quiet_s)
        if self.ask("GET", "depth", limit=1)["lastUpdateId"] > self.update_id:
            self.subscribe()

    def apply(self, update):
        """After a gap in the update ids, the book is loaded again."""
        if update["U"] > self.update_id + 1:
            self.subscribe()
        else:
            super().apply(update)
