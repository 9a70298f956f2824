"""A list whose prices do not fit is refused, or entered with a warning under the legacy rules."""

from tests.support.contracts import CONTRACTS
from tests.support.money import MONEY
from tests.support.sample_orders import bracket


def limit(side, price, **fields):
    return {"side": side, "price": price, **fields}


def stop(side, stop_price=None, **fields):
    return {"side": side, "order_type": "stop", **({"stop_price": stop_price} if stop_price else {}), **fields}


def new(account, order):
    return {"op": "new", "symbol": "SPOT", "account": account, "quantity": "1", **order}


def linked(name, list_type, *orders, account="rich"):
    sized = [{"quantity": "1", **order} for order in orders]
    return {"op": "new_list", **bracket(name, symbol="SPOT", account=account, list_type=list_type, orders=sized)}


def legacy(name, list_type, *orders):
    return {**linked(name, list_type, *orders), "legacy_rules": True}


def replace(name, account="rich", **fields):
    return {"op": "replace", "account": account, "client_order_id": name, **fields}


def trade(price):
    return [new("others", limit(side, price)) for side in ("sell", "buy")]


async def send(http, *commands):
    return (await http.post("/v1/commands", json=commands)).json()


async def open_spot(http):
    """SPOT has traded at 30."""
    deposits = [
        {"op": "deposit", "account": account, "asset": asset, "amount": "100000", "reference": asset}
        for account in ("rich", "others")
        for asset in ("USD", "COIN")
    ]
    await send(http, *MONEY, *deposits, *trade("30"))


async def check(http, status, cases):
    """`cases` are commands, each with words of its warning, or with None if it has no warning."""
    for command, words in cases:
        (report,) = await send(http, command)
        assert report["status"] == status, report
        assert words in report.get("warning", "") if words else "warning" not in report, (command, report)


async def test_a_trailing_exit_that_cannot_fill_at_its_trigger_gets_a_warning_whose_advice_works(http):
    await open_spot(http)
    trailing = stop("buy", trailing_percent="2")
    useless = (
        "the stop a-2 pays at most 32.10, which follows from the last trade before the list, but after the entry at "
        "38.00 its trigger price is 38.76; there it would be canceled, and the position would have no stop; cancel it, "
        "and use a stop_limit with trailing_percent and a price well above 38.76"
    )
    cases = [
        (legacy("a", "oto", limit("sell", "38"), trailing), useless),
        (legacy("a", "oto", limit("sell", "38"), trailing), useless),  # The first answer may have been lost.
        (legacy("b", "oto", limit("sell", "38"), {**trailing, "order_type": "stop_limit", "price": "41"}), None),
        (legacy("c", "oto", limit("sell", "31.47"), trailing), None),
        (replace("c-1", price="31.48"), "its trigger price is 32.11"),
        ({"op": "cancel", "account": "rich", "client_order_id": "c-1"}, None),
        (legacy("d", "oto", limit("sell", "50"), stop("buy", "31", trailing_percent="2")), "from its stop price"),
        (legacy("e", "oto", limit("sell", "50"), stop("buy", "31", trailing_percent="2", trigger="below")), None),
        (legacy("f", "oto", limit("buy", "20"), stop("sell", trailing_percent="2")), None),
    ]
    await check(http, "accepted", cases)
    await send(http, new("others", limit("buy", "38", quantity="2")), new("others", limit("sell", "39", quantity="5")))
    await send(http, new("others", limit("buy", "39")))
    orders = (await http.get("/v1/orders?account=rich&status=all")).json()
    statuses = {order["client_order_id"]: order["status"] for order in orders}
    assert (statuses["a-2"], statuses["b-2"]) == ("canceled", "filled")


async def test_an_order_of_a_list_that_would_run_at_once_gets_a_warning(http):
    await open_spot(http)
    entry = limit("buy", "20")
    cases = [
        (legacy("a", "otoco", entry, limit("sell", "19"), stop("sell", "18")), "a profit as soon as the entry is"),
        (legacy("b", "otoco", entry, limit("sell", "22"), stop("sell", "19")), None),
        (replace("b-3", stop_price="20"), "the stop price 20.00 of b-3 is not below the entry's price 20.00"),
        (replace("b-1", price="21"), None),
        (replace("b-1", price="23"), "the price 22.00 of b-2 is not above the entry's price 23.00"),
        (legacy("c", "oto", limit("sell", "50"), stop("buy", "49")), "49.00 of c-2 is not above"),
        (legacy("d", "oto", entry, stop("sell", "25", trigger="above")), None),
        (legacy("e", "oto", entry, limit("buy", "21")), None),
        (legacy("o", "oto", entry, stop("buy", "19")), "19.00 of o-2 is not above"),
        (legacy("m", "oto", entry, {"side": "sell", "order_type": "market"}), None),
        (legacy("f", "oto", stop("buy", "60"), stop("sell", "61")), "the entry's price 60.00"),
        (legacy("g", "otoco", stop("buy", trailing_percent="50"), limit("sell", "40"), stop("sell", "35")), None),
        (replace("g-3", stop_price="45"), "whether the prices are swapped"),
        (legacy("h", "oco", limit("sell", "40"), stop("sell", "5")), None),
        # The entry trades at once, below its limit. Afterwards a stop may follow the market.
        (new("others", limit("sell", "30", quantity="2")), None),
        (legacy("i", "otoco", limit("buy", "35"), limit("sell", "34"), stop("sell", "10")), None),
        (legacy("j", "oto", limit("buy", "35"), stop("sell", "31")), "not below the entry's price 30.00"),
        *[(command, None) for command in trade("33")],
        (replace("i-3", stop_price="32"), None),
        (legacy("l", "oco", limit("sell", "40"), stop("sell", "39")), "had reached the stop price 39.00 of l-2"),
    ]
    await check(http, "accepted", cases)


