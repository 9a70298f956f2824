"""Events, orders and books as lines of a script; scripting.py says how to read them."""

from datetime import UTC, datetime

from raftbook.engine import (
    AccountEvent,
    AccountLimitsEvent,
    AdjustmentEvent,
    AssetEvent,
    AuctionEvent,
    BalanceRecord,
    BookCleared,
    Event,
    Exchange,
    Execution,
    FeesEvent,
    FillCorrection,
    HoldEvent,
    Instrument,
    InstrumentEvent,
    KeyEvent,
    KeyRecord,
    LevelEvent,
    MassCanceled,
    MovementEvent,
    NodeEvent,
    NodeRecord,
    Number,
    OrderEvent,
    OrderState,
    OrderStatus,
    OrderType,
    PositionEvent,
    PositionRecord,
    QuestionEvent,
    Rejection,
    ScheduleEvent,
    SelfTradePrevention,
    SessionEvent,
    SessionRejection,
    SettlementEvent,
    Side,
    Ticked,
    Trade,
    TradeBroken,
    TransferEvent,
    TransferListEvent,
)
from raftbook.vocabulary.commands import TAIL
from raftbook.vocabulary.records import SessionRecord
from raftbook.vocabulary.types import DAY_NS, FEE_DECIMALS, PERCENT_DECIMALS, AccountStatus, EventKind, Reason


def render_execution(exchange: Exchange, execution: Execution) -> list[str]:
    """Its events; where something traded, also the order that it names and those that were elected, as they ended."""
    lines = [render_event(exchange, event) for event in execution.events]
    if any(isinstance(event, Trade) for event in execution.events):
        ended = [*(execution.orders or ())] if execution.order is None else [execution.order]
        for event in execution.events:
            if event.kind in (EventKind.ORDER_TRIGGERED, EventKind.ORDER_ACTIVATED):
                ended += [exchange.order(event.order.order_id)]
        latest = {order.order_id: order for order in ended}
        lines += [f"  {render_order(exchange, order)}" for order in latest.values()]
    return lines


def render_event(exchange: Exchange, event: Event) -> str:  # noqa: PLR0915 (a case for each event)
    symbol, sequence = getattr(event, "symbol", None), getattr(event, "sequence", None)
    words = [f"{symbol}/{sequence}" if sequence is not None else "-", event.kind.label]
    match event:
        case OrderEvent():
            words += [event.reason.value] if event.reason else []
            words += [f"prevented by #{event.prevented_by_order_id}"] if event.prevented_by_order_id else []
            words += ["duplicate"] if event.duplicate else []
            words.append(render_order(exchange, event.order))
        case Trade():
            price, quantity = _price(exchange, event.symbol, event.price), _quantity(exchange, symbol, event.quantity)
            maker = f"{event.maker_account} {event.maker_client_order_id}"
            taker = f"{event.taker_account} {event.taker_client_order_id}"
            where = " in auction" if event.auction else ""
            words.append(f"{event.trade_id}: {quantity} @ {price}{where}, maker {maker}, taker {taker}")
            words.append("buys" if event.taker_side is Side.BUY else "sells")
            if event.taker_fee is not None:
                fees = [(event.maker_fee, event.maker_fee_asset), (event.taker_fee, event.taker_fee_asset)]
                words.append(
                    "with fees " + " and ".join(f"{_amount(fee)} {asset or ''}".strip() for fee, asset in fees)
                )
        case Rejection():
            words += ["duplicate"] if event.duplicate else []
            words.append(event.reason.value + (f": {event.detail}" if event.detail else ""))
            words += [f"[{render_order(exchange, event.order)}]"] if event.order else []
        case ScheduleEvent() | SettlementEvent() | PositionEvent() | TradeBroken():
            words += _words_of_venue(exchange, event)
        case MassCanceled() | BookCleared():
            words.append(str(event.canceled_count))
        case InstrumentEvent():
            words.append(event.status.label)
            words += [event.reason.value] if event.reason else []
            words += [f"at {render_time(event.timestamp)}"] if event.reason is Reason.SCHEDULE else []
            if event.kind is not EventKind.STATUS_CHANGED:
                words += _limits(event.instrument)
        case AuctionEvent():
            words.append(_render_auction(exchange, event))
        case KeyEvent():
            words.append(_render_key(event.key))
        case LevelEvent():
            words.append(str(event.level))
        case NodeEvent():
            words.append(_render_node(event.node))
        case AccountLimitsEvent():
            words.append(f"{event.account or 'venue'}: {event.max_open_orders} orders, allowance {event.allowance}")
        case QuestionEvent():
            words.append(f"{event.question}: {event.title} {event.rules}")
        case SessionEvent():
            words.append(_render_session(event.session))
        case SessionRejection():
            words.append(event.reason.value)
        case Ticked():
            words.append(f"at {render_time(event.timestamp)}")
        case _:
            words += _words_of_money(event)
    return " ".join(words)


