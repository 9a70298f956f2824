"""The options of `raftbook submit` that turn one order into a list: a bracket, or a pair."""

import re
from decimal import Decimal
from typing import Annotated, Any, Final, NamedTuple

from cli.common import options
from cli.common.submission import new_client_order_id
from cli.display.errors import WrongUsageError, option_of
from cli.display.tables import Json
from raftbook.errors import InvalidCommandError
from raftbook.formats.json import KeptConditions, command_from_fields
from raftbook.formats.json.commands import given_fields
from raftbook.formats.json.decimals import Decimals

_OF_THE_LIST: Final = ("symbol", "account", "valid_for_s")
_OF_EACH_ORDER: Final = ("self_trade_prevention", "generation", "label")
_STOPS: Final = ("stop", "stop_limit")
_PLACE: Final = re.compile(r"orders\[(\d)\](: |\.)")


def _price(name: str, explanation: str) -> Any:
    return options.text(name, "PRICE", explanation, default=..., parser=options.amount("price"))


class Links(NamedTuple):
    take_profit: Annotated[
        str | None, _price("--take-profit", "When the order is filled, enter an opposite limit order at this price.")
    ] = None
    stop_loss: Annotated[
        str | None, _price("--stop-loss", "When the order is filled, enter an opposite stop order at this price.")
    ] = None
    or_stop: Annotated[
        str | None, _price("--or-stop", "Also enter a stop order at this price, as one-cancels-other (OCO).")
    ] = None


def list_of(order: Json, links: Links, decimals: Decimals) -> Json | None:
    """The fields of the list, or None without links. Raises WrongUsageError or InvalidCommandError."""
    given = [name for name, price in links._asdict().items() if price is not None]
    if not given:
        return None
    _check_options(order, given)
    first = {name: value for name, value in order.items() if name not in (*_OF_THE_LIST, "client_order_id")}
    if "or_stop" in given and order["stop_price"] is None:
        # --if-reached is meant for the stop order that --or-stop adds, so remove it from the first order.
        first["if_reached"] = None
    orders = [first, *(_linked_order(order, name, getattr(links, name)) for name in given)]
    fields = {
        **given_fields({name: order[name] for name in _OF_THE_LIST}),
        "client_list_id": order["client_order_id"],
        "list_type": "oco" if "or_stop" in given else "oto" if len(given) == 1 else "otoco",
        "orders": [*map(given_fields, orders)],
    }
    kept = KeptConditions()
    try:
        command = command_from_fields(
            "new_list", fields, generate_client_order_id=new_client_order_id, admit=kept, decimals=decimals
        )
    except InvalidCommandError as error:
        raise InvalidCommandError(_about_options(str(error), given)) from error
    document: Json = kept.document(command)
    if document["list_type"] != "oto":
        _check_pair(document["orders"][-2], document["orders"][-1], ["price", *given][-2:])
    if document["list_type"] != "oco":
        _check_exits(document["orders"][0], dict(zip(given, document["orders"][1:], strict=True)))
    return {**document, "account": order["account"]}


def _check_options(order: Json, given: list[str]) -> None:
    if "or_stop" in given and len(given) > 1:
        raise WrongUsageError(
            f"--or-stop does not go with {option_of(given[0])}; to protect a new position, use --take-profit and "
            "--stop-loss; for one that you have, use --price and --or-stop"
        )
    if "or_stop" in given and (order["order_type"] == "market" or order["quantity"] is None):
        raise WrongUsageError("--or-stop needs an order that waits, with --quantity; a market order trades at once")
    if "or_stop" in given and order["time_in_force"] in ("ioc", "fok") and order["order_type"] not in _STOPS:
        raise WrongUsageError(f"--or-stop needs an order that waits; leave out --tif {order['time_in_force']}")
    if "or_stop" not in given and order["if_reached"] is not None and order["order_type"] not in _STOPS:
        raise WrongUsageError(
            f"--if-reached is for a stop that starts at once, but {option_of(given[-1])} starts when the order is "
            "filled; leave it out: an exit on the wrong side of --price is refused in any case"
        )
    for name in ("trailing_percent", "trigger"):
        if order[name] is not None and order["order_type"] not in _STOPS:
            raise WrongUsageError(
                f"{option_of(name)} is for the order itself, which is not a stop; to give it to "
                f"{option_of(given[-1])}, write the list as JSON and submit it with --file"
            )


def _linked_order(order: Json, name: str, price: str) -> dict[str, object]:
    shared = {field: order[field] for field in _OF_EACH_ORDER}
    terms = {"price": price} if name == "take_profit" else {"order_type": "stop", "stop_price": price}
    if name == "or_stop":
        return {**{field: order[field] for field in ("side", "quantity", "if_reached")}, **terms, **shared}
    return {"side": "sell" if order["side"] == "buy" else "buy", **terms, **shared}


def _about_options(error: str, given: list[str]) -> str:
    """Rewrites an error about the list so that it names the option at fault."""
    place = _PLACE.match(error)
    if place is None:
        return re.sub("^client_list_id", "client_order_id", error)
    rest = error[place.end() :]
    return rest if place[1] == "0" else re.sub(r"^\w*price", given[int(place[1]) - 1], rest)


def _check_pair(limit: Json, stop: Json, names: list[str]) -> None:
    """Rejects a pair whose prices are swapped, since one of the two orders would run at once."""
    if limit["order_type"] != "limit" or "price" not in limit or "peg" in limit:
        return
    gain = Decimal(limit["price"]) - Decimal(stop["stop_price"])
    where, is_right = ("above", gain > 0) if stop["side"] == "sell" else ("below", gain < 0)
    if not is_right:
        raise WrongUsageError(
            f"{option_of(names[0])} must be {where} {option_of(names[1])}, since both {stop['side']}; check the two "
            "prices and --side"
        )


def _check_exits(entry: Json, exits: dict[str, Json]) -> None:
    """Rejects a take-profit or stop-loss price on the wrong side of the entry order's price.

    Such an order would run as soon as the entry order is filled. If only the node knows the entry price, the check is
    skipped, and the node warns instead.
    """
    field = "stop_price" if entry["order_type"] in _STOPS else "price"
    if field not in entry or "peg" in entry or "trailing_percent" in entry:
        return
    for name, order in exits.items():
        rise = Decimal(order.get("stop_price") or order["price"]) - Decimal(entry[field])
        must_be_above = (entry["side"] == "buy") == (name == "take_profit")
        if rise <= 0 if must_be_above else rise >= 0:
            raise WrongUsageError(
                f"{option_of(name)} must be {'above' if must_be_above else 'below'} {option_of(field)} for a "
                f"{entry['side']}, or it can run as soon as the order is filled; check the prices and --side"
            )
