"""Trades while a client watches, and compares its views with reads."""

import asyncio
import random
from decimal import Decimal

from tests.client.two_nodes import PATIENCE_S

BID = {"op": "new", "symbol": "ACME", "side": "buy", "price": 99, "quantity": 1}


def now() -> float:
    return asyncio.get_running_loop().time()


async def current(views):
    async with asyncio.timeout(PATIENCE_S):
        while (view := await anext(views)).is_stale:
            pass
    return view


async def trade(client) -> None:
    await client.submit_many([BID, BID | {"side": "sell", "account": "ben"}])


MONEY = {"price_decimals": 2, "quantity_decimals": 1, "quote_asset": "USD", "maker_fee": "-0.02", "taker_fee": "0.1"}
INSTRUMENTS = [
    {"symbol": "PLAIN", "price_decimals": 2, "quantity_decimals": 0},
    {"symbol": "SPOT", "base_asset": "COIN", **MONEY},
    {"symbol": "RECEIVED", "base_asset": "COIN", **MONEY, "fee_asset": "received", "maker_fee": "0.02"},
    {"symbol": "POWER", "floor_price": "-50", "cap_price": "50", **MONEY},
]
SYMBOLS = [one["symbol"] for one in INSTRUMENTS]
KINDS = "plain plain plain plain market amount ioc fok post iceberg peg stop stop_limit trail gtd"
MODES = ["none", "none", "cancel_newest", "cancel_oldest", "cancel_both", "decrement_and_cancel"]


class Dice(random.Random):
    """Draws commands of all kinds that change orders."""

    def price(self, symbol):
        return str(Decimal(self.randint(-6, 6)) / 4 + (0 if symbol == "POWER" else 1234))

    def order(self, symbol, now):
        order = {"side": self.choice(["buy", "sell"]), "quantity": self.randint(2, 12), "price": self.price(symbol)}
        order["self_trade_prevention"] = self.choice(MODES)
        kind = self.choice(KINDS.split())
        if kind in ("market", "amount", "stop", "trail", "peg"):
            del order["price"]
        if kind == "amount":
            del order["quantity"]
        return (
            order
            | {
                "plain": {"label": "x"},
                "market": {"order_type": "market"},
                "amount": {
                    "order_type": "market",
                    "spend" if order["side"] == "buy" else "proceeds": self.choice([4000, 90000]),
                },
                "ioc": {"time_in_force": "ioc"},
                "fok": {"time_in_force": "fok"},
                "post": {"post_only": True},
                "iceberg": {"display_quantity": 1},
                "peg": {"peg": self.choice(["same_side", "other_side"]), "peg_offset": self.randint(0, 1)},
                "stop": {"order_type": "stop", "stop_price": self.price(symbol)},
                "stop_limit": {"order_type": "stop_limit", "stop_price": self.price(symbol)},
                "trail": {"order_type": "stop", "trailing_percent": "0.05"},
                "gtd": {"time_in_force": "gtd", "expire_time": now + self.randint(1, 20) * 10**9},
            }[kind]
        )

    def command(self, now, orders, last_trade_id, earlier):
        symbol, account, roll = self.choice(SYMBOLS), self.choice(["amy", "amy", "ben"]), self.random()
        if roll < 0.62:
            new = {"op": "new", "symbol": symbol, "account": account, "client_order_id": f"c{len(earlier)}"}
            earlier.append(new | self.order(symbol, now))
            return earlier[-1]
        if roll < 0.69:
            side, kind = self.choice(["buy", "sell"]), self.choice(["oco", "oto", "otoco"])
            limit = {"side": side, "quantity": 4, "price": self.price(symbol)}
            pair = [limit, limit | {"order_type": "stop_limit", "stop_price": self.price(symbol)}]
            listed = {"oco": pair, "oto": [self.order(symbol, now), limit], "otoco": [self.order(symbol, now), *pair]}
            return {"op": "new_list", "list_type": kind, "symbol": symbol, "account": account, "orders": listed[kind]}
        if roll < 0.90 and orders:
            order = self.choice(orders)
            price = self.price(order["symbol"])
            changes = [
                {"price": price},
                {"quantity": self.randint(1, 14)},
                {"stop_price": price},
                {"display_quantity": 2},
            ]
            change = {"op": "cancel"} if roll < 0.76 else {"op": "replace", **self.choice(changes)}
            return {"account": "amy", "order_id": order["order_id"], **change}
        if roll < 0.92 and earlier:
            return self.choice(earlier[-20:])
        if roll < 0.95 and last_trade_id:
            trade_id = self.choice([self.randint(1, last_trade_id), last_trade_id])
            return {"op": "correct_trade", "trade_id": trade_id, "explanation": "a mistake", "allow_debt": True}
        return self.choice(
            [
                {"op": "set_status", "symbol": symbol, "status": "auction"},
                *[{"op": "uncross", "symbol": symbol, "status": "trading"}] * 6,
                {"op": "cancel_all", "account": "amy", "symbol": symbol, "side": "buy"},
                self.choice(
                    [{"op": "clear_book", "symbol": symbol}, {"op": "cancel_after", "account": "amy", "timeout_s": 2}]
                ),
            ]
        )


def fund(exchange):
    exchange.add_asset("USD", 4)
    exchange.add_asset("COIN", 6)
    for instrument in INSTRUMENTS:
        assert exchange.add_instrument(instrument)["status"] == "accepted"
    for account in ("amy", "ben"):
        for asset in ("USD", "COIN"):
            exchange.deposit(account, asset, 10**9, reference=asset)


def without(documents, *names):
    return [{name: value for name, value in one.items() if name not in names} for one in documents]


def cut(exchange):
    """Ends all connections, as the death of a node does."""
    exchange._runner.call(
        lambda: [stream.end(1006, "") for stream in list(exchange._original._connection.http.streams)]
    )


def assert_money_equals_reads(view, balances, positions):
    """A position's value may lag, since its change does not concern the account."""
    assert view.balances == list(balances)
    assert without(view.positions, "value", "profit") == without(positions, "value", "profit")
