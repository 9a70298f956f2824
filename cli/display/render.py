"""Tables and lines of text, made from the documents that nodes return. Pure."""

from collections.abc import Sequence
from decimal import Decimal
from typing import Final

lazy from rich.console import Group
lazy from rich.text import Text

from cli.display.adjustments import event_words, settled_at
from cli.display.tables import STYLES, Column, FittingTable, Json, utc_time
from cli.display.venue import limits_words, moment, schedule_words
from raftbook.errors import without_advice
from raftbook.queries.attention import release_text
from raftbook.vocabulary.commands import SetLimits
lazy from raftbook.client import NodeHistory, Verification
lazy from raftbook.formats.json.asset_units import largest_total

DIGEST_SHOWN: Final = 12
"""How many characters of a digest a table shows. JSON has all of them."""
DIGESTS_HIDDEN: Final = "Digests are shown only to keys for all accounts."
LONGEST_BAR: Final = 20

# ---------------------------------------------------------------- orders and their events

ORDERS: Final = (
    Column("order id", "order_id", right=True),
    Column("account", "account", rank=6),
    Column("client order id", "client_order_id", rank=7),
    Column("symbol", "symbol", rank=1),
    Column("side", "side"),
    Column("type", "order_type", rank=8),
    Column("tif", "time_in_force", rank=9),
    Column("price", "price", right=True),
    Column("stop price", "stop_price", right=True, rank=3, rare=True),
    Column("trigger", "trigger", rank=3, rare=True),
    Column("trailing %", "trailing_percent", right=True, rank=3, rare=True),
    Column("trigger price", "trigger_price", right=True, rank=3, rare=True),
    Column("quantity", "quantity", right=True),
    Column("display", "display_quantity", right=True, rank=10, rare=True),
    Column("filled", "filled_quantity", right=True, rank=4),
    Column("leaves", "leaves_quantity", right=True, rank=5),
    Column("status", "status", rank=2),
    Column("list", "list_id", right=True, rank=2, rare=True),
    Column("list type", "list_type", rank=8, rare=True),
    Column("expires (UTC)", "expire_time", rank=11, rare=True),
)


def _styled(word: str) -> tuple[str, str]:
    return word, STYLES.get(word, "")


def report_view(report: Json) -> Group:
    """The report of one submission: its outcome, its orders as they stand, and the events."""
    outcome = Text.assemble(_styled(report["status"]))
    if report.get("log_index") is not None:
        outcome.append(f" at log index {report['log_index']}")
    if report.get("origin") is not None:
        outcome.append(f" (submission {report['origin']} / {report['origin_sequence']})", style="dim")
    elif report.get("reason") is not None:
        # The command never reached the log and so has no events. Show the reason for the refusal here.
        outcome.append(f": {reason_words(report)}")
    orders = [report["order"]] if report.get("order") else report.get("orders")
    table = [FittingTable(None, ORDERS, orders)] if orders else []
    lines = [event_line(event) for event in _shown(report.get("events") or ())]
    if report.get("next") is not None:
        lines.append(f"ask again at {report['next']}")
    if "omitted" in report:
        lines.append(_omitted_line(report["omitted"]))
    return Group(outcome, *table, *(Text(f"  {line}") for line in lines))


def _shown(events: Sequence[Json]) -> Sequence[Json]:
    """Leaves out the settlement prices of a refund, since nobody is paid at them."""
    if events and events[0].get("adjustment_type") == "refund":
        return [event for event in events if event["event"] != "instrument_settled"]
    return events


def _omitted_line(paths: Json) -> str:
    return f"more events are omitted; see the trades at {paths['trades']}, and the orders at {paths['ended_orders']}"


def report_line(report: Json) -> str:
    """Formats a report as one line, for lists with thousands of reports."""
    if report.get("status") == "pending":
        return f"pending  {report['origin']} / {report['origin_sequence']}"
    # A command that never reached the log has no events.
    events = _shown(report.get("events") or [{**report, "event": "command_rejected"}])
    warning = f"; warning: {report['warning']}".replace("\n", "; ") if "warning" in report else ""
    omitted = f"; {_omitted_line(report['omitted'])}" if "omitted" in report else ""
    return f"{report.get('status', '')}  " + "; ".join(event_line(event) for event in events) + omitted + warning


