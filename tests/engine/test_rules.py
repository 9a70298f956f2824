"""Rules that hold for every command alike, and for entries as wholes, held one by one."""

from typing import get_args

import pytest

import raftbook.engine.executor
from raftbook.engine import (
    AccountStatus,
    AddAsset,
    AddNode,
    AddQuestion,
    CancelAfter,
    CancelAll,
    CancelOrder,
    Capture,
    ClearBook,
    Command,
    CorrectPayment,
    CorrectQuestion,
    CorrectSettlement,
    CorrectTrade,
    Deposit,
    EditQuestion,
    Entry,
    Hold,
    Leg,
    ListType,
    Malformed,
    NewList,
    Number,
    PayDividend,
    PromoteNode,
    RaiseLevel,
    Reason,
    RefundQuestion,
    Rejection,
    Release,
    RemoveNode,
    ReplaceOrder,
    RevokeKey,
    Role,
    Run,
    SetAccountLimits,
    SetAccountStatus,
    SetCredit,
    SetFees,
    SetLimits,
    SetSchedule,
    SetStatus,
    Settle,
    SettleQuestion,
    Side,
    Tick,
    TradingStatus,
    Transfer,
    TransferList,
    TransferType,
    Uncross,
    WaiveReferences,
    Withdraw,
)
from tests.engine.exchanges import ACME, ONE, exchange_with, limit, new_key

NOW = 100

LIST = NewList(
    "ACME", "alice", "l", ListType.OTO, (limit("alice", "e", Side.BUY, 99, 1), limit("alice", "x", Side.SELL, 101, 1))
)

TAKEN_BACK = CorrectTrade(1, "why", None, "USED", 1, ONE, ONE, Side.SELL, None, "carol", 2, "c1", None, "dave", 3, "d1")
COMMANDS = (
    AddQuestion("POLL", "Who?", ("ANN", "BEN"), "USD"),
    EditQuestion("RACE", "Who else?"),
    SettleQuestion("RACE", "ANN"),
    RefundQuestion("RACE"),
    TAKEN_BACK,
    CorrectSettlement("SNOW", Number(0, 0), "why"),
    CorrectQuestion("CUP", "why", "ANN"),
    PayDividend("SHARE", ONE, "USD", "alice", "q1"),
    CorrectPayment("USD", ONE, "alice", "carol", "p1", "typo"),
    LIST,
    limit("alice", "a2", Side.BUY, 100, 5),
    CancelOrder("alice", None, "a1"),
    CancelAll("alice", "ACME"),
    ReplaceOrder("alice", None, "a1", None, ONE),
    ACME._replace(symbol="NEW"),
    SetStatus("ACME", TradingStatus.HALTED),
    Uncross("ACME"),
    Tick(),
    new_key("newkey01"),
    RevokeKey("oldkey01"),
    RaiseLevel(2),
    AddNode("n3", "n3:1", "n3:2"),
    PromoteNode("n2"),
    RemoveNode("n2"),
    AddAsset("EUR", 2),
    Deposit("alice", "USD", ONE, "d2"),
    Withdraw("alice", "USD", ONE, "w1"),
    Transfer("alice", "USD", ONE, "t1", "bob"),
    TransferList("alice", "l1", (Leg(TransferType.DEPOSIT, "alice", "USD", ONE),)),
    Hold("alice", "USD", ONE, "h2"),
    Capture("alice", "h1"),
    Release("alice", "h1"),
    WaiveReferences(),
    SetFees("PAID", ONE),
    SetCredit("alice", "USD", ONE),
    SetAccountStatus("alice", AccountStatus.BLOCKED),
    CancelAfter("alice", 60),
    SetSchedule("ACME", volatility_auction_s=60),
    Settle("RAIN", ONE),
    SetLimits("ACME", ONE),
    ClearBook("ACME"),
    SetAccountLimits(allowance=10),
)
"""One of every kind that can be late; each would be accepted, but for the uncross."""

