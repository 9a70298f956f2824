"""`raftbook submit --dry-run`: estimates the results of commands.

It runs them through the engine, with the book that a node shows. So the estimate leaves out hidden quantity, stops of
other accounts, and commands that the log orders first. The rest is as in a real submission: the instrument's rules and
status, the account's own orders, and the matching.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import typer

from cli.common.access import Access, talk
from cli.common.decimals import NodeDecimals
from cli.common.diagnosis import remedy_of
from cli.common.submission import new_client_order_id, with_plain_numbers
from cli.display.errors import ExitCode, WrongUsageError, tell
from cli.display.output import OutputFormat, print_json, wants_table
from cli.files.bulk_submission import opened, refusal
from cli.files.matcher import ORIGIN, execute
from cli.files.order_file import lines_of_file
from raftbook.engine.exchange import Exchange
from raftbook.engine.state.listing import Fees
from raftbook.engine.state.order import Order, OrderRequest, order_of
from raftbook.engine.trading.triggers import await_trigger
from raftbook.errors import InvalidCommandError, NotEnabledError
from raftbook.json_format import (
    Conditions,
    Json,
    KeptConditions,
    admitted,
    command_from_fields,
    decimal_text,
    event_to_json,
    order_to_json,
)
from raftbook.json_format.numbers import average_price
from raftbook.order_files.streams import command_of
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.command_bytes import first_level
from raftbook.vocabulary.commands import Command, NewOrder, SetStatus
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.records import AccountRecord
from raftbook.vocabulary.snapshot_rows import OrderRow
from raftbook.vocabulary.types import (
    FEE_DECIMALS,
    NEWEST_LEVEL,
    AccountStatus,
    OrderStatus,
    OrderType,
    Peg,
    SelfTradePrevention,
    Side,
    TimeInForce,
    TradingStatus,
)

if TYPE_CHECKING:
    from raftbook.client import OrderBook, RaftbookClient
    from raftbook.order_files import Line
    from raftbook.vocabulary.execution import Execution

CAVEAT: Final = "without hidden quantity, stops of other accounts, and orders that arrive first"
_UNCERTAIN: Final = ("sequence", "log_index", "timestamp", "trade_id")
"""Fields that get their values from the log. An estimate leaves them out."""


class MarketView(NamedTuple):
    """The market as nodes show it, in the documents of the HTTP interface.

    `books` holds level 3 books by symbol. `last_prices` holds the symbols that have traded. `orders` holds the orders,
    in every status, of the accounts that the commands name. If orders are backed by money, `accounts` and `balances`
    are those of these accounts.
    """

    instruments: Sequence[Mapping[str, Any]]
    books: Mapping[str, Mapping[str, Any]]
    last_prices: Mapping[str, str]
    orders: Sequence[Mapping[str, Any]]
    assets: Sequence[Mapping[str, Any]] = ()
    accounts: Sequence[Mapping[str, Any]] = ()
    balances: Sequence[Mapping[str, Any]] = ()
    feature_level: int = 1

    @property
    def log_index(self) -> int:
        """The log index of the oldest book."""
        return min((int(book["log_index"]) for book in self.books.values()), default=0)


class DryRun:
    """A local exchange that starts with the market in `view`. `now` is in nanoseconds since the epoch."""

    def __init__(self, view: MarketView, now: int) -> None:
        self.log_index = view.log_index
        self._now = now
        self._exchange = exchange_of(view)
        self._last_known_order_id = self._exchange.registry.last_order_id

    def admit(self, command: Command, conditions: Conditions) -> Command:
        """See `admitted`."""
        return admitted(command, conditions, self._exchange, self._now)

    def try_out(self, command: Command) -> Json:
        """Executes the command on the local exchange and returns its result. The next command sees its effects."""
        exchange = self._exchange
        level, needed_level = exchange.feature_level, first_level(command)
        if level < needed_level:
            detail = f"it needs feature level {needed_level}; the cluster has {level}, see `raftbook cluster upgrade`"
            refusal = {"status": "rejected", "reason": NotEnabledError.code, "detail": detail, "events": []}
            return {"dry_run": True, "log_index": self.log_index, **refusal}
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
        if own.accepted and isinstance(command, NewOrder):
            json |= self._outcome_of_order(command, own)
        if own.order is not None:
            json["order"] = self._certain(order_to_json(own.order, exchange.instruments))
        return json | {"events": [self._certain(event) for event in events]}

    def _outcome_of_order(self, command: NewOrder, execution: Execution) -> Json:
        """How much would trade, at which average price, how much would wait, and the quantity ahead of it."""
        state = execution.order
        assert state is not None, "an accepted order is told"
        instrument = self._exchange.instruments[command.symbol]
        quantity_decimals = instrument.quantity_decimals
        json: Json = {"traded_quantity": decimal_text(state.filled_quantity, quantity_decimals)}
        if state.filled_quantity:
            json["average_price"] = average_price(state.notional, state.filled_quantity, instrument.price_decimals)
            fees = [event.taker_fee for event in execution.events if isinstance(event, Trade) and event.taker_fee]
            if fees:
                json["fee"] = decimal_text(sum(fee.mantissa for fee in fees), fees[0].decimals)
        order = self._exchange.registry.find(command.account, command.client_order_id)
        is_waiting = order is not None and order.is_live
        json["waiting_quantity"] = decimal_text(state.leaves_quantity if is_waiting else 0, quantity_decimals)
        if order is not None and order.status == OrderStatus.OPEN and order.level is not None:
            shown = order.leaves_quantity - order.hidden_quantity
            json["quantity_ahead"] = decimal_text(order.level.quantity - shown, quantity_decimals)
        return json

    def _certain(self, told: Json) -> Json:
        """Leaves out log positions, and the ids of orders that exist only in this estimate."""
        return {
            name: value
            for name, value in told.items()
            if name not in _UNCERTAIN
            and not (name.endswith("order_id") and isinstance(value, int) and value > self._last_known_order_id)
        }


# ---------------------------------------------------------------- the local exchange


def exchange_of(view: MarketView) -> Exchange:
    """An exchange with the books in `view`: the accounts' own orders as a whole, and the visible part of all others."""
    exchange = Exchange(feature_level=view.feature_level)
    additions = (
        *(command_from_fields("add_asset", asset) for asset in view.assets),
        *(
            command_from_fields(
                "add_instrument", {name: value for name, value in instrument.items() if name != "status"}
            )
            for instrument in view.instruments
        ),
    )
    execute(exchange, *additions)
    _give_money(exchange, view)
    own = {order["order_id"]: order for order in view.orders}
    others = "-".join(["others", *sorted({order["account"] for order in view.orders})])  # Unlike all of them.
    resting: dict[int, Order] = {}
    for symbol, shown in view.books.items():
        for side, rows in (("buy", shown["bids"]), ("sell", shown["asks"])):
            for row in rows:  # By priority.
                known = own.get(row["order_id"], {})
                foreign = {
                    "client_order_id": str(row["order_id"]),
                    "leaves_quantity": row["quantity"],
                    "account": others,
                }
                foreign |= {**_FOREIGN, **row, "symbol": symbol, "side": side}
                order = _order(known if known.get("status") == OrderStatus.OPEN.label else foreign, exchange)
                exchange.books[symbol].side_of(order.side).add_at(order.price, order)
                resting[order.order_id] = order
        if symbol in view.last_prices:
            book = exchange.books[symbol]
            book.last_trade = _units(view.last_prices[symbol], book.instrument.price_decimals)
    registry = exchange.registry
    for order_id in sorted({*own, *resting}):
        order = resting.get(order_id) or _order(own[order_id], exchange)
        registry.last_order_id = order_id
        if not order.is_live:
            registry.closed.add(order)
        elif order_id in resting:
            registry.add(order)
        elif order.status == OrderStatus.UNTRIGGERED:
            registry.add(order)
            await_trigger(order, exchange.books[order.symbol])
        elif order.price == NONE:  # It waits for an auction. Any other has left the book since.
            registry.add(order)
            exchange.books[order.symbol].side_of(order.side).unpriced.append(order)
    halted = (instrument for instrument in view.instruments if instrument["status"] != TradingStatus.TRADING.label)
    execute(exchange, *(SetStatus(one["symbol"], TradingStatus[one["status"].upper()]) for one in halted))
    return exchange