_WORDS: Final = {
    **dict.fromkeys(("symbol", "client_list_id", "list_type", "client_order_id", "side"), "{}"),
    **dict.fromkeys(("key_id", "role", "name", "quantity"), "{}"),
    **dict.fromkeys(("spend", "proceeds"), "for {}"),
    "price": "@ {}",
    "peg": "peg {}",
    "stop_price": "stop {}",
    "trigger": "or {}",
    "trailing_percent": "trailing {} %",
    "display_quantity": "displays {}",
    "leaves_quantity": "leaves {}",
    "canceled_count": "{} canceled",
    **dict.fromkeys(("account", "amount", "asset", "reference"), "{}"),
    "to_account": "to {}",
    "decimals": "with {} decimals",
    "credit_limit": "credit limit {}",
    "maker_fee": "maker {} %",
    "taker_fee": "taker {} %",
    "floor_price": "from {}",
    "cap_price": "to {}",
    "title": '"{}"',
    "timeout_s": "after {} s",
    "requested_status": "to {}",
    "status": "{}",
    "captured_amount": "{}",
    "hold_reference": "from the hold {}",
    "cancel_at": "(all orders are canceled at {} UTC)",
    "reason": "({})",
    "duplicate": "(duplicate: {})",
    "line": "on line {}",
}
"""How the fields of an event are written, in this order."""
_COUNTING_ONCE: Final = ("transferred", "transfer_list_done", "instrument_settled")
_OF_ACCOUNTS: Final = ("transfer", "hold", "fees", "account")
"""The prefixes of the names of events about accounts."""


def event_line(event: Json) -> str:
    """An event in words: `#12 trade ACME 2 @ 100.25, maker b1 of bob, taker a1 of alice (buy)`."""
    kind = str(event.get("event", "")).replace("_", " ")
    place = f"#{event['log_index']} " if event.get("log_index") is not None else ""
    if event.get("event") == "trade":
        return (
            f"{place}trade {event['symbol']} {event['quantity']} @ {event['price']}, "
            f"maker {_party(event, 'maker')}, taker {_party(event, 'taker')} ({event['taker_side']})"
            f"{', in the auction' if event.get('auction') else ''}"
        )
    if event.get("event") == "position_settled":
        return (
            f"{place}{kind} {event['symbol']} {event['quantity']} @ {event['price']}: {event['account']} got "
            f"{event['amount']} {event['asset']}, profit {event['profit']}"
        )
    if (words := event_words(event)) is not None:
        return f"{place}{words}"
    if event.get("imbalance_quantity") is not None:
        return f"{place}{kind} {event['symbol']} {auction_words(event)}"
    if event.get("session_id") is not None:
        return f"{place}{kind} {_session_words(event)}"
    if event.get("event") == "asset_added":
        total = f"all accounts together can have {_largest_total(event)}"
        return f"{place}{kind} {event['asset']} with {event['decimals']} decimals; {total}"
    if event.get("event") == "account_limits_changed":
        return f"{place}limits of {limits_words(event)}"
    if (words := _venue_words(event)) is not None:
        return f"{place}{kind} {event['symbol']}: {words}"
    if event.get("event") == "hold_changed":
        event, kind = _hold_words({**event, **event["hold"]}), "hold"
    told = {name: event.get(name) for name in _WORDS}
    if not kind.startswith(_OF_ACCOUNTS):
        told["account"] = None
    if told["client_order_id"] is not None:
        told["client_list_id"] = told["list_type"] = None
    # This event's fees are amounts of money. Leave them out, since _WORDS would format them as rates.
    if kind == "adjustment rejected":
        told["maker_fee"] = told["taker_fee"] = None
    if told["stop_price"] is None:
        told["trigger"] = None
    if kind == "transferred":
        kind = event["op"]
    if told["price"] is None and event.get("order_type") in ("market", "stop"):
        told["price"] = "market"
    if kind.endswith(str(told["status"])):
        told["status"] = None
    if told["reason"] is not None:
        told["reason"] = reason_words(event)
    if told["cancel_at"] is not None:
        told["cancel_at"] = utc_time(told["cancel_at"])[:19]
    refused, moved = event.get("status") == "rejected", event.get("event") in _COUNTING_ONCE
    duplicate = "refused before" if refused else "it counts once" if moved else "this is how it stands now"
    told["duplicate"] = duplicate if told["duplicate"] else None
    return place + " ".join([kind, *(_WORDS[name].format(value) for name, value in told.items() if value is not None)])


