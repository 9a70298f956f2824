"""`raftbook submit --dry-run`: estimates the results of commands.

The commands run in a local engine, loaded with the book that a node publishes. The estimate therefore misses hidden
quantity, other accounts' stop orders, and commands that would arrive first. All else is as in a real submission:
instrument rules and status, the account's own orders, matching, the API key's rights, and how a file is read.
"""

from collections.abc import Mapping, Sequence
from decimal import Decimal
from functools import partial
from typing import Any, Final

import typer

from cli.common.access import Access, talk
from cli.common.decimals import NodeDecimals
from cli.common.diagnosis import remedy_of
from cli.common.local_engine import ORIGIN, execute
from cli.common.market_view import MarketView, exchange_of, view_for
from cli.common.obstacles import Right, check_cluster, refusal_of_key, rights_for
from cli.common.submission import new_client_order_id
from cli.display.errors import ExitCode, tell, tell_warning
from cli.display.output import OutputFormat, print_json, wants_table
from cli.display.render import event_line
from raftbook.errors import NotEnabledError
from raftbook.formats.json import (
    Conditions,
    Json,
    KeptConditions,
    admitted,
    command_from_fields,
    decimal_text,
    event_to_json,
    order_to_json,
)
from raftbook.formats.json.admission import mistake_in
from raftbook.formats.json.commands import given_fields
from raftbook.formats.json.numbers import average_price, number_text, price_text
from raftbook.serving.service.order_warnings import warning_of_orders
from raftbook.time_zones import with_offsets
from raftbook.vocabulary.command_bytes import at_level, first_level
from raftbook.vocabulary.commands import Command, NewOrder
from raftbook.vocabulary.events import OrderState, Trade
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.types import Number, OrderStatus
lazy from raftbook.client import RaftbookClient

CAVEAT: Final = "without hidden quantity, stops of other accounts, and orders that arrive first"
OF_THE_LOG: Final = ("sequence", "log_index", "timestamp", "made_at", "made_index", "made_event")
_UNCERTAIN: Final = (*OF_THE_LOG, "trade_id", "trailing_since")
"""Fields whose values depend on when a command enters the Raft log. A dry run does not print them."""
_UNKNOWN_TO_A_DRY_RUN: Final = {
    "key_id": "the keys of the cluster",
    "node_id": "the nodes of the cluster",
}
"""Maps a command field to the data that a dry run lacks to check it. A command with such a field gets a warning."""


