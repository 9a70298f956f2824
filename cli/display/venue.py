"""Schedules, contracts and accounts as tables and sentences, made from the documents that nodes return. Pure."""

from collections.abc import Callable, Iterable
from decimal import Decimal
from typing import Final
lazy from datetime import datetime

lazy from rich.console import Group
lazy from rich.text import Text

from cli.display.tables import Column, FittingTable, Json, utc_time


def moment(timestamp: int) -> str:
    return utc_time(timestamp)[:19]


def _local_time(step: Json) -> str:
    return f"{datetime.fromisoformat(step['local_time']):%a %Y-%m-%d %H:%M:%S}"


def _listed(rows: Iterable[Json], number: str, name: str) -> str:
    """Formats amounts as `5.00 USD, 2 ACME`, and leaves out zeros."""
    return ", ".join(f"{row[number]} {row[name]}" for row in rows if row[number].strip("0."))


def _expiry_of_hold(hold: Json) -> str:
    return moment(hold.get("expires_at", hold["expire_time"])) if "expire_time" in hold else ""


POSITIONS: Final = (
    Column("account", "account"),
    Column("symbol", "symbol"),
    Column("quantity", "quantity", right=True),
    Column("paid", "paid", right=True, rank=3),
    Column("value", "value", right=True, rank=2),
    Column("profit", "profit", right=True, rank=1),
)
HOLDS: Final = (
    Column("account", "account"),
    Column("reference", "reference"),
    Column("amount", "amount", right=True),
    Column("asset", "asset"),
    Column("status", "status"),
    Column("captured", "captured_amount", right=True, rare=True),
    Column("still held", lambda row: row["held_amount"] if row.get("captured_in_parts") else "", right=True, rare=True),
    Column("to", "to_account", rank=1, rare=True),
    Column("expires (UTC)", _expiry_of_hold, rank=2, rare=True),
    Column("since (UTC)", lambda row: moment(row["created_at"]), rank=3),
)
TRANSFERS: Final = (
    Column("time (UTC)", "timestamp", rank=3),
    Column("what", "op"),
    Column("account", "account"),
    Column("amount", "amount", right=True),
    Column("asset", "asset"),
    Column("to", "to_account", rare=True),
    Column("reference", "reference", rank=1),
    Column("owner", "list_account", rank=2, rare=True),
    Column("leg", "leg", right=True, rank=2, rare=True),
    Column("hold", "hold_reference", rank=2, rare=True),
)
MONEY: Final = (
    Column("asset", "asset"),
    Column("deposits less withdrawals", "net_deposits", right=True),
    Column("balances", "balances", right=True),
    Column("collateral", "collateral", right=True, rank=1),
    Column("credit limits", "credit_limits", right=True, rank=4),
    Column("debts", "debts", right=True, rare=True),
    Column(
        "largest debtors",
        lambda row: _listed(row.get("debtors", ())[:10], "amount", "account"),
        rare=True,
        wrapped=True,
    ),
    Column("in fee accounts", "fee_balances", right=True, rank=3),
    Column("fees earned", lambda row: row["fees_earned"] or "unknown", right=True, rank=2),
    Column("shard", "shard", rare=True),
)
ACCOUNTS: Final = (
    Column("account", "account"),
    Column("status", "status"),
    Column("balances", lambda row: _listed(row["balances"], "balance", "asset"), rank=1, wrapped=True),
    Column("credit", lambda row: _listed(row["balances"], "credit_limit", "asset"), rank=4, rare=True, wrapped=True),
    Column("positions", lambda row: _listed(row["positions"], "quantity", "symbol"), rank=2, rare=True, wrapped=True),
    Column("open orders", "open_orders", right=True, rank=3),
    Column("keys", lambda row: str(len(row["key_ids"])), right=True, rank=5),
    Column("shard", "shard", rare=True),
)