def payment_lines(payment: Json) -> str:
    """What became of a payment, and then its hold and its transfers, oldest first."""
    head = f"{payment['reference']} of {payment['owner']}: {payment['status'].replace('_', ' ')}"
    if "reason" in payment:
        return f"{head} at {utc_time(payment['refused_at'])[:19]} UTC ({reason_words(payment)})"
    holds = [{"event": "hold_changed", "hold": payment["hold"]}] if "hold" in payment else []
    return "\n  ".join([head, *map(event_line, [*holds, *payment["transfers"][::-1]])])


def _hold_words(hold: Json) -> Json:
    """Returns the hold with a status that also says what it has paid in parts, and when an extend lets it expire."""
    status, paid = hold["status"], hold.get("captured_amount")
    if paid is not None and status != "captured":
        status, paid = f"{status}, {paid} captured", None
        status += f", {hold['held_amount']} still held" * ("ended_at" not in hold)
    if "ended_at" not in hold and hold.get("expires_at", hold.get("expire_time")) != hold.get("expire_time"):
        status += f", until {utc_time(hold['expires_at'])[:19]} UTC"
    return {**hold, "status": status, "captured_amount": paid}


def _venue_words(event: Json) -> str | None:
    """Describes the schedule and limit events, which _WORDS cannot format. Returns None for other events."""
    if event.get("event") == "schedule_changed":
        return schedule_words(event) or "no schedule"
    if event.get("event") == "limits_changed":
        return ", ".join(f"{name} {event[name]}" for name in SetLimits._fields[1:] if name in event) or "no limits"
    return None


def _session_words(session: Json) -> str:
    """`1 (trading, alice@desk2), connection 3 at n1.2, next incoming 8, reports from 5`."""
    name = "@".join(filter(None, (session["account"], session.get("suffix"))))
    where = f"connection {session['connection']} at {session.get('connected_at')}"
    return (
        f"{session['session_id']} ({session['session_type']}, {name}), "
        f"{where if 'connected_at' in session else 'not connected'}, next incoming {session['next_incoming']}, "
        f"{'reports' if session.get('sends_reports') else 'own messages'} from {session['mark_number']}"
    )


def _party(trade: Json, side: str) -> str:
    """`b1 of bob`, or `order 7` if the API key may not see the account; with the fee, if there are fees."""
    account, fee = trade.get(f"{side}_account"), trade.get(f"{side}_fee")
    name = f"{trade[f'{side}_client_order_id']} of {account}" if account else f"order {trade[f'{side}_order_id']}"
    return name if fee is None else f"{name} for a fee of {fee} {trade.get(f'{side}_fee_asset', '')}".rstrip()


def auction_words(event: Json) -> str:
    """Formats an auction's result or indication: `5 @ 100.25, imbalance 2 buy`, or `no price`."""
    told = "no price" if event.get("price") is None else f"{event['quantity']} @ {event['price']}"
    side = event.get("imbalance_side")
    return told if side is None else f"{told}, imbalance {event['imbalance_quantity']} {side}"


def reason_words(event: Json) -> str:
    reason = str(event["reason"])
    if event.get("prevented_by_order_id") is not None:
        reason += f": prevented by order {event['prevented_by_order_id']}"
    return f"{reason}: {event['detail']}" if event.get("detail") else reason


# ---------------------------------------------------------------- market