async def test_exits_that_start_for_a_share_are_compared_with_the_price_that_was_paid(http):
    await open_spot(http)
    entry = limit("buy", "35", quantity="4", time_in_force="ioc")
    cases = [
        (new("others", limit("sell", "30", quantity="2")), None),
        (linked("a", "oto", entry, limit("sell", "34", quantity="4")), None),
        ({"op": "cancel", "account": "rich", "client_order_id": "a-2"}, None),
        *[(new("others", limit("sell", price)), None) for price in ("30", "33")],
        (linked("b", "oto", entry, limit("sell", "32", quantity="4")), "is not above the entry's price 33.00"),
    ]
    await check(http, "accepted", cases)


async def test_a_replace_that_cannot_raise_a_lowered_stop_says_so(http):
    await open_spot(http)
    cases = [
        (linked("a", "oco", limit("sell", "40", quantity="5"), stop("sell", "20", quantity="5")), None),
        (new("others", limit("buy", "40")), None),
        (replace("a-2", stop_price="25", quantity="5"), "a-2 keeps the quantity 4"),
        (replace("a-2", stop_price="26", quantity="4"), None),
    ]
    await check(http, "accepted", cases)


async def test_a_rejected_order_gets_advice_on_how_to_fix_it(http):
    await open_spot(http)
    await send(http, CONTRACTS[1])
    orders = [{**order, "quantity": "5"} for order in (limit("buy", "20"), limit("sell", "22"), stop("sell", "19"))]
    await check(http, "accepted", [({**linked("a", "otoco", *orders, account="alice"), "legacy_rules": True}, None)])
    await check(http, "accepted", [(linked("c", "oto", limit("buy", "2"), limit("buy", "1"), account="alice"), None)])
    untyped, by_amount = {"side": "sell", "stop_price": "19"}, {"quantity": None, "order_type": "market"}
    cases = [
        (
            linked("b", "oco", limit("sell", "40"), untyped),
            "order 2 has a stop_price, but its order_type is limit, the default; if that should trigger this order",
        ),
        (new("rich", limit("sell", "20", trailing_percent="1")), "set order_type to stop_limit"),
        (new("rich", {"side": "sell", "spend": "5", **by_amount}), "use proceeds"),
        (new("rich", {"side": "buy", "proceeds": "5", **by_amount}), "use spend"),
        (new("rich", {"side": "buy"}), None),
        (new("rich", {"symbol": "RAIN", "side": "buy"}), None),
        (new("rich", stop("sell", "19", order_type="stop_limit")), None),
        (new("rich", {"symbol": "RAIN", "side": "buy", "spend": "5", **by_amount}), "a contract does not take"),
        (replace("a-1", "alice", stop_price="19"), None),
        (replace("a-1", "alice", quantity="3"), "lower the quantity of a-2 first"),
        (replace("a-1", "alice", quantity="500"), None),
        (replace("c-1", "alice", price="5000"), None),
        (replace("c-1", "alice", quantity="5000"), None),
        (replace("a-2", "alice", quantity="6"), None),
    ]
    await check(http, "rejected", cases)
    await check(http, "accepted", [(replace(name, "alice", quantity="3"), None) for name in ("a-2", "a-1")])


async def test_the_single_endpoints_answer_400_to_swapped_exits_and_to_a_symbol_as_the_account(http):
    await open_spot(http)
    swapped = await http.post("/v1/order-lists", json=linked("a", "oco", limit("sell", "40"), stop("sell", "45")))
    misnamed = await http.delete("/v1/orders?account=spot")
    assert [(one.status_code, one.json()["field"]) for one in (swapped, misnamed)] == [
        (400, "orders[0].price"),
        (400, "account"),
    ]
