"""Fetches the market from a node, and builds a local exchange from that data. Dry runs execute on this exchange."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final, NamedTuple

from cli.common.decimals import instrument_named
from cli.common.local_engine import execute
from cli.display.errors import WrongUsageError
from raftbook.engine.book.order import Order, OrderList, order_of
from raftbook.engine.book.order_book import OrderBook
from raftbook.engine.book.terms import OrderRequest, number_in
from raftbook.engine.exchange import Exchange
from raftbook.engine.instrument.listing import Fees
from raftbook.engine.markets.questions import symbols_added
from raftbook.engine.trading.matching import waits_for_uncross
from raftbook.engine.trading.triggers import await_trigger
from raftbook.errors import ProblemError
from raftbook.formats.json import command_from_fields
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.commands import (
    NO_QUANTITY,
    OF_MONEY,
    TAIL,
    AddInstrument,
    AddQuestion,
    Capture,
    Command,
    Deposit,
    Hold,
    NewList,
    Release,
    SetStatus,
    Settle,
)
from raftbook.vocabulary.fields import Amount, Word
from raftbook.vocabulary.records import AccountRecord, HoldRecord, Instrument, Leg
from raftbook.vocabulary.snapshot_rows import OrderRow
from raftbook.vocabulary.types import (
    FEE_DECIMALS,
    HUNDRED_PERCENT,
    LEDGER_LEVEL,
    MAX_INTEGER,
    NEWEST_LEVEL,
    PERCENT_DECIMALS,
    STOPS_LEVEL,
    AccountStatus,
    HoldStatus,
    ListType,
    Number,
    OrderStatus,
    OrderType,
    SelfTradePrevention,
    Side,
    TimeInForce,
    TradingStatus,
)
lazy from raftbook.client import RaftbookClient

_MOST_LOOKUPS: Final = 1_000
_NAMES_OF_ORDERS: Final = ("order_id", "client_order_id", "client_list_id")


class MarketView(NamedTuple):
    """The market data that a dry run needs, as JSON documents of the HTTP API.

    `books` maps a symbol to its order-by-order (L3) book, and `last_prices` to its last trade price. `accounts` are the
    accounts that the commands name, and `orders` are their orders in every status. `balances` and `positions` are also
    theirs, and are filled only if assets are involved. `limits` has `set_account_limits` fields for the venue and them.
    `holds` are the open holds of the accounts for which a command makes or ends one. If all commands are payments, the
    view needs no orders, positions, fees or limits of accounts.

    `unsized_exits` has (account, client order id) of the exit orders of lists that are entered without a quantity. It
    is taken from the commands, because the API does not show this.
    """

    instruments: Sequence[Mapping[str, Any]]
    books: Mapping[str, Mapping[str, Any]]
    last_prices: Mapping[str, str]
    orders: Sequence[Mapping[str, Any]]
    assets: Sequence[Mapping[str, Any]] = ()
    accounts: Sequence[Mapping[str, Any]] = ()
    balances: Sequence[Mapping[str, Any]] = ()
    feature_level: int = 1
    unsized_exits: Collection[tuple[str, str]] = ()
    positions: Sequence[Mapping[str, Any]] = ()
    limits: Sequence[Mapping[str, Any]] = ()
    holds: Sequence[Mapping[str, Any]] = ()
    first_index: int = 0
    """The node's log index when the instruments were read."""

    @property
    def log_index(self) -> int:
        return min((int(book["log_index"]) for book in self.books.values()), default=self.first_index)