def ladder(book: Json) -> FittingTable:
    """The book as traders see it: the highest price first, and a bar for each quantity.

    In an auction the sides may cross; then a price may have a quantity on both.
    """
    title = f"{book['book']} at log index {book['log_index']}"
    if book.get("status") is not None:
        title += f", {book['status']}"
    if book.get("indication") is not None:
        title += f": {auction_words(book['indication'])}"
    bids, asks = ({price: quantity for price, quantity, *_ in book[side]} for side in ("bids", "asks"))
    largest = max(map(Decimal, (*bids.values(), *asks.values())), default=Decimal(1))
    rows: list[Json] = []
    for price in sorted({*bids, *asks}, key=Decimal, reverse=True):
        bars = [
            ("█" * max(1, int(Decimal(side[price]) / largest * LONGEST_BAR)), style)
            for side, style in ((bids, "green"), (asks, "red"))
            if price in side
        ]
        style = bars[0][1] if len(bars) == 1 else ""
        rows.append({"bid": bids.get(price), "price": (price, style), "ask": asks.get(price), "": Text.assemble(*bars)})
    if bids and asks:
        spread = min(map(Decimal, asks)) - max(map(Decimal, bids))
        middle = f"spread {spread:f}" if spread > 0 else f"crossed by {-spread:f}"
    else:
        middle = "no bids" if asks else "no asks" if bids else "empty"
    rows.insert(len(rows) if middle.startswith("crossed") else len(asks), {"price": (middle, "dim")})
    figures = (Column(name, name, right=True) for name in ("bid", "price", "ask"))
    return FittingTable(title, (*figures, Column("", "", rank=1)), rows)


def feed_line(message: Json) -> str:
    """A message of a feed in words: `#12 update of ACME to sequence 40: bid 100.25 3, ask 100.30 gone`."""
    place = f"#{message['log_index']} " if message.get("log_index") is not None else ""
    name = message.get("symbol") or message.get("account")
    words = f"{place}{message['channel']} of {name} {message['type']} at {message['sequence']}"
    parts = [
        f"{side} {quantity} @ {price}" if Decimal(quantity) else f"{side} @ {price} gone"
        for side, levels in (("bid", message.get("bids", ())), ("ask", message.get("asks", ())))
        for price, quantity in ((row["price"], row["quantity"]) if isinstance(row, dict) else row[:2] for row in levels)
    ]
    parts += [
        f"{order['side']} order {order['order_id']} {order['quantity']} @ {order['price']}"
        if message["channel"] == "l3"
        else f"order {order['order_id']} {order['side']} {order['leaves_quantity']} {order['status']}"
        for order in message.get("orders", ())
    ]
    trades = [message] if message.get("trade_id") is not None else message.get("trades", ())
    # A snapshot with `broken_trades` announces a bust. Its trades are old, so do not print them.
    if message["type"] == "update" or "broken_trades" not in message:
        parts += [
            f"trade {one['quantity']} @ {one['price']} ({'busted' if one.get('corrected') else one['taker_side']})"
            for one in trades
        ]
    parts += [
        event_line(event) for name in ("events", "adjustments", "broken_trades") for event in message.get(name, ())
    ]
    parts += [f"{one['balance']} {one['asset']}, {one['free']} free" for one in message.get("balances", ())]
    parts += [f"{one['quantity']} {one['symbol']}, profit {one['profit']}" for one in message.get("positions", ())]
    if message.get("status") is not None:
        parts.append(str(message["status"]))
    if message.get("settlement_price") is not None:
        parts.append("refunded" if message.get("settled_as") == "refunded" else f"settled at {settled_at(message)}")
    return f"{words}: {', '.join(parts)}" if parts else words