def _words_of_venue(
    exchange: Exchange, event: ScheduleEvent | SettlementEvent | PositionEvent | TradeBroken
) -> list[str]:
    words, symbol = [], event.symbol
    match event:
        case ScheduleEvent():
            words += [name for name, value in event.schedule._asdict().items() if value is not None] or ["removed"]
        case SettlementEvent():
            words += ["duplicate"] * event.duplicate + [f"at {_price(exchange, symbol, event.price)}"]
        case TradeBroken():
            terms = f"{_quantity(exchange, symbol, event.quantity)} @ {_price(exchange, symbol, event.price)}"
            last = "none" if event.last_price is None else _price(exchange, symbol, event.last_price)
            words.append(f"{event.trade_id}: {terms}, last price {last}")
            words += [f"of trade {event.last_trade_id}"] if event.last_trade_id else []
        case PositionEvent():
            words.append(f"{event.account} {_amount(event.quantity)} {symbol} at {_amount(event.price)}:")
            words.append(f"{_amount(event.amount)} {event.asset}, profit {_amount(event.profit)}")
    return words


def _words_of_adjustment(event: AdjustmentEvent | FillCorrection | MovementEvent) -> list[str]:
    if isinstance(event, FillCorrection):
        fill = f"{event.side.label} {_amount(event.quantity)} {event.symbol} @ {_amount(event.price)}"
        return [f"trade {event.trade_id}: {event.account} {event.client_order_id} {fill}"]
    if isinstance(event, MovementEvent):
        about = (
            [f"in {event.symbol}"]
            if event.symbol
            else [f"on {event.dividend_asset}"] * (event.cause.label == "dividend")
        )
        return [f"{event.cause.label}: {event.account} {_amount(event.amount)} {event.asset}", *about]
    adjustment_id, adjustment_type, _, *values = event.adjustment
    named = zip(event.adjustment._fields[3:], values, strict=True)
    terms = [f"{name}={_of_tail(value)}" for name, value in named if value is not None]
    return [*["duplicate"] * event.duplicate, f"{adjustment_id}: {adjustment_type.label}", *terms]


def _words_of_money(event: Event) -> list[str]:
    words: list[str] = []
    match event:
        case AdjustmentEvent() | FillCorrection() | MovementEvent():
            words += _words_of_adjustment(event)
        case AssetEvent():
            words.append(f"{event.asset.asset} with {event.asset.decimals} decimals")
        case TransferEvent():
            words += ["duplicate"] if event.duplicate else []
            words.append(f"{event.op.label} {event.reference}: {event.account} {_amount(event.amount)} {event.asset}")
            words += [f"to {event.to_account}"] if event.to_account else []
            words += [f"(leg {event.leg} of {event.leg_count} of {event.list_account})"] if event.leg else []
            words += ["(captured)"] if event.captured else []
            words += [f"from {event.hold_reference}"] if event.hold_reference else []
        case TransferListEvent():
            words += ["duplicate"] if event.duplicate else []
            words.append(f"{event.reference} of {event.account}")
        case HoldEvent(hold=hold):
            words += ["duplicate"] if event.duplicate else []
            words.append(f"{hold.reference}: {hold.account} {_amount(hold.amount)} {hold.asset}")
            words += [f"to {hold.to_account}"] if hold.to_account else []
            words.append(hold.status.label)
            words += [_amount(hold.captured_amount)] if hold.captured_amount else []
            words += ["in parts"] if hold.captured_in_parts else []
            words += [f"({_amount(hold.held_amount)} held)"] if hold.held_amount and hold.ended_at is None else []
            words += [f"until {hold.expires_at}"] if hold.expires_at else []
        case FeesEvent():
            fees = (_decimal_text(fee, FEE_DECIMALS) for fee in (event.maker_fee, event.taker_fee))
            words.append("maker {}, taker {}".format(*fees))
            words += [f"for {event.account}"] if event.account else []
        case AccountEvent():
            words.append(event.account.account)
            words += ["blocked"] if event.account.status is AccountStatus.BLOCKED else []
            words += [f"cancel at {render_time(event.account.cancel_at)}"] if event.account.cancel_at else []
            words += [f"credit {_amount(event.credit_limit)} {event.asset}"] if event.asset else []
    return words


