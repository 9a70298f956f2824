"""The tables of `raftbook account activity` and `raftbook sent-by`."""

from typing import Final

from cli.display.tables import Column, Json

_OF_ORDER: Final = ("account", "side", "quantity", "symbol", "price", "status")
_LEFT_OUT: Final = ("event", "log_index", "timestamp", "not_after", "searched_index", "public_key", "offsets")


def _details(act: Json) -> str:
    told = act.get("command") or act.get("event") or act.get("order", {})
    if "order_id" in act:
        return " ".join(f"{'@ ' * (name == 'price')}{told[name]}" for name in _OF_ORDER if told.get(name))
    return _fields(told)


def _fields(told: Json) -> str:
    return " ".join(f"{name}={_words(value)}" for name, value in told.items() if name not in _LEFT_OUT)


def _words(value: object) -> str:
    if isinstance(value, dict):
        return f"({_fields(value)})"
    if isinstance(value, list):
        return ", ".join(map(_words, value)) or "none"
    return str(value).lower() if isinstance(value, bool | None) else str(value)


def _key(act: Json) -> str:
    return f"{act.get('key_id', act['key'])}{' (for all accounts)' * act.get('for_all_accounts', False)}"


_SHARED: Final = (
    Column("time (UTC)", "timestamp", wrapped=True),
    Column("action", "action"),
    Column("order", "order_id", right=True, rare=True),
)
_DETAILS: Final = Column("details", _details, wrapped=True, rare=True)
_TRADES: Final = Column(
    "trades", lambda act: " ".join(str(fill["trade_id"]) for fill in act.get("fills", ())), wrapped=True, rare=True
)
ACTS: Final = (*_SHARED, _DETAILS, _TRADES)
SENT_BY: Final = (*_SHARED, Column("key", _key, wrapped=True), _DETAILS._replace(rank=1))