_UNDONE: Final = Column("note", lambda row: next(filter(row.get, ("corrected", "refunded")), ""), rare=True)
FILLS: Final = (
    Column("trade", "trade_id", right=True),
    Column("time (UTC)", "timestamp", rank=4),
    Column("account", "account", rank=1),
    Column("symbol", "symbol"),
    Column("side", "side"),
    Column("price", "price", right=True),
    Column("quantity", "quantity", right=True),
    Column("fee", "fee", right=True, rank=2, rare=True),
    Column("fee asset", "fee_asset", rank=2, rare=True),
    Column("role", "liquidity", rank=5),
    _UNDONE,
    Column("order", "order_id", right=True, rank=3),
    Column("client order id", "client_order_id", rank=6),
)
SETTLEMENTS: Final = (
    Column("time (UTC)", "timestamp", rank=2),
    Column("account", "account"),
    Column("symbol", "symbol"),
    Column("position", "quantity", right=True),
    Column("price", "price", right=True, rank=1),
    Column("got", "amount", right=True),
    Column("profit", "profit", right=True),
    Column("asset", "asset", rank=1),
    Column("corrected to", "corrected_price", right=True, rare=True),
    _UNDONE,
)
TRADES: Final = (
    Column("trade id", "trade_id", right=True, rank=3),
    Column("price", "price", right=True),
    Column("quantity", "quantity", right=True),
    Column("taker", lambda trade: _styled("auction" if trade.get("auction") else trade["taker_side"]), rank=1),
    _UNDONE,
    Column("maker order", "maker_order_id", right=True, rank=4),
    Column("taker order", "taker_order_id", right=True, rank=5),
    Column("log index", "log_index", right=True, rank=6),
    Column("time (UTC)", "timestamp", rank=2),
)


def _next_step(instrument: Json) -> str:
    if (step := instrument.get("next_step")) is None:
        return ""
    return f"{'ends' if step['status'] == 'ended' else step['status']} at {moment(step['time'])}"


INSTRUMENTS: Final = (
    Column("symbol", "symbol"),
    Column("title", "title", rank=1, rare=True, wrapped=True),
    Column("answer", "answer_text", rank=1, rare=True, wrapped=True),
    Column("floor", "floor_price", right=True, rank=3, rare=True),
    Column("cap", "cap_price", right=True, rank=3, rare=True),
    Column("open interest", "open_interest", right=True, rank=4, rare=True),
    Column("settled at", settled_at, right=True, rank=2, rare=True),
    Column("price decimals", "price_decimals", right=True, rank=4),
    Column("quantity decimals", "quantity_decimals", right=True, rank=5),
    Column("tick size", "tick_size", right=True, rank=2),
    Column("lot size", "lot_size", right=True, rank=3),
    Column("min quantity", "min_quantity", right=True, rank=6, rare=True),
    Column("max quantity", "max_quantity", right=True, rank=7, rare=True),
    Column("min notional", "min_notional", right=True, rank=8, rare=True),
    Column("max notional", "max_notional", right=True, rank=8, rare=True),
    Column("band %", "price_band", right=True, rank=9, rare=True),
    Column("protection %", "market_protection", right=True, rank=10, rare=True),
    Column("max orders", "max_open_orders", right=True, rank=11, rare=True),
    Column("max position", "max_position", right=True, rank=7, rare=True),
    Column("self-trade prevention", "self_trade_prevention", rank=12, rare=True),
    Column("paid in", "quote_asset", rank=13, rare=True),
    Column("maker fee %", "maker_fee", right=True, rank=13, rare=True),
    Column("taker fee %", "taker_fee", right=True, rank=13, rare=True),
    Column("self-trades", "self_trades", rank=12, rare=True),
    Column("fee asset", "fee_asset", rank=13, rare=True),
    Column("status", "status", rank=1),
    Column("next step (UTC)", _next_step, rank=2, rare=True, wrapped=True),
)
BALANCES: Final = (
    Column("account", "account"),
    Column("asset", "asset"),
    Column("balance", "balance", right=True, rank=1),
    Column("held", "held", right=True, rank=2),
    Column("credit limit", "credit_limit", right=True, rank=3),
    Column("free", "free", right=True),
)
FEES: Final = (
    Column("symbol", "symbol"),
    Column("maker fee %", "maker_fee", right=True),
    Column("taker fee %", "taker_fee", right=True),
)


def _largest_total(asset: Json) -> str:
    return largest_total(asset["decimals"])


ASSETS: Final = (
    Column("asset", "asset"),
    Column("decimals", "decimals", right=True),
    Column("largest total", _largest_total, right=True),
)


