# Compiled with mypyc.
"""The matching engine: a pure function from an ordered log of commands to events. SEMANTICS.md says what it does.

    an entry of the log ──▶ Exchange (executor.py) ──▶ executions, whose events are bytes until somebody reads them

No clock, randomness, floats, I/O, logging, threads, or iteration over sets: the same log always gives
the same state and the same events, on any machine and in any year. Time is the timestamp in the log.

Each file imports only files that are listed below it, except for two types that book/order.py names:

    disposal.py                       frees an exchange that is no longer used, in small steps
    exchange.py                       `Exchange`, and its plain calls, such as `limit`
    executor.py                       executes an entry: steps, expiries, commands, payouts and indications
    state_reads.py                    the reads of orders, books, balances and the like
    plain_calls.py                    checks the arguments of `limit` and the like, and makes them the current command
    timers.py                         all that happens at a log time, without a command

    snapshots/snapshot.py             the state as plain values, and back
    snapshots/money_snapshot.py       the part of a snapshot that has assets, balances, references and holds
    snapshots/invariants.py           checks the invariants of the whole state
    snapshots/money_invariants.py     the invariants of balances, holds and positions

    corrections/adjustments.py        corrections and dividends: a plan of money movements, applied atomically
    corrections/broken_trades.py      the last price and the stops after a trade was taken back

    markets/instruments.py            `add_instrument`
    markets/questions.py              questions with several answers
    markets/contracts.py              `settle`, and paying the holders
    markets/archive.py                retires the books of ended instruments, and packs them later
    markets/schedules.py              `set_schedule`, and the steps that the clock takes
    markets/trading_status.py         instruments, their fees, limits and status, the end of an auction

    admin/controls.py                 accounts that are blocked, `cancel_after`, and `set_account_limits`
    admin/api_keys.py                 commands about API keys
    admin/nodes.py                    which nodes belong to the cluster, and which of them should vote

    fix_sessions/session_commands.py  commands of FIX sessions: connections, marks, and requests about orders
    fix_sessions/invariants.py        the invariants of sessions
    fix_sessions/rows.py              sessions in a snapshot
    fix_sessions/table.py             all sessions, and which of them gets which report; interfaces read it
    fix_sessions/pools.py             how many reports sessions keep, and which are dropped first
    fix_sessions/request.py           the current request of a session, read in place from the log
    fix_sessions/session.py           one session: its connection, and the names of its orders
    fix_sessions/outbox.py            a session's latest reports, and their outgoing sequence numbers

    orders/list_commands.py           `new_list`: two or three orders that are accepted together, or not at all
    orders/replace_commands.py        `replace`: an order changes, and the others of its list follow
    orders/order_commands.py          new orders and cancels: recognizes repeated ones, checks them, carries them out

    ledger/lists.py                   `transfer_list`: legs that run together, or not at all
    ledger/holds.py                   money that is set aside until it is captured or released
    ledger/transfers.py               deposits, withdrawals and transfers
    ledger/references.py              lets each reference of a payment count once
    ledger/old_references.py          how references were forgotten below level 9; skip it unless you read old logs
    ledger/funds.py                   commands about assets and credit

    trading/level5.py                 the rules that only feature level 5 has; skip it unless you read old logs
    trading/mass_endings.py           ends many orders: mass cancels and expiry
    trading/exit_prices.py            refuses an exit on the wrong side of its entry order
    trading/validation.py             converts a command to the instrument's integer units, or says why it is refused
    trading/auction.py                finds the price of an auction, and trades at it
    trading/triggers.py               stops and exits: they wait in a queue, and run as arriving orders
    trading/matching.py               price-time matching: the one place where an order trades with the book
    trading/self_trade.py             self-trade prevention
    trading/endings.py                ends or lowers an order, and updates its list
    trading/settlement.py             whether an order is paid for, and what a trade moves
    trading/limits.py                 the limits of an instrument: quantities, notional, price band, protection

    state/state.py                    what the exchange knows: books, accounts, funds, keys, nodes, refusals
    state/funds.py                    the assets, their totals, and debts
    state/reference_table.py          the references of payments that the exchange remembers
    state/open_holds.py               the holds that have not ended
    state/refused_transfers.py        the references of refused payments
    state/by_symbol.py                a read-only mapping over all symbols
    state/event_writer.py             stamps and collects the events
    state/outcome.py                  the result of a plain call
    state/request.py                  a command about an order, read in place from the log
    state/name_cache.py               a command's book and account, by the bytes of their names
    state/catalog.py                  every instrument: live, ended or archived
    state/timetable.py                the next step of each instrument, and the contracts that are to be paid
    state/senders.py                  the last number of each sender of stamped commands
    state/feature_level.py            the feature level

    book/registry.py                  every order that is known, by its id, and the live ones by account
    book/account_limits.py            the limits of accounts, and what each has used
    book/closed_orders.py             orders that have ended, and how long they are known
    book/refused_orders.py            refused orders and replaces, so that no copy of one is accepted later
    book/expiry.py                    which orders end at which moment of log time
    book/order_book.py                sides of price levels: O(1) to add, cancel and find the best
    book/standing_trades.py           the ids and prices of a book's latest trades that were not taken back
    book/trail.py                     the stops that trail, by their best price
    book/price_level.py               the queue of the orders at one price
    book/account.py                   an account: its balances, and its live orders in groups
    book/order.py                     one order, and its list; it points at its queue and its account
    book/terms.py                     what a new order asks for
    book/level_tree.py                the order of the levels of a side, and the sums of their quantities
    book/recorder.py                  the changes of queues for the feeds, and the records of the tape
    book/steady_dict.py               a dictionary that never pauses for long

    instrument/calendar.py            a schedule as local time and phases
    instrument/listing.py             the units, assets and fees of an instrument
    instrument/contract.py            the positions in a contract, and what they hold
    instrument/amounts.py             a balance; whether an amount fits 64 bits; refusals

The path of a new order through the code:

    execute        expires orders, skips commands that already ran, and gives the others their log time
    new_order      a client order id that is known? refused before? too late? the symbol? the trading status?
    judge_new_order         decimals to integer units, tick, lot, 64-bit range, limits, post_only
    arrive         trades with the best price first, the longest waiting first; rests or cancels the remainder
    run_due_orders          runs the orders that its trades triggered, as if they had just arrived
    Execution      the result: the events, and the order's new state

Three decisions shape the code:

- An accepted order is fully funded. An open order holds the most that it can cost. All balances and credit limits of
  an asset together fit 64 bits.
- A schedule is in the log, with the offsets of its time zone. Each step runs at its own time, so an outage changes no
  trade, and no timer can die or fire twice. The timetable also tells the leader when to log an empty entry.
- A contract's prices count from its floor, also in events and the history. So they are never negative, and matching is
  the same for all instruments. `formats.json.numbers.price_text` adds the floor for a reader.

docs/engine.md shows how to use it as a library.
"""

