"""Hypothesis strategies for the engine's values: every command that is valid by its shape, sensible or not."""

from base64 import urlsafe_b64encode

from hypothesis import strategies as st

from raftbook.engine import (
    Capture,
    EditQuestion,
    Hold,
    HoldRecord,
    HoldStatus,
    Leg,
    LegType,
    RefundQuestion,
    Release,
    TransferList,
)
from raftbook.vocabulary import RawRun, encode_command
from raftbook.vocabulary.commands import (
    FIELDS_SET_BY_NODES,
    NO_QUANTITY,
    TABLE,
    TAIL,
    AddAsset,
    AddInstrument,
    AddNode,
    AddQuestion,
    CancelAfter,
    CancelAll,
    CancelOrder,
    Command,
    CorrectPayment,
    CorrectQuestion,
    CorrectSettlement,
    CorrectTrade,
    CreateKey,
    Deposit,
    NewList,
    NewOrder,
    PayDividend,
    RaiseLevel,
    ReplaceOrder,
    SetAccountLimits,
    SetAccountStatus,
    SetCredit,
    SetFees,
    SetLimits,
    SetSchedule,
    SetStatus,
    Settle,
    SettleQuestion,
    Transfer,
    Uncross,
    Withdraw,
)
from raftbook.vocabulary.fields import (
    LAST_DAY,
    LAST_OFFSET_FROM_S,
    MOST_OFFSET_S,
    PHASE_STATUS,
    Amount,
    Flag,
    Offset,
    Phase,
    Whole,
    Word,
    fields_of,
)
from raftbook.vocabulary.types import (
    DAY_S,
    MAX_DECIMALS,
    MAX_INTEGER,
    NEWEST_LEVEL,
    AccountStatus,
    FeeAsset,
    ListType,
    Number,
    OrderType,
    Role,
    SelfTradePrevention,
    SelfTrades,
    Side,
    TimeInForce,
    TradingStatus,
    Weekday,
)

BY_HAND = {NewList, CancelOrder, ReplaceOrder}
"""The classes that have a strategy in this file. `built` adds to them. Other commands are drawn by their fields."""


def built(kind, *fields, **named):
    """Like `st.builds`, but each field needs a strategy. Otherwise it would get any value of its type."""
    missing = [name for name in kind._fields[len(fields) :] if name not in named]
    assert not missing, f"add a strategy for these fields of {kind.__name__}: {missing}"
    BY_HAND.add(kind)
    return st.builds(kind, *fields, **named)


symbols = st.from_regex(r"[A-Za-z0-9._\-]{1,24}", fullmatch=True)
identifiers = st.from_regex(r"[A-Za-z0-9._:\-]{1,36}", fullmatch=True)
client_order_ids = identifiers | st.from_regex(r"[!-~]{1,64}", fullmatch=True)
decimals = st.integers(0, MAX_DECIMALS)
# CBOR's heads and the engine's limit are where an encoder goes wrong.
EDGES = (1, 23, 24, 255, 256, 1023, 1024, 65_535, 65_536, 2**32 - 1, 2**32, MAX_INTEGER - 1, MAX_INTEGER)
positive_integers = st.sampled_from(EDGES) | st.integers(1, MAX_INTEGER)
numbers = built(Number, positive_integers, decimals)
optional_numbers = st.none() | numbers
any_numbers = built(Number, st.sampled_from((-MAX_INTEGER, -1, 0)) | positive_integers, decimals)
numbers_from_zero = numbers | st.just(Number(0, 0))
optional_times = st.none() | st.just(0) | positive_integers
not_after = optional_times
sides = st.sampled_from(Side)

self_trade_preventions = st.none() | st.sampled_from(SelfTradePrevention)
order_names = st.tuples(positive_integers, st.none()) | st.tuples(st.none(), client_order_ids)


def with_any_of(command, **later_fields):
    """The commands of `command`, as often without all of the later fields as with some of them."""
    return command | st.builds(
        lambda fields, later: fields._replace(**later), command, st.fixed_dictionaries(later_fields)
    )