def render_balances(balances: list[BalanceRecord], accounts: list[str]) -> list[str]:
    """A line for each account: `alice: 500.00 USD (100.00 held), 5 ACME`."""
    lines = []
    for account in accounts:
        amounts = []
        for balance in balances:
            if balance.account == account:
                more = [f"{_amount(balance.held)} held"] if balance.held.mantissa else []
                more += [f"credit {_amount(balance.credit_limit)}"] if balance.credit_limit.mantissa else []
                amounts.append(
                    f"{_amount(balance.balance)} {balance.asset}" + (f" ({', '.join(more)})" if more else "")
                )
                assert balance.free.mantissa == (
                    balance.balance.mantissa + balance.credit_limit.mantissa - balance.held.mantissa
                )
        lines.append(f"  {account}: {', '.join(amounts) or 'nothing'}")
    return lines


def render_positions(positions: list[PositionRecord]) -> list[str]:
    return [
        f"  {one.account}: {_amount(one.quantity)} {one.symbol}, paid {_amount(one.paid)}, "
        f"value {_amount(one.value)}, profit {_amount(one.profit)}"
        for one in positions
    ] or ["none"]


def render_order(exchange: Exchange, order: OrderState) -> str:
    """Of the terms that most orders lack, those that this one has."""
    symbol = order.symbol
    terms = [order.side.label, _quantity(exchange, symbol, order.quantity)]
    terms += [f"@ {_price(exchange, symbol, order.price)}"] if order.price is not None else []
    terms += [order.order_type.label] if order.order_type is not OrderType.LIMIT else []
    terms += [_price(exchange, symbol, order.stop_price)] if order.stop_price is not None else []
    terms.append(order.time_in_force.label)
    if order.expire_time is not None:
        terms.append(f"until {render_time(order.expire_time)}")
    terms += ["post_only"] if order.post_only else []
    leaves = _quantity(exchange, symbol, order.leaves_quantity)
    if order.display_quantity is not None:
        terms.append(f"display {_quantity(exchange, symbol, order.display_quantity)}")
    if order.visible_quantity != order.leaves_quantity:
        leaves += f" ({_quantity(exchange, symbol, order.visible_quantity)} visible)"
    if order.self_trade_prevention is not SelfTradePrevention.NONE:
        terms.append(order.self_trade_prevention.label)
    tail = {field.name: getattr(order, field.name) for field in TAIL}
    terms += [f"{name}={_of_tail(value)}" for name, value in tail.items() if value is not None]
    terms += [f"trailing since {render_time(order.trailing_since)}"] if order.trailing_since is not None else []
    terms += [f"in {order.list_type.label} #{order.list_id}"] if order.list_id is not None else []
    return (
        f"{order.account} {order.client_order_id} (#{order.order_id}) {' '.join(terms)}"
        f", filled {_quantity(exchange, symbol, order.filled_quantity)} for {order.notional}"
        f", leaves {leaves}, {order.status.label}"
    )


def _of_tail(value) -> str:
    if value is True:
        return "true"
    return _amount(value) if isinstance(value, Number) else getattr(value, "label", value)