def _give_money(exchange: Exchange, view: MarketView) -> None:
    """Gives the accounts their money, fees and status. Orders of others need no money, since they are in the book."""
    for balance in view.balances:
        decimals = exchange.assets[balance["asset"]].decimals
        own = exchange.registry.account(balance["account"]).balance(balance["asset"])
        own.amount = _units(balance["balance"], decimals)
        own.credit_limit = _units(balance["credit_limit"], decimals)
    for account in view.accounts:
        exchange.keep_account(AccountRecord(account["account"], AccountStatus[account["status"].upper()]))
        for fees in account["fees"]:
            settlement = exchange.books[fees["symbol"]].listing.settlement
            assert settlement is not None, "only instruments with assets have fees"
            rates = (_units(fees[name], FEE_DECIMALS) for name in ("maker_fee", "taker_fee"))
            settlement.own_fees[account["account"]] = Fees(*rates)


_FOREIGN: Final = {
    "order_type": OrderType.LIMIT.label,
    "time_in_force": TimeInForce.GTC.label,
    "status": OrderStatus.OPEN.label,
}
"""What the estimate assumes about orders of other accounts."""
_NOT_SHOWN: Final = {
    **dict.fromkeys(("price", "stop_price", "display_quantity", "visible_quantity", "expire_time", "entered")),
    "post_only": False,
    "filled_quantity": "0",
    "notional": "0",
    "self_trade_prevention": SelfTradePrevention.NONE.label,
}
"""The fields of an order that its document may leave out."""
_WORDS: Final[Mapping[str, Any]] = {
    "side": Side,
    "order_type": OrderType,
    "time_in_force": TimeInForce,
    "status": OrderStatus,
    "self_trade_prevention": SelfTradePrevention,
    "peg": Peg,
}