REFUSED = (
    (LIST._replace(list_type=ListType.OCO), Reason.INVALID_ORDER),
    (limit("alice", "a2", Side.BUY, 100, 5)._replace(symbol="NONE"), Reason.UNKNOWN_SYMBOL),
    (limit("alice", "a1", Side.BUY, 100, 6), Reason.DUPLICATE_CLIENT_ORDER_ID),
    (CancelOrder("alice", None, "none"), Reason.UNKNOWN_ORDER),
    (CancelOrder("bob", 1, None), Reason.UNKNOWN_ORDER),
    (CancelAll("alice", "NONE"), Reason.UNKNOWN_SYMBOL),
    (CancelAll("alice", "SHUT"), Reason.INSTRUMENT_CLOSED),
    (ReplaceOrder("alice", None, "none", None, ONE), Reason.UNKNOWN_ORDER),
    (ReplaceOrder("alice", None, "a1", None, None), Reason.INVALID_ORDER),
    (ACME, Reason.INSTRUMENT_EXISTS),
    (ACME._replace(symbol="NEW", price_decimals=19), Reason.INVALID_INSTRUMENT),
    (SetStatus("NONE", TradingStatus.HALTED), Reason.UNKNOWN_SYMBOL),
    (Uncross("NONE"), Reason.UNKNOWN_SYMBOL),
    (Uncross("ACME"), Reason.NOT_IN_AUCTION),
    (new_key("oldkey01"), Reason.KEY_EXISTS),
    (new_key("newkey01", Role.TRADE), Reason.INVALID_KEY),
    (RevokeKey("nosuch01"), Reason.UNKNOWN_KEY),
    (RevokeKey("admin001"), Reason.LAST_ADMIN_KEY),
    (AddNode("n3", "n1:1", "n3:2"), Reason.NODE_EXISTS),
    (PromoteNode("n3"), Reason.UNKNOWN_NODE),
    (RemoveNode("n1"), Reason.LAST_VOTER),
    (AddAsset("USD", 2), Reason.ASSET_EXISTS),
    (Deposit("alice", "EUR", ONE, "d2"), Reason.UNKNOWN_ASSET),
    (Withdraw("alice", "USD", Number(9, 0), "w1"), Reason.INSUFFICIENT_FUNDS),
    (Transfer("alice", "USD", ONE, "d1", "bob"), Reason.DUPLICATE_REFERENCE),
    (SetFees("ACME", ONE), Reason.INVALID_INSTRUMENT),
    (SetCredit("alice", "USD", Number(1, 9)), Reason.QUANTITY_TOO_PRECISE),
    (SetSchedule("ACME", end_time=NOW), Reason.INVALID_SCHEDULE),
    (Settle("RAIN", Number(2, 0)), Reason.PRICE_OUTSIDE_RANGE),
    (SetLimits("ACME"), Reason.INVALID_INSTRUMENT),
    (ClearBook("RAIN"), Reason.INSTRUMENT_ENDED),
    (AddQuestion("RACE", "Who?", ("ANN", "BEN"), "USD"), Reason.INSTRUMENT_EXISTS),
    (EditQuestion("CUP", "Who else?"), Reason.ALREADY_SETTLED),
    (RefundQuestion("CUP"), Reason.ALREADY_SETTLED),
    (TransferList("alice", "l1", (Leg(TransferType.WITHDRAW, "bob", "USD", ONE),)), Reason.INSUFFICIENT_FUNDS),
    (Hold("bob", "USD", ONE, "h1"), Reason.INSUFFICIENT_FUNDS),
    (Capture("bob", "h1"), Reason.UNKNOWN_HOLD),
    (Release("bob", "h1"), Reason.UNKNOWN_HOLD),
    (SettleQuestion("RACE", "EVE"), Reason.INVALID_QUESTION),
    (TAKEN_BACK._replace(trade_id=2), Reason.UNKNOWN_TRADE),
    (CorrectSettlement("RAIN", ONE, "why"), Reason.NOT_SETTLED),
    (CorrectQuestion("RACE", "why", "ANN"), Reason.NOT_SETTLED),
    (PayDividend("USD", ONE, "USD", "bob", "q1"), Reason.INSUFFICIENT_FUNDS),
    (CorrectPayment("USD", ONE, "bob", "alice", "p2", "typo"), Reason.INSUFFICIENT_FUNDS),
    (Malformed("no such bytes"), Reason.MALFORMED),
)


