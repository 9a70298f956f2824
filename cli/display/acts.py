"""The tables of `raftbook account activity` and `raftbook sent-by`."""

from typing import Final

from cli.display.tables import Column, Json

_OF_ORDER: Final = ("account", "side", "quantity", "symbol", "price", "status")
_LEFT_OUT: Final = ("kind", "log_index", "timestamp", "not_after", "searched_index", "public_key", "offsets")


def _details(act: Json) -> str:
    told = act.get("command") or act.get("event", act)
    if (order := told.get("order")) is not None:
        return " ".join(f"{'@ ' * (name == 'price')}{order[name]}" for name in _OF_ORDER if order.get(name))
    fields = {} if told is act else told["hold"] if told.get("kind") == "hold_changed" else told
    return " ".join(f"{name}={value}" for name, value in fields.items() if name not in _LEFT_OUT)


def _key(act: Json) -> str:
    return f"{act.get('key_id', act['key'])}{' (for all accounts)' * act.get('for_all_accounts', False)}"


_SHARED: Final = (
    Column("time (UTC)", "timestamp"),
    Column("action", "action"),
    Column("order", "order_id", right=True, rare=True),
)
_DETAILS: Final = Column("details", _details, wrapped=True, rare=True)
_TRADES: Final = Column(
    "trades", lambda act: " ".join(str(fill["trade_id"]) for fill in act.get("fills", ())), wrapped=True, rare=True
)
ACTS: Final = (*_SHARED, _DETAILS, _TRADES)
SENT_BY: Final = (*_SHARED, Column("key", _key), _DETAILS._replace(rank=1))