class DryRun:
    """A local exchange that starts with the market in `view`. `now` is in nanoseconds since the epoch.

    `forbidden` maps each right that the API key lacks to an error text.
    """

    def __init__(self, view: MarketView, now: int, forbidden: Mapping[Right, str] = {}) -> None:
        self._forbidden = forbidden
        self.log_index = view.log_index
        self._now = now
        self._exchange = exchange_of(view, now)
        self._last_known_order_id = self._exchange.registry.last_order_id

    def admit(self, command: Command, conditions: Conditions) -> Command:
        """Checks and completes the command as a node does before it logs it. Raises InvalidCommandError."""
        if (error := mistake_in(command)) is not None:
            raise error
        return with_offsets(admitted(command, conditions, self._exchange, self._now), self._now)

    def try_out(self, command: Command) -> Json:
        """Executes the command on the local exchange and returns its result. The next command sees its effects."""
        exchange = self._exchange
        command = at_level(command, exchange.feature_level)
        level, needed_level = exchange.feature_level, first_level(command)
        for right in rights_for(command):
            if right in self._forbidden:
                return self._refusal("forbidden", self._forbidden[right])
        if level < needed_level:
            detail = f"it needs feature level {needed_level}; the cluster has {level}, see `raftbook cluster upgrade`"
            return self._refusal(NotEnabledError.code, detail)
        executions = execute(exchange, command, timestamp=self._now)
        (own,) = (execution for execution in executions if execution.origin == ORIGIN)
        events = [event_to_json(event, exchange.instruments) for event in own.events]
        json: Json = {
            "dry_run": True,
            "log_index": self.log_index,
            "status": "accepted" if own.accepted else "rejected",
        }
        if not own.accepted:
            json |= {name: events[0][name] for name in ("reason", "detail") if events[0].get(name) is not None}
        if own.order is not None:
            json |= self._outcome_of(own.order, own) if own.accepted and isinstance(command, NewOrder) else {}
            json["order"] = self._order_to_json(own.order)
        if own.orders is not None:
            json["orders"] = [self._order_to_json(order) | self._outcome_of(order, own) for order in own.orders]
        if (warning := warning_of_orders(exchange, own)) is not None:
            json["warning"] = warning
        for field in _UNKNOWN_TO_A_DRY_RUN.keys() & command._fields:
            json["warning"] = f"the real result may differ: a dry run does not know {_UNKNOWN_TO_A_DRY_RUN[field]}"
        return json | {"events": [self._certain(event) for event in events]}

    def _refusal(self, reason: str, detail: str) -> Json:
        refused = {"status": "rejected", "reason": reason, "detail": detail, "events": []}
        return {"dry_run": True, "log_index": self.log_index, **refused}

    def _order_to_json(self, order: OrderState) -> Json:
        instruments = self._exchange.instruments
        json = self._certain(order_to_json(order, instruments))
        if (price := self._exchange.trigger_price(order.order_id)) is not None:
            json["trigger_price"] = price_text(price, instruments[order.symbol])
        return json

    def _outcome_of(self, state: OrderState, execution: Execution) -> Json:
        instrument = self._exchange.instruments[state.symbol]
        quantity_decimals = instrument.quantity_decimals
        json: Json = {"traded_quantity": decimal_text(state.filled_quantity, quantity_decimals)}
        if state.filled_quantity:
            notional = state.notional + instrument.floor * state.filled_quantity
            json["average_price"] = average_price(notional, state.filled_quantity, instrument.price_decimals)
            json |= _fee_of(state.order_id, execution)
        order = self._exchange.registry.find(state.account, state.client_order_id)
        is_waiting = order is not None and order.is_live
        json["waiting_quantity"] = decimal_text(state.leaves_quantity if is_waiting else 0, quantity_decimals)
        if order is not None and order.status == OrderStatus.OPEN and order.level is not None:
            shown = order.leaves_quantity - order.hidden_quantity
            json["quantity_ahead"] = decimal_text(order.level.quantity - shown, quantity_decimals)
        return json

    def _certain(self, told: Json) -> Json:
        """Returns `told` without the fields that a real run would change: log positions and the ids of new orders."""
        return {
            name: value
            for name, value in told.items()
            if name not in _UNCERTAIN
            and not (name.endswith("_id") and isinstance(value, int) and value > self._last_known_order_id)
        }


def _fee_of(order_id: int, execution: Execution) -> Json:
    """Returns the fee fields of this order. The execution may also have trades of other orders."""
    paid = [
        (fee, asset)
        for trade in execution.events
        if isinstance(trade, Trade)
        for payer, fee, asset in (
            (trade.maker_order_id, trade.maker_fee, trade.maker_fee_asset),
            (trade.taker_order_id, trade.taker_fee, trade.taker_fee_asset),
        )
        if payer == order_id and fee is not None
    ]
    if not paid:
        return {}
    (first, asset), total = paid[0], sum(fee.mantissa for fee, _ in paid)
    return {"fee": number_text(Number(total, first.decimals)), **({} if asset is None else {"fee_asset": asset})}


# ---------------------------------------------------------------- in words


def in_words(outcome: Mapping[str, Any]) -> str:
    """Describes a result, such as `would trade 3 at an average of 100.2533, and 2 would wait at 100.30 behind 7`."""
    if outcome["status"] == "rejected":
        detail = f": {outcome['detail']}" if outcome.get("detail") else ""
        return f"would be refused, {outcome['reason']}{detail}"
    if outcome["events"][0].get("duplicate") and (orders := outcome.get("orders") or [outcome.get("order")])[0]:
        return "was submitted before: " + ", ".join(
            f"order {one.get('order_id', one['client_order_id'])} is {one['status']}" for one in orders
        )
    if outcome["events"][0].get("duplicate"):
        return "was done before, and would change nothing: " + "; ".join(map(event_line, outcome["events"]))
    if "orders" in outcome:
        return "; ".join(
            f"order {place} ({order['side']} {order['order_type']}): {_of_order(order, order, outcome['events'])}"
            for place, order in enumerate(outcome["orders"], 1)
        )
    if "traded_quantity" not in outcome:
        return "would be done: " + "; ".join(event_line(event) for event in outcome["events"])
    return _of_order(outcome["order"], outcome, outcome["events"])