def account_table(account: Json) -> FittingTable:
    title = f"{account['account']}: {account['status']}"
    if account.get("cancel_at") is not None:
        title += f", orders are canceled at {utc_time(account['cancel_at'])[:19]} UTC"
    return FittingTable(title, FEES, account["fees"])


# ---------------------------------------------------------------- cluster


def short_digest(node: Json) -> str:
    return (node["digest"] or "")[:DIGEST_SHOWN]


NODES: Final = (
    Column("node", "id"),
    Column("role", "role", rank=2),
    Column("term", "term", right=True, rank=8),
    Column("commit index", "commit_index", right=True, rank=7),
    Column("applied index", "applied_index", right=True, rank=4),
    Column("lag", "lag", right=True, rank=3),
    Column("digest", short_digest, rank=6),
    Column("address", "api_address", rank=5),
    Column("history", "history", rank=4, rare=True),
    Column("release", release_text, rank=9, rare=True),
    Column("reachable", lambda node: "yes" if node["reachable"] else ("no", "bold red"), rank=1),
)
COMPARED_NODES: Final = (
    Column("node", "node"),
    Column("address", "address", rank=2),
    Column("chain digest", short_digest, rank=1),
    Column("history", "history", rank=1, rare=True),
    Column("verdict", "verdict", wrapped=True),
)


def history_text(history: NodeHistory) -> str:
    """Describes how complete a node's history is."""
    if history.complete_from is None:
        return history.state.replace("_", " ")
    return f"from {history.complete_from:,}" if history.complete_from else "complete"


def cluster_table(cluster: Json) -> FittingTable:
    leader = cluster["leader"]
    state = f"leader {leader}" if cluster["quorum"] and leader else "no leader" if cluster["quorum"] else "NO QUORUM"
    cluster_id = f", cluster id {cluster['id']}" if cluster.get("id") else ""
    return FittingTable(f"{cluster['name']}: {state}{cluster_id}", NODES, cluster["nodes"])


def clusters_view(cluster: Json) -> Group:
    """Shows a cluster, or all clusters behind a gateway."""
    clusters = [shard["cluster"] for shard in cluster["shards"]] if "shards" in cluster else [cluster]
    return Group(*(Group(cluster_table(one), *_fix_lines(one), *hidden_lines(one)) for one in clusters if one))


def hidden_lines(cluster: Json) -> list[str]:
    """Says why a cluster has no digests, if the key may not see them."""
    return [DIGESTS_HIDDEN] if cluster.get("digests_hidden") else []


def _fix_lines(cluster: Json) -> list[str]:
    if "fix_sessions" not in cluster:
        return []
    summary = cluster["fix_sessions"]
    connected = ", ".join(f"{count:,} at {node}" for node, count in summary["connected"].items())
    return [f"FIX sessions: {summary['count']:,}, connected: {connected or 'none'}"]


def verification_table(verification: Verification) -> FittingTable:
    index = verification.compared_index
    at_index = "no node answered" if index is None else f"at log index {index}"
    agreeing = "all that answer agree" if verification.missing else "all nodes agree"
    differs = verification.odd or verification.odd_histories
    failure = "THEY DIFFER" if differs else "THE SETTINGS DIFFER" if verification.different_settings else "not compared"
    outcome = agreeing if verification.compared_agree else failure
    histories = {history.node_id: {"history": history_text(history)} for history in verification.histories}
    rows = []
    for node in verification.nodes:
        if node.node_id in verification.odd:
            verdict = ("differs", "bold red")
        elif node.node_id in verification.odd_histories:
            verdict = ("its history differs", "bold red")
        elif node.node_id in verification.missing:
            # The advice would make the cell too wide.
            verdict = (without_advice(node.problem or "not compared"), "yellow")
        elif node.node_id in verification.unfinished_histories:
            verdict = ("its history is not ready", "yellow")
        else:
            verdict = ("agrees", "green") if verification.has_enough_nodes else ("alone", "")
        row = {"node": node.node_id, "address": node.url, "digest": node.chain_digest, "verdict": verdict}
        rows.append({**row, **histories.get(node.node_id, {})})
    return FittingTable(f"{outcome}, {at_index}", COMPARED_NODES, rows)