def _order(json: Mapping[str, Any], exchange: Exchange) -> Order:
    """The engine's order for a document."""
    listing = exchange.books[json["symbol"]].listing
    prices, quantities = listing.price_decimals, listing.quantity_decimals
    decimals = {"price": prices, "stop_price": prices, "notional": prices + quantities}
    row: dict[str, Any] = {**_NOT_SHOWN, **json}
    for name, value in row.items():
        if name in _WORDS:
            row[name] = _WORDS[name][value.upper()]
        elif value is not None and (name in decimals or name.endswith("quantity")):
            row[name] = _units(value, decimals.get(name, quantities))
    is_iceberg = row["status"] == OrderStatus.OPEN and row["visible_quantity"] is not None
    row["hidden_quantity"] = row["leaves_quantity"] - row["visible_quantity"] if is_iceberg else 0
    fields = {name: row[name] for name in OrderRow.__struct_fields__ if name in row}
    order = order_of(OrderRow(**fields), OrderRequest(), listing, exchange.registry.account(row["account"]))
    if "peg" in json:  # Its price came from the book. The document does not show whether it was entered with a limit.
        order.entered = order.terms()
        order.entered.price = NONE
    return order


def _units(text: str, decimals: int) -> int:
    return int(Decimal(text).scaleb(decimals))


# ---------------------------------------------------------------- in words


def in_words(outcome: Mapping[str, Any]) -> str:
    """`would trade 3 at an average of 100.2533, and 2 would wait at 100.30 behind 7`."""
    if outcome["status"] == "rejected":
        detail = f": {outcome['detail']}" if outcome.get("detail") else ""
        return f"would be refused, {outcome['reason']}{detail}"
    if outcome["events"][0].get("duplicate"):
        return f"was submitted before: order {outcome['order']['order_id']} is {outcome['order']['status']}"
    if "traded_quantity" not in outcome:
        from cli.display.render import event_line

        return "would be done: " + "; ".join(event_line(event) for event in outcome["events"])
    return ", and ".join(_parts_of_order(outcome))


def _parts_of_order(outcome: Mapping[str, Any]) -> list[str]:
    order = outcome["order"]
    parts = []
    if Decimal(outcome["traded_quantity"]):
        fee = f" for a fee of {outcome['fee']}" if "fee" in outcome else ""
        parts.append(f"would trade {outcome['traded_quantity']} at an average of {outcome['average_price']}{fee}")
    if order["status"] == OrderStatus.UNTRIGGERED.label:
        parts.append(f"would wait for a trade at {order['stop_price']}")
    elif Decimal(outcome["waiting_quantity"]):
        place = f"at {order['price']}" if order.get("price") is not None else "for the auction"
        behind = outcome.get("quantity_ahead", "0")
        ahead = f" behind {behind}" if Decimal(behind) else ", first in the queue"
        parts.append(f"{outcome['waiting_quantity']} would wait {place}{ahead}")
    elif order["status"] != OrderStatus.FILLED.label:
        reason = outcome["events"][-1].get("reason")
        left = Decimal(order["quantity"]) - Decimal(order["filled_quantity"])
        parts.append(f"{left} would be canceled" + (f" ({reason})" if reason else ""))
    return parts


def dry_run_order(fields: Json, *, access: Access, output: OutputFormat | None) -> None:
    """Prints the estimated result of a new order with these `fields`. Exits with 1 if it would be refused."""
    fields = with_plain_numbers(fields, access)
    conditions = KeptConditions()
    command = command_from_fields("new", fields, generate_client_order_id=new_client_order_id, admit=conditions)
    dry_run = _dry_run_of([command], access)
    command = dry_run.admit(command, conditions.conditions)
    outcome = dry_run.try_out(command)
    if wants_table(output):
        print(in_words(outcome))
        tell(f"nothing was submitted; this is an estimate at log index {dry_run.log_index}, {CAVEAT}")
    else:
        print_json(outcome)
    if outcome["status"] == "rejected":
        remedy = talk(access, lambda client: remedy_of(client, fields, outcome))
        if remedy is not None:
            tell(remedy)
        raise typer.Exit(ExitCode.FAILED)