orders_by_quantity = with_any_of(
    built(
        NewOrder,
        symbols,
        identifiers,
        client_order_ids,
        sides,
        st.sampled_from(OrderType),
        st.sampled_from(TimeInForce),
        optional_numbers,
        numbers,
        st.booleans(),
        not_after,
        **dict.fromkeys(NewOrder._fields[10:], st.none()),
    ),
    stop_price=optional_numbers,
    display_quantity=optional_numbers,
    expire_time=optional_times,
    self_trade_prevention=self_trade_preventions,
)
orders_without_tail = orders_by_quantity | st.builds(
    lambda order, spend: order._replace(quantity=Number(0, 0), spend=spend), orders_by_quantity, numbers
)


def values_of(kind):
    if isinstance(kind, Flag):
        return st.just(value=True)
    if isinstance(kind, Word):
        return st.sampled_from(kind.members)
    if isinstance(kind, Whole):
        edges = [kind.lowest, *(edge for edge in EDGES if kind.lowest < edge < kind.highest), kind.highest]
        return st.sampled_from(edges) | st.integers(kind.lowest, kind.highest)
    return numbers if isinstance(kind, Amount) else st.from_regex(kind.pattern, fullmatch=True)


def by_fields(kind):
    fields = [(field.is_optional, values_of(field.kind)) for field in fields_of(kind)]
    return st.builds(kind, *(st.none() | values if is_optional else values for is_optional, values in fields))


new_orders = with_any_of(orders_without_tail, **{field.name: st.none() | values_of(field.kind) for field in TAIL}).map(
    lambda order: order if order.proceeds is None else order._replace(quantity=NO_QUANTITY, spend=None)
)


@st.composite
def new_lists(draw):
    """Of any shape. An exit may have no quantity."""
    orders, list_type = draw(st.lists(new_orders, min_size=1, max_size=3)), draw(st.sampled_from(ListType))
    symbol, account, late = orders[0].symbol, orders[0].account, orders[0].not_after
    orders = [order._replace(symbol=symbol, account=account, not_after=None) for order in orders]
    if list_type is not ListType.OCO and draw(st.booleans()):
        orders[1:] = [order._replace(quantity=NO_QUANTITY) for order in orders[1:]]
    return NewList(
        symbol, account, orders[0].client_order_id[:62], list_type, tuple(orders), late, draw(st.none() | st.just(True))
    )


cancel_orders = st.builds(
    lambda account, name, late: CancelOrder(account, *name, late), identifiers, order_names, not_after
)
replace_orders = with_any_of(
    st.builds(
        lambda account, name, price, quantity, late: ReplaceOrder(account, *name, price, quantity, late),
        identifiers,
        order_names,
        optional_numbers,
        optional_numbers | st.just(Number(0, 0)),
        not_after,
    ),
    stop_price=optional_numbers,
    display_quantity=optional_numbers | st.just(Number(0, 0)),
    expire_time=optional_times,
    replace_id=st.none() | identifiers,
)
titles = st.text(st.characters(exclude_categories=("Cc", "Cs")), min_size=1, max_size=50)
new_instruments = with_any_of(
    built(
        AddInstrument,
        symbols,
        decimals,
        decimals,
        numbers,
        numbers,
        not_after,
        **dict.fromkeys(AddInstrument._fields[6:], st.none()),
    ),
    min_quantity=optional_numbers,
    max_quantity=optional_numbers,
    min_notional=optional_numbers,
    price_band=optional_numbers,
    market_protection=optional_numbers,
    max_open_orders=st.none() | positive_integers,
    self_trade_prevention=self_trade_preventions,
    base_asset=st.none() | symbols,
    quote_asset=st.none() | symbols,
    maker_fee=st.none() | any_numbers,
    taker_fee=st.none() | numbers_from_zero,
    fee_account=st.none() | identifiers,
    max_notional=optional_numbers,
    fee_asset=st.none() | st.sampled_from(FeeAsset),
    self_trades=st.none() | st.sampled_from(SelfTrades),
    max_position=optional_numbers,
    end_time=st.none() | st.integers(0, MAX_INTEGER),
    status=st.none() | st.sampled_from([TradingStatus.TRADING, TradingStatus.AUCTION, TradingStatus.CLOSED]),
    floor_price=st.none() | any_numbers,
    cap_price=st.none() | any_numbers,
    title=st.none() | titles,
)


