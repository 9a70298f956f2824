"""Suggests the right method when a program calls one that the client does not have. Pure."""

import inspect
from annotationlib import Format
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, NoReturn

from raftbook.basics.near_names import nearest

_MEANT: Final = {
    "buy sell submit": "place place_order create_order new_order send_order submit_order limit_order market_order send",
    "book local_book": "order_book orderbook live_book depth bids asks best_bid best_ask top quote",
    "orders": "open_orders my_orders",
    "fills": "my_trades executions",
    "cancel": "cancel_order",
    "replace": "amend amend_order modify modify_order edit_order",
    "instruments": "symbols markets",
    "add_instrument": "create_instrument create_market create_symbol add_market add_symbol",
    "add_asset": "create_asset",
    "deposit": "create_account add_account open_account create_user",
    "transfer_list submit_many": "transfer_many",
    "tickers": "price last_price",
    "feed own_orders": "subscribe stream on_trade",
    "watch": "on_fill",
    "close aclose": "stop shutdown disconnect",
    "start": "open run",
    "connect async_client": "client",
}
"""Our methods, and the names that other clients have for them."""


class NamesRightCall:
    """A mixin whose AttributeError suggests the methods that the caller may have meant."""

    if not TYPE_CHECKING:  # Hide this method from type checkers, which would otherwise accept any attribute.

        def __getattr__(self, name: str) -> NoReturn:
            known = [one for one in dir(type(self)) if not one.startswith("_")]
            bare = name.removeprefix("get_").removeprefix("fetch_").removeprefix("list_")
            meant = [one for ours, theirs in _MEANT.items() if bare in theirs.split() for one in ours.split()]
            near = [] if name.startswith("_") else [one for one in meant if one in known] or nearest(bare, known)
            hint = f"; did you mean {' or '.join(near)}?" if near else ""
            if near == ["deposit"] and bare in _MEANT["deposit"].split():
                hint = "; an account needs no creation: it begins with its first deposit or order"
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}{hint}", name=None, obj=None)


def usage_of(method: Callable[..., object]) -> str:
    """Returns a method's parameters as in a call, such as `book(symbol, depth=…)`."""
    forms = {"KEYWORD_ONLY": "{}=…", "VAR_KEYWORD": "…"}
    _, *parameters = inspect.signature(method, annotation_format=Format.STRING).parameters.values()
    return f"{method.__name__}({', '.join(forms.get(one.kind.name, '{}').format(one.name) for one in parameters)})"