def exchange_now():
    """ACME trades, alice bids in it, SHUT is closed, and time has come to NOW."""
    shut = ACME._replace(symbol="SHUT")
    exchange = exchange_with(
        limit("alice", "a1", Side.BUY, 100, 5),
        shut,
        SetStatus("SHUT", TradingStatus.CLOSED),
        new_key("oldkey01"),
        new_key("admin001", Role.ADMIN, "*"),
        RaiseLevel(9),
        AddNode("n1", "n1:1", "n1:2", is_voter=True),
        AddNode("n2", "n2:1", "n2:2"),
        AddAsset("USD", 2),
        AddAsset("SHARE", 0),
        Deposit("alice", "USD", Number(5, 0), "d1"),
        Hold("alice", "USD", ONE, "h1"),
        ACME._replace(symbol="PAID", base_asset="SHARE", quote_asset="USD"),
        ACME._replace(symbol="RAIN", quote_asset="USD", floor_price=Number(0, 0), cap_price=ONE),
        SetStatus("RAIN", TradingStatus.ENDED),
        ACME._replace(symbol="SNOW", quote_asset="USD", floor_price=Number(0, 0), cap_price=ONE),
        SetStatus("SNOW", TradingStatus.ENDED),
        Settle("SNOW", ONE),
        *(AddQuestion(name, "Who?", ("ANN", "BEN"), "USD") for name in ("RACE", "CUP")),
        SettleQuestion("CUP", "BEN"),
        ACME._replace(symbol="USED"),
        limit("carol", "c1", Side.BUY, 100, 1)._replace(symbol="USED"),
        limit("dave", "d1", Side.SELL, 100, 1)._replace(symbol="USED"),
    )
    exchange.apply(2, Entry(NOW, ()))
    return exchange


def answer(exchange, *commands):
    """The executions of these commands, in an entry of their own."""
    run = Run("n1.1", exchange.watermarks["n1.1"] + 1, commands)
    return exchange.apply(exchange.log_index + 1, Entry(NOW, (run,)))


def kind_of(command):
    return type(command).__name__


def test_the_examples_in_this_file_cover_every_command_type():
    assert {type(command) for command in COMMANDS} == set(get_args(Command)) - {Malformed}
    assert {type(command) for command, _ in REFUSED} == set(get_args(Command)) - {
        *(Tick, RaiseLevel, SetAccountLimits, SetAccountStatus, CancelAfter, WaiveReferences)
    }


@pytest.mark.parametrize("command", COMMANDS, ids=kind_of)
def test_every_command_is_valid_until_its_deadline_and_expires_a_nanosecond_later(command):
    late = command._replace(not_after=NOW - 1)
    [execution] = answer(exchange_now(), late)
    [event] = execution.events
    assert isinstance(event, Rejection)
    shown = late._replace(hold=event.command.hold) if isinstance(late, Capture | Release) else late
    assert (event.reason, event.command) == (Reason.SUBMISSION_EXPIRED, shown)

    [execution] = answer(exchange_now(), command._replace(not_after=NOW))
    assert execution.events[0].reason is Reason.NOT_IN_AUCTION if kind_of(command) == "Uncross" else execution.accepted


@pytest.mark.parametrize(("command", "reason"), REFUSED, ids=lambda value: getattr(value, "value", kind_of(value)))
def test_a_rejected_command_is_echoed_in_its_event_and_changes_no_order(command, reason):
    exchange = exchange_now()
    orders = exchange.orders(open_only=False)
    [execution] = answer(exchange, command)
    [event] = execution.events
    assert isinstance(event, Rejection)
    assert (event.reason, event.command) == (reason, command)
    assert not execution.accepted
    assert event.timestamp == execution.timestamp == NOW
    assert event.log_index == execution.log_index == 3
    assert exchange.orders(open_only=False) == orders


def test_a_duplicate_or_out_of_sequence_batch_does_not_block_later_batches_in_its_log_entry():
    exchange = exchange_now()
    again, gap, new = Run("n1.1", 1, (Tick(),)), Run("n1.1", 999, (Tick(),)), Run("n2.1", 1, (Tick(),))
    with pytest.warns(RuntimeWarning, match="begins with command 999"):
        executions = exchange.apply(3, Entry(NOW, (again, gap, new)))
    assert [(execution.origin, execution.sequence) for execution in executions] == [("n2.1", 1)]


@pytest.mark.interpreted
def test_the_auction_price_is_not_recalculated_for_an_unchanged_book(monkeypatch):
    exchange = exchange_now()
    answer(exchange, ACME._replace(symbol="CALL"), SetStatus("CALL", TradingStatus.AUCTION))
    calculated = []
    indication = raftbook.engine.executor.indication
    monkeypatch.setattr(
        raftbook.engine.executor,
        "indication",
        lambda book, level: calculated.append(book.symbol) or indication(book, level),
    )
    for _ in range(3):
        answer(exchange, Tick(), limit("alice", f"a{exchange.log_index}", Side.BUY, 100, 5))
        answer(exchange, ACME._replace(symbol="CALL"))
    assert calculated == []
    bid = limit("alice", "call", Side.BUY, 100, 5)._replace(symbol="CALL")
    answer(exchange, ACME._replace(symbol="CALL"), bid, ACME._replace(symbol="CALL"))
    assert calculated == ["CALL"]