def _of_one_shard(
    gateway: Mapping[str, Any], instruments: Sequence[Mapping[str, Any]], commands: Sequence[Command]
) -> tuple[Mapping[str, Any], list[Mapping[str, Any]]]:
    """Returns (cluster status, instruments) of the one shard that the commands use. Order ids are per shard."""
    symbols = {getattr(command, "symbol", None) for command in commands}
    shards = [shard for shard in gateway["shards"] if symbols.intersection(shard["symbols"])]
    own = [instrument for instrument in instruments for shard in shards if instrument["shard"] == shard["shard"]]
    if len(shards) != 1 or any("quote_asset" in instrument for instrument in own):
        raise WrongUsageError(
            "through a gateway, --dry-run can try only orders of one shard without money; give --url of a node of the "
            "shard"
        )
    cluster = {**(shards[0]["cluster"] or {}), "shard": shards[0]["shard"]}
    return cluster, [{name: one[name] for name in one if name != "shard"} for one in own]


def _named_symbols(commands: Sequence[Command], orders: Iterable[Mapping[str, Any]]) -> set[str]:
    """Returns the symbols that the commands name, plus those of existing orders whose ids the commands mention."""
    parts = [part for command in commands for part in (command, *getattr(command, "orders", ()))]
    names = {getattr(part, field, None) for part in parts for field in _NAMES_OF_ORDERS} - {None}
    symbols = {symbol for part in parts if (symbol := getattr(part, "symbol", None))}
    symbols |= {name for one in commands if isinstance(one, AddQuestion) for name in symbols_added(one)}
    return symbols | {order["symbol"] for order in orders if names.intersection(map(order.get, _NAMES_OF_ORDERS))}


async def view_for(client: RaftbookClient, commands: Sequence[Command]) -> MarketView:
    """Fetches the part of the market that these commands can affect."""
    cluster: Mapping[str, Any] = await client.cluster()
    parts = [part for command in commands for part in (command, *getattr(command, "legs", ()))]
    # The result of a deposit does not depend on its account.
    accounts = {name for one in parts if not isinstance(one, Deposit) and (name := getattr(one, "account", None))}
    traders = [] if all(isinstance(command, OF_MONEY) for command in commands) else sorted(accounts)
    orders: list[Any] = []
    for account in traders:
        orders += await client.orders(account=account, status="all")
    instruments: Sequence[Mapping[str, Any]] = await client.instruments()
    first_index = client.log_index
    others = sorted(_named_symbols(commands, orders) - {one["symbol"] for one in instruments})
    ended = [one for symbol in others if (one := await instrument_named(client, symbol)) is not None]
    instruments = [*instruments, *ended]
    if is_gateway := "shards" in cluster:
        cluster, instruments = _of_one_shard(cluster, instruments, commands)
    # Also fetch every book in which the accounts have orders: a command may give only an order id, and no symbol.
    concerned = {getattr(command, "symbol", None) for command in commands} | {order["symbol"] for order in orders}
    books: dict[str, Mapping[str, Any]] = {}
    last_prices: dict[str, str] = {}
    known = [instrument["symbol"] for instrument in instruments]
    for symbol in known:
        if symbol in concerned:
            books[symbol] = await client.book(symbol, level=3, depth="all")
            tickers = (await client.tickers(symbol=symbol))["tickers"]
            last_prices |= {one["symbol"]: price for one in tickers if (price := one.get("last_price"))}
    view = MarketView(
        instruments,
        books,
        last_prices,
        [order for order in orders if order["symbol"] in known],
        first_index=first_index,
        feature_level=min(NEWEST_LEVEL, cluster.get("feature_level", 1)),
        unsized_exits={
            (order.account, order.client_order_id)
            for command in commands
            if isinstance(command, NewList)
            for order in command.orders[1:]
            if order.quantity == NO_QUANTITY
        },
    )
    view = view._replace(limits=await _limits_of(client, cluster, traders))
    if is_gateway:
        return view
    listed = None if traders else await _listed_accounts(client, accounts)
    if listed is None:
        view = view._replace(accounts=[await client.account(account, ended=0) for account in sorted(accounts)])
    is_about_money = any(hasattr(part, "asset") or getattr(part, "quote_asset", None) for part in parts)
    with_holds = {one.account for one in commands if isinstance(one, Hold | Capture | Release)}
    with_holds |= {leg.account for leg in parts if isinstance(leg, Leg) and leg.hold is not None}
    if view.feature_level >= LEDGER_LEVEL:
        view = view._replace(holds=[hold for name in sorted(with_holds) for hold in await client.holds(account=name)])
    if not is_about_money and not with_holds and not any("quote_asset" in instrument for instrument in instruments):
        return view
    if listed is not None:
        balances = [balance for account in listed for balance in account["balances"]]
        return view._replace(accounts=listed, assets=await client.assets(), balances=balances)
    holders = traders if any("cap_price" in instrument for instrument in instruments) else []
    return view._replace(
        positions=[position for account in holders for position in await client.positions(account=account)],
        assets=await client.assets(),
        balances=[balance for account in sorted(accounts) for balance in await client.balances(account=account)],
    )