def render_book(exchange: Exchange, symbol: str) -> list[str]:
    """A table, highest price first: bids on the left, asks on the right, whoever waited longest first.

    Below it, what has no place in it: orders without a price, as they will trade, and untriggered stops, as a moving
    price would reach them; buys before sells.
    """
    bids, asks = exchange.level3(symbol)
    bid_totals, ask_totals = (dict(side) for side in exchange.depth(symbol))
    rows = [
        (
            _level(exchange, bids, price, bid_totals.get(price)),
            _price(exchange, symbol, price),
            _level(exchange, asks, price, ask_totals.get(price)),
        )
        for price in sorted({order.price for order in [*bids, *asks]}, reverse=True)
    ]
    table = [("bids", symbol, "asks"), *(rows or [("", "empty", "")])]
    widths = [max(len(row[column]) for row in table) for column in range(3)]
    lines = [f"| {bid:>{widths[0]}} | {price:^{widths[1]}} | {ask:<{widths[2]}} |" for bid, price, ask in table]
    book = exchange.books[symbol]
    unpriced = [order.state() for side in (book.bids, book.asks) for order in side.unpriced]
    stops = [order.state() for ladder in (book.stops_above, book.stops_below) for order in ladder.orders()]
    stops += [order.state() for order in book.stops() if order.is_trailing]
    inactive = [order.state() for order in book.inactive.values()]
    shown = {order.order_id for order in [*bids, *asks, *unpriced, *stops, *inactive]}
    assert shown == {order.order_id for order in exchange.orders(symbol=symbol)}, "the reader sees every live order"
    lines += [f"  at any price: {_waiting(exchange, order)}" for order in unpriced]
    lines += [f"  untriggered: {_waiting(exchange, order)}" for order in stops]
    lines += [f"  inactive: {_waiting(exchange, order)}" for order in inactive]
    return lines


def _waiting(exchange: Exchange, order: OrderState) -> str:
    words = [order.side.label, _quantity(exchange, order.symbol, order.leaves_quantity)]
    if order.status is not OrderStatus.OPEN:
        words += [f"@ {_price(exchange, order.symbol, order.price)}"] if order.price is not None else []
        words += [f"stop {_price(exchange, order.symbol, order.stop_price)}"] if order.stop_price is not None else []
        trigger_price = exchange.trigger_price(order.order_id)
        words += [f"trails at {_price(exchange, order.symbol, trigger_price)}"] if trigger_price is not None else []
    return f"{' '.join(words)} ({order.client_order_id})"