from typing import Final

from raftbook.engine.corrections.adjustments import with_trade
from raftbook.engine.corrections.broken_trades import with_other_trades
from raftbook.engine.exchange import Exchange
from raftbook.engine.state.outcome import Outcome
from raftbook.vocabulary.commands import (
    AddAsset,
    AddInstrument,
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
    CreateKey,
    Deposit,
    EditQuestion,
    Entry,
    Hold,
    Malformed,
    NewList,
    NewOrder,
    PayDividend,
    PromoteNode,
    RaiseLevel,
    RefundQuestion,
    Release,
    RemoveNode,
    ReplaceOrder,
    RevokeKey,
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
    Tick,
    Transfer,
    TransferList,
    Uncross,
    WaiveReferences,
    Withdraw,
)
from raftbook.vocabulary.events import (
    AccountEvent,
    AccountLimitsEvent,
    AdjustmentEvent,
    AssetEvent,
    AuctionEvent,
    BookCleared,
    Event,
    FeesEvent,
    FillCorrection,
    HoldEvent,
    Indication,
    InstrumentEvent,
    KeyEvent,
    LevelEvent,
    MassCanceled,
    MovementEvent,
    NodeEvent,
    OrderEvent,
    OrderState,
    PositionEvent,
    QuestionEvent,
    Rejection,
    ScheduleEvent,
    SessionEvent,
    SessionRejection,
    SettlementEvent,
    Ticked,
    Trade,
    TradeBroken,
    TransferEvent,
    TransferListEvent,
    WaiverEvent,
)
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.fields import Offset, Phase
from raftbook.vocabulary.records import (
    AccountLimits,
    AccountRecord,
    AdjustmentRecord,
    AssetRecord,
    BalanceRecord,
    HoldRecord,
    Instrument,
    KeyRecord,
    Leg,
    NodeRecord,
    PositionRecord,
    Schedule,
    UsageRecord,
)
from raftbook.vocabulary.types import (
    AccountStatus,
    AdjustmentType,
    Cause,
    EventKind,
    FeeAsset,
    HoldStatus,
    IfReached,
    LegType,
    ListType,
    Number,
    OrderStatus,
    OrderType,
    Peg,
    Reason,
    Role,
    SelfTradePrevention,
    SelfTrades,
    Side,
    TimeInForce,
    TradingStatus,
    TransferType,
    Trigger,
    Weekday,
)