def some(items):
    return st.none() | st.lists(items, min_size=1, max_size=3).map(tuple)


durations = st.none() | st.integers(1, DAY_S)
statuses_of_phases = st.sampled_from(PHASE_STATUS.members)
limits = st.none() | numbers_from_zero
of_the_venue: st.SearchStrategy[Command] = st.one_of(
    built(
        SetSchedule,
        symbols,
        st.none() | st.just("Europe/Berlin"),
        some(st.sampled_from(Weekday)),
        some(st.integers(0, LAST_DAY)),
        some(built(Phase, st.integers(0, DAY_S - 1), statuses_of_phases, durations)),
        durations,
        optional_times,
        some(built(Offset, st.integers(0, LAST_OFFSET_FROM_S), st.integers(-MOST_OFFSET_S, MOST_OFFSET_S))),
        not_after,
    ),
    built(Settle, symbols, any_numbers, not_after),
    built(SetLimits, symbols, *[limits] * 6, st.none() | st.integers(0, 9), not_after, limits),
)
results = st.none() | symbols, st.none() | st.just(True)
terms_of_questions = st.none() | any_numbers, limits, st.none() | identifiers, st.none() | st.sampled_from(SelfTrades)
side_of_trade = identifiers, positive_integers, identifiers, st.none() | any_numbers
terms_of_trade = symbols, positive_integers, any_numbers, numbers, st.sampled_from(Side), st.none() | st.just(True)
winners, allow_debt = st.none() | st.lists(symbols, min_size=1, max_size=3).map(tuple), st.none() | st.just(True)
of_adjustments: st.SearchStrategy[Command] = st.one_of(
    built(
        AddQuestion,
        symbols,
        titles,
        st.none() | st.lists(symbols | st.just('東京, "JP"'), min_size=1, max_size=3).map(tuple),
        symbols,
        *terms_of_questions,
        optional_numbers,
        not_after,
        st.none() | titles,
        not_after,
    ),
    built(EditQuestion, symbols, st.none() | titles, st.none() | titles | st.just("a\nb"), not_after),
    built(SettleQuestion, symbols, *results, not_after, winners),
    built(
        CorrectTrade,
        positive_integers,
        titles,
        not_after,
        *terms_of_trade,
        *side_of_trade * 2,
        *[st.none() | positive_integers, st.none() | any_numbers] * 2,
        not_after,
        allow_debt,
    ),
    built(
        CorrectTrade,
        positive_integers,
        titles,
        not_after,
        st.none() | symbols,
        *[st.none()] * len(FIELDS_SET_BY_NODES[CorrectTrade]),
        allow_debt,
    ),
    built(CorrectSettlement, symbols, any_numbers, titles, not_after, allow_debt),
    built(CorrectQuestion, symbols, titles, *results, not_after, winners, allow_debt),
    built(PayDividend, symbols, numbers, symbols, identifiers, identifiers, not_after, allow_debt),
    built(RefundQuestion, symbols, allow_debt, not_after),
    built(CorrectPayment, symbols, numbers, *[identifiers] * 3, titles, allow_debt, not_after).filter(
        lambda payment: payment.from_account != payment.to_account
    ),
)
key_ids = st.from_regex(r"[a-z0-9]{8,32}", fullmatch=True)
public_keys = st.binary(min_size=32, max_size=32).map(lambda raw: urlsafe_b64encode(raw).decode().rstrip("="))
new_keys = built(
    CreateKey,
    key_ids,
    st.from_regex(r"[A-Za-z0-9._:@\-]{1,64}", fullmatch=True),
    st.sampled_from(Role),
    st.just(("*",)) | st.lists(identifiers, max_size=8, unique=True).map(sorted).map(tuple),
    public_keys,
    not_after,
)
node_ids = st.from_regex(r"[a-z0-9][a-z0-9\-]{0,31}", fullmatch=True)
addresses = st.from_regex(r"([A-Za-z0-9._\-]{1,200}|\[[0-9A-Fa-f:.]{2,45}\]):[0-9]{1,5}", fullmatch=True)
invitations = st.none() | st.from_regex(r"[0-9a-f]{16}", fullmatch=True)
new_nodes = built(
    AddNode, node_ids, addresses, addresses, st.booleans(), invitations, not_after, st.none() | public_keys
)
references = st.from_regex(r"[!-~]{1,64}", fullmatch=True)
search, payees = (optional_times, optional_times), st.none() | identifiers
nothing = st.none()
of_payment, on_hold = (identifiers, symbols, numbers_from_zero), (identifiers, nothing)
legs = st.one_of(
    built(Leg, st.just(LegType.TRANSFER), *of_payment, identifiers, *[nothing] * 3),
    built(Leg, st.sampled_from((LegType.DEPOSIT, LegType.WITHDRAW)), *of_payment, *[nothing] * 4),
    built(Leg, st.just(LegType.CAPTURE), *on_hold, optional_numbers, nothing, references, nothing, nothing),
    built(Leg, st.just(LegType.CAPTURE), *on_hold, numbers, nothing, references, st.just(True), nothing),
    built(Leg, st.just(LegType.RELEASE), *on_hold, nothing, nothing, references, nothing, nothing),
    built(Leg, st.just(LegType.EXTEND), *on_hold, nothing, nothing, references, nothing, positive_integers),
)
terms_of_holds = identifiers, references, symbols, numbers, st.sampled_from(HoldStatus), positive_integers
of_level_10 = st.none() | numbers_from_zero, optional_times, st.sampled_from((None, True))
holds = built(HoldRecord, *terms_of_holds, payees, optional_times, optional_numbers, optional_times, *of_level_10)
found_holds = st.none() | holds
of_money: st.SearchStrategy[Command] = st.one_of(
    built(AddAsset, symbols, decimals, not_after),
    built(Deposit, identifiers, symbols, numbers, references, not_after, *search),
    built(Withdraw, identifiers, symbols, numbers, references, not_after, *search),
    built(Transfer, identifiers, symbols, numbers, references, identifiers, not_after, *search),
    built(TransferList, identifiers, references, st.lists(legs, min_size=1, max_size=3).map(tuple), not_after, *search),
    built(Hold, identifiers, symbols, numbers, references, payees, optional_times, not_after, *search, found_holds),
    built(Capture, identifiers, references, optional_numbers, not_after, *search, found_holds),
    built(Release, identifiers, references, not_after, *search, found_holds),
    built(
        SetFees,
        symbols,
        st.none() | any_numbers,
        st.none() | numbers_from_zero,
        st.none() | identifiers,
        not_after,
    ),
    built(SetCredit, identifiers, symbols, numbers_from_zero, not_after),
    built(SetAccountStatus, identifiers, st.sampled_from(AccountStatus), not_after),
    built(CancelAfter, identifiers, st.integers(0, 86_400), not_after),
)
account_limits = st.none() | st.just(0) | positive_integers
commands: st.SearchStrategy[Command] = st.one_of(
    new_orders,
    new_lists(),
    cancel_orders,
    replace_orders,
    built(CancelAll, identifiers, st.none() | symbols, st.none() | sides, not_after),
    new_instruments,
    built(SetStatus, symbols, st.sampled_from(TradingStatus), not_after),
    built(Uncross, symbols, statuses_of_phases, not_after),
    new_keys,
    built(RaiseLevel, st.integers(1, NEWEST_LEVEL), not_after),
    new_nodes,
    built(SetAccountLimits, st.none() | identifiers, account_limits, account_limits, not_after),
    of_money,
    of_the_venue,
    of_adjustments,
    *(by_fields(row.kind) for row in TABLE if row.kind not in BY_HAND),
)

timestamps = st.just(0) | positive_integers
raw_commands = st.lists(commands.map(encode_command) | st.binary(max_size=20), max_size=5).map(tuple)
raw_runs = built(RawRun, identifiers, st.integers(1, MAX_INTEGER - 10) | st.just(1), raw_commands)