async def _listed_accounts(client: RaftbookClient, names: Collection[str]) -> list[Mapping[str, Any]] | None:
    """Returns these accounts with their balances, from one list. None if they are few, or the key is no admin's."""
    try:
        if len(names) > _MOST_LOOKUPS:
            return [account for account in await client.accounts() if account["account"] in names]
    except ProblemError as problem:
        if problem.code != "forbidden":
            raise
    return None


async def _limits_of(
    client: RaftbookClient, cluster: Mapping[str, Any], accounts: Iterable[str]
) -> list[Mapping[str, Any]]:
    usages: list[Mapping[str, Any]] = [usage for account in accounts for usage in await client.usage(account=account)]
    own = [usage for usage in usages if usage.get("shard") == cluster.get("shard")]
    return [cluster["account_limits"], *({name: one[name] for name in ("account", *one["own_limits"])} for one in own)]


# ---------------------------------------------------------------- the local exchange


def exchange_of(view: MarketView, now: int = 0) -> Exchange:
    """Builds a local exchange from `view`. Own orders are complete; other accounts' have only their visible part."""
    exchange = Exchange(feature_level=view.feature_level)
    terms = [name for name in AddInstrument._fields if name != "status"]
    additions = (
        *(command_from_fields("add_asset", asset) for asset in view.assets),
        *(
            command_from_fields("add_instrument", {name: one[name] for name in terms if name in one})
            for one in view.instruments
        ),
        *(
            command_from_fields("set_schedule", {"symbol": one["symbol"], **one["schedule"]})
            for one in view.instruments
            if "schedule" in one
        ),
        *(command_from_fields("set_account_limits", one) for one in view.limits),
    )
    execute(exchange, *additions, timestamp=now)
    _give_money(exchange, view)
    _add_orders(exchange, view)
    others = [one for one in view.instruments if one["status"] != exchange.books[one["symbol"]].status.label]
    execute(exchange, *(SetStatus(one["symbol"], TradingStatus[one["status"].upper()]) for one in others))
    settled = [one for one in view.instruments if "settlement_price" in one]
    execute(exchange, *(Settle(one["symbol"], _number(one["settlement_price"])) for one in settled))
    # Copy the held amounts instead of computing them, so that the free balances are exactly the node's.
    for balance in view.balances:
        held = _units(balance["held"], exchange.assets[balance["asset"]].decimals)
        exchange.registry.account(balance["account"]).balance(balance["asset"]).held = held
    return exchange