def _limit(name: str) -> Callable[[Json], str]:
    def text(row: Json) -> str:
        if row[name] is None:
            return "not set"
        return (f"{row[name]:,}" if row[name] else "no limit") + (" (own)" if name in row.get("own_limits", ()) else "")

    return text


def _figure(name: str) -> Callable[[Json], str]:
    return lambda row: f"{row[name]:,}" if name in row else ""


USAGE: Final = (
    Column("account", lambda row: row["account"] or "(venue)"),
    Column("open orders", _figure("open_orders"), right=True),
    Column("at most", _limit("max_open_orders"), right=True),
    Column("allowance", _limit("allowance"), right=True),
    Column("held", _figure("allowance_held"), right=True, rank=1),
    Column("used", _figure("allowance_used"), right=True, rank=1),
    Column("shard", "shard", rare=True),
)
ATTENTION: Final = (Column("symbol", "symbol"), Column("what to do", "detail", wrapped=True))
_STEPS: Final = (
    Column("local time", _local_time),
    Column("UTC", lambda step: moment(step["time"]), rank=1),
    Column("status", "status"),
)


def limits_words(limits: Json) -> str:
    """Formats the limits that are present: `alice: max_open_orders 50,000, allowance unlimited`."""
    named = [name for name in ("max_open_orders", "allowance") if name in limits]
    words = ", ".join(f"{name} {format(limits[name], ',') if limits[name] else 'unlimited'}" for name in named)
    return f"{limits.get('account') or 'the venue'}: {words}"


def schedule_words(schedule: Json) -> str:
    """`09:00 trading, 17:30 closed (Europe/Berlin); on mon, tue; …`. Empty if it has none of these fields."""
    phases = ", ".join(
        f"{phase['at']} {phase['status']}" + (f" every {phase['every_s']} s" if phase.get("every_s") else "")
        for phase in schedule.get("phases", ())
    )
    zone = schedule.get("time_zone", "UTC")
    parts = [f"{phases} ({zone})"] if phases else [f"time zone {zone}"] if "time_zone" in schedule else []
    if "days" in schedule:
        parts.append(f"on {', '.join(schedule['days'])}")
    if "holidays" in schedule:
        parts.append(f"not on {', '.join(schedule['holidays'])}")
    if "volatility_auction_s" in schedule:
        parts.append(f"volatility auctions last {schedule['volatility_auction_s']} s")
    if "end_time" in schedule:
        parts.append(f"ends at {moment(schedule['end_time'])} UTC")
    return "; ".join(parts)


def timetable_view(timetable: Json) -> Group:
    words = schedule_words(timetable.get("schedule", {})) or "no schedule"
    steps = [FittingTable("the next seven days", _STEPS, timetable["steps"])] if timetable["steps"] else []
    return Group(Text(f"{timetable['symbol']}, {timetable['status']}: {words}"), *steps)


def payout_words(payout: Json) -> str:
    asset = payout["asset"]
    return (
        f"{payout['symbol']} at {payout['price']}: longs get {payout['long_amount']} {asset} "
        f"({payout['long_per_unit']} for each unit), and shorts {payout['short_amount']} {asset} "
        f"({payout['short_per_unit']} for each unit); accounts to pay: {payout['position_count']:,}"
    )


def skipped_trades(book: Json) -> str | None:
    """Describes what would trade if the book were uncrossed now, or returns None if nothing would.

    A halted or closed book has no indicative auction price, so its best bid and best ask are compared instead.
    """
    symbol, indication, bids, asks = book["book"], book.get("indication", {}), book["bids"], book["asks"]
    if "price" in indication:
        return f"orders of {symbol} would trade {indication['quantity']} at {indication['price']} in its auction"
    if bids and asks and Decimal(bids[0][0]) >= Decimal(asks[0][0]):
        return f"orders of {symbol} would trade in an auction (best bid {bids[0][0]}, best ask {asks[0][0]})"
    return None