def _of_order(order: Mapping[str, Any], outcome: Mapping[str, Any], events: Sequence[Mapping[str, Any]]) -> str:
    parts = []
    if Decimal(outcome["traded_quantity"]):
        fee = f" for a fee of {outcome['fee']} {outcome.get('fee_asset', '')}".rstrip() if "fee" in outcome else ""
        parts.append(f"would trade {outcome['traded_quantity']} at an average of {outcome['average_price']}{fee}")
    if order["status"] == OrderStatus.INACTIVE.label:
        parts.append(f"{outcome['waiting_quantity']} would wait until the entry is filled")
    elif order["status"] == OrderStatus.UNTRIGGERED.label:
        parts.append(_of_stop(order))
    elif Decimal(outcome["waiting_quantity"]):
        place = f"at {order['price']}" if order.get("price") is not None else "for the auction"
        behind = outcome.get("quantity_ahead", "0")
        ahead = f" behind {behind}" if Decimal(behind) else ", first in the queue"
        parts.append(f"{outcome['waiting_quantity']} would wait {place}{ahead}")
    elif order["status"] != OrderStatus.FILLED.label:
        names = ("account", "client_order_id")
        reason = [event for event in events if all(event.get(name) == order[name] for name in names)][-1].get("reason")
        left = Decimal(order["quantity"]) - Decimal(order["filled_quantity"])
        parts.append(f"{left} would be canceled" + (f" ({reason})" if reason else ""))
    return ", and ".join(parts)


def _of_stop(stop: Mapping[str, Any]) -> str:
    if "trigger_price" in stop:
        return f"would trail by {stop['trailing_percent']} %, and now wait for a trade at {stop['trigger_price']}"
    trade = f"a trade at {stop['stop_price']}" if "stop_price" in stop else "the first trade"
    then = f", and then trail by {stop['trailing_percent']} %" if "trailing_percent" in stop else ""
    return f"would wait for {trade}{then}"


def dry_run_order(fields: Mapping[str, Any], *, access: Access, output: OutputFormat | None) -> None:
    """Prints the estimated result of a new order or list with these `fields`. Exits with 1 if it would be refused."""
    decimals = NodeDecimals(access)
    fields = {**given_fields(fields), **decimals.decided(fields)}
    conditions = KeptConditions()
    op = str(fields["op"])
    read = partial(command_from_fields, op, generate_client_order_id=new_client_order_id, decimals=decimals)
    read(fields, admit=KeptConditions())  # Check the fields before a node is asked.
    fields = {**fields, **decimals.missing_account(op, fields)}
    command = read(fields, admit=conditions)
    dry_run = talk(access, lambda client: dry_run_of([command], client, access))
    command = dry_run.admit(command, conditions.conditions)
    outcome = dry_run.try_out(command)
    if wants_table(output):
        print(in_words(outcome))
        tell(f"nothing was submitted; this is an estimate at log index {dry_run.log_index}, {CAVEAT}")
    else:
        print_json(outcome)
    if outcome["status"] == "accepted":
        tell_warning(outcome)
    else:
        remedy = talk(access, lambda client: remedy_of(client, fields, outcome))
        if remedy is not None:
            tell(remedy)
        raise typer.Exit(ExitCode.FAILED)


async def dry_run_of(commands: Sequence[Command], client: RaftbookClient, access: Access) -> DryRun:
    await check_cluster(client)
    forbidden = {
        right: detail
        for right in {right for command in commands for right in rights_for(command)}
        if (detail := await refusal_of_key(client, access, *right))
    }
    allowed = [command for command in commands if forbidden.keys().isdisjoint(rights_for(command))]
    return DryRun(await view_for(client, allowed), client.log_time_now, forbidden)