def _add_orders(exchange: Exchange, view: MarketView) -> None:
    shown = {
        row["order_id"]: {**row, "symbol": symbol, "side": side}
        for symbol, book in view.books.items()
        for side, rows in (("buy", book["bids"]), ("sell", book["asks"]))
        for row in rows  # By priority.
    }
    own = {one["order_id"]: one for one in view.orders}
    # The books were fetched after the orders. If an order has joined or left a book in between, the book wins.
    orders = {
        order_id: _order(one, exchange, is_unsized=(one["account"], one["client_order_id"]) in view.unsized_exits)
        for order_id, one in own.items()
        if (one["status"] == OrderStatus.OPEN.label and "price" in one) == (order_id in shown)
    }
    _link(exchange, orders.values())
    # One made-up account owns all other traders' orders. Its name cannot equal that of any of our accounts.
    others = "-".join(["others", *sorted({one["account"] for one in view.orders})])
    for order_id, row in shown.items():
        if order_id not in orders:
            names = {"client_order_id": str(order_id), "account": others}
            orders[order_id] = _order({**_FOREIGN, **row, **names, "leaves_quantity": row["quantity"]}, exchange)
        order = orders[order_id]
        book = exchange.books[order.symbol]
        book.side_of(order.side).add_at(order.price, order)
        if waits_for_uncross(order):
            book.until_uncross[order_id] = order
    for symbol, price in view.last_prices.items():
        book = exchange.books[symbol]
        book.last_trade = _price(price, book.instrument)
    registry = exchange.registry
    registry.last_order_id = max((*own, *shown), default=0)
    for order_id, order in sorted(orders.items()):
        if not order.is_live:
            registry.closed.add(order)
            continue
        registry.add(order)
        registry.add_to_group(order, NONE)
        if order_id not in shown:
            _let_wait(order, own[order_id], exchange.books[order.symbol])
    for one in view.instruments:
        book = exchange.books[one["symbol"]]
        if book.has_stops and one["status"] in ("trading", "auction"):
            # Do not check the stop orders until the next trade. Either the node has already checked them against the
            # last price, or it has suspended them after a trade correction.
            book.has_broken_trades, book.new_stops = True, {}


def _link(exchange: Exchange, orders: Iterable[Order]) -> None:
    """Groups the live orders into their order lists, and reserves the funds that each list needs."""
    lists: dict[int, OrderList] = {}
    for order in orders:
        if order.is_live and (list_id := number_in(order.tail, "list_id")) != NONE:
            lists.setdefault(list_id, OrderList(order, is_legacy=exchange.feature_level < STOPS_LEVEL)).add(order)
    for list_id, order_list in lists.items():
        order_list.has_traded = any(one.filled_quantity for one in order_list.orders if one is not order_list.entry)
        order_list.hold()
        if order_list.orders[0].status == OrderStatus.INACTIVE:  # The list's entry order is filled.
            exchange.books[order_list.listing.symbol].due_lists[list_id] = order_list


def _let_wait(order: Order, json: Mapping[str, Any], book: OrderBook) -> None:
    """Adds a live order that the book does not show: an inactive exit, an unpriced order or a stop."""
    if order.status == OrderStatus.INACTIVE:
        book.inactive[order.order_id] = order
    elif order.status == OrderStatus.OPEN:  # An order without a price waits for an auction.
        book.side_of(order.side).unpriced.append(order)
    elif "trailing_since" in json:
        is_buy = order.side == Side.BUY
        # `best` is the price that the stop trails. It is unset if the trades that the stop followed were busted.
        best = MAX_INTEGER if is_buy else 0
        if "trigger_price" in json:
            # Compute `best` from the trigger price. Due to rounding several values may fit; all behave the same.
            scaled = _price(json["trigger_price"], book.instrument) * HUNDRED_PERCENT
            percent = _units(json["trailing_percent"], PERCENT_DECIMALS)
            best = scaled // (HUNDRED_PERCENT + percent) if is_buy else -(scaled // (percent - HUNDRED_PERCENT))
        book.last_arrival += 1
        order.arrival = book.last_arrival
        book.trail_of(order).add(order, best)
    else:
        await_trigger(order, book)