def render_time(nanoseconds: int) -> str:
    """Midnight as a number of days, whole seconds as `60s`, anything else as it is. From 2027 to 2099, UTC."""
    if nanoseconds % 10**9 == 0 and 2027 <= (time := datetime.fromtimestamp(nanoseconds // 10**9, UTC)).year < 2100:
        return f"{time:%Y-%m-%dT%H:%M:%S}".removesuffix(":00")
    for unit, name in ((DAY_NS, "d"), (10**9, "s")):
        if nanoseconds and nanoseconds % unit == 0:
            return f"{nanoseconds // unit}{name}"
    return str(nanoseconds)


def _level(exchange: Exchange, side: list[OrderState], price: int, total: int | None) -> str:
    """`6 = 1 (b1) + 5 (b2)`; of an iceberg the total counts the peak, and `2+8 hidden (b3)` shows both."""
    queue = []
    for order in side:
        if order.price == price:
            shown = _quantity(exchange, order.symbol, order.visible_quantity)
            hidden = order.leaves_quantity - order.visible_quantity
            shown += f"+{_quantity(exchange, order.symbol, hidden)} hidden" if hidden else ""
            queue.append(f"{shown} ({order.client_order_id})")
    return f"{_quantity(exchange, side[0].symbol, total)} = {' + '.join(queue)}" if queue else ""


def _render_auction(exchange: Exchange, event: AuctionEvent) -> str:
    quantity = _quantity(exchange, event.symbol, event.quantity)
    imbalance = _quantity(exchange, event.symbol, event.imbalance_quantity)
    price = "no price" if event.price is None else f"@ {_price(exchange, event.symbol, event.price)}"
    side = "" if event.imbalance_side is None else f" {event.imbalance_side.label}"
    return f"{quantity} {price}, imbalance {imbalance}{side}"


def _render_key(key: KeyRecord) -> str:
    revoked = "" if key.revoked_at is None else f", revoked at {render_time(key.revoked_at)}"
    accounts = " ".join(key.accounts) or "no account"
    return (
        f"{key.key_id} {key.role.label} of {key.name} for {accounts}, created at {render_time(key.created_at)}{revoked}"
    )


def _render_session(session: SessionRecord) -> str:
    name = "@".join(filter(None, (session.account, session.suffix)))
    parts = [f"{session.session_id}.{session.connection} {name} {session.session_type.label}"]
    parts += [f"at {session.connected_at}" if session.connected_at else "off"]
    parts += ["cancels"] if session.cancel_on_disconnect else []
    parts += [] if session.ended_orderly else ["was cut off"]
    parts += [
        f"in {session.next_incoming}",
        f"{'reports' if session.sends_reports else 'own'} from {session.mark_number}",
    ]
    parts += [f"next report {session.mark_report} of {session.report_count}"]
    parts += [] if session.idle_since is None else [f"idle since {render_time(session.idle_since)}"]
    return ", ".join(parts)


def _render_node(node: NodeRecord) -> str:
    removed = "" if node.removed_at is None else f", removed at {node.removed_at}"
    voter = " voter" if node.is_voter else ""
    key = "" if node.signing_key is None else f", key {node.signing_key.rstrip('A')}"
    version = "" if node.voters_version is None else f", version {node.voters_version}"
    addresses = f"{node.peer_address} and {node.api_address}"
    return f"{node.node_id}{voter} at {addresses}, added at {node.added_at}{removed}{key}{version}"


def _limits(instrument: Instrument) -> list[str]:
    """The limits that it has, each with its name."""
    decimals = {
        "min_quantity": instrument.quantity_decimals,
        "max_quantity": instrument.quantity_decimals,
        "min_notional": instrument.price_decimals + instrument.quantity_decimals,
        "max_notional": instrument.price_decimals + instrument.quantity_decimals,
        "price_band": PERCENT_DECIMALS,
        "market_protection": PERCENT_DECIMALS,
        "max_open_orders": 0,
        "max_position": instrument.quantity_decimals,
    }
    limits = [
        f"{name}={_decimal_text(getattr(instrument, name), places)}"
        for name, places in decimals.items()
        if getattr(instrument, name) is not None
    ]
    if instrument.self_trade_prevention is not SelfTradePrevention.NONE:
        limits.append(f"self_trade_prevention={instrument.self_trade_prevention.label}")
    if instrument.self_trades is not None:
        limits.append(f"self_trades={instrument.self_trades.label}")
    if instrument.maker_fee is not None and instrument.taker_fee is not None:
        if instrument.is_contract:
            bounds = (
                _decimal_text(bound, instrument.price_decimals) for bound in (instrument.floor, instrument.cap_price)
            )
            limits.append("floor={} cap={}".format(*bounds))
        else:
            limits.append(f"base={instrument.base_asset}")
        limits += [f"quote={instrument.quote_asset}"]
        limits += [f"maker={_decimal_text(instrument.maker_fee, FEE_DECIMALS)}"]
        limits += [f"taker={_decimal_text(instrument.taker_fee, FEE_DECIMALS)}"]
        limits += [f"fee_account={instrument.fee_account}"]
        limits += [f"fee_asset={instrument.fee_asset.label}"] if instrument.fee_asset else []
    return limits


def _price(exchange: Exchange, symbol: str, price: int) -> str:
    instrument = exchange.instruments[symbol]
    return _decimal_text(price + instrument.floor, instrument.price_decimals)


def _quantity(exchange: Exchange, symbol: str, quantity: int) -> str:
    return _decimal_text(quantity, exchange.instruments[symbol].quantity_decimals)


def _amount(number: Number) -> str:
    return _decimal_text(*number)


def _decimal_text(units: int, decimals: int) -> str:
    whole, fraction = divmod(abs(units), 10**decimals)
    return ("-" if units < 0 else "") + (f"{whole}.{fraction:0{decimals}d}" if decimals else str(whole))
