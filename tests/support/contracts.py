"""Two contracts and a schedule, as the commands that make them."""

_CONTRACT = {"op": "add_instrument", "price_decimals": 2, "quantity_decimals": 0, "quote_asset": "USD"}
TITLE = "Will it [bold]rain[/] on 1 May?"

CONTRACTS = (
    {"op": "add_asset", "asset": "USD", "decimals": 2},
    {**_CONTRACT, "symbol": "RAIN", "floor_price": "0", "cap_price": "1", "title": TITLE, "taker_fee": "2"},
    {**_CONTRACT, "symbol": "POWER", "floor_price": "-500", "cap_price": "4000"},
    {"op": "deposit", "account": "alice", "asset": "USD", "amount": "10000", "reference": "w1"},
    {"op": "deposit", "account": "bob", "asset": "USD", "amount": "90000", "reference": "w1"},
)

RACE = {
    "op": "add_question",
    "question": "RACE",
    "title": "Who wins?",
    "answers": ["ANN", "BEN", "CAT"],
    "quote_asset": "USD",
}

XETRA = {
    "time_zone": "Europe/Berlin",
    "days": ["mon", "tue", "wed", "thu", "fri"],
    "holidays": ["2027-03-26"],
    "phases": [
        {"at": "08:50", "status": "auction"},
        {"at": "09:00", "status": "trading"},
        {"at": "17:30", "status": "auction"},
        {"at": "17:35", "status": "closed"},
    ],
    "volatility_auction_s": 120,
}


def trade(symbol, price, quantity, buyer="alice", seller="bob"):
    """Two orders that trade with each other. The buyer takes."""
    terms = {"op": "new", "symbol": symbol, "price": price, "quantity": quantity}
    return [{**terms, "account": seller, "side": "sell"}, {**terms, "account": buyer, "side": "buy"}]