def _give_money(exchange: Exchange, view: MarketView) -> None:
    """Sets the balances, holds, positions, fees and status of the user's accounts. Others' orders stay unfunded."""
    for balance in view.balances:
        decimals = exchange.assets[balance["asset"]].decimals
        own = exchange.registry.account(balance["account"]).balance(balance["asset"])
        own.amount = _units(balance["balance"], decimals)
        own.credit_limit = _units(balance["credit_limit"], decimals)
    for hold in view.holds:
        terms = hold["account"], hold["reference"], hold["asset"], _number(hold["amount"])
        record = HoldRecord(
            *terms, HoldStatus.OPEN, hold["created_at"], hold.get("to_account"), hold.get("expire_time")
        )
        paid, rest = (_number(hold[name]) if name in hold else None for name in ("captured_amount", "held_amount"))
        present: dict[str, Any] = {name: hold.get(name) for name in ("expires_at", "captured_in_parts")}
        exchange.add_hold(record._replace(captured_amount=paid, held_amount=rest, **present))
    for held in view.positions:
        listing, name = exchange.books[held["symbol"]].listing, held["account"]
        settlement, contract = listing.settlement, listing.contract
        assert settlement is not None
        assert contract is not None
        position = contract.position(name, exchange.registry.account(name).balance(settlement.quote_asset))
        quantity = _units(held["quantity"], listing.quantity_decimals)
        contract.set_position(position, quantity, _units(held["paid"], settlement.quote_decimals))
    for account in view.accounts:
        exchange.keep_account(AccountRecord(account["account"], AccountStatus[account["status"].upper()]))
        for fees in account.get("fees", ()):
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
_WORDS: Final[Mapping[str, Any]] = {
    "side": Side,
    "order_type": OrderType,
    "time_in_force": TimeInForce,
    "status": OrderStatus,
    "self_trade_prevention": SelfTradePrevention,
    "list_type": ListType,
    **{field.name: type(field.kind.members[0]) for field in TAIL if isinstance(field.kind, Word)},
}
_NUMBERS: Final = [field.name for field in TAIL if isinstance(field.kind, Amount)]
"""The fields that keep the decimals with which they were entered."""


def _order(json: Mapping[str, Any], exchange: Exchange, *, is_unsized: bool = False) -> Order:
    """Builds an engine `Order` from JSON. `is_unsized`: the order got its quantity from its list's entry order."""
    listing = exchange.books[json["symbol"]].listing
    prices, quantities = listing.price_decimals, listing.quantity_decimals
    row: dict[str, Any] = {**_NOT_SHOWN, **json}
    for name, value in row.items():
        if name in _WORDS:
            row[name] = _WORDS[name][value.upper()]
        elif name in ("maker_fee", "taker_fee"):
            row[name] = _units(value, FEE_DECIMALS)
        elif name in _NUMBERS:
            row[name] = _number(value)
        elif value is not None and name in ("price", "stop_price"):
            row[name] = _price(value, listing.instrument)
        elif value is not None and name.endswith("quantity"):
            row[name] = _units(value, quantities)
    row["notional"] = _units(row["notional"], prices + quantities) - listing.instrument.floor * row["filled_quantity"]
    is_iceberg = row["status"] == OrderStatus.OPEN and row["visible_quantity"] is not None
    row["hidden_quantity"] = row["leaves_quantity"] - row["visible_quantity"] if is_iceberg else 0
    fields = {name: row[name] for name in OrderRow.__struct_fields__ if name in row}
    order = order_of(OrderRow(**fields), OrderRequest(), listing, exchange.registry.account(row["account"]))
    entered = order.terms()
    # Clear a price or quantity that the exchange computed, since the user did not enter it. A pegged order is assumed
    # to have no limit price, because the JSON does not say.
    if "peg" in json or (order.order_type == OrderType.STOP and order.price != NONE):
        entered.price = NONE
        order.entered = entered
    if "proceeds" in json or is_unsized:
        entered.quantity = NONE
        order.entered = entered
    return order


def _number(text: str) -> Number:
    return Number(int(text.replace(".", "")), len(text.partition(".")[2]))


def _price(text: str, instrument: Instrument) -> int:
    return _units(text, instrument.price_decimals) - instrument.floor


def _units(text: str, decimals: int) -> int:
    return int(Decimal(text).scaleb(decimals))