def dry_run_file(
    file: str, *, access: Access, output: OutputFormat | None, from_line: int, sheet: str | None = None
) -> None:
    """The same for each line of `file`, which is held in memory. Each command sees the effects of those before it."""
    read: list[tuple[Line, Command | InvalidCommandError, KeptConditions]] = []
    with opened(file) as descriptor:
        for line in lines_of_file(file, descriptor, NodeDecimals(access), sheet):
            if line.number >= from_line:
                kept = KeptConditions()
                try:
                    read.append((line, command_of(line, new_client_order_id, kept), kept))
                except InvalidCommandError as error:
                    read.append((line, error, kept))
    dry_run = _dry_run_of([command for _, command, _ in read if not isinstance(command, InvalidCommandError)], access)
    counts: Counter[str] = Counter()
    for line, command, kept in read:
        try:
            if isinstance(command, InvalidCommandError):
                raise command
            outcome: dict[str, Any] = {**dry_run.try_out(dry_run.admit(command, kept.conditions)), "line": line.number}
        except InvalidCommandError as error:
            outcome = {"dry_run": True, "log_index": dry_run.log_index, **refusal(line, error)}
        counts[outcome["status"]] += 1
        if wants_table(output):
            print(f"line {line.number} {in_words(outcome)}")
        else:
            print_json(outcome)
    outcomes = ", ".join(f"{count:,} would be {status}" for status, count in sorted(counts.items())) or "no commands"
    tell(f"{outcomes}; nothing was submitted; this is an estimate at log index {dry_run.log_index}, {CAVEAT}")
    if counts["rejected"]:
        raise typer.Exit(ExitCode.FAILED)


def _dry_run_of(commands: Sequence[Command], access: Access) -> DryRun:
    return DryRun(talk(access, lambda client: view_for(client, commands)), time.time_ns())


def _of_one_shard(
    gateway: Mapping[str, Any], instruments: Sequence[Mapping[str, Any]], commands: Sequence[Command]
) -> tuple[Mapping[str, Any], list[Mapping[str, Any]]]:
    """The cluster and the instruments of the shard that the commands name. Each shard has its own order ids."""
    symbols = {getattr(command, "symbol", None) for command in commands}
    shards = [shard for shard in gateway["shards"] if symbols.intersection(shard["symbols"])]
    own = [instrument for instrument in instruments for shard in shards if instrument["shard"] == shard["shard"]]
    if len(shards) != 1 or any("base_asset" in instrument for instrument in own):
        raise WrongUsageError(
            "through a gateway, --dry-run can try only orders of one shard without money; give --url of a node of the "
            "shard"
        )
    return shards[0]["cluster"] or {}, [{name: one[name] for name in one if name != "shard"} for one in own]


async def view_for(client: RaftbookClient, commands: Sequence[Command]) -> MarketView:
    """The part of the market that these commands concern."""
    cluster: Mapping[str, Any] = await client.cluster()
    instruments: Sequence[Mapping[str, Any]] = await client.instruments()
    if "shards" in cluster:
        cluster, instruments = _of_one_shard(cluster, instruments, commands)
    accounts = {str(account) for command in commands if (account := getattr(command, "account", None)) is not None}
    orders: list[Any] = []
    for account in sorted(accounts):
        orders += await client.orders(account=account, status="all")
    # An account's orders may be anywhere, and a command may name one of them by its number alone.
    concerned = {getattr(command, "symbol", None) for command in commands} | {order["symbol"] for order in orders}
    books: dict[str, OrderBook] = {}
    last_prices: dict[str, str] = {}
    known = [instrument["symbol"] for instrument in instruments]
    for symbol in known:
        if symbol in concerned:
            books[symbol] = await client.book(symbol, level=3)
            last_prices.update([(symbol, trade["price"]) for trade in await client.trades(symbol, limit=1)])
    view = MarketView(
        instruments,
        books,
        last_prices,
        [order for order in orders if order["symbol"] in known],
        feature_level=min(NEWEST_LEVEL, cluster.get("feature_level", 1)),
    )
    if not any("base_asset" in instrument for instrument in instruments):
        return view
    return view._replace(
        assets=await client.assets(),
        accounts=[await client.account(account) for account in sorted(accounts)],
        balances=[balance for account in sorted(accounts) for balance in await client.balances(account=account)],
    )