BUY: Final = Side.BUY
SELL: Final = Side.SELL

__all__ = [
    "BUY",
    "SELL",
    "AccountEvent",
    "AccountLimits",
    "AccountLimitsEvent",
    "AccountRecord",
    "AccountStatus",
    "AddAsset",
    "AddInstrument",
    "AddNode",
    "AddQuestion",
    "AdjustmentEvent",
    "AdjustmentRecord",
    "AdjustmentType",
    "AssetEvent",
    "AssetRecord",
    "AuctionEvent",
    "BalanceRecord",
    "BookCleared",
    "CancelAfter",
    "CancelAll",
    "CancelOrder",
    "Capture",
    "Cause",
    "ClearBook",
    "Command",
    "CorrectPayment",
    "CorrectQuestion",
    "CorrectSettlement",
    "CorrectTrade",
    "CreateKey",
    "Deposit",
    "EditQuestion",
    "Entry",
    "Event",
    "EventKind",
    "Exchange",
    "Execution",
    "FeeAsset",
    "FeesEvent",
    "FillCorrection",
    "Hold",
    "HoldEvent",
    "HoldRecord",
    "HoldStatus",
    "IfReached",
    "Indication",
    "Instrument",
    "InstrumentEvent",
    "KeyEvent",
    "KeyRecord",
    "Leg",
    "LegType",
    "LevelEvent",
    "ListType",
    "Malformed",
    "MassCanceled",
    "MovementEvent",
    "NewList",
    "NewOrder",
    "NodeEvent",
    "NodeRecord",
    "Number",
    "Offset",
    "OrderEvent",
    "OrderState",
    "OrderStatus",
    "OrderType",
    "Outcome",
    "PayDividend",
    "Peg",
    "Phase",
    "PositionEvent",
    "PositionRecord",
    "PromoteNode",
    "QuestionEvent",
    "RaiseLevel",
    "Reason",
    "RefundQuestion",
    "Rejection",
    "Release",
    "RemoveNode",
    "ReplaceOrder",
    "RevokeKey",
    "Role",
    "Run",
    "Schedule",
    "ScheduleEvent",
    "SelfTradePrevention",
    "SelfTrades",
    "SessionEvent",
    "SessionRejection",
    "SetAccountLimits",
    "SetAccountStatus",
    "SetCredit",
    "SetFees",
    "SetLimits",
    "SetSchedule",
    "SetStatus",
    "Settle",
    "SettleQuestion",
    "SettlementEvent",
    "Side",
    "Tick",
    "Ticked",
    "TimeInForce",
    "Trade",
    "TradeBroken",
    "TradingStatus",
    "Transfer",
    "TransferEvent",
    "TransferList",
    "TransferListEvent",
    "TransferType",
    "Trigger",
    "Uncross",
    "UsageRecord",
    "WaiveReferences",
    "WaiverEvent",
    "Weekday",
    "Withdraw",
    "is_compiled",
    "with_other_trades",
    "with_trade",
]


def is_compiled() -> bool:
    """Whether mypyc has compiled these modules (`make compiled`)."""
    return not __file__.endswith((".py", ".pyc"))
